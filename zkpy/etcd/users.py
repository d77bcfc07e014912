"""Users, roles and permissions, as `etcdctl auth enable` knows them.

They are keys of a space of their own, so every member has them:

    enabled         "1" while requests need a user
    secret          signs tokens; new each time that users are switched on
    users/NAME      a `StoredUser`
    roles/NAME      a `StoredRole`
    alarms/MEMBER   see `zkpy.etcd.alarms`

`Users` is what a member knows of them.  It answers for each request whether the caller may do it.
"""

import hashlib
import hmac
import re
from bisect import bisect_right
from collections.abc import Iterable, Sequence
from itertools import accumulate
from typing import Final

from zkpy.state.keys.refusals import Refusal
from zkpy.state.keys.row import key_of, value_of
from zkpy.state.keys.table import SortedRows
from zkpy.wire.etcd_admin import Permission, PermissionType
from zkpy.wire.grpc_status import FAILED_PRECONDITION, INVALID_ARGUMENT, PERMISSION_DENIED
from zkpy.wire.protobuf_message import Field, Message

ROOT: Final = "root"
"""The user without whom users cannot be switched on, and the role that may do everything."""
ENABLED: Final = b"enabled"
SECRET: Final = b"secret"
USERS: Final = b"users/"
ROLES: Final = b"roles/"

USER_EMPTY: Final = (INVALID_ARGUMENT, "etcdserver: user name is empty")
USER_NOT_FOUND: Final = (FAILED_PRECONDITION, "etcdserver: user name not found")
DENIED: Final = (PERMISSION_DENIED, "etcdserver: permission denied")

_SCRYPT_COST: Final = 2**14
BCRYPT: Final = re.compile(rb"\$2[aby]\$(0[4-9]|1[0-6])\$[./A-Za-z0-9]{53}")
"""A hash as etcd makes it.  With a cost above 16, each login would take many seconds."""
_BCRYPT_BYTES: Final = 72
"""bcrypt ignores the rest of a password."""


class StoredUser(Message):
    """`password` is a hash: scrypt's with a `salt`, otherwise bcrypt's.  If it is empty, no
    password is right.  A user who was added with `no_password` has no salt either.  `born` changes
    with the password."""

    password: Field[bytes, 1] = b""
    salt: Field[bytes, 2] = b""
    roles: Field[Sequence[str], 3] = ()
    born: Field[int, 4] = 0


class StoredRole(Message):
    permissions: Field[Sequence[Permission], 1] = ()


def hash_password(password: str, salt: bytes) -> bytes:
    """Takes some 50 ms, and 16 MiB."""
    return hashlib.scrypt(password.encode(), salt=salt, n=_SCRYPT_COST, r=8, p=1, dklen=32)


def is_password_of(user: StoredUser, password: str) -> bool:
    """Whether the password is the user's.  The check takes as long for a user without a password,
    so that its duration does not reveal names."""
    if user.salt or not user.password:
        return hmac.compare_digest(hash_password(password, user.salt), user.password)
    import bcrypt

    try:
        return bcrypt.checkpw(password.encode()[:_BCRYPT_BYTES], user.password)
    except ValueError:  # the hash is damaged
        return False


def lasting_entries(rows: SortedRows) -> dict[bytes, bytes]:
    """The keys and values that a backup keeps: the switch, the users and the roles."""
    kept = (ENABLED, USERS, ROLES)
    found = rows.between(b"", None, rows.count)
    return {key_of(row): value_of(row) for row in found if key_of(row).startswith(kept)}


class Ranges:
    """Ranges of keys, joined where they touch."""

    def __init__(self, permissions: Iterable[Permission]) -> None:
        self._ranges: list[tuple[bytes, bytes | None]] = []
        for start, end in sorted(
            [_range_of(each.key, each.range_end) for each in permissions], key=lambda each: each[0]
        ):
            before = self._ranges[-1] if self._ranges else None
            if before is None or (before[1] is not None and before[1] < start):
                self._ranges.append((start, end))
            elif before[1] is not None and (end is None or end > before[1]):
                self._ranges[-1] = before[0], end
        self._starts = [low for low, _ in self._ranges]
        self._ends = [*accumulate([high for _, high in self._ranges], _later)]
        """The highest end up to each range: an empty range may end before it starts."""
        filled = [(low, high) for low, high in self._ranges if high is None or low < high]
        self._bounds = [bound for each in filled for bound in each if bound is not None]

    def cover_keys(self, rows: SortedRows) -> bool:
        """A lease may have hundreds of thousands, so this looks at one key in each range."""
        start = b""
        while first := rows.between(start, None, 1):
            place = bisect_right(self._bounds, key_of(first[0]))
            if place % 2 == 0 or place == len(self._bounds):
                return place % 2 == 1
            start = self._bounds[place]
        return True

    def cover(self, key: bytes, range_end: bytes) -> bool:
        start, end = _range_of(key, range_end)
        place = bisect_right(self._starts, start)
        if not place:
            return False
        high = self._ends[place - 1]
        return high is None or (end is not None and end <= high)


def _later(one: bytes | None, other: bytes | None) -> bytes | None:
    return None if one is None or other is None else max(one, other)


def _range_of(key: bytes, range_end: bytes) -> tuple[bytes, bytes | None]:
    """The first key, and the first one behind; None for no end."""
    if range_end == b"\0":
        return key, None
    return key, range_end or key + b"\0"


class _Known:
    """A user with the permissions of all roles."""

    def __init__(self, stored: StoredUser, roles: list[StoredRole]) -> None:
        self.stored = stored
        self.is_root = ROOT in stored.roles
        granted = [each for role in roles for each in role.permissions]
        self.reads = Ranges([each for each in granted if each.permType != PermissionType.WRITE])
        self.writes = Ranges([each for each in granted if each.permType != PermissionType.READ])


class Users:
    """The users, as one state of their keyspace has them."""

    def __init__(self) -> None:
        self.enabled = False
        self.secret = b""
        self._rows = SortedRows()
        self._users: dict[str, _Known] = {}
        """The users that have asked since the last change.  To decode all may take long."""

    def load(self, rows: SortedRows) -> None:
        """Take over all keys of the space, in a table that changes no more."""
        self._rows, self._users = rows, {}
        self.enabled = self._value_of(ENABLED) == b"1"
        self.secret = self._value_of(SECRET)

    def _value_of(self, key: bytes) -> bytes:
        row = self._rows.get(key)
        return b"" if row is None else value_of(row)

    def _user(self, name: str) -> _Known | None:
        user = self._users.get(name)
        if user is None and (row := self._rows.get(USERS + name.encode())) is not None:
            stored = StoredUser.decode(value_of(row))
            roles = [self._value_of(ROLES + role.encode()) for role in stored.roles]
            self._users[name] = user = _Known(stored, [*map(StoredRole.decode, roles)])
        return user

    def born_of(self, name: str) -> int:
        """A random number that changes with the user's password; -1 without such a user."""
        user = self._user(name)
        return -1 if user is None else user.stored.born

    # --- who may do what; all raise Refusal

    def require_user(self, name: str) -> None:
        if not name:
            raise Refusal(*USER_EMPTY)

    def require_root(self, name: str) -> None:
        self.require_user(name)
        user = self._user(name)
        if user is None:
            raise Refusal(*USER_NOT_FOUND)
        if not user.is_root:
            raise Refusal(*DENIED)

    def check_read(self, name: str, key: bytes, range_end: bytes) -> None:
        self._check(name, key, range_end, writes=False)

    def check_write(self, name: str, key: bytes, range_end: bytes) -> None:
        self._check(name, key, range_end, writes=True)

    def _check(self, name: str, key: bytes, range_end: bytes, *, writes: bool) -> None:
        self.require_user(name)
        user = self._user(name)
        if user is None:
            raise Refusal(*DENIED)
        if not user.is_root and not (user.writes if writes else user.reads).cover(key, range_end):
            raise Refusal(*DENIED)

    def check_keys(self, name: str, rows: SortedRows, *, writes: bool) -> None:
        """Refuse unless the user has rights to all keys.  With no keys, even an unknown user
        passes."""
        user = self._user(name)
        ranges = Ranges([]) if user is None else user.writes if writes else user.reads
        if not (user is not None and user.is_root) and not ranges.cover_keys(rows):
            raise Refusal(*DENIED)

    def has_role(self, name: str, role: str) -> bool:
        user = self._user(name)
        return user is not None and role in user.stored.roles
