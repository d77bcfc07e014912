"""One hold of a lock: its fencing token, and its state as far as the holder can know it.

A hold begins when the node is created, while its owner still waits for its turn, so that no request
is needed once the turn has come.  It begins as suspended: the node exists, but this client has not
read yet whether it belongs to the present session.  The states of the session and reads of the node
change the state, by the table `NEXT`; LOST and RELEASED are final.

    suspended --confirmed--> held --the connection breaks--> suspended
    either --the session or the node is gone--> lost,  --release--> released

Each change of the session is counted.  An answer that was received before a change may be handled
after it: it confirms nothing then.

A holder whose session has timed out gives up by itself, and deletes its node in case the session is
alive.  A contender that still waits keeps its place.
"""

import enum
import logging
import threading
from collections.abc import Callable
from typing import Any, Final

import attrs
from kazoo.client import KazooClient
from kazoo.exceptions import NoNodeError, SessionExpiredError
from kazoo.protocol.states import EventType, WatchedEvent

from zkpy.recipes.shared.aio import Signal, nothing
from zkpy.recipes.shared.hooks import is_closed, is_stopping
from zkpy.recipes.shared.session import Session, State
from zkpy.recipes.shared.wait import session_of

log = logging.getLogger(__name__)


class HoldState(enum.Enum):
    """What a holder knows of its lock, or of its item of a queue."""

    HELD = "held"
    """The znode of the lock or item exists, and its session cannot have expired."""
    SUSPENDED = "suspended"
    """The client cannot tell whether it still holds the lock or item.  Do nothing that only the
    holder may do."""
    LOST = "lost"
    """The lock or item is lost, and another client may hold it by now."""
    RELEASED = "released"
    """The holder has given the lock or item back."""


class Event(enum.Enum):
    """What changes a hold."""

    CONFIRMED = "confirmed"
    DISCONNECTED = "disconnected"
    NODE_GONE = "node gone"
    RELEASED = "released"


NEXT: Final = {
    (HoldState.SUSPENDED, Event.CONFIRMED): HoldState.HELD,
    (HoldState.HELD, Event.DISCONNECTED): HoldState.SUSPENDED,
    (HoldState.HELD, Event.NODE_GONE): HoldState.LOST,
    (HoldState.SUSPENDED, Event.NODE_GONE): HoldState.LOST,
    (HoldState.HELD, Event.RELEASED): HoldState.RELEASED,
    (HoldState.SUSPENDED, Event.RELEASED): HoldState.RELEASED,
}
"""All other events leave the state as it is."""

REASONS: Final = {
    State.AT_RISK: "no server has confirmed the session in time, so it may expire",
    State.TIMED_OUT: "no server has answered for the whole session timeout",
    State.ENDED: "the session has ended",
}

OnChange = Callable[[HoldState], object]


@attrs.define(eq=False)
class Hold:
    """The state of the lock whose node is at `path`.

    `on_change` gets each new state, in order and in kazoo's threads: it must not block or fail."""

    client: KazooClient
    path: str
    on_change: OnChange
    remove: Callable[[], object] = nothing
    """Deletes the node in the background, when the holder gives up."""
    state: HoldState = HoldState.SUSPENDED
    token: int = 0
    """The node's czxid, once it was read: the zxid of the transaction that created it.  Under one
    parent the nodes' numbers grow with their zxids, so each later holder has a larger token."""
    over: Signal = attrs.field(factory=Signal)
    """Set in a final state."""
    title: str = ""
    """What the log calls the hold if it is lost after its turn has come; empty for no warning."""
    reason: str = ""
    """Why the hold is lost."""
    _gives_up_at: tuple[State, ...] = ()
    _breaks: int = 0
    _mutex: threading.RLock = attrs.field(factory=threading.RLock)

    @property
    def _session(self) -> Session:
        return Session.of(self.client)

    def begin(self, stat: Any = None) -> None:
        """Listen first, then read the node, so that a break in between is seen.  With the `stat`
        from the answer to the node's create, the hold does not wait for that read."""
        self._session.add_listener(self._on_session)
        if stat is not None and self._session.confirms:
            self._on_stat(stat, breaks=0)
        self._confirm()

    def announce(self, told: OnChange) -> bool:
        """Report HELD and all later states to `told`, since the turn has come.  False if it is not
        held."""
        with self._mutex:
            if self.state is not HoldState.HELD:
                return False
            self.on_change, self._gives_up_at = told, (State.TIMED_OUT,)
            told(self.state)
            return True

    def give_up_early(self) -> None:
        """From now on, the hold is lost *before* its session can expire."""
        self._gives_up_at = (State.AT_RISK, State.TIMED_OUT)
        self.check_clock()

    def check_clock(self) -> None:
        """Give up if it is time.  After a pause of the process, the event may still be to come."""
        self._consider(self._session.state_by_clock())

    def release(self) -> None:
        self.handle(Event.RELEASED)

    def lose(self, reason: str) -> None:
        self.handle(Event.NODE_GONE, reason)

    def is_final(self) -> bool:
        return self.state in (HoldState.LOST, HoldState.RELEASED)

    @property
    def known(self) -> HoldState:
        """The state by the clock: a process that was paused or forked has had no event."""
        is_told = self.state is not HoldState.HELD or self._session.confirms
        return self.state if is_told else HoldState.SUSPENDED

    def handle(self, event: Event, reason: str = "its znode was deleted") -> None:
        with self._mutex:
            state = NEXT.get((self.state, event))
            if state is HoldState.LOST:
                self.reason = reason
            if state is not None:
                self.state = state
                # Inside the mutex, so that states are reported in order.
                self.on_change(state)
            # A second release completes one that a signal's exception has interrupted.
            if self.is_final() and not self.over.is_set():
                self._session.remove_listener(self._on_session)
                self.over.set()
        if state is HoldState.LOST and self.title and self._gives_up_at:
            log.warning("lost %s with token %d: %s", self.title, self.token, reason)

    def _on_session(self, state: State) -> None:
        with self._mutex:
            self._breaks += 1
        if state is State.CONFIRMED:
            self._confirm()
        elif state is State.ENDED:
            self.lose("the client was stopped" if is_stopping(self.client) else REASONS[state])
        else:
            self.handle(Event.DISCONNECTED)
            self._consider(state)

    def _consider(self, state: State) -> None:
        if state in self._gives_up_at and not self.is_final():
            # In this order: the next holder must not begin before this one has ended.
            self.lose(REASONS[state])
            self.remove()

    def _confirm(self) -> None:
        breaks = self._breaks
        # get leaves no watch if the node does not exist; exists would.
        asked = self.client.get_async(self.path, watch=self._on_node_event)
        asked.rawlink(lambda answer: self._on_read(answer, breaks))

    def _on_read(self, answer: Any, breaks: int) -> None:
        why = answer.exception
        if isinstance(why, NoNodeError):
            self.handle(Event.NODE_GONE)
        elif isinstance(why, SessionExpiredError):
            # A subclass of the client may raise this error while it is only reconnecting.
            if is_closed(self.client) or self._session.state_by_clock() is State.ENDED:
                self.lose(REASONS[State.ENDED])
        elif why is None:
            self._on_stat(answer.value[1], breaks)
        # Otherwise the connection broke again: the next one confirms.

    def _on_stat(self, stat: Any, breaks: int) -> None:
        with self._mutex:
            if breaks != self._breaks:
                return
            session = session_of(self.client)
            if session is None or self._session.state is not State.CONFIRMED:
                return
            self.token = stat.czxid
            if stat.ephemeralOwner == session:
                self.handle(Event.CONFIRMED)
            else:
                # A member may still show the node of a session that has ended.
                self.lose(REASONS[State.ENDED])

    def _on_node_event(self, event: WatchedEvent) -> None:
        if event.type == EventType.DELETED:
            self.handle(Event.NODE_GONE)
        elif event.type == EventType.CHANGED:
            # Another client wrote to the node (Curator's revocation does); the watch has fired.
            self._confirm()
