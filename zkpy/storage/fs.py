"""The calls of the operating system that storage uses: files, directories, syncs, locks.

Storage makes no others.  `OsFileSystem` is the real one; `zkpy.simulator.memfs`
is its twin that crashes and fails on demand; one conformance suite runs on both.

The contract is the weakest that POSIX allows:

- written data is durable only after `sync` or `sync_data` of the file has returned;
- a created, renamed or removed name is durable only after `sync_dir` of its directory has returned;
- after a failed sync the content of the file on the disk is unknown, and a second sync that
  succeeds proves nothing (rule D6).

Every failure is an `OSError` whose `filename` names the file.  Paths are strings
with `/`; `rename` works within one directory.
"""

import errno
import fcntl
import mmap
import os
import struct
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing, contextmanager, suppress
from functools import cache
from typing import Final, Protocol

import attrs

from zkpy.storage.shrinking import open_large, shrink


class File(Protocol):
    """An open file; offsets are absolute, there is no cursor."""

    @property
    def path(self) -> str: ...

    def open_durable(self) -> int | None:
        """A descriptor whose writes are durable when they return; None if there is none.

        It takes whole blocks of `BLOCK_BYTES`, from memory that begins with a page, and is closed
        with the file.  On ext4 and XFS its writes bypass the cache: 64 clients then get 11 % more
        writes done.
        """
        ...

    def await_durable(self) -> None:
        """Wait until the descriptor of `open_durable` is closed in all processes.

        The kernel goes on with a direct write of a process that was killed, and closes the
        descriptor after it.  That write must not land on later ones."""
        ...

    def size(self) -> int:
        """Length in bytes, preallocated space included."""
        ...

    def read(self, offset: int, length: int) -> bytes:
        """Read up to `length` bytes; fewer only at the end of the file."""
        ...

    def write(self, offset: int, parts: Sequence[bytes]) -> None:
        """Write all of `parts`, one after the other, in one call if possible."""
        ...

    def truncate(self, size: int) -> None:
        """Cut or extend with zeros to exactly `size` bytes."""
        ...

    def preallocate(self, size: int) -> None:
        """Reserve space up to `size` bytes, which reads as zeros; never shortens the file.

        Writes to this space need no more room.  On btrfs, where each write would, copy-on-write is
        turned off for a new file.

        Since the length stays the same, `sync_data` of an append has one change of metadata less to
        make durable: it takes 115 instead of 160 us.  It is faster still if the space was written
        before, even with zeros.
        """
        ...

    def write_zeros(self, offset: int, length: int) -> None:
        """Write zeros, and send them on their way to the disk, so that a later sync is short."""
        ...

    def sync_data(self) -> None:
        """Make the contents, and the length if it changed, durable."""
        ...

    def sync(self) -> None:
        """Make contents and metadata durable."""
        ...

    def forget(self) -> bool:
        """Sync the file and drop it from the cache, so that the next read comes from the disk.

        False if the system does not drop it, or does not tell."""
        ...

    def close(self) -> None: ...


class Lock(Protocol):
    """A lock that is held until it is closed or the process ends."""

    def close(self) -> None: ...


class FileSystem(Protocol):
    @property
    def lacks(self) -> Sequence[str]:
        """What the file system turned out to be unable to do, a line each for the operator."""
        ...

    def open(self, path: str, *, create: bool = False) -> File:
        """Open to read and write.  `create` makes the file new and refuses an existing one."""
        ...

    def exists(self, path: str) -> bool: ...

    def is_dir(self, path: str) -> bool: ...

    def listdir(self, path: str) -> list[str]:
        """Names in the directory, sorted."""
        ...

    def mkdir(self, path: str) -> None: ...

    def rename(self, old: str, new: str) -> None:
        """Rename within one directory; a file with the new name is replaced."""
        ...

    def unlink(self, path: str) -> None: ...

    def rmdir(self, path: str) -> None: ...

    def sync_dir(self, path: str) -> None:
        """Make the names in a directory durable.  Where that cannot be done, `lacks` says so."""
        ...

    def lock(self, path: str) -> Lock:
        """Take the lock file at `path`; `BlockingIOError` if another process holds it.

        Where there are no locks, `lacks` says so."""
        ...

    def lock_dir(self, path: str) -> Lock | None:
        """Lock a directory itself; `BlockingIOError` if another process holds it.

        None if the file system cannot lock directories."""
        ...

    def entropy(self, length: int) -> bytes:
        """Random bytes that cannot be guessed."""
        ...


def join(directory: str, name: str) -> str:
    return f"{directory.rstrip('/')}/{name}"


def parent(path: str) -> str:
    head = path.rstrip("/").rpartition("/")[0]
    return head or ("/" if path.startswith("/") else ".")


def make_dirs(fs: FileSystem, path: str) -> None:
    """Make a directory and its missing parents, each durably (D7)."""
    if fs.is_dir(path):
        return
    if fs.exists(path):
        raise NotADirectoryError(errno.ENOTDIR, os.strerror(errno.ENOTDIR), path)
    make_dirs(fs, parent(path))
    fs.mkdir(path)
    fs.sync_dir(parent(path))


def remove_tree(fs: FileSystem, path: str) -> None:
    """Remove a file, or a directory and all below it; the caller syncs its parent."""
    if not fs.is_dir(path):
        fs.unlink(path)
        return
    for name in fs.listdir(path):
        remove_tree(fs, join(path, name))
    fs.rmdir(path)


def write_new(fs: FileSystem, path: str, parts: Sequence[bytes], room: int = 0) -> None:
    """Create or replace a file atomically: temp file, sync, rename, directory sync.

    `room` is preallocated, in bytes."""
    temp = path + TEMP_SUFFIX
    if fs.exists(temp):
        fs.unlink(temp)
    with closing(fs.open(temp, create=True)) as file:
        if room:
            file.preallocate(room)
        file.write(0, parts)
        file.sync()
    fs.rename(temp, path)
    fs.sync_dir(parent(path))


def is_full(error: OSError) -> bool:
    """Whether the disk or a quota has no room left."""
    return error.errno in (errno.ENOSPC, errno.EDQUOT)


def read_whole(fs: FileSystem, path: str) -> bytes:
    with closing(fs.open(path)) as file:
        return file.read(0, file.size())


TEMP_SUFFIX: Final = ".tmp"
BLOCK_BYTES: Final = 4096

_allocate: Callable[[int, int, int], None] | None = getattr(os, "posix_fallocate", None)
_advise: Callable[[int, int, int, int], None] | None = getattr(os, "posix_fadvise", None)
_DONT_NEED: int = getattr(os, "POSIX_FADV_DONTNEED", 0)
_NOWAIT: int | None = getattr(os, "RWF_NOWAIT", None)
_FULL_SYNC: int | None = getattr(fcntl, "F_FULLFSYNC", None)
_NOT_SUPPORTED: Final = (errno.ENOTSUP, errno.EOPNOTSUPP, errno.EINVAL, errno.ENOSYS)
"""The first two are one number on Linux, but not on macOS."""
_CANNOT_FULL_SYNC: Final = (*_NOT_SUPPORTED, errno.ENOTTY)
_CANNOT_LOCK: Final = (*_NOT_SUPPORTED, errno.ENOLCK)
_CANNOT_LOCK_DIR: Final = (*_CANNOT_LOCK, errno.EBADF)
"""NFS may turn the lock into a record lock, which needs a file that is open to write."""
_CANNOT_SYNC_DIR: Final = (*_NOT_SUPPORTED, errno.EBADF)
"""Folders that a virtual machine or a container shares with its host, and some network folders."""


_FLAGS: Final = struct.Struct("l")
_GET_FLAGS: Final = 2 << 30 | _FLAGS.size << 16 | ord("f") << 8 | 1
_SET_FLAGS: Final = 1 << 30 | _FLAGS.size << 16 | ord("f") << 8 | 2
"""Linux's ioctl_iflags(2)."""
_NO_COPY_ON_WRITE: Final = 0x800000


_DIRECT_ON: Final = ("ext4", "xfs")
"""File systems whose direct I/O is known to honour O_DSYNC, and to agree with their cache."""


def _direct(fd: int) -> int:
    """The flag for direct I/O if the file may be opened with it, else 0."""
    return getattr(os, "O_DIRECT", 0) if _type_of(os.fstat(fd).st_dev) in _DIRECT_ON else 0


@cache
def _type_of(device: int) -> str:
    """The type of the file system on a device; empty if the system does not tell."""
    number = f"{os.major(device)}:{os.minor(device)}"
    with suppress(OSError), open("/proc/self/mountinfo", errors="replace") as mounts:
        for line in mounts:
            mount, _, system = line.partition(" - ")
            if mount.split(" ")[2:3] == [number]:
                return system.partition(" ")[0]
    return ""


def _sync_fully(fd: int) -> None:
    """Sync on macOS, where fsync leaves the data in the drive's cache, which a power cut loses."""
    assert _FULL_SYNC is not None
    try:
        fcntl.fcntl(fd, _FULL_SYNC)
    except OSError as error:  # a network file system, for example
        if error.errno not in _CANNOT_FULL_SYNC:
            raise
        os.fsync(fd)


_sync: Callable[[int], None] = os.fsync if _FULL_SYNC is None else _sync_fully
_sync_data: Callable[[int], None] = getattr(os, "fdatasync", _sync) if _FULL_SYNC is None else _sync


@contextmanager
def _naming(path: str) -> Iterator[None]:
    """Add the path to errors of calls on a descriptor, which have none."""
    try:
        yield
    except OSError as error:
        error.filename = path
        raise


def _give_to_owner(fd: int, path: str) -> None:
    """Give what root has made to the owner of its directory.

    An operator's command, such as an export of a stopped server, would otherwise lock the server
    out of its own data.  Where root may not do that (NFS, some containers), the file stays its."""
    if os.geteuid():
        return
    above = os.stat(parent(path))
    if os.fstat(fd).st_uid != above.st_uid:
        with suppress(OSError):
            os.fchown(fd, above.st_uid, above.st_gid)


@attrs.define(eq=False)
class OsFile:
    """A descriptor and its path."""

    path: str
    _fd: int
    _durable: int | None = None

    def open_durable(self) -> int | None:
        assert self._durable is None, "it is opened once"
        with suppress(OSError):  # the caller writes and syncs then
            direct = _direct(self._fd)
            self._durable = os.open(self.path, os.O_WRONLY | os.O_DSYNC | direct)
            if direct:
                fcntl.flock(self._durable, fcntl.LOCK_SH | fcntl.LOCK_NB)
            return self._durable
        return None

    def await_durable(self) -> None:
        with _naming(self.path):
            if not _direct(self._fd):
                return
            try:
                fcntl.flock(self._fd, fcntl.LOCK_EX)
                fcntl.flock(self._fd, fcntl.LOCK_UN)
            except OSError as error:
                # Without locks, `open_durable` gives out no descriptor, so no write is under way.
                if error.errno not in _CANNOT_LOCK:
                    raise

    def size(self) -> int:
        with _naming(self.path):
            return os.fstat(self._fd).st_size

    def read(self, offset: int, length: int) -> bytes:
        pieces: list[bytes] = []
        with _naming(self.path):
            while length and (piece := os.pread(self._fd, length, offset)):
                pieces.append(piece)
                offset += len(piece)
                length -= len(piece)
        return pieces[0] if len(pieces) == 1 else b"".join(pieces)

    def write(self, offset: int, parts: Sequence[bytes]) -> None:
        # No context manager here and in sync_data: they are called once per batch.
        try:
            done = os.pwritev(self._fd, parts, offset)
            if done != sum(map(len, parts)):
                self._write_rest(offset, done, b"".join(parts))
        except OSError as error:
            error.filename = self.path
            raise

    def _write_rest(self, offset: int, done: int, data: bytes) -> None:
        """Complete a short write; the next call returns the error, if there is one."""
        rest = memoryview(data)
        while done < len(rest):
            written = os.pwrite(self._fd, rest[done:], offset + done)
            if not written:
                raise OSError(errno.EIO, "wrote nothing")
            done += written

    def truncate(self, size: int) -> None:
        with _naming(self.path):
            os.ftruncate(self._fd, size)

    def preallocate(self, size: int) -> None:
        with _naming(self.path):
            there = os.fstat(self._fd).st_size
            if there >= size:
                return
            if not there:
                self._write_in_place()
            if _allocate is not None:
                try:
                    _allocate(self._fd, 0, size)
                    return
                except OSError as error:
                    if error.errno not in _NOT_SUPPORTED:
                        raise
            os.ftruncate(self._fd, size)

    def _write_in_place(self) -> None:
        flags = bytearray(_FLAGS.size)
        with suppress(OSError):  # a file system without this flag needs none
            fcntl.ioctl(self._fd, _GET_FLAGS, flags)
            (found,) = _FLAGS.unpack(flags)
            fcntl.ioctl(self._fd, _SET_FLAGS, _FLAGS.pack(found | _NO_COPY_ON_WRITE))

    def write_zeros(self, offset: int, length: int) -> None:
        with mmap.mmap(-1, length, mmap.MAP_PRIVATE) as zeros:
            if self._write_directly(offset, zeros):
                return
        self.write(offset, (bytes(length),))
        if _advise is not None:
            # Linux starts writing dirty pages whose content is not needed any more.
            with suppress(OSError):
                _advise(self._fd, offset, length, _DONT_NEED)

    def _write_directly(self, offset: int, data: mmap.mmap) -> bool:
        """Write past the cache, whose pages cost 3 % of a write's processor time.  False after any
        failure: an ordinary write then succeeds, or gets the reason."""
        flag = _direct(self._fd)
        if flag:
            with suppress(OSError), open(os.open(self.path, os.O_WRONLY | flag), "wb", 0) as file:
                return os.pwrite(file.fileno(), data, offset) == len(data)
        return False

    def sync_data(self) -> None:
        try:
            _sync_data(self._fd)
        except OSError as error:
            error.filename = self.path
            raise

    def sync(self) -> None:
        with _naming(self.path):
            _sync(self._fd)

    def forget(self) -> bool:
        self.sync()  # data that is not on the disk yet stays in the cache
        if _advise is None or _NOWAIT is None:
            return False
        with _naming(self.path):
            _advise(self._fd, 0, 0, _DONT_NEED)
            size = os.fstat(self._fd).st_size
            return not any(self._may_be_cached(at) for at in (0, size // 2, max(size - 1, 0)))

    def _may_be_cached(self, offset: int) -> bool:
        """Whether a byte is in the cache; True if the file system does not tell."""
        assert _NOWAIT is not None
        try:
            os.preadv(self._fd, (bytearray(1),), offset, _NOWAIT)
        except BlockingIOError:
            return False
        except OSError as error:
            if error.errno not in _NOT_SUPPORTED:
                raise
        return True

    def close(self) -> None:
        if self._fd < 0:
            return
        fd, self._fd = self._fd, -1
        durable, self._durable = self._durable, None
        with _naming(self.path):
            try:
                if durable is not None:
                    os.close(durable)
            finally:
                os.close(fd)


@attrs.define(eq=False)
class OsLock:
    _fd: int

    def is_replaced(self, path: str) -> bool:
        """Whether the lock is held, and its path now names another file."""
        if self._fd < 0:
            return False
        try:
            return not os.path.samestat(os.fstat(self._fd), os.stat(path))
        except FileNotFoundError:
            return False

    def close(self) -> None:
        """Release the lock.  The file stays: removing it would race with the next server."""
        if self._fd < 0:
            return
        fd, self._fd = self._fd, -1
        os.close(fd)


@attrs.define(eq=False)
class OsFileSystem:
    """The operating system's files."""

    read_only: bool = False
    """Open files to read only, which needs no permission to write."""
    _lacks: dict[str, str] = attrs.field(factory=dict, init=False)
    _locked_dirs: dict[str, OsLock] = attrs.field(factory=dict, init=False)

    @property
    def lacks(self) -> Sequence[str]:
        return tuple(self._lacks.values())

    def _refuse_replaced(self, path: str) -> None:
        """An operator may put other data in the place of a running server's directory.  The
        server's next snapshot would spoil that data."""
        for directory, lock in self._locked_dirs.items():
            if path.startswith(f"{directory}/") and lock.is_replaced(directory):
                raise OSError(errno.ESTALE, "the directory was replaced while in use", directory)

    def open(self, path: str, *, create: bool = False) -> File:
        self._refuse_replaced(path)
        mode = os.O_RDONLY if self.read_only else os.O_RDWR
        flags = mode | os.O_CLOEXEC | (os.O_CREAT | os.O_EXCL if create else 0)
        fd = os.open(path, flags, 0o640)
        if create:
            _give_to_owner(fd, path)
        return OsFile(path, fd)

    def exists(self, path: str) -> bool:
        return os.path.lexists(path)

    def is_dir(self, path: str) -> bool:
        return os.path.isdir(path)

    def listdir(self, path: str) -> list[str]:
        return sorted(os.listdir(path))

    def mkdir(self, path: str) -> None:
        self._refuse_replaced(path)
        os.mkdir(path, 0o750)
        fd = os.open(path, os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW | os.O_CLOEXEC)
        _give_to_owner(fd, path)
        os.close(fd)

    def rename(self, old: str, new: str) -> None:
        self._refuse_replaced(new)
        os.rename(old, new)

    def unlink(self, path: str) -> None:
        self._refuse_replaced(path)
        fd = open_large(path)
        if fd is None:
            os.unlink(path)
            return
        with closing(OsFile(path, fd)):
            os.unlink(path)
            try:
                self.sync_dir(parent(path))
            except OSError as error:
                if is_full(error):  # callers remove files to make room
                    return
                raise
            if "sync" not in self._lacks:  # or a crash could bring the name back, with half a file
                shrink(fd)

    def rmdir(self, path: str) -> None:
        self._refuse_replaced(path)
        os.rmdir(path)

    def sync_dir(self, path: str) -> None:
        with _naming(path):
            fd = os.open(path, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
            try:
                _sync(fd)
            except OSError as error:
                if error.errno not in _CANNOT_SYNC_DIR:
                    raise
                self._lacks.setdefault(
                    "sync",
                    f"the file system of {path} cannot sync directories: a power cut may lose new "
                    "files, and acknowledged writes in them",
                )
            finally:
                os.close(fd)

    def lock(self, path: str) -> Lock:
        flags = os.O_RDWR | os.O_NOFOLLOW | os.O_CLOEXEC
        try:
            fd = os.open(path, flags | os.O_CREAT | os.O_EXCL, 0o640)
            _give_to_owner(fd, path)
        except FileExistsError:  # perhaps a hard link to a file of root's: its owner stays
            fd = os.open(path, flags)
        try:
            with _naming(path):
                self._lock(fd, path)
                # For the error message of a second server; it does no harm if this fails.
                with suppress(OSError):
                    os.ftruncate(fd, 0)
                    os.pwrite(fd, b"%d\n" % os.getpid(), 0)
        except BaseException:
            os.close(fd)
            raise
        return OsLock(fd)

    def _lock(self, fd: int, path: str) -> None:
        try:
            fcntl.flock(fd, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except OSError as error:
            if error.errno not in _CANNOT_LOCK:
                raise
            self._lacks.setdefault(
                "lock",
                f"the file system of {parent(path)} has no locks: make sure that no second server "
                "uses this directory, which would destroy the data",
            )

    def lock_dir(self, path: str) -> Lock | None:
        with _naming(path):
            fd = os.open(path, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
            try:
                fcntl.flock(fd, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except OSError as error:
                os.close(fd)
                if error.errno not in _CANNOT_LOCK_DIR:
                    raise
                return None
        self._locked_dirs[path] = OsLock(fd)
        return self._locked_dirs[path]

    def entropy(self, length: int) -> bytes:
        return os.urandom(length)
