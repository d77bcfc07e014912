"""Gives memory back to the system after a peak.

glibc keeps most of what a process frees.  `malloc_trim` gives whole pages back, which takes some
50 ms for 256 MB.  It runs in a thread meanwhile: the event loop waits only where it needs a large
block of memory itself.  Other C libraries have no such call.
"""

import ctypes
import threading
from contextlib import suppress


def trim() -> None:
    # If the system refuses a thread, the memory stays until the next peak.
    with suppress(RuntimeError):
        threading.Thread(target=_trim, name="zkpy-trim", daemon=True).start()


def private_bytes(pid: int) -> int:
    """The memory that a process shares with no other; 0 where the system does not tell."""
    try:
        with open(f"/proc/{pid}/smaps_rollup") as file:
            return sum([int(line.split()[1]) << 10 for line in file if line.startswith("Private")])
    except OSError:
        return 0


def _trim() -> None:
    call = getattr(ctypes.CDLL(None), "malloc_trim", None)
    if call is not None:
        call(0)
