"""When a leader's new proposals leave, as one batch, for the disks of the members.

Each batch costs every member a write, a sync and some messages, for one proposal as for a hundred.
So new proposals first wait until the last batch is committed. Then they wait for more: the clients
that it answered send their next writes at once, and a batch of the few that came early would hold
up all others. Neither wait is longer than `patience_ms`, since some members may be far away, and
some clients have nothing more to write. A client that writes alone never waits. A server with a
quick disk may end the second wait early (`hurry`).

Where the quorum is in another zone, the first wait is mostly for the network, while processors and
disks are idle.  There, proposals wait only if they come so fast that batches save much work.
"""

from typing import Final

NEVER: Final = 1 << 61  # mypyc keeps a larger number as an object
RETURNING: Final = 75
"""Per cent of the proposals answered or waiting at a commit that the next batch waits for."""
BUSY_PROPOSALS: Final = 100
BUSY_MS: Final = 50
"""A leader is busy while it makes `BUSY_PROPOSALS` within this time."""


class Batches:
    """The batches of one leadership."""

    def __init__(self, patience_ms: int) -> None:
        """`patience_ms` 0: no proposal waits."""
        self._patience_ms = patience_ms
        self._last = 0
        """Number of proposals in the last batch."""
        self._wanted = 0
        """The number of proposals with which the next batch leaves; `NEVER` until the last batch is
        committed."""
        self._until = 0
        """When the next batch leaves even with fewer proposals."""
        self.is_quorum_far = False
        self._counted = 0
        self._counted_since = 0
        self._busy_until = 0

    def schedule_release(self, waiting: int, committed: bool, now: int) -> int:
        """When the proposals that wait leave if no more come: `now`, or later.

        `committed`: the last batch is committed.
        """
        if committed and self._wanted == NEVER:
            self._wanted = (self._last + waiting) * RETURNING // 100
            self._until = now + self._patience_ms
        if not waiting:
            return NEVER
        may_wait = not self.is_quorum_far or now < self._busy_until
        if may_wait and waiting < self._wanted and now < self._until:
            return self._until
        if self.is_quorum_far:
            self._count(waiting, now)
        self._last = waiting
        self._wanted = NEVER
        self._until = now + self._patience_ms
        return now

    def _count(self, proposals: int, now: int) -> None:
        self._counted += proposals
        if self._counted >= BUSY_PROPOSALS:
            if now - self._counted_since <= BUSY_MS:
                self._busy_until = now + BUSY_MS
            self._counted = 0
            self._counted_since = now

    def hurry(self) -> None:
        """The proposals that wait leave with the next call of `schedule_release`."""
        self._wanted = 0
