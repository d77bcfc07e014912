"""Accepts connections at the ports of `listeners`, and makes the sites that answer there.

The modules that answer are imported with the first connection: most servers get few HTTP requests,
and an HTTP library takes memory.  A thread imports them, while connections wait in the kernel.
Ports that have work without connections are an exception: see `import_for_start`.
"""

import asyncio
import importlib
import logging
import socket
from collections.abc import Awaitable, Callable, Iterator
from functools import partial
from typing import TYPE_CHECKING

import attrs

from zkpy.admin.history import SAMPLE_S, History
from zkpy.admin.view import ServerView
from zkpy.config import Config, reach
from zkpy.server.lazy_imports import load
from zkpy.server.listeners import (
    BACKLOG,
    CATALOG,
    DNS,
    ETCD,
    ETCD_PROBES,
    Listener,
    Port,
    find_etcd_urls,
)

if TYPE_CHECKING:
    from ssl import SSLContext

    from zkpy.admin.families import Family
    from zkpy.base.web import Request, Response, Site
    from zkpy.replica.core import Replica
    from zkpy.server.admin.backups import Backups
    from zkpy.server.admin.console import Console
    from zkpy.server.certificates.contexts import Certificates
    from zkpy.server.consul.dns import DnsServer
    from zkpy.server.consul.port import CatalogSite
    from zkpy.server.driver import Driver
    from zkpy.server.etcd.port import EtcdPort
    from zkpy.server.http.connections import Hub
    from zkpy.server.readers.supervisor import Readers

log = logging.getLogger("zkpy.server")


def import_for_start(ports: list[Port], config: Config) -> None:
    """Import what `HttpServer.listen` needs, before the event loop runs: it takes up to 100 ms."""
    for port in ports:
        if port.listener.begins_at_start(config):
            importlib.import_module(port.listener.module)


@attrs.define(eq=False)
class HttpServer:
    """Answers HTTP requests on the bound ports."""

    _ports: list[Port]
    _config: Config
    _view: Callable[[], ServerView]
    _driver: "Driver | None" = None
    """For the console, which reads the tree as a client."""
    _replica: "Replica | None" = None
    _readers: "Readers | None" = None
    """If there are any, they serve etcd's clients, and a site gets their figures first."""
    _certificates: "Certificates | None" = None
    _metrics_certificates: "Certificates | None" = None
    _etcd_certificates: "Certificates | None" = None
    _console: "Console | None" = attrs.field(default=None, init=False)
    _backups: "Backups | None" = attrs.field(default=None, init=False)
    _etcd: "EtcdPort | None" = attrs.field(default=None, init=False)
    _servers: list[asyncio.Server] = attrs.field(factory=list, init=False)
    _openings: list[asyncio.Task[None]] = attrs.field(factory=list, init=False)
    """For each socket, the task that waits for its first connection."""
    _hub: "Hub | None" = attrs.field(default=None, init=False)
    _catalog: "CatalogSite | None" = attrs.field(default=None, init=False)
    _dns: "DnsServer | None" = attrs.field(default=None, init=False)
    _sites: "dict[Listener, Site]" = attrs.field(factory=dict, init=False)
    """What answers at each kind of port, made for the first connection."""
    _history: History = attrs.field(factory=History, init=False)
    _sampling: asyncio.Task[None] | None = attrs.field(default=None, init=False)
    _told_broken: bool = attrs.field(default=False, init=False)

    async def listen(self) -> None:
        for certificates in filter(None, (self._certificates, self._metrics_certificates)):
            certificates.start()
        # DNS comes last, because it needs the catalog.
        for port in sorted(self._ports, key=lambda port: port.listener is DNS):
            if port.listener is DNS:
                await self._listen_for_dns(port)
                continue
            self._listen_on(port)
            if port.listener is CATALOG:
                self._find_site(port)  # it has work without connections, too
            if self._has_console(port):
                self._sampling = asyncio.create_task(self._take_samples())

    async def _take_samples(self) -> None:
        """Keep the figures for the charts of the console."""
        while True:
            if self._readers is not None:
                await self._readers.inquiries.refresh(())
            try:
                self._history.take(self._view())
            except Exception:  # a wrong figure must not end the server
                log.exception("cannot take a sample for the charts of the console")
            await asyncio.sleep(SAMPLE_S)

    def _whole_view(self) -> ServerView:
        """The view, with what the ports of etcd and Consul know."""
        count_checks = dict if self._catalog is None else self._catalog.count_checks
        return attrs.evolve(
            self._view(), count_checks=count_checks, etcd_families=self._measure_etcd
        )

    def _measure_etcd(self) -> "Iterator[Family]":
        from zkpy.server.etcd.metrics import key_families

        is_alone = self._readers is None or self._readers.is_alone
        return key_families(self._begin_etcd().api, has_all_watches=is_alone)

    async def _render_metrics(self) -> str:
        """`/metrics` at etcd's ports is the same as at the admin server."""
        from zkpy.admin.prometheus import render

        if self._readers is not None:
            await self._readers.inquiries.refresh(())
        return render(self._whole_view())

    def _listen_on(self, port: Port) -> None:
        tls = None
        if port.listener is ETCD and ETCD.begins_at_start(self._config):
            etcd = self._begin_etcd()
            if port.endpoint.takes_https:
                tls = etcd.tls
        if port.listener is ETCD and self._readers is not None and not self._readers.is_alone:
            self._readers.listen_for_etcd(port.sockets, BACKLOG)
            return
        for each in port.sockets:
            self._openings.append(asyncio.create_task(self._accept_on(each, port, tls)))

    async def _accept_on(self, opened: socket.socket, port: Port, tls: "SSLContext | None") -> None:
        """Wait for a connection, load what answers it, and accept all from then on."""
        await _until_readable(opened)
        try:
            await load(*port.modules, *self._modules_for_etcd(port))
        except Exception:
            self._tell_broken()
        server = await asyncio.get_running_loop().create_server(
            partial(self._welcome, port), sock=opened, backlog=BACKLOG, ssl=tls
        )
        self._servers.append(server)

    def _modules_for_etcd(self, port: Port) -> list[str]:
        """The metrics and the console ask etcd's port, which may have had no client yet."""
        if port.listener.shows_etcd and self._config.etcd.address:
            return [ETCD.module]
        return []

    def take_over(self) -> None:
        """Serve what no reader serves any more."""
        for port in self._ports:
            if port.listener is ETCD:
                self._listen_on(port)

    async def _listen_for_dns(self, port: Port) -> None:
        from zkpy.server.consul.dns import DnsServer

        assert self._hub is not None and self._catalog is not None
        self._dns = DnsServer(port.sockets, self._hub, self._catalog.resolver)
        await self._dns.listen()

    def tell(self) -> None:
        """Log the URLs."""
        for port in self._ports:
            log.info("%s on %s", port.listener.name, port.url)
            if self._has_console(port):
                log.info("web console on %s", port.url.removesuffix(port.endpoint.path) + "/")

    def stop(self) -> None:
        for opening in self._openings:
            opening.cancel()
        if self._sampling is not None:
            self._sampling.cancel()
        for server in self._servers:
            server.close()
        for certificates in filter(None, (self._certificates, self._metrics_certificates)):
            certificates.stop()
        if self._console is not None:
            self._console.close()
        if self._catalog is not None:
            self._catalog.close()
        if self._dns is not None:
            self._dns.stop()
        if self._etcd is not None:
            self._etcd.stop()
        if self._hub is not None:
            self._hub.close()

    def _welcome(self, port: Port) -> asyncio.BaseProtocol:
        """Make a connection's protocol.  An exception would end the server, so none gets out."""
        try:
            return self._open(port)
        except Exception:
            self._tell_broken()
            return Closed()

    def _tell_broken(self) -> None:
        if not self._told_broken:
            log.exception("cannot answer HTTP requests: closing their connections")
        self._told_broken = True

    def _open(self, port: Port) -> asyncio.BaseProtocol:
        if port.listener is ETCD:
            return self._begin_etcd().welcome()
        from zkpy.server.http.connections import Connection

        site, hub = self._find_site(port)
        listener = port.listener
        room = hub.room(
            listener.name, site.connections_max, listener.kept_s, is_prompt=listener.is_prompt
        )
        certificates = self._certificates
        if listener.uses_metrics_certificate:
            certificates = self._metrics_certificates
        if certificates is None or not port.endpoint.takes_https:
            return Connection(hub, room, site)
        from zkpy.server.http.https import HttpsEntrance

        follow = partial(Connection, hub, room, site)
        return HttpsEntrance(certificates, room, follow, may_be_plain=port.endpoint.takes_http)

    def _begin_etcd(self) -> "EtcdPort":
        from zkpy.server.etcd.port import EtcdPort

        if self._etcd is None:
            assert self._driver and self._replica
            self._etcd = EtcdPort(
                self._config,
                self._etcd_certificates,
                self._driver,
                self._replica,
                self._find_hub(),
                find_etcd_urls(self._ports),
            )
            self._etcd.probes.render_metrics = self._render_metrics
        return self._etcd

    def _find_site(self, port: Port) -> "tuple[Site, Hub]":
        hub = self._find_hub()
        site = self._sites.get(port.listener)
        if site is None:
            site = self._sites[port.listener] = self._make_site(port, hub)
        return site, hub

    def _find_hub(self) -> "Hub":
        from zkpy.server.http.connections import Hub

        if self._hub is None:
            idle_s = self._config.admin.idle_ms / 1000
            memory = None if self._driver is None else self._driver.memory
            self._hub = Hub(asyncio.get_running_loop(), idle_s, memory)
        return self._hub

    def _make_site(self, port: Port, hub: "Hub") -> "Site":
        if port.listener is ETCD_PROBES:
            return self._begin_etcd().probes
        if port.listener is CATALOG:
            from zkpy.server.consul.port import CatalogSite

            assert self._driver and self._replica
            self._catalog = CatalogSite(self._config, self._driver, self._replica, hub.step_runner)
            return self._catalog
        from zkpy.admin.web import AdminSite, Pages

        pages = Pages(
            port.endpoint.commands, self._config.four_letter_words, self._config.own_names
        )
        ask_console = self._ask_console if self._has_console(port) else None
        site = AdminSite(
            pages,
            self._whole_view,
            ask_console,
            self._config.limits.frame_bytes_max,
            self._ask_backup,
        )
        return site if self._readers is None else self._readers.freshen(site)

    def _has_console(self, port: Port) -> bool:
        """The console gives way to commands at its own path."""
        is_free = port.endpoint.commands is not None and not port.endpoint.commands.startswith(
            "/console"
        )
        return self._config.admin.console and self._driver is not None and is_free

    async def _ask_backup(self, request: "Request") -> "Response":
        await load("zkpy.server.admin.backups")
        from zkpy.server.admin.backups import Backups

        if self._backups is None:
            assert self._driver and self._replica
            self._backups = Backups(self._config, self._driver, self._replica)
        return await self._backups.answer_admin(request)

    async def _ask_console(self, request: "Request") -> "Response":
        await load("zkpy.server.admin.console")
        answer = self._find_console().answer(request)
        return await answer if isinstance(answer, Awaitable) else answer

    def _find_console(self) -> "Console":
        if self._console is None:
            from zkpy.server.admin.console import Console

            address = self._config.admin.address
            assert self._hub and self._driver and address
            self._console = Console(
                self._driver,
                self._whole_view,
                address.host,
                self._hub.step_runner,
                self._history,
                self._find_protocols_site,
            )
        return self._console

    def _find_protocols_site(self, protocol: str) -> "Site":
        """What answers HTTP requests at the port of etcd's or Consul's clients."""
        ports = {port.listener: port for port in self._ports}
        if protocol == reach.ETCD:
            assert ETCD in ports, "the console asks only for protocols that have a port"
            return self._begin_etcd().gateway
        return self._find_site(ports[CATALOG])[0]


async def _until_readable(opened: socket.socket) -> None:
    loop, readable, descriptor = asyncio.get_running_loop(), asyncio.Event(), opened.fileno()
    loop.add_reader(descriptor, readable.set)
    try:
        await readable.wait()
    finally:
        loop.remove_reader(descriptor)


class Closed(asyncio.Protocol):
    """Closes a connection at once."""

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        transport.close()
