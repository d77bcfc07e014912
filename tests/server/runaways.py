"""Runaway clients of every kind against a server with little memory.

`python -m tests.server.runaways [MIB] [KIND...]` prints the peak memory for each kind.  Each meets
a new server, which then has to restart and to let its data be deleted.
"""

import base64
import http.client
import json
import re
import socket
import sys
import tempfile
from contextlib import ExitStack, closing, suppress
from itertools import count
from pathlib import Path

from kazoo.client import KazooClient
from kazoo.exceptions import QuotaExceededError

from tests.server.processes import Member
from tests.waiting import LIMIT_S, until
from zkpy.testing.realserver import free_ports
from zkpy.wire import etcd as pb
from zkpy.wire import records
from zkpy.wire.client import ClientConnection, Request, Role
from zkpy.wire.codes import OpCode
from zkpy.wire.hpack import literal
from zkpy.wire.http2 import PREFACE

VALUE = bytes(100_000)
SHORT = "memory is short"
EVERY_KEY = b"GET /v1/kv/?recurse%b HTTP/1.1\r\nHost: localhost\r\n\r\n"


class Server(Member):
    """A single server with all three protocols, under `ulimit -d`, or `-v`."""

    def __init__(self, directory, mib, flag="-d"):
        super().__init__(1, directory, free_ports(3))
        self.etcd, self.consul, self.mib = self.quorum_port, self.election_port, mib
        self.write_files(
            f"etcdPort={self.etcd}\ncatalogPort={self.consul}\nmaxClientCnxns=0\n"
            "4lw.commands.whitelist=mntr\n"
        )
        self.flag, self.links = flag, ExitStack()

    def command(self):
        script = f'ulimit {self.flag} {self.mib << 10}; exec "$@"'
        return ["sh", "-c", script, "sh", *super().command()]

    def start(self):
        super().start()
        self.find("(Consul's API on)")

    def peak_mib(self):
        status = Path(f"/proc/{self.process.pid}/status").read_text()
        return int(re.search(r"VmHWM:\s*(\d+)", status)[1]) >> 10

    def has_logged(self, text):
        return any(text in line for line in self.lines[self.mark :])

    def http(self, port, method, path, body=b""):
        with closing(http.client.HTTPConnection("127.0.0.1", port, timeout=LIMIT_S)) as link:
            link.request(method, path, body if isinstance(body, bytes) else json.dumps(body))
            answer = link.getresponse()
            return answer.status, answer.read()

    def ask_etcd(self, path, **fields):
        text = {name: base64.b64encode(value).decode() for name, value in fields.items()}
        return self.http(self.etcd, "POST", f"/v3/kv/{path}", text)

    def zookeeper(self):
        client = KazooClient(self.hosts, timeout=LIMIT_S)
        client.start(LIMIT_S)
        self.links.callback(client.close)
        self.links.callback(client.stop)
        return client

    def connect(self, port, data=b""):
        """A client that sends this, and reads nothing."""
        link = self.links.enter_context(socket.socket())
        link.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
        link.settimeout(LIMIT_S)
        link.connect(("127.0.0.1", port))
        with suppress(ConnectionError):
            link.sendall(data)
        return link

    def open_session(self):
        """A connection with a session, and what encodes its requests."""
        wire = ClientConnection(Role.CLIENT, 1 << 20)
        hello = wire.send(records.ConnectRequest(0, 0, 40_000, 0, bytes(16), False))
        link = self.connect(self.client_port, hello)
        wire.receive_data(link.recv(100))
        return link, lambda opcode, body: wire.send(Request(1, opcode, body))

    def meet(self, runaway):
        """Let the runaway go on until it is refused.  Other clients are served meanwhile."""
        self.mark = len(self.lines)
        with self.links:
            runaway(self)
            assert self.process.poll() is None, self.lines[-20:]
            assert not self.has_logged("MemoryError"), self.lines[-20:]
        assert self.http(self.consul, "GET", "/v1/kv/none")[0] == 404

    def empty(self):
        assert self.ask_etcd("deleterange", key=b"\0", range_end=b"\0")[0] == 200
        assert self.http(self.consul, "DELETE", "/v1/kv/?recurse")[0] == 200
        for number in count():
            path = f"/v1/agent/service/deregister/web-{number}"
            if (status := self.http(self.consul, "PUT", path)[0]) != 200:
                break
        assert status == 404
        with self.links:
            self.zookeeper().delete("/data", recursive=True)
        assert int(self.monitor()["zk_stored_bytes"]) < 1 << 20


def frame(kind, flags, stream, data):
    return len(data).to_bytes(3) + bytes([kind, flags]) + stream.to_bytes(4) + data


HELLO = PREFACE + frame(4, 0, 0, b"")


def call(stream, method):
    fields = {":method": "POST", ":scheme": "http", "content-type": "application/grpc"}
    fields[":path"] = f"/etcdserverpb.{method}"
    return frame(1, 4, stream, b"".join(literal(k.encode(), v.encode()) for k, v in fields.items()))


def say(stream, message, *, ends=False, missing=0):
    data = message.encode()
    data = b"\0" + (len(data) + missing).to_bytes(4) + data
    starts = range(0, len(data), 16384)
    return b"".join(
        frame(0, ends and at == starts[-1], stream, data[at : at + 16384]) for at in starts
    )


# --- clients that write without end


def znodes(server):
    client = server.zookeeper()
    with suppress(QuotaExceededError):
        for number in count():
            client.create(f"/data/{number}", VALUE, makepath=True)


def etcds_keys(server):
    answers = (server.ask_etcd("put", key=b"k%d" % number, value=VALUE) for number in count())
    assert b"space exceeded" in next(body for status, body in answers if status != 200)


def consuls_keys(server):
    statuses = (server.http(server.consul, "PUT", f"/v1/kv/k{n}", VALUE)[0] for n in count())
    assert next(status for status in statuses if status != 200) == 507


def services(server):
    for number in count():
        tags = [f"s{number + shard}" for shard in range(3000)]
        service = {"ID": f"web-{number}", "Name": "web", "Tags": tags, "Check": {"TTL": "10m"}}
        status, body = server.http(server.consul, "PUT", "/v1/agent/service/register", service)
        if status != 200:
            assert b"maxDataBytes" in body
            return


def history_behind_a_frozen_watcher(server):
    watch = pb.WatchRequest(create_request=pb.WatchCreateRequest(key=b"state"))
    server.connect(server.etcd, HELLO + call(1, "Watch/Watch") + say(1, watch))
    for _ in range(server.mib * 3 // 2):
        assert server.ask_etcd("put", key=b"state", value=10 * VALUE)[0] == 200


# --- clients that ask for all data many times over, in rows too short to be shared with an answer

ROW = bytes(3000)


def count_parts(server):
    """The number of transactions with 60 rows that fill four fifths of the bound."""
    return int(server.monitor()["zk_stored_bytes_max"]) * 4 // 5 // len(ROW) // 60


def ask_consul(*operations):
    body = json.dumps([{"KV": each} for each in operations]).encode()
    head = b"PUT /v1/txn HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n\r\n"
    return head % len(body) + body


def status_of(link):
    """0 if the server has dropped the connection."""
    with suppress(ConnectionError):
        return int(link.recv(12)[9:] or 0)
    return 0


def transactions_of_consul(server):
    value = base64.b64encode(ROW).decode()
    for part in range(count_parts(server)):
        rows = [{"KV": {"Verb": "set", "Key": f"{part}/{n}", "Value": value}} for n in range(60)]
        assert server.http(server.consul, "PUT", "/v1/txn", rows)[0] == 200
    write = {"Verb": "set", "Key": "turn"}
    for times in (1, 4, 16):
        asked = ask_consul(write, *[{"Verb": "get-tree", "Key": "0/"}] * times)
        links = [server.connect(server.consul, asked) for _ in range(100)]
        assert 200 in [status_of(link) for link in links]
    asked = ask_consul(write, *[{"Verb": "get-tree", "Key": ""}] * 16)
    assert status_of(server.connect(server.consul, asked)) == 413
    assert status_of(server.connect(server.consul, EVERY_KEY % b"&pretty")) in (0, 200, 503)


def transactions_of_etcd(server):
    def text(data):
        return base64.b64encode(data).decode()

    for part in range(count_parts(server)):
        puts = [{"key": text(b"%d/%d" % (part, n)), "value": text(ROW)} for n in range(60)]
        body = {"success": [{"request_put": each} for each in puts]}
        assert server.http(server.etcd, "POST", "/v3/kv/txn", body)[0] == 200
    write = pb.RequestOp(request_put=pb.PutRequest(key=b"turn"))
    read = pb.RequestOp(request_range=pb.RangeRequest(key=b"0/", range_end=b"00"))
    for times in (1, 4, 16, 127):
        txn = pb.TxnRequest(success=[write, *[read] * times])
        for _ in range(100):
            server.connect(server.etcd, HELLO + call(1, "KV/Txn") + say(1, txn, ends=True))
        assert server.ask_etcd("put", key=b"turn")[0] == 200
    every = {"request_range": {"key": text(b"0"), "range_end": text(b"z")}}
    assert b"memory" in server.http(server.etcd, "POST", "/v3/kv/txn", {"success": [every] * 2})[1]
    assert server.ask_etcd("range", key=b"0", range_end=b"z")[0] == 200


# --- clients that hold memory without end, at a server that is nearly full


def fill(server):
    """Nine tenths of the bound, a third of it by each protocol."""
    with server.links:
        client = server.zookeeper()
        client.create("/data/small", bytes(60_000), makepath=True)
        for number in range(int(server.monitor()["zk_stored_bytes_max"]) * 3 // 10 // len(VALUE)):
            client.create(f"/data/{number}", VALUE)
            server.ask_etcd("put", key=b"k%d" % number, value=VALUE)
            server.http(server.consul, "PUT", f"/v1/kv/k{number}", VALUE)


def repeat(server, act, refusal=SHORT, at_once=5):
    """Until the log tells of a refusal.  A connection may have been dropped already."""
    numbers = count()

    def is_refused():
        with suppress(ConnectionError):
            for _ in range(at_once):
                act(next(numbers))
        return server.has_logged(refusal)

    until(is_refused, explain=lambda: server.text)


def unread_znodes(server):
    def act(number):
        link, encode = server.open_session()
        link.sendall(encode(OpCode.GET_DATA, records.GetDataRequest("/data/small", False)) * 500)

    repeat(server, act)


def unfinished_znodes(server):
    repeat(server, lambda _: server.open_session()[0].sendall((10**6).to_bytes(4) + 9 * VALUE))


def watches_of_znodes(server):
    link, encode = server.open_session()

    def act(number):
        paths = [f"/missing/{number}/{each}" for each in range(2000)]
        link.sendall(encode(OpCode.SET_WATCHES, records.SetWatches(1 << 60, [], paths, [])))
        link.recv(100)

    repeat(server, act)


def unread_ranges(server):
    every = pb.RangeRequest(key=b"k1", range_end=b"k2")
    calls = b"".join(call(n, "KV/Range") + say(n, every, ends=True) for n in range(1, 100, 2))

    def act(number):
        server.connect(server.etcd, HELLO + calls)
        server.ask_etcd("put", key=b"k1", value=VALUE)

    repeat(server, act)


def unfinished_puts(server):
    put = pb.PutRequest(key=b"k", value=9 * VALUE)
    calls = b"".join(call(n, "KV/Put") + say(n, put, missing=1) for n in range(1, 20, 2))
    repeat(server, lambda _: server.connect(server.etcd, HELLO + calls))


def watches_of_keys(server):
    link = server.connect(server.etcd, HELLO)

    def act(number):
        keys = (b"missing/%d/%d" % (number, each) for each in range(1000))
        asked = (pb.WatchRequest(create_request=pb.WatchCreateRequest(key=key)) for key in keys)
        stream = 2 * number + 1
        link.sendall(call(stream, "Watch/Watch") + b"".join(say(stream, each) for each in asked))

    repeat(server, act)


def unread_lists_of_consul(server):
    def act():
        return [server.connect(server.consul, EVERY_KEY % b"") for _ in range(10)][-1].recv(12)

    until(lambda: act() == b"HTTP/1.1 503" or server.has_logged(SHORT))


def connections_of_zookeeper(server):
    repeat(server, lambda _: server.connect(server.client_port), "no memory for more", 100)


def connections_of_etcd(server):
    repeat(
        server, lambda _: server.connect(server.etcd, HELLO), "connections of etcd's clients", 100
    )


def blocking_queries(server):
    query = b"GET /v1/kv/q%d?index=999999&wait=5m HTTP/1.1\r\nHost: localhost\r\n\r\n"
    repeat(server, lambda n: server.connect(server.consul, query % n), "closing idle ones", 100)


WRITERS = [znodes, etcds_keys, consuls_keys, services, history_behind_a_frozen_watcher]
ASKERS = [transactions_of_consul, transactions_of_etcd]
HOLDERS = [
    *(unread_znodes, unfinished_znodes, watches_of_znodes, connections_of_zookeeper),
    *(unread_ranges, unfinished_puts, watches_of_keys, connections_of_etcd),
    *(unread_lists_of_consul, blocking_queries),
]


def outlive(directory, mib, runaways, flag="-d"):
    """Returns the peak memory in MiB."""
    server = Server(directory, mib, flag)
    server.start()
    try:
        if runaways[0] in HOLDERS:
            fill(server)
        for runaway in runaways:
            server.meet(runaway)
        peak = server.peak_mib()
        server.end()
        server.start()
        server.empty()
        return max(peak, server.peak_mib())
    finally:
        server.end()


def main(mib="160", *names):
    for runaway in WRITERS + ASKERS + HOLDERS:
        if runaway.__name__ in names or not names:
            with tempfile.TemporaryDirectory() as directory:
                peak = outlive(Path(directory), int(mib), [runaway])
            sys.stdout.write(f"{runaway.__name__:32} {peak} of {mib} MiB\n")


if __name__ == "__main__":
    main(*sys.argv[1:])
