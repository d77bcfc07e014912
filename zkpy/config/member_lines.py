"""The lines `server.N`, `group.N` and `weight.N`."""

import os
from collections.abc import Iterator
from typing import Final

import attrs

from zkpy.base.config_values import count
from zkpy.base.errors import ConfigError, MissingError
from zkpy.base.hosts import ANY_ADDRESS, ANY_IPV4, parse_host
from zkpy.base.membership import SERVER_ID_MAX, Configuration, ServerSpec, check_hosts, parse_server
from zkpy.config.given import Given, is_member
from zkpy.config.properties import Setting

WILDCARDS: Final = frozenset({ANY_ADDRESS, ANY_IPV4})


def parse_members(setting: Setting) -> list[int]:
    """`1:2:3`, the server ids of a group."""
    try:
        return [int(part) for part in setting.value.split(":")]
    except ValueError:
        raise setting.error("must be server ids like 1:2:3") from None


def parse_ports(text: str) -> tuple[int, int]:
    """`2888:3888`, as in a server's line."""
    parts = [part.strip() for part in text.split(":")]
    ports = [int(part) for part in parts if part.isascii() and part.isdigit() and len(part) <= 5]
    if len(parts) != 2 or len(ports) != 2 or not all(1 <= port <= 65535 for port in ports):
        raise ValueError("must be two ports, such as 2888:3888")
    return ports[0], ports[1]


def is_wildcard(host: str) -> bool:
    """Whether a host stands for all addresses of a machine."""
    return not host or parse_host(host) in WILDCARDS


def sockets_of(spec: ServerSpec) -> Iterator[tuple[str, str, int]]:
    """(protocol, host, port) of each port that a server listens on."""
    for address in spec.addresses:
        yield "TCP", address.host.lower(), address.quorum_port
        yield "UDP", address.host.lower(), address.election_port
    if spec.client is not None:
        every = [address.host for address in spec.addresses]
        for host in every if is_wildcard(spec.client.host) else [spec.client.host]:
            yield "TCP", host.lower(), spec.client.port


@attrs.define
class MemberLines:
    """The members of the ensemble, and how their votes count."""

    given: Given
    servers: dict[int, ServerSpec] = attrs.Factory(dict)
    lines: dict[int, Setting] = attrs.Factory(dict)
    groups: dict[int, int] = attrs.Factory(dict)
    weights: dict[int, int] = attrs.Factory(dict)
    group_lines: list[Setting] = attrs.Factory(list)
    """The lines of groups and weights."""

    @classmethod
    def read(cls, given: Given) -> "MemberLines":
        """Raises ConfigError if a line is wrong, or if the lines contradict each other."""
        lines = cls(given)
        for setting in filter(is_member, given.lines.values()):
            lines._add(setting)
        lines._check()
        return lines

    @property
    def configuration(self) -> Configuration:
        return Configuration.of(self.servers.values(), self.groups, self.weights)

    def _add(self, setting: Setting) -> None:
        kind, _, number = setting.key.partition(".")
        if not number.isascii() or not number.isdigit():
            raise setting.error(f"the key must be {kind}.N with a whole number N")
        {"server": self._add_server, "group": self._add_group, "weight": self._add_weight}[kind](
            setting, int(number)
        )

    def _add_server(self, setting: Setting, server_id: int) -> None:
        if server_id > SERVER_ID_MAX:
            raise setting.error(f"server ids go from 0 to {SERVER_ID_MAX}")
        try:
            self.servers[server_id] = parse_server(server_id, setting.value)
        except ValueError as why:
            raise setting.error(str(why)) from None
        self.lines[server_id] = setting

    def _add_group(self, setting: Setting, group: int) -> None:
        self.group_lines.append(setting)
        for server_id in parse_members(setting):
            if self.groups.setdefault(server_id, group) != group:
                raise setting.error(f"server {server_id} is in two groups")

    def _add_weight(self, setting: Setting, server_id: int) -> None:
        self.group_lines.append(setting)
        self.weights[server_id] = setting.read(count)

    def _check(self) -> None:
        for setting in self.group_lines:
            for server_id in self._mentioned(setting):
                if server_id not in self.servers:
                    raise setting.error(f"there is no server.{server_id}")
        for server_id, spec in self.servers.items():
            if self.groups and not spec.observer and server_id not in self.groups:
                raise self.lines[server_id].error("no group line contains this server")
        if self.servers and all(spec.observer for spec in self.servers.values()):
            raise next(iter(self.lines.values())).error("all servers are observers: one must vote")
        self._check_weights()
        self._check_apart()

    def _check_weights(self) -> None:
        """Without any weight there would be no quorum, ever."""
        voters = [sid for sid, spec in self.servers.items() if not spec.observer]
        if voters and not any(self.weights.get(sid, 1) for sid in voters):
            weights = [each for each in self.group_lines if each.key.startswith("weight.")]
            lines = [each for each in weights if self._mentioned(each)[0] in voters]
            raise lines[-1].error("no voter has a weight above 0, so there could be no quorum")

    def _check_apart(self) -> None:
        """Two servers at one address would be taken for each other."""
        taken: dict[tuple[str, str, int], int] = {}
        for server_id, spec in self.servers.items():
            for protocol, host, port in sockets_of(spec):
                other = taken.setdefault((protocol, host, port), server_id)
                if other != server_id and not is_wildcard(host):
                    raise self.lines[server_id].error(
                        f"{host}:{port} ({protocol}) belongs to server.{other} "
                        f"({self.lines[other].where}): each server needs ports of its own"
                    )

    def _mentioned(self, setting: Setting) -> list[int]:
        if setting.key.startswith("weight."):
            return [int(setting.key.partition(".")[2])]
        return parse_members(setting)

    def find_own(self, server_id: int | None, reconfig_enabled: bool) -> ServerSpec | None:
        """The line of this server; None for a server alone."""
        if not self.servers:
            return None
        source = self.given.source
        if server_id is None and len(self.servers) == 1 and not reconfig_enabled:
            # The only server needs no line and no myid, as in ZooKeeper; its client port counts.
            (sole,) = self.servers.values()
            self.servers, self.groups, self.weights = {}, {}, {}
            return sole
        if server_id is None:
            directory = self.given.lines["dataDir"].value
            missing = (
                f"{directory}/myid: no such file: with server.N lines in {source} it must hold the "
                f"number N of this server: echo N > {directory}/myid"
            )
            line = next(iter(self.lines.values()))
            if line.where.startswith("ZOO"):
                raise ConfigError(
                    f"{line.where} names several servers: set the number of this one in ZOO_MY_ID, "
                    "ZOO_SERVER_ID or ZOOKEEPER_SERVER_ID"
                )
            if os.path.isdir(directory) and os.listdir(directory):
                raise ConfigError(missing)
            raise MissingError(f"{missing} (or is the disk of this directory not mounted yet?)")
        if server_id not in self.servers:
            named = self.given.lines.get("serverId")
            raise ConfigError(
                f"{source}: {named.where if named else 'myid'} says that this is server "
                f"{server_id}, but no line begins with server.{server_id}="
            )
        return self.servers[server_id]

    def check_hosts(self, own: ServerSpec | None) -> None:
        """A wrong name keeps only the server from starting that has to listen there: the others
        can go on without that member."""
        alone = {} if own is None else {own.server_id: own}  # its line may be forgotten
        for server_id, spec in (alone | self.servers).items():
            line = self.lines[server_id]
            try:
                check_hosts(spec)
            except ValueError as why:
                if spec is own:
                    raise line.error(str(why).partition(": ")[2]) from None
                self.given.warnings.append(f"{line.where}: {why}; this server cannot be reached")

    def check_for_reconfig(self) -> None:
        """`zkpy reconfig` and ZooKeeper's clients need more of a line than the members do."""
        for server_id, spec in self.servers.items():
            line = self.lines[server_id]
            if spec.client is None:
                self.given.warn(
                    line.key,
                    "has no client address (;port at its end): with reconfigEnabled=true, clients "
                    "and `zkpy reconfig` learn from it where this server is",
                )
            if any(each.quorum_port == each.election_port for each in spec.addresses):
                raise line.error("with reconfigEnabled=true, quorum and election port must differ")

    def check_told(self) -> None:
        """With `reconfigEnabled`, all members learn these lines and look for each other by them."""
        for server_id, spec in self.servers.items():
            line = self.lines[server_id]
            wild = [each.host for each in spec.addresses if is_wildcard(each.host)]
            if wild:
                raise line.error(
                    f"{wild[0]} names no machine, and with reconfigEnabled=true the other members "
                    "look for this server by this line: write the name by which they reach it, and "
                    "set quorumListenOnAllIPs=true to listen on all addresses"
                )
