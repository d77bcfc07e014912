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

from collections.abc import AsyncIterator, Iterable, Mapping
from typing import Final

import attrs
from kazoo.client import KazooClient
from kazoo.exceptions import NoAuthError

from zkpy.recipes.kafka import paths
from zkpy.recipes.kafka.brokers import broker_at, broker_ids
from zkpy.recipes.kafka.fields import FormatError
from zkpy.recipes.kafka.formats import Broker, decode_leadership
from zkpy.recipes.kafka.paths import TopicPartition
from zkpy.recipes.kafka.topics import partitions_of
from zkpy.recipes.kafka.worker import Worker
from zkpy.recipes.kafka.znodes import log
from zkpy.recipes.shared.aio import NOTHING, awaitable
from zkpy.recipes.shared.children import Followed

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
    """The partition for a record, and the broker that leads it."""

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
    """Follows the brokers, and the partitions of the given topics.

    `async for` yields `metadata` once it is known, and again after each change, until `stop`."""

    def __init__(self, client: KazooClient, topics: Iterable[str]) -> None:
        super().__init__(client, "producer's view")
        self.topics = tuple(dict.fromkeys(topics))
        self.metadata = Metadata()
        """The live brokers and the leader of each partition, which `choose` takes."""
        self._is_read = False
        """Whether `metadata` was read since the last start."""
        hidden = (NoAuthError,)
        self._brokers = Followed(client, self.wake, paths.broker, broker_at, skips=hidden)
        self._topics = Followed(
            client, self.wake, paths.topic, places_of, awaits=True, skips=hidden
        )
        self._leaders = Followed(
            client, self.wake, paths.state, leader_of, awaits=True, skips=hidden
        )

    def _begin(self) -> None:
        super()._begin()
        self._is_read = False

    def wait_until_led(self, topic: str, partitions: int, timeout_s: float | None = None) -> bool:
        """Wait until the given number of a topic's partitions have a leader.  Returns False after
        the timeout or a stop."""

        def is_led() -> bool:
            leaders = self.metadata.leaders.get(topic, {})
            led = sum(each is not None for each in leaders.values())
            return self._is_read and led >= partitions

        return self.wait_until(is_led, timeout_s)

    wait_until_led_async = awaitable(wait_until_led)

    def __aiter__(self) -> AsyncIterator[Metadata]:
        return self._loop.changes(lambda: self.metadata if self._is_read else NOTHING)

    def step(self) -> float | None:
        """Read the brokers, topics and partitions that have changed.  No watch reports a changed
        ACL, so hidden znodes are tried again after a pause."""
        found = self.zk.follow(self._brokers, broker_ids(self.zk, self.wake))
        brokers = {broker_id: its for broker_id, its in found.items() if its is not None}
        places = [
            each for its in self.zk.follow(self._topics, self.topics).values() for each in its
        ]
        known = self.zk.follow(self._leaders, places)
        leaders: dict[str, dict[int, int | None]] = {name: {} for name in self.topics}
        for where in places:
            leader = known.get(where)
            leaders[where.topic][where.partition] = leader if leader in brokers else None
        with self._loop.change():
            self.metadata, self._is_read = Metadata(brokers, leaders), True
        skipped = self._brokers.skipped or self._topics.skipped or self._leaders.skipped
        return self.PAUSE_S if skipped else None

    def _forget(self) -> None:
        self._brokers.forget()
        self._topics.forget()
        self._leaders.forget()


def places_of(name: str, data: bytes, stat: object) -> list[TopicPartition]:
    return [TopicPartition(name, number) for number in partitions_of(name, data)]


def leader_of(where: TopicPartition, data: bytes, stat: object) -> int | None:
    try:
        return decode_leadership(data).leader
    except FormatError as why:
        log.error("partition %s is treated as leaderless: %s", where, why)
        return None
