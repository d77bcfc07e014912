"""Cuts a spoiled end off the log, for an operator who has no other copy of the data.

The end may have held acknowledged writes, so a server never does this by itself.  Damage that an
intact batch follows is not cut off: it lies in the middle of the history.
"""

from collections.abc import Callable
from contextlib import closing
from pathlib import Path

import attrs

from zkpy.base.errors import StorageError
from zkpy.base.zxid import show
from zkpy.config import Config
from zkpy.offline.data import open_storage
from zkpy.storage import OsFileSystem
from zkpy.storage.fs import read_whole, write_new
from zkpy.storage.inspect import find_segments, open_segment


@attrs.frozen
class SpoiledEnd:
    """The place in the last log file from which on no batch can be read."""

    path: Path
    offset: int
    last: int
    """The zxid of the last entry before it."""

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
    return SpoiledEnd(Path(segment.path), segment.end, last) if segment.has_spoiled_end else None


def cut_spoiled_end(config: Config, confirm: Callable[[SpoiledEnd], bool]) -> bool:
    """Cut off a spoiled end, if there is one; return False if `confirm` has refused that."""
    if find_spoiled_end(config) is None:
        return True
    storage, _ = open_storage(config)  # it locks the directory against a server
    with closing(storage):
        end = find_spoiled_end(config)
        if end is None:
            return True
        if not confirm(end):
            return False
        fs = OsFileSystem()
        write_new(fs, str(end.copy), (read_whole(fs, str(end.path)),))
        with closing(fs.open(str(end.path))) as file:
            file.truncate(end.offset)
            file.sync()
    return True
