"""The differential test: the same random requests to zkpy and to Apache ZooKeeper.

    python tests/differential/run.py [--requests N] [--seed N] [--jars DIR] [--out DIR]

Every answer, Stat, error, event and their order is compared, and at the end of each
trace the tree that it left.  A difference that `known.py` does not list ends the run
with the shortest trace found that shows it.  Half of the requests meet servers with extended
types and enforced quotas, whose data zkpy then imports and exports (`zkpy import`, `zkpy export`)
to compare the trees once more; the other half meet the default configuration.

ZooKeeper comes from Maven (which `scripts/test --install` installs), or from a directory of jars;
without either, one line says that the test was skipped.
"""

import argparse
import shutil
import sys
import tempfile
import time
from contextlib import contextmanager
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[2]))  # behind the installed zkpy

from tests.differential import servers
from tests.differential.duel import Duel, only, units_of
from tests.differential.generator import generate
from tests.differential.moving import move
from tests.differential.trace import size_of

CONFIGURATIONS = {"extended": servers.EXTENDED, "default": servers.DEFAULT}
TRACE_REQUESTS = 250
_PLAIN = frozenset("\n" + "".join(map(chr, range(0x20, 0x7F))))
TRIES_MAX = 150
SHRINKING_S = 120
"""Limits for replays, and for seconds, while a trace is shortened."""


def main():
    options = parse()
    classes = servers.classpath(options.jars)
    if classes is None or shutil.which("java") is None:
        print("SKIPPED: the differential test needs `apt-get install maven`, or --jars")
        write_junit(options.out, "skipped", "no Apache ZooKeeper")
        return 0
    with tempfile.TemporaryDirectory(prefix="zkpy-differential-") as scratch:
        failure = run(Path(scratch), classes, options)
    write_junit(options.out, "failure" if failure else "", failure)
    return 1 if failure else 0


def parse():
    parser = argparse.ArgumentParser(description="zkpy beside Apache ZooKeeper, request by request")
    parser.add_argument("--requests", type=int, default=20_000, help="number of requests in all")
    parser.add_argument(
        "--seed", type=int, default=1, help="seed of the first trace; each further trace adds one"
    )
    parser.add_argument(
        "--jars", type=Path, help="directory with the jars of a later version of ZooKeeper"
    )
    parser.add_argument("--out", type=Path, help="directory for junit.xml")
    parser.add_argument(
        "--only", choices=CONFIGURATIONS, help="send all requests to this configuration"
    )
    parser.add_argument("--all", action="store_true", help="continue after a difference")
    parser.add_argument(
        "--counts", action="store_true", help="print how often each kind of answer was compared"
    )
    return parser.parse_args()


@contextmanager
def both(scratch, classes, properties):
    started = [servers.start_zookeeper(scratch, classes, properties=properties)]
    try:
        started.append(servers.start_zkpy(scratch, properties=properties))
        for server in started:
            server.wait()
            print(f"{server.name}: {server.version()}")
        yield started[0], started[1]
    finally:
        for server in started:
            if server.process.poll() is not None:
                print(f"{server.name} ended by itself:\n{server.log_tail()}", flush=True)
            server.stop()


def run(scratch, classes, options):
    """The differences; empty if there are none."""
    names = [options.only] if options.only else list(CONFIGURATIONS)
    failures = []
    for number, name in enumerate(names):
        place = scratch / name
        place.mkdir()
        print(f"--- {name} configuration")
        # Seeds of its own for each, so that no trace is played in both.
        share = argparse.Namespace(**vars(options))
        share.requests, share.seed = options.requests // len(names), options.seed + number * 10_000
        failures.append(_run_one(place, classes, name, share))
        if failures[-1] and not options.all:
            break
    return "\n\n".join(filter(None, failures))


def _run_one(scratch, classes, name, options):
    with both(scratch, classes, CONFIGURATIONS[name]) as (zookeeper, zkpy):
        duel = Duel(zookeeper.port, zkpy.port)
        failure = Run(duel).traces(options)
    if failure or name != "extended":
        return failure
    # The traces left znodes of every kind: a good tree to import and export.
    return _report_move(move(scratch, scratch / zookeeper.name, classes))


def _report_move(failure):
    print(failure or "imported and exported: the same tree")
    return failure


class Run:
    def __init__(self, duel):
        self._duel = duel
        self._roots = 0

    def traces(self, options):
        started, requests, seed = time.monotonic(), 0, options.seed
        failures = []
        while requests < options.requests and (options.all or not failures):
            root = self._next_root()
            steps = generate(seed, root, TRACE_REQUESTS)
            found = self._duel.play(steps, root)
            if found is not None:
                failures.append(self._report(seed, steps, found))
            requests += size_of(steps)
            seed += 1
        if not failures:
            found = self._duel.inspect("/")
            failures += [f"in the whole tree: {found}"] if found else []
        elapsed = time.monotonic() - started
        print(f"{requests} requests in {seed - options.seed} traces, {elapsed:.0f} s")
        if options.counts:
            for name, count in sorted(self._duel.met.items()):
                print(f"{count:7} {name}")
        for name, count in sorted(self._duel.known.items()):
            print(f"known difference, met {count} times: {name}")
        print(f"differences that are not known: {len(failures)}")
        return "\n\n".join(failures)

    def _next_root(self):
        self._roots += 1
        return f"/t{self._roots:05d}"

    def _report(self, seed, steps, found):
        units = self._shrink(seed, [unit for unit in units_of(steps) if unit[0] <= found.at])
        short, again = self._play(seed, units)
        lines = [f"seed {seed}, a trace of {size_of(short)} requests:", *map(str, short)]
        report = "\n".join([*lines, str(again or f"(not seen again) {found}")])
        print(f"{report}\n", flush=True)
        return report

    def _shrink(self, seed, units):
        """Drop ever smaller pieces, from the end, as long as the difference remains."""
        piece, tries = len(units) // 2, 0
        until = time.monotonic() + SHRINKING_S
        while piece and tries < TRIES_MAX and time.monotonic() < until:
            for end in range(len(units), 0, -piece):
                fewer = units[: max(end - piece, 0)] + units[end:]
                tries += 1
                if self._play(seed, fewer)[1] is not None:
                    units = fewer
            piece //= 2
        return units

    def _play(self, seed, units):
        """Play these units of a trace below a new root."""
        root = self._next_root()
        steps = only(generate(seed, root, TRACE_REQUESTS), units)
        return steps, self._duel.play(steps, root)


def write_junit(out, outcome, message, suite="differential", name="same_answers"):
    """Write a JUnit report with one test, for CI."""
    if out is None:
        return
    from xml.sax.saxutils import escape, quoteattr

    shown = "".join(each if each in _PLAIN else ascii(each)[1:-1] for each in message)
    inner = (
        f"<{outcome} message={quoteattr(shown[:200])}>{escape(shown)}</{outcome}>"
        if outcome
        else ""
    )
    counts = f'tests="1" errors="0" failures="{int(outcome == "failure")}"'
    skipped = int(outcome == "skipped")
    out.mkdir(parents=True, exist_ok=True)
    (out / "junit.xml").write_text(
        f'<testsuites><testsuite name="{suite}" {counts} skipped="{skipped}">'
        f'<testcase classname="{suite}" name="{name}">{inner}</testcase>'
        "</testsuite></testsuites>\n",
        encoding="utf-8",
    )


if __name__ == "__main__":
    sys.exit(main())
