"""Large structures are freed in parts, and what others still use stays as it is."""

from collections import deque
from itertools import pairwise

import pytest

from zkpy.replica.spent import FREED_AT_ONCE, free_some

COUNT = 3 * FREED_AT_ONCE


class Leaf:
    """Notes its end."""

    __slots__ = ("ends",)

    def __init__(self, ends):
        self.ends = ends

    def __del__(self):
        self.ends.append(None)


class Holder:
    def __init__(self, *held):
        self.held = held


def twice(leaves):
    rows = dict.fromkeys(leaves)
    return Holder(rows, [rows])


SHAPES = {
    "list": list,
    "keys": dict.fromkeys,
    "values": lambda leaves: dict(enumerate(leaves)),
    "nested": lambda leaves: Holder(deque([{"a": list(leaves)}])),
    "twice": twice,
}


@pytest.mark.parametrize("shape", SHAPES)
def test_each_call_frees_a_share(shape):
    ends, counts = [], [0]
    stack = [SHAPES[shape](Leaf(ends) for _ in range(COUNT))]
    while stack:
        free_some(stack)
        counts.append(len(ends))
    assert counts[-1] == COUNT
    assert max(after - before for before, after in pairwise(counts)) <= FREED_AT_ONCE


def test_what_has_another_reference_is_not_changed():
    rows, names = dict.fromkeys(range(COUNT)), list(range(COUNT))
    holder, reading = Holder(list(names)), iter(dict(rows).items())
    stack = [Holder(rows, names, holder, reading), rows, names]
    while stack:
        free_some(stack)
    assert len(rows) == len(names) == len(holder.held[0]) == len(list(reading)) == COUNT


def test_long_data_count_by_their_size():
    stack = [bytes(1 << 20) for _ in range(20)]
    free_some(stack)
    assert 10 < len(stack) < 20
