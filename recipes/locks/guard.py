"""Writes that go through only while a lock is held.

A guarded write is one multi with a check that the holder's own node exists.  The server carries out
all of it or nothing, at one point in the order of all writes.  The node is deleted before another
client holds the lock, and from then on the server refuses the write, whatever the holder believes.

A guard cannot do two things.  It cannot protect data outside ZooKeeper: pass `token` to such a
store, which must refuse tokens smaller than the largest that it has seen.  And it cannot tell
whether a write whose answer was lost was carried out: kazoo raises ConnectionLoss, and the caller
has to look; a write with a version may simply be retried.
"""

from typing import Any

from kazoo.client import TransactionRequest
from kazoo.exceptions import ConnectionClosedError, NoNodeError, SessionExpiredError

from zkpy.recipes.locks.hold import Event, Hold, HoldState
from zkpy.recipes.locks.names import LockError
from zkpy.recipes.shared.wait import answering_threads, raise_first, refuse_threads


class LockLostError(LockError):
    """The lock is not held any more: its session has ended, or its znode was deleted."""


class LockSuspendedError(LockError):
    """There is no connection, so the lock may be held or lost."""


class NotHeldError(LockError):
    """The call needs a lock that is held, and this one is not."""


REFUSALS = {
    HoldState.SUSPENDED: LockSuspendedError,
    HoldState.LOST: LockLostError,
    HoldState.RELEASED: NotHeldError,
}


class Guard:
    """Makes writes that take effect only while the lock is held.  `with lock as guard` and
    `lock.guard()` give you one.

    As a context manager, a guard raises LockLostError at the end of its block if the lock was lost
    meanwhile, unless the block raised another exception."""

    def __init__(self, hold: Hold) -> None:
        self._hold = hold

    @property
    def token(self) -> int:
        """The fencing token, which grows with each holder."""
        return self._hold.token

    @property
    def state(self) -> HoldState:
        """What this client knows about the lock."""
        return self._hold.known

    def check(self) -> None:
        """Raise LockLostError or LockSuspendedError unless the lock is held, as far as this client
        knows.

        The lock may be lost right after this check.  Only a guarded write, or a store that checks
        fencing tokens, is safe."""
        state = self.state
        if state in REFUSALS:
            raise REFUSALS[state](f"the lock with node {self._hold.path} is {state.value}")

    def transaction(self) -> "GuardedTransaction":
        """Begin a transaction, whose writes take effect together or not at all."""
        return GuardedTransaction(self._hold, self)

    def create(self, path: str, value: bytes = b"", **options: Any) -> str:
        """Create a znode and return its path.  `options` are those of kazoo's
        TransactionRequest.create."""
        with self.transaction() as writes:
            writes.create(path, value, **options)
        return str(writes.results[0])

    def set(self, path: str, value: bytes, version: int = -1) -> Any:
        """Write `value`, and return the new ZnodeStat."""
        with self.transaction() as writes:
            writes.set_data(path, value, version)
        return writes.results[0]

    def delete(self, path: str, version: int = -1) -> None:
        """Delete a znode."""
        with self.transaction() as writes:
            writes.delete(path, version)

    def __enter__(self) -> "Guard":
        self.check()
        return self

    def __exit__(self, kind: object, *failure: object) -> None:
        if kind is None and self._hold.state is HoldState.LOST:
            self.check()


class GuardedTransaction(TransactionRequest):  # type: ignore[misc]
    """A transaction that collects the writes of a `with` block, and sends them at its end.
    `results` then has one result for each write.  The methods are those of kazoo's
    TransactionRequest.

    If the transaction is refused, nothing is written.  It then raises LockLostError,
    LockSuspendedError, or kazoo's error for the first write that failed, such as NoNodeError.
    After ConnectionLoss, the writes may have been carried out or not."""

    results: list[Any]

    def __init__(self, hold: Hold, guard: Guard) -> None:
        super().__init__(hold.client)
        self._hold, self._guard, self.results = hold, guard, []
        self.check(hold.path, -1)

    def create(self, path: str, value: bytes = b"", **options: Any) -> None:
        """Add the creation of a znode to the transaction."""
        if path.endswith("/"):
            # kazoo would drop the slash here, and create a numbered sibling of the parent.
            raise ValueError(f"{path!r}: a name is needed before the number of a sequential node")
        super().create(path, value, **options)

    def commit(self) -> list[Any]:
        """Send the writes, and return one result for each."""
        self._guard.check()
        refuse_threads(answering_threads(self._hold.client))
        try:
            held, *self.results = super().commit()
        except ConnectionClosedError:
            raise
        except SessionExpiredError as why:
            raise self._lost() from why
        if isinstance(held, NoNodeError):
            raise self._lost() from held
        raise_first([held, *self.results])
        return list(self.results)

    def _lost(self) -> LockLostError:
        self._hold.handle(Event.NODE_GONE)
        return LockLostError(f"the lock is lost: its node {self._hold.path} was deleted")


__all__ = ["Guard", "GuardedTransaction", "LockLostError", "LockSuspendedError", "NotHeldError"]
