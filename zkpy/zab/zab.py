"""Zab: one member's part in the broadcast. The package docstring says how to drive it.

It passes each input to the object for the present role (`role.ActiveRole`), and then replaces that
object if the role is over, or the election has decided.
"""

import random
from collections.abc import Callable
from dataclasses import dataclass, replace
from typing import Final

from zkpy.base.effects import DiskBatch, Entry, Identity, SnapEvent, SnapStep
from zkpy.base.steps import earlier
from zkpy.base.zxid import COUNTER_MAX
from zkpy.wire.peer import Notification, Ping, Role, Standing
from zkpy.zab.admission import Admission
from zkpy.zab.counts import Counts, Timings
from zkpy.zab.election import Election
from zkpy.zab.leader import Leading, Phase
from zkpy.zab.learner import Learning
from zkpy.zab.looker import Looking
from zkpy.zab.member import CONFIG, Member, ZabOptions
from zkpy.zab.outbox import ZabReady
from zkpy.zab.progress import Progress, find_successors
from zkpy.zab.quorum import Members, VoterSet
from zkpy.zab.role import ActiveRole
from zkpy.zab.window import ALL, Window

MOVES: Final[dict[tuple[Role, Role], str]] = {
    (Role.LOOKING, Role.LEADING): "elected",
    (Role.LOOKING, Role.FOLLOWING): "a leader is known",
    (Role.LOOKING, Role.OBSERVING): "a leader is known, and no vote is held",
    (Role.FOLLOWING, Role.OBSERVING): "voted out",
    (Role.OBSERVING, Role.FOLLOWING): "voted in",
    (Role.LEADING, Role.LOOKING): "the quorum is silent, or a later epoch is met",
    (Role.FOLLOWING, Role.LOOKING): "the link ends, or the leader is silent",
    (Role.OBSERVING, Role.LOOKING): "the link ends, or the leader is silent",
}
"""(from, to) -> cause."""


@dataclass(frozen=True, slots=True)
class Lost:
    """A leader that a member has given up."""

    leader: int
    at_ms: int
    """On the monotonic clock."""
    why: str


@dataclass(frozen=True, slots=True)
class ZabStatus:
    """Facts for monitoring."""

    is_in_touch: bool
    """False once a member that serves knows that it has no quorum, or has not heard one for
    `failover_ms`.  It keeps its role for a while, but does not report it."""
    lag: int
    """Committed entries that the local disk still lacks. On a leader: entries by which the
    slowest learner that is up to date is behind."""
    is_blank: bool
    has_slow_disk: bool
    silent: list[int]
    why_waiting: str | None
    timings: Timings


class Zab:
    """The broadcast core of one member: inputs with `now`, effects from `ready`.

    zab = Zab(1, None, Window(), ZabOptions(VoterSet.of([1])), random.Random(), now=0)
    ready = zab.ready(0, 0, now=1)  # `ready.disk` is to be written, `ready.peers` to be sent
    zab.saved(ready.disk.number, now=2)  # the only voter leads now
    zab.propose(EntryKind.TXN, b"...")  # after the next `ready` and `saved`, it is committed
    entries = zab.take_committed()
    """

    def __init__(
        self,
        me: int,
        recovered_identity: Identity | None,
        log: Window,
        options: ZabOptions,
        rng: random.Random,
        now: int,
        suspect: bool = False,
    ) -> None:
        """`suspect`: recovery found damage (rule D5)."""
        log.bytes_max = options.window_bytes_max
        self.me = me
        self.options = options
        self._entries_max = options.epoch_entries_max
        self.member = Member(me, recovered_identity, log, options, rng, suspect)
        self.role = Role.LOOKING
        self.leader: int | None = None
        self.epoch = 0
        """Epoch of the leader; 0 while there is none, or while it is not known yet."""
        self.serving = False
        self.paused = False
        self.why_looking = "started"
        """Why the last leader was given up, for the operator's log."""
        self.lost: Lost | None = None
        """The last leader with which this member served; None before."""
        self.keep_until: int | None = None
        """Until when clients may wait after the loss of a leader; None while this member serves,
        and if it was the leader itself."""
        self._admission = Admission(self.member)
        self.election = Election(self.member, self._admission)
        self._doubts = self.election.doubts
        """Each input reads it, and the election is not compiled."""
        self.active: ActiveRole = Looking(self.member, self.election, {})
        self._counts = Counts()
        """Counts of earlier roles."""
        self._served_epoch = 0
        """The last epoch in which this member served."""
        self._looking_since = now
        self._idle_since: int | None = None
        """Since when this member has not served for want of a leader; None while it serves."""
        self.has_ready = True
        """An input came since the last `ready`. Without one there is nothing to write or send,
        except proposals that wait for others."""
        self._look(now)
        self._finish_input(now)

    # --- facts

    @property
    def log(self) -> Window:
        """Only to be read.  A SNAP replaces it."""
        return self.member.log

    @property
    def voters(self) -> VoterSet:
        """The newest voter set in the log."""
        return self.member.voters

    @property
    def configured(self) -> VoterSet:
        """The voter set at the last applied entry; version 0 before the log has one."""
        return self.member.configured

    @property
    def cluster_id(self) -> bytes:
        return self.member.cluster_id

    @property
    def record(self) -> Identity | None:
        """The identity record on disk."""
        return self.member.durable

    @property
    def is_suspect(self) -> bool:
        """Recovery found damage, and no leader has sent a SNAP since (D5)."""
        return self.member.suspect

    def is_retrying(self, now: int) -> bool:
        """This member loses one leader after another, so its roles are not worth a log line."""
        return self.election.retries.is_repeating(now)

    @property
    def dial(self) -> int | None:
        """The member to which the shell has to keep a link."""
        if self.leader == self.me:
            return None
        return self.leader

    @property
    def has_links(self) -> bool:
        return bool(self.member.outbox.links)

    @property
    def keeps_clients(self) -> bool:
        return self.active.keeps_clients

    @property
    def failover_ms(self) -> int:
        return self.active.hearing.failover_ms

    @property
    def _progress(self) -> dict[int, Progress]:
        if isinstance(self.active, Leading):
            return self.active.progress
        return {}

    @property
    def learners(self) -> list[int]:
        """A leader's learners that receive its entries, ascending."""
        return sorted(sid for sid in self._progress if self.active.carries(sid))

    @property
    def lags(self) -> dict[int, int]:
        """A leader's learners that are up to date -> entries that each has not acknowledged."""
        last = self.log.last
        return {
            sid: last - progress.acked
            for sid, progress in self._progress.items()
            if progress.up_to_date
        }

    @property
    def successors(self) -> list[int]:
        return find_successors(self._progress, self.voters)

    def count_unanswered(self, sid: int) -> int:
        """A leader's rounds of pings that a linked learner has yet to answer."""
        progress = self._progress.get(sid)
        if progress is None:
            return 0
        return self._leading.rounds.round - progress.answered

    def status(self, now: int) -> ZabStatus:
        member = self.member
        hearing = self.active.hearing
        log = self.log
        if self.role is Role.LEADING:
            has_links = member.voters.won([self.me, *self._progress])
            lag = max(self.lags.values(), default=0)
        else:
            has_links = True
            lag = max(0, log.position(log.committed) - log.position(log.saved))
        silent: list[int] = []
        why_waiting: str | None = None
        if self.election.looking:
            silent = self._admission.silent
            why_waiting = self._admission.why_waiting(now)
        return ZabStatus(
            is_in_touch=has_links and not (hearing.doubts or hearing.is_cut_off),
            lag=lag,
            is_blank=member.standing is Standing.BLANK,
            has_slow_disk=member.disk_watch.is_slow,
            silent=silent,
            why_waiting=why_waiting,
            timings=member.timings,
        )

    # --- metrics

    @property
    def counts(self) -> Counts:
        """Counts since this process began."""
        counts = replace(self._counts)
        self.active.count(counts)
        return counts

    def reset_counts(self) -> None:
        """Start counts and timings again at zero."""
        self._counts.subtract(self.counts)
        self.member.timings.reset()

    def time_proposals(self, now: int) -> None:
        """At the end of a pass, before `ready`."""
        active = self.active
        if isinstance(active, Leading) and active.phase is Phase.BROADCAST:
            active.metrics.time_proposals(now)

    # --- for the replica of a leader

    @property
    def _leading(self) -> Leading:
        leading = self.active
        assert isinstance(leading, Leading), "this member does not lead"
        return leading

    def propose(self, kind: int, data: bytes, meaning: object = None) -> int:
        """Append one entry and send it with the next `ready`; returns its zxid.

        `meaning`: see `Entry`; only transactions have one.
        Call it only while leading and serving; `serving` ends with the epoch's last zxid.
        """
        assert self.serving, "only a serving leader proposes"
        leading = self._leading
        self.has_ready = True
        if kind:
            zxid = leading.propose(kind, data)
        else:
            # Transactions are the hot path, so they go to the log directly.
            zxid = leading.log.append_next(kind, data, meaning)
        if zxid & COUNTER_MAX >= self._entries_max:
            leading.exhaust_epoch()
            self.serving = False
        return zxid

    @property
    def changing_voters(self) -> bool:
        """Whether a change of voters is under way; there is one at a time."""
        voters = self.member.voters
        return voters.joint or voters.version > self.member.log.applied

    @property
    def deciding_voters(self) -> bool:
        """Whether the outcome of that change is open; once decided, it completes by itself."""
        voters = self.member.voters
        return voters.joint and voters.version > self.member.log.applied

    def may_change_voters(self, new: Members) -> bool:
        """Whether `propose_voters` may be called. If not, answer NEW_CONFIG_NO_QUORUM, or
        RECONFIG_IN_PROGRESS while `voters.joint`."""
        return isinstance(self.active, Leading) and self.active.may_change_voters(new)

    def propose_voters(self, new: Members, note: bytes = b"") -> int:
        """Change the voter set; returns the zxid of the joint set's entry.

        The change takes effect with the joint set, so that its answer and the new /zookeeper/config
        have one zxid, in the order of their session, like every other write. Once the joint set is
        committed, the entry of the new set alone follows by itself.
        """
        assert self.may_change_voters(new)
        leading = self._leading
        self.has_ready = True
        zxid = leading.propose(CONFIG, self.voters.join(new, note).encode())
        self.serving = leading.serving
        return zxid

    def confirm_leadership(self) -> int:
        """A token: `confirmed >= token` once a quorum has answered a round that began after this
        call.  Tokens end with the leadership."""
        assert self.serving
        self.has_ready = True
        return self._leading.rounds.request_round()

    @property
    def confirmed(self) -> int:
        if isinstance(self.active, Leading):
            return self.active.rounds.confirmed
        return 0

    def snapshot_room(self, sid: int) -> int | None:
        """Number of bytes that a learner's snapshot has room for; None: drop that snapshot."""
        if isinstance(self.active, Leading):
            return self.active.stream.snapshot_room(sid)
        return None

    def snapshot_delivered(self, sid: int) -> int | None:
        """The bytes of its snapshot that a learner has acknowledged; None if it gets none."""
        progress = self._progress.get(sid)
        if progress is None or not progress.snapshot_begun:
            return None
        if progress.acked:  # an ACK of entries takes the place of the last SnapAck
            return progress.chunk_ends[-1]
        return progress.snapshot_bytes_acked

    def snapshot_chunk(self, sid: int, data: bytes) -> None:
        self.has_ready = True
        self._leading.stream.snapshot_chunk(sid, data)

    def snapshot_end(self, sid: int, digest: int) -> None:
        """The snapshot is complete; `digest` is that of its state."""
        self.has_ready = True
        self._leading.stream.snapshot_end(sid, digest)

    # --- inputs

    def permit_bootstrap(self, now: int) -> None:
        """An operator lets this member begin an ensemble now (see `bootstrap`)."""
        self.election.permit_bootstrap(now)
        self._finish_input(now)

    def receive(self, sid: int, message: object, now: int) -> None:
        """A message of the link with `sid`."""
        if sid in self.member.outbox.links:
            self.active.receive(sid, message, now)
            self._finish_input(now)

    def hear_bytes(self, sid: int, now: int) -> None:
        """A part of a message has arrived from `sid`.  That ends a silence, and so may put off an
        election.  It confirms nothing: only the answer to a round of pings does."""
        if sid in self.member.outbox.links:
            self.active.hear_bytes(sid, now)
            self._finish_input(now)

    def link_up(self, sid: int, now: int) -> None:
        self.member.outbox.link_up(sid)
        self.active.link_up(sid, now)
        self._finish_input(now)

    def link_down(self, sid: int, now: int) -> None:
        was_linked = sid in self.member.outbox.links
        self.member.outbox.link_down(sid)
        if was_linked:
            self.active.link_down(sid)
            self._finish_input(now)

    def drop_link(self, sid: int, why: str, now: int) -> None:
        """The replica cannot decode a message that came by `send`."""
        self.active.drop(sid, why)
        self._finish_input(now)

    def resign(self, why: str, now: int) -> None:
        """Give up a leadership with the next `ready`, and give other members time to take over."""
        if isinstance(self.active, Leading):
            self.active.hand_over.resign(why, now)
        self._finish_input(now)

    def hand_over(self, successor: int | None, why: str, now: int) -> bool:
        """Propose nothing more, and give up a leadership as soon as that voter, or any with None,
        has all entries.

        Returns False, and changes nothing, if this member does not lead or has no such voter."""
        active = self.active
        if isinstance(active, Leading) and active.serving:
            active.begin_hand_over(successor, why, now)
        self._finish_input(now)
        return isinstance(active, Leading) and active.hand_over.until is not None

    def receive_vote(self, sid: int, notification: Notification, now: int) -> None:
        """An election datagram. `sid` is the sender as the transport identified it."""
        if notification.sid != sid:
            return
        if self.active.is_over:
            # A leader that has just handed over would answer that it leads, and its successor
            # would follow it again.
            self._finish_input(now)
        is_news = self.election.receive(notification, now)
        rounds_ahead = notification.round - self.election.round
        if is_news and notification.role == Role.LOOKING and rounds_ahead >= 0:
            self.active.hear_looking(notification, again=rounds_ahead > 0)
        if self.role is Role.LEADING:
            rival = self._admission.find_rival(now)
            if rival is not None:
                self._admission.yield_to_rival()
                self.active.fail(rival)
        self._finish_input(now)

    def saved(self, number: int, now: int) -> None:
        """The batch handed out by `ready` is durable."""
        self.member.saved(number)
        self.active.saved(now)
        self._finish_input(now)

    def snap_loaded(self, now: int) -> None:
        """The snapshot that came in is decoded, and its digest is right."""
        self.active.snap_loaded()
        self._finish_input(now)

    def on_digest_mismatch(self, now: int) -> None:
        """The state here is wrong: stop serving and ask for a SNAP (A12).

        The log is sound, so the member still votes and acknowledges, but it is no candidate.
        """
        self.member.ask_for_snapshot()
        if self.member.voters.alone(self.member.me):
            self.member.outbox.halt(
                "the data does not match its digest, and there is no other server to copy it from"
            )
        else:
            self.active.fail("the data here does not match its digest")
        self._finish_input(now)

    def handle_timer(self, now: int) -> None:
        self.member.handle_timer(now)
        self.active.handle_timer(now)
        if self.role is Role.LEADING:
            for sid in self._admission.take_voters_to_ask(now):
                self.election.probe(sid)
        self._finish_input(now)

    def deadline(self) -> int | None:
        """When `handle_timer` is due next; 0: at once.

        Losing schedule without `back_at`: after a hand-over, the successor loses an entry in a
        crash.  The others elect it again and again, each role ends before its first timer, and so
        they never become candidates again."""
        if self.active.is_over:
            return 0
        return earlier(self.active.deadline(), self.member.back_at or None)

    def stood_still(self, now: int) -> None:
        """This process stood still (SIGSTOP, a long apply); call it before the next input."""
        self.member.watch_disk(now, stood_still=True)
        self.active.stood_still(now)
        self._finish_input(now)

    # --- roles

    def decide(self, leader: int, now: int) -> None:
        """Lead or follow, as decided by the election, or by an oracle in its place.

        A wrong decision costs time, never safety: elections are hints.
        """
        if self.role is not Role.LOOKING or self.member.adopting:
            return
        if leader == self.member.me:
            self._lead(now)
        else:
            # Other members have dialled these links, but a learner dials its leader.
            for sid in list(self.member.outbox.links):
                self.member.outbox.close(sid)
            self._enter(Learning(self.member, leader, now), leader, now)
        self._finish_input(now)

    def _lead(self, now: int) -> None:
        callers = self.active.callers
        leading = Leading(self.member, now)
        self._enter(leading, self.member.me, now)
        leading.maybe_choose_epoch(now)
        for sid, info in callers.items():
            leading.receive(sid, info, now)

    def _enter(self, active: ActiveRole, leader: int, now: int) -> None:
        self.member.timings.election.add(now - self._looking_since)
        retries = self.election.retries
        retries.begin(leader, self.election.epoch_of(leader), now)
        warning = retries.take_warning(self.why_looking, now)
        if warning is not None:
            self.member.outbox.warn(warning)
        self.active = active
        self.leader = leader
        self._publish_role()

    def _look(self, now: int) -> None:
        """Look for a leader. Unfinished work of the last role is discarded."""
        self._counts = self.counts
        self._counts.looked += 1
        self._looking_since = now
        if self._idle_since is None:
            self._idle_since = now
        member = self.member
        callers = self.active.callers
        member.abandon_staging()
        self.active = Looking(member, self.election, callers)
        self.member.log.release()
        self.leader = None
        self._publish_role()
        for sid in list(member.outbox.links):
            if sid not in callers:
                member.outbox.close(sid)
        member.inbox.discard_messages()
        if self.options.elects and not member.adopting:
            self.election.begin(now)

    def _finish_input(self, now: int) -> None:
        """After any input: carry out its consequences, and update the public attributes."""
        self.has_ready = True
        active = self.active
        if active.hearing.doubts or self._doubts.is_own:
            self._weigh_doubts(now)
        if active.is_over:
            if active.failed is not None:
                self.why_looking = active.failed
            if self.serving and self.leader is not None:
                self.lost = Lost(self.leader, now, self.why_looking)
                self.keep_until = active.keep_until
            self._look(now)
        if self.role is Role.LOOKING:
            leader = self.election.decide(now)
            if leader is not None:
                self.decide(leader, now)
                return
        self._publish_role()
        if self.serving and self._idle_since is not None:
            self._record_return(now - self._idle_since, now)

    def _record_return(self, idle_ms: int, now: int) -> None:
        """This member serves again."""
        self._idle_since = None
        self.keep_until = None
        self.member.timings.unavailable.add(idle_ms)
        if self.role is Role.LEADING:
            self.member.timings.leader_unavailable.add(idle_ms)
        self.active.time_return(now)
        if 0 < self._served_epoch < self.epoch:
            self._counts.leader_changes += 1
        self._served_epoch = self.epoch
        self.election.retries.record_serving(self.epoch)

    def _weigh_doubts(self, now: int) -> None:
        """Leave a silent leader if a quorum does."""
        active = self.active
        if not self._doubts.is_own:
            self._counts.doubts += 1
        self.election.announce_doubts(active.hearing.doubts, active.hearing.failover_ms, now)
        if self._doubts.are_shared(self.voters, self.me, now):
            active.fail("a majority has not heard the leader within failoverTimeout")

    def _publish_role(self) -> None:
        """Update the public attributes, and what the election answers."""
        active = self.active
        self.serving = active.serving
        self.paused = active.hearing.paused
        old = self.role
        new = active.role
        if new is not old or active.epoch != self.epoch:
            assert new is old or (old, new) in MOVES, f"from {old} to {new}"
            self.role = new
            self.epoch = active.epoch
            if self.leader is not None:
                self.election.end(new, self.leader, self.epoch)

    # --- for the replica

    def take_committed(self, count: int = ALL) -> list[Entry]:
        """Take the next committed entries, in order, each once: apply them all.  Fewer than `count`
        means that no more are ready."""
        member = self.member
        for event in member.inbox.snap_events:
            assert event.step is not SnapStep.ADOPT, "take_snap has to come before take_committed"
        member.voter_history.forget(member.log.applied)  # what is taken now may still be returned
        return member.log.take_committed(count)

    def return_committed(self, zxid: int) -> None:
        """The entries behind `zxid` that were taken are applied later: they come again."""
        self.member.log.return_committed(zxid)

    def send(self, sid: int, data: bytes) -> bool:
        """Send to the replica at the other end of a link, behind this pass's frames.

        False if no link can carry it; then treat it as lost.
        """
        if sid not in self.member.outbox.links or not self.active.carries(sid):
            return False
        self.has_ready = True
        self.member.outbox.send_to_replica(sid, data)
        return True

    def take_replica_messages(self) -> list[tuple[int, bytes]]:
        """Messages that replicas sent by `send`: (server id, data), FIFO per sender."""
        return self.member.inbox.take_replica_messages()

    def take_pings(self) -> list[tuple[int, Ping]]:
        """The pings that have come, each with its sender."""
        return self.member.inbox.take_pings()

    def take_snap(self) -> list[SnapEvent]:
        """A SNAP coming in; call it before `take_committed`."""
        return self.member.inbox.take_snap_events()

    def take_digest(self, zxid: int) -> int | None:
        """The leader's digest at this entry, if it has sent one: see `on_digest_mismatch`."""
        digests = self.member.digests
        if not digests:
            return None
        return digests.pop(zxid, None)

    def take_warnings(self) -> list[str]:
        """Lines for the operator's log, each once."""
        warnings = (self.member.disk_watch.take_warning(), self.member.outbox.take_warning())
        return [warning for warning in warnings if warning is not None]

    def fill_pings_by(self, make_ping: Callable[[int], Ping]) -> None:
        """The function returns the ping of a round, with the fields that the replica fills in."""
        self.member.fill_pings_by(make_ping)

    def hurry(self, enough: int) -> bool:
        """Let a leader's new proposals leave with the next batch if they are `enough` and the last
        batch is committed; returns whether they do."""
        active = self.active
        log = self.member.log
        if not isinstance(active, Leading) or log.gathered < enough or log.committed < log.due:
            return False
        active.batches.hurry()
        return True

    def take_batch(self, digest_zxid: int, digest: int, now: int) -> DiskBatch | None:
        """The writes that are due, before the other effects of `ready`; None while a batch is
        written."""
        self.active.release_batch(now)
        member = self.member
        if member.outbox.why_halted:
            return None
        return member.take_batch(digest_zxid, digest)

    def ready(self, digest_zxid: int, digest: int, now: int = 0) -> ZabReady:
        """What to write and send, once all entries of `take_committed` are applied, up to
        `digest_zxid`."""
        member = self.member
        self.active.release_batch(now)
        snapshots = self.active.flush(digest_zxid, digest, now)
        if member.digests:
            member.forget_digests(digest_zxid)
        disk = member.take_batch(digest_zxid, digest)
        self.has_ready = False
        return member.outbox.take_ready(disk, snapshots)
