"""Three servers of Apache ZooKeeper become three of zkpy, under clients that hold locks.

    python tests/moving/ensemble.py [--jars DIR]

It needs three JVMs at a time, and is not part of `scripts/test`.
"""

import sys
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[2]))

from tests.differential import servers
from tests.moving.holders import Holder, wait_for
from tests.moving.run import PYTHON, parse, wait_for_line
from zkpy.testing.realserver import HOST, RealServer, free_ports

SIZE = 3
TIMEOUTS_S = (4, 30)


def main():
    classes = servers.classpath(parse().jars)
    java = ("java", "-Xmx256m", "-cp", str(classes), servers.MAIN_CLASS)
    ports = free_ports(3 * SIZE)
    lines = "".join(
        f"server.{n + 1}={HOST}:{ports[SIZE + n]}:{ports[2 * SIZE + n]};{HOST}:{ports[n]}\n"
        for n in range(SIZE)
    )
    with ExitStack() as stack:
        scratch = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="zkpy-moving-")))
        old, new = scratch / "old", scratch / "new"

        def make(place, number, *command):
            place.mkdir(exist_ok=True)
            port = ports[number - 1]
            server = RealServer(place, command, number, port=port, more=lines)
            stack.callback(server.stop)
            return server

        zookeeper = [make(old, number + 1, *java) for number in range(SIZE)]
        for server in zookeeper:
            server.start(wait=False)
        for server in zookeeper:
            server.wait()
        holders = [Holder(",".join(each.hosts for each in zookeeper), t) for t in TIMEOUTS_S]
        for holder in holders:
            stack.callback(holder.stop)
        seed = make(new, 1, *PYTHON, "zkpy", "migrate", "--from", str(old / "data-1"))
        seed.start(wait=False)
        wait_for_line(seed, "stop ZooKeeper on other machines")
        zookeeper[2].stop()
        wait_for_line(seed, "ready: stop ZooKeeper on all machines now")
        for holder in holders:
            print(holder.report())
        begun = time.monotonic()
        zookeeper[1].stop()
        zookeeper[0].stop()
        seed.wait()
        print(f"--- zkpy serves after {time.monotonic() - begun:.1f} s", flush=True)
        reports = [holder.report() for holder in holders]
        print(*reports, sep="\n", flush=True)
        others = [make(new, number, *PYTHON, "zkpy", "serve") for number in (2, 3)]
        for server in others:
            server.start()
        wait_for_line(seed, "configuration changed")
        wait_for(lambda: sorted(map(mode_of, [seed, *others]))[2] == "leader", "the ensemble")
        reports += [holder.report() for holder in holders]
        return int(any(each.lost or each.complaints for each in reports))


def mode_of(server):
    """`follower` or `leader`; "" while it is neither."""
    answer = server.ask("srvr")
    return answer.partition("Mode: ")[2].partition("\n")[0]


if __name__ == "__main__":
    sys.exit(main())
