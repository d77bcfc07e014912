"""A controller's view of the cluster, and the decisions that follow from it.

Pure: it takes the state, and returns writes and orders.  The loop (`active.py`) reports what it
has read, gets steps from `plan`, writes each step in one fenced transaction, and passes it to
`apply` once it is committed.  After a refusal or a lost answer, it reads those znodes again.
`apply` only saves that read: it calls the same setters, so both ways have the same effects.

Each setter notes the partitions that its change concerns; `plan` and `orders` look at no others.
"""

from collections.abc import Collection, Iterable, Mapping
from typing import Final

import attrs

from zkpy.recipes.kafka import paths
from zkpy.recipes.kafka.controller.orders import Told
from zkpy.recipes.kafka.controller.partition import Partition, Step, next_step, start_move
from zkpy.recipes.kafka.controller.steps import (
    CheckConfig,
    DropDeletion,
    DropPreferred,
    DropTopic,
    Order,
    PutMoves,
    PutState,
    PutTopic,
    Write,
    Writes,
)
from zkpy.recipes.kafka.formats import Leadership, Moves, Replicas, Topic
from zkpy.recipes.kafka.paths import TopicPartition

MOST_TOGETHER: Final = 100
"""The number of partitions whose replicas change in one transaction.  Their states fit into a
request beside the largest topic."""


@attrs.frozen
class Known:
    """A leadership, and the version of its znode."""

    leadership: Leadership
    version: int


@attrs.frozen
class KnownTopic:
    topic: Topic
    version: int
    czxid: int
    """The znode's czxid, which differs from that of a later topic with the same name."""


@attrs.frozen
class KnownConfig:
    unclean: bool | None = None
    """Whether the topic allows unclean elections; None if it has no such setting."""
    version: int | None = None
    """None if the znode does not exist."""


class StaleBroker(ValueError):
    """A controlled shutdown was refused: the broker is dead, or has registered again since."""


@attrs.define
class Cluster:
    """Everything that a controller knows."""

    epoch: int
    """The controller's epoch."""
    brokers: dict[int, int] = attrs.field(factory=dict)
    """The live brokers and their epochs."""
    leaving: set[int] = attrs.field(factory=set)
    topics: dict[str, KnownTopic] = attrs.field(factory=dict)
    configs: dict[str, KnownConfig] = attrs.field(factory=dict)
    states: dict[TopicPartition, Known] = attrs.field(factory=dict)
    deletions: dict[str, None] = attrs.field(factory=dict)
    """The topics to delete."""
    last_epochs: dict[TopicPartition, int] = attrs.field(factory=dict)
    """The leader epochs of states that a cancelled deletion may have deleted."""
    moves: dict[TopicPartition, tuple[int, ...]] = attrs.field(factory=dict)
    moves_version: int = -1
    """The version of the znode with the requests; -1 if it does not exist."""
    preferred: dict[TopicPartition, None] = attrs.field(factory=dict)
    preferred_asked: bool = False
    """Whether the znode with requests for preferred leaders exists."""
    broken: set[TopicPartition] = attrs.field(factory=set)
    """Partitions whose state cannot be read: they are left alone until it can."""
    held: Collection[object] = ()
    """The paths that pause after an error.  No step writes them, or relies on them."""
    unclean: bool = False
    """Whether unclean elections are allowed for topics without a setting of their own."""
    unclean_once: set[TopicPartition] = attrs.field(factory=set)
    """The partitions of the operator's request for an unclean election that is being handled."""
    told: Told = attrs.field(factory=Told)
    _unsettled: dict[TopicPartition, None] = attrs.field(factory=dict)
    """The partitions that may need a write."""
    _untold: dict[TopicPartition, None] = attrs.field(factory=dict)
    """The partitions that need no write, and may need orders."""
    _droppable: dict[str, None] = attrs.field(factory=dict)
    """The deletions that may be complete."""
    _moved: set[TopicPartition] = attrs.field(factory=set)
    """The requested moves that are done, or impossible."""

    # Queries.

    def partitions_of(self, name: str) -> list[TopicPartition]:
        known = self.topics.get(name)
        return [TopicPartition(name, each) for each in known.topic.partitions] if known else []

    def replicas_of(self, where: TopicPartition) -> Replicas | None:
        known = self.topics.get(where.topic)
        return known.topic.partitions.get(where.partition) if known else None

    def partition(self, where: TopicPartition) -> Partition | None:
        """The partition's data for `partition.py`.  None if it is missing or broken."""
        replicas, known = self.replicas_of(where), self.states.get(where)
        if replicas is None or where in self.broken:
            return None
        return Partition(
            replicas,
            known.leadership if known else None,
            online=frozenset(self.brokers) - self.leaving,
            leaving=frozenset(self.leaving),
            unclean=where in self.unclean_once or self._allows_unclean(where.topic),
            prefer=where in self.preferred,
            deleting=where.topic in self.told.doomed,
        )

    def _allows_unclean(self, name: str) -> bool:
        config = self.configs.get(name)
        if config is None or paths.config("topics", name) in self.held:
            return False
        return self.unclean if config.unclean is None else config.unclean

    def led_by(self, broker: int) -> list[TopicPartition]:
        """The partitions that a broker still leads: the answer to a controlled shutdown."""
        return [w for w, known in self.states.items() if known.leadership.leader == broker]

    def is_stuck(self) -> bool:
        """Whether there are topics, and errors hold up all of them."""
        states = (paths.state(where) for name in self.topics for where in self.partitions_of(name))
        is_held = all(each in self.held for each in states)
        return is_held and any(str(each).startswith(f"{paths.TOPICS}/") for each in self.held)

    # Changes that the loop has read.

    def touch(self, partitions: Iterable[TopicPartition]) -> None:
        """Let `plan` and `orders` look at these partitions again."""
        for where in partitions:
            self._unsettled[where] = None
            self._untold.pop(where, None)

    def changed_brokers(self, alive: Mapping[int, int]) -> list[dict[int, int]]:
        """The sets of brokers to plan for, one after the other; the last one is `alive`.

        A broker that died and came back between two reads has another epoch.  Other brokers must
        first take over its partitions, as if its death had been seen: it may have lost its last
        records.
        """
        same = {each: epoch for each, epoch in alive.items() if self.brokers.get(each) == epoch}
        bounced = any(each in self.brokers for each in alive if each not in same)
        fresh = {each: epoch for each, epoch in alive.items() if each not in self.brokers}
        return [same | fresh, dict(alive)] if bounced else [dict(alive)]

    def set_brokers(self, alive: Mapping[int, int]) -> None:
        if gone := self.brokers.keys() - alive.keys():
            self.told.forget_brokers(gone)
            self.leaving -= gone
        if changed := self.brokers.keys() ^ alive.keys():
            self._touch_brokers(changed)
        self.brokers = dict(sorted(alive.items()))

    def _touch_brokers(self, brokers: set[int]) -> None:
        self.touch(
            TopicPartition(name, number)
            for name, known in self.topics.items()
            for number, replicas in known.topic.partitions.items()
            if not brokers.isdisjoint(replicas.brokers)
        )
        # The ISR has other brokers than the replicas if an operator has edited the topic.
        self.touch(w for w, its in self.states.items() if brokers.intersection(its.leadership.isr))
        self.touch(w for w, its in self.told.surplus.items() if not brokers.isdisjoint(its))

    def set_topics(self, names: Iterable[str]) -> list[str]:
        """Forget topics that are gone, and return the new ones, which must be read."""
        present = dict.fromkeys(names)
        for name in [each for each in self.topics if each not in present]:
            self.forget(name)
        return [each for each in present if each not in self.topics]

    def set_topic(self, name: str, topic: Topic, version: int, czxid: int) -> list[TopicPartition]:
        """Set a topic's data, and return the partitions whose replicas are new or have changed.

        Another czxid means that the known topic was deleted and a new one created: then all data
        of the old one is dropped, with the request to delete it."""
        if name in self.topics and self.topics[name].czxid != czxid:
            self.forget(name)
        before = self.topics[name].topic.partitions if name in self.topics else {}
        self.topics[name] = KnownTopic(topic, version, czxid)
        for number in before.keys() - topic.partitions.keys():
            self._forget_partition(TopicPartition(name, number))
        changed = {n: now for n, now in topic.partitions.items() if before.get(n) != now}
        for number, now in changed.items():
            had = was.brokers if (was := before.get(number)) and was.moving else ()
            self.told.set_surplus(TopicPartition(name, number), had, now.brokers)
        if name in self.told.doomed:
            self.told.doom(name, changed)
        self._review_deletion(name)
        found = [TopicPartition(name, number) for number in changed]
        self.touch(found)
        return found

    def set_config(self, name: str, config: KnownConfig) -> None:
        if name in self.topics:
            self.configs[name] = config
            if self._allows_unclean(name):
                self.touch(self.partitions_of(name))

    def set_state(self, where: TopicPartition, known: Known | None) -> None:
        self.broken.discard(where)
        self.touch([where])
        if known is None:
            self.states.pop(where, None)
        else:
            self.states[where] = known
            self.last_epochs.pop(where, None)

    def set_broken(self, where: TopicPartition) -> None:
        self.set_state(where, None)
        self.broken.add(where)

    def set_deletions(self, names: Iterable[str]) -> list[TopicPartition]:
        """Set the topics to delete.  Returns the partitions whose deletion had begun and is
        cancelled: the loop must read their states again."""
        before, self.deletions = self.deletions, dict.fromkeys(names)
        self._droppable = dict(self.deletions)
        gone = [each for each in before if each not in self.deletions]
        begun = [w for name in gone if name in self.told.doomed for w in self.partitions_of(name)]
        self.last_epochs |= {
            where: known.leadership.leader_epoch
            for where in begun
            if (known := self.states.get(where))
        }
        for name in (*gone, *(each for each in self.deletions if each not in before)):
            self.touch(self.partitions_of(name))
            self._review_deletion(name)
        return begun

    def _review_deletion(self, name: str) -> None:
        """Begin or cancel the deletion of a topic.  It waits for the topic's moves."""
        known = self.topics.get(name)
        partitions = known.topic.partitions if known else {}
        wanted = known is not None and name in self.deletions
        wanted = wanted and not any(each.moving for each in partitions.values())
        if wanted == (name in self.told.doomed):
            return
        self.touch(self.partitions_of(name))
        if wanted:
            self.told.doom(name, partitions)
            self._droppable[name] = None
        else:
            self.told.call_off(name)

    def set_moves(self, moves: Moves, version: int) -> None:
        self.touch(where for where, target in moves.items() if self.moves.get(where) != target)
        self._moved = {where for where in self._moved if self.moves[where] == moves.get(where)}
        self.moves, self.moves_version = dict(moves), version

    def inherit_moves(self, brokers: Collection[int]) -> None:
        """Assume that any of these brokers still has a replica that a finished move has removed.

        A controller gives the orders of a move before it deletes the request.  If the request is
        still there, the last controller may have ended before it gave them."""
        for where, target in self.moves.items():
            if self.replicas_of(where) == Replicas(target):
                self.told.set_surplus(where, brokers, target)

    def set_preferred(self, partitions: Iterable[TopicPartition], asked: bool) -> None:
        self.preferred, self.preferred_asked = dict.fromkeys(partitions), asked
        self.touch(self.preferred)

    def start_shutdown(self, broker: int, broker_epoch: int | None = None) -> None:
        """Begin a broker's controlled shutdown.  StaleBroker if it is not alive with this epoch
        (KIP-380)."""
        known = self.brokers.get(broker)
        if known is None or (broker_epoch is not None and broker_epoch < known):
            raise StaleBroker(
                f"broker {broker} asked with epoch {broker_epoch}, but its present epoch is {known}"
            )
        self.leaving.add(broker)
        self._touch_brokers({broker})

    def replica_deleted(self, where: TopicPartition, broker: int, *, failed: bool = False) -> bool:
        """Note a broker's answer to a StopReplica that deletes.  False if that order is void."""
        self._droppable[where.topic] = None
        return self.told.answer(where, broker, failed)

    def tell_again(self, where: TopicPartition, broker: int) -> None:
        self.told.forget(where, broker)
        self.touch([where])

    def forget(self, name: str) -> None:
        """Forget a topic that is gone, with the request to delete it."""
        if name not in self.topics:
            self._droppable[name] = None
            return
        self.told.call_off(name)
        for where in self.partitions_of(name):
            self._forget_partition(where)
        del self.topics[name]
        self.deletions.pop(name, None)
        # The permission to lose records ends with the topic: a later one of that name has none.
        self.configs.pop(name, None)

    def _forget_partition(self, where: TopicPartition) -> None:
        self.set_state(where, None)
        self.unclean_once.discard(where)
        for each in (self.last_epochs, self.told.last, self.told.surplus):
            each.pop(where, None)

    # Decisions.

    def plan(self) -> list[Writes]:
        """The next steps.  No two of them write the same znode, so they can be sent at once."""
        planned: list[Writes] = []
        together: dict[str, dict[TopicPartition, Step]] = {}
        for where in list(self._unsettled):
            if len(together.get(where.topic, ())) == MOST_TOGETHER:
                continue
            step = self._next_step(where)
            self._moved.discard(where)
            if step is None:
                self._untold[where] = self._unsettled.pop(where)
                if where in self.moves and not self._is_waiting(where):
                    self._moved.add(where)
            elif step.replicas is None:
                planned.append(self._put_state(where, step))
            else:
                together.setdefault(where.topic, {})[where] = step
        planned += [self._put_topic(name, steps) for name, steps in together.items()]
        return [*planned, *self._plan_deletions(), *self._plan_done()]

    def _next_step(self, where: TopicPartition) -> Step | None:
        """A partition whose topic cannot be written still gets its leaders."""
        partition = self.partition(where)
        if partition is None or paths.state(where) in self.held:
            return None
        may_move = paths.topic(where.topic) not in self.held
        if may_move and self._can_move(where) and partition.replicas.target != self.moves[where]:
            step = start_move(partition, self.moves[where], self.epoch)
            if step is not None:
                return step
        step = next_step(partition, self.epoch)
        return step if step is None or step.replicas is None or may_move else None

    def _can_move(self, where: TopicPartition) -> bool:
        target = self.moves.get(where, ())
        sound = bool(target) and len(set(target)) == len(target) and min(target) >= 0
        return sound and where not in self.broken and where.topic not in self.deletions

    def _is_waiting(self, where: TopicPartition) -> bool:
        replicas = self.replicas_of(where)
        if replicas is None or where in self.broken:
            return False
        return replicas.moving if replicas.target == self.moves[where] else self._can_move(where)

    def _put_state(self, where: TopicPartition, step: Step) -> Writes:
        leadership, known = step.leadership, self.states.get(where)
        if leadership is None:
            return ()
        if where in self.last_epochs and known is None:
            leadership = attrs.evolve(leadership, leader_epoch=self.last_epochs[where] + 1)
        put = PutState(where, leadership, known.version if known else None)
        if step.unclean and where not in self.unclean_once:
            return CheckConfig(where.topic, self.configs[where.topic].version), put
        return (put,)

    def _put_topic(self, name: str, steps: Mapping[TopicPartition, Step]) -> Writes:
        known = self.topics[name]
        changed = {w.partition: step.replicas for w, step in steps.items() if step.replicas}
        topic = attrs.evolve(known.topic, partitions={**known.topic.partitions, **changed})
        states = [write for where, step in steps.items() for write in self._put_state(where, step)]
        return *states, PutTopic(name, topic, known.version)

    def _plan_deletions(self) -> list[Writes]:
        planned = {name: drop for name in self._droppable if (drop := self._drop(name))}
        self._droppable = dict.fromkeys(planned)
        return [(drop,) for drop in planned.values()]

    def _drop(self, name: str) -> Write | None:
        if name not in self.deletions or paths.delete_topic(name) in self.held:
            return None
        known = self.topics.get(name)
        if known is None:
            return None if paths.topic(name) in self.held else DropDeletion(name)
        is_done = self.told.doomed.get(name) == {}
        return DropTopic(name, known.version, known.czxid) if is_done else None

    def _plan_done(self) -> list[Writes]:
        """Delete requests that are done, or impossible."""
        planned: list[Writes] = []
        is_outdated = self.moves_version >= 0 and (self._moved or not self.moves)
        if is_outdated and paths.REASSIGN_PARTITIONS not in self.held:
            waiting = {w: target for w, target in self.moves.items() if w not in self._moved}
            planned.append((PutMoves(waiting, self.moves_version),))
        is_done = self.preferred_asked and self.preferred.keys().isdisjoint(self._unsettled.keys())
        if is_done and paths.PREFERRED_ELECTION not in self.held:
            planned.append((DropPreferred(),))
        return planned

    def orders(self) -> list[Order]:
        """The orders that brokers lack, for the partitions in which `plan` found no more to do."""
        untold, self._untold = self._untold, {}
        return [
            order
            for where in untold
            for order in self.told.orders(where, self.partition(where), self.brokers)
        ]

    # Committed writes.

    def apply(self, writes: Writes) -> None:
        """Do for a committed step what reading its znodes would do."""
        for write in writes:
            match write:
                case PutState(where, leadership, version):
                    self.set_state(where, Known(leadership, 0 if version is None else version + 1))
                case PutTopic(name, topic, version):
                    self.set_topic(name, topic, version + 1, self.topics[name].czxid)
                case DropTopic(name):
                    self.forget(name)
                case DropDeletion(name):
                    self.deletions.pop(name, None)
                case PutMoves(moves, version):
                    self.set_moves(moves, version + 1 if moves else -1)
                case DropPreferred():
                    self.set_preferred((), asked=False)
