"""Reads a file of bbolt, the database in which etcd keeps its data.

The file has pages of one size.  Pages 0 and 1 each describe the database; the valid one with the
later transaction counts.  A bucket is a tree of branch pages and leaf pages, and the tree at the
top lists the buckets.  A small bucket has its only page inside its own entry.
"""

import struct
from collections.abc import Iterator
from typing import Final

from zkpy.base.errors import CorruptionError
from zkpy.etcd.bolt_format import BRANCH, BUCKET, CHILD, DESCRIBED, ENTRY, LEAF, MAGIC, PAGE, fnv
from zkpy.offline.backups.archive import Contents

_CHECKSUM: Final = struct.Struct("<Q")
_DEPTH_MAX: Final = 64
"""No real tree is nearly this deep.  In a damaged file, a page may name itself as its child."""


def is_database(data: Contents) -> bool:
    return data[PAGE.size : PAGE.size + 4] == MAGIC.to_bytes(4, "little")


class Database:
    """The buckets of a file.  Damage raises CorruptionError or struct.error."""

    def __init__(self, data: Contents) -> None:
        self._data = data
        self._page_bytes: int = DESCRIBED.unpack_from(data, PAGE.size)[2]
        if len(data) < 2 * self._page_bytes:
            raise CorruptionError(f"the snapshot is cut short: it has only {len(data):,} bytes")
        _, top, pages = max(self._descriptions(), default=(0, 0, 0))
        if not pages:
            raise CorruptionError("the snapshot is damaged: it has no valid first page")
        size = pages * self._page_bytes
        if len(data) < size:
            raise CorruptionError(f"the snapshot is cut short: {len(data):,} of {size:,} bytes")
        self._buckets = dict(self._walk(data, top * self._page_bytes))

    def _descriptions(self) -> Iterator[tuple[int, int, int]]:
        """Yield the transaction, the top page and the number of pages of each valid description."""
        for start in (PAGE.size, self._page_bytes + PAGE.size):
            end = start + DESCRIBED.size
            if _CHECKSUM.unpack_from(self._data, end)[0] == fnv(self._data[start:end]):
                *_, top, _, _, pages, transaction = DESCRIBED.unpack_from(self._data, start)
                yield transaction, top, pages

    def __contains__(self, bucket: bytes) -> bool:
        return bucket in self._buckets

    def entries(self, bucket: bytes) -> Iterator[tuple[bytes, bytes]]:
        """Return the keys and values of a bucket in order of keys.  A missing bucket is empty."""
        stored = self._buckets.get(bucket)
        if stored is None:
            return iter(())
        top, _ = BUCKET.unpack_from(stored)
        if top == 0:
            return self._walk(stored, BUCKET.size)
        return self._walk(self._data, top * self._page_bytes)

    def _walk(self, data: Contents, start: int) -> Iterator[tuple[bytes, bytes]]:
        for leaf, places in self._find_leaves(data, start, 0):
            for at in places:
                _, offset, key_bytes, value_bytes = ENTRY.unpack_from(leaf, at)
                middle = at + offset + key_bytes
                yield leaf[at + offset : middle], leaf[middle : middle + value_bytes]

    def _find_leaves(
        self, data: Contents, start: int, depth: int
    ) -> Iterator[tuple[Contents, range]]:
        """Yield the bytes that hold each leaf of a tree, and the places of its entries in them."""
        _, kind, count, _ = PAGE.unpack_from(data, start)
        if kind not in (LEAF, BRANCH) or depth > _DEPTH_MAX:
            raise CorruptionError(f"the snapshot is damaged: no page of a tree at byte {start:,}")
        first = start + PAGE.size
        places = range(first, first + count * ENTRY.size, ENTRY.size)
        if kind == LEAF:
            yield data, places
            return
        for at in places:
            child = CHILD.unpack_from(data, at)[2]
            yield from self._find_leaves(self._data, child * self._page_bytes, depth + 1)
