"""Each test has the markers that its code calls for, and an environment of tox runs it."""

import configparser
import itertools
import re
import subprocess

import pytest

from tests import tiers
from tests.markers import find_markers
from tests.pages import ROOT
from tests.server.processes import Member, Members

FILES = sorted(path.relative_to(ROOT).as_posix() for path in ROOT.glob("tests/**/test_*.py"))
MARKERS = [(), ("slow",), ("patches",), ("served",), ("served", "ensemble"), ("served", "sweep")]
TOX = configparser.ConfigParser(interpolation=None)
TOX.read(ROOT / "tox.ini")
LANES = [line.split(", ") for line in TOX["tox"]["env_list"].strip().splitlines()]
ENSEMBLES, COMPUTING, LATER = LANES[0], LANES[1:3], LANES[3:]


def find_runs():
    """Part -> the environment that runs all of it, and the paths that pytest gets there."""
    runs = {}
    for section in TOX.sections():
        for command in TOX[section].get("commands", "").splitlines():
            found = re.fullmatch(r"\{\[run]\w+} \{posargs:--part (\w+)((?: tests\S*)*)}", command)
            if found:
                runs[found[1]] = section.removeprefix("testenv:"), found[2].split() or ["tests"]
    return runs


def test_each_test_runs_in_the_full_tier_unless_it_is_a_sweep():
    runs = find_runs()
    for file, markers in itertools.product(FILES, MARKERS):
        environment, paths = runs[tiers.part_of(file, markers)]
        assert file.startswith(tuple(paths)), f"{environment} does not collect {file}"
        assert any(environment in lane for lane in LANES) is not ("sweep" in markers)


def test_environments_of_a_lane_wait_for_each_other():
    lanes = [ENSEMBLES, *COMPUTING, *([ENSEMBLES[-1], *lane] for lane in LATER)]
    pairs = [f"{later}: {first}" for lane in lanes for first, later in itertools.pairwise(lane)]
    assert TOX["testenv"]["depends"].strip().splitlines() == pairs


def test_no_two_environments_run_ensembles_at_a_time():
    runs = find_runs()
    for file in FILES:
        environment, _ = runs[tiers.part_of(file, ("served", "ensemble"))]
        assert environment in ENSEMBLES


def test_environments_beside_the_ensembles_have_the_lowest_priority():
    for environment in itertools.chain(*COMPUTING):
        commands = TOX[f"testenv:{environment}"]["commands"].replace("\\\n", "")
        for command in commands.strip().splitlines():
            assert command.startswith(("{[run]computing}", "nice -n 19", "python -c"))


def test_the_quick_tier_names_only_tests_that_exist():
    for paths in tiers.QUICK.values():
        assert [path for path in paths if not (ROOT / path).exists()] == []


class Helper:
    def start(self):
        return [Members(each, 3) for each in "ab"]


def computes():
    return tiers.part_of("", ())


def runs_a_program():
    subprocess.run(["true"])


def starts_a_member():
    Member(1, None, None)


def starts_an_ensemble():
    Helper().start()


@pytest.mark.parametrize(
    ("function", "markers"),
    [
        (computes, []),
        (runs_a_program, ["served"]),
        (starts_a_member, ["served"]),
        (starts_an_ensemble, ["ensemble"]),
    ],
)
def test_markers_follow_from_the_code(function, markers):
    assert find_markers(function) == markers


def test_the_tools_of_the_quick_tier_are_pinned_to_one_version_everywhere():
    files = ("setup.cfg", "tox.ini", "pyproject.toml")
    text = "".join((ROOT / name).read_text() for name in files).replace("[mypyc]", "")
    for tool in ("hypothesis", "mypy", "ruff"):
        (version,) = set(re.findall(rf"\b{tool}([<>=~]=[\d.]+)", text))
        assert version.startswith("==")
