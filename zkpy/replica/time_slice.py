"""Ends a row of requests or entries when it has taken its time, so that other clients get a turn.

A count cannot do that alone.  A create takes far longer below a znode with a megabyte of data.  A
long ACL, a deep path or a busy machine raise the cost, too.
"""

from collections.abc import Callable
from typing import Final

STEP_NS: Final = 2_000_000
"""A pass may have two such rows, and sends replies afterwards."""
WORK_BETWEEN_LOOKS: Final = 8
"""A slice reads the clock after so many requests or changes, not after each one."""
BYTES_OF_WORK: Final = 512
"""So many bytes of a request or entry count as one more."""


def standing_clock() -> int:
    """With this clock, counts alone end a row."""
    return 0


class TimeSlice:
    """A member has one.  A row that begins inside another one shares its time."""

    def __init__(self, clock_ns: Callable[[], int]) -> None:
        self._clock_ns = clock_ns
        self._until = 0
        self._work = 0

    def start(self, steps: int = 1) -> None:
        self._until = self._clock_ns() + steps * STEP_NS
        self._work = 0

    def is_up(self, work: int, size: int) -> bool:
        """Count so many requests or changes, which have `size` bytes; returns whether the time is
        up.  Then it stays so."""
        self._work += work + size // BYTES_OF_WORK
        if self._work < WORK_BETWEEN_LOOKS:
            return False
        if self._clock_ns() < self._until:
            self._work = 0
            return False
        return True
