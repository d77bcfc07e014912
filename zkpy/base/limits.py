"""The limits and timeouts of the core that operators or tests can change, in one frozen record.

A name ends with its unit.  A fixed bound is a constant beside its code.
"""

from collections.abc import Callable
from typing import Final

import attrs

from zkpy.base import config_values
from zkpy.base.config_keys import key, section
from zkpy.base.config_values import Corrected
from zkpy.base.data_limits import DataLimits

ENTRY_BYTES_CEILING: Final = 48 * 1024 * 1024
"""The largest `entry_bytes_max`.  A frame between members holds 64 MiB, of which 8 MiB may be
writes in flight: a larger transaction would never reach a learner."""
ENTRY_BYTES_LEAST: Final = 2048
"""The smallest `entry_bytes_max`: sessions and reconfigs have to fit."""
WORK_MAX: Final = 2_000_000
"""The default of `maxRequestWork`."""


def buffer(low: int) -> Callable[[str], int | Corrected]:
    """The size of a request.  ZooKeeper takes any; one that does not fit is lowered."""
    return config_values.lowered(
        low, ENTRY_BYTES_CEILING, "bytes", "the most that a write may have"
    )


@section()
@attrs.define(frozen=True)
class Limits:
    tick_ms: int = key("tickTime", config_values.ms, "2000")
    """The unit of time, in milliseconds, from which session timeouts, `initLimit` and `syncLimit`
    are calculated. A server that runs without a zoo.cfg uses 2000."""
    init_ticks: int = key("initLimit", config_values.whole(0, unit="ticks"), "10")
    """The time, in ticks, that a follower has to connect to a new leader and synchronise with it.
    A transfer of data that advances may take longer.  An ensemble needs at least 1."""
    sync_ticks: int = key("syncLimit", config_values.whole(0, unit="ticks"), "5")
    """The time, in ticks, after which the leader and a follower give up a silent connection between
    them. An ensemble needs at least 1."""
    failover_ms: int = key("failoverTimeout", config_values.failover, "1200")
    """The time, in milliseconds, after which the followers replace a silent leader, if a majority
    of the voters has not heard it.  Raise it for a slow network: it should be at least ten round
    trips.  A leader whose bytes keep arriving is not silent.  The highest value among the members
    applies, unless `syncLimit` is shorter.  With 0 on any member, only `syncLimit` counts, as in
    ZooKeeper."""
    keeps_clients: bool = key("failoverKeepsClients", config_values.flag, "true")
    """If true, the clients of this server keep their connections and watches through a change of
    leader, and their requests wait for the new one.  If false, they are disconnected, as in
    ZooKeeper.  Give all members the same value, because clients are kept only if it is also true on
    the old and the new leader."""
    session_timeout_min_ms: int = 4000
    session_timeout_max_ms: int = 40000
    frame_bytes_max: int = key("jute.maxbuffer", buffer(1), "1048575", option=True)
    """The largest request of a ZooKeeper client, in bytes, and so the limit for the data of a
    znode. A larger request closes the connection, but not the session. The maximum is 48 MiB."""
    entry_bytes_max: int = 0xFFFFF + 0xFFFFF
    """A transaction above this is refused (`jute.maxbuffer` plus `jute.maxbuffer.extrasize`)."""
    etcd_operations_max: int = key(
        "etcdMaxTxnOps", config_values.lowered(1, 100_000, "operations"), "128"
    )
    """The most operations, or compares, in a transaction of etcd's API, as etcd's `--max-txn-ops`.
    A member serves no other client while it applies a transaction.  A value above 100,000 is
    lowered."""
    etcd_request_bytes_max: int = key(
        "etcdMaxRequestBytes", config_values.lowered(1024, 32 * 1024 * 1024, "bytes"), "1572864"
    )
    """The size of the largest write through etcd's API, as etcd's `--max-request-bytes`.  Give
    all members the same value, since the leader checks it, too.  A value above 32 MiB is
    lowered."""
    etcd_token_s: int = key("etcdTokenTtl", config_values.lowered(1, 86400 * 365, "seconds"), "300")
    """The number of seconds after its last use at which the token of an etcd client ends, as
    etcd's `--auth-token-ttl`."""
    connections_per_address_max: int = key("maxClientCnxns", config_values.bound, "60")
    """The number of connections that ZooKeeper's clients may have from one address. 0 means no
    limit."""
    connections_max: int = key("maxCnxns", config_values.bound, "0")
    """The number of connections that ZooKeeper's clients may have to this server in total. 0 means
    no limit."""
    handshake_ms: int = key("nio.sessionlessCnxnTimeout", config_values.ms, "10000")
    """The time, in milliseconds, in which a new connection must complete its handshake, including
    that of TLS. After that, the server closes it."""
    tls_handshakes_max: int = key(
        "netty.server.outstandingHandshake.limit",
        config_values.bound,
        "250",
        also="outstandingHandshake.limit",
    )
    """The number of TLS handshakes that may be in progress at once. The server closes further new
    connections. 0 means no limit."""
    tls_detection_ms: int = key("ssl.handshakeDetectionTimeoutMillis", config_values.ms, "5000")
    """The time, in milliseconds, for which a new connection may be silent on a port that accepts
    both TLS and plain connections."""
    connect_tokens_max: int = key(
        "connection_throttle_tokens", config_values.count, "0", also="connectionMaxTokens"
    )
    """Limits the rate at which ZooKeeper's clients connect. Each handshake takes a token from a
    bucket of this size, and is refused when the bucket is empty. 0 means no limit."""
    connect_fill_ms: int = key(
        "connection_throttle_fill_time", config_values.ms, "1", also="connectionTokenFillTime"
    )
    """The interval, in milliseconds, at which the server adds tokens to the bucket of
    `connection_throttle_tokens`."""
    connect_fill_count: int = key(
        "connection_throttle_fill_count", config_values.tokens, "1", also="connectionTokenFillCount"
    )
    """The number of tokens that the server adds to the bucket of `connection_throttle_tokens` in
    each interval."""
    identities_max: int = 128
    """Identities of one connection; each ACL check compares all of them."""
    identity_bytes_max: int = 16 * 1024
    """Size of these identities together: each write of the connection carries them."""
    outstanding_per_connection_max: int = 1000
    """Requests in flight on one connection at which the server pauses reading from it."""
    outstanding_max: int = key(
        "globalOutstandingLimit", config_values.raised(1, "requests"), "1000"
    )
    """The number of writes that may be in progress at once. Beyond it, the server pauses reading
    from clients, and drops no request. The minimum is 1."""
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
    """The interval, in milliseconds, at which the leader looks for empty container znodes and
    expired TTL znodes, and deletes them."""
    container_removals_max: int = key(
        "znode.container.maxPerMinute", config_values.whole(1), "10000", option=True
    )
    """The number of empty container znodes and expired TTL znodes that the leader deletes in one
    check."""
    container_never_used_ms: int = key(
        "znode.container.maxNeverUsedIntervalMs", config_values.bound, "0", option=True
    )
    """The age, in milliseconds, at which the leader deletes a container znode that has never had a
    child. With 0, such a znode stays."""
    request_work_max: int = key("maxRequestWork", config_values.whole(100_000), str(WORK_MAX))
    """The limit on the work that one request may cause.  A key that a range returns counts as 1
    unit, a deleted key as 4, a sorted key as 8, and each 128 bytes of data as 1 more.  A larger
    request on etcd's or Consul's keys is refused.  So is a multi that replaces or deletes too much
    stored data, of which 512 bytes count as 1.  An event of a persistent watch counts as 2 or more.
    If a multi causes too many events, the server closes the connections of the remaining watchers.
    A member does nothing else during a request, so if you raise this limit, raise `failoverTimeout`
    in proportion."""
    ephemerals_at_once: int = 500
    """A session with more of them ends in several transactions
    (`replica.sessions.stepwise_close`)."""
    changes_per_pass: int = 2000
    """After this many changes and events, a pass applies no further entry.  Long reads pause after
    as much work."""
    snap_entries: int = key("snapCount", config_values.raised(2, "transactions"), "100000")
    """The server takes a snapshot after at most this number of transactions. Each member picks a
    random number between half of it and all of it, so that members do not take snapshots at the
    same time. The minimum is 2."""
    snap_bytes: int = key("snapSizeLimitInKb", config_values.snapshot_size, "262144")
    """The server also takes a snapshot when the log has grown by this number of kilobytes, which
    bounds the time of a restart.  ZooKeeper's default is 4 GB. The server lowers the limit to a
    sixteenth of the log's volume or of the memory, if that is less.  With 0, only that sixteenth
    applies."""
    snapshot_slice_nodes: int = 400
    """Znodes encoded in one pass while a snapshot is made."""
    batch_ms: int = 4
    """The longest time that a leader's proposal waits for others to form a batch."""
    data: DataLimits = attrs.field(factory=DataLimits)
    """The bound on stored data, and the retention of history."""
    window_bytes_max: int = 16 * 1024 * 1024
    """Committed entries kept in memory to synchronise learners by DIFF: about 45,000 small ones;
    ZooKeeper keeps 500."""
