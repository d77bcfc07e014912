"""Cuts a spoiled end off the log, for an operator who has no other copy of the data.

The end may have held acknowledged writes, so a server never does this by itself.  Damage that an
intact batch follows is not cut off: it lies in the middle of the history.  If a snapshot is later
than the last sound entry, the log begins anew at that snapshot.
"""

from collections.abc import Callable
from contextlib import closing

from zkpy.base.effects import Recovered
from zkpy.base.errors import StorageError
from zkpy.config import Config
from zkpy.start.data import open_storage
from zkpy.start.spoiled_end import SpoiledEnd, find_spoiled_end
from zkpy.storage import OsFileSystem, Storage
from zkpy.storage.fs import FileSystem, join, read_whole, write_new
from zkpy.storage.inspect import find_segments
from zkpy.storage.record import SegmentHeader, encode_segment_header
from zkpy.storage.segments import segment_name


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
