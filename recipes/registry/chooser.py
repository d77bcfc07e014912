"""`Chooser`: chooses an instance for each call, and learns from how the calls end."""

import threading
from collections.abc import Collection, Sequence

from zkpy.recipes.registry.balancers import Balancer, Call, Candidate, Choice, Reason
from zkpy.recipes.registry.ejection import Ejection
from zkpy.recipes.shared.liveview import now_ms


class Chooser:
    """Any number of threads may use it."""

    def __init__(self, balancer: Balancer, ejection: Ejection) -> None:
        self.active: dict[str, int] = {}
        """The number of calls in progress, by the id of the instance."""
        self._balancer, self._ejection = balancer, ejection
        # Reentrant, since a balancer may call `is_out`.
        self._mutex = threading.RLock()

    def begin(self, candidates: Sequence[Candidate], known: Collection[str], key: str) -> Choice:
        """Choose one of the candidates, and count a call to it until `end`. `known`: the ids of all
        instances, to forget the failures of others."""
        now = now_ms()
        with self._mutex:
            sound = self._sound(candidates, known, now)
            # If all instances have failed, trying one is better than giving up.
            call = Call(now, key, self.active)
            chosen = self._balancer.choose(sound or list(candidates), call).instance
            is_trial = self._ejection.chosen(chosen.id, now)
            self.active[chosen.id] = self.active.get(chosen.id, 0) + 1
        if not sound:
            return Choice(chosen, Reason.ALL_FAILED)
        return Choice(chosen, Reason.TRIAL if is_trial else Reason.BALANCED)

    def end(self, id: str, answered: bool | None) -> bool:
        """End a call. `answered`: whether the instance has answered; None if the call says nothing
        about it, such as a cancelled one.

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
            return not was_out and self._ejection.is_out(id, now)

    def is_out(self, id: str) -> bool:
        """Whether the instance with this id gets no calls at present because it has failed too
        often."""
        with self._mutex:
            return self._ejection.is_out(id, now_ms())

    def forget(self, id: str) -> None:
        """Forget that instance's failures."""
        with self._mutex:
            self._ejection.forget(id)

    def _sound(
        self, candidates: Sequence[Candidate], known: Collection[str], now: int
    ) -> list[Candidate]:
        """The candidates that have not failed too often, in a new list that a balancer may
        change."""
        if self._ejection.is_idle:
            return list(candidates)
        self._ejection.keep(known)
        return [each for each in candidates if not self._ejection.is_out(each.id, now)]
