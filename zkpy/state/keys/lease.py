"""A lease, with the rows of the keys that end with it."""

from zkpy.state.keys.row import key_of
from zkpy.state.keys.table import ALL, SortedRows


class Lease:
    __slots__ = ("rows", "ttl")

    def __init__(self, ttl: int) -> None:
        self.ttl = ttl
        """The granted time, in seconds."""
        self.rows = SortedRows()
        """The same objects as in the table of the keyspace."""

    @property
    def keys(self) -> list[bytes]:
        """The keys of the rows, in byte order."""
        return [key_of(row) for row in self.rows.between(b"", None, ALL)]
