"""A crash or a failure at every call of random histories neither loses nor invents entries."""

import errno
import random
from contextlib import suppress

import pytest

from tests.storage.model import (
    DATA_DIR,
    IDENTITY,
    Driver,
    State,
    append,
    open_storage,
    state_of,
)
from zkpy.base.effects import DiskBatch, Truncate, WriteIdentity
from zkpy.base.errors import StorageError
from zkpy.simulator.memfs import MemFileSystem, PowerCut
from zkpy.storage.segments import segment_bases
from zkpy.storage.txnlog import SPARE_NAME


def start(seed):
    fs = MemFileSystem(random.Random(f"disk {seed}"))
    storage, _ = open_storage(fs)
    return fs, Driver(storage, random.Random(f"core {seed}"), State())


def check_recovery(fs, driver, seed):
    """Check that a restart finds an allowed state, which survives a second crash."""
    storage, recovered = open_storage(fs)
    state = state_of(recovered)
    assert state in driver.allowed
    assert recovered.committed <= max(driver.committed, state.last[0])
    # A vote may be cast on what was read: it must be as durable as if it had been acknowledged.
    if seed % 2:
        fs.crash()
        storage, recovered = open_storage(fs)
        assert state_of(recovered) == state
    onward = Driver(storage, random.Random(f"onward {seed}"), state, committed=driver.committed)
    onward.run(3)
    fs.crash()
    _, recovered = open_storage(fs)
    assert state_of(recovered) == onward.state


def crash_in_recovery(fs, seed):
    """A power cut at some call of the recovery itself."""
    fs.cut_power_at(fs.calls + 1 + seed % 25)
    with suppress(PowerCut):
        open_storage(fs)
    fs.crash()


@pytest.mark.parametrize("history", range(16))  # more reach no other branch of the storage
def test_a_crash_at_any_call_loses_nothing_acknowledged(seed, history):
    fs, driver = start(seed * 1000 + history)

    def crash_here(call):
        dice = seed * 1_000_000 + history * 10_000 + call.number
        twin = fs.clone(dice)
        # Power cut, kill of the process, or a power cut that hits the recovery too.
        if call.number % 4:
            twin.crash()
        else:
            twin.kill()
        if call.number % 3 == 0:
            crash_in_recovery(twin, dice)
        check_recovery(twin, driver, dice)

    fs.observe = crash_here
    driver.run(24)
    assert fs.calls > 100
    assert driver.acknowledged > 10


@pytest.mark.parametrize("kept", [4, 5])  # between two batches, and within one
def test_a_cut_survives_a_kill_and_then_power_cuts_in_its_recovery(kept):
    """The next process sees the last changes of the killed one, but they are not durable yet."""
    fs = MemFileSystem(random.Random(kept))
    storage, _ = open_storage(fs)
    storage.execute(DiskBatch(1, [WriteIdentity(IDENTITY)]))
    history = []
    while len(segment_bases(fs, f"{DATA_DIR}/gen-0001")) < 3:
        append(storage, history, 2)
    allowed = [tuple(history), tuple(history[:kept])]
    killed = 0

    def kill_here(call):
        nonlocal killed
        if call.operation != "sync_dir":  # the other calls are harmless
            return
        killed += 1
        for number in range(1, 15):
            for dice in range(12):
                twin = fs.clone(dice)
                twin.kill()
                twin.cut_power_at(number)
                with suppress(PowerCut):
                    open_storage(twin)
                twin.crash()
                assert state_of(open_storage(twin)[1]).history in allowed

    fs.observe = kill_here
    storage.execute(DiskBatch(2, [Truncate(history[kept - 1].zxid)]))
    assert killed >= 3


@pytest.mark.parametrize("code", [errno.EIO, errno.ENOSPC])
@pytest.mark.parametrize("history", range(4))
def test_nothing_is_written_after_any_failed_call(seed, history, code):
    number = 0
    while fail_call(seed * 1000 + history, number, code):
        number += 1
    assert number > 50


def fail_call(seed, number, code):
    """Fail the n-th call of a history; False if the history has fewer."""
    fs, driver = start(seed)
    failed_at = fs.calls + 1 + number
    failed = []

    def fails(call):
        if call.number == failed_at:
            failed.append(call)
        return call.number == failed_at

    fs.fail(fails, code)
    with suppress(StorageError):
        driver.run(14)
        # Only preparing the next segment may fail without an error.
        assert all(is_spared(call, code) for call in failed)
        fs.crash()
        check_recovery(fs, driver, seed + number)
        return bool(failed)
    assert errno.errorcode[code] in storage_failure(driver)
    assert DATA_DIR in storage_failure(driver)
    calls = fs.calls
    for attempt in (driver.append, driver.write_snapshot, driver.purge, driver.write_identity):
        with pytest.raises(StorageError, match="earlier failure"):
            retry(driver, attempt.__name__)
    assert fs.calls == calls, "something was written after a failure"
    fs.kill()
    check_recovery(fs, driver, seed + number)
    return True


def is_spared(call, code):
    return SPARE_NAME in call.path and (code == errno.ENOSPC or call.operation == "create")


def storage_failure(driver):
    """The message that the first failure left."""
    with pytest.raises(StorageError) as caught:
        driver.storage.purge(1)
    return str(caught.value)


def retry(driver, operation):
    """Try again with a second driver, since the first one's state must not change."""
    again = Driver(driver.storage, random.Random(1), driver.state, committed=driver.committed)
    if again.state.identity is None:
        operation = "write_identity"
    getattr(again, operation)()


def test_a_power_cut_names_the_next_call():
    fs, driver = start(1)
    fs.cut_power_at(fs.calls + 5)
    with pytest.raises(PowerCut, match="before call"):
        driver.run(5)
    with pytest.raises(PowerCut):
        fs.mkdir("/x")
