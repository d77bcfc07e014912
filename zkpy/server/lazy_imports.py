"""Imports modules while the server runs, in a thread.

Code that few servers need is imported with its first use, which keeps the start quick and the
memory low.  That takes up to 50 ms.  Beside a thread, the event loop waits for the interpreter's
switch interval at most, which `zkpy.server.app` makes short.
"""

import threading
from functools import partial
from importlib import import_module
from typing import Final

from zkpy.server.blocking_calls import aside

_loaded: Final[set[str]] = set()
"""Unlike `sys.modules`, this has no module that a thread is still importing."""
_one_at_a_time: Final = threading.Lock()
"""Two threads that import the same modules in different orders may see them incomplete."""


async def load(*names: str) -> None:
    """After this, `import` has nothing left to do for these modules.  Raises what it would."""
    if not _loaded.issuperset(names):
        try:
            await aside(partial(_import, names), "import")
        except RuntimeError:  # the system refuses a thread; an error of the import comes again
            _import(names)
        _loaded.update(names)


def _import(names: tuple[str, ...]) -> None:
    with _one_at_a_time:
        for name in names:
            import_module(name)
