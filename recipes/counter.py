"""A `Counter` is an integer to which many clients add.  Each addition counts exactly once.

    counter = Counter(client, "/orders")
    number = counter.add(1)

kazoo's counter retries when an answer is lost, and so adds twice if the first addition was carried
out.  Here each addition is a multi of `Once`.  If the session ended before its answer came, the
outcome remains unknown, and `add` raises UnknownOutcomeError.

Of several concurrent additions, only the fastest succeeds.  So a client that has lost a few rounds
stands in a line, which all others then join.  The line only gives turns; the sum does not need it.

    PATH                     the value in decimal digits, as kazoo writes it (empty: `start`)
    PATH/<32 hex>            ephemeral, one for each object that adds: see `Once`
    PATH/turn-<32 hex>-<n>   ephemeral and sequential, one for each addition that stands in line
"""

import time
from functools import partial
from typing import Any, Final

from kazoo.client import KazooClient, TransactionRequest
from kazoo.exceptions import BadVersionError, NoNodeError

from zkpy.recipes.shared.aio import awaitable
from zkpy.recipes.shared.gate import ThreadGate
from zkpy.recipes.shared.nodes import SequentialNode
from zkpy.recipes.shared.once import Once
from zkpy.recipes.shared.wait import (
    Found,
    TimeUp,
    UnknownOutcomeError,
    Wait,
    first_error,
    raise_first,
)
from zkpy.recipes.shared.watches import Change

TURN: Final = "turn-"
ROUNDS: Final = 3
"""The number of rounds that an addition loses before it stands in line."""
TURN_S: Final = 3.0
"""How long the first in line may take.  The second then removes it, since it may be dead."""


class Counter:
    """An integer at one path, which begins at `start`.  Threads and tasks may share an object."""

    def __init__(self, client: KazooClient, path: str, start: int = 0) -> None:
        self._client, self._path, self._start = client, path.rstrip("/"), start
        self._once = Once(client, self._path)
        self._gate = ThreadGate(reentrant=False)
        """Callers take turns, because only one of several concurrent changes can succeed."""
        self._no_line: int | None = None
        """The last `pzxid` of the counter at which no client stood in line."""

    def value(self) -> int:
        """Return the current value, which is `start` if nothing has been added yet.

        Raises ValueError if the znode does not hold an integer."""
        with Wait(self._client) as wait:
            return wait.persist(lambda: self._read(wait)[0])

    def add(self, number: int, *, timeout: float | None = None) -> int:
        """Add `number`, and return the new value.

        Raises UnknownOutcomeError if the session ended during the addition, and TimeUp after
        `timeout` seconds.  After either error the number may have been added or not."""
        if not isinstance(number, int):
            raise TypeError(f"{number!r} is not a whole number")
        with Wait(self._client, timeout) as wait:
            self._gate.wait(wait)
            try:
                for _ in range(ROUNDS):
                    value, stat = wait.persist(lambda: self._read_or_create(wait))
                    if wait.persist(partial(self._has_line, wait, stat)):
                        break
                    if self._try(wait, value + number, stat):
                        return value + number
                return self._add_in_line(wait, number)
            finally:
                self._gate.leave()

    def close(self) -> None:
        """Delete the znode by which this object recognises its own additions, after any addition in
        progress.  Without this call, a later object of the client takes the znode over or deletes
        it.  You may use the object again afterwards."""
        self._once.close()

    value_async = awaitable(value)
    add_async = awaitable(add)
    close_async = awaitable(close)

    def _read(self, wait: Wait) -> tuple[int, Any]:
        """The value, and the stat if the znode exists."""
        return self._decode(wait.read(self._path))

    def _decode(self, found: Found | None) -> tuple[int, Any]:
        data, stat = found or (b"", None)
        try:
            return (int(data) if data else self._start), stat
        except ValueError as why:
            raise ValueError(f"{self._path} holds {data!r:.50}, not a whole number") from why

    def _read_or_create(self, wait: Wait) -> tuple[int, Any]:
        while (found := self._read(wait))[1] is None:
            wait.ensure(self._path)
        return found

    def _try(self, wait: Wait, value: int, stat: Any, turn: SequentialNode | None = None) -> bool:
        """Whether the number was added; False if another client's write came first.  The addition
        also ends the `turn`, so that the next client in line goes on at once."""

        def fill(multi: TransactionRequest) -> None:
            multi.set_data(self._path, str(value).encode(), stat.version)
            if turn is not None:
                multi.delete(turn.path)

        results = self._once.commit(wait, fill, {self._path: stat.czxid})
        raise_first(results, but=(BadVersionError, NoNodeError))
        return first_error(results) is None

    def _line(self, wait: Wait) -> list[str]:
        names = [each for each in wait.children(self._path) or [] if each.startswith(TURN)]
        return sorted(names, key=lambda name: name.rpartition("-")[2])

    def _has_line(self, wait: Wait, stat: Any) -> bool:
        if stat.numChildren and stat.pzxid != self._no_line and self._line(wait):
            return True
        self._no_line = stat.pzxid
        return False

    def _add_in_line(self, wait: Wait, number: int) -> int:
        """A round can still be lost: to an addition on its way, or to one that knows no line."""
        wait.expect_watch()
        while True:
            turn = SequentialNode(self._client, self._path, lambda its: f"{TURN}{its.hex}-", b"")
            try:
                while found := wait.persist(partial(self._await_turn, wait, turn)):
                    value, stat = self._decode(found)
                    if self._try(wait, value + number, stat, turn):
                        return value + number
            except BaseException:
                turn.delete()
                raise
            turn.delete()

    def _await_turn(self, wait: Wait, turn: SequentialNode) -> Found | None:
        """Wait until `turn` is the first in line, and read the counter; None if it has gone."""
        while turn.create(wait):
            reading = self._client.get_async(self._path)
            line = self._line(wait)
            if turn.name not in line:
                break
            place = line.index(turn.name)
            if place == 0:
                return wait.found(reading)
            ahead, change = f"{self._path}/{line[place - 1]}", Change(wait)
            if wait.read(ahead, change.of(ahead)) is not None:
                end = time.monotonic() + TURN_S
                wait.until(lambda: change.has_come() or time.monotonic() > end, TURN_S / 10)  # noqa: B023
                if place == 1 and time.monotonic() > end:
                    wait.delete(ahead)
        return None


__all__ = ["Counter", "TimeUp", "UnknownOutcomeError"]
