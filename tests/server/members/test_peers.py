"""Learner links on loopback sockets: which of them the core hears of, and when they end."""

import asyncio
import logging
import socket
from contextlib import asynccontextmanager

import attrs
import pytest

from zkpy.admin.metrics import Metrics
from zkpy.base.limits import Limits
from zkpy.config import parse_server
from zkpy.server.members import links as peers_module
from zkpy.server.members.addresses import Directory
from zkpy.server.members.links import Peers
from zkpy.server.sockets import bind_everywhere
from zkpy.wire.link import PeerConnection
from zkpy.wire.peer import (
    NO_CLUSTER,
    PROTOCOL_VERSION,
    FollowerInfo,
    Hello,
    LeaderInfo,
    ReplicaMessage,
    encode_message,
)

INFO = FollowerInfo(3, 0, NO_CLUSTER)


class Recorder:
    """Records the calls that the core would get."""

    def __init__(self):
        self.calls = []
        self.changed = asyncio.Event()
        self.halted = None
        self.metrics = Metrics()

    def _note(self, call):
        self.calls.append(call)
        self.changed.set()

    def link_up(self, sid):
        self._note(("up", sid))

    def link_down(self, sid):
        self._note(("down", sid))

    def receive_peer(self, sid, messages):
        self._note((sid, messages))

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


@asynccontextmanager
async def scene(listening=(1, 2), **limits):
    """Servers 1 and 2 of a configuration that has three."""
    sockets = {n: bind_everywhere("127.0.0.1", 0, socket.SOCK_STREAM) for n in (1, 2, 3)}
    ports = {n: int(opened[0].getsockname()[1]) for n, opened in sockets.items()}
    members = {n: Member(n, ports, Limits(**limits)) for n in (1, 2)}
    for n in listening:
        await members[n].peers.listen(sockets[n])
    it = Scene(members, ports, sockets)
    try:
        yield it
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
        none = (socket.AF_APPLETALK, ("192.0.2.1", 1))
        learner.peers.directory.quorum = lambda sid: (none, *places)
        learner.dial(2)
        await learner.inputs.until(("up", 2))
    assert "cannot connect to 192.0.2.1" in caplog.text


async def test_a_link_is_kept_only_if_the_core_asked_for_it():
    """Otherwise two members could each take the other for the leader."""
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
