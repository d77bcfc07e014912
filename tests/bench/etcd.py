"""zkpy beside etcd, under the same loads through etcd's own client for Go.

Both servers run all the time, and one is idle while the other one gets a load.  Go builds etcd and
the load from the module in tests/etcd/go, the first time in some minutes.
"""

import json
import shutil
import statistics
import subprocess
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path
from typing import Any, Final, NamedTuple

from tests.bench.figures import shown, table
from tests.bench.peers import cpu_seconds
from tests.bench.readers import memory_mib
from zkpy.testing.realserver import HOST, RealEnsemble, RealServer, free_ports

GO: Final = Path(__file__).resolve().parents[1] / "etcd/go"
LOADS: Final = {
    "range": "one of 10,000 keys of 100 bytes, 64 callers on 16 connections",
    "put": "the same, written",
    "prefix": "1,000 keys at once, 8 callers",
    "watch": "one change, until 1,000 watchers know it",
    "lease": "a new lease and one renewal, 64 callers",
}
HEADINGS: Final = ("load", "requests/s", "p99, ms", "processor, µs a request")
START_S: Final = 60


class Figures(NamedTuple):
    """The figures of one run; processor time in µs per request, for all members together."""

    rate: float
    p99_ms: float
    cpu_us: float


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
    cache = Path(tempfile.gettempdir()) / "zkpy-bench-etcd"
    command = ["go", "build", "-o", f"{cache}/", "./load", "./server"]
    subprocess.run(command, cwd=GO, check=True)
    return cache


def start_zkpy(stack: ExitStack, directory: Path, size: int) -> Server:
    ports = free_ports(size)
    if size == 1:
        servers = [RealServer(directory, more=f"etcdPort={ports[0]}\n")]
        stack.enter_context(servers[0])
    else:
        ensemble = RealEnsemble(directory, size)
        servers = ensemble.servers
        for server, port in zip(servers, ports, strict=True):
            server.more += f"etcdPort={port}\n"
        stack.enter_context(ensemble)
    return Server("zkpy", ports, [each.process.pid for each in servers if each.process])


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
    return Server("etcd", ports, [each.pid for each in processes])


def _end(process: "subprocess.Popen[bytes]") -> None:
    process.terminate()
    process.wait()


def run(load: Path, server: Server, name: str, seconds: float) -> Figures:
    command = [load, f"-endpoints={server.endpoints}", f"-load={name}", f"-seconds={seconds}"]
    before = cpu_seconds(server.processes)
    said = subprocess.run(command, stdout=subprocess.PIPE, check=True).stdout
    got: dict[str, Any] = json.loads(said)
    used = cpu_seconds(server.processes) - before
    return Figures(got["requests"] / got["seconds"], got["p99_ms"], used / got["requests"] * 1e6)


def prepare(load: Path, server: Server) -> None:
    until = time.monotonic() + START_S
    while subprocess.run([load, f"-endpoints={server.endpoints}", "-prepare"]).returncode:
        if time.monotonic() > until:
            raise SystemExit(f"bench: {server.name} does not serve")


def beside(ours: float, theirs: float) -> str:
    return f"{shown(ours)} ({shown(theirs)})"


def main(directory: Path, size: int, pairs: int, seconds: float) -> None:
    """Print a table: medians of all runs, and zkpy's share of etcd's processor time."""
    programs = build()
    with ExitStack() as stack:
        for name in ("zkpy", "etcd"):
            (directory / name).mkdir()
        servers = [
            start_zkpy(stack, directory / "zkpy", size),
            start_etcd(stack, directory / "etcd", size, programs / "server"),
        ]
        for server in servers:
            prepare(programs / "load", server)
        print(f"{size} server{'s' * (size > 1)}, medians of {pairs} runs of {seconds:g} s\n")
        rows = []
        for name in LOADS:
            runs: dict[str, list[Figures]] = {server.name: [] for server in servers}
            for number in range(pairs):
                for server in servers if number % 2 else reversed(servers):
                    runs[server.name].append(run(programs / "load", server, name, seconds))
            ours, theirs = [
                [statistics.median(values) for values in zip(*runs[server.name], strict=True)]
                for server in servers
            ]
            rows.append([name, *map(beside, ours, theirs)])
        memory = [memory_mib(server.processes) / size for server in servers]
        rows.append(["memory of a member", f"{beside(*memory)} MiB"])
        print(table(HEADINGS, [[*row, "", ""][:4] for row in rows]))
        print("\n(etcd's figures in brackets; processor time of all members together)\n")
        print("\n".join(f"{name}: {meaning}" for name, meaning in LOADS.items()))
