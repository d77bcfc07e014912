"""zkpy/etcd/json_codec.py: bodies of many messages, or deep ones."""

import json
from base64 import b64encode, urlsafe_b64encode

import pytest

from zkpy.base.steps import finish
from zkpy.etcd.json_codec import MESSAGES_MAX, JsonError, read_json, to_pieces
from zkpy.state.keys.row import pack
from zkpy.wire.etcd import (
    Event,
    LeaseKeepAliveRequest,
    LeaseLeasesResponse,
    LeaseStatus,
    PutRequest,
    PutResponse,
    RangeResponse,
    ResponseHeader,
    ResponseOp,
    TxnRequest,
    TxnResponse,
    WatchResponse,
)
from zkpy.wire.etcd_admin import AuthUserAddRequest


def test_messages_follow_each_other():
    found = finish(read_json(LeaseKeepAliveRequest, b' {"ID": "1"}\n{"ID": 2}{} '))
    assert [each.ID for each in found] == [1, 2, 0]
    assert len(finish(read_json(LeaseKeepAliveRequest, b"{}\n" * MESSAGES_MAX))) == MESSAGES_MAX


@pytest.mark.parametrize(
    ("kind", "text", "reason"),
    [
        (LeaseKeepAliveRequest, b"{}" * 1_500_000, "messages at most"),
        (TxnRequest, b'{"success":[{"requestTxn":' * 300 + b"{}" + b"}]}" * 300, "recursion"),
        (TxnRequest, b"{", "Expecting"),
        (TxnRequest, b"\xff", "utf-8"),
        (PutRequest, b'{"key":"AA==AAAA"}', "not base64"),
        (PutRequest, b'{"key":"AAAAA"}', "not base64"),
        (PutRequest, '{"key":"ä"}'.encode(), "not base64"),
        (AuthUserAddRequest, rb'{"name":"\ud800"}', "surrogates"),
    ],
    ids=lambda value: str(value)[:20],
)
def test_what_cannot_be_read_is_refused(kind, text, reason):
    with pytest.raises(JsonError, match=reason):
        finish(read_json(kind, text))


def test_a_long_answer_is_written_in_pieces():
    rows = [pack(b"k%d" % each, each, each, 1, b"v" * (each % 2), each % 3) for each in range(3000)]
    shown = [
        {"key": "azI=", "create_revision": "2", "mod_revision": "2", "version": "1", "lease": "2"},
        {
            "key": "azM=",
            "create_revision": "3",
            "mod_revision": "3",
            "version": "1",
            "value": "dg==",
        },
    ]
    for count, pieces in ((4, 1), (3000, 5)):
        inner = ResponseOp(response_range=RangeResponse(kvs=rows[:count]))
        message = TxnResponse(header=ResponseHeader(), succeeded=True, responses=[inner])
        text = list(to_pieces(message, "[", "]"))
        assert len(text) == pieces
        (found,) = json.loads(b"".join(text))
        assert found["header"] == {} and found["succeeded"]
        assert found["responses"][0]["response_range"]["kvs"][2:4] == shown
    event = WatchResponse(events=[Event(kv=rows[2]).encode()])
    assert json.loads(b"".join(to_pieces(event))) == {"events": [{"kv": shown[0]}]}


def test_leases_are_written_like_other_messages():
    message = LeaseLeasesResponse(leases=[LeaseStatus(ID=-7), LeaseStatus()])
    assert [*to_pieces(message)] == [b'{"leases":[{"ID":"-7"},{}]}']


@pytest.mark.parametrize("more", range(4))
def test_a_long_value_is_read_and_written(more):
    value = b"\xfb\xff\xfe" * 100_000 + bytes(more)
    text = b'{"value":"%b"}' % urlsafe_b64encode(value).rstrip(b"=")
    assert finish(read_json(PutRequest, text)) == [PutRequest(value=value)]
    row = pack(b"a", 1, 2, 3, value, 4)
    shown = (
        b'{"key":"YQ==","create_revision":"1","mod_revision":"2","version":"3","value":"%b",'
        b'"lease":"4"}' % b64encode(value)
    )
    for message, around in (
        (PutResponse(prev_kv=row), b'{"prev_kv":%b}'),
        (RangeResponse(kvs=[row]), b'{"kvs":[%b]}'),
        (WatchResponse(events=[Event(kv=row).encode()]), b'{"events":[{"kv":%b}]}'),
    ):
        pieces = [*to_pieces(message)]
        assert b"".join(pieces) == around % shown


def test_many_operations_take_many_steps():
    text = json.dumps({"success": [{"requestPut": {}}] * 100}).encode()
    assert len([*read_json(TxnRequest, text)]) > 100
