"""`Outages`: a tier whose instances all fail is avoided as a whole (pure).

`Ejection` learns of each instance alone.  So a large zone that is down would get two calls for each
of its instances, and then as many trials as it has instances, again and again.  A program that
seldom calls would never reach another zone.

A tier is down once several of its instances have failed, and none has answered in between.  Like an
ejected instance, it gets one call as a trial after `out_ms`, and any answer ends the outage.
"""

from typing import Final

import attrs

FAILED: Final = 5
"""How many different instances have to fail.  A smaller tier is left to `Ejection`."""
KEPT: Final = 64
"""The number of tiers whose failures are remembered."""

Ids = frozenset[str]
"""A tier is known by its instances, so its outage outlasts changes in other tiers."""


@attrs.define
class Outages:
    errors: int
    out_ms: int
    _known: dict[Ids, tuple[set[str], int]] = attrs.field(factory=dict, init=False)
    """The instances that have failed since a tier's last answer, and the time of its next trial."""

    def until(self, tier: Ids) -> int:
        """The time of the tier's next trial; 0 if it is not down."""
        return self._known[tier][1] if tier in self._known else 0

    def chosen(self, tier: Ids, now: int) -> None:
        if self.until(tier):
            self._known[tier] = self._known[tier][0], now + self.out_ms

    def succeeded(self, tier: Ids) -> None:
        self._known.pop(tier, None)

    def failed(self, tier: Ids, id: str, now: int) -> None:
        failed, _ = self._known.pop(tier, (set(), 0))
        failed.add(id)
        is_down = len(failed) >= max(FAILED, self.errors)
        self._known[tier] = failed, now + self.out_ms if is_down else 0
        if len(self._known) > KEPT:
            del self._known[next(iter(self._known))]

    def forget(self, id: str) -> None:
        """The instance has registered anew, changed or gone."""
        self._known = {tier: its for tier, its in self._known.items() if id not in tier}
