"""What a call has to know about the HTTP client that makes it."""

import asyncio
import enum
from collections.abc import Awaitable, Callable, Mapping
from typing import Final

import attrs

from zkpy.recipes.registry import NoInstanceError, NotAdmittedError

SHORT: Final = 65_536


class Fault(enum.Enum):
    """What an error says about the attempt that it ended."""

    UNSENT = "not sent"
    """The instance certainly did not get the request."""
    UNSURE = "maybe carried out"
    """The instance failed, and may have carried out the request."""
    LATE = "too late"
    """The instance did not answer in the time that the caller had for the whole call."""
    OWN = "not the instance's"
    """The error says nothing about the instance, as when the client's pool is full or the call was
    cancelled."""


@attrs.frozen
class Client:
    judge: Callable[[BaseException], Fault]
    """Finds the fault for one of its errors."""
    no_instance: type[NoInstanceError]
    not_admitted: type[NotAdmittedError]
    """The errors are subclasses of the HTTP client's own, so existing handlers catch them."""
    sleep_async: Callable[[float], Awaitable[object]] = asyncio.sleep
    is_later_hop: Callable[[], bool] = lambda: False
    """Whether the client makes the present request after another one of the same call."""


def is_short(headers: Mapping[str, str]) -> bool:
    """Whether to read an answer that is dropped: that keeps the connection for the next request."""
    length = headers.get("Content-Length", "")
    return length.isdecimal() and int(length) <= SHORT
