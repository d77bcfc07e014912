"""The catalog's port (`catalogPort`): Consul's API for services, and targets for Prometheus.

`zkpy.consul` says what is answered.  Here are the watch that wakes long polls, the user that a
request acts as, the machine that it comes from, and the rules against foreign web pages.
"""

import asyncio
import base64
import binascii
import logging
import random
from collections.abc import Awaitable, Mapping
from contextlib import suppress
from functools import cached_property, partial
from typing import TYPE_CHECKING, Final
from weakref import WeakValueDictionary

import attrs

import zkpy
from zkpy.base.errors import ZkError
from zkpy.base.hosts import is_loopback
from zkpy.base.membership import ServerSpec
from zkpy.base.web import JSON, Request, Response, say
from zkpy.base.web_pages import FOREIGN_HOST, is_from_browser, names_foreign_host
from zkpy.config import LOOPBACK, Config
from zkpy.config.member_lines import is_wildcard
from zkpy.consul.catalog import check_signatures, queries, registration_paths
from zkpy.consul.catalog.changes import OPEN
from zkpy.consul.catalog.check_counts import CheckCounts
from zkpy.consul.catalog.definitions import Fields, read_json
from zkpy.consul.catalog.model import Catalog
from zkpy.consul.catalog.queries import EVERYTHING, Answer, Query, Route, Server, Servers, View
from zkpy.consul.errors import Refusal
from zkpy.replica.core import Replica
from zkpy.replica.membership import configuration_of
from zkpy.server.clock import wall_ms
from zkpy.server.consul.callers import HERE, Caller, find_address_towards, is_own
from zkpy.server.consul.check_runner import CheckRunner, guarded
from zkpy.server.consul.checks import Calls, make_key
from zkpy.server.consul.datacenters import DNS_PATH, PASSED_ON, Datacenters
from zkpy.server.consul.keys import Keys, headers_of, is_for_keys
from zkpy.server.consul.registrations import Action, Registrations, find_action, refusal_of
from zkpy.server.driver import Driver
from zkpy.server.http.long_polls import ChangeSignal
from zkpy.server.http.step_runner import StepRunner
from zkpy.server.in_process_client import InProcessClient, RequestError
from zkpy.server.lazy_imports import load
from zkpy.server.zookeeper.descriptors import find_limit, share_for_port
from zkpy.state import paths
from zkpy.wire.codes import CreateMode, ErrorCode, EventType, KeeperState, OpCode, WatchMode
from zkpy.wire.forwarding import Identities
from zkpy.wire.records import AddWatchRequest, CreateRequest, SyncRequest

if TYPE_CHECKING:
    from zkpy.server.consul.dns import Resolver

log = logging.getLogger("zkpy.server")

BODY_BYTES_MAX: Final = 512 * 1024
"""The longest body of a request, as in Consul."""
JITTER: Final = 16
"""A long poll waits up to a sixteenth longer, as in Consul, so that not all end at once."""
SESSION_MS: Final = 10_000
"""After this time without its member, another one looks after the services."""
PATIENCE_S: Final = 10.0
"""How long a request waits while the registrations are read after a new connection."""
BEHIND_PROXY: Final = ("forwarded", "via", "x-forwarded-for", "x-real-ip")
"""A proxy adds one of these headers."""
SUPER: Final = (("super", ""),)
FOR_PROGRAMS: Final = "requests that change something are refused to browsers"
ANSWERS_KEPT: Final = 16
SAY_WHEN: Final = ("index", "wait", "stale", "consistent", "token")
"""Parameters that do not change an answer."""
HOME: Final = "Consul's clients find services here: /v1/catalog/services; Prometheus: /targets"
TARGETS: Final = "/targets"


@attrs.frozen
class Asked:
    """A request that reads."""

    query: Query
    identities: Identities
    route: Route
    rest: str = ""
    machines: tuple[str, ...] = ()
    """The names of the client's machine, if the answer depends on it."""


@attrs.define(eq=False)
class Made:
    """An answer, which all requests share that ask the same."""

    lock: asyncio.Lock = attrs.field(factory=asyncio.Lock)
    """Held to make it, which may take many turns of the event loop."""
    zxid: int = -1
    """It shows all changes up to this one."""
    index: int = 0
    response: Response | None = None


class CatalogSite:
    """Answers the requests to the catalog's port."""

    def __init__(
        self, config: Config, driver: Driver, replica: Replica, step_runner: StepRunner
    ) -> None:
        settings = config.catalog
        assert settings.address is not None
        self.connections_max = share_for_port(find_limit())
        self._config = config
        self._names = config.own_names
        self._replica = replica
        self._step_runner = step_runner
        self._catalog = Catalog(settings.path, settings.datacenter)
        self._datacenters = Datacenters(settings.datacenters)
        self._address = ""
        """This machine's address towards the other members."""
        self._signals: WeakValueDictionary[str, ChangeSignal] = WeakValueDictionary()
        """Service -> the requests that wait for its changes; EVERYTHING -> for any change."""
        self._changed: dict[str, None] = {}
        self._check_counts = CheckCounts()
        self._loading: asyncio.Task[None] | None = None
        self._loaded = asyncio.Event()
        self._was_loaded = False
        self._answers: dict[object, Made] = {}
        """What the last requests asked for."""
        self._ensemble: tuple[object, Servers] | None = None
        """The ensemble, and what it depends on."""
        self._client = InProcessClient(driver, "catalog", timeout_ms=SESSION_MS, identities=SUPER)
        self._client.on_state = self._on_state
        self._client.on_event = self._on_event
        self._keys = Keys(driver, replica, step_runner, self._catalog, self._describe)
        calls = Calls(settings.networks, self._find_key)
        self._registrations = Registrations(
            driver,
            lambda: replica.state,
            step_runner,
            self._catalog,
            self._sync,
            calls,
            config.limits.frame_bytes_max,
        )
        self._check_runner = CheckRunner(
            self._client,
            lambda: replica.state.tree,
            step_runner.pace,  # hundreds of checks may expire in one pass
            self._catalog,
            self._registrations,
            calls,
            self._keys.keep,
        )

    def close(self) -> None:
        """The server stops."""
        if self._loading is not None:
            self._loading.cancel()
        self._check_runner.stop()
        self._keys.close()
        self._client.close()

    def body_bytes_max(self, request: Request) -> int:
        return BODY_BYTES_MAX if request.method in ("PUT", "POST") else 0

    # --- changes

    def _on_state(self, state: KeeperState) -> None:
        """Watches end with a connection."""
        self._loaded.clear()
        self._check_runner.stop()
        if state in (KeeperState.SYNC_CONNECTED, KeeperState.CONNECTED_READ_ONLY):
            if self._loading is not None:
                self._loading.cancel()
            self._loading = asyncio.create_task(guarded(self._load))

    async def _load(self) -> None:
        try:
            for top in (self._catalog.base, registration_paths.RECORDS):
                await self._client.request(
                    OpCode.ADD_WATCH, AddWatchRequest(top, WatchMode.PERSISTENT_RECURSIVE)
                )
        except RequestError as why:
            log.info("the catalog cannot watch the services: %s", why)
            return  # the next connection tries again
        await self._step_runner.finish(self._catalog.load(self._replica.state.tree))
        if not self._find_key() and self._client.state is KeeperState.SYNC_CONNECTED:
            await self._make_key()
        self._loaded.set()
        self._was_loaded = True
        self._check_runner.start()
        for signal in list(self._signals.values()):  # changes since the last connection are unknown
            signal.notify()
        self._address = await find_address_towards(each.host for each in self._describe().servers)
        # Read all once: the first question about them would take seconds.
        await self._step_runner.finish(self._check_counts.load(self._view(SUPER)))

    def _find_key(self) -> bytes:
        """The key for signatures; b"" where every client may read it."""
        is_secret = not self._config.access.skip_acl
        return check_signatures.find_key(self._replica.state.tree) if is_secret else b""

    async def _make_key(self) -> None:
        """Another member may be faster.  Without a leader, the next connection tries again."""
        for path, data, acl in (
            (paths.parent(check_signatures.ABOVE), b"", OPEN),
            (check_signatures.ABOVE, b"", list(check_signatures.NOBODY)),
            (check_signatures.PATH, make_key(), list(check_signatures.NOBODY)),
        ):
            with suppress(RequestError):
                request = CreateRequest(path, data, acl, CreateMode.PERSISTENT)
                await self._client.request(OpCode.CREATE, request)

    def _on_event(self, path: str, event: EventType) -> None:
        """Half of a multi does no harm here: its events follow, and answers wait for its end."""
        tree = self._replica.state.tree
        name = self._catalog.note(tree, path)
        self._check_runner.note(tree, path)
        self._check_counts.note(name)
        if not self._changed:
            asyncio.get_running_loop().call_soon(self._ring)
        self._changed |= {name: None, EVERYTHING: None}

    def _ring(self) -> None:
        """Ring once for all changes of a transaction."""
        changed, self._changed = self._changed, {}
        for signal in [self._signals.get(name.lower()) for name in changed]:
            if signal is not None:
                signal.notify()

    async def _sync(self) -> None:
        """Catch up with the leader."""
        try:
            await self._client.request(OpCode.SYNC, SyncRequest("/"))
            async with asyncio.timeout(PATIENCE_S):
                await self._loaded.wait()
        except (RequestError, TimeoutError):
            raise refusal_of(ErrorCode.CONNECTION_LOSS) from None

    # --- requests

    def answer(self, request: Request) -> Response | Awaitable[Response]:
        if names_foreign_host(request, self._names):
            return say(403, FOREIGN_HOST)
        try:
            answer = self._answer(request)
        except Refusal as refusal:
            return say(refusal.status, refusal.text)
        return answer if isinstance(answer, Response) else _unless_refused(answer)

    def _answer(self, request: Request) -> Response | Awaitable[Response]:
        """Raises Refusal, and so does what it returns."""
        if request.method == "POST" and request.path == DNS_PATH:
            return self._resolve(request)
        query = queries.parse_query(request.target)
        is_read, for_keys = request.method in ("GET", "HEAD"), is_for_keys(query)
        is_deletion = request.method == "DELETE" and for_keys
        if not (is_read or is_deletion or request.method in ("PUT", "POST")):
            return say(405, "use GET, HEAD or PUT", allow="GET, HEAD, PUT")
        if request.path == "/" and is_read:
            return say(200, HOME)
        if not is_read and is_from_browser(request):
            raise Refusal(403, FOR_PROGRAMS)
        act = None if is_read or for_keys else find_action(query)
        far = self._find_far(request, query, is_read=is_read)
        if far:
            wait_ms = query.wait_ms + query.wait_ms // JITTER if query.index else 0
            return self._datacenters.pass_on(far, request, wait_ms)
        if act is not None:
            return self._write(request, query, *act)
        if for_keys:
            queries.check_query(query)
            return self._keys.answer(request, query, self._find_caller(request, query))
        return self._read(request, query)

    def _read(self, request: Request, query: Query) -> Awaitable[Response]:
        identities = self._identify(request, query)
        if request.path == TARGETS:
            return self._wait(Asked(query, identities, queries.TARGETS))
        route, rest = queries.find_route(query)
        queries.check_query(query)
        machines = self._machines_of(request) if query.path.startswith("agent/") else ()
        asked = Asked(query, identities, route, rest, machines)
        is_ready = self._client.state is KeeperState.SYNC_CONNECTED and self._was_loaded
        # What Consul's agents answer by themselves.  Many ask for status/leader until there is one.
        is_local = query.path.startswith(("agent/", "status/"))
        if query.is_consistent or not (query.is_stale or is_local or is_ready):
            return self._catch_up_and_answer(asked)
        return self._wait(asked)

    async def _catch_up_and_answer(self, asked: Asked) -> Response:
        """Answer when this member has caught up with the leader; there may be none for a moment."""
        await self._sync()
        return await self._wait(asked)

    async def _wait(self, asked: Asked) -> Response:
        """Answer once the index is beyond the one that the client has seen, or the time is over."""
        query, topic = asked.query, queries.topic_of(asked.route, asked.rest)
        if "matches" in query.first("filter"):
            with suppress(ImportError):  # the filter says what is missing
                await load("re2")
        wait_ms = query.wait_ms + random.randrange(query.wait_ms // JITTER + 1)
        signal = self._signals.setdefault(topic, ChangeSignal(self._step_runner))
        return await signal.poll(partial(self._look_up, asked), query.index, wait_ms / 1000)

    async def _look_up(self, asked: Asked) -> tuple[int, Response]:
        """An answer with all that has happened until now, and its index.  Thousands may ask the
        same."""
        query, zxid = asked.query, self._replica.zxid
        wanted = {key: each for key, each in query.parameters.items() if key not in SAY_WHEN}
        known = (
            *(query.path, tuple(wanted.items()), asked.identities, asked.machines),
            self._describe(),
        )
        made = self._answers.pop(known, None) or Made()
        self._answers[known] = made
        if len(self._answers) > ANSWERS_KEPT:
            del self._answers[next(iter(self._answers))]
        async with made.lock:
            if made.response is None or made.zxid < zxid:
                begun = self._replica.zxid
                view = self._view(asked.identities, asked.machines)
                work = queries.respond(query, view, asked.route, asked.rest)
                answer = await self._step_runner.finish(work)
                made.zxid, made.index, made.response = begun, answer.index, show(answer)
            return made.index, made.response

    async def _write(self, request: Request, query: Query, act: Action, rest: str) -> Response:
        caller = self._find_caller(request, query)
        await act(self._registrations, caller, query, rest, request.body)
        return Response(200, JSON, b"")

    # --- other data centres

    def _find_far(self, request: Request, query: Query, *, is_read: bool) -> str:
        """The data centre that a request is for, if it is another one.  An agent answers for its
        own."""
        name = query.first("dc")
        if not name and not is_read and query.path.startswith("catalog/"):
            name = Fields(read_json(request.body), "the registration").text("Datacenter")
        is_far = name not in ("", self._catalog.datacenter) and not query.path.startswith("agent/")
        return name if is_far else ""

    @cached_property
    def resolver(self) -> "Resolver":
        """Answers DNS questions.  Raises ImportError without dnspython."""
        from zkpy.consul.catalog.dns import Zone
        from zkpy.server.consul.dns import Resolver

        zone = Zone(self.look, lambda: wall_ms() / 1000)
        return Resolver(zone.respond, self._step_runner, self._datacenters)

    async def _resolve(self, request: Request) -> Response:
        """A DNS question from the member of another data centre."""
        try:
            await load("zkpy.server.consul.dns")
            resolver = self.resolver
        except ImportError:
            return say(501, "DNS questions need the package dnspython on this server")
        may_pass_on = PASSED_ON not in request.headers
        answer = await resolver.answer(request.body, request.target.endswith("?udp"), may_pass_on)
        if answer is None:
            return say(400, "this is no DNS question")
        return Response(200, "application/dns-message", answer)

    # --- who asks

    def _find_caller(self, request: Request, query: Query) -> Caller:
        return Caller(
            self._identify(request, query),
            self._describe().me.host if is_loopback(request.host) else request.host,
            self._machines_of(request),
            is_here=is_own(request.host),
            is_direct=not any(name in request.headers for name in BEHIND_PROXY),
        )

    def _machines_of(self, request: Request) -> tuple[str, ...]:
        """The names of the client's machine.  This server's own has several: its address towards
        the other members, that of this member, and the one that it had as a server alone."""
        if not is_own(request.host):
            return (request.host,)
        found = self._address, self._describe().me.host, request.host, *HERE
        return tuple(dict.fromkeys(filter(None, found)))

    def _identify(self, request: Request, query: Query) -> Identities:
        """The identities of the user that the token names."""
        authenticator = self._replica.options.authenticator
        identities: Identities = authenticator.welcome()
        token = token_of(request, query)
        if token:
            try:
                identities += authenticator.authenticate("digest", token.encode(), "")
            except ZkError:
                raise Refusal(403, "ACL not found: this server has no digest users") from None
        if authenticator.must_authenticate(identities):
            raise Refusal(403, "Permission denied: this server asks every client for a user")
        return identities

    # --- what there is

    def count_checks(self) -> dict[str, int]:
        """Status -> how many checks of services have it."""
        return self._check_counts.count(self._view(SUPER)) if self._was_loaded else {}

    def look(self) -> View | None:
        """What an anonymous client may see; None if that is nothing, or until this server has read
        the services for the first time."""
        authenticator = self._replica.options.authenticator
        identities = authenticator.welcome()
        if not self._was_loaded or authenticator.must_authenticate(identities):
            return None
        return self._view(identities)

    def _view(self, identities: Identities, machines: tuple[str, ...] = ()) -> View:
        tree = self._replica.state.tree
        return View(self._catalog, tree, identities, self._describe(), machines)

    def _describe(self) -> Servers:
        zab = self._replica.zab
        known = zab.member.configured.version, zab.leader
        if self._ensemble is None or self._ensemble[0] != known:
            static = self._replica.options.membership.static
            members = configuration_of(zab.member.configured, static).servers
            self._ensemble = (
                known,
                describe_ensemble(members, zab.member.me, zab.leader, self._config),
            )
        return self._ensemble[1]


async def _unless_refused(answer: Awaitable[Response]) -> Response:
    try:
        return await answer
    except Refusal as refusal:
        return say(refusal.status, refusal.text)


def token_of(request: Request, query: Query) -> str:
    """`user:password`, as Consul's clients send their token; "" without one.  Raises Refusal."""
    scheme, _, credentials = request.headers.get("authorization", "").partition(" ")
    token = query.first("token") or request.headers.get("x-consul-token", "")
    if not token and scheme.lower() == "bearer":
        token = credentials.strip()
    if not token and scheme.lower() == "basic":
        try:
            token = base64.b64decode(credentials, validate=True).decode()
        except (binascii.Error, UnicodeDecodeError):
            raise Refusal(403, "ACL not found: the Authorization header is malformed") from None
    if token and ":" not in token:
        raise Refusal(403, "ACL not found: the token must be user:password of a digest user")
    return token


def show(answer: Answer) -> Response:
    return Response(answer.status, JSON, answer.content, headers=headers_of(answer.index))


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
