"""The figures of the last hour, for the charts of the console.

The server measures from its start, so that a page that is opened after an incident shows it.  The
rest of the console is loaded only when a page is opened, which is why this module is not there.
"""

from array import array
from collections import deque
from typing import Final

import attrs

from zkpy.admin.figures import measure_memory
from zkpy.admin.protocols import PROTOCOLS, Totals, find_totals
from zkpy.admin.view import ServerView
from zkpy.base.zxid import counter_of, epoch_of

SAMPLE_S: Final = 5
KEPT_S: Final = 3600
COLUMNS: Final = (
    *("time", "changes", "sync", "stored", "memory"),
    *(f"{protocol}.{name}" for protocol in PROTOCOLS for name in ("requests", "errors", "latency")),
)
"""The figures of a sample.  The time is in seconds of the wall clock, counts are for each second,
durations in milliseconds and sizes in bytes.  A mean duration is 0 if nothing was measured."""
_NO_PORT: Final = Totals(0, {}, 0, 0.0)


@attrs.frozen
class _Counts:
    """The counters from which a sample is made."""

    at_ms: int
    zxid: int
    syncs: int
    sync_s: float
    totals: dict[str, Totals]


class History:
    def __init__(self) -> None:
        self.samples: deque[array[float]] = deque(maxlen=KEPT_S // SAMPLE_S)
        """The oldest comes first.  An array takes a third of the memory of a tuple."""
        self._before: _Counts | None = None

    def take(self, view: ServerView) -> None:
        """Add a sample of what has happened since the last call."""
        syncs = view.metrics.sync.summary()
        now = _Counts(
            view.now_ms, view.status.zxid, syncs.count, syncs.total / 1e9, find_totals(view)
        )
        before, self._before = self._before, now
        if before is None or now.at_ms <= before.at_ms:
            return
        seconds = (now.at_ms - before.at_ms) / 1000
        same_epoch = epoch_of(now.zxid) == epoch_of(before.zxid)
        changes = now.zxid - before.zxid if same_epoch else counter_of(now.zxid)
        sample = [
            view.wall_ms / 1000,
            _rate(changes, seconds),
            _mean_ms(now.sync_s - before.sync_s, now.syncs - before.syncs),
            view.status.stored_bytes,
            measure_memory()[1],
        ]
        for protocol in PROTOCOLS:
            new, old = now.totals.get(protocol, _NO_PORT), before.totals.get(protocol, _NO_PORT)
            sample += (
                _rate(new.requests - old.requests, seconds),
                _rate(sum(new.errors.values()) - sum(old.errors.values()), seconds),
                _mean_ms(new.seconds - old.seconds, new.timed - old.timed),
            )
        self.samples.append(array("d", sample))


def _rate(count: int, seconds: float) -> float:
    """The count is negative if the counters were reset meanwhile."""
    return round(max(0, count) / seconds, 1)


def _mean_ms(seconds: float, count: int) -> float:
    return round(1000 * seconds / count, 3) if count > 0 and seconds > 0 else 0.0
