"""wire/protobuf.py, wire/protobuf_message.py: messages to bytes and back."""

import random

import pytest

from zkpy.wire import etcd, etcd_admin
from zkpy.wire.errors import RemoteProtocolError
from zkpy.wire.etcd import (
    KeyValue,
    PutRequest,
    RangeRequest,
    RangeResponse,
    RequestOp,
    ResponseHeader,
    TxnRequest,
    WatchCreateRequest,
)
from zkpy.wire.protobuf_message import Message, layout_of

MESSAGES = [
    kind
    for module in (etcd, etcd_admin)
    for kind in vars(module).values()
    if isinstance(kind, type) and issubclass(kind, Message) and kind is not Message
]


def test_known_bytes():
    """As protoc's encoder writes them."""
    request = RangeRequest(key=b"a", range_end=b"b", limit=300, serializable=True)
    assert request.encode().hex() == "0a016112016218ac023801"
    assert KeyValue(key=b"k", lease=-1).encode().hex() == "0a016b30ffffffffffffffffff01"
    assert WatchCreateRequest(filters=[0, 1]).encode().hex() == "2a020001"
    assert ResponseHeader(member_id=2**64 - 1).encode().hex() == "10ffffffffffffffffff01"


@pytest.mark.parametrize("kind", MESSAGES, ids=lambda kind: kind.__name__)
def test_each_message_survives_its_codec(kind):
    rng = random.Random(1)
    for _ in range(20):
        message = any_message(rng, kind, depth=2)
        decoded = kind.decode(message.encode())
        assert decoded == message
        for field in layout_of(kind).fields:
            wanted, got = getattr(message, field.name), getattr(decoded, field.name)
            assert list(got) == list(wanted) if field.is_repeated else got == wanted, field.name


def any_message(rng, kind, depth):
    fields = {}
    for field in layout_of(kind).fields:
        if rng.random() < 0.7 and (depth or field.kind != 6):
            items = [any_value(rng, field, depth) for _ in range(rng.randrange(4))]
            fields[field.name] = items if field.is_repeated else any_value(rng, field, depth)
    return kind(**fields)


def any_value(rng, field, depth):
    number = rng.choice([0, 1, 127, 128, 2**31, 2**63 - 1])
    return (
        lambda: rng.choice([number, -number]),
        lambda: rng.choice([number, 2**64 - 1]),
        lambda: number & 0xFFFFFFFF,
        lambda: True,
        lambda: rng.randbytes(rng.choice([0, 1, 200])),
        lambda: rng.choice(["", "x", "größe"]),
        lambda: any_message(rng, field.message.make, depth - 1),
        lambda: any_message(rng, field.message.make, 0).encode(),
    )[field.kind]()


def test_unknown_fields_are_skipped():
    known = PutRequest(key=b"k", value=b"v").encode()
    unknown = bytes.fromhex("f80101fa0103616263f9010011223344556677fd0100112233")
    assert PutRequest.decode(unknown + known + unknown) == PutRequest(key=b"k", value=b"v")


def test_numbers_come_packed_or_one_by_one():
    assert WatchCreateRequest.decode(bytes.fromhex("28012800")).filters == [1, 0]


def test_an_unknown_name_is_refused():
    with pytest.raises(TypeError, match="RangeResponse has no field kv$"):
        RangeResponse(kv=b"")


@pytest.mark.parametrize(
    ("raw", "reason"),
    [
        ("0a05", "a length of 5 with 0 bytes left"),
        ("0affffffffffffffffff01", "a length of .* with 0 bytes left"),
        ("18", "ends within a varint"),
        ("18" + "ff" * 11, "more than ten bytes"),
        ("0b", "wire type 3"),
        ("0001", "a field with the number 0"),
    ],
)
def test_malformed_messages_are_refused(raw, reason):
    with pytest.raises(RemoteProtocolError, match=reason):
        RangeRequest.decode(bytes.fromhex(raw))


def test_deep_nesting_is_refused():
    txn = TxnRequest()
    for _ in range(40):
        txn = TxnRequest(success=[RequestOp(request_txn=txn)])
    with pytest.raises(RemoteProtocolError, match="nested more than 64 deep"):
        TxnRequest.decode(txn.encode())


def test_random_bytes_decode_or_are_refused():
    rng = random.Random(2)
    sample = b"".join(any_message(rng, TxnRequest, depth=2).encode() for _ in range(5))
    for _ in range(2000):
        raw = bytearray(sample)
        for _ in range(rng.randrange(1, 4)):
            raw[rng.randrange(len(raw))] = rng.randrange(256)
        try:
            TxnRequest.decode(bytes(raw[: rng.randrange(len(raw))]))
        except RemoteProtocolError:
            continue
