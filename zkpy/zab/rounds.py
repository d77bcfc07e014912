"""A leader's rounds of pings: they confirm its leadership, and show when its quorum is silent.

The leader agrees on a failover time with its learners (`wire.peer.Terms`): the longest of their
settings, or none while one of them has none.  Such a learner would go on answering its clients for
syncLimit, while an early successor lets their sessions expire.  A leader that hears no quorum for
the failover time answers no client, and tells its learners to answer none.  It keeps its office
until syncLimit, so followers that are merely slow cause no election.
"""

from typing import Final

from zkpy.wire.peer import Ping, Terms
from zkpy.zab.member import Member
from zkpy.zab.progress import Progress, trusted
from zkpy.zab.silence import Hearing

FAR_ROUNDS: Final = 8
"""The quorum is far if it has answered none of this many rounds within the same millisecond."""


class Rounds(Hearing):
    def __init__(self, local: Member, learners: dict[int, Progress], now: int) -> None:
        super().__init__()
        self._local = local
        self._learners = learners
        self.round = 0
        self.wanted = 0
        """The round that a sync waits for."""
        self.confirmed = 0
        """The last round that a quorum has answered."""
        self._resumed_round = 0
        self.pulse_at = now
        """When the learners are pinged next, if there is a failover time."""
        self._timed_round: int | None = None
        self._timed_since = 0
        self._slow_rounds = 0
        """The timed rounds since the last one that took less than a millisecond."""

    @property
    def is_quorum_far(self) -> bool:
        return self._slow_rounds >= FAR_ROUNDS

    def begin_timed(self, now: int) -> None:
        """Begin a round, and measure it unless an earlier one is still being measured."""
        self.begin()
        if self.confirmed == self.round:  # this member is a quorum alone
            self._timed_round = None
            self._slow_rounds = 0
        elif self._timed_round is None:
            self._timed_round = self.round
            self._timed_since = now

    def begin(self) -> None:
        self.round += 1
        if self._learners:
            ping = self._local.make_ping(self.round)
            for sid in self._learners:
                self._local.outbox.send(sid, ping)
        self._update_confirmed()

    def ask_about_delivery(self, progress: Progress) -> None:
        """Find out whether the frames sent to a learner are still on its link (`base.flow`)."""
        if progress.delivery_round is None and progress.flow.receiver_room > 0:
            self.begin()
            progress.delivery_round = self.round
            progress.delivery_zxid = progress.sent

    def take_answer(self, sid: int, ping: Ping, now: int) -> bool:
        """Returns False for the answer to a round that cannot be next."""
        progress = self._learners[sid]
        if not progress.answered <= ping.round <= self.round:
            return False
        progress.answered = ping.round
        if progress.delivery_round is not None and ping.round >= progress.delivery_round:
            progress.delivery_round = None
            progress.flow.record_delivery(progress.delivery_zxid, now)
        self._local.inbox.add_ping(sid, ping)
        self._update_confirmed()
        if self._timed_round is not None and self.confirmed >= self._timed_round:
            self._timed_round = None
            if now > self._timed_since:
                self._slow_rounds += 1
            else:
                self._slow_rounds = 0
        return True

    def _update_confirmed(self) -> None:
        """Find the last round that a quorum answered: it had promised no later epoch before."""
        answers = {sid: progress.answered for sid, progress in trusted(self._learners)}
        self.confirmed = self._local.voters.agreed(answers | {self._local.me: self.round})
        if self.paused and self.confirmed >= self._resumed_round:
            self.paused = False

    def request_round(self) -> int:
        """A round that begins after this call; all callers in a pass share it."""
        self.wanted = self.round + 1
        if self._local.voters.alone(self._local.me):
            self.begin()
        return self.wanted

    def pause(self) -> None:
        """Answer no client until a quorum has answered the round that has just begun."""
        self.paused = self.confirmed < self.round
        self._resumed_round = self.round

    def heard_by_quorum(self, now: int) -> int:
        """When a quorum, this member included, was last heard from."""
        heard = {sid: progress.heard for sid, progress in trusted(self._learners)}
        return self._local.voters.agreed(heard | {self._local.me: now})

    def watch_quorum(self, now: int, *, is_established: bool) -> None:
        """Ping the learners, and answer no client while they may be electing another leader."""
        silence = self.silence
        if silence is None or (now < self.pulse_at and now < silence.deadline):
            return
        if is_established:
            silence.hear(self.heard_by_quorum(now))
        else:
            silence.hear(now)
        silence.check(now)
        # After a standstill, the messages that were read first may be old ones.
        stood_still = now - self.pulse_at > silence.limit_ms // 2
        self.pulse_at = now + silence.pulse_ms
        self.begin_timed(now)
        if is_established and (stood_still or silence.is_long):
            self.pause()
        if silence.is_long != self.is_cut_off:
            self.is_cut_off = silence.is_long
            if silence.is_long:
                self._local.outbox.warn(
                    f"no quorum has answered for failoverTimeout ({self.failover_ms} ms): clients "
                    "wait until one does"
                )
            self.agree_on_terms(now)

    def agree_on_terms(self, now: int) -> None:
        """Find the failover time, and tell the learners whose terms have changed.

        A learner that has been silent for half of syncLimit may keep no clients.  It may still hear
        this leader, and cannot know otherwise that their sessions are running out."""
        of_learners = [
            progress.failover_ms
            for progress in self._learners.values()
            if progress.failover_ms is not None
        ]
        if not of_learners:
            return
        settings = [self._local.options.failover_ms, *of_learners]
        failover_ms = 0
        if min(settings) > 0:
            failover_ms = max(settings)
        if failover_ms != self.failover_ms:
            self.set_limit(failover_ms, now)
            self.pulse_at = now
            self.is_cut_off = False
        lately = now - self._local.options.sync_ms // 2
        for sid, progress in self._learners.items():
            keeps_clients = self._local.options.keeps_clients and progress.heard >= lately
            terms = Terms(failover_ms, keeps_clients, self.is_cut_off)
            if progress.failover_ms is not None and progress.terms != terms:
                progress.terms = terms
                self._local.outbox.send(sid, terms)
