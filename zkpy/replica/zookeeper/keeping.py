"""Keeps clients connected through a change of leader (`failoverKeepsClients`).

A member that loses its leader *holds* its clients: it sends them nothing, and their writes wait.
When it serves again, it has applied the history up to the entry that opens the new epoch.  No entry
of an earlier epoch can be committed behind that one.  So a write that is still outstanding then is
lost for good, and the member sends it again, in the order of its connection (C2, C8).

If the member joins the same leader again, that leader may still commit such a write.  Then the
connections with one are closed.

A client may have left for another member without this one noticing.  Its write must not be sent
again (C12), so the log records each such move (`zkpy.replica.leader.moves`).

A client that gets no answer for a third of its session timeout is disconnected, which leaves it
time to try another server.  That also holds while zab is paused, and while the member's last
`contact` with a majority is too old for the client's session.  The shorter limit `hold_ms` counts
only from the loss of the leader: after an outage of four seconds, TCP may be silent for three more.
"""

from collections.abc import Callable
from enum import IntEnum
from typing import Final

from zkpy.replica.zookeeper.links import ClientLink, LinkTable

PATIENCE_SHARE: Final = 3
SWEEP_MS: Final = 100
"""The longest time between two searches for clients that have waited long enough."""
CLOSED_AT_ONCE: Final = 1000


class Passage(IntEnum):
    """What a change of role means for the connections."""

    CLOSE = 0
    HOLD = 1
    NEW_EPOCH = 2
    """The clients are served again, and no outstanding write is in the history."""
    SAME_EPOCH = 3
    """The clients are served again, and the outcome of writes that were sent is unknown."""


def choose_passage(left: int, opened: int, entered: int | None, may_resume: bool) -> Passage:
    """What becomes of the connections when a member's role changes.

    `left` is the epoch in which they were last served, or 0 if they may not outlast it.  `opened`
    counts the later epochs in the history.  `entered` is the epoch in which the member serves now,
    if it does.  With `may_resume`, the clients are held, and the new role takes them over.

    If a whole epoch lies in between, its leader may have let sessions move without a record."""
    if not left or opened > 1:
        return Passage.CLOSE
    if entered is None:
        return Passage.HOLD
    if not may_resume:
        return Passage.CLOSE
    return Passage.SAME_EPOCH if entered == left else Passage.NEW_EPOCH


class Keeping:
    """How long the clients of one process have had no answer, and which of them may stay."""

    def __init__(self, links: LinkTable, hold_ms: int) -> None:
        """No client waits longer than `hold_ms` for a new leader; with 0, clients are not kept."""
        self._links = links
        self.hold_ms = hold_ms
        self.is_holding = False
        self._held_since: int | None = None
        self.withheld_since: int | None = None
        """Since when no client gets output."""
        self.out_of_contact_since: int | None = None
        """Since when the last contact is too old for the shortest session."""
        self.sweep_at = 0
        self._last_sent = 0
        """The number of the last write that a leader may have got."""
        self.moved: dict[int, None] = {}
        """Sessions with a connection here that the log last gave to another server."""

    def hold(self, last_number: int) -> None:
        if not self.is_holding:
            self.is_holding, self._last_sent = True, last_number

    def end(self) -> None:
        """The connections are closed, or served again."""
        self.is_holding = False
        self._held_since = None
        self.moved.clear()

    @property
    def withholds(self) -> bool:
        """Whether any client may be waiting for output that is withheld."""
        return self.withheld_since is not None or self.out_of_contact_since is not None

    def note_output(self, is_withheld: bool, is_out_of_contact: bool, now: int) -> None:
        """Call this in each pass."""
        if (is_withheld or is_out_of_contact) and not self.withholds:
            self.sweep_at = now + self._sweep_ms
        if not is_withheld:
            self.withheld_since = None
        elif self.withheld_since is None and self._links.contact is not None:
            self.withheld_since = now
        if self.is_holding and self._held_since is None:
            self._held_since = now
        if not is_out_of_contact:
            self.out_of_contact_since = None
        elif self.out_of_contact_since is None:
            self.out_of_contact_since = now

    @property
    def _sweep_ms(self) -> int:
        contact = self._links.contact
        return SWEEP_MS if contact is None else min(SWEEP_MS, contact.interval_ms)

    def is_over(self, sync_ms: int, now: int) -> bool:
        """Whether the clients have been held for as long as any may be.  A pause before the loss of
        the leader extends their wait to syncLimit at most."""
        if self._held_since is None or self.withheld_since is None:
            return False
        if now - self._held_since >= self.hold_ms:
            return True
        return now - self.withheld_since >= max(self.hold_ms, sync_ms)

    def handle_timer(self, now: int) -> None:
        """Disconnect the clients that have waited long enough."""
        if not self.withholds or now < self.sweep_at:
            return
        late = [link for link in self._links.by_session.values() if self._is_late(link, now)]
        late += [  # a slow network may never allow their last output
            link
            for link in self._links.withheld
            if link.closed and now - link.heard_ms >= link.timeout_ms // PATIENCE_SHARE
        ]
        self._links.abandon(late[:CLOSED_AT_ONCE])
        self.sweep_at = now if len(late) > CLOSED_AT_ONCE else now + self._sweep_ms

    def _is_late(self, link: ClientLink, now: int) -> bool:
        patience_ms = link.timeout_ms // PATIENCE_SHARE
        if self.withheld_since is not None:
            waited_ms = now - self.withheld_since
            if waited_ms >= patience_ms:
                return True
            if link.is_own and 0 < self.hold_ms <= waited_ms:  # a request over HTTP waits for it
                return True
        since, contact = self.out_of_contact_since, self._links.contact
        if since is None or contact is None or link.is_own:
            return False
        # The contact is also old after a standstill, or a time without clients.  So the wait begins
        # no earlier than the member has noticed that.
        return now - max(since, contact.lost_for(link.timeout_ms)) >= patience_ms

    def close_unsafe(self, passage: Passage, may_stay: Callable[[int], bool]) -> None:
        """Before the clients are served again.  `may_stay` judges a session."""
        links = self._links
        for session, link in list(links.by_session.items()):
            if not may_stay(session):
                links.close(link)
        if passage is Passage.SAME_EPOCH:
            for link in list(links.by_id.values()):
                if any(each.is_write and each.number <= self._last_sent for each in link.queue):
                    links.close(link)
