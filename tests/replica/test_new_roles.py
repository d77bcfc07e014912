"""A role ends at once.  What is left to apply takes some passes, and then the next role serves."""

import gc
from dataclasses import replace
from itertools import pairwise

import pytest

from tests.replica.keys.test_requests import KeysClient
from tests.replica.test_long_txns import create
from tests.replica.test_reconfig import ONE, TWO, reconfig
from tests.simulator.single_server import Solo
from zkpy.base.limits import Limits
from zkpy.base.membership import parse_configuration
from zkpy.base.steps import batched
from zkpy.replica.sessions.expiry_queue import INHERITED_AT_ONCE
from zkpy.replica.sessions.local import LocalSessionRules
from zkpy.replica.status import status_of
from zkpy.wire import forwarding
from zkpy.wire import txn as txns
from zkpy.wire.codes import ErrorCode, OpCode
from zkpy.wire.operations import MultiRequest
from zkpy.wire.records import AuthPacket

AT_ONCE = 3
PATHS = [f"/n{number}" for number in range(20 * AT_ONCE)]
MULTIS = [
    (OpCode.MULTI, MultiRequest([create(path) for path in some]))
    for some in batched(PATHS, AT_ONCE)
]


@pytest.fixture
def world():
    return Solo(changes_per_pass=2 * AT_ONCE)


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


def with_backlog(world, client):
    """Send multis that take a pass each, and wait until the first one is applied."""
    for each in MULTIS:
        client.send(*each)
    while PATHS[0] not in world.replica.state.tree.nodes:
        world.step()


def test_committed_entries_are_applied_in_several_passes(world, client):
    with_backlog(world, client)
    nodes = world.replica.state.tree.nodes
    give_up(world)
    counts = until_serving(world, lambda: len(nodes))
    assert max(after - before for before, after in pairwise(counts)) <= 2 * AT_ONCE
    assert client.closed
    assert world.connect().create(PATHS[-1]).error == ErrorCode.NODE_EXISTS


def test_the_new_leader_serves_no_client_meanwhile(world, client):
    with_backlog(world, client)
    give_up(world)
    until_elected(world)
    assert PATHS[-1] not in world.replica.state.tree.nodes
    early = world.connect()
    assert early.closed and not early.events


def test_its_status_has_no_mode_meanwhile(world, client):
    with_backlog(world, client)
    give_up(world)
    until_elected(world)
    assert status_of(world.replica).mode == ""
    world.advance(100)
    assert status_of(world.replica).mode == "standalone"


def test_etcds_clients_are_told_of_no_leader_meanwhile(world, client):
    """Health checks and readiness probes go by that."""
    with_backlog(world, client)
    give_up(world)
    until_elected(world)
    status = world.replica.keys.status
    *waiting, serving = until_serving(world, lambda: status().leader)
    assert set(waiting) == {0} and serving == status().member_id


def test_the_log_says_that_it_serves_only_when_it_does():
    """A voter set among the entries makes it describe its role again."""
    world = Solo(membership=parse_configuration(ONE), changes_per_pass=2 * AT_ONCE)
    replica, client, writer = world.replica, world.connect(), world.connect()
    replica.options = replica.role._options = replace(replica.options, standalone=False)
    client.ask(OpCode.AUTH, AuthPacket(0, "digest", b"super:test"))
    world.disk_works = False
    client.send(OpCode.RECONFIG, reconfig(TWO))
    world.run()
    world.save()  # the joint set; the final one follows
    for each in MULTIS:
        writer.send(*each)
    world.advance(100)
    give_up(world)
    world.take_notices()
    world.disk_works = True
    *waiting, serving = until_serving(world, lambda: str(world.take_notices()))
    assert ": serving" in serving and ": serving" not in "".join(waiting)


def test_a_learners_write_waits_and_is_checked_against_all_entries(world, client):
    with_backlog(world, client)
    give_up(world)
    until_elected(world)
    write = forwarding.ForwardedWrite(-1, OpCode.CREATE, 99, 1, create(PATHS[-1])[1], ())
    message = forwarding.encode(forwarding.Forward(7, [write]))
    world.replica.zab.member.inbox.add_replica_message(2, message)
    world.advance(100)
    assert txns.decode(world.log[-1].data)[1] == txns.ErrorTxn(ErrorCode.NODE_EXISTS)


def test_a_long_uncommitted_tail_takes_several_passes():
    count = 2 * Limits().changes_per_pass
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
    assert max(after - before for before, after in pairwise(counts)) <= Limits().changes_per_pass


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
    assert keys.time_to_live(count).ttl == 4  # rounded down, as in etcd
    world.advance(4999)
    assert len(keys.keys.leases()) == count
    world.advance(1000)
    assert not keys.keys.leases()


def test_a_leadership_leaves_no_cyclic_garbage(world, client):
    """A server runs with the collector off, and the backend knows the whole state."""
    KeysClient(world).grant(1, 5)
    client.send(*MULTIS[0])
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
