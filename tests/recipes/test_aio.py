"""The client, locks and elections for tasks: results, cancellation at every await, callbacks."""

import asyncio
import contextvars
import itertools
import threading
from functools import partial

import pytest
from kazoo.client import KazooClient
from kazoo.exceptions import (
    BadVersionError,
    ConnectionClosedError,
    ConnectionLoss,
    NoAuthError,
    NoNodeError,
)
from kazoo.security import make_digest_acl

from tests.recipes.conftest import QUICK
from tests.recipes.faults import until, until_children
from tests.silence import silent_address
from zkpy.recipes.aio import AsyncClient, run
from zkpy.recipes.election import Election, LeaderWatch
from zkpy.recipes.locks import HoldState, Lock, LockLostError, Semaphore
from zkpy.recipes.shared.aio import Signal
from zkpy.recipes.shared.callbacks import awaited
from zkpy.testing.proxy import LIMIT_S, Fault, When

soon = partial(asyncio.to_thread, until)


def take_away(client, path):
    client.delete(f"{path}/{client.get_children(path)[0]}")


# --- the client ------------------------------------------------------------------------------


async def test_acls(client, root):
    zk, secret = AsyncClient(client), [make_digest_acl("user", "secret", all=True)]
    await zk.create(root)
    assert (await zk.set_acls(root, secret, 0)).aversion == 1
    with pytest.raises(NoAuthError):
        await zk.get(root)
    await zk.add_auth("digest", "user:secret")
    with pytest.raises(BadVersionError):
        await zk.set_acls(root, secret, 0)
    acls, stat = await zk.get_acls(root)
    assert (acls, stat.aversion) == (secret, 1)


async def test_a_slow_task_misses_no_state_of_the_connection(connect, proxy):
    zk = AsyncClient(connect(proxy.hosts))
    states, session = zk.watch_state(), zk.client.client_id
    assert await anext(states) == zk.state == "CONNECTED"
    await asyncio.to_thread(proxy.expire)
    await soon(lambda: zk.client.client_id not in (None, session) and zk.state == "CONNECTED")
    await zk.stop(LIMIT_S)
    assert [each async for each in states] == ["SUSPENDED", "LOST", "CONNECTED", "LOST"]
    assert [each async for each in zk.watch_state()] == [zk.state] == ["LOST"]
    assert not zk.client.state_listeners


async def test_reads_writes_and_transactions(server, root):
    async with AsyncClient(KazooClient(server.hosts)) as zk:
        assert await zk.create(f"{root}/a/b", b"1", makepath=True) == f"{root}/a/b"
        assert (await zk.set(f"{root}/a/b", b"2", 0)).version == 1
        async with zk.transaction() as writes:
            writes.create(f"{root}/c")
        assert writes.results == [f"{root}/c"]
        with pytest.raises(BadVersionError):  # noqa: PT012
            async with zk.transaction() as writes:
                writes.delete(f"{root}/c")
                writes.check(f"{root}/a/b", 0)
        await zk.sync(root)
        assert sorted(await zk.get_children(root)) == ["a", "c"]
        assert (await zk.get(f"{root}/a/b"))[0] == b"2"
        await zk.delete(root, recursive=True)
        assert await zk.exists(root) is None
        with pytest.raises(NoNodeError):
            await zk.get(root)
    with pytest.raises(ConnectionClosedError):
        await zk.get("/")


async def test_transaction_whose_block_raises_writes_nothing(client, root):
    with pytest.raises(ZeroDivisionError):  # noqa: PT012
        async with AsyncClient(client).transaction() as writes:
            writes.create(root)
            raise ZeroDivisionError
    assert client.exists(root) is None


async def test_start_without_a_server_stops_the_client_again(proxy):
    proxy.refuse()
    zk = AsyncClient(KazooClient(proxy.hosts, connection_retry=QUICK))
    with pytest.raises(TimeoutError, match="no connection"):
        await zk.start(0.05)
    await soon(lambda: zk.client._connection.connection_closed.is_set())
    proxy.admit()
    async with zk:
        assert await zk.exists("/")


async def test_start_gives_a_silent_address_a_share_of_its_own_timeout(server):
    with silent_address() as silent:
        hosts = ",".join([silent, *[server.hosts] * 4])
        async with AsyncClient(KazooClient(hosts, timeout=200, randomize_hosts=False)) as zk:
            assert await zk.exists("/")


async def test_stop_returns_on_a_silent_network(proxy):
    zk = AsyncClient(KazooClient(proxy.hosts, timeout=20))
    await zk.start()
    proxy.stall()
    await zk.stop(0.05)
    assert zk.client.connected
    proxy.flow()
    await soon(lambda: zk.client._connection.connection_closed.is_set())


async def test_read_is_repeated_and_write_is_not(connect, proxy, root):
    zk = AsyncClient(connect(proxy.hosts))
    await zk.ensure_path(root)
    proxy.arm(Fault(1, When.AFTER))
    with pytest.raises(ConnectionLoss):
        await zk.set(root, b"x")
    proxy.arm(Fault(1, When.AFTER))
    assert (await zk.get(root))[1].version == 1


async def test_write_that_is_cancelled_in_an_outage_never_happens(connect, proxy, root):
    zk = AsyncClient(connect(proxy.hosts))
    proxy.refuse()
    proxy.cut()
    await soon(lambda: not zk.client.connected)
    with pytest.raises(TimeoutError):
        async with asyncio.timeout(0.01):
            await zk.create(root)
    proxy.admit()
    assert await zk.exists(root) is None


async def test_watches_outlive_sessions_and_end_with_the_client(client, connect, proxy, root):
    zk = AsyncClient(connect(proxy.hosts))
    data, children = zk.watch(root), zk.watch_children(root)
    assert (await anext(data), await anext(children)) == (None, None)
    client.create(root, b"1")
    assert ((await anext(data))[0], await anext(children)) == (b"1", [])
    proxy.expire()
    client.create(f"{root}/a")
    client.set(root, b"2")
    assert ((await anext(data))[0], await anext(children)) == (b"2", ["a"])
    waiting = asyncio.ensure_future(anext(data))
    await zk.stop(LIMIT_S)
    with pytest.raises(ConnectionClosedError):
        await waiting


async def test_blocking_code_sees_the_context_of_its_task():
    name = contextvars.ContextVar("name")
    name.set("task")
    assert await run(lambda: Signal().wait(0) or name.get()) == "task"


# --- locks and elections -----------------------------------------------------------------------


class CancelledAt:
    """Awaits a coroutine, and cancels its task at the await with that number."""

    def __init__(self, number, coroutine):
        self.number, self.coroutine, self.was_met = number, coroutine, False

    def __await__(self):
        step = partial(self.coroutine.send, None)
        for count in itertools.count():
            try:
                awaited = step()
            except StopIteration as end:
                return end.value
            if count == self.number:
                self.was_met = asyncio.current_task().cancel()
            try:
                yield awaited
                step = partial(self.coroutine.send, None)
            except asyncio.CancelledError as why:
                step = partial(self.coroutine.throw, why)


@pytest.mark.parametrize(
    ("make", "places"),
    [
        (Lock, [""]),
        (lambda *its: Lock(*its)(LIMIT_S, cancel_on_loss=True), [""]),
        (partial(Semaphore, leases=1), ["/locks", "/leases"]),
        (Election, [""]),
    ],
    ids=["lock", "block", "semaphore", "election"],
)
async def test_cancellation_at_any_await_leaves_nothing(make, places, client, root):
    held = make(client, root)

    async def hold():
        async with held:
            await asyncio.sleep(0)

    await hold()
    for number in itertools.count():
        call = CancelledAt(number, hold())
        task = asyncio.ensure_future(call)
        await asyncio.wait([task])
        assert task.cancelled() == call.was_met
        for each in places:
            await asyncio.to_thread(until_children, client, root + each, 0)
        if not call.was_met:
            break
    task.result()
    assert number >= 1


async def test_five_thousand_tasks_wait_without_threads(client, root):
    async def hold(lock):
        async with lock:
            pass

    holders = [Lock(client, f"{root}/{number}") for number in range(50)]
    await asyncio.gather(*(each.acquire_async() for each in holders))
    before = set(threading.enumerate())
    locks = [Lock(client, each.path) for each in holders for _ in range(5)]
    tasks = [asyncio.create_task(hold(lock)) for lock in locks for _ in range(20)]
    for each in holders:
        while len(await each.contenders_async()) < 6:
            pass
    assert set(threading.enumerate()) <= before and not any(each.done() for each in tasks)
    for each in tasks:
        each.cancel()
    await asyncio.wait(tasks)
    for each in holders:
        await asyncio.to_thread(until_children, client, each.path, 1)


async def test_task_tries_a_lock_and_writes_with_its_guard(client, root):
    async with Lock(client, f"{root}/lock")(timeout=0) as guard:
        with pytest.raises(TimeoutError):
            async with Lock(client, f"{root}/lock")(blocking=False):
                pytest.fail("two holders")
        await guard.create_async(f"{root}/a")
        async with guard.transaction() as writes:
            writes.set_data(f"{root}/a", b"1")
        assert (await guard.set_async(f"{root}/a", b"2")).version == 2
        await guard.delete_async(f"{root}/a")


async def test_tasks_share_a_block_or_an_election(client, root):
    async def hold(held):
        async with held as its:
            await AsyncClient(client).sync(root)
            its.check()

    for held in (Lock(client, root)(cancel_on_loss=True), Election(client, root)):
        await asyncio.gather(*(hold(held) for _ in range(5)))


async def test_holder_awaits_its_loss(client, root):
    lock = Lock(client, root)
    await lock.acquire_async()
    take_away(client, root)
    await lock.guard().lost()
    with pytest.raises(LockLostError):
        await lock.guard().set_async(root, b"")
    await lock.release_async()


@pytest.mark.parametrize("make", [Election, lambda *its: Lock(*its)(cancel_on_loss=True)])
async def test_loss_cancels_the_block_and_not_the_task(make, client, root):
    held = make(client, root)
    for _ in range(2):
        with pytest.raises(LockLostError):  # noqa: PT012
            async with held:
                take_away(client, root)
                await asyncio.Event().wait()
        assert not asyncio.current_task().cancelling()


async def test_timeout_inside_a_term_stays_a_timeout(client, root):
    with pytest.raises(TimeoutError):
        async with Election(client, root), asyncio.timeout(0):
            await asyncio.Event().wait()
    assert client.get_children(root) == []


def test_thread_cannot_be_cancelled_on_loss(client, root):
    with pytest.raises(TypeError, match="async with"), Lock(client, root)(cancel_on_loss=True):
        pass


async def test_tasks_lead_in_turn_and_are_watched(client, root):
    async def stand(election):
        async with election as leadership:
            assert await leadership.wait_async()

    async with LeaderWatch(client, root) as watch, asyncio.TaskGroup() as tasks:
        leaders, elections = aiter(watch), [Election(client, root, name) for name in "ab"]
        assert await anext(leaders) is None
        tasks.create_task(stand(elections[0]))
        assert (await anext(leaders)).identifier == "a"
        tasks.create_task(stand(elections[1]))
        await soon(lambda: len(elections[0].candidates()) == 2)
        elections[0].resign()
        assert (await anext(leaders)).identifier == "b"
        elections[1].resign()
    assert [each async for each in leaders] == []


# --- callbacks ---------------------------------------------------------------------------------


async def test_async_listener_of_a_lock_is_awaited_in_order(client, root):
    heard = []

    async def told(state):
        if state is HoldState.HELD:
            await AsyncClient(client).exists(root)
        heard.append(state)

    lock = Lock(client, root)
    lock.add_listener(told)
    async with lock:
        pass
    await soon(lambda: heard == [HoldState.HELD, HoldState.RELEASED])
    lock.remove_listener(told)


def test_async_callback_without_an_event_loop_is_refused(client, root):
    async def told(event):
        """Would never run."""

    lock = Lock(client, root)
    lock.add_listener(told)
    for start in (lock.acquire, partial(LeaderWatch, client, root, told)):
        with pytest.raises(TypeError, match="told is a coroutine function"):
            start()
    with pytest.raises(TypeError, match="coroutine function"):
        awaited(lambda: told(1))()


@pytest.mark.parametrize("closer", ["listener", "event loop"])
async def test_watch_can_be_closed_by_code_for_which_it_waits(closer, client, root):
    called, closed = asyncio.Event(), asyncio.Event()

    async def told(leader):
        called.set()
        if closer == "listener":
            await watch.close_async()
            closed.set()
        await closed.wait()

    watch = LeaderWatch(client, root, told)
    await called.wait()
    if closer == "event loop":
        watch.close()
        closed.set()
    await soon(lambda: not watch._loop.is_running)
