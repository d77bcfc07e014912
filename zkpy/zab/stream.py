"""What a leader sends its learners behind their synchronisation: entries and commits.

Messages to a learner are derived from cursors (`Progress.sent`, `told`) once per pass, in one frame
per learner. No message is queued per proposal, so a slow learner costs no memory beyond the window.
Synchronisation and broadcast are the same stream, so no proposal can fall into a gap between them
(ZOOKEEPER-3023, -4394).
"""

from collections import deque
from dataclasses import dataclass, field
from enum import StrEnum
from typing import Final

from zkpy.wire.peer import Commit, Mark, Propose, Terms
from zkpy.zab.counts import Stopwatch
from zkpy.zab.member import Member
from zkpy.zab.window import bytes_of

PATIENCE: Final = 2
"""Entries that a learner still needs stay in memory up to this many windows."""
PATIENCE_CATCHING_UP: Final = 16
"""Like `PATIENCE`, while the learner is sent a snapshot and the entries written meanwhile."""
BYTES_PER_PASS: Final = 768 * 1024
"""A pass sends a learner no further frame after so many bytes, which take 2 ms: two frames of
small entries, or one with a value of a megabyte.  Its ACK causes the next pass."""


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
    return Terms(0, False, False)


@dataclass(eq=False, slots=True)
class Progress:
    """What the leader knows of one learner."""

    accepted_epoch: int
    standing: int
    cluster_id: bytes
    heard: int
    """When its last message came."""
    counts: bool = False
    """Whether its promises and acks count, if it is a voter (A13)."""
    member: bool = False
    """The record that makes it a full member is durable."""
    stage: Stage = Stage.CALLED
    marks: list[Mark] = field(default_factory=list)
    target: int = 0
    """The learner is up to date once it has acknowledged this entry."""
    sent: int = 0
    acked: int = 0
    told: int = 0
    """Commit watermark that it was told."""
    since: int = 0
    """The leader's last entry when the learner called."""
    up_to_date: bool = False
    caught_up: bool = False
    """At some time it had been sent all entries."""
    answered: int = 0
    """The last ping round that it answered."""
    inflight: deque[tuple[int, int]] = field(default_factory=deque)
    """(last zxid, bytes) of frames not yet acknowledged."""
    inflight_bytes: int = 0
    snapshot_begun: bool = False
    """SnapBegin is sent."""
    chunks: int = 0
    chunks_acked: int = 0
    watch: Stopwatch | None = None
    """Times its ACKs, once it is a member that is up to date."""
    failover_ms: int | None = None
    """The learner's own failover time; None until it has sent its Terms."""
    terms: Terms = field(default_factory=_no_terms)
    """The terms that it was told last."""

    def enter(self, stage: Stage) -> None:
        assert (self.stage, stage) in STAGES, f"from {self.stage} to {stage}"
        self.stage = stage

    def release(self, zxid: int) -> None:
        """Frames up to there have arrived, which makes room for more."""
        while self.inflight and self.inflight[0][0] <= zxid:
            self.inflight_bytes -= self.inflight.popleft()[1]


class Stream:
    """The frames to all learners of one leader."""

    def __init__(self, member: Member) -> None:
        self._member = member
        self._window = member.window
        self._frames: dict[int, tuple[Propose, int]] = {}
        """In this pass: cursor -> frame with the entries behind it, size for the flow control."""

    def send(
        self, learners: dict[int, Progress], digest_zxid: int, digest: int, is_last: bool
    ) -> list[int]:
        """Send all what they lack.  Returns learners that are too slow: they need a SNAP.

        `is_last`: the leader is about to give up, so nothing is left for another pass."""
        self._frames.clear()
        share = self._member.options.inflight_bytes_max if is_last else BYTES_PER_PASS
        slow = []
        for sid, progress in learners.items():
            if progress.stage is not Stage.STREAMING:
                continue
            if progress.sent < self._window.base:
                slow.append(sid)
            else:
                self._feed(sid, progress, digest_zxid, digest, share)
        return slow

    def _feed(
        self, sid: int, progress: Progress, digest_zxid: int, digest: int, share: int
    ) -> None:
        window, options = self._window, self._member.options
        most = min(progress.inflight_bytes + share, options.inflight_bytes_max)
        while progress.sent < window.due and progress.inflight_bytes < most:
            self._send_entries(sid, progress, digest_zxid, digest)
        progress.caught_up |= progress.sent >= window.due
        committed = min(window.committed, progress.sent)
        if committed > progress.told:
            progress.told = committed
            if digest_zxid > committed:
                digest_zxid = digest = 0
            self._member.send(sid, Commit(committed, digest_zxid, digest))

    def _send_entries(self, sid: int, progress: Progress, digest_zxid: int, digest: int) -> None:
        made = self._frames.get(progress.sent)
        if made is None:
            made = self._make_frame(progress.sent, digest_zxid, digest)
            self._frames[progress.sent] = made
        frame, size = made
        progress.sent = frame.entries[-1][0]
        progress.told = max(progress.told, frame.committed)
        progress.inflight.append((progress.sent, size))
        progress.inflight_bytes += size
        self._member.send(sid, frame)

    def _make_frame(self, sent: int, digest_zxid: int, digest: int) -> tuple[Propose, int]:
        window = self._window
        entries = window.after(sent, self._member.options.frame_bytes_max)
        committed = min(window.committed, entries[-1].zxid)
        if digest_zxid > committed:
            digest_zxid = digest = 0
        rows = [(entry.zxid, entry.kind, entry.data) for entry in entries]
        frame = Propose(committed, digest_zxid, digest, entries[-1].chain, rows)
        return frame, bytes_of(entries)

    def trim(self, learners: dict[int, Progress]) -> None:
        """Keep the entries that learners still need, up to `PATIENCE` windows; then they need a
        SNAP.

        A learner that is being sent a snapshot gets more patience. Otherwise, under steady writes,
        the entries behind the snapshot would be gone each time that it had arrived.

        Entries that are not applied here do not count.  Each server may have 8 MiB of writes under
        way, so with three of them a learner would be dropped 8 MiB behind the commits.
        Only the hindmost learner is given up: the window is not full because of the others.
        """
        window = self._window
        if window.held_bytes <= window.bytes_max:
            return
        if not learners:  # the rest would cost a single server 0.7 % of a write
            window.trim(window.applied)
            return
        needed, stages = window.applied, (Stage.SNAPSHOT, Stage.STREAMING)
        reading = [each for each in learners.values() if each.stage in stages]
        behind = [each for each in reading if window.base <= each.sent < needed]
        hindmost = min([each.sent for each in behind], default=needed)
        for progress in behind:
            receives = progress.stage is Stage.SNAPSHOT
            catches_up = receives or (progress.snapshot_begun and not progress.caught_up)
            patience = PATIENCE_CATCHING_UP if catches_up else PATIENCE
            if progress.sent > hindmost or window.has_room(patience):
                needed = min(needed, progress.sent)
        window.trim(needed)
