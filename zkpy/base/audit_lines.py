"""The lines of the audit log, in ZooKeeper's form: pairs `key=value` that tabs separate.

Values come from clients, so tabs, backslashes and unprintable characters are escaped.
"""

from collections.abc import Iterable
from typing import Final

SUCCESS: Final = "success"
FAILURE: Final = "failure"
UNKNOWN: Final = "unknown"
"""The server cannot tell whether the change was made."""

Pair = tuple[str, str]


def audit_line(pairs: Iterable[Pair]) -> str:
    return "\t".join([f"{key}={_escape(value)}" for key, value in pairs])


def key_text(key: bytes) -> str:
    """The text of a key.  In the line, a byte that is not UTF-8 appears as `\\udcXX`."""
    return key.decode(errors="surrogateescape")


def _escape(text: str) -> str:
    """The text on one line, unambiguously, whatever name a client chose."""
    if text.isprintable() and "\\" not in text:
        return text
    return "".join([_escape_char(char) for char in text])


def _escape_char(char: str) -> str:
    if char == "\\":
        return "\\\\"
    return char if char.isprintable() else ascii(char)[1:-1]
