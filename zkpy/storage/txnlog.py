"""Writes the log of one generation: appends to a segment, and begins the next one.

In: `Append` steps, places to cut (`log_cut` carries that out), and at boot the result of
`log_reader`.  `zkpy.storage.record` defines the bytes.

Rolling.  First the new segment is made durable, then the old one is sealed durably, and only then
does a batch go to the new one.  So a reader can tell an interrupted roll from damage.

Preparing.  If a write goes to space that is only reserved, the sync after it also has to make
durable that this space is written.  So the next segment is filled with zeros in advance, as a temp
file that gets its header and its name when the log rolls.  That makes a sync a third faster, on a
file system with a journal about twice as fast.  Another thread fills it in slices
(`prepare_slice`), while the present segment is between one eighth and three quarters full: an idle
server prepares nothing, and a busy one writes little at a time.  If it is not ready in time, since
the disk is slow or full, the next segment is only reserved, as the first one is.  In such a segment
a batch that reaches unwritten space writes some zeros after itself, for the batches that follow.

The first slice takes all the room of the segment.  When the disk is nearly full, the file is not
filled further, but kept: so the log has room that no other program can take.
"""

from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager, closing
from typing import Final, Self

from zkpy.base.effects import Append
from zkpy.base.errors import StorageError
from zkpy.storage import record
from zkpy.storage.fs import BLOCK_BYTES, TEMP_SUFFIX, File, FileSystem, is_full, join
from zkpy.storage.log_cut import carry_out_cut, plan_cut, record_cut
from zkpy.storage.log_reader import LogContents, Tail
from zkpy.storage.record import BATCH_HEADER_BYTES, SEGMENT_HEADER_BYTES, SegmentHeader
from zkpy.storage.segments import segment_name

SPARE_NAME: Final = "log-spare" + TEMP_SUFFIX
"""The next segment, full of zeros; a start removes it like every temp file."""
_ZEROS_MAX: Final = 64 * 1024
"""The most zeros that a batch writes after itself."""


class Write:
    """Whole blocks that make a batch durable once they are durable there.

    The first one begins with the end of the batch before, which the system's cache would write
    again as well."""

    def __init__(self, file: File, descriptor: int | None, offset: int, data: bytes) -> None:
        self.file = file
        self.descriptor = descriptor
        """See `File.open_durable`."""
        self.offset = offset
        self.data = data


class TxnLog:
    """The log being written: one open segment, appended to batch by batch.

    `create` or `resume` has to be called first."""

    last: int
    """Zxid of the last durable entry."""
    chain: int
    _file: File
    _descriptor: int | None
    _salt: int
    _end: int
    _block: bytes
    """The bytes before `_end` in its block."""

    def __init__(
        self,
        fs: FileSystem,
        directory: str,
        generation: int,
        segment_bytes: int,
        slice_bytes: int,
        wait_for_room: Callable[[OSError], None],
        spare_lock: AbstractContextManager[object],
    ) -> None:
        self.fs = fs
        self.directory = directory
        self.generation = generation
        self.segment_bytes = segment_bytes
        self._slice_bytes = slice_bytes
        self._wait_for_room = wait_for_room
        """Called with the error of a write: returns if it is to be repeated, or raises it."""
        self._spare_lock = spare_lock
        """Guards the fields of the spare segment; not held while a slice is written."""
        self._committed = 0
        """The highest commit watermark written."""
        self._written = 0
        """The end of the space in this segment that was written before, if only with zeros."""
        self._begun: tuple[Append, bytes, bytes] | None = None
        """The batch that is being written, its header and its payload."""
        self._spare: File | None = None
        """The next segment, being prepared."""
        self._filled = 0
        """How many bytes of it are written; all of them, durably, once it is `_ready`."""
        self._ready = False
        self._refused = False
        """There was no room for it; the next try comes with the next segment."""
        self._stopped = False
        """It is not filled further, and becomes the next segment as it is."""
        self._busy = False
        """A slice is being written: only the thread that writes it may close the file."""
        self._closed = False

    def create(self, base: int, chain: int) -> Self:
        """Make an empty log that begins after (`base`, `chain`); durable on return."""
        self.last, self.chain = base, chain
        self._append_to(*self._create_next(), SEGMENT_HEADER_BYTES)
        return self

    def _append_to(self, file: File, salt: int, end: int) -> None:
        self._file, self._salt, self._end = file, salt, end
        self._descriptor = file.open_durable()
        self._block = file.read(end - end % BLOCK_BYTES, end % BLOCK_BYTES)
        if len(self._block) != end % BLOCK_BYTES:
            raise StorageError(f"{file.path} ends before byte {end}: another program has cut it")

    def resume(self, contents: LogContents) -> Self:
        """Repair the end of a sound log, and continue after it.

        The last record may not be durable: a killed process leaves it in the page cache, and one
        whose sync failed leaves it there marked clean.  So it is written again and synced (D6).
        Every record before it was synced, since the next batch is written only after that.
        """
        tail = contents.tail
        assert tail is not None, "a damaged log is not written to"
        if tail.torn_bytes:
            contents.notes.append(
                f"removed an incomplete batch after {tail.last:#x}, as a crash leaves it during a "
                "write that is not yet acknowledged"
            )
        if tail.leftover is not None:
            self.fs.unlink(self._path(tail.leftover))
            self.fs.sync_dir(self.directory)
        if tail.record_base != tail.base:
            with closing(self.fs.open(self._path(tail.record_base))) as file:
                file.write(tail.record_offset, (tail.record_bytes,))
                file.sync()
        self._append_to(self._reopen(tail), tail.header.salt, tail.end)
        self.last, self.chain, self._committed = tail.last, tail.chain, contents.committed
        return self

    def _reopen(self, tail: Tail) -> File:
        file = self.fs.open(self._path(tail.base))
        try:
            if tail.torn_bytes:
                file.truncate(tail.end)
            file.preallocate(self.segment_bytes)
            if tail.record_base == tail.base:
                file.write(tail.record_offset, (tail.record_bytes,))
            file.sync()
            self.fs.sync_dir(self.directory)
        except BaseException:
            file.close()
            raise
        return file

    def _path(self, base: int) -> str:
        return join(self.directory, segment_name(base))

    def append(self, step: Append) -> None:
        """Write one batch and wait until it is durable."""
        header, payload = record.encode_batch(self._salt, self.last, self.chain, step)
        if self._is_full(BATCH_HEADER_BYTES + len(payload)):
            self._roll()
            header, payload = record.encode_batch(self._salt, self.last, self.chain, step)
        self._begun = step, header, payload
        end = self._end + BATCH_HEADER_BYTES + len(payload)
        self._write_durably((header, payload, bytes(self._end_of_write(end) - end)))
        self.finish()

    def begin(self, step: Append) -> Write | None:
        """Return the bytes of a batch for the caller to make durable; then call `finish`.

        None if a new segment is due: then use `append`.  `append` also repeats a batch that the
        caller could not write: it writes the same bytes at the same place.
        """
        header, payload = record.encode_batch(self._salt, self.last, self.chain, step)
        size = BATCH_HEADER_BYTES + len(payload)
        if self._is_full(size):
            return None
        self._begun = step, header, payload
        end = self._end + size
        zeros = self._end_of_write(end) - end
        zeros += -(end + zeros) % BLOCK_BYTES
        data = b"".join((self._block, header, payload, bytes(zeros)))
        return Write(self._file, self._descriptor, self._end - len(self._block), data)

    def _end_of_write(self, end: int) -> int:
        """A batch with this end that reaches unwritten space has zeros after it: up to the next
        multiple of their number, or to the end of the segment."""
        if end <= self._written:
            return end
        return max(end, min(end - end % _ZEROS_MAX + _ZEROS_MAX, self.segment_bytes))

    def finish(self) -> None:
        """Take note that the batch is durable: the log continues after it."""
        assert self._begun is not None, "nothing was begun"
        step, header, payload = self._begun
        self._begun = None
        self._end = end = self._end + BATCH_HEADER_BYTES + len(payload)
        if end > self._written:
            self._written = self._end_of_write(end)
        recent = b"".join((self._block, header, payload[-BLOCK_BYTES:]))
        self._block = recent[len(recent) - end % BLOCK_BYTES :]
        tail = step.entries[-1]
        self.last, self.chain = tail.zxid, tail.chain
        if step.committed > self._committed:
            self._committed = step.committed

    def _is_full(self, size: int) -> bool:
        """Whether `size` bytes and a seal no longer fit; an empty segment takes any batch."""
        room = self.segment_bytes - self._end - BATCH_HEADER_BYTES
        return size > room and self._end > SEGMENT_HEADER_BYTES

    def wants_slice(self) -> bool:
        """Whether it is time for `prepare_slice`."""
        due = 8 * self._end > self.segment_bytes + 5 * self._filled
        return due and not (self._ready or self._refused or self._stopped)

    def prepare_slice(self) -> None:
        """Write one more slice of the next segment, if it is time for that.

        A thread of its own calls it; the log may be closed at the same time.
        """
        spare = self._take_up_spare()
        if spare is None:
            return
        done = False
        try:
            self._fill(spare)
            done = True
        except OSError as error:
            if not is_full(error) and not self._closed:
                raise
        finally:
            self._put_down_spare(done)

    def _take_up_spare(self) -> File | None:
        with self._spare_lock:
            if self._closed or self._busy or not self.wants_slice():
                return None
            if self._spare is None:
                try:
                    self._remove_spare()
                    self._spare = self.fs.open(join(self.directory, SPARE_NAME), create=True)
                except OSError:
                    # If the disk has failed, the log will notice when it writes.
                    self._refused = True
            self._busy = self._spare is not None
            return self._spare

    def _fill(self, spare: File) -> None:
        pos, size = self._filled, min(self._slice_bytes, self.segment_bytes - self._filled)
        if not pos:
            spare.preallocate(self.segment_bytes)
        spare.write_zeros(pos, size)
        if pos + size == self.segment_bytes:
            spare.sync()
        self._filled = pos + size

    def _put_down_spare(self, done: bool) -> None:
        with self._spare_lock:
            self._busy = False
            self._refused = self._refused or not done
            if self._closed or self._refused:
                self._drop_spare()
            else:
                self._ready = self._filled == self.segment_bytes

    def _drop_spare(self) -> None:
        """Close and remove the spare segment; needs the lock.

        Once the log is closed, its directory may be about to be removed: then the file stays."""
        spare, self._spare, self._filled, self._ready = self._spare, None, 0, False
        if spare is not None:
            spare.close()
        if not self._closed:
            self._remove_spare()

    @property
    def has_next_segment(self) -> bool:
        """Whether there is a spare one that has all its room."""
        return self._spare is not None and self._filled > 0

    def stop_preparing(self) -> None:
        """Write no more slices, since the disk is nearly full.

        A spare segment that has its room stays and becomes the next one: if it were removed, other
        programs could take the room."""
        with self._spare_lock:
            self._stopped = True

    def give_up_spare(self) -> bool:
        """Remove the spare segment for its room; return whether there is more room now."""
        path = join(self.directory, SPARE_NAME)
        with self._spare_lock:
            self._refused = True
            there = self.fs.exists(path)
            if there and not self._busy:  # else it is dropped when it is put down
                self._drop_spare()
            return there and not self.fs.exists(path)

    def _remove_spare(self) -> None:
        path = join(self.directory, SPARE_NAME)
        if self.fs.exists(path):
            try:
                self.fs.unlink(path)
            except OSError as error:  # a copy-on-write file system needs room for that too
                if not is_full(error):
                    raise

    def _write_durably(self, parts: Sequence[bytes]) -> None:
        """Write after the end, and sync.

        Network file systems, quotas and thin volumes may report a full disk only at the sync.  Then
        the data is lost, and a second sync would succeed without it; so it is written again."""
        while True:
            try:
                self._file.write(self._end, parts)
                self._file.sync_data()
                return
            except OSError as error:
                self._wait_for_room(error)

    def _roll(self) -> None:
        file, salt = self._create_next()
        self._write_durably((record.encode_seal(self._salt, self.last, self.chain),))
        self._file.close()
        self._append_to(file, salt, SEGMENT_HEADER_BYTES)

    def _create_next(self) -> tuple[File, int]:
        """Make the next segment, and return it with its salt.  The remains of each try that finds
        no room are removed."""
        path = self._path(self.last)
        while True:
            try:
                with self._spare_lock:
                    return self._begin_segment(path)
            except OSError as error:
                if is_full(error) and self.fs.exists(path):
                    self.fs.unlink(path)
                self._wait_for_room(error)

    def _begin_segment(self, path: str) -> tuple[File, int]:
        """Make a segment without entries, from the spare one if that is ready; needs the lock."""
        spare = self._use_spare()
        salt = int.from_bytes(self.fs.entropy(4), "big")
        header = SegmentHeader(salt, self.generation, self.last, self.chain)
        encoded = record.encode_segment_header(header)
        if spare is None:
            file = self._make_file(path, encoded)
        else:
            file = self._name_spare(spare, path, encoded)
        self._refused = self._refused and self._busy
        self._stopped = False
        return file, salt

    def _make_file(self, path: str, header: bytes) -> File:
        file = self.fs.open(path, create=True)
        try:
            file.preallocate(self.segment_bytes)
            file.write(0, (header,))
            file.sync()
            self.fs.sync_dir(self.directory)
        except BaseException:
            file.close()
            raise
        return file

    def _name_spare(self, spare: File, path: str, header: bytes) -> File:
        """Turn the spare segment into the one at `path`."""
        with closing(spare):
            spare.write(0, (header,))
            spare.sync()
        assert not self.fs.exists(path), f"{path} exists"
        self.fs.rename(join(self.directory, SPARE_NAME), path)
        self.fs.sync_dir(self.directory)
        return self.fs.open(path)

    def _use_spare(self) -> File | None:
        """Take the spare segment, if it is ready or will not be filled further, and still has its
        name; needs the lock."""
        self._written = 0
        stopped = self._stopped and not self._busy and self._filled > 0
        if not (self._ready or stopped):
            return None
        filled = self._filled
        spare, self._spare, self._filled, self._ready = self._spare, None, 0, False
        assert spare is not None
        if self.fs.exists(join(self.directory, SPARE_NAME)):
            self._written = filled
            return spare
        spare.close()  # a cleaner of temp files has removed it
        return None

    def truncate(self, zxid: int) -> None:
        """Truncate the log so that `zxid` is its last entry (D12); durable on return."""
        if zxid == self.last:
            return
        if zxid > self.last:
            raise StorageError(f"cannot truncate the log to {zxid:#x}: it ends at {self.last:#x}")
        if zxid < self._committed:
            raise StorageError(
                f"cannot truncate the log to {zxid:#x}: {self._committed:#x} is committed"
            )
        cut = plan_cut(self.fs, self.directory, zxid)
        record_cut(self.fs, self.directory, zxid)
        self._file.close()
        carry_out_cut(self.fs, self.directory, cut, self.segment_bytes)
        end = cut.end + sum(map(len, cut.rest))
        self._append_to(self.fs.open(self._path(cut.base)), cut.header.salt, end)
        self._written = 0
        self.last, self.chain = cut.zxid, cut.chain

    def close(self) -> None:
        """Close the files; no spare segment is made or removed in this directory any more."""
        try:
            with self._spare_lock:
                self._closed = True
                if not self._busy:
                    self._drop_spare()
        finally:
            self._file.close()
