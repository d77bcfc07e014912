"""`ConfigPublisher`: publishes a new revision atomically.

    publisher = ConfigPublisher(client, "/config/shop", Settings, by="ops")
    publisher.publish(Settings(rate=10))
    publisher.change(lambda now: attrs.evolve(now, rate=20), note="more")
    publisher.rollback(1)

A publish is one multi. It writes the document at PATH, provided that the expected version is in
force; it adds a copy to history; and it deletes the oldest copies.
"""

import logging
import time
import uuid
from collections.abc import Awaitable, Callable
from contextlib import nullcontext
from typing import Any, Generic, TypeVar

import attrs
from kazoo.client import KazooClient, TransactionRequest
from kazoo.exceptions import BadVersionError, NodeExistsError, NoNodeError

from zkpy.recipes.config.document import (
    HISTORY,
    Document,
    Published,
    decode,
    encode,
    history_name,
    published,
    revision_of,
)
from zkpy.recipes.config.errors import (
    ConfigError,
    ConflictError,
    InvalidConfigError,
    NotPublishedError,
    OutcomeUnknownError,
)
from zkpy.recipes.config.schema import Schema
from zkpy.recipes.shared.aio import awaitable
from zkpy.recipes.shared.callbacks import Callbacks, awaited
from zkpy.recipes.shared.listeners import CALLBACK_ERRORS
from zkpy.recipes.shared.wait import Wait

log = logging.getLogger(__name__)

T = TypeVar("T")
R = TypeVar("R")
KEEP = 20
PURGED_AT_ONCE = 100
"""The most znodes of history that one publish deletes."""


@attrs.define
class Draft:
    """One publish, until it is carried out."""

    values: dict[str, Any]
    by: str
    note: str
    expected: int | None
    born: int | None = None
    """The czxid of the configuration that this publish has seen."""
    id: str = attrs.field(factory=lambda: uuid.uuid4().hex)
    sent: int = 0
    """The revision that was sent, while it may have been carried out."""

    def document(self, revision: int) -> Document:
        at = time.time_ns() // 1_000_000
        return Document(revision, self.id, at, self.by, self.note, self.values)


class ConfigPublisher(Generic[T]):
    """Publishes the revisions of one configuration.  Any number of publishers, in any number of
    processes, may share a path."""

    def __init__(
        self,
        client: KazooClient,
        path: str,
        kind: type[T],
        *,
        check: Callable[[T], object] | None = None,
        keep: int = KEEP,
        by: str = "",
        timeout: float | None = None,
    ) -> None:
        """`kind` is the class of the values: an attrs class, a dataclass or a model of pydantic.

        `check` is called before each publish; if it raises, the values are refused.  `keep` is the
        number of revisions in the history, including the one in force.  `by` names the publisher in
        each revision.  `timeout` limits each call, in seconds; a call then raises TimeUp."""
        if keep < 1:
            raise ValueError("keep must be at least 1")
        self.client, self.path, self.schema = client, path.rstrip("/"), Schema(kind)
        self._callbacks = Callbacks()
        self._check = None if check is None else self._callbacks.awaited(check)
        self._keep, self._by, self._timeout = keep, by, timeout
        self._history = f"{self.path}/{HISTORY}"

    # --- reading --------------------------------------------------------------------------

    def current(self) -> Published[T] | None:
        """Return the revision in force, or None before the first publish.  Raises FormatError if no
        publisher wrote the znode, and InvalidConfigError if the revision does not fit the
        schema."""
        data, _ = self._read(self.path)
        return published(decode(data), self.schema) if data else None

    def at(self, revision: int) -> Published[T]:
        """Return a revision from the history.  Raises NotPublishedError if it is not there, and the
        errors of `current`."""
        data, _ = self._read(f"{self._history}/{history_name(revision)}")
        if not data:
            raise NotPublishedError(f"{self.path} has no revision {revision} in its history")
        return published(decode(data), self.schema)

    def history(self) -> list[int]:
        """Return the numbers of the revisions that `at` can return, the oldest first."""
        return kept_revisions(self._call(self._names))

    # --- publishing -------------------------------------------------------------------------

    def publish(self, value: T, *, expected: int | None = None, note: str = "") -> int:
        """Publish a value, and return the number of its revision.

        With `expected`, the value is published only if that revision is in force, and otherwise the
        call raises ConflictError.  `expected=0` means that nothing has been published yet.  The
        call also raises InvalidConfigError, TooLargeError and OutcomeUnknownError.  After an
        unknown outcome, read the configuration before you publish again."""
        return self._publish(Draft(self._accept(value), self._by, note, expected))

    def change(self, edit: Callable[[T], T | Awaitable[T]], *, note: str = "") -> int:
        """Call `edit` with the value in force, and publish the value that it returns.  If another
        client publishes in the meantime, `edit` is called again with the newer value.  Raises the
        errors of `publish`, and NotPublishedError."""
        with Wait(self.client, self._timeout) as wait:
            while True:
                data, born = self._read(self.path, wait)
                if not data:
                    raise NotPublishedError(f"{self.path} has no value to change: publish one")
                now = published(decode(data), self.schema)
                values = self._accept(awaited(edit)(now.value))
                try:
                    return self._publish(Draft(values, self._by, note, now.revision, born), wait)
                except ConflictError as why:
                    log.debug("%s: edit is repeated: %s", self.path, why)

    def rollback(self, revision: int, *, note: str = "") -> int:
        """Publish the values of an earlier revision again, as a new revision.  They must pass this
        publisher's schema and `check`.  Raises the errors of `at` and `publish`."""
        return self.publish(self.at(revision).value, note=note or f"rollback to {revision}")

    current_async = awaitable(current)
    at_async = awaitable(at)
    history_async = awaitable(history)
    publish_async = awaitable(publish)
    change_async = awaitable(change)
    rollback_async = awaitable(rollback)

    def _accept(self, value: T) -> dict[str, Any]:
        values = self.schema.write(value)
        if self._check is not None:
            self._callbacks.start()
            check_value(self._check, value)
        return values

    # --- the loop ---------------------------------------------------------------------------

    def _call(self, step: Callable[[Wait], R], outer: Wait | None = None) -> R:
        """Take a step, within the timeout of `outer` if the step is part of a longer call."""
        with nullcontext(outer) if outer else Wait(self.client, self._timeout) as wait:
            return wait.persist(lambda: step(wait))

    def _publish(self, draft: Draft, outer: Wait | None = None) -> int:
        return self._call(lambda wait: self._attempt(wait, draft), outer)

    def _attempt(self, wait: Wait, draft: Draft) -> int:
        """Publish; start again if the answer was lost, or another client was faster."""
        while True:
            in_force, born = self._in_force(wait)
            if draft.born not in (None, born):
                if draft.sent:
                    raise OutcomeUnknownError(f"{self.path} was deleted during the publish")
                if draft.expected:
                    raise ConflictError(draft.expected, in_force)
            draft.born, was_sent = born, draft.sent
            if draft.sent and self._has_landed(wait, draft, in_force):
                return draft.sent
            if draft.expected not in (None, in_force):
                raise ConflictError(draft.expected or 0, in_force)
            try:
                return self._commit(wait, draft, in_force)
            except (BadVersionError, NoNodeError, NodeExistsError) as why:
                log.debug("%s: tried again after %r", self.path, why)
                draft.sent = was_sent and draft.sent

    def _in_force(self, wait: Wait) -> tuple[int, int]:
        """The version in force and the czxid, after a sync: a server that lags behind may not show
        our own publish."""
        wait.sync(self.path)
        while (stat := wait.result(self.client.exists_async(self.path))) is None:
            wait.ensure(self._history)
        return stat.version, stat.czxid

    def _has_landed(self, wait: Wait, draft: Draft, in_force: int) -> bool:
        """Whether the revision that was sent is this draft's. If it is not there yet, it is sent
        again under the same condition. If the first request is still on its way, one of the two is
        carried out, and both are equal."""
        if in_force < draft.sent:
            return False
        found = wait.read(f"{self._history}/{history_name(draft.sent)}")
        if found is None:
            raise OutcomeUnknownError(f"{self.path}: revision {draft.sent} is not in history")
        if decode(found[0]).id == draft.id:
            return True
        draft.sent = 0
        return False

    def _commit(self, wait: Wait, draft: Draft, in_force: int) -> int:
        revision = in_force + 1
        data = encode(draft.document(revision))
        names = self._names(wait)
        request = TransactionRequest(self.client)
        request.set_data(self.path, data, in_force)
        for name in names_to_purge(names, revision, self._keep):
            request.delete(f"{self._history}/{name}")
        request.create(f"{self._history}/{history_name(revision)}", data)
        draft.sent = revision
        wait.commit(request)
        return revision

    def _names(self, wait: Wait) -> list[str]:
        names = wait.children(self._history)
        if names is None:
            wait.ensure(self._history)
        return names or []

    def _read(self, path: str, outer: Wait | None = None) -> tuple[bytes, int | None]:
        """The data and the czxid."""

        def read(wait: Wait) -> tuple[bytes, int | None]:
            wait.sync(path)
            found = wait.read(path)
            return (found[0], found[1].czxid) if found else (b"", None)

        return self._call(read, outer)


def check_value(check: Callable[[T], object], value: T) -> None:
    """Call `check`. Raises InvalidConfigError for any error that it raises."""
    try:
        check(value)
    except ConfigError:
        raise
    except CALLBACK_ERRORS as why:
        raise InvalidConfigError([str(why) or repr(why)]) from why


def kept_revisions(names: list[str]) -> list[int]:
    return sorted(each for each in map(revision_of, names) if each is not None)


def names_to_purge(names: list[str], revision: int, keep: int) -> list[str]:
    """The names to delete so that `keep` remain with this revision: the oldest first, and any that
    is in the way of this revision's name."""
    known = [each for each in kept_revisions(names) if each <= revision - keep]
    stray = [each for each in kept_revisions(names) if each >= revision]
    return [history_name(each) for each in stray + known][:PURGED_AT_ONCE]
