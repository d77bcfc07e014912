"""Starts and ends a server in a child process, which never outlives its parent.

The child's standard input is a pipe from the parent, which the kernel closes however the parent
ends, and also when the parent runs another program with exec.  A copy that the parent has forked
keeps the pipe open, so the child also looks whether it has got a new parent.
"""

import os
import select
import signal
import subprocess
import sys
import threading
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import IO, Final

TIED: Final = "ZKPY_ENDS_WITH_PARENT"
"""The variable by which `spawn` tells a server that its standard input is that pipe."""
LOOK_S: Final = 0.5
STOP_S: Final = 15.0
"""A server hands over, and then waits up to 10 s for its disk."""
ROOT: Final = str(Path(__file__).resolve().parents[2])
"""The directory from which this process has imported zkpy."""
NOT_ON_WINDOWS: Final = (
    "the server and its commands do not run on Windows: run them in WSL or in a container. "
    "Programs on Windows can use the package zkpy-recipes"
)

parent_ended: Final = threading.Event()
"""In the child: set before the server is told to stop for that reason."""


def check_platform() -> None:
    if sys.platform == "win32":
        raise OSError(NOT_ON_WINDOWS)


def spawn(
    command: Sequence[str],
    output: IO[bytes] | int = subprocess.PIPE,
    handed: Sequence[int] = (),
    group: int | None = 0,
    variables: Mapping[str, str] | None = None,
) -> subprocess.Popen[bytes]:
    """Start a server from the zkpy that this process runs.  `end` it in any case.

    `output` gets the log, and the process inherits the descriptors `handed`.  By default it has a
    process group of its own: Ctrl-C then reaches only the parent, whose clients still need their
    server in order to stop.  `variables` replaces its whole environment."""
    if variables is None:
        path = os.pathsep.join(filter(None, (ROOT, os.environ.get("PYTHONPATH"))))
        variables = {**os.environ, "PYTHONPATH": path}
    return subprocess.Popen(
        command,
        stdin=subprocess.PIPE,
        stdout=output,
        stderr=subprocess.STDOUT,
        env={**variables, "PYTHONSAFEPATH": "1", TIED: "1"},
        pass_fds=handed,
        process_group=group,
    )


def end(process: subprocess.Popen[bytes], how: int = signal.SIGTERM) -> None:
    """Send the signal, and wait for the process."""
    process.send_signal(how)
    reap(process)


def reap(process: subprocess.Popen[bytes]) -> None:
    """Wait for a process that was told to end.  Kill it if it takes too long."""
    try:
        process.wait(STOP_S)
    except subprocess.TimeoutExpired:
        process.kill()
        process.wait()
    if process.stdin is not None:
        process.stdin.close()


def end_with_parent() -> None:
    """In a process that `spawn` has started, make the end of the parent act as SIGTERM."""
    if os.environ.pop(TIED, None):
        arguments = (os.getppid(),)
        threading.Thread(target=_watch, args=arguments, name="zkpy-parent", daemon=True).start()


def _watch(parent: int) -> None:
    while os.getppid() == parent and not select.select([0], [], [], LOOK_S)[0]:
        pass
    parent_ended.set()
    os.kill(os.getpid(), signal.SIGTERM)
