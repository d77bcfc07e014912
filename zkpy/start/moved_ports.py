"""Keeps the ports that a reconfig has given, although zoo.cfg still has the old ones.

A server cannot simply go by the membership: an operator may have edited the file to move the
server, or may publish its ports under other numbers.  So the server records its line in the file
while the membership has the same one.  If the file still has that line later, and the membership
has other ports on the same hosts, a reconfig has moved them.
"""

import logging

import attrs

from zkpy.base.hosts import ANY_ADDRESS
from zkpy.base.membership import ClientAddress, ServerSpec, parse_server
from zkpy.config import Config
from zkpy.config.member_lines import is_wildcard
from zkpy.start import markers
from zkpy.start.facts import stored_members
from zkpy.start.procedure import peek

log = logging.getLogger("zkpy.server")


def record_line(config: Config, listed: ServerSpec) -> None:
    """`listed` is this server's line in the membership."""
    line = _line_in_file(config)
    if line is None or not _has_same_ports(line, listed):
        return
    try:
        if markers.read(config.data_dir).get(markers.OWN_LINE) != str(line):
            markers.change(config.data_dir, {markers.OWN_LINE: str(line)})
    except OSError as why:
        log.warning("a restart may forget the ports that a reconfig gives: %s", why)


def with_moved_ports(config: Config) -> Config:
    line = _line_in_file(config)
    if line is None or not markers.exists(config.data_dir, markers.OWN_LINE):
        return config
    try:
        directory = peek(config.data_dir)
    except OSError:  # The start reports that when it opens the directory.
        return config
    stored = stored_members(directory)
    if stored is None or directory.markers.get(markers.OWN_LINE) != str(line):
        return config
    listed = stored.members.servers.get(line.server_id, line)
    if _hosts(listed) != _hosts(line) or _has_same_ports(line, listed):
        return config
    log.warning(
        "a reconfig has changed the ports of this server to %s, so update %s. To use the ports in "
        "that file instead, remove the file %s/%s",
        *(listed, config.source, config.data_dir, markers.OWN_LINE),
    )
    client = config.client
    if client is not None and listed.client is not None:
        client = attrs.evolve(client, port=listed.client.port or client.port, port_line="")
        if not is_wildcard(listed.client.host) and client != config.client:
            client = listed.client
    moved = attrs.evolve(line, addresses=listed.addresses, client=listed.client)
    servers = {**config.membership.servers, line.server_id: moved}
    membership = attrs.evolve(config.membership, servers=servers)
    return attrs.evolve(config, client=client, membership=membership)


def _line_in_file(config: Config) -> ServerSpec | None:
    """None if no reconfig can leave the line behind.  etcd's members go by their flags."""
    if not config.reconfig_enabled or config.dynamic_file or config.etcd.manages_members:
        return None
    if config.own is None:
        return None
    # `with_moved_ports` leaves the text and `given` as the file has them.
    line = parse_server(config.own.server_id, config.own.text)
    client_port = config.given.value("clientPort")
    if line.client is None and client_port:
        return attrs.evolve(line, client=ClientAddress(ANY_ADDRESS, client_port))
    return line


def _hosts(line: ServerSpec) -> set[str]:
    return {address.host for address in line.addresses}


def _has_same_ports(line: ServerSpec, other: ServerSpec) -> bool:
    if line.client and other.client and line.client.port != other.client.port:
        return False
    return set(line.addresses) == set(other.addresses)
