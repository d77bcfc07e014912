"""`BaseLock`: what locks and semaphores have in common.

Each creates a node, waits for its turn, holds, and releases.  This is the loop around the pure
decision of `turn.py`.  A lost connection or session, a timeout or `cancel` may interrupt each step;
the loop then starts again at the first step that is not certain.  A node that is given up is
deleted, in the background if necessary.

A signal's exception may come between any two calls.  So each call ends with `_withdraw` after any
exception, also one in `_withdraw` itself.
"""

import asyncio
import contextlib
import uuid
from abc import abstractmethod
from collections.abc import Iterator
from typing import Any

import attrs
from kazoo.client import KazooClient

from zkpy.formats.contenders import Contender, Family, Role, in_order
from zkpy.recipes.locks.guard import Guard, LockLostError, NotHeldError
from zkpy.recipes.locks.hold import Event, Hold, HoldState, OnChange
from zkpy.recipes.locks.names import contenders_of
from zkpy.recipes.locks.node import ContenderNode, decode_identifier, encode_identifier
from zkpy.recipes.shared.aio import awaitable, in_task, run, warn_of_standstill
from zkpy.recipes.shared.callbacks import Callbacks
from zkpy.recipes.shared.gate import ThreadGate
from zkpy.recipes.shared.listeners import tell
from zkpy.recipes.shared.nodes import Removal
from zkpy.recipes.shared.wait import TimeUp, Wait
from zkpy.recipes.shared.watches import Change


@attrs.frozen
class Queued:
    """A contender as other clients see it."""

    node: str
    identifier: str
    token: int


class BaseLock:
    """One client's use of one path.  Do not call a lock from kazoo's own threads."""

    _subject = "the lock"
    """What the warning of a loss puts before the path; empty for no warning."""

    def __init__(
        self,
        client: KazooClient,
        path: str,
        identifier: str | None,
        family: Family,
        role: Role = Role.WRITE,
        reentrant: bool = False,
        cleanup: bool = False,
    ) -> None:
        self._cleanup = cleanup
        self.client, self.path, self.identifier = client, path.rstrip("/"), identifier or ""
        self._family, self._marker = family, family.marker_of(role)
        self._gate = ThreadGate(reentrant)
        self._waits: dict[Wait, None] = {}
        self._hold: Hold | None = None
        self._has_node = False
        self._listeners: list[OnChange] = []
        self._callbacks = Callbacks()

    # --- the holder's view ---------------------------------------------------------------

    @property
    def held(self) -> bool:
        """Whether the lock is held, as far as this client knows."""
        return self._hold is not None and self._hold.known is HoldState.HELD

    @property
    def token(self) -> int:
        """The fencing token.  Raises NotHeldError if the lock is not held."""
        return self.guard().token

    def guard(self) -> Guard:
        """Return a guard, whose writes take effect only while the lock is held.  Raises
        NotHeldError if the lock is not held."""
        if self._hold is None:
            raise NotHeldError(f"{self.path} is not held")
        return Guard(self._hold)

    def add_listener(self, told: OnChange) -> None:
        """Call `told` with the new HoldState as soon as the state changes.

        The first HELD is reported in the thread that acquires the lock, and RELEASED in the thread
        that releases it.  All other states are reported in kazoo's threads.  `told` must not block,
        and must not use this client.  An `async def` runs in an event loop instead: the caller's,
        or else that of the task that acquires the lock."""
        self._listeners.append(self._callbacks.scheduled(told))

    def remove_listener(self, told: OnChange) -> None:
        """Stop calling `told`."""
        self._listeners.remove(told)

    def _on_change(self, state: HoldState) -> None:
        for told in list(self._listeners):
            tell(told, state, self.path)

    # --- acquire and release ----------------------------------------------------------------

    def acquire(self, blocking: bool = True, timeout: float | None = None) -> bool:
        """Acquire the lock, and return whether it is now held.

        The call waits for earlier contenders for up to `timeout` seconds.  With `blocking=False` or
        a timeout of 0, it waits only for the server's answers, and up to a second for a connection.

        Raises CancelledError after `cancel`, and MixedContendersError if the path has znodes of
        another format.  Also raises any error of kazoo that a retry does not cure, such as
        NoAuthError or ConnectionClosedError."""
        blocking = blocking and timeout != 0
        wait = Wait(self.client, timeout) if blocking else Wait.trying(self.client, timeout)
        return self._acquire(wait, blocking)

    def _acquire(self, wait: Wait, blocking: bool) -> bool:
        if self._gate.reentrant and in_task():
            raise RuntimeError(f"{self.path}: tasks cannot hold a reentrant lock")
        try:
            with wait, contextlib.suppress(TimeUp):
                self._waits[wait] = None
                if self._enter(wait, blocking) and self._take(wait, blocking):
                    del self._waits[wait]
                    return True
            self._withdraw(wait)
        except BaseException:
            self._withdraw(wait)
            raise
        return False

    def _enter(self, wait: Wait, blocking: bool) -> bool:
        if self._gate.enter(wait):
            return True
        if blocking:
            warn_of_standstill(self.path)
            self._gate.line_up(wait)
        return blocking

    def _take(self, wait: Wait, blocking: bool) -> bool:
        """Contend, inside the gate."""
        if self._gate.depth > 1:
            # The same thread acquires it once more.
            self.guard().check()
            return True
        self._callbacks.start()
        wait.expect_hold()
        self._hold = self._contend(wait, blocking)
        return self._hold is not None

    def _withdraw(self, wait: Wait) -> Removal | None:
        """Undo the `acquire` of that wait, however far it has come.  This may be repeated."""
        removal = None
        if self._gate.entries == [wait]:
            self._hold = None
            removal = self._delete_node()
            self._callbacks.stop()
        # The next caller need not wait for the answer: the server keeps the order of requests.
        self._gate.dismiss(wait)
        self._waits.pop(wait, None)
        return removal

    def release(self) -> None:
        """Release the lock, and wait until its znode is deleted.  Raises NotHeldError if the lock
        is not held, or if it is reentrant and another thread holds it.

        Without a connection, or if the server refuses, this returns at once.  The znode is then
        deleted in the background, or when the session ends."""
        self._release(waits=True)

    def _release(self, *, waits: bool) -> None:
        if self._hold is None:
            raise NotHeldError(f"{self.path} is not held")
        if self._gate.reentrant and not self._gate.is_mine:
            raise NotHeldError(f"{self.path} is held by another thread")
        entry = self._gate.entries[-1]
        assert entry is not None
        try:
            removal = self._withdraw(entry)
        except BaseException:
            self._withdraw(entry)
            raise
        if removal is not None and waits:
            with Wait(self.client) as wait:
                wait.done(removal)

    acquire_async = awaitable(acquire)
    release_async = awaitable(release)

    def cancel(self) -> None:
        """End all waiting calls of `acquire` with kazoo's CancelledError."""
        for wait in list(self._waits):
            wait.cancel()

    def __call__(
        self, timeout: float | None = None, *, blocking: bool = True, cancel_on_loss: bool = False
    ) -> "Block":
        """Hold the lock in a block with options: `with lock(timeout=5) as guard`, or `async with`.

        The block raises TimeUp where `acquire` would return False.  With `cancel_on_loss`, the body
        of an `async with` is cancelled when `guard.lost()` would return, and raises
        LockLostError."""
        return Block(self, timeout, blocking, cancel_on_loss)

    def __enter__(self) -> Guard:
        self.acquire()
        try:
            return self.guard()
        except BaseException:
            self._release(waits=False)
            raise

    def __exit__(self, kind: type[BaseException] | None, *failure: object) -> None:
        lost = self._hold is not None and self._hold.state is HoldState.LOST
        # A task that is cancelled has to end soon, even on a silent network.
        self._release(waits=kind is not asyncio.CancelledError)
        if lost and kind is None:
            raise LockLostError(f"{self.path} was lost before it was released")

    async def __aenter__(self) -> Guard:
        """For asyncio: other tasks run while this one waits, also those that use the same object.
        Raises RuntimeError for a reentrant lock, which belongs to a thread."""
        return await run(self.__enter__)

    async def __aexit__(self, kind: type[BaseException] | None, *failure: object) -> None:
        await run(self.__exit__, kind)

    @contextlib.contextmanager
    def holding(self, wait: Wait, blocking: bool = True) -> Iterator[Hold | None]:
        """Hold it in a block, for another recipe and within its Wait.  None if it would have to
        wait.  Only one thread at a time may use this."""
        self._subject = ""  # A place in a line is no loss that operators have to know of.
        wait.endings[self] = self._delete_node
        try:
            yield self._contend(wait, blocking)
        finally:
            # After a signal's exception, this generator may end later than its wait.
            if self in wait.endings:
                self._delete_node()
                del wait.endings[self]

    # --- the loop ---------------------------------------------------------------------------

    def _contend(self, wait: Wait, blocking: bool) -> Hold | None:
        self._create_anew()
        hold: Hold | None = None
        try:
            hold = wait.persist(lambda: self._attempt(wait, blocking))
        finally:
            if hold is None:
                self._delete_node()
        return hold

    def _create_anew(self) -> None:
        """Start with a new node.  Its `Hold` begins once it exists."""

        def prefix(unique: uuid.UUID) -> str:
            return self._family.prefix(unique) + self._marker

        data = encode_identifier(self.identifier)
        self._node = ContenderNode(self.client, self._directory(), prefix, data, self._ensure)
        self._begun: Hold | None = None
        self._has_node = True

    def _ensure(self, wait: Wait, directory: str) -> None:
        if self._cleanup:
            wait.ensure_containers(directory)
        else:
            wait.create_missing(directory)

    def _delete_node(self) -> Removal | None:
        """Give up the present node, if there is one, and delete it if it still exists."""
        if not self._has_node:
            return None
        if self._begun is not None:
            self._begun.release()
        removal = self._node.delete()
        self._has_node = False
        return removal

    def _attempt(self, wait: Wait, blocking: bool) -> Hold | None:
        """Go on from the first step that is not certain to a hold; None if it would have to
        wait."""
        while True:
            if not self._node.session_has_ended and self._node.create(wait):
                if self._begun is None:
                    # A term must not begin on the last of the trust from before an idle time.
                    wait.until(lambda: not wait.session.is_proving)
                    self._begun = Hold(self.client, self._node.path, wait.wake, self._node.delete)
                    if self._subject:
                        self._begun.title = f"{self._subject} {self.path}"
                    self._begun.begin(self._node.stat)
                hold = self._begun
                if not self._await_turn(wait, hold, blocking):
                    return None
                wait.until(lambda: hold.state is not HoldState.SUSPENDED)  # noqa: B023
                if hold.announce(self._on_change):
                    return hold
                if not hold.is_final():
                    continue
            self._delete_node()
            self._create_anew()

    def _await_turn(self, wait: Wait, hold: Hold, blocking: bool) -> bool:
        """Wait until the turn has come or the node has gone; False if it would have to wait."""
        while not hold.is_final():
            change = Change(wait)
            turn = self._is_my_turn(wait, change if blocking else None)
            if turn is None:
                # kazoo delivers answers and watches in different threads: the watch that reports
                # the deletion may come later, and a hold without a node would be announced first.
                hold.handle(Event.NODE_GONE)
            elif turn or not blocking:
                return turn
            else:
                warn_of_standstill(self.path)
                wait.until(lambda: change.has_come() or hold.is_final())  # noqa: B023
        return True

    # --- what differs -------------------------------------------------------------------------

    def _directory(self) -> str:
        """The parent path of the contenders' nodes."""
        return self.path

    @abstractmethod
    def _is_my_turn(self, wait: Wait, change: Change | None) -> bool | None:
        """Whether it is this contender's turn; None if its node does not exist.

        If it is not, `change` (if given) comes when it is time to look again."""

    # --- the other clients' view ------------------------------------------------------------

    def contenders(self) -> list[Queued]:
        """Return the holders and the waiters, in order.  The list can be out of date at once."""
        with Wait(self.client) as wait:
            return wait.persist(lambda: self._read_contenders(wait))

    contenders_async = awaitable(contenders)

    def _read_contenders(self, wait: Wait) -> list[Queued]:
        asked = [(each, self._read(each)) for each in self._read_names(wait)]
        found = [(each, wait.found(answer)) for each, answer in asked]
        return [queued(each, *node) for each, node in found if node is not None]

    def _read_first(self, wait: Wait) -> Queued | None:
        for contender in self._read_names(wait):
            if found := wait.found(self._read(contender)):
                return queued(contender, *found)
        return None

    def _read_names(self, wait: Wait) -> list[Contender]:
        return in_order(contenders_of(wait.children(self._directory()) or [], self._family))

    def _read(self, contender: Contender) -> Any:
        return self.client.get_async(f"{self._directory()}/{contender.name}")


@attrs.define
class Block:
    """One `with` or `async with` block of a lock, with its options."""

    _lock: BaseLock
    _timeout: float | None
    _blocking: bool
    _cancel_on_loss: bool
    _exits: contextlib.AsyncExitStack = attrs.field(init=False)

    def __enter__(self) -> Guard:
        if self._cancel_on_loss and not in_task():
            raise TypeError("only a task can be cancelled: use `async with`")
        if not self._lock.acquire(self._blocking, self._timeout):
            link = "" if self._lock.client.connected else ", and there is no connection"
            raise TimeUp(f"{self._lock.path} was not acquired within {self._timeout or 0} s{link}")
        try:
            return self._lock.guard()
        except BaseException:
            self._lock._release(waits=False)
            raise

    def __exit__(self, kind: type[BaseException] | None, *failure: object) -> None:
        self._lock.__exit__(kind)

    async def __aenter__(self) -> Guard:
        guard = await run(self.__enter__)
        # Tasks may share this object, and the one before may still be leaving.
        self._exits = contextlib.AsyncExitStack()
        self._exits.push_async_exit(self._lock)
        if self._cancel_on_loss:
            await self._exits.enter_async_context(guard._cancelling())
        return guard

    async def __aexit__(self, *failure: Any) -> None:
        await self._exits.__aexit__(*failure)


def queued(contender: Contender, data: bytes, stat: Any) -> Queued:
    return Queued(contender.name, decode_identifier(data), int(stat.czxid))
