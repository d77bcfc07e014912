"""Ensembles of real processes: they form, survive their leader, take members back."""

import shutil
import signal
import socket
import sys
import threading
from functools import partial
from itertools import islice

import pytest

from tests import os_messages
from tests.server.figures import keys_of, left_out
from tests.server.processes import LIMIT_S, Members, is_told
from tests.simulator.malformed_input import packet
from zkpy.testing.proxy import frames_of
from zkpy.wire.client import encode_frame
from zkpy.wire.codes import ErrorCode, OpCode
from zkpy.wire.records import OPEN_ACL, ConnectRequest, CreateRequest


@pytest.fixture(scope="module")
def ensemble(tmp_path_factory):
    """Three voters and an observer.  Each test leaves all four serving."""
    members = Members(tmp_path_factory.mktemp("ensemble"), 3, 1)
    try:
        members.start()
        yield members
    finally:
        members.end()


def test_each_member_takes_writes_and_shows_those_of_the_others(ensemble):
    clients = [ensemble.connect(each.hosts) for each in ensemble.all]
    clients[0].ensure_path("/each")
    for number, client in enumerate(clients):
        client.create(f"/each/{number}", str(number).encode())
    for client in clients:
        client.sync("/each")
        assert sorted(client.get_children("/each")) == ["0", "1", "2", "3"]
        assert client.get("/each/3")[0] == b"3"


def test_members_report_their_role_and_figures(ensemble):
    modes = [each.monitor()["zk_server_state"] for each in ensemble.all]
    assert sorted(modes) == ["follower", "follower", "leader", "observer"]
    assert modes[3] == "observer"
    assert [each.ask("isro") for each in ensemble.all] == ["rw"] * 4
    leader = ensemble.find_leader()
    shown = leader.monitor()
    assert shown["zk_synced_followers"] == "2"
    assert shown["zk_learners"] == "3"
    assert shown["zk_quorum_size"] == "3"
    assert int(shown["zk_cnt_leader_unavailable_time"]) >= 1
    text = "".join(leader.lines)
    assert f"server {leader.number}, one of 3 voters, listening on" in text
    assert "PEERS ARE NOT AUTHENTICATED" not in text, "no other machine can reach them"
    assert "cannot reach this one" not in text, "all are on loopback"


def test_every_role_has_zookeepers_mntr_keys(ensemble):
    """All keys but those that zkpy lacks are there."""
    for each in ensemble.all:
        shown = each.monitor()
        wanted = keys_of(shown["zk_server_state"], each.number)
        assert len(wanted) > 150
        assert sorted(wanted - shown.keys()) == []
        assert not {f"zk_{key}" for key in left_out()} & shown.keys()


def test_every_member_shows_all_sessions(ensemble):
    client = ensemble.connect(ensemble.all[3].hosts)
    session = f"\n0x{client.client_id[0]:x}\t10000ms\n"
    leader = ensemble.find_leader()
    for each in ensemble.all:
        ensemble.connect(each.hosts).sync("/")
        said = each.ask("dump")
        assert (each is leader) == ("\nSession Sets (" in said)
        assert (each is leader) != (session in said)
        assert (each is leader) != ("\nGlobal Sessions(" in said)
        assert " sessionId: 0x0\n" in said, "the connection that asks has none"


def test_killed_leader_is_replaced_and_comes_back(ensemble):
    client = ensemble.connect(ensemble.hosts)
    client.ensure_path("/failover")
    session = client.client_id
    client.create("/failover/mine", ephemeral=True)
    leader = ensemble.find_leader()
    leader.end()
    for number in range(20):
        client.retry(client.create, f"/failover/{number}", b"v")
    assert client.client_id == session
    assert client.exists("/failover/mine").ephemeralOwner == session[0]
    for other in ensemble.all:
        if other is not leader:
            other.until(partial(is_told, "WARNING  looking for a leader"))
    leader.start()
    leader.until_serving()
    returned = ensemble.connect(leader.hosts)
    returned.sync("/failover")
    assert len(returned.get_children("/failover")) == 21
    returned.create("/failover/again")
    assert leader.ask("srvr").count("Mode: follower\n") == 1


def test_member_that_lost_its_data_gets_it_anew(ensemble):
    leader = ensemble.find_leader()
    lost = next(each for each in ensemble.all[:3] if each is not leader)
    assert lost.end(signal.SIGTERM) == 0
    client = ensemble.connect(leader.hosts)
    client.create("/anew", b"v" * 100)
    text = lost.config.read_text()
    remove(lost.data)
    lost.write_files(text.partition("clientPortAddress=127.0.0.1\n")[2])
    lost.start()
    lost.until_serving()
    assert ensemble.connect(lost.hosts).get("/anew")[0] == b"v" * 100


def remove(directory):
    for path in sorted(directory.rglob("*"), reverse=True):
        path.rmdir() if path.is_dir() else path.unlink()


def test_session_moves_between_members(ensemble):
    """kazoo does this when its server ends: it takes the session's id and password to another
    one."""
    first, second = (each for each in ensemble.all[:3] if each is not ensemble.find_leader())
    client = ensemble.connect(first.hosts)
    client.create("/moved", b"", ephemeral=True)
    session = client.client_id
    gone, back = threading.Event(), threading.Event()

    def note(state):
        (back if gone.is_set() and state == "CONNECTED" else gone).set()

    client.add_listener(note)
    client.set_hosts(second.hosts)
    first.end()
    assert back.wait(LIMIT_S)
    assert client.client_id == session
    assert client.exists("/moved").ephemeralOwner == session[0]
    assert f"sid=0x{session[0]:x}" in second.ask("cons")
    first.start()
    first.until_serving()


@pytest.mark.parametrize("index", [0, 3], ids=["voter", "observer"])
def test_ephemeral_goes_when_its_session_expires(ensemble, index):
    """The owner's connection goes silent at one server, and the event comes at another."""
    watching = ensemble.connect(ensemble.all[1].hosts)
    deleted = threading.Event()
    path = f"/silent-{index}"

    def note(event):
        if event.type == "DELETED":
            deleted.set()

    owner = leave_ephemeral(ensemble.all[index], path)
    try:
        watching.sync(path)
        # On a slow machine the session, of one second, may have expired before this check.
        assert watching.exists(path, watch=note) is None or deleted.wait(LIMIT_S)
    finally:
        owner.close()


def leave_ephemeral(member, path):
    """Open a session with the shortest timeout, without pings.

    Both requests leave at once: on a slow machine, the session might expire between them."""
    opened = socket.create_connection(("127.0.0.1", member.client_port), LIMIT_S)
    create = packet(OpCode.CREATE, CreateRequest(path, b"", list(OPEN_ACL), 1))
    connect = ConnectRequest(0, 0, 100, 0, bytes(16), False).encode()
    opened.sendall(encode_frame(connect) + encode_frame(create))
    _, created = islice(frames_of(opened), 2)
    assert int.from_bytes(created[12:16], signed=True) == ErrorCode.OK
    return opened


@pytest.mark.served
def test_without_a_quorum_a_member_answers_health_checks(tmp_path):
    """It also stops at once on SIGTERM."""
    members = Members(tmp_path, 3)
    alone = members.all[0]
    alone.start()
    try:
        alone.until(lambda lines: any("looking for a leader" in line for line in lines))
        assert alone.ask("ruok") == "imok"
        assert alone.ask("isro") == "null"
        assert "not currently serving requests" in alone.ask("srvr")
        assert alone.end(signal.SIGTERM) == 0
    finally:
        members.end()


@pytest.mark.served
def test_voters_are_those_in_the_log_not_in_the_files(tmp_path):
    """A server line is added to one file, as with ZooKeeper."""
    members = Members(tmp_path, 3)
    first = members.all[0]
    lines = first.config.read_text().partition("clientPortAddress=127.0.0.1\n")[2]
    try:
        members.start()
        assert first.end(signal.SIGTERM) == 0
        first.write_files(f"{lines}\nserver.4=localhost:1:2")
        first.start()
        first.until_serving()
        text = "".join(first.lines)
        assert (
            f"WARNING  {first.config} names voters 1 2 3 4, but the ensemble has voters 1 2 3; "
            "it changes once all servers that run have the same lines\n"
        ) in text
        assert text.count("but the ensemble has") == 1
        assert "server 1, one of 3 voters, listening on" in text
        shown = first.ask("conf").partition("membership: \n")[2].split("\n")
        assert shown[0] == (
            f"server.1=localhost:{first.quorum_port}:{first.election_port}:participant"
        )
        names = [line.partition("=")[0] for line in shown]
        assert names == ["server.1", "server.2", "server.3", "version"]
    finally:
        members.end()


@pytest.mark.served
def test_an_ensemble_that_lost_most_data_reports_why_it_cannot_elect(tmp_path):
    """D5: two of three have lost their directories, so no leader is elected, and the log says
    why."""
    members = Members(tmp_path, 3)
    try:
        members.start()
        for each in members.all:
            each.end()
        *wiped, kept = members.all
        for each in wiped:
            shutil.rmtree(each.data)
            each.data.mkdir()
            (each.data / "myid").write_text(f"{each.number}\n")
        for each in members.all:
            each.start()
        kept.until(lambda lines: any("no leader can be elected" in line for line in lines))
        said = kept.ask("srvr")
        assert said.startswith("This ZooKeeper instance is not currently serving requests\n")
        assert "server 1 has no data, server 2 has no data" in said
    finally:
        members.end()


@pytest.mark.served
@pytest.mark.parametrize(
    "kind", [socket.SOCK_STREAM, socket.SOCK_DGRAM], ids=["quorum", "election"]
)
def test_a_taken_port_of_members_is_waited_for(tmp_path, kind):
    members = Members(tmp_path, 3)
    member = members.all[0]
    stream = kind == socket.SOCK_STREAM
    port = member.quorum_port if stream else member.election_port
    with socket.socket(socket.AF_INET, kind) as taken:
        taken.bind(("127.0.0.1", port))
        if stream:
            taken.listen()
        member.start()
        use = "TCP, the quorum port" if stream else "UDP, the election port"
        said = (
            f"{member.config}: server.1: cannot listen on localhost:{port} ({use}): "
            f"{os_messages.EADDRINUSE}; trying again"
        )
        member.until(lambda lines: any(said in line for line in lines))
        assert sorted(path.name for path in member.data.iterdir()) == ["myid"]
    member.until(lambda lines: "looking for a leader" in "".join(lines))
    member.end()


@pytest.mark.served
def test_a_member_that_hears_no_other_names_them(tmp_path, monkeypatch):
    members = Members(tmp_path, 3)
    alone = members.all[0]
    command = [sys.executable, "-c", QUICK, str(alone.config)]
    monkeypatch.setattr(alone, "command", lambda: command)
    alone.start()
    try:
        alone.until(lambda lines: is_told("No answer from server 2 and server 3 (down, or", lines))
    finally:
        members.end()


QUICK = """
import sys
from zkpy.cli.main import run
from zkpy.server import app
app.PATIENCE_S = 0.5
run(sys.argv[1:])
"""
