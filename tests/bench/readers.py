"""Measure a server with reader processes (`readers` in zoo.cfg) beside one without.

On a machine with many cores this shows how far reads scale.  On a small one, processor time per
request tells it: a read must cost the main process nothing, and each reader no more than one
process alone.
"""

import os
import time
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any, Final

from tests.bench.big import MILLION_ROOT, VALUE, Session, creating, million_paths
from tests.bench.figures import THROUGHPUT, Report, figure_of, median, shown, table
from tests.bench.loads import LOADS, Generator
from tests.bench.peers import Peer, cpu_seconds
from zkpy.server.readers.supervisor import RENEW_S
from zkpy.wire.codes import OpCode

ALONE, SHARED = "without", "with"
COMPARED: Final = ("get-16x1", "get-16x16", "set-64x1", "mix-64x1")
HEADINGS: Final = (
    *("load", "without/s", "with/s", "ratio", "p99 us", "with"),
    *("cpu us", "main", "a reader", "all"),
)
MEMORY_HEADINGS: Final = ("MiB", "main process", "template", "a reader", "all")
WARMUP_S: Final = 2.0
POLL_S: Final = 0.1


def generators() -> int:
    """How many processes generate load: one alone would soon be the bottleneck."""
    return max(1, len(os.sched_getaffinity(0)) // 4)


def processes_of(peer: Peer) -> dict[str, list[int]]:
    """The process ids of all servers by their names: main, template, reader."""
    main = [server.process.pid for server in peer.servers]
    template = [child for pid in main for child in children_of(pid)]
    reader = [child for pid in template for child in children_of(pid)]
    return {"main": main, "template": template, "reader": reader}


def children_of(pid: int) -> Iterator[int]:
    return map(int, Path(f"/proc/{pid}/task/{pid}/children").read_text().split())


def memory_mib(pids: Sequence[int]) -> float:
    """Memory that is shared by several processes counts for each with its share."""
    lines = [
        line
        for pid in pids
        for line in Path(f"/proc/{pid}/smaps_rollup").read_text().splitlines()
        if line.startswith("Pss:")
    ]
    return sum(int(line.split()[1]) for line in lines) / 1024


def measure_pair(
    number: int, alone: Peer, shared: Peer, generator: Generator, name: str, seconds: float
) -> dict[str, dict[str, Any]]:
    """Run one load on both servers.  The order changes from pair to pair."""
    order = [(ALONE, alone), (SHARED, shared)][:: 1 if number % 2 else -1]
    return {which: _run(peer, generator, name, seconds) for which, peer in order}


def _run(peer: Peer, generator: Generator, name: str, seconds: float) -> dict[str, Any]:
    processes = processes_of(peer)
    running = [
        generator.begin(peer.hosts, LOADS[name].options, seconds, WARMUP_S)
        for _ in range(generators())
    ]
    time.sleep(WARMUP_S)  # meanwhile they connect, and create the znodes that they read
    before = {kind: cpu_seconds(pids) for kind, pids in processes.items()}
    time.sleep(seconds)
    used = {kind: cpu_seconds(pids) - before[kind] for kind, pids in processes.items()}
    reports = [generator.finish(each, seconds) for each in running]
    requests = seconds * sum(figure_of(report, THROUGHPUT) for report in reports)
    return {
        "reports": reports,
        "cpu_us": {kind: spent * 1e6 / requests for kind, spent in used.items()},
    }


def load_rows(found: dict[str, list[dict[str, dict[str, Any]]]]) -> list[list[str]]:
    rows = []
    for name, runs in found.items():
        speed = {each: median([_speed(run[each]) for run in runs]) for each in (ALONE, SHARED)}
        slow = {each: median([_p99(run[each]) for run in runs]) for each in (ALONE, SHARED)}
        cpu = {
            kind: median([run[SHARED]["cpu_us"][kind] for run in runs])
            for kind in ("main", "template", "reader")
        }
        values = (
            *(speed[ALONE], speed[SHARED], speed[SHARED] / speed[ALONE]),
            *(slow[ALONE], slow[SHARED]),
            median([run[ALONE]["cpu_us"]["main"] for run in runs]),
            *(cpu["main"], cpu["reader"], sum(cpu.values())),
        )
        rows.append([name, *map(shown, values)])
    return rows


def _speed(run: dict[str, Any]) -> float:
    return sum(figure_of(report, THROUGHPUT) for report in run["reports"])


def _p99(run: dict[str, Any]) -> float:
    reports: list[Report] = run["reports"]
    return max(figure_of(report, "p99") for report in reports)


def measure_memory(
    peer: Peer, generator: Generator, count: int, readers: int, seconds: float
) -> dict[str, dict[str, float]]:
    """When -> kind of process -> MiB of one."""
    settings = {"readers": str(readers), "maxClientCnxns": "0"}
    peer.start(settings)
    with Session(peer.hosts[0]) as session:
        session.create(MILLION_ROOT)
        session.ask_many(OpCode.MULTI, (creating(each, VALUE) for each in million_paths(count)))
    found = {"after creating them": _memory_of(peer)}
    _await_renewal(peer, readers)
    found["some minutes later"] = _memory_of(peer)
    peer.stop()
    peer.start(settings)
    while len(processes_of(peer)["reader"]) < readers:
        time.sleep(POLL_S)
    found["after the start"] = _memory_of(peer)
    there = f"--mode get --connections {16 * readers} --depth 16 --existing {MILLION_ROOT}"
    generator.run(peer.hosts, f"{there} --keys {count}", seconds, warmup=0)
    found["after reading all at random"] = _memory_of(peer)
    return found


def _await_renewal(peer: Peer, readers: int) -> None:
    """Wait until each reader is another process, which shares more memory."""
    before, until = set(processes_of(peer)["reader"]), time.monotonic() + (readers + 2) * RENEW_S
    while before & set(processes_of(peer)["reader"]) and time.monotonic() < until:
        time.sleep(POLL_S)


def _memory_of(peer: Peer) -> dict[str, float]:
    processes = processes_of(peer)
    found = {kind: memory_mib(pids) for kind, pids in processes.items()}
    total = sum(found.values())
    return {**found, "reader": found["reader"] / len(processes["reader"]), "all": total}


def memory_table(found: dict[str, dict[str, float]]) -> str:
    return table(
        MEMORY_HEADINGS, [[when, *map(shown, sizes.values())] for when, sizes in found.items()]
    )
