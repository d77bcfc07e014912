"""A small workload for each recipe, to run while servers die, and its checks.

A `Scenario` has clients and workers, which are threads that take one turn after the other until
`stop`. Turns after a fault prove that the recipe still works; `check` proves that it did no harm.
Both are the same for one server and for three, for zkpy and Apache ZooKeeper.

Holders of locks write into a log on the server, with guarded writes. The log shows the simultaneous
holders (`Entry`, `most_held`).
"""

import contextlib
import threading
import time
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path
from typing import ClassVar

import attrs
from kazoo.client import KazooClient
from kazoo.exceptions import CancelledError, ConnectionLoss, NoNodeError
from kazoo.protocol.states import KazooState

from tests.recipes.config.settings import Settings, increment
from tests.recipes.faults import until
from tests.recipes.kafka.recording import Ownership, ownership_of
from tests.recipes.locks.contest import surely
from zkpy.recipes.barriers import Barrier, DoubleBarrier
from zkpy.recipes.config import ConfigPublisher, ConfigSubscriber, Freshness
from zkpy.recipes.config.errors import OutcomeUnknownError
from zkpy.recipes.counter import Counter, UnknownOutcomeError
from zkpy.recipes.election import Election, LeaderWatch
from zkpy.recipes.kafka import (
    Broker,
    BrokerRegistration,
    Consumer,
    Controller,
    NotController,
    NotOwner,
    Subscription,
    Znodes,
    create_topic,
    list_brokers,
    paths,
    prepare,
)
from zkpy.recipes.kafka.controller.active import ControllerMoved
from zkpy.recipes.kafka.controller.writer import Sent
from zkpy.recipes.kafka.formats import encode_broker
from zkpy.recipes.locks import HoldState, Lock, ReadLock, Semaphore, WriteLock
from zkpy.recipes.locks.guard import LockLostError, LockSuspendedError
from zkpy.recipes.membership import ClusterMember, ClusterObserver, Kind
from zkpy.recipes.membership.view import Status
from zkpy.recipes.queue import Queue
from zkpy.recipes.registry import (
    RULES,
    RoundRobin,
    ServiceConsumer,
    ServiceInstance,
    ServiceRegistration,
    ServiceRules,
)
from zkpy.recipes.registry import Kind as Happens
from zkpy.recipes.tasks import TaskBoard, TaskWorker
from zkpy.testing.proxy import LIMIT_S

LOG = "/log"
LONG_S = 600.0


@attrs.frozen
class Arena:
    """The place of a scenario."""

    client: Callable[[], KazooClient]
    """A new client, started, with this scenario's own root."""
    root: str
    data: Sequence[Path]
    """The data directories of servers whose logs can be read."""
    has_outages: bool
    """Whether there are times without any server."""


class Scenario:
    """A workload.  Call `start`, `await_turns` after each fault, `stop`, `check`."""

    workers: ClassVar[int] = 3
    helpers: ClassVar[int] = 0
    """The number of clients besides those of the workers."""

    def __init__(self, arena):
        self.arena = arena
        self.witness = arena.client()
        self.clients = [arena.client() for _ in range(self.workers + self.helpers)]
        self.turns = [0] * self.workers
        self.failures = []
        self.losses = 0
        """The number of expired sessions."""
        self._stopping = threading.Event()
        self._mutex = threading.RLock()
        for client in self.clients:
            client.add_listener(self._on_state)
        self.set_up()
        self._threads = [
            threading.Thread(target=self._work, args=(number,), daemon=True)
            for number in range(self.workers)
        ]

    def _on_state(self, state):
        self.losses += state == KazooState.LOST

    # --- what differs -----------------------------------------------------------------------

    def set_up(self): ...

    def turn(self, number):
        """The turns of one worker."""
        raise NotImplementedError

    def wind_up(self):
        """Help the workers to end their last turns, and stop the rest of the scenario."""

    def check(self):
        raise NotImplementedError

    # --- life ---------------------------------------------------------------------------------

    def start(self):
        for thread in self._threads:
            thread.start()

    def ends(self, number):
        return self._stopping.is_set()

    def _work(self, number):
        try:
            while not self.ends(number):
                self.turn(number)
                self.turns[number] += 1
        except BaseException as failure:
            self.failures.append(failure)

    def mark(self):
        """Report progress."""
        self.before = list(self.turns)

    def await_turns(self, after, more=2):
        """Wait until every worker has made some more turns; returns at once after a failure."""

        def all_took():
            took = zip(self.before, self.turns, strict=True)
            return bool(self.failures) or all(now >= then + more for then, now in took)

        try:
            until(all_took)
        except AssertionError:
            text = f"after {after}, turns of workers: {self.before} -> {self.turns}"
            self.failures.append(AssertionError(text))

    def ask_to_stop(self):
        """Begin no further turn; `stop` waits for those in progress."""
        self._stopping.set()

    def stop(self):
        try:
            self.ask_to_stop()
            self.wind_up()
            for thread in self._threads:
                thread.join(LIMIT_S)
                assert not thread.is_alive(), "a turn does not end"
        except Exception as failure:
            self.failures.append(failure)

    # --- observations -------------------------------------------------------------------------

    def children(self, path):
        surely(self.witness.sync, path)
        try:
            found = surely(self.witness.get_children, path)
        except NoNodeError:
            return []
        return found

    def await_none(self, *parents):
        """No znode is left there, although all sessions are alive."""
        for path in parents:
            until(lambda: not self.children(path))  # noqa: B023


# --- locks, semaphore, election ----------------------------------------------------------------


@attrs.frozen(order=True)
class Entry:
    """One guarded write of a holder with that token, which holds `share` parts of the lock."""

    number: int
    token: int
    share: int


def entry_of(name):
    share, token, number = name.split("-")
    return Entry(int(number), int(token), int(share))


def most_held(entries):
    """The largest sum of shares held at the same time. A holder holds from its first entry to its
    last."""
    ordered = sorted(entries)
    last = {each.token: each.number for each in ordered}
    held = {}
    most = 0
    for each in ordered:
        held = {token: share for token, share in held.items() if last[token] >= each.number}
        held[each.token] = each.share
        most = max(most, sum(held.values()))
    return most


class Holding(Scenario):
    """Each worker acquires the lock, writes twice, and releases it."""

    capacity = 1
    directories: ClassVar[Sequence[str]] = ("/it",)

    def set_up(self):
        self.witness.create(LOG)
        self.held = []
        """Tokens of all holders that completed their writes."""
        self.locks = [self.make(number, client) for number, client in enumerate(self.clients)]

    def make(self, number, client):
        return Lock(client, "/it", str(number))

    def share(self, number):
        return 1

    def turn(self, number):
        lock = self.locks[number]
        lock.acquire()
        try:
            with contextlib.suppress(LockLostError):
                self.write_twice(lock.guard(), self.share(number))
        finally:
            lock.release()

    def write_twice(self, guard, share=1):
        for _ in range(2):
            write(guard, f"{LOG}/{share}-{guard.token}-")
        self.held.append(guard.token)

    def check(self):
        entries = [entry_of(each) for each in self.children(LOG)]
        assert most_held(entries) <= self.capacity
        tokens = [each.token for each in sorted(entries)]
        assert self.capacity > 1 or tokens == sorted(tokens)
        assert all(tokens.count(each) >= 2 for each in self.held), "a write was lost"
        assert len(self.held) == len(set(self.held))
        self.await_none(*self.directories)


def write(guard, log):
    """Repeat, as long as it may be held."""
    while True:
        try:
            guard.create(log, sequence=True)
        except (ConnectionLoss, LockSuspendedError):
            until(lambda: guard.state is not HoldState.SUSPENDED)
        else:
            return


class ReadWrite(Holding):
    """Two readers and two writers."""

    workers = 4
    capacity = 2

    def make(self, number, client):
        kind = WriteLock if self.share(number) > 1 else ReadLock
        return kind(client, "/it", str(number))

    def share(self, number):
        return 2 if number < 2 else 1


class Leases(Holding):
    """Two leases, four contenders."""

    workers = 4
    capacity = 2
    directories = ("/it/leases", "/it/locks")

    def make(self, number, client):
        return Semaphore(client, "/it", str(number), leases=2)


class Elections(Holding):
    """One leader after the other, and an observer."""

    helpers = 1

    def set_up(self):
        super().set_up()
        self.elections = [
            Election(client, "/it", str(number))
            for number, client in enumerate(self.clients[: self.workers])
        ]
        self.leaders = []
        self.ledger = {}
        """The leader of each epoch."""
        self.watch = LeaderWatch(self.clients[-1], "/it", self._on_leader)

    def _on_leader(self, leader):
        if leader is not None:
            self.leaders.append(leader)

    def turn(self, number):
        def lead(leadership):
            assert self.ledger.setdefault(leadership.epoch, number) == number
            self.write_twice(leadership.guard)

        with contextlib.suppress(LockLostError):
            self.elections[number].run(lead)

    def check(self):
        super().check()
        until(lambda: self.watch.certain and self.watch.leader is None)
        epochs = [each.epoch for each in self.leaders]
        assert epochs == sorted(set(epochs))
        assert len(epochs) > 1
        # A candidate that lost its znode before its term is not recorded.
        named = {each.epoch: int(each.identifier) for each in self.leaders}
        assert all(named[each] == self.ledger[each] for each in named if each in self.ledger)


# --- barriers, counter ---------------------------------------------------------------------------


class Gates(Scenario):
    """A keeper lifts one gate after the other, after it has closed the next."""

    def set_up(self):
        self.lifted = 0
        self.asked = [0] * self.workers
        Barrier(self.witness, "/gate-0").put()
        for client in self.clients:
            client.sync("/")

    def turn(self, number):
        at = self.turns[number]
        if number:
            self._pass(number, at)
        else:
            until(lambda: self.ends(0) or min(self.asked[1:]) >= at)
            Barrier(self.clients[0], f"/gate-{at + 1}").put()
            self._lift(self.clients[0], at)

    def _lift(self, client, at):
        self.lifted = at + 1
        Barrier(client, f"/gate-{at}").lift()

    def _pass(self, number, at):
        self.asked[number] = at
        assert Barrier(self.clients[number], f"/gate-{at}").wait(LIMIT_S)
        assert self.lifted > at, "a worker passed a closed barrier"

    def wind_up(self):
        self._threads[0].join(LIMIT_S)
        self._lift(self.witness, self.turns[0])

    def check(self):
        assert [name for name in self.children("/") if name.startswith("gate-")] == []


class Rounds(Scenario):
    """All enter and all leave, again and again."""

    def set_up(self):
        self.begun, self.leaving = [0] * self.workers, [0] * self.workers
        self.last = 0
        """The round, once it is known."""
        self.barriers = [DoubleBarrier(each, "/it", self.workers) for each in self.clients]

    def ends(self, number):
        """Only after a round in which all take part."""
        with self._mutex:
            if self.last and self.begun[number] >= self.last:
                return True
            self.begun[number] += 1
            return False

    def turn(self, number):
        at = self.begun[number]
        assert self.barriers[number].enter(LIMIT_S)
        assert min(self.begun) >= at, "a worker entered before all had come"
        self.leaving[number] = at
        assert self.barriers[number].leave(LIMIT_S)
        assert min(self.leaving) >= at, "a worker left before all had left"

    def wind_up(self):
        with self._mutex:
            self.last = max(self.begun)

    def check(self):
        assert len(set(self.turns)) == 1
        self.await_none("/it")


class Counting(Scenario):
    def set_up(self):
        self.counters = [Counter(client, "/it") for client in self.clients]
        self.values = []
        self.unknown = 0

    def turn(self, number):
        try:
            self.values.append(self.counters[number].add(1))
        except UnknownOutcomeError:
            with self._mutex:
                self.unknown += 1

    def check(self):
        surely(self.witness.sync, "/it")
        value = Counter(self.witness, "/it").value()
        assert len(self.values) == len(set(self.values))
        assert len(self.values) <= value <= len(self.values) + self.unknown
        assert len(self.children("/it")) <= self.workers + self.losses


# --- Kafka ----------------------------------------------------------------------------------------


class Brokers(Scenario):
    """Two members come and go, the third one stays."""

    def set_up(self):
        self.epochs = [0] * self.workers
        self.stays = self._registration(2)
        self.stays.start()

    def _registration(self, number):
        return BrokerRegistration(self.clients[number], Broker.at(number, f"h{number}", 9092))

    def turn(self, number):
        if number == 2:
            self._look()
            return
        registration = self._registration(number)
        registration.start()
        assert registration.wait(LIMIT_S, after=self.epochs[number])
        self.epochs[number] = registration.epoch or 0
        # By default it gives up during a long restart, and the last registration would remain.
        registration.stop(LIMIT_S)

    def _look(self):
        """Check that the third broker keeps its registration and its epoch."""
        found = Znodes(self.clients[2]).read(self.stays.path)
        epoch = self.stays.epoch
        if epoch is None and self.arena.has_outages:
            # An outage that outlasts the trust hides the epoch until the session is confirmed.
            assert self.stays.losses > 0
            epoch = until(lambda: self.stays.epoch)
        assert epoch == found.czxid
        assert self.epochs[2] in (0, found.czxid)
        self.epochs[2] = found.czxid

    def wind_up(self):
        self._threads[2].join(LIMIT_S)
        self.stays.stop()

    def check(self):
        surely(self.witness.sync, "/")
        assert list_brokers(Znodes(self.witness)) == {}


class Controllers(Scenario):
    """One worker makes the controller resign, one writes as the controller, and one as a deposed
    controller."""

    def set_up(self):
        prepare(Znodes(self.witness))
        self.witness.create(LOG)
        self.deposed = []
        self.written = 0
        self.controllers = [
            Controller(client, number) for number, client in enumerate(self.clients)
        ]
        for each in self.controllers:
            each.start()

    def turn(self, number):
        (self._resign, self._write, self._write_late)[number]()

    def _active(self):
        for each in self.controllers:
            active = each.active
            if active is not None:
                return each, active
        return None

    def _await_active(self, after=0):
        def is_later():
            found = self._active()
            return found is not None and found[1].term.epoch > after

        while True:
            until(is_later)
            found = self._active()
            if found is not None and found[1].term.epoch > after:
                return found

    def _resign(self):
        controller, active = self._await_active()
        with contextlib.suppress(NotController):
            controller.resign().result(LIMIT_S)
        self._await_active(after=active.term.epoch)
        self.deposed.append(active)

    def _write(self):
        with contextlib.suppress(ControllerMoved):
            write_fenced(self._await_active()[1])
            self.written += 1

    def _write_late(self):
        until(lambda: self.deposed or self.ends(2))
        for active in self.deposed[-1:]:
            try:
                write_fenced(active)
            except ControllerMoved:
                continue
            raise AssertionError(f"epoch {active.term.epoch} wrote after its end")

    def wind_up(self):
        for thread in self._threads:
            thread.join(LIMIT_S)
        for each in self.controllers:
            each.stop()

    def check(self):
        names = sorted(self.children(LOG), key=lambda name: int(name[-10:]))
        epochs = [int(name[:-11]) for name in names]
        assert epochs == sorted(epochs)
        assert len(epochs) >= self.written > 0
        terms = [each.term.epoch for each in self.deposed]
        assert terms == sorted(set(terms))
        until(lambda: surely(self.witness.exists, paths.CONTROLLER) is None)


def write_fenced(active):
    """Repeat while it is unknown whether it was written. Raises ControllerMoved."""
    written = False
    while not written:
        until(lambda: active.zk.client.connected)
        transaction = active._writer._fenced()
        transaction.create(f"{LOG}/{active.term.epoch}-", b"", sequence=True)
        written = active._writer._outcome(Sent(transaction.commit_async(), [LOG])) is None


class Consumers(Scenario):
    """Six partitions. Two members stay and commit, a third one comes and goes."""

    partitions: ClassVar[int] = 6

    def set_up(self):
        zk = Znodes(self.witness)
        self.witness.create(paths.broker(1), encode_broker(Broker.at(1, "h", 1)), makepath=True)
        create_topic(zk, "t", assignment={number: [1] for number in range(self.partitions)})
        zk.ensure(paths.owners("g", "t"))
        self.record = Ownership()
        """As reported to the members."""
        self.stay = [self._member(client, f"g_{n}") for n, client in enumerate(self.clients[:2])]
        for each in self.stay:
            each.start()

    def _member(self, client, name):
        return Consumer(
            client,
            "g",
            Subscription({"t": 1}),
            consumer_id=name,
            on_assigned=partial(self._note, name),
            on_revoked=partial(self._note, ""),
            on_lost=partial(self._note, ""),
        )

    def _note(self, owner, partitions):
        """No owner if `owner` is empty."""
        with self._mutex:
            for each in partitions:
                try:
                    if owner:
                        self.record.claimed(each, owner, 0)
                    else:
                        self.record.released(each, 0)
                except AssertionError as failure:
                    self.failures.append(failure)

    def turn(self, number):
        if number < 2:
            self._commit(self.stay[number])
            return
        member = self._member(self.clients[2], f"g_x{self.turns[2]}")
        member.start()
        until(lambda: len(member.owned) == 2)
        self._note("", list(member.owned))
        member.stop(LIMIT_S)

    def _commit(self, member):
        until(lambda: member.owned)
        for each in member.owned:
            with contextlib.suppress(NotOwner):
                member.commit(each, time.monotonic_ns())

    def wind_up(self):
        for thread in self._threads:
            thread.join(LIMIT_S)
        until(lambda: sum(len(each.owned) for each in self.stay) == self.partitions)
        for each in self.stay:
            self._note("", list(each.owned))
            each.stop()

    def check(self):
        assert self.children(paths.owners("g", "t")) == self.children(paths.group_ids("g")) == []
        assert [each.failure for each in self.stay] == [None, None]
        for each in self.arena.data:
            assert ownership_of(each, self.arena.root, "g").claims > 0


# --- configuration, membership, tasks ------------------------------------------------------------


class Configurations(Scenario):
    """Two publishers make changes, one after the other or at once; one subscriber reads."""

    def set_up(self):
        self.publishers = [
            ConfigPublisher(client, "/it", Settings, keep=100) for client in self.clients[:2]
        ]
        self.revisions = [self.publishers[0].publish(Settings.pair(1))]
        self.unknown = 0
        self.views = []
        self.subscriber = ConfigSubscriber(self.clients[2], "/it", Settings)
        self.subscriber.add_listener(self.views.append)
        self.subscriber.start()

    def turn(self, number):
        if number == 2:
            seen = self.subscriber.revision
            until(lambda: self.ends(2) or self.subscriber.revision > seen)
            return
        try:
            self.revisions.append(self.publishers[number].change(increment))
        except OutcomeUnknownError:
            with self._mutex:
                self.unknown += 1

    def check(self):
        now = ConfigPublisher(self.witness, "/it", Settings).current()
        self.subscriber.wait(revision=now.revision, freshness=Freshness.CURRENT, timeout=LIMIT_S)
        self.subscriber.stop()
        assert len(self.revisions) == len(set(self.revisions))
        assert len(self.revisions) <= now.revision <= len(self.revisions) + self.unknown
        seen = [each.revision for each in self.views]
        assert seen == sorted(set(seen))
        assert all(each.value == Settings.pair(each.revision) for each in [*self.views, now])
        assert self.children("/it") == ["history"]


class Members(Scenario):
    """Two members come and go, the third one stays, and an observer sees them all."""

    def set_up(self):
        self.events = []
        self.observer = ClusterObserver(self.witness, "/it", grace=LONG_S)
        self.observer.add_listener(self.events.append)
        self.observer.start()
        self.stays = ClusterMember(self.clients[2], "/it", "2")
        self.stays.join(LIMIT_S)

    def _sees(self, member, metadata=None):
        found = self.observer.members.get(member.name)
        if found is None or found.status is not Status.ALIVE:
            return False
        seen = found.member
        return seen.incarnation == member.incarnation and seen.metadata == (metadata or {})

    def _update(self, turn):
        self.stays.update({"turn": turn})
        self.stays.wait(LIMIT_S)
        until(lambda: self._sees(self.stays, {"turn": turn}))

    def turn(self, number):
        if number == 2:
            self._update(self.turns[2])
            return
        member = ClusterMember(self.clients[number], "/it", str(number))
        member.join(LIMIT_S)
        until(lambda: self._sees(member))
        member.leave(LIMIT_S)
        until(lambda: member.name not in self.observer.members)

    def wind_up(self):
        self._threads[2].join(LIMIT_S)
        self.stays.leave(LIMIT_S)

    def check(self):
        until(lambda: not self.observer.members)
        self.observer.stop()
        for number in range(self.workers):
            kinds = [e.kind for e in self.events if e.member and e.member.name == str(number)]
            expected = [Kind.JOINED, Kind.LEFT] * self.turns[number]
            if number == 2:
                expected = [Kind.JOINED, *[Kind.CHANGED] * self.turns[2], Kind.LEFT]
            assert kinds == expected, number
        self.await_none("/it/members")


class Services(Scenario):
    """Two instances come and go, the third one stays and gets calls, while the rules change."""

    def set_up(self):
        self.events = []
        self.consumer = ServiceConsumer(
            self.witness, "/it", "orders", balancer=RoundRobin(), share=1.0
        )
        self.consumer.view.add_listener(self.events.append)
        self.consumer.start()
        self.publisher = ConfigPublisher(self.clients[2], f"{RULES}/orders", ServiceRules)
        self.stays = self._registration(2)
        self.stays.register(LIMIT_S)

    def _registration(self, number):
        instance = ServiceInstance("orders", "h", number, str(number))
        return ServiceRegistration(self.clients[number], "/it", instance)

    def _sees(self, registration):
        seen = self.consumer.view.instances.get(registration.instance.id)
        return seen == registration.instance

    def _govern(self, turn):
        self.stays.update(self.stays.instance.with_metadata(turn=turn))
        self.stays.wait(LIMIT_S)
        until(lambda: self._sees(self.stays))
        with contextlib.suppress(OutcomeUnknownError):
            self.publisher.publish(ServiceRules(disabled=["0", "1"], weights={"2": turn + 1}))
        until(lambda: self.consumer.rules.weights == {"2": turn + 1})
        assert self.consumer.call(lambda instance: instance.id) == "2"

    def turn(self, number):
        if number == 2:
            self._govern(self.turns[2])
            return
        registration = self._registration(number)
        registration.register(LIMIT_S)
        until(lambda: self._sees(registration))
        assert registration.deregister(LIMIT_S)
        until(lambda: str(number) not in self.consumer.view.instances)

    def wind_up(self):
        self._threads[2].join(LIMIT_S)
        assert self.stays.deregister(LIMIT_S)

    def check(self):
        until(lambda: not self.consumer.view.instances)
        self.consumer.stop()
        for number in range(self.workers):
            its = [e.kind for e in self.events if e.instance and e.instance.id == str(number)]
            expected = [Happens.ADDED, Happens.REMOVED] * self.turns[number]
            if number == 2:
                changed = [Happens.CHANGED] * self.turns[2]
                expected = [Happens.ADDED, *changed, Happens.REMOVED]
            assert its == expected, number
        self.await_none("/it/orders")


class Tasks(Scenario):
    """Two boards submit tasks to two workers."""

    workers = 2
    helpers = 2

    def set_up(self):
        self.boards = [TaskBoard(client, "/it") for client in self.clients[:2]]
        self.doers = [
            TaskWorker(client, "/it", str(n), double, attempts=1000)
            for n, client in enumerate(self.clients[2:])
        ]
        for each in self.doers:
            each.start()

    def turn(self, number):
        board, payload = self.boards[number], self.turns[number]
        outcome = board.take(board.submit(payload, timeout=LIMIT_S), timeout=LIMIT_S)
        assert outcome.ok
        assert outcome.result == 2 * payload

    def wind_up(self):
        for thread in self._threads:
            thread.join(LIMIT_S)
        for each in self.doers:
            each.stop()

    def check(self):
        self.await_none("/it/tasks", "/it/claims", "/it/results")


class Queueing(Scenario):
    """One client puts, two take. Each item leaves one entry in the log, in the multi that finishes
    it."""

    def set_up(self):
        self.witness.create(LOG)
        self.queues = [Queue(client, "/it") for client in self.clients]
        self.put = 0
        self._all_done = threading.Event()

    def ends(self, number):
        """For the takers: true when no item is left."""
        return self._all_done.is_set() if number else super().ends(number)

    def turn(self, number):
        if number:
            self._take(self.queues[number])
        else:
            # Never far ahead of the takers, so that all is done soon after the end.
            until(lambda: self.queues[0].size() < 10)
            self.queues[0].put_all([b"%d" % each for each in range(self.put, self.put + 4)])
            self.put += 4

    def _take(self, queue):
        try:
            item = queue.take(LIMIT_S)
        except CancelledError:
            return
        item.done(lambda writes: writes.create(f"{LOG}/{item.value.decode()}-", sequence=True))

    def wind_up(self):
        self._threads[0].join(LIMIT_S)
        until(lambda: self.failures or not self.children("/it/entries"))
        self._all_done.set()

        def have_ended():
            for each in self.queues:
                each.cancel()
            return not any(thread.is_alive() for thread in self._threads)

        until(have_ended)

    def check(self):
        done = sorted(int(name.split("-")[0]) for name in self.children(LOG))
        assert done == list(range(self.put))
        for each in self.queues:
            each.close()
        self.await_none("/it/entries", "/it/taken", "/it/takers", "/it/notes")


def double(job):
    return job.payload * 2


SCENARIOS = {
    "lock": Holding,
    "read and write locks": ReadWrite,
    "semaphore": Leases,
    "election": Elections,
    "barrier": Gates,
    "double barrier": Rounds,
    "counter": Counting,
    "broker registration": Brokers,
    "controller": Controllers,
    "consumer group": Consumers,
    "configuration": Configurations,
    "membership": Members,
    "services": Services,
    "tasks": Tasks,
    "queue": Queueing,
}
