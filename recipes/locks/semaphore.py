"""`Semaphore`: a limited number of leases, with the nodes of Curator's InterProcessSemaphoreV2.

    PATH/locks    a mutex: its holder gets the next lease, and is the only one that watches
    PATH/leases   one ephemeral node for each lease

A lease is valid if its node is among the first `leases` of its directory.  The nodes alone decide
this, so it holds even if the mutex is lost meanwhile.  The mutex makes the order fair, and prevents
a returned lease from waking all contenders.  A try does without it, since another try may hold it.

Each contender states the number of leases; all that share a path must use the same.
"""

import re
from typing import Final

from kazoo.client import KazooClient

from zkpy.formats.contenders import CURATOR_LEASE
from zkpy.recipes.locks.base import BaseLock
from zkpy.recipes.locks.hold import Hold
from zkpy.recipes.locks.lock import Lock
from zkpy.recipes.locks.names import MixedContendersError
from zkpy.recipes.locks.turn import names_before
from zkpy.recipes.shared.wait import Wait
from zkpy.recipes.shared.watches import Change

KAZOOS_LEASE: Final = re.compile("[0-9a-f]{32}")


class Semaphore(BaseLock):
    """A semaphore that up to `leases` clients hold at the same time.  Each object holds at most one
    lease, so create one object for each lease that you need."""

    _subject = "a lease of"

    def __init__(
        self,
        client: KazooClient,
        path: str,
        identifier: str | None = "",
        *,
        leases: int,
        cleanup: bool = False,
    ) -> None:
        """`identifier` and `cleanup` have the same meaning as for a Lock."""
        if leases < 1:
            raise ValueError("a semaphore has at least one lease")
        super().__init__(client, path, identifier, CURATOR_LEASE, cleanup=cleanup)
        self.leases = leases
        self._queue = Lock(
            client, f"{self.path}/locks", identifier, format="curator", cleanup=cleanup
        )

    def _directory(self) -> str:
        return f"{self.path}/leases"

    def _contend(self, wait: Wait, blocking: bool) -> Hold | None:
        """Acquire the mutex, then a lease.  Both use one Wait, so that one timeout bounds both."""
        wait.persist(lambda: self._refuse_kazoos(wait))
        if not blocking:
            return super()._contend(wait, blocking)
        with self._queue.holding(wait):
            return super()._contend(wait, blocking)

    def _refuse_kazoos(self, wait: Wait) -> None:
        """kazoo's semaphore has its leases right below the path, and its mutex beside it.  It would
        not count these leases, but would take their two directories for holders."""
        children = wait.children(self.path)
        if children is None:
            return
        if any(map(KAZOOS_LEASE.fullmatch, children)) or (
            "leases" not in children and wait.read(f"{self.path}-__lock__") is not None
        ):
            raise MixedContendersError(
                f"kazoo's Semaphore uses {self.path}, and the two cannot count together: "
                "use another path"
            )

    def _is_my_turn(self, wait: Wait, change: Change | None) -> bool | None:
        """Decide on the list of the request that sets the watch, so that no later change is
        missed."""
        before = names_before(self._node.siblings(wait, change), self._node.name, self._family)
        return None if before is None else len(before) < self.leases
