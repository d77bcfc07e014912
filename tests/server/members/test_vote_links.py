"""Votes over TCP on loopback sockets: which votes count, and what is known of other members."""

import asyncio
import gc
import logging
import socket
from contextlib import ExitStack, asynccontextmanager

import attrs
import pytest

from tests.server.authority import Authority, lines_of, read_tls
from tests.server.fakes import LIMIT_S, until
from tests.server.members.test_peers import Recorder
from zkpy.base.limits import Limits
from zkpy.config import parse_server
from zkpy.config.tls import MEMBERS
from zkpy.server.certificates.contexts import Certificates
from zkpy.server.members import links, vote_links
from zkpy.server.members.addresses import JOINERS_MAX, Directory
from zkpy.server.members.links import Peers
from zkpy.server.members.links_tls import PeerSecurity
from zkpy.server.members.vote_links import ASKING_MS, CLOSED, FRESH_MS, SILENCE_MS, VoteLinks
from zkpy.server.members.votes import Votes
from zkpy.server.sockets import bind_everywhere
from zkpy.wire.peer import (
    NO_CLUSTER,
    NO_VOTE,
    OLDEST_VERSION,
    PROTOCOL_VERSION,
    Hello,
    Notification,
    Role,
)
from zkpy.wire.votes import encode_notification

HOST = "127.0.0.1"
KEY = b"k" * 32
OF_ASYNCIO = {"_SelectorSocketTransport", "TransportSocket", "socket", "method", "dict", "tuple"}
"""Each connection of asyncio's own loop is a cycle."""


@pytest.fixture(autouse=True)
def _dial_often(monkeypatch):
    monkeypatch.setattr(vote_links, "REDIAL_MIN_S", 0.01)
    monkeypatch.setattr(vote_links, "REDIAL_MAX_S", 0.1)


@pytest.fixture(name="tls", scope="module")
def make_tls(tmp_path_factory):
    authority = Authority(tmp_path_factory.mktemp("ca"))
    issued = authority.issue("CN=member", hosts=(HOST,))
    return read_tls(*lines_of(authority, issued, MEMBERS), prefix=MEMBERS)


def vote(sid, sequence=1):
    return Notification(Role.LOOKING, 0, NO_CLUSTER, sid, 7, sequence, 0, 1, sid, 0, 0)


class Member:
    """The votes of one server.  It sends no datagrams, and reads them only after `open_udp`."""

    def __init__(self, scene, number, *, knows=(1, 2), tls=None, keys=(), joiners=False):
        lines = [parse_server(n, f"{HOST}:{scene.port(n)}:{scene.deaf_port}") for n in knows]
        self.directory = Directory(lines, number, admits_joiners=joiners)
        self.hello = Hello(PROTOCOL_VERSION, NO_CLUSTER, number, 7)
        self.inputs, self.heard, self.now, self.members = Recorder(), [], 0, set(knows)
        self._scene, self._number = scene, number
        security = tls and PeerSecurity(
            Certificates(tls), self.directory, dials_tls=True, takes_plain=False
        )
        self.peers = Peers(
            self.inputs,
            self.directory,
            Limits(),
            dial=lambda: None,
            greeting=lambda: self.hello,
            enter=security and security.enter,
        )
        self.links = VoteLinks(self.peers, self.members.__contains__, lambda: self.now)
        self.votes = Votes(
            self.directory,
            self.links,
            lambda sid, said: self.heard.append(said),
            keys=keys,
            trusts_datagrams=tls is None,
        )
        scene.members.append(self)

    async def listen(self):
        await self.peers.listen([self._scene.sockets[self._number]])
        return self

    async def open_udp(self):
        """Returns a function that sends a datagram here, and returns once it is judged."""
        own, other = (bind_everywhere(HOST, 0, socket.SOCK_DGRAM)[0] for _ in range(2))
        self._scene.stack.enter_context(other)
        await self.votes.listen([own])
        taken, take = [], self.votes._take
        self.votes._take = lambda *datagram: taken.append(take(*datagram))

        async def tell(said):
            taken.clear()
            other.sendto(encode_notification(said), own.getsockname())
            await until(lambda: taken)

        return tell


@attrs.define
class Scene:
    stack: ExitStack
    deaf_port: int
    """The election port in all lines.  No member reads from it."""
    sockets: dict[int, socket.socket] = attrs.Factory(dict)
    members: list[Member] = attrs.Factory(list)

    def port(self, number):
        """It refuses connections until that member listens."""
        if number not in self.sockets:
            (opened,) = bind_everywhere(HOST, 0, socket.SOCK_STREAM)
            self.sockets[number] = self.stack.enter_context(opened)
        return self.sockets[number].getsockname()[1]


@asynccontextmanager
async def scene():
    with ExitStack() as stack:
        (deaf,) = bind_everywhere(HOST, 0, socket.SOCK_DGRAM)
        it = Scene(stack, stack.enter_context(deaf).getsockname()[1])
        try:
            async with asyncio.timeout(LIMIT_S):
                yield it
        finally:
            for member in it.members:
                member.peers.stop()
                member.votes.stop()
                assert member.inputs.halted is None and member.inputs.calls == []
            await asyncio.sleep(0)


@pytest.mark.parametrize("has_tls", [False, True])
async def test_votes_go_both_ways_without_datagrams(tls, has_tls, caplog):
    async with scene() as it:
        one, two = [await Member(it, n, tls=tls if has_tls else None).listen() for n in (1, 2)]
        one.votes.send(2, vote(1))  # before there is a link
        await until(lambda: two.heard)
        two.votes.send(1, vote(2))
        await until(lambda: one.heard)
        assert (one.heard, two.heard) == ([vote(2)], [vote(1)])
    assert caplog.messages == []


async def test_a_stale_vote_is_not_sent_when_the_link_comes_up():
    async with scene() as it:
        one, two = Member(it, 1), Member(it, 2)
        one.votes.send(2, vote(1, 1))
        one.now += vote_links.FRESH_MS + 1
        await two.listen()
        await until(lambda: 2 in one.links._dialled)
        one.votes.send(2, vote(1, 2))
        await until(lambda: two.heard)
        assert two.heard == [vote(1, 2)]


async def test_a_joiner_is_answered_on_its_own_link_and_there_are_few():
    async with scene() as it:
        one = await Member(it, 1, joiners=True).listen()
        for count, sid in enumerate(range(9, 10 + JOINERS_MAX), 1):
            joiner = Member(it, sid)
            joiner.votes.send(1, vote(sid))
            await until(lambda count=count: len(one.heard) == count)
        one.votes.send(sid, vote(1))
        await until(lambda: joiner.heard)
        assert joiner.heard[0].incarnation != 7, "a joiner could speak for a member"
        joiner.votes.send(1, attrs.evolve(vote(sid, 2), echo=joiner.heard[0].incarnation))
        await until(lambda: one.heard[-1].echo == 7)
        assert len(one.links._accepted) <= JOINERS_MAX and one.links._tasks == {}


async def test_a_link_carries_only_the_votes_of_its_own_member(caplog):
    async with scene() as it:
        one, two = Member(it, 1), await Member(it, 2, knows=(1, 2, 3)).listen()
        one.votes.send(2, vote(3))
        await until(lambda: "in the name of another server" in caplog.text)
        assert two.heard == []


async def test_the_election_key_is_needed_on_a_link_without_tls_or_login(caplog):
    async with scene() as it:
        two = await Member(it, 2, knows=(1, 2, 3), keys=[KEY]).listen()
        Member(it, 1).votes.send(2, vote(1))
        await until(lambda: "without a valid signature" in caplog.text)
        Member(it, 3, keys=[KEY]).votes.send(2, vote(3))
        await until(lambda: two.heard)
        assert two.heard == [vote(3)]


@pytest.mark.parametrize("version", [OLDEST_VERSION - 1, PROTOCOL_VERSION])
async def test_with_tls_no_datagram_counts(tls, version):
    async with scene() as it:
        one, two = Member(it, 1, tls=tls), await Member(it, 2, tls=tls).listen()
        two.hello.version = version
        tell = await one.open_udp()
        one.votes.send(2, vote(1))
        await until(lambda: two.heard or one.links.has_failed(2))
        await tell(vote(2))
        assert one.heard == []


async def test_with_tls_the_datagrams_of_a_joiner_count_for_nothing(tls, caplog):
    async with scene() as it:
        one = Member(it, 1, tls=tls, joiners=True)
        tell = await one.open_udp()
        await tell(vote(9))
        assert one.heard == [] and one.links._tasks == {} and caplog.messages == []


async def test_a_member_that_is_too_old_is_named_with_advice():
    async with scene() as it:
        one, two = Member(it, 1), await Member(it, 2).listen()
        two.hello.version = OLDEST_VERSION - 1
        one.votes.send(2, vote(1))
        await until(lambda: "stop all members, update them" in one.links.describe_failures())


async def test_a_member_that_takes_no_connections_gets_no_votes():
    """It would be elected again and again, and no learner could reach it."""
    async with scene() as it:
        one, two = await Member(it, 1).listen(), Member(it, 2)
        one.votes.send(2, vote(1))
        two.votes.send(1, vote(2))
        await until(lambda: one.links.is_one_way(2) and one.heard)
        two.votes.send(1, vote(2, 2))
        await until(lambda: one.heard[-1].sequence == 2)
        assert one.heard[-1].leader == NO_VOTE
        await two.listen()
        await until(lambda: not one.links.is_one_way(2))


async def test_a_link_to_an_earlier_process_is_replaced():
    """After a loss of power, nothing has closed it."""
    async with scene() as it:
        one, _ = [await Member(it, n).listen() for n in (1, 2)]
        one.votes.send(2, vote(1))
        await until(lambda: 2 in one.links._dialled)
        stale, again = one.links._dialled[2], Member(it, 2)
        again.hello.incarnation = 8
        again.votes.send(1, vote(2))
        await stale.gone.wait()


async def test_an_unreachable_member_is_named_with_address_and_reason(caplog):
    caplog.set_level(logging.INFO, "zkpy.server")
    async with scene() as it:
        one, two = Member(it, 1), Member(it, 2)
        one.votes.send(2, vote(1))
        await until(lambda: one.links.has_failed(2))
        said = f"server 2 at {HOST}:{it.port(2)} (connection refused)"
        assert one.links.describe_failures() == said and caplog.messages == []
        one.now += SILENCE_MS
        await until(lambda: caplog.messages)
        await two.listen()
        await until(lambda: len(caplog.messages) == 2)
        assert one.links.describe_failures() == ""
    assert caplog.messages == [f"for 10 s, cannot reach {said}", "server 2 can be reached again"]


async def test_a_member_that_does_not_admit_this_server_counts_as_unreachable(caplog):
    async with scene() as it:
        one, _ = Member(it, 1), await Member(it, 2, knows=(2, 3)).listen()
        one.votes.send(2, vote(1))
        await until(lambda: CLOSED in one.links.describe_failures())
        assert "server 1 is not in the configuration" in caplog.text


async def test_a_name_that_does_not_resolve_is_the_reason():
    async with scene() as it:
        one = Member(it, 1)
        one.directory.update([parse_server(2, "zk2.invalid:1:2")])  # no thread looks it up
        one.votes.send(2, vote(1))
        said = "server 2 at zk2.invalid:1 (its name does not resolve)"
        await until(lambda: one.links.describe_failures() == said)


async def test_a_removed_member_is_dialled_no_longer():
    async with scene() as it:
        one = Member(it, 1)
        one.votes.send(2, vote(1))
        await until(lambda: one.links.has_failed(2))
        one.members.remove(2)
        one.now += vote_links.ASKING_MS + 1
        await until(lambda: not one.links._tasks)
        assert one.links.describe_failures() == ""


@pytest.mark.parametrize("other", ["down", "silent", "without TLS", "too old", "refusing"])
async def test_attempts_to_connect_leave_no_cycles(tls, monkeypatch, other):
    """A server collects no garbage, and a member may be unreachable for weeks."""
    monkeypatch.setattr(vote_links, "REDIAL_MAX_S", 0.01)
    async with scene() as it:
        one = Member(it, 1, tls=tls)
        two = Member(it, 2, tls=None if other == "without TLS" else tls)
        if other == "silent":
            monkeypatch.setattr(links, "CONNECT_S", 0)
        elif other != "down":
            await two.listen()
        two.hello.version = OLDEST_VERSION - 1 if other == "too old" else PROTOCOL_VERSION
        if other == "refusing":
            one.hello.sid = 9
        attempts, connect = [], one.peers.connect
        one.peers.connect = lambda link: attempts.append(None) or connect(link)
        one.votes.send(2, vote(1))
        await until(lambda: len(attempts) > 2)
        gc.collect()
        gc.disable()
        try:
            await until(lambda: len(attempts) > 22)
            gc.set_debug(gc.DEBUG_SAVEALL)
            gc.collect()
            assert {type(each).__name__ for each in gc.garbage} <= OF_ASYNCIO
        finally:
            gc.set_debug(0)
            gc.garbage.clear()
            gc.enable()


async def test_a_vote_that_found_no_link_is_sent_once_and_only_while_it_is_fresh():
    async with scene() as it:
        one, two = Member(it, 1), Member(it, 2)
        one.now = 5000
        one.votes.send(2, vote(1, 1))
        one.now += FRESH_MS
        await two.listen()
        await until(lambda: two.heard)
        first = one.links._dialled[2]
        first.abort()
        await until(lambda: one.links._dialled.get(2, first) is not first)
        one.votes.send(2, vote(1, 2))
        await until(lambda: two.heard[-1].sequence == 2)
        assert len(two.heard) == 2


async def test_the_links_of_one_process_stay_and_a_newer_one_replaces_that_of_its_side():
    async with scene() as it:
        one, two = [await Member(it, n).listen() for n in (1, 2)]
        one.votes.send(2, vote(1))
        await until(lambda: two.heard)
        dialled = one.links._dialled[2]
        two.votes.send(1, vote(2))
        await until(lambda: 2 in one.links._accepted)
        accepted = one.links._accepted[2]
        two.links._tasks[1].cancel()
        Member(it, 2).votes.send(1, vote(2))
        await accepted.gone.wait()
        assert dialled.is_up and one.links._accepted[2].is_up
        opened = dialled.socket
        if hasattr(socket, "TCP_USER_TIMEOUT"):  # a dead link is noticed before the next election
            assert opened.getsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT) == 2000
        one.links.stop()
        await dialled.gone.wait()
        await until(lambda: not one.links._accepted and one.links._tasks[2].done())


async def test_joiners_take_no_link_from_a_member(monkeypatch):
    monkeypatch.setattr(vote_links, "JOINERS_MAX", 2)
    async with scene() as it:
        one = await Member(it, 1, joiners=True).listen()
        for count, sid in enumerate((2, 9, 10, 11), 1):
            Member(it, sid).votes.send(1, vote(sid))
            await until(lambda count=count: len(one.heard) == count)
        assert len(one.links._accepted) == 3 and 2 in one.links._accepted
        one.votes.send(11, vote(1))
        assert one.links._last == {}, "any number of joiners may come"


async def test_a_member_that_connects_after_a_failed_attempt_is_not_taken_for_one_way(monkeypatch):
    """It has just started, and has to be electable at once."""
    monkeypatch.setattr(vote_links, "REDIAL_MIN_S", 60)
    async with scene() as it:
        one, two = await Member(it, 1).listen(), Member(it, 2)
        one.votes.send(2, vote(1))
        await until(lambda: one.links.has_failed(2))
        assert not one.links.is_one_way(2), "it is down"
        two.votes.send(1, vote(2))
        await until(lambda: one.heard)
        assert one.heard == [vote(2)] and one.links.describe_failures() == ""


async def test_a_member_counts_as_reached_as_soon_as_its_link_is_up(monkeypatch, caplog):
    caplog.set_level(logging.INFO, "zkpy.server")
    monkeypatch.setattr(vote_links, "REDIAL_MAX_S", 60)
    async with scene() as it:
        one, two = Member(it, 1), Member(it, 2)
        one.votes.send(2, vote(1))
        await until(lambda: one.links.has_failed(2))
        await two.listen()
        await until(lambda: two.heard)
        assert not one.links.has_failed(2)


async def test_the_pauses_grow_while_a_member_is_down_and_that_is_logged_once(pauses, caplog):
    async with scene() as it:
        one, two = Member(it, 1), Member(it, 2)
        one.now = 50_000
        one.votes.send(2, vote(1))
        await until(lambda: len(pauses) > 5)
        assert pauses[:6] == [0.01, 0.02, 0.04, 0.08, 0.1, 0.1] and caplog.messages == []
        one.now += SILENCE_MS
        pauses.clear()
        await until(lambda: len(pauses) > 3)
        assert len(caplog.messages) == 1
        await two.listen()
        await until(lambda: 2 in one.links._dialled)
        pauses.clear()
        await until(lambda: not one.links._failures)
        assert pauses == [], "a link that is up is not dialled again"
        one.links._dialled[2].abort()
        await until(lambda: pauses)
        assert pauses[0] == 0.01


async def test_a_member_of_version_4_votes_on_links():
    async with scene() as it:
        one, two = Member(it, 1), await Member(it, 2).listen()
        two.hello.version = 4
        one.votes.send(2, vote(1))
        await until(lambda: two.heard)
        assert two.heard == [vote(1)]


async def test_a_server_that_is_no_member_is_dialled_while_it_is_sent_votes(pauses):
    async with scene() as it:
        one = Member(it, 1)
        one.members.remove(2)
        one.now = 50_000
        one.votes.send(2, vote(1))
        one.now += ASKING_MS
        await until(lambda: len(pauses) > 2 or not one.links._tasks)
        assert one.links.has_failed(2)
        one.peers.stop()
        one.now += 1
        await until(lambda: not one.links._tasks)
        one.votes.send(2, vote(1))
        assert not one.links._tasks, "this server has stopped"


async def test_with_tls_no_datagram_leaves_beside_a_link_and_a_link_needs_no_election_key(tls):
    async with scene() as it:
        one, two = Member(it, 1, tls=tls), await Member(it, 2, tls=tls, keys=[KEY]).listen()
        sent = []
        one.votes._send_to = lambda *datagram: sent.append(datagram)
        for count in (1, 2):
            one.votes.send(2, vote(1, count))
            await until(lambda count=count: len(two.heard) == count)
        assert len(sent) == 1, "only the first vote has found no link"


async def test_a_part_of_a_vote_is_no_sign_of_life_for_the_learners_link():
    async with scene() as it:
        one, two = [await Member(it, n).listen() for n in (1, 2)]
        one.votes.send(2, vote(1))
        await until(lambda: two.heard)
        one.links._dialled[2].hear_bytes()
        assert one.inputs.heard.empty()
