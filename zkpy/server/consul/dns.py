"""The catalog's DNS port (`consulDnsPort`), over UDP and TCP.

In: questions.  Out: the answers of `zkpy.consul.catalog.dns`, at once while this round of the event
loop has time left, and otherwise in a turn of the step runner.  A question about another data
centre is answered from there.

Of a flood of datagrams, `WAITING_MAX` wait for their answers.  The others are dropped at once, and
resolvers ask again.  Over TCP, questions of a connection are answered one at a time.
"""

import asyncio
import logging
import socket
from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import partial
from typing import Any, Final, cast

from zkpy.consul.catalog.dns import fail, find_datacenter
from zkpy.server.consul.catalog_watch import guarded
from zkpy.server.consul.datacenters import Datacenters
from zkpy.server.http.connections import Hub, Room
from zkpy.server.step_runner import StepRunner

log = logging.getLogger("zkpy.server")

Respond = Callable[[bytes, bool], bytes | None]
"""The answer to a message, which came over UDP or not; None if it gets none."""

WAITING_MAX: Final = 1000
CONNECTIONS_MAX: Final = 64
PIPELINE_BYTES_MAX: Final = 64 * 1024
"""Questions that one connection may have waiting."""


class Resolver:
    """Finds the answers."""

    def __init__(self, respond: Respond, step_runner: StepRunner, datacenters: Datacenters) -> None:
        self._respond = respond
        self._step_runner = step_runner
        self._datacenters = datacenters

    async def answer(
        self, message: bytes, over_udp: bool, may_pass_on: bool = True
    ) -> bytes | None:
        """The answer; None if there is to be none."""
        if may_pass_on and (far := self._find_far(message)):
            found = await self._datacenters.ask_dns(far, message, over_udp)
            return fail(message) if found is None else found
        await self._step_runner.pace()
        return self.answer_here(message, over_udp)

    def can_answer_now(self, message: bytes) -> bool:
        return self._step_runner.has_time() and not self._find_far(message)

    def answer_here(self, message: bytes, over_udp: bool) -> bytes | None:
        """An exception concerns one question alone."""
        try:
            return self._respond(message, over_udp)
        except Exception:
            log.exception("cannot answer a DNS question")
            return None

    def _find_far(self, message: bytes) -> str:
        names = self._datacenters.names
        return far if names and (far := find_datacenter(message)) in names else ""


class Datagrams(asyncio.DatagramProtocol):
    """Questions over UDP.  An answer that cannot be sent is lost, and the client asks again."""

    def __init__(self, resolver: Resolver) -> None:
        self._resolver = resolver
        self._transport: asyncio.DatagramTransport | None = None
        self._waiting: set[asyncio.Task[None]] = set()
        self._is_choked = False

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.DatagramTransport, transport)

    def pause_writing(self) -> None:
        self._is_choked = True

    def resume_writing(self) -> None:
        self._is_choked = False

    def datagram_received(self, data: bytes, addr: Any) -> None:
        if self._resolver.can_answer_now(data):
            self._send(self._resolver.answer_here(data, True), addr)
        elif len(self._waiting) < WAITING_MAX:
            task = asyncio.create_task(guarded(self._reply, data, addr))
            self._waiting.add(task)
            task.add_done_callback(self._waiting.discard)

    async def _reply(self, message: bytes, sender: Any) -> None:
        self._send(await self._resolver.answer(message, True), sender)

    def _send(self, answer: bytes | None, sender: Any) -> None:
        transport = self._transport
        if answer and transport and not (transport.is_closing() or self._is_choked):
            with suppress(OSError):
                transport.sendto(answer, sender)


class DnsServer:
    """Answers on sockets for TCP and UDP."""

    def __init__(self, sockets: list[socket.socket], hub: Hub, resolver: Resolver) -> None:
        self._sockets = sockets
        self._hub = hub
        self._resolver = resolver
        self._servers: list[asyncio.Server] = []
        self._streams: list[asyncio.BaseTransport] = []

    async def listen(self) -> None:
        """Take over the sockets."""
        room = self._hub.room("Consul's DNS", CONNECTIONS_MAX)
        make = partial(Connection, self._hub, room, self._resolver.answer)
        for each in self._sockets:
            if each.type == socket.SOCK_DGRAM:
                protocol = partial(Datagrams, self._resolver)
                stream, _ = await self._hub.loop.create_datagram_endpoint(protocol, sock=each)
                self._streams.append(stream)
            else:
                self._servers.append(await self._hub.loop.create_server(make, sock=each))

    def stop(self) -> None:
        """The hub closes the connections."""
        for server in self._servers:
            server.close()
        for stream in self._streams:
            stream.close()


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
