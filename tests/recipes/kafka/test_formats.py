"""The bytes of each znode in every version that Kafka wrote, field by field, in both directions."""

import json
import uuid

import attrs
import pytest

from zkpy.recipes.kafka import formats as f
from zkpy.recipes.kafka.brokers import is_kafkas
from zkpy.recipes.kafka.fields import FormatError, dump_number
from zkpy.recipes.kafka.paths import TopicPartition

# From Kafka's sources: ZkData (2.8 to 3.9), ZkUtils (0.8.2), and releases between them.
BROKERS = [
    (
        '{"jmx_port":-1,"timestamp":"1700000000000","host":"h1","version":1,"port":9092}',
        f.Broker(1, (f.Endpoint("PLAINTEXT", "h1", 9092),), timestamp_ms=1700000000000, version=1),
    ),
    (
        '{"jmx_port":9999,"timestamp":"1700000000000","host":"h1","version":2,"port":9092,'
        '"endpoints":["PLAINTEXT://h1:9092","SSL://h1:9093"]}',
        f.Broker(
            1,
            (f.Endpoint("PLAINTEXT", "h1", 9092), f.Endpoint("SSL", "h1", 9093, "SSL")),
            jmx_port=9999,
            timestamp_ms=1700000000000,
            version=2,
        ),
    ),
    (
        '{"jmx_port":-1,"timestamp":"1700000000000","host":"h1","version":3,"port":9092,'
        '"endpoints":["PLAINTEXT://h1:9092"],"rack":"r1"}',
        f.Broker(
            1,
            (f.Endpoint("PLAINTEXT", "h1", 9092),),
            rack="r1",
            timestamp_ms=1700000000000,
            version=3,
        ),
    ),
    (
        '{"listener_security_protocol_map":{"CLIENT":"SSL","REPLICATION":"PLAINTEXT"},'
        '"endpoints":["CLIENT://h1:9092","REPLICATION://[::1]:9093"],"jmx_port":-1,"host":"::1",'
        '"timestamp":"1700000000000","port":9093,"version":4}',
        f.Broker(
            1,
            (
                f.Endpoint("CLIENT", "h1", 9092, "SSL"),
                f.Endpoint("REPLICATION", "::1", 9093, "PLAINTEXT"),
            ),
            timestamp_ms=1700000000000,
            version=4,
        ),
    ),
    (
        '{"version":5,"host":"h1","port":9092,"jmx_port":-1,"timestamp":"1700000000000",'
        '"endpoints":["PLAINTEXT://h1:9092"],"listener_security_protocol_map":{"PLAINTEXT":"PLAINTEXT"},'
        '"features":{},"rack":"r1"}',
        f.Broker(1, (f.Endpoint("PLAINTEXT", "h1", 9092),), rack="r1", timestamp_ms=1700000000000),
    ),
    (
        '{"features":{"feature":{"min_version":1,"max_version":3}},"version":5,"host":null,"port":-1,'
        '"jmx_port":-1,"timestamp":"0","endpoints":["SASL://h1:9092"],'
        '"listener_security_protocol_map":{"SASL":"SASL_SSL"}}',
        f.Broker(
            1,
            (f.Endpoint("SASL", "h1", 9092, "SASL_SSL"),),
            features={"feature": {"min_version": 1, "max_version": 3}},
        ),
    ),
]

TOPICS = [
    (
        '{"version":1,"partitions":{"0":[1,2],"1":[2,1]}}',
        f.Topic({0: f.Replicas((1, 2)), 1: f.Replicas((2, 1))}, version=1),
    ),
    (
        '{"version":2,"partitions":{"0":[3,1,2],"1":[2,1]},"adding_replicas":{"0":[3]},'
        '"removing_replicas":{"0":[1]}}',
        f.Topic({0: f.Replicas((3, 1, 2), (3,), (1,)), 1: f.Replicas((2, 1))}, version=2),
    ),
    (
        '{"removing_replicas":{},"partitions":{"10":[1]},"topic_id":"5r4ouxkySrOYVBLrVzA0-g",'
        '"adding_replicas":{},"version":3}',
        f.Topic({10: f.Replicas((1,))}, topic_id="5r4ouxkySrOYVBLrVzA0-g"),
    ),
    (
        '{"version":3,"partitions":{},"adding_replicas":{},"removing_replicas":{}}',
        f.Topic({}),
    ),
]

STATES = [
    (
        '{"controller_epoch":1,"leader":1,"version":1,"leader_epoch":0,"isr":[1,2]}',
        f.Leadership(1, (1, 2), 0, 1),
    ),
    (
        '{"controller_epoch":7,"leader":-1,"version":1,"leader_epoch":12,"isr":[2],'
        '"leader_recovery_state":1}',
        f.Leadership(-1, (2,), 12, 7, recovering=True),
    ),
]

A, B = TopicPartition("t", 0), TopicPartition("u", 3)

STATE = (f.encode_leadership, f.decode_leadership)
PARTITIONS = (f.encode_partitions, f.decode_partitions)
SUBSCRIPTION = (f.encode_subscription, f.decode_subscription)

GOLDEN = [
    *(((f.encode_broker, lambda d: f.decode_broker(1, d)), text, value) for text, value in BROKERS),
    *(((f.encode_topic, lambda d: f.decode_topic("t", d)), text, value) for text, value in TOPICS),
    *((STATE, text, value) for text, value in STATES),
    ((dump_number, f.decode_epoch), "1", 1),
    (
        (f.encode_config, f.decode_config),
        '{"version":1,"config":{"retention.ms":"1000"}}',
        {"retention.ms": "1000"},
    ),
    (
        PARTITIONS,
        '{"version":1,"partitions":[{"topic":"t","partition":0},{"topic":"u","partition":3}]}',
        (A, B),
    ),
    (
        (f.encode_reassignment, f.decode_reassignment),
        '{"version":1,"partitions":[{"topic":"t","partition":0,"replicas":[2,3]}]}',
        {A: (2, 3)},
    ),
    (
        SUBSCRIPTION,
        '{"version":1,"subscription":{"t":2},"pattern":"static","timestamp":"1700000000000"}',
        f.Subscription({"t": 2}, timestamp_ms=1700000000000),
    ),
    (
        SUBSCRIPTION,
        '{"version":1,"subscription":{"t.*":1},"pattern":"white_list","timestamp":"0"}',
        f.Subscription({"t.*": 1}, f.WHITE_LIST),
    ),
    ((dump_number, f.decode_offset), "123456789012", 123456789012),
]


@pytest.mark.parametrize(("codec", "text", "value"), GOLDEN, ids=lambda part: str(part)[:50])
def test_each_version_is_read_and_written(codec, text, value):
    encode, decode = codec
    assert decode(text.encode()) == value
    assert as_fields(encode(value)) == as_fields(text.encode())


def as_fields(data):
    """The order of keys does not matter; text that is not JSON is compared unchanged."""
    try:
        return json.loads(data)
    except ValueError:
        return data


@pytest.mark.parametrize(("text", "value"), BROKERS, ids=lambda part: str(part)[:40])
def test_unknown_fields_are_ignored(text, value):
    more = json.dumps(json.loads(text) | {"novelty": [1]}).encode()
    assert f.decode_broker(1, more) == value


def test_unknown_later_version_is_read_as_the_last_known():
    text = BROKERS[4][0].replace('"version":5', '"version":9')
    assert f.decode_broker(1, text.encode()).endpoints == BROKERS[4][1].endpoints
    with pytest.raises(FormatError, match="version 9"):
        f.encode_broker(f.decode_broker(1, text.encode()))


BROKEN = [
    (lambda d: f.decode_broker(1, d), '{"version":0,"jmx_port":1}', "unsupported version 0"),
    (
        lambda d: f.decode_broker(1, d),
        '{"version":1,"jmx_port":1,"host":"h"}',
        "the field port is missing",
    ),
    (lambda d: f.decode_broker(1, d), '{"version":"5","jmx_port":1}', "is not of type int"),
    (lambda d: f.decode_broker(1, d), '{"version":2,"jmx_port":1,"endpoints":["h:1"]}', "endpoint"),
    (
        lambda d: f.decode_broker(1, d),
        '{"version":4,"jmx_port":1,"endpoints":["A://h:1"],"listener_security_protocol_map":{}}',
        "no security protocol",
    ),
    (lambda d: f.decode_topic("t", d), '{"partitions":{"x":[1]}}', "not a number"),
    (lambda d: f.decode_topic("t", d), '{"partitions":{"0":[true]}}', "items that are not int"),
    (lambda d: f.decode_topic("t", d), "[]", "not a JSON object"),
    (lambda d: f.decode_topic("t", d), "\xff", "not JSON"),
    (
        f.decode_leadership,
        '{"leader":1,"leader_epoch":0,"controller_epoch":1}',
        "the field isr is missing",
    ),
    (
        f.decode_leadership,
        '{"leader":1,"leader_epoch":0,"controller_epoch":1,"isr":[1],"leader_recovery_state":2}',
        "leader_recovery_state 2",
    ),
    (f.decode_epoch, "one", "not a decimal"),
    (f.decode_offset, "1_0", "not a decimal"),
    (f.decode_subscription, '{"subscription":{}}', "the field pattern is missing"),
    (
        f.decode_subscription,
        '{"subscription":{"*":1},"pattern":"white_list","timestamp":"0"}',
        "not a regular expression",
    ),
    (
        f.decode_subscription,
        '{"subscription":{"a{99999999999999999999}":1},"pattern":"white_list","timestamp":"0"}',
        "not a regular expression",
    ),
    (
        f.decode_subscription,
        f'{{"subscription":{{"{"(" * 5000}{")" * 5000}":1}},"pattern":"black_list"}}',
        "not a regular expression",
    ),
    (f.decode_subscription, '{"subscription":{"t":0},"pattern":"static"}', "fewer than 1 stream"),
    (f.decode_leadership, "[" * 100_000, "not JSON"),
    (lambda data: f.decode_topic("t", data), f'{{"partitions":{{"{"1" * 5000}":[1]}}}}', "number"),
    (f.decode_controller, "1" * 5000, "not JSON"),
]


@pytest.mark.parametrize(("decode", "text", "complaint"), BROKEN, ids=lambda part: str(part)[:40])
def test_data_on_which_kafka_fails_are_refused(decode, text, complaint):
    with pytest.raises(FormatError, match=complaint):
        decode(text.encode("latin-1"))


def test_controller_is_read_in_all_versions():
    text = b'{"version":1,"brokerid":1,"timestamp":"1700000000000"}'
    assert f.encode_controller(1, 1700000000000) == text
    later = b'{"version":2,"brokerid":1,"timestamp":"17","kraftControllerEpoch":-1}'
    assert [f.decode_controller(each) for each in (text, later, b"4")] == [1, 1, 4]


def test_missing_parts_are_read_as_empty_ones():
    assert f.decode_config(b"") == {}
    assert f.decode_topic("t", b'{"version":1}').partitions == {}


def test_uuid_has_kafkas_form():
    assert f.new_uuid(uuid.UUID("e6be28bb-1932-4ab3-9854-12eb573034fa")) == "5r4ouxkySrOYVBLrVzA0-g"
    assert not f.new_uuid(uuid.UUID(int=0xF8 << 120)).startswith("-")


def test_move_needs_a_topic_of_version_two():
    """Version 1 has no fields for it, and the controller would start the move again for ever."""
    moving = f.Topic({0: f.Replicas((1, 2), (2,), (1,))}, version=1)
    assert f.decode_topic("t", f.encode_topic(moving)) == attrs.evolve(moving, version=2)
    named = attrs.evolve(moving, topic_id="5r4ouxkySrOYVBLrVzA0-g")
    assert f.decode_topic("t", f.encode_topic(named)) == attrs.evolve(named, version=3)


def test_kafkas_own_brokers_are_recognised():
    """Kafka 3.9.1 wrote the first registration."""
    kafkas = (
        b'{"features":{},"listener_security_protocol_map":{"PLAINTEXT":"PLAINTEXT"},"endpoints":'
        b'["PLAINTEXT://127.0.0.1:29092"],"jmx_port":-1,"port":29092,"host":"127.0.0.1",'
        b'"version":5,"timestamp":"1797911113770"}'
    )
    assert is_kafkas(1, kafkas)
    assert not is_kafkas(1, b"not JSON")
    assert all(is_kafkas(1, text.encode()) for text, broker in BROKERS if broker.version < 5)
    for _, broker in BROKERS:
        assert not is_kafkas(1, f.encode_broker(broker))


def test_replicas_of_a_move_have_kafkas_order():
    """The example in Kafka's comment on partition reassignment."""
    moving = f.Replicas((1, 2, 3)).moved_to((4, 5, 6))
    assert moving == f.Replicas((4, 5, 6, 1, 2, 3), (4, 5, 6), (1, 2, 3))
    assert (moving.origin, moving.target) == ((1, 2, 3), (4, 5, 6))
    assert moving.moved_to((1, 7)) == f.Replicas((1, 7, 2, 3), (7,), (2, 3))


@pytest.mark.parametrize(
    ("subscription", "expected"),
    [
        (f.Subscription({"a": 2, "gone": 1}), {"a": 2}),
        (f.Subscription({"a, b*": 3}, f.WHITE_LIST), {"a": 3, "bb": 3}),
        (f.Subscription({'"a|c"': 3}, f.BLACK_LIST), {"bb": 3}),
        (f.Subscription({}, f.WHITE_LIST), {}),
    ],
)
def test_subscription_selects_topics(subscription, expected):
    internal = ["__consumer_offsets", "__transaction_state"]
    assert subscription.topics(["a", "bb", *internal]) == expected
