"""The backend of a member without a quorum that still serves reads (`readonlymode.enabled`).

Only clients that accept a read-only server are served.  Nothing is written: no transaction, no
zxid, no log (ZOOKEEPER-3526).  A session opened here ends with its connection.
"""

from hmac import compare_digest
from typing import Final

from zkpy.replica.backend import Backend
from zkpy.replica.zookeeper.links import ClientLink, LinkTable
from zkpy.replica.zookeeper.requests import Requests
from zkpy.state.apply import ReplicatedState
from zkpy.wire.codes import ErrorCode, OpCode
from zkpy.wire.forwarding import Identities
from zkpy.wire.txn import TxnHeader

_PASSWORD: Final = bytes(16)
"""The password of each session opened here."""


class ReadOnlyBackend(Backend):
    """Serves reads that may be outdated."""

    def __init__(
        self, state: ReplicatedState, requests: Requests, links: LinkTable, now: int
    ) -> None:
        super().__init__(now)
        self._state = state
        self._requests = requests
        self._links = links

    def open(self, link: ClientLink, timeout_ms: int) -> bytes:
        return _PASSWORD

    def claim(self, link: ClientLink, session: int) -> int | None:
        """Let the client of a global session read, if its password is right.

        An unknown session may be too new for this member, and only a leader may declare it expired
        (C11).  So the connection is closed without a reply, and the client asks another server.
        """
        held = self._state.sessions.get(session)
        if held is not None:
            return held.timeout_ms if compare_digest(held.password, link.password) else 0
        if link.password == _PASSWORD:  # it was opened without a quorum
            return 0
        self._links.close(link)
        return None

    def submit(self, header: TxnHeader, opcode: int, body: object, identities: Identities) -> None:
        """Close sessions without a transaction; refuse everything else."""
        if opcode == OpCode.CLOSE_SESSION:
            self._requests.closed(header.number)
        else:
            self._requests.refused(header.number, ErrorCode.NOT_READ_ONLY)

    def sync(self, number: int) -> None:
        self._requests.refused(number, ErrorCode.NOT_READ_ONLY)
