"""Consul's transactions that change many keys: they take effect as a whole, or not at all."""

from copy import deepcopy
from itertools import product

import pytest

from tests.state.keys.test_consul import ONE, TWO, many_locks, visible
from tests.state.keys.test_keyspace import load
from zkpy.wire.consul import Verb

FAILS = {"verb": Verb.GET, "key": b"none"}
STEPS = [
    {"verb": Verb.DESTROY_SESSION, "session": ONE},
    {"verb": Verb.CREATE_SESSION, "session": ONE, "ttl_s": 77},
    {"verb": Verb.CREATE_SESSION, "session": TWO},
    {"verb": Verb.DELETE_TREE, "key": b"0"},
]


@pytest.mark.parametrize(("first", "second"), [*product(STEPS, repeat=2)])
def test_a_transaction_that_changes_sessions_and_fails_leaves_nothing(first, second):
    store = many_locks(300, False)
    before, delays = visible(store.keys), deepcopy(store.keys.index.times)
    lock = {"verb": Verb.LOCK, "key": b"new", "session": ONE}
    assert store.do(first, second, lock, FAILS).errors
    assert visible(store.keys) == before and store.keys.index.times == delays
    assert (store.keys.granted, store.keys.ended) == ([], [])


@pytest.mark.parametrize("deletes", [False, True])
def test_the_end_of_a_session_with_many_locks_is_one_revision(deletes):
    store = many_locks(300, deletes)
    before = store.keys.revision
    assert store.works(Verb.DESTROY_SESSION, session=ONE)
    entries = store.read(Verb.GET_TREE).entries
    assert store.keys.revision == before + 1 and not store.keys.leases
    assert len(entries) == (300 if deletes else 600) and not any(each.session for each in entries)
    assert len(store.keys.index.times) == 300, "its own delays, and not those that were over"
    assert visible(load(store.keys, 50)[0]) == visible(store.keys)
