"""Leading: discovery, synchronisation, broadcast.

    phase        until                                              then
    DISCOVERY    a quorum of counting voters has promised epoch e   append EPOCH (e,1)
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
from zkpy.zab.flow import Flow
from zkpy.zab.founding import Founding, is_kin, is_late_copy
from zkpy.zab.hand_over import HandOver
from zkpy.zab.leader_counts import LeaderCounts
from zkpy.zab.member import CONFIG, Member
from zkpy.zab.progress import Progress, Stage, counted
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

    def __init__(self, member: Member, now: int) -> None:
        self.progress: dict[int, Progress] = {}
        self.rounds = Rounds(member, self.progress, now)
        super().__init__(member, self.rounds)
        options = member.options
        self.window = member.window
        self.phase = Phase.DISCOVERY
        self.cluster_id = member.cluster_id
        self.promises: dict[int, None] = {}
        """Members that promised this epoch to this leader; a promise outlives its link."""
        self.history_last = zxids.NONE
        """Last entry before (e,1)."""
        self.full = False
        """The epoch has no zxid left."""
        self.voted_out = False
        """The committed voter set leaves this member out."""
        self.keeps_clients = options.keeps_clients
        self._snapshots: list[int] = []
        """Learners whose snapshot begins at the end of this pass."""
        self._unproven: dict[int, None] = {}
        """Learners that have all entries and may not count yet."""
        self._give_up_at = now + options.init_ms
        self._check_at = now + options.beat_ms
        self._departs_at = 0
        """When the waiting proposals leave."""
        self.batches = Batches(options.batch_ms)
        self.stream = Stream(member, self.progress)
        self.founding = Founding(member, self.progress, now)
        self.leaving = HandOver(member, self.progress)
        self.counts = LeaderCounts(member, self.progress)

    def _enter(self, phase: Phase) -> None:
        assert (self.phase, phase) in MOVES, f"from {self.phase} to {phase}"
        self.phase = phase

    # --- discovery: a quorum promises a new epoch

    def on_follower_info(self, sid: int, info: FollowerInfo, now: int) -> None:
        """LeaderProcessFOLLOWERINFO."""
        member = self.member
        member.meet(info.standing, info.cluster_id)
        member.highest_epoch = max(member.highest_epoch, info.accepted_epoch)
        flow = Flow(member.options.inflight_bytes_max)
        progress = Progress(info.accepted_epoch, info.standing, info.cluster_id, now, flow)
        progress.since = self.window.last
        self.progress[sid] = progress
        if not self.epoch:
            self.maybe_choose_epoch(now)
            return
        self.recount(progress)
        if not is_kin(progress, self.cluster_id):
            self.drop(sid)
        elif info.accepted_epoch > self.epoch and not is_late_copy(progress, self.cluster_id):
            self._meet_later_epoch(sid, progress, now)
        else:
            self.maybe_announce()

    def recount(self, progress: Progress) -> None:
        """Decide whether this learner counts, once the ensemble is known."""
        same = progress.cluster_id == self.cluster_id != NO_CLUSTER
        progress.member = same and progress.standing == Standing.MEMBER
        known = same and progress.standing in RECORDED
        founder = self.founding.is_open and progress.standing in FOUNDERS
        progress.counts = known or founder

    def _meet_later_epoch(self, sid: int, progress: Progress, now: int) -> None:
        """A learner that has promised a later epoch can never join this one: lead a later epoch
        instead.

        At most once in a while, since a member that makes such promises again and again must not
        keep the ensemble from working.
        """
        member = self.member
        if progress.counts and now >= member.yield_at:
            member.yield_at = now + member.options.yield_ms
            self.fail("a member has promised a later epoch")
        else:
            self.drop(sid)

    def maybe_choose_epoch(self, now: int) -> None:
        """WaitForEpoch: choose an epoch once a quorum of learners that will count has called."""
        member, kin = self.member, self.founding.find_kin(self.cluster_id)
        if member.lacks_backup:
            self.fail("another server has restored data, so no empty ensemble is founded")
        elif member.voters.won(kin):
            self._choose_epoch(self.cluster_id)
        elif self.founding.may_begin(kin, now):
            self._choose_epoch(self.founding.begin())
        elif self.founding.is_vetoed:
            self.fail("a member with data answered, so no new ensemble is founded")

    def _choose_epoch(self, cluster_id: bytes) -> None:
        member = self.member
        self.cluster_id = cluster_id
        self.epoch = max(member.highest_epoch, member.accepted_epoch) + 1
        alone = member.voters.alone(member.me)
        founding = not alone and (self.founding.is_open or member.standing is Standing.FOUNDING)
        member.write_identity(cluster_id=cluster_id, founding=founding, accepted_epoch=self.epoch)
        for sid, progress in list(self.progress.items()):
            self.recount(progress)
            if not is_kin(progress, self.cluster_id):
                self.drop(sid)
        if alone and not member.voters.decided:
            # There is one disk, written in order: no member can hear of the epoch before it is
            # durable. After a change of voters, the promise waits for the disk all the same. If a
            # crash lost it, a former voter that still stands could open this epoch again (A7).
            self._promise(member.me)

    def maybe_announce(self) -> None:
        """LEADERINFO(e), once the leader's own promise of e is durable (D2)."""
        if not self.progress or not self.epoch or not self.member.is_recorded:
            return
        for sid, progress in self.progress.items():
            if progress.stage is Stage.CALLED:
                progress.enter(Stage.OFFERED)
                self.member.send(
                    sid, LeaderInfo(self.epoch, self.cluster_id, self.founding.is_open)
                )

    def on_ack_epoch(self, sid: int, ack: AckEpoch, now: int) -> None:
        """LeaderProcessACKEPOCH."""
        progress = self.progress[sid]
        progress.enter(Stage.PROMISED)
        progress.marks = ack.marks
        if progress.counts and self.member.voters.is_voter(sid) and self._is_ahead(ack.last):
            # This check gives A6 and A9, not the election. It covers each promise that can be part
            # of the quorum. An observer, a removed voter or a member that comes to be repaired
            # cannot be elected, so its longer log would make one leader after another resign.
            self.fail("a voter has a longer log")
            return
        if progress.counts and ack.fresh:
            self._promise(sid)
        self.maybe_synchronise(sid, progress)

    def _is_ahead(self, last: int) -> bool:
        if self.phase is Phase.BROADCAST:
            return False
        history = self.window.last if self.phase is Phase.DISCOVERY else self.history_last
        return zxids.epoch_of(last) < self.epoch and last > history

    def _promise(self, sid: int) -> None:
        self.promises[sid] = None
        if self.phase is Phase.DISCOVERY and self.member.voters.won(self.promises):
            self._open_epoch()

    def _open_epoch(self) -> None:
        """Append (e,1), which ends the history that a quorum must have, every entry of it."""
        window = self.window
        self._enter(Phase.SYNC)
        self.history_last = window.last
        data = self.cluster_id + _SID.pack(self.member.me)
        window.append(zxids.first_of(self.epoch), int(EntryKind.EPOCH), data)
        if self.member.voters.alone(self.member.me):
            self._settle_voters()
        for sid, progress in list(self.progress.items()):
            self.maybe_synchronise(sid, progress)

    # --- synchronisation: the learners get the leader's history

    def maybe_synchronise(self, sid: int, progress: Progress) -> None:
        """LeaderSyncFollower. Learners that do not count wait until the leader is established.

        Losing schedule otherwise: A and S acknowledged w, S's log is damaged, B leads without w. B
        sends S its own log, then S restarts, apparently sound, and {B, S} is a quorum that never
        heard of w (D5: synchronised by a leader that was established without it).
        """
        if progress.stage is not Stage.PROMISED or self.phase is Phase.DISCOVERY:
            return
        if not progress.counts and self.phase is not Phase.BROADCAST:
            return
        self.window.release()  # the learner will want all entries
        plan = plan_sync(progress.marks, self.window)
        progress.target = self.window.last
        if plan.way is Way.SNAP:
            progress.enter(Stage.SNAPSHOT)
            self._snapshots.append(sid)
        else:
            message = Diff if plan.way is Way.DIFF else Trunc
            self.member.send(sid, message(plan.zxid, plan.chain, progress.target))
            progress.enter(Stage.STREAMING)
            progress.sent = plan.zxid
        self.counts.count_synchronisation(progress.stage)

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
        self._give_up_at = max(self._give_up_at, now + self.member.options.sync_ms)

    def _establish(self) -> None:
        """A quorum has (e,1), and so the whole history: `maybe_commit` has committed it."""
        self._enter(Phase.BROADCAST)
        self.founding.is_open = False
        for sid, progress in list(self.progress.items()):
            self.maybe_synchronise(sid, progress)
            self.maybe_tell(sid, progress)

    def _end_founding(self) -> None:
        """Once the voter set is committed, the ensemble can only be resumed.

        This does not happen with (e,1), which a founder may leave behind for another founding.
        Losing schedule otherwise: L hears that F has (e,1), becomes a member by that, and stands
        still; F and G found another ensemble, which L can never join.
        """
        member = self.member
        committed = 0 < member.voters.version <= self.window.committed
        if committed and member.standing is Standing.FOUNDING:
            member.write_identity(founding=False)
            for sid, progress in list(self.progress.items()):
                self.maybe_tell(sid, progress)

    def maybe_tell(self, sid: int, progress: Progress) -> None:
        """UPTODATE, with the leader's commit level (not the learner's).

        The entries that were committed during the synchronisation are sent first.  Otherwise the
        learner would claim to serve while each new session waits for them."""
        if progress.up_to_date or self.phase is not Phase.BROADCAST:
            return
        if self.member.standing is Standing.FOUNDING:
            return
        if progress.sent < self.window.committed:
            return
        has_all = progress.stage is Stage.STREAMING and progress.acked >= progress.target
        if has_all and self._is_proven(sid, progress):
            progress.up_to_date = True
            self.member.send(sid, UpToDate(self.window.committed))
            self.member.send(
                sid, self.member.make_ping(self.rounds.round)
            )  # its answer need not wait

    def _is_proven(self, sid: int, progress: Progress) -> bool:
        """Whether a learner that did not count may become a member: an entry that was proposed
        after it had called is committed without it.

        If no client writes, the leader proposes a PROOF entry, which changes nothing. UPTODATE
        waits for this, since it makes the learner record that it counts. Losing schedule otherwise:
        L leads epoch 1 and hears no member, for less than syncLimit; N and W establish epoch 2 and
        acknowledge w; W is wiped, forgets its promise, and reaches L only: L and W commit beside N,
        and w is on N alone. With the proof: the members that acknowledged it had promised no later
        epoch, so every later leader that counts one of them has the proof and all entries before
        it, or gives up.
        """
        if progress.counts or self.window.committed > progress.since:
            self._unproven.pop(sid, None)
            return True
        self._unproven[sid] = None
        if self.window.last == progress.since and not self.full:
            self.propose(int(EntryKind.PROOF), b"")
        return False

    def on_joined(self, sid: int, _joined: Joined, _now: int) -> None:
        """The learner was synchronised by a leader that led without it, so it counts from here
        on."""
        progress = self.progress[sid]
        if not progress.up_to_date:
            self.drop(sid)
            return
        progress.counts = progress.member = True
        self.maybe_commit()

    def maybe_serve(self) -> None:
        """Serve once established, with a quorum of full members, so that no write depends on a
        founding."""
        member = self.member
        voters = member.voters
        if self.phase is not Phase.BROADCAST or self.failed or self.full:
            return
        if self.leaving.until is not None:
            return
        if member.window.ready < zxids.first_of(self.epoch):
            # The other disks were much quicker: the history is committed, but not applied here. A
            # request checked against less than the whole log could be let through wrongly.
            return
        me = [member.me] if member.durable is not None and not member.durable.founding else []
        full = dict.fromkeys(me + [sid for sid, p in self.progress.items() if p.member])
        is_ready = 0 < voters.version <= member.window.committed and voters.won(full)
        if is_ready and self.founding.is_only_ensemble(full):
            self.serving = True

    # --- broadcast: propose, and commit what a quorum has

    def propose(self, kind: int, data: bytes) -> int:
        zxid = self.member.append_own(kind, data)
        if zxid & zxids.COUNTER_MAX >= self.member.options.epoch_entries_max:
            self.fill_up()
        return zxid

    def fill_up(self) -> None:
        """The epoch has no zxids left: once all entries are committed, lead a new one."""
        self.full = True
        self.serving = False

    def depart(self, now: int) -> None:
        """Send new proposals to the disk and the learners, unless they wait to form a batch."""
        window = self.window
        committed = window.committed >= window.due
        self.batches.is_quorum_far = self.rounds.is_quorum_far
        self._departs_at = self.batches.departure(window.gathered, committed, now)
        if self._departs_at <= now or self.voted_out or self.leaving.resigns:
            window.release()
        if self.leaving.until is not None and not self.leaving.resigns:
            window.release()
            self.leaving.maybe_step_down(self.leaving.until, now)

    def flush(self, digest_zxid: int, digest: int, now: int) -> list[int]:
        """Send frames to all learners; returns those that need a snapshot, to be begun now."""
        if self.rounds.wanted > self.rounds.round:
            self.rounds.begin()
        snapshots, self._snapshots = self._snapshots, []
        for sid in snapshots:
            self.stream.begin_snapshot(sid)
        is_last = self.voted_out or self.leaving.resigns is not None
        for sid in self.stream.send(digest_zxid, digest, is_last, now):
            self.member.warning = (
                f"server {sid} is too far behind and needs a snapshot; its clients must connect "
                "again: check its disk, network and load"
            )
            self.drop(sid)
        self.stream.trim()
        if self.full and self.window.committed == self.window.last:
            self.fail("the epoch has no zxids left")
        elif self.voted_out and self.window.applied >= self.member.voters.version:
            # Not earlier: this very pass answers the change and tells the learners.
            self.fail("no longer a voter")
        elif self.leaving.resigns:
            self.fail(self.leaving.resigns)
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
        if progress.watch is not None:
            progress.watch.arrived(ack.zxid, now)
        self.maybe_commit()
        self.counts.quorum_watch.arrived(self.window.committed, now)
        self.maybe_tell(sid, progress)

    def maybe_commit(self) -> None:
        """Commit the greatest zxid of this epoch that a quorum has durable.

        An entry of an earlier epoch is not enough: a later leader without it can still be elected,
        unless an entry of this epoch stands behind it.
        """
        member, window = self.member, self.window
        acks = {sid: progress.acked for sid, progress in counted(self.progress)}
        acks[member.me] = window.saved
        agreed = member.voters.agreed(acks)
        if agreed > window.committed and agreed >= zxids.first_of(self.epoch):
            member.commit(agreed)
            if self.phase is Phase.SYNC:
                self._establish()
            self._settle_voters()
            self._end_founding()
            for sid in list(self._unproven):
                self.maybe_tell(sid, self.progress[sid])
        if not self.serving:
            self.maybe_serve()

    def may_change_voters(self, new: Members) -> bool:
        """Whether no change is under way, and up-to-date members are a quorum of the new voters.

        Otherwise the ensemble could end up waiting for members that do not count yet.
        """
        voters = self.member.voters
        ready = [sid for sid, p in self.progress.items() if p.member and p.up_to_date]
        settled = not voters.joint and voters.version <= self.window.committed
        return (
            settled
            and self.serving
            and not self.voted_out
            and VoterSet(new).won([self.member.me, *ready])
        )

    def _settle_voters(self) -> None:
        """Put a founding's voter set into the log, or the final set that follows a committed joint
        one."""
        member = self.member
        voters = member.voters
        if self.full or voters.version > member.window.committed:
            return
        if voters.version == 0:
            self.propose(CONFIG, voters.encode())
        elif voters.joint:
            self.propose(CONFIG, voters.leave().encode())
        elif not voters.is_voter(member.me):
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
        self.member.replica_messages.append((sid, message.data))

    def saved(self, now: int) -> None:
        if self.phase is Phase.DISCOVERY:
            if self.epoch and self.member.is_recorded:
                self._promise(self.member.me)
        else:
            self.counts.own_watch.arrived(self.window.saved, now)
            self.maybe_commit()
            self.counts.quorum_watch.arrived(self.window.committed, now)
        self.maybe_announce()

    def hear_looking(self, vote: Notification, again: bool) -> None:
        """A supporter that changed its mind will not complete the quorum (ZOOKEEPER-3109).

        An established leader that has lost its quorum must not call back the voters that left."""
        member = self.member
        if not again or not member.voters.is_voter(vote.sid):
            return
        if self.phase is Phase.BROADCAST:
            if self.rounds.is_cut_off:
                self.fail("no answer from a quorum within failoverTimeout")
        elif not member.voters.won(dict.fromkeys([member.me, *member.links])):
            self.fail("a follower is looking for a leader again")

    def link_down(self, sid: int) -> None:
        self.progress.pop(sid, None)
        self._unproven.pop(sid, None)
        if sid in self._snapshots:
            self._snapshots.remove(sid)

    def drop(self, sid: int, why: str = "") -> None:
        self.member.close(sid)
        self.link_down(sid)

    # --- timers

    def deadline(self) -> int:
        due = self._check_at
        if self.phase is not Phase.BROADCAST:
            due = min(due, self._give_up_at)
            if self.founding.due is not None and not self.epoch:
                due = min(due, self.founding.due)
        elif self.window.gathered > 0:
            due = min(due, self._departs_at)
        if self.leaving.until is not None:
            due = min(due, self.leaving.until)
        silence = self.rounds.silence
        if silence is not None:
            due = min(due, min(self.rounds.pulse_at, silence.deadline))  # fast only for two
        return due

    def handle_timer(self, now: int) -> None:
        if not self.epoch:
            if self.founding.due is not None and now >= self.founding.due:
                self.founding.due = None
            self.maybe_choose_epoch(now)
        if self.phase is not Phase.BROADCAST and now >= self._give_up_at:
            self.fail("no quorum within initLimit")
        elif now >= self._check_at:
            self.beat(now)
        if not self.failed:
            self.rounds.watch_quorum(self.phase is Phase.BROADCAST, now)
        self.depart(now)

    def beat(self, now: int) -> None:
        """Every half tick: check that a quorum answers, then ask again.

        This server's own disk has to answer, too, if the others go on without it: entries that it
        lacks are held in memory, and soon no more would be applied. If the others cannot go on
        either, no other leader could do better.
        """
        member = self.member
        if member.disk.hangs and self.window.committed > self.window.saved:
            self.fail("this server's disk has written nothing within syncLimit")
            return
        self.leaving.resign_if_slow(self.counts.own_watch.last_ms, now)
        silent = now - self.member.options.sync_ms
        linked = [sid for sid, _ in counted(self.progress)]
        for sid, progress in list(self.progress.items()):
            if progress.heard < silent:
                self.drop(sid)
        if self.phase is Phase.BROADCAST and self.rounds.heard_by_quorum(now) < silent:
            if member.voters.won([member.me, *linked]):
                self.fail("no answer from a quorum within syncLimit")
            elif self.rounds.is_cut_off:  # the followers have left for another leader
                self.fail("no answer from a quorum within failoverTimeout")
            else:
                self.fail("too few followers are connected for a quorum")
            return
        self._check_at = now + self.member.options.beat_ms
        self.rounds.begin_timed(now)
        self.rounds.agree_on_terms(now)
        if not self.serving:  # an operator may have let it go on
            self.maybe_serve()

    def stood_still(self, now: int) -> None:
        grace = self.member.options.beat_ms
        self._check_at = now + grace
        for progress in self.progress.values():
            progress.heard = max(progress.heard, now - self.member.options.sync_ms)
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
            counts.proposed += self.window.last - first
            counts.committed += max(0, self.window.committed - first)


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
