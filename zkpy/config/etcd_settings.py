"""Turns etcd's flags into the settings of a zoo.cfg, for `zkpy etcd`.

The server gets the ports that the flags name, and no other: none for ZooKeeper's clients, and no
admin server.  A member uses the port number of its peer URL for both TCP and UDP.
"""

import os
import re
import zlib
from collections.abc import Iterable, Iterator
from typing import Final

import attrs

from zkpy.base.errors import ConfigError
from zkpy.base.hosts import ANY_IPV4, is_loopback, join_address
from zkpy.config.config import Config
from zkpy.config.etcd_flags import KEYS_OF_FLAGS, REFUSED, SWITCHES, Flag, Flags
from zkpy.config.files import from_settings, has_data
from zkpy.config.properties import Setting
from zkpy.config.tls import CLIENTS, MEMBERS, PROTOCOLS, SUITES_1_3
from zkpy.config.urls import Url, parse_urls

SOURCE: Final = "the command line"
NAME: Final = Flag("default", "--name")
CLIENT_URLS: Final = Flag("http://localhost:2379", "--listen-client-urls")
IDS: Final = 250
"""Members get the numbers 1 to 250."""
SAME_LIST: Final = "give every member the same --initial-cluster, with all members in it"
AS_ALWAYS: Final = {
    "watch-progress-notify-interval": "5s",
    "host-whitelist": "*",
    "proxy": "off",
    "auth-token": "simple",
}
"""Values that ask for nothing but what zkpy does anyway."""
_FILES: Final = {
    "cert-file": "keyStore.location",
    "key-file": "keyStore.keyPath",
    "trusted-ca-file": "trustStore.location",
}


def load_flags(flags: Flags) -> Config:
    """Raises ConfigError, which names the flag."""
    translation = _Translation(dict(flags.known))
    settings = {each.key: each for each in (*translation.to_settings(), *flags.options)}
    if not any(key.startswith("admin.") for key in settings):
        settings["admin.enableServer"] = Setting("admin.enableServer", "false", "default")
    config = from_settings(settings.values(), SOURCE)
    unused = [*translation.find_unused(), *flags.unused]
    warnings = [f"these have no effect on zkpy: {', '.join(unused)}"] if unused else []
    if translation.may_have_peers and not has_data(config.data_dir):
        warnings.append(
            "--initial-cluster names only this member, so it begins an empty cluster of its own. "
            f"If it belongs to a larger one, stop it, empty {config.data_dir}, and {SAME_LIST}"
        )
    return attrs.evolve(config, warnings=(*warnings, *config.warnings))


def refuse_data_of_etcd(config: Config) -> None:
    """An empty server in etcd's directory would tell Kubernetes that all its objects are gone."""
    database = os.path.join(config.data_dir, "member", "snap", "db")
    if os.path.exists(database) and not has_data(config.data_dir):
        raise ConfigError(
            f"{config.data_dir} holds etcd's data, and zkpy has its own format. Save a snapshot "
            "with `etcdctl snapshot save`, move the directory `member` away, and load the snapshot "
            "with `zkpy restore`"
        )


def number_member(name: str) -> int:
    """A member's server id: a hash of its name, plus the number at the end of the name.

    The id must not depend on the other members, since their lists may differ while an ensemble
    grows.  Names that differ only in a small number at the end never get the same id."""
    ending = re.search(r"[0-9]{0,9}$", name)
    assert ending is not None
    stem = name[: ending.start()].encode(errors="replace")
    return (zlib.crc32(stem) + int(ending[0] or 0)) % IDS + 1


def _number_members(names: Iterable[str], origin: Flag) -> dict[str, int]:
    owners: dict[int, str] = {}
    for name in names:
        other = owners.setdefault(number_member(name), name)
        if other != name:
            raise origin.error(
                f'the names "{other}" and "{name}" give the same server id: rename the one that '
                "has no data yet, in its --name and in every member's --initial-cluster"
            )
    return {name: number for number, name in owners.items()}


@attrs.define
class _Translation:
    _left: dict[str, Flag]
    """The flags that have not become a setting yet."""
    _for_all_ports: dict[str, Flag] = attrs.Factory(dict)
    """The flags of TLS that concern both clients and members."""
    may_have_peers: bool = False
    """Whether the list names only this member, but at an address that other machines can reach.
    etcd reads the list only once, so it may be outdated."""

    def to_settings(self) -> Iterator[Setting]:
        for name, value in AS_ALWAYS.items():
            if name in self._left and self._left[name].value == value:
                del self._left[name]
        for name, why in REFUSED.items():
            flag = self._left.pop(name, None)
            if flag is not None and (name not in SWITCHES or flag.is_on):
                raise flag.error(f"this cannot be honoured: {why}")
        member = self._left.setdefault("name", NAME)
        self._left.setdefault("data-dir", Flag(f"{member.value}.etcd", "--data-dir"))
        yield from self._serve_clients()
        yield from self._join_members(member)
        for name, key in KEYS_OF_FLAGS.items():
            if name in self._left:
                yield self._left.pop(name).to_setting(key)

    def find_unused(self) -> list[str]:
        """Flags without a meaning here, and those for TLS or members that this server lacks."""
        return [flag.where for flag in self._left.values()]

    def _serve_clients(self) -> Iterator[Setting]:
        listen = self._left.pop("listen-client-urls", CLIENT_URLS)
        urls = _read_urls(listen) + _read_urls(self._left.pop("listen-client-http-urls", None))
        yield listen.to_setting("etcdListenUrls", ",".join(map(str, urls)))
        urls += _read_urls(self._left.get("listen-metrics-urls"))
        if not self._has_tls(urls, "", listen):
            return
        yield from self._secure(CLIENTS, "", listen)
        yield listen.to_setting("client.certReload", "true")

    def _join_members(self, member: Flag) -> Iterator[Setting]:
        cluster = self._left.pop("initial-cluster", None)
        members = {member.value: ()} if cluster is None else _read_cluster(cluster, member)
        ids, own = _number_members(members, cluster or member), members[member.value]
        yield member.to_setting("serverId", str(ids[member.value]))
        yield from self._read_state()
        advertised = self._left.pop("initial-advertise-peer-urls", None)
        if cluster is None or len(members) == 1:
            self._left.pop("listen-peer-urls", None)
            self.may_have_peers = not all(is_loopback(url.address.host) for url in own)
            return
        if advertised is not None and set(_read_urls(advertised)) != set(own):
            said = ",".join(map(str, own))
            raise advertised.error(f"{cluster.where} has {said} for {member.value}")
        for name, urls in members.items():
            places = [join_address(u.address.host or ANY_IPV4, u.address.port) for u in urls]
            line = "|".join(f"{p}:{u.address.port}" for p, u in zip(places, urls, strict=True))
            yield cluster.to_setting(f"server.{ids[name]}", line)
        yield from self._listen_for_members(own)
        if self._has_tls(own, "peer-", cluster):
            yield from self._secure(MEMBERS, "peer-", cluster)
            yield cluster.to_setting("sslQuorum", "true")
            yield cluster.to_setting("sslQuorumReloadCertFiles", "true")

    def _read_state(self) -> Iterator[Setting]:
        state = self._left.pop("initial-cluster-state", None)
        if state is not None and state.value not in ("new", "existing"):
            raise state.error(f'must be new or existing, not "{state.value}"')
        if state is not None and state.value == "existing":
            yield state.to_setting("db.autocreate", "false")

    def _listen_for_members(self, own: tuple[Url, ...]) -> Iterator[Setting]:
        listen = self._left.pop("listen-peer-urls", None)
        urls = _read_urls(listen)
        if listen is None or set(urls) == set(own):
            return
        if {(u.tls, u.address.port) for u in urls} != {(u.tls, u.address.port) for u in own}:
            raise listen.error(f"scheme and port must be those that the members use: {own[0]}")
        hosts = {url.address.host for url in urls}
        if hosts == {""} or len(hosts) == 1 == len(own):
            yield listen.to_setting("quorumListenAddress", hosts.pop() or ANY_IPV4)
        elif not hosts >= {url.address.host for url in own}:
            raise listen.error("name one address, or 0.0.0.0 for all")

    def _has_tls(self, urls: Iterable[Url], prefix: str, origin: Flag) -> bool:
        """etcd only warns if clients are asked for certificates at a port without TLS."""
        has_tls = any(url.tls for url in urls)
        asked = self._left.get(f"{prefix}client-cert-auth")
        if asked is not None and asked.is_on and not has_tls:
            raise asked.error(f"this cannot be honoured: {origin.where} has no URL with https")
        return has_tls

    def _secure(self, keys: str, prefix: str, origin: Flag) -> Iterator[Setting]:
        """`keys` begins the keys of zoo.cfg, and `prefix` the flags."""
        asked = self._left.pop(f"{prefix}client-cert-auth", None)
        verifies = asked is not None and asked.is_on
        needs_authority = verifies or keys == MEMBERS or "trusted-ca-file" in self._left
        for name, key in _FILES.items():
            if name == "trusted-ca-file" and not needs_authority:
                yield origin.to_setting(f"{keys}.clientAuth", "none")
                continue
            file = self._left.pop(prefix + name, None)
            if file is None:
                raise origin.error(f"https needs --{prefix}{name}")
            yield file.to_setting(f"{keys}.{key}")
            if key.endswith(".location"):
                yield file.to_setting(f"{keys}.{key.removesuffix('location')}type", "PEM")
        if keys == CLIENTS and needs_authority and not verifies:
            yield origin.to_setting("etcdCertificateUsers", "false")
        yield from self._choose_ciphers(keys)

    def _choose_ciphers(self, keys: str) -> Iterator[Setting]:
        """etcd's list of suites does not concern TLS 1.3."""
        for name in ("cipher-suites", "tls-min-version", "tls-max-version"):
            if name in self._left:
                self._for_all_ports[name] = self._left.pop(name)
        chosen = self._for_all_ports
        if "cipher-suites" in chosen:
            suites = ",".join([chosen["cipher-suites"].value, *SUITES_1_3])
            yield chosen["cipher-suites"].to_setting(f"{keys}.ciphersuites", suites)
        low, high = chosen.get("tls-min-version"), chosen.get("tls-max-version")
        if (bound := low or high) is not None:
            first, last = _find_version(low, 0), _find_version(high, len(PROTOCOLS) - 1)
            versions = ",".join(PROTOCOLS[first : last + 1])
            yield bound.to_setting(f"{keys}.enabledProtocols", versions)


def _find_version(flag: Flag | None, default: int) -> int:
    if flag is None:
        return default
    if flag.value not in ("TLS1.2", "TLS1.3"):
        raise flag.error(f'must be TLS1.2 or TLS1.3, not "{flag.value}"')
    return PROTOCOLS.index(flag.value.replace("TLS", "TLSv"))


def _read_urls(flag: Flag | None) -> tuple[Url, ...]:
    return () if flag is None else flag.to_setting("the value").read(parse_urls)


def _read_cluster(cluster: Flag, member: Flag) -> dict[str, tuple[Url, ...]]:
    """The peer URLs of each member.  A name may occur several times."""
    members: dict[str, tuple[Url, ...]] = {}
    for entry in filter(None, map(str.strip, cluster.value.split(","))):
        name, equals, url = entry.partition("=")
        if not equals or not name:
            raise cluster.error(f'"{entry}" must look like name=https://10.0.0.1:2380')
        members[name] = members.get(name, ()) + _read_urls(Flag(url, cluster.where))
    if member.value not in members:
        raise cluster.error(f'it has no member "{member.value}" ({member.where})')
    if len({url.tls for urls in members.values() for url in urls}) > 1:
        raise cluster.error("all members must use https, or all http")
    return members
