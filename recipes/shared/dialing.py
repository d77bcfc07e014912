"""`Dialing`: which server a client tries next, for how long, and after what pause (pure).

A machine without power neither answers nor refuses.  kazoo waits a whole session timeout for it,
may try it first again after a new shuffle, and doubles its pauses while the session runs out.  So
the recipes and the commands keep one rule:

- An attempt gets a share of the timeout.  If there is no session to save, the share of an address
  doubles each time that it was too late, since the only server that works may be a slow one.
- The server that has failed last is tried last.
- Pauses are short until the outage has lasted for a timeout.

Times are in seconds.
"""

import math
from typing import Final

Address = tuple[str, int]

SHORT_PAUSE: Final = 1 / 40
"""The part of the timeout between two rounds of attempts."""
GROWTH: Final = 1.5
"""If several servers are too late, the link may be slow, so each one makes the share of the others
this much longer.  Two silent servers of three still leave time for the third."""


class Dialing:
    """The attempts of one client."""

    def __init__(self, timeout: float, address_count: int) -> None:
        self._timeout = timeout
        self._start_timeout = math.inf
        self._address_count = address_count
        self._last_used: dict[Address, float] = {}
        """When each address last gave a connection, or let an attempt time out."""
        self._timed_out: dict[Address, float] = {}
        """The addresses that were too late in this outage, each with the factor for its share."""
        self._has_session = False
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
        self._timed_out = {
            address: factor for address, factor in self._timed_out.items() if address in addresses
        }

    def on_attempt(self, now: float) -> None:
        self._outage_began = min(self._outage_began, now)

    def on_timeout(self, address: Address, now: float) -> None:
        self._last_used[address] = now
        self._timed_out[address] = 2 * self._timed_out.get(address, 1.0)

    def on_connection(self, address: Address, now: float) -> None:
        self._last_used[address] = now
        self._has_session = True
        self._end_outage()

    def on_close(self) -> None:
        self._has_session = False
        self._end_outage()

    def _end_outage(self) -> None:
        self._timed_out.clear()
        self._outage_began = self._start_timeout = math.inf

    def rank(self, address: Address) -> float:
        """The address with the lowest rank is tried first."""
        return self._last_used.get(address, -math.inf)

    def share(self, address: Address, now: float) -> float:
        """The time for a handshake.  The caller also keeps kazoo's own limit."""
        if self._address_count <= 1:
            return math.inf
        share = min(self._timeout, self._start_timeout) / self._address_count
        share *= GROWTH ** len(self._timed_out.keys() - {address})
        if not self._has_session or self._is_long_outage(now):
            share *= self._timed_out.get(address, 1.0)
        return share

    def longest_pause(self, now: float) -> float:
        if self._is_long_outage(now):
            return math.inf
        return SHORT_PAUSE * self._timeout

    def _is_long_outage(self, now: float) -> bool:
        return now > self._outage_began + self._timeout
