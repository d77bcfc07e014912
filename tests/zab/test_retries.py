"""A member that cannot stay with its leader pauses longer each time; a failover has no pause."""

import itertools

import pytest

from tests.zab.scripted import CLUSTER
from tests.zab.voters import ELECTING, LOG, Voter
from zkpy.wire.peer import Diff, LeaderInfo, Role, UpToDate
from zkpy.zab.retries import FREE_RETRIES, PAUSE_MS_MAX, REMIND_MS, Retries

STEP_MS = 100


def follow(voter, leader=3, epoch=1):
    """The others name their leader until this member follows it; returns the time of that."""
    (other,) = {2, 3} - {leader}
    while True:
        voter.hear(other, role=Role.FOLLOWING, leader=leader, epoch=epoch)
        voter.hear(leader, role=Role.LEADING, epoch=epoch)
        if voter.zab.dial == leader:
            return voter.now
        voter.pass_time(STEP_MS)


def lose_link(voter):
    leader = voter.zab.leader
    voter.zab.link_up(leader, voter.now)
    voter.zab.link_down(leader, voter.now)


def fail_attempts(voter, count):
    times = []
    for _ in range(count):
        times.append(follow(voter))
        lose_link(voter)
    return times


def test_the_pauses_double_up_to_a_limit():
    pauses = [later - earlier for earlier, later in itertools.pairwise(fail_attempts(Voter(), 11))]
    assert pauses == [0, 0, 100, 200, 400, 800, 1600, 3200, PAUSE_MS_MAX, PAUSE_MS_MAX]


def test_the_end_of_a_pause_needs_no_new_datagram():
    voter = Voter()
    fail_attempts(voter, FREE_RETRIES + 1)
    voter.hear(2, role=Role.FOLLOWING, leader=3, epoch=1)
    voter.hear(3, role=Role.LEADING, epoch=1)
    voter.pass_time(99)
    assert voter.zab.dial is None
    voter.pass_time(1)
    assert voter.zab.dial == 3


@pytest.mark.parametrize(("leader", "epoch"), [(2, 2), (3, 2)])
def test_another_leader_or_epoch_is_followed_at_once(leader, epoch):
    voter = Voter()
    fail_attempts(voter, 9)
    before = voter.now
    assert follow(voter, leader, epoch) == before


def test_a_member_that_pauses_elects_a_new_leader_at_once():
    voter = Voter()
    fail_attempts(voter, 9)
    voter.hear(3, role=Role.LEADING, epoch=1)
    voter.hear(2, round=voter.zab.election.round)
    voter.pass_time(ELECTING.finalize_ms)
    assert voter.zab.dial == 2


def test_a_link_that_has_lasted_ends_the_series():
    voter = Voter()
    fail_attempts(voter, 9)
    follow(voter)
    voter.now += 2 * PAUSE_MS_MAX
    lose_link(voter)
    assert not voter.zab.election.retries.is_repeating(voter.now)
    assert len(set(fail_attempts(voter, FREE_RETRIES + 1))) == 1


def test_one_warning_a_minute_stands_for_all_attempts():
    voter, warnings = Voter(), []
    end = voter.now + REMIND_MS + 2 * PAUSE_MS_MAX
    while voter.now < end:
        fail_attempts(voter, 1)
        warnings += voter.zab.take_warnings()
    assert len(warnings) == 2 and voter.zab.election.retries.is_repeating(voter.now)
    assert warnings[0].startswith("3 attempts in a row with server 3 as the leader have failed (")
    assert "the link to the leader was closed" in warnings[0]


@pytest.mark.parametrize(("init_ms", "longest"), [(2000, 500), (100 * PAUSE_MS_MAX, PAUSE_MS_MAX)])
def test_a_pause_ends_well_before_a_new_leader_stops_waiting(init_ms, longest):
    retries = Retries(init_ms)
    for _ in range(20):
        retries.begin(3, 1, 0)
    assert retries.next_at == longest


def test_the_first_attempts_are_logged_and_the_warning_stands_for_the_rest():
    retries, seen = Retries(20_000), []
    for now in (0, 0, 0, 0, 0, *range(5000, REMIND_MS + 1, 5000)):
        retries.begin(3, 1, now)
        seen.append((retries.is_repeating(now), retries.take_warning("why", now) is not None))
    assert seen[:5] == [(False, False)] * 3 + [(True, True), (True, False)]
    assert seen[5:] == [(True, False)] * 11 + [(True, True)]
    for _ in range(FREE_RETRIES + 2):
        retries.begin(2, 1, now)
    assert "3 attempts in a row with server 2" in retries.take_warning("why", now)


def elect(voter):
    for sid in (2, 3):
        voter.hear(sid, leader=3, round=voter.zab.election.round)
    return voter.zab.dial


def test_a_winner_of_elections_that_never_leads_is_tried_with_pauses_too():
    voter = Voter()
    for _ in range(FREE_RETRIES + 1):
        assert elect(voter) == 3 and not voter.zab.is_retrying(voter.now)
        lose_link(voter)
    assert elect(voter) is None
    voter.pass_time(STEP_MS)
    assert voter.zab.dial == 3 and voter.zab.is_retrying(voter.now)


def test_an_election_that_has_led_to_service_is_no_retry():
    voter = Voter()
    for _ in range(FREE_RETRIES + 1):
        elect(voter)
        if voter.zab.counts.looked <= FREE_RETRIES:
            lose_link(voter)
    voter.zab.link_up(3, voter.now)
    voter.tell(3, LeaderInfo(2, CLUSTER, False))
    voter.save()
    voter.tell(3, Diff(LOG[-1].zxid, LOG[-1].chain, 0), UpToDate(0))
    assert voter.zab.serving
    voter.zab.link_down(3, voter.now)
    assert elect(voter) == 3
