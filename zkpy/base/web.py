"""HTTP requests and answers as data, and what a site is.  No sockets here:
`zkpy.server.http.connections` has them, and says how answers are sent.

Anyone can have a browser send requests to this machine, so each site keeps two rules:

- A request over loopback must name a host that can only be this machine (`is_own_host`).  Else a
  web page whose own host name points to 127.0.0.1 could read the answers.
- A request that changes something is refused if the page of another site may have caused it.  Where
  no page of our own sends such requests, all that come from browsers are (`is_from_browser`).
"""

import ipaddress
import re
import socket
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Mapping
from typing import Final, Protocol

import attrs

JSON: Final = "application/json"
HTML: Final = "text/html; charset=utf-8"
TEXT: Final = "text/plain; charset=utf-8"
_SENT_BY_BROWSERS: Final = ("origin", "referer", "sec-fetch-site")
"""A browser sends at least one of these with a POST, and a page cannot prevent that.
Sec-Fetch-Mode says nothing: Node.js sends it, too, and no browser does without Sec-Fetch-Site."""
_HOST: Final = re.compile(r"(?:\[(?P<ipv6>[^\[\]]*)\]|(?P<host>[A-Za-z0-9._-]*))(?::[0-9]*)?")


@attrs.define(frozen=True)
class Request:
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


@attrs.define(frozen=True)
class Response:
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


class Site(Protocol):
    """Answers the requests to one port."""

    @property
    def connections_max(self) -> int:
        """Open connections.  A new one beyond that closes the one that has been idle longest."""

    def body_bytes_max(self, request: Request) -> int:
        """The length of the body that this request may have, whose head is here."""

    def answer(self, request: Request) -> Response | Awaitable[Response]:
        """The answer, or a coroutine that returns it later.  The coroutine is cancelled if the
        client leaves.  An exception is logged, and answered with 500."""


def say(status: int, text: str, allow: str = "") -> Response:
    """A line of text as an answer."""
    return Response(status, TEXT, f"{text}\n".encode(), allow)


def is_from_browser(request: Request) -> bool:
    """Whether a browser sent this request, whose method is neither GET nor HEAD."""
    return any(name in request.headers for name in _SENT_BY_BROWSERS)


def is_own_host(header: str, host: str) -> bool:
    """Whether a `Host` header can only mean this machine; `host` is the name or address that the
    port listens on.  An address can: a page can only make a browser look up a name.  HTTP/1.0 may
    omit the header; no browser does."""
    found = _HOST.fullmatch(header)
    if found is None:
        return False
    if found["ipv6"] is not None:
        return _is_address(found["ipv6"], ipaddress.IPv6Address)
    named = found["host"].lower().removesuffix(".")
    if not named or named == "localhost" or named.endswith(".localhost"):
        return True
    own = (host.lower(), socket.gethostname().lower())
    return named in own or _is_address(named, ipaddress.IPv4Address)


def _is_address(text: str, kind: Callable[[str], object]) -> bool:
    try:
        kind(text)
    except ValueError:
        return False
    return True
