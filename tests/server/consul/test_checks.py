"""Calls of health checks, to servers of the test's own."""

import asyncio
from contextlib import asynccontextmanager

import pytest

from zkpy.consul.catalog.definitions import parse_check
from zkpy.server.consul.checks import Calls
from zkpy.wire.http2 import PREFACE

LOOPS = ["uvloop"]


@asynccontextmanager
async def answering(answer):
    """`answer(reader)` reads a request and returns the bytes of its answer."""

    async def serve(reader, writer):
        writer.write(await answer(reader))
        await reader.read()
        writer.close()

    async with await asyncio.start_server(serve, "127.0.0.1", 0) as server:
        yield f"127.0.0.1:{server.sockets[0].getsockname()[1]}"
        await asyncio.sleep(0)


async def run(**check):
    return await Calls(["127.0.0.1/32"], bytes).run(parse_check({**check, "Interval": "1s"}, "a"))


@pytest.mark.parametrize(
    ("path", "more", "status", "text"),
    [
        ("/health", {}, "passing", "200 OK"),
        ("/health", {"DisableRedirects": True}, "critical", "301"),
        ("/loop", {}, "critical", "stopped after 10 redirects"),
    ],
)
async def test_a_redirect_on_the_same_host_is_followed(path, more, status, text):
    async def answer(reader):
        asked = (await reader.readuntil(b"\r\n\r\n")).split()[1]
        there = {b"/health": b"health/", b"/loop": b"/loop"}.get(asked)
        line = b"301 Moved\r\nLocation: " + there if there else b"200 OK"
        return b"HTTP/1.1 %b\r\nContent-Length: 0\r\n\r\n" % line

    async with answering(answer) as address:
        verdict = await run(HTTP=f"http://{address}{path}", **more)
    assert (verdict[0], text in verdict[1]) == (status, True)


def frame(kind, flags, payload=b"", stream=1):
    return len(payload).to_bytes(3) + bytes([kind, flags]) + stream.to_bytes(4) + payload


@pytest.mark.parametrize(
    ("frames", "status", "text"),
    [
        (frame(0, 0, b"\0\0\0\0\2\x08") + frame(0, 8, b"\2\1\0\0"), "passing", "success"),
        (frame(0, 0, b"\0\0\0\0\2\x08\2"), "critical", "NOT_SERVING"),
        (frame(0, 0, bytes(5)), "critical", "UNKNOWN"),
        (frame(1, 5), "critical", "no health service"),
        (b"HTTP/1.1 400 Bad Request\r\n\r\n", "critical", "not gRPC"),
    ],
    ids=["in two frames", "not serving", "empty", "an error", "HTTP/1.1"],
)
async def test_a_grpc_check_reads_the_status_of_the_named_service(frames, status, text):
    async def answer(reader):
        assert (await reader.readuntil(b"\x0a\x0cshop.Greeter")).startswith(PREFACE)
        return frame(4, 0, stream=0) + frame(1, 4, b"\x88") + frames

    async with answering(answer) as address:
        verdict = await run(GRPC=f"{address}/shop.Greeter")
    assert (verdict[0], text in verdict[1]) == (status, True)
