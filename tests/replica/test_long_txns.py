"""Transactions that take long are applied in parts.  Clients see each as a whole."""

from itertools import pairwise

import pytest

from zkpy.base.effects import SnapshotEnd
from zkpy.base.zxid import COUNTER_MAX
from zkpy.replica.leader.prepare import Rules
from zkpy.simulator.single_server import Solo
from zkpy.state.table import PART
from zkpy.wire.codes import XID_PING, CreateMode, ErrorCode, EventType, OpCode, WatchMode
from zkpy.wire.etcd import PutRequest
from zkpy.wire.forwarding import Claim, Forward, ForwardedWrite, Sync
from zkpy.wire.operations import MultiRequest
from zkpy.wire.records import (
    OPEN_ACL,
    AddWatchRequest,
    CheckVersionRequest,
    CreateRequest,
    CreateTTLRequest,
    DeleteRequest,
    ExistsRequest,
    GetChildrenRequest,
    GetDataRequest,
    SetDataRequest,
    SyncRequest,
)

AT_ONCE = 3
OTHER_SERVER = 2
MORTAL = CreateTTLRequest("/mortal", b"", list(OPEN_ACL), CreateMode.PERSISTENT_WITH_TTL, 5)
NAMES = [f"n{number}" for number in range(5 * AT_ONCE)]


@pytest.fixture
def world():
    return Solo(operations_at_once=AT_ONCE)


def create(path, data=b""):
    return OpCode.CREATE, CreateRequest(path, data, list(OPEN_ACL), 0)


def create_all():
    return MultiRequest([create(f"/parent/{name}") for name in NAMES])


def wait(world, client, xid):
    """Run passes until that request is answered; returns how many."""
    passes = 0
    while xid not in [reply.xid for reply in client.replies]:
        assert world.step() or world.replica.deadline() <= world.now
        passes += 1
    return passes


def test_a_pass_applies_one_part_however_many_inputs_it_has(world, client):
    client.create("/parent")
    tree = world.replica.state.tree
    client.send(OpCode.MULTI, create_all())
    while not tree.children_of("/parent"):
        world.step()
    before = len(tree.children_of("/parent"))
    for _ in range(3):
        world.replica.handle_timer(world.now)
    world.step()
    assert len(tree.children_of("/parent")) == before + AT_ONCE


@pytest.mark.parametrize(
    ("count", "watch", "is_apart"),
    [(AT_ONCE, True, True), (AT_ONCE, False, False), (AT_ONCE // 2, True, False)],
)
def test_with_watches_half_a_part_is_answered_in_a_later_step(world, count, watch, is_apart):
    client = world.connect()
    client.ask(OpCode.EXISTS, ExistsRequest("/n0", watch))
    multi = client.send(OpCode.MULTI, MultiRequest([create(f"/{name}") for name in NAMES[:count]]))
    while "/n0" not in world.replica.state_as_is.tree.nodes:
        world.step()
    assert (wait(world, client, multi) > 0) is is_apart


def test_other_clients_see_all_of_it_or_nothing(world, client):
    client.create("/parent")
    client.create("/other")
    reader, watcher, curious = world.connect(), world.connect(), []
    for _ in range(40):
        curious.append(world.connect())
    watcher.ask(OpCode.GET_CHILDREN, GetChildrenRequest("/parent", True))
    before = world.replica.zxid
    multi = client.send(OpCode.MULTI, create_all())
    passes = 0
    while multi not in [reply.xid for reply in client.replies]:
        other = reader.send(OpCode.GET_DATA, GetDataRequest("/other", False))
        curious[passes].send(OpCode.GET_CHILDREN, GetChildrenRequest("/parent", False))
        curious[passes].send(OpCode.GET_DATA, GetDataRequest("/other", False))
        world.step()
        assert reader.reply(other).zxid in (before, before + 1), "it is answered at once"
        passes += 1
    world.run()
    assert passes > 2 * len(NAMES) // AT_ONCE, "so many parts are checked, and then applied"
    assert watcher.watch_events == [(EventType.NODE_CHILDREN_CHANGED, "/parent")]
    lists = [each.replies[0] for each in curious[:passes]]
    shown = dict.fromkeys((reply.zxid, len(reply.body.children)) for reply in lists)
    assert list(shown) == [(before, 0), (before + 1, len(NAMES))]
    assert all(len(each.replies) == 2 for each in curious[:passes])


@pytest.mark.parametrize("parent", ["/", "/a", "/a/b", "/ab"])
def test_no_client_lists_any_of_its_parents_in_between(world, client, parent):
    for path in ("/a", "/a/b", "/ab"):
        client.create(path)
    prefixes = ["/a/", "/a/b/", "/", "/ab/"]
    curious = [world.connect() for _ in range(100)]
    ops = [create(prefix + name) for prefix in prefixes for name in NAMES]
    client.send(OpCode.MULTI, MultiRequest(ops))
    for each in curious:
        each.send(OpCode.GET_CHILDREN, GetChildrenRequest(parent, False))
        world.step()
    assert len({len(each.replies[0].body.children) for each in curious}) == 2


def test_its_events_are_sent_in_parts_and_before_the_replies_to_their_client(world, client):
    client.create("/parent")
    watcher, reader = world.connect(), world.connect()
    watcher.ask(OpCode.ADD_WATCH, AddWatchRequest("/", WatchMode.PERSISTENT_RECURSIVE))
    client.send(OpCode.MULTI, create_all())
    told = [0]
    while told[-1] < len(NAMES):
        assert world.step() or world.replica.deadline() <= world.now
        told.append(len(watcher.watch_events))
        if told[-1] and told[-2] == 0:
            last = watcher.send(OpCode.EXISTS, ExistsRequest("/parent", False))
            other = reader.send(OpCode.EXISTS, ExistsRequest("/", False))
    assert max(after - before for before, after in pairwise(told)) <= 2 * AT_ONCE
    assert not reader.reply(other).error, "it has no watch"
    wait(world, watcher, last)
    assert watcher.events.index(watcher.reply(last)) == len(watcher.events) - 1


def test_a_ping_between_its_events_is_answered_with_an_earlier_zxid(world, client):
    """Some clients ask for missed changes since the answer to their last ping."""
    client.create("/parent")
    watcher = world.connect()
    watcher.ask(OpCode.ADD_WATCH, AddWatchRequest("/", WatchMode.PERSISTENT_RECURSIVE))
    multi = client.send(OpCode.MULTI, create_all())
    while len(watcher.watch_events) < len(NAMES):
        watcher.send(OpCode.PING, xid=XID_PING)
        assert world.step() or world.replica.deadline() <= world.now
    zxid = world.replica.zxid
    pings = [place for place, each in enumerate(watcher.events) if getattr(each, "xid", 0) < 0]
    assert len(pings) > len(NAMES) // AT_ONCE
    assert all(watcher.events[place].zxid < zxid for place in pings)
    wait(world, client, multi)
    watcher.send(OpCode.PING, xid=XID_PING)
    world.run()
    assert watcher.events[-1].zxid == zxid


def test_a_client_that_has_seen_it_elsewhere_is_served(world, client):
    client.create("/parent")
    before = world.replica.zxid
    client.send(OpCode.MULTI, create_all())
    while not world.replica._state.tree.children_of("/parent"):
        world.step()
    assert world.replica.zxid == before
    world.run = lambda: None
    other, stranger = (world.connect(last_zxid_seen=before + ahead) for ahead in (1, 2))
    world.step()
    assert world.replica.zxid == before, "the multi goes on in parts"
    assert stranger.closed
    del world.run
    world.advance(100)
    assert not other.closed and other.granted.session_id


def test_later_writes_and_syncs_are_checked_after_it(world, client):
    client.create("/parent")
    other = world.connect()
    sent = [
        client.send(OpCode.MULTI, create_all()),
        client.send(OpCode.SYNC, SyncRequest("/")),
        client.send(OpCode.EXISTS, ExistsRequest(f"/parent/{NAMES[-1]}", False)),
    ]
    delete = other.send(OpCode.DELETE, DeleteRequest(f"/parent/{NAMES[-1]}", 0))
    again = other.send(OpCode.MULTI, create_all())
    behind = other.send(OpCode.DELETE, DeleteRequest("/parent", -1))
    wait(world, other, behind)
    world.run()
    assert [(reply.xid, reply.error) for reply in client.replies[1:]] == [(xid, 0) for xid in sent]
    assert not other.reply(delete).error
    assert [each.error for each in other.reply(again).body.results][0] == ErrorCode.NODE_EXISTS
    assert other.reply(behind).error == ErrorCode.NOT_EMPTY


def test_a_refused_one_leaves_nothing_behind(world, client):
    client.create("/parent")
    ops = [*create_all().ops, (OpCode.CHECK, CheckVersionRequest("/none", 0))]
    wait(world, client, client.send(OpCode.MULTI, MultiRequest(ops)))
    codes = [each.error for each in client.replies[-1].body.results]
    assert codes == [0] * len(NAMES) + [ErrorCode.NO_NODE]
    assert not client.create(f"/parent/{NAMES[0]}").error


def test_its_client_may_leave_in_any_pass():
    for passes in range(25):
        world = Solo(operations_at_once=AT_ONCE)
        client = world.connect()
        client.create("/parent")
        client.send(OpCode.MULTI, create_all())
        for _ in range(passes):
            world.step()
        world.replica.client_down(client.link, world.now)
        world.advance(100)
        assert list(world.replica.state.tree.children_of("/parent")) == NAMES
        assert not world.connect().create("/next").error
    paths = [each.body.path for each in client.replies[-1].body.results]
    assert paths == [f"/parent/{name}" for name in NAMES], "the last one had its reply"


def test_whatever_needs_the_state_gets_a_whole_one(world, client):
    client.create("/parent")
    multi = client.send(OpCode.MULTI, create_all())
    counts = []
    while multi not in [reply.xid for reply in client.replies]:
        counts.append(len(world.replica.state.tree.children_of("/parent")))
        world.step()
    assert set(counts) == {0, len(NAMES)}


def test_parts_end_in_the_same_state_as_the_whole():
    """Also where quotas count the changes, and the multi sets one."""
    worlds = Solo(operations_at_once=AT_ONCE), Solo()
    for each in worlds:
        user = each.connect()
        quota = "/zookeeper/quota/parent"
        for path in ("/parent", quota, f"{quota}/zookeeper_limits", f"{quota}/zookeeper_stats"):
            user.create(path, b"count=100")
        inner = "/zookeeper/quota/parent/n1"
        ops = [
            *create_all().ops,
            (OpCode.SET_DATA, SetDataRequest(f"/parent/{NAMES[2]}", b"some", -1)),
            create(inner),
            create(f"{inner}/zookeeper_stats"),
            create(f"{inner}/zookeeper_limits"),
            (OpCode.DELETE, DeleteRequest(f"/parent/{NAMES[3]}", -1)),
        ]
        wait(each, user, user.send(OpCode.MULTI, MultiRequest(ops)))
    parts, whole = [each.replica.state for each in worlds]
    assert (parts.zxid, parts.digest) == (whole.zxid, whole.digest)
    assert (parts.quota.quotas, parts.data_bytes) == (whole.quota.quotas, whole.data_bytes)
    assert parts.quota.quotas["/parent"].used_count == len(NAMES)


def test_a_branch_is_counted_in_parts_before_its_first_quota(world, client):
    client.create("/parent")
    names = range(3 * PART)
    for start in range(0, len(names), 1000):
        some = names[start : start + 1000]
        ops = [create(f"/parent/{number}", b"12") for number in some]
        wait(world, client, client.send(OpCode.MULTI, MultiRequest(ops)))
    wait(world, client, client.send(*create("/zookeeper/quota/parent")))
    limits = CreateRequest("/zookeeper/quota/parent/zookeeper_limits", b"", list(OPEN_ACL), 0)
    other = world.connect()
    sent = client.send(OpCode.CREATE, limits)
    behind = other.send(OpCode.DELETE, DeleteRequest("/parent/3", -1))
    assert wait(world, client, sent) >= 3
    wait(world, other, behind)
    assert other.reply(behind).zxid == client.reply(sent).zxid + 1
    quota = world.replica.state.quota.quotas["/parent"]
    assert (quota.used_count, quota.used_bytes) == (len(names), 2 * len(names) - 2)


@pytest.mark.parametrize("refused", [False, True])
def test_an_earlier_write_is_applied_while_it_is_checked(world, client, refused):
    client.create("/parent")
    other = world.connect()
    world.disk_works = False
    earlier = other.send(OpCode.SET_DATA, SetDataRequest("/parent", b"1", 0))
    world.step()
    last = CheckVersionRequest("/parent", 1 if refused else 2)
    ops = [(OpCode.SET_DATA, SetDataRequest("/parent", b"2", 1)), *create_all().ops]
    multi = client.send(OpCode.MULTI, MultiRequest([*ops, (OpCode.CHECK, last)]))
    world.step()
    world.disk_works = True
    while not other.replies:
        world.step()
    assert not client.replies[1:], "its first part is checked, and not the last one"
    wait(world, client, multi)
    assert any(each.error for each in client.reply(multi).body.results) == refused
    later = client.send(OpCode.SET_DATA, SetDataRequest("/parent", b"3", 1 if refused else 2))
    wait(world, client, later)
    assert not client.reply(later).error
    assert not other.reply(earlier).error


def test_a_session_that_moves_meanwhile_leaves_the_write_behind(world, client):
    client.create("/parent")
    client.send(OpCode.MULTI, create_all())
    world.step()
    session = client.granted
    claim = Claim(1, session.session_id, session.password)
    world.replica.backend.receive(OTHER_SERVER, claim)
    world.advance(100)
    assert client.closed
    assert not world.replica.state.tree.children_of("/parent")


def test_a_server_that_leaves_meanwhile_takes_along_what_it_has_sent_behind_it(world, client):
    """Its next process may use the same numbers."""
    client.create("/parent")
    multi = client.send(OpCode.MULTI, create_all())
    backend = world.replica.backend
    for server in (OTHER_SERVER, OTHER_SERVER + 1):
        write = ForwardedWrite(-1, OpCode.CREATE, 99, 1, create(f"/of-{server}")[1], ())
        backend.receive(server, Forward(7, [write]))
        backend.receive(server, Sync(2))
    last = world.replica.zab.member.window.last
    world.replica.link_down(OTHER_SERVER, world.now)
    assert world.replica.zab.member.window.last == last, "the check goes on in parts"
    assert [server for server, _ in backend._behind] == [OTHER_SERVER + 1] * 2
    wait(world, client, multi)
    world.advance(100)
    nodes = world.replica.state.tree.nodes
    assert "/of-3" in nodes and "/of-2" not in nodes and not client.reply(multi).error


def test_a_znode_whose_life_it_prolongs_stays():
    world = Solo(operations_at_once=AT_ONCE, rules=Rules(extended_types=True))
    client = world.connect()
    client.ask(OpCode.CREATE_TTL, MORTAL)
    client.create("/parent")
    world.advance(50_000)
    client = world.connect(timeout_ms=40_000)
    prolong = OpCode.SET_DATA, SetDataRequest("/mortal", b"again", -1)
    multi = client.send(OpCode.MULTI, MultiRequest([*create_all().ops, prolong]))
    world.step()
    world.now += 10_000
    world.replica.handle_timer(world.now)
    wait(world, client, multi)
    world.advance(500)
    assert client.get("/mortal").error == 0


@pytest.mark.parametrize("passes", range(len(NAMES) // AT_ONCE + 1))
def test_the_last_zxid_of_an_epoch_ends_the_check(world, client, passes):
    client.create("/parent")
    client.send(OpCode.MULTI, create_all())
    for _ in range(passes):
        world.step()
    world.replica.zab._entries_max = (world.replica.zxid & COUNTER_MAX) + 1
    world.replica.keys.write(PutRequest(key=b"a"), world.now)
    world.advance(100)
    assert client.closed
    assert not world.replica.state.tree.children_of("/parent")


def test_snapshots_and_removals_go_on_beside_a_series_of_them():
    world = Solo(
        operations_at_once=AT_ONCE,
        snap_entries=2,
        snapshot_slice_nodes=1,
        container_check_ms=10,
        rules=Rules(extended_types=True),
    )
    client = world.connect()
    client.create("/parent")
    client.ask(OpCode.CREATE_TTL, MORTAL)
    change = [(OpCode.SET_DATA, SetDataRequest("/parent", b"", -1))] * (2 * AT_ONCE)
    for _ in range(100):
        client.send(OpCode.MULTI, MultiRequest(change))
    while len(client.replies) < 50:
        world.now += 1
        world.wall += 1
        world.replica.handle_timer(world.now)
        world.step()
    assert any(type(step) is SnapshotEnd for step in world.snapshot_steps)
    assert "/mortal" not in world.replica.state.tree.nodes


def test_too_many_bytes_behind_a_waiting_handshake_close_only_that_connection(world, client):
    """The last of them look like the beginning of HTTP."""
    world.replica.clients.requests.expect(world.replica.zxid + 1)
    world.run = lambda: None
    early = world.connect(last_zxid_seen=world.replica.zxid + 1)
    for data in (bytes(world.replica.options.limits.frame_bytes_max), b"GET / HTTP/1.1\r\n\r\n"):
        world.replica.receive_client(early.link, data, world.now)
    world.step()
    assert early.closed and not client.closed and not world.replica.clients.has_work
    assert "before the handshake" in world.failures[0]
