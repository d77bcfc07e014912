"""etcd's keys for the web console, and who holds its locks and elections."""

from heapq import nsmallest
from itertools import islice
from typing import Any, Final

import attrs

from zkpy.console.znode_purposes import ROWS_MAX, Cell, Purpose
from zkpy.consul.steps import Steps
from zkpy.etcd.users import ENABLED
from zkpy.replica.status import Tables
from zkpy.state.keys.keyspace import Keyspace
from zkpy.state.keys.keyspaces import ETCD, ETCD_AUTH
from zkpy.state.keys.row import Fields, key_of

VALUE_SHOWN: Final = 60
"""Characters of a value."""
LEASED_MAX: Final = 10_000
"""Keys with leases among which locks are looked for."""


def show_keys(tables: Tables, session: int) -> Steps[list[dict[str, Any]]]:
    """What the console's client with this session may see.  While etcd's users are switched on,
    that is nothing, except for the superuser: the console does not know these users."""
    switch = tables.keyspace(ETCD_AUTH).table.get(ENABLED)
    has_users = switch is not None and Fields(switch).value == b"1"
    if has_users and ("super", "") not in tables.identities_of(session):
        return []
    keys = tables.keyspace(ETCD)
    listed = _list_keys(keys)
    locks = yield from _find_locks(keys)
    return [attrs.asdict(purpose) for purpose in (locks, listed) if purpose.rows]


def _find_locks(keys: Keyspace) -> Steps[Purpose]:
    """Each candidate has a key `name/lease`, and the oldest one holds the lock: see
    `zkpy.etcd.locks`."""
    leased: list[tuple[bytes, int]] = []
    for lease, held in keys.leases.copy().items():
        if len(leased) == LEASED_MAX:
            break
        leased += [(key, lease) for key in islice(held.keys, LEASED_MAX - len(leased))]
        yield
    candidates: dict[bytes, list[Fields]] = {}
    for key, lease in leased:
        name, _, last = key.rpartition(b"/")
        row = keys.table.get(key) if last == b"%x" % lease else None
        if row is not None:
            candidates.setdefault(name, []).append(Fields(row))
        yield
    rows: list[list[Cell]] = []
    for name in nsmallest(ROWS_MAX, candidates):
        holder = min(candidates[name], key=lambda each: each.created)
        waiting = len(candidates[name]) - 1
        rows.append([_text(name), _text(holder.value), f"{holder.lease:x}", str(waiting)])
    return Purpose(
        "etcd's locks and elections",
        "",
        f"{len(candidates)} held",
        heads=("name", "value of the holder", "lease of the holder", "waiting"),
        rows=rows,
        more=len(candidates) - len(rows),
    )


def _list_keys(keys: Keyspace) -> Purpose:
    """The first keys in byte order."""
    rows: list[list[Cell]] = []
    for row in keys.read(b"", None, ROWS_MAX):
        fields = Fields(row)
        lease = f"{fields.lease:x}, {keys.leases[fields.lease].ttl} s" if fields.lease else ""
        rows.append([_text(key_of(row)), _text(fields.value), lease])
    count = keys.table.count
    return Purpose(
        "etcd's keys",
        "",
        f"{count:,} key{'' if count == 1 else 's'}",
        heads=("key", "value", "lease"),
        rows=rows,
        more=count - len(rows),
    )


def _text(some: bytes) -> str:
    return some[: 4 * VALUE_SHOWN].decode(errors="replace")[:VALUE_SHOWN]
