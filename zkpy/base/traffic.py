"""Counts of the requests at the port of one protocol: how many, with which result, and how long.

No behaviour depends on the counts.  A result is a status of gRPC or of HTTP.
"""

from typing import Any, Final

BOUNDS_US: Final[tuple[int, ...]] = tuple(
    [1000 * ms for ms in [1, 2, 5, 10, 25, 50, 100, 250, 500, 1000, 2500, 5000, 10_000]]
)
"""The upper bounds of the buckets for durations.  From 5 ms on, they are those of etcd."""
NOT_TIMED: Final = -1
"""The duration of a request that waits on purpose, such as a watch or a blocking query."""


class Durations:
    """A histogram of durations in microseconds.  The last bucket has no upper bound."""

    __slots__ = ("buckets", "total_us")

    def __init__(self) -> None:
        self.buckets = [0] * (len(BOUNDS_US) + 1)
        self.total_us = 0

    def add(self, took_us: int) -> None:
        at = 0
        while at < len(BOUNDS_US) and took_us > BOUNDS_US[at]:
            at += 1
        self.buckets[at] += 1
        self.total_us += took_us

    @property
    def count(self) -> int:
        return sum(self.buckets)

    def merge(self, buckets: list[int], total_us: int) -> None:
        self.buckets = [ours + theirs for ours, theirs in zip(self.buckets, buckets, strict=True)]
        self.total_us += total_us

    def reset(self) -> None:
        self.buckets = [0] * len(self.buckets)
        self.total_us = 0


class MethodCounts:
    """The requests of one method or route."""

    __slots__ = ("durations", "results", "started")

    def __init__(self) -> None:
        self.started = 0
        self.results: dict[int, int] = {}
        """Status -> how many requests have ended with it."""
        self.durations = Durations()

    def end(self, status: int, took_us: int) -> None:
        self.results[status] = self.results.get(status, 0) + 1
        if took_us != NOT_TIMED:
            self.durations.add(took_us)


Report = dict[str, Any]
"""The bytes, and for each method its name, the started requests, the results, the buckets and their
sum.  A report travels as JSON, which has no tuples."""


class Traffic:
    """The requests at one port.  The server names the methods, so their number is bounded."""

    __slots__ = ("bytes_received", "bytes_sent", "methods")

    def __init__(self) -> None:
        self.methods: dict[str, MethodCounts] = {}
        self.bytes_received = 0
        self.bytes_sent = 0

    def begin(self, method: str) -> MethodCounts:
        """Count the start of a request.  The caller reports its end to the result."""
        counts = self._find(method)
        counts.started += 1
        return counts

    def _find(self, method: str) -> MethodCounts:
        counts = self.methods.get(method)
        if counts is None:
            counts = self.methods[method] = MethodCounts()
        return counts

    def take(self) -> Report:
        """The counts since the last call, which a reader sends to its server."""
        methods: list[list[Any]] = []
        for name, each in self.methods.items():
            times = each.durations
            methods.append(
                [name, each.started, [*each.results.items()], times.buckets, times.total_us]
            )
            each.started, each.results = 0, {}
            times.reset()
        report: Report = {
            "methods": methods,
            "received": self.bytes_received,
            "sent": self.bytes_sent,
        }
        self.bytes_received = 0
        self.bytes_sent = 0
        return report

    def merge(self, report: Report) -> None:
        self.bytes_received += report["received"]
        self.bytes_sent += report["sent"]
        methods: list[list[Any]] = report["methods"]
        for name, started, results, buckets, total_us in methods:
            counts = self._find(name)
            counts.started += started
            for status, count in results:
                counts.results[status] = counts.results.get(status, 0) + count
            counts.durations.merge(buckets, total_us)
