"""Simulated machines that start as real servers do: by `plan_start`, from what their disks hold.

A machine has settings and marker files, and an operator can restore, plant or recover its data.
The network knows a machine by its number, which is also its server id.
"""

import itertools
from dataclasses import replace

import attrs

from zkpy.base.effects import (
    BeginGeneration,
    DiskBatch,
    EndGeneration,
    GenerationChunk,
    Identity,
    WriteIdentity,
)
from zkpy.base.membership import Configuration
from zkpy.base.zxid import epoch_of
from zkpy.config.etcd_members import MemberList
from zkpy.offline.backups.advance import ORIGIN_S, advance
from zkpy.offline.recover import Data, steps_to
from zkpy.offline.restore import find_origin, markers_after_restore
from zkpy.replica.membership import MembershipRules, founding_set, known_to, version_of
from zkpy.simulator.cluster import DATA_DIR, Member
from zkpy.simulator.memfs import PowerCut
from zkpy.simulator.setup import WALL_START_MS, line_of
from zkpy.simulator.world import SECOND
from zkpy.start import markers, procedure, start_plan
from zkpy.start.facts import Answer, Autocreate, EtcdStart, Facts, stored_members
from zkpy.start.marker_changes import markers_when_serving
from zkpy.start.outcomes import Ask, Plan, Prepare
from zkpy.state.apply import ReplicatedState
from zkpy.state.snapshot import SnapshotWriter
from zkpy.storage import Storage, StorageOptions
from zkpy.wire.records import OPEN_ACL
from zkpy.wire.txn import LEADER, NO_NUMBER, CreateTxn, TxnHeader
from zkpy.zab.origin import id_with
from zkpy.zab.quorum import VoterSet

FILES, RECONFIG, ETCD = STYLES = ("server lines", "reconfigEnabled", "etcd's flags")
"""How the members of an ensemble are named and changed."""
RESTORE_S = ORIGIN_S + 1_000_000


def lines_of(sids):
    return Configuration.of(map(line_of, sids))


@attrs.frozen
class Settings:
    style: str = FILES
    listed: tuple = ()
    """The voters in zoo.cfg or `--initial-cluster`; none for a standalone server."""
    autocreate: bool | None = None
    is_forced: bool = False


class Machine(Member):
    settings = Settings()
    refusal = ""
    """Why the last start has ended.  A supervisor tries again."""
    cut_chance = 0.0
    """How likely the power fails while a plan is carried out."""

    def boot(self):
        self.fs.kill()
        settings, directory = self.settings, procedure.peek(DATA_DIR, self.fs)
        etcd = EtcdStart(f"m{self.sid}", False, settings.is_forced)
        self._facts = Facts(
            directory,
            self.sid,
            lines_of(settings.listed),
            Autocreate(settings.autocreate),
            WALL_START_MS,
            etcd=etcd if settings.style == ETCD else None,
        )
        if settings.style != ETCD:
            super().boot()
            return
        self._take_list(stored_members(directory))
        while isinstance(outcome := start_plan.plan_start(self._facts), Ask | MemberList):
            if isinstance(outcome, Ask):
                etcd = attrs.evolve(etcd, answers={at: self._ask(at) for at in outcome.addresses})
            else:
                etcd = attrs.evolve(etcd, has_list=True)
                self._take_list(outcome)
            self._facts = attrs.evolve(self._facts, etcd=etcd)
        if outcome is Prepare.RECOVER:
            self.recover()
            self.mark({markers.FORCED: ""})
            self.boot()
        elif isinstance(outcome, Plan):
            super().boot()
        else:
            self._refuse(outcome.why)

    def _take_list(self, listed):
        if listed is not None:
            servers = {**listed.members.servers, self.sid: line_of(self.sid)}
            members = Configuration.of(servers.values(), {}, listed.members.weights)
            self._facts = attrs.evolve(self._facts, members=members, autocreate=Autocreate.NO)

    def _ask(self, address):
        other = self.ensemble.members[int(address.host.rpartition(".")[2])]
        ways = (self.sid, other.sid), (other.sid, self.sid)
        if not other.alive or other.paused or any(self.network.is_blocked(*way) for way in ways):
            return "no answer"
        voters, cluster_id = other.replica.voter_sets[0], other.replica.hello().cluster_id
        if not voters.version or not voters.note:
            return Answer(other._facts.members, 0, cluster_id)
        return Answer(known_to(voters), version_of(voters), cluster_id)

    def _refuse(self, why):
        self.refusal = why
        self.note("crash", f"refused: {why}")
        self.world.after(SECOND, self.ensemble.restart, self)

    def _start(self, recovered):
        directory = procedure.describe_directory(DATA_DIR, recovered, self.fs)
        self._plan = start_plan.plan_start(attrs.evolve(self._facts, directory=directory))
        if not isinstance(self._plan, Plan):
            self._refuse(getattr(self._plan, "why", "the directory has changed"))
            return
        if self.rng.random() < self.cut_chance:
            self.fs.cut_power_at(self.fs.calls + self.rng.randrange(1, 15))
        try:
            procedure.carry_out(self._plan, DATA_DIR, self.storage, recovered, self.fs)
        except PowerCut:
            self.fs.crash()
            self.ensemble.restart_later(self)
            return
        self.fs.cut_power_at(1 << 62)
        self.refusal, self._has_served = "", False
        super()._start(recovered)

    def options(self):
        members, style = self._facts.members, self.settings.style
        voters = founding_set(members, WALL_START_MS) if members.servers else None
        usual = super().options()
        zab = replace(
            usual.zab,
            voters=voters or VoterSet.of([self.sid]),
            autocreate=self._plan.may_found,
            permit=self._plan.permit,
            keeps_members=style != FILES,
        )
        rules = MembershipRules(style != FILES and voters is not None, 1, members, style == ETCD)
        return replace(usual, zab=zab, membership=rules, standalone=voters is None)

    def _after_pass(self):
        super()._after_pass()
        if self.replica.serving and not self._has_served and self._facts.members.servers:
            self._has_served = True
            voters = self.replica.voter_sets[1]
            self.mark(markers_when_serving(self.sid, self._facts.members, voters))

    # --- commands for a stopped server

    def mark(self, changes):
        markers.change(DATA_DIR, changes, self.fs)

    def open(self):
        self.fs.kill()
        options = StorageOptions(self.setup.segment_bytes, 4096)
        return Storage.open(self.fs, DATA_DIR, options=options)

    def restore(self, path, late_s, *, is_named, is_legacy):
        """`zkpy restore` of a backup that has the znode `path`, by a clock that is so far ahead."""
        state = ReplicatedState.founded()
        header = TxnHeader(0, 0, LEADER, 0, NO_NUMBER, 0)
        state.apply(1 << 32 | 1, header, CreateTxn(path, b"", OPEN_ACL, 0, 1))
        unique = self.rng.randbytes(16)
        cluster_id = unique if is_legacy else id_with(find_origin(state, ""), unique)
        advance(state, (RESTORE_S + late_s) * 1000)
        writer, alone = SnapshotWriter(state), VoterSet.of([1]).encode()
        chunks = itertools.takewhile(bool, map(writer.next_chunk, itertools.repeat(100)))
        steps = [
            BeginGeneration(1, state.zxid, state.digest & 0xFFFFFFFF),
            *map(GenerationChunk, chunks),
            EndGeneration(state.digest),
            WriteIdentity(Identity(cluster_id, 1, False, epoch_of(state.zxid), alone, alone)),
        ]
        self.open()[0].execute(DiskBatch(1, steps))
        named = MemberList(self.sid, lines_of(self.settings.listed)) if is_named else None
        legacy = {markers.SEED: markers.FRESH, markers.UNNUMBERED: ""}
        self.mark(legacy if is_legacy else markers_after_restore(named))

    def recover(self):
        storage, recovered = self.open()
        data, members = Data(recovered.identity, recovered), lines_of([self.sid])
        steps = steps_to(members, data, self.rng.randbytes(16), WALL_START_MS)
        storage.execute(DiskBatch(1, steps))
        self.mark({markers.SEED: ""})
