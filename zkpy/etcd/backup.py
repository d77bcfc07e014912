"""Answers `etcdctl snapshot save` with a `DatabaseFile`.

The file has all acknowledged writes if this member has a leader.  As in etcd, a member without one
gives what it has, because that is how operators save the data of a cluster that has lost its
majority.  The file then includes the end of the log, whose commit the member has not heard or,
after a restart, no longer knows.  The caller needs the right to the file both before and after
those entries.
"""

import hashlib
from typing import Final

from zkpy.base.effects import EntryKind
from zkpy.base.steps import batched
from zkpy.etcd.api import EtcdService
from zkpy.etcd.calls import Call, Part, Pass, Procedure, Tick
from zkpy.etcd.database_file import DatabaseFile
from zkpy.etcd.users import Users, lasting_entries
from zkpy.state.keys.keyspace import Keyspace
from zkpy.state.keys.keyspaces import ETCD, ETCD_AUTH, Keyspaces
from zkpy.state.keys.refusals import Refusal
from zkpy.wire import txn
from zkpy.wire.etcd_admin import SnapshotRequest, SnapshotResponse
from zkpy.wire.grpc_status import FAILED_PRECONDITION, RESOURCE_EXHAUSTED, UNAVAILABLE

AT_ONCE_MAX: Final = 2
"""The files that a process sends at a time.  Each keeps what is deleted meanwhile in memory."""
STEPS_A_PASS: Final = 8
TOO_MANY: Final = (
    RESOURCE_EXHAUSTED,
    f"zkpy: {AT_ONCE_MAX} snapshots are being sent already: try again later",
)
NO_DATA: Final = (
    FAILED_PRECONDITION,
    "zkpy: this member has neither a leader nor any keys: ask another member",
)


def save(api: EtcdService, call: Call, request: SnapshotRequest) -> Procedure:
    if (yield from _catch_up(api, call, request)):
        keys, auth = api.keys.keyspace(ETCD), api.keys.keyspace(ETCD_AUTH)
    else:
        keys, auth = yield from _read_whole_log(api, call, request)
    if api.snapshots >= AT_ONCE_MAX:
        raise Refusal(*TOO_MANY)
    api.snapshots += 1
    try:
        yield from _send(call, keys, lasting_entries(auth.table))
    finally:
        api.snapshots -= 1
    return None


def _send(call: Call, keys: Keyspace, users: dict[bytes, bytes]) -> Part:
    """Send the file, then its SHA-256, which `etcdctl` writes behind it."""
    file = DatabaseFile()
    steps = file.plan(keys.revision, keys.table.copy(), keys.leases.copy(), users)
    for _ in batched(steps, STEPS_A_PASS):
        yield Pass()
    remaining, checksum = file.size, hashlib.sha256()
    while remaining:
        yield Pass()
        part = file.read()
        checksum.update(part)
        remaining -= len(part)
        call.send(SnapshotResponse(remaining_bytes=remaining, blob=part))
        while not call.has_room:
            yield None
    call.send(SnapshotResponse(blob=checksum.digest()))


def _catch_up(api: EtcdService, call: Call, request: SnapshotRequest) -> Part:
    """Wait for a state that has all acknowledged writes and permits the call.  Returns False if no
    leader confirms one.  An empty member waits as long as for any read: it may be joining."""
    while not api.status.leader and api.status.index:
        if api.is_long_without_leader:
            return False
        yield Tick()
    try:
        yield api.confirm(call, request)
    except Refusal as refusal:
        if refusal.code != UNAVAILABLE:
            raise
        return False
    return True


def _read_whole_log(api: EtcdService, call: Call, request: SnapshotRequest) -> Part:
    """The keys and the users as they would be after all entries of this member's log."""
    api.permit(call, request)
    while (entries := api.list_unapplied()) is None:
        yield Tick()
    api.permit(call, request)  # the state may have changed meanwhile
    copy = Keyspaces()
    copy.spaces = {space: _fork(api.keys.keyspace(space)) for space in (ETCD, ETCD_AUTH)}
    for entry in entries:
        if entry.kind == EntryKind.TXN:
            header, change = txn.decode(entry.data)
            if isinstance(change, txn.KeysTxn) and change.space in copy.spaces:
                copy.apply(header, change)
    keys, auth, users = copy.get(ETCD), copy.get(ETCD_AUTH), Users()
    users.load(auth.table)
    if users.enabled:
        token = call.token
        call.user = api.tokens.find_user(token, users, auth.leases) if token else call.subject
        users.require_root(call.user)
    if keys.revision == Keyspace().revision:
        raise Refusal(*NO_DATA)
    return keys, auth


def _fork(keys: Keyspace) -> Keyspace:
    """A keyspace that decides requests as `keys` does, and shares its rows."""
    fork = Keyspace()
    fork.table, fork.history = keys.table.freeze(), keys.history.copy()
    fork.revision, fork.compacted = keys.revision, keys.compacted
    for lease, held in keys.leases.items():
        fork.load_lease(lease, held.ttl)
        fork.leases[lease].rows = held.rows.freeze()
    return fork
