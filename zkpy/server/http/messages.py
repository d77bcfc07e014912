"""HTTP/1.1 as bytes: the head of a request, a body in chunks, and the head of an answer.

httptools parses in C.  It reads all that it is given, so it gets no byte of the next request, and a
connection that waits needs no parser.
"""

import re
from functools import lru_cache, partial
from http import HTTPStatus
from types import SimpleNamespace
from typing import ClassVar, Final

import httptools

from zkpy.base.web import Response

HEAD_END: Final = re.compile(rb"\n\r?\n")
_MAY_END_CHUNKS: Final = re.compile(rb"^\r?\n|(?<=\n)\r\n|\Z")
"""A body in chunks ends with an empty line, which may have begun in the bytes before."""
_ABSOLUTE: Final = re.compile(r"https?://([^/?@]+)((?:[/?].*)?)", re.IGNORECASE)
"""The target of a client that is set up for a proxy.  Its host replaces the header `Host`."""
_BEFORE_CHUNKS: Final = b"PUT / HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n"
_DIGITS_MAX: Final = 20
_BODILESS: Final = frozenset(
    [HTTPStatus.SWITCHING_PROTOCOLS, HTTPStatus.NO_CONTENT, HTTPStatus.NOT_MODIFIED]
)


class Head:
    """The first line and the headers of a request.  The parser fills it in by the callbacks."""

    __slots__ = ("closes", "headers", "method", "takes_chunks", "target")
    # A callback that is missing, and not None, would cost the parser an exception.
    on_message_begin: ClassVar[None] = None
    on_headers_complete: ClassVar[None] = None
    on_body: ClassVar[None] = None
    on_chunk_header: ClassVar[None] = None
    on_chunk_complete: ClassVar[None] = None
    on_message_complete: ClassVar[None] = None

    def __init__(self) -> None:
        self.method = self.target = ""
        self.headers: dict[str, str] = {}
        """The names are in lower case."""
        self.takes_chunks = False
        """Whether the client can read an answer in chunks, which HTTP/1.0 does not have."""
        self.closes = True
        """Whether the connection ends with the answer."""

    def on_url(self, part: bytes) -> None:
        self.target += part.decode("latin-1")

    def on_header(self, name: bytes, text: bytes) -> None:
        self.headers[name.decode().lower()] = text.rstrip().decode("latin-1")


def parse_head(data: bytes) -> Head | None:
    """Parse the first line and the headers of a request.  Returns None if they are malformed."""
    if not data.endswith(b"\r\n\r\n"):  # people who type a request end their lines with LF
        data = data.replace(b"\r\n", b"\n").replace(b"\n", b"\r\n")
    head = Head()
    parser = httptools.HttpRequestParser(head)
    is_upgrade = False
    try:
        parser.feed_data(data)
    except httptools.HttpParserUpgrade:
        is_upgrade = True  # an ordinary answer declines the offer of another protocol
    except httptools.HttpParserError:
        return None
    target, headers = head.target, head.headers
    version: str = parser.get_http_version()
    head.method = parser.get_method().decode()
    is_current = version == "1.1"
    if not target.isascii() or (is_upgrade and head.method == "CONNECT"):
        return None
    if not ("host" in headers if is_current else version == "1.0"):
        return None
    if len(headers) < data.count(b"\n") - 2 and _repeats_a_single_header(data):
        return None
    if len(headers.get("content-length", "")) > _DIGITS_MAX:  # the parser takes any leading zeros
        return None
    head.takes_chunks = is_current
    head.closes = not is_current or "close" in headers.get("connection", "").lower()
    if not target.startswith("/") and (absolute := _ABSOLUTE.fullmatch(target)):
        headers["host"], head.target = absolute[1], "/" + absolute[2].removeprefix("/")
    return head


def _repeats_a_single_header(data: bytes) -> bool:
    """Only the last of two equal headers is kept, and a proxy may have gone by the first."""
    lower = data.lower()
    return lower.count(b"\nhost:") > 1 or lower.count(b"\ntransfer-encoding:") > 1


class ChunkedBody:
    """Reads a body whose length was not announced."""

    def __init__(self, body: bytearray) -> None:
        """The content of the chunks is added to `body`."""
        self._ends: list[None] = []
        note_end = partial(self._ends.append, None)
        self._parser = httptools.HttpRequestParser(
            SimpleNamespace(on_body=body.extend, on_message_complete=note_end)
        )
        self._parser.feed_data(_BEFORE_CHUNKS)

    def feed(self, data: bytes) -> bytes | None:
        """Returns the bytes behind the body, or None while the body goes on.  Raises ValueError."""
        start = 0
        for found in _MAY_END_CHUNKS.finditer(data):
            try:
                self._parser.feed_data(data[start : found.end()])
            except httptools.HttpParserError:
                raise ValueError("malformed chunk") from None
            start = found.end()
            if self._ends:
                return data[start:]
        return None


def encode_head(response: Response, *, is_chunked: bool, closes: bool) -> bytes:
    """The status line and the headers of an answer."""
    body, length = response.body, b""
    if response.status not in _BODILESS:
        if isinstance(body, bytes):
            length = b"Content-Length: %d\r\n" % len(body)
        elif isinstance(body, list):
            length = b"Content-Length: %d\r\n" % sum(map(len, body))
        elif is_chunked:
            length = b"Transfer-Encoding: chunked\r\n"
        else:
            closes = True
    return b"%b%b%b%b\r\n" % (
        _encode_start(response.status, response.content_type, response.allow),
        _encode_headers(response.headers),
        length,
        b"Connection: close\r\n" if closes else b"",
    )


@lru_cache(maxsize=64)
def _encode_start(status: int, content_type: str, allow: str) -> bytes:
    headers = (
        ("Content-Type", content_type),
        ("Cache-Control", "no-store"),
        ("X-Content-Type-Options", "nosniff"),
        *([("Allow", allow)] if allow else []),
    )
    return f"HTTP/1.1 {status} {HTTPStatus(status).phrase}\r\n".encode() + _encode_headers(headers)


def _encode_headers(headers: tuple[tuple[str, str], ...]) -> bytes:
    lines = "".join([f"{name}: {text}\r\n" for name, text in headers])
    if not lines.count("\n") == lines.count("\r") == len(headers):
        raise ValueError("a header has a line break")
    return lines.encode("latin-1")
