"""A write that a server would refuse for its size is not sent, and so not repeated for ever."""

import os
import re
import subprocess
import sys

import attrs
import pytest

from tests.waiting import until
from zkpy.recipes import config, kafka, locks, membership, registry
from zkpy.recipes.barriers import DoubleBarrier
from zkpy.recipes.election import Election
from zkpy.recipes.queue import Queue
from zkpy.recipes.shared.max_buffer import VARIABLE, largest_request
from zkpy.recipes.tasks import TaskBoard
from zkpy.testing.realserver import RealServer

LARGE = "x" * 1_100_000
MANY = [kafka.TopicPartition("t" * 200, number) for number in range(6000)]
INSTANCE = registry.ServiceInstance("s", "h", 1, "i")


def register(client, instance):
    with registry.ServiceRegistration(client, "/r", instance) as registration:
        registration.update(INSTANCE.with_metadata(a=LARGE))


def update_member(client):
    with membership.ClusterMember(client, "/g", "m") as member:
        member.update({"a": LARGE})


def finish_item(client):
    queue = Queue(client, "/q")
    queue.put(b"")
    queue.take().done(lambda writes: writes.create("/large", LARGE.encode()))


def publish(client):
    kind = attrs.make_class("Text", {"text": attrs.field(type=str)})
    config.ConfigPublisher(client, "/c", kind).publish(kind(LARGE))


CALLS = {
    "Lock": lambda client: locks.Lock(client, "/l", LARGE).acquire(),
    "Semaphore": lambda client: locks.Semaphore(client, "/l", identifier=LARGE, leases=1).acquire(),
    "Election": lambda client: Election(client, "/l", LARGE).run(print),
    "DoubleBarrier": lambda client: DoubleBarrier(client, "/b", 1, LARGE).enter(),
    "Queue.put": lambda client: Queue(client, "/q").put(LARGE.encode()),
    "Item.done": finish_item,
    "TaskBoard.submit": lambda client: TaskBoard(client, "/t").submit(LARGE),
    "ConfigPublisher.publish": publish,
    "ClusterMember": lambda client: membership.ClusterMember(
        client, "/g", "m", {"a": LARGE}
    ).join(),
    "ClusterMember.update": update_member,
    "ServiceRegistration": lambda client: register(client, INSTANCE.with_metadata(a=LARGE)),
    "ServiceRegistration.update": lambda client: register(client, INSTANCE),
    "dubbo_instance": lambda client: registry.dubbo_instance(client, INSTANCE, {"G": {"a": LARGE}}),
    "BrokerRegistration": lambda client: kafka.BrokerRegistration(
        client, kafka.Broker.at(1, "h", 1, rack=LARGE)
    ).start(),
    "create_topic": lambda client: kafka.create_topic(
        kafka.Znodes(client), "t", assignment={0: [1]}, config={"a": LARGE}
    ),
    "request_moves": lambda client: kafka.request_moves(
        kafka.Znodes(client), dict.fromkeys(MANY, (1,))
    ),
    "request_preferred": lambda client: kafka.request_preferred(kafka.Znodes(client), MANY),
}


@pytest.mark.parametrize("name", CALLS)
def test_write_that_is_too_large_is_refused(name, connect, server, root, spawn):
    connect().create(root)
    client, states = connect(server.hosts + root), []
    client.add_listener(states.append)
    call = spawn(CALLS[name], client)
    until(lambda: call.done() or states)
    assert not states
    assert isinstance(call.exception(), ValueError | config.TooLargeError)
    assert re.search("large|bytes", str(call.exception()))


LARGE_WRITER = """
import sys
from kazoo.client import KazooClient
from zkpy.recipes.queue import Queue

client = KazooClient(sys.argv[1])
client.start()
queue = Queue(client, "/q")
queue.put(b"")
queue.take().done(lambda writes: writes.create("/large", bytes(3_000_000)))
print(client.exists("/large").dataLength)
"""


@pytest.mark.slow
def test_the_limit_follows_a_raised_buffer(tmp_path):
    with RealServer(tmp_path, more="jute.maxbuffer=0x400000\n") as server:
        command = [sys.executable, "-P", "-c", LARGE_WRITER, server.hosts]
        printed = subprocess.check_output(command, env=os.environ | {VARIABLE: "0x400000"})
    assert int(printed) == 3_000_000


@pytest.mark.parametrize("text", ["4M", "-1", "1000"])
def test_a_wrong_buffer_is_refused(text):
    with pytest.raises(ValueError, match=VARIABLE):
        largest_request({VARIABLE: text})


def test_the_default_buffer_leaves_room_for_a_header():
    assert largest_request({}) == 1_048_000
