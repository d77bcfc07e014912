"""What commands may read of a running server, gathered for one answer."""

from collections.abc import Callable, Iterable, Iterator, Mapping
from datetime import datetime
from typing import Final

import attrs

from zkpy import __version__
from zkpy.admin.families import Family
from zkpy.admin.metrics import Metrics
from zkpy.base.summary import Summary
from zkpy.config import Config
from zkpy.replica.status import Status, Tables

ZOOKEEPER_VERSION: Final = "3.9.5"
"""The release whose protocol zkpy serves; clients choose their requests by it."""
RELEASED: Final = "2026-12-30 00:00 UTC"
"""ZooKeeper shows the time of its build here; this is the date of this version."""


def version_text() -> str:
    """In ZooKeeper's form: kazoo reads the digits and dots up to the first dash."""
    return f"{ZOOKEEPER_VERSION}-zkpy-{__version__}, built on {RELEASED}"


NS_PER_MS: Final = 1_000_000
Answer = Mapping[str, object]


@attrs.define(frozen=True)
class ConnectionView:
    """One client connection.  Times are ms of the wall clock."""

    address: str
    """`host:port`, or `[host]:port` with IPv6"""
    reading: bool
    """False while the server reads no more requests from it."""
    queued: int
    received: int
    sent: int
    session: int = 0
    """0 before the handshake."""
    timeout_ms: int = 0
    opened_ms: int = 0
    expires_ms: int = 0
    """When its session expires if it stays silent."""
    last_opcode: int = 0
    last_xid: int = -1
    last_zxid: int = 0
    last_response_ms: int = 0
    latency: Summary = attrs.field(factory=Summary)
    secure: bool = False
    """Whether it uses TLS."""


@attrs.define(frozen=True)
class ServerView:
    """What commands may read, gathered for one answer, and the actions of those that reset
    figures."""

    status: Status
    metrics: Metrics
    uptime_ms: int
    config: Config
    connections: Callable[[], Iterator[ConnectionView]] = lambda: iter(())
    """Made one by one as they are asked for; `status` has their number."""
    client_port: int = 0
    """The actual port, also if clientPort is 0; -1 without one."""
    wall_ms: int = 0
    now_ms: int = 0
    """The same moment on the monotonic clock."""
    tables: Tables | None = None
    """Watches, sessions and ephemerals, which may be many: read only where they are shown, and
    piece by piece."""
    last_snapshot: Callable[[], tuple[int, int]] = lambda: (-1, -1)
    """Zxid of the newest snapshot on disk, and the time of its writing in s of the wall clock;
    -1, -1 if there is none."""
    directory_sizes: Callable[[], tuple[int, int]] = lambda: (0, 0)
    """Bytes in and below `dataDir` and `dataLogDir`."""
    reset_stats: Callable[[], None] = lambda: None
    reset_connections: Callable[[], None] = lambda: None
    secure_port: int | None = None
    """The port for TLS alone, if there is one."""
    handshakes: int = 0
    """TLS handshakes in progress."""
    volume: Callable[[], tuple[int, int]] = lambda: (0, 0)
    """Free bytes and size of the volume with the log; 0, 0 if that is not known."""
    earliest_point_ms: int = 0
    """The time of the earliest write that `zkpy restore --before` can name; 0 if there is none."""
    expiries: Callable[[], Mapping[str, datetime]] = dict
    """Key store -> when its certificate expires."""
    count_checks: Callable[[], Mapping[str, int]] = dict
    """Status -> how many health checks of Consul's catalog have it."""
    etcd_families: Callable[[], Iterable[Family]] = tuple
    """The metrics that only etcd's port knows."""
    shows_path: Callable[[str], bool] = lambda _: True
    """Whether the client that asks may learn of this path."""

    @property
    def mode(self) -> str:
        """standalone, leader, follower, observer or read-only; empty while not serving."""
        return self.status.mode


def tables_of(view: ServerView) -> Tables:
    assert view.tables is not None
    return view.tables
