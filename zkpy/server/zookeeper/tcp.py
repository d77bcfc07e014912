"""Client connections over TCP: how many there may be, and back-pressure in both directions.

In: bytes from a socket, passed on to `Driver.receive` as they are.  Out: the driver's bytes, one
write per pass.

While a client does not read, the server does not read from it either, and its requests wait.  It
is dropped when more than `output_bytes_max` waits for it: watch events come without a request.
A server with too many requests outstanding stops reading from the clients that send them (`hold`,
`release`).
"""

import asyncio
import logging
import socket
from collections.abc import Callable
from typing import Final, cast

from zkpy.admin.metrics import Metrics
from zkpy.base.config_values import INT_MAX
from zkpy.base.hosts import join_address
from zkpy.base.limits import Limits
from zkpy.server.client_memory import Load
from zkpy.server.descriptors import share_for_clients
from zkpy.server.driver import Driver, Link
from zkpy.server.sockets import keep_alive, plain_host
from zkpy.server.zookeeper import memory

log = logging.getLogger("zkpy.server")

ACCEPTORS: Final = 4
"""Descriptors of each socket that listens.  uvloop accepts one connection from each in every round
of the loop, and a round costs as much as to accept one."""
ACCEPTS_MAX: Final = 8
"""Connections that asyncio accepts from each in one round, before it can refuse any of them."""
WRITE_HIGH_BYTES: Final = 1024 * 1024
"""Unsent bytes at which a client counts as not reading: more than the largest usual reply."""
WRITE_LOW_BYTES: Final = 256 * 1024
TRIM_BYTES: Final = 64 * 1024 * 1024
"""Unread bytes of all clients after which the server gives memory back to the system."""
TRIM_S: Final = 5.0
CLOSE_LINGER_S: Final = 5.0
"""How long the client may take to read the last bytes of a closed connection."""


class TcpClients:
    """All client connections of one server."""

    def __init__(
        self,
        driver: Driver,
        limits: Limits,
        metrics: Metrics,
        *,
        keepalive: bool = False,
        has_tls: bool = False,
    ) -> None:
        self.driver = driver
        self.limits = limits
        self.metrics = metrics
        self.keepalive = keepalive
        self.links: dict[int, TcpClientLink] = {}
        self._by_host: dict[str, int] = {}
        self._warned: dict[str | None, int] = {}
        """Addresses that are refused, and the number of connections at which the log would mention
        that again.  None stands for all addresses."""
        self.entering: set[asyncio.Transport] = set()
        """Connections that are admitted and not yet among `links`: a TLS handshake comes first."""
        self.in_readers = 0
        """Connections that are admitted and served by reader processes."""
        self._open_files_max = self._room = 0
        """The limit of open files, and the connections that it leaves for clients; 0: any."""
        self._fitting = driver.memory.fit_connections(INT_MAX, has_tls=has_tls)
        """The connections that there is memory for."""
        self._servers: list[asyncio.Server] = []
        self._trimming: asyncio.TimerHandle | None = None
        """Set while clients leave so much unread that memory must be given back afterwards."""
        driver.weigh = self.weigh
        driver.memory.sources.append(self._find_loads)

    async def listen(
        self,
        sockets: list[socket.socket],
        backlog: int,
        enter: Callable[[], asyncio.Protocol] | None = None,
    ) -> list[asyncio.Server]:
        """`enter` makes the protocol of a new connection, by default a `TcpClientLink`."""
        opened: list[asyncio.Server] = []
        loop = asyncio.get_running_loop()
        factory = enter or (lambda: TcpClientLink(self).as_protocol())
        for each in sockets:
            if self.keepalive:
                keep_alive(each)  # accepted sockets inherit it
            # Two sockets may be bound to one port.  The second fails here; uvloop would hide that.
            each.listen(backlog)
            for acceptor in (each, *[each.dup() for _ in range(ACCEPTORS - 1)]):
                server = await loop.create_server(factory, sock=acceptor, backlog=ACCEPTS_MAX)
                opened.append(server)
            each.listen(backlog)  # `create_server` has set its own
        self._servers += opened
        return opened

    def bound_by(self, open_files_max: int, opened: int) -> None:
        """Leave the server's own files and links what they need."""
        if open_files_max:
            self._open_files_max = open_files_max
            self._room = share_for_clients(open_files_max, opened)

    def stop(self) -> None:
        """Cut off all clients, and accept no more."""
        if self._trimming is not None:
            self._trimming.cancel()
        for server in self._servers:
            server.close()
        for entering in list(self.entering):
            entering.abort()
        for link in list(self.links.values()):
            link.abort()

    def admit(self, host: str) -> bool:
        """Whether one more connection from `host` fits; it counts if so."""
        limits, connected, here = self.limits, self.count(), self._by_host.get(host, 0)
        if 0 < limits.connections_max <= connected:
            self._refuse(
                None, connected, f"refusing new clients: maxCnxns is {limits.connections_max}"
            )
        elif 0 < self._room <= connected:
            self._refuse(
                None,
                connected,
                f"refusing new clients: {connected} are connected, and the server needs the rest "
                f"of the {self._open_files_max} files that it may open; raise that limit "
                "(LimitNOFILE= in a systemd unit, ulimit -n in a shell)",
            )
        elif self._fitting <= connected:
            why = f"{connected} are connected, and the server has no memory for more"
            self._refuse(None, connected, f"refusing new clients: {why}")
        elif 0 < limits.connections_per_address_max <= here:
            bound = f"maxClientCnxns is {limits.connections_per_address_max} for one address"
            self._refuse(host, here, f"refusing new clients from {host}: {bound}")
        else:
            self._by_host[host] = here + 1
            return True
        return False

    def count(self) -> int:
        return len(self.links) + len(self.entering) + self.in_readers

    def _refuse(self, host: str | None, connected: int, text: str) -> None:
        """Logged once, until a quarter of the connections is gone: refusals come in floods."""
        self.metrics.connections_rejected += 1
        if host not in self._warned:
            self._warned[host] = connected * 3 // 4
            log.warning("%s", text)

    def leave(self, host: str) -> None:
        """A connection that was admitted is gone."""
        left = self._by_host[host] - 1
        if left:
            self._by_host[host] = left
        else:
            del self._by_host[host]
        if self._warned:
            if left <= self._warned.get(host, -1):
                del self._warned[host]
            if self.count() <= self._warned.get(None, -1):
                del self._warned[None]

    # --- what clients do not read -------------------------------------------------------

    def weigh(self) -> None:
        """Bound what all clients together leave unread: those with the most are dropped."""
        loads = [Load(link.unread, link.address, link.drop) for link in self.links.values()]
        if sum([load.size for load in loads]) > TRIM_BYTES and self._trimming is None:
            self._trim_later()
        self.driver.memory.shed(
            loads, self.limits.output_total_bytes_max, "all clients left {} unread"
        )

    def _find_loads(self) -> list[Load]:
        return [
            Load(link.unread + self.driver.weigh_in_core(link), link.address, link.drop)
            for link in self.links.values()
            if link.is_open
        ]

    def _trim_later(self) -> None:
        self._trimming = asyncio.get_running_loop().call_later(TRIM_S, self._trim)

    def _trim(self) -> None:
        """Once it was read, or its clients are gone."""
        if sum([link.unread for link in self.links.values()]) > TRIM_BYTES // 2:
            self._trim_later()
        else:
            self._trimming = None
            memory.trim()


class TcpClientLink(Link):
    """One client connection.

    It behaves as an `asyncio.Protocol` without inheriting from it: a compiled class can have only
    one base, and the driver needs its own for each request."""

    __slots__ = (
        "_choked",
        "_clients",
        "_driver",
        "_held",
        "_known",
        "_linger",
        "_transport",
        "host",
    )

    def __init__(self, clients: TcpClients, known: int = 0) -> None:
        """`known`: see `Driver.up`."""
        super().__init__()
        self._known = known
        self._clients = clients
        self._driver = clients.driver
        self._transport: asyncio.Transport | None = None
        self._linger: asyncio.TimerHandle | None = None
        self._choked = False
        self._held = False
        self.host = ""

    def as_protocol(self) -> asyncio.Protocol:
        return cast(asyncio.Protocol, self)

    # --- from the event loop ----------------------------------------------------

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)
        peer = transport.get_extra_info("peername")
        if self._driver.stopped or not peer:  # without a peer, the client has left already
            self._transport.abort()
            return
        host: str = peer[0]
        if ":" in host:
            host = plain_host(host)
        if not self._clients.admit(host):
            self._transport.abort()
            return
        self.begin(self._transport, host, peer[1])

    def begin(
        self, transport: asyncio.Transport, host: str, port: int, subject: str | None = None
    ) -> None:
        """Make an admitted connection known to the driver."""
        self._transport = transport
        self.host = host
        self.address = join_address(host, port) if ":" in host else f"{host}:{port}"
        self.subject = subject
        transport.set_write_buffer_limits(WRITE_HIGH_BYTES, WRITE_LOW_BYTES)
        self.number = self._driver.up(self, self._known)
        self._clients.links[self.number] = self
        if self._driver.stopped:  # `up` failed, and has closed all other connections
            transport.abort()

    def data_received(self, data: bytes) -> None:
        self._driver.receive(self, data)

    def eof_received(self) -> bool:
        """The client closed first.  One that ends its session waits for the server to close.

        The event loop closes the connection unless this returns True."""
        self._clients.metrics.connections_lost += 1
        return self._driver.put_off_close(self)

    def connection_lost(self, exc: Exception | None) -> None:
        self._transport = None
        if self._linger is not None:
            self._linger.cancel()
            self._linger = None
        if self.number:
            del self._clients.links[self.number]
            self._clients.leave(self.host)
            self._driver.down(self)

    def pause_writing(self) -> None:
        self._choke(True)

    def resume_writing(self) -> None:
        self._choke(False)

    def _choke(self, choked: bool) -> None:
        self._choked = choked
        self._update_reading()
        self._driver.choke(self, choked)

    # --- from the driver --------------------------------------------------------

    @property
    def is_open(self) -> bool:
        return self._transport is not None

    def send(self, data: bytes) -> None:
        transport = self._transport
        if transport is None:
            return
        transport.write(data)
        if self._choked:
            waiting, bound = self.unread, self._clients.limits.output_bytes_max
            if waiting > bound:
                log.warning(
                    "dropping %s: it left %d MB unread, more than %d MB",
                    *(self.address, waiting >> 20, bound >> 20),
                )
                self.drop()

    def close(self) -> None:
        transport = self._transport
        if transport is None:
            return
        transport.close()
        if transport.get_write_buffer_size():
            loop = asyncio.get_running_loop()
            self._linger = loop.call_later(CLOSE_LINGER_S, transport.abort)

    def abort(self) -> None:
        if self._transport is not None:
            self._transport.abort()

    def hold(self) -> None:
        self._held = True
        self._update_reading()

    def release(self) -> None:
        self._held = False
        self._update_reading()

    def _update_reading(self) -> None:
        wanted = not (self._choked or self._held)
        transport = self._transport
        if wanted == self.reading or transport is None or transport.is_closing():
            return
        self.reading = wanted
        if wanted:
            transport.resume_reading()
        else:
            transport.pause_reading()

    @property
    def unread(self) -> int:
        """Bytes that wait for the client to read."""
        return 0 if self._transport is None else self._transport.get_write_buffer_size()

    def drop(self) -> None:
        """Cut off the client, and forget what it did not read."""
        transport = self._transport
        if transport is not None:
            self._clients.metrics.connections_dropped += 1
            self._transport = None  # nothing is sent any more in this turn of the loop
            transport.abort()
