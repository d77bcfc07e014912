"""The pictures of the console come from scripts/screenshots.py."""

import re
import runpy
from pathlib import Path

ROOT = Path(__file__).parents[2]


def test_the_script_takes_exactly_the_pictures_that_the_pages_show(monkeypatch):
    monkeypatch.syspath_prepend(ROOT)  # undoes the script's change of the path afterwards
    taken = set(runpy.run_path(str(ROOT / "scripts" / "screenshots.py"))["PICTURES"])
    text = "".join(page.read_text() for page in (ROOT / "README.md", *ROOT.glob("docs/**/*.md")))
    assert taken == set(re.findall(r"images/(console[\w-]*)\.png", text))
    assert taken == {file.stem for file in ROOT.glob("docs/images/console*")}
