"""At boot, torn ends are cut off; damage is recognised and kept (rules D4, D5, D8)."""

import random
from contextlib import suppress
from dataclasses import replace

import pytest

from tests.storage.model import (
    DATA_DIR,
    IDENTITY,
    append,
    open_storage,
    state_of,
    write_snapshot,
)
from zkpy.base.effects import Append, DiskBatch, Truncate, WriteIdentity
from zkpy.base.errors import StorageError
from zkpy.simulator.memfs import MemFileSystem, PowerCut
from zkpy.storage import Storage, record
from zkpy.storage.inspect import read_running
from zkpy.storage.log_cut import read_cut, record_cut
from zkpy.storage.segments import segment_name

GENERATION = DATA_DIR + "/gen-0001"
FIRST = GENERATION + "/" + segment_name(0)


def make_log(fs, batches):
    """Write a log of batches with two entries each; about ten batches fit into a segment."""
    storage = found(fs)
    history = []
    for _ in range(batches):
        append(storage, history)
    storage.close()
    return history


def found(fs):
    storage, recovered = open_storage(fs)
    assert recovered.identity is None
    storage.execute(DiskBatch(1, [WriteIdentity(IDENTITY)]))
    return storage


def segments(fs):
    return [f"{GENERATION}/{name}" for name in fs.listdir(GENERATION) if name.startswith("log.")]


def batches_of(fs, path):
    """(begin, end) of the batches in a segment, the seal included."""
    data = fs.get(path)
    header = record.decode_segment_header(data)
    assert header is not None
    pos, found = record.SEGMENT_HEADER_BYTES, []
    while (batch := record.read_batch(data, pos, header.salt)) is not None:
        found.append((pos, pos + batch.total_bytes))
        pos += batch.total_bytes
    return found


def check_suspect(fs, reason):
    """Check that damage is reported, and that the files are neither changed nor written to."""
    before = {path: fs.get(path) for path in segments(fs)}
    storage, recovered = open_storage(fs)
    assert recovered.suspect is not None
    assert reason in recovered.suspect
    assert {path: fs.get(path) for path in segments(fs)} == before
    for refused in (Append([], 0, 0, 0), Truncate(0)):
        with pytest.raises(StorageError):
            storage.execute(DiskBatch(1, [refused]))
        storage.close()
        storage, again = open_storage(fs)
        assert again.suspect == recovered.suspect
    # The member can still promise an epoch.
    assert recovered.identity is not None
    promise = replace(recovered.identity, accepted_epoch=9)
    storage.execute(DiskBatch(2, [WriteIdentity(promise)]))
    storage.close()
    storage, recovered = open_storage(fs)
    assert (recovered.identity, bool(recovered.suspect)) == (promise, True)
    storage.close()


def check_torn(fs, history):
    """Check that a torn end is cut off durably, and that the log continues before it."""
    storage, recovered = open_storage(fs)
    assert state_of(recovered).history == tuple(history)
    assert any("incomplete batch" in note for note in recovered.notes)
    path = segments(fs)[-1]
    end = batches_of(fs, path)[-1][1] if history else record.SEGMENT_HEADER_BYTES
    assert record.is_zero(fs.durable(path), end)
    going_on = list(history)
    append(storage, going_on)
    fs.crash()
    storage, recovered = open_storage(fs)
    assert state_of(recovered).history == tuple(going_on)
    assert recovered.notes == []
    storage.close()


def test_a_last_batch_torn_at_any_byte_is_cut_off(memory):
    history = make_log(memory, 2)
    begin, end = batches_of(memory, FIRST)[-1]
    for at in range(begin + 1, end - 1):
        fs = memory.clone(at)
        fs.corrupt(FIRST, at, bytes(end - at))
        check_torn(fs, history[:2])


def test_a_last_batch_torn_at_its_beginning_is_cut_off(memory):
    history = make_log(memory, 2)
    begin, end = batches_of(memory, FIRST)[-1]
    for upto in range(begin + 1, end):
        fs = memory.clone(upto)
        fs.corrupt(FIRST, begin, bytes(upto - begin))
        check_torn(fs, history[:2])


def test_a_file_that_ends_in_its_last_batch_is_cut_there(memory):
    history = make_log(memory, 2)
    begin, end = batches_of(memory, FIRST)[-1]
    for size in (begin + 1, begin + record.BATCH_HEADER_BYTES, end - 1):
        fs = memory.clone(size)
        fs.resize(FIRST, size)
        check_torn(fs, history[:2])


def test_a_torn_only_batch_is_cut_off(memory):
    make_log(memory, 1)
    begin, end = batches_of(memory, FIRST)[0]
    memory.corrupt(FIRST, begin + 5, bytes(end - begin - 5))
    check_torn(memory, [])


@pytest.mark.parametrize("filling", ["noise", "ones", "text"])
def test_a_spoiled_end_that_held_several_batches_is_damage(memory, filling):
    """Each write repeats the last block, with the ends of batches that were acknowledged."""
    make_log(memory, 4)
    begin, (last, end) = batches_of(memory, FIRST)[0][0], batches_of(memory, FIRST)[-1]
    noise = random.Random(1).randbytes(end)
    spoiled = {"noise": noise, "ones": b"\xff" * end, "text": b"other file" * end}[filling]
    for at in range(begin, last):
        fs = memory.clone(at)
        fs.corrupt(FIRST, at, spoiled[at:end])
        check_suspect(fs, "is damaged by bytes that no interrupted write leaves")


def test_a_zeroed_batch_before_a_torn_one_is_damage(memory):
    make_log(memory, 3)
    _, (begin, last), (_, end) = batches_of(memory, FIRST)
    memory.corrupt(FIRST, begin, bytes(last - begin))
    memory.corrupt(FIRST, end - 9, bytes(9))
    check_suspect(memory, "is damaged, but the one at")


def test_a_flip_in_the_header_of_the_last_batch_is_damage(memory):
    make_log(memory, 2)
    memory.flip(FIRST, batches_of(memory, FIRST)[-1][0] + 10)
    check_suspect(memory, "is damaged by bytes")


def test_a_flip_anywhere_in_a_middle_batch_is_damage(memory):
    make_log(memory, 3)
    begin, end = batches_of(memory, FIRST)[1]
    for at in range(begin, end):
        fs = memory.clone(at)
        fs.flip(FIRST, at, at % 8)
        check_suspect(fs, "is damaged, but the one at")


def test_a_flip_in_the_segment_header_is_damage(memory):
    make_log(memory, 1)
    for at in range(record.SEGMENT_HEADER_BYTES):
        fs = memory.clone(at)
        fs.flip(FIRST, at, at % 8)
        check_suspect(fs, "header")


def test_a_zeroed_batch_is_damage(memory):
    make_log(memory, 3)
    begin, end = batches_of(memory, FIRST)[1]
    memory.corrupt(FIRST, begin, bytes(end - begin))
    check_suspect(memory, "is damaged, but the one at")


def test_a_missing_batch_is_damage(memory):
    """The next batch lies in its place: both are intact, but do not continue each other."""
    make_log(memory, 3)
    (_, _), (second, third), (_, end) = batches_of(memory, FIRST)
    data = memory.get(FIRST)
    memory.corrupt(FIRST, second, data[third:end] + bytes(third - second))
    check_suspect(memory, "does not continue the log")


def test_a_damaged_last_batch_of_a_full_segment_is_not_cut_off(memory):
    make_log(memory, 25)
    path = segments(memory)[0]
    last, seal = batches_of(memory, path)[-2:]
    for at in (last[0], last[1] - 1):
        fs = memory.clone(at)
        fs.flip(path, at)
        check_suspect(fs, "is damaged, but the one at")
    memory.flip(path, seal[0] + 3)
    check_suspect(memory, "has no end mark")


@pytest.mark.parametrize("victim", range(4))
def test_a_missing_segment_is_noticed(memory, victim):
    make_log(memory, 40)
    assert len(segments(memory)) == 4
    memory.remove(segments(memory)[victim])
    reason = ("the log begins after", "does not continue", "does not continue", "is missing")
    check_suspect(memory, reason[victim])


def test_all_segments_missing_is_noticed(memory):
    make_log(memory, 3)
    memory.remove(FIRST)
    check_suspect(memory, "contains no log file")


@pytest.mark.parametrize("pair", [(0, 1), (1, 2), (2, 3), (0, 3)])
def test_swapped_and_doubled_segments_are_noticed(memory, pair):
    make_log(memory, 40)
    paths = segments(memory)
    a, b = (paths[i] for i in pair)
    doubled = memory.clone(1)
    doubled.put(b, memory.get(a))
    check_suspect(doubled, "contains another log file")
    swapped = memory.clone(2)
    swapped.put(a, memory.get(b))
    swapped.put(b, memory.get(a))
    check_suspect(swapped, "contains another log file")


def test_a_stale_segment_is_noticed(memory):
    storage = found(memory)
    history = []
    append(storage, history)
    stale = memory.get(FIRST)
    for _ in range(25):
        append(storage, history)
    storage.close()
    memory.put(FIRST, stale)
    check_suspect(memory, "does not continue")


def test_a_segment_of_another_history_is_noticed(memory):
    """Name and generation are right, and it is intact: only the chain differs."""
    make_log(memory, 25)
    other = MemFileSystem(memory.rng)
    storage = found(other)
    history = []
    append(storage, history, 1)
    storage.execute(DiskBatch(1, [Truncate(0)]))
    foreign = [replace(e, data=b"x" * len(e.data)) for e in history]
    assert foreign != history
    second = segments(memory)[1]
    header = record.decode_segment_header(memory.get(second))
    assert header is not None
    forged = replace(header, base_chain=header.base_chain ^ 1)
    memory.corrupt(second, 0, record.encode_segment_header(forged))
    check_suspect(memory, "does not continue")


def test_an_unfinished_roll_is_undone(memory):
    """Crash at every call between creating a segment and its first batch."""
    storage = found(memory)
    history = []
    while len(segments(memory)) < 2:
        before = memory.clone(0)
        append(storage, history)
    assert len(segments(before)) == 1
    kept = tuple(history[:-2])
    for cut in range(1, 12):
        for seed in range(12):
            fs = before.clone(seed)
            storage, recovered = open_storage(fs)
            assert state_of(recovered).history == kept
            fs.cut_power_at(fs.calls + cut)
            going_on = list(kept)
            with suppress(PowerCut):
                append(storage, going_on)
            fs.crash()
            _, recovered = open_storage(fs)
            assert state_of(recovered).history in (kept, tuple(history))


def test_a_start_needs_no_log_before_the_snapshot(memory):
    storage = found(memory)
    history = []
    for _ in range(25):
        append(storage, history)
    write_snapshot(storage, history[:-4])
    storage.close()
    memory.remove(segments(memory)[0])
    _, recovered = open_storage(memory)
    assert state_of(recovered).history == tuple(history)
    assert recovered.snapshot_digest == history[-5].zxid * 3
    assert recovered.entries == history[-4:]
    assert recovered.committed == history[-5].zxid
    assert recovered.digests == [(e.zxid, e.zxid * 3) for e in history[-4::2]]


def make_two_snapshots(fs):
    storage = found(fs)
    history = []
    for _ in range(2):
        for _ in range(20):
            append(storage, history)
        write_snapshot(storage, history[:-3])
    append(storage, history)
    storage.close()
    snapshots = [f"{GENERATION}/{n}" for n in fs.listdir(GENERATION) if n.startswith("image.")]
    return history, snapshots


def test_an_older_snapshot_is_used_if_the_log_reaches_from_it(memory):
    history, snapshots = make_two_snapshots(memory)
    newest = history[-6].zxid
    memory.flip(snapshots[1], 200)
    _, recovered = open_storage(memory)
    assert state_of(recovered).history == tuple(history)
    assert recovered.snapshot_zxid < newest
    assert recovered.committed >= newest
    assert snapshots[1] in recovered.notes[0]


def test_an_older_snapshot_is_not_used_if_the_log_has_a_hole(memory):
    _, snapshots = make_two_snapshots(memory)
    memory.flip(snapshots[1], 200)
    memory.remove(segments(memory)[2])
    check_suspect(memory, "does not continue")


def test_without_a_snapshot_the_log_must_reach_from_the_beginning(memory):
    _, snapshots = make_two_snapshots(memory)
    for snapshot in snapshots:
        memory.flip(snapshot, 70)
    memory.remove(segments(memory)[0])
    check_suspect(memory, "the log begins after")


def test_without_a_snapshot_the_whole_log_is_replayed(memory):
    history, snapshots = make_two_snapshots(memory)
    for snapshot in snapshots:
        memory.flip(snapshot, 70)
    _, recovered = open_storage(memory)
    assert state_of(recovered).history == tuple(history)
    assert len(recovered.notes) == 2


def test_a_log_that_ends_before_the_snapshot_is_damage(memory):
    """The entries were durable when the snapshot was made.  The damage looks like a torn end."""
    storage = found(memory)
    history = []
    for _ in range(3):
        append(storage, history)
    write_snapshot(storage, history)
    storage.close()
    memory.flip(FIRST, batches_of(memory, FIRST)[-1][1] - 1)
    check_suspect(memory, "does not match the snapshot")
    memory.flip(f"{GENERATION}/image.{history[-1].zxid:016x}", 3)
    check_suspect(memory, "before the snapshot")


def test_a_snapshot_of_another_history_is_noticed(memory):
    storage = found(memory)
    history = []
    append(storage, history)
    write_snapshot(storage, [*history[:-1], replace(history[-1], chain=5)])
    storage.close()
    check_suspect(memory, "does not match the snapshot")


def test_a_damaged_record_of_a_cut_is_damage(memory):
    make_log(memory, 2)
    memory.put(GENERATION + "/log-cut", b"zkT1 nonsense 16")
    check_suspect(memory, "log-cut is damaged")


def test_a_recorded_cut_that_does_not_fit_the_log_is_damage(memory):
    history = make_log(memory, 25)
    storage, _ = open_storage(memory)
    memory.cut_power_at(memory.calls + 8)
    with pytest.raises(PowerCut):
        storage.execute(DiskBatch(1, [Truncate(history[3].zxid)]))
    memory.kill()
    assert memory.exists(GENERATION + "/log-cut")
    memory.flip(FIRST, batches_of(memory, FIRST)[0][0])
    check_suspect(memory, "cannot truncate the log")


def test_a_reader_beside_a_server_leaves_a_cut_to_it(memory: MemFileSystem) -> None:
    history = make_log(memory, 25)
    storage, _ = open_storage(memory)
    record_cut(memory, GENERATION, history[3].zxid)
    assert read_running(memory, DATA_DIR, DATA_DIR).entries == history
    assert read_cut(memory, GENERATION) == history[3].zxid
    storage.close()


@pytest.mark.parametrize("seed_of_crash", range(20))
def test_a_crash_at_any_call_of_a_recovery_loses_nothing(memory, seed_of_crash):
    """There are a torn end, a partly received generation and temp files at the same time."""
    history = make_log(memory, 25)
    memory.put(DATA_DIR + "/identity.tmp", b"half")
    memory.put(GENERATION + "/image.00000001000000ff.tmp", b"half")
    last = segments(memory)[-1]
    memory.corrupt(last, batches_of(memory, last)[-1][1] + 7, b"torn")
    memory.mkdir(DATA_DIR + "/gen-0002")
    memory.put(DATA_DIR + "/gen-0002/log.0000000000000000", b"half")
    for number in range(1, 100):
        fs = memory.clone(seed_of_crash * 1000 + number)
        fs.cut_power_at(fs.calls + number)
        with suppress(PowerCut):
            open_storage(fs)
            assert number > 15
            return
        fs.crash()
        _, recovered = open_storage(fs)
        assert state_of(recovered).history == tuple(history)
        assert fs.listdir(DATA_DIR) == ["gen-0001", "identity", "lock"]
        assert segments(fs) == [f"{GENERATION}/{name}" for name in fs.listdir(GENERATION)]
    pytest.fail("the recovery never ended")


def test_a_start_writes_the_last_record_again(memory):
    """Its sync failed and dropped the data, which the page cache still shows."""
    storage = found(memory)
    history = []
    append(storage, history)
    memory.fail(lambda call: call.operation == "sync_data")
    with pytest.raises(StorageError):
        append(storage, history)
    memory.kill()
    _, recovered = open_storage(memory)
    memory.crash()
    _, after = open_storage(memory)
    assert after.entries == recovered.entries
    assert len(after.entries) == 4


def test_a_log_may_be_read_in_any_segment_size(memory):
    history = make_log(memory, 40)
    storage, recovered = Storage.open(memory, DATA_DIR)
    assert state_of(recovered).history == tuple(history)
    assert memory.open(segments(memory)[-1]).size() == 64 << 20
    storage.close()
