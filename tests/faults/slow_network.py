"""What clients notice when the links between three members are slow.

    python tests/faults/slow_network.py [--jars DIR] [--etcd PROGRAM] [--times N] [SCENE ...]

Each scene has a new ensemble with the usual settings, behind the relays of `tests.bench.fronts`.
They need Linux, but no root.  Clients are close to their members.
"""

import argparse
import asyncio
import base64
import contextlib
import http.client
import json
import random
import signal
import statistics
import sys
import tempfile
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[2]))  # behind the installed zkpy

import attrs
from kazoo.client import KazooClient, KazooState
from kazoo.exceptions import KazooException

from tests.bench.failover import MEMBERS, PATIENCE_S, Ensemble, Etcd, find_leader
from tests.differential.servers import MAIN_CLASS
from zkpy.testing.realserver import HOST, ZKPY, end
from zkpy.testing.relays import RelayThread

FAILURES = (KazooException, OSError)
NOISE = random.Random(1).randbytes(1_000_000)
PAUSE_S = 0.05


class ZooKeeperClient:
    def __init__(self, port, session_s, harm):
        def note(state):
            if state == KazooState.SUSPENDED:
                harm.add("a lost connection")

        retry = {"max_tries": -1, "max_delay": 0.1}
        self._kazoo = KazooClient(f"{HOST}:{port}", timeout=session_s, connection_retry=retry)
        self._kazoo.start(PATIENCE_S)
        self._kazoo.add_listener(note)

    def write(self, size=100):
        self._kazoo.set_async("/", NOISE[:size]).get(timeout=PATIENCE_S)

    def create(self, paths, size):
        transaction = self._kazoo.transaction()
        for path in paths:
            transaction.create(path, NOISE[:size])
        assert transaction.commit() == paths

    def read(self):
        self._kazoo.exists_async("/").get(timeout=PATIENCE_S)

    def find_epoch(self):
        return self._kazoo.set("/", b"").mzxid >> 32

    def close(self):
        self._kazoo.stop()
        self._kazoo.close()


class EtcdClient:
    """It uses the JSON gateway.  Its reads are serializable, like ZooKeeper's."""

    def __init__(self, port):
        self._port = port

    def _call(self, method, **request):
        body = json.dumps(request, default=lambda data: base64.b64encode(data).decode())
        connection = http.client.HTTPConnection(HOST, self._port, timeout=PATIENCE_S)
        with contextlib.closing(connection):
            connection.request("POST", f"/v3/kv/{method}", body)
            response = connection.getresponse()
            if response.status != http.HTTPStatus.OK:
                raise OSError(response.read())
            return json.load(response)

    def write(self, size=100):
        return self._call("put", key=b"/", value=NOISE[:size])

    def create(self, paths, size):
        puts = [{"request_put": {"key": path.encode(), "value": NOISE[:size]}} for path in paths]
        self._call("txn", success=puts)

    def read(self):
        self._call("range", key=b"/", serializable=True, keys_only=True)

    def find_epoch(self):
        return self.write()["header"]["raft_term"]


class Trial:
    """A running ensemble and its clients.  The `stack` ends them."""

    def __init__(self, ensemble, stack):
        self.harm = set()
        """What has gone wrong, in words."""
        self._ensemble, self._stack, self._processes = ensemble, stack, {}
        self._relays = stack.enter_context(contextlib.closing(RelayThread()))
        stack.callback(lambda: self._relays.run(self._end_relays()))
        self._relays.run(ensemble.prepare())
        for member in MEMBERS:
            self.start(member)
            stack.callback(self.kill, member)
        self.leader = self._relays.run(find_leader(ensemble))
        self.follower = min(set(MEMBERS) - {self.leader})

    async def _end_relays(self):
        self._ensemble.fronts.close()
        links = asyncio.all_tasks() - {asyncio.current_task()}
        for link in links:
            link.cancel()
        await asyncio.gather(*links, return_exceptions=True)

    def start(self, member):
        self._processes[member] = self._ensemble.start(member)
        self._ensemble.fronts.pids[member] = self._processes[member].pid

    def kill(self, member):
        end(self._processes[member], signal.SIGKILL)

    def slow_down(self, round_trip_ms, mbit, of=None):
        self._relays.call(self._ensemble.fronts.slow_down, round_trip_ms, mbit, of)

    def cut_off(self, member, seconds):
        self._relays.call(self._ensemble.fronts.cut, member)
        time.sleep(seconds)
        self._relays.call(self._ensemble.fronts.heal)

    def connect(self, member, session_s=30):
        if isinstance(self._ensemble, Etcd):
            return EtcdClient(self._ensemble.ports["etcd's"][member])
        client = ZooKeeperClient(self._ensemble.ports["kazoo"][member], session_s, self.harm)
        return self._stack.enter_context(contextlib.closing(client))

    def time_request(self, request):
        """The seconds until a request has succeeded.  A failure on the way counts as harm."""
        began = time.monotonic()
        try:
            request()
        except FAILURES:
            self.harm.add("a failed request")
            repeat_until_done(request)
        return time.monotonic() - began

    def find_longest_wait(self, request, trouble):
        """Repeat the request while `trouble` runs."""
        waits = []
        with ThreadPoolExecutor(1) as pool:
            running = pool.submit(trouble)
            while not running.done():
                time.sleep(PAUSE_S)
                waits.append(self.time_request(request))
            running.result()
        return max(waits)


def repeat_until_done(request):
    deadline = time.monotonic() + PATIENCE_S
    while True:
        try:
            return request()
        except FAILURES:
            if time.monotonic() > deadline:
                raise
            time.sleep(PAUSE_S)


# --- scenes: each returns a time in seconds


def write_at_leader(trial):
    return time_small_writes(trial, trial.leader)


def write_at_follower(trial):
    return time_small_writes(trial, trial.follower)


def time_small_writes(trial, member):
    client = trial.connect(member)
    trial.slow_down(80, mbit=100)
    return statistics.median(trial.time_request(client.write) for _ in range(20))


def write_large_value(trial):
    writer, other = trial.connect(trial.leader), trial.connect(trial.follower)
    trial.slow_down(30, mbit=4)
    return trial.find_longest_wait(other.write, partial(writer.write, 1_000_000))


def write_burst(trial):
    writer, far_writer = trial.connect(trial.leader), trial.connect(trial.follower)
    reader = trial.connect(trial.follower, session_s=10)
    trial.slow_down(80, mbit=10, of=trial.follower)

    def burst():
        for _ in range(240):
            writer.write(50_000)
        repeat_until_done(far_writer.write)

    return trial.find_longest_wait(reader.read, burst)


def catch_up(trial):
    trial.kill(trial.follower)
    writer = trial.connect(trial.leader)
    for group in range(1000):
        writer.create([f"/{group}-{number}" for number in range(100)], 500)
    trial.slow_down(150, mbit=100, of=trial.follower)
    began = time.monotonic()
    trial.start(trial.follower)
    repeat_until_done(trial.connect(trial.follower).write)
    return time.monotonic() - began


def interrupt_link(trial):
    reader = trial.connect(trial.follower)
    return trial.find_longest_wait(reader.read, partial(trial.cut_off, trial.follower, 6))


@attrs.define
class Scene:
    run: Callable[[Trial], float]
    limit_s: float
    """What `scripts/prove` allows zkpy."""
    title: str


SCENES = {
    "leader": Scene(write_at_leader, 0.1, "80 ms: a write at the leader"),
    "follower": Scene(write_at_follower, 0.2, "80 ms: a write at a follower"),
    "large": Scene(write_large_value, 3, "30 ms, 4 Mbit/s: the slowest write beside one of 1 MB"),
    "burst": Scene(write_burst, 1, "80 ms, 10 Mbit/s: the slowest read during a burst of 12 MB"),
    "catch-up": Scene(catch_up, 12, "150 ms, 100 Mbit/s: a start after missing 100,000 values"),
    "outage": Scene(interrupt_link, 6, "no link for 6 s: the slowest read at that follower"),
}


@attrs.define
class Outcome:
    seconds: float
    harm: set[str]

    def __str__(self):
        return ", ".join([f"{self.seconds:.3f} s", *sorted(self.harm)])


def make_zkpy(directory):
    return Ensemble(directory, ZKPY)


def play(scene, directory, make_ensemble=make_zkpy):
    directory.mkdir(exist_ok=True)
    with contextlib.ExitStack() as stack:
        trial = Trial(make_ensemble(directory), stack)
        witness = trial.connect(trial.leader)
        epoch = witness.find_epoch()
        seconds = scene.run(trial)
        if repeat_until_done(witness.find_epoch) != epoch:
            trial.harm.add("an election")
        return Outcome(seconds, set(trial.harm))


def measure(scene, make_ensemble, times):
    """The median time, and the harm of all runs."""
    seconds, harm = [], set()
    for _ in range(times):
        with tempfile.TemporaryDirectory(prefix="zkpy-network-") as directory:
            outcome = play(scene, Path(directory), make_ensemble)
        seconds.append(outcome.seconds)
        harm |= outcome.harm
    return Outcome(statistics.median(seconds), harm)


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("scenes", nargs="*", metavar="SCENE", help=", ".join(SCENES))
    parser.add_argument("--jars", type=Path, help="the directory of ZooKeeper's jars")
    parser.add_argument("--etcd", type=Path, help="the program etcd")
    parser.add_argument("--times", type=int, default=1, help="runs of each scene")
    options = parser.parse_args()
    if not set(options.scenes) <= set(SCENES):
        parser.error(f"the scenes are {', '.join(SCENES)}")
    makers = {"zkpy": make_zkpy}
    if options.jars is not None:
        java = "java", "-Xmx1000m", "-cp", f"{options.jars}/*", MAIN_CLASS
        makers["ZooKeeper"] = partial(Ensemble, command=java)
    if options.etcd is not None:
        makers["etcd"] = partial(Etcd, program=options.etcd)
    print(f"| | {' | '.join(makers)} |\n{'| --- ' * (1 + len(makers))}|")
    for name in options.scenes or SCENES:
        cells = [str(measure(SCENES[name], make, options.times)) for make in makers.values()]
        print(f"| {SCENES[name].title} | {' | '.join(cells)} |", flush=True)


if __name__ == "__main__":
    main()
