"""Asks the readers for their figures, so that commands show one server.

A command waits for them only if it shows something that they know (`reports.asks_for`).
"""

import asyncio
import json
from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from typing import Final, Protocol

import attrs

from zkpy.admin.documents import BY_NAME
from zkpy.admin.web import is_for_console
from zkpy.base.web import Request, Response, Site
from zkpy.server.readers.reports import CONNECTIONS, RESET, Figures, Listed, asks_for
from zkpy.server.step_runner import StepRunner
from zkpy.server.zookeeper.fourletter import WordAnswers
from zkpy.wire.reader import NUMBER, Kind, pack

REPORT_S: Final = 2.0
"""How long a command waits while no reader sends a piece of its report."""


class Line(Protocol):
    """The line to a reader."""

    number: int
    is_ready: bool

    def write(self, data: bytes) -> None: ...


@attrs.define(eq=False)
class _Question:
    missing: dict[int, None]
    """The readers that have not answered."""
    answered: asyncio.Future[None]
    pieces: list[bytes] = attrs.field(factory=list)
    """The pieces of tables, not yet parsed: one read from a line may bring a dozen."""

    def settle(self, reader: int) -> None:
        self.missing.pop(reader, None)
        if not self.missing and not self.answered.done():
            self.answered.set_result(None)


class Inquiries:
    def __init__(
        self,
        lines: Mapping[int, Line],
        figures: Figures,
        answer: Callable[[str], Iterator[bytes]],
        step_runner: StepRunner,
    ) -> None:
        """`answer` answers a four-letter word."""
        self._loop = asyncio.get_running_loop()
        self._lines = lines
        self._figures = figures
        self._step_runner = step_runner
        self._words = WordAnswers(step_runner, answer)
        self._questions: dict[int, _Question] = {}
        self._last_question = 0
        self._tasks: set[asyncio.Task[None]] = set()

    async def refresh(self, tables: Sequence[str]) -> None:
        """Get the figures of all readers, and these tables."""
        asked = [line for line in self._lines.values() if line.is_ready]
        pieces = await self._ask(asked, tables) if asked else []
        listed = Listed()
        if pieces:
            await self._step_runner.finish(listed.read(pieces))
        self._figures.show(listed, tables)

    async def _ask(self, asked: list[Line], tables: Sequence[str]) -> list[bytes]:
        self._last_question += 1
        number = self._last_question
        missing = dict.fromkeys(line.number for line in asked)
        question = self._questions[number] = _Question(missing, self._loop.create_future())
        for line in asked:
            line.write(pack(Kind.REPORT, NUMBER.pack(number) + json.dumps(tables).encode()))
        seen = -1
        try:
            while question.missing and len(question.pieces) > seen:
                seen = len(question.pieces)
                await asyncio.wait([question.answered], timeout=REPORT_S)
        finally:  # an HTTP client that leaves cancels this
            del self._questions[number]
        return question.pieces

    def receive(self, reader: int, body: bytes) -> None:
        """Take a piece of a reader's report."""
        piece = body[NUMBER.size :]
        question = self._questions.get(NUMBER.unpack_from(body)[0])
        if piece.startswith(b"{"):  # the counts come last
            self._figures.add(reader, json.loads(piece))
            if question is not None:
                question.settle(reader)
        elif question is not None:
            question.pieces.append(piece)

    def forget(self, reader: int) -> None:
        """The reader has ended."""
        self._figures.forget(reader)
        for question in self._questions.values():
            question.settle(reader)

    def answer(self, line: Line, body: bytes) -> None:
        """A client of a reader has sent a four-letter word."""
        asking = _Asking(line, body[: NUMBER.size])
        task = self._loop.create_task(self._answer(asking, body[NUMBER.size :].decode()))
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    async def _answer(self, asking: "_Asking", word: str) -> None:
        tables = asks_for(word)
        if tables is not None:
            await self.refresh(tables)
        self._words.send(asking, word)

    def reset_connections(self) -> None:
        for line in self._lines.values():
            line.write(pack(Kind.REPORT, NUMBER.pack(0) + json.dumps([RESET]).encode()))


@attrs.frozen
class _Asking:
    """A reader's connection that sent a four-letter word, for `WordAnswers`."""

    _line: Line
    _link: bytes

    @property
    def is_open(self) -> bool:
        return True  # the reader drops what comes too late

    def hold(self) -> None:
        """Nothing to do: the reader has stopped reading from the connection."""

    def send(self, data: bytes) -> None:
        if data:
            self._line.write(pack(Kind.TEXT, self._link + data))

    def close(self) -> None:
        self._line.write(pack(Kind.TEXT, self._link))


class FreshSite:
    """Gets the figures of the readers before a site answers."""

    def __init__(self, site: Site, inquiries: Inquiries) -> None:
        self._site = site
        self._inquiries = inquiries
        self.connections_max = site.connections_max

    def body_bytes_max(self, request: Request) -> int:
        return self._site.body_bytes_max(request)

    async def answer(self, request: Request) -> Response:
        command = BY_NAME.get(request.path.rpartition("/")[2])
        tables = asks_for(command.word) if command is not None else ()
        if is_for_console(request.path):
            tables = (CONNECTIONS,)
        if tables is not None:
            await self._inquiries.refresh(tables)
        answer = self._site.answer(request)
        return await answer if isinstance(answer, Awaitable) else answer
