"""Locks and semaphores, with a fault or another client between any two of their requests."""

import asyncio
import contextlib
import os
import socket
from functools import partial

import pytest
from kazoo.exceptions import (
    BadVersionError,
    CancelledError,
    ConnectionClosedError,
    ConnectionLoss,
    NoAuthError,
    NotReadOnlyCallError,
    SessionExpiredError,
    UnimplementedError,
)

from tests.recipes.simulated.network import T
from zkpy.recipes.election import Election
from zkpy.recipes.locks import (
    HoldState,
    Lock,
    LockLostError,
    LockSuspendedError,
    MixedContendersError,
    NotHeldError,
    Semaphore,
    TimeUp,
)
from zkpy.recipes.locks.hold import Hold
from zkpy.recipes.shared.aio import nothing
from zkpy.recipes.shared.session import Session
from zkpy.recipes.shared.wait import ANSWER_S, Wait
from zkpy.wire.codes import OpCode

HELD, SUSPENDED, LOST, RELEASED = HoldState
PATH = "/lock"
KINDS = {"lock": (Lock, PATH), "semaphore": (partial(Semaphore, leases=1), f"{PATH}/leases")}
either = pytest.mark.parametrize(("make", "directory"), KINDS.values(), ids=KINDS)


@pytest.fixture
def lock(client, other):
    other.create(PATH)
    return Lock(client, PATH, "mine")


@pytest.fixture
def told(lock, clock):
    """The times and states that a listener of the lock gets."""
    found = []
    lock.add_listener(lambda state: found.append((clock.time, state)))
    return found


@pytest.fixture
def rival(other):
    """It holds the lock."""
    rival = Lock(other, PATH, "theirs")
    rival.acquire()
    return rival


def delete_last(other, directory=PATH):
    other.delete(f"{directory}/{max(other.get_children(directory), key=lambda name: name[-10:])}")


def leaves_nothing(lock, other, count=0, directory=PATH):
    other.handler.sleep_func()
    is_forgotten = not (lock._waits or Session.of(lock.client)._listeners)
    return is_forgotten and len(other.get_children(directory)) == count


# --- waiting -----------------------------------------------------------------------------------


@either
@pytest.mark.parametrize(
    ("blocking", "timeout", "seconds"),
    [(True, 2.5, 2.5), (True, 0, 0), (True, -1, 0), (False, None, 0), (False, 2.5, 0)],
)
def test_contender_gives_up_on_time_and_leaves_nothing(
    blocking, timeout, seconds, make, directory, client, other, clock
):
    assert make(other, PATH).acquire()
    mine = make(client, PATH)
    assert mine.acquire(blocking, timeout) is False and clock.time == seconds
    assert not mine.held and leaves_nothing(mine, other, 1, directory)


@either
@pytest.mark.parametrize("options", [{"blocking": False}, {"timeout": 0}])
def test_try_sets_no_watch_on_other_contenders(options, make, directory, client, other, net):
    assert make(other, PATH).acquire() and not make(client, PATH).acquire(**options)
    net.clock.sleep()
    reads = [each for each in net.seen if each.type in (OpCode.GET_DATA, OpCode.GET_CHILDREN)]
    (watched,) = (each.frame for each in reads if each.frame[-1])
    assert watched.endswith(b"0000000001\1")


@pytest.mark.parametrize(("timeout", "seconds"), [(None, ANSWER_S), (0.5, 0.5)])
def test_try_ends_on_a_silent_network(timeout, seconds, lock, clock, net):
    net.is_silent = True
    assert not lock.acquire(False, timeout) and clock.time == seconds


@pytest.mark.parametrize("options", [{"blocking": False}, {"timeout": 0}])
def test_try_does_not_wait_for_another_thread_of_the_same_object(options, lock, clock):
    lock.acquire()
    assert lock.acquire(**options) is False and clock.time == 0 and lock.held


def test_block_with_options_releases_the_lock_and_reports_a_loss(lock, other, clock):
    with lock(1):
        assert lock.held
    assert leaves_nothing(lock, other)
    with pytest.raises(LockLostError), lock(1):  # noqa: PT012
        delete_last(other)
        clock.sleep()


def test_block_says_why_it_did_not_get_the_lock(lock, rival, net):
    for options, ending in (({"timeout": 1}, "1 s"), ({"blocking": False}, "0 s")):
        with pytest.raises(TimeUp, match=f"not acquired within {ending}$"), lock(**options):
            pytest.fail("two holders")
    net.cut(refuses=True)
    with pytest.raises(TimeUp, match="there is no connection"), lock(1):
        pytest.fail("two holders")


@either
def test_waiter_sends_nothing_until_its_turn_comes(make, directory, client, other, clock, net):
    theirs = make(other, PATH)
    theirs.acquire()
    clock.at(10, theirs.release)
    with make(client, PATH) as guard:
        assert clock.time == 10 and guard.state is HELD
    assert {each.time for each in net.seen if each.type != OpCode.SYNC} == {0, 10}


def test_waiter_does_not_miss_a_release_just_before_its_watch(lock, rival, clock, net):
    net.before(OpCode.GET_DATA, rival.release, skip=1)
    assert lock.acquire() and clock.time == 0


def test_waiter_does_not_take_the_end_of_another_waiter_for_its_turn(lock, rival, other, clock):
    clock.spawn(Lock(other, PATH).acquire, True, 2)
    clock.sleep()
    clock.at(5, rival.release)
    assert lock.acquire() and clock.time == 5


def test_waiter_whose_znode_is_deleted_goes_to_the_end_at_once(lock, told, rival, other, clock):
    clock.spawn(lock.acquire)
    clock.sleep()
    first = lock.contenders()[1]
    delete_last(other)
    clock.sleep()
    assert lock.contenders()[1].token > first.token
    rival.release()
    clock.sleep()
    assert told == [(0, HELD)]


@pytest.mark.parametrize("loses", ["request", "answer"])
@pytest.mark.parametrize("kind", [OpCode.CREATE2, OpCode.GET_CHILDREN])
@pytest.mark.parametrize("expires", [False, True])
def test_contender_has_one_znode_despite_a_fault(expires, kind, loses, lock, told, net, other):
    net.before(kind, net.expire if expires else nothing, loses=loses)
    assert lock.acquire() and [state for _, state in told] == [HELD]
    (mine,) = lock.contenders()
    assert other.exists(f"{PATH}/{mine.node}").ephemeralOwner == lock.client.client_id[0]
    assert lock.token == mine.token and len(Session.of(lock.client)._listeners) == 1


@pytest.mark.parametrize("expires", [False, True])
def test_lost_create_is_sent_again_and_only_its_znode_is_read(expires, lock, net):
    net.before(OpCode.CREATE2, net.expire if expires else nothing, loses="request")
    assert lock.acquire()
    net.clock.sleep()
    assert (len(net.times_of(OpCode.CREATE2)), len(net.times_of(OpCode.GET_DATA))) == (2, 1)


@pytest.mark.parametrize("loses", ["request", "answer"])
@pytest.mark.parametrize(("expires", "state"), [(False, HELD), (True, LOST)])
def test_holder_survives_a_fault_at_its_watch_unless_the_session_ends(
    expires, state, loses, lock, clock, net, other
):
    net.before(OpCode.GET_DATA, net.expire if expires else nothing, loses=loses)
    assert lock.acquire()
    clock.sleep(3)
    assert lock.guard().state is state
    other.delete(PATH, recursive=True)
    clock.sleep()
    assert lock.guard().state is LOST


def test_holder_notices_a_deletion_before_its_watch(lock, told, clock, net, other):
    net.before(OpCode.GET_DATA, partial(delete_last, other))
    assert lock.acquire()
    clock.sleep()
    assert told == [(0, HELD), (0, LOST)]


@pytest.mark.parametrize(("idle", "trips"), [(0, 1), (3.5, 2), (3 * T + 1, 2)])
def test_free_lock_takes_one_round_trip_and_two_after_a_ping(idle, trips, lock, clock, net):
    clock.sleep(idle)
    net.is_silent = True
    clock.spawn(lock.acquire)
    clock.sleep()
    for _ in range(trips):
        assert not lock.held
        pass_round_trip(clock, net)
    assert lock.held


def pass_round_trip(clock, net):
    for _ in range(len(net.held)):
        net.pass_one()
    clock.sleep()


@pytest.mark.parametrize("idle", [5.7, 5.9, 6.1, 8.1, 8.3, 8.9, 29.9])
def test_hold_after_an_idle_time_is_never_suspended(idle, lock, told, clock, net):
    """A heartbeat, or the end of the earlier trust, falls into one of the round trips."""
    clock.sleep(idle)
    net.is_silent = True
    clock.spawn(lock.acquire)
    for _ in range(6):
        clock.sleep(0.2)
        pass_round_trip(clock, net)
    assert [state for _, state in told] == [HELD]


def test_server_without_create2_is_asked_for_it_once(lock, net):
    net.errors[OpCode.CREATE2] = UnimplementedError
    for _ in range(2):
        with lock as guard:
            assert [guard.token] == [contender.token for contender in lock.contenders()]
    assert len(net.times_of(OpCode.CREATE2)) == 1


def test_contender_does_not_wait_behind_its_znode_of_an_earlier_session(lock, client, net):
    """The client has forgotten that session, but the server has not ended it yet."""
    net.before(OpCode.CREATE2, client._reset_session, loses="answer")
    assert lock.acquire(timeout=5) and len(lock.contenders()) == 1


def test_contender_that_gives_up_in_an_outage_only_deletes_its_znode(lock, rival, clock, net):
    clock.at(1, partial(net.cut, refuses=True))
    assert not lock.acquire(timeout=2)
    assert not Session.of(lock.client)._listeners
    net.flow()
    clock.sleep_until(5)
    assert OpCode.GET_DATA not in [each.type for each in net.seen if each.time > 2]
    assert len(net.times_of(OpCode.DELETE)) == 1


def test_waiter_keeps_its_place_over_a_long_outage(lock, told, rival, clock, net):
    clock.at(1, partial(net.cut, refuses=True))
    clock.at(2, rival.release)
    clock.at(2 * T + 0.5, net.flow)
    assert lock.acquire() and told == [(2 * T + 1, HELD)]
    assert len(net.times_of(OpCode.CREATE2)) == 1


def test_turn_does_not_begin_before_the_session_is_confirmed(lock, told, clock, net):
    net.errors[OpCode.SYNC] = NoAuthError
    net.cut()
    clock.sleep()
    clock.at(5, net.errors.clear)
    assert lock.acquire() and told == [(7, HELD)]
    assert len(net.times_of(OpCode.GET_CHILDREN)) == 1


def test_contender_keeps_its_place_if_the_connection_breaks_as_its_turn_comes(
    lock, told, clock, net, monkeypatch
):
    def announce_late(hold, listener):
        monkeypatch.setattr(Hold, "announce", announce)
        net.cut()
        clock.sleep()
        return announce(hold, listener)

    announce = Hold.announce
    monkeypatch.setattr(Hold, "announce", announce_late)
    assert lock.acquire() and told == [(1, HELD)] and len(net.times_of(OpCode.CREATE2)) == 1


def test_lock_can_be_acquired_after_an_error_and_after_a_cancel(lock, rival, other, clock, net):
    net.errors[OpCode.GET_CHILDREN] = NoAuthError
    with pytest.raises(NoAuthError):
        lock.acquire()
    net.errors.clear()
    clock.at(1, lock.cancel)
    with pytest.raises(CancelledError):
        lock.acquire()
    assert leaves_nothing(lock, other, 1)
    rival.release()
    assert lock.acquire(blocking=False)


@pytest.mark.parametrize("thread", ["watch", "completion"])
def test_thread_of_kazoo_may_not_wait_for_itself(thread, lock, rival, client, clock):
    def contend():
        for options in ({"blocking": False}, {}):
            try:
                outcomes.append(lock.acquire(**options))
            except RuntimeError:
                outcomes.append(RuntimeError)

    outcomes, handler = [], client.handler
    (handler.callback_queue if thread == "watch" else handler.completion_queue).put(contend)
    clock.sleep(1)
    assert outcomes == [False if thread == "watch" else RuntimeError, RuntimeError]


# --- other children ----------------------------------------------------------------------------


def test_only_a_stranger_that_came_first_and_still_exists_is_refused(lock, net, other):
    add = partial(other.create, f"{PATH}/x", sequence=True, ephemeral=True)
    net.before(OpCode.GET_CHILDREN, add)
    with lock:
        (stranger,) = (each for each in other.get_children(PATH) if each.startswith("x"))
    with pytest.raises(MixedContendersError, match=stranger):
        lock.acquire()
    net.before(OpCode.EXISTS, partial(other.delete, f"{PATH}/{stranger}"))
    assert lock.acquire()


def test_child_with_the_number_of_a_contender_is_no_stranger_before_it(lock, other):
    other.create(f"{PATH}/x0000000001", ephemeral=True)
    assert lock.acquire()


def test_contender_that_goes_during_the_listing_is_left_out(lock, rival, net):
    net.before(OpCode.GET_DATA, rival.release)
    assert lock.contenders() == []


@pytest.mark.parametrize("make", [Lock, partial(Semaphore, leases=1)], ids=KINDS)
@pytest.mark.parametrize("cleanup", [False, True])
def test_path_is_made_of_containers_only_with_cleanup(cleanup, make, client, net):
    assert make(client, "/a/b", cleanup=cleanup).acquire()
    directories = [each for each in net.seen if b"_" not in each.frame[12:].partition(b"world")[0]]
    kinds = {each.type for each in directories} & {OpCode.CREATE, OpCode.CREATE_CONTAINER}
    assert kinds == {OpCode.CREATE_CONTAINER if cleanup else OpCode.CREATE}


def test_semaphore_refuses_a_lease_of_kazoo_beside_its_own_directories(client, other):
    with Semaphore(client, PATH, leases=2):
        other.create(f"{PATH}/{'0' * 32}")
    with pytest.raises(MixedContendersError):
        Semaphore(client, PATH, leases=2).acquire()


def test_try_of_a_semaphore_does_not_wait_for_the_mutex(client, other):
    with Lock(other, f"{PATH}/locks", format="curator"):
        semaphore = Semaphore(client, PATH, leases=1)
        assert not semaphore.acquire(timeout=1) and semaphore.acquire(blocking=False)


# --- holding -----------------------------------------------------------------------------------


def test_holder_on_a_silent_network_gives_up_after_one_timeout(lock, told, other, clock, net):
    lock.acquire()
    clock.sleep_until(4)
    net.is_silent = True
    clock.sleep_until(20)
    assert told == [(0, HELD), (10, SUSPENDED), (3 + T, LOST)]
    assert lock.guard().state is LOST
    net.flow()
    clock.sleep_until(30)
    assert leaves_nothing(lock, other)


@pytest.mark.parametrize(("asked", "lost"), [(0, 11.4), (11.6, 11.6)])
async def test_task_that_awaits_the_loss_hears_of_it_before_the_session_can_end(
    asked, lost, lock, told, other, clock, net
):
    lock.acquire()
    net.cut(refuses=True)
    clock.sleep_until(asked)
    waiting = asyncio.create_task(lock.guard().lost())
    await asyncio.sleep(0)
    assert waiting.done() is (asked == lost)
    clock.sleep_until(11.7)
    assert told[-1] == (lost, LOST)
    await waiting
    await lock.guard().lost()
    net.flow()
    clock.sleep_until(20)
    assert leaves_nothing(lock, other) and len(net.times_of(OpCode.DELETE)) == 1


@pytest.mark.parametrize("end", [LOST, RELEASED])
def test_holder_hears_of_its_end_before_the_delete_is_sent(end, lock, client, clock, net):
    def listen(state):
        queued[state] = len(client._queue)

    queued = {}
    lock.add_listener(listen)
    lock.acquire()
    net.cut(refuses=True)
    clock.sleep(2 * T if end is LOST else 0)
    lock.release()
    assert queued[end] == 0 and client._queue


def test_holder_is_suspended_by_refused_heartbeats_and_not_by_a_write_to_its_znode(
    lock, told, other, clock, net
):
    lock.acquire()
    other.set(f"{PATH}/{lock.contenders()[0].node}", b"revoke")
    net.errors[OpCode.SYNC] = NoAuthError
    clock.sleep_until(11.5)
    delete_last(other)
    clock.sleep()
    assert told == [(0, HELD), (11.4, SUSPENDED), (11.5, LOST)]


def test_holder_that_was_paused_does_not_hold_even_before_any_event(lock, told, clock):
    lock.acquire()
    clock.now += 0.96 * T
    assert not lock.held and told == [(0, HELD)]


def test_holder_learns_of_a_deletion_in_an_outage(lock, told, other, clock, net):
    lock.acquire()
    net.cut()
    delete_last(other)
    clock.sleep_until(5)
    assert told == [(0, HELD), (0, SUSPENDED), (1, LOST)]


def test_release_waits_for_the_deletion_only_with_a_connection(lock, clock, net):
    lock.acquire()
    net.is_silent = True
    clock.at(1, net.flow)
    lock.release()
    assert clock.time == 1
    lock.acquire()
    net.cut(refuses=True)
    lock.release()
    assert clock.time == 1


def test_inner_release_of_a_reentrant_lock_keeps_it(client, other):
    async def told(state):
        """Would never run."""

    lock = Lock(client, PATH, reentrant=True)
    with lock:
        assert lock.acquire()
        lock.release()
        assert lock.held and len(other.get_children(PATH)) == 1
        with pytest.raises(TypeError, match="needs an event loop"):
            lock.add_listener(told)
    lock.add_listener(told)


def test_plain_lock_may_be_released_by_another_thread(lock, other, clock):
    lock.acquire()
    clock.spawn(lock.release).join()
    assert leaves_nothing(lock, other)
    with pytest.raises(NotHeldError), lock:
        lock.release()


def test_block_for_another_recipe_gives_its_hold_back(lock, rival, client, other):
    with Wait(client) as wait:
        with lock.holding(wait, blocking=False) as hold:
            assert hold is None
        rival.release()
        with lock.holding(wait) as hold:
            assert hold.state is HELD
    assert hold.state is RELEASED and leaves_nothing(lock, other)


def test_block_for_another_recipe_ends_before_its_wait(lock, client, other):
    with Wait(client) as wait:
        with lock.holding(wait):
            assert len(other.get_children(PATH)) == 1
        assert leaves_nothing(lock, other)
        lock.acquire()
    assert lock.held


def test_block_that_outlives_its_wait_spares_the_next_hold(lock, client):
    """A signal's exception can leave the end of the block to the garbage collector."""
    with contextlib.ExitStack() as late:
        with Wait(client) as wait:
            late.enter_context(lock.holding(wait))
        lock.acquire()
    assert lock.held


def test_threads_that_share_a_lock_take_turns(lock, told, clock):
    lock.acquire()
    clock.at(1, lock.release)
    assert lock.acquire() and told == [(0, HELD), (1, RELEASED), (1, HELD)]


def test_reentrant_lock_that_is_lost_cannot_be_acquired_once_more(client, other, clock):
    lock = Lock(client, PATH, reentrant=True)
    lock.acquire()
    delete_last(other)
    clock.sleep()
    with pytest.raises(LockLostError):
        lock.acquire()


def test_thread_that_releases_a_reentrant_lock_goes_behind_those_that_wait(client, clock):
    lock = Lock(client, PATH, reentrant=True)
    with contextlib.suppress(asyncio.CancelledError), lock:
        clock.spawn(lock.acquire)
        clock.sleep()
        raise asyncio.CancelledError  # The release then does not wait for its answer.
    assert not lock.acquire(blocking=False)
    clock.until(lambda: lock.held)


@pytest.mark.parametrize("has_options", [False, True])
def test_interrupt_before_a_block_releases_without_a_wait(has_options, lock, other, clock, net):
    def interrupt():
        net.is_silent = True
        raise KeyboardInterrupt

    lock.guard = interrupt
    with pytest.raises(KeyboardInterrupt), lock(timeout=5) if has_options else lock:
        pytest.fail("the block has begun")
    net.flow()
    assert clock.time == 0 and leaves_nothing(lock, other)


def test_interrupted_release_is_completed(lock, other):
    def interrupt(state):
        raise KeyboardInterrupt

    lock.acquire()
    lock.add_listener(interrupt)
    with pytest.raises(KeyboardInterrupt):
        lock.release()
    assert leaves_nothing(lock, other)


def test_hold_does_not_begin_on_trust_that_has_ended_in_a_pause(client, clock):
    path, stat = client.create("/node", ephemeral=True, include_data=True)
    clock.now += T
    hold = Hold(client, path, nothing)
    hold.begin(stat)
    assert hold.state is SUSPENDED


def test_hold_keeps_the_reason_of_its_first_loss(client):
    hold = Hold(client, PATH, nothing)
    hold.lose("first")
    hold.lose("second")
    assert hold.reason == "first"


def test_failing_listener_changes_nothing(lock, other, caplog):
    lock.add_listener(lambda state: 1 / 0)
    with lock:
        assert lock.held
    assert leaves_nothing(lock, other) and caplog.text.count("a listener of /lock failed") == 2


# --- what operators see ------------------------------------------------------------------------

LOSSES = {
    "its znode was deleted": lambda net, other: other.delete(PATH, recursive=True),
    "the session has ended": lambda net, other: net.expire(),
    "the client was stopped": lambda net, other: net.client.stop(),
    "no server has answered for the whole session timeout": lambda net, _: net.cut(refuses=True),
}


def logged(caplog):
    ours = [record for record in caplog.records if record.name.startswith("zkpy.recipes")]
    return [f"{record.levelname} {record.getMessage()}" for record in ours]


@pytest.mark.parametrize("reason", LOSSES)
@pytest.mark.parametrize(("kind", "subject"), [("lock", "the lock"), ("semaphore", "a lease of")])
def test_loss_is_one_warning_with_its_reason(kind, subject, reason, client, other, net, caplog):
    make, _ = KINDS[kind]
    holder = make(client, PATH)
    holder.acquire()
    LOSSES[reason](net, other)
    net.clock.sleep(2 * T)
    assert logged(caplog) == [f"WARNING lost {subject} {PATH} with token {holder.token}: {reason}"]


@either
def test_waiter_and_release_cause_no_warning(make, directory, client, other, clock, net, caplog):
    with make(other, PATH):
        clock.at(1, net.expire)
        assert not make(client, PATH).acquire(timeout=5)
    clock.sleep()
    assert logged(caplog) == []


def test_log_tells_the_story_of_a_term(client, net, caplog):
    def lead(leadership):
        epochs.append(leadership.epoch)
        net.cut(refuses=True)
        leadership.wait()

    epochs = []
    with caplog.at_level("INFO"), pytest.raises(LockLostError):
        Election(client, PATH).run(lead)
    assert logged(caplog) == [
        f"INFO /lock: the term with epoch {epochs[0]} begins",
        f"WARNING lost the leadership of /lock with token {epochs[0]}: "
        "no server has confirmed the session in time, so it may expire",
        f"INFO /lock: the term with epoch {epochs[0]} ends",
    ]


@pytest.mark.parametrize("identifier", ["", None])
def test_znode_of_an_unnamed_holder_names_its_process(identifier, client):
    lock = Lock(client, PATH, identifier)
    lock.acquire()
    (holder,) = lock.contenders()
    data, _ = client.get(f"{PATH}/{holder.node}")
    assert data.decode() == f"an unnamed client (process {os.getpid()} on {socket.gethostname()})"
    assert lock.identifier == holder.identifier == Election(client, PATH).leader().identifier == ""


def test_contenders_show_their_identifiers(rival):
    assert [contender.identifier for contender in rival.contenders()] == ["theirs"]


def test_question_for_the_leader_reads_only_the_first_that_exists(client, rival, other, clock, net):
    for name in "abc":
        other.create(f"{PATH}/__lock__", name.encode(), sequence=True)
    net.before(OpCode.GET_DATA, rival.release)
    assert Election(client, PATH).leader().identifier == "a"
    assert len(net.times_of(OpCode.GET_DATA)) == 2


# --- guarded writes ----------------------------------------------------------------------------


@pytest.fixture
def guard(lock):
    lock.acquire()
    return lock.guard()


def test_server_refuses_the_write_of_a_holder_that_has_not_heard_of_its_loss(
    guard, client, other, net
):
    client.handler.callback_queue.is_held = True
    net.before(OpCode.MULTI, partial(delete_last, other))
    with pytest.raises(LockLostError):
        guard.set(PATH, b"stale")
    assert guard.state is LOST and other.get(PATH)[0] == b""
    client.handler.callback_queue.is_held = False


def test_guard_passes_on_versions(guard, other):
    guard.create("/data", b"1")
    for call in (partial(guard.set, "/data", b"2"), partial(guard.delete, "/data")):
        with pytest.raises(BadVersionError):
            call(version=7)
    assert other.get("/data")[0] == b"1"
    guard.delete("/data", 0)
    assert not other.exists("/data") and guard.state is HELD


def test_read_only_server_suspends_a_write_and_does_not_lose_the_lock(guard, net):
    net.errors[OpCode.MULTI] = NotReadOnlyCallError
    with pytest.raises(LockSuspendedError):
        guard.set(PATH, b"")
    assert guard.state is HELD


def commit_after(guard, fault):
    """The fault comes between the guard's check and the request."""
    writes = guard.transaction()
    writes.set_data(PATH, b"late")
    send = writes.commit_async
    writes.commit_async = lambda: (fault(), send())[1]
    writes.commit()


def test_hold_survives_a_read_that_says_expired_in_a_live_session(client, clock, net):
    net.errors[OpCode.GET_DATA] = SessionExpiredError
    with Lock(client, PATH) as guard:
        clock.sleep()
        guard.check()


def test_write_that_just_misses_its_connection_ends_with_the_timeout(guard, clock, net):
    with pytest.raises(ConnectionLoss):
        commit_after(guard, lambda: (net.cut(refuses=True), clock.sleep()))
    assert clock.time == T


def test_write_that_just_misses_its_session_reports_the_loss(guard, clock, net, other):
    with pytest.raises(LockLostError):
        commit_after(guard, lambda: (net.expire(), clock.sleep()))
    assert other.get(PATH)[0] == b""


def test_write_that_finds_its_session_expired_logs_that_reason(guard, net, caplog):
    net.errors[OpCode.MULTI] = SessionExpiredError
    with pytest.raises(LockLostError):
        guard.set(PATH, b"")
    assert logged(caplog)[0].endswith("the session has ended")


def test_write_that_just_misses_its_client_says_so(guard, client):
    with pytest.raises(ConnectionClosedError):
        commit_after(guard, client.stop)


def test_write_in_a_thread_of_kazoo_is_refused_before_it_is_sent(guard, client, clock, net):
    def write():
        with pytest.raises(RuntimeError, match="thread of your own"):
            guard.set(PATH, b"")
        refused.append(True)

    refused = []
    client.handler.completion_queue.put(write)
    clock.sleep(1)
    assert refused and net.times_of(OpCode.MULTI) == []


def test_guarded_block_needs_the_lock_at_its_start_and_no_loss_at_its_end(lock, guard, clock, net):
    with guard:
        net.cut()
        clock.sleep()
    with pytest.raises(LockSuspendedError), guard:
        pytest.fail("the lock may be lost")
    with pytest.raises(LockSuspendedError):
        guard.set(PATH, b"")
    clock.sleep_until(2)
    with guard:
        lock.release()
