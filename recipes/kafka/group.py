"""A consumer group: the data that its members see, and their decisions.

`wanted_by` computes the partitions that a consumer should own, from data that all members see
alike; `plan_change` computes the partitions to release and to claim.  `GroupReader` reads these
data, and again what has changed.
"""

from collections.abc import Callable, Mapping, Sequence
from functools import partial

import attrs
from kazoo.client import KazooClient
from kazoo.exceptions import NoAuthError

from zkpy.recipes.kafka import paths
from zkpy.recipes.kafka.assign import Owners, Strategy
from zkpy.recipes.kafka.fields import FormatError
from zkpy.recipes.kafka.formats import Subscription, ThreadId, decode_subscription
from zkpy.recipes.kafka.paths import TopicPartition
from zkpy.recipes.kafka.topics import partitions_of
from zkpy.recipes.kafka.znodes import Znodes, log
from zkpy.recipes.shared.children import Followed


@attrs.frozen
class GroupView:
    """The data in ZooKeeper that decides the ownership of partitions."""

    members: Mapping[str, Subscription]
    """The subscriptions by consumer id."""
    partitions: Mapping[str, Sequence[int]]
    """The partitions of all existing topics."""
    brokers: int
    """The number of live brokers."""


def wanted_by(consumer: str, view: GroupView, strategy: Strategy) -> Owners | None:
    """The partitions for this consumer.  None without live brokers: like Kafka's consumers, it then
    changes nothing."""
    if not view.brokers:
        return None
    topics = list(view.partitions)
    members = {each: view.members[each].topics(topics) for each in sorted(view.members)}
    return strategy(members, view.partitions, consumer)


def explain_idleness(subscription: Subscription, view: GroupView) -> str:
    """Why a consumer with this subscription gets no partition."""
    if not view.brokers:
        return "no broker is registered"
    if view.partitions.keys().isdisjoint(subscription.topics(list(view.partitions))):
        return f"it finds no topic for its subscription to {', '.join(subscription.streams)}"
    return "other members of its group get all partitions of its topics"


@attrs.frozen
class Change:
    """The steps from the owned to the wanted partitions: first release, then claim."""

    release: tuple[TopicPartition, ...]
    claim: Mapping[TopicPartition, ThreadId]


def plan_change(owned: Owners, wanted: Owners | None) -> Change:
    """The change from `owned` to `wanted`.  A partition that stays with its stream is left alone,
    so it has an owner all the time."""
    if wanted is None:
        return Change((), {})
    release = tuple(where for where, thread in owned.items() if wanted.get(where) != thread)
    claim = {where: thread for where, thread in wanted.items() if owned.get(where) != thread}
    return Change(release, claim)


# --- reading ------------------------------------------------------------------------------


class GroupReader:
    """Each watch is set before the data is read, and calls `wake`."""

    def __init__(self, client: KazooClient, group: str, wake: Callable[..., None]) -> None:
        self._group, self._wake = group, wake
        hidden = (NoAuthError,)
        self._members = Followed(client, wake, partial(paths.group_id, group), decode, skips=hidden)
        """A member's znode never changes, but the member may return with other topics."""
        self._topics = Followed(client, wake, paths.topic, partitions_of, awaits=True, skips=hidden)

    @property
    def has_skipped(self) -> bool:
        """Whether an ACL hid a member or a topic at the last read."""
        return bool(self._members.skipped or self._topics.skipped)

    def read(self, zk: Znodes) -> GroupView:
        directories = [paths.group_ids(self._group), paths.BROKER_IDS, paths.TOPICS]
        listed = zk.ask_all(partial(zk.client.get_children_async, watch=self._wake), directories)
        for path in directories:
            if path not in listed:
                listed[path] = zk.children(path, self._wake)  # This watches for its creation.
        ids, brokers, topics = (sorted(listed[path]) for path in directories)
        found = zk.follow(self._members, ids)
        members = {name: its for name, its in found.items() if its is not None}
        wanted = (topic for each in members.values() for topic in each.topics(topics))
        return GroupView(members, zk.follow(self._topics, wanted), len(brokers))

    def forget(self) -> None:
        self._members.forget()
        self._topics.forget()


def decode(consumer: str, data: bytes, stat: object) -> Subscription | None:
    """A member's subscription.  None if it is being written, or cannot be decoded: otherwise such a
    member would stop the whole group."""
    if not data:
        return None
    try:
        return decode_subscription(data, f"consumer {consumer}")
    except FormatError as why:
        log.error("a member is treated as having no subscriptions: %s", why)
        return None
