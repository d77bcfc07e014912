"""A snapshot that comes in: what counts as durable, and which log is in force at each moment."""

from tests.zab.learners import (
    NEW,
    SNAP,
    SNAPSHOT,
    following,
    linked,
    promised,
    propose,
    snap_wanted,
)
from tests.zab.scripted import CLUSTER, Driver, log_to, log_with, member
from tests.zab.voters import ELECTING, Voter
from zkpy.base import zxid as zxids
from zkpy.base.effects import Append, BeginGeneration, SnapStep, WriteIdentity
from zkpy.wire.peer import Ack, Commit, LeaderInfo, Ping, SnapAck, SnapBegin, SnapEnd

SHORT = log_to((1, 2))


def test_a_snapshot_without_a_tail_is_adopted_at_its_end_and_not_before():
    driver = snap_wanted()
    begin = SnapBegin(SNAP[0].zxid, SNAP[0].chain, SNAP[0].zxid, SNAP[0].voters)
    driver.tell(2, begin, SNAP[1])
    driver.zab.snap_loaded(driver.now)
    driver.save()
    assert driver.zab.record.generation == 1
    driver.tell(2, SnapEnd(99))
    assert driver.save(2)[-1] == Ack(begin.zxid) and driver.zab.record.generation == 2


def test_each_snapshot_gets_the_next_generation():
    driver = promised(Driver(member(2, generation=7), SHORT))
    driver.tell(2, SNAP[0])
    assert driver.steps() == [BeginGeneration(8, SNAP[0].zxid, SNAP[0].chain)]


def test_the_disk_is_told_when_a_snapshot_is_given_up():
    """The record with the old generation makes it drop the new one."""
    driver = snap_wanted()
    driver.tell(2, *SNAP[:2])
    driver.save()
    driver.zab.link_down(2, driver.now)
    driver.zab.snap_loaded(driver.now)
    driver.sent()
    assert driver.steps() == [WriteIdentity(driver.zab.record)]
    driver.save()
    assert promised(driver).tell(2, Ping(1)) == [Ping(1)] and driver.zab.member.staging is None


def test_a_member_without_a_record_writes_none_when_it_gives_a_snapshot_up():
    driver = Driver(None, [], suspect=True)
    linked(driver)
    driver.tell(2, LeaderInfo(3, CLUSTER, False), *SNAP[:2])
    driver.save()
    driver.zab.link_down(2, driver.now)
    driver.sent()
    assert not driver.is_writing()


def test_a_snapshot_is_acknowledged_only_when_more_of_it_is_durable():
    driver = snap_wanted()
    driver.tell(2, *SNAP[:4])
    assert driver.save(2) == [SnapAck(2, SNAP[0].zxid)]
    driver.zab.member.write_identity()
    assert driver.save(2) == []


def test_digests_of_the_old_state_stay_out_of_the_new_log_and_the_leaders_go_with_it():
    driver = snap_wanted()
    last = SNAPSHOT[-1].zxid
    driver.tell(2, *SNAP, Commit(last, last, 0xABC))
    (append,) = [step for step in driver.steps() if isinstance(step, Append)]
    assert append.digest_zxid == 0 and driver.zab.take_digest(last) is None
    driver.finish_write()
    driver.zab.snap_loaded(driver.now)
    driver.sent()
    driver.finish_write()
    assert driver.zab.take_digest(last) == 0xABC


def test_the_whole_tail_is_written_before_the_record_that_adopts_it():
    driver = snap_wanted()
    driver.tell(2, *SNAP[:5])
    driver.zab.snap_loaded(driver.now)
    driver.save()
    driver.tell(2, SNAP[5])
    assert [type(step) for step in driver.steps()] == [Append, WriteIdentity]


def test_entries_that_come_during_the_adoption_are_acknowledged_only_when_they_are_durable():
    driver = snap_wanted()
    driver.tell(2, *SNAP)
    driver.save()
    driver.zab.snap_loaded(driver.now)
    driver.sent()
    more = log_with(SNAPSHOT, None)
    driver.tell(2, propose(more[-1:]))
    assert [each for each in driver.save(2) if isinstance(each, Ack)] == [
        Ack(SNAPSHOT[-1].zxid),
        Ack(more[-1].zxid),
    ]


def test_a_member_votes_only_when_it_knows_which_log_it_has():
    voter = promised(Voter(member(2), SHORT))
    voter.tell(2, *SNAP)
    voter.save()
    voter.zab.snap_loaded(voter.now)
    voter.said()
    voter.zab.link_down(2, voter.now)
    voter.zab.on_digest_mismatch(voter.now)
    voter.pass_time(ELECTING.resend_cap_ms)
    assert voter.said() == [] and voter.zab.counts.looked == 2
    voter.save()
    assert voter.events[-1].step is SnapStep.ADOPT
    assert {vote.zxid for _, vote in voter.said()} == {zxids.make(2, 6)}


def test_a_snapshot_that_was_given_up_is_not_adopted_with_the_next_one():
    driver = snap_wanted()
    driver.tell(2, *SNAP)
    driver.zab.link_down(2, driver.now)
    driver.zab.snap_loaded(driver.now)
    driver.save()
    assert driver.zab.record.generation == 1 and driver.zab.log.entries == SHORT


def test_entries_that_wait_for_the_disk_are_written_before_a_snapshot_begins():
    driver = following()
    zab = driver.zab
    zab.receive(2, propose(NEW[5:]), driver.now)
    zab.link_down(2, driver.now)
    zab.decide(2, driver.now)
    zab.link_up(2, driver.now)
    driver.tell(2, LeaderInfo(3, CLUSTER, founding=False), SNAP[0])
    assert [type(step) for step in driver.steps()] == [Append, BeginGeneration]


def test_a_snapshot_is_not_in_force_before_the_record_that_adopts_it_is_durable():
    """A crash would bring the old log back, although the leader has counted the new one."""
    driver = snap_wanted()
    driver.tell(2, *SNAP)
    driver.zab.snap_loaded(driver.now)
    driver.finish_write()
    assert driver.zab.log.entries == SHORT
    assert not any(isinstance(message, Ack) for message in driver.sent(2))
    assert Ack(SNAPSHOT[-1].zxid) in driver.save(2)
