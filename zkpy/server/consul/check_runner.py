"""Looks after registrations: checks that call a service, and services that stay critical.

One member does this for all: the one whose ephemeral znode holds the lock.  When it fails, another
one takes over.  Two may do it for a moment, which does no harm: both come to the same result.

For each service that needs it, a task

- runs the HTTP, TCP and gRPC checks, and stores what they find when it is news;
- deregisters the service when a check has been critical for DeregisterCriticalServiceAfter.  A new
  runner counts that time from the beginning;
- hides the instance from ZooKeeper's clients if one of several checks with a TTL has expired, and
  the instance's znode belongs to the session of another one, or if a check of its node has expired.
"""

import asyncio
import logging
from collections.abc import Callable, Coroutine
from contextlib import suppress
from functools import partial
from typing import Final

import attrs

from zkpy.consul.catalog.changes import OPEN
from zkpy.consul.catalog.definitions import CALLED, CRITICAL, PASSING, TTL, WARNING, Check, Service
from zkpy.consul.catalog.edits import remove
from zkpy.consul.catalog.entries import health_of
from zkpy.consul.errors import Refusal
from zkpy.server.consul.catalog_watch import CatalogWatch, guarded
from zkpy.server.consul.checks import Calls
from zkpy.server.consul.records import Records
from zkpy.server.in_process_client import RequestError
from zkpy.server.log_limits import Complaints
from zkpy.server.step_runner import StepRunner
from zkpy.state import paths, registration_paths
from zkpy.state import znode as zn
from zkpy.wire.codes import CreateMode, OpCode, Perm
from zkpy.wire.records import ACL, CreateRequest

log = logging.getLogger("zkpy.server")

LOCK: Final = f"{registration_paths.RECORDS}/:keeper"
"""No service has a name with a colon there."""
RETRY_S: Final = 1.0
_READ_ONLY: Final = [ACL(int(Perm.READ), "world", "anyone")]


@attrs.define(eq=False)
class CheckRunner:
    _watch: CatalogWatch
    _step_runner: StepRunner
    _records: Records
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

    def __attrs_post_init__(self) -> None:
        self._watch.on_loaded.append(self.start)
        self._watch.on_lost.append(self.stop)
        self._watch.on_change.append(lambda path, names: self.note(path))

    def start(self) -> None:
        """The client has a new connection, and the catalog knows all registrations."""
        self.stop()
        self._seating = asyncio.create_task(guarded(self._take_seat))

    def stop(self) -> None:
        """The connection is lost: another member may take over."""
        self._has_seat = False
        if self._seating is not None:
            self._seating.cancel()
        for task in self._tasks.values():
            task.cancel()
        self._seating = None
        self._tasks, self._changed = {}, {}

    async def _take_seat(self) -> None:
        while not await self._holds_lock():  # noqa: ASYNC110  (the lock is another member's)
            await asyncio.sleep(RETRY_S)
        self._has_seat = True
        for path in self._watch.tree.walk(registration_paths.RECORDS):
            self.note(path)
            await self._step_runner.pace()
        await self._keep_more()

    async def _holds_lock(self) -> bool:
        """Only missing znodes are created: a refused create is written to the log, too.  Another
        member may be faster, and without a leader the next connection tries again."""
        for path in reversed([*paths.lineage(LOCK)]):
            if path not in self._watch.tree.nodes:
                request = CreateRequest(path, b"", OPEN, CreateMode.PERSISTENT)
                if path == LOCK:
                    request = CreateRequest(path, b"", _READ_ONLY, CreateMode.EPHEMERAL)
                with suppress(RequestError):
                    await self._watch.client.request(OpCode.CREATE, request)
        lock = self._watch.tree.nodes.get(LOCK)
        return lock is not None and zn.ephemeral_owner(lock) == self._watch.client.session

    def _read(self, record: str) -> Service | None:
        return self._watch.catalog.record(self._watch.tree, record)

    def note(self, path: str) -> None:
        """A znode has changed."""
        if not self._has_seat or not registration_paths.is_of_service(path):
            return
        record = registration_paths.record_of(path)
        if record in self._changed:
            self._changed[record].set()
        elif (service := self._read(record)) and needs_care(service):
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
            await self._step_runner.pace()  # hundreds of checks may expire in one pass
            changed.clear()
            service = self._read(record)
            if service is None or not needs_care(service):
                return
            self._run_checks(record, service, running, group)
            await self._persist(self._records.settle, service)
            due = self._find_due(service, since)
            now = asyncio.get_running_loop().time()
            if due is not None and due <= now:
                log.info("deregistering %s: critical for too long", service.id)
                await self._persist(self._expel, service)
                continue
            try:
                async with asyncio.timeout(None if due is None else due - now):
                    await changed.wait()
            except TimeoutError:
                continue

    async def _expel(self, service: Service) -> None:
        await self._records.change(self._records.owner_of(service), service, remove)

    def _find_due(self, service: Service, since: dict[str, float]) -> float | None:
        """When the service is to be deregistered, if its checks stay as they are."""
        now = asyncio.get_running_loop().time()
        critical = {
            each.id: each.definition.deregister_ms / 1000
            for each in health_of(self._watch.tree, service)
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

    # --- checks that call the service

    def _run_checks(
        self,
        record: str,
        service: Service,
        running: dict[str, "_Running"],
        group: asyncio.TaskGroup,
    ) -> None:
        """Start the checks that are new, and end those that are gone or have changed."""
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
            await self._step_runner.pace()
            count = count + 1 if status == last else 1
            last = status
            needed = check.failures if status == CRITICAL else check.successes
            if status == CRITICAL and 0 < check.warnings <= count < needed:
                status, needed = WARNING, 0
            service = self._read(record)
            known = None if service is None else service.check(check.id)
            if service is not None and known is not None:
                is_sure = known.status == status or count >= needed
                if is_sure and (known.status, known.output) != (status, output):
                    owner = self._records.owner_of(service)
                    report = partial(
                        self._records.report, owner, id=check.id, status=status, output=output
                    )
                    await self._persist(report, service)
            await asyncio.sleep(check.interval_ms / 1000)


@attrs.frozen
class _Running:
    check: Check
    """Its definition, without its state."""
    task: asyncio.Task[None]


def needs_care(service: Service) -> bool:
    mortal = [check for check in service.checks if check.kind == TTL]
    return len(mortal) > (1 if service.name else 0) or any(
        check.kind in CALLED or check.deregister_ms for check in service.checks
    )
