"""Groups of consumers on a server: owners of partitions, with faults at each request."""

from threading import Event

import pytest
from hypothesis import given
from hypothesis import strategies as st

from tests.recipes.faults import until
from tests.recipes.kafka.conftest import sweep
from tests.recipes.kafka.recording import Ownership, TwoOwners, ownership_of
from zkpy.recipes.kafka import paths
from zkpy.recipes.kafka.assign import STRATEGIES
from zkpy.recipes.kafka.consumer import Consumer, NotOwner, make_id
from zkpy.recipes.kafka.formats import (
    WHITE_LIST,
    Broker,
    Subscription,
    ThreadId,
    decode_subscription,
    encode_broker,
)
from zkpy.recipes.kafka.group import GroupView, plan_change, wanted_by
from zkpy.recipes.kafka.paths import TopicPartition
from zkpy.recipes.kafka.topics import add_partitions, create_topic
from zkpy.testing.proxy import Fault, When
from zkpy.testing.realserver import ZKPY

T = Subscription({"t": 1})
A, B, C = "g_a", "g_b", "g_c"
P = [TopicPartition("t", number) for number in range(4)]
OWNERS = st.dictionaries(st.sampled_from(P), st.sampled_from([ThreadId(A, 0), ThreadId(A, 1)]))

# --- decisions ----------------------------------------------------------------------------


@given(owned=OWNERS, wanted=OWNERS)
def test_planned_change_leads_to_the_wanted_partitions(owned, wanted):
    change = plan_change(owned, wanted)
    left = {where: thread for where, thread in owned.items() if where not in change.release}
    assert not left.keys() & change.claim.keys(), "a partition is claimed before its release"
    assert left | dict(change.claim) == wanted
    assert all(owned[each] != wanted.get(each) for each in change.release)


def test_without_brokers_nothing_changes():
    view = GroupView({A: T}, {"t": [0]}, brokers=0)
    assert wanted_by(A, view, STRATEGIES["range"]) is None
    assert plan_change({P[0]: ThreadId(A, 0)}, None).release == ()


def test_ownership_finds_gaps_and_double_owners():
    record = Ownership()
    record.claimed(P[0], "a", 10)
    with pytest.raises(TwoOwners):
        record.claimed(P[0], "b", 11)
    record.released(P[0], 20)
    assert record.without_owner(P[:1]) == P[:1]
    record.claimed(P[0], "b", 25)
    assert [gap.length_ms for gap in record.gaps] == [5]


def test_consumer_id_has_kafkas_form():
    group, _, rest = make_id("g").partition("_")
    assert group == "g" and len(rest.rpartition("-")[2]) == 8


# --- on a server ----------------------------------------------------------------------------


class Group:
    """A topic with four partitions, a broker, and the group's znodes to wait for."""

    def __init__(self, place, witness):
        self.place, self.witness = place, witness
        self.started = {}
        data = encode_broker(Broker.at(1, "h1", 9092))
        witness.client.create(paths.broker(1), data, makepath=True)
        create_topic(witness.zk, "t", assignment={number: [1] for number in range(4)})
        witness.zk.ensure(paths.owners("g", "t"))

    def start(self, name, client=None, subscription=T):
        client = client or self.place.client()
        return self.begin(Consumer(client, "g", subscription, consumer_id=name))

    def begin(self, consumer):
        consumer.start()
        self.started[consumer.consumer_id] = consumer
        return consumer

    def owners(self, topic="t"):
        path = paths.owners("g", topic)
        found = self.witness.zk.read_all(f"{path}/{n}" for n in self.witness.zk.children(path))
        return {
            int(name.rpartition("/")[2]): node.data.decode().rpartition("-")[0]
            for name, node in found.items()
            if node is not None
        }

    def until(self, expected, topic="t"):
        """Wait until the partitions have these owners. Owners change one by one, and each change is
        an event of its parent. The znodes show a change before its client has the answer, so this
        waits for the answers, too."""
        self.witness.until_children(
            paths.owners("g", topic), lambda _: self.owners(topic) == expected
        )
        until(lambda: all(self._knows(each, expected, topic) for each in self.started.values()))

    def _knows(self, consumer, expected, topic):
        """Does not wait for a consumer that has stopped, or has no partitions."""
        its = {number for number, name in expected.items() if name == consumer.consumer_id}
        return not its or its == {each.partition for each in consumer.owned if each.topic == topic}

    def check_record(self, claims=0):
        """No partition has two owners at any zxid; this reads only zkpy's log."""
        if tuple(self.place.server.command) != ZKPY:
            return
        data = self.place.server.directory / "data-0"
        record = ownership_of(data, self.place.root, "g")
        assert record.claims >= claims


@pytest.fixture
def group(place, witness):
    return Group(place, witness)


def split(*names):
    return dict(enumerate(names))


def test_partitions_are_shared_when_consumers_come_and_go(group):
    first = group.start(A)
    group.until(split(A, A, A, A))
    found = group.witness.read(paths.group_id("g", A))
    assert found is not None and decode_subscription(found.data).streams == {"t": 1}
    second = group.start(B)
    group.until(split(A, A, B, B))
    assert sorted(first.owned) == P[:2] and sorted(second.owned) == P[2:]
    first.stop()
    group.until(split(B, B, B, B))
    assert first.owned == {}
    second.stop()
    group.until({})
    assert group.witness.zk.children(paths.group_ids("g")) == []
    group.check_record(claims=4 + 2 + 2)


def test_member_that_returns_with_other_topics_between_two_steps(group):
    first = Consumer(group.place.client(), "g", T, consumer_id=A)
    second = group.start(B)
    group.until(split(B, B, B, B))
    until(lambda: first.step() or sorted(first.owned) == P[:2])
    second.stop()
    third = group.start(B, subscription=Subscription({"other": 1}))
    group.witness.until_children(paths.group_ids("g"), lambda found: B in found)
    until(lambda: first.step() or sorted(first.owned) == P)
    third.stop()
    first.stop()


def test_partition_that_stays_is_not_released(group):
    group.start(A)
    group.until(split(A, A, A, A))
    before = [group.witness.read(paths.owner("g", each)) for each in P[:2]]
    group.start(C)
    group.until(split(A, A, C, C))
    group.start(B)
    group.until(split(A, A, B, C))
    assert [group.witness.read(paths.owner("g", each)) for each in P[:2]] == before
    group.check_record()


def test_callbacks_can_commit_offsets(group):
    told = []

    def note(what):
        return lambda partitions: told.append((what, sorted(partitions)))

    def commit(partitions):
        note("revoked")(partitions)
        for each in partitions:
            consumer.commit(each, 40 + each.partition)

    client, assigned = group.place.client(), note("assigned")
    consumer = group.begin(
        Consumer(client, "g", T, consumer_id=A, on_assigned=assigned, on_revoked=commit)
    )
    group.until(split(A, A, A, A))
    other = group.start(B)
    group.until(split(A, A, B, B))
    assert told == [("assigned", P), ("revoked", P[2:])]
    assert [other.offset(each) for each in P] == [None, None, 42, 43]
    other.commit(P[3], 50)
    assert consumer.offset(P[3]) == 50
    for consumer_, where in ((consumer, P[3]), (other, P[0])):
        with pytest.raises(NotOwner):
            consumer_.commit(where, 1)
    found = group.witness.read(paths.offset("g", P[3]))
    assert found is not None and found.data == b"50"
    assert found.version == 1, (
        "created with its first value: old consumers cannot read an empty one"
    )
    until(lambda: any(each.released for each in consumer.rebalances))
    (rebalance,) = [each for each in consumer.rebalances if each.released]
    assert (rebalance.released, rebalance.claimed, rebalance.waiting) == (2, 0, 0)


def test_stop_allows_a_last_commit(group):
    def commit(partitions):
        for each in partitions:
            consumer.commit(each, 7)

    client = group.place.client()
    consumer = group.begin(Consumer(client, "g", T, consumer_id=A, on_revoked=commit))
    group.until(split(A, A, A, A))
    consumer.stop()
    assert [consumer.offset(each) for each in P] == [7, 7, 7, 7]
    assert group.owners() == {}


@pytest.mark.parametrize("error", [ValueError, SystemExit])
def test_failing_callbacks_do_not_stop_a_rebalance(group, caplog, error):
    def fail(partitions):
        raise error("the callback failed")

    client = group.place.client()
    consumer = group.begin(
        Consumer(client, "g", T, consumer_id=A, on_assigned=fail, on_revoked=fail)
    )
    group.until(split(A, A, A, A))
    group.start(B)
    group.until(split(A, A, B, B))
    assert consumer.failure is None
    consumer.stop()
    group.until(split(B, B, B, B))
    assert caplog.text.count("the callback failed") >= 3


def test_consumer_follows_topics_and_brokers(group):
    group.witness.client.delete(paths.broker(1))
    consumer = group.start(A)
    group.witness.until(paths.group_id("g", A), lambda node: node is not None)
    assert group.owners() == {}
    data = encode_broker(Broker.at(1, "h1", 9092))
    group.witness.client.create(paths.broker(1), data)
    group.until(split(A, A, A, A))
    add_partitions(group.witness.zk, "t", 6)
    group.until(split(A, A, A, A, A, A))
    group.witness.client.delete(paths.broker(1))
    group.witness.client.delete(paths.topic("t"))
    assert len(group.owners()) == 6
    assert consumer.failure is None


def test_consumers_can_share_a_session(group):
    """A consumer does not delete another's claim, although the server sees one owner of the
    znodes."""
    client = group.place.client()
    names = [A, B, C, "g_d"]
    consumers = [group.start(each, client) for each in names]
    group.until(split(*names))
    # The partition left by a cancelled step belongs to another consumer by now.
    consumers[0]._sent |= dict.fromkeys(P)
    consumers[0].wake()
    consumers[3].stop()
    group.until(split(A, A, B, C))
    consumers[1].stop()
    group.until(split(A, A, C, C))
    consumers[1]._sent |= dict.fromkeys(P)
    consumers[1]._clear_up(consumers[1].zk, {})
    assert group.owners() == split(A, A, C, C)
    group.check_record()


def test_claim_of_a_member_in_the_same_session_is_not_taken_for_ours(group):
    """The other member's id begins with ours, and it wins the race for a partition."""
    client, path = group.place.client(), paths.owner("g", P[0])
    consumer = Consumer(client, "g", T, consumer_id=A)
    claim = consumer._try_claim

    def claim_too_late(wanted):
        del consumer._try_claim
        client.create(path, bytes(ThreadId(f"{A}-1", 0)), ephemeral=True)
        return claim(wanted)

    consumer._try_claim = claim_too_late
    consumer.step()
    assert sorted(consumer.owned) == P[1:]
    consumer.stop()
    assert group.owners() == {0: f"{A}-1"}


def test_pattern_subscribes_to_new_topics(group):
    group.start(A, subscription=Subscription({"t.*": 1}, WHITE_LIST))
    group.until(split(A, A, A, A))
    create_topic(group.witness.zk, "tt", assignment={0: [1]})
    group.witness.zk.ensure(paths.owners("g", "tt"))
    group.until(split(A), "tt")


@pytest.mark.parametrize(
    "data", [b"{", b'{"subscription":{"*":1},"pattern":"white_list","timestamp":"0"}']
)
def test_unreadable_member_does_not_stop_the_group(data, group, caplog):
    """It gets no partitions, and the others continue."""
    first = group.start(A)
    group.until(split(A, A, A, A))
    group.witness.client.create(paths.group_id("g", "bad"), data, ephemeral=True)
    second = group.start(B)
    group.until(split(A, A, B, B))
    first.stop()
    group.until(split(B, B, B, B))
    assert (first.failure, second.failure) == (None, None)
    assert "a member is treated as having no subscriptions: consumer bad" in caplog.text


def test_round_robin_group_shares_all_partitions(group):
    clients = [group.place.client() for _ in range(2)]
    for name, client in zip((A, B), clients, strict=True):
        Consumer(client, "g", T, consumer_id=name, strategy="roundrobin").start()
    group.witness.until_children(
        paths.owners("g", "t"), lambda _: sorted(group.owners().values()) == [A, A, B, B]
    )
    group.check_record()


def test_consumer_waits_for_an_owner_of_another_kind(group):
    """Kafka's own consumer holds a partition, and releases it later."""
    client = group.place.client()
    client.create(paths.owner("g", P[0]), b"g_kafka-0", ephemeral=True)
    group.start(A)
    group.until(split("g_kafka", A, A, A))
    client.delete(paths.owner("g", P[0]))
    group.until(split(A, A, A, A))


def test_expired_consumer_cannot_commit(group, proxy):
    """Its session has ended on the server, and it does not know that yet."""
    consumer = group.start(A, group.place.client(proxy))
    group.until(split(A, A, A, A))
    consumer.commit(P[0], 7)
    losses = []
    consumer._lost = losses.extend
    proxy.arm(Fault(1, When.BEFORE, do=lambda link: link.expire()))
    with pytest.raises(NotOwner):
        consumer.commit(P[0], 8)
    found = group.witness.read(paths.offset("g", P[0]))
    assert found is not None and found.data == b"7"
    group.until(split(A, A, A, A))
    assert sorted(losses) == P
    group.check_record()


def test_commit_of_an_earlier_session_is_refused(group):
    client, told = group.place.client(), Event()
    consumer = group.start(A, client)
    group.until(split(A, A, A, A))
    client.handler.callback_queue.put(told.wait)  # no watch fires, so it does not register again
    try:
        group.witness.client.delete(paths.group_id("g", A))
        with pytest.raises(NotOwner, match="is gone"):
            consumer.commit(P[0], 8)
    finally:
        told.set()


def story(group, client):
    """One consumer stays; another one comes, gets half of the partitions, and leaves."""
    ours = group.start(B, client)
    group.until(split(A, A, B, B))
    ours.stop()
    client.stop()
    group.until(split(A, A, A, A))
    assert ours.owned == {} and ours.failure is None


def test_new_consumer_survives_a_fault_at_each_request(fault_at, group, make_proxy):
    steady = group.start(A)
    group.until(split(A, A, A, A))
    requests = sweep(group.place, make_proxy, fault_at, lambda client: story(group, client))
    assert requests >= 10
    assert steady.failure is None
    group.check_record(claims=4 * requests)


@pytest.mark.sweep
def test_releasing_consumer_survives_a_fault_at_each_request(fault_at, group, make_proxy):
    """Others come and go. The victim has to release partitions under faults, and must not delete
    later claims."""

    def give(client):
        ours = group.start(A, client)
        group.until(split(A, A, A, A))
        other = group.start(B)
        group.until(split(A, A, B, B))
        other.stop()
        group.until(split(A, A, A, A))
        other.client.stop()
        ours.stop()
        client.stop()
        group.until({})
        assert ours.failure is None

    assert sweep(group.place, make_proxy, fault_at, give) >= 20
    group.check_record()
