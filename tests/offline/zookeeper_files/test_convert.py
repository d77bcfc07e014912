"""Converting ZooKeeper's tree into the replicated state, and back."""

import pytest

from tests.offline.zookeeper_files.histories import ACLS, History
from tests.offline.zookeeper_files.test_tree import shown
from zkpy.offline.zookeeper_files.convert import from_state, password_of, to_state
from zkpy.offline.zookeeper_files.records import acl_of
from zkpy.offline.zookeeper_files.tree import Tree
from zkpy.state import snapshot
from zkpy.state import znode as zn
from zkpy.state.lifetimes import is_session
from zkpy.state.snapshot import SnapshotWriter
from zkpy.wire.records import STAT, Stat


def grown(seed):
    history = History(seed)
    history.grow(150)
    history.tree.end_sessions(keep=True)
    return history.tree


def stat_of(state, path):
    return Stat(*STAT.unpack(zn.stat_of(state.tree.nodes[path])))


@pytest.mark.parametrize("seed", range(8))
def test_a_converted_state_equals_its_snapshot(seed):
    """Children, indexes and digest are derived correctly from the tree."""
    state = to_state(grown(seed))
    writer, chunks = SnapshotWriter(state), []
    while (chunk := writer.next_chunk(16)) is not None:
        chunks.append(chunk)
    again = snapshot.load(chunks)
    assert again.digest == state.digest
    assert list(again.tree.nodes.items()) == list(state.tree.nodes.items())
    assert dict(again.tree.children) == dict(state.tree.children)
    assert indexes_of(again) == indexes_of(state)
    assert again.data_bytes == state.data_bytes


def indexes_of(state):
    lifetimes = state.lifetimes
    return lifetimes.ephemerals, lifetimes.containers, lifetimes.ttls, lifetimes.ephemeral_count


@pytest.mark.parametrize("seed", range(8))
def test_a_round_trip_loses_only_sessions(seed):
    tree = grown(seed)
    back = from_state(to_state(tree))
    tree.end_sessions(keep=False)
    assert not back.sessions
    expected, found = shown(tree), shown(back)
    assert not [path for path in found if is_session(back.nodes[path].stat.owner)]
    del found["/zookeeper/config"]
    expected.pop("/zookeeper/config", None)
    assert found == expected


def test_clients_see_the_stats_of_zookeeper():
    tree = Tree.founded()
    root = tree.nodes["/"]
    root.stat.counter, root.stat.pzxid, root.stat.version = 9, 12, 4
    root.data, root.acl = None, acl_of(ACLS[1])
    tree.zxid = 20
    state = to_state(tree)
    stat = stat_of(state, "/")
    assert (stat.num_children, stat.cversion, stat.data_length) == (1, 17, 0)
    assert (stat.version, stat.pzxid) == (4, 12)
    assert zn.data_of(state.tree.nodes["/"]) is None
    assert state.tree.acl_of("/") == acl_of(ACLS[1])
    assert state.zxid == 20


def test_an_overflowed_counter_stays_at_the_maximum():
    tree = Tree.founded()
    tree.nodes["/"].stat.counter = -5
    state = to_state(tree)
    assert zn.child_counter(state.tree.nodes["/"]) == zn.COUNTER_MAX


def test_the_configuration_of_the_old_ensemble_is_not_imported():
    tree = Tree.founded()
    tree.add("/zookeeper/config", tree.nodes["/"])
    tree.nodes["/zookeeper/config"].data = b"server.1=old:1:2"
    config = to_state(tree).tree.nodes["/zookeeper/config"]
    assert zn.data_of(config) == b""


def test_imported_sessions_keep_their_passwords():
    """The first password comes from ZooKeeper 3.9.5; the second belongs to a negative id."""
    given = password_of(0x10000B172F60006), password_of(0xC800012345678901 - (1 << 64))
    assert given[0].hex() == "2e682d39352a340b1102c3af6d5a761e"
    assert given[1].hex() == "da1700ba9f6dfabfdbb8dae9d73cb0b6"
