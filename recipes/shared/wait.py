"""`Wait`: a call that waits for answers within a timeout, whatever the connection does.

    with Wait(client, timeout=10) as wait:
        names = wait.persist(lambda: wait.children("/path"))

ConnectionLoss means that a request may have been carried out or not.  It says nothing about the
session, whose state `session.py` knows.

A timeout of 0 makes the call a *try*: it waits for the server, but never for other clients.  A wait
for other clients is a wait for a watch, so it goes through `Change.has_come`.

Do not wait in kazoo's own threads (watches, listeners): such a thread would wait for itself. `Wait`
raises an error where it would wait for ever: in such a thread, and in a process that was forked
after the client was started.
"""

import logging
import os
import time
from collections.abc import Callable, Iterable
from functools import partial
from typing import Any, Final, Protocol, TypeVar

from kazoo.client import KazooClient, TransactionRequest
from kazoo.exceptions import (
    CancelledError,
    ConnectionClosedError,
    ConnectionLoss,
    NodeExistsError,
    NoNodeError,
    NotReadOnlyCallError,
    OperationTimeoutError,
    QuotaExceededError,
    RolledBackError,
    RuntimeInconsistency,
    SessionExpiredError,
    SystemZookeeperError,
    ThrottledOpError,
)
from kazoo.protocol.serialization import Transaction

from zkpy.recipes.shared.aio import Signal
from zkpy.recipes.shared.callbacks import POLL_S
from zkpy.recipes.shared.hooks import (
    FORKED,
    create_container,
    is_forked,
    is_mock,
    latch_of,
    wake_when_ready,
)
from zkpy.recipes.shared.hooks import is_closed as is_closed
from zkpy.recipes.shared.max_buffer import VARIABLE, largest_request
from zkpy.recipes.shared.session import Session

T = TypeVar("T")
log = logging.getLogger(__name__)

UNKNOWN_OUTCOME: Final = (ConnectionLoss, OperationTimeoutError, SessionExpiredError)
"""After these errors, the request may have been carried out or not."""
NO_ROOM: Final = (QuotaExceededError, SystemZookeeperError, ThrottledOpError)
"""A server that is full refuses a write with these errors."""
PAUSE_S: Final = 0.5
"""The pause before a cleanup that has failed is repeated."""
TRY_S: Final = 1.0
"""How long a call that only tries waits for a connection."""
ANSWER_S: Final = 2.0
"""How long a call that only tries waits for each answer."""
LARGEST: Final = largest_request(os.environ)
"""The largest request, in bytes."""
CLOSED: Final = "the client is stopped, or was never started"
MOCKED: Final = "the recipes need a real KazooClient: in tests, use the fixtures of zkpy.testing"

Watch = Callable[..., None] | None
"""A function for kazoo to call once, when the znode changes."""
Found = tuple[bytes, Any]
"""The data and the ZnodeStat of a znode."""


class TimeUp(TimeoutError):
    """A call did not end within its timeout."""


class UnknownOutcomeError(Exception):
    """The write may have happened or not, and no read can tell."""


class Background(Protocol):
    """Work that continues in kazoo's threads."""

    is_done: bool
    has_failed: bool

    def link(self, told: Callable[[], None]) -> None:
        """Call `told` when it is done, or has failed."""


class Wait:
    """One call of a thread or task: it waits for conditions, until its timeout or `cancel`.

    A context manager: inside the block, changes of the connection wake it."""

    def __init__(self, client: KazooClient, timeout: float | None = None) -> None:
        """`timeout` is in seconds from now; None waits for ever, and 0 or less only tries."""
        self.client, self.session = client, Session.of(client)
        self.is_try = timeout is not None and timeout <= 0
        self._timeout = timeout
        self._deadline = None if timeout is None or self.is_try else time.monotonic() + timeout
        self._event = Signal(latch_of(client))
        self._cancelled = False
        self.was_away = False
        """Whether `persist` has repeated a step: other clients may have done much meanwhile."""
        self.endings: dict[object, Callable[[], object]] = {}
        """Functions to call when this wait is over."""

    @classmethod
    def trying(cls, client: KazooClient, timeout: float | None = None) -> "Wait":
        """A try, which also ends after `timeout` seconds if that is above 0."""
        wait = cls(client, timeout)
        wait.is_try = True
        return wait

    @property
    def has_timeout(self) -> bool:
        return self._deadline is not None or self.is_try

    def __enter__(self) -> "Wait":
        self.session.waits[self.wake] = False
        return self

    def __exit__(self, *failure: object) -> None:
        self.session.waits.pop(self.wake, None)
        for ending in list(self.endings.values()):
            ending()
        self.endings.clear()

    def expect_hold(self) -> None:
        """After an idle time, send the syncs that restore the trust along with the next requests.
        Other calls do without them, since a read behind a sync has to wait for the leader."""
        self.session.waits[self.wake] = True

    def wake(self, *ignored: object) -> None:
        """Check the condition again.  Serves as a listener, a watch, or a result's callback."""
        self._event.set()

    def cancel(self) -> None:
        self._cancelled = True
        self._event.set()

    def until(self, condition: Callable[[], object], poll: float | None = None) -> None:
        """Wait until `condition()` is true.  Raises TimeUp, CancelledError.

        A try waits as long as for an answer.  With `poll`, the condition is checked at least every
        so many seconds."""
        began = time.monotonic()
        gone_since: float | None = None
        while True:
            # Cleared before the condition is read: a change after the read wakes us again.
            self._event.clear()
            if self._cancelled:
                raise CancelledError
            if condition():
                return
            now = time.monotonic()
            left = None if self._deadline is None else self._deadline - now
            if left is not None and left <= 0:
                link = "" if is_connected(self.client) else ", and there is no connection"
                raise TimeUp(f"not done within {self._timeout} s{link}")
            patience = None
            if self.is_try:
                patience, why = began + ANSWER_S - now, f"no answer within {ANSWER_S} s"
                if not self._can_write():
                    gone_since = gone_since or now
                    patience, why = gone_since + TRY_S - now, "there is no connection"
                if patience <= 0:
                    raise TimeUp(why)
            self.session.refuse_own_threads()
            limits = (each for each in (left, poll, patience) if each is not None)
            self._event.wait(min(limits, default=None))

    def expect_watch(self) -> None:
        """Call this before a wait for other clients.  Raises TimeUp in a try, and RuntimeError in
        the thread of the watches."""
        if self.is_try:
            raise TimeUp("not done at once, and a timeout of 0 does not wait for other clients")
        self.session.refuse_own_threads(watches=True)

    def _can_write(self) -> bool:
        return is_connected(self.client) and not self.session.is_read_only

    def done(self, work: Background) -> None:
        """Wait until `work` is done, unless it has to wait for a connection or for another try."""
        work.link(self.wake)
        self.until(lambda: work.is_done or work.has_failed or not self._can_write())

    def pause(self) -> None:
        """Wait until a write that has failed is worth another try, or the client is closed."""
        end = time.monotonic() + PAUSE_S
        self.until(lambda: time.monotonic() >= end or not self._can_write(), PAUSE_S)
        self.until(lambda: self._can_write() or is_closed(self.client))

    def connection(self) -> None:
        """Wait for a connection.  Raises ConnectionClosedError if there will be none."""
        self.until(lambda: self.client.connected or is_closed(self.client))
        refuse_forked(self.client)
        if is_closed(self.client):
            raise ConnectionClosedError(CLOSED)

    def persist(self, step: Callable[[], T]) -> T:
        """Return the result of `step`; repeat it, with a connection, while its outcome is
        unknown, or while a read-only server refuses it."""
        while True:
            self.connection()
            try:
                return step()
            except UNKNOWN_OUTCOME as why:
                log.debug("retrying after %r", why)
            except NotReadOnlyCallError:
                self.until(lambda: not self.session.is_read_only)
            self.was_away = True

    # --- requests -----------------------------------------------------------------------------

    def result(self, asked: Any) -> Any:
        """Wait for one of kazoo's asynchronous calls: return its result, or raise its error."""
        wake_when_ready(asked, self.wake)
        self.until(asked.ready)
        return asked.get()

    def found(self, asked: Any) -> Found | None:
        """The answer to a `get_async`; None if the znode does not exist.

        A znode may have null data, for which this returns b"", since kazoo cannot write null."""
        try:
            data, stat = self.result(asked)
        except NoNodeError:
            return None
        return data or b"", stat

    def read(self, path: str, watch: Watch = None) -> Found | None:
        """A znode's data and stat; None if it does not exist: then no watch is set."""
        return self.found(self.client.get_async(path, watch=watch))

    def children(self, path: str, watch: Watch = None) -> list[str] | None:
        """The names of a znode's children; None if it does not exist: then no watch is set."""
        try:
            names: list[str] = self.result(self.client.get_children_async(path, watch=watch))
        except NoNodeError:
            return None
        return names

    def follow(self, read: Callable[[str, Watch], T | None], path: str, watch: Watch) -> T | None:
        """`read` (one of the last two) a znode; if it does not exist, watch for its creation."""
        while True:
            found = read(path, watch)
            if found is not None:
                return found
            if self.result(self.client.exists_async(path, watch=watch)) is None:
                return None

    def sync(self, path: str) -> None:
        """Have the server of this connection catch up: it may lag behind what this client, or
        another program that told it of a change, has seen from other servers."""
        self.result(self.client.sync_async(path))

    def after_sync(self, path: str, read: Callable[[], T]) -> T:
        """Like `sync` and then `read`, in one round trip: a server answers a session in order."""
        syncing = self.client.sync_async(path)
        found = read()
        self.result(syncing)
        return found

    def czxid(self, path: str) -> int | None:
        """What tells a znode from all others at its path; None if it does not exist.  This syncs,
        so the answer shows each write whose own answer was lost."""
        stat = self.after_sync(path, lambda: self.result(self.client.exists_async(path)))
        return None if stat is None else int(stat.czxid)

    def ensure(self, path: str) -> None:
        """Create a persistent znode and its parents, unless they exist."""
        self.result(self.client.ensure_path_async(path))

    def create_missing(self, path: str) -> None:
        """Like `ensure`, without a look first: a request has just found the znode missing."""
        self._create_path(path, self.client.create_async)

    def ensure_containers(self, path: str) -> None:
        """Like `create_missing`, with znodes that the server deletes after their last child."""
        self._create_path(path, partial(create_container, self.client))

    def _create_path(self, path: str, create: Callable[[str], Any]) -> None:
        if not path:
            return self.ensure("/")
        while True:
            try:
                self.result(create(path))
            except NoNodeError:
                self._create_path(path.rpartition("/")[0], create)
            except NodeExistsError:
                return None
            else:
                return None

    def delete(self, path: str) -> None:
        """Delete a znode, if it exists."""
        try:
            self.result(self.client.delete_async(path))
        except NoNodeError:
            return

    def commit(self, request: TransactionRequest) -> None:
        """Send a multi.  Raises the error that refused it, and ValueError if it is too large."""
        check_size(request)
        raise_first(self.result(request.commit_async()))


class CheckedWait(Wait):
    """A wait that ends when `check` raises an error."""

    def __init__(self, client: KazooClient, check: Callable[[], None]) -> None:
        super().__init__(client)
        self._check = check

    def until(self, condition: Callable[[], object], poll: float | None = None) -> None:
        super().until(lambda: condition() or self._check(), POLL_S)


def no_try(timeout: float | None) -> float | None:
    """The timeout of a call that ends an object, and leaves the rest to the background.  With 0, it
    waits for nothing, so that a program can end many objects at once."""
    return None if timeout is None else max(timeout, 1e-9)


# --- the state of a client --------------------------------------------------------------------


def is_connected(client: KazooClient) -> bool:
    return bool(client.connected) and not is_forked(client)


def refuse_forked(client: KazooClient) -> None:
    if is_forked(client):
        raise ConnectionClosedError(MOCKED if is_mock(client) else FORKED)


def session_of(client: KazooClient) -> int | None:
    """The id of the client's session; None while there is none."""
    identity = client.client_id
    return None if identity is None else int(identity[0])


# --- the size and the results of a multi --------------------------------------------------------


def is_too_large(request: TransactionRequest | bytes) -> bool:
    """Whether a server would refuse a multi, or a write of this data, because of its size.

    It refuses by closing the connection, which a client takes for one more lost answer: the request
    would be sent again for ever."""
    data = request if isinstance(request, bytes) else Transaction(request.operations).serialize()
    return len(data) > LARGEST


def check_size(request: TransactionRequest | bytes) -> None:
    if is_too_large(request):
        raise ValueError(
            f"the writes are too large for one request of {LARGEST} bytes. If the servers' "
            f"jute.maxbuffer permits more, start this program with its value in {VARIABLE}"
        )


def first_error(results: Iterable[Any]) -> Exception | None:
    """The reason why a multi was refused, found in its results; None if it was carried out.

    One failed operation is the cause; the others only report that they were rolled back."""
    errors = [each for each in results if isinstance(each, Exception)]
    echoes = (RolledBackError, RuntimeInconsistency)
    causes = [each for each in errors if not isinstance(each, echoes)]
    return next(iter(causes or errors), None)


def raise_first(results: Iterable[Any], but: tuple[type[Exception], ...] = ()) -> None:
    """Raise the error that refused a multi, unless there is none or it is one of `but`."""
    why = first_error(results)
    if why is not None and not isinstance(why, but):
        raise why
