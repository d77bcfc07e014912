"""How a member learns that its leader still leads, and has heard it.

While a member has clients, it sends a sync now and then, as a *probe*.  The leader probes itself in
the same way.  The answer proves that the leader had a majority after the probe was sent.
`reply_gate` relies on that for a quarter of each client's session timeout.
"""

from typing import Final

from zkpy.wire import request_numbers

TRUST_SHARE: Final = 4
"""An answered probe is valid for the session timeout divided by this."""
PROBES: Final = 4
"""The probes that are sent within the time for which one is valid."""
NEVER: Final = 1 << 60


class Probes:
    def __init__(self) -> None:
        self.shortest_timeout_ms = NEVER
        """The shortest timeout of the sessions that are connected here, or were a moment ago."""
        self.next_at = NEVER
        self.confirmed_ms = -NEVER
        """When the last answered probe was sent."""

    def on_client_connected(self, timeout_ms: int) -> None:
        if timeout_ms < self.shortest_timeout_ms:
            self.shortest_timeout_ms = timeout_ms
            self.next_at = 0

    def set_shortest_timeout(self, timeout_ms: int) -> None:
        """Take the shortest timeout of the clients that are left, or `NEVER`."""
        self.shortest_timeout_ms = timeout_ms
        if timeout_ms == NEVER:
            self.next_at = NEVER

    def on_new_role(self) -> None:
        """The probes under way are lost."""
        if self.shortest_timeout_ms != NEVER:
            self.next_at = 0

    @property
    def interval_ms(self) -> int:
        """The time between two probes."""
        return max(1, self.shortest_timeout_ms // (TRUST_SHARE * PROBES))

    def begin(self, now: int) -> int:
        """The number of a new probe.  It holds the time, so several probes may be under way."""
        self.next_at = now + self.interval_ms
        return request_numbers.for_probe(now)

    def on_answer(self, number: int) -> None:
        self.confirmed_ms = max(self.confirmed_ms, request_numbers.time_of_probe(number))

    def deadline(self, now: int) -> int | None:
        """When the next pass is due."""
        due = self.next_at
        if self.overdue_at > now:
            due = min(due, self.overdue_at)
        if due == NEVER:
            return None
        return due

    @property
    def overdue_at(self) -> int:
        """From this time on, the client with the shortest session may not be answered."""
        if self.shortest_timeout_ms == NEVER:
            return NEVER
        return self.overdue_for(self.shortest_timeout_ms)

    def overdue_for(self, timeout_ms: int) -> int:
        """From this time on, a client with that session timeout may not be answered."""
        return self.confirmed_ms + timeout_ms // TRUST_SHARE + 1

    def least_timeout_ms(self, now: int) -> int:
        """The shortest session whose client may be answered now."""
        return (now - self.confirmed_ms) * TRUST_SHARE
