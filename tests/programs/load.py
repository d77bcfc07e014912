"""Requests without a pause, and what became of each."""

import threading
import time
from typing import NamedTuple

from tests.programs.processes import read
from tests.waiting import until

CLIENTS = 4


class Answer(NamedTuple):
    began: float
    """time.monotonic() before the request."""
    ended: float
    name: str | None
    """The instance that answered; None: the request failed."""


class Load:
    """`CLIENTS` threads that ask `/who` at this port, one request after another."""

    def __init__(self, port):
        self.answers = []
        self._port = port
        self._ends = threading.Event()
        self._threads = [threading.Thread(target=self._run) for _ in range(CLIENTS)]

    def _run(self):
        while not self._ends.is_set():
            began = time.monotonic()
            name = read(self._port, "/who")
            self.answers.append(Answer(began, time.monotonic(), name))

    def names(self, since):
        """The instances that answered requests begun since then, if there are many; else none."""
        names = [each.name for each in self.answers if each.began >= since]
        return set(names) if len(names) >= 5 * CLIENTS else set()

    def change(self, what, act, names):
        """Do it, wait until these instances alone answer, and print what became of the requests.
        Returns when it was done."""
        before, began = self.names(time.monotonic() - 1), time.monotonic()
        act()
        done = time.monotonic()
        until(lambda: self.names(time.monotonic() - 1) == names)
        asked = [each for each in self.answers if each.ended > began]
        if new := names - before:
            followed = min(each.ended for each in asked if each.name in new)
        else:
            followed = max((each.ended for each in asked if each.name not in names), default=done)
        followed = max(followed - done, 0)
        slowest = max(each.ended - each.began for each in asked)
        print(
            f"{what}: {sum(each.name is None for each in asked)} of {len(asked)} requests failed; "
            f"the slowest took {slowest * 1000:.0f} ms; followed after {followed:.1f} s"
        )
        return done

    def __enter__(self):
        for thread in self._threads:
            thread.start()
        return self

    def __exit__(self, *failure):
        self._ends.set()
        for thread in self._threads:
            thread.join()
