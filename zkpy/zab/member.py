"""State of a member that outlives its roles: log, identity, voter sets, links, work for the disk.

Roles come and go as whole objects (`role.ActiveRole`). No message that depends
on a write is queued: a role checks what is durable (`window.saved`, `durable`) and derives its
messages from that, so that no order of events can send one too early.
"""

import random
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, replace
from typing import Final

from zkpy.base import zxid as zxids
from zkpy.base.effects import (
    Append,
    BeginGeneration,
    DiskBatch,
    DiskStep,
    EndGeneration,
    Entry,
    EntryKind,
    GenerationChunk,
    Identity,
    SnapEvent,
    SnapStep,
    Truncate,
    WriteIdentity,
)
from zkpy.wire.errors import RemoteProtocolError
from zkpy.wire.peer import NO_CLUSTER, NO_TOKEN, Ping, Standing
from zkpy.zab.bootstrap import Permit
from zkpy.zab.counts import Timings
from zkpy.zab.disk_watch import DiskWatch
from zkpy.zab.origin import NO_ORIGIN, origin_of
from zkpy.zab.quorum import VoterHistory, VoterSet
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
    step in which a slow link is filled (`flow`)."""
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


class Staging:
    """A SNAP coming in: a log and a generation beside those in force.

    Losing schedule if it replaced the old log at once: the quorum {L, B, C} acknowledged w; B drops
    its log for L's snapshot, and C dies before B has the tail again: w is on L alone (rule D8).
    """

    def __init__(self, window: Window, voters: VoterSet, generation: int, target: int) -> None:
        self.window = window
        self.history = VoterHistory([voters])
        self.generation = generation
        self.target = target
        self.digests: dict[int, int] = {}
        self.chunks = self.chunks_saved = 0
        self.loaded = False
        self.adopting = False


class _Batch:
    """State that becomes durable with the batch being written."""

    def __init__(
        self,
        number: int,
        window: Window,
        last: int,
        size: int,
        identity: Identity | None,
        staging: Staging | None,
        staging_last: int,
        chunks: int,
    ) -> None:
        self.number = number
        self.window = window
        self.last = last
        self.size = size
        self.identity = identity
        self.staging = staging
        self.staging_last = staging_last
        self.chunks = chunks


class Member:
    """The part of a Zab that outlives its roles."""

    def __init__(
        self,
        me: int,
        identity: Identity | None,
        window: Window,
        options: ZabOptions,
        rng: random.Random,
        suspect: bool,
    ) -> None:
        assert identity is None or identity.server_id == me
        self.me = me
        self.options = options
        self.rng = rng
        self.incarnation = rng.getrandbits(63) | 1
        self.window = window
        self.identity = identity
        """The identity record as it should be; `durable` is the one on disk."""
        self.durable = identity
        recorded = identity.accepted_epoch if identity else 0
        self.accepted_epoch = max(recorded, zxids.epoch_of(window.last))
        """The highest epoch promised. A member without a record has it in memory only."""
        self.highest_epoch = self.accepted_epoch
        """The highest epoch that any member is known to have promised."""
        recovered = recovered_voters(identity, window.base, window.entries)
        self.history = VoterHistory(recovered or [options.voters])
        self._recorded = _versions_in(identity)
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
        that it hears at present.  The election sets it."""
        self.resumes = False
        """This member hears a quorum of its unfinished founding, and one of them has got further.
        It helps to complete that founding, and begins no other.  The election sets it."""
        self.yield_at = 0
        self.links: dict[int, None] = {}
        self.out: list[tuple[int, object]] = []
        self.out_replica_messages: list[tuple[int, object]] = []
        """Sent behind all other messages of a pass, so that no answer overtakes its commit."""
        self.votes: list[tuple[int, object]] = []
        self.alarms: list[str] = []
        """The election's reports for the operator."""
        self.closes: list[int] = []
        self.replica_messages: list[tuple[int, bytes]] = []
        self.pings: list[tuple[int, Ping]] = []
        self.snaps: list[SnapEvent] = []
        self.digests: dict[int, int] = {}
        self.halt: str | None = None
        self.warning: str | None = None
        """A line for the operator's log."""
        self.make_ping: Callable[[int], Ping] = Ping
        self.staging: Staging | None = None
        self._steps: list[DiskStep] = []
        self._batch: _Batch | None = None
        self.disk = DiskWatch(options.sync_ms)
        self.back_at = 0
        """Until this time, in ms, the member is no candidate, since it has resigned; 0: it is
        one."""
        self._number = 0
        self.timings = Timings()

    # --- identity and standing

    @property
    def voters(self) -> VoterSet:
        return self.history.in_force

    @property
    def configured(self) -> VoterSet:
        """The voter set in force at the last applied entry; version 0 before the log has one."""
        return self.history.at(self.window.applied)

    @property
    def standing(self) -> Standing:
        return Standing.SUSPECT if self.suspect else _standing_in(self.identity)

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
        standing = Standing.SUSPECT if self.suspect else _standing_in(self.durable)
        return standing, _cluster_id_in(self.durable)

    @property
    def may_found(self) -> bool:
        """Whether this member may found an ensemble: it is blank, and has met only blank ones, or
        it takes part in a restore.

        A voter set in the log says that a founding got so far that its members may have served
        clients: such a founding can only be resumed.
        """
        blank = self.standing in FOUNDERS
        unset = self.voters.version == 0 and not self.resumes
        may_be_empty = self.options.autocreate and not self.vetoed and not self.origin
        return blank and unset and (may_be_empty or self.restores != NO_ORIGIN)

    @property
    def lacks_backup(self) -> bool:
        """Whether this member takes part in a restore, and has no copy of the data yet.

        Losing schedule if it could lead: A has the backup, and dies when B and C have only promised
        its epoch.  B and C complete the founding without the data, and A takes their empty tree.
        """
        if self.standing not in FOUNDERS or not (self.restores or self.origin):
            return False
        return not self.origin or self.window.base == zxids.NONE

    @property
    def others(self) -> list[int]:
        """Voters in the files that this member has to ask before it begins an ensemble: see
        `bootstrap`.  None if it cannot begin one."""
        if self.may_found:
            known = [self.me]
        elif self.standing is Standing.MEMBER and self.voters.alone(self.me):
            decided = self.options.keeps_members and self.voters.decided > 0
            known = self.options.voters.voters() if decided else self.voters.voters()
        else:
            return []
        return [sid for sid in self.options.voters.weighty() if sid not in known]

    @property
    def stands(self) -> bool:
        """Whether this member takes part in elections as a voter.

        It does so even if an uncommitted set leaves it out. Losing schedule otherwise: {1..5}
        become {4}; 4 lacks the last entries, so it resigns before the longer logs of the others,
        and they, no longer voters, never lead to bring it up to date.
        """
        sets = self.history.sets
        committed = self.voters.version <= self.window.committed
        named = any(voters.is_voter(self.me) for voters in (sets[-1:] if committed else sets))
        return named and (self.standing in RECORDED or self.may_found)

    @property
    def may_lead(self) -> bool:
        """Whether this member is a useful candidate."""
        return self.stands and self.is_able and not self.lacks_backup

    @property
    def is_able(self) -> bool:
        """Whether its state is sound, its disk works, and it has not just resigned."""
        return not (self.wants_snapshot or self.disk.hangs or self.back_at)

    @property
    def is_recorded(self) -> bool:
        """Whether the identity record on disk is up to date."""
        return self.identity is self.durable

    def meet(self, standing: int, cluster_id: bytes) -> None:
        """A member with data vetoes empty ensembles for as long as this process lives."""
        if standing in SETTLED or origin_of(cluster_id):
            self.vetoed = True

    # --- links

    def send(self, sid: int, message: object) -> None:
        if sid in self.links:
            self.out.append((sid, message))

    def close(self, sid: int) -> None:
        if sid in self.links:
            del self.links[sid]
            self.closes.append(sid)
            self.forget_messages(sid)

    def forget_messages(self, sid: int) -> None:
        self.out = [item for item in self.out if item[0] != sid]
        self.out_replica_messages = [item for item in self.out_replica_messages if item[0] != sid]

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
        epoch = old.accepted_epoch if accepted_epoch is None else accepted_epoch
        assert epoch >= old.accepted_epoch, "a promise cannot be taken back"
        self.accepted_epoch = max(self.accepted_epoch, epoch)
        self._put_identity(
            Identity(
                old.cluster_id if cluster_id is None else cluster_id,
                self.me,
                old.founding if founding is None else founding,
                epoch,
                self.history.at(self.window.committed).encode(),
                self.voters.encode(),
                old.generation,
            )
        )

    def _blank_identity(self) -> Identity:
        """A record that says no more than a missing one: the member still counts as blank."""
        voters = self.options.voters.encode()
        return Identity(NO_CLUSTER, self.me, True, 0, voters, voters)

    def _put_identity(self, identity: Identity) -> None:
        self.identity = identity
        self._recorded = _versions_in(identity)
        self._flush()
        self._steps.append(WriteIdentity(identity))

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
            self.identity, self.accepted_epoch = replace(self.identity, accepted_epoch=0), 0
            self.warning = (
                "an ensemble from the same backup runs already: its data replaces the copy here"
            )
        if self.identity is None or self.cluster_id != NO_CLUSTER:
            self.write_identity(cluster_id=NO_CLUSTER, founding=True)

    def _record_voters(self) -> None:
        """Record the voter sets committed and last proposed, if there is a record."""
        if self.identity is not None and not self.staging and self._versions() != self._recorded:
            self.write_identity()

    def _versions(self) -> tuple[int, int]:
        return self.history.at(self.window.committed).version, self.voters.version

    # --- the log

    def append_own(self, kind: int, data: bytes) -> int:
        """Append a leader's entry, due at once: a record with its voter set is written behind
        it."""
        zxid = self.window.append_next(kind, data)
        self.window.release()
        if kind == CONFIG:
            self._add_voters(self.history, zxid, data)
        return zxid

    def append_received(self, entries: Sequence[tuple[int, int, bytes]]) -> None:
        """Append entries of a leader; RemoteProtocolError if they do not follow the log (A10)."""
        window, history = self._active()
        for zxid, kind, data in entries:
            if not zxids.follows(window.last, zxid):
                raise RemoteProtocolError(
                    f"{zxids.show(zxid)} cannot follow {zxids.show(window.last)}"
                )
            if kind > KIND_MAX:
                raise RemoteProtocolError(
                    f"entry {zxids.show(zxid)} is of kind {kind}, which a later release of zkpy "
                    "writes: update this server"
                )
            window.append(zxid, kind, data)
            if kind == CONFIG:
                self._add_voters(history, zxid, data)

    def _active(self) -> tuple[Window, VoterHistory]:
        """The log that grows: that of a SNAP while one comes in."""
        if self.staging:
            return self.staging.window, self.staging.history
        return self.window, self.history

    def _add_voters(self, history: VoterHistory, zxid: int, data: bytes) -> None:
        try:
            history.add(VoterSet.decode(data).at(zxid))
        except ValueError as error:
            raise RemoteProtocolError(str(error)) from error
        self._record_voters()

    def truncate(self, zxid: int) -> None:
        self._flush()
        self.window.truncate(zxid)
        self.history.truncate(zxid)
        if self._batch:
            self._batch.last = min(self._batch.last, zxid)
        self._steps.append(Truncate(zxid))
        self._record_voters()

    def commit(self, zxid: int) -> None:
        """Commit entries up to `zxid`; a voter set among them is recorded as committed."""
        window, _ = self._active()
        if zxid > window.committed:
            window.committed = zxid
            self._record_voters()

    # --- a SNAP coming in

    def begin_staging(self, window: Window, voters: VoterSet, target: int) -> None:
        assert self.staging is None, "a search for a leader ends the last SNAP"
        self._flush()
        generation = (self.identity.generation if self.identity else 1) + 1
        self.staging = Staging(window, voters, generation, target)
        self._steps.append(BeginGeneration(generation, window.base, window.base_chain))
        self.snaps.append(SnapEvent(SnapStep.BEGIN, window.base))

    def stage_chunk(self, data: bytes) -> None:
        assert self.staging
        self.staging.chunks += 1
        self._steps.append(GenerationChunk(data))
        self.snaps.append(SnapEvent(SnapStep.DATA, 0, data))

    def stage_end(self, digest: int) -> None:
        self._steps.append(EndGeneration(digest))
        self.snaps.append(SnapEvent(SnapStep.END, digest))

    def abandon_staging(self) -> None:
        """Keep the old log and state in force, as if no SNAP had come.

        If the record that adopts the new ones is already on its way to the disk, the SNAP goes on:
        the write cannot be called back, and everything behind it is whole and durable.
        """
        if self.staging is None or self.staging.adopting:
            return
        self.snaps.append(SnapEvent(SnapStep.ABORT))
        self.staging = None
        if self.identity is not None:
            self._steps.append(WriteIdentity(self.identity))

    def adopt(self) -> None:
        """Name the new generation in the identity record, which puts it in force."""
        staging = self.staging
        assert staging and not staging.adopting
        staging.adopting = True
        self._flush()
        old = self.identity or self._blank_identity()
        committed = staging.history.at(staging.window.committed).encode()
        proposed = staging.history.in_force.encode()
        self._put_identity(
            replace(old, voters=committed, proposed_voters=proposed, generation=staging.generation)
        )

    def _finish_adoption(self, staging: Staging) -> None:
        self.snaps.append(SnapEvent(SnapStep.ADOPT, staging.window.base))
        self.window, self.history, self.digests = staging.window, staging.history, staging.digests
        self.staging = None
        self.suspect = self.wants_snapshot = False
        self._record_voters()

    # --- the disk

    def _flush(self, digest_zxid: int = 0, digest: int = 0) -> None:
        """Turn the appended entries into a step, before the next step of another kind.

        It has the commit watermark of this moment. With a later one, entries that a following
        Truncate removes would look committed after a crash between the two steps.
        """
        window, _ = self._active()
        if not window.has_unflushed:
            return
        entries = window.take_unflushed()
        last = self._steps[-1] if self._steps else None
        if isinstance(last, Append):
            last.entries += entries
            last.committed, last.digest_zxid, last.digest = window.committed, digest_zxid, digest
        else:
            self._steps.append(Append(entries, window.committed, digest_zxid, digest))

    def take_batch(self, digest_zxid: int, digest: int) -> DiskBatch | None:
        """All steps so far as one batch (group commit); None while a batch is being written."""
        if self._batch is not None:
            return None
        if self.staging is None:
            self._flush(digest_zxid, digest)
        else:
            self._flush()
        if not self._steps:
            return None
        self._number += 1
        batch = DiskBatch(self._number, self._steps)
        self._steps = []
        staging = self.staging
        self._batch = _Batch(
            self._number,
            self.window,
            self.window.due,
            self.window.size,
            self.identity,
            staging,
            staging.window.last if staging else 0,
            staging.chunks if staging else 0,
        )
        return batch

    def handle_timer(self, now: int) -> None:
        self.watch_disk(now)
        if self.back_at <= now:
            self.back_at = 0

    def watch_disk(self, now: int, stood_still: bool = False) -> None:
        number = self._batch.number if self._batch is not None else 0
        self.disk.look(number, self.window, now, stood_still)

    def saved(self, number: int) -> None:
        """The batch is durable; only after this may anything depend on it."""
        batch = self._batch
        assert batch is not None and batch.number == number, "an unknown batch was saved"
        self._batch = None
        self.disk.hangs = False
        self.durable = batch.identity
        batch.window.note_saved(batch.last, batch.size)
        if batch.staging is not None:
            self._staging_saved(batch, batch.staging)

    def _staging_saved(self, batch: _Batch, staging: Staging) -> None:
        staging.window.note_saved(batch.staging_last, staging.window.size)
        staging.chunks_saved = batch.chunks
        if staging is self.staging and staging.adopting and self._names(staging):
            self._finish_adoption(staging)

    def _names(self, staging: Staging) -> bool:
        return self.durable is not None and self.durable.generation == staging.generation

    @property
    def adopting(self) -> bool:
        return self.staging is not None and self.staging.adopting


def _standing_in(identity: Identity | None) -> Standing:
    if identity is None or identity.cluster_id == NO_CLUSTER:
        return Standing.BLANK
    return Standing.FOUNDING if identity.founding else Standing.MEMBER


def _cluster_id_in(identity: Identity | None) -> bytes:
    return identity.cluster_id if identity is not None else NO_CLUSTER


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
    sets = [_recorded_voters(identity, base)] if identity else []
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
    return proposed if committed.version < proposed.version <= base else committed
