"""Figures for Prometheus: a parser that is not ours reads them, and finds ZooKeeper's families."""

import math
from pathlib import Path

import attrs
from prometheus_client.parser import text_string_to_metric_families

from tests.admin.test_admin import STATUS, make_view
from zkpy.admin.figures import monitor, read_metrics
from zkpy.admin.metrics import Metrics
from zkpy.admin.prometheus import families, process_families, render
from zkpy.admin.view import NS_PER_MS
from zkpy.replica.status import Status
from zkpy.replica.zookeeper.counts import ServingCounts
from zkpy.state.quota import Quota
from zkpy.zab.counts import Timings

LISTED = Path(__file__).parent / "testdata" / "prometheus-3.9.5.txt"
OURS = {
    "bytes_sent_count": "counter",
    "connection_dropped": "counter",
    "current_epoch": "gauge",
    "compiled": "gauge",
    "stored_bytes": "gauge",
    "stored_bytes_max": "gauge",
    "disk_low": "gauge",
    "disk_slow": "gauge",
    "leader_changes_count": "counter",
    "leader_doubts_count": "counter",
    "learner_lag": "gauge",
    "max_learner_lag": "gauge",
}
"""What ZooKeeper does not have."""
WITHOUT_SAMPLES = (
    "connection_token_deficit election_time follower_sync_time inflight_diff_count "
    "inflight_snap_count leader_unavailable_time node_changed_watch_count "
    "node_children_watch_count node_created_watch_count node_deleted_watch_count "
    "observer_sync_time unavailable_time"
).split()
"""Summaries of which only count and sum are kept; docs/reference/metrics.md says so."""


def registered():
    """Name -> kind, quantiles, whether each sample has the label `key`."""
    found = {}
    for line in LISTED.read_text().splitlines():
        name, _, rest = line.partition(" ")
        if name != "#":
            kind, *more = rest.split()
            quantiles = [each for part in more if part != "key" for each in part.split(",")]
            found[name] = (kind, quantiles, "key" in more)
    return found


def leader_view():
    timings = Timings()
    for sid in (1, 3):
        timings.acks_of(sid).add(4 + sid)
    status = Status(
        **{
            **{field: getattr(STATUS, field) for field in ("zxid", "znodes", "data_bytes")},
            **{field: getattr(STATUS, field) for field in ("ephemerals", "watches", "sessions")},
        },
        mode="leader",
        outstanding=0,
        packets_received=10,
        packets_sent=11,
        links=lambda: iter(()),
        server_id=1,
        standalone=False,
        voters=3,
        leading_since_ms=0,
        proposal_sizes=(3, 2, 9),
        timings=timings,
    )
    return make_view(status=status)


def parse(text):
    """Compared by the names in the text: the parser removes `_total` from a counter's."""
    found = {}
    for family in text_string_to_metric_families(text):
        whole = f"{family.name}_total"
        found[whole if f"# TYPE {whole} " in text else family.name] = family
    return found


def all_views():
    yield make_view()
    yield make_view(mode="follower", status=STATUS)
    yield leader_view()


def test_families_have_zookeepers_types():
    known, seen = registered(), set()
    for view in all_views():
        for family in families(read_metrics(view)):
            kind = known[family.name][0] if family.name in known else OURS[family.name]
            assert (family.name, family.kind) == (family.name, kind)
            assert family.meaning
            seen.add(family.name)
    assert {"fsynctime", "ack_latency", "znode_count", "proposal_count", "learners"} <= seen


def test_summaries_have_zookeepers_quantiles_and_labels():
    known = registered()
    for view in all_views():
        for name, family in parse(render(view)).items():
            if family.type != "summary" or name.startswith("zkpy_"):
                continue
            _, quantiles, keyed = known[name]
            shown = sorted({s.labels["quantile"] for s in family.samples if "quantile" in s.labels})
            assert (name, shown) == (name, [] if name in WITHOUT_SAMPLES else quantiles)
            assert all(("key" in sample.labels) is keyed for sample in family.samples)
            suffixes = {sample.name.removeprefix(name) for sample in family.samples}
            assert suffixes - {""} == {"_count", "_sum"}


def test_all_numbers_of_mntr_are_exported_and_no_words():
    view = leader_view()
    numbers = {metric.name for metric in read_metrics(view) if not isinstance(metric.value, str)}
    assert {family.name for family in families(read_metrics(view))} == numbers
    words = monitor(view).keys() - numbers
    assert {"version", "server_state", "peer_state"} <= words


def test_values_equal_those_of_mntr():
    metrics = Metrics(bytes_received=77)
    for value in (2, 3, 40):
        metrics.reads.add(value * NS_PER_MS)
        metrics.sync.add(value * NS_PER_MS)
    found = parse(render(make_view(metrics=metrics)))
    assert [s.value for s in found["bytes_received_count"].samples] == [77.0]
    assert [s.value for s in found["znode_count"].samples] == [7.0]
    reads = {(s.name, s.labels.get("quantile")): s.value for s in found["readlatency"].samples}
    assert reads == {
        ("readlatency", "0.5"): 3.0,
        ("readlatency", "0.9"): 40.0,
        ("readlatency", "0.99"): 40.0,
        ("readlatency_count", None): 3.0,
        ("readlatency_sum", None): 45.0,
    }
    assert [s.value for s in found["fsynctime"].samples] == [3.0, 3.0, 45.0]
    assert all(math.isnan(s.value) for s in found["updatelatency"].samples if s.labels)


def test_ack_latency_has_a_label_for_the_member():
    samples = parse(render(leader_view()))["ack_latency"].samples
    medians = {s.labels["key"]: s.value for s in samples if s.labels.get("quantile") == "0.5"}
    assert medians == {"1": 5.0, "3": 7.0}


def test_process_metrics_have_prometheus_usual_names():
    found = parse(render(make_view()))
    assert found["process_cpu_seconds_total"].type == "counter"
    for name in ("resident_memory_bytes", "virtual_memory_bytes", "open_fds", "max_fds"):
        assert found[f"process_{name}"].type == "gauge"
        assert found[f"process_{name}"].documentation
    resident = found["process_resident_memory_bytes"].samples[0].value
    assert 2**22 < resident < found["process_virtual_memory_bytes"].samples[0].value
    assert found["process_start_time_seconds"].samples[0].value > 1.6e9


def test_process_metrics_are_fewer_without_proc(monkeypatch):
    def refuse(path, **more):
        raise FileNotFoundError(path)

    monkeypatch.setattr("builtins.open", refuse)
    names = [family.name for family in process_families()]
    assert names == ["process_cpu_seconds_total", "process_max_fds"]


def test_quotas_are_labelled_with_their_namespace():
    served = ServingCounts(quota_refusals={"a": 3})
    status = attrs.evolve(
        STATUS, quotas=lambda: {'a "b" \\': Quota(0, 0, 10, -1, 4, 55)}, served=served
    )
    view = make_view(status=status)
    assert monitor(view)['a "b" \\_quota_count_limit_per_namespace'] == 10
    found = parse(render(view))
    shown = {
        name: [(sample.labels["key"], sample.value) for sample in family.samples]
        for name, family in found.items()
        if name.startswith("quota")
    }
    assert shown == {
        "quota_count_limit_per_namespace": [('a "b" \\', 10)],
        "quota_bytes_limit_per_namespace": [('a "b" \\', -1)],
        "quota_count_usage_per_namespace": [('a "b" \\', 4)],
        "quota_bytes_usage_per_namespace": [('a "b" \\', 55)],
        "quota_exceeded_error_per_namespace": [("a", 3)],
    }
