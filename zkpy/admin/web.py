"""Answers requests to the admin server and to the port for metrics.

In: a request as data.  Out: status, headers, and the body in pieces.  No sockets here.

    GET  /commands           the list, in HTML
    GET  /commands/NAME      one command's answer, in JSON
    POST /commands/NAME      commands that change something
    GET  /commands/snapshot  a backup, which `zkpy.server.admin.backups` sends
    GET  /metrics            all figures, for Prometheus

Only a backup needs authentication, so these rules limit what a request can do:

- A command that changes something needs POST, and its four-letter word in
  `4lw.commands.whitelist`.  It is refused to browsers: any web page can make them send it.
- A command that lists paths shows what its client could learn at the client port: everything if
  its four-letter word is allowed there, and otherwise the paths that an anonymous client can find.
- A browser must name a host that can only be this server (`zkpy.base.web_pages`).
"""

import html
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Final

import attrs

from zkpy.admin import prometheus
from zkpy.admin.commands import Command
from zkpy.admin.documents import (
    BY_NAME,
    NOT_SERVING,
    Items,
    Rows,
    document_of,
    encode,
    needs_service,
    refusal,
)
from zkpy.admin.fourletter import is_allowed
from zkpy.admin.tables import is_public
from zkpy.admin.view import ServerView, tables_of
from zkpy.base.web import HTML, JSON, UNREAD, Request, Response, say
from zkpy.base.web_pages import FOREIGN_HOST, is_from_browser, names_foreign_host
from zkpy.config.reach import ZOOKEEPER, why_out_of_reach

METRICS_PATH: Final = "/metrics"
CONSOLE: Final = "/console/"
"""Below it is all that the page at `/` asks for."""
API: Final = f"{CONSOLE}api/"
OVERHEAD_BYTES: Final = 16 * 1024
"""A request of the page, besides the data that it writes."""
WORDS_WITH_PATHS: Final = ("dump", "wchc", "wchp")
CONNECTIONS_MAX: Final = 64
NAME_SHOWN_MAX: Final = 64
BACKUP: Final = ("snapshot", "snap")
UNBUILT: Final = {
    ("restore", "rest"): "zkpy does not have this command: `zkpy restore` restores a backup while "
    "the server is stopped, see docs/guides/operations/backup.md",
    ("set_trace_mask", "stmk"): "zkpy has no trace log, and so no mask to set",
    ("observer_connection_stat_reset", "orst"): "zkpy has no figures of observers' connections",
}
"""Commands that only ZooKeeper has -> what to do instead."""
_UNBUILT: Final = {name: (names[0], why) for names, why in UNBUILT.items() for name in names}


@attrs.define(frozen=True)
class Pages:
    """What one port shows."""

    commands: str | None
    """The path of the commands, `/commands`; None on a port for metrics alone."""
    words: tuple[str, ...] = ()
    """`4lw.commands.whitelist`"""
    names: tuple[str, ...] = ()
    """The host names of this server."""


@attrs.define(eq=False)
class AdminSite:
    """Answers with these pages; commands have no body.

    The console has pages of its own, and `ask_console` answers the requests for them."""

    connections_max = CONNECTIONS_MAX

    _pages: Pages
    _view: Callable[[], ServerView]
    _ask_console: Callable[[Request], Awaitable[Response]] | None = None
    _data_bytes_max: int = 0
    """How much the console may write to a znode."""
    _ask_backup: Callable[[Request], Awaitable[Response]] | None = None

    def body_bytes_max(self, request: Request) -> int:
        """The console's page sends data as base64."""
        if request.path.rpartition("/")[2] in _UNBUILT:
            return UNREAD
        if self._ask_console is None or not request.path.startswith(API):
            return 0
        return self._data_bytes_max * 4 // 3 + OVERHEAD_BYTES

    def answer(self, request: Request) -> Response | Awaitable[Response]:
        if self._ask_console is not None and is_for_console(request.path):
            return self._ask_console(request)
        if self._ask_backup is not None and _is_for_backup(request, self._pages):
            return self._ask_backup(request)
        return respond(request, self._pages, self._view)


def _is_for_backup(request: Request, pages: Pages) -> bool:
    """Other requests for this path get their refusals from `respond`."""
    if (
        pages.commands is None
        or request.method != "GET"
        or names_foreign_host(request, pages.names)
    ):
        return False
    above, _, name = request.path.rpartition("/")
    return above == pages.commands.rstrip("/") and name in BACKUP


def is_for_console(path: str) -> bool:
    return path == "/" or path.startswith(CONSOLE)


def respond(request: Request, pages: Pages, view: Callable[[], ServerView]) -> Response:
    if names_foreign_host(request, pages.names):
        return say(403, FOREIGN_HOST)
    if request.method not in ("GET", "HEAD", "POST"):
        return say(405, "use GET, HEAD or POST", allow="GET, HEAD, POST")
    path = request.path
    if path == METRICS_PATH:
        return _read_only(request) or Response(
            200, prometheus.CONTENT_TYPE, prometheus.render(view()).encode()
        )
    if pages.commands is not None:
        if path.rstrip("/") == pages.commands.rstrip("/"):
            return _read_only(request) or _list(pages.commands.rstrip("/"))
        prefix = pages.commands.rstrip("/") + "/"
        if path.startswith(prefix):
            return _command(request, path.removeprefix(prefix), pages, view)
    return say(404, "no such page; /commands lists the commands")


def _read_only(request: Request) -> Response | None:
    if request.method == "POST":
        return say(405, "use GET or HEAD", allow="GET, HEAD")
    return None


def _list(path: str) -> Response:
    """Links, laid out as ZooKeeper's; commands that need POST are names only."""
    commands = {command.name: command for command in BY_NAME.values()}
    lines = [_link(f"{path}/{name}", commands[name]) for name in sorted(commands)]
    return Response(200, HTML, "".join(lines).encode())


def _link(path: str, command: Command) -> str:
    if command.changes:
        return f"{command.name} (POST)\n<br/>\n"
    return f'<a href="{html.escape(path)}">{command.name}</a>\n<br/>\n'


def _command(request: Request, name: str, pages: Pages, view: Callable[[], ServerView]) -> Response:
    if name in BACKUP:
        return _refuse(405, BACKUP[0], "use GET", "GET")
    if name in _UNBUILT:
        full, why = _UNBUILT[name]
        return _refuse(501, full, why)
    command = BY_NAME.get(name)
    if command is None:
        shown = name if len(name) <= NAME_SHOWN_MAX else f"{name[:NAME_SHOWN_MAX]}..."
        return _refuse(404, shown, f"Unknown command: {shown}")
    if command.changes:
        return _change(request, command, pages, view)
    if request.method == "POST":
        return _refuse(405, command.name, "use GET or HEAD", "GET, HEAD")
    if command.word in WORDS_WITH_PATHS:
        return _list_paths(request, command, pages, view())
    return _run(command, view())


def _list_paths(request: Request, command: Command, pages: Pages, view: ServerView) -> Response:
    access = view.config.access
    why = why_out_of_reach(view.config, ZOOKEEPER, on_loopback=request.on_loopback)
    if why:
        return _refuse(403, command.name, why)
    if is_allowed(command.word, pages.words, read_only_mode=False):
        return _run(command, view)
    if access.required_schemes:
        why = (
            "this command lists paths, and clients of this server must log in: add "
            f"{command.word} to 4lw.commands.whitelist to show the paths to everyone"
        )
        return _refuse(403, command.name, why)
    if not access.skip_acl:
        view = attrs.evolve(view, shows_path=partial(is_public, tables_of(view)))
    return _run(command, view)


def _change(
    request: Request, command: Command, pages: Pages, view: Callable[[], ServerView]
) -> Response:
    if request.method != "POST":
        return _refuse(405, command.name, "this command changes something: use POST", "POST")
    refused = _check_change(request, command, pages)
    return attrs.evolve(refused or _run(command, view()), change=command.name)


def _check_change(request: Request, command: Command, pages: Pages) -> Response | None:
    if is_from_browser(request):
        return _refuse(
            403, command.name, "this command changes something, and is refused to browsers"
        )
    if not is_allowed(command.word, pages.words, read_only_mode=False):
        why = f"this command changes something: add {command.word} to 4lw.commands.whitelist"
        return _refuse(403, command.name, why)
    return None


def _run(command: Command, view: ServerView) -> Response:
    if needs_service(command) and not view.mode:
        why_idle = view.status.why_idle
        return _refuse(503, command.name, NOT_SERVING + (f": {why_idle}" if why_idle else ""))
    return _show(document_of(command, view))


def _refuse(status: int, name: str, why: str, allow: str = "") -> Response:
    return Response(status, JSON, b"".join(encode(refusal(name, why))), allow)


def _show(document: dict[str, object]) -> Response:
    pieces = encode(document)
    is_long = any(isinstance(value, Rows | Items) for value in document.values())
    return Response(200, JSON, pieces if is_long else b"".join(pieces))
