"""The work of an elected controller: it reads znodes, lets a `Cluster` decide, and writes.

Watches report the znodes to read again.  Their data goes into the `Cluster`, which plans writes and
orders; the znodes of a write that failed are read again.

An error stays with the znode or the order that it concerns, and `Setbacks` says when to try that
one again.  An error that concerns all work, as when the brokers cannot be listed, is raised.
"""

import logging
import time
import weakref
from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from concurrent.futures import Future
from functools import partial
from typing import Any, Final

import attrs
from kazoo.exceptions import NoAuthError, NoNodeError

from zkpy.recipes.kafka import paths
from zkpy.recipes.kafka.brokers import broker_ids, is_kafkas
from zkpy.recipes.kafka.controller.cluster import Cluster, Known, KnownConfig
from zkpy.recipes.kafka.controller.courier import Courier, Tell
from zkpy.recipes.kafka.controller.orders import Replica
from zkpy.recipes.kafka.controller.setbacks import Setbacks
from zkpy.recipes.kafka.controller.steps import (
    Order,
    PutState,
    PutTopic,
    StopReplica,
    Writes,
    touched,
)
from zkpy.recipes.kafka.controller.writer import RACES, Writer
from zkpy.recipes.kafka.controller.writer import ControllerMoved as ControllerMoved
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
    znode_of,
)

log = logging.getLogger(__name__)

UNCLEAN: Final = "unclean.leader.election.enable"
UNKNOWN_EPOCH: Final = 0
MOST_RACES: Final = 5
"""How often a write is refused or unanswered before its znode gets a pause."""
Asked = Sequence[tuple["Callable[[ActiveController], Any]", Future[Any]]]


class NotController(Exception):
    """The request needs the controller, and this broker is not the controller."""


class NotElected(ValueError):
    """A requested election could not be written."""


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
        self.setbacks = Setbacks()
        self.cluster = Cluster(term.epoch, unclean=unclean, held=self.setbacks.held)
        self.has_resigned = False
        self._writer = Writer(zk, term.epoch_version)
        self._courier = None if tell is None else Courier(tell)
        self._note = note
        self._watches = weakref.WeakValueDictionary[str, Callable[..., None]]()
        self._stuck_since: float | None = None
        self.rewritten = 0
        """The number of partitions in the topics whose znodes the last `work` wrote."""
        self._requests: dict[str, Callable[[], None]] = {
            paths.DELETE_TOPICS: self._read_deletions,
            paths.REASSIGN_PARTITIONS: self._read_moves,
            paths.PREFERRED_ELECTION: self._read_preferred,
            paths.ISR_CHANGES: self._read_isr_changes,
        }

    # Called by the controller's loop.

    def take(self) -> None:
        """Read everything; brokers last, so that the first decision knows all the rest."""
        self._read([paths.CONTROLLER, paths.TOPICS, *self._requests])
        self.cluster.inherit_moves(broker_ids(self.zk, None))
        self._read_brokers()

    def work(self, noted: Iterable[str], asked: "Asked") -> None:
        changed, self.rewritten = list(noted), 0
        for key in self.setbacks.take_due(changed):
            if isinstance(key, Replica):
                self.cluster.tell_again(key.where, key.broker)
                continue
            changed.append(str(key))
            for name in names_below(paths.TOPICS, [str(key)]):
                self.cluster.touch(self.cluster.partitions_of(name))
        self._read(changed)
        if any(each.startswith(paths.BROKER_IDS) for each in changed):
            self._read_brokers()
        self._settle()
        for what, answer in asked:
            try:
                answer.set_result(what(self))
            except ControllerMoved as why:
                answer.set_exception(NotController(str(why)))
                raise
            except ValueError as why:
                answer.set_exception(why)
        self.setbacks.report()

    def is_stuck(self, seconds: float) -> bool:
        """Whether for this time no order has got through, or no partition could be written."""
        if not self._fails_everywhere():
            self._stuck_since = None
            return False
        self._stuck_since = self._stuck_since or time.monotonic()
        if time.monotonic() - self._stuck_since < seconds:
            return False
        if self._courier is not None and self._courier.is_failing:
            # The orders that fail may be the only ones to give, so repeat some that have worked.
            for broker, where in self._courier.delivered.items():
                self.cluster.tell_again(where, broker)
            self._settle()
        self._stuck_since = None
        return self._fails_everywhere()

    def _fails_everywhere(self) -> bool:
        is_mute = self._courier is not None and self._courier.is_failing
        return bool(self.setbacks.held) and (is_mute or self.cluster.is_stuck())

    def shut_down(self, broker: int, broker_epoch: int | None) -> list[TopicPartition]:
        self.cluster.start_shutdown(broker, broker_epoch)
        self._settle()
        return self.cluster.led_by(broker)

    def elect_unclean(self, partitions: Sequence[TopicPartition]) -> None:
        """The permission ends with this call, so the call reads the brokers first: the operator
        may just have started the one to elect."""
        self.zk.sync(paths.BROKER_IDS)
        self._read_brokers()
        self._read_states(partitions)
        self.cluster.unclean_once.update(partitions)
        self._settle()
        self.cluster.unclean_once.clear()
        for where in partitions:
            if setback := self.setbacks.held.get(paths.state(where)):
                raise NotElected(f"{where} has no election: {setback.why!r}") from setback.why

    def replica_deleted(self, where: TopicPartition, broker: int, failed: bool) -> None:
        if self.cluster.replica_deleted(where, broker, failed=failed) and failed:
            self.setbacks.fail(Replica(where, broker), OSError("the broker cannot delete it"))
        self._settle()

    def give_up(self) -> None:
        """Resign: delete /controller, and raise ControllerMoved.

        If the request was lost, it has to be sent again: otherwise /controller would still exist
        and be mistaken for a new term of ours.  If only the answer was lost, the next try is
        refused by the fence."""
        self.has_resigned = True
        while failure := self._writer.delete([paths.CONTROLLER], paths.CONTROLLER):
            if not isinstance(failure.why, UNKNOWN_OUTCOME):
                raise failure.why
        raise ControllerMoved("the controller resigned")

    # Reading.

    def _read(self, changed: Iterable[str]) -> None:
        """Read znodes again: topics before their states, and both before the requests."""
        wanted = dict.fromkeys(changed)
        deletions = len(self.cluster.deletions)
        if paths.CONTROLLER in wanted:
            self._read_controller()
        topics = names_below(paths.TOPICS, wanted)
        if paths.TOPICS in wanted:
            names = self.zk.children(paths.TOPICS, self._watch(paths.TOPICS))
            topics += self.cluster.set_topics(names)
        self._read_topics(topics)
        self._read_configs(names_below(paths.config("topics", "")[:-1], wanted))
        self._read_states(filter(None, map(where_of, wanted)))
        # A request to delete that was forgotten with its topic may still exist, or there may be
        # one for a new topic of that name, whose watch has fired already.
        if len(self.cluster.deletions) < deletions or names_below(paths.DELETE_TOPICS, wanted):
            wanted[paths.DELETE_TOPICS] = None
        for path, read in self._requests.items():
            try:
                if path in wanted:
                    read()
            except NoAuthError as why:
                self.setbacks.fail(path, why)

    def _watch(self, path: str) -> Callable[..., None]:
        """The watch for a path: always the same function, so that kazoo keeps it only once."""
        return self._watches.setdefault(path, lambda *_: self._note(path))

    def _fetch(self, names: Iterable[str], *, watched: bool) -> dict[str, Znode | None]:
        """Read many znodes at once.  Those that an ACL hides are left out, and read again later."""
        watches = {path: self._watch(path) if watched else None for path in names}
        asked = {path: self.zk.client.get_async(path, watch) for path, watch in watches.items()}
        found = {}
        for path, answer in asked.items():
            try:
                found[path] = self._await(path, answer, watches[path])
            except NoAuthError as why:
                self.setbacks.fail(path, why)
        return found

    def _await(self, path: str, answer: Any, watch: Callable[..., None] | None) -> Znode | None:
        try:
            data, stat = self.zk.call(lambda: answer)
        except NoNodeError:
            return watch and self.zk.read(path, watch)
        except UNKNOWN_OUTCOME:
            return self.zk.read(path, watch)
        return znode_of(data or b"", stat)

    def _read_controller(self) -> None:
        found = self.zk.read(paths.CONTROLLER, self._watch(paths.CONTROLLER))
        if found is None or found.owner != self.term.session:
            raise ControllerMoved("the znode /controller was deleted")

    def _read_brokers(self) -> None:
        """Read the live brokers.  Without `tell`, the first of Kafka's own brokers ends the term:
        it needs a controller that can send it orders."""
        ids = broker_ids(self.zk, self._watch(paths.BROKER_IDS))
        found = self._fetch(map(paths.broker, ids), watched=False)
        alive = {}
        for each in ids:
            if paths.broker(each) not in found:  # An ACL hides its epoch, but it is alive.
                alive[each] = self.cluster.brokers.get(each, UNKNOWN_EPOCH)
            elif node := found[paths.broker(each)]:
                alive[each] = node.czxid
                if self.cluster.brokers.get(each) == UNKNOWN_EPOCH:  # It has not restarted.
                    self.cluster.brokers[each] = node.czxid
                if self._courier is None and is_kafkas(each, node.data):
                    self.give_up()
        for brokers in self.cluster.changed_brokers(alive):
            self.cluster.set_brokers(brokers)
            self._settle()

    def _read_topics(self, names: Iterable[str]) -> None:
        """As in Kafka, a topic that cannot be decoded counts as having no partitions."""
        changed: list[TopicPartition] = []
        loaded = []
        for path, node in self._fetch(map(paths.topic, names), watched=True).items():
            name = path.rpartition("/")[2]
            known = self.cluster.topics.get(name)
            if node is None:
                self.cluster.forget(name)
            elif known is None or (known.version, known.czxid) != (node.version, node.czxid):
                topic = read_request(node, partial(decode_topic, name), Topic({}))
                changed += self.cluster.set_topic(name, topic, node.version, node.czxid)
                loaded.append(name)
        self._read_configs(loaded)
        self._read_states(changed)

    def _read_configs(self, names: Iterable[str]) -> None:
        """A configuration that cannot be read allows no unclean election."""
        wanted = {paths.config("topics", n): n for n in names if n in self.cluster.topics}
        found = self._fetch(wanted, watched=True)
        for path, name in wanted.items():
            config = KnownConfig() if path in found else KnownConfig(unclean=False)
            if node := found.get(path):
                value = read_request(node, decode_config, {UNCLEAN: "false"}).get(UNCLEAN)
                config = KnownConfig(None if value is None else value == "true", node.version)
            self.cluster.set_config(name, config)

    def _read_states(self, partitions: Iterable[TopicPartition]) -> None:
        wanted = {paths.state(w): w for w in partitions if self.cluster.replicas_of(w)}
        # A move waits for the ISR, and Kafka's brokers before 0.9 send no notification of it.
        moving = {path: None for path, where in wanted.items() if self._is_moving(where)}
        found = self._fetch(moving, watched=True)
        found |= self._fetch((each for each in wanted if each not in moving), watched=False)
        for path, where in wanted.items():
            try:
                if path in found:
                    self.cluster.set_state(where, self._decode_state(found[path]))
                    continue
            except FormatError as why:
                self.setbacks.fail(path, why)
            self.cluster.set_broken(where)

    def _is_moving(self, where: TopicPartition) -> bool:
        replicas = self.cluster.replicas_of(where)
        return replicas is not None and replicas.moving

    def _decode_state(self, node: Znode | None) -> Known | None:
        if node is None:
            return None
        leadership = decode_leadership(node.data)
        if leadership.controller_epoch > self.term.epoch:
            raise FormatError(f"a later controller has written the state {node.data!r}")
        return Known(leadership, node.version)

    def _read_deletions(self) -> None:
        names = self.zk.children(paths.DELETE_TOPICS, self._watch(paths.DELETE_TOPICS))
        self._look_for({each for each in names if each not in self.cluster.topics})
        self._read_states(self.cluster.set_deletions(names))

    def _read_request(self, path: str, decode: Callable[[bytes], Any]) -> tuple[Any, int]:
        """A request for partitions, and its version."""
        node = self.zk.read(path, self._watch(path))
        wanted = read_request(node, decode, {})
        self._look_for({each.topic for each in wanted if not self.cluster.replicas_of(each)})
        return wanted, -1 if node is None else node.version

    def _look_for(self, names: set[str]) -> None:
        """Read the topics that a request names: the request may be newer than the known topics."""
        if names:
            self._read_topics(each for each in self.zk.children(paths.TOPICS) if each in names)

    def _read_moves(self) -> None:
        self.cluster.set_moves(*self._read_request(paths.REASSIGN_PARTITIONS, decode_reassignment))

    def _read_preferred(self) -> None:
        wanted, version = self._read_request(paths.PREFERRED_ELECTION, decode_partitions)
        self._read_states(wanted)
        self.cluster.set_preferred(wanted, asked=version >= 0)

    def _read_isr_changes(self) -> None:
        """Read the changed states, then delete the notifications: if this controller dies in
        between, the next one still finds them."""
        names = self.zk.children(paths.ISR_CHANGES, self._watch(paths.ISR_CHANGES))
        notices = [f"{paths.ISR_CHANGES}/{name}" for name in names]
        found = self._fetch(notices, watched=False).values()
        self._read_states(w for node in found for w in read_request(node, decode_partitions, ()))
        for part in chunks(notices, MOST_OPERATIONS):
            failure = self._writer.delete(part, paths.ISR_CHANGES)
            if failure is not None and isinstance(failure.why, UNKNOWN_OUTCOME):
                self._note(paths.ISR_CHANGES)
            elif failure is not None:
                self.setbacks.fail(failure.path, failure.why)

    # Writing.

    def _settle(self) -> None:
        """Write the planned steps and give the orders, until there are none."""
        races = Counter[str]()
        while True:
            steps, orders = self.cluster.plan(), self.cluster.orders()
            if not steps and not orders:
                return
            self._send(orders)
            doubtful: dict[str, None] = {}
            for part in chunks(steps, MOST_IN_FLIGHT):
                doubtful |= self._write_all(part, races)
            if doubtful:
                self.zk.sync(paths.TOPICS)  # so that the reads see a write whose answer was lost
                self._read(doubtful)

    def _send(self, orders: Sequence[Order]) -> None:
        if self._courier is None:
            for each in orders:
                if isinstance(each, StopReplica) and each.delete:
                    self.cluster.replica_deleted(each.where, each.broker)
        elif orders:
            for replica, why in self._courier.deliver(orders).items():
                self.cluster.told.fail(replica.where, replica.broker)
                self.setbacks.fail(replica, why)

    def _write_all(self, steps: Sequence[Writes], races: Counter[str]) -> dict[str, None]:
        """Write all steps at once.  Returns the paths to read again."""
        doubtful: dict[str, None] = {}
        for step, failure in zip(steps, self._writer.write_all(steps), strict=True):
            if failure is None:
                self.cluster.apply(step)
                if isinstance(step[-1], PutTopic):
                    self.rewritten += len(step[-1].topic.partitions)
                # Watch the ISR of partitions whose move has begun.
                for write in step:
                    if isinstance(write, PutState) and self._is_moving(write.where):
                        self._note(paths.state(write.where))
                continue
            doubtful |= touched(step)
            races[failure.path] += 1
            if races[failure.path] >= MOST_RACES or not isinstance(failure.why, RACES):
                self.setbacks.fail(failure.path, failure.why)
        return doubtful


def names_below(parent: str, among: Iterable[str]) -> list[str]:
    """The names of the paths that are children of `parent`."""
    return [name for above, _, name in (each.rpartition("/") for each in among) if above == parent]


def where_of(path: str) -> TopicPartition | None:
    """The partition of a state's path; None for another path."""
    match path.removeprefix(f"{paths.TOPICS}/").split("/"):
        case [topic, "partitions", number, "state"]:
            return TopicPartition(topic, int(number))
    return None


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
