"""Writes the changes of registrations, and takes their heartbeats.

Each change is planned from the tree, and written as one multi.  If another member was faster, or
the leader has changed, it is planned again: a plan only adds what the tree still lacks, so a write
whose answer was lost does no harm.  The leader judges the multi by the ACLs, as that of any client.

A heartbeat resumes the session of its check, and returns when a quorum has confirmed the leader
that counts the session's time (a sync).  So an answered heartbeat holds for the whole TTL, whatever
happens to this member or to the leader afterwards.
"""

import asyncio
from contextlib import suppress
from functools import partial
from typing import Final
from weakref import WeakValueDictionary

import attrs

from zkpy.base.errors import ZkError
from zkpy.consul.catalog.changes import Plan, Planner, may_change
from zkpy.consul.catalog.definitions import CRITICAL, TTL, Service
from zkpy.consul.catalog.edits import Edit, keep
from zkpy.consul.catalog.entries import worst
from zkpy.consul.errors import Refusal
from zkpy.replica.core import Replica
from zkpy.server.clock import monotonic_ms, wall_ms
from zkpy.server.consul.catalog_watch import NO_LEADER, CatalogWatch
from zkpy.server.driver import Driver
from zkpy.server.short_connections import Asked, Login, send_requests
from zkpy.state import znode as zn
from zkpy.state.registration_paths import record_path
from zkpy.wire.codes import ErrorCode, OpCode, Perm
from zkpy.wire.forwarding import Identities
from zkpy.wire.operations import MultiRequest
from zkpy.wire.records import CreateRequest, SyncRequest

PATIENCE_MS: Final = 10_000
"""How long a change is tried, which is longer than most elections."""
NOTE_MS: Final = 300_000
"""A heartbeat with a new note, and no other news, is written only when the last write is this old,
as in Consul: it wakes every watcher of the service."""
PAUSE_S: Final = 0.05
USERS: Final = ("digest", "sasl")
"""The schemes of the identities that own registrations."""
HEADER_BYTES: Final = 8
"""A request has its xid and opcode before the body."""
ACL_ENTRY_BYTES: Final = 12
"""An entry of an ACL has this many bytes beside its scheme and its id."""
FASTER: Final = (
    ErrorCode.BAD_VERSION,
    ErrorCode.NODE_EXISTS,
    ErrorCode.NO_NODE,
    ErrorCode.NOT_EMPTY,
    ErrorCode.SESSION_EXPIRED,
    ErrorCode.SESSION_MOVED,
    ErrorCode.CONNECTION_LOSS,
)
"""Another client was faster, or the leader has changed: plan again."""
REFUSALS: Final = {
    ErrorCode.NO_AUTH: (403, "Permission denied: an ACL of the services' znodes refuses it"),
    ErrorCode.INVALID_ACL: (403, "Permission denied: this user cannot own znodes"),
    ErrorCode.THROTTLED_OP: (500, "too many requests are waiting: try again later"),
    ErrorCode.SYSTEM_ERROR: (500, "the disk is nearly full: nothing can be registered"),
    ErrorCode.MARSHALLING_ERROR: (413, "the registration is too large for jute.maxbuffer"),
    ErrorCode.QUOTA_EXCEEDED: (500, "maxDataBytes or the quota of the services' znodes is used up"),
}


def refusal_of(code: ErrorCode) -> Refusal:
    """A new exception each time: one that is raised again and again would keep every traceback."""
    return Refusal(*REFUSALS.get(code, (500, f"refused: {code.name}")))


@attrs.define(eq=False)
class Records:
    """All methods raise Refusal."""

    _driver: Driver
    _replica: Replica
    _watch: CatalogWatch
    _request_bytes_max: int
    _locks: WeakValueDictionary[str, asyncio.Lock] = attrs.field(
        factory=WeakValueDictionary, init=False
    )
    """One change of a service at a time: two connections to one session disturb each other."""

    async def change(self, who: Identities, service: Service, edit: Edit, heard: str = "") -> None:
        """Change the registration of a service or machine.  `heard` is the id of a check with a TTL
        whose time begins anew."""
        was_critical = self._is_critical_machine(service)
        path = record_path(service.name, service.key)
        async with self._locks.setdefault(path, asyncio.Lock()):
            deadline = monotonic_ms() + PATIENCE_MS
            while not await self._try(who, service, path, edit, heard):
                if monotonic_ms() > deadline:
                    raise Refusal(*NO_LEADER)
                await asyncio.sleep(PAUSE_S)
                await self._watch.sync()
        if was_critical != self._is_critical_machine(service):
            await self.settle(service)

    async def report(
        self, who: Identities, service: Service, id: str, status: str, output: str
    ) -> None:
        """Store the status of a check.  For a check with a TTL, this is a heartbeat."""
        check = service.check(id)
        is_heard = check is not None and check.kind == TTL and status != CRITICAL
        edit = partial(self._with_news, id=id, status=status, output=output)
        await self.change(who, service, edit, id if is_heard else "")

    async def settle(self, service: Service) -> None:
        """Bring the znode of an instance in line with its checks, or those of all instances on a
        machine."""
        watch = self._watch
        for each in [service] if service.name else watch.catalog.find_at(watch.tree, service.node):
            if each.name:
                await self.change(self.owner_of(each), each, keep)

    def owner_of(self, service: Service) -> Identities:
        """The users that a registration belongs to.  The server acts with their rights alone, or a
        client could have it change znodes that the client itself may not."""
        acl = self._watch.tree.acls.get(record_path(service.name, service.key)) or ()
        owners = [each for each in acl if each.scheme in USERS and each.perms & Perm.WRITE]
        return tuple((each.scheme, each.id) for each in owners)

    def _is_critical_machine(self, service: Service) -> bool:
        watch = self._watch
        node = None if service.name else watch.catalog.machine(watch.tree, service.node)
        return node is not None and worst(node.checks) == CRITICAL

    def _with_news(
        self, before: Service | None, id: str, status: str, output: str
    ) -> Service | None:
        """The service with what a check has found.  Other words for the same status may wait."""
        check = None if before is None else before.check(id)
        if before is None or check is None:
            return before
        if check.status == status and (
            check.output == output or (check.output and self._has_changed_lately(before))
        ):
            return before
        return before.with_check(attrs.evolve(check, status=status, output=output))

    def _has_changed_lately(self, service: Service) -> bool:
        znode = self._watch.tree.nodes.get(record_path(service.name, service.key))
        return znode is not None and abs(wall_ms() - zn.mtime(znode)) < NOTE_MS

    async def _try(
        self, who: Identities, service: Service, path: str, edit: Edit, heard: str
    ) -> bool:
        """Returns False if the change must be planned again."""
        tree, catalog = self._watch.tree, self._watch.catalog
        if not may_change(tree, service, who):
            raise refusal_of(ErrorCode.NO_AUTH)
        before = catalog.record(tree, path)
        after = edit(before)
        planner = Planner(tree, catalog, service, has_user=any(each in USERS for each, _ in who))
        if after is not None:
            plan = planner.change(before, after, heard)
        else:
            plan = Plan() if before is None else planner.remove(before)
        try:
            await self._carry_out(plan, who)
        except ZkError as why:
            if why.code not in FASTER:
                raise refusal_of(why.code) from None
            return False
        return True

    async def _carry_out(self, plan: Plan, identities: Identities) -> None:
        if not plan.operations and not plan.session:
            await asyncio.sleep(0)  # the caller may go through thousands of services
            return
        login = Login(identities, timeout_ms=plan.timeout_ms)
        if plan.session:
            login = self._resume(plan.session, identities)
        requests: list[Asked] = [(OpCode.SYNC, SyncRequest("/"))]
        if plan.operations:
            body = MultiRequest([(int(opcode), body) for opcode, body in plan.operations])
            if not self._fits(body):
                raise ZkError(ErrorCode.MARSHALLING_ERROR)  # it would end the connection
            requests = [(OpCode.MULTI, body)]
        await send_requests(self._driver, login, requests)
        for session in plan.closes:
            with suppress(ZkError):  # it is gone, or ends with its timeout
                login = self._resume(session, identities)
                await send_requests(self._driver, login, [(OpCode.CLOSE_SESSION, None)])
        # The watch tells it, too, but perhaps after the answer to this client.
        for _, operation in plan.operations:
            self._watch.catalog.note(self._watch.tree, operation.path)

    def _fits(self, body: MultiRequest) -> bool:
        """Hundreds of new parents may each copy a long ACL, which would take seconds to encode."""
        entries = sum(len(each.acl) for _, each in body.ops if isinstance(each, CreateRequest))
        room = self._request_bytes_max - HEADER_BYTES
        return entries * ACL_ENTRY_BYTES <= room and len(body.encode()) <= room

    def _resume(self, session: int, identities: Identities) -> Login:
        """Raises ZkError if the session is gone."""
        held = self._replica.state.sessions.get(session)
        if held is None:
            raise ZkError(ErrorCode.SESSION_EXPIRED)
        return Login(identities, session, held.password)
