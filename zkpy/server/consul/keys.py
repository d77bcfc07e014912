"""Consul's key-value store, sessions and transactions on the catalog's port.

`zkpy.consul.kv` and `sessions` say what requests mean.  Here they go to the core and come back,
and blocking queries wait: for a key, or for all that begin with a prefix.

One member looks after the store (`keep`): it ends sessions whose health checks are critical, and
has the history forgotten that no query needs any more.
"""

import asyncio
import uuid
from collections.abc import Awaitable, Callable, Iterator, Mapping
from http import HTTPStatus
from typing import Any, Final
from weakref import WeakValueDictionary

from zkpy.base.web import JSON, TEXT, Request, Response
from zkpy.consul import kv, sessions
from zkpy.consul.catalog import registration_paths
from zkpy.consul.catalog.definitions import CRITICAL, read_json
from zkpy.consul.catalog.model import Catalog, health_of
from zkpy.consul.catalog.queries import Query, Servers, missing
from zkpy.consul.errors import Refusal, bad_request
from zkpy.consul.steps import Steps, collect, encode, use_up
from zkpy.replica.core import Replica
from zkpy.replica.keys.requests import LeaseTime
from zkpy.server.clock import monotonic_ms
from zkpy.server.consul.callers import Caller
from zkpy.server.driver import Driver
from zkpy.server.http.long_polls import ChangeSignal
from zkpy.server.http.step_runner import StepRunner
from zkpy.state.keys import consul_rules
from zkpy.state.keys.keyspaces import CONSUL
from zkpy.state.keys.refusals import Refusal as KeysRefusal
from zkpy.wire.codes import Perm
from zkpy.wire.consul import ConsulRequest, ConsulResponse, Entry, Operation, Verb
from zkpy.wire.etcd import CompactionRequest

PATIENCE_S: Final = 10.0
"""How long a request may take, which is longer than most elections."""
GUARD_S: Final = 1.0
"""How often health checks of sessions are looked at."""
HISTORY_S: Final = 60.0
HISTORY_BYTES: Final = 16 * 1024 * 1024
"""A history of more than this loses what is older than HISTORY_S."""
CHANGES_MAX: Final = 256
"""So many changes of one pass are compared with what queries wait for, at 10 us each.  After more,
all queries look again."""
UNAVAILABLE: Final = 14
"""The core's code for a request that no leader has answered."""
PATHS: Final = ("kv", "session", "txn")

_Topic = tuple[bytes, bool]
"""A key of the keyspace, and whether it is a prefix."""


def is_for_keys(query: Query) -> bool:
    return query.path.partition("/")[0] in PATHS


class Keys:
    def __init__(
        self,
        driver: Driver,
        replica: Replica,
        step_runner: StepRunner,
        catalog: Catalog,
        describe: Callable[[], Servers],
    ) -> None:
        self._driver = driver
        self._replica = replica
        self._core = replica.keys
        self._step_runner = step_runner
        self._catalog = catalog
        self._describe = describe
        self._waiting: dict[int, asyncio.Future[object]] = {}
        """Number of a request to the core -> its answer."""
        self._signals: WeakValueDictionary[_Topic, ChangeSignal] = WeakValueDictionary()
        self._guarded: dict[str, Mapping[str, str]] | None = None
        """Sessions with the health checks of services that they name; None: to be read anew."""
        self._revision = 0
        """Changes up to this one are told."""
        driver.after_pass.append(self._deliver)

    def close(self) -> None:
        self._driver.after_pass.remove(self._deliver)

    # --- to the core, and back

    def _deliver(self) -> None:
        """After each pass of the core: hand out answers, and wake those who wait for changes."""
        for number, answer in self._core.take_consuls_answers():
            waiting = self._waiting.pop(number, None)
            if waiting is not None and not waiting.done():
                waiting.set_result(answer)
        keys = self._core.keyspace(CONSUL)  # `Replica.state` would finish a long multi at once
        if keys.revision == self._revision:
            return
        notified: dict[ChangeSignal, None] = {}
        first = keys.since(self._revision + 1)
        has_gap = self._revision < keys.compacted  # as after a snapshot from the leader
        if has_gap or len(keys.history) - first > CHANGES_MAX:
            self._guarded = None
            notified = dict.fromkeys(self._signals.values())
        else:
            for change in keys.history[first:]:
                self._note(change.key, notified)
        self._revision = keys.revision
        for signal in notified:
            signal.notify()

    def _note(self, key: bytes, notified: dict[ChangeSignal, None]) -> None:
        if key.startswith(consul_rules.SESSIONS):
            self._guarded = None
        if not self._signals:
            return
        topics = [(key, False), *((key[:length], True) for length in range(1, len(key) + 1))]
        notified |= {
            signal: None for each in topics if (signal := self._signals.get(each)) is not None
        }

    async def _ask(self, number: int) -> Any:
        """The core's answer to the request with this number.  Raises Refusal."""
        self._waiting[number] = answer = asyncio.get_running_loop().create_future()
        self._driver.request_pass()
        try:
            async with asyncio.timeout(PATIENCE_S):
                found = await answer
        except TimeoutError:
            raise Refusal(500, "No cluster leader") from None
        finally:
            if self._waiting.pop(number, None) is not None:
                self._core.forget(number)
        if isinstance(found, KeysRefusal):
            is_leaderless = found.code == UNAVAILABLE
            text = found.message.removeprefix("etcdserver: ")
            raise Refusal(500, f"No cluster leader: {text}" if is_leaderless else text)
        return found

    async def _write(self, *operations: Operation) -> ConsulResponse:
        request = ConsulRequest(operations=operations)
        found = await self._ask(self._core.write(request, monotonic_ms(), CONSUL))
        assert isinstance(found, ConsulResponse)
        return found

    async def _read(self, *operations: Operation, is_stale: bool) -> ConsulResponse:
        """`is_stale`: what this member knows."""
        request = ConsulRequest(operations=operations)
        found = await self._ask(self._core.read(request, monotonic_ms(), CONSUL, is_stale))
        assert isinstance(found, ConsulResponse)
        return found

    async def _readable(self, response: ConsulResponse, access: kv.Access) -> list[Entry]:
        """Take the entries that the client may read.  Each step asks for the tree anew, so that it
        sees no half of a multi."""

        def keep(entry: Entry) -> Entry | None:
            now = kv.Access(self._replica.state.tree, access.identities)
            return entry if now.may_read(entry) else None

        return await self._step_runner.finish(collect(map(keep, _take_entries(response))))

    # --- requests

    async def answer(self, request: Request, query: Query, caller: Caller) -> Response:
        """Raises Refusal."""
        kind, _, rest = query.path.partition("/")
        access = kv.Access(self._replica.state.tree, caller.identities)
        if kind == "kv":
            return await self._answer_kv(request, query, rest, access)
        if kind == "txn" and request.method in ("PUT", "POST"):
            return await self._transact(query, kv.parse_txn(read_json(request.body)), access)
        verb, _, id = rest.partition("/")
        if request.method in ("GET", "HEAD") and verb in ("info", "list", "node"):
            return await self._list_sessions(query, verb, id)
        if request.method in ("PUT", "POST") and verb in ("create", "destroy", "renew"):
            if not access.permits("", Perm.WRITE):
                raise Refusal(403, f"Permission denied: the ACL of {kv.RULES} refuses it")
            if verb == "create":
                return await self._create_session(request.body, caller)
            if not id:
                raise bad_request("Missing session")
            if verb == "renew":
                return await self._renew_session(query, id)
            await self._write(Operation(verb=Verb.DESTROY_SESSION, session=id))
            return await self._show(query, True)
        raise missing(query.path)

    async def _show(self, query: Query, content: object, index: int = 0) -> Response:
        body = await self._step_runner.finish(
            encode(content, is_pretty="pretty" in query.parameters)
        )
        return Response(HTTPStatus.OK, JSON, body, headers=headers_of(index))

    async def _answer_kv(
        self, request: Request, query: Query, key: str, access: kv.Access
    ) -> Response:
        if request.method in ("GET", "HEAD"):
            return await self._read_keys(query, kv.parse_read(query, key), access)
        if request.method == "DELETE":
            operation = kv.parse_delete(query, key)
        else:
            operation = kv.parse_write(query, key, request.body)
        access.check(operation)
        response = await self._write(operation)
        for error in response.errors:
            if error.what.startswith("invalid session"):
                raise Refusal(500, error.what)
        return await self._show(query, not response.errors)

    async def _read_keys(self, query: Query, operation: Operation, access: kv.Access) -> Response:
        access.check(operation)
        is_tree = operation.verb == Verb.GET_TREE
        response = await self._wait(
            query, operation, consul_rules.stored_key(operation.key), is_tree
        )
        entries = await self._readable(response, access)
        if not entries:
            return Response(404, TEXT, b"", headers=headers_of(response.index))
        if "raw" in query.parameters:
            return Response(200, "text/plain", entries[0].value, headers=headers_of(response.index))
        if "keys" in query.parameters:
            prefix, separator = operation.key.decode(), query.first("separator")
            showing: Steps[list[Any]] = kv.show_keys(use_up(entries), prefix, separator)
        else:
            showing = collect(map(kv.show_entry, use_up(entries)))
        return await self._show(query, await self._step_runner.finish(showing), response.index)

    async def _wait(
        self, query: Query, operation: Operation, key: bytes, is_prefix: bool
    ) -> ConsulResponse:
        """The answer to a read, once its index is beyond the one that the client has seen."""

        async def look() -> tuple[int, ConsulResponse]:
            response = await self._read(operation, is_stale=query.is_stale)
            response.index = max(response.index, 1)
            return response.index, response

        signal = self._signals.setdefault((key, is_prefix), ChangeSignal(self._step_runner))
        return await signal.poll(look, query.index, query.wait_ms / 1000)

    async def _transact(self, query: Query, request: ConsulRequest, access: kv.Access) -> Response:
        for each in request.operations:
            access.check(each)
        if all(each.verb in kv.READS for each in request.operations):
            response = await self._read(*request.operations, is_stale=query.is_stale)
        else:
            response = await self._write(*request.operations)
        entries = use_up(await self._readable(response, access))
        body = await self._step_runner.finish(
            kv.encode_txn(entries, response.errors, is_pretty="pretty" in query.parameters)
        )
        status = HTTPStatus.CONFLICT if response.errors else HTTPStatus.OK
        return Response(status, JSON, body, headers=headers_of(0))

    # --- sessions

    async def _create_session(self, body: bytes, caller: Caller) -> Response:
        plain = read_json(body) if body else {}
        node = self._find_node(plain)
        id = str(uuid.uuid4())

        def find_check(check: str) -> str:
            return self._find_check(caller, check)

        operation = sessions.parse_session(plain, id, node, find_check)
        response = await self._write(operation)
        for error in response.errors:
            raise Refusal(500, error.what)
        return Response(200, JSON, b'{"ID":"%b"}' % id.encode())

    def _find_node(self, plain: object) -> str:
        """The node that the session is for; this member's by default."""
        servers = self._describe()
        named = sessions.node_in(plain)
        known = [each.name for each in servers.servers]
        if named in ("", *known) or self._catalog.find_at(self._replica.state.tree, named):
            return named or servers.me.name
        raise Refusal(500, f"Missing node registration: there is no node {named!r:.100}")

    def _find_check(self, caller: Caller, id: str) -> str:
        tree = self._replica.state.tree
        service = self._catalog.find_check(tree, caller.machines, id)
        if service is None:
            raise Refusal(500, f"Missing check '{id}' registration")
        path = registration_paths.record_path(service.name, service.key)
        if self._is_critical(path, id):
            raise Refusal(500, f"Check '{id}' is in critical state")
        return path

    def _is_critical(self, path: str, id: str) -> bool:
        """Whether a check is critical, or gone."""
        tree = self._replica.state.tree
        service = self._catalog.record(tree, path)
        found = () if service is None else health_of(tree, service)
        return not any(each.id == id and each.status != CRITICAL for each in found)

    async def _renew_session(self, query: Query, id: str) -> Response:
        lease = self._core.renew(consul_rules.lease_of(id), monotonic_ms(), CONSUL)
        left = await self._ask(lease)
        assert isinstance(left, LeaseTime)
        operation = Operation(verb=Verb.GET_SESSION, session=id)
        found = await self._read(operation, is_stale=query.is_stale)
        if left.ttl <= 0 or not found.entries:
            raise Refusal(404, f"Session id '{id}' not found")
        return await self._show(query, [sessions.show_session(each) for each in found.entries])

    async def _list_sessions(self, query: Query, verb: str, rest: str) -> Response:
        """Sessions are no secrets: without their ids, nobody could see who holds a lock."""
        if verb != "list" and not rest:
            raise bad_request("Missing session" if verb == "info" else "Missing node name")
        is_one = verb == "info"
        operation = Operation(
            verb=Verb.GET_SESSION if is_one else Verb.LIST_SESSIONS, session=rest if is_one else ""
        )
        key = consul_rules.session_key(rest) if is_one else consul_rules.SESSIONS
        response = await self._wait(query, operation, key, not is_one)
        showing = collect(map(sessions.show_session, _take_entries(response)))
        shown = await self._step_runner.finish(showing)
        if verb == "node":
            shown = [each for each in shown if each["Node"] == rest]
        return await self._show(query, shown, response.index)

    # --- by one member

    async def keep(self) -> None:
        """Look after sessions and history until this is cancelled."""
        loop = asyncio.get_running_loop()
        seen, seen_at = self._revision, loop.time()
        while True:
            await asyncio.sleep(GUARD_S)
            await self._try(self._end_unhealthy())
            if loop.time() > seen_at + HISTORY_S:
                if self._core.keyspace(CONSUL).history_bytes > HISTORY_BYTES:
                    request = CompactionRequest(revision=seen)
                    await self._try(self._ask(self._core.write(request, monotonic_ms(), CONSUL)))
                seen, seen_at = self._revision, loop.time()

    async def _try(self, work: Awaitable[object]) -> None:
        """Without a leader, the next round tries again."""
        try:
            await work
        except Refusal:
            return

    async def _end_unhealthy(self) -> None:
        """End the sessions that name a critical check."""
        guarded = self._guarded
        if guarded is None:
            listing = Operation(verb=Verb.LIST_SESSIONS)
            self._guarded = guarded = {}  # before the read, so that a change meanwhile drops it
            try:
                response = await self._read(listing, is_stale=True)
                await self._step_runner.finish(_note_checks(_take_entries(response), guarded))
            except BaseException:
                self._guarded = None
                raise
        failing = (id if self._has_critical(checks) else None for id, checks in guarded.items())
        for id in await self._step_runner.finish(collect(failing)):
            if self._has_critical(guarded[id]):  # it may have passed since then
                await self._try(self._write(Operation(verb=Verb.DESTROY_SESSION, session=id)))

    def _has_critical(self, checks: Mapping[str, str]) -> bool:
        return any(self._is_critical(path, check) for check, path in checks.items())


def _note_checks(entries: Iterator[Entry], guarded: dict[str, Mapping[str, str]]) -> Steps[None]:
    for entry in entries:
        if checks := sessions.places_of(entry):
            guarded[entry.key.decode()] = checks
        yield


def _take_entries(response: ConsulResponse) -> Iterator[Entry]:
    entries, response.entries = list(response.entries), ()
    return map(consul_rules.unpacked, use_up(entries))


def headers_of(index: int) -> tuple[tuple[str, str], ...]:
    known = ("X-Consul-KnownLeader", "true"), ("X-Consul-LastContact", "0")
    return (("X-Consul-Index", str(index)), *known) if index else known
