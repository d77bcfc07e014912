"""Blocking queries: reads that wait until their answer differs from the one the client has seen.

A query waits for a topic, such as a key or a service.  When the topic changes, the first query that
wakes makes the new answer, and all that have asked the same question send that one.
"""

import asyncio
import random
from collections.abc import Awaitable, Callable, Hashable
from typing import Final, Generic, TypeVar

from zkpy.base.web import Response
from zkpy.consul.answers import Answer, refuse
from zkpy.consul.errors import Refusal
from zkpy.server.consul.callers import Call
from zkpy.server.http.long_polls import ChangeSignal
from zkpy.server.step_runner import StepRunner

_Topic = TypeVar("_Topic", bound=Hashable)
Look = Callable[[], Awaitable[Answer]]
"""Makes an answer that shows all changes until now.  Raises Refusal."""
JITTER: Final = 16
"""A query waits up to a sixteenth longer, as in Consul, so that not all end at once."""


class _Waiting:
    """The queries of one topic."""

    def __init__(self, step_runner: StepRunner) -> None:
        self.signal = ChangeSignal(step_runner)
        self.queries = 0
        self.answers: dict[Hashable, asyncio.Task[Answer]] = {}
        """The answers that were begun since the last change, by question."""

    async def share(self, question: Hashable, look: Look) -> Answer:
        task = self.answers.get(question)
        if task is None:
            task = self.answers[question] = asyncio.create_task(_without_exception(look))
        # A client that leaves must not cancel the answer of the others.
        return task.result() if task.done() else await asyncio.shield(task)


class BlockingQueries(Generic[_Topic]):
    def __init__(self, step_runner: StepRunner) -> None:
        self._step_runner = step_runner
        self.topics: dict[_Topic, _Waiting] = {}

    def notify(self, topic: _Topic) -> None:
        """Wake the queries that wait for this topic."""
        waiting = self.topics.get(topic)
        if waiting is not None:
            waiting.answers = {}
            waiting.signal.notify()

    def notify_all(self) -> None:
        for topic in self.topics:
            self.notify(topic)

    async def answer(self, call: Call, topic: _Topic, look: Look) -> Response:
        """The first answer that the client has not seen, or the last one when its time is over."""
        if not call.query.is_blocking:
            return (await look()).response
        waiting = self.topics.get(topic)
        if waiting is None:
            waiting = self.topics[topic] = _Waiting(self._step_runner)
        waiting.queries += 1
        try:
            return await self._wait(call, waiting, look)
        finally:
            waiting.queries -= 1
            if not waiting.queries:
                del self.topics[topic]

    async def _wait(self, call: Call, waiting: _Waiting, look: Look) -> Response:
        query, signal, loop = call.query, waiting.signal, asyncio.get_running_loop()
        deadline = loop.time() + query.wait_ms * (1 + random.random() / JITTER) / 1000
        changes, answer = signal.count, await look()
        while answer.is_known_to(query):
            del answer  # thousands may wait, and each would hold a body of its own
            if signal.count == changes:  # otherwise the topic has changed while it looked
                await signal.wait(deadline - loop.time())
            if signal.count == changes or loop.time() >= deadline:
                return (await look()).response
            changes = signal.count
            answer = await waiting.share((call.question, query.is_stale), look)
        return answer.response


async def _without_exception(look: Look) -> Answer:
    """A task would keep a Refusal with its traceback: a cycle, and the garbage collector is off."""
    try:
        return await look()
    except Refusal as refusal:
        return Answer(refuse(refusal))
