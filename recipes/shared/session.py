"""`Session`: what one client knows of its session.  All recipes of the client ask this object.

From `Session.of(client)` on, the client sends heartbeats, and drops a connection that is silent.
No request blocks its sender, in any thread.  `trust.py` has the rules, and `hooks.py` ties them to
kazoo.  One thread keeps the time, since kazoo's own may be stuck in an attempt to connect.

The trust is kept up only while the Session has a listener, so code that relies on it must add one.
"""

import contextlib
import logging
import threading
from collections.abc import Callable, Iterator
from typing import Any, Final

from kazoo.client import KazooClient
from kazoo.exceptions import ConnectionDropped
from kazoo.protocol.states import KeeperState

from zkpy.recipes.shared.clock import now
from zkpy.recipes.shared.hooks import (
    Hooks,
    halt_if_forked,
    hookable,
    is_closed,
    is_forked,
    is_stopping,
    let_thread_begin,
    module_lock,
    threads_of,
)
from zkpy.recipes.shared.listeners import tell
from zkpy.recipes.shared.trust import State, Trust

log = logging.getLogger(__name__)

HEARTBEAT: Final = "/zookeeper/heartbeat"
"""The path of the heartbeats' syncs.  No such znode exists."""
ENDS: Final = (KeeperState.EXPIRED_SESSION, KeeperState.AUTH_FAILED, KeeperState.CLOSED)
_MUTEX: Final = module_lock()


class Session(Hooks):
    """The sessions of one client, one after the other."""

    @classmethod
    def of(cls, client: KazooClient) -> "Session":
        """The client's only Session."""
        if not hasattr(client, "_zkpy_session"):
            client = hookable(client)
            let_thread_begin(client)
            with _MUTEX:
                if not hasattr(client, "_zkpy_session"):
                    return cls(client)
        session: Session = client._zkpy_session
        return session

    def __init__(self, client: KazooClient) -> None:
        self.state = State.ENDED
        """The state that the listeners were last told."""
        self.waits: dict[Callable[[], object], bool] = {}
        """Functions that are called after each change of the state or of the connection, each with
        whether its call will need the trust."""
        self.changes = 0
        """A number that grows whenever a connection begins or ends."""
        self.has_create2 = True
        """Whether the server can answer a create with the Stat.  ZooKeeper 3.4 cannot."""
        self._listeners: dict[Callable[[State], object], bool] = {}
        self._trust = Trust()
        self._heartbeat: Any = None
        self._is_pinging = False
        """Whether a ping is on its way as the heartbeat of an idle client."""
        self._proof: tuple[Any, float] | None = None
        """One of the two syncs that end an idle time, and the end of the trust that they prove."""
        self._mutex = client.handler.rlock_object()
        self._alarm = client.handler.event_object()
        self._timer: Any = None
        super().__init__(client)

    @property
    def confirms(self) -> bool:
        """Whether the session is certain to be alive now, and the connection follows the leader.

        This reads the clock, so it is right even before the listeners have heard of a pause."""
        is_ending = is_stopping(self.client) or is_forked(self.client)
        return not is_ending and self.state_by_clock() is State.CONFIRMED

    @property
    def is_proving(self) -> bool:
        """Whether an idle time has ended, and the trust is one round trip from being restored."""
        return self._trust.unproven is not None and not self._trust.is_idle

    @property
    def trusted_until(self) -> float | None:
        """The time of `now` until which the session cannot expire; None without a session."""
        return self._trust.until

    @property
    def timeout(self) -> float:
        """The timeout that the server has granted, in seconds."""
        return self._trust.timeout

    def state_by_clock(self) -> State:
        return self._trust.state(now())

    @property
    def is_read_only(self) -> bool:
        return bool(self.client.client_state == KeeperState.CONNECTED_RO)

    def add_listener(self, told: Callable[[State], object]) -> None:
        """Call `told` with each new state, in order.  It may send requests, but must not wait."""
        self._listeners[told] = True
        if self._trust.unproven is not None:
            self.ring()

    def remove_listener(self, told: Callable[[State], object]) -> bool:
        """Whether it was a listener."""
        return self._listeners.pop(told, False)

    def refuse_own_threads(self, *, watches: bool = False) -> None:
        """Raise RuntimeError in a thread that would wait for itself if it waited for an answer, or,
        with `watches`, for a watch."""
        if threading.current_thread() in (self._timer, *threads_of(self.client, watches=watches)):
            raise RuntimeError(
                "a listener or watch of kazoo's must not wait: call this in a thread of your own"
            )

    # --- the connection's thread --------------------------------------------------------------

    def on_dial(self) -> None:
        self._trust.dial(now())
        self._start_timer()

    def on_new_session(self, asked_at: float) -> None:
        self._trust.dial(asked_at)

    def on_turn(self, timeout: float) -> None:
        if self._timer is None:
            self._start_timer()  # The client was connected before its first recipe.
        trust, moment = self._trust, now()
        if trust.is_silent(moment):
            raise ConnectionDropped("the server has not answered a heartbeat")
        if trust.is_due(moment):
            trust.timeout = timeout
            was_proving = self.is_proving
            trust.beat(moment)
            if was_proving:
                self._wake_waits()
            self._alarm.set()
            if is_stopping(self.client):
                # The request that closes the session stands for the heartbeat.
                return
            if self.is_read_only:
                self.ping(timeout)
            elif trust.may_ping and not (self._listeners or self.has_requests or self.awaits_pong):
                trust.ping(moment)
                self._is_pinging = True
                self.ping(timeout)
            else:
                self._heartbeat = self.sync_first(HEARTBEAT)
        if trust.unproven is not None and self._needs_proof():
            self._proof = self.sync_first(HEARTBEAT), trust.unproven

    def _needs_proof(self) -> bool:
        if self._proof is not None or self._heartbeat is not None or is_stopping(self.client):
            return False
        return bool(self.is_proving or self._listeners or any(self.waits.copy().values()))

    def on_read(self) -> None:
        heartbeat, moment = self._heartbeat, now()
        if heartbeat is not None and heartbeat.ready():
            # The trust may have run out in a pause of this process, which listeners must hear.
            self._tell()
            self._heartbeat = None
            if not heartbeat.successful():
                log.warning("the server has refused a heartbeat: %r", heartbeat.exception)
            self._trust.answer(moment, confirms=heartbeat.successful())
            self._alarm.set()
            self._tell()
        elif self.is_read_only:
            self._trust.answer(moment, confirms=False)
        elif self._is_pinging and not self.awaits_pong:
            self._is_pinging = False
            self._trust.pong(moment)
            self._alarm.set()
        elif self._proof is not None:
            self._read_proof(*self._proof)
        self._trust.read(moment)
        if self.is_proving and self._needs_proof():
            self.ring()

    def _read_proof(self, sync: Any, until: float) -> None:
        if not sync.ready():
            return
        self._tell()
        self._proof = None
        if sync.successful():
            self._trust.prove(until)
        elif self._heartbeat is None:
            self._trust.unproven = None  # The next heartbeat tries again.
        self._alarm.set()
        self._tell()
        self._wake_waits()

    @contextlib.contextmanager
    def on_change(self, state: str) -> Iterator[None]:
        # Before kazoo calls the program's listeners, which may ask whether a lock is held.
        self._trust.disconnect(has_ended=state in ENDS)
        self.changes += 1
        self._heartbeat, timer = None, self._timer
        self._proof, self._is_pinging = None, False
        yield
        self._tell(again=state in ENDS)
        self._wake_waits()
        self._alarm.set()
        if timer is not None and is_closed(self.client):
            # After `client.stop()`, a program may fork, and start the client again in the child.
            timer.join()

    def _tell(self, *, again: bool = False) -> None:
        with self._mutex:
            state = self.state_by_clock()
            if state is not self.state or again:
                self.state = state
                for told in list(self._listeners):
                    tell(told, state, "the session")
                self._wake_waits()

    def _wake_waits(self) -> None:
        for wake in list(self.waits):
            wake()

    # --- the timer's thread, which runs while the client does ----------------------------------

    def _start_timer(self) -> None:
        with self._mutex:
            if self._timer is None and not is_closed(self.client):
                self._timer = self.client.handler.spawn(self._keep_time)

    def _keep_time(self) -> None:
        while True:
            self._alarm.clear()
            with self._mutex:
                if is_closed(self.client):
                    self._timer = None
                    break
            moment = now()
            self._tell()
            if self._trust.is_due(moment) or self._trust.is_silent(moment):
                self.ring(anew=True)
            pause = self._trust.pause(moment)
            self._alarm.wait(None if pause is None else max(0, moment + pause - now()))
        halt_if_forked(self.client)


__all__ = ["Session", "State"]
