"""`Lock`, `ReadLock`, `WriteLock`: contenders get the lock in the order of arrival.

    lock = Lock(client, "/locks/reports", "worker-7")
    with lock as guard:
        report = make_report()
        store.write(report, token=guard.token)     # a store that refuses smaller tokens
        guard.set("/reports/last", report.name)    # refused unless the lock is still held

Each contender has an ephemeral sequential node (`names.py`), and waits for the one before it
(`turn.py`).  docs/guides/recipes/locks.md lists the guarantees and their limits.
"""

from collections.abc import Mapping
from typing import ClassVar

from kazoo.client import KazooClient

from zkpy.formats.contenders import Family, Role
from zkpy.recipes.locks.base import BaseLock
from zkpy.recipes.locks.names import (
    MUTEX_FAMILIES,
    READ_WRITE_FAMILIES,
    Format,
    mixed,
    strangers_before,
)
from zkpy.recipes.locks.turn import names_before
from zkpy.recipes.shared.wait import Wait
from zkpy.recipes.shared.watches import Change


class QueuedLock(BaseLock):
    """A lock whose contenders wait for the one before them."""

    families: ClassVar[Mapping[Format, Family]] = MUTEX_FAMILIES
    role: ClassVar[Role] = Role.WRITE

    def __init__(
        self,
        client: KazooClient,
        path: str,
        identifier: str | None = "",
        *,
        reentrant: bool = False,
        format: Format = "kazoo",
        cleanup: bool = False,
    ) -> None:
        """`identifier` is a label for people, which `contenders` shows.  Without one, the console
        shows the process and its host.

        With `reentrant`, the thread that holds the lock may acquire it again, and must release it
        as often.  `format` is "kazoo" or "curator", and decides how the znodes are named.  A path
        can be shared with kazoo's locks or with Curator's, but not with both.

        With `cleanup`, the missing znodes of the path are created as containers, which the server
        deletes some time after the last contender has gone."""
        family = self.families[format]
        super().__init__(client, path, identifier, family, self.role, reentrant, cleanup)

    def _is_my_turn(self, wait: Wait, change: Change | None) -> bool | None:
        children = self._node.siblings(wait)
        before = names_before(children, self._node.name, self._family)
        if before is None:
            return None
        if not before:
            self._refuse_strangers(wait, children)
            return True
        path = f"{self.path}/{before[-1]}"
        # This sets no watch if the node does not exist.
        if change is not None and wait.read(path, change.of(path)) is None:
            change.fire()
        return False

    def _refuse_strangers(self, wait: Wait, children: list[str]) -> None:
        """A numbered child is a contender if it is ephemeral, and otherwise the program's data."""
        names = strangers_before(children, self._node.name, self._family)
        asked = {name: self.client.exists_async(f"{self.path}/{name}") for name in names}
        for name, answer in asked.items():
            stat = wait.result(answer)
            if stat is not None and stat.ephemeralOwner:
                raise mixed(name, self._family)


class Lock(QueuedLock):
    """A lock that one client holds at a time, like Curator's InterProcessMutex."""


class WriteLock(QueuedLock):
    """A lock that one writer holds, while there are no readers.  It shares a path with ReadLock, as
    in Curator's InterProcessReadWriteLock."""

    families = READ_WRITE_FAMILIES


class ReadLock(QueuedLock):
    """A lock that any number of readers hold, while there is no writer.  It shares a path with
    WriteLock."""

    families = READ_WRITE_FAMILIES
    role = Role.READ
