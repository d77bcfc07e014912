"""`ZooKeeper`: what a test does with any ZooKeeper, whether it can control the servers or not."""

import contextlib
import threading
from collections.abc import Iterator
from itertools import count
from typing import Any, Final, Self
from uuid import uuid4

from kazoo.client import KazooClient
from kazoo.exceptions import NotEmptyError
from kazoo.protocol.states import KazooState

from zkpy.testing.faults import Run, runs
from zkpy.testing.proxy import LIMIT_S, end_session

RETRIES: Final = {"max_tries": -1, "delay": 0.01, "backoff": 2, "max_delay": 0.2}
"""How a client of a test returns to its server; kazoo's own pauses grow to seconds."""


class ZooKeeper:
    """A server or an ensemble, for the clients of tests."""

    def __init__(self) -> None:
        self.chroot = ""
        """A path that `hosts` ends with, so that clients see only the znodes below it."""
        self._clients: list[KazooClient] = []
        self._places = count(1)

    @property
    def address(self) -> str:
        """`HOST:PORT` of each server, separated by commas."""
        raise NotImplementedError

    @property
    def entrance(self) -> tuple[str, int]:
        """Host and port of one server."""
        host, _, port = self.address.partition(",")[0].rpartition(":")
        return host, int(port)

    @property
    def hosts(self) -> str:
        """What clients connect to: the address, and the chroot if there is one."""
        return f"{self.address}{self.chroot}"

    def client(self, hosts: str = "", **options: Any) -> KazooClient:
        """Return a connected kazoo client, which is closed together with the server.

        `options` are those of KazooClient.  With `hosts`, the client connects to another address,
        such as that of a proxy.
        """
        self.check_begun()
        client = KazooClient(hosts or self.hosts, **{"connection_retry": RETRIES, **options})
        self._clients.append(client)
        client.start(LIMIT_S)
        return client

    def check_begun(self) -> None:
        """Raise RuntimeError if there is no server yet, or any more."""

    def expire(self, client: KazooClient | tuple[int, bytes]) -> None:
        """End a client's session at once, as if its timeout had passed.

        For a kazoo client, the call returns when the client has a new session.  For any other
        client, pass the id and the password of its session; the call then does not wait.
        """
        if isinstance(client, tuple):
            self._end(*client)
            return
        if client.client_id is None or not client.client_id[0]:
            raise RuntimeError("the client has no session: start() it first")
        with _new_session(client) as back:
            self._end(*client.client_id)
            if not back.wait(LIMIT_S):
                raise TimeoutError(f"the client has no new session after {LIMIT_S:.0f} s")

    def _end(self, session: int, password: bytes) -> None:
        """Each try is a race against the client, which takes its session back when it returns."""
        host, port = self.entrance
        while not end_session(port, session, password, host):
            pass

    def faults(self, most: int = 500) -> Iterator[Run]:
        """Yield one run for each fault that a block of code can meet.  The block may make up to
        `most` requests.  See docs/guides/programs/testing.md."""
        return runs(self, most)

    @contextlib.contextmanager
    def own_chroot(self, name: str) -> Iterator[None]:
        """Confine the block to a chroot; afterwards, its clients and znodes are removed.

        No client stays connected between blocks, because kazoo's threads use the global `random`,
        which makes tests with Hypothesis fail."""
        before, clients = self.chroot, len(self._clients)
        path = f"{before}/{name}-{next(self._places)}-{uuid4().hex[:8]}"
        keeper = self.client(self.address)
        keeper.retry(keeper.ensure_path, path)
        self.chroot = path
        try:
            yield
        finally:
            self.chroot = before
            self._close_clients(clients + 1)
            # A program that the test started may still write: what it adds stays.
            with contextlib.suppress(NotEmptyError):
                keeper.retry(keeper.delete, path, recursive=True)
            self._close_clients(clients)

    def _close_clients(self, kept: int = 0) -> None:
        """Close all but the first `kept`."""
        while len(self._clients) > kept:
            _close(self._clients.pop())

    def start(self) -> None:
        """Start what is not there yet."""

    def close(self) -> None:
        """Close all clients."""
        self._close_clients()

    def __enter__(self) -> Self:
        try:
            self.start()
        except BaseException:
            self.close()
            raise
        return self

    def __exit__(self, *failure: object) -> None:
        self.close()


def _close(client: KazooClient) -> None:
    client.stop()
    client.close()


@contextlib.contextmanager
def _new_session(client: KazooClient) -> Iterator[threading.Event]:
    """An event for: the client has lost its session, and has a new one."""
    lost, back = threading.Event(), threading.Event()

    def note(state: str) -> None:
        if state == KazooState.LOST:
            lost.set()
        elif state == KazooState.CONNECTED and lost.is_set():
            back.set()

    client.add_listener(note)
    try:
        yield back
    finally:
        client.remove_listener(note)
