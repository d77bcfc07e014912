"""What a leader does for keys: it proposes its clients' writes, the ends of expired leases
(`lease_expiry`), compactions (`compaction`) and the alarm at the bound (`space_alarm`).  It also
knows whether all members can store keys.
"""

from collections.abc import Callable, Iterable
from typing import Any

from zkpy.replica.keys.compaction import Compaction
from zkpy.replica.keys.lease_expiry import LeaseExpiry
from zkpy.replica.keys.roles import READS_KEYS, KeysRole, has_mark
from zkpy.replica.keys.space_alarm import find_correction
from zkpy.state.apply import ReplicatedState
from zkpy.state.keys import keyspaces
from zkpy.state.keys.keyspaces import ETCD, ETCD_AUTH, Write
from zkpy.wire.etcd import CompactionRequest, LeaseRevokeRequest
from zkpy.wire.txn import LEADER, NO_NUMBER, KeysTxn, TxnHeader


class LeaderKeys(KeysRole):
    """The role of the leader, for requests on keys."""

    def __init__(
        self,
        state: ReplicatedState,
        propose: Callable[[TxnHeader, KeysTxn], None],
        members: Callable[[], Iterable[int]],
        header: Callable[[int], TxnHeader],
        clock: Callable[[], int],
        compaction: Compaction,
    ) -> None:
        """`members()` gives the ids of all other members, and `header(number)` the header for a
        write of this member's own client."""
        self._keys = state.keys
        self._propose = propose
        self._members = members
        self._header = header
        self._clock = clock
        self._readers: dict[int, None] = {}
        """The members that read transactions on keys."""
        self._all_read = not self._missing()
        self._leases = LeaseExpiry(state, clock())
        self._compaction = compaction
        self._alarm_for = False, 0
        """What the alarm was last checked against: whether the bound is reached, and the revision
        of the alarm's keyspace."""

    def end(self) -> None:
        """See `Backend.end`.  The four callbacks refer to the backend, which refers to this."""
        self._propose = self._members = self._header = self._clock = _ended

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

    def proposed(self, zxid: int, txn: KeysTxn) -> None:
        """A write of any member's client, or of the leader itself, is in the log now."""
        lease = keyspaces.revoked_by(txn)
        if lease is not None:
            self._leases.revoke_proposed(zxid, txn.space, lease)

    # --- leases

    def ask(self, space: int, leases: list[int], renew: bool) -> None:
        if renew:
            self._leases.renew(space, leases, self._clock())

    def time_left(self, space: int, lease: int) -> int | None:
        return self._leases.time_left(space, lease, self._clock())

    def granted(self, space: int, lease: int, ttl: int) -> None:
        self._leases.granted(space, lease, ttl, self._clock())

    def ended(self, space: int, lease: int) -> None:
        self._leases.ended(space, lease)

    def paused(self, pause_ms: int) -> None:
        self._leases.paused(pause_ms)

    def deadline(self) -> int | None:
        due = self._leases.deadline()
        return self._compaction.deadline if due is None else min(due, self._compaction.deadline)

    # --- the leader's own writes

    def handle_timer(self) -> None:
        """Propose the ends of the leases that are due."""
        self._compaction.handle_timer(self._clock())
        for space, lease in self._leases.take_due(self._clock()):
            self._submit_own(space, LeaseRevokeRequest(ID=lease))

    def keep_within(self, bound: int, stored: int) -> None:
        """Propose the compactions that are due, and a change of the alarm.  Call it once in a pass,
        with the bound on stored data, or 0, and the size of that data."""
        if not self._keys.in_use:
            return
        for space, revision in self._compaction.take_due(bound, stored, self._clock()):
            self._submit_own(space, CompactionRequest(revision=revision))
        facts = (
            0 < bound <= stored and ETCD in self._keys.spaces,
            self._keys.get(ETCD_AUTH).revision,
        )
        if facts != self._alarm_for:
            self._alarm_for = facts
            correction = find_correction(self._keys, facts[0])
            if correction is not None:
                self._submit_own(ETCD_AUTH, correction)

    def _submit_own(self, space: int, request: Write) -> None:
        header = TxnHeader(0, 0, LEADER, 0, NO_NUMBER, 0)
        self._propose(header, keyspaces.write(space, request))


def _ended(*arguments: object) -> Any:
    raise AssertionError("this member leads no more")
