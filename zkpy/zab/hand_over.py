"""When a leader gives up of its own accord, and in favour of which voter."""

from typing import Final

from zkpy.wire.peer import Successor
from zkpy.zab.member import Member
from zkpy.zab.progress import Progress, find_successors

SLOW_MS_MAX: Final = 60_000
"""A leader hands over after its disk has been late for so long. Not earlier: a change of leader
holds up all clients, and they do not wait for this disk."""
MUCH_SLOWER: Final = 4


class HandOver:
    def __init__(self, local: Member, learners: dict[int, Progress]) -> None:
        self._local = local
        self._learners = learners
        self.why_resigning: str | None = None
        """Why the leader will give up, once its learners have been sent all entries. If it had
        entries that they lack, they would start one search for a leader after another."""
        self.until: int | None = None
        """Until when the leader waits for its successor; None unless it hands over."""
        self._successor: int | None = None
        """None if any voter will do."""
        self._why = ""

    def resign(self, why: str, now: int) -> None:
        """Give up at the end of this pass, and give other members time to take over."""
        self.why_resigning = why
        self._local.suspend_candidacy(until=now + self._local.options.init_ms)

    def resign_if_slow(self, own_ms: int, now: int) -> None:
        """Resign if this server's disk has been slow for long, and another voter's is not."""
        if self._local.disk_watch.was_slow_for(now) < SLOW_MS_MAX:
            return
        for sid in find_successors(self._learners, self._local.voters):
            stopwatch = self._learners[sid].stopwatch
            if stopwatch is not None and stopwatch.last_ms * MUCH_SLOWER < own_ms:
                self.resign(f"this server's disk is much slower than that of server {sid}", now)
                return

    def is_possible(self, successor: int | None) -> bool:
        """Whether there is such a successor.  A leader that names none is about to stop, so the
        others must be a quorum."""
        voters = self._local.voters
        able = find_successors(self._learners, voters)
        if successor is None:
            return voters.won(able)
        return successor in able

    def begin(self, successor: int | None, why: str, now: int) -> None:
        self._successor = successor
        self._why = why
        self.until = now + self._local.options.hand_over_ms

    def maybe_step_down(self, until: int, now: int) -> None:
        """Resign once a successor has the whole log, or the time is up.  A successor that lacks
        entries of this member would have to give up its leadership."""
        local = self._local
        log = self._local.log
        successor = self._successor
        successors = find_successors(self._learners, local.voters)
        able = [sid for sid in successors if successor in (None, sid)]
        has_all = any(self._learners[sid].acked == log.last for sid in able)
        is_complete = has_all and log.committed == log.last
        if able and not is_complete and now < until:
            return
        self.why_resigning = self._why
        if is_complete:
            local.suspend_candidacy(until=now + local.options.hand_over_ms)
        if is_complete and successor is not None:
            for sid in self._learners:
                local.outbox.send(sid, Successor(successor))
