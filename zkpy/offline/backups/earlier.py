"""Rebuilds an earlier state from the snapshots and the log in a copy of a data directory.

A copy of a running server's directory may lack old files, its log may end in damage, and a snapshot
may be ahead of the log.  So only the part that leads to the point has to be intact: one snapshot
before the point, and an unbroken chain of entries from there to the first entry that is left out.
"""

from collections.abc import Iterator
from itertools import zip_longest

from zkpy.base import zxid as zxids
from zkpy.base.effects import CHAIN_START, Entry, EntryKind, Recovered, chain_next
from zkpy.base.errors import CorruptionError, StorageError
from zkpy.base.log_point import Point, Time
from zkpy.base.words import show_time
from zkpy.config.member_directory import find_data
from zkpy.offline.backups.sources import Backup
from zkpy.start.data import replayed
from zkpy.storage import OsFileSystem
from zkpy.storage.datadir import DataDir, has_log
from zkpy.storage.fs import join
from zkpy.storage.identity import read_identity
from zkpy.storage.inspect import open_segment
from zkpy.storage.segments import segment_bases, segment_name
from zkpy.storage.snapshots import Snapshot, load_snapshot, snapshot_zxids
from zkpy.wire import txn as txns


def read_before(data_dir: str, log_dir: str | None, point: Point) -> Backup:
    """Return the state just before the point.  StorageError names the points within reach."""
    data_dir = find_data(data_dir)
    history = _History(data_dir, find_data(log_dir or data_dir))
    if isinstance(point, Time):
        return history.rebuild(history.find_zxid(point.time_ms))
    return history.rebuild(point.zxid)


class _History:
    def __init__(self, data_dir: str, log_dir: str) -> None:
        self._fs = OsFileSystem(read_only=True)
        identity = read_identity(self._fs, data_dir) if self._fs.is_dir(data_dir) else None
        if identity is None:
            raise StorageError(
                f"{data_dir} is no data directory of zkpy. --before needs a copy of one, because "
                "other backups have no log"
            )
        directories = DataDir(self._fs, data_dir, log_dir)
        self._generation = identity.generation
        self._logs = directories.logs(self._generation)
        if not has_log(self._fs, self._logs):
            raise StorageError(
                f"{log_dir} has no log: name the copy of dataLogDir with --logs-from"
            )
        self._snapshots = directories.snapshots(self._generation)
        self._starts = sorted({zxids.NONE, *snapshot_zxids(self._fs, self._snapshots)})
        self._notes: set[str] = set()

    def find_zxid(self, time_ms: int) -> int:
        """Return the zxid of the first write at or after this time."""
        found = None
        previous = zxids.NONE
        follows_earlier_write = False
        for entry in self._read_log(zxids.NONE):
            if not zxids.follows(previous, entry.zxid):
                follows_earlier_write = False
            previous = entry.zxid
            if entry.kind != EntryKind.TXN:
                continue
            written_ms = _time_of(entry)
            if found is not None:
                if written_ms < time_ms:
                    self._notes.add(f"the clock went back, so {_describe(entry)} is left out too")
                    break
            elif written_ms < time_ms:
                follows_earlier_write = True
            elif follows_earlier_write or written_ms == time_ms:
                found = entry.zxid
            else:  # The write may be in a part of the log that is gone.
                break
        if found is None:
            raise self._out_of_reach(show_time(time_ms))
        return found

    def rebuild(self, zxid: int) -> Backup:
        for start in reversed(self._starts):
            if start >= zxid or (snapshot := self._load(start)) is None:
                continue
            kept = Recovered(None, snapshot.zxid, snapshot.chain, snapshot.chunks, snapshot.digest)
            for entry in self._follow(snapshot):
                if entry.zxid == zxid:
                    kind = f"a copy of a data directory, read up to just before {_describe(entry)}"
                    return Backup(kind, replayed(kept), notes=tuple(sorted(self._notes)))
                if entry.zxid > zxid:
                    self._notes.add("No entry has this zxid")
                    break
                kept.entries.append(entry)
            break  # An older snapshot would need the same entries.
        raise self._out_of_reach(zxids.show(zxid))

    def _out_of_reach(self, point: str) -> StorageError:
        spans = []
        reached = zxids.NONE
        for start in self._starts:
            if start < reached or (snapshot := self._load(start)) is None:
                continue
            first = last = None
            for entry in self._follow(snapshot):
                if entry.kind == EntryKind.TXN:
                    first, last = first or entry, entry
            if first is not None and last is not None:
                spans.append(f"from {_describe(first)} to {_describe(last)}")
                reached = last.zxid
        reach = "This copy has no write that follows an intact snapshot"
        if spans:
            reach = f"With this copy, --before can name a point {', or '.join(spans)}"
        advice = "Another member may reach further. For the latest state, leave out --before"
        lines = [f"{point} is out of reach", reach, *sorted(self._notes), advice]
        return StorageError(".\n".join(lines) + ".")

    def _load(self, zxid: int) -> Snapshot | None:
        try:
            return load_snapshot(self._fs, self._snapshots, self._generation, zxid)
        except (CorruptionError, FileNotFoundError) as why:
            if zxid == zxids.NONE:  # The first log of an ensemble follows the empty tree.
                return Snapshot(zxids.NONE, CHAIN_START, 0, [])
            self._notes.add(str(why))
            return None

    def _follow(self, snapshot: Snapshot) -> Iterator[Entry]:
        """Yield the entries that continue the snapshot, up to the first gap."""
        chain = snapshot.chain
        for entry in self._read_log(snapshot.zxid):
            chain = chain_next(chain, entry.zxid, entry.kind, entry.data)
            if chain != entry.chain:
                return
            yield entry

    def _read_log(self, after: int) -> Iterator[Entry]:
        """Yield the readable entries after this zxid.  There may be gaps between them."""
        bases = segment_bases(self._fs, self._logs)
        for base, next_base in zip_longest(bases, bases[1:]):
            if next_base is not None and next_base <= after:
                continue
            try:
                segment = open_segment(self._fs, join(self._logs, segment_name(base)))
            except (CorruptionError, FileNotFoundError) as why:
                self._notes.add(str(why))
                continue
            for batch in segment.batches():
                yield from (entry for entry in batch.entries if entry.zxid > after)
            if segment.problem is not None:
                self._notes.add(f"{segment.path}: {segment.problem}")


def _time_of(entry: Entry) -> int:
    return txns.decode(entry.data)[0].time_ms


def _describe(entry: Entry) -> str:
    if entry.kind != EntryKind.TXN:
        return zxids.show(entry.zxid)
    return f"{zxids.show(entry.zxid)} ({show_time(_time_of(entry))})"
