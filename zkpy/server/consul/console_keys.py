"""Consul's keys for the web console: the locks first, with the session that holds each."""

from bisect import insort
from typing import Any, Final

import attrs

from zkpy.console.znode_purposes import ROWS_MAX, Cell, Purpose
from zkpy.consul import sessions
from zkpy.consul.kv import Access
from zkpy.consul.steps import Steps
from zkpy.replica.status import Tables
from zkpy.state.keys import consul_rules
from zkpy.state.keys.keyspace import Keyspace
from zkpy.state.keys.keyspaces import CONSUL
from zkpy.state.keys.row import key_of
from zkpy.wire.consul import ConsulRequest, Entry, Operation, Verb

VALUE_SHOWN: Final = 60
"""Characters of a value."""


def show_keys(tables: Tables, session: int) -> Steps[list[dict[str, Any]]]:
    """What the console's client with this session may see; nothing without a key."""
    keys = tables.keyspace(CONSUL)
    start = consul_rules.stored_key(b"")
    held, count = yield from _find_held(keys, start)
    some = [key_of(row) for row in keys.read(start, consul_rules.after_prefix(start), ROWS_MAX)]
    rows: list[list[Cell]] = []
    for key in [*dict.fromkeys([*held, *some])][:ROWS_MAX]:
        yield
        found = _get(keys, Verb.GET, key[1:])
        if found is not None and Access(tables.tree, tables.identities_of(session)).may_read(found):
            rows.append([*_describe(keys, found)])
    if not rows:
        return []
    locks = f"{count} lock{'' if count == 1 else 's'} held"
    heads = ("key", "value", "held by")
    return [attrs.asdict(Purpose("Consul's keys", "", locks, heads=heads, rows=rows))]


def _find_held(keys: Keyspace, start: bytes) -> Steps[tuple[list[bytes], int]]:
    """The first locked keys in order, and the number of all."""
    first: list[bytes] = []
    count = 0
    for lease in list(keys.leases.values()):
        for key in lease.keys:
            if key.startswith(start):
                count += 1
                insort(first, key)
                del first[ROWS_MAX:]
            yield
    return first, count


def _get(keys: Keyspace, verb: Verb, name: bytes) -> Entry | None:
    operation = Operation(verb=verb, key=name, session=name.decode(errors="replace"))
    entries = consul_rules.read(keys, ConsulRequest(operations=[operation])).entries
    return next(map(consul_rules.unpacked, entries), None)


def _describe(keys: Keyspace, entry: Entry) -> tuple[str, str, str]:
    value = entry.value[: 4 * VALUE_SHOWN].decode(errors="replace")
    holder = _get(keys, Verb.GET_SESSION, entry.session.encode()) if entry.session else None
    held_by = ""
    if holder is not None:
        about = sessions.show_session(holder)
        held_by = " ".join(filter(None, [about["Name"], f"{entry.session} at {about['Node']}"]))
    return entry.key.decode(errors="replace"), value[:VALUE_SHOWN], held_by
