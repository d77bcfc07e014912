"""A role ends at once.  What is left to apply goes on in parts, and then the next role serves."""

import gc
import sys
from dataclasses import replace
from functools import partial
from itertools import pairwise

import pytest

from tests.replica.keys.test_requests import KeysClient
from tests.replica.test_long_txns import create
from tests.replica.test_reconfig import ONE, TWO, reconfig
from tests.replica.test_steps import create_all
from zkpy.base.membership import parse_configuration
from zkpy.replica.core import APPLY_CHANGES_MAX
from zkpy.replica.leader.expiry import INHERITED_AT_ONCE
from zkpy.replica.spent import FREED_AT_ONCE
from zkpy.replica.status import status_of
from zkpy.replica.zookeeper.local import LocalSessionRules
from zkpy.simulator.single_server import Solo
from zkpy.state.snapshot import SnapshotWriter
from zkpy.wire import etcd as pb
from zkpy.wire import forwarding
from zkpy.wire import txn as txns
from zkpy.wire.codes import ErrorCode, OpCode
from zkpy.wire.operations import MultiRequest
from zkpy.wire.records import AuthPacket
from zkpy.zab.member import SnapAborted, SnapAdopted, SnapData, SnapFinished, SnapStarted

AT_ONCE = 3
PATHS = [f"/n{number}" for number in range(20 * AT_ONCE)]
CREATES = OpCode.MULTI, MultiRequest([create(path) for path in PATHS])


@pytest.fixture
def world():
    return Solo(operations_at_once=AT_ONCE)


def give_up(world):
    """The only voter is elected again as soon as its disk has written the next epoch."""
    world.replica.zab.active.fail("for a test")
    world.replica.handle_timer(world.now)


def until_elected(world):
    while not world.replica.zab.serving:
        world.step()


def until_serving(world, look):
    """What `look` finds after each pass."""
    found = [look()]
    while not world.replica.serving:
        world.step()
        found.append(look())
    return found


def amid_multi(world, client):
    client.send(*CREATES)
    while PATHS[0] not in world.replica.state_as_is.tree.nodes:
        world.step()


def test_a_multi_that_is_half_applied_goes_on_in_parts(world, client):
    amid_multi(world, client)
    nodes = world.replica.state_as_is.tree.nodes
    before = len(nodes)
    give_up(world)
    counts = [before, *until_serving(world, lambda: len(nodes))]
    assert max(after - before for before, after in pairwise(counts)) == AT_ONCE
    assert client.closed and not client.replies
    assert world.connect().create(PATHS[-1]).error == ErrorCode.NODE_EXISTS


def test_the_new_leader_serves_no_client_meanwhile(world, client):
    amid_multi(world, client)
    give_up(world)
    until_elected(world)
    assert world.replica.amid_multi
    early = world.connect()
    assert early.closed and not early.events


def test_its_status_has_no_mode_meanwhile(world, client):
    amid_multi(world, client)
    give_up(world)
    until_elected(world)
    assert status_of(world.replica).mode == ""
    world.advance(100)
    assert status_of(world.replica).mode == "standalone"


def test_etcds_clients_are_told_of_no_leader_meanwhile(world, client):
    """Health checks and readiness probes go by that."""
    amid_multi(world, client)
    give_up(world)
    until_elected(world)
    status = world.replica.keys.status
    *waiting, serving = until_serving(world, lambda: status().leader)
    assert set(waiting) == {0} and serving == status().member_id


def test_the_log_says_that_it_serves_only_when_it_does():
    """A voter set among the entries makes it describe its role again."""
    world = Solo(membership=parse_configuration(ONE), operations_at_once=AT_ONCE)
    replica, client, writer = world.replica, world.connect(), world.connect()
    replica.options = replace(replica.options, standalone=False)
    client.ask(OpCode.AUTH, AuthPacket(0, "digest", b"super:test"))
    world.disk_works = False
    client.send(OpCode.RECONFIG, reconfig(TWO))
    world.run()
    world.save()  # the joint set; the final one follows
    writer.send(*CREATES)
    world.advance(100)
    give_up(world)
    replica.take_notices()
    world.disk_works = True
    *waiting, serving = until_serving(world, lambda: str(replica.take_notices()))
    assert ": serving" in serving and ": serving" not in "".join(waiting)


def test_a_learners_write_waits_and_is_checked_against_the_whole_multi(world, client):
    amid_multi(world, client)
    give_up(world)
    until_elected(world)
    write = forwarding.ForwardedWrite(-1, OpCode.CREATE, 99, 1, create(PATHS[-1])[1], ())
    message = forwarding.encode(forwarding.Forward(7, [write]))
    world.replica.zab.member.replica_messages.append((2, message))
    world.advance(100)
    assert txns.decode(world.log[-1].data)[1] == txns.ErrorTxn(ErrorCode.NODE_EXISTS)


def test_a_long_uncommitted_tail_is_applied_in_parts():
    count = 2 * APPLY_CHANGES_MAX
    world = Solo(outstanding_max=count)
    client, replica = world.connect(), world.replica
    world.disk_works = False
    for number in range(count):
        client.send(*create(f"/{number}"))
    world.run()
    give_up(world)
    world.disk_works = True
    counts = until_serving(world, lambda: replica.state.node_count)
    assert counts[-1] - counts[0] == count
    assert max(after - before for before, after in pairwise(counts)) <= APPLY_CHANGES_MAX


@pytest.mark.parametrize("local", [None, LocalSessionRules()])
def test_a_session_can_be_resumed_before_it_is_tracked_and_the_others_expire(local):
    world = Solo(local_sessions=local)
    replica = world.replica
    last = [world.connect() for _ in range(INHERITED_AT_ONCE + 2)][-1].granted
    give_up(world)
    world.run()
    deadlines = replica.clients.local.deadlines() if local else replica.backend.session_deadlines()
    assert sum(map(len, deadlines.values())) == INHERITED_AT_ONCE
    back = world.connect(session_id=last.session_id, password=last.password)
    world.advance(last.timeout_ms - 1)
    assert not back.create("/a").error and not replica.clients.counts.sessions_expired
    world.advance(last.timeout_ms // 2)
    assert replica.clients.counts.sessions_expired == INHERITED_AT_ONCE + 1 and not back.closed


def test_a_new_leader_ends_the_leases_of_all_parts(world):
    keys, count = KeysClient(world), INHERITED_AT_ONCE + 1
    for lease in range(1, count + 1):
        keys.grant(lease, 5)
    give_up(world)
    world.run()
    assert keys.time_to_live(count).ttl == 5
    world.advance(4999)
    assert len(keys.keys.leases()) == count
    world.advance(1000)
    assert not keys.keys.leases()


def test_a_leadership_leaves_no_cyclic_garbage(world, client):
    """A server runs with the collector off, and the backend knows the whole state."""
    KeysClient(world).grant(1, 5)
    client.send(*CREATES)
    client.send(*create("/behind"))
    world.step()
    gc.collect()
    gc.disable()
    try:
        give_up(world)
        world.run()
        found = gc.collect()
    finally:
        gc.enable()
    assert found == 0


def count_freed(world, act):
    """How many blocks of memory `act` frees, and then each pass."""
    blocks = [sys.getallocatedblocks()]
    act()
    blocks.append(sys.getallocatedblocks())
    while world.replica.clients.spent:
        assert world.replica.deadline() <= world.now
        world.step()
        blocks.append(sys.getallocatedblocks())
    return [before - after for before, after in pairwise(blocks)]


def test_the_sessions_of_a_leadership_are_freed_in_parts(world):
    count = 3 * FREED_AT_ONCE
    for session in range(1, count + 1):
        world.replica.state.open_session(session, 1 << 30, bytes(16))
    give_up(world)
    world.run()
    world.advance(100)
    world.disk_works = False  # so it does not lead again
    freed = count_freed(world, partial(give_up, world))
    assert max(freed) <= FREED_AT_ONCE and sum(freed) >= count


def test_leaderships_in_quick_succession_do_not_pile_up_their_sessions(world):
    for session in range(1, FREED_AT_ONCE + 1):
        world.replica.state.open_session(session, 1 << 30, bytes(16))
    for _ in range(10):
        give_up(world)
        world.run()
        assert not world.replica.clients.spent


@pytest.mark.parametrize("is_whole", [True, False], ids=["adopted", "aborted"])
def test_the_state_that_a_snap_leaves_is_freed_in_parts(is_whole):
    """The server is sent its own state, as if by a leader."""
    world, count = Solo(), 2 * FREED_AT_ONCE
    replica, client = world.replica, world.connect()
    create_all(client, [f"/{number}" for number in range(count)])
    keys = KeysClient(world)
    for start in range(0, count, 100):
        puts = [pb.PutRequest(key=b"%06d" % each) for each in range(start, start + 100)]
        keys.write(pb.TxnRequest(success=[pb.RequestOp(request_put=put) for put in puts]))

    def tell(event):
        replica.zab.member.snaps.append(event)
        replica.handle_timer(world.now)

    writer = SnapshotWriter(replica.state)
    tell(SnapStarted(writer.zxid))
    while (chunk := writer.next_chunk(1000)) is not None:
        tell(SnapData(chunk))
    tell(SnapFinished(writer.digest))
    end = SnapAdopted(writer.zxid) if is_whole else SnapAborted()
    del writer
    freed = count_freed(world, partial(tell, end))
    assert max(freed) <= 2 * FREED_AT_ONCE and sum(freed) >= 4 * count
    assert world.connect().get(f"/{count - 1}").error == 0 and replica.keys.count() == count
