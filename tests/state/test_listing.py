"""Encoded names of many children, against the plain encoding of the same names."""

import random

import pytest

from zkpy.state import listing, snapshot
from zkpy.state.apply import ReplicatedState
from zkpy.state.listing import NARROW, WIDE, Listing, vector_of
from zkpy.wire.records import OPEN_ACL, GetChildrenResponse
from zkpy.wire.txn import CreateTxn, DeleteTxn, TxnHeader

from .anew import chunks_of
from .driver import next_counter

HEADER = TxnHeader(1, 1, 1, 7, 1, 0)


def joined(made):
    return b"".join(made.blocks())


def encode_ustrings(names):
    """Without their count."""
    return GetChildrenResponse(names).encode()[4:]


def test_names_are_encoded_as_jute_strings():
    names = ["a", "", "größer", "x" * 300]
    assert listing.encode_names(names) == encode_ustrings(names)


@pytest.mark.parametrize("alphabet", ["ab", "ä ", "a" * 9])
def test_a_listing_holds_the_names_in_order_of_creation(seed, alphabet):
    """The names have few letters, so that many contain others."""
    rng = random.Random(seed)
    names = dict.fromkeys("".join(rng.choices(alphabet, k=rng.randint(1, 12))) for _ in "x" * 99)
    made = Listing(names)
    for _ in range(3000):
        name = "".join(rng.choices(alphabet, k=rng.choice((1, 2, 12, 40, 290))))
        if name in names:
            made.remove(name)
            del names[name]
        else:
            made.add(name)
            names[name] = None
    assert joined(made) == encode_ustrings(list(names))
    assert list(made) == list(names) and len(made) == len(names)
    for prefix in ("a", alphabet[:2], "none"):
        some = [name for name in names if name.startswith(prefix)]
        found = [listing.select(block, prefix.encode()) for block in made.blocks()]
        assert sum(count for count, _ in found) == len(some)
        assert b"".join(part for _, kept in found for part in kept) == encode_ustrings(some)
    for name in names:
        made.remove(name)
    assert joined(made) == b"" and not made


def state_with(count):
    state = ReplicatedState.founded()
    for number in range(count):
        create(state, f"/n{number}")
    return state


def create(state, path):
    txn = CreateTxn(path, b"", OPEN_ACL, 0, next_counter(state.tree.nodes["/"]))
    state.apply(state.zxid + 1, HEADER, txn)


def delete(state, path):
    state.apply(state.zxid + 1, HEADER, DeleteTxn(path))


def has_listing(state):
    return isinstance(state.tree.children_of("/"), Listing)


def check(state):
    names = list(state.tree.children_of("/"))
    expected = len(names).to_bytes(4, "big") + encode_ustrings(names) + b"stat"
    assert b"".join(vector_of(state.tree.children_of("/"), b"stat")) == expected


def test_a_parent_has_a_listing_while_it_has_many_children():
    state = state_with(WIDE - 2)
    assert not has_listing(state)
    create(state, "/more")
    assert has_listing(state)
    check(state)
    for number in range(NARROW):
        delete(state, f"/n{number}")
        create(state, f"/again{number}")
    check(state)
    while has_listing(state):
        check(state)
        delete(state, "/" + list(state.tree.children_of("/"))[-1])
    assert len(state.tree.children_of("/")) == NARROW - 1
    check(state)


def test_a_state_that_comes_by_snapshot_has_the_same_listings():
    state = state_with(WIDE * 3)
    loaded = snapshot.load(chunks_of(state, 700))
    for each in (state, loaded):
        delete(each, "/n7")
        create(each, "/new")
        check(each)
    assert has_listing(loaded)


def test_an_iteration_has_the_names_of_its_beginning():
    """`dump` lists the ephemerals of a session in steps, while the session goes on."""
    names = [f"/{number}" for number in range(WIDE + 10)]
    made = Listing(names)
    left = iter(made)
    first = next(left)
    for number in range(WIDE):
        made.add(f"/new{number}")
    made.remove(first)
    made.add(first)
    assert [first, *left] == names
