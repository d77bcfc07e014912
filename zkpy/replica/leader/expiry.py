"""When sessions expire: the leader's record of when each was last heard from.

The sessions themselves are replicated (`state.sessions`); this record is not.  A new leader
gives every session its full timeout (C11), and a role change drops the whole object.  A leader
that inherits very many sessions takes them over in several passes, or it could miss its first
pings.  Each timeout begins when its session is taken over, so earlier touches do not matter.

A member that falls silent may go on answering clients for a while (`zookeeper.contact`), and cannot
say so.  So its sessions count as heard when the member itself was last heard, unless it has
reported that their clients are silent.  A report may have waited on a slow link, so it dates from
when the leader asked for it.

Deadlines are rounded up to the next tick, as in ZooKeeper's ExpiryQueue.  One bucket holds the
sessions of one tick, and a touch costs one assignment: a session moves to a later bucket only
when its bucket comes due.  A closed session leaves its bucket at once, because timeouts may last
days while sessions come and go by the second.
"""

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from heapq import heapify, heappop, heappush
from itertools import islice
from typing import Final

from zkpy.wire.txn import LEADER


@dataclass(eq=False, init=False, slots=True)
class _Tracked:
    timeout_ms: int
    heard_ms: int
    unreported_ms: int
    """Until when its member may have heard from it without a report to the leader."""
    owner: int
    """Server id of the member whose connection carries the session."""
    bucket: int
    """The key of its bucket."""

    # Written out because each session makes one: see compiled-core.md.
    def __init__(self, timeout_ms: int, heard_ms: int, owner: int) -> None:
        self.timeout_ms = timeout_ms
        self.heard_ms = heard_ms
        self.unreported_ms = heard_ms
        self.owner = owner
        self.bucket = 0


DUE_AT_ONCE: Final = 32
"""Sessions that one call of `due` returns.  To close and log them takes a leader 1 ms, and 4 ms
if each has 500 ephemerals."""
SEEN_AT_ONCE: Final = 500
"""Sessions that one call of `due` looks at.  Most are alive, and only move to a later bucket."""
INHERITED_AT_ONCE: Final = 1000
"""Sessions of an earlier role that one step begins to track, in about 1 ms."""
_Timeouts = Callable[[int], int | None]


def _closed(session: int) -> int | None:
    return None


class SessionExpiry:
    """Deadlines of all sessions, in buckets of one tick."""

    def __init__(self, tick_ms: int) -> None:
        self._tick_ms = tick_ms
        self._tracked: dict[int, _Tracked] = {}
        self._buckets: dict[int, dict[int, None]] = {}
        self._times: list[int] = []
        """A heap of the buckets' keys, some of them stale.  Each long lease may have a bucket."""
        self._next: int | None = None
        self._inherited: Iterator[int] = iter(())
        """Sessions that have still to be tracked."""
        self._left = 0
        """The number of sessions that have still to be tracked."""
        self._timeout_of: _Timeouts = _closed
        self._until = 0
        """See `postpone`."""
        self._members: dict[int, int] = {}
        """Server id -> when that member was last heard from."""
        self._round = 0
        """The last round of pings that has begun."""
        self._asked: dict[int, tuple[int, int]] = {}
        """Server id -> a round of pings that it has not answered yet, and when that round began."""
        self._reported: dict[int, int] = {}
        """Server id -> the time up to which it has named the sessions that it has heard from."""

    def __contains__(self, session: int) -> bool:
        """Whether an open session is still alive.  No session expires before all are tracked."""
        return self._tracked.get(session) is not None or self._left > 0

    def inherit(self, sessions: list[int], timeout_of: _Timeouts, now: int) -> None:
        """Track the sessions of an earlier role, which have no owner.  If they are many, `due` goes
        on with that.  `timeout_of` gives None for a session that has been closed meanwhile."""
        self._inherited, self._left, self._timeout_of = iter(sessions), len(sessions), timeout_of
        self._inherit_more(now)

    def _inherit_more(self, now: int) -> None:
        for session in list(islice(self._inherited, INHERITED_AT_ONCE)):
            self._left -= 1
            timeout_ms = self._timeout_of(session)
            if timeout_ms is not None and self._tracked.get(session) is None:
                self.track(session, timeout_ms, LEADER, max(now, self._until - timeout_ms))
        if self._left:
            self._next = now
        else:
            self._inherited = iter(())

    def track(self, session: int, timeout_ms: int, owner: int, now: int) -> None:
        """Track a session from now on; an older record of it is replaced."""
        self.forget(session)
        self._tracked[session] = tracked = _Tracked(timeout_ms, now, owner)
        self._schedule(session, tracked, now + timeout_ms)

    def touch(self, session: int, now: int) -> bool:
        """The session was heard from at `now`, which may lie in the past.  Returns whether it is
        tracked."""
        tracked = self._tracked.get(session)
        if tracked is not None and now > tracked.heard_ms:
            tracked.heard_ms = now
        return tracked is not None

    def hear_member(self, server: int, now: int) -> None:
        self._members[server] = now

    def begin_round(self, number: int, now: int) -> None:
        """The leader's pings ask the members for the sessions that they have heard from."""
        if number == self._round:  # a new learner gets the last round's ping again
            return
        self._round = number
        for server in self._members:
            if server not in self._asked:
                self._asked[server] = (number, now)

    def take_report(self, server: int, answered_round: int) -> None:
        """The member has named its sessions, in its answer to that round."""
        if server in self._asked:
            asked_round, asked_ms = self._asked[server]
            if answered_round >= asked_round:
                self._reported[server] = asked_ms
                del self._asked[server]

    def lose_member(self, server: int) -> None:
        """The member's link has ended.  No later report makes up for one that was lost with it."""
        for tracked in self._tracked.values():
            if tracked.owner == server:
                self._allow_for_missing_report(tracked)

    def _allow_for_missing_report(self, tracked: _Tracked) -> None:
        # Clients ping after a third of their timeout, and give up a connection after two.
        silent_ms = self._reported.get(tracked.owner, 0) - tracked.heard_ms
        if tracked.owner in self._members and silent_ms < tracked.timeout_ms * 2 // 3:
            tracked.unreported_ms = self._members[tracked.owner]

    def owner_of(self, session: int) -> int | None:
        tracked = self._tracked.get(session)
        return tracked.owner if tracked is not None else None

    def is_on(self, session: int, server: int) -> bool:
        """Whether the session is tracked, and that server has its connection."""
        tracked = self._tracked.get(session)
        return tracked is not None and tracked.owner == server

    def time_left(self, session: int, now: int) -> int | None:
        """How many ms the session has left, if nothing more is heard; None if it is not tracked."""
        tracked = self._tracked.get(session)
        if tracked is None:
            return None
        return max(tracked.heard_ms + tracked.timeout_ms - now, 0)

    def forget(self, session: int) -> None:
        tracked = self._tracked.pop(session, None)
        if tracked is not None:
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
        self._until = until
        for tracked in self._tracked.values():
            tracked.heard_ms = max(tracked.heard_ms, until - tracked.timeout_ms)

    def extend(self, pause_ms: int, heard: Callable[[int], int]) -> None:
        """Extend all deadlines after this process stood still, because what clients sent meanwhile
        is still unread.

        `heard` as for `due`: without it, an older message of a connection here would replace the
        extended time later.
        """
        for session, tracked in self._tracked.items():
            tracked.heard_ms = max(tracked.heard_ms, heard(session)) + pause_ms
            tracked.unreported_ms += pause_ms
        for server in self._members:
            self._members[server] += pause_ms

    def deadline(self) -> int | None:
        """When `due` should be called next."""
        return self._next

    def due(self, now: int, heard: Callable[[int], int]) -> list[int]:
        """The sessions whose timeout has passed, each once; they are not tracked any more.

        If many are due, the next call returns the rest, and `deadline` stays in the past.

        `heard(session)` is when its connection to this server last sent something, 0 if it has
        none.  It is asked only when a bucket comes due, so that a request costs nothing here.
        """
        if self._left:
            self._inherit_more(now)
            return []
        expired: list[int] = []
        room, times = SEEN_AT_ONCE, self._times
        while times and times[0] <= now and room > 0 and len(expired) < DUE_AT_ONCE:
            bucket = self._buckets.get(times[0], {})
            sessions = list(islice(bucket, room))
            room -= max(len(sessions), 1)
            for session in sessions:
                if len(expired) >= DUE_AT_ONCE:
                    break
                del bucket[session]
                self._settle(session, now, heard(session), expired)
            if not bucket:
                self._buckets.pop(heappop(times), None)
        self._next = times[0] if times else None
        return expired

    def by_deadline(self) -> dict[int, list[int]]:
        """Deadline -> sessions, as last scheduled; for the word `dump`."""
        return {at: list(self._buckets[at]) for at in sorted(self._buckets)}

    def _settle(self, session: int, now: int, heard_ms: int, expired: list[int]) -> None:
        tracked = self._tracked[session]
        tracked.heard_ms = max(tracked.heard_ms, heard_ms)
        if tracked.heard_ms + tracked.timeout_ms <= now:
            self._allow_for_missing_report(tracked)
        deadline = max(tracked.heard_ms, tracked.unreported_ms) + tracked.timeout_ms
        if deadline > now:
            self._schedule(session, tracked, deadline)
        else:
            del self._tracked[session]
            expired.append(session)

    def _schedule(self, session: int, tracked: _Tracked, deadline: int) -> None:
        bucket = (deadline // self._tick_ms + 1) * self._tick_ms
        tracked.bucket = bucket
        if bucket not in self._buckets:
            self._buckets[bucket] = {}
            heappush(self._times, bucket)
        self._buckets[bucket][session] = None
        if self._next is None or bucket < self._next:
            self._next = bucket
