"""Two uses of one port are an error, at the line of the second use."""

from collections.abc import Iterator
from typing import Final

import attrs

from zkpy.base.errors import ConfigError
from zkpy.base.hosts import is_loopback
from zkpy.base.membership import ClientAddress, ServerSpec
from zkpy.config.config import Config
from zkpy.config.member_lines import is_wildcard, sockets_of

LOOPBACK_NAMES: Final = frozenset({"localhost", "127.0.0.1", "::1"})


def check_ports(config: Config, own: ServerSpec | None) -> Config:
    """`own` is the line of this server.  If no line names the admin port, the server starts without
    it: the zoo.cfg may be older than the admin server."""
    admin, catalog = config.admin, config.catalog
    taken = [(config.client, "the client"), (config.secure, "the secure client")]
    if own is not None:
        _check_clients(config, own)
        taken += _peer_ports(config, own)
    for address, use in (
        (admin.metrics, "the metrics"),
        (admin.secure_metrics, "the secure metrics"),
        (catalog.address, "Consul's"),
        (catalog.dns, "Consul's DNS"),
        *[(url.address, "the etcd") for url in config.etcd.urls],
        *[(url.address, "the etcd metrics") for url in config.etcd.metrics_urls],
        (admin.address, "the admin"),
    ):
        other = _find_use(address, taken) if address else None
        if address is None or other is None:
            taken.append((address, use))
        elif address.port_line:
            raise ConfigError(
                f"{address.port_line}: {address.port} is also {other} port: choose another one"
            )
        else:
            config.given.warnings.append(
                f"{config.source}: starting without the admin server: {address.port} is {other} "
                "port. Set admin.serverPort to another one, or admin.enableServer=false to silence "
                "this warning"
            )
            return attrs.evolve(config, admin=attrs.evolve(admin, address=None))
    return config


def _check_clients(config: Config, own: ServerSpec) -> None:
    """Clients need a port of their own.  ZooKeeper, whose election port is TCP, needs that, too."""
    for taken in filter(None, (config.client, config.secure)):
        for address in config.find_listening(own):
            if not _overlap(taken.host, address.host):
                continue
            for use, port in (("quorum", address.quorum_port), ("election", address.election_port)):
                if taken.port == port:
                    raise ConfigError(
                        f"{taken.port_line}: {port} is also the {use} port of "
                        f"server.{own.server_id}: clients need another port"
                    )


def _peer_ports(config: Config, own: ServerSpec) -> Iterator[tuple[ClientAddress, str]]:
    """The TCP ports of members on this machine, as far as their lines tell."""
    here = {each.host.lower() for each in own.addresses}
    for each in config.find_listening(own):
        yield ClientAddress(each.host, each.quorum_port), f"server.{own.server_id}'s"
    for spec in config.servers:
        # This server's own line may name published addresses, which it does not bind.
        links = {(each.host.lower(), each.quorum_port) for each in spec.addresses if spec is own}
        for protocol, host, port in sockets_of(spec):
            is_near = host in here or is_loopback(host)
            if protocol == "TCP" and is_near and (host, port) not in links:
                wide = config.quorum_on_all_addresses and spec is own
                yield ClientAddress("" if wide else host, port), f"server.{spec.server_id}'s"


def _find_use(asked: ClientAddress, taken: list[tuple[ClientAddress | None, str]]) -> str | None:
    """The use that has this port already, for example "the client"."""
    for address, use in taken:
        if address and asked.port == address.port != 0 and _overlap(asked.host, address.host):
            return use
    return None


def _overlap(one: str, other: str) -> bool:
    """Whether two hosts may be the same address of this machine; names are not looked up."""
    if is_wildcard(one) or is_wildcard(other):
        return True
    return one.lower() == other.lower() or {one, other} <= LOOPBACK_NAMES
