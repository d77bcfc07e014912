"""Messages between the replicas of an ensemble about their clients, over zab's links.

`encode(message)` and `decode(bytes)`.  Each message is a CBOR array, except the first, which is
packed by hand, since it carries every write:

    [kind, field, field ...]

       Forward      learner -> leader   writes of the learner's clients, in order
     2 Revalidate   learner -> leader   a client came back with this session: is it still valid?
     3 Revalidated  leader -> learner   its timeout, 0 if it has expired
     4 Sync         learner -> leader   a client waits for sync
     5 Synced       leader -> learner   answer that client once you have applied this zxid
     6 Refused      leader -> learner   this write is refused: its error code
     7 Room         learner -> leader   the learner's disk is nearly full, or has room again
     8 KeysWrite    learner -> leader   a write to a keyspace
     9 Leases       learner -> leader   renew these leases, or say how much time they have left
    10 LeaseTimes   leader -> learner   their times
    11 Listed       learner -> leader   the members that its files name, once the leader has asked
    12 Kept         learner -> leader   these sessions have stayed connected through the election
    13 Released     learner -> leader   these sessions have no connection here; since version 6
    14 Revoked      leader -> learner   this session has expired; since version 6

    Forward = byte 0 (no array begins so), uint64 incarnation of its server, int32 count of lists,
              lists of identities, writes up to the end
    list    = int32 count, that many (text scheme, text name); a text as in jute
    write   = int64 number, int32 opcode, int64 session, int32 cxid, int32 place of its client's
              identities among the lists, int32 size, body: the request's record in jute, if it
              has one

For zab they are opaque bytes.  They are lost when the leadership ends.
"""

from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from operator import attrgetter
from struct import Struct
from typing import Any, Final, TypeAlias

import cbor2
from librt.strings import (
    BytesWriter,
    read_i32_be,
    read_i64_be,
    read_u64_be,
    write_i32_be,
    write_i64_be,
    write_u64_be,
)
from mypy_extensions import i64

from zkpy.wire.codes import OpCode
from zkpy.wire.errors import RemoteProtocolError
from zkpy.wire.hot_records import SetDataRequest
from zkpy.wire.jute import Record, read_ustring, refuse_end, write_ustring
from zkpy.wire.operations import REQUESTS
from zkpy.wire.records import OpenSession

_BODIES: Final = {
    int(opcode): shape.decode
    for opcode, shape in (*REQUESTS.items(), (OpCode.CREATE_SESSION, OpenSession))
    if shape is not None
}
_SET_DATA: Final = int(OpCode.SET_DATA)
_FORWARD: Final = b"\0"
_LISTS_AT: Final = 13
_HEAD_BYTES: Final = 32
"""Size of a write without its body."""
_SESSION: Final = Struct(">q")
EXPIRED: Final = 0
"""The timeout in `Revalidated` if the session cannot be resumed."""

Identities: TypeAlias = tuple[tuple[str, str], ...]


@dataclass(init=False, slots=True)
class ForwardedWrite:
    """One write: `number` names it on its server, `body` is the request's record if it has one."""

    number: int
    opcode: int
    session: int
    cxid: int
    body: Record | None
    identities: Identities

    # A generated __init__ would stay interpreted: see compiled-core.md.
    def __init__(
        self,
        number: int,
        opcode: int,
        session: int,
        cxid: int,
        body: Record | None,
        identities: Identities,
    ) -> None:
        self.number = number
        self.opcode = opcode
        self.session = session
        self.cxid = cxid
        self.body = body
        self.identities = identities


@dataclass(init=False, slots=True)
class Forward:
    """`incarnation` tells one start of the sending server from the next."""

    incarnation: int
    writes: list[ForwardedWrite]

    # A generated __init__ would stay interpreted: see compiled-core.md.
    def __init__(self, incarnation: int, writes: list[ForwardedWrite]) -> None:
        self.incarnation = incarnation
        self.writes = writes


@dataclass(slots=True)
class Revalidate:
    """`link` is the learner's name for the client's connection."""

    link: int
    session: int
    password: bytes = field(repr=False)


@dataclass(slots=True)
class Revalidated:
    link: int
    session: int
    timeout_ms: int


@dataclass(slots=True)
class Sync:
    number: int


@dataclass(slots=True)
class Synced:
    number: int
    zxid: int


@dataclass(slots=True)
class Refused:
    """Answers a write that never went into the log."""

    number: int
    code: int


@dataclass(slots=True)
class Room:
    """Whether the disk is nearly full. A leader without room hands over to a voter with room."""

    low: bool


@dataclass(slots=True)
class KeysWrite:
    """`txn` is a packed KeysTxn.  `incarnation` as in `Forward`."""

    number: int
    incarnation: int
    txn: bytes


@dataclass(slots=True)
class Leases:
    """`leases` are int64 ids."""

    space: int
    renew: bool
    leases: bytes


@dataclass(slots=True)
class LeaseTimes:
    """`times` are pairs of int64: id, ms.  Leases that the leader does not know are left out."""

    space: int
    times: bytes


@dataclass(slots=True)
class Listed:
    """`server.N`, `group.N` and `weight.N` lines (see `zkpy.replica.static_members`)."""

    text: str


@dataclass(slots=True)
class Kept:
    """`sessions` are int64 ids."""

    sessions: bytes


@dataclass(slots=True)
class Released:
    """`leases` are triples of int64: see `zkpy.replica.sessions.leases`."""

    leases: bytes


@dataclass(slots=True)
class Revoked:
    session: int


Message: TypeAlias = (
    Forward
    | Revalidate
    | Revalidated
    | Sync
    | Synced
    | Refused
    | Room
    | KeysWrite
    | Leases
    | LeaseTimes
    | Listed
    | Kept
    | Released
    | Revoked
)


def pack_sessions(sessions: Iterable[int]) -> bytes:
    return b"".join(map(_SESSION.pack, sessions))


def unpack_sessions(data: bytes) -> list[int]:
    """Bytes behind the last whole id are ignored."""
    whole = data[: len(data) // _SESSION.size * _SESSION.size]
    return [session for (session,) in _SESSION.iter_unpack(whole)]


def encode(message: Message) -> bytes:
    if type(message) is Forward:
        return _pack_forward(message)
    kind, fields_of = _ENCODERS[type(message)]
    return cbor2.dumps([kind, *fields_of(message)])


def decode(data: bytes) -> Message:
    """Decode a message; RemoteProtocolError if it is bad."""
    try:
        if data[:1] == _FORWARD:
            return _unpack_forward(data)
        kind, *fields = cbor2.loads(data)
        make, kinds = _DECODERS[kind]
        if len(fields) != len(kinds) or not all(map(_fits, fields, kinds)):
            raise ValueError("a field has the wrong type")
        return make(*fields)
    except (
        cbor2.CBORDecodeError,
        LookupError,
        OverflowError,
        RecursionError,
        TypeError,
        ValueError,
    ) as error:
        raise RemoteProtocolError(f"cannot decode a message about clients: {error}") from error


def _fits(value: object, kind: type | range) -> bool:
    if isinstance(kind, range):
        return type(value) is int and value in kind
    return type(value) is kind


def _pack_forward(message: Forward) -> bytes:
    places: dict[Identities, int] = {}
    parts = [b""]  # joined in the end, so that a long body is copied once
    for each in message.writes:
        body = b"" if each.body is None else each.body.encode()
        head = BytesWriter()
        write_i64_be(head, each.number)
        write_i32_be(head, each.opcode)
        write_i64_be(head, each.session)
        write_i32_be(head, each.cxid)
        write_i32_be(head, places.setdefault(each.identities, len(places)))
        write_i32_be(head, len(body))
        parts.append(head.getvalue())
        parts.append(body)
    out = BytesWriter()
    out.write(_FORWARD)
    write_u64_be(out, message.incarnation)
    write_i32_be(out, len(places))
    for identities in places:
        write_i32_be(out, len(identities))
        for scheme, name in identities:
            write_ustring(out, scheme)
            write_ustring(out, name)
    parts[0] = out.getvalue()
    return b"".join(parts)


def _unpack_forward(data: bytes) -> Forward:
    named: list[Identities] = []
    pos, end = _LISTS_AT, len(data)
    for _ in range(_read_count(data, pos - 4)):
        identities, pos = _read_identities(data, pos, end)
        named.append(identities)
    writes: list[ForwardedWrite] = []
    while pos < end:
        opcode, place = read_i32_be(data, pos + 8), read_i32_be(data, pos + 24)
        body = pos + _HEAD_BYTES
        size: int = read_i32_be(data, pos + 28)  # an i32 would overflow below
        stop = body + size
        if not body <= stop <= end or place < 0:
            raise ValueError("a forwarded write with a wrong length")
        request: Record | None = None
        behind: i64 = stop
        if opcode == _SET_DATA:  # a call by the table goes through Python
            request, behind = SetDataRequest.decode(data, body, stop)
        elif (decode_body := _BODIES.get(opcode)) is not None:
            request, behind = decode_body(data, body, stop)
        if behind != stop:
            raise refuse_end(behind, stop)
        writes.append(
            ForwardedWrite(
                read_i64_be(data, pos),
                opcode,
                read_i64_be(data, pos + 12),
                read_i32_be(data, pos + 20),
                request,
                named[place],
            )
        )
        pos = stop
    return Forward(read_u64_be(data, 1), writes)


def _read_identities(data: bytes, pos: int, end: int) -> tuple[Identities, int]:
    identities: list[tuple[str, str]] = []
    count = _read_count(data, pos)
    pos += 4
    for _ in range(count):
        scheme, pos = read_ustring(data, pos, end)
        name, pos = read_ustring(data, pos, end)
        identities.append((scheme, name))
    return tuple(identities), pos


def _read_count(data: bytes, pos: int) -> int:
    count = read_i32_be(data, pos)
    if count < 0:
        raise ValueError(f"a length of {count}")
    return count


_ENCODERS: Final[dict[type, tuple[int, Callable[[Any], tuple[object, ...]]]]] = {
    Revalidate: (2, attrgetter("link", "session", "password")),
    Revalidated: (3, attrgetter("link", "session", "timeout_ms")),
    Sync: (4, lambda message: (message.number,)),
    Synced: (5, attrgetter("number", "zxid")),
    Refused: (6, attrgetter("number", "code")),
    Room: (7, lambda message: (message.low,)),
    KeysWrite: (8, attrgetter("number", "incarnation", "txn")),
    Leases: (9, attrgetter("space", "renew", "leases")),
    LeaseTimes: (10, attrgetter("space", "times")),
    Listed: (11, lambda message: (message.text,)),
    Kept: (12, lambda message: (message.sessions,)),
    Released: (13, lambda message: (message.leases,)),
    Revoked: (14, lambda message: (message.session,)),
}
_INT32: Final = range(-(1 << 31), 1 << 31)
_INT64: Final = range(-(1 << 63), 1 << 63)
_UINT64: Final = range(1 << 64)
_SPACE: Final = range(1 << 8)
_DECODERS: Final[dict[int, tuple[Callable[..., Message], tuple[type | range, ...]]]] = {
    2: (Revalidate, (_INT64, _INT64, bytes)),
    3: (Revalidated, (_INT64, _INT64, _INT32)),
    4: (Sync, (_INT64,)),
    5: (Synced, (_INT64, _INT64)),
    6: (Refused, (_INT64, _INT32)),
    7: (Room, (bool,)),
    8: (KeysWrite, (_INT64, _UINT64, bytes)),
    9: (Leases, (_SPACE, bool, bytes)),
    10: (LeaseTimes, (_SPACE, bytes)),
    11: (Listed, (str,)),
    12: (Kept, (bytes,)),
    13: (Released, (bytes,)),
    14: (Revoked, (_INT64,)),
}
"""Kind of message -> its class, and what its fields may hold.  They end up in replies to clients,
where a larger number would stop the server."""
