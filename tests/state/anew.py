"""Helpers that rebuild a state: as a snapshot, and by recounting everything."""

from zkpy.state.apply import ReplicatedState
from zkpy.state.snapshot import SnapshotWriter
from zkpy.state.table import ShardedDict, ZnodeTable
from zkpy.state.tree import DataTree


def chunks_of(state, nodes=4096):
    """All chunks of its snapshot, made at once."""
    writer = SnapshotWriter(state)
    while (chunk := writer.next_chunk(nodes)) is not None:
        yield chunk


def recounted(state):
    """The same tree and sessions with everything else recounted; its digest must be equal."""
    tree = DataTree(ZnodeTable(state.tree.nodes.items()), ShardedDict(state.tree.children.items()))
    other = ReplicatedState(tree, state.zxid)
    other.count_nodes(list(tree.nodes), list(tree.nodes.values()))
    other.restore(state.tree.acls, state.tree.owners)
    for session, held in state.sessions.items():
        other.open_session(session, held.timeout_ms, held.password)
    list(other.quota.rebuild(tree))
    return other
