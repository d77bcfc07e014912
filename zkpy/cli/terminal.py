"""How `zkpy lock` lends the terminal to its command, and still learns of Ctrl-C.

A terminal sends SIGINT only to the process group in its foreground.  The calling script is outside
that group, and the command may catch the signal and exit with any code.  So this file runs in the
group as a program, the listener.  It imports only the standard library.
"""

import contextlib
import os
import signal
import subprocess
import sys
from typing import Final

EXIT_INTERRUPTED: Final = 3
"""The listener's exit code if it got SIGINT before the end of its input."""


class TerminalLoan:
    """The parent's handle of the listener."""

    def __init__(self) -> None:
        command = [sys.executable, "-I", "-S", __file__]
        self._listener = subprocess.Popen(
            command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, process_group=0
        )

    def begin(self) -> None:
        """The child calls this between fork and exec, when it has its own group."""
        assert self._listener.stdin is not None and self._listener.stdout is not None
        os.write(self._listener.stdin.fileno(), f"{os.getpgrp()}\n".encode())
        os.read(self._listener.stdout.fileno(), 1)
        take_terminal()

    def end(self) -> bool:
        """Take the terminal back, and return whether the command's group got SIGINT."""
        take_terminal()
        self._listener.send_signal(signal.SIGCONT)  # The group may have been stopped.
        self._listener.communicate()
        return self._listener.returncode == EXIT_INTERRUPTED


def can_lend_terminal() -> bool:
    """Whether this process has a terminal that no other program of a pipeline needs."""
    try:
        return os.tcgetpgrp(0) == os.getpgrp() == os.tcgetpgrp(1)
    except OSError:  # There is no terminal.
        return False


def is_in_foreground() -> bool:
    """Whether Ctrl-C reaches this process, wherever its input and output lead."""
    try:
        with open("/dev/tty", "rb", buffering=0) as terminal:
            return os.tcgetpgrp(terminal.fileno()) == os.getpgrp()
    except OSError:  # There is no terminal.
        return False


def take_terminal() -> None:
    """Move this process's group to the foreground."""
    handler = signal.signal(signal.SIGTTOU, signal.SIG_IGN)
    with contextlib.suppress(OSError):  # The terminal has hung up.
        os.tcsetpgrp(0, os.getpgrp())
    signal.signal(signal.SIGTTOU, handler)


def listen() -> None:
    signal.pthread_sigmask(signal.SIG_BLOCK, signal.valid_signals())
    for group in sys.stdin:
        os.setpgid(0, int(group))
        os.write(sys.stdout.fileno(), b"\n")
    if signal.SIGINT in signal.sigpending():
        sys.exit(EXIT_INTERRUPTED)


if __name__ == "__main__":
    listen()
