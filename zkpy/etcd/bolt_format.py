"""The records in a database file of etcd, for the code that writes one and the code that reads one.

etcd's database is bbolt.  Its own records are little-endian, and etcd's keys are big-endian.
"""

import struct
from typing import Final

from zkpy.wire.protobuf_message import Field, Message

PAGE: Final = struct.Struct("<QHHI")
"""The head of a page: its number, its kind, its number of entries, and the number of further pages
in which it continues."""
BRANCH, LEAF, DESCRIPTION, FREE = 1, 2, 4, 16
ENTRY: Final = struct.Struct("<IIII")
"""An entry of a leaf: 1 for a bucket, the offset from here to the key, and the sizes of the key and
of the value behind it."""
CHILD: Final = struct.Struct("<IIQ")
"""An entry of a branch: the offset from here to the first key of a child, the size of that key, and
the number of the child's page."""
BUCKET: Final = struct.Struct("<QQ")
"""The page at the top of a bucket's tree, and a counter that etcd does not use."""
DESCRIBED: Final = struct.Struct("<IIIIQQQQQ")
"""The description of the file: `MAGIC`, version, page size, flags, the `BUCKET` that lists all
buckets, the page that lists free pages, the number of pages, and the last transaction.  Its `fnv`
follows."""
MAGIC: Final = 0xED0CDAED
REVISION: Final = struct.Struct(">qcq")
"""A revision, "_", and the number of a change within that revision."""
ZKPY_AUTH: Final = b"zkpyAuth"
"""The bucket with zkpy's users and roles.  etcd ignores it: it cannot check their passwords."""


class StoredLease(Message):
    ID: Field[int, 1] = 0
    TTL: Field[int, 2] = 0


def fnv(data: bytes) -> int:
    """Return the hash FNV-1a, of 64 bits."""
    found = 0xCBF29CE484222325
    for byte in data:
        found = (found ^ byte) * 0x100000001B3 % (1 << 64)
    return found
