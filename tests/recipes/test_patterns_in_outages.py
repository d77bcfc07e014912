"""What the recipes apart from locks and elections claim, and how they stop, without a server."""

import contextlib
import queue as queues
from functools import partial

import pytest

from tests.recipes.config.settings import Settings
from tests.waiting import until
from zkpy.recipes import kafka
from zkpy.recipes.config import ConfigPublisher, ConfigSubscriber, Freshness
from zkpy.recipes.locks import Lock
from zkpy.recipes.membership import ClusterMember
from zkpy.recipes.queue import HoldState, Queue, TimeUp
from zkpy.recipes.registry import ServiceInstance, ServiceRegistration, ServiceView
from zkpy.recipes.registry.instance import encode
from zkpy.recipes.tasks import TaskBoard, TaskWorker
from zkpy.testing.proxy import LIMIT_S, Fault, Link

SHORT_S = 4
"""A session's timeout that tests wait for."""
WHERE = kafka.TopicPartition("t", 0)


@contextlib.contextmanager
def consuming(client, **callbacks):
    """A broker, its controller, and a consumer that owns a partition."""
    with (
        kafka.BrokerRegistration(client, kafka.Broker.at(1, "h1", 9092)) as broker,
        kafka.Controller(client, 1) as controller,
        kafka.Consumer(client, "g", kafka.Subscription({"t": 1}), **callbacks) as consumer,
    ):
        kafka.create_topic(kafka.Znodes(client), "t")
        until(lambda: consumer.owned and consumer.active and controller.epoch)
        yield broker, controller, consumer


@pytest.fixture
def witness(connect, root):
    client = connect()
    client.create(root)
    return client


def test_busy_client_on_a_silent_network_claims_nothing_when_its_session_ends(
    connect, proxy, root, witness, spawn
):
    client, lost = connect(proxy.hosts + root, SHORT_S), []
    ConfigPublisher(client, "/config", Settings).publish(Settings())
    with (
        consuming(client, on_lost=lost.extend) as (broker, controller, consumer),
        ConfigSubscriber(client, "/config", Settings) as config,
        ClusterMember(client, "/group", "a") as member,
    ):
        config.wait(freshness=Freshness.CURRENT, timeout=LIMIT_S)
        proxy.stall()
        committing = spawn(consumer.commit, WHERE, 1)
        until(lambda: client.exists_async("/") and not witness.exists(f"{root}/controller"))
        claims = (consumer.active, controller.epoch, config.freshness, member.present)
        assert claims == (False, None, Freshness.STALE, False)
        assert isinstance(committing.exception(LIMIT_S), kafka.NotOwner)
        until(lambda: lost == [WHERE] and broker.epoch is None)
        proxy.flow()
        until(lambda: consumer.active and consumer.owned and controller.epoch and broker.epoch)


def test_session_that_outlives_its_timeout_keeps_its_partitions_and_frees_its_items(
    server, connect, proxy, root, witness
):
    client, told = connect(proxy.hosts + root, SHORT_S), queues.SimpleQueue()
    mail = Queue(client, "/mail")
    mail.put(b"a")
    callbacks = {"on_lost": lambda _: told.put("lost"), "on_assigned": lambda _: told.put("new")}
    with consuming(client, **callbacks) as (broker, controller, consumer):
        item, session, epoch = mail.take(LIMIT_S), client.client_id, broker.epoch
        term = until(lambda: controller.epoch)
        assert told.get(timeout=LIMIT_S) == "new"
        with proxy.doors_shut():
            server.stop()
            try:
                assert told.get(timeout=LIMIT_S) == "lost"
                until(lambda: item.state is HoldState.LOST and broker.epoch is None)
                assert controller.epoch is None
            finally:
                server.start()
        assert told.get(timeout=LIMIT_S) == "new"
        assert mail.take(LIMIT_S).token == 2
        assert broker.wait(LIMIT_S)
        assert (client.client_id, broker.epoch, list(consumer.owned)) == (session, epoch, [WHERE])
        assert until(lambda: controller.epoch) == term
        kafka.create_topic(kafka.Znodes(client), "later")
        until(lambda: client.exists(kafka.paths.state(kafka.TopicPartition("later", 0))))


def test_controller_of_a_stopped_client_has_no_epoch(server, connect, root, witness):
    client = connect(server.hosts + root)
    with consuming(client) as (_, controller, consumer):
        client.stop()
        assert (controller.epoch, consumer.active) == (None, False)


def test_calls_in_kazoos_threads_are_refused(server, connect, proxy, root, witness):
    client, errors = connect(proxy.hosts + root), queues.SimpleQueue()

    def attempt(call, *ignored):
        try:
            errors.put(call())
        except Exception as why:
            errors.put(type(why))
        return True

    with (
        consuming(client) as (*_, consumer),
        ConfigSubscriber(client, "/config", Settings) as config,
    ):
        for call in Queue(client, "/mail").take, config.wait:
            client.get("/", watch=partial(attempt, call))
            client.set("/", b"")
            assert errors.get(timeout=LIMIT_S) is RuntimeError
        client.add_listener(partial(attempt, lambda: consumer.commit(WHERE, 1)))
        proxy.cut()
        assert errors.get(timeout=LIMIT_S) is RuntimeError


def test_worker_stops_when_its_report_finds_no_server(connect, proxy, root, witness):
    def work(job):
        proxy.refuse()
        proxy.cut()

    worker = TaskWorker(connect(proxy.hosts, SHORT_S), root, "w", work)
    worker.start()
    TaskBoard(witness, root).submit(1)
    proxy.wait_refused()
    assert worker.stop(LIMIT_S)


def test_try_for_an_item_ends_without_a_server(connect, proxy, root):
    mail = Queue(connect(proxy.hosts), root)
    proxy.refuse()
    proxy.cut()
    with pytest.raises(TimeUp, match="no connection"):
        mail.take(0)


def test_views_stop_in_an_outage_that_began_while_they_read(connect, proxy, root, witness, spawn):
    client = connect(proxy.hosts + root)
    kafka.create_topic(kafka.Znodes(client), "t", assignment={each: [1] for each in range(600)})
    client.ensure_path("/services/s")
    with client.transaction() as writes:
        for number in range(600):
            writes.create(f"/services/s/{number}", encode(ServiceInstance("s", id=str(number))))
    views = [ServiceView(client, "/services", "s"), kafka.ClusterView(client, ["t"])]
    fault = proxy.arm(Fault(50, do=Link.refuse))
    for each in views:
        each.start()
    fault.wait()
    for each in views:
        spawn(each.stop).result(LIMIT_S)
        assert not each._loop.is_running
    spawn(client.stop).result(LIMIT_S)


def test_a_thousand_locks_views_and_subscribers_survive_breaks(connect, proxy, root, witness):
    client = connect(proxy.hosts)
    publisher = ConfigPublisher(witness, f"{root}/config", Settings)
    instance = ServiceInstance("s", id="a")
    with contextlib.ExitStack() as stack:
        enter = stack.enter_context
        guards = [enter(Lock(client, f"{root}/{number}")) for number in range(400)]
        views = [enter(ServiceView(client, root, "s")) for _ in range(300)]
        configs = [enter(ConfigSubscriber(client, publisher.path, Settings)) for _ in range(300)]
        registration = enter(ServiceRegistration(witness, root, instance))
        for revision in 1, 2:
            # The second break comes while they all read again.
            fault = proxy.arm(Fault(200))
            proxy.cut()
            fault.wait()
            publisher.publish(Settings.pair(revision))
            registration.update(instance.with_metadata(revision=revision))
            for each in configs:
                each.wait(revision=revision, freshness=Freshness.CURRENT, timeout=LIMIT_S)
            wanted = {"a": registration.instance}
            for each in views:
                each.wait(wanted.__eq__, LIMIT_S)
            until(lambda: all(each.state is HoldState.HELD for each in guards))
