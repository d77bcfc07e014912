"""Decodes ZooKeeper's log: whole files, and what a running ZooKeeper adds to them.

    log      FileHeader | entries | zeros, up to the size that was reserved
    entry    int64 Adler-32 of the bytes | int32 length | bytes: LogHeader, record | "B"

All big-endian.  Each file has the zxid of its first transaction in its name.  A new one begins when
ZooKeeper makes a snapshot, or starts.  A member that has logged more than its new leader cuts its
log, and removes later files.
"""

import os
import re
import struct
import zlib
from collections.abc import Generator, Iterator
from contextlib import contextmanager
from typing import Final, TypeAlias

import attrs

from zkpy.base.errors import CorruptionError
from zkpy.base.zxid import follows, show
from zkpy.offline.zookeeper_files.records import LOG_MAGIC, LogHeader
from zkpy.offline.zookeeper_files.snapshot import check_header
from zkpy.wire.errors import RemoteProtocolError

Logged: TypeAlias = tuple[LogHeader, bytes]
"""A transaction: its header, and the bytes of its record."""
_NAME: Final = re.compile(r"log\.([0-9a-fA-F]{1,16})")
ENTRY_BYTES_MAX: Final = 64 << 20
"""More than any `jute.maxbuffer`: a greater length is damage, not an incomplete entry."""

_ENTRY: Final = struct.Struct(">qi")
_ENTRY_END: Final = b"B"
_PIECE_BYTES: Final = 1 << 20
"""Read at a time."""
_REST_BYTES: Final = 1 << 20
"""Looked at behind the last transaction, where there may only be zeros."""


def log_files(directory: str) -> list[tuple[int, str]]:
    """(zxid, path) of the log's files, ascending."""
    found = [(_NAME.fullmatch(name), name) for name in os.listdir(directory)]
    return sorted((int(m[1], 16), os.path.join(directory, name)) for m, name in found if m)


class LogRewritten(CorruptionError):
    """ZooKeeper has cut off transactions that were read before, or has removed their file."""


class LogFile:
    """The transactions of a log file in order, or of a piece of it that begins with one.

    Zeros or an incomplete last entry end the log.  Iterating raises CorruptionError for any other
    damage; in a log that `grows`, the last entry may be followed by anything.
    """

    def __init__(self, data: bytes, is_piece: bool = False, grows: bool = False) -> None:
        self._data = data
        self._is_piece = is_piece
        self._grows = grows
        self.begun = self.end = 0
        """Where the last transaction begins and ends; 0 before the first."""
        self.cut_off = 0
        """The size of an incomplete last entry; set at the end."""
        self.breaks_off = True
        """Whether the data may end within an entry, so that more of the file has to be read."""

    def __iter__(self) -> Iterator[Logged]:
        data, end = self._data, len(self._data)
        if not data.strip(b"\0"):  # only reserved space
            self.breaks_off = False
            return
        at = 0 if self._is_piece else check_header(data, LOG_MAGIC)
        while at + _ENTRY.size <= end:
            checksum, length = _ENTRY.unpack_from(data, at)
            start, stop = at + _ENTRY.size, at + _ENTRY.size + length
            if not length or stop >= end or data[stop : stop + 1] == b"\0":
                self.breaks_off = length != 0 and stop >= end
                break
            logged = _split(_take_entry(data, start, stop, checksum))
            self.begun, self.end = at, stop + len(_ENTRY_END)
            at = self.end
            yield logged
        if not self._grows:
            rest = self._data[at:].rstrip(b"\0")
            if _holds_entry(rest):
                raise CorruptionError(f"the entry at byte {at} is incomplete, but others follow it")
            self.cut_off = len(rest)


def _take_entry(data: bytes, start: int, stop: int, checksum: int) -> bytes:
    if not 0 < stop - start <= ENTRY_BYTES_MAX:
        raise CorruptionError(f"the entry at byte {start} has the invalid size {stop - start}")
    entry = data[start:stop]
    if zlib.adler32(entry) != checksum:
        raise CorruptionError(f"the checksum of the entry at byte {start} is wrong")
    if data[stop : stop + 1] != _ENTRY_END:
        raise CorruptionError(f"the entry at byte {start} has no end mark")
    return entry


def _holds_entry(rest: bytes) -> bool:
    """Whether there is an intact entry anywhere after the end of another one."""
    at = rest.find(_ENTRY_END)
    while 0 <= at < len(rest) - _ENTRY.size:
        checksum, length = _ENTRY.unpack_from(rest, at + 1)
        start = at + 1 + _ENTRY.size
        entry = rest[start : start + max(length, 0)]
        if 0 < length == len(entry) and zlib.adler32(entry) == checksum:
            return True
        at = rest.find(_ENTRY_END, at + 1)
    return False


def _split(entry: bytes) -> Logged:
    try:
        header, at = LogHeader.decode(entry, 0, len(entry))
    except RemoteProtocolError as error:
        raise CorruptionError(f"cannot decode a transaction: {error}") from error
    return header, entry[at:]


@attrs.define
class LogFollower:
    """Reads the log of a directory, and later what ZooKeeper has added to it."""

    directory: str
    zxid: int
    """The last transaction that is known already."""
    path: str = ""
    """The file that is read; "" before the first."""
    notes: list[str] = attrs.Factory(list)
    """Notes for the operator."""
    _begun: int = -1
    """The zxid in the name of the file that is read; -1 before the first."""
    _last: tuple[int, bytes] = (0, b"")
    """Where the last entry that was read begins, and its checksum and length.  As long as it is
    there, so are all before it: a log is only cut at its end."""
    _end: int = 0
    """Where it ends."""

    def read(self, ended: bool = False) -> Iterator[Logged]:
        """The transactions that are new.  `ended`: no ZooKeeper runs, so the log is complete.

        LogRewritten if the log does not continue what was read before; CorruptionError if it is
        damaged.
        """
        while True:
            newer = self._next_file()  # looked for first: a file is complete once there is another
            if self.path:
                yield from self._read_file(ended or newer is not None)
            if newer is None:
                return
            (self._begun, self.path), self._last, self._end = newer, (0, b""), 0

    def _next_file(self) -> tuple[int, str] | None:
        files = log_files(self.directory)
        if self._begun < 0:  # the last file that can have the next transaction
            files = [each for each in files if each[0] <= self.zxid][-1:] or files
        return next((each for each in files if each[0] > self._begun), None)

    def _read_file(self, ended: bool) -> Iterator[Logged]:
        try:
            with open(self.path, "rb") as file:
                at, head = self._last
                file.seek(at)
                if file.read(len(head)) != head:
                    raise LogRewritten(f"{self.path}: ZooKeeper has cut off transactions")
                size, more = _PIECE_BYTES, True
                while more:
                    file.seek(self._end)
                    data = file.read(size)
                    more = (yield from self._take(data)) and len(data) == size
                    size *= 2
                if ended:
                    file.seek(self._end)
                    self._check_end(file.read(_REST_BYTES))
        except FileNotFoundError:
            raise LogRewritten(f"{self.path}: ZooKeeper has removed it") from None

    def _take(self, data: bytes) -> Generator[Logged, None, bool]:
        """The new transactions in `data`, which begins where the last one ends.

        Returns whether there may be more behind it."""
        piece, offset = LogFile(data, self._end > 0, grows=True), self._end
        with self._naming_file():
            for logged in piece:
                head = data[piece.begun : piece.begun + _ENTRY.size]
                self._last, self._end = (offset + piece.begun, head), offset + piece.end
                zxid = logged[0].zxid
                if zxid <= self.zxid:
                    continue
                if not follows(self.zxid, zxid):
                    span = f"{show(self.zxid)} and {show(zxid)}"
                    raise CorruptionError(f"transactions are missing between {span}")
                self.zxid = zxid
                yield logged
        return piece.breaks_off

    def _check_end(self, data: bytes) -> None:
        """`data` begins where the last transaction ends: nothing may follow but a part of one."""
        piece = LogFile(data, self._end > 0)
        with self._naming_file():
            assert not list(piece), "all transactions have been read"
        if piece.cut_off:
            self.notes.append(
                f"{self.path}: the last entry is incomplete ({piece.cut_off} bytes) and was left "
                "out"
            )

    @contextmanager
    def _naming_file(self) -> Iterator[None]:
        try:
            yield
        except CorruptionError as error:
            raise CorruptionError(f"{self.path}: {error}") from error
