"""HTTP/2 (RFC 9113), the server's side of one connection: bytes in, events out; answers in, bytes
out.

Theory of operation.  `receive` takes bytes and returns what the client did.  Whether a frame is
legal depends on the state of its stream; `MOVES` is the table of that:

    IDLE    the client has not used the number yet
    OPEN    both sides may send
    ENDED   the client has sent all; only the answer is due
    GONE    over for this side.  The client may not know that yet, so its frames are skipped.

An answer is a block of headers, data, and a block of trailers.  `respond` writes it at once if the
client's windows have room.  Otherwise it waits in its stream until WINDOW_UPDATE frames come.
`take` returns the bytes to send.  It is called when the socket has room, and only then moves
waiting data.  While the socket has none, the caller reads nothing either.  So a client that does
not read costs no more than what waits for it, `queued`.  While that is above `queued_max`, the
connection's window is not opened again, which slows the client down until it has read.

A client that breaks the protocol gets GOAWAY with a reason, and `broken` is set: send what `take`
returns, and close.

The library h2 does the same in 200 us of processor time a request: five times what a read takes
here in all.
"""

from typing import Final

from librt.strings import BytesWriter, read_i32_be, write_i32_be
from mypy_extensions import i32, i64

from zkpy.wire.hpack import TABLE_BYTES_MAX, HeaderField, HeaderReader, HeadersTooLarge, HpackError

PREFACE: Final = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"

DATA: Final = 0
HEADERS: Final = 1
PRIORITY: Final = 2
RST_STREAM: Final = 3
SETTINGS: Final = 4
PUSH_PROMISE: Final = 5
PING: Final = 6
GOAWAY: Final = 7
WINDOW_UPDATE: Final = 8
CONTINUATION: Final = 9

END_STREAM: Final = 0x1
ACK: Final = 0x1
END_HEADERS: Final = 0x4
PADDED: Final = 0x8
WITH_PRIORITY: Final = 0x20

NO_ERROR: Final = 0
PROTOCOL_ERROR: Final = 1
FLOW_CONTROL_ERROR: Final = 3
STREAM_CLOSED: Final = 5
FRAME_SIZE_ERROR: Final = 6
REFUSED_STREAM: Final = 7
COMPRESSION_ERROR: Final = 9
ENHANCE_YOUR_CALM: Final = 11

FRAME_HEAD: Final = 9
"""Bytes before a frame's own: length, type, flags, stream."""
FRAME_BYTES_MAX: Final = 16384
WINDOW_BYTES: Final = 1024 * 1024
"""What a client may send on a stream, and on all of them, before it hears that we have read it."""
FIRST_WINDOW: Final = 65535
WINDOW_MAX: Final = 0x7FFFFFFF
HEADER_BYTES_MAX: Final = 64 * 1024
"""Headers of one request. Tokens may take some thousand bytes."""
OUTPUT_BYTES_MAX: Final = 256 * 1024
"""`take` returns about this much at once."""
_EMPTY_TABLE: Final = b"\x20"
"""In HPACK: the sender's table has the size 0 from now on.  Answers never use the table."""

IDLE: Final = 0
OPEN: Final = 1
ENDED: Final = 2
GONE: Final = 3

SKIP: Final = 0
TAKE: Final = 1
WRONG: Final = 2
"""The connection ends."""
LATE: Final = 3
"""The stream ends: the client has said before that it would send no more."""

MOVES: Final = {
    (IDLE, DATA): WRONG,
    (IDLE, HEADERS): TAKE,
    (IDLE, PRIORITY): SKIP,
    (IDLE, RST_STREAM): WRONG,
    (IDLE, WINDOW_UPDATE): WRONG,
    (OPEN, DATA): TAKE,
    (OPEN, HEADERS): TAKE,
    (OPEN, PRIORITY): SKIP,
    (OPEN, RST_STREAM): TAKE,
    (OPEN, WINDOW_UPDATE): TAKE,
    (ENDED, DATA): LATE,
    (ENDED, HEADERS): LATE,
    (ENDED, PRIORITY): SKIP,
    (ENDED, RST_STREAM): TAKE,
    (ENDED, WINDOW_UPDATE): TAKE,
    (GONE, DATA): SKIP,
    (GONE, HEADERS): SKIP,
    (GONE, PRIORITY): SKIP,
    (GONE, RST_STREAM): SKIP,
    (GONE, WINDOW_UPDATE): SKIP,
}
"""What is done with a frame, by the state of its stream."""


class Http2Error(Exception):
    """The client broke the protocol; `code` goes into GOAWAY."""

    def __init__(self, code: int, reason: str) -> None:
        super().__init__(reason)
        self.code = code


class Event:
    """What the client did on a stream.

    `fields` are the headers of a new request, or None.  `data` is a part of its body.  `ended`: no
    more will come.  `reset`: the client has given up, and the stream is gone.
    """

    __slots__ = ("data", "ended", "fields", "reset", "stream")

    def __init__(
        self,
        stream: int,
        fields: list[HeaderField] | None,
        data: bytes,
        ended: bool,
        reset: bool = False,
    ) -> None:
        self.stream = stream
        self.fields = fields
        self.data = data
        self.ended = ended
        self.reset = reset


class Stream:
    """One request and its answer. `waiting` is data that the client's windows had no room for."""

    __slots__ = ("ended", "number", "sent", "tail", "taken", "waiting", "window")

    def __init__(self, number: int, window: i64, ended: bool) -> None:
        self.number = number
        self.window = window
        """Bytes that the client still takes."""
        self.taken: i64 = 0
        """Bytes received that the client has not been told of."""
        self.ended = ended
        self.waiting: list[bytes] = []
        self.sent: i64 = 0
        """How many bytes of the first item in `waiting` are sent."""
        self.tail = b""
        """The trailers' block, which ends the stream."""


class Connection:
    """One client. `streams_max` limits its requests at a time."""

    __slots__ = (
        "_block",
        "_block_bytes",
        "_block_flags",
        "_block_stream",
        "_blocked",
        "_first_window",
        "_headers",
        "_last",
        "_out",
        "_preface",
        "_rest",
        "_streams",
        "_table_bytes",
        "_table_update",
        "_taken",
        "_window",
        "broken",
        "leaving",
        "queued",
        "queued_max",
        "streams_max",
    )

    def __init__(self, streams_max: int, queued_max: int = WINDOW_MAX) -> None:
        self.streams_max = streams_max
        self.queued_max: i64 = queued_max
        self.broken = ""
        """Why the connection has to end; empty while it is sound."""
        self.leaving = False
        """GOAWAY is sent: new requests belong to another connection."""
        self.queued: i64 = 0
        """Bytes of data that wait for the client."""
        self._streams: dict[int, Stream] = {}
        self._blocked: dict[int, Stream] = {}
        """The streams whose data or trailers wait for room in the client's window."""
        self._last: i64 = 0
        """The highest number that the client has used."""
        self._window: i64 = FIRST_WINDOW
        self._first_window: i64 = FIRST_WINDOW
        self._taken: i64 = 0
        self._table_bytes: i64 = TABLE_BYTES_MAX
        """The size that the client assumes for this side's table of header fields."""
        self._table_update = b""
        """What has to begin the next block of headers."""
        self._headers = HeaderReader(HEADER_BYTES_MAX)
        self._block: list[bytes] = []
        """Parts of a block of headers. The client may send nothing else until it is whole."""
        self._block_stream: i64 = 0
        self._block_flags: i64 = 0
        self._block_bytes: i64 = 0
        self._preface = False
        self._rest = b""
        self._out = BytesWriter()
        settings = (3, streams_max), (4, WINDOW_BYTES), (6, HEADER_BYTES_MAX)
        payload = b"".join(
            [key.to_bytes(2, "big") + value.to_bytes(4, "big") for key, value in settings]
        )
        self._frame(SETTINGS, 0, 0, payload)
        self._frame(WINDOW_UPDATE, 0, 0, (WINDOW_BYTES - FIRST_WINDOW).to_bytes(4, "big"))

    def __len__(self) -> int:
        """Streams that are not over."""
        return len(self._streams)

    # --- from the client ----------------------------------------------------------

    def receive(self, data: bytes) -> list[Event]:
        events: list[Event] = []
        if self.broken:
            return events
        if self._rest:
            data = self._rest + data
            self._rest = b""
        try:
            pos = self._read_preface(data)
            if pos >= 0:
                self._read_frames(data, pos, events)
        except Http2Error as error:
            self.fail(error.code, str(error))
        return events

    def _read_preface(self, data: bytes) -> i64:
        """Where frames begin, or -1 if more bytes are needed."""
        if self._preface:
            return 0
        size: i64 = len(PREFACE)
        if not PREFACE.startswith(data[:size]):
            raise Http2Error(PROTOCOL_ERROR, "no preface of HTTP/2")
        if len(data) < size:
            self._rest = data
            return -1
        self._preface = True
        return size

    def _read_frames(self, data: bytes, pos: i64, events: list[Event]) -> None:
        end: i64 = len(data)
        while end - pos >= FRAME_HEAD:
            head: i64 = i64(read_i32_be(data, pos)) & 0xFFFFFFFF
            size: i64 = head >> 8
            if size > FRAME_BYTES_MAX:
                raise Http2Error(FRAME_SIZE_ERROR, f"a frame of {size} bytes")
            stop = pos + FRAME_HEAD + size
            if stop > end:
                break
            stream: i64 = i64(read_i32_be(data, pos + 5)) & 0x7FFFFFFF
            self._read_frame(
                head & 0xFF, data[pos + 4], stream, data[pos + FRAME_HEAD : stop], events
            )
            pos = stop
        if pos < end:
            self._rest = data[pos:]

    def _read_frame(
        self, kind: i64, flags: i64, number: i64, payload: bytes, events: list[Event]
    ) -> None:
        if self._block_stream and (kind != CONTINUATION or number != self._block_stream):
            raise Http2Error(PROTOCOL_ERROR, "another frame within a block of headers")
        if kind <= RST_STREAM or kind == WINDOW_UPDATE:
            if number == 0:
                if kind != WINDOW_UPDATE:
                    raise Http2Error(PROTOCOL_ERROR, f"a frame of type {kind} without a stream")
                self._widen(payload)
                return
            self._read_stream_frame(kind, flags, number, payload, events)
        elif kind == CONTINUATION:
            self._continue_headers(flags, payload, events)
        elif kind <= GOAWAY:
            self._read_control_frame(kind, flags, number, payload)

    def _read_stream_frame(
        self, kind: i64, flags: i64, number: i64, payload: bytes, events: list[Event]
    ) -> None:
        stream = self._streams.get(number)
        if stream is not None:
            state = ENDED if stream.ended else OPEN
        else:
            state = IDLE if number > self._last else GONE
        move = MOVES[state, kind]
        if kind == DATA:
            self._count(len(payload))
        if move == WRONG:
            raise Http2Error(PROTOCOL_ERROR, f"a frame of type {kind} on stream {number}, unused")
        if kind == HEADERS:
            self._begin_headers(number, flags, payload, events)
        elif move == LATE:
            self.reset(number, STREAM_CLOSED)
            events.append(Event(number, None, b"", True, True))
        elif stream is not None and move == TAKE:
            if kind == DATA:
                self._take_data(stream, flags, payload, events)
            elif kind == WINDOW_UPDATE:
                self._widen_stream(stream, payload, events)
            else:
                _check_size(payload, 4)
                self._forget(stream)
                events.append(Event(number, None, b"", True, True))

    # Headers

    def _begin_headers(self, number: i64, flags: i64, block: bytes, events: list[Event]) -> None:
        if flags & PADDED:
            block = _unpad(block)
        if flags & WITH_PRIORITY:
            if len(block) < 5:
                raise Http2Error(FRAME_SIZE_ERROR, "headers shorter than their priority")
            block = block[5:]
        if flags & END_HEADERS:
            self._take_headers(number, flags, block, events)
        else:
            self._block = [block]
            self._block_bytes = len(block)
            self._block_stream = number
            self._block_flags = flags

    def _continue_headers(self, flags: i64, part: bytes, events: list[Event]) -> None:
        if not self._block_stream:
            raise Http2Error(PROTOCOL_ERROR, "a continuation of no headers")
        self._block.append(part)
        self._block_bytes += len(part) + FRAME_HEAD  # empty parts cost memory, too
        if self._block_bytes > HEADER_BYTES_MAX:
            raise Http2Error(ENHANCE_YOUR_CALM, f"over {HEADER_BYTES_MAX} bytes of headers")
        if flags & END_HEADERS:
            number, block = self._block_stream, b"".join(self._block)
            self._block_stream = 0
            self._block = []
            self._take_headers(number, self._block_flags, block, events)

    def _take_headers(self, number: i64, flags: i64, block: bytes, events: list[Event]) -> None:
        """Each block is read, also one that is skipped: the client's table depends on all."""
        ended = flags & END_STREAM != 0
        try:
            fields = self._headers.read(block)
        except HpackError as error:
            raise Http2Error(COMPRESSION_ERROR, str(error)) from None
        except HeadersTooLarge:
            fields = []
        stream = self._streams.get(number)
        if stream is not None:
            self._take_trailers(stream, ended, events)
        elif number > self._last:
            if number & 1 == 0:
                raise Http2Error(PROTOCOL_ERROR, f"stream {number}: a client's numbers are odd")
            if self.leaving:
                return
            self._last = number
            if not fields or len(self._streams) >= self.streams_max:
                self._send_reset(number, REFUSED_STREAM if fields else ENHANCE_YOUR_CALM)
                return
            self._streams[number] = Stream(number, self._first_window, ended)
            events.append(Event(number, fields, b"", ended))

    def _take_trailers(self, stream: Stream, ended: bool, events: list[Event]) -> None:
        if stream.ended or not ended:
            self.reset(stream.number, STREAM_CLOSED if stream.ended else PROTOCOL_ERROR)
            events.append(Event(stream.number, None, b"", True, True))
        else:
            stream.ended = True
            events.append(Event(stream.number, None, b"", True))

    # Data, and the windows for it

    def _count(self, size: i64) -> None:
        self._taken += size
        if self._taken > WINDOW_BYTES:
            raise Http2Error(FLOW_CONTROL_ERROR, "more data than the connection's window allows")
        self._open_window()

    def _open_window(self) -> None:
        if self._taken > WINDOW_BYTES // 2 and not self.is_full:
            self._frame(WINDOW_UPDATE, 0, 0, int(self._taken).to_bytes(4, "big"))
            self._taken = 0

    def _take_data(self, stream: Stream, flags: i64, data: bytes, events: list[Event]) -> None:
        stream.taken += len(data)
        if flags & PADDED:
            data = _unpad(data)
        if flags & END_STREAM:
            stream.ended = True
        elif stream.taken > WINDOW_BYTES // 2:
            self._frame(WINDOW_UPDATE, 0, stream.number, int(stream.taken).to_bytes(4, "big"))
            stream.taken = 0
        if data or stream.ended:
            events.append(Event(stream.number, None, data, stream.ended))

    def _widen(self, payload: bytes) -> None:
        self._window += _read_increment(payload)
        if self._window > WINDOW_MAX:
            raise Http2Error(FLOW_CONTROL_ERROR, "the connection's window is too large")

    def _widen_stream(self, stream: Stream, payload: bytes, events: list[Event]) -> None:
        more = _read_increment(payload)
        stream.window += more
        if stream.window > WINDOW_MAX:
            self.reset(stream.number, FLOW_CONTROL_ERROR)
            events.append(Event(stream.number, None, b"", True, True))

    # Frames without a stream

    def _read_control_frame(self, kind: i64, flags: i64, number: i64, payload: bytes) -> None:
        if number != 0 or kind == PUSH_PROMISE:
            raise Http2Error(PROTOCOL_ERROR, f"a frame of type {kind} on stream {number}")
        if kind == PING:
            _check_size(payload, 8)
            if not flags & ACK:
                self._frame(PING, ACK, 0, payload)
        elif kind == SETTINGS and not flags & ACK:
            self._read_settings(payload)
            self._frame(SETTINGS, ACK, 0, b"")

    def _read_settings(self, payload: bytes) -> None:
        if len(payload) % 6:
            raise Http2Error(FRAME_SIZE_ERROR, "settings of a wrong size")
        for pos in range(0, len(payload), 6):
            key: i64 = payload[pos] << 8 | payload[pos + 1]
            value: i64 = i64(read_i32_be(payload, pos + 2)) & 0xFFFFFFFF
            if key == 1 and value < self._table_bytes:  # RFC 9113, section 4.3.1
                self._table_bytes, self._table_update = 0, _EMPTY_TABLE
            elif key == 4:
                self._set_first_window(value)
            elif (key == 2 and value > 1) or (key == 5 and not 16384 <= value <= 0xFFFFFF):
                raise Http2Error(PROTOCOL_ERROR, f"setting {key} is {value}")

    def _set_first_window(self, value: i64) -> None:
        """Set the initial window of streams.  The windows of open streams change by as much, and
        may fall below zero."""
        if value > WINDOW_MAX:
            raise Http2Error(FLOW_CONTROL_ERROR, f"a first window of {value} bytes")
        for stream in self._streams.values():
            stream.window += value - self._first_window
        self._first_window = value

    # --- to the client ------------------------------------------------------------

    def respond(self, number: int, head: bytes, data: bytes, tail: bytes) -> None:
        """Send a part of the answer, or all: a block of headers, data, a block of trailers.

        Each may be empty; `tail` ends the stream.  Nothing happens if the client has given up.
        """
        stream = self._streams.get(number)
        if stream is None:
            return
        if head:
            self._send_headers(number, END_HEADERS, head)
        size: i64 = len(data)
        if (
            0 < size <= FRAME_BYTES_MAX
            and size <= self._window
            and size <= stream.window
            and not stream.waiting
            and len(self._out) < OUTPUT_BYTES_MAX
        ):
            self._frame(DATA, 0, number, data)
            self._window -= size
            stream.window -= size
        elif size:
            stream.waiting.append(data)
            self.queued += size
            self._blocked[number] = stream
        if not tail:
            return
        if stream.waiting:
            stream.tail = tail
        else:
            self._end(stream, tail)

    @property
    def stream_count(self) -> int:
        return len(self._streams)

    @property
    def is_full(self) -> bool:
        """Whether the client has to read before it gets more to do."""
        return self.queued > self.queued_max

    def finish(self, number: int) -> None:
        """End an answer without trailers.  No data may wait on the stream."""
        stream = self._streams.pop(number, None)
        if stream is not None:
            assert not stream.waiting
            self._frame(DATA, END_STREAM, number, b"")
            if not stream.ended:
                self._send_reset(number, NO_ERROR)

    def waits(self, number: int) -> bool:
        """Whether data waits on the stream: a sender of many messages should wait, too."""
        return number in self._blocked

    def reset(self, number: int, code: int) -> None:
        """End the stream without an answer."""
        stream = self._streams.get(number)
        if stream is not None:
            self._forget(stream)
            self._send_reset(number, code)

    def leave(self) -> None:
        """Take no new requests; those that have begun go on."""
        if not self.leaving:
            self.leaving = True
            self._frame(GOAWAY, 0, 0, int(self._last).to_bytes(4, "big") + bytes(4))

    def fail(self, code: int, reason: str) -> None:
        """End the connection."""
        self.broken = reason
        self._streams.clear()
        self._blocked.clear()
        self.queued = 0
        last = int(self._last).to_bytes(4, "big")
        self._frame(GOAWAY, 0, 0, last + code.to_bytes(4, "big") + reason.encode()[:200])

    def take(self) -> bytes:
        """The next bytes to send; none if the client has to read first, or to open a window."""
        if self._blocked:
            self._move_waiting()
        if not self.broken:
            self._open_window()
        data = self._out.getvalue()
        if data:
            self._out = BytesWriter()
        return data

    def _move_waiting(self) -> None:
        """A frame from each stream in turn, so that a long answer does not hold up short ones."""
        moved = True
        while moved and self._window > 0 and len(self._out) < OUTPUT_BYTES_MAX:
            moved = False
            for stream in list(self._blocked.values()):
                room = min(self._window, stream.window, FRAME_BYTES_MAX)
                if room > 0:
                    self._move(stream, room)
                    moved = True

    def _move(self, stream: Stream, room: i64) -> None:
        first = stream.waiting[0]
        data = first[stream.sent : stream.sent + room]
        size: i64 = len(data)
        stream.sent += size
        if stream.sent == len(first):
            stream.waiting.pop(0)
            stream.sent = 0
        self._frame(DATA, 0, stream.number, data)
        self.queued -= size
        self._window -= size
        stream.window -= size
        if not stream.waiting:
            del self._blocked[stream.number]
            if stream.tail:
                self._end(stream, stream.tail)

    def _end(self, stream: Stream, tail: bytes) -> None:
        self._send_headers(stream.number, END_HEADERS | END_STREAM, tail)
        if not stream.ended:
            self._send_reset(stream.number, NO_ERROR)  # the client need not send the rest
        self._streams.pop(stream.number, None)

    def _forget(self, stream: Stream) -> None:
        self._streams.pop(stream.number, None)
        if self._blocked.pop(stream.number, None) is not None:
            self.queued -= sum([len(each) for each in stream.waiting]) - stream.sent

    def _send_headers(self, number: i64, flags: i64, block: bytes) -> None:
        if self._table_update:
            block, self._table_update = self._table_update + block, b""
        self._frame(HEADERS, flags, number, block)

    def _send_reset(self, number: i64, code: int) -> None:
        self._frame(RST_STREAM, 0, number, code.to_bytes(4, "big"))

    def _frame(self, kind: i64, flags: i64, number: i64, payload: bytes) -> None:
        out = self._out
        write_i32_be(out, i32(len(payload) << 8 | kind))
        out.append(flags)
        write_i32_be(out, i32(number))
        out.write(payload)


def _unpad(payload: bytes) -> bytes:
    if not payload or payload[0] >= len(payload):
        raise Http2Error(PROTOCOL_ERROR, "more padding than the frame has")
    return payload[1 : len(payload) - payload[0]]


def _check_size(payload: bytes, size: int) -> None:
    if len(payload) != size:
        raise Http2Error(FRAME_SIZE_ERROR, f"{len(payload)} bytes in a frame that has {size}")


def _read_increment(payload: bytes) -> i64:
    _check_size(payload, 4)
    more: i64 = i64(read_i32_be(payload, 0)) & 0x7FFFFFFF
    if more == 0:
        raise Http2Error(PROTOCOL_ERROR, "a window update of nothing")
    return more
