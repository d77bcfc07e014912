"""Turns etcd's flags for a cluster into the lines `server.N`, for `zkpy etcd`.

As in etcd, `--initial-cluster` only begins a cluster.  Later, the members are those in the data,
and the caller finds them there or asks a running member (`zkpy.server.members.joining`).

A member uses the port number of its peer URL for both TCP and UDP.
"""

import zlib
from collections.abc import Iterable, Iterator
from typing import Final

import attrs

from zkpy.base.membership import Configuration, PeerAddress, ServerSpec
from zkpy.config.etcd_flags import Flag
from zkpy.config.properties import Setting
from zkpy.config.urls import Url, parse_urls, to_peer_addresses, to_peer_urls

IDS: Final = range(1, 251)
"""The server ids that members get."""


@attrs.frozen
class MemberList:
    """The members of a cluster, and the id that this server has among them."""

    server_id: int
    members: Configuration
    """May lack this server, if it has been alone so far or is being removed."""
    exists: bool = True
    """Whether the cluster has been founded, so that this server must not found another."""


@attrs.frozen
class InitialCluster:
    """What the flags say of the members."""

    name: str
    urls: dict[str, tuple[Url, ...]]
    """Name -> peer URLs.  This member has none if no flag names them."""
    origin: Flag
    exists: bool
    has_tls: bool | None = None
    """Whether `--initial-cluster` has https for this member; None without that flag."""

    @property
    def own(self) -> tuple[Url, ...]:
        return self.urls[self.name]

    def propose_members(self) -> MemberList:
        """The members of a cluster that begins with these flags."""
        ids = number_members(self.urls)
        specs = [
            ServerSpec(ids[name], to_peer_addresses(urls), False, None, "")
            for name, urls in self.urls.items()
            if urls
        ]
        return MemberList(ids[self.name], Configuration.of(specs), self.exists)


def take_initial_cluster(
    flags: dict[str, Flag], member: Flag, listed: MemberList | None = None
) -> InitialCluster:
    """Remove the flags that name members from `flags`.  Raises ConfigError.

    `--initial-cluster` may be outdated once this member is `listed` with its address."""
    state = flags.pop("initial-cluster-state", None)
    if state is not None and state.value not in ("new", "existing"):
        raise state.error(f'must be new or existing, not "{state.value}"')
    exists = state is not None and state.value == "existing"
    advertised = flags.pop("initial-advertise-peer-urls", None)
    cluster = flags.pop("initial-cluster", None)
    urls = {member.value: read_urls(advertised)}
    if cluster is not None and (listed is None or listed.server_id not in listed.members.servers):
        urls = _read_cluster(cluster, member, exists)
        if advertised is not None and len(urls) == 1:  # etcd takes other names of one address
            urls[member.value] = read_urls(advertised)
        if advertised is not None and set(read_urls(advertised)) != set(urls[member.value]):
            said = ",".join(map(str, urls[member.value]))
            raise advertised.error(f"{cluster.where} has {said} for {member.value}")
    origin = cluster or advertised or member
    if any(len({url.tls for url in each}) > 1 for name, each in urls.items() if name):
        raise origin.error("the peer URLs of one member must all use https, or all http")
    vague = [url for each in urls.values() for url in each if not url.is_reachable]
    if vague and len(urls) > 1:
        raise origin.error(f"the other members cannot connect to {vague[0]}: name a host and port")
    if vague:
        urls = {member.value: ()}
    has_tls = None
    if cluster is not None:
        has_tls = f"{member.value}=https://" in cluster.value or "http://" not in cluster.value
    return InitialCluster(member.value, urls, origin, exists, has_tls)


def number_members(names: Iterable[str]) -> dict[str, int]:
    """The server ids of the members that begin a cluster.

    An id is a hash of the name, so a server that has run alone keeps its id when others join it.
    Of two names with the same hash, the later one in the alphabet gets the next free id."""
    names_by_id: dict[int, str] = {}
    for name in sorted(names):
        first = zlib.crc32(name.encode(errors="replace")) % len(IDS)
        free = (each for each in (*IDS[first:], *IDS[:first]) if each not in names_by_id)
        names_by_id[next(free)] = name
    return {name: number for number, name in names_by_id.items()}


def write_lines(
    listed: MemberList, own: tuple[PeerAddress, ...], origin: Flag
) -> Iterator[Setting]:
    """The members as settings.  This member's line has the addresses `own`."""
    servers = dict(listed.members.servers)
    spec = servers.get(listed.server_id, ServerSpec(listed.server_id, own, False, None, ""))
    servers[listed.server_id] = attrs.evolve(spec, addresses=own)
    for line in str(attrs.evolve(listed.members, servers=servers)).splitlines():
        yield origin.to_setting(*line.split("=", 1))
    yield origin.to_setting("reconfigEnabled", "true")
    yield origin.to_setting("standaloneEnabled", "false")
    yield origin.to_setting("etcdManagesMembers", "true")


def find_own_urls(
    initial: InitialCluster, listed: MemberList, listen: Flag | None
) -> tuple[Url, ...]:
    """This member's peer URLs; none for a server alone.  Once the data names this member, the flags
    only have to show whether the members use TLS."""
    spec = listed.members.servers.get(listed.server_id)
    if initial.own or spec is None or (listen is None and initial.has_tls is None):
        return initial.own
    has_tls = any(url.tls for url in read_urls(listen)) if listen else bool(initial.has_tls)
    return to_peer_urls(spec.addresses, has_tls)


def read_urls(flag: Flag | None) -> tuple[Url, ...]:
    return () if flag is None else flag.to_setting("the value").read(parse_urls)


def _read_cluster(cluster: Flag, member: Flag, exists: bool) -> dict[str, tuple[Url, ...]]:
    """A name may occur several times.  `etcdctl member add` prints no name for a member that has
    not started yet."""
    members: dict[str, tuple[Url, ...]] = {}
    for entry in filter(None, map(str.strip, cluster.value.split(","))):
        name, equals, url = entry.partition("=")
        if not equals or not url or not (name or exists):
            raise cluster.error(f'"{entry}" must look like name=https://10.0.0.1:2380')
        members[name] = members.get(name, ()) + read_urls(Flag(url, cluster.where))
    if member.value not in members:
        raise cluster.error(f'it has no member "{member.value}" ({member.where})')
    if len(members) > len(IDS):
        raise cluster.error(f"a cluster has at most {len(IDS)} members")
    return members
