"""File descriptors: how many this process may have, and how many of them are for clients.

Each client takes one.  A server that has none left cannot open its next log file, nor reach the
other members.  A whole ensemble would fail at once, since its members begin their log files at the
same entry.  So clients get what is left after a reserve.
"""

import logging
import os
import resource
import sys
from typing import Final

log = logging.getLogger("zkpy.server")

RESERVE: Final = 256
"""For HTTP connections (two ports with 64 each), connections from other members (64 without a
greeting, and the links), log files and snapshots, and clients that are being refused."""
PORT_MAX: Final = 10_000
CATALOG_OTHERS: Final = 128
"""The catalog's DNS connections, and the calls of its checks: 64 each."""
OPENED_AT_START: Final = 64
"""More than a server has open before its first client."""
MACOS_OPEN_MAX: Final = 10_240
"""macOS has an unlimited hard limit, and refuses any soft limit above this one."""


def raise_limit() -> None:
    """The soft limit is often 1024, and may be raised to the hard one."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    wanted = hard
    if sys.platform == "darwin":
        wanted = MACOS_OPEN_MAX if hard == resource.RLIM_INFINITY else min(hard, MACOS_OPEN_MAX)
    if soft in (wanted, resource.RLIM_INFINITY):
        return
    try:
        resource.setrlimit(resource.RLIMIT_NOFILE, (wanted, hard))
    except (OSError, ValueError) as why:
        log.warning("cannot raise the limit of open files from %d to %d: %s", soft, wanted, why)


def find_limit() -> int:
    """Open files that this process may have; 0 if there is no limit."""
    soft, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
    return 0 if soft == resource.RLIM_INFINITY else soft


def count_open() -> int:
    try:
        return len(os.listdir("/dev/fd")) - 1  # one of them lists the others
    except OSError:  # in a container without /proc
        return OPENED_AT_START


def share_for_port(limit: int) -> int:
    """Connections that the catalog's port may have, and that for etcd's clients: most are long
    polls, and thousands may wait."""
    return min(PORT_MAX, limit // 3) if limit else PORT_MAX


def share_for_clients(limit: int, opened: int) -> int:
    """Connections that clients may have, at a limit that is not 0.

    Where the limit is so low that the reserve would take most of it, clients get half."""
    left = max(limit - opened, 2)
    return max(left - RESERVE, left // 2)
