"""Decodes and encodes ZooKeeper's snapshot files.

    snapshot   FileHeader | int32 sessions | StoredSession ... | int32 lists | StoredAcl ...
               | StoredNode ... parents first, the root's path empty | ustring "/" | seal
    seal       int64 Adler-32 of all bytes before it | ustring "/"
    digest     int64 zxid | int32 version 2 | int64 digest (see `digest`) | seal

All big-endian.  After the seal of a snapshot, ZooKeeper 3.6 and later write the digest of the tree
at the last zxid of which the snapshot contains changes, and 3.9 one more zxid, which is not needed.
"""

import gzip
import struct
import zlib
from collections.abc import Iterable, Iterator
from typing import Final

from zkpy.base.errors import CorruptionError
from zkpy.offline.zookeeper_files.records import (
    FILE_VERSION,
    SNAPSHOT_MAGIC,
    FileHeader,
    StoredAcl,
    StoredNode,
    StoredSession,
    acl_of,
    entries_of,
)
from zkpy.offline.zookeeper_files.tree import Node, Tree
from zkpy.wire.errors import RemoteProtocolError
from zkpy.wire.records import ACL, OPEN_ACL

OPEN_ACL_NUMBER: Final = -1
"""The number of the open ACL, which is not stored."""
WITH_KEYS: Final = int.from_bytes(b"zkpykeys", "big")
"""The `dbid` in the header of a tree that `has_keys`.  ZooKeeper writes -1, and never reads it."""

_COUNT: Final = struct.Struct(">i")
_SEAL: Final = struct.Struct(">qi1s")
_DIGEST: Final = struct.Struct(">qiq")
_HEADER_BYTES: Final = 16
_LAST_PATH: Final = b"\0\0\0\1/"
_CHUNK_NODES: Final = 4096


# --- snapshots, in


def read_snapshot(data: bytes) -> Tree:
    """Decode a snapshot, which may be fuzzy (see `tree`); CorruptionError if it is damaged."""
    try:
        return _Snapshot(data).read()
    except (RemoteProtocolError, struct.error, UnicodeDecodeError) as error:
        raise CorruptionError(f"cannot decode the snapshot: {error}") from error


class _Snapshot:
    """Reads the bytes of a snapshot from the beginning."""

    def __init__(self, data: bytes) -> None:
        self.data = data
        self.at = 0
        self.tree = Tree()
        self.acls: dict[int, tuple[ACL, ...]] = {OPEN_ACL_NUMBER: OPEN_ACL}

    def read(self) -> Tree:
        self.at = check_header(self.data, SNAPSHOT_MAGIC)
        self.tree.has_keys = FileHeader.decode(self.data, 0, self.at)[0].dbid == WITH_KEYS
        for _ in range(self._count()):
            session, self.at = StoredSession.decode(self.data, self.at, len(self.data))
            self.tree.sessions[session.session] = session.timeout_ms
        for _ in range(self._count()):
            stored, self.at = StoredAcl.decode(self.data, self.at, len(self.data))
            self.acls[stored.number] = acl_of(stored.acl)
        while not self.data.startswith(_LAST_PATH, self.at):
            self._read_node()
        self.at += len(_LAST_PATH)
        checksum, length, path = _SEAL.unpack_from(self.data, self.at)
        if (length, path) != (1, b"/") or checksum != zlib.adler32(self.data[: self.at]):
            raise CorruptionError("the checksum is wrong")
        self.at += _SEAL.size
        self._read_digest()
        return self.tree

    def _count(self) -> int:
        (count,) = _COUNT.unpack_from(self.data, self.at)
        self.at += _COUNT.size
        if count < 0:
            raise CorruptionError(f"invalid count {count}")
        return int(count)

    def _read_node(self) -> None:
        node, self.at = StoredNode.decode(self.data, self.at, len(self.data))
        self.tree.add(node.path or "/", Node(node.data, self.acls.get(node.acl), node.stat))

    def _read_digest(self) -> None:
        """Read the zxid; the digest may be that of a tree that only the log completes."""
        if self.at + _DIGEST.size <= len(self.data):
            self.tree.reaches, _, _ = _DIGEST.unpack_from(self.data, self.at)


def check_header(data: bytes, magic: int) -> int:
    """Return where the header of a file ends; CorruptionError if it is another kind of file."""
    if len(data) < _HEADER_BYTES:
        raise CorruptionError("the header is missing")
    header, at = FileHeader.decode(data, 0, len(data))
    if (header.magic, header.version) != (magic, FILE_VERSION):
        raise CorruptionError(f"unknown header {header.magic:#x}, version {header.version}")
    return at


def unpack(name: str, data: bytes) -> bytes:
    """Decompress a file by its name (ZooKeeper's `snapshot.compression.method`)."""
    if name.endswith(".gz"):
        try:
            return gzip.decompress(data)
        except (OSError, EOFError, zlib.error) as error:
            raise CorruptionError(f"cannot decompress it: {error}") from error
    if name.endswith(".snappy"):
        raise CorruptionError(
            "snappy is not supported: remove snapshot.compression.method and restart ZooKeeper, "
            "which writes another snapshot then"
        )
    return data


# --- snapshots, out


def write_snapshot(tree: Tree) -> Iterator[bytes]:
    """The bytes of a snapshot, in pieces.

    They end after the first seal, as those of ZooKeeper before 3.6.  A later version with
    digest.enabled=false cannot read a digest there, and would not start."""
    checksum = 1  # zlib's value of no bytes
    for piece in _pieces(tree):
        checksum = zlib.adler32(piece, checksum)
        yield piece
    yield _SEAL.pack(checksum, 1, b"/")


def _pieces(tree: Tree) -> Iterator[bytes]:
    yield FileHeader(SNAPSHOT_MAGIC, FILE_VERSION, WITH_KEYS if tree.has_keys else -1).encode()
    yield _COUNT.pack(len(tree.sessions))
    for session, timeout_ms in tree.sessions.items():
        yield StoredSession(session, timeout_ms).encode()
    numbers = _number_acls(tree.nodes.values())
    yield _COUNT.pack(len(numbers) - 1)
    for acl, number in numbers.items():
        if number != OPEN_ACL_NUMBER:
            yield StoredAcl(number, entries_of(acl)).encode()
    paths = sorted(tree.nodes)  # which puts parents first
    for start in range(0, len(paths), _CHUNK_NODES):
        chunk = paths[start : start + _CHUNK_NODES]
        yield b"".join([_encode_node(path, tree.nodes[path], numbers) for path in chunk])
    yield _LAST_PATH


def _number_acls(nodes: Iterable[Node]) -> dict[tuple[ACL, ...], int]:
    numbers: dict[tuple[ACL, ...], int] = {OPEN_ACL: OPEN_ACL_NUMBER}
    for node in nodes:
        numbers.setdefault(node.acl or (), len(numbers))
    return numbers


def _encode_node(path: str, node: Node, numbers: dict[tuple[ACL, ...], int]) -> bytes:
    name = "" if path == "/" else path
    return StoredNode(name, node.data, numbers[node.acl or ()], node.stat).encode()
