"""Functions for administrators and for partition leaders: topics, requests, the ISR.

They write znodes on which a controller acts, Kafka's or that of `recipes.kafka.controller`.  Each
function takes `Znodes`, and writes at most once.  It raises UnknownOutcomeError if its session
ended before the answer came, and the znodes do not show the write.
"""

import logging
import random
import re
import uuid
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from typing import Final

import attrs
from kazoo.client import TransactionRequest
from kazoo.exceptions import BadVersionError, NodeExistsError, NoNodeError

from zkpy.recipes.kafka import paths
from zkpy.recipes.kafka.brokers import list_brokers
from zkpy.recipes.kafka.fields import FormatError
from zkpy.recipes.kafka.formats import (
    Leadership,
    Moves,
    Replicas,
    Topic,
    decode_leadership,
    decode_topic,
    encode_config,
    encode_leadership,
    encode_partitions,
    encode_reassignment,
    encode_topic,
    new_uuid,
)
from zkpy.recipes.kafka.paths import TopicPartition
from zkpy.recipes.kafka.placement import check_manual, draw_start, place_replicas
from zkpy.recipes.kafka.znodes import Znode, Znodes
from zkpy.recipes.shared.wait import is_too_large, raise_first

log = logging.getLogger(__name__)

MOST_BYTES: Final = 1_000_000
"""The largest size of a topic's replicas and configuration, which are written in one request."""
_NAME: Final = re.compile(r"[a-zA-Z0-9._-]{1,249}")


class TopicError(ValueError):
    """The topic cannot be created, changed or deleted."""


class TopicExists(TopicError):
    """A topic of this name exists, or one whose metrics would have the same name."""


class StaleLeader(Exception):
    """The partition has another leader, or another leader epoch, than the caller believes."""


def prepare(zk: Znodes) -> None:
    """Create the znodes that Kafka creates at its start."""
    for path in paths.PERSISTENT:
        zk.ensure(path)
    # Replace the empty data that zkpy 0.1.0 wrote with null: Kafka's brokers parse it, and exit.
    data, stat = zk.call(zk.client.get_async, paths.PRODUCER_ID_BLOCK)
    if data == b"":
        with suppress(BadVersionError):
            zk.call(zk.client.set_async, paths.PRODUCER_ID_BLOCK, None, stat.version)


# --- topics ------------------------------------------------------------------------------


def create_topic(
    zk: Znodes,
    name: str,
    partitions: int = 1,
    copies: int = 1,
    *,
    assignment: Mapping[int, Sequence[int]] | None = None,
    config: Mapping[str, str] | None = None,
    dice: random.Random | None = None,
) -> Topic:
    """Create a topic, by writing its configuration and replicas in one transaction.  The controller
    then chooses the leaders.

    Each partition gets `copies` replicas on the live brokers, unless `assignment` names its
    brokers.  Raises TopicExists if the name is taken, and PlacementError if the replicas cannot be
    placed.
    """
    check_name(name)
    _check_collisions(name, zk.children(paths.TOPICS))
    placed = assignment or _place(zk, partitions, copies, dice or random.Random())
    check_manual(placed)
    topic = Topic.of(placed, new_uuid(uuid.uuid4()))
    data, values = encode_topic(topic), encode_config(config or {})
    check_size(name, data + values)
    _write_topic(zk, name, data, values)
    return topic


def check_size(name: str, data: bytes) -> None:
    """Refuse a topic that is too large for a request."""
    if len(data) > MOST_BYTES:
        raise TopicError(f"topic {name} is too large: {len(data)} bytes, at most {MOST_BYTES} fit")


def check_name(name: str) -> None:
    if not _NAME.fullmatch(name) or name in (".", ".."):
        raise TopicError(
            f"{name!r} is not a topic name: use at most 249 letters, digits, '.', '_' and '-'"
        )


def _check_collisions(name: str, existing: Iterable[str]) -> None:
    """Refuse a name that differs from an existing one only in `.` and `_`: Kafka's metrics write
    `_` for `.`."""
    alike = [each for each in existing if each.replace(".", "_") == name.replace(".", "_")]
    if alike:
        raise TopicExists(f"{name} collides with the existing topic {alike[0]}")


def partitions_of(name: str, data: bytes, stat: object = None) -> list[int]:
    """The numbers of a topic's partitions.  As in Kafka, one that cannot be decoded has none."""
    try:
        return sorted(decode_topic(name, data).partitions)
    except FormatError as why:
        log.error("topic %s is treated as empty: %s", name, why)
        return []


def _place(
    zk: Znodes, partitions: int, copies: int, dice: random.Random
) -> Mapping[int, Sequence[int]]:
    racks = {each.broker_id: each.rack for each in list_brokers(zk).values()}
    start, shift = draw_start(racks, dice) if racks else (0, 0)
    return place_replicas(racks, partitions, copies, start=start, shift=shift)


def _write_topic(zk: Znodes, name: str, data: bytes, config: bytes) -> None:
    path, config_path = paths.topic(name), paths.config("topics", name)

    def fill(transaction: TransactionRequest) -> None:
        if has_config:
            transaction.set_data(config_path, config)
        else:
            transaction.create(config_path, config)
        transaction.create(path, data)

    while True:
        for each in (path, config_path):
            zk.ensure(each.rpartition("/")[0])
        has_config = zk.read(config_path) is not None
        why = zk.write(fill, (path, data))
        if why is None:
            return
        raise_first([why], but=(NodeExistsError, NoNodeError))
        if zk.read(path) is not None:
            raise TopicExists(f"topic {name} exists")


def add_partitions(zk: Znodes, name: str, partitions: int) -> Topic:
    """Let a topic grow to a total of `partitions` partitions.  The new ones are placed as if the
    topic had been created with them.  During a move, its target sets their number of replicas."""
    racks = {each.broker_id: each.rack for each in list_brokers(zk).values()}

    def grow(topic: Topic) -> Topic:
        count = len(topic.partitions)
        if sorted(topic.partitions) != list(range(count)) or not count:
            raise TopicError(
                f"{name}: partitions {sorted(topic.partitions)!s:.200} are not numbered from 0"
                " without a gap"
            )
        if partitions < count:
            raise TopicError(f"{name} has {count} partitions, and cannot get fewer: {partitions}")
        first = topic.partitions[0].target
        start = next((i for i, each in enumerate(sorted(racks)) if each >= first[0]), 0)
        more = (
            place_replicas(
                racks, partitions - count, len(first), start=start, first_partition=count
            )
            if partitions > count
            else {}
        )
        grown = {number: Replicas(brokers) for number, brokers in more.items()}
        return attrs.evolve(topic, partitions={**topic.partitions, **grown})

    return update_topic(zk, name, grow)


def update_topic(zk: Znodes, name: str, change: Callable[[Topic], Topic]) -> Topic:
    """Change a topic.  `change` is called again if another client has changed it meanwhile."""
    path = paths.topic(name)
    for found in _versions(zk, path):
        topic = decode_topic(name, found.data)
        wanted = change(topic)
        data = encode_topic(wanted)
        check_size(name, data)
        if wanted == topic or _set(zk, path, data, found):
            return wanted
    raise TopicError(f"there is no topic {name}, or it was deleted during the call")


def _versions(zk: Znodes, path: str) -> Iterator[Znode]:
    """Read a znode again and again, until the one that was read first has been deleted."""
    first = found = zk.read(path)
    while first is not None and found is not None and found.czxid == first.czxid:
        yield found
        found = zk.read(path)


def _set(zk: Znodes, path: str, data: bytes, found: Znode, notice: bytes = b"") -> bool:
    """Write the data, and any notice of a changed ISR.  False if the znode has changed."""

    def fill(transaction: TransactionRequest) -> None:
        transaction.set_data(path, data, found.version)
        if notice:
            transaction.create(paths.isr_change(), notice, sequence=True)

    why = zk.write(fill, (path, data), {path: found.czxid})
    raise_first([why], but=(BadVersionError, NoNodeError))
    return why is None


# --- requests to the controller ------------------------------------------------------------


def delete_topic(zk: Znodes, name: str) -> None:
    """Request a topic's deletion.  It is deleted once every broker has deleted its replicas.  The
    request never concerns a later topic of the same name."""
    path, request = paths.topic(name), paths.delete_topic(name)
    found = zk.read(path)
    if found is None:
        raise TopicError(f"there is no topic {name}")

    def fill(transaction: TransactionRequest) -> None:
        transaction.check(path, -1)
        transaction.create(request)

    zk.ensure(paths.DELETE_TOPICS)
    # After these errors, another client has requested the deletion, or the topic has gone.
    why = zk.write(fill, (request, b""), {path: found.czxid})
    raise_first([why], but=(NodeExistsError, NoNodeError))


def request_moves(zk: Znodes, moves: Moves) -> None:
    """Request other replicas for partitions.  Raises NodeExistsError while an earlier request is
    open, and ValueError for more than a million bytes, which are about 12,000 partitions."""
    _request(zk, paths.REASSIGN_PARTITIONS, encode_reassignment(moves))


def request_preferred(zk: Znodes, partitions: Iterable[TopicPartition]) -> None:
    """Request that the first replica of each partition leads.  Raises the errors of
    `request_moves`."""
    _request(zk, paths.PREFERRED_ELECTION, encode_partitions(partitions))


def _request(zk: Znodes, path: str, data: bytes) -> None:
    if is_too_large(data):
        raise ValueError(f"a request of {len(data)} bytes is too large: name fewer partitions")
    zk.ensure(path.rpartition("/")[0])
    raise_first([zk.write(lambda transaction: transaction.create(path, data), (path, data))])


# --- writes of a partition's leader ---------------------------------------------------------------


def change_isr(
    zk: Znodes, where: TopicPartition, isr: Sequence[int], *, leader: int, leader_epoch: int
) -> Leadership:
    """Write the replicas in sync, as the partition's leader, and notify the controller.

    As in Kafka, this ends the recovery from an unclean election.  Raises StaleLeader if another
    broker leads, or if the leader's epoch has changed.
    """
    path = paths.state(where)
    for found in _versions(zk, path):
        current = decode_leadership(found.data)
        if (current.leader, current.leader_epoch) != (leader, leader_epoch):
            raise StaleLeader(
                f"{where}: broker {leader} does not lead it with epoch {leader_epoch}; its state is"
                f" {current}"
            )
        wanted = attrs.evolve(current, isr=tuple(isr), recovering=False)
        if wanted == current:
            notify_isr(zk, [where])
            return wanted
        zk.ensure(paths.ISR_CHANGES)
        if _set(zk, path, encode_leadership(wanted), found, encode_partitions([where])):
            return wanted
    raise StaleLeader(f"{where} has no state, or its topic was deleted during the call")


def notify_isr(zk: Znodes, partitions: Iterable[TopicPartition]) -> None:
    """Notify the controller that the partitions' ISR has changed."""
    path, data = paths.isr_change(), encode_partitions(partitions)
    zk.ensure(paths.ISR_CHANGES)
    raise_first([zk.write(lambda multi: multi.create(path, data, sequence=True), (path, data))])
