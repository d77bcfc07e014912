"""The ports for HTTP: the admin server, metrics, and Consul's port."""

from collections.abc import Mapping
from types import MappingProxyType
from typing import Final

import attrs

from zkpy.base import config_values
from zkpy.base.config_keys import key, keys_of, listen, section
from zkpy.base.hosts import ANY_IPV4, is_loopback
from zkpy.base.membership import ClientAddress
from zkpy.config.given import Given
from zkpy.config.ignored import LOUD

LOOPBACK: Final = "127.0.0.1"
ADMIN_PORT: Final = 8080
PROMETHEUS: Final = "org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider"
ELSEWHERE: Final = tuple(
    f"org.apache.zookeeper.metrics.impl.{name}MetricsProvider" for name in ("Default", "Null")
)
"""ZooKeeper's other metrics providers: they open no port."""


@section()
@attrs.frozen
class Admin:
    """The admin server, and the port for metrics."""

    address: ClientAddress | None = listen(
        "admin.serverPort", "admin.serverAddress", str(ADMIN_PORT), LOOPBACK
    )
    """The port and the address of the admin server, which serves the web console, the admin
    commands and `/metrics`. Unlike ZooKeeper's, it listens only on loopback by default. If you set
    no port and 8080 is taken, zkpy starts without the admin server. See
    docs/reference/administration.md."""
    enabled: bool = key("admin.enableServer", config_values.switch("false", off=True), "true")
    """If false, the server opens no admin port, and so has no web console."""
    path: str = key("admin.commandURL", config_values.url_path, "/commands")
    """The path below which the admin server answers its commands. `/metrics` is reserved."""
    idle_ms: int = key("admin.idleTimeout", config_values.ms, "30000")
    """The time, in milliseconds, that a client of the admin server or of the port for metrics has
    to send a request and to read the answer."""
    console: bool = key("admin.enableConsole", config_values.switch("false", off=True), "true")
    """If false, the admin server answers its commands and `/metrics`, but does not serve the web
    console. See docs/guides/operations/console.md."""
    backups: bool = key("admin.snapshot.enabled", config_values.system_property, "true")
    """If false, the admin server refuses `/commands/snapshot`, and so `zkpy backup`. See
    docs/guides/operations/backup.md."""
    only_https: bool = key("admin.forceHttps", config_values.protection, "false")
    """If true, the admin server accepts only HTTPS. It uses the key store for members
    (`ssl.quorum.keyStore.*`) if there is one, and otherwise the one for clients
    (`ssl.keyStore.*`)."""
    takes_https: bool = key("admin.portUnification", config_values.flag, "false")
    """If true, the admin server accepts both HTTP and HTTPS on its port."""
    needs_certificate: bool = key("admin.needClientAuth", config_values.protection, "false")
    """If true, a client that reaches the admin server over HTTPS must show a certificate of an
    authority in the trust store."""
    metrics: ClientAddress | None = listen(
        "metricsProvider.httpPort", "metricsProvider.httpHost", "7000", ANY_IPV4
    )
    """The port and the address of a listener for `/metrics` alone, which needs
    `metricsProvider.className`. Without a zoo.cfg and `clientPortAddress`, it is on 127.0.0.1."""
    secure_metrics: ClientAddress | None = listen(
        "metricsProvider.httpsPort", "metricsProvider.httpHost", "", ANY_IPV4
    )
    """A port that serves `/metrics` over HTTPS, with the stores `metricsProvider.ssl.*`. If you set
    only this port, there is none for plain HTTP. If it equals `metricsProvider.httpPort`, that port
    accepts both."""
    metrics_unified: bool = False
    """That port takes plain HTTP, too."""
    metrics_class: str = key("metricsProvider.className", config_values.string, unset="")
    """With `org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider`, the server opens a
    separate port for Prometheus. Other classes have no effect. See docs/reference/metrics.md."""
    metrics_of_jvm: bool = key(
        "metricsProvider.exportJvmInfo", config_values.system_property, unset=True
    )
    """The server exports the metrics of its process with either value."""


def read_admin(given: Given) -> Admin:
    admin = given.read(Admin)
    assert admin.address is not None and admin.metrics is not None  # they have default ports
    if not (admin.only_https or admin.takes_https):
        given.set_idle(
            ["admin.needClientAuth"] * admin.needs_certificate,
            f" without admin.forceHttps=true{LOUD}",
        )
    if admin.enabled and not is_loopback(admin.address.host) and not admin.needs_certificate:
        given.warn(
            "admin.serverAddress",
            "opens the admin server to other machines. It has no passwords: let only trusted "
            "machines reach it, since it shows paths, sessions, addresses and settings",
        )
    return _read_metrics(
        given, attrs.evolve(admin, address=admin.address if admin.enabled else None)
    )


def _read_metrics(given: Given, admin: Admin) -> Admin:
    """The port for HTTPS alone, if only that is given."""
    plain, secure = admin.metrics, admin.secure_metrics
    assert plain is not None
    if not _has_metrics(given, admin):
        return attrs.evolve(admin, metrics=None, secure_metrics=None)
    if secure is not None and (not plain.port_line or plain.port == secure.port):
        return attrs.evolve(admin, metrics=None, metrics_unified=bool(plain.port_line))
    asked = given.lines.get("metricsProvider.className")
    return attrs.evolve(admin, metrics=attrs.evolve(plain, port_line=plain.port_line or str(asked)))


def _has_metrics(given: Given, admin: Admin) -> bool:
    """Whether ZooKeeper's class for Prometheus is named."""
    name = admin.metrics_class
    if name == PROMETHEUS:
        return True
    if name and name not in ELSEWHERE:
        given.set_idle(["metricsProvider.className"], f": {name} is unknown, unlike {PROMETHEUS}")
    given.set_idle(
        ["metricsProvider.httpHost", "metricsProvider.httpPort", "metricsProvider.httpsPort"],
        f" without metricsProvider.className={PROMETHEUS}",
    )
    return False


@section()
@attrs.frozen
class Catalog:
    """The ports for Consul's clients, and its catalog of services."""

    address: ClientAddress | None = listen(
        "consulPort", "consulAddress", "", LOOPBACK, former=("catalogPort", "catalogAddress")
    )
    """The port and the address on which the server listens for Consul's clients. Without a port,
    Consul's API is off. The default address admits only this machine, because anonymous clients may
    register services. See docs/reference/consul.md."""
    dns: ClientAddress | None = listen(
        "consulDnsPort", "consulAddress", "", LOOPBACK, former=("catalogDnsPort", "catalogAddress")
    )
    """The port on which the server answers DNS queries for services, over UDP and TCP, at
    `consulAddress`. It needs `consulPort`. See docs/reference/consul.md."""
    only_https: bool = key("consulHttps", config_values.flag, "false", former="catalogHttps")
    """If true, `consulPort` accepts only HTTPS, with the same certificate as the admin server."""
    path: str = key("consulPath", config_values.znode, "/services", former="catalogPath")
    """The znode below which the instances of all services are stored."""
    networks: tuple[str, ...] = key(
        "consulCheckNetworks", config_values.networks, unset=(), former="catalogCheckNetworks"
    )
    """The networks that HTTP, TCP and gRPC health checks may call, such as `10.0.0.0/8,fd00::/8`.
    Without this key, a check may call only the machine that registered it."""
    datacenter: str = key(
        "consulDatacenter", config_values.datacenter, "dc1", former="catalogDatacenter"
    )
    """The name of this ensemble's data centre in Consul's API and in DNS."""
    datacenters: Mapping[str, tuple[ClientAddress, ...]] = key(
        "consulDatacenters",
        config_values.datacenters,
        unset=MappingProxyType({}),
        former="catalogDatacenters",
    )
    """The other data centres, each with the addresses of its members' `consulPort`, such as
    `dc2=zk4:8500|zk5:8500,dc3=zk7:8500`. The server forwards requests for those data centres to
    them."""
    token_file: str = key(
        "consulTokenFile", config_values.string, unset="", former="catalogTokenFile"
    )
    """A file that ties Consul's tokens to users, read at the start. Each line has a token, a space,
    and `user:password`. A `#` at the start of a line or between spaces begins a comment. See
    docs/reference/consul.md."""
    tokens: Mapping[str, str] = attrs.field(factory=dict, repr=False)
    """Token -> `user:password`, if that file was read (`zkpy.config.tokens`)."""


def read_catalog(given: Given) -> Catalog:
    catalog = given.read(Catalog)
    if catalog.address is not None:
        if catalog.datacenter in catalog.datacenters:
            raise given.error(
                "consulDatacenters",
                f"{catalog.datacenter} is this ensemble itself: set consulDatacenter to its name",
            )
        return catalog
    given.set_idle([each.name for each in keys_of(Catalog)], " without consulPort")
    return Catalog()
