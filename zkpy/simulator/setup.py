"""The configuration of a simulated ensemble: `Setup`, and the settings of its servers."""

from typing import Final

import attrs

from zkpy.base.limits import Limits
from zkpy.base.membership import Configuration, ServerSpec, parse_server
from zkpy.base.zxid import COUNTER_MAX
from zkpy.replica.membership import founding_set
from zkpy.simulator.world import MS
from zkpy.zab.bootstrap import Permit
from zkpy.zab.member import ZabOptions
from zkpy.zab.quorum import Members, Voter, VoterSet

SUPERUSER: Final = b"super:test"
"""Has all permissions: the credential for an auth packet of scheme digest."""
WALL_START_MS: Final = 1_700_000_000_000
BATCH_MS: Final = Limits().batch_ms
RESEND_CAP_MS: Final = 1000
"""As on a real server.  It also decides how long clients are held for a new leader."""


@attrs.define(frozen=True)
class Setup:
    """One ensemble, and the machines that it runs on."""

    voters: tuple[int, ...] = (1, 2, 3)
    observers: tuple[int, ...] = ()
    strangers: tuple[int, ...] = ()
    """Servers that run, but are no members at first. With any, or if `reconfig` is set, the
    membership may change."""
    reconfig: bool = False
    tick_ms: int = 200
    sync_ticks: int = 5
    init_ticks: int = 10
    snap_entries: int = 200
    segment_bytes: int = 1 << 16
    window_bytes: int = 1 << 20
    frame_bytes: int = 1 << 20
    inflight_bytes: int = 1 << 20
    """Limit for entries that a learner has been sent and has not acknowledged."""
    snapshot_slice_nodes: int = 50
    fsync: int = 500
    """Mean time of a batch in microseconds."""
    steady: bool = False
    """Every batch takes exactly the mean time; for scripts."""
    fsync_spike_chance: float = 0.0
    fsync_spike: int = 300 * MS
    pass_delay: int = 100
    """Longest time from an input to its pass."""
    weights: tuple[int, ...] = ()
    """One per voter, in order; empty: all are 1."""
    groups: tuple[int, ...] = ()
    """One per voter, in order; empty: there are no groups."""
    drift_ppm: int = 0
    """Each clock drifts by up to this much."""
    elects: bool = True
    """False: an oracle names leaders."""
    founding_wait_ms: int = 600
    autocreate: bool = True
    """Servers without data may found the ensemble."""
    permit: int = Permit.NONE
    """What entitles a server to begin an ensemble."""
    finalize_ms: int = 0
    """How long to wait for a better vote; 0: a quarter of a tick."""
    epoch_entries: int = COUNTER_MAX
    """Number of zxids in an epoch; small, to reach its end."""
    read_only: bool = False
    """Without a quorum, serve clients that ask for reads only."""
    leader_serves: bool = True
    """The leader serves clients, too."""
    batches: bool = False
    """A leader's proposals wait to form batches, as on a real server."""
    ephemerals_at_once: int = 500
    """A session with more of them ends in several transactions."""
    changes_per_pass: int = 2000
    """After this many changes and events, a pass applies no further entry."""
    look_ns: int = 0
    """The time that passes between two looks of a member at the clock of its `TimeSlice`."""
    local_sessions: bool = False
    """Sessions begin as local ones, and become global with their first ephemeral."""
    failover_ms: int = 0
    """`failoverTimeout`; 0: only syncLimit counts."""
    keeps_clients: bool = False
    """`failoverKeepsClients`."""
    opted_out: tuple[int, ...] = ()
    """Servers that have these two settings switched off."""
    old_members: tuple[int, ...] = ()
    """Servers that speak the version of the members' protocol before session leases."""

    @property
    def ids(self) -> tuple[int, ...]:
        return self.voters + self.observers + self.strangers

    @property
    def changes(self) -> bool:
        return self.reconfig or bool(self.strangers)

    @property
    def configuration(self) -> Configuration:
        """The servers that found the ensemble."""
        roles = dict.fromkeys(self.voters, False) | dict.fromkeys(self.observers, True)
        weights = dict(zip(self.voters, self.weights, strict=False))
        return Configuration.of(
            [line_of(sid, observer) for sid, observer in roles.items()],
            dict(zip(self.voters, self.groups, strict=False)),
            {sid: weight for sid, weight in weights.items() if weight != 1},
        )

    def founding_set(self) -> VoterSet:
        if self.changes:
            return founding_set(self.configuration, WALL_START_MS)
        weights = self.weights or [1] * len(self.voters)
        groups = self.groups or [0] * len(self.voters)
        rows = zip(self.voters, weights, groups, strict=True)
        voters = {sid: Voter(weight, group) for sid, weight, group in rows}
        return VoterSet(Members(voters, self.observers))

    def zab_options(self, sid: int = 0) -> ZabOptions:
        return ZabOptions(
            self.founding_set(),
            failover_ms=0 if sid in self.opted_out else self.failover_ms,
            keeps_clients=self.keeps_clients and sid not in self.opted_out,
            permit=self.permit,
            keeps_members=self.changes,
            tick_ms=self.tick_ms,
            init_ticks=self.init_ticks,
            sync_ticks=self.sync_ticks,
            resend_ms=max(10, self.tick_ms // 4),
            resend_cap_ms=min(self.tick_ms * 2, RESEND_CAP_MS),
            finalize_ms=self.finalize_ms or max(10, self.tick_ms // 4),
            founding_wait_ms=self.founding_wait_ms,
            autocreate=self.autocreate,
            yield_ms=self.tick_ms * 30,
            elects=self.elects,
            window_bytes_max=self.window_bytes,
            frame_bytes_max=self.frame_bytes,
            inflight_bytes_max=self.inflight_bytes,
            epoch_entries_max=self.epoch_entries,
            batch_ms=BATCH_MS if self.batches else 0,
        )

    def limits(self) -> Limits:
        return Limits(
            tick_ms=self.tick_ms,
            init_ticks=self.init_ticks,
            sync_ticks=self.sync_ticks,
            session_timeout_min_ms=2 * self.tick_ms,
            session_timeout_max_ms=20 * self.tick_ms,
            ephemerals_at_once=self.ephemerals_at_once,
            changes_per_pass=self.changes_per_pass,
            snap_entries=self.snap_entries,
            snapshot_slice_nodes=self.snapshot_slice_nodes,
            window_bytes_max=self.window_bytes,
        )


def line_of(sid: int, observer: bool = False) -> ServerSpec:
    """The network knows servers by their numbers, and so do these addresses."""
    role = "observer" if observer else "participant"
    return parse_server(sid, f"10.0.0.{sid}:2888:3888:{role};10.0.0.{sid}:2181")
