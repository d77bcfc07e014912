"""HTTP connections over TLS, up to the end of the handshake; a `Connection` follows.

A connection has its place among those of its port from the beginning: one that does not finish its
handshake gives way to others, like any idle one.
"""

import asyncio
import ssl
from collections.abc import Callable
from typing import Final, cast

from zkpy.server.certificates.contexts import Certificates
from zkpy.server.http.connections import Connection, Room
from zkpy.server.sockets import plain_host
from zkpy.server.tls_layer import TLS_HANDSHAKE, Sealed

HANDSHAKE_S: Final = 10.0
ONLY_HTTPS: Final = (
    b"HTTP/1.1 400 Bad Request\r\nContent-Type: text/plain\r\nConnection: close\r\n\r\n"
    b"This port speaks HTTPS: the address begins with https://\n"
)


class HttpsEntrance(Sealed):
    """One connection.  With `may_be_plain`, the first byte tells whether it uses TLS."""

    __slots__ = ("_certificates", "_follow", "_may_be_plain", "_room", "_timer")

    def __init__(
        self,
        certificates: Certificates,
        room: Room,
        follow: Callable[[], Connection],
        *,
        may_be_plain: bool,
    ) -> None:
        """`follow` makes the protocol for what is inside."""
        super().__init__()
        self._certificates = certificates
        self._room = room
        self._follow = follow
        self._may_be_plain = may_be_plain
        self._timer: asyncio.TimerHandle | None = None

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._socket = cast(asyncio.Transport, transport)
        self._room.enter(self)
        self._timer = asyncio.get_running_loop().call_later(HANDSHAKE_S, self.abort)

    def data_received(self, data: bytes) -> None:
        if self._tls is None and self._timer is not None:
            if data[0] == TLS_HANDSHAKE:
                self.begin(self._certificates.context, server_side=True)
            elif self._may_be_plain:
                self._be_plain(data)
            else:
                assert self._socket is not None
                self._leave()
                self._socket.write(ONLY_HTTPS)
                self._socket.close()
        super().data_received(data)

    def connection_lost(self, exc: Exception | None) -> None:
        self._leave()
        super().connection_lost(exc)

    def secured(self, tls: ssl.SSLObject) -> None:
        self._leave()
        connection = self._follow()
        self._above = cast(asyncio.Protocol, connection)
        connection.connection_made(self)

    def _be_plain(self, data: bytes) -> None:
        assert self._socket is not None
        self._leave()
        connection, socket = self._follow(), self._socket
        self._socket = None
        socket.set_protocol(connection)
        connection.connection_made(socket)
        connection.data_received(data)

    def _leave(self) -> None:
        """The handshake has ended."""
        self._room.leave(self)
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None

    def refused(self, why: str) -> None:
        if self._timer is None:
            return
        self._leave()
        host = plain_host((self.get_extra_info("peername") or ("?",))[0])
        self.tell(f"TLS handshake with {host} failed: {why}")
        self._tls = None
        if self._socket is not None:
            self._socket.close()

    def tell(self, text: str) -> None:
        self._room.complain(text)
