"""Messages between members: those of links, their frames, and votes.

A learner opens a link to its leader.  `wire.broadcast` has the messages for each batch of writes.

    frame      >IB length of what follows the length, type; body
    body       a CBOR array of the message's fields in order, except:
      Propose  >qqQI committed, digest zxid, digest, chain behind the last entry;
               per entry >qBI zxid, kind, length; data
      Commit   >qqQ committed, digest zxid, digest
      Ack      >q zxid
      SnapChunk, ReplicaMessage, Vote: the bytes themselves

Both sides begin with Hello.  Then the learner may send the messages in `LEARNER_SAYS`, and the
leader those in `LEADER_SAYS`.  Any other message is a RemoteProtocolError and ends the link; see
`wire.link`, which cuts the frames.  Where members authenticate by SASL, Login comes before all that
(`server.members.links_sasl`).

On a link for votes, the side that connects begins with VotesHello instead.  Then both sides send
only Vote.  `wire.votes` has its bytes, which are also those of a datagram.

Versions.  Members of two neighbouring releases work together, so that an ensemble can be updated,
or taken back to the release before, one member at a time.

- Hello and votes carry the sender's PROTOCOL_VERSION.  On a link both sides speak the lower
  of their two versions, `PeerConnection.version`.  A member below OLDEST_VERSION is refused, and
  the server's log names it.
- A new message or field, or a new meaning of an old one, needs a new version.  Raise
  PROTOCOL_VERSION once in a release, and translate from and to the old form in this package: the
  core knows only the new form.  This holds for the contents of ReplicaMessage (`wire.forwarding`),
  too.  Hello never changes.  The exception is `replica.sessions.old_members`, which needs state.
- Log entries and snapshots outlive their link, and any member may be sent them later: entry
  kinds, transactions (`wire.txn`), voter sets and their notes, the snapshot's format.  So a release
  writes only what the release before it can read: learn to read a new form in one release, and
  write it in the next.  A transaction also has to change the tree in the same way in both
  releases, down to the digest.
- The question for the members (`zkpy.server.members.inquiry`) has no version, because it takes the
  place of the Hello.
- OLDEST_VERSION stays at least one release behind.  When it rises, the old forms can be deleted.

`tests/wire/golden` holds the bytes of this version.  `tests/faults/test_update.py` compares trees
and snapshots of both releases, and updates a real ensemble member by member, and back.
"""

import struct
from collections.abc import Callable, Sequence
from enum import IntEnum
from typing import Any, Final, get_type_hints

import attrs
import cbor2

from zkpy.wire import broadcast
from zkpy.wire.broadcast import Ack as Ack
from zkpy.wire.broadcast import Commit as Commit
from zkpy.wire.broadcast import Propose as Propose
from zkpy.wire.broadcast import ReplicaMessage as ReplicaMessage
from zkpy.wire.errors import RemoteProtocolError
from zkpy.wire.roles import Role as Role
from zkpy.wire.roles import Standing as Standing

PROTOCOL_VERSION: Final = 6
OLDEST_VERSION: Final = 4
"""The version of release 0.2.0."""
NO_CLUSTER: Final = bytes(16)
NO_TOKEN: Final = 0
NO_VOTE: Final = -1
Mark = tuple[int, int]
"""zxid and chain value there."""


@attrs.define
class Hello:
    version: int
    cluster_id: bytes
    """NO_CLUSTER for a blank member."""
    sid: int
    incarnation: int


@attrs.define
class VotesHello(Hello):
    """Begins a link for votes."""


@attrs.define
class Vote:
    """An encoded `Notification`."""

    data: bytes


class Step(IntEnum):
    """How far a SASL exchange has come."""

    GOES_ON = 0
    DONE = 1
    REFUSED = 2


@attrs.define
class Login:
    """One step of SASL, before Hello."""

    sid: int
    """The sender's server id."""
    mechanism: bytes
    step: int
    token: bytes


# --- discovery


@attrs.define
class FollowerInfo:
    accepted_epoch: int
    standing: int
    cluster_id: bytes


@attrs.define
class LeaderInfo:
    epoch: int
    cluster_id: bytes
    founding: bool
    """All members are blank, and found a new ensemble."""


@attrs.define
class AckEpoch:
    fresh: bool
    """True if the epoch was not promised before. Only such an answer counts as a promise."""
    marks: list[Mark]
    """Last entry of each epoch in the learner's log, newest first, down to its commit watermark,
    below which it cannot be cut. Empty: the logs have nothing in common, send a SNAP."""
    last: int
    """zxid of the last entry, 0 if there is none."""


# --- synchronisation


@attrs.define
class Diff:
    """The leader's log continues the learner's: entries follow."""

    zxid: int
    chain: int
    target: int
    """The entry that completes the synchronisation: the one that opens the epoch, or a later one.
    """


@attrs.define
class Trunc:
    """Cut the log behind `zxid`; entries follow."""

    zxid: int
    chain: int
    target: int


@attrs.define
class SnapBegin:
    """A snapshot at `zxid` follows in chunks, then the entries behind it."""

    zxid: int
    chain: int
    target: int
    voters: bytes
    """The voter set in force at `zxid`."""


@attrs.define
class SnapChunk:
    data: bytes


@attrs.define
class SnapEnd:
    digest: int


@attrs.define
class SnapAck:
    """How much of a SNAP is durable. This is for flow control and acknowledges no entries.

    They count only once the new generation is adopted.
    """

    chunks: int
    zxid: int
    """Last durable entry behind the snapshot."""


@attrs.define
class UpToDate:
    """The leader is established, and has this learner's ACK of its target."""

    committed: int


@attrs.define
class Joined:
    """The sender counts from here on: the record that makes it a full member is durable."""


# --- at any time


@attrs.define
class Ping:
    """From leader to learner, and back with the same round: the answer confirms the leadership."""

    round: int
    sessions: bytes = b""
    """Before version 6, the int64 ids of the sessions that a learner has heard since its last
    ping."""
    bytes_max: int | None = None
    """A learner's bound on stored data, or 0 for none.  None while it is being synchronised."""
    wants_lines: bool = False
    """The leader asks for the server lines in the learner's files (`forwarding.Listed`)."""


@attrs.define
class Terms:
    """How a change of leader goes.  A learner sends its own settings once, before AckEpoch.  The
    leader sends what holds for the ensemble, and again whenever that changes."""

    failover_ms: int
    """After this much silence a learner doubts its leader; 0: only syncLimit counts."""
    keeps_clients: bool
    """The sender takes part in keeping clients connected (`replica.sessions.failover`)."""
    is_cut_off: bool
    """The leader has not heard a quorum for `failover_ms`."""


@attrs.define
class Successor:
    """The leader is about to give up in favour of this voter, which has its whole log."""

    sid: int


Message = (
    Hello
    | Login
    | Vote
    | FollowerInfo
    | LeaderInfo
    | AckEpoch
    | Diff
    | Trunc
    | SnapBegin
    | SnapChunk
    | SnapEnd
    | SnapAck
    | UpToDate
    | Joined
    | Propose
    | Commit
    | Ack
    | Ping
    | Terms
    | Successor
    | ReplicaMessage
)

TYPES: Final[dict[int, type]] = {
    1: Hello,
    2: FollowerInfo,
    3: LeaderInfo,
    4: AckEpoch,
    5: Diff,
    6: Trunc,
    7: SnapBegin,
    8: SnapChunk,
    9: SnapEnd,
    10: SnapAck,
    11: UpToDate,
    12: Joined,
    broadcast.PROPOSE: Propose,
    broadcast.COMMIT: Commit,
    broadcast.ACK: Ack,
    16: Ping,
    broadcast.REPLICA_MESSAGE: ReplicaMessage,
    18: Login,
    19: Terms,
    20: Successor,
    21: VotesHello,
    22: Vote,
}
LEARNER_SAYS: Final = frozenset(
    {FollowerInfo, AckEpoch, SnapAck, Joined, Ack, Ping, Terms, ReplicaMessage}
)
LEADER_SAYS: Final = frozenset(
    {LeaderInfo, Diff, Trunc, SnapBegin, SnapChunk, SnapEnd, UpToDate}
    | {Propose, Commit, Ping, Terms, Successor, ReplicaMessage}
)

FRAME: Final = struct.Struct(">IB")
"""Length of what follows the length, and type."""


# --- bodies


def _is_int(value: object) -> bool:
    return type(value) is int and -(1 << 63) <= value < 1 << 64


def _is_marks(value: object) -> bool:
    return type(value) is list and all(
        type(mark) is list and len(mark) == 2 and all(map(_is_int, mark)) for mark in value
    )


CHECKS: Final[dict[object, Callable[[object], bool]]] = {
    int: _is_int,
    bytes: lambda value: type(value) is bytes,
    bool: lambda value: type(value) is bool,
    int | None: lambda value: value is None or _is_int(value),
    list[Mark]: _is_marks,
}
"""Annotation of a field -> check of a decoded value."""


def _encode_body(message: Any) -> bytes:
    if isinstance(message, Vote | SnapChunk):
        return message.data
    # attrs.astuple would copy nested values.
    return cbor2.dumps([getattr(message, field.name) for field in attrs.fields(type(message))])


def decode_fields(name: str, kinds: Sequence[object], body: bytes) -> list[Any]:
    """The values of a message whose fields have these annotations."""
    try:
        values = cbor2.loads(body)
    except (cbor2.CBORDecodeError, ValueError, OverflowError, RecursionError) as error:
        raise RemoteProtocolError(f"{name} is not valid CBOR") from error
    if type(values) is not list or len(values) != len(kinds):
        raise RemoteProtocolError(f"{name} has the wrong number of fields")
    if not all(CHECKS[kind](value) for kind, value in zip(kinds, values, strict=True)):
        raise RemoteProtocolError(f"{name} has a field of the wrong type")
    return values


def _fields_decoder(cls: type) -> Callable[[bytes], object]:
    hints = get_type_hints(cls)
    kinds = [hints[field.name] for field in attrs.fields(cls)]
    return lambda body: cls(*decode_fields(cls.__name__, kinds, body))


def _decode_ack_epoch(body: bytes) -> object:
    message = _DECODE_ACK_EPOCH(body)
    assert isinstance(message, AckEpoch)
    message.marks = [(zxid, chain) for zxid, chain in message.marks]
    return message


_DECODE_ACK_EPOCH: Final = _fields_decoder(AckEpoch)
DECODERS: Final[dict[type, Callable[[bytes], object]]] = {
    **{cls: _fields_decoder(cls) for cls in TYPES.values() if attrs.has(cls)},
    AckEpoch: _decode_ack_epoch,
    Vote: Vote,
    SnapChunk: SnapChunk,
}
"""For all but the messages of `wire.broadcast`."""
NUMBERS: Final = {cls: number for number, cls in TYPES.items()}


def check_version(version: int) -> None:
    """RemoteProtocolError for a member that is too old; a newer one speaks this release's."""
    if version < OLDEST_VERSION:
        raise RemoteProtocolError(
            f"it runs a release before 0.2.0 (protocol version {version}), which is too old to "
            "work with this one: stop all members, update them, and start them again"
        )


def encode_message(message: object) -> bytes:
    """One whole frame."""
    return b"".join(encode_pieces(message))


def encode_pieces(message: object) -> list[bytes]:
    """One frame, which can be sent on several links.  Long data at its end are a second piece."""
    pieces = broadcast.encode(message)
    return pieces or broadcast.frame_of(NUMBERS[type(message)], [_encode_body(message)])


# --- elections


@attrs.define
class Notification:
    """One message of the election: the sender's vote, or the leader that it has."""

    role: int
    standing: int
    cluster_id: bytes
    sid: int
    incarnation: int
    """Random per start of the sender's process, never 0."""
    sequence: int
    """Grows with each datagram of an incarnation, so that copies and late ones can be dropped."""
    echo: int
    """The receiver's incarnation as the sender knows it, 0 if unknown. A datagram counts only with
    the right echo, which none from before the receiver's start can have."""
    round: int
    leader: int
    """The member voted for or followed; NO_VOTE for none."""
    zxid: int
    """Last zxid in that candidate's log."""
    epoch: int
    """Epoch of the leader; 0 while looking for one."""
    doubts: bool = False
    """The sender has not heard its leader for `failoverTimeout` (`zab.doubts`)."""
    has_permit: bool = False
    """An operator lets that candidate, which is blank, found an ensemble without the voters that do
    not answer.  So the others elect it, and need not wait for those voters, either."""
    token: int = NO_TOKEN
    """A hash of the token of the sender's cluster (`ZabOptions.token`).  Since version 5."""
