"""Waits until a process group is empty.  Zombies do not count, since a container may keep them.

Linux shows zombies in /proc.  macOS has no /proc, but refuses a signal to a group of zombies.
"""

import contextlib
import os
import sys
import time
from pathlib import Path
from typing import Final

POLL_S: Final = 0.05
PROCESSES: Final = Path("/proc")


def wait_until_empty(group: int) -> None:
    members: list[int] = []
    while _exists(group):
        if not any(_runs_in(group, pid) for pid in members):
            # A listing can miss the child of a process that forks and ends, so two must agree.
            ended = members
            members = _list_members(group)
            if members and members == ended:
                return
        time.sleep(POLL_S)
        with contextlib.suppress(ChildProcessError):  # Only process 1 inherits orphans.
            os.waitpid(-group, os.WNOHANG)


def _exists(group: int) -> bool:
    try:
        os.killpg(group, 0)
    except ProcessLookupError:
        return False
    except PermissionError:  # On Linux, the processes belong to another user.
        return sys.platform == "linux"
    return True


def _list_members(group: int) -> list[int]:
    members = []
    for directory in PROCESSES.glob("[0-9]*"):
        with contextlib.suppress(OSError):  # The process has ended, or is hidden.
            if os.getpgid(int(directory.name)) == group and (directory / "stat").exists():
                members.append(int(directory.name))
    return members


def _runs_in(group: int, pid: int) -> bool:
    try:
        fields = (PROCESSES / f"{pid}/stat").read_bytes().rpartition(b")")[2].split()
    except OSError:  # The process has ended.
        return False
    # A process has the state Z as soon as its first thread has ended.
    has_other_threads = int(fields[17]) > 1
    return int(fields[2]) == group and (fields[0] != b"Z" or has_other_threads)
