"""Estimates the work that a transaction causes by what is stored, in the units of `maxRequestWork`.

`jute.maxbuffer` bounds the work that follows from the length of a request.  But a few bytes can
name a znode with a megabyte of data, or set a quota on a million znodes, and a multi can do that
thousands of times.  The leader refuses such a multi, and ends such a session in steps.  Nothing is
checked when an entry is applied.
"""

from typing import Final

from zkpy.state import acl as acls
from zkpy.state import paths, quota
from zkpy.state.tree import LARGE_PARENT_BYTES, DataTree
from zkpy.wire.txn import CreateTxn, DeleteTxn, SetDataTxn, Txn

BYTES_A_UNIT: Final = 512
"""The bytes of replaced or deleted data and ACLs that count as one unit: the digest reads them."""
PARENT_FACTOR: Final = 4
"""The bytes of a parent count this many times, because its new Stat needs a copy of them."""
QUOTA_ZNODE_WORK: Final = 8
"""The work for a znode that a new quota counts."""
FEW_OPERATIONS: Final = 2
"""A multi with no more operations than this is never refused."""


class TreeWork:
    """Adds up the work of the operations of one transaction."""

    def __init__(self, tree: DataTree, limit: int) -> None:
        self._tree = tree
        self._budget = limit
        self._changed: dict[str, None] = {}
        """The znodes whose data is counted.  After that, their data comes from the request."""
        self._parents: dict[str, None] = {}
        self._has_quota = False

    @property
    def is_too_much(self) -> bool:
        return self._budget < 0

    def add(self, work: int) -> None:
        self._budget -= work

    def add_txn(self, txn: Txn) -> None:
        if type(txn) is SetDataTxn:
            self._add_data(txn.path)
        elif type(txn) is DeleteTxn:
            self.add_delete(txn.path)
        elif type(txn) is CreateTxn:
            self._add_parent(txn.path)
            if root := quota.limited_by(txn.path):
                self._add_quota(root)

    def add_delete(self, path: str) -> None:
        self._add_data(path)
        self._add_parent(path)
        acl = self._tree.acls.get(path)
        if acl is not None:
            self._budget -= len(acls.pack(acl)) // BYTES_A_UNIT

    def _add_data(self, path: str) -> None:
        znode = self._tree.nodes.get(path)
        if znode is not None and len(znode) >= BYTES_A_UNIT and path not in self._changed:
            self._changed[path] = None
            self._budget -= len(znode) // BYTES_A_UNIT

    def _add_parent(self, path: str) -> None:
        """A large parent is copied once in a transaction, however many children change."""
        parent = paths.parent(path)
        znode = self._tree.nodes.get(parent)
        if znode is not None and len(znode) >= LARGE_PARENT_BYTES and parent not in self._parents:
            self._parents[parent] = None
            self._budget -= PARENT_FACTOR * len(znode) // BYTES_A_UNIT

    def _add_quota(self, root: str) -> None:
        """The first quota is free, because it has to be possible on a branch of any size."""
        if self._has_quota and root in self._tree.children:
            count = 0
            for _, count in self._tree.count_in_parts(root):
                if QUOTA_ZNODE_WORK * count > self._budget:
                    break
            self._budget -= QUOTA_ZNODE_WORK * count
        self._has_quota = True
