"""`Loop`: the thread of a recipe that watches znodes, and reads them again after each change.

`step` is called at the start, after each reconnect, and when a watch, a timer or a caller wakes the
loop; never unless the session is confirmed. A watch only says that something may have changed, so
many watches between two steps make one step, and a step reads everything that it needs.

All of this runs in one thread, which is not one of kazoo's: a step may wait for answers, and
the program's callbacks may block, or use the client.  Each `start` makes a new thread, so a loop
may be made before a fork, and may start again after a stop.
"""

import contextlib
import logging
import math
import os
import threading
import time
from collections.abc import AsyncIterator, Callable, Iterator
from functools import partial
from typing import Final, TypeVar

from kazoo.client import KazooClient
from kazoo.exceptions import CancelledError, ConnectionClosedError, NotReadOnlyCallError

from zkpy.recipes.shared.aio import NOTHING, Signal, in_task, nothing, run
from zkpy.recipes.shared.callbacks import POLL_S, Callbacks, waits_for_caller
from zkpy.recipes.shared.hooks import FORKED, halt_if_forked, is_forked, is_patched
from zkpy.recipes.shared.listeners import CALLBACK_ERRORS
from zkpy.recipes.shared.session import Session, State
from zkpy.recipes.shared.wait import (
    CLOSED,
    UNKNOWN_OUTCOME,
    TimeUp,
    Wait,
    is_closed,
    refuse_forked,
)

log = logging.getLogger(__name__)
T = TypeVar("T")

RETRY_S: Final = 1.0
"""The pause after a step that failed with an error that a new connection does not cure."""
END_S: Final = 5.0
"""How long a start waits for the thread of the start before."""

Step = Callable[[Wait], float | None]
"""Returns the longest time until the next call, in seconds; None if there is no limit."""


def refuse_unpatched(client: KazooClient) -> None:
    """Raise RuntimeError if the client runs in greenlets, which a real thread cannot wake."""
    is_green = client.handler.name in ("sequential_gevent_handler", "sequential_eventlet_handler")
    if is_green and not is_patched():
        raise RuntimeError("with gevent or eventlet, this recipe needs their monkey-patching")


class Loop:
    """Runs `step` in its own thread, from each `start` to the next `stop`."""

    def __init__(
        self,
        client: KazooClient,
        name: str,
        step: Step,
        broken: Callable[[], object] = nothing,
        *,
        begin: Callable[[], object] = nothing,
        offline: Callable[[], float | None] = nothing,
    ) -> None:
        """`broken` is called in the loop's thread after the connection was lost, and after a
        restart.  Each `start` that is not refused calls `begin`, while there is no thread.
        `offline` takes the place of `step` while the session is not confirmed."""
        self.client, self.session, self.name = client, Session.of(client), name
        self.callbacks = Callbacks()
        """Wraps the program's callbacks, so that they use the event loop of each start."""
        self.breaks = 0
        """How often a connection broke or the loop restarted.  Data that was read before a break
        may be outdated."""
        self.needs_sync = True
        """Whether this client has no last zxid: at the start, and after the end of a session.  A
        member that lags behind may then show it an older state than it has seen."""
        self._step, self._broken, self._begin = step, broken, begin
        self._offline = offline
        self._event = Signal()
        self._mutex = threading.RLock()
        self._readers: dict[Wait, None] = {}
        """The calls of `wait` in progress."""
        self._stopped, self._ended = Signal(), Signal()
        """The present run's.  A call that began in one run keeps them, and so ends with it."""
        self._wait: Wait | None = None
        self._process: int | None = None
        """The process of the last start."""
        self._rests = False
        self._told_breaks = 0
        self.failure: BaseException | None = None
        """The error of the last background step, unless a lost connection caused it."""
        self._problem = ""
        """Why a call may wait for ever, as last logged."""
        self._thread: threading.Thread | None = None

    def start(self) -> None:
        """Start a thread.  Raises RuntimeError if the loop runs already, and ConnectionClosedError
        if this process was forked after the client was started."""
        refuse_forked(self.client)
        refuse_unpatched(self.client)
        if self.is_left_behind():
            self._stopped.set()
        if self.stopping:
            self._await_end(END_S)
        with self._mutex:
            if self._process is not None and not self.stopping:
                raise RuntimeError(f"{self.name} runs already: stop it first")
            if self.is_running:
                raise RuntimeError(f"{self.name} cannot start again before its callback returns")
            if self.stopping:
                self._stopped, self._ended, self._thread = Signal(), Signal(), None
                self.breaks += self._process is not None
                self.needs_sync, self.failure = True, None
            self._process = os.getpid()
            run_once = partial(self._run, self._stopped, self._ended)
        try:
            self.callbacks.start()
            self._begin()
            self.session.add_listener(self._on_session)
            self._thread = threading.Thread(target=run_once, name=self.name, daemon=True)
            self._thread.start()
        except BaseException:
            self._thread = None  # It may never begin, so no call can wait for its end.
            self.stop()
            raise

    def stop(self, timeout: float | None = None) -> bool:
        """End the thread, and wait for its end for at most `timeout` seconds.

        True if it has ended.  Called by the thread itself, or by code for which the thread waits,
        this returns True at once: the thread ends after the present step."""
        self._stopped.set()
        if is_forked(self.client):
            # The parent's thread may have held any lock at the fork.
            return True
        self.callbacks.stop()
        self.session.remove_listener(self._on_session)
        self.interrupt()
        self._notify()
        return self._await_end(timeout)

    def _await_end(self, timeout: float | None) -> bool:
        thread, ended = self._thread, self._ended
        if thread is None or self._process != os.getpid():
            return True
        deadline = time.monotonic() + (math.inf if timeout is None else timeout)
        while not waits_for_caller(thread):
            left = deadline - time.monotonic()
            if ended.wait(max(0, min(left, POLL_S))):
                if not in_task():
                    thread.join()
                break
            if left <= 0:
                return False
        return True

    # --- calls that wait for news -----------------------------------------------------------

    @contextlib.contextmanager
    def change(self) -> Iterator[None]:
        """A block, for one thread at a time, after which all calls of `wait` look again."""
        with self._mutex:
            yield
        for reader in list(self._readers):
            reader.wake()

    def _notify(self) -> None:
        with self.change():
            return

    def wait(self, holds: Callable[[], object], timeout: float | None) -> None:
        """Wait until `holds()` is true.  Raises TimeUp, CancelledError once the loop is stopped,
        and ConnectionClosedError in a process that was forked after the start.

        With a timeout of 0, this waits only for the steps that are due."""
        stopped = self._stopped

        def found() -> bool:
            # Read first: a step that ends after `holds` was called may have made it true.
            is_due = wait.is_try and self._is_due()
            with self._mutex:
                if holds():
                    return True
                if stopped.is_set():
                    raise CancelledError
                self._check_life()
            if not is_due:
                wait.expect_watch()
            return False

        with Wait(self.client, timeout) as wait:
            self._readers[wait] = None
            try:
                wait.until(found, POLL_S if wait.is_try else None)
            except TimeUp:
                link = "" if self.client.connected else ", and there is no connection"
                message = f"{self.name}: not within {timeout} s{link}"
                raise TimeUp(message) from self.failure
            finally:
                del self._readers[wait]

    def _is_due(self) -> bool:
        """Whether a step is under way or follows, without any change by another client."""
        thread = self._thread
        is_behind = self.is_woken or not self._rests or not self.session.confirms
        return is_behind and self.is_running and not (thread and waits_for_caller(thread))

    async def changes(self, read: Callable[[], T]) -> AsyncIterator[T]:
        """Yield `read()` whenever it differs from the last value, and is not NOTHING, until the
        loop is stopped.  A slow task misses the values in between."""
        shown = latest = NOTHING
        has_stopped = self._stopped.is_set

        def differs() -> bool:
            nonlocal latest
            latest = read()
            return latest is not NOTHING and latest != shown

        while not has_stopped():
            await run(self.wait, lambda: has_stopped() or differs(), None)
            if not has_stopped():
                shown = latest
                yield shown

    def _check_life(self) -> None:
        """Log why a call may wait for ever.  It is no error: another thread may start the loop, or
        the client."""
        problem = ""
        if self._process is None:
            problem = "it was not started yet"
        elif self.is_left_behind():
            raise ConnectionClosedError(FORKED)
        elif is_closed(self.client):
            problem = CLOSED
        if problem != self._problem:
            self._problem = problem
            if problem:
                log.warning("%s: a call waits, but %s", self.name, problem)

    def is_left_behind(self) -> bool:
        """Whether this is a process that was forked after the start, without the thread."""
        return self._process not in (None, os.getpid()) and not self.stopping

    def warn_of_fork(self) -> None:
        """Log once that this process will never see a change.  Call it when a program reads."""
        if self._problem != FORKED and self.is_left_behind():
            self._problem = FORKED
            log.warning("%s shows old data for ever: %s", self.name, FORKED)

    @property
    def stopping(self) -> bool:
        """Whether `stop` was called since the last start."""
        return self._stopped.is_set()

    @property
    def is_running(self) -> bool:
        # Not `Thread.is_alive`: see `is_forked`.
        has_begun = self._thread is not None and self._process == os.getpid()
        return has_begun and not self._ended.is_set()

    @property
    def follows(self) -> bool:
        """Whether a change on the server causes a step: not unless the session is confirmed, nor
        after `stop`, nor in a process that was forked after the start."""
        return self.session.confirms and not self.stopping and self.is_running

    # --- the thread ---------------------------------------------------------------------------

    def wake(self, *ignored: object) -> None:
        """Ask for another step.  As a watch, kazoo keeps it only once, however often it is set."""
        self._event.set()

    def interrupt(self) -> None:
        """Like `wake`, but the present step ends at its next wait, as after a lost answer."""
        wait = self._wait
        if wait is not None:
            wait.cancel()
        self._event.set()

    @property
    def is_woken(self) -> bool:
        """Whether another step follows the present one at once."""
        return self._event.is_set()

    def settle(self, seconds: float) -> None:
        """At the start of a step: wait for further changes, which then need no step of their
        own."""
        self._stopped.wait(seconds)
        self._event.clear()
        if self.stopping or self.breaks != self._told_breaks:
            # Only the next turn ends the thread, or tells of the break.
            self._event.set()

    def _on_session(self, state: State) -> None:
        if state is not State.CONFIRMED:
            self.breaks += 1
        if state is State.ENDED:
            self.needs_sync = True
        self._event.set()

    def _run(self, stopped: Signal, ended: Signal) -> None:
        self._event.clear()  # the first turn sees all that has happened since the start
        try:
            # With gevent, this code also goes on in a forked process.
            while not stopped.is_set() and not is_forked(self.client):
                pause = self._turn()
                self._rests = True
                self._event.wait(pause)
                self._rests = False
                # The next turn sees any change from here on, or the change wakes us from its wait.
                self._event.clear()
        finally:
            ended.set()
        halt_if_forked(self.client)

    def _turn(self) -> float | None:
        try:
            breaks = self.breaks
            if breaks != self._told_breaks:
                self._told_breaks = breaks
                self._broken()
                self._notify()
            if self.session.confirms:
                return self._call_step()
            # The trust may run out and return before the listeners are told of either.
            return POLL_S if self.session.state is State.CONFIRMED else self._offline()
        except (CancelledError, ConnectionClosedError):
            return None
        except (*UNKNOWN_OUTCOME, NotReadOnlyCallError) as why:
            log.debug("retrying after %r", why)
            return 0
        except CALLBACK_ERRORS as why:
            if self.stopping:
                return None
            if repr(why) != repr(self.failure):
                log.exception("%s failed: retrying every %s s", self.name, RETRY_S)
            self.failure = why
            return RETRY_S

    def _call_step(self) -> float | None:
        with Wait(self.client) as wait:
            self._wait = wait
            if self.stopping:
                return None
            pause = self._step(wait)
        self.failure = None
        return pause

    def sync(self, wait: Wait, path: str, along: Callable[[], object] = nothing) -> None:
        """Sync if this client needs it.  A step calls this before it reads.  The reads of `along`
        share the round trip, and are left out with the sync."""
        if self.needs_sync:
            # Cleared before the request: a session that ends meanwhile needs another sync.
            self.needs_sync = False
            try:
                wait.after_sync(path, along)
            except BaseException:
                self.needs_sync = True
                raise
