"""The keys by which members sign election datagrams where they authenticate by SASL.

Datagrams have no connection on which a member could log in.  So two members that have authenticated
on any connection have a key in common from then on, which signs what they send each other.  Without
a key, a member connects to the other one for that alone.  A member that was started again has lost
its keys, and connects again; the others notice by datagrams that they cannot check.

Both may connect at one time.  So the newest key signs, and the one before it counts, too.

Votes for a member that refuses this server's login do not count here: this server could not follow
it, and it could be elected again and again.
"""

import asyncio
from collections.abc import Callable, Container, Coroutine
from typing import Any, Final

import attrs

from zkpy.server.clock import monotonic_ms
from zkpy.wire.votes import is_signed

ASK_MS: Final = 3_000
"""The least time between two connections to one member for a key."""
PATIENCE_MS: Final = 10_000
"""How long datagrams of a member may lack its signature before the log says so."""
STRANGE_MAX: Final = 64
"""Senders remembered that lack a signature: anyone can claim to be a server that joins."""


@attrs.define(eq=False)
class Keyring:
    _connect: Callable[[int], Coroutine[Any, Any, None]] | None
    """Logs in at a member; None if this server does not do that."""
    _members: Container[int]
    """A server that joins is none of them yet, and logs in here."""
    _requires: bool = attrs.field(kw_only=True)
    _clock: Callable[[], int] = attrs.field(default=monotonic_ms, kw_only=True)
    _keys: dict[int, tuple[bytes, ...]] = attrs.field(factory=dict, init=False)
    _asked: dict[int, int] = attrs.field(factory=dict, init=False)
    _tasks: dict[int, asyncio.Task[None]] = attrs.field(factory=dict, init=False)
    _refusing: set[int] = attrs.field(factory=set, init=False)
    """Members that refuse this server's login."""
    _strange: dict[int, int] = attrs.field(factory=dict, init=False)
    """Member -> since when its datagrams lack its signature."""

    def note_login(self, sid: int, *, refused: bool) -> None:
        """That member has decided on a login of this server."""
        if refused:
            self._refusing.add(sid)
        else:
            self._refusing.discard(sid)

    def can_follow(self, leader: int) -> bool:
        if leader in self._refusing:
            self._ask(leader)
            return False
        return True

    def share(self, sid: int, key: bytes) -> None:
        """Take the key that follows from a login at that member, or of that member here."""
        self._keys[sid] = (key, *self._keys.get(sid, ())[:1])

    def find(self, sid: int) -> bytes | None:
        """The key for datagrams to that member.  Without one, they leave unsigned, and are sent
        again soon."""
        keys = self._keys.get(sid)
        if keys is None:
            self._ask(sid)
            return None
        return keys[0]

    def admits(self, sid: int, data: bytes) -> bool:
        """Whether this datagram is that member's."""
        if not self._requires or is_signed(data, self._keys.get(sid, ())):
            self._strange.pop(sid, None)
            return True
        self._strange.setdefault(sid, self._clock())
        if len(self._strange) > STRANGE_MAX:
            del self._strange[next(iter(self._strange))]
        self._ask(sid)
        return False

    def is_worth_a_line(self, sid: int) -> bool:
        """Whether that member has not authenticated for long."""
        return self._clock() - self._strange.get(sid, self._clock()) >= PATIENCE_MS

    def _ask(self, sid: int) -> None:
        now = self._clock()
        if (
            self._connect is None
            or sid not in self._members
            or sid in self._tasks
            or now - self._asked.get(sid, -ASK_MS) < ASK_MS
        ):
            return
        self._asked[sid] = now
        task = self._tasks[sid] = asyncio.get_running_loop().create_task(self._connect(sid))
        task.add_done_callback(lambda _: self._tasks.pop(sid))

    def stop(self) -> None:
        for task in self._tasks.values():
            task.cancel()
