"""The servers' `jute.maxbuffer`.  The protocol does not tell it, so the environment does."""

import re
from collections.abc import Mapping
from typing import Final

VARIABLE: Final = "ZKPY_JUTE_MAXBUFFER"
DEFAULT: Final = 1_048_575
HEADROOM: Final = 575
"""The bytes that are left for the header of a request, and for the path and ACL beside data."""


def largest_request(environment: Mapping[str, str]) -> int:
    text = environment.get(VARIABLE, "").strip() or str(DEFAULT)
    if not re.fullmatch("[1-9][0-9]*|0x[0-9a-fA-F]+", text) or int(text, 0) < DEFAULT:
        raise ValueError(f"{VARIABLE} must be a number of bytes, at least {DEFAULT}, not {text!r}")
    return int(text, 0) - HEADROOM
