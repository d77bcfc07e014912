"""Long work in short steps, so that the server serves its other clients in between.

A function that does such work is a generator: it yields after each step, and returns the result.
`yield from` does the steps of another function.  Znodes may come and go at each `yield`.
"""

import heapq
import json
from collections.abc import Generator, Iterable, Iterator
from typing import Any, Final, TypeVar

_T = TypeVar("_T")
Steps = Generator[None, None, _T]
PIECE_BYTES: Final = 256 * 1024
SORTED_AT_ONCE: Final = 2000


def finish(steps: Steps[_T]) -> _T:
    """Do all steps at once: for those that are few."""
    while True:
        try:
            next(steps)
        except StopIteration as end:
            result: _T = end.value
            return result


def use_up(items: list[_T]) -> Iterator[_T]:
    """Take the items out of a list, the first one first: to free them all at once takes long."""
    items.reverse()
    while items:
        yield items.pop()


def collect(items: Iterable[_T | None]) -> Steps[list[_T]]:
    """A list of those that are not None, with a step for each item."""
    found: list[_T] = []
    for item in items:
        if item is not None:
            found.append(item)
        yield
    return found


def sort(texts: list[str]) -> Steps[list[str]]:
    """Parts are sorted first, and then merged."""
    if len(texts) <= SORTED_AT_ONCE:
        return sorted(texts)
    starts = range(0, len(texts), SORTED_AT_ONCE)
    parts = yield from collect(sorted(texts[at : at + SORTED_AT_ONCE]) for at in starts)
    return (yield from collect(heapq.merge(*parts)))


def encode(content: Any, *, is_pretty: bool) -> Steps[list[bytes]]:
    """Write JSON, in pieces if it is long: to join them would take long.  This uses up a list or an
    object: to free all of it at once takes long, too."""
    layout: dict[str, Any] = {"indent": 4} if is_pretty else {"separators": (",", ":")}
    if not content or not isinstance(content, list | dict):
        return [json.dumps(content, **layout).encode()]
    end = 2 if is_pretty else 1  # a bracket, and perhaps a line break
    pieces, out, separator = [], bytearray(), b",\n" if is_pretty else b","
    for key in range(len(content)) if isinstance(content, list) else content:
        value, content[key] = content[key], None
        whole = json.dumps([value] if isinstance(content, list) else {key: value}, **layout)
        text = separator + whole[end:-end].encode() if out else whole[:-end].encode()
        if len(out) >= PIECE_BYTES:
            pieces.append(bytes(out))
            out.clear()
        out += text
        yield
    return [*pieces, bytes(out) + whole[-end:].encode()]
