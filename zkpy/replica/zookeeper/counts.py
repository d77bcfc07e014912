"""Counters of a member's clients and sessions, for monitoring.

No behaviour depends on them.
"""

from dataclasses import dataclass, field
from typing import Final

from zkpy.base.counters import reset_counters
from zkpy.base.summary import Summary


@dataclass(eq=False, slots=True)
class ServingCounts:
    connection_requests: int = 0
    """Handshakes that passed the throttle, whatever their result."""
    connections_throttled: int = 0
    """Handshakes refused by the throttle."""
    token_deficit: Summary = field(default_factory=Summary)
    """Tokens missing from a full bucket at each handshake; 0 without a limit."""
    connections_resumed: int = 0
    """Handshakes of clients that resumed a session."""
    connections_without_service: int = 0
    """Handshakes refused because this server served no clients, or reads only."""
    handshakes_expired: int = 0
    """Connections closed because there was no handshake in time."""
    auths_failed: int = 0
    """Auth packets and SASL exchanges that were refused."""
    sessions_expired: int = 0
    """Sessions that this member expired: as the leader, and its local sessions."""
    claims: int = 0
    """As the leader: sessions that clients resumed on other members."""
    ops_throttled: int = 0
    """Requests of this server's clients that were refused because the disk was nearly full."""
    digest_mismatches: int = 0
    quota_refusals: dict[str, int] = field(default_factory=dict)
    """As the leader: first element of a path -> writes there that a quota refused."""
    errors: dict[int, int] = field(default_factory=dict)
    """Error code -> how many replies had it."""
    watch_bytes: int = 0
    """Bytes of watch events, counted as in `ResponseSizes`."""

    def reset(self) -> None:
        reset_counters(self)


FRAME_HEAD: Final = 4
"""Bytes of the size field before a frame."""


@dataclass(eq=False, slots=True)
class ResponseSizes:
    """Bytes of replies and events, without their size fields and without handshakes."""

    total: int = 0
    last: int = -1
    """-1 before the first."""
    least: int = -1
    greatest: int = -1

    def add(self, frames: list[bytes], first: int) -> None:
        """Count what is written to one connection in one pass, from the element `first` on."""
        size = self.last
        total = self.total
        least = self.least
        greatest = self.greatest
        for at in range(first, len(frames)):
            size = len(frames[at]) - FRAME_HEAD
            total += size
            if size > greatest:
                greatest = size
            if size < least or least < 0:
                least = size
        self.last = size
        self.total = total
        self.least = least
        self.greatest = greatest

    def add_one(self, size: int) -> None:
        """Count one frame by its size."""
        self.total += size
        self.last = size
        self.greatest = max(self.greatest, size)
        if self.least < 0 or size < self.least:
            self.least = size

    def reset(self) -> None:
        self.total = 0
        self.last = self.least = self.greatest = -1
