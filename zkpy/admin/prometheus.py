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
from collections.abc import Iterable, Iterator
from typing import Final

from zkpy.admin.families import COUNTER, GAUGE, Family, Labels, Sample, one, show, totals
from zkpy.admin.figures import Distribution, Metric, count_descriptors, measure_memory, read_metrics
from zkpy.admin.protocol_metrics import protocol_families
from zkpy.admin.view import ServerView
from zkpy.base.summary import Summary

CONTENT_TYPE: Final = "text/plain; version=0.0.4; charset=utf-8"
QUANTILES: Final = {"0.5": 500, "0.9": 900, "0.99": 990}
"""Quantiles of ZooKeeper's provider -> in thousandths."""
MEDIAN: Final = {"0.5": 500}


def render(view: ServerView) -> str:
    found = [*families(read_metrics(view)), *protocol_families(view), *process_families()]
    return "".join(map(show, found))


def families(metrics: Iterable[Metric]) -> list[Family]:
    """Metrics that differ only in their key share a family."""
    made: dict[str, Family] = {}
    for metric in metrics:
        samples = _samples_of(metric)
        if samples:
            empty = Family(metric.name, metric.kind, metric.meaning, [])
            made.setdefault(metric.name, empty).samples.extend(samples)
    return list(made.values())


def _samples_of(metric: Metric) -> list[Sample]:
    value = metric.value
    labels: Labels = ()
    if metric.key is not None:
        labels = (("key", metric.key),)
    if isinstance(value, str):
        return []
    if isinstance(value, Summary):
        return totals(value.count, value.total, labels)
    if isinstance(value, Distribution):
        summary = value.samples.summary()
        quantiles = _quantiles(value, labels, known=summary.count > 0)
        return quantiles + totals(summary.count, summary.total / value.unit, labels)
    return [Sample("", labels, float(value))]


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
    yield one(
        "process_cpu_seconds_total", COUNTER, "processor time", usage.ru_utime + usage.ru_stime
    )
    yield one(
        "process_max_fds",
        GAUGE,
        "limit of open files",
        resource.getrlimit(resource.RLIMIT_NOFILE)[0],
    )
    try:
        with open("/proc/self/stat", encoding="ascii", errors="replace") as file:
            started_ticks = int(file.read().rpartition(")")[2].split()[19])
    except (OSError, ValueError, IndexError):  # not Linux
        return
    virtual, resident = measure_memory()
    booted = time.time() - time.clock_gettime(getattr(time, "CLOCK_BOOTTIME", time.CLOCK_MONOTONIC))
    started = booted + started_ticks / os.sysconf("SC_CLK_TCK")
    yield one("process_open_fds", GAUGE, "open files", count_descriptors())
    yield one("process_resident_memory_bytes", GAUGE, "memory in use", resident)
    yield one("process_virtual_memory_bytes", GAUGE, "address space", virtual)
    yield one(
        "process_start_time_seconds", GAUGE, "start of the process, since 1970", round(started, 2)
    )
