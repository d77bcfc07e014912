"""A member answers its clients only while it knows that their sessions live.

`failoverTimeout` and `syncLimit` may be longer than a session.  A member that is cut off would then
answer the pings of a lock's holder while the others let its session expire.  So the member sends a
sync now and then, as a *probe*.  The answer proves that its leader still led when the probe was
sent, and has heard this member since.  No session of the member expires within its timeout after
that time: a later leader begins each timeout anew, and this one waits for a member that has fallen
silent (`zkpy.replica.leader.expiry`).

The member withholds a client's output when the last answered probe is older than a quarter of that
client's timeout, and `keeping` disconnects the client after another third.  So a session that is
too short for the network does no harm to the others.
"""

from typing import Final

TRUST_SHARE: Final = 4
PROBES: Final = 4
"""Probes within the time for which one is trusted."""
NEVER: Final = 1 << 60


class Contact:
    """When this member last had contact with a majority, and when it asks again."""

    def __init__(self) -> None:
        self.shortest_ms = NEVER
        """The shortest timeout of the sessions that are connected here, or were a moment ago."""
        self.probe_at = NEVER
        self.confirmed = -NEVER
        """When the last answered probe was sent."""

    def note(self, timeout_ms: int) -> None:
        """A client has connected."""
        if timeout_ms < self.shortest_ms:
            self.shortest_ms, self.probe_at = timeout_ms, 0

    def review(self, shortest_ms: int) -> None:
        """Take the shortest timeout of the clients that are left, or `NEVER`."""
        self.shortest_ms = shortest_ms
        if shortest_ms == NEVER:
            self.probe_at = NEVER

    def hurry(self) -> None:
        """The probes under way are lost."""
        if self.shortest_ms != NEVER:
            self.probe_at = 0

    @property
    def interval_ms(self) -> int:
        """The time between two probes."""
        return max(1, self.shortest_ms // (TRUST_SHARE * PROBES))

    def probe(self, now: int) -> int:
        """The number of a new probe.  It is negative, unlike that of a client's sync, and it holds
        the time, so that several probes may be under way."""
        self.probe_at = now + self.interval_ms
        return ~now

    def confirm(self, number: int) -> None:
        self.confirmed = max(self.confirmed, ~number)

    def deadline(self, now: int) -> int | None:
        """When the next pass is due."""
        due = self.probe_at if self.lost_at <= now else min(self.probe_at, self.lost_at)
        return None if due == NEVER else due

    @property
    def lost_at(self) -> int:
        """From this time on, the client with the shortest session may not be answered."""
        return NEVER if self.shortest_ms == NEVER else self.lost_for(self.shortest_ms)

    def lost_for(self, timeout_ms: int) -> int:
        """From this time on, a client with that session timeout may not be answered."""
        return self.confirmed + timeout_ms // TRUST_SHARE + 1

    def least_timeout_ms(self, now: int) -> int:
        """The shortest session whose client may be answered now."""
        return (now - self.confirmed) * TRUST_SHARE
