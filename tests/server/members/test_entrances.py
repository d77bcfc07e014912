"""Connections during their TLS handshake or login: how many may wait, and how they end."""

import asyncio
import struct
from unittest.mock import AsyncMock, Mock

import pytest

from tests.server.fakes import until
from tests.server.members.test_connections import comes_up
from tests.server.members.wired import HOST, wired
from tests.server.test_driver import is_cut
from zkpy.replica.zookeeper.digest_md5 import SaslError
from zkpy.server.members import links, links_sasl, links_tls
from zkpy.server.members.links import PeerLink
from zkpy.wire.link import Side
from zkpy.wire.peer import (
    DECODERS,
    FRAME,
    NO_CLUSTER,
    PROTOCOL_VERSION,
    Hello,
    Login,
    Step,
    encode_message,
)

LOOPS = ["uvloop"]
MD5 = b"DIGEST-MD5"
HELLO = encode_message(Hello(PROTOCOL_VERSION, NO_CLUSTER, 2, 7))
both_kinds = pytest.mark.parametrize("security", ["unified", "takes-logins"])


@pytest.fixture(autouse=True)
def _few_strangers(monkeypatch):
    for module in (links, links_sasl, links_tls):
        monkeypatch.setattr(module, "STRANGERS_MAX", 2)


def login(sid=2, mechanism=MD5, step=Step.GOES_ON, token=b""):
    return encode_message(Login(sid, mechanism, step, token))


async def read_login(reader):
    length, _ = FRAME.unpack(await reader.readexactly(FRAME.size))
    return DECODERS[Login](await reader.readexactly(length - 1))


@pytest.mark.parametrize("security", ["", "tls", "logs-in"])
@pytest.mark.parametrize("why", ["stopped", "reset"])
async def test_a_connection_is_closed_that_comes_too_late_or_has_no_peer(settings, security, why):
    async with wired(settings) as it:
        peers = (await it.start(1, security)).members._peers
        peer = None if why == "reset" else ("127.0.0.1", 1)
        peers.stopped, transport = why == "stopped", Mock(get_extra_info={"peername": peer}.get)
        peers._enter(peers, PeerLink(peers, Side.LEADER)).connection_made(transport)
        assert transport.abort.called and not peers.entering and not peers.strangers


@both_kinds
async def test_few_strangers_wait_before_and_behind_the_entrance_together(settings, security):
    async with wired(settings) as it:
        one = await it.start(1, "tls unified" if security == "unified" else "logs-in")
        two, peers = await it.start(2, security), one.members._peers
        await it.connect(1, HELLO[:10])
        await until(lambda: peers.strangers)
        silent, _ = await it.connect(1)
        await until(lambda: peers.entering)
        assert await is_cut((await it.connect(1))[0])
        assert await comes_up(one, two), "they do not keep it from its leader"
        one.members.stop()
        assert await is_cut(silent)


@both_kinds
@pytest.mark.parametrize("end", ["leaves", "goes on"])
async def test_a_connection_frees_its_place_and_its_timer(settings, security, end):
    async with wired(settings) as it:
        one = await it.start(1, security)
        peers, (_, writer) = one.members._peers, await it.connect(1)
        await until(lambda: peers.entering)
        (entering,) = peers.entering
        timer = (entering if security == "unified" else entering.get_protocol())._timer
        if end == "leaves":
            writer.close()
        else:
            writer.write(HELLO)
            await one.until(("up", 2))
        await until(lambda: not peers.entering)
        assert timer.cancelled()


@pytest.mark.parametrize("security", ["tls", "logs-in"])
@pytest.mark.parametrize("end", ["given up", "closed"])
async def test_an_attempt_at_a_silent_server_ends_with_either_side(settings, security, end):
    async with wired(settings) as it:
        peers, accepted = (await it.start(1, security)).members._peers, asyncio.Queue()
        serve = lambda *ends: accepted.put_nowait(ends)  # noqa: E731
        async with await asyncio.start_server(serve, sock=it.ports[2].quorum[0]):
            attempt = asyncio.create_task(peers.connect(PeerLink(peers, Side.LEARNER, 2)))
            reader, writer = await accepted.get()
            await reader.read(5000)
            if end == "given up":
                for _ in range(5):
                    await asyncio.sleep(0)
                attempt.cancel()
                assert await is_cut(reader)
            writer.close()
            await asyncio.wait([attempt])
        assert attempt.cancelled() or attempt.result() is False
        await until(lambda: not peers.entering)


@pytest.mark.parametrize("security", ["tls", "logs-in"])
async def test_a_link_that_is_up_has_left_the_entrance_and_its_deadline(settings, security):
    async with wired(settings) as it:
        one, two = [await it.start(n, security) for n in (1, 2)]
        assert await comes_up(one, two)
        assert not one.members._peers.entering and not two.members._peers.entering


async def test_a_login_that_stops_is_closed(settings, monkeypatch, caplog):
    monkeypatch.setattr(links_sasl, "GREETING_S", 0.01)
    async with wired(settings) as it:
        await it.start(1, "needs-login")
        assert await is_cut((await it.connect(1))[0])
    assert f"closing a link with {HOST}: no login in 0.01 s" in caplog.text


async def test_a_login_may_come_in_pieces_and_the_greeting_right_behind_it(settings):
    async with wired(settings) as it:
        one, two = await it.start(1, "needs-login"), it.build(2, "logs-in")
        attempt, _ = await two.mechanism.begin(1, HOST)
        reader, writer = await it.connect(1)
        await until(lambda: one.members._peers.entering)
        (transport,) = one.members._peers.entering
        for byte in login():
            transport.get_protocol().data_received(bytes([byte]))
        challenge = await read_login(reader)
        writer.write(login(token=attempt.respond(challenge.token)) + HELLO)
        assert (await read_login(reader)).step == Step.DONE
        await one.until(("up", 2))
        assert one.members._peers.up[2].is_authenticated


TOO_LONG = struct.pack(">I", links_sasl.LOGIN_BYTES_MAX + 1) + login()[4:]


@pytest.mark.parametrize(
    ("said", "why"),
    [
        (login(sid=1), "another server.1 runs there"),
        (login(mechanism=b"GSSAPI"), "it uses GSSAPI, and this server DIGEST-MD5"),
        (TOO_LONG, "it does not log in"),
        (struct.pack(">I", 2) + login()[4:6], f"refusing a link with {HOST}: "),
        (b"GET / HTTP/1.0\r\n\r\n", "an HTTP client"),
    ],
    ids=["the own id", "another mechanism", "too long", "malformed", "HTTP"],
)
async def test_a_login_that_cannot_succeed_is_refused_at_once(settings, caplog, said, why):
    async with wired(settings) as it:
        one = await it.start(1, "needs-login")
        reader, _ = await it.connect(1, said)
        assert (await read_login(reader)).step == Step.REFUSED and await is_cut(reader)
        assert why in caplog.text and one.calls == []


async def test_the_longest_login_is_read(settings):
    size = links_sasl.LOGIN_BYTES_MAX + 4
    room = 2 * size - len(login(token=bytes(size)))
    async with wired(settings) as it:
        await it.start(1, "needs-login")
        reader, _ = await it.connect(1, login(token=bytes(room)))
        assert (await read_login(reader)).step == Step.GOES_ON


@pytest.mark.parametrize(
    ("said", "why"),
    [
        (login(sid=3), "server 3 answers at its address"),
        (login(mechanism=b"GSSAPI", step=Step.REFUSED), "it uses GSSAPI"),
        (login(step=Step.DONE) + HELLO, "does not know the password"),
    ],
    ids=["another server", "another mechanism", "no proof"],
)
async def test_a_leader_has_to_prove_that_it_is_the_member(settings, said, why):
    async def serve(reader, writer):
        await read_login(reader)
        writer.write(said)
        await is_cut(reader)
        writer.close()

    async with wired(settings) as it:
        one = await it.start(1, "logs-in")
        one.dial, peers = 2, one.members._peers
        async with await asyncio.start_server(serve, sock=it.ports[2].quorum[0]):
            link = PeerLink(peers, Side.LEARNER, 2)
            assert not await peers.connect(link)
        assert why in link.failure and one.calls == []


async def test_a_member_without_a_ticket_does_not_link_without_a_login(settings):
    async with wired(settings) as it:
        one, two = [await it.start(n, "logs-in") for n in (1, 2)]
        one.mechanism.begin = AsyncMock(side_effect=SaslError("the KDC is down"))
        one.dial, peers = 2, one.members._peers
        link = PeerLink(peers, Side.LEARNER, 2)
        assert await peers.connect(link) is False
        assert link.failure == "the KDC is down" and two.calls == []


async def test_a_member_that_takes_the_login_again_can_be_followed_again(settings):
    async with wired(settings) as it:
        one, two = [await it.start(n, "logs-in") for n in (1, 2)]
        one.members._keyring.note_login(2, refused=True)
        assert await comes_up(one, two) and one.members._keyring.can_follow(2)


async def test_a_refused_certificate_is_the_reason_of_the_failure(settings, caplog):
    async with wired(settings) as it:
        one, _ = await it.start(1, "tls"), await it.start(2, "tls other-certificate")
        link = PeerLink(peers := one.members._peers, Side.LEARNER, 2)
        assert not await peers.connect(link)
    assert link.failure == "TLS: its certificate (zk9) names no host of server 2"
    assert f"cannot link with server 2 ({HOST}) over TLS" in caplog.text


async def test_both_ends_log_a_certificate_that_the_leader_refuses(settings, caplog):
    """With TLS 1.3, the learner hears of that after its handshake."""
    async with wired(settings) as it:
        one, two = await it.start(1, "tls foreign-certificate"), await it.start(2, "tls")
        assert not await comes_up(one, two)
        await until(lambda: len(caplog.messages) >= 2)
    assert any(each.startswith(f"cannot link with {HOST} over TLS") for each in caplog.messages)
