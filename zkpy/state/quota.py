"""Quotas: limits on the znodes and bytes below a path, and how much of them is used.

In: the changes of every applied transaction.  Limits are znodes, set by clients at
`/zookeeper/quota<path>/zookeeper_limits`; their text is ZooKeeper's:

    count=N,bytes=M=;byteHardLimit=B;countHardLimit=C

in any order; -1 or a missing key means no limit, and the first two are soft: they only warn.
Every member counts usage as it applies transactions; the leader alone refuses writes, in
prepare.  An unreadable text sets no limit.  Where a client has made the znode `zookeeper_stats`
beside the limits, its data shows the usage (`count=N,bytes=M`).  Its version and times do not
change with that and no watch fires, as in ZooKeeper.

The znode that a quota is set on counts too.  Data counts by length, null as 0.
"""

import re
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from typing import Final

from zkpy.state import paths
from zkpy.state import znode as zn
from zkpy.state.ancestors import PathSet
from zkpy.state.digest import Change
from zkpy.state.tree import DataTree

LIMITS_NAME: Final = "zookeeper_limits"
STATS_NAME: Final = "zookeeper_stats"

_PREFIX: Final = paths.QUOTA + "/"
_SUFFIX: Final = "/" + LIMITS_NAME
_STATS_SUFFIX: Final = "/" + STATS_NAME
_SETTING: Final = re.compile(r"(count|bytes|countHardLimit|byteHardLimit)=(-?[0-9]{1,19})")


@dataclass(slots=True)
class Quota:
    """Limits and usage of one branch; -1 is no limit."""

    count_soft: int = -1
    bytes_soft: int = -1
    count_hard: int = -1
    bytes_hard: int = -1
    used_count: int = 0
    used_bytes: int = 0

    def use(self, count: int, size: int) -> None:
        self.used_count += count
        self.used_bytes += size

    def usage_text(self) -> bytes:
        """The data of `zookeeper_stats`."""
        return f"count={self.used_count},bytes={self.used_bytes}".encode()


@dataclass(frozen=True, slots=True)
class Excess:
    """A limit that a write would exceed."""

    root: str
    """The path that the quota is set on."""
    unit: str
    """znodes or bytes"""
    usage: int
    """The usage after the write."""
    limit: int
    is_hard: bool


def parse_limits(data: bytes | None) -> Quota:
    """The limits in the data of a limits znode, with no usage counted yet."""
    found = dict(_SETTING.findall((data or b"").decode("utf-8", "replace")))
    return Quota(
        int(found.get("count", -1)),
        int(found.get("bytes", -1)),
        int(found.get("countHardLimit", -1)),
        int(found.get("byteHardLimit", -1)),
    )


@dataclass(eq=False, repr=False, slots=True)
class QuotaTable:
    """Quotas by the path they are set on."""

    quotas: dict[str, Quota] = field(default_factory=dict)
    generation: int = 0
    """Grows whenever a quota is added or removed."""
    _roots: PathSet = field(default_factory=PathSet)
    _inner: dict[str, Quota] | None = None
    """Path of a quota -> the usage of the next quotas below it; None when it must be rebuilt."""
    _counted: dict[str, tuple[int, int]] = field(default_factory=dict)
    """The znodes and bytes that `rebuild` has counted for a branch."""

    def nearest(self, path: str) -> str:
        """The path of the quota that applies at `path`; "" if none does."""
        above = self._roots.above(path)
        return above[0] if above else ""

    def excesses(
        self, path: str, count: int, size: int, pending: Callable[[str], tuple[int, int]]
    ) -> list[Excess]:
        """The limits that `count` more znodes and `size` more bytes at `path` would exceed.

        As in ZooKeeper, only the nearest quota above `path` applies, a hard limit replaces the
        soft one, and znodes below a further quota do not count.  A branch that exceeds its limit
        can still shrink.  `pending(root)` gives the znodes and bytes that are prepared and not yet
        applied, where the quota of `root` applies.
        """
        root = self.nearest(path)
        if not root:
            return []
        quota = self.quotas[root]
        wanted = (
            ("znodes", count, quota.count_hard, quota.count_soft),
            ("bytes", size, quota.bytes_hard, quota.bytes_soft),
        )
        if not any(more > 0 and max(hard, soft) >= 0 for _, more, hard, soft in wanted):
            return []
        found = []
        for (unit, more, hard, soft), used in zip(wanted, self._usage(root, pending), strict=True):
            limit = hard if hard >= 0 else soft
            if more > 0 and 0 <= limit < used + more:
                found.append(Excess(root, unit, used + more, limit, hard >= 0))
        return found

    def _usage(self, root: str, pending: Callable[[str], tuple[int, int]]) -> tuple[int, int]:
        """The znodes and bytes that belong to this quota and to no other below it."""
        if self._inner is None:
            self._inner = {path: Quota() for path in self.quotas}
            for path, quota in self.quotas.items():
                for above in self._roots.above(path)[1:2]:
                    self._inner[above].use(quota.used_count, quota.used_bytes)
        whole, inner = self.quotas[root], self._inner[root]
        count, size = pending(root)
        count += whole.used_count - inner.used_count
        return count, size + whole.used_bytes - inner.used_bytes

    def by_namespace(self) -> dict[str, Quota]:
        """First element of a path -> limits and usage of all quotas there, added up as in
        ZooKeeper's metrics: a hard limit replaces the soft one, and no limit counts as -1."""
        found: dict[str, Quota] = {}
        for root, quota in self.quotas.items():
            total = found.setdefault(root.split("/")[1], Quota(0, 0, 0, 0))
            total.count_hard += quota.count_hard if quota.count_hard >= 0 else quota.count_soft
            total.bytes_hard += quota.bytes_hard if quota.bytes_hard >= 0 else quota.bytes_soft
            if len(self._roots.above(root)) == 1:  # an outer quota counts what is below inner ones
                total.use(quota.used_count, quota.used_bytes)
        return found

    def follow(self, changes: list[Change], tree: DataTree) -> int:
        """Count what a transaction changed, and update the stats znodes.

        Appends the changes of those to `changes`; returns by how many bytes they grew.  Limits
        are read after the counting, because a new quota counts its branch as the transaction
        left it: changes of the same multi would count twice otherwise.
        """
        if self.quotas:
            return self._follow(changes, tree)
        for path, _, _ in changes:
            if path.startswith(_PREFIX):
                return self._follow(changes, tree)
        return 0

    def _follow(self, changes: list[Change], tree: DataTree) -> int:
        touched: dict[str, None] = {}
        if self.quotas:
            for path, before, after in changes:
                self._count(path, before, after, touched)
        for path in {path: None for path, _, _ in changes if path.startswith(_PREFIX)}:
            if path.endswith(_SUFFIX):
                self._set_limits(path, tree)
            if path.endswith((_SUFFIX, _STATS_SUFFIX)):
                touched[_root_of(path)] = None
        return self._tell(touched, tree, changes) if touched else 0

    def _tell(self, touched: dict[str, None], tree: DataTree, changes: list[Change]) -> int:
        grown = 0
        for root in touched:
            path = paths.QUOTA + root + _STATS_SUFFIX
            if root in self.quotas and path in tree.nodes:
                grown += tree.set_usage(path, self.quotas[root].usage_text(), changes)
        return grown

    def rebuild(self, tree: DataTree) -> Iterator[None]:
        """Find the quotas in a tree that came by snapshot, and count, with pauses."""
        for path in tree.walk(paths.QUOTA):
            if root := limited_by(path):
                for counted in tree.measure(root):
                    self._counted[root] = counted
                    yield
                self._set_limits(path, tree)

    def tell_all(self, tree: DataTree) -> None:
        """Update every stats znode, in a tree that no client has read yet."""
        self._tell(dict.fromkeys(self.quotas), tree, [])

    def _count(
        self, path: str, before: bytes | None, after: bytes | None, touched: dict[str, None]
    ) -> None:
        count = (after is not None) - (before is not None)
        size = data_bytes_of(after) - data_bytes_of(before)
        if count or size:
            roots = self._roots.above(path)
            for root in roots:
                self.quotas[root].use(count, size)
                touched[root] = None
            if self._inner is not None:
                for root in roots[1:]:
                    self._inner[root].use(count, size)

    def _set_limits(self, path: str, tree: DataTree) -> None:
        """Read a limits znode.  Only a new quota counts its branch: new limits keep the usage."""
        root = _root_of(path)
        znode = tree.nodes.get(path)
        before = self.quotas.pop(root, None)
        if znode is None or not root:  # as in ZooKeeper, the whole tree has no quota
            if before is not None:
                self._roots.remove(root)
                self._inner, self.generation = None, self.generation + 1
            return
        self.quotas[root] = quota = parse_limits(zn.data_of(znode))
        if before is not None:
            quota.used_count, quota.used_bytes = before.used_count, before.used_bytes
            return
        self._roots.add(root)
        self._inner, self.generation = None, self.generation + 1
        used = self._counted.pop(root, None) or list(tree.measure(root))[-1]
        quota.used_count, quota.used_bytes = used


def limited_by(path: str) -> str:
    """The branch whose limits a znode at `path` holds; "" for any other znode."""
    return _root_of(path) if path.startswith(_PREFIX) and path.endswith(_SUFFIX) else ""


def _root_of(path: str) -> str:
    """The path that the limits or stats znode at `path` belongs to."""
    return path[len(paths.QUOTA) : path.rindex("/")]


def data_bytes_of(znode: bytes | None) -> int:
    return 0 if znode is None else zn.data_length(znode)
