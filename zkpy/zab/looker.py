"""Looking: one search for a leader, which the election decides."""

from zkpy.wire.peer import FollowerInfo, Role
from zkpy.zab.election import Election
from zkpy.zab.member import Member
from zkpy.zab.role import ActiveRole
from zkpy.zab.silence import Hearing


class Looking(ActiveRole):
    """The election outlives it, since its rounds go on."""

    def __init__(self, local: Member, election: Election, callers: dict[int, FollowerInfo]) -> None:
        super().__init__(local, Hearing())
        self.callers = callers
        self._election = election
        self._log = local.log
        self._able = local.is_able

    @property
    def role(self) -> Role:
        return Role.LOOKING

    @property
    def is_over(self) -> bool:
        """Whether this member's vote is outdated: it has another log, or became a candidate, or is
        none any more."""
        local = self.local
        same = local.log is self._log and local.is_able == self._able
        return not same and not local.adopting

    def fail(self, reason: str) -> None:
        """Nothing to do: there is no leader to give up."""

    def receive(self, sid: int, message: object, now: int) -> None:
        """A learner may call before the election here is over; any other message is too late."""
        if isinstance(message, FollowerInfo) and sid not in self.callers:
            self.callers[sid] = message
        else:
            self.link_down(sid)
            self.local.outbox.close(sid)

    def link_down(self, sid: int) -> None:
        self.callers.pop(sid, None)

    def handle_timer(self, now: int) -> None:
        self._election.handle_timer(now)

    def deadline(self) -> int | None:
        return self._election.deadline()
