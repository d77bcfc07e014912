"""Links between members over TLS: each end proves by its certificate which member it is.

Both ends show a certificate of an authority that the other trusts (`ssl.quorum.trustStore`).  With
`ssl.quorum.hostnameVerification` the certificate must name a host of that member's `server.N` line,
so one member cannot pose as another.  Names are compared as they are written: there is no DNS
lookup.  A server that connects to the leader checks this before it reads a byte.  A server that
accepts a link first checks that the certificate belongs to any member; the Hello then says which.

A joiner (see `addresses`) has no `server.N` line yet, so any certificate of the authority will do.

With `portUnification` a server also accepts links without TLS: the first byte of TLS, 0x16, begins
no Hello.  `sslQuorum` decides whether it uses TLS for its own connections.

etcd's members change from http to https one by one.  One with https uses only TLS.  One with http
and a certificate accepts both, and connects with TLS after a plain connection has failed.
"""

import asyncio
import ssl
from collections.abc import Callable
from functools import partial
from typing import Final, cast

from zkpy.server.certificates.contexts import Certificates
from zkpy.server.certificates.facts import CertificateError, Host, host_of, hosts_of
from zkpy.server.members.addresses import Directory
from zkpy.server.members.links import GREETING_S, STRANGERS_MAX, PeerLink, Peers
from zkpy.server.sockets import plain_host
from zkpy.server.tls_layer import TLS_HANDSHAKE, Sealed
from zkpy.wire.link import Side

SHOWN_MAX: Final = 200
"""Length of a certificate's names in a log line."""


class PeerSecurity:
    """How one server uses TLS with the other members."""

    def __init__(
        self,
        certificates: Certificates,
        directory: Directory,
        *,
        dials_tls: bool,
        takes_plain: bool,
        tries_tls: bool = False,
        enter: Callable[[Peers, PeerLink], asyncio.Protocol] | None = None,
    ) -> None:
        """`enter` returns the protocol that follows the handshake, by default the link itself.
        Without `dials_tls`, a server that `tries_tls` does so where a plain connection fails."""
        self.certificates = certificates
        self.directory = directory
        self.takes_plain = takes_plain
        self.follow = enter or (lambda peers, link: link)
        self._dials_tls = dials_tls
        self._tries_tls = tries_tls
        self._unheard: set[tuple[int, bool]] = set()
        """Member and `carries_votes` of each link whose plain connection has just failed.  Only the
        next attempt uses TLS: that member may have http too, and refuse the certificate."""

    def enter(self, peers: Peers, link: PeerLink) -> asyncio.Protocol:
        """Return the protocol of a new connection."""
        if link.sid is None or self._dials_tls:
            return PeerEntrance(self, peers, link)
        which = link.sid, link.carries_votes
        if which in self._unheard:
            self._unheard.remove(which)
            return PeerEntrance(self, peers, link)
        if self._tries_tls:
            link.on_unheard = partial(self._unheard.add, which)
        return self.follow(peers, link)

    def proves(self, names: frozenset[Host], sid: int) -> bool:
        """Whether a certificate with these names can be that server's."""
        if not self.certificates.tls.hostnames:
            return True
        spec = self.directory.specs.get(sid)
        if spec is None:
            return self.directory.admits_joiners
        return any(host_of(address.host) in names for address in spec.addresses)

    def is_welcome(self, names: frozenset[Host]) -> bool:
        """Whether a certificate with these names can be that of any member."""
        if self.directory.admits_joiners:
            return True
        return any(self.proves(names, sid) for sid in self.directory.specs)


class PeerEntrance(Sealed):
    """One connection during its handshake; afterwards it is the transport of its link."""

    __slots__ = ("_dialled", "_host", "_link", "_own", "_peers", "_security", "_timer")

    def __init__(self, security: PeerSecurity, peers: Peers, link: PeerLink) -> None:
        super().__init__()
        self._security = security
        self._peers = peers
        self._own = link
        self._link: PeerLink | None = link
        """None once the link has its connection, or was refused."""
        self._dialled = link.wire.side is Side.LEARNER
        self._host = ""
        self._timer: asyncio.TimerHandle | None = None

    # --- from the event loop ----------------------------------------------------------

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._socket = cast(asyncio.Transport, transport)
        peers, peer = self._peers, transport.get_extra_info("peername")
        full = len(peers.strangers) + len(peers.entering) >= STRANGERS_MAX and not self._dialled
        if peers.stopped or not peer or full:
            self._socket.abort()
            return
        self._host = plain_host(peer[0])
        peers.entering.add(self)
        self._timer = asyncio.get_running_loop().call_later(GREETING_S, self._give_up)
        if self._dialled and self._link is not None:
            self._link.await_transport(self)
            context = self._security.certificates.dialling
            assert context is not None, "members' certificates are for both sides"
            self.begin(context, server_side=False)
            self.shake_hands()

    def data_received(self, data: bytes) -> None:
        if self._tls is None and self._link is not None:
            if data[0] == TLS_HANDSHAKE:
                self.begin(self._security.certificates.context, server_side=True)
            elif self._security.takes_plain:
                self._be_plain(self._link, data)
            else:
                self.refused("the other end does not use TLS")
        super().data_received(data)

    def _pass_on(self, above: asyncio.Protocol, said: list[bytes], ended: bool) -> None:
        """A record has up to 16 KiB, which may take seconds while packets are lost."""
        if not said:
            self._own.hear_bytes()
        super()._pass_on(above, said, ended)

    def connection_lost(self, exc: Exception | None) -> None:
        link = self._leave()
        super().connection_lost(exc)
        if link is not None and self._dialled:  # `Peers` waits for the link
            link.connection_lost(exc)

    # --- before the link ----------------------------------------------------------------

    def _give_up(self) -> None:
        self.refused(f"no handshake within {GREETING_S:g} s")

    def secured(self, tls: ssl.SSLObject) -> None:
        security, link = self._security, self._link
        if link is None:
            return
        if tls.session_reused:  # members never do that
            self.refused("the other end resumes a session instead of showing its certificate")
            return
        try:
            names = hosts_of(tls.getpeercert(True) or b"")
        except CertificateError as why:
            self.refused(f"cannot read its certificate: {why}")
            return
        is_enough = not self._dialled and not security.certificates.tls.client_hostnames
        if link.sid is not None and not security.proves(names, link.sid):
            self.refused(f"its certificate ({show(names)}) names no host of server {link.sid}")
        elif not is_enough and not security.is_welcome(names):
            self.refused(f"its certificate ({show(names)}) names no host of any server")
        else:
            link.proves = lambda sid: is_enough or security.proves(names, sid)
            self._leave()
            self._above = security.follow(self._peers, link)
            self._above.connection_made(self)

    def _be_plain(self, link: PeerLink, data: bytes) -> None:
        assert self._socket is not None
        self._leave()
        above = self._security.follow(self._peers, link)
        self._socket.set_protocol(above)
        above.connection_made(self._socket)
        self._socket = None
        above.data_received(data)

    def _leave(self) -> PeerLink | None:
        """End the handshake, and return the link if it has no connection yet."""
        self._peers.entering.discard(self)
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        link, self._link = self._link, None
        return link

    def tell(self, text: str) -> None:
        """With TLS 1.3, the other end's refusal of the certificate comes after the handshake."""
        self._peers.complain(text)
        self._own.failure = text.partition(": ")[2]

    def refused(self, why: str) -> None:
        link = self._leave()
        if link is None:
            return
        if self._dialled:  # `connection_lost` tells the link
            self._link = link
        whom = f"server {link.sid} ({self._host})" if link.sid is not None else self._host
        link.fail(f"cannot link with {whom} over TLS", why)
        link.failure = f"TLS: {why}"
        self._tls = None
        if self._socket is not None:
            self._socket.close()


def show(names: frozenset[Host]) -> str:
    """Write the names in one short line for the log, whatever the certificate has in them."""
    text = ", ".join(sorted(map(str, names))) or "without a host"
    plain = "".join(each if each.isprintable() else ascii(each)[1:-1] for each in text)
    return plain if len(plain) <= SHOWN_MAX else f"{plain[:SHOWN_MAX]}..."
