"""HTTP calls to services by name: the choice of an instance, and what happens after a failure.

`recipes.calls.httpx`, `recipes.calls.requests` and `recipes.calls.aiohttp` are the transports, each
of which needs the client of its name.
"""

from zkpy.recipes.calls.call import Attempt, Call, CallFailedError
from zkpy.recipes.calls.calls import FAILURES, Calls
from zkpy.recipes.calls.client import Fault
from zkpy.recipes.calls.observer import Observer
from zkpy.recipes.calls.options import options
from zkpy.recipes.calls.strategy import FailBack, FailCache, FailFast, FailOver, Strategy

__all__ = [
    "FAILURES",
    "Attempt",
    "Call",
    "CallFailedError",
    "Calls",
    "FailBack",
    "FailCache",
    "FailFast",
    "FailOver",
    "Fault",
    "Observer",
    "Strategy",
    "options",
]
