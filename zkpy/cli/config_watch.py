"""The work of `zkpy config watch`: a subscriber that prints its values, or keeps them in a file."""

import contextlib
import json
import os
import queue
import signal
import subprocess
import threading
from pathlib import Path
from typing import Any, Final

import click
from kazoo.client import KazooClient

from zkpy.cli.child import ENDING, exit_code, take_next, tell, wait_for
from zkpy.cli.terminal import is_in_foreground
from zkpy.formats.configurations import text_of
from zkpy.recipes.config import ConfigSubscriber
from zkpy.recipes.config.store import replace_file

COMMAND_TIMEOUT_S: Final = 60
GRACE_S: Final = 5.0
"""The time between SIGTERM and SIGKILL, and the time limit once the watcher is stopping."""
HEALTHY_PAUSES_S: Final = (5.0, 10.0, 20.0, 40.0)
"""The pauses between tries while the command works with the old file.  Each try may restart the
program twice, and systemd refuses a sixth start within ten seconds."""
FAILING_PAUSES_S: Final = tuple(2.0**power for power in range(16))
"""The pauses while the command fails with the old file, too: 18 hours in all.  The program may be
down, or a faulty script may restart a healthy one."""


def format_values(values: dict[str, Any]) -> bytes:
    """Return a text file as it was published, and other values as JSON in ASCII."""
    text = text_of(values)
    if text is None:
        text = json.dumps(values, indent=2) + "\n"
    return text.encode(errors="backslashreplace")


def check_suffix(file: Path, values: dict[str, Any]) -> None:
    if file.suffix.lower() == ".toml" and text_of(values) is None:
        raise click.UsageError(f"{file} would get JSON, not TOML: publish with --format text")


class Watcher(ConfigSubscriber[dict[str, Any]]):
    def __init__(
        self,
        client: KazooClient,
        path: str,
        name: str | None,
        file: Path | None,
        command: tuple[str, ...],
        timeout_s: float,
    ) -> None:
        super().__init__(client, path, dict, accept=self._deliver, name=name)
        self._target = file
        self._command = command
        self._timeout_s = timeout_s
        self._child: subprocess.Popen[bytes] | None = None
        self._child_has_group = False
        self._news = queue.SimpleQueue[dict[str, Any] | None]()
        """Values to print.  None ends the run."""
        self._works_with_old_file = False
        self._reset_retries()

    def run(self) -> None:
        """Follow the configuration until a signal ends this process."""
        for number in ENDING:
            signal.signal(number, self._on_signal)
        with self:
            while (values := take_next(self._news)) is not None:
                click.echo(json.dumps(values))

    def _on_signal(self, number: int, frame: object) -> None:
        self._news.put(None)
        self._timeout_s = min(self._timeout_s, GRACE_S)
        self._signal_command(number)

    def _reset_retries(self) -> None:
        super()._reset_retries()
        self._healthy_pauses = iter(HEALTHY_PAUSES_S)
        self._failing_pauses = iter(FAILING_PAUSES_S)

    def _next_pause(self) -> float | None:
        if not self._command:
            return super()._next_pause()
        if self._works_with_old_file:
            pause_s = next(self._healthy_pauses, None)
        else:
            pause_s = next(self._failing_pauses, None)
        if pause_s is None:
            tell("giving up on this revision: to try again, publish it again or restart the watch")
        return pause_s

    def _deliver(self, values: dict[str, Any]) -> None:
        self._works_with_old_file = False
        if self._target is None:
            self._news.put(values)
        else:
            check_suffix(self._target, values)
            self._install(self._target.resolve(), format_values(values))

    def _install(self, file: Path, data: bytes) -> None:
        """Put the data in force.  If the command fails, put the old file in force again."""
        previous = _read(file)
        try:
            self._apply(file, data)
        except OSError:
            if _read(file) != previous:
                try:
                    self._apply(file, previous)
                except OSError as why:
                    tell(f"going back to the old {file} has failed, too: {why}")
                else:
                    self._works_with_old_file = True
            raise

    def _apply(self, file: Path, data: bytes | None) -> None:
        """Write or remove the file, and run the command unless it has succeeded since the last
        change.  A marker on disk remembers that, because this process may be killed in between."""
        marker = file.with_name(f".{file.name}.pending")
        if data != _read(file):
            marker.touch()
            if data is None:
                file.unlink()
            else:
                replace_file(file, data, like=file.stat() if file.exists() else None)
        if self._command and marker.exists():
            self._run_command()
        marker.unlink(missing_ok=True)

    def _run_command(self) -> None:
        name, timeout_s = self._command[0], self._timeout_s
        # sudo asks for a password only in a terminal's foreground.  A group in its background is
        # stopped when it reads, so a new group needs a new session.
        self._child_has_group = not is_in_foreground()
        child = subprocess.Popen(self._command, start_new_session=self._child_has_group)
        self._child = child
        waiter = threading.Thread(target=wait_for, args=[child], daemon=True)
        waiter.start()
        waiter.join(timeout_s)
        is_late = waiter.is_alive()
        if is_late:
            for number in (signal.SIGTERM, signal.SIGKILL):
                self._signal_command(number)
                waiter.join(GRACE_S)
        self._child = None
        if is_late:
            raise TimeoutError(f"{name} has not ended within {timeout_s:g} s (--command-timeout)")
        if code := exit_code(child.returncode):
            raise ChildProcessError(f"{name} has ended with exit code {code}")

    def _signal_command(self, number: int) -> None:
        if (child := self._child) is not None:
            # macOS answers with EPERM if the group has only zombies.
            with contextlib.suppress(ProcessLookupError, PermissionError):
                if self._child_has_group:
                    os.killpg(child.pid, number)
                elif child.returncode is None:
                    os.kill(child.pid, number)


def _read(file: Path) -> bytes | None:
    return file.read_bytes() if file.exists() else None
