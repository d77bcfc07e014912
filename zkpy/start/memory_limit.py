"""Finds the memory that this process may use, and derives limits from it.

A server needs up to three times the size of its data.  A member that gets a snapshot from the
leader holds the old and the new data for a moment, and a start holds the data, the log since the
last snapshot and one log file.  The last third is for clients: connections, answers and watches.
"""

import os
import resource
from pathlib import Path
from typing import Final

import attrs

from zkpy.base.data_limits import AUTO, DataLimits
from zkpy.base.limits import Limits
from zkpy.state.size import show_bytes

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


def fit_memory(limits: Limits, memory: int, readers: int) -> Limits:
    """Derive the limits that follow from the memory, and lower those that are too high for it."""
    third = derive_bound(memory, readers)
    data = limits.data
    is_quota_too_high = data.is_quota and not 0 < data.bytes_max <= third
    is_derived = data.bytes_max == AUTO or is_quota_too_high
    return attrs.evolve(
        limits,
        data=attrs.evolve(
            data,
            bytes_max=third if is_derived else data.bytes_max,
            client_bytes=third,
            short_bytes=BASE_BYTES + third * 9 // 4,
        ),
        outstanding_bytes_max=min(limits.outstanding_bytes_max, third // 16),
        share_bytes_max=min(limits.share_bytes_max, third // 256),
        window_bytes_max=min(limits.window_bytes_max, third // 4),
    )


def warn_of_bound(data: DataLimits, memory: int, readers: int) -> list[str]:
    """A warning if the settings ask for more data than the memory can hold."""
    third = derive_bound(memory, readers)
    is_unlimited_quota = data.is_quota and data.bytes_max == 0
    if data.bytes_max <= third and not is_unlimited_quota:
        return []
    fits = f"the memory of {show_bytes(memory)} is enough for {show_bytes(third)} of data"
    if data.is_quota:
        return [f"--quota-backend-bytes is lowered: zkpy keeps all data in memory, and {fits}"]
    return [
        f"maxDataBytes is {show_bytes(data.bytes_max)}, but {fits}: a client that writes more may "
        "end the server, which may then not start again. Lower maxDataBytes, or add memory"
    ]
