"""Text -> settings: Java properties files, and options.

A file is read as Java reads it: `key=value`, `key:value` or `key value`; `#` and `!`
open comment lines; a backslash escapes, and at the end of a line joins the next.
"""

import re
from collections.abc import Callable, Iterable
from typing import Final, TypeVar

import attrs

from zkpy.base.config_keys import is_secret
from zkpy.base.config_values import find_slip
from zkpy.base.errors import ConfigError

_T = TypeVar("_T")

PREFIX: Final = "zookeeper."
"""What ZooKeeper's system properties begin with."""


@attrs.define(frozen=True)
class Setting:
    """A key, its value, and the place where it is written: `zoo.cfg:7`, or an option."""

    key: str
    value: str
    where: str
    note: str = attrs.field(default="", eq=False)
    """A warning about how the line is written; "" if there is none."""
    prefixed: bool = attrs.field(default=False, eq=False)
    """A line of a file that begins with `zookeeper.`."""

    @property
    def in_file(self) -> bool:
        """Whether this is a line of a file, and not an option or a default."""
        return ":" in self.where

    @property
    def is_variable(self) -> bool:
        """Whether this comes from a variable of the environment."""
        return re.fullmatch("[A-Z][A-Za-z0-9_.]+", self.where) is not None

    @property
    def shown(self) -> str:
        """The value, unless it may be a secret."""
        return "***" if is_secret(self.key) else self.value

    def read(self, parse: Callable[[str], _T]) -> _T:
        try:
            return parse(self.value)
        except ValueError as why:
            slip = find_slip(self.value, wants_url="://" in str(why))
            hint = f": {slip}" if slip is not None and slip not in str(why) else ""
            raise self.error(f"{why}{hint}") from None

    def error(self, why: str) -> ConfigError:
        """`why` may begin with a rule: `must be a whole number` becomes `zoo.cfg:7: syncLimit must
        be a whole number, not "5)"`."""
        if not why.startswith("must "):
            return ConfigError(f"{self}: {why}")
        rule, colon, rest = why.partition(": ")
        shown = not is_secret(self.key) and not rule.startswith("must not")
        found = f', not "{self.value}"' if shown else ""
        return ConfigError(f"{self.where}: {self.key} {rule}{found}{colon}{rest}")

    def __str__(self) -> str:
        shown = self.key if is_secret(self.key) else f"{self.key}={self.value}"
        return f"{self.where}: {shown}"

    def __repr__(self) -> str:
        """Without the value, which may be a secret."""
        return f"Setting({self.where!r}, {self.key!r})"

    def warning(self, text: str) -> str:
        return f"{self.where}: {self.key} {text}"


_LINE_END: Final = re.compile(r"\r\n|\r|\n")
_ESCAPE: Final = re.compile(r"\\(?:u([0-9a-fA-F]{4})|(.))", re.DOTALL)
_ESCAPED: Final = {"t": "\t", "n": "\n", "r": "\r", "f": "\f"}
_KEY_END: Final = re.compile(r"((?:\\.|[^\\=:\s])*)\s*[=:]?\s*", re.DOTALL)


def read_properties(text: str, name: str) -> list[Setting]:
    """The settings of a Java properties file, in order.

    `key=value`, `key:value` or `key value`; `#` and `!` open comments; a backslash
    escapes, and joins lines at their end.  Values are trimmed, as ZooKeeper does.
    """
    return [
        _split(line, f"{name}:{number}") for number, line in _logical_lines(text) if line.strip()
    ]


def _logical_lines(text: str) -> Iterable[tuple[int, str]]:
    """(number of its first line, line), with continued lines joined and without comments."""
    started, joined = 0, ""
    for number, raw in enumerate(_LINE_END.split(text.removeprefix("\ufeff")), 1):
        line = raw.lstrip()
        if not joined and line.startswith(("#", "!")):
            continue
        started = started if joined else number
        joined += line
        if _continues(line):
            joined = joined[:-1]
            continue
        yield started, joined
        joined = ""
    yield started, joined


def _continues(line: str) -> bool:
    return (len(line) - len(line.rstrip("\\"))) % 2 == 1


def _split(line: str, where: str) -> Setting:
    note = ""
    if _FOREIGN.search(line):
        line, note = _read_latin(line, where), _LATIN
    match = _KEY_END.match(line)
    assert match is not None  # every part of the pattern may be empty
    written = _unescape(match[1])
    key = written.removeprefix(PREFIX)
    if not key:
        raise ConfigError(f"{where}: there is no key before '=': write key=value")
    return Setting(key, _unescape(line[match.end() :]).strip(), where, note, key != written)


_FOREIGN: Final = re.compile("[\udc80-\udcff]")
"""Bytes that are not UTF-8, as `decode_text` leaves them."""
_CONTROL: Final = re.compile("[\x80-\x9f]")
_LATIN: Final = "is not in UTF-8 and was read as Latin-1, as Java does: save the file as UTF-8"


def _read_latin(line: str, where: str) -> str:
    """The line in Latin-1, Java's encoding of such files.  Control characters in it are letters of
    another code page."""
    text = line.encode("utf-8", "surrogateescape").decode("latin-1")
    if _CONTROL.search(text):
        raise ConfigError(f"{where}: the line is not in UTF-8: save the file as UTF-8")
    return text


def _unescape(text: str) -> str:
    if "\\" not in text:
        return text
    plain = _ESCAPE.sub(lambda m: chr(int(m[1], 16)) if m[1] else _ESCAPED.get(m[2], m[2]), text)
    # Java writes what lies beyond 16 bits as two halves.
    return plain.encode("utf-16", "surrogatepass").decode("utf-16", "replace")


def option_setting(text: str) -> Setting:
    """A setting from `-D key=value`; `-D key` has an empty value, as in Java."""
    key, _, value = text.partition("=")
    key = key.strip().removeprefix(PREFIX)
    if not key:
        raise ConfigError(f"-D {text}: write key=value, for example -D snapCount=50000")
    return Setting(key, value.strip(), "-D")


def write_property(key: str, value: str) -> str:
    """The line that `read_properties` reads as this key and value."""
    escaped = value.replace("\\", "\\\\").replace("\n", "\\n").replace("\r", "\\r")
    return f"{key}={escaped}"
