"""Three real servers that use TLS with each other, and a stranger that tries to join."""

import socket

import pytest

from tests import os_messages
from tests.recipes.faults import until
from tests.server.authority import Authority, lines_of
from tests.server.processes import LIMIT_S, Members
from zkpy.config.tls import MEMBERS
from zkpy.wire.peer import (
    NO_CLUSTER,
    PROTOCOL_VERSION,
    Hello,
    Notification,
    encode_message,
)
from zkpy.wire.votes import encode_notification

pytestmark = pytest.mark.served

KEY = "0123456789abcdef" * 4


@pytest.fixture(name="authority")
def make_authority(tmp_path):
    return Authority(tmp_path)


def lines(authority, *more):
    """The zoo.cfg lines for TLS.  On one machine, all members can share a certificate."""
    key_file = authority.directory / "election.key"
    key_file.write_text(f"{KEY}\n")
    key_file.chmod(0o600)
    issued = authority.issue("CN=localhost", hosts=("localhost",))
    return "\n".join([*lines_of(authority, issued, MEMBERS), f"electionKeyFile={key_file}", *more])


@pytest.fixture
def ensemble(tmp_path, authority):
    members = Members(tmp_path, 3, more=lines(authority, "sslQuorum=true"))
    try:
        members.start()
        yield members
    finally:
        members.end()


def test_members_link_over_tls(ensemble, authority):
    client = ensemble.connect(ensemble.hosts)
    client.create("/a", b"x" * 500_000)
    for each in ensemble.all:
        beside = ensemble.connect(each.hosts)
        beside.sync("/a")
        assert beside.get("/a")[0] == b"x" * 500_000
        text = "".join(each.lines)
        assert "NOT AUTHENTICATED" not in text and KEY not in text
    leader = ensemble.find_leader()
    leader.end()
    for each in ensemble.all:
        if each is not leader:
            each.until(lambda found: "leading" in "".join(found) or "following" in "".join(found))
    leader.start()
    leader.until_serving()
    ensemble.connect(ensemble.hosts).create("/b")


def test_a_member_without_a_certificate_is_refused(ensemble):
    leader = ensemble.find_leader()
    with socket.create_connection(("localhost", leader.quorum_port), LIMIT_S) as opened:
        other = 1 if leader.number != 1 else 2
        opened.sendall(encode_message(Hello(PROTOCOL_VERSION, NO_CLUSTER, other, 7)))
        opened.settimeout(LIMIT_S)
        assert opened.recv(1000) == b""
    leader.until(lambda found: "the other end does not use TLS" in "".join(found))
    forged = Notification(0, 0, NO_CLUSTER, other, 7, 1, 0, 1, other, 0, 0)
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as datagrams:
        datagrams.sendto(encode_notification(forged), ("127.0.0.1", leader.election_port))
    leader.until(lambda found: "datagram without a valid signature" in "".join(found))


def test_tls_is_enabled_without_an_outage(tmp_path, authority):
    """Members change from plain links to TLS alone, one after the other, in three rounds."""
    members = Members(tmp_path, 3)
    before = {each.number: each.config.read_text() for each in members.all}
    try:
        members.start()
        members.connect(members.hosts).create("/0")
        both, tls = "portUnification=true", "sslQuorum=true"
        for number, switches in enumerate(([both], [both, tls], [tls]), 1):
            for each in members.all:
                each.end()
                each.config.write_text(before[each.number] + lines(authority, *switches) + "\n")
                each.start()
                each.until_serving()
            members.connect(members.hosts).create(f"/{number}")
        text = "".join(line for each in members.all for line in each.lines)
        assert "NOT AUTHENTICATED" not in text
        client = members.connect(members.all[0].hosts)
        assert {"0", "1", "2", "3"} < set(client.get_children("/"))
    finally:
        members.end()


def test_partly_protected_ports_are_warned_of(tmp_path, authority):
    more, said = "sslQuorum=true\nportUnification=true", "PEERS ARE NOT AUTHENTICATED (portUnif"
    text = "\n".join(lines_of(authority, authority.issue(hosts=("localhost",)), MEMBERS))
    members = Members(tmp_path, 3, more=f"{text}\n{more}\nquorumListenOnAllIPs=true")
    member = members.all[0]
    try:
        member.start()
        member.until(lambda found: said in "".join(found))
    finally:
        members.end()


@pytest.mark.parametrize(
    ("text", "why"),
    [
        (None, f"cannot read the file: {os_messages.ENOENT}"),
        ("\n", "each line must"),
        ("short", "each line must"),
    ],
)
def test_an_unusable_election_key_file_ends_the_start(tmp_path, text, why):
    path = tmp_path / "key"
    if text is not None:
        path.write_text(text)
    members = Members(tmp_path, 3, more=f"electionKeyFile={path}")
    member = members.all[0]
    member.start()
    assert member.until_ended() == 1
    (line,) = member.lines
    at = member.config.read_text().splitlines().index(f"electionKeyFile={path}") + 1
    assert f"{member.config}:{at}: electionKeyFile={path}: {why}" in line
    assert sorted(path.name for path in member.data.iterdir()) == ["myid"]


def test_members_log_in_while_one_of_them_requires_it(tmp_path):
    """The last round of switching it on; then one member has a wrong password."""
    jaas = tmp_path / "jaas.conf"
    module = "org.apache.zookeeper.server.auth.DigestLoginModule required"
    text = f"""
        QuorumServer {{ {module} user_zk="a secret"; }};
        QuorumLearner {{ {module} username="zk" password="a secret"; }};
    """
    jaas.write_text(text)
    wrong = tmp_path / "wrong.conf"
    wrong.write_text(text.replace('password="a secret"', 'password="other"'))
    on, required = "quorum.auth.enableSasl=true", "quorum.auth.serverRequireSasl="
    more = f"{on}\nquorum.auth.learnerRequireSasl=true\n{required}false\n"
    members = Members(tmp_path, 3, more=f"{more}java.security.auth.login.config={jaas}")
    first, *others = members.all
    first.config.write_text(first.config.read_text().replace(f"{required}false", f"{required}true"))
    try:
        members.start()
        members.connect(first.hosts).create("/a")
        first.end()
        first.config.write_text(first.config.read_text().replace(str(jaas), str(wrong)))
        first.start()
        first.until(lambda found: "it refuses this server, and its log says why" in "".join(found))
        said = "refusing a link with server 1 (127.0.0.1): unknown user or wrong password: 'zk'"
        until(lambda: any(said in "".join(each.lines) for each in others))
        assert members.connect(others[0].hosts).exists("/a")
        assert "secret" not in "".join(line for each in members.all for line in each.lines)
    finally:
        members.end()
