"""The table of writes: Kafka."""

from functools import partial

from kazoo.exceptions import NodeExistsError, SessionExpiredError

from tests.recipes.writes.scene import row
from tests.waiting import LIMIT_S, until
from zkpy.recipes import kafka
from zkpy.recipes.kafka import paths
from zkpy.recipes.kafka.formats import (
    decode_leadership,
    decode_topic,
    encode_broker,
    encode_controller,
    encode_leadership,
    encode_topic,
)
from zkpy.recipes.shared.wait import UnknownOutcomeError

P0 = kafka.TopicPartition("t", 0)
TOPIC, STATE = paths.topic("t"), paths.state(P0)
THEIRS = encode_controller(2, 0)
ENDED = (SessionExpiredError,)
"""A read that kazoo has queued at the end of a session fails with this error."""


def add_brokers(scene, *ids):
    for each in ids:
        data = encode_broker(kafka.Broker.at(each, "h", 9092))
        scene.other.create(paths.broker(each), data, makepath=True)


def make_topic(scene, topic_id="first", brokers=(1,)):
    scene.remove(TOPIC)
    topic = kafka.Topic.of({0: brokers}, topic_id.ljust(22, "A"))
    scene.other.create(TOPIC, encode_topic(topic), makepath=True)


def read_topic(scene):
    return decode_topic("t", scene.data(TOPIC))


def has_seen(scene, path):
    """Whether the call has had an answer about the znode.  Until then it may act on any."""
    return any(each.path.endswith(path) for each in scene.requests[:-1])


@row("create_topic", "undo again finish")
def create_topic(scene):
    add_brokers(scene, 1, 2)
    theirs, removed = kafka.Znodes(scene.other), []

    def is_mine():
        return bool(scene.other.exists(TOPIC)) and read_topic(scene).partitions[0].brokers == (1,)

    def undo():
        removed.append(is_mine())
        scene.remove(TOPIC)

    scene.play(
        partial(kafka.create_topic, kafka.Znodes(scene.mine), "t", assignment={0: [1]}),
        refused=(kafka.TopicExists, *ENDED),
        undo=undo,
        again=lambda: is_mine() or kafka.create_topic(theirs, "t", assignment={0: [2]}),
        finish=lambda: is_mine() and kafka.add_partitions(theirs, "t", 2),
    )
    undo()
    scene.check(sum(removed))


@row("add_partitions", "again replace")
def add_partitions(scene):
    add_brokers(scene, 1)
    make_topic(scene)
    grown, newer = [], []

    def again():
        grown.append(len(read_topic(scene).partitions) == 2)
        kafka.add_partitions(kafka.Znodes(scene.other), "t", 3)

    def replace():
        if has_seen(scene, TOPIC):
            grown.append(len(read_topic(scene).partitions) == 2)
            make_topic(scene, "second")
            newer.append(read_topic(scene))

    call = partial(kafka.add_partitions, kafka.Znodes(scene.mine), "t", 2)
    scene.play(call, refused=(kafka.TopicError, *ENDED), again=again, replace=replace)
    assert newer in ([], [read_topic(scene)])
    scene.check(sum(grown) + (len(read_topic(scene).partitions) == 2))


@row("delete_topic", "undo replace")
def delete_topic(scene):
    make_topic(scene)
    request, removed, newer = paths.delete_topic("t"), [], []

    def undo():
        removed.append(scene.remove(request))

    def replace():
        if has_seen(scene, TOPIC):
            undo()
            newer.append(make_topic(scene, "second"))

    call = partial(kafka.delete_topic, kafka.Znodes(scene.mine), "t")
    scene.play(call, refused=ENDED, undo=undo, replace=replace)
    if newer:
        assert not scene.other.exists(request)
    else:
        undo()
        scene.check(sum(removed))


def requests_once(scene, call, path):
    removed = []

    def finish():
        removed.append(scene.data(path) not in (None, b"theirs"))
        scene.remove(path)

    def again():
        finish()
        scene.other.create(path, b"theirs", makepath=True)

    scene.play(call, refused=(NodeExistsError, *ENDED), finish=finish, again=again)
    finish()
    scene.check(sum(removed))


@row("request_moves", "again finish")
def request_moves(scene):
    call = partial(kafka.request_moves, kafka.Znodes(scene.mine), {P0: (2,)})
    requests_once(scene, call, paths.REASSIGN_PARTITIONS)


@row("request_preferred", "finish")
def request_preferred(scene):
    call = partial(kafka.request_preferred, kafka.Znodes(scene.mine), [P0])
    requests_once(scene, call, paths.PREFERRED_ELECTION)


@row("change_isr", "undo replace")
def change_isr(scene):
    first = encode_leadership(kafka.Leadership(1, (1, 2), 4, 1))
    scene.other.create(STATE, first, makepath=True)
    shrunk, newer = [], []

    def undo():
        shrunk.append(decode_leadership(scene.data(STATE)).isr == (1,))
        scene.other.set(STATE, first)

    def replace():
        if has_seen(scene, STATE):
            undo()
            scene.remove(STATE)
            newer.append(scene.other.create(STATE, first))

    call = partial(kafka.change_isr, kafka.Znodes(scene.mine), P0, [1], leader=1, leader_epoch=4)
    scene.play(call, refused=(kafka.StaleLeader, *ENDED), undo=undo, replace=replace)
    assert not newer or scene.data(STATE) == first
    undo()
    scene.check(sum(shrunk))
    assert len(scene.children(paths.ISR_CHANGES)) == sum(shrunk)


@row("Consumer.commit Consumer.commit_all", "undo replace finish")
def commit_offset(scene):
    """An operator resets the offset, or deletes it, or deletes all offsets of the group."""
    add_brokers(scene, 1)
    make_topic(scene)
    consumer = kafka.Consumer(scene.mine, "g", kafka.Subscription({"t": 1}))
    scene.exits.enter_context(consumer)
    until(lambda: consumer.owned)
    consumer.commit(P0, 1)
    path, reset = paths.offset("g", P0), []

    def undo():
        if scene.data(path) == b"7":
            reset.append(scene.other.set(path, b"0"))

    def delete(above):
        if scene.data(path) == b"7":
            reset.append(scene.remove(above))

    scene.play(
        partial(consumer.commit, P0, 7),
        unknown=(kafka.NotOwner, UnknownOutcomeError),
        undo=undo,
        replace=partial(delete, path),
        finish=partial(delete, "/consumers/g/offsets"),
    )
    undo()
    scene.check(len(reset))


def spares_a_successor(scene, worker, path, is_ready):
    """The rival takes the worker's place if it is free.  Its znode must stay as it is."""
    born = []
    scene.exits.callback(worker.stop, 0)

    def replace():
        if not scene.other.exists(path):
            scene.other.create(path, THEIRS, ephemeral=True, makepath=True)
            born.append(scene.other.exists(path))

    def call():
        worker.start()
        until(lambda: born or is_ready())
        worker.stop(LIMIT_S)

    scene.play(call, refused=(kafka.SomebodyElse,), replace=replace)
    until(lambda: scene.other.exists(path) == (born[0] if born else None))


@row("BrokerRegistration.start BrokerRegistration.stop", "replace")
def be_a_broker(scene):
    broker = kafka.BrokerRegistration(scene.mine, kafka.Broker.at(1, "h", 9092))
    spares_a_successor(scene, broker, paths.broker(1), lambda: broker.epoch)


@row("Consumer.start Consumer.stop", "replace")
def be_a_consumer(scene):
    add_brokers(scene, 1)
    make_topic(scene)
    consumer = kafka.Consumer(scene.mine, "g", kafka.Subscription({"t": 1}))
    spares_a_successor(scene, consumer, f"{paths.owners('g', 't')}/0", lambda: consumer.owned)


@row("Controller.start Controller.stop prepare", "replace")
def be_the_controller(scene):
    """The controller calls `prepare` too."""
    kafka.prepare(kafka.Znodes(scene.other))
    controller = kafka.Controller(scene.mine, 1)
    spares_a_successor(scene, controller, paths.CONTROLLER, lambda: controller.epoch)


def start_controller(scene, *brokers):
    add_brokers(scene, *brokers)
    make_topic(scene, brokers=brokers)
    controller = scene.exits.enter_context(kafka.Controller(scene.mine, 9))
    until(lambda: scene.other.exists(STATE))
    return controller


def spares_a_newer_state(scene, ask):
    """The rival is the next controller, if the place is free, and writes a newer state."""
    newer = []

    def replace():
        if not scene.other.exists(paths.CONTROLLER):
            scene.other.create(paths.CONTROLLER, THEIRS, ephemeral=True)
            scene.other.set(paths.CONTROLLER_EPOCH, b"50")
            if scene.other.exists(STATE):
                scene.other.set(STATE, encode_leadership(kafka.Leadership(2, (2,), 50, 50)))
            newer.extend(map(scene.other.exists, (paths.CONTROLLER, STATE)))

    unknown = (kafka.NotController,)
    scene.play(lambda: ask().result(LIMIT_S), unknown=unknown, replace=replace)
    assert newer in ([], [scene.other.exists(each) for each in (paths.CONTROLLER, STATE)])
    return not newer


@row("Controller.resign", "replace")
def resign(scene):
    spares_a_newer_state(scene, start_controller(scene, 1).resign)


@row("Controller.shut_down", "replace")
def shut_down(scene):
    if spares_a_newer_state(scene, partial(start_controller(scene, 1, 2).shut_down, 1)):
        scene.check(decode_leadership(scene.data(STATE)).leader_epoch)


@row("Controller.elect_unclean", "replace")
def elect_unclean(scene):
    controller = start_controller(scene, 1, 2)
    for broker in (2, 1):
        scene.remove(paths.broker(broker))
        until(lambda: decode_leadership(scene.data(STATE)).isr == (1,))
    add_brokers(scene, 2)
    before = until(lambda: (now := decode_leadership(scene.data(STATE))).leader != 1 and now)
    if spares_a_newer_state(scene, partial(controller.elect_unclean, [P0])):
        scene.check(decode_leadership(scene.data(STATE)).leader_epoch - before.leader_epoch)


@row("Controller.report_deleted", "replace")
def report_deleted(scene):
    """The rival creates the topic again as soon as it has gone."""
    orders, newer = [], []
    add_brokers(scene, 1)
    make_topic(scene)
    controller = scene.exits.enter_context(kafka.Controller(scene.mine, 9, tell=orders.extend))
    until(lambda: orders)
    scene.other.create(paths.delete_topic("t"))
    until(lambda: any(isinstance(each, kafka.StopReplica) and each.delete for each in orders))

    def replace():
        if not scene.other.exists(TOPIC):
            scene.remove(paths.delete_topic("t"))
            newer.append(make_topic(scene, "second"))

    def call():
        controller.report_deleted(P0, 1).result(LIMIT_S)

    scene.play(call, unknown=(kafka.NotController,), replace=replace)
    if newer:
        until(lambda: scene.other.exists(STATE))
        assert read_topic(scene).topic_id.startswith("second")
    elif scene.error is None:
        until(lambda: not scene.other.exists(TOPIC))
