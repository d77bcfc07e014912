"""`zkpy.testing.Server`: what it does to a server is what clients notice."""

import signal
import subprocess
import sys
from pathlib import Path

import pytest
from kazoo.exceptions import NodeExistsError
from kazoo.protocol.states import KazooState
from kazoo.security import OPEN_ACL_UNSAFE

from tests.recipes.faults import until
from zkpy.cli.client import requests
from zkpy.testing import Ensemble, Server
from zkpy.testing.realserver import free_ports

pytestmark = pytest.mark.served
ENDS_ABRUPTLY = """
import os, signal
import sys
from zkpy.testing import Ensemble, Server

server = Server(sys.argv[1])
server.start()
print(server.process.pid, flush=True)
os.kill(os.getpid(), signal.SIGKILL)
"""


@pytest.fixture(scope="module")
def server():
    with Server() as running:
        yield running


@pytest.fixture
def client(server):
    return server.client(timeout=30.0)


@pytest.fixture
def path(request):
    return f"/{request.node.name}"


def test_expire_ends_the_session_at_once(server, client, path):
    client.create(path, ephemeral=True)
    session = client.client_id[0]
    server.expire(client)
    assert client.client_id[0] != session
    assert client.exists(path) is None


def test_expire_takes_the_id_and_password_of_any_client(server, client, path):
    client.create(path, ephemeral=True)
    witness = server.client()
    server.expire(client.client_id)
    assert witness.exists(path) is None


def test_expire_of_a_client_that_was_never_started_says_so(server):
    from kazoo.client import KazooClient

    with pytest.raises(RuntimeError, match=r"no session: start\(\) it first"):
        server.expire(KazooClient(server.hosts))


@pytest.mark.parametrize("kind", [Server, Ensemble])
def test_a_client_needs_a_running_server(kind):
    idle = kind()
    with pytest.raises(RuntimeError, match="`with` block"):
        idle.client()
    idle.close()


def test_a_running_server_is_not_started_again(server):
    with pytest.raises(RuntimeError, match="stop"):
        server.start()


def test_advance_expires_a_session_without_connection_at_its_timeout(server, path):
    program = f"""
import os, signal
from kazoo.client import KazooClient
client = KazooClient({server.hosts!r}, timeout=30.0)
client.start()
client.create({path!r}, ephemeral=True)
os.kill(os.getpid(), signal.SIGKILL)
"""
    ended = subprocess.run([sys.executable, "-c", program], check=False)
    assert ended.returncode == -signal.SIGKILL
    witness = server.client()
    server.advance(20)
    assert witness.exists(path)
    server.advance(10)
    assert witness.exists(path) is None


def test_advance_keeps_the_sessions_of_connected_clients(server, client, path):
    client.create(path, ephemeral=True)
    server.advance(3600)
    assert client.exists(path)


def test_advance_with_silent_clients_expires_their_sessions(server, client, path):
    client.create(path, ephemeral=True)
    states = []
    client.add_listener(states.append)
    server.advance(30, silent=True)
    until(lambda: KazooState.LOST in states and client.connected)
    assert client.retry(client.exists, path) is None


def test_advance_removes_ttl_znodes(server, client, path):
    requests.create_ttl(client, path, b"", OPEN_ACL_UNSAFE, 60_000, False)
    server.advance(50)
    assert client.exists(path)
    server.advance(10)
    assert client.exists(path) is None


def test_a_clock_is_not_set_back(server):
    with pytest.raises(ValueError, match="-1"):
        server.advance(-1)


def test_cut_off_lasts_until_healed(server, client, path):
    client.create(path, ephemeral=True)
    with server.cut_off():
        until(lambda: client.state == KazooState.SUSPENDED)
        server.advance(31)
    until(lambda: client.connected)
    assert client.retry(client.exists, path) is None


def test_frozen_server_answers_nothing_until_healed(server, client, path):
    server.freeze()
    answer = client.create_async(path)
    with pytest.raises(RuntimeError, match="frozen"):
        server.advance(1)
    assert not answer.ready()
    server.heal()
    assert answer.get(30) == path


def test_data_and_sessions_survive_kill_and_start(server, client, path):
    client.create(path, ephemeral=True)
    session = client.client_id[0]
    server.kill()
    with pytest.raises(RuntimeError, match=r"stopped: start\(\)"):
        server.advance(1)
    server.start()
    assert client.retry(client.exists, path).ephemeralOwner == session


def test_chroot_confines_clients(server, client, path):
    client.create(path)
    server.chroot = path
    try:
        confined = server.client()
        confined.create("/inner")
    finally:
        server.chroot = ""
    assert client.get_children(path) == ["inner"]
    with pytest.raises(NodeExistsError):
        client.create(f"{path}/inner")


def test_given_directory_keeps_the_data(tmp_path):
    for _ in range(2):
        with Server(tmp_path) as server:
            server.client().ensure_path("/kept")
    with Server(tmp_path) as server:
        assert server.client().exists("/kept")


def test_the_server_ends_with_the_process_that_started_it(tmp_path):
    command = [sys.executable, "-c", ENDS_ABRUPTLY, tmp_path]
    process = subprocess.run(command, capture_output=True, text=True)
    assert process.returncode == -signal.SIGKILL, process.stderr
    pid = int(process.stdout)
    until(lambda: not is_running(pid))


def is_running(pid):
    """A process that has ended is a zombie until its parent asks for it."""
    try:
        stat = Path(f"/proc/{pid}/stat").read_text()
    except (FileNotFoundError, ProcessLookupError):
        return False
    return stat.rpartition(")")[2].split()[0] != "Z"


def test_the_package_imports_neither_kazoo_nor_the_simulator():
    program = "import sys, zkpy.testing; print(*sys.modules)"
    loaded = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True)
    names = loaded.stdout.split()
    assert "zkpy.testing" in names
    assert not [each for each in names if each.startswith(("kazoo", "zkpy.testing.", "attr"))]


def test_settings_may_choose_the_port():
    (port,) = free_ports(1)
    with Server(settings=f"clientPort={port}") as server:
        assert server.hosts == f"127.0.0.1:{port}"
