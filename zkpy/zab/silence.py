"""How long the leader, or a leader's quorum, has been silent (`failoverTimeout`).

Only time in which this process could listen counts.  A process that the machine has held up finds
its timer late, and the messages of that time still unread.  If it counted that time, a machine that
holds up all members together would cause an election.
"""

from typing import Final

PULSES: Final = 6
"""A leader pings its learners this many times within the limit."""


class Silence:
    """Call `hear` for each sign of life, and `check` at `deadline`."""

    def __init__(self, limit_ms: int, now: int) -> None:
        self.limit_ms = limit_ms
        self.pulse_ms = max(1, limit_ms // PULSES)
        """The time between two pings."""
        self.is_long = False
        """The silence has reached the limit."""
        self._since = now
        self.deadline = now + 2 * self.pulse_ms

    def hear(self, at: int) -> None:
        if at > self._since:
            self._since = at
            self.is_long = False
            self.deadline = at + 2 * self.pulse_ms

    def check(self, now: int) -> None:
        if now < self.deadline:
            return
        late_ms = now - self.deadline
        if late_ms > self.pulse_ms // 2 and not self.is_long:
            self._since += late_ms + self.pulse_ms // 2
        end = self._since + self.limit_ms
        self.is_long = now >= end
        self.deadline = now + self.pulse_ms
        if not self.is_long:
            self.deadline = min(self.deadline, end)


class Hearing:
    """What a role concludes from the silence of its leader, or of its quorum."""

    def __init__(self) -> None:
        self.failover_ms = 0
        """As it holds under this leader; 0: only syncLimit counts."""
        self.silence: Silence | None = None
        """None without a failover time."""
        self.paused = False
        """No client may be answered: this process stood still, and its quorum or leader has not
        answered since; or they have been silent for `failover_ms`."""
        self.doubts = False
        """A learner has not heard its leader for `failover_ms` (see `doubts`)."""
        self.is_cut_off = False
        """The leader has not heard a quorum for `failover_ms`."""

    def set_limit(self, failover_ms: int, now: int) -> None:
        self.failover_ms = failover_ms
        self.silence = Silence(failover_ms, now) if failover_ms > 0 else None
