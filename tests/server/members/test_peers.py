"""Learner links on loopback sockets: which of them the core hears of, and when they end."""

import asyncio
import logging
import socket
from contextlib import asynccontextmanager
from unittest.mock import AsyncMock, Mock

import attrs
import pytest

from tests.server.fakes import until
from tests.server.test_driver import is_cut
from zkpy.admin.metrics import Metrics
from zkpy.base.limits import Limits
from zkpy.config import parse_server
from zkpy.server.members import links as peers_module
from zkpy.server.members.addresses import Directory
from zkpy.server.members.links import PeerLink, Peers
from zkpy.server.sockets import bind_everywhere
from zkpy.wire.link import PeerConnection, Side
from zkpy.wire.peer import (
    NO_CLUSTER,
    PROTOCOL_VERSION,
    FollowerInfo,
    Hello,
    LeaderInfo,
    ReplicaMessage,
    VotesHello,
    encode_message,
)

INFO = FollowerInfo(3, 0, NO_CLUSTER)


class Recorder:
    """Records the calls that the core would get."""

    def __init__(self):
        self.calls = []
        self.changed = asyncio.Event()
        self.halted = None
        self.heard = asyncio.Queue()
        self.metrics = Metrics()

    def _note(self, call):
        self.calls.append(call)
        self.changed.set()

    def link_up(self, sid, version):
        self._note(("up", sid))

    def link_down(self, sid):
        self._note(("down", sid))

    def receive_peer(self, sid, messages):
        self._note((sid, messages))

    def hear_peer(self, sid):
        self.heard.put_nowait(sid)

    def halt(self, why):
        self.halted = why

    async def until(self, *calls):
        """Wait until exactly these calls were made."""
        while len(self.calls) < len(calls):
            self.changed.clear()
            await self.changed.wait()
        assert self.calls == list(calls)


class Member:
    """One `Peers` with its socket; `target` is what its core wants to dial."""

    def __init__(self, number, ports, limits):
        specs = [parse_server(n, f"127.0.0.1:{port}:{port ^ 1}") for n, port in ports.items()]
        self.inputs = Recorder()
        self.target = None
        self.hello = Hello(PROTOCOL_VERSION, NO_CLUSTER, number, 7)
        self.peers = Peers(
            self.inputs,
            Directory(specs, number),
            limits,
            dial=lambda: self.target,
            greeting=lambda: self.hello,
        )

    def dial(self, target):
        self.target = target
        self.peers.keep()


@attrs.define
class Scene:
    members: dict[int, Member]
    ports: dict[int, int]
    sockets: dict[int, list[socket.socket]]
    writers: list[asyncio.StreamWriter] = attrs.Factory(list)

    async def knock(self, hello, to=1):
        """Connect as a learner does, without a `Peers`."""
        reader, writer = await asyncio.open_connection("127.0.0.1", self.ports[to])
        self.writers.append(writer)
        if hello is not None:
            writer.write(encode_message(hello))
        return reader, writer


def note_bugs():
    """Return a list for the exceptions of callbacks, which the event loop would only log."""
    bugs = []

    def note(loop, context):
        if "exception" in context and "future" not in context:  # or it is another test's garbage
            bugs.append(context["exception"])

    asyncio.get_running_loop().set_exception_handler(note)
    return bugs


@asynccontextmanager
async def scene(listening=(1, 2), **limits):
    """Servers 1 and 2 of a configuration that has three."""
    sockets = {n: bind_everywhere("127.0.0.1", 0, socket.SOCK_STREAM) for n in (1, 2, 3)}
    ports = {n: int(opened[0].getsockname()[1]) for n, opened in sockets.items()}
    members = {n: Member(n, ports, Limits(**limits)) for n in (1, 2)}
    for n in listening:
        await members[n].peers.listen(sockets[n])
    it, bugs = Scene(members, ports, sockets), note_bugs()
    try:
        yield it
        assert bugs == []
    finally:
        for writer in it.writers:
            writer.close()
        for member in members.values():
            member.peers.stop()
            assert member.inputs.halted is None
        for opened in sockets.values():
            opened[0].close()


async def test_link_carries_messages_both_ways_in_one_write_each():
    async with scene() as it:
        learner, leader = it.members[1], it.members[2]
        learner.dial(2)
        await learner.inputs.until(("up", 2))
        await leader.inputs.until(("up", 1))
        learner.peers.send([(2, INFO), (3, INFO), (2, INFO)])
        await leader.inputs.until(("up", 1), (1, [INFO, INFO]))
        info = LeaderInfo(4, bytes(16), True)
        leader.peers.send([(1, info)])
        await learner.inputs.until(("up", 2), (2, [info]))


async def test_the_core_hears_of_a_part_of_a_message_in_both_directions():
    async with scene() as it:
        await check_parts_are_heard(it, lambda link: link.write(encode_message(INFO)[:-1]))


async def test_the_core_hears_of_parts_only_once_in_a_while(monkeypatch):
    async with scene() as it:
        it.members[1].dial(2)
        leader = it.members[2]
        await leader.inputs.until(("up", 1))
        heard = leader.inputs.heard = asyncio.Queue()
        pause_ms = peers_module.HEAR_MS
        now = peers_module.monotonic_ms()
        monkeypatch.setattr(peers_module, "monotonic_ms", lambda: now)
        counts = []
        for step_ms in (pause_ms, pause_ms - 1, 1):
            now += step_ms
            leader.peers.up[1].hear_bytes()
            counts.append(heard.qsize())
        assert counts == [1, 1, 2]


async def check_parts_are_heard(it, send_part):
    it.members[1].dial(2)
    await it.members[1].inputs.until(("up", 2))
    await it.members[2].inputs.until(("up", 1))
    for sender, receiver in (1, 2), (2, 1):
        heard = it.members[receiver].inputs.heard = asyncio.Queue()
        it.members[receiver].peers.up[sender]._heard_ms = 0  # the greeting was a moment ago
        send_part(it.members[sender].peers.up[receiver])
        assert await heard.get() == sender


async def test_link_that_the_core_closes_is_dialled_again():
    async with scene() as it:
        learner, leader = it.members[1], it.members[2]
        learner.dial(2)
        await leader.inputs.until(("up", 1))
        leader.peers.close(1)
        assert leader.inputs.calls == [("up", 1), ("down", 1)]
        await learner.inputs.until(("up", 2), ("down", 2), ("up", 2))
        await leader.inputs.until(("up", 1), ("down", 1), ("up", 1))
        learner.dial(None)
        learner.peers.close(2)
        await leader.inputs.until(("up", 1), ("down", 1), ("up", 1), ("down", 1))
        assert learner.inputs.calls[3:] == [("down", 2)]


async def test_a_leader_is_dialled_until_it_listens():
    async with scene(listening=(1,)) as it:
        learner, leader = it.members[1], it.members[2]
        refused = asyncio.Event()
        learner.peers.directory.look_again = refused.set
        learner.dial(2)
        await refused.wait()
        await leader.peers.listen(it.sockets[2])
        await learner.inputs.until(("up", 2))


async def test_an_address_that_allows_no_socket_is_skipped(caplog):
    """The kernel has no IPv6, or no descriptor is left: the other addresses are tried."""
    async with scene() as it:
        learner = it.members[1]
        places = learner.peers.directory.quorum(2)
        none = (socket.AF_APPLETALK, ("127.0.0.9", 1))
        learner.peers.directory.quorum = lambda sid: (none, *places)
        learner.dial(2)
        await learner.inputs.until(("up", 2))
    assert "cannot connect to 127.0.0.9" in caplog.text


async def test_a_link_is_kept_only_if_the_core_asked_for_it(monkeypatch):
    """Otherwise two members could each take the other for the leader."""
    monkeypatch.setattr(peers_module, "GREETING_S", 60)
    async with scene() as it:
        one, two = it.members[1], it.members[2]
        two.target = 1  # before it dials
        one.dial(2)
        reader, _ = await it.knock(Hello(PROTOCOL_VERSION, NO_CLUSTER, 1, 7), to=2)
        await reader.readexactly(len(encode_message(two.hello)))
        assert await reader.read() == b""
        assert two.inputs.calls == []
        two.target = None
        await two.inputs.until(("up", 1))
        assert one.inputs.calls[-1] == ("up", 2)


async def test_newest_link_of_a_server_wins():
    async with scene() as it:
        inputs = it.members[1].inputs
        first, _ = await it.knock(Hello(PROTOCOL_VERSION, NO_CLUSTER, 3, 7))
        await inputs.until(("up", 3))
        _, second = await it.knock(Hello(PROTOCOL_VERSION, NO_CLUSTER, 3, 8))
        await inputs.until(("up", 3), ("down", 3), ("up", 3))
        assert (await first.read())[4:5] == b"\x01"
        second.write(encode_message(INFO))
        await inputs.until(("up", 3), ("down", 3), ("up", 3), (3, [INFO]))
        second.close()
        await inputs.until(("up", 3), ("down", 3), ("up", 3), (3, [INFO]), ("down", 3))


STRANGERS = {
    "no such server": (
        encode_message(Hello(PROTOCOL_VERSION, NO_CLUSTER, 9, 7)),
        "server 9 is not in the configuration",
    ),
    "our own id": (
        encode_message(Hello(PROTOCOL_VERSION, NO_CLUSTER, 1, 7)),
        "is myid right on both machines?",
    ),
    "another version": (encode_message(Hello(1, NO_CLUSTER, 3, 7)), "protocol version 1"),
    "no Hello": (encode_message(INFO), "the leader received FollowerInfo, expected Hello"),
    "garbage": (b"GET / HTTP/1.0\r\n\r\n", "not the greeting of a zkpy server: an HTTP client"),
}


@pytest.mark.parametrize("name", STRANGERS)
async def test_strangers_are_refused(caplog, name):
    data, text = STRANGERS[name]

    async with scene() as it:
        reader, writer = await it.knock(None)
        writer.write(data)
        with pytest.raises((asyncio.IncompleteReadError, ConnectionResetError)):
            await reader.readexactly(1000)
        assert it.members[1].inputs.calls == []
        assert it.members[1].peers.strangers == {}
    assert text in caplog.text


@pytest.mark.patches
async def test_a_strangers_messages_are_not_read(monkeypatch):
    read = []
    plain = PeerConnection.receive_data

    def receive_data(self, data):
        read.append(data)
        return plain(self, data)

    async with scene() as it:
        monkeypatch.setattr(PeerConnection, "receive_data", receive_data)
        for sid in (9, 3):
            reader, writer = await it.knock(None)
            writer.write(
                encode_message(Hello(PROTOCOL_VERSION, NO_CLUSTER, sid, 7)) + encode_message(INFO)
            )
            if sid == 9:
                with pytest.raises((asyncio.IncompleteReadError, ConnectionResetError)):
                    await reader.readexactly(1000)
                assert read == []
        await it.members[1].inputs.until(("up", 3), (3, [INFO]))
        assert read == [b""]


async def test_garbage_ends_an_established_link():
    async with scene() as it:
        _, writer = await it.knock(Hello(PROTOCOL_VERSION, NO_CLUSTER, 3, 7))
        await it.members[1].inputs.until(("up", 3))
        writer.write(b"\0\0\0\2\x07x")  # SnapChunk, which no learner sends
        await it.members[1].inputs.until(("up", 3), ("down", 3))


async def test_a_dialled_server_must_have_the_expected_id(caplog):
    async with scene() as it:
        it.members[2].hello = Hello(PROTOCOL_VERSION, NO_CLUSTER, 3, 7)
        it.members[1].dial(2)
        await it.members[2].inputs.until(("up", 1))
        await it.members[2].inputs.until(("up", 1), ("down", 1))
        assert it.members[1].inputs.calls == []
    assert "server 3 answers at the address of server 2" in caplog.text


@pytest.mark.parametrize("dials", [False, True], ids=["accepted", "dialled"])
async def test_a_link_without_a_greeting_is_closed(caplog, monkeypatch, dials):
    """Without this, a learner could wait for its leader for ever."""
    monkeypatch.setattr(peers_module, "GREETING_S", 0.05)

    async with scene(listening=(1,)) as it:
        if dials:
            it.sockets[2][0].listen()  # the kernel accepts, and no greeting follows
            it.members[1].dial(2)
            while "no greeting in" not in caplog.text:  # noqa: ASYNC110
                await asyncio.sleep(0)
        else:
            reader, _ = await it.knock(None)
            await reader.readexactly(len(encode_message(it.members[1].hello)))
            assert await reader.read() == b""
        assert it.members[1].inputs.calls == []


async def test_a_member_that_does_not_read_is_dropped(caplog):
    caplog.set_level(logging.WARNING)
    async with scene(output_bytes_max=1 << 20) as it:
        one = it.members[1]
        await it.knock(Hello(PROTOCOL_VERSION, NO_CLUSTER, 3, 7))
        await one.inputs.until(("up", 3))
        info = LeaderInfo(4, bytes(1 << 20), True)
        while ("down", 3) not in one.inputs.calls:
            one.peers.send([(3, info)])
            await asyncio.sleep(0)
        assert one.inputs.calls == [("up", 3), ("down", 3)]
    assert "closing the link with server 3 (127.0.0.1)" in caplog.text


async def test_a_leader_can_be_held():
    async with scene() as it:
        leader, learner = it.members[1], it.members[2]
        learner.dial(1)
        await leader.inputs.until(("up", 2))
        await learner.inputs.until(("up", 1))
        learner.peers.hold_leader(True)
        info = LeaderInfo(4, bytes(16), True)
        leader.peers.send([(2, info)])
        await it.knock(Hello(PROTOCOL_VERSION, NO_CLUSTER, 3, 7))
        await leader.inputs.until(("up", 2), ("up", 3))  # the message would be there by now
        assert learner.inputs.calls == [("up", 1)]
        learner.peers.hold_leader(False)
        await learner.inputs.until(("up", 1), (1, [info]))


@pytest.mark.patches
@pytest.mark.parametrize("held", [False, True])
async def test_a_slow_large_read_is_the_last_one_of_its_loop_turn(monkeypatch, held):
    monkeypatch.setattr(peers_module, "SLOW_READ_NS", 0)
    async with scene() as it:
        learner = it.members[1]
        learner.dial(2)
        await learner.inputs.until(("up", 2))
        link = learner.peers.up[2]
        link.data_received(encode_message(ReplicaMessage(bytes(peers_module.LARGE_READ_BYTES))))
        assert not link._transport.is_reading()
        if held:
            learner.peers.hold_leader(True)
        await asyncio.sleep(0)
        assert link._transport.is_reading() is not held


async def test_a_message_for_several_links_reaches_each():
    async with scene() as it:
        links = [await it.knock(Hello(PROTOCOL_VERSION, NO_CLUSTER, sid, 7)) for sid in (2, 3)]
        one = it.members[1]
        await one.inputs.until(("up", 2), ("up", 3))
        info = LeaderInfo(4, bytes(16), True)
        one.peers.send([(2, info), (3, info)])
        want = encode_message(one.hello) + encode_message(info)
        for reader, _ in links:
            assert await reader.readexactly(len(want)) == want


@pytest.mark.parametrize(("incarnations", "count"), [((7, 7, 8, 8, 9), 0), ((7, 8, 7, 8, 7), 1)])
async def test_two_servers_with_one_id_are_told_from_restarts(incarnations, count, caplog):
    async with scene() as it:
        calls = []
        for each in incarnations:
            await it.knock(Hello(PROTOCOL_VERSION, NO_CLUSTER, 3, each))
            calls += [("down", 3), ("up", 3)]
            await it.members[1].inputs.until(*calls[1:])
    assert caplog.text.count("two servers have the id 3, at 127.0.0.1") == count


def hello(sid, incarnation=7):
    return Hello(PROTOCOL_VERSION, NO_CLUSTER, sid, incarnation)


async def test_a_joiner_that_is_started_twice_is_not_remembered(caplog):
    """Any stranger can claim to be one, with any id."""
    async with scene() as it:
        one = it.members[1]
        one.peers.directory.admits_joiners = True
        for count, each in enumerate((7, 8, 7)):
            await it.knock(hello(9, each))
            await until(lambda count=count: len(one.inputs.calls) > 2 * count)
    assert caplog.messages == []


async def test_a_leader_is_dialled_ever_more_slowly_until_a_link_comes_up(pauses):
    async with scene(listening=(1,)) as it:
        learner, leader = it.members[1], it.members[2]
        learner.dial(2)
        await until(lambda: len(pauses) > 6)
        assert pauses[:7] == [0.05, 0.1, 0.2, 0.4, 0.8, 1, 1]
        await leader.peers.listen(it.sockets[2])
        await learner.inputs.until(("up", 2))
        learner.peers.send([(2, INFO)])
        await leader.inputs.until(("up", 1), (1, [INFO]))
        assert pauses[-1] == 1, "a link that is up is not dialled again"
        pauses.clear()
        leader.peers.close(1)
        await learner.inputs.until(("up", 2), ("down", 2), ("up", 2))
        assert pauses == [0.05]


async def test_an_attempt_ends_when_the_core_names_another_leader_and_only_then(monkeypatch):
    monkeypatch.setattr(peers_module, "GREETING_S", 60)
    async with scene(listening=(1, 2)) as it:
        learner, loop, (silent,) = it.members[1], asyncio.get_running_loop(), it.sockets[3]
        silent.listen()
        learner.dial(3)
        with (await loop.sock_accept(silent))[0] as accepted:
            assert await loop.sock_recv(accepted, 100) == encode_message(learner.hello)
            assert not learner.peers.strangers
            learner.dial(3)
            for _ in range(3):
                await asyncio.sleep(0)
            await loop.sock_sendall(accepted, encode_message(hello(3)))
            await learner.inputs.until(("up", 3))
        with (await loop.sock_accept(silent))[0] as accepted:
            await loop.sock_recv(accepted, 100)
            learner.dial(2)
            assert await loop.sock_recv(accepted, 100) == b""
        await learner.inputs.until(("up", 3), ("down", 3), ("up", 2))
        learner.dial(None)
        learner.peers.send([(2, INFO)])  # the core closes a link that it has heard of
        await it.members[2].inputs.until(("up", 1), (1, [INFO]))


async def test_a_bug_in_the_dialling_stops_the_server(caplog):
    async with scene() as it:
        one = it.members[1]
        one.peers.directory.quorum = None
        one.dial(2)
        await until(lambda: one.inputs.halted)
        one.inputs.halted = None
    assert "internal error while connecting to a member" in caplog.text


async def test_failed_attempts_leave_no_socket_open(monkeypatch):
    opened, plain = [], socket.socket
    async with scene(listening=(1,)) as it:
        peers = it.members[1].peers
        monkeypatch.setattr(
            socket, "socket", lambda *kind: opened.append(plain(*kind)) or opened[-1]
        )
        assert await peers.connect(PeerLink(peers, Side.LEARNER, 2)) is False
        monkeypatch.undo()
        assert [(each.fileno(), each.gettimeout()) for each in opened] == [(-1, 0)]


async def test_the_reason_of_a_failed_address_is_forgotten_when_the_next_one_answers():
    async with scene() as it:
        learner, peers = it.members[1], it.members[1].peers
        places = peers.directory.quorum(3) + peers.directory.quorum(2)
        peers.directory.quorum, learner.target = lambda sid: places, 2
        link = PeerLink(peers, Side.LEARNER, 2)
        assert await peers.connect(link) and link.failure == ""


async def test_few_strangers_wait_and_a_member_dials_its_leader_meanwhile(monkeypatch):
    monkeypatch.setattr(peers_module, "GREETING_S", 60)
    monkeypatch.setattr(peers_module, "STRANGERS_MAX", 2)
    async with scene() as it:
        one = it.members[1]
        await it.knock(hello(3))
        await one.inputs.until(("up", 3))  # it is no stranger any more
        waiting = [(await it.knock(None))[0] for _ in range(2)]
        for reader in waiting:
            await reader.readexactly(len(encode_message(one.hello)))
        assert await is_cut((await it.knock(None))[0])
        one.dial(2)
        await one.inputs.until(("up", 3), ("up", 2))
        dialling = one.peers._dialling
        one.peers.stop()
        await asyncio.wait([dialling])
        assert [await is_cut(reader) for reader in waiting] == [True, True]
        await it.members[2].inputs.until(("up", 1), ("down", 1))
        assert one.inputs.calls == [("up", 3), ("up", 2)], "a core that has stopped is not told"


async def test_a_link_that_is_up_has_no_deadline_and_one_that_has_ended_no_complaint(caplog):
    async with scene() as it:
        peers = it.members[1].peers
        _, writer = await it.knock(None)
        await it.knock(None)
        await until(lambda: len(peers.strangers) == 2)
        timers = [link._deadline for link in peers.strangers]
        writer.write(encode_message(hello(3)))
        it.writers[-1].close()
        await until(lambda: peers.up and not peers.strangers)
        assert all(each.cancelled() for each in timers)


async def test_a_greeting_may_come_in_pieces_and_is_no_message_for_the_core():
    async with scene() as it:
        one = it.members[1]
        _, writer = await it.knock(None)
        traffic, data = one.inputs.metrics.members, encode_message(hello(3)) + encode_message(INFO)
        for end in range(1, len(data) + 1, 1):
            writer.write(data[end - 1 : end])
            while traffic.bytes_received < end:  # noqa: ASYNC110
                await asyncio.sleep(0)
        await one.inputs.until(("up", 3), (3, [INFO]))


async def test_a_link_for_votes_is_none_of_a_learner():
    async with scene() as it:
        reader, _ = await it.knock(VotesHello(*attrs.astuple(hello(3))))
        with pytest.raises((asyncio.IncompleteReadError, ConnectionResetError)):
            await reader.readexactly(1000)
        assert it.members[1].inputs.calls == []


async def test_the_log_names_a_member_that_breaks_the_protocol_as_such(caplog):
    async with scene() as it:
        _, writer = await it.knock(hello(3))
        await it.members[1].inputs.until(("up", 3))
        writer.write(b"GET / HTTP/1.0\r\n\r\n")
        await it.members[1].inputs.until(("up", 3), ("down", 3))
        reader, writer = await it.knock(INFO)
        await until(lambda: len(caplog.messages) == 2)
    member, stranger = caplog.messages
    assert member.startswith("closing the link with server 3 (127.0.0.1): ")
    assert "HTTP" not in member and "greeting" not in member
    assert stranger.startswith("closing the link with 127.0.0.1: not the greeting")


async def test_a_link_sends_at_once_and_ends_when_its_data_is_not_acknowledged():
    async with scene(tick_ms=100, sync_ticks=7) as it:
        it.members[1].dial(2)
        await it.members[2].inputs.until(("up", 1))
        opened = it.members[2].peers.up[1].socket
        assert opened.getsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY)
        assert opened.getsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE)
        if hasattr(socket, "TCP_USER_TIMEOUT"):
            assert opened.getsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT) == 700


@pytest.mark.parametrize(
    ("writes", "is_dropped"),
    [
        ([(0, 0, 10), (700, 10, 20)], False),
        ([(0, 0, 10), (701, 10, 20)], True),
        ([(0, 0, 10), (500, 9, 20), (1200, 20, 30)], False),
        ([(0, 0, 10), (500, 9, 20), (1201, 20, 30)], True),
        ([(0, 0, 0), (9000, 0, 10)], False),
        ([(0, 0, 10), (9000, 10, 0)], False),
        ([(0, 0, 2**20)], False),
        ([(0, 0, 2**20 + 1)], True),
    ],
)
async def test_a_member_is_dropped_if_nothing_moves_within_synclimit_or_too_much_waits(
    monkeypatch, writes, is_dropped
):
    """Each write has its time, and the bytes that wait before and after it."""
    async with scene(tick_ms=100, sync_ticks=7, output_bytes_max=2**20) as it:
        link, transport = PeerLink(it.members[1].peers, Side.LEADER), Mock()
        link.await_transport(transport)
        for now, *waiting in writes:
            monkeypatch.setattr(peers_module, "monotonic_ms", lambda now=now: now)
            transport.get_write_buffer_size.side_effect = waiting
            link.write(b"x")
        assert not transport.abort.called, "the pass may have more to send on it"
        await asyncio.sleep(0)
        assert transport.abort.called == is_dropped


@pytest.mark.parametrize(
    ("size", "took_ns", "pauses_reading"),
    [(65536, 1_000_000, True), (65535, 1_000_000, False), (65536, 999_999, False)],
)
async def test_only_a_read_that_is_large_and_slow_interrupts_the_reading(
    monkeypatch, size, took_ns, pauses_reading
):
    async with scene() as it:
        learner = it.members[1]
        learner.dial(2)
        await learner.inputs.until(("up", 2))
        link, head = learner.peers.up[2], len(encode_message(ReplicaMessage(b"")))
        monkeypatch.setattr(peers_module, "monotonic_ns", iter([5, 5 + took_ns]).__next__)
        link.data_received(encode_message(ReplicaMessage(bytes(size - head))))
        assert link._transport.is_reading() is not pauses_reading


async def test_the_core_may_hold_close_and_write_to_a_link_that_has_just_ended():
    async with scene() as it:
        learner = it.members[1]
        learner.peers.hold_leader(True)
        learner.dial(2)
        await learner.inputs.until(("up", 2))
        link = learner.peers.up[2]
        learner.dial(None)
        for _ in range(2):
            learner.peers.close(2)
            link.hold(True)
            link.hold(False)
            await link.gone.wait()
        link.write(b"x")
        assert learner.inputs.calls == [("up", 2), ("down", 2)] and link.socket is None


async def test_a_connection_that_is_reset_at_once_is_a_failed_attempt(monkeypatch):
    async with scene() as it:
        peers, reset = it.members[1].peers, AsyncMock(side_effect=ConnectionResetError)
        monkeypatch.setattr(asyncio.get_running_loop(), "create_connection", reset)
        assert await peers.connect(PeerLink(peers, Side.LEARNER, 2)) is False
        assert reset.call_args.kwargs["sock"].fileno() == -1


async def test_a_link_that_comes_up_as_its_attempt_is_given_up_is_the_cores_to_close():
    async with scene() as it:
        link, transport = PeerLink(it.members[1].peers, Side.LEARNER, 2), Mock()
        link.await_transport(transport)
        attempt = asyncio.create_task(link.settle())
        await asyncio.sleep(0)
        attempt.cancel()
        link.come_up()
        await asyncio.wait([attempt])
        assert not transport.abort.called


async def test_no_message_follows_the_end_of_a_link():
    """TLS may pass on bytes that it had decrypted already."""
    async with scene() as it:
        one = it.members[1]
        await it.knock(hello(3))
        await one.inputs.until(("up", 3))
        link = one.peers.up[3]
        one.peers.close(3)
        link.data_received(encode_message(INFO))
        assert one.inputs.calls == [("up", 3), ("down", 3)]
