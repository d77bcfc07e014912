"""Requests with thousands of items."""

import pytest

from tests.replica.test_long_txns import wait
from tests.replica.test_readers import Crew
from zkpy.replica.sessions.local import LocalSessionRules
from zkpy.wire import forwarding
from zkpy.wire.client import Request
from zkpy.wire.codes import CreateMode, OpCode
from zkpy.wire.errors import RemoteProtocolError
from zkpy.wire.operations import MultiRequest
from zkpy.wire.records import (
    OPEN_ACL,
    CheckVersionRequest,
    CreateRequest,
    ExistsRequest,
    SetDataRequest,
)

PATHS = [f"/päth/{number}" for number in range(4001)]
CHECKS = [(OpCode.CHECK, CheckVersionRequest("/", -1))] * len(PATHS)
WRITE = OpCode.SET_DATA, SetDataRequest("/", b"mark", -1)
MULTI = MultiRequest([*CHECKS, WRITE])
SMALL = OpCode.EXISTS, ExistsRequest("/", False)


def test_later_requests_keep_their_order(world, client):
    sent = [client.send(*each) for each in (SMALL, (OpCode.MULTI, MULTI), WRITE, SMALL)]
    wait(world, client, sent[-1])
    assert not world.replica.overloaded(client.link)
    assert [reply.xid for reply in client.replies] == sent
    assert client.replies[1].body.results[-1].body.stat.version == 1
    assert client.replies[-1].body.stat.version == 2


def malformed(data):
    """The last path is not UTF-8."""
    return data.replace(b"/\0\0\0\4mark", b"\xff\0\0\0\4mark")


def test_a_malformed_last_item_closes_the_connection(world, client):
    before = world.replica.zxid
    frame = client.connection.send(Request(1, OpCode.MULTI, MULTI))
    world.replica.receive_client(client.link, malformed(frame), world.now)
    client.send(*WRITE)
    world.run()
    assert client.closed and not client.replies and world.replica.zxid == before
    assert "malformed text" in world.failures[0] and "MULTI request" in world.failures[0]


def test_a_forwarded_one_that_is_malformed_is_refused():
    write = forwarding.ForwardedWrite(1, OpCode.MULTI, 5, 1, MULTI, ())
    data = malformed(forwarding.encode(forwarding.Forward(1, [write])))
    with pytest.raises(RemoteProtocolError):
        forwarding.decode(data)


def test_an_ephemeral_in_the_last_item_makes_a_local_session_global():
    """The main process gets the multi from a reader."""
    crew = Crew(1, local_sessions=LocalSessionRules(upgrading=True))
    client = crew.readers[0].connect()
    last = OpCode.CREATE, CreateRequest("/e", b"", list(OPEN_ACL), CreateMode.EPHEMERAL)
    client.send(OpCode.MULTI, MultiRequest([*CHECKS, last]))
    for _ in range(100):
        crew.advance(1)
    assert client.replies[0].body.results[-1].body.path == "/e"
    assert client.granted.session_id in crew.main.replica.state.sessions
