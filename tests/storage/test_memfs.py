"""Crashes, kills and failures of the file system in memory."""

import errno
import random
from collections import Counter

import pytest

from tests import os_messages
from zkpy.simulator.memfs import SECTOR, MemFileSystem, PowerCut


def outcomes(fs, path, dice=300):
    """Count the contents that a crash leaves of a file."""
    found = Counter()
    for seed in range(dice):
        twin = fs.clone(seed)
        twin.crash()
        found[twin.get(path) if twin.exists(path) else None] += 1
    return found


def test_synced_data_survives_a_crash(memory):
    file = memory.open("/data/f", create=True)
    file.write(0, (b"synced",))
    file.sync_data()
    memory.sync_dir("/data")
    file.write(0, (b"beyond",))
    assert set(outcomes(memory, "/data/f")) == {b"synced", b"beyond"}
    assert memory.durable("/data/f") == b"synced"


def test_a_name_survives_by_dice_until_its_directory_is_synced(memory):
    file = memory.open("/data/f", create=True)
    file.write(0, (b"x",))
    file.sync()
    assert set(outcomes(memory, "/data/f")) == {None, b"x"}
    memory.sync_dir("/data")
    assert set(outcomes(memory, "/data/f")) == {b"x"}
    memory.unlink("/data/f")
    assert set(outcomes(memory, "/data/f")) == {None, b"x"}


def test_writes_are_torn_in_sectors_and_out_of_order(memory):
    file = memory.open("/data/f", create=True)
    memory.sync_dir("/data")
    file.truncate(3 * SECTOR)
    file.sync()
    file.write(SECTOR - 1, (b"a" * (SECTOR + 2),))
    file.write(0, (b"b",))
    left = outcomes(memory, "/data/f")
    shapes = {
        (data[0:1], data[SECTOR - 1 : SECTOR], data[SECTOR : SECTOR + 1], data[2 * SECTOR :][:1])
        for data in left
        if data is not None
    }
    assert len(shapes) == 16


def test_a_rename_is_atomic(memory):
    for name in ("old", "new"):
        file = memory.open(f"/data/{name}", create=True)
        file.write(0, (name.encode(),))
        file.sync()
    memory.sync_dir("/data")
    memory.rename("/data/new", "/data/old")
    assert set(outcomes(memory, "/data/old")) == {b"old", b"new"}


def test_a_failed_sync_drops_the_data_though_the_next_one_succeeds(memory):
    file = memory.open("/data/f", create=True)
    memory.sync_dir("/data")
    file.write(0, (b"dropped",))
    memory.fail(lambda call: call.operation == "sync_data")
    with pytest.raises(OSError, match=os_messages.EIO) as caught:
        file.sync_data()
    assert (caught.value.errno, caught.value.filename) == (errno.EIO, "/data/f")
    file.sync_data()
    assert file.read(0, 9) == b"dropped"
    assert set(outcomes(memory, "/data/f")) == {b""}


def test_a_failed_write_may_have_written_a_part(memory):
    sizes = set()
    for number in range(50):
        file = memory.open(f"/data/{number}", create=True)
        memory.fail(lambda call: call.operation == "write", errno.ENOSPC)
        with pytest.raises(OSError, match=os_messages.ENOSPC):
            file.write(0, (b"abcd", b"efgh"))
        sizes.add(file.size())
    assert {0, 8} <= sizes


def test_a_kill_leaves_all_as_seen_and_nothing_more_durable(memory):
    lock = memory.lock("/data/lock")
    file = memory.open("/data/f", create=True)
    file.write(0, (b"cached",))
    memory.kill()
    assert memory.get("/data/f") == b"cached"
    with pytest.raises(OSError, match=os_messages.EBADF):
        file.write(0, (b"dead",))
    assert set(outcomes(memory, "/data/f")) == {None, b"", b"cached"}
    held = memory.lock("/data/lock")
    lock.close()
    with pytest.raises(BlockingIOError):
        memory.lock("/data/lock")
    held.close()


def test_power_is_cut_before_the_call_of_that_number(memory):
    memory.cut_power_at(memory.calls + 2)
    memory.mkdir("/data/one")
    with pytest.raises(PowerCut):
        memory.mkdir("/data/two")
    assert memory.listdir("/data") == ["one"]
    memory.kill()
    memory.mkdir("/data/two")


def test_same_seed_same_crash():
    def play():
        fs = MemFileSystem(random.Random(5))
        for name in "abcdefgh":
            fs.open(name, create=True).write(0, (fs.entropy(3000),))
        fs.crash()
        return [(name, fs.get(name)) for name in fs.listdir(".")]

    assert play() == play()


def test_rot_shows_once_the_cache_is_dropped(memory):
    memory.put("/data/f", b"abc")
    memory.rot("/data/f", 1, b"x")
    file = memory.open("/data/f")
    assert file.read(0, 3) == b"abc"
    assert file.forget()
    assert file.read(0, 3) == b"axc"


def test_planted_disk_faults_are_seen_and_durable(memory):
    memory.put("/data/f", b"abc")
    memory.flip("/data/f", 0, bit=1)
    memory.corrupt("/data/f", 5, b"z")
    assert set(outcomes(memory, "/data/f")) == {b"cbc\0\0z"}
    memory.resize("/data/f", 2)
    assert memory.get("/data/f") == memory.durable("/data/f") == b"cb"
    memory.remove("/data/f")
    assert memory.listdir("/data") == []
    memory.put("/data/g", b"")
    memory.wipe("/data")
    assert memory.listdir("/data") == []
