"""The connection of the commands that run a recipe: `register`, `lock` and `config`."""

import functools
import logging
import threading
from collections.abc import Callable
from typing import Any, Final

import attrs
import click
from kazoo.exceptions import AuthFailedError
from kazoo.protocol.states import KeeperState

from zkpy.cli.client.link import DEFAULT_TIMEOUT_S, SESSION_TIMEOUT_S, NotConnected
from zkpy.cli.client.security import AuthenticatingClient, Tls, identity_options
from zkpy.cli.options import auth_option, server_option, tls_options
from zkpy.cli.srvr import why_no_session

CLOSE_S: Final = 2.0
"""How long a command waits until a server confirms the end of the session."""


@attrs.frozen
class Connection:
    """What the options say about the servers, and about the client's identities there."""

    server: str
    identities: list[tuple[str, str]]
    tls: Tls

    def make_client(self, session_timeout_s: float = SESSION_TIMEOUT_S) -> AuthenticatingClient:
        """Return a client that is not started yet, and that never stops looking for a server."""
        logging.getLogger("kazoo").setLevel(logging.CRITICAL)  # The commands report what matters.
        return AuthenticatingClient(
            self.server,
            timeout=session_timeout_s,
            **self.tls.options(),
            **identity_options(self.identities),
        )

    def start(self, client: AuthenticatingClient, timeout_s: float = DEFAULT_TIMEOUT_S) -> None:
        """Start the client and wait for its session.  Raises NotConnected or AuthFailedError."""
        if not client.meet(timeout_s):
            raise NotConnected(why_no_session(self.server, self.tls))
        if client.client_state == KeeperState.AUTH_FAILED:
            raise AuthFailedError


def end_session(client: AuthenticatingClient) -> None:
    """Stop the client.  A silent server must not delay the exit."""

    def stop() -> None:
        client.stop()
        client.close()

    closing = threading.Thread(target=stop, daemon=True)
    closing.start()
    closing.join(CLOSE_S)


def parse_path(_: click.Context, __: click.Parameter, path: str) -> str:
    names = path.removesuffix("/").split("/")
    if len(names) < 2 or names[0] or any(name in ("", ".", "..") for name in names[1:]):
        raise click.BadParameter(f"{path!r} is not a path such as /shop/orders")
    return path


def connection_options(command: Callable[..., None]) -> Callable[..., None]:
    """Add the options for server, login and TLS.  The command gets them as `connection`."""

    @server_option("The servers. One of them is used.")
    @auth_option("Authenticate, for example digest:user:password.")
    @tls_options
    @functools.wraps(command)
    def with_connection(
        server: str, identities: list[tuple[str, str]], tls: Tls, **others: Any
    ) -> None:
        command(connection=Connection(server, identities, tls), **others)

    return with_connection
