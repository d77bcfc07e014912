"""Answers that may be long: sessions, watches, digests.

Where ZooKeeper shows its data watches alone (wchs, wchc, wchp), all kinds are shown here, each path
once per session.
"""

from collections.abc import Iterable, Iterator, Mapping
from itertools import chain
from typing import Any

from zkpy.admin.long_answers import Hidden
from zkpy.admin.view import Answer, ConnectionView, ServerView, tables_of
from zkpy.replica.status import Tables
from zkpy.state.acl import allowed
from zkpy.state.paths import ROOT, lineage
from zkpy.wire.codes import Perm

Rows = Iterator[tuple[Any, Iterable[Any]] | Hidden]
"""Key and values, made as they are asked for: there may be very many.  A row or a value is `Hidden`
only where `ServerView.shows_path` hides a path."""


def dump_sessions(view: ServerView) -> Answer:
    """The leader knows when a session expires; the other members know its timeout."""
    tables = tables_of(view)
    return {
        "expiry_time_to_session_ids": by_wall_time(view, tables.deadlines()),
        "expiry_time_to_local_session_ids": by_wall_time(view, tables.local_deadlines()),
        "session_id_to_timeout": tables.timeouts(),
        "session_id_to_ephemeral_paths": _list_ephemerals(view, tables),
        "connections": view.connections(),
    }


def is_public(tables: Tables, path: str) -> bool:
    """Whether an anonymous client can find the path by listing children, from the root on."""
    tree = tables.tree
    acls = map(tree.acls.get, lineage(tree.nearest(path.rpartition("/")[0] or ROOT)))
    return path == ROOT or all(acl is None or allowed(acl, Perm.READ, ()) for acl in acls)


def _shown(view: ServerView, paths: Iterable[str]) -> Iterator[str | Hidden]:
    """The paths that the client may learn of."""
    return (path if view.shows_path(path) else Hidden(len(path)) for path in paths)


def _list_ephemerals(view: ServerView, tables: Tables) -> Rows:
    """A session without a visible ephemeral has no row."""
    for session in tables.owners():
        paths = _shown(view, tables.owned_by(session))
        for first in paths:
            if not isinstance(first, Hidden):
                yield session, chain([first], paths)
                break
            yield first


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
    shown = ((each, _shown(view, paths)) for each, paths in found if each)
    return {"session_id_to_watched_paths": shown}


def list_watches_by_path(view: ServerView) -> Answer:
    return {"path_to_session_ids": _list_watchers(view, tables_of(view))}


def _list_watchers(view: ServerView, tables: Tables) -> Rows:
    for path in _shown(view, tables.watched_paths()):
        if isinstance(path, Hidden):
            yield path
        else:
            sessions = tables.watchers(path)  # none, if their connections have just been closed
            yield (path, sessions) if sessions else Hidden(len(path))


def list_digests(view: ServerView) -> Answer:
    return {"digests": tables_of(view).digests()}
