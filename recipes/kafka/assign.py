"""Assigns partitions to the streams of a group's consumers: range and round robin.

Pure: takes the group's subscriptions and the topics' partitions, and returns the owners.  Every
member computes the whole assignment and claims its own part, so all members must get the same
result from the same znodes.  The orders are therefore those of Kafka 0.8.2 (`PartitionAssignor`),
including Java's comparison of strings and its `hashCode`, and Kafka's consumers can be in the same
group.
"""

import itertools
from collections.abc import Callable, Mapping, Sequence
from typing import Final

from zkpy.recipes.kafka.formats import ThreadId
from zkpy.recipes.kafka.paths import TopicPartition

Members = Mapping[str, Mapping[str, int]]
"""The number of streams, by consumer id and topic."""
Partitions = Mapping[str, Sequence[int]]
Owners = dict[TopicPartition, ThreadId]
Strategy = Callable[[Members, Partitions, str | None], Owners]
"""The last argument limits the result to one consumer's partitions; None returns all."""


class UnequalSubscriptions(ValueError):
    """Raised by zkpy 0.1 where consumers had different topics; kept for programs that name it."""


def assign_range(members: Members, partitions: Partitions, only: str | None = None) -> Owners:
    """Give each stream consecutive partitions, topic by topic; the first streams may get one
    more."""
    owners: Owners = {}
    for topic, threads in threads_by_topic(members).items():
        numbers = sorted(partitions.get(topic, ()))
        share, extra = divmod(len(numbers), len(threads))
        for place, thread in enumerate(threads):
            if only not in (None, thread.consumer):
                continue
            start = share * place + min(place, extra)
            run = numbers[start : start + share + (place < extra)]
            owners |= dict.fromkeys((TopicPartition(topic, number) for number in run), thread)
    return owners


def assign_roundrobin(members: Members, partitions: Partitions, only: str | None = None) -> Owners:
    """Give all partitions of all topics to the streams in turn, in an order that mixes the topics.

    Streams that do not read a topic are skipped, as in Kafka 0.10.2 and later."""
    threads = threads_by_topic(members)
    every = [TopicPartition(topic, n) for topic in threads for n in partitions.get(topic, ())]
    ordered = sorted(every, key=lambda each: (java_hash(f"[{each.topic},{each.partition}]"), each))
    turns = itertools.cycle(sorted({t for its in threads.values() for t in its}, key=_java_order))
    readers = {topic: frozenset(its) for topic, its in threads.items()}
    dealt = {each: next(t for t in turns if t in readers[each.topic]) for each in ordered}
    return {w: thread for w, thread in dealt.items() if only in (None, thread.consumer)}


STRATEGIES: Final[Mapping[str, Strategy]] = {"range": assign_range, "roundrobin": assign_roundrobin}
"""The strategies by their names in Kafka's `partition.assignment.strategy`."""


def threads_by_topic(members: Members) -> dict[str, list[ThreadId]]:
    """Each topic's streams, sorted by their ids as text, so that `-10` comes before `-2`."""
    threads: dict[str, list[ThreadId]] = {}
    for consumer, topics in members.items():
        for topic, streams in topics.items():
            threads.setdefault(topic, []).extend(ThreadId(consumer, n) for n in range(streams))
    known = sorted(topic for topic, its in threads.items() if its)
    return {topic: sorted(threads[topic], key=_java_order) for topic in known}


def _java_order(thread: ThreadId) -> bytes:
    """A sort key that gives Java's order: it compares UTF-16 units, Python compares code points."""
    return str(thread).encode("utf-16-be")


def java_hash(text: str) -> int:
    """Java's String.hashCode: 32 bits, signed."""
    value = 0
    units = text.encode("utf-16-be")
    for high, low in zip(units[::2], units[1::2], strict=True):
        value = (31 * value + (high << 8) + low) & 0xFFFFFFFF
    return value - (1 << 32) if value >> 31 else value
