"""Long work in short steps, so that the server serves its other clients in between.

A function that does such work is a generator: it yields after each step, and returns the result.
`yield from` does the steps of another function.  Znodes may come and go at each `yield`.
"""

import heapq
import json
from collections.abc import Generator, Iterable, Iterator
from itertools import islice
from typing import Any, Final, TypeVar

_T = TypeVar("_T")
Steps = Generator[None, None, _T]
PIECE_BYTES: Final = 256 * 1024
SORTED_AT_ONCE: Final = 2000
PART_ITEMS: Final = 500
ITEMS_AT_ONCE: Final = 10
"""Items of an answer that share a step, if they are short."""
VALUES_AT_ONCE: Final = 2000
"""So many values of JSON are written in one step, which takes up to a millisecond."""
VALUE_CHARACTERS: Final = 100
"""So many characters of a text count as one more value."""
DEPTH_MAX: Final = 16
"""What lies deeper is written at once: each level takes room on the stack."""
STORED: Final = json.JSONEncoder(ensure_ascii=False, separators=(",", ":"))
_COMPACT: Final = json.JSONEncoder(separators=(",", ":"))
_PRETTY: Final = json.JSONEncoder(indent=4)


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


def in_parts(items: Iterable[_T], size: int = PART_ITEMS) -> Iterator[list[_T]]:
    """For items that take too little time for a step each."""
    left = iter(items)
    while part := [*islice(left, size)]:
        yield part


def add_keys(found: dict[_T, None], keys: Iterable[_T]) -> Steps[None]:
    for part in in_parts(keys):
        found.update(dict.fromkeys(part))
        yield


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
    layout = _PRETTY if is_pretty else _COMPACT
    if not content or not isinstance(content, list | dict):
        return [layout.encode(content).encode()]
    is_list = isinstance(content, list)
    pieces, out = [], bytearray()
    for keys in in_parts(range(len(content)) if is_list else content, ITEMS_AT_ONCE):
        part = {}
        for key in keys:
            part[key], content[key] = content[key], None
        out += b"," if out else b"[" if is_list else b"{"
        for text in _write_members([*part.values()] if is_list else part, layout):
            if len(out) >= PIECE_BYTES:
                pieces.append(bytes(out))
                out.clear()
            out += text.encode()
            yield
    return [*pieces, bytes(out) + b"\n" * is_pretty + (b"]" if is_list else b"}")]


def dump(content: Any, layout: json.JSONEncoder = STORED) -> Steps[str]:
    """Write JSON in one line.  A short one takes no step."""
    if not _is_long(content):
        return layout.encode(content)
    return "".join((yield from collect(_write_members([content], layout))))


def _write_members(group: Any, layout: json.JSONEncoder, depth: int = 0) -> Iterator[str]:
    """The members of a list or an object, without its brackets, in parts that take a step each."""
    is_list = isinstance(group, list)
    if depth > DEPTH_MAX or not _is_long(group):
        yield _write_at_once(group, layout, depth)
    elif len(group) > 1:
        size = PART_ITEMS if len(group) > PART_ITEMS else 1
        for number, part in enumerate(in_parts(group if is_list else group.items(), size)):
            if number:
                yield layout.item_separator
            yield from _write_members(part if is_list else dict(part), layout, depth)
    else:
        ((key, value),) = enumerate(group) if is_list else group.items()
        if not isinstance(value, list | dict):
            yield _write_at_once(group, layout, depth)
            return
        empty = _write_at_once([type(value)()] if is_list else {key: type(value)()}, layout, depth)
        yield empty[:-1]
        yield from _write_members(value, layout, depth + 1)
        yield _new_line(layout, depth + 1) + empty[-1]


def _write_at_once(group: Any, layout: json.JSONEncoder, depth: int) -> str:
    text = layout.encode(group)
    return text[1:-2].replace("\n", _new_line(layout, depth)) if layout.indent else text[1:-1]


def _new_line(layout: json.JSONEncoder, depth: int) -> str:
    return "\n" + "    " * depth if layout.indent else ""


def _is_long(content: Any) -> bool:
    """Whether it is too much for one step."""
    groups, count = [content], 0
    for group in groups:
        count += len(group)
        if count > VALUES_AT_ONCE:
            return True
        for value in group.values() if type(group) is dict else group:
            kind = type(value)
            if kind is str:
                count += len(value) // VALUE_CHARACTERS
            elif (kind is dict or kind is list) and value:
                groups.append(value)
    return count > VALUES_AT_ONCE
