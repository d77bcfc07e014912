"""A transaction with much work takes several passes, and shows only in the last one."""

import random
import sys
from contextlib import suppress
from itertools import pairwise

import pytest

from tests.state.keys.test_consul import ONE, Store, visible
from zkpy.replica.keys.watches import KeyWatches
from zkpy.state.keys import etcd
from zkpy.state.keys.keyspace import Keyspace
from zkpy.state.keys.keyspaces import ETCD, Keyspaces, write
from zkpy.state.keys.work import FEW, ROWS_A_PASS, Later, Work
from zkpy.wire.consul import Verb
from zkpy.wire.etcd import (
    Compare,
    CompareResult,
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
        rows, history, leases, numbers = visible(keys)
        assert (rows, history, numbers) == (before[0], before[1], before[3])
        assert keys.leases_differ or leases == before[2]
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
    each = etcd.OPERATION_WEIGHT + 100
    spaces.room = 30 * each + 1
    spaces.apply(HEADER, write(ETCD, TxnRequest(success=[get(0, 100)] * 31)))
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


def test_operations_are_not_all_weighed_in_each_pass():
    keys, weighed = Keyspace(), []

    def weigh(keyspace, operation):
        weighed.append(operation)
        return FEW

    results, passes = in_passes(keys, lambda: keys.carry_out_each([*range(99)], noted, weigh))
    assert results == [*range(99)] and len(weighed) < 10 * passes


def noted(keyspace, operation):
    return operation


def test_a_request_is_decoded_in_its_first_pass_alone():
    puts = [nest([put(60 * row + each) for each in range(60)]) for row in range(10)]
    spaces, txn = Keyspaces(), write(ETCD, TxnRequest(success=puts))
    spaces.room = ROWS_A_PASS
    with pytest.raises(Later):
        spaces.apply(HEADER, txn)
    spaces.apply(HEADER, write(ETCD, TxnRequest()))  # it stands for the same, and is not read
    assert spaces.count == 600
