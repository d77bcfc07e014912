"""Requests with many items are decoded in parts."""

import pytest

from tests.replica.test_long_txns import wait
from tests.replica.test_readers import Crew
from zkpy.replica.zookeeper.local import LocalSessionRules
from zkpy.wire import forwarding
from zkpy.wire import txn as txns
from zkpy.wire.client import Request
from zkpy.wire.codes import CreateMode, ErrorCode, OpCode
from zkpy.wire.errors import RemoteProtocolError
from zkpy.wire.operations import DECODED_AT_ONCE, LongRequest, MultiRequest, decode_long
from zkpy.wire.records import (
    OPEN_ACL,
    CheckVersionRequest,
    CreateRequest,
    ExistsRequest,
    SetDataRequest,
    SetWatches,
    SetWatches2,
)

PATHS = [f"/päth/{number}" for number in range(2 * DECODED_AT_ONCE + 1)]
CHECKS = [(OpCode.CHECK, CheckVersionRequest("/", -1))] * len(PATHS)
WRITE = OpCode.SET_DATA, SetDataRequest("/", b"mark", -1)
MULTI = MultiRequest([*CHECKS, WRITE])
SMALL = OpCode.EXISTS, ExistsRequest("/", False)
each_request = pytest.mark.parametrize(
    ("opcode", "body"),
    [
        (OpCode.MULTI, MULTI),
        (OpCode.SET_WATCHES, SetWatches(7, ["/a"], PATHS, [])),
        (OpCode.SET_WATCHES2, SetWatches2(7, [], ["/a"], ["/b"], [], PATHS)),
    ],
    ids=["multi", "setWatches", "setWatches2"],
)


def decode_all(opcode, data):
    long = decode_long(opcode, b"..." + data + b"...", 3, 3 + len(data))
    assert type(long) is LongRequest and long.encode() == data
    assert long.decode_more() is None
    return long.decode_more()


@each_request
def test_the_parts_make_the_record(opcode, body):
    decoded = decode_all(opcode, body.encode())
    assert decoded.encode() == body.encode()
    assert decoded.ops == body.ops if opcode == OpCode.MULTI else decoded == body


@each_request
def test_the_last_part_ends_with_the_packet(opcode, body):
    for data in (body.encode()[:-1], body.encode() + b"\0"):
        with pytest.raises(RemoteProtocolError):
            decode_all(opcode, data)


def test_a_long_request_with_few_items_is_decoded_at_once():
    few = MultiRequest([(OpCode.SET_DATA, SetDataRequest("/", bytes(100_000), -1))])
    data = few.encode()
    assert decode_long(OpCode.MULTI, data, 0, len(data)).ops == few.ops


def test_later_requests_wait_and_other_clients_do_not(world, client):
    other = world.connect()
    sent = [client.send(*each) for each in (SMALL, (OpCode.MULTI, MULTI), WRITE, SMALL)]
    assert not world.replica.clients.requests.outstanding, "the multi is not decoded yet"
    assert world.replica.overloaded(client.link), "the server reads no more from it meanwhile"
    assert wait(world, other, other.send(*SMALL)) == 1
    wait(world, client, sent[-1])
    assert not world.replica.overloaded(client.link)
    assert [reply.xid for reply in client.replies] == sent
    assert client.replies[1].body.results[-1].body.stat.version == 1
    assert client.replies[-1].body.stat.version == 2


def malformed(data):
    """The last path is not UTF-8."""
    return data.replace(b"/\0\0\0\4mark", b"\xff\0\0\0\4mark")


def test_a_malformed_last_part_closes_the_connection(world, client):
    before = world.replica.zxid
    frame = client.connection.send(Request(1, OpCode.MULTI, MULTI))
    world.replica.receive_client(client.link, malformed(frame), world.now)
    client.send(*WRITE)
    world.advance(100)
    assert client.closed and not client.replies and world.replica.zxid == before
    assert "malformed text" in world.failures[0] and "MULTI request" in world.failures[0]


def test_a_connection_that_closes_half_way_leaves_nothing(world, client):
    before = world.replica.zxid
    client.send(OpCode.MULTI, MULTI)
    world.replica.client_down(client.link, world.now)
    assert not world.replica.clients.has_work
    world.advance(100)
    assert world.replica.zxid == before


def test_the_leader_refuses_a_forwarded_one_that_is_malformed(world):
    write = forwarding.ForwardedWrite(1, OpCode.MULTI, 5, 1, MULTI, ())
    data = malformed(forwarding.encode(forwarding.Forward(1, [write])))
    world.replica.backend.receive(2, forwarding.decode(data))
    world.advance(100)
    assert txns.decode(world.log[-1].data)[1] == txns.ErrorTxn(ErrorCode.MARSHALLING_ERROR)


def test_an_ephemeral_in_the_last_part_makes_a_local_session_global():
    """The main process gets the multi from a reader."""
    crew = Crew(1, local_sessions=LocalSessionRules(upgrading=True))
    client = crew.readers[0].connect()
    last = OpCode.CREATE, CreateRequest("/e", b"", list(OPEN_ACL), CreateMode.EPHEMERAL)
    client.send(OpCode.MULTI, MultiRequest([*CHECKS, last]))
    for _ in range(100):
        crew.advance(1)
    assert client.replies[0].body.results[-1].body.path == "/e"
    assert client.granted.session_id in crew.main.replica.state.sessions


def test_a_transaction_is_the_same_in_parts():
    header = txns.TxnHeader(1, 2, 3, 4, 5, 6)
    multi = txns.MultiTxn(tuple(txns.DeleteTxn(path) for path in PATHS[:5]))
    data = txns.encode(header, multi)
    assert list(txns.decode_in_parts(data, 2)) == [None, None, (header, multi)]
    single = txns.DeleteTxn("/a")
    assert list(txns.decode_in_parts(txns.encode(header, single), 2)) == [(header, single)]
    last = len(txns.encode(header, multi.txns[-1])) - 44 + 4
    for cut in (1, last, len(data) - 46):
        with pytest.raises(RemoteProtocolError):
            list(txns.decode_in_parts(data[:-cut], 2))
