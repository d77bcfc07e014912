"""What a leader sends its learners: snapshots, entries and commits.

Messages to a learner are derived from cursors (`Progress.sent`, `commit_sent`) once per pass, in
one frame per learner. No message is queued per proposal, so a slow learner costs no memory beyond
the window. Synchronisation and broadcast are the same stream, so no proposal can fall into a gap
between them (ZOOKEEPER-3023, -4394).
"""

from typing import Final

from zkpy.wire.peer import Commit, Propose, SnapBegin, SnapChunk, SnapEnd
from zkpy.zab.member import Member
from zkpy.zab.progress import Progress, Stage
from zkpy.zab.rounds import Rounds
from zkpy.zab.window import bytes_of

PATIENCE: Final = 3
"""Entries that a learner still needs stay in memory up to this many windows."""
PATIENCE_CATCHING_UP: Final = 16
"""Like `PATIENCE`, while the learner is sent a snapshot and the entries written meanwhile."""
BYTES_PER_PASS: Final = 768 * 1024
"""A pass sends a learner no further frame after so many bytes, which take 2 ms: six frames of
small entries, or one with a value of a megabyte.  Its ACK causes the next pass."""


class Stream:
    """The frames to all learners of one leader."""

    def __init__(self, local: Member, learners: dict[int, Progress], rounds: Rounds) -> None:
        self._local = local
        self._learners = learners
        self._rounds = rounds
        self._log = local.log
        self._frames: dict[int, tuple[Propose, int]] = {}
        """In this pass: cursor -> frame with the entries behind it, size for the flow control."""

    def begin_snapshot(self, sid: int) -> None:
        """At the end of a pass, when the state is exactly at `applied`."""
        local = self._local
        progress = self._learners[sid]
        log = local.log
        chain = log.chain_at(log.applied)
        assert chain is not None
        progress.snapshot_begun = True
        progress.sent = log.applied
        progress.target = log.last
        voters = local.voter_history.at(log.applied).encode()
        local.outbox.send(sid, SnapBegin(log.applied, chain, log.last, voters))

    def snapshot_room(self, sid: int) -> int | None:
        progress = self._learners.get(sid)
        if progress is None or progress.stage is not Stage.SNAPSHOT or not progress.snapshot_begun:
            return None
        # The learner has no clients yet, so a long queue on its link does no harm.
        unacked = progress.chunk_ends[-1] - progress.snapshot_bytes_acked
        return max(0, self._local.options.inflight_bytes_max - unacked)

    def snapshot_chunk(self, sid: int, data: bytes) -> None:
        ends = self._learners[sid].chunk_ends
        ends.append(ends[-1] + len(data))
        self._local.outbox.send(sid, SnapChunk(data))

    def snapshot_end(self, sid: int, digest: int) -> None:
        self._learners[sid].enter(Stage.STREAMING)
        self._local.outbox.send(sid, SnapEnd(digest))

    def send(self, digest_zxid: int, digest: int, is_last: bool, now: int) -> list[int]:
        """Send the learners what they lack.  Returns those that are too slow: they need a SNAP.

        `is_last`: the leader is about to give up, so nothing is left for another pass."""
        self._frames.clear()
        slow = []
        for sid, progress in self._learners.items():
            if progress.stage is not Stage.STREAMING:
                continue
            if progress.sent < self._log.base:
                slow.append(sid)
            else:
                self._feed(sid, progress, digest_zxid, digest, is_last, now)
        return slow

    def _feed(
        self, sid: int, progress: Progress, digest_zxid: int, digest: int, is_last: bool, now: int
    ) -> None:
        log = self._log
        flow = progress.flow
        most = flow.inflight_bytes + BYTES_PER_PASS
        if is_last:
            most = flow.inflight_bytes + flow.receiver_room
        while progress.sent < log.due and flow.inflight_bytes < most:
            if flow.is_full and not is_last:
                next_entry = log.after(progress.sent, 1)
                if not flow.admits(bytes_of(next_entry)):
                    self._rounds.ask_about_delivery(progress)
                    break
            self._send_entries(sid, progress, digest_zxid, digest, now)
        if progress.sent >= log.due:
            progress.caught_up = True
        committed = min(log.committed, progress.sent)
        if committed > progress.commit_sent:
            progress.commit_sent = committed
            if digest_zxid > committed:
                digest_zxid = digest = 0
            self._local.outbox.send(sid, Commit(committed, digest_zxid, digest))

    def _send_entries(
        self, sid: int, progress: Progress, digest_zxid: int, digest: int, now: int
    ) -> None:
        made = self._frames.get(progress.sent)
        if made is None:
            made = self._make_frame(progress.sent, digest_zxid, digest)
            self._frames[progress.sent] = made
        frame, size = made
        progress.sent = frame.entries[-1][0]
        progress.commit_sent = max(progress.commit_sent, frame.committed)
        progress.flow.add(progress.sent, size, now)
        self._local.outbox.send(sid, frame)

    def _make_frame(self, sent: int, digest_zxid: int, digest: int) -> tuple[Propose, int]:
        log = self._log
        entries = log.after(sent, self._local.options.frame_bytes_max)
        committed = min(log.committed, entries[-1].zxid)
        if digest_zxid > committed:
            digest_zxid = digest = 0
        rows = [(entry.zxid, entry.kind, entry.data) for entry in entries]
        frame = Propose(committed, digest_zxid, digest, entries[-1].chain, rows)
        return frame, bytes_of(entries)

    def trim(self) -> None:
        """Keep the entries that learners still need, up to `PATIENCE` windows; then they need a
        SNAP.

        A learner that is being sent a snapshot gets more patience. Otherwise, under steady writes,
        the entries behind the snapshot would be gone each time that it had arrived.

        Entries that are not applied here do not count.  Each server may have 8 MiB of writes under
        way, so with five of them a learner would be dropped 8 MiB behind the commits.
        Only the hindmost learner is given up: the window is not full because of the others.
        """
        log = self._log
        learners = self._learners
        if log.held_bytes <= log.bytes_max:
            return
        if not learners:  # the rest would cost a single server 0.7 % of a write
            log.trim(log.applied)
            return
        needed = log.applied
        behind = []
        for progress in learners.values():
            is_reading = progress.stage in (Stage.SNAPSHOT, Stage.STREAMING)
            if is_reading and log.base <= progress.sent < needed:
                behind.append(progress)
        hindmost = min([progress.sent for progress in behind], default=needed)
        for progress in behind:
            patience = PATIENCE
            is_after_snapshot = progress.snapshot_begun and not progress.caught_up
            if progress.stage is Stage.SNAPSHOT or is_after_snapshot:
                patience = PATIENCE_CATCHING_UP
            if progress.sent > hindmost or log.has_room(patience):
                needed = min(needed, progress.sent)
        log.trim(needed)
