"""A published configuration as bytes: in its znode, and in a znode of its history (pure).

    PATH                       the document in force; empty until the first publish
    PATH/history/<revision>    the same bytes, once more, for each of the last revisions

A document is UTF-8 JSON of at most MAX_BYTES:

    {"format":1,"revision":7,"id":"<32 hex>","at":1700000000000,"by":"ops","note":"","values":{...}}

One document holds all values of a configuration, in one znode, so no reader can see half of a
publish. Several znodes with a manifest would do the same, but need more reads per subscriber, and
old values would have to be kept as long as a client may read an old manifest. The price of one
document is the limit on its size.

The revision is the znode's version with this document. So the server counts the revisions, and a
znode that another program wrote is noticed.
"""

import json
from typing import Any, Final, Generic, TypeVar

import attrs

from zkpy.recipes.config.errors import FormatError, InvalidConfigError, TooLargeError
from zkpy.recipes.config.schema import Schema

T = TypeVar("T")

MAX_BYTES: Final = 500_000
"""The largest size of a document. A publish carries the document twice, in one request of less than
1 MiB (a server's default for jute.maxbuffer)."""
FORMAT: Final = 1
HISTORY: Final = "history"


@attrs.frozen
class Header:
    """What a publish says beside its values."""

    revision: int
    """The first revision is 1."""
    id: str
    """The id of this publish, which finds it again if its answer was lost."""
    at: int
    """The time of the publish in milliseconds, by the publisher's clock."""
    by: str
    note: str


@attrs.frozen
class Document(Header):
    """The contents of one publish, with its values in their plain form."""

    values: dict[str, Any]


@attrs.frozen
class Node:
    """A version of a znode: czxid and version of its Stat."""

    born: int
    version: int


@attrs.frozen
class Published(Generic[T]):
    """A revision as programs see it."""

    value: T
    revision: int
    at: int
    """The time of the publish in milliseconds, by the publisher's clock."""
    by: str
    note: str


def published(document: Document, schema: Schema[T]) -> Published[T]:
    """Raises InvalidConfigError."""
    value = schema.read(document.values)
    return Published(value, document.revision, document.at, document.by, document.note)


def encode(document: Document) -> bytes:
    """Raises TooLargeError."""
    text = json.dumps(
        {"format": FORMAT, **attrs.asdict(document, recurse=False)},
        ensure_ascii=False,
        allow_nan=False,
        separators=(",", ":"),
    )
    try:
        data = text.encode()
    except UnicodeEncodeError as why:
        raise InvalidConfigError([f"a string cannot be written as UTF-8: {why}"]) from why
    if len(data) > MAX_BYTES:
        raise TooLargeError(f"{len(data)} bytes: the limit is {MAX_BYTES}")
    return data


def decode(data: bytes) -> Document:
    """Raises FormatError."""
    try:
        plain = json.loads(data, parse_constant=_no_constant)
    except (ValueError, RecursionError) as why:
        raise FormatError(f"not JSON: {why}") from why
    if not isinstance(plain, dict) or plain.pop("format", None) != FORMAT:
        raise FormatError(f"not written by a ConfigPublisher, in format {FORMAT}")
    values = plain.get("values")
    if not isinstance(values, dict):
        raise FormatError("not a configuration: values are no mapping")
    try:
        return Document(**attrs.asdict(Schema(Header).read(plain)), values=values)
    except InvalidConfigError as why:
        raise FormatError(f"not a configuration: {why}") from why


def _no_constant(name: str) -> float:
    raise ValueError(f"{name} is not JSON")


def history_name(revision: int) -> str:
    return f"{revision:010d}"


def revision_of(name: str) -> int | None:
    """None if this is not the name of a znode of history."""
    return int(name) if len(name) == 10 and name.isascii() and name.isdigit() else None


# --- what a subscriber does with what it read ---------------------------------------------------


@attrs.frozen
class Good(Generic[T]):
    """The last good document of a subscriber, and the znode that held it."""

    node: Node
    document: Document
    published: Published[T]


def judge(last: Good[T] | None, data: bytes, node: Node, schema: Schema[T]) -> Good[T] | bool:
    """The document in that version of the znode; if it is not new, whether `last` is in force.

    Raises FormatError, InvalidConfigError: the revision in force cannot be used."""
    if last is not None and last.node.born == node.born and last.node.version >= node.version:
        # Never go back: a server that lags behind may show an older version.
        return last.node == node
    if not data and node.version == 0:
        return last is None
    return examine(data, node, schema)


def examine(data: bytes, node: Node, schema: Schema[T]) -> Good[T]:
    """Raises FormatError, InvalidConfigError."""
    document = decode(data)
    if document.revision != node.version:
        raise FormatError(
            f"revision {document.revision} does not match version {node.version} of its znode"
        )
    return Good(node, document, published(document, schema))
