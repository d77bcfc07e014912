"""How much time has passed since a transaction, although wall clocks jump.

A TTL znode ends so long after a transaction, which carries the time of its leader's wall clock.
That clock may be set right later, the next leader may have another one, and this server may start
again.  So each member keeps a *steady* clock: at its first start it shows the wall clock's time,
then it goes on with the monotonic clock.  It records the *offsets* by which the wall clock, and the
times in transactions, are ahead of the steady clock.

    steady time = time in a transaction - the offset recorded at or before its zxid

The offsets are saved, so a start continues with them.  Only the wall clock can tell how long the
server was down.  Most servers never record an offset, because their clocks do not jump.
"""

from bisect import bisect_right
from contextlib import suppress
from typing import Final

JUMP_MS: Final = 1000
"""Smaller differences are no jump: the transaction took its time to arrive here."""
NOTES_MAX: Final = 1000


class TtlClock:
    """Measures the time since a transaction."""

    def __init__(self, saved: bytes, wall_ms: int, now: int) -> None:
        """`saved` is the last result of `take_changes`, in this process or an earlier one."""
        self._zxids = [0]
        self._offsets = [0]
        """By how much the times in transactions are ahead, from that zxid on."""
        self._wall_offset = 0
        """By how much this server's wall clock is ahead."""
        if saved:
            with suppress(ValueError):  # a damaged record: go by the wall clock
                self._restore(saved)
        self._start = wall_ms - self._wall_offset - now
        """Steady time at 0 of the monotonic clock."""
        self._changed = False

    def _restore(self, saved: bytes) -> None:
        (wall_offset,), *rows = [line.split() for line in saved.splitlines()]
        offsets = {0: 0}
        for zxid, offset in rows:
            offsets[int(zxid)] = int(offset)
        # All numbers are parsed before anything is assigned, so a damaged record changes nothing.
        self._wall_offset = int(wall_offset)
        self._zxids = list(offsets)
        self._offsets = list(offsets.values())

    def take_changes(self) -> bytes | None:
        """Return the record to save, or None if nothing has changed since the last call."""
        if not self._changed:
            return None
        self._changed = False
        rows = [f"{zxid} {offset}" for zxid, offset in zip(self._zxids, self._offsets, strict=True)]
        return "\n".join([str(self._wall_offset), *rows]).encode()

    def check_wall_clock(self, wall_ms: int, now: int) -> None:
        """Record a jump of this server's wall clock.  Call this every second."""
        offset = wall_ms - self._start - now
        if abs(offset - self._wall_offset) > JUMP_MS:
            self._wall_offset = offset
            self._changed = True

    def on_txn(self, zxid: int, time_ms: int, now: int) -> None:
        """A transaction that was made just now carries this time."""
        offset = time_ms - self._start - now
        if abs(offset - self._offsets[-1]) > JUMP_MS:
            self._zxids.append(zxid)
            self._offsets.append(offset)
            if len(self._zxids) > NOTES_MAX:
                # The second offset now applies from zxid 0 on.
                del self._zxids[1]
                del self._offsets[0]
            self._changed = True

    def since(self, zxid: int, time_ms: int, now: int) -> int:
        """The ms since the transaction at `zxid`, which carries this time."""
        offset = self._offsets[bisect_right(self._zxids, zxid) - 1]
        passed = now + self._start - (time_ms - offset)
        if passed < -JUMP_MS:  # the wall clock was set back while this server was down
            self._start -= passed
        return max(0, passed)
