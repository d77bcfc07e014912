"""The base class of protobuf messages, which are declared by their fields.

    class PutResponse(Message):
        header: Field[ResponseHeader | None, 1] = None
        prev_kv: Field[bytes, 2, KeyValue] = b""

`Field[type, number]` names the field's type and number; its value is the default.  A third argument
says more: `uint64` or `uint32` for unsigned numbers, an enum for its numbers' names in JSON, or a
class of messages that stay as bytes, unread.  Repeated fields are sequences.

A message holds only the fields that were set.  The others are the class's own, the defaults.
"""

from collections.abc import Sequence
from enum import IntEnum
from types import UnionType
from typing import Annotated as Field
from typing import Any, Self, dataclass_transform, get_args, get_origin, get_type_hints

from zkpy.wire import protobuf
from zkpy.wire.protobuf import FieldLayout, Layout

__all__ = ["Field", "Message", "uint32", "uint64"]


class uint64(int):
    """Marks an unsigned number."""


class uint32(int):
    """Marks an unsigned number of 32 bits, which is a number in JSON, too."""


_KINDS: dict[object, int] = {
    int: protobuf.INT64,
    bool: protobuf.BOOL,
    bytes: protobuf.BYTES,
    str: protobuf.TEXT,
}


@dataclass_transform(kw_only_default=True)
class Message:
    """Fields that are sent together."""

    def __init__(self, **fields: Any) -> None:
        for name, value in fields.items():
            if not hasattr(self, name):  # the class has the default of each field
                raise TypeError(f"{type(self).__name__} has no field {name}")
            setattr(self, name, value)

    def encode(self) -> bytes:
        return protobuf.encode(layout_of(type(self)), self)

    @classmethod
    def decode(cls, raw: bytes) -> Self:
        """The message that `raw` is; RemoteProtocolError if it is none."""
        made = protobuf.decode(layout_of(cls), raw)
        assert isinstance(made, cls)
        return made

    def __eq__(self, other: object) -> bool:
        return type(self) is type(other) and self.encode() == other.encode()

    __hash__ = None  # type: ignore[assignment]

    def __repr__(self) -> str:
        fields = [f"{name}={value!r}" for name, value in self.__dict__.items()]
        return f"{type(self).__name__}({', '.join(fields)})"


_layouts: dict[type, Layout] = {}


def layout_of(kind: type[Message]) -> Layout:
    """The layout of a class of messages, made when it is first needed."""
    known = _layouts.get(kind)
    if known is not None:
        return known
    hints = get_type_hints(kind, include_extras=True)
    fields = {name: _field_of(kind, name, hint) for name, hint in hints.items()}
    made = _layouts[kind] = Layout(kind, sorted(fields.values(), key=lambda each: each.number))
    for name, field in fields.items():
        # Afterwards, since a transaction holds transactions.
        if (inner := message_of(hints[name])) is not None:
            field.message = layout_of(inner)
    return made


def _field_of(kind: type, name: str, hint: Any) -> FieldLayout:
    number, *more = hint.__metadata__
    item, is_repeated = _item_of(hint)
    if is_message(item):
        code = protobuf.MESSAGE
    elif more and is_message(more[0]):
        code = protobuf.PACKED
    elif more and more[0] in (uint64, uint32):
        code = protobuf.UINT64 if more[0] is uint64 else protobuf.UINT32
    else:
        code = _KINDS[item]
    field = FieldLayout(name, number, code, is_repeated, getattr(kind, name))
    if more and issubclass(more[0], IntEnum):
        field.names = {each.value: each.name for each in more[0]}
    return field


def _item_of(hint: Any) -> tuple[Any, bool]:
    """The type of one value, and whether there may be many."""
    declared = hint.__origin__
    if get_origin(declared) is Sequence:
        return get_args(declared)[0], True
    if isinstance(declared, UnionType):
        return get_args(declared)[0], False
    return declared, False


def is_message(kind: object) -> bool:
    return isinstance(kind, type) and issubclass(kind, Message)


def message_of(hint: Any) -> type[Message] | None:
    """The class of the messages that a field holds, read or as bytes."""
    for kind in (_item_of(hint)[0], *hint.__metadata__[1:]):
        if is_message(kind):
            return kind  # type: ignore[no-any-return]
    return None
