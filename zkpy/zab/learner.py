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
from zkpy.zab.member import Member, Staging
from zkpy.zab.origin import origin_of
from zkpy.zab.quorum import VoterSet
from zkpy.zab.role import ActiveRole
from zkpy.zab.silence import Hearing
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

    def __init__(self, member: Member, leader: int, now: int) -> None:
        super().__init__(member, Hearing())
        self.leader = leader
        self.phase = Phase.LINKING
        self.cluster_id = NO_CLUSTER
        self.standing = member.standing
        """As sent in FOLLOWERINFO."""
        self.founding = False
        """As received in LEADERINFO: no configuration is in force yet."""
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
        self._give_up_at = now + member.options.tick_ms * member.options.connect_ticks

    def _enter(self, phase: Phase) -> None:
        assert (self.phase, phase) in MOVES, f"from {self.phase} to {phase}"
        self.phase = phase

    # --- discovery: promise the epoch of the leader

    def link_up(self, sid: int, now: int) -> None:
        """FollowerSendFOLLOWERINFO."""
        if sid != self.leader:
            return
        member = self.member
        self._enter(Phase.GREETING)
        self._heard = now
        self._give_up_at = now + member.options.init_ms
        info = FollowerInfo(member.accepted_epoch, self.standing, member.cluster_id)
        member.send(self.leader, info)

    def on_leader_info(self, info: LeaderInfo) -> None:
        """FollowerProcessLEADERINFO."""
        refusal = self._refusal(info)
        if refusal:
            self.fail(refusal)
            return
        self.epoch, self.cluster_id, self.founding = info.epoch, info.cluster_id, info.founding
        self._fresh = info.epoch > self.member.accepted_epoch
        self._record_promise(info)
        self._enter(Phase.PROMISING)
        self.maybe_promise()

    def _refusal(self, info: LeaderInfo) -> str | None:
        member = self.member
        same = info.cluster_id == member.cluster_id
        if self.standing is Standing.BLANK or (self.standing is Standing.FOUNDING and not same):
            if info.founding and not member.may_found:
                return "the leader founds a new ensemble, but a member with data has answered"
            wanted = member.restores if info.founding else member.origin
            if (wanted or info.founding) and wanted != origin_of(info.cluster_id):
                return "the leader's data is not that of the backup that was restored"
            return None
        if not same and member.cluster_id != NO_CLUSTER:
            return "the leader belongs to another ensemble"
        if info.epoch < member.accepted_epoch:
            return "the leader's epoch is older than one that this server has promised"
        return None

    def _record_promise(self, info: LeaderInfo) -> None:
        """Record the promise of an epoch if it counts; other members' promises matter to no
        leader."""
        member = self.member
        if info.founding and self.standing in FOUNDERS:
            epoch = max(info.epoch, member.accepted_epoch)
            member.write_identity(cluster_id=info.cluster_id, founding=True, accepted_epoch=epoch)
        elif self._fresh and member.cluster_id == info.cluster_id:
            member.write_identity(accepted_epoch=info.epoch)

    def maybe_promise(self) -> None:
        """The learner's settings and ACKEPOCH, once the promise is durable (D2)."""
        member = self.member
        if not member.is_recorded:
            return
        self._enter(Phase.PROMISED)
        options = member.options
        member.send(self.leader, Terms(options.failover_ms, options.keeps_clients, False))
        member.send(self.leader, AckEpoch(self._fresh, self._marks(), member.window.last))

    def _marks(self) -> list[tuple[int, int]]:
        if self.member.wants_snapshot:
            return []
        window = self.member.window
        marks = window.ends_of_epochs(window.committed)
        return marks[: MARKS_MAX - 1] + marks[MARKS_MAX - 1 :][-1:]

    # --- synchronisation: take the leader's history

    def on_diff(self, diff: Diff) -> None:
        """FollowerProcessDIFF."""
        if diff.zxid != self.member.window.last or diff.chain != self.member.window.chain:
            raise RemoteProtocolError("the leader sent a DIFF that does not continue this log")
        self.member.become_joiner(self.cluster_id)
        self._follow_to(diff.target)

    def on_trunc(self, trunc: Trunc) -> None:
        """FollowerProcessTRUNC. Committed entries are never cut: that would lose data (D12)."""
        window = self.member.window
        if trunc.zxid < window.committed:
            self.member.halt = (
                f"the leader asked to cut the log at {zxids.show(trunc.zxid)}, although it is "
                f"committed up to {zxids.show(window.committed)}: stopping to keep these writes"
            )
            self.fail("the leader asked to cut committed entries")
        elif window.chain_at(trunc.zxid) != trunc.chain:
            self.member.wants_snapshot = True
            raise RemoteProtocolError("the leader asked to cut the log where the two logs differ")
        else:
            self.member.become_joiner(self.cluster_id)
            self.member.truncate(trunc.zxid)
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
        self.member.become_joiner(self.cluster_id)
        self._enter(Phase.SNAPSHOT)
        self._sync_since = self._heard
        self._target = snap.target
        window = Window(snap.zxid, snap.chain, bytes_max=self.member.options.window_bytes_max)
        self.member.begin_staging(window, voters, snap.target)

    def on_snap_chunk(self, chunk: SnapChunk) -> None:
        self.member.stage_chunk(chunk.data)

    def on_snap_end(self, end: SnapEnd) -> None:
        self._enter(Phase.TAIL)
        self.member.stage_end(end.digest)
        self.maybe_adopt()

    def snap_loaded(self) -> None:
        if self.member.staging:
            self.member.staging.loaded = True
            self.maybe_adopt()

    def maybe_adopt(self) -> None:
        """Adopt the new generation, by one record, once snapshot and tail are complete."""
        staging = self.member.staging
        if self.phase is not Phase.TAIL or staging is None or staging.adopting:
            return
        if staging.loaded and staging.window.last >= self._target:
            self.member.adopt()

    def _maybe_finish(self) -> None:
        if self.phase is Phase.SYNCING and self.member.window.last >= self._target:
            self._enter(Phase.BROADCAST)

    def on_up_to_date(self, message: UpToDate) -> None:
        """FollowerProcessUPTODATE: serve. A learner that did not count becomes a full member."""
        self.serving = True
        if self.standing is Standing.MEMBER:
            return
        member = self.member
        if member.standing is not Standing.MEMBER:
            epoch = max(self.epoch, member.accepted_epoch)
            member.write_identity(cluster_id=self.cluster_id, founding=False, accepted_epoch=epoch)
        self._owes_joined = True
        self.saved(self._heard)

    # --- broadcast: store, acknowledge and commit

    def on_propose(self, message: Propose) -> None:
        """FollowerProcessPROPOSAL, for a whole batch. It is acknowledged when it is durable."""
        member = self.member
        member.append_received(message.entries)
        log = member.staging.window if member.staging else member.window
        if log.chain != message.chain:
            member.wants_snapshot = True
            raise RemoteProtocolError("the chain of the log differs from the leader's")
        self._maybe_finish()
        self.on_commit(message)
        self.maybe_adopt()

    def on_commit(self, message: Commit | Propose) -> None:
        """FollowerProcessCOMMIT.  A proposal carries the latest commit, too."""
        member = self.member
        log = member.staging.window if member.staging else member.window
        if message.committed > log.last:
            raise RemoteProtocolError("the leader committed an entry that it has not sent")
        member.commit(message.committed)
        if message.digest_zxid > log.applied:
            digests = member.staging.digests if member.staging else member.digests
            digests[message.digest_zxid] = message.digest

    def maybe_ack(self) -> None:
        """ACK all durable entries, which are part of the leader's log."""
        member = self.member
        if self.phase in (Phase.SYNCING, Phase.BROADCAST):
            if member.window.saved > self._acked:
                self._acked = member.window.saved
                member.send(self.leader, Ack(self._acked))
        elif member.staging:
            self._ack_snap(member.staging)

    def _ack_snap(self, staging: Staging) -> None:
        progress = (staging.chunks_saved, staging.window.saved)
        if progress != self._snap_acked:
            self._snap_acked = progress
            self.member.send(self.leader, SnapAck(*progress))

    # --- inputs in any phase

    def receive(self, sid: int, message: object, now: int) -> None:
        handler = LEGAL.get((self.phase, type(message)))
        if sid != self.leader:
            self.member.close(sid)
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
                self._judge_leader()

    def hear_bytes(self, sid: int, now: int) -> None:
        """The leader's pings wait behind a long message, so it would hear nothing from here.  The
        learner repeats its last answer meanwhile, which confirms no new round."""
        if sid != self.leader or self.phase in DISCOVERY:
            return
        self._hear(now)
        interval_ms = self.member.options.beat_ms
        if self.hearing.silence is not None:
            interval_ms = min(interval_ms, self.hearing.silence.pulse_ms)
        if now - self._answered_at >= interval_ms:
            self._answer_ping()

    def saved(self, now: int) -> None:
        """Send the messages that waited for the disk."""
        if self.phase is Phase.PROMISING:
            self.maybe_promise()
        elif self.phase is Phase.TAIL and self.member.staging is None:
            self._enter(Phase.BROADCAST)
        self.maybe_ack()
        if self._owes_joined and self.member.is_recorded:
            self._owes_joined = False
            self.member.send(self.leader, Joined())

    def on_ping(self, ping: Ping) -> None:
        member = self.member
        member.watch_disk(self._heard)
        member.pings.append((self.leader, ping))
        self._round = ping.round
        self._answer_ping()

    def _answer_ping(self) -> None:
        self._answered_at = self._heard
        if self.phase is Phase.BROADCAST:
            self.member.send(self.leader, self.member.make_ping(self._round))
        else:
            self.member.send(self.leader, Ping(self._round))

    def on_terms(self, terms: Terms) -> None:
        """A leader that says that it is cut off counts as silent from then on.  It may only be
        unable to receive, and then its pings would keep its learners for the whole syncLimit."""
        self.hearing.set_limit(terms.failover_ms, self._heard)
        self.keeps_clients = terms.keeps_clients and self.member.options.keeps_clients
        self.hearing.is_cut_off = terms.is_cut_off
        self._judge_leader()

    def on_successor(self, successor: Successor) -> None:
        """Only the successor is a candidate for a while, so it wins whatever its server id is."""
        member = self.member
        is_chosen = successor.sid == member.me
        member.back_at = 0 if is_chosen else self._heard + member.options.hand_over_ms
        self.fail(f"the leader hands over to server {successor.sid}")

    def on_replica_message(self, message: ReplicaMessage) -> None:
        self.member.replica_messages.append((self.leader, message.data))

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
        due, silence = self._link_deadline(), self.hearing.silence
        return due if silence is None else min(due, silence.deadline)

    def _link_deadline(self) -> int:
        silence = self._heard + self.member.options.sync_ms + 1
        if self._is_stalled:
            return self._stalled_at + self.member.options.beat_ms
        if self.phase is Phase.LINKING:
            return self._give_up_at
        return min(silence, self._give_up_at) if self.phase in DISCOVERY else silence

    def handle_timer(self, now: int) -> None:
        self._maybe_resume(now)
        if self.hearing.silence is not None:
            self.hearing.silence.look(now)
        self._judge_leader()
        if self.phase in DISCOVERY and now >= self._give_up_at:
            self.fail(f"the leader did not answer in time ({self.phase.value})")
        elif self.phase is not Phase.LINKING and now - self._heard > self.member.options.sync_ms:
            self.fail("no message from the leader within syncLimit")

    def stood_still(self, now: int) -> None:
        """For less than syncLimit, the leader has not given up this member, either."""
        options = self.member.options
        if now - self._heard <= options.sync_ms:
            return
        self._heard = max(self._heard, now - options.sync_ms + options.beat_ms)
        self._stalled_at = now
        self._is_stalled = self.hearing.paused = True

    def _judge_leader(self) -> None:
        """Clients get no answer while another member may be taking over (C13)."""
        hearing = self.hearing
        doubts = hearing.silence is not None and hearing.silence.is_long
        if doubts and not hearing.doubts:
            self.member.warning = (
                f"the leader, server {self.leader}, has been silent for failoverTimeout "
                f"({hearing.failover_ms} ms): clients wait until a leader is heard"
            )
        hearing.doubts = doubts
        hearing.paused = self._is_stalled or hearing.doubts or hearing.is_cut_off

    def _maybe_resume(self, now: int) -> None:
        grace_over = now >= self._stalled_at + self.member.options.beat_ms
        if self._is_stalled and grace_over:
            self._is_stalled = False
            if self._heard < self._stalled_at:
                self.fail("no message from the leader since this process stood still")

    # --- facts

    @property
    def role(self) -> Role:
        """A change of voters can turn an observer into a follower, and back."""
        member = self.member
        return Role.FOLLOWING if member.voters.is_voter(member.me) else Role.OBSERVING

    def carries(self, sid: int) -> bool:
        return self.phase is Phase.BROADCAST

    @property
    def keep_until(self) -> int | None:
        return self._heard + self.member.options.sync_ms if self.keeps_clients else self._heard

    def time_return(self, now: int) -> None:
        timings, follows = self.member.timings, self.role is Role.FOLLOWING
        (timings.follower_sync if follows else timings.observer_sync).add(now - self._sync_since)

    def count(self, counts: Counts) -> None:
        """Entries received from this leader since the synchronisation."""
        if self.phase is Phase.BROADCAST:
            window = self.member.window
            counts.received += window.last - self._target
            counts.told += max(0, window.committed - self._target)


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
