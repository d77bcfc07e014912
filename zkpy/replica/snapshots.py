"""Snapshots of the state: written to this server's disk, sent by a leader to its learners,
and received by a learner.  `zkpy.state.snapshot` has the format.
"""

import itertools
import random
from collections.abc import Iterator
from typing import Final

from zkpy.base import zxid as zxids
from zkpy.base.effects import (
    Recovered,
    SnapEvent,
    SnapshotBegin,
    SnapshotChunk,
    SnapshotEnd,
    SnapshotStep,
    SnapStep,
)
from zkpy.base.errors import CorruptionError
from zkpy.base.limits import Limits
from zkpy.state.apply import ReplicatedState
from zkpy.state.snapshot import SnapshotReader, SnapshotWriter, load
from zkpy.zab.window import Window
from zkpy.zab.zab import Zab

SLICE_MS: Final = 2
"""The time between two slices of a snapshot."""
LOG_WAIT_MS: Final = 10 * SLICE_MS
"""The time until the next try while the disk lacks a part of the log before the snapshot."""
MAKE_ROOM_MS: Final = 10_000
"""The time between two snapshots while the disk is nearly full."""


class OwnSnapshots:
    """Decides when a snapshot for the disk is due, and makes it in slices.

    Slices without a pause would use the processor for a second where the state is large.  The
    kernel then delays the thread, and clients wait longer than for one slice.
    """

    def __init__(self, limits: Limits, rng: random.Random) -> None:
        self._slice_nodes = limits.snapshot_slice_nodes
        self._interval = limits.snap_entries
        self._rng = rng
        self._entries = 0
        """The entries that were applied since the last snapshot, including those of a replay."""
        self._bytes = 0
        """The size of these entries."""
        self._bytes_max = limits.snap_bytes
        self._due_after = self._draw_interval()
        self._writer: SnapshotWriter | None = None
        self._steps: list[SnapshotStep] = []
        self.next_slice = 0
        """When the next slice may be made, in ms of the core's clock."""
        self.paused = False
        """Set by the shell while its snapshot writer is behind: no slices are made."""
        self.low_space = False
        """The disk is nearly full.  Each snapshot lets the shell remove an older one, and the log
        before it.  Otherwise znodes could be deleted in vain: no write would be accepted again,
        and without writes no snapshot would be due."""

    @property
    def busy(self) -> bool:
        """Whether a slice can be made now, or a part of the state copied."""
        writer = self._writer
        return writer is not None and not (self.paused and writer.copied)

    def is_due(self, now: int) -> bool:
        """Whether `advance` has work for the snapshot under way."""
        return now >= self.next_slice and (self.busy or self._must_free_space)

    @property
    def _must_free_space(self) -> bool:
        return self.low_space and self._entries > 0 and self._writer is None

    def count_entries(self, count: int, size: int) -> None:
        self._entries += count
        self._bytes += size

    def advance(
        self, state: ReplicatedState, window: Window, generation: int | None, now: int
    ) -> None:
        """Begin a snapshot if one is due, or make the next slice of the one under way.

        No snapshot begins while the state has no `generation`.
        """
        if self._writer is None:
            due = self._entries >= self._due_after or self._bytes >= self._bytes_max
            if (due or self.is_due(now)) and generation is not None:
                self.next_slice = now
                self._begin(state, window, generation)
        elif now >= self.next_slice:
            # A start refuses a snapshot beyond the end of the log, which the disk may still lack.
            is_log_behind = window.saved < self._writer.zxid
            if is_log_behind:
                self.next_slice = now + LOG_WAIT_MS
            else:
                self.next_slice = now + SLICE_MS
            if self.paused or is_log_behind or not self._writer.copied:
                self._writer.copy(self._slice_nodes)
            else:
                self._make_slice(self._writer)

    def abandon(self) -> None:
        """Drop the snapshot under way, because its state is wrong or has been replaced."""
        writer = self._writer
        self._writer = None
        if writer is not None:
            writer.give_up()

    def take_steps(self) -> list[SnapshotStep]:
        steps = self._steps
        self._steps = []
        return steps

    def _draw_interval(self) -> int:
        """A random interval, so that members do not all make their snapshots at the same time."""
        least = self._interval // 2 + 1
        return self._rng.randint(least, max(least, self._interval))

    def _begin(self, state: ReplicatedState, window: Window, generation: int) -> None:
        chain = window.chain_at(state.zxid)
        assert chain is not None, "the window holds all that was applied since its base"
        self._entries = 0
        self._bytes = 0
        self._due_after = self._draw_interval()
        self._writer = SnapshotWriter(state)
        self._steps.append(SnapshotBegin(state.zxid, chain, generation))

    def _make_slice(self, writer: SnapshotWriter) -> None:
        chunk = writer.next_chunk(self._slice_nodes)
        if chunk is not None:
            self._steps.append(SnapshotChunk(chunk))
        else:
            self._steps.append(SnapshotEnd(writer.zxid, writer.digest))
            self._writer = None
            self.next_slice += MAKE_ROOM_MS


class SentSnapshots:
    """SNAPs sent to learners: one slice per learner and pass, while the learner keeps up."""

    def __init__(self, zab: Zab, limits: Limits) -> None:
        self._zab = zab
        self._slice_nodes = limits.snapshot_slice_nodes
        self._writers: dict[int, SnapshotWriter] = {}

    @property
    def busy(self) -> bool:
        """A slice could be sent now, or a part of the state copied."""
        return bool(self._writers) and any(map(self._can_advance, self._writers))

    def _can_advance(self, sid: int) -> bool:
        return not self._writers[sid].copied or bool(self._zab.snapshot_room(sid))

    def begin(self, sid: int, state: ReplicatedState) -> None:
        """Send the learner the state as it is now."""
        self._forget(sid)
        self._writers[sid] = SnapshotWriter(state)

    def advance(self) -> None:
        if not self._writers:
            return
        for sid, writer in list(self._writers.items()):
            room = self._zab.snapshot_room(sid)
            if room is None:
                self._forget(sid)
            elif room > 0 and writer.copied:
                self._send_slice(sid, writer)
            else:
                writer.copy(self._slice_nodes)

    def _forget(self, sid: int) -> None:
        writer = self._writers.pop(sid, None)
        if writer is not None:
            writer.give_up()

    def _send_slice(self, sid: int, writer: SnapshotWriter) -> None:
        chunk = writer.next_chunk(self._slice_nodes)
        if chunk is not None:
            self._zab.snapshot_chunk(sid, chunk)
        else:
            self._zab.snapshot_end(sid, writer.digest)
            del self._writers[sid]


class ReceivedSnapshot:
    """A SNAP being received: decoded into a new state, which later replaces the present one."""

    def __init__(self) -> None:
        self._reader: SnapshotReader | None = None
        """It is None after damage, too, so the rest of that snapshot is ignored."""
        self._state: ReplicatedState | None = None
        self.counting: Iterator[None] | None = None
        """The steps after the END: they check the state, and count the znodes below quotas."""

    def follow(self, event: SnapEvent) -> bool:
        """Handle any event but ADOPT, and return whether the state has become complete.  Raises
        CorruptionError if the snapshot is damaged."""
        reader = self._reader
        self._reader = None
        if event.step is SnapStep.BEGIN:
            self.abort()
            self._reader = SnapshotReader()
        elif event.step is SnapStep.ABORT:
            self.abort()
        elif reader is not None and event.step is SnapStep.DATA:
            reader.feed(event.data)
            self._reader = reader
        elif reader is not None:
            self.counting = self._complete(reader, event.number)
            return self.count_more()
        return False

    def _complete(self, reader: SnapshotReader, digest: int) -> Iterator[None]:
        state = reader.finish()
        if state.digest != digest:
            raise CorruptionError("the snapshot's digest is not the leader's")
        yield from state.quota.rebuild(state.tree)
        self._state = state

    def count_more(self) -> bool:
        """Take the next step, and return whether the state has become complete.  Raises
        CorruptionError if the snapshot is incomplete or has another digest."""
        counting = self.counting
        if counting is None:
            return False
        self.counting = None  # It stays None if the step raises an error.
        try:
            next(counting)
        except StopIteration:
            return True
        self.counting = counting
        return False

    def take(self, zxid: int) -> ReplicatedState:
        """The received state, which is in force from now on."""
        while self.counting is not None:  # in the template of readers, which serves no clients
            self.count_more()
        state = self._state
        self.abort()
        assert state is not None and state.zxid == zxid, "another snapshot was adopted"
        return state

    def abort(self) -> None:
        """Drop what has come so far."""
        self._reader = None
        self._state = None
        self.counting = None


def load_state(recovered: Recovered) -> ReplicatedState:
    """The state in the recovered snapshot.  Zab then delivers the log behind it."""
    if recovered.state is not None:
        assert isinstance(recovered.state, ReplicatedState)
        return recovered.state
    chunks = iter(recovered.snapshot)
    first = next(chunks, None)
    if first is None and recovered.snapshot_zxid == zxids.NONE:
        return ReplicatedState.founded()
    state = load(itertools.chain((first or b"",), chunks))
    if (state.zxid, state.digest) != (recovered.snapshot_zxid, recovered.snapshot_digest):
        raise CorruptionError(
            f"the snapshot at {zxids.show(recovered.snapshot_zxid)} does not match its trailer"
        )
    return state
