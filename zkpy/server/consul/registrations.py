"""Carries out registrations and heartbeats that arrive over HTTP.

Each change is planned from the tree, and written as one multi.  If another member was faster, or
the leader has changed, it is planned again: a plan only adds what the tree still lacks, so a write
whose answer was lost does no harm.

An id belongs to the machine that has registered it (`callers`).  The first one gets the plain id
as the name of its znodes; those of another machine with the same id have its address before that.

A heartbeat resumes the session of its check, and returns when a quorum has confirmed the leader
that counts the session's time (a sync).  So an answered heartbeat holds for the whole TTL, whatever
happens to this member or to the leader afterwards.
"""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import partial
from typing import Any, Final
from weakref import WeakValueDictionary

import attrs

from zkpy.base.errors import ZkError
from zkpy.consul.catalog import registration_paths
from zkpy.consul.catalog.changes import Plan, Planner, encode, may_change
from zkpy.consul.catalog.definitions import (
    CRITICAL,
    OUTPUT_MAX,
    PASSING,
    STATUSES,
    TTL,
    WARNING,
    Check,
    Fields,
    Service,
    parse_check,
    parse_entity,
    parse_service,
    read_json,
)
from zkpy.consul.catalog.model import Catalog, is_expired
from zkpy.consul.catalog.queries import Query, missing
from zkpy.consul.errors import Refusal, bad_request
from zkpy.server.clock import monotonic_ms, wall_ms
from zkpy.server.consul.callers import Caller
from zkpy.server.consul.checks import Calls
from zkpy.server.consul.short_connections import Asked, Login, send_requests
from zkpy.server.driver import Driver
from zkpy.server.http.step_runner import StepRunner
from zkpy.state import znode as zn
from zkpy.state.apply import ReplicatedState
from zkpy.wire.codes import ErrorCode, OpCode, Perm
from zkpy.wire.forwarding import Identities
from zkpy.wire.operations import MultiRequest
from zkpy.wire.records import SyncRequest

PATIENCE_MS: Final = 10_000
"""How long a change is tried, which is longer than most elections."""
NOTE_MS: Final = 300_000
"""A heartbeat with a new note, and no other news, is written when the last write is so long ago, as
in Consul: it would wake every watcher of the service."""
PAUSE_S: Final = 0.05
SESSION_MS: Final = 30_000
"""The timeout of sessions that are closed after their requests, in case that this member dies."""
HEADER_BYTES: Final = 8
"""A request has its xid and opcode before the body."""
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
    ErrorCode.THROTTLED_OP: (500, "the disk is nearly full: nothing can be registered"),
    ErrorCode.MARSHALLING_ERROR: (413, "the registration's znodes together exceed jute.maxbuffer"),
    ErrorCode.QUOTA_EXCEEDED: (500, "the quota of the services' znodes is used up"),
    ErrorCode.CONNECTION_LOSS: (500, "No cluster leader"),
}


def refusal_of(code: ErrorCode) -> Refusal:
    """A new exception each time: one that is raised again and again would keep every traceback."""
    return Refusal(*REFUSALS.get(code, (500, f"refused: {code.name}")))


class NotOwnError(Exception):
    """Another machine was faster to register an id."""


@attrs.define(eq=False)
class Registrations:
    _driver: Driver
    _state: Callable[[], ReplicatedState]
    _step_runner: StepRunner
    """Its `until_free` is to be awaited between any other wait and `_state`."""
    _catalog: Catalog
    _sync: Callable[[], Awaitable[object]]
    """Returns when this member has caught up."""
    _calls: Calls
    _request_bytes_max: int
    _locks: WeakValueDictionary[str, asyncio.Lock] = attrs.field(
        factory=WeakValueDictionary, init=False
    )
    """One change of a service at a time: two connections to one session disturb each other."""

    # --- requests

    async def register(self, caller: Caller, query: Query, rest: str, body: bytes) -> None:
        asked = parse_service(read_json(body), caller.host)
        asked = attrs.evolve(asked, owner=caller.machines[0], registered_ms=wall_ms())
        replaces = query.flag("replace-existing-checks")
        known = await self._find_own(caller, asked)
        asked = attrs.evolve(asked, checks=await self._admit(caller, asked.id, asked.checks))
        if known is not None and known.name != asked.name:  # it has got another name
            await self._change(caller, known, lambda before: None)
            known = None
        if known is not None:
            asked = attrs.evolve(asked, node=known.node)
        heard = [check.id for check in asked.checks if self._begins_anew(known, check)]

        def edit(before: Service | None) -> Service:
            if before is None:
                return asked
            if known is None and before.has_agent and not before.is_on(caller.machines):
                raise NotOwnError
            return renew(before, asked, replaces=replaces)

        try:
            await self._change(caller, asked, edit, *heard[:1])
        except NotOwnError:
            asked = attrs.evolve(asked, node=asked.owner)
            await self._change(caller, asked, edit, *heard[:1])
        for id in heard[1:]:
            await self._beat(caller, asked, id)

    def _begins_anew(self, known: Service | None, check: Check) -> bool:
        """Whether the time of a check with a TTL begins anew when its service is registered: if the
        check is new and not critical, or has not expired."""
        before = None if known is None else known.check(check.id)
        if check.kind != TTL or known is None or before is None or before.kind != TTL:
            return check.kind == TTL and check.status != CRITICAL
        return before.status != CRITICAL and not is_expired(self._tree, known, before)

    async def _beat(self, caller: Caller, service: Service, id: str) -> None:
        """Begin the time of a check anew; its status stays."""
        await self._change(caller, service, lambda before: before, id)

    async def deregister(self, caller: Caller, query: Query, id: str, body: bytes) -> None:
        await self._change(caller, await self._find_service(caller, id), lambda before: None)

    async def maintain(self, caller: Caller, query: Query, id: str, body: bytes) -> None:
        if not query.first("enable"):
            raise bad_request("Missing value for enable")
        reason = query.first("reason")[:OUTPUT_MAX] if query.flag("enable") else None
        service = await self._find_service(caller, id)
        await self._change(caller, service, lambda before: with_maintenance(before, reason))

    async def register_check(self, caller: Caller, query: Query, rest: str, body: bytes) -> None:
        plain = read_json(body)
        id = Fields(plain, "the check").text("ServiceID")
        if not id:
            raise bad_request(
                "name a ServiceID: without agents there is no node that a check could stand for"
            )
        service = await self._find_service(caller, id)
        (check,) = await self._admit(caller, id, (parse_check(plain),))

        def edit(before: Service | None) -> Service | None:
            return None if before is None else before.with_check(check)

        is_begun = check.kind == TTL and check.status != CRITICAL
        await self._change(caller, service, edit, check.id if is_begun else "")

    async def deregister_check(self, caller: Caller, query: Query, id: str, body: bytes) -> None:
        service = await self._find_check(caller, id)
        await self._change(caller, service, partial(without_check, id=id))

    async def succeed(self, caller: Caller, query: Query, id: str, body: bytes) -> None:
        await self._tell(caller, id, PASSING, query.first("note"))

    async def warn(self, caller: Caller, query: Query, id: str, body: bytes) -> None:
        await self._tell(caller, id, WARNING, query.first("note"))

    async def fail(self, caller: Caller, query: Query, id: str, body: bytes) -> None:
        await self._tell(caller, id, CRITICAL, query.first("note"))

    async def update(self, caller: Caller, query: Query, id: str, body: bytes) -> None:
        fields = Fields(read_json(body), "the update")
        status = fields.text("Status")
        if status not in STATUSES:
            raise bad_request(f"Invalid check status: {status!r:.50}")
        await self._tell(caller, id, status, fields.text("Output"))

    async def _tell(self, caller: Caller, id: str, status: str, output: str) -> None:
        """A check with a TTL was heard from."""
        service = await self._find_check(caller, id)
        check = service.check(id)
        if check is None or check.kind != TTL:
            raise bad_request(f"CheckID {id!r} does not have associated TTL")
        edit = partial(self._with_news, id=id, status=status, output=output[:OUTPUT_MAX])
        await self._change(caller, service, edit, "" if status == CRITICAL else id)

    def _with_news(
        self, before: Service | None, id: str, status: str, output: str
    ) -> Service | None:
        """The service with what a check has found.  Other words for the same status may wait."""
        check = None if before is None else before.check(id)
        if before is None or check is None:
            return before
        if check.status == status and check.output and self._has_changed_lately(before):
            return before
        return before.with_check(attrs.evolve(check, status=status, output=output))

    def _has_changed_lately(self, service: Service) -> bool:
        znode = self._tree.nodes.get(registration_paths.record_path(service.name, service.key))
        return znode is not None and abs(wall_ms() - zn.mtime(znode)) < NOTE_MS

    # --- machines without an agent

    async def register_entity(self, caller: Caller, query: Query, rest: str, body: bytes) -> None:
        asked = Fields(read_json(body), "the registration")
        entity = parse_entity(asked.plain)
        now_ms = wall_ms()

        def edit(before: Service | None) -> Service:
            if before is None:
                return entity.node
            if entity.skips_node:
                return with_checks(before, entity.node)
            return with_checks(entity.node, before, entity.node)

        await self._change(caller, entity.node, edit)
        if entity.service is not None:
            service = attrs.evolve(entity.service, registered_ms=now_ms)
            await self._change(
                caller, service, lambda before: with_checks(service, before, service)
            )

    async def deregister_entity(self, caller: Caller, query: Query, rest: str, body: bytes) -> None:
        """Like Consul, this takes it easy if there is no such thing."""
        fields = Fields(read_json(body), "the registration")
        node = fields.text("Node")
        if not node:
            raise bad_request("Must provide node")
        id, check = fields.text("ServiceID"), fields.text("CheckID")
        for each in self._catalog.find_at(self._tree, node):
            if each.has_agent and not id:  # an agent would register again what is its own
                continue
            if check:
                if each.check(check) is not None:
                    await self._change(caller, each, partial(without_check, id=check))
            elif not id or (each.id == id and each.name):
                await self._change(caller, each, lambda before: None)

    # --- for `CheckRunner`

    def _owner_of(self, service: Service) -> Caller:
        """The user that the registration belongs to.  This server has no rights of its own: else a
        client could have it change znodes that the client itself may not."""
        acl = self._tree.acl_of(registration_paths.record_path(service.name, service.key))
        owners = [each for each in acl if each.scheme == "digest" and each.perms & Perm.WRITE]
        return Caller(tuple((each.scheme, each.id) for each in owners), "", ())

    async def report(self, service: Service, check: str, status: str, output: str) -> None:
        """Store what an HTTP or TCP check has found."""
        edit = partial(self._with_news, id=check, status=status, output=output)
        await self._change(self._owner_of(service), service, edit)

    async def settle(self, service: Service) -> None:
        """Bring the instance's znode in line with the checks."""
        await self._change(self._owner_of(service), service, lambda before: before)

    async def expel(self, service: Service) -> None:
        await self._change(self._owner_of(service), service, lambda before: None)

    # --- what there is

    @property
    def _tree(self) -> Any:
        return self._state().tree

    async def _find_service(self, caller: Caller, id: str) -> Service:
        found = await self._find(self._catalog.find_service, caller, id)
        if found is None:
            raise Refusal(
                404,
                f'Unknown service ID "{id}" at {caller.machines[0]}, which this request comes from.'
                " Ensure that the service ID is passed, not the service name. To deregister a "
                "service of another machine, send its Node and ServiceID to catalog/deregister. "
                "Services that clients of ZooKeeper registered are theirs to change.",
            )
        return found

    async def _find_check(self, caller: Caller, id: str) -> Service:
        found = await self._find(self._catalog.find_check, caller, id)
        if found is None:
            raise Refusal(
                404,
                f'Unknown check ID "{id}" at {caller.machines[0]}, which this request comes from. '
                "Ensure that the check ID is passed, not the check name.",
            )
        return found

    async def _find(
        self, look: Callable[[Any, tuple[str, ...], str], Service | None], caller: Caller, id: str
    ) -> Service | None:
        """What another member has registered a moment ago may not be here yet."""
        found = look(self._tree, caller.machines, id)
        if found is None:
            await self._sync()
            found = look(self._tree, caller.machines, id)
        return found

    async def _find_own(self, caller: Caller, asked: Service) -> Service | None:
        """The registration that this one renews.  One that a release without owners has stored may
        be another machine's, and a program may come from changing addresses: then the service's own
        address decides."""
        found = await self._find(self._catalog.find_service, caller, asked.id)
        if found is None:
            found = self._catalog.find_service(self._tree, (asked.address,), asked.id)
        if found is None or found.owner or found.address in (*caller.machines, asked.address):
            return found
        return None

    async def _admit(self, caller: Caller, id: str, checks: tuple[Check, ...]) -> tuple[Check, ...]:
        """The checks of a service as they are to be stored.  Refuses an id that another service of
        the machine has: that one would lose its check."""
        admitted = []
        for check in checks:
            other = self._catalog.find_check(self._tree, caller.machines, check.id)
            if other is not None and other.owner in caller.machines and other.id != id:
                raise bad_request(
                    f'the check ID "{check.id}" belongs to the service ID "{other.id}": use another'
                    " one"
                )
            is_called = check.kind != TTL
            admitted.append(await self._calls.admit(check, caller) if is_called else check)
        return tuple(admitted)

    # --- writes

    async def _change(
        self,
        caller: Caller,
        service: Service,
        edit: Callable[[Service | None], Service | None],
        heard: str = "",
    ) -> None:
        """Change a registration.  `edit` gets it as it is, and returns it as it is to be, or None
        if it is to go."""
        path = registration_paths.record_path(service.name, service.key)
        async with self._locks.setdefault(path, asyncio.Lock()):
            deadline = monotonic_ms() + PATIENCE_MS
            while True:
                try:
                    plan = await self._plan(caller, service, path, edit, heard)
                    await self._carry_out(plan, caller.identities)
                    return
                except ZkError as why:
                    if why.code not in FASTER:
                        raise refusal_of(why.code) from None
                if monotonic_ms() > deadline:
                    raise refusal_of(ErrorCode.CONNECTION_LOSS)
                await asyncio.sleep(PAUSE_S)
                await self._sync()

    async def _plan(
        self,
        caller: Caller,
        service: Service,
        path: str,
        edit: Callable[[Service | None], Service | None],
        heard: str,
    ) -> Plan:
        """Raises ZkError if a long registration changes while it is encoded in steps."""
        tree = self._tree
        if not may_change(tree, service, caller.identities):
            raise refusal_of(ErrorCode.NO_AUTH)
        znode, before = tree.nodes.get(path), self._catalog.record(tree, path)
        after = edit(before)
        planner = Planner(tree, self._catalog, service, has_user=caller.has_user)
        if after is None:
            return Plan() if before is None else planner.remove(before)
        form = self._catalog.form_of(tree, service.name)
        wanted = await self._step_runner.finish(encode(after, form))
        if self._tree is not tree or tree.nodes.get(path) is not znode:
            raise ZkError(ErrorCode.BAD_VERSION)
        return planner.change(before, wanted, heard)

    async def _carry_out(self, plan: Plan, identities: Identities) -> None:
        if not plan.operations and not plan.session:
            return
        login = Login(identities, timeout_ms=plan.timeout_ms or SESSION_MS)
        if plan.session:
            login = self._resume(plan.session, identities)
        body = MultiRequest([(int(opcode), body) for opcode, body in plan.operations])
        if len(body.encode()) + HEADER_BYTES > self._request_bytes_max:
            raise ZkError(ErrorCode.MARSHALLING_ERROR)  # it would end the connection
        requests: list[Asked] = [
            (OpCode.MULTI, body) if plan.operations else (OpCode.SYNC, SyncRequest("/"))
        ]
        if not plan.timeout_ms:
            requests.append((OpCode.CLOSE_SESSION, None))
        await send_requests(self._driver, login, requests)
        for session in plan.closes:
            with suppress(ZkError):  # it is gone, or ends with its timeout
                login = self._resume(session, identities)
                await send_requests(self._driver, login, [(OpCode.CLOSE_SESSION, None)])
        # The watch tells it, too, but perhaps after the answer to this client.
        for _, operation in plan.operations:
            self._catalog.note(self._tree, operation.path)

    def _resume(self, session: int, identities: Identities) -> Login:
        """Raises ZkError if the session is gone."""
        held = self._state().sessions.get(session)
        if held is None:
            raise ZkError(ErrorCode.SESSION_EXPIRED)
        return Login(identities, session, held.password)


ROUTES: Final = {
    "agent/check/deregister": Registrations.deregister_check,
    "agent/check/fail": Registrations.fail,
    "agent/check/pass": Registrations.succeed,
    "agent/check/register": Registrations.register_check,
    "agent/check/update": Registrations.update,
    "agent/check/warn": Registrations.warn,
    "agent/service/deregister": Registrations.deregister,
    "agent/service/maintenance": Registrations.maintain,
    "agent/service/register": Registrations.register,
    "catalog/deregister": Registrations.deregister_entity,
    "catalog/register": Registrations.register_entity,
}


Action = Callable[[Registrations, Caller, Query, str, bytes], Awaitable[None]]


def find_action(query: Query) -> tuple[Action, str]:
    """The action for a request, and the rest of its path.  Raises Refusal."""
    for route, act in ROUTES.items():
        if query.path == route or query.path.startswith(route + "/"):
            return act, query.path[len(route) + 1 :]
    raise missing(query.path)


# --- edits


def renew(before: Service, asked: Service, *, replaces: bool) -> Service:
    """A service that is registered again.  Its checks keep their status, because many clients
    register again and again; and those that the request does not name stay, unless it `replaces`
    them."""
    renewed = attrs.evolve(
        asked, checks=(), maintenance=before.maintenance, registered_ms=before.registered_ms
    )
    kept = () if replaces else before.checks
    for check in (*kept, *asked.checks):
        known = before.check(check.id)
        if known is not None and known.kind == check.kind:
            check = attrs.evolve(check, status=known.status, output=known.output)
        renewed = renewed.with_check(check)
    return renewed


def with_checks(service: Service, *others: Service | None) -> Service:
    """The service with the checks of the others; the last one counts."""
    owners = [each for each in (service, *others) if each is not None]
    checks = {check.id: check for each in owners for check in each.checks}
    return attrs.evolve(service, checks=tuple(checks.values()))


def without_check(before: Service | None, id: str) -> Service | None:
    return None if before is None else before.without_check(id)


def with_maintenance(before: Service | None, reason: str | None) -> Service | None:
    return None if before is None else attrs.evolve(before, maintenance=reason)
