"""The connection of `zkpy shell`: opened when it is needed, and again after it was given up.

kazoo queues requests until there is a connection again, however long that takes, and so would
run a command that the user interrupted long ago.  Here a request waits for a connection for a
limited time and then fails; it is never sent later.
"""

import threading
from typing import Any, Final

import attrs
from kazoo.exceptions import AuthFailedError, ConnectionLoss, KazooException
from kazoo.protocol.states import KeeperState

from zkpy.base.hosts import check_host
from zkpy.cli.client.security import PLAIN, AuthenticatingClient, Tls, identity_options
from zkpy.cli.srvr import why_no_session

DEFAULT_TIMEOUT_S: Final = 10.0
PAUSE_AT_PROMPT_S: Final = 1.0
"""The longest pause between two attempts to connect, since a user may be waiting."""
SESSION_TIMEOUT_S: Final = 10.0
_ENDED: Final = (KeeperState.CLOSED, KeeperState.AUTH_FAILED)


class NotConnected(ConnectionLoss):  # type: ignore[misc]
    """The request was not sent; the message says why."""


class Client(AuthenticatingClient):
    """A kazoo client that sends a request within `patience_s`, or never."""

    def __init__(self, hosts: str, patience_s: float, **options: Any) -> None:
        self.patience_s = patience_s
        super().__init__(hosts, longest_pause_s=PAUSE_AT_PROMPT_S, **options)

    @property
    def busy(self) -> bool:
        """Whether a reply is outstanding."""
        return bool(self._pending or self._queue)

    @property
    def ended(self) -> bool:
        return self.client_state in _ENDED

    def _call(self, request: Any, result: Any) -> Any:
        if not self.ended and not self._live.wait(self.patience_s):
            result.set_exception(
                NotConnected("no connection to a server; the command was not sent")
            )
            return False
        # On a new connection, a listener sets the watches again first.
        with self._changing:
            sent = super()._call(request, result)
            if not self._live.is_set():
                self._withdraw(request, result)
        return sent

    def _withdraw(self, request: Any, result: Any) -> None:
        """Fail a request that was queued just after kazoo had emptied its queue."""
        try:
            self._queue.remove((request, result))
        except ValueError:
            why: KazooException = ConnectionLoss()
        else:
            why = NotConnected("connection lost; the command was not sent")
        if not result.ready():
            result.set_exception(why)

    def hang_up(self) -> None:
        """End the session, if the server answers."""
        try:
            self.stop()
            self.close()
        except (KazooException, OSError):
            pass  # kazoo's thread still waits for a silent server; the session will expire

    def abandon(self) -> None:
        """End the session in the background."""
        threading.Thread(target=self.hang_up, daemon=True).start()


@attrs.define
class Link:
    """The server that the shell is connected to, and its identities there."""

    server: str
    timeout_s: float = DEFAULT_TIMEOUT_S
    read_only: bool = False
    identities: list[tuple[str, str]] = attrs.Factory(list)
    tls: Tls = PLAIN
    closed: bool = False
    """By the command `close`; only `connect` opens it again."""
    session_timeout_s: float = SESSION_TIMEOUT_S
    _client: Client | None = None

    @property
    def connected(self) -> bool:
        return self._client is not None and self._client.connected

    @property
    def client(self) -> Client:
        if self.closed:
            raise NotConnected("not connected; use connect HOST:PORT")
        if self._client is not None and self._client.ended:
            self.give_up()
        if self._client is None:
            self._client = self._open()
        return self._client

    def _open(self) -> Client:
        options = identity_options(self.identities)
        later = options.pop("auth_data")  # one by one, so that a refused one is an error
        client = Client(
            self.server,
            self.timeout_s,
            read_only=self.read_only,
            timeout=self.session_timeout_s,
            **self.tls.options(),
            **options,
        )
        try:
            if not client.meet(self.timeout_s):
                raise NotConnected(why_no_session(self.server, self.tls))
            for scheme, auth in later:
                client.add_auth(scheme, auth)
        except BaseException:  # Ctrl-C too: else it would connect later, and stay
            client.abandon()
            raise
        return client

    def connect(self, server: str) -> None:
        """Connect to another server; ValueError if `server` is not an address."""
        check_server(server)
        self.close()
        self.server, self.closed = server, False
        self._client = self._open()

    def add_auth(self, scheme: str, auth: str) -> None:
        """Authenticate this connection, and later ones unless the server refuses it."""
        try:
            self.client.add_auth(scheme, auth)
        except AuthFailedError:
            self.give_up()  # the server ended the session, and kazoo would send the identity again
            raise
        self.identities.append((scheme, auth))

    def give_up(self) -> None:
        """Drop the connection; the next command opens a new one."""
        if self._client is not None:
            self._client.abandon()
            self._client = None

    def give_up_if_busy(self) -> bool:
        busy = self._client is not None and self._client.busy
        if busy:
            self.give_up()
        return busy

    def close(self) -> None:
        if self._client is not None and self.connected:
            self._client.hang_up()
            self._client = None
        self.give_up()
        self.closed = True


def check_server(text: str) -> None:
    """ValueError unless it is HOST:PORT[,...][/CHROOT]."""
    if "://" in text:
        raise ValueError(
            f"{text!r} is a URL: write HOST:PORT, with the port for ZooKeeper's clients"
        )
    try:
        for host, _ in Client(text, DEFAULT_TIMEOUT_S).hosts:
            check_host(host)
    except ValueError as why:
        raise ValueError(f"{text!r} is not HOST:PORT[,...][/CHROOT]: {why}") from None
