"""All figures of a server by ZooKeeper's names, for mntr and Prometheus."""

import os
from typing import Final

import attrs

from zkpy.admin.view import NS_PER_MS, Answer, ServerView, version_text
from zkpy.base.compiled import COMPILED
from zkpy.base.summary import Samples, Summary
from zkpy.wire.codes import EventType

PERCENTILES: Final = {"p50": 500, "p95": 950, "p99": 990, "p999": 999}
"""Name -> share in thousandths."""


@attrs.define(frozen=True)
class Distribution:
    """A summary with percentiles among the figures; its values are divided by `unit`."""

    samples: Samples
    unit: int = 1
    median_only: bool = False
    """Only the median, and only for Prometheus: ZooKeeper's "basic" summary."""


def monitor(view: ServerView) -> Answer:
    answer: dict[str, object] = {}
    for name, figure in figures(view).items():
        answer |= _flatten(name, figure)
    return answer


def figures(view: ServerView) -> Answer:
    """All figures by ZooKeeper's names: numbers, words, `Summary`s and `Distribution`s."""
    status, metrics = view.status, view.metrics
    return {
        "version": version_text(),
        "compiled": int(COMPILED),
        "server_state": view.mode,
        **_peer_state(view),
        **traffic(view),
        "num_alive_connections": view.status.connections,
        "outstanding_requests": status.outstanding,
        "uptime": view.uptime_ms,
        "znode_count": status.znodes,
        "watch_count": status.watches,
        "ephemerals_count": status.ephemerals,
        "approximate_data_size": status.data_bytes,
        "stored_bytes": status.stored_bytes,
        "stored_bytes_max": status.stored_bytes_max,
        "global_sessions": status.sessions,
        "local_sessions": status.local_sessions,
        "open_file_descriptor_count": count_descriptors(),
        "max_file_descriptor_count": limit_descriptors(),
        **_leadership(view),
        **_broadcast(view),
        **_connections(view),
        **_responses(view),
        **_watch_events(view),
        "disk_low": int(status.low_space),
        "disk_slow": int(status.slow_disk),
        "digest_mismatches_count": status.served.digest_mismatches,
        **_quotas(view),
        "fsynctime": Distribution(metrics.sync, NS_PER_MS, median_only=True),
        "sync_processor_batch_size": Distribution(metrics.batch_entries, median_only=True),
        "snapshottime": Distribution(metrics.snapshot, NS_PER_MS, median_only=True),
        "dbinittime": Distribution(metrics.start, NS_PER_MS, median_only=True),
        "startup_txns_loaded": Distribution(metrics.start_entries, median_only=True),
        "readlatency": Distribution(metrics.reads, NS_PER_MS),
        "updatelatency": Distribution(metrics.updates, NS_PER_MS),
        **_timings(view),
    }


def traffic(view: ServerView) -> Answer:
    """Since the start, or the last srst."""
    latency = view.metrics.latency
    return {
        "avg_latency": latency.average(NS_PER_MS),
        "min_latency": latency.least // NS_PER_MS,
        "max_latency": latency.greatest // NS_PER_MS,
        "packets_received": view.status.packets_received - view.metrics.packets_received_before,
        "packets_sent": view.status.packets_sent - view.metrics.packets_sent_before,
    }


def _quotas(view: ServerView) -> Answer:
    """One set for each namespace, the first element of a path."""
    found: dict[str, object] = {}
    for namespace, quota in view.status.quotas().items():
        found[f"{namespace}_quota_count_limit_per_namespace"] = quota.count_hard
        found[f"{namespace}_quota_bytes_limit_per_namespace"] = quota.bytes_hard
        found[f"{namespace}_quota_count_usage_per_namespace"] = quota.used_count
        found[f"{namespace}_quota_bytes_usage_per_namespace"] = quota.used_bytes
    for namespace, count in view.status.served.quota_refusals.items():
        found[f"{namespace}_quota_exceeded_error_per_namespace"] = count
    return found


def _connections(view: ServerView) -> Answer:
    """A handshake that got no token counts as a rejected connection."""
    metrics, served = view.metrics, view.status.served
    return {
        "connection_request_count": served.connection_requests,
        "connection_rejected": metrics.connections_rejected + served.connections_throttled,
        "connection_revalidate_count": served.connections_resumed,
        "revalidate_count": served.claims,
        "auth_failed_count": served.auths_failed,
        "tls_handshake_exceeded": metrics.handshakes_exceeded,
        "unsuccessful_handshake": metrics.handshakes_failed,
        "outstanding_tls_handshake": view.handshakes,
        "connection_drop_count": metrics.connections_lost,
        "connection_dropped": metrics.connections_dropped,
        "cnxn_closed_without_zk_server_running": served.connections_without_service,
        "sessionless_connections_expired": served.handshakes_expired,
        "stale_sessions_expired": served.sessions_expired,
        "throttled_ops": served.ops_throttled,
        "request_throttle_wait_count": metrics.connections_held,
        "connection_token_deficit": served.token_deficit,
    }


def _responses(view: ServerView) -> Answer:
    """As in ZooKeeper, events count among the sizes and not among the bytes of responses."""
    sizes, watch_bytes = view.status.sizes, view.status.served.watch_bytes
    return {
        "bytes_received_count": view.metrics.bytes_received,
        "bytes_sent_count": view.metrics.bytes_sent,
        # Some events may be noted and not written yet, or never: their role ended.
        "response_bytes": max(0, sizes.total - watch_bytes),
        "watch_bytes": watch_bytes,
        "last_client_response_size": sizes.last,
        "min_client_response_size": sizes.least,
        "max_client_response_size": sizes.greatest,
    }


def _watch_events(view: ServerView) -> Answer:
    words = {
        EventType.NODE_CREATED: "created",
        EventType.NODE_DELETED: "deleted",
        EventType.NODE_DATA_CHANGED: "changed",
        EventType.NODE_CHILDREN_CHANGED: "children",
    }
    answer: dict[str, object] = {}
    for event, word in words.items():
        answer[f"node_{word}_watch_count"] = view.status.told.get(event, Summary())
    return answer


def _peer_state(view: ServerView) -> Answer:
    """The state of a member of an ensemble, in ZooKeeper's words."""
    words = {
        "leader": "leading - broadcast",
        "follower": "following - broadcast",
        "observer": "observing - broadcast",
    }
    return {"peer_state": words[view.mode]} if view.mode in words else {}


def _leadership(view: ServerView) -> Answer:
    """Figures that only a leader, or a member of an ensemble, has."""
    status = view.status
    shared = {} if status.standalone else {"quorum_size": status.voters}
    since_ms = status.leading_since_ms
    if view.mode != "leader" or status.proposal_sizes is None or since_ms is None:
        return shared
    last, least, greatest = status.proposal_sizes
    unvoiced = status.learners - status.synced_followers - status.synced_observers
    return {
        **shared,
        "learners": status.learners,
        "synced_followers": status.synced_followers,
        "synced_observers": status.synced_observers,
        "synced_non_voting_followers": unvoiced,
        "pending_syncs": status.pending_syncs,
        "leader_uptime": view.now_ms - since_ms,
        "max_learner_lag": status.lag,
        "last_proposal_size": last,
        "min_proposal_size": least,
        "max_proposal_size": greatest,
    }


def _broadcast(view: ServerView) -> Answer:
    """The counts include entries that zab writes for itself."""
    status, counts = view.status, view.status.counts
    member = {"current_epoch": status.epoch}
    if view.mode != "leader":
        member["learner_lag"] = status.lag
    return {
        **({} if status.standalone else member),
        "looking_count": counts.looked,
        "leader_changes_count": counts.leader_changes,
        "leader_doubts_count": counts.doubts,
        "proposal_count": counts.proposed,
        "commit_count": counts.committed,
        "diff_count": status.timings.diffs.count,
        "snap_count": status.timings.snaps.count,
        "learner_proposal_received_count": counts.received,
        "learner_commit_received_count": counts.commits_received,
    }


def _timings(view: ServerView) -> Answer:
    """Only the leader shows how long each member takes to acknowledge."""
    timings = view.status.timings
    acks = timings.acks if view.mode == "leader" else {}
    answer: dict[str, object] = {
        "election_time": timings.election,
        "unavailable_time": timings.unavailable,
        "leader_unavailable_time": timings.leader_unavailable,
        "follower_sync_time": timings.follower_sync,
        "observer_sync_time": timings.observer_sync,
        "inflight_diff_count": timings.diffs,
        "inflight_snap_count": timings.snaps,
        "quorum_ack_latency": Distribution(timings.quorum_ack),
    }
    for sid, samples in sorted(acks.items()):
        answer[f"{sid}_ack_latency"] = Distribution(samples)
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
