"""Frees long transactions and their answers, a part in each pass.

200,000 operations are a million objects, which take 40 ms to free.  So a caller that is done with
such a message adds it to a list, where its parts take its place.  No message is changed: if another
caller still uses it, it stays whole, and that caller adds it again.
"""

from collections.abc import Iterator
from itertools import islice
from typing import Final

from zkpy.wire.etcd import RequestOp, ResponseOp
from zkpy.wire.protobuf_message import Message, layout_of

ITEMS_A_PASS: Final = 4000
"""These take 1 to 2 ms.  A pass makes fewer."""
ITEMS_AT_ONCE: Final = 500
ROWS_AN_ITEM: Final = 20
"""The table holds a row, too, so to drop one is quick."""


def free_some(leftovers: list[object]) -> None:
    """Free a part of these messages, and lists of them."""
    room = ITEMS_A_PASS
    while leftovers and room > 0:
        room -= _take_apart(leftovers.pop(), leftovers)


def _take_apart(thing: object, parts: list[object]) -> int:
    """Add the parts that may be large; returns how many items that counts for."""
    if isinstance(thing, Message):
        fields = layout_of(type(thing)).fields
        parts += [getattr(thing, field.name) for field in fields if field.is_repeated]
    elif isinstance(thing, Iterator):
        if some := list(islice(thing, ITEMS_AT_ONCE)):
            parts += [some, thing]
        return len(some) // 4
    elif isinstance(thing, list) and thing:
        if isinstance(thing[0], bytes):
            return len(thing) // ROWS_AN_ITEM
        if len(thing) <= ITEMS_AT_ONCE:
            parts += filter(None, map(_within, thing))
            return len(thing)
        parts.append(iter(thing))
    return 2


def _within(item: object) -> Message | None:
    """What an operation or its answer holds, if that has lists."""
    if isinstance(item, ResponseOp):
        return item.response_txn or item.response_range or item.response_delete_range
    return item.request_txn if isinstance(item, RequestOp) else None
