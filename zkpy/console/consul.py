"""Consul's keys, sessions and services for the page, read and written through Consul's API."""

import base64
import json
from collections.abc import Sequence
from typing import Any, Final
from urllib.parse import quote

from zkpy.console.stores import GONE, SEPARATOR, Document, Port, describe_key, to_text
from zkpy.console.tree import AT_ONCE, FOUND_MAX, Refused, Rest
from zkpy.state.keys.consul_rules import look_up, stored_key
from zkpy.state.keys.keyspace import Keyspace
from zkpy.state.keys.row import MODIFIED, number_of

STATUSES: Final = ("critical", "warning", "passing")
"""The worst comes first."""
VALUE_SHOWN: Final = 100
OUTPUT_SHOWN: Final = 200
"""Characters of a check's output in the list of all services."""
DECODED_AT_ONCE: Final = 256 * 1024
"""The bytes of an answer that are decoded in one step."""
_DECODER: Final = json.JSONDecoder()

Outputs = dict[tuple[str, str, str], str]
"""(status, service, "") or (status, "", node) -> the output of one of its checks in this status."""


class ConsulApi:
    """A `KeyStore`, and the other lists of Consul.  `user` is `user:password`, Consul's token."""

    def __init__(self, port: Port, keys: Keyspace, user: str | None, rest: Rest) -> None:
        """Nothing from `keys` may be shown unless Consul's API has allowed it."""
        self._keys = keys
        self._port = port
        self._rest = rest
        basic = base64.b64encode((user or "").encode()).decode()
        self._headers = {"authorization": f"Basic {basic}"} if user else {}

    async def _call(self, method: str, target: str, body: bytes = b"") -> Any:
        """The decoded answer; None if there is no such thing."""
        status, answer = await self._port(method, f"/v1/{target}", self._headers, body)
        if status == 404:
            return None
        if status != 200:
            why = answer.decode(errors="replace").strip()
            raise Refused(status, f"Consul's API refused it: {why}.")
        await self._rest()
        if len(answer) > DECODED_AT_ONCE and answer.startswith(b"["):
            return await self._decode_list(answer.decode())
        return json.loads(answer)

    async def _decode_list(self, text: str) -> list[Any]:
        """Decode a long list item by item.  Consul's API writes no blanks between them."""
        items, at = [], 1
        while at < len(text) - 1:
            item, end = _DECODER.raw_decode(text, at)
            items.append(item)
            at = end + 1
            await self._rest()
        return items

    # --- keys

    async def _get(self, key: bytes) -> Document | None:
        found = await self._call("GET", f"kv/{quote(key)}") if key else None
        return found[0] if found else None

    async def read(self, key: bytes) -> Document:
        entry = await self._get(key)
        if entry is None:
            raise Refused(404, GONE)
        return describe_key(
            key,
            base64.b64decode(entry["Value"] or ""),
            entry["CreateIndex"],
            entry["ModifyIndex"],
            flags=str(entry["Flags"]),  # JavaScript would round a number of 64 bits
            session=entry.get("Session", ""),
        )

    async def put(self, key: bytes, value: bytes, version: int) -> bool:
        """A write replaces the flags.  If they change after this read, the version changes too."""
        entry = await self._get(key) if version else None
        target = f"kv/{quote(key)}?cas={version}&flags={entry['Flags'] if entry else 0}"
        return bool(await self._call("PUT", target, value))

    async def delete(self, key: bytes, version: int) -> bool:
        return bool(await self._call("DELETE", f"kv/{quote(key)}?cas={version}"))

    async def count(self, prefix: bytes) -> tuple[int, int]:
        rows, revision = await self._read_rows(prefix)
        return len(rows), revision

    async def delete_all(self, prefix: bytes, as_of: int) -> int | None:
        """Consul's API has no condition for a prefix, so a key that is written between the check
        and the deletion goes too.  A transaction takes the prefix literally, whereas a URL with
        `a//` could mean `a/`."""
        rows, _ = await self._read_rows(prefix)
        for row in rows:
            if number_of(row, MODIFIED) > as_of:
                return None
            await self._rest()
        operation = {"KV": {"Verb": "delete-tree", "Key": to_text(prefix)}}
        await self._call("PUT", "txn", json.dumps([operation]).encode())
        return len(rows)

    async def _read_rows(self, prefix: bytes) -> tuple[list[bytes], int]:
        """The rows with the prefix and the present revision, if the user may read all the rows.
        Consul's API leaves out the others, but would delete them."""
        listed = await self._call("GET", f"kv/{quote(prefix)}?keys") or []
        _, rows = look_up(self._keys, stored_key(prefix), True)
        if rows and len(rows) != len(listed):
            raise Refused(
                409, "You may not read all of these keys, or another client is changing them."
            )
        return rows, self._keys.revision

    async def children(self, prefix: bytes, size: int, after: bytes) -> Document:
        """Consul's API does not count the keys in a folder."""
        keys = await self._call("GET", f"kv/{quote(prefix)}?keys&separator=/") or []
        start = len(prefix.decode(errors="replace"))
        last = (prefix + after).decode(errors="replace")
        names = [key[start:] for key in keys if key > last]
        rows = [
            {"name": name, "children": None if name.endswith(SEPARATOR.decode()) else 0}
            for name in names[:size]
        ]
        return {"rows": rows, "more": len(names) > size}

    async def search(self, text: str, prefix: bytes) -> Document:
        keys = await self._call("GET", f"kv/{quote(prefix)}?keys") or []
        wanted, found = text.lower(), list[str]()
        for start in range(0, len(keys), AT_ONCE):
            found += [key for key in keys[start : start + AT_ONCE] if wanted in key.lower()]
            if len(found) > FOUND_MAX:
                looked = min(len(keys), start + AT_ONCE)
                return {"found": found[:FOUND_MAX], "looked": looked, "complete": False}
            await self._rest()
        return {"found": found, "looked": len(keys), "complete": True}

    # --- locks and sessions

    async def list_locks(self, find: str, size: int) -> Document:
        """The locked keys.  The keyspace only says where to look: each row is read as the user."""
        sessions = {each["ID"]: each for each in await self._call("GET", "session/list")}
        rows: list[Document] = []
        for key in sorted(await self._find_locked()):
            entry = await self._get_if_allowed(key)
            session = sessions.get(entry.get("Session")) if entry else None
            if (
                entry is None
                or session is None
                or not (find in entry["Key"] or find in session["ID"])
            ):
                continue
            if len(rows) == size:
                return {"rows": rows, "more": True}
            value = base64.b64decode(entry["Value"] or "")[:VALUE_SHOWN].decode(errors="replace")
            holder = f"{session['Name'] or value or 'a session'} on {session['Node']}"
            rows.append({"name": entry["Key"], "holder": holder, "owner": session["ID"]})
        return {"rows": rows, "more": False}

    async def _find_locked(self) -> list[bytes]:
        start, found = stored_key(b""), list[bytes]()
        for lease in list(self._keys.leases.values()):
            found += [key.removeprefix(start) for key in lease.keys if key.startswith(start)]
            await self._rest()
        return found

    async def _get_if_allowed(self, key: bytes) -> Document | None:
        try:
            return await self._get(key)
        except Refused as why:
            if why.status != 403:
                raise
            return None

    async def list_sessions(self, find: str, size: int) -> Document:
        sessions = await self._call("GET", "session/list")
        found = [
            each for each in sessions if any(find in each[name] for name in ("ID", "Name", "Node"))
        ]
        rows = [
            {name.lower(): each[name] for name in ("ID", "Name", "Node", "TTL", "Behavior")}
            for each in found[:size]
        ]
        return {"rows": rows, "found": len(found)}

    async def destroy_session(self, id: str) -> Document:
        await self._call("PUT", f"session/destroy/{quote(id, safe='')}")
        return {}

    # --- services

    async def deregister(self, name: str, node: str, id: str) -> Document:
        """Consul's API reports success also for an instance that it cannot remove."""
        entity = json.dumps({"Node": node, "ServiceID": id}).encode()
        await self._call("PUT", "catalog/deregister", entity)
        left = await self._call("GET", f"catalog/service/{quote(name, safe='')}") or []
        if any((each["Node"], each["ServiceID"]) == (node, id) for each in left):
            raise Refused(
                409,
                "The instance is still there. Either its program has registered it again, or it is "
                "not registered through Consul's API. If a client of ZooKeeper has registered it, "
                "delete its znode or end its session.",
            )
        return {}

    async def list_services(self, find: str, status: str, size: int) -> Document:
        """The services with `find` in their name or a tag, and with this status if one is given.
        The worst come first."""
        services = await self._call("GET", "internal/ui/services")
        wanted, counts = find.lower(), dict.fromkeys(STATUSES, 0)
        by_status: dict[str, list[Document]] = {each: [] for each in STATUSES}
        for each in services:
            if any(wanted in text.lower() for text in (each["Name"], *(each["Tags"] or ()))):
                worst = next((one for one in STATUSES if each[f"Checks{one.title()}"]), "passing")
                counts[worst] += 1
                by_status[worst].append(each)
            await self._rest()
        found = [
            (worst, each)
            for worst in STATUSES
            if status in ("", worst)
            for each in by_status[worst]
        ]
        outputs = await self._read_failures([worst for worst, _ in found[:size]])
        rows = [
            {
                "name": each["Name"],
                "status": worst,
                "tags": each["Tags"] or [],
                "instances": each["InstanceCount"],
                "checks": {one: each[f"Checks{one.title()}"] for one in STATUSES},
                "output": _find_output(outputs, worst, each),
            }
            for worst, each in found[:size]
        ]
        return {"rows": rows, "found": len(found), "counts": counts}

    async def _read_failures(self, statuses: Sequence[str]) -> Outputs:
        outputs: Outputs = {}
        for status in STATUSES[:-1]:
            checks = await self._call("GET", f"health/state/{status}") if status in statuses else ()
            for check in checks:
                said = check["Output"].strip()[:OUTPUT_SHOWN] or f"{check['Name']} has no output"
                if check["ServiceName"]:
                    outputs.setdefault((status, check["ServiceName"], ""), said)
                else:
                    outputs.setdefault((status, "", check["Node"]), f"Node {check['Node']}: {said}")
        return outputs

    async def read_service(self, name: str, size: int) -> Document:
        """The instances of a service with their checks; the worst come first."""
        entries = await self._call("GET", f"health/service/{quote(name, safe='')}") or []
        rows = []
        for entry in entries:
            rows.append(_describe_instance(entry))
            entry.clear()  # to free all entries at once would take long, too
            await self._rest()
        rows.sort(key=_rank)
        counts = {each: sum(row["status"] == each for row in rows) for each in STATUSES}
        return {"rows": rows[:size], "found": len(rows), "counts": counts}


def _find_output(outputs: Outputs, status: str, service: Document) -> str:
    """Why the service has this status: a check of its own, or one of a node that it runs on."""
    places = [(service["Name"], ""), *(("", node) for node in service["Nodes"])]
    return next(filter(None, (outputs.get((status, *place)) for place in places)), "")


def _rank(described: Document) -> int:
    return STATUSES.index(described["status"])


def _describe_instance(entry: Document) -> Document:
    service, node = entry["Service"], entry["Node"]
    checks = [
        {
            "name": each["Name"],
            "status": each["Status"],
            "output": each["Output"],
            "of_node": not each["ServiceID"],
        }
        for each in entry["Checks"]
    ]
    checks.sort(key=_rank)
    return {
        "id": service["ID"],
        "status": checks[0]["status"] if checks else "passing",
        "node": node["Node"],
        "address": service["Address"] or node["Address"],
        "port": service["Port"],
        "tags": service["Tags"] or [],
        "meta": service["Meta"] or {},
        "checks": checks,
    }
