"""zkpy beside etcd, under the same loads through etcd's own client for Go.

Both servers run all the time, and one is idle while the other one gets a load.  Go builds etcd and
the load from the module in tests/etcd/go, the first time in some minutes.
"""

import argparse
import json
import shutil
import subprocess
import time
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from typing import Any, Final

from tests.bench import figures
from tests.bench.figures import CPU, THROUGHPUT, Pair, Report, in_turn, shown, table, with_theirs
from tests.bench.peers import Kind, builds, cpu_seconds, zkpy
from tests.bench.readers import memory_mib
from tests.pages import ROOT
from zkpy.testing.realserver import HOST, RealEnsemble, RealServer, free_ports

GO: Final = ROOT / "tests/etcd/go"
LOADS: Final = {
    "range": "one of 10,000 keys of 100 bytes, 64 callers on 16 connections",
    "put": "the same, written",
    "prefix": "1,000 keys at once, 8 callers",
    "watch": "one change, until 1,000 watchers know it",
    "lease": "a new lease and one renewal, 64 callers",
}
ETCD: Final = "etcd"
FIGURES: Final = (THROUGHPUT, "p99", CPU)
HEADINGS: Final = ("load", "requests/s", "p99, µs", "processor, µs a request")
START_S: Final = 60


class Server:
    """One or more members that run."""

    def __init__(self, name: str, ports: list[int], processes: list[int]) -> None:
        self.name = name
        self.endpoints = ",".join(f"{HOST}:{port}" for port in ports)
        self.processes = processes


def build() -> Path:
    """The folder with the programs `load` and `server`."""
    if shutil.which("go") is None:
        raise SystemExit("bench: --etcd needs Go, which builds etcd and its client")
    cache = ROOT / ".tox/.etcd"
    command = ["go", "build", "-o", f"{cache}/", "./load", "./server"]
    subprocess.run(command, cwd=GO, check=True)
    return cache


def start_zkpy(stack: ExitStack, directory: Path, size: int, kind: Kind | None = None) -> Server:
    kind = kind or zkpy()
    ports = free_ports(size)
    if size == 1:
        servers = [RealServer(directory, kind.command, more=f"etcdPort={ports[0]}\n")]
        stack.enter_context(servers[0])
    else:
        ensemble = RealEnsemble(directory, size, kind.command)
        servers = ensemble.servers
        for server, port in zip(servers, ports, strict=True):
            server.more += f"etcdPort={port}\n"
        stack.enter_context(ensemble)
    return Server(kind.name, ports, [each.process.pid for each in servers if each.process])


def start_etcd(stack: ExitStack, directory: Path, size: int, program: Path) -> Server:
    ports, peers = free_ports(size), free_ports(size)
    cluster = ",".join(f"m{i}=http://{HOST}:{port}" for i, port in enumerate(peers))
    processes = []
    for number, (port, peer) in enumerate(zip(ports, peers, strict=True)):
        arguments = {
            "name": f"m{number}",
            "data-dir": directory / f"m{number}",
            "listen-client-urls": f"http://{HOST}:{port}",
            "advertise-client-urls": f"http://{HOST}:{port}",
            "listen-peer-urls": f"http://{HOST}:{peer}",
            "initial-advertise-peer-urls": f"http://{HOST}:{peer}",
            "initial-cluster": cluster,
            "log-level": "error",
        }
        command = [program, *(f"--{name}={value}" for name, value in arguments.items())]
        processes.append(subprocess.Popen(command, stderr=subprocess.DEVNULL))
        stack.callback(_end, processes[-1])
    return Server(ETCD, ports, [each.pid for each in processes])


def _end(process: "subprocess.Popen[bytes]") -> None:
    process.terminate()
    process.wait()


def run(load: Path, name: str, seconds: float, server: Server) -> Report:
    command = [load, f"-endpoints={server.endpoints}", f"-load={name}", f"-seconds={seconds}"]
    before = cpu_seconds(server.processes)
    said = subprocess.run(command, stdout=subprocess.PIPE, check=True).stdout
    got: dict[str, Any] = json.loads(said)
    used = cpu_seconds(server.processes) - before
    return {
        "ops_per_s": got["requests"] / got["seconds"],
        "latency_us": {"p99": got["p99_ms"] * 1000},
        CPU: used / got["requests"] * 1e6,
    }


def prepare(load: Path, server: Server) -> None:
    until = time.monotonic() + START_S
    while subprocess.run([load, f"-endpoints={server.endpoints}", "-prepare"]).returncode:
        if time.monotonic() > until:
            raise SystemExit(f"bench: {server.name} does not serve")


def main(directory: Path, options: argparse.Namespace) -> None:
    programs, size = build(), options.servers
    loads: dict[str, list[Pair]] = {name: [] for name in options.loads}
    with ExitStack() as stack:
        servers = []
        for kind in builds(options.before):
            (directory / kind.name).mkdir()
            servers.append(start_zkpy(stack, directory / kind.name, size, kind))
        servers.insert(1, start_etcd(stack, directory / ETCD, size, programs / "server"))
        for server in servers:
            prepare(programs / "load", server)
        for name, pairs in loads.items():
            measure = partial(run, programs / "load", name, options.seconds)
            pairs += [in_turn(number, servers, measure) for number in range(options.pairs)]
        memory = [f"{each.name} {shown(memory_mib(each.processes) / size)}" for each in servers]
    rows = [[name, *(with_theirs(loads[name], each, ETCD) for each in FIGURES)] for name in loads]
    print(
        f"{size} server{'s' * (size > 1)}, {options.pairs} pairs of {options.seconds:g} s",
        table(HEADINGS, rows) + "\n(etcd's figures in brackets; processor time of all members)",
        *figures.ratio_tables(loads, ETCD, *FIGURES),
        f"memory of a member in MiB: {', '.join(memory)}",
        sep="\n\n",
    )
