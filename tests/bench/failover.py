"""What clients notice when the leader is stopped, killed, frozen or cut off.

    python tests/bench/failover.py [--jars DIR] [--etcd PROGRAM] [--only zkpy] [--times N]

Three members run with the usual settings: zkpy, then Apache ZooKeeper, then etcd.  Each client
library has one writer at each follower, which writes every 10 ms and repeats no request.  A program
with writers prints a line `ADDRESS written`, `failed` or `lost` for each write and each lost
connection.  `--jars` has ZooKeeper and Curator with their dependencies; without it both are left
out.  Go builds the other writers, and etcd unless `--etcd` names it.
"""

import argparse
import asyncio
import contextlib
import itertools
import json
import signal
import statistics
import subprocess
import sys
import tempfile
import time
import urllib.request
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[2]))  # behind the installed zkpy

from tests.bench.fronts import Fronts
from tests.differential.servers import MAIN_CLASS
from tests.faults.cluster import until
from zkpy.testing.realserver import HOST, ZKPY, RealServer, end, free_ports

TESTS = Path(__file__).resolve().parents[1]
MEMBERS = (1, 2, 3)
FAULTS = ("stopped", "killed", "frozen", "cut off")
PATIENCE_S = 90
AFTER_S = 1.0
STEADY = 30
"""A run ends when each writer has made so many writes, later than `AFTER_S` after the fault."""


class Ensemble:
    """Three members of ZooKeeper or zkpy.  `ports[client][member]` is where that client goes."""

    def __init__(self, directory, command):
        self.fronts = Fronts()
        self._servers = {n: RealServer(directory, command, n) for n in MEMBERS}
        own = {n: server.port for n, server in self._servers.items()}
        self.ports = {"kazoo": own, "Curator": own}
        if command == ZKPY:
            for client, key in (("etcd's", "etcdPort"), ("Consul's", "catalogPort")):
                self.ports[client] = dict(zip(MEMBERS, free_ports(3), strict=True))
                for n, port in self.ports[client].items():
                    self._servers[n].more += f"{key}={port}\n"

    async def prepare(self):
        for n in MEMBERS:
            ports = free_ports(2)
            fronts = [await self.fronts.add(n, port) for port in ports]
            for reader, server in self._servers.items():
                quorum, election = ports if reader == n else fronts
                server.more += f"server.{n}={HOST}:{quorum}:{election}\n"

    def start(self, n):
        server = self._servers[n]
        server.process = None
        server.start(wait=False)
        return server.process

    def leads(self, n):
        """None while that member does not serve."""
        said = self._servers[n].ask("srvr")
        return "Mode: leader" in said if "Mode: " in said else None


class Etcd:
    def __init__(self, directory, program):
        self.fronts = Fronts()
        self._directory, self._program = directory, program
        self._clients = dict(zip(MEMBERS, free_ports(3), strict=True))
        self._peers = dict(zip(MEMBERS, free_ports(3), strict=True))
        self.ports = {"etcd's": self._clients}

    async def prepare(self):
        self._urls = {
            n: f"http://{HOST}:{await self.fronts.add(n, port)}" for n, port in self._peers.items()
        }

    def start(self, n):
        flags = {
            "name": f"m{n}",
            "data-dir": self._directory / f"m{n}",
            "listen-client-urls": f"http://{HOST}:{self._clients[n]}",
            "advertise-client-urls": f"http://{HOST}:{self._clients[n]}",
            "listen-peer-urls": f"http://{HOST}:{self._peers[n]}",
            "initial-advertise-peer-urls": self._urls[n],
            "initial-cluster": ",".join(f"m{each}={url}" for each, url in self._urls.items()),
        }
        command = [self._program, *(f"--{name}={value}" for name, value in flags.items())]
        return subprocess.Popen(command, stderr=subprocess.DEVNULL)

    def leads(self, n):
        url = f"http://{HOST}:{self._clients[n]}/v3/maintenance/status"
        direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with direct.open(url, b"{}", timeout=2) as answer:
            status = json.load(answer)
        return status["leader"] == status["header"]["member_id"] if "leader" in status else None


class Writers:
    """The writers of one client library, and what they have said."""

    async def start(self, command, addresses):
        self._written = {address: [] for address in addresses}
        self._troubles = []
        self._process = await asyncio.create_subprocess_exec(
            *command,
            *addresses,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.DEVNULL,
        )
        self._reading = asyncio.create_task(self._read())

    async def _read(self):
        async for line in self._process.stdout:
            address, event = line.decode().split()
            if event == "written":
                self._written[address].append(time.monotonic())
            else:
                self._troubles.append((time.monotonic(), event))

    def write_steadily(self, since):
        written = self._written.values()
        return all(len(times) > STEADY and times[-STEADY] > since for times in written)

    def sum_up(self, since):
        """The longest time of a writer without a write, the lost connections, the failed writes."""
        pairs = [pair for times in self._written.values() for pair in itertools.pairwise(times)]
        events = [event for at, event in self._troubles if at > since]
        longest = max(later - earlier for earlier, later in pairs if later > since)
        return longest, events.count("lost"), events.count("failed")

    async def stop(self):
        self._process.stdin.close()
        await self._process.wait()
        await self._reading


async def find_leader(ensemble):
    """Wait until all members serve."""
    roles = {}

    async def all_serve():
        with contextlib.suppress(OSError):
            for n in MEMBERS:
                roles[n] = await asyncio.to_thread(ensemble.leads, n)
            return sorted(map(str, roles.values())) == ["False", "False", "True"]
        return False

    await until("all members serve", all_serve, PATIENCE_S)
    return next(n for n in MEMBERS if roles[n])


async def measure_once(ensemble, processes, programs, fault):
    """Client -> figures.  The leader is down, frozen or cut off when this returns."""
    leader = await find_leader(ensemble)
    all_writers = {client: Writers() for client in programs if client in ensemble.ports}

    async def until_steady(since):
        writers = all_writers.values()
        await until("writes", lambda: all(w.write_steadily(since) for w in writers), PATIENCE_S)

    async with contextlib.AsyncExitStack() as stack:
        for client, writers in all_writers.items():
            ports = [port for n, port in ensemble.ports[client].items() if n != leader]
            await writers.start(programs[client], [f"{HOST}:{port}" for port in ports])
            stack.push_async_callback(writers.stop)
        await until_steady(0)
        leader_now, struck = await find_leader(ensemble), time.monotonic()
        assert leader_now == leader, "the leader changed without a fault"
        if fault == "cut off":
            ensemble.fronts.cut(leader)
        else:
            numbers = signal.SIGTERM, signal.SIGKILL, signal.SIGSTOP
            processes[leader].send_signal(numbers[FAULTS.index(fault)])
        await until_steady(struck + AFTER_S)
        return leader, {client: writers.sum_up(struck) for client, writers in all_writers.items()}


async def measure(ensemble, programs, times):
    """(client, fault) -> the figures of each run."""
    processes, found = {}, {}

    def start(n):
        processes[n] = ensemble.start(n)
        ensemble.fronts.pids[n] = processes[n].pid

    await ensemble.prepare()
    try:
        for n in MEMBERS:
            start(n)
        for fault in FAULTS * times:
            leader, figures = await measure_once(ensemble, processes, programs, fault)
            print(fault, figures, file=sys.stderr, flush=True)
            for client, each in figures.items():
                found.setdefault((client, fault), []).append(each)
            end(processes[leader], signal.SIGKILL)
            ensemble.fronts.heal()
            start(leader)
    finally:
        for process in processes.values():
            end(process, signal.SIGKILL)
        ensemble.fronts.close()
    return found


def build_go(package, directory, name):
    module, target = TESTS / package.rpartition("/")[0], directory / name
    subprocess.run(["go", "build", "-o", target, f"./{Path(package).name}"], cwd=module, check=True)
    return target


def build_writers(directory, jars):
    programs = {"kazoo": [sys.executable, TESTS / "bench/writers/with_kazoo.py"]}
    if jars is not None:
        source = TESTS / "bench/writers/Writers.java"
        subprocess.run(["javac", "-cp", f"{jars}/*", "-d", directory, source], check=True)
        programs["Curator"] = ["java", "-cp", f"{jars}/*:{directory}", "Writers"]
    programs["etcd's"] = [build_go("etcd/go/writers", directory, "etcd-writers")]
    programs["Consul's"] = [build_go("programs/consul_go/writers", directory, "consul-writers")]
    return programs


def show(runs):
    """The median of the longest times, and the sums of the counts."""
    longest, lost, failed = zip(*runs, strict=True)
    return f"{statistics.median(longest):.2f} s, {sum(lost)}, {sum(failed)}"


def main():
    parser = argparse.ArgumentParser(description="Measure what clients notice of a lost leader.")
    parser.add_argument("--jars", type=Path, help="the directory of ZooKeeper's and Curator's jars")
    parser.add_argument("--etcd", type=Path, help="the program etcd")
    parser.add_argument("--only", choices=("zkpy", "ZooKeeper", "etcd"))
    parser.add_argument("--times", type=int, default=1, help="runs of each fault")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="zkpy-failover-") as scratch:
        directory = Path(scratch)
        programs = build_writers(directory, options.jars)
        java = "java", "-Xmx400m", "-cp", f"{options.jars}/*", MAIN_CLASS
        makers = {
            "zkpy": lambda place: Ensemble(place, ZKPY),
            "ZooKeeper": lambda place: Ensemble(place, java),
            "etcd": lambda place: Etcd(
                place, options.etcd or build_go("etcd/go/server", directory, "etcd-server")
            ),
        }
        if options.jars is None:
            del makers["ZooKeeper"]
        found = {}
        for name in [each for each in makers if options.only in (None, each)]:
            (directory / name).mkdir()
            ensemble = makers[name](directory / name)
            found[name] = asyncio.run(measure(ensemble, programs, options.times))
    print("The longest time without a write, lost connections, failed requests:\n")
    print(f"| client | server | {' | '.join(FAULTS)} |\n{'| --- ' * (2 + len(FAULTS))}|")
    for client, name in itertools.product(programs, found):
        if (client, FAULTS[0]) in found[name]:
            cells = [show(found[name][client, fault]) for fault in FAULTS]
            print(f"| {client} | {name} | {' | '.join(cells)} |")


if __name__ == "__main__":
    main()
