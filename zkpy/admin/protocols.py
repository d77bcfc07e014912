"""Requests, errors and latency of the three protocols in one form, for metrics and charts."""

from collections import Counter
from collections.abc import Callable
from typing import Final

import attrs

from zkpy.admin.view import ServerView
from zkpy.base.traffic import Traffic
from zkpy.wire import grpc_status
from zkpy.wire.codes import ErrorCode

PROTOCOLS: Final = ("zookeeper", "etcd", "consul")
_ORDINARY: Final = frozenset(
    {"NO_NODE", "NODE_EXISTS", "BAD_VERSION", "NOT_EMPTY", "NO_WATCHER"}
    | {"OK", "Canceled", "NotFound"}
    | {"200", "404", "409", "499"}
)
"""Results that correct programs meet all the time.  They do not count as errors."""


@attrs.frozen
class Totals:
    """The requests of one protocol since the start."""

    requests: int
    errors: dict[str, int]
    """The name of an error -> how many requests have ended with it."""
    timed: int
    """How many durations `seconds` is the sum of."""
    seconds: float


def find_totals(view: ServerView) -> dict[str, Totals]:
    """The totals of each protocol that this server has a port for."""
    config, metrics = view.config, view.metrics
    found = {}
    if config.client or config.secure:
        errors = {ErrorCode(code).name: count for code, count in view.status.served.errors.items()}
        latency = metrics.latency
        found["zookeeper"] = Totals(
            view.status.packets_received, _unusual(errors), latency.count, latency.total / 1e9
        )
    if config.etcd.address:
        found["etcd"] = _add_up(metrics.etcd, grpc_status.NAMES.__getitem__)
    if config.catalog.address:
        found["consul"] = _add_up(metrics.consul, str)
    return found


def _add_up(traffic: Traffic, name_of: Callable[[int], str]) -> Totals:
    methods, results = traffic.methods.values(), Counter[str]()
    for each in methods:
        results.update({name_of(status): count for status, count in each.results.items()})
    return Totals(
        sum(each.started for each in methods),
        _unusual(results),
        sum(each.durations.count for each in methods),
        sum(each.durations.total_us for each in methods) / 1e6,
    )


def _unusual(results: dict[str, int]) -> dict[str, int]:
    return {name: count for name, count in results.items() if name not in _ORDINARY}
