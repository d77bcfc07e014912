"""Calls through three processes: one trace, and figures in Prometheus."""

import contextlib
import functools
import importlib.metadata
import json
import math
import socket
import subprocess
import sys
from pathlib import Path

import pytest
import yaml
from kazoo.client import KazooClient

from tests.pages import commands
from tests.programs.processes import find, read, running
from tests.programs.prometheus import prometheus
from tests.recipes.calls.sites import sites
from tests.waiting import until
from zkpy.recipes.registry import ServiceInstance, ServiceRegistration
from zkpy.testing.realserver import HOST, RealServer, free_ports

pytestmark = [pytest.mark.slow, pytest.mark.served]
pytest.importorskip(
    "opentelemetry.proto", reason="OpenTelemetry is missing: scripts/test -e programs"
)
HOP = Path(__file__).with_name("hop.py")
PROMETHEUS = """\
rule_files: [{rules}]
scrape_configs:
  - job_name: hops
    static_configs: [{{targets: {targets}}}]
"""
PIP, *EXPORTS, START = commands("docs/guides/programs/calls.md", "opentelemetry-instrument")
SETTINGS = {
    **dict(word.split("=") for export in EXPORTS for word in export[1:]),
    "OTEL_EXPORTER_PROMETHEUS_HOST": HOST,
    "OTEL_BSP_SCHEDULE_DELAY": 100,
    # The instrumentations of clients use the same names for metrics as Telemetry.
    "OTEL_SEMCONV_STABILITY_OPT_IN": "http",
    "OTEL_PYTHON_REQUESTS_EXCLUDED_URLS": "http://stock/",
}


@functools.cache
def printed(name):
    command = [sys.executable, "-m", "zkpy.recipes.calls", name]
    return subprocess.run(command, stdout=subprocess.PIPE, check=True, text=True).stdout


class Chain:
    """`shop` calls `orders`, which calls `stock`. One of the two instances of `stock` fails."""

    def __init__(self, collector, failing, port, metrics):
        self.collector, self.failing = collector, failing
        self.port, self.metrics = port, metrics
        self.calls = 0

    def call(self):
        assert read(self.port, "/") == "shop orders stock"
        self.calls += 1


@pytest.fixture(scope="module")
def chain(tmp_path_factory):
    from tests.programs.collector import collector

    assert all(map(importlib.metadata.version, PIP[2:]))  # tox has installed them
    directory = tmp_path_factory.mktemp("chain")
    ports, metrics = free_ports(3), free_ports(3)
    with contextlib.ExitStack() as stack:
        server = stack.enter_context(RealServer(directory))
        traces = stack.enter_context(collector())
        (failing,) = stack.enter_context(sites("failing"))
        failing.status = 503
        client = KazooClient(server.hosts)
        client.start()
        stack.callback(client.close)
        stack.callback(client.stop)
        instance = ServiceInstance("stock", HOST, failing.instance.port)
        stack.enter_context(ServiceRegistration(client, "/services", instance))
        hops = [("stock",), ("orders", "requests", "stock"), ("shop", "httpx", "orders")]
        for port, metric, hop in zip(ports, metrics, hops, strict=True):
            settings = {
                **SETTINGS,
                "OTEL_SERVICE_NAME": hop[0],
                "OTEL_EXPORTER_PROMETHEUS_PORT": metric,
                "OTEL_EXPORTER_OTLP_ENDPOINT": f"http://{HOST}:{traces.port}",
            }
            command = ["env", *[f"{key}={value}" for key, value in settings.items()]]
            command += [find(START[0]), sys.executable, HOP]
            stack.enter_context(running(directory, *command, server.hosts, port, *hop))
        found = Chain(traces, failing, ports[-1], metrics)
        for port in ports:
            until(lambda port=port: is_open(port))
        while not failing.requests:
            found.call()
        yield found


def is_open(port):
    with contextlib.suppress(ConnectionRefusedError), socket.create_connection((HOST, port)):
        return True


@pytest.fixture(scope="module")
def watched(chain, tmp_path_factory):
    """The Prometheus that saw the calls."""
    directory = tmp_path_factory.mktemp("prometheus")
    rules = directory / "alerts.yml"
    rules.write_text(printed("alerts"))
    targets = [f"{HOST}:{port}" for port in chain.metrics]
    with prometheus(directory, PROMETHEUS.format(rules=rules, targets=targets)) as server:
        # A rate needs values from before and after.
        until(lambda: requests_of(server) == expected_of(chain))
        for _ in range(12):
            chain.call()
        until(lambda: requests_of(server) == expected_of(chain))
        yield server


def requests_of(server):
    """All requests of HTTP clients, by service and status."""
    name = "http_client_request_duration_seconds_count"
    found = server.ask(f"sum by (server_service_name, http_response_status_code) ({name})")
    return {tuple(sorted(each["metric"].values())): int(each["value"][1]) for each in found}


def expected_of(chain):
    return {
        ("200", "orders"): chain.calls,
        ("200", "stock"): chain.calls,
        ("503", "stock"): len(chain.failing.requests),
    }


def test_call_through_three_processes_is_one_trace(chain):
    """With the failed attempt, and the one that followed."""
    spans = chain.collector.spans
    failed = until(lambda: [each for each in spans if each.attributes.get("error.type") == "503"])[
        0
    ]
    trace = until(lambda: len(one := [s for s in spans if s.trace == failed.trace]) == 6 and one)
    by_id = {each.id: each for each in trace}

    def path(span):
        above = f"{path(by_id[span.parent])} > " if span.parent else ""
        return f"{above}{span.process} {span.name}"

    orders = "shop GET / > shop GET > orders GET /"
    assert sorted(map(path, trace)) == [
        "shop GET /",
        "shop GET / > shop GET",
        orders,
        f"{orders} > orders GET",
        f"{orders} > orders GET",
        f"{orders} > orders GET > stock GET /",
    ]
    (answered,) = [by_id[each.parent] for each in trace if each.process == "stock"]
    assert answered.attributes["http.request.resend_count"] == 1


def test_prometheus_has_the_counted_retries(chain, watched):
    (retries,) = watched.ask('zkpy_calls_retries_total{server_service_name="stock"}')
    assert int(retries["value"][1]) == len(chain.failing.requests)


def test_each_query_of_the_dashboard_has_values(watched):
    panels = json.loads(printed("dashboard"))["panels"]
    queries = [each["expr"] for panel in panels for each in panel.get("targets", [])]
    assert len(queries) > 10
    for query in queries:
        found = watched.ask(query.replace("$service", ".+").replace("$__rate_interval", "1m"))
        assert found, query
        assert all(math.isfinite(float(each["value"][1])) for each in found), query


def test_alerts_name_the_instance_that_fails(chain, watched):
    (group,) = yaml.safe_load(printed("alerts"))["groups"]
    loaded = json.loads(read(watched.port, "/api/v1/rules"))["data"]["groups"]
    assert [each["name"] for each in loaded[0]["rules"]] == [r["alert"] for r in group["rules"]]
    found = {each["alert"]: watched.ask(each["expr"]) for each in group["rules"]}
    place = {"server_address": HOST, "server_port": str(chain.failing.instance.port)}
    assert {alert: [each["metric"] for each in series] for alert, series in found.items()} == {
        "ServiceHasNoInstance": [],
        "ServiceFails": [{"server_service_name": "stock"}],
        "ServiceInstanceFails": [{"server_service_name": "stock", **place}],
        "ServiceIsSlow": [],
    }
    for each in group["rules"]:
        assert watched.ask(each["expr"].rpartition(">")[0]), each["alert"]
