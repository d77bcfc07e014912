"""Client connections over TLS, up to the end of the handshake; a `TcpClientLink` follows.

A connection counts (`maxClientCnxns`, `maxCnxns`) from the start of its handshake on.  The number
of handshakes and the time of each are bounded: a stranger can ask for nothing that costs more.

A TLS 1.2 session can be resumed while one of its connections is open (see `sealed`).  The client
does not show its certificate again then, so this module checks whether it has expired.

With `client.portUnification` a port takes plain connections, too, and the first byte tells them
apart: 0x16 begins a TLS handshake, but no four-letter word, and no ConnectRequest of less than
352 MiB.  A plain connection is then handed to its link for good.
"""

import asyncio
import ssl
from datetime import UTC, datetime
from typing import cast

from zkpy.base.hosts import join_address
from zkpy.server.certificates.contexts import Certificates
from zkpy.server.certificates.facts import CertificateError, validity_of
from zkpy.server.certificates.subjects import subject_of
from zkpy.server.log_limits import FailureLog
from zkpy.server.sockets import plain_host
from zkpy.server.tls_layer import TLS_HANDSHAKE, Sealed
from zkpy.server.zookeeper.tcp import TcpClientLink, TcpClients


def now() -> datetime:
    return datetime.now(UTC)


class TlsPorts:
    """Shared by all connections of the ports that take TLS."""

    def __init__(self, clients: TcpClients, certificates: Certificates) -> None:
        self.clients = clients
        self.certificates = certificates
        self.failures = FailureLog()
        self.handshakes = 0
        """TLS handshakes under way."""

    def enter(self, *, may_be_plain: bool) -> "TlsConnection":
        """Make the protocol of a new connection."""
        return TlsConnection(self, may_be_plain=may_be_plain)

    def fail(self, address: str, why: str) -> None:
        self.clients.metrics.handshakes_failed += 1
        self.failures.tell(f"TLS handshake with {address} failed: {why}")

    def has_room(self) -> bool:
        """Whether one more handshake may begin."""
        bound = self.clients.limits.tls_handshakes_max
        if 0 < bound <= self.handshakes:
            self.clients.metrics.handshakes_exceeded += 1
            self.failures.tell(
                f"closing a connection: {bound} TLS handshakes are under way, all that "
                "netty.server.outstandingHandshake.limit allows"
            )
            return False
        return True


class TlsConnection(Sealed):
    """One connection with TLS, or without if it `may_be_plain`: the first byte tells."""

    __slots__ = ("_address", "_tls_ports", "_host", "_may_be_plain", "_timer")

    def __init__(self, tls_ports: TlsPorts, *, may_be_plain: bool) -> None:
        super().__init__()
        self._tls_ports = tls_ports
        self._may_be_plain = may_be_plain
        self._host = ""
        """Set while the connection is admitted and has no link yet."""
        self._address = ("", 0)
        self._timer: asyncio.TimerHandle | None = None

    # --- from the event loop -------------------------------------------------------

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._socket = cast(asyncio.Transport, transport)
        clients = self._tls_ports.clients
        peer = transport.get_extra_info("peername")
        if clients.driver.stopped or not peer:  # without a peer, the client has left already
            self._socket.abort()
            return
        host = plain_host(peer[0])
        if not clients.admit(host):
            self._socket.abort()
            return
        self._address = (host, peer[1])
        self._host = host
        clients.entering.add(self)
        limits = clients.limits
        bound_ms = limits.tls_detection_ms if self._may_be_plain else limits.handshake_ms
        self._wait(bound_ms, "the client sent nothing")

    def data_received(self, data: bytes) -> None:
        if self._tls is None and self._host:
            if data[0] == TLS_HANDSHAKE:
                self._begin()
            elif self._may_be_plain:
                self._be_plain(data)
            else:
                self.refused("the client does not use TLS")
        super().data_received(data)

    def connection_lost(self, exc: Exception | None) -> None:
        self._leave()
        super().connection_lost(exc)

    # --- before there is a link -----------------------------------------------------

    def _wait(self, bound_ms: int, what: str) -> None:
        if self._timer is not None:
            self._timer.cancel()
        loop = asyncio.get_running_loop()
        self._timer = loop.call_later(bound_ms / 1000, self._expire, f"{what} within {bound_ms} ms")

    def _expire(self, why: str) -> None:
        self._timer = None
        self.refused(why)

    def _begin(self) -> None:
        if not self._tls_ports.has_room():
            self._abort_entry()
            return
        self._tls_ports.handshakes += 1
        self.begin(self._tls_ports.certificates.context, server_side=True)
        self._wait(self._tls_ports.clients.limits.handshake_ms, "it did not end")

    def secured(self, tls: ssl.SSLObject) -> None:
        """Check the client's certificate, and make the link."""
        certificate = tls.getpeercert(True)
        bound = self._tls_ports.clients.limits.identity_bytes_max // 2
        try:
            subject = None if certificate is None else subject_of(certificate)
            # When a session is resumed, OpenSSL does not check the certificate again.
            expired = (
                certificate is not None
                and tls.session_reused
                and validity_of(certificate)[1] < now()
            )
        except CertificateError as why:
            self.refused(f"cannot read the client's certificate: {why}")
            return
        if expired:
            self.refused("the client resumes a session whose certificate has expired")
            return
        if subject is not None and len(subject.encode()) > bound:
            self.refused(f"the subject of the client's certificate is longer than {bound} bytes")
            return
        self._enter()
        link = TcpClientLink(self._tls_ports.clients)
        self._above = link.as_protocol()
        link.secure = True
        link.begin(self, *self._address, subject)

    def _be_plain(self, data: bytes) -> None:
        assert self._socket is not None
        self._enter()
        link = TcpClientLink(self._tls_ports.clients)
        self._socket.set_protocol(link.as_protocol())
        link.begin(self._socket, *self._address)
        self._socket = None
        link.data_received(data)

    def _enter(self) -> None:
        """The link takes over the connection's place among the admitted ones."""
        self._host = ""
        self._tls_ports.clients.entering.discard(self)
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        if self._tls is not None:
            self._tls_ports.handshakes -= 1

    def _leave(self) -> None:
        """Give back the connection's place, if it still has one."""
        if self._host:
            host = self._host
            self._enter()
            self._tls_ports.clients.leave(host)

    def refused(self, why: str) -> None:
        if not self._host:
            return
        self._tls_ports.fail(join_address(*self._address), why)
        self._abort_entry()

    def tell(self, text: str) -> None:
        self._tls_ports.failures.tell(text)

    def _abort_entry(self) -> None:
        self._leave()
        self._tls = None
        if self._socket is not None:
            self._socket.close()
