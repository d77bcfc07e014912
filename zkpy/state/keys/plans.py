"""Transactions, step by step.

A transaction may have 200,000 operations.  Its `Plan` knows what is left to do, so a later pass
repeats only the step that was interrupted.

A pass must not end with half of the changes made.  So a transaction with more work than fits a pass
makes them in a draft: a copy of the keyspace, which takes its place behind the last step.
"""

from abc import abstractmethod
from typing import Any, Final

from zkpy.state.keys.keyspace import Keyspace
from zkpy.state.keys.table import Table
from zkpy.state.keys.work import ROWS_A_PASS, Later, Work, weight_of

COPIED_BYTES: Final = 1024
"""To copy so many bytes of a value, and to sum them up, takes as long as to look at a row."""


def weigh_replaced(table: Table, start: bytes, end: bytes | None) -> int:
    """What the old rows of a write count for: a short one may replace long values."""
    return weight_of(table.between(start, end, ROWS_A_PASS + 1), COPIED_BYTES)


class Plan:
    """What a transaction has yet to do."""

    def __init__(self) -> None:
        self.todo: list[Any] = []
        """Steps; the next one is the last."""
        self.made: list[object] = []
        """Objects that may be too large to free at once: see `zkpy.state.keys.leftovers`."""
        self._draft: Keyspace | None = None

    @abstractmethod
    def do(self, keys: Keyspace, step: Any) -> int:
        """Take a step; returns for how many rows it counts, beside those that `keys` has counted.
        It may add steps, and it may raise `Later` before it has changed anything."""

    @abstractmethod
    def weigh(self, keys: Keyspace, step: Any) -> int:
        """About how many rows a step will look at, together with the steps that it adds."""

    def draft_if_long(self, keys: Keyspace) -> None:
        """Call this before the first change."""
        rows = 0
        for step in self.todo:
            rows += self.weigh(keys, step)
            if rows > ROWS_A_PASS and keys.work is not None:
                self._draft = keys.draft()
                keys.work.looked += ROWS_A_PASS
                return

    def follow(self, keys: Keyspace) -> None:
        """Take all steps.  If this raises `Later`, the next pass finds the plan in `keys.work`."""
        work = keys.work or Work()
        if self._draft is not None:
            keys.resume(self._draft)
        try:
            while self.todo:
                self._take_step(self._draft or keys, work)
        except Later:
            work.plan = self
            if self._draft is not None:
                keys.suspend(self._draft)
            raise
        if self._draft is not None:
            keys.adopt(self._draft)

    def _take_step(self, keys: Keyspace, work: Work) -> None:
        step = self.todo.pop()
        try:
            rows = self.do(keys, step)
        except Later:
            self.todo.append(step)
            raise
        work.end_step(rows, keys.may_pause)
