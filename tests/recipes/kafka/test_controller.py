"""Controllers on a server: election, fencing, and a whole story with faults at each request."""

from contextlib import suppress
from queue import SimpleQueue
from unittest.mock import Mock

import attrs
import pytest
from kazoo.exceptions import NoAuthError, SystemZookeeperError

from tests.recipes.faults import meet_all, until
from tests.recipes.kafka.conftest import Scene, sweep
from zkpy.recipes.kafka import paths
from zkpy.recipes.kafka.controller import Controller
from zkpy.recipes.kafka.controller.active import ControllerMoved, NotController
from zkpy.recipes.kafka.controller.cluster import StaleBroker
from zkpy.recipes.kafka.controller.steps import DropTopic, LeaderAndIsr, PutState, StopReplica
from zkpy.recipes.kafka.formats import (
    NO_LEADER,
    Leadership,
    Replicas,
    encode_config,
    encode_leadership,
)
from zkpy.recipes.kafka.paths import TopicPartition
from zkpy.recipes.kafka.topics import (
    add_partitions,
    create_topic,
    delete_topic,
    request_moves,
    request_preferred,
)
from zkpy.testing.proxy import LIMIT_S, Fault, When

P0, P1 = TopicPartition("t", 0), TopicPartition("t", 1)


def into(told):
    def tell(orders):
        for each in orders:
            told.put(each)

    return tell


def answer_of(future):
    return future.result(LIMIT_S)


def test_request_to_a_stopped_controller_fails(start, scene):
    controller = start()
    scene.until_controller(1)
    controller.stop()
    for answer in (controller.resign(), controller.shut_down(1)):
        assert isinstance(answer.exception(LIMIT_S), NotController)


def test_request_fails_when_the_controller_stops(place):
    controller = Controller(place.client(), 1)
    answer = controller.resign()
    controller.stop()
    assert isinstance(answer.exception(LIMIT_S), NotController)


# --- election and fencing ------------------------------------------------------------------


def test_next_controller_follows_the_last_one(start, scene):
    first = start(1)
    scene.until_controller(1)
    second = start(2)
    with pytest.raises(NotController):
        answer_of(second.resign())
    assert scene.epoch() == 1
    first.stop()
    scene.until_controller(2)
    assert answer_of(second.elect_unclean([])) is None
    assert (second.epoch, first.epoch, scene.epoch()) == (2, None, 2)
    second.stop()
    scene.until_gone(paths.CONTROLLER)


def test_controller_that_resigned_stands_again(start, scene):
    controller = start()
    scene.until_controller(1)
    with pytest.raises(NotController, match="resigned"):
        answer_of(controller.resign())
    answer_of(controller.elect_unclean([]))
    assert controller.epoch == scene.epoch() == 2


def elected(place, broker):
    """A controller that makes a single step, and then pauses."""
    controller = Controller(place.client(), broker)
    controller.step()
    assert controller.active is not None
    return controller.active


def test_writes_of_a_deposed_controller_are_refused(place, scene):
    scene.up(1, 2)
    create_topic(scene.witness.zk, "t", assignment={0: [1, 2]})
    old = elected(place, 1)
    before = scene.witness.read(paths.state(P0))
    late = (PutState(P0, Leadership(2, (2,), 1, 1), before.version),)
    scene.witness.client.delete(paths.CONTROLLER)
    with pytest.raises(ControllerMoved):
        old._writer.write_all([late])
    assert scene.witness.read(paths.state(P0)) == before, (
        "a write without a controller went through"
    )
    new = elected(place, 2)
    assert new.term.epoch == old.term.epoch + 1
    with pytest.raises(ControllerMoved):
        old._writer.write_all([late])
    with pytest.raises(ControllerMoved):
        old._writer.write_all([(DropTopic("t", 0, old.cluster.topics["t"].czxid),)])
    with pytest.raises(ControllerMoved):
        old.give_up()
    assert scene.witness.read(paths.state(P0)) == before
    assert scene.witness.read(paths.CONTROLLER) is not None


def test_controller_deposed_during_a_pause_cannot_write(place, start, proxy, scene):
    """Its connection stalls, its session ends, another one is elected; then its writes arrive."""
    scene.up(1, 2)
    create_topic(scene.witness.zk, "t", assignment={0: [1, 2]})
    controller = Controller(place.client(proxy), 1)
    controller.step()
    assert controller.active is not None
    proxy.expire()
    second = start(2)
    scene.until_controller(2)
    scene.down(1)
    scene.until_led(P0, lambda led: led.leader == 2)
    controller.start()
    with pytest.raises(NotController):
        answer_of(controller.shut_down(2))
    assert scene.until_led(P0, lambda led: True) == Leadership(2, (2,), 1, 2)
    second.stop()
    scene.until_controller(1)
    controller.stop()


def test_resignation_is_repeated_if_it_was_lost(when, place, proxy):
    """Otherwise it would stay in office, under the same epoch."""
    controller = Controller(place.client(proxy), 1)
    controller.start()
    until(lambda: controller.epoch == 1)
    # The answer comes when all else is done, so the next request is the resignation.
    answer_of(controller.elect_unclean([]))
    fault = proxy.arm(Fault(1, when))
    with pytest.raises(NotController):
        answer_of(controller.resign())
    assert fault.seen.operation == "multi"
    until(lambda: controller.epoch == 2)
    controller.stop()


@pytest.mark.parametrize(("error", "epoch"), [(SystemZookeeperError, 2), (NoAuthError, 1)])
def test_refused_resignation_is_repeated_unless_an_acl_forbids_it(error, epoch, place, monkeypatch):
    """The refusals outlast the pause in which the controller stays out of the election."""
    monkeypatch.setattr(Controller, "PAUSE_S", 0)
    controller = Controller(place.client(), 1)
    controller.step()
    with monkeypatch.context() as refusing:
        refusing.setattr("kazoo.client.TransactionRequest.commit_async", Mock(side_effect=error))
        refusing.setattr(controller.client, "delete_async", Mock(side_effect=error))
        controller.resign()
        for _ in range(3):
            with suppress(error):
                controller.step()
    controller.step()
    assert controller.active.term.epoch == epoch


# --- the work -------------------------------------------------------------------------------


def test_leaders_follow_brokers_that_die_and_return(start, scene):
    scene.up(1, 2, 3)
    controller = start()
    create_topic(scene.witness.zk, "t", assignment={0: [1, 2, 3], 1: [2, 3, 1]})
    assert scene.until_led(P0, lambda led: True) == Leadership(1, (1, 2, 3), 0, 1)
    scene.down(1)
    assert scene.until_led(P0, lambda led: led.leader == 2) == Leadership(2, (2, 3), 1, 1)
    scene.until_led(P1, lambda led: led.isr == (2, 3))
    scene.up(1)
    scene.change_isr(P0, 2, 3, 1)
    scene.witness.until_children(paths.ISR_CHANGES, lambda names: not names)
    request_preferred(scene.witness.zk, [P0])
    assert scene.until_led(P0, lambda led: led.leader == 1).isr == (2, 3, 1)
    scene.until_gone(paths.PREFERRED_ELECTION)
    # Broker 3 dies last, so that it remains in the ISR.
    scene.down(1, 2)
    scene.until_led(P0, lambda led: led.isr == (3,))
    scene.down(3)
    scene.until_led(P0, lambda led: led.leader == NO_LEADER)
    scene.up(3)
    assert scene.until_led(P0, lambda led: led.leader == 3).isr == (3,)
    assert controller.failure is None


def test_topic_can_grow_and_move(start, scene):
    scene.up(1, 2, 3)
    start()
    create_topic(scene.witness.zk, "t", assignment={0: [1]})
    scene.until_led(P0, lambda led: led.leader == 1)
    add_partitions(scene.witness.zk, "t", 2)
    scene.until_led(P1, lambda led: led.leader == 2)
    request_moves(scene.witness.zk, {P0: (3,), TopicPartition("gone", 0): (1,)})
    scene.until_led(P0, lambda led: led.leader_epoch == 1)
    assert scene.replicas(P0) == Replicas((3, 1), (3,), (1,))
    scene.change_isr(P0, 1, 3)
    assert scene.until_led(P0, lambda led: led.leader == 3) == Leadership(3, (3,), 2, 1)
    scene.until_gone(paths.REASSIGN_PARTITIONS)
    assert scene.replicas(P0) == Replicas((3,))


def test_topic_in_an_old_format_moves_once(start, scene):
    """Kafka 2.3 and older write version 1, which has no fields for a move."""
    scene.up(1, 2)
    old = b'{"version":1,"partitions":{"0":[1]}}'
    scene.witness.client.create(paths.topic("t"), old, makepath=True)
    start()
    scene.until_led(P0, lambda led: led.leader == 1)
    request_moves(scene.witness.zk, {P0: (2,)})
    scene.until_led(P0, lambda led: led.leader_epoch == 1)
    scene.change_isr(P0, 1, 2)
    assert scene.until_led(P0, lambda led: led.leader == 2) == Leadership(2, (2,), 2, 1)
    assert scene.replicas(P0) == Replicas((2,))


def test_controller_without_tell_leaves_the_election_to_kafka(start, scene, caplog):
    """Kafka's brokers have to be told which partitions they lead."""
    scene.up(1)
    start(7)
    scene.until_controller(7)
    scene.up_as_kafkas(2)
    scene.until_gone(paths.CONTROLLER)
    until(lambda: "leaving the election to Kafka's own brokers [2]" in caplog.text)
    telling = start(8, tell=lambda orders: None)
    scene.until_controller(8)
    telling.stop()
    scene.down(2)
    scene.until_controller(7)


def test_controller_that_gives_way_after_a_failed_step_deletes_its_znode(place, scene):
    controller = Controller(place.client(), 7)
    controller.step()
    scene.until_controller(7)
    controller._leave("a step failed")
    scene.up_as_kafkas(2)
    controller.step()
    scene.until_gone(paths.CONTROLLER)


def test_move_ends_without_a_notification(start, scene):
    """Leaders of Kafka 0.8 write the ISR without a notification, so the state itself is watched."""
    scene.up(1, 2)
    start()
    create_topic(scene.witness.zk, "t", assignment={0: [1]})
    scene.until_led(P0, lambda led: led.leader == 1)
    request_moves(scene.witness.zk, {P0: (2,)})
    now = scene.until_led(P0, lambda led: led.leader_epoch == 1)
    caught_up = attrs.evolve(now, isr=(1, 2))
    scene.witness.client.set(paths.state(P0), encode_leadership(caught_up))
    scene.until_led(P0, lambda led: led.leader == 2)


def test_topic_is_deleted_after_the_answers_of_brokers(start, scene):
    scene.up(1, 2)
    told = SimpleQueue()
    controller = start(tell=into(told))
    create_topic(scene.witness.zk, "t", assignment={0: [1, 2]})
    first = told.get(timeout=LIMIT_S)
    assert first == LeaderAndIsr(P0, (1, 2), Leadership(1, (1, 2), 0, 1), Replicas((1, 2)))
    delete_topic(scene.witness.zk, "t")
    for broker in (1, 2):
        assert told.get(timeout=LIMIT_S) == StopReplica(P0, broker, delete=True)
    answer_of(controller.report_deleted(P0, 1))
    assert scene.witness.read(paths.state(P0)) is not None
    answer_of(controller.report_deleted(P0, 2))
    for path in (paths.topic("t"), paths.config("topics", "t"), paths.delete_topic("t")):
        assert scene.witness.read(path) is None


def asleep_while_deleting(place, scene, client):
    """Its topic will be deleted after the answer of its one broker; it makes no steps by itself."""
    scene.up(1)
    create_topic(scene.witness.zk, "t", assignment={0: [1]})
    controller = Controller(client, 1, tell=lambda orders: None)
    controller.step()
    delete_topic(scene.witness.zk, "t")
    until(lambda: paths.DELETE_TOPICS in controller._noted)
    controller.step()
    return controller


@pytest.mark.parametrize("cut", [False, True], ids=["answered", "lost"])
def test_topic_created_right_after_its_deletion_stays(cut, place, scene, make_proxy):
    """No request asks for the deletion of the new topic, although that of the old one was just
    planned."""
    met = []

    def play(fault):
        made = []

        def make(_):
            if scene.witness.read(paths.topic("t")) is None:
                create_topic(scene.witness.zk, "t", assignment={0: [1]})
                found = scene.witness.read(paths.topic("t"))
                made.append(found.czxid)

        proxy = make_proxy()
        controller = asleep_while_deleting(place, scene, place.client(proxy))
        fault.do = make
        proxy.arm(fault)
        controller.active.replica_deleted(P0, 1, failed=False)
        met.extend(fault.seen.operation for _ in made if fault.seen is not None)
        make(None)
        controller.start()
        scene.until_led(P0, lambda led: led.leader == 1)
        found = scene.witness.read(paths.topic("t"))
        assert found is not None and made == [found.czxid]
        controller.stop()
        scene.witness.client.delete(paths.topic("t"), recursive=True)
        scene.down(1)

    meet_all(play, lambda at: Fault(at, When.AFTER, cut=cut), most=30)
    assert "multi" in met


@pytest.mark.parametrize("asked", [False, True], ids=["kept", "to be deleted"])
def test_topic_recreated_unseen_is_a_new_one(asked, place, scene):
    """An operator does this without the controller. It must not take the new topic for the old one,
    and must see requests for the new one, although it forgets the old one later."""
    scene.up(1, 2)
    create_topic(scene.witness.zk, "t", assignment={0: [1]})
    controller = Controller(place.client(), 1)
    controller.step()
    if asked:
        delete_topic(scene.witness.zk, "t")
    scene.witness.client.delete(paths.topic("t"), recursive=True)
    create_topic(scene.witness.zk, "t", assignment={0: [2]})
    controller.start()
    if asked:
        scene.until_gone(paths.delete_topic("t"))
        assert scene.witness.read(paths.topic("t")) is None
    else:
        scene.until_led(P0, lambda led: led.leader == 2)
    controller.stop()


def test_request_for_a_missing_topic_is_deleted(place, scene):
    """Otherwise the next controller would delete the next topic of that name."""
    controller = asleep_while_deleting(place, scene, place.client())
    scene.witness.client.delete(paths.topic("t"), recursive=True)
    controller.start()
    scene.until_gone(paths.delete_topic("t"))
    controller.stop()


def test_answers_for_an_old_topic_do_not_count_for_its_successor(place, scene):
    """An operator recreated the topic. Brokers have deleted replicas of the old one, not of the new
    one."""
    controller = asleep_while_deleting(place, scene, place.client())
    scene.witness.client.delete(paths.topic("t"), recursive=True)
    create_topic(scene.witness.zk, "t", assignment={0: [1]})
    controller.active.replica_deleted(P0, 1, failed=False)
    assert scene.witness.read(paths.topic("t")) is not None
    controller.active.replica_deleted(P0, 1, failed=False)
    assert scene.witness.read(paths.topic("t")) is None
    controller.stop()


def test_deletion_can_be_called_off(place, scene):
    """An operator deletes the request before the controller sees it."""
    controller = asleep_while_deleting(place, scene, place.client())
    scene.witness.client.delete(paths.delete_topic("t"))
    controller.active.replica_deleted(P0, 1, failed=False)
    assert scene.witness.read(paths.topic("t")) is not None
    assert scene.witness.read(paths.state(P0)) is not None
    controller.stop()


def test_called_off_deletion_can_be_requested_again(start, scene):
    scene.up(1)
    told = SimpleQueue()
    create_topic(scene.witness.zk, "t", assignment={0: [1]})
    controller = start(tell=into(told))
    stop = StopReplica(P0, 1, delete=True)
    led = told.get(timeout=LIMIT_S)
    delete_topic(scene.witness.zk, "t")
    assert told.get(timeout=LIMIT_S) == stop
    scene.witness.client.delete(paths.delete_topic("t"))
    assert told.get(timeout=LIMIT_S) == led
    delete_topic(scene.witness.zk, "t")
    assert told.get(timeout=LIMIT_S) == stop
    answer_of(controller.report_deleted(P0, 1))
    assert scene.witness.read(paths.topic("t")) is not None
    answer_of(controller.report_deleted(P0, 1))
    assert scene.witness.read(paths.topic("t")) is None


def test_deletion_called_off_halfway_restores_the_topic(place, scene):
    """Some of the topic's znodes have gone already, and are created again."""
    controller = asleep_while_deleting(place, scene, place.client())
    scene.witness.client.delete(paths.delete_topic("t"))
    scene.witness.client.delete(paths.partitions("t"), recursive=True)
    until(lambda: paths.DELETE_TOPICS in controller._noted)
    controller.step()
    assert scene.until_led(P0, lambda led: led.leader == 1).leader_epoch == 1
    controller.stop()


def test_controlled_shutdown_returns_the_remaining_partitions(start, scene):
    scene.up(1, 2)
    controller = start()
    create_topic(scene.witness.zk, "t", assignment={0: [1, 2], 1: [2, 1]})
    create_topic(scene.witness.zk, "alone", assignment={0: [1]})
    for where in (P0, P1, TopicPartition("alone", 0)):
        scene.until_led(where, lambda led: True)
    assert answer_of(controller.shut_down(1)) == [TopicPartition("alone", 0)]
    assert scene.until_led(P0, lambda led: True) == Leadership(2, (2,), 1, 1)
    assert scene.until_led(P1, lambda led: True) == Leadership(2, (2,), 1, 1)
    with pytest.raises(StaleBroker):
        answer_of(controller.shut_down(9))


def test_unclean_election_needs_permission(start, scene):
    scene.up(1, 2)
    controller = start()
    create_topic(scene.witness.zk, "t", assignment={0: [1, 2]})
    unclean = {"unclean.leader.election.enable": "true"}
    create_topic(scene.witness.zk, "u", assignment={0: [1, 2]}, config=unclean)
    for topic in ("t", "u"):
        scene.until_led(TopicPartition(topic, 0), lambda led: led.leader == 1)
        scene.change_isr(TopicPartition(topic, 0), 1)
    scene.down(1)
    assert scene.until_led(TopicPartition("u", 0), lambda led: led.leader == 2).recovering
    scene.change_isr(TopicPartition("u", 0), 2)
    assert not scene.until_led(TopicPartition("u", 0), lambda led: led.leader == 2).recovering
    assert scene.until_led(P0, lambda led: led.leader != 1).leader == NO_LEADER
    answer_of(controller.elect_unclean([P0]))
    assert scene.until_led(P0, lambda led: True).leader == 2


def test_changed_configuration_withdraws_the_permission(start, scene):
    """The configuration has changed by the time that the topic is read again."""
    scene.up(1, 2)
    unclean = {"unclean.leader.election.enable": "true"}
    create_topic(scene.witness.zk, "t", assignment={0: [1, 2]}, config=unclean)
    start()
    scene.until_led(P0, lambda led: led.leader == 1)
    scene.witness.client.set(paths.config("topics", "t"), encode_config({}))
    add_partitions(scene.witness.zk, "t", 2)
    scene.until_led(P1, lambda led: led.leader != NO_LEADER)
    scene.change_isr(P0, 1)
    scene.down(1)
    assert scene.until_led(P0, lambda led: led.leader != 1).leader == NO_LEADER


def test_unreadable_znodes_do_not_stop_the_controller(start, scene, caplog):
    scene.up(1, 2)
    client = scene.witness.client
    for path in (paths.topic("broken"), paths.REASSIGN_PARTITIONS, paths.PREFERRED_ELECTION):
        client.create(path, b"{", makepath=True)
    client.create(f"{paths.isr_change()}0000000001", b"{", makepath=True)
    create_topic(scene.witness.zk, "t", assignment={0: [1, 2], 1: [1, 2]})
    client.create(paths.state(P0), b"{", makepath=True)
    start()
    scene.until_led(P1, lambda led: led.leader == 1)
    for path in (paths.REASSIGN_PARTITIONS, paths.PREFERRED_ELECTION):
        scene.until_gone(path)
    scene.witness.until_children(paths.ISR_CHANGES, lambda names: not names)
    found = scene.witness.read(paths.state(P0))
    assert found is not None and found.data == b"{"
    # The controller logs its errors at the end of a step, after the writes.
    until(lambda: "is left alone" in caplog.text)
    delete_topic(scene.witness.zk, "broken")
    scene.until_gone(paths.topic("broken"))


def test_successor_continues_unfinished_work(start, scene):
    """A move and a deletion are in progress, a broker has died, and a notification waits."""
    scene.up(1, 2, 3)
    first = start(1, tell=lambda orders: None)
    create_topic(scene.witness.zk, "t", assignment={0: [1, 2]})
    create_topic(scene.witness.zk, "old", assignment={0: [2]})
    scene.until_led(P0, lambda led: led.leader == 1)
    request_moves(scene.witness.zk, {P0: (2, 3)})
    scene.until_led(P0, lambda led: led.leader_epoch == 1)
    delete_topic(scene.witness.zk, "old")
    first.stop()
    scene.change_isr(P0, 1, 2, 3)
    scene.down(1)
    start(2)
    end = scene.until_led(P0, lambda led: led.leader == 2)
    for path in (paths.topic("old"), paths.delete_topic("old"), paths.REASSIGN_PARTITIONS):
        scene.until_gone(path)
    assert end.controller_epoch == 2 and end.isr == (2, 3)
    assert scene.replicas(P0) == Replicas((2, 3))
    scene.witness.until_children(paths.ISR_CHANGES, lambda names: not names)


# --- under faults ------------------------------------------------------------------------------


def story(scene, client):
    """A topic is created, its leader dies, it moves, and is deleted; in the end no znode is
    left."""
    scene.up(1, 2, 3)
    controller = Controller(client, 1)
    controller.start()
    create_topic(scene.witness.zk, "t", assignment={0: [1, 2], 1: [2, 1]})
    begun = scene.until_led(P0, lambda led: led.leader == 1)
    scene.until_led(P1, lambda led: led.leader == 2)
    scene.down(1)
    scene.until_led(P1, lambda led: led.isr == (2,))
    led = scene.until_led(P0, lambda led: led.leader == 2)
    assert led.leader_epoch > begun.leader_epoch and led.isr == (2,)
    request_moves(scene.witness.zk, {P0: (3,)})
    scene.until_led(P0, lambda now: now.leader_epoch > led.leader_epoch)
    scene.change_isr(P0, 2, 3)
    assert scene.until_led(P0, lambda led: led.leader == 3).isr == (3,)
    scene.until_gone(paths.REASSIGN_PARTITIONS)
    assert scene.replicas(P0) == Replicas((3,))
    scene.up(1)
    delete_topic(scene.witness.zk, "t")
    scene.until_gone(paths.delete_topic("t"))
    assert not scene.witness.zk.children(paths.TOPICS)
    assert not scene.witness.zk.children("/config/topics")
    scene.witness.until_children(paths.ISR_CHANGES, lambda names: not names)
    assert controller.failure is None
    controller.stop()
    client.stop()
    scene.until_gone(paths.CONTROLLER)
    scene.down(1, 2, 3)


@pytest.mark.sweep
def test_controller_survives_a_fault_at_each_request(fault_at, scene, make_proxy):
    requests = sweep(scene.place, make_proxy, fault_at, lambda client: story(scene, client))
    assert requests >= 60


def test_new_broker_costs_a_candidate_one_read(place, proxy, witness):
    scene = Scene(place, witness)
    scene.up(*range(1, 21))
    elected, candidate = Controller(place.client(), 1), Controller(place.client(proxy), 2)
    elected.start()
    scene.until_controller(1)
    candidate.step()
    before = len(proxy.seen)
    scene.up(21)
    candidate.step()
    read = [each.path for each in proxy.seen[before:] if f"{paths.BROKER_IDS}/" in each.path]
    assert read == [place.root + paths.broker(21)]
    elected.stop()
