"""The four-letter word `srvr`, which tells the commands why a server gives them no session."""

import contextlib
import socket
import ssl
from typing import Final

from kazoo.hosts import collect_hosts

from zkpy.base.hosts import join_address
from zkpy.cli.security import PLAIN, Tls

TIMEOUT_S: Final = 2.0


def ask_srvr(host: str, port: int, tls: Tls = PLAIN) -> list[str]:
    """The lines of the answer; every server answers this word.  OSError if there is no server."""
    try:
        asking = socket.create_connection((host, port), TIMEOUT_S)
    except UnicodeError as why:  # not a valid host name
        raise OSError(f"{host}: {why}") from None
    with asking, tls.wrap(asking, host) as link:
        link.sendall(b"srvr")
        link.settimeout(TIMEOUT_S)
        said = b"".join(iter(lambda: link.recv(4096), b""))
    return said.decode(errors="replace").splitlines()


def why_no_session(servers: str, tls: Tls = PLAIN) -> str:
    """The reason, from the first server of HOST:PORT[,...] that accepts a connection."""
    for host, port in collect_hosts(servers)[0]:
        with contextlib.suppress(OSError):  # try the next one
            return f"{join_address(host, port)} {_find_reason(host, port, tls)}"
    return f"no server answers at {servers}"


def _find_reason(host: str, port: int, tls: Tls) -> str:
    try:
        return _read_reason(ask_srvr(host, port, tls))
    except ssl.SSLError as why:
        return f"does not agree on TLS: {why}"
    except (ConnectionResetError, BrokenPipeError):
        return _read_reason([])


def _read_reason(lines: list[str]) -> str:
    if "Mode: read-only" in lines:
        return "is read-only, because it has no quorum; connect with `zkpy shell -r`"
    if any(line.startswith("Mode: ") for line in lines):
        return "is running, but opened no session in time (is its disk full?)"
    said = [line for line in lines if line]
    if not said:
        return (
            "closes new connections at once; it may have reached maxClientCnxns or maxCnxns, "
            "or expect TLS (--ca, --cert)"
        )
    return " ".join(["is running, but not serving:", *said])
