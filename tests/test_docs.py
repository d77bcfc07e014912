"""The manual agrees with the code wherever a program can compare the two."""

import ast
import configparser
import re
import runpy
from importlib import import_module
from operator import attrgetter
from pathlib import Path
from types import SimpleNamespace

import pytest

from tests.test_architecture import SOURCES, project_files
from zkpy.simulator.rules import RULES

ROOT = Path(__file__).parents[1]
PAGES = [path for path in project_files() if path.suffix == ".md"]
CODE = [path for path in project_files() if path.suffix in (".py", ".sh", "")]
LINK = re.compile(r"\]\((?!https?:)([^)#]*)(?:#([^)]*))?\)")
FILE_NAMED = re.compile(r"`([\w./]+\.py)`")
PAGE_NAMED = re.compile(r"\bdocs/[\w/-]+\.md\b")
RULE_NAMED = re.compile(r"\b(?:rules? |Violation\(\")([ACD][0-9]+)((?:(?:, | and )[ACD][0-9]+)*)")
RULE_TOLD = re.compile(r"^- \*\*([CK][0-9]+)\*\* ", re.MULTILINE)


def text_of(path):
    return path.read_text(encoding="utf-8", errors="replace")


def anchors(page):
    """The anchors of a page's headings, as GitHub makes them."""
    titles = re.findall(r"^#+ (.+)$", text_of(page), re.MULTILINE)
    return {re.sub(r"[^\w\- ]", "", title.lower()).replace(" ", "-") for title in titles}


def test_links_between_pages_lead_somewhere():
    broken = []
    for page in PAGES:
        for name, anchor in LINK.findall(text_of(page)):
            target = page.parent / name if name else page
            if not target.exists() or (anchor and anchor not in anchors(target)):
                broken.append(f"{page.relative_to(ROOT)}: {name}#{anchor}")
    assert broken == []


def test_the_site_leads_from_a_moved_page_to_its_new_place(tmp_path):
    hook = runpy.run_path(str(ROOT / "docs/site/moved.py"))
    hook["on_post_build"](SimpleNamespace(site_dir=tmp_path))
    assert hook["MOVED"]
    for old in hook["MOVED"]:
        assert not (ROOT / "docs" / old).exists(), f"the site would lose {old}"
        text = text_of((tmp_path / old).with_suffix(".html"))
        ((name, anchor),) = re.findall(r'href="(.+)\.html#(.*)"', text)
        there = anchors((ROOT / "docs" / old).parent / f"{name}.md")
        assert not anchor or anchor in there, old


def test_the_contents_list_every_page_and_keep_the_generated_ones_apart():
    docs = ROOT / "docs"
    parts = text_of(docs / "README.md").split("\n## Generated reference\n")
    written, generated = ({docs / name for name, _ in LINK.findall(part)} for part in parts)
    pages = {page for page in PAGES if docs in page.parents} - {docs / "README.md"}
    assert generated == {page for page in pages if "<!-- Generated from" in text_of(page)}
    assert written & pages == pages - generated


def test_pages_that_code_names_exist():
    named = {name for path in CODE + PAGES for name in PAGE_NAMED.findall(text_of(path))}
    assert named
    assert [name for name in sorted(named) if not (ROOT / name).exists()] == []


@pytest.mark.parametrize("name", ["docs/architecture.md", "CONTRIBUTING.md"])
def test_source_files_that_a_page_names_exist(name):
    """By the end of their paths: `zab/leader.py`."""
    there = [f"/{path.relative_to(ROOT)}" for path in project_files()]
    named = FILE_NAMED.findall(text_of(ROOT / name))
    assert named
    assert [file for file in named if not any(path.endswith(f"/{file}") for path in there)] == []


def test_the_page_on_zab_names_real_functions_and_quotes_a_real_trace():
    page = ROOT / "docs/explanations/zab.md"
    text = text_of(page)
    functions = re.findall(r"\[`([\w.]+)`\]\(\.\./\.\./([\w/]+)\.py\)", text)
    assert functions
    for name, path in functions:
        assert callable(attrgetter(name)(import_module(path.replace("/", "."))))
    (trace,) = re.findall(r"\(([\w./]+\.txt)\)", text)
    lines = iter(text_of(page.parent / trace).splitlines())
    quoted = "".join(re.findall(r"```text\n(.+?)```", text, re.DOTALL)).splitlines()
    assert quoted and all(line in lines for line in quoted)


def test_rules_that_code_names_are_told():
    """Comments, tests and checkers call guarantees by names."""
    told = [*RULE_TOLD.findall(text_of(ROOT / "docs" / "guarantees.md")), *RULES]
    named = {
        rule
        for path in CODE
        for first, more in RULE_NAMED.findall(text_of(path))
        for rule in [first, *re.findall(r"[ACD][0-9]+", more)]
    }
    assert {"A9", "C4", "D5"} <= named <= set(told)
    assert len(told) == len(set(told))


PACKAGES = sorted(path.parent for folder in SOURCES for path in folder.rglob("__init__.py"))


@pytest.mark.parametrize("package", PACKAGES, ids=lambda path: str(path.relative_to(ROOT)))
def test_a_package_that_lists_its_modules_lists_all(package):
    text = ast.get_docstring(ast.parse(text_of(package / "__init__.py"))) or ""
    listed = re.findall(r"^\s*(\w+\.py) ", text, re.MULTILINE)
    there = {path.name for path in package.glob("*.py")} - {"__init__.py"}
    assert not listed or sorted(listed) == sorted(there)


def test_messages_that_the_reference_quotes_are_in_the_code():
    """Each part between two ellipses is part of a string."""
    modules = (ast.parse(text_of(path)) for folder in SOURCES for path in folder.rglob("*.py"))
    nodes = (node for module in modules for node in ast.walk(module))
    strings = "\n".join(str(node.value) for node in nodes if isinstance(node, ast.Constant))
    quoted = re.findall(r"^\| `(.+?)` \|", text_of(ROOT / "docs/reference/errors.md"), re.MULTILINE)
    assert quoted
    assert [part for each in quoted for part in each.split(" … ") if part not in strings] == []


def test_the_page_on_installing_names_each_extra():
    setup = configparser.ConfigParser()
    setup.read(ROOT / "setup.cfg", encoding="utf-8")
    page = text_of(ROOT / "docs/guides/operations/install.md")
    cells = re.findall(r"^\| (`.+?`) \|", page, re.MULTILINE)
    assert set(re.findall(r"\w+", " ".join(cells))) == set(setup["options.extras_require"])
