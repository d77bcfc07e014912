"""A follower whose leader is silent for failoverTimeout leaves it only together with a majority."""

from dataclasses import replace

import pytest

from tests.zab.learners import OLD, following, linked
from tests.zab.scripted import CLUSTER, VOTERS, vote_from
from tests.zab.voters import ELECTING, OTHER, Voter
from zkpy.wire.peer import LeaderInfo, Ping, Role, Terms
from zkpy.zab.doubts import Doubts
from zkpy.zab.silence import PULSES, Silence

FAILOVER_MS = 1200
PULSE_MS = FAILOVER_MS // PULSES
QUICK = replace(ELECTING, failover_ms=FAILOVER_MS, keeps_clients=True)
TERMS = Terms(FAILOVER_MS, True, False)
FOLLOWS = {"role": Role.FOLLOWING, "leader": 2, "epoch": 3}


def follower(terms=TERMS, options=QUICK):
    """It follows server 2 in epoch 3, and knows the echo of server 3."""
    voter = following(Voter(entries=OLD, options=options))
    voter.tell(2, terms)
    voter.hear(3, **FOLLOWS)
    return voter


def doubter(**changes):
    voter = follower(**changes)
    voter.pass_time(FAILOVER_MS)
    voter.said()
    return voter


def doubts_in(said):
    return [(to, vote.doubts) for to, vote in said]


def test_a_follower_says_when_it_doubts_and_when_it_hears_its_leader_again():
    voter = follower()
    voter.pass_time(FAILOVER_MS - 1)
    assert voter.said() == [] and not voter.is_paused()
    assert voter.zab.status(voter.now).is_in_touch and voter.zab.take_warnings() == []
    voter.pass_time(1)
    assert doubts_in(voter.said()) == [(2, True), (3, True), (4, True)]
    assert voter.is_paused() and not voter.zab.status(voter.now).is_in_touch
    assert "has been silent for failoverTimeout (1200 ms)" in voter.zab.take_warnings()[0]
    voter.tell(2, Ping(1))
    assert doubts_in(voter.said()) == [(2, False), (3, False), (4, False)]
    assert voter.zab.serving and not voter.is_paused()
    voter.pass_time(FAILOVER_MS - 1)
    assert not voter.is_paused()


def test_a_doubt_is_repeated_but_logged_and_counted_once():
    voter = doubter()
    voter.zab.take_warnings()
    voter.pass_time(PULSE_MS // 2 - 1)
    assert voter.hear(3, **FOLLOWS) == []
    voter.pass_time(1)
    assert len(voter.hear(3, **FOLLOWS)) == 3
    voter.pass_time(3 * PULSE_MS)
    assert len(voter.said()) == 3 * 3
    assert voter.zab.take_warnings() == [] and voter.zab.counts.doubts == 1


@pytest.mark.parametrize(
    ("sid", "word", "leaves"),
    [
        (3, {}, False),
        (3, {"doubts": True}, True),
        (3, {"role": Role.LOOKING, "epoch": 0}, True),
        (3, {"leader": 3, "role": Role.LEADING}, True),
        (3, {"epoch": 4}, True),
        (3, {"epoch": 0}, False),
        (3, {"doubts": True, "cluster_id": OTHER}, False),
        (4, {"doubts": True}, False),
    ],
)
def test_a_follower_that_doubts_leaves_if_another_voter_has_lost_the_leader(sid, word, leaves):
    voter = doubter()
    voter.hear(sid, **FOLLOWS | word)
    assert (voter.zab.role is Role.LOOKING) == leaves


def test_a_follower_that_hears_its_leader_stays_whatever_the_others_say():
    voter = follower()
    voter.hear(3, **FOLLOWS, doubts=True)
    voter.hear(2, **FOLLOWS, doubts=True)
    assert voter.zab.serving


@pytest.mark.parametrize(("age_ms", "leaves"), [(2 * PULSE_MS, True), (2 * PULSE_MS + 1, False)])
def test_only_a_recent_doubt_of_another_voter_counts(age_ms, leaves):
    voter = follower()
    voter.pass_time(FAILOVER_MS - age_ms)
    voter.hear(3, **FOLLOWS, doubts=True)
    voter.pass_time(age_ms)
    assert (voter.zab.role is Role.LOOKING) == leaves


def test_a_doubt_that_was_taken_back_does_not_count():
    voter = follower()
    voter.pass_time(FAILOVER_MS - 1)
    voter.hear(3, **FOLLOWS, doubts=True)
    voter.hear(3, **FOLLOWS)
    voter.pass_time(1)
    assert voter.is_paused() and voter.zab.leader == 2


def test_a_member_that_has_left_its_leader_doubts_no_more():
    voter = doubter()
    assert not any(vote.doubts for _, vote in voter.hear(3, **FOLLOWS, doubts=True)[-3:])


def test_the_doubts_of_the_others_alone_are_no_reason_to_leave():
    doubts = Doubts()
    doubts.record(vote_from(follower().zab, 3, **FOLLOWS, doubts=True), 2, 3, 0)
    assert not doubts.are_shared(VOTERS, 1, 0)
    doubts.set_own(True, FAILOVER_MS, 0)
    assert doubts.are_shared(VOTERS, 1, 0)


def test_a_doubt_is_answered_once_in_a_resend_period():
    voter = follower()
    answers = []
    for delay_ms in (0, QUICK.resend_ms - 1, 1):
        voter.pass_time(delay_ms)
        answers.append(doubts_in(voter.hear(3, **FOLLOWS, doubts=True)))
    assert answers == [[(3, False)], [], [(3, False)]]


def test_a_leader_that_says_that_it_is_cut_off_counts_as_silent_although_it_pings():
    voter = follower(Terms(FAILOVER_MS, True, True))
    assert voter.is_paused() and not voter.zab.status(voter.now).is_in_touch
    for _ in range(PULSES):
        voter.pass_time(PULSE_MS)
        voter.tell(2, Ping(1))
    voter.hear(3, **FOLLOWS, doubts=True)
    assert voter.zab.role is Role.LOOKING


@pytest.mark.parametrize("own", [False, True])
@pytest.mark.parametrize("theirs", [False, True])
def test_clients_are_kept_for_sync_limit_only_if_follower_and_leader_both_keep_them(own, theirs):
    voter = follower(Terms(FAILOVER_MS, theirs, False), replace(QUICK, keeps_clients=own))
    assert voter.zab.keeps_clients == (own and theirs)
    heard = voter.now
    voter.pass_time(5)
    voter.zab.link_down(2, voter.now)
    assert voter.zab.keep_until == heard + (QUICK.sync_ms if own and theirs else 0)
    assert (voter.zab.lost.leader, voter.zab.lost.at_ms) == (2, voter.now)


def test_a_follower_tells_its_leader_its_own_terms():
    voter = Voter(entries=OLD, options=QUICK)
    linked(voter)
    voter.tell(2, LeaderInfo(3, CLUSTER, False))
    assert voter.save(2)[0] == TERMS


def test_without_a_failover_time_only_sync_limit_counts():
    voter = follower(Terms(0, False, False))
    voter.pass_time(QUICK.sync_ms)
    assert voter.zab.serving and not voter.is_paused()


def test_sync_limit_holds_if_the_failover_time_is_longer():
    voter = follower(Terms(100 * QUICK.sync_ms, False, False))
    voter.pass_time(QUICK.sync_ms + 1)
    assert voter.zab.role is Role.LOOKING


# --- time in which this process could not listen


def time_of_doubt(*late_ms):
    """When a silence from time 0 on is long, if its first timers are so late."""
    silence, delays = Silence(FAILOVER_MS, 0), list(late_ms)
    while not silence.is_long:
        now = silence.deadline + (delays.pop(0) if delays else 0)
        silence.check(now)
    return now


@pytest.mark.parametrize("late_ms", [0, 7, PULSE_MS // 2])
def test_a_timer_that_is_a_little_late_does_not_delay_the_doubt(late_ms):
    assert time_of_doubt(late_ms) == FAILOVER_MS


@pytest.mark.parametrize("late_ms", [PULSE_MS // 2 + 1, 5 * FAILOVER_MS])
@pytest.mark.parametrize("on_time", [0, 2])
def test_the_time_of_a_standstill_is_no_silence(late_ms, on_time):
    assert time_of_doubt(*[0] * on_time, late_ms) == FAILOVER_MS + late_ms + PULSE_MS // 2


def test_a_standstill_does_not_end_a_doubt():
    silence = Silence(FAILOVER_MS, 0)
    while not silence.is_long:
        silence.check(silence.deadline)
    silence.check(10 * FAILOVER_MS)
    assert silence.is_long


def test_other_timers_do_not_put_off_the_next_look():
    """Otherwise a standstill that follows would seem shorter than it was."""
    silence = Silence(FAILOVER_MS, 0)
    silence.check(1)
    assert silence.deadline == 2 * PULSE_MS


def test_the_shortest_failover_time_does_not_make_the_timer_spin():
    voter = follower(Terms(1, False, False))
    voter.pass_time(10)
    assert voter.is_paused()


def test_a_member_that_has_left_its_leader_names_no_epoch():
    voter = follower()
    voter.zab.link_down(2, voter.now)
    assert {vote.epoch for _, vote in voter.said()} == {0}
