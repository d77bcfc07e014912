"""Starts a server, runs it, and stops it in order: what `zkpy serve` does.

Start (the parts come from `server.boot`): bind the ports, those for the other members first,
open the data directory, make the core from what it holds, run.  The garbage collector is off.

Stop (SIGTERM, SIGINT, a closed terminal): a leader hands over; then no new connections, clients cut
off, the log batch under way finished, the data directory closed.  It waits for no client: what was
acknowledged is durable.  A second signal ends the process at once.

Halt (a failed disk, a broken invariant): the same, but nothing is finished, and the data
directory is not touched again.
"""

import asyncio
import gc
import logging
import signal
import socket
import sys
from asyncio import FIRST_COMPLETED
from collections.abc import Callable, Coroutine, Iterator, Mapping, Sequence
from contextlib import ExitStack
from datetime import datetime
from functools import partial
from itertools import chain
from typing import TYPE_CHECKING, Final, Protocol

import zkpy
from zkpy.admin import fourletter
from zkpy.admin.commands import find_user
from zkpy.admin.metrics import Metrics
from zkpy.admin.view import ConnectionView, ServerView
from zkpy.base.compiled import BUILD
from zkpy.base.errors import ConfigError, StorageError
from zkpy.config import LOOPBACK, ClientAddress, Config
from zkpy.config.member_lines import is_wildcard
from zkpy.replica.core import Replica
from zkpy.replica.status import Status, Tables, status_of
from zkpy.server import descriptors, signals
from zkpy.server.boot import (
    cannot_listen,
    limits_of,
    read_certificates,
    read_election_keys,
    read_member_logins,
)
from zkpy.server.client_memory import ClientMemory
from zkpy.server.clock import monotonic_ms, monotonic_ns, wall_ms
from zkpy.server.disk.housekeeping import Disk as OtherFiles
from zkpy.server.disk.housekeeping import Housekeeping
from zkpy.server.disk.log_disk import Disk as LogFiles
from zkpy.server.disk.log_disk import LogDisk
from zkpy.server.disk.space import Space
from zkpy.server.driver import Core, Driver
from zkpy.server.listeners import Port, find_etcd_urls
from zkpy.server.members.connections import OtherMembers
from zkpy.server.members.departure import depart, stop_when_removed
from zkpy.server.resources import acquire
from zkpy.server.sites import HttpServer, import_for_start
from zkpy.server.zookeeper.browsers import answer_browser
from zkpy.server.zookeeper.connection_view import reset_connections, show_connection
from zkpy.server.zookeeper.tcp import TcpClients
from zkpy.start import markers
from zkpy.start.data import OpenData, open_storage
from zkpy.start.facts import EtcdStart
from zkpy.start.marker_changes import markers_when_serving
from zkpy.start.moved_ports import with_moved_ports
from zkpy.storage.uring import KernelSync
from zkpy.wire.other_protocols import HTTP
from zkpy.zab.quorum import VoterSet

if TYPE_CHECKING:
    from zkpy.replica.readers.reader import Reader
    from zkpy.server.certificates.contexts import Certificates
    from zkpy.server.etcd.port import EtcdPort
    from zkpy.server.readers.acceptors import Acceptor
    from zkpy.server.readers.supervisor import Readers
    from zkpy.server.zookeeper.tls import TlsPorts

log = logging.getLogger("zkpy.server")
audit_log = logging.getLogger("zkpy.audit")

SWITCH_S: Final = 0.0002
"""How long the log's thread waits for a busy event loop to let it run.  Python's 5 ms is many times
what a sync takes, so under load the disk would mostly wait for the loop."""
EXIT_STOPPED: Final = 0
EXIT_HALTED: Final = 3
PATIENCE_S: Final = 10
"""How long a start may take before the log says why it does."""
COMPLAINT_S: Final = 60
"""How often the log repeats that."""
LOOK_S: Final = 1.0
"""How often a server that waits for others looks whether `zkpy init` lets it go on."""
REMINDER_S: Final = 3600.0
"""How often the log says that ACLs are skipped."""
STOP_TIMEOUT_S: Final = 10.0
"""How long a stop waits for a write that is under way."""

Companion = Callable[["Server"], Coroutine[None, None, None]]
"""A task that runs beside a server, for the process that has started the server."""


def run(
    config: Config,
    open_data: OpenData = open_storage,
    companion: Companion | None = None,
    etcd: EtcdStart | None = None,
) -> int:
    """Serve until a signal or a failure, and return the exit code.

    Raises ConfigError or StorageError if the server cannot start."""
    gc.disable()  # reference counts free all that a server makes: tests check that
    sys.setswitchinterval(SWITCH_S)
    for warning in config.warnings:
        log.warning("%s", warning)
    config = with_moved_ports(config)
    signals.install()
    descriptors.raise_limit()
    certificates, members, web, for_metrics = map(
        read_certificates, (config.tls, config.members_tls, config.web_tls, config.metrics_tls)
    )
    keys, mechanism = read_election_keys(config), read_member_logins(config)
    with ExitStack() as stack:
        own = acquire(config, stack, open_data, etcd)
        if own.plan.warning:
            log.warning("%s", own.plan.warning)
        replica = own.replica
        metrics = Metrics()
        metrics.start.add(monotonic_ns() - own.opened_ns)
        metrics.start_entries.add(own.entries)
        template = None
        if config.readers:
            from zkpy.server.readers.supervisor import (
                fork_template,  # a server without them needs less memory
            )

            open_etcd = prepare_etcd(config, own.http, certificates)
            template = fork_template(
                config.readers, replica, certificates, open_etcd, find_loop_factory()
            )
        import_for_start(own.http, config)  # after the fork: readers need none of it

        async def serve() -> int:
            look: Callable[[], Status] = partial(status_of, replica)
            tables = Tables(replica)
            readers = ensemble = None
            if template is not None:
                from zkpy.server.readers.supervisor import Readers

                readers = Readers(config, replica, metrics, template)
                look, tables = readers.look, readers.tables
            if own.members is not None:
                ensemble = OtherMembers(
                    config, own.members, replica, members, keys, mechanism, own.plan.token
                )
            server = Server(
                config,
                replica,
                own.storage,
                own.clients,
                look,
                own.space,
                ensemble,
                metrics,
                certificates,
                own.secure,
                readers,
            )
            server.open_http(own.http, tables, replica, web, for_metrics)
            tasks = [asyncio.create_task(remind_of_acls())] if config.access.skip_acl else []
            if config.etcd.manages_members:
                tasks.append(asyncio.create_task(stop_when_removed(replica, server.leave)))
            if companion is not None:
                tasks.append(asyncio.create_task(companion(server)))
            code = await server.run()
            for task in tasks:
                task.cancel()
            return code

        runner = stack.enter_context(asyncio.Runner(loop_factory=find_loop_factory()))
        return runner.run(serve())


async def remind_of_acls() -> None:
    """`skipACL` is for a repair, and dangerous if it is forgotten."""
    while True:
        await asyncio.sleep(REMINDER_S)
        log.warning(
            "skipACL is still on: NO ACL PROTECTS ANYTHING: remove it from the settings, and "
            "restart this server"
        )


def find_ending_signals() -> tuple[signal.Signals, ...]:
    """SIGHUP is one of them unless `signals.install` or `nohup` decided otherwise."""
    if signal.getsignal(signal.SIGHUP) is signal.SIG_DFL:
        return signal.SIGTERM, signal.SIGINT, signal.SIGHUP
    return signal.SIGTERM, signal.SIGINT


def prepare_etcd(
    config: Config, ports: list[Port], certificates: "Certificates | None"
) -> "Callable[[Driver, Reader], EtcdPort] | None":
    """What opens the port for etcd's clients in a reader, if there is one.  All readers share the
    memory of the modules."""
    urls = find_etcd_urls(ports)
    if not urls:
        return None
    from zkpy.server.etcd.port import EtcdPort
    from zkpy.server.http.connections import Hub

    own = certificates if config.etcd.tls else None

    def open_port(driver: Driver, reader: "Reader") -> EtcdPort:
        hub = Hub(asyncio.get_running_loop(), config.admin.idle_ms / 1000, driver.memory)
        return EtcdPort(config, own, driver, reader, hub, urls)

    return open_port


def find_loop_factory() -> Callable[[], asyncio.AbstractEventLoop]:
    """Return uvloop's factory where it is installed, which it may not be outside CPython."""
    try:
        import uvloop
    except ImportError:
        return asyncio.new_event_loop
    return uvloop.new_event_loop


def why_waiting(status: Status) -> str:
    """The likely reason why a server serves no clients long after its start."""
    if status.why_idle:
        return status.why_idle
    if not status.silent:
        return "no quorum. Do the files of the other servers lack this one? Their logs may say why"
    return "no vote has come from " + " and ".join(f"server {sid}" for sid in status.silent)


class Disk(LogFiles, OtherFiles, Protocol):
    """The part of `Storage` that a server needs."""

    def has_next_segment(self) -> bool: ...
    def close(self) -> object: ...


class Server:
    """One server, from its first pass to its last.  `run` returns the exit code."""

    def __init__(
        self,
        config: Config,
        core: Core,
        disk: Disk,
        sockets: list[socket.socket],
        look: Callable[[], Status],
        space: Space | None = None,
        ensemble: OtherMembers | None = None,
        metrics: Metrics | None = None,
        certificates: "Certificates | None" = None,
        secure: list[socket.socket] | None = None,
        readers: "Readers | None" = None,
    ) -> None:
        """`sockets` are for plain connections, `secure` for those over TLS."""
        loop = asyncio.get_running_loop()
        self.config = config
        self.core = core
        self.metrics = metrics or Metrics()
        self._started_ms = monotonic_ms()
        self.listening = asyncio.Event()
        self.serving = asyncio.Event()
        """Set when clients can open sessions for the first time."""
        self._loop = loop
        self._disk = disk
        self._sockets = sockets
        self._secure = secure or []
        self._acceptors: Sequence[asyncio.Server | Acceptor] = ()
        """Where plain connections are accepted."""
        self._moving: asyncio.Task[None] | None = None
        self._look = look if ensemble is None else lambda: ensemble.complete(look())
        self._space = space
        self._ensemble = ensemble
        self._readers = readers
        self._ending_signals: tuple[signal.Signals, ...] = ()
        self._http: HttpServer | None = None
        self._tables: Tables | None = None
        self._outcome: asyncio.Future[int] = loop.create_future()
        self.driver = Driver(
            core,
            loop,
            metrics=self.metrics,
            submit=lambda batch: self._log_disk.submit(batch),
            submit_snapshot=lambda step: self._housekeeping.submit_snapshot(step),
            answer=self._answer,
            on_halt=self._halt,
            memory=ClientMemory(limits_of(config).data),
        )
        if config.audit:
            self.driver.audit = audit_log.info
        self._housekeeping = Housekeeping(
            config, disk, self.driver, self.metrics, space, self._disk_failed
        )
        self._log_disk = LogDisk(
            disk,
            loop,
            self.driver.saved,
            self._disk_failed,
            self.metrics,
            config.sync_warning_ms,
            KernelSync.open(),
            self._housekeeping.ask_for_slice,
        )
        self.clients = TcpClients(
            self.driver,
            config.limits,
            self.metrics,
            keepalive=config.tcp_keepalive,
            has_tls=certificates is not None,
        )
        self._certificates = certificates
        self.tls_ports: TlsPorts | None = None
        if certificates is not None:  # most servers need no TLS, and less memory without it
            from zkpy.server.zookeeper import tls

            self.tls_ports = tls.TlsPorts(self.clients, certificates)

    def open_http(
        self,
        ports: list[Port],
        tables: Tables,
        replica: Replica | None = None,
        certificates: "Certificates | None" = None,
        metrics_certificates: "Certificates | None" = None,
    ) -> None:
        """Answer HTTP on these ports, over TLS with these certificates.  The catalog and etcd's API
        need the replica.  Call it before `run`."""
        self._tables = tables
        self._http = HttpServer(
            ports,
            self.config,
            self._view,
            self.driver,
            replica,
            self._readers,
            certificates,
            metrics_certificates,
            self._certificates if self.config.etcd.tls else None,
        )

    async def run(self) -> int:
        """Serve until a signal or a failure."""
        self._loop.set_exception_handler(self.driver.on_loop_error)
        self._ending_signals = find_ending_signals()
        for number in self._ending_signals:
            self._loop.add_signal_handler(number, self.stop, number)
        self._log_disk.start()
        self._housekeeping.start()
        if self._ensemble is not None:
            self._ensemble.membership.move_clients = self._move_clients
            await self._ensemble.start(self.driver)
        if self._readers is not None:
            await self._readers.start(
                self.driver, self._ensemble, self.clients, self._answer, self._serve_alone
            )
        self.driver.start()
        if self._http is not None:
            await self._http.listen()
        if self._space is not None:
            self._space.start(
                self._housekeeping.set_low_space,
                self._disk.has_next_segment,
                self._housekeeping.check_files,
            )
        if self._ensemble is not None:
            # At once: health checks (`ruok`, `isro`) are answered without a quorum, too.
            await self._welcome()
        await self._until_serving()
        if not self._outcome.done():
            if self._ensemble is not None:
                self._note_serving(self._ensemble)
            if self._ensemble is None:
                await self._welcome()
            self.serving.set()
        code = await self._outcome
        self._shut_down(code)
        return code

    def _note_serving(self, ensemble: OtherMembers) -> None:
        config, sid = self.config, ensemble.own.server_id
        changes = markers_when_serving(sid, config.membership, ensemble.voters)
        markers.change(config.data_dir, changes)

    async def _until_serving(self) -> None:
        """Wait until sessions can be opened: clients refused before would come again only later."""
        serving = self._loop.create_future()

        def look() -> None:
            if self._look().mode and not serving.done():
                serving.set_result(None)

        self.driver.after_pass.append(look)
        begun = monotonic_ms()
        self._complaint = self._loop.call_later(PATIENCE_S, self._complain, begun)
        ends = (serving, self._outcome)
        while not (await asyncio.wait(ends, timeout=LOOK_S, return_when=FIRST_COMPLETED))[0]:
            if markers.exists(self.config.data_dir, markers.INITIALIZE):
                self.driver.permit_bootstrap()
        self._complaint.cancel()
        self.driver.after_pass.remove(look)

    def _complain(self, begun: int) -> None:
        waited_s = (monotonic_ms() - begun) // 1000
        log.warning("not serving yet after %d s: %s", waited_s, why_waiting(self._look()))
        self._complaint = self._loop.call_later(COMPLAINT_S, self._complain, begun)

    async def _welcome(self) -> None:
        await self._listen()
        voters = self._ensemble.voters if self._ensemble is not None else None
        log.info("%s", banner(self.config, self.address, voters, self.secure_port))
        if self._http is not None:
            self._http.tell()
        self._audit_own("serverStart", "success")
        self.listening.set()

    def _audit_own(self, operation: str, result: str) -> None:
        if self.driver.audit is not None:
            self.driver.audit(f"user={find_user()}\toperation={operation}\tresult={result}")

    async def _serve_alone(self) -> None:
        """No reader is left."""
        await self._listen()
        if self._http is not None:
            self._http.take_over()

    async def _listen(self) -> None:
        """Accept clients.  The port for TLS may be the only one."""
        config, tls_ports = self.config, self.tls_ports
        limit, taken = descriptors.find_limit(), descriptors.count_open()
        if config.catalog.address is not None:
            taken += descriptors.share_for_port(limit) + descriptors.CATALOG_OTHERS
        if config.etcd.address is not None:
            taken += descriptors.share_for_port(limit)
        if self._readers is not None and not self._readers.is_alone:  # each may open as many
            limit, taken = limit * self._readers.count, taken * self._readers.count
        self.clients.bound_by(limit, taken)
        if config.secure is not None:
            await self._listen_on(self._secure, config.secure, tls_ports, may_be_plain=False)
        if config.client is not None:
            unified = tls_ports if config.port_unification else None
            self._acceptors = await self._listen_on(
                self._sockets, config.client, unified, may_be_plain=True
            )
        if self._certificates is not None:
            self._certificates.start()

    async def _listen_on(
        self,
        sockets: list[socket.socket],
        address: ClientAddress,
        tls_ports: "TlsPorts | None",
        *,
        may_be_plain: bool,
    ) -> "Sequence[asyncio.Server | Acceptor]":
        if self._readers is not None and not self._readers.is_alone:
            return self._readers.listen(
                sockets, self.config.listen_backlog, tls_ports is not None, may_be_plain
            )
        enter = None if tls_ports is None else partial(tls_ports.enter, may_be_plain=may_be_plain)
        try:
            return await self.clients.listen(sockets, self.config.listen_backlog, enter)
        except OSError as why:
            raise ConfigError(cannot_listen(self.config, address, why)) from None

    def _move_clients(self, sockets: list[socket.socket]) -> None:
        """A reconfig gave this server another client port.  Clients that are connected stay."""
        self._moving = self._loop.create_task(self.listen_anew(sockets))

    async def listen_anew(self, sockets: list[socket.socket]) -> None:
        """Accept plain connections on these sockets, in place of the ones before."""
        await self.listening.wait()
        assert self.config.client is not None
        before, (host, port, *_) = self._acceptors, sockets[0].getsockname()
        address = ClientAddress(self.config.client.host and host, port)
        unified = self.tls_ports if self.config.port_unification else None
        try:
            self._acceptors = await self._listen_on(sockets, address, unified, may_be_plain=True)
        except ConfigError as why:
            log.error("the client port stays as it is: %s", why)
            return
        for acceptor in before:
            acceptor.close()
        self._sockets = sockets
        log.info("listening for clients on %s instead", address)

    @property
    def address(self) -> ClientAddress:
        """Where clients connect, with the port that port 0 became; etcd's if ZooKeeper's cannot."""
        address = self.config.client or self.config.secure
        if address is None:
            return self.config.etcd.urls[0].address
        return ClientAddress(address.host, (self._sockets or self._secure)[0].getsockname()[1])

    @property
    def hosts(self) -> ClientAddress:
        """The address that a client on this machine dials."""
        return find_local(self.address)

    @property
    def secure_port(self) -> int | None:
        """The port for TLS, if there is one."""
        return self._secure[0].getsockname()[1] if self._secure else None

    def stop(self, number: int = signal.SIGTERM) -> None:
        self.leave(signal.Signals(number).name)

    def leave(self, why: str) -> None:
        """End in order.  A signal then ends the process at once."""
        for each in self._ending_signals:
            self._loop.remove_signal_handler(each)
        log.info("stopping: %s", why)
        self._audit_own("serverStop", "invoked")
        if isinstance(self.core, Replica):
            depart(self.core, self.driver, partial(self._finish, EXIT_STOPPED))
        else:
            self._finish(EXIT_STOPPED)

    def _finish(self, code: int) -> None:
        self.driver.stop()
        self.clients.stop()
        if self._readers is not None:
            self._readers.stop()
        if self._http is not None:
            self._http.stop()
        if self._ensemble is not None:
            self._ensemble.stop()
        if self._space is not None:
            self._space.stop()
        if self._certificates is not None:
            self._certificates.stop()
        if not self._outcome.done():
            self._outcome.set_result(code)

    def _shut_down(self, code: int) -> None:
        if code != EXIT_STOPPED:  # the data on disk must not be touched again
            return
        ended = [each.stop(STOP_TIMEOUT_S) for each in (self._log_disk, self._housekeeping)]
        if all(ended):
            self._disk.close()
        else:
            log.error(
                "the disk has not finished a write within %d s: exiting without it", STOP_TIMEOUT_S
            )

    # --- failures ---------------------------------------------------------------

    def _halt(self, why: str) -> None:
        log.critical("halting: %s", why)
        self._finish(EXIT_HALTED)

    def _disk_failed(self, failure: BaseException) -> None:
        if not self.driver.stopped:
            known = isinstance(failure, StorageError)  # its text says all
            log.critical("the disk failed: %s", failure, exc_info=None if known else failure)
            self.driver.halt("writes can no longer be made durable")

    # --- admin ------------------------------------------------------------------

    def _answer(self, word: str) -> Iterator[bytes]:
        config = self.config
        if word == HTTP:
            return iter((answer_browser(config),))
        return fourletter.answer(
            word, self._view(), config.four_letter_words, config.read_only_mode
        )

    def _view(self) -> ServerView:
        status, now, wall = self._look(), monotonic_ms(), wall_ms()
        return ServerView(
            status,
            self.metrics,
            now - self._started_ms,
            self.config,
            partial(self._list_connections, status, wall - now),
            self.address.port if self._sockets else -1,
            wall,
            now,
            self._tables,
            lambda: self._housekeeping.usage.snapshot,
            lambda: self._housekeeping.usage.sizes,
            self._reset_stats,
            self._reset_connections,
            self.secure_port,
            self._count_handshakes(),
            volume=lambda: self._housekeeping.usage.volume,
            earliest_point_ms=self._housekeeping.usage.earliest_point_ms,
            expiries=self._find_expiries,
        )

    def _find_expiries(self) -> Mapping[str, datetime]:
        if self.config.tls is None and self.config.members_tls is None:
            return {}
        from zkpy.server.certificates.contexts import EXPIRIES

        return EXPIRIES

    def _count_handshakes(self) -> int:
        own = self.tls_ports.handshakes if self.tls_ports is not None else 0
        return own if self._readers is None else own + self._readers.figures.handshakes

    def _list_connections(self, status: Status, to_wall_ms: int) -> Iterator[ConnectionView]:
        own = self._show_connections(status, to_wall_ms)
        return own if self._readers is None else chain(own, self._readers.figures.connections())

    def _show_connections(self, status: Status, to_wall_ms: int) -> Iterator[ConnectionView]:
        for known in status.links():
            link = self.driver.link(known.id)
            if link is not None:
                yield show_connection(link, known, to_wall_ms)

    def _reset_stats(self) -> None:
        status = self._look()
        self.metrics.reset(status.packets_received, status.packets_sent)
        self.core.reset_counts()

    def _reset_connections(self) -> None:
        reset_connections(self.driver, self._look().links())
        if self._readers is not None:
            self._readers.inquiries.reset_connections()


def find_local(address: ClientAddress) -> ClientAddress:
    return ClientAddress(LOOPBACK if is_wildcard(address.host) else address.host, address.port)


def banner(
    config: Config, address: ClientAddress, voters: VoterSet | None, secure_port: int | None = None
) -> str:
    hosts = find_local(address)
    also = f", with TLS on port {secure_port}" if secure_port not in (None, address.port) else ""
    how = ", use_ssl=True" if config.client is None else ""
    has_port = config.client or config.secure
    hint = f'; connect with kazoo: KazooClient("{hosts}"{how})' if has_port else ""
    return (
        f"zkpy {zkpy.__version__} ({BUILD}) {describe_place(config.server_id, voters)} "
        f"{address}{also}, data in {config.data_dir}{hint}"
    )


def describe_place(server_id: int | None, voters: VoterSet | None) -> str:
    """Describe the server's part in its ensemble, up to the address where it serves."""
    if voters is None:
        return "serving on"
    ids = voters.voters()
    if ids == [server_id]:
        return f"server {server_id}, the only voter, listening on"
    if server_id in ids:
        part = "one of"
    elif server_id in voters.everyone():
        part = "observer of"
    else:
        part = "not a member of the ensemble of"
    return f"server {server_id}, {part} {len(ids)} voter{'s' * (len(ids) > 1)}, listening on"
