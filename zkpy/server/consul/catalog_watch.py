"""Keeps the catalog in line with the tree, by two watches of a client inside the server.

An event is noted as it arrives.  But a multi brings thousands at once, and the change of a node
concerns all of its instances.  Such events wait in a backlog, which is noted in steps.  Meanwhile
the indexes of answers stay where they were, and requests wait.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Coroutine
from typing import Final

import attrs

from zkpy.base.steps import Steps
from zkpy.consul.catalog.model import Catalog
from zkpy.consul.errors import Refusal
from zkpy.replica.core import Replica
from zkpy.server.driver import Driver
from zkpy.server.in_process_client import SUPER, InProcessClient, RequestError
from zkpy.server.step_runner import StepRunner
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
NOTED_AT_ONCE: Final = 200
"""The work that a round of the event loop does for events, by `Catalog.work_of`: some 20 ms."""


@attrs.define(eq=False)
class _Backlog:
    paths: dict[str, None]
    noted: asyncio.Event = attrs.field(factory=asyncio.Event)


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
        self._work = 0
        """The work for events in this round of the event loop."""
        self._told: list[str] = []
        """The paths of these events."""
        self._backlogs: list[_Backlog] = []
        """The backlog that is being noted, and the one for the events since it was begun."""
        self._noting: asyncio.Task[None] | None = None
        self.client = InProcessClient(driver, "catalog", timeout_ms=SESSION_MS, identities=SUPER)
        self.client.on_state = self._on_state
        self.client.on_event = self._on_event

    def close(self) -> None:
        if self._loading is not None:
            self._loading.cancel()
        self._drop_backlogs()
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
        await self.until_noted()
        if not self.is_current:
            await self.sync()

    async def until_noted(self) -> None:
        """Wait for the events that have arrived so far."""
        if self._backlogs:
            await self._backlogs[-1].noted.wait()

    async def until_known(self) -> None:
        """Wait until the catalog may give stale answers.  Raises Refusal."""
        if not self.was_loaded:
            await self._until_loaded()
        await self.until_noted()

    async def sync(self) -> None:
        """Catch up with the leader.  Raises Refusal."""
        try:
            await self.client.request(OpCode.SYNC, SyncRequest("/"))
        except RequestError:
            raise Refusal(*NO_LEADER) from None
        await self.until_noted()
        await self._until_loaded()

    async def _until_loaded(self) -> None:
        try:
            async with asyncio.timeout(PATIENCE_S):
                await self._loaded.wait()
        except TimeoutError:
            raise Refusal(*NO_LEADER) from None

    def _on_state(self, state: KeeperState) -> None:
        self._loaded.clear()
        self._drop_backlogs()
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
        # A backlog raises it when it is noted.
        self.catalog.noted_zxid = max(begun, 0 if self._backlogs else self.client.event_zxid, 1)
        self.was_loaded = True
        self._loaded.set()
        for each in self.on_loaded:
            each()

    def _on_event(self, path: str, event: EventType) -> None:
        if self._backlogs:
            self._backlogs[-1].paths[path] = None
            return
        if not self._work:
            asyncio.get_running_loop().call_soon(self._end_round)
        self._work += self.catalog.work_of(self.tree, path)
        self._told.append(path)
        if self._work > NOTED_AT_ONCE:
            self._begin_backlog()
            return
        names = self.catalog.note(self.tree, path)
        self._advance(self.client.event_zxid)
        self._tell(path, names)

    def _end_round(self) -> None:
        self._work, self._told = 0, []

    def _advance(self, zxid: int) -> None:
        self._replica.state.catalog_bytes = self.catalog.size
        if self._loaded.is_set():
            self.catalog.noted_zxid = max(self.catalog.noted_zxid, zxid)

    def _tell(self, path: str, names: list[str]) -> None:
        for each in self.on_change:
            each(path, names)

    # --- the backlog

    def _begin_backlog(self) -> None:
        """The last transaction may be noted in part, so no answer may have its zxid yet.  The
        queries that it has woken sleep again, and have to be told once more."""
        self.catalog.noted_zxid = min(self.catalog.noted_zxid, self.client.event_zxid - 1)
        self._backlogs = [_Backlog(dict.fromkeys(self._told))]
        self._noting = asyncio.create_task(guarded(self._note_backlogs))

    async def _note_backlogs(self) -> None:
        backlogs = self._backlogs
        try:
            while backlogs and backlogs[0].paths:
                backlogs.append(_Backlog({}))
                await self._step_runner.finish(
                    self._note(backlogs[0].paths, self.client.event_zxid)
                )
                backlogs.pop(0).noted.set()
        finally:
            _release(backlogs)

    def _note(self, paths: dict[str, None], zxid: int) -> Steps[None]:
        changed = []
        for path in paths:
            changed.append((path, (yield from self.catalog.note_in_steps(self.tree, path))))
            yield
        self._advance(zxid)
        for path, names in changed:
            self._tell(path, names)
            yield

    def _drop_backlogs(self) -> None:
        """The next connection loads the catalog anew."""
        if self._noting is not None:
            self._noting.cancel()
        _release(self._backlogs)
        self._noting, self._backlogs = None, []


def _release(backlogs: list[_Backlog]) -> None:
    while backlogs:
        backlogs.pop().noted.set()


async def guarded(work: Callable[..., Coroutine[None, None, None]], *arguments: object) -> None:
    """Log an exception, which would end the server: it concerns no replicated data."""
    try:
        await work(*arguments)
    except Exception:
        log.exception("the catalog has failed to look after a service")
