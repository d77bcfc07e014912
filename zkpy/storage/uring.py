"""Writes to a file without a Python thread, by Linux's io_uring(7).

A Python thread needs the interpreter's lock twice per batch, before and after the call, and a busy
event loop keeps it waiting for longer than the sync takes.  Here a thread of the kernel writes to a
descriptor whose writes are durable (`File.open_durable`), and the loop watches the ring for the
result.  The loop itself touches no file: a write can block as long as a sync, on a file system that
is frozen for a backup or whose disk hangs.

What it gains (compiled core, two processors): four clients that write while 16 others read all the
time get 1.5 to 1.8 times as many writes done as with a thread, at three quarters of the processor
time per request.

The kernel does the same as pwrite, and returns the same errors.  Without io_uring (an old kernel, a
sandbox), or if it refuses a request, the caller writes and syncs in a thread.  `UNTRIED` lists the
errors that mean this.

The submission ring has one entry.  One thread uses both rings, with a system call between its own
access and the kernel's.  Positions in them count from 0 to 2^32 and wrap.
"""

import ctypes
import errno
import mmap
import os
import struct
import sys
from collections.abc import Callable
from functools import partial
from typing import Final

from mypy_extensions import mypyc_attr

WRITE_BYTES_MAX: Final = 1024 * 1024
"""The size of the buffer from which the kernel writes."""

_SETUP, _ENTER = 425, 426
"""System calls; the same numbers on all common machines."""
_SQES_AT: Final = 0x10000000
_NEEDED: Final = 1 | 1 << 3
"""Features: both rings are mapped at once; and one that came with the write below (Linux 5.6)."""
_WRITE: Final = 23
_BY_WORKER: Final = 1 << 4
"""Flag of an entry: the system call that submits it does not try it first."""
_SYSTEM: Final = "linux"
_U32: Final = struct.Struct("=I")
_U32_MAX: Final = 0xFFFFFFFF

_ENTRY: Final = struct.Struct("=BBHiQQIIQ24x")
"""`struct io_uring_sqe`: opcode, flags, priority, descriptor, offset, address, length,
flags of the operation, user data."""
_RESULT: Final = struct.Struct("=Qi4x")
"""`struct io_uring_cqe`: user data (the number of bytes to write), result."""
_PARAMS: Final = struct.Struct("=10I10I10I")
"""`struct io_uring_params`: entries, flags and features; offsets in the two rings."""

UNTRIED: Final = frozenset(
    (
        errno.ECANCELED,  # no thread (a limit on processes), or a part was written
        errno.EAGAIN,  # nor could it be queued
        errno.EINTR,  # the kernel's thread was interrupted
        errno.ENOMEM,
        errno.ENOBUFS,
        errno.EINVAL,  # the kernel, or a policy of the system's, does not allow this use
        errno.EOPNOTSUPP,
        errno.ENOSYS,
        errno.EPERM,
        errno.EACCES,
    )
)
"""Errors that say nothing about the disk: the batch is written again, in a thread.  All others are
errors of the file, as pwrite returns them."""


@mypyc_attr(allow_interpreted_subclasses=True)
class KernelSync:
    """One durable write at a time."""

    def __init__(self, ring: int, params: tuple[int, ...]) -> None:
        """Use `open`."""
        cq_entries, features = params[1], params[5]
        sq, cq = params[10:20], params[20:30]
        if features & _NEEDED != _NEEDED:
            raise OSError(errno.ENOSYS, "io_uring is too old")
        self.event = ring
        """The ring's descriptor: readable while there is a result."""
        self._submit = _system_call(_ENTER, ring, 1, 0, 0, None, 0)
        """Gives the kernel the entry; returns 1 if it took it."""
        self._sq_tail, self._cq_head, self._cq_tail, self._cq_results = sq[1], cq[0], cq[1], cq[5]
        """Where these lie in the mapped rings, in bytes."""
        self._cq_entries = cq_entries
        size = max(sq[6] + _U32.size, cq[5] + _RESULT.size * cq_entries)
        self._shared = mmap.mmap(ring, size, mmap.MAP_SHARED)
        self._entry = mmap.mmap(ring, _ENTRY.size, mmap.MAP_SHARED, offset=_SQES_AT)
        _U32.pack_into(self._shared, sq[6], 0)  # the one place of the ring has the one entry
        self._buffer = mmap.mmap(-1, WRITE_BYTES_MAX)
        """The bytes that the kernel is writing.  It begins with a page, as direct I/O demands."""
        self._address = ctypes.addressof(ctypes.c_char.from_buffer(self._buffer))
        self._submitted = 0
        """Entries so far, which is the end of the submission ring."""
        self._taken = 0
        """Results so far, which is the beginning of the completion ring."""

    @staticmethod
    def open() -> "KernelSync | None":
        """None if the kernel has no io_uring for this process."""
        if not sys.platform.startswith(_SYSTEM):
            return None
        params = ctypes.create_string_buffer(_PARAMS.size)
        ring = _system_call(_SETUP, 1, ctypes.byref(params))()
        if ring < 0:
            return None
        try:
            return KernelSync(ring, _PARAMS.unpack(params.raw))
        except OSError:
            os.close(ring)
            return None

    @property
    def busy(self) -> bool:
        return self._submitted != self._taken

    def begin(self, descriptor: int, offset: int, data: bytes) -> bool:
        """Start to write `data`; False if it is too long, or the kernel refuses the request."""
        assert self._submitted == self._taken, "one write at a time"
        size = len(data)
        if size > WRITE_BYTES_MAX:
            return False
        self._buffer[:size] = data
        _ENTRY.pack_into(
            self._entry, 0, _WRITE, _BY_WORKER, 0, descriptor, offset, self._address, size, 0, size
        )
        submitted = (self._submitted + 1) & _U32_MAX
        _U32.pack_into(self._shared, self._sq_tail, submitted)
        if self._submit() != 1:
            _U32.pack_into(self._shared, self._sq_tail, self._submitted)
            return False
        self._submitted = submitted
        return True

    def take(self) -> tuple[bool, OSError | None]:
        """(whether the write has ended, its error)."""
        shared = self._shared
        (end,) = _U32.unpack_from(shared, self._cq_tail)
        if end == self._taken:
            return False, None
        at = self._taken & (self._cq_entries - 1)
        size, result = _RESULT.unpack_from(shared, self._cq_results + at * _RESULT.size)
        self._taken = end
        _U32.pack_into(shared, self._cq_head, end)
        if result == size:
            return True, None
        code = -result if result < 0 else errno.ECANCELED
        return True, OSError(code, os.strerror(code))

    def close(self) -> None:
        """Not while it is `busy`: the kernel may still read the buffer."""
        for mapped in (self._buffer, self._entry, self._shared):
            mapped.close()
        os.close(self.event)


# PyDLL: none of these calls blocks, so the interpreter need not be let go for them.
_libc: Final = ctypes.PyDLL(None)


def _system_call(*arguments: object) -> Callable[[], int]:
    """The call with that number and these arguments, which are converted only once."""
    wide = [ctypes.c_long(each) if isinstance(each, int) else each for each in arguments]
    return partial(_libc.syscall, *wide)
