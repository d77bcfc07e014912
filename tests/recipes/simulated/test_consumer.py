"""A Kafka consumer's commits of many offsets, and claims that another client deletes."""

import logging

import pytest

from tests.recipes.costs.stage import simulate_all_recipes
from zkpy.recipes import kafka
from zkpy.recipes.shared.aio import nothing
from zkpy.recipes.shared.wait import UnknownOutcomeError
from zkpy.wire.codes import OpCode

PARTITIONS = [kafka.TopicPartition(topic, number) for topic in "tu" for number in range(2)]
SEVENS = dict.fromkeys(PARTITIONS, 7)
OWNER, OFFSET = "/consumers/g/owners/t/0", "/consumers/g/offsets/t/0"


@pytest.fixture
def start(client, other, clock, monkeypatch):
    def start_consumer(**callbacks):
        consumers.append(kafka.Consumer(client, "g", kafka.Subscription(streams), **callbacks))
        consumers[-1].start()
        clock.sleep()
        return consumers[-1]

    simulate_all_recipes(clock, monkeypatch)
    consumers, streams = [], {"t": 1, "u": 1}
    other.create("/brokers/ids/1", makepath=True)
    for topic in streams:
        kafka.create_topic(kafka.Znodes(other), topic, assignment={0: [1], 1: [1]})
    yield start_consumer
    for consumer in consumers:
        consumer.stop()


def stat_offsets(other):
    return [other.exists(kafka.paths.offset("g", where)) for where in PARTITIONS]


def test_a_stop_commits_old_and_new_offsets_in_one_transaction(start, other, caplog):
    caplog.set_level(logging.INFO)
    consumer = start(on_revoked=lambda revoked: consumer.commit_all(dict.fromkeys(revoked, 7)))
    consumer.commit(PARTITIONS[0], 1)
    consumer.stop()
    assert [consumer.offset(where) for where in PARTITIONS] == [7] * 4
    assert len({stat.mzxid for stat in stat_offsets(other)}) == 1
    assert "is assigned t-0, t-1, u-0, u-1" in caplog.text and "releases t-0" in caplog.text


@pytest.mark.parametrize(
    ("deleted", "consumers", "reason"),
    [
        ("/brokers/ids", 1, "no broker is registered"),
        ("/brokers/topics", 1, "it finds no topic for its subscription to t, u"),
        ("/nothing", 3, "other members of its group get all partitions"),
    ],
)
def test_an_idle_consumer_logs_the_reason_once(
    deleted, consumers, reason, start, other, clock, caplog
):
    caplog.set_level(logging.INFO)
    other.delete(deleted, recursive=True)
    for consumer in [start() for _ in range(consumers)]:
        consumer.wake()
    clock.sleep()
    assert caplog.text.count("is assigned nothing") == caplog.text.count(reason) == 1


def test_a_stop_that_cuts_on_revoked_short_warns(start, clock, caplog):
    start(on_revoked=lambda revoked: clock.sleep(2)).stop(1)
    assert "lost t-0, t-1, u-0, u-1: the stop could not wait" in caplog.text


def test_one_foreign_partition_prevents_the_whole_commit(start, other):
    with pytest.raises(kafka.NotOwner, match="t-9"):
        start().commit_all({**SEVENS, kafka.TopicPartition("t", 9): 7})
    assert not any(stat_offsets(other))


@pytest.mark.parametrize("loses", ["request", "answer"])
def test_offsets_are_written_once_despite_a_fault(loses, start, net, other):
    consumer = start()
    consumer.commit(PARTITIONS[0], 1)
    net.before(OpCode.MULTI, nothing, loses=loses, skip=1)
    consumer.commit_all(SEVENS)
    assert [stat.version for stat in stat_offsets(other)] == [1, 0, 0, 0]


def test_an_offset_that_was_reset_after_a_lost_answer_stays(start, net, other):
    consumer = start()
    consumer.commit_all(SEVENS)
    net.before(OpCode.MULTI, lambda: other.set(OFFSET, b"0"), loses="answer")
    with pytest.raises(UnknownOutcomeError):
        consumer.commit_all(SEVENS)
    assert consumer.offset(PARTITIONS[0]) == 0


@pytest.mark.parametrize("before", ["nothing", "write", "reconnect", "outage"])
def test_a_deleted_claim_is_lost_and_made_again(before, start, clock, net, other):
    lost, assigned = [], []
    start(on_lost=lost.extend, on_assigned=assigned.extend)
    if before == "write":
        other.set(OWNER, other.get(OWNER)[0])
    elif before != "nothing":
        net.cut(refuses=before == "outage")
    clock.sleep(2)
    other.delete(OWNER)
    net.flow()
    clock.sleep(2)
    assert lost == assigned[4:] == PARTITIONS[:1] and other.exists(OWNER)


def take_over(other):
    other.delete(OWNER)
    other.create(OWNER, b"rival-0", ephemeral=True)


def test_a_claim_that_was_replaced_in_an_outage_is_lost(start, clock, net, other):
    consumer = start()
    net.cut()
    take_over(other)
    clock.sleep(2)
    assert list(consumer.owned) == PARTITIONS[1:]


def test_a_claim_that_is_replaced_during_on_revoked_is_lost_and_spared(start, clock, other):
    def on_revoked(revoked):
        take_over(other)
        clock.sleep(1)
        still_owned.extend(consumer.owned)

    still_owned, consumer = [], start(on_revoked=on_revoked)
    consumer.stop()
    assert still_owned == PARTITIONS[1:] and other.get(OWNER)[0] == b"rival-0"
