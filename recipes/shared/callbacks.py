"""A program's callbacks, which may be `async def`: such a function is awaited, or refused.

Wrap a callback when the program hands it over.  Its coroutines then run in the event loop that is
running at that moment.
"""

import asyncio
import concurrent.futures
import contextvars
import inspect
import logging
import threading
from collections.abc import Awaitable, Callable, Coroutine
from typing import Any, Final, ParamSpec, TypeVar

from zkpy.recipes.shared.aio import await_in_task, in_task, running_loop

log = logging.getLogger(__name__)
P = ParamSpec("P")
T = TypeVar("T")

POLL_S: Final = 0.1
"""How often a thread looks whether the event loop for which it waits can still answer."""
_CALLER: Final = contextvars.ContextVar[threading.Thread]("caller")
_WAITING: Final[dict[threading.Thread, asyncio.AbstractEventLoop]] = {}
"""The threads that wait for a callback, each with the event loop of that callback."""


def awaited(function: Callable[P, T | Awaitable[T]]) -> Callable[P, T]:
    """A blocking function that returns the callback's result.  Raises TypeError for an `async def`
    if no event loop is running."""
    return function if isinstance(function, Awaited) else Awaited(function)


def scheduled(function: Callable[P, object]) -> Callable[P, object]:
    """Like `awaited`, for a caller that must not block: the coroutines run later, one after the
    other, and their errors are logged."""
    return function if isinstance(function, Scheduled) else Scheduled(function)


def waits_for_caller(thread: threading.Thread) -> bool:
    """Whether `thread` cannot go on while the calling code waits: the code is the thread itself or
    its callback, or it blocks the event loop of that callback."""
    loop = _WAITING.get(thread)
    if loop is None or loop is not running_loop():
        return thread is threading.current_thread()
    return _CALLER.get(None) is thread or not in_task()


def is_async(function: object) -> bool:
    return any(map(inspect.iscoroutinefunction, (function, type(function).__call__)))


def refuse_async(*functions: object) -> None:
    """Raise TypeError for an `async def`, where nothing can await it."""
    for each in filter(is_async, functions):
        name = getattr(each, "__name__", each)
        raise TypeError(f"{name} cannot be awaited here: make it a plain function")


class Callback:
    """It is equal to its function, so that a program can remove a listener by that."""

    def __init__(self, function: Callable[..., Any]) -> None:
        self._function, self._loop = function, running_loop()
        if self._loop is None and is_async(function):
            raise self._refusal()

    def __eq__(self, other: object) -> bool:
        return bool(self._function == (other._function if isinstance(other, Callback) else other))

    def __hash__(self) -> int:
        return hash(self._function)

    def _refusal(self) -> TypeError:
        name = getattr(self._function, "__name__", self._function)
        return TypeError(
            f"{name} is a coroutine function, and needs an event loop: "
            "hand it over in a task, and use the methods for tasks"
        )

    def _loop_for(self, coroutine: Coroutine[Any, Any, Any]) -> asyncio.AbstractEventLoop:
        if self._loop is None or self._loop.is_closed():
            coroutine.close()
            raise self._refusal()
        return self._loop


class Awaited(Callback):
    def __call__(self, *args: Any, **kwargs: Any) -> Any:
        # The result decides, since a lambda may return a coroutine, too.
        result = self._function(*args, **kwargs)
        if not inspect.iscoroutine(result):
            return result
        if in_task():
            return await_in_task(result)
        loop = self._loop_for(result)
        if loop is running_loop():
            result.close()
            raise self._refusal()
        return self._wait(result, loop)

    def _wait(self, coroutine: Coroutine[Any, Any, T], loop: asyncio.AbstractEventLoop) -> T:
        thread = threading.current_thread()
        _CALLER.set(thread)
        _WAITING[thread] = loop
        try:
            future = asyncio.run_coroutine_threadsafe(coroutine, loop)
            while not concurrent.futures.wait([future], POLL_S).done:
                self._loop_for(coroutine)
            return future.result()
        finally:
            del _WAITING[thread]


class Scheduled(Callback):
    def __init__(self, function: Callable[..., Any]) -> None:
        super().__init__(function)
        self._order = asyncio.Lock()

    def __call__(self, *args: Any, **kwargs: Any) -> None:
        result = self._function(*args, **kwargs)
        if inspect.iscoroutine(result):
            loop = self._loop_for(result)
            asyncio.run_coroutine_threadsafe(self._await(result), loop)

    async def _await(self, coroutine: Coroutine[Any, Any, object]) -> None:
        try:
            async with self._order:
                await coroutine
        except Exception:
            log.exception("the listener %s failed", self._function)
        finally:
            coroutine.close()
