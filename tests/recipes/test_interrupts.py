"""An exception from a signal handler at each place of a call, in turn.

Python runs a handler when a function begins and when a function in C returns.  A profile function
is called at the same places, and its exception takes the same way."""

import gc
import logging
import sys
import threading
import time

import pytest

from tests.recipes.faults import until
from zkpy.recipes.counter import Counter
from zkpy.recipes.election import Election, LeaderWatch
from zkpy.recipes.locks import Lock, Semaphore
from zkpy.recipes.shared.aio import nothing
from zkpy.recipes.shared.hooks import Bell
from zkpy.recipes.shared.interrupts import Latch
from zkpy.recipes.shared.session import Session
from zkpy.testing.proxy import LIMIT_S

# Python itself drops an exception that comes inside a finalizer.
pytestmark = pytest.mark.filterwarnings("ignore::pytest.PytestUnraisableExceptionWarning")


class TimeLimit(BaseException):
    pass


def interruptions(call):
    """Interrupt `call` again and again, each time at a new place, and yield that place's name."""
    seen, hit = set(), []

    def interrupt(frame, event, argument):
        # An exception inside `logging` can leave its lock held, which blocks all later tests.
        if frame.f_back.f_code.co_filename == logging.__file__:
            return
        place = id(frame.f_code), frame.f_lasti, id(frame.f_back.f_code), frame.f_back.f_lasti
        if event in ("call", "c_return") and place not in seen:
            seen.add(place)
            hit.append(frame.f_code.co_qualname)
            raise TimeLimit

    while True:
        gc.disable()
        try:
            sys.setprofile(interrupt)
            call()
        except TimeLimit:
            assert hit
        finally:
            sys.setprofile(None)
            gc.enable()
        if not hit:
            assert len(seen) > 10
            return
        yield hit.pop()


@pytest.mark.parametrize("kind", [Lock, pytest.param(Semaphore, marks=pytest.mark.sweep)])
def test_lock_is_free_again_unless_its_release_has_not_begun(kind, client, root):
    def use():
        with lock:
            assert lock.held

    lock = Lock(client, root) if kind is Lock else Semaphore(client, root, leases=1)
    use()
    still_held = []
    for place in interruptions(use):
        if lock.held:
            still_held.append(place)
            lock.release()
        assert lock.acquire(timeout=LIMIT_S), place
        lock.release()
        assert not Session.of(client)._listeners, place
    assert still_held == ["BaseLock.__exit__", "BaseLock._release"]


def test_candidate_does_not_stay_the_leader(client, root):
    election, rival = Election(client, root), Lock(client, root)
    for place in interruptions(lambda: election.run(nothing)):
        assert rival.acquire(timeout=LIMIT_S), place
        rival.release()


def test_counter_lets_the_next_caller_in(client, root, monkeypatch):
    dropped = set()
    monkeypatch.setattr("sys.unraisablehook", lambda error: dropped.add(error.exc_type))
    counter = Counter(client, root)
    counter.add(1)
    for place in interruptions(lambda: counter.add(1)):
        assert counter.add(1, timeout=LIMIT_S) == counter.value(), place
    assert dropped <= {TimeLimit}, "a finalizer has left the gate a second time"


def test_thread_of_a_recipe_still_counts_as_running(client, root):
    with LeaderWatch(client, root) as watch:
        until(lambda: watch.certain)
        for place in interruptions(lambda: watch.certain):
            assert watch.certain, place


def test_recipe_with_a_thread_can_stop_and_start_again(client, root):
    watch = LeaderWatch(client, root)
    for _ in interruptions(watch.close):
        watch.close()
        watch.start()
        until(lambda: watch.certain)
    assert not watch.certain


@pytest.mark.parametrize("restarts", [False, True])
def test_own_call_does_not_block_kazoos_threads(restarts, client):
    def ask():
        client.exists_async("/").rawlink(nothing)
        answered.rawlink(nothing)

    Session.of(client)
    if restarts:
        client.restart()
    answered = client.exists_async("/")
    answered.get()
    for place in interruptions(ask):
        assert client.ensure_path_async("/").get(timeout=LIMIT_S), place


def test_time_limit_in_the_bell_reaches_the_program(client, monkeypatch):
    def interrupt(bell, byte):
        monkeypatch.undo()
        raise TimeoutError("the job took too long")

    until(lambda: Session.of(client).confirms)
    monkeypatch.setattr(Bell, "send", interrupt)
    with pytest.raises(TimeoutError, match="the job"):
        client.exists_async("/")


def test_bell_whose_byte_was_not_sent_rings_again():
    class Interrupted:
        setblocking = nothing

        def send(self, byte):
            raise TimeLimit

    bell = Bell(Interrupted())
    for _ in range(2):
        with pytest.raises(TimeLimit):
            bell.send(b"\0")


def test_latch_waits_until_it_is_set_or_the_time_is_up():
    latch, began = Latch(), time.monotonic()
    assert not latch.wait(-1) and not latch.wait(0.05)
    assert time.monotonic() - began > 0.02
    for timeout in (None, LIMIT_S):
        latch = Latch()
        threading.Timer(0.01, latch.set).start()
        assert latch.wait(timeout)
