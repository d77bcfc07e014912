"""`AsyncClient`: reads, writes and watches for tasks, on the session that the recipes use.

async with AsyncClient(KazooClient("zk1:2181")) as zk:
    await zk.create("/motto", b"hello")
    async for found in zk.watch("/motto"):
        print(found)
"""

import collections
import contextlib
from collections.abc import AsyncIterator, Callable, Sequence
from concurrent.futures import Future
from functools import partial
from typing import Any, Final, Self, TypeVar

from kazoo.client import KazooClient
from kazoo.exceptions import AuthFailedError, ConnectionClosedError, NoNodeError
from kazoo.protocol.states import KazooState, KeeperState, ZnodeStat
from kazoo.security import ACL

from zkpy.recipes.shared.aio import NOTHING, Signal, run, start
from zkpy.recipes.shared.once import create_once
from zkpy.recipes.shared.session import Session
from zkpy.recipes.shared.transaction import Transaction
from zkpy.recipes.shared.wait import TimeUp, UnknownOutcomeError, Wait, is_closed
from zkpy.recipes.shared.watches import Change

T = TypeVar("T")

STOP_S: Final = 2.0


class AsyncClient:
    """The calls of a KazooClient for tasks, with kazoo's results and errors.  Threads and recipes
    may use the same client.  `async with` starts the client, and stops it at the end.

    Each call waits for a connection, so limit it with `asyncio.timeout`.  A read is repeated if the
    connection breaks.  A write is sent only once: after ConnectionLoss or a cancellation, it may
    have been carried out or not."""

    def __init__(self, client: KazooClient) -> None:
        self.client = client
        """The KazooClient, which the recipes take."""
        self._session = Session.of(client)
        self._stopping: Future[None] | None = None

    async def start(self, timeout: float | None = 15) -> None:
        """Start the client, and wait for its connection.  Raises TimeUp after `timeout` seconds,
        and AuthFailedError if the server refuses the login.  After an error or a cancellation, a
        client that this call has started is stopped again."""
        session, seen = self._session, set[str]()

        def note(state: object) -> None:
            seen.add(self.client.client_state)

        def is_ready() -> bool:
            if KeeperState.AUTH_FAILED in seen:
                raise AuthFailedError("the server has refused the login")
            if KeeperState.CLOSED in seen:
                raise ConnectionClosedError("the client was stopped, or has given up connecting")
            # kazoo counts as connected before it has logged in.
            return session.confirms or session.is_read_only

        is_mine = is_closed(self.client)
        session.add_listener(note)
        try:
            if is_mine:
                session.dialing.on_start(timeout)
                self.client.start_async()
            with Wait(self.client, timeout) as wait:
                await run(wait.until, is_ready)
        except BaseException:
            if is_mine:
                await self.stop()
            raise
        finally:
            session.remove_listener(note)

    async def stop(self, timeout: float | None = STOP_S) -> None:
        """End the session, and close the client.  If no server answers within `timeout` seconds,
        the call returns, and the client goes on stopping in the background."""

        def end() -> None:
            self.client.stop()
            self.client.close()

        if self._stopping is None or self._stopping.done():
            self._stopping = start(end)
        ended, outcome = Signal(), self._stopping
        outcome.add_done_callback(lambda its: ended.set())
        if await ended.wait_async(timeout):
            outcome.result()

    async def __aenter__(self) -> Self:
        await self.start()
        return self

    async def __aexit__(self, *failure: object) -> None:
        await self.stop()

    # --- the connection -------------------------------------------------------------------------

    @property
    def state(self) -> KazooState:
        """The state of the connection: CONNECTED, SUSPENDED, or LOST without a session."""
        return KazooState.LOST if is_closed(self.client) else self.client.state

    async def watch_state(self) -> AsyncIterator[KazooState]:
        """Yield the present state, and then each later one, in order.  Once the client is stopped,
        the last state is LOST, and the iteration ends."""
        untold = collections.deque[KazooState]()
        shown = None
        with Wait(self.client) as wait:
            self.client.add_listener(untold.append)
            try:
                untold.appendleft(self.state)
                while untold or shown != KazooState.LOST or not is_closed(self.client):
                    await run(wait.until, lambda: untold or is_closed(self.client))
                    state = untold.popleft() if untold else KazooState.LOST
                    if state != shown:
                        shown = state
                        yield state
            finally:
                self.client.remove_listener(untold.append)

    async def add_auth(self, scheme: str, credential: str) -> None:
        """Log in, on this connection and all later ones.  Raises AuthFailedError if the server
        refuses the login, which ends the session."""
        await self._send(self.client.add_auth_async, scheme, credential)

    # --- reads ----------------------------------------------------------------------------------

    async def get(self, path: str) -> tuple[bytes, ZnodeStat]:
        """Return the data and the stat of a znode.  Null data is returned as b""."""
        data, stat = await self._repeat(self.client.get_async, path)
        return data or b"", stat

    async def exists(self, path: str) -> ZnodeStat | None:
        """Return the stat of a znode, or None if it does not exist."""
        return await self._repeat(self.client.exists_async, path)

    async def get_children(self, path: str) -> list[str]:
        """Return the names of a znode's children."""
        return list(await self._repeat(self.client.get_children_async, path))

    async def get_acls(self, path: str) -> tuple[list[ACL], ZnodeStat]:
        """Return the ACL and the stat of a znode."""
        acls, stat = await self._repeat(self.client.get_acls_async, path)
        return acls, stat

    async def sync(self, path: str) -> None:
        """Wait until the server has every write that was answered before this call."""
        await self._repeat(self.client.sync_async, path)

    def watch(self, path: str) -> AsyncIterator[tuple[bytes, ZnodeStat] | None]:
        """Yield the data and the stat of a znode, or None while it does not exist: first the
        present state, then the latest one after each change.  The watch outlives lost connections
        and sessions, and raises ConnectionClosedError when the client is stopped."""
        return self._follow(Wait.read, path, lambda found: found[1].mzxid)

    def watch_children(self, path: str) -> AsyncIterator[list[str] | None]:
        """Like `watch`, for the names of a znode's children."""
        return self._follow(Wait.children, path, frozenset)

    # --- writes ---------------------------------------------------------------------------------

    async def create(
        self,
        path: str,
        value: bytes = b"",
        acl: Sequence[ACL] | None = None,
        *,
        ephemeral: bool = False,
        sequence: bool = False,
        makepath: bool = False,
    ) -> str:
        """Create a znode, and return its path."""
        options = (acl, ephemeral, sequence, makepath)
        return str(await self._send(self.client.create_async, path, value, *options))

    async def ensure_path(self, path: str) -> None:
        """Create a znode and its parents, unless they exist.  Raises UnknownOutcomeError if the
        answer was lost, and another client may have deleted the znode since."""
        with Wait(self.client) as wait:
            await run(create_once, wait, path)

    async def set(self, path: str, value: bytes, version: int = -1) -> ZnodeStat:
        """Write `value`, and return the new stat."""
        return await self._send(self.client.set_async, path, value, version)

    async def set_acls(self, path: str, acls: Sequence[ACL], version: int = -1) -> ZnodeStat:
        """Replace the ACL, and return the new stat.  `version` is compared with `aversion`."""
        return await self._send(self.client.set_acls_async, path, list(acls), version)

    async def delete(self, path: str, version: int = -1, *, recursive: bool = False) -> None:
        """Delete a znode.  With `recursive`, its descendants are deleted first, one by one, and a
        znode that is missing is no error."""
        if not recursive:
            await self._send(self.client.delete_async, path, version)
            return
        if version != -1:
            raise ValueError("a recursive delete cannot depend on a version")
        with contextlib.suppress(NoNodeError):
            for name in await self.get_children(path):
                await self.delete(f"{path.rstrip('/')}/{name}", recursive=True)
            await self.delete(path)

    def transaction(self) -> Transaction:
        """Begin a transaction, for `async with`."""
        return Transaction(self.client)

    # --- the waits ------------------------------------------------------------------------------

    async def _repeat(self, ask: Callable[[str], Any], path: str) -> Any:
        with Wait(self.client) as wait:
            return await run(wait.persist, lambda: wait.result(ask(path)))

    async def _send(self, ask: Callable[..., Any], *arguments: object) -> Any:
        with Wait(self.client) as wait:
            # Not into kazoo's queue: a write that is cancelled in an outage must not happen later.
            await run(wait.connection)
            return await run(wait.result, ask(*arguments))

    async def _follow(
        self, read: Callable[..., T | None], path: str, version_of: Callable[[T], object]
    ) -> AsyncIterator[T | None]:
        def look() -> T | None:
            return wait.follow(partial(read, wait), path, change.of(path))

        shown = NOTHING
        with Wait(self.client) as wait:
            while True:
                change = Change(wait)
                found = await run(wait.persist, look)
                version = None if found is None else version_of(found)
                if version != shown:
                    shown = version
                    yield found
                await run(wait.until, lambda: change.has_come() or is_closed(self.client))  # noqa: B023


__all__ = ["AsyncClient", "TimeUp", "Transaction", "UnknownOutcomeError", "run"]
