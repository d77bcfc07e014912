"""`Chooser`: chooses an instance for each call, and learns from how the calls end."""

import threading
import time
import weakref
from collections.abc import Collection, Iterable, Iterator
from typing import Final

from zkpy.recipes.registry.balancers import (
    Balancer,
    Call,
    Candidates,
    Choice,
    ConsistentHash,
    LeastActive,
    RandomChoice,
    Reason,
    RoundRobin,
)
from zkpy.recipes.registry.ejection import Ejection
from zkpy.recipes.registry.instance import ServiceInstance
from zkpy.recipes.registry.outages import Ids, Outages
from zkpy.recipes.registry.selection import Tier
from zkpy.recipes.shared.liveview import now_ms

BUILT_IN: Final = (RandomChoice, RoundRobin, LeastActive, ConsistentHash)
"""Any other balancer gets the candidates in a new list, which it may change."""
TRIES_PER_TIER: Final = 2
"""After this many failures in one tier, a call goes on to the next."""


class Chooser:
    """Any number of threads may use it."""

    def __init__(self, balancer: Balancer, ejection: Ejection) -> None:
        self.active: dict[str, int] = {}
        """The number of calls in progress, by the id of the instance."""
        self._balancer, self._ejection = balancer, ejection
        self._outages = Outages(ejection.errors, ejection.out_ms)
        self._tiers: dict[str, Ids] = {}
        """For each id in `active`, the tier from which it was last chosen."""
        self._turn = 0
        """Counts the first attempts for which all instances had failed."""
        self._out: frozenset[str] = frozenset()
        self._sound = weakref.WeakKeyDictionary[Candidates, Candidates | None]()
        """Candidates without the instances in `_out`; None if they have none of them."""
        # Reentrant, since a balancer may call `is_out`.
        self._mutex = threading.RLock()

    def begin(self, tiers: Iterable[Tier], tried: Collection[str], key: str) -> Choice | None:
        """Choose an instance that is not in `tried`, and count a call to it until `end`.  None if
        there is none."""
        now = now_ms()
        with self._mutex:
            found = self._find(tiers, tried, now)
            if found is None:
                return None
            tier, left, has_failed = found
            candidates = left if type(self._balancer) in BUILT_IN else list(left)
            chosen = self._balancer.choose(candidates, Call(now, key, self.active)).instance
            is_trial = self._ejection.chosen(chosen.id, now)
            self._outages.chosen(tier.ids, now)
            self.active[chosen.id] = self.active.get(chosen.id, 0) + 1
            self._tiers[chosen.id] = tier.ids
        if has_failed:
            return Choice(chosen, Reason.ALL_FAILED)
        return Choice(chosen, Reason.TRIAL if is_trial else Reason.BALANCED)

    def end(self, id: str, answered: bool | None, known: Collection[str]) -> bool:
        """End a call. `answered`: whether the instance has answered; None if the call says nothing
        about it, such as a cancelled one.  `known` has the ids of all instances.

        True if this failure was one too many: the instance gets no calls for a while."""
        now = now_ms()
        with self._mutex:
            tier = self._tiers[id]
            self.active[id] -= 1
            if not self.active[id]:
                del self.active[id], self._tiers[id]
            if answered:
                self._ejection.succeeded(id)
                self._outages.succeeded(tier)
            if answered is not False:
                return False
            was_out = self._ejection.is_out(id, now)
            self._ejection.failed(id, now)
            if id in known:
                self._outages.failed(tier, id, now)
            else:
                self._ejection.keep(known)
            return not was_out and self._ejection.is_out(id, now)

    def find_skipped(self, tiers: Iterable[Tier], tried: Collection[str], attempts: int) -> Ids:
        """All ids of the tiers that a call has tried, if it needs its `attempts` for the working
        tiers that it has not tried; otherwise none."""
        now, spare, skipped = now_ms(), 0, list[Ids]()
        with self._mutex:
            out = self._ejection.find_out(now)
            for tier in tiers:
                if not tier.ids.isdisjoint(tried):
                    skipped.append(tier.ids)
                elif now >= self._outages.until(tier.ids) and not tier.ids <= out:
                    spare += 1
        return frozenset(tried).union(*skipped) if attempts <= spare else frozenset()

    def is_out(self, id: str) -> bool:
        """Whether the instance with this id gets no calls at present because it has failed too
        often."""
        with self._mutex:
            return self._ejection.is_out(id, now_ms())

    def forget(self, instance: ServiceInstance, *, is_gone: bool) -> None:
        """Forget that instance's failures, and all else about it if it has gone."""
        with self._mutex:
            self._ejection.forget(instance.id)
            self._outages.forget(instance.id)
            if is_gone and isinstance(self._balancer, RoundRobin | ConsistentHash):
                self._balancer.forget(instance)

    def _find(
        self, tiers: Iterable[Tier], tried: Collection[str], now: int
    ) -> tuple[Tier, Candidates, bool] | None:
        """The best tier that can take the call, its candidates, and whether all instances have
        failed.  Then trying one is better than giving up, and the tiers take turns, since any of
        them may be the first to come back."""
        out, wall_ms = self._ejection.find_out(now), time.time_ns() // 1_000_000
        if out is not self._out:
            if out != self._out:
                self._sound.clear()
            self._out = out
        failed = []
        for tier in self._order(tiers, tried, now):
            candidates = tier.weigh(wall_ms)
            if sound := without(self._find_sound(candidates), tried):
                return tier, sound, False
            if left := without(candidates, tried):
                failed.append((tier, left, True))
        if not failed:
            return None
        if tried:
            return failed[0]
        self._turn += 1
        return failed[(self._turn - 1) % len(failed)]

    def _order(self, tiers: Iterable[Tier], tried: Collection[str], now: int) -> Iterator[Tier]:
        """The tiers in their order.  Those that are down, and those in which the call has failed
        too often, come last."""
        last: list[tuple[int, int, int, Tier]] = []
        for tier in tiers:
            tries, until = len(tier.ids.intersection(tried)), self._outages.until(tier.ids)
            if tries < TRIES_PER_TIER and now >= until:
                yield tier
            else:
                last.append((tries, until, len(last), tier))
        yield from (each[-1] for each in sorted(last))

    def _find_sound(self, candidates: Candidates) -> Candidates:
        if candidates not in self._sound:
            sound = without(candidates, self._out)
            self._sound[candidates] = None if sound is candidates else sound
        found = self._sound[candidates]
        return candidates if found is None else found


def without(candidates: Candidates, ids: Collection[str]) -> Candidates:
    """The candidates that have none of these ids: the same object if these are all."""
    if not ids:
        return candidates
    left = [each for each in candidates if each.instance.id not in ids]
    return candidates if len(left) == len(candidates) else Candidates(left)
