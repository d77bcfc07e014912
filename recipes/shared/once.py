"""`Once`: multis that are carried out at most once each, however often they have to be sent.

Each multi has one more write: it sets a note, this object's own ephemeral node, if the note has
the expected version. A multi whose answer was lost is sent again: if the first one was carried
out, the note has another version and the server refuses the second; the same holds if the first
arrives after the second. Only if the session has ended, and the note with it, the outcome remains
unknown.

A version does not tell a znode from a later one at the same path.  So the caller names the czxids
that it has read, and a multi is not sent again once one of these znodes has been replaced.
`create_once` and `delete_once` are for a single znode that has no place for a note.

    PARENT/<32 hex>   ephemeral; its version counts the multis that have used it

A note serves one multi at a time, so an object has as many notes as it has had callers at once.

A program may make an object for each request, and never close it.  The note of an object that is
garbage therefore becomes a spare, which the client's next object with that PARENT takes over.
"""

import collections
import contextlib
import threading
import weakref
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any, Final

import attrs
from kazoo.client import KazooClient, TransactionRequest
from kazoo.exceptions import (
    BadVersionError,
    ConnectionLoss,
    NoAuthError,
    NodeExistsError,
    NoNodeError,
    OperationTimeoutError,
    SessionExpiredError,
)

from zkpy.recipes.shared.gate import ThreadGate
from zkpy.recipes.shared.hooks import module_lock
from zkpy.recipes.shared.nodes import Removal, SessionNode
from zkpy.recipes.shared.wait import LARGEST as LARGEST
from zkpy.recipes.shared.wait import NO_ROOM, UnknownOutcomeError, Wait, check_size, session_of
from zkpy.recipes.shared.wait import is_too_large as is_too_large

Fill = Callable[[TransactionRequest], object]
"""Adds the caller's writes to a multi; called each time that the multi is sent."""
Seen = Mapping[str, int]
"""The czxids that the caller has read, by path."""
MOST_NOTES: Final = 100
"""The number of multis that one object has under way.  Further callers wait for their turn."""
MOST_SPARES: Final = 8
"""The number of spare notes that a client keeps.  Its next multi deletes the older ones."""


@attrs.frozen
class Spare:
    """A note without an object.  No multi that names it is on its way."""

    parent: str
    name: str
    session: int
    version: int


_SPARES: Final = weakref.WeakKeyDictionary[KazooClient, collections.deque[Spare]]()
_MUTEX: Final = module_lock()


class Once:
    """Sends the multis of one object.  Threads and tasks may share it."""

    def __init__(
        self,
        client: KazooClient,
        parent: str,
        *,
        needs_note: bool = True,
        after: Sequence[str] = (),
    ) -> None:
        """Without `needs_note`, a client that may not create a note sends each multi only once, so
        that any lost answer raises UnknownOutcomeError.  A missing `parent` is created `after`
        these directories."""
        self.client, self.parent, self._needs_note = client, parent, needs_note
        self._after = after
        self._lanes: list[Lane] = []
        self._mutex = threading.Lock()

    def commit(self, wait: Wait, fill: Fill, seen: Seen | None = None) -> list[Any]:
        """Send the multi, and return one result for each write.

        The results contain errors if the server refused the multi.  They are empty if it was
        carried out and the answer was lost.  They are one NoNodeError if the request was lost, and
        a znode in `seen` has been deleted since.  After UnknownOutcomeError or TimeUp, the multi
        may have been carried out, but cannot be later than this object's next one.  Raises
        ValueError, without sending it, if the multi is too large, and RuntimeError if `fill` calls
        `commit`."""
        self._refuse_nesting()
        with self._mutex:
            if len(self._lanes) < MOST_NOTES and all(lane.callers for lane in self._lanes):
                self._lanes.append(Lane(self))
            lane = min(self._lanes, key=lambda lane: len(lane.callers))
            lane.callers.add(wait)
        try:
            return lane.commit(wait, fill, seen or {})
        finally:
            lane.callers.remove(wait)

    def close(self) -> None:
        """Delete the notes, in the background.  The next multi creates a new one."""
        self._refuse_nesting()
        for lane in self._lanes:
            lane.close()

    def _refuse_nesting(self) -> None:
        if any(lane.callers and lane.gate.is_mine for lane in self._lanes):
            raise RuntimeError("within the writes of another multi of the same object")


class Lane:
    """One note.  Its callers send their multis in turn, within their own timeouts."""

    def __init__(self, once: Once) -> None:
        self.client, self.parent = once.client, once.parent
        self._needs_note, self._after = once._needs_note, once._after
        self.callers: set[Wait] = set()
        self._note, self._version = SessionNode(self.client, self.parent), 0
        self._sent = False
        """Whether the present multi may have been carried out."""
        self.gate = ThreadGate(reentrant=False)
        with _MUTEX:
            self._spares = _SPARES.setdefault(self.client, collections.deque())

    def __del__(self) -> None:
        # The garbage collector calls this between any two lines, so it takes no lock.
        note = self._note
        if note.session is not None:
            self._spares.append(Spare(self.parent, note.name, note.session, self._version))

    def commit(self, wait: Wait, fill: Fill, seen: Seen) -> list[Any]:
        with self._alone(wait):
            self._use_spares()
            try:
                results: list[Any] | None = None
                while results is None:
                    results = wait.persist(lambda: self._attempt(wait, fill, seen))
            finally:
                if self._sent:
                    self._discard()
        return results

    def close(self) -> None:
        with Wait(self.client) as wait, self._alone(wait):
            self._discard()

    @contextlib.contextmanager
    def _alone(self, wait: Wait) -> Iterator[None]:
        self.gate.wait(wait)
        try:
            yield
        finally:
            # After a signal's exception, this generator may end when the next caller is inside.
            self.gate.dismiss(wait)

    def _use_spares(self) -> None:
        """Take over a spare if this lane has no note, and delete the spares that are too many."""
        with _MUTEX:
            spares = [self._spares.popleft() for _ in range(len(self._spares))]
            own = next((each for each in spares if each.parent == self.parent), None)
            if own is not None and not self._note.name:
                spares.remove(own)
                self._note.name, self._note.session = own.name, own.session
                self._version = own.version
            self._spares.extend(spares[-MOST_SPARES:])
        for each in spares[:-MOST_SPARES]:
            Removal(self.client, each.parent, each.name)

    def _discard(self) -> None:
        """Delete the note: the server then refuses any multi that is still on its way."""
        self._note.delete()
        self._sent = False

    def _attempt(self, wait: Wait, fill: Fill, seen: Seen) -> list[Any] | None:
        """The results; None if the note did not exist and so nothing was written."""
        if self._sent and session_of(self.client) not in (None, self._note.session):
            raise UnknownOutcomeError(self.parent)
        try:
            if self._note.create(wait, self._after):
                self._version = 0
        except NoAuthError:
            if self._needs_note:
                raise
            return self._send_without_note(wait, fill, seen)
        request = TransactionRequest(self.client)
        request.set_data(self._note.path, b"", self._version)
        gone = find_gone(wait, seen)
        if not gone:
            # Otherwise the note's write goes alone, and tells whether the multi was carried out.
            fill(request)
        check_size(request)
        again, self._sent = self._sent, True
        try:
            noted, *results = wait.result(request.commit_async())
        except (SessionExpiredError, *NO_ROOM):
            # Not carried out: a request in progress at a session's end fails with ConnectionLoss.
            self._sent = again
            raise
        self._sent = False
        # If the note was deleted, its parent may have been replaced.
        wait.was_away |= isinstance(noted, NoNodeError)
        return self._judge(noted, [NoNodeError(gone[0])] if gone else results, again)

    def _send_without_note(self, wait: Wait, fill: Fill, seen: Seen) -> list[Any]:
        if gone := find_gone(wait, seen):
            return [NoNodeError(gone[0])]
        request = TransactionRequest(self.client)
        fill(request)
        check_size(request)
        try:
            return list(wait.result(request.commit_async()))
        except (ConnectionLoss, OperationTimeoutError) as why:
            message = f"the answer was lost, and this client may not keep a note in {self.parent}"
            raise UnknownOutcomeError(message) from why

    def _judge(self, noted: Any, results: list[Any], again: bool) -> list[Any] | None:
        if again and isinstance(noted, BadVersionError):
            self._version += 1
            return []
        if isinstance(noted, BadVersionError | NoNodeError):
            # Another client wrote or deleted the note.
            self._discard()
            if again:
                raise UnknownOutcomeError(self.parent)
            return None
        self._version += not isinstance(noted, Exception)
        return results


def find_gone(wait: Wait, seen: Seen) -> list[str]:
    """The znodes that were deleted or replaced while the client was away."""
    return [each for each in seen if wait.was_away and wait.czxid(each) != seen[each]]


def create_once(wait: Wait, path: str) -> None:
    """Create a persistent znode and its parents, unless it exists.  Raises UnknownOutcomeError if
    the answer was lost, and another client may have deleted the znode since."""
    parent, sent = path.rstrip("/").rpartition("/")[0] or "/", list[Any]()

    def read_stats() -> list[Any]:
        asked = [wait.client.exists_async(path), wait.client.exists_async(parent)]
        return [wait.result(answer) for answer in asked]

    def attempt() -> None:
        existing, now = wait.after_sync(path, read_stats)
        if existing is not None:
            return
        while now is None:
            wait.ensure(parent)
            now = wait.result(wait.client.exists_async(parent))
        for then in sent:
            # `cversion` counts creations and deletions, so it shows whether there were both.
            changes = now.cversion - then.cversion
            if now.czxid != then.czxid or changes > abs(now.numChildren - then.numChildren):
                raise UnknownOutcomeError(f"{path} may have been created, and deleted since")
        sent[:] = [now]
        with contextlib.suppress(NodeExistsError):
            wait.result(wait.client.create_async(path, makepath=True))

    wait.persist(attempt)


def delete_once(wait: Wait, path: str) -> None:
    """Delete the znode that is at the path now, if any, and never a later one."""
    first = wait.persist(lambda: wait.czxid(path))

    def attempt() -> None:
        if first is not None and (not wait.was_away or wait.czxid(path) == first):
            wait.delete(path)

    wait.persist(attempt)
