"""How long a real server lets a client wait while others do something large.

    python tests/bench/pauses.py [--runs N] [CASE ...]

Each run starts the zkpy that is installed.  A process of its own pings all the time, and the figure
is its longest wait.  That includes the kernel and the event loop, which `steps.py` leaves out, and
also whatever else the machine does: the case `idle` shows how much that is.
"""

import argparse
import http.client
import multiprocessing
import signal
import socket
import statistics
import struct
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[2]))  # behind the installed zkpy

from tests.bench import peers
from tests.bench.big import Session, creating
from tests.differential.servers import HOST
from tests.server.authority import Authority, lines_of
from zkpy.server.descriptors import raise_limit
from zkpy.testing.realserver import end, free_ports
from zkpy.wire.client import ClientConnection, Role
from zkpy.wire.codes import OpCode
from zkpy.wire.records import (
    OPEN_ACL,
    ConnectRequest,
    CreateRequest,
    ExistsRequest,
    GetDataRequest,
    SetDataRequest,
    SetWatches,
    SyncRequest,
)

CONNECTIONS = 15_000
TLS_CONNECTIONS = 2500
"""A handshake may take 8 ms, and the first session has to last until the last one is open."""
OPERATIONS = 20_000
WATCHES = 200_000
WATCHES_AT_ONCE = 10_000
WATCHES_EACH = 20
REST_S = 0.0005
"""Between two pings, so that they leave a processor to the others."""
AFTER_S = 0.5
"""The pings go on so long after a case: the server may have work left."""
SILENT_S = 4
"""The timeout of handshakes or sessions, in the cases where it passes."""
WRITE = OpCode.SET_DATA, SetDataRequest("/", b"", -1)
CONNECT = ClientConnection(Role.CLIENT, 1024).send(
    ConnectRequest(0, 0, 40_000, 0, bytes(16), False)
)
PING = struct.pack(">iii", 8, -2, OpCode.PING)


class Run:
    """Servers, their clients, and the longest wait."""

    def __init__(self, stack, directory):
        self.stack = stack
        self.directory = directory
        self.admin, self.etcd, self.catalog = free_ports(3)
        self.longest_ms = 0.0

    def start(self, settings=None, voters=1):
        self.peer = peers.Peer(peers.zkpy(), self.directory, voters)
        self.stack.enter_context(peers.removed_after(self.peer))
        admin = {"admin.enableServer": "true", "admin.serverPort": self.admin}
        self.peer.start((admin if voters == 1 else {}) | (settings or {}))
        self.port = self.peer.servers[0].port

    def session(self):
        return self.stack.enter_context(Session(f"{HOST}:{self.port}"))

    def connect(self, count, opener=None):
        """Sockets with a session each."""
        opener = opener or partial(connect, self.port)
        sockets = []
        for start in range(0, count, 500):
            for _ in range(min(500, count - start)):
                sockets.append(self.stack.enter_context(opener()))
            for each in sockets[start:]:
                each.recv(1024)
        return sockets

    @contextmanager
    def measured(self, asker=None):
        context = multiprocessing.get_context("spawn")  # a fork would keep the sockets open
        here, there = context.Pipe()
        process = context.Process(target=measure, args=(asker or pinger, self.port, there))
        process.daemon = True
        process.start()
        there.close()
        here.recv()
        yield
        time.sleep(AFTER_S)
        here.send(None)
        self.longest_ms = here.recv()
        process.join()


def connect(port, tls=None):
    opened = socket.create_connection((HOST, port), 60)
    if tls is not None:
        opened = tls.wrap_socket(opened)
    opened.sendall(CONNECT)
    return opened


def pinger(port):
    opened = connect(port)
    opened.recv(1024)

    def ping():
        opened.sendall(PING)
        assert opened.recv(1024), "the server closed the connection"

    return ping


def syncer(port):
    """For a server with readers: unlike a ping, a sync passes through the main process, too."""
    return partial(Session(f"{HOST}:{port}").ask, OpCode.SYNC, SyncRequest("/"))


def health_check(port):
    """For a server that serves no session."""
    return partial(ask, port, "ruok")


def measure(asker, port, pipe):
    once, longest = asker(port), 0.0
    pipe.send(None)
    while not pipe.poll():
        time.sleep(REST_S)
        begun = time.perf_counter()
        once()
        longest = max(longest, time.perf_counter() - begun)
    pipe.send(longest * 1000)


def ask(port, word):
    with socket.create_connection((HOST, port), 60) as opened:
        opened.sendall(word.encode())
        return b"".join(iter(lambda: opened.recv(1 << 20), b""))


def fetch(port, path, body=None):
    connection = http.client.HTTPConnection(HOST, port, timeout=60)
    connection.request("POST" if body else "GET", path, body)
    response = connection.getresponse()
    assert response.status == 200, response.read()
    response.read()
    connection.close()


# --- cases ---


def idle(run):
    run.start()
    with run.measured():
        time.sleep(AFTER_S)


def first_page(path, run):
    run.start()
    with run.measured():
        fetch(run.admin, path)


def first_etcd(run):
    run.start({"etcdPort": run.etcd})
    with run.measured():
        fetch(run.etcd, "/v3/kv/range", '{"key": "YQ=="}')


def all_close(run, reset=False):
    run.start()
    sockets = run.connect(CONNECTIONS)
    for each in sockets:
        each.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", reset, 0))
    with run.measured():
        for each in sockets:
            each.close()


def all_close_tls(run):
    authority, (port,) = Authority(run.directory.parent), free_ports(1)
    stores = dict(line.split("=") for line in lines_of(authority, authority.issue()))
    run.start({"secureClientPort": port, "ssl.clientAuth": "none", **stores})
    sockets = run.connect(TLS_CONNECTIONS, partial(connect, port, authority.client()))
    with run.measured():
        for each in sockets:
            each.shutdown(socket.SHUT_WR)
        for each in sockets:
            while each.recv(1024):
                pass


def all_connect(run):
    run.start()
    with run.measured():
        sockets = [run.stack.enter_context(connect(run.port)) for _ in range(CONNECTIONS)]
        for each in sockets:
            each.recv(1024)


def all_silent(run):
    """No client sends its handshake."""
    run.start({"nio.sessionlessCnxnTimeout": SILENT_S * 1000})
    sockets = [socket.create_connection((HOST, run.port), 60) for _ in range(CONNECTIONS)]
    with run.measured():
        for each in sockets:
            with each:
                each.recv(1024)


def all_expire(run):
    """The sessions of clients with watches expire."""
    run.start({"maxSessionTimeout": SILENT_S * 1000})
    sockets = run.connect(CONNECTIONS)
    set_watches(sockets)
    with run.measured():
        assert not any(each.recv(1024) for each in sockets)


def all_ask(opcode, body, run):
    run.start()
    sockets = run.connect(CONNECTIONS)
    with run.measured():
        ask_all(sockets, encode(opcode, body))


def ask_all(sockets, request):
    for each in sockets:
        each.sendall(request)
    for each in sockets:
        each.recv(1024)


def set_watches(sockets):
    paths = [f"/watched/{number}" for number in range(WATCHES_EACH)]
    ask_all(sockets, encode(OpCode.SET_WATCHES, SetWatches(0, [], paths, [])))


def new_role(run, busy=False, settings=None):
    """A member loses its quorum, and closes all connections.  `busy`: each client has watches, and
    a write that waits for the other member."""
    run.start(settings, voters=2)
    sockets = run.connect(CONNECTIONS)
    other = run.peer.servers.pop().process
    run.stack.callback(end, other, signal.SIGKILL)
    if busy:
        set_watches(sockets)
        other.send_signal(signal.SIGSTOP)
        for each in sockets:
            each.sendall(encode(*WRITE))
        time.sleep(AFTER_S)
    with run.measured(health_check):
        end(other, signal.SIGKILL)
        assert not any(each.recv(1024) for each in sockets)


def long_multi(look, run):
    """`look` is called all the time while multis are applied."""
    run.start({"catalogPort": run.catalog, "jute.maxbuffer": 4 << 20})
    look(run)
    (writer,) = run.connect(1)
    requests = [
        encode(OpCode.MULTI, creating([f"/m{multi}-{each}" for each in range(OPERATIONS)], b""))
        for multi in range(3)
    ]
    with run.measured(), writer.makefile("rb") as replies:
        for request in requests:
            writer.sendall(request)
            until = time.monotonic() + AFTER_S
            while time.monotonic() < until:
                look(run)
                time.sleep(0.002)
            read_reply(replies)


def watches(word, readers, run):
    run.start({"readers": readers})
    session = run.session()
    for start in range(0, WATCHES, WATCHES_AT_ONCE):
        paths = [f"/watched/{number}" for number in range(start, start + WATCHES_AT_ONCE)]
        session.ask(OpCode.SET_WATCHES, SetWatches(0, [], paths, []))
    with run.measured(syncer):
        for _ in range(2):  # the second answer replaces what the first one left
            assert ask(run.port, word).count(b"/watched/") == WATCHES


def large_reads(run):
    run.start()
    session = run.session()
    session.create("/small")
    session.ask(OpCode.CREATE, CreateRequest("/large", bytes(1_000_000), list(OPEN_ACL), 0))
    (client,) = run.connect(1)
    write = encode(OpCode.SET_DATA, SetDataRequest("/small", b"", -1))
    read = encode(OpCode.GET_DATA, GetDataRequest("/large", False))
    with run.measured(), client.makefile("rb") as replies:
        client.sendall(write + 50 * read)
        for _ in range(51):
            read_reply(replies)


def large_writes(run):
    """A client of each of three members creates znodes of a megabyte, four at a time."""
    run.start(voters=3)

    def create(server):
        paths = [f"/{server.port}-{number}" for number in range(50)]
        with Session(f"{HOST}:{server.port}") as session:
            creates = (CreateRequest(path, bytes(1_000_000), list(OPEN_ACL), 0) for path in paths)
            session.ask_many(OpCode.CREATE, creates)

    with run.measured(), ThreadPoolExecutor(3) as threads:
        list(threads.map(create, run.peer.servers))


def encode(opcode, body):
    payload = struct.pack(">ii", 1, opcode) + body.encode()
    return struct.pack(">i", len(payload)) + payload


def read_reply(replies):
    reply = replies.read(int.from_bytes(replies.read(4)))
    assert reply[12:16] == bytes(4), "the request failed"


CASES = {
    "idle": idle,
    "first-metrics": partial(first_page, "/metrics"),
    "first-console": partial(first_page, "/"),
    "first-etcd": first_etcd,
    "all-close": all_close,
    "all-reset": partial(all_close, reset=True),
    "all-close-tls": all_close_tls,
    "all-connect": all_connect,
    "all-silent": all_silent,
    "all-expire": all_expire,
    "all-ask": partial(all_ask, OpCode.EXISTS, ExistsRequest("/", False)),
    "all-write": partial(all_ask, *WRITE),
    "new-role": new_role,
    "new-role-busy": partial(new_role, busy=True),
    "new-role-local": partial(new_role, settings={"localSessionsEnabled": "true"}),
    "multi": partial(long_multi, lambda run: None),
    "multi-mntr": partial(long_multi, lambda run: ask(run.port, "mntr")),
    "multi-metrics": partial(long_multi, lambda run: fetch(run.admin, "/metrics")),
    "multi-catalog": partial(long_multi, lambda run: fetch(run.catalog, "/v1/catalog/services")),
    "wchc": partial(watches, "wchc", 0),
    "wchp": partial(watches, "wchp", 0),
    "wchc-readers": partial(watches, "wchc", 1),
    "wchp-readers": partial(watches, "wchp", 1),
    "large-reads": large_reads,
    "large-writes": large_writes,
}


def run_once(case):
    with tempfile.TemporaryDirectory() as directory, ExitStack() as stack:
        run = Run(stack, Path(directory, "servers"))
        case(run)
        return run.longest_ms


def main():
    parser = argparse.ArgumentParser(description=__doc__.partition("\n")[0])
    parser.add_argument("cases", nargs="*", metavar="CASE", help=", ".join(CASES))
    parser.add_argument("--runs", type=int, default=3)
    options = parser.parse_args()
    if unknown := set(options.cases) - set(CASES):
        parser.error(f"no such case: {', '.join(sorted(unknown))}")
    raise_limit()
    print(f"{'longest wait, ms':16} {'least':>7} {'median':>7} {'most':>7}")
    for name in options.cases or CASES:
        waits = [run_once(CASES[name]) for _ in range(options.runs)]
        figures = min(waits), statistics.median(waits), max(waits)
        print(f"{name:16}", *[f"{each:7.1f}" for each in figures], flush=True)


if __name__ == "__main__":
    main()
