"""Connections of the server itself: registrations with a TTL are sessions that such ones open."""

from tests.simulator.single_server import Solo
from zkpy.base.data_limits import DataLimits
from zkpy.replica.zookeeper.identities import Authenticator
from zkpy.replica.zookeeper.local import LocalSessionRules
from zkpy.wire.client import ClientConnection, Role
from zkpy.wire.records import ConnectRequest, ConnectResponse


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


def test_no_throttle_and_no_required_login_holds_them_up():
    world = Solo(connect_tokens_max=1, authenticator=Authenticator(required=("digest",)))
    assert [open_session(world, 5000).timeout_ms for _ in range(3)] == [5000] * 3


def test_local_sessions_beyond_their_memory_are_known_to_all_members():
    world = Solo(local_sessions=LocalSessionRules(), data=DataLimits(client_bytes=6400))
    sessions = [world.connect().granted.session_id for _ in range(3)]
    assert [each in world.replica.state.sessions for each in sessions] == [False, False, True]
