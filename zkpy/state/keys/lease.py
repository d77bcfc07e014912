"""Leases, each with the rows of its keys."""

from collections.abc import Iterator
from operator import itemgetter
from typing import Final

from zkpy.state.keys.row import key_of
from zkpy.state.keys.table import Table
from zkpy.state.keys.work import FEW
from zkpy.state.shelves import Shelves

SHELVES: Final = 4093
"""Most ids are random, so after a copy nearly each change copies a shelf: these must be small."""


class Lease:
    __slots__ = ("rows", "ttl")

    def __init__(self, ttl: int) -> None:
        self.ttl = ttl
        """Seconds."""
        self.rows = Table()
        """The same objects as in the table of the keyspace."""

    @property
    def keys(self) -> Iterator[bytes]:
        """In byte order.  The lease may change meanwhile."""
        return _keys_in(self.rows.copy())


def _keys_in(blocks: list[list[bytes]]) -> Iterator[bytes]:
    for block in blocks:
        yield from map(key_of, block)


class Leases(Shelves[Lease]):
    """id -> lease.  They are on one shelf, the oldest first, until they are more than `FEW`."""

    __slots__ = ("_spread",)

    def __init__(self) -> None:
        Shelves.__init__(self)
        self._spread = 1

    def _shelf_of(self, id: int) -> int:
        return (id >> 10) % self._spread

    def __getitem__(self, id: int) -> Lease:
        found = self.get(id)
        if found is None:
            raise KeyError(id)
        return found

    def put(self, id: int, value: Lease) -> None:
        if self._spread == 1 and self._count == FEW:
            only = self._shelves.pop(0)
            self._spread, self._shared, self._count = SHELVES, {}, 0
            for each, held in only.items():
                Shelves.put(self, each, held)
        Shelves.put(self, id, value)

    def items(self) -> Iterator[tuple[int, Lease]]:
        """All as they are now, whatever changes meanwhile."""
        return _take_all(self._share())

    def values(self) -> Iterator[Lease]:
        return map(itemgetter(1), self.items())

    def __iter__(self) -> Iterator[int]:
        return map(itemgetter(0), self.items())


def _take_all(shelves: dict[int, dict[int, Lease]]) -> Iterator[tuple[int, Lease]]:
    """Those that the table has replaced are freed one by one."""
    for at in sorted(shelves):
        yield from shelves.pop(at).items()
