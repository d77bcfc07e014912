"""Local sessions: known to this server alone (`localSessionsEnabled`).

A global session costs the ensemble two transactions, and its leader work for each ping.  A local
one costs neither: this server opens, expires and closes it, and it ends with this process.  Its
client cannot resume it on another server, and it cannot own ephemeral znodes.

`LocalSessions` stands between the clients and the backend.  It opens, resumes and closes local
sessions itself, and passes everything else on.  Their writes go to the leader with a negative
forward number.  That is this server's guarantee that the session exists, which the leader cannot
check.  The leader refuses a create of an ephemeral (EPHEMERAL_ON_LOCAL_SESSION), unless the session
becomes a global one first (`localSessionsUpgradingEnabled`).

An upgrade is one step: the session leaves the table here, and a createSession with its password
goes to the leader ahead of the write that needs it.  From then on only the leader decides whether
the session exists.  So it is never both local and global, and the end of a global session deletes
its ephemerals (ZOOKEEPER-2725, 3471).  Until this server knows the outcome, a member without a
quorum lets the client resume the session for reads, because it may still exist.
"""

import random
from dataclasses import dataclass, field
from hmac import compare_digest
from typing import Final

from zkpy.base.limits import Limits
from zkpy.replica.backend import Backend, Upstream
from zkpy.replica.leader.prepare import makes_ephemeral
from zkpy.replica.sessions.expiry_queue import ExpiryQueue
from zkpy.replica.zookeeper.handshake import Handshakes
from zkpy.replica.zookeeper.links import ClientLink, LinkTable
from zkpy.replica.zookeeper.requests import Requests
from zkpy.state.apply import ReplicatedState
from zkpy.state.sessions import PASSWORD_BYTES, password_of
from zkpy.state.size import SESSION_BYTES
from zkpy.wire import request_numbers
from zkpy.wire.codes import OpCode
from zkpy.wire.forwarding import EXPIRED, Identities
from zkpy.wire.records import OpenSession
from zkpy.wire.txn import NO_NUMBER, TxnHeader

_CLOSE_SESSION: Final = int(OpCode.CLOSE_SESSION)
MEMORY_PARTS: Final = 8
"""Local sessions may take the clients' memory divided by this."""


@dataclass(frozen=True, slots=True)
class LocalSessionRules:
    upgrading: bool = False
    """`localSessionsUpgradingEnabled`: a session that creates an ephemeral becomes a global one."""
    zookeeper_passwords: bool = False
    """See `leader.prepare.Rules`."""


@dataclass(eq=False, slots=True)
class _Session:
    timeout_ms: int
    password: bytes = field(repr=False)


class LocalSessions(Upstream):
    """The local sessions of this server, and the way to the present backend."""

    def __init__(
        self,
        rules: LocalSessionRules,
        server_id: int,
        limits: Limits,
        rng: random.Random,
        links: LinkTable,
        requests: Requests,
        handshakes: Handshakes,
    ) -> None:
        self._rules = rules
        self._server_id = server_id
        self._rng = rng
        self._links = links
        self._requests = requests
        self._handshakes = handshakes
        self._sessions: dict[int, _Session] = {}
        self._upgraded: dict[int, _Session] = {}
        """Sessions that became global in this role, until they are closed."""
        self._sessions_max = limits.data.client_bytes // MEMORY_PARTS // SESSION_BYTES
        """Further sessions are global ones, which count as stored data.  0: no limit."""
        self._tick_ms = limits.tick_ms
        self._expiry = ExpiryQueue(limits.tick_ms)

    def __len__(self) -> int:
        return len(self._sessions)

    def __contains__(self, session: int) -> bool:
        return session in self._sessions

    def enter(self, backend: Backend, state: ReplicatedState, serving: bool) -> None:
        """Begin a role.  The sessions continue, with their full timeout again, because no client
        could be heard meanwhile; a new leader does the same for global ones (C11)."""
        self._backend = backend
        self._state = state
        self._serving = serving
        if serving:
            # The log in force has their outcome; an upgrade that it lacks was lost with its leader.
            self._upgraded = {}
            self._expiry = ExpiryQueue(self._tick_ms)
            self._expiry.inherit(list(self._sessions), self._timeout_of, backend.now)

    def _timeout_of(self, session: int) -> int | None:
        local = self._sessions.get(session)
        if local is None:
            return None
        return local.timeout_ms

    # --- begin and end

    def open_local_session(self, link: ClientLink, timeout_ms: int) -> bytes | None:
        # Without a quorum, the session ends with this connection.  Sessions of the server's own
        # connections have to be known to all members.
        if not self._serving or link.is_own or 0 < self._sessions_max <= len(self._sessions):
            return self._backend.open_local_session(link, timeout_ms)
        link.is_local = True
        if self._rules.zookeeper_passwords:
            password = password_of(link.session)
        else:
            password = self._rng.randbytes(PASSWORD_BYTES)
        self._sessions[link.session] = _Session(timeout_ms, password)
        self._expiry.track(link.session, timeout_ms, self._server_id, link.heard_ms)
        return password

    def revalidate_session(self, link: ClientLink, session: int) -> None:
        local = self._sessions.get(session)
        link.is_local = local is not None
        if local is None:
            if self._serving or session in self._state.sessions:
                self._backend.revalidate_session(link, session)
                return
            # Any other session is most likely another server's, and all but that one say "expired".
            local = self._upgraded.get(session)
        if local is not None and compare_digest(local.password, link.password):
            self._handshakes.revalidated(link.id, session, local.timeout_ms)
        else:
            self._handshakes.revalidated(link.id, session, EXPIRED)

    def on_connection_closed(self, link: ClientLink) -> None:
        if link.is_local:
            self._expiry.touch(link.session, link.heard_ms)
        else:
            self._backend.on_connection_closed(link)

    def closed(self, session: int) -> None:
        """A global session is closed."""
        self._upgraded.pop(session, None)

    # --- requests

    def submit(self, header: TxnHeader, opcode: int, body: object, identities: Identities) -> None:
        local = self._sessions.get(header.session)
        if local is None:
            pass
        elif opcode == _CLOSE_SESSION:
            self._drop(header.session)
            self._requests.closed(header.number)
            return
        elif self._rules.upgrading and self._serving and makes_ephemeral(opcode, body):
            self._upgrade(header, local)
        else:
            header.number = request_numbers.for_local_session(header.number)
        self._backend.submit(header, opcode, body, identities)

    def _upgrade(self, write: TxnHeader, local: _Session) -> None:
        session = write.session
        self._drop(session)
        self._upgraded[session] = local
        link = self._links.by_session.get(session)
        if link is not None:
            link.is_local = False
        header = TxnHeader(session, 0, write.origin, write.incarnation, NO_NUMBER, 0)
        body = OpenSession(local.timeout_ms, local.password)
        self._backend.on_upgrade(session, local.timeout_ms)
        self._backend.submit(header, OpCode.CREATE_SESSION, body, ())

    def _drop(self, session: int) -> None:
        self._expiry.forget(session)
        del self._sessions[session]

    def sync(self, number: int) -> None:
        self._backend.sync(number)

    # --- time

    def deadline(self) -> int | None:
        if not self._serving:
            return None
        return self._expiry.deadline()

    def deadlines(self) -> dict[int, list[int]]:
        """ms -> sessions that expire then."""
        return self._expiry.by_deadline()

    def handle_timer(self, now: int) -> None:
        if self._serving:
            for session in self._expiry.take_due(now, self._links.last_heard):
                self._expire(session)

    def _expire(self, session: int) -> None:
        self._links.counts.sessions_expired += 1
        self._links.log.info(f"expiring local session {session:#x}")
        link = self._links.by_session.get(session)
        if link is not None:
            self._links.close(link)
        elif self._links.reader_links is not None:
            self._links.reader_links.close(session)
        self._drop(session)

    def on_pause(self, pause_ms: int) -> None:
        """Extend all sessions, because what clients sent meanwhile is still unread."""
        self._expiry.extend(pause_ms, self._links.heard_ms)
