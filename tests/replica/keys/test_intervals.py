"""zkpy/replica/keys/intervals.py, against a list of ranges."""

import random

from zkpy.replica.keys.intervals import Intervals


def test_the_tree_finds_what_a_scan_finds(seed):
    rng, tree, ranges = random.Random(seed), Intervals(), {}
    keys = [b"%02d" % number for number in range(30)]
    for _ in range(2000):
        span = rng.choice(keys), rng.choice([None, *keys[::3]])
        if ranges.pop(span, False):
            tree.remove(*span)
        else:
            ranges[span] = True
            tree.add(*span, span)
        key = rng.choice(keys)
        covering = {(low, end) for low, end in ranges if low <= key and (not end or key < end)}
        found = tree.find(key)
        assert set(found) == covering and len(found) == len(covering)


def test_the_tree_stays_flat_when_ranges_come_in_order():
    tree = Intervals()
    for number in range(4096):
        tree.add(b"%05d" % number, b"%05dx" % number, number)
    for number in range(2048):
        tree.remove(b"%05d" % number, b"%05dx" % number)
    assert tree.find(b"03000a") == [3000]
    assert tree._root.height <= 16
