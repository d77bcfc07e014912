"""What the process of an embedded server inherits from its program, and what it does not.

The server looks for modules in the standard library, beside zkpy, and among the installed packages.
Only then does it look in the program's `sys.path`: the program may have brought zkpy's dependencies
along, but may also have a `queue.py` or a `sitecustomize.py` of its own.
"""

import contextlib
import os
import signal
import sys
from collections.abc import Iterator
from typing import Final

from zkpy.embedded.process import ROOT

MODULE_PATH: Final = "ZKPY_MODULE_PATH"
ARGUMENTS: Final = (
    "-S",
    "-c",
    f"import os, site, sys; root, *rest = os.environ.pop('{MODULE_PATH}').split(os.pathsep); "
    "sys.path.append(root); site.main(); sys.path += rest; "
    "import zkpy.cli.embedded_server as server; server.main()",
)
"""The arguments of the server's Python."""
KEPT: Final = (
    "PYTHONDONTWRITEBYTECODE",
    "PYTHONNOUSERSITE",
    "PYTHONPLATLIBDIR",
    "PYTHONPYCACHEPREFIX",
    "PYTHONUSERBASE",
    "PYTHONUTF8",
)
"""Python's variables that say where files are.  The others change how a program runs."""


def find_directory() -> str | None:
    """The current directory; None if it was deleted."""
    try:
        return os.getcwd()
    except FileNotFoundError:
        return None


def find_variables(directory: str | None) -> dict[str, str]:
    """The server's environment."""
    found = {k: v for k, v in os.environ.items() if k in KEPT or not k.startswith("PYTHON")}
    if "PYTHONHOME" in os.environ:
        # The program may have set it since its own start, for another Python.
        found["PYTHONHOME"] = os.pathsep.join((sys.base_prefix, sys.base_exec_prefix))
    entries = [os.path.join(directory or "/", each) for each in sys.path if each]
    return {**found, MODULE_PATH: os.pathsep.join([ROOT, *entries])}


@contextlib.contextmanager
def keeping_sigterm() -> Iterator[None]:
    """A child that is started in this block gets an early SIGTERM even if the program ignores that
    signal: a blocked signal waits until `reset_signals`."""
    is_ignored = signal.getsignal(signal.SIGTERM) is signal.SIG_IGN
    before = signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM] * is_ignored)
    try:
        yield
    finally:
        signal.pthread_sigmask(signal.SIG_SETMASK, before)


def reset_signals() -> None:
    """In the server, before it has threads.  Ignored and blocked signals stay so across an exec."""
    # Python itself ignores these two, and raises errors in their place.
    for each in signal.valid_signals() - {signal.SIGPIPE, signal.SIGXFSZ}:
        if signal.getsignal(each) is signal.SIG_IGN:
            signal.signal(each, signal.SIG_DFL)
    signal.pthread_sigmask(signal.SIG_SETMASK, [])
