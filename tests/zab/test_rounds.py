"""A leader's pings: when it pauses, what it tells its learners, and whom it drops."""

from dataclasses import replace

import pytest

from tests.zab.leaders import (
    FIRST,
    call,
    gave_up,
    join,
    keep_answering,
    leading,
    of_kind,
    serving,
    with_followers,
)
from tests.zab.scripted import OPTIONS, vote_from
from zkpy.wire.peer import Ack, Ping, Role, Terms

FAILOVER_MS = 1200
PULSE_MS = FAILOVER_MS // 6
QUICK = replace(OPTIONS, failover_ms=FAILOVER_MS, keeps_clients=True)


def with_terms(*sids, options=QUICK):
    driver = with_followers(*sids, options=options)
    for sid in (2, *sids):
        driver.tell(sid, Terms(FAILOVER_MS, True, False))
    return driver


def terms_to(sid, sent):
    return of_kind(Terms, [message for to, message in sent if to == sid])


def test_a_leader_that_is_answered_never_pauses_and_repeats_no_terms():
    driver = with_terms(3)
    for _ in range(100):
        assert terms_to(2, keep_answering(driver, 50, 2, 3)) == []
        driver.zab.handle_timer(driver.now)
        assert not driver.is_paused()
    assert driver.zab.take_warnings() == []


def test_an_early_timer_sends_no_ping():
    driver = with_terms()
    keep_answering(driver, 50, 2)
    driver.zab.handle_timer(driver.now)
    assert driver.sent() == []


def test_a_silent_quorum_pauses_the_leader_which_says_so_once():
    driver = with_terms()
    driver.pass_time(FAILOVER_MS - 1)
    assert not driver.is_paused() and driver.zab.status(driver.now).is_in_touch
    driver.pass_time(1)
    assert driver.is_paused() and not driver.zab.status(driver.now).is_in_touch
    assert of_kind(Terms, driver.sent(2)) == [Terms(FAILOVER_MS, True, True)]
    (warning,) = driver.zab.take_warnings()
    assert warning.startswith("no quorum has answered for failoverTimeout (1200 ms)")
    driver.pass_time(FAILOVER_MS)
    assert driver.zab.take_warnings() == []
    sent = keep_answering(driver, 3 * PULSE_MS, 2)
    assert not driver.is_paused() and terms_to(2, sent) == [Terms(FAILOVER_MS, True, False)]
    assert driver.zab.take_warnings() == []


def test_the_silence_is_noticed_on_time_between_two_pings():
    driver = with_terms()
    keep_answering(driver, 50, 2)
    driver.tell(2, Ack(FIRST))
    driver.pass_time(FAILOVER_MS)
    assert driver.is_paused()


def test_a_leader_that_is_not_established_is_not_cut_off():
    driver = leading(options=QUICK)
    join(driver, 2)
    driver.tell(2, Terms(FAILOVER_MS, True, False))
    driver.pass_time(2 * FAILOVER_MS)
    driver.now += FAILOVER_MS
    driver.zab.handle_timer(driver.now)
    assert not driver.is_paused() and driver.zab.take_warnings() == []


@pytest.mark.parametrize("is_cut_off", [False, True])
def test_only_a_leader_that_is_cut_off_gives_way_to_a_voter_that_looks(is_cut_off):
    driver = with_terms()
    driver.zab.link_down(2, driver.now)
    driver.pass_time(FAILOVER_MS - (not is_cut_off))
    driver.zab.receive_vote(4, vote_from(driver.zab, 4, round=4), driver.now)
    assert driver.zab.role is Role.LEADING, "an observer's search means nothing"
    driver.zab.receive_vote(2, vote_from(driver.zab, 2, round=4), driver.now)
    assert gave_up(driver) is is_cut_off


def test_a_new_leader_with_a_quorum_of_links_ignores_a_voter_that_looks():
    driver = leading()
    call(driver, 2)
    driver.zab.receive_vote(3, vote_from(driver.zab, 3, round=4), driver.now)
    assert driver.zab.role is Role.LEADING


def test_a_learner_that_is_not_heard_for_half_of_sync_limit_keeps_no_clients():
    driver = with_terms(3)
    assert terms_to(3, keep_answering(driver, OPTIONS.sync_ms // 2, 2)) == []
    sent = keep_answering(driver, OPTIONS.beat_ms, 2)
    assert terms_to(3, sent) == [Terms(FAILOVER_MS, False, False)] and terms_to(2, sent) == []


def test_a_leader_that_keeps_no_clients_lets_no_learner_keep_them():
    driver = serving(options=replace(QUICK, keeps_clients=False))
    told = driver.tell(2, Terms(FAILOVER_MS, True, False))
    assert told == [Terms(FAILOVER_MS, False, False)]


def test_terms_go_only_to_a_learner_that_has_sent_its_own_and_differs():
    driver = with_followers(3, options=QUICK)
    driver.zab.receive(2, Terms(FAILOVER_MS, True, False), driver.now)
    assert of_kind(Terms, driver.sent(3)) == []
    assert serving().tell(2, Terms(0, False, False)) == []


def test_a_learner_is_dropped_after_more_than_sync_limit_of_silence():
    driver = with_followers(3)
    keep_answering(driver, OPTIONS.sync_ms, 2)
    assert driver.closed == []
    keep_answering(driver, OPTIONS.beat_ms, 2)
    assert driver.closed == [3] and driver.zab.serving


def test_a_leader_stays_for_the_whole_sync_limit():
    driver = serving()
    driver.pass_time(OPTIONS.sync_ms)
    assert driver.zab.serving


def test_the_answer_to_a_ping_reaches_the_replica():
    driver = serving()
    driver.pass_time(OPTIONS.beat_ms)
    answer = Ping(of_kind(Ping, driver.sent(2))[-1].round, b"sessions")
    driver.tell(2, answer)
    assert driver.zab.take_pings() == [(2, answer)]


def test_a_short_standstill_does_not_age_the_last_answers():
    driver = serving()
    driver.stand_still(10)
    driver.pass_time(2 * OPTIONS.beat_ms)
    assert driver.zab.role is Role.LEADING


def test_the_beat_goes_on_while_other_timers_are_further_away():
    """A slow failover time, a batch or a hand-over never delays the pings of half a tick."""
    slow = replace(OPTIONS, failover_ms=60 * OPTIONS.beat_ms, batch_ms=60 * OPTIONS.beat_ms)
    driver = with_terms(3, options=slow)
    keep_answering(driver, 50, 2, 3)
    for _ in range(2):
        driver.zab.propose(0, b"x")
        driver.save()
    assert driver.zab.deadline() <= driver.now + OPTIONS.beat_ms
    assert driver.zab.hand_over(3, "told to", driver.now)
    assert driver.zab.deadline() <= driver.now + OPTIONS.beat_ms


def test_a_short_standstill_does_not_shorten_the_wait_for_a_learner():
    driver = serving()
    driver.stand_still(OPTIONS.beat_ms)
    driver.pass_time(2 * OPTIONS.beat_ms)
    assert driver.zab.learners == [2]


def test_a_leader_without_a_failover_time_no_longer_says_that_it_is_cut_off():
    driver = with_terms()
    assert terms_to(2, keep_answering(driver, 2 * FAILOVER_MS))[-1].is_cut_off
    (terms,) = driver.tell(2, Terms(0, keeps_clients=True, is_cut_off=False))
    assert not terms.is_cut_off
