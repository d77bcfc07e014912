"""A believer's third client: tasks that are cancelled at random awaits."""

import asyncio
import contextlib
import itertools
import random
import types

from tests.recipes.beliefs.believer import EXPECTED, LEASES, LOOK_S
from zkpy.recipes.election import Election
from zkpy.recipes.locks import HoldState, Lock, Semaphore
from zkpy.recipes.queue import Queue, UnknownOutcomeError

DIRECTORIES = (
    "/lock",
    "/semaphore/leases",
    "/semaphore/locks",
    "/election",
    "/queue/taken",
    "/queue/entries",
)
"""Each znode in them must go soon, although its session lives."""


@types.coroutine
def noting_awaits(work, note):
    """Await `work`, and call `note` each time that it is about to wait."""
    step, given = work.send, None
    while True:
        try:
            awaited = step(given)
        except StopIteration as end:
            return end.value
        note()
        try:
            step, given = work.send, (yield awaited)
        except BaseException as why:
            step, given = work.throw, why


class Tasks:
    def __init__(self, client, seed):
        self._client, self._random = client, random.Random(seed)
        self._terms, self._count = {}, itertools.count(1)

    def beliefs(self):
        """A task in its block relies on the lock, also if another task has released it."""
        for name, (term, guard) in list(self._terms.items()):
            is_held = guard.state in (HoldState.HELD, HoldState.RELEASED)
            if is_held and self._terms.get(name) == (term, guard):
                yield name, term

    async def run(self):
        """Two tasks share each object."""
        client = self._client
        lock, election = Lock(client, "/lock"), Election(client, "/election")
        semaphore, queue = Semaphore(client, "/semaphore", leases=LEASES), Queue(client, "/queue")
        jobs = [
            lambda: self._hold("lock", lock),
            lambda: self._hold("lock", lock(cancel_on_loss=True)),
            *[lambda: self._hold("semaphore", semaphore)] * 2,
            *[lambda: self._hold("election", election)] * 2,
            lambda: self._pass_item(queue),
        ]
        await asyncio.gather(*map(self._repeat, jobs))

    async def _hold(self, name, block):
        async with block as given:
            assert name not in self._terms, f"two tasks are in the block of {name}"
            self._terms[name] = next(self._count), getattr(given, "guard", given)
            try:
                await asyncio.sleep(2 * LOOK_S)
            finally:
                del self._terms[name]

    async def _pass_item(self, queue):
        """The faults end sessions, also between a write and its reply."""
        with contextlib.suppress(TimeoutError, UnknownOutcomeError):
            if not await queue.size_async():
                await queue.put_async(b"item")
            async with asyncio.timeout(1), await queue.take_async():
                await asyncio.sleep(0)

    async def _repeat(self, job):
        while True:
            task = asyncio.create_task(self._cancel_somewhere(job()))
            await asyncio.wait([task])
            with contextlib.suppress(asyncio.CancelledError, *EXPECTED):
                task.result()
            await asyncio.sleep(self._random.uniform(0, 0.6))

    async def _cancel_somewhere(self, work):
        """A cancellation comes before the answer that the task awaits, or races with it."""
        task, dice = asyncio.current_task(), self._random

        def maybe_cancel():
            if dice.random() < 0.15:
                delay = dice.choice([0, dice.uniform(0, 0.005), dice.uniform(0, 0.05)])
                task.get_loop().call_later(delay, task.cancel)

        await noting_awaits(work, maybe_cancel)
