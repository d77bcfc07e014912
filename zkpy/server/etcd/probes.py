"""Answers monitors as etcd does: `/livez`, `/readyz`, `/health` and `/metrics`.

A member is alive if it answers at all, since a restart does not help a member that lacks a quorum.
It is ready, and healthy, if a read that the leader has confirmed succeeds.
"""

import asyncio
import json
from collections.abc import Awaitable, Callable, Iterable
from functools import partial
from typing import Final
from urllib.parse import parse_qs

from zkpy.admin.prometheus import CONTENT_TYPE
from zkpy.base.web import JSON, Request, Response, say
from zkpy.base.web_pages import FOREIGN_HOST, names_foreign_host
from zkpy.etcd.api import EtcdService
from zkpy.etcd.calls import Call, Procedure
from zkpy.server.clock import monotonic_ms
from zkpy.server.etcd import metrics
from zkpy.wire.etcd import RangeRequest
from zkpy.wire.protobuf_message import Message

LINEARIZABLE: Final = "linearizable_read"
CHECKS: Final = {
    "/livez": ("serializable_read",),
    "/readyz": ("data_corruption", "serializable_read", LINEARIZABLE, "non_learner"),
}
"""etcd's checks.  Only one can fail here: a member with damaged data stops, a read from memory
cannot fail, and an observer serves clients like any member."""
PATHS: Final = {
    **CHECKS,
    **{f"{path}/{check}": (check,) for path, checks in CHECKS.items() for check in checks},
}
NO_LEADER: Final = "etcdserver: no leader"


class _Read(Call):
    """Keeps only the reason why the read has failed."""

    def __init__(self) -> None:
        super().__init__()
        self.failure: asyncio.Future[str] = asyncio.get_running_loop().create_future()

    def send(self, message: Message) -> None:
        raise AssertionError("the read has no response")

    def finish(self, code: int = 0, text: str = "") -> None:
        if not self.failure.done():
            self.failure.set_result(text)

    @property
    def has_room(self) -> bool:
        return True


class ProbeSite:
    """A `zkpy.base.web.Site`, for `etcdMetricsUrls` and as a part of the gateway.  `on_input` is
    called when the core has something to do."""

    connections_max = 64

    def __init__(
        self, api: EtcdService, names: Iterable[str], on_input: Callable[[], object]
    ) -> None:
        self._api = api
        self._names = names
        self._on_input = on_input
        self.render_metrics: Callable[[], Awaitable[str]] = partial(metrics.render_in_reader, api)
        """The main process replaces it by the metrics of the whole server."""

    def body_bytes_max(self, request: Request) -> int:
        return 0

    def answer(self, request: Request) -> Response | Awaitable[Response]:
        if names_foreign_host(request, self._names):
            return say(403, FOREIGN_HOST)
        if request.path not in ("/metrics", "/health", *PATHS):
            return say(404, "404 page not found")
        if request.method not in ("GET", "HEAD"):
            return say(405, "Method Not Allowed", allow="GET, HEAD")
        if request.path == "/metrics":
            return self._show_metrics()
        query = parse_qs(request.target.partition("?")[2], keep_blank_values=True)
        if request.path == "/health":
            return self._show_health(query)
        return self._show_checks(PATHS[request.path], query)

    async def _show_metrics(self) -> Response:
        return Response(200, CONTENT_TYPE, (await self.render_metrics()).encode())

    async def _show_health(self, query: dict[str, list[str]]) -> Response:
        reason = ""
        if self._api.alarms and "NOSPACE" not in query.get("exclude", ()):
            reason = "ALARM NOSPACE"
        elif query.get("serializable") != ["true"] and (failure := await self._try_read()):
            reason = "RAFT NO LEADER" if failure == NO_LEADER else f"RANGE ERROR:{failure}"
        shown = {"health": "false" if reason else "true", "reason": reason}
        return Response(
            503 if reason else 200, JSON, json.dumps(shown, separators=(",", ":")).encode()
        )

    async def _show_checks(self, checks: Iterable[str], query: dict[str, list[str]]) -> Response:
        checks = [check for check in checks if check not in query.get("exclude", ())]
        failure = await self._try_read() if LINEARIZABLE in checks else ""
        lines = [
            f"[-]{check} failed: {failure}"
            if failure and check == LINEARIZABLE
            else f"[+]{check} ok"
            for check in checks
        ]
        if failure:
            return say(503, "\n".join(lines))
        return say(200, "\n".join([*lines, "ok"]) if "verbose" in query else "ok")

    async def _try_read(self) -> str:
        """Why a linearizable read fails; "" if it succeeds.  It needs no user."""
        api = self._api
        if not api.status.leader:
            return NO_LEADER
        api.now, call = monotonic_ms(), _Read()
        api.walk(call, _read(api))
        self._on_input()
        try:
            return await call.failure
        finally:
            api.end(call)


def _read(api: EtcdService) -> Procedure:
    yield api.keys.read(RangeRequest(key=b"\0", count_only=True), api.now)
    return None
