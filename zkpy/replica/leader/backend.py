"""The backend of the leader: it proposes writes, and passes all other inputs on to its parts.

A standalone server is an ensemble of one voter, so this is its backend too.  No part refers back to
the backend after `end`, because the server collects no garbage.
"""

import random
from collections.abc import Callable
from typing import Any, Final, cast

from zkpy.base.effects import Entry, EntryKind
from zkpy.base.steps import earlier
from zkpy.replica.backend import Backend
from zkpy.replica.keys.authorization import RightsChanges, find_stamp, read_stamp
from zkpy.replica.keys.compaction import Compaction
from zkpy.replica.keys.leader_role import LeaderKeys
from zkpy.replica.leader.answers import Answers
from zkpy.replica.leader.containers import ContainerManager
from zkpy.replica.leader.data_bound import DataBound, needs_disk_space
from zkpy.replica.leader.pending_changes import PendingChanges
from zkpy.replica.leader.prepare import Preparer
from zkpy.replica.leader.reconfigs import Reconfig, Reconfigs
from zkpy.replica.leader.syncs import PendingSyncs
from zkpy.replica.options import ReplicaOptions
from zkpy.replica.sessions.tracker import SessionTracker
from zkpy.replica.ttl_clock import TtlClock
from zkpy.replica.zookeeper.connections import Clients
from zkpy.replica.zookeeper.links import ClientLink
from zkpy.state.apply import ReplicatedState
from zkpy.state.digest import Change
from zkpy.state.keys.keyspaces import ETCD_AUTH
from zkpy.wire import forwarding
from zkpy.wire import txn as txns
from zkpy.wire.codes import ErrorCode, OpCode
from zkpy.wire.forwarding import Identities
from zkpy.wire.peer import Ping
from zkpy.wire.records import DeleteContainerRequest
from zkpy.wire.txn import (
    LEADER,
    NO_NUMBER,
    CloseSessionTxn,
    CreateSessionTxn,
    KeysTxn,
    MultiTxn,
    SetDataTxn,
    Txn,
    TxnHeader,
)
from zkpy.zab.zab import Zab

_TXN: Final = int(EntryKind.TXN)
_RECONFIG: Final = int(OpCode.RECONFIG)
_CLOSE_SESSION: Final = int(OpCode.CLOSE_SESSION)
_NEED_ROOM: Final = frozenset(
    int(op)
    for op in (
        OpCode.CREATE,
        OpCode.CREATE2,
        OpCode.CREATE_CONTAINER,
        OpCode.CREATE_TTL,
        OpCode.SET_DATA,
        OpCode.SET_ACL,
    )
)
"""Requests refused while the disk is nearly full.  The refusal gets no log entry, which would take
space too.  Sessions and deletes are still accepted: they are small, and deletes free space.
`needs_disk_space` decides on a multi."""


class ProposalSizes:
    """The bytes of the last, the smallest and the largest proposal; -1 before the first."""

    def __init__(self) -> None:
        self.last = -1
        self.smallest = -1
        self.largest = -1

    def add(self, size: int) -> None:
        self.last = size
        if size > self.largest:
            self.largest = size
        if size < self.smallest or self.smallest < 0:
            self.smallest = size


class LeaderBackend(Backend):
    """One leadership: created when it begins, dropped when it ends."""

    def __init__(
        self,
        options: ReplicaOptions,
        state: ReplicatedState,
        zab: Zab,
        clients: Clients,
        *,
        rng: random.Random,
        wall_clock: Callable[[], int],
        ttl_clock: TtlClock,
        versions: dict[int, int],
        now: int,
    ) -> None:
        super().__init__(now)
        limits = options.limits
        self.since = now
        self._server_id = options.server_id
        self._incarnation = clients.requests.outstanding.incarnation
        self._zab = zab
        self._counts = clients.counts
        self._entry_bytes_max = limits.entry_bytes_max
        self._wall_clock = wall_clock
        self._wall_ms = 0
        self._wall_read_at = -1
        self._low_space = False
        self._learners_low_on_space: set[int] = set()
        self._sizes = ProposalSizes()
        self._pending = PendingChanges(state.tree, state.quota)
        self._answers = Answers(zab, clients.requests, clients.handshakes)
        self._containers = ContainerManager(state, self._pending, limits, ttl_clock, now)
        self.syncs = PendingSyncs(zab, self._answers)
        self.reconfigs = Reconfigs(options, zab, clients.log, wall_clock, now)
        self.sessions = SessionTracker(
            state, self._pending, zab, clients.links, self._answers, limits, versions, now
        )
        self._preparer = Preparer(
            state,
            self._pending,
            options.rules,
            rng,
            self.sessions.expiry,
            clients.log,
            self.reconfigs if options.membership.enabled else None,
            quota_refusals=clients.counts.quota_refusals,
            entry_bytes_max=limits.entry_bytes_max,
            work_max=limits.request_work_max,
        )
        self.bound = DataBound(state, self._server_id, limits.data.bytes_max, clients.log)
        self.bound.measure(now)
        compaction = Compaction(state.keys, limits.data, clients.log, now)
        self._leader_keys = LeaderKeys(
            state, self._submit_keys, self._header_of, self._read_now, compaction
        )
        self.keys = self._leader_keys
        self._rights = RightsChanges(state.zxid)
        self.reconfigs.automatic.propose_if_due(now)

    # --- writes of znodes and sessions

    def submit(self, header: TxnHeader, opcode: int, body: object, identities: Identities) -> None:
        """Check a write, and append the transaction or the refusal to the log.

        When the epoch has no zxid left, further writes of this pass are dropped: the role ends and
        closes the connections, and a new epoch begins (ZOOKEEPER-1277).
        """
        if not self._zab.serving:
            return
        if self._low_space and opcode in _NEED_ROOM:
            self._answers.refused(header, ErrorCode.THROTTLED_OP)
        elif opcode == _RECONFIG:
            self._submit_reconfig(Reconfig(header, body, identities))
        elif (
            opcode == _CLOSE_SESSION
            and self.sessions.closes.needs_steps(header.session)
            and self._preparer.accepts(header)
        ):
            self.sessions.closes.begin(header)
            self._continue_close()
        else:
            self._append(header, opcode, self._preparer.prepare(header, opcode, body, identities))

    def _append(self, header: TxnHeader, opcode: int, txn: Txn) -> None:
        """Append what was just prepared to the log."""
        if self._low_space and type(txn) is MultiTxn and needs_disk_space(txn, self._pending):
            self._pending.undo()
            self._answers.refused(header, ErrorCode.THROTTLED_OP)
            return
        header.time_ms = self._read_wall_clock()
        bound = self.bound
        if bound.is_full and opcode != _RECONFIG and bound.refuses(header, txn, self._pending):
            if type(txn) is CreateSessionTxn:
                del self._pending.opening[header.session]
            txn = self._preparer.refuse(ErrorCode.QUOTA_EXCEEDED)
        data = txns.encode(header, txn)
        if len(data) > self._entry_bytes_max:
            txn = self._preparer.refuse(ErrorCode.BAD_ARGUMENTS)
            data = txns.encode(header, txn)
        if opcode == _RECONFIG and type(txn) is SetDataTxn:
            self.reconfigs.propose(header, txn)
            return
        self._propose(header, txn, data)
        if type(txn) is CreateSessionTxn:
            self.sessions.on_create_proposed(header, txn, self.now)
            for reconfig in self.reconfigs.drop_deferred(header.session):
                # No client reads the answer, but its member counts outstanding writes.
                self._answers.refused(reconfig.header, ErrorCode.THROTTLED_OP)

    def _propose(self, header: TxnHeader, txn: Txn, data: bytes) -> int:
        self._sizes.add(len(data))
        zxid = self._zab.propose(_TXN, data, (header, txn))
        self._pending.seal(zxid)
        return zxid

    def _read_wall_clock(self) -> int:
        """The clock is read once per millisecond."""
        if self._wall_read_at != self.now:
            self._wall_read_at = self.now
            self._wall_ms = self._wall_clock()
        return self._wall_ms

    def _submit_reconfig(self, reconfig: Reconfig) -> None:
        if self.reconfigs.is_completing:
            self.reconfigs.defer(reconfig)
            return
        if self._rights.is_outdated(ETCD_AUTH, find_stamp(reconfig.identities), 0):
            self._answers.refused(reconfig.header, ErrorCode.BAD_VERSION)
            return
        txn = self._preparer.prepare(reconfig.header, _RECONFIG, reconfig.body, reconfig.identities)
        if self.reconfigs.awaits_members(txn, self.now):
            self.reconfigs.defer(reconfig)
        else:
            self._append(reconfig.header, _RECONFIG, txn)

    def _continue_close(self) -> None:
        """Delete the next ephemerals of a session that closes in steps, or close it."""
        if not self._zab.serving:
            return
        sessions = self.sessions
        header = sessions.closes.choose_next()
        if header is None:
            return
        session = header.session
        if sessions.closes.needs_steps(session):
            txn = self._preparer.remove_ephemerals(session, sessions.begin_step_of_close(session))
            if txn.txns:
                step = TxnHeader(session, 0, LEADER, 0, NO_NUMBER, self._read_wall_clock())
                sessions.closes.on_step_proposed(self._propose(step, txn, txns.encode(step, txn)))
        else:
            if sessions.accept_final_close(header, self.now):
                self.submit(header, _CLOSE_SESSION, None, ())
            sessions.finish_close(session)

    def _delete_container(self, path: str) -> None:
        self.submit(_own_header(0), OpCode.DELETE_CONTAINER, DeleteContainerRequest(path), ())

    def decoded(self, entry: Entry) -> tuple[TxnHeader, Txn]:
        meaning = entry.meaning
        if meaning is None:
            return txns.decode(entry.data)
        entry.meaning = None
        return cast(tuple[TxnHeader, Txn], meaning)

    def applied(self, zxid: int, header: TxnHeader, txn: Txn, changes: list[Change]) -> None:
        self._pending.applied(zxid, changes)
        if type(txn) is CreateSessionTxn:
            self.sessions.on_create_applied(header.session, txn, self.now)
        elif type(txn) is CloseSessionTxn:
            self.sessions.on_close_applied(header.session)

    # --- writes of keys

    def _submit_keys(self, header: TxnHeader, txn: KeysTxn) -> None:
        """Append a write to a keyspace to the log.  It is decided when it is applied."""
        if not self._zab.serving:
            return
        has_no_room = self._low_space or (self.bound.is_full and self.bound.refuses_keys(txn))
        if has_no_room and header.origin != LEADER:
            self._answers.refused(header, ErrorCode.THROTTLED_OP)
            return
        stamp = read_stamp(txn)
        if self._rights.is_outdated(txn.space, stamp, self._pending.key_acls_zxid):
            self._answers.refused(header, ErrorCode.BAD_VERSION)
            return
        header.time_ms = self._read_wall_clock()
        data = txns.encode(header, txn)
        if len(data) > self._entry_bytes_max:
            self._answers.refused(header, ErrorCode.BAD_ARGUMENTS)
            return
        zxid = self._zab.propose(_TXN, data, (header, txn))
        self._leader_keys.proposed(zxid, txn)
        self._rights.on_proposed(txn, stamp, zxid)

    def _header_of(self, number: int) -> TxnHeader:
        """The header of a write to a keyspace by a client of the leader."""
        return TxnHeader(0, 0, self._server_id, self._incarnation, number, 0)

    def _read_now(self) -> int:
        return self.now

    # --- the leader's own clients

    def revalidate_session(self, link: ClientLink, session: int) -> None:
        request = forwarding.Revalidate(link.id, session, link.password)
        self.sessions.revalidate(self._server_id, request, self.now)

    def keep_sessions(self, sessions: list[int]) -> None:
        self.sessions.on_kept(self._server_id, sessions, self.now)

    def on_connection_closed(self, link: ClientLink) -> None:
        """A closed connection cannot be asked for its last message when the session is due."""
        self.sessions.expiry.touch(link.session, link.heard_ms)
        self.sessions.expiry.reschedule(link.session)

    def sync(self, number: int) -> None:
        self._add_sync(self._server_id, number)

    def _add_sync(self, server: int, number: int) -> None:
        if self._zab.serving:
            self.syncs.add(server, number)
            self.progress()

    # --- other members

    def receive(self, sid: int, message: Any) -> None:
        """A message of any other type was meant for the backend before this one."""
        if isinstance(message, forwarding.Forward):
            incarnation = message.incarnation
            for write in message.writes:
                header = TxnHeader(write.session, write.cxid, sid, incarnation, write.number, 0)
                self.submit(header, write.opcode, write.body, write.identities)
        elif isinstance(message, forwarding.KeysWrite):
            txn, _ = KeysTxn.decode(message.txn, 0, len(message.txn))
            self._submit_keys(TxnHeader(0, 0, sid, message.incarnation, message.number, 0), txn)
        elif isinstance(message, forwarding.Sync):
            self.sessions.leases_of(sid, self.now).renew(self.now)
            self._add_sync(sid, message.number)
        elif isinstance(message, forwarding.Revalidate):
            self._counts.claims += 1
            self.sessions.revalidate(sid, message, self.now)
        elif isinstance(message, forwarding.Kept):
            self.sessions.on_kept(sid, forwarding.unpack_sessions(message.sessions), self.now)
        elif isinstance(message, forwarding.Released):
            self.sessions.leases_of(sid, self.now).on_released(message, self.now)
        elif isinstance(message, forwarding.Leases):
            self.keys.ask_for(message)
            self._answers.send(sid, self.keys.times_of(message))
        elif isinstance(message, forwarding.Listed):
            self.reconfigs.on_listed(sid, message.text, self.now)
        elif isinstance(message, forwarding.Room):
            if message.low:
                self._learners_low_on_space.add(sid)
            else:
                self._learners_low_on_space.discard(sid)

    def begin_round(self, number: int) -> Ping:
        self.sessions.begin_round(number, self.now)
        return Ping(number, wants_lines=self.reconfigs.follows_files)

    def on_ping(self, sid: int, ping: Ping) -> None:
        if ping.bytes_max is not None:
            self.bound.on_ping(sid, ping.bytes_max, self._other_members())
        self.sessions.leases_of(sid, self.now).on_ping(ping, self.now)

    def on_member_lost(self, sid: int) -> None:
        self.syncs.on_member_lost(sid)
        self.sessions.on_member_lost(sid)
        self.reconfigs.on_member_lost(sid)
        self._learners_low_on_space.discard(sid)

    def _other_members(self) -> list[int]:
        """All other members, connected or not."""
        members = self._zab.voters.members
        known = dict.fromkeys((*members.voters, *members.observers, *self._zab.lags))
        return [sid for sid in known if sid != self._server_id]

    # --- passes and time

    def progress(self) -> None:
        if self.sessions.closes.under_way:
            self._continue_close()
        if self.reconfigs.deferred and not self._zab.changing_voters:
            for reconfig in self.reconfigs.take_deferred():
                self.submit(reconfig.header, _RECONFIG, reconfig.body, reconfig.identities)
        self.sessions.finish_moves(self.now)
        self.syncs.answer_confirmed()

    def flush(self) -> None:
        self.sessions.propose_moves()
        self.bound.measure(self.now)
        self._leader_keys.keep_within(self.bound.bytes_max, self.bound.size)
        self._zab.time_proposals(self.now)

    def handle_timer(self) -> None:
        for session in self.sessions.take_expired(self.now):
            self.submit(_own_header(session), _CLOSE_SESSION, None, ())
        if self.bound.has_others:
            self.bound.keep_only(self._other_members())
        self._leader_keys.handle_timer()
        self.reconfigs.handle_timer(self.now)
        if self.now >= self._containers.next_step_at:
            self._containers.scan_step(self.now, self._delete_container)

    def on_pause(self, pause_ms: int) -> None:
        self.sessions.on_pause(pause_ms)
        self._leader_keys.paused(pause_ms)

    def deadline(self) -> int | None:
        due = earlier(self.sessions.expiry.deadline(), self._leader_keys.deadline())
        due = earlier(due, self.reconfigs.deadline(self.now))
        return earlier(due, self._containers.next_step_at)

    # --- disk space and monitoring

    def set_low_space(self, low: bool) -> None:
        self._low_space = low

    def find_successor_with_space(self) -> int | None:
        for sid in self._zab.successors:
            if sid not in self._learners_low_on_space:
                return sid
        return None

    def session_deadlines(self) -> dict[int, list[int]]:
        return self.sessions.expiry.by_deadline()

    def proposal_sizes(self) -> tuple[int, int, int] | None:
        return self._sizes.last, self._sizes.smallest, self._sizes.largest


def _own_header(session: int) -> TxnHeader:
    """The header of a write that no client has asked for."""
    return TxnHeader(session, 0, LEADER, 0, NO_NUMBER, 0)
