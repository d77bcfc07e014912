"""Searches among the ancestors of a path give what a look at each ancestor would give."""

import itertools
import random

from zkpy.state import paths
from zkpy.state.ancestors import PathSet
from zkpy.state.tree import DataTree

NAMES = "a", "ab", "b"
PATHS = ["/" + "/".join(each) for n in range(5) for each in itertools.product(NAMES, repeat=n)]


def test_a_set_finds_its_members_above_a_path():
    rng, members, held = random.Random(1), PathSet(), set()
    texts = [*PATHS, "", "a", "/a/", "//", "/a//b", "//a"]
    for _ in range(1500):
        is_removed = len(held) > rng.randrange(12)
        text = rng.choice(sorted(held) if is_removed else texts)
        (members.remove if is_removed else members.add)(text)
        (held.remove if is_removed else held.add)(text)
        for path in rng.sample(PATHS, 10):
            assert members.above(path) == [each for each in paths.lineage(path) if each in held]
    for text in held:
        members.remove(text)
    assert not members._top.below


def test_the_nearest_znode_is_the_first_ancestor_that_exists():
    tree = DataTree.founded()
    for path in paths.lineage("/a/ab/b"):
        tree.nodes[path] = b"znode"
    for path in [*PATHS, "/a/", "/a//ab", "/a/ab" + "/x" * 1000, "/a/ab/b/" + "x" * 1000 + "/y"]:
        assert tree.nearest(path) == next(
            each for each in paths.lineage(path) if each in tree.nodes
        )
