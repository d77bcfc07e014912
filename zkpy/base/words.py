"""Parts of messages for people."""

import re
from datetime import UTC, datetime


def counted(count: int, noun: str, plural: str = "", *, grouped: bool = False) -> str:
    """Such as "1 lease" and "2 leases".  `grouped` separates the thousands."""
    number = f"{count:,}" if grouped else str(count)
    return f"{number} {noun if count == 1 else plural or f'{noun}s'}"


def describe_error(why: BaseException) -> str:
    """The text of an error, without the `[Errno 2]` of an OSError, and with its file first."""
    if not isinstance(why, OSError) or not why.strerror:
        return str(why)
    return why.strerror if why.filename is None else f"{why.filename}: {why.strerror}"


def read_version(text: str) -> str:
    """What the version in `srvr` names: "zkpy 0.2.0" or "ZooKeeper 3.9.5"; "" if neither."""
    found = re.match(r"([0-9][0-9.]*)(?:-zkpy-([^,\s]+))?", text)
    if found is None:
        return ""
    return f"zkpy {found[2]}" if found[2] else f"ZooKeeper {found[1]}"


def show_time(wall_ms: int) -> str:
    """ISO 8601 in UTC, with milliseconds; a time beyond the calendar as its number."""
    try:
        moment = datetime.fromtimestamp(wall_ms // 1000, UTC)
    except (OverflowError, ValueError, OSError):
        return f"{wall_ms} ms"
    return f"{moment:%Y-%m-%dT%H:%M:%S}.{wall_ms % 1000:03d}Z"
