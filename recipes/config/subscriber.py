"""`ConfigSubscriber`: the configuration in force, or the last good one.

    with ConfigSubscriber(client, "/config/shop", Settings, file=Path("shop.json")) as config:
        config.wait(timeout=10)
        server.limit = config.value.rate
        config.add_listener(lambda new: server.set_limit(new.value.rate))

Each new revision is read whole, checked, and written to the file before programs see it. A revision
that is refused changes nothing: the last good one stays. It also stays while the servers cannot be
reached, even after a restart; `Freshness.STALE` then marks it.

The schema's refusal is final, so a subscriber without a value then looks in the history.  `accept`
may fail because a database is away, so the subscriber tries the same values again.
"""

import contextlib
import enum
import logging
import math
import threading
import time
from collections.abc import AsyncIterator, Callable
from pathlib import Path
from typing import Any, Final, Generic, Self, TypeVar

import attrs
from kazoo.client import KazooClient
from kazoo.exceptions import NoAuthError

from zkpy.formats.configurations import (
    HISTORY,
    Document,
    Report,
    history_name,
    kept_revisions,
)
from zkpy.recipes.config.document import (
    Good,
    Node,
    Published,
    decode_plain,
    decode_version,
    encode,
    published,
)
from zkpy.recipes.config.errors import (
    ConfigError,
    FormatError,
    NotPublishedError,
)
from zkpy.recipes.config.publisher import check_value
from zkpy.recipes.config.reports import Reporter
from zkpy.recipes.config.schema import Schema
from zkpy.recipes.config.store import load, save
from zkpy.recipes.config.unknown_keys import find_unknown_keys
from zkpy.recipes.shared.aio import NOTHING, awaitable
from zkpy.recipes.shared.hooks import has_login, is_forked
from zkpy.recipes.shared.listeners import tell
from zkpy.recipes.shared.loop import Loop
from zkpy.recipes.shared.running import Running
from zkpy.recipes.shared.wait import TRY_S, Found, TimeUp, Wait
from zkpy.recipes.shared.watches import Watch

log = logging.getLogger(__name__)

T = TypeVar("T")

_FIRST_PAUSE_S: Final = 1.0
_PAUSE_MAX_S: Final = 600.0
_PAUSE_WITHOUT_VALUE_MAX_S: Final = 30.0


class Freshness(enum.Enum):
    """How much a subscriber knows of the configuration in force."""

    EMPTY = "empty"
    """No configuration is known: none was published or could be read, and there is no copy."""
    STALE = "stale"
    """The last good configuration. Another may be in force, but was refused or cannot be read."""
    CURRENT = "current"
    """The value was in force when the server last answered, and a watch reports the next change."""


@attrs.frozen
class Refused:
    """A revision that is in force, but that the subscriber has refused, with the reason."""

    node: Node
    problem: str


class ConfigSubscriber(Running, Generic[T]):
    """Keeps the current value of one configuration in this process.

    Listeners and `accept` run in the subscriber's own thread.  They may block and may use the
    client: only the next revision of this configuration waits for them.

    `async for` yields the present revision, and then the latest one after each change, until
    `stop`."""

    def __init__(
        self,
        client: KazooClient,
        path: str,
        kind: type[T],
        *,
        file: Path | str | None = None,
        accept: Callable[[T], object] | None = None,
        plain: bool = False,
        name: str | None = None,
    ) -> None:
        """`file` holds the last good copy; each subscriber needs its own.  Without a file, a
        program that restarts has no value until a server answers.  `accept` is called with each new
        value first, and refuses it by raising.  It can try the value out, for example by opening a
        connection pool.  After an error it is called again, with growing pauses.

        With `plain`, the znode holds the values as a JSON object, which another tool writes.  The
        revision is then the znode's version plus 1.

        A subscriber with a `name` reports its revision, or why it has refused one, in an ephemeral
        znode.  Publishers, `zkpy config status` and the console show the reports."""
        self.client, self.path, self.schema = client, path.rstrip("/"), Schema(kind)
        self._file = None if file is None else Path(file)
        self._reporter = None if name is None else Reporter(client, self.path, name)
        self._logged_keys: set[str] = set()
        self._loop = Loop(
            client, f"config {self.path}", self._step, begin=self._begin, offline=self._try_copy
        )
        self._accept = None if accept is None else self._loop.callbacks.awaited(accept)
        self._plain = plain
        self._listeners: list[Callable[[Published[T]], object]] = []
        self._telling = threading.RLock()
        """Held while a listener is called. A listener may take long, so other threads do not wait
        for this."""
        self._good: Good[T] | None = None
        self._read_after = -1
        """The number of breaks before the read that confirmed our revision."""
        self.was_read = False
        """Whether the server has answered since the start, even if there was no configuration."""
        self._is_left_over = False
        """Whether the value is only that of an earlier start, which a new object would not have."""
        self.refused: Refused | None = None
        """The revision in force, if it was refused."""
        self._refused_data = b""
        self._copy: Good[T] | None = None
        """The file's copy, until `accept` has taken it or the server has a usable revision."""
        self._pause_s = 0.0
        self._retry_at: float | None = None
        """When `accept` gets the values again on which it has failed."""
        self._problem = ""
        """The reason in `refused`, for the report.  `reconsider` does not clear it."""
        self.store_problem: OSError | ConfigError | None = None
        """The error, if the file could not be written."""
        self._watch = Watch(client, self._loop.wake)

    # --- what is known ----------------------------------------------------------------------

    @property
    def value(self) -> T:
        """The last good value.  Raises NotPublishedError if there is none."""
        return self.published.value

    @property
    def revision(self) -> int:
        """The revision of `value`, or 0 if there is none."""
        good = self._good
        return 0 if good is None else good.published.revision

    @property
    def published(self) -> Published[T]:
        """Value and revision together. Raises NotPublishedError if there is none."""
        self._loop.warn_of_fork()
        good = self._good
        if good is None:
            raise NotPublishedError(f"{self.path} has no known configuration")
        return good.published

    @property
    def freshness(self) -> Freshness:
        """Whether `value` is known to be the one in force."""
        if self._good is None:
            return Freshness.EMPTY
        is_current = self._read_after == self._loop.breaks and self._loop.follows
        return Freshness.CURRENT if is_current else Freshness.STALE

    def wait(
        self, *, revision: int = 1, freshness: Freshness | None = None, timeout: float | None = None
    ) -> Published[T]:
        """Wait until the subscriber has `revision` or a later one, and has `freshness` if that is
        given.  Raises TimeUp, and CancelledError after `stop`.  Listeners must not call this."""

        def holds() -> bool:
            enough = self.revision >= revision and not self._is_left_over
            return enough and freshness in (None, self.freshness)

        self._loop.wait(holds, timeout)
        return self.published

    def wait_read(self, timeout: float | None = None) -> None:
        """Wait until the server has answered once.  Use this method in a program that can run
        without a configuration.  Raises the errors of `wait`."""
        self._loop.wait(lambda: self.was_read, timeout)

    def __aiter__(self) -> AsyncIterator[Published[T]]:
        return self._loop.changes(lambda: NOTHING if self._good is None else self._good.published)

    def add_listener(self, told: Callable[[Published[T]], object]) -> None:
        """Call `told` with each new revision, in order, and at once with the present one, if any.
        If revisions follow each other quickly, only the last is reported.  This method waits while
        another listener is being called."""
        # Not `awaited`: a task that adds a listener would wait for a thread that waits for a task.
        told = self._loop.callbacks.scheduled(told)
        with self._telling:
            self._listeners.append(told)
            good = self._good
            if good is not None:
                tell(told, good.published, self.path)

    def remove_listener(self, told: Callable[[Published[T]], object]) -> None:
        """Stop calling `told`.  A call that is in progress continues."""
        self._listeners.remove(told)

    # --- life ---------------------------------------------------------------------------------

    def start(self) -> None:
        """Load the copy from the file, if it is usable, and follow the server.  After a stop, the
        last value stays readable, but without a file `wait` waits for the server again."""
        self._loop.start()

    def _begin(self) -> None:
        self.was_read, self.refused = False, None
        self._reset_retries()
        if self._good is not None:
            self._is_left_over = self._file is None
        elif self._file is not None:
            self._copy = load(self._file, self.path, self.schema)
            self._try_copy()

    def stop(self) -> None:
        """Stop following the server. The value stays available, as stale."""
        self._loop.stop()
        self._watch.close()
        if self._reporter is not None and not is_forked(self.client):
            # If this thread cannot wait for the deletion, it continues in the background.
            with contextlib.suppress(TimeUp, RuntimeError), Wait(self.client, TRY_S) as wait:
                wait.done(self._reporter.withdraw())

    wait_async = awaitable(wait)
    wait_read_async = awaitable(wait_read)
    start_async = awaitable(start)
    stop_async = awaitable(stop)

    def __enter__(self) -> Self:
        self.start()
        return self

    def __exit__(self, kind: type[BaseException] | None, *failure: object) -> None:
        self.stop()

    def reconsider(self) -> None:
        """Check a refused revision again, at once."""
        self.refused = None
        self._loop.wake()

    def _try_copy(self) -> float | None:
        """Use the file's copy.  Returns the time until the next try, if one is needed."""
        copy = self._copy
        if copy is None:
            return None
        if self._time_to_retry() in (None, 0):
            if problem := self._try_out(copy):
                log.warning("%s: the copy in %s is refused: %s", self.path, self._file, problem)
            else:
                self._show(copy)
        return self._time_to_retry()

    # --- retries ------------------------------------------------------------------------------

    def _reset_retries(self) -> None:
        self._pause_s = 0.0
        self._retry_at = None

    def _next_pause(self) -> float | None:
        """Return the pause after a failure of `accept`.  A subclass gives up with None."""
        longest_s = _PAUSE_MAX_S if self._has_value() else _PAUSE_WITHOUT_VALUE_MAX_S
        self._pause_s = min(max(2 * self._pause_s, _FIRST_PAUSE_S), longest_s)
        return self._pause_s

    def _time_to_retry(self) -> float | None:
        if self._retry_at is None:
            return None
        return max(0.0, self._retry_at - time.monotonic())

    def _has_value(self) -> bool:
        return self._good is not None and not self._is_left_over

    # --- the loop -----------------------------------------------------------------------------

    def _step(self, wait: Wait) -> float | None:
        breaks = self._loop.breaks
        self._loop.sync(wait, self.path)
        found = wait.follow(wait.read, self.path, self._watch.of(self.path))
        is_current = found is not None and self._on_read(wait, found)
        with self._loop.change():
            self.was_read = True
            self._read_after = breaks if is_current else -1
            self._is_left_over &= not is_current
        if self._reporter is not None and found is not None and not self._loop.stopping:
            self._report(wait, self._reporter, found)
        if found is None or self._copy is not None:
            return self._try_copy()
        return self._time_to_retry()

    def _report(self, wait: Wait, reporter: Reporter, found: Found) -> None:
        version = found[1].version
        seen = version + 1 if self._plain else version
        values = None
        if self._problem:
            with contextlib.suppress(FormatError):  # The problem then quotes no value.
                values = self._decode(found).values
        reporter.send(wait, Report(reporter.name, self.revision, seen, self._problem), values)

    def _on_read(self, wait: Wait, found: Found) -> bool:
        """Whether our revision is now the one in force.

        What was read is in force, even if its revision is smaller than ours, as after a restore:
        a session never reads an older state than before, and a new session begins with a sync."""
        data, node = found[0], node_of(found[1])
        if not data and node.version == 0:
            self._problem = ""
            if self._copy is None:
                self._reset_retries()
            return self._good is None
        refused = self.refused
        if refused is None or (refused.node, self._refused_data) != (node, data):
            self._reset_retries()
        elif self._time_to_retry() != 0:
            return False
        good, problem = self._choose(wait, found)
        self._retry_at = None
        if good is not self._copy:
            self._copy = None
        is_ours = bool(good and self._good and good.document == self._good.document)
        if good is not None and not is_ours and (failure := self._try_out(good)):
            log.error("%s: revision %s is refused: %s", self.path, good.node.version, failure)
            good = None
            problem = problem or failure
        self._problem = problem
        with self._loop.change():
            self.refused = Refused(node, problem) if problem else None
            self._refused_data = data if problem else b""
            if is_ours and problem:  # The history has confirmed the value of an earlier start.
                self._is_left_over = False
        if good is not None and not is_ours:
            self._keep(good)
            self._show(good)
        return not problem

    def _choose(self, wait: Wait, found: Found) -> tuple[Good[T] | None, str]:
        """Return the revision to use, and the reason if it is not the one in force."""
        node = node_of(found[1])
        try:
            return self._examine(self._decode(found), node), ""
        except ConfigError as why:
            log.error("%s: version %s is refused: %s", self.path, node.version, why)
            return self._search_history(wait, node) or self._copy, str(why) or repr(why)

    def _decode(self, found: Found) -> Document:
        data, stat = found
        if self._plain:
            return decode_plain(data, stat.version, stat.mtime)
        return decode_version(data, stat.version)

    def _examine(self, document: Document, node: Node) -> Good[T]:
        """Check a revision with the schema.  Raises ConfigError."""
        if self._good is not None and self._good.document == document:
            return self._good
        return Good(Node(node.born, document.revision), document, published(document, self.schema))

    def _search_history(self, wait: Wait, node: Node) -> Good[T] | None:
        """If this subscriber has no value, return the newest revision that fits the schema and was
        not rolled back."""
        if self._plain or self._has_value():
            return None
        folder = f"{self.path}/{HISTORY}"
        try:
            revisions = kept_revisions(wait.children(folder) or [])
        except NoAuthError:
            log.warning("%s: this client may not look for an earlier revision", folder)
            return None
        restored = 0
        for revision in reversed(revisions):
            if restored and revision > restored:
                continue
            try:
                found = wait.read(f"{folder}/{history_name(revision)}")
                if found is not None:
                    document = decode_version(found[0], revision)
                    restored = document.restores
                    return self._examine(document, node)
            except (ConfigError, NoAuthError) as why:
                log.warning("%s: revision %s cannot be used: %r", folder, revision, why)
        return None

    def _try_out(self, good: Good[T]) -> str:
        """Call `accept`.  If it fails, plan the next try and return the reason."""
        values, value = good.document.values, good.published.value
        for key in find_unknown_keys(self.schema, values, value, self._logged_keys):
            self._logged_keys.add(key)
            log.warning("%s: the schema does not know the key %r, and ignores it", self.path, key)
        self._retry_at = None
        try:
            if self._accept is not None:
                check_value(self._accept, value, values)
        except ConfigError as why:
            if (pause_s := self._next_pause()) is not None:
                self._retry_at = time.monotonic() + pause_s
            return str(why) or repr(why)
        return ""

    def _keep(self, good: Good[T]) -> None:
        """Write the file. An error is logged and does not hold back the revision; the next revision
        is written again."""
        if self._file is None:
            return
        try:
            data = encode(good.document, math.inf)
            # Each user of this machine can read a znode that a client reads without a login.
            save(self._file, self.path, good.node, data, is_private=has_login(self.client))
        except (OSError, ConfigError) as why:
            log.error("%s: cannot write the copy %s: %s", self.path, self._file, why)
            self.store_problem = why
        else:
            self.store_problem = None

    def _show(self, good: Good[T]) -> None:
        log.info("%s: using revision %s", self.path, good.published.revision)
        self._copy = None
        with self._telling:
            with self._loop.change():
                self._good, self._is_left_over = good, False
            for told in list(self._listeners):
                tell(told, good.published, self.path)


def node_of(stat: Any) -> Node:
    return Node(int(stat.czxid), int(stat.version))
