"""Messages as JSON, as gRPC's gateway writes and reads them.

Fields have their names in the protocol; in requests also in camel case.  Numbers of 64 bits are
strings, bytes are base64, enums are names, and defaults are left out.  Unknown fields are skipped.

Functions that read are generators, which yield between the items of a request.
"""

import binascii
import json
import re
from base64 import b64encode
from collections.abc import Iterable, Iterator, Sequence
from functools import cache
from typing import Any, Final, TypeVar

from zkpy.base.steps import Steps
from zkpy.state.keys.row import Fields, key_of
from zkpy.wire import protobuf
from zkpy.wire.etcd import KeyValue, LeaseStatus
from zkpy.wire.protobuf import FieldLayout, Layout
from zkpy.wire.protobuf_message import Message, layout_of

PIECE_SIZE: Final = 64 * 1024
MESSAGES_MAX: Final = 10_000
"""Messages in one text."""
_UNDERSCORE: Final = re.compile("_([a-z])")
_SPACE: Final = re.compile("[ \t\n\r]*")
_URL_SAFE: Final = str.maketrans("-_", "+/")
_dump = json.JSONEncoder(separators=(",", ":")).encode
_parse = json.JSONDecoder().raw_decode
_Kind = TypeVar("_Kind", bound=Message)


class JsonError(Exception):
    """The text is no JSON, or does not fit the message."""


# --- writing


def to_pieces(message: Message, head: str = "", tail: str = "") -> Iterator[bytes]:
    """The message's text between `head` and `tail`: one piece, or several if it is long."""
    text = head
    for part in _write(layout_of(type(message)), message):
        text += part
        if len(text) > PIECE_SIZE:
            yield text.encode()
            text = ""
    yield (text + tail).encode()


def _write(layout: Layout, message: object) -> Iterator[str]:
    between = "{"
    for field in layout.fields:
        value = getattr(message, field.name)
        if value == field.default or (field.is_repeated and not value):
            continue
        yield f'{between}"{field.name}":'
        between = ","
        yield from (_write_items if field.is_repeated else _write_value)(field, value)
    yield "{}" if between == "{" else "}"


def _write_items(field: FieldLayout, items: Sequence[Any]) -> Iterator[str]:
    has_rows, between = field.message is not None and field.message.make is KeyValue, "["
    for item in items:
        yield between
        between = ","
        if type(item) is LeaseStatus and item.ID:  # there may be many
            yield f'{{"ID":"{item.ID}"}}'
        elif has_rows:
            yield _row_to_json(item)
        else:
            yield from _write_value(field, item)
    yield "]"


def _row_to_json(row: bytes) -> str:
    """A stored row, of which there may be many."""
    fields = Fields(row)
    value, lease = fields.value, fields.lease
    return (
        f'{{"key":"{b64encode(key_of(row)).decode()}","create_revision":"{fields.created}",'
        f'"mod_revision":"{fields.modified}","version":"{fields.version}"'
        + (f',"value":"{b64encode(value).decode()}"' if value else "")
        + (f',"lease":"{lease}"}}' if lease else "}")
    )


def _write_value(field: FieldLayout, value: Any) -> Iterable[str]:
    kind, inner = field.kind, field.message
    if inner is not None:
        return _write(inner, protobuf.decode(inner, value) if kind == protobuf.PACKED else value)
    if field.names:
        return [_dump(field.names.get(value, value))]
    if kind in (protobuf.INT64, protobuf.UINT64):
        return [f'"{value}"']
    return [f'"{b64encode(value).decode()}"' if kind == protobuf.BYTES else _dump(value)]


# --- reading


def read_json(kind: type[_Kind], text: bytes) -> Steps[list[_Kind]]:
    """The messages in a text, one after the other; an empty text is one without fields."""
    messages: list[_Kind] = []
    try:
        rest = text.decode().strip()
        at = 0
        while at < len(rest):
            if len(messages) == MESSAGES_MAX:
                raise JsonError(f"a request has {MESSAGES_MAX} messages at most")
            value, at = _parse(rest, at)
            messages.append((yield from _read_message(layout_of(kind), value, kind.__name__)))
            at = space.end() if (space := _SPACE.match(rest, at)) else at
    except (ValueError, RecursionError) as error:
        raise JsonError(str(error)) from None
    return messages or [kind()]


def _read_message(layout: Layout, value: object, name: str) -> Steps[Any]:
    if not isinstance(value, dict):
        raise JsonError(f"{name} is {_show(value)}, not an object")
    made = layout.make()
    for field in layout.fields:
        found = value.get(field.name)
        if found is None:
            found = value.get(_camel(field.name))
        if found is None:
            continue
        if field.is_repeated and not isinstance(found, list):
            raise JsonError(f"{field.name} is {_show(found)}, not an array")
        items = []
        for item in found if field.is_repeated else [found]:
            yield
            items.append((yield from _read_value(field, item)))
        setattr(made, field.name, items if field.is_repeated else items[0])
    return made


@cache
def _camel(name: str) -> str:
    return _UNDERSCORE.sub(lambda found: found[1].upper(), name)


def _read_value(field: FieldLayout, value: Any) -> Steps[Any]:
    kind = field.kind
    if kind == protobuf.MESSAGE:
        assert field.message is not None
        return (yield from _read_message(field.message, value, field.name))
    if kind == protobuf.BYTES and isinstance(value, str):
        return _read_base64(field, value)
    if kind == protobuf.TEXT and isinstance(value, str):
        value.encode()  # raises a ValueError for half of a surrogate pair
        return value
    if kind == protobuf.BOOL and isinstance(value, bool):
        return value
    if kind < protobuf.BOOL:
        return _read_number(field, value)
    raise JsonError(f"{field.name} cannot be {_show(value)}")


def _read_base64(field: FieldLayout, text: str) -> bytes:
    """Both alphabets, with or without padding."""
    plain = text.rstrip("=").translate(_URL_SAFE)
    try:
        return binascii.a2b_base64(plain + "=" * (-len(plain) % 4), strict_mode=True)
    except ValueError:
        raise JsonError(f"{field.name} is {_show(text)}, not base64") from None


def _read_number(field: FieldLayout, value: Any) -> int:
    if isinstance(value, str):
        for number, name in field.names.items():
            if value == name:
                return number
        if field.names and not value.isdecimal():
            return 0  # a name that a later release may know
    try:
        number = int(value)
    except (TypeError, ValueError, OverflowError):
        raise JsonError(f"{field.name} cannot be {_show(value)}") from None
    low, high = (-(1 << 63), 1 << 63) if field.kind == protobuf.INT64 else (0, 1 << 64)
    cut = isinstance(value, float) and number != value
    if isinstance(value, bool) or cut or not low <= number < high:
        raise JsonError(f"{field.name} cannot be {_show(value)}")
    return number


def _show(value: object) -> str:
    text = json.dumps(value[:50] if isinstance(value, str | list) else value)
    return text if len(text) < 50 else text[:50] + "..."
