"""`EmbeddedServer`: starts a server's process, passes on its log, and starts it again.

The process gets its settings as one line of JSON on its standard input, where other users cannot
read them.  It answers with its log, in JSON; a record of the logger `SERVES` says that it serves.
One of `ENDS` has its exit code, which the system does not tell a program that ignores SIGCHLD or
collects its children itself.

One thread owns the process and another reads its log, so `start` and `stop` only wait for a future,
in a thread or in a task.
"""

import asyncio
import contextlib
import json
import logging
import os
import subprocess
import sys
import threading
from collections import deque
from collections.abc import Iterator, Mapping
from concurrent.futures import Future
from typing import Final, Self, TypeVar

from zkpy.embedded import heritage
from zkpy.embedded.process import check_platform, end, spawn

T = TypeVar("T")
log = logging.getLogger("zkpy.embedded")

COMMAND: Final = (sys.executable, *heritage.ARGUMENTS)
SERVES: Final = "zkpy.embedded.serves"
"""The message of this logger is the address for clients."""
ENDS: Final = "zkpy.embedded.ends"
FINAL_CODES: Final = (0, 1, 3)
"""The server was told to stop, refused to start, or halted: a new start would not help."""
RESTART_S: Final = 2.0
REASON_LINES: Final = 20


class StartError(Exception):
    """The server did not start.  The text is the server's own message."""


class EmbeddedServer:
    """A durable server, or one member of an ensemble, in a child process of this program.

    It runs in a `with` or `async with` block, or from `start` to `stop`, and never outlives the
    program.  If it is killed, it is started again.  Its log goes to the loggers below `zkpy`.

    It belongs to the process that started it: in a forked process, `stop` and the end of the block
    leave it running.
    """

    def __init__(
        self,
        data_dir: str | os.PathLike[str] | None = None,
        port: int | None = None,
        settings: Mapping[str, str | int | os.PathLike[str]] | None = None,
        *,
        zoo_cfg: str | os.PathLike[str] | None = None,
        timeout: float | None = None,
    ) -> None:
        """`settings` has keys of zoo.cfg.  They, `data_dir` and the clients' `port` win over the
        file `zoo_cfg`.  Without that file, the defaults are those of `zkpy serve` without one.
        The admin server, with the console, opens only if a key such as `admin.serverPort` or
        `admin.enableServer` asks for it.

        `timeout` limits the wait for the start, in seconds.  Without it, a member of an ensemble
        waits as long as there is no leader."""
        given = [(key, _spell(key, value), "settings") for key, value in (settings or {}).items()]
        if data_dir is not None:
            given.append(("dataDir", os.path.abspath(data_dir), "data_dir"))
        if port is not None:
            given.append(("clientPort", str(port), "port"))
        self._order = {"settings": given, "zoo_cfg": zoo_cfg and os.path.abspath(zoo_cfg)}
        self._timeout = timeout
        self._supervisor: _Supervisor | None = None

    @property
    def hosts(self) -> str:
        """`HOST:PORT` of this server, for KazooClient.  It is known once the server has started."""
        if self._supervisor is None or not self._supervisor.hosts.done():
            raise RuntimeError("the server has not started: use it in a `with` block")
        return self._supervisor.hosts.result()

    @property
    def running(self) -> bool:
        """False after `stop`, and once the server has ended for good; the log then says why."""
        return self._supervisor is not None and not self._supervisor.ended.done()

    def start(self) -> None:
        """Start the server, and wait until it serves.

        Raises StartError or TimeoutError, and then leaves no process behind."""
        supervisor = self._supervise()
        try:
            with supervisor.explaining_timeout():
                supervisor.hosts.result(self._timeout)
        except BaseException:
            self.stop()
            raise

    def stop(self) -> None:
        """Stop the server in order, and wait until it has ended.  Its data stays."""
        if self._supervisor is not None and self._supervisor.is_own:
            self._supervisor.stop().result()

    def __enter__(self) -> Self:
        self.start()
        return self

    def __exit__(self, *failure: object) -> None:
        self.stop()

    async def __aenter__(self) -> Self:
        supervisor = self._supervise()
        try:
            with supervisor.explaining_timeout():
                await asyncio.wait_for(asyncio.wrap_future(supervisor.hosts), self._timeout)
        except BaseException:
            await self.__aexit__()
            raise
        return self

    async def __aexit__(self, *failure: object) -> None:
        if self._supervisor is not None and self._supervisor.is_own:
            await asyncio.wrap_future(self._supervisor.stop())

    def _supervise(self) -> "_Supervisor":
        if self.running:
            raise RuntimeError("the server was started before: stop() it first")
        if getattr(sys, "frozen", False):  # sys.executable would start the program again
            raise StartError("a frozen program has no Python to run the server with")
        self._supervisor = _Supervisor(self._order)
        return self._supervisor


def _spell(key: str, value: object) -> str:
    """The value as it would stand in zoo.cfg."""
    if isinstance(value, bool):
        return str(value).lower()
    if isinstance(value, os.PathLike):
        return str(os.path.abspath(value))
    if isinstance(value, str | int):
        return str(value)
    kind = type(value).__name__
    raise TypeError(f"settings: {key} must be a str, an int, a bool or a path, not {kind}")


def _describe(code: int | None) -> str:
    if code is None:
        return "abruptly"
    return f"with signal {-code}" if code < 0 else f"with code {code}"


def _promise() -> Future[T]:
    """A future that a cancelled task cannot cancel."""
    future: Future[T] = Future()
    future.set_running_or_notify_cancel()
    return future


class _Supervisor:
    """The processes of a server, from one `start` until it is stopped or has ended for good."""

    def __init__(self, order: Mapping[str, object]) -> None:
        check_platform()
        self.hosts: Future[str] = _promise()
        self.ended: Future[None] = _promise()
        self._owner = os.getpid()
        # Each process gets the same, whatever the program changes later.
        directory = heritage.find_directory()
        self._order = f"{json.dumps({**order, 'directory': directory})}\n".encode()
        self._variables = heritage.find_variables(directory)
        self._told_code: int | None = None
        self._stopping = threading.Event()
        self._woken = threading.Event()
        """Set by `stop`, and at the end of the process's log."""
        self._reason: deque[str] = deque(maxlen=REASON_LINES)
        """The critical records of the process, and what it wrote beside its log."""
        self._warning = "it has logged no warning"
        threading.Thread(target=self._run, name="zkpy-supervisor", daemon=True).start()

    @property
    def is_own(self) -> bool:
        """False in a forked process.  With gevent, this object's threads go on there."""
        return self._owner == os.getpid()

    def stop(self) -> Future[None]:
        self._stopping.set()
        self._woken.set()
        return self.ended

    @contextlib.contextmanager
    def explaining_timeout(self) -> Iterator[None]:
        try:
            yield
        except TimeoutError:
            raise TimeoutError(f"the server does not serve yet: {self._warning}") from None

    def _run(self) -> None:
        try:
            while self._run_process() and not self._stopping.wait(RESTART_S) and self.is_own:
                pass
        finally:
            if not self.hosts.done():
                self.hosts.set_exception(StartError("\n".join(self._reason)))
            self.ended.set_result(None)

    def _run_process(self) -> bool:
        """Run one process to its end, and return whether another one should follow."""
        self._reason.clear()
        self._told_code = None
        try:
            with heritage.keeping_sigterm():
                process = spawn(COMMAND, variables=self._variables)
            code = self._wait_for(process)
            what, again = f"the server ended {_describe(code)}", code not in FINAL_CODES
        except OSError as why:
            what, again = f"cannot start a process for the server: {why}", True
        if not self.hosts.done():
            self._reason.extend(() if self._reason else [what])
            return False
        if self._stopping.is_set() or not self.is_own:
            return False
        if again:
            log.error("%s; starting it again in %.0f s", what, RESTART_S)
        else:
            log.log(logging.CRITICAL if code else logging.WARNING, "%s, and stays down", what)
        return again

    def _wait_for(self, process: subprocess.Popen[bytes]) -> int | None:
        """The exit code, if it is known."""
        assert process.stdin is not None
        reader = threading.Thread(target=self._read, args=(process,), name="zkpy-log", daemon=True)
        try:
            reader.start()
            with contextlib.suppress(BrokenPipeError):  # it has ended, and its log says why
                os.write(process.stdin.fileno(), self._order)
            self._woken.wait()
        finally:
            if self.is_own:
                end(process)
        reader.join()
        self._woken.clear()
        # Python reports 0 for a child whose code it cannot get.
        return process.returncode or self._told_code

    def _read(self, process: subprocess.Popen[bytes]) -> None:
        assert process.stdout is not None
        try:
            with process.stdout:
                for line in process.stdout:
                    if not self.is_own:
                        return
                    self._pass_on(line.decode(errors="replace").rstrip())
            process.wait()
        finally:
            self._woken.set()

    def _pass_on(self, line: str) -> None:
        try:
            record = json.loads(line)
            name, level, text = record["logger"], record["level"].upper(), record["message"]
        except (ValueError, TypeError, KeyError):  # such as a traceback of the interpreter
            self._reason.append(line)
            log.error("%s", line)
            return
        if name == SERVES:
            if not self.hosts.done():
                self.hosts.set_result(text)
            return
        if name == ENDS:
            self._told_code = int(text)
            return
        if "exception" in record:
            text = f"{text}\n{record['exception']}"
        if level == "CRITICAL":
            self._reason.append(text)
        elif level == "WARNING":
            self._warning = text
        logging.getLogger(name).log(logging.getLevelNamesMapping()[level], "%s", text)
