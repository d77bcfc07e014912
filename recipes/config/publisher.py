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
from contextlib import nullcontext, suppress
from typing import Any, Generic, TypeVar

import attrs
from kazoo.client import KazooClient, TransactionRequest
from kazoo.exceptions import BadVersionError, NoAuthError, NodeExistsError, NoNodeError

from zkpy.formats.configurations import (
    HISTORY,
    KEEP,
    Document,
    Report,
    history_name,
    kept_revisions,
    names_to_purge,
)
from zkpy.formats.configurations import PURGED_AT_ONCE as PURGED_AT_ONCE
from zkpy.recipes.config.document import Published, decode, encode, published
from zkpy.recipes.config.errors import (
    ConfigError,
    ConflictError,
    FormatError,
    InvalidConfigError,
    NotPublishedError,
    OutcomeUnknownError,
)
from zkpy.recipes.config.protection import Protection
from zkpy.recipes.config.reports import read_reports
from zkpy.recipes.config.schema import Schema, without_secrets
from zkpy.recipes.config.unknown_keys import keep_unknown_keys
from zkpy.recipes.shared.aio import awaitable
from zkpy.recipes.shared.callbacks import Callbacks, awaited
from zkpy.recipes.shared.listeners import CALLBACK_ERRORS
from zkpy.recipes.shared.wait import Found, Wait

log = logging.getLogger(__name__)

T = TypeVar("T")
R = TypeVar("R")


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
    base: bytes = b""
    """The document that `change` has read."""
    restores: int = 0

    def document(self, revision: int) -> Document:
        at = time.time_ns() // 1_000_000
        return Document(
            revision, self.id, at, self.by, self.note, self.values, restores=self.restores
        )


@attrs.frozen
class _Stored:
    """What a publish needs to know about the configuration on the server."""

    data: bytes
    """The document, if the publish builds on it."""
    born: int
    revision: int
    protection: Protection
    copies: list[str] | None
    """The names in the history, or None if its folder is missing."""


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
        """`kind` is the class of the values: an attrs class, a dataclass, a model of pydantic, or
        `dict`.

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
        data = self._read(self.path)
        return published(decode(data), self.schema) if data else None

    def at(self, revision: int) -> Published[T]:
        """Return a revision from the history.  Raises NotPublishedError if it is not there, and the
        errors of `current`."""
        return published(self._read_copy(revision), self.schema)

    def history(self) -> list[int]:
        """Return the numbers of the revisions that `at` can return, the oldest first."""
        return kept_revisions(self._call(lambda wait: wait.children(self._history) or []))

    def subscribers(self) -> list[Report]:
        """Return the reports of the running subscribers that have a name, sorted by name."""
        reports = self._call(lambda wait: read_reports(wait, self.path))
        return sorted(reports.values(), key=lambda report: report.name)

    # --- publishing -------------------------------------------------------------------------

    def publish(self, value: T, *, expected: int | None = None, note: str = "") -> int:
        """Publish a value, and return the number of its revision.

        With `expected`, the value is published only if that revision is in force, and otherwise the
        call raises ConflictError.  The keys of that revision that the schema does not know are
        kept.  `expected=0` means that nothing has been published yet.

        The call also raises InvalidConfigError, TooLargeError and OutcomeUnknownError.  After an
        unknown outcome, read the configuration before you publish again."""
        return self._publish(Draft(self._accept(value), self._by, note, expected))

    def change(self, edit: Callable[[T], T | Awaitable[T]], *, note: str = "") -> int:
        """Call `edit` with the value in force, and publish the value that it returns.  If another
        client publishes in the meantime, `edit` is called again with the newer value.  Keys that
        the schema does not know are kept.  Raises NotPublishedError and the errors of `publish`."""
        with Wait(self.client, self._timeout) as wait:
            while True:
                found = wait.persist(lambda: self._read_synced(wait, self.path))
                if found is None or not found[0]:
                    raise NotPublishedError(f"{self.path} has no value to change: publish one")
                data, stat = found
                values = self._accept(awaited(edit)(self.schema.read(decode(data).values)))
                draft = Draft(values, self._by, note, stat.version, stat.czxid, base=data)
                try:
                    return self._publish(draft, wait)
                except ConflictError as why:
                    log.debug("%s: edit is repeated: %s", self.path, why)

    def rollback(self, revision: int, *, expected: int | None = None, note: str = "") -> int:
        """Publish the values of an earlier revision again, as a new revision.  They must pass this
        publisher's schema and `check`.  `expected` works as in `publish`.  Raises the errors of
        `at` and `publish`."""
        values = self._read_copy(revision).values
        self._run_check(self.schema.read(values), values)
        note = note or f"rollback to {revision}"
        return self._publish(Draft(values, self._by, note, expected, restores=revision))

    current_async = awaitable(current)
    at_async = awaitable(at)
    history_async = awaitable(history)
    subscribers_async = awaitable(subscribers)
    publish_async = awaitable(publish)
    change_async = awaitable(change)
    rollback_async = awaitable(rollback)

    def _accept(self, value: T) -> dict[str, Any]:
        values = self.schema.write(value)
        self._run_check(value, values)
        return values

    def _run_check(self, value: T, values: dict[str, Any]) -> None:
        if self._check is not None:
            self._callbacks.start()
            check_value(self._check, value, values)

    # --- the loop ---------------------------------------------------------------------------

    def _call(self, step: Callable[[Wait], R], outer: Wait | None = None) -> R:
        """Take a step, within the timeout of `outer` if the step is part of a longer call."""
        with nullcontext(outer) if outer else Wait(self.client, self._timeout) as wait:
            return wait.persist(lambda: step(wait))

    def _publish(self, draft: Draft, outer: Wait | None = None) -> int:
        try:
            revision = self._call(lambda wait: self._attempt(wait, draft), outer)
        except NoAuthError:
            raise NoAuthError(
                f"a publisher needs the permissions READ and WRITE on {self.path}, READ, CREATE and"
                f" DELETE on {self._history}, and CREATE above a znode that does not exist yet"
            ) from None
        log.info("%s: published revision %s", self.path, revision)
        return revision

    def _attempt(self, wait: Wait, draft: Draft) -> int:
        """Publish; start again if the answer was lost, or another client was faster."""
        while True:
            stored = self._read_stored(wait, draft)
            in_force, born = stored.revision, stored.born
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
                return self._commit(wait, draft, stored)
            except (BadVersionError, NoNodeError, NodeExistsError) as why:
                if draft.base and not was_sent and isinstance(why, BadVersionError):
                    raise ConflictError(in_force, in_force + 1) from why  # `change` reads again.
                log.debug("%s: tried again after %r", self.path, why)
                draft.sent = was_sent and draft.sent

    def _read_stored(self, wait: Wait, draft: Draft) -> _Stored:
        """Read the configuration, or create its znode.  The reads follow a sync, because a server
        that lags behind may not show our own publish."""
        while True:
            syncing = self.client.sync_async(self.path)
            reading = None
            if draft.expected and not draft.base:
                reading = self.client.get_async(self.path)
            reading_acl = self.client.get_acls_async(self.path)
            copies = wait.children(self._history)
            wait.result(syncing)
            try:
                acl, stat = wait.result(reading_acl)
                data = draft.base
                if reading is not None:
                    data, stat = wait.result(reading)
            except NoNodeError:
                wait.ensure(self.path)
                continue
            protection = Protection(self.client, self.path, acl)
            return _Stored(data or b"", stat.czxid, stat.version, protection, copies)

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

    def _commit(self, wait: Wait, draft: Draft, stored: _Stored) -> int:
        revision = stored.revision + 1
        document = draft.document(revision)
        if stored.data:
            # The caller cannot have built on a revision that its schema cannot read.
            with suppress(FormatError, InvalidConfigError):
                values = keep_unknown_keys(self.schema, decode(stored.data).values, draft.values)
                document = attrs.evolve(document, values=values)
        data = encode(document)
        if stored.copies is None:
            stored.protection.create_folder(wait, HISTORY)
        stored.protection.extend(wait, stored.copies or [])
        request = TransactionRequest(self.client)
        request.set_data(self.path, data, stored.revision)
        for name in names_to_purge(stored.copies or [], revision, self._keep):
            request.delete(f"{self._history}/{name}")
        request.create(f"{self._history}/{history_name(revision)}", data, stored.protection.acl)
        draft.sent = revision
        wait.commit(request)
        return revision

    def _read_copy(self, revision: int) -> Document:
        data = self._read(f"{self._history}/{history_name(revision)}")
        if not data:
            raise NotPublishedError(f"{self.path} has no revision {revision} in its history")
        return decode(data)

    def _read(self, path: str) -> bytes:
        found = self._call(lambda wait: self._read_synced(wait, path))
        return found[0] if found else b""

    def _read_synced(self, wait: Wait, path: str) -> Found | None:
        return wait.after_sync(path, lambda: wait.read(path))


def check_value(check: Callable[[T], object], value: T, plain: object = None) -> None:
    """Call `check`.  Raises InvalidConfigError for any error that it raises, without the secrets in
    `plain`, which is the value's plain form."""
    try:
        check(value)
    except CALLBACK_ERRORS as why:
        problems = [str(why) or repr(why)]
        redacted = without_secrets(problems, plain, type(value))
        if redacted != problems:
            raise InvalidConfigError(redacted) from None
        if isinstance(why, ConfigError):
            raise
        raise InvalidConfigError(problems) from why
