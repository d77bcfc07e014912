"""Following the log of a ZooKeeper that runs."""

import pytest

from tests.offline.zookeeper_files.test_snapshot import log_of
from zkpy.base.errors import CorruptionError
from zkpy.base.zxid import make
from zkpy.offline.zookeeper_files import log
from zkpy.offline.zookeeper_files.log import LogFollower, LogRewritten

SPACE = bytes(5000)
"""ZooKeeper reserves it in advance."""


def read(follower, ended=False):
    return [header.zxid for header, _ in follower.read(ended)]


@pytest.fixture(autouse=True)
def small_pieces(monkeypatch):
    monkeypatch.setattr(log, "_PIECE_BYTES", 70)


def test_each_call_reads_what_is_new(tmp_path):
    first, second = tmp_path / "log.1", tmp_path / "log.6"
    follower = LogFollower(str(tmp_path), 0)
    assert read(follower) == []
    first.write_bytes(b"")
    assert read(follower) == []
    first.write_bytes(log_of() + SPACE)
    assert read(follower) == []
    first.write_bytes(log_of(1, 2) + SPACE)
    assert read(follower) == [1, 2] and read(follower) == []
    first.write_bytes(log_of(*range(1, 6)) + SPACE)
    second.write_bytes(log_of(6) + SPACE)
    assert read(follower) == [3, 4, 5, 6]
    second.write_bytes(log_of(6, 7, make(1, 1)) + SPACE)
    assert read(follower, ended=True) == [7, make(1, 1)]


def test_it_begins_after_a_known_transaction(tmp_path):
    (tmp_path / "log.1").write_bytes(log_of(1, 2, 3) + SPACE)
    (tmp_path / "log.4").write_bytes(log_of(4, 5) + SPACE)
    assert read(LogFollower(str(tmp_path), 2)) == [3, 4, 5]
    assert read(LogFollower(str(tmp_path), 4)) == [5]


def test_an_entry_counts_once_it_is_whole(tmp_path):
    """It reaches the file in pieces, which may be seen."""
    file, follower = tmp_path / "log.1", LogFollower(str(tmp_path), 0)
    before, whole = log_of(1), log_of(1, 2)
    for end in range(len(before), len(whole)):
        file.write_bytes(whole[:end] + SPACE)
        assert read(follower) == ([1] if end == len(before) else [])
    file.write_bytes(whole + SPACE)
    assert read(follower) == [2]


def test_transactions_that_are_cut_off_are_noticed(tmp_path):
    """As a member does that logged more than its new leader."""
    file = tmp_path / "log.1"
    for rest in (log_of(1, 2), log_of(1, 2, make(1, 1)), log_of(1, 2, make(1, 1), make(1, 2))):
        follower = LogFollower(str(tmp_path), 0)
        file.write_bytes(log_of(1, 2, 3) + SPACE)
        assert read(follower) == [1, 2, 3]
        file.write_bytes(rest + SPACE)
        with pytest.raises(LogRewritten):
            read(follower)
    file.unlink()
    with pytest.raises(LogRewritten):
        read(follower)


def test_damage_is_found_when_zookeeper_has_stopped(tmp_path):
    file, follower = tmp_path / "log.1", LogFollower(str(tmp_path), 0)
    data = bytearray(log_of(1, 2, 3, 4))
    data[len(log_of(1, 2)) - 1] = 0  # the end mark of the second one
    file.write_bytes(data + SPACE)
    assert read(follower) == [1], "it may be incomplete"
    with pytest.raises(CorruptionError, match="but others follow it"):
        read(follower, ended=True)
    file.write_bytes(log_of(1, 3) + SPACE)
    with pytest.raises(CorruptionError, match="missing between 0x1 and 0x3"):
        read(LogFollower(str(tmp_path), 0))
