"""The table of sections, and the command line of scripts/prove."""

import argparse
import os
import sys
import tempfile
import time
from pathlib import Path
from typing import Final

from scripts.proof.fuzzing import fuzz
from scripts.proof.processes import (
    break_processes,
    keep_calm,
    measure_failover,
    restart_rolling,
    slow_down_links,
    storm_recipes,
)
from scripts.proof.programs import run_beside, run_images, run_kubernetes, run_sweeps
from scripts.proof.scorecard import is_well, publish
from scripts.proof.section import ROOT, Row, Section, Task
from scripts.proof.simulated import (
    compare_runs,
    explore_sessions,
    explore_zab,
    hunt_mutants,
    mutate_guards,
    print_traces,
    simulate,
    start_in_any_order,
)
from tests.mutation import run as mutation

HOURS: Final = 2.0
SECTIONS: Final[dict[str, tuple[Section, float, str]]] = {
    "simulation": (simulate, 0.20, "seeds under faults, with elections and with an oracle"),
    "starts": (start_in_any_order, 0.05, "empty and old servers in every order: one ensemble"),
    "explorer": (explore_zab, 0.10, "all schedules of zab, with more and more faults and delays"),
    "sessions": (explore_sessions, 0.0, "all schedules of one session, with up to two faults"),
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


if __name__ == "__main__":
    sys.exit(main())
