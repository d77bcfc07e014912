"""The watches of this server's connections.

Watches are not replicated: each server has those of its own clients.  There are two tables, as
in ZooKeeper, because a path can be watched for its data and for its children; recursive watches
have a third one, because they cover a subtree.

| change  | data table  | child table | parent's child table | recursive, path or above |
|---------|-------------|-------------|----------------------|--------------------------|
| create  | Created     |             | ChildrenChanged      | Created                  |
| setData | DataChanged |             |                      | DataChanged              |
| delete  | Deleted     | Deleted     | ChildrenChanged      | Deleted                  |

A connection gets one event for each cell, however many watches match.  A one-shot watch is removed
when it fires; a persistent or recursive one stays.
"""

from collections.abc import Iterable, Iterator
from enum import IntEnum
from itertools import chain, islice
from typing import Final

from zkpy.base.summary import Summary
from zkpy.state import znode as zn
from zkpy.state.ancestors import PathSet
from zkpy.state.digest import Change
from zkpy.state.table import PART, ShardedDict
from zkpy.wire.codes import EventType, WatcherType

Firing = tuple[list[int], EventType, str]
"""(connections, event, path).  The caller checks whether each connection may read the path."""


ALL: Final = 1 << 62
WATCH_BYTES: Final = 150
PATH_BYTES: Final = 300
"""The memory of a watch beside its path, and of a watched path, which connections share."""
EVENT_BYTES: Final = 256
"""An event counts once more for each time that its path has this many characters."""


class Kind(IntEnum):
    """The kinds of watches, each with its own table."""

    DATA = 0
    CHILD = 1
    PERSISTENT_DATA = 2
    PERSISTENT_CHILD = 3
    RECURSIVE = 4


_WATCHER_KINDS: dict[int, tuple[Kind, ...]] = {
    WatcherType.CHILDREN: (Kind.CHILD,),
    WatcherType.DATA: (Kind.DATA,),
    WatcherType.ANY: tuple(Kind),
    WatcherType.PERSISTENT: (Kind.PERSISTENT_DATA, Kind.PERSISTENT_CHILD),
    WatcherType.PERSISTENT_RECURSIVE: (Kind.RECURSIVE,),
}

_KINDS_OF = tuple(
    tuple(kind for kind in Kind if bits >> kind & 1) for bits in range(1 << len(Kind))
)
"""A bit for each kind -> those kinds."""
_DATA_TABLE = (Kind.DATA, Kind.PERSISTENT_DATA)
_CHILD_TABLE = (Kind.CHILD, Kind.PERSISTENT_CHILD)
_BOTH_TABLES = (*_DATA_TABLE, *_CHILD_TABLE)
_EVENTS = (
    EventType.NODE_CREATED,
    EventType.NODE_DELETED,
    EventType.NODE_DATA_CHANGED,
    EventType.NODE_CHILDREN_CHANGED,
)
_Fires = tuple[tuple[tuple[Kind, ...], EventType], ...]
_CREATED: _Fires = ((_DATA_TABLE, EventType.NODE_CREATED),)
_DELETED: _Fires = ((_BOTH_TABLES, EventType.NODE_DELETED),)
_CHANGED: _Fires = ((_DATA_TABLE, EventType.NODE_DATA_CHANGED),)
_CHILDREN: _Fires = ((_CHILD_TABLE, EventType.NODE_CHILDREN_CHANGED),)


def _events_of_change(before: bytes | None, after: bytes | None) -> _Fires:
    """The row of the table above; the parent has a change of its own behind its child's."""
    if before is None:
        return _CREATED
    if after is None:
        return _DELETED
    if zn.data_changed(before, after):
        return _CHANGED
    if zn.children_changed(before, after):
        return _CHILDREN
    return ()  # a new ACL, for example, fires nothing


def _unite(groups: list[dict[int, None]]) -> dict[int, None]:
    """The connections of all groups, each once."""
    if len(groups) == 1:
        return groups[0]
    notified: dict[int, None] = {}
    for watchers in groups:
        notified.update(watchers)
    return notified


class WatchTable:
    """path -> connections, for each kind of watch."""

    def __init__(self) -> None:
        self._tables: tuple[ShardedDict[dict[int, None]], ...] = tuple(ShardedDict() for _ in Kind)
        self._recursive = PathSet()
        """The paths in the table of recursive watches."""
        self._paths: dict[int, dict[str, int] | ShardedDict[int]] = {}
        """connection -> path -> the kinds of its watches there, a bit for each.  A connection gets
        a table when it has many: that takes the memory of three small dictionaries."""
        self._sizes: dict[int, int] = {}
        """connection -> the memory of its watches, without what it shares."""
        self.count = 0
        """How many watches there are in all tables."""
        self.path_count = 0
        """How many paths have a watch of any kind."""
        self.pair_count = 0
        """How many pairs there are of a connection and a path that it watches."""
        self.fired: dict[EventType, Summary] = {event: Summary() for event in _EVENTS}
        """How many connections got each event; events without a watch are left out."""
        self.flooded: dict[tuple[Kind, str], None] = {}
        """The kinds and paths of the watches whose events `trigger` has left out."""

    def add(self, kind: Kind, path: str, connection: int) -> None:
        watchers = self._tables[kind].get(path)
        if watchers is None:
            if not self._is_watched(path):
                self.path_count += 1
            watchers = {}
            self._tables[kind][path] = watchers
            if kind is Kind.RECURSIVE:
                self._recursive.add(path)
        elif connection in watchers:
            return
        watchers[connection] = None
        self.count += 1
        watched = self._paths.get(connection)
        if watched is None:
            watched = {}
            self._paths[connection] = watched
        elif isinstance(watched, dict) and len(watched) >= PART:
            watched = ShardedDict(watched.items())
            self._paths[connection] = watched
        kinds = watched.get(path) or 0
        if not kinds:
            self.pair_count += 1
        watched[path] = kinds | (1 << kind)
        self._sizes[connection] = self._sizes.get(connection, 0) + WATCH_BYTES + len(path)

    def _is_watched(self, path: str) -> bool:
        data, child, persistent, persistent_child, recursive = self._tables
        return (
            path in data
            or path in child
            or path in persistent
            or path in persistent_child
            or path in recursive
        )

    def add_persistent(self, path: str, connection: int) -> None:
        self.add(Kind.PERSISTENT_DATA, path, connection)
        self.add(Kind.PERSISTENT_CHILD, path, connection)

    def remove(self, watcher_type: int, path: str, connection: int) -> bool:
        """Remove the watches of that type; False if there was none."""
        kinds = [kind for kind in _WATCHER_KINDS[watcher_type] if self._has(kind, path, connection)]
        for kind in kinds:
            self._drop(kind, path, connection)
        return bool(kinds)

    def contains(self, watcher_type: int, path: str, connection: int) -> bool:
        return any(self._has(kind, path, connection) for kind in _WATCHER_KINDS[watcher_type])

    def forget(self, connection: int, count: int = ALL) -> bool:
        """Remove the watches of a closed connection, on at most `count` paths; returns whether none
        is left."""
        watched = self._paths.get(connection)
        if watched is None:
            return True
        for path, kinds in list(islice(watched.items(), count)):
            for kind in _KINDS_OF[kinds]:
                self._drop(kind, path, connection)
        return connection not in self._paths

    def watched_paths(self) -> Iterator[str]:
        """Each watched path once.  The table may change during the iteration."""
        for kind in Kind:
            earlier_tables = self._tables[:kind]
            for path in self._tables[kind].visit():
                if not earlier_tables or not any(path in table for table in earlier_tables):
                    yield path

    def watchers(self, path: str) -> list[int]:
        """The connections that watch the path, each once."""
        tables = [table[path] for table in self._tables if path in table]
        if len(tables) == 1:
            return list(tables[0])
        return list(dict.fromkeys(chain.from_iterable(tables)))

    def connections(self) -> list[int]:
        """The connections that have a watch."""
        return list(self._paths)

    def paths_of(self, connection: int) -> Iterator[str]:
        """The paths that a connection watches.

        The table may change during the iteration; paths not watched any more are left out."""
        watched = self._paths.get(connection, {})
        paths: Iterable[str]
        if isinstance(watched, dict):
            paths = list(watched)
        else:
            paths = watched.visit()
        for path in paths:
            if path in watched:
                yield path

    def held_by(self, connection: int) -> dict[str, int]:
        """path -> the kinds of a connection's watches there, for `restore`."""
        return dict(self._paths.get(connection, {}).items())

    def restore(self, connection: int, watched: dict[str, int]) -> None:
        for path, kinds in watched.items():
            for kind in _KINDS_OF[kinds]:
                self.add(kind, path, connection)

    def count_paths(self, connection: int) -> int:
        """How many paths a connection watches."""
        return len(self._paths.get(connection, ()))

    def weigh(self, connection: int) -> int:
        """The memory of a connection's watches, with its share of the watched paths."""
        size = self._sizes.get(connection, 0)
        shared = self.count_paths(connection) * self.path_count * PATH_BYTES
        if size:
            return size + shared // self.pair_count
        return 0

    @property
    def connection_count(self) -> int:
        return len(self._paths)

    def trigger(self, changes: list[Change], budget: int = ALL) -> list[Firing]:
        """The events for these changes, in their order; one-shot watches that fire are removed.

        Beyond the work of `budget` plain events, events are left out: see `take_flooded`.  One-shot
        watches do not count: each fires once, so the memory for watches bounds their work."""
        firings: list[Firing] = []
        if not self.count:
            return firings
        for path, before, after in changes:
            for kinds, event in _events_of_change(before, after):
                if budget <= 0:
                    self._skip_event(kinds, path, event)
                    continue
                groups = self._watchers_of(kinds, path, event)
                if not groups:
                    continue
                notified = _unite(groups)
                matching = sum([len(group) for group in groups])
                persistent = matching - self._remove_one_shots(kinds, path)
                budget -= persistent * (1 + len(path) // EVENT_BYTES)
                firings.append((list(notified), event, path))
                self.fired[event].add(len(notified))
        return firings

    def _skip_event(self, kinds: tuple[Kind, ...], path: str, event: EventType) -> None:
        for kind in kinds:
            self.flooded[kind, path] = None
        if event is not EventType.NODE_CHILDREN_CHANGED:
            for above in self._recursive.above(path):
                self.flooded[Kind.RECURSIVE, above] = None

    def take_flooded(self) -> list[int]:
        """The connections for which `trigger` has left out events.  They have to be closed."""
        flooded = self.flooded
        self.flooded = {}
        connections: dict[int, None] = {}
        for kind, path in flooded:
            connections.update(self._tables[kind].get(path) or {})
        return list(connections)

    def _remove_one_shots(self, kinds: tuple[Kind, ...], path: str) -> int:
        """Remove the one-shot watches of a path; returns their number."""
        before = self.count
        for kind in kinds:
            if kind <= Kind.CHILD and path in self._tables[kind]:
                self._clear(kind, path)
        return before - self.count

    def _watchers_of(
        self, kinds: tuple[Kind, ...], path: str, event: EventType
    ) -> list[dict[int, None]]:
        """The groups of connections that watch `path` by one of `kinds`, or recursively."""
        found: list[dict[int, None]] = []
        for kind in kinds:
            watchers = self._tables[kind].get(path)
            if watchers:
                found.append(watchers)
        recursive = self._tables[Kind.RECURSIVE]
        if recursive and event is not EventType.NODE_CHILDREN_CHANGED:
            for above in self._recursive.above(path):
                found.append(recursive[above])
        return found

    def _clear(self, kind: Kind, path: str) -> None:
        for connection in self._tables[kind].pop(path) or {}:
            self.count -= 1
            self._remove_from_connection(connection, kind, path)
        if not self._is_watched(path):
            self.path_count -= 1

    def _has(self, kind: Kind, path: str, connection: int) -> bool:
        return connection in (self._tables[kind].get(path) or {})

    def _drop(self, kind: Kind, path: str, connection: int) -> None:
        watchers = self._tables[kind][path]
        del watchers[connection]
        if not watchers:
            del self._tables[kind][path]
            if kind is Kind.RECURSIVE:
                self._recursive.remove(path)
            if not self._is_watched(path):
                self.path_count -= 1
        self.count -= 1
        self._remove_from_connection(connection, kind, path)

    def _remove_from_connection(self, connection: int, kind: Kind, path: str) -> None:
        watched = self._paths[connection]
        self._sizes[connection] -= WATCH_BYTES + len(path)
        remaining_kinds = watched[path] & ~(1 << kind)
        if remaining_kinds:
            watched[path] = remaining_kinds
            return
        del watched[path]
        self.pair_count -= 1
        if not watched:
            del self._paths[connection]
            del self._sizes[connection]
