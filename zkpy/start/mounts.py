"""Disks that belong below a data directory, and are not mounted.

A server that starts before its disk is mounted would find an empty directory, and begin anew on the
disk below.  `/etc/fstab` tells which disks are still to come.
"""

import os
import re
from collections.abc import Iterable, Iterator
from typing import Final

FSTAB: Final = "/etc/fstab"
_ESCAPE: Final = re.compile(r"\\([0-7]{3})")


def find_unmounted(directory: str, fstab: str = FSTAB) -> str | None:
    """The mount point of the disk on which `directory` should be, if that is not mounted."""
    try:
        with open(fstab, encoding="utf-8", errors="surrogateescape") as file:
            lines = file.readlines()
    except OSError:  # containers have none
        return None
    place = os.path.realpath(directory)
    above = [point for point in _mount_points(lines) if _holds(point, place)]
    nearest = max(above, key=len, default="/")
    return None if os.path.ismount(nearest) else nearest


def _mount_points(lines: Iterable[str]) -> Iterator[str]:
    """The mount points in the lines of an fstab, except those marked `noauto`."""
    for line in lines:
        fields = line.partition("#")[0].split()  # device, mount point, type, options
        if len(fields) < 2 or not fields[1].startswith("/"):
            continue
        if len(fields) > 3 and "noauto" in fields[3].split(","):
            continue
        point = _ESCAPE.sub(lambda octal: chr(int(octal[1], 8)), fields[1])
        yield point.rstrip("/") or "/"


def _holds(point: str, place: str) -> bool:
    return point == "/" or f"{place}/".startswith(f"{point}/")
