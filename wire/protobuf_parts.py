"""Decodes messages with very many fields in parts, between which the caller may do other work.

The format is that of `wire.protobuf`, which reads each part.
"""

from collections.abc import Iterator
from typing import Any, Final

from zkpy.wire.protobuf import DEPTH_MAX, FIELDS_A_PART, decode_part, measure, read_varint
from zkpy.wire.protobuf_message import Message, layout_of

_OPENING_WEIGHT: Final = FIELDS_A_PART // 8
"""To count fields takes an eighth of the time that reading them takes, or less."""


def decode_into(message: Message, raw: bytes) -> Iterator[int]:
    """Give an empty message the fields in `raw`; yields how many each part had.
    RemoteProtocolError if `raw` is no such message."""
    return _fill(message, raw, 0, len(raw), DEPTH_MAX)


def _fill(message: Message, raw: bytes, pos: int, end: int, depth: int) -> Iterator[int]:
    layout = layout_of(type(message))
    while pos < end:
        stop, room = measure(layout, raw, pos, end, depth, FIELDS_A_PART)
        if stop > pos:
            _merge(message, vars(decode_part(layout, raw, pos, stop, depth)))
            yield FIELDS_A_PART - room
        else:  # the next field is a message with too many fields of its own
            tag, pos = read_varint(raw, pos, end)
            size, pos = read_varint(raw, pos, end)
            field, stop = layout.by_number[tag >> 3], pos + size
            assert field.message is not None
            inner = field.message.make()
            _merge(message, {field.name: [inner] if field.is_repeated else inner})
            yield _OPENING_WEIGHT
            yield from _fill(inner, raw, pos, stop, depth - 1)
        pos = stop


def _merge(message: Message, later: dict[str, Any]) -> None:
    """Repeated fields grow; of others, the last one counts."""
    fields = vars(message)
    for name, value in later.items():
        if isinstance(value, list) and name in fields:
            fields[name] += value
        else:
            fields[name] = value
