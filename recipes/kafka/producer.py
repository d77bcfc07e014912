"""A producer's view of brokers and topics, kept up to date by watches: it says where to send
records.

    view = ClusterView(client, ["t"])
    view.start()
    route = choose(view.metadata, "t", key=b"k")      # a partition, and the broker that leads it

Since 0.8, Kafka's producers ask the brokers for this; before, they read ZooKeeper, as this module
does.  `Metadata` is replaced as a whole; `choose` is pure.  A record with a key goes to the
partition that Kafka's own partitioner chooses (murmur2 over all partitions, with or without a
leader); records without a key go to the partitions with a leader, in turn.

While the connection is SUSPENDED, the last view stays, and may be outdated: a broker that has lost
its leadership refuses the record.  After an expired session everything is read again.
"""

from collections.abc import Iterable, Mapping
from typing import Final

import attrs
from kazoo.client import KazooClient

from zkpy.recipes.kafka import paths
from zkpy.recipes.kafka.brokers import list_brokers
from zkpy.recipes.kafka.fields import FormatError
from zkpy.recipes.kafka.formats import Broker, decode_leadership
from zkpy.recipes.kafka.paths import TopicPartition
from zkpy.recipes.kafka.topics import partitions_of
from zkpy.recipes.kafka.worker import Worker
from zkpy.recipes.kafka.znodes import Znode, log

_SEED: Final = 0x9747B28C
_MIX: Final = 0x5BD1E995
_WORD: Final = 0xFFFFFFFF


class NoLeader(LookupError):
    """The topic is unknown, or the partition has no leader at present."""


@attrs.frozen
class Metadata:
    """The live brokers, and the leader of each partition."""

    brokers: Mapping[int, Broker] = attrs.field(factory=dict)
    leaders: Mapping[str, Mapping[int, int | None]] = attrs.field(factory=dict)
    """The leaders by topic and partition; None if there is no live leader."""


@attrs.frozen
class Route:
    where: TopicPartition
    broker: Broker


def choose(metadata: Metadata, topic: str, key: bytes | None = None, turn: int = 0) -> Route:
    """Choose the partition and the broker for a record.  For records without a key, pass a counter
    as `turn`, which spreads them over the partitions.  Raises NoLeader."""
    leaders = metadata.leaders.get(topic, {})
    numbers = sorted(leaders)
    if key is None:
        numbers = [each for each in numbers if leaders[each] is not None]
    if not numbers:
        raise NoLeader(f"{topic}: none of its {len(leaders)} partitions has a leader")
    place = turn if key is None else murmur2(key) & 0x7FFFFFFF
    number = numbers[place % len(numbers)]
    leader = leaders[number]
    if leader is None:
        raise NoLeader(f"{topic}-{number} has no leader")
    return Route(TopicPartition(topic, number), metadata.brokers[leader])


def murmur2(data: bytes) -> int:
    """The 32-bit hash with which Kafka's clients spread keys over partitions."""
    whole = len(data) & ~3
    value = _SEED ^ len(data)
    for start in range(0, whole, 4):
        word = int.from_bytes(data[start : start + 4], "little") * _MIX & _WORD
        word = (word ^ word >> 24) * _MIX & _WORD
        value = value * _MIX & _WORD ^ word
    if len(data) > whole:
        value = (value ^ int.from_bytes(data[whole:], "little")) * _MIX & _WORD
    value = (value ^ value >> 13) * _MIX & _WORD
    return value ^ value >> 15


class ClusterView(Worker):
    """Follows the brokers, and the partitions of the given topics."""

    def __init__(self, client: KazooClient, topics: Iterable[str]) -> None:
        super().__init__(client, "producer's view")
        self.topics = tuple(dict.fromkeys(topics))
        self.metadata = Metadata()
        """The live brokers and the leader of each partition, which `choose` takes."""

    def wait_until_led(self, topic: str, partitions: int, timeout_s: float | None = None) -> bool:
        """Wait until the given number of a topic's partitions have a leader.  Returns False after
        the timeout or a stop."""

        def is_led() -> bool:
            leaders = self.metadata.leaders.get(topic, {})
            return sum(each is not None for each in leaders.values()) >= partitions

        return self.wait_until(is_led, timeout_s)

    def step(self) -> None:
        """Read everything again, with watches; this takes one read for each followed partition."""
        brokers = list_brokers(self.zk, self.wake)
        leaders = {name: self._read_topic(name, brokers) for name in self.topics}
        with self._loop.change():
            self.metadata = Metadata(brokers, leaders)

    def _read_topic(self, name: str, brokers: Mapping[int, Broker]) -> dict[int, int | None]:
        node = self.zk.read(paths.topic(name), self.wake)
        numbers = [] if node is None else partitions_of(name, node)
        wanted = [TopicPartition(name, number) for number in numbers]
        found = self.zk.read_all(map(paths.state, wanted), self.wake)
        missing = [each for each in wanted if found[paths.state(each)] is None]
        for each in missing:
            found[paths.state(each)] = self.zk.read(paths.state(each), self.wake)
        return {w.partition: _leader(found[paths.state(w)], brokers) for w in wanted}


def _leader(node: Znode | None, brokers: Mapping[int, Broker]) -> int | None:
    try:
        leader = decode_leadership(node.data).leader if node is not None else None
    except FormatError as why:
        log.error("a partition is treated as leaderless: %s", why)
        return None
    return leader if leader in brokers else None
