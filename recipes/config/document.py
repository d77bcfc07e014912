"""The documents of `zkpy.formats.configurations`, with the recipe's types and errors (pure).

A *plain* znode holds the values alone, as another tool writes them.
"""

from typing import Generic, TypeVar

import attrs

from zkpy.formats import configurations
from zkpy.formats.configurations import FORMAT as FORMAT
from zkpy.formats.configurations import HISTORY as HISTORY
from zkpy.formats.configurations import MAX_BYTES as MAX_BYTES
from zkpy.formats.configurations import Document as Document
from zkpy.formats.configurations import Header as Header
from zkpy.formats.configurations import history_name as history_name
from zkpy.formats.configurations import revision_of as revision_of
from zkpy.recipes.config.errors import FormatError, InvalidConfigError, TooLargeError
from zkpy.recipes.config.schema import Schema

T = TypeVar("T")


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
    try:
        data = configurations.encode(document)
    except ValueError as why:
        raise InvalidConfigError([f"a value cannot be written as JSON in UTF-8: {why}"]) from why
    if len(data) > most:
        raise TooLargeError(f"{len(data)} bytes: the limit is {most}")
    return data


def decode(data: bytes) -> Document:
    """Raises FormatError."""
    try:
        return configurations.decode(data)
    except ValueError as why:
        raise FormatError(str(why)) from None


def decode_version(data: bytes, version: int) -> Document:
    """The document in that version of a publisher's znode.  Raises FormatError."""
    document = decode(data)
    if document.revision != version:
        raise FormatError(
            f"revision {document.revision} does not match version {version} of its znode:"
            " another tool has written the znode, so publish the values again"
        )
    return document


def decode_plain(data: bytes, version: int, at: int) -> Document:
    """The document that a plain znode stands for.  Its first version, 0, is revision 1.  Raises
    FormatError."""
    try:
        values = configurations.parse(data)
    except ValueError as why:
        raise FormatError(str(why)) from None
    if not isinstance(values, dict):
        raise FormatError("not a JSON object")
    if configurations.is_document(values):
        # A schema ignores unknown keys, so all fields would get their defaults.
        raise FormatError("written by a ConfigPublisher: subscribe without plain=True")
    return Document(version + 1, "", at, "", "", values)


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
