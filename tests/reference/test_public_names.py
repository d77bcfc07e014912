"""`__all__` says what is public, and a program of the last release finds what it names."""

import importlib
import re
import subprocess

import griffe
import pytest

from tests.faults.cluster import release_command
from tests.pages import PAGES, ROOT
from tests.reference import api, constructors
from tests.releases import LAST_RELEASE, check_out

PUBLIC_MODULES = [module for modules in api.MODULES.values() for module in modules]


def test_each_recipe_has_a_page_in_the_reference():
    recipes = {path.stem for path in (ROOT / "recipes").iterdir() if path.name[0].isalpha()}
    assert recipes - {"shared", "py"} == set(api.RECIPES.split())


def test_the_manual_imports_only_public_names():
    text = "".join(page.read_text(encoding="utf-8") for page in PAGES)
    imports = re.findall(r"^from (zkpy[\w.]+) import (\([^)]*|[\w, ]+)", text, re.MULTILINE)
    assert imports
    for module, names in imports:
        assert module in PUBLIC_MODULES
        assert set(re.findall(r"\w+", names)) <= set(importlib.import_module(module).__all__)


def find_breaks(old, new):
    """Compare two versions of a module.  A name without an underscore counts even if `__all__`
    lacks it, because programs import such names all the same.  So does `import X as X`."""
    text = old.source if old.imports else ""
    for name, member in old.members.items():
        is_own = not member.is_alias and not member.is_module
        if (is_own or f"{name} as {name}" in text) and not name.startswith("_"):
            member.public = True
    return [
        f"{found.obj.path}: {found.kind.value}"
        for found in griffe.find_breaking_changes(old, new)
        # griffe compares the source text of values, which is no part of the promise.
        if found.kind is not griffe.BreakageKind.ATTRIBUTE_CHANGED_VALUE
        and not is_moved_base(found)
    ]


def is_moved_base(found):
    """griffe takes a base class that has moved to another module for a removed one."""
    if found.kind is not griffe.BreakageKind.CLASS_REMOVED_BASE:
        return False
    return set(map(str, found.old_value)) <= set(map(str, found.obj.bases))


@pytest.mark.parametrize(
    "change", [("def helper", "def _helper"), ("timeout", "limit"), ("=1", "=2"), ("READY", "SET")]
)
def test_a_break_is_found(change):
    source = "__all__ = ['wait']\nREADY = 'ready'\ndef helper(): ...\ndef wait(timeout=1): ..."
    old = griffe.visit("recipe", None, source)
    assert not find_breaks(old, griffe.visit("recipe", None, source))
    assert find_breaks(old, griffe.visit("recipe", None, source.replace(*change)))


@pytest.fixture(scope="module")
def source(tmp_path_factory):
    return check_out(LAST_RELEASE, tmp_path_factory)


@pytest.fixture(scope="module")
def documented(source):
    """The names in the reference of the last release, by module."""
    pages = "".join(page.read_text("utf-8") for page in source.glob("docs/reference/python/*.md"))
    names = {
        section.partition("`")[0]: re.findall(r"^## `(\w+)`", section, re.MULTILINE)
        for section in pages.split("Import the following names from `zkpy.")[1:]
    }
    assert "Lock" in names["recipes.locks"]
    return names


@pytest.mark.slow
def test_names_and_signatures_of_the_last_release_are_kept(source, documented):
    old, new = (
        griffe.load("zkpy", search_paths=[root], try_relative_path=False) for root in (source, ROOT)
    )
    assert old.filepath != new.filepath
    modules = [*documented, "testing.plugin", "testing.proxy"]
    assert [found for name in modules for found in find_breaks(old[name], new[name])] == []


@pytest.mark.slow
def test_documented_names_of_the_last_release_are_still_exported(documented):
    for module, names in documented.items():
        assert set(names) <= set(importlib.import_module(f"zkpy.{module}").__all__)


@pytest.mark.slow
def test_constructors_of_the_last_releases_attrs_classes_are_kept(source, documented):
    paths = [f"zkpy.{module}.{name}" for module in documented for name in documented[module]]

    def read_constructors(root):
        command = [*release_command(root), constructors.__file__, *paths]
        return griffe.visit("constructors", None, subprocess.check_output(command, text=True))

    old = read_constructors(source)
    assert "zkpy_recipes_election_Leader" in old.members
    assert find_breaks(old, read_constructors(ROOT)) == []
