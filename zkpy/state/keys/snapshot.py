"""Keyspaces in a snapshot: the chunks behind those of the tree.

    keyspace  B kind 5 | B space | q revision | q compacted | I rows | I changes | I leases
              per lease q id, q seconds
    rows      B kind 6 | B space | I rows     | per row I length | rows, in order of keys
    history   B kind 7 | B space | I changes  | per change q revision, i length | rows, or keys

The history goes back from the newest change, and says only what was there before: a row, or with
a negative length the key that was not there.  What was there afterwards is in the table, or in a
later change.
"""

import struct
from collections import deque
from collections.abc import Iterator
from itertools import accumulate, pairwise
from typing import Final

from librt.strings import BytesWriter, write_i64_be

from zkpy.state.keys.history import Change
from zkpy.state.keys.keyspace import Keyspace
from zkpy.state.keys.keyspaces import ETCD
from zkpy.state.keys.row import key_of

KIND_KEYSPACE: Final = 5
KIND_ROWS: Final = 6
KIND_HISTORY: Final = 7
_KEYSPACE: Final = struct.Struct(">BBqqIII")
_LEASE: Final = struct.Struct(">qq")
_HEAD: Final = struct.Struct(">BBI")
_CHANGE: Final = struct.Struct(">qi")
CHUNK_BYTES_MAX: Final = 1 << 20


class KeysWriter:
    """The chunks of all keyspaces, as they were when this was made."""

    def __init__(self, spaces: dict[int, Keyspace], all_histories: bool = True) -> None:
        """Without `all_histories`, only etcd's keys have their history."""
        self._parts: deque[Iterator[bytes]] = deque()
        self._limit = 1
        for space, keys in spaces.items():
            history: list[Change] = keys.history.copy() if all_histories or space == ETCD else []
            self._parts.append(iter([_pack_keyspace(space, keys, len(history))]))
            self._parts.append(self._pack_rows(space, keys.table.copy()))
            self._parts.append(self._pack_history(space, history))

    def next_chunk(self, limit: int) -> bytes | None:
        """The next chunk, of at most `limit` rows or changes; None behind the last one."""
        self._limit = limit
        while self._parts:
            chunk = next(self._parts[0], None)
            if chunk is not None:
                return chunk
            self._parts.popleft()
        return None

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


def _pack_keyspace(space: int, keys: Keyspace, changes: int) -> bytes:
    out = BytesWriter()
    sizes = keys.table.count, changes, len(keys.leases)
    out.write(_KEYSPACE.pack(KIND_KEYSPACE, space, keys.revision, keys.compacted, *sizes))
    for lease, held in keys.leases.items():
        write_i64_be(out, lease)
        write_i64_be(out, held.ttl)
    return out.getvalue()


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
        self._changes: dict[int, list[Change]] = {}
        """Keyspace -> the changes that were read so far, newest first."""
        self._then: dict[int, dict[bytes, bytes | None]] = {}
        """Keyspace -> key -> its row before the oldest change that has been read so far."""

    def feed(self, chunk: bytes) -> None:
        kind, space = chunk[0], chunk[1]
        if kind == KIND_KEYSPACE:
            self._take_keyspace(space, chunk)
        elif kind == KIND_ROWS:
            self.spaces[space].load_rows(_unpack_rows(chunk))
        else:
            self._take_history(self.spaces[space], chunk)

    def finish(self) -> dict[int, Keyspace]:
        """All keyspaces; ValueError if one is incomplete."""
        for space, keys in self.spaces.items():
            keys.load_history(self._changes.pop(space, [])[::-1])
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
        for lease, ttl in _LEASE.iter_unpack(chunk[_KEYSPACE.size :]):
            keys.load_lease(lease, ttl)

    def _take_history(self, keys: Keyspace, chunk: bytes) -> None:
        _, space, count = _HEAD.unpack_from(chunk)
        at = _HEAD.size + count * _CHANGE.size
        changes = self._changes.setdefault(space, [])
        then = self._then.setdefault(space, {})
        for revision, length in _CHANGE.iter_unpack(chunk[_HEAD.size : at]):
            data = chunk[at : at + abs(length)]
            at += abs(length)
            key = key_of(data) if length > 0 else data
            before = data if length > 0 else None
            after = then[key] if key in then else keys.table.get(key)
            then[key] = before
            changes.append(Change(revision, before, after))
        if at != len(chunk):
            raise ValueError("a history of another length")


def _unpack_rows(chunk: bytes) -> list[bytes]:
    _, _, count = _HEAD.unpack_from(chunk)
    lengths = struct.unpack_from(f">{count}I", chunk, _HEAD.size)
    at = _HEAD.size + 4 * count
    if at + sum(lengths) != len(chunk):
        raise ValueError("rows of another length")
    return [chunk[a:b] for a, b in pairwise(accumulate(lengths, initial=at))]
