"""Multis with more changes than a pass has room for.  Each is applied whole."""

from itertools import pairwise

import pytest

from tests.simulator.single_server import Solo
from zkpy.state.table import PART
from zkpy.wire.codes import ErrorCode, OpCode
from zkpy.wire.operations import MultiRequest
from zkpy.wire.records import (
    OPEN_ACL,
    CheckVersionRequest,
    CreateRequest,
    DeleteRequest,
    ExistsRequest,
    SetDataRequest,
    SyncRequest,
)

AT_ONCE = 3
NAMES = [f"n{number}" for number in range(5 * AT_ONCE)]


@pytest.fixture
def world():
    return Solo(changes_per_pass=2 * AT_ONCE)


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


def test_a_pass_ends_between_two_multis_and_never_within_one(world, client):
    tree = world.replica.state.tree
    for parent in "abc":
        client.send(OpCode.MULTI, MultiRequest([create(f"/{parent}{name}") for name in NAMES]))
    counts = {len(tree.nodes): None}
    while len(client.replies) < 3:
        world.step()
        counts[len(tree.nodes)] = None
    assert [after - before for before, after in pairwise(counts)] == [len(NAMES)] * 3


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
    for passes in range(5):
        world = Solo(changes_per_pass=2 * AT_ONCE)
        client = world.connect()
        client.create("/parent")
        client.send(OpCode.MULTI, create_all())
        for _ in range(passes):
            world.step()
        world.replica.client_down(client.link, world.now)
        world.run()
        assert list(world.replica.state.tree.children_of("/parent")) == NAMES
        assert not world.connect().create("/next").error
    paths = [each.body.path for each in client.replies[-1].body.results]
    assert paths == [f"/parent/{name}" for name in NAMES], "the last one had its reply"


def test_a_multi_that_sets_a_quota_counts_its_own_changes_once():
    world = Solo()
    user = world.connect()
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
    wait(world, user, user.send(OpCode.MULTI, MultiRequest(ops)))
    quotas = world.replica.state.quota.quotas
    assert (quotas["/parent"].used_count, quotas["/parent/n1"].used_count) == (len(NAMES), 1)


def test_a_large_branch_is_counted_for_its_first_quota(world, client):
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
    wait(world, client, sent)
    wait(world, other, behind)
    assert other.reply(behind).zxid == client.reply(sent).zxid + 1
    quota = world.replica.state.quota.quotas["/parent"]
    assert (quota.used_count, quota.used_bytes) == (len(names), 2 * len(names) - 2)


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
