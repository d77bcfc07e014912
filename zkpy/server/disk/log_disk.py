"""Makes log batches durable: by the kernel's own thread, or by one of Python's.

In: one batch at a time.  Out: on the event loop, its number once it is durable, or the failure.
Nothing is written after a failure (rule D6): later batches fail as well.

Most batches only append entries to the log.  The kernel writes and syncs them
(`zkpy.storage.uring`) while the loop continues.  A Python thread does the rest: a new segment, a
cut, a received snapshot, a large batch, and a batch that the kernel did not write for a reason that
is not the disk's, such as a limit on processes.

The loop itself touches no file.  If it synced small batches, a single client would not wait for the
kernel's thread to wake up (15 us, where a sync takes 100; where all cores are busy, up to 4 ms, the
scheduler's tick).  But then a disk that hangs would also stop reads and health checks.
"""

import asyncio
import logging
import select
from collections.abc import Callable
from typing import Final, Protocol

from zkpy.admin.metrics import Metrics
from zkpy.base.effects import Append, DiskBatch
from zkpy.base.errors import StorageError
from zkpy.server.clock import NS_PER_MS, monotonic_ns
from zkpy.server.disk.threads import Worker
from zkpy.storage.fs import is_full
from zkpy.storage.txnlog import Write
from zkpy.storage.uring import UNTRIED, WRITE_BYTES_MAX, KernelSync

log = logging.getLogger("zkpy.server")

ENTRIES_MAX: Final = 1000
"""Longer batches are encoded by the thread, so that the loop can serve clients meanwhile."""
BIG_BYTES: Final = WRITE_BYTES_MAX // 2
"""So are those with so much data."""


class Disk(Protocol):
    """The methods of `Storage` that this module uses."""

    def execute(self, batch: DiskBatch) -> object: ...
    def begin(self, batch: DiskBatch) -> Write | None: ...
    def finish(self, failure: OSError | None = None) -> object: ...
    def wants_slice(self) -> bool: ...


class LogDisk:
    """`done(number)` and `failed(exception)` are called on the loop.

    `metrics` records the duration and the length of batches; one that takes `warning_ms` or more is
    logged.  `prepare()` is called while a slice of the log's next segment is due."""

    def __init__(
        self,
        disk: Disk,
        loop: asyncio.AbstractEventLoop,
        done: Callable[[int], object],
        failed: Callable[[BaseException], object],
        metrics: Metrics,
        warning_ms: int,
        kernel: KernelSync | None,
        prepare: Callable[[], object],
    ) -> None:
        self._disk = disk
        self._loop = loop
        self._done = done
        self._failed = failed
        self._metrics = metrics
        self._warning_ns = warning_ms * NS_PER_MS
        self._kernel = kernel
        self._worker = Worker("zkpy-log", self._write, loop, self._tell, failed)
        self._begun_ns = 0
        self._prepare = prepare
        self._batch: DiskBatch | None = None
        """The batch that the kernel writes."""
        self._path = ""
        self._complained = False

    def start(self) -> None:
        self._worker.start()
        if self._kernel is not None:
            self._loop.add_reader(self._kernel.event, self._on_event)

    def submit(self, batch: DiskBatch) -> bool:
        """Returns whether the kernel writes the batch."""
        try:
            begun = self._begin(batch)
        except Exception as failure:
            self._failed(failure)
            return False
        if not begun:
            self._worker.submit(batch)
        return begun

    def stop(self, timeout_s: float) -> bool:
        """Let the current batch finish; return whether it has."""
        ended = self._worker.stop(timeout_s)
        if self._kernel is None:
            return ended
        self._loop.remove_reader(self._kernel.event)
        if self._kernel.busy:
            waiting = select.poll()
            waiting.register(self._kernel.event, select.POLLIN)
            over = False
            while not over and waiting.poll(timeout_s * 1000):
                over, failure = self._kernel.take()
            if over:
                # Only log a failure: no client waits for this batch any more.
                try:
                    self._finish(failure)
                except StorageError as why:
                    log.error("while stopping: %s", why)
            ended = ended and over
        if ended:
            self._kernel.close()
        return ended

    # --- on the loop

    def _begin(self, batch: DiskBatch) -> bool:
        """Give the batch to the kernel; return whether it takes it."""
        if self._kernel is None or not is_light(batch):
            return False
        self._begun_ns = monotonic_ns()
        write = self._disk.begin(batch)
        if write is None or write.descriptor is None:
            return False
        self._batch, self._path = batch, write.file.path
        return self._kernel.begin(write.descriptor, write.offset, write.data)

    def _on_event(self) -> None:
        assert self._kernel is not None
        over, failure = self._kernel.take()
        if not over:
            return
        batch = self._batch
        assert batch is not None
        if failure is not None and (failure.errno in UNTRIED or is_full(failure)):
            # The thread writes all of it again, so it does not matter how far the kernel came.
            if not self._complained and not is_full(failure):
                log.warning("the kernel did not write the log (%s); using a thread", failure)
                self._complained = True
            self._worker.submit(batch)
            return
        try:
            self._finish(failure)
        except StorageError as why:
            self._failed(why)
            return
        self._tell(batch.number)

    def _finish(self, failure: OSError | None) -> None:
        assert self._batch is not None
        if failure is not None:
            failure.filename = self._path
        self._add(monotonic_ns() - self._begun_ns, self._batch.count_entries())
        self._disk.finish(failure)

    def _tell(self, number: int) -> None:
        if self._disk.wants_slice():
            self._prepare()
        self._done(number)

    # --- in the thread

    def _write(self, batch: DiskBatch) -> int:
        begun = monotonic_ns()
        self._disk.execute(batch)
        self._add(monotonic_ns() - begun, batch.count_entries())
        return batch.number

    def _add(self, duration_ns: int, entries: int) -> None:
        self._metrics.sync.add(duration_ns)
        self._metrics.sync_buckets.add(duration_ns // 1000)
        if entries:
            self._metrics.batch_entries.add(entries)
        if duration_ns >= self._warning_ns:
            self._metrics.slow_syncs += 1
            log.warning("writing a batch to the log took %d ms", duration_ns // NS_PER_MS)


def is_light(batch: DiskBatch) -> bool:
    """Whether the loop can encode the batch without delaying other clients."""
    if len(batch.steps) != 1:
        return False
    step = batch.steps[0]
    if not isinstance(step, Append) or len(step.entries) > ENTRIES_MAX:
        return False
    size = 0
    for entry in step.entries:
        size += len(entry.data)
    return size < BIG_BYTES
