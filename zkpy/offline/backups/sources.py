"""Finds out what kind of backup a path is, and reads it.

The content decides, never the name.  A file may be compressed with gzip.  Nothing is returned
unless all of the backup is there and intact.
"""

import gzip
import mmap
import os
import shutil
import tarfile
import tempfile
import zlib
from collections.abc import Iterator
from contextlib import contextmanager
from typing import IO, Final

import attrs

from zkpy.base.errors import CorruptionError, StorageError
from zkpy.config.member_directory import find_data, holds_data
from zkpy.offline import keys_file
from zkpy.offline.backups import archive, bolt, etcd_snapshot
from zkpy.offline.zookeeper_files import directory
from zkpy.start.data import replayed
from zkpy.state.apply import ReplicatedState
from zkpy.state.keys.keyspaces import ETCD_AUTH
from zkpy.storage import OsFileSystem
from zkpy.storage.identity import IDENTITY_NAME
from zkpy.storage.inspect import read_running

ONLY_ETCD: Final = "this snapshot has only etcd's data: no znodes, and no data of Consul's clients"
NO_USERS: Final = (
    "an earlier release of zkpy made this snapshot, and left out etcd's users. Anyone can read and "
    "write the keys until you add the users again and run `etcdctl auth enable`"
)
REAL_CONSUL: Final = (
    "it is a snapshot of a real Consul, which zkpy cannot read. Move the keys with "
    "`consul kv export` and `consul kv import`"
)
_GZIP: Final = b"\x1f\x8b"
_TAR: Final = slice(257, 262)
_PACKED: Final = "it is packed with {}: unpack it first"
_NO_FILE: Final = (
    f"{archive.CONSUL_STATE} in this tar archive is no plain file, but a link, a directory or the "
    "like: name the file that `consul snapshot save` wrote, or the backup itself"
)
_OTHER_FILES: Final = {
    b"ZKSN": "it is a snapshot of Apache ZooKeeper: put it into a directory version-2 under its "
    "name snapshot.ZXID, and name that directory",
    b"zkI1": "it is one snapshot of a data directory, without the log: name the whole directory",
    b"PK\3\4": _PACKED.format("zip"),
    b"\xfd7zXZ": _PACKED.format("xz"),
    b"BZh": _PACKED.format("bzip2"),
    b"\x28\xb5\x2f\xfd": _PACKED.format("zstd"),
}
"""How a file begins that is no backup -> what to tell the operator."""


@attrs.frozen
class Backup:
    kind: str
    """What it is, in words for the operator."""
    state: ReplicatedState
    taken_ms: int | None = None
    """When it was taken, if it says so."""
    notes: tuple[str, ...] = ()
    """What the operator has to know before relying on it."""


def read_backup(
    path: str, with_history: bool = False, skip_hash_check: bool = False, log_dir: str | None = None
) -> Backup:
    """Read a backup of any kind; StorageError names the path and what is wrong with it.

    `with_history` and `skip_hash_check` concern a snapshot of etcd.  `log_dir` has the log that
    belongs to a copy of a data directory."""
    path = find_data(path)
    if os.path.exists(os.path.join(path, IDENTITY_NAME)):
        found = read_running(OsFileSystem(read_only=True), path, find_data(log_dir or path))
        return Backup("a copy of a data directory", replayed(found))
    if log_dir is not None:
        raise StorageError(f"{path} is no copy of a data directory, so it takes no --logs-from")
    if os.path.isdir(path):
        return _read_directory(path)
    try:
        with open(path, "rb") as file, _unpacked(file) as data:
            return _read_file(data, with_history, skip_hash_check)
    except (EOFError, zlib.error, gzip.BadGzipFile, tarfile.TarError) as why:
        raise CorruptionError(f"{path}: the archive is cut short or damaged: {why}") from why
    except StorageError as why:
        raise type(why)(f"{path}: {why}") from why


def looks_like_backup(path: str) -> bool:
    if not os.path.isfile(path):
        return holds_data(find_data(path))
    with open(path, "rb") as file:
        head = file.read(_TAR.stop)
    return head.startswith((archive.FAMILY, _GZIP)) or bolt.is_database(head)


def _read_file(data: archive.Contents, with_history: bool, skip_hash_check: bool) -> Backup:
    if data[: len(archive.FAMILY)] == archive.FAMILY:
        return Backup("a backup of zkpy", *archive.read(data))
    if bolt.is_database(data):
        state = ReplicatedState.founded()
        state.restore_keys(etcd_snapshot.read(data, with_history, skip_hash_check))
        notes = (ONLY_ETCD,) if ETCD_AUTH in state.keys.spaces else (ONLY_ETCD, NO_USERS)
        return Backup("a snapshot in etcd's format", state, notes=notes)
    for beginning, advice in _OTHER_FILES.items():
        if data[: len(beginning)] == beginning:
            raise StorageError(advice)
    raise StorageError(f"not a backup of zkpy or a snapshot of etcd; it begins {data[:200]!r}")


@contextmanager
def _unpacked(file: IO[bytes]) -> Iterator[archive.Contents]:
    """Map the file into memory.  A pipe or an archive is copied to a temporary file first."""
    if not file.seekable():
        with _copied(file) as copy, _unpacked(copy) as data:
            yield data
        return
    head = file.read(_TAR.stop)
    file.seek(0)
    if not head:
        raise CorruptionError("the file is empty")
    if head.startswith(_GZIP):
        with gzip.open(file) as inner, _copied(inner) as copy, _unpacked(copy) as data:
            yield data
    elif head[_TAR] == b"ustar" and not head.startswith(archive.FAMILY):
        with _copied(_state_in(file)) as copy, _unpacked(copy) as data:
            yield data
    else:
        with mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ) as data:
            yield data


@contextmanager
def _copied(source: IO[bytes] | gzip.GzipFile) -> Iterator[IO[bytes]]:
    with tempfile.TemporaryFile() as copy:
        shutil.copyfileobj(source, copy)
        copy.seek(0)
        yield copy


def _state_in(file: IO[bytes]) -> IO[bytes]:
    """Return the backup inside the archive of `consul snapshot save`."""
    try:
        packed = tarfile.TarFile(fileobj=file)
        member = _find_state(packed, file)
    except (ValueError, OverflowError) as why:  # tarfile does not check the numbers in a header.
        raise tarfile.ReadError(why) from why
    state = packed.extractfile(member) if member.isfile() else None
    if state is None:
        raise StorageError(_NO_FILE)
    if not member.size:
        raise CorruptionError(f"{archive.CONSUL_STATE} in this tar archive is empty")
    if state.read(len(archive.FAMILY)) != archive.FAMILY:
        raise StorageError(REAL_CONSUL)
    state.seek(0)
    return state


def _find_state(packed: tarfile.TarFile, file: IO[bytes]) -> tarfile.TarInfo:
    for member in packed:
        if member.size < 0:  # tarfile would go back, and read the same header for ever.
            raise tarfile.ReadError(f"{member.name!r} has a negative size")
    if archive.CONSUL_STATE not in packed.getnames():
        # tarfile takes a damaged header for the end of the archive, which is a block of zeros.
        file.seek(packed.offset)
        if any(file.read(tarfile.BLOCKSIZE)):
            raise tarfile.ReadError("a header is not valid")
        raise StorageError(_PACKED.format("tar"))
    return packed.getmember(archive.CONSUL_STATE)


def _read_directory(path: str) -> Backup:
    if os.path.isdir(os.path.join(path, "member")):
        raise StorageError(
            f"{path} is a data directory of etcd: take a snapshot with `etcdctl snapshot save`, or "
            "stop etcd and restore the file member/snap/db with --skip-hash-check"
        )
    loaded = directory.load(path, without_logs=True)
    if any(name.startswith("log.") for name in os.listdir(loaded.directory)):
        raise StorageError(f"{path} has a log of Apache ZooKeeper: use `zkpy import`")
    return Backup("an export", keys_file.state_of(loaded), notes=tuple(loaded.notes))
