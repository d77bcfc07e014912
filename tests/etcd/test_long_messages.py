"""zkpy/etcd/long_messages.py: a long transaction gets the answer that it would get at once."""

import random
from types import SimpleNamespace

import pytest
from zkpy.etcd.long_messages import INTERNAL, take_txn
from zkpy.wire.protobuf_parts import decode_into

from tests.etcd.scene import BY_NAME, Caller, Scene
from tests.etcd.test_grpc import MIB, Client
from zkpy.replica.keys.checks import check
from zkpy.state.keys.refusals import DUPLICATE_KEY, Refusal
from zkpy.wire.errors import RemoteProtocolError
from zkpy.wire.etcd import (
    Compare,
    DeleteRangeRequest,
    PutRequest,
    RangeRequest,
    RequestOp,
    TxnRequest,
)
from zkpy.wire.etcd_admin import AlarmAction, AlarmRequest
from zkpy.wire.protobuf import DEPTH_MAX, FIELDS_A_PART, is_long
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


def start(scene, request, token=""):
    call = Caller(scene, BY_NAME["Txn"], token)
    raw = request if isinstance(request, bytes) else request.encode()
    scene.api.walk(call, take_txn(scene.api, call, raw))
    return call


def finish(scene, call):
    scene.run()
    return call


PUTS = [put(b"%04d" % number) for number in range(2000)]
READS = [RequestOp(request_range=RangeRequest(key=b"%04d" % number)) for number in range(2000)]
ALL_KEYS = within(compare=[Compare(key=b"0", range_end=b"9")] * 50)
REQUESTS = {
    "puts": nested(PUTS),
    "reads": nested(READS),
    "no lease": nested([*PUTS, put(b"a", lease=1)]),
    "no key": nested([*PUTS, put(b"")]),
    "put twice": nested([*PUTS, PUTS[0]]),
    "deleted before": nested([delete(b"1999"), *PUTS]),
    "deleted behind": nested([*PUTS, delete(b"0000")]),
    "too wide": TxnRequest(success=PUTS),
    "too large": nested([*PUTS, put(b"a", value=bytes(3 * MIB // 2))]),
    "too many compared": nested([*READS, *[ALL_KEYS] * 40]),
}


@pytest.mark.parametrize("has_alarm", [False, True])
@pytest.mark.parametrize("name", REQUESTS)
def test_the_answer_is_that_of_a_short_transaction(name, has_alarm):
    short, scene = Scene(), Scene()
    for each in (short, scene):
        each.ask("Txn", nested(PUTS[:120]))
        if has_alarm:
            each.ask("Alarm", AlarmRequest(action=AlarmAction.ACTIVATE, memberID=1, alarm=1))
    expected, call = short.start("Txn", REQUESTS[name]), start(scene, REQUESTS[name])
    assert call.status is None and scene.api.keys.count() == 120
    scene.run()
    assert (call.status, call.messages) == (expected.status, expected.messages)
    assert not scene.api.long_txns and not scene.solo.replica.state.keys.leftovers


def test_grpc_takes_a_long_transaction_in_passes(scene):
    client, request = Client(scene), nested(READS)
    whole, passes = scene.ask("Txn", request).encode(), scene.passes
    stream = client.open("/etcdserverpb.KV/Txn")
    client.send(stream, request, ends=True)
    assert scene.passes - passes >= 8 and client.data[5:] == whole
    assert client.server.partial_bytes == client.server.encoding_bytes == 0


@pytest.mark.parametrize("path", ["KV/Range", "Lease/LeaseKeepAlive"])
def test_other_requests_with_too_many_fields_are_refused(scene, path):
    client, unknown_field = Client(scene), b"\xf8\x01\x00"
    stream = client.open(f"/etcdserverpb.{path}")
    padded = SimpleNamespace(encode=lambda: unknown_field * (FIELDS_A_PART + 1))
    client.send(stream, padded, ends=True)
    assert client.statuses == {stream: b"%d" % INTERNAL}


@pytest.mark.parametrize("leaving", range(3))
def test_long_transactions_take_turns_also_if_a_client_leaves(scene, leaving):
    calls = [start(scene, nested(PUTS)) for _ in range(3)]
    assert list(scene.api.passing) == calls[:1]
    calls.pop(leaving).leave()
    assert [call.messages[0].header.revision for call in calls] == [2, 3]


def test_a_malformed_end_ends_the_call(scene):
    call = finish(scene, start(scene, nested(PUTS).encode() + b"\x12\x05"))
    assert call.status[0] == INTERNAL and not scene.api.keys.count() and not scene.api.long_txns


# --- decoding


def decoded(raw):
    made = TxnRequest()
    assert max(decode_into(made, raw)) <= FIELDS_A_PART
    return made


def outcome(decode, raw):
    try:
        return decode(raw).encode()
    except RemoteProtocolError:
        return None


def test_parts_give_the_same_message_also_if_it_is_damaged(seed):
    rng, raw = random.Random(seed), TxnRequest(failure=[within(success=PUTS)] * 2).encode()
    assert decoded(raw).encode() == raw
    for _ in range(10):
        damaged = bytearray(raw)
        damaged[rng.choice([rng.randrange(12), rng.randrange(len(raw))])] = rng.randrange(256)
        assert outcome(decoded, bytes(damaged)) == outcome(TxnRequest.decode, bytes(damaged))


@pytest.mark.parametrize("depth", [DEPTH_MAX // 2 - 2, DEPTH_MAX // 2 - 1])
def test_parts_may_be_nested_as_deep_as_a_whole(depth):
    request = TxnRequest(success=PUTS)
    for _ in range(depth):
        request = TxnRequest(success=[RequestOp(request_txn=request)])
    found = outcome(decoded, request.encode())
    assert found == outcome(TxnRequest.decode, request.encode())
    assert (found is None) == (depth == DEPTH_MAX // 2 - 1)


def test_fields_make_a_message_long_and_bytes_do_not():
    layout = layout_of(TxnRequest)
    assert is_long(layout, nested(PUTS).encode())
    assert not is_long(layout, TxnRequest(success=[put(b"a", value=bytes(MIB))]).encode())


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
