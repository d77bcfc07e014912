"""Finds the memory that this process may use, and derives limits from it.

A server needs up to three times the size of its data.  A member that gets a snapshot from the
leader holds the old and the new data for a moment, and a start holds the data, the log since the
last snapshot and one log file.  Answers and Python's allocator take the rest.
"""

import os
import resource
from pathlib import Path
from typing import Final

BASE_BYTES: Final = 64 * 1024 * 1024
"""The memory that a server without data may need."""
COPIES: Final = 3
BOUND_MIN: Final = 8 * 1024 * 1024
LOG_PARTS: Final = 16
"""A log file, and the log between two snapshots, take at most the memory divided by this."""

_LIMIT_FILES: Final = {"": ("memory.max", "memory.high"), "memory": ("memory.limit_in_bytes",)}
"""The controller in /proc/self/cgroup, which is empty in version 2 -> the files with limits."""


def find_memory(root: Path = Path("/")) -> int:
    """Return the lowest of the machine's memory, the limits of the cgroups, and the rlimits."""
    machine = os.sysconf("SC_PAGE_SIZE") * os.sysconf("SC_PHYS_PAGES")
    rlimits = [resource.getrlimit(kind)[0] for kind in (resource.RLIMIT_DATA, resource.RLIMIT_AS)]
    return min(size for size in [machine, *rlimits, *_cgroup_limits(root)] if size > 0)


def _cgroup_limits(root: Path) -> list[int]:
    """The limit of each cgroup above this process counts.  In a container, only the top of the
    hierarchy may be visible."""
    files: list[Path] = []
    for line in _read(root / "proc/self/cgroup").splitlines():
        controllers, _, path = line.partition(":")[2].partition(":")
        for controller in _LIMIT_FILES.keys() & controllers.split(","):
            top, own = root / "sys/fs/cgroup" / controller, Path(path.lstrip("/"))
            names = _LIMIT_FILES[controller]
            files += [top / group / name for group in (own, *own.parents) for name in names]
    return [int(text) for text in map(_read, files) if text.isdigit()]


def _read(path: Path) -> str:
    """A system without cgroups has no such files."""
    try:
        return path.read_text(errors="replace").strip()
    except OSError:
        return ""


def derive_bound(memory: int, readers: int) -> int:
    """Return the default of `maxDataBytes`.  Each reader process may come to hold its own copy."""
    return max((memory - BASE_BYTES) // (COPIES + readers), BOUND_MIN)
