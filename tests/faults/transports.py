"""The time of a change of leader with UDP open, and where only TCP passes, in one run.

    python tests/faults/transports.py [--times 5] [--beside SOURCE]

The ensembles have the usual settings, and run at the same time.  In turn, each has its leader
frozen or killed, until a client of another member has a write acknowledged.  `--beside` adds an
ensemble of the release in that directory, with UDP open.
"""

import argparse
import asyncio
import itertools
import os
import statistics
import sys
import tempfile
import time
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[2]))

from kazoo.client import KazooClient

from tests.faults.cluster import SERVING_S, Cluster
from tests.faults.figures import show_seconds
from zkpy.testing.relays import HOST

SETTINGS = "tickTime=2000\ninitLimit=10\nsyncLimit=5\n4lw.commands.whitelist=*"
UDP = {
    "open": lambda sender, receiver: False,
    "blocked": lambda sender, receiver: True,
    "one-way": lambda sender, receiver: sender < receiver,
}
"""Name -> whether the datagrams between two members are dropped."""


def block_udp(cluster, udp):
    ways = itertools.permutations(cluster.members, 2)
    cluster.proxy.without_udp = {way for way in ways if UDP[udp](*way)}


async def time_change(cluster, fault):
    """Seconds from the fault of the leader until a write is acknowledged."""
    await cluster.until_all_equal()
    *_, follower, leader = await cluster.leader_last()
    client = KazooClient(f"{HOST}:{cluster.client_ports[follower]}", timeout=SERVING_S)
    await asyncio.to_thread(client.start, SERVING_S)
    try:
        began = time.monotonic()
        (cluster.pause if fault == "frozen" else cluster.kill)(leader)
        await asyncio.to_thread(client.retry, client.set, "/", b"")
        took = time.monotonic() - began
    finally:
        await asyncio.to_thread(client.stop)
        client.close()
    cluster.repair()
    await cluster.until_all_serve()
    return took


async def measure(directory, times, beside):
    ways = {"UDP open": ("open", None), "TCP only": ("blocked", None)}
    if beside is not None:
        ways["other release"] = "open", beside
    clusters = {}
    try:
        for number, (name, (udp, source)) in enumerate(ways.items()):
            (directory / str(number)).mkdir()
            cluster = clusters[name] = Cluster(directory / str(number), 3, SETTINGS)
            block_udp(cluster, udp)
            for member in cluster.members.values():
                member.source = source
            await cluster.start()
        for fault in ("frozen", "killed"):
            took = {name: [] for name in clusters}
            for _, name in itertools.product(range(times), clusters):
                took[name].append(await time_change(clusters[name], fault))
            for name, seconds in took.items():
                ratio = statistics.median(seconds) / statistics.median(took["UDP open"])
                print(f"leader {fault}, {name}: {show_seconds(seconds)}; ratio {ratio:.2f}")
    finally:
        for cluster in clusters.values():
            await cluster.stop()


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--times", type=int, default=5, help="faults of each kind in each way")
    parser.add_argument("--beside", type=Path, help="the source of another release")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="zkpy-transports-") as directory:
        asyncio.run(measure(Path(directory), options.times, options.beside))


if __name__ == "__main__":
    os.environ.setdefault("PYTHONPATH", str(Path(__file__).resolve().parents[2]))
    main()
