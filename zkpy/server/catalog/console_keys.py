"""Consul's keys for the web console: the locks first, with the session that holds each."""

from typing import Any, Final

import attrs

from zkpy.catalog import sessions
from zkpy.catalog.kv import Access
from zkpy.console.znode_purposes import ROWS_MAX, Cell, Purpose
from zkpy.replica.status import Tables
from zkpy.state.keys import consul
from zkpy.state.keys.keyspace import Keyspace
from zkpy.state.keys.keyspaces import CONSUL
from zkpy.state.keys.row import key_of
from zkpy.wire.consul import ConsulRequest, Entry, Operation, Verb

VALUE_SHOWN: Final = 60
"""Characters of a value."""


def show_keys(tables: Tables, session: int) -> list[dict[str, Any]]:
    """What the console's client with this session may see; nothing without a key."""
    keys = tables.keyspace(CONSUL)
    start = consul.stored_key(b"")
    held = [key for lease in keys.leases.values() for key in lease.keys if key.startswith(start)]
    some = [key_of(row) for row in keys.read(start, consul.after_prefix(start), ROWS_MAX)]
    access = Access(tables.tree, tables.identities_of(session))
    first = [*dict.fromkeys([*sorted(held)[:ROWS_MAX], *some])][:ROWS_MAX]
    found = [_get(keys, Verb.GET, key[1:]) for key in first]
    shown = [each for each in found if each is not None and access.may_read(each)]
    if not shown:
        return []
    locks = f"{len(held)} lock{'' if len(held) == 1 else 's'} held"
    heads = ("key", "value", "held by")
    rows: list[list[Cell]] = [[*_describe(keys, each)] for each in shown]
    return [attrs.asdict(Purpose("Consul's keys", "", locks, heads=heads, rows=rows))]


def _get(keys: Keyspace, verb: Verb, name: bytes) -> Entry | None:
    operation = Operation(verb=verb, key=name, session=name.decode(errors="replace"))
    return next(iter(consul.read(keys, ConsulRequest(operations=[operation])).entries), None)


def _describe(keys: Keyspace, entry: Entry) -> tuple[str, str, str]:
    value = entry.value.decode(errors="replace")
    holder = _get(keys, Verb.GET_SESSION, entry.session.encode()) if entry.session else None
    held_by = ""
    if holder is not None:
        about = sessions.show_session(holder)
        held_by = " ".join(filter(None, [about["Name"], f"{entry.session} at {about['Node']}"]))
    return entry.key.decode(errors="replace"), value[:VALUE_SHOWN], held_by
