"""The znode that lists the members, or instances, that left on purpose.

{"format":1,"departed":["<id>", ...]}
"""

import json
from collections.abc import Iterable
from typing import Final

REMEMBERED: Final = 200
"""The number of departures that the znode keeps.  An observer misses a departure if this number of
others follow before it reads the znode."""


def encode_departed(ids: Iterable[str]) -> bytes:
    last = list(ids)[-REMEMBERED:]
    return json.dumps({"format": 1, "departed": last}, separators=(",", ":")).encode()


def decode_departed(data: bytes | None) -> list[str]:
    """Empty if the data are something else."""
    try:
        plain = json.loads(data or b"")
    except (ValueError, RecursionError):
        return []
    found = plain.get("departed") if isinstance(plain, dict) and plain.get("format") == 1 else ()
    return [each for each in found if isinstance(each, str)] if isinstance(found, list) else []
