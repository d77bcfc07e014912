"""The recipes for asyncio, apart from locks and elections: their forms, callbacks, cancellation."""

import asyncio
import contextlib
import threading

import pytest

from tests.recipes.config.settings import Settings
from tests.recipes.faults import begun_since
from tests.waiting import until
from zkpy.recipes import kafka
from zkpy.recipes.aio import run
from zkpy.recipes.barriers import Barrier, DoubleBarrier
from zkpy.recipes.calls import Calls, Observer
from zkpy.recipes.config import ConfigPublisher, ConfigSubscriber, InvalidConfigError
from zkpy.recipes.counter import Counter
from zkpy.recipes.membership import ClusterMember, ClusterObserver, Kind
from zkpy.recipes.queue import HoldState, Queue
from zkpy.recipes.registry import (
    ServiceConsumer,
    ServiceInstance,
    ServiceRegistration,
    ServiceView,
)
from zkpy.recipes.tasks import TaskBoard, TaskWorker
from zkpy.testing.proxy import LIMIT_S, Fault, Link, When

ORDERS = ServiceInstance("orders", "h", 80, "a")
BROKER = kafka.Broker.at(1, "h1", 9092)


async def soon(awaitable):
    return await asyncio.wait_for(awaitable, LIMIT_S)


async def first(values, holds):
    async with asyncio.timeout(LIMIT_S):
        async for each in values:
            if holds(each):
                return each
    raise AssertionError("the values have ended")


async def eventually(holds):
    await asyncio.to_thread(until, holds)


@pytest.fixture
def rooted(connect, server, root):
    connect().create(root)
    return connect(server.hosts + root)


async def test_configuration(client, root):
    async def refuse_odd(new):
        await asyncio.sleep(0)
        if new.left % 2:
            raise ValueError("odd")

    async def add_two(now):
        return Settings.pair(now.left + 2)

    heard = asyncio.Queue()
    publisher = ConfigPublisher(client, root, Settings, check=refuse_odd)
    await publisher.publish_async(Settings.pair(2))
    with pytest.raises(InvalidConfigError, match="odd"):
        await publisher.publish_async(Settings.pair(3))
    async with ConfigSubscriber(client, root, Settings, accept=refuse_odd) as config:
        revisions = aiter(config)
        assert (await soon(anext(revisions))).value == Settings.pair(2)
        config.add_listener(heard.put)
        await publisher.change_async(add_two)
        assert (await soon(anext(revisions))).value == Settings.pair(4)
        assert [(await soon(heard.get())).revision for _ in range(2)] == [1, 2]
        await ConfigPublisher(client, root, Settings).publish_async(Settings.pair(5))
        await eventually(lambda: config.refused)
        assert config.revision == 2
    assert await anext(revisions, None) is None


async def test_membership(client, root):
    heard = asyncio.Queue()
    observer = ClusterObserver(client, root)
    observer.add_listener(heard.put)
    async with observer:
        assert await soon(anext(aiter(observer))) == {}
        async with ClusterMember(client, root, "a"):
            await first(observer, lambda members: "a" in members)
        kinds = [(await soon(heard.get())).kind for _ in range(3)]
    assert kinds == [Kind.FRESH, Kind.JOINED, Kind.LEFT]


async def test_registry(client, root):
    is_healthy, tried = False, []

    async def health():
        return is_healthy

    async def ask(instance):
        tried.append(instance.id)
        await asyncio.sleep(0)
        if len(tried) == 1:
            raise ConnectionError
        return instance.id

    async with (
        ServiceRegistration(client, root, ORDERS, health=health, every=0.01),
        ServiceRegistration(client, root, ServiceInstance("orders", "h", 81, "b")),
        ServiceConsumer(client, root, "orders") as orders,
    ):
        assert not (await first(orders.view, lambda found: "a" in found))["a"].is_in_service
        is_healthy = True
        await first(orders.view, lambda found: found["a"].is_in_service)
        await orders.wait_async(LIMIT_S)
        assert await orders.call_async(ask, retries=1) == tried[1] != tried[0]
        with pytest.raises(TypeError, match="coroutine"):
            orders.call(ask)
    assert client.get_children(f"{root}/orders") == []


async def test_kafka(rooted):
    assigned, epochs, orders = asyncio.Queue(), asyncio.Queue(), asyncio.Queue()

    async def commit(partitions):
        await consumer.commit_async(partitions[0], 7)

    subscription = kafka.Subscription({"t": 1})
    consumer = kafka.Consumer(
        rooted, "g", subscription, on_assigned=assigned.put, on_revoked=commit
    )
    async with (
        kafka.BrokerRegistration(rooted, BROKER, on_epoch=epochs.put) as broker,
        kafka.Controller(rooted, 1, tell=orders.put),
        kafka.ClusterView(rooted, ["t"]) as view,
        consumer,
    ):
        assert await soon(epochs.get()) == broker.epoch
        await run(kafka.create_topic, kafka.Znodes(rooted), "t")
        await first(view, lambda metadata: metadata.leaders["t"] == {0: 1})
        assert await soon(orders.get())
        [where] = await soon(assigned.get())
    assert await consumer.offset_async(where) == 7
    # The note of `create_topic` in /admin lasts as long as the session.
    assert [path for path in ephemerals(rooted) if not path.startswith("/admin/")] == []


async def test_queue_tasks_and_barriers(client, root):
    async def double(job):
        await asyncio.sleep(0)
        return 2 * job.payload

    queue, states = Queue(client, f"{root}/queue"), asyncio.Queue()
    taking = asyncio.create_task(queue.take_async(on_change=states.put))
    await queue.put_async(b"a")
    async with await soon(taking) as item:
        assert item.value == b"a"
    assert [await soon(states.get()) for _ in range(2)] == [HoldState.HELD, HoldState.RELEASED]
    assert await queue.size_async() == 0

    board = TaskBoard(client, f"{root}/tasks")
    async with TaskWorker(client, board.path, "w", double):
        assert (await soon(board.take_async(await board.submit_async(21)))).result == 42

    barrier = Barrier(client, f"{root}/barrier")
    await barrier.put_async()
    assert not await barrier.wait_async(0.01)
    assert await soon(asyncio.gather(barrier.wait_async(), barrier.lift_async())) == [True, None]
    pair = [DoubleBarrier(client, f"{root}/pair", 2) for _ in range(2)]
    assert all(await soon(asyncio.gather(*(each.enter_async() for each in pair))))
    assert all(await soon(asyncio.gather(*(each.leave_async() for each in pair))))


async def test_waiting_tasks_cost_no_threads_and_few_requests(connect, proxy, root):
    client = connect(proxy.hosts)
    counter, queue = Counter(client, f"{root}/counter"), Queue(client, f"{root}/queue")
    before = threading.enumerate()

    async def work():
        async with await queue.take_async():
            return await counter.add_async(1)

    workers = asyncio.gather(*(work() for _ in range(50)))
    await queue.put_all_async([b""] * 50)
    assert begun_since(before) == []
    assert sorted(await soon(workers)) == list(range(1, 51))
    assert len(proxy.seen) < 50 * 30


def test_async_callbacks_without_an_event_loop_are_refused(client, root):
    async def callback(*ignored):
        return True

    class Watching(Observer):
        on_call = callback

    def listen_and_start(follower):
        follower.add_listener(callback)
        follower.start()

    def start_and_listen(follower):
        with follower:
            follower.add_listener(callback)

    subscription = kafka.Subscription({"t": 1})
    for hand_over in (
        lambda: ConfigSubscriber(client, root, Settings, accept=callback).start(),
        lambda: ConfigPublisher(client, root, Settings, check=callback).publish(Settings()),
        lambda: listen_and_start(ConfigSubscriber(client, root, Settings)),
        lambda: ServiceRegistration(client, root, ORDERS, health=callback).register(),
        lambda: start_and_listen(ServiceView(client, root, "orders")),
        lambda: ServiceView(client, root, "orders").wait(callback, 0),
        lambda: Queue(client, root).take(0, on_change=callback),
        lambda: TaskWorker(client, root, "w", callback).start(),
        lambda: kafka.BrokerRegistration(client, BROKER, on_rival=callback).start(),
        lambda: kafka.Consumer(client, "g", subscription, on_lost=callback).start(),
        lambda: kafka.Controller(client, 1, tell=callback).start(),
        lambda: kafka.Znodes(client).read(root, callback),
        lambda: Calls(observers=[Watching()]),
    ):
        with pytest.raises(TypeError, match="callback"):
            hand_over()


# --- cancellation -----------------------------------------------------------------------------


def ephemerals(client, path="/"):
    """Without the notes of queues, which belong to objects and not to calls."""
    zk = kafka.Znodes(client)
    found = zk.read(path)
    if found is not None and found.owner:
        return [] if "/notes/" in path else [path]
    below = (f"{path.rstrip('/')}/{name}" for name in zk.children(path))
    return [each for child in below for each in ephemerals(client, child)]


async def take(client):
    queue = Queue(client, "/queue")
    await queue.put_async(b"a")
    async with await queue.take_async():
        pass
    await queue.take_async(0.05)


async def enter(client):
    await DoubleBarrier(client, "/pair", 2).enter_async(0)


def inside(make):
    async def play(client):
        async with make(client):
            pass

    return play


async def consume(client):
    assigned = asyncio.Queue()
    async with kafka.Consumer(client, "g", kafka.Subscription({"t": 1}), on_assigned=assigned.put):
        await assigned.get()


PLAYS = {
    "queue": take,
    "barrier": enter,
    "member": inside(lambda client: ClusterMember(client, "/group", "a")),
    "instance": inside(lambda client: ServiceRegistration(client, "/services", ORDERS)),
    "broker": inside(lambda client: kafka.BrokerRegistration(client, BROKER)),
    "consumer": consume,
}


@pytest.mark.parametrize("name", PLAYS)
async def test_cancellation_at_every_request_strands_no_znode(name, connect, proxy, root):
    loop, witness = asyncio.get_running_loop(), connect()

    async def is_cancelled_at(at, place):
        witness.create(f"{place}/brokers/ids/2", makepath=True)
        topic = b'{"version":1,"partitions":{"0":[2]}}'
        witness.create(f"{place}/brokers/topics/t", topic, makepath=True)
        client = connect(proxy.hosts + place)
        before = threading.enumerate()
        task = asyncio.create_task(PLAYS[name](client))

        def cancel(link):
            """The request is on its way when its task is cancelled."""
            asyncio.run_coroutine_threadsafe(cancelled(task), loop).result(LIMIT_S)

        fault = proxy.arm(Fault(at, When.BEFORE, cancel, cut=False))
        with contextlib.suppress(asyncio.CancelledError, TimeoutError):
            await task
        is_met = fault.seen is not None
        await eventually(lambda: all("asyncio" in each.name for each in begun_since(before)))
        await run(kafka.Znodes(client).sync, "/")
        await eventually(lambda: not ephemerals(witness, place))
        await asyncio.to_thread(client.stop)
        return is_met

    at = 1
    while await is_cancelled_at(at, f"{root}/{at}"):
        at += 1
    assert at > 3


async def cancelled(task):
    task.cancel()


async def test_cancelled_take_leaves_the_result_of_a_task(connect, proxy, root):
    board = TaskBoard(connect(proxy.hosts), root)
    async with TaskWorker(connect(), root, "w", lambda job: job.payload):
        task = await board.submit_async(7)
        fault = proxy.arm(Fault(1, do=Link.stall, cut=False))
        taking = asyncio.create_task(board.take_async(task))
        await asyncio.to_thread(fault.wait)
        taking.cancel()
        await asyncio.wait([taking])
        proxy.flow()
        assert (await soon(board.take_async(task))).result == 7
    await eventually(lambda: not board.client.get_children(f"{root}/results"))
