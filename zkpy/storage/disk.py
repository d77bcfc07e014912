"""Carries out the core's disk steps in order, and opens the data directory at boot.

Shells use the one object `Storage`.  Three threads may call it: the first one `execute` (or `begin`
and `finish`), the second `snapshot_step` and `purge`, the third `prepare_slice`.  The first two
never change the same file: only `purge` removes older generations, snapshots, and log files before
a snapshot; `execute` makes and drops newer generations and truncates the log after the last
snapshot.  The third makes a temp file for the first, under a lock (`StorageOptions.lock`).

A full disk (ENOSPC, EDQUOT) is not a failure, at a write or at a sync: the log's thread waits
(`wait_for_room`) and then writes again all that is not durable yet; a snapshot is given up, and the
older ones stay (D11).

Any other failure is final: the content of the disk is unknown from then on (rule D6), so nothing
more is written and every later call raises StorageError.  A new start reads and checks everything.

Steps at boot; nothing on the disk changes before the data is found sound:

1. take the locks, and refuse a directory of another program;
2. read the identity record: without a record and without data, the member is blank; with a damaged
   record, or data but no record, it is suspect (D10);
3. load the newest snapshot that verifies; an older one is used only if the log reaches from it to
   beyond the newest (D8);
4. read the log after that snapshot, and tell a torn end from damage (D4, D5; `log_reader`);
5. remove leftovers, and write the identity and the last record again, since a killed process may
   have left them in the page cache alone.  A caller that may still refuse the data puts this step
   off (`StorageOptions.on_trial`), and `close` then leaves the directory as it was.
"""

import errno
import logging
from collections.abc import Callable, Collection, Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext, suppress
from functools import partial
from typing import Any, Final, Self, TypeVar

import attrs

from zkpy.base.effects import (
    CHAIN_START,
    Append,
    BeginGeneration,
    DiskBatch,
    DiskStep,
    EndGeneration,
    GenerationChunk,
    Identity,
    Recovered,
    SaveClock,
    SnapshotBegin,
    SnapshotChunk,
    SnapshotStep,
    Truncate,
    WriteIdentity,
)
from zkpy.base.errors import CorruptionError, FullError, StorageError
from zkpy.base.zxid import NONE
from zkpy.storage.datadir import CLOCK_NAME, DataDir
from zkpy.storage.fs import FileSystem, is_full, join, read_whole, write_new
from zkpy.storage.identity import IDENTITY_NAME, read_identity, write_identity
from zkpy.storage.log_reader import LogContents, read_log
from zkpy.storage.segments import purge_segments
from zkpy.storage.snapshots import (
    Snapshot,
    SnapshotFile,
    load_snapshot,
    snapshot_name,
    snapshot_zxids,
    verify_snapshot,
)
from zkpy.storage.txnlog import TxnLog, Write

_logger = logging.getLogger("zkpy.server")

NO_GENERATION: Final = 0
FULL: Final = "the disk is full; free some space and start again (no data is lost)"

_Arg = TypeVar("_Arg")
_Result = TypeVar("_Result")


@attrs.define(frozen=True)
class StorageOptions:
    segment_bytes: int = 64 * 1024 * 1024
    """Space reserved per log segment: `preAllocSize`."""
    snapshot_sync_bytes: int = 8 * 1024 * 1024
    """Snapshot bytes written between two syncs."""
    on_full: Callable[[str], None] | None = None
    """Called with the reason when a write finds no room, by the thread that writes."""
    wait_for_room: Callable[[], None] | None = None
    """Blocks until a refused write is worth another try; raises to give up.  If None, a full disk
    is a failure."""
    lock: AbstractContextManager[object] = attrs.field(factory=nullcontext)
    """Guards what threads share; needed if there is more than one."""
    slice_bytes: int = 256 * 1024
    """Zeros written to the next segment at a time.  A sync of the log may wait 0.6 ms for them.
    With 1 MiB it waits 2 ms, and the p99 of 64 writers is a third higher; 64 KiB gain no more."""
    on_trial: bool = False
    """Change nothing before `Storage.put_in_order` or the first `execute`."""


@attrs.define(eq=False)
class _Pending:
    """A generation being received."""

    number: int
    snapshot: SnapshotFile | None
    """None once it is complete."""
    log: TxnLog | None = None


@attrs.define(eq=False)
class Storage:
    """One server's disk.

    storage, recovered = Storage.open(OsFileSystem(), "/var/lib/zkpy")
    storage.execute(DiskBatch(1, [Append(entries, committed, digest_zxid, digest)]))
    storage.close()
    """

    _dirs: DataDir
    _options: StorageOptions
    _generation: int = NO_GENERATION
    """The current one; NO_GENERATION for a member without a usable identity record."""
    _log: TxnLog | None = None
    """None while there is no current generation, or a damaged one."""
    _damage: str | None = None
    _pending: _Pending | None = None
    _snapshot: SnapshotFile | None = None
    """The snapshot of the server's own state that is being written."""
    _snapshot_generation: int = NO_GENERATION
    _verified: dict[tuple[int, int], bool] = attrs.Factory(dict)
    """(generation, zxid) of the snapshots that were read back in this run, and whether the data
    certainly came from the disk."""
    _damaged: set[tuple[int, int]] = attrs.Factory(set)
    """Damaged snapshots that were logged already."""
    _failure: str | None = None
    _orphan: tuple[int, LogContents] | None = None
    """The data that `read_without_identity` found, until an identity record names it."""
    _repair: Callable[[], None] | None = None
    """The last step of the boot, until it is taken."""

    @classmethod
    def open(
        cls,
        fs: FileSystem,
        data_dir: str,
        log_dir: str | None = None,
        options: StorageOptions | None = None,
    ) -> tuple[Self, Recovered]:
        """Lock, check and read a data directory (`log_dir`: `dataLogDir`).

        StorageError if it is in use, belongs to another program or cannot be read, or if the disk
        is full.  Damage is no error: `Recovered.suspect` describes it, and the files stay.
        """
        options = options or StorageOptions()
        with _booting():
            storage = cls(DataDir.claim(fs, data_dir, log_dir, options.on_trial), options)
            try:
                recovered = storage._recover()
                if not options.on_trial:
                    storage.put_in_order()
                recovered.notes += fs.lacks
                return storage, recovered
            except BaseException:
                with suppress(StorageError):  # the first error is the reason
                    storage.close()
                raise

    def put_in_order(self) -> None:
        """Take the last step of the boot, which may add to `Recovered.notes`."""
        self._dirs.is_on_trial = False
        repair, self._repair = self._repair, None
        if repair is not None:
            with _booting():
                repair()

    def drop_unadopted(self) -> None:
        """Remove what was written to a blank directory, which has no identity record yet."""
        assert self._generation == NO_GENERATION, "there is an identity record"
        for closing in self._open_files():
            closing()
        self._pending = None
        self._drop_generations()
        self._dirs.is_on_trial = True

    def read_without_identity(self) -> tuple[int, Recovered]:
        """Read the data of a member whose identity record is lost or damaged: (generation, data).

        StorageError if it is damaged.  A WriteIdentity that names this generation makes it current
        again; until then nothing changes."""
        assert self._generation == NO_GENERATION, "there is an identity record"
        return self._guard(Storage._read_orphan, self)

    @classmethod
    def read_in_use(cls, fs: FileSystem, data_dir: str, log_dir: str) -> Recovered:
        """Everything that a running server has written so far.  The snapshot is read again when its
        chunks are used.

        CorruptionError and FileNotFoundError may pass: the server may remove a file, or write one
        batch more, while it is read."""
        dirs = DataDir(fs, data_dir, log_dir)
        identity = read_identity(fs, data_dir)
        if identity is None:
            raise StorageError(f"{data_dir} holds no data of a member")
        found, _ = cls(dirs, StorageOptions())._read_generation(identity.generation, in_use=True)
        if found.suspect is not None:
            raise CorruptionError(f"{data_dir}: {found.suspect}")
        found.identity = identity
        return found

    def call_on_full(
        self, on_full: Callable[[str], None] | None, wait_for_room: Callable[[], None] | None
    ) -> None:
        """Set these options of an open directory."""
        self._options = attrs.evolve(self._options, on_full=on_full, wait_for_room=wait_for_room)

    @property
    def generation(self) -> int:
        return self._generation

    @property
    def last_zxid(self) -> int:
        """The last durable entry of the current generation."""
        return self._log.last if self._log else NONE

    def newest_snapshot(self) -> tuple[int, str] | None:
        """(zxid, path) of the newest finished snapshot, for any thread; the file may be gone."""
        directory = self._dirs.snapshots(self._generation)
        zxids = self._snapshot_zxids(self._generation) if self._generation else []
        return (zxids[-1], join(directory, snapshot_name(zxids[-1]))) if zxids else None

    def directories(self) -> tuple[str, str] | None:
        """The directories of the snapshots and of the log, for any thread; None without data."""
        if self._log is None:
            return None
        generation = self._generation
        return self._dirs.snapshots(generation), self._dirs.logs(generation)

    def execute(self, batch: DiskBatch) -> None:
        """Carry out the steps in order; all are durable on return."""
        if self._options.on_trial:
            self._guard(Storage.put_in_order, self)
        self._guard(self._carry_out, batch.steps)

    def begin(self, batch: DiskBatch) -> Write | None:
        """Return the bytes that the caller writes and syncs, for a batch that only appends entries.

        Call `finish` once that is done, or `execute` with the same batch if it failed for a reason
        that is not the disk's.  None for all other batches: `execute` carries them out.
        """
        if len(batch.steps) != 1 or self._pending or self._log is None:
            return None
        step = batch.steps[0]
        return self._guard(self._log.begin, step) if isinstance(step, Append) else None

    def finish(self, failure: OSError | None = None) -> None:
        """Take note that the write of `begin` is durable; StorageError if it failed."""
        self._guard(self._finish, failure)

    def _finish(self, failure: OSError | None) -> None:
        if failure is not None:
            raise failure
        assert self._log is not None, "nothing was begun"
        self._log.finish()

    def snapshot_step(self, step: SnapshotStep) -> int | None:
        """Carry out one step of writing a snapshot; return its zxid once it is durable.

        A snapshot of a generation that has been replaced is dropped.
        """
        return self._guard(self._carry_out_snapshot_step, step)

    def purge(self, retain: int, older: Collection[int] | None = None) -> None:
        """Keep the newest `retain` snapshots that verify and the log from the oldest of them on.

        The snapshots are read from the disk, not from the cache: one whose blocks the disk has lost
        looks whole in memory, and the ones before it would be removed.  If the file system does not
        drop files from its cache, one more snapshot is kept.

        `older` has the zxids of further snapshots that stay with their log.  A caller that keeps
        such snapshots may have many, so only the newest ones are then read.

        With fewer than `retain` snapshots, only replaced generations are removed (D9); while the
        member is suspect, nothing is.
        """
        assert retain >= 1, "one snapshot must stay"
        self._guard(partial(self._purge, retain), older)

    def wants_slice(self) -> bool:
        """Whether it is time for `prepare_slice`."""
        return self._log is not None and self._log.wants_slice()

    def prepare_slice(self) -> None:
        """Write a slice of the log's next segment, if it is time for that.

        It only makes later syncs faster, so a full disk is no failure here; any other error is."""
        self._guard(Storage._prepare_slice, self)

    def stop_preparing(self) -> None:
        """Take no more room for the next segment, since the disk is nearly full.

        Called by the thread that prepares it."""
        self._guard(Storage._stop_preparing, self)

    def has_next_segment(self) -> bool:
        """Whether the log's next segment has its room already.  Any thread may call it."""
        log = self._log
        return log is not None and log.has_next_segment

    def close(self) -> None:
        """Close the files and release the locks; write nothing.  May follow a failure."""
        self._failure = self._failure or "storage is closed"
        try:
            for closing in self._open_files():
                closing()
        except OSError as error:
            raise StorageError(describe(error)) from error
        finally:
            self._dirs.release()

    # Failing

    def _guard(self, work: Callable[[_Arg], _Result], argument: _Arg) -> _Result:
        if self._failure is not None:
            raise StorageError(f"refused after an earlier failure: {self._failure}")
        try:
            return work(argument)
        except OSError as error:
            self._failure = describe(error)
            raise StorageError(self._failure) from error
        except BaseException as error:
            self._failure = describe(error)
            raise

    def _open_files(self) -> list[Callable[[], None]]:
        logs = [self._log, self._pending.log if self._pending else None]
        snapshots = [self._snapshot, self._pending.snapshot if self._pending else None]
        return [log.close for log in logs if log] + [
            snapshot.close for snapshot in snapshots if snapshot
        ]

    # Steps of the disk thread

    def _carry_out(self, steps: list[DiskStep]) -> None:
        for step in steps:
            _STEPS[type(step)](self, step)

    def _append(self, step: Append) -> None:
        log = self._pending.log if self._pending else self._log
        if log is None:
            raise StorageError(self._why_no_log())
        log.append(step)

    def _truncate(self, step: Truncate) -> None:
        if self._pending or self._log is None:
            raise StorageError(f"cannot truncate the log: {self._why_no_log()}")
        committed = max(self._snapshot_zxids(self._generation), default=NONE)
        if step.zxid < committed:
            raise StorageError(
                f"cannot truncate the log to {step.zxid:#x}: the snapshot at {committed:#x} is "
                "committed"
            )
        log = self._log  # all of a cut may be repeated
        self._until_room(lambda: log.truncate(step.zxid))

    def _why_no_log(self) -> str:
        if self._pending:
            return f"generation {self._pending.number} is being received"
        return self._damage or "there is no identity record yet"

    def _begin_generation(self, step: BeginGeneration) -> None:
        if step.generation <= self._generation:
            raise StorageError(f"generation {self._generation} is in use")
        self._drop_pending()
        self._until_room(lambda: self._begin_receiving(step))

    def _begin_receiving(self, step: BeginGeneration) -> None:
        self._dirs.make_generation(step.generation)
        snapshot = SnapshotFile.begin(
            self._dirs.fs,
            self._dirs.snapshots(step.generation),
            step.generation,
            step.zxid,
            step.chain,
            self._options.snapshot_sync_bytes,
            self._wait_for_room,
        )
        self._pending = _Pending(step.generation, snapshot)

    def _generation_chunk(self, step: GenerationChunk) -> None:
        self._receiving().add(step.data)

    def _end_generation(self, step: EndGeneration) -> None:
        snapshot = self._receiving()
        assert self._pending is not None
        snapshot.finish(step.digest)
        self._pending.log = self._log_of(self._pending.number).create(snapshot.zxid, snapshot.chain)
        self._pending.snapshot = None

    def _receiving(self) -> SnapshotFile:
        if self._pending is None or self._pending.snapshot is None:
            raise StorageError("no generation is being received")
        return self._pending.snapshot

    def _log_of(self, generation: int) -> TxnLog:
        return TxnLog(
            self._dirs.fs,
            self._dirs.logs(generation),
            generation,
            self._options.segment_bytes,
            self._options.slice_bytes,
            self._wait_for_room,
            self._options.lock,
        )

    def _until_room(self, work: Callable[[], None]) -> None:
        """Run `work`, and again from its beginning as long as the disk is full."""
        while True:
            try:
                work()
                return
            except OSError as error:
                self._wait_for_room(error)

    def _wait_for_room(self, error: OSError) -> None:
        """Return when the call that failed with `error` is to be repeated, or raise `error`."""
        wait = self._options.wait_for_room
        if wait is None or not is_full(error):
            raise error
        if self._log is not None and self._log.give_up_spare():
            return
        self._tell_full(error)
        wait()

    def _tell_full(self, error: OSError) -> None:
        if self._options.on_full is not None:
            self._options.on_full(describe(error))

    def _write_identity(self, step: WriteIdentity) -> None:
        generation = step.identity.generation
        if self._orphan is not None and self._orphan[0] == generation:
            (self._generation, contents), self._orphan = self._orphan, None
            self._damage = None
            self._put_in_order(step.identity, contents)
            return
        if self._pending is not None and self._pending.number != generation:
            # A promise to a new leader: the snapshot that the old one was sending is void.
            self._drop_pending()
        if generation == self._generation:
            self._put_identity(step.identity)
            return
        if self._pending is None:
            self._found_generation(generation)
        self._adopt(step.identity)

    def _found_generation(self, generation: int) -> None:
        """Make an empty log for a member that creates its ensemble, and receives no snapshot."""
        if self._generation != NO_GENERATION or self._damage:
            raise StorageError(f"generation {generation} was never received")
        self._dirs.make_generation(generation)
        log = self._log_of(generation).create(NONE, CHAIN_START)
        self._pending = _Pending(generation, None, log)

    def _adopt(self, identity: Identity) -> None:
        pending = self._pending
        if pending is None or pending.log is None:
            raise StorageError(f"generation {identity.generation} was not received completely")
        self._put_identity(identity)
        if self._log is not None:
            # Before `purge` may remove its directory, so that nothing is created there any more.
            self._log.close()
        self._log = pending.log
        self._generation, self._pending, self._damage = pending.number, None, None
        self._until_room(lambda: self._dirs.adopt_generation(pending.number))

    def _put_identity(self, identity: Identity) -> None:
        self._until_room(lambda: write_identity(self._dirs.fs, self._dirs.data_dir, identity))

    def _drop_pending(self) -> None:
        pending = self._pending
        if pending is None:
            return
        if pending.snapshot is not None:
            pending.snapshot.close()
        if pending.log is not None:
            pending.log.close()
        self._until_room(lambda: self._dirs.drop_generation(pending.number))
        self._pending = None

    # Steps of the snapshot thread

    def _carry_out_snapshot_step(self, step: SnapshotStep) -> int | None:
        try:
            return self._write_snapshot(step)
        except OSError as error:
            if self._options.on_full is None or not is_full(error):
                raise
            self._abandon_snapshot()
            self._tell_full(error)
            return None

    def _write_snapshot(self, step: SnapshotStep) -> int | None:
        if isinstance(step, SnapshotBegin):
            self._begin_snapshot(step)
            return None
        if isinstance(step, SaveClock):
            write_new(self._dirs.fs, join(self._dirs.data_dir, CLOCK_NAME), (step.data,))
            return None
        if self._snapshot is None or self._snapshot_generation != self._generation:
            self._abandon_snapshot()
            return None
        if isinstance(step, SnapshotChunk):
            self._snapshot.add(step.data)
            return None
        assert self._snapshot.zxid == step.zxid, "the end of another snapshot"
        self._snapshot.finish(step.digest)
        self._snapshot = None
        return step.zxid

    def _begin_snapshot(self, step: SnapshotBegin) -> None:
        self._abandon_snapshot()
        if step.generation != self._generation:
            return
        if self._log is None:
            raise StorageError(f"cannot write a snapshot: {self._why_no_log()}")
        self._snapshot_generation = self._generation
        self._snapshot = SnapshotFile.begin(
            self._dirs.fs,
            self._dirs.snapshots(self._snapshot_generation),
            self._snapshot_generation,
            step.zxid,
            step.chain,
            self._options.snapshot_sync_bytes,
        )

    def _abandon_snapshot(self) -> None:
        snapshot, self._snapshot = self._snapshot, None
        if snapshot is not None:
            snapshot.abandon()

    def _prepare_slice(self) -> None:
        if self._log is not None:
            self._log.prepare_slice()

    def _stop_preparing(self) -> None:
        if self._log is not None:
            self._log.stop_preparing()

    def _purge(self, retain: int, older: Collection[int] | None) -> None:
        """Remove old files.  A copy-on-write file system may need room for that: then try later."""
        try:
            self._remove_old(retain, older)
        except OSError as error:
            if self._options.on_full is None or not is_full(error):
                raise
            self._tell_full(error)

    def _remove_old(self, retain: int, older: Collection[int] | None) -> None:
        if self._log is None:
            return
        generation = self._generation
        zxids = self._snapshot_zxids(generation)
        verified: list[int] = []
        for zxid in reversed(zxids):
            if older is not None and len(verified) > retain:
                break
            if self._verify(generation, zxid):
                verified.append(zxid)
        if verified or not zxids:
            self._dirs.drop_generations_before(generation)
        if not all(self._verified[generation, zxid] for zxid in verified[:retain]):
            retain += 1
        if len(verified) >= retain:
            self._purge_before(generation, verified[retain - 1], older or ())

    def _purge_before(self, generation: int, oldest: int, older: Collection[int]) -> None:
        fs, directory = self._dirs.fs, self._dirs.snapshots(generation)
        zxids = self._snapshot_zxids(generation)
        doomed = [zxid for zxid in zxids if zxid < oldest and zxid not in older]
        for zxid in doomed:
            fs.unlink(join(directory, snapshot_name(zxid)))
            self._verified.pop((generation, zxid), None)
        if doomed:
            fs.sync_dir(directory)
        purge_segments(fs, self._dirs.logs(generation), min([oldest, *older]))

    def _verify(self, generation: int, zxid: int) -> bool:
        """Whether a snapshot reads back.  Each one is read once per run."""
        key = generation, zxid
        if key not in self._verified:
            try:
                directory = self._dirs.snapshots(generation)
                self._verified[key] = verify_snapshot(self._dirs.fs, directory, generation, zxid)
            except CorruptionError as error:
                if key not in self._damaged:
                    _logger.error("%s; keeping the snapshots and the log before it", error)
                    self._damaged.add(key)
                return False
        return True

    def _snapshot_zxids(self, generation: int) -> list[int]:
        return snapshot_zxids(self._dirs.fs, self._dirs.snapshots(generation))

    # Boot

    def _recover(self) -> Recovered:
        try:
            identity = read_identity(self._dirs.fs, self._dirs.data_dir)
        except CorruptionError as error:
            return self._suspect(str(error))
        if identity is None:
            return self._recover_blank()
        self._generation = identity.generation
        missing = [p for p in self._dirs.parts(self._generation) if not self._dirs.fs.is_dir(p)]
        if missing:
            return self._suspect(f"{missing[0]} is missing", identity)
        return self._recover_generation(identity)

    def _recover_blank(self) -> Recovered:
        """A member without an identity record is blank if it never had data, else suspect (D10)."""
        held = [number for number in self._dirs.generations() if self._dirs.was_in_force(number)]
        if held:
            path = join(self._dirs.data_dir, IDENTITY_NAME)
            return self._suspect(f"{path} is missing, but there is data of generation {held[-1]}")
        self._repair = self._drop_generations
        return Recovered()

    def _drop_generations(self) -> None:
        for number in self._dirs.generations():
            self._dirs.drop_generation(number)

    def _suspect(self, why: str, identity: Identity | None = None) -> Recovered:
        self._damage = why
        return Recovered(identity, suspect=why)

    def _read_orphan(self) -> tuple[int, Recovered]:
        held = [n for n in self._dirs.generations() if self._dirs.was_in_force(n)]
        if not held:
            raise StorageError(f"{self._dirs.data_dir} holds no data")
        generation = held[-1]
        recovered, contents = self._read_generation(generation)
        if recovered.suspect is not None:
            raise StorageError(f"{self._dirs.data_dir}: {recovered.suspect}")
        self._orphan = generation, contents
        return generation, recovered

    def _recover_generation(self, identity: Identity) -> Recovered:
        recovered, contents = self._read_generation(self._generation)
        recovered.identity = identity
        clock = join(self._dirs.data_dir, CLOCK_NAME)
        recovered.clock = read_whole(self._dirs.fs, clock) if self._dirs.fs.exists(clock) else b""
        self._damage = recovered.suspect
        recovered.notes += contents.notes
        contents.notes = recovered.notes  # the repair adds to them
        if not self._damage:
            self._repair = partial(self._put_in_order, identity, contents)
        return recovered

    def _read_generation(
        self, generation: int, in_use: bool = False
    ) -> tuple[Recovered, LogContents]:
        notes: list[str] = []
        zxids = self._snapshot_zxids(generation)
        newest = max(zxids, default=NONE)
        snapshot = self._load_newest(generation, zxids, notes)
        logs, position = self._dirs.logs(generation), (snapshot.zxid, snapshot.chain)
        contents = read_log(self._dirs.fs, logs, generation, position, in_use)
        recovered = Recovered(
            None,
            snapshot.zxid,
            snapshot.chain,
            snapshot.chunks,
            snapshot.digest,
            contents.entries,
            max(contents.committed, newest),
            contents.digests,
            suspect=contents.damage or _find_shortfall(contents, newest),
            notes=notes,
        )
        return recovered, contents

    def _load_newest(self, generation: int, zxids: list[int], notes: list[str]) -> Snapshot:
        """Load the newest snapshot that verifies; the empty tree if there is none.

        It may come from the cache, unless a generation that this one replaced is to be removed."""
        fs, directory = self._dirs.fs, self._dirs.snapshots(generation)
        replaces = any(map(self._dirs.was_in_force, self._dirs.generations_before(generation)))
        for zxid in reversed(zxids):
            try:
                if replaces:
                    verify_snapshot(fs, directory, generation, zxid)
                snapshot = load_snapshot(fs, directory, generation, zxid)
            except CorruptionError as error:
                notes.append(f"{error}; using an older snapshot")
            else:
                return snapshot
        return Snapshot(NONE, CHAIN_START, 0, [])

    def _put_in_order(self, identity: Identity, contents: LogContents) -> None:
        """Make the data that was read durable, and only then remove what it replaced."""
        assert contents.tail is not None
        self._dirs.drop_temp_files(self._generation)  # first: that may free the room that is needed
        # Not `_put_identity`, which may wait: before the loop runs, no signal ends a wait.
        write_identity(self._dirs.fs, self._dirs.data_dir, identity)
        self._log = self._log_of(self._generation).resume(contents)
        self._dirs.adopt_generation(self._generation)
        self._dirs.drop_other_generations(self._generation)


@contextmanager
def _booting() -> Iterator[None]:
    try:
        yield
    except OSError as error:
        if is_full(error):
            raise FullError(f"{describe(error)}: {FULL}") from error
        raise StorageError(describe(error)) from error


def _find_shortfall(contents: LogContents, newest: int) -> str | None:
    """A log that ends before a snapshot has lost entries that were durable."""
    assert contents.tail is not None
    last = contents.tail.last
    return (
        f"the log ends at {last:#x}, before the snapshot at {newest:#x}" if last < newest else None
    )


_STEPS: Final[dict[type, Callable[[Storage, Any], None]]] = {
    Append: Storage._append,
    Truncate: Storage._truncate,
    WriteIdentity: Storage._write_identity,
    BeginGeneration: Storage._begin_generation,
    GenerationChunk: Storage._generation_chunk,
    EndGeneration: Storage._end_generation,
}


def describe(error: BaseException) -> str:
    """Describe a failure: the file and the system's message, if it has them."""
    if not isinstance(error, OSError):
        return str(error) or type(error).__name__
    code = errno.errorcode.get(error.errno or 0, "")
    text = error.strerror or str(error)
    return f"{error.filename or 'data directory'}: {text}" + (f" ({code})" if code else "")
