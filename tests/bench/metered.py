"""Servers whose longest step is measured, and their clients, for `steps.py` and `products.py`."""

import asyncio
import http.client
import json
import random
import socket
import sys
import tempfile
import time
import tracemalloc
from contextlib import closing
from functools import partial
from pathlib import Path
from unittest import mock

from tests.server.consul.test_catalog import serving
from tests.simulator.single_server import Client, Solo
from zkpy.base.steps import batched, standing_clock
from zkpy.etcd.api import EtcdService
from zkpy.etcd.grpc import GrpcConnection
from zkpy.server.listeners import ADMIN
from zkpy.wire import etcd
from zkpy.wire.client import ClientConnection, Reply, Request, Role
from zkpy.wire.codes import OpCode
from zkpy.wire.hpack import literal
from zkpy.wire.http2 import (
    DATA,
    END_HEADERS,
    END_STREAM,
    FIRST_WINDOW,
    HEADERS,
    PREFACE,
    SETTINGS,
    WINDOW_UPDATE,
)
from zkpy.wire.jute import Record
from zkpy.wire.operations import MultiRequest
from zkpy.wire.records import (
    OPEN_ACL,
    ConnectRequest,
    CreateRequest,
)

FRAME_BYTES = 16_384
READ_BYTES = 256 * 1024
"""What one read from a socket gives at most."""
CONTENT = literal(b"content-type", b"application/grpc")
STEPS = (
    "receive_client",
    "receive_peer",
    "ready",
    "saved",
    "handle_timer",
    "client_down",
    "link_down",
)
"""The calls of a replica that do the work of a server."""
KEY_STEPS = ("write", "read", "watch", "unwatch", "take_watches", "read_watch", "take_answers")
"""The calls of a replica's keys that do the work of a server."""


class Meter:
    """Notes the longest step: its processor time in nanoseconds, or its lines of Python."""

    def __init__(self):
        self.counts_lines = False
        self.settle = lambda: None
        """Waits for the end of a step in another thread."""
        self.longest = 0, ""
        self._is_on = False
        self._lines = 0

    def measure(self, act):
        """The size and the name of the longest step that `act` causes."""
        self.longest, self._is_on = (0, ""), True
        try:
            act()
            self.settle()
        finally:
            self._is_on = False
        return self.longest

    def step(self, name, act, *arguments, **options):
        if not self._is_on:
            return act(*arguments, **options)
        begun, tracer = self._read(), sys.gettrace()
        if self.counts_lines:
            sys.settrace(self._count)
        try:
            return act(*arguments, **options)
        finally:
            sys.settrace(tracer)
            self.longest = max(self.longest, (self._read() - begun, name))

    def _read(self):
        return self._lines if self.counts_lines else time.thread_time_ns()

    def _count(self, frame, event, argument):
        self._lines += 1
        return self._count


METER = Meter()


class Metered:
    """An object whose calls with these names are steps."""

    def __init__(self, inner, names):
        self.inner = inner
        self._names = names

    def __getattr__(self, name):
        act = getattr(self.inner, name)
        return partial(METER.step, name, act) if name in self._names else act


def world_of(**limits: object) -> tuple[Solo, Client]:
    clock_ns = standing_clock if METER.counts_lines else time.thread_time_ns
    world = Solo(session_timeout_max_ms=1 << 40, clock_ns=clock_ns, **limits)
    world.replica = Metered(world.replica, STEPS)
    world.replica.keys = Metered(world.replica.inner.keys, KEY_STEPS)
    return world, world.connect(timeout_ms=1 << 30)


def ask(client: Client, opcode: OpCode, body: Record) -> None:
    """Ask and wait, also for a reply that takes several passes."""
    asked = client.send(opcode, body)
    client.world.run()
    while not any(reply.xid == asked for reply in client.replies):
        assert not client.closed, client.world.failures
        client.world.advance(1)


def create_all(client: Client, paths: list[str]) -> None:
    for some in batched(paths, 200):
        ops = [(OpCode.CREATE, CreateRequest(path, b"", list(OPEN_ACL), 0)) for path in some]
        assert not client.ask(OpCode.MULTI, MultiRequest(ops)).error
        client.events.clear()


class Keys:
    """Asks for keys over gRPC, and reads all answers."""

    def __init__(self) -> None:
        self.world, _ = world_of()
        self.keys = self.world.replica.keys
        untimed = self.world.replica.inner.keys  # the steps of `api` are timed as a whole
        self.api = EtcdService(
            untimed, random.Random(1), lambda: self.world.wall, list, lambda job, done: None, fail
        )
        self.grpc = GrpcConnection(self.api, lambda: None)
        self.stream = 1
        self.token = b""
        wide = (0x7FFFFFFF).to_bytes(4, "big")
        self.grpc.receive(PREFACE + frame(SETTINGS, 0, 0, b"\0\4" + wide))
        self.grpc.receive(
            frame(WINDOW_UPDATE, 0, 0, (0x7FFFFFFF - FIRST_WINDOW).to_bytes(4, "big"))
        )

    def run(self) -> None:
        """Work until nothing is left to do."""
        idle = 0
        while idle < 3:
            more = self.world.step() or self.world.replica.deadline() <= self.world.now
            METER.step("deliver", self.api.deliver, self.world.now)
            more = more or self.api.has_more
            while METER.step("send", self.grpc.http2.take):
                more = True
            idle = 0 if more else idle + 1

    def ask(self, path, request, ends=True):
        body = request.encode()
        head = literal(b":path", b"/etcdserverpb." + path) + CONTENT
        head += literal(b"token", self.token) if self.token else b""
        data = frame(HEADERS, END_HEADERS, self.stream, head)
        framed = b"\0" + len(body).to_bytes(4, "big") + body
        for start in range(0, len(framed), FRAME_BYTES):
            flags = END_STREAM if ends and start + FRAME_BYTES >= len(framed) else 0
            data += frame(DATA, flags, self.stream, framed[start : start + FRAME_BYTES])
        self.stream += 2
        for start in range(0, len(data), READ_BYTES):
            METER.step("receive", self.grpc.receive, data[start : start + READ_BYTES])
        self.run()

    def fill(self, count: int, lease: int = 0) -> None:
        values = random.Random(1)
        for start in range(0, count, 100):
            puts = [
                etcd.PutRequest(key=b"k/%010d" % each, value=values.randbytes(100), lease=lease)
                for each in range(start, start + 100)
            ]
            operations = [etcd.RequestOp(request_put=put) for put in puts]
            self.ask(b"KV/Txn", etcd.TxnRequest(success=operations))


def frame(kind, flags, stream, payload):
    """A frame of HTTP/2."""
    head = len(payload).to_bytes(3, "big") + bytes([kind, flags]) + stream.to_bytes(4, "big")
    return head + payload


def fail():
    raise AssertionError("see above")


def nested(operations: list[etcd.RequestOp], width: int = 25) -> etcd.TxnRequest:
    while len(operations) > width:
        parts = [operations[at : at + width] for at in range(0, len(operations), width)]
        operations = [etcd.RequestOp(request_txn=etcd.TxnRequest(success=each)) for each in parts]
    return etcd.TxnRequest(success=operations)


# --- a whole server


class Ports:
    """Blocking clients of a server that runs in another thread."""

    def __init__(self, port):
        self._ports = port.ports
        self.consul_port, self.dns_port, self.admin_port = port.port, port.dns, port.ports[ADMIN]
        self._socket = socket.create_connection(("127.0.0.1", port.ports["client"]))
        self._connection = ClientConnection(Role.CLIENT, 1 << 26)
        self._xid = 0
        self._exchange(ConnectRequest(0, 0, 3_600_000, 0, bytes(16), False))

    def close(self):
        self._socket.close()

    def _exchange(self, event):
        self._socket.sendall(self._connection.send(event))
        while True:
            data = self._socket.recv(READ_BYTES)
            assert data, "the server has closed the connection"
            for answer in self._connection.receive_data(data):
                if isinstance(answer, Reply) or not self._xid:
                    return answer

    def ask(self, opcode, body):
        self._xid += 1
        reply = self._exchange(Request(self._xid, opcode, body))
        assert not reply.error, reply
        return reply

    def http(self, port, method, path, body=None, statuses=(200,), **headers):
        """The start of the answer.  The rest is dropped, so that it takes no memory here."""
        link = http.client.HTTPConnection("127.0.0.1", port)
        try:
            link.request(method, path, body and json.dumps(body, separators=(",", ":")), headers)
            answer = link.getresponse()
            start = answer.read(FRAME_BYTES)
            assert answer.status in statuses, (path[:100], answer.status, start)
            while answer.read(READ_BYTES):
                pass
            return start
        finally:
            link.close()

    def consul(self, method, path, body=None, statuses=(200,)):
        return self.http(self.consul_port, method, path, body, statuses)

    def console(self, name, /, statuses=(200,), **question):
        origin = f"http://127.0.0.1:{self.admin_port}"
        headers = {"Origin": origin, "Content-Type": "application/json"}
        path = f"/console/api/{name}"
        return self.http(self.admin_port, "POST", path, question, statuses, **headers)

    def word(self, word):
        with socket.create_connection(("127.0.0.1", self._ports["client"])) as link:
            link.sendall(word.encode())
            while link.recv(READ_BYTES):
                pass


def serve(work, *options):
    """Call `work` in a thread with the `Ports` of a new server.  A step is a callback of the event
    loop."""
    run = asyncio.Handle._run

    def use(port, loop):
        def settle():
            asyncio.run_coroutine_threadsafe(asyncio.sleep(0), loop).result()

        with closing(Ports(port)) as ports, mock.patch.object(METER, "settle", settle):
            return work(ports)

    async def main(directory):
        ports = "consulDnsPort=0", "admin.enableServer=true", "admin.serverPort=0"
        local = "admin.serverAddress=127.0.0.1", "maxSessionTimeout=3600000"
        async with serving(directory, *ports, *local, *options) as port:
            return await asyncio.to_thread(use, port, asyncio.get_running_loop())

    with (
        tempfile.TemporaryDirectory() as directory,
        mock.patch.object(asyncio.Handle, "_run", lambda self: METER.step("a callback", run, self)),
    ):
        return asyncio.run(main(Path(directory)))


def peak_of(act):
    """The most memory that `act` takes at once, in bytes."""
    tracemalloc.start()
    try:
        act()
        return tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()
