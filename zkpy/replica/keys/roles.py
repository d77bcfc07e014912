"""Forwards a member's requests on keys to the leader.  `leader_role` is the leader's side."""

import struct
from collections.abc import Callable
from typing import Final

from zkpy.wire import forwarding
from zkpy.wire.txn import KeysTxn

ENDED: Final = -1
"""The time left of a lease whose end is proposed."""
_LEASE: Final = struct.Struct(">q")
_TIME: Final = struct.Struct(">qq")


class KeysRole:
    """The role of a member without a leader, and the base class of the other roles."""

    @property
    def ready(self) -> bool:
        """Whether writes are accepted."""
        return False

    def why_not(self) -> str:
        """Why writes are not accepted."""
        return "no leader"

    def submit(self, number: int, txn: KeysTxn) -> None:
        """Have the leader propose a write of this member's client.  The role must be `ready`."""
        raise AssertionError("no leader")

    def refused(self) -> None:
        """The leader has refused a write for the time being."""

    def try_again(self) -> None:
        """A ping of the leader has come."""

    def ask(self, space: int, leases: list[int], renew: bool) -> None:
        """Renew leases, or ask how much time they have left.  The role must be `ready`.  A sync has
        to follow: `time_left` is known when it is done."""
        raise AssertionError("no leader")

    def time_left(self, space: int, lease: int) -> int | None:
        """The ms that a lease has left, or `ENDED`.  None means that the lease has just begun, and
        the leader does not know it yet."""
        return None

    def on_times(self, message: forwarding.LeaseTimes) -> None:
        """The leader has said how much time leases have left."""

    def ask_for(self, message: forwarding.Leases) -> None:
        """Take a question about leases that a learner or a reader process has sent."""
        leases = [lease for (lease,) in _LEASE.iter_unpack(message.leases)]
        self.ask(message.space, leases, message.renew)

    def times_of(self, message: forwarding.Leases) -> forwarding.LeaseTimes:
        """The answer to a question about leases."""
        times: list[bytes] = []
        for (lease,) in _LEASE.iter_unpack(message.leases):
            left_ms = self.time_left(message.space, lease)
            if left_ms is not None:
                times.append(_TIME.pack(lease, left_ms))
        return forwarding.LeaseTimes(message.space, b"".join(times))

    def granted(self, space: int, lease: int, ttl: int) -> None:
        """A lease has been granted for `ttl` seconds."""

    def ended(self, space: int, lease: int) -> None:
        """A lease has ended."""

    def end(self) -> None:
        """See `Backend.end`."""


class LearnerKeys(KeysRole):
    """Sends everything to the leader."""

    def __init__(self, incarnation: int, send: Callable[[bytes], object]) -> None:
        self._incarnation = incarnation
        self._send = send
        self._times: dict[tuple[int, int], int] = {}
        """(keyspace, lease) -> the milliseconds that are left, by the leader's last answer."""
        self._is_refused = False
        """A write has come back with UNIMPLEMENTED, so writes wait for the leader's next ping."""

    @property
    def ready(self) -> bool:
        return not self._is_refused

    def why_not(self) -> str:
        return "no leader that takes keys: update all members, and start them"

    def submit(self, number: int, txn: KeysTxn) -> None:
        self._send(forwarding.encode(forwarding.KeysWrite(number, self._incarnation, txn.encode())))

    def refused(self) -> None:
        self._is_refused = True

    def try_again(self) -> None:
        self._is_refused = False

    def ask(self, space: int, leases: list[int], renew: bool) -> None:
        packed = b"".join(map(_LEASE.pack, leases))
        self._send(forwarding.encode(forwarding.Leases(space, renew, packed)))

    def on_times(self, message: forwarding.LeaseTimes) -> None:
        for lease, left in _TIME.iter_unpack(message.times):
            self._times[message.space, lease] = left

    def time_left(self, space: int, lease: int) -> int | None:
        return self._times.get((space, lease))

    def ended(self, space: int, lease: int) -> None:
        self._times.pop((space, lease), None)
