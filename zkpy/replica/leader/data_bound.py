"""The bound on stored data: when it is reached, the leader refuses writes that add data.

Only the leader decides, before it proposes a write.  So the log holds nothing that a member could
apply differently, whatever its memory or its release.  Writes that are under way when the bound is
reached are still applied, which exceeds it by at most `outstanding_bytes_max` for each member.

Every member holds all data, so the lowest bound of all members applies.  A learner tells its bound
in its pings.

An operator must be able to connect, log in and delete, and services must not fail because of the
bound.  So new sessions, etcd's logins and changes of a service's health have a reserve above it.
"""

from enum import IntEnum
from typing import Final

from zkpy.replica.leader.pending_changes import NodeView, PendingChanges
from zkpy.replica.operator_log import OperatorLog
from zkpy.state import acl as acls
from zkpy.state.apply import ReplicatedState
from zkpy.state.keys import consul_rules, keyspaces
from zkpy.state.keys.keyspace import Keyspace
from zkpy.state.registration_paths import is_of_service, is_record
from zkpy.state.size import SESSION_BYTES, WARNING_SHARE, ZNODE_BYTES, show_bytes, stored_bytes
from zkpy.wire.consul import ConsulRequest, Entry, Operation, Verb
from zkpy.wire.errors import RemoteProtocolError
from zkpy.wire.etcd import needs_room
from zkpy.wire.txn import (
    CreateSessionTxn,
    CreateTxn,
    DeleteTxn,
    KeysTxn,
    MultiTxn,
    SetDataTxn,
    Txn,
    TxnHeader,
)

RESERVE_PARTS: Final = 10
"""The reserve is the bound divided by this."""
OWN_SESSION: Final = -1
"""The xid of a createSession of the server itself, for a backup or a deregistration.  It is never
refused: such a session ends with its request, or belongs to a service that is counted."""
REGISTRATION_BYTES: Final = 2000
"""About what the catalog frees with a registration.  It outweighs the note of the departure."""
REPORT_MS: Final = 10_000
"""The least time between two lines in the log, unless the level rises."""


class _Level(IntEnum):
    """How close the stored data is to the bound."""

    LOW = 0
    NEAR = 1
    FULL = 2


class DataBound:
    """Compares the stored data with the bound, during one leadership."""

    def __init__(
        self,
        state: ReplicatedState,
        server_id: int,
        own_bytes_max: int,
        log: OperatorLog,
    ) -> None:
        self._state = state
        self._server_id = server_id
        self._log = log
        self._bounds: dict[int, int] = {server_id: max(own_bytes_max, 0)}
        """Member -> its bound, or 0.  A member that is down must be able to hold the data later."""
        self.bytes_max = max(own_bytes_max, 0)
        """The bound in force; 0 if there is none."""
        self.size = 0
        self.is_full = False
        self._reserve_limit = 0
        self._sessions_max = 0
        """Sessions have a reserve of their own: without one, a client cannot even delete."""
        self._has_refused_session = False
        self._reported_level = _Level.LOW
        self._worst_level = _Level.LOW
        """The worst level that was reported since `_reported_at`."""
        self._reported_at = -REPORT_MS

    def on_ping(self, sid: int, bytes_max: int, members: list[int]) -> None:
        """Take the bound in a learner's ping.  `members` are the ids of all other members."""
        self._bounds[sid] = max(bytes_max, 0)
        self.keep_only(members)

    @property
    def has_others(self) -> bool:
        return len(self._bounds) > 1

    def keep_only(self, members: list[int]) -> None:
        """Forget the bounds of former members, also when no learner is left to send a ping."""
        known = [self._server_id, *members]
        self._bounds = {sid: size for sid, size in self._bounds.items() if sid in known}
        self.bytes_max = min([size for size in self._bounds.values() if size], default=0)

    def measure(self, now: int) -> None:
        """Compare the stored data with the bound.  Call this in each pass, after entries were
        applied."""
        bound = self.bytes_max
        size = stored_bytes(self._state)
        self.size = size
        is_full = 0 < bound <= size
        if is_full and not self.is_full:
            self._reserve_limit = size + bound // RESERVE_PARTS
            self._sessions_max = len(self._state.sessions) + bound // RESERVE_PARTS // SESSION_BYTES
            self._has_refused_session = False
        self.is_full = is_full
        if is_full:
            level = _Level.FULL
        elif 0 < bound * WARNING_SHARE <= size:
            level = _Level.NEAR
        else:
            level = _Level.LOW
        if level is self._reported_level:
            return
        if level > self._worst_level or now >= self._reported_at + REPORT_MS:
            self._reported_level = level
            self._worst_level = level
            self._reported_at = now
            if level is _Level.LOW:
                self._log.info(self._describe(level))
            else:
                self._log.warning(self._describe(level))

    def _describe(self, level: _Level) -> str:
        size = f"the stored data takes {show_bytes(self.size)}"
        if level is _Level.LOW:
            return f"{size}, which is well below its bound again"
        member = next(sid for sid, bound in self._bounds.items() if bound == self.bytes_max)
        if level is _Level.FULL:
            when = "are refused now"
        else:
            when = "will be refused at the bound"
        return (
            f"{size}, and the bound of server {member} is {show_bytes(self.bytes_max)}: writes "
            f"that add data {when}. Delete data, or give that server more memory or a higher "
            "maxDataBytes"
        )

    # --- what is refused while `is_full`

    def refuses(self, header: TxnHeader, txn: Txn, pending: PendingChanges) -> bool:
        """Whether the transaction that was just prepared is refused."""
        if isinstance(txn, CreateSessionTxn):
            return header.cxid != OWN_SESSION and self._refuses_session()
        if isinstance(txn, MultiTxn) and self.size < self._reserve_limit and _changes_health(txn):
            return False
        return _growth_of(pending) > 0

    def _refuses_session(self) -> bool:
        """Whether a new session is refused.  The log says why, because the handshake cannot."""
        if len(self._state.sessions) < self._sessions_max:
            return False
        if not self._has_refused_session:
            self._log.warning("refusing new sessions: their reserve above maxDataBytes is used up")
        self._has_refused_session = True
        return True

    def refuses_keys(self, txn: KeysTxn) -> bool:
        if (
            txn.space in (keyspaces.ETCD_AUTH, keyspaces.ETCD_MEMBERS)
            and self.size < self._reserve_limit
        ):
            return False
        try:
            request = keyspaces.request_of(txn)
        except RemoteProtocolError:  # it changes nothing when it is applied
            return False
        if isinstance(request, ConsulRequest):
            keys = self._state.keys.get(txn.space)
            return any(_adds_to_consul(op, keys) for op in request.operations)
        return needs_room(request)


def needs_disk_space(multi: MultiTxn, pending: PendingChanges) -> bool:
    """Whether a nearly full disk refuses the multi that was just prepared.

    A multi that only replaces data is refused too, because a client could repeat it until the log
    has filled the disk."""
    growth = _growth_of(pending)
    if growth != 0:
        return growth > 0
    return any(isinstance(part, CreateTxn | SetDataTxn) and part.data for part in multi.txns)


def _growth_of(pending: PendingChanges) -> int:
    """The bytes that the prepared transaction adds to the tree as the writes before it leave it;
    negative if it frees some."""
    growth = 0
    for path, before, after in pending.prepared():
        if before is not None and after is not None and before.acl is after.acl:
            growth += after.data_bytes - before.data_bytes
        else:
            growth += _size_of(path, after) - _size_of(path, before)
    return growth


def _size_of(path: str, znode: NodeView | None) -> int:
    if znode is None:
        return 0
    size = ZNODE_BYTES + len(path) + znode.data_bytes + len(acls.pack(znode.acl))
    if is_record(path):
        size += REGISTRATION_BYTES
    return size


def _changes_health(multi: MultiTxn) -> bool:
    """Whether a multi works on a service that is registered already.  A new service has a new
    record."""
    found = False
    for part in multi.txns:
        if isinstance(part, CreateTxn | SetDataTxn | DeleteTxn) and is_of_service(part.path):
            if isinstance(part, CreateTxn) and is_record(part.path):
                return False
            found = True
    return found


def _adds_to_consul(op: Operation, keys: Keyspace) -> bool:
    if op.verb not in (Verb.SET, Verb.CAS, Verb.LOCK, Verb.UNLOCK):
        return op.verb == Verb.CREATE_SESSION
    row = keys.table.get(consul_rules.stored_key(op.key))
    return row is None or len(op.value) > len(consul_rules.unpacked(Entry(row=row)).value)
