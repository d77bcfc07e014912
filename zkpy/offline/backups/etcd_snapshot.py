"""Turns a snapshot of etcd 3.4 to 3.6, or one that zkpy has made for etcdctl, into keyspaces.

    bucket      key                                       value
    key         revision, "_", number; "t" if deleted     the `KeyValue`, which is a row of zkpy
    lease       id                                        `StoredLease`
    meta        finishedCompactRev, scheduledCompactRev   revision, "_", number
    auth        authEnabled                               one byte
    authUsers   name                                      `_User`
    authRoles   name                                      `_Role`
    zkpyAuth    a key of `zkpy.etcd.users`                its value; only in zkpy's snapshots

etcd's members and alarms belong to the old cluster, and are not read.
"""

import secrets
import struct
from collections.abc import Iterator, Sequence
from typing import Final

from zkpy.base.errors import CorruptionError, StorageError
from zkpy.etcd import users
from zkpy.etcd.bolt_format import REVISION, ZKPY_AUTH, StoredLease
from zkpy.offline.backups.archive import CHECKSUM_BYTES, Contents, has_right_checksum
from zkpy.offline.backups.bolt import Database
from zkpy.state.keys.history import Change
from zkpy.state.keys.keyspace import Keyspace
from zkpy.state.keys.keyspaces import ETCD, ETCD_AUTH
from zkpy.state.keys.row import Fields, key_of, pack
from zkpy.wire.errors import RemoteProtocolError
from zkpy.wire.etcd_admin import Permission
from zkpy.wire.protobuf_message import Field, Message

NO_CHECKSUM: Final = (
    "the snapshot has no checksum at its end, so it may be cut short. If it is the file "
    "member/snap/db of an etcd that was stopped properly, add --skip-hash-check"
)
_SECTOR_BYTES: Final = 512
"""The size of a database is a multiple of this, which shows whether a checksum follows it."""


class _User(Message):
    name: Field[bytes, 1] = b""
    password: Field[bytes, 2] = b""
    """A hash of bcrypt."""
    roles: Field[Sequence[str], 3] = ()


class _Role(Message):
    name: Field[bytes, 1] = b""
    keyPermission: Field[Sequence[Permission], 2] = ()


def read(data: Contents, with_history: bool, skip_hash_check: bool) -> dict[int, Keyspace]:
    """Return etcd's keys and, if the file says anything about them, its users."""
    try:
        database = Database(data)
        _check_hash(data, skip_hash_check)
        if b"key" not in database:
            raise StorageError("it is a database of bbolt, but not of etcd")
        spaces = {ETCD: _read_keys(database, with_history)}
        if b"auth" in database or ZKPY_AUTH in database:
            spaces[ETCD_AUTH] = keyspace_of(dict(_read_auth(database)), 2)
        return spaces
    except (struct.error, IndexError, RemoteProtocolError) as why:
        raise CorruptionError(f"the snapshot is cut short or damaged: {why}") from why


def _check_hash(data: Contents, may_be_missing: bool) -> None:
    if len(data) % _SECTOR_BYTES != CHECKSUM_BYTES:
        if not may_be_missing:
            raise CorruptionError(NO_CHECKSUM)
    elif not has_right_checksum(data):
        raise CorruptionError("the snapshot is damaged: its checksum is wrong")


def _read_keys(database: Database, with_history: bool) -> Keyspace:
    keys, meta = Keyspace(), dict(database.entries(b"meta"))
    for name in (b"finishedCompactRev", b"scheduledCompactRev"):
        if name in meta:
            keys.compacted = max(keys.compacted, REVISION.unpack_from(meta[name])[0])
    for _, stored in database.entries(b"lease"):
        lease = StoredLease.decode(stored)
        keys.load_lease(lease.ID, lease.TTL)

    latest: dict[bytes, bytes] = {}
    history: list[Change] = []
    revision = 1
    for place, row in database.entries(b"key"):
        revision = REVISION.unpack_from(place)[0]
        if not row:  # `etcdutl snapshot restore --bump-revision` leaves such an entry
            continue
        key, after = key_of(row), None if len(place) > REVISION.size else row
        before = latest.pop(key, None)
        if after is not None:
            latest[key] = after
        if with_history and revision >= keys.compacted and (before or after):
            history.append(Change(revision, before, after))

    keys.revision = max(revision, keys.compacted)
    keys.load_rows([_without_lost_lease(keys, latest[key]) for key in sorted(latest)])
    keys.load_history(history)
    if not with_history:
        keys.compacted = keys.revision
    return keys


def _without_lost_lease(keys: Keyspace, row: bytes) -> bytes:
    """Some releases of etcd leave keys whose lease is gone.  Such a key stays for good there."""
    fields = Fields(row)
    if not fields.lease or fields.lease in keys.leases:
        return row
    return pack(key_of(row), fields.created, fields.modified, fields.version, fields.value, 0)


def _read_auth(database: Database) -> Iterator[tuple[bytes, bytes]]:
    """An etcd that has started from a file of zkpy keeps `ZKPY_AUTH`.  Its own users replace it."""
    if not any(True for _ in database.entries(b"authUsers")):
        yield from database.entries(ZKPY_AUTH)
    if dict(database.entries(b"auth")).get(b"authEnabled") == b"\1":
        yield users.ENABLED, b"1"
    for name, stored in database.entries(b"authUsers"):
        user = _User.decode(stored)
        kept = users.StoredUser(password=user.password, roles=user.roles, born=secrets.randbits(48))
        yield users.USERS + name, kept.encode()
    for name, stored in database.entries(b"authRoles"):
        role = users.StoredRole(permissions=_Role.decode(stored).keyPermission)
        yield users.ROLES + name, role.encode()


def keyspace_of(values: dict[bytes, bytes], revision: int) -> Keyspace:
    """Return a keyspace without history, in which all keys were created at `revision`."""
    keys = Keyspace()
    keys.revision = keys.compacted = revision
    keys.load_rows([pack(key, revision, revision, 1, values[key], 0) for key in sorted(values)])
    return keys
