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
znode that another program wrote is noticed. A restore repeats revisions and versions, so only the
whole document, with its id, tells whether a subscriber has seen it before.

A *plain* znode holds the values alone, as another tool writes them.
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


_HEADER: Final = Schema(Header)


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


def encode(document: Document, most: float = MAX_BYTES) -> bytes:
    """Raises TooLargeError, InvalidConfigError."""
    plain = {"format": FORMAT, **attrs.asdict(document, recurse=False)}
    try:
        text = json.dumps(plain, ensure_ascii=False, allow_nan=False, separators=(",", ":"))
        data = text.encode()
    except ValueError as why:
        raise InvalidConfigError([f"a value cannot be written as JSON in UTF-8: {why}"]) from why
    if len(data) > most:
        raise TooLargeError(f"{len(data)} bytes: the limit is {most}")
    return data


def decode(data: bytes) -> Document:
    """Raises FormatError."""
    plain = _parse(data)
    if not isinstance(plain, dict) or plain.pop("format", None) != FORMAT:
        raise FormatError(
            f"not written by a ConfigPublisher, in format {FORMAT}: to follow the JSON of another"
            " tool, subscribe with plain=True"
        )
    values = plain.get("values")
    if not isinstance(values, dict):
        raise FormatError("not a configuration: values are no mapping")
    try:
        header = _HEADER.read(plain)
    except InvalidConfigError as why:
        raise FormatError(f"not a configuration: {why}") from why
    return Document(header.revision, header.id, header.at, header.by, header.note, values)


def decode_version(data: bytes, version: int) -> Document:
    """The document in that version of a publisher's znode.  Raises FormatError."""
    document = decode(data)
    if document.revision != version:
        raise FormatError(
            f"revision {document.revision} does not match version {version} of its znode"
        )
    return document


def decode_plain(data: bytes, version: int, at: int) -> Document:
    """The document that a plain znode stands for.  Its first version, 0, is revision 1.  Raises
    FormatError."""
    values = _parse(data)
    if not isinstance(values, dict):
        raise FormatError("not a JSON object")
    if values.keys() == {"format", *attrs.fields_dict(Document)}:
        # A schema ignores unknown keys, so all fields would get their defaults.
        raise FormatError("written by a ConfigPublisher: subscribe without plain=True")
    return Document(version + 1, "", at, "", "", values)


def _parse(data: bytes) -> Any:
    try:
        return json.loads(data, parse_constant=_no_constant)
    except (ValueError, RecursionError) as why:
        raise FormatError(f"not JSON: {why}") from why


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


def examine(data: bytes, node: Node, schema: Schema[T]) -> Good[T]:
    """Raises FormatError, InvalidConfigError."""
    document = decode_version(data, node.version)
    return Good(node, document, published(document, schema))
