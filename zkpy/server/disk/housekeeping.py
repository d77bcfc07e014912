"""What a server writes beside the log's batches: snapshots, and the log's next file.

Old snapshots and logs go once a new snapshot is durable.  Both jobs have a thread of their own, so
that neither the log nor the event loop waits for them.
"""

import asyncio
import enum
import logging
import math
import time
from collections.abc import Callable, Collection
from typing import Final, Protocol

from zkpy.admin.metrics import Metrics
from zkpy.base.effects import SnapshotBegin, SnapshotStep
from zkpy.base.errors import StorageError
from zkpy.config import Config
from zkpy.server.clock import monotonic_ns
from zkpy.server.disk import retention
from zkpy.server.disk.space import Space
from zkpy.server.disk.threads import Worker
from zkpy.server.disk.usage import DiskUsage
from zkpy.server.driver import Driver

log = logging.getLogger("zkpy.server")

SNAPSHOT_BACKLOG_MAX: Final = 16
"""Snapshot slices that may wait for the disk, some megabytes, before the core makes no more."""
RETAINED_AT_LEAST: Final = 2
"""Snapshots that are kept while the disk is nearly full."""


class Purge(enum.Enum):
    """Which of the files for an undo are to go, without waiting for the next snapshot."""

    SURPLUS = enum.auto()
    ALL = enum.auto()


class Disk(Protocol):
    """The methods of `Storage` that this module uses."""

    def snapshot_step(self, step: SnapshotStep) -> int | None: ...
    def newest_snapshot(self) -> tuple[int, str] | None: ...
    def prepare_slice(self) -> object: ...
    def stop_preparing(self) -> object: ...
    def directories(self) -> tuple[str, str] | None: ...
    def purge(self, retain: int, older: Collection[int]) -> object: ...


class Housekeeping:
    """`failed(exception)` is called on the loop."""

    def __init__(
        self,
        config: Config,
        disk: Disk,
        driver: Driver,
        metrics: Metrics,
        space: Space | None,
        failed: Callable[[BaseException], object],
    ) -> None:
        self.usage = DiskUsage(config.data_dir, config.log_dir, disk.newest_snapshot)
        self.space = space
        self._config = config
        self._disk = disk
        self._driver = driver
        self._metrics = metrics
        self._loop = asyncio.get_running_loop()
        self._behind = False
        self._begun_ns = 0
        has_own_count = "autopurge.snapRetainCount" in config.given.lines
        self._keeps_a_day = config.autopurge and not has_own_count
        self._surplus: list[int] = []
        self._directories = disk.directories()
        self._snapshots = Worker(
            "zkpy-snapshot", self._work, self._loop, driver.snapshot_saved, failed
        )
        self._segments = Worker(
            "zkpy-segment", self._prepare_slice, self._loop, lambda number: None, failed
        )

    def start(self) -> None:
        self._snapshots.start()
        self._segments.start()

    def stop(self, timeout_s: float) -> bool:
        """Let the current writes finish; return whether they have."""
        ended = [each.stop(timeout_s) for each in (self._snapshots, self._segments)]
        return all(ended)

    # --- snapshots ----------------------------------------------------------------

    def submit_snapshot(self, step: SnapshotStep) -> bool:
        """Return whether the core has to wait until `Driver.resume_snapshot` is called."""
        self._snapshots.submit(step)
        self._behind = self._snapshots.backlog >= SNAPSHOT_BACKLOG_MAX
        # Read again: the thread may have emptied the queue before it could see the flag.
        self._behind = self._snapshots.backlog > 0 and self._behind
        return self._behind

    def _work(self, job: SnapshotStep | Purge) -> int | None:
        """Runs in the snapshot's thread."""
        zxid = None
        if isinstance(job, Purge):
            self._purge(job)
        else:
            zxid = self._write_snapshot_step(job)
        if self._behind and not self._snapshots.backlog:
            self._behind = False
            self._loop.call_soon_threadsafe(self._driver.resume_snapshot)
        if zxid is not None and self._config.autopurge:
            self._purge(Purge.SURPLUS)
        return zxid

    def _write_snapshot_step(self, step: SnapshotStep) -> int | None:
        """If the disk is nearly full, most old snapshots go first, to make room for the new one."""
        config = self._config
        if isinstance(step, SnapshotBegin):
            if self.space is not None and self.space.low and config.autopurge:
                log.warning("the disk is nearly full: keeping only the last two snapshots")
                self._disk.purge(RETAINED_AT_LEAST, older=())
            self._begun_ns = monotonic_ns()
        zxid = self._disk.snapshot_step(step)
        if zxid is not None:
            self._metrics.snapshot.add(monotonic_ns() - self._begun_ns)
            self.usage.take()
        return zxid

    # --- the files for an undo ----------------------------------------------------

    def check_files(self) -> None:
        """Runs in the thread of `Space`.  Old files give way when another program takes space."""
        self.usage.take()
        directories = self._disk.directories()
        if directories is None:
            return
        try:
            _, surplus = self._divide_old_starts(self._measure_starts())
            self.usage.find_earliest_point(*directories)
        except (OSError, StorageError) as why:  # A purge may have removed a file meanwhile.
            log.debug("cannot measure the files for an undo: %s", why)
            return
        # A leader's snapshot makes a day of files useless, and a start would have to remove them.
        is_replaced = self._keeps_a_day and self._directories not in (None, directories)
        self._directories = directories
        # A purge keeps some surplus if a newer snapshot is in doubt, so each one is tried once.
        if is_replaced or (surplus and surplus != self._surplus):
            self._snapshots.submit(Purge.SURPLUS)
        self._surplus = surplus

    def _purge(self, job: Purge) -> None:
        retained = self._config.snapshots_retained
        starts = self._measure_starts()
        kept: list[int] = []
        if job is Purge.SURPLUS:
            kept, _ = self._divide_old_starts(starts)
        self._disk.purge(retained, kept)
        wanted = retention.choose(starts, retained, math.inf, time.time())
        if wanted and wanted[0] not in kept and self._measure_starts()[:1] != starts[:1]:
            log.info(
                "removed old files for lack of room, so an undo cannot go back a whole day; "
                "`zkpy status` shows the earliest point"
            )

    def _measure_starts(self) -> list[retention.Start]:
        """The list is empty unless this server keeps files for an undo.  Raises OSError."""
        directories = self._disk.directories()
        if directories is None or not self._keeps_a_day:
            return []
        return retention.measure_starts(*directories)

    def _divide_old_starts(self, starts: list[retention.Start]) -> tuple[list[int], list[int]]:
        """Return the zxids to keep and those to remove."""
        retained = self._config.snapshots_retained
        if len(starts) <= retained:
            return [], []
        room = retention.measure_room(self._config, starts)
        kept = retention.choose(starts, retained, room, time.time())
        return kept, sorted({start.zxid for start in starts[:-retained]}.difference(kept))

    # --- the log's next file ------------------------------------------------------

    def ask_for_slice(self) -> None:
        """Called again and again until the next log file is prepared."""
        if not self._segments.backlog and (self.space is None or self.space.ample):
            self._segments.submit(True)

    def set_low_space(self, low: bool) -> None:
        """Stop preparing the next log file, but keep the room that it has for sessions and deletes:
        another program could take it."""
        if low:
            self._segments.submit(False)
            if self._keeps_a_day:  # A quota can be exhausted although the volume has room.
                self._snapshots.submit(Purge.ALL)
        self._driver.set_low_space(low)

    def _prepare_slice(self, room: bool) -> None:
        if room:
            self._disk.prepare_slice()
        else:
            self._disk.stop_preparing()
