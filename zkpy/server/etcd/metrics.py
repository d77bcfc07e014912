"""`/metrics` on the port of etcd's clients: what this server can say under etcd's names.

Dashboards, alerts and `etcdctl check datascale` look for them.  zkpy's own are on the ports of
`zkpy.admin`.
"""

from typing import Final

from zkpy.admin.prometheus import Family, Sample, process_families, show
from zkpy.etcd.api import EtcdService
from zkpy.etcd.cluster import VERSION

_COUNTERS: Final = ("etcd_server_leader_changes_seen_total",)


def render(api: EtcdService) -> str:
    status = api.status
    numbers = {
        "etcd_server_has_leader": status.leader != 0,
        "etcd_server_is_leader": status.leader == status.member_id,
        "etcd_server_leader_changes_seen_total": api.leader_changes,
        "etcd_mvcc_db_total_size_in_bytes": status.size,
        "etcd_mvcc_db_total_size_in_use_in_bytes": status.size,
        "etcd_debugging_mvcc_keys_total": api.keys.count(),
        "etcd_debugging_mvcc_current_revision": status.revision,
        "etcd_debugging_mvcc_compact_revision": status.compacted,
        "etcd_debugging_mvcc_watcher_total": len(api.watches),
        "etcd_debugging_mvcc_watch_stream_total": len(api.watch_streams),
    }
    words = {
        "etcd_server_id": ("server_id", f"{status.member_id:x}"),
        "etcd_server_version": ("server_version", VERSION),
        "etcd_cluster_version": ("cluster_version", VERSION.rpartition(".")[0]),
    }
    families = [
        Family(name, "counter" if name in _COUNTERS else "gauge", [Sample("", (), float(value))])
        for name, value in numbers.items()
    ]
    families += [Family(name, "gauge", [Sample("", (word,), 1.0)]) for name, word in words.items()]
    return "".join(map(show, (*families, *process_families())))
