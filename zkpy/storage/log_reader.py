"""Reads a log at boot: its entries after the snapshot, and the place where it continues.

Every link is checked: header to header, batch to batch, entry to entry.

- An unsealed segment with an empty successor is a roll that a crash interrupted: the successor is
  removed.
- A last batch of which parts are missing is one that a crash tore: it is cut off.
- All else is damage, since a crash cannot cause it: a sealed segment without a successor, an
  unsealed one before a segment with a batch, a batch after a damaged one, or noise at the end.
"""

from contextlib import closing

import attrs

from zkpy.base.effects import Entry
from zkpy.base.errors import CorruptionError
from zkpy.storage import record
from zkpy.storage.fs import FileSystem, join, read_whole
from zkpy.storage.log_cut import carry_out_cut, plan_cut, read_cut
from zkpy.storage.record import BATCH_HEADER_BYTES, SEGMENT_HEADER_BYTES, BatchHeader, SegmentHeader
from zkpy.storage.segments import segment_bases, segment_name


@attrs.define
class Tail:
    """Where the log ends on disk, and what must be repaired there before it continues."""

    base: int
    header: SegmentHeader
    end: int
    """Where the last intact batch ends."""
    last: int
    chain: int
    torn_bytes: bool = False
    """Whether there is anything but zeros after `end`."""
    leftover: int | None = None
    """The base of an empty successor that an interrupted roll left."""
    record_base: int = 0
    record_offset: int = 0
    record_bytes: bytes = b""
    """The last record that was written: only this one may have missed its sync."""


@attrs.define
class LogContents:
    """The result of reading a log: all entries after the snapshot."""

    entries: list[Entry] = attrs.Factory(list)
    committed: int = 0
    digests: list[tuple[int, int]] = attrs.Factory(list)
    tail: Tail | None = None
    """None if there is damage."""
    damage: str | None = None
    notes: list[str] = attrs.Factory(list)


@attrs.define
class _Reader:
    """Reads a log, from the segment with the snapshot's zxid on, and checks every link."""

    fs: FileSystem
    directory: str
    generation: int
    snapshot: tuple[int, int]
    """(zxid, chain) of the snapshot: the log must pass through this point."""
    in_use: bool
    contents: LogContents = attrs.Factory(LogContents)
    position: tuple[int, int] | None = None
    """(zxid, chain) after the last batch that was read."""
    sealed: bool = True
    passed_snapshot: bool = False
    tail: Tail | None = None

    def read(self) -> LogContents:
        try:
            if not self.in_use:
                self._await_writes()
                self._finish_cut()
            self._read_segments()
        except CorruptionError as error:
            self.contents.damage = str(error)
        else:
            self.contents.tail = self.tail
        return self.contents

    def _await_writes(self) -> None:
        for base in segment_bases(self.fs, self.directory)[-1:]:
            with closing(self.fs.open(join(self.directory, segment_name(base)))) as file:
                file.await_durable()

    def _finish_cut(self) -> None:
        """Repeat a cut that was interrupted."""
        zxid = read_cut(self.fs, self.directory)
        if zxid is not None:
            # The last changes of a killed process are visible, but may not be durable: a power cut
            # could then keep the record and lose the renamed file, or the other way round.
            self.fs.sync_dir(self.directory)
            carry_out_cut(self.fs, self.directory, plan_cut(self.fs, self.directory, zxid), 0)
            self.contents.notes.append(f"finished truncating the log to {zxid:#x}")

    def _read_segments(self) -> None:
        bases = segment_bases(self.fs, self.directory)
        if not bases:
            raise CorruptionError(f"{self.directory} contains no log file")
        if bases[0] > self.snapshot[0]:
            raise CorruptionError(
                f"the log begins after {bases[0]:#x}, but the snapshot is at {self.snapshot[0]:#x}"
            )
        # If a segment begins exactly at the snapshot, its predecessor is read too: the seal between
        # them may be the last record that was written.
        start = max(i for i, base in enumerate(bases) if i == 0 or base < self.snapshot[0])
        for i in range(start, len(bases)):
            self._read_segment(bases[i], is_last=i == len(bases) - 1)
        if self.sealed:
            raise CorruptionError(f"the log file after {self._name()} is missing")
        if not self.passed_snapshot:
            raise CorruptionError(f"the log does not match the snapshot at {self.snapshot[0]:#x}")

    def _name(self) -> str:
        return segment_name(self.tail.base) if self.tail else "none"

    def _read_segment(self, base: int, is_last: bool) -> None:
        name = segment_name(base)
        data = read_whole(self.fs, join(self.directory, name))
        header = record.decode_segment_header(data)
        if not self.sealed and is_last and _is_unused(data, header):
            assert self.tail is not None
            self.tail.leftover = base
            return
        if header is None:
            raise CorruptionError(f"the header of {name} is damaged")
        if (header.base, header.generation) != (base, self.generation):
            raise CorruptionError(f"{name} contains another log file")
        if self.position is not None and self.position != (base, header.base_chain):
            raise CorruptionError(f"{name} does not continue {self._name()}")
        if not self.sealed:
            raise CorruptionError(f"{self._name()} has no end mark, but {name} follows it")
        self._pass((base, header.base_chain))
        self._walk(name, data, header)

    def _walk(self, name: str, data: bytes, header: SegmentHeader) -> None:
        pos, self.sealed = SEGMENT_HEADER_BYTES, False
        previous = self.tail
        begin = 0
        while (batch := record.read_batch(data, pos, header.salt)) is not None:
            if (batch.before, batch.chain_before) != self.position:
                raise CorruptionError(f"the batch at {name}:{pos} does not continue the log")
            begin = pos
            if batch.count == 0:
                self.sealed = True
                break
            self._take(data, pos, batch)
            pos += batch.total_bytes
        assert self.position is not None
        tail = Tail(header.base, header, pos, *self.position)
        if not self.sealed:
            tail.torn_bytes = not record.is_zero(data, pos)
            if tail.torn_bytes and (damage := record.find_damage(data, pos, header.salt)):
                raise CorruptionError(f"the batch at {name}:{pos} {damage}")
        self.tail = _with_record(tail, previous, data, begin, pos)

    def _take(self, data: bytes, pos: int, batch: BatchHeader) -> None:
        contents, snapshot = self.contents, self.snapshot[0]
        contents.committed = max(contents.committed, batch.committed)
        if batch.last > snapshot:
            if batch.digest_zxid > snapshot:
                contents.digests.append((batch.digest_zxid, batch.digest))
            for entry in record.decode_entries(data, pos, batch):
                self._pass((entry.zxid, entry.chain))
                if entry.zxid > snapshot:
                    contents.entries.append(entry)
        self._pass((batch.last, batch.chain_after))

    def _pass(self, position: tuple[int, int]) -> None:
        self.position = position
        if position == self.snapshot:
            self.passed_snapshot = True


def _is_unused(data: bytes, header: SegmentHeader | None) -> bool:
    """Whether a segment contains at most its header."""
    if header is None:
        return record.is_zero(data, SEGMENT_HEADER_BYTES)
    return record.find_batch(data, SEGMENT_HEADER_BYTES, header.salt) is None


def _with_record(tail: Tail, previous: Tail | None, data: bytes, begin: int, pos: int) -> Tail:
    """Add the record that was written last: a batch, a seal, or the one before a new segment."""
    if begin:
        end = pos if begin < pos else begin + BATCH_HEADER_BYTES
        tail.record_base, tail.record_offset, tail.record_bytes = tail.base, begin, data[begin:end]
    elif previous is not None:
        tail.record_base = previous.record_base
        tail.record_offset = previous.record_offset
        tail.record_bytes = previous.record_bytes
    else:
        tail.record_base, tail.record_bytes = tail.base, data[:SEGMENT_HEADER_BYTES]
    return tail


def read_log(
    fs: FileSystem, directory: str, generation: int, snapshot: tuple[int, int], in_use: bool
) -> LogContents:
    """Read and check the log from the snapshot, (zxid, chain), on.

    Changes nothing on the disk, except that it finishes a recorded cut, unless a server has the log
    `in_use`.  Damage (D5) is reported in `damage`, together with the entries before it.
    """
    return _Reader(fs, directory, generation, snapshot, in_use).read()
