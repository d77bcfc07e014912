"""The sections that run ensembles in virtual time, or plant bugs in the code."""

import os
import statistics
import subprocess
import sys
import time
from concurrent.futures import ProcessPoolExecutor
from typing import Final

from scripts.proof.section import ROOT, Row, Task
from tests.explorer import sessions
from tests.explorer.scenarios import SCENARIOS
from tests.explorer.search import deepen
from tests.explorer.traces import trace_of
from tests.mutation import run as mutation
from tests.simulator.starts import run_starts
from zkpy.cli.simulate import Limits, Total, hunt_once, replay_line, run_parts
from zkpy.simulator.mutants import MUTANTS
from zkpy.simulator.simulation import DRAWN, Choice, run_seed
from zkpy.simulator.swarm import KINDS
from zkpy.simulator.world import SECOND

CPU_MINUTES: Final = 60.0
STARTS_PER_LOOK: Final = 10
"""Seeds of first starts for each process, before the time is checked."""
KILLED_MIN: Final = 0.95
"""The share of an area's mutants that its tests must kill."""


# --- simulation


def simulate(task: Task) -> list[Row]:
    drawn, rows = _simulate(task, DRAWN, 0.75, "elections")
    _, more = _simulate(task, Choice(oracle=True), 0.25, "leaders named at random")
    return [*rows, *more, *_fault_rows(drawn)]


def _simulate(task: Task, choice: Choice, share: float, name: str) -> tuple[Total, list[Row]]:
    total = Total()
    limits = Limits(None, task.seconds * share)
    for part in run_parts(task.first, limits, choice, task.jobs):
        total.merge(part)
        if total.violations:
            break
    for seed, text in total.violations:
        print(f"VIOLATION in seed {seed}: {text}\nreplay: {replay_line(seed, choice)}", flush=True)
    hours = total.virtual / SECOND / 3600
    speed = total.virtual / SECOND / total.cpu if total.cpu else 0.0
    count = len(total.violations)
    checked = f"{total.acknowledged} writes, {total.reads} reads, {total.watch_events} events"
    well = not count if count or total.acknowledged else None
    return total, [
        Row(f"seeds run ({name})", "0 violations", f"{total.seeds}, {count} violations", well),
        Row("simulated time; speed-up", "", f"{hours:.1f} h; {speed:.0f}x", None),
        Row("acknowledged writes, reads, watch events checked", "", checked, None),
    ]


def _fault_rows(total: Total) -> list[Row]:
    cuts, missing = len(total.boundaries), [kind for kind in KINDS if not total.faults.get(kind)]
    shown = _counts(total.faults) + "".join(f", {kind} 0" for kind in missing)
    return [
        Row("faults injected, by kind", f"all {len(KINDS)} kinds", shown, not missing),
        Row("crash boundaries hit", "", f"{cuts}: {_counts(total.boundaries)}", None),
    ]


def _counts(counts: dict[str, int]) -> str:
    return ", ".join(f"{name} {count}" for name, count in sorted(counts.items()))


# --- first starts


def start_in_any_order(task: Task) -> list[Row]:
    until, seed, broken = time.monotonic() + task.seconds, task.first, 0
    with ProcessPoolExecutor(task.jobs) as pool:
        while not broken and (seed == task.first or time.monotonic() < until):
            seeds = range(seed, seed + STARTS_PER_LOOK * task.jobs)
            for number, text in zip(seeds, pool.map(run_starts, seeds), strict=True):
                if text:
                    broken += 1
                    call = f"import tests.simulator.starts as s; print(s.run_starts({number}))"
                    print(
                        f"VIOLATION in seed {number}: {text}\nreplay: python -c '{call}'",
                        flush=True,
                    )
            seed = seeds.stop
    shown = f"{seed - task.first}, {broken} violations"
    return [Row("first starts in any order, with any data", "0 violations", shown, not broken)]


# --- all schedules within a bound


def explore_zab(task: Task) -> list[Row]:
    """One row for each scenario: the highest bound that was finished, or a violation."""
    rows = {}
    for result in deepen(SCENARIOS, task.seconds):
        print(result, flush=True)
        if result.violation:
            print(trace_of(result), flush=True)
        if result.violation or result.is_finished or result.scenario not in rows:
            shown = str(result).removeprefix(f"{result.scenario}, ")
            name = f"all schedules of {result.scenario}"
            rows[result.scenario] = Row(name, "no violation", shown, result.is_finished)
    return list(rows.values())


def explore_sessions(task: Task) -> list[Row]:
    results = sessions.explore(sessions.Run(), faults=2)
    is_sound = not any(results.values())
    return [Row("all schedules of a session", "no violation", sessions.report(results), is_sound)]


# --- mutants


def hunt_mutants(task: Task) -> list[Row]:
    """Repeat as often as there is time, and each at least once."""
    until = time.monotonic() + task.seconds
    times: dict[str, list[float]] = {name: [] for name in MUTANTS}
    missed: dict[str, None] = {}
    round_ = 0
    while round_ == 0 or time.monotonic() < until:
        for name, found in times.items():
            if round_ and time.monotonic() > until:
                break
            cpu = hunt_once(name, task.first + round_ * 100_000, DRAWN)
            missed.update({} if cpu is not None else {name: None})
            found += [] if cpu is None else [cpu]
        round_ += 1
    return [mutants_row(times, missed), *(_mutant_row(*each) for each in times.items())]


def mutants_row(times: dict[str, list[float]], missed: dict[str, None]) -> Row:
    found = len(times) - len(missed)
    return Row("mutants found", "all", f"{found} of {len(times)}", not missed)


def _mutant_row(name: str, times: list[float]) -> Row:
    if not times:
        return Row(f"mutant {name}", "<= 20 CPU minutes", "not found", False)
    median = statistics.median(times) / CPU_MINUTES
    shown = f"{median:.2f} ({len(times)} times, longest {max(times) / CPU_MINUTES:.2f})"
    return Row(f"mutant {name}: median CPU minutes", "<= 2", shown, median <= 2)


def mutate_guards(task: Task) -> list[Row]:
    """Every chosen mutant, whatever time that takes."""
    target = f">= {KILLED_MIN:.0%} killed"
    rows = [
        Row(f"mutants of {score.area}", target, str(score), score.share >= KILLED_MIN)
        for score in mutation.mutate(task.mutated)
    ]
    if not rows:
        rows.append(Row("mutants", "at least one", mutation.NO_MUTANTS, well=False))
    for path in mutation.find_uncovered(task.mutated):
        rows.append(Row(path, target, mutation.UNCOVERED, well=None))
    return rows


# --- determinism


def compare_runs(task: Task) -> list[Row]:
    """Two processes with different string hashes, whose traces must be the same to the last
    event."""
    until, seed, differ, per_look = time.monotonic() + task.seconds, task.first, [], 5
    while seed == task.first or time.monotonic() < until:
        seeds = list(range(seed, seed + per_look))
        one, other = (trace_hashes(seeds, salt) for salt in ("1", "2"))
        differ += [s for s, a, b in zip(seeds, one, other, strict=True) if a != b]
        seed += per_look
    count = seed - task.first
    shown = f"{count - len(differ)} of {count}" + (f"; other: {differ}" if differ else "")
    return [Row("seeds replayed bit-exact", "all", shown, not differ)]


def trace_hashes(seeds: list[int], salt: str) -> list[str]:
    environment = {**os.environ, "PYTHONHASHSEED": salt}
    command = [sys.executable, "-m", "scripts.proof", "--trace", *map(str, seeds)]
    done = subprocess.run(
        command, cwd=ROOT, env=environment, stdout=subprocess.PIPE, text=True, check=True
    )
    return done.stdout.split()


def print_traces(seeds: list[int]) -> None:
    for seed in seeds:
        print(f"{run_seed(seed)[0].trace_hash:08x}")
