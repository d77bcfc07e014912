"""Requests that wait for a change."""

import asyncio
from functools import partial

from zkpy.server.step_runner import StepRunner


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
        """Wait for `notify`.  Returns False if it does not come within this time."""
        loop = asyncio.get_running_loop()
        notified: asyncio.Future[bool] = loop.create_future()
        self._waiting[notified] = None
        timer = loop.call_later(seconds, _settle, notified, False)
        try:
            return await notified
        finally:
            timer.cancel()
            self._waiting.pop(notified, None)


def _settle(future: asyncio.Future[bool], result: bool) -> None:
    if not future.done():
        future.set_result(result)
