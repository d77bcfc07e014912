"""The files for an undo: how long they stay, how much room they take, and who shows them."""

import json
import os
import re
import time
from contextlib import closing
from dataclasses import replace
from types import SimpleNamespace

import pytest
from click.testing import CliRunner

from tests.cli.test_points import FIRST, write_history
from tests.json_clients import opened
from tests.server.processes import CHANGING, Servers
from tests.waiting import until
from zkpy.admin.metrics import Metrics
from zkpy.base import effects
from zkpy.base.log_point import Time
from zkpy.base.words import show_time
from zkpy.cli.main import zkpy
from zkpy.cli.serve import build_config
from zkpy.offline.backups.earlier import read_before
from zkpy.server.disk import retention
from zkpy.server.disk.housekeeping import Housekeeping, Purge
from zkpy.server.disk.retention import Start
from zkpy.storage import OsFileSystem, Storage, disk, reach
from zkpy.storage.identity import read_identity
from zkpy.testing.realserver import free_ports

HOUR_S = 3600
GB = 1 << 30
TIMES = range(1000, 1100)
"""`write_history` takes a snapshot after every ten of these writes."""


@pytest.mark.parametrize(
    ("snapshot_bytes", "room", "kept"),
    [
        (1, 1000, [3, 4, 5, 6]),
        (1, 32, [5, 6]),
        (1, 10, []),
        (25, 1000, [3, 6]),
        (100, 140, [3]),
    ],
)
def test_a_day_is_kept_within_the_room(snapshot_bytes, room, kept):
    starts = [Start(zxid, 4 * HOUR_S * zxid, snapshot_bytes, log_bytes=10) for zxid in range(10)]
    assert retention.choose(starts, 3, room, now_s=37 * HOUR_S) == kept


@pytest.fixture
def keep_house(tmp_path, monkeypatch):
    """keep_house(*settings) does its work at once, without threads."""
    monkeypatch.setattr(retention, "measure_volume", lambda _: (GB, GB))
    digests = write_history(tmp_path, TIMES)
    data, logs = f"{tmp_path}/data", f"{tmp_path}/logs"
    storage, _ = Storage.open(OsFileSystem(), data, logs)

    def make(*settings):
        config = build_config(None, 0, data, (f"dataLogDir={logs}", *settings))
        driver = SimpleNamespace(snapshot_saved=None, set_low_space=lambda low: None)
        house = Housekeeping(config, storage, driver, Metrics(), None, pytest.fail)
        house._snapshots.submit = house._work

        def count_writes_within_reach():
            house.check_files()  # This call may purge, and the next one sees the result.
            house.check_files()
            point = house.usage.earliest_point_ms
            assert read_before(data, logs, Time(point)).state.digest == digests[TIMES.index(point)]
            return TIMES.stop - point

        return house, count_writes_within_reach

    with closing(storage):
        yield make


async def test_old_files_stay_for_a_day_and_are_not_read(keep_house, tmp_path, monkeypatch):
    read = []
    monkeypatch.setattr(disk, "verify_snapshot", lambda *where: read.append(where) is None)
    house, within_reach = keep_house()
    house._purge(Purge.SURPLUS)
    assert (within_reach(), len(read)) == (100, 4)
    snapshots = sorted(tmp_path.rglob("image.*"))
    for path in snapshots[:-2]:
        os.utime(path, (0, time.time() - 25 * HOUR_S))
    assert within_reach() == 20


@pytest.mark.parametrize("volume", [(GB // 10, GB), (GB, 1000), (0, 0)])
async def test_old_files_give_way_without_a_new_snapshot(keep_house, monkeypatch, volume):
    _, within_reach = keep_house()
    assert within_reach() == 100
    monkeypatch.setattr(retention, "measure_volume", lambda _: volume)
    assert within_reach() <= 30


@pytest.mark.parametrize(
    ("settings", "stay"), [((), False), (("autopurge.purgeInterval=0",), True)]
)
async def test_old_files_go_when_a_write_finds_no_room(keep_house, settings, stay):
    house, within_reach = keep_house(*settings)
    house.set_low_space(low=True)
    assert (within_reach() == 100) is stay


@pytest.mark.parametrize(("cause", "lines"), [("age", 0), ("volume", 1), ("quota", 1)])
async def test_the_log_tells_of_a_shortened_reach(keep_house, monkeypatch, caplog, cause, lines):
    caplog.set_level("INFO", "zkpy.server")
    house, within_reach = keep_house()
    if cause == "age":
        monkeypatch.setattr(retention, "REACH_S", -HOUR_S)
    elif cause == "volume":
        monkeypatch.setattr(retention, "measure_volume", lambda _: (0, GB))
    else:
        house.set_low_space(low=True)
    assert within_reach() <= 30
    house._purge(Purge.ALL)
    assert caplog.text.count("an undo cannot go back a whole day") == lines


async def test_old_files_go_once_a_leader_has_replaced_the_data(keep_house, tmp_path):
    house, _ = keep_house()
    identity = replace(read_identity(OsFileSystem(), f"{tmp_path}/data"), generation=2)
    begin = effects.BeginGeneration(generation=2, zxid=FIRST + 500, chain=0)
    steps = [begin, effects.EndGeneration(0), effects.WriteIdentity(identity)]
    house.check_files()
    house._disk.execute(effects.DiskBatch(1, steps))
    house.check_files()
    assert not list(tmp_path.rglob("gen-0001"))
    assert house.usage.earliest_point_ms == 0


async def test_a_count_that_the_operator_has_set_wins(keep_house):
    house, within_reach = keep_house("autopurge.snapRetainCount=3")
    house._purge(Purge.SURPLUS)
    assert within_reach() <= 30


@pytest.mark.parametrize("window", [50, 250, 1000])
def test_the_first_write_after_each_zxid_is_found(tmp_path, monkeypatch, window):
    monkeypatch.setattr(reach, "WINDOW_BYTES", window)
    write_history(tmp_path)
    logs = f"{tmp_path}/logs/gen-0001"
    for zxid in range(FIRST, FIRST + 30):
        assert reach.find_first_write(OsFileSystem(), logs, zxid - 1).zxid == zxid
    assert reach.find_first_write(OsFileSystem(), logs, FIRST + 29) is None


def test_status_and_log_show_a_point_that_restore_takes(tmp_path):
    def run(*words):
        done = CliRunner().invoke(zkpy, list(map(str, words)), catch_exceptions=False)
        assert done.exit_code == 0, done.output
        return done

    def ask_for_point():
        return json.loads(run("status", member.hosts, "--json").stdout)["earliest_point"]

    servers = Servers(tmp_path, 1)
    member, (port,) = servers.all[1], free_ports(1)
    member.write_files(
        f"{CHANGING}{servers.line(1)}\nadmin.enableServer=true\nadmin.serverPort={port}\n"
    )
    try:
        member.start()
        member.until_serving()
        servers.connect(1).create("/a")
        until(ask_for_point)
        point = ask_for_point()
        assert f"undo back to {point}" in run("status", member.hosts).stdout
        assert point in run("log", member.data).stderr
        with opened(port, "GET", "/metrics") as answer:
            metric = re.search(rb"\nzkpy_undo_earliest_timestamp_seconds (.+)", answer.read())
        assert show_time(round(float(metric[1]) * 1000)) == point
        said = run("restore", member.data, "--before", point, "--data-dir", tmp_path / "old").stdout
        assert "Leave the members and their data" in said and "EMPTY" not in said
    finally:
        servers.end()
