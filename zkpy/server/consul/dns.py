"""The catalog's DNS port (`catalogDnsPort`), over UDP and TCP.

In: questions.  Out: the answers of `zkpy.consul.catalog.dns`, made by the runner that also makes
HTTP's, so that questions leave the server's clients half of the event loop's time.  Those about
another data centre come from there, and take no turn of the others.

Of a flood of datagrams, `WAITING_MAX` wait for their answers.  The others are dropped at once, and
resolvers ask again.  Over TCP, questions of a connection are answered one at a time.
"""

import asyncio
import logging
import socket
from collections.abc import Awaitable, Callable, Coroutine
from contextlib import suppress
from functools import partial
from typing import Any, Final, cast

import asyncio_dgram
from asyncio_dgram.aio import DatagramServer

from zkpy.base.steps import Steps
from zkpy.consul.catalog.dns import fail, find_datacenter
from zkpy.server.consul.datacenters import Datacenters
from zkpy.server.http.connections import Hub, Room
from zkpy.server.http.step_runner import StepRunner

log = logging.getLogger("zkpy.server")

Respond = Callable[[bytes, bool], Steps[bytes | None]]
"""The answer to a message, which came over UDP or not; None if it gets none."""

WAITING_MAX: Final = 1000
AT_ONCE: Final = 32
"""Answers that are made at the same time: each may have thousands of instances to look at."""
CONNECTIONS_MAX: Final = 64
PIPELINE_BYTES_MAX: Final = 64 * 1024
"""Questions that one connection may have waiting."""


class Resolver:
    """Finds the answers."""

    def __init__(self, respond: Respond, step_runner: StepRunner, datacenters: Datacenters) -> None:
        self._respond = respond
        self._step_runner = step_runner
        self._datacenters = datacenters
        self._turns = asyncio.Semaphore(AT_ONCE)

    async def answer(
        self, message: bytes, over_udp: bool, may_pass_on: bool = True
    ) -> bytes | None:
        """The answer; None if there is to be none.  An exception concerns one question alone."""
        try:
            far = find_datacenter(message) if may_pass_on and self._datacenters.names else ""
            if far in self._datacenters.names:
                found = await self._datacenters.ask_dns(far, message, over_udp)
                return fail(message) if found is None else found
            async with self._turns:
                await self._step_runner.turn()
                return await self._step_runner.finish(self._respond(message, over_udp))
        except Exception:
            log.exception("cannot answer a DNS question")
            return None


class DnsServer:
    """Answers on sockets for TCP and UDP."""

    def __init__(self, sockets: list[socket.socket], hub: Hub, resolver: Resolver) -> None:
        self._sockets = sockets
        self._hub = hub
        self._resolver = resolver
        self._waiting = 0
        self._servers: list[asyncio.Server] = []
        self._streams: list[DatagramServer] = []
        self._tasks: set[asyncio.Task[None]] = set()
        """The event loop itself holds tasks only weakly."""

    async def listen(self) -> None:
        """Take over the sockets."""
        room = self._hub.room("catalog for DNS", CONNECTIONS_MAX)
        make = partial(Connection, self._hub, room, self._resolver.answer)
        for each in self._sockets:
            if each.type == socket.SOCK_DGRAM:
                stream = await asyncio_dgram.from_socket(each)
                assert isinstance(stream, DatagramServer)  # which is not connected
                self._streams.append(stream)
                self._begin(self._read(stream))
            else:
                self._servers.append(await self._hub.loop.create_server(make, sock=each))

    def stop(self) -> None:
        """The hub closes the connections."""
        for server in self._servers:
            server.close()
        for stream in self._streams:
            stream.close()

    def _begin(self, work: Coroutine[Any, Any, None]) -> None:
        task = self._hub.loop.create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    async def _read(self, stream: DatagramServer) -> None:
        with suppress(asyncio_dgram.TransportClosed):
            while True:
                with suppress(OSError):  # an error of an answer that was sent earlier
                    message, sender = await stream.recv()
                    if self._waiting < WAITING_MAX:
                        self._waiting += 1
                        self._begin(self._reply(stream, message, sender))

    async def _reply(self, stream: DatagramServer, message: bytes, sender: Any) -> None:
        """Without a route, the answer is lost, and the client asks again."""
        answer = await self._resolver.answer(message, True)
        self._waiting -= 1
        if answer is None:
            return
        with suppress(OSError):
            _ = stream.exception  # of an earlier answer: `send` would raise it in place of sending
        with suppress(OSError, asyncio_dgram.TransportClosed):
            await stream.send(answer, sender)


class Connection(asyncio.Protocol):
    """A client over TCP: each message has its length before it."""

    def __init__(
        self, hub: Hub, room: Room, answer: Callable[[bytes, bool], Awaitable[bytes | None]]
    ) -> None:
        self._hub = hub
        self._room = room
        self._answer = answer
        self._transport: asyncio.Transport | None = None
        self._received = b""
        self._answering: asyncio.Task[None] | None = None
        self._is_choked = False
        self._alarm: asyncio.TimerHandle | None = None

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)
        self._room.enter(self)
        self._arm()

    def data_received(self, data: bytes) -> None:
        self._received += data
        if len(self._received) > PIPELINE_BYTES_MAX:
            self.abort()
        self._go_on()

    def connection_lost(self, exc: Exception | None) -> None:
        self._transport = None
        self._room.leave(self)
        if self._alarm is not None:
            self._alarm.cancel()

    def pause_writing(self) -> None:
        self._is_choked = True

    def resume_writing(self) -> None:
        self._is_choked = False
        self._go_on()

    def abort(self) -> None:
        if self._transport is not None:
            self._transport.abort()

    def _arm(self) -> None:
        """Bound the time until the client's next question."""
        if self._alarm is not None:
            self._alarm.cancel()
        self._alarm = self._hub.loop.call_later(self._hub.idle_s, self.abort)

    def _go_on(self) -> None:
        end = 2 + int.from_bytes(self._received[:2])
        if len(self._received) >= max(end, 2) and not (self._answering or self._is_choked):
            message, self._received = self._received[2:end], self._received[end:]
            self._answering = self._hub.loop.create_task(self._reply(message))

    async def _reply(self, message: bytes) -> None:
        answer = await self._answer(message, False)
        self._answering = None
        if self._transport is None:
            return
        self._arm()
        if answer is None:
            self._transport.close()
        else:
            self._transport.write(len(answer).to_bytes(2) + answer)
            self._go_on()
