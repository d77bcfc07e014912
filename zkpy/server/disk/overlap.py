"""When writes stop waiting for others (`zkpy.zab.batches`), because the disk is quick.

Where all writers share one batch, the loop is idle during each sync.  Two batches can take turns
instead: the disk writes one while the loop answers the other and reads its clients' next writes.
With 64 clients and syncs of 0.2 ms, that gives a tenth more writes.  But each write then waits for
two syncs, so the loop has to need about as long for a batch as the disk.  Both times are measured.

Clients that mostly read are slow to write again.  So once the disk has been idle for as long as a
sync takes, no write waits for them.  With 10 % writes, that cuts the p99 by a quarter.
"""

from typing import Final

from zkpy.effects import DiskBatch

NEVER: Final = 1 << 62
FEWEST: Final = 20
"""Writes that are worth a batch beside another one.  A batch costs the loop as much as six."""


class Overlap:
    """Times the batches: call `submitted`, `saved` and `answered` for each.  Times are in ns."""

    def __init__(self) -> None:
        self.enough = NEVER
        """So many writes need not wait for more."""
        self.overdue_at = NEVER
        """From then on, no write waits."""
        self._entries = self._submitted_at = 0
        self._saved = self._sync = 0
        """The entries of the last saved batch, and the duration of its sync."""

    def submitted(self, batch: DiskBatch, by_kernel: bool, now: int) -> None:
        """A Python thread cannot work beside the loop: with one, two batches give a fifth less."""
        self._entries = batch.count_entries() if by_kernel else 0
        self._submitted_at, self.overdue_at = now, NEVER

    def split(self) -> None:
        """The batch has left in the middle of a crowd.  The rest follows at its commit, however
        small: if no client wrote again, it would wait for `batch_ms`."""
        self.enough = 1

    def saved(self, now: int) -> None:
        self._saved, self._sync = self._entries, now - self._submitted_at
        self._entries = 0

    def answered(self, begun: int, now: int) -> None:
        """A pass has applied and answered the saved batch, which is half of the loop's work."""
        if not self._saved:
            self.enough = NEVER
            return
        self.enough = max(FEWEST, self._saved * self._sync // (2 * (now - begun) + 1))
        if not self._entries:
            self.overdue_at = now + self._sync
