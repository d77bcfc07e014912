"""The ports of the admin server, of metrics, and of etcd's and Consul's clients.

`LISTENERS` has a row for each kind of port.  This module binds the ports, and `sites` serves them.
"""

import importlib.util
import logging
import socket
import threading
from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack
from functools import partial
from typing import Final

import attrs

from zkpy.base.errors import ConfigError
from zkpy.config import ClientAddress, Config
from zkpy.config.member_lines import is_wildcard
from zkpy.config.urls import Url
from zkpy.server.sockets import bind, bind_one, close_all, refusal_of, wait_to_bind

log = logging.getLogger("zkpy.server")

BACKLOG: Final = 64
KEPT_S: Final = 3600.0
"""How long a connection to the catalog may pause between two requests.  Clients keep theirs in a
pool, Go's for 90 s and Java's for up to 20 minutes.  A heartbeat on one that the server closes at
this moment would fail."""


@attrs.frozen
class Endpoint:
    """One address at which the settings ask for a port."""

    address: ClientAddress
    path: str = ""
    """The path for the URL in the log."""
    commands: str | None = None
    """The path of the admin commands; None at all other ports."""
    takes_http: bool = True
    takes_https: bool = False


@attrs.frozen(eq=False, kw_only=True)
class Listener:
    """One kind of port."""

    name: str
    """For the log."""
    find_endpoints: Callable[[Config], Iterator[Endpoint]]
    module: str
    """The module that answers there."""
    requires: str = "httptools"
    package: str = "httptools"
    """The package that installs the library."""
    begins_at_start: Callable[[Config], bool] = lambda config: False
    """Whether the port has work before its first connection."""
    takes_datagrams: bool = False
    url_prefix: str = "http://"
    """How the log names a port that takes connections without TLS."""
    uses_metrics_certificate: bool = False
    shows_etcd: bool = False
    """Its pages have figures of etcd's port."""
    kept_s: float = 0.0
    is_prompt: bool = False
    """`kept_s` and `is_prompt` are those of `zkpy.server.http.connections.Room`."""


def _url_endpoints(urls: Iterable[Url]) -> Iterator[Endpoint]:
    for url in urls:
        yield Endpoint(url.address, takes_http=not url.tls, takes_https=url.tls)


def _metrics_endpoints(config: Config) -> Iterator[Endpoint]:
    if config.admin.metrics is not None:
        yield Endpoint(config.admin.metrics, "/metrics")


def _secure_metrics_endpoints(config: Config) -> Iterator[Endpoint]:
    admin = config.admin
    if admin.secure_metrics is not None:
        yield Endpoint(
            admin.secure_metrics, "/metrics", takes_http=admin.metrics_unified, takes_https=True
        )


def _catalog_endpoints(config: Config) -> Iterator[Endpoint]:
    catalog = config.catalog
    if catalog.address is not None:
        yield Endpoint(
            catalog.address,
            "/v1/catalog/services",
            takes_http=not catalog.only_https,
            takes_https=catalog.only_https,
        )


def _dns_endpoints(config: Config) -> Iterator[Endpoint]:
    if config.catalog.dns is not None:
        yield Endpoint(config.catalog.dns)


def _admin_endpoints(config: Config) -> Iterator[Endpoint]:
    admin = config.admin
    has_tls = config.web_tls is not None
    if admin.address is not None:
        yield Endpoint(
            admin.address,
            admin.path,
            commands=admin.path,
            takes_http=not (has_tls and admin.only_https),
            takes_https=has_tls and (admin.only_https or admin.takes_https),
        )


ETCD: Final = Listener(
    name="etcd's API",
    find_endpoints=lambda config: _url_endpoints(config.etcd.urls),
    module="zkpy.server.etcd.port",
    # The other members have to know of this port before its first client.
    begins_at_start=lambda config: config.is_ensemble or config.etcd.tls,
)
ETCD_PROBES: Final = Listener(
    name="etcd's probes and metrics",
    find_endpoints=lambda config: _url_endpoints(config.etcd.metrics_urls),
    module="zkpy.server.etcd.port",
    uses_metrics_certificate=True,
)
METRICS: Final = Listener(
    name="metrics",
    find_endpoints=_metrics_endpoints,
    module="zkpy.admin.web",
    shows_etcd=True,
)
SECURE_METRICS: Final = Listener(
    name="metrics over HTTPS",
    find_endpoints=_secure_metrics_endpoints,
    module="zkpy.admin.web",
    url_prefix="https://",
    uses_metrics_certificate=True,
    shows_etcd=True,
)
CATALOG: Final = Listener(
    name="Consul's API",
    find_endpoints=_catalog_endpoints,
    module="zkpy.server.consul.port",
    begins_at_start=lambda config: True,
    kept_s=KEPT_S,
    is_prompt=True,
)
DNS: Final = Listener(
    name="Consul's DNS",
    find_endpoints=_dns_endpoints,
    module="zkpy.server.consul.dns",
    requires="dns",
    package="dnspython",
    begins_at_start=lambda config: True,
    takes_datagrams=True,
    url_prefix="",
)
ADMIN: Final = Listener(
    name="admin server",
    find_endpoints=_admin_endpoints,
    module="zkpy.admin.web",
    shows_etcd=True,
)
LISTENERS: Final = (ETCD, ETCD_PROBES, METRICS, SECURE_METRICS, CATALOG, DNS, ADMIN)
"""The admin server is bound last, so that its default port gives way to the ports in zoo.cfg."""


@attrs.define
class Port:
    """One bound port."""

    listener: Listener
    endpoint: Endpoint
    sockets: list[socket.socket]

    @property
    def bound(self) -> ClientAddress:
        """The address, with the port that port 0 became."""
        return ClientAddress(self.endpoint.address.host, self.sockets[0].getsockname()[1])

    @property
    def modules(self) -> list[str]:
        """The modules that the connections of this port need."""
        modules = ["zkpy.server.http.connections", self.listener.module]
        if self.endpoint.takes_https:
            modules.append("zkpy.server.http.https")
        return modules

    @property
    def url(self) -> str:
        address = self.bound
        if is_wildcard(address.host):
            address = ClientAddress("127.0.0.1", address.port)
        prefix = "https://"
        if self.endpoint.takes_http:
            prefix = self.listener.url_prefix
        return f"{prefix}{address}{self.endpoint.path}"


def bind_http(config: Config, stack: ExitStack) -> list[Port]:
    """Bind the configured ports until `stack` is left.  Raises ConfigError.

    The admin server is on by default.  If its port is taken and zoo.cfg does not name it, the
    server goes on without it."""
    ports = []
    for listener in LISTENERS:
        for endpoint in listener.find_endpoints(config):
            port = _bind(listener, endpoint, stack)
            if port is not None:
                ports.append(port)
    return ports


def _bind(listener: Listener, endpoint: Endpoint, stack: ExitStack) -> Port | None:
    address = endpoint.address
    if importlib.util.find_spec(listener.requires) is None:
        reason = f"no {listener.name} on {address}: the package {listener.package} is not installed"
        _go_without(address, reason, ConfigError)
        return None
    attempt = partial(listen, address, also_datagrams=listener.takes_datagrams)
    try:
        if address.host_line:
            sockets = wait_to_bind(attempt, address.host_line, threading.Event()) or []
        else:
            sockets = attempt()
    except OSError as why:
        reason = f"cannot listen on {address}: {why.strerror or why}"
        _go_without(address, reason, refusal_of(why))
        return None
    for opened in sockets:
        stack.enter_context(opened)
    return Port(listener, endpoint, sockets)


def listen(address: ClientAddress, *, also_datagrams: bool = False) -> list[socket.socket]:
    """Bind, and listen at once: two sockets that are only bound may share a port, and a conflict
    must show before the data directory is opened.  Raises OSError."""
    sockets = bind(address)
    try:
        for each in list(sockets):
            each.listen(BACKLOG)
            if also_datagrams:
                sockets.append(bind_one(each.family, each.getsockname(), socket.SOCK_DGRAM))
    except OSError:
        close_all(sockets)
        raise
    return sockets


def _go_without(address: ClientAddress, reason: str, refusal: type[ConfigError]) -> None:
    if address.port_line:
        raise refusal(f"{address.port_line}: {reason}")
    log.warning(
        "starting without the admin server: %s. Set admin.serverPort to another port, or "
        "admin.enableServer=false to silence this warning",
        reason,
    )


def find_etcd_urls(ports: list[Port]) -> list[Url]:
    return [Url(port.bound, port.endpoint.takes_https) for port in ports if port.listener is ETCD]
