"""The backend of a member without a quorum that still serves reads (`readonlymode.enabled`).

Only clients that accept a read-only server are served.  Nothing is written: no transaction, no
zxid, no log (ZOOKEEPER-3526).  A session opened here ends with its connection.
"""

from hmac import compare_digest
from typing import Final

from zkpy.replica.backend import Backend
from zkpy.replica.zookeeper.connections import Clients
from zkpy.replica.zookeeper.links import ClientLink
from zkpy.state.apply import ReplicatedState
from zkpy.wire.codes import ErrorCode, OpCode
from zkpy.wire.forwarding import EXPIRED, Identities
from zkpy.wire.txn import TxnHeader

_PASSWORD: Final = bytes(16)
"""The password of each session opened here."""


class ReadOnlyBackend(Backend):
    """Serves reads that may be outdated."""

    def __init__(self, state: ReplicatedState, clients: Clients, now: int) -> None:
        super().__init__(now)
        self._state = state
        self._requests = clients.requests
        self._handshakes = clients.handshakes
        self._links = clients.links

    def open_local_session(self, link: ClientLink, timeout_ms: int) -> bytes:
        return _PASSWORD

    def revalidate_session(self, link: ClientLink, session: int) -> None:
        """Let the client of a global session read, if its password is right.

        An unknown session may be too new for this member, and only a leader may declare it expired
        (C11).  So the connection is closed without a reply, and the client asks another server.
        """
        known = self._state.sessions.get(session)
        if known is None and link.password != _PASSWORD:
            self._links.close(link)
        elif known is not None and compare_digest(known.password, link.password):
            self._handshakes.revalidated(link.id, session, known.timeout_ms)
        else:  # The password is wrong, or the session was opened without a quorum.
            self._handshakes.revalidated(link.id, session, EXPIRED)

    def submit(self, header: TxnHeader, opcode: int, body: object, identities: Identities) -> None:
        """Close sessions without a transaction; refuse everything else."""
        if opcode == OpCode.CLOSE_SESSION:
            self._requests.closed(header.number)
        else:
            self._requests.refused(header.number, ErrorCode.NOT_READ_ONLY)

    def sync(self, number: int) -> None:
        self._requests.refused(number, ErrorCode.NOT_READ_ONLY)
