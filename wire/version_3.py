"""The forms of protocol version 3, which 0.1.0 speaks.  When OLDEST_VERSION rises, delete this
file, and the calls to it in `wire.link` and `wire.votes`.  Version 3 has no links for votes, so
`VOTES_VERSION`, `VoteLinks.is_old` and the divided greeting in `PeerLink` go with it.

Version 3 hides its signals in other fields:

    Ping.bytes_max          the ping's bytes begin with the id of a session that cannot exist
    Ping.wants_lines        they begin with "servers?"
    (stores keys)           they end with one more byte, which this release does not read
    (asks for Terms)        a leader's first message is a Ping with the round -1
    Notification.doubts     the zxid is -1
    Notification.is_told    bit 62 of the zxid is set

Even earlier releases have the number 3, too.  They do not know Terms, and are refused.
"""

import struct
from typing import Final

import cbor2

from zkpy.wire.errors import RemoteProtocolError
from zkpy.wire.peer import (
    DECODERS,
    FRAME,
    NUMBERS,
    LeaderInfo,
    Notification,
    Ping,
    Role,
    decode_fields,
    encode_pieces,
)

VERSION: Final = 3
_SESSION: Final = struct.Struct(">q")
_NO_SERVER: Final = -1 << 56
_BOUND_MAX: Final = 1 << 50
"""A bound has 255 in its top byte, as the id of a session of server 255 has.  The other bytes of
such an id come from the clock, and make a greater number than this one."""
_WANTS_LINES: Final = b"servers?"
_STORES_KEYS: Final = b"\1"
_ASKS_FOR_TERMS: Final = -1
_DOUBTS: Final = -1
_IS_TOLD: Final = 1 << 62
_TOO_OLD: Final = (
    "it runs an early build of 0.1.0, which is too old to work with this release: stop all "
    "members, update them, and start them again"
)


class OldLink:
    """Translates the messages of one link with a member of version 3."""

    def __init__(self, is_leader: bool) -> None:
        self._is_leader = is_leader
        self._was_asked = False
        """The leader has asked this learner for its Terms."""

    def encode(self, message: object) -> list[bytes]:
        if isinstance(message, Ping):
            if message.bytes_max is None and not self._is_leader:
                return [_encode_ping(message.round, b"")]  # any byte would say: there is no bound
            bound = _SESSION.pack(_NO_SERVER + message.bytes_max) if message.bytes_max else b""
            first = _WANTS_LINES if message.wants_lines else bound
            return [_encode_ping(message.round, first + message.sessions + _STORES_KEYS)]
        if isinstance(message, LeaderInfo):
            return [_encode_ping(_ASKS_FOR_TERMS, b""), *encode_pieces(message)]
        return encode_pieces(message)

    def decode(self, cls: type, body: bytes) -> object:
        """Returns None for the question for Terms: a learner sends them without being asked."""
        if cls is LeaderInfo and not self._was_asked:
            raise RemoteProtocolError(_TOO_OLD)
        if cls is not Ping:
            return DECODERS[cls](body)
        number, data = decode_fields("Ping", (int, bytes), body)
        if number != _ASKS_FOR_TERMS:
            return self._decode_ping(number, data)
        if self._is_leader:
            raise RemoteProtocolError(_TOO_OLD)
        self._was_asked = True
        return None

    def _decode_ping(self, number: int, data: bytes) -> Ping:
        if not self._is_leader or not data:
            return Ping(number, wants_lines=data.startswith(_WANTS_LINES))
        sessions = data[: len(data) // _SESSION.size * _SESSION.size]
        bound = _SESSION.unpack_from(sessions)[0] - _NO_SERVER if sessions else 0
        if 0 < bound <= _BOUND_MAX:
            return Ping(number, sessions[_SESSION.size :], bound)
        return Ping(number, sessions, 0)


def _encode_ping(number: int, data: bytes) -> bytes:
    body = cbor2.dumps([number, data])
    return FRAME.pack(len(body) + 1, NUMBERS[Ping]) + body


def encode_zxid(n: Notification) -> int:
    """The one field in which version 3 reads the zxid and both signals of a vote."""
    return _DOUBTS if n.doubts else n.zxid | (_IS_TOLD if n.is_told else 0)


def decode_zxid(role: int, field: int) -> tuple[int, bool, bool]:
    """Returns `zxid`, `doubts` and `is_told`."""
    if field < 0:
        return field, role != Role.LOOKING, False
    return field & ~_IS_TOLD, False, field & _IS_TOLD > 0
