"""zkpy/replica/keys/response_limit.py, and the sizes that work_limit.py finds for it."""

import pytest

from tests.replica.keys.test_requests import KeysClient
from tests.replica.keys.test_work_limit import txn
from tests.simulator.single_server import Solo
from zkpy.base.data_limits import DataLimits
from zkpy.replica.keys.response_limit import AT_ONCE, PARTS
from zkpy.state.keys.keyspaces import CONSUL, ETCD
from zkpy.state.keys.refusals import TOO_MANY_REQUESTS, Refusal
from zkpy.wire import etcd as pb
from zkpy.wire.consul import ConsulRequest, Operation, Verb
from zkpy.wire.grpc_status import RESOURCE_EXHAUSTED

ROOM = 10_000
VALUE = bytes(3000)
"""An answer has room for three such values."""
EVERY = {"key": b"a", "range_end": b"z"}
KEYS = (b"a", b"b", b"c", b"d")
TURN = pb.PutRequest(key=b"0")


@pytest.fixture
def keys():
    data = DataLimits(bytes_max=0, client_bytes=PARTS * ROOM)
    keys = KeysClient(Solo(data=data, etcd_request_bytes_max=ROOM // 2))
    for key in KEYS:
        keys.put(key, VALUE)
        consul(keys, Operation(verb=Verb.SET, key=key, value=VALUE))
    return keys


def consul(keys, *operations):
    return keys.write(ConsulRequest(operations=operations), space=CONSUL)


def has_no_room(answer):
    return isinstance(answer, Refusal) and "the server has memory for" in answer.message


@pytest.mark.parametrize(
    "request_",
    [
        txn(TURN, pb.RangeRequest(**EVERY)),
        txn(TURN, *[pb.RangeRequest(key=b"a")] * 4),
        txn(TURN, *[txn(pb.RangeRequest(**EVERY, limit=1))] * 4),
        txn(*[pb.PutRequest(key=key, prev_kv=True) for key in KEYS]),
        txn(*[pb.DeleteRangeRequest(key=key, prev_kv=True) for key in KEYS]),
        txn(pb.PutRequest(key=b"0", value=VALUE), *[pb.RangeRequest(key=b"0", range_end=b"1")] * 4),
        txn(pb.PutRequest(key=b"0", value=VALUE), *[pb.RangeRequest(key=b"0")] * 4),
        pb.DeleteRangeRequest(**EVERY, prev_kv=True),
    ],
    ids=["range", "keys", "nested", "puts", "deletes", "own range", "own key", "delete"],
)
def test_a_write_with_too_long_an_answer_is_not_proposed(keys, request_):
    before = keys.world.replica.zxid
    assert has_no_room(keys.write(request_))
    assert keys.world.replica.zxid == before


def test_what_is_not_copied_does_not_count(keys):
    assert keys.read(pb.RangeRequest(**EVERY)).count == 4
    assert keys.read(txn(*[pb.RangeRequest(**EVERY, keys_only=True)] * 4)).header
    assert keys.read(txn(*[pb.RangeRequest(**EVERY, count_only=True)] * 4)).header
    assert keys.read(txn(pb.RangeRequest(**EVERY, limit=3))).header
    assert keys.write(pb.DeleteRangeRequest(**EVERY)).deleted == 4


def test_values_of_an_old_revision_count(keys):
    revision = keys.write(pb.DeleteRangeRequest(**EVERY)).header.revision - 1
    assert has_no_room(keys.read(txn(pb.RangeRequest(**EVERY, revision=revision))))
    assert keys.read(txn(pb.RangeRequest(key=b"a", revision=revision))).header


def test_the_reads_in_a_transaction_of_consul_count(keys):
    write, get = Operation(verb=Verb.SET, key=b"0"), Operation(verb=Verb.GET, key=b"a")
    assert has_no_room(consul(keys, write, Operation(verb=Verb.GET_TREE)))
    assert has_no_room(consul(keys, write, *[get] * 4))
    assert len(consul(keys, write, *[get] * 3).entries) == 4
    own = Operation(verb=Verb.SET, key=b"new", value=VALUE)
    assert has_no_room(consul(keys, own, *[Operation(verb=Verb.GET, key=b"new")] * 4))


def test_open_requests_share_the_room_until_they_are_answered_or_forgotten(keys):
    request = txn(TURN, pb.RangeRequest(**EVERY, limit=3))
    for _ in range(2):
        numbers = [keys.keys.write(request, keys.world.now) for _ in range(AT_ONCE + 1)]
        keys.keys.forget(numbers.pop(0))
        numbers.append(keys.keys.write(request, keys.world.now))
        *first, refused, last = map(keys.wait, numbers)
        assert refused.args == TOO_MANY_REQUESTS
        assert all(each.header for each in [*first, last])


def test_only_the_keys_within_the_limit_of_a_sorted_range_count(keys):
    """etcd's lock asks twice for the oldest of all waiters."""
    oldest = pb.RangeRequest(
        **EVERY, limit=1, sort_target=pb.SortTarget.CREATE, sort_order=pb.SortOrder.ASCEND
    )
    assert keys.write(txn(TURN, oldest, oldest)).header
    assert has_no_room(keys.write(txn(TURN, *[oldest] * 4)))


@pytest.mark.parametrize("space", [ETCD, CONSUL])
def test_a_value_that_was_still_on_its_way_does_not_lengthen_an_answer(keys, space):
    put = pb.PutRequest(key=b"new", value=VALUE)
    reads = pb.TxnRequest(success=[pb.RequestOp(request_range=pb.RangeRequest(key=b"new"))] * 4)
    if space == CONSUL:
        put = ConsulRequest(operations=[Operation(verb=Verb.SET, key=b"new", value=VALUE)])
        reads = ConsulRequest(operations=[Operation(verb=Verb.GET, key=b"new")] * 4)
    keys.keys.write(put, keys.world.now, space)
    number = keys.keys.write(reads, keys.world.now, space)
    keys.keys.backlog_zxid = (
        keys.world.replica.zxid + 1
    )  # as in a reader process, the read waits for it
    read = keys.wait(keys.keys.read(reads, keys.world.now, space, is_stale=True))
    assert has_no_room(read) and read.code == RESOURCE_EXHAUSTED
    written = keys.wait(number)
    assert has_no_room(written) and "was carried out" in written.message


def test_the_lists_of_a_transaction_share_what_they_copy(keys):
    """They copy while the entry is applied, when it is too late for a refusal."""
    listing = pb.RangeRequest(**EVERY, keys_only=True, limit=1)
    _, one, other = keys.write(pb.TxnRequest(success=txn(TURN, listing, listing).failure)).responses
    assert one.response_range.kvs[0] is other.response_range.kvs[0]
    one, other = consul(keys, *[Operation(verb=Verb.GET_TREE, key=b"a")] * 2).entries
    assert one is other
