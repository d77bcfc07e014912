"""`EmbeddedServer`: its start, its log, its end, and the programs of its guide."""

import asyncio
import contextlib
import logging
import os
import signal
import socket
import subprocess
import sys
from pathlib import Path

import pytest
from kazoo.client import KazooClient

from tests.pages import example
from tests.testing.test_left_behind import lives
from tests.waiting import LIMIT_S, until
from zkpy.base.errors import ConfigError
from zkpy.cli.embedded_server import build_config
from zkpy.config import Setting
from zkpy.embedded import EmbeddedServer, StartError
from zkpy.embedded import server as supervising
from zkpy.embedded.process import spawn
from zkpy.testing.realserver import HOST, free_ports, opens_session

pytestmark = pytest.mark.served


@pytest.fixture
def port():
    return free_ports(1)[0]


@pytest.fixture
def server(tmp_path, port):
    return EmbeddedServer(tmp_path, port)


@pytest.fixture(autouse=True)
def processes(monkeypatch):
    """The processes that the test's servers start, none of which may be left."""
    started = []

    def note(command, **options):
        started.append(spawn(command, **options))
        return started[-1]

    monkeypatch.setattr(supervising, "spawn", note)
    yield started
    assert [each for each in started if each.returncode is None] == []


@contextlib.contextmanager
def connected(hosts):
    client = KazooClient(hosts)
    client.start(LIMIT_S)
    try:
        yield client
    finally:
        client.stop()
        client.close()


def lonely_member(directory, **options):
    """A member whose peer never starts."""
    port, *peers = free_ports(5)
    lines = {f"server.{n}": f"{HOST}:{peers.pop()}:{peers.pop()}" for n in (1, 2)}
    settings = {**lines, "serverId": 1, "initLimit": 10, "syncLimit": 5}
    return EmbeddedServer(directory, port, settings, **options)


def test_data_and_port_stay_from_one_start_to_the_next(server, port, processes, caplog):
    caplog.set_level(logging.INFO, "zkpy")
    with server, connected(server.hosts) as client:
        client.create("/kept", b"value")
        with pytest.raises(RuntimeError, match="started before"):
            server.start()
    assert not server.running
    with server, connected(f"{HOST}:{port}") as client:
        assert client.get("/kept")[0] == b"value"
    assert [each.returncode for each in processes] == [0, 0]
    assert ("zkpy.server", logging.INFO, "stopping: SIGTERM") in caplog.record_tuples
    assert [each for each in caplog.records if each.name == "zkpy.embedded"] == []


def test_a_file_is_read_and_variables_are_not(tmp_path, port, monkeypatch):
    monkeypatch.setenv("ZOO_TICK_TIME", "never")
    monkeypatch.setenv("ZKPY_LOG_LEVEL", "loud")
    file = tmp_path / "zoo.cfg"
    file.write_text(f"dataDir={tmp_path}/data\nclientPort=1\nclientPortAddress={HOST}\n")
    settings = {"log.level": "error"}
    with EmbeddedServer(port=port, settings=settings, zoo_cfg=file) as server:
        assert server.hosts == f"{HOST}:{port}"
        assert opens_session(port)


@pytest.mark.parametrize(
    ("settings", "message"),
    [
        ({"tickTime": "soon"}, 'settings: tickTime must be .*, not "soon"'),
        ({"log.format": "text"}, "the program's logging decides"),
        ({"clientPort": 0}, "choose a port"),
    ],
)
def test_a_refusal_has_the_message_of_the_server(tmp_path, settings, message):
    with pytest.raises(StartError, match=message):
        EmbeddedServer(tmp_path, settings=settings).start()


@pytest.mark.parametrize(
    ("line", "port"),
    [
        ("", None),
        ("admin.enableServer=false", None),
        ("admin.snapshot.enabled=false", None),
        ("admin.enableServer=true", 8080),
        ("admin.serverPort=8081", 8081),
    ],
)
def test_the_admin_server_opens_only_on_request(line, port, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    lines = ["dataDir=data", "clientPort=2181", *line.split()]
    Path("zoo.cfg").write_text("\n".join(lines))
    settings = [Setting(*each.split("="), "settings") for each in lines]
    for given in ((settings, None), ([], "zoo.cfg")):
        address = build_config(*given, str(tmp_path)).admin.address
        assert (address and address.port) == port


def test_data_never_moves_because_the_current_directory_is_gone(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    with pytest.raises(ConfigError, match="dataDir.*give an absolute path"):
        build_config([Setting("dataDir", "data", "settings")], None, str(tmp_path / "gone"))


def test_bad_arguments_are_named(server):
    with pytest.raises(TypeError, match="tickTime must be a str"):
        EmbeddedServer(settings={"tickTime": None})
    with pytest.raises(StartError, match="pass data_dir or zoo_cfg"):
        EmbeddedServer().start()
    with pytest.raises(RuntimeError, match="has not started"):
        _ = server.hosts


def test_a_process_that_is_no_server_is_reported(server, monkeypatch):
    monkeypatch.setattr(supervising, "COMMAND", [sys.executable, "-c", "import no_such_module"])
    with pytest.raises(StartError, match="no_such_module"):
        server.start()
    monkeypatch.setattr(supervising, "COMMAND", ["/no/such/python"])
    with pytest.raises(StartError, match="cannot start a process"):
        server.start()


def test_a_start_that_takes_too_long_names_the_obstacle(tmp_path, port, caplog):
    server = EmbeddedServer(tmp_path, port)
    with socket.create_server((HOST, port)):
        supervisor = server._supervise()
        until(lambda: "trying again" in caplog.text)
        with pytest.raises(TimeoutError, match=f"{port}.*in use"), supervisor.explaining_timeout():
            supervisor.hosts.result(0)
        server.stop()


def test_a_killed_server_is_started_again_and_a_stopped_one_is_not(
    server, port, processes, caplog, monkeypatch
):
    monkeypatch.setattr(supervising, "RESTART_S", 0)
    with server:
        processes[0].kill()
        until(lambda: len(processes) == 2 and opens_session(port))
        assert "the server ended with signal 9; starting it again" in caplog.text
        processes[1].terminate()
        until(lambda: not server.running)
        assert "the server ended with code 0, and stays down" in caplog.text


async def test_async_with_leaves_the_loop_free(server, port):
    turns = 0

    async def count():
        nonlocal turns
        while True:
            turns += 1
            await asyncio.sleep(0.001)

    counting = asyncio.create_task(count())
    async with server:
        assert turns > 1
        assert opens_session(port)
    counting.cancel()
    assert not server.running


async def test_a_start_that_is_given_up_leaves_no_process(tmp_path):
    with pytest.raises(TimeoutError, match="does not serve yet"):
        lonely_member(tmp_path, timeout=0.1).start()
    with pytest.raises(TimeoutError, match="does not serve yet"):
        await lonely_member(tmp_path, timeout=0.1).__aenter__()
    with pytest.raises(TimeoutError):
        async with asyncio.timeout(0.1), lonely_member(tmp_path):
            pass


PARENT = """
import os, pathlib, signal, sys
from zkpy.embedded import EmbeddedServer
EmbeddedServer(sys.argv[1], int(sys.argv[2]), {"admin.enableServer": False}).start()
tasks = pathlib.Path("/proc/self/task").glob("*/children")
print(*[each.read_text() for each in tasks], flush=True)
"""
ENDS = {
    "returns": "",
    "is killed": "os.kill(os.getpid(), signal.SIGKILL)",
    "leaves a fork": "sys.stdin.read() if os.fork() == 0 else os._exit(0)",
    "becomes another program": "os.execvp('cat', ['cat'])",
}


@pytest.mark.skipif(not Path("/proc/thread-self/children").exists(), reason="there is no /proc")
@pytest.mark.parametrize("how", ENDS)
def test_the_server_ends_with_its_parent(tmp_path, port, how):
    command = [sys.executable, "-c", PARENT + ENDS[how], tmp_path, str(port)]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as parent:
        child = int(parent.stdout.readline())
        until(lambda: not lives(child))


def test_the_first_program_of_the_guide(tmp_path, port, monkeypatch):
    monkeypatch.chdir(tmp_path)
    changes = {
        "port=2181": f"port={port}",
        "stop()": "stop(); client.close()",
    }
    exec(example("docs/guides/programs/embedding.md", "/starts", changes), {})
    assert (tmp_path / "shop-data/identity").exists()


@pytest.mark.ensemble
def test_three_copies_of_the_guide_elect_a_leader_and_then_another(tmp_path):
    first, _, _, *peers = free_ports(9)
    changes = {
        f"shop{n}.example.org:2888:3888": f"{HOST}:{peers.pop()}:{peers.pop()}" for n in (1, 2, 3)
    }
    changes["2181, settings"] = f"{first - 1} + int(number), settings"
    changes["timeout=10"] = "timeout=4"
    program = example("docs/guides/programs/embedding.md", "# shop.py", changes)
    printed = tmp_path / "printed"

    def terms():
        lines = map(str.split, printed.read_text().splitlines())
        return [(words[1], int(words[-1])) for words in lines if "leads" in words]

    with printed.open("ab") as out, contextlib.ExitStack() as stack:
        copies = {}
        for number in "123":
            copy = subprocess.Popen(
                [sys.executable, "-c", program, number], cwd=tmp_path, stdout=out
            )
            copies[number] = stack.enter_context(copy)
            stack.callback(copy.kill)
        leader, epoch = until(terms)[-1]
        os.kill(copies[leader].pid, signal.SIGKILL)
        until(lambda: terms()[-1][0] != leader)
        assert terms()[-1][1] > epoch
    until(lambda: not any(opens_session(first + n) for n in range(3)))
