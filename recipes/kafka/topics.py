"""Functions for administrators and for partition leaders: topics, requests, the ISR.

They write znodes on which a controller acts, Kafka's or that of `recipes.kafka.controller`.  Each
function takes `Znodes`, and after a lost answer finds out whether its write was carried out.
"""

import logging
import random
import re
import uuid
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from typing import Final

import attrs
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
from zkpy.recipes.kafka.znodes import UNKNOWN_OUTCOME, Znode, Znodes
from zkpy.recipes.shared.wait import first_error, raise_first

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
    for path in (paths.TOPICS, paths.config("topics", "")[:-1]):
        zk.ensure(path)
    _write_topic(zk, name, data, values)
    return topic


def check_size(name: str, data: bytes) -> None:
    """Refuse data that is too large for a request.

    A server refuses it by closing the connection, which a client takes for one more lost answer:
    the request would be sent again for ever."""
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
    """Write a new topic.  Its id is unique, so it is recognised if the answer was lost."""
    while True:
        transaction = zk.transaction()
        if zk.read(paths.config("topics", name)) is None:
            transaction.create(paths.config("topics", name), config)
        else:
            transaction.set_data(paths.config("topics", name), config)
        transaction.create(paths.topic(name), data)
        try:
            why = first_error(zk.commit(transaction))
        except UNKNOWN_OUTCOME:
            zk.sync(paths.TOPICS)
        else:
            if why is None:
                return
            if not isinstance(why, NodeExistsError | NoNodeError):
                raise why
        found = zk.read(paths.topic(name))
        if found is not None:
            if found.data == data:
                return
            raise TopicExists(f"topic {name} exists")


def add_partitions(zk: Znodes, name: str, partitions: int) -> Topic:
    """Let a topic grow to a total of `partitions` partitions.  The new ones are placed as if the
    topic had been created with them."""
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
        first = topic.partitions[0].brokers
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
    while True:
        found = zk.read(path)
        if found is None:
            raise TopicError(f"there is no topic {name}")
        topic = decode_topic(name, found.data)
        wanted = change(topic)
        data = encode_topic(wanted)
        check_size(name, data)
        if wanted == topic or _set(zk, path, data, found.version):
            return wanted


def _set(zk: Znodes, path: str, data: bytes, version: int) -> bool:
    """Whether the data is certainly written."""
    try:
        zk.call(zk.client.set_async, path, data, version)
    except BadVersionError:
        return False
    except UNKNOWN_OUTCOME:
        zk.sync(path)
        return False
    return True


# --- requests to the controller ------------------------------------------------------------


def delete_topic(zk: Znodes, name: str) -> None:
    """Request a topic's deletion.  It is deleted once every broker has deleted its replicas."""
    if zk.read(paths.topic(name)) is None:
        raise TopicError(f"there is no topic {name}")
    zk.ensure(paths.delete_topic(name))


def request_moves(zk: Znodes, moves: Moves) -> None:
    """Request other replicas for partitions.  Raises NodeExistsError while an earlier request is
    open."""
    _request(zk, paths.REASSIGN_PARTITIONS, encode_reassignment(moves))


def request_preferred(zk: Znodes, partitions: Iterable[TopicPartition]) -> None:
    """Request that the first replica of each partition leads.  Raises NodeExistsError while an
    earlier request is open."""
    _request(zk, paths.PREFERRED_ELECTION, encode_partitions(partitions))


def _request(zk: Znodes, path: str, data: bytes) -> None:
    zk.ensure(path.rpartition("/")[0])
    try:
        zk.call(zk.client.create_async, path, data)
    except UNKNOWN_OUTCOME:
        zk.sync(path)
        found = zk.read(path)
        if found is None or found.data != data:
            _request(zk, path, data)


# --- writes of a partition's leader ---------------------------------------------------------------


def change_isr(
    zk: Znodes, where: TopicPartition, isr: Sequence[int], *, leader: int, leader_epoch: int
) -> Leadership:
    """Write the replicas in sync, as the partition's leader, and notify the controller.

    As in Kafka, this ends the recovery from an unclean election.  Raises StaleLeader if another
    broker leads, or if the leader's epoch has changed.
    """
    path = paths.state(where)
    while True:
        found = zk.read(path)
        current = _check_leader(where, found, leader, leader_epoch)
        assert found is not None
        wanted = attrs.evolve(current, isr=tuple(isr), recovering=False)
        if wanted == current or _set(zk, path, encode_leadership(wanted), found.version):
            notify_isr(zk, [where])
            return wanted


def _check_leader(
    where: TopicPartition, found: Znode | None, leader: int, leader_epoch: int
) -> Leadership:
    current = None if found is None else decode_leadership(found.data)
    if current is None or (current.leader, current.leader_epoch) != (leader, leader_epoch):
        raise StaleLeader(
            f"{where}: broker {leader} does not lead it with epoch {leader_epoch}; its state is"
            f" {current}"
        )
    return current


def notify_isr(zk: Znodes, partitions: Iterable[TopicPartition]) -> None:
    """Notify the controller that the partitions' ISR has changed.  A second notice does no harm."""
    zk.ensure(paths.ISR_CHANGES)
    transaction = zk.transaction()
    transaction.create(paths.isr_change(), encode_partitions(partitions), sequence=True)
    while True:
        try:
            raise_first(zk.commit(transaction))
            return
        except UNKNOWN_OUTCOME:
            zk.sync(paths.ISR_CHANGES)
            transaction.committed = False
