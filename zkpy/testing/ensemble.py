"""`Ensemble`: several servers, for tests of what a program notices when one of them fails."""

import contextlib
import shutil
import tempfile
import time
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from zkpy.embedded.process import check_platform
from zkpy.testing.base import ZooKeeper
from zkpy.testing.proxy import LIMIT_S
from zkpy.testing.realserver import AS_ZOOKEEPER, HOST, POLL_S, free_ports, leader_of
from zkpy.testing.relays import Proxy, RelayThread
from zkpy.testing.server import TICK_MS, Server

LIMITS: Final = "initLimit=20\nsyncLimit=6\n"
"""A member that hears nothing for 3 s looks for another leader."""
STEP_MS: Final = TICK_MS // 2
"""The members' clocks are moved in turn, by less than a member may be silent."""


class Ensemble(ZooKeeper):
    """An ensemble of `size` voters on free ports of 127.0.0.1, which runs in a `with` block.

    Each of `servers` is a `Server`, which can be stopped, killed, frozen and cut off from clients.
    `settings` are more lines for every zoo.cfg.

    A change of leader disconnects all clients, as in ZooKeeper.  With `keeps_clients`, the ensemble
    behaves as zkpy does by default: it replaces the leader quickly, and the clients of the other
    members stay connected.
    """

    def __init__(self, size: int = 3, settings: str = "", keeps_clients: bool = False) -> None:
        check_platform()
        super().__init__()
        self._scratch = Path(tempfile.mkdtemp(prefix="zkpy-test-"))
        numbers = range(1, size + 1)
        ports = free_ports(2 * size)
        self._quorum_ports = dict(zip(numbers, ports, strict=False))
        self._election_ports = dict(zip(numbers, ports[size:], strict=True))
        self._links = Proxy(list(numbers))
        self._thread = RelayThread()
        self._isolated: list[Server] = []
        more = LIMITS + "\n".join([*(() if keeps_clients else AS_ZOOKEEPER), settings])
        self.servers = [Server(self._scratch, more, number) for number in numbers]
        """The members, in the order of their numbers."""
        for server in self.servers:
            server.litter = str(self._scratch)

    @property
    def address(self) -> str:
        return ",".join(server.address for server in self.servers)

    @property
    def entrance(self) -> tuple[str, int]:
        reached = self._reached()
        if not reached:
            raise RuntimeError("no server of the ensemble can be reached: heal() it first")
        return HOST, reached[0].port

    def check_begun(self) -> None:
        self.servers[0].check_begun()

    @property
    def leader(self) -> Server:
        """The server that leads.  Waits while there is an election."""
        self.check_begun()
        deadline = time.monotonic() + LIMIT_S
        while True:
            leader = leader_of(self._reached())
            if leader is not None:
                assert isinstance(leader, Server)
                return leader
            if time.monotonic() > deadline:
                count = len(self._reached())
                raise TimeoutError(f"no leader: {count} of {len(self.servers)} servers can vote")
            time.sleep(POLL_S)

    @property
    def followers(self) -> list[Server]:
        """The other servers, whether they run or not."""
        leader = self.leader
        return [server for server in self.servers if server is not leader]

    def _reached(self) -> list[Server]:
        return [each for each in self.servers if each.reached and each not in self._isolated]

    # --- what happens to ensembles ----------------------------------------------------------

    def isolate(self, *servers: Server) -> contextlib.ExitStack:
        """Cut these servers off from the others until `heal`, or the end of a `with` block.

        The isolated servers still reach each other and their clients.  A leader that is isolated
        from a majority gives up after 3 s; with `keeps_clients`, the majority replaces it after
        `failoverTimeout`.
        """
        inside = [each.number for each in servers]
        outside = [each.number for each in self.servers if each not in servers]
        ways = [way for a in inside for b in outside for way in ((a, b), (b, a))]
        self._thread.call(self._links.block, ways)
        self._isolated += servers
        stack = contextlib.ExitStack()
        stack.callback(self.heal)
        return stack

    def heal(self) -> None:
        """End all faults of the servers and of the network between them, and wait until all
        serve."""
        if self._isolated:
            self._thread.call(self._links.heal)
            self._isolated.clear()
        for server in self.servers:  # none can serve before a majority is back
            if not server.reached:
                server.begin_to_heal()
        for server in self.servers:
            server.wait()

    def advance(self, seconds: float, silent: bool = False) -> None:
        """Move the clocks of all running servers, as `Server.advance` does for one."""
        left = round(seconds * 1000) + TICK_MS
        linked = [each.number for each in self.servers if each.runs and each not in self._isolated]
        while left > 0:
            for server in self.servers:
                if server.runs:
                    others = [] if server in self._isolated else linked
                    server.move_clock(min(left, STEP_MS), silent, others)
            left -= STEP_MS
        reached = self._reached()
        if 2 * len(reached) > len(self.servers):
            for server in reached:
                server.wait()

    # --- its life ---------------------------------------------------------------------------

    def start(self) -> None:
        """Start all servers, and wait until they serve."""
        self._thread.run(self._links.start(self._quorum_ports, self._election_ports))
        for server in self.servers:
            server.more += "".join(self._lines(server.number))
            server.start(wait=False)
        for server in self.servers:
            server.wait()

    def _lines(self, reader: int) -> Sequence[str]:
        """Each server knows the others under the ports of the relays that lead to them.  The log
        has the first leader's lines, so each server is told to stay on its own ports."""
        lines = [f"quorumListenPorts={self._quorum_ports[reader]}:{self._election_ports[reader]}\n"]
        for number in self._quorum_ports:
            ports = self._quorum_ports[number], self._election_ports[number]
            if number != reader:
                relay = self._links.relays[reader, number]
                ports = relay.tcp_port, relay.udp_port
            lines.append(f"server.{number}={HOST}:{ports[0]}:{ports[1]}\n")
        return lines

    def close(self) -> None:
        """Close the clients, end all processes, and delete their data."""
        for server in self.servers:
            if not server.runs:
                server.kill()  # clients would wait for the answers of a frozen server
        super().close()
        for server in self.servers:
            server.close()
        self._thread.run(self._links.stop())
        self._thread.close()
        shutil.rmtree(self._scratch, ignore_errors=True)
