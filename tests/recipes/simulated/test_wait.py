"""`Wait` in simulated time: when a call gives up, and what wakes it."""

import pytest
from kazoo.exceptions import (
    BadVersionError,
    CancelledError,
    ConnectionClosedError,
    ConnectionLoss,
    NoAuthError,
    NotReadOnlyCallError,
    OperationTimeoutError,
    RolledBackError,
    RuntimeInconsistency,
    SessionExpiredError,
)

from zkpy.recipes.shared.callbacks import POLL_S
from zkpy.recipes.shared.nodes import Removal
from zkpy.recipes.shared.session import Session, State
from zkpy.recipes.shared.transaction import Transaction
from zkpy.recipes.shared.wait import (
    ANSWER_S,
    LARGEST,
    NO_ROOM,
    PAUSE_S,
    TRY_S,
    CheckedWait,
    TimeUp,
    Wait,
    check_size,
    no_try,
    raise_first,
)
from zkpy.recipes.shared.watches import Change, Watch, shared_watch
from zkpy.wire.codes import OpCode


def fall_silent(net):
    net.is_silent = True


def cut_off(net):
    net.cut(refuses=True)
    net.clock.sleep()


def become_read_only(net):
    net.is_read_only = True
    net.cut()
    net.clock.until(lambda: Session.of(net.client).is_read_only)


def ending(client, timeout):
    return Wait(client, no_try(timeout))


@pytest.mark.parametrize(
    ("make", "timeout", "fault", "seconds", "message"),
    [
        (Wait, 5, fall_silent, 5, "not done within 5 s$"),
        (Wait, 5, cut_off, 5, "not done within 5 s, and there is no connection"),
        (ending, 0, fall_silent, 0, "not done within"),
        (ending, 5, fall_silent, 5, "not done within"),
        (Wait, 0, fall_silent, ANSWER_S, "no answer within"),
        (Wait, -1, fall_silent, ANSWER_S, "no answer within"),
        (Wait, 0, cut_off, TRY_S, "^there is no connection"),
        (Wait, 0, become_read_only, TRY_S, "^there is no connection"),
        (Wait.trying, None, fall_silent, ANSWER_S, "no answer within"),
        (Wait.trying, 5, fall_silent, ANSWER_S, "no answer within"),
        (Wait.trying, 0.5, fall_silent, 0.5, "not done within 0.5 s"),
    ],
)
def test_call_gives_up_on_time_and_says_why(
    make, timeout, fault, seconds, message, clock, net, client
):
    fault(net)
    began = clock.time
    with make(client, timeout) as wait, pytest.raises(TimeUp, match=message):
        wait.until(bool)
    assert clock.time - began == pytest.approx(seconds) and wait.has_timeout


def test_try_waits_for_a_connection_from_the_moment_of_the_break(clock, net, client):
    clock.at(1.5, cut_off, net)
    with Wait(client, 0) as wait, pytest.raises(TimeUp):
        wait.until(bool)
    assert clock.time == 1.5 + TRY_S


def test_try_waits_anew_for_each_answer(clock, net, client):
    fall_silent(net)
    clock.at(1.5, net.pass_one)
    clock.at(2.9, net.pass_one)
    with Wait(client, 0) as wait:
        assert wait.read("/a") is wait.read("/b") is None


@pytest.mark.parametrize("make", [Wait, ending])
def test_call_without_a_timeout_waits_until_it_is_cancelled(make, clock, client):
    wait = make(client, None)
    clock.at(100, wait.cancel)
    with wait, pytest.raises(CancelledError):
        wait.until(bool)
    assert clock.time == 100 and not wait.has_timeout


def test_call_is_woken_when_the_trust_ends_without_any_change_of_the_connection(clock, net, client):
    net.errors[OpCode.SYNC] = NoAuthError
    with Wait(client) as wait:
        wait.until(lambda: wait.session.state is State.AT_RISK)
    assert clock.time == 11.4


def test_call_is_woken_by_a_connection_that_confirms_nothing(clock, net, client):
    cut_off(net)
    net.is_read_only, net.refuses = True, False
    with Wait(client) as wait:
        wait.connection()
    assert clock.time == 1


def test_stop_ends_the_wait_for_a_connection(clock, net, client):
    cut_off(net)
    clock.at(2.5, client.stop)
    with Wait(client) as wait, pytest.raises(ConnectionClosedError):
        wait.connection()
    assert clock.time < 3


def test_checked_wait_notices_an_error_without_being_woken(clock, client):
    def check():
        if clock.time > 1:
            raise LookupError

    with CheckedWait(client, check) as wait:
        wait.until(lambda: clock.time > 0.5)
        with pytest.raises(LookupError):
            wait.until(bool)
    assert clock.time == pytest.approx(1 + POLL_S)


def test_finished_call_leaves_nothing_in_the_client(client):
    shared = shared_watch(client, "/path")
    with Wait(client) as wait:
        Change(wait).of("/path")
    assert not shared.watches and not wait.session.waits


def test_long_wait_does_not_collect_the_watches_that_have_fired(client):
    with Wait(client) as wait:
        change = Change(wait)
        first, second = change.of("/first"), change.of("/second")
        first()
        assert change.has_come() and not (wait.endings or second.watches)


def test_watch_reports_each_change_until_it_is_closed(client):
    told = []
    watch = Watch(client, lambda: told.append(1))
    shared = watch.of("/path")
    shared()
    shared()
    watch.close()
    shared()
    assert told == [1, 1]


def test_try_does_not_wait_for_other_clients(clock, client):
    with Wait(client, 0) as wait:
        change = Change(wait)
        change.fire()
        wait.until(change.has_come)
        with pytest.raises(TimeUp, match="does not wait for other clients"):
            Change(wait).has_come()
    assert clock.time == 0


# --- repeated steps ----------------------------------------------------------------------------


def failing_once(error, then):
    errors = [error]

    def step():
        if errors:
            raise errors.pop()
        return then()

    return step


@pytest.mark.parametrize("error", [ConnectionLoss, OperationTimeoutError, SessionExpiredError])
def test_step_with_an_unknown_outcome_is_repeated_and_knows_it(error, client):
    with Wait(client) as wait:
        assert wait.persist(lambda: wait.was_away) is False
        assert wait.persist(failing_once(error, lambda: wait.was_away)) is True


def test_step_is_not_begun_without_a_connection(clock, net, client):
    cut_off(net)
    clock.at(4.5, setattr, net, "refuses", False)
    with Wait(client) as wait:
        assert wait.persist(lambda: clock.time) == 5


def test_write_that_a_read_only_server_refused_waits_for_a_better_server(clock, net, client):
    become_read_only(net)
    clock.at(20, setattr, net, "is_read_only", False)
    with Wait(client) as wait:
        assert wait.persist(failing_once(NotReadOnlyCallError, lambda: clock.time)) > 20


def test_czxid_is_read_after_a_sync(net, client):
    del net.seen[:]
    with Wait(client) as wait:
        assert wait.czxid("/path") is None
    assert [each.type for each in net.seen] == [OpCode.SYNC, OpCode.EXISTS]


def test_missing_znode_is_watched_for_its_creation(net, client):
    del net.seen[:]
    with Wait(client) as wait:
        assert wait.follow(wait.read, "/path", wait.wake) is None
    assert [(each.type, each.frame[-1]) for each in net.seen] == [
        (OpCode.GET_DATA, True),
        (OpCode.EXISTS, True),
    ]


def test_znode_that_is_created_just_before_its_watch_is_found(net, client, other):
    net.before(OpCode.EXISTS, lambda: other.create("/path", b"new"))
    with Wait(client) as wait:
        assert wait.follow(wait.read, "/path", wait.wake)[0] == b"new"


def test_chroot_above_containers_is_made_to_stay(net, client, other):
    client.chroot = "/chroot"
    with Wait(client) as wait:
        wait.ensure_containers("/path")
    assert other.exists("/chroot/path") and net.times_of(OpCode.CREATE) == [0]


# --- work in the background --------------------------------------------------------------------


def deletes(net):
    return len(net.times_of(OpCode.DELETE))


def test_call_waits_for_a_removal_only_while_there_is_a_connection(clock, net, client):
    fall_silent(net)
    clock.at(1, net.pass_one)
    clock.at(2, cut_off, net)
    for time, is_done in ((1, True), (2, False)):
        removal = Removal(client, "/parent", "node")
        with Wait(client) as wait:
            wait.done(removal)
        assert (clock.time, removal.is_done) == (time, is_done)
    net.is_silent = net.refuses = False
    clock.sleep_until(5)
    assert removal.is_done and deletes(net) == 3


def test_removal_tells_each_caller_once(clock, client):
    removal, told = Removal(client, "/parent", "node"), []
    removal.link(lambda: told.append("early"))
    clock.sleep()
    removal.link(lambda: told.append("late"))
    assert told == ["early", "late"]


def test_removal_does_not_keep_a_client_from_stopping_on_a_silent_network(net, client):
    fall_silent(net)
    removal = Removal(client, "/parent", "node")
    client.stop()
    assert removal.is_done


def test_removal_that_a_read_only_server_refused_is_sent_once_to_a_better_one(clock, net, client):
    become_read_only(net)
    net.errors[OpCode.DELETE] = NotReadOnlyCallError
    removal = Removal(client, "/parent", "node")
    clock.sleep_until(20)
    assert (removal.is_done, deletes(net)) == (False, 1)
    net.is_read_only, net.errors = False, {}
    clock.sleep_until(30)
    net.cut()
    clock.sleep_until(40)
    assert (removal.is_done, deletes(net)) == (True, 2)


@pytest.mark.parametrize("error", [*NO_ROOM, OperationTimeoutError, SessionExpiredError])
def test_refused_removals_are_repeated_after_a_pause_by_one_thread(error, clock, net, client):
    threads = len(clock.blocked)
    net.errors[OpCode.DELETE] = error
    removals = [Removal(client, "", client.create(f"/{name}")[1:]) for name in "ab"]
    with Wait(client) as wait:
        wait.done(removals[-1])
    clock.sleep()
    assert (clock.time, len(clock.blocked)) == (0, threads + 1)
    clock.sleep_until(1.5 * PAUSE_S)
    net.errors.clear()
    clock.sleep_until(10)
    assert net.times_of(OpCode.DELETE) == sorted([0, PAUSE_S, 2 * PAUSE_S] * 2)
    assert all(removal.is_done for removal in removals) and not client.exists("/a")
    assert len(clock.blocked) == threads


def test_refused_removal_is_logged_once_and_ends_with_the_client(clock, net, client, caplog):
    net.errors[OpCode.DELETE] = NO_ROOM[0]
    removal = Removal(client, "/parent", "node")
    clock.sleep_until(3.2)
    client.stop()
    clock.sleep()
    assert removal.is_done and clock.time == 3.2
    assert caplog.text.count("cannot delete /parent/node yet") == 1


def test_removal_at_a_read_only_server_ends_with_the_client(clock, net, client):
    become_read_only(net)
    net.errors[OpCode.DELETE] = NotReadOnlyCallError
    removal = Removal(client, "/parent", "node")
    clock.sleep()
    client.stop()
    clock.sleep()
    assert removal.is_done


def test_only_a_removal_that_is_forbidden_is_logged(clock, net, client, caplog):
    missing = Removal(client, "/parent", "missing")
    clock.sleep()
    net.errors[OpCode.DELETE] = NoAuthError
    forbidden = Removal(client, "/parent", "forbidden")
    clock.sleep()
    assert missing.is_done and forbidden.is_done and deletes(net) == 2
    assert caplog.messages == ["could not delete /parent/forbidden: NoAuthError()"]


# --- multis ------------------------------------------------------------------------------------


def test_refused_multi_raises_its_cause_and_not_an_echo():
    results = [RolledBackError(), BadVersionError(), RuntimeInconsistency()]
    with pytest.raises(BadVersionError):
        raise_first(results)
    raise_first(results, but=(BadVersionError,))
    with pytest.raises(RolledBackError):
        raise_first(results[:1], but=(BadVersionError,))


def test_write_may_be_exactly_as_large_as_the_limit():
    check_size(bytes(LARGEST))
    with pytest.raises(ValueError, match="too large"):
        check_size(bytes(LARGEST + 1))


def test_multi_that_is_too_large_is_not_sent(client):
    request = client.transaction()
    request.set_data("/path", bytes(LARGEST))
    with Wait(client) as wait, pytest.raises(ValueError, match="too large"):
        wait.commit(request)


def test_transaction_waits_for_a_connection_instead_of_failing_with_its_session(clock, net, client):
    net.expire()
    clock.sleep()
    writes = Transaction(client)
    writes.create("/path")
    assert writes.commit() == ["/path"]
