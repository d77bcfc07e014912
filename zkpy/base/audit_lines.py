"""The lines of the audit log, in ZooKeeper's form: pairs `key=value` that tabs separate.

Values come from clients, so tabs, backslashes and unprintable characters are escaped.
"""

from collections.abc import Iterable
from typing import Final

SUCCESS: Final = "success"
FAILURE: Final = "failure"
UNKNOWN: Final = "unknown"
"""The server cannot tell whether the change was made."""
VALUE_MAX: Final = 2048
"""A longer value is cut.  The log drops a line that does not fit into its queue, and the lines
behind it, so a client could otherwise hide its changes behind one long key."""

Pair = tuple[str, str]


def audit_line(pairs: Iterable[Pair]) -> str:
    return "\t".join([f"{key}={_shorten(key, value)}" for key, value in pairs])


def key_text(key: bytes) -> str:
    """The text of a key.  In the line, a byte that is not UTF-8 appears as `\\udcXX`."""
    return key.decode(errors="surrogateescape")


def _shorten(key: str, value: str) -> str:
    """The escaped value.  `user` is never cut, because a client could hide its real name behind
    invented ones; `Limits.identity_bytes_max` bounds it."""
    if len(value) <= VALUE_MAX or key == "user":
        return _escape(value)
    return f"{_escape(value[:VALUE_MAX])}\\...({len(value)} characters)"


def _escape(text: str) -> str:
    """The text on one line, unambiguously, whatever name a client chose.  `repr` escapes what is
    needed, and no quotation mark in a text without apostrophes."""
    if text.isprintable() and "\\" not in text:
        return text
    return "'".join([repr(part)[1:-1] for part in text.split("'")])
