"""The metrics that ZooKeeper has no names for: those of etcd, and those of all three protocols.

Figures that etcd has keep its names, so that its dashboards and alert rules work.  The others begin
with `zkpy_`.
"""

from collections.abc import Iterator
from typing import Final

from zkpy.admin.families import (
    COUNTER,
    GAUGE,
    SUMMARY,
    Family,
    Labels,
    histogram,
    labelled,
    one,
    totals,
)
from zkpy.admin.protocols import find_totals
from zkpy.admin.view import ServerView
from zkpy.base.traffic import Traffic
from zkpy.wire import grpc_status

_GRPC_TYPES: Final = {
    "etcdserverpb.Watch/Watch": "bidi_stream",
    "etcdserverpb.Lease/LeaseKeepAlive": "bidi_stream",
    "etcdserverpb.KV/RangeStream": "server_stream",
    "etcdserverpb.Maintenance/Snapshot": "server_stream",
    "grpc.health.v1.Health/Watch": "server_stream",
    "v3electionpb.Election/Observe": "server_stream",
}
"""All other methods are `unary`."""
_WRITES: Final = tuple(f"etcdserverpb.KV/{name}" for name in ("Put", "DeleteRange", "Txn"))


def protocol_families(view: ServerView) -> Iterator[Family]:
    found = [((("protocol", name),), each) for name, each in find_totals(view).items()]
    errors = [
        ((*labels, ("code", code)), count)
        for labels, each in found
        for code, count in each.errors.items()
    ]
    times = [one for labels, each in found for one in totals(each.timed, each.seconds, labels)]
    yield one(
        "zkpy_serving",
        GAUGE,
        "1 while this server is part of a quorum and serves clients",
        view.mode not in ("", "read-only"),
    )
    yield one(
        "zkpy_is_leader",
        GAUGE,
        "1 on the leader, and on a server that is alone",
        view.mode in ("leader", "standalone"),
    )
    yield labelled(
        "zkpy_requests_total",
        COUNTER,
        "requests of each protocol",
        [(at, each.requests) for at, each in found],
    )
    yield labelled(
        "zkpy_request_errors_total",
        COUNTER,
        "failed requests, without ordinary answers such as a missing key",
        errors,
    )
    yield Family(
        "zkpy_request_duration_seconds",
        SUMMARY,
        "time until the answer, without requests that wait on purpose",
        times,
    )
    yield histogram(
        "zkpy_sync_duration_seconds",
        "time to write and sync a batch of the log",
        [((), view.metrics.sync_buckets)],
    )
    if view.earliest_point_ms:
        yield labelled(
            "zkpy_undo_earliest_timestamp_seconds",
            GAUGE,
            "the earliest point to which an undo can go back, since 1970",
            [((), view.earliest_point_ms / 1000)],
        )
    ends = [((("file", path),), end.timestamp()) for path, end in view.expiries().items()]
    yield labelled(
        "zkpy_certificate_expiry_seconds",
        GAUGE,
        "when a certificate of this server expires, since 1970",
        ends,
    )
    if view.config.etcd.address is not None:
        yield from view.etcd_families()
        yield from _etcd_families(view)
    if view.config.catalog.address is not None:
        yield from _consul_families(view)


def _etcd_families(view: ServerView) -> Iterator[Family]:
    """The figures of the whole server under etcd's names."""
    metrics, entries = view.metrics, view.metrics.batch_entries.summary().total
    writes = [each for name, each in metrics.etcd.methods.items() if name in _WRITES]
    pending = sum(each.started - sum(each.results.values()) for each in writes)
    failed = sum(each.results.get(grpc_status.UNAVAILABLE, 0) for each in writes)
    yield from _grpc_families(metrics.etcd)
    yield histogram(
        "etcd_disk_wal_fsync_duration_seconds",
        "time to write and sync a batch of the log",
        [((), metrics.sync_buckets)],
    )
    yield one(
        "etcd_server_proposals_pending",
        GAUGE,
        "puts, deletes and transactions that are under way",
        pending,
    )
    if view.status.stored_bytes_max:
        yield one(
            "etcd_server_quota_backend_bytes",
            GAUGE,
            "maxDataBytes, if it is set",
            view.status.stored_bytes_max,
        )
    yield leader_changes_family(view.status.counts.leader_changes)
    yield one(
        "etcd_server_proposals_committed_total",
        COUNTER,
        "log entries that this server has written, of all protocols",
        entries,
    )
    yield one("etcd_server_proposals_applied_total", COUNTER, "the same", entries)
    yield one(
        "etcd_server_proposals_failed_total",
        COUNTER,
        "puts, deletes and transactions that ended as Unavailable",
        failed,
    )
    yield one(
        "etcd_network_client_grpc_received_bytes_total",
        COUNTER,
        "bytes from etcd's clients over gRPC",
        metrics.etcd.bytes_received,
    )
    yield one(
        "etcd_network_client_grpc_sent_bytes_total",
        COUNTER,
        "bytes to etcd's clients over gRPC",
        metrics.etcd.bytes_sent,
    )
    yield one(
        "etcd_network_peer_received_bytes_total",
        COUNTER,
        "bytes from other members",
        metrics.members.bytes_received,
    )
    yield one(
        "etcd_network_peer_sent_bytes_total",
        COUNTER,
        "bytes to other members",
        metrics.members.bytes_sent,
    )


def leader_changes_family(count: int) -> Family:
    return one(
        "etcd_server_leader_changes_seen_total",
        COUNTER,
        "times that this server went on to serve under a new leader",
        count,
    )


def _grpc_families(traffic: Traffic) -> Iterator[Family]:
    methods = [(_grpc_labels(name), each) for name, each in traffic.methods.items()]
    handled = [
        ((("grpc_code", grpc_status.NAMES[code]), *labels), count)
        for labels, each in methods
        for code, count in each.results.items()
    ]
    timed = [(labels, each.durations) for labels, each in methods if each.durations.count]
    yield labelled(
        "grpc_server_started_total",
        COUNTER,
        "calls of etcd's clients, by gRPC or JSON",
        [(at, m.started) for at, m in methods],
    )
    yield labelled(
        "grpc_server_handled_total", COUNTER, "calls of etcd's clients that have ended", handled
    )
    yield histogram(
        "grpc_server_handling_seconds",
        "duration of calls, without watches, locks and elections",
        timed,
    )


def _grpc_labels(name: str) -> Labels:
    service, _, method = name.partition("/")
    kind = _GRPC_TYPES.get(name, "unary")
    return ("grpc_method", method), ("grpc_service", service), ("grpc_type", kind)


def _consul_families(view: ServerView) -> Iterator[Family]:
    routes = [((("route", name),), each) for name, each in view.metrics.consul.methods.items()]
    answered = [
        ((*labels, ("code", str(status))), count)
        for labels, each in routes
        for status, count in each.results.items()
    ]
    timed = [(labels, each.durations) for labels, each in routes if each.durations.count]
    checks = [((("status", status),), count) for status, count in view.count_checks().items()]
    yield labelled(
        "zkpy_consul_requests_total", COUNTER, "answered requests of Consul's clients", answered
    )
    yield histogram(
        "zkpy_consul_request_duration_seconds",
        "time until the answer, without blocking queries",
        timed,
    )
    yield labelled(
        "zkpy_health_checks", GAUGE, "health checks of the services in Consul's catalog", checks
    )
