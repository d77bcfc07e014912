"""Measures the files on the disk, for the commands that show them.

A thread does it, and the event loop reads the last result: listing a directory blocks while the
disk hangs.
"""

import os
from collections.abc import Callable
from typing import Final

from zkpy.start.markers import READ_ONLY
from zkpy.storage.reach import find_first_write, list_starts
from zkpy.wire import txn as txns

NO_SNAPSHOT: Final = (-1, -1)


class DiskUsage:
    """`take` measures; the attributes have the last results."""

    def __init__(
        self, data_dir: str, log_dir: str, newest_snapshot: Callable[[], tuple[int, str] | None]
    ) -> None:
        self.sizes = (0, 0)
        """The bytes of all files in dataDir and dataLogDir."""
        self.volume = (0, 0)
        """Free bytes and size of the volume that has dataLogDir; 0, 0 if that is not known."""
        self.snapshot = NO_SNAPSHOT
        """The newest snapshot: its zxid, and when it was written in s of the wall clock."""
        self.earliest_point_ms = 0
        """The time of the earliest write that an undo can take back; 0 if there is none."""
        self._oldest_start: tuple[str, list[int]] | None = None
        self._data_dir = data_dir
        self._log_dir = log_dir
        self._newest_snapshot = newest_snapshot

    def take(self) -> None:
        data_bytes = measure(self._data_dir)
        same = self._log_dir == self._data_dir
        self.sizes = data_bytes, data_bytes if same else measure(self._log_dir)
        self.snapshot = self._find_snapshot()
        self.volume = measure_volume(self._log_dir)

    def find_earliest_point(self, snapshots: str, logs: str) -> None:
        """Read the log only if the oldest start has changed.  Raises OSError or StorageError."""
        oldest = list_starts(READ_ONLY, snapshots, logs)[:1]
        if self._oldest_start == (logs, oldest):
            return
        if oldest and (entry := find_first_write(READ_ONLY, logs, oldest[0])):
            self.earliest_point_ms = txns.decode(entry.data)[0].time_ms
            self._oldest_start = logs, oldest
        else:
            self.earliest_point_ms = 0

    def _find_snapshot(self) -> tuple[int, int]:
        try:
            found = self._newest_snapshot()
            return NO_SNAPSHOT if found is None else (found[0], int(os.stat(found[1]).st_mtime))
        except FileNotFoundError:  # removed meanwhile: there is a newer one
            return self.snapshot


def measure_volume(directory: str) -> tuple[int, int]:
    """(free bytes, size); without what the system keeps for itself."""
    try:
        found = os.statvfs(directory)
    except OSError:
        return 0, 0
    return found.f_bavail * found.f_frsize, found.f_blocks * found.f_frsize


def measure(directory: str) -> int:
    """The bytes of all files below a directory; a file that vanishes meanwhile counts 0."""
    total = 0
    for path, _, names in os.walk(directory):
        for name in names:
            try:
                total += os.stat(os.path.join(path, name), follow_symlinks=False).st_size
            except FileNotFoundError:
                continue
    return total
