"""The examples in README.md and the pages of docs, for the tests that run them."""

import re
import shlex
from pathlib import Path
from textwrap import dedent

import attrs

ROOT = Path(__file__).resolve().parents[1]
PAGES = [ROOT / "README.md", *sorted((ROOT / "docs").rglob("*.md"))]
FENCE = re.compile(r"(?P<indent> *)```(?P<language>.*)")
SETTING = re.compile(r"[\w.]+=")


@attrs.frozen
class Example:
    """A block of a page: fenced, with the name of its language, or indented.  An indented one has
    lines of zoo.cfg (`properties`), or else commands (`sh`)."""

    page: str
    """Relative to the project, such as `docs/guides/operations/tls.md`."""
    line: int
    language: str
    text: str

    def __str__(self):
        return f"{self.page}:{self.line}"


def examples(page):
    name = str((ROOT / page).relative_to(ROOT))
    lines = (ROOT / name).read_text(encoding="utf-8").splitlines(keepends=True)
    at = 0
    while at < len(lines):
        first = at
        at += 1
        if fence := FENCE.match(lines[first]):
            at = lines.index(f"{fence['indent']}```\n", at) + 1
            block = dedent("".join(lines[first + 1 : at - 1]))
            yield Example(name, first + 1, fence["language"], block)
        elif lines[first].startswith("    ") and lines[first - 1] == "\n":
            while at < len(lines) and lines[at].startswith("    "):
                at += 1
            block = dedent("".join(lines[first:at]))
            settings = all(SETTING.match(line) for line in block.splitlines())
            yield Example(name, first + 1, "properties" if settings else "sh", block)


def example(page, part, changes=None):
    """The text of the only example of this page with this part.  `changes` replace what differs in
    a test, such as ports: each has to be there."""
    (found,) = (each.text for each in examples(page) if part in each.text)
    for here, there in (changes or {}).items():
        assert here in found, here
        found = found.replace(here, there)
    return found


def commands(page, part, changes=None):
    """The words of each command in that example."""
    lines = example(page, part, changes).replace("\\\n", "").splitlines()
    return [shlex.split(line, comments=True) for line in lines]


def systemd_unit(page, part, changes=None):
    """Key -> value, of the unit in that example."""
    lines = example(page, part, changes).splitlines()
    return dict(line.split("=", 1) for line in lines if "=" in line)
