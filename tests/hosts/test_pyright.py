"""pyright accepts the manual's typed programs, and finds mistakes in them.
tests/recipes/test_fastapi.py asks the same of mypy."""

import json
import sys

from tests.pages import ROOT
from tests.recipes.test_fastapi import MISTAKES
from tests.waiting import LIMIT_S


def test_pyright_accepts_the_programs_and_finds_mistakes(site):
    program = (site.directory / "shop.py").read_text()
    site.write("shop.py", program + MISTAKES)
    site.write("pyrightconfig.json", json.dumps({"extraPaths": [str(ROOT)]}))
    options = ["--outputjson", "--pythonpath", sys.executable, "shop.py", "coordination.py"]
    # Otherwise its launcher asks the package index for a newer version.
    site.start("pyright", *options, PYRIGHT_PYTHON_IGNORE_WARNINGS="1").wait(3 * LIMIT_S)
    found = json.loads(site.said())["generalDiagnostics"]
    lines = [each["range"]["start"]["line"] + 1 - program.count("\n") for each in found]
    assert lines == [3, 4, 6, 8], site.said()
