"""Records in the log that a session has moved to another member.

A member that keeps its clients through a change of leader sends their lost writes again.  Losing
schedule without the record: a client writes w1 at A, which is slow to forward it; the client moves
to B and writes w2; the leader dies; A still has the old connection, and sends w1 to the new leader,
which applies it after w2.

The client is let in at the new member only when the record is committed.  So each member finds it
in the history before it serves under a later leader, and at most one member keeps the session.
The revalidations of one session are answered one after the other, so a member learns that it has a
session before it applies a record that takes the session away.

The record is a PROOF entry, whose data earlier releases ignore:

    data   per move >qq session, server
"""

from collections import deque
from struct import Struct
from typing import Final

from zkpy.wire.forwarding import Revalidate

MOVE: Final = Struct(">qq")


class Moves:
    """The revalidations that wait for a record."""

    def __init__(self) -> None:
        self._deferred: dict[int, list[tuple[int, Revalidate]]] = {}
        """Session with a record under way -> its revalidations, each with its member."""
        self.unrecorded: dict[int, int] = {}
        """Session -> its new member, for the moves of this pass."""
        self.proposed: deque[tuple[int, list[int]]] = deque()
        """The zxid of each record under way, and its sessions."""

    def __contains__(self, session: int) -> bool:
        return session in self._deferred

    def begin(self, server: int, request: Revalidate) -> None:
        self._deferred[request.session] = [(server, request)]
        self.unrecorded[request.session] = server

    def defer(self, server: int, request: Revalidate) -> None:
        """Queue a revalidation behind the move of its session that is under way."""
        self._deferred[request.session].append((server, request))

    def encode(self) -> bytes:
        """The record of this pass; `on_proposed` has to follow."""
        return b"".join([MOVE.pack(*move) for move in self.unrecorded.items()])

    def on_proposed(self, zxid: int) -> None:
        self.proposed.append((zxid, list(self.unrecorded)))
        self.unrecorded.clear()

    def take_recorded(self, applied: int) -> list[tuple[int, Revalidate]]:
        """The revalidations that waited for records up to this zxid, in their order."""
        requests: list[tuple[int, Revalidate]] = []
        while self.proposed and self.proposed[0][0] <= applied:
            _, sessions = self.proposed.popleft()
            for session in sessions:
                requests += self._deferred.pop(session)
        return requests

    def on_member_lost(self, lost: int) -> None:
        """The member's next process may use the same numbers for other connections."""
        for requests in self._deferred.values():
            requests[:] = [(server, request) for server, request in requests if server != lost]
