"""Records in the log that a session has moved to another server.

A member that keeps its clients through a change of leader sends their lost writes again.  Losing
schedule without the record: a client writes w1 at A, which is slow to forward it; the client moves
to B and writes w2; the leader dies; A still has the old connection, and sends w1 to the new leader,
which applies it after w2.

The client is let in at the new server only when the record is committed.  So each member finds it
in the history before it serves under a later leader, and at most one member keeps the session.
Claims of one session are answered one after the other, so a server learns that it has a session
before it applies a record that takes the session away.

The record is a PROOF entry, whose data earlier releases ignore:

    data   per move >qq session, server
"""

from collections import deque
from struct import Struct
from typing import Final

from zkpy.wire.forwarding import Claim

MOVE: Final = Struct(">qq")


class Moves:
    """The claims that wait for a record."""

    def __init__(self) -> None:
        self._waiting: dict[int, list[tuple[int, Claim]]] = {}
        """Session with a record under way -> its claims, each with its server."""
        self.unrecorded: dict[int, int] = {}
        """Session -> its new server, for the moves of this pass."""
        self.proposed: deque[tuple[int, list[int]]] = deque()
        """The zxid of each record under way, and its sessions."""

    def __contains__(self, session: int) -> bool:
        return session in self._waiting

    def begin(self, server: int, claim: Claim) -> None:
        self._waiting[claim.session] = [(server, claim)]
        self.unrecorded[claim.session] = server

    def wait(self, server: int, claim: Claim) -> None:
        """Queue a claim behind the move of its session that is under way."""
        self._waiting[claim.session].append((server, claim))

    def encode(self) -> bytes:
        """The record of this pass; `note_proposed` has to follow."""
        return b"".join([MOVE.pack(*move) for move in self.unrecorded.items()])

    def note_proposed(self, zxid: int) -> None:
        self.proposed.append((zxid, list(self.unrecorded)))
        self.unrecorded.clear()

    def take_recorded(self, applied: int) -> list[tuple[int, Claim]]:
        """The claims that waited for records up to this zxid, to be judged again in this order."""
        claims: list[tuple[int, Claim]] = []
        while self.proposed and self.proposed[0][0] <= applied:
            for session in self.proposed.popleft()[1]:
                claims += self._waiting.pop(session)
        return claims

    def gone(self, server: int) -> None:
        """The next process on that server may use the same numbers for other connections."""
        for claims in self._waiting.values():
            claims[:] = [each for each in claims if each[0] != server]
