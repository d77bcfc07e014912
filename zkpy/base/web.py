"""HTTP requests and answers as data, and what a site is.  No sockets here:
`zkpy.server.http.connections` has them, and says how answers are sent.

`zkpy.base.web_pages` has the rules by which every site keeps foreign web pages out.
"""

from collections.abc import AsyncIterator, Awaitable, Iterator, Mapping
from typing import TYPE_CHECKING, Final, Protocol

import attrs

if TYPE_CHECKING:
    import asyncio

JSON: Final = "application/json"
HTML: Final = "text/html; charset=utf-8"
TEXT: Final = "text/plain; charset=utf-8"
UNREAD: Final = -1
"""In place of the length of a body: the request is refused whatever its body has, so the site
answers without it."""


@attrs.define
class Request:
    """It is not frozen, because a frozen class takes four times as long to make."""

    method: str
    target: str
    """The path and the query."""
    headers: Mapping[str, str]
    """Names in lower case."""
    on_loopback: bool
    """Whether it arrived over the loopback interface."""
    host: str = ""
    """The client's address, without its port."""
    body: bytes = b""

    @property
    def path(self) -> str:
        """The target without the query; escapes like %20 as they came."""
        return self.target.partition("?")[0]


@attrs.define
class Response:
    """Many requests may share one, so no code changes it.  Like `Request`, it is not frozen."""

    status: int
    content_type: str
    body: bytes | list[bytes] | Iterator[bytes] | AsyncIterator[bytes]
    """A list of pieces or an iterator if it may be long.  An asynchronous one may pause between
    pieces as long as it likes, and each piece is sent at once: server-sent events, for example."""
    allow: str = ""
    """The allowed methods, if the request used another one."""
    change: str = ""
    """For the log: the requested change, if it must be noted there; `status` tells whether it was
    carried out."""
    headers: tuple[tuple[str, str], ...] = ()
    """Further headers."""
    successor: "asyncio.Protocol | None" = None
    """With the status 101, the protocol that takes the connection over."""
    held_bytes: int = 0
    """The memory that an iterator holds until its last piece."""

    @property
    def size(self) -> int:
        """The memory of the body."""
        if isinstance(self.body, bytes):
            return len(self.body)
        return sum(map(len, self.body)) if isinstance(self.body, list) else self.held_bytes


class Site(Protocol):
    """Answers the requests to one port."""

    @property
    def connections_max(self) -> int:
        """Open connections.  A new one beyond that closes the one that has been idle longest."""

    def body_bytes_max(self, request: Request) -> int:
        """The length of the body that this request may have, whose head is here; or `UNREAD`."""

    def answer(self, request: Request) -> Response | Awaitable[Response]:
        """The answer, or a coroutine that returns it later.  The coroutine is cancelled if the
        client leaves.  An exception is logged, and answered with 500."""


def say(status: int, text: str, allow: str = "") -> Response:
    """A line of text as an answer."""
    return Response(status, TEXT, f"{text}\n".encode(), allow)
