"""The system's messages for errors.  glibc, musl and macOS word some of them differently."""

import errno
import os

EADDRINUSE = os.strerror(errno.EADDRINUSE)
EBADF = os.strerror(errno.EBADF)
ECONNREFUSED = os.strerror(errno.ECONNREFUSED)
EIO = os.strerror(errno.EIO)
ENOENT = os.strerror(errno.ENOENT)
ENOSPC = os.strerror(errno.ENOSPC)
ENOTDIR = os.strerror(errno.ENOTDIR)
