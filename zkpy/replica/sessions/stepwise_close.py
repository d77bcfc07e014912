"""Closes a session with many ephemerals in several transactions.

One transaction closes a session and deletes its ephemerals.  With 200,000 of them, each server
would apply it for a second, and answer no client meanwhile.  So the leader first deletes most of
them by transactions of its own in the session's name, one after the other, and closes the session
with the rest.

After the first such step, the session cannot be resumed, since it has lost ephemerals.  All
members know that by the transaction (`SessionTable.ending`), so the next leader goes on.  A client
that tries is answered only at the end: its old ephemerals would be in the way of its new ones.
"""

from itertools import islice
from typing import Final

from zkpy.replica.leader.work_limit import TreeWork
from zkpy.state.apply import ReplicatedState
from zkpy.wire.forwarding import Revalidate
from zkpy.wire.txn import LEADER, NO_NUMBER, TxnHeader

STEP_WORK: Final = 200_000
"""The work at which a step ends before it has its number of ephemerals: 100 MB of data."""
STEP_EVENTS: Final = 500_000
"""The number of events at which a step ends.  The leader does not know the watches at other
members, so it assumes that each session watches each ephemeral."""
PATH_BYTES_A_UNIT: Final = 4
"""A path counts for more than data, because each of its ancestors may have a watch or a quota."""


class StepwiseCloses:
    """The sessions that a leader closes in steps; one at a time has a step under way."""

    def __init__(self, state: ReplicatedState, closing: dict[int, None], at_once: int) -> None:
        """`closing` has the sessions whose closeSession is proposed.  One transaction may delete
        `at_once` ephemerals."""
        self._state = state
        self._closing = closing
        self._at_once = at_once
        self._requests: dict[int, TxnHeader] = {}
        """Session -> the closeSession that ends it."""
        self._deferred: dict[int, list[tuple[int, Revalidate]]] = {}
        """Session -> the revalidations that wait for its end, each with its member."""
        self._step_zxid = 0

    @property
    def under_way(self) -> bool:
        return bool(self._requests or self._state.sessions.ending)

    def __contains__(self, session: int) -> bool:
        has_begun = session in self._requests or session in self._state.sessions.ending
        return has_begun and session not in self._closing

    def needs_steps(self, session: int) -> bool:
        count = len(self._state.lifetimes.ephemerals.get(session, ()))
        if count > self._at_once:
            return True
        return count > 1 and count > len(self.next_ephemerals(session))

    def next_ephemerals(self, session: int) -> list[str]:
        """The oldest ephemerals of a session, as many as one transaction may delete."""
        work = TreeWork(self._state.tree, STEP_WORK)
        oldest: list[str] = []
        events = 0
        for path in islice(self._state.lifetimes.ephemerals.get(session, ()), self._at_once):
            oldest.append(path)
            work.add_delete(path)
            work.add(len(path) // PATH_BYTES_A_UNIT)
            events += len(self._state.sessions)
            if work.is_too_much or events >= STEP_EVENTS:
                break
        return oldest

    def begin(self, header: TxnHeader) -> None:
        self._requests.setdefault(header.session, header)

    def choose_next(self) -> TxnHeader | None:
        """The closeSession whose next step is due; None while a step is under way."""
        for session in self._state.sessions.ending:
            if session not in self._requests and session not in self._closing:
                # An earlier leader has begun this close.
                self.begin(TxnHeader(session, 0, LEADER, 0, NO_NUMBER, 0))
        if self._step_zxid > self._state.zxid:
            return None
        return next(iter(self._requests.values()), None)

    def on_step_proposed(self, zxid: int) -> None:
        self._step_zxid = zxid

    def defer(self, server: int, request: Revalidate) -> None:
        self._deferred.setdefault(request.session, []).append((server, request))

    def on_member_lost(self, lost: int) -> None:
        """The member's next process may use the same numbers for other connections."""
        for requests in self._deferred.values():
            requests[:] = [(server, request) for server, request in requests if server != lost]

    def finish(self, session: int) -> list[tuple[int, Revalidate]]:
        """The session is closed now; returns the revalidations that have waited for that."""
        del self._requests[session]
        return self._deferred.pop(session, [])
