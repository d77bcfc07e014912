"""The memory of this process, as its limit counts it.

A cgroup counts the pages that were touched.  `ulimit -d` also counts those that never were, and
`ulimit -v` even addresses that are only reserved.
"""

import ctypes
import os
import resource
import threading
from typing import Final

STACK_BYTES: Final = 1024 * 1024
"""The stack of a thread.  With the usual 8 MiB, the threads of an idle server take 56 MiB."""
_M_ARENA_MAX: Final = -8
_ALL, _RESIDENT, _DATA = 0, 1, 5
"""Fields of /proc/self/statm."""


def limit_reserves() -> None:
    """Call it before the first thread starts.  glibc reserves 64 MiB for each thread's heap."""
    threading.stack_size(STACK_BYTES)
    if _is_set(resource.RLIMIT_AS) and (mallopt := getattr(ctypes.CDLL(None), "mallopt", None)):
        mallopt(_M_ARENA_MAX, 1)


def find_used() -> int:
    """Returns 0 where the system does not tell."""
    try:
        with open("/proc/self/statm", "rb") as file:
            pages = file.read().split()
    except OSError:
        return 0
    field = _DATA if _is_set(resource.RLIMIT_DATA) else _RESIDENT
    return int(pages[_ALL if _is_set(resource.RLIMIT_AS) else field]) * os.sysconf("SC_PAGE_SIZE")


def _is_set(limit: int) -> bool:
    return resource.getrlimit(limit)[0] != resource.RLIM_INFINITY
