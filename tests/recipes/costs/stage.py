"""Clients and a server in simulated time, which count what calls cost.

The network works in rounds.  All threads run until each of them waits.  Then 20 ms pass, and the
server answers all requests that were sent.  So a round is one serial round trip, and the counts do
not depend on the machine or its load.
"""

import contextlib
import gc
import random
import sys
import threading
import time
import uuid
from collections import defaultdict
from functools import cached_property, partial
from types import SimpleNamespace

import attrs
from kazoo.retry import KazooRetry

from tests.recipes.simulated.network import Network
from tests.simulator.single_server import Solo
from zkpy.recipes.shared.session import HEARTBEAT
from zkpy.wire.codes import OpCode

ROUND_TRIP_S = 0.02
MOST_ROUNDS = 2000


@attrs.frozen
class Cost:
    requests: int
    trips: int
    writes: int

    def __str__(self):
        return f"{self.requests} / {self.trips} / {self.writes}"


def simulate_all_recipes(clock, monkeypatch):
    """The fixture `clock` covers only the recipes' shared parts.  This covers the others."""
    stand_in = SimpleNamespace(**{**vars(time), "monotonic": clock.monotonic})
    for name, module in list(sys.modules.items()):
        if name.startswith("zkpy.recipes.") and vars(module).get("time") is time:
            monkeypatch.setattr(module, "time", stand_in)
    threads = {**vars(threading), "Thread": clock.Thread, "current_thread": clock.current_thread}
    for name in ("shared.aio", "kafka.worker"):
        monkeypatch.setattr(f"zkpy.recipes.{name}.threading", SimpleNamespace(**threads))
    monkeypatch.setattr(
        "zkpy.recipes.kafka.worker.wait_for_futures",
        lambda futures: clock.until(lambda: all(future.done() for future in futures)),
    )
    # The order of random names decides which task a worker tries first, for example.
    names = random.Random(1)
    monkeypatch.setattr(uuid, "uuid4", lambda: uuid.UUID(int=names.getrandbits(128), version=4))
    monkeypatch.setattr("kazoo.protocol.connection.random", random.Random(1))
    monkeypatch.setattr("kazoo.client.defaultdict", lambda factory: defaultdict(Watchers))


class Watchers(dict):
    """kazoo keeps the watchers of a path in a set, whose order follows their addresses."""

    def add(self, watcher):
        self[watcher] = None

    def discard(self, watcher):
        self.pop(watcher, None)


class Mutex:
    """For kazoo's recipes, which hold a lock while they wait for answers."""

    def __init__(self, clock):
        self._clock, self._is_locked = clock, False

    def acquire(self, blocking=True, timeout=None):
        self._clock.until(lambda: not self._is_locked)
        self._is_locked = True
        return True

    def release(self, *failure):
        self._is_locked = False

    __enter__, __exit__ = acquire, release


class Stage:
    """One server, and the clients of `callers` callers."""

    def __init__(self, clock, callers):
        self.clock, self.callers = clock, callers
        self.exits = contextlib.ExitStack()
        self._server, self._networks = Solo(), []
        self._requests = 0

    def connect(self):
        network = Network(self.clock, self._server)
        client = network.client
        client.handler.lock_object = partial(Mutex, self.clock)
        # By default, kazoo's counter gives up after one lost round.
        client._retry = KazooRetry(-1, delay=0, max_jitter=0, sleep_func=self.clock.sleep)
        client.start()
        network.is_silent = True
        self._networks.append(network)
        return client

    @cached_property
    def client(self):
        """The client that all callers share."""
        return self.connect()

    @cached_property
    def clients(self):
        """One client for each caller."""
        return [self.connect() for _ in range(self.callers)]

    def keep(self, recipe):
        """Let a recipe run until the stage is closed."""
        return self.exits.enter_context(recipe)

    def measure(self, operation):
        """The cost of the operation's second run.  The first run creates the parents."""
        prepared = []
        self.play([lambda: prepared.append(operation(self))])
        calls = [partial(prepared[0], caller) for caller in range(self.callers)]
        self.play(calls)
        gc.collect(0)
        return self.play(calls)

    def play(self, calls):
        """Make the calls at once.  Work that they leave to the background adds requests and writes,
        but no round trips."""
        requests, writes, trips = self._requests, self._count_writes(), 0
        threads = [self.clock.spawn(call) for call in calls]
        self.clock.sleep()
        while any(thread.is_alive() for thread in threads):
            self._play_round()
            trips += 1
            assert trips < MOST_ROUNDS, "a call does not end"
        while any(is_counted(request) for network in self._networks for request in network.held):
            self._play_round()
        return Cost(self._requests - requests, trips, self._count_writes() - writes)

    def _play_round(self):
        self.clock.steps = 0
        self.clock.sleep(ROUND_TRIP_S)
        while senders := [network for network in self._networks if network.held]:
            for network in senders:
                if is_counted(network.held[0]):
                    self._requests += 1
                network.pass_one()
        self.clock.sleep()
        # A link announces several answers only once, and plain kazoo then reads only the first.
        links = [network.link for network in self._networks]
        while unread := [link for link in links if link.pending()]:
            for link in unread:
                link.is_readable = True
            self.clock.sleep()

    def _count_writes(self):
        return sum(batch.count_entries() for batch in self._server.batches)

    def close(self):
        self.play([self.exits.close])
        for network in self._networks:
            network.close()


def is_counted(request):
    return request.type != OpCode.PING and not request.frame.endswith(HEARTBEAT.encode())
