"""A controller's decisions in whole stories, with writes that fail, and without a server."""

import random

import attrs
import pytest

from zkpy.recipes.kafka import paths
from zkpy.recipes.kafka.controller import cluster as module
from zkpy.recipes.kafka.controller.cluster import Cluster, Known, KnownConfig, StaleBroker
from zkpy.recipes.kafka.controller.steps import (
    CheckConfig,
    DropDeletion,
    DropPreferred,
    DropTopic,
    LeaderAndIsr,
    PutMoves,
    PutState,
    PutTopic,
    StopReplica,
)
from zkpy.recipes.kafka.formats import NO_LEADER, Leadership, Replicas, Topic
from zkpy.recipes.kafka.paths import TopicPartition

P0, P1 = TopicPartition("t", 0), TopicPartition("t", 1)
"""The topic's partitions."""
CZXID = 7


def cluster_of(*brokers, epoch=1):
    return Cluster(epoch, brokers={each: each * 10 for each in brokers})


def settle(cluster):
    """Carry out all writes, until there are none."""
    told = []
    for _ in range(20):
        steps = cluster.plan()
        check_disjoint(steps)
        told += cluster.orders()
        if not steps:
            return told
        for step in steps:
            cluster.apply(step)
    pytest.fail(f"the plans do not end: {cluster.plan()}")


def check_disjoint(steps):
    names = [key_of(write) for step in steps for write in step if key_of(write)]
    assert len(names) == len(set(names)), names


def key_of(write):
    match write:
        case PutState(where):
            return where
        case PutTopic(name) | DropTopic(name):
            return name
        case DropDeletion(name):
            return ("deletion", name)
        case CheckConfig():
            return None
    return type(write)


def lead(cluster, where):
    known = cluster.states[where].leadership
    return known.leader, known.isr, known.leader_epoch


def with_topic(*brokers):
    cluster = cluster_of(*brokers)
    cluster.set_topic("t", Topic.of({0: [1, 2, 3], 1: [2, 3, 1]}), 0, CZXID)
    settle(cluster)
    return cluster


@pytest.fixture
def cluster():
    """Brokers 1 to 3 have the replicas of P0, and of P1, in another order."""
    return with_topic(1, 2, 3)


def kill(cluster, *dead):
    return change(cluster, {k: v for k, v in cluster.brokers.items() if k not in dead})


def change(cluster, alive):
    told = []
    for brokers in cluster.changed_brokers(alive):
        cluster.set_brokers(brokers)
        told += settle(cluster)
    return told


def test_new_topic_gets_leaders():
    cluster = cluster_of(1, 3)
    cluster.set_topic("t", Topic.of({0: [1, 2, 3], 1: [2, 3]}), 0, CZXID)
    (first, second) = cluster.plan()
    assert first == (PutState(P0, Leadership(1, (1, 3), 0, 1), None),)
    assert second == (PutState(P1, Leadership(3, (3,), 0, 1), None),)
    assert cluster.orders() == []
    cluster.apply(first)
    assert cluster.plan() == [second]
    orders = cluster.orders()
    assert orders == [LeaderAndIsr(P0, (1, 3), Leadership(1, (1, 3), 0, 1), Replicas((1, 2, 3)))]


def test_dead_broker_leads_no_partition_and_returns_as_a_follower(cluster):
    kill(cluster, 1)
    assert lead(cluster, P0) == (2, (2, 3), 1)
    assert lead(cluster, P1) == (2, (2, 3), 1)
    told = change(cluster, dict(cluster.brokers) | {1: 99})
    assert [each.brokers for each in told if isinstance(each, LeaderAndIsr)] == [(1,), (1,)]
    assert lead(cluster, P0) == (2, (2, 3), 1), "broker 1 leads before it is in sync"


def test_restarted_broker_loses_its_leadership(cluster):
    change(cluster, dict(cluster.brokers) | {1: 99})
    assert lead(cluster, P0) == (2, (2, 3), 1)


def test_partition_without_live_replicas_waits_for_one(cluster):
    kill(cluster, 1, 2, 3)
    assert lead(cluster, P0) == (NO_LEADER, (1, 2, 3), 1)
    change(cluster, {3: 99})
    assert lead(cluster, P0) == (3, (3,), 2)


def test_unclean_election_needs_permission(cluster):
    kill(cluster, 2, 3)
    cluster.set_brokers({})
    settle(cluster)
    change(cluster, {2: 99})
    assert lead(cluster, P0)[0] == NO_LEADER
    cluster.unclean_once.add(P0)
    cluster.touch([P0, P1])
    settle(cluster)
    assert lead(cluster, P0)[:2] == (2, (2,)) and cluster.states[P0].leadership.recovering
    assert lead(cluster, P1)[0] == NO_LEADER
    cluster.set_config("t", KnownConfig(unclean=True, version=4))
    assert cluster.plan()[0][0] == CheckConfig("t", 4)
    settle(cluster)
    assert lead(cluster, P1)[0] == 2


def test_unclean_election_prefers_a_replica_that_had_records():
    cluster = with_topic(1, 2, 4)
    cluster.set_config("t", KnownConfig(unclean=True, version=0))
    cluster.set_moves({P0: (4,)}, 0)
    settle(cluster)
    cluster.set_state(P0, Known(Leadership(1, (1,)), 9))
    kill(cluster, 1)
    assert lead(cluster, P0)[0] == 2


def test_permission_to_lose_records_ends_with_the_topic(cluster):
    cluster.set_config("t", KnownConfig(unclean=True, version=0))
    cluster.unclean_once.add(P1)
    cluster.set_topics([])
    cluster.set_topic("t", Topic.of({0: [1, 2, 3], 1: [2, 3, 1]}), 0, CZXID)
    settle(cluster)
    kill(cluster, 2, 3)
    kill(cluster, 1)
    change(cluster, {2: 99})
    assert (lead(cluster, P0)[0], lead(cluster, P1)[0]) == (NO_LEADER, NO_LEADER)


def test_controlled_shutdown_moves_leaders(cluster):
    with pytest.raises(StaleBroker):
        cluster.start_shutdown(1, broker_epoch=9)
    cluster.start_shutdown(1, broker_epoch=10)
    told = settle(cluster)
    assert cluster.led_by(1) == []
    assert lead(cluster, P0) == (2, (2, 3), 1)
    assert StopReplica(P0, 1, delete=False) in told
    kill(cluster, 1)
    assert cluster.leaving == set()
    with pytest.raises(StaleBroker):
        cluster.start_shutdown(1)


def test_last_replica_in_sync_keeps_the_leadership_in_a_shutdown():
    cluster = with_topic(1)
    cluster.start_shutdown(1)
    settle(cluster)
    assert cluster.led_by(1) == [P0, P1]


def test_preferred_leader_is_elected_on_request(cluster):
    kill(cluster, 1)
    change(cluster, dict(cluster.brokers) | {1: 99})
    cluster.set_preferred([P0, TopicPartition("gone", 0)], asked=True)
    catch_up(cluster, P0, 1)
    settle(cluster)
    assert lead(cluster, P0)[0] == 1 and not cluster.preferred


def catch_up(cluster, where, *brokers):
    """Add brokers to the ISR, as the leader does."""
    known = cluster.states[where]
    isr = (*known.leadership.isr, *brokers)
    cluster.set_state(where, Known(attrs.evolve(known.leadership, isr=isr), known.version + 1))


def test_move_replaces_the_replicas():
    cluster = with_topic(1, 2, 3, 4)
    cluster.set_moves({P0: (4, 2), P1: (3, 4)}, 5)
    settle(cluster)
    assert cluster.topics["t"].topic.partitions[0] == Replicas((4, 2, 1, 3), (4,), (1, 3))
    assert cluster.moves == {P0: (4, 2), P1: (3, 4)}
    catch_up(cluster, P0, 4)
    told = settle(cluster)
    assert cluster.topics["t"].topic.partitions[0] == Replicas((4, 2))
    assert lead(cluster, P0) == (4, (2, 4), 2)
    assert [each for each in told if isinstance(each, StopReplica)] == [
        StopReplica(P0, 1, delete=True),
        StopReplica(P0, 3, delete=True),
    ]
    assert cluster.moves == {P1: (3, 4)} and cluster.moves_version == 6
    catch_up(cluster, P1, 4)
    settle(cluster)
    assert cluster.moves_version == -1, "the znode with the requests still exists"


def test_moves_of_one_topic_end_together():
    """They share the topic's znode, so simultaneous transactions would refuse each other for
    ever."""
    cluster = with_topic(1, 2, 3, 4)
    cluster.set_moves({P0: (4, 2), P1: (3, 4)}, 5)
    settle(cluster)
    catch_up(cluster, P0, 4)
    catch_up(cluster, P1, 4)
    assert [list(map(type, step)) for step in cluster.plan()] == [[PutState, PutState, PutTopic]]
    settle(cluster)
    assert cluster.topics["t"].topic == Topic.of({0: (4, 2), 1: (3, 4)})


@pytest.mark.parametrize(
    "moves", [{TopicPartition("gone", 0): (1,)}, {P0: ()}, {P0: (1, 1)}, {P0: (-1,)}, {}]
)
def test_impossible_moves_are_dropped(moves, cluster):
    cluster.set_moves(moves, 0)
    assert cluster.plan() == [(PutMoves({}, 0),)]


def test_topic_is_deleted_after_its_replicas(cluster):
    cluster.set_deletions(["t", "gone"])
    told = settle(cluster)
    assert len(told) == 6 and "gone" not in cluster.deletions
    for order in told:
        assert isinstance(order, StopReplica) and order.delete
        assert "t" in cluster.topics
        cluster.replica_deleted(order.where, order.broker)
    assert cluster.plan() == [(DropTopic("t", 0, CZXID),)]
    settle(cluster)
    assert not (cluster.topics or cluster.states or cluster.deletions)
    assert cluster.told == Cluster(1).told


def test_recreated_topic_inherits_nothing(cluster):
    """The topic was deleted and created again between two reads."""
    cluster.set_deletions(["t"])
    for order in settle(cluster):
        assert isinstance(order, StopReplica)
        cluster.replica_deleted(order.where, order.broker)
    cluster.set_topics(["t"])
    cluster.set_topic("t", Topic.of({0: [3, 2]}), 0, CZXID + 1)
    assert not (cluster.states or cluster.told.doomed or cluster.deletions)
    assert cluster.plan() == [(PutState(P0, Leadership(3, (3, 2), 0, 1), None),)]


def test_deletion_waits_for_a_dead_broker(cluster):
    cluster.set_deletions(["t"])
    told = [each for each in settle(cluster) if isinstance(each, StopReplica)]
    for order in told:
        if order.broker != 3:
            cluster.replica_deleted(order.where, order.broker)
    assert kill(cluster, 3) == []
    assert cluster.plan() == []
    again = change(cluster, dict(cluster.brokers) | {3: 99})
    stops = [each for each in again if isinstance(each, StopReplica)]
    assert sorted(each.broker for each in stops) == [3, 3]
    for order in stops:
        cluster.replica_deleted(order.where, order.broker)
    settle(cluster)
    assert cluster.topics == {}


def test_failed_deletion_is_repeated_when_the_broker_returns(cluster):
    cluster.set_deletions(["t"])
    settle(cluster)
    cluster.replica_deleted(P0, 1, failed=True)
    assert settle(cluster) == []
    kill(cluster, 1)
    told = change(cluster, dict(cluster.brokers) | {1: 99})
    assert StopReplica(P0, 1, delete=True) in told


def test_deletion_can_be_called_off_and_requested_again(cluster):
    """The replicas that were deleted first exist again, and have to be deleted again."""
    cluster.set_deletions(["t"])
    first = settle(cluster)
    cluster.replica_deleted(P0, 1)
    assert cluster.set_deletions([]) == [P0, P1]
    known, replicas = cluster.states[P0].leadership, cluster.replicas_of(P0)
    assert replicas is not None
    assert settle(cluster)[0] == LeaderAndIsr(P0, (1, 2, 3), known, replicas)
    assert settle(cluster) == []
    assert cluster.set_deletions(["t"]) == []
    assert settle(cluster) == first
    cluster.replica_deleted(P0, 1)
    late = [each for each in first if (each.where, getattr(each, "broker", 0)) != (P0, 1)]
    for _ in range(2):
        assert cluster.plan() == []
        for order in late:
            assert isinstance(order, StopReplica)
            cluster.replica_deleted(order.where, order.broker)
    assert cluster.plan() == [(DropTopic("t", 0, CZXID),)]
    assert not cluster.told.owed


def test_dead_broker_owes_no_answer(cluster):
    cluster.set_deletions(["t"])
    settle(cluster)
    cluster.set_deletions([])
    kill(cluster, 1, 2, 3)
    assert not cluster.told.owed


def test_state_deleted_before_a_deletion_was_called_off_is_restored(cluster):
    kill(cluster, 1)
    assert lead(cluster, P0) == (2, (2, 3), 1)
    change(cluster, {1: 11, 2: 20, 3: 30})
    cluster.set_deletions(["t"])
    for order in settle(cluster):
        assert isinstance(order, StopReplica)
        cluster.replica_deleted(order.where, order.broker)
    for where in cluster.set_deletions([]):
        cluster.set_state(where, None)
    settle(cluster)
    assert lead(cluster, P0) == (1, (1, 2, 3), 2)


def test_topic_is_deleted_after_its_move():
    cluster = with_topic(1, 2, 3, 4)
    cluster.set_moves({P0: (4,)}, 0)
    settle(cluster)
    cluster.set_deletions(["t"])
    assert settle(cluster) == []
    catch_up(cluster, P0, 4)
    assert StopReplica(P0, 4, delete=True) in settle(cluster)


def test_impossible_preferred_leader_request_is_dropped(cluster):
    cluster.set_preferred([P0], asked=True)
    assert cluster.plan() == [(DropPreferred(),)]
    cluster.set_preferred([], asked=True)
    assert cluster.plan() == [(DropPreferred(),)]


def test_unreadable_partition_is_left_alone(cluster):
    cluster.set_broken(P0)
    cluster.set_moves({P0: (1,)}, 0)
    kill(cluster, 2)
    assert P0 not in cluster.states and lead(cluster, P1)[0] == 3
    assert cluster.moves_version == -1
    cluster.set_state(P0, Known(Leadership(2, (1, 2)), 0))
    settle(cluster)
    assert lead(cluster, P0)[0] == 1


def test_topic_that_cannot_be_written_keeps_getting_leaders(cluster):
    cluster.held = {paths.topic("t")}
    cluster.set_moves({P0: (3,)}, 0)
    kill(cluster, 1)
    assert lead(cluster, P0)[0] == 2
    assert cluster.moves == {P0: (3,)} and cluster.replicas_of(P0) == Replicas((1, 2, 3))


def test_broker_that_missed_a_move_deletes_its_replica_when_it_returns(cluster):
    kill(cluster, 1)
    cluster.set_moves({P0: (2, 3)}, 0)
    settle(cluster)
    assert StopReplica(P0, 1, delete=True) in change(cluster, cluster.brokers | {1: 98})
    cluster.replica_deleted(P0, 1)
    assert StopReplica(P0, 1, delete=True) not in change(cluster, cluster.brokers | {1: 99})


@pytest.mark.parametrize("edited", [{}, {0: [3], 1: [3]}], ids=["undecodable", "by hand"])
def test_only_a_move_or_a_request_deletes_replicas(cluster, edited):
    cluster.set_topic("t", Topic.of(edited), 1, CZXID)
    assert not [each for each in settle(cluster) if isinstance(each, StopReplica)]


EVENTS = {
    "a broker dies": lambda cluster: kill(cluster, 1),
    "a broker shuts down": lambda cluster: cluster.start_shutdown(1),
    "the ISR changes": lambda cluster: cluster.set_state(P0, Known(Leadership(1, (1,)), 1)),
    "a move": lambda cluster: cluster.set_moves({P0: (2, 3)}, 0),
    "a deletion": lambda cluster: cluster.set_deletions(["t"]),
    "a preferred leader": lambda cluster: cluster.set_preferred([P0], asked=True),
    "a configuration": lambda cluster: cluster.set_config("t", KnownConfig(True, 1)),
}


@pytest.mark.parametrize("event", EVENTS)
def test_event_plans_no_other_topic(event, monkeypatch):
    cluster, planned = with_topic(1, 2, 3, 4), []
    cluster.set_topic("other", Topic.of({0: [4]}), 0, CZXID + 1)
    settle(cluster)
    decide = module.next_step
    monkeypatch.setattr(module, "next_step", lambda p, epoch: planned.append(p) or decide(p, epoch))
    EVENTS[event](cluster)
    settle(cluster)
    assert planned and all(4 not in each.replicas.brokers for each in planned)


# --- random stories ---------------------------------------------------------------------------


class Story:
    """Random brokers, topics, moves and deletions. Some writes are refused or lost, and some topics
    are created again as soon as they are gone.

    The server's state is kept separately from the controller's. Sometimes a new controller takes
    over, with the server's state alone."""

    def __init__(self, seed):
        self.dice = random.Random(seed)
        self.cluster = Cluster(1)
        self.topics = {}
        self.creations = 0
        self.states = {}
        self.deletions = {}
        self.alive = {}
        self.registrations = 0
        self.leader_epochs = {}

    def act(self):
        acts = [self.bounce, self.bounce, self.create, self.grow_isr]
        acts += [self.grow_isr, self.move, self.delete, self.shut_down, self.fail_over]
        acts += [self.call_off]
        self.dice.choice(acts)()
        self.settle()

    def bounce(self):
        broker, self.registrations = self.dice.randint(1, 4), self.registrations + 1
        alive = dict(self.alive)
        if alive.pop(broker, None) is None or self.dice.random() < 0.3:
            alive[broker] = self.registrations
        self.alive = alive
        for brokers in self.cluster.changed_brokers(alive):
            self.cluster.set_brokers(brokers)
            self.settle()

    def create(self):
        name = f"t{self.dice.randint(0, 3)}"
        if name not in self.topics and len(self.alive) >= 2:
            self.make(name)
            self.cluster.set_topic(name, *self.topics[name])

    def make(self, name):
        self.creations += 1
        brokers = [self.dice.sample(sorted(self.alive), 2) for _ in range(2)]
        self.topics[name] = (Topic.of(dict(enumerate(brokers))), 0, self.creations)

    def grow_isr(self):
        """A leader adds all live replicas to its ISR, without the controller."""
        for where, known in self.states.items():
            if known.leadership.leader in self.alive and where.topic not in self.deletions:
                replicas = self.topics[where.topic][0].partitions[where.partition].brokers
                isr = tuple(each for each in replicas if each in self.alive)
                grown = attrs.evolve(known.leadership, isr=isr)
                self.states[where] = Known(grown, known.version + 1)
                if self.dice.random() < 0.5:
                    self.cluster.set_state(where, self.states[where])

    def move(self):
        for where in self.states:
            if len(self.alive) >= 2 and where.topic not in self.deletions:
                self.cluster.set_moves({where: tuple(self.dice.sample(sorted(self.alive), 2))}, 0)
                return

    def delete(self):
        if self.topics and self.dice.random() < 0.4:
            self.deletions[self.dice.choice(list(self.topics))] = None
            self.cluster.set_deletions(self.deletions)

    def call_off(self):
        if self.deletions and self.dice.random() < 0.5:
            del self.deletions[self.dice.choice(list(self.deletions))]
            for where in self.cluster.set_deletions(self.deletions):
                self.cluster.set_state(where, self.states.get(where))

    def shut_down(self):
        if self.alive:
            self.cluster.start_shutdown(self.dice.choice(list(self.alive)))

    def fail_over(self):
        self.cluster = Cluster(self.cluster.epoch + 1, brokers=dict(self.alive))
        for name, topic in self.topics.items():
            self.cluster.set_topic(name, *topic)
        self.cluster.states = dict(self.states)
        self.cluster.set_deletions(self.deletions)

    def settle(self):
        for _ in range(60):
            steps, orders = self.cluster.plan(), self.cluster.orders()
            check_disjoint(steps)
            for step in steps:
                self.write(step)
            stops = [each for each in orders if isinstance(each, StopReplica) and each.delete]
            for order in stops:
                self.cluster.replica_deleted(order.where, order.broker)
            if not steps and not stops:
                return self.check()
        raise AssertionError(f"the plans do not end: {self.cluster.plan()}")

    def write(self, step):
        luck = self.dice.random()
        done = luck > 0.2 and all(self.is_current(write) for write in step)
        if done:
            for write in step:
                self.store(write)
        if done and luck > 0.3:
            self.cluster.apply(step)
            self.follow()
        else:
            self.reread(step)

    def follow(self):
        """The watch on topics, for one that was created as soon as another had gone."""
        for name in self.cluster.set_topics(self.topics):
            self.cluster.set_topic(name, *self.topics[name])

    def is_current(self, write):
        match write:
            case PutState(where, _, version):
                known = self.states.get(where)
                return version == (known.version if known else None)
            case PutTopic(name, _, version):
                return self.topics[name][1] == version
            case DropTopic(name, version, czxid):
                assert name in self.deletions, "a topic is deleted without a request"
                return self.topics[name][1:] == (version, czxid)
        return True

    def store(self, write):
        match write:
            case PutState(where, leadership, version):
                assert leadership.leader_epoch > self.leader_epochs.get(where, -1)
                self.leader_epochs[where] = leadership.leader_epoch
                self.states[where] = Known(leadership, 0 if version is None else version + 1)
            case PutTopic(name, topic, version):
                self.topics[name] = (topic, version + 1, self.topics[name][2])
            case DropTopic(name):
                self.drop(name)
                if len(self.alive) >= 2 and self.dice.random() < 0.5:
                    self.make(name)
            case DropDeletion(name):
                self.deletions.pop(name, None)

    def drop(self, name):
        del self.topics[name]
        self.deletions.pop(name, None)
        self.states = {w: known for w, known in self.states.items() if w.topic != name}
        self.leader_epochs = {w: n for w, n in self.leader_epochs.items() if w.topic != name}

    def reread(self, step):
        self.cluster.set_topics(self.topics)
        for write in step:
            match write:
                case PutState(where):
                    self.cluster.set_state(where, self.states.get(where))
                case PutTopic(name) | DropTopic(name) if name in self.topics:
                    self.cluster.set_topic(name, *self.topics[name])
                case PutMoves() if self.dice.random() < 0.5:
                    self.cluster.set_moves({}, -1)
        self.cluster.set_deletions(self.deletions)

    def check(self):
        """At rest, the controller's state equals the server's, and every leader is alive and in
        sync."""
        alive = set(self.cluster.brokers)
        known = {n: (k.topic, k.version, k.czxid) for n, k in self.cluster.topics.items()}
        assert known == self.topics
        assert self.cluster.states.keys() == self.states.keys()
        for where, state in self.cluster.states.items():
            leader, isr = state.leadership.leader, state.leadership.isr
            replicas = self.topics[where.topic][0].partitions[where.partition].brokers
            assert isr and set(isr) <= set(replicas)
            if where.topic not in self.deletions:
                assert leader == NO_LEADER or (leader in alive and leader in isr)
                assert leader != NO_LEADER or not set(isr) & alive - self.cluster.leaving


@pytest.mark.parametrize("number", range(40))
def test_random_stories_come_to_rest(number, seed):
    story = Story(seed * 1000 + number)
    for _ in range(60):
        story.act()
