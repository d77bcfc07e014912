"""`zkpy simulate`: whole ensembles in one process, under simulated faults.

Each seed is one run: its ensemble, network, clients and faults are all drawn from it.
Without a seed it runs many, on all processors, and stops at the first violation with the command
that replays it.  Exit code 0: no violation, 1: a violation; with --mutant, 0: the planted bug was
found, 1: it was not.
"""

import os
import shlex
import statistics
import sys
import time
import traceback
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import FIRST_COMPLETED, Future, ProcessPoolExecutor, wait
from contextlib import nullcontext
from pathlib import Path
from typing import Any, Final

import attrs
import click
from click.core import ParameterSource

from zkpy.base.compiled import COMPILED
from zkpy.base.words import counted
from zkpy.cli.numbers import Number, Whole
from zkpy.simulator.histories import Summary
from zkpy.simulator.mutants import MUTANTS, planted
from zkpy.simulator.rules import RULES
from zkpy.simulator.simulation import Choice, Result, Simulation, run_seed
from zkpy.simulator.timeline import render_html
from zkpy.simulator.world import SECOND

RUNS: Final = 100
PER_TASK: Final = 10
"""Seeds that a worker process runs before it reports."""
MUTANT_CPU_MAX: Final = 20 * 60.0
FOUND, CLEAN = 1, 0
IDLE: Final = {
    "--seed": ("runs", "minutes", "first", "jobs", "repeat"),
    "--mutant": ("runs", "minutes", "jobs", "html"),
    "many seeds": ("html", "repeat"),
}
"""Options that have no effect in each mode."""


@click.command()
@click.option("--seed", type=int, metavar="N", help="Run this one seed and show its events.")
@click.option(
    "--runs",
    type=Whole(1),
    metavar="N",
    help=f"Seeds to run; default {RUNS}, or as many as --minutes allows.",
)
@click.option(
    "--minutes",
    type=Number(0),
    metavar="M",
    help="Run seeds for M minutes; with --runs, until either limit is reached.",
)
@click.option("--first", type=int, metavar="N", help="Start with seed N; default 1.")
@click.option(
    "--members",
    type=Whole(1, 9),
    metavar="N",
    help="The number of voters, up to 9.",
)
@click.option(
    "--observers",
    type=Whole(0, 9),
    metavar="N",
    help="The number of members without a vote, up to 9.",
)
@click.option(
    "--seconds",
    type=Whole(1),
    metavar="S",
    help="Simulated seconds under faults.",
)
@click.option("--oracle-election", is_flag=True, help="Appoint leaders at random, several at once.")
@click.option("--no-faults", is_flag=True, help="Simulate no faults.")
@click.option(
    "--reconfig/--no-reconfig",
    default=None,
    help="Change the members during the run.",
)
@click.option("--readers", is_flag=True, help="Give each member two reader processes.")
@click.option(
    "--failover/--no-failover",
    default=None,
    help="Replace silent leaders early, and keep clients connected.",
)
@click.option(
    "--keys/--no-keys",
    default=None,
    help="Simulate clients of etcd's and Consul's keys, too.",
)
@click.option(
    "--jobs",
    type=Whole(1),
    metavar="N",
    help="Worker processes; default: one for each processor.",
)
@click.option(
    "--html",
    type=click.Path(dir_okay=False),
    metavar="FILE",
    help="Write a timeline of the run of --seed.",
)
@click.option(
    "--mutant",
    type=click.Choice([*MUTANTS, "all"]),
    metavar="NAME",
    help="Plant a known bug of ZooKeeper, named by its ticket, and look for it. `all` plants "
    "each in turn.",
)
@click.option(
    "--repeat",
    type=Whole(1),
    default=1,
    show_default=True,
    help="Look for the planted bug N times.",
)
@click.pass_context
def simulate(
    context: click.Context,
    seed: int | None,
    runs: int | None,
    minutes: float | None,
    first: int | None,
    members: int | None,
    observers: int | None,
    seconds: int | None,
    oracle_election: bool,
    no_faults: bool,
    reconfig: bool | None,
    readers: bool,
    keys: bool | None,
    failover: bool | None,
    jobs: int | None,
    html: str | None,
    mutant: str | None,
    repeat: int,
) -> None:
    """Simulate ensembles under faults and check their guarantees.

    No server or port is needed. The seed of a run chooses whatever the options leave open, and the
    same seed gives the same run. The exit code is 1 if a guarantee is violated.
    """
    if mutant is not None and COMPILED:
        raise click.UsageError("--mutant does not work with the compiled core; run the sources")
    mode = "--seed" if seed is not None else "--mutant" if mutant is not None else "many seeds"
    refuse_idle_options(context, mode)
    choice = Choice(
        members,
        observers,
        oracle_election,
        not no_faults,
        reconfig,
        seconds,
        readers,
        keys,
        failover,
    )
    if seed is not None:
        sys.exit(show_seed(seed, choice, mutant, html))
    if mutant is not None:
        names = list(MUTANTS) if mutant == "all" else [mutant]
        sys.exit(hunt(names, first or 1, repeat, choice))
    if minutes is None and runs is None:
        runs = RUNS
    limits = Limits(runs, None if minutes is None else minutes * 60)
    sys.exit(run_many(first or 1, limits, choice, jobs or os.cpu_count() or 1))


def refuse_idle_options(context: click.Context, mode: str) -> None:
    """Refuse options that would have no effect."""
    for name in IDLE[mode]:
        if context.get_parameter_source(name) is not ParameterSource.DEFAULT:
            raise click.UsageError(f"--{name} has no effect with {mode}")


# --- one seed


def show_seed(seed: int, choice: Choice, mutant: str | None, html: str | None) -> int:
    with planted(mutant) if mutant else nullcontext():
        result, simulation = run_seed(seed, choice, clock=time.process_time)
    click.echo(simulation.ensemble.timeline.text(), nl=False)
    click.echo(describe(result, simulation))
    if result.violation is not None and result.violation.__cause__ is not None:
        traceback.print_exception(result.violation.__cause__)
    if html is not None:
        members = list(simulation.plan.setup.ids)
        page = render_html(simulation.ensemble.timeline, members, f"zkpy, seed {seed}")
        Path(html).write_text(page, encoding="utf-8")
        click.echo(f"wrote the timeline to {html}")
    return FOUND if result.violation is not None else CLEAN


def describe(result: Result, simulation: Simulation) -> str:
    setup = simulation.plan.setup
    lines = [
        f"{counted(len(setup.voters), 'voter')}, {counted(len(setup.observers), 'observer')}, "
        + (f"{counted(len(setup.strangers), 'other')}, " if setup.changes else "")
        + f"{counted(len(simulation.clients), 'client')}, {result.virtual / SECOND:.1f} s in "
        f"{result.cpu:.2f} s, {result.events} events, {counted(result.elections, 'leadership')}, "
        f"trace {result.trace_hash:08x}",
        "faults: " + (", ".join(f"{k} {n}" for k, n in sorted(result.faults.items())) or "none"),
    ]
    if result.summary is not None:
        checked = result.summary
        lines.append(
            f"checked: {checked.commits} commits, {checked.reads} reads, "
            f"{counted(checked.events, 'watch event')}, "
            f"{counted(checked.expired, 'expiry', 'expiries')}"
        )
    lines.append(f"VIOLATION {result.text}" if result.violation else "no violation")
    if result.violation is not None and result.violation.rule in RULES:
        lines.append(f"the rule: {RULES[result.violation.rule]}")
    return "\n".join(lines)


# --- many seeds


@attrs.define
class Limits:
    runs: int | None
    seconds: float | None
    started: float = attrs.field(factory=time.monotonic)

    def allow(self, done: int) -> bool:
        if self.runs is not None and done >= self.runs:
            return False
        return self.seconds is None or time.monotonic() - self.started < self.seconds


@attrs.define
class Total:
    """The sum of all runs; sent between processes, so it holds plain values only."""

    seeds: int = 0
    virtual: int = 0
    cpu: float = 0.0
    events: int = 0
    commits: int = 0
    acknowledged: int = 0
    reads: int = 0
    watch_events: int = 0
    expired: int = 0
    elections: int = 0
    faults: Counter[str] = attrs.Factory(Counter)
    boundaries: Counter[str] = attrs.Factory(Counter)
    violations: list[tuple[int, str]] = attrs.Factory(list)

    @classmethod
    def of(cls, result: Result) -> "Total":
        checked = result.summary or Summary()
        return cls(
            1,
            result.virtual,
            result.cpu,
            result.events,
            checked.commits,
            checked.acknowledged,
            checked.reads,
            checked.events,
            checked.expired,
            result.elections,
            Counter(result.faults),
            Counter(result.boundaries),
            [] if result.violation is None else [(result.seed, result.text)],
        )

    def merge(self, other: "Total") -> None:
        for field in attrs.fields(Total):
            setattr(self, field.name, getattr(self, field.name) + getattr(other, field.name))


def run_seeds(seeds: list[int], choice: Choice) -> Total:
    """The task of a worker process."""
    total = Total()
    for seed in seeds:
        total.merge(Total.of(run_seed(seed, choice, clock=time.process_time)[0]))
    return total


def run_many(first: int, limits: Limits, choice: Choice, jobs: int) -> int:
    total = Total()
    with click.progressbar(length=_length(limits), label="simulating", file=sys.stderr) as bar:
        for part in run_parts(first, limits, choice, jobs):
            total.merge(part)
            bar.update(part.seeds if limits.runs is not None else 0)
            if limits.seconds is not None and limits.runs is None:
                bar.update(int(time.monotonic() - limits.started) - bar.pos)
            if total.violations:
                break
    click.echo(report(total, time.monotonic() - limits.started))
    for seed, text in total.violations:
        click.echo(f"VIOLATION in seed {seed}: {text}\nreplay: {replay_line(seed, choice)}")
    return FOUND if total.violations else CLEAN


def _length(limits: Limits) -> int:
    return limits.runs if limits.runs is not None else int(limits.seconds or 0)


def run_parts(first: int, limits: Limits, choice: Choice, jobs: int) -> Iterator[Total]:
    """Results as they come in; no new work is handed out once the limits are reached."""
    if jobs == 1:
        done = 0
        while limits.allow(done):
            yield run_seeds([first + done], choice)
            done += 1
        return
    with ProcessPoolExecutor(jobs) as pool:
        yield from _share_out(pool, first, limits, choice, jobs)


def _share_out(
    pool: ProcessPoolExecutor, first: int, limits: Limits, choice: Choice, jobs: int
) -> Iterator[Total]:
    waiting: set[Future[Total]] = set()
    handed = 0
    try:
        while True:
            while len(waiting) < 2 * jobs and limits.allow(handed):
                count = min(PER_TASK, (limits.runs or handed + PER_TASK) - handed)
                seeds = list(range(first + handed, first + handed + count))
                waiting.add(pool.submit(run_seeds, seeds, choice))
                handed += count
            if not waiting:
                return
            ready, waiting = wait(waiting, return_when=FIRST_COMPLETED)
            for future in ready:
                yield future.result()
    finally:
        for future in waiting:
            future.cancel()


def report(total: Total, wall: float) -> str:
    hours = total.virtual / SECOND / 3600
    speed = total.virtual / SECOND / total.cpu if total.cpu else 0.0
    faults = ", ".join(f"{kind} {count}" for kind, count in sorted(total.faults.items()))
    cuts = ", ".join(f"{call} {count}" for call, count in sorted(total.boundaries.items()))
    return (
        f"{counted(total.seeds, 'seed')}, {hours:.2f} simulated hours in {wall:.0f} s "
        f"({total.cpu:.0f} s of CPU: {speed:.0f}x real time, {total.events} events)\n"
        f"{total.elections} leaderships, {total.commits} commits, {total.acknowledged} writes "
        f"acknowledged, {total.reads} reads, {total.watch_events} watch events, "
        f"{total.expired} expiries checked\n"
        f"faults: {faults or 'none'}\n"
        f"crashed before: {cuts or 'nothing'}\n"
        f"violations: {len(total.violations)}"
    )


def replay_line(seed: int, choice: Choice) -> str:
    options: list[Any] = ["zkpy", "simulate", "--seed", seed]
    for name in ("members", "observers", "seconds"):
        value = getattr(choice, name)
        if value is not None:
            options += [f"--{name}", value]
    if choice.oracle:
        options.append("--oracle-election")
    if not choice.faults:
        options.append("--no-faults")
    if choice.reconfig is not None:
        options.append("--reconfig" if choice.reconfig else "--no-reconfig")
    if choice.readers:
        options.append("--readers")
    if choice.keys is not None:
        options.append("--keys" if choice.keys else "--no-keys")
    if choice.failover is not None:
        options.append("--failover" if choice.failover else "--no-failover")
    return shlex.join(map(str, options))


# --- mutants


def hunt(names: list[str], first: int, repeat: int, choice: Choice) -> int:
    """CLEAN if each planted bug was found, every time."""
    missed = 0
    for name in names:
        times = []
        for round_ in range(repeat):
            # Each round begins with seeds that no other round has run.
            found = hunt_once(name, first + round_ * 100_000, choice)
            missed += found is None
            if found is not None:
                times.append(found)
        if len(times) > 1:
            click.echo(f"{name}: median {statistics.median(times):.1f} s of CPU to find it")
    return FOUND if missed else CLEAN


def hunt_once(name: str, first: int, choice: Choice) -> float | None:
    """CPU seconds until a seed finds the bug; None if no seed did."""
    cpu, seed = 0.0, first
    with planted(name):
        while cpu < MUTANT_CPU_MAX:
            result, _ = run_seed(seed, choice, clock=time.process_time)
            cpu += result.cpu
            if result.violation is not None:
                tried = seed - first + 1
                seeds = counted(tried, "seed")
                click.echo(f"{name}: seed {seed}, after {seeds}, {cpu:.1f} s: {result.text}")
                return cpu
            seed += 1
    click.echo(f"{name}: not found by {counted(seed - first, 'seed')}, {cpu:.0f} s")
    return None
