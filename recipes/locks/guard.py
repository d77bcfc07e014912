"""Writes that go through only while a lock is held.

A guarded write is one multi with a check that the holder's own node exists.  The server carries out
all of it or nothing, at one point in the order of all writes.  The node is deleted before another
client holds the lock, and from then on the server refuses the write, whatever the holder believes.

A guard cannot do two things.  It cannot protect data outside ZooKeeper: pass `token` to such a
store, which must refuse tokens smaller than the largest that it has seen.  And it cannot tell
whether a write whose answer was lost was carried out: kazoo raises ConnectionLoss, and the caller
has to look; a write with a version may simply be retried.
"""

import asyncio
import contextlib
from collections.abc import AsyncIterator
from typing import Any

from kazoo.exceptions import (
    ConnectionClosedError,
    ConnectionLoss,
    NoNodeError,
    NotReadOnlyCallError,
    SessionExpiredError,
)

from zkpy.recipes.locks.hold import REASONS, Event, Hold, HoldState
from zkpy.recipes.locks.names import LockError
from zkpy.recipes.shared.aio import awaitable
from zkpy.recipes.shared.session import State
from zkpy.recipes.shared.transaction import Transaction
from zkpy.recipes.shared.wait import Wait, raise_first


class LockLostError(LockError):
    """The lock is not held any more: its session has ended or timed out, or its znode is gone."""


class LockSuspendedError(LockError):
    """No connection confirms the session, so the lock may be held or lost."""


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

    def create(self, /, path: str, value: bytes = b"", **options: Any) -> str:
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

    create_async = awaitable(create)
    set_async = awaitable(set)
    delete_async = awaitable(delete)

    async def lost(self) -> None:
        """Wait until the lock is lost or released.

        From this call on, a client without a connection gives the lock up before its session can
        expire, so that the task hears of the loss before another client holds the lock."""
        self._hold.give_up_early()
        await self._hold.over.wait_async()

    @contextlib.asynccontextmanager
    async def _cancelling(self) -> AsyncIterator[None]:
        """A block that a loss cancels, and that then raises LockLostError."""

        async def watch() -> None:
            await self.lost()
            if self._hold.state is HoldState.LOST:
                scope.reschedule(0)

        # A timeout already knows how to tell its own cancellation from those of others.
        scope = asyncio.timeout(None)
        try:
            async with scope:
                watcher = asyncio.create_task(watch())
                try:
                    yield
                finally:
                    watcher.cancel()
        except TimeoutError as why:
            if scope.expired():
                raise LockLostError(
                    f"the lock with node {self._hold.path} is lost"
                ) from why.__cause__
            raise

    def __enter__(self) -> "Guard":
        self.check()
        return self

    def __exit__(self, kind: object, *failure: object) -> None:
        if kind is None and self._hold.state is HoldState.LOST:
            self.check()


class GuardedTransaction(Transaction):
    """A transaction that collects the writes of a `with` or `async with` block, and sends them at
    its end.  `results` then has one result for each write.  The methods are those of kazoo's
    TransactionRequest.

    If the transaction is refused, nothing is written.  It then raises LockLostError,
    LockSuspendedError, or kazoo's error for the first write that failed, such as NoNodeError.
    After ConnectionLoss, the writes may have been carried out or not."""

    def __init__(self, hold: Hold, guard: Guard) -> None:
        super().__init__(hold.client)
        self._hold, self._guard = hold, guard
        self.check(hold.path, -1)

    def commit(self) -> list[Any]:
        """Send the writes, and return one result for each."""
        self._guard.check()
        try:
            held, *self.results = self._send()
        except NotReadOnlyCallError as why:
            raise LockSuspendedError("the server is read-only, and has written nothing") from why
        except ConnectionClosedError:
            raise
        except SessionExpiredError as why:
            self._hold.lose(REASONS[State.ENDED])
            raise self._lost() from why
        if isinstance(held, NoNodeError):
            raise self._lost() from held
        raise_first([held, *self.results])
        return list(self.results)

    def _send(self) -> Any:
        with Wait(self.client) as wait:
            wait.session.refuse_own_threads()
            asked = self.commit_async()
            asked.rawlink(wait.wake)
            # kazoo keeps a request that just missed its connection until it has another.
            wait.until(lambda: asked.ready() or wait.session.state is State.TIMED_OUT)
        if not asked.ready():
            raise ConnectionLoss
        return asked.get()

    def _lost(self) -> LockLostError:
        self._hold.handle(Event.NODE_GONE)
        return LockLostError(f"the lock is lost: its node {self._hold.path} was deleted")


__all__ = ["Guard", "GuardedTransaction", "LockLostError", "LockSuspendedError", "NotHeldError"]
