"""What a server writes beside the log's batches: snapshots, and the log's next file.

Old snapshots and logs go once a new snapshot is durable.  Both jobs have a thread of their own, so
that neither the log nor the event loop waits for them.
"""

import asyncio
import logging
from collections.abc import Callable
from typing import Final, Protocol

from zkpy.admin.metrics import Metrics
from zkpy.base.effects import SnapshotBegin, SnapshotStep
from zkpy.config import Config
from zkpy.server.clock import monotonic_ns
from zkpy.server.disk.space import Space
from zkpy.server.disk.threads import Worker
from zkpy.server.disk.usage import DiskUsage
from zkpy.server.driver import Driver

log = logging.getLogger("zkpy.server")

SNAPSHOT_BACKLOG_MAX: Final = 16
"""Snapshot slices that may wait for the disk, some megabytes, before the core makes no more."""
RETAINED_AT_LEAST: Final = 2
"""Snapshots that are kept while the disk is nearly full."""


class Disk(Protocol):
    """The methods of `Storage` that this module uses."""

    def snapshot_step(self, step: SnapshotStep) -> int | None: ...
    def newest_snapshot(self) -> tuple[int, str] | None: ...
    def prepare_slice(self) -> object: ...
    def stop_preparing(self) -> object: ...
    def purge(self, retain: int) -> object: ...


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
        self._snapshots = Worker(
            "zkpy-snapshot", self._write_snapshot_step, self._loop, driver.snapshot_saved, failed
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

    def _write_snapshot_step(self, step: SnapshotStep) -> int | None:
        """Runs in the snapshot's thread.  If the disk is nearly full, most old snapshots go before
        a new one is written: there may be no room for it."""
        config = self._config
        if isinstance(step, SnapshotBegin):
            if self.space is not None and self.space.low and config.autopurge:
                log.warning("the disk is nearly full: keeping only the last two snapshots")
                self._disk.purge(RETAINED_AT_LEAST)
            self._begun_ns = monotonic_ns()
        zxid = self._disk.snapshot_step(step)
        if zxid is not None:
            self._metrics.snapshot.add(monotonic_ns() - self._begun_ns)
            self.usage.take()
        if self._behind and not self._snapshots.backlog:
            self._behind = False
            self._loop.call_soon_threadsafe(self._driver.resume_snapshot)
        if zxid is not None and config.autopurge:
            self._disk.purge(config.snapshots_retained)
        return zxid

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
        self._driver.set_low_space(low)

    def _prepare_slice(self, room: bool) -> None:
        if room:
            self._disk.prepare_slice()
        else:
            self._disk.stop_preparing()
