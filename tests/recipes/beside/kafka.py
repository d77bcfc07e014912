"""`recipes.kafka` together with Kafka: its last release with ZooKeeper, and one with old
consumers."""

import contextlib

import pytest

from tests.maven import classpath
from tests.recipes.beside.programs import LOGGING, START_S, Java
from tests.recipes.faults import until
from zkpy.recipes.kafka import (
    Broker,
    BrokerRegistration,
    ClusterView,
    Consumer,
    Controller,
    Subscription,
    TopicPartition,
    Znodes,
    create_topic,
    list_brokers,
    request_moves,
)
from zkpy.recipes.kafka.formats import decode_controller, decode_leadership, decode_topic
from zkpy.recipes.kafka.paths import CONTROLLER, owner, state, topic
from zkpy.testing.realserver import free_ports

NEW, OLD = "org.apache.kafka:kafka_2.13:3.9.1", "org.apache.kafka:kafka_2.11:1.1.1"
PROPERTIES = """\
broker.id={id}
listeners=PLAINTEXT://127.0.0.1:{port}
log.dirs={logs}
zookeeper.connect={hosts}
offsets.topic.replication.factor=1
"""


@pytest.fixture
def hosts(connect, server, root):
    connect().create(root)
    return server.hosts + root


@pytest.fixture
def start(hosts, tmp_path):
    """start(coordinates, id) starts a broker; returns its address once it is registered."""
    with contextlib.ExitStack() as stack:

        def start(coordinates, broker_id):
            (port,) = free_ports(1)
            java = Java(classpath(coordinates, LOGGING), tmp_path)
            settings = tmp_path / f"{broker_id}.properties"
            logs = tmp_path / f"logs-{broker_id}"
            settings.write_text(PROPERTIES.format(id=broker_id, port=port, logs=logs, hosts=hosts))
            stack.enter_context(java.running(f"broker-{broker_id}", "kafka.Kafka", settings))
            return java, f"127.0.0.1:{port}"

        yield start


def read(zk, path, decode):
    found = zk.read(path)
    return found and decode(found.data)


@pytest.mark.parametrize("release", [NEW, OLD])
def test_kafka_starts_after_our_controller(release, start, hosts, connect):
    """It accepts the znodes that our controller created, wins the election, and leads our
    topics."""
    zk = Znodes(connect(hosts))
    ours = Controller(connect(hosts), 100)
    ours.start()
    until(lambda: read(zk, CONTROLLER, decode_controller))
    for each in (1, 2):
        start(release, each)
    until(lambda: sorted(list_brokers(zk)) == [1, 2], START_S)
    until(lambda: read(zk, CONTROLLER, decode_controller) in (1, 2), START_S)
    create_topic(zk, "t", assignment={0: [1], 1: [2]})
    view = ClusterView(connect(hosts), ["t"])
    view.start()
    assert view.wait_until_led("t", 2, START_S)
    request_moves(zk, {TopicPartition("t", 0): (2,)})
    moved = TopicPartition("t", 0)
    until(lambda: read(zk, state(moved), decode_leadership).leader == 2, START_S)
    until(lambda: not decode_topic("t", zk.read(topic("t")).data).partitions[0].moving)
    view.stop()
    ours.stop()


def test_kafka_reads_a_python_broker(start, hosts, connect):
    registration = BrokerRegistration(connect(hosts), Broker.at(7, "127.0.0.1", 1))
    registration.start()
    zk = Znodes(connect(hosts))
    create_topic(zk, "t", assignment={0: [7, 1]})
    start(NEW, 1)
    until(lambda: read(zk, state(TopicPartition("t", 0)), decode_leadership), START_S)
    assert read(zk, state(TopicPartition("t", 0)), decode_leadership).leader == 7
    registration.stop()
    until(lambda: read(zk, state(TopicPartition("t", 0)), decode_leadership).leader == 1)


def test_old_consumer_shares_a_group_with_a_python_one(start, hosts, connect):
    """After it has left, the Python consumer gets its partitions, with the offsets that it
    committed."""
    java, broker = start(OLD, 1)
    zk = Znodes(connect(hosts))
    until(lambda: 1 in list_brokers(zk), START_S)
    create_topic(zk, "t", partitions=4)
    ours = Consumer(connect(hosts), "g", Subscription({"t": 1}))
    ours.start()
    every = [TopicPartition("t", number) for number in range(4)]
    until(lambda: len(ours.owned) == 4, START_S)
    for each in every:
        ours.commit(each, 0)
    theirs = ("kafka.tools.ConsoleConsumer", "--zookeeper", hosts, "--topic", "t", "--group", "g")
    with java.running("consumer", *theirs) as output:
        until(lambda: len(ours.owned) == 2, START_S)
        until(lambda: all(zk.read(owner("g", each)) for each in every))
        text = "".join(f"record {number}\n" for number in range(40))
        java.run("kafka.tools.ConsoleProducer", "--broker-list", broker, "--topic", "t", text=text)
        until(lambda: output.read_text().count("record ") >= 20)
    until(lambda: len(ours.owned) == 4, START_S)
    assert sum(ours.offset(each) for each in every) == output.read_text().count("record ")
    ours.stop()
