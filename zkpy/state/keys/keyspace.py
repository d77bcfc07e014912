"""A table of keys with revisions, history and leases.

The revision grows by one with each transaction that changes a key.  `history` has every change
since the last compaction, oldest first: old watches and reads of old revisions go by it.

A lease owns keys, which end with it.  How long it lasts without a sign of its client is the
leader's matter, as with sessions (`replica.keys.leader`).

Theory of operation.  `begin`, then changes, reads in between, then `end`: all changes between get
the next revision.  Nothing here refuses: the rules of a protocol do that before the first change.

Where a request concerns many keys, the loops of `Scanner` and all that call them may raise `Later`:
see `zkpy.state.keys.work`.  `zkpy.state.keys.plans` says what drafts are for.
"""

from abc import abstractmethod
from typing import Final

from mypy_extensions import i64, trait

from zkpy.state.digest import MASK, term_of_lease, term_of_row
from zkpy.state.keys.history import CHANGE_BYTES, Change, place_since, size_of
from zkpy.state.keys.lease import Lease, Leases
from zkpy.state.keys.row import LEASE, key_of, number_of
from zkpy.state.keys.scanner import Scanner
from zkpy.state.keys.work import ALL, FEW, ROWS_A_PASS, Work, weight_of

UNDO_WEIGHT: Final = 6
"""To undo a change takes 2 to 4 us."""
REMOVAL_WEIGHT: Final = 4
"""To remove a row takes up to 4 us, if its neighbours stay."""
SUMMED_BYTES: Final = 2048
"""So many bytes of a removed row count for one more."""
FREED_BYTES: Final = 8192
"""The same for a row that is freed."""
RANGES_MAX: Final = 10_000
"""Ranges whose last change is remembered."""
_REVISION: Final = 0x1000193B5C29A53
_COMPACTED: Final = 0x5BD1E995A24BAED
"""Odd factors, so that two members whose rows are equal, but not these numbers, differ."""


class _Size:
    def __init__(self) -> None:
        self.bytes = 0


def _add_sizes(changes: list[Change], size: _Size) -> None:
    size.bytes += sum([size_of(change) for change in changes])


def add_keys(rows: list[bytes], keys: list[bytes]) -> None:
    keys += [key_of(row) for row in rows]


class _Gone:
    """Rows that are about to be removed."""

    __slots__ = ("changes", "size", "terms")

    def __init__(self) -> None:
        self.changes: list[Change] = []
        self.size: i64 = 0
        self.terms: i64 = 0
        """Those of the digest."""


@trait
class RowIndex:
    """What a protocol looks up by something else than the key.  It hears of each change, also of
    one that is undone."""

    @abstractmethod
    def replace(self, before: bytes | None, after: bytes | None) -> None: ...


class Keyspace(Scanner):
    """Keys, as of `revision`."""

    __slots__ = (
        "_forgotten",
        "_last_changes",
        "_other_leases",
        "_spent",
        "_sum",
        "compacted",
        "ended",
        "granted",
        "history",
        "history_bytes",
        "index",
        "leases",
        "leases_differ",
        "revision",
        "row_bytes",
    )

    def __init__(self) -> None:
        Scanner.__init__(self)
        self.revision = 1
        self.compacted = 0
        """Reads and watches may begin here, not before."""
        self.history: list[Change] = []
        self.history_bytes = 0
        """What only the history keeps in memory, roughly."""
        self.row_bytes = 0
        self.index: RowIndex | None = None
        self.leases = Leases()
        self.leases_differ = False
        """Whether a long write has begun, so that leases may have gained or lost keys that the
        table does not show yet."""
        self.granted: list[int] = []
        """Leases that the present or last transaction has granted."""
        self.ended: list[tuple[int, int]] = []
        """Leases that it has ended, with their seconds."""
        self._other_leases: dict[int, Lease | None] = {}
        """What these leases were before it: see `_swap_leases`."""
        self._forgotten: list[list[Change]] = []
        """Changes that are not used any more, and so many that freeing their memory takes long."""
        self._spent: list[object] = []
        """The same, where each one is so large that it is freed in a pass of its own."""
        self._last_changes: dict[tuple[bytes, bytes], tuple[int, int]] = {}
        """Range -> (its last change, the revision up to which that is known)."""
        self._sum = 0

    @property
    def digest(self) -> int:
        """What this adds to the digest of the state."""
        return (self._sum + self.revision * _REVISION + self.compacted * _COMPACTED) & MASK

    def freeze(self) -> "Keyspace":
        """The keys as they are now, for a read or a draft; without leases."""
        frozen = Keyspace()
        frozen.table = self.table.freeze()
        frozen.history = self.history.copy()
        frozen.revision, frozen.compacted = self.revision, self.compacted
        frozen._last_changes = self._last_changes.copy()
        return frozen

    # --- a transaction

    def begin(self) -> None:
        """Begin a transaction that `roll_back` may undo."""
        self.granted, self.ended = [], []
        self._other_leases.clear()

    def end(self) -> None:
        """The changes since the last call are one transaction."""
        if self.changed:
            self._other_leases.clear()
            self.revision += 1
            self.changed = False

    def roll_back(self) -> None:
        """Undo the present transaction.  In a draft, this may raise `Later`: call it again."""
        self._swap_leases()
        self.begin()
        while self.history and self.history[-1].revision > self.revision:
            if self._is_draft and self.work is not None:
                self.work.take(UNDO_WEIGHT)
            self._undo(self.history.pop())
        self.changed = False

    def _undo(self, change: Change) -> None:
        """A lease that the transaction has granted is gone already."""
        key, before, after = change.key, change.before, change.after
        if after is not None and (held := self.leases.get(number_of(after, LEASE))) is not None:
            held.rows.remove(key)
        if before is None:
            self.table.remove(key)
        else:
            self.table.put(key, before)
            if number_of(before, LEASE) in self.leases:
                self._attach(key, before)
        self._count(after, before)
        self.history_bytes -= size_of(change)

    @property
    def present(self) -> int:
        """The revision that the present transaction sees: its own once it has changed something."""
        return self.revision + 1 if self.changed else self.revision

    def put(self, key: bytes, row: bytes, lease: int) -> bytes | None:
        """Store a row, whose numbers are those of the next revision; returns the one before."""
        before = self.table.put(key, row)
        if before is not None:
            self._detach(key, before)
        if lease:
            self.leases[lease].rows.put(key, row)
        self._note(before, row)
        return before

    def delete(self, key: bytes) -> bytes | None:
        """Remove a key; returns its row, if there was one."""
        before = self.table.remove(key)
        if before is not None:
            self._detach(key, before)
            self._note(before, None)
        return before

    def delete_range(self, start: bytes, end: bytes | None) -> list[bytes]:
        """Remove the keys of a range, as `delete` does one after the other; returns their rows."""
        rows = self.read(start, end, ALL)
        self._remove(rows, True)
        return rows

    def _remove(self, rows: list[bytes], detaches: bool) -> None:
        """Remove rows, which are in order.

        Their leases lose them in the passes before: see `leases_differ`."""
        self.leases_differ = True
        gone = self._prepare_removal(rows, detaches)
        self.leases_differ = False
        if not rows:
            return
        self.changed = True
        blocks = self.table.remove_rows(rows)
        if len(rows) > FEW and self.work is not None:
            self.work.task(blocks)  # for `retire`
        self.history += gone.changes
        self.history_bytes += gone.size + CHANGE_BYTES * len(rows)
        self.row_bytes -= gone.size
        terms: int = gone.terms  # with an i64, the sum would be one
        self._sum -= terms
        if self.index is not None:
            for row in rows:
                self.index.replace(row, None)

    def _prepare_removal(self, rows: list[bytes], detaches: bool) -> _Gone:
        """`detaches`: their leases go on without them."""
        work = self._work_on(weight_of(rows, SUMMED_BYTES), REMOVAL_WEIGHT) or Work()
        task = work.task(_Gone())
        gone: _Gone = task.made
        while task.at < len(rows):
            row = rows[task.at]
            work.take(REMOVAL_WEIGHT + len(row) // SUMMED_BYTES)
            gone.changes.append(Change(self.revision + 1, row, None))
            gone.size += len(row)
            gone.terms += term_of_row(row)
            if detaches and self.leases:
                self._detach(key_of(row), row)
            task.at += 1
        return gone

    # --- drafts

    def draft(self) -> "Keyspace":
        """A copy to make changes in.  They reach the index and the keys of leases at once."""
        draft = self.freeze()
        draft.index, draft._is_draft = self.index, True
        self.resume(draft)
        return draft

    def resume(self, draft: "Keyspace") -> None:
        draft.leases, draft.work = self.leases, self.work
        draft._swap_leases()

    def suspend(self, draft: "Keyspace") -> None:
        """The pass ends.  The two share their leases, and snapshots must find those from before."""
        draft._swap_leases()
        draft.work, self.leases_differ = None, True

    def adopt(self, draft: "Keyspace") -> None:
        """Take over all changes of the draft."""
        assert self.work is not None
        self.work.task(self.table)  # for `retire`
        self.work.task(self.history)
        self.table, self.history, self.index = draft.table, draft.history, draft.index
        self.granted, self.ended = draft.granted, draft.ended
        self.changed, self.leases_differ, draft.work = draft.changed, False, None
        self.history_bytes += draft.history_bytes
        self.row_bytes += draft.row_bytes
        self._sum += draft._sum

    def _attach(self, key: bytes, row: bytes) -> None:
        lease = number_of(row, LEASE) if self.leases else 0
        if lease:
            self.leases[lease].rows.put(key, row)

    def _detach(self, key: bytes, row: bytes) -> None:
        lease = number_of(row, LEASE) if self.leases else 0
        if lease:
            self.leases[lease].rows.remove(key)

    def _note(self, before: bytes | None, after: bytes | None) -> None:
        self.changed = True
        change = Change(self.revision + 1, before, after)
        self.history.append(change)
        self.history_bytes += size_of(change)
        self._count(before, after)

    def _count(self, before: bytes | None, after: bytes | None) -> None:
        if before is not None:
            self.row_bytes -= len(before)
            self._sum -= term_of_row(before)
        if after is not None:
            self.row_bytes += len(after)
            self._sum += term_of_row(after)
        if self.index is not None:
            self.index.replace(before, after)

    # --- leases

    def timeout_of(self, lease: int) -> int | None:
        """In ms."""
        held = self.leases.get(lease)
        return None if held is None else held.ttl * 1000

    def grant(self, lease: int, ttl: int) -> None:
        self._other_leases.setdefault(lease, self._set_lease(lease, Lease(ttl)))
        self.granted.append(lease)

    def _set_lease(self, lease: int, held: Lease | None) -> Lease | None:
        """Returns what it was before."""
        before = self.leases.pop(lease)
        if before is not None:
            self._sum -= term_of_lease(lease, before.ttl)
        if held is not None:
            self.leases.put(lease, held)
            self._sum += term_of_lease(lease, held.ttl)
        return before

    def _swap_leases(self) -> None:
        """Undo the grants and ends of the present transaction.  A second call does them again."""
        for lease, held in self._other_leases.items():
            self._other_leases[lease] = self._set_lease(lease, held)

    def keys_of(self, lease: int) -> list[bytes]:
        """In byte order."""
        rows = self._read(self.leases[lease].rows, b"", None, ALL)
        keys: list[bytes] = self.gather(rows, add_keys, [])
        return keys

    def revoke(self, lease: int) -> None:
        """End a lease, with its keys in byte order."""
        gone = self.leases[lease]
        self._remove(self._read(gone.rows, b"", None, ALL), False)
        if gone.rows.count > FEW and self.work is not None:
            self.work.task(gone)  # for `retire`
        self._other_leases.setdefault(lease, self._set_lease(lease, None))
        self.ended.append((lease, gone.ttl))

    # --- history

    def since(self, revision: int) -> int:
        """Where in the history the changes of `revision` and later begin."""
        return place_since(self.history, revision)

    def compact(self, revision: int) -> None:
        """Forget the changes before `revision`.  Call `free` until all of their memory is free."""
        old, count = self.history, self.since(revision)
        size: _Size = self.gather(old, _add_sizes, _Size(), end=count)
        self.history_bytes -= size.bytes
        if count > len(old) // 2:  # copy the shorter part
            self.history = old[count:]
        else:
            old = old[:count]
            del self.history[:count]
        if old:
            self._forgotten.append(old)
        self.compacted = revision

    def retire(self, work: Work) -> None:
        """Leave the long lists of a finished write to `free`, which drops one in each pass: 200,000
        rows take 3 ms.  The present pass has done enough, so it drops only the None."""
        made = work.all_made()
        if made:
            self._spent = [*made, None]

    def free(self) -> bool:
        """Free the memory of some forgotten objects; returns whether there are more."""
        if self._spent:
            self._spent.pop()
        elif self._forgotten:
            changes, room = self._forgotten[-1], ROWS_A_PASS
            while changes and room > 0:
                room -= 1 + size_of(changes.pop()) // FREED_BYTES
            if not changes:
                self._forgotten.pop()
        return bool(self._spent or self._forgotten)

    def last_change(self, start: bytes, end: bytes) -> int:
        """The revision of the last change in a range, deletions included.

        Where the history does not reach back so far, it is the last compaction: so the answer never
        decreases."""
        found, known = self._last_changes.get((start, end), (0, 0))
        history, work = self.history, self.work or Work()
        task = work.task(None)
        at: i64 = len(history) - 1 - task.at
        while at >= 0 and history[at].revision > known:
            if task.at % FEW == FEW - 1:
                work.take(FEW)
            change = history[at]
            if start <= change.key < end:
                found = change.revision
                break
            at -= 1
            task.at += 1
        work.looked += task.at % FEW
        if len(self._last_changes) >= RANGES_MAX:
            self._last_changes.clear()
        self._last_changes[start, end] = found, self.revision
        return max(found, self.compacted, 1)

    # --- from a snapshot

    def load_rows(self, rows: list[bytes]) -> None:
        """Add rows behind all others, without a history."""
        self.table.extend(rows)
        for row in rows:
            self.row_bytes += len(row)
            self._sum += term_of_row(row)
            if self.leases and (lease := number_of(row, LEASE)):
                self._loaded(lease).rows.put(key_of(row), row)

    def load_lease(self, lease: int, ttl: int) -> None:
        """Leases are loaded in parts, so the rows of this one may be there already."""
        self._loaded(lease).ttl = ttl
        self._sum += term_of_lease(lease, ttl)

    def _loaded(self, lease: int) -> Lease:
        if lease not in self.leases:
            self.leases.put(lease, Lease(0))
        return self.leases[lease]

    def load_history(self, changes: list[Change]) -> None:
        """Add changes before all others."""
        self.history[:0] = changes
        for change in changes:
            self.history_bytes += size_of(change)
