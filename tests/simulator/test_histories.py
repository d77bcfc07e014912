"""The checkers of histories accept correct histories, and each rejects the errors it is for."""

from collections.abc import Callable
from dataclasses import replace

import attrs
import pytest

from tests.simulator.story import FIRST, Story
from zkpy.simulator.histories import RegisterOp, linearizable, register_ops
from zkpy.simulator.simulation import Choice, Simulation, draw_plan
from zkpy.simulator.workload import REGISTER, Mix
from zkpy.simulator.world import MS, Violation
from zkpy.wire import operations, records
from zkpy.wire.codes import CreateMode, ErrorCode, EventType, OpCode

CHANGED, CREATED = EventType.NODE_DATA_CHANGED, EventType.NODE_CREATED
CHILDREN, DELETED = EventType.NODE_CHILDREN_CHANGED, EventType.NODE_DELETED


def test_a_correct_history_passes():
    story = Story()
    a, b = story.session(7), story.session(8)
    story.create(a, "/x", b"1")
    story.get(b, "/x", watch=True)
    changed = story.set(a, "/x", b"2")
    story.event(b, changed.zxid, CHANGED, "/x")
    story.sync(b)
    story.get(b, "/x")
    story.ephemeral(a, "/e")
    story.set(a, "/nowhere", b"")
    story.create(a, "/s-", flags=CreateMode.PERSISTENT_SEQUENTIAL)
    story.close(a)
    story.get(b, "/e")
    story.expire(8)
    summary = story.check()
    assert (summary.acknowledged, summary.reads, summary.events) == (6, 3, 1)
    assert summary.expired == 1
    assert sorted(summary.model.nodes)[:2] == ["/", "/s-0000000002"]


def test_a_write_without_an_answer_may_have_happened_or_not():
    story = Story()
    a = story.session()
    story.create(a, "/x")
    body = records.SetDataRequest("/x", b"lost", -1)
    story.ask(a, OpCode.SET_DATA, body)
    story.write(a, OpCode.SET_DATA, body, known=False)
    assert story.check().unknown_found == 1


Break = Callable[[Story], object]


def reply_with_another_stat(story):
    op = story.create(story.session(), "/x")
    op = story.set(story.connections[0], "/x", b"1")
    op.reply = records.SetDataResponse(replace(op.reply.stat, version=7))


def success_instead_of_an_error(story):
    op = story.set(story.session(), "/nowhere", b"1")
    op.error, op.reply = 0, None


def judged_wrongly(story):
    """The leader accepted a create of an existing znode."""
    a = story.session()
    story.create(a, "/x")
    op = story.create(a, "/x")
    story.commits[-1].txn = story.commits[-2].txn
    op.error = 0


def later_write_with_a_lower_zxid(story):
    """In real time it began after the other one had returned."""
    a, b = story.session(7), story.session(8)
    first = story.create(a, "/x")
    second = story.create(b, "/y")
    first.invoked, first.returned = second.returned + 10, second.returned + 20


def replies_out_of_order(story):
    a = story.session()
    story.get(a, "/")
    story.get(a, "/")
    a.stream.reverse()


def writes_overtake_each_other(story):
    a = story.session()
    first = story.ask(a, OpCode.SET_DATA, records.SetDataRequest("/x", b"1", -1))
    second = story.ask(a, OpCode.SET_DATA, records.SetDataRequest("/x", b"2", -1))
    story.take_effect(a, second)
    story.take_effect(a, first)


def two_requests_with_one_forward_number(story):
    story.create(story.session(7), "/x")
    story.create(story.session(8), "/y")
    first, second = story.commits[1], story.commits[3]
    story.commits[3] = attrs.evolve(
        second, header=replace(second.header, number=first.header.number)
    )


def session_goes_back_on_another_server(story):
    a, other = story.session(7), story.session(8)
    story.create(other, "/x")
    story.get(a, "/")
    again = story.reconnect(7)
    op = story.get(again, "/nowhere")
    op.zxid = FIRST + 1


def stale_read(story):
    a = story.session()
    story.create(a, "/x", b"old")
    old = story.get(a, "/x")
    story.set(a, "/x", b"new")
    story.get(a, "/x").reply = old.reply


def read_of_what_never_was(story):
    story.get(story.session(), "/").zxid = FIRST + 1000


def child_missing(story):
    a = story.session()
    story.create(a, "/x")
    op = story.read(a, OpCode.GET_CHILDREN, records.GetChildrenRequest("/", False))
    op.reply = records.GetChildrenResponse(["zookeeper"])


def half_a_multi(story):
    """A read in the middle shows the first half."""
    a = story.session()
    story.create(a, "/x", b"1")
    story.create(a, "/y", b"1")
    ops = [(int(OpCode.SET_DATA), records.SetDataRequest(path, b"2", -1)) for path in ("/x", "/y")]
    before = story.get(a, "/y").reply
    story.write(a, OpCode.MULTI, operations.MultiRequest(list(ops)))
    story.get(a, "/y").reply = before


def failed_multi_that_did_something(story):
    a = story.session()
    ops = [
        (int(OpCode.CREATE), records.CreateRequest("/x", b"", list(records.OPEN_ACL), 0)),
        (int(OpCode.DELETE), records.DeleteRequest("/nowhere", -1)),
    ]
    story.write(a, OpCode.MULTI, operations.MultiRequest(list(ops)))
    op = story.get(a, "/x")
    op.error = 0
    op.reply = records.GetDataResponse(b"", story.model.nodes["/"].stat())


def sync_that_misses_a_write(story):
    a, b = story.session(7), story.session(8)
    before = story.zxid
    story.create(a, "/x")
    story.sync(b).zxid = before


def acknowledged_but_not_in_the_log(story):
    story.create(story.session(), "/x")
    story.commits.pop()


def acknowledged_under_another_zxid(story):
    op = story.create(story.session(), "/x")
    story.get(story.connections[0], "/x")
    op.zxid -= 1


def committed_twice(story):
    a = story.session()
    story.create(a, "/x")
    op = story.set(a, "/x", b"1")
    story.take_effect(a, op)


def nobody_asked_for_it(story):
    a = story.session()
    op = story.create(a, "/x")
    a.ops.remove(op)
    a.stream.remove(op)


def missed_event(story):
    a = story.session()
    story.create(a, "/x")
    story.get(a, "/x", watch=True)
    story.set(a, "/x", b"1")
    story.get(a, "/x")


def event_behind_the_reply(story):
    a = story.session()
    story.create(a, "/x")
    story.get(a, "/x", watch=True)
    op = story.set(a, "/x", b"1")
    story.event(a, op.zxid, CHANGED, "/x")
    story.get(a, "/x")


def event_twice(story):
    a, b = story.session(7), story.session(8)
    story.create(a, "/x")
    story.get(b, "/x", watch=True)
    for data in (b"1", b"2"):
        story.event(b, story.set(a, "/x", data).zxid, CHANGED, "/x")
    story.get(b, "/x")


def event_of_another_kind(story):
    a, b = story.session(7), story.session(8)
    story.create(a, "/x")
    story.get(b, "/x", watch=True)
    story.event(b, story.set(a, "/x", b"1").zxid, DELETED, "/x")
    story.get(b, "/x")


def event_that_nobody_waited_for(story):
    a, b = story.session(7), story.session(8)
    op = story.create(a, "/x")
    story.event(b, op.zxid, CREATED, "/x")
    story.get(b, "/x")


def events_in_another_order(story):
    a, b = story.session(7), story.session(8)
    for path in ("/x", "/y"):
        story.create(a, path)
        story.get(b, path, watch=True)
    first, second = story.set(a, "/x", b"1"), story.set(a, "/y", b"1")
    story.event(b, second.zxid, CHANGED, "/y")
    story.event(b, first.zxid, CHANGED, "/x")
    story.get(b, "/x")


def lost_on_reconnect(story):
    a, b = story.session(7), story.session(8)
    story.create(a, "/x")
    story.get(b, "/x", watch=True)
    seen = story.zxid
    story.set(a, "/x", b"1")
    again = story.reconnect(8)
    body = records.SetWatches(seen, ["/x"], [], [])
    story.answer(again, story.ask(again, OpCode.SET_WATCHES, body), story.zxid, 0, None)


def told_on_reconnect_though_nothing_changed(story):
    a = story.session()
    story.create(a, "/x")
    story.get(a, "/x", watch=True)
    again = story.reconnect()
    body = records.SetWatches(story.zxid, ["/x"], [], [])
    op = story.ask(again, OpCode.SET_WATCHES, body)
    story.event(again, -1, CHANGED, "/x")
    story.answer(again, op, story.zxid, 0, None)


def ephemeral_of_a_dead_session(story):
    a, b = story.session(7), story.session(8)
    story.ephemeral(a, "/e")
    there = story.get(b, "/e")
    story.close(a)
    op = story.get(b, "/e")
    op.error, op.reply = 0, there.reply


def write_of_a_dead_session(story):
    a = story.session()
    story.expire(7)
    op = story.ask(a, OpCode.SET_DATA, records.SetDataRequest("/", b"", -1))
    story.take_effect(a, op)
    story.commits[-1].txn = records_set_data()


def session_that_dies_twice(story):
    story.session()
    story.expire(7)
    story.commits.append(attrs.evolve(story.commits[-1], zxid=story.zxid + 1))


def write_of_a_connection_left_behind(story):
    a = story.session()
    late = story.ask(a, OpCode.SET_DATA, records.SetDataRequest("/", b"", -1))
    again = story.reconnect()
    story.set(again, "/", b"1")
    story.take_effect(a, late)


def sequence_number_again(story):
    a = story.session()
    first = story.create(a, "/s-", flags=CreateMode.PERSISTENT_SEQUENTIAL)
    second = story.create(a, "/s-", flags=CreateMode.PERSISTENT_SEQUENTIAL)
    second.reply = first.reply


def records_set_data():
    from zkpy.wire.txn import SetDataTxn

    return SetDataTxn("/", b"", 1)


BROKEN = [
    ("C1", reply_with_another_stat),
    ("C1", success_instead_of_an_error),
    ("C1", judged_wrongly),
    ("C1", later_write_with_a_lower_zxid),
    ("C2", replies_out_of_order),
    ("C2", writes_overtake_each_other),
    ("C2", two_requests_with_one_forward_number),
    ("C3", session_goes_back_on_another_server),
    ("C4", stale_read),
    ("C4", read_of_what_never_was),
    ("C4", child_missing),
    ("C4", half_a_multi),
    ("C4", failed_multi_that_did_something),
    ("C5", sync_that_misses_a_write),
    ("C7", acknowledged_but_not_in_the_log),
    ("C7", acknowledged_under_another_zxid),
    ("C8", committed_twice),
    ("C8", nobody_asked_for_it),
    ("C9", missed_event),
    ("C9", event_behind_the_reply),
    ("C9", event_twice),
    ("C9", event_of_another_kind),
    ("C9", event_that_nobody_waited_for),
    ("C9", events_in_another_order),
    ("C9", lost_on_reconnect),
    ("C9", told_on_reconnect_though_nothing_changed),
    ("C4", ephemeral_of_a_dead_session),
    ("C1", write_of_a_dead_session),
    ("C10", session_that_dies_twice),
    ("C12", write_of_a_connection_left_behind),
    ("C1", sequence_number_again),
]


@pytest.mark.parametrize(
    ("rule", "spoil"), BROKEN, ids=[f"{rule}-{spoil.__name__}" for rule, spoil in BROKEN]
)
def test_a_broken_history_is_rejected(rule, spoil):
    story = Story()
    spoil(story)
    with pytest.raises(Violation) as caught:
        story.check()
    assert caught.value.rule == rule


def test_a_write_refused_with_session_moved_has_no_effect():
    from zkpy.wire.txn import ErrorTxn

    story = Story()
    a = story.session()
    late = story.ask(a, OpCode.SET_DATA, records.SetDataRequest("/", b"", -1))
    again = story.reconnect()
    story.set(again, "/", b"1")
    story.take_effect(a, late)
    story.commits[-1].txn = ErrorTxn(ErrorCode.SESSION_MOVED)
    story.check()


# --- the search without zxids

EMPTY = (b"", 0)


def write(invoked, returned, data, version=-1, ok=True):
    return RegisterOp(invoked, returned, data, b"", version, ok)


def read(invoked, returned, data, version):
    return RegisterOp(invoked, returned, None, data, version)


def test_the_search_accepts_any_order_of_overlapping_operations():
    overlapping = [write(0, 10, b"a"), write(0, 10, b"b"), read(20, 30, b"a", 2)]
    assert linearizable(overlapping, EMPTY)
    assert linearizable([*overlapping[:2], read(20, 30, b"b", 2)], EMPTY)


def test_the_search_rejects_a_stale_read():
    assert not linearizable([write(0, 10, b"a"), read(20, 30, b"", 0)], EMPTY)
    assert linearizable([write(0, 25, b"a"), read(20, 30, b"", 0)], EMPTY)


def test_the_search_lets_unanswered_writes_happen_late_or_never():
    lost = write(0, -1, b"a")
    assert linearizable([lost, read(10, 20, b"", 0), read(30, 40, b"a", 1)], EMPTY)
    assert linearizable([lost, read(10, 20, b"", 0)], EMPTY)
    assert not linearizable([lost, read(10, 20, b"a", 1), read(30, 40, b"", 0)], EMPTY)


def test_the_search_compares_versions():
    assert linearizable([write(0, 10, b"a", 0), write(20, 30, b"b", 0, ok=False)], EMPTY)
    assert not linearizable([write(0, 10, b"a", 0), write(20, 30, b"b", 0)], EMPTY)
    assert not linearizable([write(0, 10, b"a", 1)], EMPTY)


def test_the_search_ends_soon_with_many_unanswered_writes():
    lost = [write(0, -1, b"%d" % number) for number in range(100)]
    assert linearizable([*lost, read(10, 20, b"7", 50)], EMPTY)
    assert not linearizable([*lost, read(10, 20, b"7", 101)], EMPTY)
    assert not linearizable([*lost, read(10, 20, b"7", 5), read(30, 40, b"7", 6)], EMPTY)


def test_the_search_and_the_replay_agree():
    """Tests the checker itself: real runs, judged once more without looking at zxids.

    Faults may leave a run with few operations, so seeds are run until three have had enough."""
    runs = (run_on_the_register(seed) for seed in range(1, 20))
    long_runs = (ops for ops in runs if sum(op.write is None for op in ops) >= 30)
    for ops in (next(long_runs), next(long_runs), next(long_runs)):
        reads = sorted((op for op in ops if op.write is None), key=lambda op: op.version)
        late = reads[-1].returned + 1
        stale = attrs.evolve(reads[0], invoked=late, returned=late + 1)
        assert not linearizable([*ops, stale], EMPTY)


def run_on_the_register(seed):
    """The operations of a run that both checkers have accepted."""
    plan = draw_plan(seed, Choice(members=3, observers=0, seconds=3, keys=False))
    mix = Mix({"register": 1, "sync": 1}, think=30 * MS)
    simulation = Simulation(attrs.evolve(plan, mixes=(mix,) * 3))
    simulation.run()
    ops = register_ops(simulation.history, REGISTER)
    assert linearizable(ops, EMPTY), f"seed {seed}"
    return ops
