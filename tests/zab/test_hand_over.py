"""A leader that hands over proposes nothing more, and goes when its successor has every entry."""

from dataclasses import replace

import pytest

from tests.zab.leaders import gave_up, join, of_kind, serving, with_followers, write
from tests.zab.scripted import OPTIONS, vote_from
from zkpy.base.effects import EntryKind
from zkpy.wire.peer import Ack, Propose, Role, Successor
from zkpy.zab.election import NOBODY
from zkpy.zab.quorum import VoterSet

PATIENCE_MS = OPTIONS.hand_over_ms


def hand_over(driver, successor):
    return driver.zab.hand_over(successor, "told to", driver.now)


def has_resigned(driver):
    driver.sent()
    driver.pass_time(0)
    return gave_up(driver) and driver.zab.why_looking == "told to"


def is_candidate(driver):
    driver.zab.election.begin(driver.now)
    return driver.zab.election.vote != NOBODY


def test_the_leader_waits_for_the_named_successor_and_for_no_other():
    driver = with_followers(3)
    last = write(driver, 2)
    assert hand_over(driver, 3)
    driver.pass_time(PATIENCE_MS - 1)
    assert not has_resigned(driver) and not driver.zab.serving
    driver.tell(2, Ack(last))
    assert not driver.zab.serving, "an acknowledgement does not make it serve again"
    assert of_kind(Successor, driver.tell(3, Ack(last))) == [Successor(3)]
    assert has_resigned(driver) and not is_candidate(driver)


def test_a_leader_that_has_named_its_successor_does_not_tell_it_that_it_leads():
    """The successor's vote may come before the timer that ends the role."""
    driver = with_followers(3, options=replace(OPTIONS, elects=True))
    assert hand_over(driver, 3) and of_kind(Successor, driver.sent(3)) == [Successor(3)]
    zab = driver.zab
    zab.receive_vote(3, vote_from(zab, 3, round=5), driver.now)
    assert Role.LEADING not in [answer.role for _, answer in zab.member.outbox._votes]
    assert zab.why_looking == "told to"


def test_the_leader_waits_until_its_last_entry_is_committed():
    driver = with_followers(3)
    last = driver.zab.propose(EntryKind.TXN, b"x")
    driver.sent()
    assert hand_over(driver, 3)
    driver.tell(3, Ack(last))
    assert not has_resigned(driver)
    driver.save()
    assert has_resigned(driver) and driver.applied[-1] == last


@pytest.mark.parametrize("delay_ms", [100, OPTIONS.beat_ms + 100])
def test_a_successor_that_stays_behind_is_not_named_and_the_leader_stays_a_candidate(delay_ms):
    driver = with_followers(3)
    driver.pass_time(delay_ms)
    write(driver, 2)
    hand_over(driver, 3)
    driver.pass_time(PATIENCE_MS - 1)
    assert driver.zab.deadline() == driver.now + 1
    driver.now += 1
    assert of_kind(Successor, driver.sent()) == []
    assert has_resigned(driver) and is_candidate(driver)


def test_the_leader_goes_at_once_when_its_successor_is_gone():
    driver = with_followers(3)
    write(driver, 2)
    hand_over(driver, 3)
    driver.zab.link_down(3, driver.now)
    assert has_resigned(driver)


def test_a_successor_is_a_voter_that_is_up_to_date():
    driver = with_followers(4)
    join(driver, 3)
    assert driver.zab.successors == [2]
    assert not hand_over(driver, 3) and not hand_over(driver, 4) and driver.zab.serving
    assert hand_over(driver, 2)


def test_a_leader_that_stops_needs_a_quorum_of_the_others():
    assert not hand_over(serving(), None)
    assert hand_over(with_followers(3), None)


def test_entries_that_wait_for_a_batch_leave_when_a_hand_over_begins():
    driver = with_followers(3, options=replace(OPTIONS, batch_ms=4))
    write(driver)
    waiting = driver.zab.propose(EntryKind.TXN, b"waits")
    assert driver.sent(3) == []
    hand_over(driver, 3)
    assert [frame.entries[-1][0] for frame in of_kind(Propose, driver.sent(3))] == [waiting]


def test_a_resignation_during_a_hand_over_names_no_successor():
    driver = with_followers(3)
    hand_over(driver, 3)
    driver.zab.resign("the disk is full", driver.now)
    assert of_kind(Successor, driver.sent()) == []
    driver.pass_time(0)
    assert driver.zab.why_looking == "the disk is full"


def test_voters_do_not_change_during_a_hand_over():
    driver = with_followers(3)
    write(driver, 2)
    new = VoterSet.of([1, 2]).members
    assert driver.zab.may_change_voters(new)
    hand_over(driver, 3)
    assert driver.zab.role is Role.LEADING and not driver.zab.may_change_voters(new)
