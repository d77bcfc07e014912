"""A stop without a connection leaves nothing behind in a session that continues."""

import asyncio
import threading
from collections.abc import Callable

import attrs
import pytest
from kazoo.client import KazooClient

from tests.recipes.faults import until
from tests.recipes.kafka.conftest import Witness, until_connected
from zkpy.recipes.kafka import paths
from zkpy.recipes.kafka.brokers import BrokerRegistration
from zkpy.recipes.kafka.consumer import Consumer
from zkpy.recipes.kafka.controller import Controller
from zkpy.recipes.kafka.formats import Broker, Subscription, encode_broker
from zkpy.recipes.kafka.paths import TopicPartition
from zkpy.recipes.kafka.topics import create_topic
from zkpy.recipes.kafka.worker import Worker
from zkpy.recipes.shared.aio import start
from zkpy.recipes.shared.running import LEAVE_S
from zkpy.testing.proxy import LIMIT_S, Fault, FaultProxy, Link

Made = BrokerRegistration | Controller | Consumer


@attrs.frozen
class Kind:
    make: Callable[[KazooClient], Made]
    left: tuple[str, ...]
    """The ephemeral znodes of a working object, the last one last."""


KINDS = {
    "broker": Kind(
        lambda client: BrokerRegistration(client, Broker.at(2, "h2", 9092)), (paths.broker(2),)
    ),
    "controller": Kind(lambda client: Controller(client, 2), (paths.CONTROLLER,)),
    "consumer": Kind(
        lambda client: Consumer(client, "g", Subscription({"t": 1}), consumer_id="g_a"),
        (paths.group_id("g", "g_a"), paths.owner("g", TopicPartition("t", 0))),
    ),
}


@attrs.define
class Scene:
    kind: Kind
    witness: Witness
    client: KazooClient
    proxy: FaultProxy
    made: Made

    def cut_off(self):
        self.proxy.refuse()
        self.proxy.cut()
        until(lambda: not self.client.connected)

    def left(self):
        self.witness.zk.sync("/")
        return [each for each in self.kind.left if self.witness.read(each) is not None]


def await_work(made):
    until(lambda: not isinstance(made, BrokerRegistration) or made.epoch)
    until(lambda: not isinstance(made, Controller) or made.active)
    until(lambda: not isinstance(made, Consumer) or made.owned)


@pytest.fixture(params=list(KINDS))
def scene(request, place, witness, proxy):
    """Wait until it works."""
    kind = KINDS[request.param]
    data = encode_broker(Broker.at(1, "h1", 9092))
    witness.client.create(paths.broker(1), data, makepath=True)
    create_topic(witness.zk, "t", assignment={0: [1]})
    client = place.client(proxy)
    made = kind.make(client)
    made.start()
    for each in kind.left:
        witness.until(each, lambda node: node is not None)
    await_work(made)
    return Scene(kind, witness, client, proxy, made)


def test_stop_deletes_the_znodes_with_the_next_connection(scene, spawn):
    session = scene.client.client_id
    scene.cut_off()
    stopping = spawn(scene.made.stop, None)
    scene.proxy.wait_refused()
    assert not stopping.done()
    assert scene.left() == list(scene.kind.left)
    scene.proxy.admit()
    stopping.result(LIMIT_S)
    assert scene.left() == []
    until_connected(scene.client)
    assert scene.client.client_id == session


def test_stopped_object_can_start_again(scene):
    scene.made.stop()
    assert scene.left() == []
    scene.made.start()
    for each in scene.kind.left:
        scene.witness.until(each, lambda node: node is not None)
    scene.made.stop()
    assert scene.left() == []


def test_stop_ends_after_its_timeout(scene):
    scene.cut_off()
    scene.made.stop(0)
    assert scene.left() == list(scene.kind.left)
    scene.client.stop()
    scene.made.stop()


def test_what_a_stop_left_is_deleted_with_the_next_connection(scene):
    """Otherwise no other broker could be the controller, and no other consumer get a partition."""
    session = scene.client.client_id
    scene.cut_off()
    scene.made.stop(0)
    scene.proxy.admit()
    until(lambda: not scene.left())
    assert scene.client.client_id == session


async def test_cancelled_block_ends_soon_in_an_outage(scene):
    scene.cut_off()
    async with asyncio.timeout(LEAVE_S - 1):
        await scene.made.__aexit__(asyncio.CancelledError, None, None)
    scene.proxy.admit()
    until(lambda: not scene.left())


@pytest.mark.parametrize("is_same", [False, True], ids=["another", "the same"])
def test_next_object_keeps_its_znodes_after_a_stop_in_an_outage(scene, is_same, spawn):
    """They have the paths and the session of those that are deleted in the background."""
    last = scene.kind.left[-1]
    before = scene.witness.read(last).czxid
    scene.cut_off()
    scene.made.stop(0)
    later = scene.made if is_same else scene.kind.make(scene.client)
    starting = spawn(later.start)
    scene.proxy.admit()
    starting.result(LIMIT_S)
    await_work(later)
    assert scene.left() == list(scene.kind.left)
    assert scene.witness.read(last).czxid > before
    later.stop()
    assert scene.left() == []


@pytest.mark.parametrize("at", [1, 2])
def test_stop_ends_after_its_timeout_if_the_connection_breaks_halfway(scene, at, spawn):
    """Another stop waits until the znodes that the first one left are deleted."""
    stop_meeting(Fault(at, do=Link.refuse), scene, spawn)
    assert scene.left() == list(scene.kind.left)
    scene.proxy.admit()
    scene.made.stop(None)
    assert scene.left() == []


@pytest.mark.parametrize("scene", ["consumer"], indirect=True)
def test_consumer_that_was_stopped_in_a_step_owns_nothing(scene):
    """The step claims a partition after `stop` has returned."""
    claiming, stopped = threading.Event(), threading.Event()
    consumer, claim, owned = scene.made, scene.made._claim, []

    def claim_late(wanted):
        claiming.set()
        stopped.wait(LIMIT_S)
        held = claim(wanted)
        owned.append(consumer.owned)
        return held

    consumer.stop()
    consumer._claim = claim_late
    consumer.start()
    assert claiming.wait(LIMIT_S)
    consumer.stop(0)
    stopped.set()
    until(lambda: owned and not scene.left())
    assert owned == [{}]


@pytest.mark.parametrize("scene", ["consumer"], indirect=True)
@pytest.mark.parametrize("callback", ["on_assigned", "on_revoked"])
def test_callback_may_stop_without_a_limit_after_a_stop_has_timed_out(scene, callback, spawn):
    """The removal in the background waits for the callback, which must not wait for it in turn."""
    called, timed_out, returned = (threading.Event() for _ in range(3))

    def stop_again(_):
        called.set()
        timed_out.wait(LIMIT_S)
        consumer.stop(None)
        returned.set()

    scene.made.stop(None)
    told = {callback: stop_again}
    consumer = Consumer(scene.client, "g", Subscription({"t": 1}), consumer_id="g_a", **told)
    consumer.start()
    until(lambda: consumer.owned)
    if callback == "on_revoked":
        spawn(consumer.stop, None)
    assert called.wait(LIMIT_S)
    consumer.stop(0)
    timed_out.set()
    assert returned.wait(LIMIT_S)
    until(lambda: not scene.left())


def stop_meeting(fault, scene, spawn):
    """Stop with that fault, in vain; then again with more time, if the first time was too short."""
    # No request of the worker's thread may meet the fault, not even one that is on its way.
    Worker.stop(scene.made)
    scene.client.sync("/")
    timeout_s = 0.2
    scene.proxy.arm(fault)
    while not fault.met.is_set():
        spawn(scene.made.stop, timeout_s).result(LIMIT_S)
        timeout_s *= 2


def test_stop_does_not_wait_for_a_pending_request(scene, spawn):
    # The fault must not meet the end of the first step.  A consumer sets the watch on its claim
    # after it owns the partition, and does not repeat that request without a connection.
    until(lambda: not scene.made._loop._is_due())
    scene.client.sync("/")
    fault = scene.proxy.arm(Fault(1, do=Link.refuse))
    if isinstance(scene.made, Controller):
        scene.made.note(paths.BROKER_IDS)
    scene.made.wake()
    fault.wait()
    # The request was sent again, and kazoo keeps it for the next connection.
    until(lambda: scene.client._queue)
    spawn(scene.made.stop, 0).result(LIMIT_S)
    scene.client.stop()


def make_broker(client, **told):
    return BrokerRegistration(client, Broker.at(2, "h2", 9092), **told)


def make_consumer(client, **told):
    return Consumer(client, "g", Subscription({"t": 1}), consumer_id="g_a", **told)


CALLBACKS = {
    # Name -> the kind, and a function that makes it with the callback.
    "an epoch": ("broker", lambda c, f: make_broker(c, on_epoch=lambda new: new and f())),
    "no epoch": ("broker", lambda c, f: make_broker(c, on_epoch=lambda new: new or f())),
    "on_assigned": ("consumer", lambda c, f: make_consumer(c, on_assigned=f, on_revoked=f)),
    "on_revoked": ("consumer", lambda c, f: make_consumer(c, on_revoked=f)),
    "tell": ("controller", lambda c, f: Controller(c, 2, tell=f)),
}
WITH_CALLBACKS = [pytest.param(*its, id=name) for name, its in CALLBACKS.items()]


@pytest.mark.parametrize("first_s", [0, None], ids=["timed out", "waiting"])
@pytest.mark.parametrize(("scene", "make"), WITH_CALLBACKS, indirect=["scene"])
def test_callback_may_stop_beside_another_stop(scene, make, first_s, spawn):
    calls = []

    def stop_again(*_):
        calls.append(False)
        place = len(calls) - 1
        made.stop(None)
        calls[place] = True

    scene.made.stop(None)
    made = make(scene.client, stop_again)
    spawn(made.start).result(LIMIT_S)
    until(lambda: calls or getattr(made, "owned", None) or isinstance(made, BrokerRegistration))
    spawn(made.stop, first_s).result(LIMIT_S)
    until(lambda: all(calls) and not scene.left())
    assert len(calls) <= 2


@pytest.mark.parametrize("scene", ["consumer"], indirect=True)
def test_callback_may_stop_as_soon_as_the_thread_of_a_stop_runs(scene, monkeypatch):
    """The new thread gets to `on_revoked` before the thread that has started it goes on."""
    stopped = threading.Event()

    def start_and_wait(run):
        future = start(run)
        stopped.wait(LIMIT_S)
        return future

    def stop(partitions):
        made.stop(None)
        stopped.set()

    scene.made.stop(None)
    monkeypatch.setattr("zkpy.recipes.kafka.worker.start", start_and_wait)
    made = make_consumer(scene.client, on_assigned=stop, on_revoked=stop)
    made.start()
    until(lambda: stopped.is_set() and not scene.left())


@pytest.mark.parametrize(("scene", "make"), WITH_CALLBACKS, indirect=["scene"])
def test_callback_that_raises_disturbs_neither_start_nor_stop(scene, make, spawn):
    scene.made.stop(None)
    made = make(scene.client, lambda *_: 1 / 0)
    spawn(made.start).result(LIMIT_S)
    await_work(made)
    made.stop(None)
    assert scene.left() == []
