"""`Selection`: the instances that may get a call, worked out once for a view and its rules (pure).

A route without `force` is a preference.  So the instances for a call come in *tiers*: the first has
those that the routes choose from all, the second those that they choose from the rest, and so on.
A call goes to a later tier if no instance of an earlier one can take it.

Calls that the routes cannot tell apart share their tiers.
"""

import itertools
import math
from collections.abc import Hashable, Iterator, Mapping, Sequence
from typing import Final

import attrs

from zkpy.recipes.registry.balancers import WARM_UP_MS, Candidate, Candidates, candidates_of, warm
from zkpy.recipes.registry.conditions import Attributes, parse_route, variant_of
from zkpy.recipes.registry.discovery import in_service
from zkpy.recipes.registry.dubbo.rules import DubboRoutes
from zkpy.recipes.registry.instance import ServiceInstance
from zkpy.recipes.registry.rules import ServiceRules, attributes_of

WEIGHTS_MS: Final = 1000
"""How often the weights of new instances are computed."""
TIERS_PER_INSTANCE: Final = 64
"""A selection forgets its tiers when the average instance is in more of them.  A route such as
`=> id=$user` has tiers for each value."""


class Tier:
    """Instances that the routes like equally well."""

    def __init__(self, instances: Sequence[ServiceInstance], weights: Mapping[str, int]) -> None:
        self._newest_ms = max((each.registered_at for each in instances), default=0)
        self._full = candidates_of(instances, self._newest_ms + WARM_UP_MS, weights)
        """The candidates with the weights that they have after warming up."""
        self.ids = frozenset(each.id for each in self._full)
        self.instances = [each.instance for each in self._full]
        self._weighed = Candidates(()), -math.inf
        """The candidates, and the wall clock's time until which their weights hold."""

    def weigh(self, wall_ms: int) -> Candidates:
        """The candidates: the same object until a weight changes."""
        known, until_ms = self._weighed
        if wall_ms >= until_ms:
            found = Candidates(warmed(each, wall_ms) for each in self._full)
            known = known if found.weights == known.weights else found
            warms_up = wall_ms - self._newest_ms < WARM_UP_MS
            self._weighed = known, wall_ms + WEIGHTS_MS if warms_up else math.inf
        return known


def warmed(full: Candidate, wall_ms: int) -> Candidate:
    weight = warm(full.weight, full.instance, wall_ms, WARM_UP_MS)
    return full if weight == full.weight else Candidate(full.instance, weight)


class Selection:
    """Any number of threads may use it.  At worst, two of them work out the same tier."""

    def __init__(
        self,
        view: Mapping[str, ServiceInstance],
        rules: ServiceRules,
        dubbo: DubboRoutes | None,
        me: Attributes,
    ) -> None:
        self.view, self.rules, self.dubbo, self.me = view, rules, dubbo, dict(me)
        self.admits_me = rules.admit_consumer(me)
        self._available = in_service(view)
        self._admitted = [each for each in self._available if rules.admit(each)]
        self._weighty = [e for e in self._admitted if rules.weights.get(e.id, e.weight) > 0]
        self._attributes = {e.id: attributes_of(e) for e in self._weighty} if rules.routes else {}
        self._demands = attrs.evolve(rules, routes=[each for each in rules.routes if each.force])
        self._sides = [parse_route(each.rule) for each in rules.routes]
        self._dubbo = None if dubbo is None else dubbo.narrow(self._weighty)
        self._tiers: dict[tuple[Hashable, int], Tier] = {}
        self._room = self._whole_room = TIERS_PER_INSTANCE * (len(self._weighty) + 1)

    def is_made_of(self, view: object, rules: object, dubbo: object, me: Attributes) -> bool:
        return view is self.view and rules is self.rules and dubbo is self.dubbo and me == self.me

    def tiers(self, attributes: Attributes) -> Iterator[Tier]:
        """The tiers for a call with these attributes, best first.  None of them is empty."""
        call = {**self.me, **attributes}
        variant = variant_of(self._sides, call), self._dubbo and self._dubbo.variant_of(call)
        better: list[Tier] = []
        for rank in itertools.count():
            tier = self._tiers.get((variant, rank))
            if tier is None:
                tier = self._make(call, better)
                self._keep((variant, rank), tier)
            if not tier.ids:
                return
            yield tier
            better.append(tier)

    def explain(self, attributes: Attributes) -> str:
        """How many instances each step leaves."""
        routed = sum(len(each.ids) for each in self.tiers(attributes))
        drained = len(self._admitted) - len(self._weighty)
        return (
            f"{len(self.view)} registered, {len(self._available)} in service, "
            f"{len(self._admitted)} admitted, {routed} left by routes"
            + (f", {drained} with the weight 0" if drained else "")
        )

    def _make(self, call: Attributes, better: Sequence[Tier]) -> Tier:
        taken = {id for tier in better for id in tier.ids}
        rest = [each for each in self._weighty if each.id not in taken]
        routed = self._route(self.rules, rest, call)
        if not routed:
            # A preference may have chosen only instances that a later route forbids.
            allowed = {each.id for each in self._route(self._demands, rest, call)}
            routed = self._route(self.rules, [each for each in rest if each.id in allowed], call)
        return Tier(sorted(routed, key=lambda each: each.id), self.rules.weights)

    def _route(
        self, rules: ServiceRules, instances: Sequence[ServiceInstance], call: Attributes
    ) -> list[ServiceInstance]:
        routed = rules.route(instances, call, self._attributes)
        return routed if self._dubbo is None else self._dubbo.route(routed, call)

    def _keep(self, key: tuple[Hashable, int], tier: Tier) -> None:
        if self._room <= 0:
            self._tiers, self._room = {}, self._whole_room
        self._room -= len(tier.ids) + 1
        self._tiers[key] = tier
