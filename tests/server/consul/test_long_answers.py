"""Long answers are made one after the other, and short ones do not wait for them."""

import asyncio
from functools import partial

from zkpy.base.data_limits import DataLimits
from zkpy.server.client_memory import ClientMemory
from zkpy.server.consul.long_answers import LongAnswers


class Turns:
    """Gives other coroutines a turn after each step."""

    async def finish(self, steps):
        while True:
            try:
                next(steps)
            except StopIteration as end:
                return end.value
            await asyncio.sleep(0)


async def test_one_long_answer_grows_at_a_time():
    answers, taken = LongAnswers(Turns(), ClientMemory(DataLimits())), []

    def begin(name, pauses):
        for _ in range(pauses):
            taken.append(name)
            yield
        taken.append(name.upper())
        return name

    asked = [answers.make(partial(begin, *each)) for each in (("a", 3), ("b", 2), ("c", 0))]
    assert await asyncio.gather(*asked) == ["a", "b", "c"]
    assert "".join(taken) == "abCaaAbbB"
