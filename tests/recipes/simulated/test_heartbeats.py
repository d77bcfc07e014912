"""A client's Session and its hooks in simulated time: when it sends, and what it then believes."""

import socket
import types

import pytest
from kazoo.exceptions import ConnectionClosedError, UnimplementedError

from tests.recipes.simulated.clock import START
from tests.recipes.simulated.network import T
from zkpy.recipes.shared.aio import nothing
from zkpy.recipes.shared.session import Session, State, now
from zkpy.recipes.shared.wait import Wait, is_closed
from zkpy.recipes.shared.window import BYTES_PER_S, FIRST_READS, MOST_IN_FLIGHT, NEAR_READS
from zkpy.wire.codes import OpCode

PONG = bytes.fromhex("00000010 fffffffe") + bytes(12)
"""The answer to a ping."""


@pytest.fixture
def session(client):
    return Session.of(client)


@pytest.fixture
def told(clock, session):
    """The times and states that a listener gets."""
    found = []
    session.add_listener(lambda state: found.append((clock.time, state)))
    return found


# --- trust -------------------------------------------------------------------------------------


def test_heartbeat_follows_a_quarter_of_the_timeout_after_each_answer(clock, net, told):
    clock.sleep_until(4)
    net.is_silent = True
    clock.sleep_until(7.5)
    net.is_silent = False
    net.pass_one()
    clock.sleep_until(14)
    assert net.times_of(OpCode.SYNC) == [0, 3, 6, 10.5, 13.5]
    assert told == []


def test_listeners_hear_of_a_silent_network_on_time(clock, net, told):
    clock.sleep_until(4)
    net.is_silent = True
    clock.sleep_until(30)
    assert told == [(10, State.SUSPENDED), (11.4, State.AT_RISK), (15, State.TIMED_OUT)]


def test_other_answers_keep_the_connection_while_a_heartbeat_waits(clock, net, session, told):
    net.is_silent = True
    net.client.exists_async("/")
    clock.at(6, net.pass_one)
    clock.sleep_until(11)
    assert told == [(10, State.SUSPENDED)]


def test_late_answer_confirms_only_what_is_left_of_the_trust(clock, net, told):
    clock.sleep_until(4)
    net.is_silent = True
    for time in (9, 12):
        clock.at(time, net.link.take, PONG)
    clock.at(13.5, net.pass_one)
    clock.sleep_until(15)
    assert told == [(11.4, State.AT_RISK), (13.5, State.CONFIRMED), (14.4, State.AT_RISK)]


def test_first_heartbeat_that_has_no_answer_ends_the_connection_too(clock, net):
    """The timer knows no timeout until then, and has gone to sleep during a slow login."""
    Session.of(net.client)
    net.client._connection.sasl_options = {}
    net.client._connection._authenticate_with_sasl = lambda host, timeout: clock.sleep(1)
    net.client.start()
    net.is_silent = True
    clock.until(lambda: not net.client.connected)
    assert clock.time == 1 + T / 3


def test_trust_in_a_new_connection_counts_from_its_dial(clock, net, told):
    net.cut(refuses=True)
    clock.sleep_until(4.5)
    net.refuses = False
    clock.sleep_until(6)
    net.cut(refuses=True)
    clock.sleep_until(30)
    assert told[1:4] == [(5, State.CONFIRMED), (6, State.SUSPENDED), (16.4, State.AT_RISK)]


def test_client_that_was_connected_before_trusts_from_its_earliest_possible_ping(clock, net):
    net.client.start()
    clock.sleep_until(20)
    session = Session.of(net.client)
    clock.sleep()
    net.cut(refuses=True)
    clock.sleep_until(27.3)
    assert session.state is State.SUSPENDED
    clock.sleep_until(27.5)
    assert session.state is State.AT_RISK


def test_refused_heartbeat_does_not_confirm_a_new_connection(clock, net, session, caplog):
    net.errors[OpCode.SYNC] = UnimplementedError
    net.cut()
    clock.sleep_until(2)
    assert net.client.connected and len(net.times_of(OpCode.SYNC)) == 2
    assert not session.confirms and session.state is State.SUSPENDED
    net.client.exists("/")
    assert caplog.text.count("the server has refused a heartbeat") == 1
    net.errors.clear()
    clock.sleep_until(4.5)
    assert session.confirms


def test_refused_heartbeats_do_not_prolong_the_trust(clock, net, told):
    net.errors[OpCode.SYNC] = UnimplementedError
    clock.sleep_until(13)
    assert told == [(11.4, State.AT_RISK)]


def test_answer_to_another_request_is_not_taken_for_that_of_the_heartbeat(clock, net, session):
    net.cut()
    clock.sleep()
    net.client.add_listener(lambda state: setattr(net, "is_silent", True))
    clock.sleep_until(2)
    net.link.take(PONG)
    clock.sleep()
    assert net.client.connected and not session.confirms
    net.pass_one()
    clock.sleep()
    assert session.confirms


def test_listeners_hear_of_a_pause_of_the_process_before_the_late_answer_counts(clock, net, told):
    """The connection's thread wakes before the timer's."""
    net.is_silent = True
    clock.sleep_until(3)
    net.pass_one()
    clock.now += 9.5
    net.client._connection._read_socket(T)
    assert told == [(12.5, State.TIMED_OUT), (12.5, State.AT_RISK)]


def test_session_does_not_confirm_inside_kazoos_listener_of_a_break(clock, net, session):
    answers = []
    net.client.add_listener(lambda state: answers.append((state, session.confirms)))
    net.cut()
    clock.sleep_until(2)
    assert answers == [("SUSPENDED", False), ("CONNECTED", False)]


def test_stopping_client_confirms_nothing_and_sends_no_heartbeat(clock, net, session):
    net.is_silent = True
    clock.at(0, net.client.stop)
    clock.sleep_until(1)
    assert net.client.connected and not session.confirms
    clock.sleep_until(6.9)
    assert net.client.connected and net.times_of(OpCode.SYNC) == net.times_of(
        OpCode.CLOSE_SESSION
    ) == [0]
    clock.sleep_until(7)
    assert not net.client.connected


# --- ends --------------------------------------------------------------------------------------


def test_expiry_ends_the_trust_at_once(clock, net, told):
    net.expire()
    clock.sleep_until(5)
    assert [state for _, state in told] == [State.SUSPENDED, State.ENDED, State.CONFIRMED]


def test_client_that_still_looks_up_its_hosts_is_closed_only_by_a_stop(clock, net):
    net.client._connection._expand_client_hosts = lambda: clock.sleep(2) or []
    net.client.start_async()
    clock.at(1, net.client.stop)
    clock.sleep_until(0.5)
    assert not is_closed(net.client)
    clock.sleep_until(1.5)
    assert is_closed(net.client)


@pytest.mark.parametrize("had_recipe", [False, True])
@pytest.mark.parametrize("delay", [0, 0.5])
def test_call_waits_for_a_client_whose_thread_has_not_begun(had_recipe, delay, clock, net):
    """With gevent, the thread has never begun when `start_async` returns."""
    client, loop = net.client, net.client._connection.zk_loop
    client._connection.zk_loop = lambda: (clock.sleep(delay), loop())
    client._connection._expand_client_hosts = lambda: clock.sleep(2) or [("", "", 1)]
    if had_recipe:
        Session.of(client)
    client.start_async()
    assert clock.time == 0
    with Wait(client) as wait:
        assert clock.time < delay + 0.1
        wait.connection()
    assert client.connected


def test_first_call_does_not_wait_for_a_client_that_has_given_up(clock, net):
    net.client._connection._expand_client_hosts = list
    net.client._connection.retry_sleeper.max_tries = 1
    net.client.start_async()
    clock.sleep_until(5)
    with Wait(net.client) as wait, pytest.raises(ConnectionClosedError):
        wait.connection()
    assert clock.time == 5


def test_refused_login_ends_the_session(clock, net, session, told):
    net.client.add_auth_async("unknown", "")
    clock.sleep()
    assert told == [(0, State.ENDED)] and is_closed(net.client)


def test_listeners_hear_of_the_end_of_a_session_that_was_never_confirmed(clock, net):
    session, told = Session.of(net.client), []
    session.add_listener(told.append)
    net.errors[OpCode.SYNC] = UnimplementedError
    net.client.start()
    clock.sleep_until(1)
    assert told == []
    net.expire()
    clock.sleep_until(5)
    assert told == [State.ENDED]


def test_failing_listener_does_not_keep_the_others_from_hearing(clock, net, session):
    told = []
    session.add_listener(lambda state: 1 / 0)
    session.add_listener(told.append)
    net.cut(refuses=True)
    clock.sleep()
    assert told == [State.SUSPENDED]
    assert session.remove_listener(told.append) and not session.remove_listener(told.append)


# --- an idle client ------------------------------------------------------------------------------


def test_idle_client_does_next_to_nothing(clock, net, session):
    before = clock.steps
    clock.sleep_until(10 * T)
    assert clock.steps - before < 10 * len(net.times_of(OpCode.PING))


def test_client_sends_syncs_only_while_it_has_a_listener(clock, net, session):
    clock.at(7, session.add_listener, nothing)
    clock.at(13, session.remove_listener, nothing)
    with Wait(net.client):
        clock.sleep_until(19)
    assert net.times_of(OpCode.SYNC) == [0, 7, 7, 9, 12]
    assert net.times_of(OpCode.PING) == [3, 6, 15, 18]


@pytest.mark.parametrize("time", [1, 4, 11.3, 30, 32.9])
def test_trust_after_an_idle_time_is_that_of_a_client_without_one(time, clock, session, other):
    Session.of(other).add_listener(nothing)
    clock.sleep_until(time)
    session.add_listener(nothing)
    for seconds in (0, 1, 2, 3):
        clock.sleep(seconds)
        assert session.state is State.CONFIRMED
        assert session.trusted_until == Session.of(other).trusted_until


def test_pings_prove_nothing_without_a_sync(clock, net, session):
    clock.sleep_until(2 * T + 1)
    net.errors[OpCode.SYNC] = UnimplementedError
    session.add_listener(nothing)
    clock.sleep(1)
    assert not session.confirms


@pytest.mark.parametrize("is_heartbeat", [False, True])
def test_first_sync_after_pings_proves_nothing(is_heartbeat, clock, net, session):
    """A follower that was cut off may get this answer, and lose its report of the pings."""
    clock.sleep_until(29)
    net.is_silent = True
    if is_heartbeat:
        net.client.exists_async("/")
        clock.sleep_until(31)
        net.pass_one()
    session.add_listener(nothing)
    clock.sleep()
    for _ in range(2):
        assert not session.confirms
        assert [request.type for request in net.held] == [OpCode.SYNC]
        net.pass_one()
        clock.sleep()
    assert session.confirms and not net.held


def test_idle_time_may_end_while_a_ping_is_on_its_way(clock, net, session):
    clock.sleep_until(29)
    net.is_silent = True
    clock.sleep_until(31)
    session.add_listener(nothing)
    clock.sleep()
    net.pass_one()
    clock.sleep()
    assert not session.confirms
    net.flow()
    clock.sleep()
    assert session.trusted_until - START == pytest.approx(27 + 0.95 * T)


def test_refused_sync_is_not_repeated_before_the_next_heartbeat(clock, net, session):
    clock.sleep_until(25)
    net.errors[OpCode.SYNC] = UnimplementedError
    session.add_listener(nothing)
    clock.sleep_until(26)
    net.client.exists("/")
    assert net.times_of(OpCode.SYNC) == [0, 25]


def end_idle_time(time, clock, net, session, listener=nothing):
    """The network holds back the first sync."""
    clock.sleep_until(time)
    net.is_silent = True
    session.add_listener(listener)
    clock.sleep()


def answer_one(clock, net):
    net.pass_one()
    clock.sleep()


def test_heartbeat_behind_a_refused_sync_is_still_the_first_sync(clock, net, session):
    end_idle_time(26, clock, net, session)
    clock.sleep_until(28)
    net.errors[OpCode.SYNC] = UnimplementedError
    answer_one(clock, net)
    net.errors.clear()
    answer_one(clock, net)
    assert not session.confirms
    answer_one(clock, net)
    assert session.confirms


def test_other_answer_is_not_taken_for_that_of_a_sync(clock, net, session):
    clock.sleep_until(25)
    net.is_silent = True
    net.client.exists_async("/")
    end_idle_time(26, clock, net, session)
    net.flow()
    clock.sleep()
    assert session.confirms


def test_event_is_not_taken_for_the_answer_to_a_ping(clock, net, session, other):
    net.client.exists("/news", watch=nothing)
    net.is_silent = True
    clock.at(3.2, other.create, "/news")
    clock.at(3.5, net.flow)
    clock.sleep_until(9)
    assert net.times_of(OpCode.PING) == [3, 6.5]


def test_heartbeat_is_a_sync_while_kazoos_own_ping_is_on_its_way(clock, net, session):
    """The answers to two pings look the same."""
    net.is_silent = True
    session.ping(T)
    clock.sleep_until(4)
    assert [request.type for request in net.held] == [OpCode.PING, OpCode.SYNC]


def test_trust_that_ends_in_a_pause_before_the_second_sync_is_reported(clock, net, session):
    told = []
    end_idle_time(11, clock, net, session, told.append)
    answer_one(clock, net)
    # The process is paused, and the connection's thread then runs long before the timer.
    timer = clock.blocked.pop(session._timer)
    clock.now += 0.5
    answer_one(clock, net)
    clock.blocked[session._timer] = timer
    assert told == [State.AT_RISK, State.CONFIRMED]


def test_trust_that_is_restored_late_ends_on_time(clock, net, session):
    times = []
    end_idle_time(26, clock, net, session, lambda state: times.append((clock.time, state)))
    answer_one(clock, net)
    clock.sleep_until(30.2)
    answer_one(clock, net)
    clock.sleep_until(33)
    assert times == [(30.2, State.CONFIRMED), (32.4, State.AT_RISK)]


def test_calls_are_woken_if_a_heartbeat_replaces_the_second_sync(clock, net, session):
    end_idle_time(5.9, clock, net, session)
    seen = []
    session.waits[lambda: seen.append(session.is_proving)] = False
    clock.now += 0.2
    answer_one(clock, net)
    assert seen == [True, False]


def test_client_that_stops_does_not_restore_its_trust(clock, net, session):
    clock.sleep_until(25)
    session.add_listener(nothing)
    net.client.stop()
    assert net.times_of(OpCode.SYNC) == [0]


def test_idle_client_drops_a_silent_connection(clock, net, session):
    net.is_silent = True
    clock.until(lambda: not net.client.connected)
    assert clock.time <= T / 4 + T / 3


# --- a read-only server ------------------------------------------------------------------------


def test_read_only_server_gets_pings_and_is_left_for_a_better_one(clock, net, session, told):
    net.is_read_only = True
    net.cut()
    clock.sleep_until(20)
    assert session.is_read_only and net.times_of(OpCode.SYNC) == [0]
    assert net.times_of(OpCode.PING) == [1, 4, 7, 10, 13, 16, 19]
    assert told == [(0, State.SUSPENDED), (11.4, State.AT_RISK), (12, State.TIMED_OUT)]
    net.is_read_only = False
    clock.sleep_until(24)
    assert session.confirms


# --- requests in flight ------------------------------------------------------------------------


def test_heartbeat_needs_no_room_and_passes_the_requests_that_wait(clock, net, session):
    net.is_silent = True
    for _ in range(MOST_IN_FLIGHT + 5):
        net.client.exists_async("/")
    clock.sleep_until(3)
    assert len(net.held) == MOST_IN_FLIGHT + 1
    assert net.held[-1].type == OpCode.SYNC
    net.client.exists_async("/")
    clock.sleep()
    assert len(net.held) == MOST_IN_FLIGHT + 1


def test_new_connection_begins_with_an_empty_window(clock, net, session):
    net.is_silent = True
    for _ in range(FIRST_READS):
        net.client.get_async("/")
    clock.sleep()
    net.is_silent = False
    net.cut()
    clock.sleep_until(2)
    asked = net.client.get_async("/")
    clock.sleep()
    assert asked.successful()


def in_flight_after(net, answers, size):
    net.client.set("/", bytes(size))
    net.is_silent = True
    for _ in range(3 * MOST_IN_FLIGHT):
        net.client.get_async("/")
    for _ in range(answers):
        net.clock.sleep()
        net.pass_one()
    net.clock.sleep()
    return sum(each.type == OpCode.GET_DATA for each in net.held)


def test_burst_of_small_reads_grows_until_the_connection_is_busy(net, session):
    assert in_flight_after(net, 2 * NEAR_READS, 0) == NEAR_READS


def test_burst_of_large_reads_stays_within_the_bytes_of_the_window(net, session):
    assert in_flight_after(net, 2 * NEAR_READS, BYTES_PER_S * T // 5) == 5


def test_burst_begins_small_after_reads_that_came_one_by_one(net, session):
    for _ in range(NEAR_READS):
        net.client.get("/")
    assert in_flight_after(net, 0, 0) == FIRST_READS


def test_small_writes_do_not_hold_back_a_read(clock, net, session):
    net.is_silent = True
    for _ in range(10):
        net.client.set_async("/", b"")
    net.client.get_async("/")
    clock.sleep()
    assert len(net.held) == 11


def test_small_writes_are_not_held_back_like_reads(clock, net, session):
    net.is_silent = True
    for _ in range(FIRST_READS):
        net.client.get_async("/")
    for _ in range(10):
        net.client.set_async("/", b"")
    clock.sleep()
    assert len(net.held) == FIRST_READS + 10


def test_answers_that_arrive_in_one_record_of_tls_are_all_read(clock, net, session):
    net.is_silent = True
    asked = [net.client.exists_async("/") for _ in range(3)]
    clock.sleep()
    for _ in asked:
        net.pass_one()
    clock.sleep()
    assert all(each.ready() for each in asked)


def test_stop_ends_though_another_answer_follows_in_the_same_record(clock, net, session):
    net.is_silent = True
    clock.at(1, lambda: (net.pass_one(), net.link.take(PONG)))
    net.client.stop()
    assert clock.time == 1


@pytest.mark.parametrize("recipe_is_first", [True, False])
def test_sender_never_blocks_from_the_first_recipe_on(recipe_is_first, clock, net):
    def flood(state=None):
        if isinstance(writer := net.client._connection._write_sock, socket.socket):
            writer.settimeout(0)
        asked.extend(net.client.exists_async("/") for _ in range(1000))
        return True

    asked = []
    if recipe_is_first:
        Session.of(net.client)
        net.client.add_listener(flood)
        net.client.start()
    else:
        net.client.start()
        Session.of(net.client)
        flood()
    assert len(asked) == 1000 and not any(each.exception for each in asked)
    net.cut()


def test_login_waits_for_the_requests_before_it_and_takes_no_room(clock, net, session):
    net.is_silent = True
    net.client.exists_async("/")
    net.client.add_auth_async("digest", "user:secret")
    clock.sleep()
    assert net.times_of(OpCode.AUTH) == []
    net.pass_one()
    clock.sleep()
    net.pass_one()
    for _ in range(MOST_IN_FLIGHT):
        net.client.exists_async("/")
    clock.sleep()
    assert (len(net.times_of(OpCode.AUTH)), len(net.held)) == (1, MOST_IN_FLIGHT)


def test_request_from_before_the_first_recipe_gets_its_answer(clock, net):
    net.client.start()
    net.is_silent = True
    asked = net.client.exists_async("/")
    clock.sleep()
    Session.of(net.client)
    net.pass_one()
    clock.sleep()
    assert asked.successful() and net.client.connected


# --- the timer ---------------------------------------------------------------------------------


def test_client_has_one_timer_from_its_start_to_its_stop(clock, net, session):
    def timers():
        return [each for each in clock.blocked if each.name == "_keep_time"]

    for _ in range(2):
        net.cut()
        clock.sleep(2)
        (timer,) = timers()
        began = clock.time
        net.client.stop()
        assert not timer.is_alive() and clock.time == began
        net.client.start()


def test_stop_returns_only_after_the_timer_has_ended(clock, net, session):
    """The program may fork then."""
    timer = session._timer
    session._alarm.wait = lambda timeout: clock.sleep(5)
    clock.sleep(3)
    net.client.stop()
    assert not timer.is_alive()


def test_client_that_was_connected_before_its_first_recipe_goes_on_with_heartbeats(clock, net):
    net.client.start()
    Session.of(net.client).add_listener(nothing)
    clock.sleep_until(7)
    assert net.times_of(OpCode.SYNC) == [0, 3, 6]


def test_client_that_is_never_started_has_no_timer(clock, net):
    Session.of(net.client)
    assert not clock.blocked


def test_time_for_which_the_machine_slept_counts(monkeypatch):
    clocks = types.SimpleNamespace(clock_gettime={7: 500}.get, monotonic=lambda: 100)
    monkeypatch.setattr("zkpy.recipes.shared.clock.time", clocks)
    for boot_time, expected in ((7, 500), (None, 100)):
        monkeypatch.setattr("zkpy.recipes.shared.clock.CLOCK", boot_time)
        assert now() == expected
