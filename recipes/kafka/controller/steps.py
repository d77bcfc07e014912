"""What a controller does: its writes, and its orders to brokers.

A step is a tuple of writes, which are carried out together.  Versions are known before the answer:
a write that requires version v leaves version v + 1.
"""

import attrs
from kazoo.client import TransactionRequest

from zkpy.recipes.kafka import paths
from zkpy.recipes.kafka.formats import (
    Leadership,
    Moves,
    Replicas,
    Topic,
    encode_leadership,
    encode_reassignment,
    encode_topic,
)
from zkpy.recipes.kafka.paths import TopicPartition


@attrs.frozen
class PutState:
    """Write a partition's leadership; create it if `version` is None."""

    where: TopicPartition
    leadership: Leadership
    version: int | None

    @property
    def is_new(self) -> bool:
        return self.version is None


@attrs.frozen
class CheckConfig:
    """Check that the configuration that allows an unclean election is unchanged, or that the topic
    still has none if `version` is None."""

    name: str
    version: int | None


@attrs.frozen
class PutTopic:
    """Write a topic's replicas."""

    name: str
    topic: Topic
    version: int


@attrs.frozen
class DropTopic:
    """Delete a topic whose replicas are all deleted, and the request to delete it."""

    name: str
    version: int
    czxid: int


@attrs.frozen
class DropDeletion:
    """Delete the request to delete a topic that does not exist."""

    name: str


@attrs.frozen
class PutMoves:
    """Write the moves that are still open; if there are none, delete the znode."""

    moves: Moves
    version: int


@attrs.frozen
class DropPreferred:
    """Delete the requests for preferred leaders, as all are done or impossible."""


Write = PutState | CheckConfig | PutTopic | DropTopic | DropDeletion | PutMoves | DropPreferred
Writes = tuple[Write, ...]


def add_write(transaction: TransactionRequest, write: Write) -> None:
    match write:
        case PutState(where, leadership, None):
            transaction.create(paths.state(where), encode_leadership(leadership))
        case PutState(where, leadership, int(version)):
            transaction.set_data(paths.state(where), encode_leadership(leadership), version)
        case CheckConfig(_, None):  # ZooKeeper has no check for a missing znode.
            transaction.create(path_of(write), b"")
            transaction.delete(path_of(write))
        case CheckConfig(_, int(version)):
            transaction.check(path_of(write), version)
        case PutTopic(name, topic, version):
            transaction.set_data(paths.topic(name), encode_topic(topic), version)
        case DropDeletion(name):
            transaction.delete(paths.delete_topic(name))
        case PutMoves(moves, version) if moves:
            transaction.set_data(paths.REASSIGN_PARTITIONS, encode_reassignment(moves), version)
        case PutMoves(_, version):
            transaction.delete(paths.REASSIGN_PARTITIONS, version)
        case DropPreferred():
            transaction.delete(paths.PREFERRED_ELECTION)


def path_of(write: Write) -> str:
    """The znode that pauses after an error of this write."""
    match write:
        case PutState(where):
            return paths.state(where)
        case CheckConfig(name):
            return paths.config("topics", name)
        case PutTopic(name):
            return paths.topic(name)
        case DropTopic(name) | DropDeletion(name):
            return paths.delete_topic(name)
        case PutMoves():
            return paths.REASSIGN_PARTITIONS
    return paths.PREFERRED_ELECTION


def touched(writes: Writes) -> dict[str, None]:
    """The paths to read again after a step that was not committed.  Its topic may be gone, or have
    been created again."""
    found = dict.fromkeys(map(path_of, writes))
    match writes[-1]:
        case PutState(TopicPartition(name)) | PutTopic(name) | DropTopic(name):
            found[paths.topic(name)] = None
    return found


# --- orders to brokers ---------------------------------------------------------------------


@attrs.frozen
class LeaderAndIsr:
    """Tell `brokers` the partition's new leader, ISR and epochs."""

    where: TopicPartition
    brokers: tuple[int, ...]
    leadership: Leadership
    replicas: Replicas


@attrs.frozen
class StopReplica:
    """Tell `broker` to stop following, and to delete the replica if `delete` is set."""

    where: TopicPartition
    broker: int
    delete: bool


Order = LeaderAndIsr | StopReplica
