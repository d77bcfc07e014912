"""`zkpy register -- COMMAND`: run a program, and register it as a service while it is healthy."""

import contextlib
import json
import logging
import os
import queue
import signal
import socket
import subprocess
import sys
import threading
import time
import urllib.request
from collections.abc import Callable
from functools import partial
from http.client import HTTPException
from types import FrameType
from typing import Final
from urllib.parse import urlsplit

import attrs
import click
from kazoo.client import KazooClient
from kazoo.exceptions import KazooException
from kazoo.hosts import collect_hosts

from zkpy.base.hosts import check_host, is_any_address
from zkpy.cli.child import (
    ENDING,
    EXIT_SIGINT,
    OTHERS,
    check_command,
    end_by_sigint,
    pass_on,
    refuse,
    take_next,
    tell,
    wait_for,
)
from zkpy.cli.formatting import append_to_files
from zkpy.cli.numbers import Number, Whole
from zkpy.cli.recipe_client import Connection, connection_options
from zkpy.cli.refusals import explain
from zkpy.recipes.registry import ServiceInstance, ServiceRegistration
from zkpy.recipes.registry.instance import check_name, encode, new_id
from zkpy.recipes.shared.wait import TimeUp

STARTING_S: Final = 0.1
"""The first pause between two checks.  Each further one is twice as long, up to --interval."""
PATIENCE_S: Final = 5.0
"""How long a start may take before the reason is told."""
DEREGISTER_S: Final = 2.0
"""How long a stop waits until the server confirms that the instance is gone."""
REGISTERED: Final = "registered"
UNDER_SYSTEMD: Final = "INVOCATION_ID"
"""systemd sets this variable for each unit."""
ADVICE: Final = (
    "systemd sends SIGTERM to every process of a unit, unless the unit has KillMode=mixed"
)
FROM_TERMINAL: Final = (signal.SIGINT, signal.SIGQUIT, signal.SIGWINCH)
"""A terminal sends these to all programs in the foreground."""

Check = Callable[[], None]
"""Raises OSError or HTTPException with the reason if the program is not healthy."""


def _parse_name(_: click.Context, __: click.Parameter, text: str | None) -> str | None:
    try:
        return text and check_name(text)
    except ValueError as why:
        raise click.BadParameter(str(why)) from None


def _parse_base(_: click.Context, __: click.Parameter, path: str) -> str:
    try:
        check_name(path.removeprefix("/"))
    except ValueError:
        raise click.BadParameter(f"{path!r} is not a path such as /services") from None
    return path


def _parse_address(_: click.Context, __: click.Parameter, text: str | None) -> str | None:
    if text is None:
        return None
    if "://" in text:
        raise click.BadParameter(f"{text} is a URL: name only its host, and the port with --port")
    try:
        host = check_host(text.removeprefix("[").removesuffix("]"))
    except ValueError as why:
        raise click.BadParameter(str(why)) from None
    if is_any_address(host):
        raise click.BadParameter(f"{text} stands for all addresses of a machine: name one")
    return host


def _parse_meta(_: click.Context, __: click.Parameter, texts: tuple[str, ...]) -> dict[str, str]:
    parts = [text.partition("=") for text in texts]
    if not all(key and sign for key, sign, _ in parts):
        raise click.BadParameter("KEY=VALUE is expected, for example version=2")
    return {key: value for key, _, value in parts}


def _parse_check(_: click.Context, __: click.Parameter, url: str | None) -> str | None:
    if url is None:
        return None
    try:
        parts = urlsplit(url)
        is_whole = bool(parts.hostname) and (parts.scheme != "tcp" or parts.port is not None)
    except ValueError as why:
        raise click.BadParameter(f"{url}: {why}") from None
    if parts.scheme not in ("http", "https", "tcp") or not is_whole:
        raise click.BadParameter(
            f"{url}: expected http://HOST:PORT/PATH, https://... or tcp://HOST:PORT"
        )
    return url


@click.command(
    short_help="Run a program, and register it while it is healthy.",
    context_settings={"allow_interspersed_args": False},
)
@click.option(
    "--name", required=True, callback=_parse_name, metavar="NAME", help="The service's name."
)
@click.option(
    "--port", required=True, type=Whole(1, 65535), metavar="PORT", help="Where the program listens."
)
@click.option(
    "--check",
    metavar="URL",
    callback=_parse_check,
    help="The program is healthy while this URL answers with a status of 2xx, or tcp://HOST:PORT "
    "accepts connections. Default: while its port on this machine does.",
)
@click.option(
    "--interval",
    type=Number(0.1),
    default=2,
    show_default=True,
    metavar="SECONDS",
    help="Pause between two checks, and the longest time that one may take.",
)
@click.option(
    "--address",
    callback=_parse_address,
    metavar="HOST",
    help="Where callers find this machine. Default: the address that it uses towards the server.",
)
@click.option(
    "--id",
    callback=_parse_name,
    metavar="ID",
    help="The instance's id. Default: a new one for each start.",
)
@click.option("--tag", "tags", multiple=True, metavar="TAG", help="A tag. Repeatable.")
@click.option(
    "--meta", multiple=True, callback=_parse_meta, metavar="KEY=VALUE", help="Metadata. Repeatable."
)
@click.option(
    "--drain",
    type=Number(0),
    default=2,
    show_default=True,
    metavar="SECONDS",
    help="Pause between deregistering and passing SIGTERM on, in which callers move away.",
)
@click.option(
    "--base",
    default="/services",
    show_default=True,
    callback=_parse_base,
    metavar="PATH",
    help="The znode above all services.",
)
@connection_options
@click.argument("command", metavar="-- COMMAND", nargs=-1, required=True, type=click.UNPROCESSED)
def register(
    name: str,
    port: int,
    check: str | None,
    interval: float,
    address: str | None,
    id: str | None,
    tags: tuple[str, ...],
    meta: dict[str, str],
    drain: float,
    base: str,
    connection: Connection,
    command: tuple[str, ...],
) -> None:
    """Run COMMAND, register it as an instance of a service while it is healthy, and exit with its
    code.

    On SIGTERM the instance is deregistered first, and the program gets the signal after --drain
    seconds. A second signal is passed on at once. COMMAND also runs while no server answers.
    """
    check_command(command[0])
    metadata = {**meta, "tags": json.dumps(tags)} if tags else meta
    try:
        instance = ServiceInstance(name, address, port, id or new_id())
        if metadata:
            instance = instance.with_metadata(**metadata)
        encode(instance)
    except ValueError as why:
        raise click.UsageError(str(why)) from None
    append_to_files()
    announcement = Announcement(
        connection.make_client(),
        base,
        instance,
        partial(own_address, connection.server),
        make_check(check or f"tcp://localhost:{port}", interval),
        interval,
    )
    sys.exit(Run(command, announcement, drain).run())


def own_address(servers: str) -> str:
    """The address that this machine uses towards the first of HOST:PORT[,...] that resolves.
    Nothing is sent there.  Raises OSError."""
    for host, port in collect_hosts(servers)[0]:
        with contextlib.suppress(socket.gaierror):
            family, kind, *_, target = socket.getaddrinfo(host, port, type=socket.SOCK_DGRAM)[0]
            with socket.socket(family, kind) as probe:
                probe.connect(target)
                return str(probe.getsockname()[0])
    raise OSError(f"no name in {servers} resolves")


def make_check(url: str, timeout_s: float) -> Check:
    parts = urlsplit(url)

    def connect() -> None:
        socket.create_connection((parts.hostname, parts.port), timeout_s).close()

    def get() -> None:
        with opener.open(url, timeout=timeout_s):
            pass

    if parts.scheme == "tcp":
        return connect
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    return get


class Reasons(logging.Handler):
    """Keeps why a registration has failed, in place of a traceback at each try."""

    def __init__(self) -> None:
        super().__init__()
        self.last = ""

    def emit(self, record: logging.LogRecord) -> None:
        why = record.exc_info[1] if record.exc_info else None
        self.last = explain(why) if isinstance(why, KazooException) else record.getMessage()


@attrs.define
class Announcement:
    """Registers the instance once it is healthy, and takes it out of service while it is not."""

    client: KazooClient
    base: str
    instance: ServiceInstance
    find_address: Callable[[], str]
    """Finds the instance's address if it has none.  Raises OSError."""
    check: Check
    interval_s: float
    _registration: ServiceRegistration | None = None
    _is_healthy: bool = True
    """What the registration says."""
    _reasons: Reasons = attrs.field(factory=Reasons)
    _ended: threading.Event = attrs.field(factory=threading.Event)
    _lock: threading.Lock = attrs.field(factory=threading.Lock)
    """Held to begin the registration and to end it: else it could begin after its end."""

    def start(self) -> None:
        recipes = logging.getLogger("zkpy.recipes")
        recipes.addHandler(self._reasons)
        recipes.propagate = False
        self.client.start_async()
        threading.Thread(target=self._run, daemon=True).start()

    def _run(self) -> None:
        """Check again and again, and tell what has changed; a program may take a while to start."""
        told, begun, pause_s = "", time.monotonic(), STARTING_S
        while not self._ended.wait(pause_s):
            state, why = self._step()
            # A reason that came meanwhile is told after the next step.
            is_clear = state == REGISTERED or (bool(why) and why == self._reasons.last)
            if state != told and (is_clear or time.monotonic() > begun + PATIENCE_S):
                told = state
                tell(f"{state}: {why}" if why else state)
            pause_s = min(2 * pause_s, self.interval_s)

    def _step(self) -> tuple[str, str]:
        """Returns what is known of the instance, and why it is not registered."""
        try:
            self.check()
            why = ""
            if self._registration is None:
                self._register()
        except (OSError, HTTPException) as failure:
            why = str(failure) or type(failure).__name__
        registration = self._registration
        if registration is None:
            return "not registered yet", why
        if self._is_healthy != (not why):
            self._is_healthy = not why
            registration.put_in_service(self._is_healthy)
        if why:
            return "out of service", why
        if registration.present:
            self._reasons.last = ""
            return REGISTERED, registration.instance.endpoint
        return "waiting", self._reasons.last or "no connection to a server"

    def _register(self) -> None:
        """Raises OSError."""
        address = self.instance.address or self.find_address()
        instance = attrs.evolve(self.instance, address=address)
        with self._lock:
            if not self._ended.is_set():
                self._registration = ServiceRegistration(self.client, self.base, instance)
                with contextlib.suppress(TimeUp):  # it goes on by itself
                    self._registration.register(0, patient=True)

    def end(self) -> bool:
        """Deregister; returns whether callers may know the instance.  Without a connection, it goes
        with its session."""
        with self._lock:
            self._ended.set()
        if self._registration is not None:
            self._registration.deregister(DEREGISTER_S)
        return self._registration is not None

    def close(self) -> None:
        self.end()
        self.client.stop()
        self.client.close()


@attrs.define
class Run:
    """The program, and the signals that it gets."""

    command: tuple[str, ...]
    announcement: Announcement
    drain_s: float
    _news: "queue.SimpleQueue[int | None]" = attrs.field(factory=queue.SimpleQueue)
    """Numbers of signals; None: the program has ended."""
    _code: int = 0
    """The program's exit code."""
    _caught_signals: set[int] = attrs.Factory(set)

    def run(self) -> int:
        """Run the program, and return its exit code."""
        for each in (*ENDING, *OTHERS):
            signal.signal(each, self._note)
        try:
            child = subprocess.Popen(self.command)
        except OSError as why:
            refuse(f"cannot run {self.command[0]}: {why.strerror}")
        threading.Thread(target=self._wait_for, args=(child,), daemon=True).start()
        self.announcement.start()
        is_ending = False
        while (number := take_next(self._news)) is not None:
            if number in ENDING and not is_ending:
                is_ending = True
                if self.announcement.end() and not is_from_terminal(number):
                    self._drain()
            if not is_from_terminal(number):
                pass_on(number, child)
        self.announcement.close()
        if self._code == EXIT_SIGINT and signal.SIGINT in self._caught_signals:
            end_by_sigint()
        return self._code

    def _note(self, number: int, frame: FrameType | None) -> None:
        self._caught_signals.add(number)
        self._news.put(number)

    def _wait_for(self, child: "subprocess.Popen[bytes]") -> None:
        self._code = wait_for(child)
        self._news.put(None)

    def _drain(self) -> None:
        """Wait until callers have moved away; a further signal, or the program's end, ends that."""
        tell(f"deregistered; the program gets the signal in {self.drain_s:g} s")
        with contextlib.suppress(queue.Empty):
            news = take_next(self._news, self.drain_s)
            if news is None and UNDER_SYSTEMD in os.environ:
                tell(f"the program got the signal at once: {ADVICE}")
            self._news.put(news)


def is_from_terminal(number: int) -> bool:
    """Whether the program has got the signal already."""
    try:
        return number in FROM_TERMINAL and os.tcgetpgrp(0) == os.getpgrp()
    except OSError:  # there is no terminal
        return False
