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

`stream` sends the entries and commits.

The leader agrees on a failover time with its learners (`wire.peer.Terms`): the longest of their
settings, or none while one of them has none.  Such a learner would go on answering its clients for
syncLimit, while an early successor lets their sessions expire.  A leader that hears no quorum for
the failover time answers no client, and tells its learners to answer none.  It keeps its office
until syncLimit, so followers that are merely slow cause no election.
"""

import struct
from collections.abc import Callable
from dataclasses import dataclass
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
    SnapBegin,
    SnapChunk,
    SnapEnd,
    Standing,
    Successor,
    Terms,
    Trunc,
    UpToDate,
)
from zkpy.zab.batches import Batches
from zkpy.zab.bootstrap import Permit
from zkpy.zab.counts import Counts, Stopwatch
from zkpy.zab.member import CONFIG, Member
from zkpy.zab.origin import id_with, origin_of
from zkpy.zab.quorum import Members, VoterSet
from zkpy.zab.role import ActiveRole
from zkpy.zab.silence import Silence
from zkpy.zab.standing import FOUNDERS, RECORDED
from zkpy.zab.stream import Progress, Stage, Stream
from zkpy.zab.sync import Way, plan_sync

_SID: Final = struct.Struct(">q")
SLOW_MS_MAX: Final = 60_000
"""A leader hands over after its disk has been late for so long. Not earlier: a change of leader
holds up all clients, and they do not wait for this disk."""
MUCH_SLOWER: Final = 4


class Phase(Enum):
    DISCOVERY = "discovery"
    SYNC = "synchronisation"
    BROADCAST = "broadcast"


MOVES: Final[dict[tuple[Phase, Phase], str]] = {
    (Phase.DISCOVERY, Phase.SYNC): "a quorum has promised the epoch",
    (Phase.SYNC, Phase.BROADCAST): "a quorum has the entry (e,1) durable",
}
"""(from, to) -> cause."""


@dataclass(frozen=True, slots=True)
class _HandOver:
    successor: int | None
    """None if any voter will do."""
    why: str
    until: int


class Leading(ActiveRole):
    """One leadership, from the decision of the election until the leader gives up."""

    def __init__(self, member: Member, now: int) -> None:
        super().__init__(member)
        options = member.options
        self.window = member.window
        self.phase = Phase.DISCOVERY
        self.cluster_id = member.cluster_id
        self.founding = False
        self._restores = member.may_found and len(member.restores) > 0
        """Whether this member was elected to found an ensemble from a backup."""
        self.progress: dict[int, Progress] = {}
        self.promises: dict[int, None] = {}
        """Members that promised this epoch to this leader; a promise outlives its link."""
        self.history_last = zxids.NONE
        """Last entry before (e,1)."""
        self.full = False
        """The epoch has no zxid left."""
        self.voted_out = False
        """The committed voter set leaves this member out."""
        self.resigns: str | None = None
        """Why the leader will give up, once its learners have been sent all entries. If it had
        entries that they lack, they would start one search for a leader after another."""
        self.round = 0
        self._resumed_round = 0
        self._wanted_round = 0
        self._timed = zxids.NONE
        """The last entry that `time_proposals` has seen."""
        self._quorum_watch = Stopwatch(member.timings.quorum_ack)
        self._own_watch = Stopwatch(member.timings.acks_of(member.me))
        self._diffs = self._snaps = 0
        """Numbers of learners synchronised by DIFF or TRUNC, and by SNAP."""
        self._snapshots: list[int] = []
        self._unproven: dict[int, None] = {}
        """Learners that have all entries and may not count yet."""
        self._give_up_at = now + options.init_ms
        self._found_at = now + options.founding_wait_ms
        self._waits_to_found = True
        self._check_at = now + options.beat_ms
        self._batches = Batches(options.batch_ms)
        self._departs_at = 0
        """When the waiting proposals leave."""
        self._stream = Stream(member)
        self.keeps_clients = options.keeps_clients
        self._silence: Silence | None = None
        """The silence of the quorum; None without a failover time."""
        self._pulse_at = now
        """When the learners are pinged next, if there is a failover time."""
        self._is_cut_off = False
        self._hand_over: _HandOver | None = None

    def _enter(self, phase: Phase) -> None:
        assert (self.phase, phase) in MOVES, f"from {self.phase} to {phase}"
        self.phase = phase

    # --- facts

    @property
    def role(self) -> Role:
        return Role.LEADING

    @property
    def learners(self) -> list[int]:
        return sorted(sid for sid in self.progress if self.carries(sid))

    @property
    def successors(self) -> list[int]:
        ready = [sid for sid, p in self.progress.items() if p.counts and p.up_to_date]
        return sorted(filter(self.member.voters.is_voter, ready))

    @property
    def is_in_touch(self) -> bool:
        linked = [self.member.me, *self.progress]
        return not self._is_cut_off and self.member.voters.won(linked)

    def carries(self, sid: int) -> bool:
        progress = self.progress.get(sid)
        return progress is not None and progress.stage is Stage.STREAMING

    def count(self, counts: Counts) -> None:
        counts.diffs += self._diffs
        counts.snaps += self._snaps
        if self.phase is not Phase.DISCOVERY:
            first = zxids.first_of(self.epoch)
            counts.proposed += self.window.last - first
            counts.committed += max(0, self.window.committed - first)

    def time_proposals(self, now: int) -> None:
        window, last = self.window, self.window.last
        if last == self._timed or self.phase is not Phase.BROADCAST:
            return
        self._timed = last
        self._quorum_watch.start(last, window.committed, now)
        self._own_watch.start(last, window.saved, now)
        for sid, progress in self.progress.items():
            watch = progress.watch or self._maybe_watch(sid, progress)
            if watch is not None:
                watch.start(last, progress.acked, now)

    def _maybe_watch(self, sid: int, progress: Progress) -> Stopwatch | None:
        """Only for members: a joiner can have any number, and the figures are kept."""
        if progress.up_to_date and sid in self.member.voters.everyone():
            progress.watch = Stopwatch(self.member.timings.acks_of(sid))
        return progress.watch

    def time_return(self, idle_ms: int, now: int) -> None:
        self.member.timings.leader_unavailable.add(idle_ms)

    @property
    def lag(self) -> int:
        return max(self.lags.values(), default=0)

    @property
    def lags(self) -> dict[int, int]:
        last = self.window.last
        return {sid: last - each.acked for sid, each in self.progress.items() if each.up_to_date}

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

    def link_down(self, sid: int) -> None:
        self.progress.pop(sid, None)
        self._unproven.pop(sid, None)
        if sid in self._snapshots:
            self._snapshots.remove(sid)

    def saved(self, now: int) -> None:
        if self.phase is Phase.DISCOVERY:
            self.maybe_promise(now)
        else:
            self._own_watch.arrived(self.window.saved, now)
            self.maybe_commit()
            self._quorum_watch.arrived(self.window.committed, now)
        self.maybe_announce()

    def deadline(self) -> int:
        due = self._phase_deadline()
        if self._hand_over is not None:
            due = min(due, self._hand_over.until)
        if self._silence is not None:
            due = min(due, min(self._pulse_at, self._silence.deadline))  # fast only for two
        return due

    def _phase_deadline(self) -> int:
        if self.phase is Phase.BROADCAST:
            waits = self.window.gathered > 0
            return min(self._departs_at, self._check_at) if waits else self._check_at
        times = [self._check_at, self._give_up_at]
        if self._waits_to_found and not self.epoch:
            times.append(self._found_at)
        return min(times)

    def handle_timer(self, now: int) -> None:
        if not self.epoch:
            self._waits_to_found = now < self._found_at
            self.maybe_choose_epoch(now)
        if self.phase is not Phase.BROADCAST and now >= self._give_up_at:
            self.fail("no quorum within initLimit")
        elif now >= self._check_at:
            self.beat(now)
        if self._silence is not None and not self.failed:
            self._watch_quorum(self._silence, now)
        self.depart(now)

    def resign(self, why: str, now: int) -> None:
        """Give up at the end of this pass, and give other members time to take over."""
        self.resigns = why
        self.member.back_at = now + self.member.options.init_ms

    def hand_over(self, successor: int | None, why: str, now: int) -> bool:
        """Propose nothing more, and give up when the successor has all entries.

        A leader that names no successor is about to stop, so the others must be a quorum."""
        able = self.successors
        is_possible = self.member.voters.won(able) if successor is None else successor in able
        if self.serving and is_possible:
            self._hand_over = _HandOver(successor, why, now + self.member.options.hand_over_ms)
            self.serving = False
        return self._hand_over is not None

    def _maybe_step_down(self, hand_over: _HandOver, now: int) -> None:
        """Resign once a successor has the whole log, or the time is up.  A successor that lacks
        entries of this member would have to give up its leadership."""
        window, successor = self.window, hand_over.successor
        able = [sid for sid in self.successors if successor in (None, sid)]
        has_all = any(self.progress[sid].acked == window.last for sid in able)
        is_ready = has_all and window.committed == window.last
        if able and not is_ready and now < hand_over.until:
            return
        self.resigns = hand_over.why
        if is_ready:
            self.member.back_at = now + self.member.options.hand_over_ms
        if is_ready and successor is not None:
            for sid in self.progress:
                self.member.send(sid, Successor(successor))

    def hear_looking(self, vote: Notification, again: bool) -> None:
        """A supporter that changed its mind will not complete the quorum (ZOOKEEPER-3109).

        An established leader that has lost its quorum must not call back the voters that left."""
        member = self.member
        if not again or not member.voters.is_voter(vote.sid):
            return
        if self.phase is Phase.BROADCAST:
            if self._is_cut_off:
                self.fail("no answer from a quorum within failoverTimeout")
        elif not member.voters.won(dict.fromkeys([member.me, *member.links])):
            self.fail("a follower is looking for a leader again")

    def refuse(self, sid: int, why: str) -> None:
        self.drop(sid)

    def drop(self, sid: int) -> None:
        self.member.close(sid)
        self.link_down(sid)

    # --- members that count

    def recount(self, progress: Progress) -> None:
        """Decide whether this learner counts, once the ensemble is known."""
        same = progress.cluster_id == self.cluster_id != NO_CLUSTER
        progress.member = same and progress.standing == Standing.MEMBER
        known = same and progress.standing in RECORDED
        founder = (
            self.founding and self.phase is not Phase.BROADCAST and progress.standing in FOUNDERS
        )
        progress.counts = known or founder

    def counted(self) -> list[tuple[int, Progress]]:
        return [(sid, progress) for sid, progress in self.progress.items() if progress.counts]

    # --- discovery

    def on_follower_info(self, sid: int, info: FollowerInfo, now: int) -> None:
        """LeaderProcessFOLLOWERINFO."""
        member = self.member
        member.meet(info.standing, info.cluster_id)
        member.highest_epoch = max(member.highest_epoch, info.accepted_epoch)
        progress = Progress(info.accepted_epoch, info.standing, info.cluster_id, now)
        progress.since = self.window.last
        self.progress[sid] = progress
        if not self.epoch:
            self.maybe_choose_epoch(now)
            return
        self.recount(progress)
        if not self._is_kin(progress):
            self.drop(sid)
        elif info.accepted_epoch > self.epoch and not self._is_late_copy(progress):
            self._meet_later_epoch(sid, progress, now)
        else:
            self.maybe_announce()

    def _is_kin(self, progress: Progress) -> bool:
        """Members of another ensemble are never taken in, since their data would be lost."""
        free = progress.standing in FOUNDERS
        return free or progress.cluster_id in (self.cluster_id, NO_CLUSTER)

    def _is_late_copy(self, progress: Progress) -> bool:
        """Whether the learner may be a restored one that has missed the founding.  Its epoch comes
        from its clock, and is no promise."""
        is_restored = len(origin_of(self.cluster_id)) > 0
        return is_restored and progress.standing in FOUNDERS and not progress.counts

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
        member = self.member
        if member.lacks_backup:
            self.fail("another server has restored data, so no empty ensemble is founded")
        elif member.voters.won(self._kin()):
            self._choose_epoch(self.cluster_id)
        elif self._may_found(now):
            self.founding = True
            unique = member.rng.randbytes(len(NO_CLUSTER))
            self._choose_epoch(id_with(member.restores, unique) if member.restores else unique)
        elif not member.may_found and (member.standing is Standing.BLANK or self._restores):
            self.fail("a member with data answered, so no new ensemble is founded")

    def _kin(self) -> dict[int, None]:
        """This member, and callers with a record of the same ensemble."""
        if self.member.standing not in RECORDED:
            return {}
        sids = [
            sid
            for sid, p in self.progress.items()
            if p.cluster_id == self.cluster_id and p.standing in RECORDED
        ]
        return dict.fromkeys([self.member.me, *sids])

    def _may_found(self, now: int) -> bool:
        """Whether to found an ensemble: a blank quorum, no veto, and no member to wait for.

        The cluster id is always a new one. With the id of an earlier attempt, a member of that
        attempt that is away now would later have its log cut silently; with a new id it is refused,
        and says why.

        Callers from this member's own earlier attempt are no part of the quorum, since they may
        have its voter set, and then refuse.  Losing schedule otherwise: 1 and 3 have that set, and
        4 gives the attempt up with 2 and 3; neither attempt has three of the four voters any more.
        """
        member = self.member
        if not member.may_found:
            return False
        callers = [sid for sid, p in self.progress.items() if p.standing in FOUNDERS]
        present = dict.fromkeys([member.me, *callers])
        kin = self._kin()
        willing = [member.me, *[sid for sid in callers if sid not in kin]]
        waited = member.voters.unanimous(present) or (
            member.permit > Permit.NONE and now >= self._found_at
        )
        return member.voters.won(willing) and waited

    def _choose_epoch(self, cluster_id: bytes) -> None:
        member = self.member
        self.cluster_id = cluster_id
        self.epoch = max(member.highest_epoch, member.accepted_epoch) + 1
        alone = member.voters.alone(member.me)
        founding = not alone and (self.founding or member.standing is Standing.FOUNDING)
        member.write_identity(cluster_id=cluster_id, founding=founding, accepted_epoch=self.epoch)
        for sid, progress in list(self.progress.items()):
            self.recount(progress)
            if not self._is_kin(progress):
                self.drop(sid)
        if alone:
            # There is one disk, written in order: no member can hear of the epoch before it is
            # durable.
            self._promise(member.me)

    def maybe_promise(self, now: int) -> None:
        if self.epoch and self.member.is_recorded:
            self._promise(self.member.me)

    def maybe_announce(self) -> None:
        """LEADERINFO(e), once the leader's own promise of e is durable (D2)."""
        if not self.progress or not self.epoch or not self.member.is_recorded:
            return
        founding = self.founding and self.phase is not Phase.BROADCAST
        for sid, progress in self.progress.items():
            if progress.stage is Stage.CALLED:
                progress.enter(Stage.OFFERED)
                self.member.send(sid, LeaderInfo(self.epoch, self.cluster_id, founding))

    def on_ack_epoch(self, sid: int, ack: AckEpoch, now: int) -> None:
        """LeaderProcessACKEPOCH."""
        progress = self.progress[sid]
        progress.enter(Stage.PROMISED)
        progress.marks = ack.marks
        if progress.counts and self._is_ahead(ack.last):
            # This check gives A6 and A9, not the election. It is only for members that count:
            # otherwise one that comes to be repaired could make leaders resign for ever.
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

    # --- synchronisation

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
            self._snaps += 1
            self.member.timings.snaps.add(self._synchronising(Stage.SNAPSHOT))
            return
        self._diffs += 1
        message = Diff if plan.way is Way.DIFF else Trunc
        self.member.send(sid, message(plan.zxid, plan.chain, progress.target))
        progress.enter(Stage.STREAMING)
        progress.sent = plan.zxid
        self.member.timings.diffs.add(self._synchronising(Stage.STREAMING))

    def _synchronising(self, stage: Stage) -> int:
        """Number of learners in that stage that are not up to date."""
        progress = self.progress.values()
        return sum([each.stage is stage and not each.up_to_date for each in progress])

    def _begin_snapshot(self, sid: int) -> None:
        """At the end of a pass, when the state is exactly at `applied`."""
        member, progress = self.member, self.progress[sid]
        window = member.window
        chain = window.chain_at(window.applied)
        assert chain is not None
        progress.snapshot_begun = True
        progress.sent = window.applied
        progress.target = window.last
        voters = member.history.at(window.applied).encode()
        member.send(sid, SnapBegin(window.applied, chain, window.last, voters))

    def snapshot_room(self, sid: int) -> int | None:
        progress = self.progress.get(sid)
        if progress is None or progress.stage is not Stage.SNAPSHOT or not progress.snapshot_begun:
            return None
        unacked = progress.chunks - progress.chunks_acked
        return max(0, self.member.options.snapshot_chunks_inflight - unacked)

    def snapshot_chunk(self, sid: int, data: bytes) -> None:
        self.progress[sid].chunks += 1
        self.member.send(sid, SnapChunk(data))

    def snapshot_end(self, sid: int, digest: int) -> None:
        self.progress[sid].enter(Stage.STREAMING)
        self.member.send(sid, SnapEnd(digest))

    def on_snap_ack(self, sid: int, ack: SnapAck, now: int) -> None:
        progress = self.progress[sid]
        if not progress.chunks_acked <= ack.chunks <= progress.chunks:
            self.drop(sid)
            return
        progress.chunks_acked = ack.chunks
        progress.release(ack.zxid)
        # A member that loads a big snapshot is no reason to resign.
        self._give_up_at = max(self._give_up_at, now + self.member.options.sync_ms)

    # --- broadcast

    def on_ack(self, sid: int, ack: Ack, now: int) -> None:
        """LeaderProcessACK, and of (e,1) LeaderProcessACKLD."""
        progress = self.progress[sid]
        if ack.zxid > progress.sent or ack.zxid < progress.acked:
            self.drop(sid)
            return
        progress.acked = ack.zxid
        progress.release(ack.zxid)
        if progress.watch is not None:
            progress.watch.arrived(ack.zxid, now)
        self.maybe_commit()
        self._quorum_watch.arrived(self.window.committed, now)
        self.maybe_tell(sid, progress)

    def maybe_commit(self) -> None:
        """Commit the greatest zxid of this epoch that a quorum has durable.

        An entry of an earlier epoch is not enough: a later leader without it can still be elected,
        unless an entry of this epoch stands behind it.
        """
        member, window = self.member, self.window
        acks = {sid: progress.acked for sid, progress in self.counted()}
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

    def _establish(self) -> None:
        self._enter(Phase.BROADCAST)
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
        """UPTODATE, with the leader's commit level (not the learner's)."""
        if progress.up_to_date or self.phase is not Phase.BROADCAST:
            return
        if self.member.standing is Standing.FOUNDING:
            return
        has_all = progress.stage is Stage.STREAMING and progress.acked >= progress.target
        if has_all and self._is_proven(sid, progress):
            progress.up_to_date = True
            self.member.send(sid, UpToDate(self.window.committed))
            self.member.send(sid, self.member.make_ping(self.round))  # its answer need not wait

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
        if self._hand_over is not None:
            return
        if member.window.ready < zxids.first_of(self.epoch):
            # The other disks were much quicker: the history is committed, but not applied here. A
            # request checked against less than the whole log could be let through wrongly.
            return
        full = self._full_members()
        is_ready = 0 < voters.version <= member.window.committed and voters.won(full)
        if is_ready and self._is_only_ensemble(full):
            self.serving = True

    def _is_only_ensemble(self, full: dict[int, None]) -> bool:
        """A seed that no operator has made serves once a majority of its files has joined it.

        Losing schedule otherwise: 1 and 3 have each served alone, and cannot reach each other.
        Both hear that 2 is blank, and serve."""
        member = self.member
        if member.permit == Permit.NONE and member.others:
            if not member.options.voters.won(full):
                return False
            member.permit = Permit.HELD
        return True

    def _full_members(self) -> dict[int, None]:
        member = self.member
        durable = member.durable
        me = [member.me] if durable is not None and not durable.founding else []
        return dict.fromkeys(me + [sid for sid, p in self.progress.items() if p.member])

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

    def propose(self, kind: int, data: bytes) -> int:
        zxid = self.member.append_own(kind, data)
        if zxid & zxids.COUNTER_MAX >= self.member.options.epoch_entries_max:
            self.fill_up()
        return zxid

    def fill_up(self) -> None:
        """The epoch has no zxids left: once all entries are committed, lead a new one."""
        self.full = True
        self.serving = False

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

    def propose_voters(self, new: Members, note: bytes) -> int:
        """Begin a change of voters; the joint set counts from this proposal on."""
        joint = self.member.voters.join(new, note)
        return self.propose(CONFIG, joint.encode())

    # --- heartbeats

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
        self._maybe_resign(now)
        silent = now - self.member.options.sync_ms
        linked = [sid for sid, _ in self.counted()]
        for sid, progress in list(self.progress.items()):
            if progress.heard < silent:
                self.drop(sid)
        if self.phase is Phase.BROADCAST and self.heard_by_quorum(now) < silent:
            if member.voters.won([member.me, *linked]):
                self.fail("no answer from a quorum within syncLimit")
            elif self._is_cut_off:  # the followers have left for another leader
                self.fail("no answer from a quorum within failoverTimeout")
            else:
                self.fail("too few followers are connected for a quorum")
            return
        self._check_at = now + self.member.options.beat_ms
        self._begin_round()
        self._agree_on_terms(now)
        if not self.serving:  # an operator may have let it go on
            self.maybe_serve()

    def _watch_quorum(self, silence: Silence, now: int) -> None:
        """Ping the learners, and answer no client while they may be electing another leader."""
        if now < self._pulse_at and now < silence.deadline:
            return
        is_established = self.phase is Phase.BROADCAST
        silence.hear(self.heard_by_quorum(now) if is_established else now)
        silence.look(now)
        # After a standstill, the messages that were read first may be old ones.
        stood_still = now - self._pulse_at > silence.limit_ms // 2
        self._pulse_at = now + silence.pulse_ms
        self._begin_round()
        if is_established and (stood_still or silence.is_long):
            self._pause()
        if silence.is_long != self._is_cut_off:
            self._is_cut_off = silence.is_long
            if silence.is_long:
                self.member.warning = (
                    f"no quorum has answered for failoverTimeout ({self.failover_ms} ms): clients "
                    "wait until one does"
                )
            self._agree_on_terms(now)

    def _agree_on_terms(self, now: int) -> None:
        """Find the failover time, and tell the learners whose terms have changed.

        A learner that has been silent for half of syncLimit may keep no clients.  It may still hear
        this leader, and cannot know otherwise that their sessions are running out."""
        said = [each.failover_ms for each in self.progress.values() if each.failover_ms is not None]
        if not said:
            return
        settings = [self.member.options.failover_ms, *said]
        failover_ms = max(settings) if min(settings) > 0 else 0
        if failover_ms != self.failover_ms:
            self.failover_ms, self._pulse_at, self._is_cut_off = failover_ms, now, False
            self._silence = Silence(failover_ms, now) if failover_ms else None
        lately = now - self.member.options.sync_ms // 2
        for sid, progress in self.progress.items():
            keeps_clients = self.keeps_clients and progress.heard >= lately
            terms = Terms(failover_ms, keeps_clients, self._is_cut_off)
            if progress.failover_ms is not None and progress.terms != terms:
                progress.terms = terms
                self.member.send(sid, terms)

    def on_terms(self, sid: int, terms: Terms, now: int) -> None:
        self.progress[sid].failover_ms = terms.failover_ms
        self._agree_on_terms(now)

    def _maybe_resign(self, now: int) -> None:
        """Resign if this server's disk has been slow for long, and another voter's is not."""
        if self.member.disk.was_slow_for(now) < SLOW_MS_MAX:
            return
        for sid in self.successors:
            watch = self.progress[sid].watch
            if watch is not None and watch.last_ms * MUCH_SLOWER < self._own_watch.last_ms:
                self.resign(f"this server's disk is much slower than that of server {sid}", now)
                return

    def heard_by_quorum(self, now: int) -> int:
        """When a quorum, this member included, was last heard from."""
        heard = {sid: progress.heard for sid, progress in self.counted()}
        return self.member.voters.agreed(heard | {self.member.me: now})

    def stood_still(self, now: int) -> None:
        grace = self.member.options.beat_ms
        self._check_at = now + grace
        for progress in self.progress.values():
            progress.heard = max(progress.heard, now - self.member.options.sync_ms)
        self._begin_round()
        self._pause()

    def _pause(self) -> None:
        """Answer no client until a quorum has answered the round that has just begun."""
        self.paused = self.confirmed < self.round
        self._resumed_round = self.round

    def _begin_round(self) -> None:
        self.round += 1
        if self.progress:
            ping = self.member.make_ping(self.round)
            for sid in self.progress:
                self.member.send(sid, ping)
        self._confirm()

    def on_ping(self, sid: int, ping: Ping, now: int) -> None:
        progress = self.progress[sid]
        if not progress.answered <= ping.round <= self.round:
            self.drop(sid)
            return
        progress.answered = ping.round
        self.member.pings.append((sid, ping))
        self._confirm()

    def _confirm(self) -> None:
        """Find the last round that a quorum answered: it had promised no later epoch before."""
        answers = {sid: progress.answered for sid, progress in self.counted()}
        self.confirmed = self.member.voters.agreed(answers | {self.member.me: self.round})
        if self.paused and self.confirmed >= self._resumed_round:
            self.paused = False

    def confirm(self) -> int:
        """A round that begins after this call; all callers in a pass share it."""
        self._wanted_round = self.round + 1
        if self.member.voters.alone(self.member.me):
            self._begin_round()
        return self._wanted_round

    def on_replica_message(self, sid: int, message: ReplicaMessage, now: int) -> None:
        self.member.replica_messages.append((sid, message.data))

    # --- one pass

    def hurry(self, enough: int) -> bool:
        """Let the waiting proposals leave now, if there are `enough` and the last batch is
        committed."""
        window = self.window
        if window.gathered < enough or window.committed < window.due:
            return False
        self._batches.hurry()
        return True

    def depart(self, now: int) -> None:
        """Send new proposals to the disk and the learners, unless they wait to form a batch."""
        window = self.window
        committed = window.committed >= window.due
        self._departs_at = self._batches.departure(window.gathered, committed, now)
        if self._departs_at <= now or self.voted_out or self.resigns:
            window.release()
        if self._hand_over is not None and not self.resigns:
            window.release()
            self._maybe_step_down(self._hand_over, now)

    def flush(self, digest_zxid: int, digest: int) -> list[int]:
        """Send frames to all learners; returns those that need a snapshot, to be begun now."""
        if self._wanted_round > self.round:
            self._begin_round()
        snapshots, self._snapshots = self._snapshots, []
        for sid in snapshots:
            self._begin_snapshot(sid)
        is_last = self.voted_out or self.resigns is not None
        for sid in self._stream.send(self.progress, digest_zxid, digest, is_last):
            self.member.warning = (
                f"server {sid} is too far behind and needs a snapshot; its clients must connect "
                "again: check its disk, network and load"
            )
            self.drop(sid)
        self._stream.trim(self.progress)
        if self.full and self.window.committed == self.window.last:
            self.fail("the epoch has no zxids left")
        elif self.voted_out and self.window.applied >= self.member.voters.version:
            # Not earlier: this very pass answers the change and tells the learners.
            self.fail("no longer a voter")
        elif self.resigns:
            self.fail(self.resigns)
        return snapshots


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
