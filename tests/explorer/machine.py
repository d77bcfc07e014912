"""One server of the explorer: a `Zab`, its disk, and what the invariants see of both.

Each input is followed by a pass.  Each machine has a clock of its own, which stands still until
the cluster lets time pass.  The replica's state is one number, a checksum of the applied zxids.
"""

import pickle
from itertools import starmap
from types import SimpleNamespace
from typing import NamedTuple

from tests.zab.scripted import Driver
from zkpy.base.crc import crc32
from zkpy.base.effects import (
    Append,
    BeginGeneration,
    DiskBatch,
    Entry,
    EntryKind,
    Ready,
    Recovered,
    SnapStep,
    Truncate,
    WriteIdentity,
)
from zkpy.base.zxid import show
from zkpy.simulator.invariants import ON_SEND
from zkpy.simulator.world import Violation
from zkpy.wire import txn as txns
from zkpy.wire.peer import LeaderInfo, Role
from zkpy.zab.quorum import VoterSet
from zkpy.zab.window import Window

PASSES_MAX = 100
WRITE = txns.encode(txns.TxnHeader(1, 1, 1, 1, 1, 0), txns.SetDataTxn("/x", b"", 1))


class Facts(NamedTuple):
    """What the cluster knows of a machine.  The defaults are those of one that is down."""

    role: Role | None = None
    leader: int | None = None
    epoch: int = 0
    serving: bool = False
    last: int = 0
    applied: int = 0
    may_lead: bool = False
    dial: int | None = None
    links: tuple = ()
    unsaved: int = 0
    """The number of steps in the batch that the disk is writing."""
    wait: int | None = None
    """The time until the next timer, in ms."""

    def __str__(self):
        if self.role is None:
            return "down"
        leader = f" {self.leader}" if self.dial else ""
        epoch = f", epoch {self.epoch}" if self.epoch else ""
        log = f", last {show(self.last)}, applied {show(self.applied)}"
        return f"{self.role.name.lower()}{leader}{epoch}{log}{', serving' * self.serving}"


class Dice:
    """Numbers that differ for each process, in place of random ones."""

    def __init__(self, sid, life):
        self.number = sid << 32 | life << 16

    def getrandbits(self, bits):
        self.number += 2
        return self.number

    def randbytes(self, count):
        return self.getrandbits(63).to_bytes(count, "big")

    def randrange(self, stop):
        return 0


class Disk:
    """Carries out whole steps.  The simulator tests the steps that a crash tears apart."""

    def __init__(self):
        self.held = Recovered()
        self.begun = None
        """The number and the contents of a generation that is not in force yet."""

    def write(self, step):
        number, log = self.begun or (None, self.held)
        match step:
            case Append():
                log.entries = log.entries + step.entries
                log.committed = max(log.committed, step.committed)
            case Truncate():
                log.entries = [entry for entry in log.entries if entry.zxid <= step.zxid]
            case BeginGeneration():
                self.begun = step.generation, Recovered(None, step.zxid, step.chain)
                self.begun[1].committed = step.zxid
            case WriteIdentity():
                self.held = log if step.identity.generation == number else self.held
                self.held.identity, self.begun = step.identity, None
            case _:
                log.snapshot_digest = getattr(step, "digest", 0)


class Output:
    """The effects of one input."""

    def __init__(self, view):
        self.peers, self.votes, self.closes = [], [], []
        self.seen = []
        """Calls of `Invariants`: name, server id, view, pickled arguments."""
        self.view = view
        """The view at the last call of `stepped`."""


class Machine:
    """The method `on_X` is the input X."""

    def __init__(self, sid, setup):
        self.sid, self.setup = sid, setup
        self.disk = Disk()
        self.life = 0
        self.driver = self.out = None
        self.digest = self.incoming_digest = 0
        self.sync = None
        """The epoch, the token and the barrier of a sync that waits for its confirmation."""

    @property
    def zab(self):
        return self.driver.zab

    @property
    def now(self):
        return self.driver.now

    def take(self, name, *arguments):
        """Take one input, and return its effects."""
        out = self.out = Output(self._view())
        getattr(self, f"on_{name}")(*arguments)
        if self.driver is not None:
            self._pass()
        self.out = None
        return out

    def facts(self):
        if self.driver is None:
            return Facts()
        zab, batch, deadline = self.zab, self.driver.batch, self.zab.deadline()
        return Facts(
            *(zab.role, zab.leader, zab.epoch, zab.serving),
            *(zab.log.last, zab.log.applied, zab.member.may_lead),
            *(zab.dial, tuple(zab.member.outbox.links), len(batch.steps) if batch else 0),
            None if deadline is None else deadline - self.now,
        )

    # --- inputs

    def on_boot(self):
        held = self.disk.held
        self.life += 1
        self._tell("booted", held)
        self.driver = Driver(
            *(held.identity, held.entries, held.committed, self.sid),
            options=self.setup.zab_options(self.sid),
            base=(held.snapshot_zxid, held.snapshot_chain),
            rng=Dice(self.sid, self.life),
        )
        self.digest = held.snapshot_digest

    def on_crash(self, saved):
        if saved:
            self._write(self.driver.batch.steps[:saved])
        self.driver = self.disk.begun = self.sync = None
        self.digest = self.incoming_digest = 0

    def on_wipe(self):
        self.disk = Disk()
        self._tell("wiped")

    def on_save(self):
        batch, self.driver.batch = self.driver.batch, None
        self._write(batch.steps)
        self.zab.saved(batch.number, self.now)

    def on_message(self, sid, data):
        message = pickle.loads(data)
        if isinstance(message, LeaderInfo):  # the other messages matter to clients only
            self._tell("heard", sid, message)
        self.zab.receive(sid, message, self.now)

    def on_vote(self, sid, data):
        self.zab.receive_vote(sid, pickle.loads(data), self.now)

    def on_link_up(self, sid):
        self.zab.link_up(sid, self.now)

    def on_link_down(self, sid):
        self.zab.link_down(sid, self.now)

    def on_time(self, duration):
        end = self.now + duration
        while (deadline := self.zab.deadline()) is not None and deadline < end:
            self.driver.now = deadline
            self._pass()
        self.driver.now = end

    def on_decide(self, leader):
        self.zab.decide(leader, self.now)

    def on_write(self):
        self.zab.propose(int(EntryKind.TXN), WRITE)

    def on_sync(self):
        self._tell("sync_asked")
        self.sync = self.zab.epoch, self.zab.confirm_leadership(), self.zab.log.committed

    def on_hand_over(self, successor):
        self.zab.hand_over(successor, "it was told to", self.now)

    def on_voters(self, *voters):
        new = VoterSet.of(voters).members
        if self.zab.may_change_voters(new):
            self.zab.propose_voters(new)

    # --- the pass

    def _write(self, steps):
        for step in steps:
            self.disk.write(step)
        self._tell("made_durable", DiskBatch(0, steps))

    def _pass(self):
        for _ in range(PASSES_MAX):
            self._receive_snapshot()
            self._tell_step()
            if self._is_due():
                self.zab.handle_timer(self.now)
            self._tell_step()
            self._carry_out()
            if not self._send_snapshots() and not self._is_due():
                self._answer_sync()
                return
        raise Violation("A14", f"the timer of server {self.sid} is due again and again")

    def _is_due(self):
        deadline = self.zab.deadline()
        return deadline is not None and deadline <= self.now

    def _carry_out(self):
        driver, out = self.driver, self.out
        driver.sent()
        ready, driver.last = driver.last, None
        if ready.halt is not None:
            raise Violation("halt", f"server {self.sid} stops: {ready.halt}")
        for zxid in _take_all(driver.applied):
            self.digest = crc32(zxid.to_bytes(8, "big"), self.digest)
        checked = [pair for pair in ready.peers if type(pair[1]) in ON_SEND]
        if ready.disk or checked:
            self._tell("asked", Ready(ready.disk and DiskBatch(0, ready.disk.steps), checked))
        self._tell_step()
        out.peers += [(sid, pickle.dumps(message)) for sid, message in ready.peers]
        out.votes += [(sid, pickle.dumps(vote)) for sid, vote in _take_all(driver.votes)]
        out.closes += _take_all(driver.closed)
        self.zab.take_pings()

    def _send_snapshots(self):
        learners = _take_all(self.driver.snapshots)
        for sid in learners:
            if self.zab.snapshot_room(sid):
                self.zab.snapshot_chunk(sid, b"the state")
                self.zab.snapshot_end(sid, self.digest)
        return learners

    def _receive_snapshot(self):
        for event in self.zab.take_snap():
            if event.step is SnapStep.END:
                self.incoming_digest = event.number
                self.zab.snap_loaded(self.now)
            elif event.step is SnapStep.ADOPT:
                self.digest = self.incoming_digest

    def _answer_sync(self):
        if self.sync is None:
            return
        epoch, token, barrier = self.sync
        if self.zab.epoch != epoch:
            self.sync = None
        elif self.zab.confirmed >= token:
            self.sync = None
            self._tell("sync_answered", barrier)

    # --- the invariants

    def _tell(self, call, *arguments):
        self.out.seen.append((call, self.sid, self._view(), pickle.dumps(arguments)))

    def _tell_step(self):
        view = self._view()
        if view != self.out.view:
            self.out.view = view
            self._tell("stepped")

    def _view(self):
        """The parts of the replica that `Invariants` reads.  Many states have the same view."""
        if self.driver is None:
            return None
        zab, member, window = self.zab, self.zab.member, self.zab.log
        entries = tuple((each.zxid, each.kind, each.data, each.chain) for each in window.entries)
        log = window.base, window.base_chain, entries, window.applied
        return zab.role, zab.epoch, member.accepted_epoch, member.voters.encode(), log, self.digest


def member_of(sid, view):
    """A view in the form of the simulator's `Member`, which has no clients and no time."""
    still = SimpleNamespace(now=0, now_ms=int)
    member = SimpleNamespace(sid=sid, clock=still, world=still, unfinished=[])
    if view is not None:
        role, epoch, accepted, voters, (base, chain, entries, applied), digest = view
        window, voters = Window(base, chain, starmap(Entry, entries)), VoterSet.decode(voters)
        zab = SimpleNamespace(role=role, epoch=epoch, serving=False, failover_ms=0)
        zab.log = window
        zab.member = SimpleNamespace(accepted_epoch=accepted, voters=voters)
        member.replica = SimpleNamespace(zab=zab, zxid=applied, digest=digest)
    return member


def _take_all(items):
    taken = items[:]
    items.clear()
    return taken
