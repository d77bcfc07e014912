"""Whether a client may get a reply now.  All output for ZooKeeper's clients passes this gate.

A client that gets replies believes that its session lives, and that it still holds its locks.  So a
member withholds them unless it knows that too.  T is the client's session timeout.

    state       the member                                       replies go to
    OPEN        has a recent answer to a probe, or needs none    all clients
    OVERDUE     has only the answer to an older probe            clients whose T/4 is longer (C15)
    PAUSED      doubts its leader or its quorum                  no client (C13)
    SUSPENDED   has lost its leader, and waits for the next      no client (`failover`)

The answer to a probe proves that no session of this member expires within T after the probe was
sent: the probe has renewed the member's `leases`, and a later leader begins each timeout anew.  The
last reply leaves at T/4, and a client gives up a connection that is silent for 2T/3.  So it has
given up at 11T/12, whatever `failoverTimeout` and `syncLimit` are.  If the member releases the
lease, the timeout runs from the client's last message, which is at most T/3 before the last reply.

A client that has waited for T/3 is disconnected, which leaves it time to try another member.  The
shorter limit `suspend_ms` counts only from the loss of the leader: after an outage of four seconds,
TCP may be silent for three more.
"""

from enum import Enum
from typing import Final

from zkpy.replica.zookeeper.links import ClientLink, LinkTable, Output

PATIENCE_SHARE: Final = 3
"""A client is disconnected when it has waited for its session timeout divided by this."""
SWEEP_MS: Final = 100
"""The longest time between two searches for clients that have waited long enough."""
CLOSED_AT_ONCE: Final = 1000


class State(Enum):
    OPEN = "open"
    OVERDUE = "overdue"
    PAUSED = "paused"
    SUSPENDED = "suspended"


class ReplyGate:
    """The gate of one process."""

    def __init__(self, links: LinkTable, suspend_ms: int) -> None:
        """No client waits longer than `suspend_ms` for a new leader."""
        self._links = links
        self._probes = links.probes
        self._suspend_ms = suspend_ms
        self._state = State.OPEN
        """The state in the last pass of this role."""
        self.is_suspended = False
        self._suspended_since: int | None = None
        self._shut_since: int | None = None
        self._overdue_since: int | None = None
        """Since when the probe is overdue for the shortest session, in any state."""
        self.sweep_at = 0

    @property
    def is_shut(self) -> bool:
        """Whether no client gets output."""
        return self._state is State.PAUSED or self._state is State.SUSPENDED

    @property
    def withholds(self) -> bool:
        """Whether any client may be waiting for output that is withheld."""
        return self._shut_since is not None or self._overdue_since is not None

    # --- each pass

    def take_output(self, now: int, *, is_paused: bool, needs_probes: bool) -> Output:
        """The output that may leave now; call this once in a pass."""
        least_timeout_ms = 0
        if needs_probes and self._probes is not None and now >= self._probes.overdue_at:
            least_timeout_ms = self._probes.least_timeout_ms(now)
        is_overdue = least_timeout_ms > 0

        if self.is_suspended:
            self._state = State.SUSPENDED
        elif is_paused:
            self._state = State.PAUSED
        elif is_overdue:
            self._state = State.OVERDUE
        else:
            self._state = State.OPEN
        self._time_waits(now, is_overdue=is_overdue)

        if self.is_shut:
            return [], [], self._links.take_closes()
        if is_overdue or self._links.withheld:
            self._links.withhold_below(least_timeout_ms)
        return self._links.take_output()

    def _time_waits(self, now: int, *, is_overdue: bool) -> None:
        if self._state is not State.OPEN and not self.withholds:
            self.sweep_at = now + self._sweep_ms
        if not self.is_shut:
            self._shut_since = None
        elif self._shut_since is None and self._probes is not None:
            self._shut_since = now  # The clients of a standalone server have no other to try.
        if self.is_suspended and self._suspended_since is None:
            self._suspended_since = now
        if not is_overdue:
            self._overdue_since = None
        elif self._overdue_since is None:
            self._overdue_since = now

    # --- changes of role

    def suspend(self) -> None:
        self.is_suspended = True

    def resume(self) -> None:
        """A new role begins.  Its first pass decides on the withheld output."""
        self.is_suspended = False
        self._suspended_since = None
        self._state = State.OPEN

    def on_all_closed(self, now: int, *, is_new_role: bool) -> None:
        """All connections are about to be closed.  The gate must not open for their old output."""
        is_overdue = self._overdue_since is not None
        if self._probes is not None and now >= self._probes.overdue_at:
            is_overdue = True  # The process may have stood still since the last pass.
        if is_overdue or (is_new_role and self.is_shut):
            self._links.discard_output()
        self._shut_since = None
        self._overdue_since = None
        if is_new_role:
            self.resume()

    def has_suspended_too_long(self, sync_ms: int, now: int) -> bool:
        """Whether the clients have waited for a leader as long as any may.  A pause before the loss
        of the leader extends their wait to syncLimit at most."""
        if self._suspended_since is None or self._shut_since is None:
            return False
        if now - self._suspended_since >= self._suspend_ms:
            return True
        return now - self._shut_since >= max(self._suspend_ms, sync_ms)

    # --- clients that have waited long enough

    def handle_timer(self, now: int) -> None:
        if not self.withholds or now < self.sweep_at:
            return
        links = self._links
        late = [link for link in links.by_session.values() if self._has_waited_enough(link, now)]
        for link in links.list_with_output():
            if link.closed and self._is_too_late(link, now + self._sweep_ms):
                late.append(link)
        links.abandon(late[:CLOSED_AT_ONCE])
        if len(late) > CLOSED_AT_ONCE:
            self.sweep_at = now
        else:
            self.sweep_at = now + self._sweep_ms

    @property
    def _sweep_ms(self) -> int:
        if self._probes is None:
            return SWEEP_MS
        return min(SWEEP_MS, self._probes.interval_ms)

    def _is_too_late(self, closed: ClientLink, next_sweep_at: int) -> bool:
        """The lease of a closed connection is released, so no probe renews it."""
        if not closed.timeout_ms or closed.is_own:
            return False
        return next_sweep_at - closed.heard_ms >= closed.timeout_ms // PATIENCE_SHARE

    def _has_waited_enough(self, link: ClientLink, now: int) -> bool:
        patience_ms = link.timeout_ms // PATIENCE_SHARE
        if self._shut_since is not None:
            waited_ms = now - self._shut_since
            if waited_ms >= patience_ms:
                return True
            if link.is_own and 0 < self._suspend_ms <= waited_ms:
                return True  # A request over HTTP waits for this connection.
        if self._overdue_since is None or self._probes is None or link.is_own:
            return False
        # The last probe is also old after a standstill, or a time without clients.  So the wait
        # begins no earlier than the member has noticed that.
        since = max(self._overdue_since, self._probes.overdue_for(link.timeout_ms))
        return now - since >= patience_ms
