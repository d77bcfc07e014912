"""What readers count and know, for the commands of their server, which answers as one process.

A reader reports when it is asked, in JSON.  It reports the counts since its last report, which
the main process adds to its own.
Long tables come only where a command shows them (`asks_for`), before
the counts and in pieces, so that both processes serve clients in between.
"""

import json
from collections.abc import Iterator, Sequence
from itertools import chain, filterfalse
from typing import TYPE_CHECKING, Any, Final, Protocol

import attrs

from zkpy.admin.metrics import Metrics
from zkpy.admin.view import ConnectionView
from zkpy.base.counters import add_report, take_report
from zkpy.base.steps import Steps, batched
from zkpy.base.summary import Summary
from zkpy.replica.core import Replica
from zkpy.replica.readers.reader import Reader
from zkpy.replica.status import Status, Tables, WatchCounts, status_of_link
from zkpy.replica.zookeeper.connections import Clients
from zkpy.replica.zookeeper.links import ClientLink
from zkpy.server.clock import monotonic_ms, wall_ms
from zkpy.server.driver import Driver
from zkpy.server.zookeeper.connection_view import reset_connections, show_connection
from zkpy.wire.codes import EventType

if TYPE_CHECKING:
    from zkpy.server.zookeeper.tls import TlsPorts

CONNECTIONS: Final = "connections"
WATCHES: Final = "watches"
RESET: Final = "reset"
"""Reset the figures of each connection."""
_TABLES: Final[dict[str, tuple[str, ...]]] = {
    **dict.fromkeys(("srvr", "mntr", "srst", "crst"), ()),
    **dict.fromkeys(("cons", "stat", "dump"), (CONNECTIONS,)),
    **dict.fromkeys(("wchs", "wchc", "wchp"), (WATCHES,)),
}
CONNECTIONS_AT_ONCE: Final = 100
PATHS_AT_ONCE: Final = 500
"""A piece of this size takes each process about a millisecond."""
SUMMARY: Final = ("count", "total", "least", "greatest", "last")
_Row = tuple[object, ...]


def asks_for(word: str) -> tuple[str, ...] | None:
    """The tables that the answer to this word needs; None if it needs nothing of the readers: a
    health check must not wait for them."""
    return _TABLES.get(word)


# --- in a reader -----------------------------------------------------------------------------


class Reporter(Protocol):
    """What a report needs of a reader process."""

    core: Reader
    driver: Driver
    metrics: Metrics
    tls_ports: "TlsPorts | None"

    def count_packets(self) -> tuple[int, int]: ...


def report(process: Reporter, asked: bytes) -> Iterator[bytes]:
    """The pieces of a report: arrays of a table's name and some rows, then the counts."""
    tables = json.loads(asked)
    links = list(process.core.clients.links.by_id.values()) if tables else []
    if CONNECTIONS in tables:
        for some in batched(_list_connections(process, links), CONNECTIONS_AT_ONCE):
            yield json.dumps([CONNECTIONS, some]).encode()
    if WATCHES in tables:
        for some in batched(_list_watches(process.core.clients, links), PATHS_AT_ONCE):
            yield json.dumps([WATCHES, some]).encode()
    if RESET in tables:
        reset_connections(process.driver, map(status_of_link, links))
    yield take_counts(process)


def take_counts(process: Reporter) -> bytes:
    clients, metrics = process.core.clients, process.metrics
    found: dict[str, Any] = {
        "served": take_report(clients.counts),
        "metrics": take_report(metrics),
        "sizes": _take_sizes(clients),
        "told": {int(event): _take_summary(told) for event, told in clients.watches.fired.items()},
        "packets": process.count_packets(),
        "now": {
            "connections": len(clients.links),
            "outstanding": len(clients.requests.outstanding),
            "watches": clients.watches.count,
            "handshakes": 0 if process.tls_ports is None else process.tls_ports.handshakes,
        },
    }
    return json.dumps(found).encode()


def _take_summary(summary: Summary) -> list[int]:
    taken = [getattr(summary, name) for name in SUMMARY]
    summary.reset()
    return taken


def _take_sizes(clients: Clients) -> list[int]:
    sizes = clients.links.sizes
    taken = [sizes.total, sizes.last, sizes.least, sizes.greatest]
    sizes.reset()
    return taken


def _list_connections(process: Reporter, links: list[ClientLink]) -> Iterator[_Row]:
    """(session, address, how many paths it watches, its view as JSON)"""
    to_wall_ms, watches = wall_ms() - monotonic_ms(), process.core.clients.watches
    for known in links:
        link = process.driver.link(known.id)
        if link is not None:
            view = show_connection(link, status_of_link(known), to_wall_ms)
            yield view.session, view.address, watches.count_paths(known.id), _pack(view)


def _pack(view: ConnectionView) -> str:
    latency = [getattr(view.latency, name) for name in SUMMARY]
    return json.dumps({**attrs.asdict(view, recurse=False), "latency": latency})


def _unpack(packed: str) -> ConnectionView:
    row = json.loads(packed)
    return ConnectionView(**{**row, "latency": Summary(*row["latency"])})


def _list_watches(clients: Clients, links: list[ClientLink]) -> Iterator[_Row]:
    """(link, session, a path that it watches)"""
    for link in links:
        for path in clients.watches.paths_of(link.id):
            yield link.id, link.session, path


# --- in the main process -------------------------------------------------------------------------


@attrs.define
class ConnectionTable:
    """The connections of all readers."""

    packed: list[str] = attrs.field(factory=list)
    addresses: dict[int, str] = attrs.field(factory=dict)
    watched: dict[int, int] = attrs.field(factory=dict)
    """Session -> how many paths its client watches."""

    def add(self, rows: list[Any]) -> None:
        for session, address, watched, packed in rows:
            self.packed.append(packed)
            self.addresses[session], self.watched[session] = address, watched


@attrs.define
class WatchTable:
    """The watches of all readers."""

    by_link: dict[int, tuple[int, list[str]]] = attrs.field(factory=dict)
    """Link -> its session and the paths that it watches."""
    by_path: dict[str, list[int]] = attrs.field(factory=dict)
    """Path -> the sessions that watch it."""
    count: int = 0

    def add(self, rows: list[Any]) -> None:
        self.count += len(rows)
        for link, session, path in rows:
            self.by_link.setdefault(link, (session, []))[1].append(path)
            self.by_path.setdefault(path, []).append(session)

    def watchers(self, path: str) -> list[int]:
        return self.by_path.get(path, [])


@attrs.define
class Listed:
    """The long tables in the answers to one question."""

    connections: ConnectionTable = attrs.field(factory=ConnectionTable)
    watches: WatchTable = attrs.field(factory=WatchTable)

    def read(self, pieces: list[bytes]) -> Steps[None]:
        """Add the rows of these pieces, one piece in each step."""
        for piece in pieces:
            name, rows = json.loads(piece)
            (self.connections if name == CONNECTIONS else self.watches).add(rows)
            yield


class Figures:
    """The last report of each reader, and the sum of all counts."""

    def __init__(self, replica: Replica, metrics: Metrics) -> None:
        self._replica = replica
        self._metrics = metrics
        self._last: dict[int, dict[str, Any]] = {}
        self.listed = Listed()
        """Each table as it was when it was asked for last."""

    def forget(self, reader: int) -> None:
        self._last.pop(reader, None)

    def show(self, listed: Listed, tables: Sequence[str]) -> None:
        """Use the named tables of `listed` from now on."""
        if CONNECTIONS in tables:
            self.listed.connections = listed.connections
        if WATCHES in tables:
            self.listed.watches = listed.watches

    def add(self, reader: int, found: dict[str, Any]) -> None:
        """Add the counts of a report."""
        self._last[reader] = found
        clients, metrics = self._replica.clients, self._metrics
        add_report(clients.counts, found["served"])
        add_report(metrics, found["metrics"])
        total, last, least, greatest = found["sizes"]
        if last >= 0:
            sizes = clients.links.sizes
            sizes.add_one(least)
            sizes.add_one(greatest)
            sizes.last, sizes.total = last, sizes.total - least - greatest + total
        for event, summary in found["told"].items():
            clients.watches.fired[EventType(int(event))].merge(Summary(*summary))
        received, sent = found["packets"]
        clients.links.received_by_closed += received
        clients.links.sent_by_closed += sent

    def _sum(self, name: str) -> int:
        return sum([each["now"][name] for each in self._last.values()])

    @property
    def handshakes(self) -> int:
        return self._sum("handshakes")

    def complete(self, status: Status) -> Status:
        """The status of the main process -> that of the server."""
        return attrs.evolve(
            status,
            connections=status.connections + self._sum("connections"),
            outstanding=status.outstanding + self._sum("outstanding"),
            watches=status.watches + self._sum("watches"),
        )

    def connections(self) -> Iterator[ConnectionView]:
        return map(_unpack, self.listed.connections.packed)


class AllTables(Tables):
    """The tables of the whole server: those of clients are the readers', by their last reports."""

    def __init__(self, replica: Replica, figures: Figures) -> None:
        super().__init__(replica)
        self._listed = figures.listed

    def watched_paths(self) -> Iterator[str]:
        theirs = self._listed.watches
        return chain(filterfalse(theirs.watchers, super().watched_paths()), theirs.by_path)

    def watchers(self, path: str) -> list[int]:
        return super().watchers(path) + self._listed.watches.watchers(path)

    def count_watches(self) -> WatchCounts:
        own, theirs = super().count_watches(), self._listed.watches
        shared = sum(1 for path in super().watched_paths() if theirs.watchers(path))
        return WatchCounts(
            own.connections + len(theirs.by_link),
            own.paths + len(theirs.by_path) - shared,
            own.watches + theirs.count,
        )

    def watching_links(self) -> list[int]:
        return [*super().watching_links(), *self._listed.watches.by_link]

    def watched_by(self, link: int) -> tuple[int, Iterator[str]]:
        found = self._listed.watches.by_link.get(link)
        return super().watched_by(link) if found is None else (found[0], iter(found[1]))

    def watches_of(self, session: int) -> int | None:
        own = super().watches_of(session)
        return self._listed.connections.watched.get(session) if own is None else own

    def address_of(self, session: int) -> str:
        return super().address_of(session) or self._listed.connections.addresses.get(session, "")
