"""Correct histories, written by hand with the help of the model, for tests to break."""

from zkpy.simulator.histories import Commit, Connection, Event, History, Op, check
from zkpy.simulator.model import Model
from zkpy.wire import operations, records
from zkpy.wire.codes import CreateMode, ErrorCode, OpCode
from zkpy.wire.records import OPEN_ACL
from zkpy.wire.txn import (
    CloseSessionTxn,
    CreateSessionTxn,
    ErrorTxn,
    MultiTxn,
    SetDataTxn,
    TxnHeader,
)

FIRST = 1 << 32


class Story:
    """Every event is correct; time passes with each call."""

    def __init__(self):
        self.model = Model()
        self.connections = []
        self.commits = []
        self.zxid = FIRST
        self.now = 0
        self._xids = {}

    def check(self):
        return check(History(self.connections, self.commits))

    def session(self, session=7):
        self.model.open_session(session, 4000)
        self.commit(
            TxnHeader(session, 0, 1, 1, self.zxid, self.now), CreateSessionTxn(4000, bytes(16))
        )
        return self.reconnect(session)

    def reconnect(self, session=7, server=1):
        seen = [
            op.zxid
            for c in self.connections
            if c.session == session
            for op in c.stream
            if isinstance(op, Op)
        ]
        connection = Connection(session, server, self._tick(), max(seen, default=0))
        self.connections.append(connection)
        return connection

    def commit(self, header, txn):
        self.zxid += 1
        self.commits.append(Commit(self.zxid, self._tick(), header, txn))
        return self.zxid

    def ask(self, connection, opcode, body):
        xid = self._xids[connection.session] = self._xids.get(connection.session, 0) + 1
        op = Op(xid, opcode, body, self._tick())
        connection.ops.append(op)
        return op

    def answer(self, connection, op, zxid, error, reply):
        op.returned, op.zxid, op.error, op.reply = self._tick(), zxid, error, reply
        connection.stream.append(op)
        return op

    def write(self, connection, opcode, body, *, known=True):
        op = self.ask(connection, opcode, body)
        self.take_effect(connection, op)
        if known:
            reply = None if self.outcome.error else _reply(opcode, body, self.outcome)
            self.answer(connection, op, self.zxid, self.outcome.error, reply)
        return op

    def take_effect(self, connection, op):
        header = TxnHeader(connection.session, op.xid, 1, 1, self.zxid, self.now)
        self.outcome = self.model.execute(
            self.zxid + 1, self.now, connection.session, op.opcode, op.body
        )
        self.commit(header, _txn(op.opcode, self.outcome))

    def read(self, connection, opcode, body):
        op = self.ask(connection, opcode, body)
        error, _ = self.model.read(opcode, body)
        return self.answer(connection, op, self.zxid, error, self._read_reply(opcode, body))

    def sync(self, connection):
        op = self.ask(connection, OpCode.SYNC, records.SyncRequest("/"))
        return self.answer(connection, op, self.zxid, 0, records.SyncResponse("/"))

    def event(self, connection, zxid, kind, path):
        event = Event(zxid, kind, path)
        connection.stream.append(event)
        return event

    def create(self, connection, path, data=b"", flags=0):
        body = records.CreateRequest(path, data, list(OPEN_ACL), flags)
        return self.write(connection, OpCode.CREATE, body)

    def ephemeral(self, connection, path):
        return self.create(connection, path, flags=CreateMode.EPHEMERAL)

    def set(self, connection, path, data):
        body = records.SetDataRequest(path, data, -1)
        return self.write(connection, OpCode.SET_DATA, body)

    def get(self, connection, path, watch=False):
        return self.read(connection, OpCode.GET_DATA, records.GetDataRequest(path, watch))

    def close(self, connection):
        return self.write(connection, OpCode.CLOSE_SESSION, None)

    def expire(self, session):
        self.model.close_session(self.zxid + 1, session)
        self.commit(TxnHeader(session, 0, -1, 0, 0, self.now), CloseSessionTxn())

    def _tick(self):
        self.now += 1000
        return self.now

    def _read_reply(self, opcode, body):
        node = self.model.nodes.get(body.path)
        if node is None:
            return None
        if opcode == OpCode.GET_DATA:
            return records.GetDataResponse(node.data, node.stat())
        if opcode == OpCode.EXISTS:
            return records.ExistsResponse(node.stat())
        return records.GetChildrenResponse(list(node.children))


def _txn(opcode, outcome):
    """Only the parts that the checker looks at: kind and error codes."""
    if outcome.error:
        return ErrorTxn(outcome.error)
    if outcome.results is not None:
        return MultiTxn(
            tuple(
                ErrorTxn(r.error)
                if any(each.error for each in outcome.results or ())
                else SetDataTxn("/", b"", 0)
                for r in outcome.results
            )
        )
    return CloseSessionTxn() if opcode == OpCode.CLOSE_SESSION else SetDataTxn("/", b"", 0)


def _reply(opcode, body, outcome):
    if opcode == OpCode.CREATE:
        assert outcome.path is not None
        return records.CreateResponse(outcome.path)
    if opcode == OpCode.SET_DATA:
        assert outcome.stat is not None
        return records.SetDataResponse(outcome.stat)
    if opcode == OpCode.MULTI:
        assert outcome.results is not None
        failed = any(each.error for each in outcome.results)
        return operations.MultiResponse(
            [
                operations.MultiResult(-1, each.error, None)
                if failed
                else operations.MultiResult(op, ErrorCode.OK, _reply(op, part, each))
                for (op, part), each in zip(body.ops, outcome.results, strict=True)
            ]
        )
    return None
