"""HTTP on real sockets: good, malformed, slow and excessive requests, and ports that are taken."""

import asyncio
import gc
import heapq
import itertools
import json
import logging
import re
import socket
import subprocess
import sys
from contextlib import ExitStack, asynccontextmanager, suppress

import attrs
import pytest

from tests.admin.test_admin import CONFIG, make_view
from tests.server.fakes import until
from zkpy.admin.web import AdminSite, Pages
from zkpy.base.errors import ConfigError
from zkpy.config import ClientAddress
from zkpy.config.http import Admin
from zkpy.server import sockets
from zkpy.server import step_runner as pump_module
from zkpy.server.http import connections as http
from zkpy.server.listeners import bind_http
from zkpy.server.sites import HttpServer
from zkpy.server.step_runner import StepRunner

HERE = ClientAddress("127.0.0.1", 0, "zoo.cfg:3")
ADMIN = attrs.evolve(CONFIG, admin=Admin(HERE))


def head(path, method="GET", more=""):
    return f"{method} {path} HTTP/1.1\r\nHost: localhost\r\n{more}\r\n".encode()


class Long:
    """This many watches, or an endless number."""

    def __init__(self, paths, length=20):
        self.paths = [f"/{i:0{length}d}" for i in range(paths)]
        self.read = 0

    def watched_paths(self):
        return iter(self.paths)

    def watchers(self, path):
        self.read += 1
        return [1]


class Site:
    """An HTTP server on its own port, and connections to it."""

    server: HttpServer
    metrics_port: int

    def __init__(self, port):
        self.port = port
        self.view = make_view()
        self._writers = []

    def is_streaming(self):
        """Whether a long answer is on its way."""
        hub = self.server._hub
        rooms = hub.rooms.values() if hub is not None else ()
        return any(each._pieces is not None for room in rooms for each in room.busy)

    def look(self):
        return self.view

    async def connect(self, port=None):
        reader, writer = await asyncio.open_connection("127.0.0.1", port or self.port)
        self._writers.append(writer)
        return reader, writer

    async def get(self, path, method="GET"):
        """Send one request on a new connection."""
        reader, writer = await self.connect()
        writer.write(head(path, method, "Connection: close\r\n"))
        answer = await reader.read()
        writer.close()
        first, _, body = answer.partition(b"\r\n\r\n")
        return int(first.split()[1]), body.decode()

    def close(self):
        for writer in self._writers:
            writer.close()


@asynccontextmanager
async def serving(idle_ms=30_000, metrics=False):
    admin = Admin(HERE, idle_ms=idle_ms, metrics=HERE if metrics else None)
    config = attrs.evolve(CONFIG, admin=admin, four_letter_words=("*",))
    with ExitStack() as stack:
        ports = {port.listener.name: port for port in bind_http(config, stack)}
        site = Site(ports["admin server"].sockets[0].getsockname()[1])
        site.metrics_port = ports["metrics"].sockets[0].getsockname()[1] if metrics else 0
        server = site.server = HttpServer(list(ports.values()), config, site.look)
        await server.listen()
        try:
            yield site
        finally:
            server.stop()
            site.close()


async def is_cut_off(connection):
    try:
        return await connection[0].read(1) == b""
    except ConnectionError:
        return True


async def read_answer(reader):
    """An answer with a Content-Length."""
    first = (await reader.readuntil(b"\r\n\r\n")).decode()
    length = int(first.lower().partition("content-length: ")[2].split()[0])
    return int(first.split()[1]), (await reader.readexactly(length)).decode()


async def test_a_connection_takes_many_requests():
    async with serving() as site:
        reader, writer = await site.connect()
        for name in ("ruok", "zabstate"):
            writer.write(head(f"/commands/{name}"))
            status, text = await read_answer(reader)
            assert (status, json.loads(text)["command"]) == (200, name)
        # Three in one piece are answered in turn.
        names = ("ruok", "nothing", "is_read_only")
        writer.write(b"".join(head(f"/commands/{name}") for name in names))
        answers = [await read_answer(reader) for _ in names]
        assert [status for status, _ in answers] == [200, 404, 200]
        assert json.loads(answers[2][1])["read_only"] is False


async def test_head_answers_as_get_without_a_body():
    async with serving() as site:
        reader, writer = await site.connect()
        writer.write(head("/commands/ruok", "HEAD") + head("/commands/connections", "HEAD"))
        writer.write(head("/commands/ruok", more="Connection: close\r\n"))
        answers = (await reader.read()).split(b"\r\n\r\n")
        assert [each.split()[1] for each in answers[:3]] == [b"200"] * 3
        assert len(answers) == 4 and answers[3].startswith(b"{")


@pytest.mark.parametrize(
    ("sent", "status"),
    [
        (b"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03\r\n\r\n", b"400"),
        (b"GET / HTTP/1.1\r\n\r\n", b"400"),
        (b"GET /a b HTTP/1.1\r\nHost: a\r\n\r\n", b"400"),
        (b"GET / HTTP/1.1\r\nHost: localhost\r\nX: " + b"y" * 20_000, b"431"),
        (b"POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 9\r\nContent-Length: 8\r\n\r\n", b"400"),
        (
            b"POST / HTTP/1.1\r\nHost: localhost\r\nContent-Length: 99999\r\n\r\n" + b"x" * 70_000,
            b"413",
        ),
        (head("/commands/srst", "POST", "Transfer-Encoding: chunked\r\n") + b"1\r\nx", b"413"),
        (head("/", "POST", "Content-Length: 1\r\nTransfer-Encoding: chunked\r\n"), b"400"),
        (head("/", "POST", "Expect: 100-continue\r\nContent-Length: 1\r\n"), b"413"),
        (head("/", more="X: y\r\n" * 100), b"431"),
        (b"\x16\x03\x01\x02\x00\x01", b"400"),
    ],
)
async def test_a_malformed_request_closes_only_its_connection(sent, status):
    async with serving() as site:
        other_reader, other = await site.connect()
        reader, writer = await site.connect()
        writer.write(sent)
        assert (await reader.read()).split()[1] == status
        other.write(head("/commands/ruok"))
        assert (await read_answer(other_reader))[0] == 200


async def test_an_exception_of_a_command_is_answered_with_500(caplog):
    def fail():
        raise RuntimeError("a bug of a command")

    async with serving() as site:
        site.view = make_view(reset_stats=fail)
        assert (await site.get("/commands/srst", "POST"))[0] == 500
        assert "a bug of a command" in caplog.text
        assert (await site.get("/commands/ruok"))[0] == 200


async def test_changes_over_http_are_logged(caplog):
    caplog.set_level(logging.INFO)
    async with serving() as site:
        await site.get("/commands/mntr")
        assert caplog.text == ""
        await site.get("/commands/srst", "POST")
        assert re.search(r"HTTP: stat_reset for 127.0.0.1:\d+: 200\n", caplog.text)


async def test_an_exception_during_a_head_request_is_answered_with_500():
    async with serving() as site:
        site.view = make_view(tables=None)
        assert await site.get("/commands/dump", "HEAD") == (500, "")
        assert (await site.get("/commands/ruok"))[0] == 200


async def test_an_exception_within_a_long_answer_cuts_it_off():
    """The answer has no end, so a client cannot take it for complete."""

    class Broken(Long):
        def watchers(self, path):
            if self.read > 2000:
                raise RuntimeError("a bug of a table")
            return super().watchers(path)

    async with serving() as site:
        site.view = make_view(tables=Broken(9000))
        reader, writer = await site.connect()
        writer.write(head("/commands/wchp"))
        assert (await reader.readline()).split()[1] == b"200"
        await reader.readuntil(b"/00000000000000001000")
        rest = b""
        with suppress(ConnectionError):
            while data := await reader.read(2**16):
                rest += data
        assert not rest.endswith(b"0\r\n\r\n")
        assert (await site.get("/commands/ruok"))[0] == 200


@asynccontextmanager
async def not_reading(site, idle_s):
    """A client that asks for a long answer and reads nothing.  Yields the answer's source."""
    tables = Long(20_000, length=1000)
    site.view = make_view(tables=tables)
    # The kernel's buffers lie between server and client; this one is small.
    with socket.socket() as slow:
        slow.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
        slow.connect(("127.0.0.1", site.port))
        # A busy machine may take longer than the idle time until the request is there.
        await until(lambda: site.server._hub and any(site.server._hub.rooms.values()))
        site.server._hub.idle_s = idle_s
        slow.sendall(head("/commands/wchp"))
        await until(lambda: tables.read)
        yield tables


async def test_others_are_answered_while_a_long_answer_is_made_piece_by_piece():
    async with serving() as site, not_reading(site, idle_s=30) as tables:
        assert (await site.get("/commands/ruok"))[0] == 200
        assert site.is_streaming() and tables.read < len(tables.paths)


async def test_a_client_that_stops_reading_is_cut_off():
    async with serving() as site, not_reading(site, idle_s=0.05) as tables:
        await until(lambda: not site.is_streaming())
        assert tables.read < len(tables.paths)


async def test_all_of_a_long_answer_arrives():
    async with serving() as site:
        site.view = make_view(tables=Long(5000))
        status, body = await site.get("/commands/watches_by_path")
        assert status == 200
        text = "".join(
            chunk for i, chunk in enumerate(body.split("\r\n")) if i % 2
        )  # chunk sizes lie between
        found = json.loads(text)
        assert len(found["path_to_session_ids"]) == 5000
        assert found["command"] == "watches_by_path"


async def test_clients_of_another_port_are_named(caplog):
    async with serving() as site:
        for sent in (b"\x16\x03\x01\x02\x00\x01", b"\0\0\0\x2d" + bytes(45), b"GET\r\n\r\n"):
            reader, writer = await site.connect()
            writer.write(sent)
            assert b"400" in await reader.read()
    assert [text.partition(" came")[0] for text in caplog.messages] == [
        "admin server: a TLS client",
        "admin server: a ZooKeeper client",
    ]


async def test_an_idle_connection_is_closed():
    async with serving(idle_ms=30) as site:
        reader, writer = await site.connect()
        writer.write(b"GET /commands/ruok HTT")
        assert await is_cut_off((reader, writer))


async def test_connections_are_bounded(monkeypatch, caplog):
    """New connections are accepted: otherwise a client that holds some open would keep others
    out."""
    monkeypatch.setattr(AdminSite, "connections_max", 2)

    async def ask(connection):
        connection[1].write(head("/commands/ruok"))
        assert (await read_answer(connection[0]))[0] == 200

    async with serving() as site:
        first, second = [await site.connect() for _ in range(2)]
        await ask(first)
        await ask(second)
        await ask(first)
        third = await site.connect()
        await ask(third)
        assert await is_cut_off(second)
        await ask(first)
        fourth = await site.connect()
        await ask(fourth)
        assert await is_cut_off(third)
        assert caplog.text.count("closing idle ones") == 1


async def test_each_port_has_its_own_bound_of_connections(monkeypatch):
    monkeypatch.setattr(AdminSite, "connections_max", 2)
    async with serving(metrics=True) as site:
        admin = await site.connect()
        for _ in range(5):
            reader, writer = await site.connect(site.metrics_port)
            writer.write(head("/nothing"))
            assert (await read_answer(reader))[0] == 404
        admin[1].write(head("/commands/ruok"))
        assert (await read_answer(admin[0]))[0] == 200


async def test_a_connection_that_cannot_be_served_is_closed(monkeypatch, caplog):
    """An exception that reaches the event loop's handler would end the whole server."""
    monkeypatch.setitem(sys.modules, "zkpy.server.http.connections", None)

    seen = []
    asyncio.get_running_loop().set_exception_handler(lambda _, context: seen.append(context))
    async with serving() as site:
        for _ in range(3):
            assert await is_cut_off(await site.connect())
    assert seen == []
    assert caplog.text.count("cannot answer HTTP requests") == 1
    assert "ModuleNotFoundError" in caplog.text


@pytest.mark.patches
async def test_an_exception_in_the_protocol_factory_closes_the_connection(monkeypatch):
    def fail(room, connection):
        raise RuntimeError("a bug of the acceptor")

    monkeypatch.setattr(http.Room, "enter", fail)

    seen = []
    asyncio.get_running_loop().set_exception_handler(lambda _, context: seen.append(context))
    async with serving() as site:
        reader, _ = await site.connect()
        assert (await reader.readline()).split()[1] == b"500"
    assert seen == []


async def test_a_client_may_close_its_half_after_asking():
    """`nc` closes its half like this."""
    async with serving() as site:
        site.view = make_view(tables=Long(3000))
        reader, writer = await site.connect()
        writer.write(head("/commands/wchp") + head("/commands/ruok"))
        writer.write_eof()
        answer = await reader.read()
        assert answer.count(b"HTTP/1.1 200") == 2 and answer.endswith(b"}")


async def test_a_rebound_host_name_is_refused():
    async with serving() as site:
        reader, writer = await site.connect()
        writer.write(b"GET /metrics HTTP/1.1\r\nHost: evil.example\r\nAccept-Language: en\r\n\r\n")
        status, text = await read_answer(reader)
        assert status == 403 and "httpHostNames" in text


async def test_refused_changes_are_logged_in_limited_number(caplog):
    caplog.set_level(logging.INFO)
    async with serving() as site:
        reader, writer = await site.connect()
        for _ in range(20):
            writer.write(head("/commands/srst?" + "x" * 5000, "POST", "Origin: null\r\n"))
            assert (await read_answer(reader))[0] == 403
            writer.write(head("/" + "x" * 5000, "POST"))
            assert (await read_answer(reader))[0] == 404
        assert caplog.text.count("HTTP: stat_reset for") == 1
        assert len(caplog.text) < 200


async def test_connections_leave_no_cyclic_garbage():
    """The server's garbage collector is off, so garbage of a scrape would stay for good."""
    async with serving() as site:
        site.view = make_view(tables=Long(3000))

        async def ask():
            for path in ("/metrics", "/commands/wchp", "/commands/mntr", "/nothing"):
                await site.get(path)
            await site.get("/commands/ruok", "HEAD")
            reader, writer = await site.connect()
            writer.write(b"nonsense\r\n\r\n")
            await reader.read()
            writer.close()

        await ask()
        gc.collect()
        gc.disable()
        gc.set_debug(gc.DEBUG_SAVEALL)
        try:
            for _ in range(5):
                await ask()
            gc.collect()
            kinds = {type(each).__module__ for each in gc.garbage}
            ours = [each for each in kinds if each.startswith(("zkpy", "httptools"))]
        finally:
            gc.set_debug(0)
            gc.garbage.clear()
            gc.enable()
        assert ours == []


async def test_a_stop_closes_all_connections():
    async with serving() as site:
        reader, writer = await site.connect()
        writer.write(head("/commands/ruok"))
        await read_answer(reader)
    assert await is_cut_off((reader, writer))


async def test_the_pump_alternates_between_connections():
    loop = asyncio.get_running_loop()
    done = []
    over = loop.create_future()

    def step_of(name, steps):
        left = iter(range(steps, 0, -1))

        def step():
            done.append(name)
            if next(left) > 1:
                step_runner.add(step)
            if len(done) == 5:
                over.set_result(None)

        return step

    step_runner = StepRunner(loop)
    step_runner.add(step_of("a", 3))
    step_runner.add(step_of("b", 2))
    await over
    assert done == ["a", "b", "a", "b", "a"]


def test_the_pump_rests_as_long_as_it_worked(monkeypatch):
    """It also rests after the last step: a client that asks again at once waits as well."""
    loop = FakeLoop()
    monkeypatch.setattr(pump_module, "thread_time_ns", lambda: int(loop.now_s * 1e9))
    begun = []

    def step():
        begun.append(loop.now_s)
        loop.now_s += 0.25

    step_runner = StepRunner(loop)
    step_runner.add(step)
    loop.run(0.3)
    step_runner.add(step)
    loop.run(0.9)
    assert begun == pytest.approx([0, 0.5], abs=0.01)


async def test_long_work_lets_others_in(monkeypatch):
    """Each step takes a quarter of a millisecond."""
    now_ns = 0
    for clock in ("thread_time_ns", "monotonic_ns"):
        monkeypatch.setattr(pump_module, clock, lambda: now_ns)
    turns = []

    def work(name):
        nonlocal now_ns
        for _ in range(8):
            now_ns += 250_000
            yield
            if turns[-1:] != [name]:
                turns.append(name)
        return name

    step_runner = StepRunner(asyncio.get_running_loop())
    assert await asyncio.gather(step_runner.finish(work("a")), step_runner.finish(work("b"))) == [
        "a",
        "b",
    ]
    assert turns[:4] == ["a", "b", "a", "b"]


@pytest.mark.parametrize("way", ["finish", "pace"])
async def test_coroutines_that_wake_together_share_one_slice(monkeypatch, way):
    """Each of them has less than a slice of work."""
    now_ns = 0
    for clock in ("thread_time_ns", "monotonic_ns"):
        monkeypatch.setattr(pump_module, clock, lambda: now_ns)
    step_runner = StepRunner(asyncio.get_running_loop())

    def work():
        nonlocal now_ns
        yield
        now_ns += pump_module.SLICE_NS // 2

    async def paced():
        await step_runner.pace()
        list(work())

    works = (step_runner.finish(work()) if way == "finish" else paced() for _ in range(50))
    done, longest_ns = asyncio.gather(*works), 0
    while not done.done():
        begun_ns = now_ns
        await asyncio.sleep(0)
        longest_ns = max(longest_ns, now_ns - begun_ns)
    assert longest_ns <= 2 * pump_module.SLICE_NS


# --- one connection, in virtual time --------------------------------------------------


class FakeLoop:
    def __init__(self):
        self.now_s = 0.0
        self._timers = []
        self._loop = asyncio.new_event_loop()
        self._loop.close()

    def time(self):
        return self.now_s

    def call_later(self, delay, act, *args):
        timer = asyncio.TimerHandle(self.now_s + delay, act, args, self._loop)
        heapq.heappush(self._timers, (timer.when(), next(_NUMBERS), timer))
        return timer

    def call_soon(self, act):
        return self.call_later(0, act)

    def run(self, until_s):
        while self._timers and self._timers[0][0] <= until_s:
            when, _, timer = heapq.heappop(self._timers)
            self.now_s = max(self.now_s, when)
            if not timer.cancelled():
                timer._run()
        self.now_s = max(self.now_s, until_s)


_NUMBERS = itertools.count()


class FakeTransport:
    """A transport whose other side reads when the test says so."""

    HIGH, LOW = 64 * 1024, 16 * 1024

    def __init__(self, own="127.0.0.1"):
        self.own = own
        self.queued = b""
        self.sent = b""
        self.reading = True
        self.closed = self.aborted = False
        self.most_queued = 0
        self._choked = False
        self.protocol: http.Connection

    def get_extra_info(self, name):
        return (self.own, 8080) if name == "sockname" else ("10.0.0.9", 4000)

    def write(self, data):
        self.queued += data
        self.sent += data
        self.most_queued = max(self.most_queued, len(self.queued))
        if len(self.queued) > self.HIGH and not self._choked:
            self._choked = True
            self.protocol.pause_writing()

    def drain(self):
        self.queued = b""
        if self._choked:
            self._choked = False
            self.protocol.resume_writing()

    def pause_reading(self):
        assert self.reading and not self.is_closing()
        self.reading = False

    def resume_reading(self):
        assert not self.reading and not self.is_closing()
        self.reading = True

    def can_write_eof(self):
        return True

    def write_eof(self):
        pass

    def is_closing(self):
        return self.closed or self.aborted

    def close(self):
        self.closed = True

    def abort(self):
        self.aborted = True


class Alone:
    """One connection."""

    def __init__(self, own="127.0.0.1", hub=None):
        self.loop = FakeLoop()
        self.transport = FakeTransport(own)
        loop = self.loop
        self.looks = 0
        self._hub = hub or http.Hub(loop, idle_s=30)
        site = AdminSite(Pages("/commands", ("*",)), self._look)
        room = self._hub.room("test", site.connections_max)
        self.connection = http.Connection(self._hub, room, site)
        self.transport.protocol = self.connection
        if hub is None:
            self.enter()

    def beside(self):
        """Another connection on that port, before its `connection_made`."""
        return Alone(hub=self._hub)

    def enter(self):
        self.connection.connection_made(self.transport)

    def _look(self):
        self.looks += 1
        return make_view()

    def feed(self, data):
        """Read a part of the answer, and return the rest."""
        while data and self.transport.reading and not self.transport.is_closing():
            space = self.connection.get_buffer(-1)
            taken, data = data[: len(space)], data[len(space) :]
            space[: len(taken)] = taken
            self.connection.buffer_updated(len(taken))
        return data

    def run(self, seconds):
        self.loop.run(self.loop.now_s + seconds)


def test_answers_are_not_made_for_clients_that_do_not_read():
    """A client that does not read costs neither memory nor time."""
    one = Alone()
    left = head("/metrics") * 3000
    for _ in range(3000):
        left = one.feed(left)
        one.run(0.02)
    made = one.looks
    assert one.transport.aborted, "the idle time is over"
    assert made < 30
    assert one.transport.most_queued < one.transport.HIGH + 64 * 1024
    assert len(one.connection._received) < http.HEAD_BYTES_MAX + http.READ_BYTES


def test_a_client_that_reads_late_gets_all_answers():
    one = Alone()
    left = head("/metrics") * 50
    while left or one.looks < 50:
        before = one.looks
        left = one.feed(left)
        one.run(10)
        assert one.looks > before
        one.transport.drain()
    one.run(10)
    assert one.transport.sent.count(b"HTTP/1.1 200") == 50
    assert one.transport.reading and not one.transport.is_closing()
    one.run(40)
    assert one.transport.aborted


def test_nothing_is_read_while_an_answer_is_made():
    one = Alone()
    left = one.feed(head("/commands/ruok") * 2000)
    assert left and not one.transport.reading
    assert len(one.connection._received) <= http.READ_BYTES


def test_a_connection_that_waits_for_the_server_is_not_closed():
    """The runner may work for other connections for longer than the idle time."""
    one = Alone()
    one.connection._hub.step_runner.add(lambda: one.run(100))
    one.feed(head("/commands/ruok"))
    one.run(1)
    one.run(1)
    assert one.transport.sent.startswith(b"HTTP/1.1 200") and not one.transport.aborted


def test_a_connection_that_waits_for_its_turn_is_not_idle(monkeypatch):
    monkeypatch.setattr(AdminSite, "connections_max", 2)
    first = Alone()
    second, third = first.beside(), first.beside()
    first.feed(head("/commands/ruok"))
    second.enter()
    third.enter()
    assert [each.transport.aborted for each in (first, second, third)] == [False, True, False]


def test_a_slow_request_head_does_not_extend_its_deadline():
    one = Alone()
    for _ in range(20):
        one.feed(b"G")
        one.run(2)
    assert one.transport.aborted


@pytest.mark.parametrize(
    ("own", "status"), [("127.0.0.1", b"403"), ("::1", b"403"), ("10.0.0.7", b"200")]
)
def test_a_foreign_host_header_is_refused_only_on_loopback(own, status):
    one = Alone(own=own)
    one.feed(b"GET /metrics HTTP/1.1\r\nHost: evil.example\r\nAccept-Language: en\r\n\r\n")
    one.run(1)
    assert one.transport.sent.split()[1] == status


def test_a_refused_body_is_not_parsed_as_requests():
    one = Alone()
    body = head("/commands/srst", "POST")
    one.feed(head("/commands/ruok", more=f"Content-Length: {len(body)}\r\n") + body)
    one.run(1)
    one.feed(body * 100)
    one.run(1)
    assert one.transport.sent.count(b"HTTP/1.1 ") == 1 and one.looks == 0
    assert not one.transport.aborted
    one.run(20)
    one.feed(body * 100)  # further bytes do not extend the idle time
    one.run(10)
    assert one.transport.aborted


def test_a_body_in_chunks_is_not_read():
    one = Alone()
    one.feed(head("/commands/srst", "POST", "Transfer-Encoding: chunked\r\n"))
    one.run(1)
    one.feed(b"1\r\nx\r\n" * 20_000)
    one.run(1)
    assert one.transport.sent.startswith(b"HTTP/1.1 413")
    assert not one.connection._received and one.connection._reading is None


def test_no_answer_is_made_for_a_closed_connection():
    one = Alone()
    one.feed(head("/metrics"))
    one.transport.abort()
    one.connection.connection_lost(None)
    one.run(1)
    assert one.looks == 0 and not one.transport.sent


# --- ports --------------------------------------------------------------------------


@pytest.fixture(name="taken")
def _taken():
    with socket.create_server(("127.0.0.1", 0)) as held:
        yield held.getsockname()[1]


def test_a_taken_default_port_does_not_end_the_start(taken, caplog):
    config = attrs.evolve(CONFIG, admin=Admin(ClientAddress("127.0.0.1", taken)))
    with ExitStack() as stack:
        assert bind_http(config, stack) == []
    (line,) = [each.getMessage() for each in caplog.records]
    assert line.startswith("starting without the admin server: cannot listen on 127.0.0.1:")


def test_a_taken_configured_port_ends_the_start(taken):
    admin = attrs.evolve(ADMIN, admin=Admin(attrs.evolve(HERE, port=taken)))
    metrics = attrs.evolve(CONFIG, admin=Admin(metrics=attrs.evolve(HERE, port=taken)))
    for config in (admin, metrics):
        with ExitStack() as stack, pytest.raises(ConfigError, match="zoo.cfg:3: cannot listen on"):
            bind_http(config, stack)


def test_configured_ports_are_bound_before_default_ones():
    with socket.create_server(("127.0.0.1", 0)) as held:
        port = held.getsockname()[1]
    address = ClientAddress("127.0.0.1", port)
    config = attrs.evolve(CONFIG, admin=Admin(address, metrics=attrs.evolve(HERE, port=port)))
    with ExitStack() as stack:
        assert [port.listener.name for port in bind_http(config, stack)] == ["metrics"]


def test_a_host_that_does_not_resolve_yet_is_waited_for(monkeypatch, caplog):
    answers = iter([[], ["192.0.2.1"], ["127.0.0.1"]])
    monkeypatch.setattr(sockets, "look_up", lambda host: next(answers))
    monkeypatch.setattr(sockets, "RETRY_S", 0)
    line = "zoo.cfg:5: admin.serverAddress=zk1.test"
    config = attrs.evolve(CONFIG, admin=Admin(ClientAddress("zk1.test", 0, host_line=line)))
    with ExitStack() as stack:
        (port,) = bind_http(config, stack)
        assert port.sockets[0].getsockname()[0] == "127.0.0.1"
    assert caplog.messages[0].startswith(f"{line}: the name zk1.test does not resolve; trying")


def test_of_two_servers_starting_at_once_one_has_the_port():
    """Both could bind before either listens."""
    with ExitStack() as stack:
        (first,) = bind_http(ADMIN, stack)
        port = first.sockets[0].getsockname()[1]
        second = attrs.evolve(ADMIN, admin=Admin(ClientAddress("127.0.0.1", port)))
        assert bind_http(second, stack) == []


def test_without_httptools_there_is_no_http(monkeypatch, caplog):
    monkeypatch.setitem(sys.modules, "httptools", None)
    caplog.set_level(logging.WARNING)
    with ExitStack() as stack:
        assert (
            bind_http(attrs.evolve(CONFIG, admin=Admin(ClientAddress("127.0.0.1", 0))), stack) == []
        )
        assert "httptools is not installed" in caplog.text
        with pytest.raises(ConfigError, match="is not installed"):
            bind_http(ADMIN, stack)


def test_h11_is_imported_with_the_first_request():
    code = (
        "import sys, zkpy.server.app\n"
        "late = ('httptools', 'json', 'zkpy.admin.web', 'zkpy.admin.prometheus', 'zkpy.consul')\n"
        "print([name for name in late if name in sys.modules])"
    )
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True)
    assert done.stdout == "[]\n"
