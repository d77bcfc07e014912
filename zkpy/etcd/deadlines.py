"""The deadlines that clients set for their calls, by the header `grpc-timeout`."""

from typing import Final

from zkpy.etcd.calls import Call
from zkpy.wire.grpc_status import DEADLINE_EXCEEDED

EXCEEDED: Final = (DEADLINE_EXCEEDED, "context deadline exceeded")
NEVER: Final = 1 << 62
STEP_MS: Final = 20
"""All deadlines are looked through at most this often, so a call may end that much late."""
_DIGITS_MAX: Final = 8
_NS: Final = {
    "H": 3_600_000_000_000,
    "M": 60_000_000_000,
    "S": 1_000_000_000,
    "m": 1_000_000,
    "u": 1000,
    "n": 1,
}


def parse_timeout(text: str) -> int:
    """The milliseconds of a value such as `500m`, rounded up; -1 if it is malformed."""
    digits, unit = text[:-1], _NS.get(text[-1:])
    if unit is None or len(digits) > _DIGITS_MAX or not (digits.isascii() and digits.isdigit()):
        return -1
    return (int(digits) * unit + 999_999) // 1_000_000


class Deadlines:
    """Most calls have a deadline, and end long before it.  So the calls are not kept in order."""

    def __init__(self) -> None:
        self._calls: dict[Call, int] = {}
        self.earliest = NEVER
        """No call is due before this time."""

    def add(self, call: Call, deadline: int) -> None:
        self._calls[call] = deadline
        if deadline < self.earliest:
            self.earliest = deadline

    def discard(self, call: Call) -> None:
        self._calls.pop(call, None)

    def take_due(self, now: int) -> list[Call]:
        """The calls whose deadlines have passed."""
        if now < self.earliest:
            return []
        due = [call for call, deadline in self._calls.items() if deadline <= now]
        for call in due:
            del self._calls[call]
        self.earliest = max(min(self._calls.values(), default=NEVER), now + STEP_MS)
        return due
