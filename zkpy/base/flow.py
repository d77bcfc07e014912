"""How many bytes a member may have in flight on a link.

Pings and probes wait behind all bytes that were sent before them, and a member whose probes are
late stops answering its clients.  So the bytes in flight are limited to what the link has lately
carried in `QUEUE_MS`.  If the link can carry more, that limit grows with each round trip.

A learner's ACK also waits for its disk, and a slow disk must not count as a slow link.  So a leader
whose link seems full sends a ping, whose answer shows that the frames before it are delivered.
"""

from collections import deque
from typing import Final

QUEUE_MS: Final = 600
"""Twice the round trip between far continents, and a quarter of the time for which a probe covers a
session of 10 s."""
START_BYTES: Final = 256 * 1024
"""The limit of a link that has been idle."""


class Flow:
    """The messages in flight in one direction.  Each has a position, such as a zxid, by which it is
    acknowledged.  Positions never decrease."""

    def __init__(self, bytes_max: int) -> None:
        self.inflight_bytes = 0
        self._bytes_max = bytes_max
        self._messages: deque[tuple[int, int]] = deque()
        """(position, size), the oldest first."""
        self._delivered: deque[tuple[int, int]] = deque()
        """Messages that have left the link, and wait for the receiver's disk."""
        self._delivered_bytes = 0
        self._carried_bytes = 0
        """A moving average of the bytes that arrive within `QUEUE_MS`."""
        self._averaged_at = 0

    @property
    def limit(self) -> int:
        return min(START_BYTES + self._carried_bytes, self._bytes_max - self._delivered_bytes)

    @property
    def receiver_room(self) -> int:
        """How many more bytes the receiver may have to hold in memory."""
        return self._bytes_max - self._delivered_bytes - self.inflight_bytes

    @property
    def is_full(self) -> bool:
        return self.inflight_bytes >= self.limit

    def admits(self, size: int) -> bool:
        """Whether a message may be sent.  Small messages may follow one that fills the link alone,
        or they would lose a round trip."""
        if not self.is_full:
            return True
        if self.receiver_room <= 0:
            return False
        behind_oldest = self.inflight_bytes - self._messages[0][1]
        return behind_oldest + size < self.limit

    def add(self, position: int, size: int, now: int) -> None:
        """A message has been sent.  What the link carried before a pause no longer counts."""
        self._messages.append((position, size))
        self.inflight_bytes += size
        left_ms = max(0, self._averaged_at + QUEUE_MS - now)
        self._carried_bytes = self._carried_bytes * left_ms // QUEUE_MS
        self._averaged_at = now

    def record_delivery(self, position: int, now: int) -> None:
        """The messages up to that position have arrived, and will be acknowledged later."""
        for sent, size in self._messages:
            if sent <= position:
                self._delivered.append((sent, size))
                self._delivered_bytes += size
        self._free_link(position, now)

    def acknowledge(self, position: int, now: int) -> None:
        """The receiver is done with the messages up to that position."""
        while self._delivered and self._delivered[0][0] <= position:
            self._delivered_bytes -= self._delivered.popleft()[1]
        self._free_link(position, now)

    def _free_link(self, position: int, now: int) -> None:
        arrived = 0
        while self._messages and self._messages[0][0] <= position:
            arrived += self._messages.popleft()[1]
        self.inflight_bytes -= arrived
        span_ms = QUEUE_MS + now - self._averaged_at
        carried = (self._carried_bytes + arrived) * QUEUE_MS // span_ms
        self._carried_bytes = min(carried, self._bytes_max)
        self._averaged_at = now
