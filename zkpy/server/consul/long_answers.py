"""Makes long answers one after the other.

A hundred clients may ask for all keys at once.  If their answers grew side by side, they would fill
the memory before the first one reached its connection, where `zkpy.server.client_memory` weighs it.
"""

import asyncio
from collections.abc import Callable

import attrs

from zkpy.base.steps import Steps
from zkpy.consul.answers import PIECE_BYTES, Answer
from zkpy.consul.errors import Refusal
from zkpy.server.client_memory import ClientMemory
from zkpy.server.step_runner import StepRunner


@attrs.define(eq=False)
class LongAnswers:
    _step_runner: StepRunner
    _memory: ClientMemory
    _making: asyncio.Lock = attrs.field(factory=asyncio.Lock, init=False)
    _under_way: int = attrs.field(default=0, init=False)

    async def make(self, begin: Callable[[], Steps[Answer]], *, is_owed: bool = False) -> Answer:
        """An answer of one step waits for no other.  A longer one begins again in its turn.
        Raises Refusal, unless it `is_owed` for a write that has been carried out."""
        if self._under_way:
            try:
                next(begin())
            except StopIteration as end:
                answer: Answer = end.value
                return answer
        self._under_way += 1
        try:
            async with self._making:
                return await self._step_runner.finish(self._weighed(begin(), is_owed))
        finally:
            self._under_way -= 1

    def _weighed(self, steps: Steps[Answer], is_owed: bool) -> Steps[Answer]:
        size = 0
        while is_owed or self._memory.admits(size):
            try:
                next(steps)
            except StopIteration as end:
                answer: Answer = end.value
                return answer
            size += PIECE_BYTES
            self._memory.note_output(PIECE_BYTES)
            yield
        raise Refusal(503, "the server has no memory for so long an answer: ask for less")
