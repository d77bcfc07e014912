"""A scripted core and disk, and a server that runs on them."""

import asyncio
import threading
from typing import TypeVar

from zkpy.base.effects import DiskBatch, Ready, SnapshotEnd
from zkpy.base.limits import Limits
from zkpy.config import ClientAddress, Config
from zkpy.replica.status import Status
from zkpy.server.app import Server
from zkpy.server.certificates.contexts import Certificates
from zkpy.server.sockets import bind

T = TypeVar("T")
LIMIT_S = 20
Reader = asyncio.StreamReader
Writer = asyncio.StreamWriter


class FakeSnapshots:
    paused = False


class FakeCore:
    """Answers `x` at once with `x`, in the next pass; `w` once a disk batch is durable.

    A test sets `next` to further outputs of the next pass.
    """

    def __init__(self):
        self.is_overloaded = False
        self.snapshots = FakeSnapshots()
        self.records = []
        self.next = Ready()
        self.due = None
        self.calls = []
        self.passes = 0
        self.admin = []
        self.changed = asyncio.Event()
        self.fails_on = None
        self._batches = 0
        self._unsaved = {}
        self._in_flight = {}

    def weigh_client(self, link):
        return 0

    def overloaded(self, link):
        return self.is_overloaded

    def names(self):
        return [call[0] for call in self.calls]

    async def until(self, condition):
        """Wait for a call after which the condition holds."""
        while not condition():
            self.changed.clear()
            await self.changed.wait()

    async def until_called(self, name, times):
        await self.until(lambda: self.names().count(name) >= times)

    def _note(self, *call):
        if call[0] == self.fails_on:
            raise AssertionError(f"{call[0]} failed")
        self.calls.append(call)
        self.changed.set()

    def client_up(self, link, address, now, subject=None):
        self._note("up", link, address, *([] if subject is None else [subject]))

    def set_send_buffer_full(self, link, choked, now):
        self._note("choke", link, choked)

    def client_down(self, link, now):
        self._note("down", link)

    def receive_client(self, link, data, now):
        self._note("receive", link, data)
        if data.startswith(b"4"):
            self.admin.append((link, data[1:].decode()))
        elif data.startswith(b"w"):
            self._unsaved[link] = data
        else:
            self.next.clients.append((link, data))
        return self.is_overloaded

    def link_up(self, sid, version, now):
        self._note("link_up", sid)

    def link_down(self, sid, now):
        self._note("link_down", sid)

    def receive_peer(self, sid, message, now):
        self._note("peer", sid, message)

    def receive_vote(self, sid, notification, now):
        self._note("vote", sid, notification)

    def saved(self, number, now):
        self._note("saved", number)
        self.next.clients.extend(self._in_flight.items())
        self.next.updated.extend(self._in_flight)
        self._in_flight = {}
        return self._next_batch()

    def hurry(self, enough, now):
        """No write waits for others."""

    def _next_batch(self):
        if self._in_flight or not self._unsaved:
            return None
        self._in_flight, self._unsaved = self._unsaved, {}
        self._batches += 1
        return DiskBatch(self._batches, [])

    def set_low_space(self, low, now):
        self._note("low_space", low)

    def snapshot_saved(self, zxid, now):
        self._note("snapshot_saved", zxid)

    def handle_timer(self, now):
        self._note("timer", now)
        self.due = None

    def deadline(self):
        return self.due

    def reset_counts(self):
        self._note("reset_counts")

    def take_admin(self):
        asked, self.admin = self.admin, []
        return asked

    def take_audit(self, ending=False):
        return []

    def take_log(self):
        records, self.records = self.records, []
        return records

    def ready(self):
        self.passes += 1
        ready, self.next = self.next, Ready()
        ready.disk = self._next_batch()
        self._note("ready")
        return ready


class FakeDisk:
    """Holds every batch until `gate` is open; fails when told to."""

    def __init__(self):
        self.calls = []
        self.entered = threading.Event()
        self.gate = threading.Event()
        self.gate.set()
        self.snapshot_gate = threading.Event()
        self.snapshot_gate.set()
        self.failure = None
        self.slices_wanted = 0
        self.sliced = threading.Event()

    async def until_writing(self):
        """Wait until the thread has a batch."""
        assert await asyncio.to_thread(self.entered.wait, LIMIT_S)

    def execute(self, batch):
        self.entered.set()
        assert self.gate.wait(LIMIT_S)
        if self.failure is not None:
            raise self.failure
        self.calls.append(("execute", batch.number))

    def begin(self, batch):
        """Leave everything to the thread."""

    def finish(self, failure=None):
        raise AssertionError("nothing was begun")

    def wants_slice(self):
        return self.slices_wanted > 0

    def prepare_slice(self):
        self.slices_wanted -= 1
        self.calls.append("slice")
        self.sliced.set()

    def has_next_segment(self):
        return False

    def stop_preparing(self):
        self.calls.append("stopped")
        self.sliced.set()

    def snapshot_step(self, step):
        assert self.snapshot_gate.wait(LIMIT_S)
        self.calls.append(step)
        return step.zxid if isinstance(step, SnapshotEnd) else None

    def newest_snapshot(self):
        """There is no file."""

    def directories(self):
        """There is no directory."""

    def purge(self, retain, older):
        self.calls.append(("purge", retain))

    def close(self):
        self.calls.append("close")


def look():
    return Status("standalone", 5, 4, 3, 2, 1, 0, 0, 0, 0, lambda: iter(()))


class Bench:
    """A running server on scripted parts; `async with` stops it."""

    def __init__(self, **settings):
        limits = settings.pop("limits", Limits())
        assert isinstance(limits, Limits)
        self.core = FakeCore()
        self.disk = FakeDisk()
        address = ClientAddress("127.0.0.1", 0)
        client = settings.pop("client", address)
        assert client is None or isinstance(client, ClientAddress)
        self.config = Config(
            "/nowhere",
            "/nowhere",
            client,
            limits,
            **settings,
        )
        tls, secure = self.config.tls, self.config.secure
        self.server = Server(
            self.config,
            self.core,
            self.disk,
            bind(client) if client is not None else [],
            look,
            certificates=Certificates(tls) if tls is not None else None,
            secure=bind(secure) if secure is not None else [],
        )
        self._writers = []

    async def __aenter__(self):
        self.running = asyncio.create_task(self.server.run())
        await self.server.listening.wait()
        return self

    async def __aexit__(self, *failure):
        self.disk.gate.set()
        self.disk.snapshot_gate.set()
        if not self.running.done():
            self.server.stop()
        await self.running
        for writer in self._writers:
            writer.close()

    async def run_pass(self):
        """Run one pass, and carry out its outputs."""
        settled = self.core.passes
        self.server.driver.request_pass()
        await self.core.until(lambda: self.core.passes > settled)

    async def connect(self):
        """Connect a client, and wait until the core knows it."""
        before = self.core.names().count("up")
        reader, writer = await self.connect_raw()
        await self.core.until_called("up", before + 1)
        return reader, writer

    async def connect_raw(self):
        reader, writer = await asyncio.open_connection("127.0.0.1", self.server.address.port)
        self._writers.append(writer)
        return reader, writer


async def until(condition):
    """Wait for a condition that nothing announces."""
    while True:
        if condition():
            return
        await asyncio.sleep(0.001)
