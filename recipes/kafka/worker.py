"""`Worker`: a thread that runs one `step` each time that it is woken, most often by a watch.

A step reads the present state, whatever woke it, so an unnecessary step does no harm.  When the
worker stops, it deletes its own ephemeral znodes: the session may outlive it.
"""

import asyncio
import logging
import threading
import weakref
from abc import abstractmethod
from collections.abc import Callable
from concurrent.futures import Future
from concurrent.futures import wait as wait_for_futures
from contextlib import suppress
from typing import Final, Self, TypeVar

from kazoo.client import KazooClient
from kazoo.exceptions import CancelledError, ConnectionClosedError, NoAuthError, ZookeeperError

from zkpy.recipes.kafka.znodes import Znodes
from zkpy.recipes.shared.aio import awaitable, start
from zkpy.recipes.shared.callbacks import POLL_S, waits_for_caller
from zkpy.recipes.shared.hooks import is_closed, is_forked
from zkpy.recipes.shared.listeners import tell
from zkpy.recipes.shared.loop import END_S, RETRY_S, Loop
from zkpy.recipes.shared.running import LEAVE_S, Running, patience
from zkpy.recipes.shared.session import State
from zkpy.recipes.shared.wait import TimeUp, Wait, no_try, refuse_forked

log = logging.getLogger(__name__)
T = TypeVar("T")

LOSSES: Final = (State.TIMED_OUT, State.ENDED)
"""The states in which a worker owns nothing.  A session that has timed out may yet be alive."""

_SWEEPS: Final = weakref.WeakKeyDictionary[KazooClient, dict[str, Future[None]]]()
"""By a worker's name, the removal of the znodes that a `stop` could not delete in time.  The next
worker of that name waits for it, since its znodes have the same paths and the same session."""


class Worker(Running):
    """Runs `step` from `start` to `stop`, or in a `with` block; it may be started again.

    A program that does not want a thread may call `step` itself, one call at a time."""

    PAUSE_S: Final = RETRY_S
    """The pause after a step that failed."""
    calm_s: float = 0.0
    """The seconds for which this object waits after a change, to handle further changes with it."""

    def __init__(self, client: KazooClient, name: str) -> None:
        self.client, self.name = client, name
        self.losses = 0
        """How often a session has ended or timed out since the start."""
        self._leaving: Future[None] | None = None
        """The removal of the worker's own znodes, after the end of its thread."""
        self._leaver: threading.Thread | None = None
        self._hurried = threading.local()
        """Its `depth` counts the callbacks in progress in this thread that must not block."""
        self._stepping = threading.Lock()
        """Held during each step of the present run."""
        self._loop = Loop(client, name, self._step, self._forget, begin=self._begin)
        self.zk = Znodes(client, self.is_stopping)

    def _begin(self) -> None:
        """Prepare a run.  Each `start` calls this before the thread exists."""
        self._stepping = threading.Lock()
        self.zk = Znodes(self.client, self.is_stopping)
        self._loop.session.add_listener(self._listen)

    # --- for subclasses -----------------------------------------------------------------------

    @abstractmethod
    def step(self) -> float | None:
        """Returns the longest time until the next step, in seconds; None if there is no limit."""

    def own(self) -> dict[str, bytes]:
        """The worker's ephemeral znodes, with their data."""
        return {}

    def _disown(self) -> None:
        """Stop telling the program that the worker owns anything: its znodes may go now."""

    def _sweep(self, zk: Znodes) -> None:
        """Delete the worker's znodes, without a call of the program's callbacks."""
        for path, data in self.own().items():
            zk.remove_own(path, data)

    def _forget(self) -> None:
        """Forget the znodes that were read, with their watches.  Called between two steps after a
        lost connection, and after the last step."""

    def on_state(self, state: State) -> None:
        """Called with each new state of the session: it must not block."""

    def on_stop(self) -> None:
        """Called when the worker is stopped, in the thread that stops it."""

    def _tell_at_once(self, told: Callable[[T], object], news: T) -> None:
        """Call a callback that must not block, since other threads of the worker may wait for it.
        Its errors are logged."""
        depth = getattr(self._hurried, "depth", 0)
        self._hurried.depth = depth + 1
        try:
            tell(told, news, self.name)
        finally:
            self._hurried.depth = depth

    def wait_until(self, holds: Callable[[], object], timeout_s: float | None = None) -> bool:
        """Wait until `holds()` is true.  Returns False after the timeout or a stop."""
        try:
            self._loop.wait(holds, timeout_s)
        except (TimeUp, CancelledError):
            return False
        return True

    # --- for programs -------------------------------------------------------------------------

    @property
    def failure(self) -> BaseException | None:
        """The error of the last background step, unless a lost connection caused it."""
        return self._loop.failure

    def start(self) -> None:
        """Start the background thread.  You may start it again after a stop.  Raises RuntimeError
        if it is running."""
        refuse_forked(self.client)
        with suppress(TimeUp), Wait(self.client, END_S) as wait:
            self._await_leaver(wait)
        if self._leaving and not self._leaving.done():
            raise RuntimeError(f"{self.name} cannot start again before its callback returns")
        self._loop.start()

    def stop(self, timeout_s: float | None = LEAVE_S) -> None:
        """Stop, and wait for the thread's end for at most `timeout_s` seconds."""
        if is_forked(self.client):
            self._loop.stop()
            return
        self._loop.session.remove_listener(self._listen)
        self._end(timeout_s)

    start_async = awaitable(start)
    stop_async = awaitable(stop)

    def __enter__(self) -> Self:
        self.start()
        return self

    def __exit__(self, kind: type[BaseException] | None, *failure: object) -> None:
        self.stop(patience(kind))

    def _end(self, timeout_s: float | None) -> bool:
        """Stop the thread.  False if it has not ended in time."""
        self.on_stop()
        has_ended = self._loop.stop(timeout_s)
        if not self._loop.is_running:
            self._forget()
        return has_ended

    def leave(self, give_back: Callable[[Znodes], None], timeout_s: float | None) -> None:
        """Stop, and call `give_back` to delete the worker's own znodes: the session may outlive the
        worker, and its ephemeral znodes with it.

        This takes at most `timeout_s` seconds, whatever the connection does.  Znodes that remain
        after that, a refusal or a cancellation are deleted in the background.

        `give_back` runs in its own thread, since it may call a callback that blocks.  It sends no
        request after the timeout."""
        if is_forked(self.client):
            self._loop.stop()
            return  # The znodes belong to the parent process.
        if self._leaver_waits_for_caller():
            return  # A callback of an earlier stop calls this, and that stop does all the work.
        is_hurried = getattr(self._hurried, "depth", 0)
        zk, its_wait = Znodes(self.client), Wait(self.client)

        def run() -> None:
            self._leaver = threading.current_thread()
            with its_wait:
                its_wait.persist(lambda: give_back(zk))

        try:
            with Wait(self.client, no_try(timeout_s)) as wait:
                if not self._end(0 if is_hurried else timeout_s) or is_hurried:
                    raise TimeUp
                self._await_leaver(wait)
                if (sweep := self._find_sweep()) is not None:
                    if self._loop.is_running:
                        return  # The sweep waits for this callback, and then deletes the znodes.
                    wait.until(sweep.done, POLL_S)
                self._leaving = given = start(run)
                self._await_leaver(wait)
                if given.done():
                    given.result()
        except ConnectionClosedError as why:
            log.info("%s: its znodes end with its session: %r", self.name, why)
        except NoAuthError:
            raise
        except (TimeUp, ZookeeperError, asyncio.CancelledError) as why:
            log.info("%s: its znodes are deleted in the background: %r", self.name, why)
            zk.close()
            its_wait.cancel()
            self._disown()
            self._start_sweep()
            if isinstance(why, asyncio.CancelledError):
                raise
        finally:
            self._disown()
            self._loop.session.remove_listener(self._listen)

    def _start_sweep(self) -> None:
        """Delete the znodes as soon as possible.  The sweep first waits for all other threads
        that write them: the later of two deletes could hit a znode of the next owner."""
        sweeps, stepping = _SWEEPS.setdefault(self.client, {}), self._stepping
        earlier = [each for each in (self._leaving, sweeps.get(self.name)) if each is not None]

        def run() -> None:
            wait_for_futures(earlier)
            with stepping, Wait(self.client) as wait:
                while not self._try_sweep(wait):
                    wait.pause()

        sweeps[self.name] = start(run)

    def _try_sweep(self, wait: Wait) -> bool:
        """False if the sweep has to be repeated."""
        try:
            wait.connection()
            self._sweep(Znodes(self.client))
        except NoAuthError as why:
            log.warning("%s: cannot delete its znodes: %r", self.name, why)
        except ZookeeperError as why:
            log.debug("%s: cannot delete its znodes now: %r", self.name, why)
            return is_closed(self.client)
        return True

    def _find_sweep(self) -> Future[None] | None:
        """The sweep of this worker's znodes that has not ended yet, if any."""
        sweep = _SWEEPS.get(self.client, {}).get(self.name)
        return None if sweep is None or sweep.done() else sweep

    def _leaver_waits_for_caller(self) -> bool:
        return self._leaver is not None and waits_for_caller(self._leaver)

    def _await_leaver(self, wait: Wait) -> None:
        """Wait until the znodes are removed, unless that thread waits for the caller."""
        if (given := self._leaving) is not None:
            given.add_done_callback(wait.wake)
            wait.until(lambda: given.done() or self._leaver_waits_for_caller(), POLL_S)

    def wake(self, *_: object) -> None:
        """Ask for a step.  Also serves as a watch, so kazoo's thread may call it."""
        self._loop.wake()

    def is_stopping(self) -> bool:
        return self._loop.stopping

    def _listen(self, state: State) -> None:
        self.losses += state in LOSSES
        self.on_state(state)

    # --- the thread ---------------------------------------------------------------------------

    def _step(self, wait: Wait) -> float | None:
        if self.calm_s:
            self._loop.settle(self.calm_s)
        if (sweep := self._find_sweep()) is not None:
            wait.until(sweep.done, POLL_S)
        with self._stepping:
            return None if self.is_stopping() else self.step()
