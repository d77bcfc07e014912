"""Measure zkpy and Apache ZooKeeper on one machine, under the same loads, in turn.

`scripts/bench` runs this with the Python of an installed zkpy.  Both servers run all the time,
and one of them is idle while the other one gets a load; the order changes from pair to pair.
ZooKeeper comes from Maven (`apt-get install maven`), or from a directory of jars.  Without
either, it measures zkpy alone.  Tables go to standard output, progress to standard error,
and every measured figure into a JSON file.
"""

import argparse
import json
import os
import platform
import resource
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterable, Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import Any, Final

sys.path.append(str(Path(__file__).resolve().parents[2]))  # behind the installed zkpy

import zkpy.base.compiled
from tests.bench import consul, etcd, figures, peers, readers
from tests.bench.big import EMPTY, RANDOM, READS, SAME, measure_ephemerals, measure_million
from tests.bench.figures import ZKPY, ZOOKEEPER, Fact, Pair, in_turn
from tests.bench.loads import (
    LOADS,
    WARMING,
    Generator,
    LoadFailed,
    NoCompiler,
    compile_generator,
)
from tests.bench.peers import DoesNotServe, Kind, Peer
from tests.differential import servers

ROOT: Final = Path(__file__).resolve().parents[2]
SETTLE_S: Final = 3.0
STARTS: Final = 3
RUN_S_MIN: Final = 0.1
"""The shortest run of the generator."""
WARMUP_SHARE: Final = 0.2
MILLION_HEAP: Final = "4g"
WHICH_READS: Final = {SAME: "", RANDOM: " of all at random"}
DEFAULT_LOADS: Final = tuple(name for name in LOADS if name != "create-16x16")


def main(arguments: Sequence[str] | None = None) -> int:
    options = parse(arguments)
    options.out.mkdir(parents=True, exist_ok=True)
    raise_open_files()
    signal.signal(signal.SIGTERM, end_in_order)
    with tempfile.TemporaryDirectory(prefix="data-", dir=options.out) as scratch:
        if options.etcd:
            etcd.main(Path(scratch), options)
            return 0
        if options.consul:
            consul.main(Path(scratch), options)
            return 0
        try:
            bench = Bench(options, compile_generator(Path(scratch)), Path(scratch))
            bench.run()
        except (NoCompiler, DoesNotServe, LoadFailed) as error:
            print(f"bench: {error}", file=sys.stderr)
            return 1
    return 0


def parse(arguments: Sequence[str] | None) -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="scripts/bench",
        description="Measure zkpy beside Apache ZooKeeper on this machine, under the same loads.",
        epilog="loads:\n"
        + "\n".join(f"  {load.name:13} {load.meaning}" for load in LOADS.values())
        + "\n\n16x4 means 16 connections with 4 requests in flight on each.  At a fixed rate,"
        "\nlatency counts from the time at which a request was due."
        + "".join(
            f"\n\nloads of {option}:" + "".join(f"\n  {name:13} {text}" for name, text in loads)
            for option, loads in (
                ("--etcd", etcd.LOADS.items()),
                ("--consul", consul.MEANINGS.items()),
            )
        ),
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    add = parser.add_argument
    add("--pairs", type=positive, default=5, help="runs of each load on each server (5)")
    add("--seconds", type=float, default=5.0, help="length of each run (5)")
    add("--quick", action="store_true", help="one pair of one second, as a check that all works")
    add("--servers", type=int, choices=(1, 3, 5, 7), default=1, help="voting members (1)")
    add("--observers", type=int, default=0, help="observers (0)")
    add("--loads", type=lambda text: text.split(","), help="names from below: A,B")
    add("--warm", type=float, default=10.0, help="seconds of load before the first run (10)")
    sized: dict[str, Any] = {"type": positive, "nargs": "?", "metavar": "N"}
    add("--million", const=1_000_000, **sized, help="instead: a server with N znodes (1,000,000)")
    add("--ephemerals", const=200_000, **sized, help="instead: end a session with N (200,000)")
    add("--readers", type=positive, metavar="N", help="instead: zkpy with N readers, and without")
    add("--etcd", action="store_true", help="instead: beside etcd, with etcd's client; needs Go")
    add("--consul", action="store_true", help="instead: one server beside Consul")
    add("--before", metavar="PYTHON", help="also measure the zkpy that this Python has installed")
    add("--only", choices=(ZKPY, ZOOKEEPER), help="measure only this server")
    add("--jars", type=Path, help="directory with the jars of ZooKeeper")
    add("--heap", default="1000m", help=f"ZooKeeper's heap (1000m; --million: {MILLION_HEAP})")
    add("--out", type=Path, default=ROOT / ".bench", help="directory for data and results (.bench)")
    return settled(parser, parser.parse_args(arguments))


def settled(parser: argparse.ArgumentParser, options: argparse.Namespace) -> argparse.Namespace:
    if options.million and (options.ephemerals or options.servers > 1 or options.observers):
        parser.error("--million goes with one server, and not with --ephemerals")
    if options.consul and options.servers > 1:
        parser.error("--consul goes with one server")
    if options.observers and options.servers == 1:
        parser.error("--observers needs --servers 3 or more")
    if options.loads and (options.million or options.ephemerals):
        parser.error("--million and --ephemerals have their own loads")
    if options.before and (options.million or options.ephemerals or options.readers):
        parser.error("--before does not go with --million, --ephemerals or --readers")
    own = etcd.LOADS if options.etcd else consul.LOADS if options.consul else None
    if options.loads is None:
        options.loads = list(own or (readers.COMPARED if options.readers else DEFAULT_LOADS))
    if unknown := [name for name in options.loads if name not in (own or LOADS)]:
        parser.error(f"no load {unknown[0]}; see --help")
    if options.quick:
        options.pairs, options.seconds, options.warm = 1, 1.0, 2.0
    if options.million and options.heap == "1000m":
        options.heap = MILLION_HEAP
    return options


def positive(text: str) -> int:
    number = int(text.replace(",", ""))
    if number < 1:
        raise argparse.ArgumentTypeError("at least 1")
    return number


def raise_open_files() -> None:
    """Raise the limit of open files, also for the servers: a thousand watchers are a thousand
    sockets."""
    _, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))


def end_in_order(number: int, _: object) -> None:
    """Exit through all context managers, which stop the servers and remove their data."""
    signal.signal(number, signal.SIG_IGN)
    sys.exit(128 + number)


def say(text: str) -> None:
    print(f"bench: {text}", file=sys.stderr, flush=True)


class Bench:
    """One run of this program."""

    def __init__(self, options: argparse.Namespace, generator: Generator, scratch: Path) -> None:
        self._options = options
        self._generator = generator
        self._scratch = scratch
        self._kinds = find_kinds(options)
        self._results: dict[str, Any] = {"machine": machine(), "options": shown_options(options)}

    def run(self) -> None:
        if self._options.readers:
            self._run_readers()
        elif self._options.million:
            self._run_million()
        elif self._options.ephemerals:
            self._run_ephemerals()
        else:
            self._run_loads()

    def _peer(self, kind: Kind, more: str = "") -> Peer:
        options = self._options
        directory = self._scratch / f"{kind.name}{more}"
        return Peer(kind, directory, options.servers, options.observers)

    def _report(self, name: str, *tables: str) -> None:
        path = self._options.out / f"{name}.json"
        path.write_text(json.dumps(self._results, indent=1) + "\n")
        print("\n\n".join([described(self._results), *tables]))
        print(f"\nEverything measured: {path}")

    # --- the loads ---

    def _run_loads(self) -> None:
        starts = self._measure_starts()
        with ExitStack() as stack:
            running = [stack.enter_context(peers.removed_after(self._peer(k))) for k in self._kinds]
            for peer in running:
                starts[peer.name].append(peer.start())
            self._results["versions"] = {peer.name: peer.version() for peer in running}
            time.sleep(SETTLE_S)
            rest = {peer.name: [peer.resident_mib()] for peer in running}
            self._warm(running)
            pairs = self._measure_pairs(running)
            after = {peer.name: [peer.resident_mib()] for peer in running}
        facts = [
            Fact("first session", "s after the start", starts),
            Fact("memory at rest", "MiB", rest),
            Fact("memory after", "MiB", after),
        ]
        self._results |= {"facts": {fact.name: fact.values for fact in facts}, "loads": pairs}
        targets = figures.targets_of(0 if self._options.observers else self._options.servers)
        rows = [figures.load_row(each, pairs[each], targets.get(each, ())) for each in pairs]
        self._report(
            f"loads-{self._options.servers}-{self._options.observers}",
            figures.table(figures.LOAD_HEADINGS, rows) + "\n(ZooKeeper's times in brackets)",
            *figures.ratio_tables(pairs, ZOOKEEPER, figures.THROUGHPUT, "p50", "p99", figures.CPU),
            figures.table(figures.FACT_HEADINGS, figures.fact_rows(facts, targets)),
        )

    def _measure_starts(self) -> dict[str, list[float]]:
        """Start each server on fresh directories; the start before the loads is one more."""
        found: dict[str, list[float]] = {kind.name: [] for kind in self._kinds}
        for number in range(0 if self._options.quick else STARTS - 1):
            for kind in self._kinds:
                with peers.removed_after(self._peer(kind, f"-start-{number}")) as peer:
                    found[kind.name].append(peer.start())
        return found

    def _warm(self, running: Iterable[Peer]) -> None:
        if not self._options.warm:
            return
        seconds = max(RUN_S_MIN, self._options.warm / len(WARMING))
        for peer in running:
            say(f"warming up {peer.name}")
            for name in WARMING:
                self._generator.run(peer.hosts, LOADS[name].options, seconds, warmup=0)

    def _measure_pairs(self, running: Sequence[Peer]) -> dict[str, list[Pair]]:
        pairs: dict[str, list[Pair]] = {name: [] for name in self._options.loads}
        for number in range(self._options.pairs):
            for name, found in pairs.items():
                found.append(in_turn(number, running, self._measure(name)))
                say(f"pair {number + 1} of {self._options.pairs}, {name}: {brief(found[-1])}")
        return pairs

    def _measure(self, name: str) -> Callable[[Peer], dict[str, Any]]:
        options, seconds = LOADS[name].options, self._options.seconds
        warmup = min(1.0, seconds * WARMUP_SHARE)

        def measure(peer: Peer) -> dict[str, Any]:
            """The processor time includes the warm-up, whose requests are estimated."""
            before = peer.cpu_seconds()
            report = self._generator.run(peer.hosts, options, seconds, warmup)
            requests = max(1.0, throughput(report) * (seconds + warmup))
            return report | {figures.CPU: (peer.cpu_seconds() - before) * 1e6 / requests}

        return measure

    # --- reader processes ---

    def _run_readers(self) -> None:
        options, kind = self._options, peers.zkpy()
        if options.million:
            with peers.removed_after(self._peer(kind)) as peer:
                memory = readers.measure_memory(
                    peer, self._generator, options.million, options.readers, options.seconds
                )
            self._results |= {"memory": memory}
            self._report("readers-million", readers.memory_table(memory))
            return
        with (
            peers.removed_after(self._peer(kind)) as alone,
            peers.removed_after(self._peer(kind, "-readers")) as shared,
        ):
            alone.start()
            shared.start({"readers": str(options.readers)})
            self._warm([alone, shared])
            found: dict[str, list[Pair]] = {name: [] for name in options.loads}
            for number in range(options.pairs):
                for name, runs in found.items():
                    say(f"pair {number + 1} of {options.pairs}, {name}")
                    runs.append(
                        readers.measure_pair(
                            number, alone, shared, self._generator, name, options.seconds
                        )
                    )
        self._results |= {"loads": found}
        self._report("readers", figures.table(readers.HEADINGS, readers.load_rows(found)))

    # --- a million znodes ---

    def _run_million(self) -> None:
        found = self._each(self._measure_million)
        facts = [
            fact_of("first session", "s after the start", found, lambda r: r["first_session_s"]),
            fact_of("memory with them", "MiB", found, lambda r: r["rest_mib"]),
            fact_of("memory after creating them", "MiB", found, lambda r: r["loaded_mib"]),
            *(read_fact(load, which, found) for which in WHICH_READS for load in READS),
            *(read_ratio(load, which, found) for which in WHICH_READS for load in READS),
            latency_fact("reads at a fixed rate, p99.9 ms", "quiet", "p999", found),
            latency_fact("reads during a snapshot, p99.9 ms", "during_snapshot", "p999", found),
            latency_fact("reads during a snapshot, max ms", "during_snapshot", "max", found),
            fact_of("snapshots within that window", "at least", found, lambda r: r["images"]),
            fact_of("time to create them", "s", found, lambda r: r["fill_s"]),
        ]
        rows = figures.fact_rows(facts, figures.MILLION)
        self._report("million", figures.table(figures.FACT_HEADINGS, rows))

    def _measure_million(self, peer: Peer) -> dict[str, Any]:
        options = self._options
        with peers.removed_after(self._peer(peer.kind, "-empty")) as twin:
            return measure_million(
                peer, twin, self._generator, options.million, options.seconds, options.pairs
            )

    # --- many ephemerals ---

    def _run_ephemerals(self) -> None:
        count = self._options.ephemerals
        found = self._each(lambda peer: measure_ephemerals(peer, self._generator, count))
        rows = [[f"{name}: {key}", shown] for name in found for key, shown in told(found[name])]
        self._report(
            f"ephemerals-{self._options.servers}",
            f"tickTime {peers.TICK_MS} ms\n" + figures.table(("", "measured"), rows),
        )

    def _each(self, measure: Callable[[Peer], dict[str, Any]]) -> dict[str, dict[str, Any]]:
        """Measure one kind after the other: both at once may not fit into memory."""
        found: dict[str, dict[str, Any]] = {}
        for kind in self._kinds:
            say(f"{kind.name}, {self._options.million or self._options.ephemerals:,} znodes")
            with peers.removed_after(self._peer(kind)) as peer:
                found[kind.name] = measure(peer)
        self._results |= {"found": found}
        return found


def find_kinds(options: argparse.Namespace) -> list[Kind]:
    kinds = [] if options.only == ZOOKEEPER else peers.builds(options.before)
    if options.readers or options.only == ZKPY:
        return kinds
    classes = servers.classpath(options.jars)
    if classes is not None and shutil.which("java"):
        kinds.insert(1, peers.zookeeper(classes, options.heap))  # next to both builds
    else:
        say("SKIPPED: Apache ZooKeeper; `apt-get install maven`, or use --jars")
    if not kinds:
        raise DoesNotServe("there is no server to measure")
    return kinds


def fact_of(
    name: str,
    unit: str,
    found: dict[str, dict[str, Any]],
    figure: Callable[[dict[str, Any]], float],
) -> Fact:
    return Fact(name, unit, {each: [figure(result)] for each, result in found.items()})


def read_fact(load: str, which: str, found: dict[str, dict[str, Any]]) -> Fact:
    return Fact(
        f"{load}{WHICH_READS[which]}",
        "/s",
        {name: [throughput(each[which]) for each in r["reads"][load]] for name, r in found.items()},
    )


def read_ratio(load: str, which: str, found: dict[str, dict[str, Any]]) -> Fact:
    """Divide the throughput by that of the empty tree in the same turn."""
    return Fact(
        f"{load}{WHICH_READS[which]}, by the empty tree's",
        "ratio",
        {
            name: [throughput(each[which]) / throughput(each[EMPTY]) for each in r["reads"][load]]
            for name, r in found.items()
        },
    )


def throughput(report: figures.Report) -> float:
    return figures.figure_of(report, figures.THROUGHPUT)


def latency_fact(name: str, reports: str, figure: str, found: dict[str, dict[str, Any]]) -> Fact:
    """Take the median of all runs, but the highest of the maxima."""
    values = {
        each: [figures.figure_of(report, figure) / 1000 for report in result[reports]]
        for each, result in found.items()
    }
    if figure == "max":
        values = {each: [max(all_runs)] for each, all_runs in values.items()}
    return Fact(name, "ms", values)


def told(found: dict[str, Any]) -> Iterable[tuple[str, str]]:
    for key, value in found.items():
        if key == "others":
            yield from others_told(value)
        elif isinstance(value, float):
            yield key, figures.shown(value)
        else:
            yield key, str(value).strip().splitlines()[-1] if str(value).strip() else ""


def others_told(report: dict[str, Any]) -> Iterable[tuple[str, str]]:
    yield "others' max ms", figures.shown(figures.figure_of(report, "max") / 1000)
    yield "others' p99 ms", figures.shown(figures.figure_of(report, "p99") / 1000)
    yield "others' troubles", figures.troubles_of([{"": report}]) or "none"


def brief(pair: Pair) -> str:
    return ", ".join(
        f"{name} {figures.shown(figures.figure_of(report, figures.THROUGHPUT))}/s"
        for name, report in sorted(pair.items())
    )


def machine() -> dict[str, Any]:
    return {
        "python": platform.python_version(),
        "kernel": platform.release(),
        "processors": os.cpu_count(),
        "load_before": os.getloadavg()[0],
        "commit": commit(),
        "compiled": zkpy.base.compiled.COMPILED,
        "time": time.strftime("%Y-%m-%d %H:%M:%S %z"),
    }


def commit() -> str:
    command = ["git", "-C", str(ROOT), "describe", "--always", "--dirty"]
    if not shutil.which("git"):
        return "unknown"
    return subprocess.run(command, capture_output=True, text=True, check=False).stdout.strip()


def shown_options(options: argparse.Namespace) -> dict[str, Any]:
    plain = (int, float, list)
    return {
        key: value if isinstance(value, plain) else str(value)
        for key, value in vars(options).items()
        if value is not None and key != "out"
    }


def described(results: dict[str, Any]) -> str:
    about = results["machine"]
    commit = about["commit"] + (", compiled" if about["compiled"] else "")
    versions = "".join(f"\n{each}: {text}" for each, text in results.get("versions", {}).items())
    runs = "{pairs} pairs of {seconds:g} s".format(**results["options"])
    return (
        f"zkpy at {commit}, Python {about['python']}, {about['processors']} processors,"
        f" load average {about['load_before']:.2f} before; {runs}{versions}"
    )


if __name__ == "__main__":
    sys.exit(main())
