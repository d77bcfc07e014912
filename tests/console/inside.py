"""A console in the test's own event loop, asked as its page asks."""

import json
from contextlib import asynccontextmanager

from tests.server.inside import serving
from zkpy.admin.history import History
from zkpy.admin.web import API
from zkpy.base.web import Request, Response
from zkpy.replica.status import Tables
from zkpy.server.admin.console import Console
from zkpy.server.step_runner import StepRunner

HEADERS = {
    "host": "127.0.0.1:8080",
    "origin": "http://127.0.0.1:8080",
    "content-type": "application/json",
}


class Asking:
    """The page of one server."""

    def __init__(self, console, driver):
        self.console = console
        self.driver = driver

    async def send(self, name, body, **headers):
        """Header names have `_` for `-`."""
        changed = {name.replace("_", "-"): value for name, value in headers.items()}
        request = Request("POST", API + name, {**HEADERS, **changed}, True, body=body)
        answer = self.console.answer(request)
        return answer if isinstance(answer, Response) else await answer

    async def ask(self, name, **question):
        """Status and document."""
        response = await self.send(name, json.dumps(question).encode())
        assert isinstance(response.body, bytes)
        return response.status, json.loads(response.body)


class News:
    """The stream of a page."""

    def __init__(self, response):
        assert response.content_type == "text/event-stream"
        self._pieces = response.body

    async def next(self, kind):
        """The next news of this kind."""
        async for piece in self._pieces:
            news = json.loads(piece.removeprefix(b"data: "))
            if kind in news:
                return news[kind]
        raise AssertionError("the stream has ended")

    async def close(self):
        await self._pieces.aclose()


@asynccontextmanager
async def asking(directory, *options):
    """`options` are lines of zoo.cfg."""
    async with serving(directory, *options) as server:
        server.open_http([], Tables(server.core))
        console = Console(
            server.driver, server._view, "127.0.0.1", StepRunner(server._loop), History(), None
        )
        try:
            yield Asking(console, server.driver)
        finally:
            console.close()
