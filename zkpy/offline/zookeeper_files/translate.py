"""Turns transactions of ZooKeeper's log into those of the replicated state, one for one.

A state that was converted once (`convert`) follows a running ZooKeeper by them.  The state must be
exact: that of the zxid before the transaction.  Transactions that change nothing here, such as
those for `/zookeeper/config`, keep their place in the log as an error.
"""

from typing import Any, Final

from zkpy.offline.zookeeper_files import records
from zkpy.offline.zookeeper_files.records import LogHeader, acl_of
from zkpy.offline.zookeeper_files.tree import NEXT_COUNTER, read_record
from zkpy.state import paths
from zkpy.state import znode as zn
from zkpy.state.apply import ReplicatedState
from zkpy.state.lifetimes import CONTAINER_OWNER, owner_of_ttl
from zkpy.state.sessions import password_of
from zkpy.wire.codes import ErrorCode, OpCode
from zkpy.wire.jute import Record
from zkpy.wire.txn import (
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

_LEADER: Final = -1
"""The origin of a transaction that no client waits for."""
_NOTHING: Final = ErrorTxn(ErrorCode.OK)


def translate(state: ReplicatedState, header: LogHeader, body: bytes) -> tuple[TxnHeader, Txn]:
    """The same transaction for the state; CorruptionError if it cannot be read."""
    made = _translate(state, header, read_record(header.kind, body)[0])
    return TxnHeader(header.session, header.cxid, _LEADER, 0, 0, header.time_ms), made


def _translate(state: ReplicatedState, header: LogHeader, record: Record) -> Txn:
    match record:
        case records.SetData() | records.SetAcl() if record.path == paths.CONFIG:
            return _NOTHING
        case records.SetData():
            return SetDataTxn(record.path, record.data, record.version)
        case records.Create():
            return _create(state, record, header.session if record.ephemeral else 0)
        case records.CreateContainer():
            return _create(state, record, CONTAINER_OWNER)
        case records.CreateTtl():
            return _create(state, record, owner_of_ttl(record.ttl_ms))
        case records.Delete():
            return DeleteTxn(record.path)
        case records.SetAcl():
            return SetACLTxn(record.path, acl_of(record.acl), record.version)
        case records.Check():
            return CheckTxn(record.path, record.version)
        case records.Multi():
            return _multi(state, header, record)
        case records.Error():
            return ErrorTxn(record.code)
        case records.CreateSession() if header.session not in state.sessions:
            return CreateSessionTxn(record.timeout_ms, password_of(header.session))
        case records.CloseSession() if header.session in state.sessions:
            return CloseSessionTxn()
    return _NOTHING  # ZooKeeper may begin and close a session twice


def _create(state: ReplicatedState, record: Any, owner: int) -> Txn:
    counter = record.parent_counter
    if counter == NEXT_COUNTER:
        counter = zn.child_counter(state.tree.nodes[paths.parent(record.path)]) + 1
    if counter < 0:  # it has overflowed
        counter = zn.COUNTER_MAX
    return CreateTxn(record.path, record.data, acl_of(record.acl), owner, counter)


def _multi(state: ReplicatedState, header: LogHeader, record: records.Multi) -> Txn:
    parts = [read_record(part.kind, part.data or b"")[0] for part in record.parts]
    if any(part.kind == OpCode.ERROR for part in record.parts):
        return MultiTxn(tuple([ErrorTxn(getattr(part, "code", ErrorCode.OK)) for part in parts]))
    return MultiTxn(tuple([_translate(state, header, part) for part in parts]))
