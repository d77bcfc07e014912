"""Learners that are no full members yet: which leaders they take, and what they record."""

from dataclasses import replace

import pytest

from tests.zab.learners import NEW, OLD, SNAP, TARGET, following, gave_up, linked, propose
from tests.zab.scripted import CLUSTER, OPTIONS, Driver, log_to, member
from tests.zab.voters import ORIGIN, OTHER, RESTORED, record_of
from zkpy.base import zxid as zxids
from zkpy.base.effects import WriteIdentity
from zkpy.wire.peer import (
    NO_CLUSTER,
    AckEpoch,
    Diff,
    FollowerInfo,
    Joined,
    LeaderInfo,
    Ping,
    Standing,
    Trunc,
    UpToDate,
)
from zkpy.zab.origin import id_with, origin_for

SAME_BACKUP = id_with(ORIGIN, b"another copy")
OTHER_BACKUP = id_with(origin_for(b"another backup"), b"a copy")
CLOCK_EPOCH = 500
"""A restored copy has an epoch from the clock."""


def blank(restores=b"", **changes):
    driver = Driver(None, [], options=replace(OPTIONS, **changes))
    driver.zab.member.restores = restores
    return driver


def restored():
    driver = Driver(record_of(RESTORED, epoch=CLOCK_EPOCH), [], base=(zxids.make(1, 9), 7))
    driver.zab.member.restores = ORIGIN
    return driver


def founder(epoch=5):
    return Driver(record_of(OTHER, epoch=epoch), log_to((1, 1)))


def offer(driver, cluster_id, founding=False, epoch=3):
    """Returns the learner's promise, or None."""
    linked(driver)
    sent = driver.tell(2, LeaderInfo(epoch, cluster_id, founding)) + driver.save(2)
    return next((each for each in sent if isinstance(each, AckEpoch)), None)


@pytest.mark.parametrize(
    ("make", "cluster_id", "founding", "accepts"),
    [
        (blank, CLUSTER, True, True),
        (blank, CLUSTER, False, True),
        (blank, SAME_BACKUP, False, True),
        (blank, SAME_BACKUP, True, False),
        (lambda: blank(autocreate=False), CLUSTER, True, False),
        (lambda: blank(autocreate=False), CLUSTER, False, True),
        (lambda: blank(ORIGIN), SAME_BACKUP, True, True),
        (lambda: blank(ORIGIN), CLUSTER, True, False),
        (lambda: blank(ORIGIN), CLUSTER, False, True),
        (restored, SAME_BACKUP, True, True),
        (restored, SAME_BACKUP, False, True),
        (restored, OTHER_BACKUP, False, False),
        (restored, CLUSTER, False, False),
        (founder, CLUSTER, False, True),
        (founder, OTHER, False, False),
        (lambda: Driver(record_of(NO_CLUSTER, epoch=9), []), CLUSTER, False, True),
    ],
)
def test_which_leader_a_member_without_an_ensemble_takes(make, cluster_id, founding, accepts):
    driver = make()
    assert (offer(driver, cluster_id, founding) is not None) == accepts
    assert gave_up(driver) != accepts


def test_a_founder_records_its_promise_and_takes_no_earlier_one_back():
    for promised_before, is_fresh in ((2, True), (5, False)):
        driver = founder(promised_before)
        assert offer(driver, CLUSTER, founding=True).fresh == is_fresh
        record = driver.zab.record
        assert (record.cluster_id, record.founding) == (CLUSTER, True)
        assert record.accepted_epoch == max(3, promised_before)


def test_a_member_stays_a_member_when_its_leader_says_that_it_founds():
    driver = Driver(member(2), OLD)
    assert offer(driver, CLUSTER, founding=True).fresh
    assert not driver.zab.record.founding


@pytest.mark.parametrize(
    "first", [Diff(zxids.make(1, 1), OLD[0].chain, 0), Trunc(0, 0, TARGET.zxid), SNAP[0]]
)
def test_a_founder_gives_up_its_record_before_it_takes_the_data_of_another_ensemble(first):
    """With its old record and half of the new log, it would count in its old founding."""
    driver = founder()
    offer(driver, CLUSTER)
    driver.tell(2, first)
    step = driver.steps()[0]
    assert isinstance(step, WriteIdentity) and step.identity.cluster_id == NO_CLUSTER
    assert step.identity.accepted_epoch == 5 and driver.zab.take_warnings() == []
    driver.zab.link_down(2, driver.now)
    driver.save()
    assert linked(driver) == [FollowerInfo(5, Standing.BLANK, NO_CLUSTER)]
    assert not driver.zab.member.may_found


def test_a_late_restored_member_drops_the_epoch_of_its_clock_and_says_so():
    driver = restored()
    offer(driver, SAME_BACKUP)
    driver.tell(2, SNAP[0])
    driver.save()
    assert driver.zab.record.accepted_epoch == 0
    assert "its data replaces the copy here" in driver.zab.take_warnings()[0]


def test_a_joiner_keeps_its_later_promise_when_it_becomes_a_member():
    driver = Driver(record_of(NO_CLUSTER, epoch=9), [])
    offer(driver, CLUSTER)
    driver.tell(2, Diff(0, 0, TARGET.zxid))
    assert not driver.is_writing(), "its record says that it joins already"
    driver.tell(2, propose(NEW[:5]), UpToDate(TARGET.zxid))
    assert Joined() in driver.save(2) and driver.zab.record.accepted_epoch == 9
    driver.tell(2, propose(NEW[5:]))
    assert Joined() not in driver.save(2) + driver.tell(2, Ping(1))


def test_a_member_does_not_join_again():
    driver = following()
    assert driver.tell(2, UpToDate(TARGET.zxid)) == [] and not driver.is_writing()


def test_a_record_behind_the_log_does_not_lower_the_promise():
    """A joiner's log has epochs that its record does not name."""
    driver = Driver(member(1), NEW)
    assert linked(driver) == [FollowerInfo(3, Standing.MEMBER, CLUSTER)]
    driver.zab.member.write_identity()
    assert driver.zab.member.accepted_epoch == 3


def test_a_damaged_member_without_a_record_stays_blank_until_it_is_up_to_date():
    driver = Driver(None, [], suspect=True)
    offer(driver, CLUSTER)
    driver.tell(2, *SNAP)
    driver.zab.snap_loaded(driver.now)
    assert driver.zab.is_suspect
    driver.save()
    assert not driver.zab.is_suspect
    assert (driver.zab.record.cluster_id, driver.zab.record.founding) == (NO_CLUSTER, True)


def test_a_restored_copy_that_joins_an_ensemble_forgets_the_epoch_from_its_clock():
    driver = restored()
    offer(driver, SAME_BACKUP)
    driver.tell(2, SNAP[0])
    driver.zab.link_down(2, driver.now)
    (info,) = linked(driver)
    assert info.accepted_epoch == 0
