"""Protocol Buffers, the serialisation of gRPC: messages to bytes and back.

A message is its fields in any order.  Each begins with a tag, number << 3 | wire type:

    0  varint       seven bits a byte, the lowest first; int64 in two's complement, bool, enums
    2  length       varint byte count, then bytes, UTF-8, a message, or packed varints
    1, 5            8 and 4 bytes; no message here has them

A field with its default value is left out.  Fields with unknown numbers are skipped, so that
newer clients can send more than this server reads.

`Message`, in `wire.protobuf_message`, is the base class of messages, which are declared by their
fields.  These functions read that declaration from a `Layout`, one for each class.  They trust no
length:  each is compared with the bytes left.
"""

from typing import Any, Final

from librt.strings import BytesWriter
from mypy_extensions import i64

from zkpy.wire.errors import RemoteProtocolError

INT64: Final = 0
UINT64: Final = 1
UINT32: Final = 2
BOOL: Final = 3
BYTES: Final = 4
TEXT: Final = 5
MESSAGE: Final = 6
PACKED: Final = 7
"""A message that stays as its bytes: `KeyValue` is stored, sent and compared that way."""

DEPTH_MAX: Final = 64
"""Messages within messages; a transaction takes two for each transaction within it."""
FIELDS_MAX: Final = 2000
"""The most fields of a request that is no transaction.  They take about 1 ms to read."""


class FieldLayout:
    """How one field of a message is encoded.

    `message` is the layout of the messages that the field holds, or None.  `names` are those of an
    enum's numbers.
    """

    __slots__ = ("default", "is_repeated", "kind", "message", "name", "names", "number", "tag")

    def __init__(
        self, name: str, number: int, kind: int, is_repeated: bool, default: object
    ) -> None:
        self.name = name
        self.number = number
        self.kind: i64 = kind
        self.is_repeated = is_repeated
        self.default = default
        self.tag = encode_varint(number << 3 | (0 if kind < BYTES else 2))
        self.message: Layout | None = None
        self.names: dict[int, str] = {}


class Layout:
    """The fields of a class of messages, by number and in order. `make` is the class."""

    __slots__ = ("by_number", "fields", "make")

    def __init__(self, make: type, fields: list[FieldLayout]) -> None:
        self.make = make
        self.fields = fields
        self.by_number: dict[int, FieldLayout] = {field.number: field for field in fields}


# --- writing


def write_varint(out: BytesWriter, value: i64) -> None:
    if 0 <= value < 0x80:
        out.append(value)
        return
    # The first seven bits, then the sign's copies that a shift to the right brings in, cut off.
    rest: i64 = (value >> 7) & 0x1FFFFFFFFFFFFFF
    out.append(value & 0x7F | 0x80)
    while rest > 0x7F:
        out.append(rest & 0x7F | 0x80)
        rest >>= 7
    out.append(rest)


def size_of_varint(value: i64) -> i64:
    """How many bytes `write_varint` writes for a number that is not negative."""
    size: i64 = 1
    while value > 0x7F:
        value >>= 7
        size += 1
    return size


def encode_varint(value: int) -> bytes:
    out = BytesWriter()
    write_varint(out, value)
    return out.getvalue()


def encode(layout: Layout, message: object) -> bytes:
    """The message's bytes."""
    out = BytesWriter()
    for field in layout.fields:
        value: object = getattr(message, field.name)
        if value is field.default or value == field.default:
            continue
        if not field.is_repeated:
            _write_field(out, field, value)
        else:
            _write_items(out, field, value)
    return out.getvalue()


def _write_items(out: BytesWriter, field: FieldLayout, values: Any) -> None:
    """A repeated field."""
    if field.kind == PACKED:
        tag = field.tag
        for data in values:
            size: i64 = len(data)
            out.write(tag)
            write_varint(out, size)
            out.write(data)
    elif field.kind >= BYTES:
        for item in values:
            _write_field(out, field, item)
    elif values:
        _write_packed(out, field, values)


def _write_field(out: BytesWriter, field: FieldLayout, value: object) -> None:
    out.write(field.tag)
    kind = field.kind
    if kind < BYTES:
        write_varint(out, _to_i64(value))
        return
    if kind == MESSAGE:
        assert field.message is not None
        data = encode(field.message, value)
    elif kind == TEXT:
        assert isinstance(value, str)
        data = value.encode()
    else:
        assert isinstance(value, bytes)
        data = value
    write_varint(out, len(data))
    out.write(data)


def _write_packed(out: BytesWriter, field: FieldLayout, values: object) -> None:
    """Numbers, all in one field."""
    inner = BytesWriter()
    for value in values:  # type: ignore[attr-defined]
        write_varint(inner, _to_i64(value))
    data = inner.getvalue()
    out.write(encode_varint(field.number << 3 | 2))
    write_varint(out, len(data))
    out.write(data)


def _to_i64(value: object) -> i64:
    """A number as the 64 bits that are sent: those of an uint64 may look negative."""
    assert isinstance(value, int)
    return signed(value)


def signed(number: int) -> int:
    """Only compiled code wraps numbers at 64 bits by itself.  A comparison with 2^63 would make an
    object of each number there, and the shift does not."""
    return number - (1 << 64) if number >> 63 > 0 else number


# --- reading


def read_varint(raw: bytes, pos: i64, end: i64) -> tuple[i64, i64]:
    """The number at `pos`, and the position behind it, which is `end` at most."""
    value: i64 = 0
    shift: i64 = 0
    while pos < end:
        byte: i64 = raw[pos]
        pos += 1
        value |= (byte & 0x7F) << shift
        if byte < 0x80:
            return value, pos
        shift += 7
        if shift > 63:
            raise RemoteProtocolError("a varint of more than ten bytes")
    raise RemoteProtocolError("the message ends within a varint")


def decode(layout: Layout, raw: bytes) -> object:
    """The message that `raw` is; RemoteProtocolError if it is none."""
    return decode_part(layout, layout.make(), raw, 0, len(raw), DEPTH_MAX)


def decode_part(layout: Layout, made: object, raw: bytes, pos: i64, end: i64, depth: i64) -> object:
    """Give `made` the fields from `pos` to `end`, with messages up to `depth`; returns it."""
    if depth == 0:
        raise RemoteProtocolError(f"messages nested more than {DEPTH_MAX} deep")
    lists: dict[str, list[object]] | None = None
    while pos < end:
        tag, pos = read_varint(raw, pos, end)
        field = layout.by_number.get(tag >> 3)
        wire: i64 = tag & 7
        if field is None or not _fits(field, wire):
            pos = _skip(raw, pos, end, tag)
            continue
        if wire == 0:
            number, pos = read_varint(raw, pos, end)
            value = _to_python(field.kind, number)
        else:
            size, pos = read_varint(raw, pos, end)
            stop = pos + size
            if size < 0 or size > end - pos:
                raise RemoteProtocolError(f"a length of {size} with {end - pos} bytes left")
            if field.kind < BYTES:
                items = _read_packed(field.kind, raw, pos, stop)
                lists = lists if lists is not None else {}
                lists.setdefault(field.name, []).extend(items)
                pos = stop
                continue
            if field.kind == MESSAGE:
                assert field.message is not None
                value = decode_part(field.message, field.message.make(), raw, pos, stop, depth - 1)
            elif field.kind == TEXT:
                value = _read_text(raw[pos:stop])
            else:
                value = raw[pos:stop]
            pos = stop
        if field.is_repeated:
            lists = lists if lists is not None else {}
            lists.setdefault(field.name, []).append(value)
        else:
            setattr(made, field.name, value)
    if lists is not None:
        for name, found in lists.items():
            setattr(made, name, found)
    return made


def has_too_many_fields(layout: Layout, raw: bytes) -> bool:
    """Whether a message has more than `FIELDS_MAX` fields, with those of the messages within it."""
    end = len(raw)
    return end > 2 * FIELDS_MAX and _room_left(layout, raw, 0, end, DEPTH_MAX, FIELDS_MAX) < 0


def _room_left(layout: Layout, raw: bytes, pos: i64, end: i64, depth: i64, room: i64) -> i64:
    """`room` less the number of fields from `pos` to `end`.  The count stops below zero."""
    if depth == 0:
        raise RemoteProtocolError(f"messages nested more than {DEPTH_MAX} deep")
    while pos < end and room >= 0:
        tag, at = read_varint(raw, pos, end)
        pos = _skip(raw, at, end, tag)
        field = layout.by_number.get(tag >> 3)
        room -= 1
        if field is not None and field.message is not None and tag & 7 == 2:
            at = read_varint(raw, at, end)[1]
            room = _room_left(field.message, raw, at, pos, depth - 1, room)
    return room


def _fits(field: FieldLayout, wire: i64) -> bool:
    """Numbers in a repeated field may come one by one or packed."""
    if field.kind < BYTES:
        return wire == 0 or (wire == 2 and field.is_repeated)
    return wire == 2


def _to_python(kind: i64, number: i64) -> object:
    if kind == BOOL:
        return number != 0
    value: int = number
    if kind == UINT32:
        return value & 0xFFFFFFFF
    if kind == UINT64:
        return value & 0xFFFFFFFFFFFFFFFF
    return signed(value)


def _read_packed(kind: i64, raw: bytes, pos: i64, end: i64) -> list[object]:
    items: list[object] = []
    while pos < end:
        number, pos = read_varint(raw, pos, end)
        items.append(_to_python(kind, number))
    return items


def _read_text(data: bytes) -> str:
    try:
        return data.decode()
    except UnicodeDecodeError as error:
        raise RemoteProtocolError(f"malformed text: {error}") from None


def _skip(raw: bytes, pos: i64, end: i64, tag: i64) -> i64:
    """The position behind a field that this server does not know."""
    wire: i64 = tag & 7
    if tag >> 3 <= 0:
        raise RemoteProtocolError(f"a field with the number {tag >> 3}")
    if wire == 0:
        return read_varint(raw, pos, end)[1]
    size: i64 = 0
    if wire == 2:
        size, pos = read_varint(raw, pos, end)
    elif wire == 1:
        size = 8
    elif wire == 5:
        size = 4
    else:
        raise RemoteProtocolError(f"a field of the wire type {wire}")
    if size < 0 or size > end - pos:
        raise RemoteProtocolError(f"a length of {size} with {end - pos} bytes left")
    return pos + size
