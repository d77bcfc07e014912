"""`zkpy register -- COMMAND`: a program is registered while it is healthy, and no longer."""

import json
import shutil
import signal
import socket
import subprocess
import sys

import pytest
from click.testing import CliRunner
from kazoo.security import make_acl

from tests.pages import commands, systemd_unit
from tests.waiting import LIMIT_S, until
from zkpy.cli import register as module
from zkpy.cli.main import zkpy
from zkpy.recipes.registry import find
from zkpy.testing.realserver import HOST, free_ports

pytestmark = pytest.mark.served
ZKPY = (sys.executable, "-m", "zkpy", "register", "--name", "orders")
PROGRAM = """
import http.server, os, signal, sys

class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(503 if os.path.exists(sys.argv[2]) else 200)
        self.end_headers()

signal.signal(signal.SIGTERM, lambda number, frame: os._exit(7))
http.server.HTTPServer(("127.0.0.1", int(sys.argv[1])), Handler).serve_forever()
"""
ZKPY_WITH_BLOCKED_MAIN_THREAD = """
import signal, threading
from zkpy.cli.main import zkpy

threading.Thread(target=threading.Event().wait, daemon=True).start()  # It gets the signals.
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
zkpy()
"""
LISTENER = """
import signal, socket, sys

signal.pthread_sigmask(signal.SIG_SETMASK, [])
with socket.create_server((sys.argv[1], int(sys.argv[2]))):
    sys.stdin.read()
"""


def test_the_command_and_the_unit_of_the_manual_register_a_program(zookeeper):
    client = zookeeper.client()
    client.ensure_path("/services/orders")
    (port,) = free_ports(1)
    (words,) = commands("docs/guides/programs/services.md", "http.server", {"8000": str(port)})
    changes = {"8000": str(port), "/usr/bin/orders": f"python3 -m http.server {port}"}
    unit = systemd_unit("docs/guides/programs/services.md", "KillMode", changes)
    assert unit["ExecStart"].removeprefix("/opt/zkpy/bin/").split() == words
    words[2:2] = ["-s", zookeeper.hosts, "--drain=0", "--interval=0.1"]
    with subprocess.Popen([sys.executable, "-m", *words, "--bind", HOST]) as running:
        try:
            until(lambda: any(each.is_in_service for each in instances_of(client)))
            assert [each.port for each in instances_of(client)] == [port]
        finally:
            running.terminate()  # With KillMode=mixed, systemd signals only this process.
    assert instances_of(client) == []
    with pytest.raises(ConnectionRefusedError):
        socket.create_connection((HOST, port))


def instances_of(client):
    return [*find(client, "/services", "orders").instances.values()]


def test_a_program_is_registered_while_it_is_healthy(zookeeper, tmp_path):
    client = zookeeper.client()
    (port,) = free_ports(1)
    ill = tmp_path / "ill"
    ill.touch()

    def ids():
        return client.exists("/services/orders") and client.get_children("/services/orders")

    def instance():
        return json.loads(client.get("/services/orders/a")[0])

    def is_enabled():
        return instance().get("enabled", True)

    options = [*ZKPY, "--port", str(port), "--check", f"http://127.0.0.1:{port}/", "--id", "a"]
    options += ["--interval", "0.1", "--drain", "60", "--tag", "web", "--meta", "zone=x"]
    command = [sys.executable, "-c", PROGRAM, str(port), str(ill)]
    running = subprocess.Popen(
        [*options, "-s", zookeeper.hosts, "--", *command],
        stdin=subprocess.DEVNULL,
        stderr=subprocess.PIPE,
        text=True,
    )
    with running:
        while "503" not in running.stderr.readline():
            assert not ids()
        ill.unlink()
        assert until(ids) == ["a"]
        found = instance()
        assert (found["address"], found["port"]) == ("127.0.0.1", port)
        assert found["payload"]["metadata"] == {"zone": "x", "tags": '["web"]'}
        ill.touch()
        until(lambda: not is_enabled())
        ill.unlink()
        until(is_enabled)
        running.send_signal(signal.SIGTERM)
        until(lambda: not ids())
        assert running.poll() is None, "callers have time to move away"
        running.send_signal(signal.SIGTERM)
        assert running.wait(20) == 7


def test_a_signal_that_does_not_interrupt_the_main_thread_is_handled(zookeeper):
    (port,) = free_ports(1)
    command = [sys.executable, "-c", ZKPY_WITH_BLOCKED_MAIN_THREAD, "register", "--name=orders"]
    command += [f"--port={port}", f"--server={zookeeper.hosts}", "--drain=3600", "--"]
    command += [sys.executable, "-c", LISTENER, HOST, str(port)]
    client = zookeeper.client()
    client.ensure_path("/services/orders")
    with subprocess.Popen(command, stdin=subprocess.PIPE) as running:
        until(lambda: client.get_children("/services/orders"))
        running.terminate()
        until(lambda: not client.get_children("/services/orders"))
        running.terminate()
        assert running.wait(LIMIT_S) == 128 + signal.SIGTERM


@pytest.mark.parametrize(
    ("options", "code", "why"),
    [
        (["--port", "80", "--", "no-such-command"], 127, "no-such-command: no such command"),
        (["--port", "80", "--check", "tcp://a", "--", "true"], 2, "tcp://HOST:PORT"),
        (["--port", "80", "--meta", "a", "--", "true"], 2, "KEY=VALUE is expected"),
        (["--port", "80", "--address", "a..b", "--", "true"], 2, "is not a host name"),
        (["--port", "80", "--id", "a/b", "--", "true"], 2, "it has a slash"),
        (["--port", "80", "--base", "/", "--", "true"], 2, "is not a path"),
    ],
)
def test_a_mistake_is_told_before_anything_runs(options, code, why):
    done = CliRunner().invoke(zkpy, ["register", "--name", "orders", *options])
    assert done.exit_code == code and why in done.output


def test_a_refused_registration_is_explained(zookeeper):
    client = zookeeper.client()
    client.create("/services", acl=[make_acl("world", "anyone", read=True)])
    (port,) = free_ports(1)
    with socket.create_server(("127.0.0.1", port)):
        options = [*ZKPY, "--port", str(port), "--drain", "0", "-s", zookeeper.hosts]
        running = subprocess.Popen(
            [*options, "--", "sleep", "60"], stderr=subprocess.PIPE, text=True
        )
        with running:
            # After a slow start, the first line says that there is no connection yet.
            told = next(line for line in running.stderr if "no connection" not in line)
            running.terminate()
    assert told.startswith("zkpy: waiting: the ACL does not permit this")


def test_a_reason_that_comes_late_is_told(monkeypatch, capsys):
    steps = [("no connection to a server", "the ACL"), ("the ACL", "the ACL")]

    def step(announcement):
        why, announcement._reasons.last = steps.pop(0)
        if not steps:
            announcement._ended.set()
        return "waiting", why

    monkeypatch.setattr(module, "STARTING_S", 0)
    monkeypatch.setattr(module.Announcement, "_step", step)
    module.Announcement(None, "/", None, None, None, 0)._run()
    assert capsys.readouterr().err == "zkpy: waiting: the ACL\n"


def test_the_program_runs_without_a_server():
    """A failure of the registry must not keep a service from starting, nor from ending."""
    port, other = free_ports(2)
    options = [*ZKPY, "--port", str(port), "-s", f"127.0.0.1:{other}", "--drain", "60"]
    script = "trap 'exit 3' TERM; echo; while :; do sleep 0.01; done"
    running = subprocess.Popen([*options, "--", "sh", "-c", script], stdout=subprocess.PIPE)
    with running:
        running.stdout.readline()
        running.terminate()
        assert running.wait(20) == 3


def test_process_1_waits_for_all_that_end_there(zookeeper):
    """In a container, a program that leaves processes behind would fill the process table."""
    alone = ["unshare", "--pid", "--fork", "--kill-child", "--mount-proc"]
    if not shutil.which("unshare") or subprocess.run([*alone, "true"], check=False).returncode:
        pytest.skip("no rights to make a namespace")
    (port,) = free_ports(1)
    script = "sh -c 'sleep 0.2 &'; while ps -eo comm= | grep -q '^sleep'; do :; done; exit 3"
    command = [*alone, *ZKPY, "--port", str(port), "-s", zookeeper.hosts, "--", "sh", "-c", script]
    assert subprocess.run(command, timeout=60, check=False).returncode == 3
