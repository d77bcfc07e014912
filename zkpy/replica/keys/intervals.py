"""Ranges of keys, with a quick search for all that contain a key.

This is an interval tree: an AVL tree in the order of the ranges' starts, in which each node knows
the highest end below it.  A search leaves out each subtree whose ranges all end before the key.
"""

from typing import Generic, TypeVar

_Value = TypeVar("_Value")


class _Node(Generic[_Value]):
    __slots__ = ("end", "height", "highest_end", "left", "right", "start", "value")

    def __init__(self, start: bytes, end: bytes | None, value: _Value) -> None:
        self.start = start
        self.end = end
        self.value = value
        self.left: _Node[_Value] | None = None
        self.right: _Node[_Value] | None = None
        self.height = 1
        self.highest_end = end
        """The highest end in this subtree."""


class Intervals(Generic[_Value]):
    """Maps ranges to values.  A range includes its start but not its end; None is no end."""

    def __init__(self) -> None:
        self._root: _Node[_Value] | None = None

    def add(self, start: bytes, end: bytes | None, value: _Value) -> None:
        """Add a range, which must be new."""
        self._root = _insert(self._root, _Node(start, end, value))

    def remove(self, start: bytes, end: bytes | None) -> None:
        """Remove a range, which must exist."""
        self._root = _delete(self._root, start, end)

    def find(self, key: bytes) -> list[_Value]:
        """The values of the ranges that contain the key."""
        found: list[_Value] = []
        _search(self._root, key, found)
        return found


def _search(node: _Node[_Value] | None, key: bytes, found: list[_Value]) -> None:
    while node is not None and _is_below(key, node.highest_end):
        if key < node.start:
            node = node.left
            continue
        _search(node.left, key, found)
        if _is_below(key, node.end):
            found.append(node.value)
        node = node.right


def _is_below(key: bytes | None, end: bytes | None) -> bool:
    return key is not None and (end is None or key < end)


def _precedes(start: bytes, end: bytes | None, node: _Node[_Value]) -> bool:
    if start == node.start:
        return _is_below(end, node.end)
    return start < node.start


def _insert(node: _Node[_Value] | None, new: _Node[_Value]) -> _Node[_Value]:
    if node is None:
        return new
    if _precedes(new.start, new.end, node):
        node.left = _insert(node.left, new)
    else:
        node.right = _insert(node.right, new)
    return _balance(node)


def _delete(node: _Node[_Value] | None, start: bytes, end: bytes | None) -> _Node[_Value] | None:
    assert node is not None
    if _precedes(start, end, node):
        node.left = _delete(node.left, start, end)
    elif start != node.start or end != node.end:
        node.right = _delete(node.right, start, end)
    elif node.right is None:
        return node.left
    else:
        successor = node.right
        while successor.left is not None:
            successor = successor.left
        node.start = successor.start
        node.end = successor.end
        node.value = successor.value
        node.right = _delete(node.right, node.start, node.end)
    return _balance(node)


def _balance(node: _Node[_Value]) -> _Node[_Value]:
    """Returns the new top of a subtree in which one side has grown or shrunk by one level."""
    left = node.left
    right = node.right
    if left is not None and left.height > _height(right) + 1:
        if _height(left.right) > _height(left.left):
            node.left = _rotate_left(left)
        return _rotate_right(node)
    if right is not None and right.height > _height(left) + 1:
        if _height(right.left) > _height(right.right):
            node.right = _rotate_right(right)
        return _rotate_left(node)
    return _measure(node)


def _rotate_left(node: _Node[_Value]) -> _Node[_Value]:
    top = node.right
    assert top is not None
    node.right = top.left
    top.left = _measure(node)
    return _measure(top)


def _rotate_right(node: _Node[_Value]) -> _Node[_Value]:
    top = node.left
    assert top is not None
    node.left = top.right
    top.right = _measure(node)
    return _measure(top)


def _height(node: _Node[_Value] | None) -> int:
    if node is None:
        return 0
    return node.height


def _measure(node: _Node[_Value]) -> _Node[_Value]:
    node.height = 1 + max(_height(node.left), _height(node.right))
    node.highest_end = node.end
    for child in (node.left, node.right):
        if child is not None and _is_below(node.highest_end, child.highest_end):
            node.highest_end = child.highest_end
    return node
