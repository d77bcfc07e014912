"""What happens after a failed attempt (pure).

    FailFast     raise at once
    FailOver     try another instance, at once
    FailBack     raise CallFailedError, which has all that is known: was the request sent, and where
    FailCache    try again later, until a deadline

FailOver and FailCache repeat a call only if that is safe: if its method is idempotent (RFC 9110),
if the caller says so, or if the request certainly was not sent.
"""

import email.utils
import random
from typing import Any, Final

import attrs

IDEMPOTENT: Final = frozenset(("GET", "HEAD", "OPTIONS", "TRACE", "PUT", "DELETE"))
MOST_DOUBLINGS: Final = 30


def _is_positive(instance: object, field: "attrs.Attribute[Any]", value: float | None) -> None:
    if value is not None and value < 0:
        raise ValueError(f"{field.name} must be 0 or more, not {value}")


@attrs.frozen(kw_only=True)
class Strategy:
    """The base class of the four strategies, which differ only in their defaults."""

    retries: int = attrs.field(default=0, validator=_is_positive)
    """How many other attempts follow the first one."""
    pause: float = attrs.field(default=0.0, validator=_is_positive)
    """The upper bound of the first pause, in seconds.  The bound doubles with each attempt.  The
    real pause is a random part of it, so that callers do not all return together."""
    longest: float = attrs.field(default=10.0, validator=_is_positive)
    """The upper bound of any pause, in seconds."""
    deadline: float | None = attrs.field(default=None, validator=_is_positive)
    """The seconds for the whole call, pauses included.  Without a deadline, a call gives up when it
    would have to pause for `longest`."""
    explains: bool = False
    """Whether the caller gets a CallFailedError instead of the client's own error."""

    def pause_after(self, attempts: int, dice: random.Random) -> float:
        top = self.pause * 2 ** min(attempts - 1, MOST_DOUBLINGS)
        return dice.uniform(0, min(top, self.longest))


@attrs.frozen(kw_only=True)
class FailFast(Strategy):
    """After a failure, return the answer or raise the client's error, without another attempt."""


@attrs.frozen(kw_only=True)
class FailOver(Strategy):
    """After a failure, try another instance at once, up to `retries` times.

    A retry needs no budget after an attempt that could not connect, or to leave a preferred zone
    for one that works."""

    retries: int = attrs.field(default=2, validator=_is_positive)


@attrs.frozen(kw_only=True)
class FailBack(Strategy):
    """After a failure, raise CallFailedError, which says whether the request was sent, and
    where."""

    explains: bool = True


@attrs.frozen(kw_only=True)
class FailCache(Strategy):
    """After a failure, try again with growing pauses, until the deadline.

    The call waits when the budget for retries is used up, and obeys `Retry-After` if no other
    instance is left.  It gives up at once if a pause would end after the deadline.  With httpx and
    requests, the deadline also limits how long the body of an answer may stall."""

    retries: int = attrs.field(default=1_000, validator=_is_positive)
    pause: float = attrs.field(default=0.1, validator=_is_positive)
    deadline: float | None = attrs.field(default=30.0, validator=_is_positive)


def seconds_of(retry_after: str | None, wall_s: float) -> float:
    """The pause that a Retry-After header asks for: a number of seconds or a date. 0 if there is
    none, or if it cannot be read."""
    text = (retry_after or "").strip()
    if text.isascii() and text.isdigit():
        return float(text)
    try:
        return max(0.0, email.utils.parsedate_to_datetime(text).timestamp() - wall_s)
    except (ValueError, OverflowError):
        return 0.0
