"""Every public call with a timeout keeps it on a silent network, and a timeout of 0 only tries."""

import asyncio
import contextlib
import inspect
from functools import partial

import pytest
from kazoo.client import KazooClient

from tests.recipes.writes.rows import Settings
from tests.recipes.writes.scene import public_calls
from tests.waiting import LIMIT_S, until
from zkpy.recipes import config, kafka, locks, membership, registry
from zkpy.recipes.aio import AsyncClient
from zkpy.recipes.barriers import Barrier, DoubleBarrier
from zkpy.recipes.counter import Counter
from zkpy.recipes.election import Election
from zkpy.recipes.queue import Queue, TimeUp
from zkpy.recipes.tasks import TaskBoard, TaskWorker

INSTANCE = registry.ServiceInstance("s", "h", 1, "i")
LOCKS = {locks.Lock: {}, locks.ReadLock: {}, locks.WriteLock: {}, locks.Semaphore: {"leases": 1}}
OWN_TESTS = {"AsyncClient.start", "AsyncClient.stop", "Leadership.wait"}


def waits(client, other, start, *, is_free):
    """Calls that wait for other clients, unless `is_free`.  `start` begins an object's block."""
    if is_free:
        Queue(other, "/queue").put(b"")
        start(TaskWorker(other, "/board", "w", lambda job: 1))
        config.ConfigPublisher(other, "/settings", Settings).publish(Settings())
        start(membership.ClusterMember(other, "/cluster", "m"))
        start(registry.ServiceRegistration(other, "/services", INSTANCE))
        start(kafka.BrokerRegistration(other, kafka.Broker.at(1, "h", 1)))
        start(kafka.Controller(other, 1))
    else:
        Barrier(other, "/gate").put()
        other.create("/sum/turn-x-0000000000", makepath=True)
        other.create("/inside/ready", makepath=True)
        other.create("/inside/other")
        other.create("/taken/s/i", b"{}", ephemeral=True, makepath=True)
        other.create("/brokers/ids/4", b"{}", ephemeral=True, makepath=True)
    kafka.create_topic(kafka.Znodes(other), "t", assignment={0: [1]})
    task = TaskBoard(other, "/board").submit(1)
    if is_free:
        until(lambda: other.exists(f"/board/results/{task}"))
        until(lambda: other.exists("/brokers/topics/t/partitions/0/state"))
    for kind, options in LOCKS.items():
        for method in ("acquire", "__call__"):
            path = f"/{kind.__name__}-{method}"
            if not is_free:
                assert (kind if options else locks.WriteLock)(other, path, **options).acquire()
            lock = kind(client, path, **options)
            call = partial(lock.acquire, True) if method == "acquire" else partial(hold, lock)
            yield f"{kind.__name__}.{method}", call
    yield "Barrier.wait", Barrier(client, "/gate").wait
    yield "DoubleBarrier.enter", DoubleBarrier(client, "/pair", 1 if is_free else 2).enter
    yield "DoubleBarrier.leave", DoubleBarrier(client, "/inside", 2).leave
    yield "Counter.add", by_name(Counter(client, "/sum").add, 1)
    yield "Queue.take", Queue(client, "/queue").take
    yield "TaskBoard.take", by_name(TaskBoard(client, "/board").take, task)
    subscriber = start(config.ConfigSubscriber(client, "/settings", Settings))
    yield "ConfigSubscriber.wait", by_name(subscriber.wait)
    observer = start(membership.ClusterObserver(client, "/cluster"))
    yield "ClusterObserver.wait", partial(observer.wait, bool)
    view = start(registry.ServiceView(client, "/services", "s"))
    yield "ServiceView.wait", partial(view.wait, bool)
    yield "ServiceConsumer.wait", start(registry.ServiceConsumer(client, "/services", "s")).wait
    cluster = start(kafka.ClusterView(client, ["t"]))
    yield "ClusterView.wait_until_led", partial(cluster.wait_until_led, "t", 1)
    yield "ClusterView.wait_until", partial(cluster.wait_until, lambda: cluster.metadata.brokers)
    registration = registry.ServiceRegistration(client, "/taken", INSTANCE)
    start(ending(registration.deregister))
    yield "ServiceRegistration.register", partial(registration.register, patient=True)
    broker = kafka.BrokerRegistration(client, kafka.Broker.at(4, "h", 1))
    start(ending(broker.stop))
    yield "BrokerRegistration.start", partial(broker.start, patient=True)


def requests(client, start):
    """Calls that wait only for the server."""
    yield "Queue.put", by_name(Queue(client, "/put").put, b"")
    yield "Queue.put_all", by_name(Queue(client, "/put").put_all, [b""])
    yield "TaskBoard.submit", by_name(TaskBoard(client, "/submitted").submit, 1)
    yield "find", by_name(registry.find, client, "/services", "s")
    yield "list_services", by_name(registry.list_services, client, "/services")
    yield "dubbo_instance", by_name(registry.dubbo_instance, client, INSTANCE, {"Greeting": {}})
    publisher = partial(config.ConfigPublisher, client, "/published", Settings)
    yield "ConfigPublisher.__init__", lambda limit: publisher(timeout=limit).publish(Settings())
    subscriber = start(config.ConfigSubscriber(client, "/none", Settings))
    yield "ConfigSubscriber.wait_read", subscriber.wait_read
    late = membership.ClusterMember(client, "/members", "late")
    start(ending(late.leave))
    yield "ClusterMember.join", late.join
    member = start(membership.ClusterMember(client, "/members", "m"))
    yield "ClusterMember.wait", lambda limit: member.update({"a": "b"}) or member.wait(limit)
    own = start(registry.ServiceRegistration(client, "/own", INSTANCE))
    yield "ServiceRegistration.wait", lambda limit: own.put_in_service(False) or own.wait(limit)
    broker = start(kafka.BrokerRegistration(client, kafka.Broker.at(2, "h", 1)))
    yield "BrokerRegistration.wait", broker.wait
    consumer = start(kafka.Consumer(client, "g", kafka.Subscription({"t": 1})))
    for each in (broker, consumer, start(kafka.Controller(client, 2))):
        yield f"{type(each).__name__}.wait_until", partial(each.wait_until, lambda: True)


def endings(client, start):
    """Calls that end an object, and leave to the background what they cannot finish."""
    yield "ClusterMember.leave", start(membership.ClusterMember(client, "/ends", "m")).leave
    registration = start(registry.ServiceRegistration(client, "/ended", INSTANCE))
    yield "ServiceRegistration.deregister", registration.deregister
    for each in (
        TaskWorker(client, "/idle", "w", print),
        kafka.BrokerRegistration(client, kafka.Broker.at(3, "h", 1)),
        kafka.Consumer(client, "ends", kafka.Subscription({"t": 1})),
        kafka.Controller(client, 3),
        kafka.ClusterView(client, ["t"]),
    ):
        yield f"{type(each).__name__}.stop", start(each).stop


def by_name(call, *arguments):
    return lambda limit: call(*arguments, timeout=limit)


def hold(lock, limit):
    lock(timeout=limit).__enter__()


@contextlib.contextmanager
def ending(end):
    yield
    end(0)


def succeeds(call, limit):
    try:
        return call(limit) is not False
    except TimeUp:
        return False


@pytest.fixture
def other(connect, server, root):
    connect().create(root)
    return connect(server.hosts + root)


@pytest.fixture
def mine(connect, proxy, root, other):
    return connect(proxy.hosts + root)


@pytest.fixture
def start(mine, proxy):
    with contextlib.ExitStack() as stack:
        yield stack.enter_context
        proxy.flow()


@pytest.mark.parametrize("limit", [0, 0.1])
def test_every_timeout_holds_on_a_silent_network(limit, mine, other, start, proxy, spawn):
    calls = dict(waits(mine, other, start, is_free=False))
    calls |= dict(requests(mine, start)) | dict(endings(mine, start))
    assert {*calls, *OWN_TESTS} == {
        name
        for name, function in public_calls().items()
        if {"timeout", "timeout_s"} & set(inspect.signature(function).parameters)
    }
    proxy.stall()
    running = {name: spawn(succeeds, call, limit) for name, call in calls.items()}
    # The client notices the silence only after many seconds.
    until(lambda: all(each.done() for each in running.values()) or not mine.connected)
    assert mine.connected, [name for name, each in running.items() if not each.done()]
    for each in running.values():
        each.result()


@pytest.mark.parametrize("is_free", [True, False], ids=["free", "blocked"])
def test_try_waits_for_the_server_and_not_for_others(
    is_free, mine, other, start, spawn, monkeypatch
):
    monkeypatch.setattr("zkpy.recipes.shared.wait.ANSWER_S", 10 * LIMIT_S)
    for name, call in waits(mine, other, start, is_free=is_free):
        assert spawn(succeeds, call, 0).result(LIMIT_S) == is_free, name
    for name, call in requests(mine, start):
        assert spawn(succeeds, call, 0).result(LIMIT_S), name


def test_end_with_a_timeout_of_0_waits_for_nothing(mine, start, proxy, spawn, monkeypatch):
    monkeypatch.setattr("zkpy.recipes.shared.wait.ANSWER_S", 10 * LIMIT_S)
    calls = dict(endings(mine, start))
    proxy.stall()
    for name, call in calls.items():
        spawn(call, 0).result(LIMIT_S)
        assert mine.connected, name


@pytest.mark.parametrize("limit", [0, 0.1])
def test_leader_and_async_client_keep_their_timeouts(limit, mine, proxy):
    def lead(leadership):
        proxy.stall()
        has_ended = leadership.wait(limit)
        proxy.flow()
        return has_ended

    assert not Election(mine, "/election").run(lead)
    proxy.stall()
    with pytest.raises(TimeUp):
        asyncio.run(AsyncClient(KazooClient(proxy.hosts)).start(limit))
    stopping = AsyncClient(mine)
    asyncio.run(stopping.stop(limit))
    assert mine.connected
    proxy.flow()
    asyncio.run(stopping.stop(None))
