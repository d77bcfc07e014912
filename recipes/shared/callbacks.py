"""A program's callbacks, which may be `async def`: such a function is awaited, or refused.

Wrap a callback when the program hands it over.  Its coroutines then run in the event loop that is
running at that moment.  An object that outlives a call wraps its callbacks with its `Callbacks`.  A
module may then make the object, and each start gives the callbacks their event loop.
"""

import asyncio
import concurrent.futures
import contextvars
import inspect
import logging
import os
import threading
import weakref
from collections.abc import Awaitable, Callable, Coroutine
from typing import Any, Final, ParamSpec, Self, TypeVar

from zkpy.recipes.shared.aio import await_in_task, in_task, running_loop

log = logging.getLogger(__name__)
P = ParamSpec("P")
T = TypeVar("T")
C = TypeVar("C", bound="Callback")

POLL_S: Final = 0.1
"""How often a thread looks whether the event loop for which it waits can still answer."""
_CALLER: Final = contextvars.ContextVar[threading.Thread]("caller")
_WAITING: Final[dict[threading.Thread, asyncio.AbstractEventLoop]] = {}
"""The threads that wait for a callback, each with the event loop of that callback."""


def awaited(function: Callable[P, T | Awaitable[T]]) -> Callable[P, T]:
    """A blocking function that returns the callback's result.  Raises TypeError for an `async def`
    if no event loop is running."""
    return function if isinstance(function, Awaited) else Awaited(function).bind(running_loop())


def scheduled(function: Callable[P, object]) -> Callable[P, object]:
    """Like `awaited`, for a caller that must not block: the coroutines run later, one after the
    other, and their errors are logged."""
    if isinstance(function, Scheduled):
        return function
    return Scheduled(function).bind(running_loop())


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


class Callbacks:
    """The callbacks of one object."""

    def __init__(self) -> None:
        self._all = weakref.WeakValueDictionary[int, Callback]()
        self._is_started = False
        self._loop: asyncio.AbstractEventLoop | None = None

    def awaited(self, function: Callable[P, T | Awaitable[T]]) -> Callable[P, T]:
        """Like `awaited`, but an `async def` needs no event loop before the start."""
        return self._add(Awaited(function))

    def scheduled(self, function: Callable[P, object]) -> Callable[P, object]:
        """Like `scheduled`, but an `async def` needs no event loop before the start."""
        return self._add(Scheduled(function))

    def _add(self, callback: C) -> C:
        self._all[id(callback)] = callback.bind(self._loop) if self._is_started else callback
        return callback

    def start(self) -> None:
        """Use the caller's event loop.  Raises TypeError if an `async def` then has none."""
        self._loop = running_loop()
        for each in self._alive():
            each.bind(self._loop)
        self._is_started = True

    def stop(self) -> None:
        """Callbacks that are added from now on wait for the next start."""
        self._is_started, self._loop = False, None

    @property
    def can_run(self) -> bool:
        """Whether the event loop of each `async def` is running."""
        return all(each.can_run for each in self._alive())

    def _alive(self) -> "list[Callback]":
        # A copy, since another thread may add a listener.
        found = (each() for each in self._all.valuerefs())
        return [each for each in found if each is not None]


class Callback:
    """It is equal to its function, so that a program can remove a listener by that."""

    def __init__(self, function: Callable[..., Any]) -> None:
        self._function, self._loop = function, running_loop()
        self._given = self._loop, os.getpid()
        """The event loop and the process in which the program handed the function over."""

    def bind(self, loop: asyncio.AbstractEventLoop | None) -> Self:
        """Use `loop`, unless the loop of the hand-over still runs in this process."""
        given, process = self._given
        if given is None or process != os.getpid():
            self._loop = loop
        else:
            self._loop = given if given.is_running() else loop or given
        if is_async(self._function) and (self._loop is None or self._loop.is_closed()):
            raise self._refusal()
        return self

    @property
    def can_run(self) -> bool:
        return not is_async(self._function) or (self._loop is not None and self._loop.is_running())

    def __eq__(self, other: object) -> bool:
        return bool(self._function == (other._function if isinstance(other, Callback) else other))

    def __hash__(self) -> int:
        return hash(self._function)

    def _refusal(self) -> TypeError:
        name = getattr(self._function, "__name__", self._function)
        return TypeError(
            f"{name} is a coroutine function, and needs an event loop: "
            "use `async with`, or the methods for tasks"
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

    def bind(self, loop: asyncio.AbstractEventLoop | None) -> Self:
        before = self._loop
        if super().bind(loop)._loop is not before:
            self._order = asyncio.Lock()
        return self

    def __call__(self, *args: Any, **kwargs: Any) -> None:
        result = self._function(*args, **kwargs)
        if inspect.iscoroutine(result):
            loop = self._loop_for(result)
            told = asyncio.run_coroutine_threadsafe(self._await(result), loop)
            # The end of the loop may cancel the task before it has begun.
            told.add_done_callback(lambda done: result.close())

    async def _await(self, coroutine: Coroutine[Any, Any, object]) -> None:
        try:
            async with self._order:
                await coroutine
        except Exception:
            log.exception("the listener %s failed", self._function)
