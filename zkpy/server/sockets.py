"""Binds the server's own ports, and turns hosts into addresses that sockets take."""

import errno
import logging
import os
import socket
import sys
import threading
from collections.abc import Callable, Iterable
from typing import Any, Final, TypeVar

from zkpy.base.errors import ConfigError, NotYetError
from zkpy.base.hosts import ANY_IPV4, is_address
from zkpy.config import ANY_ADDRESS, ClientAddress
from zkpy.config.member_lines import is_wildcard

log = logging.getLogger("zkpy.server")
T = TypeVar("T")

Place = tuple[int, Any]
"""Address family, and what `connect` and `sendto` take."""


def look_up(host: str) -> list[str]:
    """All addresses of a name; none if it cannot be looked up at the moment."""
    try:
        found = socket.getaddrinfo(host, None, type=socket.SOCK_STREAM)
    except (OSError, UnicodeError):
        return []
    return list(dict.fromkeys(str(each[4][0]) for each in found))


def place(host: str, port: int) -> Place:
    """Convert an address, not a name: nothing is looked up."""
    flags = socket.AI_NUMERICHOST | socket.AI_NUMERICSERV
    found = socket.getaddrinfo(host, port, type=socket.SOCK_STREAM, flags=flags)
    return found[0][0], found[0][4]


def plain_host(host: str) -> str:
    """Write an IPv4 address as such, also if it came in through an IPv6 socket."""
    return host.removeprefix("::ffff:") if "." in host else host


def keep_alive(opened: Any) -> None:
    if opened is not None:
        opened.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)


# --- this server's ports --------------------------------------------------------------

RETRY_S: Final = 1.0
REMIND_TRIES: Final = 10
"""Tries between two log lines about a missing address."""
SHARES_PORTS: Final = sys.platform != "linux"
"""With SO_REUSEADDR, macOS and BSD let a socket bind 127.0.0.1 while another program listens at
that port on all addresses.  The new socket then gets that program's connections."""
PROBE_S: Final = 1.0


def bind(address: ClientAddress) -> list[socket.socket]:
    """Bound sockets, not yet listening, for each address that the host stands for.

    Binding comes before anything else at start: a port that is taken is found while
    nothing has been touched.  Raises OSError.
    """
    hosts = [ANY_IPV4, "::"] if address.host == ANY_ADDRESS else _own_addresses(address.host)
    return _bind_all(hosts, address.port, socket.SOCK_STREAM)


def bind_everywhere(host: str, port: int, kind: int) -> list[socket.socket]:
    """Like `bind`, for the ports of members, where 0.0.0.0 includes IPv6.  Raises OSError."""
    hosts = [ANY_IPV4, "::"] if is_wildcard(host) else _own_addresses(host)
    return _bind_all(hosts, port, kind)


def _bind_all(hosts: list[str], port: int, kind: int) -> list[socket.socket]:
    """Bind each address that this machine has.  A name may stand for several (`localhost` for
    127.0.0.1 and ::1), and a client may try any of them."""
    opened: list[socket.socket] = []
    absent: OSError | None = None
    for host in hosts:
        try:
            opened.append(bind_one(*place(host, port), kind))
            port = opened[0].getsockname()[1]  # any free port is the same one everywhere
        except OSError as why:
            if why.errno not in (errno.EAFNOSUPPORT, errno.EADDRNOTAVAIL):
                close_all(opened)
                raise
            absent = why
    if absent is not None and not opened:
        raise absent
    return opened


def _own_addresses(host: str) -> list[str]:
    if is_address(host):
        return [host]
    found = look_up(host)
    if not found:
        raise OSError(errno.EADDRNOTAVAIL, f"the name {host} does not resolve")
    return found


def refusal_of(why: OSError) -> type[ConfigError]:
    """The error for a port that cannot be had: another server may be about to leave it."""
    return NotYetError if why.errno == errno.EADDRINUSE else ConfigError


def wait_to_bind(attempt: Callable[[], T], line: str, stopped: threading.Event) -> T | None:
    """The result of `attempt`, as soon as this machine has the address that it binds.

    After a power cut, name server and network may come up long after this server, and no
    operator may be there to start it again.  `line` says where the address is written.  Raises
    any other OSError; None if `stopped` was set first.
    """
    tries = 0
    while not stopped.is_set():
        try:
            return attempt()
        except OSError as why:
            if why.errno != errno.EADDRNOTAVAIL:
                raise
            if tries % REMIND_TRIES == 0:
                log.warning(
                    "%s: %s; trying again every second until this machine has that address",
                    *(line, why.strerror),
                )
        tries += 1
        stopped.wait(RETRY_S)
    return None


def bind_one(family: int, address: Any, kind: int = socket.SOCK_STREAM) -> socket.socket:
    stream = kind == socket.SOCK_STREAM
    if stream and SHARES_PORTS and _has_listener(family, address):
        raise OSError(errno.EADDRINUSE, os.strerror(errno.EADDRINUSE))
    # Named as TCP: otherwise asyncio does not set TCP_NODELAY.
    opened = socket.socket(family, kind, socket.IPPROTO_TCP if stream else socket.IPPROTO_UDP)
    try:
        if stream:
            # A restarted server gets its port back while old connections are in TIME_WAIT.
            # There is no such state for datagrams, and with this option two could share the port.
            opened.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        if family == socket.AF_INET6:
            opened.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 1)
        opened.bind(address)
        opened.setblocking(False)
    except BaseException:
        opened.close()
        raise
    return opened


def _has_listener(family: int, address: Any) -> bool:
    """A bind without SO_REUSEADDR fails for a listener, and also for old connections in TIME_WAIT.
    A connection tells the two apart."""
    with socket.socket(family) as probe:
        try:
            probe.bind(address)
        except OSError as why:
            if why.errno == errno.EADDRINUSE:
                probe.settimeout(PROBE_S)
                return probe.connect_ex(address) == 0
    return False


def close_all(sockets: Iterable[socket.socket]) -> None:
    for each in sockets:
        each.close()
