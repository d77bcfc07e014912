"""Keeps the catalog in line with the tree, by two watches of a client inside the server."""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Coroutine
from typing import Final

from zkpy.consul.catalog.model import Catalog
from zkpy.consul.errors import Refusal
from zkpy.replica.core import Replica
from zkpy.server.driver import Driver
from zkpy.server.http.step_runner import StepRunner
from zkpy.server.in_process_client import SUPER, InProcessClient, RequestError
from zkpy.state.registration_paths import RECORDS
from zkpy.state.tree import DataTree
from zkpy.wire.codes import EventType, KeeperState, OpCode, WatchMode
from zkpy.wire.records import AddWatchRequest, SyncRequest

log = logging.getLogger("zkpy.server")

SESSION_MS: Final = 10_000
"""After this time without its member, another one looks after the services."""
PATIENCE_S: Final = 10.0
"""How long a request waits while the registrations are read after a new connection."""
NO_LEADER: Final = (500, "No cluster leader")


class CatalogWatch:
    def __init__(
        self, driver: Driver, replica: Replica, step_runner: StepRunner, catalog: Catalog
    ) -> None:
        self.catalog = catalog
        self._replica = replica
        self._step_runner = step_runner
        self.on_change: list[Callable[[str, list[str]], None]] = []
        """Called with the path of a changed znode, and the services that it concerns."""
        self.on_lost: list[Callable[[], None]] = []
        """Called when the watches have ended."""
        self.before_loaded: list[Callable[[], Awaitable[None]]] = []
        """Awaited after each new connection, before requests go on."""
        self.on_loaded: list[Callable[[], None]] = []
        """Called when the catalog knows all znodes again."""
        self.was_loaded = False
        self._loading: asyncio.Task[None] | None = None
        self._loaded = asyncio.Event()
        self.client = InProcessClient(driver, "catalog", timeout_ms=SESSION_MS, identities=SUPER)
        self.client.on_state = self._on_state
        self.client.on_event = self._on_event

    def close(self) -> None:
        if self._loading is not None:
            self._loading.cancel()
        self.client.close()

    @property
    def tree(self) -> DataTree:
        return self._replica.state.tree

    @property
    def is_current(self) -> bool:
        """Whether the catalog follows a member that has a leader."""
        return self.client.state is KeeperState.SYNC_CONNECTED and self._loaded.is_set()

    async def until_current(self) -> None:
        """Raises Refusal."""
        if not self.is_current:
            await self.sync()

    async def until_known(self) -> None:
        """Wait until the catalog may give stale answers.  Raises Refusal."""
        if not self.was_loaded:
            await self._until_loaded()

    async def sync(self) -> None:
        """Catch up with the leader.  Raises Refusal."""
        try:
            await self.client.request(OpCode.SYNC, SyncRequest("/"))
        except RequestError:
            raise Refusal(*NO_LEADER) from None
        await self._until_loaded()

    async def _until_loaded(self) -> None:
        try:
            async with asyncio.timeout(PATIENCE_S):
                await self._loaded.wait()
        except TimeoutError:
            raise Refusal(*NO_LEADER) from None

    def _on_state(self, state: KeeperState) -> None:
        self._loaded.clear()
        if self._loading is not None:
            self._loading.cancel()
        for each in self.on_lost:
            each()
        if state in (KeeperState.SYNC_CONNECTED, KeeperState.CONNECTED_READ_ONLY):
            self._loading = asyncio.create_task(guarded(self._load))

    async def _load(self) -> None:
        """Until the end, `noted_zxid` stays where it was, and so do the indexes of answers."""
        try:
            for top in (self.catalog.base, RECORDS):
                request = AddWatchRequest(top, WatchMode.PERSISTENT_RECURSIVE)
                await self.client.request(OpCode.ADD_WATCH, request)
        except RequestError as why:
            log.info("the catalog cannot watch the services: %s", why)
            return  # the next connection tries again
        begun = self._replica.zxid
        await self._step_runner.finish(self.catalog.load(self.tree))
        self._replica.state.catalog_bytes = self.catalog.size
        for prepare in self.before_loaded:
            await prepare()
        self.catalog.noted_zxid = max(begun, self.client.event_zxid, 1)
        self.was_loaded = True
        self._loaded.set()
        for each in self.on_loaded:
            each()

    def _on_event(self, path: str, event: EventType) -> None:
        names = self.catalog.note(self.tree, path)
        self._replica.state.catalog_bytes = self.catalog.size
        if self._loaded.is_set():
            self.catalog.noted_zxid = max(self.catalog.noted_zxid, self.client.event_zxid)
        for each in self.on_change:
            each(path, names)


async def guarded(work: Callable[..., Coroutine[None, None, None]], *arguments: object) -> None:
    """Log an exception, which would end the server: it concerns no replicated data."""
    try:
        await work(*arguments)
    except Exception:
        log.exception("the catalog has failed to look after a service")
