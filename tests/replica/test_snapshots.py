"""An abandoned snapshot releases the state, which is slower and grows until then."""

import random

import pytest

from zkpy.effects import SnapshotBegin
from zkpy.limits import Limits
from zkpy.replica.snapshots import MAKE_ROOM_MS, OwnSnapshots, SentSnapshots
from zkpy.state.apply import ReplicatedState
from zkpy.state.table import PART
from zkpy.state.znode import OVERHEAD_BYTES
from zkpy.zab.window import Window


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
    zab, spent = Room(), []
    snapshots = SentSnapshots(zab, Limits(), spent)
    snapshots.begin(2, state)
    first = snapshots._writers[2]
    snapshots.begin(2, state)
    second = snapshots._writers[2]
    assert is_copied(first) and not is_copied(second)
    zab.room = None
    snapshots.advance()
    assert is_copied(second) and not snapshots.busy
    assert [len(nodes) > 0 for *_, nodes in spent] == [True, True], "later passes free the copies"


@pytest.mark.patches
def test_the_copy_continues_while_the_learner_is_behind(state):
    snapshots = SentSnapshots(Room(), Limits(), [])
    snapshots.begin(2, state)
    assert snapshots.busy
    for _ in range(3):
        snapshots.advance()
    assert not snapshots.busy
