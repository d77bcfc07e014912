"""A key with its value, packed as etcd's message `KeyValue`, which an answer holds as it is here.

    0x0a key | 0x10 create revision | 0x18 mod revision | 0x20 version | 0x2a value | 0x30 lease

Keys and values have their length before them; lengths and numbers are varints.  An empty value and
lease 0 are left out.  So a million keys are a million objects, and a read copies bytes.
"""

from typing import Final

from librt.strings import BytesWriter
from mypy_extensions import i64

from zkpy.wire.protobuf import read_varint, signed, write_varint

SHARED_ROW_BYTES: Final = 16 * 1024
"""The answer to a range refers to a longer row until it is sent, and does not copy it."""
_KEY: Final = 0x0A
CREATED: Final = 0x10
MODIFIED: Final = 0x18
VERSION: Final = 0x20
_VALUE: Final = 0x2A
LEASE: Final = 0x30


def pack(key: bytes, created: i64, modified: i64, version: i64, value: bytes, lease: i64) -> bytes:
    out = BytesWriter()
    out.append(_KEY)
    write_varint(out, len(key))
    out.write(key)
    out.append(CREATED)
    write_varint(out, created)
    out.append(MODIFIED)
    write_varint(out, modified)
    out.append(VERSION)
    write_varint(out, version)
    if value:
        out.append(_VALUE)
        write_varint(out, len(value))
        out.write(value)
    if lease:
        out.append(LEASE)
        write_varint(out, lease)
    return out.getvalue()


def pack_gone(key: bytes, modified: i64) -> bytes:
    """The row in the event of a delete: the key, and the revision that deleted it."""
    out = BytesWriter()
    out.append(_KEY)
    write_varint(out, len(key))
    out.write(key)
    out.append(MODIFIED)
    write_varint(out, modified)
    return out.getvalue()


def key_of(row: bytes) -> bytes:
    size: i64 = row[1]
    if size < 0x80:
        return row[2 : 2 + size]
    size, at = read_varint(row, 1, len(row))
    return row[at : at + size]


def key_length(row: bytes) -> int:
    size, _ = read_varint(row, 1, len(row))
    return size


def number_of(row: bytes, tag: i64) -> i64:
    """One of the row's numbers: `CREATED`, `MODIFIED`, `VERSION` or `LEASE`."""
    end: i64 = len(row)
    size, at = read_varint(row, 1, end)
    at += size
    while at < end:
        found: i64 = row[at]
        number, at = read_varint(row, at + 1, end)
        if found == tag:
            return signed(number)
        if found == _VALUE:
            at += number
    return 0


def value_of(row: bytes) -> bytes:
    at, end = _find_value(row)
    return b"" if at == end else row[read_varint(row, at + 1, end)[1] : end]


def start_of_value(row: bytes, size: i64) -> bytes:
    """The first `size` bytes of the row's value."""
    at, end = _find_value(row)
    at = at if at == end else read_varint(row, at + 1, end)[1]
    return row[at : min(end, at + size)]


def without_value(row: bytes) -> bytes:
    """The row with an empty value."""
    at, end = _find_value(row)
    return row[:at] if end == len(row) else row[:at] + row[end:]


def _find_value(row: bytes) -> tuple[i64, i64]:
    """Where the value's field begins and ends; two equal places if the value is empty."""
    end: i64 = len(row)
    size, at = read_varint(row, 1, end)
    at += size
    while at < end:
        tag: i64 = row[at]
        if tag > _VALUE:
            break
        number, behind = read_varint(row, at + 1, end)
        if tag == _VALUE:
            return at, behind + number
        at = behind
    return at, at


class Fields:
    """The numbers and the value of a row, unpacked."""

    __slots__ = ("_row", "created", "lease", "modified", "version")

    def __init__(self, row: bytes) -> None:
        self._row = row
        end: i64 = len(row)
        size, at = read_varint(row, 1, end)
        created, at = read_varint(row, at + size + 1, end)
        modified, at = read_varint(row, at + 1, end)
        version, at = read_varint(row, at + 1, end)
        self.created: i64 = created
        self.modified: i64 = modified
        self.version: i64 = version
        if at < end and row[at] == _VALUE:
            size, at = read_varint(row, at + 1, end)
            at += size
        self.lease: i64 = signed(read_varint(row, at + 1, end)[0]) if at < end else 0

    @property
    def value(self) -> bytes:
        return value_of(self._row)
