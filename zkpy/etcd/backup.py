"""All keys as a database file of etcd, which `etcdctl snapshot save` asks for.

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

The description comes first, so all sizes are added up before the first page is made.
"""

import hashlib
import heapq
import struct
from collections.abc import Callable, Iterable, Iterator
from functools import partial
from itertools import islice, pairwise
from typing import Final, NamedTuple, TypeAlias

from zkpy.base.steps import batched
from zkpy.etcd.api import EtcdService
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
from zkpy.etcd.calls import Call, Job, Procedure
from zkpy.etcd.users import lasting_entries
from zkpy.state.keys.keyspaces import ETCD, ETCD_AUTH
from zkpy.state.keys.lease import Lease
from zkpy.state.keys.row import MODIFIED, number_of
from zkpy.wire.etcd import RangeRequest
from zkpy.wire.etcd_admin import SnapshotRequest, SnapshotResponse

PAGE_BYTES: Final = 4096
PART_BYTES: Final = 1 << 18
"""The size of one message, roughly."""

_VERSION: Final = 2
_BUCKETS: Final = 3
"""The page that lists the buckets."""
_NUMBER: Final = struct.Struct(">q")

_Entries: TypeAlias = Callable[[], Iterable[tuple[bytes, bytes]]]
"""Gives keys and values, in order of keys."""


def save(api: EtcdService, call: Call, request: SnapshotRequest) -> Procedure:
    """Send the file, then its SHA-256, which `etcdctl` writes behind it."""
    yield api.read(call, RangeRequest(key=b"\0"))  # then all acknowledged writes are there
    keys = api.keys.keyspace(ETCD)
    users = lasting_entries(api.keys.keyspace(ETCD_AUTH).table)
    make = partial(DatabaseFile, keys.revision, keys.table.copy(), keys.leases.copy(), users)
    file: DatabaseFile = yield Job(make)
    remaining, checksum = file.size, hashlib.sha256()
    while remaining:
        part: bytes = yield Job(file.read)
        checksum.update(part)
        remaining -= len(part)
        call.send(SnapshotResponse(remaining_bytes=remaining, blob=part))
        while not call.has_room:
            yield None
    call.send(SnapshotResponse(blob=checksum.digest()))
    return None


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
        # Parts are sorted, and then joined, so that other threads need not wait.
        parts = [sorted(block, key=_revision_of) for block in blocks]
        rows = [*heapq.merge(*parts, key=_revision_of)]
        compacted = REVISION.pack(revision, b"_", 0)
        about = {b"finishedCompactRev": compacted, b"scheduledCompactRev": compacted}
        runs = [sorted(run) for run in batched(leases.items())]
        terms = {
            _NUMBER.pack(lease): StoredLease(ID=lease, TTL=held.ttl).encode()
            for lease, held in heapq.merge(*runs)
        }
        trees: dict[bytes, _Tree] = {}
        end = _BUCKETS + 1
        for name, entries in (
            (b"key", partial(_by_revision, rows)),
            (b"lease", terms.items),
            (b"meta", about.items),
            (ZKPY_AUTH, users.items),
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


def _revision_of(row: bytes) -> int:
    return number_of(row, MODIFIED)


def _by_revision(rows: list[bytes]) -> Iterator[tuple[bytes, bytes]]:
    """The key of an entry is a revision, and a number among those of one transaction."""
    last = number = 0
    for row in rows:
        revision = _revision_of(row)
        number = number + 1 if revision == last else 0
        last = revision
        yield REVISION.pack(revision, b"_", number), row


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


def _share_out(sizes: Iterable[tuple[bytes, int]], number: int) -> list[_Page]:
    """Pages from this number on, for entries with these keys and sizes."""
    pages: list[_Page] = []
    first, entries, size = b"", 0, PAGE.size
    for key, more in sizes:
        if entries and size + more > PAGE_BYTES:
            pages.append(_Page(number, first, entries, size))
            number = pages[-1].end
            entries, size = 0, PAGE.size
        if not entries:
            first = key
        entries += 1
        size += more
    return [*pages, _Page(number, first, entries, size)]


class _Tree:
    """The pages of a bucket, from the number `start` on."""

    def __init__(self, entries: _Entries, start: int) -> None:
        self._entries = entries
        sizes = ((key, ENTRY.size + len(key) + len(value)) for key, value in entries())
        self._levels = [_share_out(sizes, start)]
        while len(self._levels[-1]) > 1:
            below = self._levels[-1]
            sizes = ((page.first, CHILD.size + len(page.first)) for page in below)
            self._levels.append(_share_out(sizes, below[-1].end))
        (self._top,) = self._levels[-1]
        self.end = self._top.end

    def describe(self) -> bytes:
        return BUCKET.pack(self._top.number, 0)

    def encode(self) -> Iterator[bytes]:
        entries = iter(self._entries())
        for page in self._levels[0]:
            yield _encode_leaf(page.number, list(islice(entries, page.entries)))
        for below, level in pairwise(self._levels):
            children = iter(below)
            for page in level:
                yield _encode_branch(page.number, list(islice(children, page.entries)))


def _encode_all(trees: dict[bytes, _Tree], end: int) -> Iterator[bytes]:
    for number in (0, 1):
        about = DESCRIBED.pack(MAGIC, _VERSION, PAGE_BYTES, 0, _BUCKETS, 0, 2, end, number)
        yield _encode_page(number, DESCRIPTION, 0, about + struct.pack("<Q", fnv(about)))
    yield _encode_page(2, FREE, 0, b"")
    buckets = [(name, tree.describe()) for name, tree in trees.items()]
    yield _encode_leaf(_BUCKETS, buckets, kind=1)
    for tree in trees.values():
        yield from tree.encode()


def _encode_leaf(number: int, entries: list[tuple[bytes, bytes]], kind: int = 0) -> bytes:
    heads, data = bytearray(), bytearray()
    for key, value in entries:
        way = ENTRY.size * len(entries) - len(heads) + len(data)
        heads += ENTRY.pack(kind, way, len(key), len(value))
        data += key + value
    return _encode_page(number, LEAF, len(entries), heads + data)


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
