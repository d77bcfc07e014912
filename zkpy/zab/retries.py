"""Pauses between attempts with one leader, for a member that cannot stay with it.

Two servers with one id take each other's link, and a link with a member that is too old ends at its
first message.  Without a pause, such a member would call its leader many times a second.

An attempt with another leader, or with another epoch, begins a new series.  So a failover has no
pause.  A pause counts from the beginning of the last attempt, so a slow attempt needs none either.
"""

from typing import Final

FREE_RETRIES: Final = 2
FIRST_PAUSE_MS: Final = 100
PAUSE_MS_MAX: Final = 5000
REMIND_MS: Final = 60_000


class Retries:
    """The present series of attempts."""

    def __init__(self, init_ms: int) -> None:
        self._pause_ms_max = min(PAUSE_MS_MAX, init_ms // 4)  # a new leader waits for `init_ms`
        self._leadership = (-1, 0)
        """Server id and epoch; the epoch is 0 for the winner of an election."""
        self._count = 0
        self._pause_ms = 0
        self._ends_at = 0
        """When the series is over, unless another attempt has begun."""
        self._remind_at = 0
        self.next_at = 0
        """When the next attempt of the series may begin."""

    def allows(self, leader: int, epoch: int, now: int) -> bool:
        return now >= self.next_at or (leader, epoch) != self._leadership

    def begin(self, leader: int, epoch: int, now: int) -> None:
        if (leader, epoch) == self._leadership and now < self._ends_at:
            self._count += 1
        else:
            self._count = 0
        if self._count >= FREE_RETRIES:
            self._pause_ms = min(max(2 * self._pause_ms, FIRST_PAUSE_MS), self._pause_ms_max)
        else:
            self._pause_ms = 0
        self._leadership = leader, epoch
        self.next_at = now + self._pause_ms
        self._ends_at = now + 2 * self._pause_ms_max

    def record_serving(self, epoch: int) -> None:
        """The election has succeeded, so the next one is no retry."""
        self._leadership = self._leadership[0], epoch

    def is_repeating(self, now: int) -> bool:
        """Whether the log leaves out the changes of role: `take_warning` stands for them."""
        return self._count > FREE_RETRIES and now < self._ends_at

    def take_warning(self, why: str, now: int) -> str | None:
        """Call it after `begin`.  `why` is the reason for which the last attempt has ended."""
        if self._count <= FREE_RETRIES:
            return None
        has_warned = self._count > FREE_RETRIES + 1
        if has_warned and now < self._remind_at:
            return None
        self._remind_at = now + REMIND_MS
        return (
            f"{self._count} attempts in a row with server {self._leadership[0]} as the leader have "
            f"failed ({why}). This server now pauses for up to {self._pause_ms_max} ms between "
            "attempts, and does not log each one. The warnings in the logs of both servers may "
            "name the cause, such as two servers with one id"
        )
