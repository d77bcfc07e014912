"""Sends backups over HTTP: `/commands/snapshot` of the admin server, and Consul's `/v1/snapshot`.

A backup has the data of all three protocols.  So it goes only to the superuser, unless the caller
could read all of that data anyway (`backup_rights`).  The very state that is sent decides that.

A backup is made piece by piece while the client reads it, from a copy that shares its memory with
the state.  It includes every write that was acknowledged before the request, unless the caller
accepts a `stale` one, which a member can also give without a quorum.
"""

import asyncio
import logging
from collections.abc import Iterator
from typing import Final
from urllib.parse import parse_qs
from weakref import WeakSet

from zkpy.base.web import Request, Response, say
from zkpy.base.zxid import show
from zkpy.config import Config
from zkpy.config.reach import Entrance
from zkpy.consul.errors import Refusal
from zkpy.consul.tokens import Tokens
from zkpy.offline.backups import archive
from zkpy.replica.core import Replica
from zkpy.server.admin.backup_rights import find_protection, replace_secrets
from zkpy.server.clock import wall_ms
from zkpy.server.driver import Driver
from zkpy.server.in_process_client import SUPER, InProcessClient, RequestError
from zkpy.state.keys.keyspaces import CONSUL
from zkpy.wire.codes import OpCode
from zkpy.wire.forwarding import Identities
from zkpy.wire.records import SyncRequest

log = logging.getLogger("zkpy.server")

AT_ONCE_MAX: Final = 2
"""The backups that one port sends at a time.  Each keeps what is deleted meanwhile in memory."""
SYNC_S: Final = 10.0
NO_QUORUM: Final = (
    "this member has no quorum, so it may lack acknowledged writes: ask another member, or accept "
    "that with ?stale (zkpy backup --stale)"
)


class Backups:
    """Answers the requests for a backup at one port."""

    def __init__(
        self, config: Config, driver: Driver, replica: Replica, port: Entrance | None = None
    ) -> None:
        """Without a `port`, it is that of the admin server."""
        self._port = port
        self._config = config
        self._driver = driver
        self._replica = replica
        self._under_way: WeakSet[Iterator[bytes]] = WeakSet()
        """A connection drops its answer when that is sent, or when its client has left."""

    async def answer_admin(self, request: Request) -> Response:
        """The caller logs in as in ZooKeeper, with `Authorization: digest super:PASSWORD`."""
        query = parse_qs(request.target.partition("?")[2], keep_blank_values=True)
        if not self._config.admin.backups:
            return say(403, "admin.snapshot.enabled is false, so this port gives no backups")
        if query.get("streaming", ["true"]) != ["true"]:
            return say(400, "zkpy takes snapshots for its own disk by itself: use streaming=true")
        try:
            identities = self._log_in(request.headers.get("authorization", ""))
            replaced = await self._prepare(request, identities, is_stale="stale" in query)
        except Refusal as refusal:
            return say(refusal.status, refusal.text)
        state = self._replica.state
        pieces = archive.pack(state, wall_ms(), replaced)
        return self._send(request, pieces, {"last_zxid": str(state.zxid)})

    async def answer_consul(
        self, request: Request, identities: Identities, *, is_stale: bool
    ) -> Response:
        """Raises Refusal."""
        replaced = await self._prepare(request, identities, is_stale=is_stale)
        state, now_ms = self._replica.state, wall_ms()
        index = state.keys.get(CONSUL).revision
        first, second = (archive.pack(state, now_ms, replaced) for _ in range(2))
        headers = {
            "X-Consul-Index": str(index),
            "X-Consul-KnownLeader": str(self._replica.zab.leader is not None).lower(),
            "X-Consul-LastContact": "0",
        }
        return self._send(request, _measure_and_wrap(first, second, index), headers)

    def _log_in(self, authorization: str) -> Identities:
        scheme, _, login = authorization.partition(" ")
        if scheme.lower() != "digest":
            return ()
        text = login.encode("latin-1", "replace").decode(errors="replace")
        return Tokens(self._replica.options.authenticator, {}).log_in(text)

    async def _prepare(
        self, request: Request, identities: Identities, *, is_stale: bool
    ) -> dict[str, bytes]:
        """Raise Refusal unless the present state may be sent at once.  Return the znodes that the
        backup has in place of the real ones."""
        access = self._config.access
        # With skipACL every client is a superuser of the znodes, but not of etcd's keys.
        has_password = ("digest", access.super_digest) in identities
        is_superuser = has_password or (SUPER[0] in identities and not access.skip_acl)
        if not is_stale:
            self._check(request, is_superuser)  # a stranger causes no work for the ensemble
            await self._catch_up()
        self._check(request, is_superuser)
        if not self._replica.state.zxid:
            raise Refusal(503, "this member has no data yet: ask another member")
        return {} if is_superuser else replace_secrets(self._replica.state.tree)

    def _check(self, request: Request, is_superuser: bool) -> None:
        state, config = self._replica.state, self._config
        why = not is_superuser and find_protection(
            config, state, on_loopback=request.on_loopback, via=self._port
        )
        if why:
            advice = "Log in as the user in" if config.access.super_digest else "Define one with"
            raise Refusal(
                403,
                f"only the superuser gets a backup, because {why}. {advice} "
                "DigestAuthenticationProvider.superDigest",
            )
        if len(self._under_way) >= AT_ONCE_MAX:
            raise Refusal(429, f"{AT_ONCE_MAX} backups are being sent already: try again later")

    async def _catch_up(self) -> None:
        """Wait until this member has applied all acknowledged writes."""
        client = InProcessClient(self._driver, "backup", identities=SUPER)
        try:
            async with asyncio.timeout(SYNC_S):
                await client.request(OpCode.SYNC, SyncRequest("/"))
        except (RequestError, TimeoutError):
            raise Refusal(503, NO_QUORUM) from None
        finally:
            client.close()

    def _send(self, request: Request, pieces: Iterator[bytes], headers: dict[str, str]) -> Response:
        log.info("sending a backup at zxid %s to %s", show(self._replica.state.zxid), request.host)
        body = (piece for piece in pieces)  # a generator can be referred to weakly
        self._under_way.add(body)
        all_headers = (*headers.items(), ("Cache-Control", "no-store"))
        return Response(200, "application/octet-stream", body, headers=all_headers)


def _measure_and_wrap(
    first: Iterator[bytes], second: Iterator[bytes], index: int
) -> Iterator[bytes]:
    """A tar archive states the size of a file before its content, so the backup is made twice."""
    size = 0
    for piece in first:
        size += len(piece)
        yield b""  # lets other work run
    yield from archive.pack_for_consul(second, size, index)
