"""The mutation tests find a guard without a test, also in a server's process."""

import ast
import re
import shutil
import subprocess

import pytest

from tests.mutation.areas import AREAS, Area
from tests.mutation.mutants import instrument
from tests.mutation.run import ROOT, Choice, find_changed_lines, find_uncovered, list_files, mutate

GUARD = """\
def may_vote(peer, signed, trusts):
    return peer > 0 and (signed or trusts)


def receive(peer, signed, has_tls):
    return may_vote(peer, signed, trusts=not has_tls)


def is_fresh(now, then, margin):
    while now < then:
        now += 1
    return now + margin <= then + 10
"""
TESTS = """\
import subprocess
import sys

from zkpy.guard import is_fresh, receive


def test_votes():
    assert receive(1, True, True)
    assert receive(1, False, False)
    assert not receive(0, True, False)


def test_in_another_process():
    code = "from zkpy.guard import is_fresh; assert not is_fresh(9, 0, 2)"
    subprocess.run([sys.executable, "-c", code], check=True)


def test_loop():
    assert not is_fresh(20, 0, 0)


SEEN = []


def test_that_prepares_the_next_one():
    SEEN.append(True)


def test_that_fails_alone():
    assert is_fresh(0, 0, 1) in (True, False) and SEEN


def test_that_fails_anyway():
    assert receive(1, False, True)
"""
AREA = Area("guard", "zkpy/guard.py", "tests/zab")


@pytest.fixture
def project(tmp_path):
    root = tmp_path / "project"
    shutil.copytree(ROOT / "tests/mutation", root / "tests/mutation")
    for path, text in {
        "zkpy/__init__.py": "",
        "zkpy/guard.py": GUARD.rpartition("\n\ndef is_fresh")[0],
        "tests/__init__.py": "",
        "tests/zab/test_guard.py": TESTS,
    }.items():
        (root / path).parent.mkdir(exist_ok=True)
        (root / path).write_text(text)
    for command in ("init -q", "add .", "-c user.name=a -c user.email=a@example.org commit -qm a"):
        subprocess.run(["git", *command.split()], cwd=root, check=True)
    (root / "zkpy/guard.py").write_text(GUARD)
    return root


def find_survivors(project, **chosen):
    (score,) = mutate(Choice(out=project / "results", **chosen), [AREA], project)
    return {name.partition(": ")[2] for name in score.survivors}


def test_guards_without_a_test_survive_until_they_get_one(project):
    """The mutant whose loop never ends is killed.  A test that fails without a mutant, or without
    another test, kills none."""
    votes = {"`signed or trusts` is True", "`may_vote(signed)` gets True", "`not has_tls` is True"}
    times = {
        "`now < then` is False",
        "`now < then` has <=",
        "`now + margin <= then + 10` is False",
        "`now + margin <= then + 10` has <",
        "`then + 10` lacks its last term",
    }
    first = find_survivors(project, diff="HEAD", tests=["tests/zab/test_guard.py::test_loop"])
    assert first == times | {"`now + margin` lacks its last term"}
    assert find_survivors(project, survivors=True) == votes | times


def test_a_path_outside_the_areas_is_refused(project):
    with pytest.raises(ValueError, match=r"zkpy/other\.py is in no area"):
        find_survivors(project, paths=["zkpy/other.py"])


def test_changes_outside_the_areas_are_named_and_have_no_score(project):
    (project / "zkpy/new.py").write_text("first = 1\nsecond = 2\n")
    assert find_changed_lines("HEAD", project / "zkpy/new.py") == {1, 2}
    choice = Choice(diff="HEAD", out=project / "results")
    assert find_uncovered(choice, [AREA], project) == ["zkpy/new.py"]
    unchanged = Area("guard", "zkpy/guard.py may_vote", "tests/zab")
    assert find_uncovered(choice, [unchanged], project) == ["zkpy/guard.py", "zkpy/new.py"]
    assert mutate(choice, [unchanged], project) == []


def test_each_module_that_moves_or_deletes_data_files_lies_in_an_area():
    covered = {ROOT / path for area in AREAS for path in list_files(area, [], ROOT)}
    call = re.compile(r"(\.(unlink|renames?|rmdir|rmtree)|remove_tree|os\.(remove|replace))\(")
    for package in ("storage", "start", "offline"):
        for path in (ROOT / "zkpy" / package).rglob("*.py"):
            assert path in covered or not call.search(path.read_text(encoding="utf-8")), path


def test_a_function_that_is_not_there_is_refused(project):
    with pytest.raises(ValueError, match="no function with a guard named may_lead"):
        mutate(Choice(), [Area("guard", "zkpy/guard.py may_vote may_lead", "tests/zab")], project)


@pytest.mark.parametrize("area", AREAS, ids=lambda area: area.name)
def test_an_area_names_what_exists(area):
    assert [path for path in area.tests.split() if not (ROOT / path).exists()] == []
    names = set()
    for path, functions in list_files(area, [], ROOT).items():
        source, mutants = instrument((ROOT / path).read_text(), path, 0)
        ast.parse(source)
        assert set(functions) <= {mutant.function for mutant in mutants}, path
        names |= {mutant.name for mutant in mutants}
    assert set(area.read_equivalents()) - names == set()
