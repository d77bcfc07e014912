"""Requests that wait for a change."""

import asyncio
from collections.abc import Awaitable, Callable
from functools import partial
from typing import TypeVar

from zkpy.server.http.step_runner import StepRunner

T = TypeVar("T")


class ChangeSignal:
    """Wakes the requests that wait for one change.

    Thousands may wait.  The runner wakes them a few at a time, so that clients of the server are
    served in between."""

    def __init__(self, step_runner: StepRunner) -> None:
        self._step_runner = step_runner
        self._waiting: dict[asyncio.Future[bool], None] = {}
        self.count = 0
        """How often `notify` was called."""

    def __len__(self) -> int:
        """How many requests wait."""
        return len(self._waiting)

    def notify(self) -> None:
        """Wake all requests that wait now."""
        self.count += 1
        waiting, self._waiting = self._waiting, {}
        for each in waiting:
            self._step_runner.add(partial(_settle, each, True))

    async def wait(self, seconds: float) -> bool:
        """Wait until it rings; False if it has not within this time."""
        loop = asyncio.get_running_loop()
        notified: asyncio.Future[bool] = loop.create_future()
        self._waiting[notified] = None
        timer = loop.call_later(seconds, _settle, notified, False)
        try:
            return await notified
        finally:
            timer.cancel()
            self._waiting.pop(notified, None)

    async def poll(
        self, look: Callable[[], Awaitable[tuple[int, T]]], seen: int, seconds: float
    ) -> T:
        """What `look` finds, once its index is above `seen`, or 0, or the time is over."""
        loop = asyncio.get_running_loop()
        deadline = loop.time() + seconds
        while True:
            count = self.count
            index, found = await look()
            left = deadline - loop.time()
            if not index or index > seen or left <= 0:
                return found
            if self.count == count:  # else something has changed since `look` began
                await self.wait(left)


def _settle(future: asyncio.Future[bool], result: bool) -> None:
    if not future.done():
        future.set_result(result)
