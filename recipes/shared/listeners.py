"""`Listeners`: passes events to a program's callbacks, in order and in one thread."""

import collections
import logging
from collections.abc import Callable, Iterable
from threading import current_thread, main_thread
from typing import Final, Generic, TypeVar

log = logging.getLogger(__name__)

E = TypeVar("E")

CALLBACK_ERRORS: Final = BaseException
"""What a program's callback may raise.  An error such as SystemExit or asyncio's CancelledError
would silently end the thread that calls it, and with it all that this thread has to do."""


def tell(told: Callable[[E], object], event: E, name: str) -> None:
    """Call a listener of `name`.  Its errors are logged, and harm nothing else."""
    try:
        told(event)
    except CALLBACK_ERRORS as why:
        if isinstance(why, KeyboardInterrupt) and current_thread() is main_thread():
            raise
        log.exception("a listener of %s failed", name)


class Listeners(Generic[E]):
    """Any thread may call `note`; only the thread that listeners may block calls `tell`.

    The caller of `note` holds locks, to keep the order, so `note` must not call listeners: a
    listener that waits for another thread, which wants one of these locks, would wait for ever.
    """

    def __init__(self, name: str) -> None:
        self._name = name
        self._listeners: list[Callable[[E], object]] = []
        self._untold: collections.deque[E] = collections.deque()

    @property
    def up_to_date(self) -> bool:
        """Whether the listeners have got every event."""
        return not self._untold

    def add(self, told: Callable[[E], object]) -> None:
        self._listeners.append(told)

    def note(self, events: Iterable[E]) -> None:
        self._untold.extend(events)

    def tell(self) -> None:
        """Call the listeners with each noted event."""
        while self._untold:
            for told in list(self._listeners):
                tell(told, self._untold[0], self._name)
            self._untold.popleft()
