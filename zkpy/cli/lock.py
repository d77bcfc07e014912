"""`zkpy lock PATH -- COMMAND`: run a program while this client holds a lock.

The program runs in a process group of its own.  This process keeps telling a watchdog how long the
session is certain to live, and the watchdog ends the group by then, whatever becomes of this
process.  Only an orderly end closes the session, after the group has ended.
"""

import contextlib
import logging
import os
import queue
import signal
import subprocess
import sys
import threading
from collections.abc import Callable
from concurrent.futures import Future, wait
from typing import Final, TypeVar

import attrs
import click
from kazoo.exceptions import KazooException

from zkpy.cli.child import (
    ENDING,
    EXIT_SIGINT,
    OTHERS,
    check_command,
    exit_code,
    pass_on,
    refuse,
    tell,
    wait_for,
)
from zkpy.cli.client.link import SESSION_TIMEOUT_S
from zkpy.cli.formatting import append_to_files, quote_data
from zkpy.cli.numbers import Number, Whole
from zkpy.cli.process_group import wait_until_empty
from zkpy.cli.recipe_client import Connection, connection_options, end_session, parse_path
from zkpy.cli.refusals import explain
from zkpy.cli.terminal import TerminalLoan, can_lend_terminal, is_in_foreground
from zkpy.cli.watchdog import EXIT_EXPIRED, Watchdog, signal_group
from zkpy.recipes.locks import HoldState, Lock, LockError, Semaphore
from zkpy.recipes.shared.clock import CLOCK, now
from zkpy.recipes.shared.session import Session

T = TypeVar("T")

EXIT_BUSY: Final = 75
EXIT_LOST: Final = 76
GRACE: Final = 1 / 20
"""The part of the session's timeout between SIGTERM and SIGKILL.  An earlier SIGTERM would leave no
time to move from a silent server to another one."""
POLL_S: Final = 0.1
"""How often the watchdog gets its deadline."""
QUIET_S: Final = 0.25
"""A shorter wait gets no message."""
YEAR_S: Final = 365 * 24 * 3600


class CommandAfterDashes(click.Command):
    """Without the dashes, an option of the program could be taken for one of `zkpy lock`."""

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        if "--" not in args and not set(args) & set(ctx.help_option_names):
            ctx.fail("Put -- before the command: zkpy lock PATH -- COMMAND")
        return super().parse_args(ctx, args)


@click.command(cls=CommandAfterDashes, short_help="Run a program while holding a lock.")
@click.argument("path", callback=parse_path)
@click.option(
    "--timeout",
    type=Number(0, YEAR_S),
    metavar="SECONDS",
    help="How long to wait for the lock; 0 only tries. Default: without a limit.",
)
@click.option(
    "--leases",
    type=Whole(1),
    default=1,
    show_default=True,
    help="How many clients may hold the lock at once. All of them must name the same number.",
)
@click.option(
    "--at-least",
    type=Number(0, YEAR_S),
    default=0,
    metavar="SECONDS",
    help="Keep the lock this long, even if COMMAND ends sooner. Together with --timeout 0, a short "
    "cron job then runs on one machine only.",
)
@click.option(
    "--session-timeout",
    type=Number(1, 86400),
    default=f"{SESSION_TIMEOUT_S:g}",
    show_default=True,
    metavar="SECONDS",
    help="How long the lock outlives a holder that has crashed.",
)
@connection_options
@click.argument("command", metavar="-- COMMAND", nargs=-1, required=True, type=click.UNPROCESSED)
def lock(
    path: str,
    timeout: float | None,
    leases: int,
    at_least: float,
    session_timeout: float,
    connection: Connection,
    command: tuple[str, ...],
) -> None:
    """Run COMMAND while holding the lock at PATH, and exit with its code.

    COMMAND gets the fencing token in ZKPY_LOCK_TOKEN, and the signals that this command gets. The
    lock is held until COMMAND's process group is empty. If the lock is in danger, the group is
    ended before another client can get it.

    The exit code is 75 if the lock was not free within --timeout, 76 if COMMAND was ended because
    the lock was lost, and 125 if no server answers within 10 s or the server refuses.
    """
    check_command(command[0])
    append_to_files()
    client = connection.make_client(session_timeout)
    if leases == 1:
        run = LockedRun(Lock(client, path))
    else:
        run = LockedRun(Semaphore(client, path, leases=leases))
    run.catch_signals()
    try:
        run.acquire(connection, timeout)
        if abs(run.session.timeout - session_timeout) > 0.01:
            tell(f"the server has changed the session's timeout to {run.session.timeout:g} s")
        code = run.run(command, at_least)
    finally:
        # The end of the session releases the lock, which the recipe would log as a loss.
        logging.getLogger("zkpy.recipes").setLevel(logging.ERROR)
        end_session(client)
        run.exit_if_interrupted()
    sys.exit(code)


@attrs.define
class LockedRun:
    """The main thread's work.  It waits only for news, so it answers each signal at once."""

    lock: Lock | Semaphore
    _news: "queue.SimpleQueue[int | None]" = attrs.field(factory=queue.SimpleQueue)
    """The numbers of signals.  None only wakes the main thread."""
    _signals: set[int] = attrs.Factory(set)
    """The signals that this process has got."""
    _signal_to_rest: int | None = None
    """The last signal that was passed on after the command itself had ended."""
    _terminal: TerminalLoan | None = None
    _group_got_sigint: bool = False
    """Whether the command's group got SIGINT while it had the terminal."""
    _must_end_by_sigint: bool = False

    @property
    def session(self) -> Session:
        return Session.of(self.lock.client)

    def catch_signals(self) -> None:
        for number in (*ENDING, *OTHERS):
            is_under_nohup = number == signal.SIGHUP and signal.getsignal(number) == signal.SIG_IGN
            if not is_under_nohup:
                signal.signal(number, self._on_signal)

    def _on_signal(self, number: int, _: object) -> None:
        self._signals.add(number)
        if number == signal.SIGINT and is_in_foreground():
            self._must_end_by_sigint = True
        self._news.put(number)

    def exit_if_interrupted(self) -> None:
        """bash stops a script only if it got SIGINT, and its child has died of that signal."""
        signal.signal(signal.SIGINT, signal.SIG_DFL)
        if self._group_got_sigint and signal.SIGINT not in self._signals:
            os.kill(0, signal.SIGINT)  # The script is in this process's group.
        elif self._must_end_by_sigint:
            signal.raise_signal(signal.SIGINT)

    def acquire(self, connection: Connection, timeout_s: float | None) -> None:
        """Return with the lock, or exit."""
        client, path = self.lock.client, self.lock.path

        def connect_and_acquire() -> bool:
            connection.start(client)
            return self.lock.acquire(timeout=timeout_s)

        self.lock.add_listener(lambda _: self._news.put(None))
        Session.of(client)  # A session that is watched from its handshake on is trusted longer.
        acquired = self._in_thread(connect_and_acquire)
        if os.isatty(2):
            self._in_thread(lambda: self._name_holders(acquired))
        while not acquired.done():
            number = self._next_signal()
            if number is not None and number in (*ENDING, signal.SIGHUP):
                self._must_end_by_sigint = number == signal.SIGINT
                sys.exit(exit_code(-number))
        try:
            if acquired.result():
                return
        except KazooException as why:
            refuse(explain(why, path))
        except LockError as why:
            refuse(str(why))
        if not self.session.confirms:
            refuse(f"cannot lock {path}: no server answers")
        # cron mails all output, and finding the lock taken is the usual result of a try.
        if timeout_s or sys.stderr.isatty():
            tell(f"{path} was not free within {timeout_s:g} s")
        sys.exit(EXIT_BUSY)

    def _name_holders(self, acquired: Future[bool]) -> None:
        """Tell once which clients this one waits for."""
        client = self.lock.client
        directory = self.lock.path
        leases = 1
        if isinstance(self.lock, Semaphore):
            directory += "/leases"
            leases = self.lock.leases
        while not wait([acquired], QUIET_S).done:
            names = []
            # A holder may leave meanwhile.  `acquire` reports an error that lasts.
            with contextlib.suppress(KazooException):
                for holder in self.lock.contenders()[:leases]:
                    # `holder.identifier` lacks the process and the host of an unnamed client.
                    data, stat = client.get(f"{directory}/{holder.node}")
                    if client.client_id and stat.ephemeralOwner != client.client_id[0]:
                        names.append(quote_data(data) or f"session {stat.ephemeralOwner:#x}")
            if len(names) == leases:
                tell(f"waiting for {self.lock.path}, which is held by {', '.join(names)}")
                return

    def run(self, command: tuple[str, ...], at_least_s: float) -> int:
        """Run the command, and return the exit code.  Its group has ended by then."""
        keep_until = now() + at_least_s
        # A command that Ctrl-Z stops would keep the lock and the terminal.  It inherits this.
        signal.signal(signal.SIGTSTP, signal.SIG_IGN)
        try:
            code = self._run_watched(command)
        finally:
            self._take_terminal_back()
        if code == EXIT_SIGINT:
            self._must_end_by_sigint = signal.SIGINT in self._signals
        elif not self._group_got_sigint:
            while self._signals.isdisjoint(ENDING) and now() < min(keep_until, self._deadline()):
                self._next_signal()
        return code

    def _take_terminal_back(self) -> None:
        if self._terminal is not None:
            self._group_got_sigint = self._terminal.end()
            self._terminal = None

    def _start(self, command: tuple[str, ...]) -> tuple["subprocess.Popen[bytes]", Watchdog]:
        def prepare_child() -> None:
            if self._terminal is None:
                os.setsid()  # A group in a terminal's background is stopped when it reads.
                watchdog.watch_own_group()
            else:
                os.setpgid(0, 0)
                watchdog.watch_own_group()
                self._terminal.begin()

        assert CLOCK is not None
        environment = os.environ | {"ZKPY_LOCK_TOKEN": str(self.lock.token)}
        try:
            if can_lend_terminal():
                self._terminal = TerminalLoan()
            watchdog = Watchdog(CLOCK, GRACE * self.session.timeout)
            watchdog.set_deadline(self._deadline())
            if now() >= self._deadline():
                refuse(f"{self.lock.path} was lost before the command began", EXIT_LOST)
            # The command needs the shell's open files for `<(...)`.  Python's own close at exec.
            child = subprocess.Popen(
                command, env=environment, preexec_fn=prepare_child, close_fds=False
            )
        except OSError as why:
            refuse(f"cannot run {command[0]}: {why.strerror or why}")
        return child, watchdog

    def _run_watched(self, command: tuple[str, ...]) -> int:
        child, watchdog = self._start(command)
        try:
            ended = self._in_thread(lambda: wait_for(child))
            has_ended_itself = self._supervise(child, ended, watchdog)
            if has_ended_itself:
                self._take_terminal_back()
                has_ended_itself = self._supervise_rest(child, watchdog)
            if not has_ended_itself:
                signal_group(child.pid, signal.SIGKILL)
            watchdogs_code = watchdog.finish()
        finally:
            signal_group(child.pid, signal.SIGKILL)
        code = ended.result()
        if watchdogs_code not in (0, EXIT_EXPIRED):
            refuse("the command was ended, because its watchdog was killed", EXIT_LOST)
        if watchdogs_code == EXIT_EXPIRED or not has_ended_itself:
            refuse(f"the command was ended, because {self.lock.path} may be lost", EXIT_LOST)
        if code == 0 and self._signal_to_rest is not None:  # The work may have been cut short.
            return exit_code(-self._signal_to_rest)
        return code

    def _supervise_rest(self, child: "subprocess.Popen[bytes]", watchdog: Watchdog) -> bool:
        """Wait for the processes that the command has left.  False if they must be killed now."""

        def tell_of_wait() -> None:
            if not wait([emptied], QUIET_S).done:
                tell(
                    f"the command has ended; waiting for the rest of its process group {child.pid} "
                    f"before releasing {self.lock.path}"
                )

        emptied = self._in_thread(lambda: wait_until_empty(child.pid))
        self._in_thread(tell_of_wait)  # A full or closed pipe must not end the group.
        if not self._supervise(child, emptied, watchdog):
            return False
        emptied.result()
        watchdog.forget_group()
        return True

    def _supervise(
        self, child: "subprocess.Popen[bytes]", ended: Future[T], watchdog: Watchdog
    ) -> bool:
        """Pass signals and deadlines on until `ended` is done.  False if the group must die now."""
        while not ended.done():
            deadline = self._deadline()
            if now() >= deadline:
                return False
            try:
                watchdog.set_deadline(deadline)
            except BrokenPipeError:
                return False
            number = self._next_signal()
            if number is not None:
                self._pass_on(number, child)
        return True

    def _pass_on(self, number: int, child: "subprocess.Popen[bytes]") -> None:
        if child.returncode is None:
            if number in ENDING:
                signal_group(child.pid, number)
            else:
                pass_on(number, child)
        elif number != signal.SIGWINCH and signal_group(child.pid, 0):
            self._signal_to_rest = number
            if number == signal.SIGINT:  # What a script starts with & ignores SIGINT.
                number = signal.SIGTERM
            signal_group(child.pid, number)

    def _deadline(self) -> float:
        """The time until which no other client can get the lock."""
        # In this order: the hold is lost before a later session is trusted.
        trusted_until = self.session.trusted_until
        if trusted_until is None or self.lock.guard().state is HoldState.LOST:
            return 0.0
        return trusted_until

    def _next_signal(self) -> int | None:
        try:
            return self._news.get(timeout=POLL_S)
        except queue.Empty:
            return None

    def _in_thread(self, work: Callable[[], T]) -> Future[T]:
        """The thread of an executor would keep the process from ending."""
        result: Future[T] = Future()

        def run() -> None:
            try:
                result.set_result(work())
            except Exception as why:
                result.set_exception(why)
            self._news.put(None)

        threading.Thread(target=run, daemon=True).start()
        return result
