"""Compares zkpy's locks and queues with kazoo's under faults.

    python tests/recipes/baseline.py [--of queue] [--server zookeeper]

It plays each scenario of `locks/contest.py` or `queuing.py` with a fault at every request of the
victim, before and after the server got it: a cut connection, an expired session. It prints a table
in Markdown.
"""

import argparse
import sys
from collections.abc import Callable, Iterable
from itertools import count
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[2]))

import attrs

from tests.recipes import queuing
from tests.recipes.conftest import QUICK, TIMEOUT_S
from tests.recipes.locks import contest
from tests.recipes.servers import NAMES, measured_server, started
from zkpy.testing.proxy import Fault, FaultProxy, Link, When

FAULTS = {
    "connection cut": None,
    "session expired": Link.expire,
}


@attrs.frozen
class Subject:
    """A comparison of contests."""

    makes: dict[str, Callable]
    """Each makes a contestant of a client and a path."""
    trial: Callable[..., contest.Trial]
    scenarios: Iterable[str]


SUBJECTS = {
    "locks": Subject(
        {"zkpy": contest.Ours, "kazoo": contest.Kazoos},
        lambda make, *stage: contest.Contest((make, make), *stage),
        contest.SCENARIOS,
    ),
    "queue": Subject(
        {
            "zkpy": queuing.Ours,
            "kazoo's LockingQueue": queuing.KazoosLocking,
            "kazoo's Queue": queuing.Kazoos,
        },
        queuing.Shift,
        queuing.SCENARIOS,
    ),
}


class Stage:
    def __init__(self, server, subject):
        self.server, self.subject, self._places = server, subject, count()

    def perform(self, make, scenario, fault):
        options = {"timeout": TIMEOUT_S, "connection_retry": QUICK}
        with (
            FaultProxy(self.server.port) as proxy,
            started(self.server.hosts, **options) as rival,
            started(proxy.hosts, **options) as victim,
        ):
            root = f"/baseline/{next(self._places)}"
            return self.subject.trial(make, rival, victim, proxy, root, fault).play(scenario)

    def sweep(self, make, scenario, do):
        requests = self.perform(make, scenario, None).requests
        for at in range(1, requests + 1):
            for when in When:
                yield at, when, self.perform(make, scenario, Fault(at, when, do=do))


def cell(runs):
    """How many runs did harm, and which harm. The places of the faults are printed, but not part of
    the table."""
    harms = {}
    for at, when, outcome in runs:
        for harm in outcome.harms:
            harms.setdefault(harm.value, []).append(f"{when.value} {outcome.operation} ({at})")
    if not harms:
        return f"none of {len(runs)}"
    for harm, where in harms.items():
        print(f"  {harm}: {', '.join(where)}")
    broken = sum(bool(outcome.harms) for _, _, outcome in runs)
    return f"**{broken} of {len(runs)}**: {', '.join(harms)}"


def table(stage, only):
    makes = stage.subject.makes
    lines = ["| scenario, fault | " + " | ".join(makes) + " |", "| --- |" + " --- |" * len(makes)]
    for scenario in only or stage.subject.scenarios:
        for name, do in FAULTS.items():
            cells = [cell(list(stage.sweep(make, scenario, do))) for make in makes.values()]
            lines.append(f"| {scenario}, {name} | " + " | ".join(cells) + " |")
            print(lines[-1], flush=True)


def main():
    parser = argparse.ArgumentParser(description="Faults against zkpy's recipes and kazoo's")
    parser.add_argument("--of", choices=SUBJECTS, default="locks")
    parser.add_argument("--only", action="append", help="this scenario, instead of all")
    parser.add_argument("--server", choices=NAMES, default="zkpy")
    options = parser.parse_args()
    with measured_server(options.server) as server:
        table(Stage(server, SUBJECTS[options.of]), options.only)


if __name__ == "__main__":
    main()
