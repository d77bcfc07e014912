"""Locks in asyncio: tasks wait without threads of the event loop, and may be cancelled."""

import asyncio
from concurrent.futures import ThreadPoolExecutor

import pytest
from kazoo.exceptions import CancelledError

from tests.recipes.faults import until, until_children
from zkpy.recipes.locks import Lock, LockLostError, NotHeldError, Semaphore
from zkpy.testing.proxy import LIMIT_S


async def test_many_tasks_share_a_lock(client, connect, root):
    inside = []
    shared, other = Lock(client, root), connect()

    async def work(number):
        async with shared if number % 2 else Lock(other, root) as guard:
            inside.append(number)
            await asyncio.to_thread(guard.create, f"{root}-{number}")
            assert inside == [number]
            inside.clear()

    asyncio.get_running_loop().set_default_executor(ThreadPoolExecutor(1))
    await asyncio.wait_for(asyncio.gather(*map(work, range(10))), LIMIT_S)
    assert client.get_children(root) == []


async def test_a_cancelled_task_does_not_get_the_lock(client, root):
    async def hold(lock):
        async with lock:
            return "held"

    shared = Lock(client, root)
    async with Lock(client, root):
        tasks = [asyncio.create_task(hold(shared)) for _ in range(2)]
        await asyncio.to_thread(until_children, client, root, 2)
        tasks[0].cancel()
        with pytest.raises(asyncio.CancelledError):
            await tasks[0]
    assert await asyncio.wait_for(tasks[1], LIMIT_S) == "held"
    assert not shared.held


def test_a_task_learns_that_it_has_lost_a_semaphore(client, root):
    async def main():
        async with Semaphore(client, root, leases=1) as guard:
            client.delete(f"{root}/leases/{client.get_children(f'{root}/leases')[0]}")
            await asyncio.to_thread(guard.create, root)

    with pytest.raises(LockLostError):
        asyncio.run(main())


async def test_a_lock_that_halts_the_event_loop_is_logged(client, root, caplog, spawn):
    shared, other = Lock(client, root), Lock(client, root)

    def end_the_standstill():
        until(lambda: len(caplog.messages) == 2)
        other.cancel()

    async with shared:
        assert not shared.acquire(timeout=0.01)
        spawn(end_the_standstill)
        with pytest.raises(CancelledError):
            other.acquire()
    assert (
        caplog.messages
        == [f"{root}: all tasks stand still until the lock is free: use `async with`"] * 2
    )


async def test_call_that_would_halt_the_loop_for_ever_is_refused(client, root):
    lock = Lock(client, root)
    async with lock:
        with pytest.raises(RuntimeError, match="a task of this event loop"):
            lock.acquire()
    await asyncio.to_thread(lock.acquire)
    waiter = asyncio.create_task(lock.acquire_async())
    await asyncio.sleep(0)
    with pytest.raises(RuntimeError, match="a task of this event loop"):
        lock.acquire()
    lock.release()
    assert await waiter


def test_tasks_cannot_hold_a_reentrant_lock(client, root):
    async def main():
        async with Lock(client, root, reentrant=True):
            pass

    with pytest.raises(RuntimeError, match="reentrant"):
        asyncio.run(main())


@pytest.mark.parametrize("block", [lambda lock: lock, lambda lock: lock(LIMIT_S)])
async def test_cancelled_holder_ends_on_a_silent_network(block, client, connect, proxy, root):
    async def hold():
        async with block(Lock(far, root)):
            proxy.stall()
            asyncio.current_task().cancel()
            await asyncio.Event().wait()

    far = connect(proxy.hosts)
    await asyncio.wait([asyncio.create_task(hold())])
    assert far.connected
    proxy.flow()
    until_children(client, root, 0)


async def test_block_is_cancelled_on_loss_only_if_it_asks_for_that(client, root):
    with pytest.raises(LockLostError, match="was lost before"):  # noqa: PT012
        async with Lock(client, root)(LIMIT_S) as guard:
            client.delete(f"{root}/{client.get_children(root)[0]}")
            await guard.lost()
            await asyncio.to_thread(client.sync, root)


async def test_release_inside_a_block_does_not_cancel_it(client, root):
    lock, reached = Lock(client, root), []
    with pytest.raises(NotHeldError):  # noqa: PT012
        async with lock(cancel_on_loss=True):
            await lock.release_async()
            await asyncio.to_thread(client.sync, root)
            reached.append("end")
    assert reached == ["end"]


async def test_block_that_ends_stops_watching_for_its_loss(client, root):
    async with Lock(client, root)(cancel_on_loss=True):
        await asyncio.sleep(0)
        (watcher,) = asyncio.all_tasks() - {asyncio.current_task()}
    await asyncio.wait([watcher])
    assert watcher.cancelled()
