"""Links between members over TLS: only members are admitted (T-sec-1)."""

import asyncio
import logging
import socket
import ssl
from contextlib import asynccontextmanager, suppress
from ipaddress import ip_address

import attrs
import pytest
from cryptography.x509.oid import ExtendedKeyUsageOID as Purpose

from tests.server.authority import Authority, Issued, lines_of, read_tls
from tests.server.fakes import LIMIT_S
from tests.server.members.test_peers import INFO, Recorder, check_parts_are_heard
from tests.server.test_driver import is_cut
from zkpy.base.limits import Limits
from zkpy.config import parse_server
from zkpy.config.tls import DIALLING, MEMBERS
from zkpy.server.certificates.contexts import Certificates
from zkpy.server.members import links_tls as peer_tls
from zkpy.server.members.addresses import Directory
from zkpy.server.members.links import STRANGERS_MAX, PeerLink, Peers
from zkpy.server.members.links_tls import SHOWN_MAX, PeerSecurity, show
from zkpy.server.sockets import bind_everywhere
from zkpy.wire.link import Side
from zkpy.wire.peer import NO_CLUSTER, PROTOCOL_VERSION, Hello, LeaderInfo, encode_message

HOSTS = {1: "127.0.0.1", 2: "127.0.0.2", 3: "127.0.0.3"}


@pytest.fixture(name="authority", scope="module")
def make_authority(tmp_path_factory):
    return Authority(tmp_path_factory.mktemp("ca"))


@pytest.fixture(name="stranger", scope="module")
def make_stranger(tmp_path_factory):
    """Another authority, which no member trusts."""
    return Authority(tmp_path_factory.mktemp("other"))


@attrs.define
class Setting:
    """The settings of one member."""

    issued: Issued
    lines: tuple[str, ...] = ()
    dials_tls: bool = True
    takes_plain: bool = False
    joiners: bool = False
    tries_tls: bool = False


class Member:
    def __init__(self, number, ports, setting, trusts):
        specs = [parse_server(n, f"{HOSTS[n]}:{port}:{port ^ 1}") for n, port in ports.items()]
        self.inputs = Recorder()
        self.target = None
        directory = Directory(specs, number, admits_joiners=setting.joiners)
        tls = read_tls(*lines_of(trusts, setting.issued, MEMBERS), *setting.lines, prefix=MEMBERS)
        security = PeerSecurity(
            Certificates(tls),
            directory,
            dials_tls=setting.dials_tls,
            takes_plain=setting.takes_plain,
            tries_tls=setting.tries_tls,
        )
        self.hello = Hello(PROTOCOL_VERSION, NO_CLUSTER, number, 7)
        self.peers = Peers(
            self.inputs,
            directory,
            Limits(),
            dial=lambda: self.target,
            greeting=lambda: self.hello,
            enter=security.enter,
        )

    def dial(self, target):
        self.target = target
        self.peers.keep()


class Complaints(logging.Handler):
    """The log lines; each member writes one in these tests."""

    def __init__(self):
        super().__init__()
        self.texts = []
        self.news = asyncio.Event()

    def emit(self, record):
        self.texts.append(record.getMessage())
        self.news.set()

    async def until(self, why):
        while not any(why in text for text in self.texts):
            self.news.clear()
            await self.news.wait()


@attrs.define
class Scene:
    members: dict[int, Member]
    ports: dict[int, int]
    log: Complaints
    writers: list[asyncio.StreamWriter] = attrs.Factory(list)

    async def knock(self, context=None):
        """Connect to server 1's port without a `Peers`."""
        reader, writer = await asyncio.open_connection(HOSTS[1], self.ports[1], ssl=context)
        self.writers.append(writer)
        return reader, writer


@asynccontextmanager
async def scene(authority, one, two):
    """Servers 1 and 2 of a configuration that has three."""
    sockets = {n: bind_everywhere(HOSTS[n], 0, socket.SOCK_STREAM)[0] for n in HOSTS}
    ports = {n: int(opened.getsockname()[1]) for n, opened in sockets.items()}
    members = {n: Member(n, ports, setting, authority) for n, setting in ((1, one), (2, two))}
    for n, member in members.items():
        await member.peers.listen([sockets[n]])
    it = Scene(members, ports, Complaints())
    logging.getLogger("zkpy.server").addHandler(it.log)
    try:
        yield it
    finally:
        logging.getLogger("zkpy.server").removeHandler(it.log)
        for writer in it.writers:
            writer.close()
        for member in members.values():
            member.peers.stop()
            assert member.inputs.halted is None
        for opened in sockets.values():
            opened.close()


def member_of(authority, number):
    return authority.issue(f"CN=server {number}", hosts=(HOSTS[number],))


# --- admitted members ------------------------------------------------------------------------


async def test_the_core_hears_of_a_part_of_a_record_in_both_directions(authority):
    head_of_record = bytes.fromhex("17 0303 4000")
    one, two = (Setting(member_of(authority, n)) for n in (1, 2))
    async with scene(authority, one, two) as it:
        await check_parts_are_heard(it, lambda link: link._transport._socket.write(head_of_record))


async def test_the_end_of_tls_ends_a_link_whose_socket_stays_open(authority):
    one, two = (Setting(member_of(authority, n)) for n in (1, 2))
    async with scene(authority, one, two) as it:
        learner, leader = it.members[1], it.members[2]
        learner.dial(2)
        await learner.inputs.until(("up", 2))
        await leader.inputs.until(("up", 1))
        learner.dial(None)
        sealed = learner.peers.up[2]._transport
        with pytest.raises(ssl.SSLWantReadError):
            sealed._tls.unwrap()
        sealed._flush()
        await leader.inputs.until(("up", 1), ("down", 1))


async def test_messages_pass_both_ways(authority):
    one, two = (Setting(member_of(authority, n)) for n in (1, 2))

    async with scene(authority, one, two) as it:
        learner, leader = it.members[1], it.members[2]
        learner.dial(2)
        await learner.inputs.until(("up", 2))
        await leader.inputs.until(("up", 1))
        learner.peers.send([(2, INFO), (2, INFO)])
        await leader.inputs.until(("up", 1), (1, [INFO, INFO]))
        info = LeaderInfo(4, bytes(16), True)
        leader.peers.send([(1, info)])
        await learner.inputs.until(("up", 2), (2, [info]))
        leader.peers.close(1)
        await learner.inputs.until(("up", 2), (2, [info]), ("down", 2), ("up", 2))
        assert not (learner.peers.entering or leader.peers.entering)


@pytest.mark.parametrize(("ssl_quorum", "plain"), [(False, True), (True, True)])
async def test_tls_can_be_enabled_one_member_at_a_time(authority, ssl_quorum, plain):
    """With `portUnification`, members with and without TLS are admitted."""
    one = Setting(member_of(authority, 1), dials_tls=ssl_quorum, takes_plain=plain)
    two = Setting(member_of(authority, 2), takes_plain=True)

    async with scene(authority, one, two) as it:
        learner, leader = it.members[1], it.members[2]
        learner.dial(2)
        await learner.inputs.until(("up", 2))
        learner.peers.send([(2, INFO)])
        await leader.inputs.until(("up", 1), (1, [INFO]))


async def test_a_member_with_http_turns_to_tls_for_one_with_https(authority):
    one = Setting(member_of(authority, 1), dials_tls=False, takes_plain=True, tries_tls=True)
    async with scene(authority, one, Setting(member_of(authority, 2))) as it:
        it.members[1].dial(2)
        await it.members[2].inputs.until(("up", 1))
        assert it.members[2].peers.up[1].is_authenticated


async def test_a_member_with_http_does_not_stay_with_tls_where_its_certificate_fails(authority):
    """The other member has http too, and has closed one connection before its greeting."""
    one, two = (
        Setting(member_of(authority, n), (), False, True, joiners=True, tries_tls=True)
        for n in (3, 2)
    )
    async with scene(authority, one, two) as it:
        learner, leader = it.members[1], it.members[2]
        leader.peers.stopped = True
        assert not await learner.peers.connect(PeerLink(learner.peers, Side.LEARNER, 2))
        leader.peers.stopped = False
        learner.dial(2)
        await it.log.until("its certificate names no host of server 1")
        await leader.inputs.until(("up", 1))


def with_two_certificates(authority, number, hosts, *lines):
    serving = authority.issue(hosts=(HOSTS[number],), purpose=Purpose.SERVER_AUTH)
    dialling = authority.issue("CN=member", hosts=hosts, purpose=Purpose.CLIENT_AUTH)
    return Setting(serving, (f"{DIALLING}.location={dialling.save('client')}", *lines))


async def test_a_member_connects_with_a_certificate_of_its_own(authority):
    one, two = (with_two_certificates(authority, n, (HOSTS[n],)) for n in (1, 2))
    async with scene(authority, one, two) as it:
        it.members[1].dial(2)
        await it.members[2].inputs.until(("up", 1))


@pytest.mark.parametrize("verifies", [True, False])
async def test_that_certificate_names_a_host_unless_the_check_is_off(authority, verifies):
    line = f"{MEMBERS}.clientHostnameVerification={verifies}"
    one, two = (with_two_certificates(authority, n, (), line) for n in (1, 2))
    async with scene(authority, one, two) as it:
        it.members[1].dial(2)
        if verifies:
            await it.log.until("its certificate (member) names no host of any server")
        else:
            await it.members[2].inputs.until(("up", 1))


async def test_without_hostname_verification_the_authority_is_enough(authority):
    lines = ("ssl.quorum.hostnameVerification=false",)
    one, two = (Setting(authority.issue("CN=any"), lines) for _ in (1, 2))

    async with scene(authority, one, two) as it:
        it.members[1].dial(2)
        await it.members[1].inputs.until(("up", 2))
        await it.members[2].inputs.until(("up", 1))


async def test_a_joiner_needs_a_certificate_of_the_authority(authority, stranger):
    one = Setting(member_of(authority, 1), joiners=True)

    async with scene(authority, one, Setting(member_of(authority, 2))) as it:
        reader, writer = await it.knock(as_member(authority, authority.issue("CN=new")))
        writer.write(encode_message(Hello(PROTOCOL_VERSION, NO_CLUSTER, 9, 7)))
        await it.members[1].inputs.until(("up", 9))
        _, writer = await it.knock(as_member(authority, authority.issue("CN=new")))
        writer.write(encode_message(Hello(PROTOCOL_VERSION, NO_CLUSTER, 2, 7)))
        await it.log.until("names no host of server 2")
        assert it.members[1].inputs.calls == [("up", 9)]


def as_member(authority, issued):
    return authority.client(issued)


# --- refused members ---------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("kind", "why"),
    [
        ("plain", "the other end does not use TLS"),
        ("none", "peer did not return a certificate"),
        ("stranger", "certificate verify failed"),
        ("self-signed", "certificate verify failed"),
        ("expired", "certificate has expired"),
        ("nobody", "its certificate (zk9) names no host of any server"),
        ("wildcard", "names no host of any server"),
        ("doubled", "its certificate (without a host) names no host of any server"),
        ("other", "its certificate names no host of server 2"),
        ("itself", "names no host of any server"),
        ("no text", "cannot read its certificate: "),
        ("email", "its certificate (zk9) names no host of any server"),
        ("no address", "cannot read its certificate: "),
        ("a name", "its certificate (127.0.0.2) names no host of any server"),
    ],
)
async def test_links_without_a_members_certificate_are_refused(authority, stranger, kind, why):
    contexts = {
        "plain": lambda: None,
        "none": lambda: authority.client(),
        "stranger": lambda: authority.client(member_of(stranger, 2)),
        "self-signed": lambda: authority.client(self_signed(authority)),
        "expired": lambda: authority.client(authority.issue(begins=-9, ends=-2, hosts=(HOSTS[2],))),
        "nobody": lambda: authority.client(authority.issue("CN=zk9")),
        "wildcard": lambda: authority.client(authority.issue("CN=*", hosts=("*", "*.0.0.2"))),
        "doubled": lambda: authority.client(authority.issue(f"CN={HOSTS[2]},CN=zk9")),
        "other": lambda: authority.client(member_of(authority, 3)),
        "itself": lambda: authority.client(member_of(authority, 1)),
        "no text": lambda: authority.client(authority.issue(hosts=b"\x30\x04\x82\x02\xff\xfe")),
        "email": lambda: authority.client(authority.issue("CN=zk9", hosts=b"\x30\x05\x81\x03a@b")),
        "no address": lambda: authority.client(authority.issue(hosts=b"\x30\x04\x87\x02\x7f\x00")),
        "a name": lambda: authority.client(
            authority.issue(hosts=b"\x30\x0b\x82\x09" + HOSTS[2].encode())
        ),
    }
    context = contexts[kind]()

    one, two = (Setting(member_of(authority, n)) for n in (1, 2))
    async with scene(authority, one, two) as it:
        heard = b""
        with suppress(OSError):  # it may fail in the handshake, or be cut off
            reader, writer = await it.knock(context)
            writer.write(encode_message(Hello(PROTOCOL_VERSION, NO_CLUSTER, 2, 7)))
            writer.write(encode_message(INFO))
            while piece := await reader.read(1000):
                heard += piece
        # The greeting may or may not arrive before the connection is cut off.
        assert heard in {b"", encode_message(it.members[1].hello) if kind == "other" else b""}
        await it.log.until(why)
        peers = it.members[1].peers
        assert not (peers.up or peers.strangers or peers.entering)
        assert it.members[1].inputs.calls == []


@pytest.mark.parametrize("revoked", [None, 1, 2], ids=["none", "the learner", "the leader"])
async def test_a_member_with_a_revoked_certificate_is_refused(authority, tmp_path, revoked):
    issued = {n: member_of(authority, n) for n in (1, 2)}
    trusted = tmp_path / "trusted.pem"
    listed = authority.revoke(*(issued[n] for n in issued if n == revoked))
    trusted.write_bytes(authority.path.read_bytes() + listed)
    lines = ("ssl.quorum.crl=true", f"ssl.quorum.trustStore.location={trusted}")

    one, two = (Setting(each, lines) for each in issued.values())
    async with scene(authority, one, two) as it:
        it.members[1].dial(2)
        if revoked is None:
            await it.members[2].inputs.until(("up", 1))
        else:
            await it.log.until("certificate verify failed: certificate revoked")
            assert it.members[1].inputs.calls == it.members[2].inputs.calls == []


async def test_a_resumed_session_is_refused(authority):
    """A certificate could have expired since the session began."""
    context = authority.client(member_of(authority, 2))
    context.maximum_version = ssl.TLSVersion.TLSv1_2

    one, two = (Setting(member_of(authority, n)) for n in (1, 2))
    async with scene(authority, one, two) as it:

        def call(session=None):
            opened = socket.create_connection((HOSTS[1], it.ports[1]), LIMIT_S)
            return context.wrap_socket(opened, session=session)

        first = await asyncio.to_thread(call)
        second = await asyncio.to_thread(call, first.session)
        assert second.session_reused
        assert await asyncio.to_thread(second.recv, 1) == b""
        await it.log.until("resumes a session")
        first.close()
        second.close()


def self_signed(authority):
    """Issue a certificate with a key that claims to be the authority."""
    directory = authority.directory / "again"
    directory.mkdir(exist_ok=True)
    return Authority(directory).issue("CN=server 2", hosts=(HOSTS[2],))


@pytest.mark.parametrize(
    ("kind", "why"),
    [
        ("stranger", "certificate verify failed"),
        ("other", "its certificate (127.0.0.3) names no host of server 2"),
        ("no text", "cannot read its certificate: "),
        ("no address", "cannot read its certificate: "),
    ],
)
async def test_a_dialled_server_must_prove_its_id(authority, stranger, kind, why):
    issued = {
        "stranger": member_of(stranger, 2),
        "other": member_of(authority, 3),
        "no text": authority.issue(hosts=b"\x30\x04\x82\x02\xff\xfe"),
        "no address": authority.issue(hosts=b"\x30\x04\x87\x02\x7f\x00"),
    }[kind]

    one, two = Setting(member_of(authority, 1)), Setting(issued)
    async with scene(authority, one, two) as it:
        it.members[1].dial(2)
        await it.log.until(why)
        assert it.members[1].inputs.calls == it.members[2].inputs.calls == []


async def test_a_dialled_server_without_tls_is_refused(authority):
    one, two = (Setting(member_of(authority, n)) for n in (1, 2))
    async with scene(authority, one, two) as it:
        it.members[2].peers.stop()

        async def answer(reader, writer):
            assert (await reader.read(1)) == b"\x16"
            writer.write(encode_message(Hello(PROTOCOL_VERSION, NO_CLUSTER, 2, 7)))
            writer.close()

        server = await asyncio.start_server(answer, HOSTS[2], 0)
        places = [(socket.AF_INET, server.sockets[0].getsockname())]
        it.members[1].peers.directory.quorum = lambda sid: tuple(places)
        it.members[1].dial(2)
        await it.log.until("over TLS: ")
        assert it.members[1].inputs.calls == []
        it.members[1].dial(None)
        server.close()


@pytest.mark.parametrize("said", [b"", b"\x16\x03\x01"])
async def test_a_handshake_that_stops_is_closed(authority, monkeypatch, said):
    monkeypatch.setattr(peer_tls, "GREETING_S", 0.05)
    one, two = (Setting(member_of(authority, n)) for n in (1, 2))
    async with scene(authority, one, two) as it:
        reader, writer = await it.knock()
        writer.write(said)
        assert await reader.read() == b""
        await it.log.until("no handshake within 0.05 s")


async def test_handshakes_of_strangers_are_bounded(authority):
    one, two = (Setting(member_of(authority, n)) for n in (1, 2))
    async with scene(authority, one, two) as it:
        peers = it.members[1].peers
        for _ in range(STRANGERS_MAX):
            await it.knock()
        reader, _ = await it.knock()
        assert await is_cut(reader)
        assert len(peers.entering) <= STRANGERS_MAX
        it.members[2].dial(1)  # the number of connections is bounded, and the others wait
        peers.stop()
        assert all(each.is_closing() for each in peers.entering)


# --- names -------------------------------------------------------------------------------------


def test_certificate_names_are_one_short_log_line():
    assert show(frozenset()) == "without a host"
    assert show(frozenset({"b", "a\nb", ip_address("10.0.0.1")})) == r"10.0.0.1, a\nb, b"
    assert show(frozenset({"ü" * SHOWN_MAX})) == "ü" * SHOWN_MAX
    assert len(show(frozenset({"x" * 9000}))) == SHOWN_MAX + 3
