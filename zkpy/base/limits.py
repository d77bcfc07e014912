"""Every limit and timeout of the core, in one frozen record.

Every package may import it.  A name ends with its unit.  Every queue needs a limit here.
"""

from collections.abc import Callable
from typing import Final

import attrs

from zkpy.base import config_values
from zkpy.base.config_keys import key, section
from zkpy.base.config_values import Corrected

ENTRY_BYTES_CEILING: Final = 48 * 1024 * 1024
"""The largest `entry_bytes_max`.  A frame between members holds 64 MiB, of which 8 MiB may be
writes in flight: a larger transaction would never reach a learner."""
ENTRY_BYTES_LEAST: Final = 2048
"""The smallest `entry_bytes_max`: sessions and reconfigs have to fit."""


def buffer(low: int) -> Callable[[str], int | Corrected]:
    """The size of a request.  ZooKeeper takes any; one that does not fit is lowered."""
    return config_values.lowered(low, ENTRY_BYTES_CEILING, "the most that a write may have")


@section()
@attrs.define(frozen=True)
class Limits:
    tick_ms: int = key("tickTime", config_values.ms, "2000")
    """ZooKeeper's unit of time.  A zoo.cfg that does not set it means 3000."""
    init_ticks: int = key("initLimit", config_values.whole(0, unit="ticks"), "10")
    sync_ticks: int = key("syncLimit", config_values.whole(0, unit="ticks"), "5")
    session_timeout_min_ms: int = 4000
    session_timeout_max_ms: int = 40000
    frame_bytes_max: int = key("jute.maxbuffer", buffer(1), "1048575", option=True)
    """A longer request closes its connection."""
    entry_bytes_max: int = 0xFFFFF + 0xFFFFF
    """A transaction above this is refused (`jute.maxbuffer` plus `jute.maxbuffer.extrasize`)."""
    connections_per_address_max: int = key("maxClientCnxns", config_values.bound, "60")
    """0 means no limit, here and in the next line."""
    connections_max: int = key("maxCnxns", config_values.bound, "0")
    handshake_ms: int = key("nio.sessionlessCnxnTimeout", config_values.ms, "10000")
    """How long a connection may go without a ConnectRequest."""
    tls_handshakes_max: int = key(
        "netty.server.outstandingHandshake.limit",
        config_values.bound,
        "250",
        also="outstandingHandshake.limit",
    )
    """TLS handshakes at a time; 0 means no limit."""
    tls_detection_ms: int = key("ssl.handshakeDetectionTimeoutMillis", config_values.ms, "5000")
    """How long a connection may send nothing on a port that accepts both TLS and plain
    connections."""
    connect_tokens_max: int = key(
        "connection_throttle_tokens", config_values.count, "0", also="connectionMaxTokens"
    )
    """Sessions that may connect at once; 0 means no limit."""
    connect_fill_ms: int = key(
        "connection_throttle_fill_time", config_values.ms, "1", also="connectionTokenFillTime"
    )
    connect_fill_count: int = key(
        "connection_throttle_fill_count", config_values.tokens, "1", also="connectionTokenFillCount"
    )
    """Tokens added each `connect_fill_ms`."""
    identities_max: int = 128
    """Identities of one connection; each ACL check compares all of them."""
    identity_bytes_max: int = 16 * 1024
    """Size of these identities together: each write of the connection carries them."""
    outstanding_per_connection_max: int = 1000
    """Requests in flight on one connection at which the server pauses reading from it."""
    outstanding_max: int = key(
        "globalOutstandingLimit", config_values.raised(1, "requests"), "1000"
    )
    """Writes in flight at which clients have to wait."""
    outstanding_bytes_max: int = 8 * 1024 * 1024
    """Size of all writes in flight together; further writes wait."""
    share_bytes_max: int = 1024 * 1024
    """About how many bytes one connection gets in one pass of the loop; other requests wait."""
    output_bytes_max: int = 64 * 1024 * 1024
    """Unsent bytes at which the server closes a connection, whose client does not read."""
    output_total_bytes_max: int = 256 * 1024 * 1024
    """Unsent bytes of all connections together at which those with the most are dropped."""
    container_check_ms: int = key(
        "znode.container.checkIntervalMs", config_values.ms, "60000", option=True
    )
    """Time between two searches for empty containers."""
    container_removals_max: int = key(
        "znode.container.maxPerMinute", config_values.whole(1), "10000", option=True
    )
    """Containers and TTL znodes removed per search."""
    container_never_used_ms: int = key(
        "znode.container.maxNeverUsedIntervalMs", config_values.bound, "0", option=True
    )
    """Age at which a container that never had children is removed; 0: never."""
    ephemerals_at_once: int = 500
    """A session with more of them ends in several transactions (`replica.leader.session_ends`)."""
    operations_at_once: int = 1000
    """A multi with more of them is checked and applied in parts, with other clients served in
    between: about 5 ms for each part.  Where clients watch, half as many are applied so."""
    snap_entries: int = key("snapCount", config_values.raised(2, "transactions"), "100000")
    """Entries between snapshots (each server draws a number from half of it on)."""
    snap_bytes: int = key("snapSizeLimitInKb", config_values.snapshot_size, "262144")
    """Log bytes between snapshots, which a start has to read again."""
    snapshot_slice_nodes: int = 400
    """Znodes encoded in one pass while a snapshot is made."""
    batch_ms: int = 4
    """The longest time that a leader's proposal waits for others to form a batch."""
    window_bytes_max: int = 16 * 1024 * 1024
    """Committed entries kept in memory to synchronise learners by DIFF: about 45,000 small ones;
    ZooKeeper keeps 500."""
