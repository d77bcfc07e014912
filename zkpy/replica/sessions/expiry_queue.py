"""The deadlines of sessions, in buckets of one tick, as in ZooKeeper's ExpiryQueue.

Local sessions and etcd's leases use such a queue too.  A queue is not replicated, and ends with the
role.  The next role *inherits* the sessions, and gives each its full timeout (C11).  If they are
very many, that takes several passes, or a new leader could miss its first pings.

A touch costs one assignment: a session moves to a later bucket only when its bucket comes due.  A
closed session leaves its bucket at once, because timeouts may last days while sessions come and go
by the second.
"""

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from heapq import heapify, heappop, heappush
from itertools import islice
from typing import Final

from zkpy.wire.txn import LEADER

DUE_AT_ONCE: Final = 32
"""Sessions that one call of `take_due` returns.  To close and log them takes a leader 1 ms, and
4 ms if each has 500 ephemerals."""
SEEN_AT_ONCE: Final = 500
"""Sessions that one call of `take_due` looks at.  Most are alive, and move to a later bucket."""
INHERITED_AT_ONCE: Final = 1000
"""Sessions of an earlier role that one step begins to track, in about 1 ms."""
_Timeouts = Callable[[int], int | None]


@dataclass(eq=False, init=False, slots=True)
class Tracked:
    timeout_ms: int
    heard_ms: int
    owner: int
    """The member whose writes for the session are accepted (C12), or `LEADER` if there is none."""
    bucket: int
    """The time at which its bucket is due."""

    # mypyc would leave a generated __init__ interpreted, and each session calls it.
    def __init__(self, timeout_ms: int, heard_ms: int, owner: int) -> None:
        self.timeout_ms = timeout_ms
        self.heard_ms = heard_ms
        self.owner = owner
        self.bucket = 0


def _no_timeout(session: int) -> int | None:
    return None


class ExpiryQueue:
    def __init__(self, tick_ms: int) -> None:
        self._tick_ms = tick_ms
        self._tracked: dict[int, Tracked] = {}
        self._buckets: dict[int, dict[int, None]] = {}
        self._times: list[int] = []
        """A heap of the buckets' keys, some of them stale.  Each long lease may have a bucket."""
        self._next_due: int | None = None
        self._inherited: Iterator[int] = iter(())
        """Sessions that have still to be tracked."""
        self._inherited_count = 0
        self._timeout_of: _Timeouts = _no_timeout
        self._postponed_until = 0

    def __contains__(self, session: int) -> bool:
        """Whether an open session is still alive.  No session expires before all are tracked."""
        return self._tracked.get(session) is not None or self._inherited_count > 0

    def get(self, session: int) -> Tracked | None:
        return self._tracked.get(session)

    def inherit(self, sessions: list[int], timeout_of: _Timeouts, now: int) -> None:
        """Track the sessions of an earlier role, which have no owner.  If they are many, `take_due`
        goes on with that.  `timeout_of` gives None for a session that has been closed meanwhile."""
        self._inherited = iter(sessions)
        self._inherited_count = len(sessions)
        self._timeout_of = timeout_of
        self._inherit_more(now)

    def _inherit_more(self, now: int) -> None:
        for session in list(islice(self._inherited, INHERITED_AT_ONCE)):
            self._inherited_count -= 1
            timeout_ms = self._timeout_of(session)
            if timeout_ms is not None and self._tracked.get(session) is None:
                heard_ms = max(now, self._postponed_until - timeout_ms)
                self.track(session, timeout_ms, LEADER, heard_ms)
        if self._inherited_count > 0:
            self._next_due = now
        else:
            self._inherited = iter(())

    def track(self, session: int, timeout_ms: int, owner: int, heard_ms: int) -> None:
        """Begin a session's timeout.  An older record of the session is replaced."""
        self.forget(session)
        tracked = Tracked(timeout_ms, heard_ms, owner)
        self._tracked[session] = tracked
        self._schedule(session, tracked, heard_ms + timeout_ms)

    def touch(self, session: int, heard_ms: int) -> None:
        """The session's client was heard at that time, which may lie in the past."""
        tracked = self._tracked.get(session)
        if tracked is not None and heard_ms > tracked.heard_ms:
            tracked.heard_ms = heard_ms

    def reschedule(self, session: int) -> None:
        """The `last_heard` of `take_due` may now give an earlier time than it did."""
        tracked = self._tracked.get(session)
        if tracked is not None:
            self.track(session, tracked.timeout_ms, tracked.owner, tracked.heard_ms)

    def owner_of(self, session: int) -> int | None:
        tracked = self._tracked.get(session)
        if tracked is None:
            return None
        return tracked.owner

    def is_owned_by(self, session: int, server: int) -> bool:
        tracked = self._tracked.get(session)
        return tracked is not None and tracked.owner == server

    def time_left(self, session: int, now: int) -> int | None:
        """How many ms the session has left by its last touch; None if it is not tracked."""
        tracked = self._tracked.get(session)
        if tracked is None:
            return None
        return max(tracked.heard_ms + tracked.timeout_ms - now, 0)

    def forget(self, session: int) -> None:
        tracked = self._tracked.pop(session, None)
        if tracked is None:
            return
        bucket = self._buckets[tracked.bucket]
        del bucket[session]
        if not bucket:
            del self._buckets[tracked.bucket]
            if len(self._times) > 2 * len(self._buckets):
                self._times = list(self._buckets)
                heapify(self._times)

    def postpone(self, until: int) -> None:
        """Let no session expire before `until`, unless its client comes back earlier and is tracked
        anew."""
        self._postponed_until = until
        for tracked in self._tracked.values():
            tracked.heard_ms = max(tracked.heard_ms, until - tracked.timeout_ms)

    def extend(self, pause_ms: int, last_heard: Callable[[int], int]) -> None:
        """Extend all deadlines after this process stood still, because what clients sent meanwhile
        is still unread.  `last_heard` gives the time of a session's last message to this process.
        """
        for session, tracked in self._tracked.items():
            tracked.heard_ms = max(tracked.heard_ms, last_heard(session)) + pause_ms

    def deadline(self) -> int | None:
        """When `take_due` should be called next."""
        return self._next_due

    def take_due(self, now: int, last_heard: Callable[[int], int]) -> list[int]:
        """The sessions whose timeout has passed, each once; they are not tracked any more.

        If many are due, the next call returns the rest, and `deadline` stays in the past.

        A timeout runs from the last touch or from `last_heard(session)`, whichever is later.  That
        function is called only when a bucket comes due, so a request costs nothing here.
        """
        if self._inherited_count > 0:
            self._inherit_more(now)
            return []
        expired: list[int] = []
        budget = SEEN_AT_ONCE
        times = self._times
        while times and times[0] <= now and budget > 0 and len(expired) < DUE_AT_ONCE:
            bucket = self._buckets.get(times[0], {})
            sessions = list(islice(bucket, budget))
            budget -= max(len(sessions), 1)
            for session in sessions:
                if len(expired) >= DUE_AT_ONCE:
                    break
                del bucket[session]
                tracked = self._tracked[session]
                deadline = max(last_heard(session), tracked.heard_ms) + tracked.timeout_ms
                if deadline > now:
                    self._schedule(session, tracked, deadline)
                else:
                    del self._tracked[session]
                    expired.append(session)
            if not bucket:
                self._buckets.pop(heappop(times), None)
        if times:
            self._next_due = times[0]
        else:
            self._next_due = None
        return expired

    def by_deadline(self) -> dict[int, list[int]]:
        """Deadline -> sessions, as last scheduled; for the word `dump`."""
        return {due: list(self._buckets[due]) for due in sorted(self._buckets)}

    def _schedule(self, session: int, tracked: Tracked, deadline: int) -> None:
        bucket = (deadline // self._tick_ms + 1) * self._tick_ms
        tracked.bucket = bucket
        if bucket not in self._buckets:
            self._buckets[bucket] = {}
            heappush(self._times, bucket)
        self._buckets[bucket][session] = None
        if self._next_due is None or bucket < self._next_due:
            self._next_due = bucket
