"""Real servers on loopback, each in a process of its own, for tests of clients.

A `RealServer` is a directory and a port that stay, and processes that come and go: it can be killed
and started again under its clients. By default it runs `zkpy serve`; any command that takes a
zoo.cfg as its last argument will do, so Apache ZooKeeper runs behind the same interface
(`tests/recipes/servers.py`).
"""

import atexit
import contextlib
import random
import signal
import socket
import struct
import subprocess
import sys
import threading
import time
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Final, Self

import attrs

from zkpy.embedded.process import end as end
from zkpy.embedded.process import spawn
from zkpy.server.sockets import bind_one

HOST: Final = "127.0.0.1"
START_S: Final = 60.0
POLL_S: Final = 0.02
FIRST_PORT: Final = 10_000
LAST_PORT: Final = 20_999
"""tests/conformance uses the ports from 21000 on."""
PORTS_PER_BLOCK: Final = 50
ZKPY: Final = (sys.executable, "-m", "zkpy", "serve")
AS_ZOOKEEPER: Final = ("failoverTimeout=0", "failoverKeepsClients=false")
"""Tests count on a disconnection when they kill a leader."""
_CONFIG: Final = """\
tickTime={tick_ms}
initLimit=10
syncLimit=5
dataDir={data}
clientPort={port}
clientPortAddress=127.0.0.1
maxClientCnxns=0
preAllocSize=4096
4lw.commands.whitelist=*
"""
_CONNECT: Final = struct.pack(">iiqiqi16s?", 45, 0, 0, 10000, 0, 16, b"", False)
_CLOSE: Final = struct.pack(">iii", 8, 1, -11)


class ServerNotServing(Exception):
    """The process ended, or opened no session in time; the text has the end of its log."""


@attrs.define
class RealServer:
    """One server; `start` it, and `stop` it in the end. Also a context manager."""

    directory: Path
    """An existing directory for data, zoo.cfg and log."""
    command: Sequence[str] = ZKPY
    """The path of zoo.cfg is added as its last argument."""
    number: int = 0
    """The N of `server.N`, or 0 for a standalone server."""
    tick_ms: int = 2000
    """The server's `tickTime`.  A session's timeout is at least twice as long."""
    more: str = ""
    """More lines for zoo.cfg."""
    port: int = attrs.field(factory=lambda: free_ports(1)[0])
    process: subprocess.Popen[bytes] | None = None

    @property
    def hosts(self) -> str:
        return f"{HOST}:{self.port}"

    @property
    def log(self) -> Path:
        """The file with the server's log."""
        return self.directory / f"server-{self.number}.log"

    def start(self, wait: bool = True) -> None:
        """Start a process on the existing data, and wait until it opens sessions."""
        if self.process is not None:
            raise RuntimeError("the server was started before: stop() it first")
        self.process = self._spawn([*self.command, str(self._write_config())])
        if wait:
            self.wait()

    def _spawn(
        self, command: Sequence[str], handed: Sequence[int] = (), group: int | None = None
    ) -> subprocess.Popen[bytes]:
        """By default Ctrl-C reaches the process, since ZooKeeper does not end with its parent."""
        with self.log.open("ab") as out:
            return spawn(command, out, handed, group)

    def _write_config(self) -> Path:
        data = self.directory / f"data-{self.number}"
        data.mkdir(exist_ok=True)
        if self.number:
            (data / "myid").write_text(f"{self.number}\n")
        config = self.directory / f"zoo-{self.number}.cfg"
        text = _CONFIG.format(data=data, port=self.port, tick_ms=self.tick_ms)
        if "admin.enableServer=true" not in self.more.splitlines():
            text += "admin.enableServer=false\n"
        config.write_text(text + self.more)
        return config

    def wait(self) -> None:
        """Wait until the server opens sessions."""
        deadline = time.monotonic() + START_S
        while not self.serves():
            ended = self.process is None or self.process.poll() is not None
            if ended or time.monotonic() > deadline:
                raise ServerNotServing(self.log.read_text(errors="replace")[-3000:])
            time.sleep(POLL_S)

    def serves(self) -> bool:
        """Whether the server opens sessions."""
        return opens_session(self.port)

    def ask(self, word: str) -> str:
        """Send a four-letter word and return the answer."""
        with socket.create_connection((HOST, self.port), START_S) as s:
            s.sendall(word.encode())
            return b"".join(iter(lambda: s.recv(65536), b"")).decode()

    def stop(self, how: int = signal.SIGTERM) -> None:
        """End the process, if there is one; its data stays."""
        if self.process is None:
            return
        process, self.process = self.process, None
        end(process, how)

    def kill(self) -> None:
        """End the process with SIGKILL, as in a crash.  Its data stays for the next `start`."""
        self.stop(signal.SIGKILL)

    def restart(self) -> None:
        """Kill the process as in a crash, and start it again."""
        self.kill()
        self.start()

    def __enter__(self) -> "RealServer":
        self.start()
        return self

    def __exit__(self, *failure: object) -> None:
        self.stop()


def opens_session(port: int) -> bool:
    """Whether the server there opens a session, which is closed again."""
    with contextlib.suppress(OSError, struct.error):  # noqa: SIM117
        with socket.create_connection((HOST, port), 1) as s, s.makefile("rb") as answers:
            s.sendall(_CONNECT)
            answer = answers.read(struct.unpack(">i", answers.read(4))[0])
            s.sendall(_CLOSE)
            return bool(struct.unpack_from(">i", answer, 4)[0] > 0 and answers.read(4))
    return False


class RealEnsemble:
    """Voters 1 to `size` on loopback; a context manager that starts and stops all.

    A change of leader disconnects all clients, unless `keeps_clients` is set."""

    def __init__(
        self,
        directory: Path,
        size: int = 3,
        command: Sequence[str] = ZKPY,
        tick_ms: int = 2000,
        keeps_clients: bool = False,
    ) -> None:
        ports = free_ports(3 * size)
        lines = [
            f"server.{i + 1}={HOST}:{ports[size + i]}:{ports[2 * size + i]}" for i in range(size)
        ]
        more = "\n".join([*lines, *(() if keeps_clients else AS_ZOOKEEPER), ""])
        self.servers = [
            RealServer(directory, command, i + 1, tick_ms, more=more, port=ports[i])
            for i in range(size)
        ]

    @property
    def hosts(self) -> str:
        return ",".join(server.hosts for server in self.servers)

    def find_leader(self) -> RealServer | None:
        """The leader among the servers that answer; None while there is none."""
        return leader_of(self.servers)

    def __enter__(self) -> Self:
        try:
            for server in self.servers:
                server.start(wait=False)
            for server in self.servers:
                server.wait()
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *failure: object) -> None:
        for server in self.servers:
            server.stop()


def leader_of(servers: Iterable[RealServer]) -> RealServer | None:
    """The leader among the servers that answer; None while there is none."""
    for server in servers:
        with contextlib.suppress(OSError):
            if server.process is not None and "Mode: leader\n" in server.ask("srvr"):
                return server
    return None


class _Ports:
    """The ports that this process has reserved, in blocks; see `free_ports`.

    A block belongs to the process that has bound its first port, which is never given out.
    """

    def __init__(self) -> None:
        self._mutex = threading.Lock()
        self._left = range(0)

    def take(self, count: int) -> list[int]:
        with self._mutex:
            while True:
                row = self._left[:count]
                if len(row) < count:
                    self._left = self._claim()
                elif _are_free(row):
                    self._left = self._left[count:]
                    return list(row)
                else:
                    self._left = self._left[1:]

    def _claim(self) -> range:
        """Reserve a free block; returns all its ports but the first."""
        starts = range(FIRST_PORT, LAST_PORT, PORTS_PER_BLOCK)
        at = random.randrange(len(starts))
        for start in (*starts[at:], *starts[:at]):
            claim = socket.socket()
            try:
                claim.bind((HOST, start))
            except OSError:
                claim.close()
                continue
            atexit.register(claim.close)
            return range(start + 1, start + PORTS_PER_BLOCK)
        raise OSError(f"no block of ports is free between {FIRST_PORT} and {LAST_PORT}")


_PORTS: Final = _Ports()


def free_ports(count: int) -> list[int]:
    """Reserve `count` ports in a row, free for TCP and UDP, as long as this process lives.

    No other caller gets them, in this process or another one. OSError if there are none.

    Servers that are started later, and restarted, need such ports. They lie below the ports that
    the kernel gives to outgoing connections and to sockets without a port of their own: the tests
    open hundreds of those, and one could take the port of a server that is down for a moment.
    """
    if count >= PORTS_PER_BLOCK:
        raise OSError(f"there are {PORTS_PER_BLOCK - 1} ports in a row, not {count}")
    return _PORTS.take(count)


def _are_free(ports: Iterable[int]) -> bool:
    try:
        for port in ports:
            for kind in (socket.SOCK_STREAM, socket.SOCK_DGRAM):
                bind_one(socket.AF_INET, (HOST, port), kind).close()
    except OSError:
        return False
    return True
