"""Waits for what keeps a server from starting, and may pass by itself.

A server that was told to stop, or killed, holds its ports and its directory for a moment longer; a
disk is mounted late.  So a start that finds such an obstacle is tried again, for as long as the
error says.  After that the server ends with an exit code of its own, at which a supervisor starts
it again.
"""

import logging
import time
from collections.abc import Callable
from typing import Final, TypeVar

from zkpy.base.errors import Obstacle

log = logging.getLogger("zkpy.server")
T = TypeVar("T")

RETRY_S: Final = 0.5
REMIND_S: Final = 5.0
"""Between two log lines about one obstacle."""


def retry_start(
    attempt: Callable[[], T],
    clock: Callable[[], float] = time.monotonic,
    sleep: Callable[[float], None] = time.sleep,
) -> T:
    """The result of `attempt`, which must leave nothing behind when it fails.

    Raises the last `Obstacle` after its time, and any other error at once."""
    began = clock()
    told, told_at = "", 0.0
    while True:
        try:
            return attempt()
        except Obstacle as why:
            now, said = clock(), str(why)
            left = began + why.patience_s - now
            if left <= 0:
                raise
            if said != told or now - told_at >= REMIND_S:
                log.warning("%s; trying again for %.0f s", said, left)
                told, told_at = said, now
        sleep(RETRY_S)
