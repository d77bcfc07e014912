"""`Trust`: how long a session is certain to live, judged by answers and a clock alone (pure).

The leader ends a session of timeout T when it has not heard of it for T.  An answer to a ping or a
read proves little, since a follower that is cut off goes on answering for a while.  So a heartbeat
is a `sync`, which the follower can answer only with its leader.  Even that sync does not renew the
session at once: a follower reports its clients every half tick, which is at most T/4 under the
default limits of ZooKeeper.  So each heartbeat is sent T/4 after the answer to the one before, and
its answer proves that the leader has heard of *the one before*.  The session then lives for T from
the moment when that earlier heartbeat was *sent*, however long any answer or this process was
delayed.  For the first heartbeat of a connection, the handshake is the earlier one.

A sync costs all servers, so a client that relies on nothing sends pings in the same rhythm, and
lets its trust run out.  The first sync after a ping proves nothing: the follower may have been cut
off for almost T, and reports its clients only when the leader's pings arrive.  But those pings
arrive before the answer to that sync, so the report reaches the leader before a second sync.  The
second sync follows at once, and proves what the client's last ping would have proved as a sync.
From then on, all times are as if the client had never been idle.

At a member of zkpy from 0.5.0 on, each sync renews the session at once, so this rule has a margin.

If the network goes silent after a heartbeat at time 0:

    0.25 T   the next heartbeat is sent
    0.58 T   SUSPENDED: the client drops the connection, and tries another server
    0.70 T   AT_RISK: the session can expire from 0.75 T on
    1.00 T   TIMED_OUT
"""

import enum
import math
from typing import Final

import attrs

PAUSE: Final = 1 / 4
"""The part of the timeout between an answer and the next heartbeat."""
PATIENCE: Final = 1 / 3
"""The part of the timeout for which a server may be silent after a heartbeat.  It is also the
longest pause between kazoo's own pings."""
TRUSTED: Final = 0.95
"""The part of the timeout that a client relies on.  The rest is for timers that are late."""


class State(enum.Enum):
    """What a client knows of its session.  Any state may follow any other."""

    CONFIRMED = "confirmed"
    """The connection has reached the leader, and the session cannot have expired."""
    SUSPENDED = "suspended"
    """The session cannot have expired yet, but no connection confirms it."""
    AT_RISK = "at risk"
    """The session may expire at any moment."""
    TIMED_OUT = "timed out"
    """No server has answered for a whole timeout.  The session has expired, unless the servers
    themselves were down: its ephemeral znodes may still exist."""
    ENDED = "ended"
    """The session is over, and no later one was confirmed yet."""


@attrs.define
class Trust:
    """The connection's thread changes it, and any thread reads it.  Times are in seconds."""

    timeout: float = math.inf
    unproven: float | None = None
    """If the last heartbeat was sent while idle, the end of the trust that a sync can `prove`."""
    is_idle: bool = False
    """Whether no sync was answered since the last ping."""
    _until: float | None = None
    """The end of the trust; None without a confirmed session."""
    _is_confirmed: bool = False
    """Whether the present connection has answered a heartbeat."""
    _earlier: float | None = None
    """When the last answered heartbeat, or the handshake, was sent."""
    _sent: float | None = None
    """When the heartbeat was sent that has no answer yet."""
    _due: float = -math.inf
    _read: float = -math.inf
    """When anything was last read."""
    _heard: float = -math.inf
    """When anything was last read on a confirmed connection."""

    @property
    def until(self) -> float | None:
        return self._until

    def dial(self, now: float) -> None:
        self._earlier = now

    def beat(self, now: float) -> None:
        self._sent, self.unproven = now, None
        if self.is_idle:
            assert self._earlier is not None
            self.unproven = self._earlier + TRUSTED * self.timeout

    @property
    def may_ping(self) -> bool:
        return self._is_confirmed

    def ping(self, now: float) -> None:
        self.is_idle = True
        self.beat(now)

    def pong(self, now: float) -> None:
        self._earlier = self._sent
        self.answer(now, confirms=False)

    def prove(self, until: float) -> None:
        """A sync between heartbeats was answered.  `until` was `unproven` when it was sent."""
        if self.is_idle:
            self.is_idle = False
        else:
            self._until, self.unproven = until, None

    def read(self, now: float) -> None:
        self._read = now
        if self._is_confirmed:
            self._heard = now

    def answer(self, now: float, *, confirms: bool) -> None:
        """The heartbeat, if there is one, was answered.  An error or a read-only server confirms
        nothing."""
        if self._sent is None:
            return
        sent, self._sent, self._due = self._sent, None, now + PAUSE * self.timeout
        if confirms and self.unproven is not None:
            self._earlier, self.is_idle = sent, False
        elif confirms:
            # A client that was connected before its first heartbeat has sent kazoo's pings.
            earlier = sent - PATIENCE * self.timeout if self._earlier is None else self._earlier
            self._heard, self._earlier = now, sent
            self._until = earlier + TRUSTED * self.timeout
            self._is_confirmed = True

    def disconnect(self, *, has_ended: bool) -> None:
        self._is_confirmed, self._sent, self._due = False, None, -math.inf
        self.unproven, self.is_idle = None, False
        if has_ended:
            self._until = None

    def state(self, now: float) -> State:
        until = self._until
        if until is None:
            return State.ENDED
        if now < until:
            return State.CONFIRMED if self._is_confirmed else State.SUSPENDED
        return State.AT_RISK if now < self._heard + self.timeout else State.TIMED_OUT

    def is_due(self, now: float) -> bool:
        return self._sent is None and now >= self._due

    def is_silent(self, now: float) -> bool:
        return now >= self._silent_at()

    def pause(self, now: float) -> float | None:
        """The seconds until time alone may change anything; None before the first heartbeat."""
        if self.timeout == math.inf:
            return None
        times = (self._due, self._silent_at(), self._until or now, self._heard + self.timeout)
        return min([PAUSE * self.timeout, *(each - now for each in times if each > now)])

    def _silent_at(self) -> float:
        sent = self._sent
        return math.inf if sent is None else max(sent, self._read) + PATIENCE * self.timeout
