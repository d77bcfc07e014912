"""Large work is done in steps, with other clients served in between.  Tests count the work."""

from itertools import pairwise

from tests.simulator.single_server import Solo
from zkpy.base.limits import Limits
from zkpy.replica.leader.containers import SCAN_NODES
from zkpy.replica.sessions.expiry_queue import DUE_AT_ONCE
from zkpy.replica.zookeeper.links import LINKS_PER_PASS
from zkpy.replica.zookeeper.requests import REQUESTS_AT_ONCE
from zkpy.replica.zookeeper.watch_events import WATCHES_AT_ONCE
from zkpy.wire.client import Request
from zkpy.wire.codes import XID_PING, EventType, OpCode
from zkpy.wire.operations import MultiRequest
from zkpy.wire.records import (
    OPEN_ACL,
    CreateRequest,
    DeleteRequest,
    ExistsRequest,
    SetDataRequest,
    SetWatches2,
)

EPHEMERAL = 1


def create_all(client, paths, flags=0, op=OpCode.CREATE):
    for start in range(0, len(paths), 1000):
        some = paths[start : start + 1000]
        creates = [(op, CreateRequest(path, b"", list(OPEN_ACL), flags)) for path in some]
        reply = client.ask(OpCode.MULTI, MultiRequest(creates))
        assert not reply.error


def passes_until(world, client, xid):
    """How many passes it takes until that request is answered."""
    passes = 0
    while xid not in [reply.xid for reply in client.replies]:
        assert world.step() or world.replica.deadline() <= world.now
        passes += 1
    return passes


def test_a_long_set_watches_leaves_room_for_other_clients(world, client):
    paths = [f"/none{number}" for number in range(WATCHES_AT_ONCE * 3)]
    client.create("/there")
    since = world.replica.state.zxid
    client.create("/new")
    body = SetWatches2(since, ["/new", *paths], ["/new"], ["/there"], ["/there"], ["/"])
    returning, other = world.connect(), world.connect()
    asked = returning.send(OpCode.SET_WATCHES2, body)
    behind = returning.send(OpCode.EXISTS, ExistsRequest("/there", False))
    small = other.send(OpCode.EXISTS, ExistsRequest("/there", False))
    assert passes_until(world, other, small) == 1
    assert returning.replies == []
    assert passes_until(world, returning, behind) == 2
    assert [reply.xid for reply in returning.replies] == [asked, behind]
    events = returning.watch_events
    assert events[0] == (EventType.NODE_DATA_CHANGED, "/new")
    assert events.count((EventType.NODE_DELETED, "/none7")) == 1
    assert events[-1] == (EventType.NODE_CREATED, "/new")
    assert len(events) == len(paths) + 2
    client.ask(OpCode.SET_DATA, SetDataRequest("/there", b"1", -1))
    assert returning.watch_events[len(events) :] == [(EventType.NODE_DATA_CHANGED, "/there")]


def test_watches_of_a_closed_connection_are_removed_in_several_passes(world, client):
    paths = [f"/none{number}" for number in range(WATCHES_AT_ONCE * 2)]
    leaving = world.connect()
    asked = leaving.send(OpCode.SET_WATCHES2, SetWatches2(0, [], paths, [], [], ["/"]))
    passes_until(world, leaving, asked)
    watches = world.replica.clients.watches
    world.replica.client_down(leaving.link, world.now)
    assert watches.count == WATCHES_AT_ONCE + 1
    world.step()
    assert watches.count == 1 and world.replica.deadline() <= world.now
    assert not client.create("/a").error
    assert watches.count == 0


def test_a_long_set_watches_behind_a_write_waits_for_it(world, client):
    paths = [f"/none{number}" for number in range(WATCHES_AT_ONCE * 2)]
    sent = [
        client.send(OpCode.CREATE, CreateRequest("/a", b"", list(OPEN_ACL), 0)),
        client.send(OpCode.SET_WATCHES2, SetWatches2(0, [], paths, ["/a"], [], [])),
        client.send(OpCode.SET_DATA, SetDataRequest("/a", b"1", -1)),
        client.send(OpCode.EXISTS, ExistsRequest("/a", False)),
    ]
    world.run()
    assert [reply.xid for reply in client.replies] == sent
    assert client.watch_events == [(EventType.NODE_CHILDREN_CHANGED, "/a")]


def test_sessions_that_end_together_are_removed_in_several_passes(world, client):
    """Each makes 1,000 changes.  An input applies one share, and the pass after it another."""
    owners = [world.connect() for _ in range(20)]
    for owner in owners:
        create_all(owner, [f"/{owner.link}-{number}" for number in range(500)], EPHEMERAL)
    tree = world.replica.state.tree
    for owner in owners:
        owner.send(OpCode.CLOSE_SESSION)
    most, before = 0, len(tree.nodes)
    while not all(owner.closed for owner in owners):
        small = client.send(OpCode.EXISTS, ExistsRequest("/", False))
        world.step()
        assert client.replies[-1].xid == small
        most, before = max(most, before - len(tree.nodes)), len(tree.nodes)
    assert most * 2 <= 2 * (Limits().changes_per_pass + 1001)
    assert len(tree.nodes) == 4


def test_sessions_that_expire_together_are_closed_in_several_passes(world):
    count = DUE_AT_ONCE * 2 + 1
    for _ in range(count):
        world.replica.client_down(world.connect().link, world.now)
    sessions = world.replica.state.sessions
    assert len(sessions) == count
    left = []
    while sessions:
        before = len(sessions)
        world.advance(1 if left else 100)
        if len(sessions) < before:
            left.append(len(sessions))
    assert left == [DUE_AT_ONCE + 1, 1, 0]


def test_containers_are_looked_at_in_steps(client):
    world = client.world
    count = SCAN_NODES * 2 + 1
    paths = [f"/c{number}" for number in range(count)]
    create_all(client, paths, 4, OpCode.CREATE_CONTAINER)
    create_all(client, [path + "/x" for path in paths])
    for path in (paths[0], paths[-1]):
        client.ask(OpCode.DELETE, DeleteRequest(path + "/x", -1))
    world.advance(60_000)
    nodes = world.replica.state.tree.nodes
    assert paths[0] not in nodes, "it was in the first step"
    assert paths[-1] in nodes, "it is in the third"
    world.advance(10)
    assert paths[-1] not in nodes
    assert len(nodes) == 4 + 2 * (count - 2)


def own_many(world):
    """A client with more ephemerals than one transaction deletes."""
    owner = world.connect()
    paths = [f"/e{number}" for number in range(world.replica.options.limits.ephemerals_at_once * 3)]
    create_all(owner, paths, EPHEMERAL)
    return owner, paths


def test_a_session_with_many_ephemerals_ends_in_steps(world, client):
    owner, paths = own_many(world)
    tree = world.replica.state.tree
    client.ask(OpCode.EXISTS, ExistsRequest(paths[0], True))
    asked = owner.send(OpCode.CLOSE_SESSION)
    left = []
    while not owner.closed:
        small = client.send(OpCode.EXISTS, ExistsRequest("/", False))
        world.step()
        assert client.replies[-1].xid == small
        left.append(len(tree.children_of("/")) - 1)
    at_once = world.replica.options.limits.ephemerals_at_once
    assert list(dict.fromkeys(left)) == [3 * at_once, 2 * at_once, at_once, 0]
    assert [reply.xid for reply in owner.replies][-1] == asked
    assert client.watch_events == [(EventType.NODE_DELETED, paths[0])]
    assert not world.replica.state.sessions.ending


def test_no_client_resumes_a_session_that_has_lost_ephemerals(world):
    """Not even after a restart: the log says that its end has begun."""
    owner, paths = own_many(world)
    granted = owner.granted
    owner.send(OpCode.CLOSE_SESSION)
    while paths[0] in world.replica.state.tree.nodes:
        world.step()
    back = {"session_id": granted.session_id, "password": granted.password}
    again = Solo(world.recovered())
    assert paths[-1] in again.replica.state.tree.nodes or not again.replica.state.sessions
    late = again.connect(**back)
    assert late.granted.timeout_ms == 0
    assert paths[-1] not in again.replica.state.tree.nodes, "answered when all are gone"
    assert not again.replica.state.sessions


def test_an_event_with_many_watchers_leaves_room_for_other_clients(world, client):
    watching = [world.connect() for _ in range(LINKS_PER_PASS * 2)]
    for each in watching:
        each.send(OpCode.EXISTS, ExistsRequest("/", True))
    world.run()
    client.send(OpCode.SET_DATA, SetDataRequest("/", b"1", -1))
    told = [0]
    while told[-1] < len(watching):
        assert world.step() or world.replica.deadline() <= world.now
        told.append(sum(len(each.watch_events) for each in watching))
    world.run()
    assert max(after - before for before, after in pairwise(told)) <= LINKS_PER_PASS
    assert not client.replies[-1].error


def test_a_reply_does_not_wait_for_the_events_of_all_others(world, client):
    watching = [world.connect() for _ in range(LINKS_PER_PASS * 4)]
    for each in watching:
        each.send(OpCode.EXISTS, ExistsRequest("/", True))
    other = world.connect()
    client.send(OpCode.SET_DATA, SetDataRequest("/", b"1", -1))
    while not watching[0].watch_events:
        world.step()
    assert passes_until(world, other, other.send(OpCode.EXISTS, ExistsRequest("/", False))) == 1
    assert not all(each.watch_events for each in watching)
    world.run()
    assert all(len(each.watch_events) == 1 for each in watching)


def send_together(client, requests):
    """As one read from a socket; the xids count from 1."""
    frames = [client.connection.send(Request(xid, *each)) for xid, each in enumerate(requests, 1)]
    client.world.replica.receive_client(client.link, b"".join(frames), client.world.now)


def answered_in_each_pass(client, count):
    answered = [0]
    while answered[-1] < count:
        assert client.world.step() or client.world.replica.deadline() <= client.world.now
        answered.append(len(client.replies))
    assert [reply.xid for reply in client.replies] == list(range(1, count + 1))
    return [after - before for before, after in pairwise(answered)]


def test_many_small_requests_take_several_passes(world):
    client, count = world.connect(), 10 * REQUESTS_AT_ONCE
    send_together(client, [(OpCode.EXISTS, ExistsRequest("/", False))] * count)
    assert world.replica.overloaded(client.link), "the server reads no more from it meanwhile"
    assert max(answered_in_each_pass(client, count)) <= 2 * REQUESTS_AT_ONCE
    assert not world.replica.overloaded(client.link)


def test_many_reads_between_two_writes_take_several_passes_and_see_the_first(world):
    client, count = world.connect(), 10 * REQUESTS_AT_ONCE
    write = OpCode.SET_DATA, SetDataRequest("/", b"", -1)
    reads = [(OpCode.EXISTS, ExistsRequest("/", False))] * count
    world.disk_works = False
    send_together(client, [write, *reads, write])
    for _ in range(20):
        world.step()
    world.disk_works = True
    assert max(answered_in_each_pass(client, count + 2)) <= 3 * REQUESTS_AT_ONCE
    assert [reply.body.stat.version for reply in client.replies] == [1] * (count + 1) + [2]


def test_the_writes_of_one_client_do_not_overload_the_server(world):
    client, other = world.connect(), world.connect()
    count = 5 * world.replica.options.limits.outstanding_max
    world.disk_works = False
    send_together(client, [(OpCode.SET_DATA, SetDataRequest("/", b"", -1))] * count)
    for _ in range(20):
        world.step()
    assert not world.replica.overloaded(other.link)
    assert world.replica.deadline() > world.now, "no pass is due before the disk has answered"
    world.disk_works = True
    answered_in_each_pass(client, count)
    assert client.replies[-1].body.stat.version == count


def test_clients_with_many_writes_share_the_places_for_them(world):
    clients = [world.connect() for _ in range(4)]
    count = 10 * world.replica.options.limits.outstanding_max
    for client in clients:
        send_together(client, [(OpCode.SET_DATA, SetDataRequest("/", b"", -1))] * count)
    while all(len(client.replies) < count for client in clients):
        if not world.step():
            world.now += 1  # a batch waits for more writes
            world.replica.handle_timer(world.now)
    assert min(len(client.replies) for client in clients) > count // 2


def test_a_ping_does_not_wait_with_the_many_reads_behind_a_write(world):
    client, count = world.connect(), REQUESTS_AT_ONCE + 10
    requests = [Request(1, OpCode.SET_DATA, SetDataRequest("/", b"", -1))]
    requests += [Request(xid, OpCode.EXISTS, ExistsRequest("/", False)) for xid in range(2, count)]
    frames = map(client.connection.send, [*requests, Request(XID_PING, OpCode.PING, None)])
    world.disk_works = False
    world.replica.receive_client(client.link, b"".join(frames), world.now)
    world.run()
    assert [reply.xid for reply in client.replies] == [XID_PING]
    world.disk_works = True
    world.run()
    assert [reply.xid for reply in client.replies] == [XID_PING, *range(1, count)]
