"""A 64-bit digest of everything replicated, updated with each change.

The digest is the sum, modulo 2^64, of one term per fact: per znode (path, data,
Stat), per ACL that is not open to all, per owner of a container or TTL znode, per
session, and per row and lease of a keyspace.  A sum does not depend on order, so a
replica that loaded a snapshot and one that replayed every transaction agree; a change
costs two terms, not a walk of the tree.

A term is a CRC-32 stretched to 64 bits by `crc * (crc + STRETCH)`.  The square is
not linear, so two wrong terms do not cancel as two wrong CRCs would (swapping the
data of two znodes, say).  One wrong fact in 2^32 goes unnoticed: enough against bugs and broken
memory, no defence against malice.
"""

from collections.abc import Iterable
from operator import mul
from struct import Struct
from typing import TYPE_CHECKING, Final

from librt.strings import BytesWriter, write_i32_be, write_i64_be

from zkpy.base.crc import crc32, crc32_behind

if TYPE_CHECKING:
    from mypy_extensions import i64

Change = tuple[str, bytes | None, bytes | None]
"""(path, znode before, znode after): None where there is none."""

STRETCH: Final = 0x9E3779B97F4A7C15 - (1 << 64)
"""Negative, which is the same modulo 2^64 and fits a 64-bit integer."""
MASK: Final = 0xFFFFFFFFFFFFFFFF

_ACL_SEED: Final = 0x61636C00
_OWNER_SEED: Final = 0x6F776E00
_SESSION_SEED: Final = 0x73657300
_ROW_SEED: Final = 0x726F7700
_LEASE_SEED: Final = 0x6C656100
_LONG: Final = Struct(">q")
_LEASE: Final = Struct(">qq")


def delta_of(changes: list[Change]) -> "i64":
    """What these changes add to the sum, correct modulo 2^64 (an `i64` wraps around in compiled
    code and does not in Python)."""
    total: i64 = 0
    for path, before, after in changes:
        name = path.encode()
        if before is not None:
            crc: i64 = crc32_behind(name, before)
            total -= crc * (crc + STRETCH)
        if after is not None:
            crc = crc32_behind(name, after)
            total += crc * (crc + STRETCH)
    return total


def sum_of_nodes(paths: Iterable[str], znodes: Iterable[bytes]) -> int:
    """The terms of many znodes, in columns of equal length (not reduced)."""
    seeds = map(crc32, map(str.encode, paths))
    crcs = list(map(crc32, znodes, seeds))
    squares: int = sum(map(mul, crcs, crcs))
    return squares + STRETCH * sum(crcs)


def term_of_acl(path: str, packed_acl: bytes) -> int:
    return _stretch(crc32_behind(path.encode(), packed_acl, _ACL_SEED))


def term_of_owner(path: str, owner: int) -> int:
    return _stretch(crc32_behind(path.encode(), _LONG.pack(owner), _OWNER_SEED))


def term_of_session(session: int, timeout_ms: int, password: bytes) -> int:
    head = BytesWriter()
    write_i64_be(head, session)
    write_i32_be(head, timeout_ms)
    return _stretch(crc32_behind(head.getvalue(), password, _SESSION_SEED))


def term_of_row(row: bytes) -> int:
    return _stretch(crc32(row, _ROW_SEED))


def term_of_lease(lease: int, ttl: int) -> int:
    return _stretch(crc32(_LEASE.pack(lease, ttl), _LEASE_SEED))


def _stretch(crc: int) -> int:
    """The term for a CRC, correct modulo 2^64 as in `delta_of`."""
    value: i64 = crc
    return value * (value + STRETCH)
