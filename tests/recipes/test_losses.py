"""A recipe that loses its znode logs a warning with the reason, and an orderly end logs none."""

import contextlib
import logging
import threading

import pytest

from tests.waiting import LIMIT_S, until
from zkpy.recipes import kafka, membership, queue, registry, tasks


def only_child(client, parent):
    (name,) = until(lambda: client.exists(parent) and client.get_children(parent))
    return f"{parent}/{name}"


def item(client, strike):
    items = queue.Queue(client, "/mail")
    items.put(b"")
    with contextlib.suppress(queue.ItemLostError), items.take(LIMIT_S) as taken:
        strike(taken.claim.path, f"lost the claim on /mail/entries/{taken.name}")


def task(client, strike):
    is_working, may_end = threading.Event(), threading.Event()
    name = tasks.TaskBoard(client, "/tasks").submit(1)

    def work(job):
        is_working.set()
        may_end.wait(LIMIT_S)

    with tasks.TaskWorker(client, "/tasks", "w", work):
        assert is_working.wait(LIMIT_S)
        strike(f"/tasks/claims/{name}", f"lost before the report of {name}", then=may_end.set)


def member(client, strike):
    with membership.ClusterMember(client, "/cluster", "db-1"):
        strike(only_child(client, "/cluster/members"), "db-1 joins again")


def instance(client, strike):
    orders = registry.ServiceInstance("orders", "h", 80, "a")
    with registry.ServiceRegistration(client, "/services", orders):
        strike("/services/orders/a", "/services/orders/a has lost its registration")


def broker(client, strike):
    with kafka.BrokerRegistration(client, kafka.Broker.at(1, "h", 9092)) as registration:
        strike(registration.path, f"broker 1: lost the epoch {registration.epoch}")


def controller(client, strike):
    with kafka.Controller(client, 1) as candidate:
        until(lambda: candidate.epoch)
        candidate.resign()
        until(lambda: candidate.epoch == 2)
        candidate.elect_unclean([]).result(LIMIT_S)
        strike("/controller", "lost the term of epoch 2")


def consumer(client, strike):
    client.create("/brokers/ids/1", makepath=True)
    kafka.create_topic(kafka.Znodes(client), "t", assignment={0: [1]})
    with kafka.Consumer(client, "g", kafka.Subscription({"t": 1}), consumer_id="c") as reader:
        until(lambda: reader.owned)
        strike("/consumers/g/owners/t/0", "consumer c: lost t-0")


@pytest.mark.parametrize("end", ["znode", "session", "orderly"])
@pytest.mark.parametrize("hold", [item, task, member, instance, broker, controller, consumer])
def test_a_loss_is_a_warning_with_its_reason(hold, end, client, connect, proxy, root, caplog):
    def warnings():
        ours = [record for record in caplog.records if record.name.startswith("zkpy.")]
        return [record.getMessage() for record in ours if record.levelno == logging.WARNING]

    def strike(path, words, then=lambda: None):
        if end == "znode":
            client.delete(root + path)
        elif end == "session":
            proxy.refuse()
            proxy.expire()
            proxy.admit()
        then()
        if end != "orderly":
            (line,) = until(lambda: [line for line in warnings() if words in line])
            assert end in line.partition(words)[2]

    client.create(root)
    hold(connect(proxy.hosts + root), strike)
    assert bool(warnings()) == (end != "orderly"), warnings()
