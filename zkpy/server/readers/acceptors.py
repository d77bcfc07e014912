"""Accepts clients, and passes their connections to the readers.

The limits on connections are applied here, for all readers together.  While no reader can take a
connection, new ones wait in the kernel.
"""

import asyncio
import logging
import socket
from collections import deque
from collections.abc import Callable
from typing import Final

from zkpy.server.sockets import keep_alive, plain_host
from zkpy.server.zookeeper.tcp import TcpClients

log = logging.getLogger("zkpy.server")

PLAIN: Final = b"p"
SECURE: Final = b"s"
EITHER: Final = b"e"
"""What a new connection may begin with: a request, TLS, or either."""
ETCD: Final = b"k"
"""A client of etcd's API."""
ACCEPTS_MAX: Final = 32
"""Connections accepted in one turn of the event loop."""
UNDER_WAY_MAX: Final = 64
"""Connections on the way to one reader: the kernel has room for more than twice as many."""
RETRY_S: Final = 1.0
"""The pause after an accept that failed, for example because no descriptor was free."""


class ReaderConnections:
    """The connections of one reader."""

    def __init__(self, channel: socket.socket) -> None:
        channel.setblocking(False)
        self._channel = channel
        self.passed = self._taken = 0
        """How many connections were passed on, and how many of them the reader has taken."""
        self._under_way: deque[socket.socket] = deque()
        """The connections that the reader has not taken yet.  They stay open here meanwhile,
        because macOS may drop a descriptor whose sender closes it too early."""
        self.hosts: dict[int, str | None] = {}
        """The number of each connection -> its client's host; None for one of etcd's clients."""

    @property
    def has_room(self) -> bool:
        return len(self._under_way) < UNDER_WAY_MAX

    def add(self, opened: socket.socket, host: str | None, kind: bytes) -> None:
        """Pass a connection to the reader.  Raises OSError if the reader has ended."""
        socket.send_fds(self._channel, [kind], [opened.fileno()])
        self.passed += 1
        self.hosts[self.passed] = host
        self._under_way.append(opened)

    def take(self, count: int) -> None:
        """The reader has taken so many in all."""
        while self._taken < count:
            self._taken += 1
            self._under_way.popleft().close()

    def move(self, channel: socket.socket) -> socket.socket:
        """Pass connections over this socket from now on; returns the one before."""
        channel.setblocking(False)
        before, self._channel = self._channel, channel
        return before

    def close(self) -> None:
        self._channel.close()
        for each in self._under_way:
            each.close()


class Acceptor:
    """A socket that accepts clients."""

    def __init__(self, acceptors: "Acceptors", opened: socket.socket, kind: bytes) -> None:
        self._acceptors = acceptors
        self.socket = opened
        self.kind = kind

    def close(self) -> None:
        self._acceptors.close(self)


class Acceptors:
    """All sockets that accept clients."""

    def __init__(self, clients: TcpClients, choose: Callable[[], ReaderConnections | None]) -> None:
        """`choose` returns the connections of the reader that gets the next one; None: wait."""
        self._loop = asyncio.get_running_loop()
        self._clients = clients
        self._choose = choose
        self._acceptors: dict[Acceptor, None] = {}
        self._accepts = True
        self._retry: asyncio.TimerHandle | None = None

    def open(self, sockets: list[socket.socket], backlog: int, kind: bytes) -> list[Acceptor]:
        acceptors = [Acceptor(self, each, kind) for each in sockets]
        for acceptor in acceptors:
            if self._clients.keepalive:
                keep_alive(acceptor.socket)  # accepted sockets inherit it
            acceptor.socket.listen(backlog)
            self._acceptors[acceptor] = None
            if self._accepts:
                self._loop.add_reader(acceptor.socket, self._accept, acceptor)
        return acceptors

    def close(self, acceptor: Acceptor) -> None:
        if acceptor in self._acceptors:
            del self._acceptors[acceptor]
            self._loop.remove_reader(acceptor.socket)
            acceptor.socket.close()

    def stop(self) -> None:
        if self._retry is not None:
            self._retry.cancel()
        for acceptor in list(self._acceptors):
            self.close(acceptor)

    def forget(self) -> None:
        """Leave the sockets to another owner."""
        self._pause()
        self._acceptors.clear()

    def resume(self) -> None:
        """A reader may have room again."""
        self._retry = None
        if not self._accepts:
            self._accepts = True
            for acceptor in self._acceptors:
                self._loop.add_reader(acceptor.socket, self._accept, acceptor)

    def _pause(self) -> None:
        self._accepts = False
        for acceptor in self._acceptors:
            self._loop.remove_reader(acceptor.socket)

    def _accept(self, acceptor: Acceptor) -> None:
        for _ in range(ACCEPTS_MAX):
            connections = self._choose()
            if connections is None:
                self._pause()
                return
            try:
                opened, address = acceptor.socket.accept()
            except (BlockingIOError, InterruptedError, ConnectionAbortedError):
                return
            except OSError as why:
                log.error("cannot accept clients: %s; trying again in %g s", why.strerror, RETRY_S)
                self._pause()
                self._retry = self._loop.call_later(RETRY_S, self.resume)
                return
            self._pass(connections, opened, plain_host(address[0]), acceptor.kind)

    def _pass(
        self, connections: ReaderConnections, opened: socket.socket, client: str, kind: bytes
    ) -> None:
        host = None if kind == ETCD else client  # the reader bounds the number of etcd's clients
        if host is not None:
            if not self._clients.admit(host):
                opened.close()
                return
            self._clients.in_readers += 1
        try:
            connections.add(opened, host, kind)
        except OSError:  # the reader has just ended
            opened.close()
            self.leave(host)

    def leave(self, host: str | None) -> None:
        """A client of a reader has left."""
        if host is not None:
            self._clients.in_readers -= 1
            self._clients.leave(host)
