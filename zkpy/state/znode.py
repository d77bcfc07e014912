"""A znode as one immutable `bytes`, in the form in which clients read it.

Only this module knows the offsets.

    int32 length | data | Stat (68 bytes)
    Stat: czxid mzxid ctime mtime (int64) | version cversion aversion (int32)
          | ephemeralOwner (int64) | dataLength numChildren (int32) | pzxid (int64)

All big-endian.  This is the body of a getData reply as it stands, and its last 68
bytes are the body of an exists reply; length -1 marks null data, whose dataLength
is 0.  A million such values cost about 420 bytes each with paths and tables, a third less than
records would, and the garbage collector has nothing to visit in them.

Theory of operation.  Clients are shown `cversion = 2 * counter - numChildren`,
where the counter numbers the creates under this znode and names its sequential
children (creates and deletes then both add one).  The counter is not stored: it is
half of `cversion + numChildren`, exact for 31 bits.  It stops at 2^31 - 1, as ZooKeeper's
does: later sequential names collide (NODE_EXISTS), and no lower number is used again.

A znode is replaced, never modified, so that a snapshot is a copy of the table of paths.
The price is that a create or delete below copies the parent's data once.
"""

from collections.abc import Iterable
from struct import Struct
from typing import TYPE_CHECKING, Final

from librt.strings import (
    BytesWriter,
    read_i32_be,
    read_i64_be,
    write_i32_be,
    write_i64_be,
)

if TYPE_CHECKING:
    from mypy_extensions import i64

COUNTER_MAX: Final = 0x7FFFFFFF
"""The last value of the counter of creates."""
OVERHEAD_BYTES: Final = 72
"""Bytes of a znode that are not data."""
STAT_BYTES: Final = 68

_INT: Final = Struct(">i")
_NULL: Final = _INT.pack(-1)
_NO_OWNER: Final = bytes(8)

_INT32_MASK: Final = 0xFFFFFFFF
_INT32_MIN: Final = -0x80000000


def new(data: bytes | None, ephemeral_owner: int, zxid: int, time_ms: int) -> bytes:
    """A znode as its create leaves it."""
    length = 0 if data is None else len(data)
    out = BytesWriter()
    write_i32_be(out, -1 if data is None else length)
    if data is not None:
        out.write(data)
    write_i64_be(out, zxid)
    write_i64_be(out, zxid)
    write_i64_be(out, time_ms)
    write_i64_be(out, time_ms)
    write_i64_be(out, 0)  # version, cversion
    write_i32_be(out, 0)  # aversion
    write_i64_be(out, ephemeral_owner)
    write_i32_be(out, length)
    write_i32_be(out, 0)  # numChildren
    write_i64_be(out, zxid)
    return out.getvalue()


def restored(data: bytes | None, stat: bytes) -> bytes:
    """A znode from another server's data and packed Stat."""
    assert len(stat) == STAT_BYTES, "a packed Stat has 68 bytes"
    return (_NULL if data is None else _INT.pack(len(data)) + data) + stat


def with_data(znode: bytes, data: bytes | None, version: int, zxid: int, time_ms: int) -> bytes:
    """The znode after a setData that leaves it at `version`."""
    length = 0 if data is None else len(data)
    end: i64 = len(znode)
    out = BytesWriter()
    write_i32_be(out, -1 if data is None else length)
    if data is not None:
        out.write(data)
    write_i64_be(out, read_i64_be(znode, end - 68))  # czxid
    write_i64_be(out, zxid)
    write_i64_be(out, read_i64_be(znode, end - 52))  # ctime
    write_i64_be(out, time_ms)
    write_i32_be(out, version)
    write_i64_be(out, read_i64_be(znode, end - 32))  # cversion, aversion
    write_i64_be(out, read_i64_be(znode, end - 24))  # owner
    write_i32_be(out, length)
    write_i32_be(out, read_i32_be(znode, end - 12))  # numChildren
    write_i64_be(out, read_i64_be(znode, end - 8))  # pzxid
    return out.getvalue()


def with_data_alone(znode: bytes, data: bytes) -> bytes:
    """The znode with other data.  All of the Stat but the length stays."""
    length = _INT.pack(len(data))
    return length + data + znode[-68:-16] + length + znode[-12:]


def without_data(znode: bytes) -> bytes:
    """A short stand-in with the same Stat, until `with_stat_of` joins the two again."""
    return _NULL + znode[-68:]


def with_stat_of(znode: bytes, other: bytes) -> bytes:
    return znode[:-68] + other[-68:]


def with_aversion(znode: bytes, aversion: int) -> bytes:
    """The znode after a setACL, which changes neither mzxid nor mtime."""
    return znode[:-28] + _INT.pack(aversion) + znode[-24:]


def with_child_created(znode: bytes, counter: int, zxid: int) -> bytes:
    """The znode after a create below it that leaves its counter at `counter`."""
    children = child_count(znode) + 1
    return _with_children(znode, 2 * counter - children, children, zxid)


def with_child_deleted(znode: bytes, zxid: int) -> bytes:
    """The znode after a delete below it: the counter stays, so cversion grows by one."""
    return _with_children(znode, cversion(znode) + 1, child_count(znode) - 1, zxid)


def _with_children(znode: bytes, cversion: int, children: int, zxid: int) -> bytes:
    """`cversion` wraps around to 32 bits."""
    out = BytesWriter()
    out.write(znode[:-32])
    write_i32_be(out, cversion - (1 << 32) if cversion > COUNTER_MAX else cversion)
    out.write(znode[-28:-12])
    write_i32_be(out, children)
    write_i64_be(out, zxid)
    return out.getvalue()


def stat_of(znode: bytes) -> bytes:
    """The packed Stat, 68 bytes."""
    return znode[-68:]


def data_of(znode: bytes) -> bytes | None:
    return None if znode.startswith(_NULL) else znode[4:-68]


def data_length(znode: bytes) -> int:
    """Bytes of data; 0 for null."""
    return len(znode) - OVERHEAD_BYTES


def czxid(znode: bytes) -> int:
    return _long_at(znode, 68)


def mzxid(znode: bytes) -> int:
    return _long_at(znode, 60)


def mtime(znode: bytes) -> int:
    """Wall-clock ms of the last setData, by the clock of the leader that prepared it."""
    return _long_at(znode, 44)


def version(znode: bytes) -> int:
    return _int_at(znode, 36)


def cversion(znode: bytes) -> int:
    """The cversion that clients see; compare `child_counter`."""
    return _int_at(znode, 32)


def aversion(znode: bytes) -> int:
    return _int_at(znode, 28)


def ephemeral_owner(znode: bytes) -> int:
    """The owning session, or 0; 0 for containers and TTL znodes too, as clients see it."""
    return _long_at(znode, 24)


def child_count(znode: bytes) -> int:
    return _int_at(znode, 12)


def pzxid(znode: bytes) -> int:
    return _long_at(znode, 8)


def child_counter(znode: bytes) -> int:
    """How many znodes were ever created below: the number of the next sequential child."""
    return ((_int_at(znode, 32) + _int_at(znode, 12)) & _INT32_MASK) >> 1


def facts_of(znode: bytes) -> tuple[int, int, int, int, int, int]:
    """(version, aversion, child counter, child count, data length, ephemeral owner)."""
    end: i64 = len(znode)
    return (
        read_i32_be(znode, end - 36),
        read_i32_be(znode, end - 28),
        child_counter(znode),
        read_i32_be(znode, end - 12),
        read_i32_be(znode, end - 16),
        read_i64_be(znode, end - 24),
    )


def next_version(value: int) -> int:
    """The value plus one as a Java int: it wraps around to the most negative number."""
    return _INT32_MIN if value == COUNTER_MAX else value + 1


def data_changed(before: bytes, after: bytes) -> bool:
    """Whether a setData lies between two states of a znode.

    The version tells, because two operations of one multi share their mzxid; or the mzxid,
    because `/zookeeper/config` keeps version -1 through all changes.
    """
    return before[-36:-32] != after[-36:-32] or before[-60:-52] != after[-60:-52]


def children_changed(before: bytes, after: bytes) -> bool:
    """Whether a create or delete below lies between two states of a znode."""
    return before[-32:-28] != after[-32:-28]


def ephemerals_among(paths: Iterable[str], znodes: Iterable[bytes]) -> list[tuple[str, int]]:
    """(path, session) of every ephemeral in two columns of equal length."""
    return [
        (path, ephemeral_owner(znode))
        for path, znode in zip(paths, znodes, strict=True)
        if znode[-24:-16] != _NO_OWNER
    ]


def _int_at(znode: bytes, from_end: int) -> int:
    return read_i32_be(znode, len(znode) - from_end)


def _long_at(znode: bytes, from_end: int) -> int:
    return read_i64_be(znode, len(znode) - from_end)
