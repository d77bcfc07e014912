"""All schedules of a scenario with up to N departures from the calm order.

The search runs the calm schedule, then all schedules with one departure at any of its steps, then
all with two, and so on.  So the first violation has the fewest departures.  A schedule ends early
in a state that another one has reached, since the rest is the same.  States are compared by a hash
of 64 bits.
"""

import math
import time

import attrs

from tests.explorer.cluster import Cluster
from tests.explorer.scenarios import find_scenario
from zkpy.simulator.world import Violation

STATES_MAX = 5_000_000
"""A search gives up here, at a few gigabytes of memory."""


@attrs.define
class Result:
    scenario: str
    bound: int = 0
    """The number of departures."""
    schedules: int = 0
    states: int = 0
    seconds: float = 0.0
    """Processor time."""
    is_finished: bool = False
    violation: Violation | None = None
    path: tuple = ()
    """The schedule of the violation: for each departure, the calm steps before it and itself."""

    def __str__(self):
        verdict = "finished" if self.is_finished else "NOT FINISHED"
        verdict = f"VIOLATION {self.violation}" if self.violation else verdict
        counts = f"{self.schedules:,} schedules, {self.states:,} states, {self.seconds:.1f} s"
        return f"{self.scenario}, departures <= {self.bound}: {counts}, {verdict}"


def explore(name, bound, until=math.inf):
    """Yield a result for each bound from 0 to `bound`, and stop after one that is not finished.

    The search gives up when `time.monotonic` shows `until`."""
    result, began = Result(name), time.process_time()
    visited = {}
    try:
        cluster = Cluster(find_scenario(name))
    except Violation as violation:
        yield attrs.evolve(result, violation=violation)
        return
    starts = [((), cluster.get_state())]
    for result.bound in range(bound + 1):
        runs = []
        result.is_finished = False
        try:
            for result.path, state in starts:
                if time.monotonic() > until or len(visited) > STATES_MAX:
                    break
                result.schedules += 1
                run = _run(cluster, result.path, state, visited, result.schedules)
                if run and result.bound < bound:
                    runs.append((result.path, run))
            else:
                result.is_finished = True
        except Violation as violation:
            result.violation = violation
        result.states, result.seconds = len(visited), time.process_time() - began
        yield attrs.evolve(result)
        if not result.is_finished:
            return
        starts = _branch(cluster, runs)


def deepen(names, seconds):
    """Yield the result of each scenario with one departure, then with two, until the time is up.

    A scenario drops out with its first result that is not finished.  The first round takes the time
    that it needs."""
    until, names, bound = time.monotonic() + seconds, list(names), 1
    while names:
        for name in names[:]:
            if bound > 1 and time.monotonic() > until:
                return
            *_, result = explore(name, bound, until if bound > 1 else math.inf)
            yield result
            if not result.is_finished:
                names.remove(name)
        bound += 1


def _run(cluster, path, state, visited, number):
    """Take the last departure of a path, and go on calmly; returns the new states."""
    cluster.set_state(state)
    if path:
        cluster.depart(path[-1][1])
    run = []
    for _ in cluster.run_calmly():
        state = cluster.get_state()
        key = hash(state)
        if key in visited:
            if visited[key] == number:
                raise cluster.stuck()
            break
        visited[key] = number
        run.append(state)
    return run


def _branch(cluster, runs):
    """Yield each path that is one departure longer, with the state before that departure."""
    for path, run in runs:
        for steps, state in enumerate(run):
            cluster.set_state(state)
            for departure in cluster.find_departures(cluster.find_calm()):
                yield (*path, (steps, departure)), state
