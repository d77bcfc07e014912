"""One link between two members, without IO: bytes in, messages out.

In: `receive_data(bytes)` returns the messages that these bytes complete; `receive_hello(bytes)`
returns the Hello alone, so that the caller can refuse the member before it reads on. Out:
`send(message)` returns a frame. Messages and frames are those of `wire.peer`.
"""

from collections.abc import Mapping, Sequence
from enum import Enum
from typing import Final, Protocol

from librt.strings import read_u32_be

from zkpy.wire import broadcast
from zkpy.wire.buffers import FrameBuffer
from zkpy.wire.errors import LocalProtocolError, RemoteProtocolError
from zkpy.wire.peer import (
    DECODERS,
    LEADER_SAYS,
    LEARNER_SAYS,
    NO_CLUSTER,
    PROTOCOL_VERSION,
    TYPES,
    Hello,
    Login,
    Vote,
    VotesHello,
    check_version,
    encode_pieces,
)


class Side(Enum):
    """On a link for votes, the learner is the side that has connected."""

    LEARNER = "learner"
    LEADER = "leader"


class Phase(Enum):
    HELLO = "hello"
    OPEN = "open"
    ERROR = "error"


_HEARS: Final = {Side.LEARNER: LEADER_SAYS, Side.LEADER: LEARNER_SAYS}
_SAYS: Final = {Side.LEARNER: LEARNER_SAYS, Side.LEADER: LEADER_SAYS}
LEGAL: Final[dict[tuple[Side, Phase], frozenset[type]]] = {
    (Side.LEARNER, Phase.HELLO): frozenset({Hello}),
    (Side.LEADER, Phase.HELLO): frozenset({Hello, VotesHello}),
    **{(side, Phase.OPEN): _HEARS[side] for side in Side},
    **{(side, Phase.ERROR): frozenset() for side in Side},
}
"""(our side, phase) -> messages that may arrive."""


_HELLO_FIRST: Final[frozenset[type]] = frozenset({Hello, VotesHello})
_VOTES: Final[frozenset[type]] = frozenset({Vote})
FRAME_BYTES_MAX: Final = 64 * 1024 * 1024
_HEAD_BYTES: Final = 5
"""The length and the type of a frame."""


class PeerConnection:
    """Bytes in, messages out, for one link; knows the order of the handshake."""

    __slots__ = ("_buffer", "_hears", "_says", "phase", "side", "version")

    def __init__(self, side: Side, frame_bytes_max: int = FRAME_BYTES_MAX) -> None:
        self.side = side
        self.phase = Phase.HELLO
        self.version = PROTOCOL_VERSION
        """The version that both sides speak, once the other side's Hello is here."""
        self._hears = LEGAL[side, Phase.HELLO]
        self._says = _HELLO_FIRST
        self._buffer = FrameBuffer(frame_bytes_max, 1)

    def send(self, message: object) -> bytes:
        """The frame of a message; the first one has to be Hello."""
        return b"".join(self.send_pieces(message))

    def send_pieces(self, message: object) -> list[bytes]:
        """The same without a copy of long data."""
        if self.phase is Phase.ERROR or type(message) not in self._says:
            raise LocalProtocolError(f"the {self.side.value} may not send {type(message).__name__}")
        if self._says is _HELLO_FIRST:
            self._says = _VOTES if isinstance(message, VotesHello) else _SAYS[self.side]
        return broadcast.encode(message) or encode_pieces(message)  # only the first is compiled

    def receive_data(self, data: bytes) -> list[object]:
        """All messages that these bytes complete, the other side's Hello first."""
        return self._receive(data, False)

    def receive_hello(self, data: bytes) -> Hello | None:
        """The other side's Hello, once it is complete.

        The bytes behind it wait unread for the next `receive_data`, which may be called with no
        bytes.
        """
        messages = self._receive(data, True)
        hello = messages[0] if messages else None
        assert hello is None or isinstance(hello, Hello), "any other first message is refused"
        return hello

    def _receive(self, data: bytes, one: bool) -> list[object]:
        if self.phase is Phase.ERROR:
            raise RemoteProtocolError("the link has failed already")
        try:
            return self._take_messages(self._buffer.join(data), one)
        except RemoteProtocolError:
            self._enter(Phase.ERROR)
            self._buffer = FrameBuffer(1, 1)
            raise

    def _take_messages(self, data: bytes, one: bool) -> list[object]:
        messages: list[object] = []
        pos, size, limit = 0, len(data), self._buffer.frame_bytes_max
        while size - pos >= _HEAD_BYTES:
            length: int = read_u32_be(data, pos)
            end = pos + 4 + length
            if end > size or not 0 < length <= limit:
                self._buffer.check(length)
                break
            messages.append(self._decode(data[pos + 4], data, pos + _HEAD_BYTES, end))
            pos = end
            if one:
                break
        self._buffer.keep(data, pos)
        return messages

    def _decode(self, number: int, data: bytes, pos: int, end: int) -> object:
        cls = TYPES.get(number)
        if cls is Login:
            raise RemoteProtocolError("a login by SASL: compare quorum.auth.* on both servers")
        if cls not in self._hears:
            name = cls.__name__ if cls else f"message {number}"
            wanted = ", expected Hello" if self.phase is Phase.HELLO else ""
            raise RemoteProtocolError(f"the {self.side.value} received {name}{wanted}")
        message = broadcast.decode(number, data, pos, end)
        if message is not None:
            return message
        message = DECODERS[cls](data[pos:end])
        if isinstance(message, Hello):
            self._accept(message)
        return message

    def _accept(self, hello: Hello) -> None:
        check_version(hello.version)
        if len(hello.cluster_id) != len(NO_CLUSTER):
            raise RemoteProtocolError("Hello has a cluster id of the wrong length")
        self.version = min(hello.version, PROTOCOL_VERSION)
        self._enter(Phase.OPEN)
        if isinstance(hello, VotesHello) or self._says is _VOTES:
            self._hears = self._says = _VOTES

    def _enter(self, phase: Phase) -> None:
        self.phase = phase
        self._hears = LEGAL[self.side, phase]


class Link(Protocol):
    """A connection to another member, with its socket."""

    @property
    def wire(self) -> PeerConnection: ...


_Encoded = tuple[object, int, list[bytes]]
"""A message, a version, and its frame in that version."""


def _encode_once(message: object, wire: PeerConnection, proposals: list[_Encoded]) -> list[bytes]:
    """Learners share the frames of `proposals`.  A pass has only a few."""
    if type(message) is not broadcast.Propose:
        return wire.send_pieces(message)
    for known, version, pieces in proposals:
        if known is message and version == wire.version:
            return pieces
    pieces = wire.send_pieces(message)
    proposals.append((message, wire.version, pieces))
    return pieces


def encode_writes(
    messages: Sequence[tuple[int, object]], links: Mapping[int, Link]
) -> list[tuple[int, bytes]]:
    """(server id, bytes) for the messages of one pass: one write for each link, and one for each
    long piece."""
    writes: list[tuple[int, bytes]] = []
    short: dict[int, list[bytes]] = {}
    proposals: list[_Encoded] = []
    for sid, message in messages:
        link = links.get(sid)
        if link is None:
            continue
        for piece in _encode_once(message, link.wire, proposals):
            if len(piece) < broadcast.LONG_BYTES:
                short.setdefault(sid, []).append(piece)
                continue
            if sid in short:
                writes.append((sid, b"".join(short.pop(sid))))
            writes.append((sid, piece))
    for sid, parts in short.items():
        writes.append((sid, parts[0] if len(parts) == 1 else b"".join(parts)))
    return writes
