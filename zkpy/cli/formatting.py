"""How the commands show times, Stats and data, on any terminal."""

import base64
import codecs
import fcntl
import io
import json
import os
import stat
import sys
from collections.abc import Iterable, Mapping
from contextlib import suppress
from difflib import get_close_matches
from typing import TYPE_CHECKING, Any, Final

from zkpy.base.words import show_time as show_time

if TYPE_CHECKING:  # other commands need no kazoo, which is slow to import
    from kazoo.protocol.states import ZnodeStat


def show_json(fields: Mapping[str, Any]) -> str:
    """One line; data are in base64."""
    return json.dumps(fields, default=lambda data: base64.b64encode(data).decode("ascii"))


def suggest(word: str, known: Iterable[str]) -> str:
    """What a mistyped word was meant to be, as the end of an error message; "" if none is like
    it."""
    found = get_close_matches(word.lower(), known, 1)
    return f" Did you mean {found[0]}?" if found else ""


def show_stat(stat: "ZnodeStat") -> str:
    lines = {
        "cZxid": f"{stat.czxid:#x}",
        "ctime": show_time(stat.ctime),
        "mZxid": f"{stat.mzxid:#x}",
        "mtime": show_time(stat.mtime),
        "pZxid": f"{stat.pzxid:#x}",
        "cversion": stat.cversion,
        "dataVersion": stat.version,
        "aclVersion": stat.aversion,
        "ephemeralOwner": f"{stat.ephemeralOwner % 2**64:#x}",
        "dataLength": stat.dataLength,
        "numChildren": stat.numChildren,
    }
    return "\n".join(f"{name} = {value}" for name, value in lines.items())


def quote_data(data: bytes | str | None) -> str:
    """Readable text as it is, everything else escaped, on one line.

    No two values look alike: a backslash is doubled, `\\xNN` is a control character or a byte
    that is not UTF-8, `\\uNNNN` any other character.
    """
    if data is None:
        return ""
    text = data if isinstance(data, str) else data.decode("utf-8", "surrogateescape")
    return "".join(map(_quote_char, text))


def _quote_char(char: str) -> str:
    if char == "\\":
        return "\\\\"
    return char if char.isprintable() else _escape_char(char)


def _escape_char(char: str) -> str:
    code = ord(char)
    if 0xDC80 <= code <= 0xDCFF:  # a byte that was not UTF-8
        return f"\\x{code - 0xDC00:02x}"
    return f"\\u{code:04x}" if 0x80 <= code <= 0xFF else ascii(char)[1:-1]


def escape_controls(text: str) -> str:
    """Text of several lines without characters that a terminal would obey."""
    if text.isprintable():
        return text
    return "".join(c if c.isprintable() or c == "\n" else _escape_char(c) for c in text)


def append_to_files() -> None:
    """Append to standard output and error where they are files, also if a shell opened them by `>`.

    logrotate's copytruncate empties such a file.  The next line would be written where the last one
    ended, behind as many NUL bytes."""
    for stream in (sys.stdout, sys.stderr):
        with suppress(AttributeError, OSError, ValueError):  # closed, or not a real stream
            descriptor = stream.fileno()
            if stat.S_ISREG(os.fstat(descriptor).st_mode):
                flags = fcntl.fcntl(descriptor, fcntl.F_GETFL)
                fcntl.fcntl(descriptor, fcntl.F_SETFL, flags | os.O_APPEND)


def escape_unprintable() -> None:
    """Escape characters that the terminal's encoding lacks, as `quote_data` does, where Python
    would raise UnicodeEncodeError."""
    codecs.register_error("zkpy.escape", _escape)
    for stream in (sys.stdout, sys.stderr):
        if isinstance(stream, io.TextIOWrapper):
            stream.reconfigure(errors="zkpy.escape")


def _escape(why: UnicodeError) -> tuple[str, int]:
    assert isinstance(why, UnicodeEncodeError)
    return "".join(map(_escape_char, why.object[why.start : why.end])), why.end


def can_print(text: str) -> bool:
    """Whether standard output's encoding has these characters."""
    try:
        text.encode(sys.stdout.encoding or "ascii")
    except UnicodeEncodeError:
        return False
    return True


def dump_hex(data: bytes) -> str:
    """A hex dump with sixteen bytes a line, in the same frame as zkCli.sh's."""
    digits = " ".join(f"{digit:2x}" for digit in range(16))
    head = [f"{'':9}+{'-' * 49}+", f"{'':9}| {digits} |"]
    lines = [_dump_line(at, data[at : at + 16]) for at in range(0, len(data), 16)]
    return "\n".join([*head, _RULE, *lines, _RULE]) if data else ""


_RULE: Final = f"+{'-' * 8}+{'-' * 49}+{'-' * 16}+"


def _dump_line(at: int, data: bytes) -> str:
    text = "".join(chr(byte) if 0x20 <= byte < 0x7F else "." for byte in data)
    return f"|{at:08x}| {data.hex(' '):47} |{text:16}|"


def quote_lines(data: bytes) -> str:
    """Text of several lines, each escaped as by `quote_data`."""
    return "\n".join(quote_data(line) for line in data.split(b"\n"))
