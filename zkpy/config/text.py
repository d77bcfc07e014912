"""Text that people save: zoo.cfg, myid, JAAS files, dynamic configurations, passwords, commands.

Editors add byte-order marks, write UTF-16, and end lines in three ways; all of that is read as
it was meant, and lines end with `\\n` afterwards.  Text in a legacy code page is refused at its
line: which one it was, nothing in the file says.
"""

import codecs
import re
from collections.abc import Iterator
from typing import BinaryIO, Final

from zkpy.base.errors import ConfigError

_UTF16_MARKS: Final = (codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)


def read_text(path: str) -> str:
    """The text of a file.  Raises ConfigError, which names file and line."""
    return decode_text(read_bytes(path), path)


def read_variable_file(name: str, path: str) -> str:
    """The value of a variable NAME for which NAME_FILE names a file, as in Bitnami's images."""
    try:
        return read_text(path).strip()
    except ConfigError as why:
        raise ConfigError(f"{name}: {why}") from None


def read_bytes(path: str) -> bytes:
    try:
        with open(path, "rb") as file:
            return file.read()
    except OSError as why:
        raise ConfigError(f"{path}: cannot read the file: {why.strerror}") from None


def decode_text(data: bytes, name: str, errors: str = "strict", line: int = 1) -> str:
    """The text in `data`.  `name` is that of the file, for errors, and `line` its first line.

    With `errors="surrogateescape"`, bytes that are not UTF-8 stay in the text as lone
    surrogates, for a caller whose format says what they mean.
    """

    def fail(at: int, why: str, remedy: str = ": save the file as UTF-8") -> ConfigError:
        number = line + len(re.findall(rb"\r\n|\r|\n", data[:at]))
        return ConfigError(f"{name}:{number}: {why}{remedy}")

    if data.startswith(_UTF16_MARKS):
        try:
            text = data.decode("utf-16")
        except UnicodeDecodeError:
            raise fail(0, "damaged UTF-16") from None
    elif b"\0" in data:
        why = "a null byte: the file is no text, is damaged, or is UTF-16 without a byte-order mark"
        raise fail(data.index(0), why, ": name a text file in UTF-8")
    else:
        try:
            text = data.decode("utf-8", errors).removeprefix("\ufeff")
        except UnicodeDecodeError as why:
            raise fail(why.start, f"not UTF-8 (byte 0x{data[why.start]:02x})") from None
    return re.sub("\r\n?", "\n", text)


def read_lines(stream: BinaryIO, name: str) -> Iterator[str]:
    """The lines of a stream, without their ends, each as soon as it is there: another program
    may write them one by one.  Raises ConfigError, as `decode_text` does."""
    first = stream.readline()
    if first.startswith(_UTF16_MARKS):  # a line end has two bytes there
        first += stream.read()
    number = 1
    while first:
        text = decode_text(first, name, line=number)
        lines = text.removesuffix("\n").split("\n")
        yield from lines
        number += len(lines)
        first = stream.readline()
