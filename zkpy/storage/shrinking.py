"""Gives the space of a large removed file back in pieces.

Some file systems tell the disk of free space at once (`discard`), and the log's syncs wait for
that: 45 to 200 ms for a log file of 64 MiB, 3 ms for a piece.
"""

import fcntl
import os
import signal
import stat
from contextlib import suppress
from typing import Final

PIECE_BYTES: Final = 1024 * 1024

_SET_LEASE: int | None = getattr(fcntl, "F_SETLEASE", None)
_SET_SIGNAL: int | None = getattr(fcntl, "F_SETSIG", None)


def open_large(path: str) -> int | None:
    """A descriptor for `shrink`; None if the file is small, or cannot be written."""
    with suppress(OSError):
        found = os.lstat(path)
        if stat.S_ISREG(found.st_mode) and found.st_size > PIECE_BYTES:
            return os.open(path, os.O_WRONLY | os.O_NOFOLLOW | os.O_CLOEXEC)
    return None


def shrink(fd: int) -> None:
    """Empty a removed file, unless a backup has a hard link to it, or is reading it.

    Linux grants a lease only if the file is open nowhere else.  Without one, and after any error,
    closing the descriptor frees the rest."""
    if _SET_LEASE is None or _SET_SIGNAL is None:
        return
    with suppress(OSError):
        found = os.fstat(fd)
        if found.st_nlink:
            return
        fcntl.fcntl(fd, _SET_SIGNAL, signal.SIGURG)  # a lease's usual signal ends the process
        fcntl.fcntl(fd, _SET_LEASE, fcntl.F_WRLCK)
        fcntl.fcntl(fd, _SET_LEASE, fcntl.F_UNLCK)
        for size in reversed(range(0, found.st_size, PIECE_BYTES)):
            os.ftruncate(fd, size)
