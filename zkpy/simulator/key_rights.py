"""Users whose rights change at random, and their rights at each place of the log (K5).

The rules themselves are those of `zkpy.etcd.permissions`, which a test compares with etcd.  The
simulator checks that a member has applied them to the right state.
"""

import random
from typing import Final

import attrs

from zkpy.etcd.permissions import CHECKS, Caller
from zkpy.etcd.users import ENABLED, ROLES, ROOT, USERS, StoredRole, StoredUser, Users
from zkpy.state.keys.keyspace import Keyspace
from zkpy.state.keys.refusals import Refusal
from zkpy.wire.etcd import PutRequest, RequestOp, TxnRequest
from zkpy.wire.etcd_admin import Permission, PermissionType

LIMITED: Final = "anna"
STRANGER: Final = ""
_RANGES: Final = ((b"\0", b"\0"), (b"a", b"c"), (b"b", b"\0"), (b"z", b""))


def draw_user(rng: random.Random) -> str:
    """The name in the certificate of a request."""
    return rng.choices((ROOT, LIMITED, STRANGER), (6, 3, 1))[0]


def draw_rights(rng: random.Random) -> TxnRequest:
    """A write to the users' keyspace that switches users on or off, and replaces a role."""
    key, end = rng.choice(_RANGES)
    granted = Permission(permType=PermissionType.READWRITE, key=key, range_end=end)
    rows = {
        ENABLED: b"1" if rng.random() < 0.8 else b"0",
        USERS + ROOT.encode(): StoredUser(roles=[ROOT]).encode(),
        USERS + LIMITED.encode(): StoredUser(roles=[LIMITED]).encode(),
        ROLES + LIMITED.encode(): StoredRole(permissions=[granted]).encode(),
    }
    puts = [PutRequest(key=name, value=value) for name, value in rows.items()]
    return TxnRequest(success=[RequestOp(request_put=put) for put in puts])


@attrs.frozen
class Rights:
    """The users from a place of the log on.  That entry was committed at the time `at`."""

    place: int
    at: int
    users: Users

    def permit(self, user: str, request: object, keys: Keyspace | None = None) -> bool:
        """Without `keys`, no lease has a key."""
        rule = CHECKS[type(request)]
        try:
            if self.users.enabled and rule is not None:
                rule(Caller(self.users, keys or Keyspace(), user), request)
        except Refusal:
            return False
        return True


class RightsHistory:
    """Each version of the users, in the order of the log."""

    def __init__(self) -> None:
        self.versions = [Rights(-1, 0, Users())]

    def add(self, place: int, at: int, rows: Keyspace) -> None:
        users = Users()
        users.load(rows.table.freeze())
        self.versions.append(Rights(place, at, users))

    def between(self, place: int, until: int) -> list[Rights]:
        """The version at a place of the log, and the later ones up to the time `until`."""
        first = [each for each in self.versions if each.place <= place][-1]
        return [first, *(each for each in self.versions if each.place > place and each.at <= until)]
