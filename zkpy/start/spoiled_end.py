"""Finds a spoiled end of the log, which `zkpy.offline.spoiled_log` can cut off."""

from contextlib import suppress
from dataclasses import replace
from pathlib import Path

import attrs

from zkpy.base.errors import StorageError
from zkpy.base.zxid import show
from zkpy.config import Config
from zkpy.storage import OsFileSystem
from zkpy.storage.fs import FileSystem
from zkpy.storage.inspect import find_segments, find_snapshots, open_segment, open_snapshot
from zkpy.storage.record import SegmentHeader
from zkpy.storage.snapshots import Snapshot, header_of_snapshot


@attrs.frozen
class SpoiledEnd:
    """The place in the last log file from which on no batch can be read."""

    path: Path
    offset: int
    last: int
    """The last zxid that is kept: that of the entry before the place, or of a later snapshot."""
    new_beginning: SegmentHeader | None = None
    """The header of a log that begins at that snapshot."""

    @property
    def copy(self) -> Path:
        return self.path.parent.parent / f"spoiled-{self.offset}-{self.path.name}"

    def __str__(self) -> str:
        return (
            f"The log {self.path} is spoiled from byte {self.offset} on. Its end will be cut off, "
            f"and the writes after zxid {show(self.last)} are lost, although they may have been "
            f"acknowledged. A copy of the file is kept as {self.copy}."
        )


def find_spoiled_end(config: Config) -> SpoiledEnd | None:
    """Return None if the end of the log is sound, or if the damage is of another kind."""
    fs = OsFileSystem()
    try:
        segment = open_segment(fs, find_segments(fs, config.log_dir)[-1])
        last = max((batch.header.last for batch in segment.batches()), default=segment.header.base)
    except StorageError:
        return None
    if not segment.has_spoiled_end:
        return None
    snapshot = _find_newest_snapshot(fs, config.data_dir, segment.header.generation)
    if snapshot is None or snapshot.zxid <= last:
        return SpoiledEnd(Path(segment.path), segment.end, last)
    header = replace(segment.header, base=snapshot.zxid, base_chain=snapshot.chain)
    return SpoiledEnd(Path(segment.path), segment.end, snapshot.zxid, header)


def _find_newest_snapshot(fs: FileSystem, data_dir: str, generation: int) -> Snapshot | None:
    """Damaged snapshots are skipped, as at a start."""
    try:
        paths = find_snapshots(fs, data_dir)
    except StorageError:  # there is none
        return None
    for path in reversed(paths):
        with suppress(StorageError):
            if header_of_snapshot(fs, path)[0] == generation:
                return open_snapshot(fs, path)
    return None
