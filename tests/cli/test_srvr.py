"""What the commands say of a server that is there, and gives no session."""

import socket
import struct
import threading

import pytest
from click.testing import CliRunner
from kazoo.exceptions import SessionClosedRequireSaslError

from tests.server.processes import LIMIT_S, Members
from zkpy.cli.main import zkpy
from zkpy.cli.refusals import explain
from zkpy.cli.shell import REFUSED
from zkpy.cli.srvr import why_no_session

SOON = ("--timeout", "0.3")


@pytest.fixture
def pair(tmp_path):
    members = Members(tmp_path, 2, 0, "readonlymode.enabled=true")
    try:
        yield members
    finally:
        members.end()


def run(*words):
    return CliRunner().invoke(zkpy, words)


def test_commands_say_that_a_server_waits_for_a_quorum(pair):
    first = pair.all[0]
    first.start()
    first.until(lambda lines: "looking for a leader" in "".join(lines))
    for words in (
        ("shell", "-s", first.hosts, *SOON, "ls"),
        ("reconfig", "-s", first.hosts, *SOON, "--remove", "2"),
    ):
        done = run(*words)
        assert done.exit_code == REFUSED
        assert done.stderr.startswith(
            f"zkpy: {first.hosts} is running, but not serving: "
            "This ZooKeeper instance is not currently serving requests"
        )


def test_commands_say_that_a_server_is_read_only(pair):
    pair.start()
    first, second = pair.all
    second.end()
    patient = ("-s", first.hosts, "--timeout", str(LIMIT_S))
    done = run("shell", *patient, "-r", "create", "/x")
    assert done.exit_code == REFUSED
    assert done.stderr.endswith("the server is read-only: it has no connection to a quorum\n")
    done = run("shell", "-s", f"127.0.0.1:1,{first.hosts}", *SOON, "ls")
    assert done.exit_code == REFUSED
    assert (
        f"{first.hosts} is read-only, because it has no quorum; connect with `zkpy shell -r`"
        in done.stderr
    )


def test_an_impossible_host_name_is_reported():
    assert why_no_session("a..b:2181") == "no server answers at a..b:2181"


@pytest.mark.parametrize("linger", [None, struct.pack("ii", 1, 0)], ids=["end", "reset"])
def test_commands_explain_a_server_at_its_connection_limit(linger):
    with socket.create_server(("127.0.0.1", 0)) as full:

        def refuse():
            caller, _ = full.accept()
            caller.recv(1)
            if linger is not None:
                caller.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, linger)
            caller.close()

        refusing = threading.Thread(target=refuse)
        refusing.start()
        said = why_no_session(f"127.0.0.1:{full.getsockname()[1]}")
        refusing.join()
    assert "closes new connections at once; it may have reached maxClientCnxns" in said


def test_required_authentication_names_the_auth_option():
    assert "--auth" in explain(SessionClosedRequireSaslError())
