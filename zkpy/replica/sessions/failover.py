"""Which connections outlast a change of leader (`failoverKeepsClients`).

A member that loses its leader *suspends* its clients: it sends them nothing, and their writes wait.
When it serves again, it has applied the history up to the entry that opens the new epoch.  No entry
of an earlier epoch can be committed behind that one.  So a write that is still outstanding then is
lost for good, and the member sends it again, in the order of its connection (C2, C8).

If the member joins the same leader again, that leader may still commit such a write.  Then the
connections with one are closed.

A client may have left for another member without this one noticing.  Its write must not be sent
again (C12), so the log records each such move (`moves`).
"""

from enum import IntEnum

from zkpy.replica.sessions.moves import MOVE
from zkpy.replica.zookeeper.links import LinkTable
from zkpy.state.sessions import SessionTable


class Transition(IntEnum):
    """What a change of role means for the connections."""

    CLOSE = 0
    SUSPEND = 1
    NEW_EPOCH = 2
    """The clients are served again, and no outstanding write is in the history."""
    SAME_EPOCH = 3
    """The clients are served again, and the outcome of writes that were sent is unknown."""


def choose_transition(
    old_epoch: int | None, later_epochs: int, new_epoch: int | None, may_resume: bool
) -> Transition:
    """The clients were last served in `old_epoch`, which is None if they may not outlast it.  The
    history has `later_epochs` behind it.  The member now serves in `new_epoch`, if at all.  With
    `may_resume`, the clients are suspended, and the new role takes them over."""
    if old_epoch is None:
        return Transition.CLOSE
    if later_epochs > 1:  # The leader in between may have let sessions move without a record.
        return Transition.CLOSE
    if new_epoch is None:
        return Transition.SUSPEND
    if not may_resume:
        return Transition.CLOSE
    if new_epoch == old_epoch:
        return Transition.SAME_EPOCH
    return Transition.NEW_EPOCH


class MovedSessions:
    """The sessions with a connection here that the log last gave to another member."""

    def __init__(self, server_id: int, links: LinkTable) -> None:
        self._server_id = server_id
        self._links = links
        self._moved: set[int] = set()

    def __contains__(self, session: int) -> bool:
        return session in self._moved

    def apply(self, record: bytes) -> None:
        for session, server in MOVE.iter_unpack(record):
            if server == self._server_id:
                self._moved.discard(session)
            elif self._links.is_connected(session):
                self._moved.add(session)

    def forget(self, session: int) -> None:
        self._moved.discard(session)

    def clear(self) -> None:
        self._moved.clear()


def close_unknown_outcomes(links: LinkTable, last_sent: int) -> None:
    """Close the connections that wait for a write up to that number, which the leader may have."""
    for link in list(links.by_id.values()):
        if any(waiting.is_write and waiting.number <= last_sent for waiting in link.queue):
            links.close(link)


def discard_unleased_output(links: LinkTable, sessions: SessionTable) -> None:
    """A closed connection gets no lease on the new link.  So its last replies must not leave with
    the next probe, or its client could trust a session that is about to expire (C15)."""
    closed = [link for link in links.list_with_output() if link.closed]
    links.abandon([link for link in closed if link.session in sessions])
