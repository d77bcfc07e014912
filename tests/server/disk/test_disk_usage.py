"""The sizes and snapshots that the commands show."""

import os

from zkpy.server.disk.usage import NO_SNAPSHOT, DiskUsage


def test_directory_sizes_include_all_files_below(tmp_path):
    (tmp_path / "data" / "gen-0001").mkdir(parents=True)
    (tmp_path / "data" / "gen-0001" / "log.1").write_bytes(bytes(300))
    (tmp_path / "data" / "identity").write_bytes(bytes(5))
    usage = DiskUsage(str(tmp_path / "data"), str(tmp_path / "none"), lambda: None)
    assert (usage.sizes, usage.snapshot) == ((0, 0), NO_SNAPSHOT)
    usage.take()
    assert (usage.sizes, usage.snapshot) == ((305, 0), NO_SNAPSHOT)
    usage = DiskUsage(str(tmp_path / "data"), str(tmp_path / "data"), lambda: None)
    usage.take()
    assert usage.sizes == (305, 305)


def test_the_newest_snapshot_is_shown_with_its_time(tmp_path):
    snapshot = tmp_path / "snapshot"
    snapshot.touch()
    os.utime(snapshot, (7, 99))
    usage = DiskUsage(str(tmp_path), str(tmp_path), lambda: (5, str(snapshot)))
    usage.take()
    assert usage.snapshot == (5, 99)
    snapshot.unlink()
    usage.take()
    assert usage.snapshot == (5, 99), "until the next one is found"
