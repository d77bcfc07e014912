"""`ServiceRegistration`: keeps one instance registered through broken connections and sessions.

    registration = ServiceRegistration(client, "/services", ServiceInstance("orders", "h1", 8080))
    registration.register(timeout=10)
    registration.put_in_service(False)      # stays registered, but gets no calls
    registration.deregister()

Other programs could use the same name for their znode. The session that owns the znode decides: it
is the present session, or an earlier one of this object, whose znode is replaced, or another
program's, whose znode is left alone.
"""

import asyncio
import logging
import os
import time
from collections.abc import Callable
from typing import Any, Final, Self

import attrs
from kazoo.client import KazooClient, TransactionRequest
from kazoo.exceptions import (
    BadVersionError,
    CancelledError,
    ConnectionLoss,
    NodeExistsError,
    NoNodeError,
)

from zkpy.formats.instances import CLASS
from zkpy.recipes.membership.departures import Departures
from zkpy.recipes.registry.forms import OTHER, Forms
from zkpy.recipes.registry.instance import (
    ServiceInstance,
    ServiceType,
    departures_of,
    encode,
    is_inherited,
    new_id,
    with_id,
)
from zkpy.recipes.registry.payload import form_of, like
from zkpy.recipes.shared.aio import awaitable
from zkpy.recipes.shared.errors import describe_owner
from zkpy.recipes.shared.hooks import is_forked
from zkpy.recipes.shared.loop import END_S, Loop
from zkpy.recipes.shared.running import LEAVE_S, Running, patience
from zkpy.recipes.shared.wait import NO_ROOM, Found, TimeUp, Wait, is_closed, no_try, session_of
from zkpy.recipes.shared.watches import Watch

log = logging.getLogger(__name__)

EVERY_S: Final = 5.0
MOVED: Final = (NoNodeError, NodeExistsError, BadVersionError)
"""Another client was faster: read the znode again."""


class SomebodyElseError(Exception):
    """Another session has registered the instance's id.  `session` names that session, and is 0 if
    the znode is not ephemeral."""

    def __init__(self, path: str, session: int | None = None) -> None:
        self.path, self.session, text = describe_owner(path, session)
        super().__init__(text)


class ServiceRegistration(Running):
    """Keeps one instance registered, from `register` to `deregister` or for the length of a `with`
    block.  It may be made before a fork, and may register again after `deregister`."""

    def __init__(
        self,
        client: KazooClient,
        base: str,
        instance: ServiceInstance,
        *,
        health: Callable[[], object] | None = None,
        every: float = EVERY_S,
    ) -> None:
        """`health` is called every `every` seconds, in this registration's thread, which it must
        not block. While it raises or returns a false value, the instance is out of service."""
        check_kind(instance)
        self.client = client
        self.path = f"{base.rstrip('/')}/{instance.name}/{instance.id}"
        self._loop = Loop(
            client, f"instance {self.path}", self._step, self._on_broken, begin=self._begin
        )
        self._health = None if health is None else self._loop.callbacks.awaited(health)
        self._given, self._process = instance, os.getpid()
        self._every, self._is_healthy = every, True
        self._others: set[str] = set()
        """The forms of payload that other programs use in the service."""
        self._instance = stamp(instance)
        self._wanted = encode(self._instance)
        self._there: bytes | None = None
        """The data of our znode when it was last read."""
        self._present_in: int | None = None
        """The session in which our znode was last seen, for the log."""
        self._is_outdated = True
        """Whether the znode has to be read again."""
        self._reading: Any = None
        """A read of the znode that has shared the round trip of another request."""
        self._breaks = -1
        self._sessions: dict[int, None] = {}
        """The sessions in which a create was sent."""
        self._unsure = False
        """Whether a create may have been sent in another session than these."""
        self._started, self._leaving = False, False
        self.rival: int | None = None
        """The session of another program that has registered this id, if any."""
        self._watch = Watch(client, self._on_change)
        self._forms = Forms(self._loop, self.path.rpartition("/")[0])
        self._departures = Departures(client, departures_of(self.path.rpartition("/")[0]))

    # --- what is known ----------------------------------------------------------------------

    @property
    def instance(self) -> ServiceInstance:
        """The instance as other clients should see it."""
        return self._instance if self._is_healthy else self._instance.put_in_service(False)

    @property
    def present(self) -> bool:
        """Whether other clients see the instance in its latest form, as far as this object
        knows."""
        is_known = self._there == self._wanted and not self._is_outdated
        is_now = self._loop.follows and self._breaks == self._loop.breaks
        return is_known and is_now and not self._leaving

    def wait(self, timeout: float | None = None) -> None:
        """Wait until the instance is present.  Raises TimeUp, and CancelledError after
        `deregister`."""
        self._loop.wait(lambda: self.present, timeout)

    # --- what it is to be ---------------------------------------------------------------------

    def register(self, timeout: float | None = None, *, patient: bool = False) -> None:
        """Register, and wait until the instance is present.  If another session has registered the
        id, the call gives up and raises SomebodyElseError.

        With `patient`, it waits until the other registration has ended.  This is for a program with
        a fixed id that was restarted before its last session has expired.  After `timeout` seconds
        the call raises TimeUp, but the object keeps trying until `deregister`.  If its task is
        cancelled, it deregisters."""
        rival: int | None = None

        def is_decided() -> bool:
            nonlocal rival
            rival = self.rival
            return self.present or (rival is not None and not patient)

        if self._leaving and not self._loop.stopping:
            self._end(END_S)  # The last `deregister` has had no confirmation.
        self._loop.start()
        try:
            self._loop.wait(is_decided, timeout)
        except asyncio.CancelledError:
            self.deregister(0)
            raise
        if rival is not None and not patient:
            # The other registration may have gone in the meantime, and ours may be there.
            self.deregister()
            raise SomebodyElseError(self.path, rival)

    def update(self, instance: ServiceInstance) -> None:
        """Change the registered instance.  Call `wait` to wait until other clients can see the
        change."""
        with self._loop.change():
            if instance.id == self._given.id != self._instance.id:
                instance = with_id(instance, self._instance.id)
            if (instance.name, instance.id) != (self._instance.name, self._instance.id):
                raise ValueError("name and id cannot change: register a new instance")
            check_kind(instance)
            self._show(attrs.evolve(instance, registered_at=self._instance.registered_at))
        self._loop.wake()

    def put_in_service(self, flag: bool) -> None:
        """Put the instance in or out of service; it stays registered."""
        with self._loop.change():
            self.update(self._instance.put_in_service(flag))

    def deregister(self, timeout: float | None = LEAVE_S) -> bool:
        """Remove the instance, and return whether the server has confirmed that within `timeout`
        seconds.  If not, the znode is deleted with the next connection or when its session ends.
        `health` must not call this."""
        if not self._started:
            return True
        if is_forked(self.client):
            return False  # The instance is the parent's.
        if not self._leaving:
            self._leaving = True
            self._loop.interrupt()  # A scout may be reading thousands of instances.
        if is_closed(self.client):
            self._end(timeout)
        try:
            self._loop.wait(lambda: False, no_try(timeout))
        except TimeUp:
            log.info("%s: no confirmation yet that the znode is deleted", self.path)
            return False
        except CancelledError:
            self._end(timeout)
        return True

    wait_async = awaitable(wait)
    register_async = awaitable(register)
    deregister_async = awaitable(deregister)

    def __enter__(self) -> Self:
        self.register()
        return self

    def __exit__(self, kind: type[BaseException] | None, *failure: object) -> None:
        self.deregister(patience(kind))

    def _show(self, instance: ServiceInstance) -> None:
        shown = instance if self._is_healthy else instance.put_in_service(False)
        self._wanted, self._instance = encode(self._written(shown)), instance

    def _written(self, shown: ServiceInstance) -> ServiceInstance:
        others = [{CLASS: each} for each in self._others]
        return attrs.evolve(shown, payload=like(shown.payload, others, shown.id, shown.name))

    def _end(self, timeout: float | None = None) -> None:
        """`timeout` limits the wait for a health check that blocks the thread."""
        # Stop the loop first: a step in progress would set watches again.
        self._loop.stop(timeout)
        self._watch.close()
        self._forms.close()
        self._there = self._present_in = None

    # --- the loop -----------------------------------------------------------------------------

    def _begin(self) -> None:
        """Each registration warms up anew."""
        instance, service = self._instance, self.path.rpartition("/")[0]
        is_elsewhere = self._process != os.getpid()
        if self._started or is_elsewhere:
            instance = stamp(attrs.evolve(instance, registered_at=self._given.registered_at))
        self._started, self._leaving, self.rival = True, False, None
        self._show(instance)
        if is_elsewhere:
            self._process, self._forms = os.getpid(), Forms(self._loop, service)
            if is_inherited(instance.id):
                self._take_new_id()

    def _take_new_id(self) -> None:
        """Replace a random id that other processes have too, since it was made before a fork."""
        with self._loop.change():
            self._show(with_id(self._instance, new_id()))
            self.path = f"{self.path.rpartition('/')[0]}/{self._instance.id}"

    def _on_broken(self) -> None:
        """The znode may have gone with the session, so it has to be read again."""
        self._is_outdated = True
        self._forms.close()
        if self._leaving and is_closed(self.client):
            self._end()

    def _on_change(self) -> None:
        self._is_outdated = True
        self._loop.wake()

    def _step(self, wait: Wait) -> float | None:
        if self._leaving:
            self._withdraw(wait)
            return None
        self._check_health()
        self._loop.sync(wait, self.path, lambda: self._read_ahead(wait))
        self._match_others(wait)
        wanted, breaks = self._wanted, self._loop.breaks
        try:
            is_ours = self._hold(wait, wanted)
        except MOVED as why:
            log.debug("%s: read again after %r", self.path, why)
            # The server of this connection may lag behind the client that was faster.
            wait.sync(self.path)
            is_ours, self._is_outdated = False, True
            self._loop.wake()
        with self._loop.change():
            self._breaks = breaks if is_ours else -1
        if wanted is not self._wanted:
            self._loop.wake()
        return None if self._health is None else self._every

    def _read_ahead(self, wait: Wait) -> None:
        self._reading = self._send_read()
        self._match_others(wait)

    def _send_read(self) -> Any:
        # Reset before the read: the watch fires for changes after it.
        self._is_outdated, self._there = False, None
        return self.client.get_async(self.path, self._watch.of(self.path))

    def _check_health(self) -> None:
        if self._health is None:
            return
        is_healthy = self._ask_health(self._health)
        if is_healthy != self._is_healthy:
            log.warning("%s is %s", self.path, "healthy again" if is_healthy else "not healthy")
        with self._loop.change():
            self._is_healthy = is_healthy
            self._show(self._instance)

    def _ask_health(self, health: Callable[[], object]) -> bool:
        try:
            return bool(health())
        except Exception as why:
            log.info("%s: its health check failed: %r", self.path, why)
            return False

    def _hold(self, wait: Wait, wanted: bytes) -> bool:
        """Whether the znode is ours and has these data. Raises the errors in MOVED."""
        if self._there == wanted and not self._is_outdated:
            return True
        session = self._session()
        reading, self._reading = self._reading, None
        if reading is None or self._is_outdated:
            reading = self._send_read()
        found = wait.found(reading)
        owner = None if found is None else int(found[1].ephemeralOwner)
        if self._present_in not in (None, owner):
            reason = "its znode was deleted"
            if session != self._present_in:
                reason = "its session has ended"
            log.warning("%s has lost its registration: %s", self.path, reason)
            self._present_in = None
        rival = None if owner is None or self._is_mine(owner) else owner
        # Not earlier: the parent that made the instance may look for its id.
        if rival is not None and is_inherited(self._instance.id):
            self._take_new_id()
            self._loop.wake()
            return False
        self._set_rival(rival)
        if rival is not None:
            return False
        if found is not None and owner == session and found[0] == wanted:
            if self._present_in != session:
                log.info("%s is registered", self.path)
            self._there, self._present_in = wanted, session
            return True
        if found is None:
            self._create(wait, session, wanted)
            return self._hold(wait, wanted)
        self._put(wait, session, wanted, found)
        # The next step reads the result.
        self._is_outdated = True
        self._loop.wake()
        return False

    def _put(self, wait: Wait, session: int, wanted: bytes, found: Found) -> None:
        if found[1].ephemeralOwner == session:
            wait.result(self.client.set_async(self.path, wanted, found[1].version))
        else:
            # Replace an old znode in one multi, so that it is never missing, provided that it still
            # has the version that was read.
            self._sessions[session] = None
            request = TransactionRequest(self.client)
            request.delete(self.path, found[1].version)
            request.create(self.path, wanted, ephemeral=True)
            wait.commit(request)

    def _session(self) -> int:
        session = session_of(self.client)
        if session is None:
            raise ConnectionLoss
        if self._unsure:
            self._sessions[session] = None
            self._unsure = False
        return session

    def _is_mine(self, session: int) -> bool:
        """A znode that this object did not ask for belongs to another registration, even in the
        same session."""
        return session in self._sessions

    def _match_others(self, wait: Wait) -> None:
        """Give the payload the form that the service's readers accept."""
        before, found = self._others, self._forms.read(wait)
        if found == before:
            return
        with self._loop.change():
            self._others = found
            self._show(self._instance)
        # Metadata need a payload, which the readers of other payloads may not know.
        own = form_of(self._written(self.instance).payload)
        if own is not None and OTHER in found - before:
            log.warning(
                "%s: the service has instances without metadata, from Java. Java programs that do"
                " not know the class of ours, %s, find none of its instances: register without"
                " metadata",
                self.path,
                own,
            )

    def _create(self, wait: Wait, session: int, wanted: bytes) -> None:
        is_new = session not in self._sessions
        self._sessions[session] = None
        # The create may be sent in a session that begins just now.
        self._unsure = True
        # Not with `makepath`: kazoo could then create the znode after an interrupted step.
        creating = self.client.create_async(self.path, wanted, ephemeral=True)
        reading = self._send_read()
        try:
            wait.result(creating)
        except (NodeExistsError, NoNodeError, *NO_ROOM) as why:
            if is_new:
                # The server has refused the first create, so a znode at this path is another's.
                del self._sessions[session]
                self._unsure = False
            if isinstance(why, NoNodeError):
                wait.create_missing(self.path.rpartition("/")[0])
            raise
        self._reading = reading
        self._unsure = session_of(self.client) != session

    def _withdraw(self, wait: Wait) -> None:
        """After a sync, so that a create whose answer was lost is seen."""
        found = wait.after_sync(self.path, lambda: wait.read(self.path, self._watch.of(self.path)))
        # This includes the session in which a create may have been sent.
        self._session()
        if found is not None and self._is_mine(int(found[1].ephemeralOwner)):
            try:
                self._departures.leave(wait, self.path, str(found[1].czxid), found[1].version)
            except MOVED as why:
                log.debug("%s: read again after %r", self.path, why)
                self._loop.wake()
                return
        self._forms.resign(wait)
        self._sessions.clear()
        self._end()

    def _set_rival(self, session: int | None) -> None:
        if session is not None and session != self.rival:
            log.error("%s", SomebodyElseError(self.path, session))
        with self._loop.change():
            self.rival = session


def check_kind(instance: ServiceInstance) -> None:
    if instance.kind is not ServiceType.DYNAMIC:
        raise ValueError(f"cannot register a {instance.kind.value} instance, only DYNAMIC ones")


def stamp(instance: ServiceInstance) -> ServiceInstance:
    now = time.time_ns() // 1_000_000
    return attrs.evolve(instance, registered_at=instance.registered_at or now)


__all__ = ["ServiceRegistration", "SomebodyElseError"]
