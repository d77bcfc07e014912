"""Decoded znodes, which the steps of a loop keep up to date.

`Followed` has the znodes that its caller names, and `Children` all znodes under a path.  A znode is
read once, and again after its watch has fired, so a change costs one request.
"""

import logging
from collections.abc import Callable, Hashable, Iterable
from functools import partial
from typing import Any, Generic, TypeVar

from kazoo.client import KazooClient

from zkpy.recipes.shared.loop import Loop
from zkpy.recipes.shared.wait import Wait
from zkpy.recipes.shared.watches import Watch

log = logging.getLogger(__name__)

K = TypeVar("K", bound=Hashable)
T = TypeVar("T")
Errors = tuple[type[Exception], ...]


class Followed(Generic[K, T]):
    """Znodes by their keys.  One thread at a time reads them."""

    def __init__(
        self,
        client: KazooClient,
        wake: Callable[[], object],
        path_of: Callable[[K], str],
        decode: Callable[[K, bytes, Any], T],
        *,
        awaits: bool = False,
        skips: Errors = (),
    ) -> None:
        """`wake` is called when a znode changes, and with `awaits` also when a missing one is
        created.  `decode` is called with key, data and Stat.  A znode whose read fails with one of
        `skips` counts as missing, and the log says so once."""
        self._client, self._wake, self._path_of = client, wake, path_of
        self._decode, self._awaits, self._skips = decode, awaits, skips
        self._known: dict[K, T] = {}
        self._watches: dict[K, Watch] = {}
        self._fresh: dict[K, bool] = {}
        """The znodes that were read, and whose watches have not fired since."""
        self.skipped: set[K] = set()
        """The znodes that the last read skipped.  They have no watch, so each read tries them."""

    def forget(self) -> None:
        """Forget all znodes and their watches, so that they are read again."""
        for key in list(self._watches):
            self._drop(key)

    def read(self, wait: Wait, keys: Iterable[K]) -> dict[K, T]:
        """The znodes of these keys that exist.  The znodes of all other keys are forgotten."""
        wanted = dict.fromkeys(keys)
        for key in self._watches.keys() - wanted.keys():
            self._drop(key)
        # All requests are sent before the first answer is awaited.
        asked = [(key, self._ask(key)) for key in wanted if not self._fresh.get(key)]
        skipped = set()
        for key, answer in asked:
            try:
                found = wait.found(answer)
            except self._skips as why:
                found = None
                skipped.add(key)
                if key not in self.skipped:
                    log.warning("%s cannot be read, and is left out: %r", self._path_of(key), why)
            if found is None and self._awaits and key not in skipped:
                path = self._path_of(key)
                found = wait.follow(wait.read, path, self._watches[key].of(path))
            if found is not None:
                self._known[key] = self._decode(key, *found)
            # The key is there already if its watch has fired meanwhile.
            self._fresh.setdefault(key, key not in skipped and (found is not None or self._awaits))
        self.skipped = skipped
        return {key: self._known[key] for key in wanted if key in self._known}

    def _drop(self, key: K) -> None:
        watch = self._watches.pop(key, None)
        if watch is not None:
            watch.close()
        self._known.pop(key, None)
        self._fresh.pop(key, None)

    def _ask(self, key: K) -> Any:
        # Before the request: a watch that fires from here on is for the next step.
        self._drop(key)
        watch = self._watches[key] = Watch(self._client, partial(self._on_change, key))
        path = self._path_of(key)
        return self._client.get_async(path, watch=watch.of(path))

    def _on_change(self, key: K) -> None:
        self._fresh[key] = False
        self._wake()


class Children(Generic[T]):
    """The children of one path; the steps of one loop read them."""

    def __init__(
        self, loop: Loop, path: str, decode: Callable[[str, bytes, Any], T], skips: Errors = ()
    ) -> None:
        """`decode` is called with name, data and Stat.  For `skips`, see `Followed`."""
        self._path, self._wake = path, loop.wake
        self._nodes = Followed[str, T](
            loop.client, loop.wake, lambda name: f"{path}/{name}", decode, skips=skips
        )
        self._watch = Watch(loop.client, self._on_change)
        self._names: list[str] = []
        self._changes, self._listed_after = 0, -1
        """How often the watch has fired, and how often before `_names` was read."""

    @property
    def skipped(self) -> set[str]:
        """The names of the children that the last read skipped."""
        return self._nodes.skipped

    @property
    def has_skipped(self) -> bool:
        return bool(self._nodes.skipped)

    def forget(self) -> None:
        """Forget all children, so that they are read again: the watches ended with the
        connection."""
        self._listed_after = -1
        self._nodes.forget()

    def close(self) -> None:
        """Remove all watches.  Call it between two steps, or once the loop has ended."""
        self.forget()
        self._watch.close()

    def read(self, wait: Wait) -> dict[str, T]:
        """The children by name; empty if the path does not exist."""
        if (changes := self._changes) != self._listed_after:
            self._names = wait.follow(wait.children, self._path, self._watch.of(self._path)) or []
            self._listed_after = changes
        return self._nodes.read(wait, self._names)

    def _on_change(self) -> None:
        self._changes += 1
        self._wake()
