"""The log in memory: recent entries, and how far each stage has come with them.

Cursors are zxids, and always `applied <= committed` and `saved <= last`:

    base       the entry before the oldest one held
    applied    handed to the state
    committed  known to be committed
    saved      durable on this member
    due        may be written and sent
    last       appended

A leader's new proposals are not due yet: they wait for others to form a batch (see `zab.batches`).
All other entries are due at once.

Entries are contiguous (rule A10) and chained: equal zxid and chain mean equal logs up to there, so
one comparison shows what two members have in common. Entries that are not yet applied or saved are
never dropped from memory; older ones are, once the window holds more than `bytes_max`.
"""

from bisect import bisect_right
from collections.abc import Iterable
from typing import Final

from zkpy.base import zxid as zxids
from zkpy.base.effects import CHAIN_START, Entry, chain_next

DROPPED_AT_ONCE: Final = 8192
"""The number of entries that one step frees, in 2 ms.  A learner that has caught up leaves up to
700,000 behind."""
ENTRY_OVERHEAD_BYTES: Final = 200
"""Memory that an entry takes besides its data, rounded up."""
COUNTER_MASK: Final = zxids.COUNTER_MAX
ALL: Final = 1 << 62


class Window:
    """Entries behind `base`, found by zxid in O(log epochs)."""

    def __init__(
        self,
        base: int = zxids.NONE,
        base_chain: int = CHAIN_START,
        entries: Iterable[Entry] = (),
        committed: int = zxids.NONE,
        bytes_max: int = 16 * 1024 * 1024,
    ) -> None:
        """A recovered log: `entries` are durable, those up to `committed` are committed.

        A watermark beyond the last entry is legal: it was written with a batch whose end was torn.
        Then all remaining entries are committed.
        """
        self.base = self.applied = base
        self.base_chain = base_chain
        self.bytes_max = bytes_max
        self.entries: list[Entry] = []
        self.held_bytes = 0
        self.last = base
        self.chain = base_chain
        self._dropped = 0
        """Number of entries dropped so far; the indices in `_starts` include them."""
        self._dropped_bytes = 0
        self._firsts: list[int] = []
        self._starts: list[int] = []
        """First zxid of each epoch held, and its index since the very first entry."""
        for entry in entries:
            self._take_in(entry)
        self.saved = self.due = self.last
        self._saved_bytes = self.size
        self._flushed = self._due_until = len(self.entries)
        """An index since the very first entry, as in `_starts`."""
        self.committed = max(base, min(committed, self.last))

    def _take_in(self, entry: Entry) -> None:
        assert zxids.follows(self.last, entry.zxid), (self.last, entry.zxid)
        self._open_run(entry.zxid)
        self._push(entry)

    def _open_run(self, zxid: int) -> None:
        if zxid != self.last + 1 or not self._firsts:
            self._firsts.append(zxid)
            self._starts.append(self._dropped + len(self.entries))

    def _push(self, entry: Entry) -> None:
        self.entries.append(entry)
        self.held_bytes += len(entry.data) + ENTRY_OVERHEAD_BYTES
        self.last = entry.zxid
        self.chain = entry.chain

    # --- growing

    def append(self, zxid: int, kind: int, data: bytes) -> None:
        """Append an entry; the caller has checked that it may follow."""
        assert zxids.follows(self.last, zxid), (self.last, zxid)
        self._open_run(zxid)
        self._push(Entry(zxid, kind, data, chain_next(self.chain, zxid, kind, data)))
        self.due = zxid
        self._due_until = self._dropped + len(self.entries)

    def append_next(self, kind: int, data: bytes, meaning: object = None) -> int:
        """Append a leader's next entry, which is not due yet. Kept flat, since it is hot."""
        zxid = self.last + 1
        assert zxid & COUNTER_MASK, "the epoch is full"
        if not self._firsts:
            self._open_run(zxid)
        self.chain = chain = chain_next(self.chain, zxid, kind, data)
        self.entries.append(Entry(zxid, kind, data, chain, meaning))
        self.held_bytes += len(data) + ENTRY_OVERHEAD_BYTES
        self.last = zxid
        return zxid

    @property
    def gathered(self) -> int:
        """Number of entries that are not due yet."""
        return self._dropped + len(self.entries) - self._due_until

    def release(self) -> None:
        """Make all entries due."""
        self.due = self.last
        self._due_until = self._dropped + len(self.entries)

    def take_unflushed(self) -> list[Entry]:
        """Take the entries that are due and not yet handed to the disk; the caller writes them."""
        entries = self.entries[self._flushed - self._dropped : self._due_until - self._dropped]
        self._flushed = self._due_until
        return entries

    @property
    def has_unflushed(self) -> bool:
        return self._flushed < self._due_until

    @property
    def size(self) -> int:
        """Bytes of all entries since the very first one."""
        return self._dropped_bytes + self.held_bytes

    def record_saved(self, zxid: int, size: int) -> None:
        """Entries up to `zxid` are durable, at which the log had that `size`."""
        if zxid > self.saved:
            self.saved = zxid
            self._saved_bytes = size

    # --- finding

    def position(self, zxid: int) -> int:
        """Number of held entries up to `zxid`."""
        if zxid >= self.last:
            return len(self.entries)
        if self._firsts and zxid >= self._firsts[-1]:  # in the newest epoch
            return max(0, len(self.entries) - (self.last - zxid))
        run = bisect_right(self._firsts, zxid) - 1
        if run < 0:
            return 0
        behind = min(self._starts[run] + zxid - self._firsts[run] + 1, self._starts[run + 1])
        return max(0, behind - self._dropped)

    def chain_at(self, zxid: int) -> int | None:
        """Chain value of an entry held, or of `base`; None for any other zxid."""
        if zxid == self.base:
            return self.base_chain
        position = self.position(zxid)
        if position and self.entries[position - 1].zxid == zxid:
            return self.entries[position - 1].chain
        return None

    def last_before(self, zxid: int) -> int:
        """The last entry held up to `zxid`; `base` if there is none."""
        position = self.position(zxid)
        if position:
            return self.entries[position - 1].zxid
        return self.base

    def after(self, zxid: int, bytes_max: int) -> list[Entry]:
        """Entries behind `zxid` that are due, up to about `bytes_max`, and at least one."""
        start = end = self.position(zxid)
        size = 0
        entries = self.entries
        until = self._due_until - self._dropped
        while end < until and size < bytes_max:
            size += len(entries[end].data) + ENTRY_OVERHEAD_BYTES
            end += 1
        return entries[start:end]

    def ends_of_epochs(self, floor: int) -> list[tuple[int, int]]:
        """(zxid, chain) of the last entry of each epoch from `floor` up, newest first.

        `floor` itself is the last of them, since this log cannot be cut below it.
        """
        ends = [self.last_before(first - 1) for first in self._firsts[1:] if first - 1 > floor]
        zxids_held = dict.fromkeys([self.last, *reversed(ends), floor])
        marks = [(zxid, self.chain_at(zxid)) for zxid in zxids_held if zxid >= floor]
        return [(zxid, chain) for zxid, chain in marks if chain is not None]

    # --- stages

    @property
    def ready(self) -> int:
        """The last entry that may be applied: the last one committed (rule A11).

        This member's own disk may be behind, but not by more than `bytes_max`: the entries that it
        still has to write are held in memory."""
        if self.size - self._saved_bytes <= self.bytes_max:
            return self.committed
        return max(self.applied, min(self.saved, self.committed))

    def take_committed(self, count: int = ALL) -> list[Entry]:
        """The next entries that are `ready`, each once, in order: at most `count` of them."""
        until = self.ready
        if until <= self.applied:
            return []
        start = self.position(self.applied)
        end = self.position(until)
        if end - start > count:
            end = start + count
            until = self.entries[end - 1].zxid
        self.applied = until
        return self.entries[start:end]

    def return_committed(self, zxid: int) -> None:
        """The entries behind `zxid` were taken, but not applied."""
        self.applied = zxid

    def truncate(self, zxid: int) -> None:
        """Drop the entries behind `zxid`, which is held or is `base`.

        Committed entries are never cut: the state holds them and is never rolled back
        (ZOOKEEPER-4837).
        """
        assert self.chain_at(zxid) is not None and zxid >= self.committed, (zxid, self.committed)
        keep = self.position(zxid)
        self.held_bytes -= bytes_of(self.entries[keep:])
        del self.entries[keep:]
        while self._firsts and self._firsts[-1] > zxid:
            del self._firsts[-1], self._starts[-1]
        self.last = zxid
        if keep:
            self.chain = self.entries[-1].chain
        else:
            self.chain = self.base_chain
        if self.saved > zxid:
            self.saved = zxid
            self._saved_bytes = self.size
        self._flushed = min(self._flushed, self._dropped + keep)
        self.release()

    def has_room(self, windows: int) -> bool:
        """Whether the applied entries in memory fit into `windows` times `bytes_max`."""
        excess = self.held_bytes - windows * self.bytes_max
        return excess <= 0 or excess <= bytes_of(self.entries[self.position(self.applied) :])

    def trim(self, floor: int) -> None:
        """Drop the oldest entries up to `floor` while the window is too big.

        This frees a quarter of the window, so that the list is moved only once in a while, but no
        more than `DROPPED_AT_ONCE` entries.
        """
        if self.held_bytes <= self.bytes_max:
            return
        # mypyc has a fast `min` only for two values.
        limit = min(self.position(min(floor, min(self.applied, self.saved))), DROPPED_AT_ONCE)
        goal = self.bytes_max * 3 // 4
        count = 0
        held = self.held_bytes
        while count < limit and held > goal:
            held -= len(self.entries[count].data) + ENTRY_OVERHEAD_BYTES
            count += 1
        self._drop(count, held)

    def _drop(self, count: int, held_bytes: int) -> None:
        if not count:
            return
        self.base = self.entries[count - 1].zxid
        self.base_chain = self.entries[count - 1].chain
        del self.entries[:count]
        self._dropped += count
        self._dropped_bytes += self.held_bytes - held_bytes
        self.held_bytes = held_bytes
        while len(self._starts) > 1 and self._starts[1] <= self._dropped:
            del self._firsts[0], self._starts[0]


def bytes_of(entries: list[Entry]) -> int:
    """Size of entries as it counts towards a limit."""
    return sum(len(entry.data) + ENTRY_OVERHEAD_BYTES for entry in entries)
