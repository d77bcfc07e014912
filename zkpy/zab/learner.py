"""Learning: a follower or observer on its link to one leader.

    phase       waits for                        may receive
    LINKING     the link                         nothing
    GREETING    LEADERINFO                       LEADERINFO
    PROMISING   its promise to be durable        nothing
    PROMISED    how to synchronise its log       DIFF, TRUNC, SNAP
    SYNCING     entries up to the target         entries, commits
    SNAPSHOT     the snapshot                     chunks
    TAIL        entries behind the snapshot      entries, commits
    BROADCAST   more entries                     entries, commits, UPTODATE

An observer behaves like a follower, but is in no voter set, so it does not count. A message out of
order ends the link, and the member looks for a leader again; there is no half-way state to repair
(ZOOKEEPER-5094, -3642).
"""

from collections.abc import Callable
from enum import StrEnum
from typing import Any, Final

from zkpy.base import zxid as zxids
from zkpy.wire.errors import RemoteProtocolError
from zkpy.wire.peer import (
    NO_CLUSTER,
    Ack,
    AckEpoch,
    Commit,
    Diff,
    FollowerInfo,
    Joined,
    LeaderInfo,
    Notification,
    Ping,
    Propose,
    ReplicaMessage,
    Role,
    SnapAck,
    SnapBegin,
    SnapChunk,
    SnapEnd,
    Standing,
    Successor,
    Terms,
    Trunc,
    UpToDate,
)
from zkpy.zab.counts import Counts
from zkpy.zab.member import Member
from zkpy.zab.origin import origin_of
from zkpy.zab.quorum import VoterSet
from zkpy.zab.role import ActiveRole
from zkpy.zab.silence import Hearing
from zkpy.zab.staging import Staging
from zkpy.zab.standing import FOUNDERS
from zkpy.zab.window import Window

MARKS_MAX: Final = 64
"""The learner reports this many epochs of its log; a log that differs earlier needs a SNAP."""


class Phase(StrEnum):
    """It is a key for each message, and `Enum` hashes slowly."""

    LINKING = "linking"
    GREETING = "greeting"
    PROMISING = "promising"
    PROMISED = "promised"
    SYNCING = "syncing"
    SNAPSHOT = "snapshot"
    TAIL = "tail"
    BROADCAST = "broadcast"


MOVES: Final[dict[tuple[Phase, Phase], str]] = {
    (Phase.LINKING, Phase.GREETING): "the link is up, FollowerInfo sent",
    (Phase.GREETING, Phase.PROMISING): "LeaderInfo",
    (Phase.PROMISING, Phase.PROMISED): "the promise is durable, AckEpoch sent",
    (Phase.PROMISED, Phase.SYNCING): "Diff or Trunc",
    (Phase.SYNCING, Phase.BROADCAST): "entries up to the target",
    (Phase.PROMISED, Phase.SNAPSHOT): "SnapBegin",
    (Phase.SNAPSHOT, Phase.TAIL): "SnapEnd",
    (Phase.TAIL, Phase.BROADCAST): "snapshot and tail are durable and adopted",
}
"""(from, to) -> cause. No move leads back: a new attempt starts with a new object."""
DISCOVERY: Final = (Phase.LINKING, Phase.GREETING, Phase.PROMISING, Phase.PROMISED)
"""Phases before synchronisation, which have to end within a limit."""


class Learning(ActiveRole):
    """One attempt to learn from one leader, from the decision until the link ends."""

    def __init__(self, local: Member, leader: int, now: int) -> None:
        super().__init__(local, Hearing())
        self.leader = leader
        self.phase = Phase.LINKING
        self.cluster_id = NO_CLUSTER
        self.standing = local.standing
        """As sent in FOLLOWERINFO."""
        self._fresh = False
        self._target = 0
        self._acked = 0
        self._snap_acked = (0, 0)
        self._owes_joined = False
        self._sync_since = now
        """When DIFF, TRUNC or SNAP came."""
        self._heard = now
        self._round = 0
        """The last round of pings that this member has answered."""
        self._answered_at = now
        self._stalled_at = now
        self._is_stalled = False
        """This process stood still for longer than syncLimit, and waits for its leader's word."""
        self._give_up_at = now + local.options.tick_ms * local.options.connect_ticks

    def _enter(self, phase: Phase) -> None:
        assert (self.phase, phase) in MOVES, f"from {self.phase} to {phase}"
        self.phase = phase

    # --- discovery: promise the epoch of the leader

    def link_up(self, sid: int, now: int) -> None:
        """FollowerSendFOLLOWERINFO."""
        if sid != self.leader:
            return
        local = self.local
        self._enter(Phase.GREETING)
        self._heard = now
        self._give_up_at = now + local.options.init_ms
        info = FollowerInfo(local.accepted_epoch, self.standing, local.cluster_id)
        local.outbox.send(self.leader, info)

    def on_leader_info(self, info: LeaderInfo) -> None:
        """FollowerProcessLEADERINFO."""
        refusal = self._refusal(info)
        if refusal:
            self.fail(refusal)
            return
        self.epoch = info.epoch
        self.cluster_id = info.cluster_id
        self._fresh = info.epoch > self.local.accepted_epoch
        self._record_promise(info)
        self._enter(Phase.PROMISING)
        self.maybe_promise()

    def _refusal(self, info: LeaderInfo) -> str | None:
        local = self.local
        same = info.cluster_id == local.cluster_id
        if self.standing is Standing.BLANK or (self.standing is Standing.FOUNDING and not same):
            if info.founding and not local.may_found:
                return "the leader founds a new ensemble, but a member with data has answered"
            origin = origin_of(info.cluster_id)
            if info.founding:
                has_right_origin = origin == local.restores
            else:
                has_right_origin = not local.origin or origin == local.origin
            if not has_right_origin:
                return "the leader's data is not that of the backup that was restored"
            return None
        if not same and local.cluster_id != NO_CLUSTER:
            return "the leader belongs to another ensemble"
        if info.epoch < local.accepted_epoch:
            return "the leader's epoch is older than one that this server has promised"
        return None

    def _record_promise(self, info: LeaderInfo) -> None:
        """Record the promise of an epoch if it counts; other members' promises matter to no
        leader."""
        local = self.local
        if info.founding and self.standing in FOUNDERS:
            epoch = max(info.epoch, local.accepted_epoch)
            local.write_identity(cluster_id=info.cluster_id, founding=True, accepted_epoch=epoch)
        elif self._fresh and local.cluster_id == info.cluster_id:
            local.write_identity(accepted_epoch=info.epoch)

    def maybe_promise(self) -> None:
        """The learner's settings and ACKEPOCH, once the promise is durable (D2)."""
        local = self.local
        if not local.is_recorded:
            return
        self._enter(Phase.PROMISED)
        options = local.options
        local.outbox.send(
            self.leader, Terms(options.failover_ms, options.keeps_clients, is_cut_off=False)
        )
        local.outbox.send(self.leader, AckEpoch(self._fresh, self._marks(), local.log.last))

    def _marks(self) -> list[tuple[int, int]]:
        if self.local.wants_snapshot:
            return []
        log = self.local.log
        marks = log.ends_of_epochs(log.committed)
        if len(marks) > MARKS_MAX:
            # The last mark stays: it tells the leader how far this log may be cut.
            del marks[MARKS_MAX - 1 : -1]
        return marks

    # --- synchronisation: take the leader's history

    def on_diff(self, diff: Diff) -> None:
        """FollowerProcessDIFF."""
        if diff.zxid != self.local.log.last or diff.chain != self.local.log.chain:
            raise RemoteProtocolError("the leader sent a DIFF that does not continue this log")
        self.local.become_joiner(self.cluster_id)
        self._follow_to(diff.target)

    def on_trunc(self, trunc: Trunc) -> None:
        """FollowerProcessTRUNC. Committed entries are never cut: that would lose data (D12)."""
        log = self.local.log
        if trunc.zxid < log.committed:
            self.local.outbox.halt(
                f"the leader asked to cut the log at {zxids.show(trunc.zxid)}, although it is "
                f"committed up to {zxids.show(log.committed)}: stopping to keep these writes"
            )
            self.fail("the leader asked to cut committed entries")
        elif log.chain_at(trunc.zxid) != trunc.chain:
            self.local.ask_for_snapshot()
            raise RemoteProtocolError("the leader asked to cut the log where the two logs differ")
        else:
            self.local.become_joiner(self.cluster_id)
            self.local.truncate(trunc.zxid)
            self._follow_to(trunc.target)

    def _follow_to(self, target: int) -> None:
        self._enter(Phase.SYNCING)
        self._sync_since = self._heard
        self._target = target
        self._maybe_finish()
        self.maybe_ack()

    def on_snap_begin(self, snap: SnapBegin) -> None:
        """FollowerProcessSNAP. The old log and state stay until everything new is durable."""
        try:
            voters = VoterSet.decode(snap.voters)
        except ValueError as error:
            raise RemoteProtocolError(str(error)) from error
        self.local.become_joiner(self.cluster_id)
        self._enter(Phase.SNAPSHOT)
        self._sync_since = self._heard
        self._target = snap.target
        log = Window(snap.zxid, snap.chain, bytes_max=self.local.options.window_bytes_max)
        self.local.begin_staging(log, voters, snap.target)

    def on_snap_chunk(self, chunk: SnapChunk) -> None:
        self.local.stage_chunk(chunk.data)

    def on_snap_end(self, end: SnapEnd) -> None:
        self._enter(Phase.TAIL)
        self.local.stage_end(end.digest)
        self.maybe_adopt()

    def snap_loaded(self) -> None:
        if self.local.staging:
            self.local.mark_staging_loaded()
            self.maybe_adopt()

    def maybe_adopt(self) -> None:
        """Adopt the new generation, by one record, once snapshot and tail are complete."""
        staging = self.local.staging
        if self.phase is not Phase.TAIL or staging is None or staging.adopting:
            return
        if staging.loaded and staging.log.last >= self._target:
            self.local.adopt()

    def _maybe_finish(self) -> None:
        if self.phase is Phase.SYNCING and self.local.log.last >= self._target:
            self._enter(Phase.BROADCAST)

    def on_up_to_date(self, message: UpToDate) -> None:
        """FollowerProcessUPTODATE: serve. The learner gets the standing MEMBER if it lacks it."""
        self.serving = True
        if self.standing is Standing.MEMBER:
            return
        local = self.local
        if local.standing is not Standing.MEMBER:
            epoch = max(self.epoch, local.accepted_epoch)
            local.write_identity(cluster_id=self.cluster_id, founding=False, accepted_epoch=epoch)
        self._owes_joined = True
        self.saved(self._heard)

    # --- broadcast: store, acknowledge and commit

    def on_propose(self, message: Propose) -> None:
        """FollowerProcessPROPOSAL, for a whole batch. It is acknowledged when it is durable."""
        local = self.local
        local.append_received(message.entries)
        log = local.growing_log
        if log.chain != message.chain:
            local.ask_for_snapshot()
            raise RemoteProtocolError("the chain of the log differs from the leader's")
        self._maybe_finish()
        self.on_commit(message)
        self.maybe_adopt()

    def on_commit(self, message: Commit | Propose) -> None:
        """FollowerProcessCOMMIT.  A proposal carries the latest commit, too."""
        local = self.local
        log = local.growing_log
        if message.committed > log.last:
            raise RemoteProtocolError("the leader committed an entry that it has not sent")
        local.commit(message.committed)
        if message.digest_zxid > log.applied:
            local.expect_digest(message.digest_zxid, message.digest)

    def maybe_ack(self) -> None:
        """ACK all durable entries, which are part of the leader's log."""
        local = self.local
        if self.phase in (Phase.SYNCING, Phase.BROADCAST):
            if local.log.saved > self._acked:
                self._acked = local.log.saved
                local.outbox.send(self.leader, Ack(self._acked))
        elif local.staging:
            self._ack_snap(local.staging)

    def _ack_snap(self, staging: Staging) -> None:
        saved = (staging.chunks_saved, staging.log.saved)
        if saved != self._snap_acked:
            self._snap_acked = saved
            self.local.outbox.send(self.leader, SnapAck(staging.chunks_saved, staging.log.saved))

    # --- inputs in any phase

    def receive(self, sid: int, message: object, now: int) -> None:
        handler = LEGAL.get((self.phase, type(message)))
        if sid != self.leader:
            self.local.outbox.close(sid)
        elif handler is None:
            self.fail(f"unexpected {type(message).__name__} while {self.phase.value}")
        else:
            self._hear(now)
            try:
                handler(self, message)
            except RemoteProtocolError as error:
                self.fail(str(error))

    def _hear(self, now: int) -> None:
        self._heard = now
        if self.hearing.silence is not None and not self.hearing.is_cut_off:
            self.hearing.silence.hear(now)
            if self.hearing.doubts:
                self._update_doubts()

    def hear_bytes(self, sid: int, now: int) -> None:
        """The leader's pings wait behind a long message, so it would hear nothing from here.  The
        learner repeats its last answer meanwhile, which confirms no new round."""
        if sid != self.leader or self.phase in DISCOVERY:
            return
        self._hear(now)
        interval_ms = self.local.options.beat_ms
        if self.hearing.silence is not None:
            interval_ms = min(interval_ms, self.hearing.silence.pulse_ms)
        if now - self._answered_at >= interval_ms:
            self._answer_ping()

    def saved(self, now: int) -> None:
        """Send the messages that waited for the disk."""
        if self.phase is Phase.PROMISING:
            self.maybe_promise()
        elif self.phase is Phase.TAIL and self.local.staging is None:
            self._enter(Phase.BROADCAST)
        self.maybe_ack()
        if self._owes_joined and self.local.is_recorded:
            self._owes_joined = False
            self.local.outbox.send(self.leader, Joined())

    def on_ping(self, ping: Ping) -> None:
        local = self.local
        local.watch_disk(self._heard)
        local.inbox.add_ping(self.leader, ping)
        self._round = ping.round
        self._answer_ping()

    def _answer_ping(self) -> None:
        self._answered_at = self._heard
        if self.phase is Phase.BROADCAST:
            self.local.outbox.send(self.leader, self.local.make_ping(self._round))
        else:
            self.local.outbox.send(self.leader, Ping(self._round))

    def on_terms(self, terms: Terms) -> None:
        """A leader that says that it is cut off counts as silent from then on.  It may only be
        unable to receive, and then its pings would keep its learners for the whole syncLimit."""
        self.hearing.set_limit(terms.failover_ms, self._heard)
        self.keeps_clients = terms.keeps_clients and self.local.options.keeps_clients
        self.hearing.is_cut_off = terms.is_cut_off
        self._update_doubts()

    def on_successor(self, successor: Successor) -> None:
        """Only the successor is a candidate for a while, so it wins whatever its server id is."""
        local = self.local
        if successor.sid == local.me:
            local.resume_candidacy()
        else:
            local.suspend_candidacy(until=self._heard + local.options.hand_over_ms)
        self.fail(f"the leader hands over to server {successor.sid}")

    def on_replica_message(self, message: ReplicaMessage) -> None:
        self.local.inbox.add_replica_message(self.leader, message.data)

    def hear_looking(self, vote: Notification, again: bool) -> None:
        """Without this, a follower whose leader changed its mind waits for the whole initLimit.

        A leader that votes for another member in the same round has changed its mind, too. Losing
        schedule: {1, 2} are about to become {3}, which 2 and 3 know and 1 does not; 1 counts 2's
        first vote, for itself, and its own, and follows; by then 2 and 3 vote for 3, and wait for
        1's vote.
        """
        changed = again or vote.leader != vote.sid
        if changed and vote.sid == self.leader and self.phase in DISCOVERY:
            self.fail("the leader is looking for a leader itself")

    def link_down(self, sid: int) -> None:
        self.drop(sid, "the link to the leader was closed")

    def drop(self, sid: int, why: str = "") -> None:
        if sid == self.leader:
            self.fail(why)

    # --- timers

    def deadline(self) -> int:
        due = self._link_deadline()
        silence = self.hearing.silence
        if silence is None:
            return due
        return min(due, silence.deadline)

    def _link_deadline(self) -> int:
        silence = self._heard + self.local.options.sync_ms + 1
        if self._is_stalled:
            return self._stalled_at + self.local.options.beat_ms
        if self.phase is Phase.LINKING:
            return self._give_up_at
        if self.phase in DISCOVERY:
            return min(silence, self._give_up_at)
        return silence

    def handle_timer(self, now: int) -> None:
        self._maybe_resume(now)
        if self.hearing.silence is not None:
            self.hearing.silence.check(now)
        self._update_doubts()
        if self.phase in DISCOVERY and now >= self._give_up_at:
            self.fail(f"the leader did not answer in time ({self.phase.value})")
        elif self.phase is not Phase.LINKING and now - self._heard > self.local.options.sync_ms:
            self.fail("no message from the leader within syncLimit")

    def stood_still(self, now: int) -> None:
        """For less than syncLimit, the leader has not given up this member, either."""
        options = self.local.options
        if now - self._heard <= options.sync_ms:
            return
        self._heard = max(self._heard, now - options.sync_ms + options.beat_ms)
        self._stalled_at = now
        self._is_stalled = self.hearing.paused = True

    def _update_doubts(self) -> None:
        """Clients get no answer while another member may be taking over (C13)."""
        hearing = self.hearing
        doubts = hearing.silence is not None and hearing.silence.is_long
        if doubts and not hearing.doubts:
            self.local.outbox.warn(
                f"the leader, server {self.leader}, has been silent for failoverTimeout "
                f"({hearing.failover_ms} ms): clients wait until a leader is heard"
            )
        hearing.doubts = doubts
        hearing.paused = self._is_stalled or hearing.doubts or hearing.is_cut_off

    def _maybe_resume(self, now: int) -> None:
        grace_over = now >= self._stalled_at + self.local.options.beat_ms
        if self._is_stalled and grace_over:
            self._is_stalled = False
            if self._heard < self._stalled_at:
                self.fail("no message from the leader since this process stood still")

    # --- facts

    @property
    def role(self) -> Role:
        """A change of voters can turn an observer into a follower, and back."""
        local = self.local
        if local.voters.is_voter(local.me):
            return Role.FOLLOWING
        return Role.OBSERVING

    def carries(self, sid: int) -> bool:
        return self.phase is Phase.BROADCAST

    @property
    def keep_until(self) -> int | None:
        if self.keeps_clients:
            return self._heard + self.local.options.sync_ms
        return self._heard

    def time_return(self, now: int) -> None:
        took_ms = now - self._sync_since
        if self.role is Role.FOLLOWING:
            self.local.timings.follower_sync.add(took_ms)
        else:
            self.local.timings.observer_sync.add(took_ms)

    def count(self, counts: Counts) -> None:
        """Entries received from this leader since the synchronisation."""
        if self.phase is Phase.BROADCAST:
            log = self.local.log
            counts.received += log.last - self._target
            counts.commits_received += max(0, log.committed - self._target)


Handler = Callable[[Learning, Any], None]
_STREAM: Final = (Phase.SYNCING, Phase.TAIL, Phase.BROADCAST)
_LINKED: Final = [phase for phase in Phase if phase is not Phase.LINKING]

LEGAL: Final[dict[tuple[Phase, type], Handler]] = {
    (Phase.GREETING, LeaderInfo): Learning.on_leader_info,
    (Phase.PROMISED, Diff): Learning.on_diff,
    (Phase.PROMISED, Trunc): Learning.on_trunc,
    (Phase.PROMISED, SnapBegin): Learning.on_snap_begin,
    (Phase.SNAPSHOT, SnapChunk): Learning.on_snap_chunk,
    (Phase.SNAPSHOT, SnapEnd): Learning.on_snap_end,
    **{(phase, Propose): Learning.on_propose for phase in _STREAM},
    **{(phase, Commit): Learning.on_commit for phase in _STREAM},
    **{(phase, ReplicaMessage): Learning.on_replica_message for phase in _STREAM},
    (Phase.BROADCAST, UpToDate): Learning.on_up_to_date,
    **{(phase, Ping): Learning.on_ping for phase in _LINKED},
    **{(phase, Terms): Learning.on_terms for phase in _LINKED},
    **{(phase, Successor): Learning.on_successor for phase in _LINKED},
}
"""(phase, message) -> handler; any other message ends the link."""
