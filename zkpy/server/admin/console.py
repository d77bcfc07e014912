"""Serves the web console: the page, its requests, and a stream of news for each open page.

While no page is open, nothing here runs, and before the first one nothing is imported.  All pages
share one overview every two seconds, and one client for each user
(`zkpy.server.in_process_client`).

A request that shows znodes leaves one-shot watches behind for its page.  When one fires, the stream
names the path, and the page reads again: a znode that changes a thousand times a second costs a
few requests.  The stream also says when any key of etcd or Consul has changed.

A protocol's data are shown only to a client that could connect to the protocol's own port
(`zkpy.config.reach`).  The protocol itself then decides what the user may do.

Requests are POSTs with a JSON object, below `/console/api/`; `zkpy.console.csrf` says which ones
are answered.  `login` is [user, password], and `page` the page's token from its stream.
"""

import asyncio
import json
import logging
import secrets
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Mapping
from contextlib import ExitStack, contextmanager
from functools import partial
from importlib import resources
from typing import Any, Final

import attrs

from zkpy.admin.history import COLUMNS, History
from zkpy.admin.members import member_specs
from zkpy.admin.view import ServerView, tables_of
from zkpy.admin.web import API, CONSOLE
from zkpy.base.errors import ZkError
from zkpy.base.web import JSON, Request, Response, Site, say
from zkpy.config import reach
from zkpy.console import acl, configurations, subtree, tree
from zkpy.console.consul import ConsulApi
from zkpy.console.csrf import OTHER_HOST, find_refusal, is_known_host
from zkpy.console.etcd import EtcdKeys
from zkpy.console.key_requests import ON_CONSUL, ON_ETCD, Asked
from zkpy.console.overview import describe
from zkpy.console.sessions import list_sessions
from zkpy.console.tree import Reader, Refused, check_as_of, check_path, refusal_of
from zkpy.replica.zookeeper.identities import digest_id
from zkpy.server.admin.console_sessions import end_session
from zkpy.server.admin.inner_requests import send_inside
from zkpy.server.admin.member_poll import MemberPoll
from zkpy.server.driver import Driver
from zkpy.server.in_process_client import InProcessClient, Pool
from zkpy.server.step_runner import StepRunner
from zkpy.state.keys.keyspaces import CONSUL, ETCD
from zkpy.wire.codes import ErrorCode, EventType, KeeperState, OpCode
from zkpy.wire.records import ExistsRequest, SetWatches

log = logging.getLogger("zkpy.server")

FILES: Final = {
    each.name: each.read_bytes()
    for each in (resources.files("zkpy.console") / "page").iterdir()
    if each.is_file()
}
"""The files of the console's page.  The thread that imports this module reads them."""
PAGES_MAX: Final = 16
MEASURE_S: Final = 2.0
KEYS_S: Final = 0.25
"""How often the revisions of etcd's and Consul's keys are looked at."""
WATCHED_USES_MAX: Final = 50
"""Locks, services ... on one page that it watches."""
GATHER_S: Final = 0.1
"""Changes that come so close to each other reach a page together."""
TYPES: Final = {
    "html": "text/html; charset=utf-8",
    "js": "text/javascript; charset=utf-8",
    "css": "text/css; charset=utf-8",
    "svg": "image/svg+xml",
    "txt": "text/plain; charset=utf-8",
}
SAFETY: Final = (
    (
        "Content-Security-Policy",
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; "
        "connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'",
    ),
    ("Referrer-Policy", "no-referrer"),
    ("Cross-Origin-Opener-Policy", "same-origin"),
    ("Cross-Origin-Resource-Policy", "same-origin"),
)

CHANGES: Final = (
    "set",
    "rollback",
    "create",
    "delete",
    "delete-all",
    "set-acl",
    "end",
    "deregister",
)
"""Requests that the log names."""
PROTOCOLS: Final = {"": reach.ZOOKEEPER, "etcd": reach.ETCD, "consul": reach.CONSUL}
"""The first part of a request's name -> its protocol."""
SPACES: Final = {"etcd": ETCD, "consul": CONSUL}
NO_SUCH_REQUEST: Final = "This server's console has no such request: load the page again."

Question = Mapping[str, Any]


@attrs.define(eq=False)
class Page:
    """One open page."""

    token: str = attrs.field(factory=lambda: secrets.token_urlsafe(16))
    clients: ExitStack = attrs.field(factory=ExitStack)
    """Keeps the clients open that have watches for it."""
    users: set[str | None] = attrs.field(factory=set)
    wakes: asyncio.Event = attrs.field(factory=asyncio.Event)
    overview: bytes = b""
    """Not sent yet."""
    changed: dict[str, None] = attrs.field(factory=dict)
    """Paths not told yet."""
    all_changed: bool = False
    stores: dict[str, None] = attrs.field(factory=dict)
    """The protocols whose keys have changed since the page was told."""


class Console:
    """Answers the requests of all pages."""

    def __init__(
        self,
        driver: Driver,
        view: Callable[[], ServerView],
        host: str,
        step_runner: StepRunner,
        history: History,
        find_site: Callable[[str], Site],
    ) -> None:
        """`host` is the name or address that the port listens on.  `find_site` returns what answers
        HTTP requests at the port of a protocol."""
        self._driver = driver
        self._view = view
        self._config = view().config
        self._find_site = find_site
        self._tables = tables_of(view())
        self._host = host
        self._step_runner = step_runner
        bytes_max = self._config.limits.frame_bytes_max
        self._pool = Pool(driver, "console", request_bytes_max=bytes_max)
        self._pages: dict[str, Page] = {}
        self._watchers: dict[tuple[str | None, str], dict[tuple[Page, str], None]] = {}
        """User and path -> pages that are told of the next change, each with the path that it
        shows, such as that of a service for its instances."""
        self._history = history
        self._member_poll = MemberPoll()
        self._overview = b""
        """The last one, encoded."""
        self._tasks: list[asyncio.Task[None]] = []
        """They run while a page is open."""

    def close(self) -> None:
        for page in list(self._pages.values()):
            self._leave(page)
        self._pool.close()

    def answer(self, request: Request) -> Response | Awaitable[Response]:
        if not request.path.startswith(API):
            return self._show_file(request)
        if request.method != "POST":
            return _refuse(405, "use POST", allow="POST")
        refused = find_refusal(request, self._host, self._find_hosts)
        return _refuse(*refused) if refused is not None else self._answer(request)

    def _find_hosts(self) -> set[str]:
        """The names of all members, which their operators open."""
        view = self._view()
        specs = member_specs(view).values()
        return {*view.config.own_names, *[each.host for spec in specs for each in spec.addresses]}

    def _show_file(self, request: Request) -> Response:
        if not is_known_host(request.headers.get("host", ""), self._host, self._find_hosts):
            return say(403, OTHER_HOST)
        if request.method not in ("GET", "HEAD"):
            return say(405, "use GET or HEAD", allow="GET, HEAD")
        name = "index.html" if request.path == "/" else request.path.removeprefix(CONSOLE)
        if name not in FILES:
            return say(404, "no such page; / is the console")
        kind = TYPES[name.rpartition(".")[2]]
        return Response(200, kind, FILES[name], headers=SAFETY)

    # --- requests -------------------------------------------------------------------------

    async def _answer(self, request: Request) -> Response:
        name = request.path.removeprefix(API)
        change = ""
        try:
            question = _read_question(request.body)
            if name == "stream":
                return self._open_page()
            store, _, verb = name.rpartition("/")
            self._check_reach(store, request)
            if verb in CHANGES:
                target = question.get("id" if verb in ("end", "deregister") else "path")
                change = f"console: {name} {target!r:.200}"
                if (user := _read_user(question)) is not None:
                    change += f" by {user.partition(':')[0]!r:.50}"
            if store:
                response = _encode(await self._ask_protocol(store, verb, question, request))
            else:
                response = _encode(await self._ask_tree(verb, question, request))
        except Refused as why:
            response = _encode(why.document, why.status)
        except ZkError as why:
            refused = refusal_of(why)
            response = _encode(refused.document, refused.status)
        except UnicodeEncodeError:  # JSON can name half a character
            response = _refuse(400, "A text of this request is not valid Unicode.")
        return attrs.evolve(response, change=change)

    def _check_reach(self, store: str, request: Request) -> None:
        if store not in PROTOCOLS:
            raise Refused(404, NO_SUCH_REQUEST)
        why = reach.why_out_of_reach(
            self._config, PROTOCOLS[store], on_loopback=request.on_loopback
        )
        if why:
            raise Refused(403, why)

    async def _ask_protocol(
        self, store: str, verb: str, question: Question, request: Request
    ) -> dict[str, Any]:
        user, rest = _read_user(question), self._step_runner.pace
        port = partial(send_inside, self._find_site(PROTOCOLS[store]), request, rest)
        asked, keys = Asked(question, rest), self._tables.keyspace(SPACES[store])
        if store == "consul" and verb in ON_CONSUL:
            return await ON_CONSUL[verb](ConsulApi(port, keys, user, rest), asked)
        if store == "etcd" and verb in ON_ETCD:
            etcd = EtcdKeys(port, keys, question.get("login"), asked.text("token"), rest)
            return {**await ON_ETCD[verb](etcd, asked), "token": etcd.token}
        raise Refused(404, NO_SUCH_REQUEST)

    async def _ask_tree(self, verb: str, question: Question, request: Request) -> dict[str, Any]:
        if verb not in ON_TREE:
            raise Refused(404, NO_SUCH_REQUEST)
        catalog = self._config.catalog.path if self._config.catalog.address else None
        with self._use(_read_user(question)) as client:
            reader = Reader(
                client, self._tables, self._step_runner.pace, catalog, request.on_loopback
            )
            return await ON_TREE[verb](self, reader, question)

    @contextmanager
    def _use(self, user: str | None) -> Iterator[InProcessClient]:
        """A client of the pool, whose events go to the pages."""
        with self._pool.use(user) as client:
            client.on_event = partial(self.fired, user)
            client.on_state = partial(self.reconnected, user)
            yield client

    async def _show_node(self, reader: Reader, question: Question) -> dict[str, Any]:
        path, zxid = check_path(question.get("path")), reader.tables.zxid
        try:
            found = await reader.read(path)
        except ZkError as why:
            if why.code == ErrorCode.NO_NODE:
                await self._watch(reader, question, SetWatches(zxid, [], [path], []))
            raise
        await self._watch(reader, question, SetWatches(zxid, [path], [], [path]))
        if found["use"] is not None:
            await self._watch_use(reader, question, zxid, found["use"], path)
        if await configurations.is_configuration(reader, path):
            await configurations.add_details(reader, found)
            await self._watch_reports(reader, question, zxid, found["configuration"], path)
        return found

    async def _list_children(self, reader: Reader, question: Question) -> dict[str, Any]:
        path, zxid = check_path(question.get("path")), reader.tables.zxid
        size, after = question.get("size"), question.get("after")
        if type(size) is not int or not size > 0 or not isinstance(after, str | None):
            raise Refused(400, "A page of children has a size above 0, and may begin after a name.")
        size = min(size, tree.ROWS_MAX)
        found = await reader.list(path, size, after, str(question.get("find", "")))
        await self._watch(reader, question, SetWatches(zxid, [], [], [path]))
        return found

    async def _watch_use(
        self, reader: Reader, question: Question, zxid: int, use: dict[str, Any], shown: str
    ) -> None:
        """Watch the znodes in the rows, such as the instances of a service."""
        cells = [cell for row in use["rows"] for cell in row if isinstance(cell, dict)]
        paths = [cell["path"] for cell in cells if "path" in cell]
        await self._watch(reader, question, SetWatches(zxid, paths, [], []), shown)

    async def _watch_reports(
        self, reader: Reader, question: Question, zxid: int, details: dict[str, Any], shown: str
    ) -> None:
        """Watch the listed subscribers of a configuration, and the arrival of others."""
        if details["folder"] in reader.tables.tree.nodes:
            reports = [row["path"] for row in details["subscribers"]]
            watches = SetWatches(zxid, reports, [], [details["folder"]])
            await self._watch(reader, question, watches, shown)

    async def _watch(
        self, reader: Reader, question: Question, watches: SetWatches, shown: str = ""
    ) -> None:
        """Tell the page of the next change after the zxid of these watches.  It hears the path
        `shown`, if that is given, and otherwise the one that changed."""
        page = self._pages.get(str(question.get("page")))
        if page is None:
            return
        user = _read_user(question)
        if user not in page.users:
            page.users.add(user)
            page.clients.enter_context(self._use(user))
        for path in {*watches.data_watches, *watches.exist_watches, *watches.child_watches}:
            self._watchers.setdefault((user, path), {})[page, shown or path] = None
        await reader.client.request(OpCode.SET_WATCHES, watches)

    async def _search(self, reader: Reader, question: Question) -> dict[str, Any]:
        text = question.get("text")
        if not isinstance(text, str) or not text:
            raise Refused(400, "A search needs a text.")
        return await reader.search(text, check_path(question.get("below")))

    async def _find_uses(self, reader: Reader, question: Question) -> dict[str, Any]:
        below, zxid = check_path(question.get("below")), reader.tables.zxid
        found = await reader.find_uses(below, configurations.warn_of_refusals)
        for use in found["uses"][:WATCHED_USES_MAX]:
            path = use["path"]
            await self._watch(reader, question, SetWatches(zxid, [path], [], [path]))
            await self._watch_use(reader, question, zxid, use, path)
            if use["kind"] == "Configuration":
                folder, reports = configurations.list_reports(reader, path)
                if folder in reader.tables.tree.nodes:
                    await self._watch(
                        reader, question, SetWatches(zxid, reports, [], [folder]), path
                    )
        return found

    async def _list_sessions(self, reader: Reader, question: Question) -> dict[str, Any]:
        return await list_sessions(self._view(), reader, *_read_filter(question))

    async def _list_locks(self, reader: Reader, question: Question) -> dict[str, Any]:
        return await reader.list_locks(*_read_filter(question))

    async def _set(self, reader: Reader, question: Question) -> dict[str, Any]:
        path = check_path(question.get("path"))
        if await configurations.is_configuration(reader, path):
            data = await tree.read_data(reader.rest, question.get("data"))
            return await configurations.edit(reader, path, data, _read_edit(question))
        return await tree.set_data(reader, path, question.get("data"), question.get("version"))

    async def _roll_back(self, reader: Reader, question: Question) -> dict[str, Any]:
        path, revision = check_path(question.get("path")), question.get("revision")
        return await configurations.roll_back(reader, path, revision, _read_edit(question))

    async def _create(self, reader: Reader, question: Question) -> dict[str, Any]:
        return await tree.create(reader, check_path(question.get("path")), question.get("data"))

    async def _delete(self, reader: Reader, question: Question) -> dict[str, Any]:
        return await tree.delete(reader, check_path(question.get("path")), question.get("version"))

    async def _count(self, reader: Reader, question: Question) -> dict[str, Any]:
        return await subtree.count(reader, check_path(question.get("path")))

    async def _delete_all(self, reader: Reader, question: Question) -> dict[str, Any]:
        path, as_of = check_path(question.get("path")), check_as_of(question.get("as_of"))
        return await subtree.delete(reader, path, as_of, self._config.limits.frame_bytes_max)

    async def _set_acl(self, reader: Reader, question: Question) -> dict[str, Any]:
        hashed = partial(digest_id, algorithm=self._config.access.digest_hash)
        return await acl.set_acl(reader, question, hashed)

    async def _end_session(self, reader: Reader, question: Question) -> dict[str, Any]:
        await end_session(self._driver, self._config, reader, question.get("id"))
        return {}

    async def _check_login(self, reader: Reader, question: Question) -> dict[str, Any]:
        """ZooKeeper has no list of users: there are those whom ACLs name."""
        await reader.client.request(OpCode.EXISTS, ExistsRequest("/", False))  # for a session
        return {"known": self._tables.has_user(reader.client.session)}

    # --- news -----------------------------------------------------------------------------

    def _open_page(self) -> Response:
        if len(self._pages) >= PAGES_MAX:
            raise Refused(503, f"{PAGES_MAX} pages of this console are open: close one.")
        return Response(200, "text/event-stream", self._tell(Page()))

    async def _tell(self, page: Page) -> AsyncIterator[bytes]:
        self._pages[page.token] = page
        if not self._tasks:
            self._tasks = [*map(asyncio.create_task, (self._measure(), self._watch_keys()))]
        else:
            page.overview = self._overview
            page.wakes.set()
        try:
            samples = [each.tolist() for each in self._history.samples]
            yield _event({"page": page.token, "columns": COLUMNS, "history": samples})
            while True:
                await page.wakes.wait()
                page.wakes.clear()
                overview, page.overview = page.overview, b""
                if overview:
                    yield overview
                if page.all_changed or page.changed:
                    paths = None if page.all_changed else list(page.changed)
                    page.all_changed = False
                    page.changed.clear()
                    yield _event({"changed": paths})
                if page.stores:
                    stores, page.stores = list(page.stores), {}
                    yield _event({"stores": stores})
                await asyncio.sleep(GATHER_S)
        finally:
            self._leave(page)

    def _leave(self, page: Page) -> None:
        self._pages.pop(page.token, None)
        page.clients.close()
        for key, told in list(self._watchers.items()):
            left = {each: None for each in told if each[0] is not page}
            if left:
                self._watchers[key] = left
            else:
                del self._watchers[key]
        if not self._pages:
            while self._tasks:
                self._tasks.pop().cancel()
            self._member_poll = MemberPoll()
            self._overview = b""

    async def _measure(self) -> None:
        while True:
            try:
                await self._member_poll.ask(self._view())
                self._look()
            except Exception:  # a wrong figure must not end the server
                log.exception("cannot make the overview of the console")
            await asyncio.sleep(MEASURE_S)

    async def _watch_keys(self) -> None:
        """Tell the pages that keys have changed.  Which ones, each page reads as its user."""
        seen: dict[str, int] = {}
        while True:
            for store, space in SPACES.items():
                revision = self._tables.keyspace(space).revision
                if seen.setdefault(store, revision) != revision:
                    seen[store] = revision
                    for page in self._pages.values():
                        page.stores[store] = None
                        page.wakes.set()
            await asyncio.sleep(KEYS_S)

    def _look(self) -> None:
        view, said = self._view(), self._member_poll
        sample = self._history.samples[-1].tolist() if self._history.samples else None
        overview = describe(view, said.answers, said.settled, sample)
        self._overview = _event({"overview": overview})
        for page in self._pages.values():
            page.overview = self._overview
            page.wakes.set()

    def fired(self, user: str | None, path: str, event: EventType) -> None:
        for page, shown in self._watchers.pop((user, path), {}):
            page.changed[shown] = None
            page.wakes.set()

    def reconnected(self, user: str | None, state: KeeperState) -> None:
        """Watches have ended with the connection."""
        if state in (KeeperState.SYNC_CONNECTED, KeeperState.CONNECTED_READ_ONLY):
            for key in [key for key in self._watchers if key[0] == user]:
                for page, _ in self._watchers.pop(key):
                    page.all_changed = True
                    page.wakes.set()


ON_TREE: Final[dict[str, Callable[[Console, Reader, Question], Awaitable[dict[str, Any]]]]] = {
    "node": Console._show_node,
    "children": Console._list_children,
    "search": Console._search,
    "uses": Console._find_uses,
    "sessions": Console._list_sessions,
    "locks": Console._list_locks,
    "set": Console._set,
    "rollback": Console._roll_back,
    "create": Console._create,
    "delete": Console._delete,
    "count": Console._count,
    "delete-all": Console._delete_all,
    "set-acl": Console._set_acl,
    "end": Console._end_session,
    "login": Console._check_login,
}
"""The requests about znodes, by name."""


def _read_filter(question: Question) -> tuple[str, int]:
    """The text that the rows of a list must have, and the largest number of rows."""
    find, size = question.get("find", ""), question.get("size", 100)
    if not isinstance(find, str) or type(size) is not int:
        raise Refused(400, "A list has a text and a size.")
    return find, min(size, tree.ROWS_MAX)


def _read_edit(question: Question) -> configurations.Edit:
    note, by = question.get("note", ""), "the console"
    if not isinstance(note, str):
        raise Refused(400, "A note is a text.")
    if (user := _read_user(question)) is not None:
        by = f"{user.partition(':')[0]} in the console"
    version = tree.check_version(question.get("version"))
    return configurations.Edit(version, time.time_ns() // 1_000_000, by, note)


def _read_question(body: bytes) -> Question:
    try:
        question = json.loads(body)
    except (ValueError, RecursionError):
        question = None
    if not isinstance(question, dict):
        raise Refused(400, "A request has a JSON object as its body.")
    return question


def _read_user(question: Question) -> str | None:
    """`user:password`, as the scheme digest has it; None for anonymous readers."""
    login = question.get("login")
    if login is None:
        return None
    if (
        not isinstance(login, list)
        or [type(each) for each in login] != [str, str]
        or not login[0]
        or ":" in login[0]
    ):
        raise Refused(400, "A login is a user without a colon, and a password.")
    return ":".join(login)


def _event(news: dict[str, Any]) -> bytes:
    return b"data: " + json.dumps(news, separators=(",", ":")).encode() + b"\n\n"


def _encode(document: dict[str, Any], status: int = 200) -> Response:
    return Response(status, JSON, json.dumps(document).encode(), headers=SAFETY)


def _refuse(status: int, why: str, allow: str = "") -> Response:
    return Response(status, JSON, json.dumps({"error": why}).encode(), allow)
