"""Work that may hang, such as looking up a name, in a thread of its own.

asyncio's own threads (`asyncio.to_thread`) do not suit it: a server would wait for them when it
stops.
"""

import asyncio
import threading
from collections.abc import Callable
from contextlib import suppress
from operator import methodcaller
from typing import TypeVar

T = TypeVar("T")


async def aside(work: Callable[[], T], name: str) -> T:
    """`name` is the thread's."""
    loop = asyncio.get_running_loop()
    waiting: list[asyncio.Future[T]] = [loop.create_future()]

    def end(tell: Callable[[asyncio.Future[T]], None]) -> None:
        if waiting and not waiting[0].done():  # or it was given up meanwhile
            tell(waiting[0])

    def post(tell: Callable[[asyncio.Future[T]], None]) -> None:
        with suppress(RuntimeError):  # the loop was closed just now
            loop.call_soon_threadsafe(end, tell)

    def run() -> None:
        try:
            post(methodcaller("set_result", work()))
        except Exception as why:
            post(methodcaller("set_exception", why))

    threading.Thread(target=run, name=name, daemon=True).start()
    try:
        return await waiting[0]
    finally:
        waiting.clear()  # an exception refers to these frames, and a server collects no cycles
