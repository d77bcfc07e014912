"""Local sessions on one member, which is its own leader: they leave no trace in the log."""

import struct

import pytest

from tests.simulator.single_server import Solo
from zkpy.base.effects import EntryKind
from zkpy.base.membership import Configuration, parse_server
from zkpy.replica.read_only import ReadOnlyBackend
from zkpy.replica.role import READ_ONLY_AFTER_MS
from zkpy.replica.sessions.expiry_queue import INHERITED_AT_ONCE
from zkpy.replica.sessions.local import LocalSessionRules
from zkpy.replica.status import Tables
from zkpy.state.sessions import password_of
from zkpy.wire import forwarding, operations, records, txn
from zkpy.wire.codes import CreateMode, ErrorCode, OpCode
from zkpy.wire.records import OPEN_ACL
from zkpy.wire.txn import CloseSessionTxn, CreateSessionTxn, CreateTxn

EPHEMERAL = int(CreateMode.EPHEMERAL)
TICK_MS = 2000


@pytest.fixture
def world():
    return Solo(local_sessions=LocalSessionRules(upgrading=True))


def logged(world):
    return [txn.decode(entry.data) for entry in world.log if entry.kind == EntryKind.TXN]


def local_sessions(world):
    return world.replica.clients.local_sessions


def again(world, client, password=None):
    granted = client.granted
    return world.connect(
        session_id=granted.session_id, password=password or granted.password, timeout_ms=10_000
    )


def create(path, flags=0):
    return OpCode.CREATE, records.CreateRequest(path, b"", list(OPEN_ACL), flags)


def close(client):
    client.ask(OpCode.CLOSE_SESSION)


def test_a_session_begins_and_ends_without_the_log(world, client):
    before = len(world.log)
    assert client.granted.session_id >> 56 == 1
    assert client.granted.timeout_ms == 10_000
    assert local_sessions(world) == 1
    assert client.get("/").error == 0
    close(client)
    assert client.replies[-1].error == 0 and client.closed
    assert (local_sessions(world), len(world.log)) == (0, before)
    assert logged(world) == []
    assert len(world.replica.state.sessions) == 0


def test_local_sessions_have_deadlines_of_their_own(world, client):
    tables = Tables(world.replica)
    local = tables.local_deadlines()
    assert list(local.values()) == [[client.granted.session_id]]
    assert (tables.deadlines(), dict(tables.timeouts())) == ({}, {})


def test_the_operator_sees_where_a_local_session_is_and_its_watches(world, client):
    tables, session = Tables(world.replica), client.granted.session_id
    client.get("/", watch=True)
    assert (tables.address_of(session), tables.watches_of(session)) == ("127.0.0.1:40000", 1)
    close(client)
    assert (tables.address_of(session), tables.watches_of(session)) == ("", None)


def test_local_sessions_have_different_passwords(world):
    first, second = world.connect().granted, world.connect().granted
    assert first.password != second.password
    assert first.password != password_of(first.session_id), "the id must not reveal it"
    assert first.password is not None and len(first.password) == 16


def test_a_local_session_can_write(world, client):
    assert client.create("/a", b"one").body == records.CreateResponse("/a")
    assert client.create("/a").error == ErrorCode.NODE_EXISTS
    reply = client.ask(OpCode.SET_DATA, records.SetDataRequest("/a", b"two", 0))
    assert reply.error == 0
    ((header, _), *_) = logged(world)
    assert header.session == client.granted.session_id
    assert header.number < 0, "the log says that the session is a local one"
    assert local_sessions(world) == 1


def test_replies_keep_their_order(world, client):
    world.disk_works = False
    client.send(*create("/a"))
    client.send(OpCode.GET_DATA, records.GetDataRequest("/a", False))
    client.send(OpCode.CLOSE_SESSION)
    world.run()
    assert client.replies == []
    world.disk_works = True
    world.save()
    world.run()
    assert [(reply.xid, reply.error) for reply in client.replies] == [(1, 0), (2, 0), (3, 0)]
    assert client.closed and local_sessions(world) == 0


def test_requests_behind_the_close_of_a_local_session_are_dropped(world, client):
    world.disk_works = False
    client.send(*create("/a"))
    closing = client.send(OpCode.CLOSE_SESSION)
    body = create("/behind", EPHEMERAL)[1].encode()
    frame = struct.pack(">iii", 8 + len(body), 3, OpCode.CREATE) + body
    world.replica.receive_client(client.link, frame, world.now)  # no client of ours says more
    world.run()
    world.disk_works = True
    world.save()
    world.run()
    assert client.reply(closing).error == 0
    assert [type(each) for _, each in logged(world)] == [CreateTxn]


# --- coming back, and expiry


def test_a_local_session_can_be_resumed_on_its_server(world, client):
    world.replica.client_down(client.link, world.now)
    world.advance(9_000)
    back = again(world, client)
    assert back.granted.session_id == client.granted.session_id
    assert back.granted.timeout_ms == 10_000
    assert back.create("/a").error == 0
    close(back)
    assert len(logged(world)) == 1


def test_a_second_connection_takes_a_local_session_over(world, client):
    back = again(world, client)
    assert client.closed and not back.closed
    for n in range(4):
        world.advance(7_000)
        assert back.create(f"/a{n}").error == 0
    assert local_sessions(world) == 1


def test_a_wrong_password_does_not_disturb_the_session(world, client):
    thief = again(world, client, b"x" * 16)
    assert (thief.granted.session_id, thief.granted.timeout_ms) == (0, 0)
    assert thief.closed and not client.closed


def test_a_local_session_is_unknown_to_other_servers(world, client):
    elsewhere = Solo()
    refused = again(elsewhere, client)
    assert refused.granted.timeout_ms == 0 and refused.closed


def test_a_silent_local_session_expires(world, client):
    silent = world.connect()
    world.replica.client_down(silent.link, world.now)
    for _ in range(8):
        world.advance(3 * TICK_MS // 4)
        client.get("/")
    assert (local_sessions(world), client.closed) == (1, False)
    assert again(world, silent).granted.timeout_ms == 0
    world.advance(10_000 + TICK_MS)
    assert (local_sessions(world), client.closed) == (0, True)
    assert logged(world) == []
    expired = f"expiring local session {client.granted.session_id:#x}"
    assert (False, expired) in world.take_notices()


@pytest.mark.parametrize("is_resumed", [False, True])
@pytest.mark.parametrize("is_upgraded", [False, True])
def test_a_local_session_does_not_expire_early(world, client, is_upgraded, is_resumed):
    """This includes sessions last heard from on a closed connection."""
    if is_upgraded:
        client.create("/e", flags=EPHEMERAL)
    if is_resumed:
        client = again(world, client)
    world.advance(7_000)
    client.get("/")
    world.replica.client_down(client.link, world.now)
    world.advance(9_900)
    assert again(world, client).granted.timeout_ms == 10_000


def test_a_pause_of_the_process_expires_no_local_session(world, client):
    """Its time counts from the last message."""
    world.advance(7_000)
    client.get("/")
    world.now += 60_000
    world.replica.handle_timer(world.now)
    world.run()
    world.advance(9_000)
    assert not client.closed


def test_local_sessions_survive_a_change_of_role(world, client):
    """All have their full timeout again, because they could not be heard meanwhile."""
    world.advance(9_000)
    clients = world.replica.clients
    clients.enter(world.replica.backend, serving=False)
    world.run()
    assert client.closed
    world.advance(60_000)
    assert local_sessions(world) == 0, "they are kept, but none is in use"
    deadline = clients.deadline()
    assert deadline is None or deadline > world.now, "else it would be asked again and again"
    clients.enter(world.replica.backend, serving=True)
    assert local_sessions(world) == 1
    world.advance(9_000)
    assert again(world, client).granted.timeout_ms == 10_000


def test_a_local_session_can_end_before_the_new_role_has_inherited_it(world):
    *_, last = [world.connect() for _ in range(INHERITED_AT_ONCE + 1)]
    world.replica.clients.enter(world.replica.backend, serving=True)
    close(again(world, last))
    world.advance(TICK_MS)
    assert local_sessions(world) == INHERITED_AT_ONCE
    assert last.granted.session_id not in world.replica.clients.local


# --- ephemerals


@pytest.fixture
def strict():
    return Solo(local_sessions=LocalSessionRules(upgrading=False))


@pytest.mark.parametrize("flags", [CreateMode.EPHEMERAL, CreateMode.EPHEMERAL_SEQUENTIAL])
@pytest.mark.parametrize("opcode", [OpCode.CREATE, OpCode.CREATE2])
def test_a_local_session_cannot_create_an_ephemeral(strict, opcode, flags):
    client = strict.connect()
    reply = client.ask(opcode, records.CreateRequest("/e", b"", list(OPEN_ACL), flags))
    assert reply.error == ErrorCode.EPHEMERAL_ON_LOCAL_SESSION
    assert strict.replica.state.lifetimes.ephemeral_count == 0
    assert local_sessions(strict) == 1
    assert client.create("/p").error == 0


def test_a_multi_with_an_ephemeral_is_refused_on_a_local_session(strict):
    client = strict.connect()
    ops = [create("/a"), create("/e", EPHEMERAL), create("/b")]
    reply = client.ask(OpCode.MULTI, operations.MultiRequest(ops))
    assert isinstance(reply.body, operations.MultiResponse)
    refusal, after = ErrorCode.EPHEMERAL_ON_LOCAL_SESSION, ErrorCode.RUNTIME_INCONSISTENCY
    assert [each.error for each in reply.body.results] == [0, refusal, after]
    assert client.get("/a").error == ErrorCode.NO_NODE


EPHEMERALS = {
    "create": create("/e", EPHEMERAL),
    "create2": (OpCode.CREATE2, create("/e", EPHEMERAL)[1]),
    "multi": (OpCode.MULTI, operations.MultiRequest([create("/a"), create("/e", EPHEMERAL)])),
}


@pytest.mark.parametrize("asked", EPHEMERALS.values(), ids=EPHEMERALS)
def test_creating_an_ephemeral_upgrades_a_local_session(world, client, asked):
    assert client.ask(*asked).error == 0
    assert [type(each) for _, each in logged(world)][0] is CreateSessionTxn
    state = world.replica.state
    session = client.granted.session_id
    assert state.sessions.get(session).password == client.granted.password
    assert list(state.lifetimes.ephemerals) == [session]
    assert local_sessions(world) == 0
    close(client)
    assert type(logged(world)[-1][1]) is CloseSessionTxn
    assert (state.lifetimes.ephemeral_count, len(state.sessions)) == (0, 0)


def test_other_writes_do_not_upgrade_a_local_session(world, client):
    container = records.CreateRequest("/c", b"", list(OPEN_ACL), EPHEMERAL)
    assert client.create("/p").error == 0
    assert client.ask(OpCode.CREATE_CONTAINER, container).error == 0
    assert client.create("/x", flags=99).error == ErrorCode.BAD_ARGUMENTS
    assert client.ask(OpCode.MULTI, operations.MultiRequest([create("/m")])).error == 0
    assert local_sessions(world) == 1


def test_an_upgraded_session_can_move_to_another_server(world, client):
    client.create("/e", flags=EPHEMERAL)
    world.replica.client_down(client.link, world.now)
    back = again(world, client)
    assert back.granted.session_id == client.granted.session_id
    close(back)
    assert world.replica.state.lifetimes.ephemeral_count == 0


def test_writes_after_an_upgrade_belong_to_the_global_session(world, client):
    """Otherwise it could take effect after the end of the session (C10)."""
    client.create("/p")
    client.create("/e", flags=EPHEMERAL)
    client.create("/q")
    assert [header.number < 0 for header, _ in logged(world)] == [True, False, False, False]


def test_an_upgraded_session_that_expires_loses_its_ephemerals(world, client):
    client.create("/e", flags=EPHEMERAL)
    world.replica.client_down(client.link, world.now)
    world.advance(10_000 + 2 * TICK_MS)
    state = world.replica.state
    assert (state.lifetimes.ephemeral_count, len(state.sessions)) == (0, 0)
    assert again(world, client).granted.timeout_ms == 0


def test_3471_an_ephemeral_right_before_the_close_is_deleted(world, client):
    world.disk_works = False
    client.send(*create("/e", EPHEMERAL))
    client.send(OpCode.CLOSE_SESSION)
    world.run()
    world.disk_works = True
    world.save()
    world.run()
    kinds = [CreateSessionTxn, CreateTxn, CloseSessionTxn]
    assert [type(each) for _, each in logged(world)] == kinds
    assert [reply.error for reply in client.replies] == [0, 0]
    assert world.replica.state.lifetimes.ephemeral_count == 0


def test_a_session_can_be_resumed_during_its_upgrade(world, client):
    """The old connection is closed before the leader is asked."""
    world.disk_works = False
    client.send(*create("/e", EPHEMERAL))
    world.run()
    back = again(world, client)
    assert client.closed
    assert back.granted.session_id == client.granted.session_id
    world.disk_works = True
    world.save()
    world.run()
    assert back.get("/e").error == 0
    assert list(world.replica.state.lifetimes.ephemerals) == [client.granted.session_id]


# --- beside other things


def test_a_reconfig_is_not_overtaken():
    """As for global sessions, the leader may let a reconfig wait."""
    members = Configuration.of([parse_server(1, "10.0.0.1:2888:3888;10.0.0.1:2181")])
    world = Solo(membership=members, local_sessions=LocalSessionRules())
    client = world.connect()
    auth = records.AuthPacket(0, "digest", b"super:test")
    client.ask(OpCode.AUTH, auth)
    world.disk_works = False
    client.send(OpCode.RECONFIG, records.ReconfigRequest("", "9", "", -1))
    client.send(*create("/a"))
    link = world.replica.clients.links.by_id[client.link]
    assert [len(link.queue), len(link.deferred)] == [1, 1]


def peer_says(world, sid, epoch_behind, path):
    body = create(path)[1]
    write = forwarding.ForwardedWrite(-1, OpCode.CREATE, 99, 1, body, ())
    epoch = world.replica.zab.epoch - epoch_behind
    world.replica.role._early.append((epoch, sid, forwarding.Forward(7, [write])))


def test_messages_for_an_earlier_leadership_are_dropped(world):
    peer_says(world, 2, 1, "/of-the-one-before")
    peer_says(world, 3, 0, "/of-this-one")
    world.replica.handle_timer(world.now)
    world.run()
    assert list(world.replica.state.tree.nodes)[-1] == "/of-this-one"
    assert "/of-the-one-before" not in world.replica.state.tree.nodes


def test_waiting_messages_of_a_closed_link_are_dropped(world):
    """Otherwise the answer would go to the next link, where its number means another request."""
    peer_says(world, 2, 0, "/of-a-link-that-is-gone")
    peer_says(world, 3, 0, "/of-another")
    world.replica.link_down(2, world.now)
    world.run()
    assert "/of-another" in world.replica.state.tree.nodes
    assert "/of-a-link-that-is-gone" not in world.replica.state.tree.nodes


def test_read_only_members_upgrade_no_session():
    world = Solo(
        voters=(1, 2, 3), read_only_mode=True, local_sessions=LocalSessionRules(upgrading=True)
    )
    world.advance(READ_ONLY_AFTER_MS)
    client = world.connect(read_only=True)
    assert client.granted.read_only
    assert client.create("/e", flags=EPHEMERAL).error == ErrorCode.NOT_READ_ONLY
    assert local_sessions(world) == 0
    close(client)
    assert client.closed and logged(world) == []


LOCAL, GLOBAL_ONLY = LocalSessionRules(upgrading=True), None


@pytest.mark.parametrize(
    ("rules", "password", "told"),
    [
        (GLOBAL_ONLY, b"x" * 16, []),
        (GLOBAL_ONLY, bytes(16), [0]),
        (LOCAL, b"x" * 16, [0]),
    ],
    ids=["may be too new", "was opened read-only", "is likely another server's"],
)
def test_read_only_members_do_not_expire_unknown_sessions(rules, password, told):
    """Only a leader may declare a global session expired (C11)."""
    world = Solo(voters=(1, 2, 3), read_only_mode=True, local_sessions=rules)
    world.advance(READ_ONLY_AFTER_MS)
    claiming = world.connect(session_id=77, password=password, read_only=True)
    answers = [each for each in claiming.events if isinstance(each, records.ConnectResponse)]
    assert [each.timeout_ms for each in answers] == told
    assert claiming.closed


def test_read_only_members_resume_sessions_that_were_upgraded_in_an_earlier_role(world, client):
    client.create("/e", flags=EPHEMERAL)
    replica, granted = world.replica, client.granted
    replica.clients.enter(replica.backend, serving=True)
    backend = ReadOnlyBackend(replica.state, replica.clients, world.now)
    replica.clients.enter(backend, serving=False, read_only=True)
    back = world.connect(session_id=granted.session_id, password=granted.password, read_only=True)
    assert back.granted.session_id == granted.session_id


def test_read_only_members_serve_reads_of_local_sessions():
    world = Solo(read_only_mode=True, local_sessions=LocalSessionRules(upgrading=True))
    client = world.connect()
    replica = world.replica
    clients = replica.clients
    backend = ReadOnlyBackend(replica.state, clients, world.now)
    clients.enter(backend, serving=False, read_only=True)
    world.run()
    back = world.connect(
        session_id=client.granted.session_id, password=client.granted.password, read_only=True
    )
    assert back.granted.session_id == client.granted.session_id
    assert back.get("/").error == 0
    assert back.create("/p").error == ErrorCode.NOT_READ_ONLY
    assert back.create("/e", flags=EPHEMERAL).error == ErrorCode.NOT_READ_ONLY
    assert local_sessions(world) == 1
    close(back)
    assert local_sessions(world) == 0
