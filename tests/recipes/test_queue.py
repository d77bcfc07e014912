"""Queue: each item is done once, late `done` calls are refused, and no znode stays behind."""

import contextlib
import threading
from itertools import count
from random import Random

import pytest
from hypothesis import given
from hypothesis import strategies as st
from kazoo.exceptions import CancelledError, NoAuthError, NodeExistsError
from kazoo.recipe.queue import LockingQueue
from kazoo.recipe.queue import Queue as KazoosQueue
from kazoo.security import READ_ACL_UNSAFE, make_digest_acl

from tests.recipes.faults import meet_all, until
from tests.recipes.locks.contest import surely
from tests.recipes.obstacles import OBSTACLES
from tests.recipes.queuing import SCENARIOS, Ours, Shift
from zkpy.recipes.locks.hold import Hold
from zkpy.recipes.queue import (
    MOST_BYTES,
    OVERHEAD,
    HoldState,
    Item,
    ItemLostError,
    Queue,
    TimeUp,
    UnknownOutcomeError,
    free_entries,
)
from zkpy.recipes.shared.claims import Claim
from zkpy.recipes.shared.once import LARGEST, Once
from zkpy.recipes.shared.wait import Wait
from zkpy.testing.proxy import LIMIT_S, Fault, Link, When

SCENARIO = pytest.mark.parametrize("scenario", list(SCENARIOS))
LEAST = {"put": 8, "take": 34}
"""The fewest requests of a play, up to the end of the last item."""


def nodes(client, path, *places):
    return [each for place in places for each in client.get_children(f"{path}/{place}")]


def names(priority, numbers):
    """A number as a server counts: in 32 bits, with a sign."""
    signed = [(number + (1 << 31)) % (1 << 32) - (1 << 31) for number in numbers]
    return [f"entry-{priority:03d}-{number:010d}" for number in signed]


# --- the decision ------------------------------------------------------------------------------


@given(st.data(), st.sampled_from([0, (1 << 31) - 2, (1 << 31) - 5, (1 << 32) - 2]))
def test_free_entries_are_in_order(data, first):
    """By priority, then by arrival, even if the number overflows."""
    in_order = [*names(5, range(first + 3, first + 6)), *names(100, range(first, first + 3))]
    taken = data.draw(st.sets(st.sampled_from(in_order)))
    entries = data.draw(st.permutations([*in_order, "entry-100-", "entry-7-0000000001", "foreign"]))
    assert free_entries(entries, taken) == [each for each in in_order if each not in taken]


# --- on a server ---------------------------------------------------------------------------------


def test_item_is_put_and_done(connect, root):
    queue, other = Queue(connect(), root), Queue(connect(), root)
    queue.put(b"a")
    queue.put_all([b"b", b"c"])
    queue.put(b"first", priority=5)
    assert other.size() == 4
    found = []
    for _ in range(4):
        with other.take(LIMIT_S) as item:
            found.append((item.value, item.priority, item.token))
    assert found == [(b"first", 5, 1), (b"a", 100, 1), (b"b", 100, 1), (b"c", 100, 1)]
    assert nodes(queue.client, root, "entries", "taken") == []
    for each in (queue, other):
        each.close()
    until(lambda: nodes(queue.client, root, "notes") == [])


def test_unusable_values_are_refused(connect, root):
    queue = Queue(connect(), root)
    with pytest.raises(TypeError):
        queue.put("text")
    with pytest.raises(ValueError, match="priority"):
        queue.put(b"", priority=1000)
    with pytest.raises(ValueError, match="one request"):
        queue.put_all([b"x" * 500_000] * 2)
    with pytest.raises(ValueError, match="one request"):
        Queue(queue.client, f"{root}/{'long' * 50}").put_all([b""] * 3000)
    with pytest.raises(ValueError, match="at least 1"):
        Queue(queue.client, root, attempts=0)


def test_largest_value_can_be_claimed(connect, root):
    """A claim needs a larger request than a put."""
    queue = Queue(connect(), root)
    queue.put(b"x" * (MOST_BYTES - OVERHEAD - len(root)))
    queue.take(LIMIT_S).done()
    assert queue.size() == 0


def test_entry_without_data_is_taken_as_empty(connect, root):
    client = connect()
    client.create(f"{root}/entries/entry-100-", None, sequence=True, makepath=True)
    with Queue(client, root).take(LIMIT_S) as item:
        assert item.value == b""


def test_item_has_one_owner_at_a_time(connect, root):
    queue = Queue(connect(), root)
    queue.put(b"x")
    item = queue.take(LIMIT_S)
    for limit_s in (0, 0.01):
        with pytest.raises(TimeUp):
            Queue(connect(), root).take(limit_s)
    item.release()
    assert item.state is HoldState.RELEASED
    with pytest.raises(ItemLostError):
        item.done()
    again = queue.take(0)
    assert (again.value, again.token) == (b"x", 2)
    again.done()
    with pytest.raises(ItemLostError):
        again.done()


def test_block_that_raises_releases_its_item(connect, root):
    queue = Queue(connect(), root)
    queue.put(b"x")
    with pytest.raises(KeyError), queue.take(LIMIT_S):
        raise KeyError
    assert queue.take(0).token == 2


def test_done_carries_out_other_writes_once(connect, root):
    queue = Queue(connect(), root)
    queue.put_all([b"x", b"y"])
    with queue.take(LIMIT_S) as item:
        item.done(lambda writes: writes.create(f"{root}/sent"))
    assert queue.client.exists(f"{root}/sent")
    states = []
    item = queue.take(LIMIT_S, on_change=states.append)
    with pytest.raises(NodeExistsError):
        item.done(lambda writes: writes.create(f"{root}/sent"))
    assert item.state is HoldState.HELD
    item.done()
    assert states == [HoldState.HELD, HoldState.RELEASED]


def test_done_with_too_many_writes_is_refused(connect, root):
    """A server would close the connection on the request, again and again."""
    queue = Queue(connect(), root)
    queue.put(b"x")
    item = queue.take(LIMIT_S)
    for size in (LARGEST, 10 * LARGEST):
        with pytest.raises(ValueError, match="one request"):
            item.done(lambda writes: writes.create(f"{root}/sent", b"x" * size))  # noqa: B023
    assert item.state is HoldState.HELD
    item.done(lambda writes: writes.create(f"{root}/sent", b"x" * (LARGEST - 500)))


def test_put_within_done_is_refused(connect, root):
    """With the same object, it would wait for itself."""
    queue, other = Queue(connect(), root), Queue(connect(), root)
    queue.put(b"x")
    item = queue.take(LIMIT_S)
    with pytest.raises(RuntimeError, match="another multi"):
        item.done(lambda writes: queue.put(b"y"))
    assert item.state is HoldState.HELD
    item.done(lambda writes: other.put(b"z"))
    queue.put(b"y")
    assert [queue.take(LIMIT_S).value for _ in range(2)] == [b"z", b"y"]


def test_put_waits_for_another_within_its_timeout(connect, proxy, root, spawn):
    queue = Queue(connect(proxy.hosts), root)
    fault = proxy.arm(Fault(1, do=Link.refuse))
    first = spawn(queue.put, b"first")
    fault.wait()
    with pytest.raises(TimeUp):
        spawn(lambda: queue.put(b"second", timeout=0.05)).result(LIMIT_S)
    assert not first.done()
    proxy.admit()
    first.result(LIMIT_S)
    assert queue.size() == 1


def test_block_whose_done_fails_releases_its_item(connect, root, monkeypatch):
    queue, other = Queue(connect(), root), Queue(connect(), root)
    queue.put(b"x")

    def commit(*ignored):
        raise KeyboardInterrupt

    monkeypatch.setattr(queue._once, "commit", commit)
    with pytest.raises(KeyboardInterrupt), queue.take(LIMIT_S):
        pass
    assert other.take(0).token == 2


def test_cancel_ends_a_waiting_take(connect, root, spawn):
    queue, other = Queue(connect(), root), Queue(connect(), root)
    waiting = spawn(queue.take)
    until(lambda: other.client.exists(f"{root}/takers"))
    other.put(b"x")
    waiting.result(LIMIT_S).done()
    waiting = spawn(queue.take)
    until(lambda: nodes(other.client, root, "takers"))
    queue.cancel()
    with pytest.raises(CancelledError):
        waiting.result(LIMIT_S)
    until(lambda: nodes(other.client, root, "takers") == [])


def test_takers_that_give_up_leave_no_watches(connect, root, spawn):
    """kazoo's do (its issue 175)."""
    queue, looks = Queue(connect(), root), count()
    look = queue._take_free

    def looked(*arguments, **options):
        item = look(*arguments, **options)
        next(looks)
        return item

    queue._take_free = looked
    for times in range(1, 4):
        waiting = spawn(queue.take)
        until(lambda: repr(looks) == f"count({2 * times})")  # noqa: B023
        queue.cancel()
        with pytest.raises(CancelledError):
            waiting.result(LIMIT_S)
    watches = queue.client._child_watchers
    assert [len(those) for those in watches.values()] == [1, 1]


def test_item_claimed_in_vain_too_often_is_moved_to_the_dead(connect, root):
    queue = Queue(connect(), root, attempts=2)
    queue.put_all([b"bad", b"good"])
    for token in (1, 2):
        item = queue.take(LIMIT_S)
        assert (item.value, item.token) == (b"bad", token)
        item.release()
    assert queue.take(LIMIT_S).value == b"good"
    (dead,) = nodes(queue.client, root, "dead")
    assert queue.client.get(f"{root}/dead/{dead}")[0] == b"bad"
    assert queue.size() == 1


def test_item_in_work_is_not_moved_to_the_dead(connect, root):
    """Even by a taker that saw it as free."""
    queue, late = (Queue(connect(), root, attempts=2) for _ in range(2))
    queue.put(b"x")
    queue.take(LIMIT_S).release()
    items = []
    look = late._backlog.free

    def look_then_another_takes(wait, watch=None):
        found = list(look(wait, watch))
        items.append(queue.take(LIMIT_S))
        return found

    late._backlog.free = look_then_another_takes
    with pytest.raises(TimeUp):
        late.take(0)
    assert nodes(queue.client, root, "dead") == []
    items[0].done()


def test_name_that_exists_among_the_dead_gets_a_number(connect, root):
    """Numbers restart with the directory, and the item must not stay at the head for ever."""
    queue = Queue(connect(), root, attempts=1)
    queue.put_all([b"again", b"next"])
    item = queue.take(LIMIT_S)
    queue.client.create(f"{root}/dead/{item.name}", b"old", makepath=True)
    item.release()
    assert queue.take(0).value == b"next"
    buried = sorted(nodes(queue.client, root, "dead"))
    assert [queue.client.get(f"{root}/dead/{each}")[0] for each in buried] == [b"old", b"again"]
    assert buried[1].startswith(f"{item.name}-")


def test_several_takers_with_one_attempt_share_the_items(connect, root, spawn):
    """No item is moved to the dead while a taker works on it."""
    queues = [Queue(connect(), root, attempts=1) for _ in range(3)]

    def work(queue):
        done = 0
        with contextlib.suppress(TimeUp):
            while True:
                with queue.take(0):
                    queue.size()
                done += 1
        return done

    queues[0].put_all([b"x"] * 60)
    working = [spawn(work, queue) for queue in queues]
    assert sum(each.result(LIMIT_S) for each in working) == 60
    dead = queues[0].client.exists(f"{root}/dead")
    assert dead is None or dead.numChildren == 0


def test_many_takers_do_each_item_once(connect, root, spawn):
    """With many threads on few objects, and without waking all takers at once."""
    queues = [Queue(connect(), root) for _ in range(3)]
    found = []

    def work(queue):
        while True:
            with queue.take(LIMIT_S) as item:
                found.append(item.value)

    values = [b"%d" % number for number in range(60)]
    working = [spawn(work, queue) for queue in queues for _ in range(3)]
    putting = [spawn(queues[0].put_all, values[:20])]
    putting += [spawn(queues[1].put, value) for value in values[20:]]
    for each in putting:
        each.result(LIMIT_S)
    until(lambda: queues[0].size() == 0)

    def have_ended():
        for queue in queues:
            queue.cancel()
        return all(each.done() for each in working)

    until(have_ended)
    assert all(isinstance(each.exception(), CancelledError) for each in working)
    assert sorted(found) == sorted(values)
    client = queues[0].client
    until(lambda: nodes(client, root, "taken", "takers") == [])


def wait_for_the_first(proxy, root, since=0):
    """Wait until it has its turn in the line, and has set the watches on the queue."""
    paths = [f"{root}/{each}" for each in ("takers", "entries", "taken")]
    proxy.wait_until(
        lambda seen: [each.path for each in seen[since:] if each.path in paths][-3:] == paths
    )


def test_only_the_first_in_line_watches_the_queue(connect, make_proxy, root, spawn):
    putter = Queue(connect(), root)
    putter._prepare(Wait(putter.client))
    front, back = make_proxy(), make_proxy()
    first, second = (Queue(connect(each.hosts), root) for each in (front, back))
    waiting = spawn(first.take)
    wait_for_the_first(front, root)
    behind = spawn(second.take)
    # It watches its own znode in the line, and then the one before it.
    back.wait_until(lambda seen: [each.operation for each in seen[-2:]] == ["get", "get"])
    # The watches are set when the answers arrive.
    until(lambda: all(each.answered == len(each.seen) for each in (front, back)))
    looks, waits_at = len(front.seen), len(back.seen)
    # A change, but no item to take.
    putter.client.create(f"{root}/taken/foreign")
    front.wait_until(lambda seen: len(seen) == looks + 2)
    second.client.sync("/")
    assert [each.operation for each in back.seen[waits_at:]] == ["sync"]
    putter.put(b"1")
    # It comes first, and reads the lists once it has its turn.
    item = waiting.result(LIMIT_S)
    back.wait_until(lambda seen: len(seen) == waits_at + 4)
    item.release()
    assert behind.result(LIMIT_S).token == 2


@pytest.mark.parametrize("by", ["its session's end", "an operator"])
def test_first_taker_without_a_znode_gets_a_new_place(by, connect, proxy, root, spawn):
    """Otherwise two takers would both believe to be the first."""
    putter, queue = Queue(connect(), root), Queue(connect(proxy.hosts), root)
    putter._prepare(Wait(putter.client))
    waiting = spawn(queue.take)
    wait_for_the_first(proxy, root)
    (place,) = nodes(putter.client, root, "takers")
    seen = len(proxy.seen)
    if by == "an operator":
        putter.client.delete(f"{root}/takers/{place}")
    else:
        proxy.expire()
    until(lambda: nodes(putter.client, root, "takers") not in ([], [place]))
    wait_for_the_first(proxy, root, seen)
    putter.put(b"x")
    assert waiting.result(LIMIT_S).token == 1


# --- entries that cannot be taken ----------------------------------------------------------------


@pytest.mark.parametrize("obstacle", OBSTACLES)
def test_unusable_entry_is_skipped_until_it_is_repaired(obstacle, connect, root, spawn, caplog):
    queue, operator = Queue(connect(), root), connect()
    queue.put_all([b"bad", b"a", b"b"])
    repair = OBSTACLES[obstacle](operator, f"{root}/entries/{names(100, [0])[0]}")
    assert [queue.take(each).value for each in (0, LIMIT_S)] == [b"a", b"b"]
    waiting = spawn(queue.take, LIMIT_S)
    until(lambda: operator.exists(f"{root}/takers") and nodes(operator, root, "takers"))
    repair()
    assert waiting.result(LIMIT_S).token <= 3
    assert caplog.text.count("is skipped") == 1


def test_item_that_cannot_be_moved_to_the_dead_is_skipped(client, root):
    queue = Queue(client, root, attempts=1)
    queue.put_all([b"bad", b"good"])
    client.create(f"{root}/dead", acl=READ_ACL_UNSAFE)
    queue.take(0).release()
    assert queue.take(0).value == b"good"


def test_taker_that_may_claim_nothing_gets_the_error(client, root):
    queue = Queue(client, root)
    queue.put(b"x")
    client.set_acls(f"{root}/taken", READ_ACL_UNSAFE)
    with pytest.raises(NoAuthError):
        queue.take(LIMIT_S)


# --- long queues ---------------------------------------------------------------------------------


def test_one_listing_serves_many_takes(connect, proxy, root):
    """Also while another client puts and takes."""
    queue, other = Queue(connect(proxy.hosts), root), Queue(connect(), root)
    other.put_all(b"%d" % number for number in range(1000))
    for number in range(0, 60, 2):
        for offset, taker in enumerate((queue, other)):
            with taker.take(LIMIT_S) as item:
                assert item.value == b"%d" % (number + offset)
        other.put(b"later")
    listings = [each for each in proxy.seen if each.operation.startswith("get_children")]
    assert [each.path for each in listings].count(f"{root}/entries") == 1


@pytest.mark.parametrize("seed", range(2))
def test_takes_from_a_long_queue_keep_the_order(seed, connect, root):
    """Each take gets what a new listing would give, whatever has happened since the last one."""
    chance, operator = Random(seed), connect()
    queues, held = [Queue(connect(), root) for _ in range(2)], []
    for priority in (100, 200):
        queues[0].put_all([b""] * 400, priority)
    for _ in range(150):
        queue, dice = chance.choice(queues), chance.random()
        if dice < 0.25:
            queue.put(b"", chance.choice([chance.randrange(100), 50, 50, 100, 200]))
        elif dice < 0.5 and held:
            chance.choice([Item.done, Item.done, Item.release])(held.pop(0))
        elif dice < 0.55:
            operator.create(f"{root}/entries/foreign", sequence=True)
        else:
            free = free_entries(*(nodes(operator, root, each) for each in ("entries", "taken")))
            if dice < 0.6:
                operator.delete(f"{root}/entries/{chance.choice(free[:5])}")
            else:
                held.append(queue.take(0))
                assert held[-1].name == free[0]


def test_long_queue_may_be_deleted_and_made_again(connect, root):
    """With as many entries as before, so that only the czxid shows the change."""
    queue, other = Queue(connect(), root), Queue(connect(), root)
    other.put_all([b"old"] * 200)
    queue.take(0).release()
    other.client.delete(f"{root}/entries", recursive=True)
    other.put_all([b"new"] * 200, priority=5)
    assert queue.take(0).value == b"new"


# --- beside kazoo --------------------------------------------------------------------------------


def test_queue_is_shared_with_kazoos_locking_queue(connect, root):
    ours, theirs = Queue(connect(), root), LockingQueue(connect(), root)
    theirs.put(b"theirs", 7)
    ours.put(b"ours", 8)
    item = ours.take(LIMIT_S)
    assert item.value == b"theirs"
    assert theirs.get(LIMIT_S) == b"ours"
    with pytest.raises(TimeUp):
        ours.take(0)
    assert theirs.consume()
    item.done()
    assert nodes(ours.client, root, "entries", "taken") == []


def test_item_claimed_by_kazoo_cannot_be_finished_here(connect, root):
    """kazoo's claims are not counted; only the version of a claim shows the difference."""
    ours, theirs = Queue(connect(), root), LockingQueue(connect(), root)
    theirs.put(b"x")
    item = ours.take(LIMIT_S)
    make_deaf(item)
    theirs.client.delete(f"{root}/taken/{item.name}")
    assert theirs.get(LIMIT_S) == b"x"
    with pytest.raises(ItemLostError):
        item.done()
    assert theirs.consume()


def test_too_large_value_of_kazoo_does_not_block_the_others(connect, root, caplog):
    """It cannot be claimed; the items behind it are taken."""
    ours, theirs = Queue(connect(), root), LockingQueue(connect(), root)
    theirs.put(b"x" * LARGEST)
    with pytest.raises(TimeUp):
        ours.take(0)
    theirs.put(b"small")
    ours.take(LIMIT_S).done()
    assert caplog.text.count("too large for a claim") == 1
    assert theirs.get(LIMIT_S) == b"x" * LARGEST


def test_kazoos_queues_lose_and_repeat_items(connect, proxy, root):
    """The reason why this package has its own queue: one item lost, one put twice
    (docs/guides/recipes/queue.md lists all effects)."""
    client = connect(proxy.hosts)
    plain = KazoosQueue(client, f"{root}/plain")
    plain.put(b"x")
    proxy.arm(Fault(3, When.AFTER))
    assert plain.get() is None
    locking = LockingQueue(client, f"{root}/locking")
    assert len(locking) == 0
    proxy.arm(Fault(1, When.AFTER))
    surely(locking.put, b"x")
    assert surely(locking.__len__) == 2


# --- late ----------------------------------------------------------------------------------------


def make_deaf(item):
    """It does not learn that it has lost the item, so only the server can refuse it."""
    item._hold.release()
    item._hold = Hold(item._client, item.claim.path, print)


def take_and_await_watch(queue, **options):
    """`take` may return before the read that watches its claim has passed the proxy.  A fault that
    is meant for the next call would then meet that read."""
    item = queue.take(LIMIT_S, **options)
    queue.client.sync("/")
    return item


def test_owner_is_told_of_its_loss_at_once(connect, proxy, root):
    states = []
    queue = Queue(connect(proxy.hosts), root)
    queue.put(b"x")
    item = queue.take(LIMIT_S, on_change=states.append)
    proxy.cut()
    until(lambda: states == [HoldState.HELD, HoldState.SUSPENDED, HoldState.HELD])
    proxy.expire()
    until(lambda: HoldState.LOST in states)  # The state changes before the callback runs.
    assert states[3:] == [HoldState.SUSPENDED, HoldState.LOST]
    assert item.state is HoldState.LOST
    with pytest.raises(ItemLostError), item:
        pass
    assert queue.take(LIMIT_S).token == 2


def test_owner_is_told_of_a_break_while_done_waits(connect, proxy, root, spawn):
    states = []
    queue = Queue(connect(proxy.hosts), root)
    queue.put(b"x")
    item = take_and_await_watch(queue, on_change=states.append)
    proxy.arm(Fault(1, do=Link.refuse))
    ending = spawn(item.done)
    until(lambda: states == [HoldState.HELD, HoldState.SUSPENDED])
    assert not ending.done()
    proxy.admit()
    ending.result(LIMIT_S)
    # The end by its own `done` is not a loss.
    assert HoldState.LOST not in states
    assert states[-1] is HoldState.RELEASED


def test_owner_is_told_of_a_lost_session_while_done_waits(connect, proxy, root):
    """In kazoo's thread, whatever becomes of `done`."""
    told_here = {}

    def on_change(state):
        told_here[state] = threading.current_thread() is threading.main_thread()

    queue = Queue(connect(proxy.hosts), root)
    queue.put(b"x")
    item = take_and_await_watch(queue, on_change=on_change)
    proxy.arm(Fault(1, do=Link.expire))
    lose(item)
    assert told_here == {
        HoldState.HELD: True,
        HoldState.SUSPENDED: False,
        HoldState.LOST: False,
    }


def lose(item):
    with pytest.raises(ItemLostError):
        item.done()


@pytest.mark.parametrize("end", [lose, Item.release], ids=["done", "release"])
@pytest.mark.parametrize("edit", [True, False], ids=["set", "deleted"])
def test_item_whose_entry_was_changed_is_lost(edit, end, connect, root):
    """Its claim does not outlive it in a session that continues."""
    queue, operator = Queue(connect(), root), connect()
    queue.put(b"x")
    item = queue.take(LIMIT_S)
    if edit:
        operator.set(f"{root}/entries/{item.name}", b"edited")
    else:
        operator.delete(f"{root}/entries/{item.name}")
    end(item)
    assert nodes(operator, root, "taken") == []
    if edit:
        assert queue.take(0).value == b"edited"


@pytest.mark.parametrize("other_is_done", [False, True], ids=["held", "done"])
def test_late_done_is_refused(other_is_done, connect, root):
    """Even if only the server knows."""
    client = connect()
    slow, quick = Queue(connect(), root), Queue(client, root)
    quick.put(b"x")
    item = slow.take(LIMIT_S)
    make_deaf(item)
    client.delete(f"{root}/taken/{item.name}")
    again = quick.take(LIMIT_S)
    if other_is_done:
        again.done()
    with pytest.raises(ItemLostError):
        item.done(lambda writes: writes.create(f"{root}/late"))
    item._give_back()
    slow.client.sync("/")
    assert client.exists(f"{root}/late") is None
    assert len(nodes(client, root, "taken")) == (not other_is_done)
    if not other_is_done:
        again.done()


def test_done_whose_answer_is_lost_with_the_session_is_unknown(connect, proxy, root):
    """The item is done, but it is unknown by which taker."""
    queue = Queue(connect(proxy.hosts), root)
    queue.put_all([b"x", b"y"])
    for when, outcome in ((When.AFTER, UnknownOutcomeError), (When.BEFORE, ItemLostError)):
        queue.put(b"more")
        item = take_and_await_watch(queue)
        fault = proxy.arm(Fault(1, when, do=Link.expire))
        with pytest.raises(outcome):
            item.done()
        assert fault.seen.operation == "multi"
    assert [queue.take(LIMIT_S).token for _ in range(3)] == [2, 1, 1]


def test_item_is_given_back_if_its_note_was_deleted(connect, proxy, root):
    """The answer was lost, and without the note the outcome is unknown."""
    queue, other = Queue(connect(proxy.hosts), root), Queue(connect(), root)
    queue.put(b"x")
    item = take_and_await_watch(queue)

    def take_away(link):
        (name,) = nodes(other.client, root, "notes")
        other.client.delete(f"{root}/notes/{name}")

    proxy.arm(Fault(1, do=take_away))
    with pytest.raises(ItemLostError):
        item.done()
    assert item.state is HoldState.LOST
    other.take(LIMIT_S).done()
    queue.put(b"y")
    assert queue.take(LIMIT_S).value == b"y"


def test_claim_in_flight_is_given_back(connect, proxy, root):
    """It is given back with the next connection, and the session continues."""
    queue, other = Queue(connect(proxy.hosts), root), Queue(connect(), root)
    other.put(b"x")
    fault = proxy.arm(Fault(4, When.AFTER, do=Link.refuse))
    with pytest.raises(TimeUp):
        queue.take(0.3)
    assert fault.seen.operation == "multi"
    assert len(nodes(other.client, root, "taken")) == 1
    proxy.admit()
    assert other.take(LIMIT_S).token == 2


def test_claim_of_another_taker_is_not_given_back(connect, proxy, root):
    """The taker's claim never arrived; the other taker's has the same token, and stays."""
    queue, other = Queue(connect(proxy.hosts), root), Queue(connect(), root)
    other.put(b"x")
    fault = proxy.arm(Fault(4, When.BEFORE, do=Link.refuse))
    with pytest.raises(TimeUp):
        queue.take(0.3)
    assert fault.seen.operation == "multi"
    item = other.take(LIMIT_S)
    proxy.admit()
    gone_back(queue)
    assert nodes(other.client, root, "taken") == [item.name]
    item.done()


def test_taker_may_give_up_before_its_claim_is_refused(connect, root, monkeypatch):
    """This can happen after a short timeout, without any fault."""
    slow, quick = Queue(connect(), root), Queue(connect(), root)
    quick.put(b"x")
    make, items = Claim._make, []

    def make_too_late(self, wait):
        if self.client is slow.client:
            items.append(quick.take(LIMIT_S))
            wait.cancel()
        return make(self, wait)

    monkeypatch.setattr(Claim, "_make", make_too_late)
    with pytest.raises(CancelledError):
        slow.take()
    gone_back(slow)
    assert nodes(quick.client, root, "taken") == [items[0].name]
    items[0].done()


@pytest.mark.parametrize("at", range(1, 5))
def test_new_claim_survives_the_end_of_an_old_one(at, connect, proxy, root):
    """It is made between any two steps; an operator had deleted the old claim."""
    queue, other, operator = Queue(connect(proxy.hosts), root), Queue(connect(), root), connect()
    queue.put(b"x")
    item = take_and_await_watch(queue)
    others = []

    def another_claims(link):
        operator.delete(f"{root}/taken/{item.name}")
        others.append(other.take(LIMIT_S))

    proxy.arm(Fault(at, do=another_claims, cut=False))
    item.release()
    assert nodes(operator, root, "taken") == [item.name]
    others[0].done()


def gone_back(queue):
    """A claim is given back in the background with at most four requests, one after the other."""
    for _ in range(4):
        surely(queue.client.sync, "/")


def test_takers_with_short_timeouts_lose_no_item(connect, root, spawn):
    """Their time may be over at any moment. (The timeout grows on slow machines.)"""
    queues = [Queue(connect(), root) for _ in range(4)]
    queues[0].put_all([b"x"] * 60)

    def work(queue, patience):
        done, most_s = 0, 0.03
        while queue.size():
            most_s *= 1.02
            with contextlib.suppress(TimeUp), queue.take(patience.uniform(0.001, most_s)):
                queue.size()
                queue.size()
                done += 1
        return done

    working = [spawn(work, queue, Random(seed)) for seed, queue in enumerate(queues * 2)]
    assert sum(each.result(LIMIT_S) for each in working) == 60


# --- once ----------------------------------------------------------------------------------------


def test_multi_that_was_given_up_is_not_carried_out_late(connect, proxy, root):
    """The next multi neither takes it for its own, nor lets it be carried out."""
    client = connect()
    once = Once(connect(proxy.hosts), f"{root}/notes")

    def make(name):
        return lambda request: request.create(f"{root}/{name}")

    with Wait(once.client) as wait:
        once.commit(wait, make("a"))
    proxy.arm(Fault(1, When.AFTER, do=Link.refuse))
    with Wait(once.client, 0.3) as wait, pytest.raises(TimeUp):
        once.commit(wait, make("b"))
    proxy.admit()
    with Wait(once.client) as wait:
        assert once.commit(wait, make("c"))
    assert set(client.get_children(root)) == {"notes", "a", "b", "c"}
    until(lambda: len(nodes(client, root, "notes")) == 1)


def test_note_written_by_another_client_is_replaced(connect, root):
    """The old note does not stay until the session ends."""
    queue, other = Queue(connect(), root), connect()
    queue.put(b"x")
    (name,) = nodes(other, root, "notes")
    other.set(f"{root}/notes/{name}", b"")
    queue.put(b"y")
    assert queue.size() == 2
    until(lambda: len(nodes(other, root, "notes")) == 1)


# --- faults ------------------------------------------------------------------------------------


@pytest.fixture
def play(scenario, connect, proxy, victims):
    """The rival comes through `proxy`, so that a restart can keep it waiting."""
    rival = connect(proxy.hosts)

    def perform(fault):
        with victims() as (victim, path, front):
            outcome = Shift(Ours, rival, victim, front, path, fault).play(scenario)
        assert outcome.harms == [], f"at request {fault.at}, {outcome.operation}"

    return perform


@SCENARIO
def test_queue_survives_a_fault_at_every_request(fault_at, scenario, play):
    assert meet_all(play, fault_at, 60) >= LEAST[scenario]


@pytest.mark.sweep
@SCENARIO
def test_queue_survives_a_restart_of_the_server_at_every_request(restart_at, scenario, play):
    assert meet_all(play, restart_at, 60) >= LEAST[scenario]


@pytest.mark.parametrize("may_see_digests", [True, False])
def test_dead_item_is_no_easier_to_read_than_its_entry(may_see_digests, connect, root):
    producer, taker, stranger = connect(), connect(), connect()
    taker.add_auth("digest", "app:secret")
    Queue(producer, root).put(b"secret")
    (name,) = nodes(producer, root, "entries")
    acl = make_digest_acl("app", "secret", read=True, write=True, admin=may_see_digests)
    producer.set_acls(f"{root}/entries/{name}", [acl])
    queue = Queue(taker, root, attempts=1)
    queue.take(LIMIT_S).release()
    with pytest.raises(TimeUp):
        queue.take(0)
    assert taker.get(f"{root}/dead/{name}")[0] == b"secret"
    with pytest.raises(NoAuthError):
        stranger.get(f"{root}/dead/{name}")
