"""`Semaphore`: a limited number of leases, with the nodes of Curator's InterProcessSemaphoreV2.

    PATH/locks    a mutex: its holder gets the next lease, and is the only one that watches
    PATH/leases   one ephemeral node for each lease

A lease is valid if its node is among the first `leases` of its directory.  The nodes alone decide
this, so it holds even if the mutex is lost meanwhile.  The mutex makes the order fair, and prevents
a returned lease from waking all contenders.

Each contender states the number of leases; all that share a path must use the same.
"""

from kazoo.client import KazooClient

from zkpy.formats.contenders import CURATOR_LEASE
from zkpy.recipes.locks.base import BaseLock
from zkpy.recipes.locks.hold import Hold
from zkpy.recipes.locks.lock import Lock
from zkpy.recipes.locks.turn import names_before
from zkpy.recipes.shared.wait import Wait
from zkpy.recipes.shared.watches import Change


class Semaphore(BaseLock):
    """A semaphore that up to `leases` clients hold at the same time.  Each object holds at most one
    lease, so create one object for each lease that you need."""

    def __init__(
        self, client: KazooClient, path: str, identifier: str = "", *, leases: int
    ) -> None:
        if leases < 1:
            raise ValueError("a semaphore has at least one lease")
        super().__init__(client, path, identifier, CURATOR_LEASE)
        self.leases = leases
        self._queue = Lock(client, f"{self.path}/locks", identifier, format="curator")

    def _directory(self) -> str:
        return f"{self.path}/leases"

    def _contend(self, wait: Wait, blocking: bool) -> Hold | None:
        """Acquire the mutex, then a lease.  Both use one Wait, so that one timeout bounds both."""
        with self._queue.holding(wait, blocking) as turn:
            return None if turn is None else super()._contend(wait, blocking)

    def _is_my_turn(self, wait: Wait, change: Change | None) -> bool | None:
        """Decide on the list of the request that sets the watch, so that no later change is
        missed."""
        before = names_before(self._children(wait, change), self._node.name, self._family)
        return None if before is None else len(before) < self.leases
