"""Frees large structures in parts: the state before a SNAP, the tables of an earlier role.

CPython frees all that an object holds in the step that drops its last reference: 200 ms for a tree
of a million znodes.  So that reference goes on a stack, and each pass takes some objects off it.
What such an object refers to goes on the stack first, and outlives it.

An object that has another reference is dropped as it is.  So nothing changes for a request that
still reads an old tree, and no class has to say which of its parts are its own.
"""

from gc import get_referents
from sys import getrefcount
from typing import Any, Final

FREED_AT_ONCE: Final = 6000
"""Objects that one call takes off the stack, in about 1 ms."""
_BYTES_OF_OBJECT: Final = 1024
"""So many bytes of data count as one more."""
_FEW: Final = 128
"""A dictionary or list with more items is emptied by so many at a time."""
_ALONE: Final = 2
"""The references of the stack and of the argument of `getrefcount`."""


def free_some(stack: list[Any]) -> None:
    room = FREED_AT_ONCE
    while stack and room > 0:
        room -= 1
        kind = type(stack[-1])
        if kind is str or getrefcount(stack[-1]) > _ALONE:
            stack.pop()
        elif kind is bytes:
            room -= len(stack.pop()) // _BYTES_OF_OBJECT
        elif (kind is dict or kind is list) and len(stack[-1]) > _FEW:
            stack += _take_few(stack[-1])
        else:
            stack += get_referents(stack.pop())


def _take_few(items: dict[Any, Any] | list[Any]) -> list[Any]:
    if isinstance(items, dict):
        return [each for _ in range(_FEW) for each in items.popitem()]
    return [items.pop() for _ in range(_FEW)]
