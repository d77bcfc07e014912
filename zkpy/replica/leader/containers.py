"""Finds empty containers and expired TTL znodes, as ZooKeeper's ContainerManager does.

To check a million of them takes half a second, so a scan is made in steps.
"""

from collections.abc import Callable, Iterator
from functools import partial
from itertools import islice
from typing import Final

from zkpy.base.limits import Limits
from zkpy.replica.leader.pending_changes import PendingChanges
from zkpy.replica.ttl_clock import TtlClock
from zkpy.state import znode as zn
from zkpy.state.apply import ReplicatedState
from zkpy.state.lifetimes import is_due

SCAN_NODES: Final = 1000
"""Containers and TTL znodes checked in one step, which takes less than a millisecond."""
SCAN_STEP_MS: Final = 2
"""The time between two such steps."""


class ContainerManager:
    def __init__(
        self,
        state: ReplicatedState,
        pending: PendingChanges,
        limits: Limits,
        ttl_clock: TtlClock,
        now: int,
    ) -> None:
        self._state = state
        self._pending = pending
        self._limits = limits
        self._ttl_clock = ttl_clock
        self.next_step_at = now + limits.container_check_ms
        self._unvisited: Iterator[str] = iter(())
        self._deletes_left = 0
        """How many znodes the present scan may still delete; 0 between two scans."""

    def scan_step(self, now: int, delete: Callable[[str], None]) -> None:
        limits = self._limits
        tree = self._state.tree
        if self._deletes_left == 0:
            self._unvisited = self._state.lifetimes.mortal()
            self._deletes_left = limits.container_removals_max
        paths = list(islice(self._unvisited, SCAN_NODES))
        age_of = partial(self._age_of, now)
        for path in paths:
            if not is_due(path, tree.nodes, tree.owners, age_of, limits.container_never_used_ms):
                continue
            if self._deletes_left > 0 and self._pending.untouched(path):
                delete(path)
                self._deletes_left -= 1
        if len(paths) < SCAN_NODES:
            self._deletes_left = 0
        if self._deletes_left > 0:
            self.next_step_at = now + SCAN_STEP_MS
        else:
            self.next_step_at = now + limits.container_check_ms

    def _age_of(self, now: int, znode: bytes) -> int:
        return self._ttl_clock.since(zn.mzxid(znode), zn.mtime(znode), now)
