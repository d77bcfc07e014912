"""The dashboard and the alert rules in docs/monitoring, with a real Prometheus."""

import json
import re
import shutil
import subprocess
from pathlib import Path

import pytest
import yaml

from tests.pages import example
from tests.programs.processes import find
from tests.programs.prometheus import prometheus
from tests.server.all_ports import send
from tests.server.authority import Authority, lines_of
from tests.waiting import until
from zkpy.testing.realserver import HOST, RealServer, free_ports

MONITORING = Path(__file__).parents[2] / "docs" / "monitoring"
RULES = MONITORING / "alerts.yml"
PROVIDER = "org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider"
SERVER = 'job="zkpy", instance="a"'
WELL_AND_ILL = {
    "ZkpyServerDown": {"up": ("1", "0")},
    "ZkpyNoLeader": {"up": ("1", "1"), "zkpy_is_leader": ("1", "0")},
    "ZkpyNotServing": {"zkpy_serving": ("1", "0")},
    "ZkpyFrequentElections": {"leader_changes_count": ("9", "0+1")},
    "ZkpyDataNearItsBound": {"stored_bytes": ("90", "90"), "stored_bytes_max": ("0", "100")},
    "ZkpyDataAtItsBound": {"stored_bytes": ("90", "99"), "stored_bytes_max": ("100", "100")},
    "ZkpyDiskNearlyFull": {"disk_low": ("0", "1")},
    "ZkpySlowDisk": {
        'zkpy_sync_duration_seconds_bucket le="0.1"': ("0+100", "0+90"),
        'zkpy_sync_duration_seconds_bucket le="1"': ("0+100", "0+100"),
        'zkpy_sync_duration_seconds_bucket le="+Inf"': ("0+100", "0+100"),
    },
    "ZkpyManyErrors": {
        'zkpy_request_errors_total protocol="etcd", code="Unavailable"': ("0+1", "0+10"),
        'zkpy_requests_total protocol="etcd"': ("0+100", "0+100"),
    },
    "ZkpySlowRequests": {
        "zkpy_request_duration_seconds_sum": ("0+1", "0+20"),
        "zkpy_request_duration_seconds_count": ("0+100", "0+100"),
    },
    "ZkpyDataDiffered": {"digest_mismatches_count": ("0", "1")},
    "ZkpyFewFileDescriptors": {"process_open_fds": ("50", "95"), "process_max_fds": ("100", "100")},
    "ZkpyCertificateExpires": {"zkpy_certificate_expiry_seconds": ("2000000", "1000000")},
    "ZkpyCriticalChecks": {'zkpy_health_checks status="critical"': ("0", "2")},
}
"""Alert -> series -> its first value and its step, while all is well and while it is not."""


def case_for(alert, series, is_ill):
    inputs = []
    for text, values in series.items():
        name, _, labels = text.partition(" ")
        start, _, step = values[is_ill].partition("+")
        inputs.append(
            {"series": f"{name}{{{SERVER}, {labels}}}", "values": f"{start}+{step or 0}x30"}
        )
    firing = f'count(ALERTS{{alertname="{alert}", alertstate="firing"}})'
    expected = [{"labels": "{}", "value": 1}] * is_ill
    asked = {"expr": firing, "eval_time": "20m", "exp_samples": expected}
    return {"interval": "1m", "input_series": inputs, "promql_expr_test": [asked]}


def test_each_alert_fires_when_it_should_and_only_then(tmp_path):
    (group,) = yaml.safe_load(RULES.read_text())["groups"]
    assert [rule["alert"] for rule in group["rules"]] == [*WELL_AND_ILL]
    cases = [case_for(*each, is_ill) for each in WELL_AND_ILL.items() for is_ill in (False, True)]
    (tmp_path / "test.yml").write_text(json.dumps({"rule_files": [str(RULES)], "tests": cases}))
    command = [find("promtool", "prometheus"), "test", "rules", str(tmp_path / "test.yml")]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr


@pytest.mark.served
def test_a_server_has_all_that_the_dashboard_and_the_alerts_ask_for(tmp_path):
    metrics, etcd, consul, secure = free_ports(4)
    authority = Authority(tmp_path)
    lines = [
        *(f"metricsProvider.className={PROVIDER}", f"metricsProvider.httpHost={HOST}"),
        *(f"metricsProvider.httpPort={metrics}", f"etcdPort={etcd}", f"catalogPort={consul}"),
        *(
            f"secureClientPort={secure}",
            f"secureClientPortAddress={HOST}",
            "maxDataBytes=100000000",
        ),
        *lines_of(authority, authority.issue()),
    ]
    shutil.copy(RULES, tmp_path)
    targets = {"zk1:7000, zk2:7000, zk3:7000": f"{HOST}:{metrics}"}
    scrape = example("docs/guides/operations/monitoring.md", "rule_files", targets)
    with (
        RealServer(tmp_path, more="\n".join([*lines, ""])),
        prometheus(tmp_path, scrape) as server,
    ):
        for key in (b"a", b""):
            send(etcd, "POST", "/v3/kv/put", {"key": key})
        send(consul, "PUT", "/v1/kv/a", b"1")
        page = send(metrics, "GET", "/metrics")[1]
        for name in {text.split()[0] for each in WELL_AND_ILL.values() for text in each} - {"up"}:
            assert re.search(rf"^{name}[ {{]", page, re.MULTILINE), name
        until(lambda: server.ask("rate(zkpy_consul_requests_total[1m])"))
        for panel in json.loads((MONITORING / "dashboard.json").read_text())["panels"]:
            for target in panel["targets"]:
                query = re.sub(r"\$(job|instance)", ".+", target["expr"])
                assert server.ask(query.replace("$__rate_interval", "1m")), target["expr"]
