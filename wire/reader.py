"""Messages between a server's main process and its reader processes, over a socket pair.

    frame   >iB length of what follows the length, kind; body

All these processes are forked from one, so there are no versions.  The main process sends
these kinds; those marked * go to every reader, in the same order:

    ENTRIES *  >Q digest of the tree after them; applied entries as in Propose (`wire.peer`)
    ROLE *     >?? all clients are served; only those that accept a read-only server
               >qqQ for those of etcd: leader or -1, epoch, id of the ensemble
               >B what becomes of the connections (`replica.sessions.failover.Transition`)
    ANSWER     Revalidated, Synced, LeaseTimes or Refused (`wire.forwarding`); code 0: a local
               session is closed
    OPENED     >qq number of a createSession that needed no transaction, timeout; password
    LEAVE *    >q a session whose connection has to end, without further output
    TEXT       >q link, a piece of the answer to its four-letter word; none: close the link
    REPORT     >q number of the question, then JSON: what to report, and which counts to reset
    HOLD       >q take over so many connections in all, let the requests of clients end, say HELD
    MOVE       another process goes on as this reader: hand the clients over to it
    UNAPPLIED  >Q digest of the tree; the entries of the log that are not applied, as in ENTRIES

These are for the template alone, the process that readers are forked from:

    SPAWN      >q fork the reader of this number
    REAP       >q that process of a reader has ended
    SNAPSHOT   >BQ step and number, then bytes: a `SnapEvent`

A reader sends these:

    REQUEST    Forward, Revalidate, Sync, KeysWrite or Leases (`wire.forwarding`)
    HEARD      >q the time; >q for each session heard from since the last one
    CLOSED     >qqq a session, its closed link, and how long that was silent in ms
    ENTERED    >q how many ROLEs it has had
    WORD       >q link, four-letter word
    TAKEN      >q how many connections it has taken over
    GONE       >q a closed connection, by the order in which it took them over
    REPORT     >q number of the question, then JSON
    HAND_OVER  >q a client of etcd asks that this voter leads
    HELD       >q whether no request of a client is under way; if one is, the clients go on
    UNAPPLIED  nothing: it asks for those entries

The template sends these:

    SPAWNED    >qq number and process of a new reader; process 0 if there could be none
    HEARD      nothing: a sign of life
"""

import struct
from collections.abc import Sequence
from enum import IntEnum
from typing import Final

from zkpy.wire.broadcast import decode_entries, encode_entries
from zkpy.wire.buffers import FrameBuffer

FRAME_BYTES_MAX: Final = 1 << 30
"""No limit in practice: each frame was in memory before."""


class Kind(IntEnum):
    ENTRIES = 1
    ROLE = 2
    ANSWER = 3
    LEAVE = 4
    TEXT = 5
    REPORT = 6
    SPAWN = 7
    SNAPSHOT = 8
    REQUEST = 9
    HEARD = 10
    ENTERED = 11
    WORD = 12
    TAKEN = 13
    GONE = 14
    SPAWNED = 15
    REAP = 16
    OPENED = 17
    HOLD = 18
    HELD = 19
    MOVE = 20
    HAND_OVER = 21
    UNAPPLIED = 22
    CLOSED = 23


Frame = tuple[int, bytes]
"""Kind and body."""
_HEAD: Final = struct.Struct(">iB")
SNAP: Final = struct.Struct(">BQ")
NUMBER: Final = struct.Struct(">q")
CLOSED: Final = struct.Struct(">qqq")
DIGEST: Final = struct.Struct(">Q")
ROLE: Final = struct.Struct(">??qqQB")


def pack(kind: int, body: bytes = b"") -> bytes:
    return _HEAD.pack(len(body) + 1, kind) + body


def pack_entries(
    digest: int, entries: Sequence[tuple[int, int, bytes]], kind: int = Kind.ENTRIES
) -> bytes:
    return pack(kind, b"".join(encode_entries(DIGEST.pack(digest), entries)))


def unpack_entries(body: bytes) -> tuple[int, list[tuple[int, int, bytes]]]:
    """The digest, and (zxid, kind, data) of each entry."""
    return DIGEST.unpack_from(body)[0], decode_entries(body, DIGEST.size, len(body))


class Frames:
    """Bytes as they arrive in, whole frames out."""

    def __init__(self) -> None:
        self._buffer = FrameBuffer(FRAME_BYTES_MAX, 1)

    def receive(self, data: bytes) -> list[Frame]:
        frames: list[Frame] = []
        data = self._buffer.join(data)
        pos, size = 0, len(data)
        while size - pos >= _HEAD.size:
            length, kind = _HEAD.unpack_from(data, pos)
            end = pos + 4 + length
            if end > size:
                break
            frames.append((kind, data[pos + _HEAD.size : end]))
            pos = end
        self._buffer.keep(data, pos)
        return frames
