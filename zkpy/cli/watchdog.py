"""A process that ends a process group by a deadline, unless its parent keeps moving the deadline.

`zkpy lock` cannot end its command once it is killed or stopped itself, so this file runs beside it
as a program.  It imports only the standard library.  Its arguments are the number of a clock, and
the seconds by which SIGTERM comes before the deadline.  It reads these lines:

    deadline TIME   the group gets SIGKILL at this time of the clock
    group ID        the group to watch; a deadline has come before
    empty           the group has ended by itself

The end of the input ends the group, too.
"""

import contextlib
import math
import os
import select
import signal
import subprocess
import sys
import time
from typing import Final

POLL_S: Final = 0.02
"""The longest pause.  A pause does not count the time for which the machine is asleep."""
LINGER_S: Final = 2.0
"""The longest time between SIGTERM and SIGKILL after the end of the input."""
EXIT_EXPIRED: Final = 3
"""The exit code if the deadline came near before the end of the input."""


class Watchdog:
    """The parent's handle of the process."""

    def __init__(self, clock: int, grace_s: float) -> None:
        """Start the process, and wait until it is ready.  Raises OSError."""
        self._process = subprocess.Popen(
            [sys.executable, "-I", "-S", __file__, str(clock), str(grace_s)],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            start_new_session=True,
        )
        assert self._process.stdin is not None and self._process.stdout is not None
        self._input = self._process.stdin
        with self._process.stdout as output:
            if not output.readline():
                raise OSError("the watchdog did not start")

    def set_deadline(self, deadline: float) -> None:
        """Raises BrokenPipeError if the watchdog has ended."""
        os.write(self._input.fileno(), f"deadline {deadline}\n".encode())

    def watch_own_group(self) -> None:
        """The child calls this between fork and exec, so that it never runs unwatched."""
        os.write(self._input.fileno(), f"group {os.getpgrp()}\n".encode())

    def forget_group(self) -> None:
        """The watchdog would wait for the zombies of a group that has ended."""
        with contextlib.suppress(BrokenPipeError):  # `finish` tells why the watchdog has ended.
            os.write(self._input.fileno(), b"empty\n")

    def finish(self) -> int:
        """Have the rest of the group ended, and return the watchdog's exit code."""
        self._input.close()
        return self._process.wait()


def signal_group(group: int, number: int) -> bool:
    """Return whether any process has got the signal."""
    try:
        os.killpg(group, number)
    except (ProcessLookupError, PermissionError):  # macOS refuses signals to a group of zombies.
        return False
    return True


def end_group(group: int, clock: int, deadline: float) -> None:
    signal_group(group, signal.SIGTERM)
    while time.clock_gettime(clock) + POLL_S < deadline:
        if not signal_group(group, 0):
            return
        time.sleep(POLL_S)
    signal_group(group, signal.SIGKILL)


def watch(clock: int, grace_s: float) -> int:
    """Follow the input, end the group, and return the exit code."""
    lines = os.fdopen(0, "rb", buffering=0)  # `select` does not see what a buffer holds.
    group: int | None = None
    deadline = -math.inf
    while True:
        has_input, _, _ = select.select([lines], [], [], None if group is None else POLL_S)
        if has_input:
            match lines.readline().split():
                case [b"deadline", value]:
                    deadline = float(value)
                case [b"group", value]:
                    group = int(value)
                case [b"empty"]:
                    group = None
                case _:
                    break
        elif group is not None and time.clock_gettime(clock) >= deadline - grace_s:
            end_group(group, clock, deadline)
            return EXIT_EXPIRED
    if group is not None:
        end_group(group, clock, min(deadline, time.clock_gettime(clock) + LINGER_S))
    return 0


def main() -> None:
    # systemd sends its signal to every process of a unit.
    for number in (signal.SIGTERM, signal.SIGINT, signal.SIGQUIT, signal.SIGHUP):
        signal.signal(number, signal.SIG_IGN)
    os.write(sys.stdout.fileno(), b"ready\n")
    sys.exit(watch(int(sys.argv[1]), float(sys.argv[2])))


if __name__ == "__main__":
    main()
