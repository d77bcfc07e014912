"""The rules by which a client trusts its session, without a server."""

import random

import pytest

from zkpy.recipes.shared.trust import State, Trust

T = 12


def beat(trust, sent, answered, confirms=True):
    trust.beat(sent)
    trust.answer(answered, confirms=confirms)
    trust.read(answered)


@pytest.fixture
def trust():
    """With heartbeats at 0 and 3."""
    trust = Trust(T)
    trust.dial(0)
    beat(trust, 0, 0)
    beat(trust, 3, 3)
    return trust


def test_silence_passes_through_all_states(trust):
    assert not trust.is_due(5.9) and trust.is_due(6)
    trust.beat(6)
    assert not trust.is_due(9)
    assert not trust.is_silent(9.9) and trust.is_silent(10)
    assert trust.state(10) is State.CONFIRMED
    trust.disconnect(has_ended=False)
    states = [trust.state(now) for now in (10, 11.3, 11.5, 14.9, 15)]
    assert states == [*[State.SUSPENDED] * 2, *[State.AT_RISK] * 2, State.TIMED_OUT]


def test_other_answers_keep_the_connection_but_confirm_nothing(trust):
    trust.beat(6)
    trust.read(11)
    assert not trust.is_silent(12)
    assert trust.state(12) is State.AT_RISK


def test_late_answer_counts_from_when_its_request_was_sent(trust):
    beat(trust, 6, 30)
    assert trust.state(30) is State.AT_RISK


def test_first_heartbeat_after_a_long_pause_confirms_nothing(trust):
    beat(trust, 15, 15)
    assert trust.state(15) is State.AT_RISK
    beat(trust, 18, 18)
    assert trust.state(18) is State.CONFIRMED


def test_read_only_connection_confirms_nothing(trust):
    trust.disconnect(has_ended=False)
    trust.dial(4)
    for now, state in ((4, State.SUSPENDED), (13, State.AT_RISK), (16, State.TIMED_OUT)):
        beat(trust, now, now, confirms=False)
        assert trust.state(now) is state


def test_other_answers_of_a_read_only_server_postpone_no_ping(trust):
    trust.answer(5, confirms=False)
    assert trust.is_due(6)


def test_ended_session_lends_no_trust_to_the_next(trust):
    trust.disconnect(has_ended=True)
    trust.dial(4)
    assert trust.state(4) is State.ENDED


def test_timer_wakes_at_each_change(trust):
    trust.disconnect(has_ended=False)
    now, first_seen = 3, {}
    while now < 20:
        now += trust.pause(now)
        first_seen.setdefault(trust.state(now), now)
    assert (first_seen[State.AT_RISK], first_seen[State.TIMED_OUT]) == pytest.approx((11.4, 15))


@pytest.mark.parametrize("seed", range(20))
def test_trust_ends_before_the_leader_may_expire_the_session(seed):
    """Requests, answers and the process are delayed at random.  A follower reports a heartbeat up
    to T/4 late, and is cut off right after any answer."""
    chance, trust = random.Random(seed), Trust(T)
    trust.dial(0)
    now, arrivals = 0, [-T / 4]  # the handshake, which the leader has had at once
    for _ in range(100):
        up, down, pause = (chance.choice([0, 0, 0, chance.uniform(0, T)]) for _ in range(3))
        arrivals.append(now + up)
        beat(trust, now, now + up + down)
        heard = max(0, *(each for each in arrivals if each <= now + up - T / 4 + 1e-9))
        assert trust.state(heard + T) is not State.CONFIRMED
        now += up + down + T / 4 + pause


def test_client_that_was_connected_before_its_first_recipe_has_a_margin():
    """Its last ping may have been a third of the timeout before the heartbeat."""
    trust = Trust(T)
    beat(trust, 100, 100)
    assert (trust.state(107.3), trust.state(107.5)) == (State.CONFIRMED, State.AT_RISK)


def test_answers_of_an_unconfirmed_connection_do_not_postpone_the_timeout(trust):
    trust.read(4)
    trust.disconnect(has_ended=False)
    trust.read(10)
    assert (trust.state(15.9), trust.state(16)) == (State.AT_RISK, State.TIMED_OUT)


def test_timer_wakes_for_a_heartbeat_and_for_a_silence_and_not_before_the_first(trust):
    assert Trust().pause(0) is None
    assert trust.pause(5) == 1
    trust.beat(6)
    assert (trust.pause(6), trust.pause(9)) == (3, 1)


def test_timer_rests_after_the_end_of_a_session(trust):
    trust.disconnect(has_ended=True)
    assert trust.pause(5) == T / 4
