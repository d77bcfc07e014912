"""A request on keys is authorized by the state in which it takes effect.

A request comes with an `Authorizer`.  `requests` calls it with the state that answers a read.  A
write is authorized by the member that took it, and then carries a stamp: the zxid of the state that
permitted it.  The leader knows which of its proposals may change rights.  If one of them is later
than the stamp, it sends the write back, and the member authorizes it again by a newer state.  So
each write in the log is permitted by the state just before it, and applying the log needs no check.

Rights change with etcd's users and roles, and with the znodes whose ACLs protect Consul's keys.
The right to use a lease also changes when another user attaches a key to it.

A stamp is a protobuf field that no request has, in front of the request:

    stamp = zxid [user lease ...], each as the byte 0x79 (field 15, 64 bits) and an int64 (<q)

Every release skips unknown fields, so the stamp changes nothing in what an entry does.  A leader of
an earlier release ignores it, and accepts the write as that release always did.

A change of members by etcd's API reaches the leader as a reconfig.  Its stamp is an identity of the
scheme `STAMP`, which no ACL can name.
"""

from collections.abc import Callable
from struct import Struct
from typing import Final, TypeAlias

from zkpy.state.keys.keyspaces import CONSUL, ETCD_AUTH, is_about_a_lease
from zkpy.wire.forwarding import Identities
from zkpy.wire.txn import KeysTxn

ANY_KEY: Final = 0
"""The user of a `LeaseUse` who may write every key, so that other users' keys do not matter."""
LEASES_MAX: Final = 10_000
"""The leader remembers the last users of this many leases."""
STAMP: Final = "judged"
_TAG: Final = 15 << 3 | 1
_FIELD: Final = Struct("<Bq")
_FIELD_BYTES: Final = 9


class LeaseUse:
    """The leases that a write ends or attaches keys to.  `user` is a number that identifies the
    writer."""

    __slots__ = ("leases", "user")

    def __init__(self, user: int, leases: list[int]) -> None:
        self.user = user
        self.leases = leases


Authorizer: TypeAlias = Callable[[], LeaseUse | None]
"""Raises `Refusal` unless the member's present state permits a request."""


def stamp(txn: KeysTxn, zxid: int, use: LeaseUse | None) -> KeysTxn:
    """The write, marked as permitted by the state at `zxid`."""
    head: bytes = _FIELD.pack(_TAG, zxid)
    if use is not None:
        head += b"".join([_FIELD.pack(_TAG, number) for number in [use.user, *use.leases]])
    return KeysTxn(txn.space, txn.rules, txn.operation, head + txn.request)


def read_stamp(txn: KeysTxn) -> list[int]:
    """The numbers of the stamp.  There are none if the server itself writes."""
    numbers: list[int] = []
    data = txn.request
    offset = 0
    while offset + _FIELD_BYTES <= len(data) and data[offset] == _TAG:
        numbers.append(_FIELD.unpack_from(data, offset)[1])
        offset += _FIELD_BYTES
    return numbers


def find_stamp(identities: Identities) -> list[int]:
    """The stamp of a reconfig, in the form of `read_stamp`."""
    return [int(name) for scheme, name in identities if scheme == STAMP and name.isdecimal()]


class _LastUse:
    """The last proposal that used a lease, and the last one before it from another user."""

    __slots__ = ("other_zxid", "user", "zxid")

    def __init__(self, user: int, zxid: int, other_zxid: int) -> None:
        self.user = user
        self.zxid = zxid
        self.other_zxid = other_zxid


class RightsChanges:
    """The last proposals of a leader that may change rights."""

    def __init__(self, zxid: int) -> None:
        """`zxid` is where the leader begins: any entry up to there may have changed rights."""
        self._first_zxid = zxid
        self._users_zxid = zxid
        self._uses: dict[int, _LastUse] = {}

    def is_outdated(self, space: int, numbers: list[int], acls_zxid: int) -> bool:
        """Whether a write with this stamp must be authorized again.  `acls_zxid` is the last
        proposal that touches the znodes with the ACLs of Consul's keys."""
        if not numbers:
            return False
        authorized_zxid = numbers[0]
        if space == CONSUL:
            return authorized_zxid < max(acls_zxid, self._first_zxid)
        if authorized_zxid < self._users_zxid:
            return True
        if len(numbers) == 1:
            return False  # The write uses no lease.
        user = numbers[1]
        if user == ANY_KEY:
            return False
        for lease in numbers[2:]:
            last = self._uses.get(lease)
            if last is not None and authorized_zxid < _last_by_others(last, user):
                return True
        return False

    def on_proposed(self, txn: KeysTxn, numbers: list[int], zxid: int) -> None:
        """The write has been proposed as `zxid`."""
        changes_users = txn.space == ETCD_AUTH and not is_about_a_lease(txn)
        if changes_users or len(self._uses) > LEASES_MAX:
            self._users_zxid = zxid
            self._uses.clear()
        elif len(numbers) > 1:
            user = numbers[1]
            for lease in numbers[2:]:
                last = self._uses.get(lease)
                if last is None:
                    other_zxid = 0
                else:
                    other_zxid = _last_by_others(last, user)
                self._uses[lease] = _LastUse(user, zxid, other_zxid)


def _last_by_others(last: _LastUse, user: int) -> int:
    """A user's own keys take no right from that user."""
    if last.user == user:
        return last.other_zxid
    return last.zxid
