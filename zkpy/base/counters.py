"""Resets, reports and adds up a dataclass of counters by the types of its fields.

So a new field needs no line for `srst`, and none for the reports of reader processes.  A field is a
number, a dict of numbers, a `Summary`, `Samples`, `Durations` or `Traffic`.
"""

from dataclasses import astuple, fields
from typing import Any, Final

from zkpy.base.summary import Samples, Summary
from zkpy.base.traffic import Durations, Traffic

SAMPLES_SENT: Final = 1024
"""Values that a report has for percentiles, out of those since the last one."""


def reset_counters(counters: Any) -> None:
    """Reset in place, since other objects refer to the fields' values.  `srst` is ZooKeeper's
    command, so the `Traffic` of the other protocols stays."""
    for field in fields(counters):
        value = getattr(counters, field.name)
        if isinstance(value, int):
            setattr(counters, field.name, 0)
        elif isinstance(value, dict):
            value.clear()
        elif not isinstance(value, Traffic):
            value.reset()


def take_report(counters: Any) -> dict[str, Any]:
    """Return all counts in a form that JSON can carry, and start again at zero."""
    report: dict[str, Any] = {}
    for field in fields(counters):
        value = getattr(counters, field.name)
        if isinstance(value, int):
            report[field.name] = value
        elif isinstance(value, dict):
            report[field.name] = list(value.items())  # JSON would turn keys into text
        elif isinstance(value, Summary):
            report[field.name] = astuple(value)
        elif isinstance(value, Samples):
            report[field.name] = [astuple(value.summary()), value.pick(SAMPLES_SENT)]
        elif isinstance(value, Durations):
            report[field.name] = [list(value.buckets), value.total_us]
        else:
            report[field.name] = value.take()
    reset_counters(counters)
    return report


def add_report(counters: Any, report: dict[str, Any]) -> None:
    for name, reported in report.items():
        value = getattr(counters, name)
        if isinstance(value, int):
            setattr(counters, name, value + reported)
        elif isinstance(value, dict):
            for key, count in reported:
                value[key] = value.get(key, 0) + count
        elif isinstance(value, Summary):
            value.merge(Summary(*reported))
        elif isinstance(value, Samples):
            summary, samples = reported
            value.absorb(Summary(*summary), samples)
        elif isinstance(value, Durations):
            value.merge(*reported)
        else:
            value.merge(reported)
