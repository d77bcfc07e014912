"""How the commands connect to a server: over TLS or not, and with which identities."""

import socket
import ssl
import threading
from collections.abc import Iterable
from typing import Any, Final

import attrs
from kazoo.client import KazooClient
from kazoo.exceptions import AuthFailedError, SessionClosedRequireSaslError
from kazoo.protocol.states import KeeperState

from zkpy.recipes.shared.hooks import dialing_of

LONGEST_PAUSE_S: Final = 5.0
"""Between two attempts to connect in a long outage.  kazoo's own pauses grow to an hour."""
_ANSWERS: Final = (KeeperState.CONNECTED, KeeperState.CONNECTED_RO, KeeperState.AUTH_FAILED)


@attrs.frozen
class Tls:
    """PEM files.  With an authority or a certificate, a connection uses TLS."""

    authority: str | None = None
    certificate: str | None = None
    """The client's own, with its key."""
    key: str | None = None
    """The key, if it has a file of its own."""
    checks_name: bool = True

    @property
    def is_on(self) -> bool:
        return bool(self.authority or self.certificate)

    def options(self) -> dict[str, Any]:
        """For kazoo's client.  The server's certificate has to name the host, as for zkCli.sh."""
        if not self.is_on:
            return {}
        own = self.certificate
        return {
            "use_ssl": True,
            "ca": self.authority,
            "certfile": own,
            "keyfile": self.key or own,
            "check_hostname": True,
        }

    def wrap(self, link: socket.socket, host: str) -> socket.socket:
        """Make the handshake, as kazoo does; SSLError says why it failed."""
        return self.context().wrap_socket(link, server_hostname=host) if self.is_on else link

    def context(self) -> ssl.SSLContext:
        # `create_default_context` is stricter since Python 3.13.
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.load_default_certs()
        if self.authority is not None:
            context.load_verify_locations(self.authority)
        if self.certificate is not None:
            context.load_cert_chain(self.certificate, self.key)
        context.check_hostname = self.checks_name
        return context


PLAIN = Tls()


def identity_options(identities: Iterable[tuple[str, str]]) -> dict[str, Any]:
    """For kazoo's client, which authenticates by SASL before all else."""
    given = list(identities)
    sasl = [auth.partition(":") for scheme, auth in given if scheme == "sasl"]
    options: dict[str, Any] = {"auth_data": [each for each in given if each[0] != "sasl"]}
    if sasl:
        user, _, password = sasl[-1]
        options["sasl_options"] = {
            "mechanism": "DIGEST-MD5",
            "username": user,
            "password": password,
        }
    return options


class AuthenticatingClient(KazooClient):  # type: ignore[misc]
    """The client of all commands.  It dials as the recipes do, and always reports a wrong password.

    kazoo's own thread ends with a traceback if the server requires SASL.  It also forgets the
    refusal when it ends, just afterwards: a request that comes then fails for another reason, and
    one that comes meanwhile may get no answer."""

    def __init__(
        self, hosts: str, longest_pause_s: float = LONGEST_PAUSE_S, **options: Any
    ) -> None:
        self._changing = threading.RLock()
        """Held while the state changes: a request comes before that or after it."""
        self._answered = threading.Event()
        retry = {"max_tries": -1, "max_delay": longest_pause_s}
        super().__init__(hosts, connection_retry=retry, **options)
        self._dialing = dialing_of(self)
        authenticate = self._connection._authenticate_with_sasl

        def report(*arguments: Any) -> None:
            try:
                authenticate(*arguments)
            except SessionClosedRequireSaslError as why:
                raise AuthFailedError from why

        self._connection._authenticate_with_sasl = report

    def meet(self, timeout_s: float) -> bool:
        """Connect; returns whether a server has answered in time: with a session, or a refusal."""
        self._dialing.on_start(timeout_s)
        self.start_async()
        return self._answered.wait(timeout_s)

    def _session_callback(self, state: Any) -> None:
        with self._changing:
            if self._state != KeeperState.AUTH_FAILED or state != KeeperState.CLOSED:
                super()._session_callback(state)
        if state in _ANSWERS:
            self._answered.set()

    def _call(self, request: Any, result: Any) -> Any:
        with self._changing:
            return super()._call(request, result)
