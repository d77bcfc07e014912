"""Real servers for the tests of your programs.  See docs/guides/programs/testing.md.

    from zkpy.testing import Server

A name is imported when it is first used, so that importing this package costs nothing.
"""

import importlib
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from zkpy.testing.ensemble import Ensemble
    from zkpy.testing.faults import Run
    from zkpy.testing.server import Server

__all__ = ["Ensemble", "Run", "Server"]
_HOMES: Final = {
    "Ensemble": "zkpy.testing.ensemble",
    "Run": "zkpy.testing.faults",
    "Server": "zkpy.testing.server",
}


def __getattr__(name: str) -> object:
    if name not in _HOMES:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    return getattr(importlib.import_module(_HOMES[name]), name)
