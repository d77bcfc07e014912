"""Connections of the server itself: registrations with a TTL are sessions that such ones open."""

import pytest

from tests.simulator.single_server import Solo
from zkpy.base.data_limits import DataLimits
from zkpy.replica.sessions.local import LocalSessionRules
from zkpy.replica.zookeeper.identities import Authenticator
from zkpy.wire.client import ClientConnection, Request, Role
from zkpy.wire.codes import ErrorCode, OpCode
from zkpy.wire.records import OPEN_ACL, ConnectRequest, ConnectResponse, CreateRequest


def open_session(world, timeout_ms):
    raw, connection = world.raw(), ClientConnection(Role.CLIENT, 1 << 20)
    world.replica.adopt_client(raw.link, (("super", ""),))
    hello = connection.send(ConnectRequest(0, 0, timeout_ms, 0, bytes(16), False))
    world.replica.receive_client(raw.link, hello, world.now)
    world.run()
    (answer,) = connection.receive_data(raw.data)
    assert isinstance(answer, ConnectResponse)
    return answer


def test_their_sessions_get_exactly_the_timeout_that_they_ask_for():
    world = Solo()
    for timeout_ms in (50, 10_000_000):
        assert open_session(world, timeout_ms).timeout_ms == timeout_ms


def test_their_sessions_are_known_to_all_members():
    world = Solo(local_sessions=LocalSessionRules())
    assert open_session(world, 5000).session_id in world.replica.state.sessions


@pytest.mark.parametrize("local_sessions", [None, LocalSessionRules(upgrading=True)])
def test_a_brief_session_takes_no_entry_and_owns_no_ephemeral(local_sessions):
    world = Solo(local_sessions=local_sessions)
    raw, connection = world.raw(), ClientConnection(Role.CLIENT, 1 << 20)
    world.replica.adopt_client(raw.link, ())

    def ask(event):
        raw.data = b""
        world.replica.receive_client(raw.link, connection.send(event), world.now)
        world.run()
        (answer,) = connection.receive_data(raw.data)
        return answer

    before = world.replica.zxid
    assert ask(ConnectRequest(0, 0, 0, 0, bytes(16), False)).timeout_ms > 0
    lasting = ask(Request(1, OpCode.CREATE, CreateRequest("/a", b"", [*OPEN_ACL], 0)))
    assert (lasting.error, lasting.zxid) == (0, before + 1)
    mortal = ask(Request(2, OpCode.CREATE, CreateRequest("/b", b"", [*OPEN_ACL], 1)))
    assert mortal.error == ErrorCode.EPHEMERAL_ON_LOCAL_SESSION
    assert not world.replica.state.sessions


def test_a_client_outside_gets_no_brief_session():
    world = Solo()
    assert world.connect(timeout_ms=0).granted.session_id in world.replica.state.sessions


def test_no_throttle_and_no_required_login_holds_them_up():
    world = Solo(connect_tokens_max=1, authenticator=Authenticator(required=("digest",)))
    assert [open_session(world, 5000).timeout_ms for _ in range(3)] == [5000] * 3


def test_local_sessions_beyond_their_memory_are_known_to_all_members():
    world = Solo(local_sessions=LocalSessionRules(), data=DataLimits(client_bytes=6400))
    sessions = [world.connect().granted.session_id for _ in range(3)]
    assert [each in world.replica.state.sessions for each in sessions] == [False, False, True]
