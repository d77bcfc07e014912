"""The metrics of one leadership: see `counts`."""

from zkpy.zab.counts import Stopwatch
from zkpy.zab.member import Member
from zkpy.zab.progress import Progress, Stage


class LeaderMetrics:
    def __init__(self, local: Member, learners: dict[int, Progress]) -> None:
        self._local = local
        self._learners = learners
        self._timed = 0
        """The last entry that `time_proposals` has seen."""
        self.quorum_stopwatch = Stopwatch(local.timings.quorum_ack)
        self.own_stopwatch = Stopwatch(local.timings.acks_of(local.me))

    def count_synchronisation(self, stage: Stage) -> None:
        """A learner has entered this stage."""
        at_once = 0
        for progress in self._learners.values():
            if progress.stage is stage and not progress.up_to_date:
                at_once += 1
        if stage is Stage.SNAPSHOT:
            self._local.timings.snaps.add(at_once)
        else:
            self._local.timings.diffs.add(at_once)

    def time_proposals(self, now: int) -> None:
        log = self._local.log
        last = log.last
        if last == self._timed:
            return
        self._timed = last
        self.quorum_stopwatch.start(last, log.committed, now)
        self.own_stopwatch.start(last, log.saved, now)
        for sid, progress in self._learners.items():
            if progress.stopwatch is None:
                self._maybe_add_stopwatch(sid, progress)
            if progress.stopwatch is not None:
                progress.stopwatch.start(last, progress.acked, now)

    def _maybe_add_stopwatch(self, sid: int, progress: Progress) -> None:
        """Only for members: a joiner can have any number, and the figures are kept."""
        if progress.up_to_date and sid in self._local.voters.everyone():
            progress.stopwatch = Stopwatch(self._local.timings.acks_of(sid))
