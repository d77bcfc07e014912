"""Reads of the catalog: when they are answered, and which of them share an answer.

`zkpy.consul.catalog.queries` makes the answers.
"""

import asyncio
from collections.abc import Callable, Hashable
from contextlib import suppress
from functools import partial
from typing import Final

import attrs

from zkpy.base.steps import Steps
from zkpy.base.web import Response
from zkpy.consul.answers import Answer
from zkpy.consul.catalog.queries import ABOUT_ONE_SERVICE, Handler
from zkpy.consul.catalog.view import View
from zkpy.consul.ensemble import Servers
from zkpy.replica.core import Replica
from zkpy.server.consul.blocking_queries import BlockingQueries
from zkpy.server.consul.callers import Call
from zkpy.server.consul.catalog_watch import CatalogWatch
from zkpy.server.consul.long_answers import LongAnswers
from zkpy.server.lazy_imports import load
from zkpy.server.step_runner import StepRunner
from zkpy.wire.forwarding import Identities

EVERYTHING: Final = ""
"""The topic of answers about more than one service."""
ANSWERS_KEPT: Final = 16


@attrs.define(eq=False)
class _Kept:
    """The last answer to a question.  Thousands of clients ask it again after a change."""

    lock: asyncio.Lock = attrs.field(factory=asyncio.Lock)
    """Held while the answer is made, which may take many turns of the event loop."""
    state: tuple[int, int] = (-1, -1)
    """The zxid of the tree and the number of noted changes, when the answer was begun."""
    answer: Answer | None = None
    size: int = 0


class CatalogReads:
    def __init__(
        self,
        replica: Replica,
        watch: CatalogWatch,
        step_runner: StepRunner,
        long_answers: LongAnswers,
        describe: Callable[[], Servers],
        kept_bytes_max: int,
    ) -> None:
        self._replica = replica
        self._watch = watch
        self._long_answers = long_answers
        self._kept_bytes_max = kept_bytes_max
        self._describe = describe
        self._queries = BlockingQueries[str](step_runner)
        """A topic is the name of a service in lower case, or EVERYTHING."""
        self._kept: dict[Hashable, _Kept] = {}
        watch.on_change.append(self._notify)
        watch.on_loaded.append(self._queries.notify_all)

    def _notify(self, path: str, names: list[str]) -> None:
        for topic in (*names, EVERYTHING):
            self._queries.notify(topic)

    def view(self, identities: Identities, machines: tuple[str, ...] = ()) -> View:
        return View(self._watch.catalog, self._watch.tree, identities, self._describe(), machines)

    async def answer(self, handler: Handler, call: Call) -> Response:
        """Raises Refusal."""
        query, watch = call.query, self._watch
        if query.is_consistent:
            await watch.sync()
        elif query.is_stale or call.route.is_local:
            await watch.until_known()
        else:
            await watch.until_current()
        if "matches" in query.first("filter"):
            with suppress(ImportError):  # the filter says what is missing
                await load("re2")
        topic = call.rest.lower() if handler in ABOUT_ONE_SERVICE else EVERYTHING
        return await self._queries.answer(call, topic, partial(self._look, handler, call))

    async def _look(self, handler: Handler, call: Call) -> Answer:
        question, state = (call.question, self._describe()), self._state()
        kept = self._kept[question] = (
            self._kept.pop(question) if question in self._kept else _Kept()
        )
        if len(self._kept) > ANSWERS_KEPT:
            del self._kept[next(iter(self._kept))]
        async with kept.lock:
            if kept.answer is None or kept.state < state:
                begun = self._state()
                kept.answer = await self._long_answers.make(partial(self._begin, handler, call))
                kept.state, kept.size = begun, kept.answer.response.size
                while sum(each.size for each in self._kept.values()) > self._kept_bytes_max:
                    del self._kept[next(iter(self._kept))]
            return kept.answer

    def _begin(self, handler: Handler, call: Call) -> Steps[Answer]:
        return handler(call.query, self.view(call.identities, call.machines), call.rest)

    def _state(self) -> tuple[int, int]:
        catalog = self._watch.catalog
        return self._replica.zxid, catalog.notes + catalog.noted_zxid
