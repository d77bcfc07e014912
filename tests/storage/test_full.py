"""A full disk (D11): the log waits and continues, a snapshot is given up, nothing is lost."""

import errno
from dataclasses import replace

import attrs
import pytest

from tests.storage.model import (
    DATA_DIR,
    IDENTITY,
    SMALL,
    append,
    encode_history,
    open_storage,
    state_of,
    write_snapshot,
)
from zkpy.base.effects import (
    BeginGeneration,
    DiskBatch,
    EndGeneration,
    GenerationChunk,
    SnapshotBegin,
    SnapshotChunk,
    Truncate,
    WriteIdentity,
)
from zkpy.base.errors import StorageError

GENERATION = f"{DATA_DIR}/gen-0001"
ADOPTED = replace(IDENTITY, generation=IDENTITY.generation + 1)


class Disk:
    """A storage whose disk has room again after `tries` refusals."""

    def __init__(self, fs, tries=2):
        self.fs = fs
        self.tries = tries
        self.told = []
        self.waited = 0
        options = attrs.evolve(SMALL, on_full=self.told.append, wait_for_room=self.wait)
        self.storage, _ = open_storage(fs, options=options)
        self.storage.execute(DiskBatch(1, [WriteIdentity(IDENTITY)]))
        self.history = []
        append(self.storage, self.history)

    def wait(self):
        self.waited += 1
        if self.waited == self.tries:
            self.fs.forgive()

    def fill_up(self, operation, code=errno.ENOSPC):
        def full(call):
            return call.operation == operation and call.path.startswith(DATA_DIR)

        self.fs.fail(full, code, times=1000)

    def reopened(self):
        self.storage.close()
        self.fs.crash()
        storage, recovered = open_storage(self.fs)
        assert list(state_of(recovered).history) == self.history
        return storage


@pytest.mark.parametrize("operation", ["create", "preallocate", "write", "sync_data", "sync"])
@pytest.mark.parametrize("code", [errno.ENOSPC, errno.EDQUOT])
def test_the_log_waits_for_room_and_continues(memory, operation, code):
    disk = Disk(memory)
    disk.fill_up(operation, code)
    for _ in range(60):  # over several segments
        append(disk.storage, disk.history)
    assert disk.waited == 2
    assert errno.errorcode[code] in disk.told[0]
    disk.reopened()


@pytest.mark.parametrize("operation", ["preallocate", "write"])
def test_the_first_log_file_waits_for_room_too(memory, operation):
    waited = []

    def wait():
        waited.append(None)
        memory.forgive()

    storage, _ = open_storage(memory, options=attrs.evolve(SMALL, wait_for_room=wait))
    memory.fail(
        lambda call: call.operation == operation and "log." in call.path, errno.ENOSPC, times=1000
    )
    storage.execute(DiskBatch(1, [WriteIdentity(IDENTITY)]))
    assert waited
    append(storage, [])


def test_a_crash_while_the_log_waits_loses_nothing_acknowledged(memory):
    disk = Disk(memory, tries=3)
    acknowledged = []

    def crash():
        raise StorageError("killed")

    disk.wait = crash
    options = attrs.evolve(SMALL, wait_for_room=crash)
    disk.storage.close()
    disk.storage, _ = open_storage(memory, options=options)
    disk.fill_up("preallocate")

    def fill():
        while True:
            acknowledged[:] = disk.history
            append(disk.storage, disk.history)

    with pytest.raises(StorageError, match="killed"):
        fill()
    memory.forgive()
    disk.history[:] = acknowledged
    storage = disk.reopened()
    append(storage, disk.history)


@pytest.mark.parametrize("operation", ["create", "preallocate", "write", "sync", "sync_dir"])
def test_a_cut_waits_for_room(memory, operation):
    disk = Disk(memory)
    for _ in range(30):
        append(disk.storage, disk.history)
    disk.fill_up(operation)
    del disk.history[21:]
    disk.storage.execute(DiskBatch(1, [Truncate(disk.history[-1].zxid)]))
    assert disk.waited == 2
    append(disk.storage, disk.history)
    disk.reopened()


def test_an_identity_waits_for_room(memory):
    disk = Disk(memory)
    disk.fill_up("create")
    promise = replace(IDENTITY, accepted_epoch=9)
    disk.storage.execute(DiskBatch(1, [WriteIdentity(promise)]))
    assert disk.waited == 2
    disk.storage.close()
    assert open_storage(memory)[1].identity == promise


@pytest.mark.parametrize("operation", ["create", "write", "sync"])
def test_a_snapshot_without_room_is_given_up(memory, operation):
    disk = Disk(memory)
    write_snapshot(disk.storage, disk.history)
    append(disk.storage, disk.history)
    disk.fill_up(operation)
    write_snapshot(disk.storage, disk.history)
    memory.forgive()
    assert disk.told and disk.waited == 0, "the disk's thread waited for room for a snapshot"
    names = memory.listdir(GENERATION)
    assert [name for name in names if name.startswith("image.")] == [
        f"image.{disk.history[1].zxid:016x}"
    ]
    append(disk.storage, disk.history)
    write_snapshot(disk.storage, disk.history)
    disk.reopened()


def test_old_snapshots_that_need_room_to_be_removed_are_removed_later(memory):
    disk = Disk(memory)
    for _ in range(3):
        append(disk.storage, disk.history)
        write_snapshot(disk.storage, disk.history)
    disk.fill_up("unlink")
    disk.storage.purge(1)
    memory.forgive()
    append(disk.storage, disk.history)
    disk.storage.purge(1)
    assert len([name for name in memory.listdir(GENERATION) if name.startswith("image.")]) == 1
    disk.reopened()


def test_later_chunks_of_an_abandoned_snapshot_are_dropped(memory):
    disk = Disk(memory)
    disk.fill_up("write")
    disk.storage.snapshot_step(SnapshotBegin(disk.history[-1].zxid, disk.history[-1].chain, 1))
    memory.forgive()
    for chunk in encode_history(disk.history):
        assert disk.storage.snapshot_step(SnapshotChunk(chunk)) is None
    assert not [name for name in memory.listdir(GENERATION) if name.startswith("image.")]


@pytest.mark.parametrize("operation", ["create", "write", "sync_data", "sync", "sync_dir"])
@pytest.mark.parametrize("begun", [False, True])
def test_receiving_a_snapshot_waits_for_room(memory, operation, begun):
    """The member has no other data: giving it up would end the server."""
    disk = Disk(memory)
    append(disk.storage, disk.history, 20)
    last = disk.history[-1]
    begin = BeginGeneration(ADOPTED.generation, last.zxid, last.chain)
    chunks = [GenerationChunk(chunk) for chunk in encode_history(disk.history)]
    if begun:
        disk.storage.execute(DiskBatch(2, [begin]))
    disk.fill_up(operation)
    disk.storage.execute(DiskBatch(3, chunks if begun else [begin, *chunks]))
    disk.storage.execute(DiskBatch(4, [EndGeneration(7), WriteIdentity(ADOPTED)]))
    assert disk.waited == 2 and disk.told
    disk.reopened()


@pytest.mark.parametrize("operation", ["write", "sync_data"])
def test_other_errors_of_the_log_are_final(memory, operation):
    """The content of the disk is unknown then (D6)."""
    disk = Disk(memory)
    disk.fill_up(operation, errno.EIO)
    with pytest.raises(StorageError):
        append(disk.storage, disk.history)
    memory.forgive()
    with pytest.raises(StorageError, match="refused after an earlier failure"):
        append(disk.storage, disk.history)
    assert disk.waited == 0


def test_a_full_disk_is_a_failure_if_nothing_can_wait(memory):
    storage, _ = open_storage(memory)
    storage.execute(DiskBatch(1, [WriteIdentity(IDENTITY)]))
    refuse = lambda call: call.operation == "write"  # noqa: E731
    memory.fail(refuse, errno.ENOSPC, times=1)
    with pytest.raises(StorageError, match="ENOSPC"):
        append(storage, [])


def test_a_start_on_a_full_disk_fails_with_advice(memory):
    """It does not wait: before the event loop runs, no signal could end a wait."""
    disk = Disk(memory)
    disk.storage.close()
    disk.fill_up("create")
    options = attrs.evolve(SMALL, wait_for_room=lambda: pytest.fail("it waits"))
    with pytest.raises(StorageError, match=r"identity.*ENOSPC.*free some space and start again"):
        open_storage(memory, options=options)
    memory.forgive()
    disk.reopened()
