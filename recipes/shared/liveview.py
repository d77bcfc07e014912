"""`LiveView`: an up-to-date view of the znodes under a path, for programs that read and listen.

A `Model`, which is pure, turns the znodes into a view and events; the events go to listeners.  A
view outlives its connection: the last state remains readable, marked as stale.
"""

import threading
import time
from abc import abstractmethod
from collections.abc import AsyncIterator, Callable
from typing import Any, Generic, Protocol, Self, TypeVar

from kazoo.client import KazooClient
from kazoo.exceptions import NoAuthError

from zkpy.recipes.shared.aio import NOTHING, awaitable
from zkpy.recipes.shared.callbacks import refuse_async
from zkpy.recipes.shared.children import Children
from zkpy.recipes.shared.listeners import Listeners
from zkpy.recipes.shared.loop import RETRY_S, Loop
from zkpy.recipes.shared.running import Running
from zkpy.recipes.shared.wait import Wait

E = TypeVar("E")
T = TypeVar("T")
V = TypeVar("V")


class Model(Protocol[E]):
    """Interprets the znodes that were read; each step returns its events."""

    @property
    def is_stale(self) -> bool: ...

    def disconnect(self) -> list[E]: ...

    def accept(self) -> list[E]: ...

    def deadline(self) -> int | None:
        """The latest time of the next step, in ms of `now_ms`."""


class LiveView(Running, Generic[E, T, V]):
    """A view of znodes, which are decoded as T and shown as V, with events E.

    Listeners run in the view's own thread, and may block."""

    def __init__(
        self,
        client: KazooClient,
        path: str,
        model: Model[E],
        *,
        name: str,
        nodes: str,
        read: Callable[[str, bytes, Any], T],
    ) -> None:
        """`name` is the thread's name, `nodes` the parent path of the znodes.  `read` decodes a
        znode, from name, data and Stat."""
        self.client, self.path = client, path
        self._model = model
        self._shown: dict[str, V] = {}
        self._stale, self._was_read = True, False
        self._is_left_over = False
        """Whether the view is still that of an earlier start."""
        self._listeners = Listeners[E](path)
        self._mutex = threading.RLock()
        self._loop = Loop(client, name, self._step, self._on_broken, begin=self._begin)
        self._followed: list[Children[T]] = []
        self._nodes = self._follow(nodes, read)

    def _follow(self, path: str, read: Callable[[str, bytes, Any], T]) -> Children[T]:
        """Follow the children of a path, without those that an ACL hides."""
        self._followed.append(Children(self._loop, path, read, skips=(NoAuthError,)))
        return self._followed[-1]

    # --- what is known ----------------------------------------------------------------------

    @property
    def stale(self) -> bool:
        """Whether the view may be outdated: there is no connection, or too many znodes have gone at
        once.  The object then shows the last view from before that event."""
        return self._stale or not self._loop.follows

    def wait(self, condition: Callable[[dict[str, V]], object], timeout: float | None) -> None:
        """Wait until `condition` is true for the present members or instances.  Raises TimeUp, and
        CancelledError after `stop`."""
        refuse_async(condition)
        self._loop.wait(lambda: not self._is_left_over and condition(self._shown), timeout)

    def __aiter__(self) -> AsyncIterator[dict[str, V]]:
        return self._loop.changes(lambda: self._shown if self._was_read else NOTHING)

    def add_listener(self, told: Callable[[E], object]) -> None:
        """Call `told` with each event from now on, in order."""
        self._listeners.add(self._loop.callbacks.awaited(told))

    def accept(self) -> None:
        """Treat all missing znodes as gone.  Call this method to end a stale view when many
        programs have really ended at once."""
        # The loop calls the listeners: they may stop the loop, which here could wait for itself.
        self._change(self._model.accept)
        self._loop.wake()

    def start(self) -> None:
        """Begin to follow the znodes, in a thread of this object's own.  After a stop, the first
        read replaces the last view, and listeners get the differences."""
        self._loop.start()

    def _begin(self) -> None:
        self._is_left_over |= self._was_read
        self._was_read = False

    def stop(self) -> None:
        """Stop reading.  The last view remains readable, as stale."""
        self._loop.stop()
        for each in self._followed:
            each.close()
        self._stale = True

    wait_async = awaitable(wait)
    start_async = awaitable(start)
    stop_async = awaitable(stop)

    def __enter__(self) -> Self:
        self.start()
        return self

    def __exit__(self, kind: type[BaseException] | None, *failure: object) -> None:
        self.stop()

    # --- the loop -----------------------------------------------------------------------------

    @abstractmethod
    def _step(self, wait: Wait) -> float | None:
        """Read the znodes, pass them to the model with `_deal`, and return `_pause()`."""

    @abstractmethod
    def _show(self) -> dict[str, V]:
        """The model's present state, for readers."""

    def _on_broken(self) -> None:
        for each in self._followed:
            each.forget()
        self._change(self._model.disconnect)
        self._listeners.tell()

    def _pause(self) -> float | None:
        """Seconds until the next step, if nothing else causes one earlier.  No watch tells of a
        changed ACL, so a znode that could not be read is tried again and again."""
        with self._mutex:
            deadline = self._model.deadline()
        pauses = [] if deadline is None else [max(0, deadline - now_ms()) / 1000]
        if any(each.has_skipped for each in self._followed):
            pauses.append(RETRY_S)
        return min(pauses, default=None)

    def _deal(self, step: Callable[[], list[E]]) -> None:
        """Pass what was read to the model, and call the listeners."""
        if self._is_left_over:
            # A new object would not know the znodes that have gone since the stop.
            self._change(lambda: step() + self._model.accept())
        else:
            self._change(step)
        self._listeners.tell()

    def _change(self, step: Callable[[], list[E]]) -> None:
        with self._mutex:
            self._listeners.note(step())
            with self._loop.change():
                self._shown = self._show()
                self._stale = self._model.is_stale
                self._was_read |= not self._stale
                self._is_left_over &= self._stale


def now_ms() -> int:
    return time.monotonic_ns() // 1_000_000
