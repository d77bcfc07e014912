"""No schedule within the bounds breaks a rule, and the same bounds show each planted bug of zab."""

from pathlib import Path

import pytest

from tests.explorer import search
from tests.explorer.__main__ import main
from tests.explorer.scenarios import SCENARIOS
from tests.explorer.search import deepen, explore
from tests.explorer.traces import replay, trace_of
from tests.simulator.script import ScriptError
from zkpy.simulator.mutants import MUTANTS, planted
from zkpy.zab.quorum import VoterSet

# The compiled core cannot be pickled, as it cannot be patched.
pytestmark = [pytest.mark.patches, pytest.mark.slow]

TRACES = sorted((Path(__file__).parent / "testdata").glob("*.txt"))
FOUND = {
    # A planted bug -> a scenario, the departures that the bug needs there, and the broken rule.
    "3911": ("diff", 1, "D1"),
    "4646": ("founding", 0, "A9"),
    "4643": ("new-leader", 1, "A9"),
    "4882": ("founding", 0, "A9"),
    "4712": ("trunc", 0, "A10"),
    "2845": ("trunc", 0, "A2"),
    "4925": ("snap", 0, "A14"),
    "1113": ("observer", 1, "A9"),
    "2959": ("observer", 1, "A7"),
    "amnesia": ("lost-disk", 1, "A2"),
    "335": ("new-leader", 0, "D2"),
    "1675": ("deposed", 0, "C5"),
    "1699": ("voters", 1, "A9"),
}
COSTLY = ("joint-election", "joint-hand-over", "joint-one-voter")
"""With a departure, each takes about half a minute, which is left to `scripts/prove explorer`."""


@pytest.mark.parametrize("name", COSTLY)
def test_the_calm_schedule_of_a_costly_scenario_breaks_no_rule(name):
    (result,) = explore(name, 0)
    assert result.violation is None, trace_of(result)


@pytest.mark.parametrize("name", [name for name in SCENARIOS if name not in COSTLY])
def test_no_schedule_with_one_departure_breaks_a_rule(name):
    *_, result = explore(name, 1)
    print(result)
    assert result.violation is None, trace_of(result)
    assert result.is_finished
    assert result.schedules > 100


@pytest.mark.parametrize("mutant", FOUND)
def test_a_planted_bug_is_found_and_its_trace_replays(mutant):
    name, departures, rule = FOUND[mutant]
    with planted(mutant):
        *_, result = explore(name, departures)
        print(result)
        assert (result.bound, result.violation and result.violation.rule) == (departures, rule)
        trace = trace_of(result)
    assert trace.endswith(f"VIOLATION {result.violation}\n")


@pytest.mark.parametrize(
    ("method", "half", "name", "rule"),
    [
        ("won", "members", "joint-crash", "A7"),
        ("won", "members", "joint-election", "A7"),
        ("agreed", "members", "joint-snap", "A9"),
        ("agreed", "members", "joint-hand-over", "A9"),
        ("agreed", "members", "joint-one-voter", "A9"),
        ("agreed", "joining", "joint-read", "C5"),
    ],
)
def test_a_quorum_of_half_a_joint_set_is_found(method, half, name, rule, monkeypatch):
    def ask_half(voters, answers):
        members = getattr(voters, half) or voters.members
        return getattr(members, method)(answers)

    monkeypatch.setattr(VoterSet, method, ask_half)
    (result,) = explore(name, 0)
    assert result.violation.rule == rule


def test_a_script_on_the_command_line_is_explored_and_its_trace_replays(capsys):
    assert main(["--script", "voters 3 4, until equal, write", "--departures", "0"]) == 0
    assert main(["deposed", "--script", "resume 3, sync", "--mutant", "1675"]) == 1
    trace = capsys.readouterr().out.partition("\n\n")[2]
    assert trace.startswith("explore deposed: resume 3, sync\n")
    with planted("1675"):
        assert "VIOLATION C5" in replay(trace)


@pytest.mark.parametrize("script", ["", "write,", "kil 3", "kill", "kill 0", "until later"])
def test_a_mistake_in_a_script_is_named(script, capsys):
    with pytest.raises(SystemExit):
        main(["--script", script])
    assert "is no command" in capsys.readouterr().err


def test_each_planted_bug_of_zab_has_a_row():
    def lies_in_zab(owner, _key, _value):
        return getattr(owner, "__module__", owner.__name__).startswith("zkpy.zab")

    in_zab = {name for name, plant in MUTANTS.items() if any(lies_in_zab(*c) for c in plant())}
    assert in_zab == FOUND.keys()


def test_a_trace_shows_its_bug_until_the_bug_is_fixed():
    with planted("amnesia"):
        *_, result = explore("lost-disk", 1)
        trace = trace_of(result)
        assert replay(trace) == trace
    assert "VIOLATION" in trace
    assert "VIOLATION" not in replay(trace)


@pytest.mark.parametrize("path", TRACES, ids=[path.stem for path in TRACES])
def test_a_kept_schedule_has_its_expected_trace(path, rewrite):
    text = path.read_text(encoding="utf-8")
    played = replay(text)
    if rewrite:
        path.write_text(played, encoding="utf-8")
    else:
        assert played == text
    assert "VIOLATION" not in played


def test_a_trace_with_an_impossible_departure_is_an_error():
    with pytest.raises(ScriptError, match="no possible departure"):
        replay("explore diff\nlose 1 2\n")


@pytest.mark.parametrize(("name", "way"), [("diff", "Diff"), ("trunc", "Trunc"), ("snap", "Snap")])
def test_the_old_leader_returns_in_the_way_that_its_scenario_names(name, way):
    assert f"deliver 2 3: {way}" in replay(f"explore {name}\ncalm\n")


def test_a_search_that_gives_up_says_so(monkeypatch):
    *_, late = explore("snap", 1, until=0)
    monkeypatch.setattr(search, "STATES_MAX", 100)
    (large,) = deepen(["snap"], 60)
    for result in (late, large):
        assert not result.is_finished
        assert str(result).endswith("NOT FINISHED")
