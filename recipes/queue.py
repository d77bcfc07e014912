"""A `Queue` holds items that many clients put and take.  Each item is done once.

    queue = Queue(client, "/mail")
    queue.put(b"to a@example.org")
    with queue.take(timeout=60) as item:
        send(item.value)                  # done at the end of the block, free again if it raises

The nodes are those of kazoo's LockingQueue, and three more directories:

    PATH/entries/entry-PPP-<number>   the value; PPP is the priority, the smallest first. Its
                                      version counts how often it was claimed
    PATH/taken/<the same>             ephemeral: the claim of the taker that has the item. Its
                                      version is 1; kazoo's claims stay at 0
    PATH/takers/<32 hex>__lock__<number>   ephemeral: the line of takers that found no free item
    PATH/notes/<32 hex>               ephemeral: see `shared/once.py`
    PATH/dead/<the same>              the value of an item that was claimed in vain too often

`shared/claims.py` says how items are claimed: if a taker's session has ended, and another taker has
the item, the server refuses the first taker's `done`, however late it comes.

kazoo's queues cannot do this.  When an answer is lost, their `put` may put an item twice, and a
LockingQueue mistakes its own claim for another taker's, so that no taker gets the item.
`Queue.get` deletes an item before its work is done.  `LockingQueue.consume` deletes entry and claim
without a condition, even if they belong to another taker by then (`tests/recipes/test_queue.py`
shows two of these).
"""

import asyncio
import logging
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from functools import partial
from typing import Any, Final, Self

from kazoo.client import KazooClient, TransactionRequest
from kazoo.exceptions import NoAuthError, NodeExistsError, NoNodeError
from kazoo.security import ACL, ANYONE_ID_UNSAFE, Permissions

from zkpy.recipes.locks.hold import Hold, HoldState, OnChange
from zkpy.recipes.locks.lock import Lock
from zkpy.recipes.shared.acls import fill_in_digests
from zkpy.recipes.shared.aio import awaitable, nothing
from zkpy.recipes.shared.backlog import Backlog, free_entries, priority_of
from zkpy.recipes.shared.backlog import place_of as place_of
from zkpy.recipes.shared.callbacks import awaited, scheduled
from zkpy.recipes.shared.claims import NOT_MINE, Claim, GiveBack, UnusableError, read_entry
from zkpy.recipes.shared.gate import ThreadGate
from zkpy.recipes.shared.listeners import tell
from zkpy.recipes.shared.once import Fill, Once, is_too_large
from zkpy.recipes.shared.order import SendOrder
from zkpy.recipes.shared.running import Running
from zkpy.recipes.shared.wait import TimeUp, UnknownOutcomeError, Wait, raise_first, session_of
from zkpy.recipes.shared.watches import Change

log = logging.getLogger(__name__)

PRIORITIES: Final = range(1000)
MOST_BYTES: Final = 1_000_000
"""The largest put.  The claim of the value needs a larger request, which the server must accept."""
OVERHEAD: Final = 200
"""The bytes that each value adds to a put, besides itself and its path."""


class ItemLostError(Exception):
    """This taker has lost the item: it did not complete it, and another taker may have it."""


def check_put(values: Sequence[bytes], priority: int, path: str) -> None:
    """Raise TypeError or ValueError if these values cannot be put."""
    if not all(isinstance(value, bytes) for value in values):
        raise TypeError("a value must be bytes")
    if priority not in PRIORITIES:
        raise ValueError(f"the priority must be a whole number from 0 to 999, not {priority!r}")
    each_besides = OVERHEAD + len(path.encode())
    if sum(len(value) + each_besides for value in values) > MOST_BYTES:
        raise ValueError(f"the values are too large for one request of {MOST_BYTES} bytes")


class Queue:
    """A queue at one path.  All threads and tasks of a process may share one object.

    Do not call a queue from kazoo's own threads."""

    def __init__(self, client: KazooClient, path: str, *, attempts: int | None = None) -> None:
        """`attempts` limits how often an item is handed out: after that number of claims, a free
        item is moved to PATH/dead instead of being given to this object's takers.  A claim also
        counts if its taker had timed out before the server made it.  None sets no limit."""
        if attempts is not None and attempts < 1:
            raise ValueError(f"attempts must be at least 1, or None, not {attempts}")
        self.client, self.path = client, path.rstrip("/")
        self._attempts = attempts
        self._directories = f"{self.path}/entries", f"{self.path}/taken"
        # A put that had a note, but found no directory, would lose its place among the others.
        self._once = Once(client, f"{self.path}/notes", after=self._directories)
        self._order = SendOrder(client)
        self._waits: dict[Wait, None] = {}
        self._gate = ThreadGate(reentrant=False)
        """Only one taker of this object stands in the server's line, which each newcomer lists."""
        self._backlog = Backlog(client, *self._directories)

    # --- put ----------------------------------------------------------------------------------

    def put(self, value: bytes, priority: int = 100, *, timeout: float | None = None) -> None:
        """Put one value, like `put_all`."""
        self.put_all([value], priority, timeout=timeout)

    def put_all(
        self, values: Iterable[bytes], priority: int = 100, *, timeout: float | None = None
    ) -> None:
        """Put all values or none, in this order.  No value is put twice, even if an answer is lost.
        They are sent in one request, of at most a million bytes.

        Raises UnknownOutcomeError if the session ended during the put, and TimeUp after `timeout`
        seconds.  After either error the values may have been put or not."""
        kept = list(values)
        check_put(kept, priority, self.path)

        def fill(request: TransactionRequest) -> None:
            for value in kept:
                request.create(f"{self.path}/entries/entry-{priority:03d}-", value, sequence=True)

        with Wait(self.client, timeout) as wait:
            while not self._try_put(wait, fill):
                wait.persist(lambda: self._prepare(wait))

    def _try_put(self, wait: Wait, fill: Fill) -> bool:
        """False if the queue's directories do not exist yet."""
        try:
            raise_first(self._commit(wait, fill))
        except NoNodeError:
            return False
        return True

    def _commit(self, wait: Wait, fill: Fill) -> list[Any]:
        """Send the multi of a `put` or a `done`, after those that earlier tasks have begun."""

        def fill_in_turn(request: TransactionRequest) -> None:
            fill(request)
            self._order.await_turn(wait)

        # A call that kept its place for the next try could wait for the note of a later call.
        with self._order.line_up(wait):
            return self._once.commit(wait, fill_in_turn)

    def _prepare(self, wait: Wait) -> None:
        for directory in self._directories:
            wait.ensure(directory)

    # --- take ---------------------------------------------------------------------------------

    def take(self, timeout: float | None = None, *, on_change: OnChange = nothing) -> "Item":
        """Claim the first free item and return it.  The call waits up to `timeout` seconds for an
        item.  With a timeout of 0, it waits only for the server's answers, and up to a second for a
        connection.

        `on_change` is called with each new HoldState of the item, and must not block.  It gets HELD
        in this thread before `take` returns, RELEASED in the thread that calls `done` or `release`,
        and the other states in kazoo's threads.  Raises TimeUp, and CancelledError after
        `cancel`."""
        on_change = scheduled(on_change)
        with Wait(self.client, timeout) as wait:
            self._waits[wait] = None
            try:
                find = self._backlog.free if wait.is_try else self._backlog.choose
                item = wait.persist(lambda: self._take_free(wait, on_change, find))
                if item is None and not wait.is_try:
                    item = self._take_in_line(wait, on_change)
            finally:
                del self._waits[wait]
                self._backlog.targets.pop(wait, None)  # A signal's exception may have left it.
        if item is None:
            raise TimeUp(f"{self.path} has no free item")
        return item

    def cancel(self) -> None:
        """End all waiting calls of `take`, in other threads, with CancelledError."""
        for wait in list(self._waits):
            wait.cancel()

    def size(self) -> int:
        """Return the number of items that are not done, whether they are free or taken."""
        with Wait(self.client) as wait:
            path = f"{self.path}/entries"
            stat = wait.persist(lambda: wait.result(self.client.exists_async(path)))
        return 0 if stat is None else int(stat.numChildren)

    def close(self) -> None:
        """Delete the znodes by which this object recognises its own writes, after any `put` or
        `done` in progress.  Without this call, a later object of the client takes them over or
        deletes them.  You may use the object again afterwards."""
        self._once.close()

    put_async = awaitable(put)
    put_all_async = awaitable(put_all)
    take_async = awaitable(take)
    size_async = awaitable(size)
    close_async = awaitable(close)

    def _take_in_line(self, wait: Wait, on_change: OnChange) -> "Item":
        """Wait in line for an item.  Only the first taker in line watches the queue; each other one
        waits for the taker before it."""
        wait.session.refuse_own_threads(watches=True)
        line = Lock(self.client, f"{self.path}/takers")
        line.add_listener(wait.wake)
        item: Item | None = None
        self._gate.wait(wait)
        try:
            while item is None:
                with line.holding(wait) as turn:
                    assert turn is not None
                    item = wait.persist(partial(self._await_free, wait, on_change, turn))
        finally:
            self._gate.leave()
        return item

    def _await_free(self, wait: Wait, on_change: OnChange, turn: Hold) -> "Item | None":
        """Wait for a free item; None if this taker's node in the line has gone."""
        while not turn.is_final():
            change, since = Change(wait), time.monotonic()
            item = self._take_free(wait, on_change, partial(self._backlog.free, change=change))
            if item is not None:
                return item
            self._await_change(wait, turn, change, since)
        return None

    def _await_change(self, wait: Wait, turn: Hold, change: Change, since: float) -> None:
        """Wait until the queue or the turn changes, or a skipped entry is due."""
        pause = partial(self._backlog.skipped.pause, since)
        wait.until(lambda: change.has_come() or turn.is_final() or pause() == 0, pause())
        change.close()

    def _take_free(
        self, wait: Wait, on_change: OnChange, find: Callable[[Wait], Iterable[str]]
    ) -> "Item | None":
        """Take one of the entries that `find` names; None if other takers got all of them."""
        while True:
            try:
                for name in find(wait):
                    if item := self._try_take(wait, name, on_change):
                        return item
            except NoNodeError:
                self._prepare(wait)
            else:
                return None

    def _try_take(self, wait: Wait, name: str, on_change: OnChange) -> "Item | None":
        try:
            return self._take(wait, name, on_change)
        except UnusableError as why:
            self._backlog.skipped.add(name, str(why))
            return None
        finally:
            self._backlog.targets.pop(wait, None)

    def _take(self, wait: Wait, name: str, on_change: OnChange) -> "Item | None":
        wait.expect_hold()
        found = read_entry(wait, f"{self.path}/entries/{name}")
        if found is None:
            return None
        if self._attempts is not None and found[1].version >= self._attempts:
            try:
                with suppress(NoNodeError):
                    self._bury(wait, name, found[0], found[1].version)
            except NoAuthError:
                raise UnusableError("an ACL does not let this client move it to dead") from None
            return None
        item = Item(self, name, found[0], found[1].version + 1)
        held = False
        try:
            held = item.claim.make(wait) and item._hold_on(wait, on_change)
        finally:
            if not held:
                item._give_back()
        return item if held else None

    def _bury(self, wait: Wait, name: str, value: bytes, version: int) -> None:
        """Move an entry to PATH/dead, unless it is taken, or another client has moved it."""
        wait.ensure(f"{self.path}/dead")
        acl = self._acl_for_copy(wait, f"{self.path}/entries/{name}")
        for grave, sequence in ((name, False), (f"{name}-", True)):
            request = self._burial(name, version)
            request.create(f"{self.path}/dead/{grave}", value, acl, sequence=sequence)
            if is_too_large(request):
                raise UnusableError("its value is too large to be moved to dead")
            results = wait.result(request.commit_async())
            if not isinstance(results[-1], NodeExistsError):
                break
            # PATH/dead has an older item of that name: numbers restart with a new directory.
        with suppress(*NOT_MINE):
            raise_first(results)
            log.warning("%s: %s is moved to dead after %d attempts", self.path, name, version)

    def _acl_for_copy(self, wait: Wait, path: str) -> list[ACL] | None:
        """The entry's ACL; None, for the client's default, if any client may read the entry."""
        acl, _ = wait.result(self.client.get_acls_async(path))
        if any(who == ANYONE_ID_UNSAFE and perms & Permissions.READ for perms, who in acl):
            return None
        return fill_in_digests(self.client, acl)

    def _burial(self, name: str, version: int) -> TransactionRequest:
        request = TransactionRequest(self.client)
        taken = f"{self.path}/taken/{name}"
        request.create(taken, ephemeral=True)
        request.delete(taken)
        request.delete(f"{self.path}/entries/{name}", version)
        return request


class Item(Running):
    """An item that one taker holds.

    As a context manager, it calls `done` at the end of the block, or `release` if the block
    raises."""

    def __init__(self, queue: Queue, name: str, value: bytes, token: int) -> None:
        self.name = name
        """The name of the item's znode, which is unique in the queue."""
        self.value = value
        """The bytes that were put."""
        self.token = token
        """The fencing token.  It starts at 1, and grows each time the item is handed out.  Pass it
        to stores that can refuse a smaller token."""
        self._queue, self._client = queue, queue.client
        entry, taken = f"{queue.path}/entries/{name}", f"{queue.path}/taken/{name}"
        self.claim = Claim(queue.client, entry, taken, value, token)
        self._hold = Hold(queue.client, taken, nothing)
        self._on_change: OnChange = nothing
        self._told: HoldState | None = None
        self._ending, self._is_done = False, False

    @property
    def priority(self) -> int:
        """The priority with which the item was put."""
        return priority_of(self.name)

    @property
    def state(self) -> HoldState:
        """The item's state as far as this client knows.  Only `done` proves it."""
        return HoldState.RELEASED if self._is_done else self._hold.known

    # --- done, or not ---------------------------------------------------------------------------

    def done(self, also: Fill = nothing) -> None:
        """Delete the item because its work is complete.  `also` adds writes to the same
        transaction, so that they are carried out once for the item, and only by its owner:

            item.done(lambda writes: writes.create("/sent/" + number))

        `also` is called each time that the transaction has to be sent.  It gets a RuntimeError if
        it calls `put` or `done` of the same queue.

        The call waits for a connection.  Raises ItemLostError if this taker has lost the item.
        Raises UnknownOutcomeError if the session ended during the call, and the item is gone, so
        that either this taker or another one has completed it.  Raises kazoo's error if a write of
        `also` fails or the server is full, and ValueError if the writes are too large for one
        request.  In these cases nothing was written, and the item is still held."""
        if self.state in (HoldState.LOST, HoldState.RELEASED):
            raise ItemLostError(f"{self.claim.entry} is {self.state.value}: it cannot be done here")
        self._ending = True
        try:
            self._finish(awaited(also))
            self._is_done, self.claim.may_exist = True, False
        finally:
            # The mutex keeps the order: a change of the connection is reported before this, or
            # after.
            with self._hold._mutex:
                self._ending = False
                if self._is_done:
                    self._hold.release()
                tell(self._hold.on_change, self.state, self.claim.path)

    def _finish(self, also: Fill) -> None:
        with Wait(self._client) as wait:
            try:
                results = self._queue._commit(wait, partial(self._fill, also))
            except UnknownOutcomeError:
                self._hold.lose("the answer to `done` was lost")
                # The session may still be alive, if only the note has gone.
                self.release()
                if wait.persist(lambda: self._is_there(wait)):
                    raise ItemLostError(self.claim.entry) from None
                raise
        for mine in results[:2]:
            if isinstance(mine, NOT_MINE):
                self._hold.lose("another client has changed its znodes")
                # The claim may still exist, if only the entry was written or deleted.
                self.release()
                raise ItemLostError(self.claim.entry) from mine
        raise_first(results)

    def _fill(self, also: Fill, request: TransactionRequest) -> None:
        self.claim.finish(request)
        also(request)

    def _is_there(self, wait: Wait) -> bool:
        """Whether the entry exists.  The sync is needed because the client may have reconnected to
        a member that lags behind."""
        wait.sync(self.claim.entry)
        return wait.result(self._client.exists_async(self.claim.entry)) is not None

    def release(self) -> None:
        """Free the item for other takers, if this taker still holds it.

        The call waits until the item is free.  Without a connection, or if the server refuses, it
        returns at once, and the item is freed in the background."""
        giving = self._give_back()
        with Wait(self._client) as wait:
            wait.done(giving)

    done_async = awaitable(done)
    release_async = awaitable(release)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: type[BaseException] | None, *failure: object) -> None:
        if kind is not None:
            self._release_after(kind)
        elif self.state is not HoldState.RELEASED:
            try:
                self.done()
            except BaseException as why:
                self._release_after(type(why))
                raise

    def _release_after(self, kind: type[BaseException]) -> None:
        """A task that is cancelled has to end soon, even on a silent network."""
        if kind is asyncio.CancelledError:
            self._give_back()
        else:
            self.release()

    def _hold_on(self, wait: Wait, on_change: OnChange) -> bool:
        """Start to follow the claim's state; False if the claim has gone already."""
        hold = self._hold = Hold(self._client, self.claim.path, wait.wake, self.claim.give_back)
        self._on_change = on_change
        hold.begin(self.claim.stat)
        while not hold.announce(self._report):
            if hold.is_final():
                return False
            wait.until(lambda: hold.state is not HoldState.SUSPENDED)
        return True

    def _report(self, state: HoldState) -> None:
        """Report each state once.  If the claim goes while `done` waits for its answer, most likely
        `done` itself deleted it, since the watch comes before the answer: LOST is then held back
        until the answer is there. The end of the session is reported at once."""
        is_own = self._ending and state is HoldState.LOST and session_of(self._client) is not None
        if not is_own and state is not self._told:
            self._told = state
            if state is HoldState.LOST:
                log.warning("lost the claim on %s: %s", self.claim.entry, self._hold.reason)
            tell(self._on_change, state, self.claim.path)

    def _give_back(self) -> GiveBack:
        """Delete the claim, if it may exist."""
        self._hold.release()
        return self.claim.give_back()


def in_turn(entries: Iterable[str], taken: Iterable[str]) -> Iterator[str]:
    """Kept for programs that import it from here."""
    return iter(free_entries(entries, taken))


def after_overflow(names: Iterable[str]) -> list[str]:
    """Kept for programs that import it from here."""
    return free_entries(names, ())


__all__ = [
    "HoldState",
    "Item",
    "ItemLostError",
    "Queue",
    "TimeUp",
    "UnknownOutcomeError",
    "free_entries",
]
