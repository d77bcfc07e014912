"""Turns etcd's flags into the settings of a zoo.cfg, for `zkpy etcd`.

The server gets the ports that the flags name, and no other: none for ZooKeeper's clients, and no
admin server.  `etcd_members` reads the flags that name the members.
"""

from collections.abc import Iterable, Iterator
from typing import Final

import attrs

from zkpy.base.data_limits import duration_ms
from zkpy.base.hosts import ANY_IPV4
from zkpy.config import volumes
from zkpy.config.config import Config
from zkpy.config.etcd_flags import KEYS_OF_FLAGS, REFUSED, SWITCHES, Flag, Flags
from zkpy.config.etcd_members import (
    MemberList,
    find_own_urls,
    read_urls,
    take_initial_cluster,
    write_lines,
)
from zkpy.config.files import from_settings
from zkpy.config.properties import Setting
from zkpy.config.tls import CLIENTS, DIALLING, MEMBERS, PROTOCOLS, SUITES_1_3
from zkpy.config.urls import Url, to_peer_addresses

SOURCE: Final = "the command line"
NAME: Final = Flag("default", "--name")
CLIENT_URLS: Final = Flag("http://localhost:2379", "--listen-client-urls")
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


def load_flags(flags: Flags, listed: MemberList | None = None, may_publish: bool = True) -> Config:
    """`listed` replaces the members in the flags.  Unless it `may_publish`, a single member leaves
    a peer port closed that is published under another number.

    Raises ConfigError, which names the flag."""
    translation = _Translation(dict(flags.known), listed, may_publish)
    settings = {each.key: each for each in (*translation.to_settings(), *flags.options)}
    if not any(key.startswith("admin.") for key in settings):
        settings["admin.enableServer"] = Setting("admin.enableServer", "false", "default")
    config = from_settings(settings.values(), SOURCE)
    if "quota-backend-bytes" in flags.known and all(
        each.key != "maxDataBytes" for each in flags.options
    ):
        data = attrs.evolve(config.limits.data, is_quota=True)
        config = attrs.evolve(config, limits=attrs.evolve(config.limits, data=data))
    unused = [*translation.find_unused(), *flags.unused]
    warnings = [f"these have no effect on zkpy: {', '.join(unused)}"] if unused else []
    return attrs.evolve(config, warnings=(*warnings, *config.warnings))


def find_data_dir(flags: Flags) -> str:
    """The directory has to be read before the settings are complete: it may name the members."""
    options = [each for each in flags.options if each.key == "dataDir"]
    flag = flags.known.get("data-dir") or _choose_data_dir(flags.known.get("name", NAME).value)
    return (options[-1] if options else flag).value


def is_forced(flags: Flags) -> bool:
    flag = flags.known.get("force-new-cluster")
    return flag is not None and flag.is_on


@attrs.define
class _Translation:
    _left: dict[str, Flag]
    """The flags that have not become a setting yet."""
    _listed: MemberList | None
    _may_publish: bool
    _for_all_ports: dict[str, Flag] = attrs.Factory(dict)
    """The flags of TLS that concern both clients and members."""

    def to_settings(self) -> Iterator[Setting]:
        for name, value in AS_ALWAYS.items():
            if name in self._left and self._left[name].value == value:
                del self._left[name]
        for name, why in REFUSED.items():
            flag = self._left.pop(name, None)
            if flag is not None and (name not in SWITCHES or flag.is_on):
                raise flag.error(f"this cannot be honoured: {why}")
        member = self._left.setdefault("name", NAME)
        self._left.setdefault("data-dir", _choose_data_dir(member.value))
        self._left.pop("force-new-cluster", None)  # it is no setting: see `is_forced`
        yield from self._serve_clients()
        yield from self._join_members(member)
        yield from self._limit_tokens()
        for name, key in KEYS_OF_FLAGS.items():
            if name in self._left:
                yield self._left.pop(name).to_setting(key)

    def find_unused(self) -> list[str]:
        """Flags without a meaning here, and those for TLS or members that this server lacks."""
        return [flag.where for name, flag in self._left.items() if not flag.asks_for_nothing(name)]

    def _limit_tokens(self) -> Iterator[Setting]:
        """zkpy signs its own tokens, but they must not last longer than `jwt,ttl=...` says.  As in
        etcd, that time replaces `--auth-token-ttl`."""
        flag = self._left.get("auth-token")
        options = [] if flag is None else flag.value.split(",")
        ttl_ms = sum(duration_ms(each[4:]) for each in options if each.startswith("ttl="))
        if flag is not None and options[0] == "jwt" and ttl_ms:
            self._left["auth-token"] = Flag(flag.value, f"{flag.where} (except its ttl)")
            self._left.pop("auth-token-ttl", None)
            yield flag.to_setting("etcdTokenTtl", str(max(1, ttl_ms // 1000)))

    def _serve_clients(self) -> Iterator[Setting]:
        listen = self._left.pop("listen-client-urls", CLIENT_URLS)
        urls = read_urls(listen) + read_urls(self._left.pop("listen-client-http-urls", None))
        yield listen.to_setting("etcdListenUrls", ",".join(map(str, urls)))
        urls += read_urls(self._left.get("listen-metrics-urls"))
        if not self._has_tls(urls, "", listen):
            return
        yield from self._secure(CLIENTS, "", listen)
        yield listen.to_setting("client.certReload", "true")

    def _join_members(self, member: Flag) -> Iterator[Setting]:
        initial = take_initial_cluster(self._left, member, self._listed)
        listed, origin = self._listed or initial.propose_members(), initial.origin
        listen = self._left.get("listen-peer-urls")
        own = find_own_urls(initial, listed, listen)
        yield member.to_setting("serverId", str(listed.server_id))
        if listed.exists:
            yield origin.to_setting("db.autocreate", "false")
        elif len(initial.urls) > 1:
            yield origin.to_setting("db.autocreate", "true")
        is_alone = len(initial.urls) == 1 and set(listed.members.servers) <= {listed.server_id}
        if not own or (is_alone and not self._opens_alone(read_urls(listen), own)):
            return  # no member needs the port, and the flags name none that fits
        self._left.pop("listen-peer-urls", None)
        yield from write_lines(listed, to_peer_addresses(own), origin)
        yield from self._listen_for_members(listen, own)
        has_tls = self._has_tls(own, "peer-", origin)
        if has_tls:
            yield origin.to_setting("sslQuorum", "true")
        if has_tls or self._has_peer_files():
            yield from self._secure(MEMBERS, "peer-", origin)
            yield from self._dial_securely()
            yield origin.to_setting("sslQuorumReloadCertFiles", "true")

    def _has_peer_files(self) -> bool:
        return all(f"peer-{name}" in self._left for name in _FILES)

    def _opens_alone(self, listen: tuple[Url, ...], own: tuple[Url, ...]) -> bool:
        """Whether a single member opens its peer port.  Where that port is published under another
        number, flags that do not fit leave it closed, and do not stop the start."""
        if _list_ports(listen) == _list_ports(own):
            return True
        asked = self._left.get("peer-client-cert-auth")
        fits = self._has_peer_files() if own[0].tls else asked is None or not asked.is_on
        return (
            self._may_publish
            and fits
            and len(listen) == len(own) == 1
            and _can_stand_for(listen, own)
        )

    def _dial_securely(self) -> Iterator[Setting]:
        skips = self._left.pop("peer-skip-client-san-verification", None)
        if skips is not None and skips.is_on:
            yield skips.to_setting(f"{MEMBERS}.clientHostnameVerification", "false")
        names = "peer-client-cert-file", "peer-client-key-file"
        if all(name in self._left for name in names):
            file, key = map(self._left.pop, names)
            yield file.to_setting(f"{DIALLING}.location")
            yield file.to_setting(f"{DIALLING}.type", "PEM")
            yield key.to_setting(f"{DIALLING}.keyPath")
            return
        for name, other in (names, names[::-1]):
            if (flag := self._left.get(name)) is not None:
                self._left[name] = Flag(flag.value, f"{flag.where} (without --{other})")

    def _listen_for_members(self, listen: Flag | None, own: tuple[Url, ...]) -> Iterator[Setting]:
        urls = read_urls(listen)
        if listen is None or set(urls) == set(own):
            return
        if not _can_stand_for(urls, own):
            raise listen.error(f"name one port, with the scheme that the members use: {own[0]}")
        if _list_ports(urls) != _list_ports(own):
            port = urls[0].address.port
            yield listen.to_setting("quorumListenPorts", f"{port}:{port}")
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


def _choose_data_dir(name: str) -> Flag:
    usual = f"{name}.etcd"
    chosen = volumes.prefer_volume(volumes.FOR_ETCD, usual)
    return Flag(chosen, volumes.BY_DEFAULT if chosen == usual else "the volume")


def _list_ports(urls: Iterable[Url]) -> set[tuple[bool, int]]:
    return {(url.tls, url.address.port) for url in urls}


def _can_stand_for(listen: tuple[Url, ...], own: tuple[Url, ...]) -> bool:
    """Whether a member that listens there can be dialled at its own URLs."""
    ports = _list_ports(listen)
    is_published = len(ports) == 1 and listen[0].tls == own[0].tls and listen[0].address.port != 0
    return is_published or ports == _list_ports(own)


def _find_version(flag: Flag | None, default: int) -> int:
    if flag is None:
        return default
    if flag.value not in ("TLS1.2", "TLS1.3"):
        raise flag.error(f'must be TLS1.2 or TLS1.3, not "{flag.value}"')
    return PROTOCOLS.index(flag.value.replace("TLS", "TLSv"))
