"""The limit on the stored data that a multi, or the end of a session, goes through."""

import random

import pytest

from tests.bench.products import chain, create, delete, quotas_on, store, write
from tests.replica import lone_leader
from tests.simulator.single_server import Solo
from zkpy.replica.leader.pending_changes import PendingChanges
from zkpy.replica.leader.prepare import Rules
from zkpy.replica.sessions import stepwise_close
from zkpy.wire.codes import CreateMode, ErrorCode, OpCode
from zkpy.wire.operations import MultiRequest
from zkpy.wire.records import ACL

LIMIT = 200
PATHS = [f"/{each}" for each in range(10)]
LARGE = [create(path, bytes(20_000)) for path in PATHS]
LONG_ACL = [ACL(31, "world", "anyone"), ACL(1, "digest", "x" * 20_000 + ":x")]
QUOTAS, LIMITS = quotas_on(chain(10))
COSTLY = {
    # What is stored, and the operations of the multi.
    "replaced data": (LARGE, [*map(write, PATHS)]),
    "deleted data": (LARGE, [*map(delete, PATHS)]),
    "parents": ([create(p, bytes(5000)) for p in PATHS], [create(f"{p}/c") for p in PATHS]),
    "ACLs": ([create(path, acl=LONG_ACL) for path in PATHS], [*map(delete, PATHS)]),
    "quotas": ([*map(create, chain(15)), *QUOTAS], LIMITS),
}


@pytest.mark.parametrize("name", COSTLY)
def test_a_costly_multi_is_refused_whole_and_passes_in_parts(name):
    stored, operations = COSTLY[name]
    world = Solo(request_work_max=LIMIT)
    client = world.connect()
    store(client, stored)
    before = world.replica.state.digest
    assert client.ask(OpCode.MULTI, MultiRequest(operations)).error == ErrorCode.BAD_ARGUMENTS
    assert world.replica.state.digest == before
    assert "raise maxRequestWork" in world.take_notices()[0][1]
    for start in range(0, len(operations), 2):
        store(client, operations[start : start + 2])


def test_the_data_of_a_znode_counts_once():
    client = Solo(request_work_max=LIMIT).connect()
    store(client, LARGE[:1])
    store(client, [create(f"/0/{each}") for each in range(100)])
    store(client, [write("/0")] * 100)


def test_a_costly_multi_in_the_log_is_applied():
    world = Solo()
    for operations in COSTLY["deleted data"]:
        store(world.connect(), operations)
    again = Solo(world.recovered(), request_work_max=LIMIT)
    assert again.replica.state.digest == world.replica.state.digest


def test_a_session_with_few_but_long_ephemerals_ends_in_steps(world, client):
    length = stepwise_close.STEP_WORK * stepwise_close.PATH_BYTES_A_UNIT // 4
    paths = [path + "x" * length for path in PATHS]
    store(client, [create(path, flags=CreateMode.EPHEMERAL) for path in paths])
    entries = len(world.log)
    assert not client.ask(OpCode.CLOSE_SESSION).error
    assert len(world.log) > entries + 2
    assert not any(path in world.replica.state.tree.nodes for path in paths)


def test_the_usage_that_quotas_keep_current_is_what_they_would_count_anew():
    rng = random.Random(1)
    leader = lone_leader.Preparing(Rules(enforce_quota=True))
    roots = [*chain(3), "/e"]
    above, limits = quotas_on(roots)
    for step in [*map(create, roots), *above]:
        leader.run(step)
    table, seen = leader.state.quota, set()
    for _ in range(1500):
        path, data = f"{rng.choice(roots)}/{rng.randrange(3)}", bytes(rng.choice([0, 3, 5000]))
        quota = rng.choice(limits)
        steps = [create(path, data), delete(path), lone_leader.set_data(path, data=data)]
        steps += [create(f"{path}/c"), delete(f"{path}/c")]
        steps = steps * 5 + [quota, delete(quota[1].path)]
        leader.propose(lone_leader.multi(*rng.sample(steps, rng.randint(1, 2))))
        while len(leader.log) > rng.randrange(8):
            leader.apply_next()
        anew = PendingChanges(leader.state.tree, table)
        anew._latest = leader.pending._latest
        for root in table.quotas:
            assert leader.pending.growth(root) == anew.growth(root)
            own = [each for each in leader.state.tree.nodes if table.nearest(each) == root]
            assert table._usage(root, lambda root: (0, 0))[0] == len(own)
            seen.add(anew.growth(root))
    assert len(seen) > 10
