"""`Znodes`: reads in batches, and transactions, over one KazooClient.

It repeats reads when their connection breaks.  `write` carries out a transaction at most once;
after a lost answer of another write, the caller has to find out whether it happened.  After
an expired session each call raises SessionExpiredError, and the caller has to start again.
"""

import logging
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from typing import Any, Final

import attrs
from kazoo.client import KazooClient, TransactionRequest
from kazoo.exceptions import (
    ConnectionLoss,
    NodeExistsError,
    NoNodeError,
    OperationTimeoutError,
    SessionExpiredError,
)
from kazoo.retry import InterruptedError

from zkpy.recipes.kafka.paths import DELETE_TOPICS
from zkpy.recipes.shared.callbacks import refuse_async
from zkpy.recipes.shared.children import Followed, K, T
from zkpy.recipes.shared.errors import describe_owner
from zkpy.recipes.shared.once import Fill, Once, Seen
from zkpy.recipes.shared.wait import (
    CheckedWait,
    Found,
    UnknownOutcomeError,
    Wait,
    check_size,
    first_error,
    raise_first,
    refuse_forked,
    session_of,
)

log = logging.getLogger(__name__)

Watch = Callable[..., None]
NOTES: Final = DELETE_TOPICS.rpartition("/")[0]
"""The parent of the notes of `Once`.  Kafka never lists its children."""
MOST_IN_FLIGHT: Final = 500
"""The number of writes that a controller sends before it awaits the first answer."""
MOST_OPERATIONS: Final = 200
"""The limit for one transaction, which keeps it far below a server's limit of a megabyte."""
UNKNOWN_OUTCOME: Final[tuple[type[Exception], ...]] = (ConnectionLoss, OperationTimeoutError)
"""Unlike in `recipes.shared`, without the end of a session: the caller has to start again then."""


class SomebodyElse(Exception):
    """An ephemeral znode belongs to another live session."""

    def __init__(self, path: str, session: int | None = None) -> None:
        self.path, self.session, text = describe_owner(path, session)
        super().__init__(text)


class LostWrite(UnknownOutcomeError, SessionExpiredError):  # type: ignore[misc]
    """An unknown outcome.  Programs written for 0.2.0 catch it as the end of their session."""


@attrs.frozen
class Znode:
    """The data and the stat of a znode."""

    data: bytes
    """Empty for null data too."""
    version: int
    czxid: int
    owner: int
    """The session of an ephemeral znode; 0 for others."""


class Znodes:
    """Reads and writes Kafka's znodes through one client.  The functions on topics and brokers
    take `Znodes(client)` as their first argument."""

    def __init__(self, client: KazooClient, stopping: Callable[[], bool] = bool) -> None:
        self.client = client
        self._stopping = stopping
        self._closed = False

    def close(self) -> None:
        """Send no further requests.  A call in progress raises InterruptedError."""
        self._closed = True

    def _check_open(self) -> None:
        if self._closed:
            raise InterruptedError("closed: no further requests are sent")
        if self._stopping() and self.session is None:
            raise InterruptedError("stopped without a connection")

    def _once(self, step: Callable[[Wait], T]) -> T:
        """Take a step.  Raises InterruptedError if this is stopping, and there is no connection."""
        self._check_open()
        refuse_forked(self.client)
        with CheckedWait(self.client, self._check_open) as wait:
            wait.session.refuse_own_threads()
            return step(wait)

    def _again(self, step: Callable[[Wait], T]) -> T:
        """Repeat a step until its answer comes.  kazoo keeps requests for the next connection."""
        while True:
            with suppress(*UNKNOWN_OUTCOME):
                return self._once(step)

    def call(self, ask: Callable[..., Any], *args: object) -> Any:
        """Send one request with an `_async` method of kazoo, and return its result.  After
        ConnectionLoss it may have been carried out or not."""
        return self._once(lambda wait: wait.result(ask(*args)))

    @property
    def session(self) -> int | None:
        """The id of the current session, or None without a connection."""
        return session_of(self.client)

    # Reads.

    def read(self, path: str, watch: Watch | None = None) -> Znode | None:
        """Read a znode, or return None if it does not exist.  The watch is set in either case."""
        return self.read_all([path], watch)[path]

    def read_all(self, names: Iterable[str], watch: Watch | None = None) -> dict[str, Znode | None]:
        """Read many znodes at once.  The watch is set on the znodes that exist.  If there is only
        one name, the watch is set even if that znode is missing."""
        refuse_async(watch)
        wanted = list(dict.fromkeys(names))

        def read(wait: Wait) -> list[Found | None]:
            if watch is not None and len(wanted) == 1:
                return [wait.follow(wait.read, wanted[0], watch)]
            asked = [self.client.get_async(name, watch=watch) for name in wanted]
            return [wait.found(each) for each in asked]

        found = zip(wanted, self._again(read), strict=True)
        return {name: node and znode_of(*node) for name, node in found}

    def follow(self, nodes: Followed[K, T], keys: Iterable[K]) -> dict[K, T]:
        """Read those of the znodes that have changed since the last call, and return all."""
        wanted = list(keys)
        return self._again(lambda wait: nodes.read(wait, wanted))

    def children(self, path: str, watch: Watch | None = None) -> list[str]:
        """Return the sorted children of a znode, or an empty list if the znode is missing.  The
        watch then waits for its creation."""
        refuse_async(watch)

        def read(wait: Wait) -> list[str] | None:
            return wait.children(path) if watch is None else wait.follow(wait.children, path, watch)

        names = self._again(read)
        return sorted(names or ())

    def ask_all(self, ask: Callable[[str], Any], names: Iterable[str]) -> dict[str, Any]:
        """Send a read for each path at once, with an `_async` method of kazoo.  Returns the answers
        for the znodes that exist."""
        wanted = list(dict.fromkeys(names))

        def read(wait: Wait) -> dict[str, Any]:
            asked, answers = {name: ask(name) for name in wanted}, {}
            for name in wanted:
                with suppress(NoNodeError):
                    answers[name] = wait.result(asked[name])
            return {name: answer for name, answer in answers.items() if answer is not None}

        return self._again(read)

    # Writes.

    def transaction(self) -> TransactionRequest:
        """Begin a transaction, which `commit` sends."""
        return self.client.transaction()

    def commit(self, transaction: TransactionRequest) -> list[Any]:
        """Send a transaction and return its results, which include exceptions if it was refused.
        After ConnectionLoss it may have been carried out or not."""
        check_size(transaction)
        return list(self.call(transaction.commit_async))

    def write(
        self, fill: Fill, shows: tuple[str, bytes], seen: Seen | None = None
    ) -> Exception | None:
        """Carry out a transaction at most once, as `Once.commit` does, and return the error that
        refused it, if any.  If `Once` cannot tell the outcome, this raises UnknownOutcomeError,
        unless the znode that `shows` names has the data that it names."""

        def send(wait: Wait) -> list[Any]:
            # The caller has read `seen` in another Wait, and perhaps before a lost connection.
            wait.was_away = True
            return Once(self.client, NOTES, needs_note=False).commit(wait, fill, seen)

        try:
            return first_error(self._once(send))
        except UnknownOutcomeError as why:
            path, data = shows
            found = self._once(lambda wait: wait.persist(lambda: _read_synced(wait, path)))
            if found is None or found[0] != data:
                raise LostWrite(f"{path} may have been written or not: read it") from why
        return None

    def ensure(self, path: str) -> None:
        """Create a persistent znode and its parents, unless they exist.

        Its data is null, not empty: Kafka parses all data that is not null.  The request is
        repeated, so this is only for directories, whose creation makes no other client act."""
        self.ensure_all([path])

    def ensure_all(self, directories: Sequence[str]) -> None:
        """Like `ensure`, with the requests for all directories at once."""
        existing = self.ask_all(self.client.exists_async, directories)
        missing = [path for path in directories if path not in existing]

        def create(wait: Wait) -> None:
            for asked in [self.client.create_async(path, None, makepath=True) for path in missing]:
                with suppress(NodeExistsError):
                    wait.result(asked)

        self._again(create)

    def sync(self, path: str) -> None:
        """Wait until the server has all earlier writes, including those of broken connections."""
        self._again(lambda wait: wait.sync(path))

    def create_ephemeral(self, path: str, data: bytes, earlier: Iterable[int] = ()) -> Znode:
        """Create an ephemeral znode of the present session, like Kafka: one transaction creates and
        sets it.  Missing parents are created.

        If the znode exists and our session owns it, an earlier create was carried out and its
        answer was lost.  If one of our ended sessions in `earlier` owns it, it is deleted and
        created again (KAFKA-7165).  If another session owns it, this raises SomebodyElse.
        """
        over: set[int | None] = set(earlier)
        while True:
            before = self.session
            found = self._try_ephemeral(path, data)
            # After the read: a new session may have begun meanwhile, and sent the read again.
            session = self.session
            over |= {before} - {session, None}
            if found is None or session is None:
                continue
            if found.owner == session and found.data == data:
                return found
            if found.owner not in over:
                raise SomebodyElse(path, found.owner)
            self.delete_once(path)

    def _try_ephemeral(self, path: str, data: bytes) -> Znode | None:
        transaction = self.transaction()
        transaction.create(path, b"", ephemeral=True)
        transaction.set_data(path, data, version=0)
        try:
            results = self.commit(transaction)
            raise_first(results)
        except NoNodeError:
            self.ensure(path.rpartition("/")[0])
            return None
        except (NodeExistsError, *UNKNOWN_OUTCOME):
            return self._read_synced(path)
        return znode_of(data, results[-1])

    def _read_synced(self, path: str) -> Znode | None:
        """The sync shows a write whose answer was lost."""
        found = self._again(lambda wait: _read_synced(wait, path))
        return None if found is None else znode_of(*found)

    def remove_own(self, path: str, prefix: bytes = b"") -> None:
        """Delete an ephemeral znode of the present session, but never one of another session.

        If several workers share a session, `prefix` is the start of this worker's data.  Raises
        ConnectionLoss without a connection: the znode may then remain."""
        session = self.session
        if session is None:
            raise ConnectionLoss
        while True:
            found = self._read_synced(path)
            if found is None or found.owner != session or not found.data.startswith(prefix):
                return
            with suppress(*UNKNOWN_OUTCOME):
                self._once(lambda wait: wait.delete(path))
                return

    def delete_once(self, path: str) -> None:
        """Delete a znode, and never repeat the request: the second one could delete a znode that
        another client has created meanwhile."""
        try:
            self._once(lambda wait: wait.delete(path))
        except UNKNOWN_OUTCOME:
            self.sync(path)


def _read_synced(wait: Wait, path: str) -> Found | None:
    return wait.after_sync(path, lambda: wait.read(path))


def znode_of(data: bytes, stat: Any) -> Znode:
    return Znode(data, stat.version, stat.czxid, stat.ephemeralOwner)


def chunks(items: Sequence[Any], size: int) -> Iterable[Sequence[Any]]:
    return (items[start : start + size] for start in range(0, len(items), size))
