"""One row per opcode: what kind of work a request is, and the function that does it.

`Reads` answers READ rows from the tree, and LONG_READ rows in steps if they are long.  WRITE rows
go through the log, and the reply is made from the result of applying them.  LOCAL rows concern the
connection (`requests.py`).  An opcode without a row is answered UNIMPLEMENTED, and the
connection is closed, as in ZooKeeper.
"""

from collections.abc import Callable
from dataclasses import dataclass
from enum import IntEnum
from typing import Any, Final

from librt.strings import BytesWriter

from zkpy.base.steps import Steps
from zkpy.replica.zookeeper.links import Body
from zkpy.replica.zookeeper.reads import Caller, Reads
from zkpy.state.apply import Applied
from zkpy.wire import operations, records
from zkpy.wire.codes import OpCode
from zkpy.wire.jute import write_ustring

ReadHandler = Callable[[Reads, Caller, Any], Body]
LongReadHandler = Callable[[Reads, Caller, Any], Steps[Body]]
ReplyBody = Callable[[Applied], bytes]


class Work(IntEnum):
    READ = 0
    WRITE = 1
    LOCAL = 2
    LONG_READ = 3


@dataclass(frozen=True, slots=True)
class Op:
    """One opcode."""

    work: Work
    read: ReadHandler | None = None
    """Makes the reply's body from the caller and the request's record; READ rows only."""
    reply: ReplyBody | None = None
    """Makes the reply's body from the result of applying; WRITE rows only."""
    long_read: LongReadHandler | None = None
    """As `read`, with pauses; LONG_READ rows only."""


def _nothing(applied: Applied) -> bytes:
    return b""


def _path(applied: Applied) -> bytes:
    assert applied.path is not None
    return records.CreateResponse(applied.path).encode()


def _stat(applied: Applied) -> bytes:
    assert applied.stat is not None
    return applied.stat


def _znode(applied: Applied) -> bytes:
    """Data and Stat: a znode is stored as the body of a getData reply."""
    znode = applied.changes[0][2]
    assert znode is not None
    return znode


def _path_and_stat(applied: Applied) -> bytes:
    return _path(applied) + _stat(applied)


def write_reply(opcode: int, body: object, applied: Applied) -> bytes:
    """The body of the reply to a write that was not refused."""
    if opcode == _SET_DATA:  # a call by the table costs 0.5 % of a write
        return _stat(applied)
    reply = OPS[opcode].reply
    if reply is not None:
        return reply(applied)
    return _multi_reply(body, applied)


def _multi_reply(body: object, applied: Applied) -> bytes:
    """The reply to a multi, with a result for each operation.  The error in its header is 0."""
    assert isinstance(body, operations.MultiRequest) and applied.results is not None
    results = applied.results
    if results and results[-1].error:  # all from the refused operation on have an error
        errors = [operations.encode_multi_error(result.error) for result in results]
        return operations.encode_multi(errors)
    out = BytesWriter()
    for (opcode, _), result in zip(body.ops, results, strict=True):
        result_opcode, has_path, has_stat = _RESULTS[opcode]
        records.MultiHeader(result_opcode, done=False, error=0).write(out)
        if has_path:
            assert result.path is not None
            write_ustring(out, result.path)
        if has_stat:
            assert result.stat is not None
            out.write(result.stat)
    out.write(operations.MULTI_END)
    return out.getvalue()


_SET_DATA: Final = int(OpCode.SET_DATA)
_PATH_AND_STAT: Final = int(OpCode.CREATE2), True, True
_RESULTS: Final[dict[int, tuple[int, bool, bool]]] = {
    int(OpCode.CREATE): (int(OpCode.CREATE), True, False),
    int(OpCode.CREATE2): _PATH_AND_STAT,
    int(OpCode.CREATE_CONTAINER): _PATH_AND_STAT,
    int(OpCode.CREATE_TTL): _PATH_AND_STAT,
    int(OpCode.SET_DATA): (int(OpCode.SET_DATA), False, True),
    int(OpCode.DELETE): (int(OpCode.DELETE), False, False),
    int(OpCode.CHECK): (int(OpCode.CHECK), False, False),
}
"""An operation of a multi -> the opcode that its result has, and whether path and Stat follow."""

_OPS: Final[dict[OpCode, Op]] = {
    OpCode.GET_DATA: Op(Work.READ, read=Reads.get_data),
    OpCode.EXISTS: Op(Work.READ, read=Reads.exists),
    OpCode.GET_CHILDREN: Op(Work.READ, read=Reads.get_children),
    OpCode.GET_CHILDREN2: Op(Work.READ, read=Reads.get_children2),
    OpCode.GET_ACL: Op(Work.READ, read=Reads.get_acl),
    OpCode.GET_ALL_CHILDREN_NUMBER: Op(Work.LONG_READ, long_read=Reads.get_all_children_number),
    OpCode.GET_EPHEMERALS: Op(Work.LONG_READ, long_read=Reads.get_ephemerals),
    OpCode.MULTI_READ: Op(Work.LONG_READ, long_read=Reads.multi_read),
    OpCode.WHO_AM_I: Op(Work.READ, read=Reads.who_am_i),
    OpCode.ADD_WATCH: Op(Work.READ, read=Reads.add_watch),
    OpCode.REMOVE_WATCHES: Op(Work.READ, read=Reads.remove_watches),
    OpCode.CHECK_WATCHES: Op(Work.READ, read=Reads.check_watches),
    OpCode.CREATE: Op(Work.WRITE, reply=_path),
    OpCode.CREATE2: Op(Work.WRITE, reply=_path_and_stat),
    OpCode.CREATE_CONTAINER: Op(Work.WRITE, reply=_path_and_stat),
    OpCode.CREATE_TTL: Op(Work.WRITE, reply=_path_and_stat),
    OpCode.DELETE: Op(Work.WRITE, reply=_nothing),
    OpCode.SET_DATA: Op(Work.WRITE, reply=_stat),
    OpCode.SET_ACL: Op(Work.WRITE, reply=_stat),
    OpCode.MULTI: Op(Work.WRITE),
    OpCode.RECONFIG: Op(Work.WRITE, reply=_znode),
    OpCode.CLOSE_SESSION: Op(Work.WRITE, reply=_nothing),
    OpCode.PING: Op(Work.LOCAL),
    OpCode.AUTH: Op(Work.LOCAL),
    OpCode.SET_WATCHES: Op(Work.LOCAL),
    OpCode.SET_WATCHES2: Op(Work.LOCAL),
    OpCode.SYNC: Op(Work.LOCAL),
    OpCode.SASL: Op(Work.LOCAL),
}
OPS: Final = {int(opcode): op for opcode, op in _OPS.items()}
"""Opcode -> its row.  The keys are plain ints: enums make each look-up take twice as long."""
