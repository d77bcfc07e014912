"""Figures over the last minutes, from counters that the server keeps anyway.

Nothing is measured while no page is open.  Then a chart has a gap, and says since when it knows.
"""

from collections import deque
from typing import Final

import attrs

from zkpy.admin.view import NS_PER_MS, ServerView
from zkpy.base.summary import Samples
from zkpy.base.zxid import counter_of, epoch_of

KEPT_MS: Final = 600_000

Sample = tuple[int, float, float, float, float, float, int]
"""Time, requests/s, changes/s, ms of an average read, write and sync, connections."""


@attrs.define(frozen=True)
class _Counts:
    at_ms: int
    packets: int
    zxid: int
    reads: tuple[int, int]
    """(count, ns)"""
    updates: tuple[int, int]
    syncs: tuple[int, int]


class History:
    """The samples of the last minutes, oldest first."""

    def __init__(self) -> None:
        self.samples: deque[Sample] = deque()
        self._before: _Counts | None = None

    def take(self, view: ServerView) -> Sample | None:
        """Measure what happened since the last call; None for the first."""
        status, metrics = view.status, view.metrics
        now = _Counts(
            view.wall_ms,
            status.packets_received,
            status.zxid,
            _sum(metrics.reads),
            _sum(metrics.updates),
            _sum(metrics.sync),
        )
        before, self._before = self._before, now
        while self.samples and self.samples[0][0] < now.at_ms - KEPT_MS:
            self.samples.popleft()
        if before is None or now.at_ms <= before.at_ms:
            return None
        seconds = (now.at_ms - before.at_ms) / 1000
        same_epoch = epoch_of(now.zxid) == epoch_of(before.zxid)
        changes = now.zxid - before.zxid if same_epoch else counter_of(now.zxid)
        sample = (
            now.at_ms,
            round(max(0, now.packets - before.packets) / seconds, 1),
            round(max(0, changes) / seconds, 1),
            _average_ms(before.reads, now.reads),
            _average_ms(before.updates, now.updates),
            _average_ms(before.syncs, now.syncs),
            status.connections,
        )
        self.samples.append(sample)
        return sample

    def pause(self) -> None:
        """No page is open: the next sample begins anew."""
        self._before = None


def _sum(samples: Samples) -> tuple[int, int]:
    summary = samples.summary()
    return summary.count, summary.total


def _average_ms(before: tuple[int, int], now: tuple[int, int]) -> float:
    """0 if there was none, or if the counters were reset meanwhile."""
    count, total = now[0] - before[0], now[1] - before[1]
    return round(total / count / NS_PER_MS, 3) if count > 0 and total > 0 else 0.0
