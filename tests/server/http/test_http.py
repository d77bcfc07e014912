"""What a site may do with HTTP: bodies, answers that come later, and endless ones."""

import asyncio
import gc
from collections.abc import Awaitable, Callable
from contextlib import asynccontextmanager, closing
from http.client import HTTPConnection

import pytest

from tests.server.fakes import until
from tests.server.http.test_admin_http import head, read_answer
from zkpy.base.web import TEXT, Request, Response, say
from zkpy.server.http import connections as http
from zkpy.server.http.connections import Connection, Hub
from zkpy.server.http.long_polls import ChangeSignal
from zkpy.server.http.messages import ChunkedBody
from zkpy.server.step_runner import AT_ONCE_MAX

Answer = Callable[[Request], Response | Awaitable[Response]]


class Site:
    """Answers with a function of the test."""

    connections_max = 100

    def __init__(self, answer):
        self.answer = answer

    def body_bytes_max(self, request):
        return 100_000 if request.method == "PUT" else 0


class Port:
    def __init__(self, hub, number, idle_s):
        self.hub = hub
        self.number = number
        self.idle_s = idle_s
        """The hub's, once a client is connected; 0: a long time."""
        self.writers = []

    async def ask(self, sent):
        reader, writer = await asyncio.open_connection("127.0.0.1", self.number)
        self.writers.append(writer)
        if self.idle_s:  # a busy machine may take longer until the request is there
            await until(lambda: len(self.hub.rooms["test"]))
            self.hub.idle_s = self.idle_s
        writer.write(sent)
        return reader, writer


@asynccontextmanager
async def serving(site, idle_s=0, kept_s=0):
    loop = asyncio.get_running_loop()
    hub = Hub(loop, 30)
    room = hub.room("test", site.connections_max, kept_s, is_prompt=True)
    server = await loop.create_server(lambda: Connection(hub, room, site), "127.0.0.1", 0)
    port = Port(hub, server.sockets[0].getsockname()[1], idle_s)
    try:
        yield port
    finally:
        server.close()
        hub.close()
        for writer in port.writers:
            writer.close()


def repeat(request):
    return say(200, f"{request.method} {request.path} {request.body.decode()}")


@pytest.mark.parametrize(
    "body",
    [
        b"Content-Length: 5\r\n\r\nhello",
        b"Transfer-Encoding: chunked\r\n\r\n2\r\nhe\r\n3\r\nllo\r\n0\r\n\r\n",
    ],
    ids=["whole", "in chunks"],
)
async def test_a_request_may_have_a_body(body):
    async with serving(Site(repeat)) as port:
        request = b"PUT /a?b HTTP/1.1\r\nHost: localhost\r\n" + body
        reader, writer = await port.ask(request + request)  # the next one is not lost
        for _ in range(2):
            assert await read_answer(reader) == (200, "PUT /a hello\n")
        for each in request:  # byte by byte
            writer.write(bytes([each]))
            await asyncio.sleep(0)
        assert await read_answer(reader) == (200, "PUT /a hello\n")


async def test_a_port_may_keep_connections_longer_between_two_requests():
    """Not within one: a client could otherwise hold a connection with half a request."""
    async with serving(Site(repeat), idle_s=0.05, kept_s=60) as port:
        reader, writer = await port.ask(head("/"))
        assert (await read_answer(reader))[0] == 200
        await asyncio.sleep(0.1)
        writer.write(head("/"))
        assert (await read_answer(reader))[0] == 200
        writer.write(b"GET /")
        assert await reader.read() == b""


async def test_an_offer_of_http_2_is_declined_and_the_connection_goes_on():
    async with serving(Site(repeat)) as port:
        offer = "Connection: Upgrade, HTTP2-Settings\r\nUpgrade: h2c\r\nHTTP2-Settings: AA\r\n"
        reader, writer = await port.ask(head("/", "PUT", offer))
        assert await read_answer(reader) == (200, "PUT / \n")
        writer.write(head("/", "PUT"))
        assert await read_answer(reader) == (200, "PUT / \n")


async def test_a_long_body_arrives_whole():
    async with serving(Site(repeat)) as port:
        more = "Content-Length: 100000\r\nExpect: 100-continue\r\n"
        reader, writer = await port.ask(head("/", "PUT", more))
        assert await reader.readuntil(b"\r\n\r\n") == b"HTTP/1.1 100 Continue\r\n\r\n"
        writer.write(b"x" * 100_000)
        assert await read_answer(reader) == (200, f"PUT / {'x' * 100_000}\n")


@pytest.mark.parametrize(
    "more",
    ["Content-Length: 100001\r\n", "Transfer-Encoding: chunked\r\n"],
    ids=["whole", "chunks"],
)
async def test_a_body_beyond_the_sites_bound_is_refused(more):
    async with serving(Site(repeat)) as port:
        piece = b"x" * 60_000
        chunk = b"%x\r\n%b\r\n" % (len(piece), piece)
        reader, _ = await port.ask(head("/", "PUT", more) + chunk * 2)
        assert (await read_answer(reader))[0] == 413
        assert await reader.read() == b""


async def test_a_client_that_sends_all_of_a_huge_body_first_gets_the_reason():
    def put(number):
        with closing(HTTPConnection("127.0.0.1", number, timeout=30)) as connection:
            connection.request("PUT", "/", bytes(40_000_000))
            answer = connection.getresponse()
            return answer.status, answer.read()

    async with serving(Site(repeat)) as port:
        status, text = await asyncio.to_thread(put, port.number)
    assert (status, text) == (413, b"Request body is too large: it may have 100000 bytes\n")


@pytest.mark.parametrize(
    "sent",
    [
        b"PUT /a HTTP/1.1\nHost: localhost\nContent-Length: 5\n\nhello",
        head("/a", "PUT", "Connection: Upgrade\r\nUpgrade: h2c\r\nContent-Length: 5\r\n")
        + b"hello",
        head("/a", "PUT", "Connection: Upgrade\r\nUpgrade: h2c\r\nTransfer-Encoding: chunked\r\n")
        + b"5;note=x\r\nhello\r\n0\r\nTrailer: y\r\n\r\n",
    ],
    ids=["lines that end with LF", "Java's offer of HTTP/2", "the offer with chunks"],
)
async def test_unusual_requests_keep_their_body(sent):
    async with serving(Site(repeat)) as port:
        reader, _ = await port.ask(sent * 2)
        for _ in range(2):
            assert await read_answer(reader) == (200, "PUT /a hello\n")


@pytest.mark.patches
async def test_all_bodies_together_are_bounded(monkeypatch):
    monkeypatch.setattr(http, "BODIES_BYTES_MAX", 100_000)
    async with serving(Site(repeat)) as port:
        begun = head("/", "PUT", "Content-Length: 99000\r\n") + b"x" * 98_999
        reader, writer = await port.ask(begun)
        await until(lambda: port.hub.bodies_bytes == 98_999)
        other, _ = await port.ask(begun)
        assert (await read_answer(other))[0] == 503
        short, _ = await port.ask(head("/", "PUT", "Content-Length: 10000\r\n") + b"x" * 10_000)
        assert (await read_answer(short))[0] == 200
        writer.write(b"x")
        assert (await read_answer(reader))[0] == 200
        assert port.hub.bodies_bytes == 0


@pytest.mark.patches
async def test_a_slow_body_does_not_extend_its_deadline(monkeypatch):
    now_ms = 0
    monkeypatch.setattr(http, "monotonic_ms", lambda: now_ms)

    async with serving(Site(repeat)) as port:
        reader, writer = await port.ask(head("/", "PUT", "Content-Length: 100000\r\n"))
        for count in (1, 2):
            writer.write(b"x")
            await until(lambda: port.hub.bodies_bytes == count)  # noqa: B023
            now_ms += round(port.hub.idle_s * 600)
        writer.write(b"x")
        assert (await read_answer(reader))[0] == 408


async def test_a_long_answer_waits_for_its_reader():
    """Thousands may get the same answer at once, and each copy would take its length."""
    text = "x" * 10_000_000

    async with serving(Site(lambda request: say(200, text))) as port:
        reader, _ = await port.ask(head("/"))
        reader._transport.pause_reading()
        room = port.hub.rooms["test"]
        await until(lambda: any(each._choked for each in room.busy | room.idle))
        (connection,) = room.busy | room.idle
        _, high = connection._transport.get_write_buffer_limits()  # up to it, a piece may follow
        assert connection._transport.get_write_buffer_size() <= high + http.PIECE_BYTES
        reader._transport.resume_reading()
        assert (await read_answer(reader))[0] == 200


async def test_an_answer_may_come_later():
    async with serving(Site(lambda request: later(request))) as port:
        signal = ChangeSignal(port.hub.step_runner)

        async def later(request):
            return say(200, f"notified: {await signal.wait(float(request.path[1:]))}")

        polls = [await port.ask(head("/60")) for _ in range(50)]
        reader, _ = await port.ask(head("/0.01"))
        assert await read_answer(reader) == (200, "notified: False\n")
        await until(lambda: len(signal) == 50)
        polls[0][1].write(head("/0"))  # the next request waits for this answer
        await asyncio.sleep(0.01)
        signal.notify()
        for reader, _ in polls:
            assert await read_answer(reader) == (200, "notified: True\n")
        assert await read_answer(polls[0][0]) == (200, "notified: False\n")
        assert not port.hub.rooms["test"].busy


@pytest.fixture
def impatient(monkeypatch):
    """The compiled server keeps its constant, so the tests take longer there."""
    monkeypatch.setattr(http, "HALF_CLOSED_S", 0.01)


@pytest.mark.parametrize("in_pieces", [False, True])
async def test_a_client_that_closes_its_half_gets_answers_that_come_later(in_pieces):
    async def pieces():
        await until(is_half_closed)
        yield b"at last"

    async def later(request):
        if in_pieces:
            return Response(200, TEXT, pieces())
        await until(is_half_closed)
        return say(200, "at last")

    def is_half_closed():
        return all(each._half_closed for each in port.hub.rooms["test"].busy)

    async with serving(Site(later)) as port:
        reader, writer = await port.ask(head("/"))
        writer.write_eof()
        assert b"at last" in await reader.read()


async def test_a_client_that_leaves_cancels_its_request(impatient):
    ended = asyncio.Event()

    async def wait(request):
        try:
            return await asyncio.get_running_loop().create_future()
        finally:
            ended.set()

    async with serving(Site(wait)) as port:
        _, writer = await port.ask(head("/"))
        await until(lambda: port.hub.rooms["test"].busy)
        writer.close()
        await ended.wait()


async def test_a_client_that_waits_is_not_idle():
    async def wait(request):
        await asyncio.sleep(0.1)
        return say(200, "at last")

    async with serving(Site(wait), idle_s=0.02) as port:
        reader, _ = await port.ask(head("/"))
        assert await read_answer(reader) == (200, "at last\n")


async def test_an_exception_of_a_coroutine_is_answered_with_500(caplog):
    async def fail(request):
        raise RuntimeError("a bug of a site")

    async with serving(Site(fail)) as port:
        reader, _ = await port.ask(head("/"))
        assert (await read_answer(reader))[0] == 500
        assert "a bug of a site" in caplog.text


async def test_the_loop_turns_between_empty_pieces():
    turned = []

    def pieces():
        asyncio.get_running_loop().call_soon(turned.append, True)
        yield from [b""] * 2 * AT_ONCE_MAX
        yield b"turned" if turned else b"stood"

    async with serving(Site(lambda request: Response(200, TEXT, pieces()))) as port:
        reader, _ = await port.ask(b"GET / HTTP/1.0\r\nHost: localhost\r\n\r\n")
        assert (await reader.read()).endswith(b"\r\n\r\nturned")


@pytest.mark.parametrize("version", ["1.0", "1.1"])
async def test_each_piece_of_an_endless_answer_is_sent_at_once(version, impatient):
    asked = asyncio.Event()
    ended = asyncio.Event()

    async def events():
        try:
            yield b"data: 1\n\n"
            yield b""
            await asked.wait()
            yield b"data: 2\n\n"
            await asyncio.get_running_loop().create_future()
        finally:
            ended.set()

    site = Site(lambda request: Response(200, "text/event-stream", events()))
    async with serving(site, idle_s=0.05) as port:
        sent = f"GET / HTTP/{version}\r\nHost: localhost\r\n\r\n".encode()
        reader, writer = await port.ask(sent)
        got = await reader.readuntil(b"data: 1\n\n")
        assert (b"chunked" in got) is (version == "1.1")
        await asyncio.sleep(0.1)  # the idle time is for clients that do not read
        asked.set()
        await reader.readuntil(b"data: 2\n\n")
        writer.close()
        await ended.wait()


async def test_headers_of_a_site_cannot_end_the_head():
    split = Response(200, TEXT, b"", headers=(("X-Name", "a\r\nSet-Cookie: b"),))
    async with serving(Site(lambda request: split)) as port:
        reader, _ = await port.ask(head("/"))
        assert (await read_answer(reader))[0] == 500


async def test_late_answers_leave_no_cyclic_garbage(impatient):
    async def later(request):
        if request.path == "/fail":
            raise ValueError
        if request.path == "/stay":
            await asyncio.sleep(60)
        return say(200, "late")

    async with serving(Site(later)) as port:

        async def work():
            for path in ("/", "/fail"):
                reader, writer = await port.ask(head(path))
                await read_answer(reader)
                writer.close()
            _, writer = await port.ask(head("/stay"))
            await asyncio.sleep(0.01)
            writer.close()
            await until(lambda: not len(port.hub.rooms["test"]))

        await work()
        gc.collect()
        gc.disable()
        gc.set_debug(gc.DEBUG_SAVEALL)
        try:
            await work()
            gc.collect()
            kinds = {type(each).__module__ for each in gc.garbage}
        finally:
            gc.set_debug(0)
            gc.garbage.clear()
        assert not [each for each in kinds if each.startswith(("zkpy", "httptools"))]


def test_a_body_in_chunks_ends_wherever_the_bytes_are_split():
    sent, following = b"3\r\na\r\n\r\n0\r\n\r\n", head("/")
    for at in range(len(sent)):
        body = bytearray()
        chunks = ChunkedBody(body)
        assert chunks.feed(sent[:at]) is None
        assert (chunks.feed(sent[at:] + following), body) == (following, b"a\r\n")


@pytest.mark.parametrize(
    "more",
    [
        "Transfer-Encoding: gzip\r\ntransfer-encoding: chunked\r\n",
        "Host: other\r\n",
        f"Content-Length: {'0' * 5000}\r\n",
    ],
    ids=["two codings", "two hosts", "endless length"],
)
async def test_an_ambiguous_or_overlong_header_is_refused(more):
    async with serving(Site(repeat)) as port:
        reader, _ = await port.ask(head("/", "PUT", more) + b"0\r\n\r\n")
        assert (await read_answer(reader))[0] == 400


@pytest.mark.parametrize(
    ("target", "seen"),
    [("http://a:1/b?c", "a:1 /b?c"), ("HTTPS://[::1]", "[::1] /"), ("http://a?b=/c", "a /?b=/c")],
)
async def test_a_target_may_be_a_whole_url_whose_host_counts(target, seen):
    site = Site(lambda request: say(200, f"{request.headers['host']} {request.target}"))
    async with serving(site) as port:
        reader, _ = await port.ask(head(target))
        assert await read_answer(reader) == (200, f"{seen}\n")


@pytest.mark.parametrize(("chunks", "status"), [(b"", 200), (b"1\r\nx\r\n", 413)])
async def test_a_request_without_a_body_may_come_in_chunks(chunks, status):
    async with serving(Site(repeat)) as port:
        sent = head("/", "GET", "Transfer-Encoding: chunked\r\n") + chunks + b"0\r\n\r\n"
        reader, _ = await port.ask(sent)
        assert (await read_answer(reader))[0] == status
