"""Transactions with thousands of operations, requests with very many fields, and long answers."""

import random
from types import SimpleNamespace

import pytest

from tests.etcd.test_grpc import MIB, Client
from zkpy.replica.keys.validation import check
from zkpy.state.keys.refusals import DUPLICATE_KEY, Refusal
from zkpy.wire.etcd import (
    DeleteRangeRequest,
    PutRequest,
    RangeRequest,
    RequestOp,
    TxnRequest,
)
from zkpy.wire.grpc_status import INTERNAL
from zkpy.wire.protobuf import FIELDS_MAX, has_too_many_fields
from zkpy.wire.protobuf_message import layout_of


def put(key, **fields):
    return RequestOp(request_put=PutRequest(key=key, **fields))


def delete(key, end=b""):
    return RequestOp(request_delete_range=DeleteRangeRequest(key=key, range_end=end))


def within(**fields):
    return RequestOp(request_txn=TxnRequest(**fields))


def nested(operations, width=12):
    while len(operations) > width:
        starts = range(0, len(operations), width)
        operations = [within(success=operations[at : at + width]) for at in starts]
    return TxnRequest(success=operations)


PUTS = [put(b"%04d" % number) for number in range(2000)]
REFUSED = {
    "requested lease not found": nested([*PUTS, put(b"a", lease=1)]),
    "key is not provided": nested([*PUTS, put(b"")]),
    "duplicate key": nested([delete(b"1999"), *PUTS]),
    "too many operations": TxnRequest(success=PUTS),
    "request is too large": nested([*PUTS, put(b"a", value=bytes(3 * MIB // 2))]),
}


def test_a_long_transaction_is_one_revision(scene):
    client = Client(scene)
    stream = client.open("/etcdserverpb.KV/Txn")
    client.send(stream, nested(PUTS), ends=True)
    assert client.statuses == {stream: b"0"} and client.server.partial_bytes == 0
    assert (scene.api.keys.count(), scene.api.status.revision) == (len(PUTS), 2)


@pytest.mark.parametrize("reason", REFUSED)
def test_a_refused_one_changes_nothing(scene, reason):
    call = scene.start("Txn", REFUSED[reason])
    assert reason in call.status[1] and not scene.api.keys.count()


def test_a_malformed_end_ends_the_call(scene):
    client, raw = Client(scene), nested(PUTS).encode() + b"\x12\x05"
    stream = client.open("/etcdserverpb.KV/Txn")
    client.send(stream, SimpleNamespace(encode=lambda: raw), ends=True)
    assert client.statuses == {stream: b"%d" % INTERNAL} and not scene.api.keys.count()


@pytest.mark.parametrize("path", ["KV/Range", "Lease/LeaseKeepAlive"])
def test_other_requests_with_too_many_fields_are_refused(scene, path):
    client, unknown_field = Client(scene), b"\xf8\x01\x00"
    stream = client.open(f"/etcdserverpb.{path}")
    padded = SimpleNamespace(encode=lambda: unknown_field * (FIELDS_MAX + 1))
    client.send(stream, padded, ends=True)
    assert client.statuses == {stream: b"%d" % INTERNAL}


# --- decoding


def test_fields_are_counted_and_bytes_are_not():
    layout = layout_of(TxnRequest)
    assert has_too_many_fields(layout, nested(PUTS).encode())
    assert not has_too_many_fields(
        layout, TxnRequest(success=[put(b"a", value=bytes(MIB))]).encode()
    )


# --- keys that are written twice


def writes_of(operations):
    """etcd's rule, without regard to time: keys, and ranges; None if it is broken."""
    ranges = [each.request_delete_range for each in operations if each.request_delete_range]
    keys = set()
    txns = [each.request_txn for each in operations if each.request_txn]
    groups = [[writes_of(txn.success), writes_of(txn.failure)] for txn in txns]
    groups += [[({each.request_put.key}, [])] for each in operations if each.request_put]
    for group in groups:
        if None in group:
            return None
        new = set().union(*[found for found, _ in group])
        if new & keys or any(covers(each, key) for each in ranges for key in new):
            return None
        keys |= new
        ranges += [each for _, found in group for each in found]
    return keys, ranges


def covers(asked, key):
    if not asked.range_end:
        return key == asked.key
    return asked.key <= key and (asked.range_end == b"\0" or key < asked.range_end)


def test_keys_that_are_written_twice_are_found_by_etcds_rule(seed):
    rng, verdicts = random.Random(seed), set()
    names = [bytes([letter]) + end for letter in b"abcdefgh" for end in (b"", b"\0")]

    def branch(depth):
        return [draw(depth) for _ in range(rng.randrange(4))]

    def draw(depth):
        if depth and rng.random() < 0.4:
            return within(success=branch(depth - 1), failure=branch(depth - 1))
        end = rng.choice([b"", b"\0", *rng.sample(names, 4)])
        return put(rng.choice(names)) if rng.random() < 0.4 else delete(rng.choice(names), end)

    for _ in range(2000):
        operations = branch(3)
        verdicts.add(is_sound := writes_of(operations) is not None)
        if is_sound:
            check(TxnRequest(failure=operations))
        else:
            with pytest.raises(Refusal, match=DUPLICATE_KEY[1]):
                check(TxnRequest(failure=operations))
    assert verdicts == {False, True}


@pytest.mark.parametrize("sizes", [[MIB, 10, MIB], [5000] * 300], ids=["long rows", "short rows"])
def test_a_long_range_has_the_same_bytes_in_parts(scene, sizes):
    for number, size in enumerate([*sizes, 0]):
        scene.ask("Put", PutRequest(key=b"%03d" % number, value=bytes(size)))
    request = RangeRequest(key=b"0", range_end=b"9", limit=len(sizes))
    whole, client = scene.ask("Range", request).encode(), Client(scene)
    stream = client.open("/etcdserverpb.KV/Range")
    client.send(stream, request, ends=True)
    client.read_all()
    assert client.statuses == {stream: b"0"}
    assert client.data == b"\0" + len(whole).to_bytes(4, "big") + whole
