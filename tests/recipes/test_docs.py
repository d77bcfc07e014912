"""The examples of README and of the recipes' pages, run from top to bottom, page by page."""

import re
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]
PAGES = ROOT / "docs/guides/recipes"
EXAMPLE = re.compile(r"^```python\n(.*?)^```$", re.DOTALL | re.MULTILINE)
HOSTS = "zk1:2181,zk2:2181,zk3:2181"
"""The ensemble of an example that connects by itself."""
NAMES = sorted(path.stem for path in PAGES.glob("*.md") if path.stem != "kafka")


@pytest.mark.parametrize("name", NAMES)
def test_examples_of_a_page_run(name, server, connect, root, tmp_path):
    """They get `client` and `other`, which are connected with a root of their own, and
    `directory`."""
    client, other = connect(), connect()
    for each in (client, other):
        each.ensure_path(root)
        each.chroot = root
    page = PAGES / f"{name}.md"
    text = page.read_text(encoding="utf-8").replace(HOSTS, server.hosts + root)
    examples = EXAMPLE.findall(text)
    assert examples
    names = {"__name__": "example", "client": client, "other": other, "directory": tmp_path}
    for example in examples:
        exec(compile(example, str(page), "exec"), names)
    made = names["client"]
    made.stop()
    made.close()


def test_example_of_readme_runs(server, connect, root, capsys):
    """Unchanged but for the address."""
    connect().ensure_path(root)
    page = ROOT / "README.md"
    code = "\n".join(EXAMPLE.findall(page.read_text(encoding="utf-8")))
    moved = code.replace("127.0.0.1:2181", server.hosts + root)
    assert moved != code
    names = {"__name__": "example"}
    exec(compile(moved, str(page), "exec"), names)
    names["zk"].close()  # `stop` leaves this open until the process ends
    said = capsys.readouterr().out
    assert said.startswith("(b'blue', ZnodeStat(")
    assert "\nnow b'green'\n" in said
    assert "worker-0000000001" in said
