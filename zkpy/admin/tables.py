"""Answers that may be long: sessions, watches, digests.

Where ZooKeeper shows its data watches alone (wchs, wchc, wchp), all kinds are shown here, each path
once per session.
"""

from collections.abc import Iterable, Iterator, Mapping
from itertools import chain, islice
from typing import Any

from zkpy.admin.view import Answer, ConnectionView, ServerView, tables_of
from zkpy.replica.status import Tables
from zkpy.state.acl import allowed
from zkpy.state.paths import lineage
from zkpy.wire.codes import Perm

Rows = Iterator[tuple[Any, Iterable[Any]]]
"""Key and values, made as they are asked for: there may be very many."""


def dump_sessions(view: ServerView) -> Answer:
    """The leader knows when a session expires; the other members know its timeout."""
    tables = tables_of(view)
    owned = ((session, _shown(view, tables.owned_by(session))) for session in tables.owners())
    return {
        "expiry_time_to_session_ids": by_wall_time(view, tables.deadlines()),
        "expiry_time_to_local_session_ids": by_wall_time(view, tables.local_deadlines()),
        "session_id_to_timeout": tables.timeouts(),
        "session_id_to_ephemeral_paths": ((each, paths) for each, paths in owned if paths),
        "connections": view.connections(),
    }


def is_public(tables: Tables, path: str) -> bool:
    """Whether an anonymous client can find the path by listing children, from the root on."""
    acls = (tables.tree.acls.get(above) for above in islice(lineage(path), 1, None))
    return all(acl is None or allowed(acl, Perm.READ, ()) for acl in acls)


def _shown(view: ServerView, paths: Iterable[str]) -> Iterable[str]:
    """The paths that the client may learn of.  The result is false if there are none."""
    left = filter(view.shows_path, paths)
    first = next(left, None)
    return () if first is None else chain([first], left)


def expiry_of(view: ServerView, each: ConnectionView) -> int:
    """When the connection expires if it stays silent, rounded up to a tick."""
    limits = view.config.limits
    ends_ms = each.expires_ms if each.session else each.opened_ms + limits.handshake_ms
    return (ends_ms // limits.tick_ms + 1) * limits.tick_ms


def by_wall_time(
    view: ServerView, deadlines: Mapping[int, list[int]] | None
) -> dict[int, list[int]] | None:
    if deadlines is None:
        return None
    return {at - view.now_ms + view.wall_ms: sessions for at, sessions in deadlines.items()}


def summarise_watches(view: ServerView) -> Answer:
    counts = tables_of(view).count_watches()
    return {
        "num_connections": counts.connections,
        "num_paths": counts.paths,
        "num_total_watches": counts.watches,
    }


def list_watches(view: ServerView) -> Answer:
    tables = tables_of(view)
    found = map(tables.watched_by, tables.watching_links())
    shown = ((each, filter(view.shows_path, paths)) for each, paths in found if each)
    return {"session_id_to_watched_paths": shown}


def list_watches_by_path(view: ServerView) -> Answer:
    tables = tables_of(view)
    found = (
        (path, tables.watchers(path)) for path in filter(view.shows_path, tables.watched_paths())
    )
    return {"path_to_session_ids": ((path, sessions) for path, sessions in found if sessions)}


def list_digests(view: ServerView) -> Answer:
    return {"digests": tables_of(view).digests()}
