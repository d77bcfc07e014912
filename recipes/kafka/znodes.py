"""`Znodes`: reads in batches, and transactions, over one KazooClient.

It repeats reads when their connection breaks.  It does not repeat writes, since they may have been
carried out; the caller has to find out.  After an expired session each call raises
SessionExpiredError, and the caller has to start again.
"""

import logging
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from typing import Any, Final

import attrs
from kazoo.client import KazooClient, TransactionRequest
from kazoo.exceptions import ConnectionLoss, NodeExistsError, NoNodeError, OperationTimeoutError
from kazoo.retry import InterruptedError, KazooRetry

from zkpy.recipes.shared.children import Followed, K, T
from zkpy.recipes.shared.wait import Wait, raise_first, refuse_forked

log = logging.getLogger(__name__)

Watch = Callable[..., None]
MOST_IN_FLIGHT: Final = 500
"""The number of requests that are sent before the first answer is awaited."""
MOST_OPERATIONS: Final = 200
"""The limit for one transaction, which keeps it far below a server's limit of a megabyte."""
UNKNOWN_OUTCOME: Final[tuple[type[Exception], ...]] = (ConnectionLoss, OperationTimeoutError)
"""Unlike in `recipes.shared`, without the end of a session: the caller has to start again then."""


class SomebodyElse(Exception):
    """An ephemeral znode belongs to another live session."""

    def __init__(self, path: str, session: int) -> None:
        super().__init__(f"{path} belongs to session 0x{session & (1 << 64) - 1:x}")
        self.path, self.session = path, session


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
    """Reads and writes Kafka's znodes through one client, until `close` is called."""

    def __init__(self, client: KazooClient, stopping: Callable[[], bool] = bool) -> None:
        self.client = client
        self._stopping = stopping
        self._closed = False

    def close(self) -> None:
        """Send no further requests.  A call in progress raises InterruptedError at its next
        request."""
        self._closed = True

    def _check_open(self) -> None:
        if self._closed:
            raise InterruptedError("closed: no further requests are sent")
        refuse_forked(self.client)

    def _again(self, call: Callable[..., Any], *args: Any, **kwargs: Any) -> Any:
        """Call with retries.  InterruptedError if this is stopping, and there is no connection."""
        self._check_open()
        retry = KazooRetry(
            max_tries=-1,
            delay=0.02,
            max_delay=0.5,
            ignore_expire=False,
            interrupt=lambda: self._closed or self._stopping(),
        )
        return retry(call, *args, **kwargs)

    @property
    def session(self) -> int | None:
        """The id of the current session, or None without a connection."""
        identity = self.client.client_id
        return int(identity[0]) if identity and self.client.connected else None

    # Reads.

    def read(self, path: str, watch: Watch | None = None) -> Znode | None:
        """Read a znode, or return None if it does not exist.  The watch is set in either case."""
        return self.read_all([path], watch)[path]

    def read_all(self, names: Iterable[str], watch: Watch | None = None) -> dict[str, Znode | None]:
        """Read many znodes at once.  The watch is set on the znodes that exist.  If there is only
        one name, the watch is set even if that znode is missing."""
        wanted = list(dict.fromkeys(names))
        found: dict[str, Znode | None] = {}
        for part in chunks(wanted, MOST_IN_FLIGHT):
            found |= self._again(self._read_part, part, watch)
        if watch is not None and len(wanted) == 1 and found[wanted[0]] is None:
            return self._watch_absent(wanted[0], watch)
        return found

    def follow(self, nodes: Followed[K, T], keys: Iterable[K]) -> dict[K, T]:
        """Read those of the znodes that have changed since the last call, and return all."""
        wanted = list(keys)

        def read() -> dict[K, T]:
            with Wait(self.client) as wait:
                return nodes.read(wait, wanted)

        found: dict[K, T] = self._again(read)
        return found

    def _read_part(self, names: Sequence[str], watch: Watch | None) -> dict[str, Znode | None]:
        asked = [self.client.get_async(name, watch=watch) for name in names]
        return {name: _znode(each) for name, each in zip(names, asked, strict=True)}

    def _watch_absent(self, path: str, watch: Watch) -> dict[str, Znode | None]:
        appeared = self._again(self.client.exists, path, watch=watch) is not None
        return {path: self.read(path, watch) if appeared else None}

    def children(self, path: str, watch: Watch | None = None) -> list[str]:
        """Return the sorted children of a znode, or an empty list if the znode is missing.  The
        watch then waits for its creation."""
        while True:
            try:
                return sorted(self._again(self.client.get_children, path, watch=watch))
            except NoNodeError:
                if watch is None or self._again(self.client.exists, path, watch=watch) is None:
                    return []

    # Writes.

    def transaction(self) -> TransactionRequest:
        """Begin a transaction, which `commit` sends."""
        return self.client.transaction()

    def commit(self, transaction: TransactionRequest) -> list[Any]:
        """Send a transaction and return its results, which include exceptions if it was refused.
        After ConnectionLoss it may have been carried out or not."""
        self._check_open()
        return list(transaction.commit())

    def ensure(self, path: str) -> None:
        """Create a persistent znode and its parents, unless they exist.

        Its data is null, not empty: Kafka parses all data that is not null."""
        self._again(self._create_missing, path)

    def _create_missing(self, path: str) -> None:
        if self.client.exists(path) is None:
            with suppress(NodeExistsError):
                self.client.create(path, None, makepath=True)

    def sync(self, path: str) -> None:
        """Wait until the server has all earlier writes, including those of broken connections."""
        self._again(self.client.sync, path)

    def create_ephemeral(self, path: str, data: bytes, earlier: Iterable[int] = ()) -> Znode:
        """Create an ephemeral znode of the present session, like Kafka: one transaction creates and
        sets it.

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
            raise_first(self.commit(transaction), but=(NodeExistsError,))
        except UNKNOWN_OUTCOME:
            self.sync(path)
        return self.read(path)

    def remove_own(self, path: str, prefix: bytes = b"") -> None:
        """Delete an ephemeral znode of the present session, but never one of another session.

        If several workers share a session, `prefix` is the start of this worker's data.  Raises
        ConnectionLoss without a connection: the znode may then remain."""
        session = self.session
        if session is None:
            raise ConnectionLoss
        while True:
            found = self.read(path)
            if found is None or found.owner != session or not found.data.startswith(prefix):
                return
            self.delete_once(path)

    def delete_once(self, path: str) -> None:
        """Delete a znode, and never repeat the request: the second one could delete a znode that
        another client has created meanwhile."""
        self._check_open()
        try:
            self.client.delete(path)
        except NoNodeError:
            return
        except UNKNOWN_OUTCOME:
            self.sync(path)


def _znode(asked: Any) -> Znode | None:
    try:
        data, stat = asked.get()
    except NoNodeError:
        return None
    return znode_of(None, data or b"", stat)


def znode_of(key: object, data: bytes, stat: Any) -> Znode:
    return Znode(data, stat.version, stat.czxid, stat.ephemeralOwner)


def chunks(items: Sequence[Any], size: int) -> Iterable[Sequence[Any]]:
    return (items[start : start + size] for start in range(0, len(items), size))
