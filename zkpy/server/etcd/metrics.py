"""The metrics of etcd's keyspace and member, under etcd's names.

Dashboards, alerts and `etcdctl check datascale` look for them.  `zkpy.admin.protocol_metrics` adds
the figures of the whole server.
"""

from collections.abc import Iterator

from zkpy.admin.families import Family, labelled, one, show
from zkpy.admin.prometheus import process_families
from zkpy.etcd.api import EtcdService
from zkpy.etcd.cluster import VERSION


def key_families(api: EtcdService, *, has_all_watches: bool) -> Iterator[Family]:
    """With readers, each process knows only the watches of its own clients."""
    status, size = api.keys.status(), api.keys.stored_bytes()
    numbers = {
        "etcd_server_has_leader": status.leader != 0,
        "etcd_server_is_leader": status.leader == status.member_id,
        "etcd_mvcc_db_total_size_in_bytes": size,
        "etcd_mvcc_db_total_size_in_use_in_bytes": size,
        "etcd_debugging_mvcc_keys_total": api.keys.count(),
        "etcd_debugging_mvcc_current_revision": status.revision,
        "etcd_debugging_mvcc_compact_revision": status.compacted,
    }
    if has_all_watches:
        numbers["etcd_debugging_mvcc_watcher_total"] = len(api.watches)
        numbers["etcd_debugging_mvcc_watch_stream_total"] = len(api.watch_streams)
    words = {
        "etcd_server_id": ("server_id", f"{status.member_id:x}"),
        "etcd_server_version": ("server_version", VERSION),
        "etcd_cluster_version": ("cluster_version", VERSION.rpartition(".")[0]),
    }
    yield from (one(name, "gauge", value) for name, value in numbers.items())
    yield from (labelled(name, "gauge", [((word,), 1)]) for name, word in words.items())


async def render_in_reader(api: EtcdService) -> str:
    """`/metrics` as a reader answers it.  Only the main process has the sums of counters."""
    changes = one("etcd_server_leader_changes_seen_total", "counter", api.leader_changes)
    families = (*key_families(api, has_all_watches=True), changes, *process_families())
    return "".join(map(show, families))
