"""Reads, sorts and other loops over the rows of a table, a part in each pass.

All of them may raise `Later`: see `zkpy.state.keys.work`.  The `end` of a range is the first key
behind it, or None for no end.
"""

from collections.abc import Callable, Iterator
from heapq import merge
from itertools import islice
from typing import Any, Final

from zkpy.state.keys.row import key_of
from zkpy.state.keys.table import Table
from zkpy.state.keys.work import ALL, FEW, Work

MERGE_WEIGHT: Final = 2
"""To merge a row takes as long as to look at so many."""
HEAVY: Final = 10 * FEW
"""Even a few rows take passes if they count for more."""


def _add_next(part: list[bytes], made: tuple[Iterator[bytes], list[bytes]]) -> None:
    """Add as many of the merged rows as the part has."""
    made[1].extend(islice(made[0], len(part)))


class Scanner:
    """A table, and the work of the present request on it."""

    __slots__ = ("_is_draft", "changed", "table", "work")

    def __init__(self) -> None:
        self.table = Table()
        self.work: Work | None = None
        """That of the present request; without one, everything is done at once."""
        self.changed = False
        """Whether the present transaction has changed something."""
        self._is_draft = False

    def read(self, start: bytes, end: bytes | None, limit: int) -> list[bytes]:
        return self._read(self.table, start, end, limit)

    def _read(self, table: Table, start: bytes, end: bytes | None, limit: int) -> list[bytes]:
        if limit > FEW:
            limit = min(limit, table.number(start, end))
        work = self._work_on(limit, 0)  # slices take next to no time
        if work is None:
            return table.between(start, end, limit)
        found: list[bytes] = work.task([]).made
        while len(found) < limit:
            begin = key_of(found[len(found) - 1]) + b"\0" if found else start
            found += table.between(begin, end, work.take(limit - len(found)))
        return found

    @property
    def may_pause(self) -> bool:
        """Other clients must not see a half of a transaction."""
        return self._is_draft or not self.changed

    def _work_on(self, count: int, weight: int = 1) -> Work | None:
        """None if so many rows are done at once."""
        if (count > FEW or count * weight > HEAVY) and self.may_pause:
            return self.work
        if self.work is not None:
            self.work.looked += count * weight
        return None

    def gather(
        self,
        rows: list[Any],
        act: Callable[[list[Any], Any], None],
        made: Any,
        weight: int = 1,
        first: int = 0,
        end: int = ALL,
    ) -> Any:
        """Have `act(rows, made)` add to `made` what it finds in `rows[first:end]`, which may be
        other things than rows; returns `made`.  Each counts for `weight` of those that a pass may
        look at.  A caller's own slice would be made again in each pass."""
        end = min(end, len(rows))
        work = self._work_on(end - first, weight)
        if work is None:
            act(rows if end - first == len(rows) else rows[first:end], made)
            return made
        task = work.task(made)
        task.at = max(task.at, first)
        while task.at < end:
            behind = task.at + (work.take(weight * (end - task.at)) + weight - 1) // weight
            act(rows[task.at : behind], task.made)
            task.at = behind
        return task.made

    def go_through(
        self,
        rows: list[bytes],
        act: Callable[[Any, bytes], None],
        make: Callable[[], Any],
        weight: int,
    ) -> Any:
        """Like `gather`, where even a few rows take long: `act(made, row)` is called for each, with
        what `make` has returned."""
        work = self._work_on(weight * len(rows)) or Work()
        task = work.task(None)
        if task.made is None:
            task.made = make()
        while task.at < len(rows):
            work.take(weight)
            act(task.made, rows[task.at])
            task.at += 1
        return task.made

    def sort(
        self,
        rows: list[bytes],
        key: Callable[[bytes], Any],
        descends: bool = False,
        limit: int = ALL,
    ) -> list[bytes]:
        """The first `limit` rows in order, or more.  Parts are sorted first, and then merged."""

        def add(part: list[bytes], runs: list[list[bytes]]) -> None:
            runs.append(sorted(part, key=key, reverse=descends)[:limit])

        if self._work_on(len(rows)) is None:
            return sorted(rows, key=key, reverse=descends)
        merged = merge(*self.gather(rows, add, []), key=key, reverse=descends)
        found: list[bytes] = self.gather(rows, _add_next, (merged, []), MERGE_WEIGHT, end=limit)[1]
        return found
