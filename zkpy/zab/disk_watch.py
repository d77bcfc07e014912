"""Whether this member's disk keeps up with the others'.

An entry that is committed is on a quorum of disks.  If this member's own disk still lacks it a
second later, that disk is much slower than the others'.  Clients do not wait for it: a quorum is
enough.  But each write then needs all the other disks of that quorum.
"""

from typing import Final

from zkpy.zab.window import Window

LATE_MS: Final = 1000
"""A healthy disk has written an entry long before."""
REMIND_MS: Final = 60_000
"""The time between two warnings; also how long a disk counts as slow after it was late."""


class DiskWatch:
    """Call `check` twice a tick."""

    def __init__(self, sync_ms: int) -> None:
        self._sync_ms = sync_ms
        self.hangs = False
        """The disk has been writing one batch for longer than syncLimit."""
        self.is_slow = False
        """The disk was late within the last minute."""
        self._warning: str | None = None
        self._batch = 0, 0
        """(number of the batch being written, time when it was first seen)."""
        self._owed = 0, 0
        """(a committed entry that the disk lacks, time when it was first seen)."""
        self._late_at = self._late_since = self._warned_at = -REMIND_MS

    def check(self, batch: int, log: Window, now: int, stood_still: bool = False) -> None:
        """`batch` is the number of the one being written, or 0.

        After `stood_still` all times start again, since the report that it is saved may wait."""
        watched, since = self._batch
        if batch != watched or stood_still or not batch:
            self._batch = batch, now
        elif now - since > self._sync_ms:
            self.hangs = True
        owed, since = self._owed
        if log.saved >= owed or stood_still:
            self._owed = log.committed, now
        elif now - since >= LATE_MS:
            self._record_late(now, now - since)
        self.is_slow = now - self._late_at < REMIND_MS

    def record_saved(self) -> None:
        self.hangs = False

    def _record_late(self, now: int, late_ms: int) -> None:
        if now - self._late_at > max(self._sync_ms, LATE_MS):
            self._late_since = now
        self._late_at = now
        if now - self._warned_at >= REMIND_MS:
            self._warned_at = now
            self._warning = (
                f"the disk of this server is much slower than those of the others: {late_ms} ms "
                "after a quorum had a write, it was still not written here"
            )

    def take_warning(self) -> str | None:
        """A line for the operator's log, once."""
        warning, self._warning = self._warning, None
        return warning

    def was_slow_for(self, now: int) -> int:
        """For how many ms the disk has been late again and again."""
        if now - self._late_at <= self._sync_ms:
            return self._late_at - self._late_since
        return 0
