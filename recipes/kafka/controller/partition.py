"""The state machines of a partition and of a replica, as in Kafka's controller.

Pure.  A `Partition` is a controller's data about one partition; `next_step` returns the next write,
or None if the partition is stable.  From every state, a few writes lead to a stable one.  There is
no state besides the znodes: `state_of` derives it from them, so a new controller continues where
the last one stopped.

    partition   NON_EXISTENT -> NEW -> ONLINE <-> OFFLINE -> NON_EXISTENT
    replica     NON_EXISTENT -> NEW -> ONLINE <-> OFFLINE -> DELETION_STARTED
                -> DELETION_SUCCESSFUL -> NON_EXISTENT, or DELETION_INELIGIBLE -> OFFLINE

Every step keeps these rules.  A leader is alive and in the ISR, or there is none (-1).  The ISR is
part of the replicas.  The controller may shrink the ISR, but never to nothing; only the leader
grows it.  The leader epoch grows with each write.

One decision differs from Kafka's.  If all brokers of the ISR are dead, Kafka removes all but one
from it.  Here all of them stay, since each has all committed records, and the first one to return
can lead.
"""

import enum
from collections.abc import Iterable, Sequence

import attrs

from zkpy.recipes.kafka.formats import NO_LEADER, Leadership, Replicas


class PartitionState(enum.Enum):
    NON_EXISTENT = enum.auto()
    """Never created, deleted, or being deleted."""
    NEW = enum.auto()
    """It has replicas, but never had a leader."""
    ONLINE = enum.auto()
    OFFLINE = enum.auto()
    """Its leader is dead."""


class ReplicaState(enum.Enum):
    NON_EXISTENT = enum.auto()
    NEW = enum.auto()
    """Being added by a move, and not in sync yet."""
    ONLINE = enum.auto()
    OFFLINE = enum.auto()
    """Its broker is dead, or shuts down."""
    DELETION_STARTED = enum.auto()
    DELETION_SUCCESSFUL = enum.auto()
    DELETION_INELIGIBLE = enum.auto()
    """Its broker died before it deleted the replica; the deletion waits for the broker."""


@attrs.frozen
class Partition:
    """The data that decides about one partition."""

    replicas: Replicas
    leadership: Leadership | None
    """None before the first election."""
    online: frozenset[int]
    """Live brokers that do not shut down."""
    leaving: frozenset[int] = frozenset()
    """Brokers in a controlled shutdown: alive, but leading only if no other replica can."""
    unclean: bool = False
    """Whether a replica that is not in sync may lead if no other can; records are then lost."""
    prefer: bool = False
    """Whether the first replica should become the leader as soon as it can."""
    deleting: bool = False


@attrs.frozen
class Step:
    """One write: the leadership, the replicas, or both at once."""

    leadership: Leadership | None = None
    replicas: Replicas | None = None
    unclean: bool = attrs.field(default=False, eq=False)
    """Whether it elects a replica that is not in sync."""


def state_of(partition: Partition) -> PartitionState:
    if partition.deleting:
        return PartitionState.NON_EXISTENT
    if partition.leadership is None:
        return PartitionState.NEW
    led = partition.leadership.leader in partition.online | partition.leaving
    return PartitionState.ONLINE if led else PartitionState.OFFLINE


# --- what to write next ---------------------------------------------------------------


def next_step(partition: Partition, controller_epoch: int) -> Step | None:
    """The next write.  None if the partition is stable, until brokers, replicas, the ISR or the
    operator's requests change."""
    state = state_of(partition)
    if state is PartitionState.NON_EXISTENT:
        return None
    if state is PartitionState.NEW:
        return _start(partition, controller_epoch)
    assert partition.leadership is not None
    if state is PartitionState.OFFLINE:
        decided = _elect_offline(partition, partition.leadership)
        return _led(partition.leadership, decided, controller_epoch)
    for decide in (_hand_over, _shrink_isr):
        decided = decide(partition, partition.leadership)
        if decided is not None:
            return _led(partition.leadership, decided, controller_epoch)
    if partition.replicas.moving:
        return _finish_move(partition, partition.leadership, controller_epoch)
    decided = _elect_preferred(partition, partition.leadership)
    return _led(partition.leadership, decided, controller_epoch)


def _led(before: Leadership, decided: Leadership | None, controller_epoch: int) -> Step | None:
    if decided is None:
        return None
    unclean = decided.leader not in (NO_LEADER, before.leader, *before.isr)
    return Step(_next_epoch(before, decided, controller_epoch), unclean=unclean)


def _next_epoch(before: Leadership, decided: Leadership, controller_epoch: int) -> Leadership:
    leader_epoch = before.leader_epoch + 1
    return attrs.evolve(decided, leader_epoch=leader_epoch, controller_epoch=controller_epoch)


def _start(partition: Partition, controller_epoch: int) -> Step | None:
    """Elect the first leader: the first live replica; all live replicas are in sync."""
    alive = tuple(each for each in partition.replicas.brokers if each in partition.online)
    return Step(Leadership(alive[0], alive, 0, controller_epoch)) if alive else None


def _elect_offline(partition: Partition, before: Leadership) -> Leadership | None:
    isr = tuple(each for each in before.isr if each in partition.online)
    leader = first(partition.replicas.brokers, isr)
    if leader is not None:
        return attrs.evolve(before, leader=leader, isr=isr)
    # A replica that a move adds comes last, since it may have no records at all.
    ordered = (*partition.replicas.origin, *partition.replicas.adding)
    leader = first(ordered, partition.online) if partition.unclean else None
    if leader is not None:
        return attrs.evolve(before, leader=leader, isr=(leader,), recovering=True)
    return attrs.evolve(before, leader=NO_LEADER) if before.leader != NO_LEADER else None


def _hand_over(partition: Partition, before: Leadership) -> Leadership | None:
    """If the leader shuts down, elect another replica in sync, if there is one."""
    if before.leader not in partition.leaving:
        return None
    isr = tuple(each for each in before.isr if each in partition.online)
    leader = first(partition.replicas.brokers, isr)
    return None if leader is None else attrs.evolve(before, leader=leader, isr=isr)


def _shrink_isr(partition: Partition, before: Leadership) -> Leadership | None:
    """Remove dead and leaving brokers from the ISR.  They would soon be out of sync; removing them
    at once spares producers the wait."""
    stays = partition.online | {before.leader}
    isr = tuple(each for each in before.isr if each in stays)
    return attrs.evolve(before, isr=isr) if isr and isr != before.isr else None


def _elect_preferred(partition: Partition, before: Leadership) -> Leadership | None:
    able = partition.online & frozenset(before.isr)
    preferred = first(partition.replicas.brokers[:1], able) if partition.prefer else None
    return None if preferred in (None, before.leader) else attrs.evolve(before, leader=preferred)


# --- moves ---------------------------------------------------------------------------------


def start_move(partition: Partition, target: Sequence[int], controller_epoch: int) -> Step | None:
    """Start a move: the replicas become those of origin and target together.  The new leader epoch
    makes brokers notice the change.

    If it replaces another move, brokers that only the other move needed are dropped.  None while
    that would drop the last replica in sync, or all that could lead.
    """
    replicas = partition.replicas.moved_to(target)
    before = partition.leadership
    if before is None:
        return Step(replicas=replicas)
    isr = tuple(each for each in before.isr if each in replicas.brokers)
    leader = before.leader if before.leader in isr else first(isr, partition.online)
    if before.leader == NO_LEADER and isr == before.isr:
        leader = NO_LEADER
    if leader is None:
        return None
    decided = attrs.evolve(before, leader=leader, isr=isr)
    return Step(_next_epoch(before, decided, controller_epoch), replicas)


def _finish_move(partition: Partition, before: Leadership, controller_epoch: int) -> Step | None:
    """Finish a move once all target replicas are in sync: one write reduces leader, ISR and
    replicas to the target.

    Kafka writes these one after the other, and continues after a crash from any point between; one
    transaction has no such points.
    """
    target = partition.replicas.target
    if not set(target) <= set(before.isr):
        return None
    isr = tuple(each for each in before.isr if each in target)
    able = [each for each in target if each in partition.online]
    leader = before.leader if before.leader in isr else first(able, isr)
    if leader is None:
        return None
    decided = attrs.evolve(before, leader=leader, isr=isr)
    return Step(_next_epoch(before, decided, controller_epoch), Replicas(target))


def first(ordered: Iterable[int], among: Iterable[int]) -> int | None:
    """The first item of `ordered` that is also in `among`."""
    wanted = frozenset(among)
    return next((each for each in ordered if each in wanted), None)
