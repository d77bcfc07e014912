"""An abandoned snapshot releases the state, which is slower and grows until then."""

import random

import pytest

from tests.replica.test_steps import create_all
from tests.simulator.single_server import Solo
from zkpy.base.effects import SnapEvent, SnapshotBegin, SnapStep
from zkpy.base.errors import CorruptionError
from zkpy.base.limits import Limits
from zkpy.replica.snapshots import MAKE_ROOM_MS, OwnSnapshots, ReceivedSnapshot, SentSnapshots
from zkpy.state.apply import ReplicatedState
from zkpy.state.keys.keyspace import Keyspace
from zkpy.state.keys.keyspaces import ETCD
from zkpy.state.snapshot import SnapshotWriter
from zkpy.state.table import PART
from zkpy.state.znode import OVERHEAD_BYTES
from zkpy.zab.window import Window
from zkpy.zab.zab import Zab


def is_copied(writer):
    return writer.copied


@pytest.fixture(scope="module")
def state():
    """One that is not copied at once."""
    state = ReplicatedState.founded()
    state.tree.nodes.update((f"/{number}", bytes(OVERHEAD_BYTES)) for number in range(3 * PART))
    return state


def test_a_member_makes_snapshots_for_its_disk(state):
    snapshots = OwnSnapshots(Limits(snap_entries=1), random.Random(1))
    snapshots.count_entries(1, 1)
    snapshots.advance(state, Window(), 1, 1)
    writer = snapshots._writer
    assert writer is not None and not is_copied(writer)
    snapshots.abandon()
    assert is_copied(writer) and not snapshots.busy


def test_snapshots_are_made_while_the_disk_is_nearly_full():
    """With each one, the server can remove an older one and the log before it."""
    snapshots, state = OwnSnapshots(Limits(), random.Random(1)), ReplicatedState.founded()
    begun = []
    for now in range(0, 4 * MAKE_ROOM_MS, 100):
        snapshots.low_space = MAKE_ROOM_MS <= now < 3 * MAKE_ROOM_MS
        snapshots.count_entries(1, 100)
        snapshots.advance(state, Window(), 1, now)
        begun += [now for step in snapshots.take_steps() if isinstance(step, SnapshotBegin)]
    assert [now // MAKE_ROOM_MS for now in begun] == [1, 2]


def test_no_snapshot_is_made_on_a_full_disk_without_new_entries():
    snapshots = OwnSnapshots(Limits(), random.Random(1))
    snapshots.low_space = True
    assert not snapshots.is_due(MAKE_ROOM_MS)


class Room:
    """The part of a leader's zab that `SentSnapshots` uses."""

    room: int | None = 0

    @property
    def active(self):
        return self

    def snapshot_room(self, sid):
        return self.room


@pytest.mark.patches
def test_a_leader_sends_a_snapshot_to_a_learner(state):
    zab = Room()
    snapshots = SentSnapshots(zab, Limits())
    snapshots.begin(2, state)
    first = snapshots._writers[2]
    snapshots.begin(2, state)
    second = snapshots._writers[2]
    assert is_copied(first) and not is_copied(second)
    zab.room = None
    snapshots.advance()
    assert is_copied(second) and not snapshots.busy


@pytest.mark.patches
def test_the_copy_continues_while_the_learner_is_behind(state):
    snapshots = SentSnapshots(Room(), Limits())
    snapshots.begin(2, state)
    assert snapshots.busy
    for _ in range(3):
        snapshots.advance()
    assert not snapshots.busy


@pytest.fixture
def with_quotas():
    """The large branch is found by a scan of the tree, the small one by a walk."""
    world = Solo()
    client = world.connect()
    create_all(client, ["/large", "/small", "/small/a", "/small/a/b", "/small/c"])
    create_all(client, [f"/large/{number}" for number in range(PART)])
    for name in ("large", "small", "none"):
        create_all(client, [f"/zookeeper/quota/{name}{end}" for end in ("", "/zookeeper_limits")])
    return world


def chunks_of(writer):
    return iter(lambda: writer.next_chunk(1000), None)


@pytest.mark.patches
@pytest.mark.parametrize("is_aborted", [False, True])
def test_a_snap_is_loaded_when_later_passes_have_counted_its_quotas(
    with_quotas, is_aborted, monkeypatch
):
    """The server is sent its own state, as if by a leader."""
    world, replica, loaded = with_quotas, with_quotas.replica, []
    monkeypatch.setattr(Zab, "snap_loaded", lambda zab, now: loaded.append(now))
    writer, events = SnapshotWriter(replica.state), replica.zab.member.inbox.snap_events
    events += (
        SnapEvent(SnapStep.BEGIN, writer.zxid),
        *(SnapEvent(SnapStep.DATA, 0, each) for each in chunks_of(writer)),
    )
    events += [SnapEvent(SnapStep.END, writer.digest)] + [SnapEvent(SnapStep.ABORT)] * is_aborted
    passes = 0
    while not passes or replica.deadline() <= world.now:
        replica.handle_timer(world.now)
        replica.ready()
        passes += 1
    assert len(loaded) == (not is_aborted)
    if loaded:
        assert passes > 3
        assert replica._received._state.quota.quotas == replica.state.quota.quotas


def test_a_snapshot_that_is_taken_at_once_has_its_quotas(with_quotas):
    """The template of reader processes does so."""
    state, received = with_quotas.replica.state, ReceivedSnapshot()
    received.follow(SnapEvent(SnapStep.BEGIN))
    for chunk in chunks_of(SnapshotWriter(state)):
        received.follow(SnapEvent(SnapStep.DATA, 0, chunk))
    assert not received.follow(SnapEvent(SnapStep.END, state.digest))
    quotas = received.take(state.zxid).quota.quotas
    assert quotas == state.quota.quotas
    assert [quotas[root].used_count for root in ("/large", "/small", "/none")] == [PART + 1, 4, 0]


@pytest.fixture
def with_leases():
    state, keys = ReplicatedState.founded(), Keyspace()
    for lease in range(1, 5000):
        keys.grant(lease, 60)
    state.restore_keys({ETCD: keys})
    return state


@pytest.mark.parametrize("is_sound", [True, False])
def test_a_snap_with_leases_is_checked_against_its_digest(with_leases, is_sound):
    received = ReceivedSnapshot()
    received.follow(SnapEvent(SnapStep.BEGIN))
    for chunk in chunks_of(SnapshotWriter(with_leases)):
        received.follow(SnapEvent(SnapStep.DATA, 0, chunk))
    end = SnapEvent(SnapStep.END, with_leases.digest + (not is_sound))
    if is_sound:
        assert received.follow(end)
        assert received.take(with_leases.zxid).digest == with_leases.digest
    else:
        with pytest.raises(CorruptionError):
            received.follow(end)
        assert received.counting is None and not received.count_more()
