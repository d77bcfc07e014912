"""Watching the free space on the disk."""

import asyncio
import os
import threading
from types import SimpleNamespace

import pytest

from zkpy.base.errors import StorageError
from zkpy.server.disk.space import (
    AMPLE,
    HURRY,
    RESERVE_MIN_BYTES,
    SCARCE,
    Space,
    measure_free,
    reserve_of,
)
from zkpy.start.data import fit_volume

RESERVE = 1000


class Meter:
    """A Space with the free bytes that the test sets; `reports` collects its reports."""

    def __init__(self, free):
        self.free = free
        self.reports = asyncio.Queue()
        self.looked = threading.Event()
        self.space = Space(("/a", "/a"), RESERVE, self.measure, interval_s=0.001)

    def measure(self, directories):
        assert directories == ("/a",)
        self.looked.set()
        return self.free

    async def look(self):
        self.looked.clear()
        assert await asyncio.to_thread(self.looked.wait, 10)


async def test_low_space_is_reported_once_and_so_is_its_end():
    meter = Meter(RESERVE)
    meter.space.start(meter.reports.put_nowait)
    await meter.look()
    assert meter.reports.empty()
    meter.free = RESERVE - 1
    assert await meter.reports.get() is True
    meter.free = RESERVE  # not enough to accept writes again
    await meter.look()
    await meter.look()
    assert meter.reports.empty()
    meter.free = RESERVE * 2
    assert await meter.reports.get() is False
    meter.space.stop()


async def test_the_reserve_is_smaller_while_a_segment_is_prepared():
    """Then it only has to cover the writes between two measurements."""
    meter, prepared = Meter(RESERVE_MIN_BYTES), True
    meter.space = Space(("/a", "/a"), 4 * RESERVE_MIN_BYTES, meter.measure, interval_s=0.001)
    meter.space.start(meter.reports.put_nowait, lambda: prepared)
    await meter.look()
    await meter.look()
    assert meter.reports.empty()
    prepared = False
    assert await meter.reports.get() is True
    meter.free = 5 * RESERVE_MIN_BYTES
    assert await meter.reports.get() is False
    prepared, meter.free = True, RESERVE_MIN_BYTES - 1
    assert await meter.reports.get() is True
    meter.space.stop()


async def test_space_for_the_next_segment_is_taken_only_while_it_is_ample():
    meter = Meter(AMPLE * RESERVE - 1)
    meter.space.start(meter.reports.put_nowait)
    seen = [meter.space.ample]
    steps = (AMPLE * RESERVE, SCARCE * RESERVE, SCARCE * RESERVE - 1, SCARCE * RESERVE, None)
    for free in (meter.free, *steps):
        meter.free = free
        await meter.look()
        await meter.look()
        seen.append(meter.space.ample)
    assert seen == [False, False, True, True, False, False, False]
    meter.space.stop()


async def test_a_write_to_a_full_disk_is_reported_at_once():
    meter = Meter(None)  # unknown free space is no reason to refuse writes
    meter.space.start(meter.reports.put_nowait)
    await meter.look()
    await asyncio.to_thread(meter.space.on_full, "log.1: No space left on device (ENOSPC)")
    assert await meter.reports.get() is True
    meter.space.stop()


async def test_waiting_ends_with_the_server():
    meter = Meter(RESERVE)
    await asyncio.to_thread(meter.space.wait_for_room)  # returns, to try again
    meter.space.stop()
    with pytest.raises(StorageError, match="stopped while the disk was full"):
        await asyncio.to_thread(meter.space.wait_for_room)


def test_free_space_is_measured_more_often_while_it_is_low(monkeypatch):
    """A volume with small segments can fill up within a second."""
    left = [AMPLE * RESERVE, SCARCE * RESERVE - 1, 0, AMPLE * RESERVE]
    space = Space(("/a",), RESERVE, lambda directories: left.pop(0), interval_s=1.0)
    pauses = []

    def pause(seconds=None):
        pauses.append(seconds)
        if not left:
            space.stop()
        return False

    monkeypatch.setattr(space._stopped, "wait", pause)
    space._watch()
    assert pauses == [1.0, 1.0 / HURRY, 1.0 / HURRY, 1.0]


def test_the_reserve_covers_the_writes_between_two_measurements():
    assert [reserve_of(mb << 20) >> 20 for mb in (1, 16, 64)] == [16, 16, 64]


def test_log_files_are_smaller_on_a_small_volume(tmp_path, monkeypatch):
    """Otherwise the reserve for the next one would leave no room for writes."""
    volume = SimpleNamespace(f_blocks=0, f_frsize=4096)
    monkeypatch.setattr(os, "statvfs", lambda directory: volume)
    sizes = []
    for mb in (4, 100, 1024, 10_000):
        volume.f_blocks = mb << 8
        sizes.append(fit_volume(64 << 20, str(tmp_path / "not" / "yet")) / (1 << 20))
    assert sizes == [1, 6.25, 64, 64]
    assert fit_volume(64 << 10, str(tmp_path)) == 64 << 10


def test_free_space(tmp_path):
    free = measure_free((str(tmp_path),))
    assert free is not None and free > 0
    assert measure_free((str(tmp_path / "nowhere"),)) is None
