"""zkpy/etcd/json_codec.py: bodies of many messages, or deep ones."""

import json

import pytest

from zkpy.etcd.json_codec import MESSAGES_MAX, JsonError, read_json, to_pieces
from zkpy.state.keys.row import pack
from zkpy.wire.etcd import (
    Event,
    LeaseKeepAliveRequest,
    LeaseLeasesResponse,
    LeaseStatus,
    RangeResponse,
    ResponseHeader,
    ResponseOp,
    TxnRequest,
    TxnResponse,
    WatchResponse,
)


def test_messages_follow_each_other():
    found = read_json(LeaseKeepAliveRequest, b' {"ID": "1"}\n{"ID": 2}{} ')
    assert [each.ID for each in found] == [1, 2, 0]
    assert len(read_json(LeaseKeepAliveRequest, b"{}\n" * MESSAGES_MAX)) == MESSAGES_MAX


@pytest.mark.parametrize(
    ("kind", "text", "reason"),
    [
        (LeaseKeepAliveRequest, b"{}" * 1_500_000, "messages at most"),
        (TxnRequest, b'{"success":[{"requestTxn":' * 300 + b"{}" + b"}]}" * 300, "recursion"),
        (TxnRequest, b"{", "Expecting"),
        (TxnRequest, b"\xff", "utf-8"),
    ],
)
def test_what_cannot_be_read_is_refused(kind, text, reason):
    with pytest.raises(JsonError, match=reason):
        read_json(kind, text)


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
