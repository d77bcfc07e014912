"""`Server`: one zkpy in a process of its own, for tests of programs that use ZooKeeper.

A test can do to it what happens to servers, and need not wait for what takes time.  Session
timeouts are negotiated as by ZooKeeper's defaults, 4 to 40 s; only the tick is shorter.
"""

import contextlib
import shutil
import signal
import subprocess
import sys
import tempfile
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Final

from kazoo.client import KazooClient

from zkpy.config.properties import read_properties
from zkpy.embedded.process import check_platform
from zkpy.testing.base import ZooKeeper
from zkpy.testing.control import Line
from zkpy.testing.realserver import HOST, RealServer, free_ports

TICK_MS: Final = 500
"""Sessions expire at whole ticks, and TTL znodes are looked for as often."""
SETTINGS: Final = """\
minSessionTimeout=4000
maxSessionTimeout=40000
extendedTypesEnabled=true
reconfigEnabled=true
"""
OPTIONS: Final = (f"-Dznode.container.checkIntervalMs={TICK_MS}",)
STOPPED: Final = "the server is stopped: start() it first"


class Server(ZooKeeper, RealServer):
    """A server on a free port of 127.0.0.1, running in a `with` block or from `start` to `close`.

    Without `directory`, the data is in a temporary directory that `close` deletes.  `settings` are
    more lines for its zoo.cfg.
    """

    def __init__(
        self, directory: Path | str | None = None, settings: str = "", number: int = 0
    ) -> None:
        """`number` is the N of `server.N`, for a member of an `Ensemble`."""
        check_platform()
        self._scratch = None if directory is not None else tempfile.mkdtemp(prefix="zkpy-test-")
        self.litter = self._scratch or ""
        """A temporary folder, which the process deletes if the test run is killed."""
        place = Path(self._scratch or str(directory))
        place.mkdir(parents=True, exist_ok=True)
        ZooKeeper.__init__(self)
        given = {each.key: each.value for each in read_properties(settings, "settings")}
        port, self.etcd_port = (
            int(given[key]) if given.get(key, "").isdecimal() else free_ports(1)[0]
            for key in ("clientPort", "etcdPort")
        )
        more = f"{SETTINGS}etcdPort={self.etcd_port}\n{settings}\n"
        RealServer.__init__(self, place, number=number, tick_ms=TICK_MS, more=more, port=port)
        self._line: Line | None = None
        self._frozen = self._shut = False

    @property
    def address(self) -> str:
        return f"{HOST}:{self.port}"

    @property
    def etcd(self) -> str:
        """The address for etcd's clients."""
        return f"{HOST}:{self.etcd_port}"

    def expire(self, client: KazooClient | tuple[int, bytes]) -> None:
        self._running()
        if self._frozen or self._shut:
            raise RuntimeError("no client reaches the server: heal() it first, or advance(...) it")
        super().expire(client)

    def check_begun(self) -> None:
        if not self.log.exists():
            raise RuntimeError("there is no server outside of its `with` block")

    start = RealServer.start

    # --- what happens to servers ----------------------------------------------------------

    def stop(self, how: int = signal.SIGTERM) -> None:
        """End the process; its data stays for the next `start`."""
        if self._frozen and self.process is not None:
            self.process.send_signal(signal.SIGCONT)  # it could not handle SIGTERM
        self._frozen = self._shut = False
        RealServer.stop(self, how)
        if self._line is not None:
            self._line.close()
            self._line = None

    def freeze(self) -> contextlib.ExitStack:
        """Freeze the process until `heal`, or the end of a `with` block."""
        self._running().send_signal(signal.SIGSTOP)
        self._frozen = True
        return self._until_healed()

    def cut_off(self) -> contextlib.ExitStack:
        """Cut off all clients and refuse new ones until `heal`, or the end of a `with` block.

        The server keeps running, so sessions expire."""
        self._ask("shut")
        self._shut = True
        return self._until_healed()

    def heal(self) -> None:
        """End `freeze` and `cut_off`, and start the server if it is down."""
        if not self.reached:
            self.begin_to_heal()
            self.wait()

    def begin_to_heal(self) -> None:
        """Heal without waiting until the server serves."""
        if self.process is None or self.process.poll() is not None:
            self.stop()
            self.start(wait=False)
        if self._frozen:
            self._running().send_signal(signal.SIGCONT)
            self._frozen = False
        if self._shut:
            self._ask("open")
            self._shut = False

    @property
    def runs(self) -> bool:
        """Whether the process is alive and not frozen."""
        return self.process is not None and self.process.poll() is None and not self._frozen

    @property
    def reached(self) -> bool:
        """Whether the server runs and clients can reach it."""
        return self.runs and not self._shut

    def _until_healed(self) -> contextlib.ExitStack:
        stack = contextlib.ExitStack()
        stack.callback(self.heal)
        return stack

    # --- time -------------------------------------------------------------------------------

    def advance(self, seconds: float, silent: bool = False) -> None:
        """Move the server's clock, and wait until it has done what was due by then.

        Sessions without a connection and TTL znodes expire if their time has passed.  To make sure
        that all of them do, the clock moves up to half a second further.  Connected clients keep
        their sessions, as if they had sent their pings; with `silent`, they count as hung, and
        their sessions expire, too.
        """
        if seconds < 0:
            raise ValueError(f"a clock is not set back, so seconds must not be negative: {seconds}")
        self.move_clock(round(seconds * 1000) + TICK_MS, silent)
        if not self._shut:
            self.wait()  # a new session is a write, which comes after those that the time caused

    def move_clock(self, ms: int, silent: bool, members: Iterable[int] = ()) -> None:
        """Advance without waiting for the writes that this causes.

        A leader waits until the other `members` have answered it."""
        self._ask("advance", ms, int(not silent), *members)

    # --- its life -------------------------------------------------------------------------

    def _spawn(
        self, command: Sequence[str], handed: Sequence[int] = (), group: int | None = 0
    ) -> subprocess.Popen[bytes]:
        line = Line()
        theirs = line.theirs.fileno()
        child = [sys.executable, "-m", "zkpy.cli.controlled_server", str(theirs), self.litter]
        try:
            process = super()._spawn([*child, *OPTIONS, command[-1]], [*handed, theirs], group)
        except BaseException:
            line.close()
            raise
        line.theirs.close()
        self._line = line
        return process

    def _running(self) -> subprocess.Popen[bytes]:
        if self.process is None:
            raise RuntimeError(STOPPED)
        return self.process

    def _ask(self, *words: object) -> None:
        self._running()
        if self._frozen:
            raise RuntimeError("the server is frozen: heal() it first")
        assert self._line is not None
        self._line.ask(*words)

    def close(self) -> None:
        """Close the clients, end the process, and delete a temporary directory."""
        if not self.runs:
            self.kill()  # clients would wait for the answers of a frozen server
        super().close()
        self.kill()
        if self._scratch is not None:
            shutil.rmtree(self._scratch, ignore_errors=True)
