"""Programs that the tests start on loopback, and end."""

import os
import shutil
import subprocess
import sys
import urllib.request
from contextlib import contextmanager
from http.client import HTTPException
from pathlib import Path

import pytest

from tests.debian import install
from tests.waiting import LIMIT_S, until
from zkpy.testing.realserver import HOST, free_ports

# Programs from PyPI are beside Python.
PATH = os.pathsep.join([str(Path(sys.executable).parent), os.environ["PATH"], "/usr/sbin"])


def find(name, package=""):
    """The path of a program, from Debian's `package` if one is named; skip the test without it."""

    def look():
        return shutil.which(name, path=PATH)

    found = install(package, look) if package else look()
    if found is None:
        how = f"apt-get install {package}" if package else "scripts/test -e programs"
        pytest.skip(f"{name} is not installed: {how}")
    return found


@contextmanager
def running(directory, *command, out=None):
    """Run a program in this directory.  pytest shows its output if the test fails."""
    words = [str(each) for each in command]
    process = subprocess.Popen(words, cwd=directory, stdout=out, stderr=out)
    try:
        yield
    finally:
        process.terminate()
        try:
            process.wait(LIMIT_S)
        except subprocess.TimeoutExpired:
            process.kill()
            process.wait()


@contextmanager
def site(directory, name, port=0, host=HOST):
    """Serve `/who`, which is the name, and `/metrics`, at this port or a free one.

    In the end the process dies at once, in the middle of its answers.
    """
    port = port or free_ports(1)[0]
    home = directory / name
    home.mkdir(exist_ok=True)
    (home / "who").write_text(name)
    (home / "metrics").write_text(f'who{{name="{name}"}} 1\n')
    command = (sys.executable, "-m", "http.server", port, "--bind", host)
    with running(home, *command, out=subprocess.DEVNULL):
        until(lambda: read(port, "/who", host))
        yield port


def read(port, path, host=HOST):
    """The body of an answer with the status 200; None if there is none, or not all of it."""
    try:
        with urllib.request.urlopen(f"http://{host}:{port}{path}", timeout=LIMIT_S) as answer:
            return str(answer.read(), "utf-8")
    except (OSError, HTTPException):
        return None
