"""The voter sets of a member: after a restart, a cut, and a snapshot."""

import pytest

from tests.zab.leaders import FIRST, join, with_followers
from tests.zab.learners import OLD, SNAP, SNAPSHOT, following, promised, propose, snap_wanted
from tests.zab.scripted import VOTERS, Driver, log_to, log_with, member
from tests.zab.voters import Voter
from zkpy.base.effects import Truncate, WriteIdentity
from zkpy.wire.peer import NO_VOTE, Ack, Commit, Diff, Trunc
from zkpy.zab.quorum import VoterSet

FIVE, WITHOUT_1 = VoterSet.of(range(1, 6)), VoterSet.of([2, 3, 4])
CHANGED = log_with(OLD, FIVE)
FIRST_SET, NEW_SET = VOTERS.at(OLD[1].zxid), FIVE.at(CHANGED[-1].zxid)


def recorded(driver):
    record = driver.zab.record
    return VoterSet.decode(record.voters), VoterSet.decode(record.proposed_voters)


def after(entry):
    return {"base": (entry.zxid, entry.chain)}


@pytest.mark.parametrize(
    ("committed", "proposed", "entries", "changes", "voters"),
    [
        (FIRST_SET, FIRST_SET, [], after(OLD[-1]), FIRST_SET),
        (FIRST_SET, FIRST_SET, CHANGED, {}, NEW_SET),
        (FIRST_SET, NEW_SET, OLD, {}, FIRST_SET),
        (FIRST_SET, NEW_SET, [], after(CHANGED[-1]), NEW_SET),
        (NEW_SET, NEW_SET, OLD, {}, NEW_SET),
        (FIRST_SET, NEW_SET, [], after(OLD[-1]), FIRST_SET),
    ],
    ids=[
        "the record",
        "a later entry",
        "a cut entry",
        "a snapshot",
        "an earlier entry",
        "a cut log",
    ],
)
def test_where_a_restart_finds_the_voters(committed, proposed, entries, changes, voters):
    record = member(1, voters=committed.encode(), proposed_voters=proposed.encode())
    assert Driver(record, entries, **changes).zab.voters == voters


def test_a_member_that_has_lost_its_record_finds_the_voters_in_its_log():
    assert Driver(None, CHANGED, suspect=True).zab.voters == NEW_SET


def test_a_commit_that_changes_no_voters_writes_no_record():
    driver = Driver(member(3), OLD)
    promised(driver).tell(2, Trunc(OLD[-1].zxid, OLD[-1].chain, 0), Commit(OLD[-1].zxid, 0, 0))
    assert driver.steps() == [Truncate(OLD[-1].zxid)]


def test_a_cut_takes_back_a_proposed_voter_set_and_keeps_the_one_at_the_cut():
    entries = log_with(CHANGED, WITHOUT_1)
    driver = promised(Driver(member(2), entries, OLD[-1].zxid))
    assert recorded(driver)[1] == WITHOUT_1.at(entries[-1].zxid)
    driver.tell(2, Trunc(CHANGED[-1].zxid, CHANGED[-1].chain, 0))
    assert [type(step) for step in driver.steps()] == [Truncate, WriteIdentity]
    driver.save()
    assert driver.zab.voters == NEW_SET and recorded(driver) == (FIRST_SET, NEW_SET)


@pytest.mark.parametrize(("is_committed", "vote"), [(False, 1), (True, NO_VOTE)])
def test_a_voter_stands_until_the_set_without_it_is_committed(is_committed, vote):
    entries = log_with(OLD, WITHOUT_1)
    assert Voter(entries=entries, committed=entries[-1 if is_committed else -2].zxid).vote == vote


def test_voter_sets_behind_a_snapshot_are_recorded_only_with_it():
    driver = snap_wanted()
    tail = log_with(SNAPSHOT, FIVE, None)
    driver.tell(2, *SNAP, propose(tail[-2:]))
    driver.save()
    assert recorded(driver) == (FIRST_SET, FIRST_SET)
    driver.zab.snap_loaded(driver.now)
    driver.sent()
    driver.tell(2, Commit(tail[-1].zxid, 0, 0))
    driver.save()
    assert recorded(driver) == (FIVE.at(tail[-2].zxid),) * 2


def test_applied_voter_sets_are_forgotten():
    driver = following()
    entries = log_with(driver.zab.log.entries, FIVE, VOTERS, None)
    driver.tell(2, propose(entries[-3:], committed=entries[-1].zxid))
    driver.save()
    assert driver.zab.member.voter_history.sets == [VOTERS.at(entries[-2].zxid)]


def test_a_change_of_voters_is_open_until_its_joint_set_is_applied_and_ends_with_the_next():
    driver = with_followers(3)
    zab, new = driver.zab, VoterSet.of([1, 2]).members
    driver.sent()
    joint = zab.propose_voters(new)
    assert zab.has_ready and zab.changing_voters and zab.deciding_voters
    assert zab.voters.everyone() == [1, 2, 3, 4] and not zab.may_change_voters(new)
    driver.save()
    driver.tell(2, Ack(joint))
    assert zab.changing_voters and not zab.deciding_voters
    driver.save()
    driver.tell(2, Ack(joint + 1))
    assert not zab.changing_voters


def test_a_follower_knows_that_an_applied_joint_set_is_decided_but_not_complete():
    driver = following()
    joint = VOTERS.join(VoterSet.of([1, 2, 5], [6]).members, b"")
    entries = log_with(driver.zab.log.entries, joint)
    driver.tell(2, propose(entries[-1:], committed=entries[-1].zxid))
    assert driver.zab.changing_voters and not driver.zab.deciding_voters
    assert not driver.zab.may_change_voters(VOTERS.members)
    assert joint.everyone() == [1, 2, 3, 4, 5, 6]
    assert not joint.unanimous([1, 2, 3]) and joint.unanimous([1, 2, 3, 5])


def test_entries_that_are_cut_before_they_are_written_leave_the_disk_in_order():
    """The disk is busy with an entry while the next one comes, and the link ends."""
    driver = following()
    more, theirs = log_to((1, 4), (3, 3)), log_to((1, 4), (3, 1), (4, 1))
    driver.tell(2, propose(more[5:6]))
    driver.tell(2, propose(more[6:]))
    driver.zab.member.truncate(theirs[4].zxid)
    driver.finish_write()
    assert driver.zab.log.saved == theirs[4].zxid, "the entry that was being written is cut, too"
    driver.sent()
    assert driver.written() == [more[6].zxid] and driver.steps()[-1] == Truncate(theirs[4].zxid)


def test_a_cut_behind_the_write_under_way_does_not_make_later_entries_durable():
    driver = following()
    more = log_to((1, 4), (3, 4))
    driver.tell(2, propose(more[5:6]))
    driver.tell(2, propose(more[6:]))
    driver.zab.member.truncate(more[6].zxid)
    assert driver.zab.log.saved == more[4].zxid
    driver.finish_write()
    assert driver.zab.log.saved == more[5].zxid


def test_a_record_that_lags_behind_the_old_log_is_not_written_during_a_snapshot():
    """A record with the old generation would make the disk drop the snapshot."""
    driver = promised(Driver(member(3), CHANGED, OLD[-1].zxid))
    driver.tell(2, *SNAP)
    assert driver.is_writing()
    assert not any(isinstance(step, WriteIdentity) for step in driver.steps())


def test_a_commit_does_not_give_a_damaged_member_a_record():
    """With a record, the next start would take the damaged directory for a sound one."""
    driver = promised(Driver(None, OLD, suspect=True))
    last = OLD[-1]
    driver.tell(2, Diff(last.zxid, last.chain, last.zxid), Commit(last.zxid, 0, 0))
    driver.save()
    assert driver.zab.log.committed == last.zxid and driver.zab.record is None


def test_a_leader_that_inherits_a_change_of_voters_serves_when_it_is_complete():
    entries = log_with(OLD, VOTERS.join(VoterSet.of([1, 2]).members, b""))
    driver = Driver(member(2), entries, OLD[-1].zxid)
    driver.zab.decide(1, driver.now)
    join(driver, 2, entries)
    driver.save()
    driver.tell(2, Ack(FIRST))
    driver.save()
    assert driver.zab.log.committed == FIRST and not driver.zab.serving
    driver.tell(2, Ack(FIRST + 1))
    assert driver.zab.serving
