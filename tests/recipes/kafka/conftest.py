"""A root for each test, since Kafka's paths are fixed, and a client that waits for znodes."""

import threading

import attrs
import pytest
from kazoo.protocol.states import KazooState

from tests.recipes.conftest import Connect
from zkpy.recipes.kafka import paths
from zkpy.recipes.kafka.controller import Controller
from zkpy.recipes.kafka.formats import (
    NO_LEADER,
    Broker,
    decode_controller,
    decode_epoch,
    decode_leadership,
    decode_topic,
    encode_broker,
)
from zkpy.recipes.kafka.topics import change_isr
from zkpy.recipes.kafka.znodes import Znodes
from zkpy.testing.proxy import LIMIT_S
from zkpy.testing.realserver import RealServer


@attrs.define
class Place:
    """A root on the server, which all clients of a test have as their chroot."""

    connect: Connect
    server: RealServer
    root: str

    def client(self, proxy=None):
        hosts = self.server.hosts if proxy is None else proxy.hosts
        return self.connect(hosts + self.root)

    def witness(self):
        return Witness(self.client())


class Witness:
    """A client without faults."""

    def __init__(self, client):
        self.client = client
        self.zk = Znodes(client)

    def read(self, path):
        return self.zk.read(path)

    def until(self, path, holds):
        """Wait until the znode meets the condition; returns its data."""
        while True:
            changed = threading.Event()
            found = self.zk.read(path, lambda *_, e=changed: e.set())
            if holds(found):
                return found
            assert changed.wait(LIMIT_S), (path, found)

    def until_children(self, path, holds):
        while True:
            changed = threading.Event()
            found = self.zk.children(path, lambda *_, e=changed: e.set())
            if holds(found):
                return found
            assert changed.wait(LIMIT_S), (path, found)


def until_connected(client):
    connected = threading.Event()

    def listen(state):
        if state == KazooState.CONNECTED:
            connected.set()

    client.add_listener(listen)
    assert client.connected or connected.wait(LIMIT_S)
    client.remove_listener(listen)


def sweep(place, make_proxy, make_fault, scenario):
    """Play the scenario with a fault at its first request, its second, and so on; returns their
    number."""
    number = 0
    while True:
        number += 1
        proxy = make_proxy()
        client = place.client(proxy)
        fault = proxy.arm(make_fault(number))
        scenario(client)
        client.stop()
        proxy.close()
        if not fault.met.is_set():
            return number - 1


@pytest.fixture
def place(connect, server, root):
    connect().create(root)
    return Place(connect, server, root)


@pytest.fixture
def witness(place):
    return place.witness()


@attrs.define
class Scene:
    """Brokers that a test starts and stops, and waits for their state."""

    place: Place
    witness: Witness

    def up(self, *brokers):
        for each in brokers:
            data = encode_broker(Broker.at(each, f"h{each}", 9092))
            self.witness.client.create(paths.broker(each), data, makepath=True)

    def up_as_kafkas(self, broker):
        data = encode_broker(Broker.at(broker, "h", 9092)).replace(b'{"version":5,', b"{")[:-1]
        self.witness.client.create(paths.broker(broker), data + b',"version":5}')

    def down(self, *brokers):
        for each in brokers:
            self.witness.client.delete(paths.broker(each))

    def until_led(self, where, holds):
        def is_such(node):
            return node is not None and bool(holds(decode_leadership(node.data)))

        return decode_leadership(self.witness.until(paths.state(where), is_such).data)

    def until_gone(self, path):
        self.witness.until(path, lambda node: node is None)

    def until_controller(self, broker):
        self.witness.until(
            paths.CONTROLLER,
            lambda n: n is not None and decode_controller(n.data) == broker,
        )

    def replicas(self, where):
        found = self.witness.read(paths.topic(where.topic))
        return decode_topic(where.topic, found.data).partitions[where.partition]

    def change_isr(self, where, *isr):
        """Write the ISR as the partition's leader."""
        now = self.until_led(where, lambda led: led.leader != NO_LEADER)
        change_isr(self.witness.zk, where, isr, leader=now.leader, leader_epoch=now.leader_epoch)

    def epoch(self):
        return decode_epoch(self.witness.read(paths.CONTROLLER_EPOCH).data)


@pytest.fixture
def scene(place, witness):
    return Scene(place, witness)


@pytest.fixture
def start(place):
    """start(2) -> a running controller of broker 2, which stops in the end."""
    made = []

    def run(broker=1, **options):
        made.append(Controller(place.client(), broker, **options))
        made[-1].start()
        return made[-1]

    yield run
    for each in made:
        each.stop()
