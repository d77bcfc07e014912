"""Work that may hang, such as looking up a name, in a thread of its own.

asyncio's own threads (`asyncio.to_thread`) do not suit it: a server would wait for them when it
stops.
"""

import asyncio
import threading
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import TypeVar

T = TypeVar("T")


async def aside(work: Callable[[], T], name: str) -> T:
    """`name` is the thread's."""
    loop = asyncio.get_running_loop()
    done: asyncio.Future[T] = loop.create_future()

    def end(tell: Callable[[], None]) -> None:
        with suppress(asyncio.InvalidStateError):  # given up meanwhile
            tell()

    def run() -> None:
        try:
            tell = partial(done.set_result, work())
        except Exception as why:
            tell = partial(done.set_exception, why)
        with suppress(RuntimeError):  # the loop was closed just now
            loop.call_soon_threadsafe(end, tell)

    threading.Thread(target=run, name=name, daemon=True).start()
    return await done
