"""Election datagrams on loopback sockets, and the addresses of members."""

import asyncio
import errno
import logging
import socket
import threading
from itertools import pairwise
from unittest.mock import Mock

import attrs
import pytest

from tests.server.fakes import until
from zkpy.config import parse, parse_server, read_properties
from zkpy.server import sockets
from zkpy.server.members import addresses
from zkpy.server.members.addresses import JOINERS_MAX, Directory, places_of
from zkpy.server.members.connections import OtherMembers
from zkpy.server.members.keyring import Keyring
from zkpy.server.members.ports import Ports, warn_of_loopback
from zkpy.server.members.vote_links import ASKING_MS, VoteLinks
from zkpy.server.members.votes import INTRODUCTION_MS, SILENCE_MS, WAITING_MAX, Votes
from zkpy.server.sockets import bind_everywhere, close_all
from zkpy.wire.peer import (
    NO_CLUSTER,
    NO_VOTE,
    Notification,
)
from zkpy.wire.votes import decode_notification, encode_notification

LOOKING, FOLLOWING = 0, 1
TURN_MAX = 64
"""Datagrams handled in a turn of the event loop: uvloop reads 32 at a time, and may read twice."""


def vote(sid, sequence=1, role=LOOKING):
    return Notification(role, 0, NO_CLUSTER, sid, 7, sequence, 0, 1, sid, 0, 0)


def no_links():
    """Links of members that connect and stay silent."""
    answers = ("send", "is_one_way", "has_failed")
    return Mock(VoteLinks, **{f"{each}.return_value": False for each in answers})


@attrs.define(eq=False)
class Booth:
    """Server 1 with its socket; `other` is server 2's, also at 127.0.0.1."""

    directory: Directory
    own: socket.socket
    other: socket.socket
    heard: list[tuple[int, Notification]] = attrs.Factory(list)
    news: asyncio.Event = attrs.Factory(asyncio.Event)
    now: int = 1000

    def votes(self, *keys, takes_unsigned=False):
        now = lambda: self.now  # noqa: E731
        return Votes(
            self.directory, no_links(), self.hear, now, keys=keys, takes_unsigned=takes_unsigned
        )

    def hear(self, sid, notification):
        self.heard.append((sid, notification))
        self.news.set()

    async def until(self, count):
        while len(self.heard) < count:
            self.news.clear()
            await self.news.wait()

    async def sent(self):
        """The next datagram that server 2 gets."""
        return await asyncio.to_thread(self.other.recv, 1000)

    def tell(self, data):
        self.other.sendto(data, self.own.getsockname())


@pytest.fixture
def booth():
    own, other = (bind_everywhere("127.0.0.1", 0, socket.SOCK_DGRAM)[0] for _ in range(2))
    (third,) = bind_everywhere("127.0.0.3", 0, socket.SOCK_DGRAM)
    specs = [
        parse_server(1, "127.0.0.1:1:2"),
        parse_server(2, f"127.0.0.1:1:{other.getsockname()[1]}"),
        parse_server(3, f"127.0.0.3:1:{third.getsockname()[1]}"),
    ]
    other.settimeout(10)
    with own, other, third:
        yield Booth(Directory(specs, 1), own, other)


async def test_votes_go_both_ways(booth):
    votes = booth.votes()
    await votes.listen([booth.own])
    votes.send(2, vote(1))
    assert await booth.sent() == encode_notification(vote(1))
    booth.tell(encode_notification(vote(2)))
    await booth.until(1)
    votes.stop()
    assert booth.heard == [(2, vote(2))]


async def test_a_vote_that_waits_at_the_start_can_be_answered(booth):
    """With several addresses, the first socket is read while the others are still being opened.
    A driver stops the server if its pass has votes to send, and no members to send them to."""
    text = "dataDir=/data\nclientPort=2181\nserver.1=127.0.0.1:1:2\nserver.2=127.0.0.1:3:4\n"
    config = parse(read_properties(text, "zoo.cfg"), "zoo.cfg", 1)
    quorum = [bind_everywhere("127.0.0.1", 0, socket.SOCK_STREAM)[0] for _ in range(4)]
    more = [bind_everywhere("127.0.0.1", 0, socket.SOCK_DGRAM)[0] for _ in range(3)]
    facts = Mock(dial=None, voter_sets=(Mock(version=0),) * 2)
    members = OtherMembers(config, Ports(tuple(quorum), (booth.own, *more)), facts)
    driver = Mock(ensemble=None, receive_vote=lambda sid, _: booth.hear(sid, driver.ensemble))
    booth.tell(encode_notification(vote(2)))
    await members.start(driver)
    await booth.until(1)
    members.stop()
    assert booth.heard == [(2, members)]


async def test_a_flood_of_datagrams_is_read_over_several_turns(booth):
    """Clients and members are served in between."""
    count = 3 * TURN_MAX + 1
    turns = []

    votes = booth.votes()
    for number in range(count):
        booth.tell(encode_notification(vote(2, number)))
    await votes.listen([booth.own])
    while len(booth.heard) < count:
        turns.append(len(booth.heard))
        await asyncio.sleep(0)
    votes.stop()
    assert [n.sequence for _, n in booth.heard] == list(range(count))
    assert max(after - before for before, after in pairwise(turns)) <= TURN_MAX


async def test_a_datagram_that_cannot_be_sent_costs_no_other_one(booth):
    """The next one may be for another member, which would never hear this server."""
    votes = booth.votes()
    await votes.listen([booth.own])
    for number in range(3):
        votes._send_to(0, (socket.AF_INET, booth.other.getsockname()), bytes(70_000))
        votes.send(2, vote(1, number))
        await asyncio.sleep(0)
        assert await booth.sent() == encode_notification(vote(1, number))
    votes.stop()


async def test_few_datagrams_wait_while_the_kernel_cannot_send(booth, tmp_path):
    """Votes are repeated for as long as that lasts.  Sockets in files wait for a full receiver."""
    own, slow, other = (socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) for _ in range(3))
    slow.bind(str(tmp_path / "slow"))
    other.bind(str(tmp_path / "other"))
    other.settimeout(10)

    with own, slow, other:
        votes = booth.votes()
        await votes.listen([own, booth.own])
        for _ in range(2 * WAITING_MAX):
            votes._send_to(0, (socket.AF_UNIX, slow.getsockname()), bytes(1000))
            await asyncio.sleep(0)
        assert 100 < len(votes._tasks) <= WAITING_MAX + 2
        votes.send(2, vote(1))
        assert await booth.sent() == encode_notification(vote(1)), "another socket had to wait"
        slow.close()  # now the kernel refuses all that waited
        while len(votes._tasks) > 2:  # noqa: ASYNC110
            await asyncio.sleep(0)
        votes._send_to(0, (socket.AF_UNIX, other.getsockname()), b"next")
        assert await asyncio.to_thread(other.recv, 1000) == b"next", "lost for earlier errors"
        votes.stop()


@pytest.mark.parametrize(
    ("data", "text"),
    [
        (encode_notification(vote(9)), "server 9 is not in the configuration (no line server.9)"),
        (
            encode_notification(vote(1)),
            "another server.1 runs there: is myid right on both machines?",
        ),
        (b"", "datagram of 0 bytes"),
        (bytes(2000), "datagram of 2000 bytes"),
        (bytes(len(encode_notification(vote(2)))), "datagram of another protocol"),
    ],
)
async def test_forged_and_malformed_datagrams_are_ignored(booth, caplog, data, text):
    votes = booth.votes()
    await votes.listen([booth.own])
    for _ in range(5):
        booth.tell(data)
    booth.tell(encode_notification(vote(2)))
    await booth.until(1)
    votes.stop()
    assert booth.heard == [(2, vote(2))]
    (line,) = caplog.messages
    assert line.startswith("ignoring datagrams from 127.0.0.1: ")
    assert line.endswith(text)


async def test_a_member_behind_a_translated_address_counts_by_its_echo(booth, caplog):
    """Server 3 is at 127.0.0.3, and its datagrams come from 127.0.0.1."""
    caplog.set_level(logging.WARNING)
    votes = booth.votes()
    await votes.listen([booth.own])
    votes.send(3, vote(1))  # to its configured address alone
    for sequence in range(1, 6):
        booth.tell(encode_notification(vote(3, sequence)))
    booth.tell(encode_notification(attrs.evolve(vote(3, 6), echo=7)))
    await booth.until(2)
    booth.tell(encode_notification(vote(3, 7)))
    await booth.until(3)
    booth.now += SILENCE_MS
    booth.tell(encode_notification(vote(3, 9)))
    await booth.until(4)
    votes.stop()
    assert [n.sequence for _, n in booth.heard] == [1, 6, 7, 9], "strangers may ask, but rarely"
    (line,) = caplog.messages
    assert line == "ignoring datagrams from 127.0.0.1: server 3 has another address"


async def test_a_joiner_is_answered_where_it_asked_from(booth):
    """A server that is about to join has no configured address, and there may be many."""
    booth.directory = Directory(booth.directory.specs.values(), 1, admits_joiners=True)

    votes = booth.votes()
    await votes.listen([booth.own])
    booth.tell(encode_notification(vote(9)))
    booth.tell(encode_notification(vote(1)))
    await booth.until(1)
    votes.send(9, vote(1))
    told = decode_notification(await booth.sent())
    assert attrs.evolve(told, incarnation=7) == vote(1)
    assert told.incarnation != 7, "a joiner could speak for a member"
    booth.tell(encode_notification(attrs.evolve(vote(9, 2), echo=told.incarnation)))
    await booth.until(2)
    assert booth.heard[1][1].echo == 7
    for sid in range(10, 10 + JOINERS_MAX):
        booth.tell(encode_notification(vote(sid)))
    await booth.until(2 + JOINERS_MAX)
    votes.stop()
    assert 1 not in [sid for sid, _ in booth.heard], "accepted a datagram with its own id"
    assert booth.directory.election(9) == () != booth.directory.election(10)
    assert booth.directory.quorum(10) == (), "a joiner has a quorum address"


async def test_a_silent_member_is_logged_once(booth, caplog):
    caplog.set_level(logging.WARNING)
    votes = booth.votes()
    await votes.listen([booth.own])
    for _ in range(21):
        votes.send(2, vote(1))
        votes.send(3, vote(1))
        if booth.now == 6000:  # server 2 answers after half of the time
            booth.tell(encode_notification(vote(2)))
            await booth.until(1)
        booth.now += 1000
    votes.stop()
    silent_3, silent_2 = caplog.messages
    assert silent_3.startswith("no answer from server 3 at 127.0.0.3:1 for 10 s: ")
    assert silent_2.startswith("no answer from server 2 ")


def test_a_silent_joiner_is_not_logged(booth):
    """Any sender can claim to be a joiner, with any server id."""
    booth.directory = Directory(booth.directory.specs.values(), 1, admits_joiners=True)
    votes = booth.votes()
    for sid in (2, *range(1000, 1100)):
        booth.directory.meet(sid, socket.AF_INET, booth.other.getsockname())
        votes.send(sid, vote(1))
    assert list(votes._searches) == [2]


def test_answers_of_a_settled_member_start_no_search(booth, caplog):
    votes = booth.votes()
    for role in (LOOKING, FOLLOWING, FOLLOWING, LOOKING):
        votes.send(2, vote(1, role=role))
        booth.now += 20_000
    assert caplog.messages == []


# --- addresses ------------------------------------------------------------------------


def test_addresses_need_no_look_up():
    spec = parse_server(1, "10.0.0.1:2888:3888|[fd00::1]:2889:3889")
    places = places_of(spec)
    assert places.quorum == (
        (socket.AF_INET, ("10.0.0.1", 2888)),
        (socket.AF_INET6, ("fd00::1", 2889, 0, 0)),
    )
    assert [place[1][1] for place in places.election] == [3888, 3889]
    assert places.hosts == {"10.0.0.1", "fd00::1"}


@pytest.mark.parametrize("written", ["FD00::1", "fd00:0:0:0:0:0:0:1", "fd00::0.0.0.1"])
def test_an_ipv6_address_may_be_written_in_any_way(written):
    """Datagrams from there tell it in the shortest way."""
    assert Directory([parse_server(2, f"[{written}]:1:2")], 1).is_at(2, "fd00::1")


def test_a_new_membership_replaces_addresses_and_joiners():
    lines = [parse_server(n, f"10.0.0.{n}:2888:3888") for n in (1, 2, 3)]
    directory = Directory(lines, 1, admits_joiners=True)
    directory.meet(4, socket.AF_INET, ("10.9.9.9", 5))
    directory.meet(5, socket.AF_INET, ("10.9.9.9", 6))
    directory.update([lines[0], parse_server(2, "10.0.0.7:2888:3888"), parse_server(4, "h:1:2")])
    assert directory.is_at(2, "10.0.0.7") and not directory.is_at(2, "10.0.0.2")
    assert (2 in directory, 3 in directory, 4 in directory) == (True, False, True)
    assert directory.admits(3) and not directory.admits(1)
    assert directory.quorum(3) == directory.election(3) == ()
    assert directory.election(4) == (), "server 4 still has its address as a joiner"
    assert directory.election(5) == ((socket.AF_INET, ("10.9.9.9", 6)),)


async def test_a_late_lookup_for_an_old_membership_is_ignored(monkeypatch):
    monkeypatch.setattr(addresses, "look_up", {"a": ["10.0.0.1"], "b": ["10.0.0.2"]}.get)
    before = [parse_server(2, "a:1:2"), parse_server(3, "a:1:2")]
    directory = Directory(before, 1)
    await directory.start(10)
    found = {2: places_of(before[0], lambda host: ["10.0.0.9"])}
    directory.update([parse_server(2, "b:1:2")])
    directory._note(dict.fromkeys((2,), before[0]), found)
    assert not directory.is_at(2, "10.0.0.9")
    while not directory.is_at(2, "10.0.0.2"):  # noqa: ASYNC110
        await asyncio.sleep(0)
    directory.stop()


def test_a_name_can_stand_for_several_addresses():
    spec = parse_server(1, "zk1:2888:3888")
    places = places_of(spec, {"zk1": ["10.0.0.1", "10.0.0.2"]}.__getitem__)
    assert [place[1][0] for place in places.quorum] == ["10.0.0.1", "10.0.0.2"]
    assert places.hosts == {"10.0.0.1", "10.0.0.2"}


async def test_a_name_that_cannot_be_looked_up_keeps_its_addresses(caplog, monkeypatch):
    """Each lookup may find another address; one that finds none keeps the last."""
    answers = [["10.0.0.1"], ["10.0.0.2"], [], ["10.0.0.3"]]
    monkeypatch.setattr(addresses, "look_up", lambda host: answers.pop(0))
    monkeypatch.setattr(addresses, "LOOK_UP_MIN_S", 0.0)

    async def until_at(directory, host):
        while not directory.is_at(2, host):  # noqa: ASYNC110
            await asyncio.sleep(0)

    caplog.set_level(logging.INFO)
    directory = Directory([parse_server(2, "zk2:2888:3888")], 1)
    assert directory.quorum(2) == ()
    await directory.start(10)
    assert directory.is_at(2, "10.0.0.1")
    directory.look_again()
    await until_at(directory, "10.0.0.2")
    directory.look_again()
    while len(answers) > 1:  # noqa: ASYNC110
        await asyncio.sleep(0)
    assert directory.is_at(2, "10.0.0.2")
    directory.look_again()
    await until_at(directory, "10.0.0.3")
    directory.stop()
    assert caplog.messages == ["server 2 is now at 10.0.0.2", "server 2 is now at 10.0.0.3"]


async def test_a_slow_lookup_does_not_hold_up_the_start(monkeypatch, caplog):
    gate = threading.Event()
    monkeypatch.setattr(addresses, "look_up", lambda host: [] if gate.wait() else [])

    directory = Directory([parse_server(2, "zk2:2888:3888")], 1)
    await directory.start(0.01)
    directory.stop()
    gate.set()
    assert "takes long" in caplog.text


def test_ports_are_bound_on_all_addresses_of_the_own_host(monkeypatch):
    (first,) = bind_everywhere("127.0.0.1", 0, socket.SOCK_DGRAM)
    with first, pytest.raises(OSError, match="in use") as raised:
        bind_everywhere("127.0.0.1", first.getsockname()[1], socket.SOCK_DGRAM)
    assert raised.value.errno == errno.EADDRINUSE
    monkeypatch.setattr(sockets, "look_up", lambda host: ["192.0.2.1", "127.0.0.1"])
    (own,) = bind_everywhere("zk1", 0, socket.SOCK_STREAM)
    with own:
        assert own.getsockname()[0] == "127.0.0.1"
    with pytest.raises(OSError, match="assign"):
        bind_everywhere("192.0.2.1", 0, socket.SOCK_STREAM)
    monkeypatch.setattr(sockets, "look_up", lambda host: [])
    with pytest.raises(OSError, match="the name zk1 does not resolve"):
        bind_everywhere("zk1", 0, socket.SOCK_STREAM)
    wild = bind_everywhere("0.0.0.0", 0, socket.SOCK_DGRAM)
    assert wild[0].getsockname()[0] == "0.0.0.0"
    close_all(wild)


def test_a_name_that_stands_for_loopback_is_warned_of(caplog):
    """Debian's /etc/hosts has such a name.  Members on other machines could not reach this
    server."""
    own = parse_server(1, "localhost:2888:3888")
    opened = bind_everywhere("127.0.0.1", 0, socket.SOCK_DGRAM)
    for other in ("127.0.0.2", "10.0.0.2"):
        directory = Directory([own, parse_server(2, f"{other}:2888:3888")], 1)
        warn_of_loopback(own, Ports((), tuple(opened)), directory)
    close_all(opened)
    (said,) = caplog.messages
    assert "cannot reach this one: server.1 names localhost, which is 127.0.0.1" in said
    assert "quorumListenOnAllIPs=true" in said


KEY, OLD_KEY = b"k" * 32, b"o" * 32


@pytest.mark.parametrize("key", [KEY, OLD_KEY])
async def test_with_keys_datagrams_must_be_signed(booth, caplog, key):
    """There are two keys while they are changed, and the first one signs."""
    votes = booth.votes(KEY, OLD_KEY)
    await votes.listen([booth.own])
    booth.tell(encode_notification(vote(2)))
    booth.tell(encode_notification(vote(2), b"x" * 32))
    booth.tell(encode_notification(vote(2, 3), key))
    await booth.until(1)
    assert booth.heard == [(2, vote(2, 3))]
    votes.send(2, vote(1))
    assert await booth.sent() == encode_notification(vote(1), KEY)
    votes.stop()
    assert "datagram without a valid signature" in caplog.text


async def test_keys_can_be_changed_one_member_at_a_time(booth):
    """With `portUnification` unsigned datagrams count, too, and sent ones are signed."""
    votes = booth.votes(KEY, takes_unsigned=True)
    await votes.listen([booth.own])
    booth.tell(encode_notification(vote(2)))
    booth.tell(encode_notification(vote(2, 2), KEY))
    await booth.until(2)
    votes.send(2, vote(1))
    assert await booth.sent() == encode_notification(vote(1), KEY)
    votes.stop()


async def test_without_keys_signatures_are_ignored(booth):
    votes = booth.votes()
    await votes.listen([booth.own])
    booth.tell(encode_notification(vote(2), KEY))
    await booth.until(1)
    votes.stop()


def take(votes, said, host="127.0.0.1"):
    votes._take(encode_notification(said), socket.AF_INET, (host, 1))


def test_a_stranger_that_claims_to_be_a_member_is_answered_four_times_a_second(booth, caplog):
    """Before its first vote, this server has no incarnation that a datagram could echo."""
    booth.directory.look_again = look_again = Mock()
    booth.now = 50_000
    votes = booth.votes()
    for step_ms, count in ((0, 1), (INTRODUCTION_MS - 1, 1), (1, 2), (1, 2), (INTRODUCTION_MS, 3)):
        booth.now += step_ms
        take(votes, vote(3))
        assert len(booth.heard) == count
    assert look_again.called and caplog.messages == []
    for _ in range(2):
        take(votes, vote(3), "127.0.0.3")
    assert len(booth.heard) == 5, "at its own address, each datagram counts"


def test_a_joiner_cannot_echo_the_number_that_members_are_told(booth):
    booth.directory.admits_joiners = True
    votes = booth.votes()
    take(votes, vote(9))
    take(votes, attrs.evolve(vote(9), echo=7))
    take(votes, attrs.evolve(vote(2), echo=7))
    none, guessed, members = (said.echo for _, said in booth.heard)
    assert (none, members) == (0, 7) and guessed == 7 ^ votes._mask


@pytest.mark.parametrize("role", [LOOKING, FOLLOWING])
def test_only_a_vote_for_a_member_that_takes_no_connection_is_void(booth, role):
    """A leader that others follow may be reached later, and no permit goes with a void vote."""
    votes, said = booth.votes(), attrs.evolve(vote(2, role=role), zxid=5, has_permit=True)
    votes._links.is_one_way.return_value = True
    take(votes, said)
    void = attrs.evolve(said, leader=NO_VOTE, zxid=-1, has_permit=False)
    assert booth.heard == [(2, void if role == LOOKING else said)]


async def test_the_election_key_signs_before_that_of_a_login_and_also_beside_a_link(booth):
    keyring, links = Keyring(requires=False), no_links()
    keyring.share(2, OLD_KEY)
    links.send.return_value = True
    votes = Votes(booth.directory, links, booth.hear, keys=[KEY], keyring=keyring)
    await votes.listen([booth.own])
    votes.send(2, vote(1))
    assert await booth.sent() == encode_notification(vote(1), KEY)
    votes.stop()


async def test_each_address_of_a_member_is_sent_to_from_the_own_one_with_its_index(booth):
    owns = [bind_everywhere(f"127.0.0.{n}", 0, socket.SOCK_DGRAM)[0] for n in (4, 5)]
    booth.directory.election = lambda sid: [(socket.AF_INET, booth.other.getsockname())] * 3
    votes = booth.votes()
    await votes.listen(owns)
    votes.send(2, vote(1))
    senders = [(await asyncio.to_thread(booth.other.recvfrom, 1000))[1][0] for _ in range(3)]
    assert senders == ["127.0.0.4", "127.0.0.5", "127.0.0.5"]
    votes.stop()
    await until(lambda: not votes._tasks and all(each.fileno() < 0 for each in owns))
    votes.send(2, vote(1))
    assert not votes._tasks


@pytest.mark.parametrize(
    ("step_ms", "known", "said"),
    [
        (ASKING_MS, "", "it is frozen or cut off"),
        (ASKING_MS, "has_failed", ""),
        (ASKING_MS + 1, "", ""),
    ],
)
def test_silence_is_logged_for_one_search_unless_the_links_say_why(
    booth, caplog, step_ms, known, said
):
    votes = booth.votes()
    if known:
        getattr(votes._links, known).return_value = True
    for _ in range(6):
        votes.send(2, vote(1))
        booth.now += step_ms
    assert said in caplog.text and len(caplog.messages) == bool(said)


def test_a_joiner_that_asks_again_is_the_last_to_be_forgotten():
    directory = Directory([], 1, admits_joiners=True)
    for sid in (*range(9, 9 + JOINERS_MAX), 9, 99):
        directory.meet(sid, socket.AF_INET, ("127.0.0.1", sid))
    assert directory.election(9) and directory.election(11) and not directory.election(10)


def test_the_own_line_and_an_address_without_its_interface_are_no_places():
    lines = [parse_server(1, "10.0.0.1:1:2"), parse_server(2, "[fe80::1%no-such]:1:2")]
    directory = Directory(lines, 1)
    for _ in range(2):
        assert 1 not in directory and directory.quorum(2) == () and directory.show(1) == ""
        directory.update(lines)


async def test_a_name_that_a_reconfig_brings_is_looked_up_at_once_and_then_rarely(monkeypatch):
    asked = []
    monkeypatch.setattr(addresses, "look_up", lambda host: asked.append(host) or ["10.0.0.1"])
    monkeypatch.setattr(addresses, "LOOK_UP_MIN_S", 0)
    monkeypatch.setattr(addresses, "LOOK_UP_S", 60)
    plain, a, b = (parse_server(n, f"{h}:1:2") for n, h in enumerate(("10.0.0.2", "a", "b"), 2))
    directory = Directory([parse_server(1, "own:1:2"), plain], 1)
    await directory.start(60)
    directory.update([plain])
    assert directory._thread is None, "addresses need no thread"
    directory.update([plain, a])
    await until(lambda: directory.is_at(3, "10.0.0.1"))
    thread = directory._thread
    await until(lambda: not directory._wake.is_set())
    directory.update([plain, a, b])
    assert directory.is_at(3, "10.0.0.1"), "it keeps its address meanwhile"
    await until(lambda: directory.is_at(4, "10.0.0.1"))
    assert directory._thread is thread
    directory.stop()
    await asyncio.to_thread(thread.join)
    assert asked.count("b") <= 2 and thread.daemon


async def test_look_ups_keep_their_distance_however_often_they_are_asked_for(monkeypatch, caplog):
    """Each datagram of a stranger may ask for one."""
    caplog.set_level(logging.INFO)
    waits, directory = [], Directory([parse_server(2, "zk2:1:2")], 1)

    def wait(seconds):
        waits.append(seconds)
        directory._stopped = len(waits) >= 4

    monkeypatch.setattr(addresses, "look_up", lambda host: ["10.0.0.1"])
    monkeypatch.setattr(addresses, "threading", Mock(Event=lambda: Mock(wait=wait)))
    directory._loop, directory._wake = asyncio.get_running_loop(), Mock(wait=wait)
    directory._run()
    await until(lambda: directory.is_at(2, "10.0.0.1"))
    assert waits == [addresses.LOOK_UP_MIN_S, addresses.LOOK_UP_S] * 2
    assert directory._wake.clear.call_count == 2 and caplog.messages == []


def test_the_look_ups_end_with_the_event_loop(monkeypatch):
    monkeypatch.setattr(addresses, "LOOK_UP_MIN_S", 0)
    monkeypatch.setattr(addresses, "LOOK_UP_S", 0)
    directory = Directory([parse_server(2, "zk2:1:2")], 1)
    directory._loop = asyncio.new_event_loop()
    directory._loop.close()
    directory._run()
    assert directory.quorum(2) == ()


@pytest.mark.parametrize(("role", "count"), [(LOOKING, 1), (FOLLOWING, 0)])
def test_only_a_server_that_looks_for_a_leader_expects_answers(booth, caplog, role, count):
    votes = booth.votes()
    for _ in range(6):
        votes.send(2, vote(1, role=role))
        booth.now += SILENCE_MS // 5
    assert len(caplog.messages) == count
