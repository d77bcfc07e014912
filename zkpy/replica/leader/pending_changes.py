"""Changes that the leader has prepared but not yet applied.

The tree holds committed transactions only.  A request is checked against the tree *plus* all
transactions proposed before it.  This overlay has the second part: for each path that an
outstanding transaction touches, the facts that later checks need.  ZooKeeper calls such a record
a ChangeRecord.

A record lives until its transaction is applied, or a later one has touched its path.
A multi that fails half-way is undone here, and nowhere else.
"""

from dataclasses import dataclass
from typing import Final

from mypy_extensions import mypyc_attr

from zkpy.state.digest import Change
from zkpy.state.quota import QuotaTable, data_bytes_of
from zkpy.state.tree import DataTree
from zkpy.state.znode import data_length, facts_of
from zkpy.wire.records import ACL
from zkpy.wire.txn import CreateSessionTxn


@mypyc_attr(acyclic=True)  # see compiled-core.md
@dataclass(eq=False, init=False, slots=True)
class NodeView:
    """The facts of one znode that checks need.  Do not modify it after `put`."""

    version: int
    aversion: int
    created: int
    """Internal cversion: children ever created; the next sequence number."""
    children: int
    data_bytes: int
    owner: int
    """Real ephemeralOwner: 0, a session id, or the code of a container or TTL node."""
    acl: tuple[ACL, ...]

    # Written out because each request makes one: see compiled-core.md.
    def __init__(
        self,
        version: int,
        aversion: int,
        created: int,
        children: int,
        data_bytes: int,
        owner: int,
        acl: tuple[ACL, ...],
    ) -> None:
        self.version = version
        self.aversion = aversion
        self.created = created
        self.children = children
        self.data_bytes = data_bytes
        self.owner = owner
        self.acl = acl

    def copy(self) -> "NodeView":
        """A copy.  `dataclasses.replace` takes seven times as long."""
        return NodeView(
            self.version,
            self.aversion,
            self.created,
            self.children,
            self.data_bytes,
            self.owner,
            self.acl,
        )


_UNSEALED: Final = 1 << 62
_KEY_ACLS: Final = "/zkpy/kv"
"""The ACLs at and below this znode protect Consul's keys."""
_ABOVE_KEY_ACLS: Final = "/zkpy"
"""When a session ends, only the parents of its ephemerals have a change here."""


@mypyc_attr(acyclic=True)  # see compiled-core.md
class _ChangeRecord:
    """What a transaction makes of one znode."""

    __slots__ = ("before", "path", "view", "zxid")

    def __init__(self, path: str, view: NodeView | None, before: "_ChangeRecord | None") -> None:
        self.path = path
        self.view = view
        """It is None if the transaction deletes the znode."""
        self.before = before
        """The change that this one hides, while the transaction is being prepared."""
        self.zxid = _UNSEALED


class PendingChanges:
    """Overlay of prepared changes on a tree.

    `view` and `draft` read through it.  `put` adds a change to the transaction being prepared;
    `seal` gives that transaction its zxid, and `undo` drops it.  `applied` removes the changes of
    an applied transaction.
    """

    def __init__(self, tree: DataTree, quotas: QuotaTable) -> None:
        self._tree = tree
        self._quotas = quotas
        self._latest: dict[str, _ChangeRecord] = {}
        """The last change of each path that outstanding transactions touch."""
        self._changes: list[_ChangeRecord] = []
        """The changes of the transaction that is being prepared."""
        self._growths: dict[str, tuple[int, int]] | None = None
        """The answers of `growth`, which are kept current from its first call on."""
        self._generation = 0
        """The generation of the quotas that `_growths` is about."""
        self._owned: dict[int, dict[str, None]] = {}
        """Owner -> its paths in the overlay."""
        self.key_acls_zxid = 0
        """The last transaction that may change the rights to Consul's keys."""
        self.opening: dict[int, CreateSessionTxn] = {}
        """Sessions whose createSession is proposed.  A member with a faster disk may have opened
        such a session already, and its requests arrive here before it is in the tree."""
        self.closing: dict[int, None] = {}
        """Sessions whose closeSession is proposed: no write of theirs may follow it
        (ZOOKEEPER-1208), and their ephemerals in the tree count as deleted."""

    def view(self, path: str) -> NodeView | None:
        """The znode as it will be when all outstanding transactions are applied; None if absent."""
        change = self._latest.get(path)
        if change is None:
            return self._from_tree(path)
        return change.view

    def draft(self, path: str) -> NodeView | None:
        """A copy of `view` that the caller may modify, and then `put` or drop."""
        change = self._latest.get(path)
        if change is None:
            return self._from_tree(path)
        if change.view is None:
            return None
        return change.view.copy()

    def put(self, path: str, view: NodeView | None) -> None:
        """Record the znode's future state.  None means that it will be deleted."""
        before = self._latest.get(path)
        change = _ChangeRecord(path, view, before)
        self._changes.append(change)
        self._replace_latest(path, before, change)

    def _replace_latest(
        self, path: str, before: _ChangeRecord | None, after: _ChangeRecord | None
    ) -> None:
        """Replace a path's last change and its entry in the owner index; None removes both."""
        if self._growths is not None:
            old_count, old_size = self._added_by(before)
            new_count, new_size = self._added_by(after)
            self._grow(self._growths, path, new_count - old_count, new_size - old_size)
        if before is not None and before.view is not None and before.view.owner:
            self._disown(path, before.view.owner)
        if after is None:
            del self._latest[path]
            return
        self._latest[path] = after
        if after.view is not None and after.view.owner:
            self._owned.setdefault(after.view.owner, {})[path] = None

    def untouched(self, path: str) -> bool:
        """Whether no outstanding transaction touches the path."""
        return path not in self._latest

    def owned_by(self, session: int) -> list[str]:
        """Paths in the overlay that the session owns.

        This is an index, because each of many sessions that end at once asks for its own.
        """
        return list(self._owned.get(session, ()))

    def _disown(self, path: str, owner: int) -> None:
        owned = self._owned[owner]
        del owned[path]
        if not owned:
            del self._owned[owner]

    def growth(self, root: str) -> tuple[int, int]:
        """Znodes and bytes that outstanding transactions add where the quota of `root` applies."""
        growths = self._growths
        if growths is None or self._generation != self._quotas.generation:
            growths = {}
            for path, change in self._latest.items():
                count, size = self._added_by(change)
                self._grow(growths, path, count, size)
            self._growths = growths
            self._generation = self._quotas.generation
        return growths.get(root, (0, 0))

    def _added_by(self, change: _ChangeRecord | None) -> tuple[int, int]:
        """Znodes and bytes that this change adds to the tree."""
        if change is None:
            return 0, 0
        znode = self._tree.nodes.get(change.path)
        count = 0
        size = 0
        if znode is not None:
            count -= 1
            size -= data_length(znode)
        if change.view is not None:
            count += 1
            size += change.view.data_bytes
        return count, size

    def _grow(self, growths: dict[str, tuple[int, int]], path: str, count: int, size: int) -> None:
        if count or size:
            root = self._quotas.nearest(path)
            old_count, old_size = growths.get(root, (0, 0))
            growths[root] = old_count + count, old_size + size

    def _follow_tree(self, growths: dict[str, tuple[int, int]], changes: list[Change]) -> None:
        """Subtract the growth of the tree from the growth that outstanding changes add to it."""
        for path, before, after in changes:
            if path in self._latest:
                count = 0
                if before is not None:
                    count += 1
                if after is not None:
                    count -= 1
                self._grow(growths, path, count, data_bytes_of(before) - data_bytes_of(after))

    def prepared(self) -> list[tuple[str, NodeView | None, NodeView | None]]:
        """Return (path, the znode before, the znode after) for each step of the transaction that is
        being prepared."""
        steps: list[tuple[str, NodeView | None, NodeView | None]] = []
        for change in self._changes:
            if change.before is None:
                before = self._from_tree(change.path)
            else:
                before = change.before.view
            steps.append((change.path, before, change.view))
        return steps

    def undo(self) -> None:
        """Drop everything put since the last `seal`."""
        for change in reversed(self._changes):
            self._replace_latest(change.path, change, change.before)
        self._changes.clear()

    def seal(self, zxid: int) -> None:
        """Assign everything put since the last call to `zxid`."""
        for change in self._changes:
            change.zxid = zxid
            change.before = None
            if change.path.startswith(_KEY_ACLS) or change.path == _ABOVE_KEY_ACLS:
                self.key_acls_zxid = zxid
        self._changes.clear()

    def applied(self, zxid: int, changes: list[Change]) -> None:
        """Drop the changes of `zxid`, which are in the tree.

        `changes` names the same paths that were put for it.
        """
        if self._growths is not None:
            self._follow_tree(self._growths, changes)
        for path, _, _ in changes:
            change = self._latest.get(path)
            if change is not None and change.zxid == zxid:
                self._replace_latest(path, change, None)

    def _from_tree(self, path: str) -> NodeView | None:
        tree = self._tree
        znode = tree.nodes.get(path)
        if znode is None:
            return None
        version, aversion, created, children, data_bytes, owner = facts_of(znode)
        if owner and owner in self.closing:
            return None
        return NodeView(
            version,
            aversion,
            created,
            children,
            data_bytes,
            owner or tree.owners.get(path) or 0,
            tree.acl_of(path),
        )
