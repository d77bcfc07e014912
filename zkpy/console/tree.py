"""Znodes for the page: read, listed, searched and changed.

Lists and searches look at a bounded number of names between two calls of `rest`, in which the
server serves its clients.
"""

import base64
import binascii
import re
from collections import deque
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Sequence
from itertools import islice
from typing import Any, Final, Protocol

import attrs

from zkpy.base.errors import ZkError
from zkpy.base.zxid import show
from zkpy.console.znode_purposes import Purpose, find_lock, recognise
from zkpy.replica.status import Tables
from zkpy.state.acl import allowed
from zkpy.state.lifetimes import TTL_MS_MAX, is_container, is_session, is_ttl
from zkpy.state.paths import ROOT, SYSTEM_PATHS, lineage, parent, prefix_of
from zkpy.state.registration_paths import RECORDS
from zkpy.wire.codes import CreateMode, ErrorCode, OpCode, Perm
from zkpy.wire.forwarding import Identities
from zkpy.wire.jute import Record
from zkpy.wire.records import (
    ACL,
    OPEN_ACL,
    CreateRequest,
    DeleteRequest,
    ExistsRequest,
    GetACLRequest,
    GetDataRequest,
    SetDataRequest,
    Stat,
    SyncRequest,
)

SHOWN_BYTES: Final = 64 * 1024
"""The most data of a znode that the page shows."""
AT_ONCE: Final = 2000
"""Names that are looked at before a rest, about a millisecond."""
ROWS_MAX: Final = 2000
FOUND_MAX: Final = 200
SEARCHED_MAX: Final = 200_000
"""Names that one search looks at."""
VISITED_MAX: Final = 5000
"""Parents that one search reads, each by a request."""
GROWN: Final = "Another client has written there since the count. Nothing was deleted."
PERMISSIONS: Final = {
    Perm.READ: "read",
    Perm.WRITE: "write",
    Perm.CREATE: "create",
    Perm.DELETE: "delete",
    Perm.ADMIN: "change the ACL",
}


class Client(Protocol):
    """A client of this server, which acts as one user."""

    @property
    def session(self) -> int: ...
    async def request(self, opcode: OpCode, body: Record | None = None) -> Any: ...


Rest = Callable[[], Awaitable[object]]


class Refused(Exception):
    """The answer is an error for the page: an HTTP status, and a document with `error`."""

    def __init__(self, status: int, why: str, **more: object) -> None:
        super().__init__(why)
        self.status = status
        self.document = {"error": why, **more}


REASONS: Final = {
    ErrorCode.NO_NODE: (404, "There is no such znode."),
    ErrorCode.NO_AUTH: (403, "The ACL of this znode does not allow this: log in as another user."),
    ErrorCode.NODE_EXISTS: (409, "There is a znode with this name already."),
    ErrorCode.NOT_EMPTY: (409, "It has children: delete those first."),
    ErrorCode.BAD_VERSION: (409, "Another client has changed it since you read it."),
    ErrorCode.CONNECTION_LOSS: (503, "This server serves no clients at the moment."),
    ErrorCode.NOT_READ_ONLY: (503, "This server has no quorum: nothing can be changed."),
    ErrorCode.SESSION_CLOSED_REQUIRE_SASL_AUTH: (
        401,
        "This server asks every client for a user: log in.",
    ),
    ErrorCode.AUTH_FAILED: (403, "This server does not accept digest users."),
    ErrorCode.THROTTLED_OP: (503, "Too many users have this console open."),
    ErrorCode.SYSTEM_ERROR: (503, "The disk is nearly full: nothing can be stored."),
    ErrorCode.QUOTA_EXCEEDED: (409, "A quota or maxDataBytes does not allow that much data."),
    ErrorCode.BAD_ARGUMENTS: (
        400,
        "ZooKeeper does not allow this path: a name is not empty, . or .., and has neither emoji "
        "nor control characters.",
    ),
    ErrorCode.MARSHALLING_ERROR: (413, "That is more data than jute.maxbuffer allows."),
}


def refusal_of(why: ZkError) -> Refused:
    status, text = REASONS.get(why.code, (409, f"The server refused: {why.code.name}."))
    return Refused(status, text)


def check_path(value: object) -> str:
    if (
        not isinstance(value, str)
        or not value.startswith("/")
        or (value != "/" and value[-1] == "/")
    ):
        raise Refused(400, "A path begins with / and does not end with one.")
    return value


@attrs.define(frozen=True)
class Reader:
    """What one request may use."""

    client: Client
    tables: Tables
    rest: Rest
    catalog: str | None = None
    """The znode above the services of Consul's catalog, if this server has one."""
    on_loopback: bool = False
    """Whether the browser has come over loopback."""

    # --- one znode ------------------------------------------------------------------------

    async def read(self, path: str) -> dict[str, Any]:
        """Data, Stat, ACL and use."""
        found = await self.client.request(OpCode.GET_DATA, GetDataRequest(path, False))
        data, stat = found.data or b"", found.stat
        return {
            **self._describe(path, stat),
            "data": None if found.data is None else base64.b64encode(data[:SHOWN_BYTES]).decode(),
            "acl": await self._read_acl(path),
            "use": await self._recognise(path, data),
        }

    def _describe(self, path: str, stat: Stat) -> dict[str, Any]:
        owner = self.tables.owner_of(path)
        holder = {"session": show(owner), "address": self.tables.address_of(owner)}
        return {
            "path": path,
            "stat": {
                "czxid": show(stat.czxid),
                "ctime": stat.ctime,
                "mtime": stat.mtime,
                "version": stat.version,
                "cversion": stat.cversion,
                "aversion": stat.aversion,
                "data_length": stat.data_length,
                "num_children": stat.num_children,
                "kind": kind_of(owner),
                "ttl_ms": owner & TTL_MS_MAX if is_ttl(owner) else 0,
            },
            "owner": holder if is_session(owner) else None,
        }

    async def _read_acl(self, path: str) -> list[dict[str, Any]]:
        found = await self.client.request(OpCode.GET_ACL, GetACLRequest(path))
        return [_describe_entry(each) for each in found.acl]

    async def _recognise(self, path: str, data: bytes) -> dict[str, Any] | None:
        if self.is_catalogs(path):
            return None
        names = [*self.names(path)] if self.tables.count_children(path) <= AT_ONCE else []
        found = await recognise(self, path, data, names)
        return None if found is None else attrs.asdict(found)

    async def data_of(self, path: str) -> bytes:
        """Empty if the znode is gone, or hidden from this user."""
        try:
            found = await self.client.request(OpCode.GET_DATA, GetDataRequest(path, False))
        except ZkError as why:
            if why.code not in (ErrorCode.NO_NODE, ErrorCode.NO_AUTH):
                raise
            return b""
        return found.data or b""

    # --- what the tables know, as far as this user may read it ----------------------------

    def sees(self, path: str) -> bool:
        return self.tables.may_read(self.client.session, path)

    @property
    def identities(self) -> Identities:
        return self.tables.identities_of(self.client.session)

    def may(self, perm: Perm, path: str) -> bool:
        """Whether the ACL of the znode gives this user the permission.  The answer serves for
        warnings: the leader decides on each change."""
        return allowed(self.tables.tree.acl_of(path), perm, self.identities)

    async def catch_up(self) -> None:
        """Wait until this member has applied every acknowledged write."""
        await self.client.request(OpCode.SYNC, SyncRequest(ROOT))

    def is_catalogs(self, path: str) -> bool:
        """Whether the znode belongs to the catalog.  The page of services shows such znodes,
        because only the catalog knows the health of an instance."""
        return any(f"{path}/".startswith(f"{top}/") for top in (RECORDS, self.catalog) if top)

    def can_reach(self, path: str) -> bool:
        """Whether the user can find the path by listing children, from the root on."""
        return all(map(self.sees, islice(lineage(path), 1, None)))

    def count_children(self, path: str) -> int:
        return self.tables.count_children(path) if self.sees(path) else 0

    def client_of(self, path: str) -> str:
        """Where the client is that holds an ephemeral."""
        if not self.sees(path):
            return ""
        return self.tables.address_of(self.tables.owner_of(path)) or "at another server"

    def names(self, path: str) -> Iterable[str]:
        """The names of the children, decoded as they are taken; none if the znode is gone, or
        hidden from this user."""
        return self.tables.children(path) if self.sees(path) else []

    # --- children -------------------------------------------------------------------------

    async def check_read(self, path: str) -> None:
        """Raise ZkError if the znode is gone, or this user may not read it."""
        await self.client.request(OpCode.GET_DATA, GetDataRequest(path, False))

    async def in_parts(self, path: str) -> AsyncIterator[Sequence[str]]:
        """The names of the children, with a rest behind each part.  Even to free all of them at
        once would take too long."""
        left = iter(self.names(path))
        while some := [*islice(left, AT_ONCE)]:
            yield some
            await self.rest()

    async def list(self, path: str, size: int, after: str | None, find: str) -> dict[str, Any]:
        """A page of the children in order, behind the name `after`, with `find` in their names."""
        await self.check_read(path)
        best: list[str] = []
        total = count = 0
        async for some in self.in_parts(path):
            fitting = [name for name in some if find in name] if find else some
            wanted = fitting if after is None else [name for name in fitting if name > after]
            total += len(some)
            count += len(wanted)
            best = sorted([*best, *wanted])[:size]
        rows = []
        for name in best:
            rows.append(self._row(path, name))
            await self.rest()
        return {"total": total, "more": count > len(best), "rows": rows}

    def _row(self, path: str, name: str) -> dict[str, Any]:
        child = prefix_of(path) + name
        return {
            "name": name,
            "children": self.count_children(child),
            "ephemeral": self.sees(child) and is_session(self.tables.owner_of(child)),
        }

    async def search(self, text: str, below: str) -> dict[str, Any]:
        """Paths whose last name has the text, in upper or lower case; those near the top first."""
        wanted, found = text.lower(), list[str]()
        walk = Walk(self, below)
        async for path in walk.visit():
            async for some in self.in_parts(path):
                hits = (prefix_of(path) + name for name in some if wanted in name.lower())
                found += islice(hits, FOUND_MAX - len(found))
            if len(found) >= FOUND_MAX:
                walk.complete = False
                break
        return {"found": found, "below": below, "looked": walk.looked, "complete": walk.complete}

    async def find_uses(
        self,
        below: str,
        amend: Callable[["Reader", str, Purpose | None], Awaitable[Purpose | None]],
    ) -> dict[str, Any]:
        """What the znodes at `below` and further down are used for.  `amend` adds warnings."""
        walk, found = Walk(self, below, self.is_catalogs), list[Purpose]()
        async for path in walk.visit():
            if self.count_children(path) <= AT_ONCE:
                names = [*self.names(path)]
                use = await recognise(self, path, await self.data_of(path), names)
                use = await amend(self, path, use)
                found += [use] if use is not None else []
            if len(found) >= FOUND_MAX:
                walk.complete = False
                break
        return {
            "uses": [attrs.asdict(each) for each in found],
            "looked": walk.looked,
            "complete": walk.complete,
        }

    async def list_locks(self, find: str, size: int) -> dict[str, Any]:
        """Locks and elections with `find` in their path, or in the session of a contender."""
        await self.client.request(OpCode.EXISTS, ExistsRequest(ROOT, False))  # for a session
        parents: set[str] = set()
        for session in self.tables.owners():
            for path in self.tables.owned_by(session):
                if find in parent(path) or find in show(session):
                    parents.add(parent(path))
                await self.rest()
        rows: list[dict[str, Any]] = []
        for path in sorted(parents):
            await self.rest()
            if self.is_catalogs(path) or not self.can_reach(path):
                continue
            lock = await find_lock(self, path, b"", [*islice(self.names(path), AT_ONCE)])
            if lock is not None and len(rows) == size:
                return {"rows": rows, "more": True}
            rows += [self._describe_lock(lock)] if lock else []
        return {"rows": rows, "more": False}

    def _describe_lock(self, lock: Purpose) -> dict[str, Any]:
        _, name, address, first = lock.rows[0]
        assert isinstance(first, dict)
        return {
            "name": lock.path,
            "holder": f"{name} ({address})" if address else name,
            "owner": show(self.tables.owner_of(first["path"])),
            "waiting": len(lock.rows) + lock.more - 1,
        }


class Walk:
    """Visits the znodes that have children, those near the top first, up to a bound."""

    def __init__(
        self, reader: Reader, below: str, skips: Callable[[str], bool] = lambda _: False
    ) -> None:
        self._skips = skips
        self._reader = reader
        self._below = below
        self.looked = 0
        """Names that were seen."""
        self.complete = True
        """Whether all were."""

    async def visit(self) -> AsyncIterator[str]:
        """Yield their paths.  What the user may not read is left out."""
        pending, visited = deque([self._below]), 0
        while pending:
            if visited >= VISITED_MAX or self.looked >= SEARCHED_MAX:
                self.complete = False
                return
            path = pending.popleft()
            if self._skips(path):
                continue
            visited += 1
            await self._reader.rest()
            try:
                await self._reader.check_read(path)
            except ZkError as why:
                if why.code not in (ErrorCode.NO_NODE, ErrorCode.NO_AUTH) or path == self._below:
                    raise
                continue
            self.looked += self._reader.count_children(path)
            yield path
            async for some in self._reader.in_parts(path):
                below = (prefix_of(path) + name for name in some)
                pending.extend(each for each in below if self._reader.count_children(each))


# --- changes --------------------------------------------------------------------------------


async def set_data(reader: Reader, path: str, data: object, version: object) -> dict[str, Any]:
    """Replace the data of this version; otherwise the refusal shows the present znode."""
    request = SetDataRequest(path, await read_data(reader.rest, data), check_version(version))
    try:
        found = await reader.client.request(OpCode.SET_DATA, request)
    except ZkError as why:
        if why.code != ErrorCode.BAD_VERSION:
            raise
        refused = refusal_of(why)
        refused.document["node"] = await reader.read(path)
        raise refused from None
    return {"version": found.stat.version}


async def create(reader: Reader, path: str, data: object) -> dict[str, Any]:
    """A child of an open znode is open, too; any other one is its creator's."""
    if path == ROOT:
        raise refusal_of(ZkError(ErrorCode.NODE_EXISTS))
    above = await reader.client.request(OpCode.GET_ACL, GetACLRequest(parent(path)))
    acl = above.acl if tuple(above.acl) == OPEN_ACL else [ACL(int(Perm.ALL), "auth", "")]
    request = CreateRequest(
        path, await read_data(reader.rest, data), acl, int(CreateMode.PERSISTENT)
    )
    try:
        await reader.client.request(OpCode.CREATE, request)
    except ZkError as why:
        if why.code != ErrorCode.INVALID_ACL:
            raise
        raise Refused(403, "Log in first: a child of this znode belongs to its creator.") from None
    return {}


async def delete(reader: Reader, path: str, version: object) -> dict[str, Any]:
    check_deletable(path)
    await reader.client.request(OpCode.DELETE, DeleteRequest(path, check_version(version)))
    return {}


def check_deletable(path: str) -> None:
    if path in SYSTEM_PATHS:
        raise Refused(400, "The server itself needs this znode: it cannot be deleted.")


def check_as_of(value: object) -> int:
    """The zxid or revision of a count.  It travels as text, because JavaScript would round it."""
    if not isinstance(value, str) or not re.fullmatch("[0-9]{1,19}", value):
        raise Refused(400, "A deletion of many keys names the as_of of their count.")
    return int(value)


async def read_data(rest: Rest, data: object) -> bytes:
    """Decode base64 in a step of its own: a megabyte takes 4 ms, and so does its request."""
    await rest()
    try:
        decoded = base64.b64decode(data if isinstance(data, str) else "?", validate=True)
    except binascii.Error:
        raise Refused(400, "The data must be base64.") from None
    await rest()
    return decoded


def check_version(value: object) -> int:
    """The version that was read; -1 would change any."""
    if type(value) is not int or not -(2**31) <= value < 2**31 or value == -1:
        raise Refused(400, "A change names the version that was read.")
    return value


# --- words ----------------------------------------------------------------------------------


def kind_of(owner: int) -> str:
    if is_session(owner):
        return "ephemeral"
    return "container" if is_container(owner) else "ttl" if is_ttl(owner) else "persistent"


def _describe_entry(entry: ACL) -> dict[str, Any]:
    perms = [word for perm, word in PERMISSIONS.items() if entry.perms & perm]
    return {"scheme": entry.scheme, "id": entry.id, "perms": perms}
