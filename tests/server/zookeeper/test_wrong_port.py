"""Clients of other protocols on the port of ZooKeeper's clients: the log says what came."""

import asyncio

import pytest

from tests.server.inside import serving
from tests.wire.test_other_protocols import hello_of_tls, request_of_kafka


async def send(server, data):
    """All that the server answers."""
    reader, writer = await asyncio.open_connection("127.0.0.1", server.address.port)
    writer.write(data)
    said = await reader.read()
    writer.close()
    return said


@pytest.mark.parametrize(
    ("data", "told"),
    [
        (hello_of_tls(), "a TLS client: this port has no TLS: use secureClientPort"),
        (request_of_kafka(18, 4), "a Kafka client: its bootstrap servers are Kafka's brokers"),
        (b"PROXY TCP4 ::1 ::1 5000 2181\r\n", "speaks the PROXY protocol: switch that off"),
    ],
    ids=["TLS", "Kafka", "PROXY"],
)
def test_the_log_names_it_and_what_to_do(tmp_path, caplog, data, told):
    async def scene():
        async with serving(tmp_path) as server:
            assert await send(server, data) == b""

    asyncio.run(scene())
    assert told in caplog.text
    assert "jute.maxbuffer" not in caplog.text


@pytest.mark.parametrize(
    ("options", "way"),
    [
        ((), "port 8080 of this host, for browsers on the same machine."),
        (("admin.serverAddress=0.0.0.0", "admin.serverPort=81"), "port 81 of this host."),
        (("admin.enableServer=false",), "no web console (admin.enableServer=false)."),
    ],
)
def test_a_browser_is_shown_the_way(tmp_path, options, way):
    async def scene():
        async with serving(tmp_path, *options) as server:
            return await send(server, b"GET / HTTP/1.1\r\nHost: localhost:2181\r\n\r\n")

    head, _, text = asyncio.run(scene()).decode().partition("\r\n\r\n")
    assert head.startswith("HTTP/1.1 400 ")
    assert f"Content-Length: {len(text)}" in head
    assert text.startswith("This port is for ZooKeeper's clients. ")
    assert text.endswith(f"{way}\n")
