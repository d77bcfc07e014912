"""The client protocol as a connection object without IO, for both of its ends.

In: `receive_data(bytes)` returns all events in these bytes.  Out: `send(event)` returns bytes.
Formats:

    frame     = int32 count, body
    first     = ConnectRequest, answered by ConnectResponse; neither has a header
    request   = int32 xid, int32 opcode, record
    reply     = int32 xid, int64 zxid, int32 error, record unless error
    event     = int32 -1, int64 zxid, int32 0, WatcherEvent
    admin     = four letters and no frame at all; the answer is text

Both ends keep their state by one table, `TRANSITIONS`, like h11.  A move that is not in the table
is an error of the side that made it.

- An illegal event of our own side raises LocalProtocolError.
- An illegal or malformed packet of the other side ends the connection: `error` is set, the
  events before it are returned, and every later `receive_data` raises.  So a bad request costs
  none of the good ones before it: handle the events, then check `error`, then close.
- After either error the state stays ERROR.

A server gets no request before it has sent its ConnectResponse.  Requests that a client sends
earlier are held, up to the size of one frame, until the next `receive_data`, which may be called
with `b""`.  Nothing is read behind a closeSession.

The `encode_*` functions are the server's shortcut past `send`; they neither check nor change
the state.
"""

import struct
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass, field
from enum import Enum, auto
from typing import Any, Final, TypeAlias

from librt.strings import BytesWriter, read_i32_be, write_i32_be, write_i64_be
from mypy_extensions import i64, mypyc_attr

from zkpy.wire.buffers import FrameBuffer
from zkpy.wire.codes import XID_AUTH, XID_NOTIFICATION, XID_PING, KeeperState, OpCode
from zkpy.wire.errors import LocalProtocolError, RemoteProtocolError
from zkpy.wire.hot_records import GetDataRequest, SetDataRequest
from zkpy.wire.jute import Record, refuse_end
from zkpy.wire.operations import REPLIES, REQUESTS
from zkpy.wire.records import ConnectRequest, ConnectResponse, WatcherEvent

FOUR_LETTER_WORDS: Final = (
    *("conf", "cons", "crst", "dirs", "dump", "envi", "gtmk", "hash", "isro"),
    *("mntr", "ruok", "srst", "srvr", "stat", "stmk", "wchc", "wchp", "wchs"),
)
"""FourLetterCommands of ZooKeeper 3.9. Any other word is read as the length of a frame, and
refused."""
_NO_OPCODE: Final = 0
_WORDS: Final = frozenset([word.encode() for word in FOUR_LETTER_WORDS])


class _Name(Enum):
    """Members hash by identity. Enum's own hash is a Python call, and each connection makes a
    dozen."""

    __hash__ = object.__hash__


class Role(_Name):
    CLIENT = auto()
    SERVER = auto()


class State(_Name):
    """The state of a connection. Both ends have the same, apart from packets on their way."""

    IDLE = auto()
    CONNECTING = auto()
    ESTABLISHED = auto()
    CLOSING = auto()
    """closeSession was sent, its reply was not."""
    CLOSED = auto()
    ADMIN = auto()
    ERROR = auto()


class Move(_Name):
    """The events that change the state."""

    CONNECT = auto()
    ACCEPT = auto()
    REFUSE = auto()
    ASK = auto()
    TELL = auto()
    REQUEST = auto()
    CLOSE = auto()
    REPLY = auto()
    LAST_REPLY = auto()
    NOTIFY = auto()


TRANSITIONS: Final[dict[State, dict[Move, State]]] = {
    State.IDLE: {Move.CONNECT: State.CONNECTING, Move.ASK: State.ADMIN},
    State.CONNECTING: {Move.ACCEPT: State.ESTABLISHED, Move.REFUSE: State.CLOSED},
    State.ESTABLISHED: {
        Move.REQUEST: State.ESTABLISHED,
        Move.REPLY: State.ESTABLISHED,
        Move.NOTIFY: State.ESTABLISHED,
        Move.CLOSE: State.CLOSING,
    },
    State.CLOSING: {
        Move.REPLY: State.CLOSING,
        Move.NOTIFY: State.CLOSING,
        Move.LAST_REPLY: State.CLOSED,
    },
    State.CLOSED: {},
    State.ADMIN: {Move.TELL: State.ADMIN},
    State.ERROR: {},
}

SENDERS: Final[dict[Move, Role]] = {
    Move.CONNECT: Role.CLIENT,
    Move.ASK: Role.CLIENT,
    Move.REQUEST: Role.CLIENT,
    Move.CLOSE: Role.CLIENT,
    Move.ACCEPT: Role.SERVER,
    Move.REFUSE: Role.SERVER,
    Move.TELL: Role.SERVER,
    Move.REPLY: Role.SERVER,
    Move.LAST_REPLY: Role.SERVER,
    Move.NOTIFY: Role.SERVER,
}


@dataclass(slots=True)
class FourLetterWord:
    """A four-letter word; it has no session and no frame."""

    word: str


@dataclass(slots=True)
class AdminText:
    """A piece of the answer to a four-letter word; it ends with the connection."""

    text: bytes


@mypyc_attr(acyclic=True, free_list_len=1)  # see compiled-core.md
@dataclass(init=False, slots=True)
class Request:
    """`body` is None for operations without one, and for opcodes that are not in REQUESTS."""

    xid: int
    opcode: int
    body: Record | None
    size: int = field(compare=False, repr=False)
    """Length of its frame; 0 if the request did not arrive in one."""

    # A generated __init__ would stay interpreted: see compiled-core.md.
    def __init__(self, xid: int, opcode: int, body: Record | None, size: int = 0) -> None:
        self.xid = xid
        self.opcode = opcode
        self.body = body
        self.size = size


@dataclass(slots=True)
class Reply:
    """`body` is None for operations without one, and whenever `error` is not 0."""

    xid: int
    zxid: int
    error: int
    body: Record | None


@dataclass(slots=True)
class WatchEvent:
    """`zxid` is that of the change, -1 in events that setWatches made."""

    zxid: int
    event: WatcherEvent


Event: TypeAlias = (
    ConnectRequest | ConnectResponse | FourLetterWord | AdminText | Request | Reply | WatchEvent
)

_NOTHING: Final[deque[tuple[int, int]]] = deque()
"""Shared by all servers: a deque takes more memory than the rest of a connection."""
_COUNT: Final = struct.Struct(">i")
_REQUEST: Final = struct.Struct(">iii")
_REPLY: Final = struct.Struct(">iiqi")
_EVENT: Final = struct.Struct(">iiqiiii")
_unpack_reply: Final = _REPLY.unpack_from

_SYNC_CONNECTED: Final = int(KeeperState.SYNC_CONNECTED)
_GET_DATA: Final = int(OpCode.GET_DATA)
_SET_DATA: Final = int(OpCode.SET_DATA)
_CLOSE: Final = int(OpCode.CLOSE_SESSION)
_HEADER_BYTES: Final = {Role.SERVER: 8, Role.CLIENT: 16}
"""Shortest frame that each role can receive; the two packets of the handshake are longer."""
_OUT_OF_BAND: Final = {XID_PING: int(OpCode.PING), XID_AUTH: int(OpCode.AUTH)}
"""Replies that may overtake others; their xid identifies them, as in ZooKeeper's ClientCnxn."""


def encode_reply(xid: int, zxid: int, error: int, body: bytes = b"") -> bytes:
    """A whole reply frame; `body` is a reply record's bytes, empty when `error` is not 0 (but in
    replies to SASL tokens)."""
    head = BytesWriter()
    write_i32_be(head, 16 + len(body))
    write_i32_be(head, xid)
    write_i64_be(head, zxid)
    write_i32_be(head, error)
    return head.getvalue() + body


def encode_event(zxid: int, type: int, path: str) -> bytes:
    """A whole notification frame; `type` is an EventType."""
    text = path.encode()
    size = len(text)
    return _EVENT.pack(28 + size, XID_NOTIFICATION, zxid, 0, type, _SYNC_CONNECTED, size) + text


def encode_frame(body: bytes) -> bytes:
    """A frame around any body, such as a packet of the handshake."""
    return _COUNT.pack(len(body)) + body


class ClientConnection:
    """One end of a client connection; `frame_bytes_max` limits the frames that it receives.

        server = ClientConnection(Role.SERVER, frame_bytes_max=1 << 20)
        for event in server.receive_data(data):  # a ConnectRequest, then a Request for each
            answer = server.send(Reply(event.xid, zxid, ErrorCode.OK, record))

    `error` is None until the other end breaks the rules; then the connection cannot be used any
    more.
    """

    __slots__ = (
        "_awaited",
        "_buffer",
        "_close_xid",
        "_has_read_only",
        "_receive",
        "error",
        "role",
        "state",
    )

    def __init__(self, role: Role, frame_bytes_max: int) -> None:
        self.role = role
        self.state = State.IDLE
        self.error: RemoteProtocolError | None = None
        self._buffer = FrameBuffer(frame_bytes_max, _HEADER_BYTES[role], "jute.maxbuffer")
        self._has_read_only = True
        self._close_xid = 0
        # Of a client: (xid, opcode) of each request without a reply.
        self._awaited = deque() if role is Role.CLIENT else _NOTHING
        self._receive = _RECEIVERS[role][self.state]

    def receive_data(self, data: bytes) -> list[Event]:
        """The events that `data` completes; afterwards look at `error`.

        Raises RemoteProtocolError if `error` was set before the call, LocalProtocolError
        if a `send` failed before it.
        """
        if self._receive is _RECEIVE_REQUESTS:  # a direct call saves 0.5 % of a request
            return _receive_requests(self, data)
        return self._receive(self, data)

    def send(self, event: Event) -> bytes:
        """The bytes of `event`; LocalProtocolError if this end may not send it, or not in this
        state."""
        move = self._move_of(event)
        if SENDERS[move] is not self.role or move not in TRANSITIONS[self.state]:
            raise self._blame_us(f"{self.role.name} sends {move.name} while {self.state.name}")
        try:
            encoded = _ENCODERS[type(event)](self, event)
        except (struct.error, ValueError) as error:  # UnicodeEncodeError, for example
            raise self._blame_us(f"{type(event).__name__} cannot be encoded: {error}") from error
        self._make(move)
        return encoded

    @property
    def unfinished(self) -> bytes:
        """What has arrived of the next packet."""
        return b"".join(self._buffer.pieces)

    @property
    def unfinished_bytes(self) -> int:
        return self._buffer.held

    def resume(self, unfinished: bytes) -> None:
        """Go on with a session's connection that another object has served so far."""
        self._enter(State.ESTABLISHED)
        self._buffer.keep(unfinished, 0)

    def _move_of(self, event: Event) -> Move:
        if isinstance(event, Request):
            return Move.CLOSE if event.opcode == _CLOSE else Move.REQUEST
        if isinstance(event, Reply):
            closing = self.state is State.CLOSING and event.xid == self._close_xid
            return Move.LAST_REPLY if closing else Move.REPLY
        if isinstance(event, ConnectResponse):
            return Move.ACCEPT if event.timeout_ms > 0 else Move.REFUSE
        return _MOVES[type(event)]

    def _take(self, event: Event) -> None:
        """Follow the table for an event of the other end.

        The receiver of each state reads only events that the table has moves for.
        """
        move = self._move_of(event)
        assert SENDERS[move] is not self.role and move in TRANSITIONS[self.state]
        self._make(move)

    def _make(self, move: Move) -> None:
        self._enter(TRANSITIONS[self.state][move])

    def _enter(self, state: State) -> None:
        self.state = state
        self._receive = _RECEIVERS[self.role][state]

    def _blame_us(self, what: str) -> LocalProtocolError:
        self._enter(State.ERROR)
        return LocalProtocolError(what)

    def _blame_them(self, error: RemoteProtocolError) -> list[Event]:
        """Keep the error without its traceback, which would refer to this object: a cycle."""
        self.error = RemoteProtocolError(*error.args)
        self._enter(State.ERROR)
        return []


# --- receiving: one function per role and state


def _receive_first(conn: ClientConnection, data: bytes) -> list[Event]:
    """Server, IDLE: a four-letter word or the ConnectRequest."""
    data = conn._buffer.join(data)
    word = data[:4]
    if word not in _WORDS:
        return _receive_packet(conn, data, ConnectRequest.decode)
    asked = FourLetterWord(word.decode())
    conn._take(asked)
    return [asked]


def _receive_answer(conn: ClientConnection, data: bytes) -> list[Event]:
    """Client, CONNECTING: the ConnectResponse."""
    return _receive_packet(conn, conn._buffer.join(data), ConnectResponse.decode)


def _receive_packet(
    conn: ClientConnection,
    data: bytes,
    decode: Callable[[bytes, int, int], tuple[ConnectRequest | ConnectResponse, int]],
) -> list[Event]:
    """The one frame without a header, and the bytes behind it."""
    try:
        end = 4 + conn._buffer.check(_COUNT.unpack_from(data)[0]) if len(data) >= 4 else 4
        if len(data) < end:
            conn._buffer.keep(data, 0)
            return []
        packet, behind = decode(data, 4, end)
        if behind != end:
            raise refuse_end(behind, end)
        conn._take(packet)
    except RemoteProtocolError as error:
        return conn._blame_them(error)
    conn._has_read_only = packet.read_only is not None
    rest = data[end:]
    return [packet, *conn._receive(conn, rest)] if rest else [packet]


def _receive_early(conn: ClientConnection, data: bytes) -> list[Event]:
    """Server, CONNECTING: requests wait until there is a session."""
    try:
        conn._buffer.hold(data)
    except RemoteProtocolError as error:
        conn._blame_them(error)
    return []


def _receive_requests(conn: ClientConnection, data: bytes) -> list[Event]:
    """Server, ESTABLISHED: the hot path, so it is one loop with few calls."""
    buffer = conn._buffer
    if buffer.held:
        data = buffer.join(data)
    events: list[Event] = []
    pos, total, limit = 0, len(data), buffer.frame_bytes_max
    opcode = _NO_OPCODE
    try:
        while total - pos >= 12:
            size: int = read_i32_be(data, pos)  # an i32 would overflow below
            xid = read_i32_be(data, pos + 4)
            opcode = read_i32_be(data, pos + 8)
            end = pos + 4 + size
            if end > total or not 8 <= size <= limit:
                buffer.check(size)
                break
            body: Record | None = None  # an unknown operation may have any
            behind: i64 = end
            if opcode == _GET_DATA:  # a call by the table costs a tenth of a read
                body, behind = GetDataRequest.decode(data, pos + 12, end)
            elif opcode == _SET_DATA:
                body, behind = SetDataRequest.decode(data, pos + 12, end)
            elif (decode := _REQUEST_DECODERS.get(opcode)) is not None:
                body, behind = decode(data, pos + 12, end)
            if behind != end:
                raise refuse_end(behind, end)
            events.append(Request(xid, opcode, body, size))
            pos = end
            if opcode == _CLOSE:
                return _receive_close(conn, events)
        opcode = _NO_OPCODE
        if pos < total:
            buffer.keep(data, pos)
    except RemoteProtocolError as error:
        conn._blame_them(RemoteProtocolError(f"{error}{_describe_request(opcode)}"))
    return events


def _describe_request(opcode: int) -> str:
    """For an error message: the request that it is about, if that is known."""
    try:
        return f" ({OpCode(opcode).name} request)"
    except ValueError:
        return ""


def _receive_close(conn: ClientConnection, events: list[Event]) -> list[Event]:
    """Ignore all requests after a closeSession, since their session is gone."""
    close = events[-1]
    assert isinstance(close, Request)
    conn._close_xid = close.xid
    conn._take(close)
    return events


def _receive_replies(conn: ClientConnection, data: bytes) -> list[Event]:
    """Client, ESTABLISHED and CLOSING: replies and notifications."""
    buffer = conn._buffer
    data = buffer.join(data)
    events: list[Event] = []
    pos, total = 0, len(data)
    try:
        while total - pos >= 20:
            size, xid, zxid, error = _unpack_reply(data, pos)
            end = pos + 4 + buffer.check(size)
            if end > total:
                break
            event = _parse_answer(conn, xid, zxid, error, data[pos + 20 : end])
            conn._take(event)
            events.append(event)
            pos = end
            if conn.state is State.CLOSED:
                return events
        buffer.keep(data, pos)
    except RemoteProtocolError as failure:
        conn._blame_them(failure)
    return events


def _parse_answer(
    conn: ClientConnection, xid: int, zxid: int, error: int, body: bytes
) -> Reply | WatchEvent:
    if xid == XID_NOTIFICATION:
        return WatchEvent(zxid, WatcherEvent.parse(body, 0, len(body)))
    opcode = _OUT_OF_BAND.get(xid) or _awaited_opcode(conn, xid)
    decode = _REPLY_DECODERS.get(opcode)
    # ZooKeeper may send an incomplete body with an error. Its own client ignores it, too.
    if error or decode is None:
        return Reply(xid, zxid, error, None)
    made, behind = decode(body, 0, len(body))
    if behind != len(body):
        raise refuse_end(behind, len(body))
    return Reply(xid, zxid, error, made)


def _awaited_opcode(conn: ClientConnection, xid: int) -> int:
    """The opcode of the oldest request without a reply; its xid has to be the reply's."""
    awaited, opcode = conn._awaited.popleft() if conn._awaited else (None, 0)
    if xid != awaited:
        raise RemoteProtocolError(f"reply with xid {xid}, expected {awaited}")
    return opcode


def _receive_text(conn: ClientConnection, data: bytes) -> list[Event]:
    """Client, ADMIN."""
    return [AdminText(data)] if data else []


def _receive_nothing(conn: ClientConnection, data: bytes) -> list[Event]:
    """Ignore all further input, even the argument of `stmk`."""
    return []


def _receive_surprise(conn: ClientConnection, data: bytes) -> list[Event]:
    """Client, IDLE: the server speaks first."""
    if data:
        conn._blame_them(RemoteProtocolError("the server sent data before the client did"))
    return []


def _receive_dead(conn: ClientConnection, data: bytes) -> list[Event]:
    """ERROR is final. The exception is new each time, since its traceback belongs to the caller."""
    if conn.error is None:
        raise LocalProtocolError("this side broke the protocol earlier")
    raise RemoteProtocolError(*conn.error.args)


_Receiver: TypeAlias = Callable[[ClientConnection, bytes], list[Event]]
_RECEIVERS: Final[dict[Role, dict[State, _Receiver]]] = {
    Role.SERVER: {
        State.IDLE: _receive_first,
        State.CONNECTING: _receive_early,
        State.ESTABLISHED: _receive_requests,
        State.CLOSING: _receive_nothing,
        State.CLOSED: _receive_nothing,
        State.ADMIN: _receive_nothing,
        State.ERROR: _receive_dead,
    },
    Role.CLIENT: {
        State.IDLE: _receive_surprise,
        State.CONNECTING: _receive_answer,
        State.ESTABLISHED: _receive_replies,
        State.CLOSING: _receive_replies,
        State.CLOSED: _receive_nothing,
        State.ADMIN: _receive_text,
        State.ERROR: _receive_dead,
    },
}


# --- bodies


Decoder: TypeAlias = Callable[[bytes, int, int], tuple[Record | None, int]]


def _decode_nothing(data: bytes, pos: int, end: int) -> tuple[None, int]:
    if pos != end:
        raise RemoteProtocolError(f"{end - pos} bytes behind a request that has no body")
    return None, pos


def _decoders(table: dict[int, type[Record] | None]) -> dict[int, Decoder]:
    """With int keys: looking up an IntEnum key costs a comparison in Python."""
    return {int(op): record.decode if record else _decode_nothing for op, record in table.items()}


_RECEIVE_REQUESTS: Final[object] = _receive_requests
_REQUEST_DECODERS: Final = _decoders(REQUESTS)
_REPLY_DECODERS: Final = _decoders(REPLIES)


# --- sending


def _encode_request(conn: ClientConnection, event: Request) -> bytes:
    body = b"" if event.body is None else event.body.encode()
    encoded = _REQUEST.pack(8 + len(body), event.xid, event.opcode) + body
    if event.xid not in _OUT_OF_BAND:
        conn._awaited.append((event.xid, event.opcode))
    if event.opcode == _CLOSE:
        conn._close_xid = event.xid
    return encoded


def _encode_reply(conn: ClientConnection, event: Reply) -> bytes:
    body = b"" if event.body is None else event.body.encode()
    return encode_reply(event.xid, event.zxid, event.error, body)


def _encode_watch_event(conn: ClientConnection, event: WatchEvent) -> bytes:
    body = event.event.encode()
    return encode_reply(XID_NOTIFICATION, event.zxid, 0, body)


def _encode_connect_request(conn: ClientConnection, event: ConnectRequest) -> bytes:
    return encode_frame(event.encode())


def _encode_connect_response(conn: ClientConnection, event: ConnectResponse) -> bytes:
    """Answer with the readOnly byte only if the client sent one."""
    e = event
    if conn._has_read_only and e.read_only is not None:
        return encode_frame(e.encode())
    read_only = False if conn._has_read_only else None
    answer = ConnectResponse(e.protocol_version, e.timeout_ms, e.session_id, e.password, read_only)
    return encode_frame(answer.encode())


def _encode_word(conn: ClientConnection, event: FourLetterWord) -> bytes:
    return event.word.encode("ascii")


def _encode_text(conn: ClientConnection, event: AdminText) -> bytes:
    return event.text


_ENCODERS: Final[dict[type[Event], Callable[[ClientConnection, Any], bytes]]] = {
    ConnectRequest: _encode_connect_request,
    ConnectResponse: _encode_connect_response,
    FourLetterWord: _encode_word,
    AdminText: _encode_text,
    Request: _encode_request,
    Reply: _encode_reply,
    WatchEvent: _encode_watch_event,
}

_MOVES: Final[dict[type[Event], Move]] = {
    ConnectRequest: Move.CONNECT,
    FourLetterWord: Move.ASK,
    AdminText: Move.TELL,
    WatchEvent: Move.NOTIFY,
}
