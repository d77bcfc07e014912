"""Whether a majority has lost the leader: the question that comes before an early election.

A learner that has not heard its leader for `failoverTimeout` *doubts* it.  It keeps its link, and
tells the other members by datagram.  It leaves the leader only when a quorum of the voters doubts
that leader too, looks for a leader, or has another one.  So a member that is cut off or slow, or
whose link flaps, cannot unseat a leader that a majority hears.  Raft calls this a pre-vote.
"""

from zkpy.wire.peer import Notification, Role
from zkpy.zab.quorum import VoterSet
from zkpy.zab.silence import PULSES


class Doubts:
    """The doubts of this member and of the others about one leader."""

    def __init__(self) -> None:
        self.is_own = False
        """This member doubts its leader."""
        self._pulse_ms = 0
        self._say_at = 0
        self._deserters: dict[int, int] = {}
        """Voter -> when it last said that it does not hear this member's leader."""
        self._answered: dict[int, int] = {}
        """Member -> when its doubt was last answered."""

    def forget(self) -> None:
        """This member has another leader, or none."""
        self.is_own = False
        self._deserters.clear()

    def set_own(self, doubts: bool, limit_ms: int, now: int) -> bool:
        """Returns whether the other members have to be told now."""
        is_due = doubts != self.is_own or now >= self._say_at
        self.is_own = doubts
        self._pulse_ms = limit_ms // PULSES
        if is_due:
            self._say_at = now + self._pulse_ms // 2
        return is_due

    def record(self, datagram: Notification, leader: int, epoch: int, now: int) -> None:
        """Record what a voter says, while this member has that leader."""
        has_left = (
            datagram.role == Role.LOOKING or datagram.leader != leader or datagram.epoch > epoch
        )
        if has_left or datagram.doubts:
            self._deserters[datagram.sid] = now
        else:
            self._deserters.pop(datagram.sid, None)

    def needs_answer(self, datagram: Notification, gap_ms: int, now: int) -> bool:
        """Whether the datagram is a doubt that has to be answered.  An answer may be a doubt or a
        vote, which are answered in turn, so there is at most one within `gap_ms`."""
        if datagram.role == Role.LOOKING or not datagram.doubts:
            return False
        answered_at = self._answered.get(datagram.sid)
        return answered_at is None or now - answered_at >= gap_ms

    def record_answer(self, sender: int, gap_ms: int, now: int) -> None:
        self._answered = {sid: at for sid, at in self._answered.items() if now - at < gap_ms}
        self._answered[sender] = now

    def are_shared(self, voters: VoterSet, me: int, now: int) -> bool:
        """Whether this member doubts, and a quorum has lately said the same."""
        fresh = [sid for sid, at in self._deserters.items() if now - at <= 2 * self._pulse_ms]
        return self.is_own and voters.won([me, *fresh])
