"""Reads JSON in short steps: `json.loads` takes 20 ms and more for a megabyte of small values.

The generators yield after each step, and return their result.  They raise ValueError and
RecursionError, as `json.loads` does.
"""

import json
import re
from collections.abc import Generator
from contextlib import suppress
from typing import Any, Final

PARSED_MAX: Final = 16 * 1024
"""A longer object or array is parsed member by member."""
_CLOSING: Final = {"{": "}", "[": "]"}
_SPACE: Final = re.compile(r"\s*")
_load = json.JSONDecoder().raw_decode


def loads(data: bytes) -> Generator[None, None, Any]:
    if len(data) <= PARSED_MAX:
        return json.loads(data)
    text = data.decode(json.detect_encoding(data), "surrogatepass")
    value, end = yield from parse(text, skip_space(text, 0))
    if skip_space(text, end) < len(text):
        raise json.JSONDecodeError("Extra data", text, end)
    return value


def parse(text: str, at: int) -> Generator[None, None, tuple[Any, int]]:
    """The value that begins here, and its end."""
    yield
    closing = _CLOSING.get(text[at : at + 1])
    if closing is None or len(text) - at <= PARSED_MAX:
        return _load(text, at)
    with suppress(ValueError):  # it is longer, or one of its members is malformed
        value, size = _load(text[at : at + PARSED_MAX])
        return value, at + size
    made: Any = [] if closing == "]" else {}
    at = skip_space(text, at + 1)
    while not text.startswith(closing, at):
        if made:
            at = _skip_mark(text, at, ",")
        if closing == "]":
            value, at = yield from parse(text, at)
            made.append(value)
        else:
            _skip_mark(text, at, '"')
            name, at = _load(text, at)
            made[name], at = yield from parse(text, _skip_mark(text, skip_space(text, at), ":"))
        at = skip_space(text, at)
    return made, at + 1


def skip_space(text: str, at: int) -> int:
    return _SPACE.match(text, at).end()  # type: ignore[union-attr]


def _skip_mark(text: str, at: int, mark: str) -> int:
    if not text.startswith(mark, at):
        raise json.JSONDecodeError(f"Expecting {mark!r}", text, at)
    return skip_space(text, at + 1)
