"""Durations as Consul's clients write them: `10s`, `1m30s`, `100ms`, or a number of nanoseconds."""

import re
from typing import Final

UNITS_MS: Final = {
    "ns": 1e-6,
    "us": 1e-3,
    "µs": 1e-3,
    "μs": 1e-3,
    "ms": 1.0,
    "s": 1e3,
    "m": 60e3,
    "h": 3600e3,
}
MOST_MS: Final = 2**31 - 1
"""The longest timeout of a session, some 24 days."""
_PART: Final = re.compile(r"(\d+\.?\d*|\.\d+)(ns|us|µs|μs|ms|s|m|h)")
_WHOLE: Final = re.compile(rf"(?:{_PART.pattern})+")


def parse_ms(value: object) -> int:
    """The duration in ms, at least 1 unless it is 0.  Raises ValueError."""
    if isinstance(value, int | float) and not isinstance(value, bool):
        found = min(value, 1e18) / 1e6  # a larger whole number may fit no float
    elif isinstance(value, str) and value in ("", "0"):
        found = 0.0
    elif isinstance(value, str) and len(value) < 100 and _WHOLE.fullmatch(value):
        found = sum(float(number) * UNITS_MS[unit] for number, unit in _PART.findall(value))
    else:
        raise ValueError(f"{value!r:.100} is not a duration: write 10s, 1m30s or 500ms")
    if not 0 <= found <= MOST_MS:
        raise ValueError(f"{value!r:.100} is not between 0 and {show_ms(MOST_MS)}")
    return max(round(found), 1) if found else 0


def show_ms(duration_ms: int) -> str:
    """The duration in the form in which Consul shows it."""
    if duration_ms < 1000:
        return f"{duration_ms}ms" if duration_ms else "0s"
    seconds = duration_ms / 1000
    hours, minutes = divmod(int(seconds) // 60, 60)
    shown = f"{seconds - (hours * 60 + minutes) * 60:.3f}".rstrip("0").rstrip(".")
    if hours:
        return f"{hours}h{minutes}m{shown}s"
    return f"{minutes}m{shown}s" if minutes else f"{shown}s"
