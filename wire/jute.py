"""Jute, ZooKeeper's serialisation: the types of fields, and functions that write and read them.

A record is its fields in order, big-endian, without tags:

    int32, int64    4 and 8 bytes, two's complement
    boolean         1 byte; any value but 0 is true
    ustring         int32 byte count, UTF-8; count -1 (null) reads as ""
    buffer          int32 byte count, bytes; count -1 is None
    vector[X]       int32 item count, items; count -1 (null) reads as []
    a record        its fields

A record is declared as a dataclass with the base class `Record`, and needs no code of its own; see
`wire.records`.  The few in `wire.hot_records` have some, for speed.

Readers take the received bytes, a position, and the end of the packet. They trust no count: they
compare each with the bytes left before `end`, so that hostile counts allocate nothing.
"""

from collections.abc import Callable
from inspect import get_annotations
from typing import Annotated, Any, Final, Self, TypeAlias, get_args, get_origin

from librt.strings import BytesWriter, read_i32_be, read_i64_be, write_i32_be, write_i64_be
from mypy_extensions import i64, mypyc_attr

from zkpy.wire.errors import RemoteProtocolError

int32: TypeAlias = Annotated[int, "int32"]
int64: TypeAlias = Annotated[int, "int64"]
boolean: TypeAlias = Annotated[bool, "boolean"]
ustring: TypeAlias = Annotated[str, "ustring"]
buffer: TypeAlias = Annotated[bytes | None, "buffer"]
optional_boolean: TypeAlias = Annotated[bool | None, "optional_boolean"]
"""The last field of a record: None when the bytes end before it (readOnly, ZooKeeper 3.4)."""
vector = list

_NULL: Final = -1


@mypyc_attr(allow_interpreted_subclasses=True)
class Record:
    """Fields that are sent together."""

    __slots__ = ()

    def write(self, out: BytesWriter) -> None:
        """Append the record's bytes; ValueError for an int too large for its field."""
        for name, codec in _fields_of(type(self)):
            codec.write(out, getattr(self, name))

    def encode(self) -> bytes:
        """The record's bytes; ValueError for an int too large for its field."""
        out = BytesWriter()
        self.write(out)
        return out.getvalue()

    @classmethod
    def decode(cls, raw: bytes, pos: i64, end: i64) -> tuple[Self, i64]:
        """The record at `pos` and the position behind it, at most `end`."""
        values: list[object] = []
        for _, codec in _fields_of(cls):
            value, pos = codec.read(raw, pos, end)
            values.append(value)
        return cls(*values), pos

    @classmethod
    def parse(cls, raw: bytes, pos: int, end: int) -> Self:
        """The record that fills `raw[pos:end]`; RemoteProtocolError for any byte left over."""
        made, behind = cls.decode(raw, pos, end)
        if behind != end:
            raise refuse_end(behind, end)
        return made

    def __reduce__(self) -> tuple[type[Self], tuple[object, ...]]:
        """For `copy` and `pickle`, which cannot look into compiled objects."""
        names: tuple[str, ...] = getattr(self, "__match_args__", ())
        return type(self), tuple([getattr(self, name) for name in names])


def refuse_count(count: int, left: int) -> RemoteProtocolError:
    return RemoteProtocolError(f"a length of {count} with {left} bytes left")


def refuse_end(pos: int, end: int) -> RemoteProtocolError:
    return RemoteProtocolError(f"the record ends at byte {pos}, its packet at byte {end}")


# --- writing


def write_boolean(out: BytesWriter, value: bool) -> None:
    out.append(value)


def write_ustring(out: BytesWriter, text: str) -> None:
    encoded = text.encode()
    write_i32_be(out, len(encoded))
    out.write(encoded)


def write_buffer(out: BytesWriter, data: bytes | None) -> None:
    if data is None:
        write_i32_be(out, _NULL)
    else:
        write_i32_be(out, len(data))
        out.write(data)


def write_optional_boolean(out: BytesWriter, value: bool | None) -> None:
    if value is not None:
        out.append(value)


# --- reading: the value at `pos`, and the position behind it, which is `end` at most


def read_int32(raw: bytes, pos: i64, end: i64) -> tuple[int, i64]:
    behind = pos + 4
    if behind > end:
        raise refuse_end(behind, end)
    return read_i32_be(raw, pos), behind


def read_int64(raw: bytes, pos: i64, end: i64) -> tuple[int, i64]:
    behind = pos + 8
    if behind > end:
        raise refuse_end(behind, end)
    return read_i64_be(raw, pos), behind


def read_boolean(raw: bytes, pos: i64, end: i64) -> tuple[bool, i64]:
    behind = pos + 1
    if behind > end:
        raise refuse_end(behind, end)
    return raw[pos] != 0, behind


def read_optional_boolean(raw: bytes, pos: i64, end: i64) -> tuple[bool | None, i64]:
    return read_boolean(raw, pos, end) if pos < end else (None, pos)


def read_ustring(raw: bytes, pos: i64, end: i64) -> tuple[str, i64]:
    size, start = read_size(raw, pos, end)
    if size <= 0:
        return "", start
    stop = start + size
    try:
        return raw[start:stop].decode(), stop
    except UnicodeDecodeError as error:
        raise RemoteProtocolError(f"malformed text: {error}") from None


def read_buffer(raw: bytes, pos: i64, end: i64) -> tuple[bytes | None, i64]:
    size, start = read_size(raw, pos, end)
    if size < 0:
        return None, start
    stop = start + size
    return raw[start:stop], stop


def read_size(raw: bytes, pos: i64, end: i64) -> tuple[i64, i64]:
    """The size of a text or buffer, or the number of items in a vector, or -1 for null.

    Each item takes at least a byte, so there are no more than bytes left.
    """
    start = pos + 4
    if start > end:
        raise refuse_end(start, end)
    size: int = read_i32_be(raw, pos)
    if size < _NULL or size > end - start:
        raise refuse_count(size, end - start)
    return size, start


# --- records without code of their own


class Codec:
    """How the values of a type are written and read."""

    __slots__ = ("read", "write")

    def __init__(
        self,
        write: Callable[[BytesWriter, Any], None],
        read: Callable[[bytes, int, int], tuple[Any, int]],
    ) -> None:
        self.write = write
        self.read = read


_CODECS: Final[dict[str, Codec]] = {
    "int32": Codec(write_i32_be, read_int32),
    "int64": Codec(write_i64_be, read_int64),
    "boolean": Codec(write_boolean, read_boolean),
    "ustring": Codec(write_ustring, read_ustring),
    "buffer": Codec(write_buffer, read_buffer),
    "optional_boolean": Codec(write_optional_boolean, read_optional_boolean),
}
_fields: Final[dict[type[Record], list[tuple[str, Codec]]]] = {}


def _fields_of(record: type[Record]) -> list[tuple[str, Codec]]:
    """The names and codecs of a record's fields, made when they are first needed."""
    if record not in _fields:
        hints = get_annotations(record).items()
        _fields[record] = [(name, _codec_of(hint)) for name, hint in hints]
    return _fields[record]


def _codec_of(hint: Any) -> Codec:
    if get_origin(hint) is vector:
        return _vector_of(_codec_of(get_args(hint)[0]))
    if isinstance(hint, type) and issubclass(hint, Record):
        return Codec(_write_record, hint.decode)
    return _CODECS[hint.__metadata__[0]]


def _write_record(out: BytesWriter, record: Record) -> None:
    record.write(out)


def _vector_of(item: Codec) -> Codec:
    def write(out: BytesWriter, values: list[Any]) -> None:
        write_i32_be(out, len(values))
        for value in values:
            item.write(out, value)

    def read(raw: bytes, pos: int, end: int) -> tuple[list[Any], int]:
        values: list[Any] = []
        size, pos = read_size(raw, pos, end)
        for _ in range(size):
            value, pos = item.read(raw, pos, end)
            values.append(value)
        return values, pos

    return Codec(write, _read_texts if item is _CODECS["ustring"] else read)


def _read_texts(raw: bytes, pos: i64, end: i64) -> tuple[list[str], i64]:
    """As `_vector_of` would, but faster: a list of children may have 200,000."""
    texts: list[str] = []
    size, pos = read_size(raw, pos, end)
    for _ in range(size):
        text, pos = read_ustring(raw, pos, end)
        texts.append(text)
    return texts, pos
