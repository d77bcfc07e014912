"""The DNS port on real sockets."""

import asyncio
import socket
from contextlib import asynccontextmanager, suppress

import dns.asyncquery
import dns.message

from zkpy.config import ClientAddress
from zkpy.server.consul import dns as port
from zkpy.server.consul.datacenters import Datacenters
from zkpy.server.consul.dns import DnsServer, Resolver
from zkpy.server.http.connections import Hub
from zkpy.server.listeners import listen

ASKED = dns.message.make_query("orders.service.consul.", "A")


def echo(message, over_udp):
    """An answer without records."""
    if message == b"nothing":
        return None
    query = dns.message.from_wire(message)
    if query.id == 0:
        raise RuntimeError("a bug of the zone")
    return dns.message.make_response(query).to_wire()


@asynccontextmanager
async def serving(respond=echo, idle_s=20):
    sockets = listen(ClientAddress("127.0.0.1", 0), also_datagrams=True)
    hub = Hub(asyncio.get_running_loop(), idle_s)
    server = DnsServer(sockets, hub, Resolver(respond, hub.step_runner, Datacenters({})))
    await server.listen()
    try:
        yield sockets[0].getsockname()[1]
    finally:
        server.stop()
        hub.close()
        for each in sockets:
            each.close()


async def test_questions_are_answered_over_udp_and_tcp():
    async with serving() as number:
        for ask in (dns.asyncquery.udp, dns.asyncquery.tcp):
            assert ASKED.is_response(await ask(ASKED, "127.0.0.1", port=number, timeout=20))


async def test_a_connection_may_ask_many_questions_at_once():
    async with serving() as number:
        reader, writer = await asyncio.open_connection("127.0.0.1", number)
        wire = ASKED.to_wire(prepend_length=True)
        for each in wire[:20], wire[20:] + wire * 9:
            writer.write(each)
            await writer.drain()
            await asyncio.sleep(0.01)
        answers = await reader.readexactly(10 * len(wire))
        assert answers.count(wire[14:]) == 10
        writer.write(b"\0\x07nothing")
        assert await reader.read() == b""
        writer.close()


async def test_a_failure_concerns_one_question(caplog):
    async with serving() as number:
        bad = dns.message.make_query("orders.service.consul.", "A", id=0)
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as client:
            client.sendto(bad.to_wire(), ("127.0.0.1", number))
        await dns.asyncquery.udp(ASKED, "127.0.0.1", port=number, timeout=20)
        assert "a bug of the zone" in caplog.text


async def test_silent_and_greedy_connections_are_closed():
    async with serving(idle_s=0.05) as number:
        for sent in (b"\0", b"\xff" * (port.PIPELINE_BYTES_MAX + 2)):
            reader, writer = await asyncio.open_connection("127.0.0.1", number)
            writer.write(sent)
            with suppress(ConnectionError):
                assert await reader.read() == b""
            writer.close()
