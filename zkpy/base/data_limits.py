"""The settings for how much data an ensemble stores, and for how long it keeps etcd's history."""

import re
from typing import Final

import attrs

from zkpy.base.config_keys import key, section

AUTO: Final = -1
"""As `bytes_max`: the server derives the bound from its memory before it makes the core."""
BYTES_MIN: Final = 64 * 1024
BYTES_MAX: Final = 1 << 50
PERIODIC: Final = "periodic"
REVISION: Final = "revision"

_SIZE: Final = re.compile(r"([0-9]{1,20}) ?(?:([kmgt])(i?)b?|b)?", re.IGNORECASE)
_UNITS_MS: Final = {"ms": 1, "s": 1000, "m": 60_000, "h": 3_600_000}
_PART: Final = re.compile(r"([0-9]{1,9}(?:\.[0-9]{1,9})?)(ms|s|m|h)")
_DURATION: Final = re.compile(f"(?:{_PART.pattern})+")
_NUMBER: Final = re.compile("[0-9]{1,18}")


def parse_bound(text: str) -> int:
    """As for etcd's quota, 0 asks for the default, and a negative number for no bound."""
    if text.lower() in ("auto", "0"):
        return AUTO
    if text.lower() == "off" or (text.startswith("-") and _NUMBER.fullmatch(text[1:])):
        return 0
    found = _SIZE.fullmatch(text)
    if found is None:
        raise ValueError("write a size such as 2GiB, 500MB or 1048576, or auto, or off")
    power = "kmgt".index(found[2].lower()) + 1 if found[2] else 0
    size: int = int(found[1]) * (1024 if found[3] else 1000) ** power
    if not BYTES_MIN <= size <= BYTES_MAX:
        raise ValueError("must be between 64KiB and 1024TiB; a number without a unit counts bytes")
    return size


def parse_mode(text: str) -> str:
    if text not in (PERIODIC, REVISION):
        raise ValueError(f"must be {PERIODIC} or {REVISION}")
    return text


def parse_retention(text: str) -> str:
    if not (_NUMBER.fullmatch(text) or _DURATION.fullmatch(text)):
        raise ValueError("write a duration such as 30m or 1h30m, or a whole number")
    return text


def duration_ms(text: str) -> int:
    """The length of a duration in Go's form, such as 1h30m; 0 for any other text."""
    parts = _PART.findall(text) if _DURATION.fullmatch(text) else []
    return round(sum(float(number) * _UNITS_MS[unit] for number, unit in parts))


@section()
@attrs.frozen
class DataLimits:
    bytes_max: int = key("maxDataBytes", parse_bound, "auto")
    """The bound on stored data, such as `2GiB`, in bytes of memory. At the bound, the ensemble
    refuses writes that add data, while reads, deletes and heartbeats go on. `auto` is about a third
    of the memory that the process may use, and `off` removes the bound. The lowest bound of all
    members applies. See docs/guides/operations/sizing.md."""
    compaction_mode: str = key("etcdCompactionMode", parse_mode, PERIODIC)
    """Whether `etcdCompactionRetention` is a time (`periodic`) or a number of revisions
    (`revision`), as with etcd's `--auto-compaction-mode`."""
    retention: str = key("etcdCompactionRetention", parse_retention, unset="")
    """How much history of etcd's keys is kept, as with etcd's `--auto-compaction-retention`: a
    duration such as `30m`, or a number of hours or of revisions. 0 keeps all history until a client
    compacts it.  Without this key, the history covers at least the last five minutes.  In each
    case, the oldest history is compacted early when `maxDataBytes` is reached.  The leader's value
    applies."""
    is_quota: bool = False
    """`bytes_max` comes from etcd's `--quota-backend-bytes`, which limits a file there."""
    client_bytes: int = 0
    """What clients may hold beside the data (`zkpy.server.client_memory`); 0: no limit."""
    short_bytes: int = 0
    """Memory is short when the process has this much."""

    @property
    def kept_ms(self) -> int:
        """The retention, if it is a time; otherwise 0."""
        if self.compaction_mode != PERIODIC:
            return 0
        return duration_ms(f"{self.retention}h" if self.retention.isdigit() else self.retention)

    @property
    def kept_revisions(self) -> int:
        """The retention, if it is a number of revisions; otherwise 0."""
        is_number = self.compaction_mode == REVISION and self.retention.isdigit()
        return int(self.retention) if is_number else 0
