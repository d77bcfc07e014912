"""How much time has passed since a transaction, although wall clocks jump.

A TTL znode ends so long after a transaction, which carries the time of its leader's wall clock.
That clock may be set right later, the next leader may have another one, and this server may start
again.  So each member keeps a *steady* clock: at its first start it shows the wall clock's time,
then it goes on with the monotonic clock.  It notes by how much the wall clock, and the times in
transactions, are ahead of it.

    steady time = time in a transaction - the lead noted at or before its zxid

What is noted is saved, so a start goes on from there.  How long the server was down, only the wall
clock can tell.  Most servers never note anything: their clocks do not jump.
"""

from bisect import bisect_right
from contextlib import suppress
from typing import Final

JUMP_MS: Final = 1000
"""Smaller differences are no jump: the transaction took its time to arrive here."""
NOTES_MAX: Final = 1000


class TtlClock:
    """Time since transactions."""

    def __init__(self, saved: bytes, wall_ms: int, now: int) -> None:
        """`saved`: what `take_changes` returned last, in this process or an earlier one."""
        self._zxids = [0]
        self._leads = [0]
        """By how much the times in transactions are ahead, from that zxid on."""
        self._wall_lead = 0
        """By how much this server's wall clock is ahead."""
        if saved:
            with suppress(ValueError):  # a damaged record: go by the wall clock
                self._restore(saved)
        self._start = wall_ms - self._wall_lead - now
        """Steady time at 0 of the monotonic clock."""
        self._changed = False

    def _restore(self, saved: bytes) -> None:
        (wall_lead,), *rows = [line.split() for line in saved.splitlines()]
        notes = {0: 0} | {int(zxid): int(lead) for zxid, lead in rows}
        self._zxids, self._leads, self._wall_lead = [*notes], [*notes.values()], int(wall_lead)

    def take_changes(self) -> bytes | None:
        """What is to be saved; None if nothing has changed since the last call."""
        if not self._changed:
            return None
        self._changed = False
        rows = [f"{zxid} {lead}" for zxid, lead in zip(self._zxids, self._leads, strict=True)]
        return "\n".join([str(self._wall_lead), *rows]).encode()

    def check_wall_clock(self, wall_ms: int, now: int) -> None:
        """Note a jump of this server's wall clock; call it every second."""
        lead = wall_ms - self._start - now
        if abs(lead - self._wall_lead) > JUMP_MS:
            self._wall_lead = lead
            self._changed = True

    def on_txn(self, zxid: int, time_ms: int, now: int) -> None:
        """A transaction that was made just now carries this time."""
        lead = time_ms - self._start - now
        if abs(lead - self._leads[-1]) > JUMP_MS:
            self._zxids.append(zxid)
            self._leads.append(lead)
            if len(self._zxids) > NOTES_MAX:
                del self._zxids[1], self._leads[0]
            self._changed = True

    def since(self, zxid: int, time_ms: int, now: int) -> int:
        """The ms since the transaction at `zxid`, which carries this time."""
        lead = self._leads[bisect_right(self._zxids, zxid) - 1]
        passed = now + self._start - (time_ms - lead)
        if passed < -JUMP_MS:  # the wall clock was set back while this server was down
            self._start -= passed
        return max(0, passed)
