"""`Window`: how much a client may have in flight, so that its heartbeat is not late (pure).

A server answers in order, so a heartbeat waits for all requests before it.  By the rules of
`trust.py`, three heartbeats in a row may take 0.45 T together.  The window therefore bounds the
bytes in flight, in proportion to the session's timeout T.

The size of a read is known only from its answer.  So a read counts as much as the largest of the
recent answers, and a burst of reads begins with two.  Each answer then admits one more, up to the
number that keeps the connection busy.  Large answers that follow a long run of small ones can still
exceed the bound, once.
"""

import math
from typing import Final

import attrs

MOST_IN_FLIGHT: Final = 100
"""The number of requests that may lack their answer."""
BYTES_PER_S: Final = 10_000
"""The bytes in flight for each second of the timeout.  They take 0.08 T at 1 Mbit/s."""
FIRST_READS: Final = 2
NEAR_READS: Final = 16
"""The reads in flight that keep a connection without any delay busy."""
READ_S: Final = 0.0001
"""The time that a client needs for a small read.  A longer round trip needs more reads in
flight."""
MEMORY: Final = 7 / 8
"""The part of a large answer's size that still counts after one more answer."""


@attrs.define
class Window:
    """The requests in flight on one connection.  Only the connection's thread uses it."""

    _sent: dict[int, tuple[int, bool, float]] = attrs.field(factory=dict)
    """By its xid, a request's size, whether it is a read, and when it was sent."""
    _bytes: int = 0
    _reads: int = 0
    _most_reads: int = FIRST_READS
    _answer_size: float = 0
    _round_trip: float = math.inf
    """The shortest so far."""

    def has_room(self, timeout: float, *, is_read: bool) -> bool:
        """Whether another request may be sent.  An empty window has room for any request."""
        if len(self._sent) >= MOST_IN_FLIGHT or (is_read and self._reads >= self._most_reads):
            return False
        return self._bytes + self._reads * self._answer_size < BYTES_PER_S * timeout

    def send(self, now: float, xid: int, size: int, *, is_read: bool) -> None:
        self._sent[xid] = size, is_read, now
        self._bytes += size
        self._reads += is_read

    def answer(self, now: float, xid: int, size: int, *, is_full: bool) -> None:
        """`is_full` says that requests are waiting for room."""
        if xid not in self._sent:
            return  # It was sent before the client's first recipe.
        sent_size, is_read, sent = self._sent.pop(xid)
        self._bytes -= sent_size
        self._round_trip = min(self._round_trip, now - sent)
        if is_read:
            self._reads -= 1
            self._answer_size = max(size, MEMORY * self._answer_size)
            busy = NEAR_READS + int(self._round_trip / READ_S)
            used = self._reads + FIRST_READS
            self._most_reads = min(self._most_reads + 1, busy if is_full else used)
