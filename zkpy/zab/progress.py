"""What a leader knows of each learner.  The leader and its parts share one table of `Progress`."""

from dataclasses import dataclass, field
from enum import StrEnum
from typing import Final

from zkpy.base.flow import Flow
from zkpy.wire.peer import Mark, Terms
from zkpy.zab.counts import Stopwatch
from zkpy.zab.quorum import VoterSet


class Stage(StrEnum):
    """How far one learner has come.  It is a key for each message, and `Enum` hashes slowly."""

    CALLED = "called"
    """FOLLOWERINFO is here; the epoch is not yet chosen, or not yet durable."""
    OFFERED = "offered"
    """LEADERINFO is sent."""
    PROMISED = "promised"
    """ACKEPOCH is here; synchronisation has not begun."""
    SNAPSHOT = "snapshot"
    """A SNAP is being sent."""
    STREAMING = "streaming"
    """Entries and commits follow the cursor `sent`."""


STAGES: Final[dict[tuple[Stage, Stage], str]] = {
    (Stage.CALLED, Stage.OFFERED): "the leader's promise is durable, LeaderInfo sent",
    (Stage.OFFERED, Stage.PROMISED): "AckEpoch",
    (Stage.PROMISED, Stage.STREAMING): "Diff or Trunc sent",
    (Stage.PROMISED, Stage.SNAPSHOT): "a snapshot is due",
    (Stage.SNAPSHOT, Stage.STREAMING): "SnapEnd sent",
}
"""(from, to) -> cause. A learner that is out of step loses its link instead."""


def _no_terms() -> Terms:
    return Terms(0, keeps_clients=False, is_cut_off=False)


def _no_chunks() -> list[int]:
    return [0]


@dataclass(eq=False, slots=True)
class Progress:
    """What the leader knows of one learner."""

    accepted_epoch: int
    standing: int
    cluster_id: bytes
    heard: int
    """When its last bytes came."""
    flow: Flow
    """The frames that it has not acknowledged, by their last zxids."""
    is_trusted: bool = False
    """Its data is sound (A13).  This does not make it a voter: an observer can be trusted, too.
    Promises and ACKs count only if they are those of a trusted voter."""
    has_joined: bool = False
    """The record that gives it the standing MEMBER is durable."""
    stage: Stage = Stage.CALLED
    marks: list[Mark] = field(default_factory=list)
    target: int = 0
    """The learner is up to date once it has acknowledged this entry."""
    sent: int = 0
    acked: int = 0
    commit_sent: int = 0
    """The last commit watermark that it was sent."""
    last_at_call: int = 0
    """The leader's last entry when the learner called."""
    up_to_date: bool = False
    caught_up: bool = False
    """At some time it had been sent all entries."""
    answered: int = 0
    """The last ping round that it answered."""
    delivery_round: int | None = None
    """Its answer to this round will show that the entries up to `delivery_zxid` have arrived."""
    delivery_zxid: int = 0
    snapshot_begun: bool = False
    """SnapBegin is sent."""
    chunk_ends: list[int] = field(default_factory=_no_chunks)
    """At index n, the size of the first n chunks of its snapshot."""
    chunks_acked: int = 0
    stopwatch: Stopwatch | None = None
    """Times its ACKs, once it is a member that is up to date."""
    failover_ms: int | None = None
    """The learner's own failover time; None until it has sent its Terms."""
    terms: Terms = field(default_factory=_no_terms)
    """The terms that it was told last."""

    @property
    def snapshot_bytes_acked(self) -> int:
        return self.chunk_ends[self.chunks_acked]

    def enter(self, stage: Stage) -> None:
        assert (self.stage, stage) in STAGES, f"from {self.stage} to {stage}"
        self.stage = stage


def trusted(learners: dict[int, Progress]) -> list[tuple[int, Progress]]:
    return [(sid, progress) for sid, progress in learners.items() if progress.is_trusted]


def find_successors(learners: dict[int, Progress], voters: VoterSet) -> list[int]:
    """The trusted voters that are up to date, and so could lead in the leader's place."""
    up_to_date = [sid for sid, progress in trusted(learners) if progress.up_to_date]
    return sorted(filter(voters.is_voter, up_to_date))
