"""Destinations of records: Kafka's own partitioner, and a view that follows the cluster."""

import pytest

from zkpy.recipes.kafka import paths
from zkpy.recipes.kafka.controller import Controller
from zkpy.recipes.kafka.formats import Broker, encode_broker
from zkpy.recipes.kafka.paths import TopicPartition
from zkpy.recipes.kafka.producer import ClusterView, Metadata, NoLeader, choose, murmur2
from zkpy.recipes.kafka.topics import add_partitions, create_topic
from zkpy.testing.proxy import LIMIT_S

BROKERS = {each: Broker.at(each, f"h{each}", 9092) for each in (1, 2)}
METADATA = Metadata(BROKERS, {"t": {0: 1, 1: None, 2: 2}, "dead": {0: None}})


@pytest.mark.parametrize(
    ("key", "expected"),
    [
        (b"21", -973932308),
        (b"foobar", -790332482),
        (b"a-little-bit-long-string", -985981536),
        (b"a-little-bit-longer-string", -1486304829),
        (b"lkjh234lh9fiuh90y23oiuhsafujhadof229phr9h19h89h8", -58897971),
        (b"abc", 479470107),
    ],
)
def test_murmur2_matches_kafkas_tests(key, expected):
    assert murmur2(key) == expected % 2**32


def test_records_without_a_key_go_in_turn_to_partitions_with_a_leader():
    routes = [choose(METADATA, "t", turn=turn) for turn in range(4)]
    assert [each.where.partition for each in routes] == [0, 2, 0, 2]
    assert [each.broker.broker_id for each in routes] == [1, 2, 1, 2]


def test_key_keeps_its_partition():
    """Even while the partition has no leader: elsewhere the order of the key's records would be
    lost."""
    assert choose(METADATA, "t", b"abc").where == TopicPartition("t", 479470107 % 3)
    for key in (b"foobar", b"21", b"x", b"y", b"z"):
        number = (murmur2(key) & 0x7FFFFFFF) % 3
        if number == 1:
            with pytest.raises(NoLeader):
                choose(METADATA, "t", key)
        else:
            assert choose(METADATA, "t", key).where.partition == number


@pytest.mark.parametrize("topic", ["dead", "unknown"])
def test_partition_without_a_leader_is_reported(topic):
    with pytest.raises(NoLeader):
        choose(METADATA, topic)


def test_stop_ends_a_wait(place, spawn):
    view = ClusterView(place.client(), ["t"])
    waited = spawn(view.wait_until_led, "t", 1)
    view.start()
    view.stop()
    assert waited.result(LIMIT_S) is False


def test_view_follows_brokers_and_topics(place, proxy, witness):
    for each, broker in BROKERS.items():
        witness.client.create(paths.broker(each), encode_broker(broker), makepath=True)
    controller = Controller(place.client(), 1)
    controller.start()
    view = ClusterView(place.client(proxy), ["t"])
    view.start()
    create_topic(witness.zk, "t", assignment={0: [1, 2]})
    assert view.wait_until_led("t", 1, LIMIT_S)
    assert choose(view.metadata, "t").broker == BROKERS[1]
    add_partitions(witness.zk, "t", 3)
    assert view.wait_until_led("t", 3, LIMIT_S)
    proxy.expire()
    witness.client.delete(paths.broker(1))

    def has_moved():
        metadata = view.metadata
        return 1 not in metadata.brokers and set(metadata.leaders["t"].values()) == {2}

    view._loop.wait(has_moved, LIMIT_S)
    assert {choose(view.metadata, "t", turn=turn).broker.broker_id for turn in range(3)} == {2}
    assert view.failure is None
    view.stop()
    controller.stop()


def test_one_changed_partition_is_one_read(place, proxy, witness):
    witness.client.create(paths.broker(1), encode_broker(BROKERS[1]), makepath=True)
    controller = Controller(place.client(), 1)
    controller.start()
    create_topic(witness.zk, "t", partitions=30)
    view = ClusterView(place.client(proxy), ["t"])
    view.start()
    assert view.wait_until_led("t", 30, LIMIT_S)
    controller.stop()
    before, path = len(proxy.seen), paths.state(TopicPartition("t", 5))
    witness.client.set(path, witness.read(path).data.replace(b'"leader":1', b'"leader":-1'))
    assert view.wait_until(lambda: view.metadata.leaders["t"][5] is None, LIMIT_S)
    assert [each.path for each in proxy.seen[before:]].count(place.root + path) == 1
    assert len(proxy.seen) - before < 10
    view.stop()
