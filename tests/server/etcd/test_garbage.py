"""WebSockets and plain requests over HTTP/2 leave no cycles: the garbage collector is off."""

import asyncio
import json
import socket
from contextlib import ExitStack
from functools import partial

from websockets.sync.client import connect

from tests.server import test_garbage
from tests.server.etcd.members import HOST, ask
from tests.waiting import until
from zkpy.config import option_setting, standalone
from zkpy.replica.status import Tables, status_of
from zkpy.server.app import Server
from zkpy.server.boot import bind_clients, build_replica
from zkpy.server.listeners import bind_http
from zkpy.start.data import open_storage
from zkpy.wire.hpack import literal
from zkpy.wire.http2 import PREFACE

WATCH = json.dumps({"create_request": {"key": "YQ=="}})


def frame(kind, flags, stream, payload):
    return len(payload).to_bytes(3) + bytes([kind, flags]) + stream.to_bytes(4) + payload


def begin(stream, path):
    fields = {b":method": b"POST", b":scheme": b"http", b":path": path}
    return frame(1, 4, stream, b"".join(literal(*each) for each in fields.items()))


def leave_in_the_middle(port):
    """A watch on each kind of connection, and a request whose body never ends."""
    with connect(f"ws://{HOST}:{port}/v3/watch") as link:
        link.send(WATCH)
        assert "created" in link.recv(30)
        link.socket.sendall(b"\xff" * 20)  # no frame
    with socket.create_connection((HOST, port), 30) as link:
        opening = PREFACE + frame(4, 0, 0, b"") + begin(1, b"/v3/kv/put") + frame(0, 0, 1, b"{")
        link.sendall(opening + begin(3, b"/v3/watch") + frame(0, 1, 3, WATCH.encode()))
        until(lambda: b"created" in link.recv(4096))
    until(lambda: "mvcc_watcher_total 0" in ask(port, "/metrics")[1])


async def test_clients_that_leave_are_forgotten(tmp_path):
    options = map(option_setting, ["etcdPort=0", "admin.enableServer=false"])
    config = standalone(str(tmp_path / "data"), 0, options)
    storage, recovered = open_storage(config)
    replica = build_replica(config, recovered)
    sockets = bind_clients(config, config.client)
    server = Server(config, replica, storage, sockets, partial(status_of, replica))
    with ExitStack() as stack:
        (port,) = bind_http(config, stack)
        server.open_http([port], Tables(replica), replica)
        running = asyncio.create_task(server.run())
        await server.listening.wait()
        work = partial(leave_in_the_middle, port.bound.port)
        await asyncio.to_thread(work)  # creates the permanent objects
        found = await test_garbage.collect(work)
        bodies_bytes = server._http._hub.bodies_bytes
        server.stop()
        await running
    assert (found, bodies_bytes) == ([], 0)
