"""`Election` elects one of many candidates; `LeaderWatch` tells others which candidate leads.

    def lead(leadership):
        while not leadership.wait(1.0):                # until lost, or asked to resign
            leadership.guard.set("/jobs/state", next_state())

    Election(client, "/election", "host-3").run(lead)

An election is a lock on PATH, which the leader holds. The epoch is the lock's fencing token: the
czxid of the leader's node, which grows with each leader. Each candidate waits for the one before
it. Observers watch only the leader's node, so candidates that come and go behind it do not wake
them.
"""

import contextlib
import logging
import threading
from collections.abc import AsyncIterator, Callable
from typing import Any, Self, TypeVar

import attrs
from kazoo.client import KazooClient
from kazoo.exceptions import CancelledError

from zkpy.formats.contenders import Contender, in_order
from zkpy.recipes.locks.base import Queued
from zkpy.recipes.locks.guard import Guard
from zkpy.recipes.locks.hold import HoldState
from zkpy.recipes.locks.lock import Lock
from zkpy.recipes.locks.names import MUTEX_FAMILIES, Format, LockError, contenders_of
from zkpy.recipes.locks.node import decode_identifier
from zkpy.recipes.shared.aio import NOTHING, Signal, awaitable, nothing, run
from zkpy.recipes.shared.callbacks import awaited, is_async
from zkpy.recipes.shared.hooks import is_closed, is_forked, latch_of
from zkpy.recipes.shared.listeners import tell
from zkpy.recipes.shared.loop import Loop
from zkpy.recipes.shared.running import Running
from zkpy.recipes.shared.session import State
from zkpy.recipes.shared.wait import Wait
from zkpy.recipes.shared.watches import Watch

log = logging.getLogger(__name__)
T = TypeVar("T")


@attrs.frozen
class Leader:
    """The candidate that leads, as others see it."""

    identifier: str
    epoch: int


@attrs.define(eq=False)
class Leadership:
    """One term of a leader."""

    guard: Guard
    """Makes writes that take effect only while this candidate leads."""
    _over: Signal

    @property
    def epoch(self) -> int:
        """The number of this term, which grows with each leader."""
        return self.guard.token

    def wait(self, timeout: float | None = None) -> bool:
        """Wait up to `timeout` seconds.  Returns True if the leadership is lost, or if `resign` was
        called.

        A lost connection suspends the leadership: call `check` before you act.  If no connection
        comes in time, the leadership is lost, before another candidate can be elected."""
        self._over.wait(timeout)
        self.guard._hold.check_clock()
        return self._over.is_set()

    wait_async = awaitable(wait)

    def check(self) -> None:
        """Raise LockLostError or LockSuspendedError unless the leadership is held."""
        self.guard.check()


@attrs.frozen(eq=False)
class Candidacy:
    """One call of `run`, or one `async with` block."""

    wait: Wait
    over: Signal
    """Set when the leadership is over, or must end."""

    def cancel(self) -> None:
        self.wait.cancel()

    def resign(self) -> None:
        self.over.set()


class _ElectionLock(Lock):
    """The lock whose loss ends a term."""

    _subject = "the leadership of"
    leading: Candidacy | None = None

    def _on_change(self, state: HoldState) -> None:
        if state is HoldState.LOST and self.leading is not None:
            self.leading.resign()


class Election:
    """A candidate for the leadership at one path.

    `async with election as leadership` waits to be elected, and leads to the end of the block.  If
    the leadership is lost, the block is cancelled, and raises LockLostError."""

    def __init__(
        self,
        client: KazooClient,
        path: str,
        identifier: str | None = "",
        *,
        format: Format = "kazoo",
    ) -> None:
        """`identifier` is the name that other clients see.  `format` has the same meaning as for a
        Lock."""
        self._lock = _ElectionLock(client, path, identifier, format=format)
        self._mutex = threading.RLock()
        self._runs: dict[Candidacy, None] = {}
        self._early: set[Callable[[Candidacy], None]] | None = set()
        """What was asked before the first candidacy; None once that has begun."""
        self._is_closed = False
        self._exits = contextlib.AsyncExitStack()

    def run(self, lead: Callable[[Leadership], T]) -> T:
        """Wait to be elected, and call `lead`; the leadership ends when it returns.

        Returns the result of `lead`.  Raises CancelledError after `cancel`, and LockLostError if
        the leadership was lost meanwhile, unless `lead` raises another error.  Raises TypeError for
        a coroutine function, which would return before it has begun."""
        if is_async(lead):
            name = getattr(lead, "__name__", lead)
            raise TypeError(f"{name} is a coroutine function: use `async with` the election")
        wait = Wait(self._lock.client)
        try:
            with contextlib.ExitStack() as exits:
                return awaited(lead)(self._stand(exits, wait))
        except BaseException:
            self._lock._withdraw(wait)  # A signal's exception may have come inside `exits`.
            raise

    async def __aenter__(self) -> Leadership:
        async with contextlib.AsyncExitStack() as exits:
            term = contextlib.ExitStack()
            exits.push_async_exit(lambda *failure: run(term.__exit__, *failure))
            leadership = await run(self._stand, term)
            await exits.enter_async_context(leadership.guard._cancelling())
            # Only one task at a time gets here, since it holds the lock.
            self._exits = exits.pop_all()
        return leadership

    async def __aexit__(self, *failure: Any) -> None:
        await self._exits.__aexit__(*failure)

    def _stand(self, exits: contextlib.ExitStack, wait: Wait | None = None) -> Leadership:
        """Wait to be elected.  `exits` ends the candidacy."""
        client = self._lock.client
        mine = Candidacy(wait or Wait(client), Signal(latch_of(client)))
        with self._mutex:
            for ask in self._early or ():
                ask(mine)
            self._early, self._runs[mine] = None, None
        exits.callback(self._runs.pop, mine)
        if self._is_closed:
            raise CancelledError
        self._lock._acquire(mine.wait, blocking=True)
        exits.push(self._lock)
        guard, self._lock.leading = self._lock.guard(), mine
        guard._hold.give_up_early()
        if guard.state is HoldState.LOST:
            # Lost before `leading` was set, so the lock could not end the term.
            mine.resign()
        log.info("%s: the term with epoch %d begins", self._lock.path, guard.token)
        exits.callback(log.info, "%s: the term with epoch %d ends", self._lock.path, guard.token)
        return Leadership(guard, mine.over)

    def resign(self) -> None:
        """Ask the leader's code to end, by making `Leadership.wait` return True.  If the candidate
        is not elected yet, this happens as soon as it is.

        This applies to every candidacy in progress.  It applies to a later one only if that is the
        object's first, whose thread or task may be about to begin."""
        self._ask(Candidacy.resign)

    def cancel(self) -> None:
        """Withdraw this candidate, unless it has been elected already.  This applies to the same
        candidacies as `resign`."""
        self._ask(Candidacy.cancel)

    def close(self) -> None:
        """Withdraw and resign for good, as at a shutdown: later candidacies raise kazoo's
        CancelledError."""
        self._is_closed = True
        self.cancel()
        self.resign()

    def _ask(self, ask: Callable[[Candidacy], None]) -> None:
        with self._mutex:
            if self._early is not None:
                self._early.add(ask)
            runs = list(self._runs)
        for each in runs:
            ask(each)

    @property
    def leads(self) -> bool:
        """Whether this candidate leads, as far as it knows."""
        return self._lock.held

    def leader(self) -> Leader | None:
        """Return the candidate that leads or is about to lead.  The answer can be out of date at
        once."""
        with Wait(self._lock.client) as wait:
            first = wait.persist(lambda: self._lock._read_first(wait))
        return None if first is None else Leader(first.identifier, first.token)

    def candidates(self) -> list[Queued]:
        """Return all candidates, in the order in which they will lead."""
        return self._lock.contenders()

    leader_async = awaitable(leader)
    candidates_async = awaitable(candidates)


class LeaderWatch(Running):
    """Calls `told` with each new leader, and with None when there is no leader.

    `told` runs in this object's own thread, and may block.  Without a connection `leader` keeps its
    last value, and `certain` is false; leaders that come and go meanwhile are not reported.  The
    same holds while the path has znodes of another format, because the order of the candidates is
    then undefined.

    The watch begins when it is made, or with the start of its client if that is later.  A task can
    read the leaders with `async for`, which ends at `close`."""

    def __init__(
        self,
        client: KazooClient,
        path: str,
        told: Callable[[Leader | None], object] = nothing,
        *,
        format: Format = "kazoo",
    ) -> None:
        self._path = path.rstrip("/")
        self._family = MUTEX_FAMILIES[format]
        self.leader: Leader | None = None
        """The last leader that this object has seen, or None while there is no leader."""
        self._is_known = False
        self._read_after = -1
        """The number of breaks before the last read that had a result."""
        self._is_mixed = False
        """Whether the path has nodes of another format."""
        self._loop = Loop(client, f"leader of {self._path}", self._step, begin=self._begin)
        self._told = self._loop.callbacks.awaited(told)
        self._watch = Watch(client, self._loop.wake)
        self._is_closed = False
        if is_closed(client) and not is_forked(client):
            self._loop.session.add_listener(self._start_with_client)
        else:
            self._loop.start()

    def start(self) -> None:
        """Watch again after `close`, as a `with` block does.  Call it in a task if `told` is an
        `async def`, and the object was made outside an event loop."""
        self._is_closed = False
        is_first = self._loop.session.remove_listener(self._start_with_client)
        if is_first or self._loop.stopping or self._loop.is_left_behind():
            self._loop.start()

    def _start_with_client(self, state: State) -> None:
        session = self._loop.session
        can_start = state is State.CONFIRMED and self._loop.callbacks.can_run
        if can_start and session.remove_listener(self._start_with_client):
            self._loop.start()
            if self._is_closed:  # meanwhile
                self._loop.stop(0)

    def _begin(self) -> None:
        self._is_known = False

    @property
    def certain(self) -> bool:
        """Whether `leader` is known to be up to date."""
        return self._read_after == self._loop.breaks and self._loop.follows

    def close(self) -> None:
        """Stop watching.  `told` is not called any more."""
        self._is_closed = True
        self._loop.session.remove_listener(self._start_with_client)
        try:
            self._loop.stop()
        finally:
            self._watch.close()

    start_async = awaitable(start)
    close_async = awaitable(close)

    def __aiter__(self) -> AsyncIterator[Leader | None]:
        return self._loop.changes(lambda: self.leader if self._is_known else NOTHING)

    def __enter__(self) -> Self:
        self.start()
        return self

    def __exit__(self, kind: type[BaseException] | None, *failure: object) -> None:
        self.close()

    def _step(self, wait: Wait) -> None:
        breaks = self._loop.breaks
        first = self._find_first(wait.children(self._path))
        if first is None:
            # Watch all candidates.  The decision needs the list of the request that sets the watch:
            # a change before that would be missed.
            watch = self._watch.of(self._path)
            first = self._find_first(wait.follow(wait.children, self._path, watch))
        if self._is_mixed:
            return
        leader = None
        if first is not None:
            path = f"{self._path}/{first.name}"
            found = wait.read(path, self._watch.of(path))
            if found is None:
                self._loop.wake()
                return
            leader = Leader(decode_identifier(found[0]), int(found[1].czxid))
        self._read_after = breaks
        if not self._is_known or leader != self.leader:
            with self._loop.change():
                self.leader, self._is_known = leader, True
            tell(self._told, leader, self._path)

    def _find_first(self, children: list[str] | None) -> Contender | None:
        """None without candidates, and without a defined order."""
        try:
            contenders = contenders_of(children or [], self._family)
        except LockError as why:
            if not self._is_mixed:
                log.warning("%s: %s", self._path, why)
            self._read_after, self._is_mixed = -1, True
            return None
        self._is_mixed = False
        return next(iter(in_order(contenders)), None)


__all__ = ["Election", "Leader", "LeaderWatch", "Leadership"]
