"""Reads logs and snapshots for the commands; writes nothing and takes no lock.

In: a data directory, a generation in it, or one file.  Out: batches and snapshots.  It is safe
beside a running server: the last batch may be incomplete, and a file may vanish.
"""

from collections.abc import Iterator
from contextlib import suppress
from typing import Final

import attrs

from zkpy.base.effects import Entry, Recovered
from zkpy.base.errors import CorruptionError, StorageError
from zkpy.storage import record
from zkpy.storage.datadir import DataDir
from zkpy.storage.disk import Storage
from zkpy.storage.fs import FileSystem, join, parent, read_whole
from zkpy.storage.identity import read_identity
from zkpy.storage.record import SEGMENT_HEADER_BYTES, BatchHeader, SegmentHeader
from zkpy.storage.segments import SEGMENT_PREFIX, numbers_of, segment_name
from zkpy.storage.snapshots import (
    SNAPSHOT_PREFIX,
    Snapshot,
    header_of_snapshot,
    load_snapshot,
    snapshot_name,
)

TRIES: Final = 5
"""How often the data of a running server is read before an error counts as damage."""


@attrs.define(frozen=True)
class Batch:
    """One batch of the log, with its place."""

    path: str
    offset: int
    header: BatchHeader
    entries: list[Entry]


@attrs.define
class Segment:
    """One file of the log; `end` and `problem` are set while its batches are read."""

    path: str
    header: SegmentHeader
    sealed: bool = False
    """Whether it has the mark that the log continues in the next file."""
    end: int = SEGMENT_HEADER_BYTES
    torn: bool = False
    """There are bytes after `end` that are no batch: most likely an incomplete last one."""
    problem: str | None = None
    """Damage that a crash cannot cause."""
    _data: bytes = b""

    @property
    def has_spoiled_end(self) -> bool:
        """Whether the bytes after `end` are damage that no later batch follows."""
        later = record.find_batch(self._data, self.end + 1, self.header.salt)
        return self.torn and self.problem is not None and later is None

    def batches(self) -> Iterator[Batch]:
        data, salt = self._data, self.header.salt
        while (header := record.read_batch(data, self.end, salt)) is not None:
            if not header.count:
                self.sealed = True
                return
            yield Batch(self.path, self.end, header, record.decode_entries(data, self.end, header))
            self.end += header.total_bytes
        if not record.is_zero(data, self.end):
            self.torn = True
            if damage := record.find_damage(data, self.end, salt):
                self.problem = f"the batch at byte {self.end} {damage}"


def find_segments(fs: FileSystem, path: str) -> list[str]:
    """The log files that `path` means, in order; StorageError if there are none."""
    return _find(fs, path, SEGMENT_PREFIX, "log", "if dataLogDir is set, name that directory")


def find_snapshots(fs: FileSystem, path: str) -> list[str]:
    """The snapshot files that `path` means, oldest first; StorageError if there are none."""
    advice = (
        "a new server writes none until its log reaches snapCount or snapSizeLimitInKb. "
        "`zkpy log` prints that log, and `zkpy backup` saves the present data"
    )
    return _find(fs, path, SNAPSHOT_PREFIX, "snapshot", advice)


def _find(fs: FileSystem, path: str, prefix: str, what: str, advice: str) -> list[str]:
    if not fs.is_dir(path):
        if not fs.exists(path):
            raise StorageError(f"{path}: no such file or directory")
        return [path]
    for directory in _places(fs, path):
        numbers = numbers_of(fs.listdir(directory), prefix)
        if numbers:
            return [join(directory, f"{prefix}{number:016x}") for number in numbers]
    raise StorageError(f"{path}: no {what} found; {advice}")


def _places(fs: FileSystem, path: str) -> list[str]:
    """The directory itself, the current generation, then the others, newest first."""
    root = DataDir(fs, path, path)
    generations = root.generations()[::-1]
    with suppress(CorruptionError):
        identity = read_identity(fs, path)
        if identity is not None:
            generations.sort(key=lambda each: each != identity.generation)
    return [path, *map(root.logs, generations)]


def open_segment(fs: FileSystem, path: str) -> Segment:
    """StorageError if it is no segment."""
    data = read_whole(fs, path)
    header = record.decode_segment_header(data)
    if header is None:
        raise CorruptionError(f"{path}: not a log file, or its header is damaged")
    name = path.rpartition("/")[2]
    problem = None
    if name.startswith(SEGMENT_PREFIX) and name != segment_name(header.base):
        problem = f"it contains {segment_name(header.base)}"
    return Segment(path, header, problem=problem, data=data)


def open_snapshot(fs: FileSystem, path: str) -> Snapshot:
    """Open and verify a snapshot; CorruptionError if it is damaged."""
    generation, zxid = header_of_snapshot(fs, path)
    if path.rpartition("/")[2] != snapshot_name(zxid):
        raise CorruptionError(f"{path}: it contains {snapshot_name(zxid)}")
    return load_snapshot(fs, parent(path), generation, zxid)


def read_running(fs: FileSystem, data_dir: str, log_dir: str) -> Recovered:
    """Everything that a running server has written so far.  An error counts only if it stays."""
    for _ in range(TRIES - 1):
        with suppress(CorruptionError, FileNotFoundError):
            return Storage.read_in_use(fs, data_dir, log_dir)
    return Storage.read_in_use(fs, data_dir, log_dir)
