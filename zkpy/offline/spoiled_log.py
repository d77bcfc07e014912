"""Cuts a spoiled end off the log, for an operator who has no other copy of the data.

The end may have held acknowledged writes, so a server never does this by itself.  Damage that an
intact batch follows is not cut off: it lies in the middle of the history.  If a snapshot is later
than the last sound entry, the log begins anew at that snapshot.
"""

from collections.abc import Callable
from contextlib import closing, suppress
from dataclasses import replace
from pathlib import Path

import attrs

from zkpy.base.effects import Recovered
from zkpy.base.errors import StorageError
from zkpy.base.zxid import show
from zkpy.config import Config
from zkpy.offline.data import open_storage
from zkpy.storage import OsFileSystem, Storage
from zkpy.storage.fs import FileSystem, join, read_whole, write_new
from zkpy.storage.inspect import find_segments, find_snapshots, open_segment, open_snapshot
from zkpy.storage.record import SegmentHeader, encode_segment_header
from zkpy.storage.segments import segment_name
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
        last = max((each.header.last for each in segment.batches()), default=segment.header.base)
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


def cut_spoiled_end(config: Config, confirm: Callable[[SpoiledEnd], bool]) -> bool:
    """Cut off a spoiled end, if there is one; return False if `confirm` has refused that."""
    if find_spoiled_end(config) is None:
        return True
    storage, recovered = open_storage(config)  # it locks the directory against a server
    with closing(storage):
        end = find_spoiled_end(config)
        if end is None or not _is_only_obstacle(end, storage, recovered):
            return True
        if not confirm(end):
            return False
        fs = OsFileSystem()
        write_new(fs, str(end.copy), (read_whole(fs, str(end.path)),))
        if end.new_beginning is not None:
            _begin_anew(fs, str(end.path.parent), end.new_beginning)
        else:
            with closing(fs.open(str(end.path))) as file:
                file.truncate(end.offset)
                file.sync()
    return True


def _is_only_obstacle(end: SpoiledEnd, storage: Storage, recovered: Recovered) -> bool:
    """A recovery that will be refused in any case must not cut the log first."""
    identity, damage = recovered.identity, recovered.suspect
    if identity is None:
        try:
            storage.read_without_identity()
        except StorageError as why:
            damage = str(why)
    is_member = identity is None or not identity.founding
    return is_member and (end.new_beginning is not None or end.path.name in (damage or ""))


def _begin_anew(fs: FileSystem, directory: str, header: SegmentHeader) -> None:
    """Replace all log files by an empty one.  The snapshot has all their sound entries."""
    earlier = find_segments(fs, directory)
    write_new(fs, join(directory, segment_name(header.base)), (encode_segment_header(header),))
    for path in earlier:
        fs.unlink(path)
    fs.sync_dir(directory)
