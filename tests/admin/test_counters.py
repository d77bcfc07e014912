"""Each field that counts is shown, is reset by `srst`, and comes from a reader to its server."""

import json
from dataclasses import fields

import attrs
import pytest

from tests.admin.test_prometheus import leader_view
from zkpy.admin.families import SUMMARY, show
from zkpy.admin.figures import Distribution, read_metrics
from zkpy.admin.metrics import Metrics
from zkpy.admin.prometheus import families
from zkpy.admin.protocol_metrics import protocol_families
from zkpy.base.counters import add_report, take_report
from zkpy.base.summary import Summary
from zkpy.base.traffic import Traffic
from zkpy.config import ClientAddress
from zkpy.replica.zookeeper.counts import ServingCounts
from zkpy.wire.codes import ErrorCode
from zkpy.zab.counts import Counts, Timings


def for_fields_of(*classes):
    rows = [(kind, field.name) for kind in classes for field in fields(kind)]
    return pytest.mark.parametrize(("kind", "name"), rows)


def count(counters, name):
    """Count one event in this field."""
    value = getattr(counters, name)
    if isinstance(value, int):
        setattr(counters, name, value + 3)
    elif name == "acks":
        counters.acks_of(2).add(5)
    elif isinstance(value, dict):
        key = int(ErrorCode.NO_AUTH) if name == "errors" else "shop"
        value[key] = value.get(key, 0) + 3
    elif isinstance(value, Traffic):
        value.begin("etcdserverpb.KV/Put").end(0, 5000)
        value.bytes_received += 7
        value.bytes_sent += 9
    else:
        value.add(5_000_000)
    return counters


def shown(counters):
    """The lines of `/metrics` that are not zero, on a leader with all protocols."""
    view = leader_view()
    address = ClientAddress("127.0.0.1", 1)
    etcd = attrs.evolve(view.config.etcd, address=address)
    catalog = attrs.evolve(view.config.catalog, address=address)
    view = attrs.evolve(view, config=attrs.evolve(view.config, etcd=etcd, catalog=catalog))
    if isinstance(counters, Metrics):
        view = attrs.evolve(view, metrics=counters)
    else:
        place = {ServingCounts: "served", Counts: "counts", Timings: "timings"}[type(counters)]
        view = attrs.evolve(view, status=attrs.evolve(view.status, **{place: counters}))
    found = [*families(read_metrics(view)), *protocol_families(view)]
    lines = "".join(map(show, found)).splitlines()
    lines.append(f"only in the admin server's JSON: {view.metrics.slow_syncs}")
    return {
        line
        for line in lines
        if not line.startswith(("#", "open_file_")) and not line.endswith((" 0.0", " NaN"))
    }


@for_fields_of(Metrics, ServingCounts, Counts, Timings)
def test_each_field_is_shown(kind, name):
    assert shown(count(kind(), name)) != shown(kind()), "declare it in zkpy/admin/figures.py"


@for_fields_of(Metrics, ServingCounts, Timings)
def test_a_reset_clears_all_but_the_traffic_of_other_protocols(kind, name):
    counters = count(kind(), name)
    expected = shown(kind())
    if isinstance(getattr(counters, name), Traffic):
        expected = shown(counters)
    if kind is Metrics:
        counters.reset(packets_received=0, packets_sent=0)
    else:
        counters.reset()
    assert shown(counters) == expected


@for_fields_of(Metrics, ServingCounts)
def test_the_count_of_a_reader_is_added_once(kind, name):
    in_reader = count(kind(), name)
    in_server = count(kind(), name)
    for _ in range(2):
        add_report(in_server, json.loads(json.dumps(take_report(in_reader))))
    assert shown(in_server) == shown(count(count(kind(), name), name))


def test_each_metric_is_declared_once_with_the_type_of_its_value():
    metrics = list(read_metrics(leader_view()))
    assert len({(metric.name, metric.key) for metric in metrics}) == len(metrics)
    for metric in metrics:
        assert (metric.kind == SUMMARY) == isinstance(metric.value, Summary | Distribution), metric
