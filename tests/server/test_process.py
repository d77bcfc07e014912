"""A real server process: it starts, serves kazoo, stops, is killed, and starts again."""

import os
import re
import signal
import socket
import struct
import subprocess
import sys
import threading
from itertools import islice
from pathlib import Path

import pytest
from kazoo.client import KazooClient
from kazoo.exceptions import KazooException
from kazoo.security import make_digest_acl

from tests import os_messages
from tests.server.figures import keys_of
from tests.server.processes import ZKPY, Process
from tests.simulator.malformed_input import CONNECT, cases, packet
from tests.waiting import LIMIT_S, until
from zkpy.wire.client import encode_frame
from zkpy.wire.codes import OpCode
from zkpy.wire.records import ConnectRequest, GetDataRequest

pytestmark = pytest.mark.served
SECRETS = ("open-sesame", "top-secret-data")


class Command(Process):
    """A process `python -m zkpy ...`."""

    command = ZKPY

    def __init__(self, log, *arguments):
        super().__init__(log)
        self.spawn([*self.command, *arguments])

    @property
    def hosts(self):
        """The hosts that the first log line names."""
        return self.find(r'KazooClient\("([^"]+)"')

    def end(self, number=signal.SIGTERM):
        return super().end(number)


@pytest.fixture
def start(tmp_path_factory):
    """Starts processes, and ends them after the test."""
    started = []

    class Started(Command):
        def __init__(self, *arguments):
            super().__init__(tmp_path_factory.mktemp("process") / "log", *arguments)
            started.append(self)

    yield Started
    for process in started:
        process.end(signal.SIGKILL)


@pytest.fixture
def connect():
    clients = []

    class Connected(KazooClient):
        def __init__(self, hosts):
            super().__init__(hosts, timeout=30)
            self.start(LIMIT_S)
            clients.append(self)

    yield Connected
    for client in clients:
        client.stop()
        client.close()


def serve(start, directory, *more):
    """Serve without HTTP, unless `more` asks for it: many of these run at a time."""
    none = "-Dadmin.enableServer=false"
    return start("serve", "--port", "0", "--data-dir", str(directory), none, *more)


def test_the_audit_log_names_each_change_and_no_data(start, connect, tmp_path):
    server = serve(start, tmp_path, "-D", "audit.enable=true")
    client = connect(server.hosts)
    client.create("/a", b"top-secret-data")
    assert server.end() == 0
    audited = [
        line.split(" INFO     ")[1].rstrip() for line in server.lines if "operation=" in line
    ]
    first, create, last = [line.split("\t") for line in audited]
    assert first[1:] == ["operation=serverStart", "result=success"]
    assert create[2:5] == ["ip=127.0.0.1", "operation=create", "znode=/a"]
    assert last[1:] == ["operation=serverStop", "result=invoked"]
    assert "top-secret-data" not in server.text


def test_every_acknowledged_create_survives_kill_9(start, connect, tmp_path):
    server = serve(start, tmp_path / "data")
    client = connect(server.hosts)
    client.create("/many")
    acknowledged = []
    killed = threading.Event()
    # Each request is a byte in a pipe of kazoo's, which holds 278 bytes.  kazoo stops reading it
    # once the server has gone, and a write to a full pipe would block for good.
    under_way = threading.Semaphore(100)

    def note(index, result):
        path = f"/many/{index}"
        under_way.release()
        try:
            assert result.get() == path
        except KazooException:
            return
        acknowledged.append(path)
        if len(acknowledged) == 5_000:
            server.process.kill()
            killed.set()

    # Requests are sent as answers arrive, until the server dies.  A fixed number of requests could
    # all be answered before the kill.
    index = 0
    while not killed.is_set():
        assert under_way.acquire(timeout=LIMIT_S)
        client.create_async(f"/many/{index}", b"v").rawlink(lambda r, i=index: note(i, r))
        index += 1
    assert server.until_ended() == -signal.SIGKILL
    client.stop()
    settled = list(acknowledged)
    assert len(settled) >= 5_000
    again = connect(serve(start, tmp_path / "data").hosts)
    there = {f"/many/{name}" for name in again.get_children("/many")}
    assert sorted(set(settled) - there) == []


def test_four_letter_words_answer_as_zookeepers_do(start, connect, tmp_path):
    server = serve(start, tmp_path / "data", "-D4lw.commands.whitelist=*")
    client = connect(server.hosts)
    assert client.server_version() == (3, 9, 5)
    assert client.command(b"ruok") == "imok"
    assert client.command(b"isro") == "rw"
    client.create("/a", b"12")
    srvr = client.command(b"srvr")
    assert "Mode: standalone\n" in srvr
    assert f"Zxid: {client.last_zxid:#x}\n" in srvr
    assert "Node count: 5\n" in srvr
    stat = client.command(b"stat")
    client_line, asking_line = (
        rf" /127\.0\.0\.1:\d+\[{reading}\]\(queued=\d+,recved=\d+,sent=\d+\)\n"
        for reading in (1, 0)
    )
    assert re.search(f"Clients:\n{client_line}{asking_line}\n", stat)
    mntr = dict(line.split("\t") for line in client.command(b"mntr").splitlines())
    assert mntr["zk_znode_count"] == "5"
    assert int(mntr["zk_packets_received"]) >= int(mntr["zk_packets_sent"]) > 1
    assert sorted(keys_of("standalone") - mntr.keys()) == []
    assert int(mntr["zk_cnt_fsynctime"]) > 1
    assert int(mntr["zk_cnt_updatelatency"]) == 2, "the updates are the session and the create"
    assert mntr["zk_cnt_dbinittime"] == mntr["zk_connection_request_count"] == "1"
    sizes = (mntr["zk_min_client_response_size"], mntr["zk_last_client_response_size"])
    assert sizes == ("22", "22"), "the answer is a header and the created path"
    assert mntr["zk_connection_drop_count"] == "0", "a word dropped one"
    assert f"clientPort={server.hosts.rpartition(':')[2]}\n" in client.command(b"conf")
    client.get("/a", watch=print)
    client.create("/mine", ephemeral=True)
    session = f"0x{client.client_id[0]:x}"
    assert client.command(b"wchs") == "1 connections watching 1 paths\nTotal watches:1\n"
    assert client.command(b"wchp") == f"/a\n\t{session}\n\n"
    dump = client.command(b"dump")
    assert f"Sessions with Ephemerals (1):\n{session}:\n\t/mine\n" in dump
    assert f" sessionId: {session}\n" in dump
    whole = rf",sid={session},lop=CREA,est=\d+,to=30000,lcxid=0x3,lzxid={client.last_zxid:#x},"
    assert re.search(whole, client.command(b"cons"))
    assert client.command(b"crst") == "Connection stats reset.\n"
    assert f"(queued=0,recved=0,sent=0,sid={session}" in client.command(b"cons")
    assert client.command(b"srst") == "Server stats reset.\n"
    assert "Latency min/avg/max: 0/0.0/0\nReceived: 1\nSent: 0\n" in client.command(b"srvr")
    mntr = dict(line.split("\t") for line in client.command(b"mntr").splitlines())
    assert (
        mntr["zk_max_fsynctime"] == mntr["zk_cnt_fsynctime"] == mntr["zk_bytes_sent_count"] == "0"
    )
    assert (mntr["zk_znode_count"], mntr["zk_watch_count"]) == ("6", "1"), "gauges were reset"
    assert re.fullmatch(rf"{client.last_zxid:x}: \d+\n", client.command(b"hash"))


def test_a_start_waits_for_a_taken_http_port(start, tmp_path):
    with socket.create_server(("127.0.0.1", 0)) as taken:
        port = taken.getsockname()[1]
        server = serve(
            start, tmp_path / "data", "-Dadmin.enableServer=true", f"-Dadmin.serverPort={port}"
        )
        server.find(
            f"( WARNING  -D: admin.serverPort={port}: cannot listen on 127.0.0.1:{port}: "
            f"{os_messages.EADDRINUSE}; trying again for )"
        )
        assert not (tmp_path / "data").exists()
    assert server.hosts


def test_health_checks_are_allowed_by_default(start, connect, tmp_path):
    client = connect(serve(start, tmp_path / "data").hosts)
    assert client.command(b"ruok") == "imok"
    assert client.command(b"dump") == ("dump is not executed because it is not in the whitelist.\n")


def test_a_server_that_waits_for_a_port_can_be_stopped(start, tmp_path):
    with socket.create_server(("127.0.0.1", 0)) as taken:
        port = taken.getsockname()[1]
        server = start("serve", "--port", str(port), "--data-dir", str(tmp_path / "data"))
        server.find(
            f"(cannot listen on 127.0.0.1:{port}: {os_messages.EADDRINUSE}; is a server running "
            "there. Another port is chosen with --port or clientPort; trying again)"
        )
        assert server.end() == -signal.SIGTERM
    assert not (tmp_path / "data").exists()


def test_a_server_takes_over_when_the_one_before_has_ended(start, connect, tmp_path):
    """A script that restarts a server may not wait for the end of the old one."""
    first = serve(start, tmp_path / "data")
    connect(first.hosts).create("/a")
    second = serve(start, tmp_path / "data")
    second.find(rf"({tmp_path}/data is in use by another server \(process {first.process.pid}\))")
    assert first.end() == 0
    assert connect(second.hosts).exists("/a")


def test_a_data_directory_of_zookeeper_is_refused(start, tmp_path):
    (tmp_path / "version-2").mkdir()
    server = serve(start, tmp_path)
    assert server.until_ended() == 1
    (line,) = server.lines
    assert "version-2" in line


def test_a_zoo_cfg_with_one_server_line_serves_alone(start, connect, tmp_path):
    (tmp_path / "myid").write_text("7\n")
    config = tmp_path / "zoo.cfg"
    config.write_text(
        f"dataDir={tmp_path}\nclientPort=0\nclientPortAddress=127.0.0.1\nserver.7=localhost:1:2\n"
    )
    server = start(str(config))
    client = connect(server.hosts)
    assert client.client_id[0] >> 56 == 7
    assert server.end() == 0
    (tmp_path / "myid").write_text("8\n")
    config.write_text(config.read_text().replace("server.7", "server.8"))
    again = start(str(config))
    assert again.until_ended() == 1
    assert "it says 8, but the data belongs to server 7" in again.lines[-1]


def test_log_holds_no_secrets(start, connect, tmp_path):
    superuser = "-DDigestAuthenticationProvider.superDigest=super:D/InIHSb7yEEbrWz8b9l71RjZJU="
    server = serve(start, tmp_path / "data", superuser)
    client = connect(server.hosts)
    client.add_auth("digest", "me:open-sesame")
    client.create("/a", b"top-secret-data", acl=[make_digest_acl("me", "open-sesame", all=True)])
    password = client.client_id[1]
    host, _, port = server.hosts.partition(":")
    with socket.create_connection((host, int(port))) as hostile:
        hostile.sendall(b"\0\0\0\4junk" + b"top-secret-data" * 9)
        hostile.recv(10)
    assert server.end() == 0
    for secret in (*SECRETS, "D/InIHSb7yEE", password.hex(), repr(password)):
        assert secret not in server.text


def test_without_autocreate_no_database_is_created(start, tmp_path):
    server = serve(start, tmp_path / "data", "-Ddb.autocreate=false")
    server.find("(no data yet, and db.autocreate is false: run `zkpy init` first)")


def test_damaged_log_is_refused(start, tmp_path):
    first = serve(start, tmp_path / "data")
    assert first.hosts
    assert first.end() == 0
    (log,) = (tmp_path / "data").glob("gen-*/log.*")
    log.write_bytes(b"x" * 4096 + log.read_bytes()[4096:])
    server = serve(start, tmp_path / "data")
    assert server.until_ended() == 1
    (line,) = server.lines
    assert line.startswith(f"zkpy: {tmp_path / 'data'}: ")
    assert "acknowledged writes may be missing" in line


def test_the_log_goes_on_at_the_start_of_an_emptied_file(tmp_path):
    """logrotate's copytruncate empties the file of `nohup zkpy serve > FILE`."""
    log = tmp_path / "log"
    command = [sys.executable, "-m", "zkpy", "serve", "--port", "0", "-Dadmin.enableServer=false"]
    with log.open("w") as file:
        server = subprocess.Popen([*command, f"--data-dir={tmp_path}/data"], stderr=file)
    try:
        until(lambda: "connect with kazoo" in log.read_text())
        os.truncate(log, 0)
        server.send_signal(signal.SIGUSR1)
        until(lambda: "SIGUSR1 has no effect" in log.read_text())
        assert "\0" not in log.read_text()
    finally:
        server.kill()
        server.wait(LIMIT_S)


# --- hostile clients --------------------------------------------------------------------


def dial(hosts):
    host, _, port = hosts.partition(":")
    return socket.create_connection((host, int(port)), timeout=LIMIT_S)


def throw(hosts, case):
    """Open one hostile connection, and reset it at its end."""
    with dial(hosts) as hostile:
        hostile.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        try:
            if case.connected:
                hostile.sendall(encode_frame(CONNECT.encode()))
                hostile.recv(100)
            for piece in case.pieces:
                hostile.sendall(piece)
        except OSError:  # refused before all was sent
            return


def memory_of(server):
    status = Path(f"/proc/{server.process.pid}/status").read_text()
    found = re.search(r"VmRSS:\s+(\d+) kB", status)
    return int(found[1]) * 1024


def test_malformed_input_does_not_disturb_the_others(start, connect, tmp_path):
    server = serve(start, tmp_path / "data", "-DmaxClientCnxns=0", "-DmaxSessionTimeout=4000")
    client = connect(server.hosts)
    client.create("/h")
    client.create("/h/a")
    sample = list(islice(cases(2), 0, 30_000, 61))
    for case in sample[:100]:
        throw(server.hosts, case)
    before = memory_of(server)
    for number, case in enumerate(sample[100:]):
        throw(server.hosts, case)
        if number % 50 == 0:
            value = b"%d" % number
            client.set("/h/a", value)
            assert client.get("/h/a")[0] == value
    assert client.state == "CONNECTED"
    assert "CRITICAL" not in server.text and "Traceback" not in server.text
    assert memory_of(server) - before < 32 * 1024 * 1024
    assert server.end() == 0


def test_a_client_that_never_reads_costs_little_and_ends_with_its_session(start, connect, tmp_path):
    server = serve(start, tmp_path / "data", "-DtickTime=500", "-DmaxSessionTimeout=30000")
    client = connect(server.hosts)
    client.create("/big", bytes(1_000_000))
    client.create("/small")
    read = encode_frame(packet(OpCode.GET_DATA, GetDataRequest("/big", False)))
    before = memory_of(server)
    with dial(server.hosts) as greedy:
        greedy.sendall(encode_frame(ConnectRequest(0, 0, 1000, 0, bytes(16), False).encode()))
        greedy.recv(100)
        greedy.sendall(read * 900)
        while "expiring session" not in server.text:
            client.set("/small", b"x")
            assert len(client.get("/big")[0]) == 1_000_000
        assert memory_of(server) - before < 32 * 1024 * 1024


def test_a_client_that_reads_gets_all_that_it_asked_for_at_once(start, connect, tmp_path):
    server = serve(start, tmp_path / "data")
    client = connect(server.hosts)
    client.create("/big", bytes(1_000_000))
    read = encode_frame(packet(OpCode.GET_DATA, GetDataRequest("/big", False)))
    with dial(server.hosts) as busy:
        busy.sendall(encode_frame(CONNECT.encode()))
        busy.recv(100)
        busy.sendall(read * 150)
        left = 150 * (20 + 4 + 1_000_000 + 68)  # header, length, data, Stat
        while left:
            left -= len(busy.recv(min(left, 1 << 20)))
    assert "dropping" not in server.text


def test_repairs_at_the_start_are_logged(start, connect, tmp_path):
    """A torn batch is cut off, and an older snapshot replaces an unreadable one."""
    server = serve(start, tmp_path / "data")
    client = connect(server.hosts)
    client.create("/a", b"v")
    server.end(signal.SIGKILL)
    (segment,) = (tmp_path / "data" / "gen-0001").glob("log.*")
    with segment.open("r+b") as file:
        file.truncate(len(file.read().rstrip(b"\0")) - 1)
    damaged = segment.with_name("image.0000000100000001")
    damaged.write_bytes(b"no snapshot")
    again = serve(start, tmp_path / "data")
    assert again.hosts
    told = [line for line in again.lines if "WARNING" in line]
    assert any(f"{damaged.name}" in line and "older snapshot" in line for line in told), told
    assert any("removed an incomplete batch after 0x1" in line for line in told), told


def test_a_handshake_that_takes_too_long_is_ended(start, tmp_path):
    server = serve(start, tmp_path / "data", "-Dnio.sessionlessCnxnTimeout=200")
    with dial(server.hosts) as idle, dial(server.hosts) as slow:
        slow.sendall(encode_frame(CONNECT.encode())[:20])
        assert idle.recv(1) == slow.recv(1) == b""
