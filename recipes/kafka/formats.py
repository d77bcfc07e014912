"""Encodes and decodes the contents of Kafka's znodes that recipes use, in all versions (pure).

Each record has the fields of the newest version; `version` is the one that it was read from, or is
written as.  Readers are as tolerant as Kafka's own (`ZkData` of 2.8 to 3.9): they ignore unknown
keys, and read a version above the known ones as the last, since Kafka looks for fields and not for
versions.  Data that makes Kafka fail raises a FormatError.

    /brokers/ids/ID                   Broker            1..5
    /brokers/topics/T                 Topic             1..3
    .../partitions/P/state            Leadership        1
    /controller                       a broker's id     1, 2, and a bare id
    /controller_epoch                 a number
    /config/TYPE/NAME                 a mapping         1
    /isr_change_notification/...      partitions        1
    /admin/reassign_partitions        partitions and replicas  1
    /admin/preferred_replica_election partitions        1
    /consumers/G/ids/C                Subscription      1
    /consumers/G/owners/T/P           a thread's id
    /consumers/G/offsets/T/P          a number
"""

import base64
import re
import uuid
from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Final

import attrs

from zkpy.recipes.kafka.fields import (
    Fields,
    FormatError,
    dump,
    is_number,
    load,
    load_number,
    one_of,
)
from zkpy.recipes.kafka.paths import TopicPartition

PLAINTEXT: Final = "PLAINTEXT"
PROTOCOLS: Final = (PLAINTEXT, "SSL", "SASL_PLAINTEXT", "SASL_SSL")
NO_LEADER: Final = -1
_ENDPOINT: Final = re.compile(r"(.*)://\[?([0-9a-zA-Z\-%._:]*)\]?:(-?[0-9]+)")

# --- brokers -------------------------------------------------------------------------

BROKER_VERSIONS: Final = (1, 2, 3, 4, 5)


@attrs.frozen
class Endpoint:
    """The address of a broker's listener, such as `PLAINTEXT://h1:9092`."""

    listener: str
    host: str | None
    port: int
    protocol: str = PLAINTEXT

    def __str__(self) -> str:
        host = self.host or ""
        return f"{self.listener}://{f'[{host}]' if ':' in host else host}:{self.port}"


NOWHERE: Final = Endpoint("", None, -1)
"""The `host` and `port` of a broker without a plain listener, for clients that read only these."""


@attrs.frozen
class Broker:
    """A live broker.  Its epoch is the czxid of the znode, and not part of the data."""

    broker_id: int
    endpoints: tuple[Endpoint, ...]
    rack: str | None = None
    features: Mapping[str, Mapping[str, int]] = attrs.field(factory=dict)
    """The supported features by name, each with `min_version` and `max_version`."""
    jmx_port: int = -1
    timestamp_ms: int = 0
    version: int = 5

    @classmethod
    def at(cls, broker_id: int, host: str, port: int, rack: str | None = None) -> "Broker":
        """Return a broker with one PLAINTEXT listener."""
        return cls(broker_id, (Endpoint(PLAINTEXT, host, port),), rack)

    @property
    def plain(self) -> Endpoint:
        """The first listener without encryption and authentication."""
        plain = (each for each in self.endpoints if each.protocol == PLAINTEXT)
        return next(plain, NOWHERE)


def encode_broker(broker: Broker) -> bytes:
    """Encode exactly the fields of the broker's `version`; `rack` only if there is one."""
    version = one_of(broker.version, BROKER_VERSIONS, "a broker of version")
    record: dict[str, Any] = {
        "version": version,
        "host": broker.plain.host,
        "port": broker.plain.port,
        "jmx_port": broker.jmx_port,
        "timestamp": str(broker.timestamp_ms),
    }
    later: list[tuple[int, str, Any]] = [
        (2, "endpoints", [str(each) for each in broker.endpoints]),
        (3, "rack", broker.rack),
        (4, "listener_security_protocol_map", {e.listener: e.protocol for e in broker.endpoints}),
        (5, "features", {name: dict(range_) for name, range_ in broker.features.items()}),
    ]
    record |= {name: value for since, name, value in later if version >= since}
    return dump({k: v for k, v in record.items() if k != "rack" or v is not None})


def decode_broker(broker_id: int, data: bytes) -> Broker:
    fields = load(data, f"broker {broker_id}")
    version = fields.number("version")
    if version < 1:
        raise FormatError(f"broker {broker_id}: unsupported version {version}")
    features = fields.inner_or_none("features")
    return Broker(
        broker_id,
        endpoints=_single_endpoint(fields) if version == 1 else _endpoints(fields),
        rack=fields.text("rack") if fields.has("rack") else None,
        features=features and {n: features.inner(n).mapping(int) for n in features.values} or {},
        jmx_port=fields.number("jmx_port"),
        timestamp_ms=fields.timestamp(),
        version=version,
    )


def _single_endpoint(fields: Fields) -> tuple[Endpoint, ...]:
    return (Endpoint(PLAINTEXT, fields.text("host"), fields.number("port")),)


def _endpoints(fields: Fields) -> tuple[Endpoint, ...]:
    protocols = fields.inner_or_none("listener_security_protocol_map")
    named = protocols.mapping(str) if protocols else None
    return tuple(parse_endpoint(text, named) for text in fields.texts("endpoints"))


def parse_endpoint(text: str, protocols: Mapping[str, str] | None = None) -> Endpoint:
    """Decode an endpoint.  Without `protocols`, the listener's name is its protocol, as before
    version 4."""
    match = _ENDPOINT.fullmatch(text)
    if match is None:
        raise FormatError(f"not an endpoint: {text!r}")
    listener = match[1].upper()
    protocol = listener if protocols is None else protocols.get(listener)
    if protocol not in PROTOCOLS:
        raise FormatError(f"endpoint {text!r}: no security protocol is known for {listener}")
    return Endpoint(listener, match[2] or None, int(match[3]), protocol)


# --- topics and partitions ------------------------------------------------------------

TOPIC_VERSIONS: Final = (1, 2, 3)


@attrs.frozen
class Replicas:
    """The brokers of a partition, the preferred leader first, and those that a move adds or
    removes."""

    brokers: tuple[int, ...]
    adding: tuple[int, ...] = ()
    removing: tuple[int, ...] = ()

    @property
    def origin(self) -> tuple[int, ...]:
        """The brokers before the move."""
        return tuple(each for each in self.brokers if each not in self.adding)

    @property
    def target(self) -> tuple[int, ...]:
        """The brokers after the move."""
        return tuple(each for each in self.brokers if each not in self.removing)

    @property
    def moving(self) -> bool:
        return bool(self.adding or self.removing)

    def moved_to(self, target: Sequence[int]) -> "Replicas":
        """Return the replicas during a move to `target`.  The target's brokers come first, followed
        by the brokers that will be removed."""
        brokers = tuple(dict.fromkeys([*target, *self.origin]))
        return Replicas(
            brokers,
            adding=tuple(each for each in brokers if each not in self.origin),
            removing=tuple(each for each in brokers if each not in target),
        )


@attrs.frozen
class Topic:
    """The replicas of a topic's partitions."""

    partitions: Mapping[int, Replicas]
    topic_id: str | None = None
    """The topic's id of 22 characters, or None before Kafka 2.8."""
    version: int = 3

    @classmethod
    def of(cls, assignment: Mapping[int, Sequence[int]], topic_id: str | None = None) -> "Topic":
        """Return a topic with the given brokers for each partition."""
        return cls({number: Replicas(tuple(to)) for number, to in assignment.items()}, topic_id)


def encode_topic(topic: Topic) -> bytes:
    """Encode a topic in its version, or in the first one that has all of its fields.

    A move needs version 2: version 1 does not hold its target, so a controller that reads the topic
    again would start the move again, for ever.  Kafka's readers ignore the version."""
    ordered = sorted(topic.partitions.items())
    needed = 3 if topic.topic_id else 2 if any(each.moving for _, each in ordered) else 1
    version = max(one_of(topic.version, TOPIC_VERSIONS, "a topic of version"), needed)
    record: dict[str, Any] = {
        "version": version,
        "partitions": {str(number): list(each.brokers) for number, each in ordered},
    }
    if version >= 2:
        record["adding_replicas"] = {
            str(n): list(each.adding) for n, each in ordered if each.adding
        }
        removing = {str(n): list(each.removing) for n, each in ordered if each.removing}
        record["removing_replicas"] = removing
    if version >= 3 and topic.topic_id is not None:
        record["topic_id"] = topic.topic_id
    return dump(record)


def decode_topic(name: str, data: bytes) -> Topic:
    """Decode a topic.  Like Kafka, this reads a missing `partitions` as an empty one."""
    fields = load(data, f"topic {name}")
    lists = {
        key: inner.numbered() if (inner := fields.inner_or_none(key)) else {}
        for key in ("partitions", "adding_replicas", "removing_replicas")
    }
    adding, removing = lists["adding_replicas"], lists["removing_replicas"]
    return Topic(
        {
            number: Replicas(brokers, adding.get(number, ()), removing.get(number, ()))
            for number, brokers in sorted(lists["partitions"].items())
        },
        topic_id=fields.text("topic_id") if fields.has("topic_id") else None,
        version=fields.number("version") if fields.has("version") else 1,
    )


@attrs.frozen
class Leadership:
    """A partition's leader and its in-sync replicas, as the znode `state` stores them."""

    leader: int
    isr: tuple[int, ...]
    leader_epoch: int = 0
    controller_epoch: int = 0
    recovering: bool = False
    """True after an unclean election, until the leader has recovered (Kafka 3.2)."""


def encode_leadership(state: Leadership) -> bytes:
    record = {
        "version": 1,
        "leader": state.leader,
        "leader_epoch": state.leader_epoch,
        "controller_epoch": state.controller_epoch,
        "isr": list(state.isr),
    }
    return dump(record | ({"leader_recovery_state": 1} if state.recovering else {}))


def decode_leadership(data: bytes, what: str = "partition state") -> Leadership:
    fields = load(data, what)
    recovery = fields.has("leader_recovery_state") and fields.number("leader_recovery_state")
    if recovery not in (0, 1):
        raise FormatError(f"{what}: unknown leader_recovery_state {recovery}")
    return Leadership(
        leader=fields.number("leader"),
        isr=fields.numbers("isr"),
        leader_epoch=fields.number("leader_epoch"),
        controller_epoch=fields.number("controller_epoch"),
        recovering=bool(recovery),
    )


# --- controller and cluster ------------------------------------------------------------


def encode_controller(broker_id: int, timestamp_ms: int) -> bytes:
    return dump({"version": 1, "brokerid": broker_id, "timestamp": str(timestamp_ms)})


def decode_controller(data: bytes) -> int:
    """The controller's broker id.  Kafka 0.8's first releases wrote nothing else."""
    if is_number(data.decode("latin-1")):
        return int(data)
    return load(data, "controller").number("brokerid")


def decode_epoch(data: bytes) -> int:
    return load_number(data, "controller epoch")


def new_uuid(number: uuid.UUID) -> str:
    """A random UUID in Kafka's form: 22 characters, of which the first is not a dash."""
    text = base64.urlsafe_b64encode(number.bytes).decode().rstrip("=")
    return f"A{text[1:]}" if text.startswith("-") else text


# --- configuration ------------------------------------------------------------------------


def encode_config(values: Mapping[str, str]) -> bytes:
    return dump({"version": 1, "config": dict(values)})


def decode_config(data: bytes) -> dict[str, str]:
    """Decode a configuration; empty data is an empty one."""
    if not data:
        return {}
    inner = load(data, "configuration").inner_or_none("config")
    return inner.mapping(str) if inner else {}


# --- notifications and requests ---------------------------------------------------------------


def encode_partitions(partitions: Iterable[TopicPartition]) -> bytes:
    """Encode the partitions of an ISR change, or of a preferred replica election."""
    named = [{"topic": each.topic, "partition": each.partition} for each in partitions]
    return dump({"version": 1, "partitions": named})


def decode_partitions(data: bytes, what: str = "partitions") -> tuple[TopicPartition, ...]:
    fields = load(data, what)
    named = (
        TopicPartition(each.text("topic"), each.number("partition"))
        for each in fields.inners("partitions")
    )
    return tuple(dict.fromkeys(named))


Moves = Mapping[TopicPartition, tuple[int, ...]]
"""Partitions, and the brokers to which they should move."""


def encode_reassignment(moves: Moves) -> bytes:
    named = [
        {"topic": where.topic, "partition": where.partition, "replicas": list(brokers)}
        for where, brokers in moves.items()
    ]
    return dump({"version": 1, "partitions": named})


def decode_reassignment(data: bytes) -> dict[TopicPartition, tuple[int, ...]]:
    fields = load(data, "reassignment")
    return {
        TopicPartition(each.text("topic"), each.number("partition")): each.numbers("replicas")
        for each in fields.inners("partitions")
    }


# --- consumers of the old high-level client ------------------------------------------------------

STATIC, WHITE_LIST, BLACK_LIST = "static", "white_list", "black_list"
INTERNAL_TOPICS: Final = frozenset(["__consumer_offsets", "__transaction_state"])
"""Patterns do not match these topics."""


@attrs.frozen
class Subscription:
    """What a consumer reads.  `streams` gives the number of streams for each topic.  If `pattern`
    is not STATIC, its one key is a regular expression for topics."""

    streams: Mapping[str, int]
    pattern: str = STATIC
    timestamp_ms: int = 0

    def topics(self, existing: Iterable[str]) -> dict[str, int]:
        """Return the number of streams for each of the existing topics that the consumer reads."""
        if self.pattern == STATIC or not self.streams:
            return {name: self.streams[name] for name in existing if name in self.streams}
        (expression, streams), *_ = self.streams.items()
        return {name: streams for name in existing if self._allows(expression, name)}

    def _allows(self, expression: str, topic: str) -> bool:
        matches = re.fullmatch(clean_filter(expression), topic) is not None
        return matches == (self.pattern == WHITE_LIST) and topic not in INTERNAL_TOPICS


def clean_filter(expression: str) -> str:
    """Turn a topic filter into a regular expression: Kafka reads `a, b` as `a|b`, and drops quotes
    around the whole."""
    return expression.strip().replace(",", "|").replace(" ", "").strip("\"'")


def encode_subscription(subscription: Subscription) -> bytes:
    return dump(
        {
            "version": 1,
            "subscription": dict(subscription.streams),
            "pattern": subscription.pattern,
            "timestamp": str(subscription.timestamp_ms),
        }
    )


def decode_subscription(data: bytes, what: str = "consumer") -> Subscription:
    """Decode a subscription.  An unknown pattern counts as static, since Kafka only compares with
    the other two."""
    fields = load(data, what)
    pattern = fields.text("pattern")
    subscription = Subscription(
        fields.inner("subscription").mapping(int),
        pattern=pattern if pattern in (WHITE_LIST, BLACK_LIST) else STATIC,
        timestamp_ms=fields.timestamp(),
    )
    try:
        subscription.topics([""])
    except (re.error, OverflowError, RecursionError) as why:
        raise FormatError(f"{what}: not a regular expression ({why}): {data!r:.200}") from None
    if any(streams < 1 for streams in subscription.streams.values()):
        raise FormatError(f"{what}: a topic has fewer than 1 stream: {data!r:.200}")
    return subscription


@attrs.frozen
class ThreadId:
    """One stream of a consumer; streams are the owners of partitions."""

    consumer: str
    number: int

    def __str__(self) -> str:
        return f"{self.consumer}-{self.number}"

    def __bytes__(self) -> bytes:
        return str(self).encode()


def decode_offset(data: bytes) -> int:
    return load_number(data, "offset")
