"""The table of all public classes, for `test_life_cycle.py`.

A row of `RECIPES` gets a client that may not be started, and a callback.  It makes its objects, and
returns their `Life`.
"""

import asyncio
import contextlib
import time
from collections.abc import Callable
from functools import partial

import attrs
import httpx

from tests.recipes.config.settings import Settings
from tests.waiting import LIMIT_S
from zkpy import embedded
from zkpy.recipes import (
    aio,
    barriers,
    calls,
    config,
    counter,
    election,
    kafka,
    locks,
    membership,
    queue,
    registry,
    tasks,
)
from zkpy.recipes.calls import aiohttp as with_aiohttp
from zkpy.recipes.calls import httpx as with_httpx
from zkpy.recipes.calls import requests as with_requests
from zkpy.recipes.calls import telemetry
from zkpy.recipes.shared.aio import Signal, await_in_task, in_task

RECIPES = {}


@attrs.frozen
class Life:
    made: object
    check: Callable[[int], object]
    """Uses the object once.  It gets a number that no other call gets."""
    block: Callable[[], contextlib.AbstractContextManager] | None = None
    """From the start to the stop.  By default it is the object's own `with`, if there is one."""
    tells: bool = False
    """Whether a start and a check lead to a call of the callback."""
    name: Callable[[], str] | None = None
    """What other clients know the object by, if no two processes may share it."""

    def running(self):
        if self.block is not None:
            return self.block()
        return self.made if hasattr(self.made, "__enter__") else contextlib.nullcontext()


def row(*classes):
    def add(make):
        RECIPES.update({each: partial(make, each) for each in classes})

    return add


def until(condition):
    """Other tasks run meanwhile."""
    end = time.monotonic() + LIMIT_S
    while not condition():
        assert time.monotonic() < end
        Signal().wait(0.005)


# --- objects that hold something ------------------------------------------------------------------


@row(locks.Lock, locks.ReadLock, locks.WriteLock, locks.Semaphore)
def lock(kind, client, told):
    made = kind(client, "/lock", **({"leases": 1} if kind is locks.Semaphore else {}))
    made.add_listener(told)
    return Life(made, lambda turn: made.guard().create(f"/turn-{turn}"), tells=True)


@row(election.Election)
def candidate(kind, client, told):
    @contextlib.contextmanager
    def term():
        with contextlib.ExitStack() as exits:
            yield made._stand(exits)

    def check(turn):
        until(lambda: made.leads)
        assert made.leader().identifier == "me"

    made = kind(client, "/election", "me")
    return Life(made, check, term)


@row(membership.ClusterMember)
def member(kind, client, told):
    def check(turn):
        made.update({"turn": turn})
        with membership.ClusterObserver(client, "/cluster") as observer:
            seen = lambda found: "m" in found and found["m"].member.metadata == {"turn": turn}  # noqa: E731
            observer.wait(seen, LIMIT_S)

    made = kind(client, "/cluster", "m")
    return Life(made, check, name=lambda: made.incarnation)


@row(registry.ServiceRegistration)
def registration(kind, client, told):
    def check(turn):
        made.wait(LIMIT_S)
        assert client.exists(made.path).ephemeralOwner == client.client_id[0]

    made = kind(client, "/services", registry.ServiceInstance("orders", "h", 1), health=told)
    return Life(made, check, tells=True, name=lambda: made.path)


@row(kafka.BrokerRegistration)
def broker(kind, client, told):
    def check(turn):
        assert client.exists("/brokers/ids/1").czxid == made.epoch

    made = kind(client, kafka.Broker.at(1, "h", 1), on_epoch=told)
    return Life(made, check, tells=True)


@row(kafka.Controller)
def controller(kind, client, told):
    def check(turn):
        until(lambda: made.epoch is not None)
        with kafka.BrokerRegistration(client, kafka.Broker.at(turn, "h", 1)):
            kafka.create_topic(kafka.Znodes(client), f"t{turn}", assignment={0: [turn]})
            until(lambda: client.exists(f"/brokers/topics/t{turn}/partitions/0/state"))

    made = kind(client, 1, tell=told)
    return Life(made, check, tells=True)


@row(kafka.Consumer)
def consumer(kind, client, told):
    def check(turn):
        until(lambda: made.active and kafka.TopicPartition("t", 0) in made.owned)
        made.commit(kafka.TopicPartition("t", 0), turn)

    made = kind(client, "g", kafka.Subscription({"t": 1}), on_assigned=told)
    return Life(made, check, tells=True, name=lambda: made.consumer_id)


@row(tasks.TaskWorker, tasks.TaskBoard)
def worker(kind, client, told):
    def check(turn):
        assert board.take(board.submit(turn), timeout=LIMIT_S).ok

    made, board = tasks.TaskWorker(client, "/tasks", "w", told), tasks.TaskBoard(client, "/tasks")
    return Life((made, board), check, lambda: made, tells=True)


# --- objects that follow znodes -------------------------------------------------------------------


@row(config.ConfigSubscriber, config.ConfigPublisher)
def subscriber(kind, client, told):
    def check(turn):
        revision = publisher.publish(Settings(rate=turn))
        assert made.wait(revision=revision, timeout=LIMIT_S).value.rate == turn

    publisher = config.ConfigPublisher(client, "/config", Settings, check=told)
    made = config.ConfigSubscriber(client, "/config", Settings, accept=told)
    made.add_listener(told)
    return Life((made, publisher), check, lambda: made, tells=True)


@row(election.LeaderWatch)
def watch(kind, client, told):
    def check(turn):
        with locks.Lock(client, "/election", str(turn)):
            until(lambda: made.leader and made.leader.identifier == str(turn))

    made = kind(client, "/election", told)
    return Life(made, check, tells=True)


@row(membership.ClusterObserver)
def observer(kind, client, told):
    def check(turn):
        """The member ends with its session, so only a start may forget it at once."""
        member = membership.ClusterMember(client, "/cluster", str(turn))
        member.join(LIMIT_S)
        member._loop.stop()  # or it would join again in the client's next session
        made.wait(lambda found: str(turn) in found, LIMIT_S)
        assert len(made.members) == len(client.get_children("/cluster/members"))

    made = kind(client, "/cluster")
    made.add_listener(told)
    return Life(made, check, tells=True)


def offered(client, turn):
    instance = registry.ServiceInstance("orders", "h", turn, str(turn))
    return registry.ServiceRegistration(client, "/services", instance)


@row(registry.ServiceView)
def view(kind, client, told):
    def check(turn):
        with offered(client, turn):
            made.wait(lambda found: list(found) == [str(turn)], LIMIT_S)

    made = kind(client, "/services", "orders")
    made.add_listener(told)
    return Life(made, check, tells=True)


@row(
    *(registry.ServiceConsumer, calls.Calls, telemetry.Telemetry, with_requests.ServiceAdapter),
    *(with_httpx.ServiceTransport, with_httpx.AsyncServiceTransport),
    with_aiohttp.ServiceMiddleware,
)
def caller(kind, client, told):
    def check(turn):
        with offered(client, turn):
            until(lambda: list(made.view.instances) == [str(turn)])
            made.wait(LIMIT_S)
            assert http.get("http://orders/").json() == turn

    made = registry.ServiceConsumer(client, "/services", "orders", dubbo="/dubbo")
    shared = calls.Calls(made, observers=[telemetry.Telemetry()])
    inner = httpx.MockTransport(lambda request: httpx.Response(200, json=request.url.port))
    http = httpx.Client(transport=with_httpx.ServiceTransport(shared, inner), trust_env=False)
    others = (
        with_httpx.AsyncServiceTransport(shared, inner),
        with_requests.ServiceAdapter(shared),
        with_aiohttp.ServiceMiddleware(shared),
    )
    return Life((http, *others), check, lambda: made)


@row(kafka.ClusterView, kafka.Znodes)
def producer(kind, client, told):
    def check(turn):
        with kafka.BrokerRegistration(client, kafka.Broker.at(turn, "h", 1)):
            until(lambda: turn in made.metadata.brokers)
            assert zk.read(f"/brokers/ids/{turn}")

    made, zk = kafka.ClusterView(client, ["t"]), kafka.Znodes(client)
    return Life((made, zk), check, lambda: made)


# --- objects without a start ----------------------------------------------------------------------


@row(aio.AsyncClient)
def for_tasks(kind, client, told):
    def check(turn):
        call = made.create(f"/turn-{turn}")
        assert (await_in_task if in_task() else asyncio.run)(call) == f"/turn-{turn}"

    made = kind(client)
    return Life(made, check)


@row(barriers.Barrier)
def barrier(kind, client, told):
    def check(turn):
        made.put()
        assert not made.wait(0)
        made.lift()
        assert made.wait(LIMIT_S)

    made = kind(client, "/barrier")
    return Life(made, check)


@row(barriers.DoubleBarrier)
def double_barrier(kind, client, told):
    def check(turn):
        assert made.enter(LIMIT_S) and made.leave(LIMIT_S)

    made = kind(client, "/barrier", 1)
    return Life(made, check)


@row(counter.Counter)
def count(kind, client, told):
    def check(turn):
        assert made.value() + turn == made.add(turn)

    made = kind(client, "/counter")
    return Life(made, check, partial(contextlib.closing, made))


@row(queue.Queue)
def items(kind, client, told):
    def check(turn):
        made.put(b"%d" % turn)
        with made.take(LIMIT_S, on_change=told) as item:
            assert item.value == b"%d" % turn

    made = kind(client, "/queue")
    return Life(made, check, partial(contextlib.closing, made), tells=True)


# --- all other classes ----------------------------------------------------------------------------

ERRORS = {
    config.ConflictError: (1, 2),
    config.InvalidConfigError: (["rate: not a number", "size: missing"],),
    kafka.SomebodyElse: ("/brokers/ids/1", -7),
    registry.SomebodyElseError: ("/services/orders/a", -7),
}
"""The arguments of errors that take more than a text.  Other errors, and enums, need no row."""
PARTS = {
    *(aio.Transaction, locks.Guard, locks.GuardedTransaction, election.Leadership, queue.Item),
    *(calls.Call, calls.Attempt),
}
"""A recipe that runs makes them, for one call or one hold."""
VALUES = {
    *(calls.Strategy, calls.FailBack, calls.FailCache, calls.FailFast, calls.FailOver),
    *(calls.Observer, config.Published, config.Refused, election.Leader, locks.Queued),
    *(kafka.Broker, kafka.Endpoint, kafka.LeaderAndIsr, kafka.Leadership, kafka.Metadata),
    *(kafka.Replicas, kafka.Route, kafka.StopReplica, kafka.Subscription, kafka.ThreadId),
    *(kafka.Topic, kafka.TopicPartition, membership.Event, membership.Member, membership.Presence),
    *(registry.Access, registry.Balancer, registry.Call, registry.Candidate, registry.Choice),
    *(registry.ConsistentHash, registry.Ejection, registry.Event, registry.Found),
    *(registry.LeastActive, registry.RandomChoice, registry.RoundRobin, registry.Route),
    *(registry.ServiceInstance, registry.ServiceRules, tasks.Job, tasks.Outcome),
    config.Report,
    config.Schema,
}
"""They take no client, and have no start."""
ELSEWHERE = {embedded.EmbeddedServer: "tests/embedded"}
"""It has a process of its own, and no client."""
