"""A table by ids, in many small dictionaries: the shelves.

A single dictionary with 500,000 rows would take 12 ms to grow, and 19 ms to be copied for a
snapshot.  A copy shares all shelves with the table, which copies each before its next change.
"""

from abc import abstractmethod
from typing import Generic, TypeVar

V = TypeVar("V")


class Shelves(Generic[V]):
    """id -> value."""

    __slots__ = ("_count", "_shared", "_shelves")

    def __init__(self) -> None:
        self._shelves: dict[int, dict[int, V]] = {}
        """No shelf is empty."""
        self._shared: dict[int, None] = {}
        """Shelves that a copy has, too."""
        self._count = 0

    @abstractmethod
    def _shelf_of(self, id: int) -> int: ...

    def __len__(self) -> int:
        return self._count

    def __contains__(self, id: int) -> bool:
        return self.get(id) is not None

    def get(self, id: int) -> V | None:
        shelf = self._shelves.get(self._shelf_of(id))
        return None if shelf is None else shelf.get(id)

    def put(self, id: int, value: V) -> None:
        shelf = self._own_shelf(self._shelf_of(id))
        assert id not in shelf, f"{id:#x} exists"
        shelf[id] = value
        self._count += 1

    def pop(self, id: int) -> V | None:
        """Remove a row, if there is one; returns its value."""
        if self.get(id) is None:
            return None
        at = self._shelf_of(id)
        shelf = self._own_shelf(at)
        if len(shelf) == 1:
            del self._shelves[at]
        self._count -= 1
        return shelf.pop(id)

    def _share(self) -> dict[int, dict[int, V]]:
        """The shelves, which this table changes no more."""
        self._shared = dict.fromkeys(self._shelves)
        return self._shelves.copy()

    def _own_shelf(self, at: int) -> dict[int, V]:
        if at in self._shared:
            del self._shared[at]
            self._shelves[at] = self._shelves[at].copy()
        return self._shelves.setdefault(at, {})
