"""zkpy/etcd/json_codec.py: bodies of many messages, or deep ones."""

import json
import random
from base64 import b64encode, urlsafe_b64encode

import pytest

from zkpy.base import long_json
from zkpy.consul.steps import finish
from zkpy.etcd.json_codec import BASE64_BYTES, MESSAGES_MAX, JsonError, read_json, to_pieces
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
        (PutRequest, b'{"key":"%bAA==AAAA"}' % b64encode(bytes(BASE64_BYTES - 3)), "not base64"),
        (PutRequest, b'{"key":"%bA"}' % b64encode(bytes(BASE64_BYTES)), "not base64"),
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
def test_a_long_value_is_read_and_written_in_steps(more):
    value = b"\xfb\xff\xfe" * 2 * BASE64_BYTES + bytes(more)
    text = b'{"value":"%b"}' % urlsafe_b64encode(value).rstrip(b"=")
    assert len([*read_json(PutRequest, text)]) > 6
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
        assert max(map(len, pieces)) < 2 * BASE64_BYTES


def test_many_operations_and_events_take_many_steps():
    text = json.dumps({"success": [{"requestPut": {}}] * 100}).encode()
    assert len([*read_json(TxnRequest, text)]) > 100
    event = Event(kv=pack(b"a", 1, 1, 1, b"", 0)).encode()
    assert len([*to_pieces(WatchResponse(events=[event] * 500))]) > 2


def test_a_short_message_of_many_events_is_one_piece():
    """A piece becomes a chunk of HTTP, and etcd3gw takes each chunk for a whole message."""
    event = Event(kv=pack(b"a", 1, 1, 1, b"b", 0)).encode()
    (text,) = filter(None, to_pieces(WatchResponse(events=[event] * 500)))
    assert len(json.loads(text)["events"]) == 500


def test_a_long_text_is_parsed_in_steps():
    text = json.dumps({"unknown": [[0] * 100] * 100, "key": "YQ=="}).encode()
    assert len([*read_json(PutRequest, text)]) > 100
    assert finish(read_json(PutRequest, text)) == [PutRequest(key=b"a")]


def test_parts_give_the_same_value_also_if_the_text_is_damaged(seed, monkeypatch):
    def outcome(parse, text):
        try:
            return parse(text)
        except ValueError:
            return None

    rng, value = random.Random(seed), {"a": [1.5, {}, [], ["]", None]], "b": {"": {"c": 12}}}
    for _ in range(2000):
        monkeypatch.setattr(long_json, "PARSED_MAX", rng.randrange(1, 30))
        text = json.dumps(value, indent=rng.choice([None, 1]))
        at = rng.randrange(len(text))
        text = text[:at] + rng.choice(["", *'{}[],:" 1']) + text[at + rng.randrange(2) :]
        found = outcome(lambda text: finish(long_json.parse(text, 0)), text)
        assert found == outcome(json.JSONDecoder().raw_decode, text)
        data = f" {text}\n".encode(rng.choice(["utf-8", "utf-8-sig", "utf-16"]))
        assert outcome(lambda data: finish(long_json.loads(data)), data) == outcome(
            json.loads, data
        )
