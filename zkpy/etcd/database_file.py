"""Writes keys, leases and users as a database file of etcd.

The file has the present keys and leases, as after a compaction of all history.  It has nothing of
the other protocols, to which etcd's root user has no right.  `zkpy restore` takes it with its users
and roles.  `etcdutl snapshot restore` makes an etcd of it without them: etcd could not check their
passwords, so they are in a bucket that it ignores.

It is a file of bbolt, in pages of 4 KiB.  A page with a longer entry continues in the next ones.

    0, 1     the same description twice: how many pages there are, and where the buckets are
    2        the free pages: none
    3        the buckets, by name
    4 ...    a tree for each bucket: pages with its entries, in order of keys, then pages that list
             those by their first keys, level by level up to a single one

bbolt needs keys in the order of their bytes, and at least two children on a page that lists pages.
It notices a page with one child only when etcd deletes from it, long after the restore.

The description comes first, so all sizes are added up before the first page is made.  That work
pauses after a few hundred entries (`zkpy.base.steps`).
"""

import heapq
import struct
from collections.abc import Iterator
from typing import Final

from librt.strings import BytesWriter, write_i64_be, write_u32_le

from zkpy.base.steps import BATCH_ITEMS, Steps, batched
from zkpy.etcd.bolt_format import (
    BRANCH,
    BUCKET,
    CHILD,
    DESCRIBED,
    DESCRIPTION,
    ENTRY,
    FREE,
    LEAF,
    MAGIC,
    PAGE,
    REVISION,
    ZKPY_AUTH,
    StoredLease,
    fnv,
)
from zkpy.state.keys.lease import Lease
from zkpy.state.keys.row import MODIFIED, number_of

PAGE_BYTES: Final = 4096
PART_BYTES: Final = 1 << 18
"""The size of one message, roughly."""

_VERSION: Final = 2
_BUCKETS: Final = 3
"""The page that lists the buckets."""
_LEASE_ID: Final = struct.Struct(">q")
_RUNS: Final = 2048
_SORTED_AT_ONCE: Final = 2048
_HEAD_BYTES: Final[int] = PAGE.size
_ENTRY_BYTES: Final[int] = ENTRY.size
_REVISION_BYTES: Final[int] = REVISION.size


class _Entries:
    """The content of a bucket, in order of keys."""

    def __init__(self, entries: dict[bytes, bytes]) -> None:
        self._keys = list(entries)
        self.values = list(entries.values())

    def size_of_key(self, at: int) -> int:
        return len(self._keys[at])

    def write_key(self, out: BytesWriter, at: int) -> None:
        out.write(self._keys[at])


class _Rows(_Entries):
    """The key of a row is its revision, and a number that tells those of one revision apart.  The
    keys are not kept, because they would take half as much memory as the rows."""

    def size_of_key(self, at: int) -> int:
        return _REVISION_BYTES

    def write_key(self, out: BytesWriter, at: int) -> None:
        write_i64_be(out, number_of(self.values[at], MODIFIED))
        out.write(b"_")
        write_i64_be(out, at)


class DatabaseFile:
    """Take all steps of `plan`, and then read the file from its beginning on."""

    def __init__(self) -> None:
        self.size = 0
        self._pages: Iterator[bytes] = iter([])

    def plan(
        self,
        revision: int,
        blocks: list[list[bytes]],
        leases: dict[int, Lease],
        users: dict[bytes, bytes],
    ) -> Steps[None]:
        """`blocks` of rows and `leases` are in any order.  `users` are in order of keys."""
        rows, terms = _Rows({}), dict[bytes, bytes]()
        yield from _add_by_revision(rows.values, blocks)
        yield from _add_leases(terms, leases)
        compacted = REVISION.pack(revision, b"_", 0)
        about = {b"finishedCompactRev": compacted, b"scheduledCompactRev": compacted}
        buckets = [rows, _Entries(terms), _Entries(about), _Entries(users)]
        trees: dict[bytes, _Tree] = {}
        end = _BUCKETS + 1
        for name, entries in zip([b"key", b"lease", b"meta", ZKPY_AUTH], buckets, strict=True):
            trees[name] = tree = _Tree(entries, end)
            yield from tree.plan()
            end = tree.top.end
        self.size = end * PAGE_BYTES
        self._pages = _encode_all(trees, end)

    def read(self) -> bytes:
        """The next part; empty behind the last one."""
        part, size = [], 0
        for page in self._pages:
            part.append(page)
            size += len(page)
            if size >= PART_BYTES:
                break
        return b"".join(part)


# --- the order of entries


def _add_by_revision(rows: list[bytes], blocks: list[list[bytes]]) -> Steps[None]:
    """Share the rows of the blocks out among runs of revisions, and add each run in order.  A run
    that is too long to be sorted in one step is shared out again."""
    least, most = 1 << 63, 0
    for block in blocks:
        least, most = _widen(block, least, most)
        yield
    width = max(most - least, 0) // _RUNS + 1
    runs: list[list[bytes]] = [[] for _ in range(_RUNS)]
    for block in blocks:
        _share_out(block, runs, least, width)
        yield
    runs.reverse()
    while runs:
        run = runs.pop()
        if width > 1 and len(run) > _SORTED_AT_ONCE:
            yield from _add_by_revision(rows, list(batched(run)))
        elif run:
            if width > 1:
                run.sort(key=_revision_of)
            rows += run
            yield


def _widen(block: list[bytes], least: int, most: int) -> tuple[int, int]:
    for row in block:
        revision = _revision_of(row)
        least, most = min(least, revision), max(most, revision)
    return least, most


def _share_out(block: list[bytes], runs: list[list[bytes]], least: int, width: int) -> None:
    for row in block:
        runs[(_revision_of(row) - least) // width].append(row)


def _revision_of(row: bytes) -> int:
    return number_of(row, MODIFIED)


def _add_leases(terms: dict[bytes, bytes], leases: dict[int, Lease]) -> Steps[None]:
    runs = []
    for ids in batched(leases):
        runs.append(sorted([(_LEASE_ID.pack(each), each) for each in ids]))
        yield
    for batch in batched(heapq.merge(*runs)):
        for key, lease in batch:
            terms[key] = StoredLease(ID=lease, TTL=leases[lease].ttl).encode()
        yield


# --- pages


class _Page:
    __slots__ = ("entries", "first", "number", "size")

    def __init__(self, number: int, first: int) -> None:
        self.number = number
        self.first = first
        """The place, within the bucket, of the first entry on or below this page."""
        self.entries = 0
        self.size = _HEAD_BYTES

    @property
    def end(self) -> int:
        """The number of the next page."""
        return self.number + _count_pages(self.size)


def _count_pages(size: int) -> int:
    return (size + PAGE_BYTES - 1) // PAGE_BYTES


def _place(pages: list[_Page], first: int, size: int, least: int) -> None:
    """Put an entry on the last page, or on a new one if that is full and has `least` entries."""
    page = pages[-1]
    if page.size + size > PAGE_BYTES and page.entries >= least:
        page = _Page(page.end, first)
        pages.append(page)
    page.entries += 1
    page.size += size


class _Tree:
    """The pages of a bucket, from the number `start` on."""

    def __init__(self, entries: _Entries, start: int) -> None:
        self._entries = entries
        self._levels = [[_Page(start, 0)]]

    @property
    def top(self) -> _Page:
        return self._levels[-1][0]

    def plan(self) -> Steps[None]:
        for start in range(0, len(self._entries.values), BATCH_ITEMS):
            self._place_entries(start)
            yield
        while len(self._levels[-1]) > 1:
            yield from self._add_level(self._levels[-1])

    def _place_entries(self, start: int) -> None:
        entries, leaves = self._entries, self._levels[0]
        for at in range(start, min(start + BATCH_ITEMS, len(entries.values))):
            _place(leaves, at, _ENTRY_BYTES + entries.size_of_key(at) + len(entries.values[at]), 1)

    def _add_level(self, below: list[_Page]) -> Steps[None]:
        pages = [_Page(below[-1].end, 0)]
        for children in batched(below):
            for child in children:
                _place(pages, child.first, CHILD.size + self._entries.size_of_key(child.first), 2)
            yield
        if pages[-1].entries == 1:  # the page before takes the only child
            last = pages.pop()
            pages[-1].entries += 1
            pages[-1].size += last.size - _HEAD_BYTES
        self._levels.append(pages)

    def encode(self) -> Iterator[bytes]:
        for page in self._levels[0]:
            yield _encode_leaf(page.number, self._entries, page.first, page.first + page.entries, 0)
        for height in range(1, len(self._levels)):
            at = 0
            for page in self._levels[height]:
                children = self._levels[height - 1][at : at + page.entries]
                yield _encode_branch(page.number, self._entries, children)
                at += page.entries


def _encode_all(trees: dict[bytes, _Tree], end: int) -> Iterator[bytes]:
    for number in range(2):
        about = DESCRIBED.pack(MAGIC, _VERSION, PAGE_BYTES, 0, _BUCKETS, 0, 2, end, number)
        yield _encode_page(number, DESCRIPTION, 0, about + struct.pack("<Q", fnv(about)))
    yield _encode_page(2, FREE, 0, b"")
    buckets = _Entries({name: BUCKET.pack(tree.top.number, 0) for name, tree in trees.items()})
    yield _encode_leaf(_BUCKETS, buckets, 0, len(trees), 1)
    for tree in trees.values():
        yield from tree.encode()


def _encode_leaf(number: int, entries: _Entries, start: int, stop: int, kind: int) -> bytes:
    out, way = BytesWriter(), _ENTRY_BYTES * (stop - start)
    for at in range(start, stop):
        key_bytes, value_bytes = entries.size_of_key(at), len(entries.values[at])
        write_u32_le(out, kind)  # the four numbers of an `ENTRY`
        write_u32_le(out, way)
        write_u32_le(out, key_bytes)
        write_u32_le(out, value_bytes)
        way += key_bytes + value_bytes - _ENTRY_BYTES
    for at in range(start, stop):
        entries.write_key(out, at)
        out.write(entries.values[at])
    return _encode_page(number, LEAF, stop - start, out.getvalue())


def _encode_branch(number: int, entries: _Entries, children: list[_Page]) -> bytes:
    out, way = BytesWriter(), CHILD.size * len(children)
    for child in children:
        key_bytes = entries.size_of_key(child.first)
        out.write(CHILD.pack(way, key_bytes, child.number))
        way += key_bytes - CHILD.size
    for child in children:
        entries.write_key(out, child.first)
    return _encode_page(number, BRANCH, len(children), out.getvalue())


def _encode_page(number: int, kind: int, entries: int, data: bytes) -> bytes:
    size = _HEAD_BYTES + len(data)
    pages = _count_pages(size)
    head = PAGE.pack(number, kind, entries, pages - 1)
    return b"".join([head, data, bytes(pages * PAGE_BYTES - size)])
