"""What a leader does for keys: it proposes its clients' writes, the ends of expired leases
(`lease_expiry`), compactions (`compaction`) and the alarm at the bound (`space_alarm`).
"""

from collections.abc import Callable
from typing import Any

from zkpy.replica.keys.compaction import Compaction
from zkpy.replica.keys.lease_expiry import LeaseExpiry
from zkpy.replica.keys.roles import KeysRole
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
        header: Callable[[int], TxnHeader],
        clock: Callable[[], int],
        compaction: Compaction,
    ) -> None:
        """`header(number)` gives the header for a write of this member's own client."""
        self._keys = state.keys
        self._propose = propose
        self._header = header
        self._clock = clock
        self._leases = LeaseExpiry(state, clock())
        self._compaction = compaction
        self._was_full = False
        """Whether the bound was reached at the last check of the alarm."""
        self._alarm_revision = 0
        """The revision of the alarm's keyspace at that check."""

    def end(self) -> None:
        """See `Backend.end`.  The three callbacks refer to the backend, which refers to this."""
        self._propose = _ended
        self._header = _ended
        self._clock = _ended

    # --- requests

    @property
    def ready(self) -> bool:
        return True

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
        if due is None:
            return self._compaction.deadline
        return min(due, self._compaction.deadline)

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
        is_full = 0 < bound <= stored and ETCD in self._keys.spaces
        alarm_revision = self._keys.get(ETCD_AUTH).revision
        if is_full == self._was_full and alarm_revision == self._alarm_revision:
            return
        self._was_full = is_full
        self._alarm_revision = alarm_revision
        correction = find_correction(self._keys, is_full)
        if correction is not None:
            self._submit_own(ETCD_AUTH, correction)

    def _submit_own(self, space: int, request: Write) -> None:
        header = TxnHeader(0, 0, LEADER, 0, NO_NUMBER, 0)
        self._propose(header, keyspaces.write(space, request))


def _ended(*arguments: object) -> Any:
    raise AssertionError("this member leads no more")
