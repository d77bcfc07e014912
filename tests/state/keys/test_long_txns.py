"""A transaction with much work takes several passes, and shows only in the last one."""

import random
import sys
import weakref
from contextlib import suppress
from functools import partial
from itertools import pairwise, product

import pytest
from zkpy.state.keys.plans import Plan

from tests.state.keys.test_consul import ONE, TWO, Store, assert_unchanged, many_locks, visible
from zkpy.replica.keys.watches import KeyWatches
from zkpy.state.keys import etcd_rules as etcd
from zkpy.state.keys import leftovers
from zkpy.state.keys.keyspace import Keyspace
from zkpy.state.keys.keyspaces import ETCD, Keyspaces, write
from zkpy.state.keys.work import ALL, FEW, ROWS_A_PASS, Later, Work
from zkpy.wire.consul import Verb
from zkpy.wire.etcd import (
    Compare,
    CompareResult,
    CompareTarget,
    DeleteRangeRequest,
    LeaseGrantRequest,
    PutRequest,
    RangeRequest,
    RequestOp,
    TxnRequest,
)
from zkpy.wire.txn import LEADER, TxnHeader

COUNT = 2 * ROWS_A_PASS
LEASE = 7
HEADER = TxnHeader(0, 0, LEADER, 0, 0, 0)


def name(number):
    return b"k%05d" % number


def put(number, lease=0):
    return RequestOp(request_put=PutRequest(key=name(number), value=b"v", lease=lease))


def get(start, end, **options):
    return RequestOp(request_range=RangeRequest(key=name(start), range_end=name(end), **options))


def delete(start, end):
    request = DeleteRangeRequest(key=name(start), range_end=name(end), prev_kv=True)
    return RequestOp(request_delete_range=request)


def nest(operations):
    return RequestOp(request_txn=TxnRequest(success=operations))


def filled():
    keys = Keyspace()
    etcd.apply(keys, LeaseGrantRequest(ID=LEASE, TTL=60))
    for start in range(0, COUNT, 100):
        puts = [put(number, LEASE * (number % 2)) for number in range(start, start + 100)]
        etcd.apply(keys, TxnRequest(success=puts))
    return keys


def in_passes(keys, act):
    """The answer, and the number of passes.  None but the last shows a change."""
    before, answer, passes = visible(keys), None, 0
    keys.work = Work()
    while answer is None:
        assert_unchanged(keys, before)
        keys.work.begin(ROWS_A_PASS)
        passes += 1
        with suppress(Later):
            answer = act()
    keys.work = None
    assert not keys.leases_differ
    return answer, passes


def compare(operations):
    keys, at_once, request = filled(), filled(), TxnRequest(success=operations)
    answer, passes = in_passes(keys, lambda: etcd.apply(keys, request))
    assert answer == etcd.apply(at_once, request)
    assert visible(keys) == visible(at_once)
    return passes


@pytest.mark.parametrize(
    "operations",
    [
        [put(COUNT, LEASE), delete(0, COUNT)],
        [delete(0, 10), delete(5, COUNT)],
        [put(1), get(0, COUNT), get(0, COUNT, revision=30)],
        [nest([put(60 * row + each, LEASE) for each in range(60)]) for row in range(60)],
        [get(start, start + FEW - 1) for start in range(30)],
    ],
    ids=["put and delete", "two deletes", "put and ranges", "nested", "many short ranges"],
)
def test_long_work_behind_the_first_operation_takes_passes(operations):
    assert compare(operations) > 2


def test_a_short_transaction_takes_one_pass():
    assert compare([put(1), get(0, COUNT, limit=1), delete(5, 500)]) == 1


@pytest.mark.parametrize("seed", range(10))
def test_passes_change_no_result(seed):
    rng = random.Random(seed)

    def draw(depth):
        start, end = sorted(rng.sample(range(COUNT + 10), 2))
        order = {"sort_order": rng.randrange(3), "sort_target": rng.randrange(5)}
        return rng.choice(
            [
                put(start, rng.choice([0, LEASE])),
                delete(start, min(end, start + 2 * FEW)),
                get(
                    start, end, revision=rng.choice([0, 20, 61]), limit=rng.choice([0, 5]), **order
                ),
                nest([draw(depth - 1) for _ in range(depth * 2)]),
            ]
        )

    compare([draw(2) for _ in range(8)])


@pytest.mark.parametrize("fails", [False, True])
def test_consul_deletes_a_tree_behind_a_write_in_passes(fails):
    store, at_once = Store(), Store()
    for each in (store, at_once):
        each.open(ONE)
        each.do(*[{"verb": Verb.LOCK, "key": name(at), "session": ONE} for at in range(COUNT)])
    operations = [
        {"verb": Verb.LOCK, "key": b"a", "session": ONE},
        {"verb": Verb.DELETE_TREE, "key": b"k"},
        {"verb": Verb.GET, "key": name(1) if fails else b"a"},
    ]
    answer, passes = in_passes(store.keys, lambda: store.do(*operations))
    assert passes > 2 and bool(answer.errors) == fails
    assert answer == at_once.do(*operations)
    assert visible(store.keys) == visible(at_once.keys)


def test_the_first_transaction_of_a_keyspace_adds_the_same_to_the_digest_in_passes():
    puts = [nest([put(60 * row + each) for each in range(60)]) for row in range(10)]
    spaces, txn, added = Keyspaces(), write(ETCD, TxnRequest(success=puts)), None
    in_use = []
    while added is None:
        in_use.append(spaces.in_use)
        spaces.room = ROWS_A_PASS
        with suppress(Later):
            added = spaces.apply(HEADER, txn)
    assert added == Keyspaces().apply(HEADER, txn) == spaces.get(ETCD).digest
    assert len(in_use) > 1 and not any(in_use), "a snapshot would have the empty keyspace"


def test_a_compaction_may_follow_a_transaction_that_has_used_up_the_pass():
    spaces = Keyspaces()
    watches = KeyWatches(spaces)
    watch = watches.watch(ETCD, name(0), name(COUNT), 0)
    spaces.apply(HEADER, write(ETCD, TxnRequest(success=[put(each) for each in range(100)])))
    spaces.room = FEW
    spaces.apply(HEADER, write(ETCD, TxnRequest(success=[put(COUNT), *[get(0, 100)] * 20])))
    assert spaces.room == 0
    with pytest.raises(Later):
        watches.save_before(ETCD, 2)
    assert watches.take() == [watch] and len(watches.read(watch, COUNT).changes) == 100


def test_the_lists_of_a_draft_are_freed_one_in_each_later_pass():
    spaces = Keyspaces()
    spaces.spaces[ETCD] = keys = filled()
    row = keys.table.get(name(FEW))
    gone = RequestOp(request_delete_range=DeleteRangeRequest(key=name(0), range_end=name(COUNT)))
    spaces.apply(HEADER, write(ETCD, TxnRequest(success=[put(COUNT), gone])))
    holders, is_more = [sys.getrefcount(row)], True
    while is_more:
        is_more = spaces.free()
        holders.append(sys.getrefcount(row))
    assert {before - after for before, after in pairwise(holders)} == {0, 1}


class Counted(list):
    """Counts the items that loops take from it."""

    taken = 0

    def __iter__(self):
        for each in super().__iter__():
            self.taken += 1
            yield each


def test_a_transaction_chooses_its_operations_in_the_first_pass_alone():
    def taken(count):
        keys, puts = filled(), Counted(put(number) for number in range(count))
        holds = Compare(key=name(0), range_end=name(COUNT), result=CompareResult.GREATER)
        request = TxnRequest(compare=[holds], success=puts)
        assert in_passes(keys, lambda: etcd.apply(keys, request))[0].succeeded
        return puts.taken / count

    assert taken(ROWS_A_PASS) == taken(1)


@pytest.mark.patches
def test_steps_are_weighed_once_and_only_until_they_need_a_draft():
    class Noting(Plan):
        def do(self, keys, step):
            done.append(step)
            return FEW

        def weigh(self, keys, step):
            weighed.append(step)
            return FEW

    def follow():
        if keys.work.plan is None:
            plan.draft_if_long(keys)
        plan.follow(keys)
        return done

    keys, plan, done, weighed = Keyspace(), Noting(), [], []
    plan.todo = [*range(99)]
    assert in_passes(keys, follow)[1] >= 33
    assert done == [*reversed(range(99))] and len(weighed) == 4


def test_a_request_is_decoded_only_once():
    puts = [nest([put(60 * row + each) for each in range(60)]) for row in range(10)]
    spaces, txn = Keyspaces(), write(ETCD, TxnRequest(success=puts))
    spaces.room = ROWS_A_PASS
    with pytest.raises(Later):
        spaces.apply(HEADER, txn)
    spaces.room = ALL
    spaces.apply(HEADER, write(ETCD, TxnRequest()))  # it stands for the same, and is not read
    assert spaces.count == 600


def test_short_compares_add_up_to_passes():
    keys = filled()
    holds = Compare(key=name(0), range_end=name(FEW - 1), result=CompareResult.GREATER)
    request = TxnRequest(compare=[holds] * 30, success=[put(0)])
    answer, passes = in_passes(keys, lambda: etcd.apply(keys, request))
    assert answer.succeeded and passes >= 8


def test_long_values_that_are_kept_or_compared_add_up_to_passes():
    keys = Keyspace()
    for number in range(20):
        etcd.apply(keys, PutRequest(key=name(number), value=bytes(1_000_000)))
    kept = [RequestOp(request_put=PutRequest(key=name(at), ignore_value=True)) for at in range(20)]
    compares = [Compare(key=name(0), target=CompareTarget.VALUE, value=bytes(1_000_000))] * 20
    for request in (TxnRequest(success=kept), TxnRequest(compare=compares)):
        assert in_passes(keys, partial(etcd.apply, keys, request))[1] >= 5


SESSION_STEPS = [
    {"verb": Verb.DESTROY_SESSION, "session": ONE},
    {"verb": Verb.CREATE_SESSION, "session": ONE, "ttl_s": 77},
    {"verb": Verb.CREATE_SESSION, "session": TWO},
    {"verb": Verb.DELETE_TREE, "key": b"0"},
]


@pytest.mark.parametrize("fails", [False, True])
@pytest.mark.parametrize(("first", "second"), [*product(SESSION_STEPS, repeat=2)])
def test_consul_changes_sessions_and_fails_in_passes(first, second, fails):
    store, at_once = many_locks(FEW // 3, False), many_locks(FEW // 3, False)
    locks = [{"verb": Verb.LOCK, "key": b"new", "session": ONE}] * (second is SESSION_STEPS[1])
    operations = [first, second, *locks, {"verb": Verb.GET_TREE}]
    operations += [{"verb": Verb.GET, "key": b"none"}] * fails
    before = visible(store.keys)
    answer, passes = in_passes(store.keys, lambda: store.do(*operations))
    assert passes > 1 and answer == at_once.do(*operations)
    assert visible(store.keys) == visible(at_once.keys)
    assert (store.keys.granted, store.keys.ended) == (at_once.keys.granted, at_once.keys.ended)
    assert store.keys.index.times == at_once.keys.index.times
    assert (visible(store.keys) == before) == bool(answer.errors)


def test_a_transaction_that_fails_is_undone_in_passes():
    def passes(*operations):
        store = many_locks(FEW, False)
        return in_passes(store.keys, lambda: store.do({"verb": Verb.DELETE_TREE}, *operations))[1]

    assert passes({"verb": Verb.GET}) >= passes({"verb": Verb.CHECK_NOT_EXISTS}) + 3


@pytest.mark.parametrize("width", [20, 20**3])
def test_a_long_request_is_freed_in_parts(width):
    left = [put(number) for number in range(20**3)]
    puts = [weakref.ref(each.request_put) for each in left]
    while len(left) > 1:
        left = [nest(left[at : at + width]) for at in range(0, len(left), width)]
    left, alive = [left], [len(puts)]
    while left:
        leftovers.free_some(left)
        alive.append(sum(each() is not None for each in puts))
    freed = [before - after for before, after in pairwise(alive)]
    assert alive[-1] == 0 and max(freed) <= leftovers.ITEMS_A_PASS + leftovers.ITEMS_AT_ONCE


def test_a_message_that_is_still_used_stays_whole_among_the_leftovers():
    request = TxnRequest(success=[nest([put(number) for number in range(FEW)])])
    before, left = request.encode(), [request]
    while left:
        leftovers.free_some(left)
    assert request.encode() == before


@pytest.mark.parametrize("first", [[], [{"verb": Verb.SET, "key": b"a"}]], ids=["alone", "second"])
@pytest.mark.parametrize("key", [b"00000", b"free"])
def test_the_index_of_lock_delays_is_built_in_passes(first, key):
    store = many_locks(2 * FEW, False)
    assert store.works(Verb.DESTROY_SESSION, session=ONE)
    store.open(TWO)
    whole, store.keys.index = store.keys.index.times, None  # as after a start
    lock = {"verb": Verb.LOCK, "key": key, "session": TWO}
    answer, passes = in_passes(store.keys, lambda: store.do(*first, lock))
    assert passes > 2 and bool(answer.errors) == (key != b"free")
    assert store.keys.index.times == whole


def test_a_few_long_values_are_deleted_in_passes():
    """Also behind a short one."""
    keys, at_once = Keyspace(), Keyspace()
    for each, number in product((keys, at_once), range(30)):
        etcd.apply(each, PutRequest(key=name(number), value=bytes(1_000_000 if number else 0)))
    request = DeleteRangeRequest(key=name(0), range_end=name(30))
    answer, passes = in_passes(keys, lambda: etcd.apply(keys, request))
    assert passes > 3 and answer == etcd.apply(at_once, request)
    assert visible(keys) == visible(at_once)


@pytest.mark.parametrize(
    "operations",
    [[put(at) for at in range(20)], [delete(at, at + 1) for at in range(20)]],
    ids=["puts", "deletes"],
)
def test_long_values_that_a_transaction_replaces_add_up_to_passes(operations):
    keys = Keyspace()
    for number in range(20):
        etcd.apply(keys, PutRequest(key=name(number), value=bytes(1_000_000)))
    assert in_passes(keys, partial(etcd.apply, keys, TxnRequest(success=operations)))[1] >= 5


def test_long_values_behind_a_short_one_make_a_transaction_long():
    keys = Keyspace()
    for number in range(30):
        etcd.apply(keys, PutRequest(key=name(number), value=bytes(1_000_000 if number else 0)))
    request = TxnRequest(success=[put(99), delete(0, 30)])
    assert in_passes(keys, partial(etcd.apply, keys, request))[1] >= 5


@pytest.mark.parametrize("last", [Verb.DELETE_TREE, Verb.DESTROY_SESSION])
def test_long_values_make_a_transaction_of_consul_long(last):
    store = many_locks(0, False)
    for number in range(30):
        assert store.works(Verb.LOCK, key=name(number), value=bytes(500_000), session=ONE)
    operations = {"verb": Verb.SET, "key": b"a"}, {"verb": last, "key": b"k", "session": ONE}
    assert in_passes(store.keys, lambda: store.do(*operations))[1] >= 3
