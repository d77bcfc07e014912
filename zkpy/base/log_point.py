"""A point in the log, as an operator names it: by a zxid or by a time."""

import re
from datetime import UTC, datetime, timedelta
from typing import Final, TypeAlias

import attrs

_EPOCH: Final = datetime.fromtimestamp(0, UTC)


@attrs.frozen
class Zxid:
    zxid: int


@attrs.frozen
class Time:
    time_ms: int


Point: TypeAlias = Zxid | Time


def parse_point(text: str) -> Point:
    """Raises ValueError.  The log shows UTC and the operator's clock may not, so a time needs its
    zone unless this machine uses UTC too."""
    text = text.strip()
    if re.fullmatch("0[xX][0-9a-fA-F]{1,16}|[1-9][0-9]{0,18}", text):
        return Zxid(int(text, 0))
    try:
        moment = datetime.fromisoformat(re.sub(" ?UTC$", "Z", text.upper()))
        local = moment.astimezone()
    except (ValueError, OverflowError):
        raise ValueError(
            f"{text!r} is neither a zxid such as 0x100000a2f, nor a time such as "
            "2026-03-14T09:30:00Z or 2026-03-14T10:30+01:00"
        ) from None
    if moment.tzinfo is None and local.utcoffset():
        raise ValueError(
            f"{text!r} has no time zone: write {moment.isoformat()}Z for UTC, which the log shows, "
            f"or {local.isoformat()} for this machine's time"
        )
    return Time((local - _EPOCH) // timedelta(milliseconds=1))
