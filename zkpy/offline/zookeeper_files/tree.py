"""The tree in ZooKeeper's files, and the replay of a log on it.

A snapshot is *fuzzy*: it is written while the tree changes, so it contains some changes after the
zxid in its name.  Replaying the log from that zxid on repairs it, if each transaction is applied as
ZooKeeper does at a restart: znodes that exist are kept, znodes that are gone are skipped, and
counters and zxids only grow (`DataTree.processTxn`; ZOOKEEPER-1269 and 3249 have the reasons).
"""

import struct
import zlib
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any, Final, Self

from zkpy.base.errors import CorruptionError
from zkpy.offline.zookeeper_files.records import (
    PARTS,
    RECORDS,
    CloseSession,
    Create,
    CreateContainer,
    CreateSession,
    CreateTtl,
    Delete,
    Error,
    LogHeader,
    Multi,
    OldCreate,
    SetAcl,
    SetData,
    StoredStat,
    acl_of,
)
from zkpy.state.lifetimes import CONTAINER_OWNER, TTL_MS_MAX, is_session, owner_of_ttl
from zkpy.wire.codes import OpCode
from zkpy.wire.errors import RemoteProtocolError
from zkpy.wire.jute import Record
from zkpy.wire.records import ACL, OPEN_ACL

NEXT_COUNTER: Final = -1
"""The parent's counter in creates before 3.4: one more than it was."""


@dataclass(eq=False, slots=True)
class Node:
    data: bytes | None
    acl: tuple[ACL, ...] | None
    """None until the log sets it: the ACL was first used while the snapshot was written, after its
    table of ACLs."""
    stat: StoredStat


@dataclass(eq=False, repr=False, slots=True)
class Tree:
    """All znodes by path (`/` the root), and the sessions: id -> time-out in ms."""

    nodes: dict[str, Node] = field(default_factory=dict)
    sessions: dict[int, int] = field(default_factory=dict)
    zxid: int = 0
    reaches: int = 0
    """The last zxid of which a fuzzy snapshot may contain changes; 0 if that is not known."""
    logged_digest: int | None = None
    """The logged digest of the tree after the last transaction, if there is one (`digest_of`)."""
    has_keys: bool = False
    """Whether it is an export of zkpy that has a file with keys beside it."""
    _ephemerals: dict[int, dict[str, None]] = field(default_factory=dict)

    @classmethod
    def founded(cls) -> Self:
        """The tree of a server that has done nothing yet."""
        tree = cls()
        for path in ("/", "/zookeeper", "/zookeeper/quota"):
            tree.add(path, Node(b"", OPEN_ACL, StoredStat(*[0] * 9)))
        return tree

    def add(self, path: str, node: Node) -> None:
        self.nodes[path] = node
        if is_session(node.stat.owner):
            self._ephemerals.setdefault(node.stat.owner, {})[path] = None

    def replay(self, header: LogHeader, body: bytes) -> None:
        """Carry out one transaction of the log; CorruptionError if it cannot be read."""
        record, rest = read_record(header.kind, body)
        self._carry_out(header, record)
        if type(record) is not Error:  # which has none, and changes nothing
            self.logged_digest = _take_digest(record, rest)
        self.zxid = header.zxid

    def close_session(self, session: int, zxid: int) -> None:
        """End a session, and its ephemerals with it."""
        for path in list(self._ephemerals.get(session, ())):
            self.delete(path, zxid)
        self.sessions.pop(session, None)

    def create(self, path: str, node: Node, parent_counter: int) -> None:
        if _parent(path) not in self.nodes:
            return
        above = self.nodes[_parent(path)].stat
        if parent_counter == NEXT_COUNTER:
            parent_counter = above.counter + 1
        if parent_counter > above.counter:
            above.counter, above.pzxid = parent_counter, node.stat.czxid
        there = self.nodes.get(path)
        if there is None:
            self.add(path, node)
        else:
            there.acl = node.acl

    def delete(self, path: str, zxid: int) -> None:
        parent = self.nodes.get(_parent(path))
        if parent is None:
            return
        parent.stat.pzxid = max(parent.stat.pzxid, zxid)
        gone = self.nodes.pop(path, None)
        if gone is not None and is_session(gone.stat.owner):
            self._ephemerals[gone.stat.owner].pop(path, None)

    def end_sessions(self, keep: bool) -> int:
        """End all sessions; with `keep` only unknown ones that own znodes, as a restart does.

        Return the number of znodes that were deleted with them."""
        before = len(self.nodes)
        for session in [*self._ephemerals, *self.sessions]:
            if not (keep and session in self.sessions):
                self.close_session(session, self.zxid)
        return before - len(self.nodes)

    def check(self) -> None:
        """CorruptionError if a znode lacks its parent or its ACL."""
        if "/" not in self.nodes:
            raise CorruptionError("the root znode is missing")
        for path, node in self.nodes.items():
            if path != "/" and _parent(path) not in self.nodes:
                raise CorruptionError(f"{path} has no parent")
            if node.acl is None:
                raise CorruptionError(f"the ACL of {path} is missing")

    def _carry_out(self, header: LogHeader, record: Record) -> None:
        """Checks and errors change nothing."""
        match record:
            case SetData():
                node = self.nodes.get(record.path)
                if node is not None:
                    node.data, node.stat.version = record.data, record.version
                    node.stat.mzxid, node.stat.mtime = header.zxid, header.time_ms
            case Create():
                self._create(header, record, header.session if record.ephemeral else 0)
            case CreateContainer():
                self._create(header, record, CONTAINER_OWNER)
            case CreateTtl():
                if not 0 < record.ttl_ms <= TTL_MS_MAX:
                    raise CorruptionError(f"{record.path} has the invalid TTL {record.ttl_ms} ms")
                self._create(header, record, owner_of_ttl(record.ttl_ms))
            case Delete():
                self.delete(record.path, header.zxid)
            case SetAcl():
                node = self.nodes.get(record.path)
                if node is not None:
                    node.acl, node.stat.aversion = acl_of(record.acl), record.version
            case Multi():
                self._carry_out_parts(header, record)
            case CreateSession():
                self.sessions[header.session] = record.timeout_ms
            case CloseSession():
                for path in record.paths:
                    self.delete(path, header.zxid)
                self.close_session(header.session, header.zxid)

    def _create(self, header: LogHeader, record: Any, owner: int) -> None:
        zxid, time_ms, acl = header.zxid, header.time_ms, acl_of(record.acl)
        stat = StoredStat(zxid, zxid, time_ms, time_ms, 0, 0, 0, owner, zxid)
        self.create(record.path, Node(record.data, acl, stat), record.parent_counter)

    def _carry_out_parts(self, header: LogHeader, record: Multi) -> None:
        """All of them, or none if one is an error."""
        if any(part.kind == OpCode.ERROR for part in record.parts):
            return
        for part in record.parts:
            if part.kind not in PARTS:
                raise CorruptionError(f"a multi contains the unknown type {part.kind}")
            self._carry_out(header, read_record(part.kind, part.data or b"")[0])


_LOGGED: Final = struct.Struct(">iq")
"""Version and digest, after a record of the log."""


def _take_digest(record: Record, rest: bytes) -> int | None:
    """Read the digest.  After a multi there is none: ZooKeeper 3.9.5 logs wrong ones for some."""
    if type(record) is Multi or len(rest) != _LOGGED.size:
        return None
    digest: int = _LOGGED.unpack(rest)[1]
    return digest


_STAT: Final = struct.Struct(">qqqqqiiiq")
_SYSTEM: Final = "/zookeeper/"


def digest_of(tree: Tree) -> int:
    """The digest that ZooKeeper 3.6 and later log after each transaction (DigestCalculator, version
    2): the sum of one CRC-32 per znode, without those below /zookeeper."""
    return sum([_digest_of_node(path, node) for path, node in tree.nodes.items()])


def _digest_of_node(path: str, node: Node) -> int:
    if path.startswith(_SYSTEM):
        return 0
    stat = node.stat
    packed = _STAT.pack(
        *(stat.czxid, stat.mzxid, stat.pzxid, stat.ctime, stat.mtime),
        *(stat.version, stat.counter, stat.aversion, stat.owner),
    )
    return zlib.crc32(b"".join((b"" if path == "/" else path.encode(), node.data or b"", packed)))


def _parent(path: str) -> str:
    return path.rpartition("/")[0] or "/"


def read_record(kind: int, body: bytes) -> tuple[Record, bytes]:
    """Decode the record at the start of `body`; return it and the remaining bytes."""
    found = RECORDS.get(kind)
    if found is None:
        raise CorruptionError(f"unknown transaction type {kind}")
    try:
        record, at = found.decode(body, 0, len(body))
    except RemoteProtocolError as error:
        older = _OLDER.get(found)
        if older is None:
            raise CorruptionError(f"cannot decode a transaction: {error}") from error
        return older(body)
    return record, body[at:]


def _read_old_create(body: bytes) -> tuple[Record, bytes]:
    """Decode a create as ZooKeeper wrote it before 3.4."""
    try:
        old, at = OldCreate.decode(body, 0, len(body))
    except RemoteProtocolError as error:
        raise CorruptionError(f"cannot decode a transaction: {error}") from error
    return Create(old.path, old.data, old.acl, old.ephemeral, NEXT_COUNTER), body[at:]


def _read_old_close(body: bytes) -> tuple[Record, bytes]:
    """Before 3.6, the end of a session had no record, and did not name the znodes to delete."""
    return CloseSession([]), body


_OLDER: Final[dict[type[Record], Callable[[bytes], tuple[Record, bytes]]]] = {
    Create: _read_old_create,
    CloseSession: _read_old_close,
}
