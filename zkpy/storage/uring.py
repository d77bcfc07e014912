"""Writes and syncs a file without a Python thread, by Linux's io_uring(7).

A Python thread needs the interpreter's lock twice per batch, before and after the call, and a busy
event loop keeps it waiting for longer than the sync takes.  Here a thread of the kernel writes and
syncs, and then signals an eventfd that the loop watches.  The loop itself touches no file: a write
can block as long as a sync, on a file system that is frozen for a backup or whose disk hangs.

What it gains (compiled core, two processors): four clients that write while 16 others read all the
time get 1.5 to 1.8 times as many writes done as with a thread, at three quarters of the processor
time per request.  Where all clients write, the difference is too small to measure.

The kernel does the same as pwrite and fdatasync, and returns the same errors.  Without io_uring (an
old kernel, a sandbox), or if it refuses a request, the caller writes and syncs in a thread.
`UNTRIED` lists the errors that mean this.

A request has two entries: a write, and a sync that starts when the write has succeeded.  Since
Linux 5.17 a successful write leaves no result; before, it leaves one that is skipped.  One thread
uses both rings, with a system call between its own access and the kernel's.  Positions in them
count from 0 to 2^32 and wrap.
"""

import ctypes
import errno
import mmap
import os
import struct
import sys
from collections.abc import Callable
from functools import partial
from typing import Final, Self

import attrs

_SETUP, _ENTER, _REGISTER = 425, 426, 427
"""System calls; the same numbers on all common machines."""
_REGISTER_EVENTFD: Final = 4
_SQES_AT: Final = 0x10000000
_NEEDED: Final = 1 | 1 << 3
"""Features: both rings are mapped at once; and one that came with the write below (Linux 5.6)."""
_SKIPS_RESULTS: Final = 1 << 11
_FSYNC, _WRITE = 3, 23
_DATASYNC: Final = 1
_LINKED, _BY_WORKER, _SILENT = 1 << 2, 1 << 4, 1 << 6
"""Flags of an entry: the next one waits for it; the system call that submits it does not try it
first; no result if it succeeds."""
_SYSTEM: Final = "linux"
_U32: Final = struct.Struct("=I")
_U32_MAX: Final = 0xFFFFFFFF

_ENTRY: Final = struct.Struct("=BBHiQQIIQ24x")
"""`struct io_uring_sqe`: opcode, flags, priority, descriptor, offset, address, length,
flags of the operation, user data."""
_RESULT: Final = struct.Struct("=Qi4x")
"""`struct io_uring_cqe`: user data (the number of bytes to write, 0 for the sync), result."""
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
errors of the file, as pwrite and fdatasync return them."""


@attrs.define(frozen=True)
class _Layout:
    """Where things lie in the mapped rings, in bytes."""

    sq_tail: int
    sq_array: int
    cq_head: int
    cq_tail: int
    cq_entries: int
    cq_results: int


@attrs.define(eq=False)
class KernelSync:
    """One write and its sync at a time, watched through `event`."""

    event: int
    """An eventfd: readable when there is a result."""
    _ring: int
    _submit: Callable[[], int]
    """Gives the kernel both entries; returns how many it took."""
    _shared: mmap.mmap
    _entries: mmap.mmap
    _layout: _Layout
    _silent: bool
    """Whether a successful write leaves no result."""
    _submitted: int = 0
    """Entries so far, which is the end of the submission ring."""
    _taken: int = 0
    """Results so far, which is the beginning of the completion ring."""
    _due: int = 0
    """Results to come."""
    _failure: OSError | None = None
    _data: ctypes.c_char_p | None = None
    """The bytes that the kernel is writing: they must stay in memory."""

    @classmethod
    def open(cls) -> Self | None:
        """None if the kernel has no io_uring for this process."""
        if not sys.platform.startswith(_SYSTEM):
            return None
        params = ctypes.create_string_buffer(_PARAMS.size)
        ring = _system_call(_SETUP, 2, ctypes.byref(params))()
        if ring < 0:
            return None
        event = -1
        try:
            event = os.eventfd(0, os.EFD_CLOEXEC | os.EFD_NONBLOCK)
            return cls._map(ring, event, _PARAMS.unpack(params.raw))
        except OSError:
            for descriptor in (ring, event):
                if descriptor >= 0:
                    os.close(descriptor)
            return None

    @classmethod
    def _map(cls, ring: int, event: int, params: tuple[int, ...]) -> Self:
        sq_entries, cq_entries, features = params[0], params[1], params[5]
        sq, cq = params[10:20], params[20:30]
        if features & _NEEDED != _NEEDED:
            raise OSError(errno.ENOSYS, "io_uring is too old")
        layout = _Layout(sq[1], sq[6], cq[0], cq[1], cq_entries, cq[5])
        size = max(sq[6] + 4 * sq_entries, cq[5] + _RESULT.size * cq_entries)
        descriptor = ctypes.c_int(event)
        if _system_call(_REGISTER, ring, _REGISTER_EVENTFD, ctypes.byref(descriptor), 1)() < 0:
            raise OSError(ctypes.get_errno(), "no eventfd")
        shared = mmap.mmap(ring, size, mmap.MAP_SHARED)
        entries = mmap.mmap(ring, _ENTRY.size * sq_entries, mmap.MAP_SHARED, offset=_SQES_AT)
        for number in range(sq_entries):
            _U32.pack_into(shared, layout.sq_array + 4 * number, number)
        submit = _system_call(_ENTER, ring, 2, 0, 0, None, 0)
        return cls(event, ring, submit, shared, entries, layout, bool(features & _SKIPS_RESULTS))

    @property
    def busy(self) -> bool:
        return self._due > 0

    def begin(self, descriptor: int, offset: int, data: bytes) -> bool:
        """Start to write `data` and sync the file; False if the kernel refuses the request."""
        assert not self._due, "one write at a time"
        self._data = ctypes.c_char_p(data)
        address, size = int.from_bytes(self._data, sys.byteorder), len(data)
        flags = _LINKED | _BY_WORKER | (_SILENT if self._silent else 0)
        entries = self._entries  # of which there are two: each request has them to itself
        _ENTRY.pack_into(entries, 0, _WRITE, flags, 0, descriptor, offset, address, size, 0, size)
        _ENTRY.pack_into(entries, _ENTRY.size, _FSYNC, 0, 0, descriptor, 0, 0, 0, _DATASYNC, 0)
        submitted = (self._submitted + 2) & _U32_MAX
        _U32.pack_into(self._shared, self._layout.sq_tail, submitted)
        taken = self._submit()
        if taken <= 0:
            _U32.pack_into(self._shared, self._layout.sq_tail, self._submitted)
            return False
        if taken != 2:  # the write may still happen at any time, over later ones
            raise OSError(errno.ENOMEM, "the kernel took one half of a write and its sync")
        self._submitted = submitted
        self._due = 1 if self._silent else 2
        return True

    def take(self) -> tuple[bool, OSError | None]:
        """(whether the request has ended, its error).

        A signal may come late: the kernel stores the last result, it is taken here together with
        the one before, and then the kernel signals it.  That signal must not end the next batch.
        """
        try:
            os.eventfd_read(self.event)
        except BlockingIOError:
            return False, None
        if not self._due:
            return False, None
        layout, shared = self._layout, self._shared
        end = _U32.unpack_from(shared, layout.cq_tail)[0]
        while self._taken != end:
            at = self._taken & (layout.cq_entries - 1)
            size, result = _RESULT.unpack_from(shared, layout.cq_results + at * _RESULT.size)
            self._taken = (self._taken + 1) & _U32_MAX
            self._due -= 1
            failure = _failure_of(result, size)
            # An error of the write cancels the sync; the results may come in any order.
            if failure is not None and (not self._failure or self._failure.errno in UNTRIED):
                self._failure = failure
        _U32.pack_into(shared, layout.cq_head, end)
        if self._due:
            return False, None
        failure, self._failure, self._data = self._failure, None, None
        return True, failure

    def close(self) -> None:
        self._entries.close()
        self._shared.close()
        os.close(self._ring)
        os.close(self.event)


def _failure_of(result: int, size: int) -> OSError | None:
    """`size` is 0 for the sync."""
    code = -result if result < 0 else errno.ECANCELED if result < size else 0
    return OSError(code, os.strerror(code)) if code else None


# PyDLL: none of these calls blocks, so the interpreter need not be let go for them.
_libc: Final = ctypes.PyDLL(None, use_errno=True)


def _system_call(*arguments: object) -> Callable[[], int]:
    """The call with that number and these arguments, which are converted only once."""
    wide = [ctypes.c_long(each) if isinstance(each, int) else each for each in arguments]
    return partial(_libc.syscall, *wide)
