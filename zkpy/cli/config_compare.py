"""Compares revisions for `zkpy config diff` and `zkpy config rollback` (pure)."""

import json
from collections import Counter
from collections.abc import Iterator
from difflib import SequenceMatcher
from typing import Any

import attrs

from zkpy.formats.configurations import Document, text_of


def are_same(old: dict[str, Any], new: dict[str, Any]) -> bool:
    """Python's own comparison takes `true` for 1."""
    return json.dumps(old, sort_keys=True) == json.dumps(new, sort_keys=True)


def why_no_rollback(history: list[Document], target: Document) -> str | None:
    """Return why a rollback must not choose `target`, the revision before the one in force."""
    equals = [old.revision for old in history if are_same(old.values, target.values)]
    for later in history:
        is_passed_over = any(0 < later.restores < equal < later.revision for equal in equals)
        if is_passed_over and later.revision not in equals:
            return f"revision {later.revision} has rolled back the values of {target.revision}"
    *earlier, latest = history
    if latest is target:  # Another tool has overwritten the znode.
        return None
    if target.restores and not latest.note and latest.revision not in equals:
        return None  # Each rollback has a note, so at worst the bad values were published again.
    # A publish of an old file has no mark, and neither has a rollback with a note by 0.4.0.
    for old in earlier:
        if are_same(old.values, latest.values):
            return f"revision {latest.revision} repeats {old.revision}, so it may be a rollback"
    return None


@attrs.frozen
class _Entry:
    """One value, or one line of a text.  An insertion before an entry changes only its label."""

    label: str = attrs.field(eq=False)
    keys: tuple[str, ...]
    text: str

    @property
    def content(self) -> tuple[str, ...]:
        """What stays the same if the entry is moved, indented, or saved by another editor."""
        return *self.keys[-1:], self.text.strip("\ufeff ,")


def list_changes(old: dict[str, Any], new: dict[str, Any]) -> Iterator[str]:
    """Yield a line for each removed or added value.  An unchanged value may be a password, so it is
    not shown, even if it has moved."""
    before, after = _list_entries(old), _list_entries(new)
    growth = Counter(entry.content for entry in after)
    growth.subtract(entry.content for entry in before)

    def describe(entry: _Entry) -> str:
        if growth[entry.content] or entry.text in ("", "true", "false"):
            return f"{entry.label}: {entry.text}"
        return f"{entry.label}: (moved or reformatted)"

    for kind, start, end, new_start, new_end in SequenceMatcher(None, before, after).get_opcodes():
        if kind != "equal":
            yield from (f"-  {describe(entry)}" for entry in before[start:end])
            yield from (f"+  {describe(entry)}" for entry in after[new_start:new_end])


def _list_entries(values: dict[str, Any]) -> list[_Entry]:
    text = text_of(values)
    if text is not None:
        lines = text.expandtabs().splitlines()
        return [_Entry(f"line {number}", (), line) for number, line in enumerate(lines, 1)]
    return list(_flatten(values, "", ()))


def _flatten(value: Any, label: str, keys: tuple[str, ...]) -> Iterator[_Entry]:
    if value and isinstance(value, dict):
        for key in sorted(value):
            name = json.dumps(key, ensure_ascii=False)
            yield from _flatten(value[key], f"{label}.{name}".removeprefix("."), (*keys, key))
    elif value and isinstance(value, list):
        for index, item in enumerate(value):
            yield from _flatten(item, f"{label}[{index}]", keys)
    elif keys:
        yield _Entry(label, keys, json.dumps(value, ensure_ascii=False))
