"""A program that uses the recipes, and writes down what it believes.

    believer.py HOSTS NUMBER [SEED]

It has an idle client and a busy one, each with a chroot and all recipes.  It keeps what it gets
until that is lost, or until a line arrives on its standard input, and ends with that input.  The
line `load` instead makes the busy client write and read large znodes.
With a seed, it also has the client of `tasks.py`.

Each line of its output is a JSON list: the time before it asked the recipes, their answers, and the
time afterwards.  An answer maps a resource to a term, which differs each time that the resource is
got anew.  The file uses only names that were released, so that it also runs on an older release.
"""

import asyncio
import contextlib
import itertools
import json
import logging
import os
import sys
import threading
import time
from functools import partial
from pathlib import Path

import attrs
from kazoo.client import KazooClient
from kazoo.exceptions import ConnectionLoss, NotReadOnlyCallError, SessionExpiredError

from zkpy.recipes.config import ConfigSubscriber, Freshness
from zkpy.recipes.election import Election
from zkpy.recipes.kafka import Consumer, Controller, Subscription
from zkpy.recipes.locks import HoldState, Lock, LockError, Semaphore

TIMEOUT_S = 4.0
"""The shortest session that a server grants by default."""
LOOK_S = 0.03
GROUPS = ("idle", "busy")
LEASES = 2
LARGE, LOADED = 100_000, 50
"""The bytes of a znode of the load, and their number."""
EXPECTED = (LockError, ConnectionLoss, NotReadOnlyCallError, SessionExpiredError)
RETRY = {"max_tries": -1, "delay": 0.05, "backoff": 1}


@attrs.frozen
class Settings:
    number: int = 0


def connect(hosts):
    client = KazooClient(hosts, timeout=TIMEOUT_S, read_only=True, connection_retry=RETRY)
    client.start(60)
    return client


def tell(before, beliefs):
    os.write(1, f"{json.dumps([before, beliefs, time.monotonic()])}\n".encode())


def repeat(step, *arguments):
    """Run the step again and again in a thread.  Any error but the expected ones ends the
    program."""

    def run():
        while True:
            try:
                step(*arguments)
            except EXPECTED:
                time.sleep(LOOK_S)

    threading.Thread(target=run, daemon=True).start()


class Group:
    """One client with its recipes."""

    def __init__(self, client, number):
        self.client, self._number = client, number
        self.orders = 0
        """How often it was told to give way."""
        self._terms = {}
        """Resource -> its term, and the function that says whether the recipe still claims it."""
        self._count = itertools.count(1)
        self._config = ConfigSubscriber(client, "/config", Settings)
        self._controller = Controller(client, number)
        self._epochs = {}
        self._consumer = Consumer(
            client,
            "g",
            Subscription({"t": 1}),
            on_assigned=self._on_assigned,
            on_revoked=self._on_gone,
            on_lost=self._on_gone,
        )
        for each in (self._config, self._controller, self._consumer):
            each.start()
        repeat(self._hold, "lock", Lock(client, "/lock"))
        repeat(self._hold, "semaphore", Semaphore(client, "/semaphore", leases=LEASES))
        election = Election(client, "/election")
        repeat(
            election.run, lambda term: self._keep("election", term.guard, lambda: election.leads)
        )

    def _hold(self, name, lock):
        with lock as guard:
            self._keep(name, guard, lambda: lock.held)

    def _keep(self, name, guard, is_held):
        orders = self.orders
        self._terms[name] = next(self._count), is_held
        while self.orders == orders and guard.state is not HoldState.LOST:
            time.sleep(3 * LOOK_S)
        del self._terms[name]

    def _on_assigned(self, partitions):
        for each in partitions:
            self._terms[f"partition {each.partition}"] = (
                next(self._count),
                lambda each=each: self._consumer.active and each in self._consumer.owned,
            )

    def _on_gone(self, partitions):
        for each in partitions:
            self._terms.pop(f"partition {each.partition}", None)

    def load(self):
        path = f"/large-{self._number}"
        with contextlib.suppress(*EXPECTED):
            self.client.ensure_path(path)
            for ask in (partial(self.client.set_async, value=bytes(LARGE)), self.client.get_async):
                for each in [ask(path) for _ in range(LOADED)]:
                    each.get()
        self._terms[f"loads of {self._number}"] = next(self._count), lambda: True

    def beliefs(self):
        for name, entry in list(self._terms.items()):
            if entry[1]() and self._terms.get(name) is entry:
                yield name, entry[0]
        # A restore repeats epochs, so the object stands for the term.
        active = self._controller.active
        if active and self._controller.epoch is not None and self._controller.active is active:
            yield "controller", self._epochs.setdefault(id(active), (next(self._count), active))[0]
        if self._config.freshness is Freshness.CURRENT:
            yield "config", self._config.value.number


def keep_busy(client):
    """kazoo sends no ping, and so misses no answer to one, while requests leave this often."""
    client.exists_async("/")
    time.sleep(TIMEOUT_S / 20)


def look(groups):
    before = time.monotonic()
    found = {f"{name}/{what}": term for name in groups for what, term in groups[name].beliefs()}
    tell(before, found)
    time.sleep(LOOK_S)


def fail(failure):
    threading.__excepthook__(failure)
    os._exit(1)


def main(hosts, number, seed=None):
    logging.basicConfig(format="%(asctime)s %(name)s %(message)s")
    threading.excepthook = fail
    groups = {name: Group(connect(f"{hosts}/{name}"), int(number)) for name in GROUPS}
    repeat(keep_busy, groups["busy"].client)
    if seed is not None:
        sys.path.append(str(Path(__file__).parents[3]))
        from tests.recipes.beliefs.tasks import Tasks

        groups["tasks"] = Tasks(connect(f"{hosts}/tasks"), f"{seed} {number}")
        repeat(lambda: asyncio.run(groups["tasks"].run()))
    repeat(look, groups)
    for line in sys.stdin:
        if line == "load\n":
            threading.Thread(target=groups["busy"].load, daemon=True).start()
            continue
        for name in GROUPS:
            groups[name].orders += 1
    os._exit(0)


if __name__ == "__main__":
    main(*sys.argv[1:])
