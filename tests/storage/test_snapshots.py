"""Snapshot files: round trip, damage, interruption at every call."""

import pytest

from tests.storage.model import DATA_DIR
from zkpy.base.errors import CorruptionError, StorageError
from zkpy.simulator.memfs import PowerCut
from zkpy.storage import snapshots
from zkpy.storage.snapshots import (
    SnapshotFile,
    load_snapshot,
    snapshot_name,
    snapshot_zxids,
    verify_snapshot,
)

ZXID = 1 << 32 | 0xAB
CHUNKS = [b"first", b"x" * 700, b"y"]
PATH = f"{DATA_DIR}/{snapshot_name(ZXID)}"


def write(fs, chunks, sync_bytes=500):
    snapshot = SnapshotFile.begin(fs, DATA_DIR, 3, ZXID, 0xC0FFEE, sync_bytes)
    for chunk in chunks:
        snapshot.add(chunk)
    snapshot.finish(2**64 - 2)


@pytest.mark.parametrize("chunks", [CHUNKS, [], [b"only"]])
def test_round_trip(memory, chunks):
    write(memory, chunks)
    snapshot = load_snapshot(memory, DATA_DIR, 3, ZXID)
    assert (snapshot.zxid, snapshot.chain, snapshot.digest) == (ZXID, 0xC0FFEE, 2**64 - 2)
    assert [list(snapshot.chunks), list(snapshot.chunks)] == [chunks, chunks]
    assert verify_snapshot(memory, DATA_DIR, 3, ZXID)
    assert snapshot_zxids(memory, DATA_DIR) == [ZXID]


def test_an_empty_chunk_does_not_end_a_snapshot(memory):
    write(memory, [b"a", b"", b"b"])
    assert list(load_snapshot(memory, DATA_DIR, 3, ZXID).chunks) == [b"a", b"b"]


def test_chunks_are_read_and_checked_again_when_needed(memory):
    write(memory, CHUNKS)
    chunks = iter(load_snapshot(memory, DATA_DIR, 3, ZXID).chunks)
    memory.flip(PATH, memory.get(PATH).index(b"xxx"), 0)
    assert next(chunks) == CHUNKS[0]
    with pytest.raises(CorruptionError, match="checksum of chunk 1"):
        next(chunks)


def test_every_flipped_byte_and_every_cut_is_noticed(memory):
    write(memory, CHUNKS)
    size = len(memory.get(PATH))
    for at in range(size):
        flipped, cut = memory.clone(0), memory.clone(0)
        flipped.flip(PATH, at, at % 8)
        cut.resize(PATH, at)
        for fs in (flipped, cut):
            for read in (verify_snapshot, load_snapshot):
                with pytest.raises(CorruptionError, match=PATH):
                    read(fs, DATA_DIR, 3, ZXID)
    memory.resize(PATH, size + 1)
    with pytest.raises(CorruptionError, match=PATH):
        verify_snapshot(memory, DATA_DIR, 3, ZXID)


def test_verify_reads_the_disk_and_not_the_cache(memory):
    write(memory, CHUNKS)
    memory.rot(PATH, 80, b"lost")
    load_snapshot(memory, DATA_DIR, 3, ZXID)
    memory.keeps_cache = True
    assert not verify_snapshot(memory, DATA_DIR, 3, ZXID), "it cannot tell"
    memory.keeps_cache = False
    with pytest.raises(CorruptionError, match="checksum of chunk"):
        verify_snapshot(memory, DATA_DIR, 3, ZXID)


def test_swapped_chunks_are_noticed(memory):
    write(memory, [b"one", b"two"])
    data = memory.get(PATH)
    one, two = data[64:75], data[75:86]
    memory.corrupt(PATH, 64, two + one)
    with pytest.raises(CorruptionError, match="checksum of chunk 0"):
        verify_snapshot(memory, DATA_DIR, 3, ZXID)


def test_a_snapshot_of_another_generation_or_zxid_is_noticed(memory):
    write(memory, CHUNKS)
    memory.put(f"{DATA_DIR}/{snapshot_name(ZXID + 1)}", memory.get(PATH))
    for generation, zxid in ((4, ZXID), (3, ZXID + 1)):
        with pytest.raises(CorruptionError, match="another snapshot"):
            load_snapshot(memory, DATA_DIR, generation, zxid)


def test_an_unknown_version_is_not_reported_as_damage(memory, monkeypatch):
    monkeypatch.setattr(snapshots, "FORMAT_VERSION", 2)
    write(memory, CHUNKS)
    monkeypatch.undo()
    with pytest.raises(StorageError, match="unsupported snapshot format 2"):
        verify_snapshot(memory, DATA_DIR, 3, ZXID)


def test_syncs_are_paced(memory):
    synced = []
    memory.observe = lambda call: synced.append(call.number) if "sync" in call.operation else None
    write(memory, [b"z" * 100] * 20, sync_bytes=500)
    assert len(synced) == 4 + 2


def test_an_interrupted_snapshot_is_complete_or_absent(memory):
    number = 0
    outcomes = set()
    while True:
        number += 1
        for seed in range(20):
            fs = memory.clone(seed * 1000 + number)
            fs.cut_power_at(fs.calls + number)
            done = True
            try:
                write(fs, CHUNKS)
            except PowerCut:
                done = False
            fs.crash()
            left = snapshot_zxids(fs, DATA_DIR)
            assert left in ([[ZXID]] if done else [[], [ZXID]])
            assert all(verify_snapshot(fs, DATA_DIR, 3, zxid) for zxid in left)
            outcomes.add((done, bool(left)))
        if done:
            break
    assert outcomes == {(False, False), (False, True), (True, True)}


def test_a_new_snapshot_replaces_the_temp_file_of_an_interrupted_one(memory):
    half = SnapshotFile.begin(memory, DATA_DIR, 3, ZXID, 1, 500)
    half.add(b"half of it, and more than the next one has")
    half.close()
    write(memory, [b"whole"])
    assert list(load_snapshot(memory, DATA_DIR, 3, ZXID).chunks) == [b"whole"]
    assert memory.listdir(DATA_DIR) == [snapshot_name(ZXID)]
    gone = SnapshotFile.begin(memory, DATA_DIR, 3, ZXID + 1, 1, 500)
    gone.abandon()
    assert memory.listdir(DATA_DIR) == [snapshot_name(ZXID)]
