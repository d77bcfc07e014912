"""When a leader's new proposals leave, as one batch, for the disks of the members.

Each batch costs every member a write, a sync and some messages, for one proposal as for a hundred.
So new proposals first wait until the last batch is committed. Then they wait for more: the clients
that it answered send their next writes at once, and a batch of the few that came early would hold
up all others. Neither wait is longer than `patience_ms`, since some members may be far away, and
some clients have nothing more to write. A client that writes alone never waits. A server with a
quick disk may end the second wait early (`hurry`).
"""

from typing import Final

NEVER: Final = 1 << 61  # mypyc keeps a larger number as an object
RETURNING: Final = 75
"""Per cent of the proposals answered or waiting at a commit that the next batch waits for."""


class Batches:
    """The batches of one leadership."""

    __slots__ = ("_last", "_patience_ms", "_until", "_wanted")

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

    def departure(self, waiting: int, committed: bool, now: int) -> int:
        """When the proposals that wait leave if no more come: `now`, or later.

        `committed`: the last batch is committed.
        """
        if committed and self._wanted == NEVER:
            self._wanted = (self._last + waiting) * RETURNING // 100
            self._until = now + self._patience_ms
        if not waiting:
            return NEVER
        if waiting < self._wanted and now < self._until:
            return self._until
        self._last, self._wanted, self._until = waiting, NEVER, now + self._patience_ms
        return now

    def hurry(self) -> None:
        """The proposals that wait leave with the next call of `departure`."""
        self._wanted = 0
