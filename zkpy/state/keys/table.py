"""Rows in the byte order of their keys, in blocks.

A row holds its key, so a block is a sorted list of rows alone: half the memory of a dictionary with
a sorted list of keys.  A look-up compares the last keys of the blocks, then a few rows.

Theory of operation.  A copy shares all blocks with the table.  The table then copies a block before
the first change of it: `_Block.age` is the number of copies that were made before the block was new
or copied itself.
"""

from bisect import bisect_left
from typing import Final

from mypy_extensions import i64

from zkpy.state.keys.row import key_of

ALL: Final = 1 << 62
"""As a limit on the number of rows: no limit."""
BLOCK: Final = 128
"""The most rows of a block."""
SCATTERED: Final = 4
"""Up to this many rows of a block are removed one by one.  For more, a new block is quicker."""


class _Block:
    __slots__ = ("age", "rows")

    def __init__(self, rows: list[bytes], age: int) -> None:
        self.rows = rows
        self.age = age


def _place(rows: list[bytes], key: bytes) -> i64:
    """Where the first row with this key or a later one is, or would be."""
    low: i64 = 0
    high: i64 = len(rows)
    while low < high:
        middle = (low + high) >> 1
        if key_of(rows[middle]) < key:
            low = middle + 1
        else:
            high = middle
    return low


class SortedRows:
    """key -> row, in order of keys."""

    __slots__ = ("_age", "_blocks", "_lasts", "count")

    def __init__(self) -> None:
        self.count = 0
        self._blocks: list[_Block] = []
        self._lasts: list[bytes] = []
        """The last key of each block."""
        self._age = 0

    def get(self, key: bytes) -> bytes | None:
        at = bisect_left(self._lasts, key)
        if at == len(self._lasts):
            return None
        rows = self._blocks[at].rows
        row = rows[_place(rows, key)]
        return row if key_of(row) == key else None

    def put(self, key: bytes, row: bytes) -> bytes | None:
        """Add or replace the row of this key; returns the one before."""
        at = bisect_left(self._lasts, key)
        if at == len(self._lasts):
            self._append(key, row)
            return None
        rows = self._own(at)
        place = _place(rows, key)
        before = rows[place]
        if key_of(before) == key:
            rows[place] = row
            return before
        rows.insert(place, row)
        self.count += 1
        if len(rows) > BLOCK:
            self._split(at, BLOCK // 2)
        return None

    def _append(self, key: bytes, row: bytes) -> None:
        """Add a row behind all others.  Keys often come in order: then blocks stay full."""
        self.count += 1
        last = len(self._blocks) - 1
        if last < 0 or len(self._blocks[last].rows) == BLOCK:
            self._blocks.append(_Block([row], self._age))
            self._lasts.append(key)
        else:
            self._own(last).append(row)
            self._lasts[last] = key

    def _split(self, at: int, half: int) -> None:
        rows = self._blocks[at].rows
        self._blocks.insert(at + 1, _Block(rows[half:], self._age))
        del rows[half:]
        self._lasts.insert(at, key_of(rows[half - 1]))

    def remove(self, key: bytes) -> bytes | None:
        """Remove the row of this key; returns it."""
        at = bisect_left(self._lasts, key)
        if at == len(self._lasts):
            return None
        rows = self._own(at)
        place = _place(rows, key)
        row = rows[place]
        if key_of(row) != key:
            return None
        del rows[place]
        self.count -= 1
        if not rows:
            del self._blocks[at]
            del self._lasts[at]
        elif place == len(rows):
            self._lasts[at] = key_of(rows[place - 1])
        return row

    def remove_rows(self, rows: list[bytes]) -> None:
        """Remove rows of the table, which are given in order.  Whole blocks go at once."""
        done: i64 = 0
        end: i64 = len(rows)
        left = self.count - len(rows)
        while done < end:
            at = bisect_left(self._lasts, key_of(rows[done]))
            behind = at
            while behind < len(self._blocks) and (size := self._all_of(behind, rows, done)):
                done += size
                behind += 1
            if behind > at:
                del self._blocks[at:behind]
                del self._lasts[at:behind]
                continue
            if done + SCATTERED >= end or key_of(rows[done + SCATTERED]) > self._lasts[at]:
                self.remove(key_of(rows[done]))
                done += 1
                continue
            kept: list[bytes] = []
            for row in self._blocks[at].rows:
                if done < end and row is rows[done]:
                    done += 1
                else:
                    kept.append(row)
            self._blocks[at] = _Block(kept, self._age)
            self._lasts[at] = key_of(kept[len(kept) - 1])
        self.count = left

    def _all_of(self, at: int, rows: list[bytes], start: i64) -> i64:
        """The size of the block if all of its rows are in `rows`, from `start` on; else 0."""
        held = self._blocks[at].rows
        size: i64 = len(held)
        last = start + size - 1
        if last >= len(rows) or held[0] is not rows[start] or held[size - 1] is not rows[last]:
            return 0
        return size

    def _own(self, at: int) -> list[bytes]:
        """The rows of a block, to be changed."""
        block = self._blocks[at]
        if block.age != self._age:
            block.rows = block.rows.copy()
            block.age = self._age
        return block.rows

    def between(self, start: bytes, end: bytes | None, limit: int) -> list[bytes]:
        """Rows from the key `start` to before `end` (None: to the last one), at most `limit`."""
        found: list[bytes] = []
        at = bisect_left(self._lasts, start)
        first = True
        while at < len(self._blocks) and len(found) < limit:
            rows = self._blocks[at].rows
            low: i64 = _place(rows, start) if first else 0
            first = False
            last = end is not None and self._lasts[at] >= end
            high: i64 = _place(rows, end) if last and end is not None else len(rows)
            room: i64 = limit - len(found)
            if high - low > room:
                high = low + room
            found += rows if low == 0 and high == len(rows) else rows[low:high]
            if last:
                break
            at += 1
        return found

    def start_of_last(self, start: bytes, end: bytes | None, count: int) -> bytes:
        """The first key of the last `count` rows of a range, or `start` if it has fewer rows."""
        at = len(self._lasts) if end is None else bisect_left(self._lasts, end)
        place = self._before(end, at) - count
        while place < 0 < at:
            at -= 1
            place += len(self._blocks[at].rows)
        return start if place < 0 else max(start, key_of(self._blocks[at].rows[place]))

    def number(self, start: bytes, end: bytes | None) -> int:
        """How many rows `between` would find: a look at each of their blocks, not at each row."""
        if end is not None and end <= start:
            return 0
        first = bisect_left(self._lasts, start)
        return self._before(end, first) - self._before(start, first)

    def _before(self, key: bytes | None, first: i64) -> int:
        """How many rows have a lower key, from the block `first` on.  None is behind all keys."""
        at: i64 = len(self._lasts) if key is None else bisect_left(self._lasts, key)
        number: i64 = 0
        if key is not None and at < len(self._lasts):
            number = _place(self._blocks[at].rows, key)
        while first < at:
            number += len(self._blocks[first].rows)
            first += 1
        return number

    def freeze(self) -> "SortedRows":
        """The table as it is now.  A change of one of the two does not show in the other."""
        frozen = SortedRows()
        frozen._age = 1
        frozen.count = self.count
        frozen._blocks = [_Block(rows, 0) for rows in self.copy()]
        frozen._lasts = self._lasts.copy()
        return frozen

    def copy(self) -> list[list[bytes]]:
        """All rows as they are now, in lists that nothing changes any more."""
        self._age += 1
        return [block.rows for block in self._blocks]

    def extend(self, rows: list[bytes]) -> None:
        """Add rows behind all others, in order."""
        for row in rows:
            self._append(key_of(row), row)
