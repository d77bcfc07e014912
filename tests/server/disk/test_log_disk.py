"""Writing log batches: by the kernel or a thread, and the reports on the loop."""

import asyncio
import errno
import fcntl
import mmap
import os
import re
import resource
import select
import threading
from pathlib import Path

import attrs
import pytest

from tests import os_messages
from zkpy.admin.metrics import Metrics
from zkpy.base.effects import (
    CHAIN_START,
    Append,
    DiskBatch,
    Entry,
    EntryKind,
    Identity,
    Truncate,
    WriteIdentity,
    chain_next,
)
from zkpy.base.errors import StorageError
from zkpy.base.zxid import NONE, make
from zkpy.server.disk import log_disk
from zkpy.server.disk.log_disk import LogDisk, is_light
from zkpy.storage import OsFileSystem, Storage, StorageOptions, fs, uring
from zkpy.storage.fs import OsFile
from zkpy.storage.uring import UNTRIED, KernelSync

LIMIT_S = 20
CLUSTER = bytes(range(16))


class History:
    """Makes entries that follow each other."""

    def __init__(self):
        self.last, self.chain = NONE, CHAIN_START

    def append(self, count=1, data=b"data"):
        entries = [self._entry(data) for _ in range(count)]
        return Append(entries, 0, 0, 0)

    def _entry(self, data):
        self.last = self.last + 1 if self.last else make(1, 1)
        self.chain = chain_next(self.chain, self.last, EntryKind.TXN, data)
        return Entry(self.last, EntryKind.TXN, data, self.chain)


class FakeKernel(KernelSync):
    """Writes at once; a sync ends when the test says so, with the error that it sets."""

    busy = False

    def __init__(self, *, refuses=False):
        self._read, self._write = os.pipe()
        os.set_blocking(self._read, False)
        self.event = self._read
        self.refuses = refuses
        self.begun = []
        self.failure = None
        self.closed = False

    def begin(self, descriptor, offset, data):
        assert not self.busy
        self.busy = not self.refuses
        self.begun.append(descriptor)
        if self.busy and self.failure is None:
            with mmap.mmap(-1, len(data)) as aligned:
                aligned.write(data)
                os.pwrite(descriptor, aligned, offset)
        return self.busy

    def end(self):
        os.write(self._write, b"x")

    def take(self):
        try:
            os.read(self._read, 1)
        except BlockingIOError:
            return False, None
        self.busy = False
        return True, self.failure

    def close(self):
        self.closed = True


class Recorder:
    """A Storage that records the calls for each batch."""

    def __init__(self, storage):
        self.storage = storage
        self.ways = []
        self.fills = False

    def execute(self, batch):
        self.ways.append("execute")
        self.storage.execute(batch)

    def begin(self, batch):
        write = self.storage.begin(batch)
        self.ways.append("begin" if write is not None else "not begun")
        return write

    def finish(self, failure=None):
        self.ways.append("finish")
        self.storage.finish(failure)

    def wants_slice(self):
        return self.fills or self.storage.wants_slice()


@attrs.define
class Scene:
    path: Path
    kernel: KernelSync | None
    segment_bytes: int = 1 << 20
    warning_ms: int = 60_000
    history: History = attrs.Factory(History)
    told: list[object] = attrs.Factory(list)
    metrics: Metrics = attrs.Factory(Metrics)
    changed: asyncio.Event = attrs.Factory(asyncio.Event)
    number: int = 0
    wishes: list[int] = attrs.Factory(list)
    """The numbers of the batches after which a slice of the next segment was requested."""
    recorder: Recorder = attrs.field(init=False)
    disk: LogDisk = attrs.field(init=False)

    def start(self):
        options = StorageOptions(segment_bytes=self.segment_bytes)
        storage, _ = Storage.open(OsFileSystem(), str(self.path / "data"), None, options)
        storage.execute(DiskBatch(0, [WriteIdentity(Identity(CLUSTER, 1, False, 1, b"", b""))]))
        self.recorder = Recorder(storage)
        loop, kernel = asyncio.get_running_loop(), self.kernel
        self.disk = LogDisk(
            self.recorder,
            loop,
            self._tell,
            self._tell,
            self.metrics,
            self.warning_ms,
            kernel,
            lambda: self.wishes.append(self.number),
        )
        self.disk.start()

    def _tell(self, what):
        self.told.append(what)
        self.changed.set()

    def submit(self, *steps):
        self.number += 1
        self.disk.submit(DiskBatch(self.number, list(steps) or [self.history.append()]))

    async def until_told(self, count):
        async with asyncio.timeout(LIMIT_S):
            while len(self.told) < count:
                self.changed.clear()
                await self.changed.wait()

    async def write(self, *steps):
        count = len(self.told)
        self.submit(*steps)
        await self.until_told(count + 1)

    def close(self):
        assert self.disk.stop(LIMIT_S)
        self.recorder.storage.close()

    def read_back(self):
        """The last zxid that a new start finds."""
        storage, recovered = Storage.open(OsFileSystem(), str(self.path / "data"))
        storage.close()
        assert recovered.suspect is None
        return recovered.entries[-1].zxid if recovered.entries else NONE


def started(scene):
    scene.start()
    return scene


def real_kernel():
    kernel = KernelSync.open()
    if kernel is None:
        pytest.skip("this kernel has no io_uring for writes and syncs")
    return kernel


async def test_the_kernel_writes_and_syncs_small_batches(tmp_path):
    scene = started(Scene(tmp_path, real_kernel()))
    for _ in range(3):
        await scene.write()
    scene.close()
    assert scene.told == [1, 2, 3]
    assert scene.recorder.ways == ["begin", "finish"] * 3
    assert scene.metrics.sync.summary().count == 3
    assert scene.read_back() == scene.history.last


async def test_a_thread_writes_everything_without_io_uring(tmp_path):
    scene = started(Scene(tmp_path, None))
    await scene.write()
    await scene.write()
    scene.close()
    assert scene.told == [1, 2]
    assert scene.recorder.ways == ["execute"] * 2
    assert scene.metrics.sync.summary().count == 2
    assert scene.read_back() == scene.history.last


async def test_a_new_segment_is_made_by_the_thread(tmp_path):
    scene = started(Scene(tmp_path, real_kernel(), segment_bytes=4096))
    for _ in range(4):
        await scene.write(scene.history.append(1, bytes(1500)))
    scene.close()
    assert scene.told == [1, 2, 3, 4]
    assert "not begun" in scene.recorder.ways
    assert "execute" in scene.recorder.ways
    assert "begin" in scene.recorder.ways
    assert scene.read_back() == scene.history.last


@pytest.mark.parametrize("by_kernel", [True, False])
async def test_due_slices_of_the_next_segment_are_requested(tmp_path, by_kernel):
    kernel = real_kernel() if by_kernel else None
    scene = started(Scene(tmp_path, kernel, segment_bytes=8192))
    while len(scene.wishes) < 3:
        await scene.write(scene.history.append(1, bytes(500)))
    scene.recorder.storage.prepare_slice()
    wished = len(scene.wishes)
    await scene.write()
    assert len(scene.wishes) == wished
    scene.close()
    assert scene.wishes[0] > 1, "not at once"


async def test_a_thread_writes_batches_that_the_kernel_refuses(tmp_path):
    scene = started(Scene(tmp_path, FakeKernel(refuses=True)))
    await scene.write()
    await scene.write()
    scene.close()
    assert scene.told == [1, 2]
    assert scene.recorder.ways == ["begin", "execute"] * 2
    assert scene.read_back() == scene.history.last


@pytest.mark.parametrize("by_kernel", [True, False])
async def test_the_event_loop_neither_writes_nor_syncs_a_file(tmp_path, monkeypatch, by_kernel):
    """Each of these calls blocks while the disk hangs, and reads and health checks with it."""
    callers = []

    def watch(name):
        call = getattr(OsFile, name)

        def note(file, *arguments):
            callers.append(threading.get_ident())
            return call(file, *arguments)

        monkeypatch.setattr(OsFile, name, note)

    scene = started(Scene(tmp_path, real_kernel() if by_kernel else None, segment_bytes=4096))
    for name in ("read", "write", "sync", "sync_data", "preallocate", "truncate", "open_durable"):
        watch(name)
    for _ in range(8):  # over two segments
        await scene.write(scene.history.append(1, bytes(900)))
    assert callers
    assert threading.get_ident() not in callers
    scene.close()


async def test_no_batch_is_reported_before_its_sync_ends(tmp_path):
    kernel = FakeKernel()

    scene = started(Scene(tmp_path, kernel))
    scene.submit()
    assert kernel.busy
    assert scene.told == []
    kernel.end()
    await scene.until_told(1)
    scene.close()
    assert scene.told == [1]
    assert kernel.closed


@pytest.mark.parametrize("code", sorted(UNTRIED | {errno.ENOSPC, errno.EDQUOT}))
async def test_a_thread_writes_batches_that_the_kernel_cancelled(tmp_path, code, caplog):
    """A limit on processes keeps it from starting a worker: the disk has not failed."""
    kernel = FakeKernel()
    kernel.failure = OSError(code, os.strerror(code))

    scene = started(Scene(tmp_path, kernel))
    for count in (1, 2):
        scene.submit()
        kernel.end()
        await scene.until_told(count)
    scene.close()
    assert scene.told == [1, 2]
    assert scene.recorder.ways == ["begin", "execute"] * 2
    assert scene.read_back() == scene.history.last
    assert len(caplog.messages) == (code in UNTRIED), "once"


async def test_nothing_is_written_after_a_failed_sync(tmp_path):
    kernel = FakeKernel()
    kernel.failure = OSError(5, os_messages.EIO)

    scene = started(Scene(tmp_path, kernel))
    scene.submit()
    kernel.end()
    await scene.until_told(1)
    await scene.write()
    assert [type(each) for each in scene.told] == [StorageError, StorageError]
    assert f"log.0000000000000000: {os_messages.EIO}" in str(scene.told[0])
    assert "refused after an earlier failure" in str(scene.told[1])
    assert len(kernel.begun) == 1


async def test_stop_waits_for_the_current_sync(tmp_path):
    kernel = FakeKernel()

    scene = started(Scene(tmp_path, kernel))
    scene.submit()
    assert not scene.disk.stop(0)
    assert not kernel.closed
    kernel.end()
    scene.close()
    assert kernel.closed
    assert scene.recorder.ways == ["begin", "finish"]
    assert scene.read_back() == scene.history.last


async def test_stop_waits_for_the_result_of_the_kernel(tmp_path):
    kernel = real_kernel()

    scene = started(Scene(tmp_path, kernel))
    scene.submit()
    scene.close()
    assert scene.recorder.ways == ["begin", "finish"]
    assert scene.read_back() == scene.history.last


async def test_a_failed_sync_while_stopping_is_only_logged(tmp_path, caplog):
    kernel = FakeKernel()
    kernel.failure = OSError(errno.EIO, os_messages.EIO)

    scene = started(Scene(tmp_path, kernel))
    scene.submit()
    kernel.end()
    scene.close()
    assert kernel.closed
    assert scene.told == []
    assert "while stopping" in caplog.text


def test_the_loop_encodes_only_small_batches_of_entries():
    history = History()
    identity = WriteIdentity(Identity(CLUSTER, 1, False, 1, b"", b""))
    assert is_light(DiskBatch(1, [history.append(log_disk.ENTRIES_MAX)]))
    assert not is_light(DiskBatch(1, [history.append(log_disk.ENTRIES_MAX + 1)]))
    assert not is_light(DiskBatch(1, [history.append(1, bytes(log_disk.BIG_BYTES))]))
    assert not is_light(DiskBatch(1, [identity]))
    assert not is_light(DiskBatch(1, [identity, history.append()]))


@pytest.mark.parametrize(("warning_ms", "warnings"), [(0, 2), (60_000, 0)])
async def test_slow_log_writes_are_logged(tmp_path, warning_ms, warnings, caplog):
    scene = started(Scene(tmp_path, real_kernel(), warning_ms=warning_ms))
    await scene.write()
    await scene.write(scene.history.append(1, bytes(log_disk.BIG_BYTES)))
    scene.close()
    assert scene.metrics.sync.summary().count == 2
    assert len(caplog.messages) == warnings


def write(kernel, descriptor, data):
    assert kernel.begin(descriptor, 3, data)
    over = False
    while not over:
        assert select.select((kernel.event,), (), (), LIMIT_S)[0]
        over, failure = kernel.take()
    assert not kernel.busy
    return failure


def test_the_kernel_returns_the_error_of_a_write(tmp_path):
    kernel = real_kernel()
    path = tmp_path / "file"
    path.write_bytes(b"0123456789")
    good = os.open(path, os.O_RDWR)
    read_only = os.open(path, os.O_RDONLY)
    assert kernel.take() == (False, None)
    for data in (b"abc", b"\0def", b"ghi"):  # more often than the rings have entries
        assert write(kernel, good, data) is None
        assert write(kernel, read_only, data).errno == errno.EBADF
    assert path.read_bytes() == b"012ghif789"
    assert not kernel.begin(good, 0, bytes(uring.WRITE_BYTES_MAX + 1))
    assert not select.select((kernel.event,), (), (), 0)[0], "the loop would spin"
    for descriptor in (good, read_only):
        os.close(descriptor)
    assert write(kernel, good, b"x").errno == errno.EBADF
    kernel.close()


@pytest.mark.parametrize("direct", [True, False])
async def test_kernel_and_thread_take_turns_within_blocks(tmp_path, monkeypatch, direct, rng):
    """Each write of the kernel repeats the bytes before it in its block, also after a cut, a start
    and a new segment.  The thread writes through the cache, and the kernel may write past it."""
    if not direct:
        monkeypatch.setattr(fs, "_DIRECT_ON", ())
    history, wanted, ways = History(), [], set()
    for _ in range(3):
        scene = started(Scene(tmp_path, real_kernel(), segment_bytes=100_000, history=history))
        for _ in range(40):
            steps = [history.append(1, rng.randbytes(rng.choice([1, 500, 4003, 9000])))]
            wanted += steps[0].entries
            if rng.random() < 0.3:  # two steps are the thread's
                kept = history.last, history.chain
                steps += [history.append(), Truncate(kept[0])][: rng.choice([1, 2])]
                if len(steps) == 2:
                    wanted += steps[1].entries
                else:
                    history.last, history.chain = kept
            await scene.write(*steps)
        scene.close()
        assert scene.told == list(range(1, 41))
        ways |= set(scene.recorder.ways)
        storage, recovered = Storage.open(OsFileSystem(), str(tmp_path / "data"))
        storage.close()
        assert (recovered.suspect, recovered.notes, recovered.entries) == (None, [], wanted)
    assert ways == {"begin", "finish", "execute", "not begun"}


async def test_the_kernel_writes_to_a_descriptor_that_syncs(tmp_path):
    kernel = FakeKernel(refuses=True)
    scene = started(Scene(tmp_path, kernel))
    await scene.write()
    assert fcntl.fcntl(kernel.begun[0], fcntl.F_GETFL) & os.O_DSYNC
    scene.close()


def is_awaited(descriptor):
    """Whether a thread waits for the lock of this file."""
    return re.search(
        rf"-> FLOCK .*:{os.fstat(descriptor).st_ino} ", Path("/proc/locks").read_text()
    )


async def test_a_start_waits_for_a_direct_write_of_a_killed_server(tmp_path):
    """The kernel keeps the descriptor open while it writes, as the copy here does."""
    kernel = FakeKernel(refuses=True)
    scene = started(Scene(tmp_path, kernel))
    await scene.write()
    copy = os.dup(kernel.begun[0])
    scene.close()
    try:
        if not fcntl.fcntl(copy, fcntl.F_GETFL) & getattr(os, "O_DIRECT", 0):
            pytest.skip("this file system is written through its cache")
        start = asyncio.create_task(asyncio.to_thread(scene.read_back))
        async with asyncio.timeout(LIMIT_S):
            while not is_awaited(copy):
                assert not start.done()
                await asyncio.sleep(0.001)
    finally:
        os.close(copy)
    assert await start == scene.history.last


def test_a_short_write_of_the_kernel_is_not_durable(tmp_path):
    """On a disk that is nearly full, the thread then writes again and gets the reason."""
    kernel = real_kernel()
    path = tmp_path / "file"
    path.write_bytes(b"")
    descriptor = os.open(path, os.O_RDWR)
    soft, hard = resource.getrlimit(resource.RLIMIT_FSIZE)
    resource.setrlimit(resource.RLIMIT_FSIZE, (5, hard))
    try:
        failure = write(kernel, descriptor, b"abcdef")
    finally:
        resource.setrlimit(resource.RLIMIT_FSIZE, (soft, hard))
    assert failure.errno == errno.ECANCELED
    assert path.read_bytes() == b"\0\0\0ab"
    os.close(descriptor)
    kernel.close()


@pytest.mark.patches
def test_io_uring_may_be_missing_or_too_old(monkeypatch):
    with monkeypatch.context() as older:
        older.setattr(uring, "_NEEDED", 1 << 31)
        assert KernelSync.open() is None
    monkeypatch.setattr(uring, "_SETUP", -1)
    assert KernelSync.open() is None
    monkeypatch.setattr(uring, "_SYSTEM", "another")
    assert KernelSync.open() is None


@pytest.mark.patches
def test_a_refused_ring_leaves_no_descriptor_open(monkeypatch):
    def held():
        """Rings: what other tests left may close its sockets meanwhile."""
        places = [os.path.realpath(f"/proc/self/fd/{each}") for each in os.listdir("/proc/self/fd")]
        return sorted(each for each in places if each.endswith("[io_uring]"))

    kernel, before = real_kernel(), held()
    assert before
    monkeypatch.setattr(uring, "_NEEDED", 1 << 31)
    assert KernelSync.open() is None
    assert held() == before
    kernel.close()
