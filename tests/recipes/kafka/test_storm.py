"""Three controllers in a seeded storm: brokers come and go, replicas move, topics are deleted,
answers are lost, sessions end, and `tell` raises.  The seed chooses events, not their timing."""

import random
import threading
from contextlib import ExitStack, suppress
from functools import partial

import pytest
from kazoo.client import TransactionRequest
from kazoo.exceptions import NodeExistsError, NoNodeError
from kazoo.protocol.serialization import SetData

from tests.recipes.faults import until
from zkpy.recipes.kafka import (
    Controller,
    LeaderAndIsr,
    StaleLeader,
    TopicError,
    TopicPartition,
    change_isr,
    create_topic,
    delete_topic,
    paths,
    request_moves,
    request_preferred,
)
from zkpy.recipes.kafka.controller.active import UNCLEAN, where_of
from zkpy.recipes.kafka.formats import (
    NO_LEADER,
    decode_config,
    decode_leadership,
    decode_topic,
    encode_config,
)
from zkpy.testing.proxy import LIMIT_S, Fault, Link, When

BROKERS = (1, 2, 3, 4)
TOPICS = ("a", "b", "c")


class Audited(TransactionRequest):
    """A controller's transaction, which may lose its answer.  The storm judges it if it elects a
    replica that is not in sync."""

    def __init__(self, client, storm, proxy):
        super().__init__(client)
        self.storm, self.proxy = storm, proxy

    def commit_async(self):
        storm, root = self.storm, self.client.chroot
        writes = [each for each in self.operations if isinstance(each, SetData)]
        states = {where_of(each.path.removeprefix(root)): each for each in writes}
        unclean = {w: its for w, its in states.items() if w and storm.is_unclean(w, its)}
        if any(states) and storm.late_dice.random() < 0.15:
            self.proxy.arm(Fault(1, When.AFTER))
        if not unclean:
            return super().commit_async()
        with storm.permissions:
            answer = super().commit_async()
            answer.wait(LIMIT_S)
            storm.zk.sync("/")
            for where, write in unclean.items():
                if storm.state(where) == decode_leadership(write.data):
                    storm.unclean.append((where, storm.is_allowed(where)))
        return answer


class Storm:
    def __init__(self, scene, seed):
        self.scene, self.zk = scene, scene.witness.zk
        self.dice, self.late_dice = random.Random(seed), random.Random(seed)
        """The controllers' threads have dice of their own."""
        self.lock, self.permissions = threading.Lock(), threading.Lock()
        self.roles = {}
        """What each live broker was told since its start, by partition."""
        self.newest = 0
        """The epoch of the newest controller that has given orders.  Brokers ignore older ones."""
        self.asked = ()
        self.unclean = []
        """The unclean elections, each with whether it was allowed."""
        self.controllers, self.proxies = {}, {}

    def add_controller(self, number, proxy):
        client = self.scene.place.client(proxy)
        client.transaction = partial(Audited, client, self, proxy)
        self.proxies[number] = proxy
        self.controllers[number] = Controller(client, number, tell=partial(self.tell, number))
        return self.controllers[number]

    def tell(self, number, orders):
        controller = self.controllers[number]
        epoch = controller.active.term.epoch
        with self.lock:
            if epoch < self.newest:
                return
            self.newest = epoch
            for order in orders:
                if isinstance(order, LeaderAndIsr):
                    if self.late_dice.random() < 0.02:
                        raise OSError("a broker cannot be reached")
                    for each in self.roles.keys() & order.brokers:
                        self.roles[each][order.where] = order.leadership, order.replicas
                elif order.delete and order.broker in self.roles:
                    self.roles[order.broker].pop(order.where, None)
                    controller.report_deleted(order.where, order.broker)

    # What is stored.

    def replicas(self):
        found = {name: self.zk.read(paths.topic(name)) for name in TOPICS}
        return {
            TopicPartition(name, number): replicas
            for name, node in found.items()
            if node is not None
            for number, replicas in decode_topic(name, node.data).partitions.items()
        }

    def state(self, where):
        node = self.zk.read(paths.state(where))
        return node and decode_leadership(node.data)

    def is_unclean(self, where, write):
        node = self.zk.read(paths.state(where))
        if node is None or node.version != write.version:
            return False
        leader = decode_leadership(write.data).leader
        return leader not in (NO_LEADER, *decode_leadership(node.data).isr)

    def is_allowed(self, where):
        config = decode_config(self.zk.read(paths.config("topics", where.topic)).data)
        return where in self.asked or config.get(UNCLEAN) == "true"

    # Events.

    def act(self):
        acts = [self.toggle, self.change_isr, self.lose] * 3 + [self.create, self.move] * 2
        acts += [self.restart, self.delete, self.prefer, self.configure, self.elect, self.fail_over]
        with suppress(TopicError, NodeExistsError, NoNodeError):
            self.dice.choice(acts)()

    def some_partitions(self):
        every = [TopicPartition(name, number) for name in TOPICS for number in range(3)]
        return self.dice.sample(every, 4)

    def ask(self, request):
        """Ask all candidates.  Returns whether one of them has done it."""
        answers = [request(each) for each in self.controllers.values()]
        return None in [each.exception(LIMIT_S) for each in answers]

    def toggle(self, broker=None):
        broker = broker or self.dice.choice(BROKERS)
        with self.lock:
            if self.roles.pop(broker, None) is None:
                self.roles[broker] = {}
                self.scene.up(broker)
            else:
                self.scene.down(broker)

    def restart(self):
        broker = self.dice.choice(BROKERS)
        if self.dice.random() < 0.5:
            self.ask(lambda controller: controller.shut_down(broker))
        self.toggle(broker)
        self.toggle(broker)

    def change_isr(self):
        self.set_isr(self.some_partitions(), is_alone=self.dice.random() < 0.6)

    def set_isr(self, partitions, is_alone):
        replicas = self.replicas()
        for where in partitions:
            led = self.state(where)
            if led and where in replicas and led.leader in self.roles:
                alive = [each for each in replicas[where].brokers if each in self.roles]
                isr = [led.leader] if is_alone else alive
                if led.leader in isr and set(isr) != set(led.isr):
                    with suppress(StaleLeader, NoNodeError):
                        change_isr(
                            self.zk, where, isr, leader=led.leader, leader_epoch=led.leader_epoch
                        )

    def create(self, name=None):
        assignment = {number: self.dice.sample(BROKERS, 2) for number in range(3)}
        config = {UNCLEAN: self.dice.choice(["true", "false"])}
        create_topic(
            self.zk, name or self.dice.choice(TOPICS), assignment=assignment, config=config
        )

    def delete(self):
        delete_topic(self.zk, self.dice.choice(TOPICS))

    def move(self):
        targets = {each: tuple(self.dice.sample(BROKERS, 2)) for each in self.some_partitions()}
        request_moves(self.zk, targets)

    def prefer(self):
        request_preferred(self.zk, self.some_partitions())

    def configure(self):
        data = encode_config({UNCLEAN: self.dice.choice(["true", "false"])})
        with self.permissions:
            self.zk.client.set(paths.config("topics", self.dice.choice(TOPICS)), data)

    def elect(self):
        self.asked = self.some_partitions()
        self.ask(lambda controller: controller.elect_unclean(self.asked))
        with self.permissions:
            self.asked = ()

    def lose(self):
        """Arm the same fault for all candidates; the elected one meets it first."""
        at, when = self.dice.randint(1, 25), self.dice.choice([When.BEFORE, When.AFTER, When.AFTER])
        do = Link.expire if self.dice.random() < 0.15 else None
        for proxy in self.proxies.values():
            proxy.arm(Fault(at, when, do=do))

    def fail_over(self):
        self.ask(lambda controller: controller.resign())

    # The end.

    def is_at_rest(self):
        """Whether all requests are done, and all partitions have a leader that the brokers know."""
        self.set_isr(self.replicas(), is_alone=False)
        requests = (paths.REASSIGN_PARTITIONS, paths.PREFERRED_ELECTION)
        if any(map(self.zk.read, requests)) or self.zk.children(paths.DELETE_TOPICS):
            return False
        states = map(self.state, self.replicas())
        return all(led and led.leader in led.isr for led in states) and self.is_told()

    def is_told(self):
        """Whether each live broker was told just what is stored, apart from topics to delete."""
        doomed = self.zk.children(paths.DELETE_TOPICS)
        stored = {where: (self.state(where), its) for where, its in self.replicas().items()}
        with self.lock:
            return all(
                roles.get(where) == (its if its[0] and broker in its[1].brokers else None)
                for broker, roles in self.roles.items()
                for where in {*stored, *roles}
                if where.topic not in doomed
                for its in [stored.get(where, (None, None))]
            )


def play(scene, make_proxy, seed, gusts):
    storm = Storm(scene, seed)
    with ExitStack() as stack:
        for each in BROKERS:
            storm.toggle(each)
        for name in TOPICS:
            storm.create(name)
        for number in (1, 2, 3):
            stack.enter_context(storm.add_controller(number, make_proxy()))
        for _ in range(gusts):
            for _ in range(5):
                storm.act()
            # The answer to this idle request shows that a controller keeps up with the events.
            until(lambda: storm.ask(lambda each: each.report_deleted(TopicPartition("", 0), 0)))
            until(storm.is_told)  # often, since each later order would make up for a missing one
        for each in set(BROKERS) - storm.roles.keys():
            storm.toggle(each)
        until(storm.is_at_rest)
    assert all(is_allowed for _, is_allowed in storm.unclean), storm.unclean


@pytest.mark.parametrize("number", range(2))
def test_brokers_know_the_stored_state_after_a_storm(scene, make_proxy, seed, number):
    play(scene, make_proxy, seed * 1000 + number, 20)


@pytest.mark.sweep
@pytest.mark.parametrize("number", range(2, 42))
def test_brokers_know_the_stored_state_after_many_storms(scene, make_proxy, seed, number):
    play(scene, make_proxy, seed * 1000 + number, 60)
