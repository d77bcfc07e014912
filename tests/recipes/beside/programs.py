"""Java programs that the tests start and stop."""

import contextlib
import subprocess
from pathlib import Path

import attrs

from tests.recipes.faults import until

LOGGING = "org.slf4j:slf4j-simple:1.7.36"
START_S = 120


@attrs.define
class Java:
    """Runs programs with one class path; the output of each goes to a file in `directory`."""

    classes: str
    directory: Path

    @contextlib.contextmanager
    def running(self, name, main, *arguments):
        """Run a program in the background; returns the file of its output."""
        output = self.directory / f"{name}.log"
        with open(output, "wb") as log:
            process = subprocess.Popen(
                self.command(main, *arguments), stdout=log, stderr=subprocess.STDOUT
            )
        try:
            yield output
        finally:
            process.terminate()
            try:
                process.wait(30)
            except subprocess.TimeoutExpired:
                process.kill()
                process.wait()

    def run(self, main, *arguments, text=""):
        """Run a program with this input; returns its output."""
        done = subprocess.run(
            self.command(main, *arguments), input=text, capture_output=True, text=True, timeout=120
        )
        assert done.returncode == 0, done.stderr[-3000:]
        return done.stdout

    def command(self, main, *arguments):
        return ["java", "-Xmx400m", "-cp", self.classes, main, *map(str, arguments)]


def until_printed(output, text):
    until(lambda: text in output.read_text(errors="replace"), START_S)
