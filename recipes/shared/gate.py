"""`ThreadGate`: lets one thread or task at a time use an object that waits for the server."""

import asyncio
import collections
import threading
from functools import partial

from zkpy.recipes.shared.aio import in_task, running_loop
from zkpy.recipes.shared.wait import Wait


def caller() -> object:
    return asyncio.current_task() if in_task() else threading.get_ident()


class ThreadGate:
    """Callers enter in the order of arrival.  With `reentrant`, the one inside may enter again."""

    def __init__(self, reentrant: bool) -> None:
        self.reentrant = reentrant
        self.entries: list[Wait | None] = []
        """The wait of each call by which the caller inside has entered."""
        self._owner: object = None
        self._mutex = threading.Lock()
        self._waits = collections.OrderedDict[Wait, object]()
        """The waits, each with its caller."""

    @property
    def depth(self) -> int:
        """How often the caller inside has to leave."""
        return len(self.entries)

    @property
    def is_mine(self) -> bool:
        return self._owner == caller()

    def enter(self, wait: Wait | None = None) -> bool:
        """Whether the caller is in the gate after this call."""
        with self._mutex:
            is_free = not self.depth and next(iter(self._waits), wait) is wait
            if not is_free and not (self.reentrant and self.is_mine):
                return False
            self._owner = caller()
            self.entries.append(wait)
            return True

    def wait(self, wait: Wait) -> None:
        """Like `line_up`.  If a signal's exception skips `leave`, the end of `wait` leaves."""
        wait.endings[self] = partial(self.dismiss, wait)
        self.line_up(wait)

    def line_up(self, wait: Wait) -> None:
        """Enter as soon as possible, within the timeout of `wait`.  Raises RuntimeError where
        that would never be."""
        with self._mutex:
            if not wait.has_timeout and self._halts_an_earlier_task():
                raise RuntimeError(
                    "a task of this event loop uses this object, and cannot go on while this call "
                    "blocks the loop: use `async with`, or await the method that ends in `_async`"
                )
            self._waits[wait] = caller()
        try:
            wait.until(lambda: self.enter(wait))
        finally:
            with self._mutex:
                del self._waits[wait]
            # The gate may have woken this caller just when it gave up.
            self._wake_next()

    def _halts_an_earlier_task(self) -> bool:
        loop = None if in_task() else running_loop()
        return loop is not None and any(
            isinstance(each, asyncio.Task) and each.get_loop() is loop and not each.done()
            for each in (self._owner, *self._waits.values())
        )

    def leave(self) -> None:
        with self._mutex:
            self._remove(self.entries[-1])
        self._wake_next()

    def dismiss(self, wait: Wait) -> None:
        """Take `wait` out of the gate and its line, wherever it is."""
        with self._mutex:
            self._waits.pop(wait, None)
            if wait in self.entries:
                self._remove(wait)
        self._wake_next()

    def _remove(self, wait: Wait | None) -> None:
        if self.depth == 1:
            self._owner = None
        self.entries.remove(wait)

    def _wake_next(self) -> None:
        with self._mutex:
            first = None if self.depth else next(iter(self._waits), None)
        if first is not None:
            first.wake()
