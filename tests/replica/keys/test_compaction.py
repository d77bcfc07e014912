"""How long the leader keeps the history of keys."""

import pytest

from tests.replica.keys.test_requests import KeysClient
from tests.simulator.single_server import Solo
from zkpy.base.data_limits import DataLimits
from zkpy.replica.keys.compaction import CHANGES_MAX, LONG_BYTES, Compaction
from zkpy.replica.operator_log import OperatorLog
from zkpy.state.keys.history import Change
from zkpy.state.keys.keyspace import Keyspace
from zkpy.state.keys.keyspaces import CONSUL, ETCD, Keyspaces
from zkpy.wire.consul import ConsulRequest, Operation, Verb

MINUTE_MS = 60_000
LARGE = bytes(1 << 20)


def begin(**limits):
    world = Solo(data=DataLimits(**limits), tick_ms=MINUTE_MS)
    return world, KeysClient(world)


def etcd(world):
    return world.replica.state.keys.get(ETCD)


def compactions_in_the_log(world):
    return [(warns, line) for warns, line in world.take_notices() if "compacting" in line]


def test_a_short_history_stays_however_old_it_is():
    world, keys = begin()
    for _ in range(5):
        keys.put(b"a")
    world.advance(20 * MINUTE_MS)
    assert etcd(world).compacted == 0


def test_a_long_history_stays_for_five_minutes():
    world, keys = begin()
    for _ in range(40):
        keys.put(b"a", LARGE)
    world.advance(5 * MINUTE_MS - 1)
    assert etcd(world).compacted == 0
    world.advance(MINUTE_MS)
    assert LONG_BYTES // 4 < etcd(world).history_bytes <= LONG_BYTES // 2
    ((warns, line),) = compactions_in_the_log(world)
    assert not warns and f"before revision {etcd(world).compacted}" in line


def test_a_retention_keeps_its_time_and_little_more():
    world, keys = begin(retention="10m")
    for _ in range(30):
        keys.put(b"a")
        world.advance(MINUTE_MS)
        assert etcd(world).compacted <= max(etcd(world).revision - 9, 0)
    assert etcd(world).revision - etcd(world).compacted <= 11


def test_a_retention_may_count_revisions():
    world, keys = begin(compaction_mode="revision", retention="7")
    for _ in range(30):
        keys.put(b"a")
    world.advance(5 * MINUTE_MS)
    assert etcd(world).compacted == etcd(world).revision - 7


def test_retention_0_keeps_everything():
    world, keys = begin(retention="0")
    for _ in range(40):
        keys.put(b"a", LARGE)
    world.advance(20 * MINUTE_MS)
    assert etcd(world).compacted == 0


@pytest.mark.parametrize("retention", ["", "0", "1h"])
def test_history_gives_way_to_the_bound_and_a_watch_misses_nothing(retention):
    world, keys = begin(bytes_max=100_000, retention=retention)
    watch = keys.keys.watch(b"a", b"", 0, world.now)
    told = []
    for number in range(1000):
        keys.put(b"a", b"%0500d" % number)
        assert etcd(world).history_bytes <= 100_000
        if watch in keys.keys.take_watches():
            told += [change.revision for change in keys.keys.read_watch(watch, 100).changes]
    assert told == list(range(2, 1002))
    assert etcd(world).history_bytes > 70_000
    ((warns, line),) = compactions_in_the_log(world)
    assert warns and "maxDataBytes" in line


def test_consuls_history_needs_no_time():
    world, keys = begin()
    for number in range(40):
        change = Operation(verb=Verb.SET, key=b"a", value=b"%d" % number + LARGE)
        keys.write(ConsulRequest(operations=[change]), space=CONSUL)
    assert world.replica.state.keys.get(CONSUL).history_bytes < LONG_BYTES


def test_a_very_long_history_is_compacted_in_steps():
    spaces = Keyspaces()
    spaces.spaces[ETCD] = keys = Keyspace()
    keys.revision = 3 * CHANGES_MAX
    keys.load_history([Change(number, None, b"") for number in range(2, keys.revision + 1)])
    compaction = Compaction(spaces, DataLimits(retention="1s"), OperatorLog(), 0)
    compaction.handle_timer(1000)
    steps = []
    while due := compaction.take_due(0, 0, 1000):
        assert not compaction.take_due(0, 0, 1000), "the next step waits for this one"
        steps.append(due[0][1])
        keys.compact(steps[-1])
    assert len(steps) == 3 and steps[-1] == keys.revision
