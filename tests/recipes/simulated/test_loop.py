"""`Loop`: when it steps, what its errors do, and how it starts and stops."""

import asyncio
import os
from functools import partial

import pytest
from kazoo.exceptions import (
    CancelledError,
    ConnectionClosedError,
    ConnectionLoss,
    NoAuthError,
    NotReadOnlyCallError,
)

from zkpy.recipes.shared.aio import nothing, run
from zkpy.recipes.shared.callbacks import POLL_S
from zkpy.recipes.shared.loop import END_S, RETRY_S, Loop
from zkpy.recipes.shared.session import State
from zkpy.recipes.shared.wait import TimeUp
from zkpy.wire.codes import OpCode


class Recipe:
    """It notes the time of each call.  Its next steps do what is in `plans`."""

    def __init__(self, client, clock):
        self.clock, self.plans = clock, []
        self.steps, self.breaks, self.begins = [], [], []
        self.on_break = self.on_begin = nothing
        self.loop = Loop(client, "recipe", self.step, self.broken, begin=self.begin)

    def step(self, wait):
        self.steps.append(self.clock.time)
        return self.plans.pop(0)(wait) if self.plans else None

    def broken(self):
        self.breaks.append(self.clock.time)
        self.on_break()

    def begin(self):
        self.begins.append(self.clock.time)
        self.on_begin()

    def start(self, *plans):
        self.plans += plans
        self.loop.start()
        self.clock.sleep()

    def busy(self, seconds):
        """A step that a stop cannot interrupt, like a program's callback."""
        return lambda wait: self.clock.sleep(seconds)


@pytest.fixture
def recipe(client, clock):
    recipe = Recipe(client, clock)
    yield recipe
    recipe.loop.stop()


@pytest.fixture
def loop(recipe):
    return recipe.loop


def raising(error):
    def fail(*ignored):
        raise error

    return fail


# --- steps -------------------------------------------------------------------------------------


def test_step_follows_the_start_a_pause_and_any_number_of_wakes(recipe, loop, clock):
    loop.wake()
    recipe.start(lambda wait: 2, nothing, recipe.busy(1))
    for time in (5, 5.2, 5.4):
        clock.at(time, loop.wake)
    clock.sleep_until(20)
    assert (recipe.steps, recipe.breaks) == ([0, 2, 5, 6], [])


def test_changes_during_a_settling_need_no_step_of_their_own(recipe, loop, clock):
    clock.at(1, loop.wake)
    recipe.start(lambda wait: loop.settle(2))
    clock.sleep_until(1.5)
    assert loop.is_woken
    clock.sleep_until(5)
    assert recipe.steps == [0] and not loop.is_woken


def test_break_during_a_settling_is_not_lost(recipe, loop, clock, net):
    clock.at(1, net.cut)
    recipe.start(lambda wait: loop.settle(3))
    clock.sleep_until(5)
    assert (recipe.steps, recipe.breaks) == ([0, 3], [3])


def test_loop_rests_without_a_confirmed_session(recipe, loop, clock, net):
    recipe.start()
    assert loop.follows
    clock.at(1, partial(net.cut, refuses=True))
    clock.at(2, loop.wake)
    clock.sleep_until(3)
    assert not loop.follows and clock.blocked[loop._thread][1] == float("inf")
    clock.at(4.5, net.flow)
    clock.sleep_until(10)
    assert (recipe.steps, recipe.breaks) == ([0, 5], [1]) and loop.follows


def test_wake_is_not_lost_if_the_trust_returns_before_anyone_is_told(recipe, loop, clock):
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(loop.session, "state_by_clock", lambda: State.AT_RISK)
        recipe.start()
    clock.sleep_until(1)
    assert recipe.steps == [POLL_S]


def test_loop_syncs_at_each_start_and_in_each_session_until_it_succeeds(recipe, loop, clock, net):
    net.before(OpCode.SYNC, nothing, loses="request")
    recipe.start(*[lambda wait: loop.sync(wait, "/data")] * 20)
    clock.at(2, loop.wake)
    clock.at(3, net.cut)
    clock.at(5, net.expire)
    clock.sleep_until(10)
    loop.stop()
    recipe.start()
    assert [each.time for each in net.seen if each.frame.endswith(b"/data")] == [0, 1, 7, 10]


# --- errors ------------------------------------------------------------------------------------


@pytest.mark.parametrize("error", [ConnectionLoss, NotReadOnlyCallError])
def test_step_that_lost_its_connection_is_repeated_at_once(error, recipe, caplog):
    recipe.start(raising(error))
    assert recipe.steps == [0, 0] and not caplog.messages


@pytest.mark.parametrize("error", [CancelledError, ConnectionClosedError])
def test_step_of_a_client_that_ends_is_not_repeated(error, recipe, clock, caplog):
    recipe.start(raising(error))
    clock.sleep_until(5)
    assert recipe.steps == [0] and not caplog.messages


def cause_of_timeout(loop):
    with pytest.raises(TimeUp) as caught:
        loop.wait(bool, 0.1)
    return caught.value.__cause__


def test_lasting_error_is_retried_logged_once_and_forgotten(recipe, loop, clock, caplog):
    recipe.start(raising(NoAuthError), raising(NoAuthError), raising(SystemExit))
    assert isinstance(cause_of_timeout(loop), NoAuthError)
    clock.sleep_until(10)
    assert recipe.steps == [n * RETRY_S for n in range(4)]
    assert [each.exc_info[0] for each in caplog.records] == [NoAuthError, SystemExit]
    assert cause_of_timeout(loop) is None


def test_error_that_a_stop_causes_is_not_logged(recipe, loop, caplog):
    recipe.start(lambda wait: loop.stop() / 0)
    assert not caplog.messages and not loop.is_running


# --- start and stop ----------------------------------------------------------------------------


@pytest.mark.parametrize("plan", ["rests", "waits", "settles"])
def test_stop_ends_the_thread_at_once(plan, recipe, loop, clock):
    plans = {
        "rests": nothing,
        "waits": lambda w: w.until(bool),
        "settles": lambda w: loop.settle(9),
    }
    recipe.start(plans[plan])
    assert loop.is_running and loop._thread.daemon
    assert loop.stop() and clock.time == 0
    assert not (loop._thread.is_alive() or loop.is_running or loop.session._listeners)


def test_stop_waits_for_a_callback_only_as_long_as_it_may(recipe, loop, clock):
    recipe.start(recipe.busy(3))
    for timeout, time in ((0, 0), (0.25, 0.25), (1, 1.25)):
        assert not loop.stop(timeout) and clock.time == time
    assert loop.is_running and not loop.follows
    assert loop.stop() and clock.time == 3


def test_stop_waits_for_the_very_end_of_the_thread_unless_a_task_calls_it(
    recipe, loop, clock, monkeypatch
):
    """A program may fork after a stop, but an event loop must not block."""
    monkeypatch.setattr("zkpy.recipes.shared.loop.halt_if_forked", lambda client: clock.sleep(1))
    recipe.start()
    clock.spawn(loop.stop)
    clock.sleep()
    assert asyncio.run(run(loop.stop)) and not loop.is_running and clock.time == 0
    assert loop.stop() and clock.time == 1


def test_loop_that_stops_itself_begins_no_further_step(recipe, loop, clock):
    recipe.start()
    loop.stop()
    stops = []
    recipe.on_break = lambda: stops.append(loop.stop())
    recipe.start()
    assert (stops, recipe.steps, loop.is_running) == ([True], [0], False)


def test_second_start_is_refused_and_harms_nothing(recipe, loop, clock):
    recipe.start()
    with pytest.raises(RuntimeError, match="runs already"):
        loop.start()
    assert loop.follows and recipe.begins == [0] and clock.time == 0


def test_start_waits_for_the_thread_of_the_start_before(recipe, loop, clock):
    recipe.start(recipe.busy(END_S + 2))
    loop.stop(0)
    with pytest.raises(RuntimeError, match="before its callback returns"):
        loop.start()
    assert clock.time == END_S
    recipe.start()
    assert recipe.begins == recipe.steps == [0, END_S + 2]
    assert recipe.breaks == [END_S + 2]


def test_stop_before_the_first_start_is_no_break(recipe, loop):
    assert not loop.follows and loop.stop()
    recipe.start()
    assert (recipe.steps, recipe.breaks) == ([0], [])


def test_loop_whose_start_has_failed_can_start_again(recipe, loop):
    recipe.on_begin = raising(NoAuthError)
    with pytest.raises(NoAuthError):
        loop.start()
    recipe.on_begin = nothing
    recipe.start()
    assert loop.follows


def test_loop_whose_thread_cannot_begin_is_not_running(loop, monkeypatch):
    with monkeypatch.context() as patch:
        patch.setattr("tests.recipes.simulated.clock.Thread.start", raising(RuntimeError))
        with pytest.raises(RuntimeError):
            loop.start()
    assert not loop.is_running


def test_async_callback_needs_an_event_loop_only_while_the_loop_runs(recipe, loop):
    async def told():
        """Would never run."""

    recipe.start()
    with pytest.raises(TypeError, match="needs an event loop"):
        loop.callbacks.awaited(told)
    loop.stop()
    kept = loop.callbacks.awaited(told)
    with pytest.raises(TypeError, match="needs an event loop"):
        loop.start()
    assert kept == told


# --- calls that wait for news ------------------------------------------------------------------


def test_call_looks_again_after_a_change_and_after_a_break(recipe, loop, clock, net):
    def change():
        with loop.change():
            news.append(1)

    news = []
    recipe.start()
    clock.at(1.55, change)
    clock.at(2.55, net.cut)
    looks = []
    loop.wait(lambda: looks.append(clock.time) or news, None)
    assert looks == [0, 1.55]
    recipe.on_break = lambda: clock.sleep(0.2) or news.clear()
    loop.wait(lambda: not news, None)
    assert clock.time == 2.75 and not loop._readers


def test_timeout_says_whether_there_is_a_connection(recipe, loop, net):
    recipe.start()
    with pytest.raises(TimeUp, match=r"^recipe: not within 1 s$"):
        loop.wait(bool, 1)
    net.cut(refuses=True)
    with pytest.raises(TimeUp, match=r"^recipe: not within 1 s, and there is no connection$"):
        loop.wait(bool, 1)


def test_stop_ends_a_call_even_if_a_start_follows_at_once(recipe, loop, clock):
    recipe.start()
    clock.at(1, lambda: (loop.stop(), loop.start()))
    with pytest.raises(CancelledError):
        loop.wait(bool, None)
    assert clock.time == 1


def test_stop_ends_a_call_that_began_before_the_start(loop, clock):
    clock.at(1, loop.start)
    clock.at(2, loop.stop)
    with pytest.raises(CancelledError):
        loop.wait(bool, None)


def test_watch_is_refused_at_once_even_while_a_step_is_under_way(recipe, loop, client, clock):
    def watch():
        with pytest.raises(RuntimeError, match="thread of your own"):
            loop.wait(bool, 2)
        refused.append(clock.time)

    refused = []
    recipe.start(recipe.busy(5))
    client.handler.callback_queue.put(watch)
    clock.sleep(3)
    assert refused == [0]


def seconds_of_a_try(recipe):
    began = recipe.clock.time
    with pytest.raises(TimeUp):
        recipe.loop.wait(bool, 0)
    return recipe.clock.time - began


def test_try_waits_only_for_the_steps_that_are_due(recipe, loop, clock, net):
    step = pytest.approx(0.5, abs=1.01 * POLL_S)
    assert seconds_of_a_try(recipe) == 0
    recipe.start(recipe.busy(0.5), recipe.busy(0.5))
    assert seconds_of_a_try(recipe) == step
    assert seconds_of_a_try(recipe) == 0
    loop.wake()
    assert seconds_of_a_try(recipe) == step
    net.cut()
    clock.sleep(0.5)
    assert seconds_of_a_try(recipe) == step


def test_try_in_a_callback_does_not_wait_for_its_own_step(recipe):
    took = []
    recipe.start(lambda wait: took.append(seconds_of_a_try(recipe)))
    assert took == [0]


def test_reason_why_a_call_may_wait_for_ever_is_logged_once(recipe, loop, client, caplog):
    for change in (nothing, recipe.start, client.stop):
        change()
        cause_of_timeout(loop)
    assert caplog.messages == [
        "recipe: a call waits, but it was not started yet",
        "recipe: a call waits, but the client is stopped, or was never started",
    ]


def test_process_that_was_forked_after_the_start_is_told(recipe, loop, caplog, monkeypatch):
    recipe.start()
    loop.warn_of_fork()
    assert not caplog.messages
    child = os.getpid() + 1
    monkeypatch.setattr("zkpy.recipes.shared.loop.os.getpid", lambda: child)
    with pytest.raises(ConnectionClosedError, match="forked"):
        loop.wait(bool, None)
    loop.warn_of_fork()
    loop.warn_of_fork()
    assert caplog.text.count("shows old data for ever") == 1
    loop.stop()
    assert not loop.is_left_behind()


def test_forked_process_starts_a_loop_without_waiting_for_its_parents_thread(
    recipe, loop, clock, monkeypatch
):
    recipe.start()
    del clock.blocked[loop._thread]
    loop._thread.is_alive, child = lambda: False, os.getpid() + 1
    monkeypatch.setattr("zkpy.recipes.shared.loop.os.getpid", lambda: child)
    recipe.start()
    assert recipe.steps == [0, 0]
