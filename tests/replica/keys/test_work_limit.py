"""zkpy/replica/keys/work_limit.py."""

from contextlib import nullcontext

import pytest

from tests.replica.keys.test_requests import KeysClient, fill
from tests.simulator.single_server import Solo
from zkpy.replica.keys.work_limit import (
    BYTES_A_UNIT,
    DELETED,
    OPERATION,
    RELEASED,
    check_lease_keys,
)
from zkpy.state.keys.keyspaces import CONSUL, ETCD
from zkpy.state.keys.refusals import Refusal
from zkpy.wire import etcd as pb
from zkpy.wire.consul import ConsulRequest, Operation, Verb
from zkpy.wire.grpc_status import RESOURCE_EXHAUSTED

COUNT = 1000
LIMIT = 3 * COUNT
EVERY = {"key": b"0", "range_end": b"a"}
NONE = {"key": b"x", "range_end": b"y"}
SESSION = "a" * 36


def txn(*operations, **fields):
    names = {
        pb.RangeRequest: "request_range",
        pb.PutRequest: "request_put",
        pb.DeleteRangeRequest: "request_delete_range",
        pb.TxnRequest: "request_txn",
    }
    branch = [pb.RequestOp(**{names[type(each)]: each}) for each in operations]
    return pb.TxnRequest(failure=branch, **fields)


def limited(world):
    """Open the data on a member with a low limit.  The limit does not apply to replaying a log."""
    return KeysClient(Solo(recovered=world.recovered(), request_work_max=LIMIT))


@pytest.fixture
def keys(world):
    fill(KeysClient(world), COUNT)
    return limited(world)


def is_too_much(answer):
    return isinstance(answer, Refusal) and (
        answer.code == RESOURCE_EXHAUSTED and "raise maxRequestWork" in answer.message
    )


@pytest.mark.parametrize(
    "request_",
    [
        pb.RangeRequest(**EVERY),
        pb.RangeRequest(**EVERY, keys_only=True, limit=COUNT // 4),
        txn(*[pb.RangeRequest(**EVERY, limit=10)] * 10),
        txn(*[pb.RangeRequest(**EVERY, count_only=True)] * 10),
    ],
    ids=["all", "keys only", "with limits", "counts"],
)
def test_a_request_within_the_limit_is_answered(keys, request_):
    assert keys.read(request_).header


@pytest.mark.parametrize(
    "request_",
    [
        pb.RangeRequest(**EVERY, sort_order=pb.SortOrder.DESCEND),
        pb.RangeRequest(**EVERY, min_mod_revision=5),
        txn(*[pb.RangeRequest(**EVERY)] * 4),
        txn(*[txn(pb.RangeRequest(**EVERY))] * 4),
        txn(compare=[pb.Compare(**EVERY)] * 2),
        txn(*[pb.RangeRequest(key=b"0", revision=2)] * 2),
        txn(*[pb.RangeRequest(key=b"0")] * (LIMIT // OPERATION + 1)),
    ],
    ids=["sort", "filter", "ranges", "nested", "compares", "old revisions", "operations"],
)
def test_a_read_beyond_the_limit_is_refused(keys, request_):
    assert is_too_much(keys.read(request_))


def test_a_write_beyond_the_limit_is_refused_before_it_is_proposed(keys):
    before = keys.world.replica.zxid
    for request in (pb.DeleteRangeRequest(**EVERY), txn(pb.DeleteRangeRequest(**EVERY))):
        assert is_too_much(keys.write(request))
    assert (keys.keys.count(), keys.world.replica.zxid) == (COUNT, before)
    assert keys.write(pb.DeleteRangeRequest(key=b"0", range_end=b"05")).deleted == COUNT // 2


def test_the_bytes_of_values_count_where_they_are_copied(keys):
    keys.put(b"x", bytes(LIMIT * BYTES_A_UNIT // 2))
    assert is_too_much(keys.read(txn(pb.RangeRequest(**NONE))))
    assert is_too_much(keys.read(txn(*[pb.RangeRequest(key=b"x")] * 20)))
    assert is_too_much(keys.write(pb.DeleteRangeRequest(**NONE, prev_kv=True)))
    assert keys.read(txn(pb.RangeRequest(**NONE, keys_only=True))).header
    assert keys.write(pb.DeleteRangeRequest(**NONE)).deleted == 1


def test_a_range_counts_the_bytes_of_short_rows_and_shares_long_ones(keys):
    keys.put(b"x", bytes(2 * LIMIT * BYTES_A_UNIT))
    assert keys.read(pb.RangeRequest(**NONE)).count == 1
    for number in range(LIMIT // 10):
        keys.put(b"x%d" % number, bytes(10 * BYTES_A_UNIT))
    assert is_too_much(keys.read(pb.RangeRequest(**NONE)))
    assert keys.read(pb.RangeRequest(**NONE, limit=100)).more


def test_a_range_counts_what_its_transaction_has_put(keys):
    put = pb.PutRequest(key=b"x", value=bytes(LIMIT * BYTES_A_UNIT // 4))
    assert is_too_much(keys.write(txn(put, *[pb.RangeRequest(**NONE)] * 5)))


def test_a_lease_takes_no_more_keys_than_its_end_may_delete(keys):
    keys.grant(1, 60)
    for number in range(LIMIT // DELETED):
        assert keys.put(b"x%d" % number, lease=1).header
    more = pb.PutRequest(key=b"y", lease=1)
    assert is_too_much(keys.write(more)) and is_too_much(keys.write(txn(more)))
    assert keys.put(b"x0", b"a key that it has can still change", lease=1).header
    assert keys.write(pb.LeaseRevokeRequest(ID=1)).header


def consul(keys, verb, *names):
    operations = [Operation(verb=verb, key=name, session=SESSION) for name in names]
    return keys.write(ConsulRequest(operations=operations), space=CONSUL)


def test_consuls_trees_and_sessions_are_limited_too(keys):
    consul(keys, Verb.CREATE_SESSION, b"")
    consul(keys, Verb.LOCK, *[b"%d" % number for number in range(LIMIT // RELEASED)])
    assert is_too_much(consul(keys, Verb.LOCK, b"more"))
    assert not consul(keys, Verb.LOCK, b"0").errors
    assert is_too_much(consul(keys, Verb.GET_TREE, *[b""] * 50))
    assert is_too_much(consul(keys, Verb.DELETE_TREE, *[b""] * 50))
    assert is_too_much(consul(keys, Verb.DESTROY_SESSION, b"", b""))
    assert not consul(keys, Verb.DESTROY_SESSION, b"").errors


def test_a_log_from_a_higher_limit_is_replayed(world):
    before = KeysClient(world)
    fill(before, COUNT)
    before.write(pb.DeleteRangeRequest(**EVERY))
    assert limited(world).world.replica.digest == world.replica.digest


def test_puts_add_no_work_to_operations_on_other_keys(world):
    """The longest transaction that etcd admits by default: 128 operations, and a megabyte."""
    puts = [pb.PutRequest(key=b"new/%d" % number, value=bytes(16384)) for number in range(64)]
    deletes = [pb.DeleteRangeRequest(key=b"old/%d" % number) for number in range(64)]
    fails = pb.Compare(key=b"none", version=1)
    answer = KeysClient(world).write(txn(*puts, *deletes, compare=[fails]))
    assert not is_too_much(answer) and len(answer.responses) == 128


def test_a_page_in_the_order_of_keys_is_not_counted_as_a_sort(keys):
    answer = keys.read(pb.RangeRequest(**EVERY, sort_order=pb.SortOrder.ASCEND, limit=10))
    assert answer == keys.read(pb.RangeRequest(**EVERY, limit=10))
    assert (len(answer.kvs), answer.more, answer.count) == (10, True, COUNT)


def test_a_page_of_descending_keys_costs_only_its_own_rows(keys):
    request = pb.RangeRequest(**EVERY, sort_order=pb.SortOrder.DESCEND, limit=10)
    answer = keys.read(request)
    assert answer.kvs == keys.read(pb.RangeRequest(**EVERY)).kvs[::-1][:10]
    assert (answer.more, answer.count) == (True, COUNT)
    assert keys.read(txn(request, request)).header


@pytest.mark.parametrize("more", [{"min_mod_revision": 5}, {"sort_target": pb.SortTarget.MOD}])
def test_the_refusal_says_when_a_limit_does_not_help(keys, more):
    answer = keys.read(pb.RangeRequest(**EVERY, sort_order=pb.SortOrder.DESCEND, limit=1, **more))
    assert is_too_much(answer) and "only a read that has no filter and is sorted" in answer.message


@pytest.mark.parametrize("is_key_long", [False, True])
def test_long_keys_count_where_they_are_copied_without_their_values(world, is_key_long):
    long = bytes(LIMIT * BYTES_A_UNIT // 10)
    for each in range(5):
        key, value = (long, b"") if is_key_long else (b"", long)
        KeysClient(world).write(pb.PutRequest(key=b"%d" % each + key, value=value))
    answer = limited(world).read(pb.RangeRequest(**EVERY, keys_only=True))
    assert is_too_much(answer) == is_key_long
    rows = world.replica.keys.keyspace(ETCD).table.between(b"", None, 5)
    with pytest.raises(Refusal) if is_key_long else nullcontext():
        check_lease_keys([rows], LIMIT)
