"""Brings a real learner, server 1, to a certain point with a scripted leader, server 2."""

from tests.zab.scripted import CLUSTER, VOTERS, Driver, log_to, member
from zkpy.base import zxid as zxids
from zkpy.wire.peer import (
    Commit,
    Diff,
    LeaderInfo,
    Propose,
    Role,
    SnapBegin,
    SnapChunk,
    SnapEnd,
    UpToDate,
)

OLD = log_to((1, 4))
NEW = log_to((1, 4), (3, 2))
"""What the leader of epoch 3 has: its EPOCH entry and one transaction."""
TARGET = NEW[4]


def propose(entries, committed=0):
    rows = [(entry.zxid, entry.kind, entry.data) for entry in entries]
    return Propose(committed, 0, 0, entries[-1].chain, rows)


def linked(driver, leader=2):
    driver.zab.decide(leader, driver.now)
    assert driver.zab.dial == leader
    driver.zab.link_up(leader, driver.now)
    return driver.sent(leader)


def promised(driver):
    linked(driver)
    driver.tell(2, LeaderInfo(3, CLUSTER, False))
    driver.save()
    return driver


def following(driver=None):
    """Synchronised by DIFF, and up to date."""
    driver = promised(driver or Driver(member(2), OLD, OLD[3].zxid))
    driver.tell(2, Diff(OLD[3].zxid, OLD[3].chain, TARGET.zxid), propose(NEW[4:5]))
    driver.save()
    driver.tell(2, Commit(TARGET.zxid, 0, 0), UpToDate(TARGET.zxid))
    assert driver.zab.serving and driver.zab.role is Role.FOLLOWING and driver.zab.epoch == 3
    return driver


def gave_up(driver):
    driver.sent()
    return driver.zab.role is Role.LOOKING and driver.zab.dial is None and driver.closed == [2]


SNAPSHOT = log_to((1, 4), (2, 6))
SNAP = [
    SnapBegin(
        SNAPSHOT[6].zxid, SNAPSHOT[6].chain, SNAPSHOT[9].zxid, VOTERS.at(zxids.make(1, 2)).encode()
    ),
    SnapChunk(b"first"),
    SnapChunk(b"second"),
    SnapEnd(99),
    propose(SNAPSHOT[7:9], committed=SNAPSHOT[7].zxid),
    propose(SNAPSHOT[9:]),
]


def snap_wanted(**changes):
    return promised(Driver(member(2), log_to((1, 2)), zxids.make(1, 2), **changes))
