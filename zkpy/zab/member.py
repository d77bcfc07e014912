"""State of a member that outlives its roles: its log, its identity and its voter sets.

Roles come and go as whole objects (`role.ActiveRole`). No message that depends
on a write is queued: a role checks what is durable (`log.saved`, `durable`) and derives its
messages from that, so that no order of events can send one too early.
"""

import random
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, replace
from typing import Final

from zkpy.base import zxid as zxids
from zkpy.base.effects import (
    BeginGeneration,
    DiskBatch,
    EndGeneration,
    Entry,
    EntryKind,
    GenerationChunk,
    Identity,
    SnapEvent,
    SnapStep,
    WriteIdentity,
)
from zkpy.wire.errors import RemoteProtocolError
from zkpy.wire.peer import NO_CLUSTER, NO_TOKEN, Ping, Standing
from zkpy.zab.bootstrap import Permit
from zkpy.zab.counts import Timings
from zkpy.zab.disk_queue import DiskQueue, PendingBatch
from zkpy.zab.disk_watch import DiskWatch
from zkpy.zab.inbox import Inbox
from zkpy.zab.origin import NO_ORIGIN, origin_of
from zkpy.zab.outbox import Outbox
from zkpy.zab.quorum import VoterHistory, VoterSet
from zkpy.zab.staging import Staging
from zkpy.zab.standing import FOUNDERS, RECORDED, SETTLED
from zkpy.zab.window import Window

CONFIG: Final = int(EntryKind.CONFIG)
KIND_MAX: Final = max(map(int, EntryKind))


@dataclass(frozen=True, slots=True)
class ZabOptions:
    """Timings in milliseconds, limits in bytes."""

    voters: VoterSet
    """The voters in the configuration file. Only a founding uses them; later the log has the
    voters."""
    tick_ms: int = 2000
    init_ticks: int = 10
    """Limit for discovery and synchronisation."""
    sync_ticks: int = 5
    """After this much silence a link is given up, and a leadership without a quorum."""
    failover_ms: int = 0
    """After this much silence a majority may replace the leader; 0: only after `sync_ticks`."""
    keeps_clients: bool = False
    """Whether the replica keeps its clients through a change of leader; zab only passes it on."""
    connect_ticks: int = 2
    """Limit for the link to an elected leader."""
    resend_ms: int = 150
    resend_cap_ms: int = 1000
    """Election datagrams are sent again after this time, then after twice as long, up to the
    cap."""
    finalize_ms: int = 200
    """Once a quorum agrees, wait this long for a better vote."""
    founding_wait_ms: int = 3000
    """Before they found an ensemble, blank members wait this long for missing voters."""
    yield_ms: int = 60_000
    """A leader steps down for a member that has promised a later epoch, at most once in this
    time."""
    autocreate: bool = True
    """Whether blank members may found an ensemble (`db.autocreate`)."""
    permit: int = Permit.NONE
    """What entitles this member to begin an ensemble (see `bootstrap`)."""
    token: int = NO_TOKEN
    """A hash of the cluster's token.  A member without data joins no server with another one."""
    has_own_token: bool = False
    """An operator has named the token, so the data of a cluster with another one is no veto."""
    keeps_members: bool = False
    """Only a reconfig changes the members (`reconfigEnabled`): a decision for one voter stands,
    whatever the files name."""
    elects: bool = True
    """False: no election; an oracle calls `Zab.decide` (simulation)."""
    window_bytes_max: int = 16 * 1024 * 1024
    frame_bytes_max: int = 128 * 1024
    """Limit for the entries in one Propose message.  It is below the largest value of a znode, so
    a message has only one of those: a learner copies it three times in one step.  It is also the
    step in which a slow link is filled (`base.flow`)."""
    inflight_bytes_max: int = 8 * 1024 * 1024
    """Limit for entries, or chunks of a snapshot, that a learner has not acknowledged."""
    batch_ms: int = 0
    """The longest time that a leader's proposal waits for others to form a batch (`Batches`)."""
    epoch_entries_max: int = zxids.COUNTER_MAX
    """Number of zxids in an epoch; smaller in simulations, to reach its end."""

    @property
    def init_ms(self) -> int:
        return self.tick_ms * self.init_ticks

    @property
    def sync_ms(self) -> int:
        return self.tick_ms * self.sync_ticks

    @property
    def beat_ms(self) -> int:
        """Half a tick: the interval of pings, and of the check that a quorum answers."""
        return max(1, self.tick_ms // 2)

    @property
    def hand_over_ms(self) -> int:
        """How long a leader waits until its successor has all entries, and how long the other
        members then leave the election to that successor."""
        return max(self.failover_ms, self.resend_cap_ms)


class Member:
    """The part of a Zab that outlives its roles.  Only its own methods assign to its attributes.

    Roles and their parts call it `local`, since they deal with other members too.
    """

    def __init__(
        self,
        me: int,
        identity: Identity | None,
        log: Window,
        options: ZabOptions,
        rng: random.Random,
        suspect: bool,
    ) -> None:
        assert identity is None or identity.server_id == me
        self.me = me
        self.options = options
        self.rng = rng
        self.incarnation = rng.getrandbits(63) | 1
        self.log = log
        self.identity = identity
        """The identity record as it should be; `durable` is the one on disk."""
        self.durable = identity
        recorded = identity.accepted_epoch if identity else 0
        self.accepted_epoch = max(recorded, zxids.epoch_of(log.last))
        """The highest epoch promised. A member without a record has it in memory only."""
        self.highest_epoch = self.accepted_epoch
        """The highest epoch that any member is known to have promised."""
        recovered = recovered_voters(identity, log.base, log.entries)
        self.voter_history = VoterHistory(recovered or [options.voters])
        self._recorded_versions = _versions_in(identity)
        """zxids of the two voter sets in the identity record."""
        self.suspect = suspect
        self.wants_snapshot = suspect
        """The state here is wrong, or the log has nothing in common with the leader's: ask for a
        SNAP."""
        self.permit = options.permit
        self.vetoed = identity is not None and identity.cluster_id == NO_CLUSTER
        """A member with data was met: never found an empty ensemble in this process.

        A record without an ensemble belongs to a member that was about to join one.
        """
        self.restores = NO_ORIGIN
        """The origin of the ensemble that this member can found from a backup, with the servers
        that it hears at present."""
        self.resumes = False
        """This member hears a quorum of its unfinished founding, and one of them has got further.
        It helps to complete that founding, and begins no other."""
        self.yield_at = 0
        """From this time on, a leader may step down for a later epoch again."""
        self.digests: dict[int, int] = {}
        """zxid -> the leader's digest, for entries that are not applied yet."""
        self.make_ping: Callable[[int], Ping] = Ping
        self.staging: Staging | None = None
        self.inbox = Inbox()
        self.outbox = Outbox()
        self._disk_queue = DiskQueue()
        self.disk_watch = DiskWatch(options.sync_ms)
        self.back_at = 0
        """Until this time, in ms, the member is no candidate, since it has resigned; 0: it is
        one."""
        self.timings = Timings()

    # --- identity and standing

    @property
    def voters(self) -> VoterSet:
        return self.voter_history.in_force

    @property
    def configured(self) -> VoterSet:
        """The voter set in force at the last applied entry; version 0 before the log has one."""
        return self.voter_history.at(self.log.applied)

    @property
    def standing(self) -> Standing:
        if self.suspect:
            return Standing.SUSPECT
        return _standing_in(self.identity)

    @property
    def cluster_id(self) -> bytes:
        return _cluster_id_in(self.identity)

    @property
    def origin(self) -> bytes:
        return origin_of(self.cluster_id)

    @property
    def announced(self) -> tuple[Standing, bytes]:
        """Standing and cluster id for datagrams: those of the record on disk.

        Losing schedule with a newer record: 1, which alone has a quorum's weight, founds an
        ensemble, and says that it is a member; that vetoes every founding by the others. It crashes
        before the record is on disk, and is blank again. 1 votes for 3, which may not found an
        ensemble with a blank member: no leader is ever elected.
        """
        cluster_id = _cluster_id_in(self.durable)
        if self.suspect:
            return Standing.SUSPECT, cluster_id
        return _standing_in(self.durable), cluster_id

    @property
    def may_found(self) -> bool:
        """Whether this member may found an ensemble: it is blank, and has met only blank ones, or
        it takes part in a restore.

        A voter set in the log says that a founding got so far that its members may have served
        clients: such a founding can only be resumed.
        """
        if self.standing not in FOUNDERS:
            return False
        if self.voters.version != 0 or self.resumes:
            return False
        if self.restores != NO_ORIGIN:
            return True
        return self.options.autocreate and not self.vetoed and not self.origin

    @property
    def lacks_backup(self) -> bool:
        """Whether this member takes part in a restore, and has no copy of the data yet.

        Losing schedule if it could lead: A has the backup, and dies when B and C have only promised
        its epoch.  B and C complete the founding without the data, and A takes their empty tree.
        """
        if self.standing not in FOUNDERS:
            return False
        if self.origin:
            return self.log.base == zxids.NONE
        return self.restores != NO_ORIGIN

    @property
    def known_members(self) -> set[int]:
        """The members that the log or the configuration file names."""
        return set(self.voters.everyone() + self.options.voters.everyone())

    @property
    def voters_to_ask(self) -> list[int]:
        """Voters in the files that this member has to ask before it begins an ensemble: see
        `bootstrap`.  The list is empty if it cannot begin one."""
        if self.may_found:
            known = [self.me]
        elif self.standing is Standing.MEMBER and self.voters.alone(self.me):
            if self.options.keeps_members and self.voters.decided > 0:
                return []
            known = self.voters.voters()
        else:
            return []
        return [sid for sid in self.options.voters.weighty() if sid not in known]

    @property
    def acts_as_voter(self) -> bool:
        """Whether this member takes part in elections as a voter.

        It does so even if an uncommitted set leaves it out. Losing schedule otherwise: {1..5}
        become {4}; 4 lacks the last entries, so it resigns before the longer logs of the others,
        and they, no longer voters, never lead to bring it up to date.
        """
        if self.standing not in RECORDED and not self.may_found:
            return False
        if self.voters.version <= self.log.committed:
            return self.voters.is_voter(self.me)
        return any(voters.is_voter(self.me) for voters in self.voter_history.sets)

    @property
    def may_lead(self) -> bool:
        """Whether this member is a useful candidate."""
        return self.acts_as_voter and self.is_able and not self.lacks_backup

    @property
    def is_able(self) -> bool:
        """Whether its state is sound, its disk works, and it has not just resigned."""
        return not (self.wants_snapshot or self.disk_watch.hangs or self.back_at)

    @property
    def is_recorded(self) -> bool:
        """Whether the identity record on disk is up to date."""
        return self.identity is self.durable

    # --- what the roles and the election find out

    def maybe_veto(self, standing: int, cluster_id: bytes) -> None:
        """A member with data vetoes empty ensembles for as long as this process lives."""
        if standing in SETTLED or origin_of(cluster_id):
            self.vetoed = True

    def record_promise_of_other(self, epoch: int) -> None:
        self.highest_epoch = max(self.highest_epoch, epoch)

    def record_yield(self, now: int) -> None:
        """This leader steps down for a member that has promised a later epoch."""
        self.yield_at = now + self.options.yield_ms

    def set_founding(self, restores: bytes, *, resumes: bool) -> None:
        self.restores = restores
        self.resumes = resumes

    def hold_permit(self) -> None:
        self.permit = Permit.HELD

    def ask_for_snapshot(self) -> None:
        self.wants_snapshot = True

    def suspend_candidacy(self, until: int) -> None:
        self.back_at = until

    def resume_candidacy(self) -> None:
        self.back_at = 0

    # --- for the replica

    def fill_pings_by(self, make_ping: Callable[[int], Ping]) -> None:
        self.make_ping = make_ping

    def expect_digest(self, zxid: int, digest: int) -> None:
        if self.staging is not None:
            self.staging.digests[zxid] = digest
        else:
            self.digests[zxid] = digest

    def forget_digests(self, applied: int) -> None:
        self.digests = {zxid: digest for zxid, digest in self.digests.items() if zxid > applied}

    # --- identity

    def write_identity(
        self,
        *,
        cluster_id: bytes | None = None,
        founding: bool | None = None,
        accepted_epoch: int | None = None,
    ) -> None:
        """Change the given fields of the identity record; the voter sets come from the log."""
        old = self.identity or self._blank_identity()
        if cluster_id is None:
            cluster_id = old.cluster_id
        if founding is None:
            founding = old.founding
        if accepted_epoch is None:
            accepted_epoch = old.accepted_epoch
        assert accepted_epoch >= old.accepted_epoch, "a promise cannot be taken back"
        self.accepted_epoch = max(self.accepted_epoch, accepted_epoch)
        self._put_identity(
            Identity(
                cluster_id,
                self.me,
                founding,
                accepted_epoch,
                self.voter_history.at(self.log.committed).encode(),
                self.voters.encode(),
                old.generation,
            )
        )

    def _blank_identity(self) -> Identity:
        """A record that says no more than a missing one: the member still counts as blank."""
        voters = self.options.voters.encode()
        return Identity(
            NO_CLUSTER,
            self.me,
            founding=True,
            accepted_epoch=0,
            voters=voters,
            proposed_voters=voters,
        )

    def _put_identity(self, identity: Identity) -> None:
        self.identity = identity
        self._recorded_versions = _versions_in(identity)
        self._disk_queue.add_entries(self.growing_log)
        self._disk_queue.add(WriteIdentity(identity))

    def become_joiner(self, cluster_id: bytes) -> None:
        """Keep a record that counts as blank until this member is synchronised.

        Losing schedule with the leader's cluster id in it: a member loses its directory, crashes
        with half of its log copied back, and counts with that half. A suspect member without a
        record has no directory to write to before the SNAP is complete.
        """
        if self.cluster_id == cluster_id or self.suspect:
            return
        self.vetoed = True
        if self.identity is not None and self.origin:
            # The epoch of a restored copy comes from a clock.  No leader of this ensemble knows it.
            self.identity = replace(self.identity, accepted_epoch=0)
            self.accepted_epoch = 0
            self.outbox.warn(
                "an ensemble from the same backup runs already: its data replaces the copy here"
            )
        if self.identity is None or self.cluster_id != NO_CLUSTER:
            self.write_identity(cluster_id=NO_CLUSTER, founding=True)

    def _record_voters(self) -> None:
        """Record the voter sets committed and last proposed, if there is a record."""
        if self.identity is None or self.staging is not None:
            return
        if self._versions() != self._recorded_versions:
            self.write_identity()

    def _versions(self) -> tuple[int, int]:
        return self.voter_history.at(self.log.committed).version, self.voters.version

    # --- the log

    def append_own(self, kind: int, data: bytes) -> int:
        """Append a leader's entry, due at once: a record with its voter set is written behind
        it."""
        zxid = self.log.append_next(kind, data)
        self.log.release()
        if kind == CONFIG:
            self._add_voters(zxid, data)
        return zxid

    def append_received(self, entries: Sequence[tuple[int, int, bytes]]) -> None:
        """Append entries of a leader; RemoteProtocolError if they do not follow the log (A10)."""
        log = self.growing_log
        for zxid, kind, data in entries:
            if not zxids.follows(log.last, zxid):
                raise RemoteProtocolError(
                    f"{zxids.show(zxid)} cannot follow {zxids.show(log.last)}"
                )
            if kind > KIND_MAX:
                raise RemoteProtocolError(
                    f"entry {zxids.show(zxid)} is of kind {kind}, which a later release of zkpy "
                    "writes: update this server"
                )
            log.append(zxid, kind, data)
            if kind == CONFIG:
                self._add_voters(zxid, data)

    @property
    def growing_log(self) -> Window:
        """The log that takes new entries: that of a SNAP while one comes in."""
        if self.staging is not None:
            return self.staging.log
        return self.log

    def _add_voters(self, zxid: int, data: bytes) -> None:
        history = self.voter_history
        if self.staging is not None:
            history = self.staging.voter_history
        try:
            history.add(VoterSet.decode(data).at(zxid))
        except ValueError as error:
            raise RemoteProtocolError(str(error)) from error
        self._record_voters()

    def truncate(self, zxid: int) -> None:
        self._disk_queue.add_entries(self.growing_log)
        self.log.truncate(zxid)
        self.voter_history.truncate(zxid)
        self._disk_queue.add_truncation(zxid)
        self._record_voters()

    def commit(self, zxid: int) -> None:
        """Commit entries up to `zxid`; a voter set among them is recorded as committed."""
        log = self.growing_log
        if zxid > log.committed:
            log.committed = zxid
            self._record_voters()

    # --- a SNAP coming in

    def begin_staging(self, log: Window, voters: VoterSet, target: int) -> None:
        assert self.staging is None, "a search for a leader ends the last SNAP"
        self._disk_queue.add_entries(self.growing_log)
        old = self.identity or self._blank_identity()
        generation = old.generation + 1
        self.staging = Staging(log, voters, generation, target)
        self._disk_queue.add(BeginGeneration(generation, log.base, log.base_chain))
        self.inbox.add_snap_event(SnapEvent(SnapStep.BEGIN, log.base))

    def stage_chunk(self, data: bytes) -> None:
        assert self.staging
        self.staging.chunks += 1
        self._disk_queue.add(GenerationChunk(data))
        self.inbox.add_snap_event(SnapEvent(SnapStep.DATA, 0, data))

    def stage_end(self, digest: int) -> None:
        self._disk_queue.add(EndGeneration(digest))
        self.inbox.add_snap_event(SnapEvent(SnapStep.END, digest))

    def mark_staging_loaded(self) -> None:
        assert self.staging
        self.staging.loaded = True

    def abandon_staging(self) -> None:
        """Keep the old log and state in force, as if no SNAP had come.

        If the record that adopts the new ones is already on its way to the disk, the SNAP goes on:
        the write cannot be called back, and everything behind it is whole and durable.
        """
        if self.staging is None or self.staging.adopting:
            return
        self.inbox.add_snap_event(SnapEvent(SnapStep.ABORT))
        self.staging = None
        if self.identity is not None:
            self._disk_queue.add(WriteIdentity(self.identity))

    def adopt(self) -> None:
        """Name the new generation in the identity record, which puts it in force."""
        staging = self.staging
        assert staging and not staging.adopting
        staging.adopting = True
        old = self.identity or self._blank_identity()
        committed = staging.voter_history.at(staging.log.committed).encode()
        proposed = staging.voter_history.in_force.encode()
        self._put_identity(
            replace(old, voters=committed, proposed_voters=proposed, generation=staging.generation)
        )

    def _finish_adoption(self, staging: Staging) -> None:
        self.inbox.add_snap_event(SnapEvent(SnapStep.ADOPT, staging.log.base))
        self.log = staging.log
        self.voter_history = staging.voter_history
        self.digests = staging.digests
        self.staging = None
        self.suspect = self.wants_snapshot = False
        self._record_voters()

    # --- the disk

    def take_batch(self, digest_zxid: int, digest: int) -> DiskBatch | None:
        """All steps so far as one batch (group commit); None while a batch is being written."""
        return self._disk_queue.take_batch(
            self.log, self.identity, self.staging, digest_zxid, digest
        )

    def handle_timer(self, now: int) -> None:
        self.watch_disk(now)
        if self.back_at <= now:
            self.back_at = 0

    def watch_disk(self, now: int, stood_still: bool = False) -> None:
        self.disk_watch.check(self._disk_queue.pending_number, self.log, now, stood_still)

    def saved(self, number: int) -> None:
        """The batch is durable; only after this may anything depend on it."""
        batch = self._disk_queue.finish_batch(number)
        self.disk_watch.record_saved()
        self.durable = batch.identity
        batch.log.record_saved(batch.last, batch.size)
        if batch.staging is not None:
            self._staging_saved(batch, batch.staging)

    def _staging_saved(self, batch: PendingBatch, staging: Staging) -> None:
        staging.log.record_saved(batch.staging_last, staging.log.size)
        staging.chunks_saved = batch.chunks
        if staging is not self.staging or not staging.adopting:
            return
        if self.durable is not None and self.durable.generation == staging.generation:
            self._finish_adoption(staging)

    @property
    def adopting(self) -> bool:
        return self.staging is not None and self.staging.adopting


def _standing_in(identity: Identity | None) -> Standing:
    if identity is None or identity.cluster_id == NO_CLUSTER:
        return Standing.BLANK
    if identity.founding:
        return Standing.FOUNDING
    return Standing.MEMBER


def _cluster_id_in(identity: Identity | None) -> bytes:
    if identity is not None:
        return identity.cluster_id
    return NO_CLUSTER


def _versions_in(identity: Identity | None) -> tuple[int, int]:
    if identity is None:
        return 0, 0
    committed = VoterSet.decode(identity.voters)
    return committed.version, VoterSet.decode(identity.proposed_voters).version


def recovered_voters(
    identity: Identity | None, base: int, entries: Iterable[Entry]
) -> list[VoterSet]:
    """The recorded voter sets that are still in the log, and those of its CONFIG entries.

    The newest is in force. The list is empty before there is a record.
    """
    sets = []
    if identity is not None:
        sets.append(_recorded_voters(identity, base))
    for entry in entries:
        if entry.kind == CONFIG and (not sets or entry.zxid > sets[-1].version):
            sets.append(VoterSet.decode(entry.data).at(entry.zxid))
    return sets


def _recorded_voters(identity: Identity, base: int) -> VoterSet:
    """The set in force at `base`.

    A proposed one beyond it counts only if its entry is there: a truncated log has lost it, though
    a crash may have kept the record from saying so.
    """
    committed = VoterSet.decode(identity.voters)
    proposed = VoterSet.decode(identity.proposed_voters)
    if committed.version < proposed.version <= base:
        return proposed
    return committed
