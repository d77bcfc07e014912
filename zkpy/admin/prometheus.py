"""All figures in Prometheus' text format, under the names that ZooKeeper's provider gives them.

The names are those of `mntr` without `zk_`, and each family has the same type as in ZooKeeper.
Summaries have a count and a sum, and, if samples are kept, ZooKeeper's quantiles.  Figures that
are words are left out.

`protocol_metrics` adds those of etcd and Consul.  Metrics of the process have the names that
Prometheus' own libraries use.
"""

import os
import resource
import time
from collections.abc import Iterator
from typing import Final

from zkpy.admin.families import Family, Labels, Sample, one, show, totals
from zkpy.admin.figures import Distribution, count_descriptors, figures, measure_memory
from zkpy.admin.protocol_metrics import protocol_families
from zkpy.admin.view import Answer, ServerView
from zkpy.base.summary import Summary

CONTENT_TYPE: Final = "text/plain; version=0.0.4; charset=utf-8"
QUANTILES: Final = {"0.5": 500, "0.9": 900, "0.99": 990}
"""Quantiles of ZooKeeper's provider -> in thousandths."""
MEDIAN: Final = {"0.5": 500}
COUNTERS: Final = frozenset(
    """
    bytes_received_count bytes_sent_count cnxn_closed_without_zk_server_running commit_count
    connection_drop_count connection_dropped connection_rejected connection_request_count
    connection_revalidate_count diff_count digest_mismatches_count learner_commit_received_count
    leader_changes_count leader_doubts_count learner_proposal_received_count looking_count
    proposal_count
    quota_exceeded_error_per_namespace request_throttle_wait_count
    response_bytes revalidate_count sessionless_connections_expired snap_count
    stale_sessions_expired throttled_ops tls_handshake_exceeded unsuccessful_handshake watch_bytes
    """.split()
)
"""All other numbers are gauges."""
ACK_LATENCY: Final = "ack_latency"
"""`mntr` has `N_ack_latency` for each member; here the member is a label, as in ZooKeeper."""


def render(view: ServerView) -> str:
    return "".join(
        map(show, (*families(figures(view)), *protocol_families(view), *process_families()))
    )


def families(found: Answer) -> list[Family]:
    """One family for each figure; figures of the members share one."""
    made: dict[str, Family] = {}
    for key, figure in found.items():
        name, labels = _name_of(key)
        kind, samples = _read(name, figure, labels)
        if samples:
            made.setdefault(name, Family(name, kind, [])).samples.extend(samples)
    return list(made.values())


def _name_of(key: str) -> tuple[str, Labels]:
    namespace, quota, name = key.rpartition("_quota_")
    if quota:
        return "quota_" + name, (("key", namespace),)
    member, _, name = key.partition("_")
    if name == ACK_LATENCY and member.isdigit():
        return name, (("key", member),)
    return key, ()


def _read(name: str, figure: object, labels: Labels) -> tuple[str, list[Sample]]:
    if isinstance(figure, Summary):
        return "summary", totals(figure.count, figure.total, labels)
    if isinstance(figure, Distribution):
        summary, unit = figure.samples.summary(), figure.unit
        quantiles = _quantiles(figure, labels, known=summary.count > 0)
        return "summary", quantiles + totals(summary.count, summary.total / unit, labels)
    kind = "counter" if name in COUNTERS else "gauge"
    if isinstance(figure, int | float):
        return kind, [Sample("", labels, float(figure))]
    return kind, []


def _quantiles(figure: Distribution, labels: Labels, known: bool) -> list[Sample]:
    """NaN without samples, as Prometheus' libraries do."""
    wanted = MEDIAN if figure.median_only else QUANTILES
    values = figure.samples.percentiles(tuple(wanted.values()))
    return [
        Sample("", (*labels, ("quantile", name)), value / figure.unit if known else float("nan"))
        for name, value in zip(wanted, values, strict=True)
    ]


# --- the process -----------------------------------------------------------------------


def process_families() -> Iterator[Family]:
    """Metrics that the system provides; on systems other than Linux only some."""
    usage = resource.getrusage(resource.RUSAGE_SELF)
    yield one("process_cpu_seconds_total", "counter", usage.ru_utime + usage.ru_stime)
    yield one("process_max_fds", "gauge", resource.getrlimit(resource.RLIMIT_NOFILE)[0])
    try:
        with open("/proc/self/stat", encoding="ascii", errors="replace") as file:
            started_ticks = int(file.read().rpartition(")")[2].split()[19])
    except (OSError, ValueError, IndexError):  # not Linux
        return
    virtual, resident = measure_memory()
    booted = time.time() - time.clock_gettime(getattr(time, "CLOCK_BOOTTIME", time.CLOCK_MONOTONIC))
    started = booted + started_ticks / os.sysconf("SC_CLK_TCK")
    yield one("process_open_fds", "gauge", count_descriptors())
    yield one("process_resident_memory_bytes", "gauge", resident)
    yield one("process_virtual_memory_bytes", "gauge", virtual)
    yield one("process_start_time_seconds", "gauge", round(started, 2))
