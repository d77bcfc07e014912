"""Consul's port (`consulPort`): takes each request to the handler of its route.

On the way, a request passes the rules against foreign web pages and the check of its token, and may
be passed on to another data centre.  `zkpy.consul.routes` lists the routes.
"""

import asyncio
from collections.abc import Awaitable, Callable, Mapping
from functools import cached_property, partial
from typing import TYPE_CHECKING, Final

import zkpy
from zkpy.base.membership import ServerSpec
from zkpy.base.steps import finish
from zkpy.base.traffic import NOT_TIMED, MethodCounts
from zkpy.base.web import UNREAD, Request, Response, say
from zkpy.base.web_pages import FOREIGN_HOST, is_from_browser, names_foreign_host
from zkpy.config import LOOPBACK, Config, reach
from zkpy.config.member_lines import is_wildcard
from zkpy.consul import answers, ensemble
from zkpy.consul.catalog import queries
from zkpy.consul.catalog.definitions import STATUSES, Fields, read_json
from zkpy.consul.catalog.model import Catalog
from zkpy.consul.catalog.view import View
from zkpy.consul.ensemble import Server, Servers
from zkpy.consul.errors import Refusal
from zkpy.consul.query import Query, check_scope, parse_query
from zkpy.consul.routes import ROUTES, Route, find_route
from zkpy.consul.tokens import Tokens
from zkpy.replica.core import Replica
from zkpy.replica.membership import configuration_of
from zkpy.server.clock import monotonic_ns, wall_ms
from zkpy.server.consul.audit import ConsulAudit, is_registration
from zkpy.server.consul.blocking_queries import JITTER
from zkpy.server.consul.callers import Call, Machines
from zkpy.server.consul.catalog_reads import CatalogReads
from zkpy.server.consul.catalog_watch import CatalogWatch
from zkpy.server.consul.check_runner import CheckRunner
from zkpy.server.consul.checks import Calls
from zkpy.server.consul.datacenters import PASSED_ON, Datacenters
from zkpy.server.consul.key_store import KeyStore
from zkpy.server.consul.keys import Keys
from zkpy.server.consul.long_answers import LongAnswers
from zkpy.server.consul.records import Records
from zkpy.server.consul.registrations import Registrations
from zkpy.server.consul.sessions import Sessions
from zkpy.server.consul.signing_key import SigningKey
from zkpy.server.descriptors import find_limit, share_for_port
from zkpy.server.driver import Driver
from zkpy.server.lazy_imports import load
from zkpy.server.step_runner import StepRunner

if TYPE_CHECKING:
    from zkpy.server.admin.backups import Backups
    from zkpy.server.consul.dns import Resolver

BODY_BYTES_MAX: Final = 512 * 1024
"""The longest body of a request, as in Consul."""
JSON_PARTS: Final = 4
KEPT_PARTS: Final = 8
PASSED_PARTS: Final = 4
"""The clients' memory, divided by these, is for the JSON of instances, for whole answers, and for
the answers that are arriving from other data centres."""
FOR_PROGRAMS: Final = "requests that change something are refused to browsers"
NO_RESTORE: Final = (
    "zkpy does not restore into a running server: stop the servers, and run `zkpy restore`, see "
    "docs/guides/operations/backup.md"
)
HOME: Final = "Consul's clients find services here: /v1/catalog/services; Prometheus: /targets"
NO_ROUTE: Final = "unknown"
"""In metrics, the route of a request that has none."""
CLIENT_LEFT: Final = 499
"""In metrics, the status of a request whose client has not waited for the answer, as in nginx."""

Handler = Callable[[Call], Response | Awaitable[Response]]
"""Raises Refusal, and so may what it returns."""


class CatalogSite:
    """Answers the requests to Consul's port."""

    def __init__(
        self, config: Config, driver: Driver, replica: Replica, step_runner: StepRunner
    ) -> None:
        settings = config.catalog
        assert settings.address is not None
        memory, has_tls = driver.memory, config.web_tls is not None
        self.connections_max = memory.fit_connections(share_for_port(find_limit()), has_tls=has_tls)
        self._config = config
        self._names = config.own_names
        self._driver = driver
        self._replica = replica
        self._traffic = driver.metrics.consul
        self._audit = driver.audit and ConsulAudit(driver.audit)
        self._step_runner = step_runner
        self._ensemble: tuple[object, Servers] | None = None
        """What the description of the ensemble depends on, and that description."""
        self._tokens = Tokens(replica.options.authenticator, settings.tokens)
        self._machines = Machines(self._describe)
        self._datacenters = Datacenters(settings.datacenters, memory.client_bytes // PASSED_PARTS)
        catalog = Catalog(settings.path, settings.datacenter, memory.client_bytes // JSON_PARTS)
        self._watch = watch = CatalogWatch(driver, replica, step_runner, catalog)
        long_answers = LongAnswers(step_runner, memory)
        kept_bytes = memory.client_bytes // KEPT_PARTS
        self._reads = CatalogReads(
            replica, watch, step_runner, long_answers, self._describe, kept_bytes
        )
        self._store = KeyStore(driver, replica, step_runner, is_standalone=not config.is_ensemble)
        sessions = Sessions(self._store, watch, step_runner, long_answers, self._describe)
        key = SigningKey(watch, is_secret=not config.access.skip_acl)
        watch.before_loaded.append(key.make)
        watch.on_loaded.append(self._machines.look_up_own_address)
        calls = Calls(settings.networks, key.find)
        records = Records(driver, replica, watch, config.limits.frame_bytes_max)
        self._check_runner = CheckRunner(watch, step_runner, records, calls, sessions.keep)
        parts = {
            "keys": Keys(self._store, long_answers),
            "sessions": sessions,
            "registrations": Registrations(watch, records, calls, sessions),
            "port": self,
        }
        self._handlers = {route: self._find_handler(route, parts) for route in ROUTES}

    def _find_handler(self, route: Route, parts: Mapping[str, object]) -> Handler:
        part, _, name = route.name.partition(".")
        if part == "catalog":
            return partial(self._reads.answer, getattr(queries, name))
        if part == "ensemble":
            return partial(self._tell, getattr(ensemble, name))
        handler: Handler = getattr(parts[part], name)
        return handler

    def close(self) -> None:
        """The server stops."""
        self._check_runner.stop()
        self._machines.close()
        self._store.close()
        self._watch.close()

    def count_checks(self) -> dict[str, int]:
        """The number of health checks in each status."""
        counts = self._watch.catalog.statuses
        return {status: counts[status] for status in STATUSES} if self._watch.was_loaded else {}

    # --- requests

    def body_bytes_max(self, request: Request) -> int:
        if (request.method, request.path) == ("PUT", "/v1/snapshot"):
            return UNREAD
        return BODY_BYTES_MAX if request.method in ("PUT", "POST", "DELETE") else 0

    def answer(self, request: Request) -> Response | Awaitable[Response]:
        if names_foreign_host(request, self._names):
            return say(403, FOREIGN_HOST)
        begun_ns, counts = monotonic_ns(), None
        try:
            path, _, parameters = request.target.partition("?")
            route, rest = find_route(request.method, path)
            counts = self._traffic.begin(route.name)
            query = parse_query(parameters)
            answer = self._answer(request, route, rest, query)
        except Refusal as refusal:
            (counts or self._traffic.begin(NO_ROUTE)).end(refusal.status, NOT_TIMED)
            return answers.refuse(refusal)
        if not isinstance(answer, Response):
            return _finish(answer, counts, None if query.is_blocking else begun_ns)
        counts.end(int(answer.status), (monotonic_ns() - begun_ns) // 1000)
        return answer

    def _answer(
        self, request: Request, route: Route, rest: str, query: Query
    ) -> Response | Awaitable[Response]:
        if not route.is_read and is_from_browser(request):
            raise Refusal(403, FOR_PROGRAMS)
        for header in ("x-consul-namespace", "x-consul-partition"):
            if header in request.headers:
                check_scope(f"the header {header}", request.headers[header])
        identities = self._tokens.identify(request, query)
        far = self._find_far(request, query, route)
        if far:
            wait_ms = query.wait_ms + query.wait_ms // JITTER if query.index else 0
            return self._datacenters.pass_on(far, request, wait_ms)
        call = Call(request, query, route, rest, identities, self._machines)
        answer = self._handlers[route](call)
        if self._audit is not None and is_registration(route):
            return self._audit.register(call, answer)
        return answer

    @cached_property
    def _backups(self) -> "Backups":
        from zkpy.server.admin.backups import Backups

        (port,) = reach.entrances_of(self._config, reach.CONSUL)
        return Backups(self._config, self._driver, self._replica, port)

    async def send_backup(self, call: Call) -> Response:
        await load("zkpy.server.admin.backups")
        is_stale = call.query.is_stale
        return await self._backups.answer_consul(call.request, call.identities, is_stale=is_stale)

    def refuse_restore(self, call: Call) -> Response:
        return say(501, NO_RESTORE)

    def greet(self, call: Call) -> Response:
        return say(200, HOME)

    def _tell(self, handler: Callable[[Query, Servers, str], object], call: Call) -> Response:
        """Answer a request about the ensemble."""
        machine = call.machines[0] if call.machines else ""
        body = answers.encode(handler(call.query, self._describe(), machine))
        return finish(answers.show(call.query, [body])).response

    def _describe(self) -> Servers:
        zab = self._replica.zab
        known = zab.configured.version, zab.leader
        if self._ensemble is None or self._ensemble[0] != known:
            static = self._replica.options.membership.static
            members = configuration_of(zab.configured, static).servers
            described = describe_ensemble(members, zab.me, zab.leader, self._config)
            self._ensemble = known, described
        return self._ensemble[1]

    # --- other data centres, and DNS

    def _find_far(self, request: Request, query: Query, route: Route) -> str:
        """The data centre that a request is for, if it is another one."""
        name = query.first("dc")
        if not name and not route.is_read and route.path.startswith("/v1/catalog/"):
            name = Fields(read_json(request.body), "the registration").text("Datacenter")
        is_far = name and name != self._watch.catalog.datacenter and not route.is_local
        return name if is_far else ""

    @cached_property
    def resolver(self) -> "Resolver":
        """Answers DNS questions.  Raises ImportError without dnspython."""
        from zkpy.consul.catalog.dns import Zone
        from zkpy.server.consul.dns import Resolver

        zone = Zone(self.look, lambda: wall_ms() / 1000)
        return Resolver(zone.respond, self._step_runner, self._datacenters)

    async def resolve(self, call: Call) -> Response:
        """Answer a DNS question from the member of another data centre."""
        try:
            await load("zkpy.server.consul.dns")
            resolver = self.resolver
        except ImportError:
            return say(501, "DNS questions need the package dnspython on this server")
        may_pass_on = PASSED_ON not in call.request.headers
        over_udp = "udp" in call.query.parameters
        answer = await resolver.answer(call.request.body, over_udp, may_pass_on)
        if answer is None:
            return say(400, "this is no DNS question")
        return Response(200, "application/dns-message", answer)

    def look(self) -> View | None:
        """What an anonymous client may see.  None if the server requires a login, and until it has
        read the services for the first time."""
        identities = self._tokens.anonymous
        if identities is None or not self._watch.was_loaded:
            return None
        return self._reads.view(identities)


async def _finish(
    answer: Awaitable[Response], counts: MethodCounts, begun_ns: int | None
) -> Response:
    """Wait for the answer, and count it.  A blocking query is not timed, and has no `begun_ns`."""
    status = 500
    try:
        response = await answer
        status = response.status
        return response
    except Refusal as refusal:
        status = refusal.status
        return answers.refuse(refusal)
    except asyncio.CancelledError:
        status = CLIENT_LEFT
        raise
    finally:
        took_us = NOT_TIMED if begun_ns is None else (monotonic_ns() - begun_ns) // 1000
        counts.end(int(status), took_us)


def describe_ensemble(
    members: Mapping[int, ServerSpec], me: int, leader: int | None, config: Config
) -> Servers:
    """`members` is empty for a server alone."""
    client = config.client or config.secure
    assert client is not None, "clients have a port"
    servers = {
        sid: Server(f"zkpy-{sid}", spec.addresses[0].host, (spec.client or client).port)
        for sid, spec in members.items()
    }
    if me not in servers:
        host = LOOPBACK if is_wildcard(client.host) else client.host
        servers = {me: Server("zkpy", host, client.port), **servers}
    shown = "" if leader is None or leader not in servers else servers[leader].address
    return Servers(
        zkpy.__version__,
        servers[me],
        tuple(servers.values()),
        shown,
        config.catalog.datacenter,
        tuple(sorted(config.catalog.datacenters)),
    )
