"""The entries in a Propose (`wire.peer`), one behind the other: zxid, kind, length, data.

These loops have a module of their own since they run once per write on every member, compiled.
"""

import struct
from collections.abc import Sequence
from typing import TYPE_CHECKING, Final

from librt.strings import read_i64_be, read_u32_be

from zkpy.wire.errors import RemoteProtocolError

if TYPE_CHECKING:
    from mypy_extensions import i64

_ENTRY: Final = struct.Struct(">qBI")
_pack_entry: Final = _ENTRY.pack
_HEAD_BYTES: Final = 13
assert _ENTRY.size == _HEAD_BYTES


def encode_entries(head: bytes, entries: Sequence[tuple[int, int, bytes]]) -> list[bytes]:
    """`head`, and behind it the entries: (zxid, kind, data).  The caller joins the parts."""
    parts = [head]
    for zxid, kind, data in entries:
        parts.append(_pack_entry(zxid, kind, len(data)))
        parts.append(data)
    return parts


def decode_entries(body: bytes, pos: int, stop: int) -> list[tuple[int, int, bytes]]:
    """The entries from `pos` to `stop`; RemoteProtocolError if they do not end there."""
    entries: list[tuple[int, int, bytes]] = []
    at: i64 = pos
    end: i64 = stop
    while at < end:
        if end - at < _HEAD_BYTES:
            raise RemoteProtocolError("Propose ends within an entry")
        zxid, kind = read_i64_be(body, at), body[at + 8]
        length: int = read_u32_be(body, at + 9)
        at += _HEAD_BYTES
        if length > end - at:
            raise RemoteProtocolError("Propose has an entry that is longer than the message")
        entries.append((zxid, kind, body[at : at + length]))
        at += length
    return entries
