"""Bounds on clients: handshakes in time and in number, identities, a disk without room."""

import tracemalloc
from types import SimpleNamespace

import pytest

from tests.simulator.single_server import Solo
from zkpy.base.limits import Limits
from zkpy.replica.learner import FORWARD_BYTES_MAX, ForwardingBackend
from zkpy.replica.status import Tables, WatchCounts, status_of
from zkpy.replica.zookeeper.connection_throttle import TokenBucket
from zkpy.wire import forwarding, operations, records
from zkpy.wire.client import Request, encode_frame
from zkpy.wire.codes import XID_AUTH, ErrorCode, OpCode
from zkpy.wire.records import OPEN_ACL
from zkpy.wire.txn import TxnHeader

HANDSHAKE = Limits().handshake_ms
CONNECT = records.ConnectRequest(0, 0, 10_000, 0, bytes(16), False)
OK = ErrorCode.OK
THROTTLED = ErrorCode.THROTTLED_OP
DISK_FULL = ErrorCode.SYSTEM_ERROR


# --- handshakes -------------------------------------------------------------------------


def test_a_connection_without_a_handshake_is_closed():
    world = Solo()
    idle = world.raw()
    world.advance(HANDSHAKE - 1)
    assert not idle.closed
    world.advance(2)
    assert idle.closed
    assert "no handshake within 10 s" in world.failures[-1]


def test_a_handshake_byte_by_byte_gets_no_more_time():
    world = Solo()
    slow = world.raw()
    for byte in encode_frame(CONNECT.encode())[:-1]:
        world.replica.receive_client(slow.link, bytes((byte,)), world.now)
        world.advance(HANDSHAKE // 40)
        if slow.closed:
            break
    assert slow.closed


def test_each_connection_has_the_full_time_for_its_handshake():
    world = Solo()
    first = world.raw()
    world.advance(HANDSHAKE // 2)
    second = world.raw()
    world.advance(HANDSHAKE // 2 + 1)
    assert (first.closed, second.closed) == (True, False)
    world.advance(HANDSHAKE // 2)
    assert second.closed


def test_the_handshake_timeout_does_not_affect_sessions():
    world = Solo(handshake_ms=500)
    client = world.connect()
    world.advance(5000)
    assert not client.closed


def test_handshakes_without_a_token_are_refused():
    world = Solo(connect_tokens_max=2, connect_fill_ms=100)
    world.advance(1000)
    clients = [world.connect() for _ in range(3)]
    assert [client.closed for client in clients] == [False, False, True]
    assert clients[2].events == []
    world.advance(100)
    assert not world.connect().closed


def test_tokens_come_back_up_to_their_number():
    bucket = TokenBucket(3, 10, 2)
    taken = [bucket.take(at) for at in (1000, 1000, 1000, 1000, 1009, 1010, 1011, 1019, 5000)]
    assert taken == [True, True, True, False, False, True, True, False, True]


def test_without_connection_max_tokens_there_is_no_limit():
    bucket = TokenBucket(0, 1, 1)
    assert all(bucket.take(0) for _ in range(1000))


# --- identities -------------------------------------------------------------------------


def authenticate(client, name):
    body = records.AuthPacket(0, "digest", f"{name}:x".encode())
    client.send(OpCode.AUTH, body, XID_AUTH)
    client.world.run()


def test_identities_of_a_connection_are_bounded():
    world = Solo(identities_max=4)
    client = world.connect()
    for name in ("a", "b", "b", "c"):  # with the address that is four
        authenticate(client, name)
    assert not client.closed
    authenticate(client, "d")
    assert client.replies[-1].error == ErrorCode.AUTH_FAILED
    assert client.closed


def test_long_identities_are_refused_too():
    """Each write of the connection carries them all to the leader."""
    world = Solo(identity_bytes_max=1000)
    client = world.connect()
    authenticate(client, "a" * 400)
    authenticate(client, "b" * 400)
    assert not client.closed
    authenticate(client, "c" * 400)
    assert client.closed


# --- large writes -------------------------------------------------------------------------


def test_large_writes_are_bounded_by_their_bytes():
    world = Solo(outstanding_bytes_max=10_000)
    clients = [world.connect() for _ in range(5)]
    reader = world.connect()
    for number, client in enumerate(clients):
        client.create(f"/{number}")
    world.disk_works = False
    sent = [
        [
            client.send(OpCode.SET_DATA, records.SetDataRequest(f"/{n}", bytes(4_000), -1))
            for _ in range(3)
        ]
        for n, client in enumerate(clients)
    ]
    waiting = reader.send(OpCode.EXISTS, records.ExistsRequest("/0", False))
    world.run()
    assert world.replica.clients.requests.outstanding.bytes < 15_000
    assert all(world.replica.overloaded(client.link) for client in clients)
    assert reader.reply(waiting).error == OK, "a client without writes does not wait"
    assert not world.replica.receive_client(reader.link, b"", world.now)
    assert world.replica.receive_client(clients[0].link, b"", world.now)
    assert world.replica.receive_client(reader.link, b"\0", world.now), "this may begin a write"
    deadline = world.replica.deadline()
    assert deadline is not None and deadline > world.now, "the core asks for endless passes"
    world.disk_works = True
    world.run()
    for client, xids in zip(clients, sent, strict=True):
        assert [client.reply(xid).error for xid in xids] == [OK] * 3
    assert world.replica.clients.requests.outstanding.bytes == 0
    assert not any(world.replica.overloaded(client.link) for client in clients)


def test_a_session_does_not_expire_while_the_server_does_not_read():
    world = Solo(outstanding_max=2)
    held, silent = world.connect(), world.connect()
    held.create("/x")
    world.disk_works = False
    for _ in range(3):
        held.send(OpCode.SET_DATA, records.SetDataRequest("/x", b"", -1))
    for _ in range(40):
        assert world.replica.overloaded(held.link)
        world.advance(1_000)
    world.disk_works = True
    world.run()
    assert not world.replica.overloaded(held.link)
    world.advance(2_000)
    assert (held.closed, silent.closed) == (False, True)


def test_a_session_expires_if_its_client_does_not_read():
    world = Solo(outstanding_per_connection_max=10, share_bytes_max=1_000)
    client = world.connect()
    client.create("/big", bytes(4_000))
    body = records.GetDataRequest("/big", False)
    data = b"".join(
        client.connection.send(Request(100 + n, OpCode.GET_DATA, body)) for n in range(100)
    )
    assert world.replica.receive_client(client.link, data, world.now)
    world.replica.set_send_buffer_full(client.link, True, world.now)
    for _ in range(20):
        world.replica.overloaded(client.link)
        world.advance(1_000)
    assert client.closed


@pytest.mark.patches
@pytest.mark.parametrize(("outstanding_bytes", "count"), [(0, 6), (3 * FORWARD_BYTES_MAX, 10)])
def test_a_long_pass_is_forwarded_in_pieces(outstanding_bytes, count):
    """As one message, the writes of 100 clients with 1 MB each are too long for a frame, and the
    leader would drop the follower.  Writes that are known to be long are sent one by one."""
    requests = SimpleNamespace(outstanding=SimpleNamespace(bytes=outstanding_bytes))
    sent = []
    zab = SimpleNamespace(send=lambda sid, data: sent.append(data))
    backend = ForwardingBackend(3, 1, zab, requests, handshakes=None, now=0)
    body = records.SetDataRequest("/x", bytes(FORWARD_BYTES_MAX // 3), -1)
    for number in range(10):
        backend.submit(TxnHeader(1, 1, 2, 1, number, 0), OpCode.SET_DATA, body, ())
    backend.flush()
    backend.flush()
    messages = [forwarding.decode(data) for data in sent]
    assert max(map(len, sent)) <= FORWARD_BYTES_MAX
    writes = [write for m in messages if isinstance(m, forwarding.Forward) for write in m.writes]
    assert [write.number for write in writes] == list(range(10))
    assert len(messages) == count


# --- a disk without room ----------------------------------------------------------------


def set_low(world, low):
    world.replica.set_low_space(low, world.now)
    world.run()


def set_data(client, path):
    return client.ask(OpCode.SET_DATA, records.SetDataRequest(path, b"x", -1)).error


def test_writes_are_refused_only_while_the_disk_is_full():
    world = Solo()
    client = world.connect()
    assert client.create("/a").error == OK
    written = len(world.log)
    set_low(world, True)
    assert client.create("/b").error == DISK_FULL
    assert set_data(client, "/a") == DISK_FULL
    assert len(world.log) == written, "a refusal takes no room"
    assert client.get("/a").error == OK
    assert status_of(world.replica).low_space
    set_low(world, False)
    assert client.create("/b").error == OK
    assert not status_of(world.replica).low_space


def test_deletes_and_sessions_work_on_a_full_disk():
    world = Solo()
    client = world.connect()
    client.create("/a")
    set_low(world, True)
    assert world.connect().granted.timeout_ms == 10_000
    assert client.ask(OpCode.DELETE, records.DeleteRequest("/a", -1)).error == OK
    client.ask(OpCode.CLOSE_SESSION)
    assert client.closed


DELETE = OpCode.DELETE, records.DeleteRequest("/a", -1)
CHECK = OpCode.CHECK, records.CheckVersionRequest("/b", 0)


def setting(path, data):
    return OpCode.SET_DATA, records.SetDataRequest(path, data, -1)


def creating(path, data):
    return OpCode.CREATE, records.CreateRequest(path, data, list(OPEN_ACL), 0)


@pytest.mark.parametrize(
    ("multi", "code"),
    [
        ([CHECK], OK),
        ([CHECK, DELETE], OK),
        ([setting("/b", b"")], OK),
        ([setting("/b", b"a note"), DELETE], OK),
        ([DELETE, creating("/c", b"")], OK),
        ([creating("/c", b"")], DISK_FULL),
        ([setting("/a", b"y")], DISK_FULL),
        ([DELETE, creating("/a", b"y")], DISK_FULL),
        ([DELETE, setting("/b", bytes(10_000))], DISK_FULL),
    ],
)
def test_a_full_disk_takes_a_multi_that_adds_no_data(multi, code):
    world = Solo()
    client = world.connect()
    client.create("/a", b"x")
    client.create("/b")
    written = len(world.log)
    set_low(world, True)
    reply = client.ask(OpCode.MULTI, operations.MultiRequest(multi))
    assert reply.error == code
    if code == DISK_FULL:
        assert len(world.log) == written, "a refusal takes no room"
        assert client.ask(OpCode.DELETE, records.DeleteRequest("/a", 0)).error == OK
    else:
        assert all(result.error == OK for result in reply.body.results)


def test_a_refusal_keeps_the_order_of_replies():
    world = Solo()
    client = world.connect()
    client.create("/a")
    world.disk_works = False
    first = client.send(OpCode.SET_DATA, records.SetDataRequest("/a", b"1", -1))
    world.run()
    set_low(world, True)
    second = client.send(OpCode.SET_DATA, records.SetDataRequest("/a", b"2", -1))
    third = client.send(OpCode.GET_DATA, records.GetDataRequest("/a", False))
    world.run()
    assert [reply.xid for reply in client.replies] == [first - 1]
    world.disk_works = True
    world.run()
    assert [reply.xid for reply in client.replies][-3:] == [first, second, third]
    assert [reply.error for reply in client.replies][-3:] == [OK, DISK_FULL, OK]


def test_a_new_leader_knows_that_its_disk_is_full():
    world = Solo()
    set_low(world, True)
    client = world.connect()
    world.replica.role.enter_backend()
    world.run()
    assert client.closed
    assert world.connect().create("/a").error == DISK_FULL


@pytest.mark.patches
def test_a_learner_passes_the_refusal_on():
    """A leader without disk space refuses writes of other members' clients without a log entry."""
    told = []
    side = SimpleNamespace(refused=lambda number, code: told.append((number, code)))
    zab = None
    backend = ForwardingBackend(3, 1, zab, side, handshakes=None, now=0)
    backend.receive(2, forwarding.Refused(7, THROTTLED))
    assert told == [], "it is not the leader's"
    backend.receive(3, forwarding.Refused(7, THROTTLED))
    assert told == [(7, THROTTLED)]


@pytest.mark.patches
def test_the_refusal_goes_to_the_member_that_forwarded_the_write():
    world = Solo()
    set_low(world, True)
    sent = []
    backend = world.replica.backend
    backend._answers._zab = SimpleNamespace(
        serving=True, send=lambda sid, data: sent.append((sid, forwarding.decode(data)))
    )
    body = records.SetDataRequest("/zookeeper", b"", -1)
    forwarded = forwarding.ForwardedWrite(7, OpCode.SET_DATA, 1, 1, body, ())
    backend.receive(2, forwarding.Forward(5, [forwarded]))
    assert sent == [(2, forwarding.Refused(7, THROTTLED))]


def test_a_refusal_for_a_closed_connection_is_dropped():
    world = Solo()
    world.replica.clients.requests.refused(12345, THROTTLED)
    world.run()
    assert world.connect().get("/").error == OK


# --- what the words show ----------------------------------------------------------------


@pytest.fixture(name="pair")
def make_pair():
    world = Solo()
    client = world.connect()
    client.create("/e", flags=1)
    client.get("/e", watch=True)
    client.ask(OpCode.GET_CHILDREN, records.GetChildrenRequest("/", True))
    client.ask(OpCode.ADD_WATCH, records.AddWatchRequest("/e", 0))
    return world, client, world.raw()


def test_status_of_connections(pair):
    world, client, raw = pair
    first, second = status_of(world.replica).links()
    assert (first.id, first.session) == (client.link, client.granted.session_id)
    assert (first.last_opcode, first.last_xid) == (OpCode.ADD_WATCH, 4)
    assert first.last_zxid == world.replica.state.zxid
    assert (first.received, first.sent) == (5, 5)
    assert (second.id, second.session, second.last_opcode, second.last_xid) == (raw.link, 0, 0, -1)
    assert second.last_zxid == 0


def test_tables_are_read_piece_by_piece(pair):
    world, client, _ = pair
    session = client.granted.session_id
    tables = Tables(world.replica)
    assert tables.count_watches() == WatchCounts(connections=1, paths=2, watches=2)
    assert {path: tables.watchers(path) for path in tables.watched_paths()} == {
        "/": [session],
        "/e": [session],
    }
    (link,) = tables.watching_links()
    known, paths = tables.watched_by(link)
    assert (known, next(paths)) == (session, "/e")
    assert {each: tables.owned_by(each) for each in tables.owners()} == {session: ["/e"]}
    deadlines = tables.deadlines()
    assert deadlines is not None and tables.local_deadlines() is None
    (deadline,) = deadlines
    assert 10_000 <= deadline - world.now <= 12_000
    assert deadlines[deadline] == [session]
    assert dict(tables.timeouts()) == {session: client.granted.timeout_ms}
    world.replica.client_down(link, world.now)
    assert list(paths) == []
    known, paths = tables.watched_by(link)
    assert (known, list(paths)) == (0, []), "gone between two pieces"
    assert tables.watchers("/e") == []


def test_digests_at_round_zxids():
    world = Solo()
    client = world.connect()
    for _ in range(300):
        client.send(OpCode.CREATE, records.CreateRequest("/n-", b"", list(OPEN_ACL), 2))
    world.run()
    digests = Tables(world.replica).digests()
    state = world.replica.state
    assert [zxid & 0xFFFFFFFF for zxid, _ in digests[:-1]] == [128, 256]
    assert digests[-1] == (state.zxid, state.digest)


def test_sizes_of_proposals():
    world = Solo()
    client = world.connect()
    client.create("/a", b"x" * 500)
    sizes = status_of(world.replica).proposal_sizes
    assert sizes is not None
    last, least, greatest = sizes
    assert last == greatest > 500 > least > 0


# --- clients that do not read -----------------------------------------------------------


def test_a_client_that_does_not_read_gets_no_more_replies():
    world = Solo(share_bytes_max=10_000)
    client = world.connect()
    client.create("/big", b"x" * 4_000)
    data = b"".join(
        client.connection.send(
            Request(100 + n, OpCode.GET_DATA, records.GetDataRequest("/big", False))
        )
        for n in range(100)
    )
    world.replica.receive_client(client.link, data, world.now)
    world.replica.set_send_buffer_full(client.link, True, world.now)
    world.run()
    answered = len(client.replies)
    assert answered < 10
    deadline = world.replica.deadline()
    assert deadline is not None and deadline > world.now, "the core asks for endless passes"
    world.advance(2_000)
    assert len(client.replies) == answered
    world.replica.set_send_buffer_full(client.link, False, world.now)
    world.run()
    assert [reply.xid for reply in client.replies[1:]] == list(range(100, 200))


# --- T-size-1: transactions ---------------------------------------------------------------


def create_of(size):
    return records.CreateRequest("/y", bytes(size), list(OPEN_ACL), 0)


LONG_ACL = [records.ACL(1, "ip", f"10.0.0.{n}") for n in range(60)]
SIZED = {
    "create": (OpCode.CREATE, create_of(3000)),
    "set": (OpCode.SET_DATA, records.SetDataRequest("/x", bytes(3000), -1)),
    "acl": (OpCode.SET_ACL, records.SetACLRequest("/x", LONG_ACL, -1)),
    "multi": (
        OpCode.MULTI,
        operations.MultiRequest(
            [
                (OpCode.CREATE, create_of(1500)),
                (OpCode.SET_DATA, records.SetDataRequest("/x", bytes(1500), -1)),
            ]
        ),
    ),
}


def logged_under(limit, opcode, body):
    """(error told to the client, bytes of the entry in the log) where entries have that limit."""
    world = Solo(entry_bytes_max=limit)
    client = world.connect()
    client.create("/x")
    error = client.ask(opcode, body).error
    return error, len(world.log[-1].data)


@pytest.mark.parametrize("name", SIZED)
def test_t_size_1_at_below_and_above_the_limit(name):
    """ZOOKEEPER-3496, -2101, -4306: what peers could not read back is never proposed."""
    _, size = logged_under(1 << 20, *SIZED[name])
    assert size > 1000
    assert logged_under(size + 1, *SIZED[name]) == (OK, size)
    assert logged_under(size, *SIZED[name]) == (OK, size)
    error, logged = logged_under(size - 1, *SIZED[name])
    assert error == ErrorCode.BAD_ARGUMENTS
    assert logged < 100, "the refusal is an entry, and a small one"


def create_for_auth(path, entries):
    acl = [records.ACL(perms, "auth", "") for perms in range(entries)]
    return OpCode.CREATE, records.CreateRequest(path, b"", acl, 0)


def multi_for_auth(count):
    creates = [create_for_auth(f"/{number}", 1) for number in range(count)]
    return OpCode.MULTI, operations.MultiRequest(creates)


@pytest.mark.parametrize(
    "request_",
    [
        create_for_auth("/a", 1000),
        (OpCode.SET_ACL, records.SetACLRequest("/", create_for_auth("", 1000)[1].acl, -1)),
        multi_for_auth(1000),
    ],
    ids=["create", "setACL", "multi"],
)
def test_acls_that_expand_beyond_the_limit_are_refused_before_they_are_encoded(request_):
    client = Solo().connect()
    authenticate(client, "n" * 16_000)
    tracemalloc.start()
    try:
        assert client.ask(*request_).error == ErrorCode.BAD_ARGUMENTS
        assert tracemalloc.get_traced_memory()[1] < 4_000_000  # they would take 16 MB
    finally:
        tracemalloc.stop()
    assert client.ask(*multi_for_auth(100)).error == OK


@pytest.mark.parametrize("request_", [create_for_auth("/a", 50), multi_for_auth(50)])
def test_a_write_in_progress_counts_with_its_expanded_acls(request_):
    world = Solo(outstanding_bytes_max=500_000)
    client = world.connect()
    authenticate(client, "n" * 16_000)
    world.disk_works, before = False, len(world.log)
    for _ in range(5):
        client.send(*request_)
    world.run()
    assert world.replica.zab.log.last == world.log[before - 1].zxid + 1


def test_t_size_1_the_end_of_a_session_does_not_grow_with_it():
    """ZOOKEEPER-4306: closeSession names the session, not what it owned."""
    world = Solo(entry_bytes_max=300)
    client = world.connect()
    for n in range(500):
        client.create(f"/ephemeral-{n}", flags=1)
    assert client.ask(OpCode.CLOSE_SESSION).error == OK
    assert len(world.log[-1].data) < 100
    assert world.replica.state.lifetimes.ephemeral_count == 0


# --- leaderServes


def test_a_leader_without_followers_serves_despite_leader_serves_no():
    """The others: tests/simulator/test_leader_serves.py."""
    world = Solo(leader_serves=False)
    assert world.connect().create("/a").error == OK
