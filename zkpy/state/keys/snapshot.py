"""Keyspaces in a snapshot: the chunks behind those of the tree.

    keyspace  B kind 5 | B space | q revision | q compacted | I rows | I changes | I leases
              per lease q id, q seconds
    rows      B kind 6 | B space | I rows     | per row I length | rows, in order of keys
    history   B kind 7 | B space | I changes  | per change q revision, i length | rows, or keys

The history goes back from the newest change, and says only what was there before: a row, or with
a negative length the key that was not there.  What was there afterwards is in the table, or in a
later change.

Earlier releases expect all leases in one chunk.  If they are many, it is packed in parts before its
turn, and unpacked in parts behind the last chunk.
"""

import struct
from collections import deque
from collections.abc import Iterator
from itertools import accumulate, islice, pairwise
from typing import Final

from librt.strings import BytesWriter, write_i64_be

from zkpy.base.crc import crc32
from zkpy.state.keys.history import Change
from zkpy.state.keys.keyspace import Keyspace
from zkpy.state.keys.lease import Lease
from zkpy.state.keys.row import key_of
from zkpy.state.keys.work import ALL, FEW

KIND_KEYSPACE: Final = 5
KIND_ROWS: Final = 6
KIND_HISTORY: Final = 7
_KEYSPACE: Final = struct.Struct(">BBqqIII")
_LEASE: Final = struct.Struct(">qq")
_HEAD: Final = struct.Struct(">BBI")
_CHANGE: Final = struct.Struct(">qi")
CHUNK_BYTES_MAX: Final = 1 << 20
_SHELVES: Final = 251


class _Head:
    """The first chunk of a keyspace."""

    def __init__(self, space: int, keys: Keyspace) -> None:
        self.left = len(keys.leases)
        """Leases that have still to be packed."""
        self._leases: Iterator[tuple[int, Lease]] = keys.leases.items()
        sizes = keys.table.count, len(keys.history), self.left
        self._parts = [_KEYSPACE.pack(KIND_KEYSPACE, space, keys.revision, keys.compacted, *sizes)]
        self.pack(FEW)

    def pack(self, count: int) -> None:
        out = BytesWriter()
        for lease, held in islice(self._leases, count):
            write_i64_be(out, lease)
            write_i64_be(out, held.ttl)
            self.left -= 1
        self._parts.append(out.getvalue())

    def chunks(self) -> Iterator[bytes]:
        self.pack(ALL)
        yield b"".join(self._parts)
        self._parts.clear()


class KeysWriter:
    """The chunks of all keyspaces, as they were when this was made."""

    def __init__(self, spaces: dict[int, Keyspace]) -> None:
        self._parts: deque[Iterator[bytes]] = deque()
        self._limit = 1
        self._heads: list[_Head] = []
        for space, keys in spaces.items():
            self._heads.append(_Head(space, keys))
            self._parts.append(self._heads[-1].chunks())
            self._parts.append(self._pack_rows(space, keys.table.copy()))
            self._parts.append(self._pack_history(space, keys.history.copy()))

    @property
    def complete(self) -> bool:
        """Whether all leases are packed.  Otherwise, one chunk takes long."""
        return not any(head.left for head in self._heads)

    def advance(self, count: int) -> None:
        """Pack so many leases of each keyspace."""
        for head in self._heads:
            head.pack(count)

    def next_chunk(self, limit: int) -> bytes | None:
        """The next chunk, of at most `limit` rows or changes; None behind the last one."""
        self._limit = limit
        while self._parts:
            chunk = next(self._parts[0], None)
            if chunk is not None:
                return chunk
            self._parts.popleft()
        return None

    def give_up(self) -> object:
        """Drop the rest.  Returns what may take long to free."""
        spent = [*self._heads, *self._parts]
        self._heads.clear()
        self._parts.clear()
        return spent

    def _pack_rows(self, space: int, blocks: list[list[bytes]]) -> Iterator[bytes]:
        rows: list[bytes] = []
        size = 0
        for block in blocks:
            for row in block:
                rows.append(row)
                size += len(row)
                if len(rows) >= self._limit or size >= CHUNK_BYTES_MAX:
                    yield _pack_row_chunk(space, rows)
                    rows, size = [], 0
        if rows:
            yield _pack_row_chunk(space, rows)

    def _pack_history(self, space: int, history: list[Change]) -> Iterator[bytes]:
        changes: list[Change] = []
        size = 0
        for change in reversed(history):
            changes.append(change)
            size += len(change.before or b"")
            if len(changes) >= self._limit or size >= CHUNK_BYTES_MAX:
                yield _pack_history_chunk(space, changes)
                changes, size = [], 0
        if changes:
            yield _pack_history_chunk(space, changes)


def _pack_row_chunk(space: int, rows: list[bytes]) -> bytes:
    lengths = struct.pack(f">{len(rows)}I", *map(len, rows))
    return b"".join([_HEAD.pack(KIND_ROWS, space, len(rows)), lengths, *rows])


def _pack_history_chunk(space: int, changes: list[Change]) -> bytes:
    heads: list[bytes] = []
    before: list[bytes] = []
    for change in changes:
        if change.before is None:
            before.append(change.key)
            heads.append(_CHANGE.pack(change.revision, -len(before[-1])))
        else:
            before.append(change.before)
            heads.append(_CHANGE.pack(change.revision, len(change.before)))
    return b"".join([_HEAD.pack(KIND_HISTORY, space, len(changes)), *heads, *before])


class KeysReader:
    """Takes the chunks of all keyspaces in order; errors are ValueError, LookupError or
    struct.error."""

    def __init__(self) -> None:
        self.spaces: dict[int, Keyspace] = {}
        self._sizes: dict[int, tuple[int, int, int]] = {}
        """The numbers of rows, changes and leases that a keyspace has to have."""
        self._leases: dict[int, Iterator[tuple[int, int]]] = {}
        """Those of each keyspace that have still to be loaded."""
        self._then: dict[tuple[int, int], dict[bytes, bytes | None]] = {}
        """(space, shelf) -> what was at the keys of the changes read so far, before them.  A single
        dictionary would take long to grow."""

    def feed(self, chunk: bytes) -> None:
        kind, space = chunk[0], chunk[1]
        if kind == KIND_KEYSPACE:
            self._take_keyspace(space, chunk)
        elif kind == KIND_ROWS:
            self.spaces[space].load_rows(_unpack_rows(chunk))
        else:
            self._take_history(self.spaces[space], chunk)

    def load_leases(self) -> Iterator[None]:
        """Do in parts what is left for `finish`."""
        for space in self._leases:
            while self._load_some(space):
                yield

    def finish(self) -> dict[int, Keyspace]:
        """All keyspaces; ValueError if one is incomplete."""
        list(self.load_leases())
        for space, keys in self.spaces.items():
            found = keys.table.count, len(keys.history), len(keys.leases)
            if found != self._sizes[space]:
                raise ValueError(
                    f"keyspace {space} has {found[0]} rows, {found[1]} changes and {found[2]} "
                    f"leases, not {self._sizes[space]}"
                )
        return self.spaces

    def _take_keyspace(self, space: int, chunk: bytes) -> None:
        self.spaces[space] = keys = Keyspace()
        _, _, keys.revision, keys.compacted, rows, changes, leases = _KEYSPACE.unpack_from(chunk)
        self._sizes[space] = rows, changes, leases
        self._leases[space] = _LEASE.iter_unpack(memoryview(chunk)[_KEYSPACE.size :])
        self._load_some(space)

    def _load_some(self, space: int) -> bool:
        """Returns whether there may be more leases."""
        some = list(islice(self._leases[space], FEW))
        for lease, ttl in some:
            self.spaces[space].load_lease(lease, ttl)
        return len(some) == FEW

    def _take_history(self, keys: Keyspace, chunk: bytes) -> None:
        _, space, count = _HEAD.unpack_from(chunk)
        at = _HEAD.size + count * _CHANGE.size
        changes: list[Change] = []
        for revision, length in _CHANGE.iter_unpack(chunk[_HEAD.size : at]):
            data = chunk[at : at + abs(length)]
            at += abs(length)
            key = key_of(data) if length > 0 else data
            before = data if length > 0 else None
            then = self._then.setdefault((space, crc32(key) % _SHELVES), {})
            after = then[key] if key in then else keys.table.get(key)
            then[key] = before
            changes.append(Change(revision, before, after))
        if at != len(chunk):
            raise ValueError("a history of another length")
        changes.reverse()
        keys.load_history(changes)


def _unpack_rows(chunk: bytes) -> list[bytes]:
    _, _, count = _HEAD.unpack_from(chunk)
    lengths = struct.unpack_from(f">{count}I", chunk, _HEAD.size)
    at = _HEAD.size + 4 * count
    if at + sum(lengths) != len(chunk):
        raise ValueError("rows of another length")
    return [chunk[a:b] for a, b in pairwise(accumulate(lengths, initial=at))]
