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
from zkpy.recipes.registry.selection import Tier
from zkpy.recipes.shared.liveview import now_ms

BUILT_IN: Final = (RandomChoice, RoundRobin, LeastActive, ConsistentHash)
"""Any other balancer gets the candidates in a new list, which it may change."""
TRIES_PER_TIER: Final = 2
"""After this many failures in one tier, a call goes on to the next.  Otherwise a large zone that is
down would use up the retries of all calls, until each of its instances is ejected."""


class Chooser:
    """Any number of threads may use it."""

    def __init__(self, balancer: Balancer, ejection: Ejection) -> None:
        self.active: dict[str, int] = {}
        """The number of calls in progress, by the id of the instance."""
        self._balancer, self._ejection = balancer, ejection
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
            found, has_failed = self._find(tiers, tried, now)
            if not found:
                return None
            candidates = found if type(self._balancer) in BUILT_IN else list(found)
            chosen = self._balancer.choose(candidates, Call(now, key, self.active)).instance
            is_trial = self._ejection.chosen(chosen.id, now)
            self.active[chosen.id] = self.active.get(chosen.id, 0) + 1
        if has_failed:
            return Choice(chosen, Reason.ALL_FAILED)
        return Choice(chosen, Reason.TRIAL if is_trial else Reason.BALANCED)

    def end(self, id: str, answered: bool | None, known: Collection[str]) -> bool:
        """End a call. `answered`: whether the instance has answered; None if the call says nothing
        about it, such as a cancelled one.  `known` has the ids of all instances.

        True if this failure was one too many: the instance gets no calls for a while."""
        now = now_ms()
        with self._mutex:
            self.active[id] -= 1
            if not self.active[id]:
                del self.active[id]
            if answered:
                self._ejection.succeeded(id)
            if answered is not False:
                return False
            was_out = self._ejection.is_out(id, now)
            self._ejection.failed(id, now)
            if id not in known:
                self._ejection.keep(known)
            return not was_out and self._ejection.is_out(id, now)

    def is_out(self, id: str) -> bool:
        """Whether the instance with this id gets no calls at present because it has failed too
        often."""
        with self._mutex:
            return self._ejection.is_out(id, now_ms())

    def forget(self, instance: ServiceInstance, *, is_gone: bool) -> None:
        """Forget that instance's failures, and all else about it if it has gone."""
        with self._mutex:
            self._ejection.forget(instance.id)
            if is_gone and isinstance(self._balancer, RoundRobin | ConsistentHash):
                self._balancer.forget(instance)

    def _find(
        self, tiers: Iterable[Tier], tried: Collection[str], now: int
    ) -> tuple[Candidates | None, bool]:
        """The candidates of the best tier that can take the call, and whether all instances have
        failed.  Then trying one is better than giving up."""
        out, wall_ms = self._ejection.find_out(now), time.time_ns() // 1_000_000
        if out is not self._out:
            if out != self._out:
                self._sound.clear()
            self._out = out
        failed = None
        for tier in order_tiers(tiers, tried):
            candidates = tier.weigh(wall_ms)
            if sound := without(self._find_sound(candidates), tried):
                return sound, False
            failed = failed or without(candidates, tried)
        return failed, True

    def _find_sound(self, candidates: Candidates) -> Candidates:
        if candidates not in self._sound:
            sound = without(candidates, self._out)
            self._sound[candidates] = None if sound is candidates else sound
        found = self._sound[candidates]
        return candidates if found is None else found


def order_tiers(tiers: Iterable[Tier], tried: Collection[str]) -> Iterator[Tier]:
    """The tiers in their order, but those in which the call has failed too often come last."""
    last = []
    for tier in tiers:
        if len(tier.ids.intersection(tried)) < TRIES_PER_TIER:
            yield tier
        else:
            last.append(tier)
    yield from last


def without(candidates: Candidates, ids: Collection[str]) -> Candidates:
    """The candidates that have none of these ids: the same object if these are all."""
    if not ids:
        return candidates
    left = [each for each in candidates if each.instance.id not in ids]
    return candidates if len(left) == len(candidates) else Candidates(left)
