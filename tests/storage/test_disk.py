"""The public methods of Storage: steps, generations, purge, locks, errors."""

import errno
import fcntl
import os
from dataclasses import replace
from itertools import pairwise

import pytest

from tests import os_messages
from tests.storage.model import (
    DATA_DIR,
    IDENTITY,
    append,
    encode_history,
    open_storage,
    plain_entries,
    state_of,
    write_snapshot,
)
from zkpy.base.effects import (
    Append,
    BeginGeneration,
    DiskBatch,
    EndGeneration,
    Entry,
    GenerationChunk,
    SnapshotBegin,
    SnapshotChunk,
    SnapshotEnd,
    Truncate,
    WriteIdentity,
)
from zkpy.base.errors import StorageError
from zkpy.simulator.memfs import MemFile, PowerCut
from zkpy.storage import OsFileSystem, Storage, StorageOptions
from zkpy.storage.datadir import DataDir
from zkpy.storage.fs import BLOCK_BYTES

SECOND = replace(IDENTITY, generation=2)


def found(fs, log_dir=None):
    storage, recovered = open_storage(fs, log_dir)
    assert (recovered.identity, recovered.suspect) == (None, None)
    do(storage, WriteIdentity(IDENTITY))
    return storage


def do(storage, *steps):
    storage.execute(DiskBatch(1, list(steps)))


def snap(history, generation=2):
    """The steps of a SNAP up to its end, without adoption."""
    zxid, chain = history[-1].zxid, history[-1].chain
    return [
        BeginGeneration(generation, zxid, chain),
        *map(GenerationChunk, encode_history(history)),
        EndGeneration(zxid * 3),
    ]


def snapshots(fs, generation=1):
    names = fs.listdir(f"{DATA_DIR}/gen-{generation:04d}")
    return [int(name[6:], 16) for name in names if name.startswith("image.")]


# On the real file system


def test_data_survives_a_restart_on_the_real_file_system(tmp_path):
    fs = OsFileSystem()
    data, log = str(tmp_path / "deep" / "data"), str(tmp_path / "log")
    storage, recovered = Storage.open(fs, data, log)
    assert recovered.identity is None
    do(storage, WriteIdentity(IDENTITY))
    history = []
    for _ in range(5):
        append(storage, history, 3, committed=4)
    assert storage.last_zxid == history[-1].zxid
    write_snapshot(storage, history[:4])
    append(storage, history, 3)
    do(storage, Truncate(history[-2].zxid))
    storage.purge(1)
    storage.close()
    assert sorted(os.listdir(tmp_path / "log" / "gen-0001")) == ["log.0000000000000000"]
    assert sorted(os.listdir(data)) == ["gen-0001", "identity", "lock"]
    storage, recovered = Storage.open(fs, data, log)
    assert state_of(recovered).history == tuple(history[:-1])
    assert recovered.notes == []
    storage.close()


def test_a_directory_in_use_is_refused_with_the_process_id(tmp_path):
    storage, _ = Storage.open(OsFileSystem(), str(tmp_path))
    with pytest.raises(StorageError, match=rf"in use by another server \(process {os.getpid()}\)"):
        Storage.open(OsFileSystem(), str(tmp_path))
    storage.close()
    Storage.open(OsFileSystem(), str(tmp_path))[0].close()


def test_removing_the_lock_file_lets_no_second_server_in(place):
    """Cleaners of /tmp remove it.  Two servers on one log would lose acknowledged writes."""
    fs, base = place
    storage, _ = Storage.open(fs, base + "/data", base + "/log")
    fs.unlink(base + "/data/lock")
    fs.unlink(base + "/log/lock")
    for directories in (
        (base + "/data", base + "/other"),
        (base + "/new", base + "/log"),
    ):
        with pytest.raises(StorageError, match="in use by another server$"):
            Storage.open(fs, *directories)
    storage.close()
    Storage.open(fs, base + "/data", base + "/log")[0].close()


def test_a_server_that_locks_only_the_file_excludes_others(place):
    """Older versions of zkpy do not lock the directory."""
    fs, base = place
    older = fs.lock(base + "/lock")
    with pytest.raises(StorageError, match="in use by another server"):
        Storage.open(fs, base)
    older.close()
    storage, _ = Storage.open(fs, base)
    with pytest.raises(BlockingIOError):
        fs.lock(base + "/lock")
    storage.close()


def test_an_unusable_directory_is_named_in_the_error(tmp_path):
    (tmp_path / "file").write_text("x")
    with pytest.raises(StorageError, match=rf"file: {os_messages.ENOTDIR} \(ENOTDIR\)"):
        Storage.open(OsFileSystem(), str(tmp_path / "file" / "data"))


# Files beside the data


@pytest.mark.parametrize(
    ("names", "message"),
    [
        (["version-2"], r"data of Apache ZooKeeper \(version-2/\)"),
        (["myid", "version-2"], r"data of Apache ZooKeeper"),
    ],
)
def test_a_directory_of_zookeeper_is_refused_unchanged(memory, names, message):
    for name in names:
        memory.put(f"{DATA_DIR}/{name}", b"")
    calls = memory.calls
    with pytest.raises(StorageError, match=message):
        open_storage(memory)
    assert memory.calls == calls


@pytest.mark.parametrize("name", ["myid", "lost+found", "zookeeper_server.pid", "logs", "conf"])
def test_a_server_starts_beside_any_other_file(memory, name):
    memory.put(f"{DATA_DIR}/{name}", b"1")
    found(memory).close()
    open_storage(memory)
    assert memory.get(f"{DATA_DIR}/{name}") == b"1"


def test_any_file_may_lie_beside_data(memory):
    found(memory).close()
    for name in ("backup.tar.gz", "pg_wal", "gen-0001.bak", "version-2"):
        memory.mkdir(f"{DATA_DIR}/{name}")
    storage, recovered = open_storage(memory)
    assert recovered.identity == IDENTITY
    storage.close()
    memory.remove(DATA_DIR + "/identity")
    assert open_storage(memory)[1].suspect, "nor does that end a start without the record"
    assert memory.is_dir(DATA_DIR + "/gen-0001.bak")


@pytest.mark.parametrize("log_dir", ["/log", DATA_DIR + "/log", DATA_DIR + "/", "/data/a/b"])
def test_the_log_may_have_a_directory_of_its_own(memory, log_dir):
    storage = found(memory, log_dir)
    history = []
    append(storage, history)
    write_snapshot(storage, history[:1])
    do(storage, *snap(history), WriteIdentity(SECOND))
    storage.purge(1)
    storage.close()
    storage, recovered = open_storage(memory, log_dir)
    assert state_of(recovered).history == tuple(history)
    with pytest.raises(StorageError, match="in use"):
        open_storage(memory, log_dir)
    storage.close()


def test_a_missing_log_directory_is_damage_and_not_an_empty_log(memory):
    found(memory, "/log").close()
    _, recovered = open_storage(memory, "/elsewhere")
    assert recovered.suspect == "/elsewhere/gen-0001 is missing"


def test_a_failed_start_releases_the_locks(memory):
    memory.mkdir("/log")
    memory.mkdir("/log/version-2")
    with pytest.raises(StorageError, match="version-2"):
        open_storage(memory, "/log")
    open_storage(memory)


def test_a_start_that_fails_late_leaves_the_log_unlocked(tmp_path, monkeypatch):
    """The next start in this process would wait for that lock for ever."""

    def fail(*arguments):
        raise OSError(errno.ENOSPC, os_messages.ENOSPC)

    storage, _ = Storage.open(OsFileSystem(), str(tmp_path))
    do(storage, WriteIdentity(IDENTITY))
    storage.close()
    monkeypatch.setattr(DataDir, "drop_other_generations", fail)
    with pytest.raises(StorageError, match="No space"):
        Storage.open(OsFileSystem(), str(tmp_path))
    with open(tmp_path / "gen-0001" / "log.0000000000000000", "rb") as log:
        fcntl.flock(log, fcntl.LOCK_EX | fcntl.LOCK_NB)


# Steps


def test_entries_are_refused_without_an_identity_record(memory):
    storage, _ = open_storage(memory)
    with pytest.raises(StorageError, match="no identity record yet"):
        do(storage, Append(plain_entries([], 1), 0, 0, 0))
    with pytest.raises(StorageError, match="refused after an earlier failure"):
        do(storage, WriteIdentity(IDENTITY))


def test_a_snapshot_is_refused_without_an_identity_record(memory):
    storage, _ = open_storage(memory)
    storage.purge(1)
    with pytest.raises(StorageError, match="no identity record yet"):
        storage.snapshot_step(SnapshotBegin(0, 0, storage.generation))


def test_a_failure_names_file_and_reason(memory):
    storage = found(memory)
    memory.fail(lambda call: call.operation == "sync_data", errno.EIO)
    wanted = rf"/data/gen-0001/log\.0{{16}}: {os_messages.EIO} \(EIO\)"
    with pytest.raises(StorageError, match=wanted):
        append(storage, [])
    with pytest.raises(StorageError, match=wanted):
        storage.snapshot_step(SnapshotBegin(0, 0, storage.generation))
    storage.close()


def test_nothing_is_written_after_a_failed_assertion(memory):
    storage = found(memory)
    with pytest.raises(AssertionError):
        do(storage, Append([], 0, 0, 0))
    with pytest.raises(StorageError, match="an empty batch"):
        storage.purge(1)


def test_nothing_is_written_after_close(memory):
    storage = found(memory)
    storage.close()
    with pytest.raises(StorageError, match="storage is closed"):
        append(storage, [])


def test_a_batch_may_be_larger_than_a_segment(memory):
    storage = found(memory)
    history = []
    for count in (1, 200, 1):
        append(storage, history, count)
    storage.close()
    _, recovered = open_storage(memory)
    assert state_of(recovered).history == tuple(history)


# A batch that the caller writes and syncs


def next_batch(history, count=1):
    """Make entries after a history, and add them to it."""
    entries = plain_entries(history, count)
    history.extend(entries)
    return DiskBatch(1, [Append(entries, 0, 0, 0)])


def carry_out(write):
    """Write and sync as the kernel does."""
    write.file.write(write.offset, (write.data,))
    write.file.sync_data()


def test_a_batch_is_durable_once_the_caller_wrote_and_synced_it(memory):
    storage, history = found(memory), list[Entry]()
    for _ in range(3):
        write = storage.begin(next_batch(history))
        assert write is not None
        assert storage.last_zxid == (history[-2].zxid if len(history) > 1 else 0)
        carry_out(write)
        storage.finish()
        assert storage.last_zxid == history[-1].zxid
    memory.crash()
    assert state_of(open_storage(memory)[1]).history == tuple(history)


def test_a_batch_that_reaches_unwritten_space_writes_zeros_after_itself(memory, monkeypatch):
    """Then the next syncs have no metadata to make durable."""
    ends = []
    write = MemFile.write

    def watch(self, offset, parts):
        ends.append(offset + sum(map(len, parts)))
        write(self, offset, parts)

    options = StorageOptions(segment_bytes=100_000)
    storage, history = open_storage(memory, options=options)[0], list[Entry]()
    do(storage, WriteIdentity(IDENTITY))
    monkeypatch.setattr(MemFile, "write", watch)
    while len(ends) < 1000 and (begun := storage.begin(next_batch(history, 5))) is not None:
        carry_out(begun)
        storage.finish()
    assert len(ends) < 1000
    assert not any(end % BLOCK_BYTES for end in ends)
    ahead = [end for end, following in pairwise(ends) if following < end]
    assert ahead == [65_536, 102_400], "once each, and no block beyond the segment"
    assert ends[0] == 65_536 and max(ends[1:100]) < 65_536
    memory.crash()
    recovered = open_storage(memory, options=options)[1]
    assert state_of(recovered).history == tuple(history[:-5]), "all but those that had no room"


def test_execute_may_follow_a_begun_batch(memory):
    storage, history = found(memory), list[Entry]()
    batch = next_batch(history, 3)
    assert storage.begin(batch) is not None
    storage.execute(batch)
    append(storage, history)
    memory.crash()
    assert state_of(open_storage(memory)[1]).history == tuple(history)


def test_a_full_segment_is_left_to_execute(memory):
    storage, history = found(memory), list[Entry]()
    refused = 0
    while refused < 3:
        batch = next_batch(history, 10)
        write = storage.begin(batch)
        if write is None:
            refused += 1
            storage.execute(batch)
        else:
            carry_out(write)
            storage.finish()
    memory.crash()
    assert state_of(open_storage(memory)[1]).history == tuple(history)


def test_steps_other_than_entries_are_left_to_execute(memory):
    storage, history = found(memory), list[Entry]()
    append(storage, history)
    assert storage.begin(DiskBatch(1, [Truncate(0)])) is None
    assert (
        storage.begin(DiskBatch(1, [WriteIdentity(IDENTITY), *next_batch(history).steps])) is None
    )
    do(storage, *snap(history[:1])[:-1])
    assert storage.begin(DiskBatch(1, next_batch(history).steps)) is None


def test_nothing_is_written_after_a_failed_sync_of_the_caller(memory):
    storage, history = found(memory), list[Entry]()
    assert storage.begin(next_batch(history)) is not None
    with pytest.raises(StorageError, match="EIO"):
        storage.finish(OSError(errno.EIO, os_messages.EIO))
    with pytest.raises(StorageError, match="earlier failure"):
        append(storage, history)


@pytest.mark.parametrize("kept", range(61))
def test_a_log_can_be_cut_after_every_entry(memory, kept):
    storage = found(memory)
    history = []
    for _ in range(20):
        append(storage, history, 3)
    zxid = history[kept - 1].zxid if kept else 0
    do(storage, Truncate(zxid))
    assert storage.last_zxid == zxid
    left = history[:kept]
    memory.crash()
    storage, recovered = open_storage(memory)
    assert state_of(recovered).history == tuple(left)
    append(storage, left, 1)
    storage.close()
    assert state_of(open_storage(memory)[1]).history == tuple(left)


@pytest.mark.parametrize(
    ("zxid", "message"),
    [
        (1 << 32 | 3, "0x100000004 is committed"),
        (1 << 32 | 9, "it ends at 0x100000008"),
        (5 << 32 | 1, "it ends at"),
    ],
)
def test_committed_entries_are_not_cut(memory, zxid, message):
    storage = found(memory)
    history = []
    for _ in range(4):
        append(storage, history, 2, committed=1 << 32 | 4)
    with pytest.raises(StorageError, match=message):
        do(storage, Truncate(zxid))
    memory.kill()
    assert state_of(open_storage(memory)[1]).history == tuple(history)


def test_entries_of_a_snapshot_are_not_cut(memory):
    storage = found(memory)
    history = []
    append(storage, history, 4)
    write_snapshot(storage, history[:3])
    with pytest.raises(StorageError, match="the snapshot at 0x100000003 is committed"):
        do(storage, Truncate(history[1].zxid))


def test_a_cut_after_a_missing_entry_is_refused(memory):
    storage = found(memory)
    history = plain_entries([], 2)
    do(storage, Append(history, 0, 0, 0), Append(plain_entries(history, 1, epoch=3), 0, 0, 0))
    with pytest.raises(StorageError, match="it has no such entry"):
        do(storage, Truncate(2 << 32 | 1))


# Snapshots


def test_a_snapshot_is_durable_when_its_zxid_is_returned(memory):
    storage = found(memory)
    history = []
    append(storage, history)
    begin = SnapshotBegin(history[0].zxid, history[0].chain, storage.generation)
    assert storage.snapshot_step(begin) is None
    for chunk in encode_history(history[:1]):
        assert storage.snapshot_step(SnapshotChunk(chunk)) is None
    assert storage.snapshot_step(SnapshotEnd(history[0].zxid, 5)) == history[0].zxid
    for seed in range(40):
        fs = memory.clone(seed)
        fs.crash()
        _, recovered = open_storage(fs)
        assert (recovered.snapshot_zxid, recovered.snapshot_digest) == (history[0].zxid, 5)


def test_a_new_snapshot_replaces_an_unfinished_one(memory):
    storage = found(memory)
    history = []
    append(storage, history, 4)
    storage.snapshot_step(SnapshotBegin(history[0].zxid, history[0].chain, storage.generation))
    storage.snapshot_step(SnapshotChunk(b"half"))
    write_snapshot(storage, history[:3])
    names = memory.listdir(DATA_DIR + "/gen-0001")
    assert names == ["image.0000000100000003", "log.0000000000000000"]


def test_a_snapshot_of_a_replaced_generation_is_dropped(memory):
    storage = found(memory)
    history = []
    append(storage, history)
    storage.snapshot_step(SnapshotBegin(history[0].zxid, history[0].chain, storage.generation))
    do(storage, *snap(history), WriteIdentity(SECOND))
    assert storage.snapshot_step(SnapshotChunk(b"late")) is None
    assert storage.snapshot_step(SnapshotEnd(history[0].zxid, 1)) is None
    storage.purge(1)
    assert memory.listdir(DATA_DIR) == ["gen-0002", "identity", "lock"]
    assert snapshots(memory, 2) == [history[-1].zxid]


def test_a_purge_may_remove_a_replaced_generation_during_its_snapshot(memory):
    storage = found(memory)
    history = []
    append(storage, history)
    storage.snapshot_step(SnapshotBegin(history[0].zxid, history[0].chain, storage.generation))
    do(storage, *snap(history), WriteIdentity(SECOND))
    storage.purge(1)
    assert storage.snapshot_step(SnapshotChunk(b"late")) is None
    assert memory.listdir(DATA_DIR) == ["gen-0002", "identity", "lock"]


def test_a_snapshot_of_a_replaced_generation_is_not_begun(memory):
    """It would contain a state that was replaced, and be newer than the log."""
    storage = found(memory)
    history = []
    append(storage, history)
    begin = SnapshotBegin(history[-1].zxid + 5, history[-1].chain, storage.generation)
    do(storage, *snap(history), WriteIdentity(SECOND))
    for step in (begin, SnapshotChunk(b"late"), SnapshotEnd(begin.zxid, 1)):
        assert storage.snapshot_step(step) is None
    assert snapshots(memory, 2) == [history[-1].zxid]


def test_purge_keeps_the_newest_intact_snapshots_and_their_log(memory):
    storage = found(memory)
    history = []
    marks = []
    for _ in range(5):
        for _ in range(12):
            append(storage, history)
        write_snapshot(storage, history)
        marks.append(history[-1].zxid)
    storage.close()
    memory.flip(f"{DATA_DIR}/gen-0001/image.{marks[3]:016x}", 80)
    storage, _ = open_storage(memory)
    storage.purge(9)
    assert snapshots(memory) == marks
    storage.purge(2)
    assert snapshots(memory) == marks[2:]
    storage.close()
    memory.flip(f"{DATA_DIR}/gen-0001/image.{marks[4]:016x}", 80)
    storage, recovered = open_storage(memory)
    assert recovered.snapshot_zxid == marks[2]
    assert state_of(recovered).history == tuple(history)
    storage.purge(2)
    assert snapshots(memory) == marks[2:]
    storage.purge(1)
    assert snapshots(memory) == marks[2:]
    append(storage, history)
    bases = [n for n in memory.listdir(DATA_DIR + "/gen-0001") if n.startswith("log.")]
    assert int(bases[0][4:], 16) <= marks[2] < int(bases[1][4:], 16)


def test_purge_keeps_the_log_before_a_snapshot_that_the_disk_has_lost(memory, caplog):
    """The cache still shows it whole.  Without the older log, a power cut would lose everything."""
    storage = found(memory)
    history = []
    for _ in range(12):
        append(storage, history)
    write_snapshot(storage, history)
    for _ in range(2):
        memory.rot(f"{DATA_DIR}/gen-0001/image.{history[-1].zxid:016x}", 80, b"lost")
        storage.purge(1)
    assert [record.levelname for record in caplog.records] == ["ERROR"], "told once"
    assert "keeping the snapshots and the log before it" in caplog.text
    append(storage, history)
    memory.crash()
    storage, recovered = open_storage(memory)
    assert recovered.snapshot_zxid == 0
    assert state_of(recovered).history == tuple(history)


def test_purge_keeps_one_more_snapshot_where_the_cache_cannot_be_dropped(memory):
    storage = found(memory)
    history = []
    for _ in range(4):
        append(storage, history)
        write_snapshot(storage, history)
    memory.keeps_cache = True
    storage.purge(2)
    assert len(snapshots(memory)) == 3


def test_a_replaced_generation_stays_until_the_new_ones_snapshot_reads_back(memory):
    storage = found(memory)
    history = []
    append(storage, history)
    do(storage, *snap(history), WriteIdentity(SECOND))
    snapshot = f"{DATA_DIR}/gen-0002/image.{history[-1].zxid:016x}"
    whole = memory.get(snapshot)
    memory.rot(snapshot, 80, b"lost")
    started = memory.clone(1)
    storage.purge(1)
    assert memory.listdir(DATA_DIR) == ["gen-0001", "gen-0002", "identity", "lock"]
    memory.corrupt(snapshot, 0, whole)
    storage.purge(1)
    assert memory.listdir(DATA_DIR) == ["gen-0002", "identity", "lock"]
    _, recovered = open_storage(started)
    assert recovered.suspect is not None
    assert started.listdir(DATA_DIR) == ["gen-0001", "gen-0002", "identity", "lock"]


def test_an_unreadable_snapshot_stops_neither_server_nor_start(memory, monkeypatch):
    """One bad sector in an old snapshot must not cost the service."""
    storage = found(memory)
    history = []
    append(storage, history)
    write_snapshot(storage, history)
    read = MemFile.read

    def refuse(self, offset, length):
        if "image" in self.path and offset:
            raise OSError(errno.EIO, os_messages.EIO, self.path)
        return read(self, offset, length)

    monkeypatch.setattr(MemFile, "read", refuse)
    storage.purge(1)
    append(storage, history)
    storage.close()
    _, recovered = open_storage(memory)
    assert f"{os_messages.EIO}; using an older snapshot" in recovered.notes[0]
    assert state_of(recovered).history == tuple(history)


# Generations


def test_a_generation_counts_only_once_the_identity_names_it(memory):
    storage = found(memory)
    old = []
    append(storage, old)
    new = plain_entries(old[:1], 3, epoch=2)
    steps = [*snap(old[:1]), Append(new, 0, 0, 0), WriteIdentity(SECOND)]
    seen = set()
    for upto in range(len(steps) + 1):
        for seed in range(10):
            fs = memory.clone(seed)
            storage, _ = open_storage(fs)
            for step in steps[:upto]:
                do(storage, step)
            fs.crash()
            _, recovered = open_storage(fs)
            adopted = upto == len(steps)
            assert state_of(recovered).history == ((old[0], *new) if adopted else tuple(old))
            left = fs.listdir(DATA_DIR)
            assert left == [f"gen-000{1 + adopted}", "identity", "lock"]
            seen.add(adopted)
    assert seen == {False, True}


@pytest.mark.parametrize("seed_of_crash", range(8))
def test_a_blank_member_stays_blank_until_it_is_synchronised(memory, seed_of_crash):
    """Crash at every call of the first synchronisation, and again while its remains are removed."""
    history = plain_entries([], 6)
    steps = [*snap(history[:3], 1), Append(history[3:], 0, 0, 0), WriteIdentity(IDENTITY)]
    number, done = 0, False
    while not done:
        number += 1
        fs = memory.clone(seed_of_crash * 1000 + number)
        storage, _ = open_storage(fs)
        fs.cut_power_at(fs.calls + number)
        try:
            do(storage, *steps)
            done = True
        except PowerCut:
            fs.crash()
        clear_away(fs)
        _, recovered = open_storage(fs)
        assert recovered.suspect is None
        whole = recovered.identity is not None
        assert recovered.entries == (history[3:] if whole else [])
        assert whole or not done
    assert number > 25


def clear_away(fs):
    """Start again and again, with a power cut one call later each time."""
    for number in range(1, 40):
        fs.cut_power_at(fs.calls + number)
        try:
            open_storage(fs)
        except PowerCut:
            fs.crash()
        else:
            fs.kill()
            return


def test_a_promise_drops_the_generation_being_received(memory):
    storage = found(memory)
    history = []
    append(storage, history)
    do(storage, *snap(history), WriteIdentity(replace(IDENTITY, accepted_epoch=4)))
    assert memory.listdir(DATA_DIR) == ["gen-0001", "identity", "lock"]
    append(storage, history)
    do(storage, *snap(history[:1]), *snap(history), WriteIdentity(SECOND))
    append(storage, history)
    storage.close()
    assert state_of(open_storage(memory)[1]).history == tuple(history)


def test_a_blank_member_may_create_an_ensemble_after_an_interrupted_synchronisation(memory):
    storage, _ = open_storage(memory)
    do(storage, *snap(plain_entries([], 2)), *snap(plain_entries([], 3)))
    do(storage, WriteIdentity(IDENTITY))
    history = []
    append(storage, history)
    assert memory.listdir(DATA_DIR) == ["gen-0001", "identity", "lock"]
    storage.close()
    assert state_of(open_storage(memory)[1]).history == tuple(history)


@pytest.mark.parametrize(
    ("steps", "message"),
    [
        ([BeginGeneration(1, 0, 0)], "generation 1 is in use"),
        ([GenerationChunk(b"x")], "no generation is being received"),
        ([EndGeneration(0)], "no generation is being received"),
        ([WriteIdentity(SECOND)], "generation 2 was never received"),
        ([BeginGeneration(2, 0, 0), WriteIdentity(SECOND)], "was not received completely"),
        (
            [BeginGeneration(3, 0, 0), EndGeneration(0), WriteIdentity(SECOND)],
            "generation 2 was never received",
        ),
        ([BeginGeneration(2, 0, 0), Append(plain_entries([], 1), 0, 0, 0)], "is being received"),
        ([BeginGeneration(2, 0, 0), Truncate(0)], "is being received"),
    ],
)
def test_steps_out_of_order_are_refused(memory, steps, message):
    storage = found(memory)
    with pytest.raises(StorageError, match=message):
        do(storage, *steps)
    memory.kill()
    assert state_of(open_storage(memory)[1]).identity == IDENTITY


def test_a_new_generation_repairs_a_suspect_member(memory):
    storage = found(memory)
    history = []
    append(storage, history)
    storage.close()
    memory.flip(f"{DATA_DIR}/gen-0001/log.{0:016x}", 5)
    storage, recovered = open_storage(memory)
    assert recovered.suspect
    do(storage, *snap(history), WriteIdentity(SECOND))
    append(storage, history)
    storage.close()
    storage, recovered = open_storage(memory)
    assert state_of(recovered).history == tuple(history)
    assert memory.listdir(DATA_DIR) == ["gen-0002", "identity", "lock"]


def test_data_without_an_identity_is_kept_until_new_data_is_complete(memory):
    storage = found(memory)
    history = []
    append(storage, history)
    storage.close()
    log = memory.get(f"{DATA_DIR}/gen-0001/log.{0:016x}")
    memory.remove(DATA_DIR + "/identity")
    storage, recovered = open_storage(memory)
    assert recovered.suspect
    do(storage, *snap(history, 1))
    assert memory.get(f"{DATA_DIR}/gen-0001.damaged/log.{0:016x}") == log
    do(storage, WriteIdentity(IDENTITY))
    storage.close()
    storage, recovered = open_storage(memory)
    assert state_of(recovered).history == tuple(history)
    assert memory.listdir(DATA_DIR) == ["gen-0001", "identity", "lock"]
