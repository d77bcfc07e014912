"""The long proof, section by section, and its scorecard.

Each section takes a share of the time and gives rows: the name of a figure, its target, the result,
and whether it is good. The scorecard is printed, and saved as scorecard.txt and scorecard.json; a
section that fails half-way is a row of its own. A row whose programs are missing is marked as not
checked. Exit code 0: no row is bad, and at least one is good. Ctrl-C ends the running section and
prints the rows so far.

Seeds are drawn from the clock unless `--first` names one, so that each run sees new ones; a
violation is printed with the command that replays it.
"""

import argparse
import json
import os
import platform
import random
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from concurrent.futures import ProcessPoolExecutor
from pathlib import Path
from typing import Any, Final

import attrs

sys.path.insert(0, str(Path(__file__).resolve().parents[1]))

from scripts.run_tox import count_junit
from tests import images_trial
from tests.explorer.scenarios import SCENARIOS
from tests.explorer.search import deepen
from tests.explorer.traces import trace_of
from tests.faults import calm, slow_network
from tests.faults.figures import percentile
from tests.mutation import run as mutation
from tests.programs import kubeadm_trial
from tests.programs.control_plane import find_missing
from tests.programs.kubernetes_trial import OBJECT_BYTES, Size, run_trial
from tests.recipes.beliefs import storm
from tests.simulator.malformed_input import assault
from tests.simulator.starts import run_starts
from tests.wire.test_peer import CASES, HELLO
from zkpy.cli.simulate import Limits, Total, hunt_once, replay_line, run_parts
from zkpy.simulator.mutants import MUTANTS
from zkpy.simulator.simulation import DRAWN, Choice, run_seed
from zkpy.simulator.swarm import KINDS
from zkpy.simulator.world import SECOND
from zkpy.wire.errors import RemoteProtocolError
from zkpy.wire.link import PeerConnection
from zkpy.wire.peer import Notification
from zkpy.wire.peer import encode_message as encode
from zkpy.wire.votes import decode_notification
from zkpy.wire.votes import encode_notification as encode_vote

ROOT: Final = Path(__file__).resolve().parents[1]
BESIDE: Final = ROOT / "tests" / "recipes" / "beside"
HOURS: Final = 2.0
ARENA_CASES: Final = 50_000
"""Malformed inputs per server, before a fresh one is started."""
DAMAGED_PER_LOOK: Final = 10_000
CPU_MINUTES: Final = 60.0
STARTS_PER_LOOK: Final = 10
"""Seeds of first starts for each process, before the time is checked."""
ROUNDS_S: Final = 4.0
"""Seconds that a round of faults takes, to choose the number of rounds."""
KILLS_MIN: Final = 200
KILLED_MIN: Final = 0.95
"""The share of an area's mutants that its tests must kill."""
TICK_MS: Final = 200
FAILOVER_S: Final = (0.5, 1.5)


@attrs.define
class Row:
    figure: str
    target: str
    value: str
    well: bool | None
    """None: a count without a target, or a target that was not checked."""

    @property
    def is_unchecked(self) -> bool:
        return self.well is None and bool(self.target)


@attrs.define
class Task:
    """The input of a section."""

    seconds: float
    first: int
    """The first seed."""
    jobs: int
    scratch: Path
    mutated: mutation.Choice


Section = Callable[[Task], list[Row]]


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
    command = [sys.executable, __file__, "--trace", *map(str, seeds)]
    done = subprocess.run(command, env=environment, stdout=subprocess.PIPE, text=True, check=True)
    return done.stdout.split()


def print_traces(seeds: list[int]) -> None:
    for seed in seeds:
        print(f"{run_seed(seed)[0].trace_hash:08x}")


# --- fuzzing


def fuzz(task: Task) -> list[Row]:
    clients = _fuzz_clients(task, 0.6)
    rng = random.Random(task.first)
    peers = _fuzz(task.seconds * 0.2, lambda: damage_link(rng))
    votes = _fuzz(task.seconds * 0.2, lambda: _damage_vote(rng))
    return [
        Row("malformed inputs, client port; crashes, hangs", "0", f"{clients}; 0", True),
        Row("malformed frames, peer link; crashes", "0", f"{peers}; 0", True),
        Row("malformed election datagrams; crashes", "0", f"{votes}; 0", True),
    ]


def _fuzz_clients(task: Task, share: float) -> int:
    """Any failure raises, which ends the section."""
    until, done = time.monotonic() + task.seconds * share, 0
    while done == 0 or time.monotonic() < until:
        assault(task.first + done, ARENA_CASES)
        done += ARENA_CASES
    return done


def _fuzz(seconds: float, throw: Callable[[], None]) -> int:
    until, done = time.monotonic() + seconds, 0
    while done == 0 or time.monotonic() < until:
        for _ in range(DAMAGED_PER_LOOK):
            throw()
        done += DAMAGED_PER_LOOK
    return done


_FRAMES: Final = [(side, encode(message)) for side, message in CASES]
_VOTE: Final = encode_vote(Notification(0, 0, bytes(16), 1, 5, 1, 7, 1, 1, 1 << 32, 0))


def damage_link(rng: random.Random) -> None:
    side, data = rng.choice(_FRAMES)
    connection = PeerConnection(side)
    connection.receive_data(encode(HELLO))
    try:
        connection.receive_data(_damaged(rng, data))
    except RemoteProtocolError:
        return


def _damage_vote(rng: random.Random) -> None:
    try:
        decode_notification(_damaged(rng, _VOTE))
    except RemoteProtocolError:
        return


def _damaged(rng: random.Random, data: bytes) -> bytes:
    """Change a few bytes; one time in four also cut the end or add bytes."""
    changed = bytearray(data)
    for _ in range(rng.randrange(1, 4)):
        changed[rng.randrange(len(changed))] = rng.randrange(256)
    if rng.random() < 0.25:
        del changed[rng.randrange(len(changed)) :]
    return bytes(changed) + rng.randbytes(rng.choice((0, 0, 0, 0, 1, 20)))


# --- real processes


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


# --- real programs


def run_beside(task: Task) -> list[Row]:
    """Each file of tests/recipes/beside that has tests, whatever time that takes."""
    files = [each for each in sorted(BESIDE.glob("*.py")) if "def test_" in each.read_text()]
    return [_run_tests(task, f"with {each.stem}", str(each)) for each in files]


def run_sweeps(task: Task) -> list[Row]:
    return [_run_tests(task, "the recipes in long series of faults", "--part", "sweeps")]


def _run_tests(task: Task, name: str, *chosen: str) -> Row:
    report = task.scratch / f"{name}.xml"
    options = ["-q", "--timeout=600", f"--junitxml={report}"]
    status = subprocess.call([sys.executable, "-m", "pytest", *options, *chosen], cwd=ROOT)
    counts = count_junit(report)
    shown = ", ".join(f"{count} {kind}" for kind, count in counts.items())
    return Row(name, "all pass", shown, not status if status or counts["passed"] else None)


# --- Kubernetes


def run_kubernetes(task: Task) -> list[Row]:
    """The whole trial, whatever time it takes."""
    if missing := find_missing():
        return [Row("Kubernetes", "no failure", f"skipped: {missing}", None)]
    size = Size()
    found = run_trial(task.scratch, size)
    print(*found.failures, sep="\n", flush=True)
    whole = size.objects * OBJECT_BYTES
    failed, listed = len(found.failures), found.listed_bytes
    parts = "; ".join(f"{name} {n}, {slow} s" for name, (n, slow) in found.requests.items())
    return [
        Row("Kubernetes: failed requests", "0", str(failed), not failed),
        Row("programs that exited", "none", ", ".join(found.exited) or "none", not found.exited),
        Row("pods kept in the move from etcd", "True", str(found.kept_pods), found.kept_pods),
        Row("MB in one list", f"{whole // 10**6}", f"{listed // 10**6}", listed > whole),
        Row("small requests in each part, and the slowest", "", parts, None),
        _kubeadm_row(),
    ]


def _kubeadm_row() -> Row:
    name = "kubeadm joins two nodes and resets one"
    if missing := kubeadm_trial.find_missing():
        return Row(name, "True", f"skipped: {missing}", None)
    works = kubeadm_trial.run_in_namespaces() == 0
    return Row(name, "True", str(works), works)


# --- container images


def run_images(task: Task) -> list[Row]:
    """The whole trial, whatever time it takes."""
    found = images_trial.run_trial(task.scratch)
    return [Row(f"images: {name}", "passes", seen, well) for name, (seen, well) in found.items()]


SECTIONS: Final[dict[str, tuple[Section, float, str]]] = {
    "simulation": (simulate, 0.20, "seeds under faults, with elections and with an oracle"),
    "starts": (start_in_any_order, 0.05, "empty and old servers in every order: one ensemble"),
    "explorer": (explore_zab, 0.10, "all schedules of zab, with more and more faults and delays"),
    "mutants": (hunt_mutants, 0.15, "old bugs, planted: each must be found"),
    "guards": (mutate_guards, 0.0, "each guard of the safety code taken out: a test must fail"),
    "determinism": (compare_runs, 0.05, "seeds run twice, under different string hashes"),
    "fuzzing": (fuzz, 0.10, "malformed input: client port, peer link, datagrams"),
    "faults": (break_processes, 0.12, "three and five real processes killed, stopped, cut off"),
    "failover": (measure_failover, 0.05, "kill -9 of leaders, first sessions; beside ZooKeeper"),
    "rolling": (restart_rolling, 0.03, "members restarted one by one, under load"),
    "calm": (keep_calm, 0.05, "full load on a busy machine: no election"),
    "network": (slow_down_links, 0.0, "large writes, bursts and snapshots on slow links"),
    "recipes": (storm_recipes, 0.10, "locks, leaders and consumers under faults: no overlap"),
    "slow": (run_sweeps, 0.0, "the tests with the marker `sweep`, which are too slow for CI"),
    "kubernetes": (run_kubernetes, 0.0, "its control plane moves from etcd; leaders freeze"),
    "images": (run_images, 0.0, "both container images, built and run by podman; needs root"),
    "beside": (run_beside, 0.0, "Kafka, Solr and other Java programs, with recipes; needs mvn"),
}
"""Name -> function, share of the time, description."""


# --- the scorecard


def main() -> int:
    options = parse()
    if options.trace:
        print_traces(options.trace)
        return 0
    names = options.sections or list(SECTIONS)
    card: dict[str, list[Row]] = {}
    started = time.time()
    try:
        for name in names:
            card[name] = run_section(name, names, options)
    except KeyboardInterrupt:
        print("interrupted", file=sys.stderr)
    well = is_well(card)
    publish(card, options, time.time() - started, well and len(card) == len(names))
    return 0 if well and len(card) == len(names) else 1


def is_well(card: dict[str, list[Row]]) -> bool:
    return {row.well for rows in card.values() for row in rows} - {None} == {True}


def parse() -> argparse.Namespace:
    about = "\n".join(f"  {name:12} {text}" for name, (_, _, text) in SECTIONS.items())
    parser = argparse.ArgumentParser(
        prog="scripts/prove",
        description="Test zkpy for hours, and print a scorecard.",
        epilog=f"sections (default: all):\n{about}",
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("sections", nargs="*", metavar="SECTION")
    parser.add_argument(
        "--hours",
        type=float,
        default=HOURS,
        help=f"time for all sections together; default {HOURS:.0f}",
    )
    parser.add_argument("--first", type=int, help="the first seed; default: from the clock")
    parser.add_argument("--jobs", type=int, default=os.cpu_count() or 1, help="simulations at once")
    parser.add_argument("--out", type=Path, default=ROOT / "prove", help="directory for scorecards")
    parser.add_argument("--only", metavar="PATH", help="guards: only this folder, file or area")
    parser.add_argument("--diff", metavar="COMMIT", help="guards: only the lines changed since")
    parser.add_argument("--trace", type=int, nargs="+", help=argparse.SUPPRESS)
    options = parser.parse_args()
    unknown = [name for name in options.sections if name not in SECTIONS]
    if unknown:
        parser.error(f"no such section: {', '.join(unknown)}; there are {', '.join(SECTIONS)}")
    if (options.only or options.diff) and options.sections != ["guards"]:
        parser.error("--only and --diff belong to one section: scripts/prove guards --only PATH")
    if options.first is None:
        options.first = int(time.time()) % 10_000_000 * 100
    return options


def run_section(name: str, names: list[str], options: argparse.Namespace) -> list[Row]:
    work, share, text = SECTIONS[name]
    seconds = options.hours * 3600 * share / (sum(SECTIONS[each][1] for each in names) or 1)
    print(f"--- {name}: {text}; {seconds:.0f} s, seeds from {options.first}", flush=True)
    with tempfile.TemporaryDirectory(prefix="zkpy-prove-") as scratch:
        paths, out = [options.only] if options.only else [], options.out / "mutation"
        mutated = mutation.Choice(paths, options.diff, jobs=options.jobs, out=out)
        try:
            return work(Task(seconds, options.first, options.jobs, Path(scratch), mutated))
        except Exception as failure:
            cause = failure.__cause__ or failure
            return [Row(name, "completes", f"{failure}: {type(cause).__name__} {cause}", False)]


def publish(
    card: dict[str, list[Row]], options: argparse.Namespace, took: float, well: bool
) -> None:
    head = {
        "commit": find_commit(),
        "date": time.strftime("%Y-%m-%d %H:%M:%S", time.gmtime()),
        "python": platform.python_version(),
        "processors": os.cpu_count(),
        "hours": round(took / 3600, 3),
        "first_seed": options.first,
        "well": well,
    }
    rows = {name: [attrs.asdict(row) for row in rows] for name, rows in card.items()}
    text = show(head, card)
    options.out.mkdir(parents=True, exist_ok=True)
    (options.out / "scorecard.txt").write_text(text)
    whole = json.dumps({**head, "sections": rows}, indent=1) + "\n"
    (options.out / "scorecard.json").write_text(whole)
    print(text, end="")


def show(head: dict[str, Any], card: dict[str, list[Row]]) -> str:
    lines = [f"zkpy's scorecard: commit {head['commit']}, {head['date']} UTC"]
    lines.append(
        f"Python {head['python']}, {head['processors']} processors, {head['hours']} h, "
        f"seeds from {head['first_seed']}"
    )
    lines += ["", "| figure | target | this run | |", "| --- | --- | --- | --- |"]
    rows = [row for rows in card.values() for row in rows]
    marks = {None: "", True: "ok", False: "**NO**"}
    for row in rows:
        mark = "**not checked**" if row.is_unchecked else marks[row.well]
        lines.append(f"| {row.figure} | {row.target} | {row.value} | {mark} |")
    verdict = "passed" if head["well"] else "FAILED"
    if unchecked := [row.figure for row in rows if row.is_unchecked]:
        verdict += f"; not checked: {', '.join(unchecked)}"
    return "\n".join([*lines, "", verdict, ""])


def find_commit() -> str:
    """The commit, with a plus sign if the checkout has changes."""
    command = ["git", "-C", str(ROOT), "describe", "--always", "--abbrev=12", "--dirty=+"]
    try:
        return subprocess.run(command, capture_output=True, text=True, check=True).stdout.strip()
    except (OSError, subprocess.CalledProcessError):
        return "unknown"


if __name__ == "__main__":
    sys.exit(main())
