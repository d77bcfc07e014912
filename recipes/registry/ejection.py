"""`Ejection`: failing instances get no calls for a while, even if they are registered (pure).

    IN --`errors` failures in a row--> OUT --`out_ms` later, one call--> ON TRIAL
    ^                                   ^------------- fails -------------'  |
    '------------------------------------- succeeds ------------------------'

Two failures and 30 s are the values of Curator's DownInstancePolicy. The trial is an addition:
after that time an instance gets one call, and gets others only if that call succeeds. A trial
without a result ends after `out_ms`.

When an instance comes back, all others get their trials at once. What stops several instances,
such as a broken network, mostly ends for all of them together, and the first one back could not
carry the load of all.
"""

import math
from collections.abc import Iterable
from typing import Final

import attrs

ERRORS: Final = 2
OUT_MS: Final = 30_000


@attrs.define
class _Record:
    failures: int = 0
    """In a row."""
    until: int | None = None
    """The time of the next trial; None if the instance may be called."""


@attrs.define
class Ejection:
    """Keeps calls away from an instance for `out_ms` milliseconds after `errors` failures in a row.
    Only one thread at a time may use the object."""

    errors: int = ERRORS
    out_ms: int = OUT_MS
    _records: dict[str, _Record] = attrs.field(factory=dict, init=False)
    """By id, for instances that have failed."""
    _out: tuple[frozenset[str], float] | None = attrs.field(
        default=None, init=False, eq=False, repr=False
    )
    """The last answer of `find_out`, and the time until which it holds."""

    def succeeded(self, id: str) -> None:
        record = self._records.pop(id, None)
        if record is not None and record.until is not None:
            self._out = None
            for other in self._records.values():
                other.until = None if other.until is None else 0

    def failed(self, id: str, now: int) -> None:
        record = self._records.setdefault(id, _Record())
        record.failures += 1
        if record.failures >= self.errors:
            record.until, self._out = now + self.out_ms, None

    def is_out(self, id: str, now: int) -> bool:
        """Whether the instance should get no call at present."""
        record = self._records.get(id)
        return record is not None and record.until is not None and now < record.until

    def find_out(self, now: int) -> frozenset[str]:
        """Return the ids of all instances that should get no call at present."""
        if self._out is None or now >= self._out[1]:
            out = frozenset(each for each in self._records if self.is_out(each, now))
            self._out = out, min((self._records[each].until or 0 for each in out), default=math.inf)
        return self._out[0]

    def chosen(self, id: str, now: int) -> bool:
        """The instance gets a call. True if this is its trial: it gets no other call until that has
        ended."""
        record = self._records.get(id)
        if record is None or record.until is None:
            return False
        record.until, self._out = now + self.out_ms, None
        return True

    @property
    def is_idle(self) -> bool:
        """Whether no instance has failed lately."""
        return not self._records

    def forget(self, id: str) -> None:
        """The instance gets calls again: it has registered anew, or changed."""
        if self._records.pop(id, None) is not None:
            self._out = None

    def keep(self, ids: Iterable[str]) -> None:
        """Forget all other instances: they are not registered any more."""
        self._records = {each: self._records[each] for each in ids if each in self._records}
        self._out = None
