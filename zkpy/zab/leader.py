"""Leading: discovery, synchronisation, broadcast.

    phase        until                                              then
    DISCOVERY    a quorum of trusted voters has promised epoch e    append EPOCH (e,1)
    SYNC         a quorum has (e,1), and so all before it, durable  established
    BROADCAST    the quorum falls silent, or a later epoch is met   gives up

A new epoch is an entry in the log, whose zxid is (e,1). The leader appends it as the last act of
synchronisation: its ACK is ACK-NEWLEADER, and its commit commits the whole history before it. So
the epoch of the last entry is the current epoch: no second number has to be kept in step with the
log on disk, the order of writes that rule D3 asks for is the order of the log, and a vote compares
one number.

The file follows the three phases, and ends with the inputs and timers that drive them.
"""

import struct
from collections.abc import Callable
from enum import Enum
from typing import Any, Final

from zkpy.base import zxid as zxids
from zkpy.base.effects import EntryKind
from zkpy.base.flow import Flow
from zkpy.wire.peer import (
    NO_CLUSTER,
    Ack,
    AckEpoch,
    Diff,
    FollowerInfo,
    Joined,
    LeaderInfo,
    Notification,
    Ping,
    ReplicaMessage,
    Role,
    SnapAck,
    Standing,
    Terms,
    Trunc,
    UpToDate,
)
from zkpy.zab.batches import Batches
from zkpy.zab.counts import Counts
from zkpy.zab.founding import Founding, is_late_copy, may_join
from zkpy.zab.hand_over import HandOver
from zkpy.zab.leader_metrics import LeaderMetrics
from zkpy.zab.member import CONFIG, Member
from zkpy.zab.progress import Progress, Stage, trusted
from zkpy.zab.quorum import Members, VoterSet
from zkpy.zab.role import ActiveRole
from zkpy.zab.rounds import Rounds
from zkpy.zab.standing import FOUNDERS, RECORDED
from zkpy.zab.stream import Stream
from zkpy.zab.sync import Way, plan_sync

_SID: Final = struct.Struct(">q")


class Phase(Enum):
    DISCOVERY = "discovery"
    SYNC = "synchronisation"
    BROADCAST = "broadcast"


MOVES: Final[dict[tuple[Phase, Phase], str]] = {
    (Phase.DISCOVERY, Phase.SYNC): "a quorum has promised the epoch",
    (Phase.SYNC, Phase.BROADCAST): "a quorum has the entry (e,1) durable",
}
"""(from, to) -> cause."""


class Leading(ActiveRole):
    """One leadership, from the decision of the election until the leader gives up."""

    def __init__(self, local: Member, now: int) -> None:
        self.progress: dict[int, Progress] = {}
        self.rounds = Rounds(local, self.progress, now)
        super().__init__(local, self.rounds)
        options = local.options
        self.log = local.log
        self.phase = Phase.DISCOVERY
        self.cluster_id = local.cluster_id
        self.promises: set[int] = set()
        """Members that promised this epoch to this leader; a promise outlives its link."""
        self.history_last = zxids.NONE
        """Last entry before (e,1)."""
        self.epoch_exhausted = False
        """The epoch has no zxid left."""
        self.voted_out = False
        """The committed voter set leaves this member out."""
        self.keeps_clients = options.keeps_clients
        self._snapshots: list[int] = []
        """Learners whose snapshot begins at the end of this pass."""
        self._unproven: dict[int, None] = {}
        """Learners that have all entries and are not trusted yet."""
        self._give_up_at = now + options.init_ms
        self._check_at = now + options.beat_ms
        self._release_at = 0
        """When the waiting proposals are released."""
        self.batches = Batches(options.batch_ms)
        self.stream = Stream(local, self.progress, self.rounds)
        self.founding = Founding(local, self.progress, now)
        self.hand_over = HandOver(local, self.progress)
        self.metrics = LeaderMetrics(local, self.progress)

    def _enter(self, phase: Phase) -> None:
        assert (self.phase, phase) in MOVES, f"from {self.phase} to {phase}"
        self.phase = phase

    # --- discovery: a quorum promises a new epoch

    def on_follower_info(self, sid: int, info: FollowerInfo, now: int) -> None:
        """LeaderProcessFOLLOWERINFO."""
        local = self.local
        local.maybe_veto(info.standing, info.cluster_id)
        local.record_promise_of_other(info.accepted_epoch)
        flow = Flow(local.options.inflight_bytes_max)
        progress = Progress(info.accepted_epoch, info.standing, info.cluster_id, now, flow)
        progress.last_at_call = self.log.last
        self.progress[sid] = progress
        if not self.epoch:
            self.maybe_choose_epoch(now)
            return
        self.update_trust(progress)
        if not may_join(progress, self.cluster_id):
            self.drop(sid)
        elif info.accepted_epoch > self.epoch and not is_late_copy(progress, self.cluster_id):
            self._meet_later_epoch(sid, progress, now)
        else:
            self.maybe_send_leader_info()

    def update_trust(self, progress: Progress) -> None:
        """Decide whether this learner is trusted, once the ensemble is known."""
        is_same_ensemble = self.cluster_id != NO_CLUSTER and progress.cluster_id == self.cluster_id
        is_kin = is_same_ensemble and progress.standing in RECORDED
        is_founder = self.founding.is_open and progress.standing in FOUNDERS
        progress.is_trusted = is_kin or is_founder
        progress.has_joined = is_same_ensemble and progress.standing == Standing.MEMBER

    def _meet_later_epoch(self, sid: int, progress: Progress, now: int) -> None:
        """A learner that has promised a later epoch can never join this one: lead a later epoch
        instead.

        At most once in a while, since a member that makes such promises again and again must not
        keep the ensemble from working.
        """
        local = self.local
        if progress.is_trusted and now >= local.yield_at:
            local.record_yield(now)
            self.fail("a member has promised a later epoch")
        else:
            self.drop(sid)

    def maybe_choose_epoch(self, now: int) -> None:
        """WaitForEpoch: choose an epoch once a quorum of learners of its ensemble has called."""
        local = self.local
        kin = self.founding.find_kin(self.cluster_id)
        if local.lacks_backup:
            self.fail("another server has restored data, so no empty ensemble is founded")
        elif local.voters.won(kin):
            self._choose_epoch(self.cluster_id)
        elif self.founding.may_begin(kin, now):
            self._choose_epoch(self.founding.begin())
        elif self.founding.is_vetoed:
            self.fail("a member with data answered, so no new ensemble is founded")

    def _choose_epoch(self, cluster_id: bytes) -> None:
        local = self.local
        self.cluster_id = cluster_id
        self.epoch = max(local.highest_epoch, local.accepted_epoch) + 1
        alone = local.voters.alone(local.me)
        founding = not alone and (self.founding.is_open or local.standing is Standing.FOUNDING)
        local.write_identity(cluster_id=cluster_id, founding=founding, accepted_epoch=self.epoch)
        for sid, progress in list(self.progress.items()):
            self.update_trust(progress)
            if not may_join(progress, self.cluster_id):
                self.drop(sid)
        if alone and not local.voters.decided:
            # There is one disk, written in order: no member can hear of the epoch before it is
            # durable. After a change of voters, the promise waits for the disk all the same. If a
            # crash lost it, a former voter that still stands could open this epoch again (A7).
            self._promise(local.me)

    def maybe_send_leader_info(self) -> None:
        """LEADERINFO(e), once the leader's own promise of e is durable (D2)."""
        if not self.progress or not self.epoch or not self.local.is_recorded:
            return
        for sid, progress in self.progress.items():
            if progress.stage is Stage.CALLED:
                progress.enter(Stage.OFFERED)
                self.local.outbox.send(
                    sid, LeaderInfo(self.epoch, self.cluster_id, self.founding.is_open)
                )

    def on_ack_epoch(self, sid: int, ack: AckEpoch, now: int) -> None:
        """LeaderProcessACKEPOCH."""
        progress = self.progress[sid]
        progress.enter(Stage.PROMISED)
        progress.marks = ack.marks
        if progress.is_trusted and self.local.voters.is_voter(sid) and self._is_ahead(ack.last):
            # This check gives A6 and A9, not the election. It covers each promise that can be part
            # of the quorum. An observer, a removed voter or a member that comes to be repaired
            # cannot be elected, so its longer log would make one leader after another resign.
            self.fail("a voter has a longer log")
            return
        if progress.is_trusted and ack.fresh:
            self._promise(sid)
        self.maybe_synchronise(sid, progress)

    def _is_ahead(self, last: int) -> bool:
        if self.phase is Phase.BROADCAST:
            return False
        if zxids.epoch_of(last) >= self.epoch:
            return False
        if self.phase is Phase.DISCOVERY:
            return last > self.log.last
        return last > self.history_last

    def _promise(self, sid: int) -> None:
        self.promises.add(sid)
        if self.phase is Phase.DISCOVERY and self.local.voters.won(self.promises):
            self._open_epoch()

    def _open_epoch(self) -> None:
        """Append (e,1), which ends the history that a quorum must have, every entry of it."""
        log = self.log
        self._enter(Phase.SYNC)
        self.history_last = log.last
        data = self.cluster_id + _SID.pack(self.local.me)
        log.append(zxids.first_of(self.epoch), int(EntryKind.EPOCH), data)
        if self.local.voters.alone(self.local.me):
            self._advance_voters()
        for sid, progress in list(self.progress.items()):
            self.maybe_synchronise(sid, progress)

    # --- synchronisation: the learners get the leader's history

    def maybe_synchronise(self, sid: int, progress: Progress) -> None:
        """LeaderSyncFollower. Untrusted learners wait until the leader is established.

        Losing schedule otherwise: A and S acknowledged w, S's log is damaged, B leads without w. B
        sends S its own log, then S restarts, apparently sound, and {B, S} is a quorum that never
        heard of w (D5: synchronised by a leader that was established without it).
        """
        if progress.stage is not Stage.PROMISED or self.phase is Phase.DISCOVERY:
            return
        if not progress.is_trusted and self.phase is not Phase.BROADCAST:
            return
        self.log.release()  # the learner will want all entries
        plan = plan_sync(progress.marks, self.log)
        progress.target = self.log.last
        if plan.way is Way.SNAP:
            progress.enter(Stage.SNAPSHOT)
            self._snapshots.append(sid)
        else:
            if plan.way is Way.DIFF:
                self.local.outbox.send(sid, Diff(plan.zxid, plan.chain, progress.target))
            else:
                self.local.outbox.send(sid, Trunc(plan.zxid, plan.chain, progress.target))
            progress.enter(Stage.STREAMING)
            progress.sent = plan.zxid
        self.metrics.count_synchronisation(progress.stage)

    def on_snap_ack(self, sid: int, ack: SnapAck, now: int) -> None:
        progress = self.progress[sid]
        if not progress.chunks_acked <= ack.chunks < len(progress.chunk_ends):
            self.drop(sid)
            return
        progress.chunks_acked = ack.chunks
        progress.flow.acknowledge(ack.zxid, now)
        self._extend_init_limit(now)

    def _extend_init_limit(self, now: int) -> None:
        """A member that advances through a big snapshot or a long DIFF is no reason to resign."""
        self._give_up_at = max(self._give_up_at, now + self.local.options.sync_ms)

    def _establish(self) -> None:
        """A quorum has (e,1), and so the whole history: `maybe_commit` has committed it."""
        self._enter(Phase.BROADCAST)
        self.founding.close()
        for sid, progress in list(self.progress.items()):
            self.maybe_synchronise(sid, progress)
            self.maybe_send_up_to_date(sid, progress)

    def _end_founding(self) -> None:
        """Once the voter set is committed, the ensemble can only be resumed.

        This does not happen with (e,1), which a founder may leave behind for another founding.
        Losing schedule otherwise: L hears that F has (e,1), becomes a member by that, and stands
        still; F and G found another ensemble, which L can never join.
        """
        local = self.local
        committed = 0 < local.voters.version <= self.log.committed
        if committed and local.standing is Standing.FOUNDING:
            local.write_identity(founding=False)
            for sid, progress in list(self.progress.items()):
                self.maybe_send_up_to_date(sid, progress)

    def maybe_send_up_to_date(self, sid: int, progress: Progress) -> None:
        """UPTODATE, with the leader's commit level (not the learner's).

        The entries that were committed during the synchronisation are sent first.  Otherwise the
        learner would claim to serve while each new session waits for them."""
        if progress.up_to_date or self.phase is not Phase.BROADCAST:
            return
        if self.local.standing is Standing.FOUNDING:
            return
        if progress.sent < self.log.committed:
            return
        if progress.stage is not Stage.STREAMING or progress.acked < progress.target:
            return
        if not self._is_proven(progress):
            self._wait_for_proof(sid, progress)
            return
        self._unproven.pop(sid, None)
        progress.up_to_date = True
        self.local.outbox.send(sid, UpToDate(self.log.committed))
        # With this ping, the learner's answer need not wait for the next round.
        self.local.outbox.send(sid, self.local.make_ping(self.rounds.round))

    def _is_proven(self, progress: Progress) -> bool:
        """Whether an untrusted learner may become a member: an entry that was proposed
        after it had called is committed without it.

        If no client writes, the leader proposes a PROOF entry, which changes nothing. UPTODATE
        waits for this, since it makes the learner record that it counts. Losing schedule otherwise:
        L leads epoch 1 and hears no member, for less than syncLimit; N and W establish epoch 2 and
        acknowledge w; W is wiped, forgets its promise, and reaches L only: L and W commit beside N,
        and w is on N alone. With the proof: the members that acknowledged it had promised no later
        epoch, so every later leader that counts one of them has the proof and all entries before
        it, or gives up.
        """
        return progress.is_trusted or self.log.committed > progress.last_at_call

    def _wait_for_proof(self, sid: int, progress: Progress) -> None:
        self._unproven[sid] = None
        if self.log.last == progress.last_at_call and not self.epoch_exhausted:
            self.propose(int(EntryKind.PROOF), b"")

    def on_joined(self, sid: int, _joined: Joined, _now: int) -> None:
        """The learner was synchronised by a leader that led without it, so it is trusted from
        here on."""
        progress = self.progress[sid]
        if not progress.up_to_date:
            self.drop(sid)
            return
        progress.is_trusted = True
        progress.has_joined = True
        self.maybe_commit()

    def maybe_serve(self) -> None:
        """Serve once established, with a quorum that has joined, so that no write depends on a
        founding."""
        local = self.local
        voters = local.voters
        if self.phase is not Phase.BROADCAST or self.failed or self.epoch_exhausted:
            return
        if self.hand_over.until is not None:
            return
        if local.log.ready < zxids.first_of(self.epoch):
            # The other disks were much quicker: the history is committed, but not applied here. A
            # request checked against less than the whole log could be let through wrongly.
            return
        if not 0 < voters.version <= local.log.committed:
            return
        joined = {sid for sid, progress in self.progress.items() if progress.has_joined}
        if local.durable is not None and not local.durable.founding:
            joined.add(local.me)
        if not voters.won(joined) or not self.founding.is_only_ensemble(joined):
            return
        if self.founding.lacks_permit:
            local.hold_permit()  # the majority in its files has joined, and is not needed again
        self.serving = True

    # --- broadcast: propose, and commit what a quorum has

    def propose(self, kind: int, data: bytes) -> int:
        zxid = self.local.append_own(kind, data)
        if zxid & zxids.COUNTER_MAX >= self.local.options.epoch_entries_max:
            self.exhaust_epoch()
        return zxid

    def exhaust_epoch(self) -> None:
        """The epoch has no zxids left: once all entries are committed, lead a new one."""
        self.epoch_exhausted = True
        self.serving = False

    def begin_hand_over(self, successor: int | None, why: str, now: int) -> None:
        """Propose nothing more, unless there is no such successor."""
        if self.hand_over.is_possible(successor):
            self.hand_over.begin(successor, why, now)
            self.serving = False

    def release_batch(self, now: int) -> None:
        """Send new proposals to the disk and the learners, unless they wait to form a batch."""
        log = self.log
        committed = log.committed >= log.due
        self.batches.is_quorum_far = self.rounds.is_quorum_far
        self._release_at = self.batches.schedule_release(log.gathered, committed, now)
        if self._release_at <= now or self.voted_out or self.hand_over.why_resigning:
            log.release()
        if self.hand_over.until is not None and not self.hand_over.why_resigning:
            log.release()
            self.hand_over.maybe_step_down(self.hand_over.until, now)

    def flush(self, digest_zxid: int, digest: int, now: int) -> list[int]:
        """Send frames to all learners; returns those that need a snapshot, to be begun now."""
        if self.rounds.wanted > self.rounds.round:
            self.rounds.begin()
        snapshots, self._snapshots = self._snapshots, []
        for sid in snapshots:
            self.stream.begin_snapshot(sid)
        is_last = self.voted_out or self.hand_over.why_resigning is not None
        for sid in self.stream.send(digest_zxid, digest, is_last, now):
            self.local.outbox.warn(
                f"server {sid} is too far behind and needs a snapshot; its clients must connect "
                "again: check its disk, network and load"
            )
            self.drop(sid)
        self.stream.trim()
        if self.epoch_exhausted and self.log.committed == self.log.last:
            self.fail("the epoch has no zxids left")
        elif self.voted_out and self.log.applied >= self.local.voters.version:
            # Not earlier: this very pass answers the change and tells the learners.
            self.fail("no longer a voter")
        elif self.hand_over.why_resigning:
            self.fail(self.hand_over.why_resigning)
        return snapshots

    def on_ack(self, sid: int, ack: Ack, now: int) -> None:
        """LeaderProcessACK, and of (e,1) LeaderProcessACKLD."""
        progress = self.progress[sid]
        if ack.zxid > progress.sent or ack.zxid < progress.acked:
            self.drop(sid)
            return
        if self.phase is Phase.SYNC:
            self._extend_init_limit(now)
        progress.acked = ack.zxid
        progress.flow.acknowledge(ack.zxid, now)
        if progress.stopwatch is not None:
            progress.stopwatch.arrived(ack.zxid, now)
        self.maybe_commit()
        self.metrics.quorum_stopwatch.arrived(self.log.committed, now)
        self.maybe_send_up_to_date(sid, progress)

    def maybe_commit(self) -> None:
        """Commit the greatest zxid of this epoch that a quorum has durable.

        An entry of an earlier epoch is not enough: a later leader without it can still be elected,
        unless an entry of this epoch stands behind it.
        """
        local = self.local
        log = self.log
        acks = {sid: progress.acked for sid, progress in trusted(self.progress)}
        acks[local.me] = log.saved
        agreed = local.voters.agreed(acks)
        if agreed > log.committed and agreed >= zxids.first_of(self.epoch):
            local.commit(agreed)
            if self.phase is Phase.SYNC:
                self._establish()
            self._advance_voters()
            self._end_founding()
            for sid in list(self._unproven):
                self.maybe_send_up_to_date(sid, self.progress[sid])
        if not self.serving:
            self.maybe_serve()

    def may_change_voters(self, new: Members) -> bool:
        """Whether no change is under way, and up-to-date members are a quorum of the new voters.

        Otherwise the ensemble could end up waiting for members that are not trusted yet.
        """
        if not self.serving or self.voted_out:
            return False
        voters = self.local.voters
        if voters.joint or voters.version > self.log.committed:
            return False
        up_to_date = {self.local.me}
        for sid, progress in self.progress.items():
            if progress.has_joined and progress.up_to_date:
                up_to_date.add(sid)
        return VoterSet(new).won(up_to_date)

    def _advance_voters(self) -> None:
        """Put a founding's voter set into the log, or the final set that follows a committed joint
        one."""
        local = self.local
        voters = local.voters
        if self.epoch_exhausted or voters.version > local.log.committed:
            return
        if voters.version == 0:
            self.propose(CONFIG, voters.encode())
        elif voters.joint:
            self.propose(CONFIG, voters.leave().encode())
        elif not voters.is_voter(local.me):
            self.voted_out = True

    # --- inputs

    def receive(self, sid: int, message: object, now: int) -> None:
        progress = self.progress.get(sid)
        stage = progress.stage if progress else None
        handler = LEGAL.get((stage, type(message)))
        if handler is None:
            self.drop(sid)
            return
        if progress:
            progress.heard = now
        handler(self, sid, message, now)

    def hear_bytes(self, sid: int, now: int) -> None:
        progress = self.progress.get(sid)
        if progress is not None:
            progress.heard = now

    def on_ping(self, sid: int, ping: Ping, now: int) -> None:
        if not self.rounds.take_answer(sid, ping, now):
            self.drop(sid)

    def on_terms(self, sid: int, terms: Terms, now: int) -> None:
        self.progress[sid].failover_ms = terms.failover_ms
        self.rounds.agree_on_terms(now)

    def on_replica_message(self, sid: int, message: ReplicaMessage, now: int) -> None:
        self.local.inbox.add_replica_message(sid, message.data)

    def saved(self, now: int) -> None:
        if self.phase is Phase.DISCOVERY:
            if self.epoch and self.local.is_recorded:
                self._promise(self.local.me)
        else:
            self.metrics.own_stopwatch.arrived(self.log.saved, now)
            self.maybe_commit()
            self.metrics.quorum_stopwatch.arrived(self.log.committed, now)
        self.maybe_send_leader_info()

    def hear_looking(self, vote: Notification, again: bool) -> None:
        """A supporter that changed its mind will not complete the quorum (ZOOKEEPER-3109).

        An established leader that has lost its quorum must not call back the voters that left."""
        local = self.local
        if not again or not local.voters.is_voter(vote.sid):
            return
        if self.phase is Phase.BROADCAST:
            if self.rounds.is_cut_off:
                self.fail("no answer from a quorum within failoverTimeout")
        elif not local.voters.won([local.me, *local.outbox.links]):
            self.fail("a follower is looking for a leader again")

    def link_down(self, sid: int) -> None:
        self.progress.pop(sid, None)
        self._unproven.pop(sid, None)
        if sid in self._snapshots:
            self._snapshots.remove(sid)

    def drop(self, sid: int, why: str = "") -> None:
        self.local.outbox.close(sid)
        self.link_down(sid)

    # --- timers

    def deadline(self) -> int:
        due = self._check_at
        if self.phase is not Phase.BROADCAST:
            due = min(due, self._give_up_at)
            if self.founding.due is not None and not self.epoch:
                due = min(due, self.founding.due)
        elif self.log.gathered > 0:
            due = min(due, self._release_at)
        if self.hand_over.until is not None:
            due = min(due, self.hand_over.until)
        silence = self.rounds.silence
        if silence is not None:
            due = min(due, min(self.rounds.pulse_at, silence.deadline))  # fast only for two
        return due

    def handle_timer(self, now: int) -> None:
        if not self.epoch:
            self.founding.handle_timer(now)
            self.maybe_choose_epoch(now)
        if self.phase is not Phase.BROADCAST and now >= self._give_up_at:
            self.fail("no quorum within initLimit")
        elif now >= self._check_at:
            self.beat(now)
        if not self.failed:
            self.rounds.watch_quorum(now, is_established=self.phase is Phase.BROADCAST)
        self.release_batch(now)

    def beat(self, now: int) -> None:
        """Every half tick: check that a quorum answers, then ask again.

        This server's own disk has to answer, too, if the others go on without it: entries that it
        lacks are held in memory, and soon no more would be applied. If the others cannot go on
        either, no other leader could do better.
        """
        local = self.local
        if local.disk_watch.hangs and self.log.committed > self.log.saved:
            self.fail("this server's disk has written nothing within syncLimit")
            return
        self.hand_over.resign_if_slow(self.metrics.own_stopwatch.last_ms, now)
        silent_before = now - self.local.options.sync_ms
        linked = [sid for sid, _ in trusted(self.progress)]
        for sid, progress in list(self.progress.items()):
            if progress.heard < silent_before:
                self.drop(sid)
        if self.phase is Phase.BROADCAST and self.rounds.heard_by_quorum(now) < silent_before:
            if local.voters.won([local.me, *linked]):
                self.fail("no answer from a quorum within syncLimit")
            elif self.rounds.is_cut_off:  # the followers have left for another leader
                self.fail("no answer from a quorum within failoverTimeout")
            else:
                self.fail("too few followers are connected for a quorum")
            return
        self._check_at = now + self.local.options.beat_ms
        self.rounds.begin_timed(now)
        self.rounds.agree_on_terms(now)
        if not self.serving:  # an operator may have let it go on
            self.maybe_serve()

    def stood_still(self, now: int) -> None:
        grace = self.local.options.beat_ms
        self._check_at = now + grace
        for progress in self.progress.values():
            progress.heard = max(progress.heard, now - self.local.options.sync_ms)
        self.rounds.begin()
        self.rounds.pause()

    # --- facts

    @property
    def role(self) -> Role:
        return Role.LEADING

    def carries(self, sid: int) -> bool:
        progress = self.progress.get(sid)
        return progress is not None and progress.stage is Stage.STREAMING

    def count(self, counts: Counts) -> None:
        if self.phase is not Phase.DISCOVERY:
            first = zxids.first_of(self.epoch)
            counts.proposed += self.log.last - first
            counts.committed += max(0, self.log.committed - first)


Handler = Callable[[Leading, int, Any, int], None]
_ALL: Final = (Stage.CALLED, Stage.OFFERED, Stage.PROMISED, Stage.SNAPSHOT, Stage.STREAMING)

LEGAL: Final[dict[tuple[Stage | None, type], Handler]] = {
    (None, FollowerInfo): Leading.on_follower_info,
    (Stage.OFFERED, AckEpoch): Leading.on_ack_epoch,
    (Stage.SNAPSHOT, SnapAck): Leading.on_snap_ack,
    (Stage.STREAMING, SnapAck): Leading.on_snap_ack,
    (Stage.STREAMING, Ack): Leading.on_ack,
    (Stage.STREAMING, Joined): Leading.on_joined,
    (Stage.STREAMING, ReplicaMessage): Leading.on_replica_message,
    **{(stage, Ping): Leading.on_ping for stage in _ALL},
    **{(stage, Terms): Leading.on_terms for stage in _ALL},
}
"""(stage of the learner, message) -> handler; any other message closes the link."""
