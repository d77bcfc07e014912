"""One real member against a scripted one (after ZooKeeper's Zab1_0Test): messages and their
order."""

import random
from dataclasses import replace

import attrs

from zkpy.base import zxid as zxids
from zkpy.base.effects import (
    CHAIN_START,
    Append,
    Entry,
    EntryKind,
    Identity,
    chain_next,
)
from zkpy.wire.peer import Notification, Role, Standing
from zkpy.zab.member import ZabOptions
from zkpy.zab.quorum import VoterSet
from zkpy.zab.window import Window
from zkpy.zab.zab import Zab

CLUSTER = b"one ensemble...."
VOTERS = VoterSet.of([1, 2, 3], [4])
OPTIONS = ZabOptions(VOTERS, elects=False)


def log_to(*places, cluster=CLUSTER):
    """EPOCH entries and transactions of the given (epoch, count), the first with the voter set."""
    entries = []
    chain = CHAIN_START
    for epoch, count in places:
        for counter in range(1, count + 1):
            zxid = zxids.make(epoch, counter)
            kind, data = EntryKind.TXN, b"%d" % zxid
            if counter == 1:
                kind, data = EntryKind.EPOCH, cluster
            elif not any(entry.kind == EntryKind.CONFIG for entry in entries):
                kind, data = EntryKind.CONFIG, VOTERS.encode()
            chain = chain_next(chain, zxid, kind, data)
            entries.append(Entry(zxid, int(kind), data, chain))
    return entries


def log_with(entries, *additions):
    """The log with further entries in its last epoch: a voter set, or None for a transaction."""
    entries = list(entries)
    for voters in additions:
        kind, data = (EntryKind.CONFIG, voters.encode()) if voters else (EntryKind.TXN, b"")
        zxid, chain = entries[-1].zxid + 1, entries[-1].chain
        entries.append(Entry(zxid, int(kind), data, chain_next(chain, zxid, kind, data)))
    return entries


def member(accepted_epoch, **changes):
    voters = VOTERS.at(zxids.make(1, 2)).encode()
    identity = Identity(CLUSTER, 1, False, accepted_epoch, voters, voters)
    return replace(identity, **changes)


class Driver:
    """Drives one Zab step by step and keeps the messages that it sends."""

    def __init__(
        self,
        identity,
        entries,
        committed=0,
        me=1,
        suspect=False,
        options=OPTIONS,
        base=(0, CHAIN_START),
        rng=None,
    ):
        if identity is not None:
            identity = replace(identity, server_id=me)
        window = Window(*base, entries, committed)
        self.now = 1000
        self.zab = Zab(me, identity, window, options, rng or random.Random(7), self.now, suspect)
        self.batch = None
        self.last = None
        self.snapshots = []
        self.closed = []
        self.votes = []
        self.applied = []
        self.events = []
        """Events of a SNAP coming in that `save` has taken."""

    def sent(self, sid=None):
        """One pass: returns the messages that it sends (to `sid`), and keeps the writes."""
        self.applied += [entry.zxid for entry in self.zab.take_committed()]
        ready = self.last = self.zab.ready(self.zab.log.applied, 5, self.now)
        if ready.disk is not None:
            assert self.batch is None
            self.batch = ready.disk
        self.snapshots += ready.snapshots
        self.closed += ready.peer_closes
        self.votes += ready.votes
        return [message for to, message in ready.peers if sid in (None, to)]

    def save(self, sid=None):
        """The disk completes all writes; returns the messages that this releases."""
        messages = self.sent(sid)
        while self.batch is not None:
            number, self.batch = self.batch.number, None
            self.zab.saved(number, self.now)
            self.events += self.zab.take_snap()
            messages += self.sent(sid)
        return messages

    def tell(self, sid, *messages):
        for message in messages:
            self.zab.receive(sid, message, self.now)
        return self.sent(sid)

    def pass_time(self, duration):
        """Let time pass, and call every timer when it is due."""
        end, repeats = self.now + duration, 0
        while (deadline := self.zab.deadline()) is not None and deadline <= end:
            repeats = repeats + 1 if deadline <= self.now else 0
            assert repeats < 100, "the timer is due again and again"
            self.now = max(self.now, deadline)
            self.zab.handle_timer(self.now)
        self.now = end

    def stand_still(self, duration):
        """The process does nothing for so long; then its first input is the timer."""
        self.now += duration
        self.zab.stood_still(self.now)
        self.zab.handle_timer(self.now)

    def finish_write(self):
        """The disk completes only the batch that it is writing."""
        number, self.batch = self.batch.number, None
        self.zab.saved(number, self.now)

    def steps(self):
        """The steps of the batch being written."""
        return self.batch.steps if self.batch else []

    def is_writing(self):
        return self.batch is not None

    def is_paused(self):
        return self.zab.paused

    def written(self):
        """zxids in the batch being written."""
        return [e.zxid for step in self.steps() if isinstance(step, Append) for e in step.entries]


def vote_from(zab, sid, **changes):
    """A datagram that counts."""
    notification = Notification(
        role=Role.LOOKING,
        standing=Standing.MEMBER,
        cluster_id=CLUSTER,
        sid=sid,
        incarnation=1000 + sid,
        sequence=1,
        echo=zab.member.incarnation,
        round=1,
        leader=sid,
        zxid=0,
        epoch=0,
    )
    return attrs.evolve(notification, **changes)
