"""The writes that a member's disk still has to do.

The disk writes one batch at a time.  Steps that come meanwhile wait in order, and all of them form
the next batch (group commit).
"""

from zkpy.base.effects import Append, DiskBatch, DiskStep, Identity, Truncate
from zkpy.zab.staging import Staging
from zkpy.zab.window import Window


class PendingBatch:
    """State that becomes durable with the batch being written."""

    def __init__(self, log: Window, identity: Identity | None, staging: Staging | None) -> None:
        self.log = log
        self.last = log.due
        self.size = log.size
        self.identity = identity
        self.staging = staging
        self.staging_last = 0
        self.chunks = 0
        if staging is not None:
            self.staging_last = staging.log.last
            self.chunks = staging.chunks


class DiskQueue:
    """The steps that wait, and the batch being written."""

    def __init__(self) -> None:
        self._steps: list[DiskStep] = []
        self._pending: PendingBatch | None = None
        self._number = 0
        """The number of the last batch that was taken."""

    @property
    def pending_number(self) -> int:
        """The number of the batch being written; 0 if the disk is idle."""
        if self._pending is None:
            return 0
        return self._number

    def add(self, step: DiskStep) -> None:
        self._steps.append(step)

    def add_entries(self, log: Window, digest_zxid: int = 0, digest: int = 0) -> None:
        """Turn the appended entries into a step, before the next step of another kind.

        It has the commit watermark of this moment. With a later one, entries that a following
        Truncate removes would look committed after a crash between the two steps.
        """
        if log.has_unflushed:
            self._steps.append(Append(log.take_unflushed(), log.committed, digest_zxid, digest))

    def add_truncation(self, zxid: int) -> None:
        if self._pending is not None:
            # Entries that are cut must not count as saved when their batch is done.
            self._pending.last = min(self._pending.last, zxid)
        self._steps.append(Truncate(zxid))

    def take_batch(
        self,
        log: Window,
        identity: Identity | None,
        staging: Staging | None,
        digest_zxid: int,
        digest: int,
    ) -> DiskBatch | None:
        """All steps so far as one batch; None if there are none, or a batch is being written."""
        if self._pending is not None:
            return None
        if staging is None:
            self.add_entries(log, digest_zxid, digest)
        else:
            # The digest is that of the old state, so it does not belong into the new log.
            self.add_entries(staging.log)
        if not self._steps:
            return None
        self._number += 1
        batch = DiskBatch(self._number, self._steps)
        self._steps = []
        self._pending = PendingBatch(log, identity, staging)
        return batch

    def finish_batch(self, number: int) -> PendingBatch:
        """The disk has written that batch.  Returns the state that is durable now."""
        batch = self._pending
        assert batch is not None and number == self._number, "an unknown batch was saved"
        self._pending = None
        return batch
