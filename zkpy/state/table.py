"""ShardedDict: a table by paths that may have millions of rows.

A Python dictionary that grows moves all of its entries at once: at a million this takes 60 ms, in
which the server would answer no client.  To copy it takes 30 to 100 ms.  So a table is a list of
small dictionaries, its parts, and no step handles more than a few of them.

Theory of operation.  This is extendible hashing.  The list has a power of two places, and a key's
number ends with the number of its place.  A part that is full is split by one more bit; if it had
only one place, the list is doubled first.  So a table with few rows is one dictionary, in order of
creation; a larger one has no order.

A copy is made part by part.  Until it comes to a part, the table notes what each changed key had
before.
"""

from collections import deque
from collections.abc import Iterable, Iterator
from typing import Any, Final, Generic, TypeVar

from mypy_extensions import i64

from zkpy.state.znode import OVERHEAD_BYTES

V = TypeVar("V")
Row = tuple[str, bytes]

PART: Final = 5461
"""The most rows of a part: as many as fit a dictionary of 8,192 slots.  A split takes 0.5 ms."""
_SPREAD: Final = 16
"""The most places for each part.  Thousands of names that differ in their last two characters alone
stay together: to part them from all others would take more places than there are names."""
_NEAR_MAX: Final = 4096
_MISSES: Final = 8
"""One in this many znodes that are not in the small dictionary is copied there.  That finds the
popular ones, and costs the others almost nothing."""


def _room_of(bits: i64) -> int:
    """The parts of a large table have half as many rows.  These are not in the processor's caches,
    and one create may split parts of four tables."""
    return PART * (8 - min(int(bits), 4)) // 8


class _Part:
    __slots__ = ("bits", "room", "rows")

    def __init__(self, rows: dict[str, Any], bits: i64) -> None:
        self.rows = rows
        self.bits = bits
        """How many of the last bits are the same in the numbers of all keys of the part."""
        self.room = _room_of(bits)
        """The part is split when it has more rows than this."""


def _number_of(key: str) -> i64:
    """The number of a key, whose last bits choose its part.

    Names that were created in a row mostly differ in their last characters.  So they are together,
    in this table as in memory: snapshots take half of the time.  Beyond ASCII, two characters could
    tell millions of names apart, and one part would have them all."""
    number: i64 = hash(key[:-2] if key.isascii() else key)
    return number


def _with_hashes() -> dict[str, Any]:
    """A dictionary that keeps the hash beside each key.

    CPython leaves the hashes out where all keys are strings, and reads them from the string of each
    entry that a look-up meets: often a cache miss more.  A dictionary that has once had another key
    keeps the hashes for good, at 8 bytes an entry.
    """
    table: dict[Any, Any] = {None: None}
    del table[None]
    return table


class ShardedDict(Generic[V]):
    """A dictionary that never moves or copies all of its rows at once."""

    __slots__ = ("_copies", "_mask", "_only", "_places", "_rows")

    def __init__(self, rows: Iterable[tuple[str, V]] = ()) -> None:
        self._only: dict[str, Any] | None = _with_hashes()
        """The rows of a table with one part."""
        self._places = [_Part(self._only, 0)]
        self._rows = [self._only]
        """The rows of the part in each place.  This saves a look-up one cache miss."""
        self._mask: i64 = 0
        self._copies: list[Copy[V]] = []
        """The copies of this table that are not complete yet."""
        self.update(rows)

    def _part_of(self, key: str) -> _Part:
        if self._mask == 0:
            return self._places[0]
        return self._places[_number_of(key) & self._mask]

    def get(self, key: str) -> V | None:
        rows = self._only
        if rows is None:
            rows = self._rows[_number_of(key) & self._mask]
        return rows.get(key) if rows else None  # most trees have no ACLs and no containers

    def __getitem__(self, key: str) -> V:
        value: V = self._part_of(key).rows[key]
        return value

    def __contains__(self, key: str) -> bool:
        rows = self._only
        return key in self._part_of(key).rows if rows is None else key in rows

    def __len__(self) -> int:
        return sum([len(part.rows) for part in self.parts()])

    def __bool__(self) -> bool:
        rows = self._only
        return any(self._rows) if rows is None else len(rows) > 0

    def __setitem__(self, key: str, value: V) -> None:
        part = self._part_of(key)
        if self._copies:
            self._note(part, key)
        rows = part.rows
        rows[key] = value
        if len(rows) > part.room:
            self._split(part)

    def __delitem__(self, key: str) -> None:
        part = self._part_of(key)
        if self._copies:
            self._note(part, key)
        del part.rows[key]

    def pop(self, key: str) -> V | None:
        """Remove a row, if there is one; returns its value."""
        value = self.get(key)
        if value is not None:
            del self[key]
        return value

    def update(self, rows: Iterable[tuple[str, V]]) -> None:
        for key, value in rows:
            self[key] = value

    def _note(self, part: _Part, key: str) -> None:
        for copy in self._copies:
            copy.note(part, key)

    def _split(self, part: _Part) -> None:
        bit: i64 = 1 << part.bits
        if bit > self._mask and len(self._places) > _SPREAD * len(self.parts()):
            part.room *= 2
            return
        number: i64 = 0
        stays, goes = _with_hashes(), _with_hashes()
        for key, value in part.rows.items():
            number = _number_of(key)
            if number & bit:
                goes[key] = value
            else:
                stays[key] = value
        for copy in self._copies.copy():
            copy.take(part)
        if bit > self._mask:
            self._places += self._places
            self._rows += self._rows
            self._mask = 2 * self._mask + 1
        part.rows, self._only = stays, None
        part.bits, part.room = part.bits + 1, _room_of(part.bits + 1)
        other = _Part(goes, part.bits)
        place = number & (bit - 1)
        while place <= self._mask:
            self._rows[place] = stays
            self._places[place + bit], self._rows[place + bit] = other, goes
            place += 2 * bit

    # All rows.  The table must not change during an iteration.

    def parts(self) -> list[_Part]:
        return self._places if self._mask == 0 else list(dict.fromkeys(self._places))

    def __iter__(self) -> Iterator[str]:
        for part in self.parts():
            yield from part.rows

    def keys(self) -> Iterator[str]:
        return iter(self)

    def values(self) -> Iterator[V]:
        for part in self.parts():
            yield from part.rows.values()

    def items(self) -> Iterator[tuple[str, V]]:
        for part in self.parts():
            yield from part.rows.items()

    def visit(self) -> Iterator[str]:
        """The keys, while the table may change.  Each key that stays in it comes once."""
        for rows in [part.rows for part in self.parts()]:  # a split leaves these as they are
            yield from list(rows)

    def copy(self) -> "Copy[V]":
        """A copy of all rows as they are now."""
        return Copy(self)


class Copy(Generic[V]):
    """The rows of a table as they were when this was made.

    Call `advance` now and then until it is `complete`, or `give_up`: changes of the table take
    longer meanwhile.
    """

    __slots__ = ("_copies", "_pieces", "_waiting")

    def __init__(self, table: ShardedDict[V]) -> None:
        self._waiting: dict[_Part, dict[str, Any] | None] = dict.fromkeys(table.parts())
        """The parts that are not copied yet, and what changed keys had before; None: nothing."""
        self._pieces: deque[tuple[list[str], list[V]]] = deque()
        self._copies = table._copies
        self._copies.append(self)
        self.advance(1)  # a small table has no other part

    @property
    def complete(self) -> bool:
        return not self._waiting

    def note(self, part: _Part, key: str) -> None:
        """Remember the value of a key that is about to change, unless its part is copied."""
        if part in self._waiting:
            before = self._waiting[part]
            if before is None:
                before = self._waiting[part] = {}
            if key not in before:
                before[key] = part.rows.get(key)

    def take(self, part: _Part) -> None:
        """Copy a part, unless that is done."""
        if part not in self._waiting:
            return
        rows, before = part.rows, self._waiting.pop(part) or {}
        now = {key: rows.get(key) for key in before}
        _put_all(rows, before)
        self._pieces.append((list(rows), list(rows.values())))
        _put_all(rows, now)
        if not self._waiting:
            self._copies.remove(self)

    def advance(self, count: int) -> None:
        """Copy at least `count` more rows, at about 50 ns each."""
        while count > 0 and self._waiting:
            part = next(iter(self._waiting))
            count -= len(part.rows)
            self.take(part)

    def give_up(self) -> None:
        """Drop the copy."""
        self._pieces.clear()
        if self._waiting:
            self._waiting.clear()
            self._copies.remove(self)

    def rows(self) -> Iterator[tuple[str, V]]:
        """All rows, once; those not copied yet are copied now."""
        while self._pieces or self._waiting:
            if self._pieces:
                keys, values = self._pieces.popleft()
                yield from zip(keys, values, strict=True)
            else:
                self.advance(1)


def _put_all(rows: dict[str, Any], values: dict[str, Any]) -> None:
    """Set the rows to these values, and remove a row whose value is None."""
    for key, value in values.items():
        if value is None:
            rows.pop(key, None)
        else:
            rows[key] = value


class ZnodeTable(ShardedDict[bytes]):
    """path -> znode.

    A look-up among a million rows misses the processor's caches and takes 0.5 to 1 us, a quarter of
    a whole read.  Clients mostly read the same few thousand znodes, so a small dictionary in front
    of a table with several parts holds those."""

    __slots__ = ("_missed", "_near")

    def __init__(self, rows: Iterable[Row] = ()) -> None:
        self._near: dict[str, bytes] = _with_hashes()
        """A small cache of popular znodes, which is emptied when it is full."""
        self._missed = 0
        ShardedDict.__init__(self, rows)

    def get(self, key: str) -> bytes | None:
        rows = self._only
        if rows is not None:
            return rows.get(key)
        znode = self._near.get(key)
        return self._get_far(key) if znode is None else znode

    def _get_far(self, path: str) -> bytes | None:
        znode = ShardedDict.get(self, path)
        self._missed += 1
        if self._missed >= _MISSES and znode is not None:
            self._missed = 0
            if len(self._near) >= _NEAR_MAX:
                self._near.clear()
            self._near[path] = znode
        return znode

    def __setitem__(self, key: str, value: bytes) -> None:
        ShardedDict.__setitem__(self, key, value)
        if self._near and key in self._near:
            self._near[key] = value

    def __delitem__(self, key: str) -> None:
        ShardedDict.__delitem__(self, key)
        if self._near:
            self._near.pop(key, None)

    def measure(self, path: str) -> Iterator[tuple[int, int]]:
        """How many znodes there are at `path` and below, and the bytes of their data: the sums
        after each part of the table, which must not change meanwhile."""
        prefix = path + "/"
        top = self.get(path)
        count, size = (0, 0) if top is None else (1, len(top))
        for part in self.parts():
            for below, znode in part.rows.items():
                if below.startswith(prefix):
                    count += 1
                    size += len(znode)
            yield count, size - OVERHEAD_BYTES * count
