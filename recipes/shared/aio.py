"""Lets a task of asyncio run the recipes' blocking code, without a thread.

`run` calls the code in a greenlet.  The code waits at one place only, `Signal.wait`.  In a thread,
that method blocks.  In such a greenlet it switches back to `run`, which awaits in its stead, and
raises the task's cancellation at the place of the wait.  So the code that cleans up after a timeout
also cleans up after a cancellation.  Nothing is awaited after the code has returned, so a result
cannot be lost.

The code must not block in any other way, and must not hold a lock of `threading` while it waits.
"""

import asyncio
import contextlib
import logging
import threading
from collections.abc import Awaitable, Callable, Coroutine
from concurrent.futures import Future
from typing import Any, Concatenate, Final, ParamSpec, TypeVar

from greenlet import getcurrent, greenlet

from zkpy.recipes.shared.interrupts import Latch

log = logging.getLogger(__name__)
P = ParamSpec("P")
S = TypeVar("S")
T = TypeVar("T")

NOTHING: Final[Any] = object()
"""Stands for no value, where None is one."""


def nothing(*ignored: object) -> None:
    """Do nothing: the default for callbacks."""


class Call(greenlet):  # type: ignore[misc]
    """The greenlet of one `run`."""


async def run(call: Callable[P, T], *args: P.args, **kwargs: P.kwargs) -> T:
    """Await a blocking function of the recipes, such as `find`.  Other tasks run while it waits for
    the server.  Any other code that blocks, such as kazoo's own calls, still blocks the loop."""
    child = Call(call)
    child.gr_context = getcurrent().gr_context
    given = child.switch(*args, **kwargs)
    while not child.dead:
        try:
            result = await given
        except BaseException as why:
            given = child.throw(type(why), why, why.__traceback__)
        else:
            given = child.switch(result)
    return given  # type: ignore[no-any-return]


def awaitable(
    method: Callable[Concatenate[S, P], T],
) -> Callable[Concatenate[S, P], Coroutine[Any, Any, T]]:
    """The form of a blocking method for tasks: `put_async = awaitable(put)`."""
    name = method.__name__

    async def call(self: S, /, *args: P.args, **kwargs: P.kwargs) -> T:
        # By its name, since a subclass may override it.
        bound: Callable[P, T] = getattr(self, name)
        return await run(bound, *args, **kwargs)

    call.__name__, call.__qualname__ = f"{name}_async", f"{method.__qualname__}_async"
    call.__module__, call.__doc__ = method.__module__, f"Like `{name}`, for a task to await."
    vars(call)["__wrapped__"] = method
    return call


def in_task() -> bool:
    """Whether `run` has called this code."""
    return isinstance(getcurrent(), Call)


def await_in_task(work: Awaitable[T]) -> T:
    """Await in code that `run` has called."""
    return getcurrent().parent.switch(work)  # type: ignore[no-any-return]


def running_loop() -> asyncio.AbstractEventLoop | None:
    try:
        return asyncio.get_running_loop()
    except RuntimeError:
        return None


class Signal:
    """Like `threading.Event`, for threads and tasks alike."""

    def __init__(self, make_event: Callable[[], Latch | threading.Event] = Latch) -> None:
        self._make_event, self._is_set = make_event, False
        self._sleepers: dict[Callable[[], object], None] = {}

    def is_set(self) -> bool:
        return self._is_set

    def set(self) -> None:
        self._is_set = True
        for wake in list(self._sleepers):
            wake()

    def clear(self) -> None:
        self._is_set = False

    def wait(self, timeout: float | None = None) -> bool:
        """Wait up to `timeout` seconds for the signal, and return whether it is set."""
        if self._is_set:
            return True
        if in_task():
            return await_in_task(self.wait_async(timeout))
        event = self._make_event()
        self._sleepers[event.set] = None
        try:
            if not self._is_set:
                event.wait(timeout)
        finally:
            del self._sleepers[event.set]
        return self._is_set

    async def wait_async(self, timeout: float | None = None) -> bool:
        loop = asyncio.get_running_loop()
        woken = loop.create_future()

        def end() -> None:
            if not woken.done():
                woken.set_result(None)

        def wake() -> None:
            # The program may have closed its loop with this task still in it.
            with contextlib.suppress(RuntimeError):
                loop.call_soon_threadsafe(end)

        timer = None if timeout is None else loop.call_later(timeout, end)
        self._sleepers[wake] = None
        try:
            if not self._is_set:
                await woken
        finally:
            del self._sleepers[wake]
            if timer is not None:
                timer.cancel()
        return self._is_set


def warn_of_standstill(path: str) -> None:
    """Log that a call blocks the thread of an event loop.  If a task of that loop holds the lock,
    it never comes to release it."""
    if running_loop() is not None and not in_task():
        log.warning("%s: all tasks stand still until the lock is free: use `async with`", path)


def start(call: Callable[[], T]) -> "Future[T]":
    """Call it in a new thread."""
    given: Future[T] = Future()

    def work() -> None:
        try:
            given.set_result(call())
        except BaseException as why:
            given.set_exception(why)

    threading.Thread(target=work, name="call of a task", daemon=True).start()
    return given
