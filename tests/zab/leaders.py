"""Brings a real leader, server 1, to a certain point with scripted learners."""

from tests.zab.scripted import CLUSTER, Driver, log_to, member
from zkpy.base import zxid as zxids
from zkpy.base.effects import EntryKind
from zkpy.wire.peer import Ack, AckEpoch, FollowerInfo, Ping, Role, Standing, UpToDate

LOG = log_to((1, 4), (2, 3))
LAST = LOG[-1].zxid
FIRST = zxids.make(3, 1)
"""(e,1) of the leadership in most tests here."""


def mark_of(entries):
    return [(entries[-1].zxid, entries[-1].chain)] if entries else [(0, 0)]


def leading(committed=LOG[3].zxid, **changes):
    driver = Driver(member(2), LOG, committed, **changes)
    driver.zab.decide(1, driver.now)
    assert driver.zab.role is Role.LEADING
    return driver


def call(driver, sid, epoch=2, standing=Standing.MEMBER, cluster=CLUSTER):
    driver.zab.link_up(sid, driver.now)
    return driver.tell(sid, FollowerInfo(epoch, standing, cluster))


def promise(driver, sid, entries=LOG, fresh=True):
    return driver.tell(sid, AckEpoch(fresh, mark_of(entries), entries[-1].zxid if entries else 0))


def join(driver, sid, entries=LOG, **changes):
    """From FOLLOWERINFO to ACKEPOCH."""
    call(driver, sid, **changes)
    driver.save()
    return promise(driver, sid, entries)


def serving(**changes):
    """Established by 1 and 2, with the messages of that pass sent."""
    driver = leading(**changes)
    join(driver, 2)
    driver.save()
    driver.tell(2, Ack(FIRST))
    assert driver.zab.serving and driver.zab.epoch == 3
    return driver


def standing_of(driver):
    return driver.zab.member.standing


def gave_up(driver):
    return driver.zab.role is Role.LOOKING and not driver.zab.serving


def told_up_to_date(sent):
    return any(isinstance(message, UpToDate) for message in sent)


def with_followers(*sids, **changes):
    """A serving leader, whose learners 2 and `sids` are up to date."""
    driver = serving(**changes)
    for sid in sids:
        join(driver, sid)
        driver.tell(sid, Ack(FIRST))
    return driver


def write(driver, *acking, data=b"x"):
    """Propose an entry, which the leader saves and these learners acknowledge."""
    zxid = driver.zab.propose(EntryKind.TXN, data)
    driver.save()
    for sid in acking:
        driver.tell(sid, Ack(zxid))
    return zxid


def of_kind(kind, messages):
    return [message for message in messages if isinstance(message, kind)]


def keep_answering(driver, duration, *sids, step=50):
    """Time passes, and these learners answer each ping.  Returns all that the leader has sent."""
    sent = []
    for _ in range(duration // step):
        driver.pass_time(step)
        driver.sent()
        sent += (news := driver.last.peers)
        for sid, message in news:
            if sid in sids and isinstance(message, Ping):
                driver.zab.receive(sid, message, driver.now)
    return sent
