"""Stand-ins for parts of `threading` that an exception from a signal handler can break.

Python runs a handler in the main thread, when a function begins, when a loop repeats, or when a
function in C returns.  `with lock` is safe against its exception.  `with condition` is not, since
it is written in Python: the lock can stay held, and kazoo's threads then wait for it for ever.
`threading.Event`, `queue.Queue` and kazoo's results all use a Condition.
"""

import contextlib
import operator
import sys
import threading


class SafeCondition(threading.Condition):
    """A Condition whose `with` is that of its lock."""

    __enter__ = property(operator.attrgetter("_lock.__enter__"))
    __exit__ = property(operator.attrgetter("_lock.__exit__"))

    def notify(self, n: int = 1) -> None:
        """Wake all waiters: after an interrupted call, the first one may have left already."""
        super().notify(sys.maxsize)


def make_safe(condition: threading.Condition) -> None:
    """Other threads may be using the condition already."""
    condition.__class__ = SafeCondition


class Latch:
    """Like `threading.Event`, for one wait of one thread."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._lock.acquire()

    def set(self) -> None:
        with contextlib.suppress(RuntimeError):  # It was set before.
            self._lock.release()

    def wait(self, timeout: float | None) -> bool:
        if timeout is None:
            return self._lock.acquire()
        return self._lock.acquire(timeout=max(0, timeout))
