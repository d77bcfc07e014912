"""The types of the standard library that JSON holds as strings (pure)."""

import base64
import datetime
import ipaddress
import re
from collections.abc import Callable
from decimal import Decimal
from fractions import Fraction
from functools import partial
from pathlib import PurePath
from typing import Any, Final
from uuid import UUID
from zoneinfo import ZoneInfo

_TIMES: Final = (datetime.date, datetime.time)
_BUILT_FROM_TEXT: Final = (
    PurePath,
    Decimal,
    Fraction,
    UUID,
    ZoneInfo,
    ipaddress.IPv4Address,
    ipaddress.IPv6Address,
    ipaddress.IPv4Network,
    ipaddress.IPv6Network,
)
PARSE_ERRORS: Final = (ValueError, ArithmeticError, LookupError, OSError, re.error)


def parser_of(kind: type) -> Callable[[str], Any] | None:
    """Return the function that builds a `kind` from its text, or None if `kind` has no text."""
    if issubclass(kind, _TIMES):
        return kind.fromisoformat
    if issubclass(kind, _BUILT_FROM_TEXT):
        return kind
    if kind is bytes:
        return partial(base64.b64decode, validate=True)
    if kind is re.Pattern:
        return re.compile
    return None


def to_text(value: object) -> object:
    """Return the text of a value, or the value itself if its type has no text."""
    if isinstance(value, _TIMES):
        return value.isoformat()
    if isinstance(value, _BUILT_FROM_TEXT):
        return str(value)
    if isinstance(value, bytes):
        return base64.b64encode(value).decode()
    if isinstance(value, re.Pattern):
        return value.pattern
    return value
