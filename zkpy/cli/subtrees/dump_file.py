"""The format of a dump: a JSON array with one object for each znode.

    [
    {"path": "/app", "data": "text", "version": 3, "sequence": 2},
    {"path": "/app/key", "base64": "/wA=", "acl": ["digest:ann:HASH:cdrwa"]},
    {"path": "/app/null", "data": null}
    ]

Only `path` is required.  A file is read one object at a time, whatever its layout.
"""

import base64
import codecs
import io
import json
import re
from collections.abc import Iterator
from functools import lru_cache
from typing import Any, Final

import attrs
from kazoo.security import ACL, OPEN_ACL_UNSAFE, Id

from zkpy.base.errors import ConfigError
from zkpy.base.path_syntax import LEGAL_PATH
from zkpy.cli.shell_commands.acls import PERMS, show_acl

OPEN_ACL: Final = tuple(OPEN_ACL_UNSAFE)
_FIELDS: Final = ("path", "data", "base64", "acl", "version", "sequence")
_IDS: Final = {"world": "anyone", "digest": "[^:]*:[^:]+:*", "ip": "[0-9a-fA-F.:]+(/[0-9]+)?"}
"""A scheme -> the form of its ids.  The server checks the others."""
_BINARY: Final = re.compile("[\0-\x08\x0b\x0c\x0e-\x1f\x7f\udc80-\udcff]")
_SPACE: Final = re.compile(r"\s*")
_CHUNK: Final = 1 << 16


@attrs.define
class Znode:
    path: str
    data: bytes | None = b""
    acl: tuple[ACL, ...] = OPEN_ACL
    version: int = 0
    sequence: int = 0
    """The number that the next sequential child gets."""


def encode(znode: Znode) -> bytes:
    fields: dict[str, Any] = {"path": znode.path}
    if znode.data is None:
        fields["data"] = None
    elif _BINARY.search(text := znode.data.decode(errors="surrogateescape")):
        fields["base64"] = base64.b64encode(znode.data).decode()
    else:
        fields["data"] = text
    if znode.acl != OPEN_ACL:
        fields["acl"] = [show_acl([entry]) for entry in znode.acl]
    if znode.version > 0:
        fields["version"] = znode.version
    if znode.sequence:
        fields["sequence"] = znode.sequence
    # Only ASCII survives a shell that decodes the output with its code page, as PowerShell does.
    return json.dumps(fields, ensure_ascii=True).encode()


def read(file: io.BufferedReader, name: str) -> Iterator[Znode]:
    """Raises ConfigError, which names the file and the line."""
    encoding = "utf-8-sig"
    if file.peek(2).startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)):
        encoding = "utf-16"
    with io.TextIOWrapper(file, encoding, "surrogateescape") as text:
        array = _ArrayReader(text)
        try:
            for fields in array:
                yield _decode(fields)
        except UnicodeError:
            raise ConfigError(f"{name}:{array.line}: invalid text: save it as UTF-8") from None
        except (ValueError, RecursionError) as why:
            raise ConfigError(f"{name}:{array.line}: {why}") from None


def _decode(fields: Any) -> Znode:
    if not isinstance(fields, dict) or not isinstance(fields.get("path"), str):
        raise ValueError('a znode must be an object such as {"path": "/app", "data": "text"}')
    if unknown := fields.keys() - _FIELDS:
        raise ValueError(f"unknown field {min(unknown)!r}; the fields are {', '.join(_FIELDS)}")
    fields["path"].encode()  # A wrong encoding is reported as such.
    if not LEGAL_PATH.fullmatch(fields["path"]):
        raise ValueError(f"{fields['path']!r} is not the path of a znode, such as /app")
    acl = OPEN_ACL
    if "acl" in fields:
        if not isinstance(fields["acl"], list) or not fields["acl"]:
            raise ValueError('"acl" must be a list such as ["world:anyone:r"]')
        acl = tuple(_parse_entry(str(entry)) for entry in fields["acl"])
    version, sequence = _number(fields, "version"), _number(fields, "sequence")
    return Znode(fields["path"], _data(fields), acl, version, sequence)


def _data(fields: dict[str, Any]) -> bytes | None:
    if "base64" in fields:
        if "data" in fields:
            raise ValueError('a znode has either "data" or "base64"')
        try:
            return base64.b64decode(fields["base64"], validate=True)
        except (ValueError, TypeError):
            raise ValueError('"base64" must be a string in base64; text goes in "data"') from None
    data = fields.get("data", "")
    if data is None:
        return None
    if not isinstance(data, str):
        raise ValueError('"data" must be a string or null: put quotes around it')
    return data.encode()


def _number(fields: dict[str, Any], name: str) -> int:
    number = fields.get(name, 0)
    if type(number) is not int or not 0 <= number < 1 << 31:
        raise ValueError(f'"{name}" must be a whole number from 0 to 2147483647, without quotes')
    return number


@lru_cache(1024)
def _parse_entry(text: str) -> ACL:
    text.encode()  # A wrong encoding is reported as such.
    parts = re.fullmatch("([^:]+):(.*):([cdrwa]*)", text, re.DOTALL)
    if parts is None:
        raise ValueError(f"{text!r} is not scheme:id:perms, where perms are letters of cdrwa")
    scheme, name, letters = parts.groups()
    if scheme in _IDS and not re.fullmatch(_IDS[scheme], name):
        raise ValueError(f"{name!r} is not an id of the scheme {scheme}")
    return ACL(sum(PERMS[letter] for letter in set(letters)), Id(scheme, name))


def _unique_fields(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    fields = dict(pairs)
    if len(fields) < len(pairs):
        raise ValueError("this znode has the same field twice")
    return fields


class _ArrayReader:
    """Yields the values of a JSON array.  `line` is that of the current value, or of the error."""

    def __init__(self, file: io.TextIOBase) -> None:
        self._file = file
        self._decoder = json.JSONDecoder(object_pairs_hook=_unique_fields)
        self._text = ""
        self._position = 0
        self.line = 1

    def __iter__(self) -> Iterator[Any]:
        self._expect("[", "a dump is a JSON array in UTF-8, and begins with [")
        while self._peek() != "]":
            value, end = self._parse_value()
            yield value
            self._advance(end)
            if self._peek() != "]":
                self._expect(",", "a comma or ] is missing; the file may be cut short")
        self._advance(self._position + 1)
        if self._peek():
            raise ValueError("there is text after the closing ]")

    def _parse_value(self) -> tuple[Any, int]:
        while True:
            try:
                return self._decoder.raw_decode(self._text, self._position)
            except json.JSONDecodeError as why:
                # No token spans lines, so more text cannot cure an error in a complete line.
                if "\n" in self._text[why.pos :] or not self._read_more():
                    self._advance(why.pos)
                    reason = why.msg.removesuffix(" at").removesuffix(" starting")
                    raise ValueError(f"the JSON is invalid or cut short: {reason}") from None

    def _expect(self, character: str, complaint: str) -> None:
        if self._peek() != character:
            raise ValueError(complaint)
        self._advance(self._position + 1)

    def _peek(self) -> str:
        """Skip white space, and return the next character, or "" at the end of the file."""
        while True:
            space = _SPACE.match(self._text, self._position)
            assert space is not None
            self._advance(space.end())
            if self._position < len(self._text) or not self._read_more():
                return self._text[self._position : self._position + 1]

    def _advance(self, position: int) -> None:
        self.line += self._text.count("\n", self._position, position)
        self._position = position

    def _read_more(self) -> bool:
        rest = self._text[self._position :]
        more = self._file.read(max(_CHUNK, len(rest)))
        if more:
            self._text, self._position = rest + more, 0
        return bool(more)
