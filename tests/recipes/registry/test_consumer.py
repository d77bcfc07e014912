"""A consumer on a server: changing rules, failing instances, and no leftovers."""

import contextlib
import threading

import attrs
import pytest

from tests.recipes.calls.sites import consumer_of, show
from tests.recipes.faults import begun_since, until
from zkpy.recipes.config import ConfigPublisher
from zkpy.recipes.registry import (
    Access,
    ConsistentHash,
    Ejection,
    LeastActive,
    NoInstanceError,
    NotAdmittedError,
    RoundRobin,
    Route,
    ServiceConsumer,
    ServiceInstance,
    ServiceRegistration,
    ServiceRules,
)
from zkpy.testing.proxy import LIMIT_S

ZONES = {"a": "x", "b": "y", "c": "x"}


def instance(name):
    found = ServiceInstance("orders", f"h-{name}", 80, name, registered_at=1)
    return found.with_metadata(zone=ZONES[name])


@pytest.fixture
def providers(connect, root):
    """Three instances, named a, b, c."""
    client = connect()
    with contextlib.ExitStack() as stack:
        yield {
            name: stack.enter_context(ServiceRegistration(client, root, instance(name)))
            for name in ZONES
        }


@pytest.fixture
def publisher(connect, root):
    return ConfigPublisher(connect(), f"{root}/rules/orders", ServiceRules)


@contextlib.contextmanager
def consuming(client, root, **settings):
    settings = {"balancer": RoundRobin(), "rules": f"{root}/rules", **settings}
    with ServiceConsumer(client, root, "orders", **settings) as consumer:
        consumer.wait(LIMIT_S)
        consumer.view.wait(lambda found: len(found) == 3, LIMIT_S)
        yield consumer


def called(consumer, count=6, **attributes):
    return "".join(consumer.call(lambda each: each.id, **attributes) for _ in range(count))


Publisher = ConfigPublisher[ServiceRules]


def test_rules_take_effect_during_calls(providers, publisher, connect, root):
    with consuming(connect(), root, me={"zone": "y"}) as consumer:
        assert called(consumer) == "abcabc"
        revision = publisher.publish(ServiceRules(disabled=["b"], weights={"c": 300}))
        consumer.config.wait(revision=revision, timeout=LIMIT_S)
        assert sorted(called(consumer, 4)) == list("accc")
        revision = publisher.publish(ServiceRules(routes=[Route("=> zone=$zone")]))
        consumer.config.wait(revision=revision, timeout=LIMIT_S)
        assert called(consumer, 2) == "bb"
        assert sorted(called(consumer, 2, zone="x")) == ["a", "c"]
        assert [each.id for each in consumer.candidates()] == ["b"]
        providers["b"].put_in_service(False)
        consumer.view.wait(lambda found: not found["b"].is_in_service, LIMIT_S)
        assert sorted(called(consumer, 2)) == ["a", "c"]


def test_denied_consumer_cannot_call(providers, publisher, connect, root):
    publisher.publish(
        ServiceRules(consumers=Access(allow=["shop"]), providers=Access(deny=["h-a"]))
    )
    with (
        consuming(connect(), root, me={"application": "test"}) as consumer,
        pytest.raises(NotAdmittedError, match="orders"),
    ):
        called(consumer, application="shop")
    with consuming(connect(), root, me={"application": "shop"}) as consumer:
        assert sorted(called(consumer, 2)) == ["b", "c"]


def test_malformed_rules_leave_the_last_good_ones_in_force(providers, publisher, connect, root):
    client = connect()
    publisher.publish(ServiceRules(disabled=["a", "b"]))
    with consuming(client, root) as consumer:
        assert called(consumer, 2) == "cc"
        client.set(f"{root}/rules/orders", b"gibberish")
        until(lambda: consumer.config.refused)
        assert called(consumer, 2) == "cc"


def test_call_without_an_instance_gives_the_reason(providers, publisher, connect, root):
    publisher.publish(ServiceRules(disabled=["a"], routes=[Route("=> zone=z", force=True)]))
    client = connect()
    consumer = ServiceConsumer(client, root, "orders", rules=f"{root}/rules")
    with pytest.raises(NoInstanceError, match="have not been read"):
        called(consumer)
    with consuming(client, root) as consumer:
        providers["c"].put_in_service(False)
        consumer.view.wait(lambda found: not found["c"].is_in_service, LIMIT_S)
        with pytest.raises(NoInstanceError, match="3 registered, 2 in service, 1 admitted, 0 left"):
            called(consumer)


def test_failing_instance_gets_no_calls(providers, connect, root):
    asked = []

    def work(instance):
        asked.append(instance.id)
        if instance.id == "b":
            raise ConnectionRefusedError
        return instance.id

    ejection = Ejection(errors=2, out_ms=3_600_000)
    with consuming(connect(), root, ejection=ejection) as consumer:
        assert all(consumer.call(work, retries=1) in "ac" for _ in range(9))
        assert asked.count("b") == 2
        assert consumer.is_out("b")
        assert not consumer.is_out("a")
        assert sorted(called(consumer, 4)) == list("aacc")
        restarted = attrs.evolve(instance("b"), registered_at=2)
        providers["b"].deregister()
        with ServiceRegistration(connect(), root, restarted):
            until(lambda: not consumer.is_out("b"))


def test_last_failure_is_raised_if_the_other_instances_leave_meanwhile():
    class Late(ServiceConsumer):
        def begin(self, attributes, *, key="", tried=()):
            if tried:
                show(self, instance("a"), instance("b").put_in_service(False))
            return super().begin(attributes, key=key, tried=tried)

    consumer = consumer_of(instance("a"), instance("b"), kind=Late)

    def fail(chosen):
        raise ConnectionError(chosen.id)

    with pytest.raises(ConnectionError, match="a"):
        consumer.call(fail, retries=3)


def test_start_that_is_refused_leaves_nothing_running(client, root):
    async def told(event):
        raise AssertionError(event)

    consumer = ServiceConsumer(client, root, "orders")
    consumer.view.add_listener(told)
    for _ in range(2):
        with pytest.raises(TypeError, match="needs an event loop"):
            consumer.start()
    assert not consumer.config._loop.is_running


def test_retries_are_bounded_and_use_other_instances(providers, connect, root):
    asked = []

    def fail(instance):
        asked.append(instance.id)
        raise TimeoutError(instance.id)

    with consuming(connect(), root) as consumer:
        for retries, tried in ((0, 1), (1, 2), (9, 3)):
            asked.clear()
            with pytest.raises(TimeoutError):
                consumer.call(fail, retries=retries)
            assert len(set(asked)) == len(asked) == tried
        # All of them have failed twice by now, so one is tried anyway.
        assert all(consumer.is_out(name) for name in "abc")
        assert called(consumer, 1) in "abc"


def test_exception_that_is_an_answer_is_no_failure(providers, connect, root):
    def refuse(instance):
        raise ValueError("no such order")

    with consuming(connect(), root, ejection=Ejection(errors=1)) as consumer:
        for _ in range(3):
            with pytest.raises(ValueError, match="no such order"):
                consumer.call(refuse, retries=5)
        assert not any(consumer.is_out(name) for name in "abc")


def test_calls_in_progress_are_counted(providers, connect, root):
    with consuming(connect(), root, balancer=LeastActive()) as consumer:
        with consumer.use() as first, consumer.use() as second, consumer.use() as third:
            assert sorted([first.id, second.id, third.id]) == ["a", "b", "c"]
        assert consumer._chooser.active == {}


def test_key_goes_to_one_instance(providers, connect, root):
    with consuming(connect(), root, balancer=ConsistentHash()) as consumer:
        for key in ("1", "2", "3"):
            assert len({consumer.call(lambda each: each.id, key=key) for _ in range(5)}) == 1


def test_calls_continue_without_a_connection(providers, publisher, connect, proxy, root):
    publisher.publish(ServiceRules(disabled=["a"]))
    with consuming(connect(proxy.hosts), root) as consumer:
        proxy.refuse()
        proxy.cut()
        until(lambda: consumer.view.stale)
        assert called(consumer, 4) == "bcbc"
        proxy.admit()
        until(lambda: not consumer.view.stale)


def test_stopped_consumer_leaves_nothing_behind(providers, connect, root):
    client = connect()
    before = threading.enumerate()
    for _ in range(3):
        with consuming(client, root):
            assert len(begun_since(before)) == 2
    assert begun_since(before) == []
    for watchers in (client._child_watchers, client._data_watchers):
        assert [
            each for those in watchers.values() for watch in those for each in watch.watches
        ] == []


def test_balancer_may_ask_for_failed_instances(providers, connect, root, spawn):
    class First:
        def choose(self, candidates, call):
            return next(each for each in candidates if not consumer.is_out(each.id))

    with consuming(connect(), root, balancer=First()) as consumer:
        assert spawn(called, consumer).result(LIMIT_S) == "aaaaaa"
