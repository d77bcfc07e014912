"""Tables in parts, compared with a plain dictionary, with and without copies under way."""

import random

import pytest

from zkpy.state import table as tables
from zkpy.state.table import PART, Copy, Row, ZnodeTable
from zkpy.state.znode import OVERHEAD_BYTES

PATHS = [f"/{number}" for number in range(30)] + [f"/1/{number}" for number in range(10)]
MANY = [f"/many/{number:05}" for number in range(3 * PART)]


class Twins:
    """A table and a dictionary with the same content, and copies with their expected rows."""

    def __init__(self, seed: int, fixed: list[str] | None = None) -> None:
        self.rng = random.Random(seed)
        self.plain: dict[str, bytes] = dict.fromkeys(fixed or [], b"")
        self.table = ZnodeTable(self.plain.items())
        self.paths = PATHS + (fixed or [])[:: PART // 20]
        self.copies: list[tuple[Copy[bytes], list[Row]]] = []

    def change(self) -> None:
        path = self.rng.choice(self.paths)
        if path in self.plain and self.rng.random() < 0.5:
            del self.plain[path], self.table[path]
        else:
            self.plain[path] = self.table[path] = self.rng.randbytes(3)

    def update(self) -> None:
        rows = [(path, self.rng.randbytes(3)) for path in self.rng.choices(self.paths, k=5)]
        self.plain.update(rows)
        self.table.update(rows)

    def copy(self) -> None:
        self.copies.append((self.table.copy(), list(self.plain.items())))

    def advance(self) -> None:
        if self.copies:
            self.rng.choice(self.copies)[0].advance(self.rng.randrange(30))

    def give_up(self) -> None:
        if self.copies and not self.copies[-1][0].complete:
            self.copies.pop()[0].give_up()

    def compare(self) -> None:
        for path in self.paths:
            assert self.table.get(path) == self.plain.get(path)
            assert (path in self.table) == (path in self.plain)
        branch = [znode for path, znode in self.plain.items() if path == "/1" or path[:3] == "/1/"]
        size = sum(map(len, branch)) - OVERHEAD_BYTES * len(branch)
        assert list(self.table.measure("/1"))[-1] == (len(branch), size)


STEPS = [Twins.change] * 20 + [Twins.advance] * 6 + [Twins.copy] * 2 + [Twins.update, Twins.give_up]


@pytest.mark.parametrize("seed", range(20))
def test_a_small_table_equals_a_dictionary_during_copies(seed: int) -> None:
    twins = Twins(seed)
    for _ in range(400):
        twins.rng.choice(STEPS)(twins)
        twins.compare()
        assert len(twins.table) == len(twins.plain)
    assert len(twins.copies) > 10
    for copy, expected in twins.copies:
        assert list(copy.rows()) == expected, "the order counts too"
    assert list(twins.table.items()) == list(twins.plain.items())


@pytest.mark.parametrize("seed", range(3))
def test_a_table_with_several_parts_equals_a_dictionary_during_copies(seed: int) -> None:
    twins = Twins(seed, MANY)
    assert len(twins.table.parts()) > 2
    for _ in range(40):
        twins.rng.choice(STEPS)(twins)
        twins.compare()
    for copy, expected in twins.copies:
        assert sorted(copy.rows()) == sorted(expected)
    assert sorted(twins.table.items()) == sorted(twins.plain.items())
    assert len(twins.table) == len(twins.plain)


def test_a_part_is_split_before_it_is_large() -> None:
    """Also while a copy is under way, which has the rows of its beginning."""
    table = ZnodeTable((path, b"") for path in MANY[:PART])
    early = table.copy()
    for path in MANY[PART : 2 * PART]:
        table[path] = b""
    late = table.copy()
    for path in MANY[2 * PART :]:
        table[path] = b""
    assert max(len(part.rows) for part in table.parts()) <= PART
    assert sorted(table) == MANY
    assert [path for path, _ in early.rows()] == MANY[:PART]
    assert sorted(path for path, _ in late.rows()) == MANY[: 2 * PART]


def test_a_visit_has_each_key_that_stays_once_while_parts_are_split() -> None:
    table = ZnodeTable((path, b"") for path in MANY[: PART + 1])
    visit = table.visit()
    seen = [next(visit)]
    table.update((path, b"") for path in MANY[PART + 1 :])
    seen += visit
    assert len(seen) == len(set(seen)) and set(seen) >= set(MANY[: PART + 1])


def test_names_that_differ_in_their_last_characters_alone_stay_together() -> None:
    """To part them from all others would take a place for each name, or more."""
    letters = [chr(number) for number in range(0x21, 0x7F)]
    names = [f"/name{one}{two}" for one in letters for two in letters]
    table = ZnodeTable((name, name.encode()) for name in names)
    others = [f"/{number}/ab" for number in range(3 * PART)]
    table.update((name, name.encode()) for name in others)
    assert 3 < len(table.parts()) < 20
    assert len(table._places) <= 2 * tables._SPREAD * len(table.parts())
    assert sorted(table.items()) == sorted((name, name.encode()) for name in names + others)
    assert all(table.get(name) == name.encode() for name in names)


def test_names_with_other_characters_than_ascii_are_spread() -> None:
    """Their last two could be all that differs between a million of them."""
    letters = [chr(0x4E00 + number) for number in range(150)]
    names = [f"/name{one}{two}" for one in letters for two in letters]
    table = ZnodeTable((name, name.encode()) for name in names)
    assert max(len(part.rows) for part in table.parts()) <= PART
    assert sorted(table) == sorted(names)


def test_a_copy_that_is_given_up_leaves_everything() -> None:
    twins = Twins(7, MANY)
    copy = twins.table.copy()
    copy.advance(3)
    twins.change()
    copy.give_up()
    assert copy.complete and not list(copy.rows())
    copy.give_up()
    twins.change()
    twins.compare()


def test_a_missing_path_raises_key_error() -> None:
    table = ZnodeTable([("/a", b"a"), ("/b", b"b")])
    del table["/a"]
    for path in ("/a", "/c"):
        assert table.pop(path) is None
        with pytest.raises(KeyError):
            del table[path]
        with pytest.raises(KeyError):
            table[path]
    assert list(table.values()) == [table.pop("/b")]
    assert not table


def test_the_small_dictionary_stays_bounded() -> None:
    table = ZnodeTable((path, b"") for path in MANY)
    for _ in range(tables._MISSES):
        for path in MANY:
            assert table.get(path) == b""
            assert len(table._near) <= tables._NEAR_MAX
    assert table._near
