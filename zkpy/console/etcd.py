"""etcd's keys, locks and leases for the page, read and written through etcd's JSON gateway."""

import asyncio
import base64
import json
import re
from collections.abc import AsyncIterator, Sequence
from typing import Any, Final

from zkpy.console.stores import GONE, SEPARATOR, Document, Port, describe_key, name_below, to_text
from zkpy.console.tree import FOUND_MAX, SEARCHED_MAX, Refused, Rest
from zkpy.state.keys.keyspace import Keyspace

TOP: Final = b"\xff" * 256
"""Stands for the end of all keys, so that the ends of ranges can be compared."""
FIRST_BATCH: Final = 16
"""Keys in the first request of a listing.  Most of them may lie in one folder, and be skipped."""
SEARCH_BATCH: Final = 2000
VERSIONS_MAX: Final = 10
"""Earlier versions of a key that one request reads."""
HELD_MAX: Final = 20
"""Keys of one lease that are named."""
VALUE_SHOWN: Final = 100
COMPACTED: Final = "required revision has been compacted"
_NEEDS_LOGIN: Final = ("user name is empty", "invalid auth token")
_DENIED: Final = "permission denied"

Range = tuple[bytes, bytes]
"""The first key, and the first key behind the range."""


class EtcdKeys:
    """A `KeyStore`.  `token` is etcd's token for the user, which the page keeps between its
    requests, because the check of a password takes 50 ms."""

    def __init__(
        self, port: Port, keys: Keyspace, login: Sequence[str] | None, token: str, rest: Rest
    ) -> None:
        """Nothing from `keys` may be shown unless etcd's API has allowed it."""
        self.token = token
        self._keys = keys
        self._port = port
        self._login = login
        self._rest = rest

    # --- calls

    async def _call(self, route: str, **request: object) -> Document:
        """Call a method, and log in first if etcd asks for a user."""
        try:
            return await self._send(route, request)
        except Refused as why:
            if why.status != 401 or self._login is None:
                raise
        await self.log_in()
        return await self._send(route, request)

    async def log_in(self) -> Document:
        """Get a new token."""
        name, password = self._login or ("", "")
        self.token = ""
        answer = await self._send("auth/authenticate", {"name": name, "password": password})
        self.token = answer["token"]
        return {}

    async def _send(self, route: str, request: Document) -> Document:
        headers = {"authorization": self.token} if self.token else {}
        body = json.dumps(request, default=lambda some: base64.b64encode(some).decode()).encode()
        status, answer = await self._port("POST", f"/v3/{route}", headers, body)
        found: Document = json.loads(answer)
        if status == 200:
            return found
        why = found["message"].removeprefix("etcdserver: ")
        if why in _NEEDS_LOGIN:
            raise Refused(401, "etcd's users are switched on: log in as one of them.")
        if why == _DENIED:
            raise Refused(403, "The roles of this user in etcd do not allow this.")
        raise Refused(status, f"etcd's API refused it: {why}.")

    async def _range(self, start: bytes, end: bytes, **options: object) -> Document:
        return await self._call("kv/range", **_name_range(start, end), **options)

    async def _get(self, key: bytes, revision: int = 0) -> Document | None:
        found = await self._call("kv/range", key=key, revision=revision) if key else {}
        return next(iter(found.get("kvs", ())), None)

    # --- one key

    async def read(self, key: bytes) -> Document:
        row = await self._get(key)
        if row is None:
            raise Refused(404, GONE)
        return _describe(row)

    async def history(self, key: bytes, before: int) -> Document:
        """The versions before the revision `before`, newest first, back to the key's creation."""
        versions: list[Document] = []
        while len(versions) < VERSIONS_MAX:
            try:
                row = await self._get(key, before - 1) if before > 1 else None
            except Refused as why:
                if COMPACTED not in str(why):
                    raise
                return {"versions": versions, "end": "compacted"}
            versions += [_describe(row)] if row else []
            if row is None or int(row["version"]) == 1:
                return {"versions": versions, "end": "created"}
            before = int(row["mod_revision"])
            await self._rest()
        return {"versions": versions, "end": None}

    async def put(self, key: bytes, value: bytes, version: int) -> bool:
        put = {"key": key, "value": value, "ignore_lease": version > 0}
        return await self._change(key, version, {"request_put": put})

    async def delete(self, key: bytes, version: int) -> bool:
        return await self._change(key, version, {"request_delete_range": {"key": key}})

    async def _change(self, key: bytes, version: int, operation: Document) -> bool:
        same = {"key": key, "target": "MOD", "mod_revision": version}
        answer = await self._call("kv/txn", compare=[same], success=[operation])
        return bool(answer.get("succeeded"))

    # --- many keys

    async def count(self, prefix: bytes) -> tuple[int, int]:
        found = await self._range(prefix, end_of(prefix), count_only=True)
        return int(found.get("count", 0)), int(found["header"]["revision"])

    async def delete_all(self, prefix: bytes, as_of: int) -> int | None:
        keys = _name_range(prefix, end_of(prefix))
        older = {**keys, "target": "MOD", "result": "LESS", "mod_revision": as_of + 1}
        answer = await self._call(
            "kv/txn", compare=[older], success=[{"request_delete_range": keys}]
        )
        if not answer.get("succeeded"):
            return None
        return int(answer["responses"][0]["response_delete_range"].get("deleted", 0))

    async def _find_readable(self, prefix: bytes) -> list[Range]:
        """The ranges below the prefix that the user may read.  etcd refuses a range unless the user
        may read all of it, so a user with rights to /app/ could not open the folder / otherwise."""
        start, end = prefix, end_of(prefix)
        try:
            await self._range(start, end, count_only=True)
        except Refused as why:
            if why.status != 403 or self._login is None:
                raise
            granted = await self._read_permissions(self._login[0])
            parts = join_ranges([(max(low, start), min(high, end)) for low, high in granted])
            if not parts:
                raise
            return parts
        return [(start, end)]

    async def _read_permissions(self, user: str) -> list[Range]:
        found: list[Range] = []
        for role in (await self._call("auth/user/get", name=user)).get("roles", ()):
            for each in (await self._call("auth/role/get", role=role)).get("perm", ()):
                start, end = _bytes_of(each, "key"), _bytes_of(each, "range_end")
                if each.get("permType") != "WRITE":
                    found.append((start, TOP if end == b"\0" else end or start + b"\0"))
        return found

    async def children(self, prefix: bytes, size: int, after: bytes) -> Document:
        is_folder = after.endswith(SEPARATOR)
        first = end_of(prefix + after) if is_folder else prefix + after + b"\0"
        counts: dict[bytes, int] = {}
        for start, end in await self._find_readable(prefix):
            await self._count_names(prefix, (max(start, first), end), size, counts)
        rows = [
            {"name": to_text(name), "children": count if name.endswith(SEPARATOR) else 0}
            for name, count in list(counts.items())[:size]
        ]
        return {"rows": rows, "more": len(counts) > size}

    async def _count_names(
        self, prefix: bytes, part: Range, size: int, counts: dict[bytes, int]
    ) -> None:
        """Add the names in this range to `counts`, until it has more than `size`.  A large folder
        is counted and skipped.  This member has just caught up, so it answers by itself."""
        (start, end), limit = part, FIRST_BATCH
        while start < end and len(counts) <= size:
            found = await self._range(start, end, limit=limit, keys_only=True, serializable=True)
            known, name = len(counts), b""
            for row in found.get("kvs", ()):
                start = _bytes_of(row, "key") + b"\0"
                name = name_below(prefix, start[:-1])
                counts[name] = counts.get(name, 0) + 1
            if not found.get("more"):
                return
            if name.endswith(SEPARATOR):
                behind = min(end, end_of(prefix + name))
                left = await self._range(start, behind, count_only=True, serializable=True)
                counts[name] += int(left.get("count", 0))
                start = behind
            limit = max(FIRST_BATCH, 2 * (len(counts) - known))
            await self._rest()

    async def search(self, text: str, prefix: bytes) -> Document:
        wanted, found, looked, complete = text.lower(), list[str](), 0, True
        async for keys in self._scan(prefix):
            looked += len(keys)
            found += [key for key in keys if wanted in key.lower()]
            if len(found) > FOUND_MAX or looked >= SEARCHED_MAX:
                complete = False
                break
        return {"found": found[:FOUND_MAX], "looked": looked, "complete": complete}

    async def _scan(self, prefix: bytes) -> AsyncIterator[list[str]]:
        for start, end in await self._find_readable(prefix):
            has_more = True
            while has_more:
                found = await self._range(start, end, limit=SEARCH_BATCH, keys_only=True)
                keys = [_bytes_of(row, "key") for row in found.get("kvs", ())]
                yield [*map(to_text, keys)]
                await self._rest()
                has_more = bool(found.get("more"))
                start = keys[-1] + b"\0" if keys else end

    # --- locks and leases

    async def list_locks(self, find: str, size: int) -> Document:
        """Locks and elections.  Each candidate has the key `name/lease`, and the oldest candidate
        holds the lock.  The keyspace only says where to look: each row is read as the user."""
        await self._find_readable(b"")
        rows: list[Document] = []
        for name in sorted(await self._find_lock_names(find)):
            row = await self._read_lock(name)
            if row is not None and len(rows) == size:
                return {"rows": rows, "more": True}
            rows += [row] if row else []
        return {"rows": rows, "more": False}

    async def _find_lock_names(self, find: str) -> set[bytes]:
        """The locks with `find` in the key of a candidate, which has their name and a lease."""
        names: set[bytes] = set()
        for lease, held in list(self._keys.leases.items()):
            ending = b"/%x" % lease
            for key in held.keys:
                if key.endswith(ending) and find in to_text(key):
                    names.add(key.removesuffix(ending))
                await self._rest()
            await self._rest()
        return names

    async def _read_lock(self, name: bytes) -> Document | None:
        prefix = name + SEPARATOR
        oldest = {"sort_target": "CREATE", "sort_order": "ASCEND", "limit": 1}
        try:
            found = await self._range(prefix, end_of(prefix), serializable=True, **oldest)
        except Refused as why:
            if why.status != 403:
                raise
            return None
        for holder in found.get("kvs", ()):
            return {
                "name": to_text(name),
                "path": to_text(_bytes_of(holder, "key")),
                "holder": _bytes_of(holder, "value")[:VALUE_SHOWN].decode(errors="replace"),
                "owner": _lease_of(holder),
                "waiting": int(found["count"]) - 1,
            }
        return None

    async def list_leases(self, find: str, size: int) -> Document:
        listed = (await self._call("lease/leases")).get("leases", ())
        ids = [each["ID"] for each in listed if find in f"{int(each['ID']):x}"]
        asked = [self._call("lease/timetolive", ID=each, keys=True) for each in ids[:size]]
        rows = [
            {
                "id": f"{int(lease['ID']):x}",
                "ttl_s": int(lease["grantedTTL"]),
                "left_s": int(lease.get("TTL", 0)),
                "holds": [to_text(base64.b64decode(key)) for key in keys[:HELD_MAX]],
                "more": max(0, len(keys) - HELD_MAX),
            }
            for lease in await asyncio.gather(*asked)
            for keys in (lease.get("keys", ()),)
            if "grantedTTL" in lease  # otherwise it has ended meanwhile
        ]
        return {"rows": rows, "found": len(ids)}

    async def revoke_lease(self, id: str) -> Document:
        if not re.fullmatch("-?[0-9a-f]{1,16}", id):
            raise Refused(400, "The id of a lease is a hexadecimal number.")
        await self._call("lease/revoke", ID=str(int(id, 16)))
        return {}


def _name_range(start: bytes, end: bytes) -> Document:
    """The fields of a request for this range."""
    return {"key": start or b"\0", "range_end": b"\0" if end == TOP else end}


def end_of(prefix: bytes) -> bytes:
    """The first key behind all keys with this prefix."""
    kept = prefix.rstrip(b"\xff")
    return kept[:-1] + bytes([kept[-1] + 1]) if kept else TOP


def join_ranges(ranges: Sequence[Range]) -> list[Range]:
    """The ranges in order, without empty ones, and joined where they overlap."""
    joined: list[Range] = []
    for start, end in sorted(each for each in ranges if each[0] < each[1]):
        if joined and start <= joined[-1][1]:
            joined[-1] = joined[-1][0], max(end, joined[-1][1])
        else:
            joined.append((start, end))
    return joined


def _bytes_of(message: dict[str, Any], field: str) -> bytes:
    return base64.b64decode(message.get(field, ""))


def _lease_of(row: Document) -> str:
    """The id of the key's lease as etcdctl writes it; "" without a lease."""
    return f"{int(row['lease']):x}" if "lease" in row else ""


def _describe(row: Document) -> Document:
    return describe_key(
        _bytes_of(row, "key"),
        _bytes_of(row, "value"),
        int(row["create_revision"]),
        int(row["mod_revision"]),
        changes=int(row["version"]) - 1,
        lease=_lease_of(row),
    )
