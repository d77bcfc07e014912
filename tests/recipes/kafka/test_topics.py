"""Topics and requests on a server, with faults at each request."""

import json
import random

import pytest
from kazoo.exceptions import NodeExistsError, SessionExpiredError
from kazoo.security import READ_ACL_UNSAFE

from tests.recipes.kafka.conftest import (
    sweep,
    until_connected,
)
from zkpy.recipes.kafka import paths
from zkpy.recipes.kafka.formats import (
    Broker,
    Leadership,
    Replicas,
    Topic,
    decode_config,
    decode_leadership,
    decode_partitions,
    decode_reassignment,
    decode_topic,
    encode_broker,
    encode_leadership,
    encode_topic,
)
from zkpy.recipes.kafka.paths import TopicPartition
from zkpy.recipes.kafka.placement import PlacementError
from zkpy.recipes.kafka.topics import (
    StaleLeader,
    TopicError,
    TopicExists,
    add_partitions,
    change_isr,
    create_topic,
    delete_topic,
    prepare,
    request_moves,
    request_preferred,
)
from zkpy.recipes.kafka.znodes import Znodes

P0 = TopicPartition("t", 0)
STATE = Leadership(1, (1, 2), 4, 1)


def with_brokers(witness, *ids):
    for each in ids:
        data = encode_broker(Broker.at(each, f"h{each}", 9092, rack=f"r{each % 2}"))
        witness.client.create(paths.broker(each), data, makepath=True)


def read_topic(witness, name):
    return decode_topic(name, witness.read(paths.topic(name)).data)


def test_prepare_creates_kafkas_znodes(witness):
    prepare(witness.zk)
    prepare(witness.zk)
    assert witness.zk.children("/config") == [
        "brokers",
        "changes",
        "clients",
        "ips",
        "topics",
        "users",
    ]
    assert witness.zk.children("/brokers") == ["ids", "seqid", "topics"]
    for path in paths.PERSISTENT:
        assert witness.client.get(path)[0] is None, f"{path}: Kafka's brokers parse empty data"


def test_empty_producer_ids_of_an_earlier_release_become_null(witness):
    """Kafka's brokers do not start with empty data."""
    witness.client.create(paths.PRODUCER_ID_BLOCK, b"")
    prepare(witness.zk)
    assert witness.client.get(paths.PRODUCER_ID_BLOCK)[0] is None
    witness.client.set(paths.PRODUCER_ID_BLOCK, b"{}")
    prepare(witness.zk)
    assert witness.client.get(paths.PRODUCER_ID_BLOCK)[0] == b"{}"


def test_topic_is_created_with_its_configuration(witness):
    with_brokers(witness, 1, 2, 3, 4)
    dice = random.Random(1)
    topic = create_topic(witness.zk, "t", 5, 2, config={"retention.ms": "1000"}, dice=dice)
    assert read_topic(witness, "t") == topic
    assert sorted(topic.partitions) == [0, 1, 2, 3, 4]
    for replicas in topic.partitions.values():
        assert len({each % 2 for each in replicas.brokers}) == 2, "both replicas are on one rack"
    config = witness.read(paths.config("topics", "t"))
    assert config is not None and decode_config(config.data) == {"retention.ms": "1000"}
    assert json.loads(config.data) == {"version": 1, "config": {"retention.ms": "1000"}}


@pytest.mark.parametrize("name", ["", ".", "..", "a/b", "x" * 250, "\u00e4"])
def test_names_that_kafka_refuses_are_refused(name, witness):
    with pytest.raises(TopicError):
        create_topic(witness.zk, name, assignment={0: [1]})


def test_existing_topic_is_not_created_again(witness):
    create_topic(witness.zk, "a.b", assignment={0: [1]})
    for name in ("a.b", "a_b"):
        with pytest.raises(TopicExists):
            create_topic(witness.zk, name, assignment={0: [1]})
    with pytest.raises(PlacementError):
        create_topic(witness.zk, "t", 1, 1)


def test_too_many_partitions_are_refused(witness):
    """They must fit into one znode."""
    with pytest.raises(TopicError, match="at most"):
        create_topic(witness.zk, "t", assignment={number: [1, 2] for number in range(80_000)})
    create_topic(witness.zk, "t", assignment={0: [1]})
    witness.client.create(paths.broker(1), encode_broker(Broker.at(1, "h1", 9092)), makepath=True)
    with pytest.raises(TopicError, match="at most"):
        add_partitions(witness.zk, "t", 100_000)


def test_topic_with_a_gap_in_its_partitions_does_not_grow(witness):
    witness.client.create(paths.topic("odd"), b'{"partitions":{"1":[1]}}', makepath=True)
    with pytest.raises(TopicError, match=r"partitions \[1\]"):
        add_partitions(witness.zk, "odd", 3)


def test_topic_gets_more_partitions(witness):
    with_brokers(witness, 1, 2, 3)
    before = create_topic(witness.zk, "t", assignment={0: [2, 3]})
    after = add_partitions(witness.zk, "t", 3)
    assert read_topic(witness, "t") == after
    assert after.topic_id == before.topic_id
    assert after.partitions[0] == before.partitions[0]
    assert sorted(after.partitions) == [0, 1, 2]
    assert add_partitions(witness.zk, "t", 3) == after
    with pytest.raises(TopicError, match="cannot get fewer"):
        add_partitions(witness.zk, "t", 2)
    with pytest.raises(TopicError, match="no topic"):
        add_partitions(witness.zk, "u", 2)


def test_requests_wait_for_earlier_ones(witness):
    create_topic(witness.zk, "t", assignment={0: [1]})
    delete_topic(witness.zk, "t")
    assert witness.read(paths.delete_topic("t")) is not None
    with pytest.raises(TopicError):
        delete_topic(witness.zk, "u")
    request_moves(witness.zk, {P0: (2,)})
    request_preferred(witness.zk, [P0])
    moves, preferred = (
        witness.read(paths.REASSIGN_PARTITIONS),
        witness.read(paths.PREFERRED_ELECTION),
    )
    assert moves is not None and decode_reassignment(moves.data) == {P0: (2,)}
    assert preferred is not None and decode_partitions(preferred.data) == (P0,)
    with pytest.raises(NodeExistsError):
        request_moves(witness.zk, {P0: (3,)})


def test_only_the_leader_changes_the_isr(witness):
    witness.client.create(paths.state(P0), encode_leadership(STATE), makepath=True)
    changed = change_isr(witness.zk, P0, [1], leader=1, leader_epoch=4)
    found = witness.read(paths.state(P0))
    assert found is not None and decode_leadership(found.data) == changed
    assert changed == Leadership(1, (1,), 4, 1)
    (name,) = witness.zk.children(paths.ISR_CHANGES)
    note = witness.read(f"{paths.ISR_CHANGES}/{name}")
    assert name == "isr_change_0000000000"
    assert note is not None and decode_partitions(note.data) == (P0,)
    for leader, epoch in ((2, 4), (1, 3)):
        with pytest.raises(StaleLeader):
            change_isr(witness.zk, P0, [1, 2], leader=leader, leader_epoch=epoch)
    with pytest.raises(StaleLeader):
        change_isr(witness.zk, TopicPartition("t", 1), [1], leader=1, leader_epoch=4)


def test_topic_writes_survive_a_fault_at_each_request(fault_at, place, make_proxy, witness):
    """A topic is created, grows and gets another ISR, once. An expired session is reported, and no
    more."""
    with_brokers(witness, 1, 2)

    def scenario(client):
        for path in (paths.TOPICS, paths.ISR_CHANGES, "/config", "/admin"):
            if witness.client.exists(path):
                witness.client.delete(path, recursive=True)
        try:
            act(Znodes(client))
        except SessionExpiredError:
            until_connected(client)
            act(Znodes(client))
        assert sorted(read_topic(witness, "t").partitions) == [0, 1]
        found = witness.read(paths.state(P0))
        assert found is not None and decode_leadership(found.data).isr == (1,)
        assert witness.zk.children(paths.ISR_CHANGES)
        moves = witness.read(paths.REASSIGN_PARTITIONS)
        assert moves is not None and decode_reassignment(moves.data) == {P0: (2,)}

    def act(zk):
        """After an expired session, the caller reads the state and continues."""
        if witness.read(paths.topic("t")) is None:
            create_topic(zk, "t", assignment={0: [1, 2]})
        add_partitions(zk, "t", 2)
        if witness.read(paths.state(P0)) is None:
            witness.client.create(paths.state(P0), encode_leadership(STATE), makepath=True)
        change_isr(zk, P0, [1], leader=1, leader_epoch=4)
        if witness.read(paths.REASSIGN_PARTITIONS) is None:
            request_moves(zk, {P0: (2,)})

    assert sweep(place, make_proxy, fault_at, scenario) >= 10


def test_topic_that_grows_during_a_move_gets_the_replicas_of_the_target(witness):
    with_brokers(witness, 1, 2, 3, 4)
    moving = Topic({0: Replicas((1, 2)).moved_to((3, 4))})
    witness.client.create(paths.topic("t"), encode_topic(moving), makepath=True)
    grown = add_partitions(witness.zk, "t", 2)
    assert grown.partitions[0] == moving.partitions[0]
    assert len(grown.partitions[1].brokers) == 2


def test_client_that_may_not_write_below_admin_creates_topics(witness):
    witness.client.create("/admin", acl=READ_ACL_UNSAFE)
    assert create_topic(witness.zk, "t", assignment={0: [1]}) == read_topic(witness, "t")
