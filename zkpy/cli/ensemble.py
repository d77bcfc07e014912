"""`zkpy ensemble`: a whole ensemble in one terminal, to try things out.

Each server is a `zkpy serve` process with a directory and a zoo.cfg of its own, as on separate
machines.  When all of them serve, it says where, and how to kill one.  Of the log before that, it
shows warnings only.  Log lines begin with the number of their server.  Ctrl-C stops all of them.

A server that cannot start ends the whole, with its reason as the last line.  One that is killed
later does not: that is what an ensemble is there to try.

The data stays, and the same command continues with it, if need be on other peer ports: addresses
are configuration.  The voters are part of the data, so another number of voters is refused: a
server that is only added in zoo.cfg gets no vote.

`-D` adds a line to each zoo.cfg.  A port counts up from server to server.
"""

import contextlib
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Collection, Iterable, Sequence
from pathlib import Path
from queue import SimpleQueue
from types import FrameType
from typing import Final

import attrs
import click

from zkpy import config as configs
from zkpy.base import config_values
from zkpy.base.config_keys import KEYS, present_name
from zkpy.base.errors import ConfigError
from zkpy.base.hosts import join_address
from zkpy.base.words import counted
from zkpy.cli.child import take_next
from zkpy.cli.client.security import PLAIN
from zkpy.cli.formatting import append_to_files
from zkpy.cli.numbers import Whole
from zkpy.cli.serve import EXIT_NOT_YET, EXIT_REFUSED
from zkpy.cli.status import ask_all
from zkpy.config import Config, Setting
from zkpy.config.given import Given, is_member
from zkpy.config.http import PROMETHEUS
from zkpy.config.member_lines import is_wildcard
from zkpy.config.properties import write_property
from zkpy.embedded.process import STOP_S, reap, spawn
from zkpy.server.sockets import bind_one, place
from zkpy.storage.identity import IDENTITY_NAME
from zkpy.testing.realserver import ZKPY, free_ports

DIRECTORY: Final = "zkpy-ensemble"
LOOK_S: Final = 0.2
LOOPBACK: Final = configs.LOOPBACK
ADMIN: Final = "admin.serverPort"
NOT_SHARED: Final = {
    "clientPort": "use --port",
    **dict.fromkeys(("dataDir", "dataLogDir"), "use --dir"),
    **dict.fromkeys(("etcdListenUrls", "etcdAdvertisedUrls", "etcdMetricsUrls"), "use etcdPort"),
    **dict.fromkeys(("serverId", "peerType", "dynamicConfigFile"), "use --size and --observers"),
    **dict.fromkeys(("clientPortAddress", "etcdName"), "leave it out"),
}
"""The keys that `-D` cannot set for all servers, and what to do instead."""


@attrs.define
class Server:
    number: int
    directory: Path
    client_port: int
    quorum_port: int
    election_port: int
    observer: bool
    ports: dict[str, int]
    """Key of zoo.cfg -> each of its other ports."""
    shared: Sequence[Setting]
    """The settings of `-D` that are no ports."""

    @property
    def admin_port(self) -> int:
        return self.ports[ADMIN]

    @property
    def line(self) -> str:
        role = "observer" if self.observer else "participant"
        return (
            f"server.{self.number}={LOOPBACK}:{self.quorum_port}:{self.election_port}:{role};"
            f"{LOOPBACK}:{self.client_port}"
        )

    @property
    def config(self) -> Path:
        return self.directory / "zoo.cfg"

    @property
    def data(self) -> Path:
        return self.directory / "data"


@click.command(short_help="Run an ensemble on this machine, to try it.")
@click.option(
    "--size",
    type=Whole(1, 9),
    default=3,
    metavar="N",
    help="The number of voters, up to 9; default 3.",
)
@click.option(
    "--observers",
    type=Whole(0, 9),
    default=0,
    metavar="N",
    help="The number of members without a vote, up to 9; default 0.",
)
@click.option(
    "--port",
    type=Whole(1, 65000),
    default=configs.CLIENT_PORT,
    metavar="PORT",
    help=f"The first server's client port; default {configs.CLIENT_PORT}. The others count up.",
)
@click.option(
    "--dir",
    "directory",
    metavar="DIR",
    default=DIRECTORY,
    help=f"The directory for the servers' data; default ./{DIRECTORY}.",
)
@click.option(
    "-D",
    "properties",
    metavar="KEY=VALUE",
    multiple=True,
    help="Set a key of zoo.cfg for all servers. A port is that of the first server; the others "
    "count up. Repeatable.",
)
def ensemble(
    size: int, observers: int, port: int, directory: str, properties: tuple[str, ...]
) -> None:
    """Run an ensemble on this machine until Ctrl-C, to try things out.

    \b
    With ports for the clients of etcd and Consul:
        zkpy ensemble -D etcdPort=2379 -D consulPort=8500
    """
    settings = [configs.option_setting(each) for each in properties]
    servers = plan_servers(Path(directory).absolute(), size, observers, port, settings)
    refusal = find_refusal(servers)
    if refusal is not None:
        click.echo(f"zkpy: {refusal}", err=True)
        sys.exit(1)
    for server in servers:
        write_files(server, servers)
    append_to_files()
    click.echo(f"starting {counted(len(servers), 'server')}, with the data in {directory}")
    with Running(servers) as running:
        if running.wait_until_ready():
            click.echo(describe(servers, running.processes))
            running.show_all()
        why = running.wait()
    if why:
        click.echo(f"zkpy: {why}", err=True)
        sys.exit(1)


def find_refusal(servers: list[Server]) -> str | None:
    """The reason why the servers cannot use their ports or the existing data; None if they can."""
    for server in servers:
        options = {f"-D {key}": port for key, port in server.ports.items()}
        for option, port in {"--port": server.client_port, **options}.items():
            try:
                bind_one(*place(LOOPBACK, port)).close()
            except OSError as why:
                return f"port {port}: {why.strerror}: choose others with {option}"
    first = servers[0]
    if not (first.config.is_file() and (first.data / IDENTITY_NAME).exists()):
        return None
    try:
        voters = configs.load(str(first.config)).membership.voters
    except ConfigError:  # it is rewritten below, and does not describe the data
        return None
    if voters == [server.number for server in servers if not server.observer]:
        return None
    return (
        f"{first.directory.parent} has the data of an ensemble with "
        f"{counted(len(voters), 'voter')}; use --size {len(voters)} to continue it, "
        "or --dir to create another one"
    )


def plan_servers(
    directory: Path, size: int, observers: int, port: int, settings: Sequence[Setting] = ()
) -> list[Server]:
    """Client ports count up from `port`; peer ports are free ones that no other program gets."""
    count = size + observers
    given = check_settings(settings)
    ports = count_up([each for each in given if is_port(each)], port, count)
    named = {*range(port, port + count)}.union(*ports.values())
    peers = free_ports(2 * count)
    while not named.isdisjoint(peers):
        peers = free_ports(2 * count)
    ports.setdefault(ADMIN, free_admin_ports(count, named.union(peers)))
    return [
        Server(
            number=i + 1,
            directory=directory / f"server-{i + 1}",
            client_port=port + i,
            quorum_port=peers[2 * i],
            election_port=peers[2 * i + 1],
            observer=i >= size,
            ports={key: numbers[i] for key, numbers in ports.items()},
            shared=[each for each in given if not is_port(each)],
        )
        for i in range(count)
    ]


def check_settings(settings: Sequence[Setting]) -> list[Setting]:
    """The settings that count.  Raises ConfigError for one that the servers cannot share."""
    given = Given.of(settings, "-D")
    for name, setting in given.lines.items():
        remedy = NOT_SHARED.get("serverId" if is_member(setting) else name)
        if remedy is not None:
            raise setting.error(f"`zkpy ensemble` does not take this key: {remedy}")
    if "tls.certFile" in given.lines:
        raise given.error("tls.certFile", "`zkpy ensemble` needs client ports without TLS")
    if given.value("metricsProvider.className") == PROMETHEUS:
        given.imply(Setting("metricsProvider.httpHost", LOOPBACK, "default"))
        if "metricsProvider.httpsPort" not in given.lines:
            plain = KEYS["metricsProvider.httpPort"]
            given.imply(Setting(plain.name, plain.default, "default"))
    return list(given.lines.values())


def is_port(setting: Setting) -> bool:
    return setting.key in KEYS and KEYS[setting.key].parse is config_values.port


def count_up(settings: Iterable[Setting], client_port: int, count: int) -> dict[str, list[int]]:
    """Key -> its port on each server.  Raises ConfigError if two uses would have one port."""
    uses = dict.fromkeys(range(client_port, client_port + count), "--port")
    found = {}
    for setting in settings:
        first = setting.read(config_values.port)
        ports = [*range(first, first + count)] if first else free_ports(count)
        needs = f"the servers need the ports {ports[0]} to {ports[-1]}"
        if ports[-1] > 65535:
            raise setting.error(f"{needs}, and the highest port is 65535")
        for port in ports:
            if uses.setdefault(port, setting.key) != setting.key:
                raise setting.error(f"{needs}, and {uses[port]} needs {port} too: choose others")
        found[present_name(setting.key)] = ports
    return found


def free_admin_ports(count: int, others: Collection[int]) -> list[int]:
    """Free ports that are not in `others`, from the default one on."""
    found: list[int] = []
    for number in range(configs.ADMIN_PORT, 65536):
        if len(found) == count:
            break
        if number in others:
            continue
        with contextlib.suppress(OSError):  # in use
            bind_one(*place(LOOPBACK, number)).close()
            found.append(number)
    return found


def write_files(server: Server, servers: list[Server]) -> None:
    data = server.data
    data.mkdir(parents=True, exist_ok=True)
    (data / "myid").write_text(f"{server.number}\n")
    values = {
        "tickTime": 2000,
        "initLimit": 10,
        "syncLimit": 5,
        "dataDir": data,
        "4lw.commands.whitelist": "*",
        **server.ports,
        **{each.key: each.value for each in server.shared},
    }
    lines = [
        "# Written by `zkpy ensemble` at each start.",
        *(write_property(key, str(value)) for key, value in values.items()),
        *(each.line for each in servers),
    ]
    server.config.write_text("\n".join([*lines, ""]))


def describe(servers: list[Server], processes: list[int]) -> str:
    """Tell what runs, and what to try."""
    last = servers[-1]
    config = configs.load(str(last.config))
    admin, hosts, lines = config.admin, find_hosts(config), []
    for server, process in zip(servers, processes, strict=True):
        line = f"  server {server.number}  {LOOPBACK}:{server.client_port}  process {process}"
        if ADMIN in hosts and admin.enabled and admin.console:
            scheme = "https" if admin.only_https else "http"
            line += f"  {scheme}://{join_address(hosts[ADMIN], server.admin_port)}/"
        lines.append(line + "  (observer)" * server.observer)
    for key in (each for each in last.ports if each != ADMIN and each in hosts):
        addresses = ",".join(join_address(hosts[key], server.ports[key]) for server in servers)
        lines.append(f"{f'{key}:':19} {addresses}")
    return "\n".join(
        [
            "the ensemble is ready:",
            *lines,
            f"connect with kazoo: KazooClient({hosts_of(servers)!r})",
            f"show the roles:     zkpy status {hosts_of(servers)}",
            f"kill a server:      kill -9 {processes[-1]}",
            f"start it again:     zkpy serve {last.config}",
            "Ctrl-C stops all.",
        ]
    )


def find_hosts(config: Config) -> dict[str, str]:
    """The key of each open port -> the host at which this machine reaches it."""
    addresses = {
        ADMIN: config.admin.address,
        "secureClientPort": config.secure,
        "etcdPort": config.etcd.address,
        "consulPort": config.catalog.address,
        "consulDnsPort": config.catalog.dns,
        "metricsProvider.httpPort": config.admin.metrics,
        "metricsProvider.httpsPort": config.admin.secure_metrics,
    }
    return {
        key: LOOPBACK if is_wildcard(address.host) else address.host
        for key, address in addresses.items()
        if address is not None
    }


def hosts_of(servers: list[Server]) -> str:
    return ",".join(f"{LOOPBACK}:{server.client_port}" for server in servers)


class Running:
    """The server processes; leaving the block stops them."""

    def __init__(self, servers: list[Server]) -> None:
        self._servers = servers
        self._children: list[subprocess.Popen[bytes]] = []
        self._readers: list[threading.Thread] = []
        # Unlike an Event it can be set in a signal handler.
        self._ends: SimpleQueue[str] = SimpleQueue()
        self._alive = len(servers)
        self._lock = threading.Lock()
        self._held: list[str] | None = []
        """Lines of the log that matter only if the start fails; None after the start."""

    def __enter__(self) -> "Running":
        for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
            signal.signal(number, self._on_signal)
        for server in self._servers:
            self._start(server)
        return self

    def _on_signal(self, number: int, frame: FrameType | None) -> None:
        self._ends.put("")

    def _start(self, server: Server) -> None:
        child = spawn([*ZKPY, str(server.config)])
        reader = threading.Thread(target=self._follow, args=(server.number, child), daemon=True)
        reader.start()
        self._children.append(child)
        self._readers.append(reader)

    def _follow(self, number: int, child: subprocess.Popen[bytes]) -> None:
        assert child.stdout is not None
        line = ""
        for line in (each.decode(errors="replace") for each in child.stdout):
            self._show(f"{number} | {line.rstrip()}", is_needed=" INFO " not in line)
        code = child.wait()
        self.show_all(first=code != 0)
        click.echo(f"{number} | ended with code {code}", err=True)
        with self._lock:
            self._alive -= 1
            if code in (EXIT_REFUSED, EXIT_NOT_YET):
                said = line.removeprefix("zkpy: ").rstrip()
                self._ends.put(f"server {number} did not start: {said}")
            elif not self._alive:
                self._ends.put("no server is left")

    def _show(self, line: str, *, is_needed: bool) -> None:
        with self._lock:
            if self._held is None or is_needed:
                click.echo(line, err=True)
            else:
                self._held.append(line)

    def show_all(self, *, first: bool = False) -> None:
        """Show all lines from now on; with `first`, those before, too."""
        with self._lock:
            held, self._held = self._held or [], None
        for line in held if first else ():
            click.echo(line, err=True)

    @property
    def processes(self) -> list[int]:
        return [child.pid for child in self._children]

    def wait_until_ready(self) -> bool:
        """Wait until all servers serve; False if there is a reason to end before."""
        places = [(LOOPBACK, server.client_port) for server in self._servers]
        while self._ends.empty():
            if all(found.serves for found in ask_all(places, PLAIN)):
                return True
            time.sleep(LOOK_S)
        return False

    def wait(self) -> str:
        """Wait for the end, and return its reason; none after a signal."""
        return take_next(self._ends)

    def __exit__(self, *failure: object) -> None:
        for child in self._children:
            child.terminate()
        for child in self._children:
            reap(child)
        for reader in self._readers:
            reader.join(STOP_S)
