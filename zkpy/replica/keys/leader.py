"""What a leader does for keys: it proposes writes, ends leases and keeps histories short.

It ends leases as it ends sessions: it notes when each was renewed, gives all of them their full
time when it begins, and proposes the end like any other write.  It also proposes compactions,
because the history lies in the memory of every member.
"""

from collections.abc import Callable, Iterable
from typing import Any, Final

from zkpy.replica.keys.roles import ENDED, READS_KEYS, KeysRole, has_mark
from zkpy.replica.leader.expiry import SessionExpiry
from zkpy.state.keys import keyspaces
from zkpy.state.keys.keyspaces import Keyspaces, Write
from zkpy.wire.etcd import CompactionRequest, LeaseRevokeRequest
from zkpy.wire.txn import LEADER, NO_NUMBER, KeysTxn, TxnHeader

TICK_MS: Final = 100
"""Leases end up to so much late."""
HISTORY_BYTES_MAX: Final = 32 * 1024 * 1024
"""From this size on, the older half of a history is compacted."""


class LeaderKeys(KeysRole):
    """Proposes, ends leases and compacts."""

    def __init__(
        self,
        keys: Keyspaces,
        propose: Callable[[TxnHeader, KeysTxn], None],
        members: Callable[[], Iterable[int]],
        header: Callable[[int], TxnHeader],
        clock: Callable[[], int],
    ) -> None:
        """`members()`: the ids of all others.  `header(number)`: that of an own client's write."""
        self._keys = keys
        self._propose = propose
        self._members = members
        self._header = header
        self._clock = clock
        self._readers: dict[int, None] = {}
        """The members that read transactions on keys."""
        self._expiry: dict[int, SessionExpiry] = {}
        """For each keyspace with leases."""
        self._ending: dict[tuple[int, int], None] = {}
        """Leases whose end is proposed."""
        self._compacting: dict[int, int] = {}
        """Keyspace -> the revision of the compaction that is proposed."""
        for space, keyspace in keys.spaces.items():
            if keyspace.leases:
                self._expiry[space] = expiry = SessionExpiry(TICK_MS)
                expiry.inherit(keyspace.leases, keyspace.timeout_of, clock())
        self._all_read = not self._missing()

    def end(self) -> list[dict[int, Any]]:
        """See `Backend.end`.  The four callbacks refer to the backend, which refers to this."""
        self._propose = self._members = self._header = self._clock = _ended
        return [table for expiry in self._expiry.values() for table in expiry.take_tables()]

    # --- versions

    @property
    def ready(self) -> bool:
        return self._keys.in_use or self._all_read

    @property
    def mark(self) -> bytes:
        return READS_KEYS if self.ready else b""

    def _missing(self) -> list[int]:
        return [sid for sid in self._members() if sid not in self._readers]

    def why_not(self) -> str:
        return f"members {self._missing()} have not said that they can store keys: update them"

    def hear(self, sid: int, payload: bytes) -> bool:
        if has_mark(payload):
            self._readers[sid] = None
        before = self.ready
        self._all_read = not self._missing()
        return self.ready and not before

    def forget(self, sid: int) -> None:
        """The link with a learner has ended; it may come back with another release."""
        self._readers.pop(sid, None)
        self._all_read = not self._missing()

    # --- requests

    def submit(self, number: int, txn: KeysTxn) -> None:
        self._propose(self._header(number), txn)

    def ask(self, space: int, leases: list[int], renew: bool) -> None:
        expiry, now = self._expiry.get(space), self._clock()
        if expiry is not None and renew:
            for lease in leases:
                expiry.touch(lease, now)

    def time_left(self, space: int, lease: int) -> int | None:
        if (space, lease) in self._ending:
            return ENDED
        expiry = self._expiry.get(space)
        return None if expiry is None else expiry.time_left(lease, self._clock())

    # --- leases

    def granted(self, space: int, lease: int, ttl: int) -> None:
        expiry = self._expiry.get(space)
        if expiry is None:
            self._expiry[space] = expiry = SessionExpiry(TICK_MS)
        expiry.track(lease, ttl * 1000, LEADER, self._clock())

    def ended(self, space: int, lease: int) -> None:
        expiry = self._expiry.get(space)
        if expiry is not None:
            expiry.forget(lease)
        self._ending.pop((space, lease), None)

    def deadline(self) -> int | None:
        if not self._expiry:
            return None
        deadlines = [expiry.deadline() for expiry in self._expiry.values()]
        return min([due for due in deadlines if due is not None], default=None)

    def handle_timer(self) -> None:
        """End the leases that are due."""
        now = self._clock()
        for space, expiry in self._expiry.items():
            deadline = expiry.deadline()
            if deadline is not None and deadline <= now:
                for lease in expiry.due(now, _never_heard):
                    self._ending[space, lease] = None
                    self._submit_own(space, LeaseRevokeRequest(ID=lease))

    def paused(self, pause_ms: int) -> None:
        """This process stood still, and what clients sent meanwhile is unread."""
        for expiry in self._expiry.values():
            expiry.extend(pause_ms, _never_heard)

    # --- histories

    def compact(self) -> None:
        """Compact what has become too long; call it now and then."""
        for space, keyspace in self._keys.spaces.items():
            if keyspace.history_bytes < HISTORY_BYTES_MAX:
                continue
            revision = keyspace.history[len(keyspace.history) // 2].revision
            if self._compacting.get(space, 0) <= keyspace.compacted < revision:
                self._compacting[space] = revision
                self._submit_own(space, CompactionRequest(revision=revision))

    def _submit_own(self, space: int, request: Write) -> None:
        header = TxnHeader(0, 0, LEADER, 0, NO_NUMBER, 0)
        self._propose(header, keyspaces.write(space, request))


def _ended(*arguments: object) -> Any:
    raise AssertionError("this member leads no more")


def _never_heard(lease: int) -> int:
    """No connection here keeps a lease by itself."""
    return 0
