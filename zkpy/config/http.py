"""The ports for HTTP: the admin server, metrics, and the catalog of services."""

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
    """On loopback unless told otherwise, since it has no passwords.  ZooKeeper's listens on all
    addresses.  None without an admin server."""
    enabled: bool = key("admin.enableServer", config_values.switch("false", off=True), "true")
    path: str = key("admin.commandURL", config_values.url_path, "/commands")
    """Without a slash at its end."""
    idle_ms: int = key("admin.idleTimeout", config_values.ms, "30000")
    """For all ports for HTTP."""
    console: bool = key("admin.enableConsole", config_values.switch("false", off=True), "true")
    """The web console at `/`."""
    only_https: bool = key("admin.forceHttps", config_values.protection, "false")
    takes_https: bool = key("admin.portUnification", config_values.flag, "false")
    """Beside plain HTTP."""
    needs_certificate: bool = key("admin.needClientAuth", config_values.protection, "false")
    metrics: ClientAddress | None = listen(
        "metricsProvider.httpPort", "metricsProvider.httpHost", "7000", ANY_IPV4
    )
    """A port of its own for `/metrics`, which Prometheus reads."""
    secure_metrics: ClientAddress | None = listen(
        "metricsProvider.httpsPort", "metricsProvider.httpHost", "", ANY_IPV4
    )
    """The same over TLS.  It may be the same port; then `metrics` is None."""
    metrics_unified: bool = False
    """That port takes plain HTTP, too."""
    metrics_class: str = key("metricsProvider.className", config_values.string, unset="")
    metrics_of_jvm: bool = key(
        "metricsProvider.exportJvmInfo", config_values.system_property, unset=True
    )
    """Metrics of the process are always there."""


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
    """Where Consul's clients find services."""

    address: ClientAddress | None = listen("catalogPort", "catalogAddress", "", LOOPBACK)
    """On loopback unless told otherwise, since anonymous clients may register services.  None
    without a catalog."""
    dns: ClientAddress | None = listen("catalogDnsPort", "catalogAddress", "", LOOPBACK)
    """Where resolvers ask for services."""
    only_https: bool = key("catalogHttps", config_values.flag, "false")
    """Its HTTP port takes only TLS."""
    path: str = key("catalogPath", config_values.znode, "/services")
    """The znode above all services."""
    networks: tuple[str, ...] = key("catalogCheckNetworks", config_values.networks, unset=())
    """What HTTP and TCP checks may call, besides the client that registers them."""
    datacenter: str = key("catalogDatacenter", config_values.datacenter, "dc1")
    """The name of this ensemble's data centre."""
    datacenters: Mapping[str, tuple[ClientAddress, ...]] = key(
        "catalogDatacenters", config_values.datacenters, unset=MappingProxyType({})
    )
    """Other data centres, and the catalog's ports of their members."""


def read_catalog(given: Given) -> Catalog:
    catalog = given.read(Catalog)
    if catalog.address is not None:
        if catalog.datacenter in catalog.datacenters:
            raise given.error(
                "catalogDatacenters",
                f"{catalog.datacenter} is this ensemble itself: set catalogDatacenter to its name",
            )
        return catalog
    given.set_idle([each.name for each in keys_of(Catalog)], " without catalogPort")
    return Catalog()
