"""Messages between replicas about clients: encoding and hostile bytes."""

import struct

import cbor2
import pytest

from zkpy.wire import forwarding
from zkpy.wire.codes import OpCode
from zkpy.wire.errors import RemoteProtocolError
from zkpy.wire.forwarding import Forward, ForwardedWrite
from zkpy.wire.records import DeleteRequest, OpenSession

WRITE = ForwardedWrite(3, OpCode.DELETE, -5, 7, DeleteRequest("/a", 1), (("ip", "10.0.0.1"),))
MESSAGES = (
    Forward(1 << 62, [WRITE]),
    forwarding.Revalidate(4, -5, bytes(16)),
    forwarding.Revalidated(4, -5, 10_000),
    forwarding.Sync(9),
    forwarding.Synced(9, 1 << 33),
    forwarding.Refused(9, -127),
    forwarding.Room(True),
    forwarding.KeysWrite(1 << 62, (1 << 64) - 1, b"txn"),
    forwarding.Leases(1, True, bytes(8)),
    forwarding.LeaseTimes(1, bytes(16)),
    forwarding.Kept(bytes(8)),
    forwarding.Released(bytes(24)),
    forwarding.Revoked(-5),
)


@pytest.mark.parametrize("message", MESSAGES, ids=lambda message: type(message).__name__)
def test_messages_between_replicas_survive_encoding(message):
    assert forwarding.decode(forwarding.encode(message)) == message


def text(value):
    return struct.pack(">i", len(value)) + value.encode()


ADDRESS = struct.pack(">i", 1) + text("ip") + text("10.0.0.1")


def forward(opcode, body=b"", identities=bytes(4), place=0, size=None, lists=1):
    size = len(body) if size is None else size
    write = struct.pack(">qiqiii", 3, opcode, -5, 7, place, size) + body
    return struct.pack(">BQi", 0, 1 << 63, lists) + identities + write


def test_a_forwarded_write_has_the_documented_layout():
    body = DeleteRequest("/a", 1).encode()
    packed = forward(OpCode.DELETE, body, ADDRESS)
    assert forwarding.encode(Forward(1 << 63, [WRITE])) == packed


def test_equal_identities_are_sent_once_per_message():
    """Most clients have the same identities, and a digest is longer than a write."""
    other = ForwardedWrite(4, OpCode.CLOSE_SESSION, -6, 8, None, (("digest", "x" * 1000),))
    message = Forward(9, [WRITE, other, WRITE, other, other])
    data = forwarding.encode(message)
    assert forwarding.decode(data) == message
    assert data.count(b"x" * 1000) == 1


def test_a_forwarded_write_may_have_no_body():
    write = ForwardedWrite(3, OpCode.CLOSE_SESSION, -5, 7, None, ())
    assert forwarding.decode(forwarding.encode(Forward(9, [write]))) == Forward(9, [write])


@pytest.mark.parametrize("opened", [OpenSession(4000), OpenSession(4000, b"word")])
def test_a_new_session_can_be_forwarded(opened):
    write = ForwardedWrite(3, OpCode.CREATE_SESSION, -5, 7, opened, ())
    assert forwarding.decode(forwarding.encode(Forward(9, [write]))) == Forward(9, [write])


@pytest.mark.parametrize(
    "data",
    [
        forward(OpCode.DELETE),
        forward(OpCode.DELETE, DeleteRequest("/a", 1).encode() + b"x"),
        forward(OpCode.CREATE_SESSION, b"\0\0\x0f"),
        forward(OpCode.CLOSE_SESSION, identities=b"", lists=0),
        forward(OpCode.CLOSE_SESSION, lists=0),
        forward(OpCode.CLOSE_SESSION, lists=-1),
        forward(OpCode.CLOSE_SESSION, lists=(1 << 31) - 1),
        forward(OpCode.CLOSE_SESSION, identities=struct.pack(">i", -1)),
        forward(OpCode.CLOSE_SESSION, identities=struct.pack(">i", (1 << 31) - 1)),
        forward(OpCode.CLOSE_SESSION, identities=struct.pack(">i", 1) + text("digest")),
        forward(OpCode.CLOSE_SESSION, place=1),
        forward(OpCode.CLOSE_SESSION, place=-1),
        forward(OpCode.CLOSE_SESSION, size=1),
        forward(OpCode.CLOSE_SESSION, size=-1),
        forward(OpCode.CLOSE_SESSION)[:-1],
        forward(OpCode.CLOSE_SESSION)[:40],
        b"\0",
    ],
)
def test_malformed_forwarded_writes_are_refused(data):
    with pytest.raises(RemoteProtocolError):
        forwarding.decode(data)


@pytest.mark.parametrize(
    "data",
    [
        b"",
        b"\xff",
        cbor2.dumps([6]),
        cbor2.dumps([6, 1]),
        cbor2.dumps([6, 1, "code"]),
        cbor2.dumps([6, 1, 2, 3]),
        cbor2.dumps([99, 1]),
        cbor2.dumps({"kind": 6}),
        cbor2.dumps([1, 1, [[]], bytes(32)]),
        cbor2.dumps([2, 1, 2, "text"]),
        cbor2.dumps([2, 1, 2, 3]),
        cbor2.dumps([3, 1, 2, 1 << 31]),
        cbor2.dumps([5, 1, 1 << 63]),
        cbor2.dumps([6, 1, -(1 << 31) - 1]),
        cbor2.dumps([7, 1]),
        b"\x81" * 100_000,
    ],
)
def test_malformed_messages_between_replicas_are_refused(data):
    with pytest.raises(RemoteProtocolError):
        forwarding.decode(data)


def test_changed_messages_are_read_or_refused(rng):
    """Any other error would stop the server."""
    valid = [forwarding.encode(message) for message in MESSAGES]
    for _ in range(3000):
        data = bytearray(rng.choice(valid))
        for _ in range(rng.randrange(1, 4)):
            data[rng.randrange(len(data))] = rng.randrange(256)
        try:
            forwarding.decode(bytes(data[: rng.choice([rng.randrange(len(data)), len(data)])]))
        except RemoteProtocolError:
            continue
