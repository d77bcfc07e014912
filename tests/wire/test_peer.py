"""Messages between members: encoding, the handshake, and hostile bytes."""

import hmac
from types import SimpleNamespace

import attrs
import cbor2
import pytest

from zkpy.wire.broadcast import LONG_BYTES
from zkpy.wire.errors import LocalProtocolError, RemoteProtocolError
from zkpy.wire.link import PeerConnection, Side, encode_writes
from zkpy.wire.peer import (
    DECODERS,
    FRAME,
    LEADER_SAYS,
    LEARNER_SAYS,
    NO_CLUSTER,
    OLDEST_VERSION,
    PROTOCOL_VERSION,
    TYPES,
    Ack,
    AckEpoch,
    Commit,
    Diff,
    FollowerInfo,
    Hello,
    Joined,
    LeaderInfo,
    Login,
    Notification,
    Ping,
    Propose,
    ReplicaMessage,
    Role,
    SnapAck,
    SnapBegin,
    SnapChunk,
    SnapEnd,
    Standing,
    Step,
    Successor,
    Terms,
    Trunc,
    UpToDate,
    Vote,
    VotesHello,
    encode_message,
    encode_pieces,
)
from zkpy.wire.votes import NOTIFICATION_BYTES, decode_notification, encode_notification

CLUSTER = bytes(range(16))
BIG = (1 << 63) - 1
HELLO = Hello(PROTOCOL_VERSION, CLUSTER, 3, BIG)
LOGIN = Login(3, b"DIGEST-MD5", Step.DONE, b"rspauth=")
FROM_LEARNER = [
    FollowerInfo(7, Standing.FOUNDING, CLUSTER),
    AckEpoch(True, [(0x700000009, 0xFFFFFFFF), (0, 0)], 0x700000009),
    AckEpoch(False, [], 0),
    SnapAck(3, 0x700000002),
    Joined(),
    Ack(0x700000009),
    Ping(12, b"sessions", 1 << 30),
    Terms(1200, True, False),
    ReplicaMessage(b"\x00forward"),
]
FROM_LEADER = [
    LeaderInfo(8, CLUSTER, False),
    Diff(0x700000009, 0xDEADBEEF, 0x800000001),
    Trunc(0x700000008, 5, 0x800000001),
    SnapBegin(0x700000008, 5, 0x800000001, b"voters"),
    SnapChunk(b"columns" * 100),
    SnapChunk(b""),
    SnapEnd((1 << 64) - 1),
    UpToDate(0x800000001),
    Propose(1, 1, (1 << 64) - 1, 9, [(0x800000001, 2, b""), (0x800000002, 0, b"x" * 300)]),
    Propose(0, 0, 0, 0, []),
    Commit(0x800000001, 0, 0),
    Ping(13, wants_lines=True),
    Terms(0, False, True),
    Successor(2),
    ReplicaMessage(b""),
]
CASES = [(Side.LEADER, m) for m in FROM_LEARNER] + [(Side.LEARNER, m) for m in FROM_LEADER]


def opened(side):
    connection = PeerConnection(side)
    assert connection.receive_data(encode_message(HELLO)) == [HELLO]
    return connection


def test_every_message_type_is_tested():
    covered = {type(message) for _, message in CASES} | {Hello}
    assert (
        covered
        == set(TYPES.values()) - {Login, VotesHello, Vote}
        == LEADER_SAYS | LEARNER_SAYS | {Hello}
    )


def test_a_link_for_votes_carries_nothing_else():
    dialling, accepting = PeerConnection(Side.LEARNER), PeerConnection(Side.LEADER)
    greeting = VotesHello(*attrs.astuple(HELLO))
    first, answer = dialling.send(greeting), accepting.send(HELLO)
    assert accepting.receive_data(first) == [greeting]
    assert dialling.receive_data(answer) == [HELLO]
    for sender, receiver in ((dialling, accepting), (accepting, dialling)):
        assert receiver.receive_data(sender.send(Vote(b"vote"))) == [Vote(b"vote")]
    for each in (dialling, accepting):
        with pytest.raises(RemoteProtocolError, match="received Ping"):
            each.receive_data(encode_message(Ping(1)))
    with pytest.raises(RemoteProtocolError, match="received Vote"):
        opened(Side.LEADER).receive_data(encode_message(Vote(b"vote")))


def test_a_login_comes_before_the_link_alone():
    """A member without SASL refuses it, and names the setting."""
    frame = encode_message(LOGIN)
    assert DECODERS[Login](frame[FRAME.size :]) == LOGIN
    with pytest.raises(RemoteProtocolError, match=r"a login by SASL: compare quorum\.auth"):
        PeerConnection(Side.LEADER).receive_data(frame)


@pytest.mark.parametrize(("side", "message"), CASES)
def test_every_message_survives_encoding(side, message):
    assert opened(side).receive_data(encode_message(message)) == [message]


@pytest.mark.parametrize("step", [1, 2, 5, 64, 10_000])
def test_messages_are_read_from_pieces_of_any_size(step):
    data = b"".join(encode_message(m) for m in [HELLO, *FROM_LEADER])
    connection = PeerConnection(Side.LEARNER)
    received = []
    for pos in range(0, len(data), step):
        received += connection.receive_data(data[pos : pos + step])
    assert received == [HELLO, *FROM_LEADER]


@pytest.mark.parametrize("step", [1, 5, 64, 10_000])
def test_messages_behind_a_hello_wait_until_asked_for(step):
    """Later messages, whole or in part, stay in the buffer."""
    data = b"".join(encode_message(m) for m in [HELLO, *FROM_LEADER])
    connection = PeerConnection(Side.LEARNER)
    pos, hello = 0, None
    while hello is None:
        hello = connection.receive_hello(data[pos : pos + step])
        pos += step
    assert hello == HELLO
    received = connection.receive_data(b"")
    assert received + connection.receive_data(data[pos:]) == FROM_LEADER


def test_long_data_at_the_end_of_a_frame_are_not_copied():
    long = b"x" * LONG_BYTES
    for message in (
        Propose(1, 0, 0, 9, [(2, 0, b"short"), (3, 0, long)]),
        ReplicaMessage(long),
        SnapChunk(long),
    ):
        first, second = encode_pieces(message)
        assert second is long
        assert opened(Side.LEARNER).receive_data(2 * (first + second)) == [message, message]


def leaders_links(*sids):
    links = {sid: SimpleNamespace(wire=opened(Side.LEADER)) for sid in sids}
    for link in links.values():
        link.wire.send(HELLO)
    return links


def test_a_proposal_for_several_links_is_encoded_once():
    propose = Propose(1, 0, 0, 9, [(2, 0, b"value")])
    writes = encode_writes([(2, propose), (4, propose), (3, propose)], leaders_links(2, 3))
    assert writes == [(2, encode_message(propose)), (3, encode_message(propose))]
    assert writes[0][1] is writes[1][1]


def test_short_frames_share_a_write_and_long_data_go_in_their_turn_without_a_copy():
    long = bytes(LONG_BYTES)
    messages = [ReplicaMessage(data) for data in (b"a", long, b"c", b"d")]
    writes = [data for _, data in encode_writes([(2, m) for m in messages], leaders_links(2))]
    assert b"".join(writes) == b"".join(map(encode_message, messages))
    assert len(writes) == 3 and writes[1] is long


@pytest.mark.parametrize("kept", [10, 30, 44])
def test_a_propose_that_is_cut_short_takes_nothing_of_the_next_frame(kept):
    frame = encode_message(Propose(1, 0, 0, 9, [(2, 0, b"value")]))
    cut = FRAME.pack(1 + kept, frame[4]) + frame[FRAME.size :][:kept]
    with pytest.raises(RemoteProtocolError, match="Propose"):
        opened(Side.LEARNER).receive_data(cut + frame)


def test_the_first_message_has_to_be_a_hello():
    with pytest.raises(RemoteProtocolError, match="the leader received Ack, expected Hello"):
        PeerConnection(Side.LEADER).receive_hello(encode_message(Ack(1)))


@pytest.mark.parametrize(("side", "message"), CASES)
def test_a_message_from_the_wrong_side_ends_the_link(side, message):
    other = Side.LEARNER if side is Side.LEADER else Side.LEADER
    connection = opened(other)
    if isinstance(message, Ping | Terms | ReplicaMessage):
        assert connection.receive_data(encode_message(message)) == [message]
        return
    with pytest.raises(RemoteProtocolError, match=type(message).__name__):
        connection.receive_data(encode_message(message))
    with pytest.raises(RemoteProtocolError, match="failed already"):
        connection.receive_data(b"")


def test_a_second_hello_is_refused():
    with pytest.raises(RemoteProtocolError, match="the leader received Ack, expected Hello"):
        PeerConnection(Side.LEADER).receive_data(encode_message(Ack(1)))
    with pytest.raises(RemoteProtocolError, match="the leader received Hello"):
        opened(Side.LEADER).receive_data(encode_message(HELLO))


def test_a_hello_with_a_short_cluster_id_is_refused():
    with pytest.raises(RemoteProtocolError, match="cluster id"):
        opened_by(attrs.evolve(HELLO, cluster_id=b"short"))


def opened_by(hello):
    connection = PeerConnection(Side.LEADER)
    assert connection.receive_data(encode_message(hello)) == [hello]
    return connection


def test_a_link_speaks_the_lower_of_two_versions():
    assert opened_by(HELLO).version == PROTOCOL_VERSION
    newer = opened_by(attrs.evolve(HELLO, version=PROTOCOL_VERSION + 1))
    assert newer.version == PROTOCOL_VERSION


def test_a_member_that_is_too_old_is_refused_and_told_what_to_do():
    with pytest.raises(RemoteProtocolError, match="before 0.2.0 .* stop all members"):
        opened_by(attrs.evolve(HELLO, version=OLDEST_VERSION - 1))


def test_send_refuses_messages_out_of_order():
    connection = PeerConnection(Side.LEARNER)
    with pytest.raises(LocalProtocolError):
        connection.send(Ack(1))
    assert connection.send(HELLO) == encode_message(HELLO)
    assert connection.send(Ack(1)) == encode_message(Ack(1))
    with pytest.raises(LocalProtocolError):
        connection.send(UpToDate(1))


def frame(number, body):
    return (len(body) + 1).to_bytes(4, "big") + bytes([number]) + body


HOSTILE = [
    frame(99, b""),
    (0).to_bytes(4, "big") + b"\x01",
    (1 << 31).to_bytes(4, "big") + b"\x01",
    frame(2, b"\xff\xff"),
    frame(2, b""),
    frame(2, cbor2.dumps([1, 2])),
    frame(2, cbor2.dumps({"accepted_epoch": 1})),
    frame(2, cbor2.dumps(["1", 0, CLUSTER])),
    frame(2, cbor2.dumps([True, 0, CLUSTER])),
    frame(2, cbor2.dumps([1 << 70, 0, CLUSTER])),
    frame(2, b"\x83\x9a\xff\xff\xff\xff"),
    frame(4, cbor2.dumps([True, [[1]], 1])),
    frame(4, cbor2.dumps([True, [[1, b""]], 1])),
    frame(4, cbor2.dumps([1, [], 1])),
    frame(10, b"\x81" * 5000),
    frame(15, b"\x00" * 7),
]


@pytest.mark.parametrize("data", HOSTILE)
def test_hostile_frames_end_the_link(data):
    with pytest.raises(RemoteProtocolError):
        opened(Side.LEADER).receive_data(data)


def test_a_propose_with_a_wrong_length_is_refused():
    whole = encode_message(Propose(0, 0, 0, 0, [(1, 0, b"data")]))[5:]
    for body in (whole[:10], whole[:-1], whole + b"\x00", whole[:-4] + b"\xff" * 3):
        with pytest.raises(RemoteProtocolError):
            opened(Side.LEARNER).receive_data(frame(13, body))


def test_changed_messages_raise_nothing_but_protocol_errors(rng):
    valid = [encode_message(message) for message in FROM_LEARNER]
    for _ in range(3000):
        data = bytearray(rng.choice(valid))
        for _ in range(rng.randrange(1, 4)):
            data[rng.randrange(len(data))] = rng.randrange(256)
        try:
            opened(Side.LEADER).receive_data(bytes(data))
        except RemoteProtocolError:
            continue


# --- datagrams

NOTE = Notification(
    Role.LOOKING, Standing.MEMBER, CLUSTER, 2, BIG, 5, BIG - 1, 9, 3, 0x700000009, 0
)


def test_a_vote_survives_encoding():
    data = encode_notification(NOTE)
    assert len(data) == NOTIFICATION_BYTES <= 512
    assert decode_notification(data) == NOTE
    blank = attrs.evolve(NOTE, cluster_id=NO_CLUSTER, leader=-1, zxid=-1, echo=0)
    changes = {"doubts": True}, {"has_permit": True}, {"token": 2**64 - 1}
    for vote in (blank, *(attrs.evolve(NOTE, **each) for each in changes)):
        assert decode_notification(encode_notification(vote)) == vote


def test_a_vote_needs_the_signature_of_a_known_key():
    data = encode_notification(NOTE, b"new")
    assert decode_notification(data, [b"old", b"new"]) == NOTE
    for keys in ([b"old"], [b"newer", b"old"]):
        with pytest.raises(RemoteProtocolError, match="signature"):
            decode_notification(data, keys)
    with pytest.raises(RemoteProtocolError, match="signature"):
        decode_notification(encode_notification(NOTE), [b"new"])


def flip(pos):
    return lambda data: data[:pos] + bytes([data[pos] ^ 0x40]) + data[pos + 1 :]


@pytest.mark.parametrize("pos", range(NOTIFICATION_BYTES))
def test_a_changed_vote_is_refused(pos):
    with pytest.raises(RemoteProtocolError):
        decode_notification(flip(pos)(encode_notification(NOTE, b"key")), [b"key"])


@pytest.mark.parametrize("data", [b"", b"x" * 512, encode_notification(NOTE)[:-1]])
def test_datagrams_that_are_no_votes_are_refused(data):
    with pytest.raises(RemoteProtocolError):
        decode_notification(data)


@pytest.mark.parametrize("pos", [0, 5, 6])
def test_datagrams_with_unknown_magic_role_or_standing_are_refused(pos):
    with pytest.raises(RemoteProtocolError):
        decode_notification(flip(pos)(encode_notification(NOTE)))


def datagram(version, more=b""):
    """The vote of a release with that version, and `more` behind the fields known here."""
    data = encode_notification(NOTE)
    head = data[:4] + bytes([version]) + data[5:-32] + more
    return head + hmac.digest(b"key", head, "sha256")


def test_a_vote_of_version_4_has_no_token():
    data = encode_notification(attrs.evolve(NOTE, token=7))
    assert decode_notification(data[:4] + b"\4" + data[5:-40] + data[-32:]) == NOTE


@pytest.mark.parametrize("more", [b"", b"a new field"])
def test_datagrams_of_newer_members_are_read(more):
    data = datagram(PROTOCOL_VERSION + 1, more)
    assert decode_notification(data) == decode_notification(data, [b"key"]) == NOTE


@pytest.mark.parametrize(
    ("data", "why"),
    [
        (datagram(OLDEST_VERSION - 1), "protocol version 3"),
        (datagram(PROTOCOL_VERSION, b"more"), "datagram of 141 bytes"),
    ],
)
def test_datagrams_that_no_supported_release_sends_are_refused(data, why):
    with pytest.raises(RemoteProtocolError, match=why):
        decode_notification(data)


@pytest.mark.parametrize("cut", [4, 5, 10_000])
@pytest.mark.parametrize("length", [0, 101, 1 << 31, (1 << 32) - 1])
def test_a_frame_length_outside_the_limits_is_refused(length, cut):
    connection = PeerConnection(Side.LEADER, 100)
    data = length.to_bytes(4, "big") + bytes(200)
    with pytest.raises(RemoteProtocolError, match="packet of"):
        connection.receive_data(data[:cut])
    with pytest.raises(RemoteProtocolError, match="failed already"):
        connection.receive_data(b"")
