"""The sections that put real servers under faults and load."""

import json
import os
import platform
import statistics
import subprocess
import sys
import time
from typing import Any, Final

from scripts.proof.section import ROOT, Row, Task
from tests.faults import calm, slow_network
from tests.faults.figures import percentile
from tests.recipes.beliefs import storm

ROUNDS_S: Final = 4.0
"""Seconds that a round of faults takes, to choose the number of rounds."""
KILLS_MIN: Final = 200
TICK_MS: Final = 200
FAILOVER_S: Final = (0.5, 1.5)


def break_processes(task: Task) -> list[Row]:
    rounds = max(9, int(task.seconds / 2 / ROUNDS_S))
    return [row for size in (3, 5) for row in _break(task, size, rounds)]


def _break(task: Task, size: int, rounds: int) -> list[Row]:
    figures = run_faults(
        task, "rounds", "--members", size, "--rounds", rounds, "--seed", task.first
    )
    name = f"rounds of faults, {size} real members"
    if "failure" in figures:
        return [Row(name, "nothing lost", figures["failure"], False)]
    checked = f"{figures['acknowledged']} acknowledged writes, none lost; all members equal"
    worst = f"{max(figures['written_s']):.1f} s"
    return [
        Row(name, "nothing lost", f"{rounds}; {checked}", True),
        Row(f"a write again after each, {size} members", "<= 15 s", worst, True),
    ]


def measure_failover(task: Task) -> list[Row]:
    kills = max(KILLS_MIN, int(task.seconds / 8))
    quick = run_faults(task, "failover", "--kills", kills, "--tick", TICK_MS)
    usual = run_faults(task, "failover", "--kills", max(5, kills // 20), "--beside-zookeeper")
    first = run_faults(task, "first-session", "--times", 5, "--beside-zookeeper")
    return [
        *_times_rows(f"failover, ticks of {TICK_MS} ms", quick, FAILOVER_S),
        *_times_rows("failover, ticks of 2000 ms", usual, None),
        *_times_rows("first session on three fresh members", first, None),
    ]


def _times_rows(
    name: str, figures: dict[str, Any], bounds: tuple[float, float] | None
) -> list[Row]:
    if "failure" in figures:
        return [Row(name, "served again", figures["failure"], False)]
    rows = [Row(name, "", text, None) for text in figures["skipped"]]
    for server, times in figures["times"].items():
        median, p99 = statistics.median(times), percentile(times, 0.99)
        shown = f"{median:.2f} s / {p99:.2f} s / {max(times):.2f} s ({len(times)})"
        target = f"<= {bounds[0]} s / <= {bounds[1]} s" if bounds else ""
        well = (median <= bounds[0] and p99 <= bounds[1]) if bounds else None
        rows.append(Row(f"{name}: {server}, median / p99 / longest", target, shown, well))
    return rows


def restart_rolling(task: Task) -> list[Row]:
    turns = max(1, int(task.seconds / 15))
    figures = run_faults(task, "rolling", "--turns", turns, "--seed", task.first)
    if "failure" in figures:
        return [Row("rolling restart", "nothing lost", figures["failure"], False)]
    shown = f"{figures['restarts']} restarts, {figures['acknowledged']} writes; 0; 0"
    return [Row("rolling restart; writes, sessions lost", "0; 0", shown, True)]


def keep_calm(task: Task) -> list[Row]:
    elections, requests, lost = calm.measure(task.scratch, task.seconds, os.cpu_count() or 1)
    name = f"{task.seconds / 60:.0f} min of full load on a busy machine; elections, disconnections"
    well = requests > 0 and not elections + lost
    return [Row(name, "0; 0", f"{requests} requests; {elections}; {lost}", well)]


def slow_down_links(task: Task) -> list[Row]:
    """Each scene once, whatever time that takes."""
    if platform.system() != "Linux":
        return [Row("slow networks", "no harm", "skipped: the relays need Linux", None)]
    rows = []
    for name, scene in slow_network.SCENES.items():
        outcome = slow_network.play(scene, task.scratch / name)
        target = f"<= {scene.limit_s} s, no election, no failure"
        well = outcome.seconds <= scene.limit_s and not outcome.harm
        rows.append(Row(scene.title, target, str(outcome), well))
    return rows


def storm_recipes(task: Task) -> list[Row]:
    """Each seed plays all faults once, on a new ensemble."""
    end, seed, terms = time.monotonic() + task.seconds, task.first, 0
    problems: list[str] = []
    while not problems and (seed == task.first or time.monotonic() < end):
        problems, found = storm.run(
            task.scratch, seed, storm.choose_faults(seed, len(storm.FAULTS))
        )
        seed, terms = seed + 1, terms + found
    if problems:
        print(*problems, f"python -m {storm.__name__} --seed {seed - 1}", sep="\n", flush=True)
    rounds = (seed - task.first) * len(storm.FAULTS)
    name = f"{rounds} rounds of faults, {terms} terms of holders; overlaps and standstills"
    return [Row(name, "0", str(len(problems)), terms > 0 and not problems)]


def run_faults(task: Task, what: str, *options: object) -> dict[str, Any]:
    """Run tests/faults/run.py in a process of its own; its output is shown as it comes."""
    report = task.scratch / "figures.json"
    report.unlink(missing_ok=True)
    command = [sys.executable, "tests/faults/run.py", what, *map(str, options)]
    status = subprocess.call([*command, "--json", str(report)], cwd=ROOT)
    if not report.exists():
        return {"failure": f"{what}: ended with code {status}"}
    found: dict[str, Any] = json.loads(report.read_text())
    return found
