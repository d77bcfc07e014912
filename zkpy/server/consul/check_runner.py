"""Looks after registrations: HTTP and TCP checks, and services that stay critical.

One member does this for all: the one whose ephemeral znode holds the lock.  When it fails, another
one takes over.  Two may do it for a moment, which does no harm: both come to the same result.

For each service that needs it, a task

- runs the HTTP and TCP checks, and stores what they find when it is news;
- deregisters the service when a check has been critical for DeregisterCriticalServiceAfter.  A new
  runner counts that time from the beginning;
- hides the instance from ZooKeeper's clients if one of several checks with a TTL has expired, and
  the instance's znode belongs to the session of another one.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Coroutine
from functools import partial
from typing import Final

import attrs

from zkpy.consul.catalog import registration_paths
from zkpy.consul.catalog.changes import OPEN
from zkpy.consul.catalog.definitions import CRITICAL, HTTP, PASSING, TCP, TTL, Check, Service
from zkpy.consul.catalog.model import Catalog, health_of
from zkpy.consul.errors import Refusal
from zkpy.server.consul.checks import Calls
from zkpy.server.consul.registrations import Registrations
from zkpy.server.in_process_client import InProcessClient, RequestError
from zkpy.server.log_limits import Complaints
from zkpy.state import paths
from zkpy.state import znode as zn
from zkpy.state.tree import DataTree
from zkpy.wire.codes import CreateMode, OpCode
from zkpy.wire.records import CreateRequest

log = logging.getLogger("zkpy.server")

LOCK: Final = f"{registration_paths.RECORDS}/:keeper"
"""No service has a name with a colon there."""
RETRY_S: Final = 1.0
CANCELLED_AT_ONCE: Final = 100
"""Tasks in one round of the event loop: to end them takes some 2 ms."""
CALLED: Final = (HTTP, TCP)
"""The kinds of checks that call the service."""


@attrs.define(eq=False)
class CheckRunner:
    _client: InProcessClient
    _tree: Callable[[], DataTree]
    _until_free: Callable[[], Awaitable[None]]
    """To be awaited between any other wait and `_tree`: see `StepRunner`."""
    _catalog: Catalog
    _registrations: Registrations
    _calls: Calls
    _keep_more: Callable[[], Coroutine[None, None, None]]
    """What else the member with the lock does, until it is cancelled."""
    _seating: asyncio.Task[None] | None = attrs.field(default=None, init=False)
    _has_seat: bool = attrs.field(default=False, init=False)
    _changed: dict[str, asyncio.Event] = attrs.field(factory=dict, init=False)
    """Path of a registration that has a task -> set when it or a lease has changed."""
    _tasks: dict[str, asyncio.Task[None]] = attrs.field(factory=dict, init=False)
    _complaints: Complaints = attrs.field(factory=Complaints, init=False)
    """A check may run into the same refusal each second."""

    def start(self) -> None:
        """The client has a new connection, and the catalog knows all registrations."""
        self.stop()
        self._seating = asyncio.create_task(guarded(self._take_seat))

    def stop(self) -> None:
        """The connection is lost: another member may take over."""
        self._has_seat = False
        if self._seating is not None:
            self._seating.cancel()
        _cancel([*self._tasks.values()])
        self._seating = None
        self._tasks, self._changed = {}, {}

    async def _take_seat(self) -> None:
        for path in reversed([*paths.lineage(registration_paths.RECORDS)][:-1]):
            await self._create(path, CreateMode.PERSISTENT)
        while not await self._holds_lock():  # noqa: ASYNC110  (the lock is another member's)
            await asyncio.sleep(RETRY_S)
        self._has_seat = True
        await self._until_free()
        for path in self._tree().walk(registration_paths.RECORDS):
            self.note(self._tree(), path)
            await asyncio.sleep(0)  # the task that it may have started runs here
            await self._until_free()
        await self._keep_more()

    async def _holds_lock(self) -> bool:
        if await self._create(LOCK, CreateMode.EPHEMERAL):
            return True
        await self._until_free()
        lock = self._tree().nodes.get(LOCK)
        return lock is not None and zn.ephemeral_owner(lock) == self._client.session

    async def _create(self, path: str, mode: CreateMode) -> bool:
        """Whether the znode was created.  Without a leader, the next connection tries again."""
        try:
            await self._client.request(OpCode.CREATE, CreateRequest(path, b"", OPEN, mode))
        except RequestError:
            return False
        return True

    def note(self, tree: DataTree, path: str) -> None:
        """A znode below RECORDS has changed."""
        if not self._has_seat or not registration_paths.is_of_service(path):
            return
        record = registration_paths.record_of(path)
        if record in self._changed:
            self._changed[record].set()
        elif (service := self._catalog.record(tree, record)) and needs_care(service):
            self._changed[record] = changed = asyncio.Event()
            self._tasks[record] = asyncio.create_task(guarded(self._look_after, record, changed))

    # --- one service

    async def _look_after(self, record: str, changed: asyncio.Event) -> None:
        """Run until the service is gone, or needs no care."""
        try:
            async with asyncio.TaskGroup() as group:
                running: dict[str, _Running] = {}
                await self._follow(record, changed, running, group)
                self._forget(record, changed)  # the service may be registered again from here on
                for each in running.values():
                    each.task.cancel()
        finally:
            self._forget(record, changed)

    def _forget(self, record: str, changed: asyncio.Event) -> None:
        if self._changed.get(record) is changed:
            del self._changed[record], self._tasks[record]

    async def _follow(
        self,
        record: str,
        changed: asyncio.Event,
        running: dict[str, "_Running"],
        group: asyncio.TaskGroup,
    ) -> None:
        since: dict[str, float] = {}
        """Check -> when it was first seen to be critical."""
        while True:
            await self._until_free()
            changed.clear()
            service = self._catalog.record(self._tree(), record)
            if service is None or not needs_care(service):
                return
            self._run_checks(record, service, running, group)
            await self._persist(self._registrations.settle, service)
            await self._until_free()
            due = self._find_due(service, since)
            now = asyncio.get_running_loop().time()
            if due is not None and due <= now:
                log.info("deregistering %s: critical for too long", service.id)
                await self._persist(self._registrations.expel, service)
                continue
            try:
                async with asyncio.timeout(None if due is None else due - now):
                    await changed.wait()
            except TimeoutError:
                continue

    def _find_due(self, service: Service, since: dict[str, float]) -> float | None:
        """When the service is to be deregistered, if its checks stay as they are."""
        now = asyncio.get_running_loop().time()
        critical = {
            each.id: each.definition.deregister_ms / 1000
            for each in health_of(self._tree(), service)
            if each.status == CRITICAL and each.definition and each.definition.deregister_ms
        }
        for check in since.keys() - critical.keys():
            del since[check]
        return min(
            (since.setdefault(id, now) + after for id, after in critical.items()), default=None
        )

    async def _persist(
        self, act: Callable[[Service], Coroutine[None, None, None]], service: Service
    ) -> None:
        try:
            await act(service)
        except Refusal as why:
            self._complaints.add(f"cannot change the registration of {service.id!r}: {why}")
            await asyncio.sleep(RETRY_S)

    # --- HTTP and TCP checks

    def _run_checks(
        self,
        record: str,
        service: Service,
        running: dict[str, "_Running"],
        group: asyncio.TaskGroup,
    ) -> None:
        """Start the checks that are new, and end those that are gone or have changed."""
        # Without their states.
        wanted = {
            check.id: attrs.evolve(check, status=PASSING, output="")
            for check in service.checks
            if check.kind in CALLED
        }
        for id in [id for id, each in running.items() if each.check != wanted.get(id)]:
            running.pop(id).task.cancel()
        for id, check in wanted.items():
            if id not in running:
                task = group.create_task(guarded(self._run_check, record, check))
                running[id] = _Running(check, task)

    async def _run_check(self, record: str, check: Check) -> None:
        """Run one check of a registration again and again."""
        count, last = 0, ""
        while True:
            status, output = await self._calls.run(check)
            await self._until_free()
            count = count + 1 if status == last else 1
            last = status
            needed = check.failures if status == CRITICAL else check.successes
            service = self._catalog.record(self._tree(), record)
            known = None if service is None else service.check(check.id)
            if service is not None and known is not None:
                is_sure = known.status == status or count >= needed
                if is_sure and (known.status, known.output) != (status, output):
                    report = partial(
                        self._registrations.report, check=check.id, status=status, output=output
                    )
                    await self._persist(report, service)
            await asyncio.sleep(check.interval_ms / 1000)


@attrs.frozen
class _Running:
    check: Check
    """Its definition, without its state."""
    task: asyncio.Task[None]


def _cancel(tasks: list[asyncio.Task[None]]) -> None:
    """Thousands take several rounds of the event loop."""
    for _ in range(min(len(tasks), CANCELLED_AT_ONCE)):
        tasks.pop().cancel()
    if tasks:
        asyncio.get_running_loop().call_soon(_cancel, tasks)


def needs_care(service: Service) -> bool:
    mortal = [check for check in service.checks if check.kind == TTL]
    return len(mortal) > 1 or any(
        check.kind in CALLED or check.deregister_ms for check in service.checks
    )


async def guarded(work: Callable[..., Coroutine[None, None, None]], *arguments: object) -> None:
    """Log an exception, which would end the server: it concerns no replicated data."""
    try:
        await work(*arguments)
    except Exception:
        log.exception("the catalog has failed to look after a service")
