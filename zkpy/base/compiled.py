"""Whether this installation runs the compiled core (setup.py) or its Python sources."""

from importlib.machinery import EXTENSION_SUFFIXES
from typing import Final

COMPILED: Final = __file__.endswith(tuple(EXTENSION_SUFFIXES))
BUILD: Final = "compiled" if COMPILED else "plain Python"
"""As `zkpy --version` and the first line of the log say it."""
