"""The next segment of the log, prepared in advance: when, how, and what if that fails."""

import errno
import threading
from dataclasses import replace

import attrs
import pytest

from tests.storage.model import DATA_DIR, IDENTITY, SMALL, append, open_storage, state_of
from zkpy.base.effects import (
    CHAIN_START,
    BeginGeneration,
    DiskBatch,
    EndGeneration,
    Entry,
    WriteIdentity,
)
from zkpy.base.errors import StorageError
from zkpy.simulator.memfs import MemFile, MemFileSystem
from zkpy.storage import OsFileSystem, Storage, StorageOptions
from zkpy.storage.fs import TEMP_SUFFIX
from zkpy.storage.segments import segment_bases, segment_name
from zkpy.storage.txnlog import SPARE_NAME

GENERATION = f"{DATA_DIR}/gen-0001"
SPARE = f"{GENERATION}/{SPARE_NAME}"
SLICES = 4


@attrs.define
class Log:
    """A storage and the history in its log."""

    fs: MemFileSystem
    options: StorageOptions = SMALL
    storage: Storage = attrs.field(init=False)
    history: list[Entry] = attrs.Factory(list)
    written: list[tuple[str, str]] = attrs.Factory(list)
    """(operation, path) of every call."""

    def __attrs_post_init__(self):
        # A real lock: taking it twice hangs the test.
        slice_bytes = SMALL.segment_bytes // SLICES
        self.options = attrs.evolve(self.options, lock=threading.Lock(), slice_bytes=slice_bytes)
        self.storage, _ = open_storage(self.fs, options=self.options)
        self.storage.execute(DiskBatch(1, [WriteIdentity(IDENTITY)]))
        self.fs.observe = lambda call: self.written.append((call.operation, call.path))

    def append(self):
        append(self.storage, self.history)

    def until_due(self):
        """Append batches until a slice is due."""
        batches = 0
        while not self.storage.wants_slice():
            self.append()
            batches += 1
        return batches

    @property
    def slices(self):
        return self.written.count(("write", SPARE))

    @property
    def segments(self):
        return segment_bases(self.fs, GENERATION)

    def until_rolled(self, prepare=True):
        """Append batches and write due slices until a new segment begins."""
        before, batches = self.segments, 0
        while self.segments == before:
            self.append()
            batches += 1
            if prepare and self.storage.wants_slice():
                self.storage.prepare_slice()
        return batches

    def is_prepared(self):
        """Whether the open segment was made from a spare one."""
        path = f"{GENERATION}/{segment_name(self.segments[-1])}"
        return ("create", path) not in self.written

    def restart(self):
        self.fs.crash()
        self.storage, recovered = open_storage(self.fs, options=self.options)
        assert list(state_of(recovered).history) == self.history


@pytest.fixture
def log(memory):
    return Log(memory)


def test_slices_are_due_from_the_second_eighth_of_a_segment_on(log):
    used = []
    while not log.fs.exists(SPARE) or log.slices < SLICES:
        log.until_due()
        used.append(log.storage._log._end / SMALL.segment_bytes)
        log.storage.prepare_slice()
    assert [round(part, 1) for part in used] == pytest.approx([0.2, 0.35, 0.5, 0.65], abs=0.11)
    assert log.written[-1] == ("sync", SPARE), "whole, and durable"
    assert not log.storage.wants_slice()


def test_every_byte_of_a_prepared_segment_is_written(log, monkeypatch):
    monkeypatch.setattr(
        MemFile, "write_zeros", lambda file, at, size: file.write(at, [b"0" * size])
    )
    while ("sync", SPARE) not in log.written:
        log.until_due()
        log.storage.prepare_slice()
    assert log.fs.open(SPARE).read(0, 1 << 20) == b"0" * SMALL.segment_bytes


def test_a_prepared_segment_becomes_the_next_one(log):
    sizes = {log.until_rolled() for _ in range(4)}
    assert log.is_prepared()
    assert not log.fs.exists(SPARE)
    assert max(sizes) - min(sizes) <= 1, "each segment is filled, however it was made"
    path = f"{GENERATION}/{segment_name(log.segments[-1])}"
    assert log.fs.open(path).size() == SMALL.segment_bytes
    log.restart()


@pytest.mark.parametrize("slices", [0, 1, SLICES - 1])
def test_an_unfinished_spare_segment_is_used_one_segment_later(log, slices):
    for _ in range(slices):
        log.until_due()
        log.storage.prepare_slice()
    log.until_rolled(prepare=False)
    assert not log.is_prepared()
    log.until_rolled()
    assert log.is_prepared()
    assert log.slices == SLICES + 1, "what was done is not done again; and its header"
    log.restart()


def test_no_slice_is_due_without_a_log(memory):
    storage, _ = open_storage(memory)
    assert not storage.wants_slice()
    storage.prepare_slice()
    assert not memory.exists(GENERATION)


def test_a_slice_that_is_not_due_is_not_written(log):
    log.append()
    calls = log.fs.calls
    log.storage.prepare_slice()
    assert log.fs.calls == calls


OPERATIONS = ["create", "preallocate", "write", "sync"]


@pytest.mark.parametrize("operation", OPERATIONS)
def test_a_full_disk_ends_preparing_for_this_segment(log, operation):
    log.fs.fail(lambda call: (call.operation, call.path) == (operation, SPARE), errno.ENOSPC)
    log.until_rolled()
    assert not log.is_prepared()
    assert not log.fs.exists(SPARE)
    log.until_rolled()
    assert log.is_prepared()
    log.restart()


@pytest.mark.parametrize("operation", OPERATIONS[1:])
def test_any_other_error_while_preparing_is_final(log, operation):
    log.fs.fail(lambda call: (call.operation, call.path) == (operation, SPARE), errno.EIO)
    with pytest.raises(StorageError, match="EIO"):
        log.until_rolled()
    log.fs.forgive()
    kept = list(log.history)
    with pytest.raises(StorageError, match="earlier failure"):
        log.append()
    log.history = kept
    log.restart()


@pytest.mark.parametrize("operation", ["write", "sync", "rename"])
def test_a_spare_segment_that_cannot_be_renamed_is_replaced(memory, operation):
    waited = []

    def wait():
        waited.append("for room")
        memory.forgive()

    log = Log(memory, attrs.evolve(SMALL, wait_for_room=wait))
    while log.slices < SLICES:
        log.until_due()
        log.storage.prepare_slice()
    assert memory.exists(SPARE)

    def fails(call):
        return call.operation == operation and (operation == "rename" or call.path == SPARE)

    memory.fail(fails, errno.ENOSPC)
    log.until_rolled()
    assert waited == [], "with the room that it took there is enough"
    assert not log.is_prepared()
    assert not memory.exists(SPARE)
    log.until_rolled()
    assert log.is_prepared()
    log.restart()


@pytest.mark.parametrize("busy", [False, True])
def test_a_full_disk_takes_the_spare_segment_first(memory, busy):
    waited = []

    def wait():
        waited.append(memory.exists(SPARE))
        if busy:
            inner._put_down_spare(done=True)  # by the other thread, which was writing a slice
        memory.forgive()

    log = Log(memory, attrs.evolve(SMALL, wait_for_room=wait))
    inner = log.storage._log
    assert inner is not None
    log.until_due()
    log.storage.prepare_slice()
    log.until_due()
    if busy:
        assert inner._take_up_spare() is not None
    memory.fail(
        lambda call: call.operation == "preallocate" and memory.exists(SPARE),
        errno.ENOSPC,
        times=1000,
    )
    log.until_rolled(prepare=False)
    assert waited == ([True] if busy else [])
    assert not memory.exists(SPARE)
    memory.forgive()
    log.until_rolled()
    assert log.is_prepared()
    log.restart()


def test_every_write_to_a_full_disk_may_take_the_spare_segment(memory):
    waited = []
    log = Log(memory, attrs.evolve(SMALL, wait_for_room=lambda: waited.append(True)))
    log.until_due()
    log.storage.prepare_slice()
    memory.fail(lambda call: call.operation == "write" and memory.exists(SPARE), errno.ENOSPC)
    log.append()
    assert not memory.exists(SPARE)
    assert not log.storage.wants_slice()
    assert not waited
    log.restart()


@pytest.mark.parametrize("slices", [1, SLICES - 1, SLICES])
def test_a_spare_segment_is_kept_while_space_is_low(memory, slices):
    """Other programs would take its room, which the log needs for sessions and deletes."""
    waited = []
    log = Log(memory, attrs.evolve(SMALL, wait_for_room=lambda: waited.append(True)))
    for _ in range(slices):
        assert not log.storage.has_next_segment() or slices > 1
        log.until_due()
        log.storage.prepare_slice()
    memory.fail(lambda call: call.operation == "preallocate", errno.ENOSPC, times=1000)
    log.storage.stop_preparing()
    assert memory.exists(SPARE) and log.storage.has_next_segment()
    log.until_rolled()
    assert log.slices == slices + 1, "its header is all that was added"
    assert log.is_prepared() and not log.storage.has_next_segment()
    assert not waited
    memory.forgive()
    log.restart()


def test_a_spare_segment_being_filled_is_kept_when_space_gets_low(log):
    inner = log.storage._log
    assert inner is not None
    log.until_due()
    spare = inner._take_up_spare()
    assert spare is not None
    log.storage.stop_preparing()
    inner._fill(spare)
    inner._put_down_spare(done=True)
    assert log.storage.has_next_segment()
    log.until_rolled()
    assert log.is_prepared()


def test_no_spare_segment_is_begun_while_space_is_low(log):
    log.until_due()
    log.storage.stop_preparing()
    assert not log.storage.wants_slice()
    log.storage.prepare_slice()
    assert not log.fs.exists(SPARE) and not log.storage.has_next_segment()
    log.until_rolled()
    log.until_rolled()
    assert log.is_prepared()


def test_a_removed_spare_segment_is_replaced_by_a_new_file(log):
    while ("sync", SPARE) not in log.written:
        log.until_due()
        log.storage.prepare_slice()
    log.fs.unlink(SPARE)
    log.until_rolled(prepare=False)
    assert not log.is_prepared()
    log.until_rolled()
    assert log.is_prepared(), "it is made anew for the segment after"
    log.restart()


def test_a_spare_segment_that_cannot_be_removed_is_no_failure(memory):
    waited = []

    def wait():
        waited.append(memory.exists(SPARE))
        memory.forgive()

    log = Log(memory, attrs.evolve(SMALL, wait_for_room=wait))
    log.until_due()
    log.storage.prepare_slice()
    memory.fail(lambda call: call.operation in ("unlink", "write"), errno.ENOSPC, times=1000)
    log.append()
    assert waited == [True]
    log.until_rolled()
    log.until_rolled()
    assert log.is_prepared()
    log.restart()


def test_a_start_removes_a_stale_spare_segment_first(memory):
    log = Log(memory)
    log.until_due()
    log.storage.prepare_slice()
    log.storage.close()
    memory.kill()
    assert memory.exists(SPARE)
    memory.fail(lambda call: call.operation == "create" and memory.exists(SPARE), errno.ENOSPC)
    open_storage(memory)
    assert not memory.exists(SPARE)


def test_a_replaced_generation_gets_no_spare_segment(log):
    """Another thread may remove the old generation as soon as there is a new one."""
    log.until_due()
    old = log.storage._log
    assert old is not None
    number = IDENTITY.generation + 1
    seen = []

    def meanwhile(call):
        if log.storage.generation == number:
            seen.append((call.operation, call.path))
            old.prepare_slice()

    log.fs.observe = meanwhile
    steps = [BeginGeneration(number, 0, CHAIN_START), EndGeneration(0)]
    log.storage.execute(DiskBatch(2, [*steps, WriteIdentity(replace(IDENTITY, generation=number))]))
    log.storage.purge(1)
    assert seen
    assert ("create", SPARE) not in seen
    assert not log.fs.exists(GENERATION)


def test_a_restart_prepares_a_new_spare_segment(log):
    log.until_due()
    log.storage.prepare_slice()
    log.storage.close()
    log.fs.kill()
    log.storage, _ = open_storage(log.fs, options=log.options)
    assert not any(name.endswith(TEMP_SUFFIX) for name in log.fs.listdir(GENERATION))
    log.until_rolled()
    assert log.is_prepared()
    assert log.slices == 1 + SLICES + 1, "and its header"
    log.restart()


@pytest.mark.parametrize("operation", ["preallocate", "write"])
@pytest.mark.parametrize("fails", [False, True])
def test_a_log_that_is_closed_gets_no_slice(log, operation, fails):
    """Another thread closes it during a slice, and may be about to remove its directory."""
    log.until_due()
    inner = log.storage._log
    assert inner is not None
    closing = []

    def close(call):
        if (call.operation, call.path) == (operation, SPARE) and not closing:
            closing.append(call.operation)
            inner.close()
            return fails
        return False

    log.fs.fail(close, errno.EIO)
    inner.prepare_slice()
    assert closing
    assert log.written[-1] == ("close", SPARE), "by the thread that wrote to it, at its end"
    assert log.fs.exists(SPARE)
    inner.prepare_slice()
    assert log.written[-1] == ("close", SPARE)


def test_two_threads_do_not_write_the_same_slice(log):
    log.until_due()
    inner = log.storage._log
    assert inner is not None

    def again(call):
        if (call.operation, call.path) == ("preallocate", SPARE):
            inner.prepare_slice()
        return False

    log.fs.fail(again)
    inner.prepare_slice()
    assert log.slices == 1


def test_a_spare_segment_works_on_a_real_file_system(tmp_path):
    options = StorageOptions(segment_bytes=1 << 20, slice_bytes=100_000)  # no whole blocks
    storage, _ = Storage.open(OsFileSystem(), str(tmp_path), None, options)
    storage.execute(DiskBatch(1, [WriteIdentity(IDENTITY)]))
    history = []
    directory = tmp_path / "gen-0001"
    while not (slices := storage.wants_slice()):
        append(storage, history, 200)
    while slices:
        storage.prepare_slice()
        slices = storage.wants_slice()
    spare = (directory / SPARE_NAME).stat()
    assert spare.st_size == 1 << 20
    while len(segment_bases(OsFileSystem(), str(directory))) < 3:
        append(storage, history, 200)
        storage.prepare_slice()
    second = segment_bases(OsFileSystem(), str(directory))[1]
    assert (directory / segment_name(second)).stat().st_ino == spare.st_ino
    storage.close()
    storage, recovered = Storage.open(OsFileSystem(), str(tmp_path), None, options)
    assert list(state_of(recovered).history) == history
    storage.close()
