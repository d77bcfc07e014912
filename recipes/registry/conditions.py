"""Conditions of routes, in Dubbo's syntax (pure).

    method=get*,list & host!=10.0.0.1 => port=20880~20890 & zone=$zone

Both sides have the form `key=values` or `key!=values`, joined by `&`. A repeated key has all its
values: `zone=x & zone=y` is `zone=x,y`. In a value, `*` stands for any text. `20880~20890` is a
range of whole numbers, without a limit where an end is missing. `$zone` is the value of the call's
attribute.

The prefixes `consumer.` and `provider.` of a key are ignored. `methods` is `method`, and
`attachments[x]` is `x`, since Dubbo calls the attributes of a call attachments. `true` on the left
stands for every call, `false` on the right for no instance.
"""

import functools
import re
from collections.abc import Hashable, Iterable, Mapping
from typing import Final

import attrs

ARROW: Final = "=>"
CONDITION: Final = re.compile(r"([\w.\-\[\]]+)\s*(!?=)([^=&!<>]+)")
RANGE: Final = re.compile(r"(-?[0-9]{1,18})?~(-?[0-9]{1,18})?", re.ASCII)
NUMBER: Final = re.compile(r"-?[0-9]{1,18}", re.ASCII)
PREFIX: Final = re.compile(r"(?:consumer|provider)\.")
ATTACHMENT: Final = re.compile(r"attachments\[([\w.\-]+)\]")
Attributes = Mapping[str, str]


@attrs.frozen
class Condition:
    """The values that one attribute must have, and those that it must not have."""

    key: str
    values: tuple[str, ...] = ()
    """If there are any, the attribute must have one of these."""
    others: tuple[str, ...] = ()
    """The attribute must have none of these."""

    @property
    def variables(self) -> list[str]:
        """The attributes of the call that the values refer to."""
        return [each[1:] for each in self.values + self.others if each.startswith("$")]

    def holds(self, of: Attributes, call: Attributes) -> bool:
        """Whether the condition holds. For a missing attribute, only `!=` holds."""
        found = of.get(self.key)
        if found is None:
            return not self.values
        if any(matching(each, found, call) for each in self.others):
            return False
        return not self.values or any(matching(each, found, call) for each in self.values)


Sides = tuple[tuple[Condition, ...], tuple[Condition, ...]]
"""The conditions of a route on the call and on the instance."""


def variant_of(routes: Iterable[Sides], call: Attributes) -> Hashable:
    """A value that is equal for calls which these routes send to the same instances."""
    return tuple(
        tuple(call.get(name) for each in then for name in each.variables)
        if all(each.holds(call, call) for each in when)
        else None
        for when, then in routes
    )


def matching(pattern: str, found: str, call: Attributes) -> bool:
    """Whether the value matches the pattern."""
    if pattern.startswith("$"):
        return found == call.get(pattern[1:])
    ends = RANGE.fullmatch(pattern) if pattern != "~" else None
    if ends is not None:
        return NUMBER.fullmatch(found) is not None and is_between(int(found), ends[1], ends[2])
    return has_form(pattern, found)


def is_between(number: int, low: str | None, high: str | None) -> bool:
    return (low is None or int(low) <= number) and (high is None or number <= int(high))


def has_form(pattern: str, found: str) -> bool:
    """Whether the text matches a pattern in which `*` stands for any text. This takes linear time;
    a regular expression with many stars could take years."""
    first, *others = pattern.split("*")
    if not others:
        return found == pattern
    last, at = others.pop(), len(first)
    end = len(found) - len(last)
    for piece in others:
        start = found.find(piece, at, end)
        if start < 0:
            return False
        at = start + len(piece)
    return at <= end and found.startswith(first) and found.endswith(last)


@functools.lru_cache(maxsize=1024)
def parse_route(text: str) -> Sides:
    """The conditions on the call and on the instance. No conditions on the instance mean no
    instance.

    Raises ValueError."""
    sides = text.split(ARROW)
    if len(sides) != 2:
        raise ValueError(f"{text!r} is not a route: write calls => instances")
    calls, instances = sides[0].strip(), sides[1].strip()
    return (
        () if calls == "true" else parse_conditions(calls),
        () if instances == "false" else parse_conditions(instances),
    )


def parse_conditions(text: str) -> tuple[Condition, ...]:
    """Raises ValueError."""
    found: dict[str, Condition] = {}
    for each in text.split("&") if text.strip() else ():
        key, is_equal, values = parse_condition(each)
        known = found.get(key, Condition(key))
        if is_equal:
            found[key] = attrs.evolve(known, values=known.values + values)
        else:
            found[key] = attrs.evolve(known, others=known.others + values)
    return tuple(found.values())


def parse_condition(text: str) -> tuple[str, bool, tuple[str, ...]]:
    """Key, whether it must have one of the values, and the values. Raises ValueError."""
    found = CONDITION.fullmatch(text.strip())
    values = [each.strip() for each in found[3].split(",")] if found else []
    if found is None or not all(values):
        raise ValueError(f"{text.strip()!r} is not key=value or key!=value")
    named = [f"${key_of(each[1:])}" if each.startswith("$") else each for each in values]
    return key_of(found[1]), found[2] == "=", tuple(named)


def key_of(written: str) -> str:
    """The attribute that a key names. Raises ValueError."""
    key = PREFIX.sub("", written)
    attachment = ATTACHMENT.fullmatch(key)
    if attachment is not None:
        return attachment[1]
    if "[" in key or "]" in key:
        raise ValueError(
            f"{written!r} is not supported: calls have no numbered arguments here; give the call"
            " an attribute and test that"
        )
    return "method" if key == "methods" else key
