"""Decodes messages with very many fields in parts, between which the caller may do other work.

The format is that of `wire.protobuf`, which reads each part.
"""

from collections.abc import Iterator
from typing import Final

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
    lists: dict[str, list[object]] = {each.name: [] for each in layout.fields if each.is_repeated}
    while pos < end:
        stop, room = measure(layout, raw, pos, end, depth, FIELDS_A_PART)
        if stop > pos:
            decode_part(layout, message, raw, pos, stop, depth)
            _join(message, lists)
            yield FIELDS_A_PART - room
        else:  # the next field is a message with too many fields of its own
            tag, pos = read_varint(raw, pos, end)
            size, pos = read_varint(raw, pos, end)
            field, stop = layout.by_number[tag >> 3], pos + size
            assert field.message is not None
            inner = field.message.make()
            setattr(message, field.name, [inner] if field.is_repeated else inner)
            _join(message, lists)
            yield _OPENING_WEIGHT
            yield from _fill(inner, raw, pos, stop, depth - 1)
        pos = stop


def _join(message: Message, lists: dict[str, list[object]]) -> None:
    """A part has replaced repeated fields: put its items behind the earlier ones instead."""
    for name, items in lists.items():
        if (later := getattr(message, name)) is not items:
            items += later
            setattr(message, name, items)
