"""A `Counter` is an integer to which many clients add.  Each addition counts exactly once.

    counter = Counter(client, "/orders")
    number = counter.add(1)

kazoo's counter retries when an answer is lost, and so adds twice if the first addition was carried
out.  Here each addition is a multi of `Once`.  If the session ended before its answer came, the
outcome remains unknown, and `add` raises UnknownOutcomeError.

    PATH              the value in decimal digits, as kazoo writes it (empty: `start`)
    PATH/<32 hex>     ephemeral, one for each object that adds: see `Once`
"""

from kazoo.client import KazooClient
from kazoo.exceptions import BadVersionError

from zkpy.recipes.shared.aio import awaitable
from zkpy.recipes.shared.gate import ThreadGate
from zkpy.recipes.shared.once import Once
from zkpy.recipes.shared.wait import UnknownOutcomeError, Wait, raise_first


class Counter:
    """An integer at one path, which begins at `start`.  Threads and tasks may share an object."""

    def __init__(self, client: KazooClient, path: str, start: int = 0) -> None:
        self._client, self._path, self._start = client, path.rstrip("/"), start
        self._once = Once(client, self._path)
        self._gate = ThreadGate(reentrant=False)
        """Callers take turns, because only one of several concurrent changes can succeed."""

    def value(self) -> int:
        """Return the current value, which is `start` if nothing has been added yet.

        Raises ValueError if the znode does not hold an integer."""
        with Wait(self._client) as wait:
            return wait.persist(lambda: self._read(wait)[0])

    def add(self, number: int) -> int:
        """Add `number`, and return the new value.

        Raises UnknownOutcomeError if the session ended during the addition."""
        if not isinstance(number, int):
            raise TypeError(f"{number!r} is not a whole number")
        with Wait(self._client) as wait:
            self._gate.wait(wait)
            try:
                while True:
                    value, version = wait.persist(lambda: self._read(wait))
                    if self._try(wait, value + number, version):
                        return value + number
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

    def _read(self, wait: Wait) -> tuple[int, int]:
        """Value and version."""
        found = wait.read(self._path)
        if found is None:
            return self._start, 0
        try:
            return (int(found[0]) if found[0] else self._start), found[1].version
        except ValueError as why:
            raise ValueError(f"{self._path} holds {found[0]!r:.50}, not a whole number") from why

    def _try(self, wait: Wait, value: int, version: int) -> bool:
        """Whether the number was added; False if another client's addition came first."""
        data = str(value).encode()
        results = self._once.commit(wait, lambda multi: multi.set_data(self._path, data, version))
        raise_first(results, but=(BadVersionError,))
        return not any(isinstance(each, BadVersionError) for each in results)


__all__ = ["Counter", "UnknownOutcomeError"]
