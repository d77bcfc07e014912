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

    def succeeded(self, id: str) -> None:
        record = self._records.pop(id, None)
        if record is not None and record.until is not None:
            for other in self._records.values():
                other.until = None if other.until is None else 0

    def failed(self, id: str, now: int) -> None:
        record = self._records.setdefault(id, _Record())
        record.failures += 1
        if record.failures >= self.errors:
            record.until = now + self.out_ms

    def is_out(self, id: str, now: int) -> bool:
        """Whether the instance should get no call at present."""
        record = self._records.get(id)
        return record is not None and record.until is not None and now < record.until

    def chosen(self, id: str, now: int) -> bool:
        """The instance gets a call. True if this is its trial: it gets no other call until that has
        ended."""
        record = self._records.get(id)
        if record is None or record.until is None:
            return False
        record.until = now + self.out_ms
        return True

    @property
    def is_idle(self) -> bool:
        """Whether no instance has failed lately."""
        return not self._records

    def forget(self, id: str) -> None:
        """The instance gets calls again: it has registered anew, or changed."""
        self._records.pop(id, None)

    def keep(self, ids: Iterable[str]) -> None:
        """Forget all other instances: they are not registered any more."""
        self._records = {each: self._records[each] for each in ids if each in self._records}
