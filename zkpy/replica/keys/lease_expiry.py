"""The leader ends the leases whose clients are silent: etcd's leases, and Consul's sessions.

It works as for ZooKeeper's sessions.  The leader notes when each lease was renewed, gives all
leases their full time when it begins to lead, and proposes the end of one like any other write.
"""

from collections import deque
from typing import Final

from zkpy.replica.keys.roles import ENDED
from zkpy.replica.sessions.expiry_queue import ExpiryQueue
from zkpy.state.apply import ReplicatedState
from zkpy.wire.txn import LEADER

TICK_MS: Final = 100
"""A lease ends up to this much later than its deadline."""


class LeaseExpiry:
    """The deadlines of the leases in all keyspaces, during one leadership."""

    def __init__(self, state: ReplicatedState, now: int) -> None:
        self._state = state
        self._deadlines: dict[int, ExpiryQueue] = {}
        """Keyspace -> the deadlines of its leases."""
        self._expired: set[tuple[int, int]] = set()
        """(keyspace, lease) for each lease that `take_due` has found and that has not ended yet."""
        self._revokes: deque[tuple[int, int, int]] = deque()
        """(zxid, keyspace, lease) for each proposed revoke that may not be applied yet."""
        for space, keyspace in state.keys.spaces.items():
            if keyspace.leases:
                deadlines = ExpiryQueue(TICK_MS)
                self._deadlines[space] = deadlines
                deadlines.inherit(list(keyspace.leases), keyspace.timeout_of, now)

    def granted(self, space: int, lease: int, ttl: int, now: int) -> None:
        deadlines = self._deadlines.get(space)
        if deadlines is None:
            deadlines = ExpiryQueue(TICK_MS)
            self._deadlines[space] = deadlines
        deadlines.track(lease, ttl * 1000, LEADER, now)

    def renew(self, space: int, leases: list[int], now: int) -> None:
        deadlines = self._deadlines.get(space)
        if deadlines is not None:
            for lease in leases:
                deadlines.touch(lease, now)

    def time_left(self, space: int, lease: int, now: int) -> int | None:
        """See `KeysRole.time_left`."""
        if (space, lease) in self._expired:
            return ENDED
        deadlines = self._deadlines.get(space)
        if deadlines is None:
            return None
        return deadlines.time_left(lease, now)

    def revoke_proposed(self, zxid: int, space: int, lease: int) -> None:
        self._forget_applied_revokes()
        self._revokes.append((zxid, space, lease))

    def _forget_applied_revokes(self) -> None:
        while self._revokes and self._revokes[0][0] <= self._state.zxid:
            self._revokes.popleft()

    def ended(self, space: int, lease: int) -> None:
        deadlines = self._deadlines.get(space)
        if deadlines is not None:
            deadlines.forget(lease)
        self._expired.discard((space, lease))

    def paused(self, pause_ms: int) -> None:
        """Extend all leases: this process stood still, and the renewals of that time are unread."""
        for deadlines in self._deadlines.values():
            deadlines.extend(pause_ms, _never_heard)

    def deadline(self) -> int | None:
        """When `take_due` should be called next."""
        if not self._deadlines:
            return None
        times = [deadlines.deadline() for deadlines in self._deadlines.values()]
        return min([due for due in times if due is not None], default=None)

    def take_due(self, now: int) -> list[tuple[int, int]]:
        """Return (keyspace, lease) for each lease whose end the leader has to propose now.

        A lease whose revoke is proposed already is left out.  A revoke names only the id, and
        clients may choose ids.  If a client has sent a revoke and then a new grant of the same id,
        the leader's revoke would come behind both, and end the new lease."""
        due: list[tuple[int, int]] = []
        for space, deadlines in self._deadlines.items():
            deadline = deadlines.deadline()
            if deadline is not None and deadline <= now:
                due += [(space, lease) for lease in deadlines.take_due(now, _never_heard)]
        if not due:
            return due
        self._expired.update(due)
        self._forget_applied_revokes()
        revoked = {(space, lease) for _, space, lease in self._revokes}
        return [(space, lease) for space, lease in due if (space, lease) not in revoked]


def _never_heard(lease: int) -> int:
    """Unlike a session, a lease is not kept alive by a connection."""
    return 0
