"""Asks a gRPC server for its health, by the standard service `grpc.health.v1.Health`.

This is one call on a connection of its own, so it needs little of HTTP/2: literal headers, and no
flow control.  The verdict is in the answer's message; an error of gRPC comes without a message.

    request   field 1: the name of a service, or nothing for the whole server
    answer    field 1: 1 SERVING, 2 NOT_SERVING, 3 SERVICE_UNKNOWN
"""

import asyncio
import struct
from typing import Final

from zkpy.server.http.client import NoAnswerError
from zkpy.wire.http2 import PREFACE

NAME_BYTES_MAX: Final = 4096
FRAME_BYTES_MAX: Final = 16 * 1024
_DATA, _HEADERS, _RST_STREAM, _SETTINGS = 0, 1, 3, 4
_END_STREAM, _ACK, _END_HEADERS, _PADDED = 1, 1, 4, 8
_FRAME: Final = struct.Struct(">3sBBI")
_MESSAGE: Final = struct.Struct(">BI")
"""Whether a message is compressed, and its length."""
_STATUSES: Final = {b"\x08\1": "SERVING", b"\x08\2": "NOT_SERVING", b"\x08\3": "SERVICE_UNKNOWN"}


async def ask_health(
    reader: asyncio.StreamReader,
    writer: asyncio.StreamWriter,
    authority: str,
    service: str,
    *,
    is_secure: bool,
) -> str:
    """The status of a service, such as "SERVING".  Raises NoAnswerError and OSError."""
    name = service.encode()
    if len(name) > NAME_BYTES_MAX:
        raise NoAnswerError(f"the name of the service is over {NAME_BYTES_MAX} bytes")
    headers = {
        ":method": "POST",
        ":scheme": "https" if is_secure else "http",
        ":path": "/grpc.health.v1.Health/Check",
        ":authority": authority,
        "content-type": "application/grpc",
        "te": "trailers",
    }
    block = b"".join(b"\0" + _literal(key) + _literal(text) for key, text in headers.items())
    message = b"\x0a" + _varint(len(name)) + name if name else b""
    writer.write(
        PREFACE
        + _frame(_SETTINGS, 0, 0, b"")
        + _frame(_HEADERS, _END_HEADERS, 1, block)
        + _frame(_DATA, _END_STREAM, 1, _MESSAGE.pack(0, len(message)) + message)
    )
    try:
        answer = await _read_message(reader, writer)
    except asyncio.IncompleteReadError:
        raise NoAnswerError("the connection was closed without an answer") from None
    return _STATUSES.get(answer[:2], "UNKNOWN")


async def _read_message(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> bytes:
    data = b""
    while len(data) < _MESSAGE.size or len(data) < _MESSAGE.size + _MESSAGE.unpack_from(data)[1]:
        length, kind, flags, _ = _FRAME.unpack(await reader.readexactly(_FRAME.size))
        if max(int.from_bytes(length), len(data)) > FRAME_BYTES_MAX:
            raise NoAnswerError("the answer is not gRPC")
        payload = await reader.readexactly(int.from_bytes(length))
        if kind == _SETTINGS and not flags & _ACK:
            writer.write(_frame(_SETTINGS, _ACK, 0, b""))
            await writer.drain()
        elif kind == _DATA and payload:
            data += payload[1 : len(payload) - payload[0]] if flags & _PADDED else payload
        elif kind == _RST_STREAM or (kind == _HEADERS and flags & _END_STREAM):
            raise NoAnswerError("the server has no health service, or does not know this name")
    return data[_MESSAGE.size :]


def _frame(kind: int, flags: int, stream: int, payload: bytes) -> bytes:
    return _FRAME.pack(len(payload).to_bytes(3), kind, flags, stream) + payload


def _literal(text: str) -> bytes:
    """A string of HPACK without Huffman's code."""
    data = text.encode()
    return (bytes([len(data)]) if len(data) < 127 else b"\x7f" + _varint(len(data) - 127)) + data


def _varint(number: int) -> bytes:
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + _varint(number >> 7)
