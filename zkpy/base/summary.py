"""Statistics of many values: count, sum, minimum, maximum and, where asked for, percentiles.

The code that owns a summary chooses the unit of its values and documents it.
"""

from dataclasses import dataclass, field
from typing import Final

SAMPLES_KEPT: Final = 4096
"""How many values percentiles are computed from, as in ZooKeeper."""


@dataclass(eq=False, init=False, slots=True)
class Summary:
    count: int
    total: int
    least: int
    greatest: int
    last: int

    # Written out because each connection makes one: see compiled-core.md.
    def __init__(
        self, count: int = 0, total: int = 0, least: int = 0, greatest: int = 0, last: int = 0
    ) -> None:
        self.count = count
        self.total = total
        self.least = least
        self.greatest = greatest
        self.last = last

    def add(self, value: int) -> None:
        if value > self.greatest:
            self.greatest = value
        if value < self.least or not self.count:
            self.least = value
        self.last = value
        self.count += 1
        self.total += value

    def merge(self, other: "Summary") -> None:
        """Add the values of another summary."""
        if other.count:
            self.least = min(self.least, other.least) if self.count else other.least
            self.greatest = max(self.greatest, other.greatest)
            self.count += other.count
            self.total += other.total

    def reset(self) -> None:
        self.count = self.total = self.least = self.greatest = self.last = 0

    def average(self, unit: int = 1) -> float:
        """The average divided by `unit`, to four places, as ZooKeeper prints it."""
        return round(self.total / unit / self.count, 4) if self.count else 0.0


@dataclass(eq=False, slots=True)
class Samples:
    """A summary with percentiles.

    Percentiles cover the last `SAMPLES_KEPT` to twice as many values; ZooKeeper samples all values
    since the start.  Adding a value only appends it: the statistics are computed when the list is
    full, or when they are read.
    """

    _folded: Summary = field(default_factory=Summary)
    """The summary of all values that are not in the present list."""
    _fresh: list[int] = field(default_factory=list)
    _before: list[int] = field(default_factory=list)
    """The last full list of values."""

    def add(self, value: int) -> None:
        self._fresh.append(value)
        if len(self._fresh) >= SAMPLES_KEPT:
            self._folded.merge(summarise(self._fresh))
            self._before, self._fresh = self._fresh, []

    def reset(self) -> None:
        self._folded.reset()
        self._fresh, self._before = [], []

    def summary(self) -> Summary:
        """The summary of all values since the start, or since the last `reset`."""
        total = summarise(self._fresh)
        total.merge(self._folded)
        return total

    def pick(self, count: int) -> list[int]:
        """Up to `count` of the kept values, evenly spread."""
        kept = self._before + self._fresh
        return kept[:: -(-len(kept) // count) or 1]

    def absorb(self, summary: Summary, values: list[int]) -> None:
        """Add the summary of other values.  `values` is a sample of them, for the percentiles."""
        self._folded.merge(summary)
        self._before = (self._before + values)[-2 * SAMPLES_KEPT :]

    def percentiles(self, per_mille: tuple[int, ...]) -> list[int]:
        """The percentiles, given in thousandths, of the values kept; 0 if there are none."""
        kept = sorted(self._before + self._fresh)
        ranks = [-(-len(kept) * each // 1000) for each in per_mille]
        return [kept[max(rank, 1) - 1] if kept else 0 for rank in ranks]


def summarise(values: list[int]) -> Summary:
    if not values:
        return Summary()
    return Summary(len(values), sum(values), min(values), max(values), values[-1])
