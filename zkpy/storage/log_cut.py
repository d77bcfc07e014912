"""Truncates a log after a given zxid, safely at any crash.

Deleting later segments and shortening one are several steps, and one half of them would look like
damage.  So the cut is first recorded durably in the file `log-cut`; after a crash it is repeated
from that record.  A batch that is cut in its middle is not rewritten in place, since a torn write
would lose acknowledged entries before the cut: its segment is replaced by a copy.

    log-cut   >4sIq magic "zkT1", CRC of the zxid in decimal digits, zxid: the last entry kept
"""

import struct
from contextlib import closing
from typing import Final

import attrs

from zkpy.base.crc import crc32
from zkpy.base.effects import Append
from zkpy.base.errors import CorruptionError
from zkpy.storage import record
from zkpy.storage.fs import FileSystem, join, read_whole, write_new
from zkpy.storage.record import SEGMENT_HEADER_BYTES, BatchHeader, SegmentHeader
from zkpy.storage.segments import segment_bases, segment_name

CUT_NAME: Final = "log-cut"
_CUT: Final = struct.Struct(">4sIq")
_CUT_MAGIC: Final = b"zkT1"


def record_cut(fs: FileSystem, directory: str, zxid: int) -> None:
    """Record that the log is to be cut after `zxid`; durable on return."""
    write_new(fs, join(directory, CUT_NAME), (_encode_cut(zxid),))


def read_cut(fs: FileSystem, directory: str) -> int | None:
    """The zxid of an unfinished cut, or None; CorruptionError if its record is damaged."""
    path = join(directory, CUT_NAME)
    if not fs.exists(path):
        return None
    data = read_whole(fs, path)
    zxid = int(_CUT.unpack(data)[2]) if len(data) == _CUT.size else None
    if zxid is None or data != _encode_cut(zxid):
        raise CorruptionError(f"{path} is damaged")
    return zxid


def _encode_cut(zxid: int) -> bytes:
    return _CUT.pack(_CUT_MAGIC, crc32(b"%d" % zxid), zxid)


@attrs.define
class Cut:
    """The changes to the segment that contains the last entry to keep."""

    zxid: int
    chain: int
    base: int
    header: SegmentHeader
    end: int
    """Where the last batch that is kept whole ends."""
    rest: tuple[bytes, ...]
    """The batch that replaces one that is cut in its middle; empty if there is none."""
    data: bytes
    """The present content of the segment."""


def plan_cut(fs: FileSystem, directory: str, zxid: int) -> Cut:
    """Find where to cut after `zxid`; CorruptionError if the log does not contain it."""
    bases = [base for base in segment_bases(fs, directory) if base <= zxid]
    if not bases:
        raise CorruptionError(f"{directory}: cannot truncate the log to {zxid:#x}: it begins later")
    path = join(directory, segment_name(bases[-1]))
    data = read_whole(fs, path)
    header = record.decode_segment_header(data)
    if header is None:
        raise CorruptionError(f"{path}: its header is damaged")
    pos, chain = SEGMENT_HEADER_BYTES, header.base_chain
    last = header.base
    rest: tuple[bytes, ...] = ()
    while last < zxid and (batch := record.read_batch(data, pos, header.salt)) is not None:
        if batch.count == 0 or batch.first > zxid:
            break
        if batch.last > zxid:
            last, chain, rest = _shorten(data, pos, batch, header, zxid)
            break
        pos += batch.total_bytes
        last, chain = batch.last, batch.chain_after
    if last != zxid:
        raise CorruptionError(f"{path}: cannot truncate the log to {zxid:#x}: it has no such entry")
    return Cut(zxid, chain, header.base, header, pos, rest, data)


def _shorten(
    data: bytes, pos: int, batch: BatchHeader, header: SegmentHeader, zxid: int
) -> tuple[int, int, tuple[bytes, ...]]:
    kept = [entry for entry in record.decode_entries(data, pos, batch) if entry.zxid <= zxid]
    step = Append(kept, batch.committed, batch.digest_zxid, batch.digest)
    parts = record.encode_batch(header.salt, batch.before, batch.chain_before, step)
    return kept[-1].zxid, kept[-1].chain, parts


def carry_out_cut(fs: FileSystem, directory: str, cut: Cut, segment_bytes: int) -> None:
    """Remove later segments, shorten this one, remove the record.  Each step may be repeated."""
    later = [base for base in segment_bases(fs, directory) if base > cut.base]
    for base in reversed(later):
        fs.unlink(join(directory, segment_name(base)))
    if later:
        # Otherwise a crash could leave one of them after the record is gone.
        fs.sync_dir(directory)
    path = join(directory, segment_name(cut.base))
    if cut.rest:
        write_new(fs, path, (cut.data[: cut.end], *cut.rest), segment_bytes)
    else:
        _shorten_segment(fs, path, cut.end, segment_bytes)
    fs.unlink(join(directory, CUT_NAME))
    fs.sync_dir(directory)


def _shorten_segment(fs: FileSystem, path: str, end: int, segment_bytes: int) -> None:
    with closing(fs.open(path)) as file:
        # Not overwritten with zeros: a truncation cannot be torn.
        file.truncate(end)
        file.preallocate(segment_bytes)
        file.sync()
