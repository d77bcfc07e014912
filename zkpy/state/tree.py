"""The tree of znodes.  It holds committed transactions only, so it is never rolled back.

Owns the tables below and the only functions that change them.  Only `apply` calls these; they
cannot refuse, and append what they did to a list of changes (path, before, after), the child
before its parent.

    nodes     path -> znode (see `znode`)
    children  path -> names below it, in order of creation; only where there are any
    acls      path -> ACL, only where it is not open to the world
    owners    path -> owner of a container or TTL znode (its Stat shows 0)
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import islice
from typing import Final

from zkpy.state import acl as acls_of
from zkpy.state import digest, lifetimes, paths
from zkpy.state import znode as zn
from zkpy.state.acl import READ_ONLY_ACL, AclList, AclPool
from zkpy.state.digest import Change
from zkpy.state.listing import Names, add_name, remove_name
from zkpy.state.table import ShardedDict, ZnodeTable
from zkpy.wire.records import ACL, OPEN_ACL
from zkpy.wire.txn import CreateTxn, SetACLTxn, SetDataTxn

_NO_CHILDREN: Final[dict[str, None]] = {}
LARGE_PARENT_BYTES: Final = 4096
_VISITED: Final = 256
"""Znodes that a count visits in one part."""
_MEASURED: Final = 1024
"""Znodes that `measure` visits in one part."""
_SCANNED: Final = 4
"""Parents that are scanned in the time of one visit."""


def _count_children(children: dict[str, Names], prefix: str) -> int:
    """The number of children of all parents whose paths have this prefix."""
    return sum([len(names) for parent, names in children.items() if parent.startswith(prefix)])


@dataclass(eq=False, repr=False, slots=True)
class DataTree:
    """Reads go straight to the tables; `facts` sums the digest terms of the side tables."""

    nodes: ZnodeTable = field(default_factory=ZnodeTable)
    children: ShardedDict[Names] = field(default_factory=ShardedDict)
    acls: ShardedDict[AclList] = field(default_factory=ShardedDict)
    owners: ShardedDict[int] = field(default_factory=ShardedDict)
    facts: int = 0
    """Sum of the digest terms of `acls` and `owners`, correct modulo 2^64."""
    _pool: AclPool = field(default_factory=AclPool)
    aside: dict[str, bytes] = field(default_factory=dict)
    """Large parents that have a stand-in, until the transaction ends: see `_as_parent`."""

    @classmethod
    def founded(cls) -> "DataTree":
        """The tree before the first transaction: the system znodes, created at zxid 0.

        They do not count as creates below their parents, as in ZooKeeper, whose new root shows
        cversion -1.
        """
        tree = cls()
        for path in paths.SYSTEM_PATHS:
            tree.nodes[path] = zn.new(b"", 0, 0, 0)
        for path in paths.SYSTEM_PATHS[1:]:
            parent = paths.parent(path)
            tree._link(parent, paths.name(path))
            tree.nodes[parent] = zn.with_child_created(tree.nodes[parent], 0, 0)
        tree._set_config_acl()
        return tree

    def _set_config_acl(self) -> None:
        """All clients may read the configuration; only reconfig writes it."""
        self.nodes[paths.CONFIG] = zn.with_aversion(self.nodes[paths.CONFIG], -1)
        self._note_acl(paths.CONFIG, READ_ONLY_ACL)

    # Reads.

    def data_of(self, path: str) -> bytes | None:
        return zn.data_of(self.nodes[path])

    def children_of(self, path: str) -> Names:
        """The names below `path`, oldest first; not to be changed by the caller."""
        return self.children.get(path) or _NO_CHILDREN

    @property
    def acl_bytes(self) -> int:
        """An estimate of the memory that all ACLs take."""
        return self._pool.size

    def acl_of(self, path: str) -> AclList:
        acl = self.acls.get(path)
        return OPEN_ACL if acl is None else acl

    def owner_of(self, path: str) -> int:
        """The real owner, of containers and TTL znodes too (see `lifetimes`)."""
        return self.owners.get(path) or zn.ephemeral_owner(self.nodes[path])

    def nearest(self, path: str) -> str:
        """The path if there is such a znode, otherwise its nearest ancestor that exists.

        Each ancestor of a znode exists, so a bisection finds it, however deep the path is."""
        if path in self.nodes:
            return path
        found, low, high = paths.ROOT, 0, len(path)
        end = path.rfind("/")  # the parent is the most likely one
        while end > low:
            if path[:end] in self.nodes:
                found, low = path[:end], end
            else:
                high = end
            middle = (low + high + 1) // 2
            end = path.find("/", middle, high)
            if end < 0:
                end = path.rfind("/", low, middle)
        return found

    def walk(self, path: str) -> Iterator[str]:
        """`path`, if it exists, and everything below it, parents first."""
        pending: list[tuple[str, Iterator[str]]] = []
        if path in self.nodes:
            pending.append(("", iter([path])))
        while pending:
            prefix, names = pending[-1]
            for name in names:
                yield (path := prefix + name)
                if below := self.children.get(path):
                    # The tree may change meanwhile, which only a listing allows for.
                    names = iter([*below] if isinstance(below, dict) else below)
                    pending.append((paths.prefix_of(path), names))
                    break
            else:
                pending.pop()

    def count_descendants(self, path: str) -> int:
        """How many znodes lie below `path`."""
        return list(self.count_in_parts(path))[-1][1]

    def count_in_parts(self, path: str) -> Iterator[tuple[int, int]]:
        """Count the znodes below `path`, while the tree must not change.  After each part: how many
        visits of znodes take its time, and the sum so far.

        Visits the znodes, or scans all parents in the tree if there are many."""
        if path == paths.ROOT:
            yield 1, len(self.nodes) - 1
            return
        many = len(self.children) // _SCANNED
        count, pending = 0, [("", iter([path]))]
        while pending and count <= many:
            prefix, names = pending[-1]
            some = list(islice(names, _VISITED))
            if len(some) < _VISITED:
                pending.pop()
            for name in some:
                below = self.children.get(prefix + name)
                if below:
                    count += len(below)
                    pending.append((f"{prefix}{name}/", iter(below)))
            yield len(some), count
        if pending:
            count = len(self.children_of(path))
            for part in self.children.parts():
                count += _count_children(part.rows, path + "/")
                yield len(part.rows) // _SCANNED, count

    def measure(self, path: str) -> Iterator[tuple[int, int]]:
        """How many znodes there are at `path` and below, and the bytes of their data: the sums
        after each part, while the tree must not change.

        A scan of the whole table takes about a tenth of the time of a walk, for each znode."""
        count = size = visited = 0
        for visits, found in self.count_in_parts(path):
            if found > len(self.nodes) // 10:
                yield from self.nodes.measure(path)
                return
            visited += visits
            if visited >= _MEASURED:
                visited = 0
                yield 0, 0
        for below in self.walk(path):
            count += 1
            size += zn.data_length(self.nodes[below])
            if not count % _MEASURED:
                yield count, size
        yield count, size

    # Changes.

    def create(self, txn: CreateTxn, zxid: int, time_ms: int, changes: list[Change]) -> bytes:
        """Add a znode; returns it."""
        nodes, path = self.nodes, txn.path
        parent, _, name = path.rpartition("/")
        parent = parent or paths.ROOT
        before = nodes.get(parent)
        assert before is not None and path not in nodes, f"cannot create {path}"
        before = self._as_parent(parent, before, changes)
        shown = self._note_owner(path, txn.owner) if txn.owner else 0
        nodes[path] = znode = zn.new(txn.data, shown, zxid, time_ms)
        nodes[parent] = after = zn.with_child_created(before, txn.parent_cversion, zxid)
        self._link(parent, name)
        if txn.acl != OPEN_ACL:
            self._note_acl(path, txn.acl)
        changes += (path, None, znode), (parent, before, after)
        return znode

    def delete(self, path: str, zxid: int, changes: list[Change]) -> bytes:
        """Remove a znode without children, and its rows in the side tables; returns it."""
        self._put_back(path, changes)
        gone = self.nodes.get(path)
        assert gone is not None and path not in self.children, f"cannot delete {path}"
        del self.nodes[path]
        parent, _, name = path.rpartition("/")
        parent = parent or paths.ROOT
        before = self._as_parent(parent, self.nodes[parent], changes)
        self.nodes[parent] = after = zn.with_child_deleted(before, zxid)
        self._unlink(parent, name)
        self._forget_acl(path)
        self._forget_owner(path)
        changes += (path, gone, None), (parent, before, after)
        return gone

    def _as_parent(self, path: str, znode: bytes, changes: list[Change]) -> bytes:
        """The znode, or a stand-in without its data if that is large and the transaction has
        several operations.  A multi of 20,000 creates would copy a megabyte for each of them, and
        keep all copies in its changes.  The change to a stand-in fires no watch."""
        if len(znode) < LARGE_PARENT_BYTES or not changes:
            return znode
        self.aside[path] = znode
        short = zn.without_data(znode)
        changes.append((path, znode, short))
        return short

    def _put_back(self, path: str, changes: list[Change]) -> None:
        if self.aside and path in self.aside:
            short = self.nodes[path]
            self.nodes[path] = whole = zn.with_stat_of(self.aside.pop(path), short)
            changes.append((path, short, whole))

    def put_all_back(self, changes: list[Change]) -> None:
        """End a transaction that has set znodes aside."""
        for path in list(self.aside):
            self._put_back(path, changes)

    def set_usage(self, path: str, text: bytes, changes: list[Change]) -> int:
        """Set the data of a quota's stats znode; returns by how many bytes it grew.

        This is no client's write: version and times stay, and no watch fires.
        """
        before = self.nodes[path]
        self.nodes[path] = after = zn.with_data_alone(before, text)
        if after != before:
            changes.append((path, before, after))
        return len(after) - len(before)

    def set_data(
        self, txn: SetDataTxn, zxid: int, time_ms: int, changes: list[Change]
    ) -> tuple[bytes, bytes]:
        """Replace the data of a znode; returns it as it was and as it is."""
        path = txn.path
        self._put_back(path, changes)
        before = self.nodes.get(path)
        assert before is not None, f"cannot set {path}"
        self.nodes[path] = after = zn.with_data(before, txn.data, txn.version, zxid, time_ms)
        changes.append((path, before, after))
        return before, after

    def set_acl(self, txn: SetACLTxn, changes: list[Change]) -> bytes:
        """Replace the ACL of a znode; returns the znode."""
        path = txn.path
        before = self.nodes.get(path)
        assert before is not None, f"cannot set the ACL of {path}"
        self.nodes[path] = after = zn.with_aversion(before, txn.aversion)
        self._forget_acl(path)
        if txn.acl != OPEN_ACL:
            self._note_acl(path, txn.acl)
        changes.append((path, before, after))
        return after

    def link_all(self, parent: str, names: list[str]) -> None:
        """Add children of a tree that comes from a snapshot."""
        for name in names:
            self._link(parent, name)

    def _link(self, parent: str, name: str) -> None:
        siblings = self.children.get(parent)
        if siblings is None:
            self.children[parent] = {name: None}
            return
        now = add_name(siblings, name)
        if now is not siblings:
            self.children[parent] = now

    def _unlink(self, parent: str, name: str) -> None:
        siblings = self.children[parent]
        now = remove_name(siblings, name)
        if not now:
            del self.children[parent]
        elif now is not siblings:
            self.children[parent] = now

    # The side tables, each with its digest terms.

    def distinct_acls(self) -> Iterator[AclList]:
        """Each list that a znode carries, once, but for that which is open to the world."""
        return iter(self._pool)

    def restore(self, acls: Mapping[str, AclList], owners: Mapping[str, int]) -> None:
        """Fill the side tables of a tree that comes from a snapshot."""
        for path, acl in acls.items():
            self._note_acl(path, acl)
        for path, owner in owners.items():
            self._note_owner(path, owner)

    def _note_acl(self, path: str, acl: Sequence[ACL]) -> None:
        packed = acls_of.pack(acl)
        self.acls[path] = self._pool.take(packed, acl)
        self.facts += digest.term_of_acl(path, packed)

    def _forget_acl(self, path: str) -> None:
        acl = self.acls.pop(path)
        if acl is not None:
            packed = acls_of.pack(acl)
            self._pool.drop(packed)
            self.facts -= digest.term_of_acl(path, packed)

    def _note_owner(self, path: str, owner: int) -> int:
        """The owner that the Stat shows: a session, else 0, with the real one in `owners`."""
        if lifetimes.is_session(owner):
            return owner
        self.owners[path] = owner
        self.facts += digest.term_of_owner(path, owner)
        return 0

    def _forget_owner(self, path: str) -> None:
        owner = self.owners.pop(path)
        if owner is not None:
            self.facts -= digest.term_of_owner(path, owner)
