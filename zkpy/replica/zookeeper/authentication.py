"""The identities of connections: what certificates, auth packets and SASL tokens prove."""

import random
from collections import deque
from typing import Final

from zkpy.base.errors import ZkError
from zkpy.base.limits import Limits
from zkpy.replica.zookeeper.digest_md5 import RANDOM_BYTES, SaslError, SaslUsers
from zkpy.replica.zookeeper.identities import Authenticator
from zkpy.replica.zookeeper.links import LINKS_PER_PASS, ClientLink, LinkTable
from zkpy.wire.client import Request, encode_reply
from zkpy.wire.codes import ErrorCode
from zkpy.wire.errors import RemoteProtocolError
from zkpy.wire.forwarding import Identities
from zkpy.wire.records import AuthPacket, SaslRequest, SaslResponse

REFUSAL_MS: Final = 200
"""A failed SASL login is answered so much later, or after a twentieth of the shortest session
timeout if that is less.  This slows down clients that try again and again.  And kazoo's `start`
reports a timeout in place of the refusal if that arrives before its thread has woken up."""


class Authentication:
    """Gives identities to connections, and closes those that may not stay."""

    def __init__(
        self,
        authenticator: Authenticator,
        limits: Limits,
        rng: random.Random,
        links: LinkTable,
    ) -> None:
        self._authenticator = authenticator
        self._limits = limits
        self._rng = rng
        self._links = links
        self._default_identities = authenticator.default_identities()
        self.refusals: deque[tuple[int, ClientLink, bytes]] = deque()
        """(when it is due, link, reply) for each failed login.  No further request of such a link
        is served."""

    def on_connected(self, link: ClientLink, subject: str | None) -> None:
        """Identify a new connection; `subject` is that of its certificate, if it has shown one."""
        link.identities += self._default_identities
        if subject is not None:
            link.identities += self._authenticator.certified(subject)
            link.identity_bytes = _size_of(link.identities)
        if self._authenticator.required:
            link.must_authenticate = self._authenticator.must_authenticate(link.identities)

    def handle(self, link: ClientLink, request: Request) -> None:
        """Handle an auth packet or a SASL token."""
        if isinstance(request.body, AuthPacket):
            self._authenticate(link, request, request.body)
        else:
            self._on_sasl_token(link, request)

    def refuse(self, link: ClientLink, request: Request) -> None:
        """Refuse a request that came before the required authentication.

        Answer with an error, then close, even for a ping, as in ZooKeeper.  The session expires by
        its timeout."""
        code = ErrorCode.SESSION_CLOSED_REQUIRE_SASL_AUTH
        self._links.emit_error(link, request.xid, 0, code)
        schemes = " or ".join(self._authenticator.required)
        self._links.refuse(link, f"the client must authenticate by {schemes} first")

    def _authenticate(self, link: ClientLink, request: Request, packet: AuthPacket) -> None:
        """Add the identity of an auth packet; a refused packet closes the connection."""
        try:
            new_identities = self._authenticator.authenticate(
                packet.scheme, packet.auth, link.host, link.identities
            )
        except ZkError as refusal:
            self._log_failure(link, f"scheme {packet.scheme[:20]!r}")
            self._links.emit_error(link, request.xid, 0, refusal.code)
            self._links.close(link)
            return
        except RemoteProtocolError as error:
            self._links.refuse(link, error)
            return
        reason = self._add_identities(link, new_identities)
        if reason:
            self._links.emit(link, encode_reply(request.xid, 0, ErrorCode.AUTH_FAILED))
            self._links.refuse(link, reason)
        else:
            self._links.emit(link, encode_reply(request.xid, 0, ErrorCode.OK))

    def _add_identities(self, link: ClientLink, new_identities: Identities) -> str:
        """Add identities to the connection.  Returns the reason for a refusal, or an empty text."""
        identities = tuple(dict.fromkeys((*link.identities, *new_identities)))
        size = _size_of(identities)
        limits = self._limits
        if len(identities) > limits.identities_max or size > limits.identity_bytes_max:
            return (
                f"{len(identities)} identities of {size} bytes, the limits are "
                f"{limits.identities_max} and {limits.identity_bytes_max}"
            )
        link.identities = identities
        link.identity_bytes = size
        link.must_authenticate = self._authenticator.must_authenticate(identities)
        return ""

    def _log_failure(self, link: ClientLink, by: str) -> None:
        self._links.counts.auths_failed += 1
        self._links.log.failure(f"authentication of {link.address} failed: {by}")

    # --- SASL

    def _on_sasl_token(self, link: ClientLink, request: Request) -> None:
        """Handle a SASL token.  A connection has one exchange, and later tokens are refused, as in
        ZooKeeper."""
        users = self._authenticator.sasl
        body = request.body
        assert isinstance(body, SaslRequest)
        if users is None:
            self._links.emit(link, _token_reply(request, None, ErrorCode.AUTH_FAILED))
            return
        exchange = link.sasl
        if exchange is None:
            exchange = users.begin(self._rng.randbytes(RANDOM_BYTES))
            link.sasl = exchange
        try:
            answer = exchange.respond(body.token or b"")
        except SaslError as error:
            self._fail_sasl(link, request, users, str(error))
            return
        if exchange.user:
            reason = self._add_identities(link, users.identities(exchange.user))
            if reason:
                self._fail_sasl(link, request, users, reason)
                return
        self._links.emit(link, _token_reply(request, answer))

    def _fail_sasl(self, link: ClientLink, request: Request, users: SaslUsers, reason: str) -> None:
        self._log_failure(link, f"SASL: {reason}")
        required = "sasl" in self._authenticator.required
        if users.keeps_failed and not required:
            self._links.emit(link, _token_reply(request, None))
            return
        if required:
            code = ErrorCode.SESSION_CLOSED_REQUIRE_SASL_AUTH
        else:
            code = ErrorCode.AUTH_FAILED
        wait_ms = min(REFUSAL_MS, self._limits.session_timeout_min_ms // 20)
        self.refusals.append((link.heard_ms + wait_ms, link, _token_reply(request, None, code)))
        self._links.drop(link)

    def send_refusals(self, now: int) -> None:
        """Answer failed logins that are due, and close their connections."""
        for _ in range(LINKS_PER_PASS):
            if not self.refusals or self.refusals[0][0] > now:
                return
            _, link, reply = self.refusals.popleft()
            self._links.emit(link, reply)
            self._links.hang_up(link)


def _token_reply(request: Request, token: bytes | None, error: int = 0) -> bytes:
    """The reply to a token.  It has its record even with an error, unlike other replies: without
    it, ZooKeeper's Java client sees a broken connection and retries for ever."""
    return encode_reply(request.xid, 0, error, SaslResponse(token).encode())


def _size_of(identities: Identities) -> int:
    return sum([len(name.encode()) for _, name in identities])
