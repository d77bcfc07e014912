"""The metrics of etcd's keyspace and member, under etcd's names.

Dashboards, alerts and `etcdctl check datascale` look for them.  `zkpy.admin.protocol_metrics` adds
the figures of the whole server.
"""

from collections.abc import Iterator

from zkpy.admin.families import GAUGE, Family, labelled, one, show
from zkpy.admin.prometheus import process_families
from zkpy.admin.protocol_metrics import leader_changes_family
from zkpy.etcd.api import EtcdService
from zkpy.etcd.cluster import VERSION


def key_families(api: EtcdService, *, has_all_watches: bool) -> Iterator[Family]:
    """With readers, each process knows only the watches of its own clients."""
    status, size = api.keys.status(), api.keys.stored_bytes()
    yield one(
        "etcd_server_has_leader", GAUGE, "1 while this server knows a leader", status.leader != 0
    )
    yield one("etcd_server_is_leader", GAUGE, "1 on the leader", status.leader == status.member_id)
    yield one(
        "etcd_mvcc_db_total_size_in_bytes",
        GAUGE,
        "size of the data, as the method Status says it",
        size,
    )
    yield one(
        "etcd_mvcc_db_total_size_in_use_in_bytes",
        GAUGE,
        "the same, because no space is wasted",
        size,
    )
    yield one("etcd_debugging_mvcc_keys_total", GAUGE, "etcd's keys", api.keys.count())
    yield one(
        "etcd_debugging_mvcc_current_revision", GAUGE, "the present revision", status.revision
    )
    yield one(
        "etcd_debugging_mvcc_compact_revision",
        GAUGE,
        "the revision of the last compaction",
        status.compacted,
    )
    if has_all_watches:
        yield one(
            "etcd_debugging_mvcc_watcher_total",
            GAUGE,
            "watches of etcd's clients",
            len(api.watches),
        )
        yield one(
            "etcd_debugging_mvcc_watch_stream_total",
            GAUGE,
            "streams of watches",
            len(api.watch_streams),
        )
    yield _text_as_label(
        "etcd_server_id", "the id of this member, as a label", "server_id", f"{status.member_id:x}"
    )
    yield _text_as_label(
        "etcd_server_version",
        "the release of etcd whose API this is, as a label",
        "server_version",
        VERSION,
    )
    yield _text_as_label(
        "etcd_cluster_version",
        "the same without its last number",
        "cluster_version",
        VERSION.rpartition(".")[0],
    )


def _text_as_label(name: str, meaning: str, label: str, text: str) -> Family:
    labels = ((label, text),)
    return labelled(name, GAUGE, meaning, [(labels, 1)])


async def render_in_reader(api: EtcdService) -> str:
    """`/metrics` as a reader answers it.  Only the main process has the sums of counters."""
    changes = leader_changes_family(api.leader_changes)
    families = (*key_families(api, has_all_watches=True), changes, *process_families())
    return "".join(map(show, families))
