"""Ephemeral nodes whose create may lose its answer, and their removal.

`SequentialNode` is found again by its unique name.  `SessionNode` exists once in each session.
`Removal` deletes a node in the background, however often its requests fail.
"""

import contextlib
import logging
import os
import uuid
from abc import ABC, abstractmethod
from collections.abc import Callable, Sequence
from typing import Any, Final

from kazoo.client import KazooClient
from kazoo.exceptions import ConnectionLoss, NoAuthError, NodeExistsError, NoNodeError

from zkpy.formats.contenders import NUMBER
from zkpy.recipes.shared.hooks import halt_if_forked, is_closed, module_lock
from zkpy.recipes.shared.session import Session
from zkpy.recipes.shared.wait import UNKNOWN_OUTCOME, Wait, check_size, session_of

log = logging.getLogger(__name__)

_PAUSED: Final[dict[tuple[int, KazooClient], list["Cleanup"]]] = {}
"""The cleanups that wait for another try, by process and client.  Each list has one thread."""
_MUTEX: Final = module_lock()


class SequentialNode:
    """An ephemeral, sequential node under `parent`, with a unique name, for one session.

    `prefix` is called with a fresh uuid, and returns the name up to its number.  `ensure` creates
    the parent if it is missing."""

    def __init__(
        self,
        client: KazooClient,
        parent: str,
        prefix: Callable[[uuid.UUID], str],
        data: bytes,
        ensure: Callable[[Wait, str], None] = Wait.create_missing,
    ) -> None:
        check_size(data)
        self._ensure = ensure
        self.client, self.parent, self.data = client, parent, data
        self.prefix = prefix(uuid.uuid4())
        self.name = ""
        """The node's name; empty until it is known."""
        self._session: int | None = None
        """The session that sent the create."""

    @property
    def path(self) -> str:
        return f"{self.parent}/{self.name}"

    @property
    def may_exist(self) -> bool:
        return self._session is not None

    @property
    def session_has_ended(self) -> bool:
        """Whether the session that created the node has ended, and the node with it."""
        return self.may_exist and session_of(self.client) not in (None, self._session)

    def create(self, wait: Wait) -> bool:
        """Create the node, or find it if a create was sent before; False if it does not exist.

        Raises kazoo's errors, and may be called again after them."""
        if not self.name:
            self.name = self._find(wait) if self.may_exist else self._create(wait)
        return bool(self.name)

    def _create(self, wait: Wait) -> str:
        self._session = session_of(self.client)
        if self._session is None:
            raise ConnectionLoss
        while True:
            try:
                return name_of(self._send(wait))
            except NoNodeError:
                self._ensure(wait, self.parent)

    def _send(self, wait: Wait) -> str:
        """Send the create, and return the new path."""
        return str(wait.result(self._ask(include_data=False)))

    def _ask(self, *, include_data: bool) -> Any:
        path = f"{self.parent}/{self.prefix}"
        return self.client.create_async(
            path, self.data, ephemeral=True, sequence=True, include_data=include_data
        )

    def _find(self, wait: Wait) -> str:
        """Sync, then look for the node.  Without the sync: the client reconnects to a member that
        lags behind the committed create, does not see the node, and creates another.  The first
        one stays as an orphan in front of all later contenders."""
        wait.sync(self.parent)
        return find_own(wait.children(self.parent) or [], self.prefix)

    def delete(self) -> "Removal":
        """Delete the node, whether or not it was created."""
        return Removal(self.client, self.parent, self.name, self.prefix if self.may_exist else "")


class SessionNode:
    """An ephemeral node under `parent`, with a new unique name in each session."""

    def __init__(
        self, client: KazooClient, parent: str, prefix: str = "", data: bytes = b""
    ) -> None:
        check_size(data)
        self.client, self.parent, self.prefix, self.data = client, parent, prefix, data
        self.name = ""
        """Empty if the node cannot exist."""
        self._named_in: int | None = None
        self.session: int | None = None
        """The session in which the node is known to exist."""

    @property
    def path(self) -> str:
        return f"{self.parent}/{self.name}"

    def create(self, wait: Wait, directories: Sequence[str] = ()) -> bool:
        """Create the node, unless this session has it.  True if it is new.  If the parent is
        missing, `directories` are created before it."""
        session = session_of(self.client)
        if session is None:
            # kazoo would queue the requests, and send them in the next session.
            raise ConnectionLoss
        if session == self.session:
            return False
        if session != self._named_in:
            self.name, self._named_in = f"{self.prefix}{uuid.uuid4().hex}", session
        while self.session != session:
            try:
                # After a lost answer it may exist.
                with contextlib.suppress(NodeExistsError):
                    wait.result(self.client.create_async(self.path, self.data, ephemeral=True))
                self.session = session
            except NoNodeError as missing:
                # kazoo's result keeps the error in a cycle, which must not keep the node's owner.
                missing.__traceback__ = None
                for directory in (*directories, self.parent):
                    wait.ensure(directory)
        return True

    def forget(self) -> None:
        """The node has gone: `create` makes another one."""
        self._named_in = self.session = None

    def delete(self) -> "Removal":
        """Delete the node, if it may exist.  `create` makes another one."""
        removal = Removal(self.client, self.parent, self.name)
        self.name = ""
        self.forget()
        return removal


def name_of(path: str) -> str:
    return path.rpartition("/")[2]


def find_own(children: list[str], prefix: str) -> str:
    """The child whose name is `prefix` and a number; empty if there is none."""
    own = (each for each in children if each.startswith(prefix))
    return next((each for each in own if NUMBER.fullmatch(each[len(prefix) :])), "")


class Cleanup(ABC):
    """Deletes a znode in the background, until it is gone, an ACL forbids it, or the client stops.

    kazoo queues requests while there is no connection, so each one may be sent at once."""

    def __init__(self, client: KazooClient, what: str) -> None:
        self.client, self.is_done = client, False
        self._what, self._links = what, list[Callable[[], None]]()
        self._session = Session.of(client)
        self._changes = self._session.changes
        self.has_failed = False

    def link(self, told: Callable[[], None]) -> None:
        """Call `told` when it is done, or has failed."""
        self._links.append(told)
        if self.is_done:
            told()

    @abstractmethod
    def start(self) -> None:
        """Send the first request.  Called again after an error."""

    def then(
        self, asked: Any, step: Callable[[Any], None], if_missing: Callable[[], None] | None = None
    ) -> None:
        """Call `step` with the answer, or `if_missing` if there is no such znode: by default, all
        is done then."""

        def go_on(answer: Any) -> None:
            if answer.exception is None:
                step(answer.value)
            elif if_missing is not None and isinstance(answer.exception, NoNodeError):
                if_missing()
            else:
                self.fail(answer.exception)

        asked.rawlink(go_on)

    def fail(self, why: Exception) -> None:
        """End, or start again.  SessionExpiredError proves no end: a subclass of the client, such
        as Patroni's, raises it while it reconnects.  After a real one, the znode is missing."""
        if isinstance(why, NoAuthError):
            log.warning("could not delete %s: %r", self._what, why)
        # While a client stops, kazoo calls this from the loop that fails all queued requests: to
        # send another one would never end.  The node is deleted with the session.
        has_stopped = is_closed(self.client) or not self.client.handler.running
        if has_stopped or isinstance(why, NoAuthError | NoNodeError):
            self.end()
        elif self._changes != self._session.changes:  # The error came from an earlier connection.
            self._changes = self._session.changes
            self.start()
        else:
            self._start_later(why)

    def _start_later(self, why: Exception) -> None:
        if not self.has_failed and not isinstance(why, UNKNOWN_OUTCOME):
            log.warning("cannot delete %s yet, and will try again: %r", self._what, why)
        self.has_failed = True
        for told in self._links:
            told()
        with _MUTEX:
            paused = _PAUSED.setdefault((os.getpid(), self.client), [])
            paused.append(self)
            is_first = len(paused) == 1
        if is_first:
            self.client.handler.spawn(_start_paused, self.client)

    def end(self, *ignored: object) -> None:
        self.is_done = True
        for told in self._links:
            told()


def _start_paused(client: KazooClient) -> None:
    with Wait(client) as wait:
        wait.pause()
    halt_if_forked(client)
    with _MUTEX:
        paused = _PAUSED.pop((os.getpid(), client), [])
    for cleanup in paused:
        cleanup.start()


class Removal(Cleanup):
    """Deletes an ephemeral node: `name`, or, if that is unknown, the one whose name is `prefix` and
    a number, after a sync and a look at the children.  Nothing to do if both are empty."""

    def __init__(self, client: KazooClient, parent: str, name: str, prefix: str = "") -> None:
        super().__init__(client, f"{parent}/{name or prefix}")
        self._parent, self._name, self._prefix = parent, name, prefix
        if name or prefix:
            self.start()
        else:
            self.end()

    def start(self) -> None:
        if self._name:
            self.then(self.client.delete_async(f"{self._parent}/{self._name}"), self.end)
        else:
            self.then(self.client.sync_async(self._parent), self._look)

    def _look(self, synced: object) -> None:
        self.then(self.client.get_children_async(self._parent), self._on_children)

    def _on_children(self, children: list[str]) -> None:
        self._name = find_own(children, self._prefix)
        if self._name:
            self.start()
        else:
            self.end()
