"""The four-letter word `srvr`, which tells the commands why a server gives them no session."""

import socket
import ssl
from typing import Final

from kazoo.hosts import collect_hosts

from zkpy.base.hosts import join_address
from zkpy.cli.client.security import PLAIN, Tls

TIMEOUT_S: Final = 2.0


class SilentError(TimeoutError):
    """The port accepts a connection, and does not answer.  A port for HTTP waits for more."""


def ask_srvr(host: str, port: int, tls: Tls = PLAIN) -> list[str]:
    """The lines of the answer; every server answers this word.  OSError if there is no server."""
    try:
        asking = socket.create_connection((host, port), TIMEOUT_S)
    except UnicodeError as why:  # not a valid host name
        raise OSError(f"{host}: {why}") from None
    try:
        with asking, tls.wrap(asking, host) as link:
            link.sendall(b"srvr")
            link.settimeout(TIMEOUT_S)
            said = b"".join(iter(lambda: link.recv(4096), b""))
    except TimeoutError:
        raise SilentError("the server hangs, or this is no port for ZooKeeper's clients") from None
    return said.decode(errors="replace").splitlines()


def why_no_session(servers: str, tls: Tls = PLAIN) -> str:
    """The reason, from the first server of HOST:PORT[,...] that answers."""
    hint = ""
    for host, port in collect_hosts(servers)[0]:
        try:
            return f"{join_address(host, port)} {_find_reason(host, port, tls)}"
        except OSError as why:  # try the next one
            hint = f": {why}" if isinstance(why, SilentError) else hint
    return f"no server answers at {servers}{hint}"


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
