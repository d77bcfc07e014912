"""The ports for the other members: those in the server's own `server.N` line, unless the keys
`quorumListen*` name others.

They are bound before anything else at the start.  To change its address, a server must be started
again.
"""

import errno
import logging
import socket
import threading
from collections.abc import Callable, Iterable
from contextlib import ExitStack
from functools import partial
from typing import Final

import attrs

from zkpy.base.errors import ConfigError
from zkpy.base.hosts import is_loopback
from zkpy.config import Config, PeerAddress, ServerSpec
from zkpy.config.members_access import SERVER
from zkpy.server.members.addresses import Directory
from zkpy.server.sockets import bind_everywhere, close_all, refusal_of, wait_to_bind

log = logging.getLogger("zkpy.server")

TAKEN_RETRY_S: Final = 10


@attrs.define(frozen=True)
class Ports:
    """Bound sockets of one server."""

    quorum: tuple[socket.socket, ...]
    election: tuple[socket.socket, ...]


NO_PORTS: Final = Ports((), ())


def own_line(config: Config) -> ServerSpec:
    assert config.own, "config has found this server among the lines"
    return config.own


def bind_ports(config: Config, stack: ExitStack) -> Ports:
    """The ports for other members, bound until `stack` is left.  ConfigError if one is taken.

    None while this machine does not have the address: `Ensemble` goes on trying."""
    try:
        ports = open_ports(config, own_line(config))
    except OSError:
        return NO_PORTS
    for each in ports.quorum + ports.election:
        stack.enter_context(each)
    return ports


def open_ports(config: Config, own: ServerSpec, before: Ports = NO_PORTS) -> Ports:
    """Open the ports of this server's line that are not open yet: quorum ports for TCP, election
    ports for UDP.  Raises OSError while this machine does not have the address, and ConfigError if
    a port cannot be opened for another reason.  After an error, the ports are as before."""
    with ExitStack() as opened:

        def bind_new(
            kind: int, held: tuple[socket.socket, ...], port: Callable[[PeerAddress], int]
        ) -> tuple[socket.socket, ...]:
            there = ports_of(held)
            return tuple(
                opened.enter_context(each)
                for address in config.find_listening(own)
                if port(address) not in there
                for each in bind_port(address.host, port(address), kind, config)
            )

        ports = Ports(
            bind_new(socket.SOCK_STREAM, before.quorum, lambda address: address.quorum_port),
            bind_new(socket.SOCK_DGRAM, before.election, lambda address: address.election_port),
        )
        opened.pop_all()
        return ports


def ports_of(sockets: Iterable[socket.socket]) -> set[int]:
    return {each.getsockname()[1] for each in sockets}


def wait_for_ports(config: Config, stopped: threading.Event) -> Ports | None:
    """Wait for the name in this server's line, which did not resolve at the start.  Until it does,
    this member has no vote, and answers its clients like a member without a quorum.

    None if `stopped` was set first."""
    line = f"{config.source}: server.{config.server_id}"
    here = [each.server_id for each in config.servers if any(map(is_here, each.addresses))]
    if here and config.server_id not in here:
        log.warning(
            "%s/myid says %d, but this machine has the address of server.%s: is myid right?",
            *(config.data_dir, config.server_id, " and server.".join(map(str, here))),
        )
    ports: Ports | None = None
    while ports is None and not stopped.is_set():
        try:
            attempt = partial(open_ports, config, own_line(config))
            ports = wait_to_bind(attempt, line, stopped)
        except ConfigError as why:
            log.error("%s; trying again in %d s", why, TAKEN_RETRY_S)
            stopped.wait(TAKEN_RETRY_S)
    return ports


def is_here(address: PeerAddress) -> bool:
    """Whether this machine has the address."""
    try:
        close_all(bind_everywhere(address.host, 0, socket.SOCK_DGRAM))
    except OSError:
        return False
    return True


def bind_port(host: str, port: int, kind: int, config: Config) -> list[socket.socket]:
    try:
        return bind_everywhere(host, port, kind)
    except OSError as why:
        if why.errno == errno.EADDRNOTAVAIL:
            raise
        use, protocol = _PORTS[kind]
        raise refusal_of(why)(
            f"{config.source}: server.{config.server_id}: cannot listen on {host or '*'}:{port} "
            f"({protocol}, {use}): {why.strerror or why}"
        ) from None


_PORTS: Final[dict[int, tuple[str, str]]] = {
    socket.SOCK_STREAM: ("the quorum port", "TCP"),
    socket.SOCK_DGRAM: ("the election port", "UDP"),
}


def describe_ports(config: Config, own: ServerSpec) -> str:
    places = config.find_listening(own)
    return ", ".join(f"{a.host or '*'}:{a.quorum_port}/{a.election_port}" for a in places)


def is_on_loopback(ports: Ports) -> bool:
    """Whether no other machine can reach these ports."""
    hosts = [opened.getsockname()[0] for opened in ports.quorum + ports.election]
    return bool(hosts) and all(map(is_loopback, hosts))


def warn_of_strangers(config: Config, own: ServerSpec, ports: Ports) -> None:
    """Warn at each start of ports that are not protected from other machines."""
    if is_on_loopback(ports) or config.members_authenticate:
        return
    how = " (portUnification takes links without TLS)" if config.members_unified else ""
    if config.members_access.enabled:
        how = f" ({SERVER} is not true yet)"
    log.warning(
        "PEERS ARE NOT AUTHENTICATED%s: any host that can reach the quorum and election ports "
        "(%s) can join this ensemble, and read and change all its data. Open them to its own "
        "servers only, or set sslQuorum.",
        *(how, describe_ports(config, own)),
    )


def warn_of_loopback(own: ServerSpec, ports: Ports, directory: Directory) -> None:
    """Warn if this server listens on loopback only, as with the host's name in Debian's
    /etc/hosts."""
    if not is_on_loopback(ports) or not directory.is_elsewhere():
        return
    hosts = {opened.getsockname()[0] for opened in ports.quorum + ports.election}
    log.warning(
        "the other servers cannot reach this one: server.%d names %s, which is %s on this machine, "
        "a loopback address. Correct that name (often in /etc/hosts), or set "
        "quorumListenOnAllIPs=true",
        *(own.server_id, ", ".join(dict.fromkeys(each.host for each in own.addresses))),
        ", ".join(sorted(hosts)),
    )
