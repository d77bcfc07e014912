"""Counters and summaries of one server, which `zkpy.server` keeps and commands read.

None is updated for each request, only for each read from a client and each write to one, which
may hold many requests.
"""

from dataclasses import dataclass, field

from zkpy.base.counters import reset_counters
from zkpy.base.summary import Samples, Summary
from zkpy.base.traffic import Durations, Traffic


@dataclass(eq=False, slots=True)
class Metrics:
    """What `zkpy.server` counts; durations are in nanoseconds.  The core counts requests and
    replies."""

    latency: Summary = field(default_factory=Summary)
    """From the arrival of a client's bytes to the next bytes written to it: one sample for all
    requests that arrived and were answered together.  Each connection keeps its own as well."""
    reads: Samples = field(default_factory=Samples)
    """The latency of one answer in each pass of the loop, if it answered no write."""
    updates: Samples = field(default_factory=Samples)
    """The latency of one answer in each pass of the loop, if it answered a write."""
    sync: Samples = field(default_factory=Samples)
    """Time to write one batch to the log and sync it."""
    sync_buckets: Durations = field(default_factory=Durations)
    """The times of `sync` as a histogram, which etcd's dashboards need."""
    slow_syncs: int = 0
    """Batches that took `fsync.warningthresholdms` or longer."""
    batch_entries: Samples = field(default_factory=Samples)
    """Log entries in each batch."""
    snapshot: Samples = field(default_factory=Samples)
    """Time to write one snapshot, from its first slice until it is durable."""
    start: Samples = field(default_factory=Samples)
    """Time to read snapshot and log at the start: one sample."""
    start_entries: Samples = field(default_factory=Samples)
    """Log entries that were read at the start: one sample."""
    connections_rejected: int = 0
    connections_lost: int = 0
    """Connections that the client closed without closing its session."""
    connections_dropped: int = 0
    """Connections closed because the client did not read its answers."""
    handshakes_failed: int = 0
    """Failed TLS handshakes."""
    handshakes_exceeded: int = 0
    """Connections closed because too many TLS handshakes were in progress."""
    connections_held: int = 0
    """How often the server paused reading from a client because it had too many requests."""
    bytes_received: int = 0
    bytes_sent: int = 0
    packets_received_before: int = 0
    """The core's count at the last `srst`, which is subtracted from later ones."""
    packets_sent_before: int = 0
    etcd: Traffic = field(default_factory=Traffic)
    """The calls of etcd's clients.  `srst` is ZooKeeper's command, and does not reset them."""
    consul: Traffic = field(default_factory=Traffic)
    members: Traffic = field(default_factory=Traffic)
    """The bytes on the links to other members."""

    def reset(self, packets_received: int, packets_sent: int) -> None:
        """Start again from zero; the arguments are the core's counts so far."""
        reset_counters(self)
        self.packets_received_before = packets_received
        self.packets_sent_before = packets_sent
