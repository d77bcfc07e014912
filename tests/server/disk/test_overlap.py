"""When batches leave: the driver with a real replica, a scripted disk and a scripted clock."""

import asyncio

import pytest

from tests.simulator.single_server import Solo
from zkpy.admin.metrics import Metrics
from zkpy.base.limits import Limits
from zkpy.server import driver
from zkpy.server.disk.overlap import FEWEST
from zkpy.wire.client import Request
from zkpy.wire.codes import OpCode
from zkpy.wire.records import GetDataRequest, SetDataRequest
from zkpy.zab.batches import Batches

pytestmark = pytest.mark.patches

SEND_NS = 5_000
QUICK_NS = 20 * SEND_NS
SLOW_NS = 200 * SEND_NS


class Crowd:
    """Clients that write again as soon as they are answered.  Only replies and syncs take time."""

    def __init__(self, monkeypatch, count, by_kernel=True):
        world = Solo()
        clients = [world.connect() for _ in range(count + 1)]
        clients[0].create("/a")
        world.replica.zab.active.batches = Batches(Limits().batch_ms)
        self.window = world.replica.zab.log
        self.now = world.now * 1_000_000
        monkeypatch.setattr(driver, "monotonic_ns", lambda: self.now)
        monkeypatch.setattr(driver, "monotonic_ms", lambda: self.now // 1_000_000)
        self.batches = []
        self.driver = driver.Driver(
            world.replica,
            asyncio.get_running_loop(),
            metrics=Metrics(),
            submit=lambda batch: self.batches.append(batch) or by_kernel,
            submit_snapshot=None,
            answer=None,
            on_halt=pytest.fail,
        )
        self.reader, *self.answered = [Connection(self, client) for client in clients]
        self.driver.start()

    async def settle(self):
        for _ in range(3):
            await asyncio.sleep(0)

    def write(self, count=None):
        for link in self.answered[:count]:
            link.ask(OpCode.SET_DATA, SetDataRequest("/a", b"", -1))
        del self.answered[:count]

    async def read(self):
        self.reader.ask(OpCode.GET_DATA, GetDataRequest("/a", False))
        await self.settle()
        self.answered.remove(self.reader)

    async def commit(self, sync_ns):
        self.now += sync_ns
        self.driver.saved(self.batches[-1].number)
        await self.settle()

    async def run(self, sync_ns, syncs=6):
        """Returns the sizes of the last two batches.  A sync ends in the round in which the clients
        of the one before write again."""
        for _ in range(syncs):
            self.write()
            if self.window.saved == self.window.due:
                await self.settle()
            await self.commit(sync_ns)
        return [batch.count_entries() for batch in self.batches[-2:]]


class Connection(driver.Link):
    is_open = True
    close = hold = release = None

    def __init__(self, crowd, client):
        super().__init__()
        self.crowd, self.client = crowd, client
        self.number = crowd.driver.up(self, client.link)

    def ask(self, opcode, body):
        self.client.xid += 1
        request = Request(self.client.xid, opcode, body)
        self.crowd.driver.receive(self, self.client.connection.send(request))

    def send(self, data):
        self.crowd.now += SEND_NS
        self.client.take(data)
        assert self.client.replies[-1].xid == self.client.xid and not self.client.replies[-1].error
        self.crowd.answered.append(self)


async def test_two_batches_take_turns_on_a_quick_disk(monkeypatch):
    assert await Crowd(monkeypatch, 64).run(QUICK_NS) == [32, 32]


async def test_all_writers_share_a_batch_on_a_slow_disk(monkeypatch):
    assert await Crowd(monkeypatch, 64).run(SLOW_NS) == [64, 64]


async def test_the_batches_join_when_the_disk_becomes_slow_and_part_again_later(monkeypatch):
    crowd = Crowd(monkeypatch, 64)
    await crowd.run(QUICK_NS)
    assert await crowd.run(SLOW_NS) == [64, 64]
    assert await crowd.run(QUICK_NS) == [32, 32]


async def test_few_writers_share_a_batch(monkeypatch):
    count = 2 * FEWEST - 2
    assert await Crowd(monkeypatch, count).run(QUICK_NS) == [count, count]


async def test_all_writers_share_a_batch_that_a_thread_writes(monkeypatch):
    assert await Crowd(monkeypatch, 64, by_kernel=False).run(QUICK_NS) == [64, 64]


async def test_a_write_waits_for_others_as_long_as_a_sync_takes(monkeypatch):
    crowd = Crowd(monkeypatch, 8)
    await crowd.run(SLOW_NS)
    before = len(crowd.batches)
    crowd.write(1)
    crowd.now += SLOW_NS - 2 * SEND_NS
    await crowd.read()
    assert len(crowd.batches) == before
    crowd.now += 2 * SEND_NS
    await crowd.read()
    assert [batch.count_entries() for batch in crowd.batches[before:]] == [1]


async def test_the_rest_of_a_split_crowd_waits_only_for_the_commit(monkeypatch):
    """No client writes again, so no later pass would send the waiting writes."""
    crowd = Crowd(monkeypatch, 2 * FEWEST)
    crowd.write(1)
    await crowd.settle()
    await crowd.commit(4 * SEND_NS)
    before = len(crowd.batches)
    crowd.write(FEWEST + 2)
    for link in crowd.answered[:]:
        link.ask(OpCode.GET_DATA, GetDataRequest("/a", False))
    await crowd.settle()
    await crowd.commit(QUICK_NS)
    assert [batch.count_entries() for batch in crowd.batches[before:]] == [FEWEST, 2]
