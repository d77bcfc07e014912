"""The operations of ZooKeeper's client protocol: records of requests and replies, and multi.

A multi holds operations, as MultiOperationRecord and MultiResponse of ZooKeeper write them:

    multi = (MultiHeader(type, done=0, err) + record of that type)* MultiHeader(-1, 1, -1)

A multi or setWatches may have 100,000 items.  A server decodes those in parts: see `LongRequest`.
"""

from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from functools import partial
from typing import Any, Final

from librt.strings import BytesWriter, read_i32_be
from mypy_extensions import i64

from zkpy.wire.codes import OpCode
from zkpy.wire.errors import RemoteProtocolError
from zkpy.wire.jute import Record, read_int64, read_size, read_texts, refuse_end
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
LONG_BYTES: Final = 32 * 1024
"""A shorter request is decoded within a millisecond."""
DECODED_AT_ONCE: Final = 2000
"""Items of a longer one that are decoded in one step."""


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
        _, pos = _read_operations(raw, pos, end, ops, end + 1)
        return MultiRequest(ops), pos


def _read_operations(
    raw: bytes, pos: i64, end: i64, ops: list[tuple[int, Record]], count: i64
) -> tuple[bool, i64]:
    """Append `count` operations at most; returns whether the multi ends, and the position."""
    for _ in range(count):
        if end - pos < len(MULTI_END):
            raise RemoteProtocolError("a multi has no end")
        opcode: int = read_i32_be(raw, pos)  # not `MultiHeader.decode`: there may be 20,000
        is_done = raw[pos + 4] != 0
        pos += len(MULTI_END)
        if is_done:
            return True, pos
        decode = _PART_DECODERS.get(opcode, UnreadOperation.decode)
        body, pos = decode(raw, pos, end)
        ops.append((opcode, body))
    return False, pos


class LongRequest(Record):
    """Stands for the body of a request until all of its items are decoded."""

    __slots__ = ("_end", "_parts", "_raw", "_record", "_start")

    def __init__(self, opcode: int, raw: bytes, pos: int, end: int) -> None:
        self._raw, self._start, self._end = raw, pos, end
        self._parts = _IN_PARTS[opcode](raw, pos, end)
        self._record: Record | None = None

    def write(self, out: BytesWriter) -> None:
        out.write(self._raw[self._start : self._end])

    def decode_more(self) -> Record | None:
        """Decode the next part; returns the body after the last one.  Raises RemoteProtocolError
        if it is malformed."""
        if self._record is None:
            decoded = next(self._parts)
            if decoded is not None:
                self._record, behind = decoded
                if behind != self._end:
                    raise refuse_end(behind, self._end)
        return self._record


def decode_long(opcode: int, raw: bytes, pos: int, end: int) -> Record:
    """The body of a request in `LONG`, or a `LongRequest` if it has more than one part."""
    long = LongRequest(opcode, raw, pos, end)
    return long.decode_more() or long


_Parts = Iterator[tuple[Record, int] | None]
"""None after each part; at last a record and the position behind it."""


class _ReceivedMulti(MultiRequest):
    """Keeps its bytes, for a learner that forwards it."""

    __slots__ = ("_data",)

    def __init__(self, ops: list[tuple[int, Record]], data: bytes) -> None:
        self.ops = ops
        self._data = data

    def write(self, out: BytesWriter) -> None:
        out.write(self._data)


def _decode_multi(raw: bytes, pos: int, end: int) -> _Parts:
    ops: list[tuple[int, Record]] = []
    start = pos
    while True:
        is_done, pos = _read_operations(raw, pos, end, ops, DECODED_AT_ONCE)
        yield (_ReceivedMulti(ops, raw[start:pos]), pos) if is_done else None


def _decode_watches(record: Any, count: int, raw: bytes, pos: int, end: int) -> _Parts:
    """A zxid and `count` vectors of paths."""
    zxid, pos = read_int64(raw, pos, end)
    lists: list[list[str]] = [[] for _ in range(count)]
    for paths in lists:
        size, pos = read_size(raw, pos, end)
        while size > DECODED_AT_ONCE:
            pos = read_texts(raw, pos, end, paths, DECODED_AT_ONCE)
            size -= DECODED_AT_ONCE
            yield None
        pos = read_texts(raw, pos, end, paths, size)
    yield record(zxid, *lists), pos


_IN_PARTS: Final[dict[int, Callable[[bytes, int, int], _Parts]]] = {
    int(OpCode.MULTI): _decode_multi,
    int(OpCode.MULTI_READ): _decode_multi,
    int(OpCode.SET_WATCHES): partial(_decode_watches, SetWatches, 3),
    int(OpCode.SET_WATCHES2): partial(_decode_watches, SetWatches2, 5),
}
LONG: Final = frozenset(_IN_PARTS)
"""Operations whose requests may have many items."""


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
