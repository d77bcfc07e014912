"""Clients of keyspaces in a simulated ensemble, and the check of what they were told.

A client asks any member for transactions, ranges and leases, one request at a time, as one of
several users.  It also watches two ranges, and resumes them at another member now and then.  The
committed log is replayed through a keyspace; `tests/state/keys` compares that with a model of
etcd's rules.  So each answer is known:

    K1   a write has its answer's effect, once, behind all that was answered before it was sent
    K2   a read shows the state at its revision, and unless it is serializable, nothing older than
         what was answered before it was sent
    K3   a watch tells each change once, in order, wherever it is continued
    K4   a lease lasts for its time after each renewal that was answered
    K5   a write is permitted by the state before it in the log, a read or an event by a state that
         may have answered it, and a refusal by a state with all that was answered before
"""

from bisect import bisect_left, bisect_right
from collections.abc import Callable
from functools import partial
from operator import attrgetter
from typing import TYPE_CHECKING, Any, Final

import attrs

from zkpy.etcd.api import EtcdService
from zkpy.etcd.calls import Call, Job, Waiter
from zkpy.etcd.users import DENIED, ROOT, USER_EMPTY
from zkpy.replica.keys.requests import KeyRequests, LeaseTime
from zkpy.simulator.cluster import Member
from zkpy.simulator.histories import Commit
from zkpy.simulator.key_rights import RightsHistory, draw_rights, draw_user
from zkpy.simulator.key_watches import PROGRESS, GoStream, Told, Watch, check_watch
from zkpy.simulator.world import MS, SECOND, Violation, World, exponential
from zkpy.state.keys import etcd_rules
from zkpy.state.keys.consul_rules import lease_of
from zkpy.state.keys.keyspaces import (
    CONSUL,
    ETCD,
    ETCD_AUTH,
    KeysListener,
    Keyspaces,
    Response,
    Write,
    request_of,
)
from zkpy.state.keys.refusals import Refusal
from zkpy.wire.consul import ConsulRequest, Operation, Verb
from zkpy.wire.etcd import (
    CompactionRequest,
    Compare,
    CompareTarget,
    DeleteRangeRequest,
    LeaseGrantRequest,
    LeaseKeepAliveRequest,
    LeaseRevokeRequest,
    PutRequest,
    RangeRequest,
    RequestOp,
    TxnRequest,
)
from zkpy.wire.grpc_status import UNAVAILABLE
from zkpy.wire.protobuf_message import Message
from zkpy.wire.txn import LEADER, KeysTxn, TxnHeader

if TYPE_CHECKING:
    from zkpy.simulator.readers import Seat

UNKNOWN: Final = -1
THINK: Final = 40 * MS
PATIENCE: Final = 2 * SECOND
"""How long a client waits for an answer."""
LATENCY: Final = 2 * MS
LEASE_S: Final = 2
DRIFT: Final = 0.05
"""More than two clocks differ."""
SHARED: Final = (b"a", b"a/1", b"a/2", b"b")
READ_MAX: Final = 5
"""Changes that a watch reads at once."""
FRAGMENT_BYTES: Final = 60
"""A fragment has one or two events."""
LONG_TXN: Final = 18
"""A long transaction has this number of nested transactions, each with as many operations."""
_ALL: Final = b"\0"


@attrs.define(eq=False)
class Op:
    """One request; times are microseconds of virtual time."""

    request: Any
    """None for the renewal of a lease."""
    space: int
    invoked: int
    lease: int = 0
    user: str = ROOT
    """It counts for etcd's keyspace alone."""
    sender: tuple[int, int, int] = (0, 0, 0)
    """(server, incarnation, forward number); zeros if it has not arrived."""
    returned: int = UNKNOWN
    answer: Any = None
    place: int = UNKNOWN
    """A write's place in the log."""

    @property
    def is_write(self) -> bool:
        return self.request is not None and not isinstance(self.request, RangeRequest)

    @property
    def asked(self) -> Any:
        """The request as rights are checked for it."""
        return LeaseKeepAliveRequest(ID=self.lease) if self.request is None else self.request

    @property
    def is_denied(self) -> bool:
        return isinstance(self.answer, Refusal) and self.answer.args in (DENIED, USER_EMPTY)

    @property
    def has_read(self) -> bool:
        return isinstance(self.request, RangeRequest) and self.is_known and not self.is_denied

    @property
    def is_known(self) -> bool:
        """Whether there is an answer that tells what happened."""
        refused = isinstance(self.answer, Refusal) and self.answer.code == UNAVAILABLE
        return self.returned != UNKNOWN and not refused


class _Asker(Call, Waiter):
    """The caller of one request, which goes straight to the core."""

    def __init__(self, user: str, done: Callable[[Any], None]) -> None:
        super().__init__("", user)
        self._done = done

    def answered(self, answer: object) -> None:
        self._done(answer)

    def send(self, message: Message) -> None:
        raise AssertionError("the core answers")

    def finish(self, code: int = 0, text: str = "") -> None:
        raise AssertionError("the core answers")

    @property
    def has_room(self) -> bool:
        return True


def _raise() -> None:
    """The server would log the exception; a simulation has to fail."""
    raise AssertionError("etcd's API has failed")


class KeysPort:
    """The requests of simulated clients to one member, or to one of its readers."""

    def __init__(self, member: "Member | Seat") -> None:
        self.member = member
        self._api: EtcdService | None = None
        self._life = 0
        member.after_pass = self._deliver

    @property
    def keys(self) -> KeyRequests:
        return self.member.replica.keys

    def give(self, act: Callable[[], None]) -> None:
        """Carry out an input of the present process, if it still lives when it arrives."""
        member = self.member
        member.world.after(exponential(member.rng, LATENCY), self._take, member.life, act)

    def _take(self, life: int, act: Callable[[], None]) -> None:
        self.member._input(life, self._carry_out, act)

    def _carry_out(self, act: Callable[[], None]) -> None:
        self.api.now = self.member.clock.now_ms()
        act()
        self.member._request_pass()

    @property
    def api(self) -> EtcdService:
        """etcd's API in the present process."""
        member = self.member
        if self._api is None or self._life != member.life:
            self._life = member.life
            self._api = EtcdService(
                self.keys, member.rng, member.clock.wall_ms, list, _do_at_once, _raise
            )
            self._api.changes_max, self._api.fragment_bytes = READ_MAX, FRAGMENT_BYTES
        return self._api

    def ask(self, op: Op, done: Callable[[Any], None]) -> None:
        """Ask the member's core; call this within `give`."""
        keys, api, asker = self.keys, self.api, _Asker(op.user, done)
        authorizer = api.authorizer(asker, op.asked) if op.space == ETCD else None
        if op.request is None:
            number = keys.renew(op.lease, api.now, op.space, authorizer)
        elif isinstance(op.request, RangeRequest):
            number = keys.read(op.request, api.now, authorizer=authorizer)
        else:
            number = keys.write(op.request, api.now, op.space, authorizer)
        op.sender = self.member.sid, self.member.replica.incarnation, number
        api.waiting[number] = asker

    def _deliver(self) -> None:
        if self._life != self.member.life:  # no client has come to this process yet
            return
        api = self.api
        for number, answer in self.keys.take_answers(CONSUL):
            api.waiting.pop(number).answered(answer)
        api.deliver(self.member.clock.now_ms())
        if api.has_more:
            self.member._request_pass()


def _do_at_once(job: Job, done: Callable[[object], None]) -> None:
    done(job.work())


class KeysClient:
    """Sends random requests to random members, one at a time."""

    def __init__(self, number: int, world: World, ports: list[KeysPort]) -> None:
        self._world = world
        self._ports = ports
        self._rng = world.stream(f"keys {number}")
        self._port = self._rng.choice(ports)
        self._own_key = b"own/%d" % number
        self._lease = 0
        self._session = ""
        self._revision = 0
        """The highest one that it has seen."""
        self._turn = 0
        self.ops: list[Op] = []
        ranges = [(_ALL, _ALL), (b"a/", b"a0"), (b"a", b""), (b"a", b"c")]
        self.watches = [Watch(*each) for each in self._rng.sample(ranges, 2)]
        self._stream: GoStream | None = None
        self._stream_port, self._stream_life = self._port, 0
        self.asks = True

    def start(self) -> None:
        self._rest()

    def _rest(self) -> None:
        self._turn += 1
        self._world.after(exponential(self._rng, THINK), self._begin)

    def _begin(self) -> None:
        if self._rng.random() < 0.1 or not self._port.member.alive:
            self._port = self._rng.choice(self._ports)
        self._tend_stream()
        if not self.asks or not self._port.member.alive:
            self._rest()
            return
        op = self._draw()
        op.user = draw_user(self._rng)
        self.ops.append(op)
        turn, port = self._turn, self._port
        port.give(lambda: port.ask(op, lambda answer: self._on_answer(turn, op, answer)))
        self._world.after(PATIENCE, self._give_up, turn)

    def _give_up(self, turn: int) -> None:
        if turn == self._turn:
            self._port = self._rng.choice(self._ports)
            self._rest()

    def _on_answer(self, turn: int, op: Op, answer: Any) -> None:
        if turn != self._turn:
            return
        op.returned, op.answer = self._world.now, answer
        if isinstance(op.request, LeaseGrantRequest) and not isinstance(answer, Refusal):
            self._lease = op.request.ID
        elif isinstance(answer, LeaseTime) and not answer.ttl:
            self._forget_lease(op.space)
        if hasattr(answer, "header"):
            self._revision = max(self._revision, answer.header.revision)
        self._rest()

    def _forget_lease(self, space: int) -> None:
        if space == CONSUL:
            self._session = ""
        else:
            self._lease = 0

    # --- watches

    def _tend_stream(self) -> None:
        """Resume the watches elsewhere, stop reading for a while, or ask for progress."""
        stream, port, chance = self._stream, self._stream_port, self._rng.random()
        is_alive = port.member.alive and port.member.life == self._stream_life
        moves = self._rng.random() < (0.05 if self.asks else 0.3)
        if stream is None or not is_alive or not stream.is_whole or moves:
            other = self._rng.choice(self._ports)
            if other.member.alive:
                other.give(partial(self._resume_at, other))
        elif chance < 0.15:
            stream.reads = False
        elif chance < 0.5:
            port.give(stream.read_on)
        elif chance < 0.8:
            port.give(partial(stream.request, PROGRESS))

    def _resume_at(self, port: KeysPort) -> None:
        before = self._stream_port
        if self._stream is not None:
            self._stream.abandon()
            if before.member.alive and before.member.life == self._stream_life:
                before.give(self._stream.finish)
        user = draw_user(self._rng) if self.asks else ROOT
        # A stream gets no progress while one of its watches begins after the present revision.
        # So at the end of a run, the watches take turns.
        watches = self.watches if self.asks else [min(self.watches, key=attrgetter("next"))]
        self._stream = GoStream(port.api, user, watches, lambda: self._world.now)
        self._stream_port, self._stream_life = port, port.member.life

    # --- requests

    def _draw(self) -> Op:
        act = self._rng.choices(
            [
                *(self._put, self._swap, self._delete, self._read),
                *(self._use_lease, self._compact, self._use_session, self._nest),
                self._change_rights,
            ],
            [6, 5, 2, 8, 5, 1, 8, 1, 3],
        )[0]
        return act()

    def _op(self, request: Any, lease: int = 0, space: int = ETCD) -> Op:
        return Op(request, space, self._world.now, lease)

    def _put(self) -> Op:
        value = self._rng.randbytes(4)
        return self._op(PutRequest(key=self._rng.choice(SHARED), value=value, prev_kv=True))

    def _swap(self) -> Op:
        """Write a key only if it is as old as guessed, else read all."""
        key, guess = self._rng.choice(SHARED), self._rng.randint(0, self._revision)
        compare = Compare(key=key, target=CompareTarget.MOD, mod_revision=guess, result=2)
        put = PutRequest(key=key, value=self._rng.randbytes(4))
        get = RangeRequest(key=_ALL, range_end=_ALL)
        return self._op(
            TxnRequest(
                compare=[compare],
                success=[RequestOp(request_put=put), RequestOp(request_range=get)],
                failure=[RequestOp(request_range=get)],
            )
        )

    def _nest(self) -> Op:
        """A transaction with many nested reads between two writes."""
        key = self._rng.choice(SHARED)
        gets = [RequestOp(request_range=RangeRequest(key=key))] * LONG_TXN
        reads = [RequestOp(request_txn=TxnRequest(success=gets))] * LONG_TXN
        own = PutRequest(key=self._own_key, lease=self._lease)
        gone = DeleteRangeRequest(key=key, range_end=b"c", prev_kv=True)
        writes = [RequestOp(request_put=own), RequestOp(request_delete_range=gone)]
        self._rng.shuffle(writes)
        return self._op(TxnRequest(success=[writes[0], *reads, writes[1]]))

    def _delete(self) -> Op:
        end = self._rng.choice([b"", b"b"])
        return self._op(DeleteRangeRequest(key=self._rng.choice(SHARED), range_end=end))

    def _read(self) -> Op:
        serializable = self._rng.random() < 0.3
        return self._op(RangeRequest(key=_ALL, range_end=_ALL, serializable=serializable))

    def _use_lease(self) -> Op:
        if not self._lease:
            return self._op(LeaseGrantRequest(ID=self._rng.getrandbits(62) + 1, TTL=LEASE_S))
        act = self._rng.random()
        if act < 0.1:
            lease, self._lease = self._lease, 0
            return self._op(LeaseRevokeRequest(ID=lease))
        if act < 0.4:
            return self._op(PutRequest(key=self._own_key, lease=self._lease))
        return self._op(None, self._lease)

    def _use_session(self) -> Op:
        """Hold a lock of Consul's now and then."""
        if not self._session:
            self._session = f"{self._rng.getrandbits(128):032x}"
            return self._ask_consul(
                Verb.CREATE_SESSION,
                ttl_s=LEASE_S,
                lock_delay_ms=self._rng.choice((0, 1000)),
                deletes=self._rng.random() < 0.5,
            )
        act = self._rng.random()
        if act < 0.4:
            return self._op(None, lease_of(self._session), CONSUL)
        if act < 0.5:
            ended, self._session = self._session, ""
            return self._ask_consul(Verb.DESTROY_SESSION, session=ended)
        if act < 0.7:
            return self._transact()
        verb = self._rng.choice((Verb.LOCK, Verb.LOCK, Verb.UNLOCK, Verb.SET, Verb.DELETE))
        return self._ask_consul(verb, key=self._rng.choice(SHARED), value=self._rng.randbytes(1))

    def _transact(self) -> Op:
        """Many of these fail, and are undone."""
        verbs = Verb.LOCK, Verb.GET, Verb.DELETE_TREE, Verb.DESTROY_SESSION, Verb.CREATE_SESSION
        key = self._rng.choice(SHARED)
        operations = [Operation(key=each, value=self._rng.randbytes(1)) for each in SHARED[:2]]
        operations += [
            Operation(verb=verb, key=key, session=self._session, ttl_s=LEASE_S)
            for verb in self._rng.choices(verbs, k=3)
        ]
        return self._op(ConsulRequest(operations=operations), space=CONSUL)

    def _ask_consul(self, verb: Verb, **fields: Any) -> Op:
        operation = Operation(**{"verb": verb, "session": self._session, **fields})
        return self._op(ConsulRequest(operations=[operation]), space=CONSUL)

    def _change_rights(self) -> Op:
        return self._op(draw_rights(self._rng), space=ETCD_AUTH)

    def _compact(self) -> Op:
        return self._op(
            CompactionRequest(revision=max(self._revision - self._rng.randint(0, 30), 1))
        )


# --- the check


class _Replay(KeysListener):
    """The log, carried out once more."""

    def __init__(self) -> None:
        self.keys = Keyspaces()
        self.keys.listener = self
        self.answer: Response | Refusal
        self.history: list[Told] = []

    def commit(self, header: TxnHeader, txn: KeysTxn) -> None:
        before = self.keys.get(ETCD).revision
        self.keys.apply(header, txn)
        keyspace = self.keys.get(ETCD)
        if keyspace.revision > before:
            for change in keyspace.history[keyspace.since(keyspace.revision) :]:
                self.history.append((change.revision, change.key, change.after))

    def deciding(self, space: int, request: Write) -> None:
        """Nothing to do."""

    def granted(self, space: int, lease: int, ttl: int) -> None:
        """Nothing to do."""

    def ended(self, space: int, lease: int) -> None:
        """Nothing to do."""

    def answered(self, header: TxnHeader, answer: Response | Refusal) -> None:
        self.answer = answer


def check(clients: list[KeysClient], commits: list[Commit]) -> int:
    """Raise Violation for the first broken rule; returns the number of answers checked."""
    ops = [op for client in clients for op in client.ops]
    replay = _Replay()
    reads: dict[int, list[Op]] = {}
    for op in ops:
        if op.has_read:
            reads.setdefault(op.answer.header.revision, []).append(op)
    _check_reads(reads.pop(1, []), replay)
    writes = {op.sender: op for op in ops if op.is_write and op.sender[2]}
    placed: dict[int, int] = {1: UNKNOWN}
    """Revision -> the place in the log of its write."""
    renewed, rights = _renewals(ops), RightsHistory()
    for place, commit in enumerate(commits):
        header, txn = commit.header, commit.txn
        if header is None or not isinstance(txn, KeysTxn):
            continue
        sender = header.origin, header.incarnation, header.number
        if txn.space == ETCD and sender in writes:
            _check_right_to_write(writes[sender], rights, replay)
        replay.commit(header, txn)
        if txn.space == ETCD_AUTH:
            rights.add(place, commit.at, replay.keys.get(ETCD_AUTH))
        placed.setdefault(replay.keys.get(ETCD).revision, place)
        request = request_of(txn)
        if header.origin == LEADER:
            _check_lease(commit, request, renewed)
        else:
            if sender not in writes:
                raise Violation("K1", f"{request} was committed twice, or no client asked for it")
            op = writes.pop(sender)
            op.place = place
            if op.is_known and _bytes(op.answer) != _bytes(replay.answer):
                raise Violation("K1", f"{request}: {op.answer}, not {replay.answer}")
        _check_reads(reads.pop(replay.keys.get(ETCD).revision, []), replay)
    if reads:
        raise Violation("K2", f"reads show revisions {sorted(reads)}, which never were")
    for op in writes.values():
        if op.is_known and not isinstance(op.answer, Refusal):
            raise Violation("K1", f"{op.request} was answered, and is not in the log")
    _check_real_time(ops, placed, rights)
    for client in clients:
        for watch in client.watches:
            check_watch(watch, replay.history)
            _check_right_to_watch(watch, rights, placed)
    return sum(op.is_known for op in ops)


def _bytes(answer: Any) -> Any:
    return answer.message if isinstance(answer, Refusal) else answer.encode()


def _check_reads(ops: list[Op], replay: _Replay) -> None:
    for op in ops:
        expected = etcd_rules.read(replay.keys.get(ETCD), op.request)
        if _bytes(expected) != _bytes(op.answer):
            raise Violation("K2", f"{op.request}: {op.answer}, not {expected}")


def _check_real_time(ops: list[Op], placed: dict[int, int], rights: RightsHistory) -> None:
    """What is answered before a request is sent comes before it in the log."""
    for op in ops:
        if op.has_read:
            op.place = placed[op.answer.header.revision]
    told = sorted((op.returned, op.place) for op in ops if op.is_known)
    times, highest = [at for at, _ in told], [UNKNOWN]
    for _, place in told:
        highest.append(max(highest[-1], place))
    places = sorted(placed.values())
    for op in ops:
        before = highest[bisect_left(times, op.invoked)]
        if op.is_write and UNKNOWN < op.place <= before:
            raise Violation("K1", f"{op.request} took effect before it was sent")
        if op.space == ETCD and op.is_known:
            _check_right_to_ask(op, rights, before)
        if op.has_read and not op.request.serializable:
            following = bisect_right(places, op.place)
            if following < len(places) and places[following] <= before:
                shown = op.answer.header.revision
                raise Violation("K2", f"revision {shown} was read when a later one was known")


def _check_right_to_write(op: Op, rights: RightsHistory, replay: _Replay) -> None:
    if not rights.versions[-1].permit(op.user, op.request, replay.keys.get(ETCD)):
        raise Violation("K5", f"{op.request} is in the log, where {op.user!r} may not write it")


def _check_right_to_ask(op: Op, rights: RightsHistory, before: int) -> None:
    """`before` is the last place of the log that was answered before the request was sent."""
    if op.has_read:
        before = op.place if op.request.serializable else max(op.place, before)
    permits = [each.permit(op.user, op.asked) for each in rights.between(before, op.returned)]
    if not op.is_write and not op.is_denied and not any(permits):
        raise Violation("K5", f"{op.asked} was answered, although {op.user!r} had no right to it")
    if op.is_denied and isinstance(op.request, RangeRequest | DeleteRangeRequest) and all(permits):
        raise Violation("K5", f"{op.asked} was refused, although {op.user!r} had the right to it")


def _check_right_to_watch(watch: Watch, rights: RightsHistory, placed: dict[int, int]) -> None:
    read = RangeRequest(key=watch.key, range_end=watch.range_end)
    for at, user, revision in watch.deliveries:
        if not any(each.permit(user, read) for each in rights.between(placed[revision], at)):
            raise Violation("K5", f"{user!r} was told revision {revision} without a right to it")


def _renewals(ops: list[Op]) -> dict[int, list[tuple[int, int]]]:
    """Lease -> (when a renewal was answered, when it was sent)."""
    renewed: dict[int, list[tuple[int, int]]] = {}
    for op in ops:
        if op.request is None and isinstance(op.answer, LeaseTime) and op.answer.ttl:
            renewed.setdefault(op.lease, []).append((op.returned, op.invoked))
    return renewed


def _check_lease(commit: Commit, request: Write, renewed: dict[int, list[tuple[int, int]]]) -> None:
    """The leader's own requests: it ends leases, and compacts."""
    if not isinstance(request, LeaseRevokeRequest):
        return
    for returned, sent in renewed.get(request.ID, ()):
        if returned <= commit.at < sent + LEASE_S * SECOND * (1 - DRIFT):
            after = (commit.at - sent) // MS
            raise Violation("K4", f"lease {request.ID} ended {after} ms after it was renewed")
