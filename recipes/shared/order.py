"""`SendOrder`: the tasks of an event loop send their requests in the order of their calls.

A server carries out the requests of a connection in order.  So a call waits only until the earlier
calls have sent their requests on the present connection, and not for their answers.
"""

import asyncio
import collections
import contextlib
from collections.abc import Iterator

import attrs
from kazoo.client import KazooClient
from kazoo.exceptions import ConnectionLoss

from zkpy.recipes.shared.aio import in_task
from zkpy.recipes.shared.session import Session
from zkpy.recipes.shared.wait import Wait, session_of


@attrs.define
class Place:
    session: int | None
    """The client's session before the call began to prepare its request."""
    sent_at: int | None = None
    """The value of `Session.changes` when the call last sent its request."""


Line = collections.OrderedDict[Wait, Place]
"""The calls of one loop."""


class SendOrder:
    """Calls of threads pass at once, because threads do not begin in a known order."""

    def __init__(self, client: KazooClient) -> None:
        self._client = client
        self._lines: dict[asyncio.AbstractEventLoop, Line] = {}

    @contextlib.contextmanager
    def line_up(self, wait: Wait) -> Iterator[None]:
        """Give a call its place in the line, until the end of the block."""
        if not in_task():
            yield
            return
        loop = asyncio.get_running_loop()
        line = self._lines.setdefault(loop, Line())
        try:
            line[wait] = Place(session_of(self._client))
            yield
        finally:
            line.pop(wait, None)
            self._wake_next(line)
            if not line:
                del self._lines[loop]

    def await_turn(self, wait: Wait) -> None:
        """The caller must then send its request before it waits for anything else.  After
        ConnectionLoss, it keeps its place and must prepare the request again."""
        if not in_task():
            return
        line = self._lines[asyncio.get_running_loop()]
        place = line[wait]
        place.sent_at = None
        wait.until(lambda: self._find_next(line) is wait)
        if not self._client.connected:
            raise ConnectionLoss  # kazoo would queue the request in front of the repeated ones.
        if place.session != session_of(self._client):
            place.session = session_of(self._client)
            raise ConnectionLoss  # The request may name an ephemeral znode that has gone.
        place.sent_at = wait.session.changes
        self._wake_next(line)

    def _find_next(self, line: Line) -> Wait | None:
        changes = Session.of(self._client).changes
        return next((wait for wait, place in line.items() if place.sent_at != changes), None)

    def _wake_next(self, line: Line) -> None:
        if wait := self._find_next(line):
            wait.wake()
