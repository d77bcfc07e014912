"""Families of metrics, and Prometheus' text format for them."""

from collections.abc import Iterable
from itertools import accumulate
from typing import Final

import attrs

from zkpy.base.traffic import BOUNDS_US, Durations

COUNTER: Final = "counter"
GAUGE: Final = "gauge"
SUMMARY: Final = "summary"

Labels = tuple[tuple[str, str], ...]


@attrs.define(frozen=True)
class Sample:
    suffix: str
    labels: Labels
    value: float


@attrs.define
class Family:
    name: str
    kind: str
    meaning: str
    samples: list[Sample]


def one(name: str, kind: str, meaning: str, value: float) -> Family:
    """A family with one sample, which has no labels."""
    return labelled(name, kind, meaning, [((), value)])


def labelled(name: str, kind: str, meaning: str, values: Iterable[tuple[Labels, float]]) -> Family:
    return Family(
        name, kind, meaning, [Sample("", labels, float(value)) for labels, value in values]
    )


def histogram(name: str, meaning: str, series: Iterable[tuple[Labels, Durations]]) -> Family:
    """A histogram in seconds."""
    bounds = [*(f"{bound / 1e6:g}" for bound in BOUNDS_US), "+Inf"]
    samples = []
    for labels, durations in series:
        for bound, count in zip(bounds, accumulate(durations.buckets), strict=True):
            samples.append(Sample("_bucket", (*labels, ("le", bound)), float(count)))
        samples += totals(durations.count, durations.total_us / 1e6, labels)
    return Family(name, "histogram", meaning, samples)


def totals(count: int, total: float, labels: Labels) -> list[Sample]:
    """The samples that each summary and histogram has."""
    return [Sample("_count", labels, float(count)), Sample("_sum", labels, float(total))]


def show(family: Family) -> str:
    head = f"# HELP {family.name} {family.meaning}\n# TYPE {family.name} {family.kind}\n"
    return head + "".join(_show_sample(family.name, each) for each in family.samples)


def _show_sample(name: str, sample: Sample) -> str:
    """A namespace, as the first element of a path, may have any printable character."""
    labels = ",".join(f'{key}="{_escape(value)}"' for key, value in sample.labels)
    value = "NaN" if sample.value != sample.value else repr(sample.value)
    return f"{name}{sample.suffix}{f'{{{labels}}}' if labels else ''} {value}\n"


def _escape(label: str) -> str:
    return label.replace("\\", "\\\\").replace('"', '\\"')
