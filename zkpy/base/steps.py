"""The one way to pause long work, so that other clients are served in between.

Work pauses between items: log entries, requests, connections, the rows of a listing.  It never
pauses within a change of the replicated state.

Long work is a generator that yields after each short step and returns its result; `yield from`
takes the steps of another function.  The state may change at each `yield`.  A clock decides how
many steps are taken in a row: `TimeSlice` in the core, and `StepRunner` on the event loop.
"""

from collections.abc import Callable, Generator, Iterable, Iterator
from itertools import islice
from typing import Final, TypeVar

_T = TypeVar("_T")
Steps = Generator[None, None, _T]

BATCH_ITEMS: Final = 500
STEP_NS: Final = 2_000_000
"""The length of a time slice.  A pass of the core may have a few, and sends replies afterwards."""
WORK_BETWEEN_LOOKS: Final = 8
"""A time slice reads the clock after this many requests or changes, not after each one."""
BYTES_OF_WORK: Final = 512
"""The number of bytes of a request or an entry that count as one more request or change."""


def finish(steps: Steps[_T]) -> _T:
    """Take all steps without a pause, and return the result."""
    while True:
        try:
            next(steps)
        except StopIteration as end:
            result: _T = end.value
            return result


def batched(items: Iterable[_T], size: int = BATCH_ITEMS) -> Iterator[list[_T]]:
    """The items in lists of up to `size`, for items that are too cheap for a step each."""
    left = iter(items)
    while batch := list(islice(left, size)):
        yield batch


def earlier(one: int | None, other: int | None) -> int | None:
    """The earlier of two deadlines, where None stands for no deadline."""
    if one is None or other is None:
        return other if one is None else one
    return one if one <= other else other


def standing_clock() -> int:
    """A clock for tests, with which a time slice never ends."""
    return 0


class TimeSlice:
    """Tells a loop over requests or entries when it has had its time.

    A count of items cannot tell that: a create takes far longer below a znode with a megabyte of
    data, with a long ACL, or on a busy machine."""

    def __init__(self, clock_ns: Callable[[], int]) -> None:
        self._clock_ns = clock_ns
        self._until = 0
        self._work = 0

    def start(self, steps: int = 1) -> None:
        """Begin a slice that is `steps` times as long as usual."""
        self._until = self._clock_ns() + steps * STEP_NS
        self._work = 0

    def is_up(self, work: int, size: int) -> bool:
        """Count `work` requests or changes of `size` bytes in all, and return whether the time is
        up.  Once it is, it stays up until the next `start`."""
        self._work += work + size // BYTES_OF_WORK
        if self._work < WORK_BETWEEN_LOOKS:
            return False
        if self._clock_ns() < self._until:
            self._work = 0
            return False
        return True
