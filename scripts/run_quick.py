"""The quick tier of the tests: lint, types, and the tests in `tests.tiers.QUICK`.

Jobs run side by side.  Each prints a line when it begins and one when it ends, and its whole output
if it has failed.  The exit status is 0 if all pass.
"""

import os
import subprocess
import sys
import tempfile
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

from scripts.run_tox import count, format_row
from tests.tiers import LEFT_OUT, NOT_QUICK, QUICK

SIDE_BY_SIDE_MAX = 4
PYTEST = ["pytest", "-q", "--timeout=300", "-m", NOT_QUICK]
SOURCES = ["recipes", "scripts", "setup.py", "tests", "wire", "zkpy"]
"""ruff leaves out what a user has saved in the checkout, such as the README's example."""
JOBS = {
    "lint": ["ruff", "check", *SOURCES],
    "format": ["ruff", "format", "--check", *SOURCES],
    "types": ["mypy"],
    **{name: [*PYTEST, *paths] for name, paths in QUICK.items()},
}
"""Name -> the arguments of `python -m`."""


def main(jobs: dict[str, list[str]]) -> int:
    began = time.monotonic()
    with (
        tempfile.TemporaryDirectory(prefix="zkpy-") as scratch,
        ThreadPoolExecutor(min(os.cpu_count() or 1, SIDE_BY_SIDE_MAX)) as pool,
    ):
        total = sum(pool.map(partial(run, jobs, Path(scratch)), jobs), Counter[str]())
    print(f"\n{format_row('quick tier', time.monotonic() - began, total)}\n\n{LEFT_OUT}")
    return 1 if total["failed"] else 0


def run(jobs: dict[str, list[str]], scratch: Path, name: str) -> Counter[str]:
    """All temporary files of the job lie in `scratch`."""
    number = list(jobs).index(name) + 1
    folder = scratch / str(number)
    folder.mkdir()
    command = [sys.executable, "-m", *jobs[name]]
    report = [f"--junitxml={folder}/junit.xml"] if "pytest" in command else []
    tell(f"{'':6} {name} ({number} of {len(jobs)}) ...")
    began = time.monotonic()
    done = subprocess.run(
        [*command, *report],
        # Without bytecode files, each process would compile all that it imports.
        env=os.environ | {"TMPDIR": str(folder), "PYTHONDONTWRITEBYTECODE": ""},
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        errors="replace",
    )
    found = count(folder, done.returncode == 0, started=0)
    output = done.stdout if found["failed"] else ""
    tell(output + format_row(name, time.monotonic() - began, found))
    return found


def tell(text: str) -> None:
    """One write for each text, so that those of two jobs do not mix."""
    print(f"{text}\n", end="", flush=True)


if __name__ == "__main__":
    sys.exit(main(JOBS))
