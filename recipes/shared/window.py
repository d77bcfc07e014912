"""`Window`: how much a client may have in flight, so that its heartbeat is not late (pure).

A server answers in order, so a heartbeat waits for all requests before it.  By the rules of
`trust.py`, three heartbeats in a row may take 0.45 T together, where T is the session's timeout.
The window therefore bounds what is in flight.  It begins with bounds that suit 1 Mbit/s.  Each
answer then shows how much the link has carried since its request was sent, in each direction, and
the window allows a few round trips at that rate.

The size of a read is known only from its answer.  So a read counts as much as the largest of the
recent answers, and a burst of reads begins with two, unless the link is fast enough for more of the
largest znodes.  Each answer then admits one more, up to the number that keeps the connection busy.
Large answers that follow a long run of small ones can still exceed the bound, once: up to 16 reads
are then in flight, plus 10 for each millisecond of the round trip, and they must cross the link in
0.3 T.  A heartbeat is also late if the link suddenly falls below a fifth of the measured rate.
"""

import math
from typing import Final, NamedTuple

import attrs

MOST_IN_FLIGHT: Final = 100
"""The number of requests that may lack their answer on any link."""
BYTES_PER_S: Final = 10_000
"""The bytes in flight on any link, for each second of T.  They take 0.08 T at 1 Mbit/s."""
ROUND_TRIPS: Final = 4
"""The round trips that the window may fill at the measured rate.  It grows by at most this factor
in each round trip."""
BACKLOG: Final = 1 / 20
"""The part of T that the window may fill at the measured rate."""
SAMPLE_S: Final = 0.01
"""A measurement counts as at least this long, since even a slow link may pass a burst at once."""
LARGEST_ANSWER: Final = 1 << 20
FIRST_READS: Final = 2
NEAR_READS: Final = 16
"""The reads in flight that keep a connection without any delay busy."""
READ_S: Final = 0.0001
"""The time that a client needs for a small read.  A longer round trip needs more reads in
flight."""
MEMORY: Final = 7 / 8
"""The part of a large answer's size that still counts after one more answer."""


class Traffic(NamedTuple):
    """Answered requests, their bytes, and those of their answers: in all, or in each second."""

    requests: float = 0
    up: float = 0
    down: float = 0

    def rate_since(self, earlier: "Traffic", seconds: float) -> "Traffic":
        return Traffic(
            (self.requests - earlier.requests) / seconds,
            (self.up - earlier.up) / seconds,
            (self.down - earlier.down) / seconds,
        )


@attrs.define
class Window:
    """The requests in flight on one connection.  Only the connection's thread uses it."""

    _sent: dict[int, tuple[int, bool, float, Traffic]] = attrs.field(factory=dict)
    """By its xid, a request's size, whether it is a read, when it was sent, and the total then."""
    _total: Traffic = attrs.field(factory=Traffic)
    _rate: Traffic = attrs.field(factory=Traffic)
    """Measured by the last answer.  The link can carry at least as much."""
    _bytes: int = 0
    _reads: int = 0
    _most_reads: int = FIRST_READS
    _answer_size: float = 0
    _round_trip: float = math.inf
    """The shortest so far."""

    def has_room(self, timeout: float, *, is_read: bool) -> bool:
        """Whether another request may be sent.  An empty window has room for any request."""
        if not self._sent:
            return True
        rate, backlog = self._rate, BACKLOG * timeout
        if is_read and self._reads >= max(self._most_reads, rate.down * backlog // LARGEST_ANSWER):
            return False
        seconds = min(ROUND_TRIPS * self._round_trip, backlog)
        if len(self._sent) >= max(MOST_IN_FLIGHT, rate.requests * seconds):
            return False
        most_up = max(BYTES_PER_S * timeout, rate.up * seconds)
        most_down = max(BYTES_PER_S * timeout, rate.down * seconds)
        return self._bytes / most_up + self._reads * self._answer_size / most_down < 1

    def send(self, now: float, xid: int, size: int, *, is_read: bool) -> None:
        self._sent[xid] = size, is_read, now, self._total
        self._bytes += size
        if is_read:
            self._reads += 1

    def answer(self, now: float, xid: int, size: int, *, is_full: bool) -> None:
        """`is_full` says that requests are waiting for room."""
        if xid not in self._sent:
            return  # It was sent before the client's first recipe.
        sent_size, is_read, sent, total_then = self._sent.pop(xid)
        self._bytes -= sent_size
        self._round_trip = min(self._round_trip, now - sent)
        total = self._total
        self._total = Traffic(total.requests + 1, total.up + sent_size, total.down + size)
        self._rate = self._total.rate_since(total_then, max(now - sent, SAMPLE_S))
        if is_read:
            self._reads -= 1
            self._answer_size = max(size, MEMORY * self._answer_size)
            busy = NEAR_READS + int(self._round_trip / READ_S)
            used = self._reads + FIRST_READS
            self._most_reads = min(self._most_reads + 1, busy if is_full else used)
