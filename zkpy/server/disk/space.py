"""Watches the free space on the disk, and waits for room when it is full (rule D11).

`Space` measures the free space for log and snapshots once a second, and ten times a second if there
is little.  Below the reserve it tells the core, and the leader refuses writes that take room.  The
reserve is the size of the next log segment, unless that is prepared already, and at least the
amount that can be written between two measurements.  Writes are accepted again once there is room.

Sessions and deletes continue.  They use the room of the log: the rest of the current segment, and
the next one.  Other programs can take free space at any time, but not that of a prepared segment,
so it is kept.  It exists once an eighth of the current segment is used, if there was ample space
then.

If the disk is full nevertheless, the log's thread waits in `wait_for_room` and tries again: until
then nothing is acknowledged, nothing is lost, and reads continue.
"""

import asyncio
import logging
import os
import threading
from collections.abc import Callable, Iterable
from contextlib import suppress
from typing import Final

from zkpy.base.errors import StorageError

log = logging.getLogger("zkpy.server")

INTERVAL_S: Final = 1.0
HURRY: Final = 10
"""How many times more often it measures while there is little space."""
RESERVE_MIN_BYTES: Final = 16 * 1024 * 1024
"""More than clients can write in a tenth of a second."""
ENOUGH: Final = 1.25
"""Writes are accepted again with this many times the reserve."""
AMPLE: Final = 4
"""The next segment is prepared only with this many times the reserve."""
SCARCE: Final = 2
"""Preparing stops with less than this many times the reserve."""


def measure_free(directories: Iterable[str]) -> int | None:
    """The free bytes of the file system that has the least; None if that is not known."""
    try:
        found = [os.statvfs(directory) for directory in directories]
    except OSError:
        return None
    # Some file systems, such as ramfs, report no blocks at all.
    free = [volume.f_bavail * volume.f_frsize for volume in found if volume.f_blocks]
    return min(free, default=None)


def reserve_of(segment_bytes: int) -> int:
    """The bytes to keep free, for log segments of this size."""
    return max(segment_bytes, RESERVE_MIN_BYTES)


class Space:
    """Watches some directories.  The threads that write call `on_full` and `wait_for_room`."""

    def __init__(
        self,
        directories: Iterable[str],
        reserve_bytes: int,
        measure: Callable[[Iterable[str]], int | None] = measure_free,
        interval_s: float = INTERVAL_S,
    ) -> None:
        self.low = False
        self.ample = False
        """Whether there is space for a log segment that is not needed yet."""
        self._directories = tuple(dict.fromkeys(directories))
        self._reserve = reserve_bytes
        self._measure = measure
        self._interval_s = interval_s
        self._stopped = threading.Event()
        self._waiting = False
        self._loop: asyncio.AbstractEventLoop | None = None
        self._report: Callable[[bool], None] = lambda low: None
        self._prepared: Callable[[], bool] = lambda: False
        self._usage: Callable[[], object] = lambda: None
        # A thread of its own: a file system that hangs must not delay reads or a stop.
        self._thread = threading.Thread(target=self._watch, name="zkpy-space", daemon=True)

    def start(
        self,
        report: Callable[[bool], None],
        prepared: Callable[[], bool] = lambda: False,
        usage: Callable[[], object] = lambda: None,
    ) -> None:
        """Start the thread.  It calls `report(low)` on this loop at each change.

        It calls the others itself: `prepared` returns whether the next log segment has its room
        already, and `usage` may measure more."""
        self._prepared = prepared
        self._usage = usage
        self._loop = asyncio.get_running_loop()
        self._report = report
        self._thread.start()

    def stop(self) -> None:
        """End the thread, and every wait for room."""
        self._stopped.set()

    def _watch(self) -> None:
        while not self._stopped.is_set():
            free = self._measure(self._directories)
            if free is not None:
                self.ample = free >= self._reserve * (SCARCE if self.ample else AMPLE)
                self._tell(self._judge, free, self._reserve_now())
            self._usage()
            self._stopped.wait(self._interval_s if self.ample else self._interval_s / HURRY)

    def _tell(self, act: Callable[..., None], *arguments: object) -> None:
        if self._loop is not None:
            with suppress(RuntimeError):  # the loop has ended
                self._loop.call_soon_threadsafe(act, *arguments)

    def _reserve_now(self) -> int:
        return min(self._reserve, RESERVE_MIN_BYTES) if self._prepared() else self._reserve

    def _judge(self, free: int, reserve: int) -> None:
        if free < reserve or self._waiting:
            self._set(True, f"{free >> 20} MB free, {reserve >> 20} MB are reserved")
        elif free >= reserve * ENOUGH:
            self._set(False, f"{free >> 20} MB free")

    def _set(self, low: bool, why: str) -> None:
        if low == self.low or self._stopped.is_set():
            return
        self.low = low
        if low:
            log.error("the disk is nearly full: refusing writes until there is room (%s)", why)
        else:
            log.warning("there is room on the disk again: accepting writes (%s)", why)
        self._report(low)

    # --- in the threads that write ------------------------------------------------

    def on_full(self, why: str) -> None:
        """Report that a write found the disk full."""
        self._tell(self._set, True, why)

    def wait_for_room(self) -> None:
        """Return when a write is worth another try; StorageError when the server stops."""
        self._waiting = True
        try:
            if self._stopped.wait(self._interval_s):
                raise StorageError("stopped while the disk was full")
        finally:
            self._waiting = False
