"""The records in ZooKeeper's files, in jute: those of `zookeeper.jute` that a server stores.

They have types of their own, since ZooKeeper's transactions differ from those of `wire.txn`.
"""

from dataclasses import dataclass
from typing import Final

from zkpy.wire.codes import OpCode
from zkpy.wire.jute import Record, boolean, buffer, int32, int64, ustring, vector
from zkpy.wire.records import ACL, OPEN_ACL

SNAPSHOT_MAGIC: Final = int.from_bytes(b"ZKSN", "big")
LOG_MAGIC: Final = int.from_bytes(b"ZKLG", "big")
FILE_VERSION: Final = 2


@dataclass(slots=True)
class FileHeader(Record):
    """The start of every file."""

    magic: int32
    version: int32
    dbid: int64


@dataclass(slots=True)
class StoredEntry(Record):
    """An entry of an ACL.  The id is bytes: Java writes characters outside the BMP as two
    surrogates of three bytes each, which is not UTF-8."""

    perms: int32
    scheme: ustring
    id: buffer


OPEN_ENTRIES: Final = [StoredEntry(OPEN_ACL[0].perms, "world", b"anyone")]


def acl_of(entries: list[StoredEntry]) -> tuple[ACL, ...]:
    if entries == OPEN_ENTRIES:
        return OPEN_ACL
    return tuple([ACL(each.perms, each.scheme, _text(each.id or b"")) for each in entries])


def _text(data: bytes) -> str:
    paired = data.decode("utf-8", "surrogatepass").encode("utf-16-le", "surrogatepass")
    return paired.decode("utf-16-le", "replace")


def entries_of(acl: tuple[ACL, ...]) -> list[StoredEntry]:
    return [StoredEntry(each.perms, each.scheme, each.id.encode()) for each in acl]


@dataclass(slots=True)
class StoredStat(Record):
    """A Stat as it is stored, without the fields that follow from the tree."""

    czxid: int64
    mzxid: int64
    ctime: int64
    mtime: int64
    version: int32
    counter: int32
    """The number of children ever created (clients see another cversion)."""
    aversion: int32
    owner: int64
    """See `state.lifetimes`."""
    pzxid: int64


@dataclass(slots=True)
class StoredNode(Record):
    """A znode.  `path` is empty for the root; `acl` is the number of an ACL stored before."""

    path: ustring
    data: buffer
    acl: int64
    stat: StoredStat


@dataclass(slots=True)
class StoredAcl(Record):
    number: int64
    acl: vector[StoredEntry]


@dataclass(slots=True)
class StoredSession(Record):
    session: int64
    timeout_ms: int32


@dataclass(slots=True)
class LogHeader(Record):
    """Before each transaction of the log."""

    session: int64
    cxid: int32
    zxid: int64
    time_ms: int64
    kind: int32
    """An OpCode."""


@dataclass(slots=True)
class Create(Record):
    path: ustring
    data: buffer
    acl: vector[StoredEntry]
    ephemeral: boolean
    parent_counter: int32


@dataclass(slots=True)
class OldCreate(Record):
    """As ZooKeeper wrote it before 3.4."""

    path: ustring
    data: buffer
    acl: vector[StoredEntry]
    ephemeral: boolean


@dataclass(slots=True)
class CreateContainer(Record):
    path: ustring
    data: buffer
    acl: vector[StoredEntry]
    parent_counter: int32


@dataclass(slots=True)
class CreateTtl(Record):
    path: ustring
    data: buffer
    acl: vector[StoredEntry]
    parent_counter: int32
    ttl_ms: int64


@dataclass(slots=True)
class Delete(Record):
    path: ustring


@dataclass(slots=True)
class SetData(Record):
    path: ustring
    data: buffer
    version: int32


@dataclass(slots=True)
class SetAcl(Record):
    path: ustring
    acl: vector[StoredEntry]
    version: int32


@dataclass(slots=True)
class Check(Record):
    path: ustring
    version: int32


@dataclass(slots=True)
class CreateSession(Record):
    timeout_ms: int32


@dataclass(slots=True)
class CloseSession(Record):
    paths: vector[ustring]


@dataclass(slots=True)
class Error(Record):
    code: int32


@dataclass(slots=True)
class Part(Record):
    """One operation of a multi."""

    kind: int32
    data: buffer


@dataclass(slots=True)
class Multi(Record):
    parts: vector[Part]


RECORDS: Final[dict[int, type[Record]]] = {
    OpCode.CREATE: Create,
    OpCode.CREATE2: Create,
    OpCode.CREATE_CONTAINER: CreateContainer,
    OpCode.CREATE_TTL: CreateTtl,
    OpCode.DELETE: Delete,
    OpCode.DELETE_CONTAINER: Delete,
    OpCode.SET_DATA: SetData,
    OpCode.RECONFIG: SetData,
    OpCode.SET_ACL: SetAcl,
    OpCode.CHECK: Check,
    OpCode.CREATE_SESSION: CreateSession,
    OpCode.CLOSE_SESSION: CloseSession,
    OpCode.ERROR: Error,
    OpCode.MULTI: Multi,
}
"""Kind of a transaction -> its record."""
PARTS: Final = frozenset(RECORDS) - {
    *(OpCode.MULTI, OpCode.CREATE_SESSION, OpCode.CLOSE_SESSION, OpCode.SET_ACL, OpCode.RECONFIG)
}
"""Kinds that a multi may hold."""
