"""The clock by which a client judges its session."""

import sys
import time
from typing import Final

CLOCK: Final = getattr(time, "CLOCK_BOOTTIME", getattr(time, "CLOCK_MONOTONIC", None))
"""Linux has the first clock.  On macOS the second one counts sleep, and `time.monotonic` does not.
Windows has neither, and its `time.monotonic` counts sleep."""


def now() -> float:
    """A monotonic clock that also counts the time for which the machine was asleep."""
    if sys.platform != "win32" and CLOCK is not None:
        return time.clock_gettime(CLOCK)
    return time.monotonic()
