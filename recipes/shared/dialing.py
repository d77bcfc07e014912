"""`Dialing`: which server a client tries next, for how long, and after what pause (pure).

A machine without power neither answers nor refuses.  kazoo waits a whole session timeout for it,
may try it first again after a new shuffle, and doubles its pauses while the session runs out.  So
the recipes and the commands keep one rule:

- An attempt gets a share of the timeout.  It then goes on beside the next one (`attempts.py`).
- Only one server at a time is asked to resume a session, since each request moves the session.
- The server that has failed last is tried last.
- Pauses are short until the outage has lasted for a timeout.

Times are in seconds.
"""

import math
from typing import Final

from zkpy.recipes.shared.trust import PATIENCE

Address = tuple[str, int]

SHORT_PAUSE: Final = 1 / 40
"""The part of the timeout between two rounds of attempts."""


class Dialing:
    """The attempts of one client."""

    def __init__(self, timeout: float, address_count: int) -> None:
        self._timeout = timeout
        self._start_timeout = math.inf
        self._address_count = address_count
        self._last_used: dict[Address, float] = {}
        """When each address last gave a connection, or let an attempt time out."""
        self._outage_began = math.inf

    def on_start(self, timeout: float | None) -> None:
        """The program will wait only that long for the next connection.  0 or less is a try."""
        if timeout is not None and timeout > 0:
            self._start_timeout = timeout

    def on_grant(self, timeout: float) -> None:
        self._timeout = timeout

    def on_round(self, addresses: list[Address]) -> None:
        self._address_count = len(addresses)
        self._last_used = {address: self.rank(address) for address in addresses}

    def on_attempt(self, now: float) -> None:
        self._outage_began = min(self._outage_began, now)

    def on_timeout(self, address: Address, now: float) -> None:
        self._last_used[address] = now

    def on_connection(self, address: Address, now: float) -> None:
        self._last_used[address] = now
        self._end_outage()

    def on_close(self) -> None:
        self._end_outage()

    def _end_outage(self) -> None:
        self._outage_began = self._start_timeout = math.inf

    def rank(self, address: Address) -> float:
        """The address with the lowest rank is tried first."""
        return self._last_used.get(address, -math.inf)

    @property
    def has_choice(self) -> bool:
        return self._address_count > 1

    @property
    def share(self) -> float:
        """The time for a handshake, before the next address is tried."""
        return min(self._timeout, self._start_timeout) / max(1, self._address_count)

    @property
    def patience(self) -> float:
        """The time for an answer.  A slower server would fail the heartbeats too."""
        return max(self.share, PATIENCE * self._timeout)

    @property
    def longest_unused(self) -> float:
        """How long a late attempt's connection stays good, while the client makes a pause."""
        return self._timeout / 2

    def longest_pause(self, now: float) -> float:
        if self.is_long_outage(now):
            return math.inf
        return SHORT_PAUSE * self._timeout

    def is_long_outage(self, now: float) -> bool:
        return now > self._outage_began + self._timeout
