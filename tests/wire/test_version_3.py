"""Links and votes with a member of version 3, byte for byte as commit c056f484 has them."""

import attrs
import cbor2
import pytest

from tests.wire.test_peer import CASES, CLUSTER, HELLO, NOTE, frame
from zkpy.wire.errors import RemoteProtocolError
from zkpy.wire.link import PeerConnection, Side
from zkpy.wire.peer import LeaderInfo, Ping, Role, encode_message
from zkpy.wire.votes import decode_notification, encode_notification

SIGNED_VOTE = bytes.fromhex(
    "7a6b4531030000000102030405060708090a0b0c0d0e0f00000000000000027fffffffffffffff000000000000"
    "00057ffffffffffffffe00000000000000090000000000000003000000070000000900000000000000008cba88"
    "4109faf6e8f44b433213acd9e82114fb350c3ee836409a57ed280aa63e"
)
ZXID = slice(71, 79)
SESSION = (0xFF << 56 | 1_700_000_000_000 % 2**40 << 16).to_bytes(8, "big")
"""One of server 255, whose top byte is that of a bound."""
INFO = LeaderInfo(8, CLUSTER, False)


def old_ping(number, data):
    return frame(16, cbor2.dumps([number, data]))


def link_with_old_member(side):
    connection = PeerConnection(side)
    connection.send(HELLO)
    connection.receive_data(encode_message(attrs.evolve(HELLO, version=3)))
    return connection


PINGS = [
    (Side.LEADER, Ping(5, SESSION, 0), SESSION + b"\1"),
    (Side.LEADER, Ping(5, b"", 0), b"\1"),
    (Side.LEADER, Ping(5, SESSION, 1 << 50), bytes.fromhex("ff04000000000000") + SESSION + b"\1"),
    (Side.LEADER, Ping(5), b""),  # a learner that is being synchronised tells no bound
    (Side.LEARNER, Ping(5), b"\1"),
    (Side.LEARNER, Ping(5, wants_lines=True), b"servers?\1"),
]


@pytest.mark.parametrize(("receiver", "ping", "data"), PINGS)
def test_pings_are_translated_both_ways(receiver, ping, data):
    (sender,) = set(Side) - {receiver}
    assert link_with_old_member(sender).send(ping) == old_ping(5, data)
    assert link_with_old_member(receiver).receive_data(old_ping(5, data)) == [ping]


def test_the_question_for_terms_comes_before_the_leaders_first_message():
    data = old_ping(-1, b"") + encode_message(INFO)
    assert link_with_old_member(Side.LEADER).send(INFO) == data
    assert link_with_old_member(Side.LEARNER).receive_data(data) == [INFO]


def test_all_other_messages_are_unchanged():
    for receiver, message in CASES:
        if not isinstance(message, Ping | LeaderInfo):
            (sender,) = set(Side) - {receiver}
            data = link_with_old_member(sender).send(message)
            assert data == encode_message(message)
            assert link_with_old_member(receiver).receive_data(data) == [message]


@pytest.mark.parametrize(
    ("side", "data"), [(Side.LEADER, old_ping(-1, b"")), (Side.LEARNER, encode_message(INFO))]
)
def test_a_release_without_terms_is_refused(side, data):
    with pytest.raises(RemoteProtocolError, match="too old .* stop all members"):
        link_with_old_member(side).receive_data(data)


def test_an_old_vote_is_read():
    assert decode_notification(SIGNED_VOTE, [b"election key"]) == NOTE


def test_a_vote_of_version_4_has_no_token():
    data = encode_notification(attrs.evolve(NOTE, token=7))
    assert decode_notification(data[:4] + b"\4" + data[5:-40] + data[-32:]) == NOTE


@pytest.mark.parametrize(
    ("changes", "field"),
    [
        ({}, NOTE.zxid),
        ({"is_told": True}, NOTE.zxid | 1 << 62),
        ({"leader": -1, "zxid": -1}, -1),
        ({"role": Role.FOLLOWING, "zxid": -1, "doubts": True}, -1),
    ],
)
def test_the_signals_of_a_vote_are_translated_both_ways(changes, field):
    vote = attrs.evolve(NOTE, **changes)
    data = encode_notification(vote)
    assert int.from_bytes(data[ZXID], "big", signed=True) == field
    old = data[:4] + b"\3" + data[5 : len(SIGNED_VOTE) - 32] + bytes(32)
    assert decode_notification(old) == vote
