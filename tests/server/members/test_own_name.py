"""Servers wait for the name server: after a power cut, they may be up long before it."""

import contextlib
import sys
import threading
import time

import pytest

from zkpy.config import ClientAddress
from zkpy.server import sockets
from zkpy.server.sockets import bind, wait_to_bind
from zkpy.testing.realserver import HOST, START_S, RealServer, free_ports

SCRIPT = """
import sys
from pathlib import Path
from zkpy.cli.main import run
from zkpy.server import sockets
from zkpy.server.members import addresses

def look_up(host):
    return ["127.0.0.1"] if Path(sys.argv[1]).exists() else []

sockets.look_up = addresses.look_up = look_up
addresses.LOOK_UP_S = sockets.RETRY_S = 0.1
run(["serve", sys.argv[2]])
"""


def ask_until_there(member):
    deadline = time.monotonic() + START_S
    while time.monotonic() < deadline:
        with contextlib.suppress(OSError):
            return member.ask("ruok")
        time.sleep(0.02)
    raise AssertionError(member.log.read_text())


@pytest.mark.served
def test_three_members_whose_names_do_not_resolve_yet_form_an_ensemble_later(tmp_path):
    names, ports = tmp_path / "names", free_ports(9)
    lines = "".join(f"server.{n}=zk{n}.test:{ports[n + 2]}:{ports[n + 5]}\n" for n in (1, 2, 3))
    command = (sys.executable, "-c", SCRIPT, str(names))
    members = [RealServer(tmp_path, command, n, more=lines, port=ports[n - 1]) for n in (1, 2, 3)]
    try:
        for member in members:
            member.start(wait=False)
        for member in members:
            assert ask_until_there(member) == "imok"
            assert not member.serves()
        names.touch()
        for member in members:
            member.wait()
    finally:
        for member in members:
            member.stop()
    log = members[0].log.read_text()
    assert log.count("zoo-1.cfg: server.1: the name zk1.test does not resolve; trying again") == 1
    assert "listening for the other members on zk1.test:" in log


def test_a_client_address_is_bound_once_it_resolves(monkeypatch, caplog):
    answers = iter([[], ["192.0.2.1"], [HOST]])
    monkeypatch.setattr(sockets, "look_up", lambda host: next(answers))
    monkeypatch.setattr(sockets, "RETRY_S", 0)
    found = wait_to_bind(lambda: bind(ClientAddress("zk1", 0)), "zoo.cfg:3", threading.Event())
    assert found is not None and found[0].getsockname()[0] == HOST
    found[0].close()
    (said,) = caplog.messages
    assert said.startswith("zoo.cfg:3: the name zk1 does not resolve; trying again every second")


def test_a_stopped_server_waits_for_no_name():
    stopped = threading.Event()
    stopped.set()
    assert wait_to_bind(lambda: 1, "zoo.cfg:3", stopped) is None
