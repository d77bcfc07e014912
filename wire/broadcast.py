"""The messages that members exchange for each batch of writes.

`wire.peer` has their formats, and all other messages.  This module is compiled.
"""

import struct
from collections.abc import Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from librt.strings import BytesWriter, read_i64_be, read_u32_be, write_i64_be, write_u32_be

from zkpy.wire.errors import RemoteProtocolError

if TYPE_CHECKING:
    from mypy_extensions import i64

PROPOSE: Final = 13
COMMIT: Final = 14
ACK: Final = 15
REPLICA_MESSAGE: Final = 17
LONG_BYTES: Final = 256 * 1024
"""Data of this size are sent without a copy, which takes 1 to 3 ms a megabyte of new memory."""
_SHORT_BYTES: Final = 4096
"""The data of an entry are copied behind its head if they are shorter."""
_PROPOSE_HEAD: Final = struct.Struct(">qqQI")
_PROPOSE_BYTES: Final = 28
_COMMIT_BODY: Final = struct.Struct(">qqQ")
_COMMIT_BYTES: Final = 24
_ACK_BYTES: Final = 8
_ENTRY_BYTES: Final = 13
"""The size of an entry without its data."""


# A generated __init__ would stay interpreted: see compiled-core.md.


@dataclass(init=False, slots=True)
class Propose:
    committed: int
    digest_zxid: int
    """0: no digest in this frame."""
    digest: int
    chain: int
    """Chain value behind the last entry."""
    entries: Sequence[tuple[int, int, bytes]]
    """(zxid, kind, data), contiguous."""

    def __init__(
        self,
        committed: int,
        digest_zxid: int,
        digest: int,
        chain: int,
        entries: Sequence[tuple[int, int, bytes]],
    ) -> None:
        self.committed = committed
        self.digest_zxid = digest_zxid
        self.digest = digest
        self.chain = chain
        self.entries = entries


@dataclass(init=False, slots=True)
class Commit:
    """Goes to followers and observers, which both have the entries already."""

    committed: int
    digest_zxid: int
    digest: int

    def __init__(self, committed: int, digest_zxid: int, digest: int) -> None:
        self.committed = committed
        self.digest_zxid = digest_zxid
        self.digest = digest


@dataclass(init=False, slots=True)
class Ack:
    """Everything up to `zxid` is durable at the sender."""

    zxid: int

    def __init__(self, zxid: int) -> None:
        self.zxid = zxid


@dataclass(init=False, slots=True)
class ReplicaMessage:
    """A message between replicas (`wire.forwarding`), opaque here."""

    data: bytes

    def __init__(self, data: bytes) -> None:
        self.data = data


def encode(message: object) -> list[bytes] | None:
    """The frame of a message, as `frame_of` returns it; None if it is not of this module."""
    if type(message) is ReplicaMessage:
        return frame_of(REPLICA_MESSAGE, [message.data])
    if type(message) is Ack:
        out = BytesWriter()
        write_i64_be(out, message.zxid)
        return frame_of(ACK, [out.getvalue()])
    if type(message) is Commit:
        body = _COMMIT_BODY.pack(message.committed, message.digest_zxid, message.digest)
        return frame_of(COMMIT, [body])
    if type(message) is Propose:
        numbers = message.committed, message.digest_zxid, message.digest, message.chain
        return frame_of(PROPOSE, encode_entries(_PROPOSE_HEAD.pack(*numbers), message.entries))
    return None


def frame_of(number: int, parts: list[bytes]) -> list[bytes]:
    """One frame of that type, with the parts as its body.  A long last part is a second piece."""
    head = BytesWriter()
    write_u32_be(head, 1 + sum(len(part) for part in parts))
    head.append(number)
    if len(parts[-1]) < LONG_BYTES:
        return [b"".join([head.getvalue(), *parts])]
    return [b"".join([head.getvalue(), *parts[:-1]]), parts[-1]]


def decode(number: int, data: bytes, pos: int, end: int) -> object:
    """The message of that type between `pos` and `end`; None if it is not of this module.

    The body is not cut out first, since it may be long."""
    if number == REPLICA_MESSAGE:
        return ReplicaMessage(data[pos:end])
    if number == ACK:
        if end - pos != _ACK_BYTES:
            raise RemoteProtocolError("Ack has the wrong length")
        return Ack(read_i64_be(data, pos))
    if number == COMMIT:
        if end - pos != _COMMIT_BYTES:
            raise RemoteProtocolError("Commit has the wrong length")
        committed, digest_zxid, digest = _COMMIT_BODY.unpack_from(data, pos)
        return Commit(committed, digest_zxid, digest)
    if number == PROPOSE:
        if end - pos < _PROPOSE_BYTES:
            raise RemoteProtocolError("Propose is too short")
        committed, digest_zxid, digest, chain = _PROPOSE_HEAD.unpack_from(data, pos)
        entries = decode_entries(data, pos + _PROPOSE_BYTES, end)
        return Propose(committed, digest_zxid, digest, chain, entries)
    return None


def encode_entries(head: bytes, entries: Sequence[tuple[int, int, bytes]]) -> list[bytes]:
    """`head`, and behind it the entries: (zxid, kind, data).  The caller joins the parts."""
    parts, out = [head], BytesWriter()
    for zxid, kind, data in entries:
        write_i64_be(out, zxid)
        out.append(kind)
        write_u32_be(out, len(data))
        if len(data) < _SHORT_BYTES:
            out.write(data)
        else:
            parts += (out.getvalue(), data)
            out = BytesWriter()
    if len(out):
        parts.append(out.getvalue())
    return parts


def decode_entries(body: bytes, pos: int, stop: int) -> list[tuple[int, int, bytes]]:
    """The entries from `pos` to `stop`; RemoteProtocolError if they do not end there."""
    entries: list[tuple[int, int, bytes]] = []
    at: i64 = pos
    end: i64 = stop
    while at < end:
        if end - at < _ENTRY_BYTES:
            raise RemoteProtocolError("Propose ends within an entry")
        zxid, kind = read_i64_be(body, at), body[at + 8]
        length: int = read_u32_be(body, at + 9)
        at += _ENTRY_BYTES
        if length > end - at:
            raise RemoteProtocolError("Propose has an entry that is longer than the message")
        entries.append((zxid, kind, body[at : at + length]))
        at += length
    return entries
