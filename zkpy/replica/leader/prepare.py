"""Turns a request into a transaction or an error, as ZooKeeper's PrepRequestProcessor does.

Each request is checked once, against the tree plus all outstanding changes (`pending_changes`), in
ZooKeeper's order, because clients see the first check that fails.  A transaction has absolute
values (versions, names, owners, the parent's counter), so that members only replay it.  A refusal
is a transaction too: it takes a zxid and goes through the quorum, so that a deposed leader cannot
answer from an old state.

`prepare` may refuse; `apply` may not.
"""

import random
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Any, Final, NoReturn, Protocol

from zkpy.base import membership
from zkpy.base.errors import ZkError
from zkpy.base.limits import ENTRY_BYTES_CEILING, WORK_MAX
from zkpy.base.membership import Configuration
from zkpy.replica.leader import consul_znodes
from zkpy.replica.leader.pending_changes import NodeView, PendingChanges
from zkpy.replica.leader.quotas import QuotaGuard
from zkpy.replica.leader.work_limit import FEW_OPERATIONS, TreeWork
from zkpy.replica.operator_log import OperatorLog
from zkpy.replica.sessions.expiry_queue import ExpiryQueue
from zkpy.state import paths
from zkpy.state.acl import SCHEMES_OFF, allowed, are_equal, fix_up, valid_ids
from zkpy.state.apply import ReplicatedState
from zkpy.state.lifetimes import CONTAINER_OWNER, TTL_MS_MAX, is_session, owner_of_ttl
from zkpy.state.registration_paths import RECORDS
from zkpy.state.sessions import PASSWORD_BYTES, password_of
from zkpy.state.znode import COUNTER_MAX, next_version
from zkpy.wire import operations, records, request_numbers
from zkpy.wire.codes import CreateMode, ErrorCode, OpCode, Perm
from zkpy.wire.forwarding import Identities
from zkpy.wire.hot_records import SetDataRequest
from zkpy.wire.records import ACL, OPEN_ACL, OpenSession
from zkpy.wire.txn import (
    LEADER,
    CheckTxn,
    CloseSessionTxn,
    CreateSessionTxn,
    CreateTxn,
    DeleteTxn,
    ErrorTxn,
    MultiTxn,
    SetACLTxn,
    SetDataTxn,
    Txn,
    TxnHeader,
)

PASSWORDS: Final = 64
"""Passwords drawn at a time, because randomness is a system call."""
STEP_BYTES: Final = 1 << 18
"""About how long the paths may be that `remove_ephemerals` deletes at once."""
ANY_VERSION: Final = -1
_ACL_ENTRY_BYTES: Final = 12
"""An encoded entry of an ACL, without its scheme and id."""
# Plain numbers for the hot path: reading an enum's member takes as long as a whole check.
_CREATE_SESSION: Final = int(OpCode.CREATE_SESSION)
_DELETE_CONTAINER: Final = int(OpCode.DELETE_CONTAINER)
_RECONFIG: Final = int(OpCode.RECONFIG)
_MAY_WRITE: Final = int(Perm.WRITE)
_MAY_CREATE: Final = int(Perm.CREATE)
_MAY_REMOVE: Final = int(Perm.DELETE) | int(Perm.ADMIN)


@dataclass(frozen=True, slots=True)
class Rules:
    """Switches of zoo.cfg that change what is refused."""

    extended_types: bool = False
    """`extendedTypesEnabled`: TTL znodes may be created."""
    enforce_quota: bool = False
    """`enforceQuota`: writes beyond a hard limit are refused."""
    schemes_off: tuple[str, ...] = SCHEMES_OFF
    """Schemes that ACLs may not name: `sasl` without its provider, `x509` where clients show no
    certificate, `digest` if `DigestAuthenticationProvider.enabled` is off."""
    reconfig_enabled: bool = False
    """`reconfigEnabled` of a standalone server: it answers a reconfig with Unimplemented instead of
    ReconfigDisabled."""
    zookeeper_passwords: bool = False
    """`zookeeperPasswords`: ZooKeeper could go on with new sessions, too."""


@dataclass(frozen=True, slots=True)
class _Mode:
    sequential: bool = False
    ephemeral: bool = False
    ttl: bool = False


_MODES: Final[dict[int, _Mode]] = {
    CreateMode.PERSISTENT: _Mode(),
    CreateMode.EPHEMERAL: _Mode(ephemeral=True),
    CreateMode.PERSISTENT_SEQUENTIAL: _Mode(sequential=True),
    CreateMode.EPHEMERAL_SEQUENTIAL: _Mode(sequential=True, ephemeral=True),
    CreateMode.CONTAINER: _Mode(),
    CreateMode.PERSISTENT_WITH_TTL: _Mode(ttl=True),
    CreateMode.PERSISTENT_SEQUENTIAL_WITH_TTL: _Mode(sequential=True, ttl=True),
}


class EnsembleView(Protocol):
    """The leader's view of its ensemble."""

    @property
    def changing(self) -> bool:
        """Whether a reconfig is in progress."""

    @property
    def version(self) -> int: ...
    @property
    def configuration(self) -> Configuration: ...
    @property
    def voters_min(self) -> int: ...
    def may_become(self, new: Configuration) -> bool:
        """Whether a quorum of the new voters is connected and synchronised."""


class Preparer:
    """Turns writes into transactions, in order, for one leadership."""

    def __init__(
        self,
        state: ReplicatedState,
        pending: PendingChanges,
        rules: Rules,
        rng: random.Random,
        expiry: ExpiryQueue,
        log: OperatorLog,
        ensemble: EnsembleView | None = None,
        *,
        quota_refusals: dict[str, int] | None = None,
        entry_bytes_max: int = ENTRY_BYTES_CEILING,
        work_max: int = WORK_MAX,
    ) -> None:
        """`expiry` knows the server that each session's client is connected to.  Without an
        `ensemble` there is no reconfig.  `quota_refusals`: see `QuotaGuard`."""
        self._state = state
        self._sessions = state.sessions
        self._pending = pending
        if quota_refusals is None:
            quota_refusals = {}
        self._quotas: QuotaGuard | None = None
        if rules.enforce_quota:
            self._quotas = QuotaGuard(state.quota, pending.growth, quota_refusals, log)
        self._rules = rules
        self._entry_bytes_max = entry_bytes_max
        self._work_max = work_max
        self._log = log
        self._valid_ids = valid_ids(rules.schemes_off)
        self._rng = rng
        self._passwords: list[bytes] = []
        """Passwords for the next sessions."""
        self._expiry = expiry
        self._ensemble = ensemble

    def prepare(self, header: TxnHeader, opcode: int, body: object, identities: Identities) -> Txn:
        """The transaction for a write.

        `body` is the request's record, None where the opcode has none.  The changes are pending
        until `PendingChanges.seal` or `refuse`.
        """
        try:
            if type(body) is SetDataRequest:  # a call by the table costs 1 % of a write
                self._check_session(header)
                return self._set_data(header, body, identities)
            handler = _PREPARE.get(opcode)
            if handler is None:  # only a broken learner forwards such a request
                return ErrorTxn(ErrorCode.UNIMPLEMENTED)
            # Three requests need no session, or check it later.
            if opcode not in (_CREATE_SESSION, _DELETE_CONTAINER, _RECONFIG):
                self._check_session(header)
            return handler(self, header, body, identities)
        except ZkError as refusal:
            return self.refuse(refusal.code)

    def refuse(self, code: ErrorCode) -> ErrorTxn:
        """Undo what was prepared last; returns an error transaction to propose instead."""
        self._pending.undo()
        return ErrorTxn(code)

    # --- sessions ---

    def _check_session(self, header: TxnHeader) -> None:
        pending = self._pending
        session = header.session
        if not pending.closing and self._expiry.is_owned_by(session, header.origin):
            return  # only open sessions are tracked; the look-ups below cost 1.5 % of a write
        known = session in self._sessions or session in pending.opening
        if not known or session in pending.closing:
            if request_numbers.is_of_local_session(header.number) and not known:
                return  # local to the server of origin, which vouches for it
            raise ZkError(ErrorCode.SESSION_EXPIRED)
        if header.origin != LEADER and header.origin != self._expiry.owner_of(session):
            raise ZkError(ErrorCode.SESSION_MOVED)

    def _create_session(self, header: TxnHeader, body: OpenSession, identities: Identities) -> Txn:
        session = header.session
        if session in self._sessions or session in self._pending.opening:
            raise ZkError(ErrorCode.SYSTEM_ERROR)
        password = body.password or self._draw_password(session)
        txn = CreateSessionTxn(body.timeout_ms, password)
        self._pending.opening[session] = txn
        return txn

    def _draw_password(self, session: int) -> bytes:
        if self._rules.zookeeper_passwords:
            return password_of(session)
        if not self._passwords:
            drawn = self._rng.randbytes(PASSWORD_BYTES * PASSWORDS)
            starts = range(0, len(drawn), PASSWORD_BYTES)
            self._passwords = [drawn[start : start + PASSWORD_BYTES] for start in starts]
        return self._passwords.pop()

    def _close_session(self, header: TxnHeader, body: object, identities: Identities) -> Txn:
        """The transaction names only the session; its ephemerals count as deleted from here on."""
        pending = self._pending
        session = header.session
        for path in pending.owned_by(session):
            view = pending.view(path)  # the path may be another session's by now
            if view is not None and view.owner == session:
                self._remove(path)
        # `closing` hides those in the tree: a record for each of 200,000 would take a second.  Only
        # their parents need one, for the number of children.
        removed_children: dict[str, int] = {}
        for path in self._state.lifetimes.ephemerals.get(session, ()):
            if pending.untouched(path):
                parent_path = paths.parent(path)
                removed_children[parent_path] = removed_children.get(parent_path, 0) + 1
        for parent_path, count in removed_children.items():
            parent = self._draft(parent_path)
            parent.children -= count
            pending.put(parent_path, parent)
        pending.closing[session] = None
        return CloseSessionTxn()

    def accepts(self, header: TxnHeader) -> bool:
        """Whether the session exists, and is on the server that sent this."""
        try:
            self._check_session(header)
        except ZkError:
            return False
        return True

    def remove_ephemerals(self, session: int, oldest: list[str]) -> MultiTxn:
        """Delete the session's oldest ephemerals: see `replica.sessions.stepwise_close`."""
        deletes: list[Txn] = []
        size = 0
        for path in oldest:
            view = self._pending.view(path)
            if view is not None and view.owner == session and size < STEP_BYTES:
                size += len(path)
                self._remove(path)
                deletes.append(DeleteTxn(path))
        return MultiTxn(tuple(deletes))

    # --- znodes ---

    def _create(
        self, header: TxnHeader, body: records.CreateRequest, identities: Identities
    ) -> Txn:
        mode = self._mode_of(body.flags)
        if mode.ephemeral:
            owner = header.session
        else:
            owner = 0
        if owner and request_numbers.is_of_local_session(header.number):
            raise ZkError(ErrorCode.EPHEMERAL_ON_LOCAL_SESSION)
        return self._create_as(body, identities, mode, owner)

    def _create_container(
        self, header: TxnHeader, body: records.CreateRequest, identities: Identities
    ) -> Txn:
        """Create a container.  Only the opcode says so; the flags can ask for a sequence number."""
        return self._create_as(body, identities, self._mode_of(body.flags), CONTAINER_OWNER)

    def _create_ttl(
        self, header: TxnHeader, body: records.CreateTTLRequest, identities: Identities
    ) -> Txn:
        """Create a TTL znode.

        ZooKeeper accepts flags without a TTL here, and cannot start again with that transaction."""
        mode = self._known_mode(body.flags)
        if not mode.ttl or not 0 < body.ttl_ms <= TTL_MS_MAX:
            raise ZkError(ErrorCode.BAD_ARGUMENTS)
        return self._create_as(body, identities, mode, owner_of_ttl(body.ttl_ms))

    def _mode_of(self, flags: int) -> _Mode:
        """The mode of a create that carries no TTL.  No flags make a container here."""
        mode = self._known_mode(flags)
        if mode.ttl:
            raise ZkError(ErrorCode.BAD_ARGUMENTS)
        return mode

    def _known_mode(self, flags: int) -> _Mode:
        mode = _MODES.get(flags)
        if mode is None:
            raise ZkError(ErrorCode.BAD_ARGUMENTS)
        if mode.ttl and not self._rules.extended_types:
            raise ZkError(ErrorCode.UNIMPLEMENTED)
        return mode

    def _create_as(
        self,
        body: records.CreateRequest | records.CreateTTLRequest,
        identities: Identities,
        mode: _Mode,
        owner: int,
    ) -> Txn:
        """Create a znode of any kind; the checks are in ZooKeeper's order.

        The whole path is checked late, with its sequence number, as in ZooKeeper.
        """
        path = body.path
        above, slash, _ = path.rpartition("/")
        if not slash or "\0" in path:
            raise ZkError(ErrorCode.BAD_ARGUMENTS)
        acl = fix_up(body.acl, identities, self._valid_ids)
        parent_path = above or paths.ROOT
        parent = self._pending.draft(parent_path)
        if parent is None:
            raise ZkError(ErrorCode.NO_NODE)
        self._check_acl(parent.acl, _MAY_CREATE, identities)
        if mode.sequential:
            path = paths.sequential_name(path, parent.created)
        paths.validate(path)
        if record := consul_znodes.record_of_heartbeat(path):
            registration = self._pending.view(record)
            if registration is not None:
                self._check_acl(registration.acl, _MAY_WRITE, identities)
        if self._pending.view(path) is not None:
            raise ZkError(ErrorCode.NODE_EXISTS)
        if is_session(parent.owner):
            raise ZkError(ErrorCode.NO_CHILDREN_FOR_EPHEMERALS)
        data = body.data
        if self._quotas is not None:
            self._quotas.check(path, 1, len(data or b""))
        _subtract_acl_bytes(self._entry_bytes_max, acl)
        parent.created = min(parent.created + 1, COUNTER_MAX)
        parent.children += 1
        self._pending.put(parent_path, parent)
        self._pending.put(path, NodeView(0, 0, 0, 0, len(data or b""), owner, acl))
        return CreateTxn(path, data, acl, owner, parent.created)

    def _delete(
        self, header: TxnHeader, body: records.DeleteRequest, identities: Identities
    ) -> Txn:
        path = body.path
        if "/" not in path or "\0" in path or path in paths.SYSTEM_PATHS:
            raise ZkError(ErrorCode.BAD_ARGUMENTS)
        # An illegal path does not exist, so it gets NO_NODE, as in ZooKeeper.
        parent = self._pending.view(paths.parent(path))
        if parent is None:
            raise ZkError(ErrorCode.NO_NODE)
        self._check_acl(parent.acl, Perm.DELETE, identities)
        node = self._pending.view(path)
        if node is None:
            raise ZkError(ErrorCode.NO_NODE)
        may_remove = node.acl is OPEN_ACL or allowed(node.acl, _MAY_REMOVE, identities)
        if not may_remove and self._is_consuls(path, node.acl):
            raise ZkError(ErrorCode.NO_AUTH)
        _check_and_increment_version(node.version, body.version)
        if node.children:
            raise ZkError(ErrorCode.NOT_EMPTY)
        self._remove(path)
        return DeleteTxn(path)

    def _is_consuls(self, path: str, acl: tuple[ACL, ...]) -> bool:
        """Whether the znode belongs to Consul's API.  An instance has the ACL of its record."""
        if consul_znodes.is_consuls(path):
            return True
        if self._pending.view(RECORDS) is None:
            return False
        for record_path in consul_znodes.records_for(path):
            record = self._pending.view(record_path)
            if record is not None and are_equal(record.acl, acl):
                return True
        return False

    def _delete_container(
        self, header: TxnHeader, body: records.DeleteContainerRequest, identities: Identities
    ) -> Txn:
        """The leader's own request: remove a container or TTL znode that is due.

        A client may not send it.  ZooKeeper accepts it from clients, without any check.
        """
        if header.origin != LEADER:
            raise ZkError(ErrorCode.UNIMPLEMENTED)
        node = self._existing(body.path)
        if node.children or not node.owner or is_session(node.owner):
            raise ZkError(ErrorCode.NOT_EMPTY)
        self._remove(body.path)
        return DeleteTxn(body.path)

    def _set_data(
        self, header: TxnHeader, body: records.SetDataRequest, identities: Identities
    ) -> Txn:
        path = body.path
        data = body.data
        node = self._draft(path)
        self._check_acl(node.acl, _MAY_WRITE, identities)
        if self._quotas is not None:
            self._quotas.check(path, 0, len(data or b"") - node.data_bytes)
        version = _check_and_increment_version(node.version, body.version)
        node.version = version
        if data:
            node.data_bytes = len(data)
        else:
            node.data_bytes = 0
        self._pending.put(path, node)
        return SetDataTxn(path, data, version)

    def _set_acl(
        self, header: TxnHeader, body: records.SetACLRequest, identities: Identities
    ) -> Txn:
        path = body.path
        paths.validate(path)
        acl = fix_up(body.acl, identities, self._valid_ids)
        node = self._draft(path)
        self._check_acl(node.acl, Perm.ADMIN, identities)
        aversion = _check_and_increment_version(node.aversion, body.version)
        if consul_znodes.keeps_acl(path, node.acl):
            acl = node.acl
            aversion = node.aversion
        node.aversion = aversion
        _subtract_acl_bytes(self._entry_bytes_max, acl)
        node.acl = acl
        self._pending.put(path, node)
        return SetACLTxn(path, acl, node.aversion)

    def _check_version(
        self, header: TxnHeader, body: records.CheckVersionRequest, identities: Identities
    ) -> Txn:
        path = body.path
        node = self._existing(path)
        self._check_acl(node.acl, Perm.READ, identities)
        _check_and_increment_version(node.version, body.version)
        return CheckTxn(path, body.version)

    def _multi(
        self, header: TxnHeader, body: operations.MultiRequest, identities: Identities
    ) -> Txn:
        """Apply all operations or none; the reply has a result for each."""
        if any(opcode not in _PREPARE_IN_MULTI for opcode, _ in body.ops):
            raise ZkError(ErrorCode.MARSHALLING_ERROR)  # a read among the writes
        txns: list[Txn] = []
        bytes_left = self._entry_bytes_max
        work: TreeWork | None = None
        if len(body.ops) > FEW_OPERATIONS:
            work = TreeWork(self._state.tree, self._work_max)
        for opcode, operation in body.ops:
            try:
                txn = _PREPARE_IN_MULTI[opcode](self, header, operation, identities)
            except ZkError as refusal:
                self.refuse(refusal.code)  # this undoes the earlier operations
                return _failed_multi(len(txns), refusal.code, len(body.ops))
            if type(txn) is CreateTxn:
                bytes_left = _subtract_acl_bytes(bytes_left, txn.acl)
            txns.append(txn)
            if work is not None:
                self._count_work(work, txn, len(txns))
        return MultiTxn(tuple(txns))

    def _count_work(self, work: TreeWork, txn: Txn, number: int) -> None:
        """Count an operation of a multi.  The client gets only an error code, so the log says
        why."""
        work.add_txn(txn)
        if work.is_too_much:
            self._log.info(
                f"refusing a multi whose first {number:,} operations go through too much stored "
                f"data: send shorter multis, or raise maxRequestWork, which is {self._work_max}"
            )
            raise ZkError(ErrorCode.BAD_ARGUMENTS)

    # --- membership ---

    def _reconfig(
        self, header: TxnHeader, body: records.ReconfigRequest, identities: Identities
    ) -> Txn:
        """The new text of `/zookeeper/config`, without its version.

        The permission is checked last, as in ZooKeeper, so clients without it see other errors."""
        ensemble = self._ensemble
        if ensemble is None and not self._rules.reconfig_enabled:
            raise ZkError(ErrorCode.RECONFIG_DISABLED)
        self._check_session(header)
        if ensemble is None:
            raise ZkError(ErrorCode.UNIMPLEMENTED)
        if ensemble.changing:
            raise ZkError(ErrorCode.RECONFIG_IN_PROGRESS)
        if body.config_id not in (ANY_VERSION, ensemble.version):
            raise ZkError(ErrorCode.BAD_VERSION)
        with _bad_arguments(self._log):
            new = membership.change(
                ensemble.configuration,
                body.joining_servers,
                body.leaving_servers,
                body.new_members,
                ensemble.voters_min,
            )
        if not ensemble.may_become(new):
            raise ZkError(ErrorCode.NEW_CONFIG_NO_QUORUM)
        self._check_acl(self._existing(paths.CONFIG).acl, _MAY_WRITE, identities)
        with _bad_arguments(self._log):
            membership.check_servers(new)
        return SetDataTxn(paths.CONFIG, str(new).encode(), ANY_VERSION)

    # --- parts ---

    def _existing(self, path: str) -> NodeView:
        """Return the znode, or raise ZkError.  The path's syntax matters only where there is no
        znode."""
        return self._pending.view(path) or self._raise_no_node(path)

    def _draft(self, path: str) -> NodeView:
        """Return a copy of the znode's record to modify and `put`, or raise ZkError."""
        return self._pending.draft(path) or self._raise_no_node(path)

    def _raise_no_node(self, path: str) -> NoReturn:
        paths.validate(path)
        raise ZkError(ErrorCode.NO_NODE)

    def _check_acl(self, acl: tuple[ACL, ...], perm: int, identities: Identities) -> None:
        if acl is not OPEN_ACL and not allowed(acl, perm, identities):
            raise ZkError(ErrorCode.NO_AUTH)

    def _remove(self, path: str) -> None:
        parent_path = paths.parent(path)
        parent = self._draft(parent_path)
        parent.children -= 1
        self._pending.put(parent_path, parent)
        self._pending.put(path, None)


@contextmanager
def _bad_arguments(log: OperatorLog) -> Iterator[None]:
    """Log the reason of a refused reconfig, because the client gets only the error code."""
    try:
        yield
    except ValueError as why:
        log.info(f"refusing a reconfig: {why}")
        raise ZkError(ErrorCode.BAD_ARGUMENTS) from None


def makes_ephemeral(opcode: int, body: object) -> bool:
    """Whether a write creates an ephemeral znode, which needs a global session."""
    if isinstance(body, operations.MultiRequest):
        return any(makes_ephemeral(inner_opcode, record) for inner_opcode, record in body.ops)
    if opcode not in (OpCode.CREATE, OpCode.CREATE2):  # others go by the opcode, not by flags
        return False
    assert isinstance(body, records.CreateRequest)
    mode = _MODES.get(body.flags)
    return mode is not None and mode.ephemeral


def _subtract_acl_bytes(bytes_left: int, acl: tuple[ACL, ...]) -> int:
    """Return the bytes of an entry that are left beside this ACL, or raise BAD_ARGUMENTS.  With the
    scheme `auth`, one request could expand to a gigabyte before its entry is encoded and
    measured."""
    if acl is OPEN_ACL:
        return bytes_left
    for entry in acl:
        bytes_left -= _ACL_ENTRY_BYTES + len(entry.scheme) + len(entry.id)
    if bytes_left < 0:
        raise ZkError(ErrorCode.BAD_ARGUMENTS)
    return bytes_left


def _check_and_increment_version(current: int, expected: int) -> int:
    """Return the next version.  Raises BAD_VERSION unless `expected` is the current one, or -1."""
    if expected != current and expected != ANY_VERSION:
        raise ZkError(ErrorCode.BAD_VERSION)
    return next_version(current)


def _failed_multi(failed_at: int, code: int, count: int) -> Txn:
    """Return the transaction for a multi of `count` operations, of which one is refused."""
    codes: list[int] = [ErrorCode.OK] * failed_at
    codes.append(code)
    codes += [ErrorCode.RUNTIME_INCONSISTENCY] * (count - failed_at - 1)
    return MultiTxn(tuple(ErrorTxn(error) for error in codes))


_Handler = Callable[[Preparer, TxnHeader, Any, Identities], Txn]
_PREPARE_IN_MULTI: Final[dict[int, _Handler]] = {
    OpCode.CREATE: Preparer._create,
    OpCode.CREATE2: Preparer._create,
    OpCode.CREATE_CONTAINER: Preparer._create_container,
    OpCode.CREATE_TTL: Preparer._create_ttl,
    OpCode.DELETE: Preparer._delete,
    OpCode.SET_DATA: Preparer._set_data,
    OpCode.CHECK: Preparer._check_version,
}
_PREPARE_ALONE: Final[dict[int, _Handler]] = {
    **{op: handler for op, handler in _PREPARE_IN_MULTI.items() if op != OpCode.CHECK},
    OpCode.SET_ACL: Preparer._set_acl,
    OpCode.DELETE_CONTAINER: Preparer._delete_container,
    OpCode.MULTI: Preparer._multi,
    OpCode.RECONFIG: Preparer._reconfig,
    OpCode.CREATE_SESSION: Preparer._create_session,
    OpCode.CLOSE_SESSION: Preparer._close_session,
}
_PREPARE: Final = {int(op): handler for op, handler in _PREPARE_ALONE.items()}
"""The keys are plain ints, as in `optable.OPS`."""
