"""The backend of the leader: checks writes, tracks which server has which session, expires
sessions.

A standalone server is an ensemble of one voter, so this is its backend too.
"""

import random
from collections import deque
from collections.abc import Callable, Iterator
from hmac import compare_digest
from itertools import islice
from typing import Any, Final, cast

from zkpy.base.effects import Entry, EntryKind
from zkpy.base.membership import Configuration, parse_configuration
from zkpy.base.steps import earlier
from zkpy.replica.backend import SESSION, Backend
from zkpy.replica.keys.authorization import RightsChanges, find_stamp, read_stamp
from zkpy.replica.keys.compaction import Compaction
from zkpy.replica.keys.leader_role import LeaderKeys
from zkpy.replica.keys.roles import FIRST_KEYS_NUMBER
from zkpy.replica.leader.auto_reconfig import AutoReconfig
from zkpy.replica.leader.data_bound import DataBound, needs_disk_space
from zkpy.replica.leader.expiry import SessionExpiry
from zkpy.replica.leader.moves import Moves
from zkpy.replica.leader.pending_changes import PendingChanges
from zkpy.replica.leader.prepare import Preparer
from zkpy.replica.leader.session_ends import LongEnds
from zkpy.replica.membership import (
    MembershipRules,
    configuration_of,
    members_of,
    note_of,
    version_of,
)
from zkpy.replica.options import ReplicaOptions
from zkpy.replica.static_members import StaticMembers
from zkpy.replica.ttl_clock import TtlClock
from zkpy.replica.zookeeper.connections import Clients
from zkpy.replica.zookeeper.links import ClientLink
from zkpy.state import znode as zn
from zkpy.state.apply import ReplicatedState
from zkpy.state.digest import Change
from zkpy.state.keys.keyspaces import ETCD_AUTH
from zkpy.state.lifetimes import is_due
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
    ErrorTxn,
    KeysTxn,
    MultiTxn,
    SetDataTxn,
    Txn,
    TxnHeader,
)
from zkpy.zab.zab import Zab

SCAN_NODES: Final = 1000
"""Containers and TTL znodes checked in one step, which takes less than a millisecond."""
SCAN_STEP_MS: Final = 2
"""The time between two such steps."""
CONNECTING_MS: Final = 2000
"""A leader serves as soon as a quorum follows it.  The other members get this time to connect."""
_TXN: Final = int(EntryKind.TXN)
_PROOF: Final = int(EntryKind.PROOF)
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
"""Requests refused while the disk is nearly full.  Sessions and deletes are still accepted: they
are small, and deletes free space.  `needs_disk_space` decides on a multi."""


class Membership:
    """The leader's view of its ensemble; see `zkpy.replica.leader.prepare.EnsembleView`."""

    def __init__(self, zab: Zab, rules: MembershipRules, notices: list[str]) -> None:
        self._zab = zab
        self._rules = rules
        self._notices = notices

    @property
    def changing(self) -> bool:
        return self._zab.changing_voters

    @property
    def version(self) -> int:
        return version_of(self._zab.voters)

    @property
    def configuration(self) -> Configuration:
        return configuration_of(self._zab.voters, self._rules.static)

    @property
    def voters_min(self) -> int:
        return self._rules.voters_min

    def may_become(self, new: Configuration) -> bool:
        return self._zab.may_change_voters(members_of(new))

    def tell(self, notice: str) -> None:
        self._notices.append(notice)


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
        elapsed: TtlClock,
        now: int,
    ) -> None:
        super().__init__(now)
        limits, membership, notices = options.limits, options.membership, clients.notices
        self._server_id = server_id = options.server_id
        self._state = state
        self._zab = zab
        self._requests = clients.requests
        self._handshakes = clients.handshakes
        self._limits = limits
        self._entry_bytes_max = limits.entry_bytes_max
        self._wall_clock = wall_clock
        self._wall_ms = 0
        self._wall_at = -1
        """The `now` at which `_wall_ms` was read."""
        self._elapsed = elapsed
        self._heard_ms = clients.links.heard_ms
        self._notices = notices
        self._counts = clients.counts
        self.since = now
        self._expiry = SessionExpiry(limits.tick_ms)
        self._pending = PendingChanges(state.tree, state.quota)
        self._ends = LongEnds(state, self._pending.closing, limits.ephemerals_at_once)
        self._moves = Moves()
        ensemble = Membership(zab, membership, notices) if membership.enabled else None
        self._preparer = Preparer(
            state,
            self._pending,
            options.rules,
            rng,
            self._expiry,
            ensemble,
            quota_refusals=clients.counts.quota_refusals,
            tell=notices.append,
            entry_bytes_max=limits.entry_bytes_max,
            work_max=limits.request_work_max,
        )
        self._reconfigs: list[tuple[TxnHeader, object, Identities]] = []
        """Reconfigs that wait for the one before them, or for members to connect."""
        self._syncs: deque[tuple[int, int, int, int]] = deque()
        """(token, barrier, server, number), in order of tokens."""
        self._scan_at = now + limits.container_check_ms
        self._mortal: Iterator[str] = iter(())
        """Containers and TTL znodes that the present check has still to visit."""
        self._removals = 0
        """How many znodes the present check may still remove; 0 between two checks."""
        patience_ms = limits.tick_ms * limits.sync_ticks
        files = membership.static if membership.follows_files else None
        self._plan = None if files is None else StaticMembers(server_id, files, patience_ms, now)
        self._auto_reconfig = AutoReconfig(zab, membership, self._plan, wall_clock, notices)
        self._look_at = now
        self._low_space = False
        self._without_room: dict[int, None] = {}
        """Learners whose disks are nearly full."""
        self._last_size = self._least_size = self._greatest_size = -1
        self._bound = DataBound(state, server_id, limits.data.bytes_max, clients.tell)
        self._bound.measure(now)
        compaction = Compaction(state.keys, limits.data, clients.tell, now)
        self._leader_keys = LeaderKeys(
            state, self._submit_keys, self._header_of, self._read_now, compaction
        )
        self.keys = self._leader_keys
        self._rights = RightsChanges(state.zxid)
        self._expiry.inherit(list(state.sessions), state.sessions.timeout_of, now)
        self._auto_reconfig.propose_if_due(now)

    # --- writes ---

    def submit(self, header: TxnHeader, opcode: int, body: object, identities: Identities) -> None:
        """Check a write, and append the transaction or the refusal to the log.

        When the epoch has no zxid left, further writes of this pass are dropped: the role ends and
        closes the connections, and a new epoch begins (ZOOKEEPER-1277).
        """
        if not self._zab.serving:
            return
        if self._low_space and opcode in _NEED_ROOM:
            self._refuse(header)
            return
        if opcode == _RECONFIG:
            self._submit_reconfig(header, body, identities)
            return
        if (
            opcode == _CLOSE_SESSION
            and self._ends.is_long(header.session)
            and self._preparer.accepts(header)
        ):
            self._ends.begin(header)
            self._end_more()
            return
        self._append(header, opcode, self._preparer.prepare(header, opcode, body, identities))

    def _append(self, header: TxnHeader, opcode: int, txn: Txn) -> None:
        """Append what was just prepared to the log."""
        if self._low_space and type(txn) is MultiTxn and needs_disk_space(txn, self._pending):
            self._pending.undo()
            self._refuse(header)
            return
        header.time_ms = self._wall_ms if self._wall_at == self.now else self._read_clock()
        bound = self._bound
        if bound.is_full and opcode != _RECONFIG and bound.refuses(header, txn, self._pending):
            if type(txn) is CreateSessionTxn:
                del self._pending.opening[header.session]
            txn = self._preparer.refuse(ErrorCode.QUOTA_EXCEEDED)
        data = txns.encode(header, txn)
        if len(data) > self._entry_bytes_max:
            txn = self._preparer.refuse(ErrorCode.BAD_ARGUMENTS)
            data = txns.encode(header, txn)
        if opcode == _RECONFIG and type(txn) is SetDataTxn:
            self._change_voters(header, txn)
            return
        self._propose(header, txn, data)
        if type(txn) is CreateSessionTxn:
            self._expiry.track(header.session, txn.timeout_ms, header.origin, self.now)
            self._drop_waiting(header.session)

    def _propose(self, header: TxnHeader, txn: Txn, data: bytes) -> int:
        self._last_size = size = len(data)
        if size > self._greatest_size:
            self._greatest_size = size
        if size < self._least_size or self._least_size < 0:
            self._least_size = size
        zxid = self._zab.propose(_TXN, data, (header, txn))
        self._pending.seal(zxid)
        return zxid

    def _submit_keys(self, header: TxnHeader, txn: KeysTxn) -> None:
        """Append a write to a keyspace to the log.  It is decided when it is applied."""
        if not self._zab.serving:
            return
        has_no_room = self._low_space or (self._bound.is_full and self._bound.refuses_keys(txn))
        if has_no_room and header.origin != LEADER:
            self._refuse(header)
            return
        stamp = read_stamp(txn)
        if self._rights.is_outdated(txn.space, stamp, self._pending.key_acls_zxid):
            self._refuse(header, ErrorCode.BAD_VERSION)
            return
        header.time_ms = self._wall_ms if self._wall_at == self.now else self._read_clock()
        data = txns.encode(header, txn)
        if len(data) > self._entry_bytes_max:
            self._refuse(header, ErrorCode.BAD_ARGUMENTS)
            return
        zxid = self._zab.propose(_TXN, data, (header, txn))
        self._leader_keys.proposed(zxid, txn)
        self._rights.on_proposed(txn, stamp, zxid)

    def _header_of(self, number: int) -> TxnHeader:
        """The header of an own client's write to a keyspace."""
        outstanding = self._requests.outstanding
        return TxnHeader(0, 0, outstanding.server, outstanding.incarnation, number, 0)

    def _others(self) -> list[int]:
        """All other members, connected or not."""
        members = self._zab.voters.members
        known = dict.fromkeys((*members.voters, *members.observers, *self._zab.lags))
        return [sid for sid in known if sid != self._server_id]

    def _read_now(self) -> int:
        return self.now

    def _drop_waiting(self, session: int) -> None:
        """Drop the waiting reconfigs of a session that becomes a global one.

        They were sent while it was a local session, on a connection that is closed: an open one
        would have held back the request that made the session global.  The server's guarantee for
        a local session does not cover the global one, which may be closed or on another server
        when the reconfig's turn comes (C10, C12).
        """
        dropped = [header for header, *_ in self._reconfigs if header.session == session]
        if dropped:
            self._reconfigs = [each for each in self._reconfigs if each[0].session != session]
            for header in dropped:  # no client reads it, but its server counts outstanding writes
                self._refuse(header)

    def _submit_reconfig(self, header: TxnHeader, body: object, identities: Identities) -> None:
        """A client may send a reconfig right after the answer to the one before.  So it waits until
        that one is complete, and, if that one has removed the leader, for the members that are
        still connecting to this one.

        Later requests of the connection cannot overtake, because its server holds them back.
        """
        if self._zab.changing_voters and not self._zab.deciding_voters:
            self._reconfigs.append((header, body, identities))
            return
        if self._rights.is_outdated(ETCD_AUTH, find_stamp(identities), 0):
            self._refuse(header, ErrorCode.BAD_VERSION)
            return
        txn = self._preparer.prepare(header, _RECONFIG, body, identities)
        if self._is_new and type(txn) is ErrorTxn and txn.code == ErrorCode.NEW_CONFIG_NO_QUORUM:
            self._reconfigs.append((header, body, identities))
        else:
            self._append(header, _RECONFIG, txn)

    @property
    def _is_new(self) -> bool:
        return self.now < self.since + CONNECTING_MS

    def _change_voters(self, header: TxnHeader, txn: SetDataTxn) -> None:
        """Propose a reconfig.  It has no transaction: the voter set carries the new text of
        `/zookeeper/config`."""
        assert txn.data is not None
        text = txn.data.decode()
        new = members_of(parse_configuration(text))
        self._zab.propose_voters(new, note_of(header, text))
        self._notices.append(f"reconfig: changing voters {self._voters} to {sorted(new.voters)}")

    @property
    def plan_delay(self) -> str:
        """Why the members differ from those in the files of some servers; empty if they do not."""
        return self._auto_reconfig.explain()

    @property
    def _voters(self) -> list[int]:
        return list(self._zab.voters.members.voters)

    def _read_clock(self) -> int:
        """Read the wall clock, once per millisecond."""
        self._wall_at = self.now
        self._wall_ms = self._wall_clock()
        return self._wall_ms

    def _submit_own(self, session: int, opcode: int, body: object) -> None:
        """Submit a write of the leader itself."""
        self.submit(TxnHeader(session, 0, LEADER, 0, NO_NUMBER, 0), opcode, body, ())

    def _refuse(self, header: TxnHeader, code: ErrorCode = ErrorCode.THROTTLED_OP) -> None:
        """Refuse a write without a log entry, mostly because the disk is nearly full, and an entry
        would take space too.

        The answer promises nothing about the state, so even a deposed leader may give it.
        """
        if header.origin == self._server_id:
            self._requests.refused(header.number, code)
        else:
            refusal = forwarding.Refused(header.number, code)
            self._zab.send(header.origin, forwarding.encode(refusal))

    def decoded(self, entry: Entry) -> tuple[TxnHeader, Txn]:
        meaning, entry.meaning = entry.meaning, None
        if meaning is None:
            return txns.decode(entry.data)
        return cast(tuple[TxnHeader, Txn], meaning)

    def applied(self, zxid: int, header: TxnHeader, txn: Txn, changes: list[Change]) -> None:
        self._pending.applied(zxid, changes)
        if type(txn) is CreateSessionTxn:
            self._opened(header, txn)
        elif type(txn) is CloseSessionTxn:
            self._expiry.forget(header.session)
            self._pending.closing.pop(header.session, None)

    # --- sessions ---

    def _opened(self, header: TxnHeader, txn: CreateSessionTxn) -> None:
        """The timeout of a new session begins again when its client can be told of it."""
        self._pending.opening.pop(header.session, None)
        if not self._expiry.touch(header.session, self.now):
            self._expiry.track(header.session, txn.timeout_ms, LEADER, self.now)

    def claim(self, link: ClientLink, session: int) -> int | None:
        return self._judge_claim(self._server_id, forwarding.Claim(link.id, session, link.password))

    def _judge_claim(self, server: int, claim: forwarding.Claim) -> int | None:
        """The session's timeout if its client may resume it on that server, else 0; None if the
        answer follows."""
        pending, session = self._pending, claim.session
        held = self._state.sessions.get(session) or pending.opening.get(session)
        if held is None or not compare_digest(held.password, claim.password):
            return 0
        if session in self._ends:
            self._ends.wait(session, server, claim.link)
            return None
        if session in pending.closing or session not in self._expiry:
            return 0
        if session in self._moves:
            self._moves.wait(server, claim)
            return None
        has_moved = not self._expiry.is_on(session, server)
        self._expiry.track(session, held.timeout_ms, server, self.now)
        if has_moved and self._zab.keeps_clients:
            self._moves.begin(server, claim)
            return None
        return held.timeout_ms

    def _settle_claim(self, server: int, claim: forwarding.Claim) -> None:
        timeout_ms = self._judge_claim(server, claim)
        if timeout_ms is not None:
            self._answer_claim(server, claim.link, claim.session, timeout_ms)

    def _answer_claim(self, server: int, link: int, session: int, timeout_ms: int) -> None:
        if server == self._server_id:
            self._handshakes.claimed(link, session, timeout_ms)
        else:
            self._zab.send(server, forwarding.encode(forwarding.Claimed(link, session, timeout_ms)))

    def keep(self, sessions: list[int]) -> None:
        self._keep_on(self._server_id, sessions)

    def _keep_on(self, server: int, sessions: list[int]) -> None:
        """A session whose client has come to another server in this epoch stays there."""
        for session in sessions:
            timeout_ms = self._state.sessions.timeout_of(session)
            is_ending = session in self._ends or session in self._pending.closing
            is_free = session in self._expiry and self._expiry.owner_of(session) in (None, LEADER)
            if timeout_ms is not None and is_free and not is_ending:
                self._expiry.track(session, timeout_ms, server, self.now)

    def wait_for_clients(self, until: int) -> None:
        """Let no session expire before `until` whose client has not come back."""
        self._expiry.postpone(until)

    # --- sessions with many ephemerals ---

    def _end_more(self) -> None:
        """Delete the next ephemerals of a session that ends in steps, or close it."""
        header = self._ends.go_on() if self._zab.serving else None
        if header is None:
            return
        session = header.session
        if not self._ends.is_long(session):
            self._close_at_last(header)
            return
        self._expiry.forget(session)  # so no further write of the session is accepted
        txn = self._preparer.remove_ephemerals(session, self._ends.next_step(session))
        if txn.txns:
            step = TxnHeader(session, 0, LEADER, 0, NO_NUMBER, self._read_clock())
            self._ends.step = self._propose(step, txn, txns.encode(step, txn))

    def _close_at_last(self, header: TxnHeader) -> None:
        session = header.session
        held = self._state.sessions.get(session)
        waiting = self._ends.finish(session)
        if held is not None:
            self._expiry.track(session, held.timeout_ms, header.origin, self.now)
            self.submit(header, OpCode.CLOSE_SESSION, None, ())
        for server, link in waiting:
            self._answer_claim(server, link, session, 0)

    def gone(self, sid: int) -> None:
        self._syncs = deque(each for each in self._syncs if each[2] != sid)
        self._expiry.lose_member(sid)
        self._ends.gone(sid)
        self._moves.gone(sid)
        self._without_room.pop(sid, None)
        if self._plan is not None:
            self._plan.forget(sid)

    def begin_round(self, number: int) -> None:
        self._expiry.begin_round(number, self.now)

    def hear(self, sid: int, ping: Ping) -> None:
        if ping.bytes_max is not None:
            self._bound.on_ping(sid, ping.bytes_max, self._others())
        self._expiry.hear_member(sid, self.now)
        self._expiry.take_report(sid, ping.round)
        for session in _sessions_in(ping.sessions):
            self._expiry.touch(session, self.now)

    def left(self, link: ClientLink) -> None:
        """Record the time now: the connection is closed, and cannot be asked when the session is
        due."""
        self._expiry.touch(link.session, link.heard_ms)

    def wants_lines(self) -> bool:
        return self._plan is not None

    def _close_due_sessions(self) -> None:
        for session in self._expiry.due(self.now, self._heard_ms):
            self._counts.sessions_expired += 1
            self._notices.append(f"expiring session {session:#x}")
            self._submit_own(session, OpCode.CLOSE_SESSION, None)

    def _remove_due_znodes(self) -> None:
        """Delete empty containers and expired TTL znodes now and then, as requests of the leader.

        Checking a million of them takes half a second, so each call checks a part."""
        if self.now < self._scan_at:
            return
        limits, state = self._limits, self._state
        nodes, owners = state.tree.nodes, state.tree.owners
        if not self._removals:
            self._mortal = state.lifetimes.mortal()
            self._removals = limits.container_removals_max
        looked_at = list(islice(self._mortal, SCAN_NODES))
        for path in looked_at:
            due = is_due(path, nodes, owners, self._age_of, limits.container_never_used_ms)
            if due and self._removals and self._pending.untouched(path):
                self._submit_own(0, OpCode.DELETE_CONTAINER, DeleteContainerRequest(path))
                self._removals -= 1
        if len(looked_at) < SCAN_NODES:
            self._removals = 0
        self._scan_at = self.now + (SCAN_STEP_MS if self._removals else limits.container_check_ms)

    def _age_of(self, znode: bytes) -> int:
        return self._elapsed.since(zn.mzxid(znode), zn.mtime(znode), self.now)

    # --- syncs ---

    def sync(self, number: int) -> None:
        self._note_sync(self._server_id, number)

    def _note_sync(self, server: int, number: int) -> None:
        """Start a sync: it is done when a quorum confirms this leader in a round that begins now.

        Then every write acknowledged before is in the log up to the barrier (C5).
        """
        if not self._zab.serving:
            return
        is_of_keys = number > FIRST_KEYS_NUMBER
        log, token = self._zab.log, self._zab.confirm_leadership()
        # A read of keys waits for no write under way, since no client has been told of its effect.
        barrier = log.committed if is_of_keys else log.last
        self._syncs.append((token, barrier, server, number))
        self.progress()

    def progress(self) -> None:
        if self._ends.under_way:
            self._end_more()
        if self._reconfigs and not self._zab.changing_voters:
            waiting, self._reconfigs = self._reconfigs, []
            for header, body, identities in waiting:
                self.submit(header, _RECONFIG, body, identities)
        if self._moves.proposed:
            for server, claim in self._moves.take_recorded(self._state.zxid):
                self._settle_claim(server, claim)
        syncs = self._syncs
        while syncs and syncs[0][0] <= self._zab.confirmed:
            _, barrier, server, number = syncs.popleft()
            if server == self._server_id:
                self._requests.synced(number, barrier)
            else:
                self._zab.send(server, forwarding.encode(forwarding.Synced(number, barrier)))

    # --- other replicas ---

    def receive(self, sid: int, message: Any) -> None:
        handler = _HANDLERS.get(type(message))
        if handler is not None:  # other messages were meant for the backend before this one
            handler(self, sid, message)

    def _on_forward(self, sid: int, message: forwarding.Forward) -> None:
        for each in message.writes:
            header = TxnHeader(each.session, each.cxid, sid, message.incarnation, each.number, 0)
            self.submit(header, each.opcode, each.body, each.identities)

    def _on_claim(self, sid: int, message: forwarding.Claim) -> None:
        self._counts.claims += 1
        self._settle_claim(sid, message)

    def _on_kept(self, sid: int, message: forwarding.Kept) -> None:
        self._keep_on(sid, _sessions_in(message.sessions))

    def _on_keys_write(self, sid: int, message: forwarding.KeysWrite) -> None:
        txn, _ = KeysTxn.decode(message.txn, 0, len(message.txn))
        header = TxnHeader(0, 0, sid, message.incarnation, message.number, 0)
        self._submit_keys(header, txn)

    def _on_leases(self, sid: int, message: forwarding.Leases) -> None:
        self.keys.ask_for(message)
        self._zab.send(sid, forwarding.encode(self.keys.times_of(message)))

    def _on_sync(self, sid: int, message: forwarding.Sync) -> None:
        self._expiry.hear_member(sid, self.now)  # it may be a probe: see `zookeeper.contact`
        self._note_sync(sid, message.number)

    # --- time ---

    def handle_timer(self) -> None:
        self._close_due_sessions()
        if self._bound.has_others:
            self._bound.keep_only(self._others())
        self._leader_keys.handle_timer()
        if self.now >= self._look_at:
            self._look_at = self.now + self._limits.tick_ms // 8
            self._auto_reconfig.propose_if_due(self.now)
        self._remove_due_znodes()

    def paused(self, pause_ms: int) -> None:
        """Extend all sessions, because what clients sent meanwhile is still unread (C11)."""
        self._expiry.extend(pause_ms, self._heard_ms)
        self._leader_keys.paused(pause_ms)

    def deadline(self) -> int | None:
        due = earlier(self._expiry.deadline(), self._leader_keys.deadline())
        if self._reconfigs and self._is_new:
            due = earlier(due, self.since + CONNECTING_MS)
        return earlier(due, self._scan_at)

    def _on_listed(self, sid: int, message: forwarding.Listed) -> None:
        if self._plan is not None and self._zab.serving:
            self._plan.on_listed(sid, message.text)
            self._auto_reconfig.propose_if_due(self.now)

    @property
    def bound_in_force(self) -> int:
        """The lowest bound on stored data of all members; 0 if there is none."""
        return self._bound.bytes_max

    def set_low_space(self, low: bool) -> None:
        self._low_space = low

    def with_room(self) -> int | None:
        return next((sid for sid in self._zab.successors if sid not in self._without_room), None)

    def _on_room(self, sid: int, message: forwarding.Room) -> None:
        if message.low:
            self._without_room[sid] = None
        else:
            self._without_room.pop(sid, None)

    def session_deadlines(self) -> dict[int, list[int]]:
        return self._expiry.by_deadline()

    def proposal_sizes(self) -> tuple[int, int, int] | None:
        return self._last_size, self._least_size, self._greatest_size

    @property
    def pending_syncs(self) -> int:
        return len(self._syncs)

    def flush(self) -> None:
        if self._moves.unrecorded and self._zab.serving:
            self._moves.note_proposed(self._zab.propose(_PROOF, self._moves.encode()))
        self._bound.measure(self.now)
        self._leader_keys.keep_within(self._bound.bytes_max, self._bound.size)
        self._zab.time_proposals(self.now)

    def end(self) -> None:
        self._leader_keys.end()


def _sessions_in(data: bytes) -> list[int]:
    """Bytes behind the last whole id are ignored."""
    whole = data[: len(data) // SESSION.size * SESSION.size]
    return [session for (session,) in SESSION.iter_unpack(whole)]


_HANDLERS: Final[dict[type, Callable[[LeaderBackend, int, Any], None]]] = {
    forwarding.Forward: LeaderBackend._on_forward,
    forwarding.Claim: LeaderBackend._on_claim,
    forwarding.Kept: LeaderBackend._on_kept,
    forwarding.Sync: LeaderBackend._on_sync,
    forwarding.KeysWrite: LeaderBackend._on_keys_write,
    forwarding.Leases: LeaderBackend._on_leases,
    forwarding.Room: LeaderBackend._on_room,
    forwarding.Listed: LeaderBackend._on_listed,
}
