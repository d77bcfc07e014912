"""Ordinary HTTP requests on a connection of HTTP/2, which the JSON gateway answers.

A proxy that has agreed on HTTP/2 sends all requests that way, health checks and JSON between the
calls of gRPC.
"""

import asyncio
import logging
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Iterator
from contextlib import aclosing
from typing import Final

import attrs

from zkpy.base.web import Request, Response, Site, say
from zkpy.etcd.grpc import OtherStreams
from zkpy.server.http.connections import SHORT_BODY_BYTES, Hub, cut
from zkpy.wire.hpack import HeaderField, literal
from zkpy.wire.http2 import Connection, Event

log = logging.getLogger("zkpy.server")

INTERNAL_ERROR: Final = 2
FIELD_BYTES: Final = 150
"""The memory of a header beside its text."""
QUEUED_BYTES_MAX: Final = 1024 * 1024
"""While a connection has more unsent bytes, its requests wait before they are carried out."""


class PlainStreams(OtherStreams):
    """The streams of one connection that are no calls of gRPC.  `on_output` is called when there is
    something to send, and the owner calls `flow` when the client may have read."""

    def __init__(
        self,
        http2: Connection,
        hub: Hub,
        site: Site,
        origin: Request,
        on_output: Callable[[], None],
    ) -> None:
        """`origin` has what all requests of the connection share."""
        self._http2 = http2
        self._hub = hub
        self._site = site
        self._origin = origin
        self._on_output = on_output
        self._reading: dict[int, tuple[Request, bytearray]] = {}
        self._refusals: dict[int, Response] = {}
        """The answers to requests whose bodies are read and dropped.  An earlier answer would need
        a reset of the stream, and curl then loses the answer."""
        self._answering: dict[int, asyncio.Task[None]] = {}
        self._flowed = asyncio.Event()
        self._sizes: dict[int, int] = {}
        """The memory of each stream's headers, and of its answer."""

    def weigh(self) -> int:
        return sum(self._sizes.values())

    def begin(self, number: int, fields: list[HeaderField]) -> None:
        headers = {name.decode("latin-1"): value.decode("latin-1") for name, value in fields}
        headers.setdefault("host", headers.get(":authority", ""))
        method, target = headers.get(":method", ""), headers.get(":path", "")
        request = attrs.evolve(self._origin, method=method, target=target, headers=headers)
        self._reading[number] = request, bytearray()
        self._sizes[number] = sum(FIELD_BYTES + len(name) + len(value) for name, value in fields)

    def take(self, event: Event) -> None:
        number = event.stream
        if event.reset:
            self._sizes.pop(number, None)
            self._forget(number)
        if number not in self._reading:
            return
        request, body = self._reading[number]
        refusal = self._refusals.get(number)
        if refusal is None:
            body += event.data
            self._hub.bodies_bytes += len(event.data)
            refusal = self._refuse_body(request, len(body))
        if refusal is not None:
            self._refusals[number] = refusal
            self._hub.bodies_bytes -= len(body)
            body.clear()
        if event.ended:
            request = attrs.evolve(request, body=bytes(body))
            self._forget(number)
            task = self._hub.loop.create_task(self._answer(number, request, refusal))
            self._answering[number] = task
            self._hub.bodies_bytes += len(request.body)
            task.add_done_callback(lambda _: self._finish(number, len(request.body)))

    def flow(self) -> None:
        self._flowed.set()

    def close(self) -> None:
        for number in [*self._reading, *self._answering]:
            self._forget(number)

    def _refuse_body(self, request: Request, size: int) -> Response | None:
        bound = self._site.body_bytes_max(request)
        if size > bound:
            return say(413, f"Request body too large: it may have {bound} bytes")
        if size > SHORT_BODY_BYTES and self._hub.bodies_bytes > self._hub.bodies_bytes_max:
            return say(503, "too many requests with long bodies: try again later")
        return None

    def _forget(self, number: int) -> None:
        self._refusals.pop(number, None)
        if number in self._reading:
            self._hub.bodies_bytes -= len(self._reading.pop(number)[1])
        if number in self._answering:
            self._answering[number].cancel()

    def _finish(self, number: int, body_bytes: int) -> None:
        self._hub.bodies_bytes -= body_bytes
        self._sizes.pop(number, None)
        del self._answering[number]

    async def _answer(self, number: int, request: Request, refusal: Response | None) -> None:
        try:
            await self._wait_until(lambda: self._http2.queued <= QUEUED_BYTES_MAX)
            answer = refusal or self._site.answer(request)
            response = await answer if isinstance(answer, Awaitable) else answer
            self._sizes[number] = self._sizes.get(number, 0) + response.size
            self._hub.memory.note_output(response.size)
            self._http2.respond(number, _encode_head(response), b"", b"")
            self._on_output()
            if request.method != "HEAD":
                await self._send_body(number, response)
            self._http2.finish(number)
        except Exception:  # a bug, which concerns this request alone
            log.exception("cannot answer an HTTP request")
            self._http2.reset(number, INTERNAL_ERROR)
        self._on_output()

    async def _send_body(self, number: int, response: Response) -> None:
        async with aclosing(self._split(response)) as pieces:
            async for piece in pieces:
                self._http2.respond(number, b"", piece, b"")
                self._on_output()
                await self._wait_until(lambda: not self._http2.waits(number))

    async def _split(self, response: Response) -> AsyncGenerator[bytes, None]:
        body = response.body
        if isinstance(body, AsyncIterator):
            async for piece in body:
                yield piece
            return
        pieces: Iterator[bytes] = cut(body) if isinstance(body, bytes) else iter(body)
        for piece in pieces:
            yield piece
            await self._hub.step_runner.pace()

    async def _wait_until(self, condition: Callable[[], bool]) -> None:
        while not condition():
            self._flowed.clear()
            await self._flowed.wait()


def _encode_head(response: Response) -> bytes:
    fields = [(":status", str(response.status)), ("content-type", response.content_type)]
    fields += [("allow", response.allow)] if response.allow else []
    if isinstance(response.body, bytes):
        fields.append(("content-length", str(len(response.body))))
    return b"".join(literal(name.lower().encode(), text.encode()) for name, text in fields)
