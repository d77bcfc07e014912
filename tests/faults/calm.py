"""Full load on a busy machine must cause no election.

    python tests/faults/calm.py [--seconds S] [--busy N] [--throttled leader|all]

Three real members with the usual zoo.cfg get one load after the other from the benchmark's
generator, while other processes keep the processors busy.  A throttled member runs for a sixth of
each 100 ms, as under a container's limit.  The exit code is 0 if the first epoch lasts to the end,
and no client is disconnected.
"""

import argparse
import itertools
import os
import re
import signal
import subprocess
import sys
import tempfile
import threading
import time
from contextlib import ExitStack, contextmanager
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[2]))

from tests.bench.loads import LOADS, compile_generator
from zkpy.base.zxid import epoch_of
from zkpy.testing.realserver import RealEnsemble, end

TURNS = [
    *(LOADS[name].options for name in ("set-16x16", "create-16x16", "mix-64x1", "connect-16")),
    "--mode set --connections 8 --keys 20 --value-size 500000",
    LOADS["get-16x16"].options,
]
TURN_S = 20.0
PERIOD_S = 0.1
SHARE = 1 / 6
SETTINGS = "autopurge.purgeInterval=1\n"


@contextmanager
def throttle(processes):
    done = threading.Event()

    def run():
        while not done.wait(PERIOD_S * SHARE):
            for each in processes:
                each.send_signal(signal.SIGSTOP)
            time.sleep(PERIOD_S * (1 - SHARE))
            for each in processes:
                each.send_signal(signal.SIGCONT)

    thread = threading.Thread(target=run)
    thread.start()
    try:
        yield
    finally:
        done.set()
        thread.join()


def find_epoch(ensemble):
    """The latest epoch in which a member serves."""
    said = "".join(server.ask("srvr") for server in ensemble.servers)
    return max(epoch_of(int(zxid, 16)) for zxid in re.findall(r"Zxid: (\w+)", said))


def measure(directory, seconds, busy, throttled=""):
    """Returns the numbers of elections, of answered requests, and of lost connections."""
    generator = compile_generator(directory)
    ensemble = RealEnsemble(directory, keeps_clients=True)
    for server in ensemble.servers:
        server.more += SETTINGS
    requests = lost = 0
    with ExitStack() as stack:
        stack.enter_context(ensemble)
        first = find_epoch(ensemble)
        for _ in range(busy):
            stack.callback(end, subprocess.Popen([sys.executable, "-c", "while True: pass"]))
        if throttled:
            servers = ensemble.servers if throttled == "all" else [ensemble.find_leader()]
            stack.enter_context(throttle([server.process for server in servers]))
        until, turns = time.monotonic() + seconds, itertools.cycle(TURNS)
        turn_s = max(1.0, min(TURN_S, seconds / len(TURNS)))
        while time.monotonic() < until:
            options = next(turns)
            report = generator.run(ensemble.hosts.split(","), options, turn_s, 0)
            requests, lost = requests + report["ops"], lost + report["disconnects"]
            elections = find_epoch(ensemble) - first
            print(f"{options}: {report['ops']} requests; {elections} elections", flush=True)
        return find_epoch(ensemble) - first, requests, lost


def main():
    parser = argparse.ArgumentParser(description="Count elections under full load.")
    parser.add_argument("--seconds", type=float, default=60)
    parser.add_argument("--busy", type=int, default=os.cpu_count(), help="busy processes beside it")
    parser.add_argument("--throttled", choices=("leader", "all"), help="to a sixth of a processor")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="zkpy-calm-") as directory:
        elections, requests, lost = measure(
            Path(directory), options.seconds, options.busy, options.throttled
        )
    print(f"{elections} elections, {requests} requests, {lost} connections lost")
    return 1 if elections or lost else 0


if __name__ == "__main__":
    sys.exit(main())
