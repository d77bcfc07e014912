"""Snapshot files: the exact state at one zxid, written in chunks, read back whole.

Owns the files `image.<zxid in hex>` of a generation's directory.  In: chunks of
bytes that storage does not understand.  Out: the same chunks.

    file      header(64) chunk* trailer
    header    >4sIIIqI36x     magic "zkI1", CRC of the rest, version, generation, zxid, chain, zero
    chunk     >II length (not 0) and CRC, then the data
    trailer   >IIQqIQ         0, CRC of what follows, number of chunks, zxid, chain, digest

All integers big-endian.  Each chunk's CRC is seeded with the one before it, and the trailer's with
the last, so that they also cover order and completeness.  The file gets its name only when it is
complete and synced (D8): if a file of that name does not verify, it was damaged later.
"""

import errno
import struct
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import closing, contextmanager
from typing import Final, Self

import attrs

from zkpy.base.crc import crc32
from zkpy.base.errors import CorruptionError, StorageError
from zkpy.storage.fs import TEMP_SUFFIX, File, FileSystem, join
from zkpy.storage.segments import numbers_of

SNAPSHOT_PREFIX: Final = "image."
FORMAT_VERSION: Final = 1
_MAGIC: Final = b"zkI1"
_HEADER: Final = struct.Struct(">4sIIIqI36x")
_HEADER_REST: Final = struct.Struct(">IIqI36x")
_FRAME: Final = struct.Struct(">II")
_TRAILER: Final = struct.Struct(">QqIQ")
_CRC_END: Final = 8


def snapshot_name(zxid: int) -> str:
    return f"{SNAPSHOT_PREFIX}{zxid:016x}"


def snapshot_zxids(fs: FileSystem, directory: str) -> list[int]:
    """Zxids of the finished snapshots in a directory, ascending."""
    return numbers_of(fs.listdir(directory), SNAPSHOT_PREFIX)


@attrs.frozen
class Snapshot:
    """A verified snapshot."""

    zxid: int
    chain: int
    digest: int
    chunks: Iterable[bytes]
    """Read from the file, and checked again, one at a time at each iteration."""


@attrs.define(eq=False)
class SnapshotFile:
    """A snapshot that is being written to a temp file; it counts once `finish` has returned."""

    fs: FileSystem
    directory: str
    zxid: int
    chain: int
    sync_bytes: int
    wait_for_room: Callable[[OSError], None] | None
    """Called with the error of a write: returns if the disk was full and has room again, or raises
    the error.  If None, a full disk is an error like others."""
    _file: File
    _pos: int
    _crc: int
    _chunks: int = 0
    _synced: int = 0
    _unsynced: list[tuple[int, Sequence[bytes]]] = attrs.Factory(list)
    """The data since the last sync, to write it again if the next one finds the disk full; kept
    only with `wait_for_room`."""

    @classmethod
    def begin(
        cls,
        fs: FileSystem,
        directory: str,
        generation: int,
        zxid: int,
        chain: int,
        sync_bytes: int,
        wait_for_room: Callable[[OSError], None] | None = None,
    ) -> Self:
        temp = join(directory, snapshot_name(zxid) + TEMP_SUFFIX)
        if fs.exists(temp):
            fs.unlink(temp)
        file = fs.open(temp, create=True)
        rest = _HEADER_REST.pack(FORMAT_VERSION, generation, zxid, chain)
        crc = crc32(rest)
        snapshot = cls(
            fs, directory, zxid, chain, sync_bytes, wait_for_room, file, _HEADER.size, crc
        )
        try:
            snapshot._write(0, (_MAGIC, crc.to_bytes(4, "big"), rest))
        except OSError:
            snapshot.abandon()
            raise
        return snapshot

    def add(self, data: bytes) -> None:
        """Add a chunk.  An empty one is skipped: it would read as the trailer."""
        if not data:
            return
        self._crc = crc32(data, self._crc)
        self._write(self._pos, (_FRAME.pack(len(data), self._crc), data))
        self._pos += _FRAME.size + len(data)
        self._chunks += 1
        # One sync at the end of a large file would delay the syncs of the log.
        if self._pos - self._synced >= self.sync_bytes:
            self._sync(self._file.sync_data)
            self._synced = self._pos

    def finish(self, digest: int) -> None:
        """Write the trailer, sync, and give the file its name: from here on the snapshot counts."""
        trailer = _TRAILER.pack(self._chunks, self.zxid, self.chain, digest)
        self._write(self._pos, (_FRAME.pack(0, crc32(trailer, self._crc)), trailer))
        self._sync(self._file.sync)
        self._file.close()
        self._until_room(self._put_in_place)

    def _put_in_place(self) -> None:
        path = join(self.directory, snapshot_name(self.zxid))
        if self.fs.exists(path + TEMP_SUFFIX):
            self.fs.rename(path + TEMP_SUFFIX, path)
        self.fs.sync_dir(self.directory)

    def _write(self, pos: int, parts: Sequence[bytes]) -> None:
        if self.wait_for_room is not None:
            self._unsynced.append((pos, parts))
        self._until_room(lambda: self._file.write(pos, parts))

    def _sync(self, sync: Callable[[], None]) -> None:
        refused = False

        def write_and_sync() -> None:
            nonlocal refused
            # The system may have dropped the data: a second sync would succeed without it.
            if refused:
                for pos, parts in self._unsynced:
                    self._file.write(pos, parts)
            refused = True
            sync()

        self._until_room(write_and_sync)
        self._unsynced.clear()

    def _until_room(self, work: Callable[[], None]) -> None:
        while True:
            try:
                work()
                return
            except OSError as error:
                if self.wait_for_room is None:
                    raise
                self.wait_for_room(error)

    def close(self) -> None:
        """Close the temp file, which the next start removes."""
        self._file.close()

    def abandon(self) -> None:
        """Close and remove the temp file."""
        self.close()
        temp = join(self.directory, snapshot_name(self.zxid) + TEMP_SUFFIX)
        if self.fs.exists(temp):
            self.fs.unlink(temp)


def load_snapshot(fs: FileSystem, directory: str, generation: int, zxid: int) -> Snapshot:
    """Verify a snapshot; CorruptionError describes the damage.

    The chunks are read from the file again when they are needed: together they would take as much
    memory as the state that is made from them, and leave it fragmented.
    """
    chunks = _Chunks(fs, directory, generation, zxid)
    chain, digest = chunks.verify()
    return Snapshot(zxid, chain, digest, chunks)


def header_of_snapshot(fs: FileSystem, path: str) -> tuple[int, int]:
    """(generation, zxid) in the header of a snapshot file; CorruptionError if it is none."""
    with closing(fs.open(path)) as file:
        data = file.read(0, _HEADER.size)
    if len(data) < _HEADER.size or data[:4] != _MAGIC:
        raise CorruptionError(f"{path}: not a snapshot")
    _, _, _, generation, zxid, _ = _HEADER.unpack(data)
    return generation, zxid


def verify_snapshot(fs: FileSystem, directory: str, generation: int, zxid: int) -> bool:
    """Read a snapshot back from the disk, one chunk at a time; CorruptionError if it is damaged.

    False if the data may have come from the cache, which does not show what the disk has lost.
    """
    chunks = _Chunks(fs, directory, generation, zxid)
    fresh = chunks.forget()
    chunks.verify()
    return fresh


@attrs.frozen
class _Chunks:
    """The chunks of a snapshot file.  Each iteration opens the file, and raises CorruptionError if
    it is damaged, StorageError if it cannot be read."""

    fs: FileSystem
    directory: str
    generation: int
    zxid: int

    def __iter__(self) -> Iterator[bytes]:
        try:
            with self._opened() as reader:
                yield from reader.read_chunks()
        except OSError as error:
            path = join(self.directory, snapshot_name(self.zxid))
            raise StorageError(f"{path}: {error.strerror or error}") from error

    def forget(self) -> bool:
        with self._opened() as reader:
            return reader.file.forget()

    def verify(self) -> tuple[int, int]:
        """Read all chunks; return the snapshot's chain and digest."""
        with self._opened() as reader:
            for _ in reader.read_chunks():
                pass
            return reader.chain, reader.digest

    @contextmanager
    def _opened(self) -> Iterator["_SnapshotReader"]:
        path = join(self.directory, snapshot_name(self.zxid))
        file = self.fs.open(path)
        try:
            yield _SnapshotReader(file, path, self.generation, self.zxid)
        except OSError as error:
            if error.errno != errno.EIO:
                raise
            raise CorruptionError(f"{path}: {error.strerror}") from error
        finally:
            file.close()


@attrs.define
class _SnapshotReader:
    """Reads a snapshot file; `chain` and `digest` are set once the chunks are read."""

    file: File
    path: str
    generation: int
    zxid: int
    chain: int = 0
    digest: int = 0

    def read_chunks(self) -> Iterator[bytes]:
        size = self.file.size()
        crc = self._read_header()
        pos, count = _HEADER.size, 0
        while True:
            frame = self.file.read(pos, _FRAME.size)
            if len(frame) < _FRAME.size:
                raise self._damage("its end is missing")
            length, expected = _FRAME.unpack(frame)
            pos += _FRAME.size
            if not length:
                self._read_trailer(pos, size, count, crc, expected)
                return
            if length > size - pos:
                raise self._damage(f"chunk {count} is longer than the file")
            chunk = self.file.read(pos, length)
            crc = crc32(chunk, crc)
            if crc != expected:
                raise self._damage(f"the checksum of chunk {count} is wrong")
            yield chunk
            pos += length
            count += 1

    def _read_header(self) -> int:
        data = self.file.read(0, _HEADER.size)
        if len(data) < _HEADER.size:
            raise self._damage("its header is incomplete")
        magic, crc, version, generation, zxid, chain = _HEADER.unpack(data)
        if magic != _MAGIC or crc != crc32(data[_CRC_END:]):
            raise self._damage("its header is damaged")
        if version != FORMAT_VERSION:
            raise StorageError(
                f"{self.path}: unsupported snapshot format {version}; "
                f"this zkpy reads {FORMAT_VERSION}"
            )
        if (generation, zxid) != (self.generation, self.zxid):
            raise self._damage("it contains another snapshot")
        self.chain = chain
        return int(crc)

    def _read_trailer(self, pos: int, size: int, count: int, crc: int, expected: int) -> None:
        data = self.file.read(pos, _TRAILER.size)
        if len(data) < _TRAILER.size or crc32(data, crc) != expected:
            raise self._damage("its trailer is damaged")
        chunks, zxid, chain, self.digest = _TRAILER.unpack(data)
        if (chunks, zxid, chain) != (count, self.zxid, self.chain) or pos + len(data) != size:
            raise self._damage("its trailer belongs to another snapshot")

    def _damage(self, what: str) -> CorruptionError:
        return CorruptionError(f"{self.path}: {what}")
