"""Converts ZooKeeper's tree into the replicated state, and back.

`/zookeeper/config` is not converted, since it names the servers of the old ensemble.

Clients can resume imported sessions: ZooKeeper derives their passwords from their ids, so the
server knows them.  (Anybody can derive them; zkpy's own are random.)
"""

from zkpy.offline.zookeeper_files.records import StoredStat
from zkpy.offline.zookeeper_files.tree import Node, Tree
from zkpy.state import paths
from zkpy.state import znode as zn
from zkpy.state.apply import ReplicatedState
from zkpy.state.lifetimes import is_session
from zkpy.state.sessions import password_of
from zkpy.state.tree import DataTree
from zkpy.wire.records import OPEN_ACL, STAT, Stat


def to_state(tree: Tree) -> ReplicatedState:
    """The state of a server with this tree and its sessions."""
    _found_system_znodes(tree)
    state = ReplicatedState(DataTree(), tree.zxid)
    # In order of creation, as in a server that created them itself: parents come first.
    ordered = sorted(tree.nodes.items(), key=lambda each: (each[1].stat.czxid, each[0]))
    children: dict[str, list[str]] = {}
    for path, _ in ordered:
        if path != paths.ROOT:
            children.setdefault(paths.parent(path), []).append(paths.name(path))
    for path, node in ordered:
        state.tree.nodes[path] = _to_znode(node, len(children.get(path, ())))
    for path, names in children.items():
        state.tree.link_all(path, names)
    # No transaction sets the usage: a snapshot has that of an earlier time.
    list(state.quota.rebuild(state.tree))
    state.quota.tell_all(state.tree)
    state.count_nodes(list(state.tree.nodes), list(state.tree.nodes.values()))
    state.restore(
        {path: node.acl or () for path, node in ordered if node.acl != OPEN_ACL},
        {path: node.stat.owner for path, node in ordered if _is_noted(node.stat.owner)},
    )
    for session, timeout_ms in tree.sessions.items():
        state.open_session(session, timeout_ms, password_of(session))
    return state


def from_state(state: ReplicatedState, keep_sessions: bool = False) -> Tree:
    """The tree of a state; with `keep_sessions`, the sessions that clients can resume there, and
    their ephemerals, too.

    These are the sessions with the password that ZooKeeper expects: it takes no other."""
    tree = Tree(zxid=state.zxid)
    for path, znode in state.tree.nodes.items():
        tree.add(path, _to_node(state.tree, path, znode))
    for session, held in state.sessions.items():
        if keep_sessions and held.password == password_of(session):
            tree.sessions[session] = held.timeout_ms
    tree.end_sessions(keep=True)
    del tree.nodes[paths.CONFIG]
    _found_system_znodes(tree)
    return tree


def _found_system_znodes(tree: Tree) -> None:
    """Add the system znodes that are missing, and a new `/zookeeper/config`."""
    founded = DataTree.founded()
    for path in paths.SYSTEM_PATHS:
        if path == paths.CONFIG or path not in tree.nodes:
            tree.add(path, _to_node(founded, path, founded.nodes[path]))


def _to_node(tree: DataTree, path: str, znode: bytes) -> Node:
    stat = Stat(*STAT.unpack(zn.stat_of(znode)))
    stored = StoredStat(
        *(stat.czxid, stat.mzxid, stat.ctime, stat.mtime, stat.version),
        *(zn.child_counter(znode), stat.aversion, tree.owner_of(path), stat.pzxid),
    )
    return Node(zn.data_of(znode), tree.acl_of(path), stored)


def _to_znode(node: Node, children: int) -> bytes:
    stat = node.stat
    counter = stat.counter if stat.counter >= 0 else zn.COUNTER_MAX  # it has overflowed
    packed = STAT.pack(
        *(stat.czxid, stat.mzxid, stat.ctime, stat.mtime, stat.version),
        *(_signed(2 * counter - children), stat.aversion),
        *(stat.owner if is_session(stat.owner) else 0, len(node.data or b""), children, stat.pzxid),
    )
    return zn.restored(node.data, packed)


def _signed(number: int) -> int:
    """The lower 32 bits, as Java's int has them."""
    return (number + (1 << 31)) % (1 << 32) - (1 << 31)


def _is_noted(owner: int) -> bool:
    """Whether this is the owner of a container or TTL znode, which its Stat does not show."""
    return owner != 0 and not is_session(owner)
