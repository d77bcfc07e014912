"""Declares the metrics of `mntr`, which Prometheus gets too: name, type, meaning and value.

The names and types are ZooKeeper's.  Times are in milliseconds, and sizes in bytes.  Events are
counted since the start of the process, or since the last `srst`.
"""

import os
from collections.abc import Iterable, Iterator
from typing import Final

import attrs

from zkpy.admin.families import COUNTER, GAUGE, SUMMARY
from zkpy.admin.view import NS_PER_MS, Answer, ServerView, version_text
from zkpy.base.compiled import COMPILED
from zkpy.base.summary import Samples, Summary
from zkpy.wire.codes import EventType

PERCENTILES: Final = {"p50": 500, "p95": 950, "p99": 990, "p999": 999}
"""Name -> share in thousandths."""
_PEER_STATES: Final = {
    "leader": "leading - broadcast",
    "follower": "following - broadcast",
    "observer": "observing - broadcast",
}


@attrs.define(frozen=True)
class Distribution:
    """A summary with percentiles among the figures; its values are divided by `unit`."""

    samples: Samples
    unit: int = 1
    median_only: bool = False
    """Only the median, and only for Prometheus: ZooKeeper's "basic" summary."""


@attrs.define(frozen=True)
class Metric:
    name: str
    kind: str
    meaning: str
    value: float | str | Summary | Distribution
    """Only `mntr` shows a text."""
    key: str | None = None
    """The member or namespace that the value is for.  `mntr` puts it before the name, and
    Prometheus gets it as a label."""


def monitor(view: ServerView) -> Answer:
    return _flatten_all(read_metrics(view))


def traffic(view: ServerView) -> Answer:
    """The metrics that `srvr` shows too."""
    return _flatten_all(_traffic(view))


def read_metrics(view: ServerView) -> Iterator[Metric]:
    status = view.status
    metrics = view.metrics
    yield Metric("version", GAUGE, "the release", version_text())
    yield Metric(
        "compiled", GAUGE, "1: the compiled core runs; 0: the Python sources", int(COMPILED)
    )
    yield Metric("server_state", GAUGE, "the role of this server", view.mode)
    if view.mode in _PEER_STATES:
        yield Metric("peer_state", GAUGE, "the role and its phase", _PEER_STATES[view.mode])
    yield from _traffic(view)
    yield Metric(
        "num_alive_connections",
        GAUGE,
        "open connections, including the one that asks",
        status.connections,
    )
    yield Metric(
        "outstanding_requests",
        GAUGE,
        "writes of this server's clients that are under way",
        status.outstanding,
    )
    yield Metric("uptime", GAUGE, "time since the start of the process", view.uptime_ms)
    yield Metric("znode_count", GAUGE, "znodes", status.znodes)
    yield Metric("watch_count", GAUGE, "watches of all kinds", status.watches)
    yield Metric("ephemerals_count", GAUGE, "ephemeral znodes", status.ephemerals)
    yield Metric("approximate_data_size", GAUGE, "bytes of all paths and data", status.data_bytes)
    yield Metric(
        "stored_bytes",
        GAUGE,
        "estimated memory of the data of all protocols, without history",
        status.stored_bytes,
    )
    yield Metric(
        "stored_bytes_max",
        GAUGE,
        "bound at which writes that add data are refused; 0 if there is none",
        status.stored_bytes_max,
    )
    yield Metric("global_sessions", GAUGE, "sessions of the ensemble", status.sessions)
    yield Metric("local_sessions", GAUGE, "local sessions of this server", status.local_sessions)
    yield Metric("open_file_descriptor_count", GAUGE, "open files", count_descriptors())
    yield Metric("max_file_descriptor_count", GAUGE, "limit of open files", limit_descriptors())
    yield from _leadership(view)
    yield from _broadcast(view)
    yield from _connections(view)
    yield from _responses(view)
    yield from _watch_events(view)
    yield Metric("disk_low", GAUGE, "1 while the disk is nearly full", int(status.low_space))
    yield Metric(
        "disk_slow",
        GAUGE,
        "1 while the disk is much slower than the others'",
        int(status.slow_disk),
    )
    yield Metric(
        "digest_mismatches_count",
        COUNTER,
        "times that this server's data differed from the leader's or the log's",
        status.served.digest_mismatches,
    )
    yield from _quotas(view)
    yield Metric(
        "fsynctime",
        SUMMARY,
        "time to write and sync a batch of the log",
        Distribution(metrics.sync, NS_PER_MS, median_only=True),
    )
    yield Metric(
        "sync_processor_batch_size",
        SUMMARY,
        "log entries in a batch",
        Distribution(metrics.batch_entries, median_only=True),
    )
    yield Metric(
        "snapshottime",
        SUMMARY,
        "time until a snapshot is durable; requests are served meanwhile",
        Distribution(metrics.snapshot, NS_PER_MS, median_only=True),
    )
    yield Metric(
        "dbinittime",
        SUMMARY,
        "time to read snapshot and log at the start",
        Distribution(metrics.start, NS_PER_MS, median_only=True),
    )
    yield Metric(
        "startup_txns_loaded",
        SUMMARY,
        "log entries read at the start",
        Distribution(metrics.start_entries, median_only=True),
    )
    yield Metric(
        "readlatency", SUMMARY, "latency of reads, sampled", Distribution(metrics.reads, NS_PER_MS)
    )
    yield Metric(
        "updatelatency",
        SUMMARY,
        "latency of writes, sampled; to open or close a session is one",
        Distribution(metrics.updates, NS_PER_MS),
    )
    yield from _timings(view)


def _traffic(view: ServerView) -> Iterator[Metric]:
    latency = view.metrics.latency
    yield Metric(
        "avg_latency",
        GAUGE,
        "mean time from the arrival of a client's bytes to the reply",
        latency.average(NS_PER_MS),
    )
    yield Metric(
        "min_latency",
        GAUGE,
        "shortest time from the arrival of a client's bytes to the reply",
        latency.least // NS_PER_MS,
    )
    yield Metric(
        "max_latency",
        GAUGE,
        "longest time from the arrival of a client's bytes to the reply",
        latency.greatest // NS_PER_MS,
    )
    yield Metric(
        "packets_received",
        GAUGE,
        "requests, handshakes and four-letter words",
        view.status.packets_received - view.metrics.packets_received_before,
    )
    yield Metric(
        "packets_sent",
        GAUGE,
        "replies and watch events",
        view.status.packets_sent - view.metrics.packets_sent_before,
    )


def _quotas(view: ServerView) -> Iterator[Metric]:
    """One set for each namespace, the first element of a path."""
    for namespace, quota in view.status.quotas().items():
        yield Metric(
            "quota_count_limit_per_namespace",
            GAUGE,
            "znodes allowed below the first element of a path",
            quota.count_hard,
            key=namespace,
        )
        yield Metric(
            "quota_bytes_limit_per_namespace",
            GAUGE,
            "bytes allowed below the first element of a path",
            quota.bytes_hard,
            key=namespace,
        )
        yield Metric(
            "quota_count_usage_per_namespace",
            GAUGE,
            "znodes below the first element of a path, with a quota",
            quota.used_count,
            key=namespace,
        )
        yield Metric(
            "quota_bytes_usage_per_namespace",
            GAUGE,
            "bytes below the first element of a path, with a quota",
            quota.used_bytes,
            key=namespace,
        )
    for namespace, count in view.status.served.quota_refusals.items():
        yield Metric(
            "quota_exceeded_error_per_namespace",
            COUNTER,
            "writes refused because of a quota",
            count,
            key=namespace,
        )


def _connections(view: ServerView) -> Iterator[Metric]:
    """A handshake that got no token counts as a rejected connection."""
    metrics = view.metrics
    served = view.status.served
    yield Metric(
        "connection_request_count", COUNTER, "accepted handshakes", served.connection_requests
    )
    yield Metric(
        "connection_rejected",
        COUNTER,
        "connections beyond a limit, and handshakes without a token",
        metrics.connections_rejected + served.connections_throttled,
    )
    yield Metric(
        "connection_revalidate_count",
        COUNTER,
        "clients that reconnected with a session",
        served.connections_resumed,
    )
    yield Metric(
        "revalidate_count",
        COUNTER,
        "sessions that other members asked this leader about",
        served.claims,
    )
    yield Metric(
        "auth_failed_count", GAUGE, "refused auth packets and SASL exchanges", served.auths_failed
    )
    yield Metric(
        "tls_handshake_exceeded",
        COUNTER,
        "connections closed because too many TLS handshakes were in progress",
        metrics.handshakes_exceeded,
    )
    yield Metric(
        "unsuccessful_handshake", COUNTER, "failed TLS handshakes", metrics.handshakes_failed
    )
    yield Metric("outstanding_tls_handshake", GAUGE, "TLS handshakes in progress", view.handshakes)
    yield Metric(
        "connection_drop_count",
        COUNTER,
        "connections that clients ended without closing their session",
        metrics.connections_lost,
    )
    yield Metric(
        "connection_dropped",
        COUNTER,
        "connections that the server ended because the client did not read",
        metrics.connections_dropped,
    )
    yield Metric(
        "cnxn_closed_without_zk_server_running",
        COUNTER,
        "handshakes refused because there was no quorum",
        served.connections_without_service,
    )
    yield Metric(
        "sessionless_connections_expired",
        COUNTER,
        "connections closed because no handshake came in time",
        served.handshakes_expired,
    )
    yield Metric(
        "stale_sessions_expired",
        COUNTER,
        "expired sessions; local ones at their server, others at the leader",
        served.sessions_expired,
    )
    yield Metric(
        "throttled_ops",
        COUNTER,
        "requests refused because the disk was nearly full",
        served.ops_throttled,
    )
    yield Metric(
        "request_throttle_wait_count",
        COUNTER,
        "pauses in reading from a client because of too many writes",
        metrics.connections_held,
    )
    yield Metric(
        "connection_token_deficit",
        SUMMARY,
        "tokens missing from a full bucket at a handshake",
        served.token_deficit,
    )


def _responses(view: ServerView) -> Iterator[Metric]:
    """As in ZooKeeper, events count among the sizes and not among the bytes of responses."""
    sizes = view.status.sizes
    watch_bytes = view.status.served.watch_bytes
    yield Metric("bytes_received_count", COUNTER, "bytes from clients", view.metrics.bytes_received)
    yield Metric("bytes_sent_count", COUNTER, "bytes to clients", view.metrics.bytes_sent)
    # Some events may be noted and not written yet, or never: their role ended.
    yield Metric("response_bytes", COUNTER, "bytes of replies", max(0, sizes.total - watch_bytes))
    yield Metric("watch_bytes", COUNTER, "bytes of watch events", watch_bytes)
    yield Metric(
        "last_client_response_size",
        GAUGE,
        "size of the last reply or event; -1 before the first",
        sizes.last,
    )
    yield Metric(
        "min_client_response_size", GAUGE, "size of the smallest reply or event", sizes.least
    )
    yield Metric(
        "max_client_response_size", GAUGE, "size of the largest reply or event", sizes.greatest
    )


def _watch_events(view: ServerView) -> Iterator[Metric]:
    words = {
        EventType.NODE_CREATED: "created",
        EventType.NODE_DELETED: "deleted",
        EventType.NODE_DATA_CHANGED: "changed",
        EventType.NODE_CHILDREN_CHANGED: "children",
    }
    for event, word in words.items():
        yield Metric(
            f"node_{word}_watch_count",
            SUMMARY,
            "connections notified by one event",
            view.status.told.get(event, Summary()),
        )


def _leadership(view: ServerView) -> Iterator[Metric]:
    """Figures that only a leader, or a member of an ensemble, has."""
    status = view.status
    if not status.standalone:
        yield Metric(
            "quorum_size",
            GAUGE,
            "number of voters, without those that have the weight 0",
            status.voters,
        )
    since_ms = status.leading_since_ms
    if view.mode != "leader" or status.proposal_sizes is None or since_ms is None:
        return
    last, least, greatest = status.proposal_sizes
    unvoiced = status.learners - status.synced_followers - status.synced_observers
    yield Metric("learners", GAUGE, "members connected to this leader", status.learners)
    yield Metric("synced_followers", GAUGE, "synchronised voters", status.synced_followers)
    yield Metric("synced_observers", GAUGE, "synchronised observers", status.synced_observers)
    yield Metric(
        "synced_non_voting_followers",
        GAUGE,
        "synchronised servers that are not in the configuration",
        unvoiced,
    )
    yield Metric(
        "pending_syncs",
        GAUGE,
        "clients' sync requests that wait for a quorum",
        status.pending_syncs,
    )
    yield Metric(
        "leader_uptime", GAUGE, "time since this server became the leader", view.now_ms - since_ms
    )
    yield Metric(
        "max_learner_lag",
        GAUGE,
        "log entries that the slowest synchronised member has not acknowledged",
        status.lag,
    )
    yield Metric(
        "last_proposal_size", GAUGE, "size of the last log entry; -1 before the first", last
    )
    yield Metric("min_proposal_size", GAUGE, "size of the smallest log entry", least)
    yield Metric("max_proposal_size", GAUGE, "size of the largest log entry", greatest)


def _broadcast(view: ServerView) -> Iterator[Metric]:
    """The counts include entries that zab writes for itself."""
    status = view.status
    counts = status.counts
    if not status.standalone:
        yield Metric("current_epoch", GAUGE, "grows with each new leader", status.epoch)
        if view.mode != "leader":
            yield Metric(
                "learner_lag",
                GAUGE,
                "committed log entries that the disk of this server still lacks",
                status.lag,
            )
    yield Metric(
        "looking_count",
        COUNTER,
        "elections with this server; 1 after an undisturbed start",
        counts.looked,
    )
    yield Metric(
        "leader_changes_count",
        COUNTER,
        "times that this server went on to serve under a new leader",
        counts.leader_changes,
    )
    yield Metric(
        "leader_doubts_count",
        COUNTER,
        "times that the leader was silent for failoverTimeout",
        counts.doubts,
    )
    yield Metric(
        "proposal_count", COUNTER, "log entries that this leader proposed", counts.proposed
    )
    yield Metric(
        "commit_count", COUNTER, "proposed log entries that were committed", counts.committed
    )
    yield Metric(
        "diff_count",
        COUNTER,
        "members synchronised by missing log entries",
        status.timings.diffs.count,
    )
    yield Metric(
        "snap_count", COUNTER, "members synchronised by a snapshot", status.timings.snaps.count
    )
    yield Metric(
        "learner_proposal_received_count",
        COUNTER,
        "log entries proposed to this follower or observer",
        counts.received,
    )
    yield Metric(
        "learner_commit_received_count",
        COUNTER,
        "log entries committed, as this follower or observer heard",
        counts.commits_received,
    )


def _timings(view: ServerView) -> Iterator[Metric]:
    """Only the leader shows how long each member takes to acknowledge."""
    timings = view.status.timings
    yield Metric("election_time", SUMMARY, "time to elect a leader", timings.election)
    yield Metric(
        "unavailable_time",
        SUMMARY,
        "from the loss of the leader, or the start, until this server served",
        timings.unavailable,
    )
    yield Metric(
        "leader_unavailable_time",
        SUMMARY,
        "unavailable_time, if this server became the leader",
        timings.leader_unavailable,
    )
    yield Metric(
        "follower_sync_time",
        SUMMARY,
        "time to synchronise a follower with the leader",
        timings.follower_sync,
    )
    yield Metric(
        "observer_sync_time",
        SUMMARY,
        "time to synchronise an observer with the leader",
        timings.observer_sync,
    )
    yield Metric(
        "inflight_diff_count",
        SUMMARY,
        "members that were being synchronised at once by log entries",
        timings.diffs,
    )
    yield Metric(
        "inflight_snap_count",
        SUMMARY,
        "members that were being synchronised at once by a snapshot",
        timings.snaps,
    )
    yield Metric(
        "quorum_ack_latency",
        SUMMARY,
        "from a proposal until a quorum has it on disk, sampled",
        Distribution(timings.quorum_ack),
    )
    if view.mode == "leader":
        for sid, samples in sorted(timings.acks.items()):
            yield Metric(
                "ack_latency",
                SUMMARY,
                "from a proposal until this member has it on disk, sampled",
                Distribution(samples),
                key=str(sid),
            )


def _flatten_all(metrics: Iterable[Metric]) -> Answer:
    answer: dict[str, object] = {}
    for metric in metrics:
        name = metric.name
        if metric.key is not None:
            name = f"{metric.key}_{name}"
        answer |= _flatten(name, metric.value)
    return answer


def _flatten(name: str, figure: object) -> dict[str, object]:
    """The parts of a figure, under ZooKeeper's names."""
    if isinstance(figure, Summary):
        return _parts(name, figure)
    if isinstance(figure, Distribution):
        samples, unit = figure.samples, figure.unit
        if figure.median_only:
            return _parts(name, samples.summary(), unit)
        values = samples.percentiles(tuple(PERCENTILES.values()))
        shown = {f"{word}_{name}": v // unit for word, v in zip(PERCENTILES, values, strict=True)}
        return {**_parts(name, samples.summary(), unit), **shown}
    return {name: figure}


def _parts(name: str, summary: Summary, unit: int = 1) -> dict[str, object]:
    return {
        f"avg_{name}": summary.average(unit),
        f"min_{name}": summary.least // unit,
        f"max_{name}": summary.greatest // unit,
        f"cnt_{name}": summary.count,
        f"sum_{name}": summary.total // unit,
    }


def count_descriptors() -> int:
    """-1 where the system does not provide the number."""
    try:
        # Linux 6.2 and later have it as the size; to list thousands takes milliseconds.
        return os.stat("/proc/self/fd").st_size or len(os.listdir("/proc/self/fd")) - 1
    except OSError:
        return -1


def measure_memory() -> tuple[int, int]:
    """The virtual and the resident bytes of this process; 0 where the system does not tell."""
    try:
        with open("/proc/self/statm", "rb") as file:
            virtual, resident, *_ = map(int, file.read().split())
    except OSError:
        return 0, 0
    page = os.sysconf("SC_PAGE_SIZE")
    return virtual * page, resident * page


def limit_descriptors() -> int:
    import resource  # POSIX only, and nothing else needs it

    return resource.getrlimit(resource.RLIMIT_NOFILE)[0]
