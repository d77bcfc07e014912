"""Calls of the JSON gateway over a WebSocket, for clients that cannot stream a request's body.

Each message of the client is a request, and each line of the answer is a message.  A client so can
create and cancel many watches on one connection.  The library `websockets` reads and writes the
frames.
"""

import asyncio
import logging
from collections import deque
from collections.abc import AsyncGenerator, AsyncIterator, Callable
from contextlib import aclosing
from typing import Final

import attrs
from websockets.frames import CloseCode, Frame, Opcode
from websockets.protocol import Protocol, Side, State
from websockets.utils import accept_key

from zkpy.base.web import TEXT, Request, Response, say
from zkpy.server.client_memory import Load
from zkpy.server.http.connections import Room, Weighed

log = logging.getLogger("zkpy.server")

CLOSING_S: Final = 5.0
"""How long a client may take to read the last frames."""
Conversation = Callable[[Request, AsyncIterator[bytes]], AsyncGenerator[bytes, None]]
"""Takes the client's messages, and yields pieces of lines."""


def accept(request: Request, converse: Conversation, room: Room, bytes_max: int) -> Response:
    """Answer the handshake.  As in etcd, the subprotocols `Bearer, TOKEN` may carry the token."""
    headers = request.headers
    key = headers.get("sec-websocket-key")
    if request.method != "GET" or not key or headers.get("sec-websocket-version") != "13":
        return say(400, "a WebSocket begins with a GET with Sec-WebSocket-Key, in version 13")
    answered = [("Upgrade", "websocket"), ("Connection", "Upgrade")]
    answered.append(("Sec-WebSocket-Accept", accept_key(key)))
    kind, _, token = headers.get("sec-websocket-protocol", "").partition(",")
    if kind == "Bearer":
        answered.append(("Sec-WebSocket-Protocol", kind))
        request = attrs.evolve(request, headers={"authorization": token.strip(), **headers})
    successor = WebSocket(request, converse, room, bytes_max)
    return Response(101, TEXT, b"", headers=tuple(answered), successor=successor)


class WebSocket(asyncio.Protocol, Weighed):
    """One connection after the handshake.  It is read only while no message waits."""

    _transport: asyncio.Transport
    _frames: Protocol
    _task: asyncio.Task[None]

    def __init__(self, request: Request, converse: Conversation, room: Room, size: int) -> None:
        self._request = request
        self._converse = converse
        self._room = room
        self._bytes_max = size
        self._parts = bytearray()
        """The beginning of a message."""
        self._messages: deque[bytes] = deque()
        self._has_message = asyncio.Event()
        self._has_room = asyncio.Event()
        self._has_room.set()
        self._alarm: asyncio.TimerHandle | None = None

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = transport  # type: ignore[assignment]
        self._frames = Protocol(Side.SERVER, max_size=self._bytes_max)
        self._room.enter(self)
        self._room.begin(self)
        self._task = asyncio.get_running_loop().create_task(self._answer())
        self._pause_or_resume()

    def data_received(self, data: bytes) -> None:
        self._frames.receive_data(data)
        for frame in self._frames.events_received():
            if isinstance(frame, Frame) and frame.opcode in (
                Opcode.TEXT,
                Opcode.BINARY,
                Opcode.CONT,
            ):
                self._parts += frame.data
                if frame.fin:
                    self._messages.append(bytes(self._parts))
                    self._parts.clear()
                    self._has_message.set()
        self._flush()
        self._pause_or_resume()
        self._room.memory.note_input(len(data))

    def connection_lost(self, exc: Exception | None) -> None:
        self._room.leave(self)
        self._task.cancel()
        if self._alarm is not None:
            self._alarm.cancel()
        # The parser refers to its owner, and the server's garbage collector is off.
        self._frames.parser.close()
        self._frames.parser_exc = None
        del self._task

    def pause_writing(self) -> None:
        self._has_room.clear()
        self._pause_or_resume()

    def resume_writing(self) -> None:
        self._has_room.set()
        self._pause_or_resume()

    def abort(self) -> None:
        self._transport.abort()

    def weigh(self) -> Load:
        size = self._transport.get_write_buffer_size()
        if not self._transport.is_closing():
            size += (
                len(self._frames.reader.buffer) + len(self._parts) + sum(map(len, self._messages))
            )
        return Load(size, self._request.host, self.abort)

    def _pause_or_resume(self) -> None:
        if self._transport.is_closing():
            return
        if self._messages or not self._has_room.is_set():
            self._transport.pause_reading()
        else:
            self._transport.resume_reading()

    async def _receive(self) -> AsyncIterator[bytes]:
        while True:
            await self._has_message.wait()
            message = self._messages.popleft()
            if not self._messages:
                self._has_message.clear()
                self._pause_or_resume()
            yield message

    async def _answer(self) -> None:
        code = CloseCode.NORMAL_CLOSURE
        try:
            async with aclosing(self._converse(self._request, self._receive())) as pieces:
                await self._send(pieces)
        except Exception:  # a bug, which concerns this client alone
            log.exception("cannot answer a client of etcd's API")
            code = CloseCode.INTERNAL_ERROR
        if self._frames.state is State.OPEN:
            self._frames.send_close(code)
            self._flush()

    async def _send(self, pieces: AsyncIterator[bytes]) -> None:
        """A long line is sent in fragments."""
        is_first = True
        async for piece in pieces:
            if self._frames.state is not State.OPEN:
                return
            is_last = piece.endswith(b"\n")
            send = self._frames.send_text if is_first else self._frames.send_continuation
            send(piece.removesuffix(b"\n"), is_last)
            is_first = is_last
            self._flush()
            await self._has_room.wait()

    def _flush(self) -> None:
        for data in self._frames.data_to_send():
            if self._transport.is_closing():
                break
            if data:
                self._transport.write(data)
                self._room.memory.note_output(len(data))
            else:
                self._transport.close()
        if self._frames.state is not State.OPEN and self._alarm is None:
            self._alarm = asyncio.get_running_loop().call_later(CLOSING_S, self._transport.abort)
