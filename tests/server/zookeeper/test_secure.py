"""Client connections over TLS, on a scripted core."""

import asyncio
import os
import random
import socket
import ssl
import sys
import warnings
from collections.abc import Callable
from contextlib import suppress
from datetime import UTC, datetime

import pytest

from tests.server.authority import DAY, Authority, lines_of, read_tls
from tests.server.fakes import LIMIT_S, Bench
from tests.server.test_driver import count_closes, is_cut
from zkpy.base.limits import Limits
from zkpy.config import ClientAddress
from zkpy.server.driver import CLOSES_PER_PASS
from zkpy.server.zookeeper import tls as secure

HERE = ClientAddress("127.0.0.1", 0)
MEGABYTE = 1 << 20
REFUSED = b"ruok is not executed because it is not in the whitelist.\n"


@pytest.fixture(name="authority", scope="module")
def make_authority(tmp_path_factory):
    return Authority(tmp_path_factory.mktemp("ca"))


@pytest.fixture(name="ann", scope="module")
def issue(authority):
    return authority.issue("CN=ann")


@pytest.fixture(name="bench")
def make_bench(authority):
    def make(*lines, unified=False, **settings):
        tls = read_tls(*lines_of(authority, authority.issue()), *lines)
        where = {"client": HERE, "port_unification": True} if unified else {"client": None}
        secure = None if unified else HERE
        return SecureBench(tls=tls, secure=secure, **where, **settings)

    return make


class SecureBench(Bench):
    """A server with one port, for TLS alone or for both kinds."""

    async def dial(self, context):
        """Raises OSError if the client is refused during the handshake."""
        reader, writer = await asyncio.open_connection(
            "127.0.0.1", self.server.address.port, ssl=context
        )
        self._writers.append(writer)
        return reader, writer

    async def refuses(self, context):
        """Return once the client was refused: with TLS 1.3 only its first read shows that."""
        failed = self.server.metrics.handshakes_failed
        with suppress(OSError):
            reader, _ = await self.dial(context)
            assert await reader.read() == b""
        assert self.server.metrics.handshakes_failed == failed + 1
        assert "up" not in self.core.names()

    def is_empty(self):
        clients = self.server.clients
        tls_ports = self.server.tls_ports
        return not (clients.links or clients.entering or clients._by_host or tls_ports.handshakes)


MakeBench = Callable[..., SecureBench]


# --- what passes --------------------------------------------------------------------------


@pytest.mark.parametrize("version", [ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3])
async def test_requests_pass_over_tls(bench, authority, ann, version):
    async with bench() as server:
        context = authority.client(ann)
        context.maximum_version = version
        reader, writer = await server.dial(context)
        for size in (1, 100, 5 * MEGABYTE):
            # The scripted core has other answers for data that begins with `w` or `4`.
            asked = b"x" + random.randbytes(size).translate(None, b"w4")
            writer.write(asked)
            assert await reader.readexactly(len(asked)) == asked
        (link,) = server.server.clients.links.values()
        assert ("up", 1, link.address, "CN=ann") in server.core.calls
        writer.close()
        await server.core.until_called("down", 1)
        assert server.is_empty()


async def test_an_optional_certificate_may_be_missing(bench, authority, ann):
    async with bench("ssl.clientAuth=want") as server:
        for context, shown in ((authority.client(), ()), (authority.client(ann), ("CN=ann",))):
            reader, writer = await server.dial(context)
            writer.write(b"x")
            assert await reader.readexactly(1) == b"x"
            ups = [call[3:] for call in server.core.calls if call[0] == "up"]
            assert ups[-1] == shown


async def test_without_client_auth_no_certificate_is_shown(bench, authority, ann):
    async with bench("ssl.clientAuth=none") as server:
        await server.dial(authority.client(ann))
        await server.core.until_called("up", 1)
        assert [call[3:] for call in server.core.calls if call[0] == "up"] == [()]


async def test_the_server_ends_a_connection_in_order(bench, authority, ann):
    """The client reads the whole answer, and gets no error at its end."""
    async with bench() as server:
        reader, writer = await server.dial(authority.client(ann))
        writer.write(b"4ruok")
        assert await reader.read() == REFUSED
        await server.core.until_called("down", 1)
        assert server.is_empty()


async def test_a_client_that_does_not_read_is_not_read_from(bench, authority, ann):
    async with bench() as server:
        reader, writer = await server.dial(authority.client(ann))
        asked = b"x" + bytes(MEGABYTE)
        for _ in range(64):
            writer.write(asked)
        await server.core.until_called("choke", 1)
        (link,) = server.server.clients.links.values()
        assert not link.reading
        for _ in range(64):
            assert await reader.readexactly(len(asked)) == asked
        await server.core.until_called("choke", 2)


# --- what is refused ------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("kind", "why"),
    [
        ("none", "peer did not return a certificate"),
        ("stranger", "certificate verify failed"),
        ("expired", "certificate verify failed: certificate has expired"),
        ("early", "certificate verify failed: certificate is not yet valid"),
        ("old", "unsupported protocol"),
        ("long", "the subject of the client's certificate is longer than 8192 bytes"),
    ],
)
async def test_wrong_certificates_are_refused(
    bench, authority, ann, tmp_path_factory, caplog, kind, why
):
    context = {
        "none": lambda: authority.client(),
        "stranger": lambda: authority.client(Authority(tmp_path_factory.mktemp("b")).issue()),
        "expired": lambda: authority.client(authority.issue(begins=-9, ends=-2)),
        "early": lambda: authority.client(authority.issue(begins=2, ends=9)),
        "old": lambda: old_client(authority, ann),
        "long": lambda: authority.client(authority.issue(",".join(["O=" + 60 * "x"] * 140))),
    }[kind]()

    async with bench() as server:
        await server.refuses(context)
        assert server.is_empty()
    (said,) = [each for each in caplog.messages if "TLS" in each]
    assert said.startswith("TLS handshake with 127.0.0.1:") and why in said


def old_client(authority, issued):
    context = authority.client(issued)
    with warnings.catch_warnings(action="ignore"):
        context.minimum_version = ssl.TLSVersion.TLSv1
        context.maximum_version = ssl.TLSVersion.TLSv1_1
    context.set_ciphers("ALL:@SECLEVEL=0")
    return context


async def test_a_plain_client_is_refused(bench, caplog):
    async with bench() as server:
        reader, writer = await server.connect_raw()
        writer.write(b"ruok")
        await reader.read()
        await gone(server)
        assert server.server.metrics.handshakes_failed == 1
    assert "the client does not use TLS" in caplog.text


async def gone(server):
    """Wait until the server has forgotten the connection."""
    await until(server.is_empty)


async def until(condition):
    """Poll a condition in each turn of the event loop, since no event reports it."""
    while not condition():  # noqa: ASYNC110
        await asyncio.sleep(0)


async def test_port_checks_are_not_logged(bench, caplog):
    async with bench() as server:
        _, writer = await server.connect_raw()
        await until(lambda: server.server.clients.entering)
        writer.close()
        await gone(server)
        assert server.server.metrics.handshakes_failed == 0
    assert "TLS handshake" not in caplog.text


@pytest.mark.parametrize("said", [b"", b"\x16\x03\x01\x02\x00\x01"], ids=["nothing", "a little"])
async def test_a_handshake_that_stops_is_closed(bench, said, caplog):
    async with bench(limits=Limits(handshake_ms=50)) as server:
        reader, writer = await server.connect_raw()
        writer.write(said)
        assert await reader.read() == b""
        await gone(server)
    assert "within 50 ms" in caplog.text


async def test_connections_count_before_their_handshake_is_done(bench):
    for limits in (Limits(connections_per_address_max=2), Limits(connections_max=2)):
        async with bench(limits=limits) as server:
            waiting = [await server.connect_raw() for _ in range(2)]
            refused, _ = await server.connect_raw()
            assert await is_cut(refused)
            assert server.server.metrics.connections_rejected == 1
            for _, writer in waiting:
                writer.close()
            await gone(server)


async def test_handshakes_at_a_time_are_bounded(bench, authority, ann):
    async with bench(limits=Limits(tls_handshakes_max=1)) as server:
        tls_ports = server.server.tls_ports
        assert tls_ports is not None
        _, writer = await server.connect_raw()
        writer.write(b"\x16")
        await until(lambda: tls_ports.handshakes)
        with pytest.raises(OSError):  # noqa: PT011 - the server closes
            await server.dial(authority.client(ann))
        assert server.server.metrics.handshakes_exceeded == 1
        writer.close()
        await gone(server)
        await server.dial(authority.client(ann))
        await server.core.until_called("up", 1)


async def test_random_bytes_end_only_their_connection(bench, authority, ann):
    dice = random.Random(7)

    async with bench() as server:
        for round_ in range(100):
            _, writer = await server.connect_raw()
            head = b"\x16\x03\x01" if round_ % 2 else b""
            writer.write(head + dice.randbytes(dice.randrange(1, 2000)))
            writer.close()
        await gone(server)
        assert not server.server.driver.stopped
        reader, writer = await server.dial(authority.client(ann))
        writer.write(b"x")
        assert await reader.readexactly(1) == b"x"


async def test_damaged_records_close_the_connection(bench, authority, ann, caplog):
    async with bench() as server:
        _, writer = await server.dial(authority.client(ann))
        await server.core.until_called("up", 1)
        below = writer.get_extra_info("socket")
        os.write(below.fileno(), b"\x17\x03\x03\x00\x20" + bytes(32))
        await server.core.until_called("down", 1)
        await gone(server)
    assert "closing 127.0.0.1:" in caplog.text


@pytest.mark.parametrize("notifies", [False, True])
async def test_clients_that_leave_together_are_closed_in_passes(bench, authority, ann, notifies):
    context, count = authority.client(ann), 3 * CLOSES_PER_PASS
    async with bench(limits=Limits(connections_per_address_max=0)) as server:
        opened = [await asyncio.to_thread(open_by_hand, server, context) for _ in range(count)]
        await server.core.until_called("up", count)
        for each in opened:
            if notifies:
                each.setblocking(False)
                with suppress(ssl.SSLWantReadError):
                    each.unwrap()
            each.shutdown(socket.SHUT_WR)
        assert max(await count_closes(server)) == CLOSES_PER_PASS
        assert server.server.metrics.connections_lost == count
        for each in opened:
            each.close()


# --- sessions of TLS 1.2 --------------------------------------------------------------------


def older(authority, issued):
    context = authority.client(issued)
    context.maximum_version = ssl.TLSVersion.TLSv1_2
    return context


def open_by_hand(server, context, session=None):
    """Connect and perhaps resume a session, which asyncio cannot do.  Blocks."""
    opened = socket.create_connection(("127.0.0.1", server.server.address.port), LIMIT_S)
    return context.wrap_socket(opened, session=session)


@pytest.mark.parametrize("tickets", [True, False])
async def test_a_session_is_not_resumed_after_its_certificate_expired(
    bench, authority, ann, monkeypatch, caplog, tickets
):
    """OpenSSL asks for no certificate then, and does not check the old one again."""
    context = older(authority, ann)
    context.options |= 0 if tickets else ssl.OP_NO_TICKET

    async with bench() as server:
        first = await asyncio.to_thread(open_by_hand, server, context)
        second = await asyncio.to_thread(open_by_hand, server, context, first.session)
        assert second.session_reused
        await server.core.until_called("up", 2)
        assert [call[3:] for call in server.core.calls if call[0] == "up"] == 2 * [("CN=ann",)]
        monkeypatch.setattr(secure, "now", lambda: datetime.now(UTC) + 40 * DAY)
        third = await asyncio.to_thread(open_by_hand, server, context, first.session)
        assert third.session_reused
        assert await asyncio.to_thread(third.recv, 1) == b""
        assert server.core.names().count("up") == 2
        for each in (first, second, third):
            each.close()
    assert "the client resumes a session whose certificate has expired" in caplog.text


@pytest.mark.skipif(
    sys.version_info >= (3, 13, 1) or (3, 12, 7) <= sys.version_info < (3, 13),
    reason="this Python makes OpenSSL keep closed sessions: see the page on TLS",
)
@pytest.mark.parametrize("tickets", [True, False])
@pytest.mark.parametrize("server_ends", [True, False])
async def test_openssl_keeps_no_closed_sessions(bench, authority, ann, server_ends, tickets):
    """OpenSSL would keep 20480 sessions of some kilobytes each for two hours."""
    context = older(authority, ann)
    context.options |= 0 if tickets else ssl.OP_NO_TICKET

    async with bench() as server:
        tls_ports = server.server.tls_ports
        kept = tls_ports.certificates.context.session_stats
        for _ in range(3):
            opened = await asyncio.to_thread(open_by_hand, server, context)
            assert kept()["number"] == 1
            if server_ends:
                opened.sendall(b"4ruok")
                answer = await asyncio.to_thread(opened.makefile("rb").read)
                assert answer == REFUSED
            else:
                await asyncio.to_thread(say_the_end, opened)
            await gone(server)
            opened.close()
            await until(lambda: kept()["number"] == 0)


def say_the_end(opened):
    with suppress(OSError):  # the server's answer does not matter
        opened.unwrap()


# --- one port for both ------------------------------------------------------------------------


async def test_one_port_takes_plain_and_tls_connections(bench, authority, ann):
    async with bench(unified=True) as server:
        plain = await server.connect_raw()
        secure = await server.dial(authority.client(ann))
        for reader, writer in (secure, plain):
            for asked in (b"x1", b"x" * MEGABYTE):
                writer.write(asked)
                assert await reader.readexactly(len(asked)) == asked
        ups = [call[3:] for call in server.core.calls if call[0] == "up"]
        assert ups == [("CN=ann",), ()]
        for _, writer in (secure, plain):
            writer.close()
        await server.core.until_called("down", 2)
        assert server.is_empty()


async def test_a_silent_connection_on_a_unified_port_is_closed(bench):
    async with bench(unified=True, limits=Limits(tls_detection_ms=50)) as server:
        reader, _ = await server.connect_raw()
        assert await reader.read() == b""
        await gone(server)
