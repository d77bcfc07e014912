"""The work of `zkpy config watch`: a subscriber that prints its values, or keeps them in a file."""

import json
import queue
import signal
import subprocess
from pathlib import Path
from typing import Any

import click
from kazoo.client import KazooClient

from zkpy.cli.child import ENDING, pass_on, tell, wait_for
from zkpy.recipes.config import ConfigSubscriber
from zkpy.recipes.config.store import replace_file


def format_values(values: dict[str, Any]) -> str:
    """Return JSON in ASCII, which is safe for a terminal and needs no choice of an encoding."""
    return json.dumps(values, indent=2) + "\n"


class Watcher:
    def __init__(
        self,
        client: KazooClient,
        path: str,
        name: str | None,
        file: Path | None,
        command: tuple[str, ...],
    ) -> None:
        self._file, self._command = file, command
        self._child: subprocess.Popen[bytes] | None = None
        self._news = queue.SimpleQueue[dict[str, Any] | None]()
        """Values to print.  None ends the run."""
        self._subscriber = ConfigSubscriber(client, path, dict, accept=self._accept, name=name)

    def run(self) -> None:
        """Follow the configuration until a signal ends this process."""
        for number in ENDING:
            signal.signal(number, self._on_signal)
        with self._subscriber:
            while (values := self._news.get()) is not None:
                click.echo(json.dumps(values))

    def _on_signal(self, number: int, frame: object) -> None:
        self._news.put(None)
        if (child := self._child) is not None:
            pass_on(number, child)

    def _accept(self, values: dict[str, Any]) -> None:
        if self._file is None:
            self._news.put(values)
        else:
            self._install(self._file.resolve(), format_values(values).encode())

    def _install(self, file: Path, data: bytes) -> None:
        """Replace the file and run the command.  If the command fails, put the file back."""
        previous, stat = None, None
        if file.exists():
            previous, stat = file.read_bytes(), file.stat()
        replace_file(file, data, like=stat)
        try:
            self._run_command()
        except OSError as why:
            if previous == data and not self._subscriber.revision:
                # After a boot, the program may not run yet.  An older revision would not help.
                tell(f"{why}, but {file} had these values before, and keeps them")
                return
            if previous is None:
                file.unlink(missing_ok=True)
            else:
                replace_file(file, previous, like=stat)
            raise

    def _run_command(self) -> None:
        if not self._command:
            return
        self._child = subprocess.Popen(self._command)
        code = wait_for(self._child)
        self._child = None
        if code != 0:
            raise ChildProcessError(f"{self._command[0]} has ended with exit code {code}")
