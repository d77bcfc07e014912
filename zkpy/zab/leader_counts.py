"""The metrics of one leadership: see `counts`."""

from zkpy.zab.counts import Stopwatch
from zkpy.zab.member import Member
from zkpy.zab.progress import Progress, Stage


class LeaderCounts:
    def __init__(self, member: Member, learners: dict[int, Progress]) -> None:
        self._member = member
        self._learners = learners
        self._timed = 0
        """The last entry that `time_proposals` has seen."""
        self.quorum_watch = Stopwatch(member.timings.quorum_ack)
        self.own_watch = Stopwatch(member.timings.acks_of(member.me))

    def count_synchronisation(self, stage: Stage) -> None:
        """A learner has entered this stage."""
        at_once = sum([p.stage is stage and not p.up_to_date for p in self._learners.values()])
        timings = self._member.timings
        (timings.snaps if stage is Stage.SNAPSHOT else timings.diffs).add(at_once)

    def time_proposals(self, now: int) -> None:
        window = self._member.window
        last = window.last
        if last == self._timed:
            return
        self._timed = last
        self.quorum_watch.start(last, window.committed, now)
        self.own_watch.start(last, window.saved, now)
        for sid, progress in self._learners.items():
            watch = progress.watch or self._maybe_watch(sid, progress)
            if watch is not None:
                watch.start(last, progress.acked, now)

    def _maybe_watch(self, sid: int, progress: Progress) -> Stopwatch | None:
        """Only for members: a joiner can have any number, and the figures are kept."""
        if progress.up_to_date and sid in self._member.voters.everyone():
            progress.watch = Stopwatch(self._member.timings.acks_of(sid))
        return progress.watch
