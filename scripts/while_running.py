"""`while_running.py PID COMMAND...`: run the command only as long as PID, our parent, runs.

scripts/serve becomes the server by `exec`, so no shell is left that could end the compilation.
"""

import contextlib
import os
import signal
import subprocess
import sys
import tempfile

LOOK_S = 0.2


def main(parent: int, command: list[str]) -> None:
    os.setpgid(0, 0)  # a signal for the server's group must not end this process first
    # pip leaves its temporary files behind when it is terminated.
    with tempfile.TemporaryDirectory(prefix="zkpy-compile-", ignore_cleanup_errors=True) as scratch:
        child = subprocess.Popen(command, process_group=0, env={**os.environ, "TMPDIR": scratch})
        while os.getppid() == parent:
            with contextlib.suppress(subprocess.TimeoutExpired):
                child.wait(LOOK_S)
                return
        os.killpg(child.pid, signal.SIGTERM)
        child.wait()


if __name__ == "__main__":
    main(int(sys.argv[1]), sys.argv[2:])
