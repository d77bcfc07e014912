"""When writes stop waiting for others (`zkpy.zab.batches`), because the disk is quick.

Where all writers share one batch, the loop is idle during each sync.  Two batches can take turns
instead: the disk writes one while the loop answers the other and reads its clients' next writes.
With 64 clients and syncs of 0.2 ms, that gives a tenth more writes.  But each write then waits for
two syncs, so it pays only if the loop needs about as long for a batch as the disk.  So a batch is
large `enough` with as many writes as the loop handles during one sync.

Clients that mostly read are slow to write again.  So once the disk has been idle for as long as a
sync takes, the writes that wait are overdue, and leave with the next pass; no timer is set for
that.  With 10 % writes, it cuts the p99 by a quarter.
"""

from typing import Final

from zkpy.base.effects import DiskBatch

NEVER: Final = 1 << 61  # mypyc keeps a larger number as an object
FEWEST: Final = 20
"""The fewest writes that are worth a second batch, which costs the loop as much as six writes."""


class Overlap:
    """Times the batches: call `submitted`, `saved` and `answered` for each.  The next one may be
    submitted before the last one is answered.  Times are in ns."""

    def __init__(self) -> None:
        self.enough = NEVER
        """The number of writes at which a batch leaves without waiting for more."""
        self.overdue_at = NEVER
        """From then on, no write needs to wait for more."""
        self._writing = self._submitted_at = 0
        """The entries that the kernel writes now, and since when."""
        self._written = self._sync_ns = 0
        """The same for the last saved batch, and how long it took."""

    def submitted(self, batch: DiskBatch, by_kernel: bool, now: int) -> None:
        """The disk has got the batch.  One that a thread writes counts as empty: Python's threads
        do not work beside the loop, so two batches would give a fifth fewer writes."""
        self._writing = batch.count_entries() if by_kernel else 0
        self._submitted_at, self.overdue_at = now, NEVER

    def split(self) -> None:
        """The batch has left in the middle of a crowd.  The rest follows at its commit, however
        small: if no client wrote again, it would wait for `batch_ms`."""
        self.enough = 1

    def saved(self, now: int) -> None:
        self._written, self._sync_ns = self._writing, now - self._submitted_at
        self._writing = 0

    def answered(self, begun: int, now: int) -> None:
        """The pass from `begun` to `now` has applied and answered the saved batch."""
        if not self._written:
            self.enough = NEVER
            return
        loop_ns = 2 * (now - begun) + 1  # to read and check the writes took as long again
        self.enough = max(FEWEST, self._written * self._sync_ns // loop_ns)
        if not self._writing:
            self.overdue_at = now + self._sync_ns
