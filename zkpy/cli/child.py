"""What commands that run another command have in common: signals, exit codes and refusals."""

import contextlib
import math
import os
import queue
import shutil
import signal
import subprocess
import sys
import time
from typing import Final, NoReturn, TypeVar

import click

EXIT_NOT_STARTED: Final = 125
"""The exit code if this program failed, and not the command, as with env(1) and docker."""
EXIT_NOT_FOUND: Final = 127
EXIT_SIGINT: Final = 128 + signal.SIGINT
ENDING: Final = (signal.SIGTERM, signal.SIGINT, signal.SIGQUIT)
OTHERS: Final = (signal.SIGHUP, signal.SIGUSR1, signal.SIGUSR2, signal.SIGWINCH)
"""The signals that a command passes on: the first group asks a program to end."""
SIGNAL_POLL_S: Final = 0.5

T = TypeVar("T")


def tell(text: str) -> None:
    click.echo(f"zkpy: {text}", err=True)


def refuse(why: str, code: int = EXIT_NOT_STARTED) -> NoReturn:
    tell(why)
    sys.exit(code)


def end_by_sigint() -> NoReturn:
    """bash stops a script only if it got SIGINT, and its child has died of that signal."""
    signal.signal(signal.SIGINT, signal.SIG_DFL)
    signal.raise_signal(signal.SIGINT)
    sys.exit(EXIT_SIGINT)  # Process 1 of a container survives the signal.


def check_command(name: str) -> None:
    if shutil.which(name) is None:
        refuse(f"{name}: no such command", EXIT_NOT_FOUND)


def take_next(news: queue.SimpleQueue[T], timeout_s: float = math.inf) -> T:
    """Take an item from a queue that signal handlers fill.  Raises queue.Empty after the timeout.

    Python runs a handler only when the main thread wakes up.  A signal does not wake that thread if
    it arrives just before the wait begins, or at another thread.  So each wait is short."""
    deadline = time.monotonic() + timeout_s
    while (left_s := deadline - time.monotonic()) > 0:
        with contextlib.suppress(queue.Empty):
            return news.get(timeout=min(left_s, SIGNAL_POLL_S))
    return news.get_nowait()


def wait_for(child: "subprocess.Popen[bytes]") -> int:
    """Wait until the command has ended, and return its exit code.

    Process 1 of a container is also the parent of all processes there whose own parent has ended.
    They stay in the process table until it has waited for them."""
    if sys.platform == "linux":
        while os.getpid() == 1:
            ended = os.waitid(os.P_ALL, 0, os.WEXITED | os.WNOWAIT)
            if ended is None or ended.si_pid == child.pid:
                break
            os.waitpid(ended.si_pid, 0)
    return exit_code(child.wait())


def pass_on(number: int, child: "subprocess.Popen[bytes]") -> None:
    """Send the command a signal.  `Popen.send_signal` would wait for a child that has just ended,
    and `wait_for` would miss it."""
    with contextlib.suppress(ProcessLookupError):
        os.kill(child.pid, number)


def exit_code(code: int) -> int:
    """The command's exit code; 128 and the signal's number if a signal ended it."""
    return code if code >= 0 else 128 - code
