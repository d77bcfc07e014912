"""The operations of ZooKeeper's client protocol: records of requests and replies, and multi.

A multi holds operations, as MultiOperationRecord and MultiResponse of ZooKeeper write them:

    multi = (MultiHeader(type, done=0, err) + record of that type)* MultiHeader(-1, 1, -1)
"""

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import Final

from librt.strings import BytesWriter, read_i32_be
from mypy_extensions import i64

from zkpy.wire.codes import OpCode
from zkpy.wire.errors import RemoteProtocolError
from zkpy.wire.jute import Record
from zkpy.wire.records import (
    AddWatchRequest,
    AuthPacket,
    CheckVersionRequest,
    CheckWatchesRequest,
    Create2Response,
    CreateRequest,
    CreateResponse,
    CreateTTLRequest,
    DeleteContainerRequest,
    DeleteRequest,
    ErrorResponse,
    ExistsRequest,
    ExistsResponse,
    GetACLRequest,
    GetACLResponse,
    GetAllChildrenNumberRequest,
    GetAllChildrenNumberResponse,
    GetChildren2Request,
    GetChildren2Response,
    GetChildrenRequest,
    GetChildrenResponse,
    GetDataRequest,
    GetDataResponse,
    GetEphemeralsRequest,
    GetEphemeralsResponse,
    MultiHeader,
    ReconfigRequest,
    ReconfigResponse,
    RemoveWatchesRequest,
    SaslRequest,
    SaslResponse,
    SetACLRequest,
    SetACLResponse,
    SetDataRequest,
    SetDataResponse,
    SetWatches,
    SetWatches2,
    SyncRequest,
    SyncResponse,
    WhoAmIResponse,
)

MULTI_END: Final = MultiHeader(-1, True, -1).encode()


@dataclass(init=False, slots=True)
class UnreadOperation(Record):
    """An operation that no multi may hold, with everything up to the end of the request.

    The whole request is refused, so there is no need to find the end of this operation.
    """

    data: bytes

    def __init__(self, data: bytes) -> None:
        self.data = data

    def write(self, out: BytesWriter) -> None:
        out.write(self.data)

    @classmethod
    def decode(cls, raw: bytes, pos: i64, end: i64) -> tuple["UnreadOperation", i64]:
        last = end - len(MULTI_END)
        if pos > last or raw[last:end] != MULTI_END:
            raise RemoteProtocolError("a multi has no end")
        return UnreadOperation(raw[pos:last]), last


@dataclass(init=False, slots=True)
class MultiRequest(Record):
    """Body of multi and multiRead: (opcode, record of that operation), in order."""

    ops: list[tuple[int, Record]]

    def __init__(self, ops: list[tuple[int, Record]]) -> None:
        self.ops = ops

    def write(self, out: BytesWriter) -> None:
        for opcode, body in self.ops:
            MultiHeader(opcode, False, -1).write(out)
            body.write(out)
        out.write(MULTI_END)

    @classmethod
    def decode(cls, raw: bytes, pos: i64, end: i64) -> tuple["MultiRequest", i64]:
        ops: list[tuple[int, Record]] = []
        while True:
            if end - pos < len(MULTI_END):
                raise RemoteProtocolError("a multi has no end")
            opcode: int = read_i32_be(raw, pos)  # not `MultiHeader.decode`: there may be 20,000
            is_done = raw[pos + 4] != 0
            pos += len(MULTI_END)
            if is_done:
                return MultiRequest(ops), pos
            decode = _PART_DECODERS.get(opcode, UnreadOperation.decode)
            body, pos = decode(raw, pos, end)
            ops.append((opcode, body))


@dataclass(init=False, slots=True)
class MultiResult:
    """One item of a multi's reply; `opcode` is ERROR (-1) exactly when `body` is ErrorResponse."""

    opcode: int
    error: int
    body: Record | None

    def __init__(self, opcode: int, error: int, body: Record | None) -> None:
        self.opcode = opcode
        self.error = error
        self.body = body


@dataclass(init=False, slots=True)
class MultiResponse(Record):
    """Body of the reply to multi and multiRead."""

    results: list[MultiResult]

    def __init__(self, results: list[MultiResult]) -> None:
        self.results = results

    def write(self, out: BytesWriter) -> None:
        for result in self.results:
            MultiHeader(result.opcode, False, result.error).write(out)
            if result.body is not None:
                result.body.write(out)
        out.write(MULTI_END)

    @classmethod
    def decode(cls, raw: bytes, pos: i64, end: i64) -> tuple["MultiResponse", i64]:
        results: list[MultiResult] = []
        while True:
            header, pos = _decode_multi_header(raw, pos, end)
            if header.done:
                return MultiResponse(results), pos
            if header.type not in MULTI_REPLIES:
                raise RemoteProtocolError(
                    f"a multi has a result of the unknown operation {header.type}"
                )
            shape = MULTI_REPLIES[header.type]
            body: Record | None = None
            if shape is not None:
                body, pos = shape.decode(raw, pos, end)
            results.append(MultiResult(header.type, header.error, body))


def encode_multi(items: Iterable[tuple[int, int, bytes]], end: bytes = MULTI_END) -> bytes:
    """A multi's reply from (opcode, error, encoded record) of each operation; without the `end`, a
    part of one."""
    out = BytesWriter()
    for opcode, error, body in items:
        MultiHeader(opcode, False, error).write(out)
        out.write(body)
    out.write(end)
    return out.getvalue()


def encode_multi_error(error: int) -> tuple[int, int, bytes]:
    """The item of `encode_multi` for one failed operation (0: it would have succeeded)."""
    return OpCode.ERROR, error, ErrorResponse(error).encode()


def _decode_multi_header(raw: bytes, pos: int, end: int) -> tuple[MultiHeader, int]:
    if end - pos < len(MULTI_END):
        raise RemoteProtocolError("a multi has no end")
    return MultiHeader.decode(raw, pos, end)


# --- records by operation

_OPERATIONS: Final[dict[OpCode, tuple[type[Record] | None, type[Record] | None]]] = {
    OpCode.CREATE: (CreateRequest, CreateResponse),
    OpCode.DELETE: (DeleteRequest, None),
    OpCode.EXISTS: (ExistsRequest, ExistsResponse),
    OpCode.GET_DATA: (GetDataRequest, GetDataResponse),
    OpCode.SET_DATA: (SetDataRequest, SetDataResponse),
    OpCode.GET_ACL: (GetACLRequest, GetACLResponse),
    OpCode.SET_ACL: (SetACLRequest, SetACLResponse),
    OpCode.GET_CHILDREN: (GetChildrenRequest, GetChildrenResponse),
    OpCode.SYNC: (SyncRequest, SyncResponse),
    OpCode.PING: (None, None),
    OpCode.GET_CHILDREN2: (GetChildren2Request, GetChildren2Response),
    OpCode.CHECK: (CheckVersionRequest, None),
    OpCode.MULTI: (MultiRequest, MultiResponse),
    OpCode.CREATE2: (CreateRequest, Create2Response),
    OpCode.RECONFIG: (ReconfigRequest, ReconfigResponse),
    OpCode.CHECK_WATCHES: (CheckWatchesRequest, None),
    OpCode.REMOVE_WATCHES: (RemoveWatchesRequest, None),
    OpCode.CREATE_CONTAINER: (CreateRequest, Create2Response),
    OpCode.DELETE_CONTAINER: (DeleteContainerRequest, None),
    OpCode.CREATE_TTL: (CreateTTLRequest, Create2Response),
    OpCode.MULTI_READ: (MultiRequest, MultiResponse),
    OpCode.AUTH: (AuthPacket, None),
    OpCode.SET_WATCHES: (SetWatches, None),
    OpCode.SASL: (SaslRequest, SaslResponse),
    OpCode.GET_EPHEMERALS: (GetEphemeralsRequest, GetEphemeralsResponse),
    OpCode.GET_ALL_CHILDREN_NUMBER: (GetAllChildrenNumberRequest, GetAllChildrenNumberResponse),
    OpCode.SET_WATCHES2: (SetWatches2, None),
    OpCode.ADD_WATCH: (AddWatchRequest, ErrorResponse),
    OpCode.WHO_AM_I: (None, WhoAmIResponse),
    OpCode.CLOSE_SESSION: (None, None),
}
"""The bodies of an operation's request and reply; None: it has no body."""

REQUESTS: Final[dict[int, type[Record] | None]] = {op: each[0] for op, each in _OPERATIONS.items()}
REPLIES: Final[dict[int, type[Record] | None]] = {op: each[1] for op, each in _OPERATIONS.items()}

MULTI_REQUESTS: Final[dict[int, type[Record]]] = {
    OpCode.CREATE: CreateRequest,
    OpCode.DELETE: DeleteRequest,
    OpCode.GET_DATA: GetDataRequest,
    OpCode.SET_DATA: SetDataRequest,
    OpCode.GET_CHILDREN: GetChildrenRequest,
    OpCode.CHECK: CheckVersionRequest,
    OpCode.CREATE2: CreateRequest,
    OpCode.CREATE_CONTAINER: CreateRequest,
    OpCode.CREATE_TTL: CreateTTLRequest,
}
"""Operations that a multi or multiRead may hold. The server refuses a mix of reads and writes,
and any `UnreadOperation`."""
_PART_DECODERS: Final[dict[int, Callable[[bytes, int, int], tuple[Record, int]]]] = {
    int(opcode): request.decode for opcode, request in MULTI_REQUESTS.items()
}

MULTI_REPLIES: Final[dict[int, type[Record] | None]] = {
    OpCode.ERROR: ErrorResponse,
    OpCode.CREATE: CreateResponse,
    OpCode.DELETE: None,
    OpCode.GET_DATA: GetDataResponse,
    OpCode.SET_DATA: SetDataResponse,
    OpCode.GET_CHILDREN: GetChildrenResponse,
    OpCode.CHECK: None,
    OpCode.CREATE2: Create2Response,
}
