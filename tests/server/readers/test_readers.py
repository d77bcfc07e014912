"""A server with reader processes, seen by its clients and its operator."""

import asyncio
import contextlib
import os
import re
import signal
import socket
import struct
import sys
from functools import partial
from pathlib import Path
from threading import Event
from types import SimpleNamespace

import pytest

from tests.server.test_process import LIMIT_S, connect, serve, start
from tests.waiting import until
from zkpy.embedded.process import TIED
from zkpy.server.readers.inquiries import Inquiries
from zkpy.server.readers.moving import HOLD_S
from zkpy.server.readers.process import ReaderProcess
from zkpy.server.readers.reports import PATHS_AT_ONCE, Figures, WatchTable
from zkpy.server.readers.supervisor import Line, Readers
from zkpy.server.step_runner import StepRunner
from zkpy.wire.client import ClientConnection, Request, Role
from zkpy.wire.codes import OpCode
from zkpy.wire.reader import NUMBER, Kind, pack
from zkpy.wire.records import ConnectRequest, GetDataRequest

__all__ = ["connect", "start"]  # fixtures
pytestmark = pytest.mark.served


def ask(hosts, word):
    host, _, port = hosts.rpartition(":")
    with socket.create_connection((host, int(port)), LIMIT_S) as opened:
        opened.sendall(word.encode())
        return b"".join(iter(lambda: opened.recv(65536), b"")).decode()


def figures(hosts):
    return dict(line.split("\t") for line in ask(hosts, "mntr").splitlines())


def pid_of(server, reader):
    return int(server.find(rf"reader {reader} is process (\d+)"))


def template_of(server):
    main = server.process.pid
    (template,) = Path(f"/proc/{main}/task/{main}/children").read_text().split()
    return int(template)


def test_readers_serve_as_one_server(start, connect, tmp_path):
    server = serve(start, tmp_path, "-Dreaders=2", "-D4lw.commands.whitelist=*")
    clients = [connect(server.hosts) for _ in range(4)]
    for number, client in enumerate(clients):
        client.create(f"/{number}", ephemeral=True)
        assert all(each.exists(f"/{number}") for each in clients)
    clients[0].create("/long", bytes(900_000))  # more than a socket holds
    assert all(len(each.get("/long")[0]) == 900_000 for each in clients)
    seen = figures(server.hosts)
    assert int(seen["zk_num_alive_connections"]) >= 4
    assert seen["zk_ephemerals_count"] == "4"
    assert int(seen["zk_packets_received"]) >= 4 * 6
    shown = ask(server.hosts, "cons")
    assert all(f"sid={client.client_id[0]:#x}" in shown for client in clients)
    changed = Event()
    clients[1].get("/0", watch=lambda event: changed.set())
    victim = pid_of(server, 1)
    os.kill(victim, signal.SIGKILL)
    server.find(r"(reader 1 was ended by SIGKILL)")
    pid_of(server, 3)
    for client in clients:
        assert client.retry(client.get, "/0")[1].ephemeralOwner == clients[0].client_id[0]
    clients[0].set("/0", b"new")
    assert changed.wait(LIMIT_S)
    assert server.end() == 0


def find_next(server, text):
    """Wait until the log says this once more."""
    times = server.text.count(text) + 1
    server.find(f"(?s)((?:{text}.*){{{times}}})")


ALWAYS_MOVING = """
import os, time
from zkpy.cli import main
from zkpy.server.readers import moving, supervisor

def send(*arguments, send=moving.send):
    until = time.monotonic() + 15
    if os.path.exists({pause!r}):
        os.write(2, b"process %d pauses\\n" % os.getpid())
    while os.path.exists({pause!r}) and time.monotonic() < until:
        time.sleep(0.01)
    send(*arguments)

moving.send, supervisor.RENEW_S, supervisor.GROWTH_BYTES_MAX = send, 0.05, -1 << 40
main()
"""


@pytest.fixture
def restless(start, tmp_path):
    """Starts servers whose readers move to new processes all the time.  While there is a file
    `pause`, the old process keeps its clients, but for no longer than some seconds."""
    start.command = (sys.executable, "-c", ALWAYS_MOVING.format(pause=str(tmp_path / "pause")))
    return start


def test_a_reader_stays_while_a_client_does_not_read(restless, connect, tmp_path):
    server = serve(restless, tmp_path, "-Dreaders=1")
    client = connect(server.hosts)
    client.create("/long", bytes(900_000))
    host, _, port = server.hosts.rpartition(":")
    ours = ClientConnection(Role.CLIENT, 1 << 20)
    with socket.create_connection((host, int(port)), LIMIT_S) as slow:
        slow.sendall(ours.send(ConnectRequest(0, 0, 10_000, 0, bytes(16), False)))
        ours.receive_data(slow.recv(100))
        get = Request(1, OpCode.GET_DATA, GetDataRequest("/long", False))
        slow.sendall(b"".join(ours.send(get) for _ in range(40)))  # more than the kernel holds
        slow.recv(1)
        find_next(server, "renewing")
        find_next(server, "renewing")
        moves = server.text.count("is process")
        find_next(server, "renewing")
        assert server.text.count("is process") == moves
        assert client.exists("/long")
    find_next(server, "is process")


def test_clients_notice_nothing_when_their_reader_moves(restless, connect, tmp_path):
    """Each reader moves to a new process again and again, below clients that write, read, watch
    and are silent."""
    server = serve(restless, tmp_path, "-Dreaders=2", "-D4lw.commands.whitelist=*")
    clients = [connect(server.hosts) for _ in range(6)]
    states = []
    for number, client in enumerate(clients):
        client.add_listener(states.append)
        client.create(f"/{number}", ephemeral=True)
    writer, watchers = clients[0], clients[1:]
    writes = 0
    while len(re.findall("renewing reader", server.text)) < 8:
        told = [Event() for _ in watchers]
        for event, watcher in zip(told, watchers, strict=True):
            watcher.get("/0", watch=lambda change, event=event: event.set())
        writes += 1
        writer.set("/0", b"new")
        assert all(event.wait(LIMIT_S) for event in told)
    assert states == []
    shown = ask(server.hosts, "cons")
    received = [re.search(rf"recved=(\d+).*sid={each.client_id[0]:#x}", shown) for each in clients]
    assert all(found is not None and int(found[1]) > writes for found in received)
    assert figures(server.hosts)["zk_num_alive_connections"] == "7"
    assert server.end() == 0


def test_a_process_that_keeps_its_clients_is_ended(restless, connect, tmp_path):
    """Otherwise they would wait for answers."""
    server = serve(restless, tmp_path, "-Dreaders=1", "-DtickTime=200")
    client = connect(server.hosts)
    (tmp_path / "pause").touch()
    still = server.find(r"process (\d+) pauses")
    server.find(rf"(ending process {still})\n")
    (tmp_path / "pause").unlink()
    assert client.retry(client.exists, "/")


def test_a_client_can_leave_while_it_moves(restless, connect, tmp_path):
    server = serve(restless, tmp_path, "-Dreaders=1", "-D4lw.commands.whitelist=*")
    client = connect(server.hosts)
    host, _, port = server.hosts.rpartition(":")
    leaving = socket.create_connection((host, int(port)), LIMIT_S)

    def count_connections():
        return int(figures(server.hosts)["zk_num_alive_connections"]) - 1  # one asks for this

    until(lambda: count_connections() == 2)
    (tmp_path / "pause").touch()
    server.find(r"(pauses)")
    leaving.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    leaving.close()  # with a reset
    (tmp_path / "pause").unlink()
    assert client.exists("/")
    until(lambda: count_connections() == 1)


def runs(pid):
    """A process that has ended has no command line, even before its status is collected."""
    with contextlib.suppress(OSError):
        return Path(f"/proc/{pid}/cmdline").read_bytes()
    return False


def test_no_reader_outlives_the_main_process(start, connect, tmp_path):
    server = serve(start, tmp_path, "-Dreaders=2", "-D4lw.commands.whitelist=*")
    connect(server.hosts).create("/a")
    others = [template_of(server), pid_of(server, 1), pid_of(server, 2)]
    server.end(signal.SIGKILL)
    until(lambda: not any(map(runs, others)))


def test_readers_hold_no_port_and_no_lock(start, connect, tmp_path):
    """The main process opens its port and its locks under the numbers of closed descriptors."""
    start.command = ("sh", "-c", f'unset {TIED}; exec "$@" <&- >&-', "sh", *start.command)
    server = serve(start, tmp_path, "-Dreaders=1")
    assert connect(server.hosts).exists("/")
    held = [os.readlink(f"/proc/{pid_of(server, 1)}/fd/{number}") for number in (0, 1)]
    assert held == [os.devnull, os.devnull]
    assert server.end() == 0


def test_the_main_process_serves_when_no_reader_is_left(start, connect, tmp_path):
    server = serve(start, tmp_path, "-Dreaders=1")
    client = connect(server.hosts)
    client.create("/a", ephemeral=True)
    os.kill(template_of(server), signal.SIGKILL)
    server.find("(process that starts readers has ended)")
    os.kill(pid_of(server, 1), signal.SIGKILL)
    server.find("(main process serves all clients)")
    assert client.retry(client.get, "/a")[1].ephemeralOwner == client.client_id[0]


def test_a_template_that_stands_still_is_given_up(start, connect, tmp_path):
    """Readers that were to be started meanwhile are not."""
    server = serve(start, tmp_path, "-Dreaders=1", "-DtickTime=200")
    client = connect(server.hosts)
    os.kill(template_of(server), signal.SIGSTOP)
    os.kill(pid_of(server, 1), signal.SIGKILL)
    server.find("(process that starts readers stands still)")
    server.find("(main process serves all clients)")
    assert client.retry(client.exists, "/")
    assert server.text.count("stands still") == 1


@pytest.fixture
def snapshot_line():
    """The line to a template, and what it leaves unread."""
    socket_in_kernel = SimpleNamespace(unread=0)
    transport = SimpleNamespace(
        set_write_buffer_limits=lambda high: None,
        get_write_buffer_size=lambda: socket_in_kernel.unread,
    )
    members = SimpleNamespace(hold_leader=partial(setattr, socket_in_kernel, "holds_leader"))
    readers = SimpleNamespace(_members=members, receive=lambda line, frames: None)
    near, far = socket.socketpair()
    with near, far:
        line = Line(readers, 0, near)
        readers._processes = lambda: [line]
        readers.pace = partial(Readers.pace, readers)
        line.connection_made(transport)
        yield line, socket_in_kernel


def test_a_large_snapshot_arrives_no_faster_than_the_template_reads(snapshot_line):
    line, kernel = snapshot_line
    line.pause_writing()
    assert kernel.holds_leader
    line.resume_writing()
    assert not kernel.holds_leader
    line.pause_writing()
    line.silent_ticks = 2
    line._readers.pace()  # it stands still, and the leader must not wait for it
    assert not kernel.holds_leader


def test_a_process_that_is_behind_lives_while_it_catches_up(snapshot_line):
    line, kernel = snapshot_line
    line.pause_writing()
    for unread, silent_ticks in ((300, 3), (200, 0), (250, 3), (240, 0)):
        kernel.unread, line.silent_ticks = unread, 3
        line.data_received(pack(Kind.HEARD))
        assert line.silent_ticks == silent_ticks


def test_new_clients_avoid_a_reader_that_stands_still():
    def line(silent_ticks, clients):
        connections = SimpleNamespace(has_room=True, hosts=dict.fromkeys(range(clients)))
        ready = {"is_ready": True, "is_held": False}
        return SimpleNamespace(**ready, silent_ticks=silent_ticks, connections=connections)

    still, busy, idle = line(2, 0), line(0, 9), line(1, 5)
    readers = SimpleNamespace(_lines={1: still, 2: busy, 3: idle})
    assert Readers._choose(readers) is idle.connections
    idle.connections.has_room = False
    assert Readers._choose(readers) is busy.connections
    busy.connections.has_room = False
    assert Readers._choose(readers) is still.connections


def test_readers_stay_while_the_system_refuses_threads(monkeypatch):
    line = SimpleNamespace(pid=1, is_held=False)
    readers = SimpleNamespace(_template="alive", _lines={1: line})
    tried = []

    async def refuse(*work):
        tried.append(work)
        readers._template = "alive" if len(tried) < 3 else None
        raise RuntimeError("can't start new thread")

    monkeypatch.setattr("asyncio.to_thread", refuse)
    monkeypatch.setattr("zkpy.server.readers.supervisor.RENEW_S", 0)
    asyncio.run(Readers._renew(readers))
    assert len(tried) == 3


def test_a_reader_that_cannot_move_does_not_hinder_others(monkeypatch):
    tried = []

    def refuse(number, request):
        tried.append(number)
        readers._template = "alive" if len(tried) < 4 else None
        Readers._on_held(readers, readers._lines[number], NUMBER.pack(False))

    def line(number):
        known = {"is_held": False, "own_bytes": 0, "connections": SimpleNamespace(passed=0)}
        return SimpleNamespace(number=number, pid=number, write=partial(refuse, number), **known)

    acceptors = SimpleNamespace(resume=lambda: None)
    readers = SimpleNamespace(
        _template="alive", _lines={1: line(1), 2: line(2)}, acceptors=acceptors
    )
    monkeypatch.setattr("zkpy.server.zookeeper.memory.private_bytes", lambda pid: (3 - pid) << 30)
    monkeypatch.setattr("zkpy.server.readers.supervisor.RENEW_S", 0)
    asyncio.run(Readers._renew(readers))
    assert tried == [1, 2, 1, 2]


@pytest.mark.parametrize(("is_behind", "now", "holds"), [(0, 0, 1), (1, 0, 0), (1, 1, 1)])
def test_a_reader_catches_up_before_it_holds_its_clients_but_not_for_ever(is_behind, now, holds):
    done = []
    process = SimpleNamespace(
        core=SimpleNamespace(is_behind=is_behind),
        _loop=SimpleNamespace(time=lambda: now),
        _catch_up="again",
        _look_later=lambda look, passed, until: done.append((look, until)),
        _hold=lambda passed, until: done.append(("hold", until)),
    )
    ReaderProcess._catch_up(process, 0, 1)
    assert done == [("hold", now + HOLD_S) if holds else ("again", 1)]


def test_long_tables_of_readers_come_in_pieces(start, connect, tmp_path):
    server = serve(start, tmp_path, "-Dreaders=2", "-D4lw.commands.whitelist=*")
    clients = [connect(server.hosts) for _ in range(2)]
    paths = [f"/{number}" for number in range(PATHS_AT_ONCE + 10)]
    for client, some in zip(clients, (paths, paths[:5]), strict=True):
        for asked in [client.exists_async(path, lambda event: None) for path in some]:
            asked.get(LIMIT_S)
    first, second = (f"{client.client_id[0]:#x}" for client in clients)
    assert ask(server.hosts, "wchs") == (
        f"2 connections watching {len(paths)} paths\nTotal watches:{len(paths) + 5}\n"
    )
    assert sorted(ask(server.hosts, "wchc").split()) == sorted([first, second, *paths, *paths[:5]])
    by_path = [*paths, *[first] * len(paths), *[second] * 5]
    assert sorted(ask(server.hosts, "wchp").split()) == sorted(by_path)
    for client in clients:
        client.stop()
    assert ask(server.hosts, "wchs").startswith("0 connections watching 0 paths")


async def test_a_command_waits_as_long_as_pieces_of_a_report_come(monkeypatch):
    line = SimpleNamespace(number=1, is_ready=True, write=lambda data: None)
    figures = Figures(None, None)
    asking = Inquiries({1: line}, figures, None, StepRunner(asyncio.get_running_loop()))
    pieces = [b'["watches", [[1, 2, "/%d"]]]' % number for number in range(3)]

    async def wait(futures, **options):
        """The time is over, and one piece has come meanwhile."""
        if pieces:
            asking.receive(1, NUMBER.pack(1) + pieces.pop(0))

    monkeypatch.setattr(asyncio, "wait", wait)
    await asking.refresh(["watches"])
    assert figures.listed.watches.by_link == {1: (2, ["/0", "/1", "/2"])}


async def test_pieces_of_a_report_that_come_together_are_read_one_in_each_step(monkeypatch):
    line = SimpleNamespace(number=1, is_ready=True, write=lambda data: None)
    added, steps = [], []

    async def wait(futures, **options):
        for number in range(3):
            asking.receive(1, NUMBER.pack(1) + b'["watches", [[1, 2, "/%d"]]]' % number)
        asking.forget(1)

    async def finish(work):
        steps.extend(len(added) for _ in work)

    asking = Inquiries({1: line}, Figures(None, None), None, SimpleNamespace(finish=finish))
    monkeypatch.setattr(asyncio, "wait", wait)
    monkeypatch.setattr(WatchTable, "add", lambda table, rows: added.append(rows))
    await asking.refresh(["watches"])
    assert steps == [1, 2, 3]


async def test_a_command_whose_client_has_left_keeps_no_table():
    line = SimpleNamespace(number=1, is_ready=True, write=lambda data: None)
    asking = Inquiries({1: line}, None, None, None)
    command = asyncio.create_task(asking.refresh(["watches"]))
    await asyncio.sleep(0)
    command.cancel()
    await asyncio.wait([command])
    assert not asking._questions
