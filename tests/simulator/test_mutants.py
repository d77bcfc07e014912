"""Old bugs, put back: a few seeds find each of them, and afterwards they are gone again.

`zkpy simulate --mutant all` measures how long random seeds take to find each. These tests only show
that the checkers still find them.
"""

from functools import partial

import pytest

from tests.simulator import test_elections as elections
from tests.simulator import test_faults as faults
from tests.simulator import test_regressions as regressions
from tests.simulator import test_sessions as sessions
from tests.simulator import test_slow_disks as slow_disks
from tests.simulator import test_synchronisation as sync
from tests.simulator.script import ScriptError
from tests.zab import test_leader as leader
from tests.zab.scripted import CLUSTER
from zkpy.simulator.mutants import MUTANTS, planted
from zkpy.simulator.simulation import DRAWN, Choice, draw_plan, run_seed
from zkpy.simulator.world import Violation
from zkpy.wire.errors import RemoteProtocolError
from zkpy.wire.peer import Standing
from zkpy.zab.window import Window

pytestmark = pytest.mark.patches

QUICK = ("1863", "2845", "335", "4646", "4882", "numbers", "snapshot")
"""Found by one of the first seeds."""
TRIES = 15


@pytest.mark.parametrize("name", QUICK)
def test_seeds_find_a_planted_bug(name):
    with planted(name):
        results = (run_seed(seed, DRAWN)[0] for seed in range(1, TRIES + 1))
        assert any(result.violation is not None for result in results)


def test_seeds_find_a_change_of_voters_counted_by_one_set_alone():
    with planted("1699"):
        results = (run_seed(seed, Choice(reconfig=True))[0] for seed in range(1, TRIES + 1))
        assert any(result.violation is not None for result in results)


def test_seeds_with_two_leaders_find_a_wiped_member_that_counts_at_once():
    choice = Choice(members=3, observers=0, seconds=4)
    plans = (draw_plan(seed, choice) for seed in range(1, 200))
    seeds = (plan.seed for plan in plans if "two leaders" in plan.faults.intervals)
    with planted("amnesia"):
        assert any(run_seed(seed, choice)[0].violation is not None for seed in seeds)


def test_every_mutant_can_be_planted_and_is_gone_afterwards():
    before = Window.take_committed
    for name in MUTANTS:
        with planted(name):
            pass
    assert Window.take_committed is before
    result, _ = run_seed(1, Choice(members=3, seconds=2))
    assert result.violation is None, result.text


SCENARIOS = {
    "3911": partial(sync.test_an_older_batch_does_not_acknowledge_a_synchronisation, 300),
    "4643": partial(sync.test_a_promised_epoch_without_its_entries_wins_no_election, 7),
    "4646": partial(
        sync.test_a_member_that_dies_while_being_synchronised_loses_no_acknowledged_write,
        3,
        1,
        True,
    ),
    "4882": partial(faults.test_a_failing_disk_ends_the_process, "write", "follower"),
    "snapshot": slow_disks.test_a_snapshot_waits_for_the_log_beside_it,
    "4712": partial(sync.test_the_log_has_one_writer_at_a_time, "leader"),
    "2845": sync.test_no_snapshot_holds_entries_that_are_cut_later,
    "4925": partial(faults.test_a_synchronisation_may_break_off_behind_any_message, 1000),
    "1113": partial(
        leader.test_observers_strangers_and_unsound_members_never_count, 4, Standing.MEMBER, CLUSTER
    ),
    "2959": partial(leader.test_promises_of_those_without_a_vote_open_no_epoch, 4),
    "335": partial(elections.test_a_crash_at_any_call_of_an_election_loses_nothing, 9, "heir"),
    "1208": sessions.test_a_session_that_is_due_while_its_close_is_written_ends_only_once,
    "710": sessions.test_a_session_can_move_back_to_its_first_server,
    "1863": sessions.test_watches_and_ephemerals_end_with_their_sessions,
    "1675": leader.test_a_leadership_is_confirmed_by_a_later_round,
    "1699": leader.test_a_joint_set_needs_both_quorums,
    "5010": sessions.test_watches_and_ephemerals_end_with_their_sessions,
    "amnesia": partial(
        sync.test_a_wiped_member_does_not_count_for_a_leader_of_an_earlier_epoch, 20
    ),
    "numbers": regressions.test_forward_numbers_go_on_through_a_change_of_role,
}
SEEN = (AssertionError, Violation, ScriptError, RemoteProtocolError)
SLOW = {"2774"}
"""`test_a_jump_of_the_wall_clock_ends_no_session` fails with it, too, but only after a minute."""


@pytest.mark.parametrize("name", SCENARIOS)
def test_a_scenario_fails_with_the_bug_that_it_keeps_out(name):
    with planted(name), pytest.raises(SEEN):
        SCENARIOS[name]()


def test_every_mutant_has_a_scenario():
    assert MUTANTS.keys() == set(SCENARIOS) | SLOW
