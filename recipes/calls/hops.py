"""What an HTTP client has sent before the request that a transport sees.

A program's call may have several *hops*: redirects, rounds of authentication, and retries of the
client.  A transport gets one hop at a time, and earlier ones may have passed through another
transport.  No client tells its transport about them.  The clients keep their history in local
variables, so the transports look there.  If they do not find it, they assume an earlier hop.
"""

import inspect
import traceback
import weakref
from collections.abc import Iterator
from types import FrameType
from typing import Final

SENT: Final = weakref.WeakSet[object]()
"""The request objects that may have been carried out.  A wrapper around a transport, such as
aiohttp's DigestAuthMiddleware, sends the same object again."""


def find_frames(module: str) -> Iterator[FrameType]:
    """The running functions of that module, from the innermost to the outermost."""
    for frame, _ in traceback.walk_stack(inspect.currentframe()):
        if frame.f_globals.get("__name__") == module:
            yield frame


def has_history(module: str, function: str) -> bool:
    """Whether the variable `history` of that running function may have an earlier answer."""
    for frame in find_frames(module):
        if frame.f_code.co_name == function:
            return bool(frame.f_locals.get("history", True))
    return True
