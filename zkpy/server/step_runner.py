"""Takes the steps of long work (`zkpy.base.steps`) on the event loop, for administrators and HTTP
clients, and lets other clients be served in between."""

import asyncio
from collections import deque
from collections.abc import Callable
from functools import partial
from time import monotonic_ns, thread_time_ns
from typing import Final, TypeVar

from zkpy.base.steps import Steps

_T = TypeVar("_T")
SLICE_NS: Final = 1_000_000
"""How long the runner works without a rest, unless a single step takes longer."""
PROMPT_NS: Final = 2_000_000
"""How much longer than a slice a round of the event loop answers requests as they arrive."""
AT_ONCE_MAX: Final = 32
"""The most steps in a slice.  The coroutines that they wake may take longer than expected."""
REST_S_MIN: Final = 0.001


class StepRunner:
    """Runs steps in turn for a millisecond or so, and rests as long as they took.

    A step may wake a coroutine, whose work then counts as the step's.  Processor time counts: on a
    busy machine, the time of other programs would make the rests many times as long."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self._loop = loop
        self._steps: deque[Callable[[], None]] = deque()
        self._due: asyncio.Handle | None = None
        self._at_once = 1
        """How many steps are likely to take less than a slice together."""
        self._count = self._took_ns = self._woken_ns = 0
        """The steps of this slice, their time, and when the coroutines that they woke began."""
        self._until_ns = 0
        """The end of the slice that coroutines share in this round of the event loop, or 0."""

    def add(self, step: Callable[[], None]) -> None:
        """Call `step` once, when its turn comes."""
        self._steps.append(step)
        if self._due is None:
            self._due = self._loop.call_soon(self._run)

    async def turn(self) -> None:
        """Wait for a turn, as a step does."""
        turn = self._loop.create_future()
        self.add(partial(_wake, turn))
        await turn

    def has_time(self) -> bool:
        """Whether this round of the event loop has time left for a step that skips the queue."""
        return monotonic_ns() < self._join_slice() + PROMPT_NS

    async def pace(self) -> None:
        """Wait for a turn if this round's slice is used up.  One pass of the core may wake hundreds
        of coroutines, so all share one slice."""
        if monotonic_ns() >= self._join_slice():
            await self.turn()

    async def finish(self, work: Steps[_T]) -> _T:
        """Do long work, which yields after each short step, and return its result."""
        until_ns = self._join_slice()
        while True:
            try:
                next(work)
            except StopIteration as end:
                result: _T = end.value
                return result
            if monotonic_ns() >= until_ns:  # to ask for processor time takes longer than a step
                await self.turn()
                until_ns = self._join_slice()

    def _join_slice(self) -> int:
        if not self._until_ns:
            self._until_ns = monotonic_ns() + SLICE_NS
            self._loop.call_soon(self._end_slice)
        return self._until_ns

    def _end_slice(self) -> None:
        self._until_ns = 0

    def stop(self) -> None:
        self._steps.clear()

    def _run(self) -> None:
        """Rest after the last step too: another may be added right after it."""
        if not self._steps:
            self._due = None
            return
        # The event loop runs the coroutines that the steps wake between these two calls.
        self._loop.call_soon(self._begin_woken)
        begun_ns = thread_time_ns()
        self._count = self._took_ns = 0
        while self._steps and self._count < self._at_once and self._took_ns < SLICE_NS:
            self._count += 1
            self._steps.popleft()()
            self._took_ns = thread_time_ns() - begun_ns
        self._due = self._loop.call_soon(self._rest)

    def _begin_woken(self) -> None:
        self._woken_ns = thread_time_ns()

    def _rest(self) -> None:
        took_ns = self._took_ns + thread_time_ns() - self._woken_ns
        likely = self._count * SLICE_NS // max(took_ns, 1)
        self._at_once = max(1, min(2 * self._count, likely, AT_ONCE_MAX))
        self._due = self._loop.call_later(max(took_ns / 1e9, REST_S_MIN), self._run)


def _wake(turn: "asyncio.Future[None]") -> None:
    if not turn.done():
        turn.set_result(None)
