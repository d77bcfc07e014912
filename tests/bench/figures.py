"""Turn the generator's reports into tables: medians, ratios, targets.

Reports come in pairs, one of zkpy and one of its peer, measured one right after the other.  A ratio
is zkpy's figure divided by the peer's in one pair.  The tables show the median of these ratios,
since a disturbance of the machine affects both halves of a pair, and their lowest and highest.  An
earlier build of zkpy may run as the third of each pair.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from statistics import median
from typing import Any, Final, Protocol, TypeVar

import attrs

Report = Mapping[str, Any]
"""What the generator prints after one run."""
Pair = Mapping[str, Report]
"""Name of the server -> its report; without ZooKeeper there is one."""
ZKPY: Final = "zkpy"
ZOOKEEPER: Final = "zookeeper"
BEFORE: Final = "before"
"""The earlier build of zkpy."""
THROUGHPUT: Final = "ops/s"
CPU: Final = "cpu_us"
"""The processor time of all servers for one request, which `run` adds to a report."""
LATENCIES: Final = ("p50", "p99", "p999", "max")
TROUBLES: Final = (
    *("errors", "wrong", "disconnects", "connect_failures", "unanswered"),
    "missed",
)


class Named(Protocol):
    @property
    def name(self) -> str: ...


_Server = TypeVar("_Server", bound=Named)


def in_turn(number: int, running: Sequence[_Server], measure: Callable[[_Server], Report]) -> Pair:
    """Measure one pair; the order of the servers changes from pair to pair."""
    order = running if number % 2 == 0 else running[::-1]
    return {server.name: measure(server) for server in order}


@attrs.frozen
class Target:
    """A bound for zkpy's figure, or for its ratio to ZooKeeper's."""

    figure: str
    at_least: float | None = None
    at_most: float | None = None

    def is_met(self, value: float) -> bool:
        low = self.at_least is None or value >= self.at_least
        return low and (self.at_most is None or value <= self.at_most)

    def verdict(self, value: float | None) -> str:
        if value is None:
            return f"{self}: not measured"
        return f"{self}: {'met' if self.is_met(value) else 'NOT MET'} ({shown(value)})"

    def __str__(self) -> str:
        if self.at_least is not None:
            return f"{self.figure} >= {self.at_least:.4g}"
        return f"{self.figure} <= {self.at_most:.3g}"


NO_SLOWER: Final = Target("p99", at_most=1)


def _faster(times: float) -> list[Target]:
    return [Target(THROUGHPUT, at_least=times), NO_SLOWER]


STANDALONE: Final[dict[str, list[Target]]] = {
    "get-1x1": [Target("p50", at_most=0.6), NO_SLOWER],
    "get-16x1": _faster(2),
    "get-16x16": _faster(4),
    "set-64x1": _faster(1.3),
    "set-16x16": _faster(1.6),
    "mix-64x1": _faster(1.5),
    "connect-16": [Target(THROUGHPUT, at_least=1.5)],
    "watch-1000": [Target("p50", at_most=1)],
    "memory at rest": [Target("ratio", at_most=0.5)],
    "memory after": [Target("ratio", at_most=1 / 6)],
}
ENSEMBLE: Final[dict[str, list[Target]]] = {
    "get-16x1": _faster(2),
    "get-16x16": _faster(3),
    "set-64x1": _faster(1.7),
    "set-16x16": _faster(2),
    "mix-64x1": _faster(2),
    "memory after": [Target("ratio", at_most=1 / 5)],
    "first session": [Target("ratio", at_most=1)],
}
"""For three members; there are no targets for other sizes."""
MILLION: Final[dict[str, list[Target]]] = {
    "memory with them": [Target("ratio", at_most=0.6)],
    "first session": [Target("ratio", at_most=0.6)],
    "get-16x1, by the empty tree's": [Target("zkpy", at_least=0.9)],
    "get-16x16, by the empty tree's": [Target("zkpy", at_least=0.9)],
    "reads during a snapshot, max ms": [Target("zkpy", at_most=120)],
    "reads during a snapshot, p99.9 ms": [Target("zkpy", at_most=10)],
}


def targets_of(servers: int) -> dict[str, list[Target]]:
    return {1: STANDALONE, 3: ENSEMBLE}.get(servers, {})


def figure_of(report: Report, figure: str) -> float:
    """Operations per second, or a time in microseconds."""
    if figure == CPU:
        return float(report[CPU])
    if figure == THROUGHPUT:
        return float(report["ops_per_s"])
    return float(report["latency_us"][figure])


def summary_of(pairs: Sequence[Pair], name: str, figure: str) -> float | None:
    """The median of one server's runs, but the highest of the maxima."""
    values = [figure_of(pair[name], figure) for pair in pairs if name in pair]
    if not values:
        return None
    return max(values) if figure == "max" else median(values)


def ratios_of(
    pairs: Sequence[Pair], figure: str, ours: str = ZKPY, theirs: str = ZOOKEEPER
) -> list[float]:
    """The ratio of each pair that has both servers."""
    both = [pair for pair in pairs if ours in pair and theirs in pair]
    return _divided((figure_of(p[ours], figure), figure_of(p[theirs], figure)) for p in both)


def ratio_of(pairs: Sequence[Pair], figure: str) -> float | None:
    """The median of the pairs' ratios; None if no pair has both servers."""
    ratios = ratios_of(pairs, figure)
    return median(ratios) if ratios else None


def _divided(values: Iterable[tuple[float, float]]) -> list[float]:
    return [ours / theirs for ours, theirs in values if theirs]


def troubles_of(pairs: Sequence[Pair]) -> str:
    """List the errors of all runs.  The figures of such a row are unreliable."""
    found = [
        f"{name}: {report[word]} {word}"
        for pair in pairs
        for name, report in pair.items()
        for word in TROUBLES
        if report[word]
    ]
    return ", ".join(found)


# --- tables --------------------------------------------------------------------------

LOAD_HEADINGS: Final = (
    *("load", "zkpy/s", "ZooKeeper/s"),
    *("p50 us", "p99 us", "max us", "cpu us", "targets, as ratios"),
)


def load_row(name: str, pairs: Sequence[Pair], targets: Sequence[Target]) -> list[str]:
    throughput = (shown(summary_of(pairs, each, THROUGHPUT)) for each in (ZKPY, ZOOKEEPER))
    times = (with_theirs(pairs, each) for each in ("p50", "p99", "max", CPU))
    verdicts = [target.verdict(ratio_of(pairs, target.figure)) for target in targets]
    troubles = troubles_of(pairs)
    notes = "; ".join([*verdicts, *([f"TROUBLE {troubles}"] if troubles else [])])
    return [name, *throughput, *times, notes]


def with_theirs(pairs: Sequence[Pair], figure: str, peer: str = ZOOKEEPER) -> str:
    ours, theirs = (summary_of(pairs, name, figure) for name in (ZKPY, peer))
    return shown(ours) + (f" ({shown(theirs)})" if theirs is not None else "")


def ratio_tables(loads: Mapping[str, Sequence[Pair]], peer: str, *figures: str) -> list[str]:
    """A table of ratios for each two servers that have run."""
    names = {name for pairs in loads.values() for pair in pairs for name in pair}
    return [
        table(
            (f"{ours} by {theirs}: median (range)", *figures),
            [
                [load, *(with_range(ratios_of(pairs, each, ours, theirs)) for each in figures)]
                for load, pairs in loads.items()
            ],
        )
        for ours, theirs in ((ZKPY, peer), (BEFORE, peer), (ZKPY, BEFORE))
        if {ours, theirs} <= names
    ]


def with_range(ratios: Sequence[float]) -> str:
    if len(ratios) < 2:
        return shown(ratios[0] if ratios else None)
    return f"{shown(median(ratios))} ({shown(min(ratios))} to {shown(max(ratios))})"


FACT_HEADINGS: Final = ("", "zkpy", "ZooKeeper", "ratio", "targets")


@attrs.frozen
class Fact:
    """One figure of both servers, measured several times in turn."""

    name: str
    unit: str
    values: Mapping[str, Sequence[float]]

    def of(self, name: str) -> float | None:
        values = self.values.get(name)
        return median(values) if values else None

    @property
    def ratios(self) -> list[float]:
        ours, theirs = (self.values.get(name, ()) for name in (ZKPY, ZOOKEEPER))
        return _divided(zip(ours, theirs, strict=False))

    def row(self, targets: Sequence[Target]) -> list[str]:
        found = {"zkpy": self.of(ZKPY), "ratio": median(self.ratios) if self.ratios else None}
        verdicts = "; ".join(target.verdict(found[target.figure]) for target in targets)
        values = (shown(self.of(name)) for name in (ZKPY, ZOOKEEPER))
        return [f"{self.name}, {self.unit}", *values, with_range(self.ratios), verdicts]


def fact_rows(facts: Iterable[Fact], targets: Mapping[str, Sequence[Target]]) -> list[list[str]]:
    return [fact.row(targets.get(fact.name, ())) for fact in facts]


def shown(value: float | None) -> str:
    """Format a value with the two digits that hold from run to run: 12,000 and 350 and 1.2."""
    if value is None:
        return "-"
    rounded = float(f"{value:.2g}")
    return f"{rounded:,.0f}" if rounded >= 100 else f"{rounded:g}"


def table(headings: Sequence[str], rows: Sequence[Sequence[str]]) -> str:
    """Format rows as a table; the first and the last column are aligned to the left."""
    lines = [headings, *rows]
    widths = [max(len(line[column]) for line in lines) for column in range(len(headings))]
    return "\n".join(_aligned(line, widths) for line in lines)


def _aligned(line: Sequence[str], widths: Sequence[int]) -> str:
    last = len(line) - 1
    cells = [
        cell.ljust(width) if column in (0, last) else cell.rjust(width)
        for column, (cell, width) in enumerate(zip(line, widths, strict=True))
    ]
    return "  ".join(cells).rstrip()
