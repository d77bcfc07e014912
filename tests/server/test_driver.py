"""The driver and the client connections, on a scripted core and disk."""

import asyncio
import contextlib
import gc
import logging
import socket
import struct
from itertools import pairwise
from types import SimpleNamespace

import attrs
import pytest

from tests.server.fakes import LIMIT_S, Bench
from zkpy.base.effects import Ready, SnapshotBegin, SnapshotChunk, SnapshotEnd
from zkpy.base.errors import StorageError
from zkpy.base.limits import Limits
from zkpy.replica.operator_log import Level, LogRecord
from zkpy.server.app import EXIT_HALTED, EXIT_STOPPED
from zkpy.server.clock import monotonic_ms, monotonic_ns
from zkpy.server.disk.housekeeping import SNAPSHOT_BACKLOG_MAX
from zkpy.server.driver import CLOSES_PER_PASS, CROWD, INBOX_BYTES, RELEASES_PER_PASS
from zkpy.server.in_process_link import InProcessLink
from zkpy.server.log_limits import LOG_BURST
from zkpy.server.zookeeper.tcp import ACCEPTORS


async def is_cut(reader):
    """Whether the server ends the connection, with or without a reset, and sends nothing more."""
    try:
        return await reader.read() == b""
    except ConnectionResetError:
        return True


async def test_inputs_of_one_loop_turn_share_a_pass():
    async with Bench() as bench:
        clients = [await bench.connect() for _ in range(3)]
        settled = bench.core.passes
        links = [call[1] for call in bench.core.calls if call[0] == "up"]
        # The event loop delivers all readable data before any pass.
        for link in links:
            found = bench.server.clients.links[link]
            found.data_received(b"a")
            found.data_received(b"b")
        for reader, _ in clients:
            assert await reader.readexactly(2) == b"ab"
        assert bench.core.passes == settled + 1


async def test_the_core_gets_bytes_with_the_pass_unless_they_are_many():
    async with Bench() as bench:
        await bench.connect()
        link, most = bench.server.clients.links[1], bytes(INBOX_BYTES - 1)
        link.data_received(most)
        assert "receive" not in bench.core.names()
        link.data_received(b"a")
        assert bench.core.calls[-2:] == [("receive", 1, most), ("receive", 1, b"a")]
        assert bench.server.metrics.bytes_received == INBOX_BYTES


@pytest.mark.parametrize(
    ("after_commit", "count", "rounds"), [(True, CROWD, 2), (True, CROWD - 1, 1), (False, CROWD, 1)]
)
async def test_the_pass_waits_one_round_for_a_crowd_after_a_commit(after_commit, count, rounds):
    async with Bench() as bench:
        await bench.connect()
        await bench.run_pass()
        if after_commit:
            bench.server.driver.saved(1)
            await asyncio.sleep(0)
        settled = bench.core.passes
        for _ in range(rounds):  # the crowd goes on, and the pass does not wait again
            assert bench.core.passes == settled
            for _ in range(count):
                bench.server.clients.links[1].data_received(b"a")
            await asyncio.sleep(0)
        assert bench.core.passes == settled + 1
        assert bench.core.names().count("receive") == count * rounds


async def test_the_core_gets_the_last_bytes_of_a_client_before_its_close():
    async with Bench() as bench:
        await bench.connect()
        link = bench.server.clients.links[1]
        link.data_received(b"last")
        bench.server.driver.down(link)
        assert bench.core.calls[-2:] == [("receive", 1, b"last"), ("down", 1)]


async def test_bytes_of_a_moved_client_cause_no_pass_before_the_start():
    async with Bench() as bench:
        await bench.connect()
        driver, link = bench.server.driver, bench.server.clients.links[1]
        await bench.core.until_called("ready", 1)
        for _ in range(3):
            await asyncio.sleep(0)
        passes = bench.core.passes
        driver.up(link, link.number)
        link.data_received(b"early")
        for _ in range(3):
            await asyncio.sleep(0)
        assert bench.core.passes == passes
        driver.start()
        await bench.core.until_called("receive", 1)


async def test_each_loop_turn_accepts_several_connections():
    async with Bench() as bench:
        port, rounds, comers = bench.server.address.port, 0, 4 * ACCEPTORS
        with contextlib.ExitStack() as stack:
            for _ in range(comers):  # the kernel accepts them while the event loop stands still
                stack.enter_context(socket.create_connection(("127.0.0.1", port)))
            while bench.core.names().count("up") < comers:
                rounds += 1
                await asyncio.sleep(0)
        assert rounds <= comers // ACCEPTORS + 4
    with pytest.raises(ConnectionRefusedError):
        socket.create_connection(("127.0.0.1", port))


async def test_a_write_is_answered_when_it_is_durable():
    async with Bench() as bench:
        reader, writer = await bench.connect()
        bench.disk.gate.clear()
        writer.write(b"w1")
        await bench.core.until(lambda: ("receive", 1, b"w1") in bench.core.calls)
        writer.write(b"read")  # passes go on while the disk is busy
        assert await reader.readexactly(4) == b"read"
        assert "saved" not in bench.core.names()
        bench.disk.gate.set()
        assert await reader.readexactly(2) == b"w1"
        assert bench.core.names().count("saved") == 1


async def test_timer_fires_at_the_deadline():
    async with Bench() as bench:
        due = monotonic_ms() + 30
        bench.core.due = due
        bench.server.driver.request_pass()
        await bench.core.until(lambda: "timer" in bench.core.names())
        fired = next(call[1] for call in bench.core.calls if call[0] == "timer")
        assert isinstance(fired, int)
        assert fired >= due


async def test_an_earlier_deadline_moves_the_timer():
    async with Bench() as bench:
        bench.core.due = monotonic_ms() + 3_600_000
        await bench.run_pass()
        bench.core.due = monotonic_ms() + 20
        bench.server.driver.request_pass()
        await bench.core.until(lambda: "timer" in bench.core.names())


async def test_a_past_deadline_asks_for_another_pass():
    async with Bench() as bench:
        bench.core.due = monotonic_ms() - 1
        bench.server.driver.request_pass()
        await bench.core.until(lambda: "timer" in bench.core.names())


async def test_long_work_gets_one_pass_in_each_loop_turn():
    """Also if saved batches ask for passes."""
    async with Bench() as bench:
        bench.core.deadline = lambda: 0
        for number in range(5):
            bench.server.driver.saved(number)
        settled = bench.core.passes
        for _ in range(3):
            await asyncio.sleep(0)
        assert bench.core.passes == settled + 3


async def test_a_connection_closes_after_its_last_bytes():
    async with Bench() as bench:
        reader, _ = await bench.connect()
        bench.core.next = Ready(clients=[(1, b"bye" * 100_000)], closes=[1])
        bench.server.driver.request_pass()
        assert await reader.read() == b"bye" * 100_000
        await bench.core.until(lambda: not bench.server.clients.links)
        assert bench.server.metrics.connections_lost == 0
        assert "down" not in bench.core.names()  # the client has read it


async def test_a_closed_connection_is_reported_to_the_core_once():
    async with Bench() as bench:
        _, writer = await bench.connect()
        writer.close()
        await bench.core.until(lambda: ("down", 1) in bench.core.calls)
        bench.core.next = Ready(clients=[(1, b"too late")], closes=[1])
        await bench.run_pass()
        assert bench.core.names().count("down") == 1
        assert bench.server.clients.links == {}
        assert bench.server.metrics.connections_lost == 1


async def test_a_client_that_never_reads_is_dropped():
    limits = Limits(output_bytes_max=3_000_000)
    async with Bench(limits=limits) as bench:
        _, writer = await bench.connect()
        shrink(writer)
        link = bench.server.clients.links[1]
        chunk = bytes(1_000_000)
        while link.reading:
            bench.core.next = Ready(clients=[(1, chunk)])
            await bench.run_pass()
        bench.core.next = Ready(clients=[(1, chunk)] * 20)
        bench.server.driver.request_pass()
        await bench.core.until(lambda: "down" in bench.core.names())
        assert bench.server.metrics.connections_dropped >= 1


async def test_clients_with_the_most_unread_bytes_are_dropped_first(caplog):
    async with Bench(limits=Limits(output_total_bytes_max=40_000_000)) as bench:
        for _ in range(3):
            _, writer = await bench.connect()
            shrink(writer)
        unread = [(number, bytes(10_000_000 * number)) for number in (1, 2, 3)]
        bench.core.next = Ready(clients=unread)
        bench.server.driver.request_pass()
        await bench.core.until_called("down", 2)
        assert list(bench.server.clients.links) == [1]
        assert bench.server.metrics.connections_dropped == 2
    first, second = caplog.messages[-2:]
    assert "MB unread, more than 38 MB, and this one the most (2" in first
    assert "and this one the most (1" in second


def shrink(writer):
    """Small buffers in the kernel, and no reading at all on our side."""
    opened = writer.get_extra_info("socket")
    opened.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
    writer.transport.pause_reading()  # it reads, too


async def test_reading_stops_while_the_core_is_overloaded():
    async with Bench() as bench:
        reader, writer = await bench.connect()
        bench.core.is_overloaded = True
        writer.write(b"one")
        assert await reader.readexactly(3) == b"one"
        assert not bench.server.clients.links[1].reading
        assert bench.server.metrics.connections_held == 1
        bench.core.is_overloaded = False
        bench.server.driver.request_pass()
        writer.write(b"two")
        assert await reader.readexactly(3) == b"two"
        assert bench.server.clients.links[1].reading


async def test_many_held_connections_are_released_in_several_steps():
    async with Bench() as bench:
        driver, counts = bench.server.driver, [0]
        bench.core.is_overloaded = True
        links = [
            InProcessLink(driver, "here", lambda data: None, lambda: None)
            for _ in range(2 * RELEASES_PER_PASS + 1)
        ]
        for link in links:
            link.say(b"one")
        await bench.core.until_called("ready", bench.core.passes + 1)
        bench.core.is_overloaded = False  # some were checked before this
        driver.request_pass()
        while counts[-1] < len(links):
            await asyncio.sleep(0)
            counts.append(sum(link.reading for link in links))
        assert max(after - before for before, after in pairwise(counts)) == RELEASES_PER_PASS


async def test_connections_per_address_are_bounded():
    async with Bench(limits=Limits(connections_per_address_max=2)) as bench:
        _, first = await bench.connect()
        await bench.connect()
        refused, _ = await bench.connect_raw()
        assert await is_cut(refused)
        assert bench.server.metrics.connections_rejected == 1
        first.close()
        await bench.core.until(lambda: "down" in bench.core.names())
        await bench.connect()
        assert "down" not in bench.core.names()[-1:]


async def test_connections_in_all_are_bounded():
    limits = Limits(connections_max=1, connections_per_address_max=0)
    async with Bench(limits=limits) as bench:
        await bench.connect()
        refused, _ = await bench.connect_raw()
        assert await is_cut(refused)


async def test_a_full_server_logs_that_once_for_all_addresses(caplog):
    """It remembers none of the refused addresses, since there may be any number."""
    caplog.set_level(logging.WARNING)
    async with Bench(limits=Limits(connections_max=1)) as bench:
        clients = bench.server.clients
        _, first = await bench.connect()
        hosts = [f"10.0.{number // 256}.{number % 256}" for number in range(1000)]
        assert not any(map(clients.admit, hosts))
        assert len(clients._warned) == 1
        assert clients.metrics.connections_rejected == len(hosts)
        first.close()
        await bench.core.until(lambda: "down" in bench.core.names())
        await bench.connect()
        assert not clients.admit(hosts[0]), "full again, and that is told again"
    assert caplog.messages == 2 * ["refusing new clients: maxCnxns is 1"]


async def test_the_core_gets_client_addresses_with_their_port():
    async with Bench() as bench:
        _, writer = await bench.connect()
        port = writer.get_extra_info("sockname")[1]
        assert ("up", 1, f"127.0.0.1:{port}") in bench.core.calls


async def test_nagles_delay_is_off():
    async with Bench(tcp_keepalive=True) as bench:
        await bench.connect()
        transport = bench.server.clients.links[1]._transport
        opened = transport.get_extra_info("socket")
        assert opened.getsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY)
        assert opened.getsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE)


async def test_four_letter_word_is_answered_and_closed():
    async with Bench(four_letter_words=("ruok", "srvr")) as bench:
        reader, writer = await bench.connect()
        writer.write(b"4ruok")
        assert await reader.read() == b"imok"
        reader, writer = await bench.connect()
        writer.write(b"4srvr")
        assert b"Mode: standalone\n" in await reader.read()
        reader, writer = await bench.connect()
        writer.write(b"4mntr")
        assert await reader.read() == (
            b"mntr is not executed because it is not in the whitelist.\n"
        )


async def test_latency_is_measured_once_per_answer():
    async with Bench() as bench:
        reader, writer = await bench.connect()
        for _ in range(3):
            writer.write(b"ping")
            await reader.readexactly(4)
        latency = bench.server.metrics.latency
        assert latency.count == 3
        assert 0 < latency.least <= latency.greatest
        (link,) = bench.server.clients.links.values()
        assert link.latency.count == 3
        writer.close()
        await bench.core.until_called("down", 1)
        assert latency.count == 3
        assert bench.server.metrics.bytes_received == bench.server.metrics.bytes_sent == 12


async def test_reads_and_updates_are_measured_apart():
    async with Bench() as bench:
        reader, writer = await bench.connect()
        for word in (b"read", b"write", b"read"):
            writer.write(word)
            await reader.readexactly(len(word))
        metrics = bench.server.metrics
        reads, updates = metrics.reads.summary(), metrics.updates.summary()
        assert (reads.count, updates.count) == (2, 1)
        assert reads.total + updates.total == bench.server.metrics.latency.total


async def test_one_answer_of_a_pass_is_timed():
    """Each place in the pass is sampled in turn."""
    async with Bench() as bench:
        driver, metrics = bench.server.driver, bench.server.metrics
        for _ in range(3):
            await bench.connect()
        links = list(bench.server.clients.links.values())
        timed = []
        for _ in range(3):
            for waited, link in enumerate(links, 1):
                link.waiting_since = monotonic_ns() - waited * 10**12
            outputs = [(link.number, b"answer") for link in links]
            before = metrics.updates.summary().total
            driver._write(outputs, [link.number for link in links], monotonic_ns())
            timed.append((metrics.updates.summary().total - before) // 10**12)
        assert sorted(timed) == [1, 2, 3]
        assert metrics.updates.summary().count == 3
        assert bench.server.metrics.latency.count == 9


async def test_a_reset_clears_all_figures():
    """As ZooKeeper's srst, it clears counts, maxima and percentiles, also those of the core."""
    async with Bench(four_letter_words=("*",)) as bench:
        reader, writer = await bench.connect()
        for word in (b"read", b"write"):
            writer.write(word)
            await reader.readexactly(len(word))
        bench.core.next = Ready(snapshot=[SnapshotBegin(7, 0, 1), SnapshotEnd(7, 9)])
        bench.server.driver.request_pass()
        await bench.core.until(lambda: ("snapshot_saved", 7) in bench.core.calls)
        metrics = bench.server.metrics
        kept = (metrics.sync, metrics.snapshot, metrics.reads)
        assert [each.summary().count for each in kept] == [1, 1, 1]
        assert metrics.sync.summary().greatest > 0
        asked, words = await bench.connect()
        words.write(b"4srst")
        assert await asked.read() == b"Server stats reset.\n"
        assert "reset_counts" in bench.core.names()
        summary = bench.server.metrics.latency
        assert (summary.count, summary.greatest, summary.total) == (0, 0, 0)
        for samples in (metrics.sync, metrics.snapshot, metrics.reads, metrics.updates):
            assert (samples.summary().count, samples.percentiles((999,))) == (0, [0])
        assert metrics.bytes_received == metrics.bytes_sent == 0


@pytest.mark.parametrize("level", Level)
async def test_the_log_of_the_core_keeps_its_levels(level, caplog):
    async with Bench() as bench:
        with caplog.at_level("INFO", "zkpy"):
            bench.core.records.append(LogRecord(level, "something of interest"))
            bench.server.driver.request_pass()
            await bench.core.until(lambda: not bench.core.records)
    levels = [record.levelname for record in caplog.records if "of interest" in record.message]
    assert levels == ["WARNING" if level is Level.FAILURE else level.name]


# --- snapshots ---------------------------------------------------------------------------


async def test_failures_to_authenticate_are_limited_warnings(caplog):
    """A client that guesses passwords must not fill the disk with log lines."""
    async with Bench() as bench:
        bench.core.records += [LogRecord(Level.FAILURE, "failed")] * (LOG_BURST + 90)
        bench.server.driver.request_pass()
        await bench.core.until(lambda: not bench.core.records)
    said = [each.levelname for each in caplog.records if each.message.startswith("failed")]
    assert said == ["WARNING"] * LOG_BURST


async def test_snapshots_are_written_in_order_and_reported():
    async with Bench(snapshots_retained=4) as bench:
        steps = [
            SnapshotBegin(7, 0, 1),
            SnapshotChunk(b"c"),
            SnapshotEnd(7, 9),
        ]
        bench.core.next = Ready(snapshot=steps)
        bench.server.driver.request_pass()
        await bench.core.until(lambda: ("snapshot_saved", 7) in bench.core.calls)
        assert bench.disk.calls == [*steps, ("purge", 4)]


@pytest.mark.parametrize("autopurge", [True, False])
async def test_old_snapshots_make_room_for_a_new_one_on_a_full_disk(autopurge):
    async with Bench(autopurge=autopurge) as bench:
        bench.server._housekeeping.space = SimpleNamespace(low=True, stop=lambda: None)
        bench.core.next = Ready(snapshot=[SnapshotBegin(7, 0, 1), SnapshotEnd(7, 9)])
        bench.server.driver.request_pass()
        await bench.core.until(lambda: ("snapshot_saved", 7) in bench.core.calls)
        assert (bench.disk.calls[0] == ("purge", 2)) is autopurge


async def test_autopurge_can_be_off():
    async with Bench(autopurge=False) as bench:
        bench.core.next = Ready(snapshot=[SnapshotBegin(7, 0, 1), SnapshotEnd(7, 9)])
        bench.server.driver.request_pass()
        await bench.core.until(lambda: ("snapshot_saved", 7) in bench.core.calls)
        assert len(bench.disk.calls) == 2


async def test_snapshot_slices_wait_for_a_slow_disk():
    async with Bench() as bench:
        bench.disk.snapshot_gate.clear()
        many = SNAPSHOT_BACKLOG_MAX + 2
        bench.core.next = Ready(snapshot=[SnapshotChunk(b"c")] * many)
        await bench.run_pass()
        await bench.core.until(lambda: bench.core.snapshots.paused)
        settled = bench.core.passes
        bench.disk.snapshot_gate.set()
        await bench.core.until(lambda: bench.core.passes > settled)
        assert not bench.core.snapshots.paused
        assert len(bench.disk.calls) == many


@pytest.mark.parametrize("ample", [True, False])
async def test_the_next_log_file_is_prepared_while_there_is_room(ample):
    async with Bench() as bench:
        bench.server._housekeeping.space = SimpleNamespace(ample=ample, stop=lambda: None)
        bench.disk.slices_wanted = 1
        _, writer = await bench.connect()
        writer.write(b"w1")
        await bench.core.until_called("saved", 1)
        writer.close()
        assert not ample or await asyncio.to_thread(bench.disk.sliced.wait, LIMIT_S)
    assert ("slice" in bench.disk.calls) is ample


async def test_the_next_log_file_is_not_prepared_with_little_room():
    async with Bench() as bench:
        bench.server._housekeeping.set_low_space(True)
        assert await asyncio.to_thread(bench.disk.sliced.wait, LIMIT_S)
        bench.server._housekeeping.set_low_space(False)
        assert [call for call in bench.core.calls if call[0] == "low_space"] == [
            ("low_space", True),
            ("low_space", False),
        ]
    assert bench.disk.calls.count("stopped") == 1


# --- ends -----------------------------------------------------------------------------


async def test_a_stop_finishes_the_present_batch_only():
    async with Bench() as bench:
        port = bench.server.address.port
        reader, writer = await bench.connect()
        bench.disk.gate.clear()
        writer.write(b"w1")
        await bench.disk.until_writing()
        bench.server.stop()
        bench.disk.gate.set()
        assert await bench.running == EXIT_STOPPED
        assert [call for call in bench.disk.calls if call == "close"] == ["close"]
        assert bench.disk.calls[-1] == "close"
        assert len(bench.disk.calls) == 2
        assert await is_cut(reader)  # durable, but not acknowledged
        with pytest.raises(OSError, match="onnect"):
            await asyncio.open_connection("127.0.0.1", port)


async def test_a_stop_does_not_wait_for_clients_that_do_not_read():
    """It is also sent nothing if the core closed the connection before."""
    async with Bench() as bench:
        reader, _ = await bench.connect()
        unread = bytes(64 * 1024 * 1024)
        bench.core.next = Ready(clients=[(1, unread)], closes=[1])
        await bench.run_pass()
        bench.server.stop()
        assert await bench.running == EXIT_STOPPED
        with contextlib.suppress(ConnectionResetError):
            assert len(await reader.read()) < len(unread)


async def test_a_halted_server_sends_nothing_more():
    async with Bench() as bench:
        reader, _ = await bench.connect()
        bench.core.next = Ready(clients=[(1, b"a lie")], halt="the tree is wrong")
        bench.server.driver.request_pass()
        assert await bench.running == EXIT_HALTED
        assert await is_cut(reader)
        assert "close" not in bench.disk.calls


async def test_failed_disk_ends_the_server_without_an_answer(caplog):
    async with Bench() as bench:
        reader, writer = await bench.connect()
        bench.disk.failure = StorageError("fsync: input/output error")
        writer.write(b"w1")
        assert await bench.running == EXIT_HALTED
        assert await is_cut(reader)
        assert "saved" not in bench.core.names()
        assert "close" not in bench.disk.calls
    assert "the disk failed: fsync: input/output error" in caplog.messages


@pytest.mark.parametrize("entry", ["up", "receive", "down", "ready", "saved", "timer"])
async def test_exception_of_the_core_ends_the_server(entry):
    async with Bench() as bench:
        _, writer = await bench.connect()
        bench.core.fails_on = entry
        if entry == "up":
            latest, _ = await bench.connect_raw()
            assert await is_cut(latest)
        elif entry == "down":
            writer.close()
        elif entry == "timer":
            bench.core.due = monotonic_ms()
            bench.server.driver.request_pass()
        else:
            writer.write(b"w1")
        assert await bench.running == EXIT_HALTED


async def test_out_of_memory_is_named_as_the_reason_of_the_end(monkeypatch, caplog):
    def fail(link, data, now):
        raise MemoryError

    async with Bench() as bench:
        monkeypatch.setattr(bench.core, "receive_client", fail)
        _, writer = await bench.connect()
        writer.write(b"x")
        assert await bench.running == EXIT_HALTED
    assert "halting: out of memory" in caplog.messages


# --- garbage --------------------------------------------------------------------------


async def test_connections_leave_no_cyclic_garbage():
    """A server's garbage collector is off, so cyclic garbage would stay for good."""
    async with Bench(limits=attrs.evolve(Limits(), connections_per_address_max=0)) as bench:
        await churn(bench, 5)  # what is made once and kept
        gc.collect()
        gc.set_debug(gc.DEBUG_SAVEALL)
        try:
            await churn(bench, 50)
            gc.collect()
            mine = [each for each in gc.garbage if type(each).__module__.startswith("zkpy")]
        finally:
            gc.set_debug(0)
            gc.garbage.clear()
        assert mine == []


async def churn(bench, times):
    """Clients connect, send requests, and leave or are closed."""
    for turn in range(times):
        downs = bench.core.names().count("down")
        opened = socket.create_connection(("127.0.0.1", bench.server.address.port))
        opened.setblocking(False)
        loop = asyncio.get_running_loop()
        await loop.sock_sendall(opened, b"w" if turn % 2 else b"r")
        assert await loop.sock_recv(opened, 10)
        if turn % 3 == 0:
            opened.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        if turn % 3 == 2:
            bench.core.next.closes.append(max(bench.server.clients.links))
            bench.server.driver.request_pass()
            assert await loop.sock_recv(opened, 10) == b""
            opened.close()
        else:
            opened.close()
            await bench.core.until_called("down", downs + 1)


async def count_closes(bench):
    """How many connections each turn of the event loop closes, until none is left."""
    links, counts = bench.server.clients.links, []
    while left := len(links):
        await asyncio.sleep(0)
        counts.append(left - len(links))
    return counts


async def test_many_connections_are_closed_in_several_passes():
    async with Bench(limits=Limits(connections_per_address_max=0)) as bench:
        readers = [(await bench.connect())[0] for _ in range(3 * CLOSES_PER_PASS)]
        numbers = list(bench.server.clients.links)
        bench.core.next = Ready(clients=[(each, b"bye") for each in numbers], closes=numbers)
        bench.server.driver.request_pass()
        assert max(await count_closes(bench)) == CLOSES_PER_PASS
        assert [await reader.read() for reader in readers] == [b"bye"] * len(readers)
        assert "down" not in bench.core.names()


async def test_clients_that_leave_together_are_forgotten_in_several_passes():
    async with Bench(limits=Limits(connections_per_address_max=0)) as bench:
        count, address = 4 * CLOSES_PER_PASS, ("127.0.0.1", bench.server.address.port)
        with contextlib.ExitStack() as stack:
            for _ in range(count):
                stack.enter_context(socket.create_connection(address))
            await bench.core.until_called("up", count)
        assert max(await count_closes(bench)) == CLOSES_PER_PASS
        assert bench.core.names().count("down") == bench.server.metrics.connections_lost == count
