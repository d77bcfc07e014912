"""`Told`: the last order that each broker got for each partition, and the orders that it lacks.

Pure.  An order follows from the difference between a partition's stored state and the last order,
so it does not matter whether the controller wrote that state, or read it after a lost answer.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping

import attrs

from zkpy.recipes.kafka.controller.partition import Partition, ReplicaState
from zkpy.recipes.kafka.controller.steps import LeaderAndIsr, Order, StopReplica
from zkpy.recipes.kafka.formats import Leadership, Replicas
from zkpy.recipes.kafka.paths import TopicPartition


@attrs.frozen(order=True)
class Replica:
    where: TopicPartition
    broker: int

    def __str__(self) -> str:
        return f"{self.where} on broker {self.broker}"


@attrs.frozen
class Role:
    """What a broker has to know about a replica that it keeps."""

    leadership: Leadership
    replicas: Replicas
    stops: bool
    """Whether the broker shuts down, and has to stop following."""


@attrs.define
class Told:
    last: dict[TopicPartition, dict[int, Role | ReplicaState]] = attrs.field(factory=dict)
    """The last order for each live broker: its role, or the progress of a deletion."""
    doomed: dict[str, dict[TopicPartition, set[int]]] = attrs.field(factory=dict)
    """The topics whose deletion has begun, with the replicas that are not deleted yet."""
    surplus: dict[TopicPartition, set[int]] = attrs.field(factory=dict)
    """The replicas that a move has removed, and that are not deleted yet."""
    owed: dict[Replica, int] = attrs.field(factory=dict)
    """The number of answers that are still expected for orders of a cancelled deletion."""

    def orders(
        self, where: TopicPartition, partition: Partition | None, alive: Collection[int]
    ) -> Iterator[Order]:
        """The orders that live brokers lack for a partition.  They count as told from now on."""
        last = self.last.setdefault(where, {})
        doomed = self.doomed.get(where.topic, {}).get(where, set())
        if partition is not None and partition.leadership is not None and not partition.deleting:
            led, replicas = partition.leadership, partition.replicas
            roles = {
                each: Role(led, replicas, each in partition.leaving and each != led.leader)
                for each in replicas.brokers
                if each in alive
            }
            new = {each: role for each, role in roles.items() if last.get(each) != role}
            last |= new
            if new:
                yield LeaderAndIsr(where, tuple(new), led, replicas)
            yield from (StopReplica(where, each, delete=False) for each in new if new[each].stops)
        for each in sorted(doomed | self.surplus.get(where, set())):
            if each in alive and not isinstance(last.get(each), ReplicaState):
                last[each] = ReplicaState.DELETION_STARTED
                yield StopReplica(where, each, delete=True)
        if not last:
            del self.last[where]

    def forget(self, where: TopicPartition, broker: int) -> None:
        """Forget the last order for a replica, so that the broker gets the present one."""
        self.last.get(where, {}).pop(broker, None)

    def forget_brokers(self, gone: Collection[int]) -> None:
        for where in self.last:
            for broker in gone:
                self.forget(where, broker)
        self.owed = {each: count for each, count in self.owed.items() if each.broker not in gone}

    def doom(self, name: str, partitions: Mapping[int, Replicas]) -> None:
        doomed = self.doomed.setdefault(name, {})
        for number, replicas in partitions.items():
            if replicas.brokers:
                doomed.setdefault(TopicPartition(name, number), set()).update(replicas.brokers)

    def call_off(self, name: str) -> None:
        """Cancel the deletion of a topic.  If it starts again later, brokers get a new order, and a
        late answer to the first order must not count as an answer to the second."""
        for where, brokers in self.doomed.pop(name, {}).items():
            for broker in brokers:
                if self.last.get(where, {}).pop(broker, None) is ReplicaState.DELETION_STARTED:
                    replica = Replica(where, broker)
                    self.owed[replica] = self.owed.get(replica, 0) + 1

    def set_surplus(self, where: TopicPartition, had: Iterable[int], keep: Iterable[int]) -> None:
        """Note that the brokers in `had` may have a replica, and only those in `keep` need it."""
        if surplus := {*self.surplus.pop(where, ()), *had}.difference(keep):
            self.surplus[where] = surplus

    def fail(self, where: TopicPartition, broker: int) -> None:
        """Note that the last order for a replica has failed: no answer to it is expected."""
        last = self.last.get(where, {})
        if last.get(broker) is ReplicaState.DELETION_STARTED:
            last[broker] = ReplicaState.DELETION_INELIGIBLE

    def answer(self, where: TopicPartition, broker: int, failed: bool) -> bool:
        """Note a broker's answer to an order to delete.  False if that order is void."""
        replica = Replica(where, broker)
        if owed := self.owed.pop(replica, 0):
            self.owed |= {replica: owed - 1} if owed > 1 else {}
            return False
        if not isinstance(self.last.get(where, {}).get(broker), ReplicaState):
            return False
        if failed:
            self.fail(where, broker)
            return True
        self.forget(where, broker)
        for waiting in (self.doomed.get(where.topic, {}), self.surplus):
            waiting.get(where, set()).discard(broker)
            if not waiting.get(where):
                waiting.pop(where, None)
        return True
