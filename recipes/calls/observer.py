"""`Observer`: sees all calls and their attempts, for metrics, traces and logs."""

import logging
from collections.abc import Callable
from typing import TYPE_CHECKING, TypeVar

if TYPE_CHECKING:
    from zkpy.recipes.calls.call import Attempt, Call

T = TypeVar("T")
log = logging.getLogger(__name__)


class Observer:
    """The base class for observers of calls: override the methods that you need.  They run in the
    caller's thread or task, so they must not block, and cannot be `async def`.  An error in one of
    them is logged, and does not reach the caller."""

    def on_call(self, call: "Call") -> None:
        """Called when a call begins."""

    def on_attempt(self, attempt: "Attempt") -> None:
        """Called when an attempt begins.  If it has found no instance, its `choice` is None."""

    def on_attempt_end(self, attempt: "Attempt") -> None:
        """Called when an attempt has ended.  Another attempt may follow, after `pause`."""

    def on_call_end(self, call: "Call") -> None:
        """Called when a call has ended with its last attempt, or was interrupted during a pause."""


def tell(method: Callable[[T], object], event: T) -> None:
    try:
        method(event)
    except Exception:
        log.exception("an observer of calls failed")
