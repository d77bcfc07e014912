"""Answers as JSON, with the headers that blocking queries need.

A list is written item by item, so that a long one can pause, and an item that has not changed need
not be encoded again.
"""

import json
import re
from collections.abc import Iterable
from http import HTTPStatus
from typing import Final, NamedTuple

from zkpy.base.steps import Steps
from zkpy.base.web import JSON, TEXT, Response
from zkpy.consul.errors import Refusal
from zkpy.consul.query import Query

PIECE_BYTES: Final = 256 * 1024
ITEMS_AT_ONCE: Final = 200
"""The items of a list that share a step."""
_COMPACT: Final = json.JSONEncoder(separators=(",", ":"), check_circular=False)
_TOKEN: Final = re.compile(rb'"(?:[^"\\]++|\\.)*+"|\[\]|\{\}|[][{},:]|[^][{},:"\s]+')
FRESH: Final = (("X-Consul-KnownLeader", "true"), ("X-Consul-LastContact", "0"))
_LEADERLESS: Final = (("X-Consul-KnownLeader", "false"), ("X-Consul-LastContact", "0"))
DONE: Final = Response(HTTPStatus.OK, JSON, b"")
TRUE: Final = Response(HTTPStatus.OK, JSON, b"true")
FALSE: Final = Response(HTTPStatus.OK, JSON, b"false")


class Answer(NamedTuple):
    """A response, and what tells a blocking query whether the client has seen it."""

    response: Response
    version: int = 0
    """Its X-Consul-Index, or 0 without one."""
    content_hash: str = ""
    """Its X-Consul-ContentHash, which one route has in place of an index."""

    def is_known_to(self, query: Query) -> bool:
        if self.content_hash:
            return self.content_hash == query.first("hash")
        return 0 < self.version <= query.index


def encode(content: object) -> bytes:
    return _COMPACT.encode(content).encode()


def member(name: str, value: bytes) -> bytes:
    """An item for `join` that is a member of an object."""
    return b"%b:%b" % (encode(name), value)


def join(
    items: Iterable[bytes | None],
    start: bytes = b"[",
    end: bytes = b"]",
    at_once: int = ITEMS_AT_ONCE,
) -> Steps[list[bytes]]:
    """Join encoded items with commas, into pieces that are sent one by one.  None stands for an
    item that was looked at and left out."""
    pieces: list[bytes] = []
    taken: list[bytes] = []
    size = 0
    for count, item in enumerate(items, 1):
        if item is not None:
            if size >= PIECE_BYTES:
                pieces.append(start + b",".join(taken))
                start, taken, size = b",", [], 0
                yield
            taken.append(item)
            size += len(item)
        if not count % at_once:
            yield
    return [*pieces, b"".join([start, b",".join(taken), end])]


def show(
    query: Query,
    pieces: list[bytes],
    index: int = 0,
    status: int = HTTPStatus.OK,
    *,
    has_leader: bool = True,
) -> Steps[Answer]:
    """The answer with this JSON as its body."""
    if "pretty" in query.parameters:
        pieces = yield from _indent(pieces)
    body = pieces[0] if len(pieces) == 1 else pieces
    return Answer(Response(status, JSON, body, headers=headers_of(index, has_leader)), index)


def _indent(pieces: list[bytes]) -> Steps[list[bytes]]:
    """Lay JSON out as `json.dumps(indent=4)` does.  To parse it would take several times its size
    in memory.  No piece ends within a string or a number."""
    laid_out, text, line = [], bytearray(), b"\n"
    for piece in pieces:
        for token in map(re.Match.group, _TOKEN.finditer(piece)):
            if token in (b"[", b"{"):
                line += b"    "
                text += token + line
            elif token in (b"]", b"}"):
                line = line[:-4]
                text += line + token
            else:
                text += b"," + line if token == b"," else b": " if token == b":" else token
            if len(text) >= PIECE_BYTES:
                laid_out.append(bytes(text))
                text.clear()
                yield
    return [*laid_out, bytes(text + b"\n")]


def headers_of(index: int, has_leader: bool = True) -> tuple[tuple[str, str], ...]:
    if not index:
        return ()
    return (("X-Consul-Index", str(index)), *(FRESH if has_leader else _LEADERLESS))


def refuse(refusal: Refusal) -> Response:
    """The text has no line break behind it, because some clients compare its end."""
    return Response(refusal.status, TEXT, refusal.text.encode(errors="replace"), refusal.allow)
