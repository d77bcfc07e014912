"""The metrics that ZooKeeper has no names for: those of etcd, and those of all three protocols.

Figures that etcd has keep its names, so that its dashboards and alert rules work.  The others begin
with `zkpy_`.
"""

from collections.abc import Iterator
from typing import Final

from zkpy.admin.families import Family, Labels, histogram, labelled, one, totals
from zkpy.admin.protocols import GRPC_CODES, find_totals
from zkpy.admin.view import ServerView
from zkpy.base.traffic import Traffic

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
    yield one("zkpy_serving", "gauge", view.mode not in ("", "read-only"))
    yield one("zkpy_is_leader", "gauge", view.mode in ("leader", "standalone"))
    yield labelled("zkpy_requests_total", "counter", [(at, each.requests) for at, each in found])
    yield labelled("zkpy_request_errors_total", "counter", errors)
    yield Family("zkpy_request_duration_seconds", "summary", times)
    yield histogram("zkpy_sync_duration_seconds", [((), view.metrics.sync_buckets)])
    ends = [((("file", path),), end.timestamp()) for path, end in view.expiries().items()]
    yield labelled("zkpy_certificate_expiry_seconds", "gauge", ends)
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
    failed = sum(each.results.get(GRPC_CODES.index("Unavailable"), 0) for each in writes)
    yield from _grpc_families(metrics.etcd)
    yield histogram("etcd_disk_wal_fsync_duration_seconds", [((), metrics.sync_buckets)])
    yield one("etcd_server_proposals_pending", "gauge", pending)
    if view.status.stored_bytes_max:
        yield one("etcd_server_quota_backend_bytes", "gauge", view.status.stored_bytes_max)
    for name, value in {
        "etcd_server_leader_changes_seen_total": view.status.counts.leader_changes,
        "etcd_server_proposals_committed_total": entries,
        "etcd_server_proposals_applied_total": entries,
        "etcd_server_proposals_failed_total": failed,
        "etcd_network_client_grpc_received_bytes_total": metrics.etcd.bytes_received,
        "etcd_network_client_grpc_sent_bytes_total": metrics.etcd.bytes_sent,
        "etcd_network_peer_received_bytes_total": metrics.members.bytes_received,
        "etcd_network_peer_sent_bytes_total": metrics.members.bytes_sent,
    }.items():
        yield one(name, "counter", value)


def _grpc_families(traffic: Traffic) -> Iterator[Family]:
    methods = [(_grpc_labels(name), each) for name, each in traffic.methods.items()]
    handled = [
        ((("grpc_code", GRPC_CODES[code]), *labels), count)
        for labels, each in methods
        for code, count in each.results.items()
    ]
    timed = [(labels, each.durations) for labels, each in methods if each.durations.count]
    yield labelled("grpc_server_started_total", "counter", [(at, m.started) for at, m in methods])
    yield labelled("grpc_server_handled_total", "counter", handled)
    yield histogram("grpc_server_handling_seconds", timed)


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
    yield labelled("zkpy_consul_requests_total", "counter", answered)
    yield histogram("zkpy_consul_request_duration_seconds", timed)
    yield labelled("zkpy_health_checks", "gauge", checks)
