"""Members log in on their links by SASL, and sign election datagrams with the keys that follow."""

import asyncio
import socket
from contextlib import asynccontextmanager
from itertools import pairwise

import attrs
import pytest

from tests.server.authority import Authority, lines_of, read_tls
from tests.server.fakes import LIMIT_S, until
from tests.server.members.test_peers import Recorder
from tests.server.members.test_votes import no_links
from zkpy.base.limits import Limits
from zkpy.config import parse_server
from zkpy.config.members_access import MemberLogins, MembersAccess
from zkpy.config.tls import MEMBERS
from zkpy.replica.zookeeper.digest_md5 import SaslError
from zkpy.server.certificates.contexts import Certificates
from zkpy.server.members.addresses import Directory
from zkpy.server.members.keyring import Keyring
from zkpy.server.members.links import Peers
from zkpy.server.members.links_sasl import PeerLogins
from zkpy.server.members.links_tls import PeerSecurity
from zkpy.server.members.logins import Passwords
from zkpy.server.members.vote_links import VoteLinks
from zkpy.server.members.votes import Votes
from zkpy.server.sockets import bind_everywhere
from zkpy.wire.peer import (
    NO_CLUSTER,
    NO_VOTE,
    PROTOCOL_VERSION,
    Hello,
    Notification,
    Role,
    encode_message,
)
from zkpy.wire.votes import encode_notification

NONE = None
"""A member without SASL, such as one of an earlier release."""
ENABLED = MembersAccess(enabled=True)
AUTHENTICATES = MembersAccess(enabled=True, authenticates=True)
REQUIRES = MembersAccess(enabled=True, authenticates=True, requires=True)
ROUNDS = [NONE, ENABLED, AUTHENTICATES, REQUIRES]
"""How an ensemble switches it on, one member after the other."""
LOGINS = MemberLogins({"zk": "secret"}, ("zk", "secret"))
WRONG = MemberLogins({"zk": "secret"}, ("zk", "wrong"))


class Member:
    """One `Peers` with its socket, and its keys for datagrams."""

    def __init__(self, number, ports, access, logins, tls=None):
        specs = [parse_server(n, f"127.0.0.1:{port}:{port ^ 1}") for n, port in ports.items()]
        self.inputs, self.target = Recorder(), None
        directory = Directory(specs, number)
        enter = prepare = self.keyring = None
        if access is not None:
            self.keyring = Keyring(requires=access.requires)
            entrance = PeerLogins(
                access, Passwords(access, logins, number), directory, self.keyring
            )
            enter, prepare = entrance.enter, entrance.prepare
        if tls is not None:
            enter = PeerSecurity(
                Certificates(tls), directory, dials_tls=True, takes_plain=False, enter=enter
            ).enter
        hello = Hello(PROTOCOL_VERSION, NO_CLUSTER, number, 7)
        self.peers = Peers(
            self.inputs,
            directory,
            Limits(),
            dial=lambda: self.target,
            greeting=lambda: hello,
            enter=enter,
            prepare=prepare,
        )

    def dial(self, target):
        self.target = target
        self.peers.keep()


@asynccontextmanager
async def scene(one, two, logins=LOGINS, tls=None):
    """Server 1, whose logins may be others, and server 2."""
    sockets = {n: bind_everywhere("127.0.0.1", 0, socket.SOCK_STREAM) for n in (1, 2)}
    ports = {n: opened[0].getsockname()[1] for n, opened in sockets.items()}
    members = [
        Member(1, ports, one, logins, tls),
        Member(2, ports, two, LOGINS, tls),
    ]
    for member, opened in zip(members, sockets.values(), strict=True):
        await member.peers.listen(opened)
    try:
        async with asyncio.timeout(LIMIT_S):
            yield members
    finally:
        for member in members:
            member.peers.stop()
            assert member.inputs.halted is None


NEIGHBOURS = [
    each
    for before, after in pairwise(ROUNDS)
    for each in ((before, after), (after, before), (after, after))
]


# --- links -----------------------------------------------------------------------------------


@pytest.mark.parametrize(("learner", "leader"), NEIGHBOURS)
async def test_members_of_neighbouring_rounds_link(learner, leader):
    async with scene(learner, leader) as (one, two):
        one.dial(2)
        await one.inputs.until(("up", 2))
        await two.inputs.until(("up", 1))


async def test_a_member_cannot_greet_as_another_one_than_it_logged_in(caplog):
    async with scene(REQUIRES, REQUIRES) as (one, two):
        one.peers.greeting = lambda: Hello(PROTOCOL_VERSION, NO_CLUSTER, 3, 7)
        one.dial(2)
        await until(lambda: "it has logged in as server 1, not as server 3" in caplog.text)
        assert two.peers.up == {}


async def test_members_log_in_over_tls(tmp_path):
    authority = Authority(tmp_path)
    issued = authority.issue("CN=member", hosts=("127.0.0.1",))
    tls = read_tls(*lines_of(authority, issued, MEMBERS), prefix=MEMBERS)
    async with scene(REQUIRES, REQUIRES, tls=tls) as (one, two):
        one.dial(2)
        await two.inputs.until(("up", 1))
        assert one.keyring.find(2) == two.keyring.find(1)


@pytest.mark.parametrize(
    ("one", "two", "logins", "said"),
    [
        (
            REQUIRES,
            REQUIRES,
            WRONG,
            [
                "refusing a link with server 1 (127.0.0.1): unknown user or wrong password: 'zk': "
                "compare its section QuorumLearner with this server's QuorumServer",
                "cannot log in at server 2 (127.0.0.1): it refuses this server, and its log says "
                "why",
            ],
        ),
        (
            ENABLED,
            REQUIRES,
            LOGINS,
            ["refusing a link with 127.0.0.1: it does not log in: set "
             "quorum.auth.learnerRequireSasl=true there"],
        ),
        (
            AUTHENTICATES,
            NONE,
            LOGINS,
            ["cannot log in at server 2 (127.0.0.1): it does not take part: set "
             "quorum.auth.enableSasl=true there first"],
        ),
    ],
    ids=["wrong password", "no login", "no SASL"],
)  # fmt: skip
async def test_a_refused_login_has_one_line_that_names_the_cause(caplog, one, two, logins, said):
    async with scene(one, two, logins) as (learner, leader):
        learner.dial(2)
        await until(lambda: set(said) <= set(caplog.messages))
        assert learner.inputs.calls == leader.inputs.calls == []
        assert len(caplog.messages) <= len(said) + 1
    assert "secret" not in caplog.text


async def test_a_member_that_refuses_the_login_is_no_leader_to_follow():
    """Otherwise, it could be elected again and again."""
    async with scene(AUTHENTICATES, AUTHENTICATES, WRONG) as (one, two):
        assert one.keyring.can_follow(2)
        one.dial(2)
        await until(lambda: not one.keyring.can_follow(2))
        assert two.keyring.can_follow(1), "anyone can fail to log in as server 1"
        one.keyring.note_login(2, refused=False)
        assert one.keyring.can_follow(2)


async def test_a_member_is_not_deceived_by_its_own_answers():
    """An attacker without a password hands them on from one connection to another."""
    own = Passwords(REQUIRES, LOGINS, 1)
    attempt, _ = await own.begin(2, "127.0.0.1")
    check = own.check(None, 2)
    check.respond(b"")
    with pytest.raises(SaslError, match="realm is not zk-quorum-sasl-md5-1"):
        check.respond(attempt.respond(check.challenge()))


async def test_a_stranger_learns_nothing_and_is_refused(caplog):
    async with scene(REQUIRES, REQUIRES) as (one, _):
        port = next(iter(one.peers._servers.values()))
        reader, writer = await asyncio.open_connection("127.0.0.1", port)
        writer.write(encode_message(Hello(PROTOCOL_VERSION, NO_CLUSTER, 2, 7)))
        said = await reader.read()
        writer.close()
        assert b"GSSAPI" not in said and len(said) < 40
        assert one.inputs.calls == []


# --- datagrams -------------------------------------------------------------------------------


def vote(sid, key):
    return encode_notification(Notification(0, 0, NO_CLUSTER, sid, 7, 1, 0, 1, sid, 0, 0), key)


async def test_a_link_for_votes_brings_a_new_key_for_datagrams():
    async with scene(REQUIRES, REQUIRES) as (one, two):
        links = [VoteLinks(each.peers, lambda sid: True) for each in (one, two)]
        heard = []
        links[1].receive = lambda link, data: heard.append((link.is_authenticated, data))
        one.keyring.share(2, b"k" * 32)
        links[0].send(2, b"vote")
        await until(lambda: heard)
        assert heard == [(True, b"vote")]
        assert two.keyring.admits(1, vote(1, one.keyring.find(2)))
        assert one.keyring.admits(2, vote(2, two.keyring.find(1)))
        assert not one.keyring.admits(2, vote(2, None))
        assert one.inputs.calls == two.inputs.calls == [], "the core hears of no link"
        for each in links:
            each.stop()


async def test_the_key_before_the_newest_counts_too():
    """Both members may connect at one time, and end in another order."""
    keyring = Keyring(requires=True)
    for key in (b"a" * 32, b"b" * 32, b"c" * 32):
        keyring.share(2, key)
    assert [keyring.admits(2, vote(2, bytes([each]) * 32)) for each in b"abc"] == [
        False,
        True,
        True,
    ]


async def test_unsigned_datagrams_count_until_logins_are_required():
    assert Keyring(requires=False).find(2) is None
    assert Keyring(requires=False).admits(2, vote(2, None))
    assert Keyring(requires=False).admits(2, vote(2, b"x" * 32))


async def test_a_vote_for_a_member_that_cannot_be_followed_counts_as_none():
    """But its sender is answered, and may follow another leader."""
    keyring = Keyring(requires=False)
    keyring.note_login(2, refused=True)
    heard = []
    own, other = (bind_everywhere("127.0.0.1", 0, socket.SOCK_DGRAM)[0] for _ in range(2))
    specs = [parse_server(n, "127.0.0.1:1:2") for n in (1, 2, 3)]
    votes = Votes(
        Directory(specs, 1),
        no_links(),
        lambda sid, said: heard.append((sid, said.role, said.leader)),
        keyring=keyring,
    )
    await votes.listen([own])
    looking = Notification(Role.LOOKING, 0, NO_CLUSTER, 2, 7, 1, 0, 1, 2, 5, 0)
    with other:
        for said in (
            looking,
            attrs.evolve(looking, sid=3, role=Role.FOLLOWING),
            attrs.evolve(looking, leader=3),
        ):
            other.sendto(encode_notification(said), own.getsockname())
        await until(lambda: len(heard) == 2)
    votes.stop()
    assert heard == [(2, Role.LOOKING, NO_VOTE), (2, Role.LOOKING, 3)]
