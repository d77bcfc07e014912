"""`Setbacks`: the znodes and orders that have failed, and when to try each of them again."""

import heapq
import logging
import time
from collections.abc import Hashable, Iterable
from itertools import count
from typing import Final

import attrs

log = logging.getLogger(__name__)

FIRST_PAUSE_S: Final = 0.25
LONGEST_PAUSE_S: Final = 10.0
MOST_NAMED: Final = 10
MEMORY_S: Final = 60.0
"""If a retry has not failed after this time, the next failure counts as a first one."""


@attrs.frozen
class Setback:
    why: BaseException
    pause_s: float


class Setbacks:
    """A key is the path of a znode, or the `Replica` of an order."""

    def __init__(self) -> None:
        self.held: dict[Hashable, Setback] = {}
        """The keys that wait for the end of their pause."""
        self._latest: dict[Hashable, Setback] = {}
        self._timers: list[tuple[float, int, Hashable, Setback]] = []
        self._numbers = count()
        self._unreported: dict[str, list[tuple[Hashable, BaseException]]] = {}
        self.error: BaseException | None = None
        """The latest error, as long as a key is held."""

    def fail(self, key: Hashable, why: BaseException) -> None:
        """Hold a key for twice as long as the last time."""
        if key in self.held:
            return
        before = self._latest.get(key)
        if before is None:
            self._unreported.setdefault(repr(why), []).append((key, why))
        self.error = why
        pause_s = min(2 * before.pause_s, LONGEST_PAUSE_S) if before else FIRST_PAUSE_S
        self.held[key] = self._latest[key] = Setback(why, pause_s)
        self._set_timer(pause_s, key)

    def _set_timer(self, seconds: float, key: Hashable) -> None:
        due = time.monotonic() + seconds
        heapq.heappush(self._timers, (due, next(self._numbers), key, self._latest[key]))

    def take_due(self, changed: Iterable[Hashable]) -> list[Hashable]:
        """The keys to try again now: their pause is over, or their znode has changed."""
        due, now = {key: None for key in changed if key in self.held}, time.monotonic()
        while self._timers and self._timers[0][0] <= now:
            *_, key, setback = heapq.heappop(self._timers)
            if self.held.get(key) is setback:
                due[key] = None
            elif self._latest.get(key) is setback:
                del self._latest[key]
        for key in due:
            self._latest[key] = attrs.evolve(self.held.pop(key))  # a copy voids the old timer
            self._set_timer(MEMORY_S, key)
        return list(due)

    @property
    def pause_s(self) -> float | None:
        """The time until `take_due` has work; None if there is no limit."""
        return max(0, self._timers[0][0] - time.monotonic()) if self._timers else None

    def report(self) -> None:
        """Log the keys that have failed for the first time, with one line for each error."""
        for error, failures in self._unreported.items():
            names = ", ".join(str(key) for key, _ in failures[:MOST_NAMED])
            more = f" and {len(failures) - MOST_NAMED} more" if failures[MOST_NAMED:] else ""
            message = "the work on %s%s is left alone, and tried again later: %s"
            log.error(message, names, more, error, exc_info=failures[0][1])
        self._unreported.clear()
        if not self.held:
            self.error = None
