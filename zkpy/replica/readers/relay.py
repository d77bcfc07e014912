"""Relays requests and answers between the reader processes and the backend of the main process.

A reader (`zkpy.replica.readers.reader`) sends what a learner sends to its leader.  A `Relay` passes
that on as if this process had the clients itself, so other members know nothing of readers.
Answers go back to the reader in whose range their number is.

Session and connection.  All readers have this server's id, so a leader cannot tell a write from a
connection that its session has left (C12).  The relay can: it knows which reader has a session's
connection.  A client counts as silent only up to that reader's last report, so a late report can
only delay an expiry.

Roles.  When a role ends, a reader closes its connections or later sends their requests again, but
what it sent before may still arrive.  The relay ignores a reader until that reader has entered the
present role.
"""

from collections.abc import Callable, Sequence
from functools import partial
from hmac import compare_digest
from typing import Final

from zkpy.base.effects import Entry, SnapEvent, SnapStep
from zkpy.replica.backend import Backend, ReaderProcesses, Upstream
from zkpy.replica.core import Replica
from zkpy.replica.keys.requests import Place
from zkpy.replica.keys.roles import KeysRole
from zkpy.replica.readers.reader import SILENCED, Copy
from zkpy.replica.sessions.failover import Transition
from zkpy.replica.sessions.local import LocalSessions
from zkpy.replica.sessions.probes import NEVER, Probes
from zkpy.replica.zookeeper.links import ClientLink
from zkpy.replica.zookeeper.outstanding import Outstanding
from zkpy.state.apply import ReplicatedState
from zkpy.wire import forwarding, request_numbers
from zkpy.wire.codes import ErrorCode, OpCode
from zkpy.wire.reader import CLOSED, NUMBER, ROLE, SNAP, Kind, pack, pack_entries
from zkpy.wire.records import OpenSession
from zkpy.wire.txn import KeysTxn, TxnHeader

EVERY: Final = 0
"""This address stands for all readers, and the template that they are forked from."""
TEMPLATE: Final = -1
_CREATE_SESSION: Final = int(OpCode.CREATE_SESSION)
_CLOSE_SESSION: Final = int(OpCode.CLOSE_SESSION)


def open_relay(replica: Replica) -> "Relay":
    """Give the member a relay.  Its readers begin with the state from `Relay.begin_copy`."""
    clients = replica.clients
    outstanding = clients.requests.outstanding
    probes = clients.probes or Probes()
    relay = Relay(
        outstanding,
        clients.local,
        probes,
        replica.find_place,
        replica.move_leader,
        partial(list_unapplied, replica),
    )
    clients.add_readers(relay, replica.backend)
    return relay


def list_unapplied(replica: Replica) -> list[Entry]:
    """The entries of the log that the state lacks."""
    window = replica.zab.log
    return window.entries[window.position(window.applied) :]


def find_alive(replica: Replica, now: int) -> int:
    """The value of ALIVE after a pass.  Readers answer until it is one tick old.  If the other
    members would replace a frozen leader earlier, it is dated back by the difference (C13)."""
    if replica.clients.gate.is_shut:
        return SILENCED
    tick_ms = replica.options.limits.tick_ms
    failover_ms = replica.zab.failover_ms
    if 0 < failover_ms < tick_ms:
        return now - (tick_ms - failover_ms)
    return now


def find_confirmed(replica: Replica) -> int:
    """The value of PROBED after a pass."""
    probes = replica.clients.probes
    if probes is not None and replica.role.needs_probes:
        return probes.confirmed_ms
    return NEVER


class _Connection:
    """A session's connection in a reader."""

    __slots__ = ("heard_ms", "link", "reader")

    def __init__(self, reader: int, link: int | None, heard_ms: int) -> None:
        self.reader = reader
        self.link = link
        """None for the connection that has opened the session."""
        self.heard_ms = heard_ms


class Relay(ReaderProcesses):
    def __init__(
        self,
        outstanding: Outstanding,
        local: LocalSessions | None,
        probes: Probes,
        find_place: Callable[[], Place],
        move_leader: Callable[[int], None],
        list_unapplied: Callable[[], list[Entry]],
    ) -> None:
        self._list_unapplied = list_unapplied
        self._move_leader = move_leader
        self._server_id = outstanding.server
        self._incarnation = outstanding.incarnation
        self._local = local
        self._probes = probes
        self._out: list[tuple[int, bytes]] = []
        self._connections: dict[int, _Connection] = {}
        self._reported_ms: dict[int, int] = {}
        """Reader -> when it sent its last report of the sessions that it has heard."""
        self._proxy_link = ClientLink(0, "", 0, 0)
        """The backend gets this link in place of the connection, which lies in a reader."""
        self._closed_link = ClientLink(0, "", 0, 0)
        self._woke_ms = 0
        """The end of the last pause of this process."""
        self._pause_ms = 0
        """The length of that pause."""
        self._roles = 0
        self._entered: dict[int, int] = {}
        """Reader -> how many roles it has entered."""
        self._find_place = find_place
        self._keys = KeysRole()
        self._lease_queries: dict[int, list[forwarding.Leases]] = {}
        """Reader -> its questions about leases, which its next sync answers."""
        self._lease_queries_by_sync: dict[int, tuple[int, list[forwarding.Leases]]] = {}
        """Number of that sync -> reader and questions."""
        self.needs_fork = False
        """The tree was replaced as a whole: the readers have to be forked anew."""

    def enter(
        self,
        state: ReplicatedState,
        backend: Backend,
        upstream: Upstream,
        serving: bool,
        read_only: bool,
    ) -> None:
        self._state = state
        self._serving = serving
        self._read_only = read_only
        self._connections.clear()
        self.change_role(backend, upstream, Transition.CLOSE)

    def change_role(self, backend: Backend, upstream: Upstream, transition: Transition) -> None:
        self._keys = backend.keys
        self._backend = backend
        self._lease_queries.clear()
        self._lease_queries_by_sync.clear()
        self._upstream = upstream
        self._transition = transition
        self._roles += 1
        self._out.append((EVERY, pack(Kind.ROLE, self._pack_role())))

    def _pack_role(self) -> bytes:
        place = self._find_place()
        return ROLE.pack(
            self._serving,
            self._read_only,
            place.leader,
            place.epoch,
            place.cluster_id,
            self._transition,
        )

    def has(self, session: int) -> bool:
        return session in self._connections

    @property
    def sessions(self) -> list[int]:
        return list(self._connections)

    def keep_only(self, may_stay: Callable[[int], bool]) -> list[int]:
        leaving = [session for session in self._connections if not may_stay(session)]
        for session in leaving:
            self.close(session)
        return list(self._connections)

    # --- to the readers ---

    def begin_copy(self) -> Copy:
        """A copy that needs only the frames from now on."""
        self._out.clear()
        copy = Copy(self._state)
        copy.roles = self._roles
        copy.set_role(self._pack_role())
        return copy

    def take_frames(self) -> list[tuple[int, bytes]]:
        """Return (address, frame) in the order of sending.  An address is the number of a reader,
        `EVERY` or `TEMPLATE`."""
        taken = self._out
        self._out = []
        return taken

    def share(self, entries: Sequence[Entry], digest: int) -> None:
        if entries:
            fields = [(entry.zxid, entry.kind, entry.data) for entry in entries]
            self._out.append((EVERY, pack_entries(digest, fields)))

    def share_snap(self, event: SnapEvent) -> None:
        """Pass a step of the leader's snapshot to the template."""
        if event.step is SnapStep.ADOPT:
            self.needs_fork = True
        body = SNAP.pack(event.step, event.number) + event.data
        self._out.append((TEMPLATE, pack(Kind.SNAPSHOT, body)))

    def answer(self, number: int, message: forwarding.Message) -> None:
        if number in self._lease_queries_by_sync:
            asking_reader, queries = self._lease_queries_by_sync.pop(number)
            for query in queries:
                times = forwarding.encode(self._keys.times_of(query))
                self._out.append((asking_reader, pack(Kind.ANSWER, times)))
        code = 0
        if isinstance(message, forwarding.Refused):
            code = message.code
        if request_numbers.is_for_keys(number) and code == ErrorCode.UNIMPLEMENTED:
            self._keys.refused()  # the reader repeats it once `ready`
        reader = request_numbers.reader_of(number)
        if isinstance(message, forwarding.Revalidated) and message.timeout_ms:
            self._close_connection(message.session, except_at=reader)
            if reader in self._entered:
                self._connections[message.session] = _Connection(reader, number, self._backend.now)
            self._probes.on_client_connected(message.timeout_ms)
        if reader:  # otherwise it was a connection of this process, which is gone
            self._out.append((reader, pack(Kind.ANSWER, forwarding.encode(message))))

    def close(self, session: int) -> None:
        self._close_connection(session, except_at=0)

    def close_active(self, session: int) -> None:
        if session in self._connections:
            self._connections[session].heard_ms = self._backend.now
            self.close(session)

    def _close_connection(self, session: int, except_at: int) -> None:
        """Close the session's connection, unless the reader `except_at` has it."""
        connection = self._connections.get(session)
        if connection is not None and connection.reader != except_at:
            self._out.append((EVERY, pack(Kind.LEAVE, NUMBER.pack(session))))
            self._forget_connection(session, self.last_heard(session))

    def _forget_connection(self, session: int, heard_ms: int) -> None:
        del self._connections[session]
        closed = self._closed_link
        closed.session = session
        closed.heard_ms = heard_ms
        closed.is_local = self._local is not None and session in self._local
        self._upstream.on_connection_closed(closed)

    def last_reported(self, session: int) -> int:
        connection = self._connections.get(session)
        if connection is None:
            return 0
        return connection.heard_ms

    def last_heard(self, session: int) -> int:
        connection = self._connections.get(session)
        if connection is None:
            return 0
        silent_ms = self._reported_ms.get(connection.reader, 0) - connection.heard_ms
        return self._backend.now - max(silent_ms, 0)

    def on_pause(self, pause_ms: int) -> None:
        for connection in self._connections.values():
            connection.heard_ms += pause_ms
        self._woke_ms = self._backend.now
        self._pause_ms = pause_ms

    # --- from the readers ---

    def on_reader_lost(self, reader: int) -> None:
        """The reader has ended.  Its sessions go on, as after any lost connection."""
        for session, connection in list(self._connections.items()):
            if connection.reader == reader:
                self._forget_connection(session, self._backend.now)
        self._reported_ms.pop(reader, None)
        self._entered.pop(reader, None)
        self._lease_queries.pop(reader, None)

    def receive(self, reader: int, kind: int, body: bytes, now: int) -> None:
        if kind == Kind.ENTERED:
            self._entered[reader] = NUMBER.unpack(body)[0]
        elif kind == Kind.UNAPPLIED:  # the answer does not depend on the role
            entries = [(entry.zxid, entry.kind, entry.data) for entry in self._list_unapplied()]
            self._out.append((reader, pack_entries(self._state.digest, entries, kind)))
        elif kind == Kind.HEARD and reader in self._entered:
            self._on_heard(reader, body, now)
        elif kind == Kind.CLOSED:
            self._on_closed(reader, body, now)
        if self._entered.get(reader) != self._roles:
            return
        self._proxy_link.heard_ms = now
        if kind == Kind.REQUEST:
            self._on_request(reader, forwarding.decode(body))
        elif kind == Kind.HAND_OVER:
            self._move_leader(NUMBER.unpack(body)[0])

    def _on_heard(self, reader: int, body: bytes, now: int) -> None:
        self._reported_ms[reader] = NUMBER.unpack_from(body)[0]
        for session in forwarding.unpack_sessions(body[NUMBER.size :]):
            connection = self._connections.get(session)
            if connection is not None:
                connection.heard_ms = now

    def _on_closed(self, reader: int, body: bytes, now: int) -> None:
        session, link, silent_ms = CLOSED.unpack(body)
        connection = self._connections.get(session)
        if connection is None:
            return
        heard_ms = now - silent_ms
        if heard_ms < self._woke_ms:
            # The reader may have stood still with this process, and counts that time as silence.
            heard_ms = min(max(heard_ms + self._pause_ms, connection.heard_ms), self._woke_ms)
        if connection.reader == reader and connection.link in (link, None):
            self._forget_connection(session, heard_ms)
        else:  # The session has a newer connection.
            connection.heard_ms = max(connection.heard_ms, heard_ms)

    def _on_request(self, reader: int, message: forwarding.Message) -> None:
        if isinstance(message, forwarding.Forward):
            for write in message.writes:
                self._submit(reader, write)
        elif isinstance(message, forwarding.Revalidate):
            self._revalidate_session(message)
        elif isinstance(message, forwarding.KeysWrite):
            self._write_keys(message)
        elif isinstance(message, forwarding.Leases):
            if self._keys.ready:  # Otherwise there are no leases.
                self._lease_queries.setdefault(reader, []).append(message)
                self._keys.ask_for(message)
        else:
            assert isinstance(message, forwarding.Sync)
            self._on_sync(reader, message.number)

    def _on_sync(self, reader: int, number: int) -> None:
        if not request_numbers.is_for_keys(number):
            self._upstream.sync(number)
            return
        if reader in self._lease_queries:
            self._lease_queries_by_sync[number] = reader, self._lease_queries.pop(reader)
        self._backend.sync(number)

    def _write_keys(self, message: forwarding.KeysWrite) -> None:
        if self._keys.ready:
            txn, _ = KeysTxn.decode(message.txn, 0, len(message.txn))
            self._keys.submit(message.number, txn)
        else:
            self.answer(message.number, forwarding.Refused(message.number, ErrorCode.UNIMPLEMENTED))

    def _submit(self, reader: int, write: forwarding.ForwardedWrite) -> None:
        connection = self._connections.get(write.session)
        if write.opcode == _CREATE_SESSION:
            self._connections[write.session] = _Connection(reader, None, self._backend.now)
            if self._open_local_session(reader, write):
                return
        elif connection is None or connection.reader != reader:
            self.answer(write.number, forwarding.Refused(write.number, ErrorCode.SESSION_MOVED))
            return
        elif write.opcode == _CLOSE_SESSION and write.session not in self._state.sessions:
            del self._connections[write.session]  # no transaction will say that it has ended
        header = TxnHeader(
            write.session, write.cxid, self._server_id, self._incarnation, write.number, 0
        )
        self._upstream.submit(header, write.opcode, write.body, write.identities)

    def _open_local_session(self, reader: int, write: forwarding.ForwardedWrite) -> bool:
        """Open a session without a transaction, if that is possible."""
        assert isinstance(write.body, OpenSession)
        timeout_ms = write.body.timeout_ms
        proxy_link = self._proxy_link
        self._probes.on_client_connected(timeout_ms)
        proxy_link.session = write.session
        password = self._upstream.open_local_session(proxy_link, timeout_ms)
        if password is None:
            return False
        opened = NUMBER.pack(write.number) + NUMBER.pack(timeout_ms) + password
        self._out.append((reader, pack(Kind.OPENED, opened)))
        return True

    def _revalidate_session(self, message: forwarding.Revalidate) -> None:
        """As in `Handshakes`, the old connection ends before the leader is asked."""
        session = message.session
        proxy_link = self._proxy_link
        stored = self._state.sessions.get(session)
        if stored is not None and compare_digest(stored.password, message.password):
            self.close_active(session)
        proxy_link.id = message.link
        proxy_link.password = message.password
        self._upstream.revalidate_session(proxy_link, session)

    def session_closed(self, session: int) -> None:
        self._connections.pop(session, None)
