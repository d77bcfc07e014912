"""Watches that do not pile up in the client when a call ends without them.

A client keeps a watch until it fires, even if the call that set it has returned; a program that
waits in a loop for an event that never comes would add one watch each time.  So kazoo gets one
`SharedWatch` for each path of a client, which it keeps only once, however often it is set, and that
tells all present `Watch`es.

    change = Change(wait)
    wait.read(path, change.of(path))
    wait.until(change.has_come)
"""

import weakref
from collections.abc import Callable
from typing import Final

import attrs
from kazoo.client import KazooClient

from zkpy.recipes.shared.hooks import module_lock
from zkpy.recipes.shared.wait import Wait


@attrs.define(eq=False)
class SharedWatch:
    """The watch for one path; it lives as long as kazoo or a `Watch` refers to it."""

    watches: "dict[Watch, None]" = attrs.field(factory=dict)

    def __call__(self, event: object = None) -> None:
        for each in list(self.watches):
            each.fire()


_SHARED: Final = weakref.WeakValueDictionary[tuple[int, str], SharedWatch]()
"""By the client's id and the path.  A client holds its watches, so as a key it would never go."""
_MUTEX: Final = module_lock()


def shared_watch(client: KazooClient, path: str) -> SharedWatch:
    with _MUTEX:
        return _SHARED.setdefault((id(client), path), SharedWatch())


class Watch:
    """Calls `told` when one of its paths changes, until it is closed.

    `told` is called in kazoo's thread, so it must not block.  It is also called when the connection
    breaks, since kazoo then calls all watches; and sometimes for an event of an earlier watch on
    the same path, since they share one."""

    def __init__(self, client: KazooClient, told: Callable[[], object]) -> None:
        self._client, self._told = client, told
        self._shared: dict[str, SharedWatch] = {}

    def of(self, path: str) -> SharedWatch:
        """What to pass to kazoo as the watch of `path`."""
        shared = self._shared[path] = shared_watch(self._client, path)
        shared.watches[self] = None
        return shared

    def fire(self) -> None:
        self._told()

    def close(self) -> None:
        # A copy: one path's watch may fire while the caller of `of` adds another.
        for shared in list(self._shared.values()):
            shared.watches.pop(self, None)
        self._shared.clear()


class Change(Watch):
    """The first change of a path, for one wait."""

    def __init__(self, wait: Wait) -> None:
        super().__init__(wait.client, wait.wake)
        self._wait, self._has_come = wait, False

    def of(self, path: str) -> SharedWatch:
        self._wait.endings[self] = self.close
        return super().of(path)

    def fire(self) -> None:
        self.close()
        self._has_come = True
        super().fire()

    def close(self) -> None:
        self._wait.endings.pop(self, None)
        super().close()

    def has_come(self) -> bool:
        """Raises the errors of `Wait.expect_watch` if it has not."""
        if not self._has_come:
            self._wait.expect_watch()
        return self._has_come
