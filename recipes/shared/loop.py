"""`Loop`: the thread of a recipe that watches znodes, and reads them again after each change.

`step` is called at the start, after each reconnect, and when a watch, a timer or a caller wakes the
loop; never without a connection. A watch only says that something may have changed, so many
watches between two steps make one step, and a step reads everything that it needs.

All of this runs in one thread, which is not one of kazoo's: a step may wait for answers, and
the program's callbacks may block, or use the client.
"""

import contextlib
import logging
import threading
from collections.abc import Callable, Iterator
from typing import Final

from kazoo.client import KazooClient
from kazoo.exceptions import CancelledError, ConnectionClosedError
from kazoo.protocol.states import KazooState

from zkpy.recipes.shared.aio import nothing
from zkpy.recipes.shared.listeners import CALLBACK_ERRORS
from zkpy.recipes.shared.wait import (
    CLOSED,
    FORKED,
    UNKNOWN_OUTCOME,
    TimeUp,
    Wait,
    is_closed,
    refuse_forked,
)

log = logging.getLogger(__name__)

RETRY_S: Final = 1.0
"""The pause after a step that failed with an error that a new connection does not cure."""

Step = Callable[[Wait], float | None]
"""Returns the longest time until the next call, in seconds; None if there is no limit."""


class Loop:
    """Runs `step` in its own thread, from `start` to `stop`."""

    def __init__(
        self, client: KazooClient, name: str, step: Step, broken: Callable[[], object] = nothing
    ) -> None:
        """`broken` is called in the loop's thread after the connection was lost."""
        self.client = client
        self.breaks = 0
        """How often a connection broke.  Data that was read before a break may be outdated."""
        self.needs_sync = True
        """Whether this client has no last zxid: at the start, and after the end of a session.  A
        member that lags behind may then show it an older state than it has seen."""
        self._step, self._broken = step, broken
        self._event = threading.Event()
        self._news = threading.Condition()
        self._wait: Wait | None = None
        self._stopping = self._started = False
        self._told_breaks = 0
        self.failure: BaseException | None = None
        """The error of the last background step, unless a lost connection caused it."""
        self._problem = ""
        """Why a call may wait for ever, as last logged."""
        self._thread = threading.Thread(target=self._run, name=name, daemon=True)

    def start(self) -> None:
        """Start the thread.  Raises RuntimeError after an earlier start or stop, and
        ConnectionClosedError if this process was forked after the client was started."""
        if self._stopping or self._started:
            raise RuntimeError(f"{self._thread.name} can be started only once: make another")
        refuse_forked(self.client)
        self.client.add_listener(self._on_connection)
        self._thread.start()
        self._started = True  # before, the thread may not count as alive

    def stop(self, timeout: float | None = None) -> bool:
        """End the thread, and wait for its end for at most `timeout` seconds.

        True if it has ended.  Called by the thread itself, this returns True at once: the thread
        ends after the present step."""
        self._stopping = True
        self.client.remove_listener(self._on_connection)
        wait = self._wait
        if wait is not None:
            wait.cancel()
        self._event.set()
        self._notify()
        if self._thread is threading.current_thread() or not self._thread.is_alive():
            return True
        self._thread.join(timeout)
        return not self._thread.is_alive()

    # --- calls that wait for news -----------------------------------------------------------

    @contextlib.contextmanager
    def change(self) -> Iterator[None]:
        """A block, for one thread at a time, after which all calls of `wait` look again."""
        with self._news:
            yield
            self._news.notify_all()

    def _notify(self) -> None:
        with self.change():
            return

    def wait(self, holds: Callable[[], object], timeout: float | None) -> None:
        """Wait until `holds()` is true.  Raises TimeUp, CancelledError once the loop is stopped,
        and ConnectionClosedError in a process that was forked after the start."""

        def found() -> str:
            # `holds` is called once a turn: a second call might give another answer.
            if holds():
                return "held"
            if self._stopping:
                return "stopped"
            self._check_life()
            return ""

        with self._news:
            ending = self._news.wait_for(found, timeout)
        if not ending:
            link = "" if self.client.connected else ", and there is no connection"
            raise TimeUp(f"{self._thread.name}: not within {timeout} s{link}") from self.failure
        if ending == "stopped":
            raise CancelledError

    def _check_life(self) -> None:
        """Log why a call may wait for ever.  It is no error: another thread may start the loop, or
        the client."""
        problem = ""
        if not self._started:
            problem = "it was not started yet"
        elif self._is_left_behind():
            raise ConnectionClosedError(FORKED)
        elif is_closed(self.client):
            problem = CLOSED
        if problem != self._problem:
            self._problem = problem
            if problem:
                log.warning("%s: a call waits, but %s", self._thread.name, problem)

    def _is_left_behind(self) -> bool:
        """Whether this is a process that was forked after the start, without the thread."""
        return self._started and not self._thread.is_alive() and not self._stopping

    def warn_of_fork(self) -> None:
        """Log once that this process will never see a change.  Call it when a program reads."""
        if self._problem != FORKED and self._is_left_behind():
            self._problem = FORKED
            log.warning("%s shows old data for ever: %s", self._thread.name, FORKED)

    @property
    def stopping(self) -> bool:
        """Whether `stop` was called."""
        return self._stopping

    @property
    def is_running(self) -> bool:
        return self._thread.is_alive()

    @property
    def follows(self) -> bool:
        """Whether a change on the server causes a step: not without a connection, after `stop`, or
        in a process that was forked after the start."""
        return bool(self.client.connected) and not self._stopping and self.is_running

    # --- the thread ---------------------------------------------------------------------------

    def wake(self, *ignored: object) -> None:
        """Ask for another step.  As a watch, kazoo keeps it only once, however often it is set."""
        self._event.set()

    @property
    def is_woken(self) -> bool:
        """Whether another step follows the present one at once."""
        return self._event.is_set()

    def settle(self, seconds: float) -> None:
        """At the start of a step: wait for further changes, which then need no step of their
        own."""
        with self._news:
            self._news.wait_for(lambda: self._stopping, seconds)
        self._event.clear()

    def _on_connection(self, state: str) -> None:
        if state != KazooState.CONNECTED:
            self.breaks += 1
        if state == KazooState.LOST:
            self.needs_sync = True
        self._event.set()

    def _run(self) -> None:
        while not self._stopping:
            pause = self._turn()
            self._event.wait(pause)
            # The next turn sees any change from here on, or the change wakes us from its wait.
            self._event.clear()

    def _turn(self) -> float | None:
        try:
            breaks = self.breaks
            if breaks != self._told_breaks:
                self._told_breaks = breaks
                self._broken()
                self._notify()
            return self._call_step() if self.client.connected else None
        except (CancelledError, ConnectionClosedError):
            return None
        except UNKNOWN_OUTCOME as why:
            log.debug("retrying after %r", why)
            return 0 if self.client.connected else None
        except CALLBACK_ERRORS as why:
            if self._stopping:
                return None
            if repr(why) != repr(self.failure):
                log.exception("%s failed: retrying every %s s", self._thread.name, RETRY_S)
            self.failure = why
            return RETRY_S

    def _call_step(self) -> float | None:
        with Wait(self.client) as wait:
            self._wait = wait
            if self._stopping:
                return None
            pause = self._step(wait)
        self.failure = None
        return pause

    def sync(self, wait: Wait, path: str) -> None:
        """Sync if this client needs it.  A step calls this before it reads."""
        if self.needs_sync:
            # Cleared before the request: a session that ends meanwhile needs another sync.
            self.needs_sync = False
            try:
                wait.sync(path)
            except BaseException:
                self.needs_sync = True
                raise
