"""The handlers of requests that register services, checks and nodes, and of heartbeats.

An id belongs to the machine that has registered it (`callers`).  The first machine gets the plain
id as the name of its znodes; those of another machine with the same id have its address before
that.  `records` writes the changes.  All handlers raise Refusal.
"""

import json
from functools import partial
from itertools import islice
from typing import Final

import attrs

from zkpy.base.web import Response
from zkpy.consul.answers import DONE, TRUE
from zkpy.consul.catalog import edits
from zkpy.consul.catalog.changes import may_change
from zkpy.consul.catalog.definitions import (
    CRITICAL,
    OUTPUT_MAX,
    PASSING,
    STATUSES,
    TTL,
    WARNING,
    Check,
    Entity,
    Fields,
    Service,
    parse_check,
    parse_entity,
    parse_service,
    read_json,
    unused_in_check,
    unused_in_service,
)
from zkpy.consul.catalog.edits import keep, remove
from zkpy.consul.catalog.entries import is_expired
from zkpy.consul.catalog.model import Catalog
from zkpy.consul.errors import Refusal, bad_request
from zkpy.consul.query import Query
from zkpy.server.clock import wall_ms
from zkpy.server.consul.callers import Call, Caller
from zkpy.server.consul.catalog_watch import CatalogWatch
from zkpy.server.consul.checks import Calls
from zkpy.server.consul.records import Records
from zkpy.server.consul.sessions import Sessions
from zkpy.server.log_limits import Complaints
from zkpy.state.registration_paths import record_path
from zkpy.state.tree import DataTree

HOLDERS_MARKED: Final = 8
"""A registration marks itself and this many holders of its ids.  Thousands of machines may share an
id, and each one after the first has marked itself."""


class NotOwnError(Exception):
    """Another machine was faster to register an id."""


@attrs.define(eq=False)
class Registrations:
    _watch: CatalogWatch
    _records: Records
    _calls: Calls
    _sessions: Sessions
    _complaints: Complaints = attrs.field(factory=Complaints, init=False)

    @property
    def _tree(self) -> DataTree:
        return self._watch.tree

    @property
    def _catalog(self) -> Catalog:
        return self._watch.catalog

    # --- services of an agent

    async def register(self, call: Call) -> Response:
        await self._watch.until_current()
        caller, who, change = call.caller, call.identities, self._records.change
        plain = read_json(call.request.body)
        asked = parse_service(plain, caller.host)
        replaces = call.query.flag("replace-existing-checks")
        known = await self._find_own(caller, asked)
        checks = await self._admit(caller, asked.id, asked.checks)
        if known is not None and known.name != asked.name:  # it has got another name
            await change(who, known, remove)
            known = None
        asked = attrs.evolve(
            asked,
            checks=checks,
            owner=caller.machines[0],
            registered_ms=wall_ms(),
            node="" if known is None else known.node,
        )
        heard = [check.id for check in asked.checks if self._begins_anew(known, check)]

        def edit(before: Service | None) -> Service:
            if before is None:
                return asked
            if known is None and before.has_agent and not before.is_on(caller.machines):
                raise NotOwnError
            return edits.renew(before, asked, replaces=replaces)

        try:
            await change(who, asked, edit, *heard[:1])
        except NotOwnError:
            asked = attrs.evolve(asked, node=asked.owner)
            await change(who, asked, edit, *heard[:1])
        for id in heard[1:]:
            await change(who, asked, keep, id)
        await self._mark_shared_ids(call, asked)
        return self._warn_of(unused_in_service(plain), caller)

    def _warn_of(self, unused: list[str], caller: Caller) -> Response:
        """The answer to a registration.  Consul refuses unknown fields, but earlier releases have
        accepted them."""
        if not unused:
            return DONE
        names = ", ".join(json.dumps(each[:50]) for each in unused[:10])
        warning = f"these fields of the registration have no effect: {names}"
        self._complaints.add(f"a client at {caller.host}: {warning}")
        return attrs.evolve(DONE, headers=(("X-Zkpy-Warning", warning),))

    async def _find_own(self, caller: Caller, asked: Service) -> Service | None:
        """The registration that this one renews.  One that a release without owners has stored may
        be another machine's, and a program may come from changing addresses: then the service's own
        address decides."""
        found = self._catalog.find_service(self._tree, caller.machines, asked.id)
        if found is None:
            await self._watch.sync()
            found = self._catalog.find_service(self._tree, caller.machines, asked.id)
        found = found or self._catalog.find_service(self._tree, (asked.address,), asked.id)
        if found is None or found.owner or found.address in (*caller.machines, asked.address):
            return found
        return None

    def _begins_anew(self, known: Service | None, check: Check) -> bool:
        """Whether the time of a check with a TTL begins anew when its service is registered: if the
        check is new and not critical, or has not expired."""
        before = None if known is None else known.check(check.id)
        if check.kind != TTL or known is None or before is None or before.kind != TTL:
            return check.kind == TTL and check.status != CRITICAL
        return before.status != CRITICAL and not is_expired(self._tree, known, before)

    async def _mark_shared_ids(self, call: Call, service: Service) -> None:
        """Note it in both registrations if two machines have an id, so that neither one ever counts
        as unique.  Another user's registration stays unmarked, and its ACL protects it."""
        await self._watch.until_noted()
        for id, is_check in ((service.id, False), *((each.id, True) for each in service.checks)):
            found = self._catalog.find_holders(self._tree, id, is_check=is_check)
            holders = [*islice(found, HOLDERS_MARKED)]
            if len(holders) == HOLDERS_MARKED and service.name:
                own = self._catalog.record(self._tree, record_path(service.name, service.key))
                holders += [] if own is None else [own]
            for each in holders if len(holders) > 1 else ():
                if not each.is_id_shared and may_change(self._tree, each, call.identities):
                    await self._records.change(call.identities, each, edits.with_shared_id)

    async def deregister(self, call: Call) -> Response:
        service = await self._find_service(call.caller, call.rest)
        await self._records.change(call.identities, service, remove)
        return DONE

    async def maintain(self, call: Call) -> Response:
        edit = partial(edits.with_maintenance, reason=_reason_in(call.query))
        service = await self._find_service(call.caller, call.rest)
        await self._records.change(call.identities, service, edit)
        return DONE

    async def maintain_node(self, call: Call) -> Response:
        reason, machine = _reason_in(call.query), await self._own_machine(call)

        def edit(before: Service | None) -> Service | None:
            return edits.with_maintenance(before if reason is None else before or machine, reason)

        await self._records.change(call.identities, machine, edit)
        return DONE

    async def _own_machine(self, call: Call) -> Service:
        """The record that the client's machine gets with its first check.  Such a check concerns
        all services there, so the client must be allowed to change them."""
        await self._watch.sync()
        name = call.caller.machines[0]
        for each in self._catalog.find_at(self._tree, name):
            if each.node_name == name and not may_change(self._tree, each, call.identities):
                raise Refusal(403, f"Permission denied: another user has registered at {name}")
        return Service("", "", name, node=name, owner=name)

    # --- checks of an agent

    async def register_check(self, call: Call) -> Response:
        caller, plain = call.caller, read_json(call.request.body)
        id, asked = Fields(plain, "the check").text("ServiceID"), parse_check(plain)
        holder = await (self._find_service(caller, id) if id else self._own_machine(call))
        if not id:  # as in Consul, no check removes a node
            asked = attrs.evolve(asked, deregister_ms=0)
        (check,) = await self._admit(caller, id, (asked,))
        is_begun = check.kind == TTL and check.status != CRITICAL
        known = self._catalog.find_check(self._tree, caller.machines, check.id)
        before = known and known.check(check.id)
        if before and before.kind == check.kind and "Status" not in Fields(plain, "the check"):
            # As in Consul, a check that is registered again keeps its status.
            is_begun = self._begins_anew(known, check)
            check = attrs.evolve(check, status=before.status, output=before.output)

        def edit(before: Service | None) -> Service | None:
            if not id:
                before = attrs.evolve(before or holder, owner=holder.owner)
            return before and edits.with_agents_check(before, check)

        await self._records.change(call.identities, holder, edit, check.id if is_begun else "")
        await self._mark_shared_ids(call, holder.with_check(check))
        return self._warn_of(unused_in_check(plain), caller)

    async def _admit(self, caller: Caller, id: str, checks: tuple[Check, ...]) -> tuple[Check, ...]:
        """The checks of a service as they are to be stored.  Refuses an id that another service of
        the machine has, because that service would lose its check."""
        admitted = []
        for check in checks:
            other = self._catalog.find_check(self._tree, caller.machines, check.id)
            if other is not None and other.owner in caller.machines and other.id != id:
                holder = f'the service ID "{other.id}"' if other.name else "the node"
                raise bad_request(f'the check ID "{check.id}" belongs to {holder}: use another one')
            is_called = check.kind != TTL
            admitted.append(await self._calls.admit(check, caller) if is_called else check)
        return tuple(admitted)

    async def deregister_check(self, call: Call) -> Response:
        holder = await self._find_check(call.caller, call.rest)
        edit = partial(edits.without_check, id=call.rest)
        await self._records.change(call.identities, holder, edit)
        return DONE

    async def succeed(self, call: Call) -> Response:
        return await self._hear(call, PASSING, call.query.first("note"))

    async def warn(self, call: Call) -> Response:
        return await self._hear(call, WARNING, call.query.first("note"))

    async def fail(self, call: Call) -> Response:
        return await self._hear(call, CRITICAL, call.query.first("note"))

    async def update(self, call: Call) -> Response:
        fields = Fields(read_json(call.request.body), "the update")
        status = fields.text("Status")
        if status not in STATUSES:
            raise bad_request(f"Invalid check status: {status!r:.50}")
        return await self._hear(call, status, fields.text("Output"))

    async def _hear(self, call: Call, status: str, output: str) -> Response:
        """Take a heartbeat."""
        id = call.rest
        holder = await self._find_check(call.caller, id)
        check = holder.check(id)
        if check is None or check.kind != TTL:
            raise bad_request(f'CheckID "{id}" does not have associated TTL')
        await self._records.report(call.identities, holder, id, status, output[:OUTPUT_MAX])
        return DONE

    async def _find_service(self, caller: Caller, id: str) -> Service:
        found = await self._find(caller, id, is_check=False)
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
        """Clients register again when they read the start or the end of the refusal, which are the
        texts of new and of old releases of Consul."""
        found = await self._find(caller, id, is_check=True)
        if found is None:
            raise Refusal(
                404,
                f'Unknown check ID "{id}" at {caller.machines[0]}, which this request comes from. '
                "Ensure that the check ID is passed, not the check name. "
                f'CheckID "{id}" does not have associated TTL',
            )
        return found

    async def _find(self, caller: Caller, id: str, *, is_check: bool) -> Service | None:
        """The machine's own service comes first, and may not have reached this member yet."""
        find = self._catalog.find_check if is_check else self._catalog.find_service
        await self._watch.until_current()
        found = find(self._tree, caller.machines, id)
        if found is None:
            await self._watch.sync()
            found = find(self._tree, caller.machines, id)
        return found or self._catalog.find_unique(self._tree, id, is_check=is_check)

    # --- machines without an agent

    async def register_entity(self, call: Call) -> Response:
        fields, who = Fields(read_json(call.request.body), "the registration"), call.identities
        await self._watch.sync()
        entity = parse_entity(fields, self._find_node(call.caller, fields.text("Node")))
        holders = {id: self._find_holder(entity, id) for id in entity.checks}
        if entity.service is not None:
            holders[entity.service.id] = attrs.evolve(entity.service, registered_ms=wall_ms())
        await self._make_room(call, entity)
        for id, holder in ({"": entity.node} | holders).items():
            is_described = holder.name and entity.service is not None and id == entity.service.id
            edit = partial(
                edits.describe,
                asked=holder,
                checks=entity.checks.get(id, []),
                replaces=bool(is_described or not (id or entity.skips_node)),
            )
            await self._records.change(who, holder, edit)
        return TRUE

    def _find_node(self, caller: Caller, name: str) -> Service | None:
        """The record of a node that exists.  The node of an agent has none at first."""
        known = self._catalog.machine(self._tree, name)
        if known is not None:
            return known.record
        for entry in self._catalog.at_node.get(name, {}).values():
            return Service("", "", entry.node.address, node=name, owner=name)
        return Service("", "", name, node=name, owner=name) if name in caller.machines else None

    def _find_holder(self, entity: Entity, id: str) -> Service:
        """The machine or the service that the checks with this ServiceID are for."""
        if not id:
            return entity.node
        if entity.service is not None and entity.service.id == id:
            return entity.service
        node = entity.node.node
        found = self._catalog.find_on_node(self._tree, node, id, is_check=False)
        if found is None:
            raise Refusal(
                500, f'failed inserting check: Missing service registration on node "{node}"'
            )
        return found

    async def _make_room(self, call: Call, entity: Entity) -> None:
        """Ids are unique on a node.  So a service that gets another name takes its checks along,
        and a check that gets another service leaves the old one."""
        node, service, change = entity.node.node, entity.service, self._records.change
        for id, checks in entity.checks.items():
            for check in checks:
                other = self._catalog.find_on_node(self._tree, node, check.id, is_check=True)
                if other is not None and other.id != id:
                    await change(call.identities, other, partial(edits.without_check, id=check.id))
        other = service and self._catalog.find_on_node(self._tree, node, service.id, is_check=False)
        if service is not None and other is not None and other.name != service.name:
            entity.checks[service.id] = [*other.checks, *entity.checks.get(service.id, ())]
            await change(call.identities, other, remove)

    async def deregister_entity(self, call: Call) -> Response:
        """As in Consul, it is no error if there is nothing to remove."""
        fields, who = Fields(read_json(call.request.body), "the registration"), call.identities
        node, id, check = fields.text("Node"), fields.text("ServiceID"), fields.text("CheckID")
        if not node:
            raise bad_request("Must provide node")
        await self._watch.sync()
        there = self._catalog.find_at(self._tree, node)
        edit: edits.Edit
        if id:
            there, edit = _prefer_node(node, [each for each in there if each.id == id]), remove
        elif check:
            there = _prefer_node(node, [each for each in there if each.check(check) is not None])
            edit = partial(edits.without_check, id=check)
        else:
            there, edit = [each for each in there if each.node_name == node], remove
            if not all(may_change(self._tree, each, who) for each in there):
                raise Refusal(403, f"Permission denied: another user has registered at {node}")
            await self._sessions.end_at_node(call, node)
        for each in sorted(there, key=lambda each: not each.name):  # the machine goes last
            await self._records.change(who, each, edit)
        return TRUE


def _prefer_node(node: str, found: list[Service]) -> list[Service]:
    """The services on the node.  If it has none, its name may be the address of a service, after
    which earlier releases have named the node."""
    return [each for each in found if each.node_name == node] or found


def _reason_in(query: Query) -> str | None:
    """The reason for maintenance; None if maintenance is to end."""
    if not query.first("enable"):
        raise bad_request("Missing value for enable")
    return query.first("reason")[:OUTPUT_MAX] if query.flag("enable") else None
