"""The keys of a stored revision that a schema does not know (pure).

A key is unknown if it is lost when the schema reads the values and writes them again.  That holds
for every kind of schema, so this module compares only plain forms:

    stored   the values as they are in the znode
    known    the same values, after the schema has read and written them
    edited   the values that a program has made of them
"""

import copy
import json
from collections import defaultdict
from collections.abc import Callable, Container, Iterator
from typing import Any, Final, TypeVar

import attrs

from zkpy.recipes.config.errors import InvalidConfigError, join
from zkpy.recipes.config.schema import Schema, plain_of

T = TypeVar("T")
NAMED_MAX: Final = 20
"""The most unknown keys of one revision that are named."""


@attrs.frozen
class _Lost:
    """An unknown key, with the mapping of `stored` that has it and that of `edited` for it."""

    place: str
    key: str
    source: dict[str, Any]
    target: dict[str, Any]


def find_unknown_keys(
    schema: Schema[T], stored: dict[str, Any], value: T, named: Container[str] = ()
) -> list[str]:
    """Return places such as `pools[].weight`, except the `named` ones.  `value` is what the schema
    has read in `stored`."""
    try:
        known = plain_of(value)
        if all(lost.place in named for lost in _find_lost(stored, known, known, "")):
            return []
        stored = copy.deepcopy(stored)
    except (InvalidConfigError, ValueError, AttributeError, RecursionError):
        return []  # A subscriber's schema need not be able to write its values.
    all_lost = _find_lost(stored, known, known, "")
    by_place = {lost.place: lost for lost in all_lost if lost.place not in named}
    suspects = list(by_place.values())[:NAMED_MAX]

    def are_ignored(keys: list[_Lost]) -> bool:
        removed = [(lost, lost.source.pop(lost.key)) for lost in keys]
        is_same = _reads_as(schema, stored, known)
        for lost, item in removed:
            lost.source[lost.key] = item
        return is_same

    if not are_ignored(suspects):  # One of the keys is another name of a field.
        suspects = [lost for lost in suspects if are_ignored([lost])]
    return [lost.place for lost in suspects]


def keep_unknown_keys(
    schema: Schema[T], stored: dict[str, Any], edited: dict[str, Any]
) -> dict[str, Any]:
    """Return `edited` with the unknown keys of `stored`.  Raises InvalidConfigError if the schema
    cannot read `stored`."""
    merged = copy.deepcopy(edited)
    all_lost = list(_find_lost(stored, plain_of(schema.read(stored)), merged, ""))
    for lost in all_lost:
        lost.target[lost.key] = lost.source[lost.key]
    if not all_lost or _reads_as(schema, merged, edited):
        return merged
    # One of the keys is another name of a field, and would undo the edit.
    for lost in all_lost:
        del lost.target[lost.key]
    for lost in all_lost:
        lost.target[lost.key] = lost.source[lost.key]
        if not _reads_as(schema, merged, edited):
            del lost.target[lost.key]
    return merged


def _reads_as(schema: Schema[T], plain: dict[str, Any], expected: dict[str, Any]) -> bool:
    try:
        return bool(plain_of(schema.read(plain)) == plain_of(schema.read(expected)))
    except InvalidConfigError:
        return False


def _find_lost(stored: Any, known: Any, edited: Any, place: str) -> Iterator[_Lost]:
    if stored == known or not type(stored) is type(known) is type(edited):
        return
    if isinstance(stored, dict):
        added = {_fingerprint(item): item for key, item in edited.items() if key not in known}
        for key, item in stored.items():
            if key in known and key in edited:
                yield from _find_lost(item, known[key], edited[key], join(place, key))
            elif key in known:
                renamed = added.pop(_fingerprint(known[key]), None)
                yield from _find_lost(item, known[key], renamed, join(place, key))
            elif key not in edited:
                yield _Lost(join(place, key), key, stored, edited)
    elif isinstance(stored, list):
        # A set or a validator may have changed the order of `stored`, too.
        naming = _find_naming(known)
        sources = _pair(known, stored, naming)
        targets = _pair(known, edited, [_fingerprint, *naming])
        for index, item in enumerate(known):
            yield from _find_lost(sources.get(index), item, targets.get(index), f"{place}[]")


def _pair(known: list[Any], others: list[Any], marks: list[Callable[[Any], str]]) -> dict[int, Any]:
    """Return the item of `others` for each index of `known` that has one.  Two items are a pair if
    they have an equal mark, or else the same position."""
    paired: dict[int, Any] = {}
    unpaired = dict(enumerate(others))
    for mark in marks:
        positions = defaultdict[str, list[int]](list)
        for position, item in list(unpaired.items()):
            is_free = position < len(known) and position not in paired
            if is_free and len(known) == len(others) and mark(known[position]) == mark(item):
                paired[position] = unpaired.pop(position)
            else:
                positions[mark(item)].append(position)
        for index, item in enumerate(known):
            if index not in paired and positions[mark(item)]:
                paired[index] = unpaired.pop(positions[mark(item)].pop(0))
    return unpaired | paired


def _find_naming(items: list[Any]) -> list[Callable[[Any], str]]:
    """Return a function for the first field that tells all items apart, if there is such a field.
    A string is preferred, because it is more likely a name."""
    if not items or not isinstance(items[0], dict):
        return []
    for key in sorted(items[0], key=lambda key: not isinstance(items[0][key], str)):

        def name_of(item: Any, key: str = key) -> str:
            return _fingerprint(item.get(key) if isinstance(item, dict) else item)

        if len(set(map(name_of, items))) == len(items):
            return [name_of]
    return []


def _fingerprint(plain: Any) -> str:
    return json.dumps(plain, sort_keys=True, default=repr)
