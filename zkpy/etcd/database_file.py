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

The description comes first, so all sizes are added up before the first page is made.  A thread does
that, in calls that are short enough for the event loop not to wait.
"""

import heapq
import struct
from array import array
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import accumulate, chain, count, islice, pairwise, repeat
from operator import add, itemgetter, sub
from typing import Final, NamedTuple

from zkpy.base.steps import batched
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
_RUN_BITS: Final = 12
"""Rows whose revisions differ only in this number of bits are sorted together."""


class _Entries(NamedTuple):
    """The content of a bucket, in order of keys.  The keys are made each time they are needed."""

    keys: Callable[[], Iterable[bytes]]
    values: Sequence[bytes]

    @classmethod
    def of(cls, entries: dict[bytes, bytes]) -> "_Entries":
        return cls(entries.keys, [*entries.values()])


class DatabaseFile:
    """Reads the file, from its beginning on."""

    def __init__(
        self,
        revision: int,
        blocks: list[list[bytes]],
        leases: dict[int, Lease],
        users: dict[bytes, bytes],
    ) -> None:
        """`blocks` of rows and `leases` are in any order.  `users` are in order of keys."""
        compacted = REVISION.pack(revision, b"_", 0)
        about = {b"finishedCompactRev": compacted, b"scheduledCompactRev": compacted}
        terms = (
            (_LEASE_ID.pack(lease), StoredLease(ID=lease, TTL=held.ttl).encode())
            for lease, held in leases.items()
        )
        trees: dict[bytes, _Tree] = {}
        end = _BUCKETS + 1
        for name, entries in (
            (b"key", _sort_by_revision(blocks)),
            (b"lease", _Entries.of(dict(heapq.merge(*map(sorted, batched(terms)))))),
            (b"meta", _Entries.of(about)),
            (ZKPY_AUTH, _Entries.of(users)),
        ):
            trees[name] = _Tree(entries, end)
            end = trees[name].end
        self.size = end * PAGE_BYTES
        self._pages = _encode_all(trees, end)

    def read(self) -> bytes:
        """The next part; empty behind the last one."""
        part = bytearray()
        for page in self._pages:
            part += page
            if len(part) >= PART_BYTES:
                break
        return bytes(part)


def _sort_by_revision(blocks: list[list[bytes]]) -> _Entries:
    """The key of an entry is its revision, and a number that tells those of one revision apart."""
    runs: defaultdict[int, list[bytes]] = defaultdict(list)
    for row in chain.from_iterable(blocks):
        runs[number_of(row, MODIFIED) >> _RUN_BITS].append(row)
    revisions = array("q")
    rows: list[bytes] = []
    for start in sorted(runs):
        run = runs.pop(start)
        pairs = sorted([(number_of(row, MODIFIED), row) for row in run], key=itemgetter(0))
        revisions.extend(map(itemgetter(0), pairs))
        rows += map(itemgetter(1), pairs)
    return _Entries(lambda: map(REVISION.pack, revisions, repeat(b"_"), count()), rows)


class _Page(NamedTuple):
    number: int
    first: bytes
    """The first key on the page."""
    entries: int
    size: int

    @property
    def end(self) -> int:
        """The number of the next page."""
        return self.number - -self.size // PAGE_BYTES


def _share_out(sizes: Iterable[tuple[bytes, int]], number: int, least: int) -> list[_Page]:
    """Pages from this number on, for entries with these keys and sizes.  If there are several
    pages, each has at `least` that number of entries."""
    pages: list[_Page] = []
    first, entries, size = b"", 0, PAGE.size
    for key, more in sizes:
        if size + more > PAGE_BYTES and entries >= least:
            pages.append(_Page(number, first, entries, size))
            number = pages[-1].end
            entries, size = 0, PAGE.size
        if not entries:
            first = key
        entries += 1
        size += more
    if pages and entries < least:
        last = pages.pop()
        number, first = last.number, last.first
        entries, size = entries + last.entries, size + last.size - PAGE.size
    return [*pages, _Page(number, first, entries, size)]


class _Tree:
    """The pages of a bucket, from the number `start` on."""

    def __init__(self, entries: _Entries, start: int) -> None:
        self._entries = entries
        pairs = zip(entries.keys(), entries.values, strict=True)
        sizes = ((key, ENTRY.size + len(key) + len(value)) for key, value in pairs)
        self._levels = [_share_out(sizes, start, least=1)]
        while len(self._levels[-1]) > 1:
            below = self._levels[-1]
            sizes = ((page.first, CHILD.size + len(page.first)) for page in below)
            self._levels.append(_share_out(sizes, below[-1].end, least=2))
        (self._top,) = self._levels[-1]
        self.end = self._top.end

    def describe(self) -> bytes:
        return BUCKET.pack(self._top.number, 0)

    def encode(self) -> Iterator[bytes]:
        keys, values = iter(self._entries.keys()), iter(self._entries.values)
        for page in self._levels[0]:
            yield _encode_leaf(
                page.number, [*islice(keys, page.entries)], [*islice(values, page.entries)]
            )
        for below, level in pairwise(self._levels):
            children = iter(below)
            for page in level:
                yield _encode_branch(page.number, list(islice(children, page.entries)))


def _encode_all(trees: dict[bytes, _Tree], end: int) -> Iterator[bytes]:
    for number in (0, 1):
        about = DESCRIBED.pack(MAGIC, _VERSION, PAGE_BYTES, 0, _BUCKETS, 0, 2, end, number)
        yield _encode_page(number, DESCRIPTION, 0, about + struct.pack("<Q", fnv(about)))
    yield _encode_page(2, FREE, 0, b"")
    yield _encode_leaf(_BUCKETS, [*trees], [tree.describe() for tree in trees.values()], kind=1)
    for tree in trees.values():
        yield from tree.encode()


def _encode_leaf(number: int, keys: list[bytes], values: list[bytes], kind: int = 0) -> bytes:
    key_sizes, value_sizes = [*map(len, keys)], [*map(len, values)]
    starts = accumulate(map(add, key_sizes, value_sizes), initial=ENTRY.size * len(keys))
    ways = map(sub, starts, count(0, ENTRY.size))
    heads = map(ENTRY.pack, repeat(kind), ways, key_sizes, value_sizes)
    data = b"".join(chain(heads, *zip(keys, values, strict=True)))
    return _encode_page(number, LEAF, len(keys), data)


def _encode_branch(number: int, children: list[_Page]) -> bytes:
    heads, data = bytearray(), bytearray()
    for child in children:
        way = CHILD.size * len(children) - len(heads) + len(data)
        heads += CHILD.pack(way, len(child.first), child.number)
        data += child.first
    return _encode_page(number, BRANCH, len(children), heads + data)


def _encode_page(number: int, kind: int, entries: int, data: bytes | bytearray) -> bytes:
    pages = -(-(PAGE.size + len(data)) // PAGE_BYTES)
    head = PAGE.pack(number, kind, entries, pages - 1)
    return head + data.ljust(pages * PAGE_BYTES - len(head), b"\0")
