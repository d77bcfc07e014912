"""A leader without a quorum: requests in, transactions out, applied when a test says so."""

import random
from collections import deque

import attrs

from zkpy.base import zxid as zxids
from zkpy.replica.leader.pending_changes import PendingChanges
from zkpy.replica.leader.prepare import Preparer, Rules
from zkpy.replica.operator_log import OperatorLog
from zkpy.replica.sessions.expiry_queue import ExpiryQueue
from zkpy.state.apply import ReplicatedState
from zkpy.wire import operations, records
from zkpy.wire import txn as txns
from zkpy.wire.codes import CreateMode, ErrorCode, OpCode, Perm
from zkpy.wire.forwarding import Identities
from zkpy.wire.jute import Record
from zkpy.wire.records import ACL, OPEN_ACL
from zkpy.wire.txn import (
    LEADER,
    NO_NUMBER,
    CreateSessionTxn,
    CreateTxn,
    ErrorTxn,
    MultiTxn,
    TxnHeader,
)

ANN = 0x0100_0000_0000_0001
BOB = 0x0200_0000_0000_0001
CEM = 0x0300_0000_0000_0001
DAN = 0x0400_0000_0000_0001
SERVER = 1
ANONYMOUS = (("ip", "10.0.0.7"),)
JANE = (("ip", "10.0.0.7"), ("digest", "jane:hash"))
SUPER = (("super", ""),)

Step = tuple[int, Record | None]
"""An opcode and its body."""


class Preparing:
    """`propose` prepares a transaction, which waits in `log` for `apply`."""

    def __init__(self, rules=None):
        self.state = ReplicatedState.founded()
        self.pending = PendingChanges(self.state.tree, self.state.quota)
        self.expiry = ExpiryQueue(1000)
        self.operator_log = OperatorLog()
        self.preparer = Preparer(
            self.state,
            self.pending,
            rules or Rules(extended_types=True),
            random.Random(1),
            self.expiry,
            self.operator_log,
        )
        self.log = deque()
        self._proposed = 0
        for session in (ANN, BOB, CEM, DAN):
            self.expiry.track(session, 9000, SERVER, 0)
            header = TxnHeader(session, 0, LEADER, 0, NO_NUMBER, 0)
            self.state.apply(self._draw_zxid(), header, CreateSessionTxn(9000, bytes(16)))

    def take_notices(self):
        return [record.text for record in self.operator_log.take()]

    def _draw_zxid(self):
        self._proposed += 1
        return zxids.make(1, self._proposed)

    def _header(self, session, server):
        return TxnHeader(session, 1, server, 7, self._proposed, 0)

    def propose(self, step, session=ANN, identities=ANONYMOUS, server=SERVER):
        """Prepare and propose; through the codec, as the log would give it back."""
        opcode, body = step
        header = self._header(session, server)
        txn = self.preparer.prepare(header, opcode, body, identities)
        return self._keep(header, txn)

    def propose_too_large(self, step, code):
        """Refuse an entry as too large; returns both the prepared and the sent transaction."""
        header = self._header(ANN, SERVER)
        prepared = self.preparer.prepare(header, *step, ANONYMOUS)
        return prepared, self._keep(header, self.preparer.refuse(code))

    def _keep(self, header, txn):
        zxid = self._draw_zxid()
        header.time_ms = zxid & 0xFFFF
        read_back = txns.decode(txns.encode(header, txn))
        assert read_back == (header, txn)
        self.pending.seal(zxid)
        self.log.append((zxid, *read_back))
        return txn

    def apply_next(self):
        zxid, header, txn = self.log.popleft()
        applied = self.state.apply(zxid, header, txn)
        self.pending.applied(zxid, applied.changes)
        return applied

    def apply_all(self):
        while self.log:
            self.apply_next()

    def run(self, step, session=ANN, identities=ANONYMOUS):
        """Propose, and apply everything up to it."""
        self.propose(step, session, identities)
        while len(self.log) > 1:
            self.apply_next()
        return self.apply_next()


def code_of(txn):
    return txn.code if isinstance(txn, ErrorTxn) else ErrorCode.OK


def codes_of(txn):
    """The error codes of a multi's operations."""
    assert isinstance(txn, MultiTxn), txn
    return [code_of(part) for part in txn.txns]


def path_of(txn):
    assert isinstance(txn, CreateTxn), txn
    return txn.path


# Requests.


def acl_for(perms, identities=JANE):
    """An ACL that gives `perms` to the last identity and nothing to others."""
    return [ACL(perms, *identities[-1])]


def allowing_all_but(perm):
    return [ACL(Perm.ALL & ~perm, "world", "anyone")]


def create(path, flags=CreateMode.PERSISTENT, data=b"", acl=None):
    return OpCode.CREATE, records.CreateRequest(
        path, data, list(OPEN_ACL) if acl is None else acl, flags
    )


def ephemeral(path):
    return create(path, CreateMode.EPHEMERAL)


def sequential(path):
    return create(path, CreateMode.PERSISTENT_SEQUENTIAL)


def container(path, flags=CreateMode.CONTAINER):
    return OpCode.CREATE_CONTAINER, records.CreateRequest(path, b"", list(OPEN_ACL), flags)


def create_ttl(path, ttl_ms, flags=CreateMode.PERSISTENT_WITH_TTL, acl=None):
    acl = list(OPEN_ACL) if acl is None else acl
    return OpCode.CREATE_TTL, records.CreateTTLRequest(path, b"", acl, flags, ttl_ms)


def delete(path, version=-1):
    return OpCode.DELETE, records.DeleteRequest(path, version)


def set_data(path, version=-1, data=b"new"):
    return OpCode.SET_DATA, records.SetDataRequest(path, data, version)


def set_acl(path, acl=None, version=-1):
    acl = list(OPEN_ACL) if acl is None else acl
    return OpCode.SET_ACL, records.SetACLRequest(path, acl, version)


def check(path, version=-1):
    return OpCode.CHECK, records.CheckVersionRequest(path, version)


def multi(*steps):
    ops = [(int(opcode), body) for opcode, body in steps if body is not None]
    return OpCode.MULTI, operations.MultiRequest(ops)


CLOSE = OpCode.CLOSE_SESSION, None


@attrs.define
class Seat:
    """The part of a connection that reads use."""

    id: int = 1
    session: int = ANN
    identities: Identities = ANONYMOUS
