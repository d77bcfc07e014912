"""Dubbo's routes: which instances get a call, by conditions and by tags (pure).

    /dubbo/config/dubbo/KEY.condition-router    conditions (`recipes.registry.conditions`)
    /dubbo/config/dubbo/KEY.tag-router          which instances serve which tag

Up to v3.0, a condition is a text.  Those of v3.1 have several destinations, which share the calls
by weight:

    conditions:
      - from: {match: method=get*}
        to: [{match: zone=x, weight: 90}, {match: zone=y, weight: 10}]

Calls with the attribute `dubbo.tag` go to instances with that tag, by a rule or by their metadata.
If there are none, they go to instances without a tag, unless the rule has `force` or the call has
`dubbo.force.tag`. Calls without a tag go to instances without one.
"""

import math
import re
from collections.abc import Mapping, Sequence
from typing import Any, Final

import attrs

from zkpy.recipes.config import Schema
from zkpy.recipes.registry.conditions import (
    Attributes,
    Condition,
    Sides,
    parse_conditions,
    parse_route,
)
from zkpy.recipes.registry.dubbo.matches import Parameter, check_address, given, is_at
from zkpy.recipes.registry.instance import ServiceInstance
from zkpy.recipes.registry.payload import DEFAULT_WEIGHT, WEIGHT
from zkpy.recipes.registry.rules import Route, attributes_of, follow

TAG: Final = "dubbo.tag"
FORCE_TAG: Final = "dubbo.force.tag"
TEXTS: Final = re.compile(r"v[12]\..*|v3\.0.*")
"""The versions of rules whose conditions are texts."""
FORKS: Final = re.compile(r"v3\.1.*")
WHOLE: Final = 1_000_000
"""The sum of the weights that destinations share."""


# --- conditions ---------------------------------------------------------------------------------


@attrs.frozen
class ConditionRule:
    conditions: tuple[str, ...] = ()
    force: bool = False
    enabled: bool = True

    def list_sides(self) -> list[Sides]:
        return [parse_route(each) for each in self.conditions]

    def route(self, instances: list[ServiceInstance], call: Attributes) -> list[ServiceInstance]:
        for each in self.conditions if self.enabled else ():
            instances = follow(Route(each, self.force), instances, call)
        return instances


@attrs.frozen
class Match:
    match: str = ""
    weight: int = attrs.field(default=DEFAULT_WEIGHT, validator=attrs.validators.gt(0))
    """Only of a destination."""
    conditions: tuple[Condition, ...] = attrs.field(init=False)

    def __attrs_post_init__(self) -> None:
        object.__setattr__(self, "conditions", parse_conditions(self.match))


@attrs.frozen
class Fork:
    """A condition of v3.1."""

    calls: Match = Match()
    to: tuple[Match, ...] = ()

    def route(
        self, instances: list[ServiceInstance], call: Attributes, force: bool
    ) -> list[ServiceInstance]:
        """Without destinations, the calls are refused."""
        if not all(each.holds(call, call) for each in self.calls.conditions):
            return instances
        found = [(each.weight, fitting(each.conditions, instances, call)) for each in self.to]
        there = [(weight, left) for weight, left in found if left]
        if not there:
            return [] if force or not self.to else instances
        return there[0][1] if len(there) == 1 else shared(there)


def shared(destinations: list[tuple[int, list[ServiceInstance]]]) -> list[ServiceInstance]:
    """All their instances, with weights that give each destination its part of the calls."""
    total = sum(weight for weight, _ in destinations)
    instances: dict[str, ServiceInstance] = {}
    parts: dict[str, float] = {}
    for weight, found in destinations:
        own = sum(each.weight for each in found)
        for each in found:
            instances[each.id] = each
            part = weight / total * each.weight / own if own else 0
            parts[each.id] = parts.get(each.id, 0) + part
    return [
        attrs.evolve(each, parameters={**each.parameters, WEIGHT: str(math.ceil(part * WHOLE))})
        for each, part in zip(instances.values(), parts.values(), strict=True)
    ]


def fitting(
    conditions: Sequence[Condition], instances: list[ServiceInstance], call: Attributes
) -> list[ServiceInstance]:
    return [i for i in instances if all(e.holds(attributes_of(i), call) for e in conditions)]


@attrs.frozen
class ForkRule:
    conditions: tuple[Fork, ...] = ()
    force: bool = False
    enabled: bool = True

    def list_sides(self) -> list[Sides]:
        return [
            (fork.calls.conditions, tuple(each for to in fork.to for each in to.conditions))
            for fork in self.conditions
        ]

    def route(self, instances: list[ServiceInstance], call: Attributes) -> list[ServiceInstance]:
        for each in self.conditions if self.enabled else ():
            instances = each.route(instances, call, self.force)
        return instances


def read_conditions(plain: Mapping[str, Any]) -> ConditionRule | ForkRule:
    """Raises ValueError, InvalidConfigError."""
    version = str(plain.get("configVersion") or "v3.0").lower()
    if FORKS.fullmatch(version):
        conditions = plain.get("conditions")
        if not isinstance(conditions, list):
            raise ValueError("conditions must be a list")
        return FORK_RULE.read({**plain, "conditions": list(map(plain_fork, conditions))})
    if not TEXTS.fullmatch(version):
        raise ValueError(f"conditions of {version} are not supported: use the syntax of v3.1")
    rule = CONDITION_RULE.read(plain)
    for each in rule.conditions:
        parse_route(each)
    return rule


def plain_fork(condition: Any) -> dict[str, Any]:
    """With a name for `from` that a field can have.  Other keys do nothing in Dubbo."""
    if not isinstance(condition, dict) or not condition.keys() <= {"from", "to"}:
        raise ValueError(f"{condition!r} must have from and to, and nothing else")
    known = given(condition, each_in="to")
    calls = given(known.get("from", {}))
    return {"calls": {} if calls == {"match": "true"} else calls, "to": known.get("to", [])}


# --- tags ---------------------------------------------------------------------------------------


@attrs.frozen
class Tag:
    name: str
    addresses: tuple[str, ...] = ()
    match: tuple[Parameter, ...] = ()

    def has(self, instance: ServiceInstance) -> bool:
        if self.addresses:
            return any(is_at(each, instance) for each in self.addresses)
        return all(each.holds(instance.metadata) for each in self.match)


@attrs.frozen
class TagRule:
    tags: tuple[Tag, ...] = ()
    force: bool = False
    enabled: bool = True

    def route(self, instances: list[ServiceInstance], call: Attributes) -> list[ServiceInstance]:
        tags, wanted = self.tags if self.enabled else (), call.get(TAG)
        if wanted:
            is_forced = call.get(FORCE_TAG, "").lower() == "true"
            named = self._named(wanted, is_forced)
            found = [i for i in instances if any(each.has(i) for each in named)]
            has_addresses = any(each.addresses for each in named)
            if not found and not has_addresses:
                found = [each for each in instances if each.metadata.get(TAG) == wanted]
            if found or is_forced or (has_addresses and self.force):
                return found
        untagged = [i for i in instances if not any(each.has(i) for each in tags)]
        return [each for each in untagged if not each.metadata.get(TAG)]

    def _named(self, wanted: str, is_forced: bool) -> list[Tag]:
        """The tags of that name.  For `beta|team1` without any, those for `beta`."""
        named = [each for each in self.tags if self.enabled and each.name == wanted]
        broader = "" if is_forced else wanted.rpartition("|")[0]
        return named or (self._named(broader, is_forced) if broader else [])


def read_tags(plain: Mapping[str, Any]) -> TagRule:
    """Raises ValueError, InvalidConfigError."""
    rule = TAG_RULE.read(given(plain, each_in="tags"))
    for tag in rule.tags:
        if not tag.addresses and not tag.match:
            raise ValueError(f"tag {tag.name} has neither addresses nor match")
        for address in tag.addresses:
            check_address(address)
    return rule


CONDITION_RULE: Final = Schema(ConditionRule)
FORK_RULE: Final = Schema(ForkRule)
TAG_RULE: Final = Schema(TagRule)
