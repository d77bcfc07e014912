"""The work of an elected controller: it reads znodes, lets a `Cluster` decide, and writes.

Watches report the znodes to read again.  Their data goes into the `Cluster`, which plans writes;
the znodes of a refused write are read again.  Every write is fenced with the controller's epoch,
and raises ControllerMoved once there is another controller.
"""

import logging
from collections.abc import Callable, Iterable, Sequence
from concurrent.futures import Future
from typing import Any, Final

import attrs
from kazoo.client import TransactionRequest
from kazoo.exceptions import BadVersionError, NodeExistsError, NoNodeError, NotEmptyError

from zkpy.recipes.kafka import paths
from zkpy.recipes.kafka.brokers import is_kafkas, read_brokers
from zkpy.recipes.kafka.controller.cluster import Cluster, Known
from zkpy.recipes.kafka.controller.steps import (
    DropTopic,
    Order,
    PutState,
    StopReplica,
    Writes,
    add_write,
    touched,
)
from zkpy.recipes.kafka.fields import FormatError
from zkpy.recipes.kafka.formats import (
    Topic,
    decode_config,
    decode_leadership,
    decode_partitions,
    decode_reassignment,
    decode_topic,
)
from zkpy.recipes.kafka.paths import TopicPartition
from zkpy.recipes.kafka.znodes import (
    MOST_IN_FLIGHT,
    MOST_OPERATIONS,
    UNKNOWN_OUTCOME,
    Znode,
    Znodes,
    chunks,
)
from zkpy.recipes.shared.wait import first_error

log = logging.getLogger(__name__)

Tell = Callable[[Sequence[Order]], object]
CHECKS: Final = 2
"""The number of checks at the head of each transaction."""
UNCLEAN: Final = "unclean.leader.election.enable"
ANY_VERSION: Final = -1
REFUSALS: Final = (BadVersionError, NoNodeError, NodeExistsError, NotEmptyError)
"""Errors after which another client has written first: read again, and decide again."""
Asked = Sequence[tuple["Callable[[ActiveController], Any]", Future[Any]]]


class ControllerMoved(Exception):
    """Another broker is the controller, or will be."""


class NotController(Exception):
    """The request needs the controller, and this broker is not the controller."""


@attrs.frozen
class Term:
    """One term of a controller."""

    broker_id: int
    epoch: int
    epoch_version: int
    """The version of the znode /controller_epoch; every write checks it."""
    session: int


class ActiveController:
    """The data and the work of a controller during one term."""

    def __init__(
        self, zk: Znodes, term: Term, note: Callable[[str], None], tell: Tell | None, unclean: bool
    ) -> None:
        self.zk, self.term = zk, term
        self.cluster = Cluster(term.epoch, unclean=unclean)
        self._tell = tell
        self._note = note
        self._watches: dict[str, Callable[..., None]] = {}
        self._readers: dict[str, Callable[[], None]] = {
            paths.CONTROLLER: self._read_controller,
            paths.BROKER_IDS: self._read_brokers,
            paths.TOPICS: self._read_topics,
            paths.DELETE_TOPICS: self._read_deletions,
            paths.REASSIGN_PARTITIONS: self._read_moves,
            paths.PREFERRED_ELECTION: self._read_preferred,
            paths.ISR_CHANGES: self._read_isr_changes,
        }

    # Called by the controller's loop.

    def take(self) -> None:
        """Read everything; brokers last, so that the first decision knows all the rest."""
        for path in self._readers:
            if path != paths.BROKER_IDS:
                self._read(path)
        self._read(paths.BROKER_IDS)

    def work(self, noted: Iterable[str], asked: "Asked") -> None:
        for path in noted:
            self._read(path)
        self._settle()
        for what, answer in asked:
            try:
                answer.set_result(what(self))
            except ControllerMoved as why:
                answer.set_exception(NotController(str(why)))
                raise
            except ValueError as why:
                answer.set_exception(why)

    def shut_down(self, broker: int, broker_epoch: int | None) -> list[TopicPartition]:
        self.cluster.start_shutdown(broker, broker_epoch)
        self._settle()
        return self.cluster.led_by(broker)

    def elect_unclean(self, partitions: Iterable[TopicPartition]) -> None:
        self.cluster.unclean_once |= dict.fromkeys(partitions)
        self._settle()

    def replica_deleted(self, where: TopicPartition, broker: int, failed: bool) -> None:
        self.cluster.replica_deleted(where, broker, failed=failed)
        self._settle()

    def give_up(self) -> None:
        """Resign: delete /controller, and raise ControllerMoved.

        If the request was lost, it has to be sent again: otherwise /controller would still exist
        and be mistaken for a new term of ours.  If only the answer was lost, the next try is
        refused by the fence."""
        resigned = False
        while not resigned:
            transaction = self._fenced()
            transaction.delete(paths.CONTROLLER)
            resigned = self._commit(transaction)
        raise ControllerMoved("the controller resigned")

    # Reading.

    def _read(self, path: str) -> None:
        asked = len(self.cluster.deletions)
        reader = self._readers.get(path)
        if reader is not None:
            reader()
        elif path.endswith("/state"):
            self._read_states([where_of(path)])
        else:
            self._load_topics([path.rpartition("/")[2]])
        if len(self.cluster.deletions) < asked and path != paths.DELETE_TOPICS:
            # A request to delete was forgotten with its topic.  Its znode may still exist, or there
            # may be one for a new topic of that name, whose watch has fired already.
            self._read_deletions()

    def _watch(self, path: str) -> Callable[..., None]:
        """The watch for a path: always the same function, so that kazoo keeps it only once."""
        return self._watches.setdefault(path, lambda *_: self._note(path))

    def _read_controller(self) -> None:
        found = self.zk.read(paths.CONTROLLER, self._watch(paths.CONTROLLER))
        if found is None or found.owner != self.term.session:
            raise ControllerMoved("/controller is not ours")

    def _read_brokers(self) -> None:
        """Read the live brokers.  Without `tell`, the first of Kafka's own brokers ends the term:
        it needs a controller that can send it orders."""
        found = read_brokers(self.zk, self._watch(paths.BROKER_IDS))
        if self._tell is None and any(is_kafkas(each, node.data) for each, node in found.items()):
            self.give_up()
        alive = {broker_id: node.czxid for broker_id, node in found.items()}
        for brokers in self.cluster.changed_brokers(alive):
            self._send(self.cluster.set_brokers(brokers))
            self._settle()

    def _read_topics(self) -> None:
        names = self.zk.children(paths.TOPICS, self._watch(paths.TOPICS))
        self._load_topics(self.cluster.set_topics(names))

    def _load_topics(self, names: Sequence[str]) -> None:
        found = {n: self.zk.read(paths.topic(n), self._watch(paths.topic(n))) for n in names}
        configs = self.zk.read_all(paths.config("topics", name) for name in names)
        wanted: list[TopicPartition] = []
        for name, node in found.items():
            if node is not None:
                wanted += self._load_topic(name, node, configs[paths.config("topics", name)])
        self._read_states([each for each in wanted if each not in self.cluster.states])

    def _load_topic(self, name: str, node: Znode, config: Znode | None) -> list[TopicPartition]:
        """Load a topic.  As in Kafka, one that cannot be decoded counts as having no partitions."""
        topic = read_request(node, lambda data: decode_topic(name, data), Topic({}))
        values = read_request(config, decode_config, {})
        self.cluster.set_topic(name, topic, node.version, node.czxid)
        self.cluster.set_unclean(name, values[UNCLEAN] == "true" if UNCLEAN in values else None)
        return [TopicPartition(name, number) for number in topic.partitions]

    def _read_states(self, wanted: Sequence[TopicPartition]) -> None:
        moving = [each for each in wanted if self._is_moving(each)]
        still = [each for each in wanted if each not in moving]
        found = self.zk.read_all(map(paths.state, still))
        for each in moving:
            # A move waits for the ISR, and Kafka's brokers before 0.9 send no notification of it.
            found[paths.state(each)] = self.zk.read(
                paths.state(each), self._watch(paths.state(each))
            )
        for where in wanted:
            self._load_state(where, found[paths.state(where)])

    def _is_moving(self, where: TopicPartition) -> bool:
        replicas = self.cluster.replicas_of(where)
        return replicas is not None and replicas.moving

    def _load_state(self, where: TopicPartition, node: Znode | None) -> None:
        """Load a partition's state.  A state that cannot be decoded, or that a later controller has
        written, is not overwritten."""
        leadership = read_request(node, decode_leadership, None)
        late = leadership is not None and leadership.controller_epoch > self.term.epoch
        if node is None:
            self.cluster.set_state(where, None)
        elif leadership is None or late:
            log.error(
                "partition %s is left alone: cannot use its state %r, written by a later controller"
                " or not in Kafka's format",
                where,
                node.data,
            )
            self.cluster.set_broken(where)
        else:
            self.cluster.set_state(where, Known(leadership, node.version))

    def _read_deletions(self) -> None:
        names = self.zk.children(paths.DELETE_TOPICS, self._watch(paths.DELETE_TOPICS))
        called_off = self.cluster.set_deletions(names)
        self._read_states(list(called_off))
        self._send(self.cluster.restore(called_off))

    def _read_moves(self) -> None:
        node = self.zk.read(paths.REASSIGN_PARTITIONS, self._watch(paths.REASSIGN_PARTITIONS))
        moves = read_request(node, decode_reassignment, {})
        self.cluster.set_moves(moves, -1 if node is None else node.version)

    def _read_preferred(self) -> None:
        node = self.zk.read(paths.PREFERRED_ELECTION, self._watch(paths.PREFERRED_ELECTION))
        wanted = read_request(node, decode_partitions, ())
        self.cluster.set_preferred(wanted, asked=node is not None)

    def _read_isr_changes(self) -> None:
        """Read the changed states, then delete the notifications: if this controller dies in
        between, the next one still finds them."""
        names = self.zk.children(paths.ISR_CHANGES, self._watch(paths.ISR_CHANGES))
        found = self.zk.read_all(f"{paths.ISR_CHANGES}/{name}" for name in names)
        changed: dict[TopicPartition, None] = {}
        for node in found.values():
            changed |= dict.fromkeys(read_request(node, decode_partitions, ()))
        known = [each for each in changed if self.cluster.replicas_of(each) is not None]
        self._read_states(known)
        for part in chunks(list(found), MOST_OPERATIONS):
            if not self._delete_all(part):
                self._note(paths.ISR_CHANGES)

    # Writing.

    def _settle(self) -> None:
        """Write the planned steps, until there are none."""
        while steps := self.cluster.plan():
            for part in chunks(steps, MOST_IN_FLIGHT):
                self._write_all(part)
        self._send(self.cluster.orders())
        if self.cluster.plan():
            self._settle()

    def _send(self, orders: Sequence[Order]) -> None:
        if self._tell is not None and orders:
            self._tell(orders)
        elif self._tell is None:
            for each in orders:
                if isinstance(each, StopReplica) and each.delete:
                    self.cluster.replica_deleted(each.where, each.broker)

    def _write_all(self, steps: Sequence[Writes]) -> None:
        """Write all steps at once.  Those that may not be written are read again."""
        self._make_room(steps)
        asked = [self._write(step) for step in steps]
        orders: list[Order] = []
        doubtful: dict[str, None] = {}
        for step, answer in zip(steps, asked, strict=True):
            if answer is not None and self._is_written(answer):
                orders += self.cluster.apply(step)
                # Watch the ISR of partitions whose move has begun.
                for write in step:
                    if isinstance(write, PutState) and self._is_moving(write.where):
                        self._note(paths.state(write.where))
            else:
                doubtful |= touched(step)
        self._send(orders)
        for path in doubtful:
            # Read a path again, after a sync, so that all earlier requests are visible. For a
            # topic, also check whether it still exists.
            self.zk.sync(path)
            if path.startswith(f"{paths.TOPICS}/") and not path.endswith("/state"):
                self._read(paths.TOPICS)
            self._read(path)

    def _make_room(self, steps: Sequence[Writes]) -> None:
        """Create the parent znodes of new partition states."""
        new = [w.where for step in steps for w in step if isinstance(w, PutState) and w.is_new]
        for topic in dict.fromkeys(each.topic for each in new):
            self._create_if_missing([paths.partitions(topic)])
        self._create_if_missing([paths.partition(each) for each in new])

    def _create_if_missing(self, names: Sequence[str]) -> None:
        asked = []
        for name in names:
            transaction = self._fenced()
            transaction.create(name, b"")
            asked.append(transaction.commit_async())
        for answer in asked:
            try:
                self._is_written(answer)
            except UNKNOWN_OUTCOME:  # If it is missing, the state is refused, and planned again.
                continue

    def _write(self, step: Writes) -> Any:
        """Send a step.  None if one of several transactions failed before the last."""
        drop = next((each for each in step if isinstance(each, DropTopic)), None)
        if drop is not None:
            return self._drop_topic(drop)
        transaction = self._fenced()
        for write in step:
            add_write(transaction, write)
        return transaction.commit_async()

    def _fenced(self) -> TransactionRequest:
        transaction = self.zk.transaction()
        transaction.check(paths.CONTROLLER_EPOCH, self.term.epoch_version)
        transaction.check(paths.CONTROLLER, 0)
        return transaction

    def _commit(self, transaction: TransactionRequest) -> bool:
        return self._is_written(transaction.commit_async())

    def _is_written(self, answer: Any) -> bool:
        """Whether the transaction was committed.  ControllerMoved if the fence refused it."""
        try:
            results = list(self.zk.call(lambda: answer))
        except UNKNOWN_OUTCOME:
            return False
        if any(isinstance(each, BadVersionError | NoNodeError) for each in results[:CHECKS]):
            raise ControllerMoved("the server refused a write: there is another controller")
        why = first_error(results)
        if why is not None and not isinstance(why, REFUSALS):
            raise why
        return why is None

    def _drop_topic(self, drop: DropTopic) -> Any:
        """Delete a topic: first the znodes below it; at last, in one transaction, the topic itself,
        its configuration and the request.

        If the controller dies on the way, the request remains for the next one.  If the answer to
        the last transaction is lost, a client may create the topic again before the controller
        knows of the deletion: so each transaction checks that the request still exists.
        """
        found = self.zk.read(paths.topic(drop.name))
        if found is None or found.czxid != drop.czxid:
            return None
        for part in chunks(self._below(paths.topic(drop.name)), MOST_OPERATIONS):
            transaction = self._fenced()
            transaction.check(paths.topic(drop.name), drop.version)
            transaction.check(paths.delete_topic(drop.name), ANY_VERSION)
            for path in part:
                transaction.delete(path)
            if not self._commit(transaction):
                return None
        return self._end_topic(drop)

    def _end_topic(self, drop: DropTopic) -> Any:
        transaction = self._fenced()
        transaction.delete(paths.topic(drop.name), drop.version)
        if self.zk.read(paths.config("topics", drop.name)) is not None:
            transaction.delete(paths.config("topics", drop.name))
        transaction.delete(paths.delete_topic(drop.name))
        return transaction.commit_async()

    def _below(self, path: str) -> list[str]:
        """All descendants, children before their parents."""
        children = [f"{path}/{name}" for name in self.zk.children(path)]
        return [each for child in children for each in (*self._below(child), child)]

    def _delete_all(self, names: Sequence[str]) -> bool:
        if not names:
            return True
        transaction = self._fenced()
        for name in names:
            transaction.delete(name)
        return self._commit(transaction)


def where_of(path: str) -> TopicPartition:
    """The partition of a state's path."""
    *_, topic, _, number, _ = path.split("/")
    return TopicPartition(topic, int(number))


def read_request(node: Znode | None, decode: Callable[[bytes], Any], empty: Any) -> Any:
    """Decode a znode.  One that cannot be decoded counts as empty; such a request is deleted, like
    one that is done."""
    if node is None:
        return empty
    try:
        return decode(node.data)
    except FormatError as why:
        log.error("a znode is ignored: %s", why)
        return empty
