"""The settings of zoo.cfg reach the guards of votes and links, and the core reaches the sockets."""

import asyncio
import logging
import socket
import threading

import attrs
import pytest

from tests.admin.test_admin import STATUS
from tests.server.fakes import until
from tests.server.members.test_peers import INFO
from tests.server.members.wired import HOST, KEY, logged, vote, wired
from zkpy.base.effects import Ready
from zkpy.base.membership import parse_configuration
from zkpy.server.members import addresses, connections, ports
from zkpy.server.members.links import PeerLink
from zkpy.server.members.ports import NO_PORTS, Ports
from zkpy.start.facts import Answer
from zkpy.testing.realserver import free_ports
from zkpy.wire.link import Side
from zkpy.wire.peer import NO_CLUSTER, LeaderInfo, Role
from zkpy.wire.votes import encode_notification

LOOPS = ["uvloop"]
OURS, THEIRS = b"o" * 16, b"t" * 16


def is_free(port, kind):
    with socket.socket(socket.AF_INET, kind) as probe:
        probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, kind == socket.SOCK_STREAM)
        try:
            probe.bind((HOST, port))
        except OSError:
            return False
    return True


def are_free(quorum, election):
    return [is_free(quorum, socket.SOCK_STREAM), is_free(election, socket.SOCK_DGRAM)]


# --- whose votes and links count


@pytest.mark.parametrize(
    ("lines", "unsigned", "signed"),
    [
        ("", True, True),
        ("tls", False, False),
        ("tls unified", True, True),
        ("key", False, True),
        ("key tls", False, True),
        ("key unified", True, True),
        ("logs-in", True, True),
        ("needs-login", False, False),
        ("needs-login key", False, True),
        ("needs-login key unified", False, True),
    ],
)
async def test_a_datagram_from_a_members_port_counts_only_where_the_settings_let_it(
    settings, caplog, lines, unsigned, signed
):
    """A vote that the core does not hear gets no answer."""
    async with wired(settings) as it:
        one = await it.start(1, lines)
        for key, counts in ((None, unsigned), (KEY, signed)):
            one.votes.clear()
            await it.tell(2, 1, encode_notification(vote(2), key), caplog)
            assert one.votes == [vote(2)] * counts


async def comes_up(learner, leader):
    """Whether one attempt brings a link that the leader's core hears of."""
    learner.dial, peers = leader.config.server_id, learner.members._peers
    link = PeerLink(peers, Side.LEARNER, learner.dial)
    await peers.connect(link)
    await until(lambda: link.gone.is_set() or leader.calls)
    return bool(leader.calls)


@pytest.mark.parametrize(
    ("learner", "leader", "links"),
    [
        ("", "", True),
        ("tls", "tls", True),
        ("", "tls", False),
        ("", "tls unified", True),
        ("tls", "unified", True),
        ("unified", "", True),
        ("", "etcd certificate", True),
        ("takes-logins", "needs-login", False),
        ("logs-in", "needs-login", True),
        ("logs-in tls", "needs-login tls", True),
        ("tls", "needs-login tls", False),
    ],
)
async def test_a_link_needs_what_the_settings_demand(settings, learner, leader, links):
    async with wired(settings) as it:
        assert await comes_up(await it.start(1, learner), await it.start(2, leader)) == links


@pytest.mark.parametrize(("lines", "turns"), [("etcd certificate", True), ("unified", False)])
async def test_only_etcds_members_turn_to_tls_by_themselves(settings, lines, turns):
    async with wired(settings) as it:
        one, two = await it.start(1, lines), await it.start(2, "tls")
        assert [await comes_up(one, two) for _ in range(2)] == [False, turns]


@pytest.mark.parametrize(("lines", "joins"), [("", True), ("tls", False), ("tls reconfig", True)])
async def test_with_tls_a_server_without_a_line_needs_reconfig(settings, lines, joins):
    async with wired(settings) as it:
        joiner, one = await it.start(4, lines, knows=(1, 4)), await it.start(1, lines)
        assert await comes_up(joiner, one) == joins


@pytest.mark.parametrize("lines", ["", "takes-logins"])
async def test_votes_pass_without_udp_while_logins_are_switched_on(settings, lines):
    async with wired(settings) as it:
        one = await it.start(1, lines)
        two = await it.start(2, "takes-logins", ports=Ports(it.ports[2].quorum, ()))
        one.send_vote(2)
        await until(lambda: two.votes)


async def test_a_plain_link_that_has_been_up_is_dialled_again_without_tls(settings):
    async with wired(settings) as it:
        one, two = await it.start(1, "etcd certificate"), await it.start(2)
        assert await comes_up(one, two)
        link = one.members._peers.up[2]
        link.abort()
        await two.until(("up", 1), ("down", 1))
        await link.gone.wait()
        two.calls.clear()
        assert await comes_up(one, two)


async def test_a_datagram_is_signed_with_the_key_of_a_login(settings):
    async with wired(settings) as it:
        one, two = [await it.start(n, "needs-login") for n in (1, 2)]
        assert await comes_up(one, two)
        two.members._vote_links.dial = lambda sid: None  # TCP does not pass in this direction
        two.send_vote(1)
        await until(lambda: one.votes)


async def test_a_member_that_refuses_the_login_gets_no_vote(settings, caplog):
    async with wired(settings) as it:
        one, two = await it.start(1, "logs-in wrong-password"), await it.start(2, "logs-in")
        assert not await comes_up(one, two)
        await it.tell(3, 1, encode_notification(attrs.evolve(vote(3), leader=2)), caplog)
        assert one.votes[0].leader != 2


# --- what the core asks for


async def test_the_core_sends_holds_and_closes(settings):
    async with wired(settings) as it:
        one, two = [await it.start(n) for n in (1, 2)]
        one.send_vote(2)
        await until(lambda: two.votes)
        one.follow(2)
        await one.until(("up", 2))
        one.members.hold_leader(True)
        info = LeaderInfo(4, bytes(16), True)
        await two.until(("up", 1))
        two.members.carry_out(Ready(peers=[(1, info)]))
        one.members.carry_out(Ready(peers=[(2, INFO)]))
        await two.until(("up", 1), (1, [INFO]))
        assert one.calls == [("up", 2)]
        one.members.hold_leader(False)
        await one.until(("up", 2), (2, [info]))
        two.members.carry_out(Ready(peer_closes=[1]))
        assert two.calls[-1] == ("down", 1)


async def test_the_status_names_the_members_that_cannot_be_reached(settings):
    async with wired(settings) as it:
        one = it.build(1)
        idle = attrs.evolve(STATUS, mode="", why_idle="no quorum")
        one.members.hold_leader(True)
        assert one.members.complete(idle) == idle
        await one.members.start(one)
        assert one.members.complete(idle) == idle
        one.send_vote(2)
        await until(lambda: one.members.complete(idle) != idle)
        said = f"server 2 at {HOST}:{it.numbers(2)[0]} (connection refused)"
        assert one.members.complete(STATUS) == attrs.evolve(STATUS, unreachable=said)
        why = f"no quorum; this server cannot reach {said}"
        assert one.members.complete(idle) == attrs.evolve(idle, unreachable=said, why_idle=why)


@pytest.mark.parametrize("is_member", [True, False])
async def test_only_members_are_dialled_without_a_vote_for_them(settings, pauses, is_member):
    async with wired(settings) as it:
        one = await it.start(1)
        one.commit(logged(it.lines(1, 2) if is_member else it.lines(1)))
        links = one.members._vote_links
        links._clock = lambda: len(pauses) * 10_000
        one.send_vote(2)
        await until(lambda: len(pauses) > 2 or not links._tasks)
        assert links.has_failed(2) == is_member


@pytest.mark.parametrize("is_at_start", [True, False])
async def test_a_leader_is_found_at_its_address_in_the_log(settings, is_at_start):
    async with wired(settings) as it:
        one, voters = it.build(1, "reconfig"), logged(it.lines(1, 4))
        await it.start(4, "reconfig", knows=(1, 4))
        if is_at_start:
            one.voter_sets = voters, voters
        await one.members.start(one)
        if not is_at_start:
            one.commit(voters)
        assert await comes_up(one, it.servers[1])


async def test_a_start_looks_up_names_and_warns_of_its_ports(settings, monkeypatch, caplog):
    monkeypatch.setattr(addresses, "look_up", lambda host: [HOST])
    monkeypatch.setattr(addresses, "is_loopback", lambda host: False)
    monkeypatch.setattr(connections, "NAMES_PATIENCE_S", 30)
    async with wired(settings) as it:
        one = await it.start(1, "server.4=zk4:1:2")
        assert one.members._directory.is_at(4, HOST)
        assert "the other servers cannot reach this one" in caplog.text
        monkeypatch.setattr(ports, "is_loopback", lambda host: False)
        await it.start(2)
        assert "PEERS ARE NOT AUTHENTICATED" in caplog.text


async def test_a_server_that_stops_leaves_no_port_link_task_or_thread(settings, monkeypatch):
    monkeypatch.setattr(addresses, "LOOK_UP_MIN_S", 0)
    monkeypatch.setattr(connections, "INQUIRY_S", 60)
    async with wired(settings, free_ports(2)) as it:
        tasks, threads, numbers = asyncio.all_tasks(), set(threading.enumerate()), it.numbers(1)
        more = "tls reconfig sslQuorumReloadCertFiles=true"
        one, two = await it.start(1, f"{more} server.4=zk4:1:2;3"), await it.start(2, "tls")
        names = {each.name for each in set(threading.enumerate()) - threads}
        assert {"zkpy-tls", "zkpy-names"} <= names
        one.follow(2)
        one.send_vote(2)
        one.members._receive_vote(one, 3, vote(3, Role.FOLLOWING))
        await until(lambda: one.calls and two.calls and two.votes)
        inquiry = one.members._inquiry
        one.members.stop()
        await two.until(("up", 1), ("down", 1))
        await until(lambda: are_free(*numbers) == [True, True])
        assert one.calls == [("up", 2)] and inquiry.done()
        await until(lambda: not two.members._vote_links._accepted)
        two.members.stop()
        await until(lambda: asyncio.all_tasks() <= tasks and set(threading.enumerate()) <= threads)


# --- a member that has missed a change of the members


@pytest.fixture
def asked(monkeypatch):
    """Who is asked, and with which login.  Only the last address of a server answers."""
    calls = []

    def ask(config, certificates, mechanism, address):
        calls.append((address.host, certificates is not None, mechanism is not None))
        found = Answer(parse_configuration("server.4=zk4:1:2"), 9)
        return "no answer" if address.host == "first" else found

    monkeypatch.setattr(connections, "ask_for_members", ask)
    return calls


async def hear(server, *votes):
    for each in votes:
        server.members._receive_vote(server, each.sid, each)
    await until(lambda: not any("inquire" in repr(each) for each in asyncio.all_tasks()))
    if server.members._inquiry is not None:
        server.members._inquiry.result()


@pytest.mark.parametrize(
    ("lines", "own", "said", "expected"),
    [
        ("reconfig", OURS, vote(2, Role.FOLLOWING, OURS), [(HOST, False, False)]),
        ("reconfig", NO_CLUSTER, vote(2, Role.LEADING, OURS), [(HOST, False, False)]),
        ("reconfig tls logs-in", OURS, vote(2, Role.LEADING, OURS), [(HOST, True, True)]),
        ("reconfig takes-logins", OURS, vote(2, Role.LEADING, OURS), [(HOST, False, False)]),
        ("reconfig", OURS, vote(2, Role.FOLLOWING, THEIRS), []),
        ("reconfig", OURS, vote(2, Role.LOOKING, OURS), []),
        ("reconfig", OURS, vote(9, Role.FOLLOWING, OURS), []),
        ("", OURS, vote(2, Role.FOLLOWING, OURS), []),
    ],
)
async def test_only_a_member_of_the_own_ensemble_with_a_leader_is_asked_for_addresses(
    settings, asked, pauses, lines, own, said, expected
):
    async with wired(settings) as it:
        one = await it.start(1, lines)
        one.cluster_id = own
        await hear(one, said, said)
        assert asked == expected and (4 in one.members._directory) == bool(expected)
        await hear(one, said)
        assert asked == 2 * expected


async def test_the_addresses_of_a_member_are_asked_until_one_answers(settings, asked, pauses):
    async with wired(settings) as it:
        one = await it.start(1, "reconfig server.5=first:1:2|second:1:2|third:1:2;5")
        await hear(one, vote(5, Role.FOLLOWING))
        assert [host for host, *_ in asked] == ["first", "second"]


async def test_a_member_that_reaches_its_leader_in_time_asks_no_other(settings, asked, monkeypatch):
    async with wired(settings) as it:
        one, two = [await it.start(n, "reconfig") for n in (1, 2)]
        sleep = asyncio.sleep

        async def link_meanwhile(seconds):
            await (comes_up(one, two) if seconds == connections.INQUIRY_S else sleep(seconds))

        monkeypatch.setattr(asyncio, "sleep", link_meanwhile)
        await hear(one, vote(3, Role.FOLLOWING))
        assert one.calls == [("up", 2)] and asked == []


# --- the own ports


async def move(it, server, numbers, version):
    server.commit(logged(f"{it.line(1, *numbers)}\n{it.lines(2, 3)}", version))
    await (server.members._opening or asyncio.sleep(0))


@pytest.mark.parametrize("changed", [(0,), (1,), (0, 1)], ids=["quorum", "election", "both"])
async def test_a_reconfig_moves_the_ports_that_it_changes_and_can_move_them_back(settings, changed):
    async with wired(settings, free_ports(2)) as it:
        one, old, spare = await it.start(1, "reconfig"), it.numbers(1), free_ports(2)
        new = [(spare if n in changed else old)[n] for n in (0, 1)]
        for version, (wanted, left) in enumerate([(new, old), (old, new), (new, old)], 6):
            await move(it, one, wanted, version)
            await until(lambda left=left: are_free(*left) == [0 in changed, 1 in changed])
            assert are_free(*wanted) == [False, False]
            one.votes.clear()
            it.ports[2].election[0].sendto(encode_notification(vote(2)), (HOST, wanted[1]))
            await until(lambda: one.votes)
            socket.create_connection((HOST, wanted[0])).close()
            one.send_vote(3)
            received = asyncio.get_running_loop().sock_recv(it.ports[3].election[0], 999)
            assert await received == encode_notification(vote(1))


@pytest.mark.parametrize(
    ("lines", "said"),
    [
        ("reconfig", ["zoo.cfg still names the old ports"]),
        ("etcd", ["change this member's peer URLs"]),
    ],
)
async def test_the_operator_is_told_what_still_names_the_old_ports(settings, caplog, lines, said):
    caplog.set_level(logging.INFO)
    async with wired(settings) as it:
        one = await it.start(1, lines)
        await move(it, one, it.numbers(1), 6)
        assert caplog.messages == []
        await move(it, one, free_ports(2), 7)
    assert all(each in caplog.text for each in said) and len(caplog.messages) == 2


async def test_the_ports_stay_if_a_new_one_is_taken_or_they_are_published(settings, caplog):
    async with wired(settings) as it:
        one, (spare,) = await it.start(1, "reconfig"), free_ports(1)
        await move(it, one, [spare, it.numbers(4)[1]], 6)
        assert "the ports for the other members stay as they are" in caplog.text
        assert are_free(spare, it.numbers(1)[1]) == [True, False]
        three = await it.start(3, "reconfig quorumListenPorts={}:{}".format(*it.numbers(3)))
        three.commit(logged(it.line(3, *free_ports(2)), 6))
        assert three.members._opening is None


async def test_a_server_without_its_ports_asks_for_no_vote_until_it_has_them(
    settings, monkeypatch, caplog
):
    """It would be elected, and no learner could reach it."""
    has_address = threading.Event()
    monkeypatch.setattr(addresses, "is_loopback", lambda host: False)
    async with wired(settings) as it:
        monkeypatch.setattr(
            connections, "wait_for_ports", lambda *_: has_address.wait(30) and it.ports[1]
        )
        one, two = await it.start(1, "reconfig", ports=NO_PORTS), it.build(2)
        waiting = one.members._opening
        one.send_vote(2)
        one.commit(logged(it.line(1, *free_ports(2)), 6))
        assert not one.members._vote_links._tasks and one.members._opening is waiting
        has_address.set()
        await waiting
        assert "the other servers cannot reach this one" in caplog.text
        await two.members.start(two)
        one.send_vote(2)
        await until(lambda: two.votes)
        assert await comes_up(two, one)


async def test_a_server_that_stops_waits_for_its_ports_no_longer(settings, monkeypatch):
    ended = []
    monkeypatch.setattr(connections, "wait_for_ports", lambda _, stop: ended.append(stop.wait(30)))
    async with wired(settings) as it:
        one = await it.start(1, ports=NO_PORTS)
        await asyncio.sleep(0)
        one.members._stopped.set()  # the thread may be quicker than the cancellation
        await one.members._opening
        other = await it.start(2, ports=NO_PORTS)
        await asyncio.sleep(0)
        other.members.stop()
        await until(lambda: ended == [True, True])
        it.build(3).members.stop()
