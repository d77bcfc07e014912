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
    def __init__(self, member: Member, learners: dict[int, Progress]) -> None:
        self._member = member
        self._learners = learners
        self.resigns: str | None = None
        """Why the leader will give up, once its learners have been sent all entries. If it had
        entries that they lack, they would start one search for a leader after another."""
        self.until: int | None = None
        """Until when the leader waits for its successor; None unless it hands over."""
        self._successor: int | None = None
        """None if any voter will do."""
        self._why = ""

    def resign(self, why: str, now: int) -> None:
        """Give up at the end of this pass, and give other members time to take over."""
        self.resigns = why
        self._member.back_at = now + self._member.options.init_ms

    def resign_if_slow(self, own_ms: int, now: int) -> None:
        """Resign if this server's disk has been slow for long, and another voter's is not."""
        if self._member.disk.was_slow_for(now) < SLOW_MS_MAX:
            return
        for sid in find_successors(self._learners, self._member.voters):
            watch = self._learners[sid].watch
            if watch is not None and watch.last_ms * MUCH_SLOWER < own_ms:
                self.resign(f"this server's disk is much slower than that of server {sid}", now)
                return

    def begin(self, successor: int | None, why: str, now: int) -> bool:
        """Returns whether there is such a successor.  A leader that names none is about to stop, so
        the others must be a quorum."""
        voters = self._member.voters
        able = find_successors(self._learners, voters)
        is_possible = voters.won(able) if successor is None else successor in able
        if is_possible:
            self._successor, self._why = successor, why
            self.until = now + self._member.options.hand_over_ms
        return is_possible

    def maybe_step_down(self, until: int, now: int) -> None:
        """Resign once a successor has the whole log, or the time is up.  A successor that lacks
        entries of this member would have to give up its leadership."""
        member, window, successor = self._member, self._member.window, self._successor
        successors = find_successors(self._learners, member.voters)
        able = [sid for sid in successors if successor in (None, sid)]
        has_all = any(self._learners[sid].acked == window.last for sid in able)
        is_ready = has_all and window.committed == window.last
        if able and not is_ready and now < until:
            return
        self.resigns = self._why
        if is_ready:
            member.back_at = now + member.options.hand_over_ms
        if is_ready and successor is not None:
            for sid in self._learners:
                member.send(sid, Successor(successor))
