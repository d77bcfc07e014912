"""Clients inside the server's process: the same answers as outside, and what they leave alone."""

import asyncio
import contextlib
import gc

import pytest

from tests.server.fakes import until
from tests.server.inside import serving
from zkpy.admin import fourletter
from zkpy.server import in_process_client
from zkpy.server.in_process_client import InProcessClient, Pool, RequestError
from zkpy.wire.codes import CreateMode, ErrorCode, EventType, KeeperState, OpCode, WatchMode
from zkpy.wire.operations import MultiRequest
from zkpy.wire.records import (
    ACL,
    OPEN_ACL,
    AddWatchRequest,
    CheckVersionRequest,
    CreateRequest,
    DeleteRequest,
    ExistsRequest,
    GetDataRequest,
    SetDataRequest,
)

OPEN = list(OPEN_ACL)


LOOPS = ["uvloop"]
"""One event loop is enough: these clients have no sockets."""


def create(path, data=b"", acl=OPEN, mode=0):
    return CreateRequest(path, data, acl, mode)


async def refusal(asked):
    with pytest.raises(RequestError) as caught:
        await asked
    return caught.value.code


def show(server, word):
    view = server._view()
    return b"".join(fourletter.answer(word, view, ("*",), False)).decode()


class Seen:
    """The changes that a client told its user."""

    def __init__(self, client):
        self.events = []
        self._changed = asyncio.Event()
        client.on_event = lambda path, event: self._add((path, event))
        client.on_state = self._add

    def _add(self, event):
        self.events.append(event)
        self._changed.set()

    async def until(self, event):
        while event not in self.events:
            self._changed.clear()
            await self._changed.wait()


async def test_it_reads_writes_and_watches_as_a_client_outside(tmp_path):
    async with serving(tmp_path) as server:
        client = InProcessClient(server.driver, "test")
        seen = Seen(client)
        made = await client.request(OpCode.CREATE, create("/a", b"1"))
        assert made.path == "/a"
        found = await client.request(OpCode.GET_DATA, GetDataRequest("/a", True))
        assert found.data == b"1" and found.stat.version == 0
        await client.request(OpCode.SET_DATA, SetDataRequest("/a", b"2", 0))
        await seen.until(("/a", EventType.NODE_DATA_CHANGED))
        watch = AddWatchRequest("/", WatchMode.PERSISTENT_RECURSIVE)
        await client.request(OpCode.ADD_WATCH, watch)
        ops = [(OpCode.CHECK, CheckVersionRequest("/a", 1)), (OpCode.CREATE, create("/a/b"))]
        done = await client.request(OpCode.MULTI, MultiRequest(ops))
        assert [each.error for each in done.results] == [0, 0]
        await seen.until(("/a/b", EventType.NODE_CREATED))
        refused = SetDataRequest("/a", b"3", 0)
        assert await refusal(client.request(OpCode.SET_DATA, refused)) is ErrorCode.BAD_VERSION
        client.close()


async def test_requests_are_answered_in_the_order_of_the_calls(tmp_path):
    async with serving(tmp_path) as server:
        client = InProcessClient(server.driver, "test")
        await client.request(OpCode.CREATE, create("/n"))
        writes = [
            client.request(OpCode.SET_DATA, SetDataRequest("/n", b"%d" % i, i))
            for i in range(2 * in_process_client.IN_FLIGHT_MAX)
        ]
        stats = [each.stat.version for each in await asyncio.gather(*writes)]
        assert stats == list(range(1, len(stats) + 1))
        client.close()


async def test_an_event_comes_after_the_reply_that_set_its_watch(tmp_path):
    """Reply and event may leave the server in one piece.  A reader that sees the event first takes
    the older data for the newest."""
    async with serving(tmp_path) as server:
        reader, writer = (InProcessClient(server.driver, name) for name in ("reader", "writer"))
        await writer.request(OpCode.CREATE, create("/n", b"old"))
        await reader.request(OpCode.EXISTS, ExistsRequest("/n", False))
        order = []
        reader.on_event = lambda path, event: order.append(event)

        async def read():
            found = await reader.request(OpCode.GET_DATA, GetDataRequest("/n", True))
            order.append(found.data)

        write = writer.request(OpCode.SET_DATA, SetDataRequest("/n", b"new", -1))
        await asyncio.gather(read(), write)
        await writer.request(OpCode.EXISTS, ExistsRequest("/n", False))
        assert order == [b"old", EventType.NODE_DATA_CHANGED]
        reader.close()
        writer.close()


async def test_acls_hold_for_it(tmp_path):
    async with serving(tmp_path) as server:
        ann = InProcessClient(server.driver, "test", auth="ann:secret")
        other = InProcessClient(server.driver, "test")
        await ann.request(OpCode.CREATE, create("/hers", b"x", [ACL(31, "auth", "")]))
        read = GetDataRequest("/hers", False)
        assert await refusal(other.request(OpCode.GET_DATA, read)) is ErrorCode.NO_AUTH
        assert (await ann.request(OpCode.GET_DATA, read)).data == b"x"
        # Everyone on this machine: the client has no address.
        here = [ACL(31, "ip", "127.0.0.1")]
        await ann.request(OpCode.CREATE, create("/here", b"", here))
        read = GetDataRequest("/here", False)
        assert await refusal(other.request(OpCode.GET_DATA, read)) is ErrorCode.NO_AUTH
        ann.close()
        other.close()


async def test_ephemerals_end_with_it(tmp_path):
    async with serving(tmp_path) as server:
        owner, other = (InProcessClient(server.driver, "test") for _ in range(2))
        await owner.request(OpCode.CREATE, create("/mine", mode=CreateMode.EPHEMERAL))
        seen = Seen(other)
        await other.request(OpCode.EXISTS, ExistsRequest("/mine", True))
        owner.close()
        await seen.until(("/mine", EventType.NODE_DELETED))
        assert await refusal(owner.request(OpCode.EXISTS, ExistsRequest("/", False)))
        other.close()


async def test_operators_see_it_and_latency_leaves_it_out(tmp_path):
    async with serving(tmp_path, "maxClientCnxns=1") as server:
        clients = [InProcessClient(server.driver, "console") for _ in range(3)]
        for client in clients:
            await client.request(OpCode.EXISTS, ExistsRequest("/", False))
        shown = show(server, "cons").splitlines()
        assert [line.partition("(")[0] for line in shown if line] == [" /console:0[1]"] * 3
        assert "zk_num_alive_connections\t3" in show(server, "mntr")
        metrics = server.metrics
        assert metrics.latency.count == 0
        assert metrics.reads.summary().count == metrics.updates.summary().count == 0
        for client in clients:
            client.close()


async def test_it_connects_again_with_its_session(tmp_path):
    async with serving(tmp_path) as server:
        client = InProcessClient(server.driver, "test")
        seen = Seen(client)
        mine = create("/mine", mode=CreateMode.EPHEMERAL)
        await client.request(OpCode.CREATE, mine)
        assert seen.events == [KeeperState.SYNC_CONNECTED]
        replica = server.core
        replica.clients.enter(replica.backend, serving=True)  # as after an election
        server.driver.request_pass()
        outstanding = client.request(OpCode.EXISTS, ExistsRequest("/mine", False))
        assert await refusal(outstanding) is ErrorCode.CONNECTION_LOSS
        assert (await client.request(OpCode.EXISTS, ExistsRequest("/mine", False))).stat
        connected = KeeperState.SYNC_CONNECTED
        assert seen.events == [connected, KeeperState.DISCONNECTED, connected]
        client.close()


async def test_it_says_that_its_session_expired_and_opens_another(tmp_path):
    async with serving(tmp_path, "tickTime=50", "maxSessionTimeout=30000") as server:
        client = InProcessClient(server.driver, "test")
        await client.request(OpCode.CREATE, create("/mine", mode=CreateMode.EPHEMERAL))
        seen = Seen(client)
        client._ping.cancel()  # as if the event loop did not get to it
        expiry = server.core.backend.sessions.expiry
        expiry.track(client.session, 0, expiry.owner_of(client.session), 0)  # its time is over
        server.driver.request_pass()
        await seen.until(KeeperState.EXPIRED)
        there = ExistsRequest("/mine", False)
        assert await refusal(client.request(OpCode.EXISTS, there)) is ErrorCode.NO_NODE
        client.close()


async def test_it_reads_from_a_server_without_a_quorum(tmp_path):
    async with serving(tmp_path, "localSessionsEnabled=true") as server:
        client = InProcessClient(server.driver, "test")
        seen = Seen(client)
        replica = server.core
        for is_serving, state in (
            (False, KeeperState.CONNECTED_READ_ONLY),
            (True, KeeperState.SYNC_CONNECTED),
        ):
            replica.clients.enter(replica.backend, serving=is_serving, read_only=not is_serving)
            server.driver.request_pass()
            seen.events.clear()
            await seen.until(state)
            assert await client.request(OpCode.EXISTS, ExistsRequest("/", False))
            assert KeeperState.EXPIRED not in seen.events
        client.close()


async def test_few_requests_wait_while_no_client_is_served(tmp_path, monkeypatch):
    monkeypatch.setattr(in_process_client, "WAITING_MAX", 2)
    async with serving(tmp_path) as server:
        client = InProcessClient(server.driver, "test")  # it is not served yet
        asked = [client.request(OpCode.EXISTS, ExistsRequest("/", False)) for _ in range(3)]
        *replies, code = await asyncio.gather(*asked[:2], refusal(asked[2]))
        assert all(replies) and code is ErrorCode.THROTTLED_OP
        client.close()


async def test_requests_fail_soon_while_no_client_is_served(tmp_path, monkeypatch):
    async with serving(tmp_path) as server:
        client = InProcessClient(server.driver, "test")
        await client.request(OpCode.EXISTS, ExistsRequest("/", False))
        # Only now, because the first connection has waited for the disk.
        monkeypatch.setattr(in_process_client, "PATIENCE_S", 0.1)
        replica = server.core
        replica.clients.enter(replica.backend, serving=False)
        server.driver.request_pass()
        await until(lambda: not client.connected)
        waiting = client.request(OpCode.EXISTS, ExistsRequest("/", False))
        assert await refusal(waiting) is ErrorCode.CONNECTION_LOSS
        assert await refusal(client.request(OpCode.SYNC)) is ErrorCode.CONNECTION_LOSS
        replica.clients.enter(replica.backend, serving=True)
        seen = Seen(client)
        await seen.until(KeeperState.SYNC_CONNECTED)
        await client.request(OpCode.EXISTS, ExistsRequest("/", False))
        client.close()


async def test_requests_succeed_as_soon_as_the_member_serves_again(tmp_path, monkeypatch):
    async def serve(flag):
        server.core.clients.enter(server.core.backend, serving=flag)
        monkeypatch.setattr(type(server.driver), "is_serving", flag)
        passed = asyncio.Event()
        server.driver.after_pass.append(passed.set)
        server.driver.request_pass()
        await passed.wait()
        server.driver.after_pass.remove(passed.set)

    async with serving(tmp_path) as server:
        monkeypatch.setattr(in_process_client, "RETRY_S", 600)
        client, hooks = InProcessClient(server.driver, "test"), list(server.driver.after_pass)
        await client.request(OpCode.EXISTS, ExistsRequest("/", False))
        with monkeypatch.context() as impatient:
            impatient.setattr(in_process_client, "PATIENCE_S", 0)
            await serve(False)
            await until(lambda: not client.connected)
            assert await refusal(client.request(OpCode.SYNC)) is ErrorCode.CONNECTION_LOSS
        await serve(True)
        assert await client.request(OpCode.EXISTS, ExistsRequest("/", False))
        assert server.driver.after_pass == hooks
        client.close()


async def test_a_request_that_is_too_long_costs_no_other_request(tmp_path):
    async with serving(tmp_path) as server:
        client = InProcessClient(server.driver, "test")
        long = client.request(OpCode.CREATE, create("/a", bytes(2_000_000)))
        assert await refusal(long) is ErrorCode.MARSHALLING_ERROR
        with pytest.raises(UnicodeEncodeError):
            await client.request(OpCode.DELETE, DeleteRequest("/\ud800", -1))
        assert await client.request(OpCode.EXISTS, ExistsRequest("/", False))
        client.close()


async def test_an_exception_of_its_user_does_not_end_the_server(tmp_path, caplog):
    def fail(*arguments):
        raise RuntimeError("a bug of the console")

    async with serving(tmp_path) as server:
        client = InProcessClient(server.driver, "test")
        client.on_state = client.on_event = fail
        for _ in range(2):
            await client.request(OpCode.EXISTS, ExistsRequest("/", False))
        assert "a bug of the console" in caplog.text and not server.driver.stopped
        client.close()


async def test_a_pool_shares_clients_and_closes_idle_ones(tmp_path, monkeypatch):
    monkeypatch.setattr(in_process_client, "IDLE_S", 0.02)
    async with serving(tmp_path) as server:
        pool = Pool(server.driver, "test", clients_max=2)
        with pool.use() as client, pool.use() as same, pool.use("ann:secret") as ann:
            assert client is same and client is not ann
            with pytest.raises(RequestError, match="THROTTLED_OP"), pool.use("bob:secret"):
                pass
        with pool.use("bob:secret") as bob:
            assert bob is not ann and client.ended and len(pool) == 2
            await bob.request(OpCode.EXISTS, ExistsRequest("/", False))
            await until(lambda: len(pool) == 1)
            assert ann.ended and not bob.ended
        pool.close()
        assert bob.ended


async def test_it_leaves_no_cyclic_garbage(tmp_path):
    async with serving(tmp_path) as server:

        async def work():
            client = InProcessClient(server.driver, "test", auth="ann:secret")
            with contextlib.suppress(RequestError):
                await client.request(OpCode.GET_DATA, GetDataRequest("/nothing", True))
            await client.request(OpCode.EXISTS, ExistsRequest("/", True))
            client.close()
            await asyncio.sleep(0.05)

        await work()
        gc.collect()
        gc.disable()
        gc.set_debug(gc.DEBUG_SAVEALL)
        try:
            await work()
            gc.collect()
            ours = [each for each in gc.garbage if type(each).__module__.startswith("zkpy")]
        finally:
            gc.set_debug(0)
            gc.garbage.clear()
        assert ours == []
