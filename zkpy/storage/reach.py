"""Finds out how far back the files of a generation reach.  It is safe beside a running server.

An earlier state is rebuilt from a *start* and the log after it.  A start is a snapshot, or the
empty tree if the first log file of the ensemble still exists.
"""

from contextlib import closing
from typing import Final

from zkpy.base.effects import Entry, EntryKind
from zkpy.base.zxid import NONE
from zkpy.storage import record
from zkpy.storage.fs import File, FileSystem, join
from zkpy.storage.record import BATCH_HEADER_BYTES, SEGMENT_HEADER_BYTES
from zkpy.storage.segments import segment_bases, segment_name
from zkpy.storage.snapshots import snapshot_zxids

WINDOW_BYTES: Final = 64 * 1024


def list_starts(fs: FileSystem, snapshots: str, logs: str) -> list[int]:
    """The zxids of the starts that the log continues, ascending."""
    bases = segment_bases(fs, logs)
    zxids = sorted({NONE, *snapshot_zxids(fs, snapshots)})
    return [zxid for zxid in zxids if bases and bases[0] <= zxid]


def find_first_write(fs: FileSystem, logs: str, after: int) -> Entry | None:
    """The first transaction after this zxid.  Only a small part of the log is read."""
    bases = segment_bases(fs, logs)
    earlier = [base for base in bases if base <= after]
    for base in earlier[-1:] + bases[len(earlier) :]:
        with closing(fs.open(join(logs, segment_name(base)))) as file:
            if entry := _find_in_segment(file, after):
                return entry
    return None


def _find_in_segment(file: File, after: int) -> Entry | None:
    segment = record.decode_segment_header(file.read(0, SEGMENT_HEADER_BYTES))
    if segment is None:
        return None
    offset = SEGMENT_HEADER_BYTES
    if segment.base < after:
        offset = _bisect(file, segment.salt, after)
    while header := record.read_header(file.read(offset, BATCH_HEADER_BYTES), 0, segment.salt):
        if header.last > after:
            data = file.read(offset, header.total_bytes)
            if not header.count or record.read_batch(data, 0, segment.salt) is None:
                return None
            for entry in record.decode_entries(data, 0, header):
                if entry.zxid > after and entry.kind == EntryKind.TXN:
                    return entry
        offset += header.total_bytes
    return None


def _bisect(file: File, salt: int, zxid: int) -> int:
    """Return the offset of a late batch that no entry after this zxid precedes."""
    low = SEGMENT_HEADER_BYTES
    high = file.size()
    while high - low > WINDOW_BYTES:
        middle = (low + high) // 2
        window = file.read(middle, WINDOW_BYTES)
        position = record.find_batch(window, 0, salt) or 0
        header = record.read_header(window, position, salt)
        if header is not None and header.count and header.last <= zxid:
            low = middle + position
        else:
            high = middle
    return low
