"""Snapshots: the whole state at one exact zxid, as chunks of bytes, out and in.

No files and no checksums here: storage and peers frame the chunks, and the digest
in the header is compared with that of the state that was loaded.

    header chunk   B kind 0 | 4s "zkpI" | H format 1 | q zxid | Q digest | Q znodes
    other chunks   B kind | I rows | I runs | I bytes of parents | I bytes of names
                   runs * I rows in each run | rows * I length of each value
                   parents, joined by NUL | names, joined by NUL | values

All big-endian.  A row is a path and a value; rows with the same parent in a row form
a run, so a million znodes below one parent name it a few thousand times and load in
about a second, column by column.  NUL is in no path.

    kind 1  sessions   /<id in decimal>      i timeout ms | password
    kind 2  ACLs       path                  packed ACL
    kind 3  owners     path                  q owner of a container or TTL znode
    kind 4  znodes     path                  znode (see `znode`)

Keyspaces follow, if there are any, in chunks of their own (`keys.snapshot`).

Rows stand in order of creation, as far as the tables keep it.

Theory of operation.  A SnapshotWriter copies the tables in parts (see `table`); the state can
change while the chunks are made, since znodes are replaced, never modified.  Children, indexes and
counts follow from the tree and are not in a snapshot.
"""

import struct
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from itertools import accumulate, islice, pairwise
from typing import Any, Final

from zkpy.base.errors import CorruptionError
from zkpy.state import acl as acls_of
from zkpy.state import paths
from zkpy.state.acl import AclList
from zkpy.state.apply import ReplicatedState
from zkpy.state.digest import MASK, sum_of_nodes, term_of_session
from zkpy.state.keys.snapshot import (
    KIND_HISTORY,
    KIND_KEYSPACE,
    KIND_ROWS,
    KeysReader,
    KeysWriter,
)
from zkpy.state.sessions import Session, SessionTable
from zkpy.state.table import Copy, Row
from zkpy.state.tree import DataTree
from zkpy.wire.errors import RemoteProtocolError

CHUNK_BYTES_MAX: Final = 1 << 20
"""A chunk ends with the row that reaches this many bytes of paths and values."""

COPIED_PER_ENCODED: Final = 10
"""Znodes that a slice copies for each one that it encodes.  The copy takes a little longer than
the encoding: it ends soon, and the slice remains short."""

_HEADER: Final = struct.Struct(">B4sHqQQ")
_COLUMNS: Final = struct.Struct(">BIIII")
_OWNER: Final = struct.Struct(">q")
_TIMEOUT: Final = struct.Struct(">i")
_MAGIC: Final = b"zkpI"
_FORMAT: Final = 1
_KIND_HEADER: Final = 0
_KIND_SESSIONS: Final = 1
_KIND_ACLS: Final = 2
_KIND_OWNERS: Final = 3
_KIND_NODES: Final = 4


class SnapshotWriter:
    """The snapshot of a state as it was when this was made.

    Ask for chunks until there are no more, or `give_up`.  A backup is made without the sessions,
    and without the histories that no client can read.
    """

    def __init__(
        self,
        state: ReplicatedState,
        is_backup: bool = False,
        replaced: dict[str, bytes] | None = None,
    ) -> None:
        """The snapshot has the znodes in `replaced` in place of those with the same paths."""
        tree = state.tree
        self.zxid: int = state.zxid
        self.digest: int = state.digest
        self.nodes: int = len(tree.nodes)
        sessions = state.sessions.copy()
        if is_backup:
            for number, session in sessions.items():
                self.digest -= term_of_session(number, session.timeout_ms, session.password)
            sessions = SessionTable()
        if replaced:
            self.digest += sum_of_nodes(replaced.keys(), replaced.values())
            self.digest -= sum_of_nodes(replaced.keys(), [tree.nodes[path] for path in replaced])
        self.digest &= MASK
        acls, owners, nodes = tree.acls.copy(), tree.owners.copy(), tree.nodes.copy()
        self._copies: list[Copy[Any]] = [acls, owners, nodes]
        # Generator functions, because mypyc turns generator expressions into lists.
        self._sections: deque[tuple[int, Iterator[Row]]] = deque(
            [
                (_KIND_SESSIONS, _session_rows(sessions)),
                (_KIND_ACLS, _acl_rows(acls.rows())),
                (_KIND_OWNERS, _owner_rows(owners.rows())),
                (_KIND_NODES, _replacing(nodes.rows(), replaced) if replaced else nodes.rows()),
            ]
        )
        self._keys = KeysWriter(state.keys.spaces, all_histories=not is_backup)
        self._begun = False

    @property
    def copied(self) -> bool:
        """Whether the copy is complete, so that the state is not read any more."""
        return all(copy.complete for copy in self._copies)

    def copy(self, nodes: int) -> None:
        """Copy as much as a slice of `nodes` znodes does; `next_chunk` does it too."""
        for copy in self._copies:
            if not copy.complete:
                copy.advance(nodes * COPIED_PER_ENCODED)
                return

    def give_up(self) -> None:
        """Drop the snapshot; no more chunks follow."""
        self._sections.clear()
        for copy in self._copies:
            copy.give_up()

    def next_chunk(self, nodes: int) -> bytes | None:
        """The next chunk, of at most `nodes` rows; None when the snapshot is complete."""
        self.copy(nodes)
        if not self._begun:
            self._begun = True
            return self._header()
        while self._sections:
            kind, rows = self._sections[0]
            taken = _take(rows, nodes)
            if taken:
                return _encode(kind, taken)
            self._sections.popleft()
        return self._keys.next_chunk(nodes)

    def _header(self) -> bytes:
        return _HEADER.pack(
            _KIND_HEADER, _MAGIC, _FORMAT, self.zxid, self.digest, self.nodes
        )  # fmt: skip


def _session_rows(sessions: SessionTable) -> Iterator[Row]:
    for number, session in sessions.items():
        yield f"/{number}", _pack_session(session)


def _replacing(rows: Iterator[Row], replaced: dict[str, bytes]) -> Iterator[Row]:
    for path, znode in rows:
        yield path, replaced.get(path, znode)


def _acl_rows(acls: Iterable[tuple[str, AclList]]) -> Iterator[Row]:
    for path, acl in acls:
        yield path, acls_of.pack(acl)


def _owner_rows(owners: Iterable[tuple[str, int]]) -> Iterator[Row]:
    for path, owner in owners:
        yield path, _OWNER.pack(owner)


@dataclass(eq=False, repr=False, slots=True)
class SnapshotReader:
    """Takes the chunks of a snapshot in order; `finish` gives the state.

    Any error in them is a CorruptionError: the chunks have passed a checksum, so the data was
    already wrong when it was written.
    """

    _state: ReplicatedState = field(default_factory=lambda: ReplicatedState(DataTree()))
    _digest: int = 0
    _nodes: int = 0
    _packed_acls: dict[bytes, AclList] = field(default_factory=dict)
    _keys: KeysReader = field(default_factory=KeysReader)

    def feed(self, chunk: bytes) -> None:
        """Take the next chunk: about a microsecond per znode."""
        try:
            take = _TAKE[chunk[0]] if self._nodes else SnapshotReader._take_header
            take(self, chunk)
        except (struct.error, ValueError, LookupError, RemoteProtocolError) as error:
            raise CorruptionError(f"cannot decode the snapshot: {error}") from error

    def finish(self) -> ReplicatedState:
        """The state, if every znode has come and the digest is that of the header.  Its quotas
        have still to be rebuilt."""
        state = self._state
        if not self._nodes or state.node_count != self._nodes:
            raise CorruptionError(
                f"the snapshot has {state.node_count} znodes, its header says {self._nodes}"
            )
        try:
            state.restore_keys(self._keys.finish())
        except ValueError as error:
            raise CorruptionError(f"the snapshot is incomplete: {error}") from error
        if state.digest != self._digest:
            raise CorruptionError(
                f"the snapshot at {state.zxid:#x} has digest {state.digest:#x}, its header says "
                f"{self._digest:#x}"
            )
        return state

    def _take_header(self, chunk: bytes) -> None:
        kind, magic, version, zxid, self._digest, self._nodes = _HEADER.unpack(chunk)
        if (kind, magic, version) != (_KIND_HEADER, _MAGIC, _FORMAT):
            raise ValueError(f"unknown header: kind {kind}, magic {magic!r}, format {version}")
        self._state.zxid = zxid

    def _take_sessions(self, chunk: bytes) -> None:
        for path, value in _rows(chunk):
            (timeout_ms,) = _TIMEOUT.unpack_from(value)
            self._state.open_session(int(path[1:]), timeout_ms, value[_TIMEOUT.size :])

    def _take_acls(self, chunk: bytes) -> None:
        self._state.restore({path: self._unpack_acl(value) for path, value in _rows(chunk)}, {})

    def _unpack_acl(self, packed: bytes) -> AclList:
        acl = self._packed_acls.get(packed)
        if acl is None:
            self._packed_acls[packed] = acl = acls_of.unpack(packed)
        return acl

    def _take_owners(self, chunk: bytes) -> None:
        self._state.restore({}, {path: _OWNER.unpack(value)[0] for path, value in _rows(chunk)})

    def _take_nodes(self, chunk: bytes) -> None:
        runs, znodes = _decode(chunk)
        tree = self._state.tree
        for parent, names in runs:
            if not names[0]:  # the root has no parent
                names = names[1:]
            if names:
                tree.link_all(parent or paths.ROOT, names)
        all_paths = _paths_of(runs)
        tree.nodes.update(zip(all_paths, znodes, strict=True))
        self._state.count_nodes(all_paths, znodes)

    def _take_keys(self, chunk: bytes) -> None:
        self._keys.feed(chunk)


_TAKE: Final[Mapping[int, Callable[[SnapshotReader, bytes], None]]] = {
    _KIND_SESSIONS: SnapshotReader._take_sessions,
    _KIND_ACLS: SnapshotReader._take_acls,
    _KIND_OWNERS: SnapshotReader._take_owners,
    _KIND_NODES: SnapshotReader._take_nodes,
    KIND_KEYSPACE: SnapshotReader._take_keys,
    KIND_ROWS: SnapshotReader._take_keys,
    KIND_HISTORY: SnapshotReader._take_keys,
}


def load(chunks: Iterable[bytes]) -> ReplicatedState:
    """The state that a snapshot holds; CorruptionError if it holds none."""
    reader = SnapshotReader()
    for chunk in chunks:
        reader.feed(chunk)
    state = reader.finish()
    list(state.quota.rebuild(state.tree))
    return state


def _take(rows: Iterator[Row], limit: int) -> list[Row]:
    taken: list[Row] = []
    size = 0
    for row in islice(rows, limit):
        taken.append(row)
        size += len(row[0]) + len(row[1])
        if size >= CHUNK_BYTES_MAX:
            break
    return taken


def _encode(kind: int, rows: list[Row]) -> bytes:
    parents: list[str] = []
    names: list[str] = []
    begins: list[int] = []
    """The index of each run's first row."""
    prefix = "-"  # no path begins like this
    for path, _ in rows:
        name = path[len(prefix) :]
        if not path.startswith(prefix) or "/" in name:
            parent, _, name = path.rpartition("/")
            prefix = parent + "/"
            parents.append(parent)
            begins.append(len(names))
        names.append(name)
    counts = [end - begin for begin, end in pairwise([*begins, len(rows)])]
    packed_parents, packed_names = "\0".join(parents).encode(), "\0".join(names).encode()
    values = [value for _, value in rows]
    return b"".join(
        [
            _COLUMNS.pack(kind, len(rows), len(counts), len(packed_parents), len(packed_names)),
            struct.pack(f">{len(counts)}I", *counts),
            struct.pack(f">{len(rows)}I", *map(len, values)),
            packed_parents,
            packed_names,
            *values,
        ]
    )


def _decode(chunk: bytes) -> tuple[list[tuple[str, list[str]]], list[bytes]]:
    """The runs (parent, names) and the values of a chunk."""
    _, rows, run_count, parents_size, names_size = _COLUMNS.unpack_from(chunk)
    counts = struct.unpack_from(f">{run_count}I", chunk, _COLUMNS.size)
    at = _COLUMNS.size + 4 * run_count
    lengths = struct.unpack_from(f">{rows}I", chunk, at)
    at += 4 * rows
    names_at, values_at = at + parents_size, at + parents_size + names_size
    parents = chunk[at:names_at].decode().split("\0")
    names = chunk[names_at:values_at].decode().split("\0")
    if values_at + sum(lengths) != len(chunk) or sum(counts) != rows or len(names) != rows:
        raise ValueError("columns of unequal length")
    values = [chunk[a:b] for a, b in pairwise(accumulate(lengths, initial=values_at))]
    bounds = pairwise(accumulate(counts, initial=0))
    runs = [(parent, names[a:b]) for parent, (a, b) in zip(parents, bounds, strict=True)]
    return runs, values


def _paths_of(runs: list[tuple[str, list[str]]]) -> list[str]:
    all_paths: list[str] = []
    for parent, names in runs:
        prefix = parent + "/"
        all_paths += [prefix + name for name in names]
    return all_paths


def _rows(chunk: bytes) -> Iterator[Row]:
    runs, values = _decode(chunk)
    return zip(_paths_of(runs), values, strict=True)


def _pack_session(session: Session) -> bytes:
    return _TIMEOUT.pack(session.timeout_ms) + session.password
