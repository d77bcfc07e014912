"""Old bugs that can be put back, to test that random seeds find them.

Each mutant replaces one method while it is planted, and so removes the part of the design that
makes the bug impossible. Production code cannot reach any of this. If seeds do not find a mutant,
the simulator needs work, not the server.

The number is that of the ZooKeeper issue. Where zkpy is built so differently that the bug cannot be
copied, the mutant is the nearest thing to it, and says so.
"""

from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import replace
from typing import Any, Final

from zkpy.base import zxid as zxids
from zkpy.base.compiled import COMPILED
from zkpy.base.effects import Append, Entry
from zkpy.base.errors import ZkError
from zkpy.replica.leader.backend import LeaderBackend
from zkpy.replica.leader.prepare import Preparer
from zkpy.replica.snapshots import OwnSnapshots
from zkpy.replica.zookeeper.outstanding import Outstanding
from zkpy.replica.zookeeper.requests import Requests
from zkpy.state.lifetimes import Lifetimes
from zkpy.wire.codes import ErrorCode, OpCode
from zkpy.wire.peer import Ack
from zkpy.wire.txn import LEADER, TxnHeader
from zkpy.zab import leader as zab_leader
from zkpy.zab import rounds
from zkpy.zab.election import NOBODY, Election, Vote
from zkpy.zab.leader import Leading, Phase
from zkpy.zab.learner import Learning
from zkpy.zab.member import Member
from zkpy.zab.progress import Progress
from zkpy.zab.quorum import Members, VoterSet
from zkpy.zab.stream import Stream
from zkpy.zab.sync import Plan, Way, plan_sync
from zkpy.zab.window import Window
from zkpy.zab.zab import Zab

Changes = list[tuple[Any, str, Any]]
"""What to replace: (object, attribute, value)."""
MUTANTS: Final[dict[str, Callable[[], Changes]]] = {}


def mutant(name: str) -> Callable[[Callable[[], Changes]], Callable[[], Changes]]:
    """Name what a function plants."""

    def add(plant: Callable[[], Changes]) -> Callable[[], Changes]:
        MUTANTS[name] = plant
        return plant

    return add


@contextmanager
def planted(name: str) -> Iterator[None]:
    """Within this block the bug is back.

    RuntimeError if the core is compiled: its calls are fixed then, and replacing a method would
    have no effect.
    """
    if COMPILED:
        raise RuntimeError("bugs can be planted in the sources only, not in a compiled core")
    changes = MUTANTS[name]()
    replaced = [(owner, key, getattr(owner, key)) for owner, key, _ in changes]
    for owner, key, value in changes:
        setattr(owner, key, value)
    try:
        yield
    finally:
        for owner, key, value in replaced:
            setattr(owner, key, value)


# --- durability


@mutant("3911")
def _plant_3911() -> Changes:
    """ACK of NEWLEADER, here of (e,1), before the entries up to it are on disk."""
    honest = Learning.maybe_ack

    def maybe_ack(self: Learning) -> None:
        log = self.local.log
        synced = self._target and self._acked < self._target <= log.last
        if synced and self.local.staging is None:
            self._acked = self._target
            self.local.outbox.send(self.leader, Ack(self._target))
        else:
            honest(self)

    return [(Learning, "maybe_ack", maybe_ack)]


@mutant("4646")
def _plant_4646() -> Changes:
    """Entries count as durable as soon as they are handed to the disk."""
    honest = Member.take_batch

    def take_batch(self: Member, digest_zxid: int, digest: int) -> Any:
        batch = honest(self, digest_zxid, digest)
        if batch is not None and self.staging is None:
            self.log.saved = self.log.last
        return batch

    return [(Member, "take_batch", take_batch)]


@mutant("4643")
def _plant_4643() -> Changes:
    """The promised epoch, stored before the entries, counts in the vote: a shorter log wins."""

    def own_vote(self: Election) -> Vote:
        local = self.local
        if not local.may_lead:
            return NOBODY
        last = zxids.make(local.accepted_epoch, zxids.counter_of(local.log.last))
        return Vote(False, last, local.me)

    def is_ahead(self: Leading, last: int) -> bool:
        return False

    return [(Election, "_own_vote", own_vote), (Leading, "_is_ahead", is_ahead)]


@mutant("4882")
def _plant_4882() -> Changes:
    """Entries are applied as soon as this member's own disk has them."""
    return [(Window, "ready", property(lambda self: max(self.committed, self.saved)))]


@mutant("snapshot")
def _plant_early_snapshot() -> Changes:
    """A snapshot counts although the log on the same disk ends before it."""
    honest = OwnSnapshots.advance

    def advance(self: OwnSnapshots, state: Any, log: Window, *arguments: Any) -> None:
        saved, log.saved = log.saved, log.last
        honest(self, state, log, *arguments)
        log.saved = saved

    return [(OwnSnapshots, "advance", advance)]


@mutant("4712")
def _plant_4712() -> Changes:
    """The writer of the last role goes on: its remaining entries land behind the cut."""
    honest = Member.truncate

    def truncate(self: Member, zxid: int) -> None:
        stale = [entry for entry in self.log.entries if entry.zxid > zxid]
        honest(self, zxid)
        if stale:
            self._disk_queue.add(Append(stale, self.log.committed, 0, 0))

    return [(Member, "truncate", truncate)]


# --- roles


@mutant("2845")
def _plant_2845() -> Changes:
    """The whole log counts as committed when a role ends, and is kept through the election."""
    honest = Zab._look

    def look(self: Zab, now: int) -> None:
        honest(self, now)
        log = self.log
        log.committed = max(log.committed, log.saved)

    return [(Zab, "_look", look)]


@mutant("4925")
def _plant_4925() -> Changes:
    """A leader sends DIFFs from a history that lacks the entries it got by synchronisation itself.
    Here, a learner that is far behind gets only the entries still in memory."""
    honest = plan_sync

    def planned(marks: Any, log: Window) -> Plan:
        plan = honest(marks, log)
        if plan.way is Way.SNAP and marks:
            return Plan(Way.DIFF, marks[0][0], marks[0][1])
        return plan

    def after(self: Window, zxid: int, bytes_max: int) -> list[Entry]:
        return honest_after(self, max(zxid, self.base), bytes_max)

    def send(self: Stream, *more: Any) -> list[int]:
        for progress in self._learners.values():
            progress.sent = max(progress.sent, self._log.base)
        return honest_send(self, *more)

    honest_after, honest_send = Window.after, Stream.send
    return [
        (zab_leader, "plan_sync", planned),
        (Window, "after", after),
        (Stream, "send", send),
    ]


@mutant("1113")
def _plant_1113() -> Changes:
    """Every answer counts, also of observers and of blank members."""

    def trusted(learners: dict[int, Progress]) -> list[tuple[int, Progress]]:
        return list(learners.items())

    def agreed(self: Members, values: Mapping[int, int]) -> int:
        reached = sorted(values.values(), reverse=True)
        quorum = len(self.voters) // 2
        return reached[quorum] if len(reached) > quorum else 0

    return [
        (zab_leader, "trusted", trusted),
        (rounds, "trusted", trusted),
        (Members, "agreed", agreed),
    ]


@mutant("2959")
def _plant_2959() -> Changes:
    """Promises of an epoch are counted without checking who made them."""

    def promise(self: Leading, sid: int) -> None:
        self.promises.add(sid)
        enough = len(self.promises) > len(self.local.voters.voters()) // 2
        if self.phase is Phase.DISCOVERY and enough:
            self._open_epoch()

    return [(Leading, "_promise", promise)]


@mutant("amnesia")
def _plant_amnesia() -> Changes:
    """A bug of zkpy: an established leader takes in every member. One that was wiped may have
    promised a later epoch to a newer leader, and forgotten it."""

    def is_proven(self: Leading, progress: Progress) -> bool:
        return True

    return [(Leading, "_is_proven", is_proven)]


@mutant("335")
def _plant_335() -> Changes:
    """The epoch is taken from the log alone, and not from the recorded promises."""
    honest = Member.write_identity

    def write_identity(self: Member, **changes: Any) -> None:
        if self.identity is not None:
            changes.pop("accepted_epoch", None)
        honest(self, **changes)

    return [(Member, "write_identity", write_identity)]


# --- sessions, requests


@mutant("1208")
def _plant_1208() -> Changes:
    """A session counts as alive although its end is already proposed."""

    def check_session(self: Preparer, header: TxnHeader) -> None:
        known = header.session in self._state.sessions or header.session in self._pending.opening
        if not known:
            raise ZkError(ErrorCode.SESSION_EXPIRED)
        if header.origin != LEADER and header.origin != self._expiry.owner_of(header.session):
            raise ZkError(ErrorCode.SESSION_MOVED)

    return [(Preparer, "_check_session", check_session)]


@mutant("2774")
def _plant_2774() -> Changes:
    """Sessions expire by the wall clock."""
    honest = LeaderBackend.handle_timer

    def handle_timer(self: LeaderBackend, *arguments: Any) -> None:
        start = self.__dict__.setdefault("_wall_start", self._wall_clock() - self.now)
        true_now, self.now = self.now, self._wall_clock() - start
        try:
            honest(self, *arguments)
        finally:
            self.now = true_now

    return [(LeaderBackend, "handle_timer", handle_timer)]


@mutant("710")
def _plant_710() -> Changes:
    """A session's writes are accepted from any server."""
    honest = Preparer._check_session

    def check_session(self: Preparer, header: TxnHeader) -> None:
        try:
            honest(self, header)
        except ZkError as refusal:
            if refusal.code != ErrorCode.SESSION_MOVED:
                raise

    return [(Preparer, "_check_session", check_session)]


@mutant("numbers")
def _plant_1175() -> Changes:
    """A bug of zkpy: forward numbers start again with each role, and meet those of the last one."""
    honest = Outstanding.__init__

    def init(self: Outstanding, server: int, incarnation: int, last_number: int = 0) -> None:
        honest(self, server, incarnation)

    return [(Outstanding, "__init__", init)]


@mutant("1863")
def _plant_1863() -> Changes:
    """Reads do not wait for earlier writes of their connection."""
    honest = Requests._on_request

    def on_request(self: Requests, link: Any, request: Any) -> None:
        if request.opcode in (OpCode.GET_DATA, OpCode.EXISTS) and not link.awaits_barrier:
            queue, link.queue = link.queue, type(link.queue)()
            honest(self, link, request)
            link.queue = queue
        else:
            honest(self, link, request)

    return [(Requests, "_on_request", on_request)]


@mutant("1675")
def _plant_1675() -> Changes:
    """A deposed leader still answers sync, since no quorum has to confirm it."""

    def confirm(self: Zab) -> int:
        return 0

    return [(Zab, "confirm_leadership", confirm)]


@mutant("5010")
def _plant_5010() -> Changes:
    """The end of a session leaves its last ephemeral on some members: those whose index of
    ephemerals has an odd number of sessions."""
    honest = Lifetimes.ephemerals_of

    def ephemerals_of(self: Lifetimes, session: int) -> Any:
        owned = list(honest(self, session))
        return owned[:-1] if len(owned) > 1 and len(self.ephemerals) % 2 else owned

    return [(Lifetimes, "ephemerals_of", ephemerals_of)]


@mutant("1699")
def _plant_1699() -> Changes:
    """The old voters alone decide on a change of voters (in ZooKeeper: the new ones alone)."""
    won, agreed = VoterSet.won, VoterSet.agreed

    def old_alone(self: VoterSet) -> VoterSet:
        return replace(self, joining=None)

    return [
        (VoterSet, "won", lambda self, yes: won(old_alone(self), yes)),
        (VoterSet, "agreed", lambda self, values: agreed(old_alone(self), values)),
    ]
