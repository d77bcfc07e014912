"""Signals, the gate and a program's callbacks, between threads and event loops."""

import asyncio
import contextlib
import os
import threading
import weakref
from functools import partial

import pytest
from kazoo.client import KazooClient

from tests.waiting import LIMIT_S, until
from zkpy.recipes.shared.aio import NOTHING, Signal, nothing, run, running_loop, start
from zkpy.recipes.shared.callbacks import Callbacks, awaited, scheduled, waits_for_caller
from zkpy.recipes.shared.gate import ThreadGate
from zkpy.recipes.shared.listeners import Listeners, tell
from zkpy.recipes.shared.loop import Loop
from zkpy.recipes.shared.running import LEAVE_S, patience
from zkpy.recipes.shared.wait import TRY_S, TimeUp, Wait


async def get_loop():
    return running_loop()


async def turns():
    """Let the other tasks do what they can."""
    for _ in range(10):
        await asyncio.sleep(0)


def in_loop(loop, call, *arguments):
    """Call a plain function in an event loop, which runs in another thread."""

    async def work():
        return call(*arguments)

    return asyncio.run_coroutine_threadsafe(work(), loop).result(LIMIT_S)


@pytest.fixture
def far_loop():
    """An event loop in another thread."""
    with contextlib.closing(asyncio.new_event_loop()) as loop:
        running = start(loop.run_forever)
        in_loop(loop, nothing)
        yield loop
        loop.call_soon_threadsafe(loop.stop)
        running.result(LIMIT_S)


# --- signals -----------------------------------------------------------------------------------


def test_signal_is_set_until_it_is_cleared():
    signal = Signal()
    signal.set()
    assert signal.is_set() and signal.wait(0)
    signal.clear()
    assert not signal.is_set() and not signal.wait(0) and not signal._sleepers


def test_signal_that_is_set_just_before_the_sleep_is_not_missed():
    def make_event():
        signal.set()
        event = threading.Event()
        event.wait = lambda timeout: pytest.fail("the thread sleeps")
        return event

    signal = Signal(make_event)
    assert signal.wait()


async def test_task_hears_a_signal_and_leaves_nothing_behind():
    signal, loop, errors = Signal(), running_loop(), []
    loop.set_exception_handler(lambda loop, context: errors.append(context))
    assert await run(signal.wait, 0) is False
    waiting = asyncio.create_task(run(signal.wait, 10 * LIMIT_S))
    await turns()
    assert not waiting.done()
    signal.set()
    signal.set()
    assert await waiting is True and await signal.wait_async()
    timers = [each for each in loop._scheduled if each.when() > loop.time() + LIMIT_S]
    assert all(each.cancelled() for each in timers) and not (signal._sleepers or errors)


def test_call_in_a_thread_does_not_keep_the_program_alive():
    assert start(lambda: threading.current_thread().daemon).result(LIMIT_S)


def test_cancelled_task_waits_less_for_the_end_of_its_block():
    kinds = (asyncio.CancelledError, ValueError, None)
    assert list(map(patience, kinds)) == [TRY_S, LEAVE_S, LEAVE_S]


async def test_task_gets_each_new_value_of_a_loop_until_its_stop():
    async def collect():
        async for each in loop.changes(lambda: value):
            seen.append(each)

    loop, value, seen = Loop(KazooClient(), "loop", nothing), NOTHING, []
    collecting = asyncio.create_task(collect())
    for each in (NOTHING, 1, 1, NOTHING, None):
        with loop.change():
            value = each
        await turns()
    loop.stop()
    await collecting
    assert seen == [1, None]


# --- the gate ----------------------------------------------------------------------------------


def test_thread_that_has_left_the_gate_does_not_own_it():
    gate = ThreadGate(reentrant=True)
    assert gate.enter() and gate.enter()
    gate.leave()
    assert gate.is_mine
    gate.leave()
    assert not gate.is_mine


async def queue_up(gate, count):
    tasks = [asyncio.create_task(run(gate.wait, Wait(KazooClient()))) for _ in range(count)]
    await turns()
    return tasks


async def test_newcomer_does_not_pass_a_waiter_that_has_not_woken_yet():
    gate = ThreadGate(reentrant=False)
    gate.enter()
    (waiter,) = await queue_up(gate, 1)
    gate.leave()
    assert not gate.enter()
    await turns()
    assert waiter.done()


async def test_waiter_that_gives_up_passes_its_turn_on():
    gate = ThreadGate(reentrant=False)
    gate.enter()
    first, second = await queue_up(gate, 2)
    first.cancel()
    gate.leave()
    await turns()
    assert first.cancelled() and second.done()


class Interrupted(Wait):
    """It has no timeout, but never blocks the test."""

    def until(self, condition, poll=None):
        raise TimeUp


@pytest.mark.parametrize("owner", ["ended", "elsewhere"])
async def test_event_loop_may_block_for_a_task_that_it_does_not_halt(owner, far_loop):
    async def stay():
        await run(gate.enter)
        await over.wait_async()

    gate, over = ThreadGate(reentrant=False), Signal()
    if owner == "ended":
        await asyncio.create_task(run(gate.enter))
    else:
        asyncio.run_coroutine_threadsafe(stay(), far_loop)
        until(lambda: gate.depth)
    with pytest.raises(TimeUp):
        gate.wait(Interrupted(KazooClient()))
    over.set()
    in_loop(far_loop, nothing)


# --- listeners ---------------------------------------------------------------------------------


def test_ctrl_c_in_a_listener_ends_only_the_main_thread(caplog):
    def interrupt(event):
        raise KeyboardInterrupt

    with pytest.raises(KeyboardInterrupt):
        tell(interrupt, 1, "it")
    assert start(partial(tell, interrupt, 1, "it")).exception(LIMIT_S) is None
    assert caplog.messages == ["a listener of it failed"]


def test_listeners_are_up_to_date_only_after_the_last_has_returned(caplog):
    listeners, heard = Listeners("it"), []
    listeners.add(lambda event: heard.append((event, listeners.up_to_date)))
    listeners.note([1, 2])
    listeners.tell()
    assert heard == [(1, False), (2, False)] and listeners.up_to_date


# --- callbacks ---------------------------------------------------------------------------------


def test_thread_gets_the_result_from_the_event_loop_of_the_hand_over(far_loop):
    callback = in_loop(far_loop, awaited, get_loop)
    assert callback() is far_loop
    assert not in_loop(far_loop, waits_for_caller, threading.current_thread())


async def test_callback_keeps_the_event_loop_of_the_hand_over_while_that_runs(far_loop):
    callbacks = Callbacks()
    callback = in_loop(far_loop, callbacks.awaited, get_loop)
    callbacks.start()
    assert await asyncio.to_thread(callback) is far_loop


async def test_forked_process_does_not_use_the_event_loop_of_its_parent(far_loop, monkeypatch):
    callbacks, child = Callbacks(), os.getpid() + 1
    callback = in_loop(far_loop, callbacks.awaited, get_loop)
    with monkeypatch.context() as patch:
        patch.setattr(os, "getpid", lambda: child)
        callbacks.start()
    assert await asyncio.to_thread(callback) is running_loop()


def test_callback_moves_to_the_next_start_when_its_event_loop_has_ended(far_loop):
    callbacks = Callbacks()
    callback = asyncio.run(run(callbacks.awaited, get_loop))
    assert not callbacks.can_run
    for call in (callbacks.start, callback):
        with pytest.raises(TypeError, match="needs an event loop"):
            call()
    in_loop(far_loop, callbacks.start)
    assert callbacks.can_run and callback() is far_loop


def test_callback_from_a_thread_gets_the_event_loop_of_the_start(far_loop):
    callbacks = Callbacks()
    plain = callbacks.awaited(running_loop)
    assert callbacks.can_run and plain() is None
    early = callbacks.awaited(get_loop)
    assert not callbacks.can_run
    in_loop(far_loop, callbacks.start)
    late = callbacks.awaited(get_loop)
    assert early() is late() is far_loop


def test_thread_does_not_wait_for_ever_for_an_event_loop_that_was_closed():
    with contextlib.closing(asyncio.new_event_loop()) as loop:
        callback = loop.run_until_complete(run(awaited, get_loop))
        called = start(callback)
        until(lambda: loop._ready)
    assert isinstance(called.exception(LIMIT_S), TypeError)


async def test_thread_in_a_callback_waits_only_for_code_that_the_callback_needs(far_loop):
    async def told():
        answers["its callback"] = await run(waits_for_caller, thread)
        entered.set()
        await over.wait()

    entered, over, answers = asyncio.Event(), asyncio.Event(), {}
    thread = threading.Thread(target=awaited(told), daemon=True)
    thread.start()
    await entered.wait()
    answers["its blocked loop"] = waits_for_caller(thread)
    answers["another task"] = await run(waits_for_caller, thread)
    answers["another loop"] = in_loop(far_loop, waits_for_caller, thread)
    over.set()
    await asyncio.to_thread(thread.join)
    answers["afterwards"] = start(partial(waits_for_caller, thread)).result(LIMIT_S)
    assert [name for name, waits in answers.items() if waits] == [
        "its callback",
        "its blocked loop",
    ]


def test_scheduled_callbacks_keep_their_order_in_each_event_loop(caplog):
    async def told(number):
        await (asyncio.sleep(0) if number else go.wait_async())
        heard.append(number)

    async def live():
        go.clear()
        for number in range(3):
            callbacks.start()
            callback(number)
            await turns()
        go.set()
        await turns()

    callbacks, heard, go = Callbacks(), [], Signal()
    callback = callbacks.scheduled(told)
    for _ in range(2):
        asyncio.run(live())
    assert heard == [0, 1, 2] * 2 and not caplog.messages


def test_callback_that_is_just_being_collected_does_not_count():
    callbacks, answers = Callbacks(), []
    weakref.finalize(callbacks.awaited(get_loop), lambda: answers.append(callbacks.can_run))
    assert answers == [True]


def test_plain_function_is_called_at_once_and_needs_no_event_loop():
    heard = []
    scheduled(heard.append)(1)
    assert heard == [1]


@pytest.mark.parametrize("wrap", [awaited, scheduled])
def test_wrapped_callback_is_its_function_and_is_not_wrapped_again(wrap):
    callback = wrap(nothing)
    assert callback == nothing and callback == wrap(nothing) and callback != wrap(print)
    assert wrap(callback) is callback
