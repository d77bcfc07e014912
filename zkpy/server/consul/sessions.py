"""The handlers of /v1/session, and the end of sessions whose checks fail or whose node is removed.

`zkpy.consul.sessions` says what the requests mean.
"""

import asyncio
import uuid
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from functools import partial
from typing import Final

import attrs

from zkpy.base.steps import Steps, batched
from zkpy.base.web import JSON, Response
from zkpy.consul import answers, kv, sessions
from zkpy.consul.answers import Answer
from zkpy.consul.catalog.definitions import CRITICAL, read_json
from zkpy.consul.catalog.entries import SERF_HEALTH, health_of, is_expired
from zkpy.consul.ensemble import Servers
from zkpy.consul.errors import Refusal
from zkpy.consul.query import Query
from zkpy.server.consul.callers import Call, Caller
from zkpy.server.consul.catalog_watch import CatalogWatch
from zkpy.server.consul.key_store import KeyStore
from zkpy.server.consul.long_answers import LongAnswers
from zkpy.server.log_limits import Complaints
from zkpy.server.step_runner import StepRunner
from zkpy.state import registration_paths
from zkpy.state.keys import consul_rules
from zkpy.wire.codes import Perm
from zkpy.wire.consul import Entry, Operation, Verb

GUARD_S: Final = 1.0
"""How often the health checks of sessions are looked at."""
HISTORY_S: Final = 60.0
HISTORY_BYTES: Final = 16 * 1024 * 1024
"""A history of more than this loses what is older than HISTORY_S."""
OUTLIVES: Final = (
    "this session has no TTL and no check that can fail, and no agent watches its machine: if the "
    "machine is lost, its locks stay until session/destroy, or catalog/deregister of its node"
)


@attrs.define
class Sessions:
    _store: KeyStore
    _watch: CatalogWatch
    _step_runner: StepRunner
    _long_answers: LongAnswers
    _describe: Callable[[], Servers]
    _complaints: Complaints = attrs.field(factory=Complaints, init=False)

    # --- changes

    async def create(self, call: Call) -> Response:
        plain = read_json(call.request.body) if call.request.body else {}
        caller, id = call.caller, str(uuid.uuid4())
        await self._watch.until_current()
        try:
            operation = self._parse(plain, id, caller)
        except Refusal:  # another member may have registered the node or the check a moment ago
            await self._watch.sync()
            operation = self._parse(plain, id, caller)
        response = await self._store.write([operation], call, _authorizer)
        for error in response.errors:
            raise Refusal(500, error.what)
        headers: tuple[tuple[str, str], ...] = ()
        if not operation.ttl_s and not sessions.places_of(operation):
            self._complaints.add(f"a client at {caller.host} has created a session: {OUTLIVES}")
            headers = (("X-Zkpy-Warning", OUTLIVES),)
        return Response(200, JSON, b'{"ID":"%b"}' % id.encode(), headers=headers)

    def _parse(self, plain: object, id: str, caller: Caller) -> Operation:
        node = sessions.node_in(plain) or caller.machines[0]
        is_own = node in (*caller.machines, *(each.name for each in self._describe().servers))
        catalog = self._watch.catalog
        if not is_own and node not in catalog.machines and node not in catalog.at_node:
            raise Refusal(500, f"Missing node registration: there is no node {node!r:.100}")
        machines = caller.machines if is_own else (node,)
        return sessions.parse_session(plain, id, node, partial(self._find_check, node, machines))

    def _find_check(self, node: str, machines: tuple[str, ...], id: str) -> str:
        """The path of the record with this check; "" for the node's own check that always
        passes."""
        catalog, tree = self._watch.catalog, self._watch.tree
        holder = catalog.find_on_node(tree, node, id, is_check=True)
        holder = holder or catalog.find_check(tree, machines, id)
        if holder is None and id == SERF_HEALTH:
            return ""
        holder = holder or catalog.find_unique(tree, id, is_check=True)
        if holder is None:
            raise Refusal(500, f"Missing check '{id}' registration")
        path = registration_paths.record_path(holder.name, holder.key)
        if self._is_critical(path, id):
            raise Refusal(500, f"Check '{id}' is in critical state")
        return path

    async def destroy(self, call: Call) -> Response:
        await self._store.write([_destruction(call.rest)], call, _authorizer)
        return answers.TRUE

    async def renew(self, call: Call) -> Response:
        is_alive = await self._store.renew(call.rest, call.identities, _authorizer)
        _, rows = self._look_up(call.rest)
        if not is_alive or not rows:
            raise Refusal(404, f"Session id '{call.rest}' not found")
        return (await self._step_runner.finish(_show(call.query, rows, 0))).response

    async def end_at_node(self, call: Call, node: str) -> None:
        """End the sessions of a node that is deregistered."""
        await self._store.catch_up(Query({}))
        ids = await self._step_runner.finish(self._find(lambda e: sessions.node_of(e) == node))
        for some in batched(ids, kv.OPERATIONS_MAX):
            await self._store.write([*map(_destruction, some)], call, _authorizer)

    # --- reads

    def info(self, call: Call) -> Awaitable[Response]:
        key = consul_rules.session_key(call.rest)
        return self._store.block_on_key(call, key, partial(self._look, call.query, call.rest, ""))

    def list_all(self, call: Call) -> Awaitable[Response]:
        return self.list_of_node(attrs.evolve(call, rest=""))

    def list_of_node(self, call: Call) -> Awaitable[Response]:
        look = partial(self._look, call.query, "", call.rest)
        return self._store.block_on_prefix(call, consul_rules.SESSIONS, look)

    async def _look(self, query: Query, id: str, node: str) -> Answer:
        await self._store.catch_up(query)
        return await self._long_answers.make(partial(self._begin_answer, query, id, node))

    def _begin_answer(self, query: Query, id: str, node: str) -> Steps[Answer]:
        index, rows = self._look_up(id)
        return _show(query, rows, index, node)

    def _look_up(self, id: str) -> tuple[int, list[bytes]]:
        """The index and the rows of one session, or of all for an empty id."""
        return consul_rules.look_up(self._store.keyspace, consul_rules.session_key(id), not id)

    def _find(self, is_wanted: Callable[[Entry], bool]) -> Steps[list[str]]:
        found = []
        for entries in batched(map(consul_rules.entry_of, self._look_up("")[1])):
            found += [each.key.decode() for each in entries if is_wanted(each)]
            yield
        return found

    # --- by one member

    async def keep(self) -> None:
        """End the sessions that name a critical check, and have the history forgotten that no query
        needs any more.  Without a leader, the next round tries again."""
        loop, store = asyncio.get_running_loop(), self._store
        seen, seen_at = store.keyspace.revision, loop.time()
        guarded: dict[str, Mapping[str, str]] = {}
        changes = -1
        while True:
            await asyncio.sleep(GUARD_S)
            if changes != store.session_changes:
                changes = store.session_changes
                guarded = await self._step_runner.finish(self._find_guarded())
            for id, checks in guarded.items():
                await self._step_runner.pace()
                if any(self._is_critical(path, check) for check, path in checks.items()):
                    with suppress(Refusal):
                        await store.write([_destruction(id)])
            if loop.time() > seen_at + HISTORY_S:
                if store.keyspace.history_bytes > HISTORY_BYTES:
                    with suppress(Refusal):
                        await store.compact(seen)
                seen, seen_at = store.keyspace.revision, loop.time()

    def _find_guarded(self) -> Steps[dict[str, Mapping[str, str]]]:
        """The sessions that name checks, and the records of these checks."""
        found: dict[str, Mapping[str, str]] = {}
        for entries in batched(map(consul_rules.entry_of, self._look_up("")[1])):
            found |= {e.key.decode(): places for e in entries if (places := sessions.places_of(e))}
            yield
        return found

    def _is_critical(self, path: str, id: str) -> bool:
        """Whether a check is critical, or gone."""
        tree = self._watch.tree
        service = self._watch.catalog.record(tree, path)
        if service is not None and (check := service.check(id)) is not None:
            return check.status == CRITICAL or is_expired(tree, service, check)
        found = () if service is None else health_of(tree, service)
        return not any(each.id == id and each.status != CRITICAL for each in found)


def _authorizer(access: kv.Access) -> None:
    if not access.permits("", Perm.WRITE):
        raise Refusal(403, f"Permission denied: sessions need the right to write {kv.RULES}")


def _destruction(id: str) -> Operation:
    return Operation(verb=Verb.DESTROY_SESSION, session=id)


def _show(query: Query, rows: list[bytes], index: int, node: str = "") -> Steps[Answer]:
    """The sessions in the rows, or only those of a node."""
    shown = (sessions.show_session(consul_rules.entry_of(row)) for row in rows)
    items = (answers.encode(each) if node in ("", each["Node"]) else None for each in shown)
    return (yield from answers.show(query, (yield from answers.join(items)), index))
