"""An error stays with its partition or order, and a controller that cannot work resigns."""

import contextlib
import time
from functools import partial

import pytest
from kazoo.exceptions import NoAuthError
from kazoo.security import OPEN_ACL_UNSAFE, make_acl

from tests.recipes.faults import meet_all, until
from zkpy.recipes.kafka import (
    ClusterView,
    Consumer,
    Controller,
    LeaderAndIsr,
    StopReplica,
    Subscription,
    TopicPartition,
    create_topic,
    delete_topic,
    list_brokers,
    paths,
    prepare,
    request_moves,
)
from zkpy.recipes.kafka.controller import election, setbacks, writer
from zkpy.recipes.kafka.controller.active import UNCLEAN
from zkpy.recipes.kafka.formats import NO_LEADER, encode_config, encode_partitions
from zkpy.testing.proxy import LIMIT_S, Fault, When

BAD, GOOD = TopicPartition("bad", 0), TopicPartition("good", 0)
HIDDEN = [make_acl("world", "anyone", admin=True)]
READ_ONLY = [make_acl("world", "anyone", admin=True, read=True)]
SECRET = [make_acl("digest", "team:secret", all=True)]


@pytest.fixture
def scene(scene):
    """Two brokers, and two topics that broker 1 will lead."""
    prepare(scene.witness.zk)
    scene.up(1, 2)
    for name in ("bad", "good"):
        create_topic(scene.witness.zk, name, assignment={0: [1, 2]})
    return scene


@contextlib.contextmanager
def protected(scene, path, acl):
    scene.witness.client.set_acls(path, acl)
    yield
    scene.witness.client.set_acls(path, OPEN_ACL_UNSAFE)


def elect_once(scene):
    """Let a controller write the first leaders."""
    with Controller(scene.place.client(), 9):
        for each in (BAD, GOOD):
            scene.until_led(each, lambda led: led.leader == 1)


def known_leaders(orders):
    led = [each for each in list(orders) if isinstance(each, LeaderAndIsr)]
    return {(each.where, b): each.leadership.leader for each in led for b in each.brokers}


# --- znodes ---------------------------------------------------------------------------------------

ZNODES = (
    paths.topic("bad"),
    paths.partition(BAD),
    paths.state(BAD),
    paths.config("topics", "bad"),
    paths.broker(2),
    paths.DELETE_TOPICS,
    paths.ISR_CHANGES,
)


@pytest.mark.parametrize("acl", [HIDDEN, READ_ONLY], ids=["hidden", "read-only"])
@pytest.mark.parametrize("path", ZNODES)
def test_acl_holds_up_only_its_own_work(path, acl, scene, start):
    elect_once(scene)
    zk = scene.witness.zk
    zk.client.create(paths.isr_change(), encode_partitions([BAD]), sequence=True)
    create_topic(zk, "old", assignment={0: [2]})
    delete_topic(zk, "old")
    request_moves(zk, {BAD: (2,)})
    with protected(scene, path, acl):
        controller = start(2)
        scene.down(1)
        scene.until_led(GOOD, lambda led: led.leader == 2)
        assert controller.epoch == 2
    scene.until_led(BAD, lambda led: led.leader == 2)
    scene.until_gone(paths.topic("old"))
    scene.until_gone(paths.REASSIGN_PARTITIONS)
    until(lambda: not zk.children(paths.ISR_CHANGES) and controller.failure is None)


def test_new_topic_with_an_acl_is_logged_once_and_retried(scene, start, caplog):
    with protected(scene, paths.topic("bad"), READ_ONLY):
        controller = start()
        scene.until_led(GOOD, lambda led: led.leader == 1)
        held = controller.active.setbacks.held
        until(lambda: any(each.pause_s > setbacks.FIRST_PAUSE_S for each in list(held.values())))
        until(lambda: isinstance(controller.failure, NoAuthError))
        assert "NoAuthError" in str(controller.elect_unclean([BAD]).exception(LIMIT_S))
    scene.until_led(BAD, lambda led: led.leader == 1)
    assert caplog.text.count("is left alone") == 1


def test_request_to_delete_a_hidden_topic_waits(scene, start):
    delete_topic(scene.witness.zk, "bad")
    with protected(scene, paths.topic("bad"), HIDDEN):
        start()
        scene.until_led(GOOD, lambda led: led.leader == 1)
        assert scene.witness.read(paths.delete_topic("bad")) is not None
    scene.until_gone(paths.delete_topic("bad"))
    assert scene.witness.read(paths.topic("bad")) is None


def test_write_that_is_always_refused_gets_a_pause(scene, start):
    scene.witness.client.create(f"{paths.delete_topic('gone')}/child", makepath=True)
    start()
    scene.until_led(GOOD, lambda led: led.leader == 1)
    scene.witness.client.delete(f"{paths.delete_topic('gone')}/child")
    scene.until_gone(paths.delete_topic("gone"))


def test_move_that_makes_a_topic_too_large_is_not_sent(scene, start, monkeypatch):
    monkeypatch.setattr(writer, "MOST_BYTES", len(scene.witness.read(paths.topic("bad")).data))
    request_moves(scene.witness.zk, {BAD: (3,)})
    controller = start()
    until(lambda: "at most" in str(controller.failure))
    scene.until_led(BAD, lambda led: led.leader == 1)


def test_topic_of_a_later_version_holds_up_only_its_move(scene, start):
    scene.witness.client.set(paths.topic("bad"), b'{"version":9,"partitions":{"0":[1,2]}}')
    request_moves(scene.witness.zk, {BAD: (2,)})
    controller = start()
    until(lambda: "version" in str(controller.failure))
    scene.until_led(BAD, lambda led: led.leader == 1)
    assert controller.epoch == 1


def test_request_with_impossible_names_is_dropped(scene, start):
    names = [TopicPartition(each, 0) for each in ("", "..", "a/b", "\0")]
    scene.witness.client.create(paths.PREFERRED_ELECTION, encode_partitions(names))
    controller = start()
    scene.until_gone(paths.PREFERRED_ELECTION)
    assert controller.epoch == 1


def test_broker_that_was_hidden_keeps_its_partitions(scene, start):
    with protected(scene, paths.broker(1), HIDDEN):
        controller = start()
        first = scene.until_led(GOOD, lambda led: led.leader == 1)
    until(lambda: controller.failure is None)
    assert scene.until_led(GOOD, bool) == first


def test_pause_doubles_up_to_a_limit_and_is_forgotten(monkeypatch):
    now, pauses, failing = [0.0], [], setbacks.Setbacks()
    monkeypatch.setattr(setbacks, "time", type("Clock", (), {"monotonic": lambda: now[0]}))
    for _ in range(8):
        failing.fail("/a", OSError())
        assert failing.take_due([]) == []
        pauses.append(failing.held["/a"].pause_s)
        now[0] += pauses[-1]
        assert failing.take_due([]) == ["/a"]
    assert pauses == [0.25, 0.5, 1, 2, 4, 8, 10, 10]
    now[0] += setbacks.MEMORY_S
    assert (failing.take_due([]), failing.pause_s) == ([], None)
    failing.fail("/a", OSError())
    assert (failing.pause_s, failing.take_due(["/a", "/b"])) == (0.25, ["/a"])


# --- orders ---------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    "fails",
    [lambda where, broker: where == BAD, lambda where, broker: broker == 1],
    ids=["a partition", "a broker"],
)
def test_order_that_raises_holds_up_no_other(fails, scene, start, monkeypatch):
    monkeypatch.setattr(election, "PATIENCE_S", 0)
    orders, broken = [], [fails]

    def tell(new):
        if any(its(each.where, b) for its in broken for each in new for b in each.brokers):
            raise SystemExit
        orders.extend(new)

    controller = start(tell=tell)
    every = {(where, broker): 1 for where in (BAD, GOOD) for broker in (1, 2)}
    until(lambda: known_leaders(orders) == {each: 1 for each in every if not fails(*each)})
    held = controller.active.setbacks.held
    until(lambda: any(each.pause_s >= 1 for each in list(held.values())))
    broken.clear()
    until(lambda: known_leaders(orders) == every)
    assert controller.epoch == 1


def test_failed_deletion_is_ordered_again_after_a_pause(scene, start):
    times = []

    def tell(orders):
        for each in orders:
            if isinstance(each, StopReplica):
                times.extend([time.monotonic()] * (each.broker == 1))
                failed = each.broker == 1 and len(times) < 3
                controller.report_deleted(each.where, each.broker, failed=failed)

    controller = start(tell=tell)
    delete_topic(scene.witness.zk, "bad")
    scene.until_gone(paths.topic("bad"))
    assert len(times) == 3 and times[2] - times[1] >= 2 * setbacks.FIRST_PAUSE_S


@pytest.mark.parametrize("successor", [False, True], ids=["the same", "a successor"])
def test_end_of_a_move_is_told_after_a_lost_answer(successor, scene, make_proxy):
    elect_once(scene)
    zk, orders = scene.witness.zk, []

    def play(fault):
        name = f"t{fault.at}"
        where, proxy = TopicPartition(name, 0), make_proxy()
        create_topic(zk, name, assignment={0: [1, 2]})
        first = Controller(scene.place.client(proxy), 1, tell=orders.extend)
        first.step()
        request_moves(zk, {where: (2,)})
        until(lambda: paths.REASSIGN_PARTITIONS in first._noted)
        if successor:
            fault.do = lambda link: (link.refuse(), link.expire())
        proxy.arm(fault)
        with first, Controller(zk.client, 2, tell=orders.extend):
            scene.until_gone(paths.REASSIGN_PARTITIONS)
            proxy.admit()
            assert StopReplica(where, 1, delete=True) in orders
            assert known_leaders(orders)[where, 2] == 2

    assert meet_all(play, partial(Fault, when=When.AFTER), most=5) == 5


# --- unclean elections ----------------------------------------------------------------------------


def test_unclean_election_can_be_switched_on(scene, start):
    start()
    scene.change_isr(BAD, 1)
    scene.down(1)
    scene.until_led(BAD, lambda led: led.leader == NO_LEADER)
    scene.witness.client.set(paths.config("topics", "bad"), encode_config({UNCLEAN: "true"}))
    scene.until_led(BAD, lambda led: led.leader == 2)


@pytest.mark.parametrize("change", ["set", "created", "garbled", "hidden"])
def test_unclean_election_checks_the_configuration(change, scene):
    """The permission ends, and the controller decides before it has heard of that."""
    client, path = scene.witness.client, paths.config("topics", "bad")
    if change == "created":
        client.delete(path)
    controller = Controller(scene.place.client(), 2, unclean=True)
    controller.step()
    for each in (BAD, GOOD):
        scene.change_isr(each, 1)
    forbidden = encode_config({UNCLEAN: "false"})
    {
        "set": partial(client.set, path, forbidden),
        "created": partial(client.create, path, forbidden),
        "garbled": partial(client.set, path, b"{"),
        "hidden": partial(client.set_acls, path, SECRET),
    }[change]()
    client.delete(paths.config("topics", "good"))
    scene.down(1)
    controller.zk.sync("/")
    controller.active.work([paths.BROKER_IDS], [])
    assert [scene.until_led(each, bool).leader for each in (BAD, GOOD)] == [NO_LEADER, 2]


def test_permission_for_an_unclean_election_ends_with_its_request(scene, start):
    """One partition has a leader at the time, and the other has no live replica."""
    create_topic(scene.witness.zk, "t", assignment={0: [2, 3]})
    offline, controller = TopicPartition("t", 0), start()
    scene.change_isr(BAD, 1)
    scene.down(2)
    scene.until_led(offline, lambda led: led.leader == NO_LEADER)
    controller.elect_unclean([BAD, offline]).result(LIMIT_S)
    scene.up(3)
    controller.elect_unclean([]).result(LIMIT_S)
    assert scene.until_led(offline, bool).leader == NO_LEADER
    scene.up(2)
    scene.down(1)
    assert scene.until_led(BAD, lambda led: led.leader != 1).leader == NO_LEADER


def test_request_may_be_newer_than_the_known_topics(scene):
    controller = Controller(scene.place.client(), 2)
    controller.step()
    zk, new = scene.witness.zk, TopicPartition("new", 0)
    for name in ("new", "old"):
        create_topic(zk, name, assignment={0: [1]})
    request_moves(zk, {new: (2,)})
    delete_topic(zk, "old")
    controller.active.work([paths.REASSIGN_PARTITIONS, paths.DELETE_TOPICS], [])
    assert scene.replicas(new).target == (2,) and zk.read(paths.topic("old")) is None


# --- resignation ----------------------------------------------------------------------------------


@pytest.mark.parametrize("cause", ["tell", paths.BROKER_IDS, "topics", "states"])
def test_controller_that_cannot_work_resigns(cause, scene, start, monkeypatch):
    """Only the second candidate has the password."""
    monkeypatch.setattr(election, "PATIENCE_S", 0.1)
    elect_once(scene)
    scene.down(1)
    able, orders = scene.place.client(), []
    able.add_auth("digest", "team:secret")
    hidden = {
        "tell": [],
        "topics": [paths.topic("bad"), paths.topic("good")],
        "states": [paths.state(BAD), paths.state(GOOD)],
    }
    for path in hidden.get(cause, [cause]):
        able.set_acls(path, [make_acl("auth", "", all=True)])
    first = start(1, tell=lambda orders: 1 / (cause != "tell"))
    until(lambda: scene.epoch() > 1)
    with Controller(able, 2, tell=orders.extend):
        until(lambda: known_leaders(orders) == {(BAD, 2): 2, (GOOD, 2): 2})
        assert isinstance(first.failure, ZeroDivisionError | NoAuthError)


# --- views ----------------------------------------------------------------------------------------


@pytest.mark.parametrize("path", [paths.broker(2), paths.topic("bad"), paths.state(BAD)])
def test_view_skips_a_hidden_znode(path, scene, caplog):
    elect_once(scene)
    view = ClusterView(scene.place.client(), ["bad", "good"])
    with protected(scene, path, HIDDEN):
        view.start()
        assert view.wait_until_led("good", 1, LIMIT_S)
        assert 1 in list_brokers(scene.witness.zk)
    until(lambda: len(view.metadata.brokers) == 2 and view.metadata.leaders["bad"] == {0: 1})
    view.stop()
    assert f"{path} cannot be read" in caplog.text


@pytest.mark.parametrize(
    ("path", "acl"),
    [
        (paths.topic("bad"), HIDDEN),
        (paths.owners("g", "bad"), HIDDEN),
        (paths.owners("g", "bad"), READ_ONLY),
    ],
)
def test_consumer_reads_the_topics_that_it_may(path, acl, scene):
    client, assigned = scene.witness.client, []
    client.ensure_path(paths.owners("g", "bad"))
    client.ensure_path(paths.group_ids("g"))
    client.create(paths.group_id("g", "hidden"), acl=HIDDEN)
    subscription = Subscription({"bad": 1, "good": 1})
    consumer = Consumer(scene.place.client(), "g", subscription, on_assigned=assigned.extend)
    with protected(scene, path, acl):
        consumer.start()
        until(lambda: assigned == [GOOD])
    until(lambda: assigned == [GOOD, BAD])
    with protected(scene, paths.owners("g", "bad"), READ_ONLY):
        consumer.stop(LIMIT_S)
    assert not any(map(client.exists, (consumer.path, paths.owner("g", GOOD))))
