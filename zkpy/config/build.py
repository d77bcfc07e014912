"""Settings -> Config: what the settings mean together, and whether they contradict each other."""

import os
from collections.abc import Iterable

import attrs

from zkpy.base.config_keys import key, section
from zkpy.base.config_values import bound, whole
from zkpy.base.data_limits import REVISION, DataLimits
from zkpy.base.hosts import ANY_ADDRESS, ANY_IPV4
from zkpy.base.limits import ENTRY_BYTES_CEILING, ENTRY_BYTES_LEAST, Limits, buffer
from zkpy.base.membership import ClientAddress, ServerSpec
from zkpy.config import one_certificate
from zkpy.config.access import read_access
from zkpy.config.config import Config
from zkpy.config.etcd import Etcd, read_etcd
from zkpy.config.given import Given
from zkpy.config.http import Admin, Catalog, read_admin, read_catalog
from zkpy.config.ignored import LOUD
from zkpy.config.log import Log
from zkpy.config.member_lines import MemberLines, is_wildcard
from zkpy.config.members_access import read_members_access
from zkpy.config.ports import check_ports
from zkpy.config.properties import Setting
from zkpy.config.tls import CLIENTS, MEMBERS, STORES, Tls, read_metrics_tls, read_tls, read_web_tls


def parse(settings: Iterable[Setting], source: str, server_id: int | None = None) -> Config:
    """Settings -> Config.  `server_id` comes from `myid`; None without that file.

    Raises ConfigError, which names file, line and key.
    """
    given = Given.of(settings, source)
    server_id = _find_id(given, server_id)
    members = MemberLines.read(given)
    joins = len(members.servers) > (0 if given.value("reconfigEnabled") else 1)
    one_certificate.expand(given, is_ensemble=joins)
    config = given.read(Config, given=given, server_id=server_id)
    data_dir, log_dir = _find_dirs(config)
    own = members.find_own(server_id, config.reconfig_enabled)
    members.check_hosts(own)
    if own is not None and "peerType" in given.lines and own.observer != config.observer:
        given.warn("peerType", f"contradicts server.{own.server_id}, which wins")
    config = attrs.evolve(
        config,
        data_dir=data_dir,
        log_dir=log_dir,
        client=_find_client(config, members, own),
        membership=members.configuration,
        observer=config.observer if own is None else own.observer,
    )
    config = one_certificate.secure_clients(_keep_quorum_address(config))
    _check_effects(config)
    etcd = read_etcd(given)
    if etcd.manages_members and not (config.reconfig_enabled and members.servers):
        raise given.error("etcdManagesMembers", "needs reconfigEnabled=true and server.N lines")
    if config.reconfig_enabled and not etcd.manages_members:
        members.check_for_reconfig()
    if config.reconfig_enabled:
        members.check_told()
    admin, catalog = one_certificate.secure_metrics(given, read_admin(given)), read_catalog(given)
    if config.client is None and config.secure is None and (catalog.address or not etcd.urls):
        raise given.lacks("clientPort", "2181")
    web_tls = _read_web_tls(given, admin, catalog)
    tls = _read_clients_tls(config, etcd, web_tls)
    config = attrs.evolve(
        config,
        limits=_read_limits(config),
        tls=tls,
        members_tls=_read_members_tls(config, etcd, web_tls),
        members_access=read_members_access(given, is_alone=not config.is_ensemble),
        web_tls=web_tls,
        metrics_tls=_read_metrics_tls(given, admin, etcd, tls),
        access=read_access(given, tls),
        admin=admin,
        catalog=catalog,
        etcd=etcd,
        log=given.read(Log),
    )
    config = check_ports(config, own)
    one_certificate.warn_of_plain_ports(config)
    return attrs.evolve(
        config, warnings=tuple(sorted(given.warnings, key=lambda each: LOUD in each))
    )


def _find_id(given: Given, in_file: int | None) -> int | None:
    named: int | None = given.value("serverId")
    if in_file is not None and named not in (None, in_file):
        raise given.error("serverId", f"the file myid in the data directory says {in_file}")
    if in_file is not None or named is not None:
        return named if in_file is None else in_file
    first, second = given.lines.get("server.1"), given.lines.get("server.2")
    if first is None or second is None or not first.where.startswith("ZOO_SERVERS"):
        return None
    given.warnings.append(
        "neither ZOO_MY_ID nor ZOO_SERVER_ID is set, so this is server 1, as in ZooKeeper's images"
    )
    return 1


def _find_dirs(config: Config) -> tuple[str, str]:
    if not config.data_dir:
        raise config.given.lacks("dataDir", "/var/lib/zkpy")
    for name in ("dataDir", "dataLogDir"):
        line = config.given.lines.get(name)
        if line and line.in_file and not line.value.startswith(("/", "./")):
            config.given.warn(
                name,
                "is a relative path: it depends on where the server is started. Write ./ before it "
                "if that is meant",
            )
    return os.path.abspath(config.data_dir), os.path.abspath(config.log_dir or config.data_dir)


def _find_client(
    config: Config, members: MemberLines, own: ServerSpec | None
) -> ClientAddress | None:
    """The address in the server's own line wins; clientPort may repeat it.  If a variable has that
    line, it does not widen the address that an option or another variable names."""
    given, asked = config.given, config.client
    if own is None or own.client is None:
        return asked
    listed, line = own.client, members.lines[own.server_id]
    host_line, host = line, given.lines.get("clientPortAddress")
    if line.is_variable and host and host.where != "default":
        named = given.value("clientPortAddress")
        if not is_wildcard(named) and (is_wildcard(listed.host) or not host.is_variable):
            listed, host_line = attrs.evolve(listed, host=named), host
    hosts = (ANY_ADDRESS, ANY_IPV4, listed.host)
    if (asked and asked.port != listed.port) or given.value("clientPortAddress") not in hosts:
        if line.where.rpartition(":")[0] == config.source:
            raise given.error("clientPort", f"the line server.{own.server_id} says {listed}")
        # The server keeps that file up to date, and a reconfig has changed the port.
        given.warnings.append(
            f"{line.where}: clients are served on {listed}, not on the port in {config.source}"
        )
    return attrs.evolve(listed, port_line=str(line), host_line=str(host_line))


def _keep_quorum_address(config: Config) -> Config:
    """A variable does not widen the address that an option or a file names."""
    wide, host = map(config.given.lines.get, ("quorumListenOnAllIPs", "quorumListenAddress"))
    if wide is None or host is None or host.is_variable or not wide.is_variable:
        return config
    config.given.set_idle([wide.key], f": {host.where} sets {host.key}")
    return attrs.evolve(config, quorum_on_all_addresses=False)


@section()
@attrs.frozen
class _Shared:
    """Keys that set a limit together with others."""

    session_min_ms: int = key("minSessionTimeout", whole(-1, unit="milliseconds"), "-1")
    """The shortest session timeout, in milliseconds, that the server grants a ZooKeeper client. -1
    means 2 ticks."""
    session_max_ms: int = key("maxSessionTimeout", whole(-1, unit="milliseconds"), "-1")
    """The longest session timeout, in milliseconds, that the server grants a ZooKeeper client. -1
    means 20 ticks."""
    extra_bytes: int | None = key("jute.maxbuffer.extrasize", buffer(0))
    """The number of bytes by which a write may exceed `jute.maxbuffer` once the server has added
    its own fields. Without this key, the margin equals `jute.maxbuffer`."""
    requests_max: int = key(
        "request_throttle_max_requests", bound, "0", also="requestThrottleLimit"
    )
    """A second limit on the writes in progress. The smaller of this key and
    `globalOutstandingLimit` applies. 0 means no second limit."""


def _read_data_limits(given: Given) -> DataLimits:
    limits = given.read(DataLimits)
    if limits.compaction_mode == REVISION and not limits.retention:
        given.set_idle(["etcdCompactionMode"], " without etcdCompactionRetention")
    elif limits.compaction_mode == REVISION and not limits.retention.isdigit():
        why = "must be a number of revisions, because etcdCompactionMode is revision"
        raise given.error("etcdCompactionRetention", why)
    return limits


def _read_limits(config: Config) -> Limits:
    """Session timeouts are 2 and 20 ticks unless given (-1 counts as not given)."""
    limits, shared = config.given.read(Limits), config.given.read(_Shared)
    for name, ticks in (("initLimit", limits.init_ticks), ("syncLimit", limits.sync_ticks)):
        if ticks == 0 and config.is_ensemble:
            raise config.given.error(name, "must be at least 1 (ticks) in an ensemble")
    low, high = shared.session_min_ms, shared.session_max_ms
    extra = limits.frame_bytes_max if shared.extra_bytes is None else shared.extra_bytes
    entry_bytes = max(limits.frame_bytes_max + extra, ENTRY_BYTES_LEAST)
    if "etcdMaxRequestBytes" in config.given.lines:
        entry_bytes = max(entry_bytes, limits.etcd_request_bytes_max + ENTRY_BYTES_LEAST)
    limits = attrs.evolve(
        limits,
        data=_read_data_limits(config.given),
        # 0 is the same as not set for a server alone, as in ZooKeeper.
        init_ticks=limits.init_ticks or Limits().init_ticks,
        sync_ticks=limits.sync_ticks or Limits().sync_ticks,
        session_timeout_min_ms=2 * limits.tick_ms if low == -1 else low,
        session_timeout_max_ms=20 * limits.tick_ms if high == -1 else high,
        entry_bytes_max=min(entry_bytes, ENTRY_BYTES_CEILING),
        outstanding_max=min(limits.outstanding_max, shared.requests_max or limits.outstanding_max),
    )
    if limits.session_timeout_min_ms > limits.session_timeout_max_ms:
        raise config.given.error(
            "minSessionTimeout" if low != -1 else "maxSessionTimeout",
            f"the smallest session timeout, {limits.session_timeout_min_ms} ms, must not be "
            f"above the largest, {limits.session_timeout_max_ms} ms",
        )
    return limits


def _read_web_tls(given: Given, admin: Admin, catalog: Catalog) -> Tls | None:
    """None if no port for HTTP takes TLS."""
    switches = {
        "admin.forceHttps": admin.only_https and admin.enabled,
        "admin.portUnification": admin.takes_https and admin.enabled,
        "consulHttps": catalog.only_https,
    }
    asked = [key for key, is_on in switches.items() if is_on]
    stores = [f"{prefix}.keyStore.location" for prefix in (MEMBERS, CLIENTS)]
    if not catalog.only_https and not any(store in given.lines for store in stores):
        given.set_idle(asked, f" without {' or '.join(stores)}{LOUD}")
        return None
    if not asked:
        return None
    return read_web_tls(given, asked[0], needs_certificate=admin.needs_certificate)


def _read_clients_tls(config: Config, etcd: Etcd, web_tls: Tls | None) -> Tls | None:
    if config.secure is None:
        config.given.set_idle(["secureClientPortAddress"], " without secureClientPort")
    switches = {
        "secureClientPort": config.secure is not None,
        "client.portUnification": config.port_unification,
        "etcdListenUrls" if "etcdListenUrls" in config.given.lines else "etcdTls": etcd.tls,
        "etcdMetricsUrls": etcd.has_secure_metrics,
    }
    asked = next((key for key, is_on in switches.items() if is_on), None)
    if asked is None and web_tls is not None and web_tls.prefix == CLIENTS:
        return None  # its settings have an effect
    unless = "without secureClientPort, client.portUnification=true or etcdTls=true"
    tls = read_tls(config.given, CLIENTS, asked, unless)
    return tls and attrs.evolve(tls, offers_http2=etcd.tls)


def _read_metrics_tls(given: Given, admin: Admin, etcd: Etcd, clients: Tls | None) -> Tls | None:
    """As in etcd, `etcdMetricsUrls` uses the certificates for clients, unless metrics have some."""
    own = read_metrics_tls(given, "metricsProvider.httpsPort" if admin.secure_metrics else None)
    if own is None and clients is not None and etcd.has_secure_metrics:
        return attrs.evolve(clients, offers_http2=False)
    return own


def _read_members_tls(config: Config, etcd: Etcd, web_tls: Tls | None) -> Tls | None:
    """None for a server alone, and where no setting switches TLS on.  As in etcd, a member with an
    http URL uses its certificate for the members that have https."""
    switches = {"sslQuorum": config.ssl_quorum, "portUnification": config.members_unified}
    asked = [key for key, is_on in switches.items() if is_on]
    stores = [f"{MEMBERS}.{store}.location" for store in STORES]
    if etcd.manages_members and all(store in config.given.lines for store in stores):
        asked.append(stores[0])
    if not config.is_ensemble:
        config.given.set_idle([*asked, "electionKeyFile"], ": this server is alone")
        asked = []
    if not asked and web_tls is not None and web_tls.prefix == MEMBERS:
        return None  # its settings have an effect
    return read_tls(
        config.given,
        MEMBERS,
        asked[0] if asked else None,
        "without sslQuorum=true or portUnification=true, or on a server alone",
    )


def _check_effects(config: Config) -> None:
    """Warn of settings that need an ensemble, or another setting, to have an effect."""
    switches = {
        "localSessionsEnabled": config.local_sessions,
        "leaderServes": not config.leader_serves,
    }
    if not config.is_ensemble:
        config.given.set_idle(
            [key for key, asked in switches.items() if asked], ": this server is alone"
        )
    if config.local_sessions_upgrading and not config.local_sessions:
        config.given.set_idle(
            ["localSessionsUpgradingEnabled"], " without localSessionsEnabled=true"
        )
